use crate::diff::ImageDiff;
use crate::error::{ApplyError, ApplyErrorKind};
use crate::tags;
use crate::{
    Acls, ClientQuotas, Cluster, Configs, DelegationTokens, Features, ProducerIds, Scram, Topics,
    ZkMigration,
};
use quorate_base::NodeId;
use quorate_protocol::MetadataRecord;
use quorate_protocol::features::{MetadataVersion, record_version};
use std::fmt;

/// The cluster's metadata at one offset of the log. Clones share their structure and cost next to nothing.
#[derive(Clone, Default)]
pub struct Image {
    /// Finalized feature levels.
    pub features: Features,
    /// Registered brokers and controllers.
    pub cluster: Cluster,
    /// Topics and partitions.
    pub topics: Topics,
    /// Configurations.
    pub configs: Configs,
    pub client_quotas: ClientQuotas,
    /// The next producer id.
    pub producer_ids: ProducerIds,
    /// Access control entries.
    pub acls: Acls,
    /// SCRAM credentials.
    pub scram: Scram,
    pub delegation_tokens: DelegationTokens,
    /// The last state of a migration from ZooKeeper in the log; `None` if there is none. Snapshots have it only while the
    /// migration lasts, because Kafka 4 does not keep it. Differences between images ignore it.
    pub zk_migration: Option<ZkMigration>,
}

impl Image {
    /// The image of an empty log.
    pub fn empty() -> Image {
        Image::default()
    }

    /// The finalized `metadata.version`.
    pub fn metadata_version(&self) -> MetadataVersion {
        self.features.metadata_version()
    }

    /// True from the start of a migration from ZooKeeper until its end.
    pub fn is_migrating(&self) -> bool {
        matches!(self.zk_migration, Some(ZkMigration::BeforeCopy | ZkMigration::DualWrite))
    }

    /// Whether only ZooKeeper has the cluster's topics and settings so far.
    pub fn awaits_copy(&self) -> bool {
        self.zk_migration == Some(ZkMigration::BeforeCopy)
    }

    /// Applies one record. On an error, the image is unchanged.
    ///
    /// Transaction markers are errors here, because they affect more than one image. The [`Replayer`](crate::Replayer)
    /// handles them.
    pub fn apply(&mut self, record: &MetadataRecord) -> Result<(), ApplyError> {
        self.apply_inner(record).map_err(|it| it.in_record(record.name()))
    }

    fn apply_inner(&mut self, record: &MetadataRecord) -> Result<(), ApplyErrorKind> {
        tags::check(record)?;
        match record {
            MetadataRecord::RegisterBroker(it) => self.cluster.register_broker(it),
            MetadataRecord::UnregisterBroker(it) => self.cluster.unregister_broker(it)?,
            MetadataRecord::FenceBroker(it) => {
                self.cluster.set_fenced(NodeId(it.id), it.epoch, true)?
            }
            MetadataRecord::UnfenceBroker(it) => {
                self.cluster.set_fenced(NodeId(it.id), it.epoch, false)?
            }
            MetadataRecord::BrokerRegistrationChange(it) => self.cluster.change_broker(it)?,
            MetadataRecord::RegisterController(it) => self.cluster.register_controller(it),
            MetadataRecord::UnregisterController(it) => self.cluster.unregister_controller(it)?,
            MetadataRecord::Topic(it) => self.topics.create(it)?,
            MetadataRecord::RemoveTopic(it) => {
                let topic = self.topics.remove(it)?;
                self.configs.remove_topic(&topic.name);
            }
            MetadataRecord::Partition(it) => self.topics.set_partition(it)?,
            MetadataRecord::PartitionChange(it) => self.topics.change_partition(it)?,
            MetadataRecord::ClearElr(it) => self.topics.clear_elr(it)?,
            MetadataRecord::Config(it) => self.configs.apply(it)?,
            MetadataRecord::ClientQuota(it) => self.client_quotas.apply(it),
            MetadataRecord::ProducerIds(it) => self.producer_ids.apply(it),
            MetadataRecord::FeatureLevel(it) => self.features.apply(it)?,
            MetadataRecord::AccessControlEntry(it) => self.acls.apply(it),
            MetadataRecord::RemoveAccessControlEntry(it) => self.acls.remove(it)?,
            MetadataRecord::UserScramCredential(it) => self.scram.apply(it)?,
            MetadataRecord::RemoveUserScramCredential(it) => self.scram.remove(it)?,
            MetadataRecord::DelegationToken(it) => self.delegation_tokens.apply(it),
            MetadataRecord::RemoveDelegationToken(it) => self.delegation_tokens.remove(it),
            MetadataRecord::ZkMigrationState(it) => {
                self.zk_migration = ZkMigration::from_i8(it.zk_migration_state);
            }
            MetadataRecord::NoOp(_) => {}
            MetadataRecord::BeginTransaction(_)
            | MetadataRecord::EndTransaction(_)
            | MetadataRecord::AbortTransaction(_) => return Err(ApplyErrorKind::TransactionMarker),
        }
        Ok(())
    }

    /// The differences to `newer`. If both are derived from one image, shared parts are skipped, so the cost depends on
    /// the number of changes. Any two images can be compared, in either direction.
    pub fn diff<'a>(&'a self, newer: &'a Image) -> ImageDiff<'a> {
        ImageDiff::new(self, newer)
    }

    /// The records of a snapshot with their versions, in Kafka's order. They are created one by one while iterating.
    pub fn to_records(&self) -> impl Iterator<Item = (MetadataRecord, i16)> + '_ {
        let version = self.metadata_version();
        let scram = version.supports_scram().then(|| self.scram.records());
        let tokens = version.supports_delegation_tokens().then(|| self.delegation_tokens.records());
        let migration = self.zk_migration.filter(|_| self.is_migrating());
        self.features
            .records()
            .chain(migration.map(ZkMigration::to_record))
            .chain(self.cluster.records(version))
            .chain(self.topics.records(version))
            .chain(self.configs.records())
            .chain(self.client_quotas.records())
            .chain(self.producer_ids.records())
            .chain(self.acls.records())
            .chain(scram.into_iter().flatten())
            .chain(tokens.into_iter().flatten())
            .map(move |record| {
                let record_version = record_version(&record, version);
                (record, record_version)
            })
    }

    /// A number that is equal for images of equal content, calculated from the bytes of [`Image::to_records`]. It takes
    /// as long as writing a snapshot. It leaves out the settings of [`crate::is_removed_setting`].
    pub fn content_hash(&self) -> u64 {
        let mut hash = 0xcbf2_9ce4_8422_2325_u64;
        for (record, version) in self.to_records().filter(|(it, _)| !crate::is_removed_setting(it))
        {
            let bytes = record
                .encode_framed(version)
                .expect("a record made from an image can be written at the image's version");
            for chunk in bytes.chunks(8) {
                let mut word = [0; 8];
                word[..chunk.len()].copy_from_slice(chunk);
                hash = mix(hash ^ u64::from_le_bytes(word));
            }
            hash = mix(hash ^ bytes.len() as u64);
        }
        hash
    }
}

/// The last step of SplitMix64: each input bit changes about half of the output bits.
fn mix(mut z: u64) -> u64 {
    z = z.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Compares the content, however the images were made.
impl PartialEq for Image {
    fn eq(&self, other: &Image) -> bool {
        self.diff(other).is_empty()
    }
}

/// Prints counts only: a whole image would fill any log.
impl fmt::Debug for Image {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Image")
            .field("metadata_version", &self.metadata_version())
            .field("brokers", &self.cluster.broker_count())
            .field("topics", &self.topics.topic_count())
            .field("partitions", &self.topics.partition_count())
            .finish_non_exhaustive()
    }
}

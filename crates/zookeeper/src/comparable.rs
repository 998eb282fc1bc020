//! Makes the metadata of both sides of a migration comparable.

use crate::Entry;
use crate::records::ConvertedMetadata;
use crate::strict_values::{plain_quota, plain_setting};
use quorate_base::Uuid;
use quorate_config::table::may_hold_secret;
use quorate_metadata::{ApplyError, ConfigResourceKind, Image, QuotaEntity};
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::AccessControlEntryRecord;
use sha2::{Digest, Sha256};

/// Replaces passwords. In ZooKeeper they are encrypted.
const SECRET: &str = "(secret)";

/// The metadata of a quorum, without what ZooKeeper cannot store.
pub fn comparable_quorum(image: &Image) -> Result<Image, ApplyError> {
    comparable(image.to_records().map(|(record, _)| record))
}

/// The metadata in ZooKeeper.
pub fn comparable_zookeeper(converted: &ConvertedMetadata) -> Result<Image, ApplyError> {
    comparable(converted.records.iter().cloned())
}

/// A comparable image without the secrets, which a secured ZooKeeper shows only to Kafka's login.
pub fn without_secrets(image: &Image) -> Result<Image, ApplyError> {
    use MetadataRecord as R;
    comparable(image.to_records().map(|(record, _)| record).filter(|record| match record {
        R::Config(it) => it.resource_type != ConfigResourceKind::Broker as i8,
        R::ClientQuota(_) | R::UserScramCredential(_) | R::DelegationToken(_) => false,
        _ => true,
    }))
}

/// True if a controller in ZooKeeper mode would hand out producer ids that the quorum has handed out. It may skip ids.
pub fn lacks_producer_ids(converted: &ConvertedMetadata, quorum: &Image) -> bool {
    let next = converted.records.iter().find_map(|record| match record {
        MetadataRecord::ProducerIds(it) => Some(it.next_producer_id),
        _ => None,
    });
    next.unwrap_or(0) < quorum.producer_ids.next_producer_id().unwrap_or(0)
}

fn comparable(records: impl Iterator<Item = MetadataRecord>) -> Result<Image, ApplyError> {
    let mut image = Image::empty();
    for record in records.filter_map(reduced) {
        image.apply(&record)?;
    }
    Ok(image)
}

/// The part of a record that both sides have.
fn reduced(record: MetadataRecord) -> Option<MetadataRecord> {
    use MetadataRecord as R;
    Some(match record {
        R::Partition(mut it) => {
            it.isr.sort_unstable();
            // Kafka's first copy uses the znode's version as the partition epoch. Later the two differ.
            it.partition_epoch = 0;
            it.directories.clear();
            it.eligible_leader_replicas = None;
            it.last_known_elr = None;
            R::Partition(it)
        }
        R::Config(mut it) => {
            let has_place = [ConfigResourceKind::Topic as i8, ConfigResourceKind::Broker as i8];
            if !has_place.contains(&it.resource_type) {
                return None;
            }
            it.value = it.value.map(|value| plain_setting(&it.name, &value).into());
            if may_hold_secret(it.name.as_str()) {
                it.value = Some(SECRET.into());
            }
            R::Config(it)
        }
        R::AccessControlEntry(mut it) => {
            let (resource_type, pattern_type) = (it.resource_type, it.pattern_type);
            Entry::Acls { resource_type, pattern_type, name: (&it.resource_name).into() }.path()?;
            it.id = id_of(&it);
            R::AccessControlEntry(it)
        }
        R::ClientQuota(mut it) => {
            it.value = plain_quota(&it.key, it.value);
            let parts = it.entity.iter();
            let parts =
                parts.map(|it| ((&it.entity_type).into(), it.entity_name.as_ref().map(Into::into)));
            Entry::Quotas(QuotaEntity::new(parts)).path()?;
            R::ClientQuota(it)
        }
        R::UserScramCredential(it) => {
            Entry::of_user((&it.name).into()).path()?;
            R::UserScramCredential(it)
        }
        R::Topic(_) | R::DelegationToken(_) => record,
        // That includes the producer ids: ZooKeeper stores blocks, and the quorum the next id.
        _ => return None,
    })
}

/// ZooKeeper has no ids of ACLs, so both sides get the same id for the same content.
fn id_of(acl: &AccessControlEntryRecord) -> Uuid {
    let content = AccessControlEntryRecord { id: Uuid::default(), ..acl.clone() };
    let hash = Sha256::digest(format!("{content:?}").as_bytes());
    let mut first = [0; 16];
    first.copy_from_slice(&hash[..16]);
    Uuid::from_u128(u128::from_be_bytes(first))
}

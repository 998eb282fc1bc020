//! Reads a cluster's metadata and quorum from the active controller. All functions block.
//!
//! The metadata is that of one committed offset. So a broker that it shows as cordoned and empty gets no replica afterwards. A
//! broker's copy of the metadata could be older.

use crate::credentials::Credentials;
use crate::replicas::Replicas;
use crate::voter_checks::Absence;
use quorate_base::NodeId;
use quorate_client::{
    LiveImage, LiveOptions, Options, Progress, Quorum as Controllers, controller_addresses,
};
use quorate_metadata::{ConfigResource, Image};
use quorate_ops::replacement::{Step, next_step};
use quorate_ops::stop_brokers::{
    brokers_silent_for, check_no_empty_broker, check_successors, may_stop_brokers,
};
use quorate_ops::{ObservedQuorum, may_stop};
use quorate_reconciler::{Broker, Metadata, Quorum, Voter};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tracing::warn;

/// How long one look may take. The metadata of a large cluster takes several looks.
const PATIENCE: Duration = Duration::from_secs(3);
/// A voter that has not fetched for this long is reported as down, even if its pod is ready.
const SILENCE: Duration = Duration::from_secs(30);
const REPORT_PAUSE: Duration = Duration::from_secs(60);
/// How many reassignments a status names.
const REASSIGNMENTS_MAX: usize = 10;

/// Follows the metadata log, so that each look reads only what is new.
#[derive(Default)]
pub struct KafkaReader {
    /// With the addresses and the revision of the credentials that it started with.
    live: Option<(Vec<String>, u64, LiveImage)>,
    /// How often following the log has failed. Each attempt begins at another controller, because one may refuse the operator.
    failures: usize,
    /// When it last logged why it has no metadata.
    reported: Option<Instant>,
}

/// A cluster that has an active controller.
#[derive(Clone)]
pub struct RunningKafka {
    /// `host:port` of the controllers.
    pub controllers: Vec<String>,
    /// The options of connections to the nodes.
    pub options: Options,
    pub image: Image,
    pub quorum: ObservedQuorum,
}

impl KafkaReader {
    /// Logs why a look has failed, unless it has just done so.
    pub fn report(&mut self, cluster: &str, why: &str) {
        if self.reported.is_none_or(|it| it.elapsed() > REPORT_PAUSE) {
            warn!(cluster, "cannot read Kafka's metadata: {why}");
            self.reported = Some(Instant::now());
        }
    }

    /// Looks at the cluster. The brokers are asked for the controllers only if no controller has an address.
    pub fn read(
        &mut self,
        controllers: &BTreeMap<NodeId, String>,
        brokers: &[String],
        Credentials { revision, options }: &Credentials,
        now_ms: i64,
    ) -> Result<RunningKafka, String> {
        let controllers = match (controllers.is_empty(), brokers.is_empty()) {
            (true, true) => return Err("no pod has an address".to_owned()),
            (true, false) => controller_addresses(brokers, options),
            (false, _) => controllers.values().cloned().collect(),
        };
        let described = Controllers::new(controllers.clone(), options.clone(), PATIENCE).describe();
        let mut described = described.map_err(|error| error.to_string())?;
        let features = &described.leader.connection().api_versions().finalized_features;
        let finalized =
            features.iter().map(|it| (it.name.to_string(), it.max_version_level)).collect();
        let quorum =
            ObservedQuorum::new(&described.cluster_id, finalized, &described.quorum, now_ms);
        let committed = quorum.high_watermark.ok_or("the new leader has committed nothing yet")?;
        self.live.take_if(|(first, known, _)| *first != controllers || known != revision);
        // It would wait for ever for a leader of its own epoch.
        self.live.take_if(|(.., live)| live.applied().epoch > quorum.leader_epoch);
        let (_, _, live) = self.live.get_or_insert_with(|| {
            let mut order = controllers.clone();
            order.rotate_left(self.failures % controllers.len().max(1));
            let anonymous = LiveOptions::anonymous(order, options.clone());
            let cluster_id = Some(described.cluster_id.clone());
            (
                controllers.clone(),
                *revision,
                LiveImage::new(LiveOptions { max_wait: Duration::ZERO, cluster_id, ..anonymous }),
            )
        });
        let deadline = Instant::now() + PATIENCE;
        // The first step also notices a log that was restored from a backup, and is shorter now.
        loop {
            match live.step() {
                Ok(Progress::Followed | Progress::SnapshotLoaded(_)) => {}
                Ok(Progress::NoLeader(_)) => {
                    return Err("the active controller has changed".to_owned());
                }
                Err(error) => {
                    (self.live, self.failures) = (None, self.failures + 1);
                    return Err(error.to_string());
                }
            }
            if live.applied().offset >= committed {
                let (options, image) = (options.clone(), live.image().clone());
                return Ok(RunningKafka { controllers, options, image, quorum });
            }
            if Instant::now() >= deadline {
                return Err(format!(
                    "the metadata is read up to offset {} of {committed}",
                    live.applied().offset
                ));
            }
        }
    }
}

impl RunningKafka {
    /// Checks that these brokers may stop together, and that each voter among them may stop alone. The error says why not.
    pub fn may_stop(
        &self,
        controllers: &BTreeMap<NodeId, String>,
        nodes: &BTreeSet<NodeId>,
        min_insync_replicas: i32,
    ) -> Result<(), String> {
        for voter in nodes.iter().filter(|it| self.quorum.voters.contains_key(it)) {
            // Waiting does not help a quorum of one or two. The full reason has times, which would change the status every second.
            may_stop(&self.quorum, *voter, true).map_err(|_| {
                format!("the quorum would have no majority without controller {voter}")
            })?;
            self.check_absence(controllers, *voter, Absence::Restart)?;
        }
        let nodes = Vec::from_iter(nodes.iter().copied());
        may_stop_brokers(&self.image, min_insync_replicas, &nodes)?;
        check_successors(&self.image, &self.quorum, &nodes)
    }

    /// What the reconciler needs. `replicas` is the summary of the last look.
    pub fn metadata(&self, replicas: &mut Replicas) -> Metadata {
        let (image, topics) = (&self.image, &self.image.topics);
        let name = |(topic, index)| Some(format!("{}-{index}", topics.by_id(topic)?.name));
        let can_cordon = image.metadata_version().supports_cordoned_dirs();
        let silent = brokers_silent_for(image, &self.quorum, SILENCE);
        let mut brokers = BTreeMap::new();
        for broker in image.cluster.brokers() {
            let cordoned = broker.cordoned_directories.as_deref().unwrap_or_default();
            let is_cordoned =
                !cordoned.is_empty() && broker.directories.iter().all(|it| cordoned.contains(it));
            let seen = Broker {
                is_registered: true,
                is_fenced: !broker.is_active(),
                is_silent: silent.contains(&broker.id),
                is_cordoned: can_cordon.then_some(is_cordoned),
                rack: broker.rack.as_ref().map(ToString::to_string).filter(|it| !it.is_empty()),
                ..Broker::default()
            };
            brokers.insert(broker.id, seen);
        }
        replicas.update(image);
        for (id, held) in &replicas.by_broker {
            let unregistered = || Broker { is_fenced: true, ..Broker::default() };
            let broker = brokers.entry(*id).or_insert_with(unregistered);
            broker.replicas = held.count;
            broker.offline_partition.clone_from(&held.offline_partition);
            broker.only_copy.clone_from(&held.only_copy);
        }
        let settings = image.configs.get(&ConfigResource::default_broker()).into_iter().flatten();
        Metadata {
            brokers,
            quorum: self.controllers(),
            level: image.metadata_version().level(),
            features: image
                .features
                .iter()
                .map(|(name, level)| (name.to_string(), level))
                .collect(),
            settings: settings.map(|(name, value)| (name.to_string(), value.to_string())).collect(),
            reassigning: topics.reassigning().take(REASSIGNMENTS_MAX).filter_map(name).collect(),
            empty_broker: check_no_empty_broker(image).err(),
            widest_topic: replicas.widest_topic.clone(),
            ..Metadata::default()
        }
    }

    fn controllers(&self) -> Quorum {
        let quorum = &self.quorum;
        let voters = quorum.voters.iter().map(|(id, it)| {
            let directory = it.key.directory_id.unwrap_or(quorate_base::Uuid::ZERO);
            (*id, Voter { directory, is_caught_up: quorum.is_caught_up(it) })
        });
        let ready = quorum
            .observers
            .iter()
            .filter(|it| matches!(next_step(quorum, it.key), Step::Add | Step::Remove(_)));
        let silent = quorum.voters.iter().filter(|(_, it)| !it.fetched_within(SILENCE));
        Quorum {
            silent: silent.map(|(id, _)| *id).collect(),
            unable_to_vote: BTreeSet::new(),
            leader: quorum.leader_id,
            is_static: quorum.is_static(),
            voters: voters.collect(),
            observers: ready.filter_map(|it| Some((it.key.id, it.key.directory_id?))).collect(),
            registered: self.image.cluster.controllers().map(|it| it.id).collect(),
        }
    }
}

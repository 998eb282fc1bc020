//! What a process sees of the Kafka cluster.

use quorate_base::{Epoch, NodeId, Uuid};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Names a partition.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// Names one dynamic configuration entry of a broker or a topic.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum ConfigKey {
    /// An entry of one broker, never the default for all brokers.
    Broker(NodeId, String),
    /// An entry of one topic.
    Topic(String, String),
}

impl fmt::Display for ConfigKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigKey::Broker(broker, name) => write!(f, "{name} of broker {broker}"),
            ConfigKey::Topic(topic, name) => write!(f, "{name} of topic {topic}"),
        }
    }
}

impl ConfigKey {
    /// Whether it is [`CORDONED_DIRECTORIES`] of a broker.
    pub fn is_cordon(&self) -> bool {
        matches!(self, ConfigKey::Broker(_, name) if name == CORDONED_DIRECTORIES)
    }

    /// Whether it is one of the entries below. The balancer changes no others, whatever the records in its topic say.
    pub fn may_be_changed(&self) -> bool {
        match self {
            ConfigKey::Broker(_, name) => {
                [LEADER_RATE, FOLLOWER_RATE, DISK_RATE, CORDONED_DIRECTORIES]
                    .contains(&name.as_str())
            }
            ConfigKey::Topic(_, name) => {
                [LEADER_REPLICAS, FOLLOWER_REPLICAS].contains(&name.as_str())
            }
        }
    }
}

/// Of a broker: bytes per second that it sends to throttled replicas.
pub const LEADER_RATE: &str = "leader.replication.throttled.rate";
/// Of a broker: bytes per second that its throttled replicas receive.
pub const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
/// Of a broker: bytes per second that it copies between its log directories.
pub const DISK_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// The broker setting that lists the log directories that get no new replicas. Kafka has it since 4.3.
pub const CORDONED_DIRECTORIES: &str = "cordoned.log.dirs";
/// Of a topic: replicas that are throttled when they send.
pub const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
/// Of a topic: replicas that are throttled when they receive.
pub const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";

/// The cluster at one moment: Metadata, ListPartitionReassignments, DescribeConfigs and DescribeLogDirs. All of them must be
/// requested after the action that wants the observation.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ObservedCluster {
    /// All registered brokers.
    pub brokers: BTreeMap<NodeId, ObservedBroker>,
    /// Whether `brokers` lacks the fenced ones that have no replicas. Kafka 3.9 cannot list them.
    pub lacks_fenced: bool,
    /// All partitions, those of internal topics included.
    pub partitions: BTreeMap<TopicPartition, ObservedPartition>,
    /// The requested entries, if the broker or topic has its own dynamic value. Inherited and static values are not listed.
    pub configs: BTreeMap<ConfigKey, String>,
    /// Brokers that have listed their log directories for this observation. What is known of the others may be old.
    pub listed: BTreeSet<NodeId>,
    /// The log directories that can get replicas, as far as they are known.
    pub disks: BTreeMap<NodeId, Vec<String>>,
    /// The log directories that had failed when their brokers last listed them. Brokers without one are left out.
    pub failed_disks: BTreeMap<NodeId, Vec<String>>,
    /// Brokers whose log directories were all cordoned when they last listed them.
    pub cordoned: BTreeSet<NodeId>,
    /// Brokers that have shown in this observation that they know [`CORDONED_DIRECTORIES`], so it may be set on them.
    pub can_cordon: BTreeSet<NodeId>,
    /// The ids of their metadata directories, as far as they are known. A new broker that reuses a broker id has a different directory id.
    pub metadata_directories: BTreeMap<NodeId, Uuid>,
}

impl ObservedCluster {
    /// Whether this broker is registered and running.
    pub(crate) fn is_alive(&self, broker: NodeId) -> bool {
        self.brokers.get(&broker).is_some_and(|it| it.is_alive)
    }

    /// Whether this broker has its replica of a partition in a failed log directory. Such a directory lists nothing.
    pub(crate) fn is_on_failed_disk(&self, partition: &ObservedPartition, broker: NodeId) -> bool {
        self.failed_disks.contains_key(&broker)
            && partition.replicas.contains(&broker)
            && !partition.directories.contains_key(&broker)
    }

    /// Whether this log directory has failed, and may have records of a partition that no other replica has.
    pub(crate) fn may_be_on_failed(
        &self,
        partition: &ObservedPartition,
        broker: NodeId,
        path: &String,
    ) -> bool {
        let ObservedPartition { adding, in_sync, leader, .. } = partition;
        self.failed_disks.get(&broker).is_some_and(|it| it.contains(path))
            && self.is_on_failed_disk(partition, broker)
            && !is_new_replica(broker, adding, in_sync, *leader)
    }
}

/// Whether a broker may not have created its replica yet, and the leader has all records that it could have. Such a replica is
/// missing from the broker's list without being on a failed disk.
pub fn is_new_replica(
    broker: NodeId,
    adding: &[NodeId],
    in_sync: &[NodeId],
    leader: Option<NodeId>,
) -> bool {
    adding.contains(&broker) && !in_sync.contains(&broker) && leader.is_some()
}

/// A registered broker.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ObservedBroker {
    /// Whether it is unfenced and in the metadata's list of live brokers.
    pub is_alive: bool,
    /// Its rack; empty if it has none.
    pub rack: String,
}

/// A partition.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ObservedPartition {
    /// The id of its topic.
    pub topic_id: Uuid,
    /// Its replicas in Kafka's order. During a reassignment: with those that are added and removed.
    pub replicas: Vec<NodeId>,
    /// Those that are in sync.
    pub in_sync: Vec<NodeId>,
    /// Its leader, if it has one.
    pub leader: Option<NodeId>,
    /// It rises with each new leader, and when replicas are removed.
    pub leader_epoch: Epoch,
    /// During a reassignment: the replicas that remain after it, in Kafka's order (`replicas` without those that are removed).
    pub target: Option<Vec<NodeId>>,
    /// During a reassignment: the replicas that a cancellation would delete.
    pub adding: Vec<NodeId>,
    /// The log directories of replicas, as far as they are known.
    pub directories: BTreeMap<NodeId, String>,
    /// The directories to which replicas are being copied within their broker (`isFutureKey` in DescribeLogDirs).
    pub next_directories: BTreeMap<NodeId, String>,
    /// The size of its largest replica, when the brokers last listed them.
    pub bytes: u64,
    /// The bytes that its new replicas and its target directories lacked when their brokers last listed them.
    pub bytes_to_copy: u64,
}

impl ObservedPartition {
    /// Whether the broker has its replica in this log directory, or is copying it there.
    pub(crate) fn uses_disk(&self, broker: NodeId, path: &String) -> bool {
        let is_there = |it: &BTreeMap<NodeId, String>| it.get(&broker) == Some(path);
        self.replicas.contains(&broker)
            && (is_there(&self.directories) || is_there(&self.next_directories))
    }

    /// Whether an original replica has all records, so that a cancellation of the move loses none. Kafka checks that only while
    /// unclean elections are off.
    pub(crate) fn is_safe_to_cancel(&self) -> bool {
        self.leader.is_some() && self.in_sync.iter().any(|it| !self.adding.contains(it))
    }
}

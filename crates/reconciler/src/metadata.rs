//! What the operator knows of Kafka's metadata and quorum.

use quorate_base::{NodeId, Uuid};
use std::collections::{BTreeMap, BTreeSet};

/// The committed metadata at one offset, and the quorum.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Metadata {
    /// The brokers that are registered or have replicas.
    pub brokers: BTreeMap<NodeId, Broker>,
    /// The controllers.
    pub quorum: Quorum,
    /// The level of `metadata.version`.
    pub level: i16,
    /// The levels of all features, by name.
    pub features: BTreeMap<String, i16>,
    /// The dynamic settings of all brokers.
    pub settings: BTreeMap<String, String>,
    /// Some of the partitions that are being reassigned.
    pub reassigning: Vec<String>,
    /// The topic with the most replicas per partition, and their number. The balancer's own topics do not count.
    pub widest_topic: Option<(String, usize)>,
    /// Describes a running broker with a new disk that could erase other replicas.
    pub empty_broker: Option<String>,
    /// How many partitions have all their replicas in sync on the brokers of the scale-down.
    pub stranded_partitions: u64,
}

/// A broker.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Broker {
    /// Whether it is registered. Otherwise only partitions list it.
    pub is_registered: bool,
    /// Whether it is down, or shuts down.
    pub is_fenced: bool,
    /// Whether it is not fenced, but has not fetched the metadata for a long time.
    pub is_silent: bool,
    /// Replicas that it has, or gets in a reassignment.
    pub replicas: u64,
    /// Whether it gets no new replicas. `None`: this version of Kafka cannot cordon brokers.
    pub is_cordoned: Option<bool>,
    /// Its rack.
    pub rack: Option<String>,
    /// One of its partitions that has no leader.
    pub offline_partition: Option<String>,
    /// One of its partitions that has no other replica in sync.
    pub only_copy: Option<String>,
    /// What has to happen before it may start with empty volumes. Only a broker without claims has this.
    pub before_empty_start: Option<String>,
    /// Whether a reassignment moves a replica to it or away from it.
    pub has_moves: bool,
    /// The ids of the JBOD volumes that its setting `cordoned.log.dirs` names.
    pub cordoned_volumes: BTreeSet<u32>,
    /// Its working JBOD volumes by id, as it reports them after the metadata was read. Empty if it does not respond, or is not
    /// among the [`disk_questions`](crate::disk_questions).
    pub disks: BTreeMap<u32, Disk>,
}

/// The log directory on a volume.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Disk {
    /// Its replicas, also those that are being copied to it.
    pub replicas: u64,
    /// Whether it gets no new replicas.
    pub is_cordoned: bool,
}

/// The controllers as their leader sees them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Quorum {
    /// The active controller.
    pub leader: NodeId,
    /// Whether the voters are in each node's file, so that they cannot be changed.
    pub is_static: bool,
    /// The voters.
    pub voters: BTreeMap<NodeId, Voter>,
    /// The voters that have not fetched for much longer than a pause or an election lasts.
    pub silent: BTreeSet<NodeId>,
    /// The voters that report that they could not vote. They are asked only before restarts and removals.
    pub unable_to_vote: BTreeSet<NodeId>,
    /// The directories of the nodes that have caught up and do not vote. The id of a voter that lost its disk is here too.
    pub observers: BTreeMap<NodeId, Uuid>,
    /// The registered controllers.
    pub registered: BTreeSet<NodeId>,
}

/// A voter.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Voter {
    /// The id of its directory.
    pub directory: Uuid,
    /// Whether it counts for a majority.
    pub is_caught_up: bool,
}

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
    /// The dynamic settings of all brokers.
    pub settings: BTreeMap<String, String>,
    /// Some of the partitions that are being reassigned.
    pub reassigning: Vec<String>,
    /// The topic with the most replicas per partition, and their number.
    pub widest_topic: Option<(String, usize)>,
}

/// A broker.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Broker {
    /// Whether it is registered. Otherwise only partitions list it.
    pub is_registered: bool,
    /// Whether it is down, or shuts down.
    pub is_fenced: bool,
    /// Replicas that it has, or gets in a reassignment.
    pub replicas: u64,
    /// Whether it gets no new replicas. `None`: this version of Kafka cannot cordon brokers.
    pub is_cordoned: Option<bool>,
    /// Its rack.
    pub rack: Option<String>,
    /// One of its partitions that has no leader.
    pub offline_partition: Option<String>,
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

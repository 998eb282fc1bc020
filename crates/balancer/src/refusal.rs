//! The reasons why a request is refused, with numbers. Nothing has moved at that point.

use crate::figures::Figure;
use quorate_base::NodeId;
use std::fmt;
use thiserror::Error;

/// A figure that exceeds the capacity.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Shortage {
    pub figure: Figure,
    /// The current total of the cluster.
    pub needed: f64,
    /// What all remaining brokers together can take. A rack takes at most one replica of a partition.
    pub room: f64,
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scale, unit) = match self.figure {
            Figure::Disk if self.needed < 1024.0 => (1.0, "MB"),
            Figure::Disk => (1024.0, "GB"),
            Figure::NetworkIn | Figure::NetworkOut => (1024.0, "MB/s"),
            Figure::Cpu => (100.0, "cores"),
            _ => (1.0, ""),
        };
        let amount = |value: f64| format!("{:.1} {unit}", value / scale).trim_end().to_owned();
        let (needed, room) = (amount(self.needed), amount(self.room));
        let missing = amount(self.needed - self.room);
        write!(
            f,
            "{}: {needed} is needed, {room} is allowed, {missing} too little",
            self.figure.name()
        )
    }
}

/// Why a plan is not possible.
#[derive(Clone, PartialEq, Debug, Error)]
pub enum Refusal {
    /// Brokers that are not in the cluster.
    #[error("the cluster has no broker {}", list(.0))]
    UnknownBrokers(Vec<NodeId>),
    /// Topics that are not in the cluster.
    #[error("the cluster has no topic {}", .0.join(", "))]
    UnknownTopics(Vec<String>),
    /// All topics of the request are excluded.
    #[error(
        "{} cannot change, because the request or topics.excluded.from.partition.movement excludes it",
        .0.join(", ")
    )]
    ExcludedTopics(Vec<String>),
    /// A log directory that a broker does not have.
    #[error("broker {0} has no log directory {1}")]
    UnknownDisk(NodeId, String),
    /// A broker that should get replicas is offline.
    #[error("broker {0} is dead or has no working disk: start it first")]
    DeadBroker(NodeId),
    /// A log directory that should be emptied cannot be read.
    #[error(
        "{1} of broker {0} has failed, so nothing can be copied from it. Fix the offline replicas (--fix-offline), and keep the disk \
         until that is done: it may have the last copy of a partition"
    )]
    DeadDisk(NodeId, String),
    /// There are more replicas than remaining brokers.
    #[error(
        "{topic} needs {replicas} brokers for its replicas, and {brokers} would be left{}",
        fitting(.fits)
    )]
    TooFewBrokers {
        topic: String,
        /// Its replication factor.
        replicas: usize,
        /// Number of brokers that can hold replicas.
        brokers: usize,
        /// The largest part of the request that is possible.
        fits: Vec<NodeId>,
    },
    /// There are more replicas than remaining racks, although there were enough racks before.
    #[error(
        "{topic} has its {replicas} replicas in different racks, and {racks} racks would be left{}",
        fitting(.fits)
    )]
    TooFewRacks {
        topic: String,
        /// Its replication factor.
        replicas: usize,
        /// Number of racks with brokers that can hold replicas.
        racks: usize,
        /// The largest part of the request that is possible.
        fits: Vec<NodeId>,
    },
    /// The remaining brokers do not have enough capacity for the load.
    #[error("the remaining brokers cannot take the load. {}{}", lines(.shortages), fitting(.fits))]
    TooLittleRoom {
        /// The figures that exceed the capacity.
        shortages: Vec<Shortage>,
        /// The largest part of the request that is possible.
        fits: Vec<NodeId>,
    },
    /// The total capacity is enough, but some replicas do not fit on any single broker.
    #[error(
        "{replicas} replicas ({size_mb:.0} MB) fit on no broker, for example one of {example}{}",
        fitting(.fits)
    )]
    NoPlace {
        replicas: usize,
        size_mb: f64,
        /// A partition of one of them.
        example: String,
        /// The largest part of the request that is possible.
        fits: Vec<NodeId>,
    },
    /// The other disks of a broker do not have enough room for the replicas.
    #[error(
        "the other disks of broker {broker} cannot take {needed_mb:.0} MB: {room_mb:.0} MB is free below their \
         threshold, {:.0} MB too little", .needed_mb - .room_mb
    )]
    DisksFull {
        broker: NodeId,
        /// The size of the replicas that must move, in MB.
        needed_mb: f64,
        /// The free space, in MB.
        room_mb: f64,
    },
}

impl Refusal {
    /// Adds the part of the request that is possible.
    pub(crate) fn with_fits(mut self, found: Vec<NodeId>) -> Refusal {
        match &mut self {
            Refusal::TooFewBrokers { fits, .. }
            | Refusal::TooFewRacks { fits, .. }
            | Refusal::TooLittleRoom { fits, .. }
            | Refusal::NoPlace { fits, .. } => *fits = found,
            _ => {}
        }
        self
    }

    /// The part of the request that is possible.
    pub(crate) fn fits(&self) -> &[NodeId] {
        match self {
            Refusal::TooFewBrokers { fits, .. }
            | Refusal::TooFewRacks { fits, .. }
            | Refusal::TooLittleRoom { fits, .. }
            | Refusal::NoPlace { fits, .. } => fits,
            _ => &[],
        }
    }
}

fn list(ids: &[NodeId]) -> String {
    ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}

fn lines(shortages: &[Shortage]) -> String {
    shortages.iter().map(Shortage::to_string).collect::<Vec<_>>().join("; ")
}

fn fitting(fits: &[NodeId]) -> String {
    match fits {
        [] => String::new(),
        some => format!(". This would work: only {}", list(some)),
    }
}

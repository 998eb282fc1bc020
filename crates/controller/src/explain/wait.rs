//! What blocks a reassignment in progress.

use super::standing::{ReplicaAvailability, standing};
use crate::reassignment::Reassignment;
use quorate_base::NodeId;
use quorate_metadata::{Image, Partition};

/// A condition for the end of a reassignment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReassignmentBlocker {
    /// The partition needs a leader: without one nothing is copied.
    Leader,
    /// The broker or directory of this replica has to come back online.
    Broker(NodeId, ReplicaAvailability),
    /// This replica has to catch up with the leader.
    CatchUp(NodeId),
    /// An election has put the last missing replica into the ISR. As in Kafka, only the next change completes the reassignment.
    NextChange,
}

impl ReassignmentBlocker {
    /// True if an operator has to act.
    pub fn is_stuck(self) -> bool {
        !matches!(self, ReassignmentBlocker::CatchUp(_))
    }
}

/// What blocks the partition's reassignment; empty if there is none.
pub fn reassignment_blockers(image: &Image, partition: &Partition) -> Vec<ReassignmentBlocker> {
    if !partition.is_reassigning() {
        return Vec::new();
    }
    if partition.leader().is_none() {
        return vec![ReassignmentBlocker::Leader];
    }
    let missing = Reassignment::ongoing(partition).missing(partition.isr());
    if missing.is_empty() {
        return vec![ReassignmentBlocker::NextChange];
    }
    let of = |id: NodeId| match standing(image, partition, id) {
        ReplicaAvailability::Live => ReassignmentBlocker::CatchUp(id),
        away => ReassignmentBlocker::Broker(id, away),
    };
    missing.into_iter().map(of).collect()
}

//! Explains the state of a partition: which events caused its leader, its ISR and its reassignment, and what would
//! bring it back online.
//!
//! The log contains results, not reasons. A [`PartitionHistory`] reads it record by record. For the requested
//! partitions, it keeps the event ([`Cause`]) behind each part of the current state. [`explain`] combines that with the
//! image. To find who could lead next, it calls the same function that makes all partition changes
//! ([`PartitionChange`](crate::partition_change::PartitionChange)).

mod cause;
mod in_steps;
mod partition_history;
mod potential_leaders;
mod standing;
mod text;
mod wait;

pub use cause::{Cause, Event, LogPosition};
pub use partition_history::{PartitionEvents, PartitionHistory, Scope};
pub use potential_leaders::PotentialLeader;
pub use standing::{Replica, ReplicaAvailability};
pub use wait::{ReassignmentBlocker, reassignment_blockers};

use crate::cluster_view::{ClusterView, TopicElectionConfig};
use crate::{ControllerConfig, RequiredInSync};
use quorate_base::NodeId;
use quorate_metadata::{Partition, Str, Topic};

/// The explanation of one partition.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// The topic's name.
    pub topic: Str,
    /// The partition's index.
    pub index: i32,
    /// Its state.
    pub partition: Partition,
    /// The topic's settings that affect elections.
    pub rules: TopicElectionConfig,
    /// How many replicas its leader needs in sync to accept acks=all.
    pub required_in_sync: usize,
    /// The start of the log. Of earlier events only the result is known. `None` if the log is complete.
    pub begins: Option<LogPosition>,
    /// The events that led to this state.
    pub past: PartitionEvents,
    /// Each replica, in the order of the assignment.
    pub replicas: Vec<Replica>,
    /// Only for a partition without a leader: for each broker, who would lead if that broker returned.
    pub comebacks: Vec<PotentialLeader>,
    /// Only for a partition without a leader: who would lead after an unclean election now.
    pub forced: Option<NodeId>,
    /// During a reassignment: what blocks it.
    pub waits: Vec<ReassignmentBlocker>,
}

/// Explains a partition in the history's newest image; `None` if there is no such partition. `config` has the fallbacks
/// for dynamic settings.
pub fn explain(
    chronicle: &PartitionHistory,
    config: &ControllerConfig,
    topic: &Topic,
    index: i32,
) -> Option<Explanation> {
    let image = chronicle.image();
    let partition = image.topics.partition(topic.id, index)?;
    let view = ClusterView::new(image, config);
    let rules = view.topic_rules(topic);
    let outlook = potential_leaders::outlook(&view, topic.id, index, partition, rules);
    Some(Explanation {
        topic: topic.name.clone(),
        index,
        partition: partition.clone(),
        rules,
        required_in_sync: RequiredInSync::new(image, config).of(topic.id, partition),
        begins: chronicle.begins(),
        past: chronicle.past(topic.id, index),
        replicas: standing::replicas(chronicle, partition),
        comebacks: outlook.comebacks,
        forced: outlook.unclean_leader,
        waits: reassignment_blockers(image, partition),
    })
}

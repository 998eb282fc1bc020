//! Records for new partitions, with a manual or a computed assignment.

use crate::cluster_view::ClusterView;
use crate::decide::refusal::ApiError;
use quorate_base::{Epoch, NodeId, Uuid};
use quorate_metadata::Image;
use quorate_protocol::records::PartitionRecord;
use quorate_protocol::{ErrorCode, MetadataRecord};

/// The maximum number of partitions that one request may create (Kafka's `MAX_PARTITIONS_PER_BATCH`).
pub const MAX_PARTITIONS_PER_REQUEST: i64 = 10_000;
/// The maximum number of replicas of the partitions that one request may create or reassign. Their placement takes time,
/// and their records have to fit into one append. Kafka has no such limit.
pub const MAX_REPLICAS_PER_REQUEST: i64 = 100_000;

/// No partition has this many elections. Only a recovery or a restore sets such a leader epoch.
const RAISED_EPOCH_MIN: Epoch = 1_000_000;

/// The live brokers of an assignment: the ISR that a new partition starts with.
pub fn initial_isr(view: &ClusterView<'_>, replicas: &[NodeId]) -> Vec<NodeId> {
    replicas.iter().copied().filter(|it| view.is_active(*it)).collect()
}

/// The record of a new partition: led by the first of its ISR.
pub fn record(
    view: &ClusterView<'_>,
    topic: Uuid,
    index: i32,
    replicas: Vec<NodeId>,
    isr: Vec<NodeId>,
) -> MetadataRecord {
    let mut directories = Vec::new();
    if view.metadata_version().supports_directories() {
        directories.extend(replicas.iter().map(|it| view.default_directory(*it)));
    }
    // The vectors keep their memory.
    let numbers = |ids: Vec<NodeId>| ids.into_iter().map(|it| it.0).collect();
    MetadataRecord::Partition(PartitionRecord {
        topic_id: topic,
        partition_id: index,
        leader: NodeId::or_minus_one(isr.first().copied()),
        leader_epoch: first_leader_epoch(view.image(), topic),
        partition_epoch: 0,
        replicas: numbers(replicas),
        isr: numbers(isr),
        directories,
        ..Default::default()
    })
}

/// It is 0, as in Kafka, unless a recovery or a restore has raised the topic's epochs. That may have dropped a partition with this
/// number. A broker that still has its folder truncates it only if the new records have a later epoch.
fn first_leader_epoch(image: &Image, topic: Uuid) -> Epoch {
    let of_topic = image.topics.partition(topic, 0).map(|it| it.leader_epoch());
    of_topic.filter(|it| *it >= RAISED_EPOCH_MIN).unwrap_or(0)
}

/// The error if no broker of a manual assignment is live.
pub fn no_live_broker_in_assignment(index: i32) -> ApiError {
    ApiError::new(
        ErrorCode::InvalidReplicaAssignment,
        format!(
            "All brokers specified in the manual partition assignment for partition {index} are fenced \
             or in controlled shutdown."
        ),
    )
}

/// The error if no broker of a computed assignment is live.
pub fn no_live_broker(replication_factor: i16) -> ApiError {
    ApiError::new(
        ErrorCode::InvalidReplicationFactor,
        format!(
            "Unable to replicate the partition {replication_factor} time(s): All brokers are \
             currently fenced or in controlled shutdown."
        ),
    )
}

/// The number of replicas, as far as they can be placed at all. A replication factor above the number of brokers has
/// its own error.
pub fn replicas_to_place(image: &Image, partitions: i64, replication_factor: i16) -> i64 {
    let brokers = i64::try_from(image.cluster.broker_count()).unwrap_or(i64::MAX);
    match i64::from(replication_factor) {
        factor if factor <= brokers => partitions.saturating_mul(factor.max(0)),
        _ => 0,
    }
}

/// The error for a request that creates too many of `what`.
pub fn too_many(what: &str) -> ApiError {
    // Kafka's exact text: its own tests and clients compare it.
    let why = format!("Excessively large number of {what} per request.");
    ApiError::new(ErrorCode::PolicyViolation, why)
}

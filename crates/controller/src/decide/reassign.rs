//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455).

use crate::cluster_view::ClusterView;
use crate::decide::refusal::{ApiError, code_and_text, cut_name};
use crate::new_partitions::{self, MAX_REPLICAS_PER_REQUEST};
use crate::partition_change::{Election, PartitionChange};
use crate::placement;
use crate::reassignment::{Reassignment, Revert, only_reorders};
use crate::{Draft, Env, MAX_RECORDS_PER_USER_OP, RequestContext};
use quorate_base::NodeId;
use quorate_metadata::{Image, Partition, Topic};
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use quorate_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use quorate_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use quorate_protocol::records::PartitionChangeRecord;
use quorate_protocol::{ErrorCode, KStr};
use std::collections::BTreeSet;

/// Kafka lists a partition as often as a request names it. Without a limit, a small request would get a huge response.
const REPEATS_MAX: usize = 100;

/// Starts, replaces or (without replicas) cancels reassignments, each partition separately.
///
/// Errors: POLICY_VIOLATION for too many changes or replicas in one request. For a partition: UNKNOWN_TOPIC_OR_PARTITION,
/// NO_REASSIGNMENT_IN_PROGRESS, INVALID_REPLICA_ASSIGNMENT, INVALID_REPLICATION_FACTOR (version 1, unless the request
/// allows a change of it).
pub fn alter_partition_reassignments(
    env: &mut Env<'_>,
    draft: &mut Draft,
    _context: &RequestContext,
    request: &AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let before = draft.checkpoint();
    let limit = draft.len() + MAX_RECORDS_PER_USER_OP;
    if replicas_to_change(draft.image(), request) > MAX_REPLICAS_PER_REQUEST {
        return refuse_all(request, &new_partitions::too_many("replicas"));
    }
    let mut responses = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let view = draft.view(env.config);
            let allow = request.allow_replication_factor_change;
            let outcome = alter(&view, &topic.name, requested, allow);
            partitions.push(result(requested.partition_index, &outcome));
            if let Ok(Some(record)) = outcome {
                if draft.len() >= limit {
                    draft.rollback(before);
                    return refuse_all(request, &ApiError::too_many_records());
                }
                draft.push(record);
            }
        }
        let name = topic.name.clone();
        responses.push(ReassignableTopicResponse { name, partitions, ..Default::default() });
    }
    AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: request.allow_replication_factor_change,
        error_message: None,
        responses,
        ..Default::default()
    }
}

/// The number of replicas that the partitions have, plus the number that the request gives them.
fn replicas_to_change(image: &Image, request: &AlterPartitionReassignmentsRequest) -> i64 {
    let of_topic = |requested: &ReassignableTopic| {
        let topic = image.topics.by_name(&requested.name).map(|it| it.id);
        let of_partition = |it: &ReassignablePartition| {
            let known = topic.and_then(|topic| image.topics.partition(topic, it.partition_index));
            let (current, target) = (known.map(|it| it.replicas().len()), &it.replicas);
            (current.unwrap_or(0) + target.as_ref().map_or(0, Vec::len)) as i64
        };
        requested.partitions.iter().map(of_partition).sum::<i64>()
    };
    request.topics.iter().map(of_topic).sum()
}

fn alter(
    view: &ClusterView<'_>,
    name: &str,
    requested: &ReassignablePartition,
    allow_replication_factor_change: bool,
) -> Result<Option<PartitionChangeRecord>, ApiError> {
    let unknown = |what: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, what);
    let index = requested.partition_index;
    let topics = &view.image().topics;
    let topic = topics.by_name(name);
    let topic = topic
        .ok_or_else(|| unknown(format!("Unable to find a topic named {}.", cut_name(name))))?;
    let partition = topics.partition(topic.id, index);
    let partition =
        partition.ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
    match &requested.replicas {
        None => cancel(view, topic, index, partition),
        Some(target) => {
            let target = NodeId::list(target);
            if !only_reorders(partition, &target) {
                placement::validate_manual(view, &target, None)?;
            }
            if !allow_replication_factor_change {
                validate_same_factor(partition, &target)?;
            }
            Ok(change(view, topic, index, partition, &target))
        }
    }
}

fn cancel(
    view: &ClusterView<'_>,
    topic: &Topic,
    index: i32,
    partition: &Partition,
) -> Result<Option<PartitionChangeRecord>, ApiError> {
    if !partition.is_reassigning() {
        return Err(ApiError::without_message(ErrorCode::NoReassignmentInProgress));
    }
    let rules = view.topic_rules(topic);
    let revert = Revert::of(partition);
    if revert.replicas.is_empty() {
        let why = format!(
            "Unable to revert the reassignment of {}:{index}: all its replicas are being added.",
            topic.name
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, why));
    }
    if revert.unclean && !rules.unclean_election {
        let why = format!(
            "Unable to revert partition assignment for {}:{index} because it would require an unclean \
             leader election.",
            topic.name
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, why));
    }
    Ok(view.with_partition_context(partition, rules, |around| {
        let change = PartitionChange::new(partition, topic.id, index, around);
        // All former in-sync replicas may be fenced. Then an out-of-sync one leads, if the topic allows it.
        let change = match rules.unclean_election {
            true => change.election(Election::Unclean),
            false => change,
        };
        change.isr(revert.isr).replicas(revert.replicas).removing(vec![]).adding(vec![]).build()
    }))
}

fn change(
    view: &ClusterView<'_>,
    topic: &Topic,
    index: i32,
    partition: &Partition,
    target: &[NodeId],
) -> Option<PartitionChangeRecord> {
    let reassignment = Reassignment::of(partition, target);
    view.with_partition_context(partition, view.topic_rules(topic), |around| {
        PartitionChange::new(partition, topic.id, index, around)
            .replicas(reassignment.replicas)
            .removing(reassignment.removing)
            .adding(reassignment.adding)
            .build()
    })
}

/// The replication factor counts the replicas that are kept.
fn validate_same_factor(partition: &Partition, target: &[NodeId]) -> Result<(), ApiError> {
    let is_leaving = |it: &&NodeId| partition.removing().contains(it);
    let current = partition.replicas().iter().filter(|it| !is_leaving(it)).count();
    if current == target.len() {
        return Ok(());
    }
    let why = format!("The replication factor is changed from {current} to {}", target.len());
    Err(ApiError::new(ErrorCode::InvalidReplicationFactor, why))
}

fn result<T>(index: i32, outcome: &Result<T, ApiError>) -> ReassignablePartitionResponse {
    let (error_code, error_message) = code_and_text(outcome);
    ReassignablePartitionResponse {
        partition_index: index,
        error_code,
        error_message,
        ..Default::default()
    }
}

fn refuse_all(
    request: &AlterPartitionReassignmentsRequest,
    refusal: &ApiError,
) -> AlterPartitionReassignmentsResponse {
    let refused = Err::<(), _>(refusal.clone());
    let responses = request.topics.iter().map(|topic| ReassignableTopicResponse {
        name: topic.name.clone(),
        partitions: topic
            .partitions
            .iter()
            .map(|it| result(it.partition_index, &refused))
            .collect(),
        ..Default::default()
    });
    AlterPartitionReassignmentsResponse {
        error_code: refusal.code(),
        error_message: refusal.text(),
        responses: responses.collect(),
        allow_replication_factor_change: request.allow_replication_factor_change,
        ..Default::default()
    }
}

/// The reassignments in progress, of the given partitions or of all.
pub fn list_partition_reassignments(
    image: &Image,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let mut topics = Vec::new();
    match &request.topics {
        Some(requested) => {
            let (mut seen, mut repeats) = (BTreeSet::new(), 0..REPEATS_MAX);
            for it in requested {
                let Some(topic) = image.topics.by_name(&it.name) else { continue };
                let is_listed =
                    |index: &i32| seen.insert((topic.id, *index)) || repeats.next().is_some();
                list_topic(
                    image,
                    topic,
                    it.partition_indexes.iter().copied().filter(is_listed),
                    &mut topics,
                );
            }
        }
        None => {
            let mut current: Vec<(quorate_base::Uuid, i32)> = image.topics.reassigning().collect();
            current.sort_unstable();
            for of_topic in current.chunk_by(|a, b| a.0 == b.0) {
                let topic = image.topics.by_id(of_topic[0].0);
                let topic = topic.expect("an indexed partition has a topic");
                list_topic(image, topic, of_topic.iter().map(|it| it.1), &mut topics);
            }
        }
    }
    ListPartitionReassignmentsResponse { error_message: None, topics, ..Default::default() }
}

fn list_topic(
    image: &Image,
    topic: &Topic,
    indices: impl Iterator<Item = i32>,
    topics: &mut Vec<OngoingTopicReassignment>,
) {
    let partitions: Vec<OngoingPartitionReassignment> = indices
        .filter_map(|index| {
            let partition = image.topics.partition(topic.id, index)?;
            partition.is_reassigning().then(|| OngoingPartitionReassignment {
                partition_index: index,
                replicas: NodeId::numbers(partition.replicas()),
                adding_replicas: NodeId::numbers(partition.adding()),
                removing_replicas: NodeId::numbers(partition.removing()),
                ..Default::default()
            })
        })
        .collect();
    if !partitions.is_empty() {
        let name = KStr::from(topic.name.as_str());
        topics.push(OngoingTopicReassignment { name, partitions, ..Default::default() });
    }
}

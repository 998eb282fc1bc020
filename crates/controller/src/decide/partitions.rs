//! CreatePartitions: adds partitions to existing topics (KIP-195).

use crate::decide::names::without_duplicates;
use crate::decide::refusal::{ApiError, code_and_text};
use crate::decide::topic_policy::check_policy;
use crate::mutation_quota::MutationLimit;
use crate::new_partitions::{self, MAX_PARTITIONS_PER_REQUEST, MAX_REPLICAS_PER_REQUEST};
use crate::placement;
use crate::{Draft, Env, MAX_RECORDS_PER_USER_OP, Operation, RequestContext, Resource};
use quorate_base::NodeId;
use quorate_metadata::Image;
use quorate_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use quorate_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use quorate_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use quorate_protocol::{ErrorCode, KStr, MetadataRecord};

/// Adds partitions to each topic. A topic gets all of them or none.
///
/// Errors: POLICY_VIOLATION for more than 10,000 new partitions or 100,000 new replicas. For a topic: INVALID_REQUEST (named twice),
/// TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, INVALID_PARTITIONS, INVALID_REPLICA_ASSIGNMENT,
/// INVALID_REPLICATION_FACTOR.
pub fn create_partitions(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    create_partitions_within(env, draft, context, request, &mut MutationLimit::none())
}

/// Like [`create_partitions`], for a client with a quota. An exceeded quota is THROTTLING_QUOTA_EXCEEDED, which is
/// checked before the replicas of an assignment.
pub fn create_partitions_within(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &CreatePartitionsRequest,
    mutations: &mut MutationLimit<'_>,
) -> CreatePartitionsResponse {
    let before = draft.checkpoint();
    let limit = draft.len() + MAX_RECORDS_PER_USER_OP;
    let (unique, duplicates) = without_duplicates(request.topics.iter().map(|it| &it.name));
    let mut results: Vec<CreatePartitionsTopicResult> = duplicates
        .iter()
        .map(|name| {
            let why = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
            result(name, &Err::<(), _>(why))
        })
        .collect();
    let mut allowed = Vec::new();
    for topic in request.topics.iter().filter(|it| unique.contains(it.name.as_str())) {
        let resource = Resource::Topic(&topic.name);
        if env.authorize(draft.image(), context, Operation::Alter, resource) {
            allowed.push(topic);
        } else {
            results.push(CreatePartitionsTopicResult {
                name: topic.name.clone(),
                error_code: ErrorCode::TopicAuthorizationFailed.code(),
                ..Default::default()
            });
        }
    }
    if let Some(what) = excess(draft.image(), &allowed) {
        return refuse_all(request, &new_partitions::too_many(what));
    }
    for topic in allowed {
        // Kafka asks its policy classes for new topics only.
        let partitions = usize::try_from(topic.count).unwrap_or(0);
        let checked =
            check_policy(env, context, &topic.name, |policy| policy.check_partitions(partitions));
        let outcome = checked.and_then(|()| create(env, draft, topic, mutations));
        results.push(result(&topic.name, &outcome));
        for record in outcome.into_iter().flatten() {
            draft.push(record);
        }
    }
    if draft.len() > limit {
        draft.rollback(before);
        return refuse_all(request, &ApiError::too_many_records());
    }
    if request.validate_only {
        draft.rollback(before);
    }
    let throttle_time_ms = mutations.throttle_time_ms();
    CreatePartitionsResponse { results, throttle_time_ms, ..Default::default() }
}

/// Which limit the request exceeds. New partitions have as many replicas as the first one.
fn excess(image: &Image, topics: &[&CreatePartitionsTopic]) -> Option<&'static str> {
    let (mut partitions, mut replicas) = (0, 0i64);
    let mut to_place = Vec::new();
    for requested in topics {
        let Some(topic) = image.topics.by_name(&requested.name) else { continue };
        let additional = i64::from(requested.count) - i64::from(topic.partition_count);
        let factor = image.topics.partition(topic.id, 0).map_or(0, |it| it.replicas().len());
        partitions += additional.max(0);
        if additional > 0 && requested.assignments.is_none() {
            to_place.push(additional);
        }
        replicas = replicas.saturating_add(additional.max(0).saturating_mul(factor as i64));
    }
    if partitions > MAX_PARTITIONS_PER_REQUEST {
        return Some("additional partitions");
    }
    if replicas > MAX_REPLICAS_PER_REQUEST {
        return Some("additional replicas");
    }
    placement::is_too_much_work(image, to_place.into_iter()).then_some(placement::TOO_MUCH_WORK)
}

fn create(
    env: &mut Env<'_>,
    draft: &Draft,
    requested: &CreatePartitionsTopic,
    mutations: &mut MutationLimit<'_>,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let view = draft.view(env.config);
    let topic = draft.image().topics.by_name(&requested.name);
    let topic =
        topic.ok_or_else(|| ApiError::without_message(ErrorCode::UnknownTopicOrPartition))?;
    let have = topic.partition_count;
    if requested.count <= have {
        let why = match requested.count == have {
            true => format!("Topic already has {have} partition(s)."),
            false => format!(
                "The topic {} currently has {have} partition(s); {} would not be an increase.",
                requested.name, requested.count
            ),
        };
        return Err(ApiError::new(ErrorCode::InvalidPartitions, why));
    }
    let additional = requested.count - have;
    if let Some(assignments) = &requested.assignments
        && assignments.len() != additional as usize
    {
        let why = format!(
            "Attempted to add {additional} additional partition(s), but only {} \
                     assignment(s) were specified.",
            assignments.len()
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, why));
    }
    mutations.record(additional as usize)?;
    let first = draft.image().topics.partition(topic.id, 0);
    let replication_factor = first.map_or(0, |it| it.replicas().len());
    let placed: Vec<Vec<NodeId>> = match &requested.assignments {
        Some(assignments) => {
            for (i, assignment) in (have..).zip(assignments) {
                let replicas = &NodeId::list(&assignment.broker_ids);
                placement::validate_manual(&view, replicas, Some(replication_factor))?;
                if new_partitions::initial_isr(&view, replicas).is_empty() {
                    return Err(new_partitions::no_live_broker_in_assignment(i));
                }
            }
            assignments.iter().map(|it| NodeId::list(&it.broker_ids)).collect()
        }
        None => placement::place(&view, additional as usize, replication_factor as i16, env.prng)?,
    };
    let mut records = Vec::with_capacity(placed.len());
    for (index, replicas) in (have..).zip(placed) {
        let isr = new_partitions::initial_isr(&view, &replicas);
        if isr.is_empty() {
            return Err(new_partitions::no_live_broker(replication_factor as i16));
        }
        records.push(new_partitions::record(&view, topic.id, index, replicas, isr));
    }
    Ok(records)
}

fn result<T>(name: &KStr, outcome: &Result<T, ApiError>) -> CreatePartitionsTopicResult {
    let (error_code, error_message) = code_and_text(outcome);
    let name = name.clone();
    CreatePartitionsTopicResult { name, error_code, error_message, ..Default::default() }
}

fn refuse_all(request: &CreatePartitionsRequest, refusal: &ApiError) -> CreatePartitionsResponse {
    let refused = |it: &CreatePartitionsTopic| result(&it.name, &Err::<(), _>(refusal.clone()));
    CreatePartitionsResponse {
        results: request.topics.iter().map(refused).collect(),
        ..Default::default()
    }
}

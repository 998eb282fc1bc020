//! ElectLeaders: preferred and unclean elections that an operator requests (KIP-183, KIP-460).

use crate::cluster_view::{ClusterView, TopicElectionConfig};
use crate::decide::catch_up::is_behind;
use crate::decide::refusal::{ApiError, code_and_text, cut_name};
use crate::partition_change::{Election, PartitionChange};
use crate::{ControllerConfig, Draft, Env, MAX_RECORDS_PER_USER_OP, RequestContext};
use quorate_base::Uuid;
use quorate_metadata::{Found, Image, Partition, Position, Topic};
use quorate_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use quorate_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use quorate_protocol::records::PartitionChangeRecord;
use quorate_protocol::{ErrorCode, KStr};
use std::collections::BTreeMap;

/// `ElectionType` 0: the preferred replica, if it is in sync.
const PREFERRED: i8 = 0;
/// `ElectionType` 1: any live replica, even out of sync, if there is no leader.
const UNCLEAN: i8 = 1;
/// The maximum number of partitions that a request for all topics looks at. Each has a result, also if it cannot get a
/// leader.
const NEEDY_MAX: usize = 5 * MAX_RECORDS_PER_USER_OP;

/// The maximum total [`Partition::weight`] of the partitions that need an election in one request.
const WEIGHT_MAX: usize = 10 * MAX_RECORDS_PER_USER_OP;

/// Elects leaders for the given partitions. If the request names none, it elects them for all partitions that need it,
/// and the response contains only those.
///
/// Errors: INVALID_REQUEST for an unknown election type, POLICY_VIOLATION for too many elections in one request. For a
/// partition: UNKNOWN_TOPIC_OR_PARTITION, ELECTION_NOT_NEEDED, PREFERRED_LEADER_NOT_AVAILABLE,
/// ELIGIBLE_LEADERS_NOT_AVAILABLE.
pub fn elect_leaders(
    env: &mut Env<'_>,
    draft: &mut Draft,
    _context: &RequestContext,
    request: &ElectLeadersRequest,
) -> ElectLeadersResponse {
    let election = match request.election_type {
        PREFERRED => Election::Preferred,
        UNCLEAN => Election::Unclean,
        unknown => {
            let why = format!("Unknown election type {unknown}: 0 is preferred, 1 is unclean.");
            return refuse_all(request, &ApiError::new(ErrorCode::InvalidRequest, why));
        }
    };
    let before = draft.checkpoint();
    let limit = draft.len() + MAX_RECORDS_PER_USER_OP;
    let results = match &request.topic_partitions {
        Some(_) => elect_named(env.config, draft, request, election, limit),
        None => elect_needed(env.config, draft, election, limit),
    };
    match results {
        Ok(replica_election_results) => {
            ElectLeadersResponse { replica_election_results, ..Default::default() }
        }
        Err(refusal) => {
            draft.rollback(before);
            refuse_all(request, &refusal)
        }
    }
}

fn elect_named(
    config: &ControllerConfig,
    draft: &mut Draft,
    request: &ElectLeadersRequest,
    election: Election,
    limit: usize,
) -> Result<Vec<ReplicaElectionResult>, ApiError> {
    let image = draft.image();
    let named = request.topic_partitions.iter().flatten().flat_map(|requested| {
        let topic = image.topics.by_name(&requested.topic);
        requested.partitions.iter().filter_map(move |it| image.topics.partition(topic?.id, *it))
    });
    check_weight(named.filter(|it| is_needed(it, election)))?;
    let mut results = Vec::new();
    for requested in request.topic_partitions.iter().flatten() {
        let mut partitions = Vec::with_capacity(requested.partitions.len());
        for index in requested.partitions.iter().copied() {
            let outcome =
                find(draft.image(), &requested.topic, index).and_then(|(topic, partition)| {
                    decide(&draft.view(config), topic, partition, index, election)
                });
            if let Ok(record) = &outcome {
                push_within(draft, limit, record)?;
            }
            partitions.push(result(index, &outcome));
        }
        results.push(ReplicaElectionResult {
            topic: requested.topic.clone(),
            partition_result: partitions,
            ..Default::default()
        });
    }
    Ok(results)
}

fn elect_needed(
    config: &ControllerConfig,
    draft: &mut Draft,
    election: Election,
    limit: usize,
) -> Result<Vec<ReplicaElectionResult>, ApiError> {
    let (image, leaving) = (draft.image().clone(), draft.pace.leaving.clone());
    let view = ClusterView::new(&image, config).without(&leaving);
    let (topics, start) = (&image.topics, Position::default());
    let (count, needy): (_, Box<dyn Iterator<Item = Found<'_>>>) = match election {
        Election::Preferred => {
            (topics.count_not_preferred(), Box::new(topics.not_preferred(start)))
        }
        _ => (topics.count_without_leader(), Box::new(topics.leaderless(start))),
    };
    if count > NEEDY_MAX {
        let why = format!(
            "{count} partitions need this election; the limit for one request is {NEEDY_MAX}. Name the partitions, in \
             several requests."
        );
        return Err(ApiError::new(ErrorCode::PolicyViolation, why));
    }
    let mut by_topic: BTreeMap<&str, Vec<Found<'_>>> = BTreeMap::new();
    needy.for_each(|it| by_topic.entry(it.name).or_default().push(it));
    check_weight(by_topic.values().flatten().map(|it| it.partition))?;
    let mut results = Vec::with_capacity(topics.topic_count());
    // Kafka also returns topics without any such partition.
    for name in topics.names() {
        let mut partitions = Vec::new();
        if let Some(needy) = by_topic.first_entry().filter(|it| *it.key() == name) {
            let topic = topics.by_name(name).expect("it has partitions");
            for Found { index, partition, .. } in needy.remove() {
                let outcome = decide(&view, topic, partition, index, election);
                if let Ok(record) = &outcome {
                    push_within(draft, limit, record)?;
                }
                partitions.push(result(index, &outcome));
            }
        }
        results.push(ReplicaElectionResult {
            topic: KStr::from(name),
            partition_result: partitions,
            ..Default::default()
        });
    }
    Ok(results)
}

fn check_weight<'a>(needy: impl Iterator<Item = &'a Partition>) -> Result<(), ApiError> {
    if needy.map(Partition::weight).sum::<usize>() <= WEIGHT_MAX {
        return Ok(());
    }
    let why =
        "These partitions have too many replicas for one election. Name them in several requests.";
    Err(ApiError::new(ErrorCode::PolicyViolation, why))
}

fn is_needed(partition: &Partition, election: Election) -> bool {
    match election {
        Election::Preferred => !partition.has_preferred_leader(),
        Election::Unclean | Election::Online => partition.leader().is_none(),
    }
}

fn push_within(
    draft: &mut Draft,
    limit: usize,
    record: &PartitionChangeRecord,
) -> Result<(), ApiError> {
    if draft.len() >= limit {
        return Err(ApiError::too_many_records());
    }
    draft.push(record.clone());
    Ok(())
}

fn find<'a>(
    image: &'a Image,
    name: &str,
    index: i32,
) -> Result<(&'a Topic, &'a Partition), ApiError> {
    let unknown = |what| ApiError::new(ErrorCode::UnknownTopicOrPartition, what);
    let topic = image
        .topics
        .by_name(name)
        .ok_or_else(|| unknown(format!("No such topic as {}", cut_name(name))))?;
    let partition = image.topics.partition(topic.id, index);
    let partition =
        partition.ok_or_else(|| unknown(format!("No such partition as {name}-{index}")))?;
    Ok((topic, partition))
}

fn decide(
    view: &ClusterView<'_>,
    topic: &Topic,
    partition: &Partition,
    index: i32,
    election: Election,
) -> Result<PartitionChangeRecord, ApiError> {
    if !is_needed(partition, election) {
        return Err(ApiError::from_code(ErrorCode::ElectionNotNeeded));
    }
    let rules = view.topic_rules(topic);
    elect(view, partition, topic.id, index, rules, election).ok_or_else(|| {
        ApiError::from_code(match election {
            Election::Preferred => ErrorCode::PreferredLeaderNotAvailable,
            Election::Unclean | Election::Online => ErrorCode::EligibleLeadersNotAvailable,
        })
    })
}

/// The record for the election of one partition; `None` if it changes nothing, or if a departure has to change it first.
pub(crate) fn elect(
    view: &ClusterView<'_>,
    partition: &Partition,
    topic: Uuid,
    index: i32,
    rules: TopicElectionConfig,
    election: Election,
) -> Option<PartitionChangeRecord> {
    if is_behind(view, rules, (topic, index, partition)) {
        return None;
    }
    view.with_partition_context(partition, rules, |around| {
        PartitionChange::new(partition, topic, index, around).election(election).build()
    })
}

fn result<T>(index: i32, outcome: &Result<T, ApiError>) -> PartitionResult {
    let (error_code, error_message) = code_and_text(outcome);
    PartitionResult { partition_id: index, error_code, error_message, ..Default::default() }
}

fn refuse_all(request: &ElectLeadersRequest, refusal: &ApiError) -> ElectLeadersResponse {
    let results =
        request.topic_partitions.iter().flatten().map(|requested| ReplicaElectionResult {
            topic: requested.topic.clone(),
            partition_result: requested
                .partitions
                .iter()
                .map(|index| result(*index, &Err::<(), _>(refusal.clone())))
                .collect(),
            ..Default::default()
        });
    ElectLeadersResponse {
        error_code: refusal.code(),
        replica_election_results: results.collect(),
        ..Default::default()
    }
}

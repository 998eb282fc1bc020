//! CreateTopics and DeleteTopics.

use crate::decide::configs;
use crate::decide::effective_configs::effective_new_topic_configs;
use crate::decide::names::without_duplicates;
use crate::decide::refusal::{ApiError, code_and_text};
use crate::decide::topic_policy::{charge_name, check_config, check_policy};
use crate::mutation_quota::MutationLimit;
use crate::new_partitions::{self, MAX_PARTITIONS_PER_REQUEST, MAX_REPLICAS_PER_REQUEST};
use crate::placement;
use crate::topic_names::{self, METADATA_TOPIC};
use crate::{Draft, Env, MAX_RECORDS_PER_USER_OP, Operation, RequestContext, Resource};
use quorate_base::{NodeId, Uuid};
use quorate_config::trimmed;
use quorate_metadata::{Image, Str};
use quorate_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use quorate_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use quorate_protocol::messages::delete_topics_response::DeletableTopicResult;
use quorate_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
};
use quorate_protocol::records::{ClearElrRecord, RemoveTopicRecord, TopicRecord};
use quorate_protocol::{ErrorCode, KStr};
use std::collections::{BTreeMap, BTreeSet};

/// First version of DeleteTopics that knows the error TOPIC_DELETION_DISABLED.
const FIRST_VERSION_WITH_DELETION_DISABLED: i16 = 3;
/// First version of CreateTopics that knows the error THROTTLING_QUOTA_EXCEEDED.
pub(crate) const FIRST_VERSION_WITH_THROTTLING: i16 = 6;

/// Creates topics, each completely or not at all.
///
/// Errors: POLICY_VIOLATION for more than 10,000 partitions or records, 100,000 replicas, or 4 MiB of settings in one request.
/// For a topic, in this order:
/// INVALID_REQUEST (named twice, or the metadata log's name), TOPIC_AUTHORIZATION_FAILED, TOPIC_ALREADY_EXISTS,
/// INVALID_TOPIC_EXCEPTION, INVALID_CONFIG, and for its partitions INVALID_REQUEST, INVALID_REPLICA_ASSIGNMENT,
/// INVALID_REPLICATION_FACTOR, INVALID_PARTITIONS, and POLICY_VIOLATION if a rule of this cluster forbids the topic.
/// THROTTLING_QUOTA_EXCEEDED for the topics whose names the rule had no time for.
pub fn create_topics(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &CreateTopicsRequest,
) -> CreateTopicsResponse {
    create_topics_within(env, draft, context, request, &mut MutationLimit::none())
}

/// Like [`create_topics`], for a client with a quota. THROTTLING_QUOTA_EXCEEDED is checked last.
pub fn create_topics_within(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &CreateTopicsRequest,
    mutations: &mut MutationLimit<'_>,
) -> CreateTopicsResponse {
    let (unique, duplicates) = without_duplicates(request.topics.iter().map(|it| &it.name));
    let may = |it| env.authorize(draft.image(), context, Operation::Create, it);
    let everywhere = may(Resource::Cluster);
    let mut allowed: BTreeSet<&str> = unique.clone();
    allowed.retain(|it| *it != METADATA_TOPIC && (everywhere || may(Resource::Topic(it))));
    let wanted: Vec<&CreatableTopic> =
        request.topics.iter().filter(|it| allowed.contains(it.name.as_str())).collect();
    let (partitions, replicas) = requested_counts(env, draft.image(), &wanted);
    if partitions > MAX_PARTITIONS_PER_REQUEST {
        return refuse_all(request, &new_partitions::too_many("partitions"));
    }
    if replicas > MAX_REPLICAS_PER_REQUEST {
        return refuse_all(request, &new_partitions::too_many("replicas"));
    }
    let to_place = wanted.iter().filter(|it| it.assignments.is_empty());
    if placement::is_too_much_work(draft.image(), to_place.map(|it| size_of(env, it).0.into())) {
        return refuse_all(request, &new_partitions::too_many(placement::TOO_MUCH_WORK));
    }
    let settings = wanted.iter().flat_map(|it| &it.configs);
    let bytes: usize =
        settings.map(|it| it.name.len() + it.value.as_deref().map_or(0, str::len)).sum();
    if bytes > super::configs::VALUE_BYTES_MAX {
        let why = "The configurations in this request have more than 4 MiB in total. Send several requests.";
        return refuse_all(request, &ApiError::new(ErrorCode::PolicyViolation, why));
    }

    let before = draft.checkpoint();
    let limit = draft.len() + MAX_RECORDS_PER_USER_OP;
    let existing = draft.image().clone();
    let mut results = Vec::with_capacity(request.topics.len());
    let (mut inherited, mut refused_records) = (None, 0);
    let mut name_bytes = env.config.settings.topic_policy.name_bytes_max();
    for topic in &wanted {
        // After a savepoint, the next change copies parts of the image. Without settings, a refused topic pushes nothing.
        let before_topic = (!topic.configs.is_empty()).then(|| draft.checkpoint());
        let pushed = draft.len();
        let created = check_name(&existing, &topic.name)
            .and_then(|()| charge_name(env, context, &topic.name, &mut name_bytes))
            .and_then(|()| create(env, draft, context, topic, mutations, &mut inherited));
        if created.is_err() {
            refused_records += draft.len() - pushed;
        }
        if created.is_ok() && draft.len() > limit || refused_records > MAX_RECORDS_PER_USER_OP {
            draft.rollback(before);
            return refuse_all(request, &ApiError::too_many_records());
        }
        results.push(created.unwrap_or_else(|refusal| {
            before_topic.into_iter().for_each(|it| draft.rollback(it));
            refused(&topic.name, &refusal)
        }));
    }
    if request.validate_only {
        draft.rollback(before);
    }
    let duplicate = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
    results.extend(duplicates.iter().map(|name| refused(name, &duplicate)));
    results.extend(unique.iter().filter(|it| !allowed.contains(*it)).map(|name| {
        let why = match *name {
            METADATA_TOPIC => ApiError::new(
                ErrorCode::InvalidRequest,
                format!("{METADATA_TOPIC} is the cluster's own log; it cannot be created."),
            ),
            _ => ApiError::new(ErrorCode::TopicAuthorizationFailed, "Authorization failed."),
        };
        refused(&KStr::from(*name), &why)
    }));
    let throttle_time_ms = mutations.throttle_time_ms();
    CreateTopicsResponse { topics: results, throttle_time_ms, ..Default::default() }
}

/// The number of partitions, and that of replicas. Those of manual assignments have been counted with the size of the
/// request.
fn requested_counts(env: &Env<'_>, image: &Image, topics: &[&CreatableTopic]) -> (i64, i64) {
    topics.iter().fold((0, 0), |(partitions, replicas), topic| {
        if !topic.assignments.is_empty() {
            return (partitions + topic.assignments.len() as i64, replicas);
        }
        let (count, factor) = size_of(env, topic);
        let count = i64::from(count.max(0));
        let placed = new_partitions::replicas_to_place(image, count, factor);
        (partitions + count, replicas.saturating_add(placed))
    })
}

/// Partitions and replication factor of a topic without a manual assignment.
fn size_of(env: &Env<'_>, topic: &CreatableTopic) -> (i32, i16) {
    let partitions = match topic.num_partitions {
        -1 => env.config.settings.num_partitions,
        given => given,
    };
    let factor = match topic.replication_factor {
        -1 => env.config.settings.default_replication_factor,
        given => given,
    };
    (partitions, factor)
}

fn check_name(existing: &Image, name: &str) -> Result<(), ApiError> {
    if existing.topics.by_name(name).is_some() {
        let why = format!("Topic '{name}' already exists.");
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, why));
    }
    topic_names::validate(name)
        .map_err(|why| ApiError::new(ErrorCode::InvalidTopicException, why))?;
    match existing.topics.with_metrics_of(name) {
        None => Ok(()),
        Some(other) => {
            let why = format!("Topic '{name}' collides with existing topic: {}", other.name);
            Err(ApiError::new(ErrorCode::InvalidTopicException, why))
        }
    }
}

/// Pushes a topic, its settings and its partitions. After an error, the caller rolls back a topic that has settings.
/// `inherited` keeps the settings in the response for topics without their own, which are the same for all of them.
fn create(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    topic: &CreatableTopic,
    mutations: &mut MutationLimit<'_>,
    inherited: &mut Option<Vec<CreatableTopicConfigs>>,
) -> Result<CreatableTopicResult, ApiError> {
    let topic_id = new_topic_id(env, draft.image());
    let name = topic.name.detached();
    let mut record = Some(TopicRecord { name: name.clone(), topic_id, ..Default::default() });
    if let Some(record) = record.take_if(|_| !topic.configs.is_empty()) {
        draft.push(record);
        set_configs(env, draft, topic)?;
    }
    let placed = match topic.assignments.is_empty() {
        true => place(env, draft, topic)?,
        false => place_manually(env, draft, topic)?,
    };
    check_topic(env, draft.image(), context, topic, &placed)?;
    mutations.record(placed.len())?;
    record.into_iter().for_each(|it| draft.push(it));
    let mut result =
        CreatableTopicResult { name, topic_id, error_message: None, ..Default::default() };
    let resource = Resource::Topic(&topic.name);
    if env.authorize(draft.image(), context, Operation::DescribeConfigs, resource) {
        result.num_partitions = placed.len() as i32;
        result.replication_factor = placed[0].0.len() as i16;
        let configs = topic.configs.iter();
        let settings =
            configs.filter_map(|it| Some((it.name.as_str(), it.value.as_deref()?))).collect();
        let effective = || effective_new_topic_configs(env, draft.image(), &settings);
        result.configs = Some(match topic.configs.is_empty() {
            true => inherited.get_or_insert_with(effective).clone(),
            false => effective(),
        });
    } else {
        result.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
    }
    for (index, (replicas, isr)) in (0..).zip(placed) {
        let view = draft.view(env.config);
        let record = new_partitions::record(&view, topic_id, index, replicas, isr);
        draft.push(record);
    }
    Ok(result)
}

/// Checks this cluster's rules for topics. They come after the checks that apply to every cluster.
fn check_topic(
    env: &Env<'_>,
    image: &Image,
    context: &RequestContext,
    topic: &CreatableTopic,
    placed: &Placed,
) -> Result<(), ApiError> {
    check_policy(env, context, &topic.name, |policy| {
        policy.check_new(&topic.name, placed.first().map_or(0, |(replicas, _)| replicas.len()))?;
        policy.check_partitions(placed.len())?;
        policy.configs().try_for_each(|name| {
            let mut own = topic.configs.iter().rev().filter(|it| it.name.as_str() == name);
            let own = own.find_map(|it| it.value.as_ref());
            check_config(env, image, policy, name, own.map(Str::from))
        })
    })
}

fn set_configs(env: &Env<'_>, draft: &mut Draft, topic: &CreatableTopic) -> Result<(), ApiError> {
    let is_null = |it: &&CreatableTopicConfig| it.value.is_none();
    let nulls: Vec<&str> =
        topic.configs.iter().filter(is_null).map(|it| it.name.as_str()).collect();
    if !nulls.is_empty() {
        let why = format!("Null value not supported for topic configs: {}", nulls.join(","));
        return Err(ApiError::new(ErrorCode::InvalidConfig, why));
    }
    let settings: Vec<(Str, Option<Str>)> = topic
        .configs
        .iter()
        .map(|it| (Str::from(&it.name), it.value.as_ref().map(Str::from)))
        .collect();
    configs::set_new_topic_configs(env, draft, &topic.name, &settings)?;
    // A new topic has no ELR to clear, but Kafka's controller writes the record anyway.
    let sets_min_isr = settings.iter().any(|(name, _)| &**name == configs::MIN_INSYNC_REPLICAS);
    if sets_min_isr && draft.image().features.elr_enabled() {
        draft.push(ClearElrRecord { topic_name: topic.name.detached(), ..Default::default() });
    }
    Ok(())
}

/// Replicas and ISR of each partition.
type Placed = Vec<(Vec<NodeId>, Vec<NodeId>)>;

fn place(env: &mut Env<'_>, draft: &Draft, topic: &CreatableTopic) -> Result<Placed, ApiError> {
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        return Err(ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        ));
    }
    if topic.num_partitions < -1 || topic.num_partitions == 0 {
        return Err(ApiError::new(
            ErrorCode::InvalidPartitions,
            "Number of partitions must be larger than 0, or -1 to use the default value.",
        ));
    }
    let (partitions, factor) = size_of(env, topic);
    let view = draft.view(env.config);
    let placed = placement::place(&view, partitions.max(0) as usize, factor, env.prng)?;
    placed
        .into_iter()
        .map(|replicas| match new_partitions::initial_isr(&view, &replicas) {
            isr if isr.is_empty() => Err(new_partitions::no_live_broker(factor)),
            isr => Ok((replicas, isr)),
        })
        .collect()
}

fn place_manually(
    env: &mut Env<'_>,
    draft: &Draft,
    topic: &CreatableTopic,
) -> Result<Placed, ApiError> {
    let given_too = |what: &str| {
        let why =
            format!("A manual partition assignment was specified, but {what} was not set to -1.");
        Err(ApiError::new(ErrorCode::InvalidRequest, why))
    };
    if topic.replication_factor != -1 {
        return given_too("replication factor");
    }
    if topic.num_partitions != -1 {
        return given_too("numPartitions");
    }
    let refuse = |why: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, why));
    let view = draft.view(env.config);
    let mut placed = BTreeMap::new();
    let mut factor = None;
    for assignment in &topic.assignments {
        let index = assignment.partition_index;
        if placed.contains_key(&index) {
            return refuse(format!(
                "Found multiple manual partition assignments for partition {index}"
            ));
        }
        let replicas = NodeId::list(&assignment.broker_ids);
        placement::validate_manual(&view, &replicas, factor)?;
        factor = Some(replicas.len());
        let isr = new_partitions::initial_isr(&view, &replicas);
        if isr.is_empty() {
            return Err(new_partitions::no_live_broker_in_assignment(index));
        }
        placed.insert(index, (replicas, isr));
    }
    if placed.keys().copied().ne(0..placed.len() as i32) {
        return refuse("partitions should be a consecutive 0-based integer sequence".to_owned());
    }
    Ok(placed.into_values().collect())
}

fn new_topic_id(env: &mut Env<'_>, image: &Image) -> Uuid {
    loop {
        let id = Uuid::random(env.prng);
        if image.topics.by_id(id).is_none() {
            return id;
        }
    }
}

fn refused(name: &KStr, refusal: &ApiError) -> CreatableTopicResult {
    CreatableTopicResult {
        name: name.clone(),
        error_code: refusal.code(),
        error_message: refusal.text(),
        ..Default::default()
    }
}

fn refuse_all(request: &CreateTopicsRequest, refusal: &ApiError) -> CreateTopicsResponse {
    let topics = request.topics.iter().map(|it| refused(&it.name, refusal)).collect();
    CreateTopicsResponse { topics, ..Default::default() }
}

/// Deletes topics by name or id.
///
/// Errors: TOPIC_DELETION_DISABLED (INVALID_REQUEST below version 3) for all if the node's `delete.topic.enable` is
/// false. For a topic: INVALID_REQUEST (named twice, or by name and id at once), UNKNOWN_TOPIC_OR_PARTITION,
/// UNKNOWN_TOPIC_ID, TOPIC_AUTHORIZATION_FAILED. To a client without permission to describe it, a topic looks as if it
/// did not exist.
pub fn delete_topics(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    delete_topics_within(env, draft, context, request, &mut MutationLimit::none())
}

/// Like [`delete_topics`], for a client with a quota. An exceeded quota is THROTTLING_QUOTA_EXCEEDED.
pub fn delete_topics_within(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &DeleteTopicsRequest,
    mutations: &mut MutationLimit<'_>,
) -> DeleteTopicsResponse {
    if env
        .config
        .static_settings
        .get("delete.topic.enable")
        .is_some_and(|it| trimmed(it).eq_ignore_ascii_case("false"))
    {
        return deletion_disabled(context, request);
    }
    let before = draft.checkpoint();
    let limit = draft.len() + MAX_RECORDS_PER_USER_OP;
    let mut answers = Vec::new();
    let requested = what_to_delete(request, &mut answers);
    let mut chosen: BTreeMap<Uuid, KStr> = BTreeMap::new();
    for id in &requested.ids {
        match find_deletable_by_id(env, draft.image(), context, *id) {
            Ok(name) => {
                chosen.insert(*id, name);
            }
            Err((name, refusal)) => answers.push(answer(name.as_ref(), *id, &Err(refusal))),
        }
    }
    let mut twice = requested.ids_given_twice;
    for name in &requested.names {
        match find_deletable_by_name(env, draft.image(), context, name) {
            Err(refusal) => answers.push(answer(Some(name), Uuid::ZERO, &Err(refusal))),
            Ok(id) if twice.contains(&id) || chosen.contains_key(&id) => {
                chosen.remove(&id);
                twice.insert(id);
                let why = "The provided topic name maps to an ID that was already supplied.";
                let refusal = ApiError::new(ErrorCode::InvalidRequest, why);
                answers.push(answer(Some(name), id, &Err(refusal)));
            }
            Ok(id) => {
                chosen.insert(id, name.clone());
            }
        }
    }
    for (topic_id, name) in &chosen {
        if draft.len() >= limit {
            draft.rollback(before);
            return refuse_deletion(request, &ApiError::too_many_records());
        }
        let topic = draft.image().topics.by_id(*topic_id);
        let partitions = topic.map_or(0, |it| it.partition_count.max(0) as usize);
        let outcome = mutations.record(partitions);
        if outcome.is_ok() {
            draft.push(RemoveTopicRecord { topic_id: *topic_id, ..Default::default() });
        }
        answers.push(answer(Some(name), *topic_id, &outcome));
    }
    let throttle_time_ms = mutations.throttle_time_ms();
    DeleteTopicsResponse { responses: answers, throttle_time_ms, ..Default::default() }
}

struct ToDelete {
    names: BTreeSet<KStr>,
    ids: BTreeSet<Uuid>,
    ids_given_twice: BTreeSet<Uuid>,
}

/// Returns the valid topics of the request, and adds errors for the others.
fn what_to_delete(
    request: &DeleteTopicsRequest,
    responses: &mut Vec<DeletableTopicResult>,
) -> ToDelete {
    let refuse = |why: &str| Err(ApiError::new(ErrorCode::InvalidRequest, why));
    let mut names: Vec<&KStr> = request.topic_names.iter().collect();
    let (mut ids, mut twice) = (BTreeSet::new(), BTreeSet::new());
    for topic in &request.topics {
        match (&topic.name, topic.topic_id) {
            (None, Uuid::ZERO) => {
                let outcome = refuse("Neither topic name nor id were specified.");
                responses.push(answer(None, Uuid::ZERO, &outcome));
            }
            (None, id) => {
                if twice.contains(&id) || !ids.insert(id) {
                    ids.remove(&id);
                    twice.insert(id);
                }
            }
            (Some(name), Uuid::ZERO) => names.push(name),
            (Some(name), id) => {
                let outcome = refuse("You may not specify both topic name and topic id.");
                responses.push(answer(Some(name), id, &outcome));
            }
        }
    }
    let (unique, duplicates) = without_duplicates(names.into_iter());
    for name in duplicates {
        responses.push(answer(Some(name), Uuid::ZERO, &refuse("Duplicate topic name.")));
    }
    for id in &twice {
        responses.push(answer(None, *id, &refuse("Duplicate topic id.")));
    }
    let names = unique.into_iter().map(KStr::from).collect();
    ToDelete { names, ids, ids_given_twice: twice }
}

/// A principal with DELETE on the cluster may delete every topic, and learn that it exists.
fn may_delete_or_know(
    env: &Env<'_>,
    image: &Image,
    context: &RequestContext,
    operation: Operation,
    topic: &str,
) -> bool {
    env.authorize(image, context, Operation::Delete, Resource::Cluster)
        || env.authorize(image, context, operation, Resource::Topic(topic))
}

/// The error contains the topic's name if the client may know it.
fn find_deletable_by_id(
    env: &Env<'_>,
    image: &Image,
    context: &RequestContext,
    id: Uuid,
) -> Result<KStr, (Option<KStr>, ApiError)> {
    let Some(topic) = image.topics.by_id(id) else {
        return Err((None, ApiError::from_code(ErrorCode::UnknownTopicId)));
    };
    let name = KStr::from(topic.name.as_str());
    let may = |operation| may_delete_or_know(env, image, context, operation, &topic.name);
    if !may(Operation::Delete) {
        let shown = may(Operation::Describe).then_some(name);
        return Err((shown, ApiError::from_code(ErrorCode::TopicAuthorizationFailed)));
    }
    Ok(name)
}

fn find_deletable_by_name(
    env: &Env<'_>,
    image: &Image,
    context: &RequestContext,
    name: &str,
) -> Result<Uuid, ApiError> {
    let may = |operation| may_delete_or_know(env, image, context, operation, name);
    if !may(Operation::Describe) {
        return Err(ApiError::from_code(ErrorCode::TopicAuthorizationFailed));
    }
    let topic = image.topics.by_name(name);
    let topic = topic.ok_or_else(|| ApiError::from_code(ErrorCode::UnknownTopicOrPartition))?;
    if !may(Operation::Delete) {
        return Err(ApiError::from_code(ErrorCode::TopicAuthorizationFailed));
    }
    Ok(topic.id)
}

fn deletion_disabled(
    context: &RequestContext,
    request: &DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let error = match context.api_version < FIRST_VERSION_WITH_DELETION_DISABLED {
        true => ErrorCode::InvalidRequest,
        false => ErrorCode::TopicDeletionDisabled,
    };
    refuse_deletion(request, &ApiError::from_code(error))
}

fn refuse_deletion(request: &DeleteTopicsRequest, refusal: &ApiError) -> DeleteTopicsResponse {
    let refused = Err(refusal.clone());
    let by_name = request.topic_names.iter().map(|it| answer(Some(it), Uuid::ZERO, &refused));
    let by_state = request.topics.iter().map(|it| answer(it.name.as_ref(), it.topic_id, &refused));
    DeleteTopicsResponse { responses: by_name.chain(by_state).collect(), ..Default::default() }
}

fn answer(
    name: Option<&KStr>,
    topic_id: Uuid,
    outcome: &Result<(), ApiError>,
) -> DeletableTopicResult {
    let (error_code, error_message) = code_and_text(outcome);
    let name = name.cloned();
    DeletableTopicResult { name, topic_id, error_code, error_message, ..Default::default() }
}

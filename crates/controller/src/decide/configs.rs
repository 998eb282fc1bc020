//! IncrementalAlterConfigs and AlterConfigs (KIP-133, 339, 714, 848).

use crate::decide::config_checks::{self, check};
use crate::decide::config_lists::{edit_list, fallback, is_list, sorting_cost};
use crate::decide::config_room::check_room;
use crate::decide::describe_configs::target;
use crate::decide::old_voters::{GROUP_SETTINGS, SETTINGS_OF_4_4};
use crate::decide::refusal::{ApiError, code_and_text};
use crate::decide::topic_policy::{check_config, check_policy};
use crate::{Draft, Env, MAX_RECORDS_PER_USER_OP, Operation, RequestContext};
use quorate_base::NodeId;
use quorate_config::table::{CLIENT_METRICS, GROUP, TOPIC, find_in};
use quorate_metadata::config_record;
use quorate_metadata::{ConfigResource, ConfigResourceKind, Image, Str};
use quorate_protocol::messages::incremental_alter_configs_request::AlterableConfig;
use quorate_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_response, incremental_alter_configs_response,
};
use quorate_protocol::records::ClearElrRecord;
use quorate_protocol::wire::MAX_STRING_BYTES;
use quorate_protocol::{ErrorCode, KStr};
use std::collections::{BTreeMap, BTreeSet};

/// The one topic config that ELR depends on.
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
/// Paths of directories that get no new replicas (KIP-1066).
pub const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";
/// Kafka counts UTF-16 code units.
const MAX_VALUE_LENGTH: usize = 32_767;
/// The longest string in a record.
const MAX_NAME_BYTES: usize = MAX_STRING_BYTES;

// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The values to set (`Some`) or remove (`None`).
type Changes = BTreeMap<Str, Option<Str>>;
type Values = BTreeMap<Str, Str>;

/// Sets and removes values, and adds entries to lists or removes them. Each resource is checked separately. In the
/// response, resources that were not checked come first, log levels last.
///
/// Errors: POLICY_VIOLATION for all if there are more than 10,000 records. For a resource, in this order:
/// INVALID_REQUEST (named twice), CLUSTER_-, TOPIC_-, GROUP_AUTHORIZATION_FAILED, UNSUPPORTED_VERSION (unknown type),
/// INVALID_CONFIG (not a list, ELR, too long), INVALID_REQUEST, INVALID_TOPIC_EXCEPTION, INVALID_CONFIG (values),
/// UNKNOWN_TOPIC_OR_PARTITION, BROKER_ID_NOT_REGISTERED, POLICY_VIOLATION (no room).
pub fn incremental_alter_configs(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let is_logger = |number: i8| number == ConfigResourceKind::BrokerLogger.number();
    let (loggers, others): (Vec<_>, Vec<_>) =
        request.resources.iter().partition(|it| is_logger(it.resource_type));
    let requested = others.iter().map(|it| {
        let named = ResourceKey { number: it.resource_type, name: &it.resource_name };
        (named, RequestedChange::Incremental(&it.configs))
    });
    let mut answers = alter(env, draft, context, requested.collect(), request.validate_only);
    for it in loggers {
        let named = ResourceKey { number: it.resource_type, name: &it.resource_name };
        let outcome = set_log_levels(env, draft.image(), context, named.name, &it.configs);
        answers.push((named, outcome));
    }
    let responses = answers.into_iter().map(|(resource, outcome)| {
        let (error_code, error_message) = code_and_text(&outcome);
        incremental_alter_configs_response::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: resource.number,
            resource_name: resource.name.clone(),
            ..Default::default()
        }
    });
    IncrementalAlterConfigsResponse { responses: responses.collect(), ..Default::default() }
}

/// The old API: it sets the given values and removes all others of the resource. Errors as in
/// [`incremental_alter_configs`].
pub fn alter_configs(
    env: &mut Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    request: &AlterConfigsRequest,
) -> AlterConfigsResponse {
    let requested = request.resources.iter().map(|it| {
        let named = ResourceKey { number: it.resource_type, name: &it.resource_name };
        let configs = it.configs.iter();
        let values = configs.map(|it| (Str::from(&it.name), it.value.as_ref().map(Str::from)));
        (named, RequestedChange::Whole(values.collect()))
    });
    let answers = alter(env, draft, context, requested.collect(), request.validate_only);
    let responses = answers.into_iter().map(|(resource, outcome)| {
        let (error_code, error_message) = code_and_text(&outcome);
        alter_configs_response::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: resource.number,
            resource_name: resource.name.clone(),
            ..Default::default()
        }
    });
    AlterConfigsResponse { responses: responses.collect(), ..Default::default() }
}

/// Sets the configs of a topic that the same draft creates.
///
/// Errors: INVALID_CONFIG, POLICY_VIOLATION (no room).
pub fn set_new_topic_configs(
    env: &Env<'_>,
    draft: &mut Draft,
    topic: &str,
    configs: &[(Str, Option<Str>)],
) -> Result<(), ApiError> {
    let changes = configs.iter().cloned().collect();
    write(env, draft, &ConfigResource::topic(topic), changes, ChangeOrigin::NewTopic)?;
    Ok(())
}

/// A resource as in the request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ResourceKey<'a> {
    number: i8,
    name: &'a KStr,
}

/// The requested change of a resource.
enum RequestedChange<'a> {
    Incremental(&'a [AlterableConfig]),
    Whole(Changes),
}

/// The values of the resources that one request may change, in bytes. Each value is parsed and checked again, and a list of 30,000
/// bytes is edited entry by entry.
pub(crate) const VALUE_BYTES_MAX: usize = 4 << 20;

impl RequestedChange<'_> {
    fn edits_list(&self) -> bool {
        let edits = |it: &AlterableConfig| matches!(it.config_operation, APPEND | SUBTRACT);
        matches!(self, RequestedChange::Incremental(configs) if configs.iter().any(edits))
    }

    /// The bytes of all names and values that have to be read, and more for lists that are sorted.
    fn cost(&self, image: &Image, resource: &ConfigResource) -> usize {
        // The lists of groups are checked for duplicates.
        let sorts = resource.kind == ConfigResourceKind::Group || self.edits_list();
        let length = |name: &str, value: Option<&str>| {
            let sorts = sorts || name == "cordoned.log.dirs";
            let of_value = |it: &str| it.len() + if sorts { sorting_cost(it) } else { 0 };
            name.len() + value.map_or(0, of_value)
        };
        let current = image.configs.get(resource).into_iter().flatten();
        let stored: usize = current.map(|(name, value)| length(name, Some(value))).sum();
        let sent: usize = match self {
            RequestedChange::Incremental(configs) => {
                configs.iter().map(|it| length(&it.name, it.value.as_deref())).sum()
            }
            RequestedChange::Whole(changes) => {
                changes.iter().map(|(name, value)| length(name, value.as_deref())).sum()
            }
        };
        stored + sent
    }

    fn len(&self) -> usize {
        match self {
            RequestedChange::Incremental(configs) => configs.len(),
            RequestedChange::Whole(changes) => changes.len(),
        }
    }

    /// The bytes of the resource's name in the records. The request has the name once, and each record has a copy.
    fn name_bytes(&self, image: &Image, resource: &ConfigResource) -> usize {
        let changes = match self {
            RequestedChange::Incremental(configs) => configs.len(),
            RequestedChange::Whole(changes) => {
                changes.len() + image.configs.get(resource).map_or(0, Values::len)
            }
        };
        changes * resource.name.len()
    }
}

type Answers<'a> = Vec<(ResourceKey<'a>, Result<(), ApiError>)>;

fn alter<'a>(
    env: &Env<'_>,
    draft: &mut Draft,
    context: &RequestContext,
    requested: Vec<(ResourceKey<'a>, RequestedChange<'a>)>,
    validate_only: bool,
) -> Answers<'a> {
    let start = draft.checkpoint();
    let limit = draft.len() + MAX_RECORDS_PER_USER_OP;
    let (twice, accepted) = reject_duplicates(requested);
    let duplicate = || ApiError::new(ErrorCode::InvalidRequest, "Duplicate resource.");
    let mut responses: Answers<'a> =
        twice.into_iter().map(|named| (named, Err(duplicate()))).collect();
    let mut allowed = Vec::with_capacity(accepted.len());
    for (named, requested) in accepted {
        match resource(env, draft.image(), context, named) {
            Ok(resource) => allowed.push((named, resource, requested)),
            Err(refusal) => responses.push((named, Err(refusal))),
        }
    }
    let refused = responses.len();
    let from = if context.forwarded { ChangeOrigin::Broker } else { ChangeOrigin::Client };
    let mut touched = Vec::new();
    let mut bytes = 0;
    // A refused setting costs as much time as one that becomes a record.
    let (mut refused_settings, mut has_too_many) = (0, false);
    for (named, resource, requested) in allowed {
        let settings = requested.len();
        has_too_many |= refused_settings + settings > MAX_RECORDS_PER_USER_OP;
        if has_too_many || draft.len() > limit {
            // All are refused below, so this one is not worth its records.
            responses.push((named, Ok(())));
            continue;
        }
        // The first one may be larger, or its values could never be removed.
        let is_first = bytes == 0;
        let names = requested.name_bytes(draft.image(), &resource);
        if bytes <= VALUE_BYTES_MAX {
            bytes += names + requested.cost(draft.image(), &resource);
        }
        let is_too_large = if is_first { names } else { bytes } > VALUE_BYTES_MAX;
        let outcome = match requested {
            _ if is_too_large => Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "The configurations in this request have more than 4 MiB in total, or their lists have too many entries. Send several requests.",
            )),
            RequestedChange::Incremental(configs) => {
                incremental_changes(draft.image(), &resource, configs)
            }
            RequestedChange::Whole(changes) => Ok(whole_changes(draft.image(), &resource, changes)),
        };
        let outcome = outcome.and_then(|changes| {
            check_topic(env, draft.image(), context, &resource, &changes)?;
            write(env, draft, &resource, changes, from)
        });
        let outcome = outcome.map(|touches_min_isr| {
            if touches_min_isr {
                touched.push(resource);
            }
        });
        refused_settings += if outcome.is_err() && !is_too_large { settings } else { 0 };
        responses.push((named, outcome));
    }
    if !draft.image().features.elr_enabled() {
        touched.clear();
    }
    if has_too_many || draft.len() + touched.len() > limit {
        draft.rollback(start);
        for (_, outcome) in responses.iter_mut().skip(refused) {
            *outcome = Err(ApiError::too_many_records());
        }
    } else if validate_only {
        draft.rollback(start);
    } else {
        // This may change every partition, so it must not be done for a draft that is dropped.
        push_clear_elr(draft, &touched);
    }
    responses
}

type Sorted<'a> = (BTreeSet<ResourceKey<'a>>, Vec<(ResourceKey<'a>, RequestedChange<'a>)>);

/// An unknown type gets its own error, even if the resource is named twice.
fn reject_duplicates<'a>(requested: Vec<(ResourceKey<'a>, RequestedChange<'a>)>) -> Sorted<'a> {
    let mut seen = BTreeSet::new();
    let is_known = |it: &ResourceKey<'_>| ConfigResourceKind::from_i8(it.number).is_some();
    let names = requested.iter().map(|(named, _)| *named).filter(is_known);
    let twice: BTreeSet<ResourceKey<'a>> = names.filter(|named| !seen.insert(*named)).collect();
    let once = requested.into_iter().filter(|(named, _)| !twice.contains(named)).collect();
    (twice, once)
}

/// The resource, if the client may alter it.
fn resource(
    env: &Env<'_>,
    image: &Image,
    context: &RequestContext,
    named: ResourceKey<'_>,
) -> Result<ConfigResource, ApiError> {
    let Some(kind) = ConfigResourceKind::from_i8(named.number) else {
        let why = format!("Unknown resource type {}.", named.number);
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, why));
    };
    if kind == ConfigResourceKind::BrokerLogger {
        let why = format!("Unexpected resource type {kind}.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, why));
    }
    let (target, denied) = target(kind, named.name);
    if !env.authorize(image, context, Operation::AlterConfigs, target) {
        return Err(ApiError::from_code(denied));
    }
    Ok(ConfigResource::new(kind, named.name))
}

fn check_exists(env: &Env<'_>, image: &Image, resource: &ConfigResource) -> Result<(), ApiError> {
    let name = resource.name.as_str();
    match resource.kind {
        ConfigResourceKind::Topic if image.topics.by_name(name).is_none() => Err(ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("The topic '{name}' does not exist."),
        )),
        ConfigResourceKind::Broker if !name.is_empty() => {
            let is_known = |id: i32| {
                image.cluster.broker(NodeId(id)).is_some()
                    || image.cluster.controller(NodeId(id)).is_some()
                    || env.raft.voters.contains(&NodeId(id))
                    || id == env.config.node_id.0
            };
            match name.parse() {
                Ok(id) if is_known(id) => Ok(()),
                _ => Err(ApiError::new(
                    ErrorCode::BrokerIdNotRegistered,
                    format!("No node with id {name} found."),
                )),
            }
        }
        _ => Ok(()),
    }
}

/// The rules for topics. A removed value is replaced by the one that the topic inherits.
fn check_topic(
    env: &Env<'_>,
    image: &Image,
    context: &RequestContext,
    resource: &ConfigResource,
    changes: &Changes,
) -> Result<(), ApiError> {
    if resource.kind != ConfigResourceKind::Topic {
        return Ok(());
    }
    check_policy(env, context, &resource.name, |policy| {
        let mut changes = changes.iter();
        changes.try_for_each(|(name, value)| check_config(env, image, policy, name, value.clone()))
    })
}

fn incremental_changes(
    image: &Image,
    resource: &ConfigResource,
    configs: &[AlterableConfig],
) -> Result<Changes, ApiError> {
    // If a name is given twice, the last one counts, and the others are not checked.
    let last: BTreeMap<&KStr, &AlterableConfig> = configs.iter().map(|it| (&it.name, it)).collect();
    let mut changes = Changes::new();
    for config in last.into_values() {
        let name = Str::from(&config.name);
        let value = match config.config_operation {
            // Kafka's controllers treat a null value as a removal. Brokers reject it before.
            SET => config.value.as_ref().map(Str::from),
            DELETE => None,
            operation @ (APPEND | SUBTRACT) => {
                let verb = if operation == APPEND { "APPEND" } else { "SUBTRACT" };
                if !is_list(resource.kind, &name) {
                    let why = format!("Can't {verb} to key {name} because its type is not LIST.");
                    return Err(ApiError::new(ErrorCode::InvalidConfig, why));
                }
                let Some(value) = &config.value else {
                    let why = format!("Null value not supported for {verb} to key {name}.");
                    return Err(ApiError::new(ErrorCode::InvalidRequest, why));
                };
                check_length(&name, Some(value))?;
                let current = image.configs.value(resource, &name).cloned();
                let current = current.unwrap_or_else(|| fallback(resource.kind, &name));
                Some(Str::from(edit_list(&current, value, operation == APPEND)))
            }
            other => {
                let why = format!("Unknown config operation {other} for key {name}.");
                return Err(ApiError::new(ErrorCode::InvalidRequest, why));
            }
        };
        changes.insert(name, value);
    }
    Ok(changes)
}

fn whole_changes(image: &Image, resource: &ConfigResource, named: Changes) -> Changes {
    let current = image.configs.get(resource).into_iter().flat_map(|values| values.keys());
    let mut changes: Changes = current.map(|name| (name.clone(), None)).collect();
    changes.extend(named);
    changes
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ChangeOrigin {
    /// The creation of the topic.
    NewTopic,
    /// A client, through a broker that has checked the change.
    Broker,
    /// A client that is connected to the controller.
    Client,
}

/// Whether this release knows a configuration with this name. Names for brokers are never checked, because plug-ins
/// have their own settings.
fn is_known(kind: ConfigResourceKind, name: &str) -> bool {
    match kind {
        ConfigResourceKind::Topic => find_in(TOPIC, name).is_some(),
        ConfigResourceKind::Group => find_in(GROUP, name).is_some(),
        ConfigResourceKind::ClientMetrics => find_in(CLIENT_METRICS, name).is_some(),
        ConfigResourceKind::Broker | ConfigResourceKind::BrokerLogger => true,
    }
}

/// Writes the changes if the resulting values are valid. True if ELRs may have become invalid.
fn write(
    env: &Env<'_>,
    draft: &mut Draft,
    resource: &ConfigResource,
    changes: Changes,
    from: ChangeOrigin,
) -> Result<bool, ApiError> {
    let before: Values = draft.image().configs.get(resource).cloned().unwrap_or_default();
    // Values that only an older release knew must not prevent other changes.
    let mut after = before.clone();
    after.retain(|name, _| is_known(resource.kind, name));
    let mut records = Vec::new();
    let mut touches_min_isr = false;
    for (name, value) in changes {
        // A broker gets a record even for an unchanged value: operators use that to make it reload key stores
        // (KAFKA-14136).
        let told_always = resource.kind == ConfigResourceKind::Broker;
        if told_always || before.get(&name) != value.as_ref() {
            check_min_isr(draft.image(), resource, &name, value.as_ref())?;
            if *name == *CORDONED_LOG_DIRS && resource.kind == ConfigResourceKind::Broker {
                check_cordoned(draft.image(), before.get(&name), value.as_ref(), from)?;
            }
            check_length(&name, value.as_deref())?;
            touches_min_isr |= *name == *MIN_INSYNC_REPLICAS;
            records.push(config_record(resource, &name, value.as_ref()));
        }
        match value {
            Some(value) => after.insert(name, value),
            None => after.remove(&name),
        };
    }
    let context = config_checks::Context { config: env.config, image: draft.image() };
    check(&context, resource, &before, &after)?;
    if from != ChangeOrigin::NewTopic {
        check_exists(env, draft.image(), resource)?;
    }
    let is_new = |(name, value): (&Str, &Str)| before.get(name) != Some(value);
    if resource.kind == ConfigResourceKind::Group && after.iter().any(is_new) {
        GROUP_SETTINGS.check(env, draft.image())?;
    }
    let is_of_4_4 = |it: (&Str, &Str)| is_new(it) && quorate_config::table::is_new_in_4_4(it.0);
    if resource.kind != ConfigResourceKind::Broker && after.iter().any(is_of_4_4) {
        SETTINGS_OF_4_4.check(env, draft.image())?;
    }
    check_room(&env.config.settings, draft.image(), resource, &records)?;
    for record in records {
        draft.push(record);
    }
    Ok(touches_min_isr)
}

/// The limit for a default of all topics, which responses repeat for each one. That includes `min.insync.replicas`, which is read
/// for each partition. Only padding makes such a value longer.
const REPEATED_VALUE_BYTES_MAX: usize = 128;

fn check_length(name: &str, value: Option<&str>) -> Result<(), ApiError> {
    let is_repeated = || TOPIC.iter().flat_map(|it| it.synonyms).any(|(it, _)| *it == name);
    let why = match value {
        Some(value) if value.encode_utf16().count() > MAX_VALUE_LENGTH => format!(
            "The configuration value cannot be added because it exceeds the maximum value size \
             of {MAX_VALUE_LENGTH} bytes."
        ),
        Some(value) if value.len() > MAX_NAME_BYTES => {
            format!("The value of {name} has more than {MAX_NAME_BYTES} bytes.")
        }
        Some(value) if value.len() > REPEATED_VALUE_BYTES_MAX && is_repeated() => {
            format!("The value of {name} has more than {REPEATED_VALUE_BYTES_MAX} bytes.")
        }
        _ if name.len() > MAX_NAME_BYTES => {
            format!("A configuration's name may have {MAX_NAME_BYTES} bytes.")
        }
        _ => return Ok(()),
    };
    Err(ApiError::new(ErrorCode::InvalidConfig, why))
}

/// While ELR is enabled, the cluster-wide minimum must exist, and no broker may have its own. Unlike Kafka, this also
/// checks the value: if it is not a number, Kafka fails at the next change of an ISR.
fn check_min_isr(
    image: &Image,
    resource: &ConfigResource,
    name: &str,
    value: Option<&Str>,
) -> Result<(), ApiError> {
    let concerned = name == MIN_INSYNC_REPLICAS
        && resource.kind == ConfigResourceKind::Broker
        && image.features.elr_enabled();
    if !concerned {
        return Ok(());
    }
    let refuse = |why: String| Err(ApiError::new(ErrorCode::InvalidConfig, why));
    if !resource.name.is_empty() {
        return refuse(
            "Broker-level min.insync.replicas cannot be altered while ELR is enabled.".to_owned(),
        );
    }
    let Some(value) = value else {
        return refuse(
            "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.".to_owned(),
        );
    };
    match find_in(TOPIC, MIN_INSYNC_REPLICAS).map(|def| def.check(value)) {
        Some(Err(why)) => refuse(why),
        _ => Ok(()),
    }
}

/// Only a broker knows the paths of its directories. So a change that no broker has checked may only remove entries.
fn check_cordoned(
    image: &Image,
    current: Option<&Str>,
    value: Option<&Str>,
    from: ChangeOrigin,
) -> Result<(), ApiError> {
    let refuse = |why: &str| Err(ApiError::new(ErrorCode::InvalidConfig, why));
    if !image.features.metadata_version().supports_cordoned_dirs() {
        return refuse("cordoned.log.dirs needs metadata.version 4.3-IV0 or higher.");
    }
    if from == ChangeOrigin::Client && cordons_more(current, value) {
        return refuse(
            "A controller can only take directories off cordoned.log.dirs: it does not know a broker's \
             paths. Ask the broker to add some (--bootstrap-server).",
        );
    }
    Ok(())
}

/// Whether a new value of `cordoned.log.dirs` has a path that the current one lacks. Only a broker can make that change.
pub fn cordons_more(current: Option<&Str>, value: Option<&Str>) -> bool {
    let paths =
        |list: &Str| -> BTreeSet<Str> { list.split(',').map(|it| Str::from(it.trim())).collect() };
    let known = current.map(paths).unwrap_or_default();
    value.filter(|it| !it.trim().is_empty()).is_some_and(|it| !paths(it).is_subset(&known))
}

/// The ELRs depend on the old min.insync.replicas, so they are cleared (KIP-966).
fn push_clear_elr(draft: &mut Draft, touched: &[ConfigResource]) {
    for resource in touched {
        let topic_name = match resource.kind {
            ConfigResourceKind::Topic => KStr::from(&resource.name),
            // An empty name means all topics.
            _ => KStr::default(),
        };
        draft.push(ClearElrRecord { topic_name, ..Default::default() });
    }
}

/// A controller has no Java loggers. It returns Kafka's errors for loggers that do not exist.
fn set_log_levels(
    env: &Env<'_>,
    image: &Image,
    context: &RequestContext,
    node: &str,
    configs: &[AlterableConfig],
) -> Result<(), ApiError> {
    let (target, denied) = target(ConfigResourceKind::BrokerLogger, node);
    if !env.authorize(image, context, Operation::ClusterAction, target) {
        return Err(ApiError::from_code(denied));
    }
    let own = env.config.node_id;
    let refuse = |error, why| Err(ApiError::new(error, why));
    match node.parse::<i32>() {
        Err(_) => refuse(
            ErrorCode::InvalidRequest,
            format!("Node id must be an integer, but it is: {node}"),
        ),
        Ok(id) if id != own.0 => refuse(
            ErrorCode::InvalidRequest,
            format!("Unexpected node id. Expected {own}, but received {node}"),
        ),
        Ok(_) => match configs.first() {
            Some(it) => {
                refuse(ErrorCode::InvalidConfig, format!("Logger {} does not exist!", it.name))
            }
            None => Ok(()),
        },
    }
}

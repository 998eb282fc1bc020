//! Checks whether the configs of a resource are valid together.

use crate::ControllerConfig;
use crate::decide::effective_configs::{node_setting, topic_fallback};
use crate::decide::java_pattern::may_compile;
use crate::decide::refusal::ApiError;
use crate::{TOPIC_SETTINGS_WITHOUT_ZOOKEEPER, topic_names};
use quorate_config::table::{self, CLIENT_METRICS, GROUP, TOPIC, find_in};
use quorate_config::{Setting, parts, trimmed};
use quorate_metadata::{ConfigResource, ConfigResourceKind, Image, Str};
use quorate_protocol::ErrorCode;
use std::collections::BTreeMap;

type Values = BTreeMap<Str, Str>;

/// An entry of the time index.
const INDEX_ENTRY_BYTES: i64 = 12;
/// Kafka accepts less, but a log needs room for one such entry, and for the header of a record.
const USABLE_SIZES: [(&str, i64); 2] =
    [("segment.index.bytes", INDEX_ENTRY_BYTES), ("internal.segment.bytes", 14)];

/// The input of the checks in addition to the values.
pub struct Context<'a> {
    /// The file's settings.
    pub config: &'a ControllerConfig,
    /// The image, for settings of nodes.
    pub image: &'a Image,
}

fn invalid_config(why: impl Into<String>) -> Result<(), ApiError> {
    Err(ApiError::new(ErrorCode::InvalidConfig, why))
}

fn invalid_request(why: impl Into<String>) -> Result<(), ApiError> {
    Err(ApiError::new(ErrorCode::InvalidRequest, why))
}

/// Checks the name of a resource and its new values; it had `before` until now. The broker that gets the request first
/// checks the settings of brokers.
///
/// Errors: INVALID_TOPIC_EXCEPTION, INVALID_REQUEST (names; client metrics), INVALID_CONFIG.
pub fn check(
    context: &Context<'_>,
    resource: &ConfigResource,
    before: &Values,
    after: &Values,
) -> Result<(), ApiError> {
    let name = resource.name.as_str();
    match resource.kind {
        ConfigResourceKind::Topic if name.is_empty() => {
            invalid_request("Default topic resources are not allowed.")
        }
        ConfigResourceKind::Topic => {
            topic_names::validate(name)
                .map_err(|why| ApiError::new(ErrorCode::InvalidTopicException, why))?;
            check_values(TOPIC, "topic", before, after)?;
            check_topic(context, before, after)
        }
        ConfigResourceKind::Group if name.is_empty() => {
            invalid_request("Default group resources are not allowed.")
        }
        ConfigResourceKind::Group => {
            check_values(GROUP, "group", before, after)?;
            check_group(context, after)
        }
        ConfigResourceKind::ClientMetrics if name.is_empty() => {
            invalid_request("Subscription name can't be empty")
        }
        ConfigResourceKind::ClientMetrics => check_client_metrics(after),
        ConfigResourceKind::Broker => {
            check_broker_name(name)?;
            // A wrong value that Kafka's controller has accepted must not block other changes.
            let mut changed = after.iter().filter(|(name, value)| before.get(*name) != Some(value));
            let wrong = changed.find_map(|(name, value)| match table::find_own_dynamic(name) {
                Some(setting) => setting.check(value).err(),
                None if name.as_str() == "log.index.size.max.bytes" => {
                    let is_too_small = trimmed(value).parse().is_ok_and(|it: i64| it < INDEX_ENTRY_BYTES);
                    is_too_small.then(|| too_small(name, INDEX_ENTRY_BYTES))
                }
                None => name.starts_with("quorate.").then(|| {
                    format!("{name} would have no effect: it is unknown, or Quorate reads it only from a controller's file.")
                }),
            });
            wrong.map_or(Ok(()), invalid_config)
        }
        ConfigResourceKind::BrokerLogger => {
            invalid_request(format!("Unexpected resource type {}.", resource.kind))
        }
    }
}

fn too_small(name: &str, least: i64) -> String {
    format!(
        "{name} must be at least {least}. With less, brokers cannot create the log, and fail for other topics too."
    )
}

fn check_broker_name(name: &str) -> Result<(), ApiError> {
    match name.parse::<i32>() {
        _ if name.is_empty() => Ok(()),
        Err(_) => invalid_request("Unable to parse broker name as a base 10 number."),
        Ok(id) if id < 0 => invalid_request("Invalid negative broker ID."),
        Ok(_) => Ok(()),
    }
}

fn check_values(
    table: &'static [Setting],
    what: &str,
    before: &Values,
    values: &Values,
) -> Result<(), ApiError> {
    if let Some(name) = values.keys().find(|name| find_in(table, name).is_none()) {
        return invalid_config(format!("Unknown {what} config name: {name}"));
    }
    // Java reads more forms of numbers, such as `0.5d`. A value that Kafka has accepted must not block other changes.
    let mut new = values.iter().filter(|(name, it)| before.get(*name) != Some(it));
    new.try_for_each(|(name, value)| check_value(table, name, value))
}

fn check_value(table: &'static [Setting], name: &str, value: &str) -> Result<(), ApiError> {
    match find_in(table, name).map(|def| def.check(value)) {
        Some(Err(why)) => invalid_config(why),
        _ => Ok(()),
    }
}

/// A topic's values, with the fallbacks for missing ones.
struct TopicValues<'a> {
    context: &'a Context<'a>,
    own: &'a Values,
}

impl TopicValues<'_> {
    fn text(&self, name: &str) -> Str {
        match (self.own.get(name), find_in(TOPIC, name)) {
            (Some(value), _) => value.clone(),
            (None, Some(def)) => topic_fallback(self.context.config, self.context.image, def),
            (None, None) => Str::default(),
        }
    }

    /// The values are known to be numbers, unless they come from this node's file.
    fn number(&self, name: &str) -> i64 {
        trimmed(&self.text(name)).parse().unwrap_or(0)
    }

    fn is_true(&self, name: &str) -> bool {
        trimmed(&self.text(name)).eq_ignore_ascii_case("true")
    }
}

fn check_topic(context: &Context<'_>, before: &Values, after: &Values) -> Result<(), ApiError> {
    let values = TopicValues { context, own: after };
    let (least, most) =
        (values.number("min.compaction.lag.ms"), values.number("max.compaction.lag.ms"));
    if least > most {
        return invalid_config(format!(
            "conflict topic config setting min.compaction.lag.ms ({least}) > \
             max.compaction.lag.ms ({most})"
        ));
    }
    let is_too_small = |(name, least): &&(&str, i64)| {
        after.contains_key(*name)
            && after.get(*name) != before.get(*name)
            && values.number(name) < *least
    };
    if let Some((name, least)) = USABLE_SIZES.iter().find(is_too_small) {
        return invalid_config(too_small(name, *least));
    }
    if context.image.is_migrating()
        && let Some(name) = TOPIC_SETTINGS_WITHOUT_ZOOKEEPER.iter().find(|it| values.is_true(it))
    {
        return invalid_config(format!(
            "Brokers in ZooKeeper mode do not start with {name}=true. Set it after the migration from ZooKeeper has ended."
        ));
    }
    if values.is_true("remote.storage.enable") {
        return check_remote_storage(&values);
    }
    let was_remote = TopicValues { context, own: before }.is_true("remote.storage.enable");
    if was_remote && !values.is_true("remote.log.delete.on.disable") {
        return invalid_config(
            "It is invalid to disable remote storage without deleting remote data. To keep the \
             data and only read it, set remote.storage.enable=true and \
             remote.log.copy.disable=true. To delete it, set remote.storage.enable=false and \
             remote.log.delete.on.disable=true.",
        );
    }
    Ok(())
}

fn check_remote_storage(values: &TopicValues<'_>) -> Result<(), ApiError> {
    let context = values.context;
    let system = node_setting(context.config, context.image, "remote.log.storage.system.enable");
    if !system.value.is_some_and(|it| trimmed(&it).eq_ignore_ascii_case("true")) {
        return invalid_config(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured \
             with remote log storage.",
        );
    }
    if parts(&values.text("cleanup.policy")).any(|it| it == "compact") {
        return invalid_config(
            "Remote log storage only supports topics with cleanup.policy=delete or an empty \
             cleanup.policy.",
        );
    }
    check_local_retention(values, "local.retention.bytes", "retention.bytes")?;
    check_local_retention(values, "local.retention.ms", "retention.ms")
}

fn check_local_retention(
    values: &TopicValues<'_>,
    local: &str,
    total: &str,
) -> Result<(), ApiError> {
    /// The local retention equals the total one.
    const AS_TOTAL: i64 = -2;
    /// No limit.
    const UNLIMITED: i64 = -1;
    let (local_value, total_value) = (values.number(local), values.number(total));
    if local_value == AS_TOTAL || total_value == UNLIMITED {
        return Ok(());
    }
    if local_value == UNLIMITED || local_value > total_value {
        return invalid_config(format!(
            "Invalid value {local_value} for configuration {local}: Value must not be more than \
             {total} property value: {total_value}"
        ));
    }
    Ok(())
}

const ASSIGNOR: &str = "streams.assignor.name";

/// Nodes limit each of a group's values by two of their own settings.
fn check_group(context: &Context<'_>, values: &Values) -> Result<(), ApiError> {
    let setting = |name: &str| -> Option<i64> {
        table::find_in_kafka(name)?;
        trimmed(&node_setting(context.config, context.image, name).value?).parse().ok()
    };
    if let Some(name) = values.get(ASSIGNOR) {
        let registered = node_setting(context.config, context.image, "group.streams.assignors");
        let registered = registered.value.unwrap_or_default();
        let registered: Vec<&str> = parts(&registered).collect();
        // A class has a name that only brokers know.
        let is_known = registered.iter().any(|it| *it == trimmed(name) || it.contains('.'));
        if !is_known {
            return invalid_config(format!(
                "{ASSIGNOR} '{name}' is not a registered task assignor. Registered assignors are: [{}].",
                registered.join(", ")
            ));
        }
    }
    for (name, value) in values {
        let Some((kind, rest)) = name.split_once('.') else { continue };
        let Ok(number) = trimmed(value).parse::<i64>() else { continue };
        let rest = rest.strip_prefix("num.").unwrap_or(rest);
        let lowest = setting(&format!("group.{kind}.min.{rest}"));
        let highest = setting(&format!("group.{kind}.max.{rest}"));
        let too_low = lowest.is_some_and(|it| number < it);
        let too_high = highest.is_some_and(|it| number > it);
        match (lowest, highest) {
            (Some(low), Some(high)) if too_low || too_high => {
                return invalid_config(format!(
                    "{name} must be in the range {low} to {high} inclusive."
                ));
            }
            (None, Some(high)) if too_high => {
                return invalid_config(format!("{name} must be less than or equal to {high}"));
            }
            (Some(low), None) if too_low => {
                return invalid_config(format!("{name} must be greater than or equal to {low}"));
            }
            _ => {}
        }
    }
    let number = |name: &str| -> i64 {
        let own = values.get(name).and_then(|it| trimmed(it).parse().ok());
        let of_node = || table::group_synonym(name).and_then(setting);
        own.or_else(of_node).unwrap_or(0)
    };
    for kind in ["consumer", "share", "streams"] {
        let session = format!("{kind}.session.timeout.ms");
        let heartbeat = format!("{kind}.heartbeat.interval.ms");
        if number(&session) <= number(&heartbeat) {
            return invalid_config(format!("{session} must be greater than {heartbeat}"));
        }
    }
    Ok(())
}

fn check_client_metrics(values: &Values) -> Result<(), ApiError> {
    const SELECTORS: &[&str] = &[
        "client_instance_id",
        "client_id",
        "client_software_name",
        "client_software_version",
        "client_source_address",
        "client_source_port",
    ];
    const INTERVAL: &str = "interval.ms";
    const MIN_INTERVAL_MS: i32 = 100;
    const MAX_INTERVAL_MS: i32 = 3_600_000;
    if let Some(name) = values.keys().find(|it| find_in(CLIENT_METRICS, it).is_none()) {
        return invalid_request(format!("Unknown client metrics configuration: {name}"));
    }
    if let Some(value) = values.get(INTERVAL) {
        match trimmed(value).parse::<i32>() {
            Err(_) => {
                return invalid_config(format!(
                    "Invalid value {value} for configuration {INTERVAL}: Not a number of type INT"
                ));
            }
            Ok(it) if !(MIN_INTERVAL_MS..=MAX_INTERVAL_MS).contains(&it) => {
                return invalid_request(format!(
                    "Invalid value {it} for {INTERVAL}, interval must be between \
                     {MIN_INTERVAL_MS} and {MAX_INTERVAL_MS} (1 hour)"
                ));
            }
            Ok(_) => {}
        }
    }
    let mut others = values.iter().filter(|(name, _)| name.as_str() != INTERVAL);
    others.try_for_each(|(name, value)| check_value(CLIENT_METRICS, name, value))?;
    for pattern in values.get("match").into_iter().flat_map(|it| parts(it)) {
        let valid = pattern.split_once('=').is_some_and(|(selector, expression)| {
            SELECTORS.contains(&trimmed(selector))
                && !expression.is_empty()
                && !expression.contains('=')
                && may_compile(expression)
        });
        if !valid {
            return invalid_config(format!("Illegal client matching pattern: {pattern}"));
        }
    }
    Ok(())
}

#[cfg(test)]
#[test]
fn stored_value_is_not_checked_again() {
    let stored: Values = [("min.cleanable.dirty.ratio".into(), "0.5d".into())].into();
    assert!(check_values(TOPIC, "topic", &Values::new(), &stored).is_err());
    assert!(check_values(TOPIC, "topic", &stored, &stored).is_ok());
}

//! IncrementalAlterConfigs and AlterConfigs. The rows are responses of Kafka 4.3.0 and 4.4.0 to the same requests,
//! unless a row says otherwise.

use crate::desk::{Desk, config, name};
use crate::world;
use quorate_controller::AuthorizerConfig;
use quorate_controller::decide::configs::{
    alter_configs, incremental_alter_configs, set_new_topic_configs,
};
use quorate_metadata::Str;
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::*;
use quorate_protocol::records::{ClearElrRecord, RegisterControllerRecord};
use quorate_protocol::{AnyResponse, ControllerRequest, KStr, MetadataRecord};

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const LOGGER: i8 = 8;
const METRICS: i8 = 16;
const GROUP: i8 = 32;

type Op<'a> = (&'a str, i8, Option<&'a str>);

fn resource(kind: i8, resource: &str, ops: &[Op<'_>]) -> AlterConfigsResource {
    let op = |(name, operation, value): &Op<'_>| AlterableConfig {
        name: KStr::from(*name),
        config_operation: *operation,
        value: value.map(KStr::from),
        ..Default::default()
    };
    AlterConfigsResource {
        resource_type: kind,
        resource_name: KStr::from(resource),
        configs: ops.iter().map(op).collect(),
        ..Default::default()
    }
}

type Outcome = (i8, String, &'static str, Option<String>);

fn alter(
    desk: &mut Desk,
    resources: Vec<AlterConfigsResource>,
    validate_only: bool,
) -> (Vec<Outcome>, Vec<MetadataRecord>) {
    let request = IncrementalAlterConfigsRequest { resources, validate_only, ..Default::default() };
    let (response, records) =
        desk.decide(|env, draft, context| incremental_alter_configs(env, draft, context, &request));
    let outcomes = response.responses.into_iter().map(|it| {
        let message = it.error_message.map(String::from);
        (it.resource_type, it.resource_name.into(), name(it.error_code), message)
    });
    (outcomes.collect(), records)
}

/// Changes one resource. Returns error, message and records.
fn one(desk: &mut Desk, it: AlterConfigsResource) -> (&'static str, String, Vec<MetadataRecord>) {
    let (mut outcomes, records) = alter(desk, vec![it], false);
    assert_eq!(outcomes.len(), 1);
    let (_, _, error, message) = outcomes.remove(0);
    (error, message.unwrap_or_default(), records)
}

#[test]
fn incremental_alter_configs_writes_changes_only() {
    let mut desk = Desk::at(30);
    let (error, _, records) =
        one(&mut desk, resource(TOPIC, "foo", &[("retention.ms", SET, Some("5"))]));
    assert_eq!((error, records), ("NONE", vec![config(TOPIC, "foo", "retention.ms", Some("5"))]));
    let (error, _, records) =
        one(&mut desk, resource(TOPIC, "foo", &[("retention.ms", SET, Some("5"))]));
    assert_eq!((error, records), ("NONE", vec![]), "it has this value already");
    let (error, _, records) =
        one(&mut desk, resource(TOPIC, "foo", &[("retention.ms", DELETE, None)]));
    assert_eq!((error, records), ("NONE", vec![config(TOPIC, "foo", "retention.ms", None)]));
    let (error, _, records) =
        one(&mut desk, resource(TOPIC, "foo", &[("retention.ms", DELETE, None)]));
    assert_eq!((error, records), ("NONE", vec![]), "it is removed already");
}

#[test]
fn unchanged_broker_configs_are_written_again() {
    let mut desk = Desk::at(30);
    let asked = || resource(BROKER, "7", &[("ssl.keystore.location", SET, Some("/k"))]);
    let expected = vec![config(BROKER, "7", "ssl.keystore.location", Some("/k"))];
    assert_eq!(one(&mut desk, asked()), ("NONE", String::new(), expected.clone()));
    assert_eq!(one(&mut desk, asked()), ("NONE", String::new(), expected));
}

#[test]
fn null_value_removes_config() {
    let mut desk = Desk::at(30);
    desk.apply(config(TOPIC, "foo", "flush.ms", Some("1")));
    let (error, _, records) = one(&mut desk, resource(TOPIC, "foo", &[("flush.ms", SET, None)]));
    assert_eq!((error, records), ("NONE", vec![config(TOPIC, "foo", "flush.ms", None)]));
}

#[test]
fn append_and_subtract_edit_lists() {
    const EMPTY: &str = "Configuration 'cleanup.policy' values must not be empty.";
    let mut desk = Desk::at(30);
    let policy =
        |operation, value| resource(TOPIC, "foo", &[("cleanup.policy", operation, Some(value))]);
    let written = |value| vec![config(TOPIC, "foo", "cleanup.policy", Some(value))];
    let (_, _, records) = one(&mut desk, policy(APPEND, "compact"));
    assert_eq!(records, written("delete,compact"), "starts from the default");
    assert_eq!(one(&mut desk, policy(APPEND, "delete,compact")).2, vec![], "both are there");
    assert_eq!(one(&mut desk, policy(SUBTRACT, " delete")).2, vec![], "spaces belong to an entry");
    assert_eq!(one(&mut desk, policy(APPEND, ",")).2, vec![], "no entry at all");
    let (error, why, _) = one(&mut desk, policy(APPEND, ""));
    assert_eq!((error, &*why), ("INVALID_CONFIG", EMPTY), "an empty entry");
    assert_eq!(one(&mut desk, policy(SUBTRACT, "delete")).2, written("compact"));
    assert_eq!(one(&mut desk, policy(SUBTRACT, "compact,delete")).2, written(""));
    let broker = resource(BROKER, "7", &[("log.cleanup.policy", APPEND, Some("compact"))]);
    let (_, _, records) = one(&mut desk, broker);
    assert_eq!(records, vec![config(BROKER, "7", "log.cleanup.policy", Some("delete,compact"))]);
    // The cluster's value is not the initial value.
    let mut desk = Desk::at(30);
    desk.apply(config(BROKER, "", "log.cleanup.policy", Some("compact")));
    assert_eq!(one(&mut desk, policy(APPEND, "delete")).2, written("delete"));
}

#[test]
fn invalid_configs_are_rejected() {
    let long = "x".repeat(32_768);
    let long: &str = &long;
    #[rustfmt::skip]
    let rows: &[(i8, &str, &[Op<'_>], &str, &str)] = &[
        (3, "foo", &[("x", SET, Some("y"))], "UNSUPPORTED_VERSION", "Unknown resource type 3."),
        (0, "foo", &[("x", SET, Some("y"))], "UNSUPPORTED_VERSION", "Unknown resource type 0."),
        (TOPIC, "foo", &[("retention.ms", APPEND, Some("5"))], "INVALID_CONFIG", "Can't APPEND to key retention.ms because its type is not LIST."),
        (TOPIC, "foo", &[("bogus", SUBTRACT, Some("5"))], "INVALID_CONFIG", "Can't SUBTRACT to key bogus because its type is not LIST."),
        // Kafka's controller fails on these two and resigns.
        (TOPIC, "foo", &[("cleanup.policy", APPEND, None)], "INVALID_REQUEST", "Null value"),
        (TOPIC, "foo", &[("cleanup.policy", 9, Some("x"))], "INVALID_REQUEST", "Unknown config operation 9"),
        (TOPIC, "foo", &[("leader.replication.throttled.replicas", SET, Some(long))], "INVALID_CONFIG", "exceeds the maximum value size"),
        (TOPIC, "", &[("retention.ms", SET, Some("1"))], "INVALID_REQUEST", "Default topic resources are not allowed."),
        (TOPIC, "a b", &[("retention.ms", SET, Some("1"))], "INVALID_TOPIC_EXCEPTION", "Topic name is invalid"),
        (TOPIC, "nope", &[("retention.ms", SET, Some("x"))], "INVALID_CONFIG", "Not a number of type LONG"),
        (TOPIC, "nope", &[("retention.ms", SET, Some("1"))], "UNKNOWN_TOPIC_OR_PARTITION", "The topic 'nope' does not exist."),
        (TOPIC, "foo", &[("bogus", SET, Some("1"))], "INVALID_CONFIG", "Unknown topic config name: bogus"),
        (TOPIC, "foo", &[("retention.ms", SET, Some("x"))], "INVALID_CONFIG", "Invalid value x for configuration retention.ms: Not a number of type LONG"),
        // A broker with such a value does not start.
        (TOPIC, "foo", &[("retention.ms", SET, Some("\u{a0}604800000"))], "INVALID_CONFIG", "Not a number of type LONG"),
        (TOPIC, "foo", &[("leader.replication.throttled.replicas", SET, Some("+0:+11"))], "INVALID_CONFIG", "must be the literal '*'"),
        (TOPIC, "foo", &[("segment.bytes", SET, Some("9999999999999"))], "INVALID_CONFIG", "Not a number of type INT"),
        (TOPIC, "foo", &[("segment.bytes", SET, Some("1"))], "INVALID_CONFIG", "Invalid value 1 for configuration segment.bytes: Value must be at least 1048576"),
        (TOPIC, "foo", &[("preallocate", SET, Some("x"))], "INVALID_CONFIG", "Expected value to be either true or false"),
        (TOPIC, "foo", &[("min.cleanable.dirty.ratio", SET, Some("x"))], "INVALID_CONFIG", "Not a number of type DOUBLE"),
        (TOPIC, "foo", &[("min.cleanable.dirty.ratio", SET, Some("2"))], "INVALID_CONFIG", "Value must be no more than 1"),
        (TOPIC, "foo", &[("compression.gzip.level", SET, Some("0"))], "INVALID_CONFIG", "Value must be between 1 and 9 or equal to -1"),
        (TOPIC, "foo", &[("compression.lz4.level", SET, Some("0"))], "INVALID_CONFIG", "Value must be at least 1"),
        (TOPIC, "foo", &[("compression.type", SET, Some("brotli"))], "INVALID_CONFIG", "String must be one of: uncompressed, zstd"),
        (TOPIC, "foo", &[("cleanup.policy", SET, Some("shred"))], "INVALID_CONFIG", "String must be one of: compact, delete"),
        (TOPIC, "foo", &[("cleanup.policy", SET, Some("delete,,compact"))], "INVALID_CONFIG", "values must not be empty"),
        (TOPIC, "foo", &[("leader.replication.throttled.replicas", SET, Some("0:1,*"))], "INVALID_CONFIG", "must be the literal '*'"),
        (TOPIC, "foo", &[("min.compaction.lag.ms", SET, Some("10")), ("max.compaction.lag.ms", SET, Some("5"))], "INVALID_CONFIG", "conflict topic config setting min.compaction.lag.ms (10) > max.compaction.lag.ms (5)"),
        (TOPIC, "foo", &[("remote.storage.enable", SET, Some("true"))], "INVALID_CONFIG", "Tiered Storage functionality is disabled"),
        (TOPIC, "foo", &[("min.insync.replicas", SET, Some("0"))], "INVALID_CONFIG", "Value must be at least 1"),
        (BROKER, "99", &[("x", SET, Some("0"))], "BROKER_ID_NOT_REGISTERED", "No node with id 99 found."),
        (BROKER, "-1", &[("x", SET, Some("0"))], "INVALID_REQUEST", "Invalid negative broker ID."),
        (BROKER, "abc", &[("x", SET, Some("0"))], "INVALID_REQUEST", "Unable to parse broker name as a base 10 number."),
        (BROKER, "7", &[("bogus", APPEND, Some("0"))], "INVALID_CONFIG", "its type is not LIST"),
        (BROKER, "7", &[("min.insync.replicas", SET, Some("1"))], "INVALID_CONFIG", "Broker-level min.insync.replicas cannot be altered while ELR is enabled."),
        (BROKER, "7", &[("min.insync.replicas", DELETE, None)], "INVALID_CONFIG", "Broker-level min.insync.replicas cannot be altered while ELR is enabled."),
        (BROKER, "", &[("min.insync.replicas", DELETE, None)], "INVALID_CONFIG", "Cluster-level min.insync.replicas cannot be removed while ELR is enabled."),
        // Kafka accepts it, and fails at the next change of an ISR.
        (BROKER, "", &[("min.insync.replicas", SET, Some("x"))], "INVALID_CONFIG", "Not a number of type INT"),
        (METRICS, "", &[("interval.ms", SET, Some("100"))], "INVALID_REQUEST", "Subscription name can't be empty"),
        (METRICS, "s", &[("bogus", SET, Some("100"))], "INVALID_REQUEST", "Unknown client metrics configuration: bogus"),
        (METRICS, "s", &[("interval.ms", SET, Some("x"))], "INVALID_CONFIG", "Not a number of type INT"),
        (METRICS, "s", &[("interval.ms", SET, Some("1"))], "INVALID_REQUEST", "interval must be between 100 and 3600000 (1 hour)"),
        (METRICS, "s", &[("match", SET, Some("foo=bar"))], "INVALID_CONFIG", "Illegal client matching pattern: foo=bar"),
        (METRICS, "s", &[("match", SET, Some("client_id"))], "INVALID_CONFIG", "Illegal client matching pattern: client_id"),
        (METRICS, "s", &[("match", SET, Some("client_id=["))], "INVALID_CONFIG", "Illegal client matching pattern: client_id=["),
        (METRICS, "s", &[("match", SET, Some("client_id=*"))], "INVALID_CONFIG", "Illegal client matching pattern: client_id=*"),
        (METRICS, "s", &[("match", SET, Some("client_id=a**"))], "INVALID_CONFIG", "Illegal client matching pattern: client_id=a**"),
        (METRICS, "s", &[("match", SET, Some("client_id=a{1"))], "INVALID_CONFIG", "Illegal client matching pattern: client_id=a{1"),
        (METRICS, "s", &[("match", SET, Some("client_id=a{b}"))], "INVALID_CONFIG", "Illegal client matching pattern: client_id=a{b}"),
        (GROUP, "", &[("consumer.session.timeout.ms", SET, Some("50000"))], "INVALID_REQUEST", "Default group resources are not allowed."),
        (GROUP, "g", &[("bogus", SET, Some("1"))], "INVALID_CONFIG", "Unknown group config name: bogus"),
        (GROUP, "g", &[("consumer.session.timeout.ms", SET, Some("-1"))], "INVALID_CONFIG", "Value must be at least 1"),
        (GROUP, "g", &[("consumer.session.timeout.ms", SET, Some("1"))], "INVALID_CONFIG", "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive."),
        (GROUP, "g", &[("share.record.lock.duration.ms", SET, Some("99999999"))], "INVALID_CONFIG", "must be in the range 15000 to 60000 inclusive."),
        (GROUP, "g", &[("share.delivery.count.limit", SET, Some("11"))], "INVALID_CONFIG", "must be in the range 2 to 10 inclusive."),
        (GROUP, "g", &[("share.partition.max.record.locks", SET, Some("5000"))], "INVALID_CONFIG", "must be in the range 100 to 4000 inclusive."),
        (GROUP, "g", &[("streams.num.standby.replicas", SET, Some("3"))], "INVALID_CONFIG", "streams.num.standby.replicas must be less than or equal to 2"),
        (GROUP, "g", &[("share.auto.offset.reset", SET, Some("x"))], "INVALID_CONFIG", "share.auto.offset.reset"),
        (GROUP, "g", &[("share.isolation.level", SET, Some("x"))], "INVALID_CONFIG", "String must be one of: read_committed, read_uncommitted"),
        (LOGGER, "2", &[("kafka", SET, Some("DEBUG"))], "INVALID_REQUEST", "Unexpected node id. Expected 1, but received 2"),
        (LOGGER, "x", &[("kafka", SET, Some("DEBUG"))], "INVALID_REQUEST", "Node id must be an integer"),
        (LOGGER, "1", &[("kafka.controller", SET, Some("DEBUG"))], "INVALID_CONFIG", "Logger kafka.controller does not exist!"),
    ];
    for (kind, name, ops, expected, text) in rows {
        let mut desk = Desk::with_elr();
        let (error, message, records) = one(&mut desk, resource(*kind, name, ops));
        assert_eq!((error, records), (*expected, vec![]), "{kind} {name} {ops:?}: {message}");
        assert!(message.contains(text), "{kind} {name} {ops:?}: {message}");
    }
}

#[test]
fn values_accepted_by_kafka_are_stored() {
    #[rustfmt::skip]
    let rows: &[(i8, &str, &[Op<'_>])] = &[
        (TOPIC, "foo", &[("cleanup.policy", SET, Some(""))]),
        (TOPIC, "foo", &[("cleanup.policy", SET, Some("delete,delete"))]),
        (TOPIC, "foo", &[("leader.replication.throttled.replicas", SET, Some("*"))]),
        (TOPIC, "foo", &[("min.insync.replicas", SET, Some("1"))]),
        (BROKER, "7", &[("bogus", SET, Some("0"))]),
        (BROKER, "07", &[("bogus", SET, Some("0"))]),
        (BROKER, "1", &[("bogus", SET, Some("0"))]),
        (BROKER, "", &[("min.insync.replicas", SET, Some("2"))]),
        (METRICS, "s", &[("match", SET, Some("client_id=a.*,client_source_port=1")), ("interval.ms", SET, Some("100"))]),
        (GROUP, "g", &[("streams.num.standby.replicas", SET, Some("1"))]),
        (GROUP, "g", &[("consumer.session.timeout.ms", SET, Some("50000"))]),
        (GROUP, "g", &[("share.auto.offset.reset", SET, Some("by_duration:PT1H"))]),
    ];
    for (kind, name, ops) in rows {
        let (error, message, records) = one(&mut Desk::with_elr(), resource(*kind, name, ops));
        assert_eq!(error, "NONE", "{kind} {name} {ops:?}: {message}");
        assert!(!records.is_empty(), "{kind} {name} {ops:?}");
    }
}

#[test]
fn registered_controller_accepts_broker_settings() {
    let mut desk = Desk::at(30);
    let asked = || resource(BROKER, "100", &[("bogus", SET, Some("0"))]);
    assert_eq!(one(&mut desk, asked()).0, "BROKER_ID_NOT_REGISTERED");
    desk.apply(RegisterControllerRecord { controller_id: 100, ..Default::default() });
    assert_eq!(one(&mut desk, asked()).0, "NONE");
}

#[test]
fn unchecked_resources_come_first_in_response() {
    let requested = vec![
        resource(LOGGER, "1", &[("kafka", SET, Some("INFO"))]),
        resource(TOPIC, "nope", &[("retention.ms", SET, Some("x"))]),
        resource(TOPIC, "foo", &[("flush.ms", SET, Some("5"))]),
        resource(GROUP, "g", &[("bogus", SET, Some("5"))]),
        resource(3, "a", &[("b", SET, Some("c"))]),
        resource(3, "a", &[("b", SET, Some("c"))]),
        resource(GROUP, "g", &[("bogus", SET, Some("5"))]),
        resource(GROUP, "g", &[("bogus", SET, Some("5"))]),
    ];
    let (outcomes, records) = alter(&mut Desk::at(30), requested, false);
    let seen: Vec<_> = outcomes.iter().map(|(_, name, error, _)| (name.as_str(), *error)).collect();
    assert_eq!(
        seen,
        [
            ("g", "INVALID_REQUEST"),
            ("a", "UNSUPPORTED_VERSION"),
            ("a", "UNSUPPORTED_VERSION"),
            ("nope", "INVALID_CONFIG"),
            ("foo", "NONE"),
            ("1", "INVALID_CONFIG"),
        ]
    );
    assert_eq!(outcomes[0].3.as_deref(), Some("Duplicate resource."));
    assert_eq!(records, [config(TOPIC, "foo", "flush.ms", Some("5"))]);
}

#[test]
fn last_value_of_duplicate_config_counts() {
    let ops = [("retention.ms", SET, Some("1")), ("retention.ms", SET, Some("2"))];
    let (error, _, records) = one(&mut Desk::at(30), resource(TOPIC, "foo", &ops));
    assert_eq!((error, records), ("NONE", vec![config(TOPIC, "foo", "retention.ms", Some("2"))]));
    // The first one is not checked.
    let ops = [("retention.ms", APPEND, Some("1")), ("retention.ms", SET, Some("2"))];
    let (error, _, records) = one(&mut Desk::at(30), resource(TOPIC, "foo", &ops));
    assert_eq!((error, records), ("NONE", vec![config(TOPIC, "foo", "retention.ms", Some("2"))]));
}

#[test]
fn validation_only_writes_nothing() {
    let requested = vec![
        resource(TOPIC, "foo", &[("flush.ms", SET, Some("5"))]),
        resource(TOPIC, "nope", &[("flush.ms", SET, Some("5"))]),
    ];
    let mut desk = Desk::at(30);
    let (outcomes, records) = alter(&mut desk, requested, true);
    let errors: Vec<_> = outcomes.iter().map(|it| it.2).collect();
    assert_eq!(errors, ["NONE", "UNKNOWN_TOPIC_OR_PARTITION"]);
    assert!(records.is_empty() && desk.image.configs.iter().next().is_none());
}

#[test]
fn oversized_request_is_rejected_as_a_whole() {
    let names: Vec<String> = (0..10_001).map(|it| format!("setting.{it}")).collect();
    let ops: Vec<Op<'_>> = names.iter().map(|it| (it.as_str(), SET, Some("v"))).collect();
    let other = resource(TOPIC, "foo", &[("flush.ms", SET, Some("5"))]);
    let mut desk = Desk::at(30);
    let (outcomes, records) = alter(&mut desk, vec![resource(BROKER, "7", &ops), other], false);
    assert!(outcomes.iter().all(|it| it.2 == "POLICY_VIOLATION"), "{outcomes:?}");
    assert!(records.is_empty());
    let (outcomes, records) = alter(&mut desk, vec![resource(BROKER, "7", &ops[1..])], false);
    assert_eq!((outcomes[0].2, records.len()), ("NONE", 10_000));
}

#[test]
fn elr_is_cleared_when_min_insync_replicas_changes() {
    let clear = |name: &str| -> MetadataRecord {
        ClearElrRecord { topic_name: KStr::from(name), ..Default::default() }.into()
    };
    let min_isr =
        |kind, name, value| resource(kind, name, &[("min.insync.replicas", SET, Some(value))]);
    let mut desk = Desk::with_elr();
    let requested = vec![
        min_isr(TOPIC, "foo", "2"),
        min_isr(BROKER, "", "3"),
        resource(BROKER, "7", &[("bogus", SET, Some("1"))]),
    ];
    let (_, records) = alter(&mut desk, requested, false);
    assert_eq!(
        records,
        [
            config(TOPIC, "foo", "min.insync.replicas", Some("2")),
            config(BROKER, "", "min.insync.replicas", Some("3")),
            config(BROKER, "7", "bogus", Some("1")),
            clear("foo"),
            clear(""),
        ]
    );
    let (_, _, records) = one(&mut desk, min_isr(TOPIC, "foo", "2"));
    assert!(records.is_empty(), "nothing changed");
    let mut without = Desk::at(30);
    let (_, _, records) = one(&mut without, min_isr(TOPIC, "foo", "2"));
    assert_eq!(records, [config(TOPIC, "foo", "min.insync.replicas", Some("2"))]);
}

#[test]
fn remote_storage_needs_the_nodes_setting() {
    let mut desk = Desk::at(30);
    desk.set_file("remote.log.storage.system.enable", "true");
    let remote = |ops: &[Op<'_>]| resource(TOPIC, "foo", ops);
    #[rustfmt::skip]
    let rows: &[(&[Op<'_>], &str, &str)] = &[
        (&[("remote.storage.enable", SET, Some("true")), ("cleanup.policy", SET, Some("compact"))], "INVALID_CONFIG", "only supports topics with cleanup.policy=delete"),
        (&[("remote.storage.enable", SET, Some("true")), ("retention.ms", SET, Some("10")), ("local.retention.ms", SET, Some("11"))], "INVALID_CONFIG", "retention.ms"),
        (&[("remote.storage.enable", SET, Some("true")), ("retention.bytes", SET, Some("10")), ("local.retention.bytes", SET, Some("-1"))], "INVALID_CONFIG", "retention.bytes"),
        (&[("remote.storage.enable", SET, Some("true"))], "NONE", ""),
        (&[("remote.storage.enable", SET, Some("false"))], "INVALID_CONFIG", "without deleting remote data"),
        (&[("remote.storage.enable", SET, Some("false")), ("remote.log.delete.on.disable", SET, Some("true"))], "NONE", ""),
    ];
    for (ops, expected, text) in rows {
        let (error, message, _) = one(&mut desk, remote(ops));
        assert_eq!(error, *expected, "{ops:?} {message}");
        assert!(message.contains(text), "{message}");
    }
}

#[test]
fn missing_permission_error_depends_on_resource() {
    let mut desk = Desk::at(30);
    desk.config.authorizer = Some(AuthorizerConfig::default());
    for (kind, resource_name, expected) in [
        (TOPIC, "foo", "TOPIC_AUTHORIZATION_FAILED"),
        (BROKER, "7", "CLUSTER_AUTHORIZATION_FAILED"),
        (METRICS, "s", "CLUSTER_AUTHORIZATION_FAILED"),
        (GROUP, "g", "GROUP_AUTHORIZATION_FAILED"),
        (LOGGER, "1", "CLUSTER_AUTHORIZATION_FAILED"),
    ] {
        let requested = resource(kind, resource_name, &[("bogus", SET, Some("1"))]);
        assert_eq!(one(&mut desk, requested).0, expected, "{kind}");
    }
}

fn legacy(
    desk: &mut Desk,
    kind: i8,
    resource: &str,
    values: &[(&str, Option<&str>)],
) -> (&'static str, Option<String>, Vec<MetadataRecord>) {
    use alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let request = AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: kind,
            resource_name: KStr::from(resource),
            configs: values
                .iter()
                .map(|(name, value)| AlterableConfig {
                    name: KStr::from(*name),
                    value: value.map(KStr::from),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let (response, records) =
        desk.decide(|env, draft, context| alter_configs(env, draft, context, &request));
    let [response] = response.responses.as_slice() else { panic!("one answer") };
    (name(response.error_code), response.error_message.clone().map(String::from), records)
}

#[test]
fn legacy_alter_configs_replaces_everything() {
    let mut desk = Desk::at(30);
    desk.apply(config(TOPIC, "foo", "retention.ms", Some("1")));
    desk.apply(config(TOPIC, "foo", "flush.ms", Some("2")));
    let (error, _, records) =
        legacy(&mut desk, TOPIC, "foo", &[("flush.ms", Some("2")), ("segment.ms", Some("9"))]);
    assert_eq!(error, "NONE");
    assert_eq!(
        records,
        [config(TOPIC, "foo", "retention.ms", None), config(TOPIC, "foo", "segment.ms", Some("9")),]
    );
    let (error, _, records) = legacy(&mut desk, TOPIC, "foo", &[("flush.ms", None)]);
    assert_eq!((error, records.len()), ("NONE", 2), "null is the same as missing");
}

/// KIP-1066: only the broker can check the paths. It forwards valid ones.
#[test]
fn controller_only_removes_cordoned_directories() {
    let set = |value| resource(BROKER, "7", &[("cordoned.log.dirs", SET, value)]);
    // (cordoned before, requested, result for a client, result for a broker)
    let rows = [
        (None, Some("/a"), false, true),
        (None, Some("*"), false, true),
        (None, Some(" "), true, true),
        (Some("/a , /b"), Some("/b,/a"), true, true),
        (Some("/a,/b"), Some("/b"), true, true),
        (Some("/a,/b"), Some("/b,/c"), false, true),
        (Some("/a"), None, true, true),
    ];
    for (before, wanted, of_client, of_broker) in rows {
        for (forwarded, taken) in [(false, of_client), (true, of_broker)] {
            let mut desk = Desk::at(30);
            desk.context.forwarded = forwarded;
            desk.apply(config(BROKER, "7", "cordoned.log.dirs", before));
            let (error, message, records) = one(&mut desk, set(wanted));
            let expected = if taken { ("NONE", 1) } else { ("INVALID_CONFIG", 0) };
            assert_eq!((error, records.len()), expected, "{before:?} {wanted:?}: {message}");
        }
    }
    for value in [Some(""), Some("/a"), None] {
        let mut desk = Desk::at(29);
        desk.context.forwarded = true;
        let (error, message, _) = one(&mut desk, set(value));
        assert_eq!(error, "INVALID_CONFIG", "no broker could forward it");
        assert!(message.contains("4.3-IV0"), "{message}");
    }
}

/// A topic of a cluster that came from Kafka 3: the log still has its `message.format.version`.
#[test]
fn retired_configs_do_not_block_changes() {
    let mut desk = Desk::at(30);
    let old = "message.format.version";
    desk.apply(config(TOPIC, "foo", old, Some("2.8-IV1")));
    let (error, message, records) =
        one(&mut desk, resource(TOPIC, "foo", &[("retention.ms", SET, Some("5"))]));
    assert_eq!((error, records.len()), ("NONE", 1), "{message}");
    // It cannot be set again, but removed.
    let (error, _, _) = one(&mut desk, resource(TOPIC, "foo", &[(old, SET, Some("2.8-IV1"))]));
    assert_eq!(error, "INVALID_CONFIG");
    let (error, _, records) = one(&mut desk, resource(TOPIC, "foo", &[(old, DELETE, None)]));
    assert_eq!((error, records), ("NONE", vec![config(TOPIC, "foo", old, None)]));
}

#[test]
fn legacy_alter_configs_rejects_invalid_requests() {
    let mut desk = Desk::with_elr();
    let (error, message, _) =
        legacy(&mut desk, BROKER, "", &[("log.flush.interval.ms", Some("5"))]);
    assert_eq!(error, "INVALID_CONFIG", "it would remove the minimum");
    assert!(message.expect("a text").contains("cannot be removed while ELR is enabled"));
    let (error, message, _) = legacy(&mut desk, LOGGER, "1", &[("kafka", Some("INFO"))]);
    assert_eq!(error, "INVALID_REQUEST");
    assert_eq!(message.as_deref(), Some("Unexpected resource type BROKER_LOGGER."));
    assert_eq!(legacy(&mut desk, 3, "1", &[]).0, "UNSUPPORTED_VERSION");
    assert_eq!(legacy(&mut desk, TOPIC, "nope", &[]).0, "UNKNOWN_TOPIC_OR_PARTITION");
}

#[test]
fn sizes_that_stop_brokers_are_refused() {
    let is_accepted = |(key, value): (&str, &str)| {
        let settings = [(Str::from(key), Some(Str::from(value)))];
        Desk::at(30)
            .decide(|env, draft, _| set_new_topic_configs(env, draft, "new", &settings))
            .0
            .is_ok()
    };
    let index = "segment.index.bytes";
    let cases = [(index, "11"), (index, "12"), ("internal.segment.bytes", "-1")];
    assert_eq!(cases.map(is_accepted), [false, true, false]);
    let default = |it| legacy(&mut Desk::at(20), BROKER, "", &[("log.index.size.max.bytes", it)]).0;
    assert_eq!([Some("11"), Some("12")].map(default), ["INVALID_CONFIG", "NONE"]);
}

#[test]
fn new_topic_configs_use_file_defaults() {
    let mut desk = Desk::at(30);
    let new = |desk: &mut Desk, key: &str, value: &str| {
        let settings = [(Str::from(key), Some(Str::from(value)))];
        desk.decide(|env, draft, _| set_new_topic_configs(env, draft, "new", &settings))
    };
    let (outcome, records) = new(&mut desk, "flush.ms", "5");
    assert_eq!(outcome, Ok(()));
    assert_eq!(records, [config(TOPIC, "new", "flush.ms", Some("5"))]);
    desk.set_file("log.cleaner.max.compaction.lag.ms", "100");
    let (outcome, records) = new(&mut desk, "min.compaction.lag.ms", "101");
    assert_eq!(name(outcome.expect_err("above the file's").code()), "INVALID_CONFIG");
    assert!(records.is_empty());
}

#[test]
fn request_larger_than_an_append_is_rejected() {
    let mut world = world::World::active(30);
    world.register(7);
    world.appends.clear();
    let value = "v".repeat(32_000);
    let names: Vec<String> = (0..300).map(|it| format!("setting.{it}")).collect();
    let ops: Vec<Op<'_>> =
        names.iter().map(|it| (it.as_str(), SET, Some(value.as_str()))).collect();
    for (count, expected) in [(300, "POLICY_VIOLATION"), (200, "NONE")] {
        let resources = vec![resource(BROKER, "7", &ops[..count])];
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        let response = world.ask(ControllerRequest::IncrementalAlterConfigs(request));
        let AnyResponse::IncrementalAlterConfigs(response) = response else {
            panic!("{response:?}")
        };
        assert_eq!(name(response.responses[0].error_code), expected);
        let written = world.take_records().len();
        assert_eq!(written, if expected == "NONE" { count } else { 0 });
    }
}

/// The lists are long, and each request names only a few entries.
#[test]
fn request_for_many_long_values_is_rejected() {
    let mut world = world::World::active(30);
    world.register(7);
    let value = "v".repeat(32_000);
    let names: Vec<String> = (0..100).map(|it| format!("setting.{it}")).collect();
    let set: Vec<Op<'_>> =
        names.iter().map(|it| (it.as_str(), SET, Some(value.as_str()))).collect();
    let mut ask = |resources: Vec<AlterConfigsResource>| {
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        let response = world.ask(ControllerRequest::IncrementalAlterConfigs(request));
        let AnyResponse::IncrementalAlterConfigs(response) = response else {
            panic!("{response:?}")
        };
        response.responses.iter().map(|it| name(it.error_code)).collect::<Vec<_>>()
    };
    assert_eq!(ask(vec![resource(BROKER, "7", &set)]), ["NONE"]);
    assert_eq!(ask(vec![resource(BROKER, "", &set)]), ["NONE"]);
    let one = [("setting.0", DELETE, None)];
    assert_eq!(
        ask(vec![resource(BROKER, "7", &one), resource(BROKER, "", &one)]),
        ["NONE", "POLICY_VIOLATION"]
    );
}

#[test]
fn request_for_many_short_entries_is_rejected() {
    let list = Vec::from_iter((0..4_000).map(|it| format!("{it}:1"))).join(",");
    let last_error = |operation| {
        let change = [("leader.replication.throttled.replicas", operation, Some(list.as_str()))];
        let resources = (0..30).map(|it| resource(TOPIC, &format!("t{it}"), &change)).collect();
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        let response =
            world::World::active(30).ask(ControllerRequest::IncrementalAlterConfigs(request));
        name(*response.error_codes().last().unwrap())
    };
    assert_eq!([APPEND, SET].map(last_error), ["POLICY_VIOLATION", "UNKNOWN_TOPIC_OR_PARTITION"]);
}

#[test]
#[expect(clippy::disallowed_types, reason = "this test measures time")]
fn long_lists_of_cordoned_directories_are_compared_quickly() {
    let (mut desk, key) = (Desk::at(30), "cordoned.log.dirs");
    desk.apply(config(BROKER, "7", key, Some(&("a,".repeat(15_000) + "b"))));
    let (wanted, began) = ("b,".repeat(15_000) + "c", std::time::Instant::now());
    for _ in 0..20 {
        let (_, why, _) = one(&mut desk, resource(BROKER, "7", &[(key, SET, Some(&wanted))]));
        assert!(why.contains("only take directories off"), "{why}");
        assert!(began.elapsed().as_secs() < 10, "{:?}", began.elapsed());
    }
}

#[test]
fn settings_of_refused_topics_count_as_work() {
    use create_topics_request::{CreatableTopic, CreatableTopicConfig as Setting};
    let (key, value) = ("retention.ms".into(), Some("1".into()));
    let configs = vec![Setting { name: key, value, ..Default::default() }];
    let wrong = CreatableTopic { configs, replication_factor: 1, ..Default::default() };
    let topic = |at| CreatableTopic { name: format!("t{at}").into(), ..wrong.clone() };
    for (count, expected) in [(100, "INVALID_PARTITIONS"), (6_000, "POLICY_VIOLATION")] {
        let topics = (0..count).map(topic).collect();
        let request = CreateTopicsRequest { topics, ..Default::default() };
        let response = world::World::active(30).ask(request.into());
        assert_eq!(name(response.error_codes()[0]), expected);
    }
}

#[test]
fn too_many_settings_are_not_checked() {
    let names = Vec::from_iter((0..=10_000).map(|it| format!("k{it}")));
    let changes = Vec::from_iter(names.iter().map(|it| (it.as_str(), SET, Some("1"))));
    assert_eq!(one(&mut Desk::at(30), resource(TOPIC, "foo", &changes)).0, "POLICY_VIOLATION");
    let both = ["foo", "bar"].map(|it| resource(TOPIC, it, &changes[..6_000]));
    assert_eq!(alter(&mut Desk::at(30), both.to_vec(), false).0[0].2, "POLICY_VIOLATION");
}

//! `quorate.topic.policy.*`: each rule refuses one request with Kafka's POLICY_VIOLATION, and allows another.

use crate::desk;
use crate::desk::{Desk, config, name};
use quorate_config::{Properties, TopicPolicy};
use quorate_controller::decide::configs::incremental_alter_configs;
use quorate_controller::decide::partitions::create_partitions;
use quorate_controller::decide::topics::create_topics;
use quorate_protocol::KStr;
use quorate_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use quorate_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::*;
use quorate_protocol::records::RegisterBrokerRecord;

const RULES: &str = "quorate.topic.policy.name=[a-z.]+\n\
                     quorate.topic.policy.partitions=1..10\n\
                     quorate.topic.policy.replication.factor=2..\n\
                     quorate.topic.policy.config.retention.ms=..604800000\n\
                     quorate.topic.policy.config.cleanup.policy=delete|compact\n\
                     quorate.topic.policy.except=User:admin\n";

fn desk() -> Desk {
    let mut desk = Desk::at(30);
    for id in 1..=3 {
        desk.apply(RegisterBrokerRecord { broker_id: id, fenced: false, ..Default::default() });
    }
    let rules = Properties::parse(RULES.as_bytes(), "test").expect("properties");
    desk.config.settings.topic_policy = TopicPolicy::read(&rules).expect("valid rules");
    desk.ask_as("bob");
    desk.context.api_version = 7;
    desk
}

/// The error and the message of one new topic.
fn create(
    desk: &mut Desk,
    topic: &str,
    partitions: i32,
    replicas: i16,
    configs: &[(&str, &str)],
) -> (&'static str, String) {
    let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
        name: KStr::from(*name),
        value: Some(KStr::from(*value)),
        ..Default::default()
    };
    let topic = CreatableTopic {
        name: KStr::from(topic),
        num_partitions: partitions,
        replication_factor: replicas,
        configs: configs.iter().map(config).collect(),
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let (response, records) =
        desk.decide(|env, draft, context| create_topics(env, draft, context, &request));
    let result = &response.topics[0];
    assert_eq!(result.error_code == 0, !records.is_empty());
    (
        name(result.error_code),
        result.error_message.as_ref().map(KStr::to_string).unwrap_or_default(),
    )
}

#[test]
fn new_topics_follow_the_rules() {
    let mut desk = desk();
    for (topic, partitions, replicas, configs, setting) in [
        ("Orders", 3, 2, &[][..], "quorate.topic.policy.name"),
        ("orders", 11, 2, &[], "quorate.topic.policy.partitions"),
        ("orders", 3, 1, &[], "quorate.topic.policy.replication.factor"),
        ("orders", 3, 2, &[("retention.ms", "604800001")], "config.retention.ms"),
        ("orders", 3, 2, &[("retention.ms", "-1")], "config.retention.ms"),
        ("orders", 3, 2, &[("cleanup.policy", "delete,compact")], "config.cleanup.policy"),
    ] {
        let (error, why) = create(&mut desk, topic, partitions, replicas, configs);
        assert_eq!(error, "POLICY_VIOLATION", "{topic} {partitions} {replicas} {configs:?}");
        assert!(why.contains(setting), "{why}");
    }
    let allowed = [("retention.ms", "1000"), ("cleanup.policy", "compact")];
    assert_eq!(create(&mut desk, "orders", 10, 3, &allowed).0, "NONE");
    assert_eq!(create(&mut desk, "__consumer_offsets", 11, 1, &[]).0, "NONE");
    assert_eq!(create(&mut desk, "__mine", 11, 1, &[]).0, "POLICY_VIOLATION");
    desk.ask_as("admin");
    assert_eq!(create(&mut desk, "Exception", 11, 1, &[]).0, "NONE");
}

/// A topic that does not set a configuration has the cluster's value.
#[test]
fn inherited_values_follow_the_rules() {
    let mut desk = desk();
    desk.apply(config(4, "", "log.retention.ms", Some("-1")));
    let (error, why) = create(&mut desk, "orders", 3, 2, &[]);
    assert!(error == "POLICY_VIOLATION" && why.contains("retention.ms"), "{error} {why}");
    assert_eq!(create(&mut desk, "orders", 3, 2, &[("retention.ms", "5")]).0, "NONE");
}

#[test]
fn changes_follow_the_rules() {
    let mut desk = desk();
    let mut set = |name: &str, value: Option<&str>| {
        let config = AlterableConfig {
            name: KStr::from(name),
            config_operation: i8::from(value.is_none()),
            value: value.map(KStr::from),
            ..Default::default()
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: 2,
                resource_name: KStr::from("foo"),
                configs: vec![config],
                ..Default::default()
            }],
            ..Default::default()
        };
        let (response, _) = desk
            .decide(|env, draft, context| incremental_alter_configs(env, draft, context, &request));
        desk::name(response.responses[0].error_code)
    };
    assert_eq!(set("retention.ms", Some("604800001")), "POLICY_VIOLATION");
    assert_eq!(set("retention.ms", Some("604800000")), "NONE");
    assert_eq!(set("retention.ms", None), "NONE", "the default is a week");
    assert_eq!(set("segment.ms", Some("604800001")), "NONE", "there is no rule");

    let mut grow = |count: i32| {
        let topic =
            CreatePartitionsTopic { name: KStr::from("orders"), count, ..Default::default() };
        let request = CreatePartitionsRequest { topics: vec![topic], ..Default::default() };
        let (response, _) =
            desk.decide(|env, draft, context| create_partitions(env, draft, context, &request));
        desk::name(response.results[0].error_code)
    };
    assert_eq!(grow(11), "POLICY_VIOLATION");
    assert_eq!(grow(10), "UNKNOWN_TOPIC_OR_PARTITION", "allowed, but there is no such topic");
}

#[test]
fn large_pattern_limits_the_names_of_a_request() {
    let is_too_much = |pattern: &str, count: usize| {
        let mut desk = desk();
        let rule = format!("quorate.topic.policy.name={pattern}");
        let rule = Properties::parse(rule.as_bytes(), "test").expect("properties");
        desk.config.settings.topic_policy = TopicPolicy::read(&rule).expect("a valid rule");
        let topic = |index| CreatableTopic {
            name: format!("{index:040}").into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request =
            CreateTopicsRequest { topics: (0..count).map(topic).collect(), ..Default::default() };
        let (response, _) =
            desk.decide(|env, draft, context| create_topics(env, draft, context, &request));
        let is_deferred =
            |at: usize| name(response.topics[at].error_code) == "THROTTLING_QUOTA_EXCEEDED";
        assert!(!is_deferred(0), "each request makes progress");
        is_deferred(count - 1)
    };
    let large = "([a-z0-9-]{1,64}[.]?){1,4}";
    assert!(is_too_much(large, 2_000));
    assert!(!is_too_much(large, 100));
    assert!(!is_too_much("[a-z]+[.][a-z0-9.-]+", 10_000));
}

//! Valid, small requests that would keep the controller busy or use up its memory.

use crate::desk::{Desk, name};
use crate::world;
use crate::world::World;
use quorate_base::{NodeId, Uuid};
use quorate_config::Secret;
use quorate_controller::decide::acls::{create_acls, delete_acls};
use quorate_controller::decide::describe_configs::describe_configs;
use quorate_controller::decide::elections::elect_leaders;
use quorate_controller::decide::partitions::create_partitions;
use quorate_controller::decide::reassign::alter_partition_reassignments;
use quorate_controller::decide::topics::create_topics;
use quorate_controller::{Event, Principal, RequestContext};
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::create_acls_request::AclCreation;
use quorate_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use quorate_protocol::messages::create_topics_request::CreatableTopic;
use quorate_protocol::messages::delete_acls_request::DeleteAclsFilter;
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use quorate_protocol::messages::elect_leaders_request::TopicPartitions;
use quorate_protocol::messages::*;
use quorate_protocol::records::{
    AccessControlEntryRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode, KStr};

fn described(desk: &mut Desk, resources: Vec<DescribeConfigsResource>) -> DescribeConfigsResponse {
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    desk.decide(|env, draft, context| {
        describe_configs(env.config, draft.image(), context, &request)
    })
    .0
}

fn to_describe(kind: i8, name: impl Into<KStr>, keys: &[&'static str]) -> DescribeConfigsResource {
    DescribeConfigsResource {
        resource_type: kind,
        resource_name: name.into(),
        configuration_keys: Some(keys.iter().map(|it| KStr::from_static(it)).collect()),
        ..Default::default()
    }
}

/// 60 kB that named one topic 9,999 times cost 118 ms and a response of 13 MB.
#[test]
fn repeated_resource_is_described_once() {
    let mut desk = Desk::at(30);
    let mut count = |resources| {
        let response = described(&mut desk, resources);
        assert!(response.results.iter().all(|it| it.error_code == 0));
        response.results.iter().map(|it| it.configs.len()).collect::<Vec<usize>>()
    };
    let topic = |keys| to_describe(2, "foo", keys);
    let all = count(vec![topic(&[]); 10_000]);
    assert!(all.len() == 1 && all[0] > 20, "{all:?}");
    let (a, b) = (&["retention.ms"], &["segment.ms"]);
    assert_eq!(count(vec![topic(a), topic(b), topic(a)]), [2], "the settings of all mentions");
    assert_eq!(count(vec![topic(a), topic(&[]), topic(b)]), all);
    assert_eq!(count(vec![to_describe(32, "foo", a), topic(a)]).len(), 2, "a group and a topic");
}

#[test]
fn number_of_described_settings_is_limited() {
    let groups = (0..10_000).map(|it| to_describe(32, format!("group{it}"), &[])).collect();
    let response = described(&mut Desk::at(30), groups);
    let errors = [&response.results[0], &response.results[9_999]].map(|it| name(it.error_code));
    assert_eq!(errors, ["NONE", "POLICY_VIOLATION"]);
    let settings: usize = response.results.iter().map(|it| it.configs.len()).sum();
    assert!((50_000..51_000).contains(&settings), "{settings}");
}

/// A value may have megabytes. Each description reads it, and may repeat it.
#[test]
fn long_values_are_limited() {
    let mut desk = Desk::at(30);
    for topic in 0..100 {
        let resource_name = KStr::from(format!("long{topic}"));
        desk.apply(TopicRecord {
            name: resource_name.clone(),
            topic_id: quorate_base::Uuid::from_u128(topic),
            ..Default::default()
        });
        desk.apply(quorate_protocol::records::ConfigRecord {
            resource_type: 2,
            resource_name,
            name: "follower.replication.throttled.replicas".into(),
            value: Some("1:1,".repeat(100_000).into()),
            ..Default::default()
        });
    }
    let topics = (0..100).map(|it| to_describe(2, format!("long{it}"), &[])).collect();
    let response = described(&mut desk, topics);
    let count = response.results.iter().filter(|it| it.error_code == 0).count();
    assert!((10..30).contains(&count), "{count}");
    assert_eq!(name(response.results[99].error_code), "POLICY_VIOLATION");
}

fn guarded(acls: u128) -> Desk {
    let mut desk = Desk::guarded(30, true);
    for id in 0..acls {
        desk.apply(AccessControlEntryRecord {
            id: quorate_base::Uuid::from_u128(id),
            resource_type: 2,
            resource_name: format!("t{id}").into(),
            pattern_type: 3,
            principal: "User:a".into(),
            host: "*".into(),
            operation: 3,
            permission_type: 3,
            ..Default::default()
        });
    }
    desk
}

#[test]
fn expensive_acl_filters_remove_nothing() {
    let filter = |resource_name: Option<&str>| DeleteAclsFilter {
        resource_type_filter: 2,
        resource_name_filter: resource_name.map(KStr::from),
        pattern_type_filter: 3,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let any_pattern = |name| DeleteAclsFilter { pattern_type_filter: 1, ..filter(name) };
    let rows = [
        (vec![any_pattern(Some("none")); 201], "INVALID_REQUEST", 0),
        // Filters with a pattern name use a look-up.
        (vec![filter(Some("t7")); 10_000], "NONE", 1),
        (vec![filter(None); 11], "INVALID_REQUEST", 0),
        (vec![filter(None); 2], "NONE", 10_000),
    ];
    for (filters, error, removed) in rows {
        let request = DeleteAclsRequest { filters, ..Default::default() };
        let mut desk = guarded(10_000);
        let (response, records) = desk.decide(|env, draft, _| delete_acls(env, draft, &request));
        let first = &response.filter_results[0];
        assert_eq!(name(first.error_code), error, "{:?}", first.error_message);
        assert!(response.filter_results.iter().all(|it| it.error_code == first.error_code));
        assert_eq!(records.len(), removed);
    }
}

fn long_features(count: usize) -> Vec<broker_registration_request::Feature> {
    let name = |at| format!("{at:0>255}").into();
    let feature =
        |at| broker_registration_request::Feature { name: name(at), ..Default::default() };
    (0..count + 1).map(feature).collect()
}

#[test]
fn number_of_registered_nodes_is_limited() {
    let mut config = world::config(30);
    let registered = (100..10_050)
        .map(|broker_id| RegisterBrokerRecord { broker_id, ..Default::default() }.into());
    config.bootstrap_records.extend(registered);
    let mut world = World::active_with(config);
    let mut register = |id| world.ask(world::broker(id).into()).error_codes()[0];
    let accepted = (10_050..20_000).take_while(|id| register(NodeId(*id)) == 0).count();
    assert_eq!(accepted, 50, "10,000 brokers are the limit");
    assert_eq!(register(NodeId(19_999)), ErrorCode::InvalidRegistration.code());
    assert_eq!(register(NodeId(100)), 0, "a registered broker comes back");
    let mut register = |controller_id| {
        let request = ControllerRegistrationRequest { controller_id, ..Default::default() };
        world.ask(ControllerRequest::ControllerRegistration(request)).error_codes()[0]
    };
    let accepted = (5_000..6_000).take_while(|id| register(*id) == 0).count();
    assert!((190..=200).contains(&accepted), "{accepted} controllers");
    assert_eq!(register(5_000), 0, "a registered controller comes back");
}

/// Every node keeps each registration, and without authorization any client may register.
#[test]
fn registrations_have_size_limits() {
    type Change = fn(&mut BrokerRegistrationRequest);
    let mut world = World::active(30);
    let rows: [(Change, ErrorCode); 7] = [
        (|it| it.features = long_features(64), ErrorCode::InvalidRegistration),
        (|it| it.listeners = vec![it.listeners[0].clone(); 64], ErrorCode::None),
        (|it| it.listeners = vec![it.listeners[0].clone(); 65], ErrorCode::InvalidRegistration),
        (|it| it.listeners[0].host = "h".repeat(256).into(), ErrorCode::InvalidRegistration),
        (|it| it.features = vec![it.features[0].clone(); 257], ErrorCode::InvalidRegistration),
        (|it| it.rack = Some("r".repeat(256).into()), ErrorCode::InvalidRegistration),
        (|it| it.log_dirs = vec![it.log_dirs[0]; 1025], ErrorCode::InvalidRegistration),
    ];
    for (row, (change, error)) in rows.into_iter().enumerate() {
        let mut request = world::broker(NodeId(50 + row as i32));
        change(&mut request);
        assert_eq!(world.ask(request.into()).error_codes(), [error.code()], "row {row}");
    }
    let listener = controller_registration_request::Listener {
        name: "CONTROLLER".into(),
        host: "h".repeat(256).into(),
        port: 9093,
        ..Default::default()
    };
    let request = ControllerRegistrationRequest {
        controller_id: 3001,
        listeners: vec![listener],
        ..Default::default()
    };
    let refused = world.ask(ControllerRequest::ControllerRegistration(request)).error_codes();
    assert_eq!(refused, [ErrorCode::InvalidRegistration.code()]);
}

#[test]
fn long_topic_name_is_not_repeated_per_partition() {
    let unknown = TopicPartitions {
        topic: "x".repeat(32_767).into(),
        partitions: (0..1000).collect(),
        ..Default::default()
    };
    let request =
        ElectLeadersRequest { topic_partitions: Some(vec![unknown]), ..Default::default() };
    let (response, _) =
        Desk::at(30).decide(|env, draft, context| elect_leaders(env, draft, context, &request));
    let partitions = &response.replica_election_results[0].partition_result;
    assert_eq!(partitions.len(), 1000);
    let length = |text: &Option<KStr>| text.as_ref().map_or(0, |it| it.len());
    assert!(partitions.iter().all(|it| (100..1010).contains(&length(&it.error_message))));
}

/// A user without any permission kept the core thread busy for a second with each such request.
#[test]
fn oversized_requests_are_rejected_first() {
    let mut world = World::active(30);
    let mut describe = |count: usize, keys: usize| {
        let resource = |number: usize| DescribeConfigsResource {
            resource_type: 2,
            resource_name: format!("t{number}").into(),
            configuration_keys: Some(vec!["retention.ms".into(); keys]),
            ..Default::default()
        };
        let resources = (0..count).map(resource).collect();
        let request = DescribeConfigsRequest { resources, ..Default::default() };
        let AnyResponse::DescribeConfigs(response) = world.ask(request.into()) else { panic!() };
        assert_eq!(response.results.len(), count);
        let (first, last) = (&response.results[0], &response.results[count - 1]);
        assert_eq!(first.error_code, last.error_code);
        let text = first.error_message.clone().unwrap_or_default().to_string();
        (name(first.error_code), text)
    };
    assert_eq!(describe(10_000, 10).0, "UNKNOWN_TOPIC_OR_PARTITION");
    for (count, keys, limit) in [(10_001, 0, "10000"), (1, 100_001, "100000")] {
        let (error, text) = describe(count, keys);
        assert_eq!(error, "POLICY_VIOLATION");
        assert!(text.contains(limit), "{text}");
    }
    let filters = vec![DeleteAclsFilter::default(); 10_001];
    let request = DeleteAclsRequest { filters, ..Default::default() };
    let AnyResponse::DeleteAcls(response) = world.ask(ControllerRequest::DeleteAcls(request))
    else {
        panic!()
    };
    assert_eq!(name(response.filter_results[10_000].error_code), "POLICY_VIOLATION");
}

/// Each request copied and sorted all existing ACLs: it blocked the leader for 0.4 s, and this test took minutes.
#[test]
#[expect(clippy::disallowed_types, reason = "this test measures time")]
fn acl_creation_cost_ignores_existing_acls() {
    let mut desk = guarded(50_000);
    let began = std::time::Instant::now();
    for number in 0..2_000 {
        assert!(began.elapsed().as_secs() < 20, "only {number} requests in 20 s");
        let creation = |user: i32| AclCreation {
            resource_type: 2,
            resource_name: "*".into(),
            resource_pattern_type: 3,
            principal: format!("User:{user}").into(),
            host: "*".into(),
            operation: 3,
            permission_type: 3,
            ..Default::default()
        };
        // A new one, and an existing one.
        let creations = vec![creation(number), creation(0)];
        let request = CreateAclsRequest { creations, ..Default::default() };
        let (response, records) = desk.decide(|env, draft, _| create_acls(env, draft, &request));
        assert_eq!((name(response.results[1].error_code), records.len()), ("NONE", 1));
    }
}

/// The response has no field for a message, so the audit log has the limit.
#[test]
fn audit_names_exceeded_token_limit() {
    let mut config = world::config(30);
    config.settings.delegation_tokens.secret_key = Some(Secret::new("s3cret"));
    let mut world = World::active_with(config);
    let renewer = create_delegation_token_request::CreatableRenewers {
        principal_type: "User".into(),
        ..Default::default()
    };
    let request =
        CreateDelegationTokenRequest { renewers: vec![renewer; 11], ..Default::default() };
    let principal = Principal::user("alice");
    let context = RequestContext { principal, ..RequestContext::internal(3) };
    world.step(Event::Request { token: 1_000, context, request: request.into() });
    assert_eq!(world.answers[&1_000].error_codes(), [ErrorCode::InvalidRequest.code()]);
    assert!(world.explained[&1_000].contains("10 renewers"), "{:?}", world.explained);
}

/// The placement of a million replicas took seconds. Then the records were too large for the log.
#[test]
fn number_of_placed_replicas_is_limited() {
    let mut desk = Desk::at(30);
    for broker_id in 100..201 {
        desk.apply(RegisterBrokerRecord { broker_id, fenced: false, ..Default::default() });
    }
    let mut create = |topics: &[(i32, i16)]| {
        let topic = |(at, (num_partitions, replication_factor)): (usize, &(i32, i16))| {
            let (num_partitions, replication_factor) = (*num_partitions, *replication_factor);
            let name = format!("t{at}").into();
            CreatableTopic { name, num_partitions, replication_factor, ..Default::default() }
        };
        let topics = topics.iter().enumerate().map(topic).collect();
        let request = CreateTopicsRequest { topics, validate_only: true, ..Default::default() };
        let (response, _) =
            desk.decide(|env, draft, context| create_topics(env, draft, context, &request));
        let last = response.topics.last().expect("a result");
        let text = last.error_message.clone().unwrap_or_default().to_string();
        (name(last.error_code), text)
    };
    let (error, text) = create(&[(9_999, 101)]);
    assert_eq!(error, "POLICY_VIOLATION");
    assert!(text.contains("number of replicas"), "{text}");
    assert_eq!(create(&[(600, 100), (600, 100)]).0, "POLICY_VIOLATION");
    assert_eq!(create(&[(1_000, 100)]).0, "NONE");
    assert_eq!(create(&[(9_999, 103)]).0, "INVALID_REPLICATION_FACTOR", "Kafka's error");
}

#[test]
fn number_of_added_and_moved_replicas_is_limited() {
    let mut desk = Desk::at(30);
    let topic_id = quorate_base::Uuid::from_u128(0xf00);
    let brokers: Vec<i32> = (100..200).collect();
    for broker_id in &brokers {
        let (broker_id, fenced) = (*broker_id, false);
        desk.apply(RegisterBrokerRecord { broker_id, fenced, ..Default::default() });
    }
    for partition_id in 0..600 {
        desk.apply(PartitionRecord {
            partition_id,
            topic_id,
            replicas: brokers.clone(),
            isr: brokers.clone(),
            leader: 100,
            ..Default::default()
        });
    }
    let topic = |count| CreatePartitionsTopic {
        name: "foo".into(),
        count,
        assignments: None,
        ..Default::default()
    };
    let mut grow = |count| {
        let topics = vec![topic(count)];
        let request = CreatePartitionsRequest { topics, validate_only: true, ..Default::default() };
        let (response, _) =
            desk.decide(|env, draft, context| create_partitions(env, draft, context, &request));
        name(response.results[0].error_code)
    };
    assert_eq!([1_601, 700].map(&mut grow), ["POLICY_VIOLATION", "NONE"]);
    let mut reassign = |count| {
        let partition = |partition_index| ReassignablePartition {
            partition_index,
            replicas: Some(brokers.clone()),
            ..Default::default()
        };
        let partitions = (0..count).map(partition).collect();
        let topic = ReassignableTopic { name: "foo".into(), partitions, ..Default::default() };
        let request =
            AlterPartitionReassignmentsRequest { topics: vec![topic], ..Default::default() };
        let (response, _) = desk.decide(|env, draft, context| {
            alter_partition_reassignments(env, draft, context, &request)
        });
        name(response.error_code)
    };
    assert_eq!([501, 50].map(&mut reassign), ["POLICY_VIOLATION", "NONE"]);
}

/// Each value is parsed, also if nothing is written.
#[test]
fn settings_of_new_topics_are_limited() {
    let config = create_topics_request::CreatableTopicConfig {
        name: "retention.ms".into(),
        value: Some(",".repeat(32_000).into()),
        ..Default::default()
    };
    let topic = |it| CreatableTopic {
        name: format!("t{it}").into(),
        num_partitions: 1,
        replication_factor: 1,
        configs: vec![config.clone()],
        ..Default::default()
    };
    for (count, error) in [(2, "INVALID_CONFIG"), (140, "POLICY_VIOLATION")] {
        let topics = (0..count).map(topic).collect();
        let request = CreateTopicsRequest { topics, validate_only: true, ..Default::default() };
        let (response, _) =
            Desk::at(30).decide(|env, draft, context| create_topics(env, draft, context, &request));
        assert_eq!(name(response.topics[0].error_code), error);
    }
}

fn configure_groups(names: impl Iterator<Item = String>, settings: usize) -> ControllerRequest {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let config = AlterableConfig {
        name: "consumer.session.timeout.ms".into(),
        value: Some("50000".into()),
        ..Default::default()
    };
    let resources = names.map(|name| AlterConfigsResource {
        resource_type: 32,
        resource_name: name.into(),
        configs: vec![config.clone(); settings],
        ..Default::default()
    });
    IncrementalAlterConfigsRequest { resources: resources.collect(), ..Default::default() }.into()
}

fn long_name(number: usize) -> String {
    format!("{number:x>32000}")
}

#[test]
fn long_name_counts_for_each_of_its_settings() {
    for (settings, error) in [(100, ErrorCode::None), (200, ErrorCode::PolicyViolation)] {
        let response = World::active(30).ask(configure_groups((0..1).map(long_name), settings));
        assert!(response.error_codes().contains(&error.code()), "{settings}");
    }
}

#[test]
fn users_wait_while_too_many_bytes_are_uncommitted() {
    let mut world = World::active(30);
    // Each request writes 3.2 MB.
    let request = |at: usize| configure_groups((at * 100..at * 100 + 100).map(long_name), 1);
    let tokens: Vec<_> = (0..12).map(|at| world.send(request(at))).collect();
    let refused: Vec<_> = tokens.iter().filter_map(|it| world.answers.remove(it)).collect();
    assert_eq!(refused.len(), 1, "the others wait for their commit");
    assert!(refused[0].error_codes().contains(&ErrorCode::RequestTimedOut.code()));
    world.commit();
    assert_eq!(world.controller.uncommitted_bytes(), 0);
    assert!(world.ask(request(12)).error_codes().iter().all(|it| *it == 0));
}

#[test]
fn configurations_cannot_fill_the_memory() {
    let mut config = world::config(30);
    config.settings.group_configs_max_bytes = 100_000;
    let mut world = World::active_with(config);
    let mut ask = |request| world.ask(request).error_codes();
    let (none, full) = (ErrorCode::None.code(), ErrorCode::PolicyViolation.code());
    assert_eq!(ask(configure_groups((0..4).map(long_name), 1)), [none, none, none, full]);
    let resources = vec![alter_configs_request::AlterConfigsResource {
        resource_type: 32,
        resource_name: long_name(0).into(),
        ..Default::default()
    }];
    assert_eq!(ask(AlterConfigsRequest { resources, ..Default::default() }.into()), [none]);
    assert_eq!(ask(configure_groups((2..5).map(long_name), 1)), [none, none, full]);
}

/// A request of 430 kB had a response of 100 MB.
#[test]
fn long_unknown_name_is_not_repeated_for_each_partition() {
    let (mut world, long) = (World::active(30), KStr::from("🙂".repeat(8_000)));
    let topic = TopicPartitions { topic: long.clone(), partitions: vec![0], ..Default::default() };
    let elect = ElectLeadersRequest { topic_partitions: Some(vec![topic]), ..Default::default() };
    let AnyResponse::ElectLeaders(elected) = world.ask(elect.into()) else {
        panic!("another response")
    };
    let partitions = vec![ReassignablePartition::default()];
    let topics = vec![ReassignableTopic { name: long, partitions, ..Default::default() }];
    let reassign = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    let AnyResponse::AlterPartitionReassignments(moved) = world.ask(reassign.into()) else {
        panic!("another response")
    };
    for message in [
        &elected.replica_election_results[0].partition_result[0].error_message,
        &moved.responses[0].partitions[0].error_message,
    ] {
        let length = message.as_ref().map_or(0, |it| it.len());
        assert!((250..300).contains(&length), "{message:?}");
    }
}

/// A password of 45 MB was hashed on the core thread, and the followers replaced the leader.
#[test]
fn bytes_of_a_users_request_are_limited() {
    for (body_bytes, error) in
        [(8 << 20, ErrorCode::None), ((8 << 20) + 1, ErrorCode::PolicyViolation)]
    {
        let mut world = World::active(30);
        let request = configure_groups(std::iter::once("group".to_owned()), 1);
        let context = RequestContext { body_bytes, ..RequestContext::internal(1) };
        world.step(Event::Request { token: 1_000, context, request });
        world.commit();
        assert_eq!(world.answers[&1_000].error_codes(), [error.code()]);
    }
}

fn validate_topics(desk: &mut Desk, count: usize, num_partitions: i32) -> &'static str {
    let topic = |at| CreatableTopic {
        name: format!("t{at}").into(),
        num_partitions,
        replication_factor: 1,
        ..Default::default()
    };
    let topics = (0..count).map(topic).collect();
    let request = CreateTopicsRequest { topics, validate_only: true, ..Default::default() };
    let (response, _) =
        desk.decide(|env, draft, context| create_topics(env, draft, context, &request));
    name(response.topics[0].error_code)
}

/// Each topic was placed among all brokers, and each partition among all racks, whatever their numbers were.
#[test]
fn work_of_placement_is_limited() {
    let mut desk = Desk::at(30);
    for broker_id in 100..600 {
        let rack = Some(format!("rack{}", broker_id % 250).into());
        desk.apply(RegisterBrokerRecord { broker_id, rack, fenced: false, ..Default::default() });
    }
    assert_eq!(validate_topics(&mut desk, 100, 1), "NONE");
    assert_eq!(validate_topics(&mut desk, 2_000, 1), "POLICY_VIOLATION");
    assert_eq!(validate_topics(&mut desk, 1, 5_000), "POLICY_VIOLATION");
    let topics = vec![CreatePartitionsTopic {
        name: "foo".into(),
        count: 5_000,
        assignments: None,
        ..Default::default()
    }];
    let request = CreatePartitionsRequest { topics, ..Default::default() };
    let (response, _) =
        desk.decide(|env, draft, context| create_partitions(env, draft, context, &request));
    assert_eq!(name(response.results[0].error_code), "POLICY_VIOLATION");
}

/// For each topic, each directory of each broker was compared with all cordoned ones. This test took minutes.
#[test]
#[expect(clippy::disallowed_types, reason = "this test measures time")]
fn cordoned_directories_do_not_slow_down_placement() {
    let mut desk = Desk::at(30);
    for broker_id in 100..150 {
        let log_dirs: Vec<Uuid> =
            (0..1_024).map(|it| Uuid::from_u128(broker_id as u128 * 10_000 + it)).collect();
        let cordoned_log_dirs = Some(log_dirs[..1_023].to_vec());
        desk.apply(RegisterBrokerRecord {
            broker_id,
            fenced: false,
            log_dirs,
            cordoned_log_dirs,
            ..Default::default()
        });
    }
    let began = std::time::Instant::now();
    assert_eq!(validate_topics(&mut desk, 500, 1), "NONE");
    assert!(began.elapsed().as_secs() < 10, "{:?}", began.elapsed());
}

/// Sorting them took longer than everything else that a user without permissions could cause.
#[test]
fn names_of_an_oversized_request_are_not_sorted() {
    let deletion = |it| alter_user_scram_credentials_request::ScramCredentialDeletion {
        name: format!("user{it}").into(),
        ..Default::default()
    };
    let deletions = (0..=10_000).rev().map(deletion).collect();
    let request = AlterUserScramCredentialsRequest { deletions, ..Default::default() };
    let AnyResponse::AlterUserScramCredentials(response) = World::active(30).ask(request.into())
    else {
        panic!("another response")
    };
    let first = &response.results[0];
    assert_eq!((first.user.as_str(), name(first.error_code)), ("user10000", "POLICY_VIOLATION"));
}

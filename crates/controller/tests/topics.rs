//! CreateTopics, DeleteTopics and CreatePartitions. The rows of errors are in the order in which Kafka checks them.
//! `kafka_decisions.rs` compares random stories with Kafka's decisions.

use crate::desk::{Desk, config, name};
use quorate_base::{NodeId, Uuid};
use quorate_controller::MutationQuotas;
use quorate_controller::decide::{partitions, topics};
use quorate_metadata::{StandardAcl, Str};
use quorate_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use quorate_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use quorate_protocol::messages::delete_topics_request::DeleteTopicState;
use quorate_protocol::messages::*;
use quorate_protocol::records::client_quota_record::EntityData;
use quorate_protocol::records::{
    BrokerRegistrationChangeRecord, ClientQuotaRecord, RegisterBrokerRecord,
};
use quorate_protocol::{KStr, MetadataRecord};

/// Brokers 1 to 3 are live, 4 is fenced, 5 in controlled shutdown; broker 7 of the desk is fenced too.
fn desk() -> Desk {
    let mut desk = Desk::at(30);
    for (id, fenced, leaving) in [
        (1, false, false),
        (2, false, false),
        (3, false, false),
        (4, true, false),
        (5, false, true),
    ] {
        desk.apply(RegisterBrokerRecord {
            broker_id: id,
            broker_epoch: i64::from(id),
            incarnation_id: Uuid::from_u128(1000 + id as u128),
            fenced,
            in_controlled_shutdown: leaving,
            log_dirs: vec![Uuid::from_u128(2000 + id as u128)],
            ..Default::default()
        });
    }
    desk.context.api_version = 7;
    desk
}

fn topic(name: &str, partitions: i32, replication_factor: i16) -> CreatableTopic {
    CreatableTopic {
        name: KStr::from(name),
        num_partitions: partitions,
        replication_factor,
        ..Default::default()
    }
}

fn by_hand(name: &str, replicas: &[&[NodeId]]) -> CreatableTopic {
    let assignment = |(i, replicas): (i32, &&[NodeId])| CreatableReplicaAssignment {
        partition_index: i,
        broker_ids: NodeId::numbers(replicas),
        ..Default::default()
    };
    CreatableTopic {
        assignments: (0..).zip(replicas).map(assignment).collect(),
        ..topic(name, -1, -1)
    }
}

fn setting(name: &str, value: Option<&str>) -> CreatableTopicConfig {
    let value = value.map(KStr::from);
    CreatableTopicConfig { name: KStr::from(name), value, ..Default::default() }
}

fn with_config(mut topic: CreatableTopic, name: &str, value: Option<&str>) -> CreatableTopic {
    topic.configs.push(setting(name, value));
    topic
}

fn create(
    desk: &mut Desk,
    topics: Vec<CreatableTopic>,
) -> (CreateTopicsResponse, Vec<MetadataRecord>) {
    let request = CreateTopicsRequest { topics, ..Default::default() };
    desk.decide(|env, draft, context| topics::create_topics(env, draft, context, &request))
}

fn created(response: &CreateTopicsResponse) -> Vec<(String, &'static str)> {
    response.topics.iter().map(|it| (it.name.to_string(), name(it.error_code))).collect()
}

#[test]
fn invalid_creations_are_rejected() {
    let long = "x".repeat(250);
    let shifted = {
        let mut topic = by_hand("t", &[&[NodeId(1)], &[NodeId(2)]]);
        topic.assignments[1].partition_index = 2;
        topic
    };
    let twice = {
        let mut topic = by_hand("t", &[&[NodeId(1)], &[NodeId(2)]]);
        topic.assignments[1].partition_index = 0;
        topic
    };
    let assigned_with_factor =
        CreatableTopic { replication_factor: 1, ..by_hand("t", &[&[NodeId(1)]]) };
    let assigned_with_count = CreatableTopic { num_partitions: 1, ..by_hand("t", &[&[NodeId(1)]]) };
    let rows = [
        (topic("foo", 0, 0), "TOPIC_ALREADY_EXISTS"),
        (topic("", 0, 0), "INVALID_TOPIC_EXCEPTION"),
        (topic(".", 0, 0), "INVALID_TOPIC_EXCEPTION"),
        (topic("..", 0, 0), "INVALID_TOPIC_EXCEPTION"),
        (topic("a b", 0, 0), "INVALID_TOPIC_EXCEPTION"),
        (topic("ä", 0, 0), "INVALID_TOPIC_EXCEPTION"),
        (topic(&long, 0, 0), "INVALID_TOPIC_EXCEPTION"),
        (topic("__cluster_metadata", 0, 0), "INVALID_REQUEST"),
        (with_config(topic("t", 0, 0), "retention.ms", None), "INVALID_CONFIG"),
        (with_config(topic("t", 0, 0), "no.such.setting", Some("1")), "INVALID_CONFIG"),
        (with_config(topic("t", 0, 0), "retention.ms", Some("soon")), "INVALID_CONFIG"),
        (assigned_with_factor, "INVALID_REQUEST"),
        (assigned_with_count, "INVALID_REQUEST"),
        (by_hand("t", &[&[]]), "INVALID_REPLICA_ASSIGNMENT"),
        (by_hand("t", &[&[NodeId(1), NodeId(99)]]), "INVALID_REPLICA_ASSIGNMENT"),
        (by_hand("t", &[&[NodeId(1), NodeId(1)]]), "INVALID_REPLICA_ASSIGNMENT"),
        (by_hand("t", &[&[NodeId(1), NodeId(2)], &[NodeId(1)]]), "INVALID_REPLICA_ASSIGNMENT"),
        (by_hand("t", &[&[NodeId(1)], &[NodeId(4)]]), "INVALID_REPLICA_ASSIGNMENT"),
        (by_hand("t", &[&[NodeId(4), NodeId(5)]]), "INVALID_REPLICA_ASSIGNMENT"),
        (twice, "INVALID_REPLICA_ASSIGNMENT"),
        (shifted, "INVALID_REPLICA_ASSIGNMENT"),
        (topic("t", 0, 0), "INVALID_REPLICATION_FACTOR"),
        (topic("t", 0, -2), "INVALID_REPLICATION_FACTOR"),
        (topic("t", 0, 1), "INVALID_PARTITIONS"),
        (topic("t", -2, 1), "INVALID_PARTITIONS"),
        (topic("t", 1, 7), "INVALID_REPLICATION_FACTOR"),
        // On all registered brokers, including the one in controlled shutdown.
        (topic("t", 1, 6), "NONE"),
        (by_hand("t2", &[&[NodeId(4), NodeId(1), NodeId(5)]]), "NONE"),
    ];
    let mut desk = desk();
    for (topic, expected) in rows {
        let about = format!("{topic:?}");
        let (response, records) = create(&mut desk, vec![topic]);
        assert_eq!(name(response.topics[0].error_code), expected, "{about}");
        assert_eq!(records.is_empty(), expected != "NONE", "{about}: {records:?}");
        match (expected, response.topics[0].error_message.as_deref()) {
            ("NONE", text) => assert_eq!(text, None, "{about}"),
            ("TOPIC_AUTHORIZATION_FAILED", text) => assert_eq!(text, Some(""), "as in Kafka"),
            (_, text) => assert!(text.is_some_and(|it| !it.is_empty()), "{about}"),
        }
    }
}

#[test]
fn test_create_topics() {
    let mut desk = desk();
    let requested = with_config(
        by_hand("t", &[&[NodeId(3), NodeId(4), NodeId(1)], &[NodeId(1), NodeId(2), NodeId(3)]]),
        "retention.ms",
        Some("5"),
    );
    let (response, records) = create(&mut desk, vec![requested]);
    let [result] = response.topics.as_slice() else { panic!("one topic: {response:?}") };
    assert_eq!((result.num_partitions, result.replication_factor), (2, 3));
    let shown = result.configs.as_ref().expect("may be described");
    let retention = shown.iter().find(|it| it.name == "retention.ms").expect("is a topic's");
    assert_eq!(retention.value.as_deref(), Some("5"));
    assert_eq!(retention.config_source, 1);
    let names: Vec<&str> = shown.iter().map(|it| it.name.as_str()).collect();
    assert!(names.is_sorted() && names.len() > 30, "{names:?}");

    let [MetadataRecord::Topic(it), MetadataRecord::Config(setting), rest @ ..] =
        records.as_slice()
    else {
        panic!("topic, settings, partitions: {records:?}")
    };
    assert_eq!(it.topic_id, result.topic_id);
    assert_eq!((setting.resource_type, setting.name.as_str()), (2, "retention.ms"));
    let [MetadataRecord::Partition(first), MetadataRecord::Partition(second)] = rest else {
        panic!("two partitions: {rest:?}")
    };
    assert_eq!((&first.replicas, &first.isr, first.leader), (&vec![3, 4, 1], &vec![3, 1], 3));
    let directories: Vec<Uuid> = [2003, 2004, 2001].map(Uuid::from_u128).to_vec();
    assert_eq!(first.directories, directories);
    assert_eq!((second.partition_id, second.leader), (1, 1));
    assert_eq!((second.leader_epoch, second.partition_epoch), (0, 0));
}

#[test]
fn missing_topic_values_come_from_the_file() {
    let mut desk = desk();
    desk.config.settings.num_partitions = 4;
    desk.config.settings.default_replication_factor = 3;
    let (response, _) = create(&mut desk, vec![topic("t", -1, -1)]);
    assert_eq!((response.topics[0].num_partitions, response.topics[0].replication_factor), (4, 3));
}

#[test]
fn test_create_topics_with_validate_only_flag() {
    let mut desk = desk();
    let request = CreateTopicsRequest {
        topics: vec![topic("t", 1, 1), topic("foo", 1, 1)],
        validate_only: true,
        ..Default::default()
    };
    let (response, records) =
        desk.decide(|env, draft, context| topics::create_topics(env, draft, context, &request));
    let expected = [("t".to_owned(), "NONE"), ("foo".to_owned(), "TOPIC_ALREADY_EXISTS")];
    assert_eq!(created(&response), expected);
    assert!(records.is_empty());
    assert!(desk.image.topics.by_name("t").is_none());
}

#[test]
fn duplicate_topics_are_rejected_and_others_created() {
    let mut desk = desk();
    let requested = vec![topic("a", 1, 1), topic("b", 1, 1), topic("a", 2, 1), topic("a", 3, 1)];
    let (response, _) = create(&mut desk, requested);
    let expected = [("b".to_owned(), "NONE"), ("a".to_owned(), "INVALID_REQUEST")];
    assert_eq!(created(&response), expected);
}

#[test]
fn test_topic_name_collision() {
    let mut desk = desk();
    let many = "a.b_c.d_e.f_g.h_i";
    create(&mut desk, vec![topic("x.y", 1, 1), topic(many, 1, 1), topic("plain", 1, 1)]);
    for (other, collides) in [
        ("x_y", true),
        ("x.z", false),
        ("x.yz", false),
        ("a_b.c_d.e_f.g_h.i", true),
        ("a_b.c_d.e_f.g_h.j", false),
        ("plain.", false),
    ] {
        let (response, _) = create(&mut desk, vec![topic(other, 1, 1)]);
        let expected = if collides { "INVALID_TOPIC_EXCEPTION" } else { "NONE" };
        assert_eq!(name(response.topics[0].error_code), expected, "{other}");
    }
    // Two new topics in one request may collide, as in Kafka.
    let (response, _) = create(&mut desk, vec![topic("m.n", 1, 1), topic("m_n", 1, 1)]);
    assert!(response.topics.iter().all(|it| it.error_code == 0), "{response:?}");
}

#[test]
fn oversized_creation_is_rejected_as_a_whole() {
    let mut desk = desk();
    for requested in [
        vec![topic("a", 10_001, 1)],
        vec![topic("a", 10_000, 1), topic("b", -1, 1)],
        vec![topic("a", i32::MAX, 1), topic("b", i32::MAX, 1)],
        // 10,000 partitions are allowed, but the topic's own record makes it 10,001 records.
        vec![topic("a", 10_000, 1)],
    ] {
        let (response, records) = create(&mut desk, requested);
        let refused = response.topics.iter().all(|it| name(it.error_code) == "POLICY_VIOLATION");
        assert!(refused && records.is_empty(), "{:?}", created(&response));
    }
    let (response, records) = create(&mut desk, vec![topic("a", 9_999, 1)]);
    assert_eq!((name(response.topics[0].error_code), records.len()), ("NONE", 10_000));
}

#[test]
fn rejected_topic_writes_no_records() {
    let mut desk = desk();
    let bad =
        with_config(by_hand("bad", &[&[NodeId(1)], &[NodeId(99)]]), "retention.ms", Some("5"));
    let (_, records) = create(&mut desk, vec![bad, by_hand("good", &[&[NodeId(1)]])]);
    assert_eq!(records.len(), 2, "{records:?}");
    assert!(desk.image.topics.by_name("bad").is_none());
}

#[test]
fn topic_needs_a_live_broker() {
    let mut desk = Desk::at(30);
    let (response, _) = create(&mut desk, vec![topic("t", 1, 1)]);
    let [result] = response.topics.as_slice() else { panic!("one topic") };
    assert_eq!(name(result.error_code), "INVALID_REPLICATION_FACTOR");
    let text = result.error_message.as_deref().expect("says why");
    assert!(text.contains("fenced"), "{text}");
}

/// Name, id and error of a topic in the response.
type Deleted = (Option<String>, Uuid, &'static str);

fn delete(desk: &mut Desk, topics: Vec<DeleteTopicState>, names: &[&str]) -> (Vec<Deleted>, usize) {
    let topic_names = names.iter().map(|it| KStr::from(*it)).collect();
    let request = DeleteTopicsRequest { topics, topic_names, ..Default::default() };
    let (response, records) =
        desk.decide(|env, draft, context| topics::delete_topics(env, draft, context, &request));
    let show = |it: &delete_topics_response::DeletableTopicResult| {
        (it.name.as_ref().map(|it| it.to_string()), it.topic_id, name(it.error_code))
    };
    (response.responses.iter().map(show).collect(), records.len())
}

fn state(name: Option<&str>, id: Uuid) -> DeleteTopicState {
    DeleteTopicState { name: name.map(KStr::from), topic_id: id, ..Default::default() }
}

#[test]
fn test_delete_topics() {
    let mut desk = desk();
    create(&mut desk, vec![topic("a", 1, 1), topic("b", 1, 1), topic("c", 1, 1), topic("d", 1, 1)]);
    let id = |desk: &Desk, name: &str| desk.image.topics.by_name(name).expect("exists").id;
    let (a, b, c) = (id(&desk, "a"), id(&desk, "b"), id(&desk, "c"));
    let unknown = Uuid::from_u128(999);
    let (mut responses, records) = delete(
        &mut desk,
        vec![
            state(Some("a"), Uuid::ZERO),
            state(None, b),
            state(None, unknown),
            state(None, Uuid::ZERO),
            state(Some("d"), c),
            state(None, c),
            state(Some("c"), Uuid::ZERO),
            state(Some("none"), Uuid::ZERO),
            state(Some("twice"), Uuid::ZERO),
            state(Some("twice"), Uuid::ZERO),
        ],
        &[],
    );
    responses.sort();
    let text = |it: &str| Some(it.to_owned());
    let mut expected = vec![
        (text("a"), a, "NONE"),
        (text("b"), b, "NONE"),
        (None, unknown, "UNKNOWN_TOPIC_ID"),
        (None, Uuid::ZERO, "INVALID_REQUEST"),
        (text("d"), c, "INVALID_REQUEST"),
        (text("c"), c, "INVALID_REQUEST"),
        (text("none"), Uuid::ZERO, "UNKNOWN_TOPIC_OR_PARTITION"),
        (text("twice"), Uuid::ZERO, "INVALID_REQUEST"),
    ];
    expected.sort();
    assert_eq!(responses, expected);
    assert_eq!(records, 2);
    assert!(desk.image.topics.by_id(b).is_none());
    // Old versions have topics in another field.
    desk.context.api_version = 5;
    let (responses, records) = delete(&mut desk, vec![], &["c"]);
    assert_eq!((responses, records), (vec![(text("c"), c, "NONE")], 1));
}

#[test]
fn deletion_can_be_disabled_in_the_file() {
    let mut desk = desk();
    desk.set_file("delete.topic.enable", "false");
    for (version, expected) in [(2, "INVALID_REQUEST"), (3, "TOPIC_DELETION_DISABLED")] {
        desk.context.api_version = version;
        let (responses, records) = delete(&mut desk, vec![], &["foo"]);
        assert_eq!((responses[0].2, records), (expected, 0));
    }
}

fn more(name: &str, count: i32, replicas: Option<&[&[NodeId]]>) -> CreatePartitionsTopic {
    let assignment = |replicas: &&[NodeId]| CreatePartitionsAssignment {
        broker_ids: NodeId::numbers(replicas),
        ..Default::default()
    };
    let assignments = replicas.map(|it| it.iter().map(assignment).collect());
    CreatePartitionsTopic { name: KStr::from(name), count, assignments, ..Default::default() }
}

fn add(
    desk: &mut Desk,
    topics: Vec<CreatePartitionsTopic>,
    validate_only: bool,
) -> (Vec<(String, &'static str)>, Vec<MetadataRecord>) {
    let request = CreatePartitionsRequest { topics, validate_only, ..Default::default() };
    let (response, records) = desk
        .decide(|env, draft, context| partitions::create_partitions(env, draft, context, &request));
    let show = |it: &create_partitions_response::CreatePartitionsTopicResult| {
        (it.name.to_string(), name(it.error_code))
    };
    (response.results.iter().map(show).collect(), records)
}

#[test]
fn invalid_partition_additions_are_rejected() {
    let mut desk = desk();
    create(&mut desk, vec![by_hand("t", &[&[NodeId(1), NodeId(2)], &[NodeId(2), NodeId(1)]])]);
    let rows = [
        (more("none", 3, None), "UNKNOWN_TOPIC_OR_PARTITION"),
        (more("t", 2, Some(&[])), "INVALID_PARTITIONS"),
        (more("t", 1, Some(&[])), "INVALID_PARTITIONS"),
        (more("t", -1, None), "INVALID_PARTITIONS"),
        (more("t", 4, Some(&[&[1, 99].map(NodeId)])), "INVALID_REPLICA_ASSIGNMENT"),
        (more("t", 3, Some(&[&[]])), "INVALID_REPLICA_ASSIGNMENT"),
        (more("t", 3, Some(&[&[1, 99].map(NodeId)])), "INVALID_REPLICA_ASSIGNMENT"),
        (more("t", 3, Some(&[&[1, 1].map(NodeId)])), "INVALID_REPLICA_ASSIGNMENT"),
        (more("t", 3, Some(&[&[NodeId(1)]])), "INVALID_REPLICA_ASSIGNMENT"),
        (more("t", 3, Some(&[&[4, 5].map(NodeId)])), "INVALID_REPLICA_ASSIGNMENT"),
        (more("t", 3, Some(&[&[4, 1].map(NodeId)])), "NONE"),
        (more("t", 5, None), "NONE"),
    ];
    for (topic, expected) in rows {
        let about = format!("{topic:?}");
        let (results, records) = add(&mut desk, vec![topic], false);
        assert_eq!(results[0].1, expected, "{about}");
        assert_eq!(records.is_empty(), expected != "NONE", "{about}");
    }
    let partitions = desk.image.topics.by_name("t").expect("exists").partition_count;
    assert_eq!(partitions, 5);
}

#[test]
fn test_create_partitions() {
    let mut desk = desk();
    create(
        &mut desk,
        vec![by_hand("t", &[&[NodeId(1), NodeId(2)]]), by_hand("u", &[&[NodeId(1)]])],
    );
    let requested =
        vec![more("t", 2, Some(&[&[4, 3].map(NodeId)])), more("u", 2, None), more("u", 3, None)];
    let (results, records) = add(&mut desk, requested.clone(), true);
    let expected = [("u".to_owned(), "INVALID_REQUEST"), ("t".to_owned(), "NONE")];
    assert_eq!(results, expected);
    assert!(records.is_empty(), "only validated");
    let (_, records) = add(&mut desk, requested, false);
    let [MetadataRecord::Partition(it)] = records.as_slice() else { panic!("{records:?}") };
    assert_eq!((it.partition_id, &it.replicas, &it.isr), (1, &vec![4, 3], &vec![3]));
    assert_eq!(it.leader, 3);
}

#[test]
fn added_partition_has_a_later_epoch_than_one_that_a_recovery_dropped() {
    let raised = quorate_base::Attempt::from_number(1_800_000_000).raise_leader_epoch(0, 1_000);
    for (leader_epoch, expected) in [(7, 0), (raised, raised)] {
        let mut desk = desk();
        create(&mut desk, vec![by_hand("t", &[&[NodeId(1)]])]);
        let topic_id = desk.image.topics.by_name("t").expect("it was created").id;
        let first = desk.image.topics.partition(topic_id, 0).expect("it was created").to_state();
        let first = quorate_metadata::PartitionState { leader_epoch, ..first };
        let first = quorate_metadata::Partition::new(first).expect("it is valid");
        desk.apply(first.to_record(topic_id, 0, desk.image.metadata_version()));
        let (_, records) = add(&mut desk, vec![more("t", 2, None)], false);
        let [MetadataRecord::Partition(it)] = records.as_slice() else { panic!("{records:?}") };
        assert_eq!(it.leader_epoch, expected);
    }
}

#[test]
fn too_many_new_partitions_fail_the_request() {
    let mut desk = desk();
    create(&mut desk, vec![by_hand("t", &[&[NodeId(1)]]), by_hand("u", &[&[NodeId(1)]])]);
    let requested = vec![more("t", 5_002, None), more("u", 5_001, None)];
    let (results, records) = add(&mut desk, requested, false);
    assert!(results.iter().all(|it| it.1 == "POLICY_VIOLATION"), "{results:?}");
    assert!(records.is_empty());
    let (results, records) = add(&mut desk, vec![more("t", i32::MAX, None)], false);
    assert_eq!((results[0].1, records.len()), ("POLICY_VIOLATION", 0));
}

/// Invalid requests get their error and use no quota. Valid ones have to wait.
#[test]
fn assignment_count_is_checked_before_quota() {
    let mut desk = desk();
    create(&mut desk, vec![by_hand("t", &[&[NodeId(1)]])]);
    desk.apply(ClientQuotaRecord {
        entity: vec![EntityData {
            entity_type: KStr::from("user"),
            entity_name: None,
            ..Default::default()
        }],
        key: KStr::from("controller_mutation_rate"),
        value: 1.0,
        ..Default::default()
    });
    let (limits, context) = (desk.image.client_quotas.clone(), desk.context.clone());
    let mut quotas = MutationQuotas::new(desk.config.settings.mutation_burst);
    let mut limit = quotas.limit(&limits, &context, 0, desk.now.time);
    limit.record(1_000).expect("the last one may overdraw it");
    let mut ask = |topic| {
        let request = CreatePartitionsRequest { topics: vec![topic], ..Default::default() };
        let (response, _) = desk.decide(|env, draft, context| {
            partitions::create_partitions_within(env, draft, context, &request, &mut limit)
        });
        name(response.results[0].error_code)
    };
    assert_eq!(ask(more("t", 3, Some(&[&[NodeId(1)]]))), "INVALID_REPLICA_ASSIGNMENT");
    assert_eq!(ask(more("t", 1, None)), "INVALID_PARTITIONS");
    assert_eq!(ask(more("t", 2, Some(&[&[NodeId(99)]]))), "THROTTLING_QUOTA_EXCEEDED");
}

/// KIP-1066: manual assignments cannot use it either, while all directories of the broker are cordoned.
#[test]
fn fully_cordoned_broker_gets_no_replicas() {
    let mut desk = desk();
    let cordon = |desk: &mut Desk, directories: Vec<Uuid>| {
        desk.apply(BrokerRegistrationChangeRecord {
            broker_id: 2,
            broker_epoch: 2,
            cordoned_log_dirs: Some(directories),
            ..Default::default()
        });
    };
    cordon(&mut desk, vec![Uuid::from_u128(2002)]);
    let (response, _) = create(&mut desk, vec![by_hand("t", &[&[NodeId(1), NodeId(2)]])]);
    assert_eq!(created(&response), [("t".to_owned(), "INVALID_REPLICA_ASSIGNMENT")]);
    cordon(&mut desk, vec![Uuid::from_u128(9)]);
    let (response, _) = create(&mut desk, vec![by_hand("t", &[&[NodeId(1), NodeId(2)]])]);
    assert_eq!(created(&response), [("t".to_owned(), "NONE")]);
}

/// KIP-858: a broker that is older than directory ids, one with several directories, one with a single directory.
#[test]
fn new_replica_gets_the_only_directory() {
    let mut desk = Desk::at(30);
    let lists: [&[u128]; 3] = [&[], &[2001], &[2002, 2003]];
    for (id, log_dirs) in (0..).zip(lists) {
        desk.apply(RegisterBrokerRecord {
            broker_id: id,
            fenced: false,
            log_dirs: log_dirs.iter().copied().map(Uuid::from_u128).collect(),
            ..Default::default()
        });
    }
    let (_, records) = create(&mut desk, vec![by_hand("t", &[&[NodeId(0), NodeId(1), NodeId(2)]])]);
    let Some(MetadataRecord::Partition(it)) = records.last() else { panic!("{records:?}") };
    assert_eq!(it.directories, [Uuid::DIR_MIGRATING, Uuid::from_u128(2001), Uuid::DIR_UNASSIGNED]);
}

#[test]
fn topic_operations_need_permissions() {
    let mut desk = Desk::guarded(30, false);
    desk.ask_as("nobody");
    let (response, _) = create(&mut desk, vec![topic("t", 1, 1)]);
    assert_eq!(created(&response), [("t".to_owned(), "TOPIC_AUTHORIZATION_FAILED")]);
    let (results, _) = add(&mut desk, vec![more("foo", 2, None)], false);
    assert_eq!(results, [("foo".to_owned(), "TOPIC_AUTHORIZATION_FAILED")]);
    // Kafka's response shows that the topic exists, but not its name.
    let (responses, _) = delete(&mut desk, vec![state(None, Uuid::from_u128(0xf00))], &[]);
    assert_eq!(responses[0].2, "TOPIC_AUTHORIZATION_FAILED");
    let (responses, _) = delete(&mut desk, vec![state(Some("foo"), Uuid::ZERO)], &[]);
    assert_eq!(responses[0].2, "TOPIC_AUTHORIZATION_FAILED");
}

#[test]
fn cluster_delete_permission_covers_all_topics() {
    let delete_cluster = StandardAcl {
        id: Uuid::from_u128(1),
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        pattern_type: 3,
        principal: "User:nobody".into(),
        host: "*".into(),
        operation: 6,
        permission_type: 3,
    };
    for topic in [state(None, Uuid::from_u128(0xf00)), state(Some("foo"), Uuid::ZERO)] {
        let mut desk = Desk::guarded(30, false);
        desk.ask_as("nobody");
        desk.apply(delete_cluster.to_record());
        let (responses, _) = delete(&mut desk, vec![topic], &[]);
        assert_eq!(responses[0].2, "NONE");
    }
}

#[test]
fn effective_min_isr_comes_from_most_specific_level() {
    use quorate_controller::cluster_view::ClusterView;
    let mut desk = desk();
    create(
        &mut desk,
        vec![by_hand("t", &[&[NodeId(1), NodeId(2), NodeId(3)]]), by_hand("u", &[&[NodeId(1)]])],
    );
    let rules = |desk: &Desk, topic: &str| {
        let view = ClusterView::new(&desk.image, &desk.config);
        view.topic_rules(desk.image.topics.by_name(topic).expect("exists"))
    };
    desk.config.settings.min_insync_replicas = 2;
    assert_eq!(rules(&desk, "t").min_isr, 2);
    assert_eq!(rules(&desk, "u").min_isr, 1, "never above the number of replicas");
    desk.apply(config(4, "", "min.insync.replicas", Some("3")));
    assert_eq!(rules(&desk, "t").min_isr, 3);
    desk.apply(config(4, "1", "min.insync.replicas", Some("2")));
    assert_eq!(rules(&desk, "t").min_isr, 2);
    desk.apply(config(2, "t", "min.insync.replicas", Some("1")));
    assert_eq!(rules(&desk, "t").min_isr, 1);
    assert!(!rules(&desk, "t").unclean_election);
    desk.apply(config(4, "", "unclean.leader.election.enable", Some("TRUE")));
    assert!(rules(&desk, "t").unclean_election);
    desk.config.static_settings.insert(Str::from("min.insync.replicas"), Str::from("9"));
    assert_eq!(rules(&desk, "t").min_isr, 1, "the topic's own value has priority");
}

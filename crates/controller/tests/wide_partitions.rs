//! Topics that make the work for each partition expensive: by their number of replicas, or by padded settings.

use crate::world::{World, error};
use quorate_base::{NodeId, Uuid};
use quorate_controller::decide::reassign::list_partition_reassignments;
use quorate_protocol::messages::*;
use quorate_protocol::records::{PartitionChangeRecord, RemoveTopicRecord};
use quorate_protocol::{AnyResponse, ErrorCode};

/// 200 partitions on 160 brokers, so each weighs 100. Returns the topic's id and the epoch of broker 100.
fn with_wide_topic() -> (World, Uuid, i64) {
    let mut world = World::active(30);
    let epochs = Vec::from_iter((100..260).map(|id| world.bring_up(id)));
    let topic = create_topics_request::CreatableTopic {
        name: "wide".into(),
        num_partitions: 200,
        replication_factor: 160,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let AnyResponse::CreateTopics(response) = world.ask(request.into()) else { panic!() };
    assert_eq!(error(response.topics[0].error_code), ErrorCode::None);
    world.take_records();
    (world, response.topics[0].topic_id, epochs[0])
}

fn fence(world: &mut World, broker_epoch: i64) {
    let fence = BrokerHeartbeatRequest {
        broker_id: 100,
        broker_epoch,
        want_fence: true,
        ..Default::default()
    };
    world.send(fence.into());
}

#[test]
fn few_wide_partitions_are_changed_in_steps() {
    let (mut world, topic_id, broker_epoch) = with_wide_topic();
    fence(&mut world, broker_epoch);
    let mut changed = 0;
    while changed < 200 {
        let step = world.take_records().len();
        assert!(step <= 26, "{step} records");
        changed += step;
        world.commit();
        world.timeout();
    }
    assert!(!world.partition("wide").isr().contains(&NodeId(100)));
    let mut image = world.controller.committed().clone();
    assert_eq!([1, 2_500, 20_007].map(|it| image.topics.count_within_weight(it)), [1, 25, 207]);
    image.apply(&RemoveTopicRecord { topic_id, ..Default::default() }.into()).expect("it exists");
    assert_eq!(image.topics.count_within_weight(2_500), 2_500);
}

#[test]
fn reports_of_brokers_count_the_replicas() {
    use assign_replicas_to_dirs_request::{DirectoryData, TopicData};
    let (mut world, topic_id, broker_epoch) = with_wide_topic();
    let partitions = vec![Default::default(); 500];
    let topics = vec![TopicData { topic_id, partitions, ..Default::default() }];
    let directories = vec![DirectoryData { topics, ..Default::default() }];
    let request = AssignReplicasToDirsRequest {
        broker_id: 100,
        broker_epoch,
        directories,
        ..Default::default()
    };
    let AnyResponse::AssignReplicasToDirs(response) = world.ask(request.into()) else { panic!() };
    assert_eq!(response.directories[0].topics[0].partitions.len(), 100);

    let partitions = vec![Default::default(); 500];
    let topics =
        vec![alter_partition_request::TopicData { topic_id, partitions, ..Default::default() }];
    let request =
        AlterPartitionRequest { broker_id: 100, broker_epoch, topics, ..Default::default() };
    let AnyResponse::AlterPartition(response) = world.ask(request.into()) else { panic!() };
    assert_eq!(response.topics[0].partitions.len(), 100);
}

#[test]
fn report_during_a_fencing_changes_only_the_partitions_that_it_gets_results_for() {
    use alter_partition_request::{PartitionData, TopicData};
    let (mut world, topic_id, broker_epoch) = with_wide_topic();
    fence(&mut world, broker_epoch);
    world.take_records();
    let partitions = (0..200)
        .rev()
        .map(|partition_index| PartitionData { partition_index, ..Default::default() });
    let topics =
        vec![TopicData { topic_id, partitions: partitions.collect(), ..Default::default() }];
    world.send(
        AlterPartitionRequest { broker_id: 100, broker_epoch, topics, ..Default::default() }.into(),
    );
    assert_eq!(world.take_records().len(), 100);
}

#[test]
fn values_that_are_read_for_each_topic_cannot_be_padded() {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let mut world = World::active(30);
    world.bring_up(100);
    world.create_topic("t", &[100]);
    for (resource_type, resource, name) in
        [(2, "t", "min.insync.replicas"), (4, "", "log.retention.ms")]
    {
        for (bytes, expected) in [(128, ErrorCode::None), (129, ErrorCode::InvalidConfig)] {
            let value = Some(format!("{:0>bytes$}", 1).into());
            let configs = vec![AlterableConfig { name: name.into(), value, ..Default::default() }];
            let resource_name = resource.into();
            let resources = vec![AlterConfigsResource {
                resource_type,
                resource_name,
                configs,
                ..Default::default()
            }];
            let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
            let AnyResponse::IncrementalAlterConfigs(response) = world.ask(request.into()) else {
                panic!()
            };
            assert_eq!(error(response.responses[0].error_code), expected, "{name}");
        }
    }
}

#[test]
fn elections_count_the_replicas() {
    let (mut world, topic_id, broker_epoch) = with_wide_topic();
    let topics = &world.controller.committed().topics;
    let is_led = |it: &i32| topics.partition(topic_id, *it).unwrap().leader() == Some(NodeId(100));
    let index = (0..200).find(is_led).expect("each broker leads one");
    fence(&mut world, broker_epoch);
    for (count, expected) in [(1_000, ErrorCode::None), (1_001, ErrorCode::PolicyViolation)] {
        let topic = elect_leaders_request::TopicPartitions {
            topic: "wide".into(),
            partitions: vec![index; count],
            ..Default::default()
        };
        let request =
            ElectLeadersRequest { topic_partitions: Some(vec![topic]), ..Default::default() };
        let AnyResponse::ElectLeaders(response) = world.ask(request.into()) else { panic!() };
        assert_eq!(error(response.error_code), expected);
    }
}

#[test]
fn large_election_waits_for_a_fencing() {
    let (mut world, _, broker_epoch) = with_wide_topic();
    fence(&mut world, broker_epoch);
    world.take_records();
    let topic = elect_leaders_request::TopicPartitions {
        topic: "wide".into(),
        partitions: (0..200).collect(),
        ..Default::default()
    };
    world.send(
        ElectLeadersRequest { topic_partitions: Some(vec![topic]), ..Default::default() }.into(),
    );
    assert_eq!(world.take_records().len(), 0);
}

#[test]
fn partition_is_not_listed_as_often_as_it_is_named() {
    let (world, topic_id, _) = with_wide_topic();
    let mut image = world.controller.committed().clone();
    let change = PartitionChangeRecord {
        topic_id,
        partition_id: 0,
        adding_replicas: Some(vec![100]),
        ..Default::default()
    };
    image.apply(&change.into()).expect("it exists");
    let topic = list_partition_reassignments_request::ListPartitionReassignmentsTopics {
        name: "wide".into(),
        partition_indexes: vec![0; 99_000],
        ..Default::default()
    };
    let request =
        ListPartitionReassignmentsRequest { topics: Some(vec![topic]), ..Default::default() };
    assert_eq!(list_partition_reassignments(&image, &request).topics[0].partitions.len(), 101);
}

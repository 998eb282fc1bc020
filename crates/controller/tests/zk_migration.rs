//! The controller during a migration from ZooKeeper: before the copy, the copy, and the end.

use crate::world::{SESSION, Wants, World, broker, config, error};
use quorate_base::{NodeId, Uuid};
use quorate_controller::cluster_view::has_directory_online;
use quorate_controller::{ControllerConfig, Event};
use quorate_metadata::{Image, ZkMigration, ZooKeeperCopy};
use quorate_protocol::messages::update_features_request::FeatureUpdateKey;
use quorate_protocol::messages::*;
use quorate_protocol::records::{PartitionChangeRecord, PartitionRecord, TopicRecord};
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode, MetadataRecord};
use std::time::Duration;

const KAFKA_3_9: i16 = 21;

fn migrating(metadata_version: i16) -> ControllerConfig {
    let mut config = config(metadata_version);
    config.settings.migrates_from_zookeeper = true;
    config
}

fn state(world: &World) -> Option<ZkMigration> {
    world.controller.committed().zk_migration
}

/// Registers and unfences a broker in ZooKeeper mode.
fn join(world: &mut World, id: i32) -> (NodeId, i64) {
    let request = BrokerRegistrationRequest { is_migrating_zk_broker: true, ..broker(id) };
    let epoch = world.try_register(request).broker_epoch;
    assert!(!world.beat(id, epoch, Wants::Nothing).is_fenced);
    (NodeId(id), epoch)
}

fn copy(world: &mut World, epoch: i32, brokers: &[(NodeId, i64)]) {
    let topic_id = Uuid::from_u128(77);
    let (replicas, isr) = (vec![11, 12], vec![11, 12]);
    let records: Vec<MetadataRecord> = vec![
        TopicRecord { name: "t".into(), topic_id, ..Default::default() }.into(),
        PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas,
            isr,
            leader: 11,
            leader_epoch: 0,
            ..Default::default()
        }
        .into(),
    ];
    let copy = ZooKeeperCopy { records, brokers: brokers.to_vec() };
    world.step(Event::ZooKeeperCopy { epoch, copy });
    world.commit();
    world.step(Event::Timeout);
    world.commit();
}

fn copied() -> (World, [(NodeId, i64); 2]) {
    let mut world = World::active_with(migrating(KAFKA_3_9));
    let brokers = [11, 12].map(|id| join(&mut world, id));
    copy(&mut world, 1, &brokers);
    (world, brokers)
}

/// A controller without the flag that has loaded a snapshot of this world, and leads.
fn successor_without_flag(before: &World, voters: &[i32]) -> World {
    let mut image = Image::empty();
    before.controller.committed().to_records().for_each(|(it, _)| image.apply(&it).unwrap());
    let mut world = World::new(ControllerConfig { node_id: NodeId(2), ..config(KAFKA_3_9) });
    (world.end, world.raft.voters) = (before.end, NodeId::list(voters));
    let id = quorate_base::OffsetAndEpoch { offset: before.end, epoch: 1 };
    world.step(Event::SnapshotLoaded { image, id, last_timestamp_ms: 0 });
    world.step(Event::Activated { epoch: 2 });
    check(&mut world);
    world
}

fn check(world: &mut World) {
    world.wait(Duration::from_secs(1));
    world.step(Event::Timeout);
    world.commit();
}

#[test]
fn only_nodes_come_and_go_before_the_copy() {
    let mut world = World::active_with(migrating(KAFKA_3_9));
    assert_eq!(state(&world), Some(ZkMigration::BeforeCopy));
    assert!(world.controller.committed().cluster.controller(NodeId(1)).unwrap().zk_migration_ready);
    assert_eq!(error(world.try_register(broker(11)).error_code), ErrorCode::BrokerIdNotRegistered);
    let (_, broker_epoch) = join(&mut world, 11);
    let request = AllocateProducerIdsRequest { broker_id: 11, broker_epoch, ..Default::default() };
    let response = world.ask(ControllerRequest::AllocateProducerIds(request));
    let AnyResponse::AllocateProducerIds(response) = response else { panic!("{response:?}") };
    assert_eq!(error(response.error_code), ErrorCode::NotController);
}

#[test]
fn unfit_metadata_version_stops_the_first_leader() {
    for level in [14, 22] {
        let world = World::active_with(migrating(level));
        assert!(world.fatal.is_some_and(|it| it.contains("from 3.7-IV0 to 3.9-IV0")));
    }
}

#[test]
fn copy_is_one_transaction_and_happens_once() {
    let mut world = World::active_with(migrating(KAFKA_3_9));
    let brokers = [11, 12].map(|id| join(&mut world, id));
    world.take_records();
    copy(&mut world, 0, &brokers);
    copy(&mut world, 1, &[(NodeId(11), 0)]);
    assert_eq!(world.controller.read_view(world.raft.clone()).refused_copies, 1);
    assert_eq!(world.written(), [""; 0]);
    copy(&mut world, 1, &brokers);
    copy(&mut world, 1, &brokers);
    let names = ["BeginTransaction", "Topic", "Partition", "ZkMigrationState", "EndTransaction"];
    assert_eq!(world.written(), names.map(|it| format!("{it}Record")));
    assert_eq!(state(&world), Some(ZkMigration::DualWrite));
}

/// Begins a copy of 2,500 records. With `repeated`, the last one contradicts the first.
fn begin_large_copy(repeated: bool) -> (World, i64) {
    let mut world = World::active_with(migrating(KAFKA_3_9));
    let broker = join(&mut world, 11);
    let topic = |number: u128| {
        let (name, topic_id) = (format!("t{number}").into(), Uuid::from_u128(100 + number));
        TopicRecord { name, topic_id, ..Default::default() }.into()
    };
    let records = (1..2_500).chain([u128::from(repeated)]).map(topic).collect();
    world.take_records();
    let copy = ZooKeeperCopy { records, brokers: vec![broker] };
    world.step(Event::ZooKeeperCopy { epoch: 1, copy });
    (world, broker.1)
}

#[test]
fn large_copy_takes_steps_and_nothing_comes_between() {
    let (mut world, epoch) = begin_large_copy(false);
    for _ in 0..3 {
        assert_eq!(world.controller.next_timeout(), None, "the last step is not committed");
        assert_eq!(error(world.beat(11, epoch, Wants::Fence).error_code), ErrorCode::NotController);
        world.wait(SESSION);
        assert_eq!(world.timeout(), "the next step of the copy");
    }
    let sizes: Vec<usize> = world.appends.iter().map(|(_, records)| records.len()).collect();
    assert_eq!(sizes, [1, 1_000, 1_000, 502]);
    check(&mut world);
    assert_eq!(state(&world), Some(ZkMigration::DualWrite));
    assert!(world.controller.committed().cluster.broker(NodeId(11)).unwrap().is_active());
}

#[test]
fn copy_with_a_bad_record_is_aborted() {
    let (mut world, _) = begin_large_copy(true);
    (0..4).for_each(|_| check(&mut world));
    assert!(world.written().contains(&"AbortTransactionRecord"));
    assert_eq!(world.controller.read_view(world.raft.clone()).refused_copies, 1);
    assert_eq!(world.controller.committed().topics.topic_count(), 0);
    assert_eq!(state(&world), Some(ZkMigration::BeforeCopy));
}

#[test]
fn smaller_isr_gets_a_new_leader_epoch() {
    let (mut world, [_, (follower, epoch)]) = copied();
    world.beat(follower, epoch, Wants::Fence);
    let partition = world.partition("t");
    assert_eq!((partition.isr(), partition.leader_epoch()), (&[NodeId(11)][..], 1));
}

#[test]
fn features_stay_during_the_migration() {
    let (mut world, _) = copied();
    let update = FeatureUpdateKey {
        feature: "metadata.version".into(),
        max_version_level: KAFKA_3_9 + 1,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    let response = format!("{:?}", world.ask(ControllerRequest::UpdateFeatures(request)));
    assert!(response.contains("cannot change during the migration"), "{response}");
}

#[test]
fn leader_without_the_flag_hands_over() {
    let world = successor_without_flag(&copied().0, &[1, 2]);
    assert_eq!(world.handed_over, [NodeId(1)]);
    assert_eq!(state(&world), Some(ZkMigration::DualWrite));
}

#[test]
fn migration_ends_when_nothing_needs_zookeeper() {
    let mut world = successor_without_flag(&copied().0, &[2, 3]);
    for broker_id in [11, 12] {
        assert_eq!(state(&world), Some(ZkMigration::DualWrite));
        let request = UnregisterBrokerRequest { broker_id, ..Default::default() };
        world.ask(ControllerRequest::UnregisterBroker(request));
        check(&mut world);
    }
    assert!(
        world
            .told
            .iter()
            .any(|(_, it)| it.contains("brokers [11, 12] are registered in ZooKeeper"))
    );
    assert_eq!(state(&world), Some(ZkMigration::DualWrite), "voter 3 is unknown");
    let request = ControllerRegistrationRequest { controller_id: 3, ..Default::default() };
    world.ask(ControllerRequest::ControllerRegistration(request));
    check(&mut world);
    assert_eq!(state(&world), Some(ZkMigration::Finished));
    let request = BrokerRegistrationRequest { is_migrating_zk_broker: true, ..broker(11) };
    assert_eq!(error(world.try_register(request).error_code), ErrorCode::BrokerIdNotRegistered);
}

#[test]
fn setting_that_stops_zookeeper_brokers_is_refused() {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let (mut world, _) = copied();
    for name in quorate_controller::TOPIC_SETTINGS_WITHOUT_ZOOKEEPER {
        for (value, expected) in [("true", ErrorCode::InvalidConfig), ("false", ErrorCode::None)] {
            let (name, value) = (name.into(), Some(value.into()));
            let resource = AlterConfigsResource {
                resource_type: 2,
                resource_name: "t".into(),
                configs: vec![AlterableConfig { name, value, ..Default::default() }],
                ..Default::default()
            };
            let request =
                IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
            let response = world.ask(ControllerRequest::IncrementalAlterConfigs(request));
            let AnyResponse::IncrementalAlterConfigs(it) = response else { panic!("{response:?}") };
            assert_eq!(error(it.responses[0].error_code), expected);
        }
    }
}

#[test]
fn view_names_the_brokers_that_have_sent_a_heartbeat() {
    let (mut world, [_, (id, epoch)]) = copied();
    let before = world.controller.read_view(world.raft.clone());
    assert_eq!(before.heard_zookeeper_brokers, []);
    world.beat(id, epoch, Wants::Nothing);
    assert!(!world.controller.is_current(&before, &world.raft));
    assert_eq!(world.controller.read_view(world.raft.clone()).heard_zookeeper_brokers, [id]);
}

#[test]
fn broker_in_zookeeper_mode_can_lead_with_a_new_disk() {
    let (mut world, _) = copied();
    world.create_topic("new", &[11, 12]);
    let mut image = world.controller.committed().clone();
    assert_eq!(world.partition("new").directory_on(NodeId(12)), Some(Uuid::DIR_MIGRATING));
    // Kafka's controller stores the directory.
    let topic_id = image.topics.by_name("new").unwrap().id;
    let directories = vec![Uuid::from_u128(991), Uuid::from_u128(992)];
    let directories = Some(directories);
    let change =
        PartitionChangeRecord { topic_id, partition_id: 0, directories, ..Default::default() };
    image.apply(&change.into()).unwrap();
    let partition = image.topics.partition(topic_id, 0).unwrap();
    assert_eq!(partition.directory_on(NodeId(12)), Some(Uuid::from_u128(992)));
    assert!(has_directory_online(&image, partition, NodeId(12)));
}

//! Bugs in decisions without a request: the process survives them, and does not repeat them in a loop.

use crate::world::{SESSION, Wants, World, broker, config, feature_record};
use quorate_base::{NodeId, Uuid};
use quorate_config::FastFencing;
use quorate_controller::{Event, LogLevel};
use quorate_protocol::features::Feature;
use quorate_protocol::messages::ControllerRegistrationRequest;
use quorate_protocol::records::*;
use quorate_protocol::{ControllerRequest, ErrorCode, MetadataRecord};
use std::time::Duration;

/// No leader can be recorded for this partition any more, so each election is a decision that panics.
fn unelectable(leader: i32) -> Vec<MetadataRecord> {
    let topic_id = Uuid::from_u128(0xf00);
    let broker = |broker_id: i32| {
        let (broker_epoch, fenced) = (broker_id.into(), false);
        RegisterBrokerRecord { broker_id, broker_epoch, fenced, ..Default::default() }.into()
    };
    let partition = PartitionRecord {
        partition_id: 0,
        topic_id,
        replicas: vec![7, 8],
        isr: vec![7, 8],
        leader,
        leader_epoch: i32::MAX,
        ..Default::default()
    };
    vec![
        feature_record(Feature::MetadataVersion, 30),
        broker(7),
        broker(8),
        broker(9),
        TopicRecord { name: "foo".into(), topic_id, ..Default::default() }.into(),
        partition.into(),
    ]
}

fn world(leader: i32, balance_after: Duration) -> World {
    let mut config = config(30);
    config.survives_panics = true;
    config.settings.fast_fencing = FastFencing::On;
    config.settings.leader_imbalance_check_interval = balance_after;
    let mut world = World::new(config);
    let (base_offset, records) = (world.end, unelectable(leader));
    world.end += records.len() as i64;
    let end_offset = world.end;
    world.step(Event::Replay { base_offset, end_offset, epoch: 1, append_time_ms: 0, records });
    world.step(Event::Activated { epoch: 1 });
    world.commit();
    world
}

/// The log lines about panics. Also counts the timeouts, which must not follow each other immediately.
fn panics_within(world: &mut World, time: Duration) -> (Vec<String>, usize) {
    let (end, mut timeouts) = (world.now.time + time, 0);
    while world.controller.next_timeout().is_some_and(|(at, _)| at <= end) {
        world.timeout();
        world.commit();
        timeouts += 1;
        assert!(timeouts < 1_000, "a timeout repeats in a loop");
    }
    let told = std::mem::take(&mut world.told).into_iter();
    let errors = told.filter(|(level, _)| *level == LogLevel::Error);
    (errors.map(|(_, message)| message).collect(), timeouts)
}

#[test]
fn panic_in_fencing_spares_process_and_other_brokers() {
    let mut world = world(7, Duration::from_secs(3600));
    let (errors, _) = panics_within(&mut world, 3 * SESSION);
    assert_eq!(errors.len(), 1, "{errors:?}");
    assert!(errors[0].contains("\"broker session\"") && errors[0].contains("leaderEpoch"));
    let fenced = |id| world.controller.committed().cluster.broker(NodeId(id)).unwrap().fenced;
    assert_eq!([7, 8, 9].map(fenced), [false, true, true]);
}

#[test]
fn panicked_task_pauses_for_long() {
    let mut world = world(8, Duration::from_secs(1));
    for _ in 0..10 {
        for id in [7, 8, 9] {
            world.beat(id, id.into(), Wants::Nothing);
        }
        world.wait(Duration::from_secs(1));
        world.step(Event::Timeout);
    }
    let (errors, _) = panics_within(&mut world, Duration::ZERO);
    assert_eq!(errors.len(), 1, "{errors:?}");
    assert!(errors[0].contains("\"leader balance\""), "{errors:?}");
}

#[test]
fn panic_about_dead_broker_spares_process() {
    let mut world = world(7, Duration::from_secs(3600));
    let silent_since = world.now.time;
    world.step(Event::BrokerProcessDead { broker: NodeId(7), epoch: 7, silent_since });
    assert!(world.told.iter().any(|(_, it)| it.contains("\"fencing of a dead broker\"")));
}

/// In records, -1 means no leader, and -2 that the leader did not change. A broker with such an id could be elected, which
/// no log can express.
#[test]
fn negative_node_ids_cannot_register() {
    let mut world = World::active(30);
    for id in [-1, -2, -5, i32::MIN] {
        let refused = ErrorCode::InvalidRegistration.code();
        let mut request = broker(1);
        request.broker_id = id;
        assert_eq!(world.try_register(request).error_code, refused, "broker {id}");
        let request = ControllerRegistrationRequest { controller_id: id, ..Default::default() };
        let response = world.ask(ControllerRequest::ControllerRegistration(request));
        assert_eq!(response.error_codes(), [refused], "controller {id}");
    }
}

/// Kafka's controllers register them.
#[test]
fn negative_broker_from_kafkas_log_never_leads() {
    let mut world = World::new(config(30));
    let unfenced = |broker_id: i32, broker_epoch| {
        RegisterBrokerRecord { broker_id, broker_epoch, fenced: false, ..Default::default() }.into()
    };
    let partition = PartitionRecord {
        partition_id: 0,
        topic_id: Uuid::from_u128(9),
        replicas: vec![7, -5],
        isr: vec![7, -5],
        leader: 7,
        ..Default::default()
    };
    let topic_id = Uuid::from_u128(9);
    let records = vec![
        feature_record(Feature::MetadataVersion, 30),
        unfenced(-5, 1),
        unfenced(7, 2),
        TopicRecord { name: "foo".into(), topic_id, ..Default::default() }.into(),
        partition.into(),
    ];
    let (base_offset, end_offset) = (world.end, world.end + records.len() as i64);
    world.end = end_offset;
    world.step(Event::Replay { base_offset, end_offset, epoch: 1, append_time_ms: 0, records });
    world.step(Event::Activated { epoch: 1 });
    world.commit();
    world.wait(SESSION - Duration::from_secs(1));
    world.beat(-5, 1, Wants::Nothing);
    world.timeout();
    world.wait(Duration::from_secs(1));
    world.step(Event::Timeout);
    world.commit();
    assert_eq!(world.partition("foo").leader(), None);
    // Its next heartbeat ends the fencing.
    world.wait(2 * SESSION);
    world.step(Event::Timeout);
    world.commit();
    world.beat(-5, 1, Wants::Nothing);
    assert_eq!(world.partition("foo").leader(), None);
}

#[test]
fn negative_leader_from_kafkas_log_is_replaced_when_it_is_fenced() {
    let (mut world, topic_id) = (World::new(config(30)), Uuid::from_u128(9));
    let (replicas, isr) = (vec![-5], vec![-5]);
    let records = vec![
        feature_record(Feature::MetadataVersion, 30),
        RegisterBrokerRecord { broker_id: -5, fenced: false, ..Default::default() }.into(),
        TopicRecord { name: "foo".into(), topic_id, ..Default::default() }.into(),
        PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas,
            isr,
            leader: -5,
            ..Default::default()
        }
        .into(),
    ];
    let (base_offset, end_offset) = (world.end, world.end + records.len() as i64);
    world.end = end_offset;
    world.step(Event::Replay { base_offset, end_offset, epoch: 1, append_time_ms: 0, records });
    assert_eq!(world.partition("foo").leader().map(|it| it.0), Some(-5));
    world.step(Event::Activated { epoch: 1 });
    world.commit();
    for _ in 0..3 {
        world.wait(SESSION);
        world.step(Event::Timeout);
        world.commit();
    }
    assert_eq!(world.partition("foo").leader(), None);
}

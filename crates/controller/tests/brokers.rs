//! Registration, heartbeats and unregistration of brokers. The rows of errors are in the order in which Kafka checks
//! them: if possible, each request also has the errors of all later rows.

use crate::world::{SESSION, Wants, World, broker, directory, error, supports};
use quorate_base::{Incident, NodeId, Uuid};
use quorate_controller::{Event, LogLevel};
use quorate_protocol::messages::*;
use quorate_protocol::records::{BrokerRegistrationChangeRecord, ProducerIdsRecord};
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode, KStr, MetadataRecord};
use std::time::Duration;

type Change = fn(&mut BrokerRegistrationRequest);

#[test]
fn registration_errors_have_kafkas_order() {
    let rows: [(&str, Change, ErrorCode); 17] = [
        (
            "another cluster",
            |it| {
                it.cluster_id = KStr::from("other");
                it.broker_id = 1;
                it.is_migrating_zk_broker = true;
            },
            ErrorCode::InconsistentClusterId,
        ),
        (
            "an id in use",
            |it| {
                it.broker_id = 1;
                it.is_migrating_zk_broker = true;
            },
            ErrorCode::DuplicateBrokerRegistration,
        ),
        (
            "a broker that migrates from ZooKeeper",
            |it| {
                it.is_migrating_zk_broker = true;
                it.log_dirs.clear();
            },
            ErrorCode::BrokerIdNotRegistered,
        ),
        (
            "no directory",
            |it| {
                it.log_dirs.clear();
                it.features.clear();
            },
            ErrorCode::InvalidRegistration,
        ),
        (
            "a reserved directory",
            |it| it.log_dirs = vec![Uuid::from_u128(5)],
            ErrorCode::InvalidRegistration,
        ),
        (
            "a directory twice",
            |it| it.log_dirs = vec![directory(5); 2],
            ErrorCode::InvalidRegistration,
        ),
        (
            "another broker's directory",
            |it| it.log_dirs = vec![directory(5), directory(1)],
            ErrorCode::InvalidRegistration,
        ),
        (
            "a listener without a host",
            |it| {
                it.listeners[0].host = KStr::from(" ");
                it.features = vec![supports("metadata.version", 7, 29)];
            },
            ErrorCode::InvalidRegistration,
        ),
        (
            "a listener without a name",
            |it| it.listeners[0].name = KStr::from(""),
            ErrorCode::InvalidRegistration,
        ),
        (
            "a listener without a port",
            |it| it.listeners[0].port = 0,
            ErrorCode::InvalidRegistration,
        ),
        (
            "a security protocol that does not exist",
            |it| it.listeners[0].security_protocol = 4,
            ErrorCode::InvalidRegistration,
        ),
        (
            "kraft.version too old, and no metadata.version",
            |it| it.features = vec![supports("kraft.version", 0, 0)],
            ErrorCode::UnsupportedVersion,
        ),
        ("no metadata.version", |it| it.features.clear(), ErrorCode::InvalidRegistration),
        (
            "a metadata.version too old",
            |it| it.features = vec![supports("metadata.version", 7, 29)],
            ErrorCode::UnsupportedVersion,
        ),
        (
            "a metadata.version too new",
            |it| it.features = vec![supports("metadata.version", 31, 33)],
            ErrorCode::UnsupportedVersion,
        ),
        (
            "a finalized feature missing",
            |it| it.features = vec![supports("metadata.version", 7, 30)],
            ErrorCode::UnsupportedVersion,
        ),
        (
            "a required feature",
            |it| it.features.push(supports("newer.version", 1, 3)),
            ErrorCode::UnsupportedVersion,
        ),
    ];
    let mut world = World::active(30);
    world.bring_up(1);
    for (what, change, expected) in rows {
        let mut request = broker(5);
        change(&mut request);
        let response = world.try_register(request);
        assert_eq!(error(response.error_code), expected, "{what}");
        assert_eq!(response.broker_epoch, -1, "{what}");
    }
    assert_eq!(error(world.try_register(broker(5)).error_code), ErrorCode::None);
}

#[test]
fn test_registration_below_directory_support() {
    let mut world = World::active(16);
    let mut request = broker(5);
    request.log_dirs.clear();
    assert_eq!(world.try_register(request).error_code, 0, "directories are not needed");
    world.take_records();
    assert_eq!(world.try_register(broker(6)).error_code, 0);
    let (record, version) = world.take_records().remove(0);
    assert_eq!(version, 2);
    match record {
        MetadataRecord::RegisterBroker(it) => assert_eq!(it.log_dirs, [], "cannot be recorded"),
        other => panic!("{other:?}"),
    }
}

#[test]
fn registration_record_version_follows_level() {
    for (level, expected) in [(7, 1), (8, 2), (16, 2), (17, 3), (29, 3), (30, 4)] {
        let mut world = World::active(level);
        assert_eq!(world.try_register(broker(5)).error_code, 0);
        let (record, version) = world.take_records().remove(0);
        assert_eq!((record.name(), version), ("RegisterBrokerRecord", expected), "level {level}");
    }
}

#[test]
fn last_listener_of_a_name_counts() {
    let mut world = World::active(30);
    let mut request = broker(5);
    let mut again = request.listeners[0].clone();
    again.port = 9094;
    request.listeners.push(again);
    assert_eq!(world.try_register(request).error_code, 0);
    let (record, _) = world.take_records().remove(0);
    let MetadataRecord::RegisterBroker(record) = record else { panic!("{record:?}") };
    let ports: Vec<u16> = record.end_points.iter().map(|it| it.port).collect();
    assert_eq!(ports, [9094]);
}

#[test]
fn test_register_broker_info() {
    let mut world = World::active(30);
    let expected_epoch = world.end;
    let response = world.try_register(broker(5));
    assert_eq!(response.broker_epoch, expected_epoch, "the epoch is the record's offset");
    let (record, version) = world.take_records().remove(0);
    assert_eq!(version, 4);
    let MetadataRecord::RegisterBroker(record) = record else { panic!("{record:?}") };
    assert!(record.fenced && !record.in_controlled_shutdown && !record.is_migrating_zk_broker);
    assert_eq!((record.broker_id, record.broker_epoch), (5, expected_epoch));
    assert_eq!(record.log_dirs, [directory(5)]);
    assert_eq!(record.cordoned_log_dirs, None);
    let names: Vec<&str> = record.features.iter().map(|it| it.name.as_str()).collect();
    let given: Vec<KStr> = broker(5).features.into_iter().map(|it| it.name).collect();
    assert_eq!(names, given, "in the order given");
    let text = world.told.last().expect("told").1.clone();
    assert!(text.contains("broker 5 registers"), "{text}");
}

#[test]
fn same_incarnation_keeps_epoch_and_state() {
    let mut world = World::active(30);
    let epoch = world.bring_up(5);
    let mut request = broker(5);
    request.rack = Some(KStr::from("r2"));
    let response = world.try_register(request);
    assert_eq!((response.error_code, response.broker_epoch), (0, epoch));
    let known = world.controller.committed().cluster.broker(NodeId(5)).expect("registered").clone();
    assert!(!known.fenced);
    assert_eq!(known.rack.as_deref(), Some("r2"));
}

#[test]
fn new_incarnation_waits_for_old_session() {
    let mut world = World::active(30);
    let epoch = world.bring_up(5);
    let mut request = broker(5);
    request.incarnation_id = Uuid::from_u128(0x9999);
    let refused = world.try_register(request.clone());
    assert_eq!(error(refused.error_code), ErrorCode::DuplicateBrokerRegistration);
    let restarting =
        |it: &World| it.controller.heartbeats().restarting(&it.controller.committed().cluster);
    assert_eq!(restarting(&world), [NodeId(5)]);
    world.wait(SESSION);
    let response = world.try_register(request);
    assert_eq!((response.error_code, restarting(&world)), (0, vec![]));
    assert!(response.broker_epoch > epoch);
    assert!(world.controller.committed().cluster.broker(NodeId(5)).expect("registered").fenced);
    assert_eq!(error(world.beat(5, epoch, Wants::Nothing).error_code), ErrorCode::StaleBrokerEpoch);
}

/// Heartbeats of an earlier term are not known, so every broker that was not fenced may be alive.
#[test]
fn new_leader_lets_only_fenced_ids_register() {
    let mut world = World::active(30);
    world.bring_up(1);
    world.register(2);
    let leaving = world.bring_up(3);
    world.create_topic("t", &[3, 1]);
    assert!(!world.beat(3, leaving, Wants::ShutDown).should_shut_down, "it leads");
    world.wait(SESSION / 2);
    world.step(Event::Deactivated);
    world.step(Event::Activated { epoch: 2 });
    let another = |id: NodeId| BrokerRegistrationRequest {
        incarnation_id: Uuid::from_u128(0x9999),
        log_dirs: vec![directory(NodeId(id.0 + 10))],
        ..broker(id)
    };
    for (id, expected) in [
        (1, ErrorCode::DuplicateBrokerRegistration),
        (2, ErrorCode::None),
        (3, ErrorCode::DuplicateBrokerRegistration),
    ] {
        assert_eq!(error(world.try_register(another(NodeId(id))).error_code), expected, "{id}");
    }
    world.wait(SESSION);
    assert_eq!(world.try_register(another(NodeId(1))).error_code, 0);
    assert_eq!(world.try_register(another(NodeId(3))).error_code, 0);
}

/// A broker that may stop has ended its session, so its next process can register at once. (In Kafka it waits until the
/// session has ended.)
#[test]
fn broker_restarts_at_once_after_clean_shutdown() {
    let mut world = World::active(30);
    let epoch = world.bring_up(5);
    assert!(world.beat(5, epoch, Wants::ShutDown).should_shut_down);
    let mut request = broker(5);
    request.incarnation_id = Uuid::from_u128(0x9999);
    request.previous_broker_epoch = epoch;
    assert_eq!(world.try_register(request).error_code, 0);
}

#[test]
fn restart_removes_broker_from_isrs_first() {
    let mut world = World::active(30);
    world.bring_up(1);
    world.bring_up(2);
    world.create_topic("t", &[1, 2]);
    world.wait(SESSION);
    world.take_records();
    let mut request = broker(1);
    request.incarnation_id = Uuid::from_u128(0x9999);
    let base_offset = world.end;
    let response = world.try_register(request);
    assert_eq!(
        response.broker_epoch, base_offset,
        "the epoch is the offset of the decision's first record"
    );
    assert_eq!(world.written(), ["PartitionChangeRecord", "RegisterBrokerRecord"]);
    assert_eq!(world.partition("t").isr(), [NodeId(2)]);
    assert_eq!(world.partition("t").leader(), Some(NodeId(2)));
    let registered_at = world.controller.heartbeats().registered_at(NodeId(1));
    assert_eq!(registered_at, Some(base_offset + 1), "unfenced only beyond the record itself");
}

#[test]
fn unknown_brokers_heartbeats_are_stale() {
    let mut world = World::active(30);
    let epoch = world.register(5);
    let rows = [
        (5, epoch + 1, ErrorCode::StaleBrokerEpoch),
        (5, -1, ErrorCode::StaleBrokerEpoch),
        (6, epoch, ErrorCode::StaleBrokerEpoch),
    ];
    for (id, given, expected) in rows {
        let response = world.beat(NodeId(id), given, Wants::Nothing);
        assert_eq!(error(response.error_code), expected, "{id} {given}");
    }
    assert!(!world.controller.heartbeats().has_valid_session(world.now.time, NodeId(6), epoch));
}

#[test]
fn broker_is_unfenced_after_reading_its_registration() {
    let mut world = World::active(30);
    let epoch = world.register(5);
    let behind = world.beat_at(5, epoch, epoch - 1, Wants::Nothing);
    assert!(!behind.is_caught_up && behind.is_fenced && !behind.should_shut_down);
    let waiting = world.beat_at(5, epoch, epoch, Wants::Fence);
    assert!(waiting.is_caught_up && waiting.is_fenced);
    world.take_records();
    let response = world.beat_at(5, epoch, epoch, Wants::Nothing);
    assert!(response.is_caught_up && !response.is_fenced);
    let (record, version) = world.take_records().remove(0);
    let expected = BrokerRegistrationChangeRecord {
        broker_id: 5,
        broker_epoch: epoch,
        fenced: -1,
        ..Default::default()
    };
    assert_eq!((record, version), (expected.into(), 0));
    world.beat(5, epoch, Wants::Nothing);
    assert_eq!(world.written(), [] as [&str; 0], "nothing new, nothing written");
}

#[test]
fn heartbeats_lead_to_expected_states() {
    // (starts unfenced, leads a partition, wants) -> (fenced, may stop, in controlled shutdown)
    let rows = [
        (false, false, Wants::Nothing, (false, false, false)),
        (false, false, Wants::Fence, (true, false, false)),
        (false, false, Wants::ShutDown, (true, true, false)),
        (false, false, Wants::FenceAndShutDown, (true, true, false)),
        (true, false, Wants::Nothing, (false, false, false)),
        (true, false, Wants::Fence, (true, false, false)),
        (true, false, Wants::ShutDown, (true, true, false)),
        (true, false, Wants::FenceAndShutDown, (true, true, false)),
        (true, true, Wants::Nothing, (false, false, false)),
        (true, true, Wants::Fence, (true, false, false)),
        (true, true, Wants::ShutDown, (false, false, true)),
        (true, true, Wants::FenceAndShutDown, (true, true, false)),
    ];
    for (unfenced, leads, wants, expected) in rows {
        let mut world = World::active(30);
        world.bring_up(2);
        let epoch = if unfenced { world.bring_up(1) } else { world.register(1) };
        if leads {
            world.create_topic("t", &[1, 2]);
        }
        let response = world.beat(1, epoch, wants);
        let known = world.controller.committed().cluster.broker(NodeId(1)).expect("registered");
        let found = (response.is_fenced, response.should_shut_down, known.in_controlled_shutdown);
        assert_eq!(found, expected, "unfenced {unfenced}, leads {leads}, wants {wants:?}");
        assert_eq!(known.fenced, expected.0);
    }
}

#[test]
fn test_process_broker_heartbeat_in_controlled_shutdown() {
    let mut world = World::active(30);
    let leaving = world.bring_up(1);
    let other = world.bring_up(2);
    world.create_topic("t", &[1, 2]);
    world.take_records();

    let granted = world.beat(1, leaving, Wants::ShutDown);
    assert!(!granted.is_fenced && !granted.should_shut_down);
    assert_eq!(world.written(), ["BrokerRegistrationChangeRecord", "PartitionChangeRecord"]);
    assert_eq!(world.partition("t").leader(), Some(NodeId(2)));
    let handed_over = world.end - 1;
    let heartbeats = world.controller.heartbeats();
    assert_eq!(heartbeats.controlled_shutdown_offset(NodeId(1)), Some(handed_over));

    // The other broker has not read that far yet.
    world.beat_at(2, other, handed_over - 1, Wants::Nothing);
    let waiting = world.beat(1, leaving, Wants::ShutDown);
    assert!(!waiting.is_fenced && !waiting.should_shut_down);
    let heartbeats = world.controller.heartbeats();
    assert_eq!(heartbeats.controlled_shutdown_offset(NodeId(1)), Some(handed_over), "is unchanged");

    world.take_records();
    world.beat_at(2, other, handed_over, Wants::Nothing);
    let gone = world.beat(1, leaving, Wants::ShutDown);
    assert!(gone.is_fenced && gone.should_shut_down);
    assert_eq!(world.written(), ["BrokerRegistrationChangeRecord"]);
    assert!(world.controller.committed().cluster.broker(NodeId(1)).expect("registered").fenced);
}

#[test]
fn shutdown_of_only_replica_leaves_no_leader() {
    let mut world = World::active(30);
    let epoch = world.bring_up(1);
    world.create_topic("t", &[1]);
    let granted = world.beat(1, epoch, Wants::ShutDown);
    assert!(!granted.should_shut_down && !granted.is_fenced);
    assert_eq!(world.partition("t").leader(), None);
    assert_eq!(world.partition("t").isr(), [NodeId(1)], "the last one stays in the ISR");
    assert!(world.beat(1, epoch, Wants::ShutDown).should_shut_down);
}

#[test]
fn test_process_expired_broker_heartbeat() {
    let mut world = World::active(30);
    let epoch = world.bring_up(1);
    world.wait(SESSION - Duration::from_millis(1));
    world.step(Event::Timeout);
    world.commit();
    assert!(!world.controller.committed().cluster.broker(NodeId(1)).expect("registered").fenced);
    world.wait(Duration::from_millis(1));
    world.step(Event::Timeout);
    world.commit();
    assert!(world.controller.committed().cluster.broker(NodeId(1)).expect("registered").fenced);
    let back = world.beat(1, epoch, Wants::Nothing);
    assert!(!back.is_fenced, "the same process may come back");
}

#[test]
fn fenced_broker_without_heartbeats_writes_nothing() {
    let mut world = World::active(30);
    let epoch = world.register(1);
    world.beat(1, epoch, Wants::Fence);
    world.take_records();
    world.wait(SESSION);
    world.step(Event::Timeout);
    assert_eq!(world.written(), ["NoOpRecord"]);
}

#[test]
fn cordoned_directories_are_written_when_they_change() {
    let mut world = World::active(30);
    let epoch = world.bring_up(1);
    world.take_records();
    let beat = |cordoned: Option<Vec<Uuid>>| BrokerHeartbeatRequest {
        broker_id: 1,
        broker_epoch: epoch,
        current_metadata_offset: epoch,
        cordoned_log_dirs: cordoned,
        ..Default::default()
    };
    let rows = [
        (None, false),
        (Some(vec![]), true),
        (Some(vec![]), false),
        (Some(vec![directory(1)]), true),
        (None, false),
        (Some(vec![directory(1)]), false),
        (Some(vec![directory(1), directory(1)]), false),
        (Some(vec![]), true),
    ];
    for (cordoned, written) in rows {
        world.try_beat(beat(cordoned.clone()));
        let records = world.take_records();
        assert_eq!(records.len(), usize::from(written), "{cordoned:?}");
        assert!(records.iter().all(|(_, version)| *version == 3));
    }
    let mut old = World::active(29);
    let epoch = old.bring_up(1);
    old.take_records();
    old.try_beat(BrokerHeartbeatRequest { broker_epoch: epoch, ..beat(Some(vec![directory(1)])) });
    assert_eq!(old.written(), [] as [&str; 0], "below 4.3-IV0 there is no record for it");
}

#[test]
fn offline_directories_move_leaders() {
    let mut world = World::active(30);
    let mut request = broker(1);
    request.log_dirs = vec![directory(1), directory(11)];
    let epoch = world.try_register(request).broker_epoch;
    world.beat(1, epoch, Wants::Nothing);
    world.bring_up(2);
    world.create_topic("t", &[1, 2]);
    let topic = world.controller.committed().topics.by_name("t").expect("created").id;
    let assign = AssignReplicasToDirsRequest {
        broker_id: 1,
        broker_epoch: epoch,
        directories: vec![assign_replicas_to_dirs_request::DirectoryData {
            id: directory(11),
            topics: vec![assign_replicas_to_dirs_request::TopicData {
                topic_id: topic,
                partitions: vec![Default::default()],
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    assert!(
        world
            .ask(ControllerRequest::AssignReplicasToDirs(assign))
            .error_codes()
            .iter()
            .all(|it| *it == 0)
    );
    world.take_records();
    let beat = BrokerHeartbeatRequest {
        broker_id: 1,
        broker_epoch: epoch,
        current_metadata_offset: world.end - 1,
        offline_log_dirs: vec![directory(11), Uuid::from_u128(0xffff)],
        ..Default::default()
    };
    world.try_beat(beat.clone());
    assert_eq!(world.written(), ["PartitionChangeRecord", "BrokerRegistrationChangeRecord"]);
    assert_eq!(world.partition("t").leader(), Some(NodeId(2)));
    let known = world.controller.committed().cluster.broker(NodeId(1)).expect("registered");
    assert_eq!(known.directories, [directory(1)]);
    world.take_records();
    world.try_beat(beat);
    assert_eq!(world.written(), [] as [&str; 0], "known by now");
}

#[test]
fn unregistered_broker_leaves_all_isrs() {
    let mut world = World::active(30);
    let epoch = world.bring_up(1);
    world.bring_up(2);
    world.create_topic("t", &[1, 2]);
    world.take_records();
    let request = UnregisterBrokerRequest { broker_id: 1, ..Default::default() };
    let AnyResponse::UnregisterBroker(response) =
        world.ask(ControllerRequest::UnregisterBroker(request.clone()))
    else {
        panic!("another answer")
    };
    assert_eq!(response.error_code, 0);
    assert_eq!(response.error_message, Some(KStr::from("")));
    assert_eq!(world.written(), ["PartitionChangeRecord", "UnregisterBrokerRecord"]);
    assert!(world.controller.committed().cluster.broker(NodeId(1)).is_none());
    assert_eq!(world.partition("t").leader(), Some(NodeId(2)));
    let refused = world.beat(1, epoch, Wants::Nothing).error_code;
    assert_eq!(error(refused), ErrorCode::StaleBrokerEpoch);

    let AnyResponse::UnregisterBroker(again) =
        world.ask(ControllerRequest::UnregisterBroker(request))
    else {
        panic!("another answer")
    };
    assert_eq!(error(again.error_code), ErrorCode::BrokerIdNotRegistered);
    assert!(again.error_message.expect("said").contains("Broker ID 1"));
}

#[test]
fn producer_ids_have_blocks_of_a_thousand() {
    let mut world = World::active(30);
    let epoch = world.register(1);
    let request = |broker_epoch| {
        ControllerRequest::AllocateProducerIds(AllocateProducerIdsRequest {
            broker_id: 1,
            broker_epoch,
            ..Default::default()
        })
    };
    for expected in [0, 1_000, 2_000] {
        let AnyResponse::AllocateProducerIds(response) = world.ask(request(epoch)) else {
            panic!("another answer")
        };
        assert_eq!((response.error_code, response.producer_id_start), (0, expected));
        assert_eq!(response.producer_id_len, 1_000);
    }
    let stale = world.ask(request(epoch + 1)).error_codes();
    assert_eq!(stale, [ErrorCode::StaleBrokerEpoch.code()]);
    world.step(Event::Deactivated);
    world.step(Event::Activated { epoch: 2 });
    let AnyResponse::AllocateProducerIds(response) = world.ask(request(epoch)) else {
        panic!("another answer")
    };
    assert_eq!(response.producer_id_start, 3_000, "no id is given twice");
}

/// A log may have gaps; the last block ends at the largest id.
#[test]
fn producer_ids_end_at_largest_number() {
    let unknown = ErrorCode::UnknownServerError.code();
    for (next, expected) in [(i64::MAX - 1_000, 0), (i64::MAX - 999, unknown)] {
        let mut world = World::active(30);
        let epoch = world.register(1);
        world.step(Event::Deactivated);
        let used = ProducerIdsRecord { next_producer_id: next, ..Default::default() };
        let (base_offset, end_offset) = (world.end, world.end + 1);
        let records = vec![used.into()];
        world.step(Event::Replay { base_offset, end_offset, epoch: 1, append_time_ms: 0, records });
        world.end = end_offset;
        world.step(Event::Activated { epoch: 2 });
        let request =
            AllocateProducerIdsRequest { broker_id: 1, broker_epoch: epoch, ..Default::default() };
        let response = world.ask(ControllerRequest::AllocateProducerIds(request));
        assert_eq!(response.error_codes(), [expected], "{next}");
    }
}

/// Kafka's response has no field for the reason, so the log and the audit log must contain it.
#[test]
fn rejected_registration_is_logged_with_reason() {
    let mut world = World::active(33);
    let mut of_kafka_4_3 = broker(11);
    let newest = of_kafka_4_3.features.iter_mut().find(|it| it.name == "metadata.version");
    newest.expect("it names metadata.version").max_supported_version = 30;
    for _ in 0..3 {
        let response = world.try_register(of_kafka_4_3.clone());
        assert_eq!(error(response.error_code), ErrorCode::UnsupportedVersion);
        world.wait(Duration::from_secs(1));
    }
    let lines: Vec<&(LogLevel, String)> =
        world.told.iter().filter(|(_, line)| line.contains("broker 11")).collect();
    let [(LogLevel::Incident(Incident::BrokerRejected), line)] = lines.as_slice() else {
        panic!("{lines:?}")
    };
    for part in [
        "cannot register (UNSUPPORTED_VERSION)",
        "it is of Kafka 4.3",
        "metadata.version 33 (4.4-IV2), and it supports 7 (3.3-IV3) to 30 (4.3-IV0)",
        "Brokers of Kafka 4.4 or newer can register: upgrade this broker",
    ] {
        assert!(line.contains(part), "{line}");
    }
    assert_eq!(world.explained.len(), 3, "each request has its reason in the audit log");
    assert!(world.explained.values().all(|why| line.ends_with(why.as_str())));
    // A successful registration has no reason.
    world.register(12);
    assert_eq!(world.explained.len(), 3);
}

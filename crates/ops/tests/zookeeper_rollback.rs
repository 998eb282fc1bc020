//! The decisions of `quorate migrate-zk watch --rollback`.

use crate::zookeeper_world::{BEFORE_COPY, COPIED, DUAL_WRITE, FINISHED, FLAG, World};
use quorate_base::NodeId;
use quorate_ops::zookeeper::{Comparison, Rollback, RollbackStep, reason_to_wait, rollback_writes};
use quorate_protocol::records::{ConfigRecord, RegisterBrokerRecord};
use quorate_zookeeper::{
    ControllerNode, MigrationNode, MigrationProgress, PartitionNode, PartitionState, TopicNode,
    Write, path,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// A quorum in this state, and a partition whose state has the quorum's epoch 51 and the leader epoch 4.
fn world(state: i8) -> World {
    let mut world = World::migrating(state);
    let (leader, replicas) = (Some(NodeId(1)), vec![NodeId(1), NodeId(2)]);
    let (isr, is_recovering) = (replicas.clone(), false);
    let state =
        PartitionState { leader, leader_epoch: 4, controller_epoch: 51, isr, is_recovering };
    let partition =
        PartitionNode { replicas, adding: vec![], removing: vec![], state: Some(state) };
    let topic = TopicNode { id: None, partitions: [(0, partition)].into() };
    world.zookeeper.topics.insert("orders".to_owned(), topic);
    world.reports.leader_epochs.insert(("orders".to_owned(), 0), 4);
    let paths = [path::CLUSTER_ID, path::CONTROLLER, path::CONTROLLER_EPOCH, path::MIGRATION];
    world.zookeeper.versions = paths.into_iter().zip(10..).collect();
    world
}

fn stop_controllers(world: &mut World) {
    (world.image, world.responding) = (None, Some(Vec::new()));
    world.comparison = Default::default();
}

fn step(rollback: &mut Rollback, second: u64, world: &World) -> (RollbackStep, String) {
    let (findings, step) = world.observe(|it| rollback.step(Duration::from_secs(second), it));
    let asked = if let RollbackStep::Operator(text) = &step { text.as_str() } else { "" };
    let text = format!("{}{asked}", findings.text());
    (step, text)
}

/// Whether the rollback writes if nothing changes for a minute.
fn writes(rollback: &mut Rollback, second: u64, world: &World) -> bool {
    step(rollback, second, world);
    matches!(step(rollback, second + 60, world).0, RollbackStep::Write(_))
}

#[test]
fn rollback_from_kraft_mode_takes_each_step_in_order() {
    let mut rollback = Rollback::new(false);
    let mut says = |second, world: &World, part: &str| {
        let (step, text) = step(&mut rollback, second, world);
        assert!(text.contains(part), "{step:?}: {text}");
        step
    };
    let mut world = world(DUAL_WRITE);
    let second_broker = world.zookeeper.brokers.remove(&NodeId(2)).expect("a broker");
    world.register_broker(2, false);
    says(0, &world, "restart broker(s) 2 in ZooKeeper mode");
    world.register_broker(2, true);
    assert_eq!(says(1, &world, "WAIT broker 2"), RollbackStep::Wait);
    world.zookeeper.brokers.insert(NodeId(2), second_broker);
    says(2, &world, "stop all controllers");
    (world.image, world.responding) = (None, Some(vec!["c:9093".to_owned()]));
    assert_eq!(says(3, &world, "some run, at c:9093. Stop them"), RollbackStep::Wait);
    stop_controllers(&mut world);
    assert_eq!(says(4, &world, "no write from them"), RollbackStep::Wait);
    // A controller that the command does not reach still writes.
    world.zookeeper.versions.insert(path::MIGRATION, 14);
    assert_eq!(says(8, &world, "no write from them"), RollbackStep::Wait);
    let expected = vec![
        Write::Check { path: path::CLUSTER_ID.into(), version: 10 },
        Write::Set { path: path::CONTROLLER_EPOCH.into(), data: b"52".into(), version: Some(12) },
        Write::Delete { path: path::MIGRATION.into(), version: Some(14) },
        Write::Delete { path: path::CONTROLLER.into(), version: Some(11) },
    ];
    assert_eq!(says(11, &world, ""), RollbackStep::Write(expected));

    let state = &mut world.zookeeper;
    (state.controller, state.migration, state.controller_epoch) = (None, None, Some(52));
    assert_eq!(says(12, &world, "no broker is the controller"), RollbackStep::Wait);
    world.zookeeper.controller = Some(ControllerNode { id: NodeId(1), kraft_epoch: None });
    world.reports.controller_is_starting = true;
    assert_eq!(says(20, &world, "may not have reached all of them"), RollbackStep::Wait);
    world.reports.controller_is_starting = false;
    assert_eq!(says(21, &world, "may not have reached all of them"), RollbackStep::Wait);
    says(23, &world, "restart broker(s) 1, 2 without the settings");
    [1, 2].into_iter().for_each(|id| world.set(id, FLAG, "false", None));
    assert_eq!(says(24, &world, ""), RollbackStep::Done);
}

#[test]
fn rollback_ends_without_a_lost_broker() {
    let mut world = world(DUAL_WRITE);
    stop_controllers(&mut world);
    let state = &mut world.zookeeper;
    (state.migration, state.controller_epoch) = (None, Some(52));
    state.controller = Some(ControllerNode { id: NodeId(1), kraft_epoch: None });
    world.set(1, FLAG, "false", None);
    world.set(2, FLAG, "false", None);
    let without_2 = || Rollback::new(false).without_brokers([NodeId(2)].into());
    let mut earlier = without_2();
    assert_eq!(step(&mut earlier, 0, &world).0, RollbackStep::Done);

    world.zookeeper.brokers.remove(&NodeId(2));
    let partition = world.zookeeper.topics.get_mut("orders").unwrap().partitions.get_mut(&0);
    partition.unwrap().state.as_mut().unwrap().isr = vec![NodeId(1)];
    assert_eq!(step(&mut earlier, 1, &world).0, RollbackStep::Wait, "it may be restarting");
    let (next, text) = step(&mut Rollback::new(true), 0, &world);
    assert!(next == RollbackStep::Wait && text.contains("--lost-brokers 2"), "{text}");
    assert_eq!(step(&mut without_2(), 0, &world).0, RollbackStep::Done);
}

#[test]
fn lost_broker_allows_no_loss_of_metadata() {
    let mut world = world(DUAL_WRITE);
    world.zookeeper.brokers.remove(&NodeId(2));
    let mut rollback = Rollback::new(false).without_brokers([NodeId(2)].into());
    assert!(step(&mut rollback, 0, &world).1.contains("stop all controllers"));
    rollback.on_outage();
    stop_controllers(&mut world);
    assert!(!writes(&mut rollback, 1, &world));
}

#[test]
fn rollback_names_a_stopped_broker_without_replicas() {
    let mut world = world(DUAL_WRITE);
    world.apply(RegisterBrokerRecord { broker_id: 3, fenced: true, ..Default::default() }.into());
    let (_, text) = step(&mut Rollback::new(false), 0, &world);
    assert!(text.contains("broker 3") && text.contains("delete those folders"), "{text}");
}

#[test]
fn rollback_names_topic_settings_of_kafka_4() {
    let mut world = world(DUAL_WRITE);
    let (resource_name, name, value) =
        ("orders".into(), "remote.copy.lag.ms".into(), Some("1".into()));
    world.apply(
        ConfigRecord { resource_type: 2, resource_name, name, value, ..Default::default() }.into(),
    );
    let (_, text) = step(&mut Rollback::new(false), 0, &world);
    assert!(text.contains("remote.copy.lag.ms of topic orders"), "{text}");
}

/// A reason not to write, and whether `--accept-loss` overrides it.
type Obstacle = (fn(&mut World), bool);

const OBSTACLES: [Obstacle; 9] = [
    (|it| it.reports.cluster_id = Some("other".to_owned()), false),
    (|it| it.reports.cluster_id = None, false),
    (|it| it.responding = None, true),
    (|it| it.responding = Some(vec!["c:9093".to_owned()]), false),
    (|it| it.set(2, "process.roles", "broker", None), false),
    (|it| it.zookeeper.brokers.clear(), false),
    (|it| it.zookeeper.denied.push(path::USERS.to_owned()), false),
    (|it| it.zookeeper.controller_epoch = Some(i32::MAX), false),
    (|it| it.reports.leader_epochs.values_mut().for_each(|epoch| *epoch += 1), true),
];

#[test]
fn no_combination_of_obstacles_lets_it_write() {
    for chosen in 0..1 << OBSTACLES.len() {
        for (accepts_loss, has_compared) in
            [(false, false), (false, true), (true, false), (true, true)]
        {
            let (mut rollback, mut world) = (Rollback::new(accepts_loss), world(DUAL_WRITE));
            if has_compared {
                step(&mut rollback, 0, &world);
            }
            stop_controllers(&mut world);
            let mut expected = accepts_loss || has_compared;
            for (index, (change, can_be_accepted)) in OBSTACLES.iter().enumerate() {
                if chosen & (1 << index) != 0 {
                    change(&mut world);
                    expected &= accepts_loss && *can_be_accepted;
                }
            }
            let case = format!("{chosen:b}, {accepts_loss}, {has_compared}");
            assert_eq!(writes(&mut rollback, 1, &world), expected, "{case}");
        }
    }
}

#[test]
fn only_the_last_comparison_counts() {
    let faults: [fn(&mut World); 4] = [
        |it| it.comparison.differences.extend(["topic new".to_owned()]),
        |it| it.comparison.is_behind = true,
        |it| it.register_controller(3001, false),
        |it| it.register_broker(2, false),
    ];
    for fault in faults {
        let (mut rollback, mut world) = (Rollback::new(false), world(DUAL_WRITE));
        step(&mut rollback, 0, &world);
        fault(&mut world);
        let (_, text) = step(&mut rollback, 1, &world);
        assert!(!text.contains("stop all controllers"), "{text}");
        stop_controllers(&mut world);
        assert!(!writes(&mut rollback, 2, &world));
    }
}

/// Tries every series of three looks, with two changes. The quorum may stop during a series, and ZooKeeper gets nothing after that.
#[test]
fn difference_that_was_seen_last_is_never_dropped() {
    let found = |bits: u32| -> BTreeSet<String> {
        (0..2).filter(|it| bits & (1 << it) != 0).map(|it| format!("topic {it}")).collect()
    };
    for (series, is_interrupted) in (0..64).flat_map(|it| [(it, false), (it, true)]) {
        let (mut rollback, mut world) = (Rollback::new(false), world(DUAL_WRITE));
        step(&mut rollback, 0, &world);
        let offset = COPIED.offset + 1;
        let mut comparison = Comparison::new(found(series), offset);
        comparison.add(&found(series >> 2), offset);
        comparison.add(&found(series >> 4), offset);
        let result = if is_interrupted { comparison.interrupted() } else { Some(comparison) };
        if let Some(comparison) = result {
            world.comparison = comparison;
            step(&mut rollback, 1, &world);
        }
        stop_controllers(&mut world);
        let is_equal = found(series >> 4).is_empty();
        assert_eq!(writes(&mut rollback, 2, &world), is_equal, "{series:b}, {is_interrupted}");
    }
}

#[test]
fn changes_after_the_comparison_must_have_arrived() {
    for (awaited, claimed_in, written_in, expected) in
        [(454, 2, 2, true), (455, 2, 2, false), (454, 3, 2, false), (454, 3, 3, true)]
    {
        let (mut rollback, mut world) = (Rollback::new(false), world(DUAL_WRITE));
        world.comparison.awaited = Some(awaited);
        assert!(step(&mut rollback, 0, &world).1.contains("the leader (3000) last"));
        stop_controllers(&mut world);
        world.zookeeper.controller =
            Some(ControllerNode { id: NodeId(3001), kraft_epoch: Some(claimed_in) });
        world.zookeeper.migration =
            Some(MigrationNode::Copied(MigrationProgress { epoch: written_in, ..COPIED }));
        assert_eq!(writes(&mut rollback, 1, &world), expected, "{awaited}, {claimed_in}");
    }
}

#[test]
fn missing_comparison_is_named_as_the_reason_to_wait() {
    let mut world = world(DUAL_WRITE);
    stop_controllers(&mut world);
    let (_, text) = step(&mut Rollback::new(false), 0, &world);
    assert!(text.contains("it may lack changes, because this command has no recent comparison"));
    let (findings, _) = world.observe(|it| Rollback::new(true).step(Duration::ZERO, it));
    let reason = reason_to_wait(&findings);
    assert!(reason.starts_with("the cluster is not ready for the next step yet"), "{reason}");
}

#[test]
fn comparison_that_is_old_or_before_the_copy_does_not_count() {
    for (state, second, is_copied, expected) in [
        (DUAL_WRITE, 1, true, true),
        (DUAL_WRITE, 601, true, false),
        (BEFORE_COPY, 1, false, true),
        (BEFORE_COPY, 1, true, false),
    ] {
        let (mut rollback, mut world) = (Rollback::new(false), world(state));
        step(&mut rollback, 0, &world);
        stop_controllers(&mut world);
        world.zookeeper.controller =
            Some(ControllerNode { id: NodeId(3000), kraft_epoch: Some(2) });
        let node = if is_copied { MigrationNode::Copied(COPIED) } else { MigrationNode::NotCopied };
        world.zookeeper.migration = Some(node);
        assert_eq!(writes(&mut rollback, second, &world), expected, "{state}, {second}");
    }
}

#[test]
fn deleted_controller_znode_does_not_hide_changes_of_brokers_in_kraft_mode() {
    let mut world = world(DUAL_WRITE);
    world.zookeeper.brokers.remove(&NodeId(2));
    world.register_broker(2, false);
    world.zookeeper.controller = None;
    let (next, text) = step(&mut Rollback::new(false), 0, &world);
    assert!(next == RollbackStep::Wait && text.contains("a rollback loses them"), "{text}");
    assert!(step(&mut Rollback::new(true), 0, &world).1.contains("restart broker(s) 2"));
}

#[test]
fn migration_that_has_ended_is_never_rolled_back() {
    let mut world = world(FINISHED);
    for _ in ["with the state in the log", "after a snapshot without it"] {
        let (step, text) = step(&mut Rollback::new(true), 0, &world);
        assert!(step == RollbackStep::Impossible && text.contains("no way back"), "{text}");
        world.image.as_mut().expect("a quorum").zk_migration = None;
    }
}

#[test]
fn broker_stays_the_controller_if_its_epoch_is_high_enough() {
    let mut state = world(BEFORE_COPY).zookeeper;
    (state.controller_epoch, state.migration) = (Some(51), Some(MigrationNode::NotCopied));
    let expected = [
        Write::Check { path: path::CLUSTER_ID.into(), version: 10 },
        Write::Check { path: path::CONTROLLER_EPOCH.into(), version: 12 },
        Write::Delete { path: path::MIGRATION.into(), version: Some(13) },
    ];
    assert_eq!(rollback_writes(&state), expected);
    state.migration = None;
    assert_eq!(rollback_writes(&state), []);
}

/// The quorum runs in the first three steps.
#[test]
fn outage_of_zookeeper_needs_a_new_comparison() {
    for (before_step, expected) in [(1, true), (2, false), (3, false), (4, true)] {
        let (mut rollback, mut world) = (Rollback::new(false), world(DUAL_WRITE));
        for second in 0..5 {
            if second == 3 {
                stop_controllers(&mut world);
            }
            if second == before_step {
                rollback.on_outage();
            }
            let (_, text) = step(&mut rollback, second, &world);
            assert_eq!(text.contains("stop all"), second < 3 && second != before_step, "{text}");
        }
        assert_eq!(writes(&mut rollback, 5, &world), expected, "{before_step}");
    }
}

#[test]
fn change_after_the_last_comparison_must_reach_zookeeper() {
    for (offset, expected) in [(0, true), (i64::MAX, false)] {
        let (mut rollback, mut world) = (Rollback::new(false), world(DUAL_WRITE));
        step(&mut rollback, 0, &world);
        rollback.on_change(offset);
        stop_controllers(&mut world);
        assert_eq!(writes(&mut rollback, 1, &world), expected);
    }
}

#[test]
fn recovered_quorum_that_takes_no_control_can_be_given_up() {
    let mut world = world(DUAL_WRITE);
    world.comparison = Comparison::new(["topic late".to_owned()].into(), 9);
    let mut rollback = Rollback::new(true);
    assert_eq!(step(&mut rollback, 0, &world).0, RollbackStep::Wait);
    world.leader_epoch = 63_000_000;
    let (next, text) = step(&mut Rollback::new(false), 0, &world);
    assert_eq!(next, RollbackStep::Wait);
    assert!(text.contains("--accept-loss") && !text.contains("restart the leading"), "{text}");
    world.register_broker(2, false);
    let (_, text) = step(&mut rollback, 1, &world);
    assert!(text.contains("is an outage") && text.contains("topic late"), "{text}");
    world.register_broker(2, true);
    let (_, text) = step(&mut rollback, 1, &world);
    assert!(text.contains("stop all controllers"), "{text}");
    stop_controllers(&mut world);
    assert!(writes(&mut rollback, 2, &world));
}

/// The broker that responds has no metadata, so it lists no other.
#[test]
fn rollback_without_a_quorum_waits_for_a_broker_that_may_run_in_kraft_mode() {
    let mut world = world(DUAL_WRITE);
    stop_controllers(&mut world);
    let mut has_seen_it = Rollback::new(true);
    step(&mut has_seen_it, 0, &world);
    world.zookeeper.brokers.remove(&NodeId(2));
    world.brokers.remove(&NodeId(2));
    assert!(!writes(&mut Rollback::new(true), 0, &world));
    assert!(writes(&mut has_seen_it, 1, &world), "it has stopped in ZooKeeper mode");
    let without = |id| Rollback::new(true).without_brokers([NodeId(id)].into());
    assert!(writes(&mut without(2), 0, &world));
    let (next, text) = step(&mut without(77), 0, &world);
    assert!(next == RollbackStep::Wait && text.contains("broker 77 has no replicas"), "{text}");
    world.zookeeper.controller = Some(ControllerNode { id: NodeId(1), kraft_epoch: None });
    assert!(!writes(&mut Rollback::new(true), 0, &world), "somebody has deleted /controller");
}

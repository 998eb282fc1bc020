//! What the controller tells its operator, and when it stays silent.

use crate::world::{Wants, World, broker, config};
use quorate_base::{Incident, LogLevel, NodeId, Uuid};
use quorate_controller::{Event, FastFencing, FencingResults};
use quorate_protocol::messages::elect_leaders_request::TopicPartitions;
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::{
    BrokerRegistrationRequest, ControllerRegistrationRequest, ElectLeadersRequest,
    IncrementalAlterConfigsRequest,
};
use quorate_protocol::{ControllerRequest, ErrorCode};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn reported(world: &World, kind: Incident) -> Vec<&str> {
    let lines = world.told.iter().filter(|(level, _)| *level == LogLevel::Incident(kind));
    lines.map(|(_, line)| line.as_str()).collect()
}

/// Reports broker 1 as dead, and returns whether it is fenced then.
fn seems_dead(world: &mut World, epoch: i64) -> bool {
    world.step(Event::BrokerProcessDead { broker: NodeId(1), epoch, silent_since: world.now.time });
    world.commit();
    world.controller.committed().cluster.broker(NodeId(1)).expect("registered").fenced
}

fn results_after_session(world: &mut World) -> FencingResults {
    let end = world.now.time + 20 * SECOND;
    while world.now.time < end {
        world.timeout();
        world.commit();
    }
    world.controller.fencing_results().clone()
}

fn set_fast_fencing(world: &mut World, value: &str) -> Vec<i16> {
    set(world, FastFencing::SETTING, value)
}

fn set(world: &mut World, name: &str, value: &str) -> Vec<i16> {
    let (name, value) = (name.into(), Some(value.into()));
    let configs = vec![AlterableConfig { name, value, ..Default::default() }];
    let resources = vec![AlterConfigsResource { resource_type: 4, configs, ..Default::default() }];
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    world.ask(ControllerRequest::IncrementalAlterConfigs(request)).error_codes()
}

#[test]
fn guesses_are_judged_by_the_next_heartbeat() {
    for (mode, is_alive) in [("observe", false), ("observe", true), ("on", false), ("on", true)] {
        let mut world = World::active(30);
        assert_eq!(set_fast_fencing(&mut world, mode), [0]);
        let epoch = world.bring_up(1);
        world.wait(SECOND);
        assert_eq!(seems_dead(&mut world, epoch), mode == "on");
        world.wait(SECOND);
        // A second report is the same guess.
        seems_dead(&mut world, epoch);
        if is_alive {
            world.beat(1, epoch, Wants::Nothing);
        }
        let results = results_after_session(&mut world);
        let saved = config(30).settings.broker_session_timeout - SECOND;
        let expected = if is_alive { (0, 1, Duration::ZERO) } else { (1, 0, saved) };
        assert_eq!((results.right, results.wrong, results.saved), expected, "{mode}");
        assert_eq!(world.told.iter().any(|(_, it)| it.contains("was wrong: broker 1")), is_alive);
    }
}

#[test]
fn clean_shutdown_is_no_guess() {
    let mut world = World::active(30);
    let epoch = world.bring_up(1);
    assert!(world.beat(1, epoch, Wants::ShutDown).should_shut_down);
    seems_dead(&mut world, epoch);
    assert_eq!(results_after_session(&mut world), FencingResults::default());
}

#[test]
fn wrong_value_of_fast_fencing_is_refused() {
    let mut world = World::active(30);
    assert_eq!(set_fast_fencing(&mut world, "yes"), [ErrorCode::InvalidConfig.code()]);
    for without_effect in ["quorate.fast.fencin", "quorate.topic.policy.partitions"] {
        assert_eq!(set(&mut world, without_effect, "on"), [ErrorCode::InvalidConfig.code()]);
    }
    assert_eq!(world.controller.fast_fencing(), FastFencing::Observe);
}

#[test]
fn second_broker_is_reported_but_no_restart() {
    for first_runs in [true, false] {
        let mut world = World::active(30);
        let epoch = world.bring_up(1);
        for _ in 0..30 {
            world.wait(SECOND);
            if first_runs {
                world.beat(1, epoch, Wants::Nothing);
            }
            world.try_register(BrokerRegistrationRequest {
                incarnation_id: Uuid::from_u128(999_999),
                ..broker(1)
            });
        }
        assert_eq!(reported(&world, Incident::DuplicateNode).len(), usize::from(first_runs));
    }
}

#[test]
fn second_controller_is_reported_but_no_restarts() {
    let (taking_turns, restarts, late_request) =
        ([1, 2, 1, 2, 1, 2], [1, 2, 3, 4, 5, 6], [1, 1, 1, 2, 1, 2]);
    for (incarnations, lines) in [(taking_turns, 1), (restarts, 0), (late_request, 0)] {
        let mut world = World::active(30);
        for incarnation in [9].into_iter().chain(incarnations) {
            world.wait(SECOND);
            let incarnation_id = Uuid::from_u128(100 + incarnation);
            let request = ControllerRegistrationRequest {
                controller_id: 2,
                incarnation_id,
                ..Default::default()
            };
            world.ask(ControllerRequest::ControllerRegistration(request));
        }
        assert_eq!(reported(&world, Incident::DuplicateNode).len(), lines, "{incarnations:?}");
    }
}

#[test]
fn unclean_election_is_reported_once_when_committed() {
    let mut world = World::active(21);
    let epochs = [world.bring_up(1), world.bring_up(2)];
    world.create_topic("t", &[1, 2]);
    world.beat(2, epochs[1], Wants::Fence);
    world.beat(1, epochs[0], Wants::Fence);
    world.beat(2, epochs[1], Wants::Nothing);
    let topic_partitions = Some(vec![TopicPartitions {
        topic: "t".into(),
        partitions: vec![0],
        ..Default::default()
    }]);
    let request = ElectLeadersRequest { election_type: 1, topic_partitions, ..Default::default() };
    world.send(ControllerRequest::ElectLeaders(request));
    assert_eq!(reported(&world, Incident::UncleanElection), [""; 0]);
    world.commit();
    // The partition is still recovering while its leader restarts.
    world.beat(2, epochs[1], Wants::Fence);
    world.beat(2, epochs[1], Wants::Nothing);
    let lines = reported(&world, Incident::UncleanElection);
    assert!(lines.len() == 1 && lines[0].contains("t-0 (now led by 2)"), "{lines:?}");
}

#[test]
fn broker_that_applies_no_metadata_is_reported() {
    for (progress, lines) in [(0, 1), (1, 0)] {
        let mut world = World::active(30);
        let broker_epoch = world.bring_up(1);
        for second in 0..40 {
            world.wait(SECOND);
            let request = quorate_protocol::messages::BrokerHeartbeatRequest {
                broker_id: 1,
                broker_epoch,
                current_metadata_offset: broker_epoch + progress * second / 4,
                ..Default::default()
            };
            world.ask(ControllerRequest::BrokerHeartbeat(request));
        }
        assert_eq!(reported(&world, Incident::BrokerStuck).len(), lines);
    }
}

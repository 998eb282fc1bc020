//! Large decisions are made in steps, and nobody waits for them who need not.

use crate::large::{self, BROKERS, directories, heartbeat, some_event, topic_id};
use crate::world::{SESSION, Wants, World, error};
use quorate_base::{NodeId, Prng};
use quorate_controller::explain::{Cause, LogPosition, PartitionHistory, Scope};
use quorate_controller::{
    Event, MAX_RECORDS_PER_BATCH, PARTITIONS_PER_STEP, UNCOMMITTED_RECORDS_MAX,
};
use quorate_metadata::{Image, Partition, PartitionState};
use quorate_protocol::messages::*;
use quorate_protocol::records::{ConfigRecord, PartitionRecord};
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode, MetadataRecord};
use std::time::Duration;

const STEP: usize = 8;

fn image() -> Image {
    large::image(40, true, &mut Prng::new(1))
}

fn want_fence(world: &World, id: i32) -> ControllerRequest {
    BrokerHeartbeatRequest { want_fence: true, ..heartbeat(world, id) }.into()
}

fn is_fenced(world: &World, id: i32) -> bool {
    world.controller.committed().cluster.broker(NodeId(id)).is_none_or(|it| it.fenced)
}

fn next_step(world: &mut World) {
    world.step(Event::Timeout);
    world.commit();
}

#[test]
fn steps_end_where_one_decision_ends() {
    for seed in 0..12 {
        let image = large::image(12, seed % 3 > 0, &mut Prng::new(seed));
        let mut worlds = [usize::MAX, 10, 2].map(|it| (large::world(&image, it), Prng::new(seed)));
        for _ in 0..40 {
            let images = worlds.each_mut().map(|(world, prng)| {
                let request = some_event(world, prng);
                world.ask(request);
                world.controller.committed().clone()
            });
            for other in &images[1..] {
                let diff = images[0].diff(other);
                assert_eq!(diff.partitions().next(), None, "seed {seed}");
            }
        }
    }
}

/// Each broker departs once, while the earlier departures are unfinished. Users move partitions in between.
#[test]
fn overlapping_events_keep_their_order() {
    for seed in 0..150 {
        let prng = &mut Prng::new(seed);
        let (mut image, allows_unclean) = (large::image(12, seed % 3 > 0, prng), seed % 2 == 0);
        let (name, value) =
            ("unclean.leader.election.enable".into(), Some(allows_unclean.to_string().into()));
        let unclean = ConfigRecord { resource_type: 4, name, value, ..Default::default() };
        image.apply(&unclean.into()).expect("applies");
        let step = [1, 2, 12][prng.below(3) as usize];
        let mut worlds = [usize::MAX, step].map(|it| large::world(&image, it));
        let first = prng.below(BROKERS as u64) as i32;
        for id in (0..BROKERS).map(|it| (first + it) % BROKERS + 1) {
            let beat = heartbeat(&worlds[0], id);
            let mut requests = vec![match prng.below(4) {
                // With few partitions, a live broker's request only waits for its turn.
                0 if step < 12 => BrokerHeartbeatRequest { want_shut_down: true, ..beat }.into(),
                1 => UnregisterBrokerRequest { broker_id: id, ..Default::default() }.into(),
                2 => BrokerHeartbeatRequest {
                    offline_log_dirs: directories(id)[1..].to_vec(),
                    ..beat
                }
                .into(),
                _ => want_fence(&worlds[0], id),
            }];
            // An unclean election can leave a reassignment that any later decision completes. Steps skip partitions that
            // a departure does not change, so they would not.
            let moves = if allows_unclean { 0 } else { 3 };
            requests.extend((0..moves).map(|it| {
                // The replicas of partition 0 limit the min ISR of all others, and a step uses the current one.
                let (topic, index) = (2 * id + prng.below(2) as i32, 1 + it);
                let replicas = image.topics.partition(topic_id(topic), index).unwrap().replicas();
                large::reassign(topic, index, vec![replicas[prng.below(3) as usize].0])
            }));
            for request in requests {
                for world in &mut worlds {
                    world.send(request.clone());
                    world.commit();
                }
                (0..prng.below(2)).for_each(|_| next_step(&mut worlds[1]));
            }
        }
        worlds[1].settle();
        let [whole, in_steps] = worlds.each_ref().map(|it| it.controller.committed());
        for change in whole.diff(in_steps).partitions() {
            // A new replica has no directory yet if its broker still seems to have two.
            let state =
                |it: &Partition| PartitionState { directories: Vec::new(), ..it.to_state() };
            assert_eq!(change.old.map(state), change.new.map(state), "seed {seed}");
        }
    }
}

#[test]
fn new_topics_keep_no_departure_from_ending() {
    let mut world = large::world(&image(), 1);
    world.send(want_fence(&world, 1));
    for number in 0..image().topics.count_on_broker(NodeId(1)) {
        let (name, replication_factor) = (format!("new{number}").into(), BROKERS as i16);
        let topic = create_topics_request::CreatableTopic {
            name,
            num_partitions: 2,
            replication_factor,
            ..Default::default()
        };
        world.send(
            CreateTopicsRequest { topics: vec![topic], timeout_ms: 1_000, ..Default::default() }
                .into(),
        );
        next_step(&mut world);
    }
    assert!(is_fenced(&world, 1));
}

/// A request that clears the ELRs of one topic, or of all.
fn set_min_isr(topic: Option<&'static str>, value: &'static str) -> ControllerRequest {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let configs = vec![AlterableConfig {
        name: "min.insync.replicas".into(),
        value: Some(value.into()),
        ..Default::default()
    }];
    let resources = vec![AlterConfigsResource {
        resource_type: if topic.is_some() { 2 } else { 4 },
        resource_name: topic.unwrap_or_default().into(),
        configs,
        ..Default::default()
    }];
    IncrementalAlterConfigsRequest { resources, ..Default::default() }.into()
}

#[test]
fn elr_is_not_cleared_before_a_departure_that_needs_it() {
    let images = [usize::MAX, STEP].map(|step| {
        let mut world = large::world(&image(), step);
        world.send(BrokerHeartbeatRequest { want_shut_down: true, ..heartbeat(&world, 1) }.into());
        world.ask(set_min_isr(None, "3"));
        assert!(world.written().contains(&"ClearElrRecord"));
        world.controller.committed().clone()
    });
    assert_eq!(images[0].diff(&images[1]).partitions().next(), None);
}

#[test]
fn later_departures_do_not_delay_a_change_of_min_isr() {
    let mut world = large::world(&image(), STEP);
    world.send(want_fence(&world, 1));
    let change = world.send(set_min_isr(None, "3"));
    (0..8).for_each(|_| next_step(&mut world));
    assert!(!world.answers.contains_key(&change));
    world.send(want_fence(&world, 2));
    while !world.answers.contains_key(&change) {
        next_step(&mut world);
    }
    assert!(is_fenced(&world, 1) && !is_fenced(&world, 2));
}

#[test]
fn elr_is_not_cleared_before_its_election() {
    let mut world = large::world(&image(), STEP);
    for id in 1..=BROKERS {
        world.ask(want_fence(&world, id));
    }
    for id in 1..=BROKERS {
        world.send(heartbeat(&world, id).into());
    }
    world.ask(set_min_isr(Some("t39"), "1"));
    assert!(world.written().contains(&"ClearElrRecord"));
    assert_eq!(world.controller.committed().topics.count_without_leader(), 0);
}

#[test]
fn reassignment_is_not_cancelled_before_an_earlier_election() {
    let mut world = large::world(&image(), STEP);
    (1..=BROKERS).for_each(|it| drop(world.ask(want_fence(&world, it))));
    let mut image = world.controller.committed().clone();
    let (topic_id, name) = (topic_id(39), "unclean.leader.election.enable".into());
    let unclean = ConfigRecord {
        resource_type: 2,
        resource_name: "t39".into(),
        name,
        value: Some("true".into()),
        ..Default::default()
    };
    let leaders = [usize::MAX, STEP].map(|step| {
        // Only broker 2 has all records.
        let moving = PartitionRecord {
            topic_id,
            partition_id: 3,
            replicas: vec![1, 2, 3],
            adding_replicas: vec![3],
            eligible_leader_replicas: Some(vec![2]),
            leader: -1,
            ..Default::default()
        };
        image.apply(&moving.into()).expect("applies");
        image.apply(&unclean.clone().into()).expect("applies");
        let mut world = large::world(&image, step);
        world.send(heartbeat(&world, 2).into());
        world.send(heartbeat(&world, 1).into());
        let ControllerRequest::AlterPartitionReassignments(mut cancel) =
            large::reassign(39, 3, vec![])
        else {
            unreachable!("it is a reassignment")
        };
        cancel.topics[0].partitions[0].replicas = None;
        world.ask(cancel.into());
        let partition = world.controller.committed().topics.partition(topic_id, 3).expect("exists");
        assert!(!partition.is_reassigning());
        partition.leader()
    });
    assert_eq!(leaders, [Some(NodeId(2)); 2]);
}

#[test]
fn heartbeat_of_closed_connection_unfences_nobody() {
    let mut world = large::world(&image(), STEP);
    world.send(want_fence(&world, 1));
    let token = world.send(heartbeat(&world, 1).into());
    world.step(Event::Cancelled { token });
    world.settle();
    assert!(is_fenced(&world, 1));
}

#[test]
fn withdrawn_heartbeat_is_decided_only_if_its_work_has_begun() {
    let mut world = large::world(&image(), STEP);
    let tokens = [world.send(want_fence(&world, 1)), world.send(heartbeat(&world, 1).into())];
    for token in tokens {
        world.step(Event::Withdrawn { token });
    }
    world.settle();
    assert!(is_fenced(&world, 1));
    assert!(tokens.iter().all(|it| world.answers.contains_key(it)));
}

#[test]
fn others_get_responses_between_steps() {
    let mut world = large::world(&image(), STEP);
    let fencing = world.send(want_fence(&world, 1));
    let mut steps = 0;
    while !world.answers.contains_key(&fencing) {
        assert!(!is_fenced(&world, 1));
        let other = world.send(heartbeat(&world, 2).into());
        assert!(world.answers.contains_key(&other));
        world.take_records();
        next_step(&mut world);
        assert!(world.take_records().len() <= STEP + 1);
        steps += 1;
    }
    assert!(is_fenced(&world, 1));
    assert_eq!(steps, image().topics.count_on_broker(NodeId(1)).div_ceil(STEP));
}

#[test]
fn event_of_one_batch_waits_its_turn_and_is_one_batch() {
    let mut world = large::world(&image(), 200);
    world.take_records();
    let fencing = world.send(want_fence(&world, 1));
    assert_eq!(world.written(), [""; 0]);
    next_step(&mut world);
    assert_eq!(world.appends.len(), 1);
    assert!(world.answers.contains_key(&fencing) && is_fenced(&world, 1));
}

#[test]
fn brokers_that_leave_together_share_one_walk() {
    let image = image();
    let (mut whole, mut world) = (large::world(&image, usize::MAX), large::world(&image, STEP));
    for id in 1..=BROKERS {
        whole.ask(want_fence(&whole, id));
        world.send(want_fence(&world, id));
    }
    world.take_records();
    let (mut topics, before) = (Vec::new(), world.controller.steps().made);
    while !(1..=BROKERS).all(|it| is_fenced(&world, it)) {
        next_step(&mut world);
        let records = world.take_records();
        // The last partition of a step gets all its changes.
        assert!(records.len() < STEP + 3, "{} records in one step", records.len());
        topics.extend(records.iter().filter_map(|(it, _)| match it {
            MetadataRecord::PartitionChange(change) => Some(change.topic_id),
            _ => None,
        }));
    }
    assert!(topics.is_sorted(), "a topic was visited twice");
    let steps = world.controller.steps().made - before;
    assert!(steps as usize <= topics.len() / STEP + BROKERS as usize + 1, "{steps} steps");
    let diff = whole.controller.committed().diff(world.controller.committed());
    assert_eq!(diff.partitions().next(), None);
}

#[test]
fn election_for_all_topics_is_limited() {
    let mut world = large::world(&large::image(13_000, false, &mut Prng::new(1)), usize::MAX);
    let elect = || ElectLeadersRequest { topic_partitions: None, ..Default::default() }.into();
    let error = |response| match response {
        AnyResponse::ElectLeaders(it) => it.error_code,
        other => panic!("{other:?}"),
    };
    assert_eq!(error(world.ask(elect())), ErrorCode::None.code());
    (1..=BROKERS).for_each(|it| drop(world.ask(want_fence(&world, it))));
    assert_eq!(error(world.ask(elect())), ErrorCode::PolicyViolation.code());
}

#[test]
fn users_wait_while_too_much_is_uncommitted() {
    let mut world = large::world(&image(), STEP);
    // The log has grown, and no other voter has followed.
    world.end += 2 * UNCOMMITTED_RECORDS_MAX;
    let user = world.send(large::reassign(0, 0, vec![1]));
    let Some(AnyResponse::AlterPartitionReassignments(response)) = world.answers.remove(&user)
    else {
        panic!("the request waits")
    };
    assert_eq!(response.error_code, ErrorCode::RequestTimedOut.code());
    world.send(want_fence(&world, 1));
    assert_eq!(world.controller.backlog().waiting_events, 1, "a broker is still served");
}

#[test]
fn steps_wait_for_their_commit() {
    let mut world = large::world(&image(), STEP);
    world.take_records();
    world.send(want_fence(&world, 1));
    (0..10).for_each(|_| world.step(Event::Timeout));
    assert_eq!(world.appends.len(), 4);
    assert!(world.controller.next_timeout().is_some_and(|(at, _)| at > world.now.time));
    world.commit();
    assert!(world.controller.next_timeout().is_some_and(|(at, _)| at <= world.now.time));
}

#[test]
fn waiting_broker_keeps_its_session() {
    let mut world = large::world(&image(), STEP);
    let offline_log_dirs = directories(1)[1..].to_vec();
    let waits =
        world.send(BrokerHeartbeatRequest { offline_log_dirs, ..heartbeat(&world, 1) }.into());
    while !world.answers.contains_key(&waits) {
        world.wait(SESSION / 2);
        for id in 2..=BROKERS {
            world.send(heartbeat(&world, id).into());
        }
        next_step(&mut world);
    }
    next_step(&mut world);
    world.settle();
    assert!(!is_fenced(&world, 1));
}

#[test]
fn sessions_do_not_run_while_the_controller_is_paused() {
    let mut world = World::active(30);
    world.bring_up(1);
    world.wait(SESSION / 2 + 3 * SESSION);
    world.step(Event::WasPaused { length: 3 * SESSION });
    next_step(&mut world);
    assert!(!is_fenced(&world, 1));
    world.wait(SESSION / 2);
    next_step(&mut world);
    assert!(is_fenced(&world, 1), "only the pause is left out");
}

#[test]
fn heartbeat_counts_from_its_arrival() {
    for (arrived, fenced) in [(SESSION - Duration::from_millis(1), false), (SESSION, true)] {
        let mut world = World::active(30);
        world.bring_up(1);
        let since = world.now.time + arrived;
        world.wait(2 * SESSION);
        world.step(Event::HeartbeatsQueued { since });
        next_step(&mut world);
        assert_eq!(is_fenced(&world, 1), fenced, "it arrived after {arrived:?}");
        // It may have come from another broker.
        assert_eq!(world.timeout() == "broker session", !fenced);
        world.commit();
        assert!(is_fenced(&world, 1));
    }
}

#[test]
fn waiting_requests_are_limited_and_end_with_the_term() {
    let mut world = large::world(&image(), STEP);
    let tokens: Vec<_> = (0..9).map(|_| world.send(want_fence(&world, 1))).collect();
    next_step(&mut world);
    world.step(Event::Deactivated);
    let errors: Vec<_> =
        tokens.iter().map(|it| error(world.answers[it].error_codes()[0])).collect();
    assert_eq!(errors[..8], [ErrorCode::NotController; 8]);
    assert_eq!(errors[8], ErrorCode::RequestTimedOut);
    assert_eq!(world.controller.backlog(), Default::default());
}

#[test]
fn next_controller_elects_what_interrupted_steps_left() {
    let mut world = large::world(&image(), STEP);
    for id in 1..=3 {
        world.send(want_fence(&world, id));
    }
    (0..8).for_each(|_| next_step(&mut world));
    assert!(world.controller.committed().topics.count_without_leader() > 0);
    world.step(Event::Deactivated);
    world.step(Event::Activated { epoch: 2 });
    world.settle();
    assert_eq!(world.controller.committed().topics.count_without_leader(), 0);
}

#[test]
fn broker_stops_after_all_have_read_the_last_step() {
    let mut world = large::world(&image(), STEP);
    assert!(!world.beat(1, 1, Wants::ShutDown).should_shut_down);
    assert_eq!(world.controller.committed().topics.count_led_by(NodeId(1)), 0);
    for (read, may_stop) in [(world.end - 2, false), (world.end - 1, true)] {
        for id in 2..=BROKERS {
            world.beat_at(id, id.into(), read, Wants::Nothing);
        }
        assert_eq!(world.beat(1, 1, Wants::ShutDown).should_shut_down, may_stop);
    }
}

#[test]
fn changes_of_all_steps_are_explained() {
    let image = large::image(4_400, true, &mut Prng::new(1));
    assert!((1..=2).all(|it| image.topics.count_on_broker(NodeId(it)) > MAX_RECORDS_PER_BATCH));
    let mut world = large::world(&image, PARTITIONS_PER_STEP);
    let mut history = PartitionHistory::new(Scope::Incomplete);
    history.begin(image.clone(), LogPosition::default());
    world.send(want_fence(&world, 1));
    world.send(want_fence(&world, 2));
    while world.controller.backlog().decisions > 0 {
        world.wait(Duration::from_secs(1));
        next_step(&mut world);
    }
    world.ask(heartbeat(&world, 1).into());
    for (offset, (record, _)) in (0..).zip(world.take_records()) {
        history.record(LogPosition { offset, ..Default::default() }, &record).expect("applies");
    }
    history.pause();
    let (mut left, mut returned) = (0, 0);
    for (topic, index) in (0..4_400).flat_map(|it| (0..4).map(move |index| (topic_id(it), index))) {
        let past = history.past(topic, index);
        for (broker, event) in past.left_isr {
            assert_eq!(event.cause, Cause::Fenced(broker));
            left += 1;
        }
        if history.image().topics.partition(topic, index).unwrap().leader() == Some(NodeId(1)) {
            assert_eq!(past.leader.map(|it| it.cause), Some(Cause::Returned(NodeId(1))));
            returned += 1;
        }
    }
    assert!(left > MAX_RECORDS_PER_BATCH && returned > 100, "{left}, {returned}");
}

#[test]
fn large_responses_do_not_pile_up() {
    let mut world = World::active(21);
    world.bring_up(11);
    let create = |prefix: &str, count: usize| -> ControllerRequest {
        let topic = |number| create_topics_request::CreatableTopic {
            name: format!("{prefix}{number}").as_str().into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let topics = (0..count).map(topic).collect();
        CreateTopicsRequest {
            topics,
            validate_only: count > 1,
            timeout_ms: 1_000,
            ..Default::default()
        }
        .into()
    };
    world.send(create("uncommitted", 1));
    let tokens = [(); 14].map(|()| world.send(create("many", 4_999)));
    let waiting = tokens.iter().take_while(|it| !world.answers.contains_key(it)).count();
    assert!((5..tokens.len()).contains(&waiting), "{waiting} wait");
    assert!(
        world.answers[&tokens[waiting]].error_codes().contains(&ErrorCode::RequestTimedOut.code())
    );

    world.step(Event::Cancelled { token: tokens[0] });
    let next = world.send(create("many", 4_999));
    assert!(!world.answers.contains_key(&next), "it takes the place of the client that has left");
    world.commit();
    world.create_topic("later", &[11]);
}

#[test]
fn change_that_waited_for_a_fencing_needs_room_again() {
    let mut world = large::world(&image(), STEP);
    world.send(want_fence(&world, 1));
    let change = world.send(set_min_isr(None, "3"));
    while !is_fenced(&world, 1) {
        next_step(&mut world);
    }
    world.end += 2 * UNCOMMITTED_RECORDS_MAX;
    world.step(Event::Timeout);
    assert_eq!(world.answers[&change].error_codes(), [ErrorCode::RequestTimedOut.code()]);
}

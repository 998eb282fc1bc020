//! Situations in which users, the balancer, Kafka and the operator act at the same time. The names tell the required result. Each
//! test is one run; the search next door tries all orders.

use crate::world::{DRAIN, Execution, FULL, LAST, Scenario, UserAction, World};
use quorate_base::{NodeId, Now};
use quorate_reconciler::{
    BalancerRequest, Change, Mode, NodePool, PoolStatus, Queue, Reason, RebalanceSpec,
    RebalanceState, TaskId, plan,
};

/// The operator works until it waits for somebody else. Returns what it did.
fn settle(world: &mut World) -> Vec<Change> {
    let mut done = Vec::new();
    for _ in 0..100 {
        let seen = world.complete(world.truth.clone());
        let mut changes = plan(&seen, Now::default());
        // A request that gets the same response again and again does not count as progress.
        let responses = world.responses.clone();
        changes.retain(|it| !matches!(it, Change::Request(_)) || !world.balancer.is_down);
        if changes.is_empty() {
            return done;
        }
        // After a conflict, the rest is planned again.
        changes.retain(|change| world.execute(&seen, change).expect("no fault"));
        let only_requests = changes.iter().all(|it| matches!(it, Change::Request(_)));
        if only_requests && responses == world.responses && !is_stopping(&changes) {
            return done;
        }
        done.extend(changes);
    }
    panic!("the operator does not settle: {:?}", done.last());
}

fn is_stopping(changes: &[Change]) -> bool {
    changes.iter().any(|it| matches!(it, Change::Request(BalancerRequest::Stop(_))))
}

/// A cluster whose rebalances were started.
fn started(rebalances: &[&'static str]) -> World {
    let rebalances = rebalances.to_vec();
    let scenario = Scenario { rebalances, approves_itself: true, ..Scenario::default() };
    let mut world = World::first(&scenario);
    settle(&mut world);
    world
}

fn act(world: &mut World, action: UserAction) -> Vec<Change> {
    world.act(action);
    settle(world)
}

fn set_replicas(world: &mut World, replicas: u64) {
    world.broker(LAST).expect("it is registered").replicas = replicas;
}

/// The balancer's execution ends.
fn finish(world: &mut World, execution: Execution) {
    let id = world.balancer.running().expect("something runs").0.clone();
    world.balancer.tasks.get_mut(&id).expect("it is known").1 = Some(execution);
}

fn state(world: &World, uid: &str) -> (RebalanceState, Reason) {
    let status = world.truth.rebalances[uid].status.as_ref().expect("it has a status");
    (status.state, status.reason)
}

fn pool(world: &mut World) -> &mut NodePool {
    world.truth.pools.values_mut().next().expect("there is a pool")
}

const REMOVED: (RebalanceState, Reason) = (RebalanceState::Ready, Reason::CompletedBrokersRemoved);
const COMPLETED: (RebalanceState, Reason) = (RebalanceState::Ready, Reason::Completed);
const MOVING: (RebalanceState, Reason) = (RebalanceState::Rebalancing, Reason::MovingReplicas);

#[test]
fn drain_and_scale_down_end_ready() {
    let mut world = started(&[DRAIN]);
    set_replicas(&mut world, 0);
    world.balancer.is_down = true;
    let changes = act(&mut world, UserAction::ScaleDown);
    assert_eq!(state(&world, DRAIN), REMOVED);
    let is_unready = |it: &Change| matches!(it, Change::WriteKafka(it) if !it.is_ready);
    assert!(
        !changes.iter().any(is_unready),
        "a scale-down makes the cluster NotReady: {changes:?}"
    );
    let position =
        |wanted: fn(&Change) -> bool| changes.iter().position(wanted).expect("it happens");
    let ready = position(
        |it| matches!(it, Change::WriteRebalance(_, it) if it.state == RebalanceState::Ready),
    );
    assert!(ready < position(|it| matches!(it, Change::DeletePod(_))), "{changes:?}");
    assert_eq!(pool(&mut world).status.node_ids.len(), 2);
    assert!(!world.truth.pods.contains(&LAST) && world.queue().removal.is_none());
    world.balancer.is_down = false;
    settle(&mut world);
    assert_eq!(state(&world, DRAIN), REMOVED);
}

#[test]
fn drain_is_ready_without_queue_and_status() {
    let mut world = started(&[DRAIN]);
    set_replicas(&mut world, 0);
    act(&mut world, UserAction::ScaleDown);
    world.truth.queue = Queue::default();
    settle(&mut world);
    assert_eq!(state(&world, DRAIN), REMOVED);
    finish(&mut world, Execution::Completed);
    world.truth.queue = Queue::default();
    world.truth.rebalances.get_mut(DRAIN).expect("it exists").status = None;
    settle(&mut world);
    assert_eq!(state(&world, DRAIN), COMPLETED);
}

#[test]
fn moves_survive_balancer_and_kafka_outages() {
    let mut world = started(&[DRAIN]);
    world.balancer.is_down = true;
    settle(&mut world);
    assert_eq!(state(&world, DRAIN), (RebalanceState::Rebalancing, Reason::BalancerUnavailable));
    world.balancer.is_down = false;
    settle(&mut world);
    assert_eq!(state(&world, DRAIN), MOVING);
    assert_eq!(world.balancer.tasks.len(), 2, "a proposal and an execution");
    let brokers = world.truth.brokers.take();
    let seen = world.complete(world.truth.clone());
    let changes = plan(&seen, Now::default());
    assert!(matches!(&changes[..], [Change::WriteKafka(it)] if !it.is_ready), "{changes:?}");
    world.truth.brokers = brokers;
}

#[test]
fn blocked_scale_down_names_the_way_out() {
    let mut world = started(&[]);
    act(&mut world, UserAction::ScaleDown);
    let warnings = &pool(&mut world).status.warnings;
    assert_eq!(warnings[0].reason, Reason::ScaleDownBlocked);
    assert!(warnings[0].message.contains("mode: remove-brokers, brokers: [2]"), "{warnings:?}");
    assert!(warnings[0].message.contains("back to 3"), "{warnings:?}");
    assert_eq!(world.broker(LAST).and_then(|it| it.is_cordoned), Some(true));
    act(&mut world, UserAction::ScaleBack);
    assert!(pool(&mut world).status.warnings.is_empty());
    assert_eq!(world.broker(LAST).and_then(|it| it.is_cordoned), Some(false));
    assert_eq!(*world.queue(), Queue::default());
}

#[test]
fn scale_down_follows_changed_ids() {
    let mut world = started(&[]);
    act(&mut world, UserAction::ScaleDown);
    let cordoned = |world: &World| -> Vec<i32> {
        let brokers = world.truth.brokers.iter().flatten();
        brokers.filter(|(_, it)| it.is_cordoned == Some(true)).map(|(id, _)| id.0).collect()
    };
    assert_eq!(cordoned(&world), [2]);
    pool(&mut world).replicas = 1;
    settle(&mut world);
    assert_eq!(cordoned(&world), [1, 2]);
    pool(&mut world).replicas = 2;
    pool(&mut world).remove_first = vec![NodeId(0)];
    settle(&mut world);
    assert_eq!(cordoned(&world), [0]);
}

#[test]
fn other_pool_grows_during_scale_down() {
    let mut world = started(&[]);
    let status = PoolStatus { node_ids: [NodeId(4)].into(), warnings: Vec::new() };
    let other = NodePool { replicas: 2, status, ..NodePool::default() };
    world.truth.pools.insert("other".to_owned(), other);
    let status = PoolStatus { node_ids: [NodeId(3)].into(), warnings: Vec::new() };
    let controllers =
        NodePool { replicas: 3, has_controllers: true, status, ..NodePool::default() };
    world.truth.pools.insert("controllers".to_owned(), controllers);
    act(&mut world, UserAction::ScaleDown);
    assert_eq!(world.truth.pools["other"].status.node_ids, [NodeId(4), NodeId(5)].into());
    assert!(world.truth.pods.contains(&NodeId(5)));
    let controllers = &world.truth.pools["controllers"].status;
    assert_eq!(
        (controllers.node_ids.len(), controllers.warnings[0].reason),
        (1, Reason::Unsupported)
    );
}

#[test]
fn second_rebalance_waits_for_the_first() {
    let mut world = started(&[DRAIN, FULL]);
    assert_eq!(state(&world, DRAIN), MOVING);
    assert_eq!(state(&world, FULL), (RebalanceState::ProposalReady, Reason::QueuedBehind));
    let message = &world.truth.rebalances[FULL].status.as_ref().expect("it has one").message;
    assert!(message.contains("after the rebalance drain"), "{message}");
    // A command to the second one does not touch the first.
    act(&mut world, UserAction::Refresh(FULL));
    assert_eq!(world.balancer.running().map(|(_, path)| path.starts_with("remove")), Some(true));
    set_replicas(&mut world, 0);
    finish(&mut world, Execution::Completed);
    settle(&mut world);
    assert_eq!((state(&world, DRAIN), state(&world, FULL)), (COMPLETED, MOVING));
}

#[test]
fn two_rebalances_for_one_removal_both_end() {
    let mut world = started(&[DRAIN]);
    let mut second = world.truth.rebalances[DRAIN].clone();
    (second.name, second.status) = ("second".to_owned(), None);
    world.truth.rebalances.insert("second".to_owned(), second);
    settle(&mut world);
    set_replicas(&mut world, 0);
    act(&mut world, UserAction::ScaleDown);
    assert_eq!((state(&world, DRAIN), state(&world, "second")), (REMOVED, REMOVED));
}

#[test]
fn scale_down_waits_for_full_rebalance() {
    let mut world = started(&[FULL]);
    set_replicas(&mut world, 0);
    act(&mut world, UserAction::ScaleDown);
    assert!(world.truth.pods.contains(&LAST), "the rebalance may still fill the broker");
    finish(&mut world, Execution::Completed);
    settle(&mut world);
    assert!(!world.truth.pods.contains(&LAST));
}

#[test]
fn stop_is_confirmed_by_balancer() {
    let mut world = started(&[FULL]);
    world.act(UserAction::Stop(FULL));
    let mut states = Vec::new();
    for change in settle(&mut world) {
        match change {
            Change::WriteRebalance(_, status) => states.push(format!("{:?}", status.reason)),
            Change::Request(BalancerRequest::Stop(_)) => states.push("stop".to_owned()),
            _ => {}
        }
    }
    assert_eq!(states, ["RollingBackMoves", "stop", "StoppedByUser"]);
    assert!(world.truth.rebalances[FULL].command.is_none() && world.balancer.running().is_none());
}

#[test]
fn refresh_and_new_spec_stop_first() {
    let mut world = started(&[FULL]);
    act(&mut world, UserAction::Refresh(FULL));
    assert_eq!((state(&world, FULL), world.balancer.tasks.len()), (MOVING, 4));
    let resource = world.truth.rebalances.get_mut(FULL).expect("it exists");
    resource.generation = 2;
    resource.spec = RebalanceSpec { mode: Mode::AddBrokers, ..RebalanceSpec::default() };
    settle(&mut world);
    assert_eq!(state(&world, FULL), (RebalanceState::NotReady, Reason::InvalidSpec));
    assert!(world.balancer.running().is_none());
}

#[test]
fn repeated_and_wrong_commands_change_nothing() {
    let scenario = Scenario { rebalances: vec![FULL], ..Scenario::default() };
    let mut world = World::first(&scenario);
    settle(&mut world);
    act(&mut world, UserAction::Stop(FULL));
    let status = world.truth.rebalances[FULL].status.as_ref().expect("it has one");
    assert_eq!(status.warnings[0].reason, Reason::InvalidAnnotation);
    assert!(status.warnings[0].message.contains("Use approve or refresh"), "{status:?}");
    act(&mut world, UserAction::Approve(FULL));
    assert_eq!(state(&world, FULL), MOVING);
    act(&mut world, UserAction::Approve(FULL));
    assert_eq!((state(&world, FULL), world.balancer.tasks.len()), (MOVING, 2));
    assert!(world.truth.rebalances[FULL].command.is_none());
}

#[test]
fn deleted_resource_stops_its_moves() {
    let mut world = started(&[FULL]);
    act(&mut world, UserAction::Delete(FULL));
    assert!(world.balancer.running().is_none());
    assert_eq!(*world.queue(), Queue::default());
}

#[test]
fn unknown_session_of_another_operator_is_no_guess() {
    const CHANGED: (RebalanceState, Reason) = (RebalanceState::NotReady, Reason::BalancerChanged);
    for session in [None, Some(TaskId("unknown".to_owned()))] {
        for (uid, left, expected) in
            [(DRAIN, 0, COMPLETED), (DRAIN, 1, CHANGED), (FULL, 0, CHANGED)]
        {
            let mut world = started(&[uid]);
            (world.truth.queue, world.balancer) = (Queue::default(), Default::default());
            world.responses.clear();
            let status = world.truth.rebalances.get_mut(uid).and_then(|it| it.status.as_mut());
            status.expect("it has one").task = session.clone();
            set_replicas(&mut world, left);
            settle(&mut world);
            assert_eq!(state(&world, uid), expected);
            assert!(world.balancer.tasks.is_empty(), "the operator requested something");
        }
    }
}

#[test]
fn queue_of_newer_operator_is_not_touched() {
    let why = Queue::from_json(r#"{"version":2,"somethingNew":[]}"#).expect_err("it is newer");
    assert!(why.contains("upgrade this operator"), "{why}");
    assert!(Queue::from_json("{").is_err());
    assert_eq!(Queue::from_json(&Queue::default().to_json()), Ok(Queue::default()));
}

#[test]
fn unsupported_security_stops_everything() {
    let mut world = World::first(&Scenario { rebalances: vec![DRAIN], ..Scenario::default() });
    world.truth.unsupported.required = vec!["spec.kafka.authorization".to_owned()];
    world.truth.pods.clear();
    let changes = settle(&mut world);
    let [Change::WriteKafka(status)] = &changes[..] else { panic!("{changes:?}") };
    assert_eq!((status.is_ready, status.reason), (false, Reason::Unsupported));
    assert!(status.message.contains("spec.kafka.authorization"), "{}", status.message);
}

#[test]
fn ids_of_deleted_pool_are_not_reused() {
    let mut world = started(&[]);
    world.truth.pools.clear();
    let pool = NodePool { replicas: 1, ..NodePool::default() };
    world.truth.pools.insert("new".to_owned(), pool);
    settle(&mut world);
    assert_eq!(world.truth.pools["new"].status.node_ids, [NodeId(3)].into());
}

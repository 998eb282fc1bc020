//! The interleavings 1 to 15 and 45 to 51 of docs/conformance/operator.md: processes fail, and requests are impossible.

use crate::script::{COMPLETED, MOVING, REMOVED, says, started, warning};
use crate::world::UserAction::{Reconfigure, Refresh, ScaleDown, Stop};
use crate::world::{DRAIN, FULL, LAST, POOL, Scenario, World};
use quorate_base::{NodeId, Now};
use quorate_reconciler::RebalanceState::{NotReady, PendingProposal, Ready, Rebalancing};
use quorate_reconciler::{BalancerPod, Change, Mode, Queue, Reason, TaskId, plan};

#[test]
fn row_01_drain_is_ready_before_its_pod_goes() {
    let mut world = started(&[DRAIN]);
    world.broker(LAST).replicas = 0;
    let done = world.after(ScaleDown);
    assert_eq!((world.state(DRAIN), world.ids(POOL)), (REMOVED, vec![0, 1]));
    assert!(done.reason(REMOVED.1) < done.at(&Change::DeletePod(LAST)));
    assert!(done.at(&Change::DeletePod(LAST)) < done.at(&Change::Unregister(LAST)));
    assert!(
        !done.changes.iter().any(|it| matches!(it, Change::WriteKafka(it) if !it.is_ready)),
        "{done:?}"
    );
    assert_eq!(done.events, [REMOVED.1]);
}

#[test]
fn row_02_drain_is_ready_without_the_balancer() {
    let mut world = started(&[DRAIN]);
    world.broker(LAST).replicas = 0;
    world.balancer.is_forgetful = true;
    world.balancer.kill();
    world.after(ScaleDown);
    assert_eq!((world.state(DRAIN), world.ids(POOL)), (REMOVED, vec![0, 1]));
    assert!(world.when(|it| it.balancer.is_down = false).changes.is_empty());
}

#[test]
fn row_03_drain_is_ready_without_its_record() {
    for (loses_queue, loses_status) in [(true, false), (false, true), (true, true)] {
        let mut world = started(&[DRAIN]);
        world.truth.claims.insert(LAST);
        world.broker(LAST).replicas = 0;
        world.after(ScaleDown);
        world.rebalance(DRAIN).status.take_if(|_| loses_status);
        if loses_queue {
            world.truth.queue = Queue::default();
        }
        world.replace_operator();
        let tasks = world.balancer.tasks.len();
        world.settle();
        assert_eq!((world.state(DRAIN), world.balancer.tasks.len()), (REMOVED, tasks));
    }
}

#[test]
fn row_04_operator_is_killed_after_each_change() {
    let mut world = started(&[DRAIN]);
    world.broker(LAST).replicas = 0;
    world.act(ScaleDown);
    let count = world.clone().settle().changes.len();
    assert!(count >= 8, "{count}");
    for limit in 0..count {
        let mut world = world.clone();
        world.work(Now::default(), limit);
        world.when(World::replace_operator);
        assert_eq!(
            (world.state(DRAIN), world.registered(), world.executed.len()),
            (REMOVED, vec![0, 1], 1)
        );
    }
}

#[test]
fn row_05_operator_without_the_lease_is_refused() {
    let mut world = started(&[FULL]);
    world.act(Refresh(FULL));
    let is_stop = |it: &Change| matches!(it, Change::Request(_));
    while !world.next_plan().iter().any(is_stop) {
        world.work(Now::default(), 1);
    }
    let (seen, frozen) = (world.complete(world.truth.clone()), world.next_plan());
    world.when(World::replace_operator);
    assert_eq!((world.state(FULL), world.truth.queue.epoch), (MOVING, 2));
    assert!(frozen.iter().all(|it| world.execute(&seen, it) == Ok(false)), "{frozen:?}");
    // It reads everything again.
    world.act(Stop(FULL));
    world.truth.epoch = 1;
    assert_eq!(world.next_plan(), []);
}

#[test]
fn row_06_restarted_balancer_needs_no_new_proposal() {
    let mut world = started(&[DRAIN]);
    let before = world.status(DRAIN).clone();
    world.when(|it| it.balancer.kill());
    let done = world.when(|it| it.balancer.is_down = false);
    assert_eq!((world.status(DRAIN), world.balancer.tasks.len()), (&before, 2));
    assert_eq!(done.events, [Reason::BalancerRestarted]);
    assert!(world.when(|it| it.truth.moved_percent = Some(40)).events.is_empty());
    says(&world.status(DRAIN).message, "40 %");
}

#[test]
fn row_07_absent_balancer_is_reported_once() {
    let mut world = started(&[DRAIN]);
    assert_eq!(world.when(|it| it.balancer.kill()).events, [Reason::BalancerUnavailable]);
    assert_eq!(world.state(DRAIN), (Rebalancing, Reason::BalancerUnavailable));
    warning(&world.kafka().warnings, Reason::BalancerUnavailable);
    assert!(world.kafka().is_ready && world.settle().changes.is_empty());
}

#[test]
fn row_08_rebalance_waits_for_dead_destination() {
    let mut world = started(&[DRAIN]);
    world.when(|it| it.break_node(1));
    assert_eq!(world.state(DRAIN), (Rebalancing, Reason::WaitingForBroker));
    says(&world.status(DRAIN).message, "[1]");
    says(warning(&world.kafka().warnings, Reason::MoveTargetUnavailable), "[1]");
    world.repair_node(1);
    assert_eq!(world.state(DRAIN), MOVING);
}

#[test]
fn row_09_dead_source_is_kept_until_it_is_empty() {
    let mut world = started(&[DRAIN]);
    world.break_node(LAST.0);
    world.after(ScaleDown);
    assert_eq!(world.state(DRAIN), MOVING);
    world.when(|it| it.broker(LAST).offline_partition = Some("t-7".to_owned()));
    assert_eq!(
        (world.state(DRAIN), world.ids(POOL)),
        ((Rebalancing, Reason::OfflinePartitions), vec![0, 1, 2])
    );
    says(world.pool_warning(Reason::OfflinePartitions), "t-7");
    world.pool_warning(Reason::ScaleDownBlocked);
    world.finish_drain();
    assert_eq!(world.registered(), [0, 1]);
}

#[test]
fn row_10_nothing_changes_without_a_quorum() {
    let mut world = started(&[DRAIN]);
    world.after(ScaleDown);
    world.broker(LAST).replicas = 0;
    let metadata = world.truth.metadata.take();
    assert!(world.settle().is_only_status());
    assert_eq!(
        (world.state(DRAIN), world.kafka().reason),
        ((Rebalancing, Reason::WaitingForQuorum), Reason::WaitingForQuorum)
    );
    world.when(|it| it.truth.metadata = metadata);
    assert_eq!(world.state(DRAIN), REMOVED);
}

#[test]
fn row_11_rebalance_continues_while_kafka_is_not_ready() {
    let mut world = started(&[DRAIN]);
    world.truth.unsupported.required = vec!["spec.kafka.authorization".to_owned()];
    world.truth.pods.remove(&NodeId(0));
    assert!(world.after(Reconfigure).is_only_status(), "an insecure node is created");
    assert_eq!((world.state(DRAIN), world.kafka().is_ready), (MOVING, false));
    says(&world.kafka().message, "spec.kafka.authorization");
    world.finish_drain();
    assert_eq!(world.state(DRAIN), COMPLETED);
}

#[test]
fn status_says_what_the_moves_wait_for() {
    let mut world = started(&[DRAIN]);
    world.when(|it| it.truth.moves_wait = Some("Kafka has no coordinator.".to_owned()));
    says(&world.status(DRAIN).message, "Kafka has no coordinator.");
}

#[test]
fn row_12_unknown_brokers_are_named() {
    for mode in [Mode::RemoveBrokers, Mode::AddBrokers] {
        let mut world = started(&[]);
        assert_eq!(world.create("it", mode, &[3]).events, [Reason::UnknownBrokers]);
        assert_eq!(world.state("it"), (NotReady, Reason::UnknownBrokers));
        says(&world.status("it").message, "[3] are unknown. The cluster has [0,1,2]");
        assert!(world.balancer.tasks.is_empty() && world.kafka().is_ready);
        world.when(|it| it.pool(POOL).replicas = 4);
        assert_eq!(
            world.state("it"),
            if mode == Mode::AddBrokers { MOVING } else { (Ready, Reason::NothingToDo) }
        );
    }
}

#[test]
fn row_13_rebalance_waits_for_new_broker() {
    let mut world = started(&[]);
    world.node(NodeId(3)).is_broken = true;
    world.when(|it| it.pool(POOL).replicas = 4);
    world.create("fill", Mode::AddBrokers, &[3]);
    assert_eq!(world.state("fill"), (PendingProposal, Reason::WaitingForBroker));
    world.balancer.refusal = Some((false, "No loads yet."));
    world.repair_node(3);
    assert_eq!(world.state("fill"), (PendingProposal, Reason::WaitingForMetrics));
    world.when(|it| it.balancer.refusal = None);
    assert_eq!(world.state("fill"), MOVING);
}

#[test]
fn row_14_removed_brokers_are_left_out() {
    let mut world = started(&[]);
    world.broker(LAST).replicas = 0;
    world.after(ScaleDown);
    world.create("mixed", Mode::RemoveBrokers, &[1, 2]);
    assert_eq!(world.state("mixed"), MOVING);
    says(world.executing(), "brokerid=1&");
    says(warning(&world.status("mixed").warnings, Reason::PlanAdjusted), "[2]");
}

#[test]
fn row_15_impossible_drain_moves_nothing() {
    for (refusal, reason) in [
        (None, Reason::ReplicationFactorUnreachable),
        (Some("the remaining brokers cannot take the load."), Reason::InsufficientCapacity),
        (
            Some("t has its 2 replicas in different racks, and 1 racks would be left"),
            Reason::HardGoalsUnsatisfiable,
        ),
    ] {
        let mut world = started(&[]);
        world.metadata().widest_topic =
            Some(("t".to_owned(), if refusal.is_some() { 2 } else { 3 }));
        world.balancer.refusal = refusal.map(|it| (true, it));
        world.after(ScaleDown);
        world.create("it", Mode::RemoveBrokers, &[2]);
        assert_eq!((world.state("it"), world.executed.len()), ((NotReady, reason), 0));
        world.pool_warning(Reason::ScaleDownBlocked);
    }
}

/// The arithmetic for partitions that move is tested in `ops::stop_brokers`.
#[test]
fn row_45_roll_during_rebalance_asks_before_each_restart() {
    let mut world = started(&[FULL]);
    world.act(Reconfigure);
    let mut seen = world.complete(world.truth.clone());
    seen.may_stop.values_mut().for_each(|it| *it = Err("t-0 is being moved".to_owned()));
    let changes = plan(&seen, Now::default());
    assert!(
        matches!(&changes[..], [Change::WriteKafka(it)] if it.reason == Reason::RestartBlocked),
        "{changes:?}"
    );
    world.broker(NodeId(0)).has_moves = true;
    assert_eq!(world.settle().restarts(), [1, 2, 0]);
    assert_eq!((world.state(FULL), world.executed.len()), (MOVING, 1));
}

#[test]
fn row_46_new_shared_objects_leave_rebalance_alone() {
    let mut world = started(&[FULL]);
    assert_eq!(world.when(|it| it.truth.lacks_services = true).changes, [Change::CreateServices]);
    let before = world.status(FULL).clone();
    world.when(|it| it.truth.balancer_pod = BalancerPod::Outdated).at(&Change::RestartBalancer);
    world.when(|it| it.balancer.is_down = false);
    assert_eq!((world.status(FULL), world.executed.len()), (&before, 1));
    assert!(world.when(|it| it.truth.balancer_pod = BalancerPod::Unwanted).changes.is_empty());
    world.finish().at(&Change::RestartBalancer);
}

#[test]
fn row_47_queue_of_newer_operator_is_not_touched() {
    let old = Queue::from_json(
        r#"{"version":1,"removal":{"brokers":[2],"phase":"Deleting"},"rebalances":[]}"#,
    );
    assert!(old.is_ok_and(|it| it.is_deleting()));
    let mut world = started(&[DRAIN]);
    assert_eq!(Queue::from_json(&world.truth.queue.to_json()).as_ref(), Ok(&world.truth.queue));
    world.truth.unreadable_queue = Queue::from_json(r#"{"version":999,"somethingNew":[]}"#).err();
    world.truth.queue = Queue::default();
    assert!(world.after(ScaleDown).is_only_status());
    assert_eq!((world.state(DRAIN), world.kafka().reason), (MOVING, Reason::UnreadableQueue));
    says(&world.kafka().message, "upgrade this operator");
}

#[test]
fn row_48_session_of_another_operator_is_no_guess() {
    let changed = (NotReady, Reason::BalancerChanged);
    for session in [None, Some(TaskId("unknown".to_owned()))] {
        for (uid, left, expected) in
            [(DRAIN, 0, COMPLETED), (DRAIN, 1, changed), (FULL, 0, changed)]
        {
            let mut world = started(&[uid]);
            (world.truth.queue, world.balancer) = (Queue::default(), Default::default());
            world.rebalance(uid).status.as_mut().expect("it has one").task = session.clone();
            world.broker(LAST).replicas = left;
            world.when(World::replace_operator);
            assert_eq!((world.state(uid), world.balancer.tasks.len()), (expected, 0));
        }
    }
}

#[test]
fn row_49_own_cordon_goes_and_foreign_one_is_reported() {
    let mut world = started(&[]);
    world.after(ScaleDown);
    world.pool(POOL).replicas = 3;
    world.broker(NodeId(0)).is_cordoned = Some(true);
    world.when(World::replace_operator);
    assert_eq!(world.cordoned(), [0]);
    says(warning(&world.kafka().warnings, Reason::ForeignCordon), "[0]");
}

#[test]
fn row_50_conflict_ends_the_plan_before_a_deletion() {
    let mut world = started(&[DRAIN]);
    world.broker(LAST).replicas = 0;
    world.act(ScaleDown);
    while !world.truth.queue.is_deleting() {
        world.work(Now::default(), 1);
    }
    let (seen, changes) = (world.complete(world.truth.clone()), world.next_plan());
    world.act(Stop(DRAIN));
    assert!(changes.contains(&Change::DeletePod(LAST)) && !changes[0].is_independent());
    assert_eq!(world.execute(&seen, &changes[0]), Ok(false));
    world.settle();
    assert_eq!(world.state(DRAIN), REMOVED);
}

#[test]
fn row_51_clock_jumps_change_only_timestamps() {
    let run = |jumps: &[i64]| {
        let mut world = World::first(&Scenario {
            rebalances: vec![DRAIN],
            approves_itself: true,
            ..Scenario::default()
        });
        world.act(ScaleDown);
        let mut kinds = Vec::new();
        for wall_ms in jumps.iter().copied().cycle().take(40) {
            let done = world.work(Now { wall_ms, ..Now::default() }, 1);
            kinds.extend(done.changes.iter().map(std::mem::discriminant));
        }
        (kinds, world.state(DRAIN))
    };
    assert_eq!(run(&[1 << 45, -5000, 0, 1 << 30]), run(&[0]));
    assert_eq!(run(&[0]).1, MOVING);
}

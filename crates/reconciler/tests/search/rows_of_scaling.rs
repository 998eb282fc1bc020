//! The interleavings 16 to 31, 44 and 52 to 55 of docs/conformance/operator.md: pools change while other work runs.

use crate::balancer::Execution;
use crate::script::{COMPLETED, MOVING, QUEUED, REMOVED, running, says, started, warning};
use crate::world::UserAction::{ScaleBack, ScaleDown};
use crate::world::{AUTO, DRAIN, FULL, LAST, POOL, Scenario, World, pool, rebalance};
use quorate_base::{NodeId, Now};
use quorate_reconciler::RebalanceState::{NotReady, ProposalReady, Ready, Rebalancing, Stopped};
use quorate_reconciler::{Change, Mode, Reason, RebalanceSpec};
use std::time::Duration;

fn automatic() -> World {
    running(&Scenario { has_auto_drain: true, ..Scenario::default() })
}

fn combined() -> World {
    running(&Scenario { is_combined: true, has_auto_drain: true, ..Scenario::default() })
}

#[test]
fn row_16_blocked_scale_down_names_the_way_out() {
    let mut world = started(&[]);
    assert_eq!(world.after(ScaleDown).events, [Reason::ScaleDownBlocked]);
    says(world.pool_warning(Reason::ScaleDownBlocked), "{mode: remove-brokers, brokers: [2]}");
    says(world.pool_warning(Reason::ScaleDownBlocked), "back to 3");
    assert_eq!((world.cordoned(), world.ids(POOL)), (vec![2], vec![0, 1, 2]));
    assert_eq!(world.after(ScaleBack).events, [Reason::ScaleDownCancelled]);
    assert!(
        world.cordoned().is_empty()
            && world.kafka().warnings.is_empty()
            && world.truth.queue.cordoned.is_empty()
    );
}

#[test]
fn row_17_operator_drains_and_cleans_up() {
    let mut world = automatic();
    world.after(ScaleDown);
    assert_eq!(world.state(AUTO), MOVING);
    says(world.pool_warning(Reason::ScaleDownBlocked), AUTO);
    world.finish_drain();
    assert_eq!((world.registered(), world.truth.rebalances.len()), (vec![0, 1], 0));
}

#[test]
fn row_18_cancelled_scale_down_stops_its_drain() {
    let mut world = automatic();
    world.after(ScaleDown);
    let done = world.after(ScaleBack);
    assert!(
        done.reason(Reason::ScaleDownCancelled)
            < done.first(|it| matches!(it, Change::DeleteRebalance(_)))
    );
    assert_eq!(
        (world.executing(), world.cordoned(), world.truth.rebalances.len()),
        ("nothing", vec![], 0)
    );
}

#[test]
fn row_18_late_cancel_gets_a_new_broker() {
    let mut world = started(&[]);
    world.broker(LAST).replicas = 0;
    world.act(ScaleDown);
    while !world.truth.queue.is_deleting() {
        world.work(Now::default(), 1);
    }
    assert_eq!(world.after(ScaleBack).events, [Reason::CannotCancelRemoval]);
    assert_eq!(world.registered(), [0, 1, 3]);
}

#[test]
fn row_19_drain_is_extended_without_failure() {
    let mut world = automatic();
    world.after(ScaleDown);
    let done = world.when(|it| it.pool(POOL).replicas = 1);
    assert!(done.events.contains(&Reason::DrainExtended));
    assert!(
        !done
            .changes
            .iter()
            .any(|it| matches!(it, Change::WriteRebalance(_, it) if it.state == NotReady))
    );
    assert_eq!((world.state(AUTO), world.cordoned(), world.drains), (MOVING, vec![1, 2], 1));
    says(world.executing(), "brokerid=1,2&");
}

#[test]
fn row_20_scale_down_follows_changed_ids() {
    let mut world = automatic();
    world.after(ScaleDown);
    world.when(|it| it.pool(POOL).remove_first = vec![NodeId(0)]);
    assert_eq!((world.state(AUTO), world.cordoned()), (MOVING, vec![0]));
    says(world.executing(), "brokerid=0&");
}

#[test]
fn row_21_scale_down_supersedes_filling() {
    let mut world = automatic();
    world.create("fill", Mode::AddBrokers, &[1, 2]);
    world.after(ScaleDown);
    assert_eq!(
        (world.state("fill"), world.state(AUTO)),
        ((Stopped, Reason::SupersededByScaleDown), MOVING)
    );
    world.finish_drain();
    assert_eq!(world.state("fill"), MOVING);
    says(world.executing(), "add_broker?brokerid=1&");
}

#[test]
fn row_23_deleted_pool_stays_until_it_is_empty() {
    let mut world = automatic();
    world.when(|it| it.pool(POOL).is_deleted = true);
    says(world.pool_warning(Reason::ScaleDownBlocked), "last brokers");
    assert!(world.cordoned().is_empty() && world.pool(POOL).is_held);
    world.when(|it| drop(it.truth.pools.insert("other".to_owned(), pool(3, true, false))));
    says(world.pool_warning(Reason::ScaleDownBlocked), "The pool is deleted when they are empty");
    assert_eq!((world.cordoned(), world.truth.pods.len()), (vec![0, 1, 2], 6));
    (0..2).for_each(|id| world.broker(NodeId(id)).replicas = 0);
    world.finish_drain();
    assert_eq!(world.registered(), [3, 4, 5]);
    assert!(
        !world.truth.pools.contains_key(POOL)
            && world.truth.queue.removal.is_none()
            && world.kafka().is_ready
    );
}

#[test]
fn row_23_nodes_of_forced_deletion_are_kept() {
    let mut world = started(&[]);
    world.when(|it| it.truth.pools = [("new".to_owned(), pool(1, true, false))].into());
    assert_eq!((world.ids("new"), world.registered()), (vec![3], vec![0, 1, 2, 3]));
    says(warning(&world.kafka().warnings, Reason::NodesWithoutPool), "[0,1,2]");
}

#[test]
fn row_24_broker_role_goes_after_the_drain() {
    let mut world = combined();
    world.when(|it| drop(it.truth.pools.insert("other".to_owned(), pool(3, true, false))));
    assert!(world.when(|it| it.pool(POOL).shape.roles.is_broker = false).restarts().is_empty());
    says(world.pool_warning(Reason::ScaleDownBlocked), "add the role broker again");
    (0..2).for_each(|id| world.broker(NodeId(id)).replicas = 0);
    assert_eq!(world.finish_drain().restarts(), [1, 2, 0]);
    assert_eq!(
        (world.registered(), world.voters(), world.ids(POOL)),
        (vec![3, 4, 5], vec![0, 1, 2], vec![0, 1, 2])
    );
    assert!(
        world.kafka().is_ready
            && world.kafka().warnings.is_empty()
            && world.truth.queue.removal.is_none()
    );
}

#[test]
fn row_25_deleted_pod_returns_during_drain() {
    let mut world = started(&[DRAIN]);
    world.after(ScaleDown);
    world.when(|it| it.delete_pod(LAST)).at(&Change::CreatePod(LAST));
    assert_eq!((world.state(DRAIN), world.cordoned()), (MOVING, vec![2]));
}

#[test]
fn row_26_new_topic_on_old_kafka_is_drained_too() {
    let mut world =
        running(&Scenario { has_auto_drain: true, cannot_cordon: true, ..Scenario::default() });
    world.after(ScaleDown);
    world.pool_warning(Reason::CordoningUnavailable);
    // The broker has the replica of a new topic.
    world.finish().reason(Reason::BrokersNotEmpty);
    assert_eq!((world.state(AUTO), world.drains, world.ids(POOL)), (MOVING, 2, vec![0, 1, 2]));
    world.finish_drain();
    assert_eq!(world.registered(), [0, 1]);
}

#[test]
fn row_27_second_rebalance_is_planned_at_its_turn() {
    let mut world = started(&[DRAIN]);
    world.create(FULL, Mode::Full, &[]);
    assert_eq!((world.state(FULL), world.balancer.tasks.len()), (QUEUED, 2));
    says(&world.status(FULL).message, "the rebalance drain");
    world.finish_drain();
    assert_eq!((world.state(DRAIN), world.state(FULL)), (COMPLETED, MOVING));
}

#[test]
fn row_28_two_drains_of_one_broker_both_end() {
    let mut world = started(&[DRAIN]);
    world.create("second", Mode::RemoveBrokers, &[2]);
    let mut scaled = world.clone();
    world.finish_drain();
    assert_eq!(
        (world.state(DRAIN), world.state("second"), world.executed.len()),
        (COMPLETED, (Ready, Reason::NothingToDo), 1)
    );
    scaled.broker(LAST).replicas = 0;
    scaled.after(ScaleDown);
    assert_eq!(
        (scaled.state(DRAIN), scaled.state("second")),
        (REMOVED, (Ready, Reason::NothingToDo))
    );
}

#[test]
fn row_29_full_rebalance_is_planned_without_the_broker() {
    let mut world = started(&[FULL]);
    world.broker(LAST).replicas = 0;
    let done = world.after(ScaleDown);
    assert!(done.reason(Reason::SupersededByScaleDown) < done.at(&Change::DeletePod(LAST)));
    assert_eq!(
        (world.state(FULL), world.registered(), world.executed.len()),
        (MOVING, vec![0, 1], 2)
    );
}

#[test]
fn row_30_change_of_replicas_waits_in_the_queue() {
    let mut world = started(&[FULL]);
    let spec =
        RebalanceSpec { topic_replicas: Some(("t".to_owned(), 2)), ..RebalanceSpec::default() };
    world.when(|it| it.truth.rebalances.extend([("t".to_owned(), rebalance("t", spec, true))]));
    assert_eq!(world.state("t"), QUEUED);
    world.finish();
    assert_eq!(world.executing(), "topic_configuration?topic=t&replication_factor=2");
}

#[test]
fn change_of_replicas_that_was_taken_back_does_not_begin() {
    let mut world = started(&[]);
    world.metadata().reassigning = vec!["t-3".to_owned()];
    let spec =
        RebalanceSpec { topic_replicas: Some(("t".to_owned(), 1)), ..RebalanceSpec::default() };
    world.when(|it| it.truth.rebalances.extend([("t".to_owned(), rebalance("t", spec, true))]));
    world.truth.rebalances.get_mut("t").unwrap().spec.unreadable = Some("unwanted".to_owned());
    world.when(|it| it.metadata().reassigning.clear());
    assert_eq!(world.executing(), "nothing");
}

#[test]
fn scale_down_lets_a_topic_get_fewer_replicas() {
    for (widest, wanted, runs) in [(3, 2, true), (3, 3, false), (2, 2, false)] {
        let mut world = started(&[]);
        world.metadata().widest_topic = Some(("t".to_owned(), widest));
        world.after(ScaleDown);
        let topic_replicas = Some(("t".to_owned(), wanted));
        let spec = RebalanceSpec { topic_replicas, ..RebalanceSpec::default() };
        world.when(|it| it.truth.rebalances.extend([("t".to_owned(), rebalance("t", spec, true))]));
        assert_eq!(world.state("t") == MOVING, runs, "{widest} {wanted}");
    }
}

/// Somebody has sent such a change to the balancer.
#[test]
fn row_30_rebalance_waits_for_change_of_replicas() {
    let mut world = started(&[]);
    world.balancer.add("topic_configuration", Some(Execution::Running));
    world.create(FULL, Mode::Full, &[]);
    assert_eq!(
        (world.state(FULL), world.executing()),
        ((Rebalancing, Reason::QueuedBehind), "topic_configuration")
    );
    world.finish();
    assert_eq!(world.state(FULL), MOVING);
}

#[test]
fn row_31_rebalance_waits_for_foreign_reassignments() {
    let mut world = started(&[]);
    world.metadata().reassigning = vec!["t-3".to_owned()];
    world.create(FULL, Mode::Full, &[]);
    assert_eq!(
        (world.state(FULL), world.executing()),
        ((ProposalReady, Reason::QueuedBehind), "nothing")
    );
    says(&world.status(FULL).message, "t-3");
    world.when(|it| it.metadata().reassigning.clear());
    assert_eq!(world.state(FULL), MOVING);
}

#[test]
fn row_44_skipped_check_warns_before_the_deletion() {
    let mut world = started(&[DRAIN]);
    world.after(ScaleDown);
    world.metadata().stranded_partitions = 1;
    let done = world.when(|it| it.truth.spec.skips_check = true);
    let is_warning = |it: &Change| matches!(it, Change::WritePool(_, it) if it.warnings.iter().any(|it| it.message.contains("[2] are deleted with 1 replicas") && it.message.contains("1 partitions have no other")));
    assert!(
        done.first(is_warning).max(done.reason(Reason::SupersededByScaleDown))
            < done.at(&Change::DeletePod(LAST))
    );
    assert_eq!(
        (world.state(DRAIN), world.registered()),
        ((Stopped, Reason::SupersededByScaleDown), vec![0, 1])
    );
    assert!(world.truth.queue.removal.is_none());
}

#[test]
fn row_52_flapping_replicas_start_no_drain() {
    let mut world = automatic();
    world.pool(POOL).scale_down_delay = Duration::from_secs(60);
    for action in [ScaleDown, ScaleBack, ScaleDown] {
        assert!(world.after(action).is_only_status());
    }
    says(world.pool_warning(Reason::ScaleDownPending), "60 s");
    world.when(|it| it.pool(POOL).unchanged_for = Duration::from_secs(60));
    assert_eq!(world.state(AUTO), MOVING);
    // A new process has not seen the value for long.
    assert!(world.when(|it| it.pool(POOL).unchanged_for = Duration::ZERO).is_only_status());
}

#[test]
fn row_53_combined_node_loses_its_vote_first() {
    let mut world = combined();
    world.metadata().quorum.leader = LAST;
    world.metadata().quorum.is_static = true;
    assert!(world.after(ScaleDown).is_only_status());
    says(world.pool_warning(Reason::QuorumWouldBreak), "static");
    world.when(|it| it.metadata().quorum.is_static = false);
    world.break_node(1);
    world.finish_drain();
    says(world.pool_warning(Reason::QuorumWouldBreak), "[1] are down");
    let done = world.repair_node(1);
    assert!(
        done.first(|it| matches!(it, Change::RemoveVoter(LAST, _)))
            < done.at(&Change::DeletePod(LAST))
    );
    assert_eq!((world.voters(), world.registered()), (vec![0, 1], vec![0, 1]));
}

#[test]
fn row_55_drain_waits_for_its_template() {
    let mut world = automatic();
    let set = |world: &mut World, template| {
        world.truth.spec.auto_drain.as_mut().expect("it is on").template = template
    };
    set(&mut world, Err("slow".to_owned()));
    world.after(ScaleDown);
    says(world.pool_warning(Reason::TemplateNotFound), "slow");
    assert!(world.truth.rebalances.is_empty());
    world.when(|it| {
        set(it, Ok(RebalanceSpec { replication_throttle: Some(7), ..RebalanceSpec::default() }))
    });
    says(world.executing(), "replication_throttle=7");
    assert!(world.when(|it| set(it, Ok(RebalanceSpec::default()))).changes.is_empty());
}

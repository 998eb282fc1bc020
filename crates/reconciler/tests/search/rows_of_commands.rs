//! The interleavings 32 to 43 of docs/conformance/operator.md: users approve, stop, change, delete and pause.

use crate::script::{
    COMPLETED, MOVING, PROPOSED, REMOVED, STOPPED, proposed, says, started, warning,
};
use crate::world::UserAction::{Approve, Delete, Pause, Refresh, Resume, ScaleDown, Stop};
use crate::world::{DRAIN, FULL, LAST, POOL, spec};
use quorate_reconciler::RebalanceState::{NotReady, Rebalancing, ReconciliationPaused};
use quorate_reconciler::{BalancerRequest, Change, Mode, Reason};

fn is_stop(change: &Change) -> bool {
    matches!(change, Change::Request(BalancerRequest::Stop(_)))
}

#[test]
fn row_32_stop_ends_a_pending_proposal() {
    let mut world = started(&[]);
    world.balancer.refusal = Some((false, "No loads yet."));
    world.create(FULL, Mode::Full, &[]);
    world.after(Stop(FULL));
    world.when(|it| it.balancer.refusal = None);
    assert_eq!((world.state(FULL), world.balancer.tasks.len()), (STOPPED, 0));
}

#[test]
fn row_33_stop_is_confirmed_by_the_balancer() {
    let mut world = started(&[DRAIN]);
    world.after(ScaleDown);
    let done = world.after(Stop(DRAIN));
    assert!(
        done.reason(Reason::RollingBackMoves) < done.first(is_stop)
            && done.first(is_stop) < done.reason(STOPPED.1)
    );
    assert_eq!(
        (world.executing(), world.truth.rebalances[DRAIN].command.is_none()),
        ("nothing", true)
    );
    world.pool_warning(Reason::ScaleDownBlocked);
}

#[test]
fn row_34_stop_touches_no_other_rebalance() {
    let mut world = started(&[DRAIN]);
    world.create(FULL, Mode::Full, &[]);
    assert!(!world.after(Stop(FULL)).changes.iter().any(is_stop));
    assert_eq!((world.state(DRAIN), world.state(FULL)), (MOVING, STOPPED));
}

#[test]
fn row_35_refresh_stops_before_it_proposes() {
    let mut world = started(&[FULL]);
    let done = world.after(Refresh(FULL));
    assert!(done.first(is_stop) < done.reason(Reason::ComputingProposal));
    assert_eq!((world.state(FULL), world.executed.len()), (MOVING, 2));
}

#[test]
fn row_36_approval_of_stale_proposal_starts_nothing() {
    let mut world = proposed(&[FULL]);
    world.pool(POOL).replicas = 4;
    world.balancer.is_down = true;
    world.work(quorate_base::Now::default(), 3);
    assert_eq!((world.registered().len(), world.state(FULL)), (4, PROPOSED));
    world.balancer.is_down = false;
    world.after(Approve(FULL)).reason(Reason::ProposalStale);
    assert_eq!((world.state(FULL), world.executed.len()), (PROPOSED, 0));
    world.after(Approve(FULL));
    assert_eq!(world.state(FULL), MOVING);
}

#[test]
fn row_36_balancer_finds_the_proposal_stale() {
    use quorate_reconciler::{RequestKey, Response};
    let mut world = proposed(&[FULL]);
    world.balancer.is_down = true;
    world.after(Approve(FULL));
    let entry = &world.truth.queue.rebalances[0];
    let key = RequestKey { uid: entry.uid.clone(), attempt: entry.attempt, executes: true };
    let why = "Error due to: 'The proposal is out of date: a topic is new.'.";
    world.responses.insert(key, Response::Refused(why.to_owned()));
    world.when(|it| it.balancer.is_down = false).reason(Reason::ProposalStale);
    assert_eq!((world.state(FULL), world.executing()), (PROPOSED, "nothing"));
}

/// Somebody else may have requested a newer plan with the same parameters.
#[test]
fn queue_remembers_which_proposal_was_approved() {
    let mut world = proposed(&[FULL]);
    let shown = world.rebalance(FULL).status.as_ref().and_then(|it| it.task.clone());
    world.balancer.is_down = true;
    world.after(Approve(FULL));
    assert!(shown.is_some());
    assert_eq!(world.truth.queue.rebalances[0].approved, shown);
}

#[test]
fn row_37_second_approval_changes_nothing() {
    let mut world = proposed(&[FULL]);
    world.after(Approve(FULL));
    world.after(Approve(FULL));
    assert_eq!((world.state(FULL), world.balancer.tasks.len()), (MOVING, 2));
    assert!(world.rebalance(FULL).command.is_none());
    world.finish();
    world.after(Approve(FULL));
    assert_eq!((world.state(FULL), world.balancer.tasks.len()), (COMPLETED, 2));
}

#[test]
fn row_38_wrong_command_names_the_right_ones() {
    let mut world = proposed(&[FULL]);
    assert_eq!(world.after(Stop(FULL)).events, [Reason::InvalidAnnotation]);
    says(
        warning(&world.status(FULL).warnings, Reason::InvalidAnnotation),
        "Use approve or refresh",
    );
    assert!(world.state(FULL) == PROPOSED && world.rebalance(FULL).command.is_some());
}

#[test]
fn row_39_new_spec_stops_the_old_plan() {
    let mut world = started(&[FULL]);
    for (generation, brokers, state) in
        [(2, &[1][..], MOVING), (3, &[], (NotReady, Reason::InvalidSpec))]
    {
        let resource = world.rebalance(FULL);
        (resource.generation, resource.spec) = (generation, spec(Mode::AddBrokers, brokers));
        world.settle().first(is_stop);
        assert_eq!((world.state(FULL), world.status(FULL).generation), (state, generation));
    }
}

#[test]
fn row_40_deleted_resource_stops_its_moves() {
    let mut world = started(&[FULL]);
    world.after(Delete(FULL));
    assert_eq!((world.executing(), world.truth.queue.rebalances.len()), ("nothing", 0));
}

#[test]
fn row_41_deleted_cluster_releases_its_pools() {
    let mut world = started(&[DRAIN]);
    world.pool(POOL).is_deleted = true;
    world.truth.metadata = None;
    assert_eq!(
        world.when(|it| it.truth.spec.is_deleted = true).changes,
        [Change::HoldPool(POOL.to_owned(), false)]
    );
}

#[test]
fn row_42_paused_rebalance_keeps_its_task() {
    let mut world = started(&[FULL]);
    let task = world.status(FULL).task.clone();
    world.after(Pause(FULL));
    assert_eq!(world.state(FULL), (ReconciliationPaused, Reason::PausedByUser));
    world.after(Resume(FULL));
    assert_eq!((world.state(FULL), &world.status(FULL).task), (MOVING, &task));
    world.after(Pause(FULL));
    assert!(world.after(Stop(FULL)).changes.is_empty());
}

#[test]
fn row_43_paused_cluster_deletes_nothing() {
    let mut world = started(&[DRAIN]);
    world.after(ScaleDown);
    world.broker(LAST).replicas = 0;
    assert!(world.when(|it| it.truth.spec.is_paused = true).is_only_status());
    assert_eq!(
        (world.state(DRAIN), world.kafka().reason),
        ((Rebalancing, Reason::PausedByUser), Reason::PausedByUser)
    );
    world.when(|it| it.truth.spec.is_paused = false);
    assert_eq!((world.state(DRAIN), world.registered()), (REMOVED, vec![0, 1]));
}

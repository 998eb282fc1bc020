//! What must never happen. I1 to I12 are the invariants in docs/conformance/operator.md.

use crate::world::{LAST, Operator, World};
use quorate_reconciler::{Observed, Outcome, Phase, Queue};

/// No scenario needs more proposals for one resource.
const ATTEMPTS_MAX: u32 = 12;

/// A violated rule.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Fault {
    /// I1: a broker was deleted with replicas on it.
    DeletedWithReplicas,
    /// A broker was deleted, and the rebalance that emptied it was not `Ready`.
    DeletedBeforeReady,
    /// I2: a rebalance that may fill a broker began although that broker has to go.
    FillsLeavingBroker,
    /// I3: one approval led to two executions.
    ExecutedTwice,
    /// I3: one command had several effects.
    RepeatedCommand,
    /// I4: the end of an attempt has changed.
    EndChanged,
    /// I5: a rebalance has failed although its brokers are empty.
    SuccessIsFailure,
    /// I6: a drain is complete although its brokers have replicas.
    FailureIsSuccess,
    /// I7: two rebalances may move replicas.
    TwoExecutions,
    /// I8: a stop ended another execution.
    StoppedAnother,
    /// I3 and I9: replicas move, although the queue has no rebalance that moves them.
    MovesWithoutOwner,
    /// I9 and I10: the operator waits forever, ends in a wrong state, or leaves a cordon.
    Stuck,
    /// I11: the balancer executes a plan that nobody approved.
    ExecutedOtherPlan,
    /// I12: brokers were removed after the user had cancelled that.
    RemovedAfterCancel,
    /// One change restarted a node twice.
    RestartedTwice,
    /// A restart left a partition with too few replicas in sync.
    UnderMinIsr,
    /// The operator left the quorum without a working majority.
    QuorumLost,
    /// The pod of a voter was deleted for good.
    DeletedVoter,
    /// A controller with an empty volume votes under its old directory id.
    VoterForgotItsLog,
    /// A node got a pod without a volume that has replicas, or the claim of such a volume was deleted.
    DetachedWithReplicas,
    /// A broker got a pod although its cordon names a volume that the pod lacks.
    StartedWithOldCordon,
}

/// The rules for every state.
pub fn check(world: &World) -> Result<(), Fault> {
    let entries = &world.truth.queue.rebalances;
    if entries.iter().any(|it| it.attempt > ATTEMPTS_MAX) {
        return Err(Fault::RepeatedCommand);
    }
    let Some((_, running)) = world.balancer.running() else { return Ok(()) };
    // The balancer may need a moment to notice that nothing is left to do.
    let is_drained = running.starts_with("remove_broker") && world.replicas(LAST) == 0;
    let has_owner = entries.iter().any(|it| {
        let is_done =
            matches!(it.phase, Phase::Ended(Outcome::Completed | Outcome::BrokersRemoved));
        let is_own = it.request.as_ref().is_some_and(|it| it.path == running);
        is_own && (it.phase.is_running() || is_done)
    });
    match has_owner || is_drained || world.has_lost_queue || world.operator != Operator::Idle {
        true => Ok(()),
        false => Err(Fault::MovesWithoutOwner),
    }
}

/// The rules for a queue that the operator stores after it has seen this.
pub fn check_decision(seen: &Observed, queue: &Queue) -> Result<(), Fault> {
    if queue.rebalances.iter().filter(|it| it.phase.is_running()).count() > 1 {
        return Err(Fault::TwoExecutions);
    }
    for entry in &queue.rebalances {
        let before = seen
            .queue
            .rebalances
            .iter()
            .find(|it| it.uid == entry.uid && it.attempt == entry.attempt);
        let Some(before) = before.map(|it| &it.phase).filter(|it| **it != entry.phase) else {
            continue;
        };
        let emptied = entry.emptied_brokers();
        let has_replicas =
            emptied.iter().any(|id| seen.broker(*id).is_some_and(|it| it.replicas > 0));
        let has_leaving_broker = queue.removal.as_ref().is_some_and(|it| !it.brokers.is_empty());
        match (before, &entry.phase) {
            (Phase::Ended(_), _) => return Err(Fault::EndChanged),
            (_, Phase::Running(None))
                if emptied.is_empty()
                    && has_leaving_broker
                    && entry.emptied_disks().next().is_none() =>
            {
                return Err(Fault::FillsLeavingBroker);
            }
            (_, Phase::Ended(Outcome::Failed(..)))
                if before.is_running() && !emptied.is_empty() && !has_replicas =>
            {
                return Err(Fault::SuccessIsFailure);
            }
            (
                _,
                Phase::Ended(Outcome::Completed | Outcome::BrokersRemoved | Outcome::NothingToDo),
            ) if has_replicas => {
                return Err(Fault::FailureIsSuccess);
            }
            _ => {}
        }
    }
    Ok(())
}

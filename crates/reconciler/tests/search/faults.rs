//! What must never happen. I1 to I12 are the invariants in docs/conformance/operator.md.

use crate::world::{LAST, Operator, World};
use quorate_base::NodeId;
use quorate_reconciler::{Broker, Observed, Outcome, Phase, Queue, Restart};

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
    /// The status says `Ready`, but a node does not work, or does not run what the specs say.
    WronglyReady,
    /// A pool has other nodes than its spec says, or the cluster stands still, and no status says why.
    Unexplained,
    /// A majority can elect a leader that a broker cannot find.
    UnknownLeader,
    /// The restart of a working broker was stored while a controller could not store ACLs.
    RefusedUsers,
    /// A restart has erased the only replica in sync, or has left it on volumes that are being deleted.
    ErasedLastCopy,
    /// A node was stopped although Kubernetes refuses its next pod.
    StoppedWithoutNextPod,
    /// The queue has a release that cannot read the cluster's metadata.
    TooOldRelease,
    /// A new quorum begins with the cluster id of an earlier one.
    SecondQuorum,
    /// A controller looks for its log on another volume.
    WrongLogVolume,
    /// Most voters have lost their log.
    LogsLost,
    /// A static quorum has other controllers than before, or its files name others.
    OtherStaticVoters,
    /// A cluster that is as Strimzi would run it cannot be handed back.
    HandBackBlocked,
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
    let starts_checking = |(id, restart): (&NodeId, &Restart)| {
        let pod = seen.pods.get(id).filter(|it| it.lacks_authorizer && !it.is_refused);
        let is_new = !seen.queue.restarts.contains_key(id) && !restart.was_down;
        is_new && pod.is_some() && seen.roles(*id).is_some_and(|it| !it.is_controller)
    };
    let leader = seen.metadata.as_ref().and_then(|it| seen.pods.get(&it.quorum.leader));
    if leader.is_some_and(|it| it.lacks_authorizer) && queue.restarts.iter().any(starts_checking) {
        return Err(Fault::RefusedUsers);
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
        // No drain can end while a topic needs the leaving brokers.
        let is_change =
            seen.rebalances.get(&entry.uid).is_some_and(|it| it.spec.topic_replicas.is_some());
        let is_needed = is_change
            && seen.metadata.as_ref().is_some_and(|it| {
                let leaving = queue.removal.as_ref().map_or(0, |it| it.brokers.len());
                it.widest_topic
                    .as_ref()
                    .is_some_and(|(_, width)| width + leaving > it.brokers.len())
            });
        match (before, &entry.phase) {
            (Phase::Ended(_), _) => return Err(Fault::EndChanged),
            (_, Phase::Running(None))
                if emptied.is_empty()
                    && has_leaving_broker
                    && !is_needed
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

/// No refused broker stops while another one with deleted claims could go first. That one would be left with the only copy.
pub fn check_restart(seen: &Observed, id: NodeId) -> Result<(), Fault> {
    let Some(metadata) = &seen.metadata else { return Ok(()) };
    let is_refused = |id: &NodeId| seen.pods.get(id).is_some_and(|it| it.is_refused);
    let is_doomed = |(other, it): (&NodeId, &Broker)| {
        seen.ending_claims.contains(other)
            && is_refused(other)
            && it.replicas > 0
            && !it.is_fenced
            && it.only_copy.is_none()
    };
    let is_safe_copy = is_refused(&id)
        && !seen.ending_claims.contains(&id)
        && seen.broker(id).is_some_and(|it| !it.is_fenced);
    if is_safe_copy && metadata.brokers.iter().any(is_doomed) {
        Err(Fault::ErasedLastCopy)
    } else {
        Ok(())
    }
}

/// No working node stops if its next file would name no voter.
pub fn check_addresses(seen: &Observed, id: NodeId) -> Result<(), Fault> {
    let Some(voters) = seen.metadata.as_ref().map(|it| &it.quorum.voters) else { return Ok(()) };
    let works = seen.broker(id).is_some_and(|it| !it.is_fenced);
    let is_lost = !voters.is_empty() && seen.nodes().all(|it| !voters.contains_key(&it));
    if works && is_lost { Err(Fault::UnknownLeader) } else { Ok(()) }
}

/// In a static quorum, Kafka's own controller votes with an empty volume. So it must get its log from a leader first.
pub fn check_new_claims(seen: &Observed, id: NodeId) -> Result<(), Fault> {
    let votes_at_once = seen.queue.static_voters().is_some_and(|it| it.contains(&id))
        && seen.roles(id).is_some_and(|it| it.is_broker);
    match votes_at_once && seen.metadata.is_none() && !seen.claims.contains(&id) {
        true => Err(Fault::VoterForgotItsLog),
        false => Ok(()),
    }
}

//! Compares the brokers that a rebalance names with those of the cluster, before the balancer is asked.

use crate::mutant::mutated;
use crate::observed::{KafkaRebalance, Observed};
use crate::queue::{Outcome, Phase, QueuedRebalance};
use crate::reason::Reason;
use crate::rebalances::{fail, has_emptied};
use crate::request::join;
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// The brokers that Kafka knows. `None`: it does not respond.
pub(crate) fn registered(seen: &Observed) -> Option<BTreeSet<NodeId>> {
    Some(seen.metadata.as_ref()?.brokers.keys().copied().collect())
}

/// The brokers that a rebalance fills and that do not work yet. A new broker may have the cordon of an earlier one with its id.
pub(crate) fn awaited(seen: &Observed, entry: &QueuedRebalance) -> Vec<NodeId> {
    let is_down = |id: &NodeId| {
        seen.broker(*id).is_none_or(|it| it.is_fenced) || seen.queue.cordoned.contains(id)
    };
    entry.filled_brokers().iter().copied().filter(is_down).collect()
}

/// Drops a proposal that was made for other brokers, and ends a rebalance that needs no proposal.
pub(crate) fn check(
    seen: &Observed,
    entry: &mut QueuedRebalance,
    resource: &KafkaRebalance,
    now_ms: i64,
) {
    let Some(brokers) = registered(seen) else { return };
    let is_present =
        |id: &NodeId| brokers.contains(id) || seen.roles(*id).is_some_and(|it| it.is_broker);
    // A volume claim can outlive the queue, for example in a backup.
    let is_removed = |id: &NodeId| {
        !is_present(id) && (seen.queue.removed.contains(id) || seen.claims.contains(id))
    };
    let named: BTreeSet<NodeId> = entry.emptied_brokers() | entry.filled_brokers();
    let unknown = join(named.iter().filter(|id| !is_present(id) && !is_removed(id)));
    if entry.planned_for != brokers && !entry.phase.is_running() {
        match &entry.phase {
            Phase::Ended(Outcome::Failed(
                Reason::UnknownBrokers | Reason::ReplicationFactorUnreachable,
                _,
            )) => {
                entry.propose(resource, now_ms);
            }
            Phase::Ended(_) if mutated!(seen, JudgesAgain) => {
                return fail(entry, Reason::UnknownBrokers, "", now_ms);
            }
            Phase::Ended(_) => return,
            _ if mutated!(seen, KeepsProposals) => {}
            _ => entry.drop_proposal(
                format!("The cluster has the brokers [{}] now.", join(&brokers)),
                now_ms,
            ),
        }
        entry.planned_for.clone_from(&brokers);
    }
    if entry.phase != Phase::Proposing(None) {
        return;
    }
    let removed: BTreeSet<NodeId> = named.iter().copied().filter(is_removed).collect();
    let remaining = brokers.difference(entry.emptied_brokers()).count();
    let widest = seen.metadata.as_ref().and_then(|it| it.widest_topic.as_ref());
    if !unknown.is_empty() {
        let why = format!(
            "Brokers [{unknown}] are unknown. The cluster has [{}]. Correct spec.brokers. The operator looks again when the \
             brokers change.",
            join(&brokers)
        );
        fail(entry, Reason::UnknownBrokers, &why, now_ms);
    } else if !named.is_empty() && removed == named {
        let is_drain = entry.filled_brokers().is_empty();
        entry.enter(
            Phase::Ended(if is_drain { Outcome::BrokersRemoved } else { Outcome::NothingToDo }),
            now_ms,
        );
    } else if has_emptied(seen, entry) {
        entry.enter(Phase::Ended(Outcome::NothingToDo), now_ms);
    } else if let Some((topic, needed)) =
        widest.filter(|(_, it)| *it > remaining && !entry.emptied_brokers().is_empty())
    {
        let why = format!(
            "{remaining} brokers would remain, but topic {topic} has {needed} replicas of each partition. Nothing was moved. Add \
             brokers, or reduce the replicas and set the annotation strimzi.io/rebalance=refresh."
        );
        fail(entry, Reason::ReplicationFactorUnreachable, &why, now_ms);
    } else if !removed.is_empty() {
        let spec = &resource.spec;
        entry.request = spec.for_brokers(spec.mode, &(&named - &removed)).request().ok();
        entry.attempt = entry.attempt.wrapping_add(1);
        entry.ignored.extend(removed);
    }
}

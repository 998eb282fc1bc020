//! A scale-down: brokers are cordoned, emptied, and only then deleted.

use crate::change::Change;
use crate::mutant::mutated;
use crate::observed::{NodePool, Observed};
use crate::queue::{Phase, Queue, Removal, RemovalPhase};
use crate::rebalances::{complete_before_removal, has_emptied};
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// Whether a broker has no replicas, and gets none in a reassignment. Brokers that are not registered are empty.
pub(crate) fn is_empty(seen: &Observed, broker: NodeId) -> bool {
    let brokers = seen.brokers.as_ref();
    brokers.is_some_and(|it| it.get(&broker).is_none_or(|it| it.replicas == 0))
}

/// Whether nothing is left of a broker.
pub(crate) fn is_gone(seen: &Observed, broker: NodeId) -> bool {
    let is_registered = seen.brokers.as_ref().is_none_or(|it| it.contains_key(&broker));
    !seen.pods.contains(&broker) && !is_registered
}

/// The brokers that the specs of the pools leave out.
fn unwanted(seen: &Observed) -> BTreeSet<NodeId> {
    let of_pool = |pool: &NodePool| {
        let ids = &pool.status.node_ids;
        let first = pool.remove_first.iter().copied().filter(|id| ids.contains(id));
        let others = ids.iter().rev().copied().filter(|id| !pool.remove_first.contains(id));
        let count = ids.len().saturating_sub(pool.replicas);
        first.chain(others).take(count).collect::<Vec<_>>()
    };
    seen.pools.values().filter(|it| !it.has_controllers).flat_map(of_pool).collect()
}

/// Updates the queue from the specs of the pools and the state of the brokers.
pub(crate) fn update(seen: &Observed, queue: &mut Queue, now_ms: i64) {
    let mut unwanted = unwanted(seen);
    match &queue.removal {
        Some(removal) if removal.phase == RemovalPhase::Deleting => {
            let is_listed = |id| seen.pools.values().any(|pool| pool.status.node_ids.contains(id));
            if removal.brokers.iter().all(|id| is_gone(seen, *id) && !is_listed(id)) {
                queue.removal = None;
            } else if !removal.brokers.iter().all(|id| is_empty(seen, *id))
                && seen.brokers.is_some()
                && !mutated!(seen, LooksOnce)
            {
                // Replicas were placed there in the meantime.
                let (brokers, phase) = (removal.brokers.clone(), RemovalPhase::Emptying);
                queue.removal = Some(Removal { brokers, phase });
            }
        }
        removal => {
            if mutated!(seen, IgnoresCancel) {
                unwanted.extend(removal.iter().flat_map(|it| &it.brokers));
            }
            let phase = RemovalPhase::Emptying;
            queue.removal = (!unwanted.is_empty()).then_some(Removal { brokers: unwanted, phase });
            if may_delete(seen, queue)
                && let Some(removal) = &mut queue.removal
            {
                removal.phase = RemovalPhase::Deleting;
                if !mutated!(seen, DeletesBeforeCompletion) {
                    complete_before_removal(seen, queue, now_ms);
                }
            }
        }
    }
    let wanted = |id: &NodeId| queue.removal.as_ref().is_none_or(|it| !it.brokers.contains(id));
    let is_uncordoned = |id: &NodeId| {
        let broker = seen.brokers.as_ref().and_then(|it| it.get(id));
        broker.is_some_and(|it| it.is_cordoned != Some(true))
    };
    let mut cordoned = queue.cordoned.clone();
    // The entry stays until the broker is seen without a cordon, even if it is deleted and created again.
    cordoned.retain(|id| !wanted(id) || !is_uncordoned(id));
    cordoned.extend(queue.removal.iter().flat_map(|it| &it.brokers));
    queue.cordoned = cordoned;
}

/// Whether the brokers of a scale-down can be deleted: they are empty and stay empty, and nothing else moves replicas.
fn may_delete(seen: &Observed, queue: &Queue) -> bool {
    let (Some(removal), Some(brokers)) = (&queue.removal, &seen.brokers) else { return false };
    let is_ready = |id: &NodeId| {
        let is_cordoned = brokers.get(id).is_none_or(|it| it.is_cordoned != Some(false));
        is_empty(seen, *id) && (is_cordoned || mutated!(seen, SkipsCordon))
    };
    let is_over = match queue.running() {
        None => true,
        Some(_) if mutated!(seen, IgnoresQueue) => true,
        // It is complete if its brokers are empty.
        Some(entry) => matches!(entry.phase, Phase::Running(_)) && has_emptied(seen, entry),
    };
    is_over && removal.brokers.iter().all(is_ready)
}

/// What the stored queue wants for the brokers.
pub(crate) fn changes(seen: &Observed, changes: &mut Vec<Change>) {
    let Some(brokers) = &seen.brokers else { return };
    let removal = seen.queue.removal.as_ref();
    let is_removed = |id: &NodeId| removal.is_some_and(|it| it.brokers.contains(id));
    for broker in &seen.queue.cordoned {
        let is_cordoned = brokers.get(broker).and_then(|it| it.is_cordoned);
        let wanted = is_removed(broker) && !mutated!(seen, SkipsCordon);
        if is_cordoned.is_some_and(|it| it != wanted) {
            changes.push(Change::Cordon { broker: *broker, is_cordoned: wanted });
        }
    }
    let Some(removal) = removal.filter(|it| it.phase == RemovalPhase::Deleting) else { return };
    for broker in &removal.brokers {
        if !is_empty(seen, *broker) && !mutated!(seen, LooksOnce) {
            continue;
        }
        if seen.ending_pods.contains(broker) {
            continue;
        }
        if seen.pods.contains(broker) {
            changes.push(Change::DeletePod(*broker));
        } else if brokers.contains_key(broker) {
            changes.push(Change::Unregister(*broker));
        }
    }
}

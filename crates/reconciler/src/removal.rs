//! A scale-down: brokers are cordoned and emptied, controllers lose their vote, and only then are they deleted.

use crate::change::Change;
use crate::mutant::mutated;
use crate::observed::{NodePool, Observed};
use crate::queue::{Phase, Queue, Removal, RemovalPhase};
use crate::reason::{Reason, Warning};
use crate::rebalances::{complete_before_removal, has_emptied};
use crate::shape::{Roles, drops_brokers};
use crate::{versions, voters};
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// Whether a broker has no replicas, and gets none in a reassignment. Brokers that Kafka does not know are empty.
pub(crate) fn is_empty(seen: &Observed, broker: NodeId) -> bool {
    seen.metadata.is_some() && seen.broker(broker).is_none_or(|it| it.replicas == 0)
}

/// Whether a broker may be deleted: it is empty, or the user skips that check.
fn may_go(seen: &Observed, broker: NodeId) -> bool {
    is_empty(seen, broker) || seen.spec.skips_check
}

/// What has to happen next to a node that is being deleted.
enum Left {
    /// Kafka, Kubernetes or another part of the plan has to act.
    Waiting,
    Next(Box<Change>),
    Nothing,
}

fn left(seen: &Observed, id: NodeId) -> Left {
    let Some(metadata) = &seen.metadata else {
        // The quorum may still need its vote, and rolling restarts leave it out. An evicted pod never starts again.
        let is_stuck =
            seen.pods.get(&id).is_some_and(|it| !it.is_current && !it.is_ready && !it.is_ending);
        let may_vote = seen.is_leaving(id)
            && seen.roles(id).is_some_and(|it| it.is_controller)
            && !mutated!(seen, LeavesEvictedVoters);
        return match is_stuck && may_vote && !crate::erasure::erases(seen, id) {
            true => Left::Next(Box::new(Change::RestartPod(id))),
            false => Left::Waiting,
        };
    };
    let (quorum, stays) = (&metadata.quorum, seen.only_loses_broker(id));
    let votes = !stays && quorum.voters.contains_key(&id) && !mutated!(seen, DeletesVoters);
    if votes || !(may_go(seen, id) || mutated!(seen, LooksOnce)) {
        return Left::Waiting;
    }
    let can_unregister =
        versions::current(seen).is_some_and(|it| it.supports_controller_unregistration());
    match seen.pods.get(&id) {
        // A restart removes its broker role.
        Some(pod) if stays && pod.is_broker => Left::Waiting,
        Some(pod) if !stays && pod.is_ending => Left::Waiting,
        Some(_) if !stays => Left::Next(Box::new(Change::DeletePod(id))),
        _ if seen.broker(id).is_some_and(|it| it.is_registered) => {
            Left::Next(Box::new(Change::Unregister(id)))
        }
        _ if !stays && can_unregister && quorum.registered.contains(&id) => {
            Left::Next(Box::new(Change::UnregisterController(id)))
        }
        // A broker that was deleted with its replicas keeps its claims.
        _ => match seen.deletable_claims(id).next().filter(|_| !stays && is_empty(seen, id)) {
            Some(volume) => Left::Next(Box::new(Change::DeleteClaim(id, volume.name.clone()))),
            None => Left::Nothing,
        },
    }
}

/// Whether nothing is left of a node that is being deleted.
pub(crate) fn is_gone(seen: &Observed, id: NodeId) -> bool {
    matches!(left(seen, id), Left::Nothing)
}

/// The nodes that the spec of a pool leaves out.
pub(crate) fn surplus(pool: &NodePool) -> BTreeSet<NodeId> {
    let ids = &pool.status.node_ids;
    let mut first: Vec<NodeId> = Vec::new();
    for id in pool.remove_first.iter().filter(|id| ids.contains(id)).chain(ids.iter().rev()) {
        if first.len() + pool.wanted() < ids.len() && !first.contains(id) {
            first.push(*id);
        }
    }
    first.into_iter().collect()
}

/// Why the scale-down of a pool does not even begin.
pub(crate) fn refusal(seen: &Observed, pool: &NodePool, roles: Roles) -> Option<Warning> {
    let loses_nodes = pool.status.node_ids.len() > pool.wanted();
    let loses_brokers = roles.is_broker && (loses_nodes || drops_brokers(roles, pool.shape.roles));
    let remains = |has: fn(Roles) -> bool| {
        let is_kept = |name: &String| seen.queue.shapes.get(name).is_some_and(|it| has(it.roles));
        seen.pools.iter().any(|(name, it)| it.wanted() > 0 && has(it.shape.roles) && is_kept(name))
    };
    let fixed = seen.metadata.as_ref().map(|it| &it.quorum).filter(|it| it.is_static);
    let loses_fixed_voter =
        fixed.is_some_and(|it| surplus(pool).iter().any(|id| it.voters.contains_key(id)));
    let unreadable = pool.unreadable_annotation.filter(|_| loses_nodes && !pool.is_deleted);
    let unreadable = unreadable.map(|it| format!("its annotation {it} cannot be read. Correct it"));
    let (reason, why) = if let Some(why) = &unreadable {
        (Reason::ScaleDownBlocked, why.as_str())
    } else if loses_nodes && roles.is_controller && !remains(|it| it.is_controller) {
        (
            Reason::QuorumWouldBreak,
            "they are the last controllers. Add another pool, or delete the Kafka resource",
        )
    } else if loses_fixed_voter {
        (Reason::QuorumWouldBreak, "the quorum is static. Raise kraft.version to 1 first")
    } else if loses_brokers && !remains(|it| it.is_broker) && !seen.spec.skips_check {
        (
            Reason::ScaleDownBlocked,
            "they are the last brokers. Add another pool, or delete the Kafka resource",
        )
    } else {
        return None;
    };
    Some(Warning { reason, message: format!("The pool keeps its nodes, because {why}.") })
}

/// Whether `spec.replicas` is too new for a scale-down.
pub(crate) fn is_delayed(pool: &NodePool) -> bool {
    !pool.is_deleted && pool.unchanged_for < pool.scale_down_delay
}

/// The scale-down that the specs of the pools ask for.
pub(crate) fn wanted(seen: &Observed) -> Removal {
    let (brokers, controllers) = (BTreeSet::new(), BTreeSet::new());
    let mut removal = Removal { brokers, controllers, phase: RemovalPhase::Emptying };
    for (name, pool) in &seen.pools {
        let Some(roles) = seen.queue.shapes.get(name).map(|it| it.roles) else { continue };
        if refusal(seen, pool, roles).is_some() {
            continue;
        }
        let mut nodes = surplus(pool);
        if is_delayed(pool) {
            nodes.retain(|id| {
                seen.queue.removal.iter().flat_map(Removal::nodes).any(|it| it == *id)
            });
        }
        removal.brokers.extend(nodes.iter().filter(|_| roles.is_broker));
        removal.controllers.extend(nodes.iter().filter(|_| roles.is_controller));
        if drops_brokers(roles, pool.shape.roles) {
            removal.brokers.extend(&pool.status.node_ids);
        }
    }
    removal
}

/// Updates the queue from the specs of the pools and the state of the brokers.
pub(crate) fn update(seen: &Observed, queue: &mut Queue, now_ms: i64) {
    if let Some(removal) = seen.queue.deleting() {
        let is_listed = |id| seen.is_leaving(id) && seen.nodes().any(|it| it == id);
        if removal.nodes().all(|id| is_gone(seen, id) && !is_listed(id)) {
            finish(seen, queue);
        } else if !removal.brokers.iter().all(|id| may_go(seen, *id))
            && seen.metadata.is_some()
            && !mutated!(seen, LooksOnce)
        {
            // Replicas were placed there in the meantime.
            queue.removal = Some(Removal { phase: RemovalPhase::Emptying, ..removal.clone() });
        }
    } else {
        let mut removal = wanted(seen);
        if mutated!(seen, IgnoresCancel) {
            removal.brokers.extend(queue.leaving_brokers());
        }
        if may_delete(seen, queue, &removal) {
            removal.phase = RemovalPhase::Deleting;
            queue.removed.extend(&removal.brokers);
        }
        queue.removal = Some(removal).filter(|it| it.nodes().next().is_some());
        if queue.is_deleting() && !mutated!(seen, DeletesBeforeCompletion) {
            complete_before_removal(seen, queue, now_ms);
        }
    }
    let leaving = queue.leaving_brokers().clone();
    let is_uncordoned =
        |id| seen.broker(id).is_some_and(|it| !it.is_fenced && it.is_cordoned != Some(true));
    // The entry stays until the broker is seen without a cordon, even if it is deleted and created again.
    queue.cordoned.retain(|id| !is_uncordoned(*id));
    queue.cordoned.extend(leaving);
}

fn finish(seen: &Observed, queue: &mut Queue) {
    for (name, shape) in &mut queue.shapes {
        let mut ids = seen.pools.get(name).into_iter().flat_map(|it| &it.status.node_ids);
        shape.roles.is_broker &= !ids.any(|id| seen.only_loses_broker(*id));
    }
    queue.removal = None;
}

/// Whether the nodes of a scale-down can be deleted: the brokers are empty and stay empty, nothing else moves replicas, and the
/// quorum works without the controllers.
fn may_delete(seen: &Observed, queue: &Queue, removal: &Removal) -> bool {
    let is_ready = |id: &NodeId| {
        // Only a broker that works can be cordoned.
        let is_open =
            seen.broker(*id).is_some_and(|it| it.is_cordoned == Some(false) && !it.is_fenced);
        may_go(seen, *id) && (!is_open || mutated!(seen, SkipsCordon))
    };
    let is_over = match queue.running() {
        None => true,
        Some(_) if removal.brokers.is_empty() || mutated!(seen, IgnoresQueue) => true,
        // It is complete if its brokers are empty.
        Some(entry) => matches!(entry.phase, Phase::Running(_)) && has_emptied(seen, entry),
    };
    seen.metadata.is_some()
        && is_over
        && removal.brokers.iter().all(is_ready)
        && voters::obstacle(seen, &removal.controllers).is_none()
}

/// What the stored queue wants for the nodes.
pub(crate) fn changes(seen: &Observed, changes: &mut Vec<Change>) {
    for id in &seen.queue.cordoned {
        let is_cordoned = seen.broker(*id).filter(|it| !it.is_fenced).and_then(|it| it.is_cordoned);
        let is_leaving = seen.queue.leaving_brokers().contains(id) || mutated!(seen, KeepsCordon);
        let wanted = is_leaving && !mutated!(seen, SkipsCordon);
        if is_cordoned.is_some_and(|it| it != wanted) {
            changes.push(Change::Cordon { broker: *id, is_cordoned: wanted });
        }
    }
    for id in seen.queue.deleting().into_iter().flat_map(Removal::nodes) {
        if let Left::Next(change) = left(seen, id) {
            changes.push(*change);
        }
    }
}

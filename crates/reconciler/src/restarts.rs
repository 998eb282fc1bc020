//! Rolling restarts: first the nodes that are down, then the standby controllers, the brokers rack by rack, and the active
//! controller last. When ACLs are turned on, the active controller comes before the brokers.
//!
//! The queue names each pod before it is deleted, and keeps the entry until the node works again. So a new operator deletes no other
//! pod of that node, and waits for the same nodes.

use crate::change::Change;
use crate::mutant::mutated;
use crate::observed::{Observed, Pod};
use crate::queue::{Queue, Restart};
use crate::reason::Reason;
use crate::request::join;
use crate::{erasure, voters};
use quorate_base::NodeId;
use std::collections::BTreeSet;

type Nodes = BTreeSet<NodeId>;

/// How many single brokers are tried if the first ones may not stop. Each question looks at all partitions.
const ALTERNATIVES_MAX: usize = 4;

/// The sets of nodes that must be checked for the next plan: may they stop together?
pub fn stop_questions(seen: &Observed) -> BTreeSet<Nodes> {
    let mut questions: BTreeSet<Nodes> = candidates(seen).into_iter().collect();
    questions.extend(stale(seen).filter(|id| is_down(seen, *id)).map(|id| [id].into()));
    let waiting = not_deleted(seen);
    if !waiting.is_empty() {
        questions.insert(seen.queue.restarts.keys().copied().collect());
        let alone =
            waiting.iter().enumerate().filter(|(index, id)| *index == 0 || is_down(seen, **id));
        questions.extend(alone.map(|(_, id)| [*id].into()));
    }
    questions
}

fn may_stop(seen: &Observed, nodes: &Nodes) -> bool {
    // The result only says that each voter may stop alone. The queue can have two voters if one was down, and that one may be back.
    let voters = seen.metadata.iter().flat_map(|it| &it.quorum.voters);
    let working = voters.filter(|(id, it)| nodes.contains(id) && it.is_caught_up).count();
    (working == 0 || (working == 1 && !voters_change(seen)))
        && seen.may_stop.get(nodes).is_some_and(Result::is_ok)
}

/// Whether the quorum is about to get or lose a voter. It may be unable to spare another one in between.
fn voters_change(seen: &Observed) -> bool {
    let Some(quorum) = seen.metadata.as_ref().map(|it| &it.quorum).filter(|it| !it.is_static)
    else {
        return false;
    };
    quorum.voters.keys().any(|id| seen.is_leaving(*id)) || !voters::joining(seen).is_empty()
}

/// Whether a node is down. Without an active controller, the readiness of its pod decides.
pub(crate) fn is_down(seen: &Observed, id: NodeId) -> bool {
    let Some(metadata) = &seen.metadata else {
        return seen.pods.get(&id).is_none_or(|it| !it.is_ready);
    };
    metadata.brokers.get(&id).is_none_or(|it| it.is_fenced)
        && metadata.quorum.voters.get(&id).is_none_or(|it| !it.is_caught_up)
}

/// Whether a restart can only help. It does not wait for other nodes, because they may be waiting for this one.
fn is_harmless(seen: &Observed, id: NodeId) -> bool {
    is_next_refused(seen, id)
        || (is_down(seen, id) && (seen.metadata.is_none() || may_stop(seen, &[id].into())))
}

/// Whether a node restarts now because others refuse its certificate. A restarted broker cannot copy records from such a leader, so
/// that leader would never get its turn in a roll.
fn is_next_refused(seen: &Observed, id: NodeId) -> bool {
    let is_refused = |id: NodeId| seen.pods.get(&id).is_some_and(|it| it.is_refused);
    if !is_refused(id) || mutated!(seen, RollsRefusedBrokers) {
        return false;
    }
    // Controllers get new Secrets later than the operator. Until one responds, nothing tells which broker has to go first.
    let may_block_quorum = seen.roles(id).is_some_and(|it| it.is_controller);
    if seen.metadata.is_none()
        && !may_block_quorum
        && !mutated!(seen, RestartsRefusedBrokersBlindly)
    {
        return false;
    }
    // Those that lose their volumes go first, one by one. After the others, they would have the only replicas in sync.
    let can_be_erased = |id: &NodeId| {
        is_refused(*id)
            && outdated_pod(seen, *id).is_some()
            && erasure::erases(seen, *id)
            && erasure::obstacle(seen, *id).is_none()
            && !mutated!(seen, ErasesRefusedBrokersLast)
    };
    let is_stopping = |id: &NodeId| seen.pods.get(id).is_none_or(|it| it.is_ending);
    !unnoticed(seen).iter().any(is_stopping)
        && seen.nodes().find(can_be_erased).map_or(!erasure::erases(seen, id), |first| first == id)
}

/// Whether the restart of a node would erase a last copy, now or later.
fn endangers_data(seen: &Observed, id: NodeId) -> bool {
    let is_refused = seen.pods.get(&id).is_some_and(|it| it.is_refused);
    erasure::obstacle(seen, id).is_some()
        || (is_refused && !is_down(seen, id) && erasure::awaited_broker(seen).is_some())
}

/// The pod of a node, if it has to be replaced.
fn outdated_pod(seen: &Observed, id: NodeId) -> Option<&Pod> {
    let pod = seen.pods.get(&id).filter(|it| !it.is_ending && !seen.is_leaving(id))?;
    (!pod.is_current || voters::lacks_addresses(seen, id)).then_some(pod)
}

/// The nodes that need a restart which the queue does not have yet.
fn stale(seen: &Observed) -> impl Iterator<Item = NodeId> + '_ {
    seen.nodes().filter(move |id| {
        let Some(pod) = outdated_pod(seen, *id) else { return false };
        // Its next pod would lack a listener, and need another restart.
        let waits = seen.listeners.incomplete.contains_key(id) && !is_down(seen, *id);
        !waits
            && !endangers_data(seen, *id)
            && seen.queue.restarts.get(id).is_none_or(|it| it.pod != pod.uid)
    })
}

/// The nodes in the queue that still have their old pod. Those that were down come first: their deletion may be under way.
pub fn not_deleted(seen: &Observed) -> Vec<NodeId> {
    let is_old = |(id, restart): &(&NodeId, &Restart)| {
        let pod = seen.pods.get(id).filter(|it| !it.is_ending);
        pod.is_some_and(|it| it.uid == restart.pod || mutated!(seen, ForgetsPod))
    };
    let mut waiting: Vec<_> = seen.queue.restarts.iter().filter(is_old).collect();
    waiting.sort_by_key(|(_, it)| !it.was_down);
    waiting.into_iter().map(|(id, _)| *id).collect()
}

/// Whether all nodes run what the specs say.
pub(crate) fn is_complete(seen: &Observed) -> bool {
    seen.queue.restarts.is_empty()
        && seen
            .nodes()
            .all(|id| seen.pods.get(&id).is_some_and(|it| it.is_current && !it.is_ending))
}

/// Nodes whose pod is gone or not ready, and which Kafka still lists as alive. Kafka then shows the partitions as healthier than they are.
fn unnoticed(seen: &Observed) -> Vec<NodeId> {
    let is_unnoticed = |id: &NodeId| !seen.has_ready_pod(*id) && !is_down(seen, *id);
    seen.nodes().filter(is_unnoticed).collect()
}

/// Whether a broker would refuse all users after its restart, because the active controller cannot store their ACLs yet.
fn waits_for_acls(seen: &Observed, id: NodeId) -> bool {
    let lacks = |id| seen.pods.get(&id).is_some_and(|it| it.lacks_authorizer);
    seen.metadata.as_ref().is_some_and(|it| lacks(it.quorum.leader))
        && seen.roles(id).is_some_and(|it| !it.is_controller)
        && !mutated!(seen, StoresAclsLast)
}

/// What may be restarted next, the best choice first.
fn candidates(seen: &Observed) -> Vec<Nodes> {
    let Some(metadata) = &seen.metadata else { return Vec::new() };
    if !seen.queue.restarts.is_empty() {
        return Vec::new();
    }
    let due = || stale(seen).filter(|id| !waits_for_acls(seen, *id));
    // A template can keep a pod from becoming ready although its node works. Its next pod may be the repair.
    let not_ready = Nodes::from_iter(unnoticed(seen));
    if !not_ready.is_empty() {
        return Vec::from_iter(not_ready.is_subset(&due().collect()).then_some(not_ready));
    }
    let is_controller = |id| seen.roles(id).is_some_and(|it| it.is_controller);
    let rack = |id| seen.broker(id).and_then(|it| it.rack.as_deref());
    // A restart interrupts moves, and they may be done when the other racks are.
    let moving: Vec<NodeId> =
        metadata.brokers.iter().filter(|(_, it)| it.has_moves).map(|(id, _)| *id).collect();
    let has_moves =
        |id| moving.iter().any(|it| *it == id || (rack(id).is_some() && rack(*it) == rack(id)));
    let group = |id: NodeId| match is_controller(id) {
        // The others may not stop meanwhile, and a new pod may be the repair.
        true if metadata.quorum.unable_to_vote.contains(&id) => (0, None),
        false if seen.broker(id).is_some_and(|it| it.is_silent) => (0, None),
        true if id == metadata.quorum.leader => (4, None),
        true => (1, None),
        false => (2 + u8::from(has_moves(id)), rack(id)),
    };
    let Some(first) = due().map(group).min() else { return Vec::new() };
    let nodes: Nodes = due().filter(|id| group(*id) == first).collect();
    let rack = (first.1.is_some() && nodes.len() > 1).then(|| nodes.clone());
    rack.into_iter().chain(nodes.iter().take(ALTERNATIVES_MAX).map(|id| [*id].into())).collect()
}

/// Whether a new pod does the node's work.
fn is_back(seen: &Observed, id: NodeId, before: &Restart) -> bool {
    let (Some(metadata), Some(roles)) = (&seen.metadata, seen.roles(id)) else { return false };
    let has_broker = seen.broker(id).is_some_and(|it| !it.is_fenced);
    // A static quorum never takes another voter.
    let voter = metadata.quorum.voters.get(&id);
    let has_controller = voter.map_or(metadata.quorum.is_static, |it| it.is_caught_up);
    seen.pods.get(&id).is_some_and(|it| it.uid != before.pod)
        && (has_broker || !roles.is_broker)
        && (has_controller || !roles.is_controller)
}

/// Whether a node without a pod may get one. Kafka lists a dead process as alive for a while, and the operator would mistake it
/// for the new one. If the old process really runs, for example on a machine that Kubernetes has lost, there must be no second
/// one.
pub(crate) fn may_start(seen: &Observed, id: NodeId) -> bool {
    is_down(seen, id) || mutated!(seen, CreatesPodEarly)
}

/// Forgets the restarts that are over, or else stores the next ones.
pub(crate) fn update(seen: &Observed, queue: &mut Queue) {
    queue.restarts.retain(|id, it| {
        seen.roles(*id).is_some() && !seen.is_leaving(*id) && !is_back(seen, *id, it)
    });
    if queue.restarts != seen.queue.restarts || !voters::without_address(seen).is_empty() {
        return;
    }
    let mut next: Nodes = stale(seen).filter(|id| is_harmless(seen, *id)).collect();
    if next.is_empty() {
        next = candidates(seen).into_iter().find(|it| may_stop(seen, it)).unwrap_or_default();
    }
    let restart = |id| {
        Some((id, Restart { pod: seen.pods.get(&id)?.uid.clone(), was_down: is_down(seen, id) }))
    };
    queue.restarts.extend(next.into_iter().filter_map(restart));
}

/// The pods that can be deleted now. The cluster may have changed since the queue was stored.
pub(crate) fn changes(seen: &Observed) -> Vec<Change> {
    if !voters::without_address(seen).is_empty() {
        return Vec::new();
    }
    let all: Nodes = seen.queue.restarts.keys().copied().collect();
    let waiting = not_deleted(seen);
    let is_known = unnoticed(seen).iter().all(|it| all.contains(it));
    let may_all = (is_known && may_stop(seen, &all)) || mutated!(seen, RestartsUnasked);
    let mut next: Vec<NodeId> =
        waiting.iter().copied().filter(|id| may_all || is_harmless(seen, *id)).collect();
    // Nodes that may not stop together any more are restarted one by one.
    if next.is_empty() && is_known && waiting.len() == all.len() {
        next.extend(waiting.first().filter(|id| may_stop(seen, &[**id].into())));
    }
    next.retain(|id| !seen.rejections.contains_key(id) || mutated!(seen, IgnoresRejections));
    next.retain(|id| !endangers_data(seen, *id));
    next.into_iter().map(Change::RestartPod).collect()
}

/// Why one of these nodes is not restarted although its pod is out of date.
fn last_copy(seen: &Observed, nodes: impl IntoIterator<Item = NodeId>) -> Option<(Reason, String)> {
    let mut old = nodes.into_iter().filter(|id| outdated_pod(seen, *id).is_some());
    let (id, why) = old.find_map(|id| Some((id, erasure::obstacle(seen, id)?)))?;
    // If somebody has deleted one claim, the others keep their data.
    let claims = if seen.pods.get(&id)?.loses_claims { "the node's claims and " } else { "" };
    let message = format!(
        "Node {id} would restart with empty volumes, but {why}. The operator waits. To accept the loss, delete {claims}its pod \
         yourself."
    );
    Some((Reason::RestartBlocked, message))
}

/// What the restart does, or why it waits. `None`: there is none.
pub(crate) fn status(seen: &Observed) -> Option<(Reason, String)> {
    if let Some((reason, message)) = last_copy(seen, erasure::awaited_broker(seen)) {
        let others = "The other brokers need new certificates too. They wait, so that this node is not left with the last copy.";
        return Some((reason, format!("{message} {others}")));
    }
    if let Some((id, why)) = seen.rejections.first_key_value() {
        let message = format!(
            "Node {id} needs a restart, but Kubernetes would refuse its {why}. The node keeps its pod. Correct the spec, or let \
             Kubernetes accept it."
        );
        return Some((Reason::RestartBlocked, message));
    }
    seen.metadata.as_ref()?;
    let (current, next) = (join(seen.queue.restarts.keys()), stale(seen).collect::<Vec<_>>());
    if current.is_empty() && next.is_empty() {
        return last_copy(seen, seen.nodes());
    }
    if let Some(blocked) = last_copy(seen, not_deleted(seen)) {
        return Some(blocked);
    }
    if current.is_empty() && next.iter().all(|id| waits_for_acls(seen, *id)) {
        let leader = seen.metadata.as_ref()?.quorum.leader;
        let message = format!(
            "Brokers [{}] are restarted when the active controller {leader} can store ACLs, or is replaced. Until then they would \
             refuse all users.",
            join(&next)
        );
        return last_copy(seen, [leader]).or(Some((Reason::RestartBlocked, message)));
    }
    let mut refusals =
        seen.may_stop.iter().filter_map(|(nodes, it)| Some((nodes, it.as_ref().err()?)));
    let is_waiting =
        not_deleted(seen).len() == seen.queue.restarts.len() && changes(seen).is_empty();
    if let Some((nodes, why)) = refusals.next().filter(|_| is_waiting) {
        let message = format!(
            "Nodes [{}] need a restart, but may not stop: {why}. The operator waits.",
            join(nodes)
        );
        return Some((Reason::RestartBlocked, message));
    }
    let message = match current.is_empty() {
        true if !unnoticed(seen).is_empty() => format!(
            "Nodes [{}] are restarted when the pods of nodes [{}] are ready. If those never get ready, delete them one by one.",
            join(&next),
            join(&unnoticed(seen))
        ),
        true => {
            format!(
                "Nodes [{}] are restarted when no other node starts or stops, and the voters do not change.",
                join(&next)
            )
        }
        false if next.is_empty() => format!("Nodes [{current}] are being restarted."),
        false => format!(
            "Nodes [{current}] are being restarted. When they work again, nodes [{}] follow.",
            join(&next)
        ),
    };
    Some((Reason::RollingRestart, message))
}

//! Decides which rebalance waits. One rebalance moves replicas at a time, and a scale-down comes first.

use crate::mutant::mutated;
use crate::observed::{KafkaRebalance, Observed};
use crate::queue::{AfterStop, Outcome, Phase, Queue, QueuedRebalance};
use crate::rebalances::has_emptied;
use crate::request::join;
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// Why a rebalance neither gets a proposal nor begins. A proposal that is made meanwhile would be out of date.
pub(crate) fn obstacle(seen: &Observed, queue: &Queue, entry: &QueuedRebalance) -> Option<String> {
    if let Some(other) = queue.running().filter(|_| !mutated!(seen, StartsAll)) {
        return Some(format!("It waits for the rebalance {}.", other.name));
    }
    let leaving = queue.leaving_brokers();
    if leaving.is_empty() {
        return None;
    }
    if queue.is_deleting() || seen.spec.skips_check {
        return Some(format!("It waits until brokers [{}] are deleted.", join(leaving)));
    }
    (must_give_way(seen, leaving, entry) && !mutated!(seen, FillsLeavingBrokers)).then(|| {
        format!(
            "It waits for the scale-down of brokers [{}]. Empty them with a KafkaRebalance in mode remove-brokers, or increase \
             spec.replicas again.",
            join(leaving)
        )
    })
}

/// Why an approved rebalance does not begin.
pub(crate) fn obstacle_to_start(
    seen: &Observed,
    queue: &Queue,
    entry: &QueuedRebalance,
) -> Option<String> {
    obstacle(seen, queue, entry).or_else(|| match &seen.metadata {
        None => Some("It waits for an active controller.".to_owned()),
        Some(it) if it.reassigning.is_empty() => None,
        Some(it) => Some(format!(
            "It waits for reassignments that somebody else has begun: {}.",
            it.reassigning.join(", ")
        )),
    })
}

/// Whether its plan may move replicas to the brokers that leave, and their scale-down does not need it.
fn must_give_way(seen: &Observed, leaving: &BTreeSet<NodeId>, entry: &QueuedRebalance) -> bool {
    entry.request.as_ref().is_some_and(|it| it.emptied_brokers.is_empty() && !it.is_within_brokers)
        && !makes_topic_fit(seen, leaving, entry)
}

/// Whether a topic has too many replicas for the brokers that stay, and this is a change of replicas to a number that fits.
fn makes_topic_fit(seen: &Observed, leaving: &BTreeSet<NodeId>, entry: &QueuedRebalance) -> bool {
    let Some(metadata) = seen.metadata.as_ref().filter(|_| !seen.spec.skips_check) else {
        return false;
    };
    let staying = metadata.brokers.keys().filter(|id| !leaving.contains(id)).count();
    let change = seen.rebalances.get(&entry.uid).and_then(|it| it.spec.topic_replicas.as_ref());
    metadata.widest_topic.as_ref().is_some_and(|(_, width)| *width > staying)
        && change.is_some_and(|(_, wanted)| usize::try_from(*wanted).is_ok_and(|it| it <= staying))
}

/// Stops the rebalances that block the scale-down, and resumes them afterwards.
pub(crate) fn give_way(seen: &Observed, queue: &mut Queue, now_ms: i64) {
    let leaving = queue.leaving_brokers().clone();
    for entry in &mut queue.rebalances {
        let resource = seen.rebalances.get(&entry.uid);
        if leaving.is_empty() {
            let resumes = entry.phase == Phase::Ended(Outcome::Superseded)
                && entry.emptied_brokers().is_empty();
            if let Some(resource) = resource.filter(|it| resumes && !it.is_paused) {
                entry.propose(resource, now_ms);
            }
            continue;
        }
        let is_in_the_way = entry.phase.is_running()
            && must_give_way(seen, &leaving, entry)
            && !mutated!(seen, IgnoresQueue);
        let is_skipped = seen.spec.skips_check
            && !entry.emptied_brokers().is_disjoint(&leaving)
            && !has_emptied(seen, entry);
        if is_in_the_way || is_skipped {
            entry.interrupt(AfterStop::Supersede, now_ms);
        }
    }
}

/// Starts the first approved rebalance if nothing else changes the cluster.
pub(crate) fn start_next(seen: &Observed, queue: &mut Queue, now_ms: i64) {
    // A change of replicas becomes unreadable without a new generation, when its topic no longer wants it.
    let is_wanted = |it: &KafkaRebalance| !it.is_paused && it.spec.unreadable.is_none();
    let is_next = |it: &QueuedRebalance| {
        matches!(it.phase, Phase::Approved(_))
            && seen.rebalances.get(&it.uid).is_some_and(is_wanted)
            && obstacle_to_start(seen, queue, it).is_none()
    };
    if let Some(next) = queue.rebalances.iter().position(is_next) {
        queue.rebalances[next].enter(Phase::Running(None), now_ms);
        let why = format!("The rebalance {} has moved replicas.", queue.rebalances[next].name);
        if !mutated!(seen, KeepsProposals) {
            queue.rebalances.iter_mut().for_each(|it| it.drop_proposal(why.clone(), now_ms));
        }
    }
    let owner = |queue: &Queue| queue.running().map(|it| (it.uid.clone(), it.attempt));
    if owner(queue) != owner(&seen.queue) && !mutated!(seen, KeepsTurn) {
        queue.turn = queue.turn.wrapping_add(1);
    }
}

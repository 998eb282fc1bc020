//! Decides when a replica repair takes its next step.

use crate::cluster::{ObservedPartition, TopicPartition};
use crate::contents::Contents;
use crate::decide::change;
use crate::record::Operation;
use crate::run::has_replicas;
use crate::view::{Goal, View, goals, planned_goals};
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// The maximum number of partitions in the reason of a failure. The reason must fit into one record.
pub(crate) const SENTENCES_MAX: usize = 100;
/// How long a repair may wait for a balancer. It allows for clocks that differ.
const WAIT_MAX_MS: i64 = 3_600_000;
/// A step that deletes a copy must begin within this time after the comparison. If the good copy is lost meanwhile, the other
/// copy may be the last one.
const DELETE_WITHIN_MS: i64 = 6 * WAIT_MAX_MS;

/// The replicas that a partition gets next on its way. `None`: it is not ready for them.
///
/// A good copy must lead, because new ones are made from the leader's, and those that stay must have the data. A broker that does
/// not see that its replica was removed keeps the wrong one. So it gets the partition back only when it says that the copy is
/// gone.
pub(crate) fn next_replicas<'a>(
    view: &View<'_>,
    partition: &TopicPartition,
    goal: &'a Goal<'_>,
) -> Option<&'a [NodeId]> {
    let (next, state) = (goal.next()?, view.partition(partition)?);
    let mut stay = goal.to.iter().filter(|it| next.contains(it));
    let is_ready = has_replicas(view, partition, goal)
        && state.leader.as_ref() == goal.to.first()
        && stay.all(|id| state.in_sync.contains(id));
    let new = || next.iter().filter(|it| !goal.to.contains(it));
    let is_empty = |id| view.cluster.listed.contains(&id) && !state.directories.contains_key(&id);
    match is_ready {
        true if new().all(|it| view.is_alive(*it)) && returning(goal).all(is_empty) => Some(next),
        // A new broker is lost. If there are enough copies, they stay where they are; else another broker replaces it.
        true if new().any(|it| view.is_lost(*it)) => {
            Some(if next.len() > goal.to.len() { next } else { &goal.to })
        }
        _ => None,
    }
}

/// Brokers that had a copy, and get one again with the next step.
fn returning(goal: &Goal<'_>) -> impl Iterator<Item = NodeId> {
    let had = |id: &NodeId| goal.planned.is_some_and(|it| it.from.contains(id));
    let next = goal.next().unwrap_or_default().iter().copied();
    next.filter(move |id| had(id) && !goal.to.contains(id))
}

/// Brokers whose log directories the next observation needs.
pub(crate) fn brokers_to_list(contents: &Contents) -> BTreeSet<NodeId> {
    let mut brokers = BTreeSet::new();
    for (_, operation) in contents.operations.values().filter(|(_, it)| !it.phase.is_final()) {
        brokers.extend(goals(contents, operation).values().flat_map(returning));
    }
    let emptied = contents.active().map(|id| contents.removed_disks(id)).unwrap_or_default();
    brokers.extend(emptied.iter().map(|(broker, _)| broker));
    brokers
}

/// Why the repair of a partition must be given up. `None`: it may go on, or the goal is no repair.
pub(crate) fn danger(
    view: &View<'_>,
    operation: &Operation,
    goal: &Goal<'_>,
    state: &ObservedPartition,
) -> Option<&'static str> {
    let planned = goal.planned.filter(|it| !it.via.is_empty())?;
    let is_wrong = |id: NodeId| planned.from.contains(&id) && !goal.to.contains(&id);
    let copies = goal.to.iter().any(|id| !planned.from.contains(id));
    let is_dropped = |id: &NodeId| goal.next().is_some_and(|next| !next.contains(id));
    let deletes_next = goal.to.iter().any(|id| planned.from.contains(id) && is_dropped(id));
    if state.target.is_none() && is_outdated_repair(goal, &state.replicas) {
        Some("It has moved since it was compared. Compare it again.")
    } else if goal.reached == 0 && age(view, operation, operation.started_ms) > WAIT_MAX_MS {
        Some(
            "No balancer began it within an hour, so other copies may be the good ones now. Compare it again.",
        )
    } else if state.target.is_none()
        && deletes_next
        && age(view, operation, view.wall_ms) > DELETE_WITHIN_MS
    {
        Some(
            "It was compared more than six hours ago, so other copies may be the good ones now. Compare it again.",
        )
    } else if copies && state.leader.is_some_and(is_wrong) {
        Some(
            "A wrong copy leads now, and the new one would be made from it. Repair it again when the good ones are in sync.",
        )
    } else {
        None
    }
}

/// Call this when a partition has the replicas of its step. If a spare broker has just got its copy, only the end of the move may
/// have raised the leader epoch. Otherwise a wrong copy may have led while nobody looked. Returns whether it changed the operation.
pub(crate) fn check_new_copy(
    operation: &mut Operation,
    partition: &TopicPartition,
    state: &ObservedPartition,
) -> bool {
    let changed = operation.changed.iter_mut().find(|it| it.partition == *partition);
    let Some(epoch) = changed.and_then(|it| it.copy_epoch.take()) else { return false };
    if state.leader_epoch > epoch.saturating_add(1) {
        let reason = "Its leader changed while the new copy was made, so the new copy may come from a bad replica. Compare it again.";
        change(operation, partition, None, reason.to_owned());
    }
    true
}

/// Whether a repair that has not begun finds other replicas than those that were compared.
fn is_outdated_repair(goal: &Goal<'_>, replicas: &[NodeId]) -> bool {
    goal.planned.filter(|it| !it.via.is_empty() && goal.reached == 0).is_some_and(|it| {
        replicas.iter().any(|id| !it.from.contains(id) && !goal.to.contains(id))
            || goal.to.iter().any(|id| it.from.contains(id) && !replicas.contains(id))
    })
}

/// The age at that time, in milliseconds, of the comparison that an operation is based on.
fn age(view: &View<'_>, operation: &Operation, at_ms: i64) -> i64 {
    let proposal = view.contents.proposals.get(&operation.proposal);
    at_ms.saturating_sub(proposal.map_or(operation.started_ms, |(_, it)| it.call.received_ms))
}

/// Says which repairs of an operation were given up, and why. `None`: there are none.
pub(crate) fn given_up(view: &View<'_>, operation: &Operation) -> Option<String> {
    let planned = planned_goals(view.contents, operation.proposal);
    let sentences = operation.changed.iter().filter(|it| it.to.is_none()).filter_map(|changed| {
        let (partition, reason) = (&changed.partition, &changed.reason);
        let goal = planned.get(partition).filter(|it| it.next().is_some())?;
        view.partition(partition)?;
        let missing = missing_replicas(view, partition, goal);
        Some(format!("The repair of {partition} was given up. {reason}{missing}"))
    });
    let sentences: Vec<String> = sentences.collect();
    let mut text = sentences.get(..SENTENCES_MAX).unwrap_or(&sentences).join(" ");
    if let more @ 1.. = sentences.len().saturating_sub(SENTENCES_MAX) {
        text += &format!(" So were those of {more} more partitions.");
    }
    (!text.is_empty()).then_some(text)
}

/// A sentence with a leading space, if the partition has fewer replicas than planned. Otherwise empty.
pub(crate) fn missing_replicas(
    view: &View<'_>,
    partition: &TopicPartition,
    goal: &Goal<'_>,
) -> String {
    let now = view.partition(partition).map_or(0, |it| it.replicas.len());
    let (topic, all) = (&partition.topic, goal.planned.map_or(0, |it| it.to.len()));
    if now == 0 || now >= all {
        return String::new();
    }
    format!(
        " {partition} has {now} of {all} replicas: `quorate balance run --replication {topic}={all}` adds the rest."
    )
}

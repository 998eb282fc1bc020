//! When a partition whose wrong copies are replaced takes its next step.

use crate::cluster::TopicPartition;
use crate::contents::Contents;
use crate::run::has_replicas;
use crate::view::{Goal, View, goals};
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// The replicas that a partition gets next on its way. `None`: it is not ready for them.
///
/// A good copy must lead, because new ones are made from the leader's, and those that stay must have the data. A broker that does
/// not see that its copy was taken away keeps the wrong one. So it gets the partition back only when it says that the copy is gone.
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
        // It does not come back. If there are enough copies, they stay where they are; else another broker replaces it.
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
    brokers
}

/// Whether a repair that has not begun finds other replicas than those that were compared.
pub(crate) fn is_outdated_repair(goal: &Goal<'_>, replicas: &[NodeId]) -> bool {
    goal.planned.filter(|it| !it.via.is_empty() && goal.reached == 0).is_some_and(|it| {
        replicas.iter().any(|id| !it.from.contains(id) && !goal.to.contains(id))
            || goal.to.iter().any(|id| it.from.contains(id) && !replicas.contains(id))
    })
}

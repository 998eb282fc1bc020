//! Moves of replicas between the log directories of their brokers.

use crate::cluster::{ObservedPartition, TopicPartition};
use crate::decide::Decision;
use crate::ending::fail;
use crate::record::{KafkaRequest, Operation};
use crate::run::{Goals, REQUESTS_MAX};
use crate::task::{Phase, TaskId};
use crate::throttles::set_throttles;
use crate::view::View;
use quorate_base::NodeId;
use std::collections::BTreeMap;

/// Moves replicas to other directories of their brokers. Returns whether there is something left to do.
pub(crate) fn between_directories(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
    operation: &mut Operation,
    decision: &mut Decision,
) -> bool {
    let mut wanted: BTreeMap<(&TopicPartition, NodeId), &String> = BTreeMap::new();
    for (partition, goal) in goals {
        wanted.extend(goal.directories().map(|(broker, path)| ((*partition, *broker), path)));
    }
    let is_known = match add_leaving(view, id, &mut wanted) {
        Ok(is_known) => is_known,
        Err(reason) => {
            fail(operation, reason);
            return true;
        }
    };
    let limit = view.limits(id).disk_moves_per_broker.unwrap_or(u32::MAX).max(1);
    let mut busy: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut waiting = Vec::new();
    for ((partition, broker), directory) in wanted {
        let Some(state) = view.partition(partition) else { continue };
        if view.has_lost_replica(partition, broker) {
            let reason = format!(
                "The disk with {partition} of broker {broker} has failed. Fix the offline replicas, and keep the disk until that is \
                 done: it may have the last copy of a partition."
            );
            fail(operation, reason);
            return true;
        }
        let request = KafkaRequest::MoveDirectory(partition.clone(), broker, directory.clone());
        // These replicas stay where they are.
        let is_hopeless = view.is_lost(broker) || view.refusal(&request).is_some();
        if state.directories.get(&broker) == Some(directory) || is_hopeless {
            continue;
        }
        if state.next_directories.get(&broker) == Some(directory) || !view.is_alive(broker) {
            *busy.entry(broker).or_default() += 1;
        } else {
            waiting.push((broker, request));
        }
    }
    if is_known && busy.is_empty() && waiting.is_empty() {
        return false;
    }
    operation.activity = Phase::DiskMoves;
    if let Err(reason) = set_throttles(view, id, goals, decision) {
        fail(operation, reason);
        return true;
    }
    if decision.owner.next.iter().any(|it| view.refused.delays_moves(it)) {
        return true;
    }
    for (broker, request) in waiting {
        let count = busy.entry(broker).or_default();
        if *count < limit && decision.owner.next.len() < REQUESTS_MAX {
            *count += 1;
            decision.owner.next.push(request);
        }
    }
    true
}

/// Why a move between brokers can never end: it needs a replica on a failed disk. `None`: there is no such move.
pub(crate) fn lost_copy(view: &View<'_>, goals: &Goals<'_>) -> Option<String> {
    view.lost.moves.iter().find_map(|partition| {
        let to = &goals.get(partition)?.to;
        view.partition(partition).filter(|it| it.target.as_deref() == Some(to))?;
        let broker = to.iter().find(|id| view.has_lost_replica(partition, **id))?;
        Some(format!("The move of {partition} needs a disk of broker {broker} that has failed. Request a new plan. If the replica has no other \
             place, first repair that disk, or add a broker."))
    })
}

/// Assigns another directory to each replica in a removed directory. That includes replicas that arrived after the plan,
/// because Kafka prefers the emptiest directory for new partitions. Returns whether that is all, or why a directory cannot be
/// emptied. It is not all while a broker has not listed its replicas, or copies one into such a directory.
fn add_leaving<'a>(
    view: &View<'a>,
    id: TaskId,
    wanted: &mut BTreeMap<(&'a TopicPartition, NodeId), &'a String>,
) -> Result<bool, String> {
    let removed = view.removed_disks(id);
    let mut is_known = true;
    for (broker, path) in removed {
        let failed = |why: String| format!("{path} of broker {broker} cannot be emptied: {why}");
        if view.is_lost(*broker) {
            if view.cluster.partitions.values().all(|it| !it.replicas.contains(broker)) {
                continue;
            }
            return Err(failed(
                "the broker is dead. Start it, then repeat the request.".to_owned(),
            ));
        }
        if !view.cluster.listed.contains(broker) {
            is_known = false;
            continue;
        }
        let stays = |it: &&String| !removed.iter().any(|(id, path)| id == broker && path == *it);
        let others: Vec<&String> =
            view.cluster.disks.get(broker).into_iter().flatten().filter(stays).collect();
        for (partition, state) in &view.cluster.partitions {
            // A failed disk lists nothing, and plans do not see a replica that another move takes away.
            if view.cluster.may_be_on_failed(state, *broker, path) {
                return Err(failed(format!(
                    "it has failed, and may have the last copy of {partition}. Fix the offline replicas, and keep the disk until \
                     that is done."
                )));
            }
            if !is_on(state, *broker, path) {
                is_known &= !state.uses_disk(*broker, path);
                continue;
            }
            let spread = others.get(partition.partition as usize % others.len().max(1)).copied();
            let planned = wanted.get(&(partition, *broker)).copied();
            let copying = state.next_directories.get(broker);
            let Some(to) =
                copying.into_iter().chain(planned).find(|it| others.contains(it)).or(spread)
            else {
                return Err(failed(format!(
                    "the broker has no other log directory for {partition}."
                )));
            };
            let request = KafkaRequest::MoveDirectory(partition.clone(), *broker, to.clone());
            if let Some(why) = view.refusal(&request) {
                return Err(failed(format!("Kafka refuses to {why}")));
            }
            wanted.insert((partition, *broker), to);
        }
    }
    Ok(is_known)
}

fn is_on(state: &ObservedPartition, broker: NodeId, path: &String) -> bool {
    state.replicas.contains(&broker) && state.directories.get(&broker) == Some(path)
}

/// To cancel a move between directories, requests the replica's current directory. A dead broker copies nothing.
pub(crate) fn cancel_disk_moves(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
) -> Vec<KafkaRequest> {
    let removed = view.removed_disks(id);
    let mut requests = Vec::new();
    for (partition, state) in &view.cluster.partitions {
        for (broker, next) in state.next_directories.iter().filter(|(id, _)| view.is_alive(**id)) {
            let planned = goals.get(partition).and_then(|goal| goal.planned);
            let is_own = planned.and_then(|it| it.directories.get(broker)) == Some(next)
                || removed.iter().any(|(id, path)| id == broker && is_on(state, *id, path));
            if let (true, Some(now)) = (is_own, state.directories.get(broker)) {
                requests.push(KafkaRequest::MoveDirectory(partition.clone(), *broker, now.clone()));
            }
        }
    }
    requests.retain(|it| view.refusal(it).is_none());
    requests
}

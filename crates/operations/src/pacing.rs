//! Which moves of an operation begin next.

use crate::cluster::TopicPartition;
use crate::mutant::mutated;
use crate::record::{KafkaRequest, RequestedMove};
use crate::run::{Goals, REQUESTS_MAX, has_replicas};
use crate::task::TaskId;
use crate::view::{Goal, View};
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The moves that may begin now, in the order of the plan and within the limit of each broker.
///
/// The plan may fill a broker only because earlier steps make room there. Such a move begins when these steps are done.
pub(crate) fn moves_to_start(
    view: &View<'_>,
    id: TaskId,
    open: &[(&&TopicPartition, &Goal<'_>)],
) -> Vec<KafkaRequest> {
    let limit = view.limits(id).moves_per_broker.unwrap_or(u32::MAX).max(1);
    let mut busy: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut waiting = Vec::new();
    let leaving = first_steps(open.iter().map(|(partition, goal)| {
        let [_, loses] = sides(view, partition, goal);
        (goal.step, loses)
    }));
    for (partition, goal) in open {
        let target = view.partition(partition).and_then(|it| it.target.as_ref());
        if target.is_some_and(|target| *target == *goal.to) {
            for broker in sides(view, partition, goal).concat() {
                *busy.entry(broker).or_default() += 1;
            }
        } else {
            waiting.push((*partition, goal));
        }
    }
    waiting.sort_by_key(|(_, goal)| goal.step);
    let mut starting = Vec::new();
    for (partition, goal) in waiting {
        if view.is_offline(partition) {
            continue;
        }
        if has_replicas(view, partition, goal) {
            // The partition is in an intermediate step, and waits for its leader.
            starting.extend(election(view, partition, goal));
            continue;
        }
        if let Some(cancel) = cancel_first(view, partition, goal) {
            starting.push(cancel);
            if starting.len() >= REQUESTS_MAX {
                break;
            }
            continue;
        }
        let [gains, loses] = sides(view, partition, goal);
        let is_free = |id: &NodeId| busy.get(id).is_none_or(|count| *count < limit);
        let is_running = |id| view.is_alive(id) || mutated!(view.settings, MovesToAnyBroker);
        let can_receive = |id: &NodeId| is_running(*id) && !lacks_room(goal, *id, &leaving);
        if !gains.iter().chain(&loses).all(is_free)
            || !gains.iter().all(can_receive)
            || awaits_cordoned(view, partition, goal)
        {
            continue;
        }
        for broker in gains.into_iter().chain(loses) {
            *busy.entry(broker).or_default() += 1;
        }
        let mut to = goal.to.to_vec();
        if mutated!(view.settings, DerivesTargets) {
            let removed: BTreeSet<NodeId> = view.removed_brokers(id).iter().copied().collect();
            let now = view.partition(partition).map(|it| it.replicas.clone()).unwrap_or_default();
            to = view.replace(partition, &now, &removed).unwrap_or(to);
        }
        let requested = RequestedMove { partition: (*partition).clone(), to };
        starting.push(KafkaRequest::Move(requested));
        if starting.len() == REQUESTS_MAX {
            break;
        }
    }
    starting
}

/// Whether Kafka has refused a move because of a cordon, and one of its brokers restarts. Nobody can see or lift that broker's
/// cordon now, so more attempts would only fail the operation.
fn awaits_cordoned(view: &View<'_>, partition: &TopicPartition, goal: &Goal<'_>) -> bool {
    let requested = || RequestedMove { partition: partition.clone(), to: goal.to.to_vec() };
    goal.to.iter().any(|id| !view.is_alive(*id) && !view.is_lost(*id))
        && view.cordon_refusal(&KafkaRequest::Move(requested())).is_some()
}

/// For each broker, the first of these steps that names it.
fn first_steps(steps: impl Iterator<Item = (usize, Vec<NodeId>)>) -> BTreeMap<NodeId, usize> {
    let mut first = BTreeMap::new();
    for (step, brokers) in steps {
        for broker in brokers {
            first.entry(broker).and_modify(|it| *it = step.min(*it)).or_insert(step);
        }
    }
    first
}

/// Whether a move needs room on a broker, and an earlier step in `leaving` must make that room.
fn lacks_room(goal: &Goal<'_>, broker: NodeId, leaving: &BTreeMap<NodeId, usize>) -> bool {
    goal.planned.is_some_and(|it| it.needs_room.contains(&broker))
        && leaving.get(&broker).is_some_and(|step| *step < goal.step)
}

/// The moves that must never begin, each with its full broker: a replica that should have left that broker stays there.
pub(crate) fn without_room<'a>(
    view: &View<'_>,
    proposal: TaskId,
    goals: &Goals<'a>,
) -> Vec<(&'a TopicPartition, NodeId)> {
    let moves = view.contents.moves_of(proposal).unwrap_or_default();
    if moves.iter().all(|it| it.needs_room.is_empty()) {
        return Vec::new();
    }
    let staying = first_steps(moves.iter().enumerate().map(|(step, planned)| {
        let name = &planned.partition;
        let goal = goals.get(name).filter(|_| !view.lost.partitions.contains(name));
        let stays = |id: &NodeId| {
            !planned.to.contains(id)
                && goal.is_none_or(|it| it.to.contains(id))
                && view.partition(name).is_some_and(|it| it.replicas.contains(id))
        };
        (step, planned.from.iter().copied().filter(stays).collect())
    }));
    let blocked = goals.iter().filter_map(|(partition, goal)| {
        let state = view.partition(partition).filter(|it| it.target.is_none())?;
        let mut gains = goal.to.iter().filter(|id| !state.replicas.contains(id));
        gains.find(|id| lacks_room(goal, **id, &staying)).map(|id| (*partition, *id))
    });
    blocked.collect()
}

/// Cancels the balancer's move to a broker that was replaced. If the new move came on top of it, Kafka would count that broker
/// among the old replicas, and a stop would keep it. A move with a new replica that is in sync is never cancelled: that copy may
/// be needed.
fn cancel_first(
    view: &View<'_>,
    partition: &TopicPartition,
    goal: &Goal<'_>,
) -> Option<KafkaRequest> {
    let from = &goal.planned.filter(|it| it.via.is_empty())?.from;
    let state = view.partition(partition)?;
    let target = state.target.as_ref().filter(|it| view.is_own(partition, it))?;
    let is_replaced = target.iter().any(|id| !from.contains(id) && !goal.to.contains(id));
    let loses_no_copy =
        state.is_safe_to_cancel() && state.in_sync.iter().all(|id| from.contains(id));
    let request = KafkaRequest::CancelMove(partition.clone());
    (is_replaced && loses_no_copy && view.refusal(&request).is_none()).then_some(request)
}

/// The brokers that gain a replica by a move, and those that lose one.
fn sides(view: &View<'_>, partition: &TopicPartition, goal: &Goal<'_>) -> [Vec<NodeId>; 2] {
    let now = match (view.partition(partition), goal.before()) {
        // During a move, Kafka lists the old replicas and the new ones.
        (Some(state), Some(before)) if state.target.is_some() => before,
        (state, _) => state.map_or(&[][..], |it| &it.replicas),
    };
    let gains = goal.to.iter().filter(|id| !now.contains(id));
    let loses = now.iter().filter(|id| !goal.to.contains(id));
    [gains.copied().collect(), loses.copied().collect()]
}

/// Lets the first replica lead, if it can and does not.
pub(crate) fn election(
    view: &View<'_>,
    partition: &TopicPartition,
    goal: &Goal<'_>,
) -> Option<KafkaRequest> {
    let (state, first) = (view.partition(partition)?, goal.to.first()?);
    let is_due = state.leader != Some(*first) && state.in_sync.contains(first);
    is_due.then(|| KafkaRequest::ElectPreferredLeader(partition.clone()))
}

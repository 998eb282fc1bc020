//! The next step of the operation that runs.

use crate::clean_up::late_moves;
use crate::cluster::TopicPartition;
use crate::decide::{Decision, change, go_on};
use crate::mutant::mutated;
use crate::own_topics::is_own_topic;
use crate::rebuild::{check_new_copy, danger, given_up, missing_replicas, next_replicas};
use crate::record::{ConfigEntries, KafkaRequest, Operation, OperationPhase, RequestedMove};
use crate::task::{Phase, TaskId};
use crate::throttles::throttles_to_set;
use crate::view::{Goal, View};
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Requests in one record.
const REQUESTS_MAX: usize = 1000;

/// The first sentence of the reason of a stopped operation.
const STOPPED: &str = "A client stopped it.";

type Goals<'a> = BTreeMap<&'a TopicPartition, Goal<'a>>;

/// Chooses the next step of an operation.
pub(crate) fn step(view: &View<'_>, id: TaskId, before: &Operation, decision: &mut Decision) {
    let mut operation = before.clone();
    let goals = view.goals(before);
    count_progress(view, &goals, &mut operation);
    let progress = operation.clone();
    if operation.phase == OperationPhase::Stopping {
        stop(view, id, &goals, &mut operation, decision);
    } else {
        let stops = match mutated!(view.settings, StopsAny) {
            true => !view.contents.stops.is_empty(),
            false => view.contents.stops.contains(&id),
        };
        if stops {
            operation.phase = OperationPhase::Stopping;
            operation.activity = Phase::Stopping;
            operation.reason = STOPPED.to_owned();
            operation.partitions_cancelled = count_begun(view, &goals);
        } else {
            run(view, id, &goals, &mut operation, decision);
        }
    }
    // Progress alone is written with the next heartbeat.
    if operation != progress || !decision.owner.next.is_empty() {
        decision.operations.push((id, operation));
    } else if progress != *before {
        decision.progress = Some((id, progress));
    }
}

/// Counts the partitions that are done. Numbers never decrease.
fn count_progress(view: &View<'_>, goals: &Goals<'_>, operation: &mut Operation) {
    let done = goals.iter().filter(|(partition, goal)| is_placed(view, partition, goal));
    let (count, bytes) = done.fold((0, 0u64), |(count, bytes), (_, goal)| {
        (count + 1, bytes.saturating_add(goal.planned.map_or(0, |it| it.bytes)))
    });
    operation.partitions_done = operation.partitions_done.max(count);
    operation.bytes_done = operation.bytes_done.max(bytes);
}

/// Counts the partitions whose move was requested, and is not done.
fn count_begun(view: &View<'_>, goals: &Goals<'_>) -> u64 {
    let is_begun = |(partition, goal): &(&&TopicPartition, &Goal<'_>)| {
        let is_requested = view.requests_for(partition).any(|it| it.to == *goal.to);
        is_requested && !is_placed(view, partition, goal)
    };
    goals.iter().filter(is_begun).count() as u64
}

/// What a stopped operation leaves.
fn stopped_text(view: &View<'_>, operation: &Operation, goals: &Goals<'_>) -> String {
    let (all, done) = (goals.len() as u64, operation.partitions_done);
    let rest = all.saturating_sub(done);
    let cancelled = operation.partitions_cancelled.min(rest);
    let mut text = format!(
        "{STOPPED} Of {all} partitions, {done} are done, {cancelled} were rolled back, and {} had not begun.",
        rest - cancelled
    );
    for (partition, goal) in goals {
        text += &missing_replicas(view, partition, goal);
    }
    text
}

/// Whether the partition has the replicas that it must have in the end, and does not move.
fn is_placed(view: &View<'_>, partition: &TopicPartition, goal: &Goal<'_>) -> bool {
    goal.next().is_none() && has_replicas(view, partition, goal)
}

/// Whether the partition has the replicas that it must have now, and does not move.
pub(crate) fn has_replicas(view: &View<'_>, partition: &TopicPartition, goal: &Goal<'_>) -> bool {
    view.partition(partition).is_some_and(|it| it.target.is_none() && it.replicas == *goal.to)
}

/// Cancels what moves, then removes the throttles, then ends.
fn stop(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
    operation: &mut Operation,
    decision: &mut Decision,
) {
    for (partition, state) in &view.cluster.partitions {
        let own = state.target.as_ref().is_some_and(|target| view.is_own(partition, target));
        if own {
            decision.owner.next.push(KafkaRequest::CancelMove(partition.clone()));
        }
        // A replica stops moving to another directory when it is requested to be where it is. A dead broker copies nothing.
        let planned = goals.get(partition).and_then(|goal| goal.planned);
        let copying = state.next_directories.iter().filter(|(broker, _)| view.is_alive(**broker));
        for (broker, directory) in copying {
            let is_planned = planned.and_then(|it| it.directories.get(broker)) == Some(directory);
            if let (true, Some(now)) = (is_planned, state.directories.get(broker)) {
                let back = KafkaRequest::MoveDirectory(partition.clone(), *broker, now.clone());
                decision.owner.next.push(back);
            }
        }
    }
    decision.owner.next.truncate(REQUESTS_MAX);
    if decision.owner.next.is_empty() {
        let stopped = view.contents.stops.contains(&id) || mutated!(view.settings, StopsAny);
        let phase = if stopped { OperationPhase::Stopped } else { OperationPhase::Failed };
        if operation.reason.starts_with(STOPPED) {
            operation.reason = stopped_text(view, operation, goals);
        }
        finish(view, phase, operation, decision);
    }
}

/// Removes the throttles. Once they are gone, the operation ends.
fn finish(
    view: &View<'_>,
    phase: OperationPhase,
    operation: &mut Operation,
    decision: &mut Decision,
) {
    remove_configs(view, decision);
    if decision.owner.next.is_empty() {
        operation.phase = phase;
        operation.activity = Phase::Idle;
        operation.finished_ms = view.wall_ms;
    }
}

/// Removes the configuration entries that the balancer set and nobody changed since. Those of dead brokers remain in the owner's
/// record until the broker returns, and nothing waits for that.
pub(crate) fn remove_configs(view: &View<'_>, decision: &mut Decision) {
    let is_set = |(key, value): &(_, String)| view.cluster.configs.get(key) == Some(value);
    let remaining: ConfigEntries =
        decision.owner.configs.iter().filter(|it| is_set(it)).cloned().collect();
    decision.owner.next = remaining
        .iter()
        .filter(|(key, _)| view.can_change(key))
        .map(|(key, _)| KafkaRequest::RemoveConfig(key.clone()))
        .take(REQUESTS_MAX)
        .collect();
    decision.owner.configs = remaining;
}

fn run(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
    operation: &mut Operation,
    decision: &mut Decision,
) {
    let removed: BTreeSet<NodeId> = view.removed_brokers(id).iter().copied().collect();
    if adapt(view, goals, &removed, operation) {
        return;
    }
    // A removal first frees the topics that the balancer itself needs, also if they came to the broker after the plan.
    let changed = operation.changed.len();
    is_empty(view, goals, &removed, operation, is_own_topic);
    if operation.changed.len() != changed || operation.phase != OperationPhase::Running {
        return;
    }
    let trusts = mutated!(view.settings, TrustsResponses);
    let is_open = |partition: &TopicPartition, goal: &Goal<'_>| {
        let sent = trusts && view.requests_for(partition).any(|it| it.to == *goal.to);
        !is_placed(view, partition, goal) && !sent
    };
    let mut open: Vec<_> = goals.iter().filter(|(it, goal)| is_open(it, goal)).collect();
    if open.iter().any(|(it, _)| is_own_topic(it)) {
        open.retain(|(it, _)| is_own_topic(it));
    }
    if !open.is_empty() {
        // The limit may have changed since these moves began.
        let throttles = throttles_to_set(view, id, goals);
        let refusal = throttles.iter().find_map(|(key, value)| {
            let why = view.refusal(&KafkaRequest::SetConfig(key.clone(), value.clone()))?;
            Some(format!("Kafka refuses to set {key}, which limits the speed: {why}"))
        });
        if let Some(reason) = refusal {
            return fail(operation, reason);
        }
        let entries: Vec<_> = throttles.into_iter().take(REQUESTS_MAX).collect();
        decision.owner.configs.extend(entries.iter().cloned());
        let set = |(key, value)| KafkaRequest::SetConfig(key, value);
        decision.owner.next = entries.into_iter().map(set).collect();
        if decision.owner.next.is_empty() {
            decision.owner.next = moves_to_start(view, id, &open);
        }
        if !decision.owner.next.is_empty() {
            operation.activity = Phase::BrokerMoves;
            return;
        }
    }
    decision.owner.next = late_moves(view, goals);
    if !decision.owner.next.is_empty() || !open.is_empty() {
        return;
    }
    if between_directories(view, id, goals, operation, decision)
        || elect_leaders(view, id, goals, operation, decision)
    {
        return;
    }
    if !trusts && !is_empty(view, goals, &removed, operation, |_| true) {
        return;
    }
    let exists = removed.iter().any(|id| view.cluster.brokers.contains_key(id));
    let waits = exists && !view.may_complete_removal;
    if !waits || mutated!(view.settings, CompletesRemovalAtOnce) {
        match given_up(view, operation) {
            Some(reason) => fail(operation, reason),
            None => finish(view, OperationPhase::Completed, operation, decision),
        }
    }
}

/// Gives partitions new targets where the plan cannot be followed any more. Returns whether this step ends here: it changed or
/// ended something, or waits for a broker.
fn adapt(
    view: &View<'_>,
    goals: &Goals<'_>,
    removed: &BTreeSet<NodeId>,
    operation: &mut Operation,
) -> bool {
    let mut banned = view.banned();
    banned.extend(removed);
    let before = operation.changed.len();
    let mut has_changed = false;
    for (partition, goal) in goals {
        let topic_id = goal.planned.and_then(|it| it.topic_id.as_ref());
        let state = view.partition(partition);
        let Some(state) =
            state.filter(|it| topic_id.is_none_or(|id| *id == it.topic_id.to_string()))
        else {
            change(operation, partition, None, "It was deleted.".to_owned());
            has_changed = true;
            continue;
        };
        if goal.reached > 0
            && has_replicas(view, partition, goal)
            && check_new_copy(operation, partition, state)
        {
            has_changed = true;
            continue;
        }
        if is_placed(view, partition, goal) {
            continue;
        }
        if let Some(reason) = danger(view, operation, goal, state) {
            change(operation, partition, None, reason.to_owned());
            has_changed = true;
            continue;
        }
        if let Some(next) = next_replicas(view, partition, goal) {
            go_on(operation, partition, goal, next, state.leader_epoch);
            has_changed = true;
            continue;
        }
        if let Some(target) = &state.target
            && *target != *goal.to
            && !view.is_own(partition, target)
        {
            let reason = "Another administrator reassigns it.".to_owned();
            change(operation, partition, None, reason);
            has_changed = true;
            continue;
        }
        let request = match election(view, partition, goal) {
            Some(election) if has_replicas(view, partition, goal) => election,
            _ => KafkaRequest::Move(RequestedMove {
                partition: (*partition).clone(),
                to: goal.to.to_vec(),
            }),
        };
        if let Some(why) = view.refusal(&request) {
            has_changed = true;
            if removed.is_empty() {
                change(operation, partition, None, format!("Kafka refuses to move it: {why}"));
                continue;
            }
            fail(operation, format!("Kafka refuses to move {partition} to {:?}: {why}", goal.to));
            return true;
        }
        let unfit = |id: &NodeId| view.is_lost(*id) || removed.contains(id);
        let lost: Vec<NodeId> = goal.to.iter().copied().filter(unfit).collect();
        let is_good = |id: &NodeId| goal.planned.is_some_and(|it| it.is_good_copy(*id));
        let good_leads = state.leader.is_some_and(|it| is_good(&it) && !unfit(&it));
        // A missing copy is made from the leader's, and needs no other follower.
        let grows = goal.before().is_some_and(|it| it.len() < goal.to.len());
        if lost.is_empty() || (good_leads && grows && lost.iter().all(is_good)) {
            continue;
        }
        has_changed = true;
        // Replacing it would delete a good copy. It may be the last one, or the only one with the oldest records.
        if lost.iter().any(is_good) {
            let reason = format!(
                "Brokers {lost:?} are dead, and keep their replicas. Start them, check the number of replicas, and repair it again."
            );
            change(operation, partition, None, reason);
            continue;
        }
        // A broker that still has its wrong copy would keep it.
        let repaired = goal.planned.filter(|it| !it.via.is_empty()).into_iter();
        let wrong = repaired.flat_map(|it| &it.from).filter(|id| !goal.to.contains(id));
        let banned: BTreeSet<NodeId> = banned.iter().chain(wrong).copied().collect();
        match view.replace(partition, &goal.to, &banned) {
            Some(to) => {
                change(operation, partition, Some(to), format!("Brokers {lost:?} are dead."));
            }
            // A broker restarts. The operation continues when it is back, or ends once it is lost.
            None if view.has_brokers_soon(goal.to.len(), &banned) => return true,
            None if removed.is_empty() => {
                let reason =
                    format!("Brokers {lost:?} are dead and no other broker can replace them.");
                change(operation, partition, None, reason);
            }
            None => {
                fail(operation, too_few_brokers(partition));
                return true;
            }
        }
    }
    has_changed || operation.changed.len() != before
}

/// Ends an operation that cannot succeed. What it moves is cancelled first.
fn fail(operation: &mut Operation, reason: String) {
    operation.phase = OperationPhase::Stopping;
    operation.activity = Phase::Stopping;
    operation.reason = reason;
}

fn too_few_brokers(partition: &TopicPartition) -> String {
    format!(
        "{partition} cannot leave the removed brokers: too few others are alive. Start brokers, then repeat the request."
    )
}

/// The moves that may begin now, within the limit of each broker.
fn moves_to_start(
    view: &View<'_>,
    id: TaskId,
    open: &[(&&TopicPartition, &Goal<'_>)],
) -> Vec<KafkaRequest> {
    let limit = view.limits(id).moves_per_broker.unwrap_or(u32::MAX).max(1);
    let mut busy: BTreeMap<NodeId, u32> = BTreeMap::new();
    // Brokers that send or receive data: those that are only on one side of the move.
    let brokers = |partition: &TopicPartition, goal: &Goal<'_>| {
        let state = view.partition(partition);
        let now = goal.before().map_or_else(
            || state.map(|it| it.replicas.clone()).unwrap_or_default(),
            <[NodeId]>::to_vec,
        );
        let gains = goal.to.iter().filter(|id| !now.contains(id));
        let loses = now.iter().filter(|id| !goal.to.contains(id));
        gains.chain(loses).copied().collect::<Vec<NodeId>>()
    };
    let mut waiting = Vec::new();
    for (partition, goal) in open {
        let target = view.partition(partition).and_then(|it| it.target.as_ref());
        if target.is_some_and(|target| *target == *goal.to) {
            for broker in brokers(partition, goal) {
                *busy.entry(broker).or_default() += 1;
            }
        } else {
            waiting.push((*partition, goal));
        }
    }
    let mut starting = Vec::new();
    for (partition, goal) in waiting {
        if has_replicas(view, partition, goal) {
            // It is on its way, and waits for its leader.
            starting.extend(election(view, partition, goal));
            continue;
        }
        let brokers = brokers(partition, goal);
        let is_free = |id: &NodeId| busy.get(id).is_none_or(|count| *count < limit);
        if !brokers.iter().all(is_free) {
            continue;
        }
        for broker in brokers {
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

/// Lets the first replica lead, if it can and does not.
fn election(view: &View<'_>, partition: &TopicPartition, goal: &Goal<'_>) -> Option<KafkaRequest> {
    let (state, first) = (view.partition(partition)?, goal.to.first()?);
    let is_due = state.leader != Some(*first) && state.in_sync.contains(first);
    is_due.then(|| KafkaRequest::ElectPreferredLeader(partition.clone()))
}

/// Moves replicas to other directories of their brokers. Returns whether there is something left to do.
fn between_directories(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
    operation: &mut Operation,
    decision: &mut Decision,
) -> bool {
    let limit = view.limits(id).disk_moves_per_broker.unwrap_or(u32::MAX).max(1);
    let mut busy: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut waiting = Vec::new();
    for (partition, goal) in goals {
        let (Some(planned), Some(state)) = (goal.planned, view.partition(partition)) else {
            continue;
        };
        for (broker, directory) in &planned.directories {
            let is_there = state.directories.get(broker) == Some(directory);
            // A dead broker moves nothing. Its replicas stay where they are.
            let request =
                KafkaRequest::MoveDirectory((*partition).clone(), *broker, directory.clone());
            let is_hopeless = !view.is_alive(*broker) || view.refusal(&request).is_some();
            if is_there || !goal.to.contains(broker) || is_hopeless {
                continue;
            }
            if state.next_directories.get(broker) == Some(directory) {
                *busy.entry(*broker).or_default() += 1;
            } else {
                waiting.push((*broker, request));
            }
        }
    }
    let is_done = busy.is_empty() && waiting.is_empty();
    for (broker, request) in waiting {
        let count = busy.entry(broker).or_default();
        if *count < limit && decision.owner.next.len() < REQUESTS_MAX {
            *count += 1;
            decision.owner.next.push(request);
        }
    }
    if !is_done {
        operation.activity = Phase::DiskMoves;
    }
    !is_done
}

/// Lets the planned replicas lead. Returns whether there is something left to do.
fn elect_leaders(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
    operation: &mut Operation,
    decision: &mut Decision,
) -> bool {
    let limit = view.limits(id).leader_moves.unwrap_or(u32::MAX).max(1) as usize;
    let mut is_done = true;
    for (partition, goal) in goals {
        let elects = goal.planned.is_some_and(|it| it.elects_leader);
        let (true, Some(state), Some(first)) = (elects, view.partition(partition), goal.to.first())
        else {
            continue;
        };
        let request = KafkaRequest::ElectPreferredLeader((*partition).clone());
        let is_hopeless = !view.is_alive(*first) || view.refusal(&request).is_some();
        if state.leader == Some(*first) || is_hopeless {
            continue;
        }
        is_done = false;
        if state.in_sync.contains(first) && decision.owner.next.len() < limit.min(REQUESTS_MAX) {
            decision.owner.next.push(request);
        }
    }
    if !is_done {
        operation.activity = Phase::LeaderMoves;
    }
    !is_done
}

/// Whether removed brokers hold none of these partitions. Those that came to them since the plan get a target.
fn is_empty(
    view: &View<'_>,
    goals: &Goals<'_>,
    removed: &BTreeSet<NodeId>,
    operation: &mut Operation,
    counts: impl Fn(&TopicPartition) -> bool,
) -> bool {
    if removed.is_empty() {
        return true;
    }
    let mut banned = view.banned();
    banned.extend(removed);
    let mut is_empty = true;
    for (partition, state) in view.cluster.partitions.iter().filter(|(it, _)| counts(it)) {
        let on_removed = |id: &NodeId| removed.contains(id);
        let target = state.target.as_ref().unwrap_or(&state.replicas);
        if !state.replicas.iter().any(on_removed) && !target.iter().any(on_removed) {
            continue;
        }
        is_empty = false;
        // Another administrator's reassignment ends first.
        if state.target.is_some() || goals.contains_key(partition) {
            continue;
        }
        let Some(to) = view.replace(partition, &state.replicas, &banned) else {
            if view.has_brokers_soon(state.replicas.len(), &banned) {
                continue;
            }
            fail(operation, too_few_brokers(partition));
            return false;
        };
        change(
            operation,
            partition,
            Some(to),
            "It was on a removed broker after the plan.".to_owned(),
        );
    }
    is_empty
}

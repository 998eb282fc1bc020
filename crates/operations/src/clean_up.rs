//! What the owner does while no operation runs: it repairs what late requests did, removes its own throttles and deletes old
//! tasks.

use crate::cluster::TopicPartition;
use crate::decide::Decision;
use crate::mutant::mutated;
use crate::record::{KafkaRequest, Key, MovesPart, Operation, OperationPhase, RequestedMove};
use crate::restrictions::Restricted;
use crate::task::TaskId;
use crate::throttles::remove_throttles;
use crate::view::{Goal, View};
use quorate_base::NodeId;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Chooses the next step while no operation runs.
pub(crate) fn step(view: &View<'_>, decision: &mut Decision) {
    if mutated!(view.settings, SkipsCleanUp) {
        return;
    }
    decision.owner.next = late_moves(view, &BTreeMap::new());
    if decision.owner.next.is_empty() {
        remove_throttles(view, decision);
    }
    if decision.owner.next.is_empty() {
        decision.deleted = old_tasks(view);
    }
}

/// Requests that undo own reassignments of partitions without a goal: a late request started them.
pub(crate) fn late_moves(
    view: &View<'_>,
    goals: &BTreeMap<&TopicPartition, Goal<'_>>,
) -> Vec<KafkaRequest> {
    if mutated!(view.settings, ForgetsRequested) {
        return Vec::new();
    }
    let is_late = |it: &&RequestedMove| {
        let state = view.partition(&it.partition);
        let now = state.map(|state| state.target.as_ref().unwrap_or(&state.replicas));
        now == Some(&it.to) && !goals.contains_key(&it.partition) && !view.is_offline(&it.partition)
    };
    let late: Vec<&RequestedMove> = view.owner.requested.iter().filter(is_late).collect();
    if late.is_empty() {
        return Vec::new();
    }
    let homes = homes(view);
    let mut requests = Vec::new();
    for RequestedMove { partition, to } in late {
        let moves = view.partition(partition).is_some_and(|it| it.target.is_some());
        let home = homes.get(partition).and_then(|it| it.as_deref());
        let is_lost = |home: &[NodeId]| home.iter().any(|id| view.is_lost(*id));
        let is_safe = view.partition(partition).is_some_and(|it| it.is_safe_to_cancel());
        if moves && is_safe && (home != Some(to) || is_lost(to)) {
            requests.push(KafkaRequest::CancelMove(partition.clone()));
        }
        let Some(home) = home.filter(|home| !moves && home != to) else { continue };
        let back = match is_lost(home) {
            true => view.replace(partition, home, &view.banned()),
            false => Some(home.to_vec()),
        };
        if let Some(back) = back.filter(|back| back != to) {
            let back = RequestedMove { partition: partition.clone(), to: back };
            requests.push(KafkaRequest::Move(back));
        }
    }
    requests
}

/// Where operations left each partition: the target of the last one, if it completed. `None`: the place is unknown, because
/// the last operation was stopped, failed or left the partition alone.
fn homes<'a>(view: &View<'a>) -> BTreeMap<&'a TopicPartition, Option<Cow<'a, [NodeId]>>> {
    let is_over = |it: &Operation| it.phase.is_final() && it.phase != OperationPhase::Refused;
    let operations = view.contents.operations.iter();
    let mut finished: Vec<_> = operations.filter(|(_, (_, it))| is_over(it)).collect();
    finished.sort_unstable_by_key(|(id, (end, _))| (*end, **id));
    let mut homes = BTreeMap::new();
    for (_, (_, operation)) in finished {
        for changed in &operation.changed {
            homes.insert(&changed.partition, None);
        }
        for (partition, goal) in view.goals(operation) {
            let is_complete = operation.phase == OperationPhase::Completed;
            homes.insert(partition, is_complete.then_some(goal.to));
        }
    }
    homes
}

/// The keys of finished tasks to delete, because the tasks are too old or too many.
fn old_tasks(view: &View<'_>) -> Vec<Key> {
    let contents = view.contents;
    let age = |since: i64| u128::from(view.wall_ms.saturating_sub(since).unsigned_abs());
    let keep = view.settings.keep_tasks.as_millis();
    let keep_always = view.settings.late_requests.as_millis();
    let mut deleted = Vec::new();
    let mut finished: Vec<(i64, TaskId)> =
        contents.operations.iter().map(|(id, (_, it))| (it.finished_ms, *id)).collect();
    finished.sort_unstable_by(|a, b| b.cmp(a));
    let mut used: BTreeSet<TaskId> = BTreeSet::new();
    let may_exist =
        |it: &NodeId| view.cluster.lacks_fenced || view.cluster.brokers.contains_key(it);
    let needed = Restricted::new(contents).reasons(may_exist);
    for (index, (finished_ms, id)) in finished.into_iter().enumerate() {
        let age = age(finished_ms);
        let is_new = age <= keep && (index < view.settings.tasks_max || age <= keep_always);
        if is_new || needed.contains(&id) {
            used.extend(contents.operations.get(&id).map(|(_, it)| it.proposal));
            continue;
        }
        deleted.extend([Key::Approval(id), Key::Operation(id)]);
        deleted.extend(contents.stops.contains(&id).then_some(Key::Stop(id)));
        deleted.extend(contents.limits.contains_key(&id).then_some(Key::Limits(id)));
    }
    let mut proposals: Vec<(i64, TaskId)> =
        contents.proposals.iter().map(|(id, (_, it))| (it.call.received_ms, *id)).collect();
    proposals.sort_unstable_by(|a, b| b.cmp(a));
    for (index, (received_ms, id)) in proposals.into_iter().enumerate() {
        let age = age(received_ms);
        let is_old = age > keep || (index >= view.settings.tasks_max && age > keep_always);
        if is_old && !used.contains(&id) {
            let parts = contents.moves.range((id, 0)..=(id, u32::MAX));
            deleted.extend(parts.map(|((id, part), _)| Key::Moves(*id, *part)));
            deleted.push(Key::Proposal(id));
        }
    }
    // A process that ended while it wrote a plan left parts without their proposal.
    let is_left = |((id, _), part): &(&(TaskId, u32), &Arc<MovesPart>)| {
        !contents.proposals.contains_key(id) && age(part.written_ms) > keep_always
    };
    let left = contents.moves.iter().filter(is_left);
    deleted.extend(left.map(|((id, part), _)| Key::Moves(*id, *part)));
    deleted
}

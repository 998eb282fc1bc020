//! How an operation ends: it cancels its moves if it was stopped or has failed, and removes its throttles.

use crate::cluster::TopicPartition;
use crate::decide::Decision;
use crate::disks::cancel_disk_moves;
use crate::mutant::mutated;
use crate::rebuild::{SENTENCES_MAX, missing_replicas};
use crate::record::{KafkaRequest, Operation, OperationPhase};
use crate::run::{Goals, REQUESTS_MAX};
use crate::task::{Phase, TaskId};
use crate::throttles::remove_throttles;
use crate::view::View;
use std::fmt::Display;

/// The maximum number of partitions or entries in a reason. The reason must fit into one record.
const NAMES_MAX: usize = 10;

/// The first sentence of the reason of a stopped operation.
pub(crate) const STOPPED: &str = "A client stopped it.";

/// Ends an operation that cannot succeed. Its moves are cancelled first.
pub(crate) fn fail(operation: &mut Operation, reason: String) {
    operation.phase = OperationPhase::Stopping;
    operation.activity = Phase::Stopping;
    operation.reason = reason;
}

/// Cancels the moves, then removes the throttles, then ends. It does not wait for moves that Kafka cannot cancel.
pub(crate) fn stop(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
    operation: &mut Operation,
    decision: &mut Decision,
) {
    let mut still_moving = Vec::new();
    for (partition, state) in &view.cluster.partitions {
        if state.target.as_ref().is_some_and(|target| view.is_own(partition, target)) {
            let request = KafkaRequest::CancelMove(partition.clone());
            match !state.is_safe_to_cancel() || view.refusal(&request).is_some() {
                true => still_moving.push(partition),
                false => decision.owner.next.push(request),
            }
        }
    }
    decision.owner.next.extend(cancel_disk_moves(view, id, goals));
    decision.owner.next.truncate(REQUESTS_MAX);
    if !decision.owner.next.is_empty() {
        return;
    }
    let stopped = view.contents.stops.contains(&id) || mutated!(view.settings, StopsAny);
    let phase = if stopped { OperationPhase::Stopped } else { OperationPhase::Failed };
    if operation.reason.starts_with(STOPPED) {
        operation.reason = stopped_text(view, operation, goals, still_moving.len() as u64);
    }
    finish(view, phase, operation, decision);
    if operation.phase.is_final() && !still_moving.is_empty() {
        operation.reason += &format!(
            " The balancer cannot cancel the moves of {} now. It does that as soon as it is possible and safe, unless they complete first.",
            names(&still_moving)
        );
    }
}

/// Removes the throttles. Once they are gone, the operation ends. Those that Kafka refuses to remove, or that a broker with old
/// metadata still shows, stay in the owner's record, and it tries again while no operation runs.
pub(crate) fn finish(
    view: &View<'_>,
    phase: OperationPhase,
    operation: &mut Operation,
    decision: &mut Decision,
) {
    remove_throttles(view, decision);
    decision.owner.next.retain(|it| view.refusal(it).is_none() && !view.refused.is_done_unseen(it));
    if decision.owner.next.iter().all(|it| view.refused.is_contested(it)) {
        operation.phase = phase;
        operation.activity = Phase::Idle;
        operation.finished_ms = view.wall_ms;
    }
}

/// The first few of a list, and the number of the others.
pub(crate) fn names(all: &[impl Display]) -> String {
    let first: Vec<String> = all.iter().take(NAMES_MAX).map(ToString::to_string).collect();
    match all.len() - first.len() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// Describes the state that a stopped operation leaves.
fn stopped_text(
    view: &View<'_>,
    operation: &Operation,
    goals: &Goals<'_>,
    still_moving: u64,
) -> String {
    let (all, done) = (goals.len() as u64, operation.partitions_done);
    let rest = all.saturating_sub(done);
    let begun = operation.partitions_cancelled.min(rest);
    let cancelled = begun.saturating_sub(still_moving);
    let mut text = format!(
        "{STOPPED} Of {all} partitions, {done} are done, {cancelled} were rolled back, and {} had not begun.",
        rest - begun
    );
    // Only a repair removes a copy in an intermediate step.
    let repairs =
        goals.iter().filter(|(_, goal)| goal.planned.is_some_and(|it| !it.via.is_empty()));
    let missing = repairs.map(|(partition, goal)| missing_replicas(view, partition, goal));
    text.extend(missing.filter(|it| !it.is_empty()).take(SENTENCES_MAX));
    // If a move got another target, Kafka may count its first target among the old replicas.
    let has_extra = |partition: &&TopicPartition| {
        let (Some(goal), Some(state)) = (goals.get(partition), view.partition(partition)) else {
            return false;
        };
        state.target.is_none()
            && state.replicas.len() > goal.to.len().max(goal.planned.map_or(0, |it| it.from.len()))
    };
    let extra: Vec<_> =
        operation.changed.iter().map(|it| &it.partition).filter(has_extra).collect();
    if !extra.is_empty() {
        text += &format!(
            " There are more replicas than before of {}: `quorate balance run --replication` removes them.",
            names(&extra)
        );
    }
    text
}

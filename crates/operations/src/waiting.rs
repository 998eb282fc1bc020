//! An operation that completes no partition says what it waits for. It fails if its copies do not advance either.
//!
//! Time alone proves nothing: a large partition with a low throttle takes days. So the owner compares what is left to copy.

use crate::cluster::{ObservedPartition, TopicPartition};
use crate::contents::Contents;
use crate::digest::Digest;
use crate::ending::{fail, names};
use crate::record::{Operation, OperationPhase, Stall};
use crate::run::Goals;
use crate::settings::Settings;
use crate::task::TaskId;
use crate::view::View;
use quorate_base::{NodeId, utc_text};

/// After this time without a completed partition, an operation says what it waits for.
const EXPLAIN_AFTER_MS: i64 = 60_000;
/// After this time, it measures what is left to copy. A measurement waits for the same time for brokers that do not list their replicas.
const MEASURE_AFTER_MS: i64 = 600_000;
const OTHERS_MOVE: &str = "another administrator's reassignment";

/// A partition that blocks the operation, and why.
type Awaited<'a> = (&'a TopicPartition, &'a ObservedPartition, String);

/// When the operation began, or last completed a partition.
fn last_progress_ms(operation: &Operation) -> i64 {
    operation.progress_ms.max(operation.started_ms)
}

/// When the next measurement is due.
fn due_ms(operation: &Operation, settings: &Settings) -> i64 {
    let limit = i64::try_from(settings.stalled_after.as_millis()).unwrap_or(i64::MAX);
    match operation.stall {
        None => last_progress_ms(operation).saturating_add(limit.min(MEASURE_AFTER_MS)),
        Some(stall) => stall.measured_ms.saturating_add(limit),
    }
}

/// Whether the next observation needs the sizes of all replicas.
pub(crate) fn needs_sizes(contents: &Contents, settings: &Settings, wall_ms: i64) -> bool {
    let mut operations = contents.operations.values();
    operations.any(|(_, it)| it.phase == OperationPhase::Running && wall_ms >= due_ms(it, settings))
}

/// Gives a running operation a reason if it has completed nothing for a while. The next progress clears the reason.
pub(crate) fn note_waiting(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
    operation: &mut Operation,
) {
    if !matches!(operation.phase, OperationPhase::Running | OperationPhase::Completed) {
        return;
    }
    let since_ms = last_progress_ms(operation);
    if operation.phase.is_final() || view.wall_ms.saturating_sub(since_ms) < EXPLAIN_AFTER_MS {
        operation.reason.clear();
        operation.stall = None;
        return;
    }
    let partitions = view.cluster.partitions.iter();
    let awaited: Vec<Awaited<'_>> = partitions
        .filter_map(|(name, it)| Some((name, it, awaited(view, id, goals, name, it)?)))
        .collect();
    let texts: Vec<String> =
        awaited.iter().map(|(name, _, why)| format!("{name} ({why})")).collect();
    let what =
        if texts.is_empty() { "brokers that do not respond".to_owned() } else { names(&texts) };
    let since = utc_text(since_ms);
    operation.reason = format!("No partition was completed since {since}. It waits for {what}.");
    if let Some(last) = is_stalled(view, &awaited, operation) {
        let since = utc_text(last.measured_ms);
        fail(
            operation,
            format!(
                "No copy has advanced since {since}, so its moves were cancelled. It waited for {what}. Check these brokers, \
                 and whether the throttle is higher than the traffic of these partitions. Then request a new plan."
            ),
        );
    }
}

/// Measures what is left to copy, if that is due. Returns the last measurement if nothing has advanced since.
fn is_stalled(
    view: &View<'_>,
    awaited: &[Awaited<'_>],
    operation: &mut Operation,
) -> Option<Stall> {
    let own: Vec<_> = awaited.iter().filter(|(.., why)| why != OTHERS_MOVE).collect();
    let brokers =
        || own.iter().flat_map(|(_, state, _)| &state.replicas).filter(|id| !view.is_lost(**id));
    let has_sizes = brokers().all(|id| view.cluster.listed.contains(id));
    let restarts = brokers().any(|id| !view.is_alive(*id));
    let late_ms = view.wall_ms.saturating_sub(due_ms(operation, view.settings));
    if late_ms < 0 || restarts || (!has_sizes && late_ms < MEASURE_AFTER_MS) {
        return None;
    }
    let (mut copies, mut bytes_to_copy) = (Digest::new(), 0u64);
    for (partition, state, _) in &own {
        copies.add_partition(partition);
        copies.add_brokers(state.target.iter().flatten().chain(state.next_directories.keys()));
        bytes_to_copy = bytes_to_copy.saturating_add(state.bytes_to_copy);
    }
    let bytes_to_copy = has_sizes.then_some(bytes_to_copy);
    let now = Stall { measured_ms: view.wall_ms, copies: copies.0, bytes_to_copy };
    let last = operation.stall.replace(now)?;
    // The moves of other administrators never cause a failure.
    let waits_for_others = own.is_empty() && !awaited.is_empty();
    // One measurement without sizes proves nothing.
    let advances = match (last.bytes_to_copy, now.bytes_to_copy) {
        _ if now.copies != last.copies => true,
        (Some(last), Some(now)) => now < last,
        (last, now) => last.is_some() || now.is_some(),
    };
    (!advances && !waits_for_others).then_some(last)
}

/// What must happen to a partition before the operation can go on. `None`: nothing, or it only waits for its turn.
fn awaited(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
    partition: &TopicPartition,
    state: &ObservedPartition,
) -> Option<String> {
    let goal = goals.get(partition);
    let must_leave = state.replicas.iter().any(|it| view.removed_brokers(id).contains(it))
        || view.removed_disks(id).iter().any(|(it, path)| state.uses_disk(*it, path));
    if goal.is_none() && !must_leave {
        return None;
    }
    let behind = |ids: &[NodeId]| -> Vec<NodeId> {
        ids.iter().copied().filter(|id| !state.in_sync.contains(id)).collect()
    };
    match (&state.target, state.next_directories.first_key_value()) {
        (Some(target), _) if !view.is_own(partition, target) => Some(OTHERS_MOVE.to_owned()),
        (Some(target), _) => Some(format!("the copy on brokers {:?}", behind(target))),
        (None, Some((broker, path))) => Some(format!("the copy to {path} of broker {broker}")),
        (None, None) => {
            let goal = goal?;
            if *goal.to != state.replicas {
                let stopped = goal.to.iter().find(|id| !view.is_alive(**id));
                return stopped.map(|id| format!("broker {id} is not running"));
            }
            // Only a repair and an election need replicas that are in sync.
            let needs_them = goal.next().is_some()
                || goal.planned.is_some_and(|it| it.elects_leader)
                    && state.leader.as_ref() != goal.to.first();
            let behind = behind(&goal.to);
            (needs_them && !behind.is_empty())
                .then(|| format!("brokers {behind:?} are not in sync"))
        }
    }
}

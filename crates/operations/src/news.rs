//! What the log says about an operation: its beginning, its end, and what it waits for if nothing completes.

use crate::cluster::{ObservedPartition, TopicPartition};
use crate::contents::Contents;
use crate::ending::names;
use crate::event::{Action, Level};
use crate::record::{Operation, OperationPhase};
use crate::run::Goals;
use crate::task::TaskId;
use crate::view::View;
use quorate_base::NodeId;

/// After this many minutes in which no partition was completed, an operation says what it waits for.
const SILENT_MINUTES: i64 = 10;

/// The line for a record of an operation that `contents` does not have yet. `None`: nothing has changed that a person must know.
pub(crate) fn log_line(contents: &Contents, id: TaskId, new: &Operation) -> Option<Action> {
    let old = contents.operations.get(&id).map(|(_, it)| it);
    if old.is_some_and(|old| old.phase == new.phase && old.reason == new.reason) {
        return None;
    }
    let (done, reason) = (new.partitions_done, &new.reason);
    let (level, news) = match new.phase {
        OperationPhase::Running if old.is_none() => {
            let call = &contents.approvals.get(&id)?.1.call;
            (Level::Info, format!("begins: {:?} from {:?}.", call.request_line, call.client))
        }
        OperationPhase::Running if !reason.is_empty() => {
            (Level::Warning, format!("is slow. {reason}"))
        }
        OperationPhase::Completed => {
            (Level::Info, format!("is completed. {done} partitions are done."))
        }
        OperationPhase::Stopped => (Level::Info, format!("has ended. {reason}")),
        OperationPhase::Failed => (Level::Warning, format!("has failed. {reason}")),
        _ => return None,
    };
    Some(Action::Log(level, format!("Task {id} {news}")))
}

/// Gives a running operation a reason if it has completed nothing for a long time. The next progress removes the
/// reason.
pub(crate) fn note_waiting(
    view: &View<'_>,
    id: TaskId,
    goals: &Goals<'_>,
    operation: &mut Operation,
) {
    let silent_ms = view.wall_ms.saturating_sub(operation.progress_ms.max(operation.started_ms));
    match operation.phase {
        OperationPhase::Running if silent_ms < SILENT_MINUTES * 60_000 => operation.reason.clear(),
        OperationPhase::Running if operation.reason.is_empty() => {
            let partitions = view.cluster.partitions.iter();
            let awaited: Vec<String> = partitions
                .filter_map(|(name, it)| {
                    Some(format!("{name} ({})", awaited(view, id, goals, name, it)?))
                })
                .collect();
            let awaited = match awaited.is_empty() {
                true => "brokers that do not respond".to_owned(),
                false => names(&awaited),
            };
            operation.reason = format!(
                "No partition was completed for {SILENT_MINUTES} minutes. It waits for {awaited}. Check these brokers and the \
                 throttle, or stop the task."
            );
        }
        OperationPhase::Completed => operation.reason.clear(),
        _ => {}
    }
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
        || view.removed_disks(id).iter().any(|(it, path)| state.directories.get(it) == Some(path));
    if goal.is_none() && !must_leave {
        return None;
    }
    let behind = |ids: &[NodeId]| -> Vec<NodeId> {
        ids.iter().copied().filter(|id| !state.in_sync.contains(id)).collect()
    };
    match (&state.target, state.next_directories.first_key_value()) {
        (Some(target), _) if !view.is_own(partition, target) => {
            Some("another administrator's reassignment".to_owned())
        }
        (Some(target), _) => Some(format!("the copy on brokers {:?}", behind(target))),
        (None, Some((broker, path))) => Some(format!("the copy to {path} of broker {broker}")),
        (None, None) => {
            let behind = behind(&goal.filter(|it| *it.to == state.replicas)?.to);
            (!behind.is_empty()).then(|| format!("brokers {behind:?} are not in sync"))
        }
    }
}

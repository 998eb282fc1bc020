//! What the log says about an operation: its beginning, its end, and what it waits for if nothing completes.

use crate::contents::Contents;
use crate::decide::AS_PLANNED;
use crate::ending::names;
use crate::event::{Action, Level};
use crate::record::{KafkaRequest, Operation, OperationPhase};
use crate::task::TaskId;

/// The first words of the note that a task gets if it differs from its plan.
pub const ADAPTED: &str = "The plan was adapted";

/// Names the partitions that have another target than in the plan. `None`: there are none.
pub(crate) fn adaptations(operation: &Operation) -> Option<String> {
    let changed: Vec<_> = operation.changed.iter().filter(|it| it.reason != AS_PLANNED).collect();
    let first = changed.first()?;
    let result = match &first.to {
        Some(to) => format!("moves to brokers {to:?}"),
        None => "is left out".to_owned(),
    };
    let partitions: Vec<_> = changed.iter().map(|it| &it.partition).collect();
    Some(format!(
        "{ADAPTED} for {}. {} {result}. {}",
        names(&partitions),
        first.partition,
        first.reason
    ))
}

/// The line for a record of an operation that `contents` does not have yet. `None`: nothing has changed that a person must know.
pub(crate) fn log_line(contents: &Contents, id: TaskId, new: &Operation) -> Option<Action> {
    let old = contents.operations.get(&id).map(|(_, it)| it);
    let is_measured = new.stall.is_some() && old.is_some_and(|old| old.stall != new.stall);
    if old.is_some_and(|old| old.phase == new.phase) && !is_measured {
        return None;
    }
    let (done, reason) = (new.partitions_done, &new.reason);
    let (level, news) = match new.phase {
        OperationPhase::Running if old.is_none() => {
            let call = &contents.approvals.get(&id)?.1.call;
            (Level::Info, format!("begins: {:?} from {:?}.", call.request_line, call.client))
        }
        OperationPhase::Running => {
            let advice = "Check these brokers and the throttle, or stop the task.";
            (Level::Warning, format!("is slow. {reason} {advice}"))
        }
        OperationPhase::Completed => {
            let adapted = adaptations(new).map(|it| format!(" {it}")).unwrap_or_default();
            (Level::Info, format!("is completed. {done} partitions are done.{adapted}"))
        }
        OperationPhase::Stopped => (Level::Info, format!("has ended. {reason}")),
        OperationPhase::Failed => (Level::Warning, format!("has failed. {reason}")),
        _ => return None,
    };
    Some(Action::Log(level, format!("Task {id} {news}")))
}

/// The line for the reassignments that these requests cancel. An administrator may have repeated one of them by hand.
pub(crate) fn cancellations(requests: &[KafkaRequest]) -> Option<Action> {
    let cancelled = Vec::from_iter(requests.iter().filter_map(|it| match it {
        KafkaRequest::CancelMove(partition) => Some(partition),
        _ => None,
    }));
    (!cancelled.is_empty()).then(|| {
        let text = format!("The balancer cancels the reassignment of {}: one of its tasks had requested that target, and no longer wants it.", names(&cancelled));
        Action::Log(Level::Info, text)
    })
}

//! `GET user_tasks`: the status and results of earlier requests.

use super::optimization::optimization_result;
use super::query::Query;
use quorate_operations::{Task, TaskStatus};
use serde_json::{Value, json};

/// Tasks in Cruise Control's order: planned, executed, then finished ones. Within each group, the newest comes first.
pub(crate) fn user_tasks(tasks: &[Task], query: &Query) -> Value {
    let wanted = |name: &str, value: &str| {
        let values = query.list(name);
        values.is_empty() || values.iter().any(|it| it.eq_ignore_ascii_case(value))
    };
    let mut tasks: Vec<&Task> = tasks
        .iter()
        .filter(|task| wanted("types", status(&task.status)))
        .filter(|task| wanted("client_ids", &task.call.client))
        .filter(|task| wanted("endpoints", endpoint_name(&task.call.request_line)))
        .collect();
    tasks.sort_by_key(|task| match task.status {
        TaskStatus::Planning => 0,
        TaskStatus::Executing => 1,
        TaskStatus::Completed | TaskStatus::Failed { .. } => 2,
    });
    let entries = query.parsed("entries").ok().flatten().unwrap_or(usize::MAX);
    let with_responses = query.is_true("fetch_completed_task", false);
    let tasks: Vec<Value> =
        tasks.into_iter().take(entries).map(|task| user_task(task, with_responses)).collect();
    json!({ "userTasks": tasks, "version": 1 })
}

fn user_task(task: &Task, with_response: bool) -> Value {
    let mut json = json!({
        "UserTaskId": task.id.to_string(),
        "RequestURL": task.call.request_line,
        "ClientIdentity": task.call.client,
        "StartMs": task.call.received_ms.to_string(),
        "Status": status(&task.status),
    });
    if let TaskStatus::Failed { reason } = &task.status {
        json["reason"] = json!(reason);
    }
    if task.is_plan {
        json["isPlan"] = json!(true);
    }
    // The original response is included as text. Cruise Control does the same, and Strimzi's operator expects it.
    if with_response {
        match &task.status {
            TaskStatus::Planning => {}
            TaskStatus::Failed { .. } => json["originalResponse"] = json!("CompletedWithError"),
            _ => json["originalResponse"] = json!(optimization_result(task).to_string()),
        }
    }
    json
}

/// Cruise Control's name for a status.
fn status(status: &TaskStatus) -> &'static str {
    match status {
        TaskStatus::Planning => "Active",
        TaskStatus::Executing => "InExecution",
        TaskStatus::Completed => "Completed",
        TaskStatus::Failed { .. } => "CompletedWithError",
    }
}

/// Returns `rebalance` for `POST /kafkacruisecontrol/rebalance?dryrun=true`.
pub(crate) fn endpoint_name(request_line: &str) -> &str {
    let path = request_line.split('?').next().unwrap_or_default();
    path.rsplit('/').next().unwrap_or_default()
}

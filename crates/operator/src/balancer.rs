//! The client of the balancer's REST API.

use crate::credentials::BalancerLogin;
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::Request;
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use quorate_client::Yielding;
use quorate_reconciler::{
    BalancerState, Phase, Queue, RebalanceRequest, Response, TaskId, TaskStatus,
};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// The balancer responds to a request for a plan within 50 seconds.
const PLAN_TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(10);
/// Larger than any response that the operator requests.
const BODY_MAX: usize = 16 * 1024 * 1024;
/// A part of the balancer's error if a request's task has begun and failed. A repetition gets the same error, and later a new execution.
const HAS_FAILED: &str = "To begin again, first request a new plan";

struct Reply {
    status: u16,
    task: Option<TaskId>,
    body: Value,
}

/// Where the balancer is, and the number that it compares with those of earlier requests.
#[derive(Clone)]
pub struct Balancer {
    /// `host:port`.
    pub address: String,
    /// See `Queue::fence`.
    pub fence: u64,
    /// How the operator logs in.
    pub login: BalancerLogin,
}

/// The newer epoch of the lease, if this message says that the balancer refused a request for its old epoch.
pub fn refusing_epoch(why: &str) -> Option<u32> {
    let (_, rest) = why.split_once("operator_epoch")?.1.split_once(" is older than ")?;
    let fence: u64 = rest.split(':').next()?.parse().ok()?;
    u32::try_from(fence >> 32).ok()
}

/// How long a pass waits for [`tasks`]. Without work for the balancer, one that hangs must not delay the nodes.
pub fn patience(queue: &Queue) -> Duration {
    let is_idle = queue.rebalances.iter().all(|it| matches!(it.phase, Phase::Ended(_)));
    if is_idle { Duration::from_secs(1) } else { TIMEOUT }
}

/// The state of these tasks.
pub async fn tasks(balancer: Option<&Balancer>, ids: &[TaskId], limit: Duration) -> BalancerState {
    let unavailable = BalancerState::Unavailable;
    let Some(balancer) = balancer else {
        return unavailable("no pod of the balancer has an address".to_owned());
    };
    let list = ids.iter().map(|it| it.0.as_str()).collect::<Vec<_>>().join(",");
    let path = match ids {
        // This request shows whether the balancer responds.
        [] => "user_tasks?json=true&entries=1".to_owned(),
        // Without a result, the response to a single failed task would be an error.
        _ => format!("user_tasks?json=true&user_task_ids={list}"),
    };
    let reply = match send(balancer, "GET", &path, limit).await {
        Ok(reply) if reply.status == 200 => reply,
        Ok(reply) => return unavailable(message(&reply)),
        Err(why) => return unavailable(why),
    };
    states_of_tasks(&reply)
}

fn states_of_tasks(reply: &Reply) -> BalancerState {
    // A task that is missing from the list ends its rebalance, so no other response may count as an empty list.
    let Some(listed) = reply.body["userTasks"].as_array() else {
        return BalancerState::Unavailable("its response has no list of tasks".to_owned());
    };
    let mut tasks = BTreeMap::new();
    for task in listed {
        let Some(id) = task["UserTaskId"].as_str() else { continue };
        let status = match task["Status"].as_str() {
            Some("Completed") => TaskStatus::Completed,
            Some("CompletedWithError") => {
                let reason = task["reason"].as_str().unwrap_or("The balancer gives no reason.");
                TaskStatus::Failed(reason.to_owned())
            }
            _ => TaskStatus::Active,
        };
        tasks.insert(TaskId(id.to_owned()), status);
    }
    BalancerState::Tasks(tasks)
}

/// Requests a plan, or the execution of the newest one. Returns the plan too, if it is complete.
pub async fn plan(
    balancer: &Balancer,
    request: &RebalanceRequest,
    executes: bool,
) -> (Response, Option<Value>) {
    let path = format!("{}&json=true&verbose=false&dryrun={}", request.path, !executes);
    match send(balancer, "POST", &path, PLAN_TIMEOUT).await {
        Ok(Reply { status: 200 | 202, task: Some(task), body }) => {
            (Response::Task(task), Some(body).filter(|it| it["summary"].is_object()))
        }
        Ok(reply) => (refusal(&reply, executes), None),
        Err(why) => (Response::NotYet(why), None),
    }
}

fn refusal(reply: &Reply, executes: bool) -> Response {
    let why = message(reply);
    // All other errors may pass: the loads are not known yet, another execution runs, or Kafka is unreachable.
    let is_final = (reply.status < 500 && refusing_epoch(&why).is_none())
        || why.contains("IllegalArgumentException")
        || why.contains("OptimizationFailureException")
        || (executes && why.contains(HAS_FAILED));
    if is_final { Response::Refused(why) } else { Response::NotYet(why) }
}

/// The plan of a task. The response to its request has none if the plan took long, and is lost with the operator's process.
pub async fn result(balancer: &Balancer, TaskId(task): &TaskId) -> Option<Value> {
    let path = format!("user_tasks?json=true&fetch_completed_task=true&user_task_ids={task}");
    let reply = send(balancer, "GET", &path, TIMEOUT).await.ok()?;
    serde_json::from_str(reply.body["userTasks"][0]["originalResponse"].as_str()?).ok()
}

/// How far the execution of this task is. `None`: the balancer does not say.
pub async fn executor(balancer: &Balancer, TaskId(task): &TaskId) -> Option<Value> {
    let reply = send(balancer, "GET", "state?json=true&substates=executor", TIMEOUT).await.ok()?;
    reply.body.get("ExecutorState").filter(|it| it["triggeredUserTaskId"] == *task).cloned()
}

/// Stops the current execution.
pub async fn stop(balancer: &Balancer) -> Result<(), String> {
    let reply = send(balancer, "POST", "stop_proposal_execution?json=true", PLAN_TIMEOUT).await?;
    if reply.status == 200 { Ok(()) } else { Err(message(&reply)) }
}

fn message(reply: &Reply) -> String {
    match reply.body["errorMessage"].as_str() {
        Some(why) => why.to_owned(),
        None => format!("the balancer responded with status {}", reply.status),
    }
}

async fn send(
    balancer: &Balancer,
    method: &str,
    path: &str,
    limit: Duration,
) -> Result<Reply, String> {
    let Balancer { address, fence, login } = balancer;
    let sending = async {
        let stream = TcpStream::connect(address).await.map_err(|error| error.to_string())?;
        let stream = TlsConnector::from(login.tls.clone())
            .connect(login.name.clone(), Yielding(stream))
            .await;
        let stream = stream.map_err(|error| error.to_string())?;
        let (mut sender, connection) =
            handshake(TokioIo::new(stream)).await.map_err(|error| error.to_string())?;
        let request = Request::builder()
            .method(method)
            .uri(format!("/kafkacruisecontrol/{path}&operator_epoch={fence}"))
            .header("Host", address)
            .header("Authorization", login.authorization.reveal())
            .body(Empty::<Bytes>::new())
            .map_err(|error| error.to_string())?;
        let exchange = async {
            let response = sender.send_request(request).await.map_err(|error| error.to_string())?;
            let status = response.status().as_u16();
            let task = response.headers().get("User-Task-ID").and_then(|it| it.to_str().ok());
            let task = task.map(|it| TaskId(it.to_owned()));
            let body = Limited::new(response.into_body(), BODY_MAX).collect().await;
            let body = body.map_err(|error| error.to_string())?.to_bytes();
            let body = serde_json::from_slice(&body).unwrap_or_default();
            Ok::<Reply, String>(Reply { status, task, body })
        };
        tokio::pin!(exchange);
        // The connection transfers the bytes. It may end before the response is read.
        tokio::select! {
            reply = &mut exchange => reply,
            ended = connection => match ended {
                Ok(()) => exchange.await,
                Err(error) => Err(error.to_string()),
            },
        }
    };
    let late = || format!("no response within {} s", limit.as_secs());
    let reply = timeout(limit, sending).await.unwrap_or_else(|_| Err(late()));
    reply.map_err(|why| format!("{address}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn failed_execution_is_not_requested_again() {
        let source = include_str!("../../balancer-server/src/api/operate.rs");
        assert!(source.contains(HAS_FAILED), "the balancer's message has changed");
        let is_final = |why: &str, executes| {
            let reply = Reply { status: 500, task: None, body: json!({ "errorMessage": why }) };
            matches!(refusal(&reply, executes), Response::Refused(_))
        };
        assert!(is_final(HAS_FAILED, true));
        assert!(!is_final(HAS_FAILED, false) && !is_final("Kafka is unreachable", true));
    }

    #[test]
    fn unreadable_response_is_no_empty_list_of_tasks() {
        let state = |body| states_of_tasks(&Reply { status: 200, task: None, body });
        assert!(matches!(state(Value::Null), BalancerState::Unavailable(_)));
        assert!(matches!(state(json!({ "userTasks": [] })), BalancerState::Tasks(_)));
    }

    #[test]
    fn idle_balancer_gets_little_time() {
        assert!(patience(&Queue::default()) < TIMEOUT / 5);
    }
}

//! Sends requests to the operations, and waits for a result where clients need it.

use crate::{PendingRequest, Requests};
use quorate_operations::{ClientRequest, ClientResponse, Refused, Task, TaskId, TaskStatus};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

/// The pause between two polls.
pub(super) const INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Debug)]
pub(crate) struct Channel(Requests);

impl Channel {
    pub(crate) fn new(requests: Requests) -> Channel {
        Channel(requests)
    }

    /// Sends a request, and waits for the response without a time limit. Dropping the future cancels the request.
    pub(crate) async fn ask(&self, request: ClientRequest) -> Result<ClientResponse, Refused> {
        let (respond, response) = oneshot::channel();
        let stopped = || Refused::Unavailable { why: "The balancer is shutting down.".into() };
        self.0.send(PendingRequest { request, respond }).await.map_err(|_| stopped())?;
        response.await.map_err(|_| stopped())?
    }

    /// Like `ask`, but retries until the deadline while the operations cannot reach Kafka.
    pub(crate) async fn ask_until(
        &self,
        request: ClientRequest,
        deadline: Instant,
    ) -> Result<ClientResponse, Refused> {
        loop {
            let response = self.ask(request.clone()).await;
            let is_final = !matches!(response, Err(Refused::Unavailable { .. }));
            if is_final || Instant::now() + INTERVAL >= deadline {
                return response;
            }
            sleep(INTERVAL).await;
        }
    }

    /// Returns the tasks with these ids, or all tasks.
    pub(crate) async fn tasks(
        &self,
        ids: &[TaskId],
        deadline: Instant,
    ) -> Result<Vec<Task>, Refused> {
        let asked = self.ask_until(ClientRequest::Tasks(ids.to_vec()), deadline);
        let response = timeout_at(deadline, asked).await.unwrap_or_else(|_| {
            Err(Refused::Unavailable { why: "The operations do not respond.".into() })
        })?;
        match response {
            ClientResponse::Tasks(tasks) => Ok(tasks),
            _ => Err(unexpected()),
        }
    }

    /// Waits until the task has a plan. Returns it as it is if the deadline passes first.
    pub(crate) async fn planned(&self, mut task: Task, deadline: Instant) -> Task {
        while task.status == TaskStatus::Planning && Instant::now() < deadline {
            sleep(INTERVAL).await;
            let newer = self.tasks(&[task.id], deadline).await;
            if let Some(newer) = newer.ok().and_then(|tasks| tasks.into_iter().next()) {
                task = newer;
            }
        }
        task
    }
}

/// The error if the operations sent a response of the wrong type.
pub(crate) fn unexpected() -> Refused {
    Refused::Unavailable { why: "The operations sent a response of another kind.".into() }
}

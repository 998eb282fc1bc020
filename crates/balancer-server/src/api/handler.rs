//! Handles API requests.

use super::accounts::{Accounts, Role};
use super::channel::{Channel, unexpected};
use super::endpoint::Endpoint;
use super::error::{ApiError, not_enough_data, parse_task, poll_again};
use super::fence::Fence;
use super::kafka_state::kafka_cluster_state;
use super::load::{broker_stats, partition_load};
use super::metrics::{RequestCounts, ScoreCache, metrics};
use super::operate::stopped;
use super::query::{Query, distinct, wrong};
use super::request_log::RequestLog;
use super::reviews::{Parked, Reviews};
use super::settings::ApiSettings;
use super::state::state;
use super::user_tasks::user_tasks;
use super::{admin, past};
use crate::clock::wall_ms;
use crate::{Controls, Detections, Observation, Observations, Requests};
use quorate_operations::{ClientRequest, ClientResponse, ExecutorState, Task, TaskId, TaskStatus};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};

/// How long to wait for an unknown task before the client gets an error.
const MISSING_TASK_PATIENCE: Duration = Duration::from_secs(3);
/// The time limit for the state of the operations. It must be shorter than the timeout of health checks.
const STATE_PATIENCE: Duration = Duration::from_secs(2);
/// How many requests may scan all partitions at the same time. A controller or a broker may need the same CPUs.
const LONG_REQUESTS_MAX: usize = 2;

/// An authenticated request.
#[derive(Clone, Debug)]
pub(crate) struct ApiRequest {
    pub(crate) endpoint: Endpoint,
    /// The endpoint's path, as the client sent it.
    pub(crate) path: String,
    pub(crate) request: Parked,
    pub(crate) client: String,
    /// The client's role; `None` if no authentication is configured.
    pub(crate) role: Option<Role>,
    /// The task id in the `User-Task-ID` header.
    pub(crate) task: Option<String>,
    /// The task id in the session cookie.
    pub(crate) session: Option<TaskId>,
}

/// A response, before it is formatted as JSON or text.
#[derive(Clone, Debug)]
pub(crate) struct ApiResponse {
    pub(crate) status: u16,
    pub(crate) body: Value,
    /// The task that belongs to the request.
    pub(crate) task: Option<TaskId>,
}

impl From<Value> for ApiResponse {
    fn from(body: Value) -> ApiResponse {
        ApiResponse { status: 200, body, task: None }
    }
}

/// The state that all responses use.
#[derive(Debug)]
pub(crate) struct Api {
    pub(crate) settings: ApiSettings,
    pub(crate) accounts: Option<Accounts>,
    pub(crate) channel: Channel,
    observations: Observations,
    detections: Detections,
    controls: Arc<watch::Sender<Controls>>,
    reviews: Option<Reviews>,
    /// The last known state of the executor. It is used while the operations do not respond.
    executor: Mutex<Option<ExecutorState>>,
    counts: RequestCounts,
    pub(super) log: RequestLog,
    fence: Fence,
    scores: ScoreCache,
    long_requests: Arc<Semaphore>,
    /// A read with a pattern can take many seconds. It needs this permit first, so such reads leave room for the others.
    pub(crate) pattern_reads: Arc<Semaphore>,
    /// Requests for plans have their own permits, so that Strimzi's operator does not wait for clients that only read.
    pub(crate) pattern_requests: Arc<Semaphore>,
    /// `GET proposals` holds this permit until it has its plan.
    pub(crate) previews: Arc<Semaphore>,
    /// Each `user_tasks` copies the plans that it names. Administrators, such as Strimzi's operator, do not wait for the others.
    task_reads_of_admins: Arc<Semaphore>,
    task_reads: Arc<Semaphore>,
}

impl Api {
    pub(crate) fn new(
        settings: ApiSettings,
        requests: Requests,
        observations: Observations,
        detections: Detections,
        controls: Arc<watch::Sender<Controls>>,
    ) -> Result<Api, String> {
        let accounts = settings.accounts_file.as_deref().map(Accounts::load).transpose()?;
        let reviews = settings.reviews.map(Reviews::new);
        let channel = Channel::new(requests);
        Ok(Api {
            settings,
            accounts,
            channel,
            observations,
            detections,
            controls,
            reviews,
            executor: Mutex::default(),
            counts: RequestCounts::default(),
            log: RequestLog::default(),
            fence: Fence::default(),
            scores: ScoreCache::default(),
            long_requests: Arc::new(Semaphore::new(LONG_REQUESTS_MAX)),
            pattern_reads: Arc::new(Semaphore::new(1)),
            pattern_requests: Arc::new(Semaphore::new(1)),
            previews: Arc::new(Semaphore::new(1)),
            task_reads_of_admins: Arc::new(Semaphore::new(4)),
            task_reads: Arc::new(Semaphore::new(1)),
        })
    }

    /// Handles a request, or parks it for a review.
    pub(crate) async fn respond(&self, mut request: ApiRequest) -> Result<ApiResponse, ApiError> {
        let (endpoint, now_ms) = (request.endpoint, wall_ms());
        self.counts.count(endpoint);
        request.request.query.check(endpoint)?;
        // Somebody who may only read must not be able to lock the operator out.
        let is_admin = request.role.is_none_or(|it| it == Role::Admin);
        if is_admin {
            let deadline = Instant::now() + self.settings.wait_max;
            let store = |epoch| async move {
                match self.channel.ask_until(ClientRequest::Fence(epoch), deadline).await? {
                    ClientResponse::Fence(highest) => Ok(highest),
                    _ => Err(unexpected().into()),
                }
            };
            self.fence.check(&request.request.query, store).await?;
        }
        let review: Option<u64> = request.request.query.parsed("review_id")?;
        match (&self.reviews, review) {
            (Some(reviews), Some(id)) => {
                let is_json = request.request.query.is_true("json", false);
                request.request = reviews.submit(endpoint, id, now_ms)?;
                request.request.query.set("json", if is_json { "true" } else { "false" });
            }
            (Some(reviews), None)
                if endpoint.method() == "POST" && endpoint != Endpoint::Review =>
            {
                // The client gets errors about parameters now, not after the review.
                self.check(&request).await?;
                let parked = reviews.park(endpoint, request.request, &request.client, now_ms)?;
                return Ok(parked.into());
            }
            (None, Some(_)) => return Err(no_reviews()),
            _ => {}
        }
        let query = &request.request.query;
        match endpoint {
            Endpoint::AddBroker
            | Endpoint::DemoteBroker
            | Endpoint::FixOfflineReplicas
            | Endpoint::Proposals
            | Endpoint::Rebalance
            | Endpoint::RemoveBroker
            | Endpoint::RemoveDisks
            | Endpoint::TopicConfiguration => self.operate(&request).await,
            _ if !request.request.may_start => Err(submitted_before()),
            Endpoint::UserTasks => self.user_tasks(query, is_admin).await,
            Endpoint::State => Ok(self.state(query).await.into()),
            Endpoint::StopProposalExecution => self.stop().await,
            Endpoint::Load | Endpoint::PartitionLoad | Endpoint::KafkaClusterState => {
                past::refuse(query, now_ms)?;
                let patterns = query.text("topic").map(|_| &self.pattern_reads);
                let mut turns = Vec::new();
                for permits in patterns.into_iter().chain([&self.long_requests]) {
                    turns.push(permits.clone().acquire_owned().await.map_err(|_| stopped())?);
                }
                let (observation, query) = (self.observation()?, query.clone());
                // This takes a while for a million partitions, and must not block other requests.
                let body = spawn_blocking(move || {
                    // This work continues if the client disconnects, so it holds the permits until it ends.
                    let _turns = turns;
                    match endpoint {
                        Endpoint::Load => Ok(broker_stats(&observation, &query)),
                        Endpoint::PartitionLoad => partition_load(&observation, &query),
                        _ => kafka_cluster_state(&observation, &query),
                    }
                });
                body.await.map_err(|_| stopped())?.map(Into::into)
            }
            Endpoint::Permissions => self.permissions(&request),
            Endpoint::Review => self.reviews()?.review(query, now_ms).map(Into::into),
            Endpoint::ReviewBoard => self.reviews()?.board(query, now_ms).map(Into::into),
            Endpoint::Admin => {
                admin::admin(&self.channel, &self.controls, query).await.map(Into::into)
            }
            Endpoint::PauseSampling => Ok(admin::pause_measuring(&self.controls, query).into()),
            Endpoint::ResumeSampling => Ok(admin::resume_measuring(&self.controls).into()),
            Endpoint::Rightsize => admin::rightsize(query).map(Into::into),
            Endpoint::Bootstrap | Endpoint::Train => admin::no_training(endpoint, query),
        }
    }

    /// The newest observation of the cluster.
    pub(crate) fn observation(&self) -> Result<Arc<Observation>, ApiError> {
        let observation = self.observations.borrow().clone();
        observation.ok_or_else(|| {
            let why =
                "The first observation of the cluster is not complete yet. Repeat the request.";
            ApiError::Failed(not_enough_data(why))
        })
    }

    async fn user_tasks(&self, query: &Query, is_admin: bool) -> Result<ApiResponse, ApiError> {
        let parse = |text: &String| {
            parse_task(text).ok_or_else(|| wrong(format!("{text} is not the id of a task")))
        };
        let ids: Vec<TaskId> =
            distinct(query.list("user_task_ids").iter().map(parse).collect::<Result<_, _>>()?);
        query.parsed::<usize>("entries")?;
        let (tasks, turn) = self.read_tasks(&ids, is_admin).await?;
        // If an operator polls a single task, only an error response can show it why the task failed.
        if let ([_], [task]) = (&ids[..], &tasks[..])
            && query.is_true("fetch_completed_task", false)
            && let TaskStatus::Failed { reason } = &task.status
        {
            return Err(ApiError::Failed(reason.clone()));
        }
        let query = query.clone();
        let body = spawn_blocking(move || {
            let _turn = turn;
            user_tasks(&tasks, &query)
        });
        Ok(body.await.map_err(|_| stopped())?.into())
    }

    /// The tasks, and the permit for their copies. A task that another balancer has just created may arrive a moment later. So this
    /// polls for missing ones, and leaves the permit to others meanwhile.
    async fn read_tasks(
        &self,
        ids: &[TaskId],
        is_admin: bool,
    ) -> Result<(Vec<Task>, OwnedSemaphorePermit), ApiError> {
        let permits = if is_admin { &self.task_reads_of_admins } else { &self.task_reads };
        let deadline = Instant::now() + self.settings.wait_max;
        let give_up = deadline.min(Instant::now() + MISSING_TASK_PATIENCE);
        loop {
            let turn = timeout_at(deadline, permits.clone().acquire_owned()).await;
            let turn = turn
                .map_err(|_| poll_again("Too many clients read the tasks."))?
                .map_err(|_| stopped())?;
            // After any other error, Strimzi's operator would abandon a running rebalance.
            let tasks =
                self.channel.tasks(ids, deadline).await.map_err(|refused| match ApiError::from(
                    refused,
                ) {
                    ApiError::Failed(why) => poll_again(&why),
                    other => other,
                })?;
            if ids.iter().all(|id| tasks.iter().any(|it| it.id == *id)) || Instant::now() >= give_up
            {
                return Ok((tasks, turn));
            }
            drop((tasks, turn));
            tokio::time::sleep(super::channel::INTERVAL).await;
        }
    }

    /// The state of the executor, and whether it is current. If the operations do not respond, returns the last known
    /// state.
    async fn executor_state(&self) -> (Option<ExecutorState>, bool) {
        let asked = timeout(STATE_PATIENCE, self.channel.ask(ClientRequest::State)).await;
        let mut known = self.executor.lock().unwrap_or_else(PoisonError::into_inner);
        let is_current = if let Ok(Ok(ClientResponse::State(newest))) = asked {
            *known = Some(newest);
            true
        } else {
            false
        };
        (known.clone(), is_current)
    }

    /// The metrics page for Prometheus.
    pub(crate) async fn metrics(self: Arc<Api>) -> String {
        let executor = self.executor_state().await.0.unwrap_or_default();
        let observation = self.observations.borrow().clone();
        let written = spawn_blocking(move || {
            let detected = self.detections.borrow().clone();
            metrics(&self.counts, &self.scores, &executor, observation, &detected)
        });
        written.await.unwrap_or_default()
    }

    /// Never fails and always returns quickly, because Kubernetes restarts a balancer whose health check fails.
    async fn state(&self, query: &Query) -> Value {
        let (executor, is_current) = self.executor_state().await;
        let observation = self.observations.borrow().clone();
        let (controls, detected) =
            (self.controls.borrow().clone(), self.detections.borrow().clone());
        let parts = query.list("substates");
        let is_known = executor.is_some();
        let mut state = state(
            &parts,
            &executor.unwrap_or_default(),
            observation.as_deref(),
            &controls,
            &detected,
        );
        if !is_current {
            let what = if is_known {
                "are the last ones that are known"
            } else {
                "are unknown, and shown as at a first start"
            };
            state["message"] = json!(format!(
                "The operations do not respond: ExecutorState and the switches for self-healing {what}. Check the connection to Kafka."
            ));
        }
        state
    }

    async fn stop(&self) -> Result<ApiResponse, ApiError> {
        let deadline = Instant::now() + self.settings.wait_max;
        let stopping = match self.channel.ask_until(ClientRequest::Stop, deadline).await? {
            ClientResponse::Stopping(stopping) => stopping,
            _ => return Err(unexpected().into()),
        };
        let message = match stopping {
            Some(_) => "Proposal execution stopped.",
            None => "No proposal is being executed.",
        };
        let body = json!({ "message": message, "version": 1 });
        Ok(ApiResponse { task: stopping, ..body.into() })
    }

    fn permissions(&self, request: &ApiRequest) -> Result<ApiResponse, ApiError> {
        let role = request.role.ok_or_else(|| {
            wrong("there are no roles: webserver.security.enable is false, so everybody may do everything")
        })?;
        Ok(json!({ "roles": [role.name()], "version": 1 }).into())
    }

    fn reviews(&self) -> Result<&Reviews, ApiError> {
        self.reviews.as_ref().ok_or_else(no_reviews)
    }
}

pub(super) fn submitted_before() -> ApiError {
    wrong("the reviewed request was submitted before: send it for another review")
}

fn no_reviews() -> ApiError {
    ApiError::Disabled(
        "requests are not reviewed: set two.step.verification.enabled=true and restart the balancer".into(),
    )
}

//! Requests that make a plan, and can execute it.

use super::channel::unexpected;
use super::endpoint::{Endpoint, ONLY_PROPOSED, SEEN_PROPOSAL};
use super::error::{ApiError, parse_task};
use super::handler::{Api, ApiRequest, ApiResponse, submitted_before};
use super::operation::parameters;
use super::optimization::{optimization_result, progress};
use super::query::wrong;
use super::reviews::Parked;
use super::user_tasks::endpoint_name;
use crate::clock::wall_ms;
use crate::pattern::Search;
use quorate_operations::{
    Call, ClientRequest, ClientResponse, Parameters, Refused, Task, TaskId, TaskStatus,
};
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

/// The pause between two attempts of `stop_ongoing_execution`.
const STOP_INTERVAL: Duration = Duration::from_millis(200);
/// How long the pattern of `GET proposals` may be compared with the names of all topics.
const PREVIEW_PATTERN_MAX: Duration = Duration::from_secs(2);

impl Api {
    /// Rejects requests that are invalid for every cluster.
    pub(crate) async fn check(&self, request: &ApiRequest) -> Result<(), ApiError> {
        match request.endpoint {
            Endpoint::AddBroker
            | Endpoint::DemoteBroker
            | Endpoint::FixOfflineReplicas
            | Endpoint::Rebalance
            | Endpoint::RemoveBroker
            | Endpoint::RemoveDisks
            | Endpoint::TopicConfiguration => self.parameters(request).await.map(drop),
            _ => Ok(()),
        }
    }

    /// Compares patterns with the names of all topics, so it must not block other requests.
    async fn parameters(&self, request: &ApiRequest) -> Result<Parameters, ApiError> {
        let permits = match request.endpoint {
            Endpoint::Proposals => &self.pattern_reads,
            _ => &self.pattern_requests,
        };
        let turn = permits.clone().acquire_owned().await.map_err(|_| stopped())?;
        let observation = self.observation().ok();
        let (endpoint, hard_goals) = (request.endpoint, self.settings.hard_goals.clone());
        let Parked { query, body, .. } = request.request.clone();
        let read = spawn_blocking(move || {
            let _turn = turn;
            let cluster = observation.as_ref().map(|it| &it.cluster);
            parameters(endpoint, &query, body.as_ref(), cluster, &hard_goals)
        });
        read.await.map_err(|_| stopped())?
    }

    /// One thread makes all plans. Users who may only read get one place in its queue, and none for a costly pattern.
    async fn turn_of_preview(
        &self,
        parameters: &Parameters,
    ) -> Result<OwnedSemaphorePermit, ApiError> {
        let turn = self.previews.clone().acquire_owned().await.map_err(|_| stopped())?;
        let (Some(pattern), Ok(observation)) =
            (parameters.excluded_topics.clone(), self.observation())
        else {
            return Ok(turn);
        };
        let tried = spawn_blocking(move || {
            let names = observation.cluster.topics.iter().map(|it| it.name.as_str());
            let found = Search::within(PREVIEW_PATTERN_MAX).matching(&pattern, names);
            found.map(|_| turn).map_err(|why| wrong(format!("excluded_topics: {why}")))
        });
        tried.await.map_err(|_| stopped())?
    }

    /// Waits for the plan, so that clients need only one request. Strimzi's operator may poll the task only after two
    /// minutes.
    pub(crate) async fn operate(&self, request: &ApiRequest) -> Result<ApiResponse, ApiError> {
        let (endpoint, query) = (request.endpoint, &request.request.query);
        let parameters = self.parameters(request).await?;
        let _turn = match endpoint {
            Endpoint::Proposals => Some(self.turn_of_preview(&parameters).await?),
            _ => None,
        };
        let seen_proposal: Option<TaskId> = query.parsed(SEEN_PROPOSAL)?;
        let executes = endpoint != Endpoint::Proposals && !query.is_true("dryrun", true);
        let call = Call {
            parameters,
            request_line: format!(
                "{} {}?{}",
                endpoint.method(),
                request.path,
                request.request.query_text
            ),
            client: request.client.clone(),
            reason: query.text("reason").map(str::to_owned),
            received_ms: wall_ms(),
            only_proposed: query.is_true(ONLY_PROPOSED, false) || seen_proposal.is_some(),
            seen_proposal,
        };
        let deadline = Instant::now() + self.settings.wait_max;
        let task = match self.earlier_task(request, &call, executes, deadline).await? {
            Some(task) => task,
            None if !request.request.may_start => return Err(submitted_before()),
            None => {
                let stops_others = query.is_true("stop_ongoing_execution", false);
                let request = match endpoint {
                    Endpoint::Proposals => ClientRequest::Preview(call),
                    _ if executes => ClientRequest::Run(call),
                    _ => ClientRequest::Propose(call),
                };
                self.start(request, stops_others, deadline).await?
            }
        };
        let task = self.channel.planned(task, deadline).await;
        let (status, body) = match &task.status {
            // Strimzi's topic operator treats status 202 as a failure, but it can poll the task.
            TaskStatus::Planning if request.request.body.is_some() => {
                (200, progress(&task, wall_ms()))
            }
            TaskStatus::Planning => (202, progress(&task, wall_ms())),
            TaskStatus::Failed { reason } => {
                let again = "To begin again, first request a new plan with dryrun=true";
                return Err(ApiError::Failed(format!("{reason} {again}")));
            }
            TaskStatus::Executing | TaskStatus::Completed => (200, optimization_result(&task)),
        };
        Ok(ApiResponse { status, body, task: Some(task.id) })
    }

    async fn start(
        &self,
        request: ClientRequest,
        stops_others: bool,
        deadline: Instant,
    ) -> Result<Task, ApiError> {
        let executes = matches!(request, ClientRequest::Run(_));
        let mut must_stop = executes && stops_others;
        loop {
            match self.channel.ask_until(request.clone(), deadline).await {
                Ok(ClientResponse::Task(task)) => return Ok(*task),
                Ok(_) => return Err(unexpected().into()),
                Err(Refused::OtherOperation(_)) if stops_others && Instant::now() < deadline => {
                    if must_stop {
                        self.check_brokers(&request, deadline).await?;
                        self.channel.ask_until(ClientRequest::Stop, deadline).await?;
                        must_stop = false;
                    }
                    sleep(STOP_INTERVAL).await;
                }
                // After an approval has failed, an administrator must act, and needs the reason.
                Err(Refused::Unavailable { why }) if executes => return Err(ApiError::Failed(why)),
                Err(Refused::Impossible { why }) if executes && stops_others && !must_stop => {
                    let why = format!("{why} (the running operation was stopped for this request)");
                    return Err(Refused::Impossible { why }.into());
                }
                Err(refused) => return Err(refused.into()),
            }
        }
    }

    /// A mistyped broker id must not stop the running operation. Other obstacles may end with that stop.
    async fn check_brokers(
        &self,
        request: &ClientRequest,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let ClientRequest::Run(call) = request else { return Ok(()) };
        // The planner checks the ids first, so the rest of the plan is not worth a long wait.
        let soon = Instant::now() + deadline.saturating_duration_since(Instant::now()) / 4;
        match timeout_at(soon, self.channel.ask(ClientRequest::Preview(call.clone()))).await {
            Ok(Err(unknown @ Refused::UnknownBrokers(_))) => Err(unknown.into()),
            _ => Ok(()),
        }
    }

    /// The task that the client already polls, according to the header or the cookie.
    async fn earlier_task(
        &self,
        request: &ApiRequest,
        call: &Call,
        executes: bool,
        deadline: Instant,
    ) -> Result<Option<Task>, ApiError> {
        let is_same = |task: &Task| {
            let earlier = &task.call;
            earlier.parameters == call.parameters
                && endpoint_name(&earlier.request_line)
                    .eq_ignore_ascii_case(request.endpoint.name())
                && is_execution(earlier, request.endpoint) == executes
        };
        if let Some(text) = &request.task {
            let id = parse_task(text);
            let found = match id {
                Some(id) => self.find_task(id, deadline).await?.filter(is_same),
                None => None,
            };
            if request.endpoint == Endpoint::Proposals {
                // Its plan was not stored, so it is made again.
                return Ok(found);
            }
            return found.map(Some).ok_or_else(|| {
                let why = "no task with this id has these parameters";
                ApiError::Failed(format!(
                    "Unexpected header User-Task-ID (value: {text}) in the request: {why}"
                ))
            });
        }
        match request.session {
            Some(id) => Ok(self.find_task(id, deadline).await?.filter(is_same)),
            None => Ok(None),
        }
    }

    async fn find_task(&self, id: TaskId, deadline: Instant) -> Result<Option<Task>, ApiError> {
        let found = self.channel.tasks(&[id], deadline).await?;
        Ok(found.into_iter().next())
    }
}

pub(crate) fn stopped() -> ApiError {
    ApiError::Failed("the balancer is shutting down".into())
}

/// Whether a call executed its plan, according to its request line.
fn is_execution(call: &Call, endpoint: Endpoint) -> bool {
    let query = call.request_line.split_once('?').map_or("", |(_, query)| query);
    let query = super::query::Query::parse(query).unwrap_or_default();
    endpoint != Endpoint::Proposals && !query.is_true("dryrun", true)
}

//! Requests of clients. Every process serves them; each request becomes a record, and the owner acts on it.
//!
//! A request is served in steps: read the topic, make a plan or check the stored one, read the topic again, write, read
//! the result, respond. A request of a client that has disconnected has no effect.

use crate::cluster::ObservedCluster;
use crate::contents::{Contents, RunDecision, Standing};
use crate::event::{Action, Event, Failure, NewPlan, RequestNumber, Waiter, WriteResult};
use crate::mutant::mutated;
use crate::outdated::{outdated_plan, result_holds, stopped_broker};
use crate::proposal::{preview, proposal_records};
use crate::record::{Approval, NewLimits, OtherFields, Record, Stop, VERSION};
use crate::request::{Call, ClientRequest, MoveLimits, Parameters};
use crate::restrictions::Restricted;
use crate::settings::Settings;
use crate::task::{ClientResponse, Refused, Task, TaskId, TaskStatus};
use quorate_balancer::Request;
use quorate_base::{NodeId, Now, Offset, Prng, Time, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many times a run may begin again because another client made a newer proposal meanwhile.
const ATTEMPTS: u8 = 3;

/// Requests that are being served.
#[derive(Clone, PartialEq, Hash, Debug, Default)]
pub(crate) struct Clients {
    requests: BTreeMap<RequestNumber, Pending>,
}

#[derive(Clone, PartialEq, Hash, Debug)]
struct Pending {
    request: ClientRequest,
    step: Step,
    /// How many times it began again.
    attempts: u8,
    /// How many times another client was faster.
    superseded: u8,
    received: Time,
    /// After a failure: when it begins again.
    retry: Option<Time>,
    /// After a failure: when it is refused.
    gives_up: Option<Time>,
    /// The operation that a stop or a change of limits is for. A later attempt must not change another one.
    names: Option<TaskId>,
    /// Why a new plan was made although there was one.
    note: Option<String>,
}

/// What a request waits for.
#[derive(Clone, PartialEq, Hash, Debug)]
enum Step {
    /// The topic's content.
    Read,
    /// A plan. The offset is the end of the topic when the request was read.
    Plan(Offset),
    /// The state of the cluster.
    Inspect,
    /// The topic's content, with the state of the cluster.
    ReadWithCluster(Arc<ObservedCluster>),
    /// The topic's content, with a plan that is to be executed.
    ReadWithPlan(Arc<NewPlan>),
    /// Its records are being written. Holds the task that they create.
    Write(TaskId),
    /// The topic's content, to see whether the approval has an effect.
    Confirm(TaskId),
    /// Its record for this running operation is being written.
    WriteChange(TaskId),
    /// An operator's epoch or a switch for self-healing is being written.
    WriteSetting,
}

/// What all functions here need.
pub(crate) struct Context<'a> {
    pub settings: &'a Settings,
    pub seed: u64,
    pub now: Now,
    pub contents: &'a Contents,
    /// Why nothing can be executed. `None`: it can.
    pub blocked: Option<&'a str>,
    pub actions: &'a mut Vec<Action>,
}

type Response = Result<ClientResponse, Refused>;

impl Clients {
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Handles an event. Returns whether the owner has something new to do.
    pub fn step(&mut self, event: Event, cx: &mut Context<'_>) -> bool {
        let before = cx.actions.len();
        match event {
            Event::Request(number, request) => self.request(number, request, cx),
            Event::Disconnected(number) => {
                self.requests.remove(&number);
            }
            Event::TopicRead { waiter: Waiter::Client(number), result, is_connected } => {
                self.topic_read(number, result.map(|_| ()), is_connected, cx);
            }
            Event::Written(Waiter::Client(number), result) => self.written(number, result, cx),
            Event::Planned(number, result) => self.planned(number, result, cx),
            Event::Inspected(number, result) => self.inspected(number, result, cx),
            _ => {}
        }
        cx.actions.get(before..).unwrap_or_default().iter().any(|it| match it {
            Action::Respond(_, Ok(ClientResponse::Task(task))) => {
                task.status == TaskStatus::Executing
            }
            Action::Respond(
                _,
                Ok(ClientResponse::Stopping(task) | ClientResponse::Limited(task)),
            ) => task.is_some(),
            _ => false,
        })
    }

    fn request(&mut self, number: RequestNumber, request: ClientRequest, cx: &mut Context<'_>) {
        let pending = Pending {
            request,
            step: Step::Read,
            attempts: 0,
            superseded: 0,
            received: cx.now.time,
            retry: None,
            gives_up: None,
            names: None,
            note: None,
        };
        self.requests.insert(number, pending);
        cx.actions.push(Action::ReadTopic(Waiter::Client(number)));
    }

    /// The topic was read for this request; `cx.contents` has the records already.
    fn topic_read(
        &mut self,
        number: RequestNumber,
        result: Result<(), Failure>,
        is_connected: bool,
        cx: &mut Context<'_>,
    ) {
        let Some(pending) = self.requests.remove(&number) else { return };
        if !is_connected && !mutated!(cx.settings, IgnoresDisconnects) {
            return;
        }
        if let Err(Failure { why }) = result {
            // A slightly old response is better than an error, but "no such task" is never returned from memory.
            return match &pending.request {
                ClientRequest::Tasks(ids)
                    if !ids.is_empty() && ids.iter().all(|id| cx.contents.task(*id).is_some()) =>
                {
                    respond(number, Ok(ClientResponse::Tasks(tasks(ids, cx))), cx);
                }
                _ => self.retry(number, pending, why, cx),
            };
        }
        match (&pending.request, pending.step.clone()) {
            (ClientRequest::Tasks(ids), _) => {
                respond(number, Ok(ClientResponse::Tasks(tasks(ids, cx))), cx);
            }
            (ClientRequest::State, _) => {
                let mut state = cx.contents.executor_state();
                if let Some(why) = cx.blocked.filter(|_| state.task.is_some()) {
                    state.waiting =
                        format!("The balancer can neither continue nor end this operation: {why}");
                }
                respond(number, Ok(ClientResponse::State(state)), cx);
            }
            (ClientRequest::Fence(epoch), _) => {
                let records = cx.contents.raise_fence(*epoch);
                if records.is_empty() {
                    let highest = cx.contents.fences.last().copied().unwrap_or_default();
                    return respond(number, Ok(ClientResponse::Fence(highest)), cx);
                }
                cx.actions.push(Action::Write(number, records));
                self.requests.insert(number, Pending { step: Step::WriteSetting, ..pending });
            }
            (ClientRequest::SwitchHealing(switches), _) => {
                let records = cx.contents.switch_healing(switches);
                if records.is_empty() {
                    let state = cx.contents.executor_state();
                    return respond(number, Ok(ClientResponse::State(state)), cx);
                }
                cx.actions.push(Action::Write(number, records));
                self.requests.insert(number, Pending { step: Step::WriteSetting, ..pending });
            }
            (ClientRequest::Stop, _) => self.change_running(number, pending, None, cx),
            (ClientRequest::Limit(limits), _) => {
                let limits = *limits;
                self.change_running(number, pending, Some(limits), cx);
            }
            // Strimzi's operator requests a plan right after its stop. Moves that are about to be cancelled would count as done.
            (
                ClientRequest::Preview(_) | ClientRequest::Propose(_) | ClientRequest::Run(_),
                Step::Read,
            ) if cx.contents.is_stopping()
                && pending.gives_up.is_none_or(|at| cx.now.time < at) =>
            {
                self.retry(number, pending, "an operation is being stopped".to_owned(), cx);
            }
            (ClientRequest::Propose(_), Step::Confirm(id)) => respond_task(number, id, cx),
            (ClientRequest::Preview(call) | ClientRequest::Propose(call), _) => {
                let parameters = call.parameters.clone();
                request_plan(number, parameters, cx);
                let step = Step::Plan(cx.contents.end);
                self.requests.insert(number, Pending { step, ..pending });
            }
            (ClientRequest::Run(_), Step::Confirm(id)) => self.confirm(number, pending, id, cx),
            (ClientRequest::Run(call), Step::ReadWithPlan(plan)) => {
                let call = call.clone();
                self.run(number, pending, &call, Some(&plan.cluster), Some(&plan), cx);
            }
            (ClientRequest::Run(call), Step::ReadWithCluster(cluster)) => {
                let call = call.clone();
                self.run(number, pending, &call, Some(&cluster), None, cx);
            }
            (ClientRequest::Run(call), _) => {
                let call = call.clone();
                self.run(number, pending, &call, None, None, cx);
            }
        }
    }

    /// The arrival time of the oldest stop that is not recorded yet.
    pub fn oldest_stop(&self) -> Option<Time> {
        let stops = self.requests.values().filter(|it| it.request == ClientRequest::Stop);
        stops.map(|it| it.received).min()
    }

    /// When a request begins again after a failure.
    pub fn next_timeout(&self) -> Option<Time> {
        self.requests.values().filter_map(|it| it.retry).min()
    }

    /// Requests whose pause is over begin again.
    pub fn timeout(&mut self, cx: &mut Context<'_>) {
        for (number, pending) in &mut self.requests {
            if pending.retry.is_some_and(|at| at <= cx.now.time) {
                pending.retry = None;
                cx.actions.push(Action::ReadTopic(Waiter::Client(*number)));
            }
        }
    }

    /// Begins again after a pause, unless it took too long already.
    fn retry(
        &mut self,
        number: RequestNumber,
        mut pending: Pending,
        why: String,
        cx: &mut Context<'_>,
    ) {
        let now = cx.now.time;
        let until = pending.gives_up.unwrap_or(now + cx.settings.client_patience);
        if now >= until {
            return respond(number, Err(Refused::Unavailable { why }), cx);
        }
        pending.gives_up = Some(until);
        pending.retry = Some(now + cx.settings.poll);
        pending.attempts = pending.attempts.wrapping_add(1);
        pending.step = Step::Read;
        self.requests.insert(number, pending);
    }

    /// Stops the operation that runs, or gives it new limits.
    fn change_running(
        &mut self,
        number: RequestNumber,
        mut pending: Pending,
        limits: Option<MoveLimits>,
        cx: &mut Context<'_>,
    ) {
        let Some(active) = pending.names.or_else(|| cx.contents.active()) else {
            let nothing_runs = match limits {
                None => ClientResponse::Stopping(None),
                Some(_) => ClientResponse::Limited(None),
            };
            return respond(number, Ok(nothing_runs), cx);
        };
        pending.names = Some(active);
        let (version, other) = (VERSION, OtherFields::new());
        let record = match limits {
            None => Record::Stop(active, Stop { version, other }),
            Some(limits) => {
                let limits =
                    limits.or(cx.contents.limits.get(&active).copied().unwrap_or_default());
                Record::Limits(active, NewLimits { version, limits, other })
            }
        };
        cx.actions.push(Action::Write(number, vec![record]));
        self.requests.insert(number, Pending { step: Step::WriteChange(active), ..pending });
    }

    fn run(
        &mut self,
        number: RequestNumber,
        mut pending: Pending,
        call: &Call,
        cluster: Option<&ObservedCluster>,
        plan: Option<&NewPlan>,
        cx: &mut Context<'_>,
    ) {
        let id = new_id(cx.seed, number, pending.attempts);
        let mut decision = cx.contents.run(&call.parameters, cx.now.wall_ms, cx.settings);
        if mutated!(cx.settings, RunsAnyPlan) && matches!(decision, RunDecision::Approve(_)) {
            decision = RunDecision::Plan(false);
        }
        match (decision, cluster) {
            (RunDecision::Approve(newest), _)
                if call
                    .seen_proposal
                    .is_some_and(|it| !cx.contents.have_same_moves(it, newest)) =>
            {
                let why = format!("the newer proposal {newest} has replaced it");
                return respond(number, Err(no_other_plan(&why)), cx);
            }
            (RunDecision::Approve(_) | RunDecision::Finished(_), None) => {
                cx.actions.push(Action::Inspect(number));
                self.requests.insert(number, Pending { step: Step::Inspect, ..pending });
                return;
            }
            (RunDecision::Approve(proposal), Some(cluster)) => {
                let why = outdated_plan(cx.contents, cx.settings, proposal, cluster);
                if let Some(why) = why.filter(|_| !mutated!(cx.settings, RunsOutdatedPlan)) {
                    if let Some(broker) = stopped_broker(cx.contents, proposal, cluster) {
                        return self.retry(number, pending, no_new_plan(&why, broker), cx);
                    }
                    if call.only_proposed {
                        return respond(number, Err(no_other_plan(&why)), cx);
                    }
                    pending.note.get_or_insert_with(|| new_plan_note(&why));
                    decision = RunDecision::Plan(false);
                }
            }
            (RunDecision::Plan(_), _) if call.only_proposed => {
                return respond(number, Err(no_other_plan("it is too old, or unknown")), cx);
            }
            (RunDecision::Finished(task), Some(cluster))
                if !call.only_proposed
                    && !result_holds(cx.contents, task, cluster)
                    && !mutated!(cx.settings, TrustsOldResults) =>
            {
                let why = format!("the cluster has changed since task {task} executed it");
                pending.note.get_or_insert_with(|| new_plan_note(&why));
                decision = RunDecision::Plan(false);
            }
            _ => {}
        }
        if let (Some(why), RunDecision::Approve(_) | RunDecision::Plan(_)) = (cx.blocked, decision)
        {
            return respond(number, Err(Refused::Unavailable { why: why.to_owned() }), cx);
        }
        let (proposal, mut records) = match decision {
            RunDecision::Existing(task) | RunDecision::Finished(task) => {
                return respond_task(number, task, cx);
            }
            RunDecision::Other(task) => {
                return respond(number, Err(Refused::OtherOperation(task)), cx);
            }
            RunDecision::Approve(proposal) => (proposal, Vec::new()),
            RunDecision::Plan(too_old) => {
                let Some(plan) = plan else {
                    if too_old {
                        pending.note = Some(new_plan_note("it is too old"));
                    }
                    request_plan(number, call.parameters.clone(), cx);
                    pending.step = Step::Plan(cx.contents.end);
                    self.requests.insert(number, pending);
                    return;
                };
                let end = cx.contents.end;
                (id, proposal_records(id, call, plan, pending.note.as_deref(), end, cx))
            }
        };
        let other = OtherFields::new();
        let approval = Approval { version: VERSION, proposal, call: call.clone(), other };
        records.push(Record::Approval(id, Arc::new(approval)));
        cx.actions.push(Action::Write(number, records));
        pending.step = Step::Write(id);
        self.requests.insert(number, pending);
    }

    /// The client may have given up meanwhile, or another one may have been faster. So the topic is read again.
    fn inspected(
        &mut self,
        number: RequestNumber,
        result: Result<ObservedCluster, Failure>,
        cx: &mut Context<'_>,
    ) {
        let Some(pending) = self.requests.remove(&number) else { return };
        match result {
            Ok(cluster) => {
                cx.actions.push(Action::ReadTopic(Waiter::Client(number)));
                let step = Step::ReadWithCluster(Arc::new(cluster));
                self.requests.insert(number, Pending { step, ..pending });
            }
            Err(Failure { why }) => self.retry(number, pending, why, cx),
        }
    }

    /// The driver made a plan, or found that there is none.
    fn planned(
        &mut self,
        number: RequestNumber,
        result: Result<NewPlan, Refused>,
        cx: &mut Context<'_>,
    ) {
        let Some(mut pending) = self.requests.remove(&number) else { return };
        let (
            ClientRequest::Preview(call) | ClientRequest::Propose(call) | ClientRequest::Run(call),
            Step::Plan(read_end),
        ) = (&pending.request, &pending.step)
        else {
            return;
        };
        let plan = match result {
            Ok(plan) => plan,
            Err(Refused::UnknownBrokers(unknown)) => {
                let Some(remaining) = without_gone(&call.parameters.request, &unknown, cx.contents)
                else {
                    return respond(number, Err(Refused::UnknownBrokers(unknown)), cx);
                };
                // Brokers that are gone count as removed. The rest of the request still needs a plan.
                let mut parameters = call.parameters.clone();
                parameters.request = Request::RemoveBrokers(remaining);
                pending.note = Some(format!(
                    "Brokers {unknown:?} are not in the cluster any more: nothing is left to do for them."
                ));
                request_plan(number, parameters, cx);
                self.requests.insert(number, pending);
                return;
            }
            Err(refused) => return respond(number, Err(refused), cx),
        };
        if matches!(pending.request, ClientRequest::Run(_)) {
            // Planning takes a while. The client may have given up, or another one may have been faster.
            cx.actions.push(Action::ReadTopic(Waiter::Client(number)));
            pending.step = Step::ReadWithPlan(Arc::new(plan));
        } else {
            let id = new_id(cx.seed, number, pending.attempts);
            let records = proposal_records(id, call, &plan, pending.note.as_deref(), *read_end, cx);
            if matches!(pending.request, ClientRequest::Preview(_)) {
                let task = preview(id, call, records);
                return respond(number, Ok(ClientResponse::Task(Box::new(task))), cx);
            }
            cx.actions.push(Action::Write(number, records));
            pending.step = Step::Write(id);
        }
        self.requests.insert(number, pending);
    }

    fn written(&mut self, number: RequestNumber, result: WriteResult, cx: &mut Context<'_>) {
        let Some(mut pending) = self.requests.remove(&number) else { return };
        match (result, &pending.step) {
            (WriteResult::Failed(failure) | WriteResult::Unknown(failure), _) => {
                // If the records are written after all, the next attempt finds them, or supersedes them.
                self.retry(number, pending, failure.why, cx);
            }
            (WriteResult::Written, Step::WriteChange(task)) => {
                let response = match pending.request {
                    ClientRequest::Limit(_) => ClientResponse::Limited(Some(*task)),
                    _ => ClientResponse::Stopping(Some(*task)),
                };
                respond(number, Ok(response), cx);
            }
            // Another process may have written another value.
            (WriteResult::Written, Step::WriteSetting) => {
                cx.actions.push(Action::ReadTopic(Waiter::Client(number)));
                self.requests.insert(number, Pending { step: Step::Read, ..pending });
            }
            (WriteResult::Written, Step::Write(id)) => {
                cx.actions.push(Action::ReadTopic(Waiter::Client(number)));
                pending.step = Step::Confirm(*id);
                self.requests.insert(number, pending);
            }
            _ => {}
        }
    }

    /// The approval is in the topic. Other processes may have written something before it that makes it invalid.
    fn confirm(
        &mut self,
        number: RequestNumber,
        mut pending: Pending,
        id: TaskId,
        cx: &mut Context<'_>,
    ) {
        match cx.contents.standings().get(&id) {
            Some(Standing::Accepted) => respond_task(number, id, cx),
            Some(Standing::Repeated(earlier)) => respond_task(number, *earlier, cx),
            Some(Standing::Blocked(other)) => {
                respond(number, Err(Refused::OtherOperation(*other)), cx);
            }
            Some(Standing::Superseded) | None if pending.superseded < ATTEMPTS => {
                pending.superseded += 1;
                pending.attempts = pending.attempts.wrapping_add(1);
                pending.step = Step::Read;
                self.requests.insert(number, pending);
                cx.actions.push(Action::ReadTopic(Waiter::Client(number)));
            }
            _ => {
                let why = "other clients keep requesting new plans with the same parameters; repeat the request when they \
                           have finished";
                respond(number, Err(Refused::Unavailable { why: why.to_owned() }), cx);
            }
        }
    }
}

/// Tells a client that the running plan is not the one that it approved.
fn new_plan_note(why: &str) -> String {
    format!("The plan that was shown before is no longer valid: {why}. This is a new one.")
}

/// Refuses a client that wants only the plan that it has seen. The operator reads the first words.
fn no_other_plan(why: &str) -> Refused {
    Refused::Impossible { why: format!("The proposal is out of date: {why}.") }
}

/// Tells a client why no other plan replaces the one that it has approved.
fn no_new_plan(why: &str, broker: NodeId) -> String {
    format!(
        "The plan that was shown before is no longer valid: {why}. A new one would move all replicas away from broker \
         {broker}, which has stopped since. Start it and repeat the request, or request a new plan with dryrun=true"
    )
}

/// Lets the driver make a plan.
fn request_plan(number: RequestNumber, parameters: Parameters, cx: &mut Context<'_>) {
    let restrictions = Restricted::new(cx.contents).for_plan(&parameters.request);
    cx.actions.push(Action::Plan(number, parameters, restrictions));
}

/// The tasks with these ids; without ids, all.
fn tasks(ids: &[TaskId], cx: &Context<'_>) -> Vec<Task> {
    match ids {
        [] => cx.contents.tasks(),
        _ => ids.iter().filter_map(|id| cx.contents.task(*id)).collect(),
    }
}

fn respond(number: RequestNumber, response: Response, cx: &mut Context<'_>) {
    cx.actions.push(Action::Respond(number, response));
}

fn respond_task(number: RequestNumber, id: TaskId, cx: &mut Context<'_>) {
    let missing = || Refused::Unavailable {
        why: format!("task {id} was deleted while it was requested; repeat the request"),
    };
    let response = cx.contents.task(id).map(|it| ClientResponse::Task(Box::new(it)));
    respond(number, response.ok_or_else(missing), cx);
}

/// The rest of a removal without brokers that are gone. `None`: it is not a removal, or the cluster never had such a
/// broker.
fn without_gone(request: &Request, unknown: &[NodeId], contents: &Contents) -> Option<Vec<NodeId>> {
    let Request::RemoveBrokers(brokers) = request else { return None };
    let are_gone = !unknown.is_empty()
        && unknown.iter().all(|id| contents.brokers.contains(id) && brokers.contains(id));
    are_gone.then(|| brokers.iter().copied().filter(|id| !unknown.contains(id)).collect())
}

/// A new task's id. The seed makes it unique among processes, the number among the requests of one.
fn new_id(seed: u64, number: RequestNumber, attempt: u8) -> TaskId {
    let mut prng = Prng::new(seed);
    let mixed = prng.next_u64() ^ number.0.rotate_left(8) ^ u64::from(attempt);
    TaskId(Uuid::random(&mut Prng::new(mixed)))
}

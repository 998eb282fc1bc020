//! `quorate balance run | status | stop` without a REST API: the command writes the request into Kafka, and any balancer that
//! runs next to the cluster executes it.

use super::live::{capacities, client_for, responding_brokers};
use super::progress::{BrokerShare, IF_MOVES_GO_ON, Moved, ONLY_A_PLAN, Progress, comparison};
use super::wanted::Wanted;
use crate::args::Parsed;
use crate::failure::Failure;
use quorate_balancer_server::{DirectClient, Settings};
use quorate_operations::{
    ADAPTED, BrokerLoad, Call, ClientRequest, ClientResponse, ExecutorState, MoveLimits,
    Parameters, Phase, Refused, Task, TaskId, TaskStatus,
};
use quorate_server::driver::clock::wall_ms;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A running balancer begins a task within this time, even if it has to take over from another one.
const BEGIN_TIME: Duration = Duration::from_secs(30);

/// The operations of a cluster.
pub struct Direct(DirectClient);

impl Direct {
    /// Connects to these brokers.
    pub fn new(parsed: &Parsed, bootstrap: &str) -> Result<Direct, Failure> {
        let client = client_for(parsed, bootstrap)?;
        let capacities = capacities(parsed)?;
        let brokers = responding_brokers(bootstrap, &client)?;
        Ok(Direct::with(Settings { capacities, ..Settings::new(brokers, client) }))
    }

    /// Uses settings whose brokers are known to respond.
    pub fn with(settings: Settings) -> Direct {
        Direct(DirectClient::start(settings))
    }

    fn request(&self, request: ClientRequest) -> Result<ClientResponse, Failure> {
        self.0.request(request).map_err(|refused| Failure::failed(refusal(refused)))
    }

    /// Requests an execution and waits until it has ended.
    pub fn run(&self, wanted: &Wanted, parsed: &Parsed) -> Result<(), Failure> {
        let topics = parsed.value("exclude").map(|it| it.split(',').map(regex_lite::escape));
        let excluded_topics = topics.map(|it| it.collect::<Vec<_>>().join("|"));
        let limits =
            MoveLimits { throttle_bytes_per_second: wanted.throttle, ..Default::default() };
        let parameters = Parameters {
            request: wanted.request.clone(),
            excluded_topics,
            destination_brokers: Vec::new(),
            goals: Vec::new(),
            skip_hard_goals: false,
            data_max_mb: wanted.exclusions.data_max_mb.map(|it| it as u64),
            limits,
        };
        let call = call(parameters, "quorate balance run");
        // Makes a new plan first, so that the request does not count as a repetition of a stopped or failed task.
        let excluded =
            self.propose(call.clone())?.report.unwrap_or_default().summary.excluded_topics;
        wanted.check_excluded(|topic| excluded.contains(topic))?;
        let task = self.start(call)?;
        outln!("task {}", task.id);
        if let Some(report) = &task.report {
            out!("{}", comparison(&shares(&report.before), &shares(&report.after)));
            report.summary.notes.iter().for_each(|note| outln!("{note}"));
        }
        if parsed.has("no-wait") { Ok(()) } else { self.wait(task.id) }
    }

    /// Makes a plan, and moves nothing.
    pub fn propose(&self, call: Call) -> Result<Task, Failure> {
        self.task(ClientRequest::Propose(call))
    }

    /// Executes the newest plan for these parameters.
    pub fn start(&self, call: Call) -> Result<Task, Failure> {
        self.task(ClientRequest::Run(call))
    }

    fn task(&self, request: ClientRequest) -> Result<Task, Failure> {
        match self.request(request)? {
            ClientResponse::Task(task) => Ok(*task),
            _ => Err(Failure::failed("the operations sent another response".to_owned())),
        }
    }

    /// Shows the progress until the task has ended.
    pub fn wait(&self, id: TaskId) -> Result<(), Failure> {
        let mut progress = Progress::new();
        let mut begins_by = Some(Instant::now() + BEGIN_TIME);
        loop {
            let (status, report) =
                self.tasks(vec![id])?.pop().map(|it| (it.status, it.report)).unzip();
            if !matches!(status, Some(TaskStatus::Planning | TaskStatus::Executing)) {
                progress.end();
                let notes = report.flatten().unwrap_or_default().summary.notes;
                notes.iter().filter(|it| it.starts_with(ADAPTED)).for_each(|it| outln!("{it}"));
            }
            match status {
                Some(TaskStatus::Planning | TaskStatus::Executing) => {}
                Some(TaskStatus::Completed) => {
                    outln!("completed");
                    return Ok(());
                }
                Some(TaskStatus::Failed { reason }) => return Err(Failure::failed(reason)),
                None => return Err(Failure::failed(format!("task {id} has been deleted"))),
            }
            let state = self.state()?;
            if state.phase != Phase::Idle {
                begins_by = None;
            } else if begins_by.take_if(|it| *it < Instant::now()).is_some() {
                eprintln!(
                    "nothing has moved so far. Is a balancer running? `quorate balancer FILE` starts one, and it finds this task"
                );
            }
            progress.show(&moved(&state));
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn tasks(&self, ids: Vec<TaskId>) -> Result<Vec<Task>, Failure> {
        match self.request(ClientRequest::Tasks(ids))? {
            ClientResponse::Tasks(tasks) => Ok(tasks),
            _ => Ok(Vec::new()),
        }
    }

    fn state(&self) -> Result<ExecutorState, Failure> {
        match self.request(ClientRequest::State)? {
            ClientResponse::State(state) => Ok(state),
            _ => Ok(ExecutorState::default()),
        }
    }

    /// Prints what moves, and all tasks.
    pub fn status(&self) -> Result<(), Failure> {
        let state = self.state()?;
        moved(&state).print();
        state.no_healing.iter().for_each(|it| super::remote::print_no_healing(it));
        let mut rows = vec![["task", "status", "request"].map(str::to_owned)];
        for task in self.tasks(Vec::new())? {
            let status = match &task.status {
                TaskStatus::Planning => "planning".to_owned(),
                TaskStatus::Executing => "executing".to_owned(),
                TaskStatus::Completed if task.is_plan => ONLY_A_PLAN.to_owned(),
                TaskStatus::Completed => "completed".to_owned(),
                TaskStatus::Failed { reason } => format!("failed: {reason}"),
            };
            rows.push([task.id.to_string(), status, format!("{:?}", task.call.parameters.request)]);
        }
        if rows.len() > 1 {
            out!("\n{}", crate::table::table(&rows));
        }
        Ok(())
    }

    /// Stops the operation that runs, and prints how much of it was done.
    pub fn stop(&self) -> Result<(), Failure> {
        let ClientResponse::Stopping(Some(id)) = self.request(ClientRequest::Stop)? else {
            outln!("nothing runs");
            return Ok(());
        };
        outln!("task {id} is being stopped");
        let mut ends_by = Some(Instant::now() + BEGIN_TIME);
        loop {
            match self.tasks(vec![id])?.pop().map(|task| task.status) {
                Some(TaskStatus::Planning | TaskStatus::Executing) => {
                    if ends_by.take_if(|it| *it < Instant::now()).is_some() {
                        eprintln!(
                            "its moves may still run. Only a running balancer cancels them: `quorate balancer FILE` starts one, and it finds this request. {IF_MOVES_GO_ON}"
                        );
                    }
                    std::thread::sleep(POLL_INTERVAL);
                }
                Some(TaskStatus::Failed { reason }) => {
                    outln!("{reason}");
                    return Ok(());
                }
                _ => {
                    outln!("it had just been completed");
                    return Ok(());
                }
            }
        }
    }
}

/// A request of this command line.
pub fn call(parameters: Parameters, request_line: &str) -> Call {
    Call {
        parameters,
        request_line: request_line.to_owned(),
        client: "command line".to_owned(),
        reason: None,
        received_ms: wall_ms(),
        only_proposed: false,
        seen_proposal: None,
    }
}

fn moved(state: &ExecutorState) -> Moved {
    let activity = match state.phase {
        _ if state.task.is_none() => "nothing moves",
        Phase::Idle => "it begins",
        Phase::BrokerMoves => "replicas move between brokers",
        Phase::DiskMoves => "replicas move between disks",
        Phase::LeaderMoves => "leaders change",
        Phase::Stopping => "it is being stopped",
    };
    Moved {
        activity: activity.to_owned(),
        waiting: state.waiting.clone(),
        finished_mb: state.finished_mb as f64,
        total_mb: state.total_mb as f64,
        finished_partitions: state.finished_partitions,
        total_partitions: state.total_partitions,
    }
}

fn shares(loads: &[BrokerLoad]) -> Vec<BrokerShare> {
    let share = |it: &BrokerLoad| BrokerShare {
        broker: it.broker.0.into(),
        disk_percent: it.disk_percent,
        replicas: it.replicas,
        leaders: it.leaders,
    };
    loads.iter().map(share).collect()
}

fn refusal(refused: Refused) -> String {
    match refused {
        Refused::UnknownBrokers(ids) => format!("the cluster never had brokers {ids:?}"),
        Refused::NotEnoughData { why } => format!("the load is not known yet: {why}"),
        Refused::OtherOperation(id) => {
            format!("task {id} runs; wait for it, or stop it by `quorate balance stop`")
        }
        Refused::Impossible { why } | Refused::Unavailable { why } => why,
    }
}

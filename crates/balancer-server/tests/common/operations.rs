//! Operations that the test controls. They follow the same rules as the real ones: a repeated request returns the
//! existing task, and a broker that no longer exists counts as removed.

use quorate_balancer::Request;
use quorate_balancer_server::{PendingRequest, Requests};
use quorate_base::{NodeId, Uuid};
use quorate_operations::{
    BrokerLoad, Call, ClientRequest, ClientResponse, ExecutorState, MovesPart, PartitionMove,
    Phase, Refused, Report, ReportSummary, Task, TaskId, TaskStatus, TopicPartition,
};
use serde_json::Map;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc;

pub struct Operations {
    requests: Requests,
    pub world: Arc<Mutex<World>>,
}

#[derive(Default)]
pub struct World {
    pub tasks: Vec<Task>,
    /// The brokers of the cluster.
    pub brokers: BTreeSet<NodeId>,
    /// The brokers that were once in the cluster.
    pub gone: BTreeSet<NodeId>,
    pub no_healing: Vec<String>,
    /// If set, every request is refused with this error.
    pub refusal: Option<Refused>,
    /// While this is true, plans are not completed.
    pub plans_take_long: bool,
    /// If set, previews get no response, as in a large cluster.
    pub previews_hang: bool,
    /// While this is true, requests get no response.
    pub is_frozen: bool,
    /// Number of received requests.
    pub received: usize,
    /// Number of requests behind the one that is frozen.
    pub queued: usize,
    /// The requests that got a response.
    pub taken: Vec<ClientRequest>,
    /// Number of requests whose client disconnected first.
    pub withdrawn: usize,
}

impl Operations {
    pub fn start(brokers: &[NodeId]) -> Operations {
        let (requests, mut pending) = mpsc::channel::<PendingRequest>(16);
        let brokers = brokers.iter().copied().collect();
        let world = Arc::new(Mutex::new(World { brokers, ..World::default() }));
        let served = world.clone();
        tokio::spawn(async move {
            let mut hanging = Vec::new();
            while let Some(PendingRequest { request, respond }) = pending.recv().await {
                served.lock().expect("no panic").received += 1;
                while served.lock().expect("no panic").is_frozen && !respond.is_closed() {
                    served.lock().expect("no panic").queued = pending.len();
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                let mut world = served.lock().expect("no panic");
                if respond.is_closed() {
                    world.withdrawn += 1;
                    continue;
                }
                if world.previews_hang && matches!(request, ClientRequest::Preview(_)) {
                    hanging.push(respond);
                    continue;
                }
                let response = world.respond(request);
                let _ = respond.send(response);
            }
        });
        Operations { requests, world }
    }

    pub fn requests(&self) -> Requests {
        self.requests.clone()
    }

    pub fn change<T>(&self, change: impl FnOnce(&mut World) -> T) -> T {
        change(&mut self.world.lock().expect("no panic"))
    }
}

impl World {
    fn running(&mut self) -> Option<&mut Task> {
        self.tasks.iter_mut().find(|task| task.status == TaskStatus::Executing)
    }

    /// Completes all moves.
    pub fn finish_moves(&mut self) {
        if let Some(task) = self.running() {
            task.status = TaskStatus::Completed;
        }
    }

    pub fn fail_moves(&mut self, reason: &str) {
        if let Some(task) = self.running() {
            task.status = TaskStatus::Failed { reason: reason.to_owned() };
        }
    }

    pub fn delete_broker(&mut self, broker: NodeId) {
        self.brokers.remove(&broker);
        self.gone.insert(broker);
    }

    fn respond(&mut self, request: ClientRequest) -> Result<ClientResponse, Refused> {
        self.taken.push(request.clone());
        if let Some(refusal) = &self.refusal {
            return Err(refusal.clone());
        }
        match request {
            ClientRequest::Preview(call) | ClientRequest::Propose(call) => self.plan(call, false),
            ClientRequest::Run(call) => self.plan(call, true),
            ClientRequest::Tasks(ids) => {
                if !self.plans_take_long {
                    let planned =
                        self.tasks.iter_mut().filter(|it| it.status == TaskStatus::Planning);
                    planned.for_each(|task| task.status = TaskStatus::Completed);
                }
                let wanted = |task: &&Task| ids.is_empty() || ids.contains(&task.id);
                Ok(ClientResponse::Tasks(self.tasks.iter().rev().filter(wanted).cloned().collect()))
            }
            ClientRequest::State => Ok(ClientResponse::State(match self.running() {
                None => ExecutorState { no_healing: self.no_healing.clone(), ..Default::default() },
                Some(task) => ExecutorState {
                    task: Some(task.id),
                    phase: Phase::BrokerMoves,
                    started_ms: task.call.received_ms,
                    total_mb: 100,
                    ..ExecutorState::default()
                },
            })),
            ClientRequest::Limit(_) => {
                Ok(ClientResponse::Limited(self.running().map(|task| task.id)))
            }
            ClientRequest::Fence(epoch) => Ok(ClientResponse::Fence(epoch)),
            ClientRequest::SwitchHealing(switches) => {
                for (kind, is_on) in switches {
                    self.no_healing.retain(|it| it != kind.name());
                    self.no_healing.extend((!is_on).then(|| kind.name().to_owned()));
                }
                self.respond(ClientRequest::State)
            }
            ClientRequest::Stop => {
                let stopped = self.running().map(|task| task.id);
                self.fail_moves("A client stopped the operation.");
                Ok(ClientResponse::Stopping(stopped))
            }
        }
    }

    fn plan(&mut self, call: Call, executes: bool) -> Result<ClientResponse, Refused> {
        if let (true, Some(running)) = (executes, self.running()) {
            if running.call.parameters == call.parameters {
                return Ok(ClientResponse::Task(Box::new(running.clone())));
            }
            return Err(Refused::OtherOperation(running.id));
        }
        let named = match &call.parameters.request {
            Request::RemoveBrokers(ids) | Request::AddBrokers(ids) => ids.clone(),
            _ => Vec::new(),
        };
        let missing: Vec<NodeId> =
            named.iter().copied().filter(|id| !self.brokers.contains(id)).collect();
        let is_removal = matches!(call.parameters.request, Request::RemoveBrokers(_));
        let is_done =
            is_removal && !missing.is_empty() && missing.iter().all(|it| self.gone.contains(it));
        if !missing.is_empty() && !is_done {
            return Err(Refused::UnknownBrokers(missing));
        }
        let status = match (self.plans_take_long, executes && !is_done) {
            (true, _) => TaskStatus::Planning,
            (false, true) => TaskStatus::Executing,
            (false, false) => TaskStatus::Completed,
        };
        let number = 0x4000_8000_0000_0000_0000 + self.tasks.len() as u128 + 1;
        let id = TaskId(Uuid::from_u128(number));
        let moves = vec![Arc::new(MovesPart {
            version: 1,
            moves: self.moves(),
            written_ms: 0,
            other: Map::new(),
        })];
        let task = Task {
            id,
            call,
            status,
            is_plan: !executes,
            report: Some(self.report(is_done)),
            moves,
        };
        self.tasks.push(task.clone());
        Ok(ClientResponse::Task(Box::new(task)))
    }

    fn moves(&self) -> Vec<PartitionMove> {
        vec![PartitionMove {
            needs_room: Vec::new(),
            topic_id: None,
            via: Vec::new(),
            partition: TopicPartition { topic: "orders".to_owned(), partition: 3 },
            from: vec![NodeId(1), NodeId(2)],
            leader: Some(NodeId(2)),
            to: vec![NodeId(1), NodeId(0)],
            directories: BTreeMap::new(),
            elects_leader: false,
            bytes: 7,
        }]
    }

    fn report(&self, is_done: bool) -> Report {
        let load = |disk_mb: f64| -> Vec<BrokerLoad> {
            let load =
                |broker: &NodeId| BrokerLoad { broker: *broker, disk_mb, ..BrokerLoad::default() };
            self.brokers.iter().map(load).collect()
        };
        let summary = ReportSummary {
            replica_moves: if is_done { 0 } else { 10 },
            data_to_move_mb: if is_done { 0.0 } else { 100.0 },
            ..ReportSummary::default()
        };
        Report { summary, before: load(900.0), after: load(1000.0), ..Report::default() }
    }
}

//! The task of one Kafka cluster: it reads, plans and executes, again and again.

use crate::apply::apply;
use crate::balancer;
use crate::observe::{Place, observe};
use quorate_base::{Now, Time};
use quorate_reconciler::{
    Change, Phase, Queue, RebalanceRequest, RebalanceStatus, RequestKey, Response, TaskId, plan,
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use tracing::{info, warn};

/// The pause while the balancer or Kafka has work to finish. They do not notify the operator.
const BUSY: Duration = Duration::from_secs(1);
/// The pause while nothing is expected to happen.
const IDLE: Duration = Duration::from_secs(30);

/// The balancer's response to a request, with the summary of the proposal.
type Reply = (RequestKey, Response, Option<Value>);

/// What the operator remembers of a cluster. It may be lost at any time.
pub struct Memory {
    started: Instant,
    responses: BTreeMap<RequestKey, Response>,
    /// The balancer's summaries of its proposals.
    pub summaries: BTreeMap<TaskId, Value>,
    /// Requests without a response yet.
    pending: BTreeSet<RequestKey>,
    /// The last plan. If the next one is the same, the operator is waiting for something.
    last_plan: Vec<Change>,
    sender: mpsc::UnboundedSender<Reply>,
    replies: mpsc::UnboundedReceiver<Reply>,
    changed: Arc<Notify>,
}

impl Memory {
    fn new(changed: Arc<Notify>) -> Memory {
        let (sender, replies) = mpsc::unbounded_channel();
        Memory {
            started: Instant::now(),
            responses: BTreeMap::new(),
            summaries: BTreeMap::new(),
            pending: BTreeSet::new(),
            last_plan: Vec::new(),
            sender,
            replies,
            changed,
        }
    }

    /// The current time.
    pub fn now(&self) -> Now {
        let elapsed = self.started.elapsed();
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let wall_ms = i64::try_from(wall.as_millis()).unwrap_or_default();
        Now { time: Time::default() + elapsed, wall_ms }
    }

    /// Sends a request, unless it is under way. A plan takes up to a minute, so nothing waits for the response.
    pub fn request_plan(&mut self, address: String, key: RequestKey, request: RebalanceRequest) {
        if !self.pending.insert(key.clone()) {
            return;
        }
        let (sender, changed) = (self.sender.clone(), self.changed.clone());
        tokio::spawn(async move {
            let (response, summary) = balancer::plan(&address, &request, key.executes).await;
            let is_new = !matches!(response, Response::NotYet(_));
            // It fails if the cluster is gone.
            let _ = sender.send((key, response, summary));
            // A failed request is repeated after the usual pause.
            if is_new {
                changed.notify_one();
            }
        });
    }

    fn take_replies(&mut self) {
        while let Ok((key, response, summary)) = self.replies.try_recv() {
            self.pending.remove(&key);
            if let (Response::Task(task), Some(summary)) = (&response, summary) {
                self.summaries.insert(task.clone(), summary);
            }
            self.responses.insert(key, response);
        }
    }

    /// Forgets what belongs to earlier attempts and resources that are gone.
    fn forget_old(&mut self, queue: &Queue) {
        let is_current = |key: &RequestKey| {
            queue.rebalances.iter().any(|it| it.uid == key.uid && it.attempt == key.attempt)
        };
        self.responses.retain(|key, _| is_current(key));
        let responses = &self.responses;
        self.summaries
            .retain(|task, _| responses.values().any(|it| *it == Response::Task(task.clone())));
    }
}

/// Works on a cluster until its `Kafka` resource is gone. `changed` signals that an object has changed.
pub async fn run(place: Place, changed: Arc<Notify>) {
    let mut memory = Memory::new(changed.clone());
    let mut last_error = String::new();
    loop {
        let pause = match pass(&place, &mut memory).await {
            Ok(Some(pause)) => {
                last_error.clear();
                pause
            }
            Ok(None) => return,
            Err(why) => {
                // A repeated error is logged only once.
                if why != last_error {
                    warn!(cluster = place.cluster, "{why}; the operator tries again");
                    last_error = why;
                }
                BUSY
            }
        };
        // After the pause, or as soon as something changes.
        let _ = timeout(pause, changed.notified()).await;
    }
}

/// Makes and executes one plan. Returns how long to wait before the next one; `None` if there is no such cluster.
async fn pass(place: &Place, memory: &mut Memory) -> Result<Option<Duration>, String> {
    memory.take_replies();
    let Some(mut snapshot) = observe(place).await? else { return Ok(None) };
    memory.forget_old(&snapshot.seen.queue);
    snapshot.seen.responses = memory.responses.clone();
    let changes = plan(&snapshot.seen, memory.now());
    let mut first_error = None;
    for change in &changes {
        let result = apply(place, &mut snapshot, memory, change).await;
        let Err(why) = result else {
            if !matches!(change, Change::Request(_)) {
                info!(cluster = place.cluster, "{}", describe(change));
            }
            continue;
        };
        first_error.get_or_insert(format!("cannot {}: {why}", describe(change)));
        // A node that cannot be created, for example because of a quota, does not stop the other changes.
        if !matches!(change, Change::CreatePod(_) | Change::CreateServices) {
            break;
        }
    }
    if let Some(why) = first_error {
        return Err(why);
    }
    let is_new = changes != memory.last_plan;
    memory.last_plan = changes;
    let (queue, is_waiting) = (&snapshot.seen.queue, memory.last_plan.is_empty());
    let is_busy = queue.removal.is_some()
        || snapshot.seen.kafka.as_ref().is_none_or(|it| !it.is_ready)
        || snapshot.kafka_error.is_some()
        || queue
            .rebalances
            .iter()
            .any(|it| !matches!(it.phase, Phase::Ended(_) | Phase::Proposed(_)));
    Ok(Some(match (is_waiting, is_new) {
        (false, true) => Duration::ZERO,
        (true, _) if !is_busy => IDLE,
        _ => BUSY,
    }))
}

/// The queue in one line.
fn summary(queue: &Queue) -> String {
    let removal = queue.removal.iter().map(|it| format!("{:?} of {:?}", it.phase, it.brokers));
    let rebalances = queue.rebalances.iter().map(|it| format!("{} {:?}", it.name, it.phase));
    removal.chain(rebalances).collect::<Vec<_>>().join(", ")
}

/// A change in one line of the log.
fn describe(change: &Change) -> String {
    match change {
        Change::StoreQueue(queue) => format!("store the queue: {}", summary(queue)),
        Change::WriteRebalance(uid, status) => {
            let RebalanceStatus { state, reason, message, .. } = status;
            format!("write the status {state:?} ({reason:?}) of rebalance {uid}: {message}")
        }
        Change::WriteKafka(status) => {
            let state = if status.is_ready { "Ready" } else { "NotReady" };
            format!("write the status {state}: {}", status.message)
        }
        Change::WritePool(name, status) => {
            format!("write the status of pool {name}: nodes {:?}", status.node_ids)
        }
        Change::ApplyDrain(name, brokers) => format!("create {name} to empty {brokers:?}"),
        Change::DeleteRebalance(uid) => format!("delete the rebalance {uid}"),
        Change::RemoveCommand(_, command) => format!("remove the command {command:?}"),
        Change::Request(request) => format!("request {request:?}"),
        Change::Cordon { broker, is_cordoned: true } => format!("cordon broker {broker}"),
        Change::Cordon { broker, .. } => format!("uncordon broker {broker}"),
        Change::CreateServices => "create the services".to_owned(),
        Change::CreatePod(node) => format!("create the pod of node {node}"),
        Change::DeletePod(broker) => format!("delete the pod of broker {broker}"),
        Change::Unregister(broker) => format!("unregister broker {broker}"),
    }
}

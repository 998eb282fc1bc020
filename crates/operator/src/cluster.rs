//! The task of one Kafka cluster: it reads, plans and executes, again and again.

use crate::absence::GetIfExists;
use crate::apply::{apply, publish, text, write_status};
use crate::authority::Purpose;
use crate::balancer::{self, Balancer};
use crate::conditions::{kafka_json, kafka_status};
use crate::kafka_reader::KafkaReader;
use crate::metrics::Metric;
use crate::objects::Kind;
use crate::observe::{Place, Snapshot, observe};
use crate::replicas::Replicas;
use kube::api::DynamicObject;
use quorate_base::{Now, Time};
use quorate_reconciler::{
    AfterFailure, BalancerState, Change, Event, KafkaRebalance, Mode, NodePool, Observed, Pacer,
    Phase, Queue, RebalanceRequest, RebalanceStatus, RequestKey, Response, TaskId, Turn, events,
    notice, plan, stalled, unobserved,
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// The pause while the balancer or Kafka has work to finish. They do not notify the operator.
const BUSY: Duration = Duration::from_secs(1);
/// The pause while nothing is expected to happen.
const IDLE: Duration = Duration::from_secs(30);
/// How many failures of one plan the status names.
const FAILURES_MAX: usize = 5;

/// The balancer's response to a request, with the summary of the proposal.
type Reply = (RequestKey, Response, Option<Value>);

/// The `KafkaRebalance` resources by uid, as they were read and as the planner sees them.
type Rebalances = (BTreeMap<String, DynamicObject>, BTreeMap<String, KafkaRebalance>);

/// What the operator remembers of a cluster. It may be lost at any time.
pub struct Memory {
    started: Instant,
    /// When it last wrote the status of the `Kafka` resource, or else began.
    pub status_written: Instant,
    /// What it has last published about Strimzi.
    notice: Option<Event>,
    responses: BTreeMap<RequestKey, Response>,
    /// The balancer's proposals, with their summaries and loads.
    pub summaries: BTreeMap<TaskId, Value>,
    /// Requests without a response yet.
    pending: BTreeSet<RequestKey>,
    /// The last plan. If the next one is the same, the operator is waiting for something.
    last_plan: Vec<Change>,
    /// Why changes of the last plan failed.
    failures: Vec<String>,
    /// The `spec.replicas` of each pool, and when this process first saw that value.
    replicas: BTreeMap<String, (usize, Instant)>,
    /// The summary of Kafka's partitions.
    pub partitions: Replicas,
    sender: mpsc::UnboundedSender<Reply>,
    replies: mpsc::UnboundedReceiver<Reply>,
    changed: Arc<Notify>,
}

impl Memory {
    /// Knows nothing yet. `changed` wakes the cluster's task.
    pub fn new(changed: Arc<Notify>) -> Memory {
        let (sender, replies) = mpsc::unbounded_channel();
        Memory {
            started: Instant::now(),
            status_written: Instant::now(),
            notice: None,
            responses: BTreeMap::new(),
            summaries: BTreeMap::new(),
            pending: BTreeSet::new(),
            last_plan: Vec::new(),
            failures: Vec::new(),
            replicas: BTreeMap::new(),
            partitions: Replicas::default(),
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
    pub fn request_plan(&mut self, balancer: Balancer, key: RequestKey, request: RebalanceRequest) {
        if !self.pending.insert(key.clone()) {
            return;
        }
        let (sender, changed) = (self.sender.clone(), self.changed.clone());
        tokio::spawn(async move {
            let (response, summary) = balancer::plan(&balancer, &request, key.executes).await;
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

    /// The failures as the rest of a sentence about the operator.
    fn failure(&self) -> Option<String> {
        let named = self.failures.chunks(FAILURES_MAX).next()?;
        Some(named.join(". It "))
    }

    /// Adds what only this process knows.
    fn complete(&mut self, seen: &mut Observed) {
        self.forget_old(&seen.queue);
        seen.responses = self.responses.clone();
        seen.failure = self.failure();
        self.failures.clear();
        seen.strimzi.status_age = self.status_written.elapsed();
        let since = |(name, pool): (&String, &mut NodePool)| {
            let known = self.replicas.get(name).filter(|(replicas, _)| *replicas == pool.replicas);
            let since = known.map_or_else(Instant::now, |(_, since)| *since);
            pool.unchanged_for = since.elapsed();
            (name.clone(), (pool.replicas, since))
        };
        self.replicas = seen.pools.iter_mut().map(since).collect();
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

/// Works on a cluster while this process holds the lease, until nothing is left of it. `changed` signals that an object has changed.
pub async fn run(place: Place, changed: Arc<Notify>) {
    let (mut memory, mut pacer) = (Memory::new(changed.clone()), Pacer::default());
    let mut last_error = String::new();
    loop {
        let epoch = place.tenure.held().await;
        let result = pass(&place, epoch, &mut memory, &mut pacer).await;
        place.metrics.count_pass(&place.cluster, "nodes", result.is_err());
        let fails_again = result.is_err() && !last_error.is_empty();
        let pause = match result {
            Ok(Some(pause)) => {
                last_error.clear();
                pause
            }
            Ok(None) => {
                *place.reader.lock().await = KafkaReader::default();
                return;
            }
            Err(why) => {
                // A repeated error is logged only once.
                if why != last_error {
                    warn!(cluster = place.cluster, "{why}; the operator tries again");
                    last_error = why;
                }
                BUSY
            }
        };
        wait(pause, &changed, fails_again).await;
    }
}

/// Returns after the pause, or as soon as something changes. A change does not shorten the pause after a repeated failure: if its
/// text varies, each pass writes the status, and so would start the next one.
async fn wait(pause: Duration, changed: &Notify, fails_again: bool) {
    if fails_again {
        return sleep(pause).await;
    }
    let _ = timeout(pause, changed.notified()).await;
}

/// Makes and executes one plan. Returns how long to wait before the next one; `None` if nothing is left of the cluster.
async fn pass(
    place: &Place,
    epoch: u32,
    memory: &mut Memory,
    pacer: &mut Pacer<Rebalances>,
) -> Result<Option<Duration>, String> {
    memory.take_replies();
    let snapshot = observe(place, epoch, memory).await;
    let observed = memory.now().time;
    let must_report = pacer.has_looked(snapshot.is_err(), observed);
    if let (Err(why), true) = (&snapshot, must_report && place.tenure.epoch() == Some(epoch)) {
        let written = report_unobserved(place, why, memory.now()).await;
        written.map_err(|it| format!("{why}; cannot write the status: {}", text(it)))?;
    }
    let mut snapshot = snapshot?;
    if let Some(newer) = newer_epoch(&snapshot.seen) {
        place.tenure.refused_by(newer);
        return Err(format!(
            "StaleOperatorFenced: this process has epoch {epoch}, and the cluster has seen epoch {newer}"
        ));
    }
    measure(place, &snapshot);
    if let Some(held) = pacer.held_rebalances(&snapshot.seen) {
        (snapshot.rebalances, snapshot.seen.rebalances) = held;
    }
    memory.complete(&mut snapshot.seen);
    announce(place, &snapshot, memory);
    // All certificates are renewed before the first restart, so that no broker restarts twice.
    match renew_certificates(place, &snapshot, memory.now()).await {
        Ok(true) => return Ok(Some(Duration::ZERO)),
        Ok(false) => {}
        Err(why) => memory.failures.push(format!("cannot issue certificates: {why}")),
    }
    let changes = plan(&snapshot.seen, memory.now());
    let mut execution = pacer.begin(&snapshot.seen, &changes, observed);
    for change in &changes {
        if place.tenure.epoch() != Some(epoch) {
            return Err(format!(
                "StaleOperatorFenced: epoch {epoch} has ended, so the rest of its plan is dropped"
            ));
        }
        match execution.turn(change, memory.now().time) {
            Turn::Execute => {}
            Turn::Skip => continue,
            Turn::TooOld => {
                return Err(format!("the plan has become too old to {}", describe(change)));
            }
        }
        if let Err(why) = apply(place, &mut snapshot, memory, change).await {
            let why = format!("cannot {}: {why}", describe(change));
            match execution.failed(change) {
                AfterFailure::Continue => memory.failures.push(why),
                AfterFailure::End => {
                    memory.failures = Vec::from_iter(snapshot.seen.failure);
                    return Err(why);
                }
                AfterFailure::Report => {
                    report_stall(place, &mut snapshot, memory, &why).await?;
                    return Err(why);
                }
            }
        } else if !matches!(change, Change::Request(_)) {
            info!(cluster = place.cluster, "{}", describe(change));
            publish(place, &snapshot, Some(change), &events(&snapshot.seen, change));
        }
    }
    execution.finish(&changes, || (snapshot.rebalances, snapshot.seen.rebalances.clone()));
    if let Some(why) = memory.failure() {
        return Err(why);
    }
    let seen = &snapshot.seen;
    if seen.spec.is_deleted {
        return Ok(None);
    }
    let is_new = changes != memory.last_plan || seen.failure.is_some();
    memory.last_plan = changes;
    let is_busy = seen.queue.removal.is_some()
        || !seen.queue.volumes.is_empty()
        || seen.pools.values().any(|it| it.status.node_ids.len() != it.replicas)
        || seen.kafka.as_ref().is_none_or(|it| !it.is_ready)
        || seen
            .queue
            .rebalances
            .iter()
            .any(|it| !matches!(it.phase, Phase::Ended(_) | Phase::Proposed(_)));
    Ok(Some(match (memory.last_plan.is_empty(), is_new) {
        (false, true) => Duration::ZERO,
        (true, _) if seen.is_left_alone() => IDLE,
        // Nothing tells the operator that one of Strimzi's objects is gone.
        (true, _) if !seen.is_in_charge() => BUSY,
        (true, _) if !is_busy || seen.spec.is_paused => IDLE,
        _ => BUSY,
    }))
}

/// Puts the failure that ends each plan into the status.
async fn report_stall(
    place: &Place,
    snapshot: &mut Snapshot,
    memory: &mut Memory,
    why: &str,
) -> Result<(), String> {
    memory.failures.insert(0, why.to_owned());
    snapshot.seen.failure = memory.failure();
    let Some(status) = stalled(&snapshot.seen) else { return Ok(()) };
    apply(place, snapshot, memory, &status)
        .await
        .map_err(|it| format!("{why}; cannot write the status: {it}"))?;
    publish(place, snapshot, Some(&status), &events(&snapshot.seen, &status));
    Ok(())
}

/// Puts into the status why no plan can be made.
async fn report_unobserved(place: &Place, why: &str, now: Now) -> Result<(), kube::Error> {
    let api = Kind::Kafka.api(&place.client, &place.namespace);
    let Some(mut kafka) = api.get_if_exists(&place.cluster).await? else { return Ok(()) };
    let before = &kafka.data["status"];
    let Some(status) = kafka_status(before).and_then(|it| unobserved(&it, why)) else {
        return Ok(());
    };
    let mut json = before.clone();
    kafka_json(&status, before, now.wall_ms, &mut json);
    write_status(place, Kind::Kafka, &mut kafka, json).await
}

/// Publishes why the operator keeps out of a cluster, whenever that changes.
fn announce(place: &Place, snapshot: &Snapshot, memory: &mut Memory) {
    let notice = notice(&snapshot.seen);
    if let Some(new) = notice.as_ref().filter(|_| notice != memory.notice) {
        warn!(cluster = place.cluster, "{}", new.message);
        publish(place, snapshot, None, notice.as_slice());
    }
    memory.notice = notice;
}

fn measure(place: &Place, snapshot: &Snapshot) {
    let (metrics, cluster, seen) = (&place.metrics, &place.cluster, &snapshot.seen);
    let is_fine = seen.spec.is_paused || seen.kafka.as_ref().is_some_and(|it| it.is_ready);
    let not_ready = (!seen.spec.is_deleted).then_some(u64::from(!is_fine));
    metrics.set(Metric::NotReady, cluster, Kind::Kafka.name(), not_ready);
    for purpose in [Purpose::Cluster, Purpose::Clients] {
        let authority = purpose.load(cluster, &snapshot.kafka.data["spec"], &snapshot.secrets);
        let end = authority.ok().map(|it| it.certificate.ends);
        metrics.set(Metric::AuthorityEnd, cluster, purpose.field(), end);
    }
}

/// Writes the Secrets that are missing or due. Returns whether it has written any.
async fn renew_certificates(place: &Place, snapshot: &Snapshot, now: Now) -> Result<bool, String> {
    let seen = &snapshot.seen;
    let is_idle = seen.spec.is_deleted || seen.spec.is_paused || !seen.is_in_charge();
    if is_idle || !seen.unsupported.required.is_empty() || !seen.leftovers.is_empty() {
        return Ok(false);
    }
    let due = snapshot.spec(place).due_secrets(now.wall_ms.unsigned_abs() / 1000)?;
    let (mut has_written, mut failure) = (false, None);
    // A user's Secret may have the name of a new node. That must not stop the renewal of the others.
    for content in due {
        let name = content.name.clone();
        match place.write_secret(content, &snapshot.secrets, (Kind::Kafka, &snapshot.kafka)).await {
            Ok(()) => {
                has_written = true;
                info!(cluster = place.cluster, "write the Secret {name}");
            }
            Err(why) => failure = failure.or(Some(why)),
        }
    }
    failure.filter(|_| !has_written).map_or(Ok(has_written), Err)
}

/// The newer epoch, if the queue or the balancer refuses this process.
fn newer_epoch(seen: &Observed) -> Option<u32> {
    match &seen.balancer {
        _ if seen.queue.epoch > seen.epoch => Some(seen.queue.epoch),
        BalancerState::Unavailable(why) if seen.unreadable_queue.is_none() => {
            balancer::refusing_epoch(why)
        }
        _ => None,
    }
}

/// The queue in one line.
fn summary(queue: &Queue) -> String {
    let removal = queue
        .removal
        .iter()
        .map(|it| format!("{:?} of {:?}", it.phase, &it.brokers | &it.controllers));
    let rebalances = queue.rebalances.iter().map(|it| format!("{} {:?}", it.name, it.phase));
    let restarts = queue.restarts.keys().map(|id| format!("restart of {id}"));
    let parts = [format!("epoch {}", queue.epoch)]
        .into_iter()
        .chain(queue.adoption_phase().map(|it| format!("{it:?}")))
        .chain(removal)
        .chain(rebalances)
        .chain(restarts)
        .chain(queue.volumes.iter().map(|(id, phases)| format!("volumes of {id} {phases:?}")));
    parts.collect::<Vec<_>>().join(", ")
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
        Change::ApplyDrain(name, spec) => match spec.mode {
            Mode::RemoveDisks => {
                format!("create {name} to empty {:?}", spec.move_replicas_off_volumes)
            }
            Mode::AddBrokers => format!("create {name} to fill {:?}", spec.brokers),
            Mode::RemoveBrokers | Mode::Full => {
                format!("create {name} to empty {:?}", spec.brokers)
            }
        },
        Change::CordonVolumes { broker, volumes } => {
            format!("cordon only the volumes {volumes:?} of broker {broker}")
        }
        Change::DeleteClaim(node, volume) => {
            format!("delete the claim of volume {volume} of node {node}")
        }
        Change::UpdateListeners => "update the objects of the listeners".to_owned(),
        Change::RestartBalancer => "delete the pod of the balancer".to_owned(),
        Change::DeleteRebalance(uid) => format!("delete the rebalance {uid}"),
        Change::RemoveCommand(_, command) => format!("remove the command {command:?}"),
        Change::Request(request) => format!("request {request:?}"),
        Change::Cordon { broker, is_cordoned: true } => format!("cordon broker {broker}"),
        Change::Cordon { broker, .. } => format!("uncordon broker {broker}"),
        Change::Adoption(step) => crate::strimzi::describe(step),
        Change::CreateServices => "create the services".to_owned(),
        Change::CreatePod(node) => format!("create the pod of node {node}"),
        Change::ProvidePod(node) => format!("write the file and the claims of node {node} again"),
        Change::GrowClaims(node) => format!("update the volume claims of node {node}"),
        Change::DeletePod(node) => format!("delete the pod of node {node}"),
        Change::RestartPod(node) => format!("restart node {node}"),
        Change::UnregisterController(node) => format!("unregister controller {node}"),
        Change::AddVoter(node, directory) => format!("add voter {node} with directory {directory}"),
        Change::RemoveVoter(node, directory) => {
            format!("remove voter {node} with directory {directory}")
        }
        Change::Configure(name, _) => format!("change the setting {name}"),
        Change::SetMetadataVersion(level) => format!("change metadata.version to level {level}"),
        Change::HoldPool(name, true) => format!("add the finalizer to pool {name}"),
        Change::HoldPool(name, false) => format!("remove the finalizer from pool {name}"),
        Change::Unregister(broker) => format!("unregister broker {broker}"),
    }
}

#[cfg(test)]
#[tokio::test]
async fn change_does_not_hasten_a_repeated_failure() {
    use futures::FutureExt;
    let changed = Notify::new();
    changed.notify_one();
    assert!(wait(IDLE, &changed, true).now_or_never().is_none());
    assert!(wait(IDLE, &changed, false).now_or_never().is_some());
}

//! Counters and timers of this process. Each number belongs to the thread that measures it. The core thread uses only
//! atomics.

mod disk_jobs;
mod histogram;
mod incidents;
mod latest;
mod queues;
mod requests;
pub(crate) mod save_times;

pub use disk_jobs::DiskJobs;
pub use histogram::{Distribution, Histogram, Recent};
pub use incidents::{Incidents, REPORT_AGAIN};
pub use latest::Latest;
pub use queues::{QueueLevel, Queues};
pub use requests::{ApiStats, RequestStats};

use crate::driver::clock::Clock;
use quorate_base::{NodeId, Time};
use quorate_node::Event;
use quorate_protocol::ApiKey;
use std::array;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

/// A number that only goes up.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds one.
    pub fn increment(&self) {
        self.add(1);
    }

    /// Adds `more`.
    pub fn add(&self, more: u64) {
        self.0.fetch_add(more, Relaxed);
    }

    /// The current value.
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Counters by label. Labels are constants in the code, and never come from clients.
#[derive(Debug, Default)]
pub struct LabelledCounter(Mutex<BTreeMap<&'static str, u64>>);

impl LabelledCounter {
    /// Adds one for this label.
    pub fn increment(&self, label: &'static str) {
        self.add(label, 1);
    }

    /// Adds `more` for this label.
    pub fn add(&self, label: &'static str, more: u64) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(label).or_default() += more;
    }

    /// The counts of all labels.
    pub fn get(&self) -> BTreeMap<&'static str, u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// All counters and timers of a process.
#[derive(Debug)]
pub struct Telemetry {
    /// The clock for all times here.
    pub clock: Clock,
    /// Measured by the core thread.
    pub core: CoreStats,
    /// Time of an append and sync, measured by the disk thread.
    pub fsync: Histogram,
    /// The number of the log's segments, set by the disk thread.
    pub segments: Arc<AtomicU64>,
    /// Reads of the log and of snapshots, for this node and for others.
    pub reads: DiskJobs,
    /// The disk has failed such a read since the core thread last looked.
    pub has_read_failed: AtomicBool,
    /// The core thread has been waiting for the disk for seconds, so it cannot learn whom the others have elected.
    pub cannot_name_leader: AtomicBool,
    /// The snapshot that is being written.
    pub snapshot_writes: DiskJobs,
    /// Why the next start would lack a file of the metadata directory.
    pub missing_file: Latest<Option<String>>,
    /// Why it could not use the stores or the JAAS file of a migration from ZooKeeper.
    pub unusable_migration_file: Latest<Option<String>>,
    /// Why the committed offset or a vote cannot be saved.
    pub unwritable: Latest<Option<String>>,
    /// How long the last saves of the committed offset took.
    pub save_times: Latest<save_times::SaveTimes>,
    /// Since when the committed offset is being saved, or the directories are being checked.
    pub saving_since: Latest<Option<quorate_base::Time>>,
    /// What waits for the core thread's helpers.
    pub queues: Queues,
    /// Client requests, by API.
    pub requests: RequestStats,
    /// Client connections.
    pub connections: ConnectionStats,
    /// Requests to other controllers.
    pub peers: PeerStats,
    /// Lines of the audit log.
    pub audit: Arc<AuditStats>,
    /// The expiry of the certificates in use.
    pub certificates: CertificateStats,
    /// Partitions with a committed unclean leader election: the leader was not in the ISR.
    pub unclean_elections: Counter,
    /// Partitions with a committed leader election from the eligible leader replicas (ELR).
    pub elr_elections: Counter,
    /// What needs an operator's attention.
    pub incidents: Incidents,
    /// Broker processes that fast fencing cannot watch, because none of their listeners can be reached.
    pub unreachable_brokers: Counter,
    /// The broker of a combined node.
    pub supervised_broker: OnceLock<NodeId>,
    /// Whether that broker has run for longer than a session lasts. Until then, the registration of a process that has crashed may
    /// look like its own.
    pub is_broker_settled: AtomicBool,
    /// The driver of a migration from ZooKeeper; `None` on a node without its setting.
    pub zk_migration: Latest<Option<quorate_zk_migration::Status>>,
    stopping: AtomicBool,
    holds_last_copy: AtomicBool,
}

impl Telemetry {
    /// Starts with all counters at zero.
    pub fn new(clock: Clock) -> Arc<Telemetry> {
        Arc::new(Telemetry {
            clock,
            core: CoreStats::default(),
            fsync: Histogram::default(),
            segments: Arc::default(),
            reads: DiskJobs::default(),
            has_read_failed: AtomicBool::new(false),
            cannot_name_leader: AtomicBool::new(false),
            snapshot_writes: DiskJobs::default(),
            missing_file: Latest::default(),
            unusable_migration_file: Latest::default(),
            unwritable: Latest::default(),
            save_times: Latest::default(),
            saving_since: Latest::default(),
            queues: Queues::default(),
            requests: RequestStats::default(),
            connections: ConnectionStats::default(),
            peers: PeerStats::default(),
            audit: Arc::default(),
            certificates: CertificateStats::default(),
            unclean_elections: Counter::default(),
            elr_elections: Counter::default(),
            incidents: Incidents::new(clock),
            unreachable_brokers: Counter::default(),
            supervised_broker: OnceLock::new(),
            is_broker_settled: AtomicBool::new(false),
            zk_migration: Latest::default(),
            stopping: AtomicBool::new(false),
            holds_last_copy: AtomicBool::new(false),
        })
    }

    /// Records that the process has received a stop signal.
    pub fn stop(&self) {
        self.stopping.store(true, Relaxed);
    }

    /// Whether the process has received a stop signal.
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Relaxed)
    }

    /// Records whether the node's files are lost, and this process still has to write them again.
    pub fn hold_last_copy(&self, holds: bool) {
        self.holds_last_copy.store(holds, Relaxed);
    }

    /// Whether that is so. The process must neither end by itself then, nor write its votes or its mark.
    pub fn holds_last_copy(&self) -> bool {
        self.holds_last_copy.load(Relaxed)
    }

    /// Time since the process's clock started.
    pub fn uptime(&self) -> Duration {
        since_start(self.clock.time())
    }
}

/// Converts a time to the time since the clock was started.
pub fn since_start(at: Time) -> Duration {
    at.since(Time::ZERO)
}

/// The kinds of events that are measured separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A client request.
    Request,
    /// A request whose client has disconnected.
    Cancelled,
    /// A peer's response or timeout, or a failed broker.
    Peer,
    /// The log was synced to disk.
    Persisted,
    /// Snapshots and retention.
    Snapshot,
    /// Committed records were read from disk.
    LogRead,
    /// A timeout of the core itself.
    Timeout,
    /// A command from the operator.
    Order,
}

impl EventKind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [EventKind; 8] = [
        EventKind::Request,
        EventKind::Cancelled,
        EventKind::Peer,
        EventKind::Persisted,
        EventKind::Snapshot,
        EventKind::LogRead,
        EventKind::Timeout,
        EventKind::Order,
    ];

    /// The kind of an event.
    pub fn of(event: &Event) -> EventKind {
        match event {
            Event::Request { .. } => EventKind::Request,
            Event::Cancelled { .. } | Event::Withdrawn { .. } => EventKind::Cancelled,
            Event::PeerAnswered { .. }
            | Event::ResponseArriving { .. }
            | Event::PeerDown { .. }
            | Event::BrokerProcessDead { .. } => EventKind::Peer,
            Event::Persisted { .. }
            | Event::ElectionStateSaved { .. }
            | Event::DiskChecked { .. } => EventKind::Persisted,
            Event::LogRead { .. } => EventKind::LogRead,
            Event::WasPaused { .. }
            | Event::HeartbeatsQueued { .. }
            | Event::SlowWorkAhead
            | Event::Timeout => EventKind::Timeout,
            Event::TransferLeader { .. } | Event::ZooKeeperCopy { .. } | Event::Shutdown => {
                EventKind::Order
            }
            _ => EventKind::Snapshot,
        }
    }

    /// The value of the label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            EventKind::Request => "request",
            EventKind::Cancelled => "cancelled",
            EventKind::Peer => "peer",
            EventKind::Persisted => "persisted",
            EventKind::Snapshot => "snapshot",
            EventKind::LogRead => "log_read",
            EventKind::Timeout => "timeout",
            EventKind::Order => "order",
        }
    }
}

/// What the core thread measures.
#[derive(Debug)]
pub struct CoreStats {
    /// When the core thread last reported, in nanoseconds of the clock; 0 before it started.
    heartbeat_nanos: AtomicU64,
    /// Time in the queue, for all events.
    pub queue: Histogram,
    /// Processing time, for all events.
    pub step: Histogram,
    /// Both times, by kind of event.
    by_kind: [(Histogram, Histogram); EventKind::ALL.len()],
    /// Time without work, in nanoseconds.
    pub idle_nanos: Recent,
    /// From the decision to append until the batch is synced on this node's disk.
    pub append: Histogram,
    /// From the decision to append until the batch is committed; on the leader.
    pub commit: Histogram,
    /// The same in microseconds, for Kafka's average and maximum.
    pub commit_micros: Recent,
    /// From the start of an election until there is a leader, in microseconds.
    pub election_micros: Recent,
    /// How long this node knew no leader.
    pub leaderless: Histogram,
    /// Records appended as the leader.
    pub appended_records: Recent,
    /// Records fetched from the leader.
    pub fetched_records: Recent,
    /// Processed events.
    pub events: Counter,
    /// Leader changes that this node has seen, including its own elections.
    pub new_leaders: Counter,
    /// Loaded snapshots, including the one at startup.
    pub snapshots_loaded: Counter,
    /// Old images that the core thread had to free itself.
    pub images_freed: Counter,
    /// Records that could not be applied.
    pub metadata_errors: Counter,
    /// Size of the newest snapshot that this process wrote.
    snapshot_bytes: AtomicU64,
    snapshot_nanos: AtomicU64,
}

impl Default for CoreStats {
    fn default() -> CoreStats {
        CoreStats {
            heartbeat_nanos: AtomicU64::new(0),
            queue: Histogram::default(),
            step: Histogram::default(),
            by_kind: array::from_fn(|_| Default::default()),
            idle_nanos: Recent::default(),
            append: Histogram::default(),
            commit: Histogram::default(),
            commit_micros: Recent::default(),
            election_micros: Recent::default(),
            leaderless: Histogram::default(),
            appended_records: Recent::default(),
            fetched_records: Recent::default(),
            events: Counter::default(),
            new_leaders: Counter::default(),
            snapshots_loaded: Counter::default(),
            images_freed: Counter::default(),
            metadata_errors: Counter::default(),
            snapshot_bytes: AtomicU64::new(0),
            snapshot_nanos: AtomicU64::new(0),
        }
    }
}

impl CoreStats {
    /// Records that the core thread is alive.
    pub fn beat(&self, now: Time) {
        self.heartbeat_nanos.store(now.as_nanos().max(1), Relaxed);
    }

    /// When the core thread last reported; `None` before it starts.
    pub fn heartbeat(&self) -> Option<Time> {
        let nanos = self.heartbeat_nanos.load(Relaxed);
        (nanos > 0).then(|| Time::from_nanos(nanos))
    }

    /// Time in the queue for one kind of event.
    pub fn queue_of(&self, kind: EventKind) -> &Histogram {
        &self.by_kind[kind as usize].0
    }

    /// Processing time of one kind of event.
    pub fn step_of(&self, kind: EventKind) -> &Histogram {
        &self.by_kind[kind as usize].1
    }

    /// A snapshot was written.
    pub fn snapshot_written(&self, now: Time, size_bytes: u64) {
        self.snapshot_bytes.store(size_bytes, Relaxed);
        self.snapshot_nanos.store(now.as_nanos(), Relaxed);
    }

    /// Size of the newest snapshot that this process wrote, and when it was written. Both are 0 before the first one,
    /// as in Kafka.
    pub fn last_snapshot(&self) -> (u64, Time) {
        let at = Time::from_nanos(self.snapshot_nanos.load(Relaxed));
        (self.snapshot_bytes.load(Relaxed), at)
    }
}

/// Client connections, by listener, and why they were closed.
#[derive(Debug, Default)]
pub struct ConnectionStats {
    listeners: Mutex<BTreeMap<String, ConnectionCounts>>,
    /// Refused connections, by the setting whose limit was reached.
    pub refused: LabelledCounter,
    /// Closed connections, by reason.
    pub ended: LabelledCounter,
    /// Connections closed because of malformed data, by the kind of error.
    pub parser_errors: LabelledCounter,
}

/// Connections of one listener.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectionCounts {
    /// Number of accepted connections.
    pub opened: u64,
    /// How many of them are closed.
    pub closed: u64,
}

impl ConnectionStats {
    /// A connection was accepted.
    pub fn opened(&self, listener: &str) {
        self.with(listener, |it| it.opened += 1);
    }

    /// A connection was closed, for whatever reason.
    pub fn closed(&self, listener: &str) {
        self.with(listener, |it| it.closed += 1);
    }

    fn with(&self, listener: &str, change: impl FnOnce(&mut ConnectionCounts)) {
        let mut listeners = self.listeners.lock().unwrap_or_else(PoisonError::into_inner);
        match listeners.get_mut(listener) {
            Some(found) => change(found),
            None => change(listeners.entry(listener.to_owned()).or_default()),
        }
    }

    /// All listeners that have had a connection.
    pub fn by_listener(&self) -> BTreeMap<String, ConnectionCounts> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// The certificates in use.
#[derive(Debug, Default)]
pub struct CertificateStats {
    /// When the first one expires, in seconds since 1970; 0 if there is none.
    first_ends_seconds: AtomicI64,
    /// The same for the certificates of a migration from ZooKeeper.
    of_migration: AtomicI64,
    unusable_stores: AtomicU64,
    /// Why a store or a keytab cannot be loaded now.
    pub unusable_file: Latest<Option<String>>,
}

impl CertificateStats {
    /// Sets the current values.
    pub fn set(&self, ends_seconds: Option<i64>, unusable_stores: usize) {
        self.first_ends_seconds.store(ends_seconds.unwrap_or(0), Relaxed);
        self.unusable_stores.store(unusable_stores as u64, Relaxed);
    }

    /// Sets when the first certificate for ZooKeeper or its brokers expires, in seconds since 1970.
    pub fn set_of_migration(&self, ends_seconds: Option<i64>) {
        self.of_migration.store(ends_seconds.unwrap_or(0), Relaxed);
    }

    /// Number of stores whose changed files cannot be loaded.
    pub fn unusable_stores(&self) -> u64 {
        self.unusable_stores.load(Relaxed)
    }

    /// When the first certificate expires; `None` without TLS.
    pub fn first_ends_seconds(&self) -> Option<i64> {
        let all = [&self.first_ends_seconds, &self.of_migration].map(|it| it.load(Relaxed));
        all.into_iter().filter(|it| *it != 0).min()
    }
}

/// Lines of the audit log.
#[derive(Debug, Default)]
pub struct AuditStats {
    /// Written lines.
    pub lines: Counter,
    /// Bytes of lines that wait for the disk.
    pub waiting_bytes: QueueLevel<{ 32 << 20 }>,
    /// Whether the last write has failed.
    pub is_failing: AtomicBool,
    /// When the writing thread last came back from the disk. It does that once per second.
    pub last_round: Latest<Option<std::time::Instant>>,
    /// Lost lines, by reason.
    pub lost: LabelledCounter,
    /// Denials that were counted, but not logged one by one.
    pub suppressed: Counter,
    /// The last change that got no line of its own: when, in milliseconds since 1970, and by whom.
    pub last_counted_change: Latest<Option<(i64, String)>>,
    /// The newest refusals that can keep a broker out: when, in milliseconds since 1970, and what.
    refusals: Mutex<Vec<(i64, String)>>,
}

impl AuditStats {
    /// Remembers a refusal for `quorate status`. It is not an incident, because unknown clients can cause it.
    pub fn note_refusal(&self, at_ms: i64, text: String) {
        const KEPT: usize = 4;
        let text = quorate_ops::names::printable(&text);
        let mut all = self.refusals.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(_, known)| *known != text);
        all.insert(0, (at_ms, text));
        all.truncate(KEPT);
    }

    /// The newest refusals that differ from each other.
    pub fn refusals(&self) -> Vec<(i64, String)> {
        self.refusals.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Requests to other controllers.
#[derive(Debug, Default)]
pub struct PeerStats {
    pub connections_opened: Counter,
    /// How many of them are closed.
    pub connections_closed: Counter,
    /// Requests sent.
    pub requests: Recent,
    /// Received responses.
    pub responses: Recent,
    /// Bytes sent.
    pub bytes_out: Recent,
    /// Bytes received.
    pub bytes_in: Recent,
    /// Requests without a response, by reason.
    pub failures: LabelledCounter,
    round_trips: Mutex<BTreeMap<(NodeId, ApiKey), Arc<Histogram>>>,
}

impl PeerStats {
    /// The number of histograms. A refused AddRaftVoter can name any node id, and each new one would add some.
    const MAX_ROUND_TRIPS: usize = 128;

    /// A peer responded. Peers are the voters, nodes that they name as the leader, and nodes that somebody wants to add.
    pub fn answered(&self, uptime: Duration, node: NodeId, api: ApiKey, took: Duration) {
        let mut all = self.round_trips.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= PeerStats::MAX_ROUND_TRIPS && !all.contains_key(&(node, api)) {
            let least_used =
                all.iter().min_by_key(|(_, it)| it.read(uptime, &[]).count).map(|(key, _)| *key);
            all.retain(|key, _| Some(*key) != least_used);
        }
        let histogram = all.entry((node, api)).or_default().clone();
        drop(all);
        histogram.record(uptime, took);
    }

    /// Response times, by peer and API.
    pub fn round_trips(&self) -> BTreeMap<(NodeId, ApiKey), Arc<Histogram>> {
        self.round_trips.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_node_ids_do_not_displace_the_round_trips_of_a_voter() {
        let (stats, took) = (PeerStats::default(), Duration::from_millis(1));
        for node in [1, 1].into_iter().chain(2..1000) {
            stats.answered(Duration::ZERO, NodeId(node), ApiKey::ApiVersions, took);
        }
        let kept = stats.round_trips();
        assert_eq!(kept.len(), PeerStats::MAX_ROUND_TRIPS);
        assert!(kept.contains_key(&(NodeId(1), ApiKey::ApiVersions)));
    }
}

//! The data for the HTTP listener and for `quorate status`. It comes from channels and atomics, never from requests to the
//! core thread.

use super::health::{self, HealthInputs};
use super::partition_problems::PartitionProblems;
use super::reassignment_ages::ReassignmentAges;
use super::recent_events::RecentEvents;
use crate::balancer::Leading;
use crate::driver::clock::wall_ms;
use crate::driver::core::PublishedImage;
use crate::driver::meter::CoreView;
use crate::driver::queue::WaitingRequests;
use crate::metrics;
use crate::metrics::dialect::Dialect;
use crate::metrics::files::DiskStatus;
use crate::metrics::process::ProcessStats;
use crate::metrics::sample::{Brokers, ReassignmentStats, Sample, SnapshotStats};
use crate::net::voter_calls::VoterCalls;
use crate::observations::Observations;
use crate::risks::Risks;
use crate::survey::stop_checks::StopChecks;
use crate::telemetry::{Latest, Telemetry};
use quorate_base::{NodeId, Now, Offset, Time, Uuid};
use quorate_config::BalancerConfig;
use quorate_config::address::Listener;
use quorate_controller::{ControllerConfig, ProblemCounts};
use quorate_metadata::Image;
use quorate_ops::report::FencingReport;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Mutex, watch};

/// Anyone who can reach the listener can request a hash. At most one is calculated in this time.
const HASH_PAUSE: Duration = Duration::from_secs(1);
/// How often the hash for the metric is updated, if the image has changed.
const HASH_INTERVAL: Duration = Duration::from_secs(60);
/// Calculating the hash for the metric uses at most 1/N of one CPU, where N is this number.
const HASH_SHARE: u32 = 100;
/// Pause between two checks of the log directory.
const FILES_PAUSE: Duration = Duration::from_secs(10);
/// An image that is this many records behind keeps a lot of memory.
const STORM_RECORDS: Offset = 100_000;
/// Pause between two comparisons of images.
const FOLLOW_PAUSE: Duration = Duration::from_millis(100);
/// After a long comparison, the pause is this many times as long. Decisions need the processors more.
const FOLLOW_SHARE: u32 = 4;

/// The identity of this node.
#[derive(Clone, Debug)]
pub struct Identity {
    pub node_id: NodeId,
    pub cluster_id: String,
    /// The id of the metadata directory.
    pub directory_id: Uuid,
    /// The advertised listeners.
    pub listeners: Vec<Listener>,
    /// Whether `controller.quorum.voters` is set.
    pub has_static_voters: bool,
}

/// The state behind all pages.
pub struct HttpState {
    /// The identity of this node.
    pub identity: Identity,
    /// Counters and histograms.
    pub telemetry: Arc<Telemetry>,
    pub history: RecentEvents,
    pub moves: ReassignmentAges,
    pub(super) problems: PartitionProblems,
    balancer: Option<BalancerConfig>,
    dialects: Vec<Dialect>,
    views: watch::Receiver<Option<Arc<CoreView>>>,
    published: watch::Receiver<PublishedImage>,
    waiting: WaitingRequests,
    started_ms: i64,
    hash: Arc<Mutex<Option<CachedHash>>>,
    /// Offset of the newest snapshot seen, and when it was seen, in milliseconds since 1970.
    snapshot_seen: (AtomicI64, AtomicI64),
    metric_hash: (AtomicI64, AtomicU64),
    pub(super) files: Latest<DiskStatus>,
    /// The results of fast fencing before this process started.
    pub(super) earlier_fencing: FencingReport,
    /// They are known before the core thread starts.
    pub(super) risks: OnceLock<Arc<Risks>>,
    /// They are set before the core thread starts.
    pub(super) stop_checks: OnceLock<StopChecks>,
}

#[derive(Clone, Copy)]
struct CachedHash {
    offset: Offset,
    hash: u64,
    at: Time,
    took: Duration,
}

/// The channels that the state reads.
pub struct StateSources {
    /// The node's state.
    pub views: watch::Receiver<Option<Arc<CoreView>>>,
    /// The committed metadata.
    pub published: watch::Receiver<PublishedImage>,
    /// The number of requests that wait for the core thread.
    pub waiting: WaitingRequests,
}

impl HttpState {
    /// The state of a node that is starting.
    pub fn new(
        identity: Identity,
        telemetry: Arc<Telemetry>,
        dialects: Vec<Dialect>,
        windows: StateSources,
    ) -> HttpState {
        let StateSources { views, published, waiting } = windows;
        HttpState {
            identity,
            telemetry,
            history: RecentEvents::default(),
            moves: ReassignmentAges::default(),
            problems: PartitionProblems::default(),
            balancer: None,
            dialects,
            views,
            published,
            waiting,
            started_ms: wall_ms(),
            hash: Arc::default(),
            snapshot_seen: (AtomicI64::new(0), AtomicI64::new(0)),
            metric_hash: (AtomicI64::new(-1), AtomicU64::new(0)),
            files: Latest::default(),
            earlier_fencing: FencingReport::default(),
            risks: OnceLock::new(),
            stop_checks: OnceLock::new(),
        }
    }

    /// Continues with what earlier processes have observed.
    pub(crate) fn with_earlier(self, earlier: Observations) -> HttpState {
        self.telemetry.incidents.restore(&earlier.incidents);
        HttpState { earlier_fencing: earlier.fast_fencing, ..self }
    }

    /// Considers these risks in [`HttpState::readiness`].
    pub(crate) fn knows_risks(&self, risks: Arc<Risks>) {
        self.risks.get_or_init(|| risks);
    }

    /// Lets `/safe-to-stop` ask the other voters.
    pub(crate) fn calls_voters_with(&self, calls: VoterCalls) {
        self.stop_checks.get_or_init(|| StopChecks::new(&self.identity.cluster_id, calls));
    }

    /// Whether this node is ready. If not, the error says why.
    ///
    /// A node that denies the other controllers can still follow one of them. But a rolling restart must stop at the first such
    /// node, so this is checked for each request, and not left to the next report of [`Risks`].
    pub fn readiness(&self, view: Option<&CoreView>, now: Now) -> Result<(), String> {
        health::ready(&self.signs(view, now))?;
        if !self.image().features.has_metadata_version() {
            // Until then, the tools would take this quorum for one of Kafka before 3.7, or overlook it.
            return Err(
                "starting: the first records of this quorum are not committed yet".to_owned()
            );
        }
        let mut voters = view.iter().flat_map(|it| &it.node.quorum.voters);
        let has_peers = voters.any(|it| it.key.id != self.identity.node_id);
        match self.risks.get().filter(|_| has_peers).and_then(|it| it.denied(&self.image())) {
            None => Ok(()),
            Some((user, _)) => Err(format!(
                "its authorizer denies {user}, the principal that controllers use with each other. Add that user to super.users before you restart \
                 another controller{}",
                quorate_controller::anonymous_warning(&user)
            )),
        }
    }

    /// Uses these settings of the balancer, to link to its page.
    pub fn with_balancer(self, balancer: Option<BalancerConfig>) -> HttpState {
        HttpState { balancer, ..self }
    }

    /// The balancer's settings, and whether this node runs it. `None`: it is not enabled.
    pub fn balancer(&self) -> Option<(&BalancerConfig, bool)> {
        let leading = self.views.borrow().as_deref().map_or(Leading::Elsewhere, Leading::of);
        Some((self.balancer.as_ref()?, leading != Leading::Elsewhere))
    }

    /// Uses this node's defaults for topics, such as `min.insync.replicas`.
    pub fn with_topic_defaults(self, config: ControllerConfig) -> HttpState {
        HttpState { problems: PartitionProblems::new(config), ..self }
    }

    /// The number of partitions without enough copies.
    pub fn partition_problems(&self) -> ProblemCounts {
        self.problems.counts()
    }

    /// Both clocks.
    pub fn now(&self) -> Now {
        self.telemetry.clock.now()
    }

    /// The committed metadata.
    pub fn image(&self) -> Image {
        self.published.borrow().image.clone()
    }

    /// The node's state, as the core thread last published it.
    pub fn view(&self) -> Option<Arc<CoreView>> {
        self.views.borrow().clone()
    }

    /// The node's state, and its changes.
    pub fn views(&self) -> watch::Receiver<Option<Arc<CoreView>>> {
        self.views.clone()
    }

    /// The inputs of the health checks.
    pub fn signs<'a>(&self, view: Option<&'a CoreView>, now: Now) -> HealthInputs<'a> {
        let heartbeat = self.telemetry.core.heartbeat();
        HealthInputs { view, heartbeat, stopping: self.telemetry.is_stopping(), now }
    }

    /// Records the snapshot that was in the directory at the start, and when it was written.
    pub fn found_snapshot(&self, offset: Offset, written_ms: i64) {
        self.snapshot_seen.1.store(written_ms, Relaxed);
        self.snapshot_seen.0.store(offset, Relaxed);
    }

    /// The newest snapshot, if there is one.
    pub fn snapshot(&self, view: &CoreView, now: Now) -> Option<SnapshotStats> {
        let id = view.node.snapshot;
        if id.offset == 0 {
            return None;
        }
        // `follow_image` below records each new snapshot within a second.
        let since_ms = match self.snapshot_seen.0.load(Relaxed) == id.offset {
            true => now.wall_ms - self.snapshot_seen.1.load(Relaxed),
            false => 0,
        };
        Some(SnapshotStats { id, age_seconds: since_ms.max(0) as f64 / 1000.0 })
    }

    /// The page of metrics.
    pub fn metrics_page(&self, sample: &Sample) -> String {
        metrics::page(sample, &self.dialects).render()
    }

    /// Takes a sample of everything.
    pub fn sample(&self) -> Sample {
        let now = self.now();
        let last_view = self.view();
        let signs = self.signs(last_view.as_deref(), now);
        let not_ready = self.readiness(last_view.as_deref(), now).err();
        let view = last_view.clone().filter(|_| health::is_current(&signs));
        let PublishedImage { image, offset: applied, .. } = self.published.borrow().clone();
        let (hash_offset, files) = (self.metric_hash.0.load(Relaxed), self.files.get());
        Sample {
            node_id: self.identity.node_id,
            now,
            uptime: self.telemetry.uptime(),
            brokers: Brokers::of(&image),
            problems: self.problems.counts(),
            moves: ReassignmentStats::of(&image, self.moves.oldest_ms(), now.wall_ms),
            has_static_voters: self.identity.has_static_voters,
            waiting_requests: self.waiting.count(),
            process: ProcessStats::read(),
            started_ms: self.started_ms,
            files,
            hash: (hash_offset >= 0).then(|| (hash_offset, self.metric_hash.1.load(Relaxed))),
            snapshot: view.as_deref().and_then(|view| self.snapshot(view, now)),
            standbys: view
                .as_deref()
                .and_then(|view| health::voter_health(view, self.identity.node_id, now)),
            not_ready,
            fencing: self.fencing(last_view.as_deref()),
            telemetry: self.telemetry.clone(),
            view,
            image,
            applied,
        }
    }

    /// The hash of the newest committed metadata, or one that is at most a second old. It is calculated on another
    /// thread. Concurrent callers wait for the same result.
    pub async fn hash(self: &Arc<HttpState>) -> Option<(Offset, u64)> {
        self.hash_at_most_every(HASH_PAUSE).await.map(|it| (it.offset, it.hash))
    }

    async fn hash_at_most_every(self: &Arc<HttpState>, pause: Duration) -> Option<CachedHash> {
        let mut cached = self.hash.clone().lock_owned().await;
        let PublishedImage { image, offset, .. } = self.published.borrow().clone();
        let clock = self.telemetry.clock;
        if let Some(hashed) = *cached
            && (hashed.offset == offset || clock.time().since(hashed.at) < pause)
        {
            return Some(hashed);
        }
        // The caller may be dropped with its connection. So the work itself holds the lock, and stores the result.
        let state = self.clone();
        let work = tokio::task::spawn_blocking(move || {
            let before = clock.time();
            let hash = image.content_hash();
            let at = clock.time();
            state.metric_hash.1.store(hash, Relaxed);
            state.metric_hash.0.store(offset, Relaxed);
            *cached.insert(CachedHash { offset, hash, at, took: at.since(before) })
        });
        work.await.ok()
    }

    /// Keeps the hash for the metric up to date, until the process ends.
    pub async fn keep_hashing(self: Arc<HttpState>) {
        let mut published = self.published.clone();
        // Before the first publication the image is empty, and not the state of the cluster.
        while published.wait_for(|it| it.offset > 0).await.is_ok() {
            let took =
                self.hash_at_most_every(HASH_INTERVAL).await.map_or(Duration::ZERO, |it| it.took);
            tokio::time::sleep(HASH_INTERVAL.max(took * HASH_SHARE)).await;
        }
    }

    /// Checks the log directory `root` regularly, until the process ends.
    pub async fn watch_files(self: Arc<HttpState>, root: PathBuf, metadata_dir: PathBuf) {
        loop {
            let (root, metadata_dir) = (root.clone(), metadata_dir.clone());
            let node = self.identity.node_id;
            let look = move || DiskStatus::look(node, &root, &metadata_dir);
            let Ok(facts) = tokio::task::spawn_blocking(look).await else { return };
            self.files.replace(facts);
            tokio::time::sleep(FILES_PAUSE).await;
        }
    }

    /// Records events in the committed metadata, and new snapshots, until the process ends.
    pub async fn follow_image(self: Arc<HttpState>) {
        let mut published = self.published.clone();
        let mut last = published.borrow_and_update().image.clone();
        while published.changed().await.is_ok() {
            let PublishedImage { image: newer, offset, .. } = published.borrow_and_update().clone();
            let (state, begin) = (self.clone(), self.now().time);
            // Comparing the images, and freeing the older one, can take long.
            let compared = tokio::task::spawn_blocking(move || {
                let now_ms = wall_ms();
                state.history.compare(&last, &newer, now_ms);
                state.moves.compare(&last, &newer, now_ms);
                state.compare_partitions(&last, &newer);
                drop(last);
                newer
            });
            let Ok(newer) = compared.await else { return };
            last = newer;
            self.note_snapshot();
            self.pause_following(offset, self.now().time.since(begin) * FOLLOW_SHARE).await;
        }
    }

    /// Waits that long, or until a storm has ended. The image at `offset` then has a second copy of many partitions, and is freed only
    /// by the next comparison.
    async fn pause_following(&self, offset: Offset, longest: Duration) {
        let (begin, mut before) = (self.now().time, offset);
        loop {
            tokio::time::sleep(FOLLOW_PAUSE).await;
            let now = self.published.borrow().offset;
            let storm_is_over = now - offset >= STORM_RECORDS && now - before < STORM_RECORDS / 100;
            if storm_is_over || self.now().time.since(begin) >= longest {
                return;
            }
            before = now;
        }
    }

    fn compare_partitions(&self, older: &Image, newer: &Image) {
        let before = self.problems.counts();
        let (names, refused) = self.problems.compare(older, newer);
        let is_active = self.view().is_some_and(|it| it.node.status.active);
        let ProblemCounts { at_min_isr, under_replicated, .. } = self.problems.counts();
        let has_begun = (before.at_min_isr == 0 && at_min_isr > 0)
            || (before.under_replicated == 0 && under_replicated > 0);
        if has_begun && is_active {
            tracing::warn!(
                "{} partitions have replicas that are not in sync, and {at_min_isr} of them cannot tolerate another failure. \
                 `quorate explain partitions` shows which brokers are missing",
                at_min_isr + under_replicated
            );
        }
        if refused > 0 && is_active {
            let more = if refused > names.len() { ", ..." } else { "" };
            tracing::warn!(
                "{refused} partitions have fewer replicas in sync than min.insync.replicas, so producers with acks=all are \
                 refused: {}{more}. `quorate explain partitions` shows which brokers are missing",
                names.join(", ")
            );
        }
    }

    /// Records leader changes of the quorum, until the process ends.
    pub async fn follow_leaders(self: Arc<HttpState>) {
        let mut views = self.views.clone();
        let mut last = None;
        while views.changed().await.is_ok() {
            let seen = views.borrow_and_update().as_ref().map(|it| it.node.status);
            let Some(status) = seen else { continue };
            let now = (status.leader, status.epoch);
            if last == Some(now) {
                continue;
            }
            last = Some(now);
            let what = match status.leader {
                Some(leader) => format!("{leader} leads epoch {}", status.epoch),
                None => format!("nobody is known to lead epoch {}", status.epoch),
            };
            self.history.add(wall_ms(), "controller", what);
        }
    }

    fn note_snapshot(&self) {
        let Some(view) = self.view() else { return };
        let offset = view.node.snapshot.offset;
        if self.snapshot_seen.0.load(Relaxed) != offset {
            self.found_snapshot(offset, wall_ms());
        }
    }
}

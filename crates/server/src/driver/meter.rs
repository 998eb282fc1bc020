//! Measures what the core thread does. It writes to atomics and one watch channel. It never waits, and the node's
//! decisions do not depend on it.

use super::slow_events::SlowEvents;
use crate::http::health;
use crate::telemetry::{EventKind, Telemetry, since_start};
use quorate_base::{Epoch, NodeId, Now, Offset, Time};
use quorate_node::{Event, LogAppend, Node, QuorumView};
use quorate_protocol::ApiKey;
use quorate_raft::ReplicaStatus;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::watch;

/// How often the view is updated if nothing changes. This is also the core thread's longest sleep.
pub const VIEW_INTERVAL: Duration = Duration::from_millis(500);
/// If a sync of the log takes longer than this, the disk counts as hanging, and a leader resigns.
pub const DISK_HANGS: Duration = Duration::from_secs(10);
/// Maximum number of appends in flight that are timed. The newest ones beyond that are not timed.
const TIMED_MAX: usize = 4096;
/// How often the log repeats that the quorum lacks this node's vote.
const MISSING_VOTE_AGAIN: Duration = Duration::from_secs(60);

/// The node's state when the core thread last published it.
#[derive(Clone, Debug)]
pub struct CoreView {
    /// When it was published.
    pub at: Now,
    pub node: QuorumView,
    /// Time since each broker's last heartbeat, on the active controller.
    pub broker_silences: Vec<(NodeId, Duration)>,
    /// When the image last contained all records known to be committed; `None` if it has not caught up yet.
    pub caught_up: Option<Time>,
    /// Since when the oldest unsynced append has been waiting.
    pub unsynced_since: Option<Time>,
}

/// Times one event in the core thread.
pub struct EventTimer {
    kind: EventKind,
    api: Option<ApiKey>,
    waited: Duration,
    at: Time,
}

/// The measurements of the core thread.
pub struct Meter {
    telemetry: Arc<Telemetry>,
    views: watch::Sender<Option<Arc<CoreView>>>,
    finished: Time,
    viewed: Option<Time>,
    shown: Shown,
    progress: Progress,
    unsynced: VecDeque<(Offset, Time)>,
    last_sync: Time,
    uncommitted: VecDeque<(Offset, Time)>,
    election_since: Option<Time>,
    leaderless_since: Option<Time>,
    leader: Option<(NodeId, Epoch)>,
    slow_events: SlowEvents,
    /// When this node last resigned because of a hanging disk.
    gave_up: Option<Time>,
    missing_vote_logged: Option<Time>,
}

/// If one of these values changes, a new view is published at once.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Shown {
    role: &'static str,
    epoch: Epoch,
    leader: Option<NodeId>,
    active: bool,
}

impl Shown {
    fn of(node: &Node) -> Shown {
        let status = node.status();
        Shown {
            role: status.role,
            epoch: status.epoch,
            leader: status.leader,
            active: status.active,
        }
    }
}

impl Meter {
    /// Counts in `telemetry` and publishes the node's state in `views`.
    pub fn new(telemetry: Arc<Telemetry>, views: watch::Sender<Option<Arc<CoreView>>>) -> Meter {
        let finished = telemetry.clock.time();
        Meter {
            telemetry,
            views,
            finished,
            viewed: None,
            shown: Shown::default(),
            progress: Progress::default(),
            unsynced: VecDeque::new(),
            last_sync: finished,
            uncommitted: VecDeque::new(),
            election_since: None,
            leaderless_since: None,
            leader: None,
            slow_events: SlowEvents::default(),
            gave_up: None,
            missing_vote_logged: None,
        }
    }

    /// Call this regularly while the core thread waits for the disk. It shows that the thread is alive, and since when it has been
    /// waiting, so that the node is reported as not ready. It also shows a new role, because the wait may never end.
    pub fn still_waits(&mut self, since: Time, node: &Node) {
        let now = self.telemetry.clock.time();
        self.telemetry.core.beat(now);
        if Shown::of(node) != self.shown {
            self.show(node, now);
        }
        self.views.send_modify(|view| {
            if let Some(view) = view {
                Arc::make_mut(view).unsynced_since.get_or_insert(since);
            }
        });
    }

    /// What is wrong with the disk, if this node is the leader and another one may have a majority. Returns that
    /// at most once per [`DISK_HANGS`].
    pub fn disk_hangs(&mut self, now: Time, node: &Node) -> Option<String> {
        /// An active leader needs reads only for replicas that are behind, and the next leader may fare no better.
        const PAUSE_IF_ACTIVE: Duration = Duration::from_secs(60);
        let stalled = self.stalled(now);
        let hangs = stalled > DISK_HANGS;
        let cannot_read = self.telemetry.has_read_failed.swap(false, Relaxed)
            || self.telemetry.reads.longest(now) > DISK_HANGS;
        let pause = if !hangs && node.is_active() { PAUSE_IF_ACTIVE } else { DISK_HANGS };
        let again = self.gave_up.is_none_or(|at| now.since(at) > pause);
        if !(hangs || cannot_read) || !again || !node.raft().is_leader() {
            return None;
        }
        self.gave_up = Some(now);
        let quorum = node.quorum_view().quorum;
        let reachable = |it: &&ReplicaStatus| {
            it.last_fetch.is_some_and(|at| now.since(at.time) <= quorum.fetch_timeout)
        };
        let others = quorum.voters.iter().filter(reachable).count();
        // A voter that waits for a read of this disk looks silent, so one more may be there. Or this node still votes, if only
        // its reads hang. But if that voter is down, a slow leader is better than none: elections need this disk too.
        let may_be_there =
            stalled > DISK_HANGS * 2 || self.telemetry.reads.longest(now) > quorum.fetch_timeout;
        let one_more = usize::from(!hangs || quorum.voters.len() > 2 && may_be_there);
        let has_majority = others > 0 && others + one_more > quorum.voters.len() / 2;
        has_majority.then(|| match hangs {
            true => format!("the disk has not synced the log for {} s", DISK_HANGS.as_secs()),
            false => "reads of the log or of a snapshot hang, fail or take too long".to_owned(),
        })
    }

    /// How long the current sync has taken. An append may have waited for the one before it too.
    fn stalled(&self, now: Time) -> Duration {
        self.unsynced.front().map_or(Duration::ZERO, |(_, at)| now.since(self.last_sync.max(*at)))
    }

    /// Call this in every iteration of the core thread, even if there is nothing to do.
    pub fn loop_started(&mut self, now: Time, node: &Node) {
        let idle = now.since(self.finished);
        let nanos = u64::try_from(idle.as_nanos()).unwrap_or(u64::MAX);
        self.telemetry.core.idle_nanos.record(since_start(now), nanos);
        self.telemetry.core.beat(now);
        self.finished = now;
        self.show(node, now);
    }

    /// Call this before the node handles an event.
    pub fn event_started(&mut self, event: &Event, waited: Duration, now: Time) -> EventTimer {
        let core = &self.telemetry.core;
        match event {
            Event::Persisted { end } => {
                self.last_sync = now;
                for at in reached(&mut self.unsynced, end.offset) {
                    core.append.record(since_start(now), now.since(at));
                }
            }
            Event::SnapshotWritten { size_bytes, .. } => core.snapshot_written(now, *size_bytes),
            Event::SnapshotInstalled { .. } => core.snapshots_loaded.increment(),
            _ => {}
        }
        let api = match event {
            Event::Request { request, .. } => Some(request.api_key()),
            _ => None,
        };
        EventTimer { kind: EventKind::of(event), api, waited, at: now }
    }

    /// The node appends records.
    pub fn appended(&mut self, batch: &LogAppend, leads: bool) {
        let now = self.telemetry.clock.time();
        let records = u64::try_from(batch.end_offset - batch.base_offset).unwrap_or(0);
        let core = &self.telemetry.core;
        let rate = if leads { &core.appended_records } else { &core.fetched_records };
        rate.record(since_start(now), records);
        push(&mut self.unsynced, batch.end_offset, now);
        if leads {
            push(&mut self.uncommitted, batch.end_offset, now);
        }
    }

    /// The log was truncated.
    pub fn truncated(&mut self, to: Offset) {
        self.unsynced.retain(|(end, _)| *end <= to);
        self.uncommitted.retain(|(end, _)| *end <= to);
    }

    /// The node must stop.
    pub fn failed(&self) {
        self.telemetry.core.metadata_errors.increment();
    }

    /// The event and all actions that it caused are done.
    pub fn done(&mut self, taken: &EventTimer, node: &Node) {
        let now = self.telemetry.clock.time();
        let (uptime, took) = (since_start(now), now.since(taken.at));
        let core = &self.telemetry.core;
        core.events.increment();
        core.queue.record(uptime, taken.waited);
        core.step.record(uptime, took);
        core.queue_of(taken.kind).record(uptime, taken.waited);
        core.step_of(taken.kind).record(uptime, took);
        let name = taken.api.map_or(taken.kind.name(), ApiKey::name);
        if let Some(line) = self.slow_events.done(name, took) {
            tracing::warn!("slow: {line}");
        }
        if let Some(line) = self.slow_events.period(now) {
            tracing::debug!("{line}");
        }
        if let Some(api) = taken.api {
            let api = self.telemetry.requests.api(api);
            api.queue.record(uptime, taken.waited);
            api.local.record(uptime, took);
        }
        if !self.uncommitted.is_empty()
            && let Some(high_watermark) = node.raft().high_watermark()
        {
            for at in reached(&mut self.uncommitted, high_watermark) {
                let took = now.since(at);
                core.commit.record(uptime, took);
                core.commit_micros.record(uptime, micros(took));
            }
        }
        self.finished = now;
        self.show(node, now);
    }

    /// Publishes a new view if the last one is old or wrong.
    fn show(&mut self, node: &Node, now: Time) {
        let shown = Shown::of(node);
        let changed = shown != self.shown;
        if changed {
            self.shown = shown;
            self.note_election(now);
        }
        if !changed && self.viewed.is_some_and(|at| now.since(at) < VIEW_INTERVAL) {
            return;
        }
        self.viewed = Some(now);
        let view = node.quorum_view();
        self.note_progress(&view, now);
        self.log_missing_vote(&view, now);
        self.views.send_replace(Some(Arc::new(CoreView {
            at: Now { time: now, ..self.telemetry.clock.now() },
            node: view,
            broker_silences: node.time_since_heartbeat(now),
            caught_up: self.progress.caught_up,
            unsynced_since: self.unsynced.front().map(|(_, since)| *since),
        })));
    }

    /// Warns while the quorum lists this node as a voter, but it is only an observer.
    fn log_missing_vote(&mut self, view: &QuorumView, now: Time) {
        let Some(missing) = &view.quorum.missing_vote else {
            if self.missing_vote_logged.take().is_some() {
                tracing::info!("the quorum no longer lacks this node's vote");
            }
            return;
        };
        if self.missing_vote_logged.is_none_or(|at| now.since(at) >= MISSING_VOTE_AGAIN) {
            self.missing_vote_logged = Some(now);
            tracing::warn!("not ready: {}", health::missing_vote(missing));
        }
    }

    fn note_election(&mut self, now: Time) {
        let core = &self.telemetry.core;
        if matches!(self.shown.role, "prospective" | "candidate") {
            self.election_since.get_or_insert(now);
        } else if self.shown.leader.is_some()
            && let Some(since) = self.election_since.take()
        {
            core.election_micros.record(since_start(now), micros(now.since(since)));
        }
        // A voter that starts an election still shows the leader that it lost.
        if self.shown.leader.is_none() || matches!(self.shown.role, "prospective" | "candidate") {
            self.leaderless_since.get_or_insert(now);
        } else if let Some(since) = self.leaderless_since.take() {
            core.leaderless.record(since_start(now), now.since(since));
        }
        if self.shown.role != "leader" {
            self.uncommitted.clear();
        }
        let leader = self.shown.leader.map(|id| (id, self.shown.epoch));
        if leader.is_some() && leader != self.leader {
            self.leader = leader;
            core.new_leaders.increment();
        }
    }

    /// Records how far the image is behind the offset that is known to be committed.
    fn note_progress(&mut self, view: &QuorumView, now: Time) {
        let following = view.quorum.following;
        let theirs = following.and_then(|it| it.leader_high_watermark);
        let downloading = following.is_some_and(|it| it.download.is_some());
        // A follower's own high watermark is never above the end of its log. So the leader's is used.
        let unknown = downloading || (following.is_some() && theirs.is_none());
        let target = view.status.high_watermark.max(theirs).filter(|_| !unknown);
        self.progress.note(view.status.applied, target, now);
    }
}

/// Tracks when the image last contained all committed records.
#[derive(Debug, Default)]
struct Progress {
    caught_up: Option<Time>,
    target: Option<(Offset, Time)>,
}

impl Progress {
    /// The image now ends at `applied`, and records up to `target` are known to be committed. Under load there are
    /// always newer records. So this records when the image reaches an earlier target.
    fn note(&mut self, applied: Offset, target: Option<Offset>, now: Time) {
        if target.is_some_and(|target| applied >= target) {
            self.caught_up = Some(now);
        } else if let Some((before, at)) = self.target
            && applied >= before
        {
            self.caught_up = self.caught_up.max(Some(at));
        }
        self.target = target.map(|offset| (offset, now));
    }
}

fn push(queue: &mut VecDeque<(Offset, Time)>, end: Offset, now: Time) {
    if queue.len() < TIMED_MAX {
        queue.push_back((end, now));
    }
}

/// Removes the entries that end at or before `offset`.
fn reached(queue: &mut VecDeque<(Offset, Time)>, offset: Offset) -> impl Iterator<Item = Time> {
    std::iter::from_fn(move || queue.pop_front_if(|(end, _)| *end <= offset).map(|(_, at)| at))
}

fn micros(took: Duration) -> u64 {
    u64::try_from(took.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_judged_by_what_was_known_before() {
        let at = Time::from_millis;
        let mut progress = Progress::default();
        progress.note(0, None, at(0));
        assert_eq!(progress.caught_up, None);
        // A long log: the node has not caught up until it reaches the first target.
        progress.note(10, Some(1000), at(500));
        progress.note(900, Some(1500), at(1000));
        assert_eq!(progress.caught_up, None);
        progress.note(1500, Some(2000), at(1500));
        assert_eq!(progress.caught_up, Some(at(1000)));
        progress.note(2000, Some(2000), at(2000));
        assert_eq!(progress.caught_up, Some(at(2000)));
        // Stuck: the last time at which it was caught up does not change.
        progress.note(2000, Some(2500), at(2500));
        progress.note(2000, Some(2600), at(3000));
        assert_eq!(progress.caught_up, Some(at(2000)));
    }

    #[test]
    fn appends_are_timed_once_and_in_order() {
        let mut queue = VecDeque::new();
        for (end, millis) in [(5, 1), (7, 2), (9, 3)] {
            push(&mut queue, end, Time::from_millis(millis));
        }
        assert_eq!(reached(&mut queue, 4).count(), 0);
        let times: Vec<Time> = reached(&mut queue, 8).collect();
        assert_eq!(times, [Time::from_millis(1), Time::from_millis(2)]);
        assert_eq!(reached(&mut queue, 9).count(), 1);
        for end in 0..2 * TIMED_MAX {
            push(&mut queue, end as Offset, Time::ZERO);
        }
        assert_eq!(queue.len(), TIMED_MAX);
    }
}

//! A broker that has partitions begins with current metadata, even if its own log is empty or old.
//!
//! Kafka's broker counts as caught up at the end of whatever it has fetched so far. With an older snapshot, or a part of the log, it
//! would set aside the folders of later partitions, lead them empty, and delete records by an earlier retention. So if it needs a
//! snapshot, its fetch waits until the leader has written one with all that was committed before. If it needs records, only a response
//! that reaches the high watermark tells it that value.
//!
//! A broker whose log has diverged may also have a snapshot of the lost part. It would start from that, wherever its log ends. So
//! after the truncation it gets a current snapshot too, which replaces its own.

use crate::RequestId;
use crate::action::{Action, LogLevel};
use crate::node::Node;
use quorate_base::{Incident, NodeId, Now, Offset, OffsetAndEpoch, ReplicaKey, Time};
use quorate_controller::RequestContext;
use quorate_protocol::messages::FetchRequest;
use quorate_protocol::messages::fetch_request::FetchPartition;
use quorate_protocol::messages::fetch_response::PartitionData;
use quorate_raft::FetchPosition;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A snapshot that hangs must not keep a broker down. Kafka's broker gives up its start after a minute.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// How long a snapshot stays good enough for a broker that repeats its first fetch. A later one may be from its next start.
const REPEAT_WITHIN: Duration = Duration::from_secs(20);
/// The time between two such snapshots. Otherwise one client could fill the disk with them.
const PAUSE: Duration = Duration::from_secs(5);
/// A voter that waits gets an empty response this often. Otherwise it would start an election.
const VOTER_WAIT: Duration = Duration::from_millis(200);
/// The most brokers whose divergence is remembered. A client can name any id.
const DIVERGED_MAX: usize = 1024;

/// The brokers that are starting, and their fetches that wait.
#[derive(Debug, Default)]
pub(crate) struct FirstFetches {
    held: BTreeMap<RequestId, Held>,
    brokers: BTreeMap<NodeId, Wanted>,
    next_snapshot_at: Option<Time>,
    /// The fetches of starting brokers that raft has got in this step.
    starting: BTreeSet<RequestId>,
    /// The brokers that this leader has told to truncate, until they have a record of its epoch.
    diverged: BTreeSet<ReplicaKey>,
}

#[derive(Debug)]
struct Held {
    context: RequestContext,
    fetch: FetchRequest,
    /// Raft would send a snapshot or the whole log. Otherwise it waits only because its log has diverged.
    lacks_log: bool,
    /// When it gets an empty response, if it is a voter's.
    voter_waits_until: Option<Time>,
}

/// Who fetches, and from where.
#[derive(Clone, Copy)]
struct Fetcher {
    key: ReplicaKey,
    end: OffsetAndEpoch,
    /// What raft would send, if the broker may have published no metadata yet. `None` if it runs.
    starts_at: Option<FetchPosition>,
    /// It may get a snapshot although the log has its records. A running broker that loads one keeps leading the replicas that were
    /// moved away. So one before Kafka 4.1, which may only be fenced, gets it only after a recovery.
    may_skip_log: bool,
}

impl Fetcher {
    fn diverges(self) -> bool {
        matches!(self.starts_at, Some(FetchPosition::Diverging(_)))
    }
}

#[derive(Clone, Copy, Debug)]
struct Wanted {
    /// The offset that a snapshot has to reach. `None` once the broker gets what there is.
    snapshot_end: Option<Offset>,
    /// When that state ends.
    until: Time,
    /// See [`Held::lacks_log`].
    lacks_log: bool,
}

impl FirstFetches {
    pub(crate) fn cancel(&mut self, token: RequestId) {
        self.held.remove(&token);
    }

    /// Takes the high watermark out of a response to a starting broker, unless its records reach it. The end of records that still
    /// have to be read from the disk is not known. A fetch that raft has parked was at the end of the log.
    pub(crate) fn hide_early_high_watermark(
        &mut self,
        token: RequestId,
        records_end: Option<Offset>,
        response: &mut PartitionData,
    ) {
        let is_starting = self.starting.remove(&token);
        if is_starting && records_end.is_none_or(|it| it < response.high_watermark) {
            response.high_watermark = -1;
        }
    }

    /// No broker waits for another attempt.
    pub(crate) fn snapshot_failed(&mut self, now: Time) {
        self.brokers
            .values_mut()
            .filter(|it| it.snapshot_end.is_some())
            .for_each(|it| it.until = now);
    }

    /// Whether a broker waits for a snapshot that may be written now.
    pub(crate) fn wants_snapshot(&self, now: Time) -> bool {
        self.first_deadline().is_some() && self.next_snapshot_at.is_none_or(|it| it <= now)
    }

    pub(crate) fn snapshot_begins(&mut self, now: Time) {
        self.next_snapshot_at = Some(now + PAUSE);
    }

    pub(crate) fn next_timeout(&self) -> Option<(Time, &'static str)> {
        let first = self.first_deadline()?;
        let others =
            self.held.values().filter_map(|it| it.voter_waits_until).chain(self.next_snapshot_at);
        Some((others.fold(first, Time::min), "a snapshot for an empty broker"))
    }

    fn first_deadline(&self) -> Option<Time> {
        self.brokers.values().filter(|it| it.snapshot_end.is_some()).map(|it| it.until).min()
    }

    /// Ends the waits that are over. `written` is the end of the newest snapshot.
    fn update(&mut self, now: Time, written: Offset, out: &mut Vec<Action>) {
        self.next_snapshot_at.take_if(|it| *it <= now);
        self.brokers.retain(|_, it| it.snapshot_end.is_some() || now < it.until);
        for (id, wanted) in &mut self.brokers {
            let Some(end) = wanted.snapshot_end else { continue };
            if end > written && now < wanted.until {
                continue;
            }
            *wanted = Wanted { snapshot_end: None, until: now + REPEAT_WITHIN, ..*wanted };
            if end > written && !wanted.lacks_log {
                let message = format!(
                    "broker {id} has truncated its metadata log, and no current snapshot could be written for it. If the quorum was \
                     recovered or runs on old copies, stop that broker, move its __cluster_metadata-0 away, and run \
                     `quorate check-broker` before you start it. After old copies, also see \"Old copies of disks were put back\" in \
                     docs/guide/recover.md"
                );
                out.push(Action::Log { level: LogLevel::Warn, message });
            } else if end > written {
                let message = format!(
                    "broker {id} needs a snapshot, and no current one could be written for it. It may set aside the folders \
                     of recent partitions as *-stray. If its log directories have such folders, stop it and run `quorate check-broker`"
                );
                out.push(Action::Log {
                    level: LogLevel::Incident(Incident::OldSnapshotSent),
                    message,
                });
            }
        }
    }
}

impl Node {
    /// Keeps a fetch that may have to wait for a snapshot. Returns any other.
    pub(crate) fn hold_first_fetch(
        &mut self,
        now: Time,
        token: RequestId,
        context: &RequestContext,
        fetch: FetchRequest,
    ) -> Option<FetchRequest> {
        let Some(fetcher) = self.fetcher(&fetch) else { return Some(fetch) };
        let gets_snapshot = matches!(fetcher.starts_at, Some(FetchPosition::Snapshot(_)));
        let lacks_log = fetcher.end.offset == 0 || gets_snapshot;
        let is_voter = self.raft.names_voter(&fetch);
        self.note_divergence(fetcher);
        if !lacks_log && !self.has_truncated(fetcher) {
            // Another process may have the same id. Its fetches must not make a waiting one begin again.
            let (id, brokers) = (fetcher.key.id, &mut self.first_fetches.brokers);
            if brokers.get(&id).is_some_and(|it| it.snapshot_end.is_none()) {
                brokers.remove(&id);
            }
            return Some(fetch);
        }
        let voter_waits_until = is_voter.then_some(now + VOTER_WAIT);
        let held = Held { context: context.clone(), fetch, lacks_log, voter_waits_until };
        if !self.needs_current_snapshot(&held) {
            return Some(held.fetch);
        }
        self.first_fetches.held.insert(token, held);
        None
    }

    fn note_divergence(&mut self, fetcher: Fetcher) {
        let FirstFetches { diverged, brokers, .. } = &mut self.first_fetches;
        if !fetcher.may_skip_log || fetcher.end.epoch == self.raft.epoch() {
            diverged.remove(&fetcher.key);
        } else if fetcher.diverges() && diverged.len().max(brokers.len()) < DIVERGED_MAX {
            diverged.insert(fetcher.key);
        }
    }

    /// Whether a starting broker has removed what diverged. One that runs must get the divergence, which makes it exit.
    fn has_truncated(&self, fetcher: Fetcher) -> bool {
        fetcher.may_skip_log
            && !fetcher.diverges()
            && self.first_fetches.diverged.contains(&fetcher.key)
    }

    fn needs_current_snapshot(&self, held: &Held) -> bool {
        let Some(fetcher) = self.fetcher(&held.fetch) else { return false };
        // The leader may need a voter to become active.
        let may_wait = held.voter_waits_until.is_none() || self.is_active();
        held.lacks_log && may_wait && self.may_have_partitions(&held.fetch)
            || self.has_truncated(fetcher)
    }

    /// Prepares the fetch that raft gets next, if it is a starting broker's.
    pub(crate) fn prepare_first_fetch(&mut self, token: RequestId, fetch: &mut FetchRequest) {
        let Some(fetcher) = self.fetcher(fetch).filter(|it| it.starts_at.is_some()) else { return };
        if self.may_have_partitions(fetch) {
            self.first_fetches.starting.insert(token);
        }
        // A broker takes only a snapshot that is later than its log.
        if self.has_truncated(fetcher) && self.snapshots.last.epoch == self.raft.epoch() {
            let at = &mut fetch.topics[0].partitions[0];
            (at.fetch_offset, at.last_fetched_epoch) = (0, 0);
        }
    }

    /// Who fetches, and where its log ends. `None` if the fetch is anonymous, or if raft will refuse it.
    pub(crate) fn fetch_for_this_leader<'a>(
        &self,
        fetch: &'a FetchRequest,
    ) -> Option<(ReplicaKey, OffsetAndEpoch, &'a FetchPartition)> {
        let (id, own_cluster) = (fetch.fetching_replica(), &self.config.raft.cluster_id);
        let is_ours = fetch.cluster_id.as_ref().is_none_or(|it| it.as_str() == own_cluster);
        let at = fetch.topics.first()?.partitions.first()?;
        let is_valid = id.0 >= 0 && at.fetch_offset >= 0 && at.last_fetched_epoch >= 0;
        let is_for_leader = self.raft.is_leader() && at.current_leader_epoch == self.raft.epoch();
        let directory_id = Some(at.replica_directory_id).filter(|it| !it.is_zero());
        let end = OffsetAndEpoch { offset: at.fetch_offset, epoch: at.last_fetched_epoch };
        (is_ours && is_valid && is_for_leader).then_some((ReplicaKey { id, directory_id }, end, at))
    }

    fn fetcher(&self, fetch: &FetchRequest) -> Option<Fetcher> {
        let (key, end, at) = self.fetch_for_this_leader(fetch)?;
        let is_starting = self.is_starting(key.id, at);
        let starts_at = is_starting.then(|| self.raft.fetch_position(Some(key), end));
        let may_skip_log = !self.raft.names_voter(fetch)
            && (at.high_watermark < 0 || is_starting && self.raft.was_recovered_since(end.epoch));
        Some(Fetcher { key, end, starts_at, may_skip_log })
    }

    /// Whether a broker may have published no metadata yet. Those before Kafka 4.1 do not send their high watermark, which then reads as
    /// the highest offset. Only the active controller knows whether such a broker is fenced.
    fn is_starting(&self, id: NodeId, at: &FetchPartition) -> bool {
        let is_fenced = || self.committed().cluster.broker(id).is_none_or(|it| it.fenced);
        at.high_watermark < 0
            || at.high_watermark == Offset::MAX && (!self.is_active() || is_fenced())
    }

    /// Whether the fetching replica may be a broker with partitions. That includes Kafka's voter with both roles. A leader that has just
    /// started knows the partitions only after its replay. It holds no unknown replica before its first commit, which may need that one.
    fn may_have_partitions(&self, fetch: &FetchRequest) -> bool {
        let is_replaying = || {
            self.raft.voters().len() == 1
                || self.high_watermark.is_some_and(|it| it > self.applied.end)
        };
        self.committed().topics.count_on_broker(fetch.fetching_replica()) > 0
            || !self.is_active() && is_replaying() && !self.raft.names_voter(fetch)
    }

    /// Passes the fetches to raft that need not wait any more. True if there was one.
    pub(crate) fn release_first_fetches(&mut self, now: Now, out: &mut Vec<Action>) -> bool {
        let (is_active, written) = (self.is_active(), self.snapshots.last.offset);
        let all = &mut self.first_fetches;
        all.starting.clear();
        if !is_active {
            all.brokers.clear();
        }
        if !self.raft.is_leader() {
            all.diverged.clear();
        }
        all.update(now.time, written, out);
        let snapshot_end = Some(self.applied.end).filter(|it| *it > written);
        let mut held = std::mem::take(&mut all.held);
        let is_free = |_: &_, it: &mut Held| {
            if !self.needs_current_snapshot(it) {
                return true;
            }
            let (id, brokers) = (it.fetch.fetching_replica(), &mut self.first_fetches.brokers);
            let wanted =
                Wanted { snapshot_end, until: now.time + WAIT_MAX, lacks_log: it.lacks_log };
            is_active && brokers.entry(id).or_insert(wanted).snapshot_end.is_none()
        };
        let free = Vec::from_iter(held.extract_if(.., is_free));
        for (token, Held { context, .. }) in
            held.extract_if(.., |_, it| it.voter_waits_until.is_some_and(|it| it <= now.time))
        {
            let response =
                self.raft.empty_fetch_response(&context.listener, context.api_version).into();
            out.push(Action::Respond { token, response });
        }
        self.first_fetches.held = held;
        let has_released = !free.is_empty();
        for (token, Held { context, fetch, .. }) in free {
            self.pass_to_raft(now, token, context, fetch.into());
        }
        has_released
    }
}

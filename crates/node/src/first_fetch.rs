//! A broker that has partitions begins with current metadata, even if its own log is empty or old.
//!
//! Kafka's broker counts as caught up at the end of whatever it has fetched so far. With an older snapshot, or a part of the log, it
//! would set aside the folders of later partitions, lead them empty, and delete records by an earlier retention. So if it needs a
//! snapshot, its fetch waits until the leader has written one with all that was committed before. If it needs records, only a response
//! that reaches the high watermark tells it that value.

use crate::RequestId;
use crate::action::{Action, LogLevel};
use crate::node::Node;
use quorate_base::{Incident, NodeId, Now, Offset, OffsetAndEpoch, Time};
use quorate_controller::RequestContext;
use quorate_protocol::messages::FetchRequest;
use quorate_protocol::messages::fetch_request::FetchPartition;
use quorate_protocol::messages::fetch_response::PartitionData;
use std::collections::BTreeMap;
use std::time::Duration;

/// A snapshot that hangs must not keep a broker down. Kafka's broker gives up its start after a minute.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// How long a snapshot stays good enough for a broker that repeats its first fetch. A later one may be from its next start.
const REPEAT_WITHIN: Duration = Duration::from_secs(20);
/// The time between two such snapshots. Otherwise one client could fill the disk with them.
const PAUSE: Duration = Duration::from_secs(5);

/// The brokers that are starting, and their fetches that wait.
#[derive(Debug, Default)]
pub(crate) struct FirstFetches {
    held: BTreeMap<RequestId, (RequestContext, FetchRequest)>,
    brokers: BTreeMap<NodeId, Wanted>,
    next_snapshot_at: Option<Time>,
    /// The fetch that raft handles in this step, if it is a starting broker's.
    starting: Option<RequestId>,
}

#[derive(Clone, Copy, Debug)]
struct Wanted {
    /// The offset that a snapshot has to reach. `None` once the broker gets what there is.
    snapshot_end: Option<Offset>,
    /// When that state ends.
    until: Time,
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
        let is_starting = self.starting.take_if(|it| *it == token).is_some();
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
        Some((first.min(self.next_snapshot_at.unwrap_or(first)), "a snapshot for an empty broker"))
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
            *wanted = Wanted { snapshot_end: None, until: now + REPEAT_WITHIN };
            if end > written {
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
        token: RequestId,
        context: &RequestContext,
        fetch: FetchRequest,
    ) -> Option<FetchRequest> {
        let (id, Some(at)) = (fetch.fetching_replica(), self.position(&fetch)) else {
            return Some(fetch);
        };
        let end = OffsetAndEpoch { offset: at.fetch_offset, epoch: at.last_fetched_epoch };
        let needs_snapshot =
            end.offset == 0 || self.is_starting(id, at) && self.raft.would_send_snapshot(end);
        if !needs_snapshot {
            // Another process may have the same id. Its fetches must not make a waiting one begin again.
            let brokers = &mut self.first_fetches.brokers;
            if brokers.get(&id).is_some_and(|it| it.snapshot_end.is_none()) {
                brokers.remove(&id);
            }
            return Some(fetch);
        }
        if !self.may_have_partitions(&fetch) {
            return Some(fetch);
        }
        self.first_fetches.held.insert(token, (context.clone(), fetch));
        None
    }

    /// Notes whether the fetch that raft gets next is a starting broker's.
    pub(crate) fn note_starting_broker(&mut self, token: RequestId, fetch: &FetchRequest) {
        let id = fetch.fetching_replica();
        let is_starting = self.position(fetch).is_some_and(|at| self.is_starting(id, at));
        self.first_fetches.starting =
            (is_starting && self.may_have_partitions(fetch)).then_some(token);
    }

    /// Where a replica fetches, unless raft will refuse that.
    fn position<'a>(&self, fetch: &'a FetchRequest) -> Option<&'a FetchPartition> {
        let own_cluster = &self.config.raft.cluster_id;
        let is_ours = fetch.cluster_id.as_ref().is_none_or(|it| it.as_str() == own_cluster);
        let at = fetch.topics.first()?.partitions.first()?;
        let is_valid = at.fetch_offset >= 0 && at.last_fetched_epoch >= 0;
        (is_ours && is_valid && at.current_leader_epoch == self.raft.epoch()).then_some(at)
    }

    /// Whether a broker may have published no metadata yet. Those before Kafka 4.1 do not send their high watermark, which then reads as
    /// the highest offset. Only the active controller knows whether such a broker is fenced.
    fn is_starting(&self, id: NodeId, at: &FetchPartition) -> bool {
        let is_fenced = || self.committed().cluster.broker(id).is_none_or(|it| it.fenced);
        at.high_watermark < 0
            || at.high_watermark == Offset::MAX && (!self.is_active() || is_fenced())
    }

    /// Whether this node leads, and the fetching replica may be a broker with partitions. A leader that has just started knows that
    /// only after its replay. It holds no unknown replica before its first commit, which may need that one.
    fn may_have_partitions(&self, fetch: &FetchRequest) -> bool {
        let id = fetch.fetching_replica();
        let is_replaying = || {
            self.raft.voters().len() == 1
                || self.high_watermark.is_some_and(|it| it > self.applied.end)
        };
        self.raft.is_leader()
            && id.0 >= 0
            // Kafka's node with both roles keeps a voter's id when it loses the disk with its metadata, but not its directory.
            && !self.raft.names_voter(fetch)
            && (self.committed().topics.count_on_broker(id) > 0
                || !self.is_active() && is_replaying())
    }

    /// Passes the fetches to raft that need not wait any more. True if there was one.
    pub(crate) fn release_first_fetches(&mut self, now: Now, out: &mut Vec<Action>) -> bool {
        let mut all = std::mem::take(&mut self.first_fetches);
        if !self.is_active() {
            all.brokers.clear();
        }
        let written = self.snapshots.last.offset;
        all.update(now.time, written, out);
        let must_wait = |fetch: &FetchRequest, brokers: &mut BTreeMap<NodeId, Wanted>| {
            let id = fetch.fetching_replica();
            let snapshot_end = Some(self.applied.end).filter(|it| *it > written);
            let wanted = Wanted { snapshot_end, until: now.time + WAIT_MAX };
            self.may_have_partitions(fetch)
                && (!self.is_active() || brokers.entry(id).or_insert(wanted).snapshot_end.is_some())
        };
        let free = all.held.extract_if(.., |_, it| !must_wait(&it.1, &mut all.brokers));
        let free = Vec::from_iter(free);
        self.first_fetches = all;
        let has_released = !free.is_empty();
        for (token, (context, fetch)) in free {
            self.pass_to_raft(now, token, context, fetch.into());
        }
        has_released
    }
}

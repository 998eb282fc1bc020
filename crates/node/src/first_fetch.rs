//! A broker that has partitions, but no metadata log, begins with a current snapshot.
//!
//! Kafka's broker counts as caught up at the end of whatever it has fetched so far. With an older snapshot, or a part of the log, it
//! would set aside the folders of later partitions, lead them empty, and delete records by an earlier retention. So its first fetch
//! waits until the leader has written a snapshot with all that was committed before.

use crate::RequestId;
use crate::action::{Action, LogLevel};
use crate::node::Node;
use quorate_base::{NodeId, Now, Offset, Time};
use quorate_controller::RequestContext;
use quorate_protocol::messages::FetchRequest;
use std::collections::BTreeMap;
use std::time::Duration;

/// A snapshot that hangs must not keep a broker down for good.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The time between two such snapshots. Otherwise one client could fill the disk with them.
const PAUSE: Duration = Duration::from_secs(5);

/// The brokers that have fetched from offset 0 in this leader's term, and not from a later one since.
#[derive(Debug, Default)]
pub(crate) struct FirstFetches {
    brokers: BTreeMap<NodeId, Wanted>,
    held: BTreeMap<RequestId, (RequestContext, FetchRequest)>,
    next_snapshot_at: Option<Time>,
}

#[derive(Clone, Copy, Debug)]
enum Wanted {
    /// A snapshot that reaches `end`, which only the active controller knows.
    Snapshot { end: Option<Offset>, until: Time },
    /// The broker gets what there is.
    Nothing,
}

impl FirstFetches {
    pub(crate) fn cancel(&mut self, token: RequestId) {
        self.held.remove(&token);
    }

    /// No broker waits for another attempt.
    pub(crate) fn snapshot_failed(&mut self, now: Time) {
        for wanted in self.brokers.values_mut() {
            if let Wanted::Snapshot { until, .. } = wanted {
                *until = now;
            }
        }
    }

    /// Whether a broker waits for a snapshot that may be written now.
    pub(crate) fn wants_snapshot(&self, now: Time) -> bool {
        self.brokers.values().any(|it| matches!(it, Wanted::Snapshot { end: Some(_), .. }))
            && self.next_snapshot_at.is_none_or(|it| it <= now)
    }

    pub(crate) fn snapshot_begins(&mut self, now: Time) {
        self.next_snapshot_at = Some(now + PAUSE);
    }

    pub(crate) fn next_timeout(&self) -> Option<(Time, &'static str)> {
        let end = |it: &Wanted| match it {
            Wanted::Snapshot { until, .. } => Some(*until),
            Wanted::Nothing => None,
        };
        let first = self.brokers.values().filter_map(end).min()?;
        Some((first.min(self.next_snapshot_at.unwrap_or(first)), "a snapshot for an empty broker"))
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
        let id = fetch.fetching_replica();
        if fetch.topics.iter().flat_map(|it| &it.partitions).any(|it| it.fetch_offset != 0) {
            self.first_fetches.brokers.remove(&id);
            return Some(fetch);
        }
        if !self.raft.is_leader()
            || self.raft.voters().get(id).is_some()
            || fetch
                .cluster_id
                .as_ref()
                .is_some_and(|it| it.as_str() != self.config.raft.cluster_id)
            || self.committed().topics.count_on_broker(id) == 0
        {
            return Some(fetch);
        }
        let wanted = Wanted::Snapshot { end: None, until: now + WAIT_MAX };
        self.first_fetches.brokers.entry(id).or_insert(wanted);
        self.first_fetches.held.insert(token, (context.clone(), fetch));
        None
    }

    /// Passes the fetches to raft that need not wait any more. True if there was one.
    pub(crate) fn release_first_fetches(&mut self, now: Now, out: &mut Vec<Action>) -> bool {
        let (applied, written) =
            (self.is_active().then_some(self.applied.end), self.snapshots.last);
        let all = &mut self.first_fetches;
        all.next_snapshot_at.take_if(|it| *it <= now.time);
        if !self.raft.is_leader() {
            all.brokers.clear();
        }
        for (id, wanted) in &mut all.brokers {
            let Wanted::Snapshot { end, until } = wanted else { continue };
            *end = end.or(applied);
            if end.is_some_and(|it| it <= written.offset) {
                *wanted = Wanted::Nothing;
            } else if *until <= now.time {
                *wanted = Wanted::Nothing;
                let message = format!(
                    "broker {id} has no metadata log, and no current snapshot could be written for it. It may set aside the folders \
                     of recent partitions as *-stray. Look for those before it leads them"
                );
                out.push(Action::Log { level: LogLevel::Warn, message });
            }
        }
        let is_waiting = |id| matches!(all.brokers.get(&id), Some(Wanted::Snapshot { .. }));
        let free =
            Vec::from_iter(all.held.extract_if(.., |_, it| !is_waiting(it.1.fetching_replica())));
        let has_released = !free.is_empty();
        for (token, (context, fetch)) in free {
            self.pass_to_raft(now, token, context, fetch.into());
        }
        has_released
    }
}

//! Large batches on slow networks. A batch cannot be split, and a follower sends no fetch while it receives one. If that took
//! longer than the timeouts, the leader would be replaced, and the client would send the same request to the next one.
//!
//! The leader calls each voter that does not fetch, and a Quorate voter responds that it is still receiving. For Kafka's voters, the leader
//! estimates the time from the size of its own last batches.

use crate::RpcId;
use crate::handler::{AsFollower, AsLeader};
use crate::raft::Raft;
use crate::role::RoleState;
use bytes::Bytes;
use quorate_base::{NodeId, Offset, Time};
use quorate_protocol::UnknownTags;
use quorate_protocol::own_tags::RECEIVING;
use std::collections::VecDeque;
use std::time::Duration;

/// How long that counts while the voter's log does not grow. A server gives up a response after 30 s and starts again. By then,
/// a leader whose own link is too slow must have resigned.
const RECEIVING_MAX: Duration = Duration::from_secs(20);

/// Smaller batches need no more time than any other response to a fetch.
const LARGE_BATCH_BYTES: usize = 1024 * 1024;
/// How long the leader waits for each megabyte. Its link is shared by all controllers and brokers.
const TIME_PER_MEGABYTE: Duration = Duration::from_secs(2);

/// How many large batches the leader remembers.
const BATCHES_MAX: usize = 64;

/// The last large batches of a leader: where each begins, and its size in megabytes.
#[derive(Clone, Debug, Default)]
pub(crate) struct LargeBatches(VecDeque<(Offset, usize)>);

impl LargeBatches {
    /// Remembers a batch, if it is large.
    pub(crate) fn add(&mut self, base_offset: Offset, bytes: usize) {
        if bytes >= LARGE_BATCH_BYTES {
            self.0.push_back((base_offset, bytes / LARGE_BATCH_BYTES));
            self.0.drain(..self.0.len().saturating_sub(BATCHES_MAX));
        }
    }

    /// The extra time for a response that begins at `offset`, if it needs any. It has one batch even if that exceeds `max_bytes`.
    pub(crate) fn time_for(&self, offset: Offset, max_bytes: usize) -> Option<Duration> {
        let mut sizes = self.0.iter().filter(|(base, _)| *base >= offset).map(|(_, it)| *it);
        let first = sizes.next()?;
        let megabytes =
            (first + sizes.sum::<usize>()).min(max_bytes / LARGE_BATCH_BYTES).max(first);
        Some(TIME_PER_MEGABYTE * u32::try_from(megabytes).ok()?)
    }
}

impl Raft {
    /// Adds to the tagged fields of an accepted BeginQuorumEpoch. They are empty if the leader is Kafka's.
    pub(crate) fn add_receiving(&self, now: Time, mut tags: UnknownTags) -> UnknownTags {
        let is_receiving = matches!(&self.role, RoleState::Follower(it) if now < it.receives_until);
        if is_receiving && !tags.is_empty() {
            tags.insert(RECEIVING, Bytes::new());
        }
        tags
    }
}

impl AsFollower<'_> {
    /// A peer whose response is arriving is alive.
    pub(crate) fn response_is_arriving(&mut self, now: Time, rpc: RpcId) {
        let (timeout, deadline) = (self.config.request_timeout, now + self.config.fetch_timeout);
        let Some(call) = self.peers_mut().note_progress(rpc, now, timeout) else {
            return;
        };
        let sender = call.to.node;
        if let Some(state) = self.state_mut().filter(|it| sender == Some(it.leader)) {
            state.fetch_deadline = state.fetch_deadline.max(deadline);
            state.receives_until = deadline;
        }
    }
}

impl AsLeader<'_> {
    /// The leader sends large batches to a voter. It cannot see the progress of the transfer, so the voter counts as present for a while.
    pub(crate) fn allow_time_for_response(&mut self, now: Time, voter: NodeId, extra: Duration) {
        let until = now + self.config.fetch_timeout + extra;
        if let Some(progress) = self.state_mut().and_then(|it| it.voters.get_mut(&voter)) {
            progress.receives_until = progress.receives_until.max(until);
        }
    }

    /// A voter has accepted BeginQuorumEpoch at its own address. This acknowledges no record.
    pub(crate) fn note_receiving(&mut self, now: Time, voter: NodeId, response: &UnknownTags) {
        let progress = self.state_mut().and_then(|it| it.voters.get_mut(&voter));
        let is_receiving = response.iter().any(|(tag, _)| tag == RECEIVING);
        let Some(progress) = progress.filter(|_| is_receiving) else { return };
        progress.receives_since.take_if(|(_, end)| *end != progress.end);
        let (since, _) = *progress.receives_since.get_or_insert((now, progress.end));
        if now.since(since) < RECEIVING_MAX {
            // The next call shares the busy link.
            let extra = self.config.fetch_timeout;
            self.allow_time_for_response(now, voter, extra);
        }
    }

    /// When to look again, if voters that still receive a response complete the majority.
    pub(crate) fn majority_is_receiving(&self, now: Time) -> Option<Time> {
        let RoleState::Leader(state) = &self.role else { return None };
        let until = |id: NodeId| Some(state.voters.get(&id)?.receives_until).filter(|it| *it > now);
        let is_present =
            |id| id == self.config.node_id || state.fetched.contains(&id) || until(id).is_some();
        let first = state.voters.keys().filter_map(|id| until(*id)).min();
        first.filter(|_| self.is_majority(is_present))
    }
}

//! Large batches on slow networks. A batch cannot be split, and a follower sends no fetch while it receives one. If that took
//! longer than the timeouts, the leader would be replaced, and the client would send the same request to the next one.

use crate::RpcId;
use crate::handler::{AsFollower, AsLeader};
use quorate_base::Time;
use std::time::Duration;

/// Smaller batches need no more time than any other response to a fetch.
const LARGE_BATCH_BYTES: usize = 1024 * 1024;
/// How long the leader waits for each megabyte. Its link is shared by all controllers and brokers.
const TIME_PER_MEGABYTE: Duration = Duration::from_secs(2);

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
        }
    }
}

impl AsLeader<'_> {
    /// The leader cannot see how far a follower is with a batch, so it does not resign for a while.
    pub(crate) fn allow_time_for_batch(&mut self, now: Time, bytes: usize) {
        let megabytes = u32::try_from(bytes / LARGE_BATCH_BYTES).unwrap_or(u32::MAX);
        let at = now + self.config.fetch_timeout + TIME_PER_MEGABYTE * megabytes;
        if let Some(state) = self.state_mut().filter(|_| megabytes > 0) {
            state.check_quorum_at = state.check_quorum_at.max(at);
        }
    }
}

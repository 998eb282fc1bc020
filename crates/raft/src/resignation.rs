//! The leader has resigned: its successor starts an election at once.
//!
//! A leader that resigns sends EndQuorumEpoch. But any process that reaches the port can send one, and then each such request
//! would cause an election. So it has to show the pass that the leader gave this voter (`pass.rs`). Kafka's leaders send none.
//! Then it counts once the leader's own address confirms it: the leader refuses a fetch, or is gone. A leader that resigns
//! refuses the fetches that wait there at the same moment.

use crate::handler::AsFollower;
use crate::raft::Cx;
use quorate_base::{NodeId, Time};
use std::time::Duration;

/// The content of an EndQuorumEpoch request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Resignation {
    received: Time,
    /// This replica is the first of the successors.
    is_first: bool,
    /// How long this replica lets better successors go first.
    pause: Duration,
}

/// What a follower knows about the end of its leader's term.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct TermEnd {
    /// A request has claimed that the leader resigned.
    said: Option<Resignation>,
    /// The leader has refused the last request, did not respond, or has shown that it resigned.
    refused: bool,
}

impl AsFollower<'_> {
    /// A request claims that the leader of this epoch has resigned, and names its successors, best first.
    pub(crate) fn note_resignation(&mut self, cx: &mut Cx, leader: NodeId, successors: &[NodeId]) {
        let me = self.config.node_id;
        let place = successors.iter().position(|id| *id == me);
        let slot = self.config.retry_backoff.max(Duration::from_millis(20));
        let pause = match place {
            Some(0) => Duration::ZERO,
            Some(place) => slot * u32::try_from(place.min(32)).unwrap_or(32) + self.jitter(slot),
            None => self.config.election_timeout,
        };
        let pause = pause.min(self.config.election_backoff_max);
        if let Some(state) = self.state_mut()
            && state.leader == leader
        {
            let is_first = place == Some(0);
            state.term_end.said = Some(Resignation { received: cx.now.time, is_first, pause });
        }
        self.poll_resignation(cx);
    }

    /// A node has refused a request, is out of reach, or has shown that it does not lead any more.
    pub(crate) fn node_refused(&mut self, node: Option<NodeId>) {
        if let Some(state) = self.state_mut()
            && node == Some(state.leader)
        {
            state.term_end.refused = true;
        }
    }

    /// The leader has responded to a fetch that was sent at this time. Earlier claims that it has resigned are wrong. The
    /// response to an earlier fetch may be older than the resignation.
    pub(crate) fn leader_leads(&mut self, fetch_sent: Time) {
        if let Some(state) = self.state_mut() {
            let end = &mut state.term_end;
            end.refused = false;
            end.said = end.said.filter(|it| fetch_sent <= it.received);
        }
    }

    /// Prepares an election if the leader has confirmed that it resigned.
    pub(crate) fn poll_resignation(&mut self, cx: &mut Cx) {
        let may_stand = self.can_be_elected();
        let Some(state) = self.state_mut() else { return };
        if !state.term_end.refused {
            return;
        }
        let Some(resignation) = state.term_end.said.take() else { return };
        state.leader_resigned = true;
        state.start_election_at_once = resignation.is_first;
        state.has_fetched = false;
        if may_stand {
            let at = cx.now.time + resignation.pause;
            state.suspect_at = Some(state.suspect_at.map_or(at, |old| old.min(at)));
        }
        self.announce(cx);
    }
}

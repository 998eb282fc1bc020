//! A follower trusts a leader's log only at the address where it has compared it.
//!
//! A leader can have two addresses: one from the voter set, and one that it has reported. Two processes may lead there with the
//! same id in the same epoch, if one runs on a copy of the other's directory. Their records must not mix in one log.

use crate::handler::AsFollower;
use crate::log_comparison::LeaderLog;
use crate::mutant::mutated;
use crate::raft::Cx;
use crate::role::{Follower, RoleState};
use crate::{Action, PeerAddress};
use quorate_base::{NodeId, Offset};

/// A download stays at its address until this many calls in a row have failed. At the other one it has to begin again.
const DOWNLOAD_FAILURES_MAX: u32 = 3;

impl Follower {
    /// Drops all proof of the leader's identity. `end` is the end of this replica's log.
    fn compare_again(&mut self, end: Offset) {
        self.leader_log = LeaderLog::AgreesUntil(end);
        self.snapshot_offered = false;
        self.leader_is_known_voter = false;
        self.has_named_voters = false;
    }
}

impl AsFollower<'_> {
    /// Where the next request to the leader goes.
    pub(crate) fn address_to_call(&self, leader: NodeId) -> Option<PeerAddress> {
        let downloads = matches!(&self.role, RoleState::Follower(it) if it.download.is_some());
        let stays = |at: &&PeerAddress| {
            downloads
                && at.node == Some(leader)
                && self.peers.failures_in_a_row(at) < DOWNLOAD_FAILURES_MAX
        };
        self.called_address.as_ref().filter(stays).cloned().or_else(|| self.leader_address(leader))
    }

    /// Called before each request to the leader. If the last one went elsewhere, this replica forgets what it learned there.
    pub(crate) fn call_leader_at(&mut self, cx: &mut Cx, to: &PeerAddress) {
        if self.called_address.as_ref() == Some(to) {
            return;
        }
        let former = self.called_address_mut().replace(to.clone());
        let Some(former) = former.filter(|it| it.node == to.node) else { return };
        self.peers_mut().forget_calls_to(&former);
        self.forget_comparison(cx);
    }

    /// A node was unreachable. If it is the leader, its disk may be replaced before it returns, and it may then lead
    /// another quorum in the same epoch.
    pub(crate) fn was_out_of_reach(&mut self, node: Option<NodeId>) {
        if mutated!(self, TrustsReturnedLeader) {
            return;
        }
        self.compared_mut().take_if(|(leader, _)| Some(*leader) == node);
        let until = self.log.end().offset;
        let Some(state) = self.state_mut().filter(|it| Some(it.leader) == node) else { return };
        if state.download.is_some() {
            // The download continues, because each part names its snapshot. The comparison follows it.
            state.was_away = true;
        } else if state.leader_log == LeaderLog::Same {
            state.compare_again(until);
        } else {
            state.leader_is_known_voter = false;
        }
    }

    /// Another process may respond for the leader now. It has to show its log first.
    pub(crate) fn forget_comparison(&mut self, cx: &mut Cx) {
        *self.compared_mut() = None;
        let end = self.log.end().offset;
        let Some(state) = self.state_mut() else { return };
        state.compare_again(end);
        state.log_matches_leader = false;
        if let Some(download) = state.download.take() {
            cx.push(Action::DiscardSnapshot { id: download.id });
        }
    }
}

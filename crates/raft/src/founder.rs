//! A voter that has founded a quorum, and has no record of it yet.
//!
//! An empty log has nothing to compare, so a new disk copies whatever its leader has. But a *founder* has seen all its voters start
//! with empty logs, and it counts as a vote. Its quorum may have committed records without it. If it joined a wrong quorum, or elected
//! a backup, one lost disk would leave these records with a minority.
//!
//! A wrong address can lead any empty voter to a static quorum with the same cluster id and node ids. That log has no voter set, so
//! the node would keep its own voters, and could win their election. An initial voter of a dynamic quorum copies no such log.
//! A static voter waits until the leader knows its directory, or has called it. Another cluster's leader never calls it.
//!
//! But a new disk may need the log before it accepts any call, for a password or an ACL. So it copies after a while. It then neither
//! votes nor leads until a leader has called it.

use crate::handler::AsFollower;
use crate::log_comparison::LeaderLog;
use crate::mutant::mutated;
use crate::raft::{Cx, Raft};
use crate::role::{Follower, RoleState};
use crate::same_quorum::{named_voters, names_as_voter};
use crate::static_lists::majorities_meet;
use quorate_base::{NodeId, ReplicaKey, Time};
use quorate_protocol::batch::batches;
use quorate_protocol::control::{ControlRecord, control_records};
use quorate_protocol::messages::describe_quorum_response;
use quorate_protocol::messages::fetch_response::PartitionData;

impl Raft {
    pub(crate) fn is_empty_founder(&self) -> bool {
        !self.has_records_to_lose() && self.is_voter() && !self.is_recovering()
    }

    /// Whether `format` has made this replica a voter of a dynamic quorum, and it has no record yet.
    pub(crate) fn is_empty_initial_voter(&self) -> bool {
        !self.has_records_to_lose() && self.is_voter() && !self.history.is_static()
    }

    /// Since when this static voter has followed a leader that neither knows its directory nor has called it.
    fn uncalled_since(&self, state: &Follower) -> Option<Time> {
        let is_called = self.passes.is_called_by(state.leader, self.epoch)
            || mutated!(self, TrustsAnyLeader | CopiesFromStranger);
        state.unknown_to_leader_since.filter(|_| !is_called)
    }

    /// Whether this static voter may have copied its log from another cluster. Then its recovery must not end.
    pub(crate) fn may_follow_stranger(&self, state: &Follower) -> bool {
        self.voters_outdated
            && self.is_voter()
            && self.kraft_version() == 0
            && (!state.has_named_voters || self.uncalled_since(state).is_some())
    }

    /// Whether a quorum can descend from the one that this replica has founded. `named` are its present and former voters.
    pub(crate) fn may_have_founded(
        &self,
        voters: &[NodeId],
        mut named: impl Iterator<Item = ReplicaKey>,
    ) -> bool {
        match self.history.is_static() {
            true => {
                voters.contains(&self.config.node_id)
                    || majorities_meet(&self.voters().ids(), voters)
            }
            false => named.any(|it| self.voters().contains(it)),
        }
    }
}

impl AsFollower<'_> {
    /// True if this founder or initial voter drops the response, and first asks the leader for its voters. That is not needed for a log whose first
    /// record names this voter.
    pub(crate) fn doubts_first_records(&mut self, response: &PartitionData) -> bool {
        let (me, is_initial) = (self.config.local_key(), self.is_empty_initial_voter());
        if !(is_initial || self.is_empty_founder()) || !may_be_of_others(response, me, is_initial) {
            return false;
        }
        let Some(state) = self.state_mut().filter(|it| !it.is_doubted) else { return false };
        state.is_doubted = true;
        state.leader_log = LeaderLog::AgreesUntil(0);
        true
    }

    /// Notes whether the leader of a static quorum lists this node's id, but does not know its directory. Kafka's leaders name no
    /// directories at all.
    pub(crate) fn note_own_directory(
        &mut self,
        cx: &Cx,
        described: &describe_quorum_response::PartitionData,
    ) {
        let me = self.config.local_key();
        let mut voters = described.current_voters.iter();
        let is_unknown = voters
            .any(|it| it.replica_id == me.id.0 && it.replica_directory_id.is_zero())
            && named_voters(described).keys().next().is_some()
            && !names_as_voter(described, me);
        if let Some(state) = self.state_mut() {
            let since = state.unknown_to_leader_since.unwrap_or(cx.now.time);
            state.unknown_to_leader_since = is_unknown.then_some(since);
        }
    }

    /// True if this empty voter drops the response to a fetch, because nothing shows yet that the leader is that of its own quorum.
    pub(crate) fn waits_for_leaders_call(&mut self, cx: &mut Cx) -> bool {
        let RoleState::Follower(state) = &self.role else { return false };
        let (leader, Some(since)) = (state.leader, self.uncalled_since(state)) else {
            return false;
        };
        if !self.is_voter() || self.has_records_to_lose() {
            return false;
        }
        let (now, timeout) = (cx.now.time, self.config.fetch_timeout);
        match (self.is_recovering(), now >= since + timeout / 2) {
            (true, true) => {
                self.wait_for_a_leader(cx);
                return false;
            }
            (true, false) => {
                self.state_mut().into_iter().for_each(|it| it.fetch_deadline = now + timeout)
            }
            (false, true) => {
                let why = format!(
                    "this voter's log is empty, and it copies nothing from leader {leader} until that has called it. Check that the \
                     leader reaches this node, and that no address in controller.quorum.voters leads to another cluster. If this node \
                     refuses the leader's login, run `quorate quorum replace-controller` here"
                );
                self.warn_once_a_minute(cx, leader, why);
            }
            (false, false) => {}
        }
        true
    }
}

/// The first leader of a dynamic quorum writes the initial voters with their directories into its first batch.
fn may_be_of_others(response: &PartitionData, me: ReplicaKey, is_initial: bool) -> bool {
    let Some(Ok(first)) = batches(response.records.clone().unwrap_or_default()).next() else {
        return response.snapshot_id.end_offset >= 0;
    };
    if !first.is_control() {
        return false;
    }
    let names_me = |record: &ControlRecord| match record {
        ControlRecord::LeaderChange { voters, .. } => !is_initial && voters.contains(&me.id),
        ControlRecord::Voters(voters) => voters.iter().any(|it| it.key == me),
        _ => false,
    };
    !control_records(&first).iter().flatten().any(|(_, it)| names_me(it))
}

//! A voter that has founded a quorum, and has no record of it yet.
//!
//! An empty log has nothing to compare, so a new disk copies whatever its leader has. But a *founder* has seen all its voters start
//! with empty logs, and it counts as a vote. Its quorum may have committed records without it. If it joined a wrong quorum, or elected
//! a backup, one lost disk would leave these records with a minority.

use crate::handler::AsFollower;
use crate::log_comparison::LeaderLog;
use crate::raft::Raft;
use crate::static_lists::majorities_meet;
use quorate_base::{NodeId, ReplicaKey};
use quorate_protocol::batch::batches;
use quorate_protocol::control::{ControlRecord, control_records};
use quorate_protocol::messages::fetch_response::PartitionData;

impl Raft {
    pub(crate) fn is_empty_founder(&self) -> bool {
        !self.has_records_to_lose() && self.is_voter() && !self.is_recovering()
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
    /// True if this founder drops the response, and first asks the leader for its voters. That is not needed for a log whose first
    /// record names this voter.
    pub(crate) fn doubts_first_records(&mut self, response: &PartitionData) -> bool {
        if !self.is_empty_founder() || !may_be_of_others(response, self.config.node_id) {
            return false;
        }
        let Some(state) = self.state_mut().filter(|it| !it.is_doubted) else { return false };
        state.is_doubted = true;
        state.leader_log = LeaderLog::AgreesUntil(0);
        true
    }
}

fn may_be_of_others(response: &PartitionData, me: NodeId) -> bool {
    let Some(Ok(first)) = batches(response.records.clone().unwrap_or_default()).next() else {
        return response.snapshot_id.end_offset >= 0;
    };
    let lacks_me = |record: &ControlRecord| match record {
        ControlRecord::LeaderChange { voters, .. } => !voters.contains(&me),
        _ => false,
    };
    first.is_control() && control_records(&first).iter().flatten().any(|(_, it)| lacks_me(it))
}

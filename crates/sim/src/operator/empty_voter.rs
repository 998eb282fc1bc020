//! In some runs, one voter takes part in the elections of a new quorum, but gets no record from it until the faults end.

use crate::world::World;
use quorate_base::NodeId;

impl World {
    fn is_kept_empty(&self, id: NodeId) -> bool {
        self.options.keeps_voter_empty && id == NodeId(self.options.voter_count) && !self.healed
    }

    /// Whether this is that voter, and it knows that its quorum is new.
    pub(super) fn is_empty_founder(&self, id: NodeId) -> bool {
        self.is_kept_empty(id)
            && self.hosts[&id]
                .process
                .as_ref()
                .is_some_and(|it| it.node.status().log_end == 0 && !it.node.raft().is_recovering())
    }

    /// Whether a fetch is lost. Those to a wrong quorum arrive.
    pub fn loses_fetch(&self, caller: NodeId, callee: NodeId) -> bool {
        self.is_empty_founder(caller) && self.hosts.contains_key(&callee) && self.is_member(callee)
    }
}

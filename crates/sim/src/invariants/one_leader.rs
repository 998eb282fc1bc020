//! One leader per epoch: all nodes in an epoch, including observers and brokers, agree on the leader.
//!
//! Source: Election Safety (Raft §5.2); `ElectionSafety` (kip_996) and `NeverTwoLeadersInSameEpoch`
//! (kip_853) TLA+; `SingleLeader` of RaftEventSimulationTest.

use quorate_base::{Epoch, NodeId};
use std::collections::BTreeMap;

/// The leader of each epoch.
#[derive(Default)]
pub struct OneLeader {
    leaders: BTreeMap<Epoch, (NodeId, NodeId)>,
}

impl OneLeader {
    /// A node reports this epoch and leader.
    pub fn view(&mut self, id: NodeId, epoch: Epoch, leader: Option<NodeId>) {
        let Some(leader) = leader else { return };
        let (known, first) = *self.leaders.entry(epoch).or_insert((leader, id));
        assert_eq!(
            known, leader,
            "ONE LEADER: epoch {epoch} is led by {known} (said by {first} first) and by {leader} \
             (says {id})"
        );
    }
}

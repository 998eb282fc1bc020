//! Brokers that an operator calls stale: the metadata counts them as in sync, but they lack records. A backup or a
//! recovered log may end before they fell behind, or lost their disks.

use crate::{Image, PartitionState};
use quorate_base::NodeId;

impl PartitionState {
    /// Takes the stale brokers out of the ISR and the ELR, so that they cannot be elected. If no other replica is known to
    /// have all records, nothing changes, and the result is false.
    pub fn remove_stale(&mut self, stale: &[NodeId]) -> bool {
        let is_good = |it: &NodeId| !stale.contains(it);
        let Some(heir) = self.isr.iter().chain(&self.elr).copied().find(is_good) else {
            let is_unknown = self.isr.is_empty() && self.elr.is_empty();
            return is_unknown && self.last_known_elr.iter().all(is_good);
        };
        self.isr.retain(is_good);
        self.elr.retain(is_good);
        let last_leader = self.leader.or(self.last_known_elr.first().copied());
        if last_leader.is_some_and(|it| !is_good(&it)) {
            self.leader = self.leader.and(self.isr.first().copied());
            self.last_known_elr = if self.isr.is_empty() { vec![heir] } else { Vec::new() };
        }
        true
    }
}

impl Image {
    /// The first of these ids that is neither registered nor a replica of any partition.
    pub fn unknown_broker(&self, ids: &[NodeId]) -> Option<NodeId> {
        let is_known =
            |id| self.cluster.broker(id).is_some() || self.topics.on_broker(id).next().is_some();
        ids.iter().copied().find(|id| !is_known(*id))
    }
}

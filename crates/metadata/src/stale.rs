//! Brokers that an operator calls stale: the metadata counts them as in sync, but they lack records. A backup or a
//! recovered log may end before they fell behind, or lost their disks.

use crate::{Image, PartitionState};
use quorate_base::NodeId;

impl PartitionState {
    /// The replicas that have all records. The ELR may also name brokers that a reassignment has removed.
    pub fn complete(&self) -> Vec<NodeId> {
        self.isr.iter().chain(&self.elr).copied().filter(|it| self.replicas.contains(it)).collect()
    }

    /// Takes the stale brokers out of the ISR and the ELR, so that they cannot be elected. If no other replica is known to
    /// have all records, nothing changes, and the result is false.
    pub fn remove_stale(&mut self, stale: &[NodeId]) -> bool {
        let is_good = |it: &NodeId| !stale.contains(it);
        let Some(heir) = self.complete().into_iter().find(is_good) else {
            let is_unknown = self.complete().is_empty();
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

    /// Changes a partition as if all brokers were fenced, the leader last. `min_isr` is `None` without eligible leader
    /// replicas.
    ///
    /// An ISR of several fenced brokers is not a state that fencing produces. A broker that starts leaves all ISRs that
    /// have another member, so only the last one to return would remain.
    pub fn fence_all(&mut self, min_isr: Option<usize>) {
        let mut complete = self.complete();
        let last_leader = self.leader.take().or(self.last_known_elr.first().copied());
        let best = last_leader.filter(|it| complete.contains(it)).or(complete.first().copied());
        let Some(best) = best else { return };
        let Some(min_isr) = min_isr else {
            (self.isr, self.elr, self.last_known_elr) = (vec![best], Vec::new(), Vec::new());
            return;
        };
        // With a minimum of one, the first leader accepts records alone, and the others would stay eligible without them.
        if min_isr < 2 {
            complete = vec![best];
        }
        // A last leader that has crashed is not eligible. But it leads if all eligible replicas have crashed too, or are empty.
        let last_leader = last_leader.filter(|it| self.replicas.contains(it)).unwrap_or(best);
        (self.isr, self.elr, self.last_known_elr) = (Vec::new(), complete, vec![last_leader]);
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

#[cfg(test)]
#[test]
fn fencing_keeps_a_last_leader_that_has_crashed() {
    let [last, eligible] = [11, 12].map(NodeId);
    let offline = PartitionState {
        replicas: vec![last, eligible],
        elr: vec![eligible],
        last_known_elr: vec![last],
        ..Default::default()
    };
    for stale in [vec![], vec![eligible]] {
        let mut state = offline.clone();
        state.remove_stale(&stale);
        state.fence_all(Some(2));
        assert_eq!(state, offline, "{stale:?}");
    }
}

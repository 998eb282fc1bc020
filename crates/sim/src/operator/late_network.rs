//! A machine that is alone by mistake starts before its routes, its DNS or its Kerberos ticket work.

use crate::options::pick;
use crate::world::World;
use quorate_base::NodeId;
use quorate_node::RpcFailure;
use std::time::Duration;

/// The calls of a machine fail for a while after each start.
#[derive(Clone, Copy, Debug)]
pub(super) struct LateNetwork {
    machine: NodeId,
    length: Duration,
    failure: RpcFailure,
}

impl World {
    /// The delay leaves the machine time to find the quorum, so no other fault may follow.
    pub(super) fn delay_network_of(&mut self, machine: NodeId) {
        use RpcFailure::{Authentication, Disconnected, Timeout, Unreachable};
        let prng = &mut self.operator.prng;
        let failure = *pick(prng, &[Authentication, Disconnected, Timeout, Unreachable]);
        // Without a delay, it may call while the others elect a leader.
        let length = Duration::from_millis(prng.below(10_000).saturating_sub(5000));
        self.note(
            "op",
            &format!("for {length:?} after a start, calls of c{machine} end with {failure:?}"),
        );
        self.operator.late_network = Some(LateNetwork { machine, length, failure });
    }

    /// How a call of this machine fails now, if it does.
    pub fn early_failure(&self, id: NodeId) -> Option<RpcFailure> {
        let late = self.operator.late_network.filter(|it| it.machine == id)?;
        (self.now < self.hosts[&id].process.as_ref()?.started + late.length).then_some(late.failure)
    }

    /// Called for each leader. One that is alone by mistake would acknowledge changes that the cluster never gets.
    pub(super) fn check_has_looked(&self, id: NodeId) {
        assert!(
            self.operator.late_network.is_none_or(|it| it.machine != id)
                || self.hosts[&id].setup.servers.is_some(),
            "ONE LEADER: c{id} leads alone, although its configuration names a working quorum"
        );
    }
}

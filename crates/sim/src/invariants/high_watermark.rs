//! The high watermark of a process only grows, is never above what a majority of the voters has synced,
//! and nothing below it is ever cut off.
//!
//! Source: Raft §5.3, §5.4.2; `MajorityReachedHighWatermark` and `MonotonicHighWatermark` of
//! RaftEventSimulationTest, here for what is *synced*, as Quorate's durability rules require.

use super::shadow::Shadow;
use crate::world::Host;
use quorate_base::{Epoch, NodeId, Offset, ReplicaKey};
use quorate_protocol::AnyRequest;
use quorate_raft::VoterSet;
use std::collections::BTreeMap;

/// The high watermark of each node.
#[derive(Default)]
pub struct HighWatermark {
    nodes: BTreeMap<NodeId, Known>,
}

#[derive(Clone, Copy, Default)]
struct Known {
    life: u64,
    watermark: Offset,
    checked: Offset,
}

impl HighWatermark {
    /// An older log is on that disk, or none.
    pub fn log_lost(&mut self, id: NodeId) {
        self.nodes.remove(&id);
    }

    /// A node has this high watermark now. True if it has moved.
    pub fn moved(&mut self, id: NodeId, life: u64, watermark: Offset) -> bool {
        let known = self.nodes.entry(id).or_default();
        if known.life != life {
            *known = Known { life, ..Known::default() };
        }
        assert!(
            watermark >= known.watermark,
            "HIGH WATERMARK: c{id} goes back from {} to {watermark}",
            known.watermark
        );
        let moved = watermark > known.watermark;
        known.watermark = watermark;
        moved
    }

    /// Below this offset, all records of this life were compared with the committed log.
    pub fn checked_from(&self, id: NodeId) -> Offset {
        self.nodes.get(&id).map_or(0, |known| known.checked)
    }

    /// Everything below was compared.
    pub fn checked(&mut self, id: NodeId, watermark: Offset) {
        self.nodes.entry(id).or_default().checked = watermark;
    }

    /// A node truncates its log. A new process may not know the high watermark of the previous one. The other invariants
    /// check that committed records survive.
    pub fn truncates(&self, id: NodeId, life: u64, to: Offset) {
        let known = self.nodes.get(&id).filter(|known| known.life == life);
        let watermark = known.map_or(0, |known| known.watermark);
        assert!(to >= watermark, "HIGH WATERMARK: c{id} cuts to {to}, below its {watermark}");
    }
}

/// Checks that a majority of the voters has a record on disk when the first node commits it. The leader may count what
/// a voter acknowledged before it lost its disk.
pub fn is_synced_by_majority(
    id: NodeId,
    watermark: Offset,
    voters: &VoterSet,
    hosts: &BTreeMap<NodeId, Host>,
    shadows: &BTreeMap<NodeId, Shadow>,
    lost: Option<&(NodeId, Shadow)>,
) {
    let epoch = shadows[&id].epoch_before(watermark);
    let holders = holders((watermark, epoch), voters, hosts, shadows, lost);
    assert!(
        holders >= voters.majority(),
        "HIGH WATERMARK: c{id} commits up to {watermark} with {holders} of {} voters having synced it",
        voters.len()
    );
}

/// Checks that a leader commits records of earlier epochs only together with one of its own. Otherwise a later leader may
/// replace them, although a majority has them.
pub fn ends_in_own_epoch(id: NodeId, watermark: Offset, epoch: Epoch, shadow: &Shadow) {
    let last = shadow.epoch_before(watermark);
    assert!(
        last == Some(epoch),
        "HIGH WATERMARK: c{id} leads epoch {epoch}, and commits up to a record of epoch {last:?}"
    );
}

/// Checks that a fetch under a node's id begins at most at the end of what is synced. Any receiver may count it.
pub fn claims_only_synced(host: &Host, request: &AnyRequest) {
    let (AnyRequest::Fetch(fetch), Some(process)) = (request, &host.process) else { return };
    let (offset, synced) = (fetch.topics[0].partitions[0].fetch_offset, process.log.synced_end());
    assert!(
        fetch.replica_state.replica_id < 0 || offset <= synced,
        "HIGH WATERMARK: c{} fetches from {offset}, and has synced only up to {synced}",
        host.id
    );
}

/// How many voters have the log up to there on disk, ending with a record of that epoch.
pub fn holders(
    (end, epoch): (Offset, Option<Epoch>),
    voters: &VoterSet,
    hosts: &BTreeMap<NodeId, Host>,
    shadows: &BTreeMap<NodeId, Shadow>,
    lost: Option<&(NodeId, Shadow)>,
) -> usize {
    let synced = |shadow: &Shadow| {
        shadow.synced_end() >= end && (shadow.start() >= end || shadow.epoch_before(end) == epoch)
    };
    // A machine that has a voter's id and is not where the voter should be is not that voter.
    let is_voter = |host: &Host, key: ReplicaKey| {
        host.setup.node_id == key.id
            && !host.setup.is_broker
            && key.directory_id.is_none_or(|directory| directory == host.directory_id)
    };
    let has = |key: ReplicaKey| {
        let had = lost.is_some_and(|(id, shadow)| *id == key.id && synced(shadow));
        let mut holders = shadows.iter().filter(|(_, shadow)| synced(shadow));
        had || holders.any(|(machine, _)| is_voter(&hosts[machine], key))
    };
    voters.iter().filter(|voter| has(voter.key)).count()
}

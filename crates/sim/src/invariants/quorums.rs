//! One quorum's records never get into another's log, and each quorum that exists keeps the invariants among
//! its own machines.
//!
//! An operator's mistake can make a second quorum: a lost disk formatted as a quorum of its own, or another
//! cluster with the same id. A machine's disk determines its quorum. A new disk has none until it receives records.
//! Source: the identity faults, `docs/internals/non-obvious.md`.

use super::Invariants;
use super::shadow::Entry;
use crate::world::Host;
use quorate_base::{NodeId, OffsetAndEpoch};
use quorate_metadata::Image;
use quorate_node::Action;
use std::collections::BTreeMap;

/// The invariants of each quorum; the first is the cluster's.
pub struct Quorums {
    all: Vec<Invariants>,
    /// Machines that belong to a quorum other than the cluster's.
    elsewhere: BTreeMap<NodeId, usize>,
}

impl Default for Quorums {
    fn default() -> Quorums {
        Quorums { all: vec![Invariants::default()], elsewhere: BTreeMap::new() }
    }
}

impl Quorums {
    /// The invariants of the cluster.
    pub fn cluster(&self) -> &Invariants {
        &self.all[0]
    }

    /// The invariants of the cluster.
    pub fn cluster_mut(&mut self) -> &mut Invariants {
        &mut self.all[0]
    }

    /// The invariants of the quorum that a machine's disk belongs to.
    pub fn of(&mut self, id: NodeId) -> &mut Invariants {
        let quorum = self.quorum_of(id);
        &mut self.all[quorum]
    }

    /// The quorum that a machine's disk belongs to; 0 is the cluster.
    pub fn quorum_of(&self, id: NodeId) -> usize {
        self.elsewhere.get(&id).copied().unwrap_or(0)
    }

    /// Whether a machine's disk belongs to the cluster, or is new.
    pub fn is_in_cluster(&self, id: NodeId) -> bool {
        !self.elsewhere.contains_key(&id)
    }

    /// The disks of these machines are formatted as a quorum of their own, or with a snapshot of this state.
    pub fn found(&mut self, ids: &[NodeId], restored: Option<(OffsetAndEpoch, &Image)>) {
        let mut invariants = Invariants::default();
        if let Some((id, image)) = restored {
            invariants.begin_at(id, image);
        }
        self.all.push(invariants);
        for id in ids {
            self.elsewhere.insert(*id, self.all.len() - 1);
        }
        self.hear_strangers();
    }

    /// Nodes may hear of leaders of another quorum, and notice that later. From now on, only a leader's report about itself
    /// counts.
    pub fn hear_strangers(&mut self) {
        for invariants in &mut self.all {
            invariants.hears_strangers = true;
        }
    }

    /// A machine gets a disk that no node knows.
    pub fn disk_lost(&mut self, id: NodeId) {
        self.of(id).disk_lost(id);
        if self.elsewhere.remove(&id).is_some() {
            // What it knew of its own quorum is gone as well.
            self.of(id).votes_lost(id);
        }
    }

    /// A node has made a step and returned these actions. None of them is executed yet.
    pub fn stepped(&mut self, id: NodeId, hosts: &BTreeMap<NodeId, Host>, actions: &[Action]) {
        let first = actions.iter().find_map(|action| match action {
            Action::AppendLog(append) => Some(Entry::of(append)),
            _ => None,
        });
        // Two leaders with one id write the same first batch if they win in the same millisecond.
        let leads = hosts[&id].process.as_ref().is_some_and(|it| it.node.raft().is_leader());
        if self.all.len() > 1
            && !leads
            && let Some(entry) = first
            && self.of(id).holds_nothing(id)
            && !self.of(id).log_matching.knows(&entry)
            && let Some(quorum) = self.all.iter().position(|it| it.log_matching.knows(&entry))
        {
            self.elsewhere.insert(id, quorum);
            if quorum == 0 {
                self.elsewhere.remove(&id);
            }
        }
        self.of(id).stepped(id, hosts, actions);
    }

    /// A machine has replaced its log with the snapshot of a machine in this quorum. `may_give_up`: it is an observer that cannot
    /// know that the snapshot is another quorum's, or that returns to a quorum that it knows. `is_kept`: the files of the
    /// replaced log are still on the disk.
    pub fn installed(
        &mut self,
        id: NodeId,
        source: Option<usize>,
        snapshot: OffsetAndEpoch,
        may_give_up: bool,
        is_kept: bool,
    ) {
        if let Some(source) = source.filter(|source| *source != self.quorum_of(id)) {
            assert!(
                self.of(id).holds_nothing(id) || may_give_up,
                "ANOTHER QUORUM: c{id} gives up its log for the snapshot {snapshot} of quorum {source}"
            );
            match source {
                0 => self.elsewhere.remove(&id),
                source => self.elsewhere.insert(id, source),
            };
        }
        self.of(id).reset(id, snapshot, is_kept);
    }
}

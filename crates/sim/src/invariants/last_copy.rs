//! What was acknowledged survives as long as a majority of the voters' disks has it. Beyond that, a node that knows
//! that a record was committed never deletes it, even if no leader has it any more, and logs a warning.
//!
//! That can only happen where an operator put an older disk back, and the quorum then elected a leader without
//! what that disk had. After that, there is no single committed log to compare with, so only this invariant is checked.
//!
//! The same holds after two mistakes that no rule of Raft can protect against: a copy of a voter's directory runs next
//! to the original, and a voter is recovered alone while the others work. There, no node truncates records that its own
//! file marks as committed.

use crate::world::{Host, ROOT};
use quorate_base::{NodeId, Offset};
use quorate_storage::CommittedStore;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// The nodes that keep records which the other nodes have lost.
#[derive(Debug, Default)]
pub struct LastCopy {
    keepers: BTreeMap<NodeId, Keeper>,
    /// Each node keeps the records that its own disk marks as committed.
    all_keep_their_own: bool,
}

#[derive(Debug)]
struct Keeper {
    /// The end of the records that it knows to be committed, and must not delete.
    end: Offset,
    has_said_so: bool,
    /// It knows that a leader lacks these records.
    has_refused: bool,
}

impl LastCopy {
    /// These nodes have records below `lost_end` that the others have lost. A node must keep them if its disk marks
    /// them as committed.
    pub fn keep(holders: &[NodeId], lost_end: Offset, hosts: &BTreeMap<NodeId, Host>) -> LastCopy {
        let known = |id: &NodeId| {
            let end = known_to_be_committed(&hosts[id]);
            let keeper = Keeper { end, has_said_so: false, has_refused: false };
            (end >= lost_end).then_some((*id, keeper))
        };
        LastCopy { keepers: holders.iter().filter_map(known).collect(), all_keep_their_own: false }
    }

    /// For the time after a mistake that no rule can protect against.
    pub fn all_keep_their_own() -> LastCopy {
        LastCopy { keepers: BTreeMap::new(), all_keep_their_own: true }
    }

    /// A node truncates its log there.
    pub fn cuts(&self, host: &Host, to: Offset) {
        if self.all_keep_their_own {
            let end = known_to_be_committed(host);
            let id = host.id;
            assert!(
                to >= end,
                "OWN MARK: c{id} cuts its log at {to}, but up to {end} it is committed"
            );
        }
        self.deletes(host.id, to);
    }

    /// A node deletes its records from there on.
    pub fn deletes(&self, id: NodeId, to: Offset) {
        if let Some(keeper) = self.keepers.get(&id) {
            assert!(
                to >= keeper.end,
                "LAST COPY: c{id} deletes records from {to} on. Up to {} they are committed, and no leader \
                 has all of them any more",
                keeper.end
            );
        }
    }

    /// A snapshot replaces a node's log, and the files are kept. That is not enough once the node knows what the leader lacks.
    pub fn replaces(&mut self, id: NodeId) {
        match self.keepers.get_mut(&id) {
            Some(keeper) if keeper.has_refused => self.deletes(id, 0),
            // The server names the files in a warning.
            Some(keeper) => keeper.has_said_so = true,
            None => {}
        }
    }

    /// A node leads. If it keeps the lost records, a leader has them again, so no node has to warn about them.
    pub fn leads(&mut self, id: NodeId) {
        if self.keepers.contains_key(&id) {
            self.keepers.values_mut().for_each(|keeper| keeper.has_said_so = true);
        }
    }

    /// A node warns its operator.
    pub fn warned(&mut self, id: NodeId, message: &str) {
        if let Some(keeper) = self.keepers.get_mut(&id) {
            keeper.has_said_so = true;
            keeper.has_refused |= message.contains("keeps its log");
        }
    }

    /// A process has ended, and its disk has not taken its last mark. The next process cannot know what that one has refused.
    pub fn could_not_save(&mut self, id: NodeId) {
        if let Some(keeper) = self.keepers.get_mut(&id) {
            keeper.has_refused = false;
        }
    }

    /// Checks at the end of the run that every node that keeps lost records has warned about them.
    pub fn all_said_so(&self) {
        for (id, keeper) in &self.keepers {
            assert!(
                keeper.has_said_so,
                "LAST COPY: c{id} keeps committed records below {} that no leader has, and tells nobody",
                keeper.end
            );
        }
    }
}

fn known_to_be_committed(host: &Host) -> Offset {
    let store = CommittedStore::new(Arc::new(host.disk.clone()), Path::new(ROOT));
    store.load().expect("a healthy file").map_or(0, |mark| mark.held())
}

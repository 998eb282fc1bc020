//! No vote is given twice in an epoch, however often the voter crashes in between.
//!
//! Source: Raft §5.2 ("each server will vote for at most one candidate in a given term"); KIP-595
//! "Vote"; KIP-853 for the directory id, which makes a replaced disk another voter.

use crate::world::NOBODY;
use quorate_base::{Epoch, NodeId, Uuid};
use std::collections::BTreeMap;

/// Who voted for whom.
#[derive(Default)]
pub struct Votes {
    given: BTreeMap<(NodeId, u128, Epoch), NodeId>,
}

impl Votes {
    /// The vote files of a node were removed while it was down. Its candidacies ended with its process, so a vote for
    /// itself that no other node has heard of no longer binds it. Nor does a vote for a node that does not exist: no voter
    /// knows that epoch, and nobody can win with it.
    pub fn files_lost(&mut self, id: NodeId) {
        self.given
            .retain(|(voter, _, _), candidate| *voter != id || ![id, NOBODY].contains(candidate));
    }

    /// A vote is saved. That happens before it is sent.
    pub fn given(&mut self, (id, directory): (NodeId, Uuid), epoch: Epoch, candidate: NodeId) {
        let key = (id, directory.as_u128(), epoch);
        let first = *self.given.entry(key).or_insert(candidate);
        assert_eq!(
            first, candidate,
            "VOTES: c{id} votes for c{first} and for c{candidate} in epoch {epoch}"
        );
    }
}

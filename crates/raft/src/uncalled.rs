//! A voter that the others cannot call lets them be elected first.
//!
//! Its certificate may name another host, or a firewall may block its port. It can still ask for votes, and win. But nobody could
//! fetch from it, so its term would be wasted. It only waits for a while: a voter that has moved may be the only one that can lead.

use crate::mutant::mutated;
use crate::raft::Raft;
use quorate_base::{Epoch, Time};

/// Whether the other voters can call this one.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Calls {
    /// Nothing has shown otherwise since the last call.
    Arrive,
    /// Its leader has not reached it, or no voter has fetched in its own term.
    Missing,
    /// It could be elected after this epoch, and leaves that to the others until then.
    Waits { epoch: Epoch, until: Time },
}

impl Raft {
    /// Whether this voter gives up a pre-vote that it has won.
    pub(crate) fn lets_others_go_first(&mut self, now: Time) -> bool {
        match self.calls {
            Calls::Arrive => false,
            _ if mutated!(self, WaitsForMovedLeader) => false,
            Calls::Waits { epoch, until } if epoch == self.epoch => now < until,
            Calls::Missing | Calls::Waits { .. } => {
                // By then, each of them has started an election.
                let until = now + self.config.fetch_timeout + self.config.election_timeout * 2;
                self.calls = Calls::Waits { epoch: self.epoch, until };
                true
            }
        }
    }
}

//! Detects a copy of a voter's directory that runs next to the original, so that two processes are one voter.
//!
//! Both report their address to the leader, and the copy would replace the voter's address in the voter set. A voter
//! sends one fetch at a time, so a second parked fetch shows that there are two processes. While there are two, the
//! voter keeps the address that was known first.

use crate::handler::AsLeader;
use crate::raft::Cx;
use crate::{PeerAddress, Voter};
use quorate_base::{Incident, ReplicaKey, Time};
use std::time::Duration;

/// A voter that has had an address for this long has moved there. Until then, its former address is still accepted.
const MOVED_AFTER: Duration = Duration::from_secs(60);

/// A leader's knowledge about two processes with the identity of one voter.
#[derive(Clone, Debug, Default)]
pub(crate) struct Copies {
    /// When two fetches of this voter were last parked at the same time.
    seen: Option<Time>,
    /// When the voter's address changed in this term, and the former address.
    moved: Option<(Time, PeerAddress)>,
}

impl AsLeader<'_> {
    /// Called before a fetch is parked, to notice another parked one under the same id.
    pub(crate) fn note_waiting_fetch(&mut self, cx: &Cx, key: ReplicaKey) {
        if self.voters().contains(key)
            && self.parked.values().any(|it| it.replica() == Some(key))
            && let Some(state) = self.state_mut()
            && let Some(progress) = state.voters.get_mut(&key.id)
        {
            progress.copies.seen = Some(cx.now.time);
        }
    }

    /// Whether a voter may change its address to the one that it reports.
    pub(crate) fn may_move(&mut self, cx: &mut Cx, voter: &Voter, new: PeerAddress) -> bool {
        let (key, now) = (voter.key, cx.now.time);
        let Some(old) = self.voter_address(key.id).filter(|old| *old != new) else { return true };
        let fresh = self.config.fetch_timeout * 3;
        let Some(state) = self.state_mut() else { return false };
        let Some(progress) = state.voters.get_mut(&key.id) else { return true };
        let copies = &mut progress.copies;
        let are_two = copies.seen.is_some_and(|at| now < at + fresh);
        let former = copies.moved.as_ref();
        if !are_two || former.is_some_and(|(_, address)| *address == new) {
            if !are_two && former.is_none_or(|(at, _)| now >= *at + MOVED_AFTER) {
                copies.moved = Some((now, old));
            }
            return true;
        }
        let why = format!(
            "two processes are voter {key}: the one at {}:{}, and one that says it is at {}:{}. The voter keeps the first \
             address. One of them runs on a copy of the other's directory: stop it, and format a directory of its own for it",
            old.host, old.port, new.host, new.port
        );
        if self.peers_mut().should_log_failure(&new, &why, now) {
            self.report(cx, Incident::DuplicateNode, why);
        }
        false
    }
}

//! What a leader checks before it writes a new address of a voter, its own included.
//!
//! The address of a load balancer reaches the right voter now and then. So many calls have to reach that voter, and none another
//! node. They are sent several at a time, because calls that follow each other share one connection, and with it one node.
//!
//! A load balancer may also lead all calls of one leader to the same node. So no voter gets an address that another one has.

use crate::PeerAddress;
use crate::handler::AsLeader;
use crate::mutant::mutated;
use crate::peers::Purpose;
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use crate::voter_update::probe_request;
use quorate_base::{NodeId, ReplicaKey, Time};

/// More than the idle connections that the server keeps for one address.
const CALLS_AT_ONCE: u32 = 8;
/// The first call is sent alone, because most wrong addresses fail at once.
const CALLS_NEEDED: u32 = 1 + 3 * CALLS_AT_ONCE;

/// The newest address of a voter that differs from the one in the voter set, or did.
#[derive(Clone, Debug)]
pub(crate) struct AddressCheck {
    address: PeerAddress,
    /// How many more calls have to reach the voter there.
    missing: u32,
}

impl Raft {
    /// The other voter that has this address. One that has passed the check at a new address has left its listed one, so
    /// two voters can exchange theirs.
    fn other_voter_at(&self, address: &PeerAddress) -> Option<NodeId> {
        let RoleState::Leader(state) = &self.role else { return None };
        let is_there = |id: &NodeId| {
            let passed = state.address_checks.get(id).filter(|it| it.missing == 0);
            let own = passed.map(|it| it.address.clone()).or_else(|| self.voter_address(*id));
            own.is_some_and(|it| {
                it.port == address.port && it.host.eq_ignore_ascii_case(&address.host)
            })
        };
        let mut others = self.voters().ids().into_iter().filter(|id| Some(*id) != address.node);
        others.find(is_there).filter(|_| !mutated!(self, SharesAddresses))
    }

    /// Why a new voter cannot have this address. It may take that of a voter that is gone, and is removed afterwards.
    pub(crate) fn why_address_is_taken(&self, address: &PeerAddress, now: Time) -> Option<String> {
        let id = self.other_voter_at(address)?;
        (id == self.config.node_id || self.has_fetched_lately(id, now)).then(|| {
            format!(
                "voter {id} runs, and has the address {}:{}. Each voter needs an address of its own, not that of a load balancer",
                address.host, address.port
            )
        })
    }

    /// Whether this voter's process seems to run.
    pub(crate) fn has_fetched_lately(&self, id: NodeId, now: Time) -> bool {
        let RoleState::Leader(state) = &self.role else { return false };
        let last_fetch = state.voters.get(&id).and_then(|progress| progress.last_fetch);
        last_fetch.is_some_and(|at| now < at.time + self.config.fetch_timeout * 2)
    }
}

impl AsLeader<'_> {
    /// Whether the voter that `address` names may have it. Begins or continues the calls that show it.
    pub(crate) fn check_address(
        &mut self,
        cx: &mut Cx,
        address: &PeerAddress,
        purpose: Purpose,
    ) -> bool {
        let needed = if mutated!(self, TrustsOneCall) { 1 } else { CALLS_NEEDED };
        let (Some(id), Some(state)) = (address.node, self.state_mut()) else { return false };
        let new = AddressCheck { address: address.clone(), missing: needed };
        let check = state.address_checks.entry(id).or_insert_with(|| new.clone());
        if check.address != *address {
            *check = new;
        }
        let missing = check.missing;
        if missing == 0 {
            return self.is_free(cx, id, address);
        }
        if self.peers.is_ready(address, cx.now.time) && !self.peers.is_calling(address) {
            let directory_id = self.voters().get(id).and_then(|it| it.key.directory_id);
            for _ in 0..if missing == needed { 1 } else { CALLS_AT_ONCE } {
                let probe = probe_request(&self.config.cluster_id, ReplicaKey { id, directory_id });
                self.send(cx, address.clone(), purpose, probe);
            }
        }
        false
    }

    fn is_free(&mut self, cx: &mut Cx, id: NodeId, address: &PeerAddress) -> bool {
        let Some(other) = self.other_voter_at(address) else { return true };
        let why = format!(
            "voter {id} advertises {}:{}, but voter {other} has that address. The voter set keeps the former address of {id}. Give \
             each voter an address of its own in advertised.listeners, not that of a load balancer. If voter {other} has moved, start \
             it. If it is gone, remove it",
            address.host, address.port
        );
        if self.peers_mut().should_log_failure(address, &why, cx.now.time) {
            self.warn(cx, why);
        }
        false
    }

    /// A call has reached the right voter. True if its check needs more calls.
    pub(crate) fn note_reached(&mut self, address: &PeerAddress) -> bool {
        self.peers_mut().succeeded(address);
        let Some(state) = self.state_mut() else { return false };
        let check = state.address_checks.values_mut().find(|it| it.address == *address);
        check.is_some_and(|check| {
            check.missing = check.missing.saturating_sub(1);
            check.missing > 0
        })
    }

    /// The calls to this address so far do not count.
    pub(crate) fn forget_address_check(&mut self, address: &PeerAddress) {
        if let Some(state) = self.state_mut() {
            state.address_checks.retain(|_, check| check.address != *address);
        }
    }
}

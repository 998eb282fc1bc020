//! A leader whose `advertised.listeners` has another address than its entry in the voter set.
//!
//! A follower's new address is checked by its leader (`voter_update.rs`). Nobody checks that of a leader, and with a wrong one
//! the voters would lose it. It cannot check the new address alone either: `localhost` reaches it, but only from its own machine.
//! So it keeps the listed address as long as that reaches it. It reports the new one when it is a follower.

use crate::handler::AsLeader;
use crate::mutant::mutated;
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use crate::voter_update::{is_of_wanted_node, probe_request};
use crate::{Endpoint, PeerAddress, PeerResponse, RpcFailure, Voter};
use quorate_protocol::ApiKey;

/// The next step of a leader for its own entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OwnAddress {
    /// If the addresses differ, call the one in the voter set.
    CallListed,
    /// The listed address does not reach this leader. Check the advertised one (`address_check.rs`), and write it.
    CallAdvertised,
    /// The listed address works, and stays for this term.
    Kept,
    /// The addresses are the same.
    Settled,
}

impl Raft {
    /// The addresses at which others are told to call this replica.
    pub(crate) fn announced_listeners(&self) -> &[Endpoint] {
        match (&self.role, self.voters().get(self.config.node_id)) {
            (RoleState::Leader(state), Some(listed)) if state.own_address == OwnAddress::Kept => {
                &listed.listeners
            }
            _ => &self.config.listeners,
        }
    }

    /// The listed and the advertised address of this voter, if they differ and other voters depend on them.
    pub(crate) fn differing_addresses(&self) -> Option<(PeerAddress, PeerAddress)> {
        let listed = self.voter_address(self.config.node_id)?;
        let advertised = self.default_address(&self.own_voter()).ok()?;
        let matters = self.is_voter() && self.voters().len() > 1;
        (matters && listed != advertised).then_some((listed, advertised))
    }

    /// This voter's entry for the voter set, with the address at which the others have called it so far.
    pub(crate) fn own_voter_at_listed_address(&self) -> Voter {
        let mut own = self.own_voter();
        if mutated!(self, WritesOwnAddressUnchecked) {
            return own;
        }
        let listener = &self.config.default_listener;
        let endpoint = own.listeners.iter_mut().find(|it| it.name.eq_ignore_ascii_case(listener));
        if let (Some(endpoint), Some((listed, _))) = (endpoint, self.differing_addresses()) {
            (endpoint.host, endpoint.port) = (listed.host, listed.port);
        }
        own
    }
}

impl AsLeader<'_> {
    pub(crate) fn poll_own_address(&mut self, cx: &mut Cx) {
        let RoleState::Leader(state) = &self.role else { return };
        let step = state.own_address;
        if matches!(step, OwnAddress::Kept | OwnAddress::Settled) || self.kraft_version() == 0 {
            return;
        }
        let Some((listed, advertised)) = self.differing_addresses() else {
            return self.set_own_address(OwnAddress::Settled);
        };
        if step == OwnAddress::CallListed {
            if self.peers.is_ready(&listed, cx.now.time) {
                let request = probe_request(&self.config.cluster_id, self.config.local_key());
                self.send(cx, listed, Purpose::ProbeOwnAddress, request);
            }
        } else if self.check_address(cx, &advertised, Purpose::ProbeOwnAddress)
            && self.must_lead().and_then(|()| self.must_be_free_to_change()).is_ok()
        {
            self.set_own_address(OwnAddress::Settled);
            let set = self.voters().with(self.own_voter());
            self.append_voter_set(cx, &set);
        }
    }

    pub(crate) fn handle_own_address_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: &Result<PeerResponse, RpcFailure>,
    ) {
        let Some((listed, advertised)) = self.differing_addresses() else { return };
        let is_checking =
            self.state_mut().is_some_and(|it| it.own_address == OwnAddress::CallAdvertised);
        let next = match (call.to == listed, is_own_response(result)) {
            (true, true) => {
                let why = format!(
                    "advertised.listeners names {}:{}, but the voter set has {}:{} for this node, and that address still works. \
                     This leader keeps it. If the new one is right, run `quorate quorum transfer-leader`: the next leader checks \
                     and writes it",
                    advertised.host, advertised.port, listed.host, listed.port
                );
                self.warn(cx, why);
                OwnAddress::Kept
            }
            (true, false) => {
                self.peers_mut().failed(&call.to, cx.now.time);
                OwnAddress::CallAdvertised
            }
            // Another call of the same round has failed.
            (false, _) if !is_checking => return,
            (false, true) => {
                self.note_reached(&call.to);
                OwnAddress::CallAdvertised
            }
            (false, false) => {
                self.forget_address_check(&call.to);
                let why = "neither this address nor the one in the voter set reaches this node. Check advertised.listeners";
                self.handle_bad_response(cx, call, why);
                OwnAddress::CallListed
            }
        };
        self.set_own_address(next);
    }

    fn set_own_address(&mut self, step: OwnAddress) {
        if let Some(state) = self.state_mut() {
            state.own_address = step;
        }
    }
}

/// Kafka before 4.4 responds to a probe for any node, but does not have the newest version of it.
pub(crate) fn is_own_response(result: &Result<PeerResponse, RpcFailure>) -> bool {
    let Ok(PeerResponse::ApiVersions(response)) = result else { return false };
    let (key, newest) = (ApiKey::ApiVersions.id(), *ApiKey::ApiVersions.versions().end());
    let is_older = response.api_keys.iter().any(|it| it.api_key == key && it.max_version < newest);
    is_of_wanted_node(result) && !is_older
}

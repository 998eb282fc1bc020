//! Which address a follower reports to a leader that checks none.
//!
//! Kafka's leader writes any reported address into the voter set. With a wrong `advertised.listeners` on a majority, the next
//! election would fail. So the follower applies a leader's rule for its own address (`own_address.rs`): it keeps the listed
//! one as long as that reaches it.
//!
//! In a static quorum, the listed address comes from this node's own file, and the others may call another one. So there the
//! advertised address counts if it reaches this node.

use crate::handler::AsFollower;
use crate::own_address::is_own_response;
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use crate::voter_update::probe_request;
use crate::{PeerAddress, PeerResponse, RpcFailure, Voter};
use std::net::IpAddr;

/// The listed address is gone after this many failed calls in a row.
const FAILURES_MIN: u32 = 3;

/// Which address a follower's own calls have confirmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ConfirmedAddress {
    Neither,
    Listed,
    Advertised,
}

impl Raft {
    /// This voter's entry for the voter set.
    pub(crate) fn entry_to_report(&self) -> Voter {
        match self.unchecked_addresses() {
            Some(_) => self.own_voter_at_listed_address(),
            None => self.own_voter(),
        }
    }

    /// The listed and the advertised address, if they differ and only this follower can decide between them.
    fn unchecked_addresses(&self) -> Option<(PeerAddress, PeerAddress)> {
        let RoleState::Follower(state) = &self.role else { return None };
        let leader_checks =
            state.needs_pass_since.is_some() || self.passes.has_pass_of(state.leader, self.epoch);
        if leader_checks || state.confirmed == ConfirmedAddress::Advertised {
            return None;
        }
        self.differing_addresses()
    }

    /// Why the others may be unable to call this voter in the next election, although Kafka's leader counts it.
    pub(crate) fn why_address_is_missing(&self) -> Option<String> {
        let RoleState::Follower(state) = &self.role else { return None };
        let (listed, advertised) = match state.confirmed {
            _ if self.kraft_version() == 0 || !state.has_fetched => None,
            ConfirmedAddress::Neither => self.unchecked_addresses(),
            ConfirmedAddress::Listed => None,
            ConfirmedAddress::Advertised => self.differing_addresses(),
        }?;
        Some(format!(
            "this voter has not reached itself at {}:{}, and the voter set does not have its new address {}:{} yet. If that lasts, \
             check advertised.listeners, or let another Quorate controller lead. Stop no other controller before that",
            listed.host, listed.port, advertised.host, advertised.port
        ))
    }
}

impl AsFollower<'_> {
    /// Calls both addresses now and then.
    pub(crate) fn call_own_addresses(&mut self, cx: &mut Cx) {
        let Some((listed, advertised)) = self.unchecked_addresses() else { return };
        for to in [listed, advertised] {
            if self.peers.is_ready(&to, cx.now.time) {
                let request = probe_request(&self.config.cluster_id, self.config.local_key());
                self.send(cx, to, Purpose::ProbeReportedAddress, request);
            }
        }
    }

    pub(crate) fn handle_reported_address_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: &Result<PeerResponse, RpcFailure>,
    ) {
        let Some((listed, advertised)) = self.unchecked_addresses() else { return };
        let (now, is_reached) = (cx.now.time, is_own_response(result));
        match is_reached {
            true => self.peers_mut().succeeded(&call.to),
            false => self.peers_mut().failed(&call.to, now),
        }
        let again = now + self.config.fetch_timeout;
        self.peers_mut().pause(&call.to, again);
        let failures = self.peers.failures_in_a_row(&listed);
        let is_static = self.kraft_version() == 0;
        let Some(state) = self.state_mut() else { return };
        if call.to == listed {
            state.confirmed =
                if is_reached { ConfirmedAddress::Listed } else { ConfirmedAddress::Neither };
        }
        if call.to != advertised {
            return;
        }
        let why = if !is_reached {
            "the new one does not reach this node"
        } else if is_local(&advertised.host) && !is_local(&listed.host) {
            "the new one works only on this machine"
        } else if is_static
            || failures >= FAILURES_MIN
            || (is_local(&listed.host) && !is_local(&advertised.host))
        {
            state.confirmed = ConfirmedAddress::Advertised;
            return;
        } else if state.confirmed == ConfirmedAddress::Listed {
            "that one still works"
        } else {
            return;
        };
        let why = format!(
            "advertised.listeners names {}:{}, but this voter keeps its address {}:{}, because {why}. The leader runs Kafka, and \
             would write any address. If the new one is right, let another Quorate controller lead: it checks and writes it",
            advertised.host, advertised.port, listed.host, listed.port
        );
        if self.peers_mut().should_log_failure(&advertised, &why, now) {
            self.warn(cx, why);
        }
    }
}

/// Whether this host is the caller's own machine, whoever calls.
pub(crate) fn is_local(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback() || it.is_unspecified())
}

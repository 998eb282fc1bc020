//! Checks which process is a voter. Its fetches need the pass that the leader gave it (`pass.rs`).
//!
//! The voter set of a static quorum has no directory ids. So any process with the node.id of a voter, for example a
//! broker, could acknowledge records in its place. A directory therefore counts as voter N only after a
//! BeginQuorumEpoch request for N and that directory was accepted at N's configured address. A replaced disk passes
//! this check, a broker does not. Voters before Kafka 3.9 send no directory id; for them the node id has to be enough.

use crate::handler::AsLeader;
use crate::leader::Progress;
use crate::mutant::mutated;
use crate::pass::Pass;
use crate::peers::Outstanding;
use crate::raft::Cx;
use crate::voter_set::known_directory;
use quorate_base::{Incident, NodeId, Offset, ReplicaKey, Time, Uuid};
use quorate_protocol::{ErrorCode, UnknownTags};

/// Limits the unconfirmed directories per voter id: senders choose them freely.
const MAX_CLAIMS: usize = 4;

/// A directory that fetches as a voter and is not confirmed yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    /// End of its synced log, as it reports it. Counts once the directory is confirmed.
    end: Option<Offset>,
    /// When it last fetched.
    seen: Time,
    /// When to check the voter's address for this directory.
    pub ask_at: Time,
}

impl AsLeader<'_> {
    /// Whether a fetch with this key and pass comes from the voter.
    pub(crate) fn is_proven(&mut self, cx: &mut Cx, key: ReplicaKey, pass: Option<Pass>) -> bool {
        if mutated!(self, AnybodyAcknowledges) {
            return true;
        }
        if !self.passes.allows(key.id, pass) && !mutated!(self, IgnoresPasses) {
            return false;
        }
        let is_static =
            self.voters().get(key.id).is_some_and(|voter| voter.key.directory_id.is_none());
        if !is_static {
            return true;
        }
        let Some(directory) = key.directory_id else {
            if self.without_directory_mut().insert(key.id) {
                let id = key.id;
                self.warn(
                    cx,
                    format!(
                        "voter {id} sends no directory id (it runs Kafka before 3.9), so any process with the node.id {id} counts \
                         as this voter. Make sure that no broker has it, and upgrade the voter"
                    ),
                );
            }
            return true;
        };
        if self.passes.is_pass_of(key.id, pass) {
            // Only the process at the voter's address has the pass.
            self.confirm_directory(cx, key.id, directory);
        }
        self.proven.get(&key.id) == Some(&directory)
    }

    /// This directory is the one at the voter's address.
    fn confirm_directory(&mut self, cx: &Cx, id: NodeId, directory: Uuid) {
        if self.proven.get(&id) == Some(&directory) {
            return;
        }
        let key = ReplicaKey { id, directory_id: Some(directory) };
        self.known_directories_mut().extend([key]);
        let former = self.proven_mut().insert(id, directory);
        if let Some(state) = self.state_mut()
            && let Some(progress) = state.voters.get_mut(&id)
            && former.is_some()
        {
            // The records on the former disk are gone.
            let claims = std::mem::take(&mut progress.claims);
            *progress = Progress::new(key, cx.now.time);
            progress.claims = claims;
            state.fetched.remove(&id);
        }
    }

    /// A replica fetches as a voter and is not confirmed: check the voter's address.
    pub(crate) fn note_claim(&mut self, cx: &Cx, key: ReplicaKey, end: Option<Offset>) {
        let now = cx.now.time;
        if let Some(state) = self.state_mut()
            && let Some(progress) = state.voters.get_mut(&key.id)
            && let directory = key.directory_id.unwrap_or(Uuid::ZERO)
        {
            if progress.claims.len() >= MAX_CLAIMS && !progress.claims.contains_key(&directory) {
                // The voter itself may come last, after any number of others.
                let oldest = progress.claims.iter().min_by_key(|(_, claim)| claim.seen);
                let oldest = oldest.map(|(directory, _)| *directory);
                oldest.and_then(|it| progress.claims.remove(&it));
            }
            let claim =
                progress.claims.entry(directory).or_insert(Claim { end, seen: now, ask_at: now });
            claim.seen = now;
            claim.end = end.or(claim.end);
        }
    }

    /// The directory id for the next BeginQuorumEpoch to a voter of a static quorum: one that needs to be confirmed, if
    /// there is one. The regular calls name none. The voter accepts them whatever others claim, and gets its pass.
    pub(crate) fn directory_to_prove(&mut self, cx: &Cx, voter: NodeId) -> Option<Uuid> {
        let now = cx.now.time;
        let timeout = self.config.fetch_timeout;
        let state = self.state_mut()?;
        let progress = state.voters.get_mut(&voter)?;
        progress.claims.retain(|_, claim| now < claim.seen + timeout * 2);
        if progress.begin_epoch_at <= now {
            progress.proving = None;
            return None;
        }
        let next = progress.claims.iter_mut().min_by_key(|(_, claim)| claim.ask_at);
        progress.proving = next.map(|(directory, claim)| {
            claim.ask_at = now + timeout / 2;
            *directory
        });
        progress.proving
    }

    /// BeginQuorumEpoch was accepted: the directory that it named, if any, is the voter's. It replaces the one
    /// confirmed before.
    pub(crate) fn voter_accepted(
        &mut self,
        cx: &mut Cx,
        voter: Option<NodeId>,
        response: &UnknownTags,
    ) {
        let Some(state) = self.state_mut() else { return };
        let Some(id) = voter else { return };
        let Some(progress) = state.voters.get_mut(&id) else { return };
        let directory = progress.proving.take();
        let claim = directory.and_then(|it| progress.claims.remove(&it));
        self.note_receiving(cx.now.time, id, response);
        if self.passes_mut().accepted(id, response) {
            // Its next fetch shows the pass. The claim may be another process's.
            return self.wake_without_pass(cx, id);
        }
        let Some(directory) = directory else { return };
        let directory_id = known_directory(directory);
        if let Some(directory) = directory_id {
            self.confirm_directory(cx, id, directory);
        }
        let key = ReplicaKey { id, directory_id };
        match claim.and_then(|claim| claim.end) {
            Some(end) => self.note_fetch(cx, key, None, end, false),
            None => self.note_contact(cx, key, None),
        }
    }

    /// BeginQuorumEpoch was rejected. True if the voter's address belongs to another directory.
    pub(crate) fn claim_refused(&mut self, cx: &mut Cx, call: &Outstanding, code: i16) -> bool {
        let Some(state) = self.state_mut() else { return false };
        let Some(id) = call.to.node else { return false };
        let Some(progress) = state.voters.get_mut(&id) else { return false };
        let Some(directory) = progress.proving.take() else { return false };
        if code != ErrorCode::InvalidVoterKey.code() {
            return false;
        }
        progress.claims.remove(&directory);
        // The next claim gets its turn soon, but a flood of claims does not become a flood of calls.
        let again = cx.now.time + self.config.retry_backoff;
        self.peers_mut().pause(&call.to, again);
        let (host, port) = (&call.to.host, call.to.port);
        let why = format!(
            "a process with node.id {id} and directory {directory} fetches the metadata, but it is not the one at {host}:{port}, \
             the address of voter {id}. It does not count as that voter. If it is a broker, give it a node.id of its own; if it \
             is a controller, correct the address"
        );
        if self.peers_mut().should_log_failure(&call.to, &why, cx.now.time) {
            self.report(cx, Incident::DuplicateNode, why);
        }
        true
    }
}

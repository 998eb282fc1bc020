//! What a replica believes of a response, beyond the epoch and the leader.
//!
//! Any process can send a request, so no request makes a replica save a refusal. The responses of its voters, and of the controllers in
//! its configuration, do:
//!
//! - A recovered node tells its recovery together with its epoch. A former voter that had only the epoch could elect a leader that looks
//!   later than the recovery. It cannot always compare logs first: the leader may fail, or have this replica's id on a new machine.
//!   If that node has a new disk, it refuses calls for the former voter and hides its epoch. The caller then asks it anonymously.
//! - They name the leader, which may have become a voter while this replica was down. If it lacks committed records, this replica saves
//!   that (`lost_by_quorum.rs`). Such a leader never stops the elections: a voter that was cut off may have its address from a request.

use crate::mutant::mutated;
use crate::peers::Purpose;
use crate::raft::{Cx, Raft};
use crate::recovered_quorum::recovery_in;
use crate::{Action, PeerAddress, PeerResponse, RequestId};
use quorate_base::{Epoch, RECOVERY_EPOCH_GAP};
use quorate_protocol::{AnyResponse, ErrorCode, UnknownTags};
use std::time::Duration;

/// What a response says of a recovery that has left this voter out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RecoveryNews {
    /// It was in this epoch, and the response has at least that epoch.
    Told(Epoch),
    /// Another disk has a voter's address. It names a recovery, but hides its epoch from this voter.
    Hint,
}

/// The parts that the responses to Vote, BeginQuorumEpoch, EndQuorumEpoch and Fetch share.
struct Told<'a> {
    error_code: i16,
    epoch: Epoch,
    leader_at: Option<(&'a str, i32)>,
    tags: &'a UnknownTags,
}

impl Told<'_> {
    fn in_response(response: &PeerResponse) -> Option<Told<'_>> {
        macro_rules! told {
            ($response:ident, $partition:expr, $leader:expr) => {{
                let named =
                    $response.node_endpoints.iter().find(|it| it.node_id == $leader.leader_id);
                Told {
                    error_code: $partition.error_code,
                    epoch: $leader.leader_epoch,
                    leader_at: named.map(|it| (it.host.as_str(), it.port.into())),
                    tags: &$response.unknown_tags,
                }
            }};
            ($response:ident) => {{
                let partition = $response.topics.first()?.partitions.first()?;
                told!($response, partition, partition)
            }};
        }
        Some(match response {
            PeerResponse::Vote(it) => told!(it),
            PeerResponse::BeginQuorumEpoch(it) => told!(it),
            PeerResponse::EndQuorumEpoch(it) => told!(it),
            PeerResponse::Fetch(it) => {
                let partition = it.responses.first()?.partitions.first()?;
                told!(it, partition, partition.current_leader)
            }
            _ => return None,
        })
    }
}

impl Raft {
    /// Whether this is a known address, or that of a leader that was named at one.
    pub(crate) fn is_known_or_named(&self, at: &PeerAddress) -> bool {
        let named = self.named_leader_at.as_ref();
        named.is_some_and(|(host, port)| (host, *port) == (&at.host, at.port.into()))
            || self.is_known_address(&at.host, at.port)
    }

    /// Called before a response is handled. Returns what it says of a recovery that has left this voter out.
    pub(crate) fn note_trusted_response(
        &mut self,
        from: &PeerAddress,
        response: &PeerResponse,
    ) -> Option<RecoveryNews> {
        let told = Told::in_response(response)?;
        let recovery = self.recovery_told_by(from, &told);
        // With this error, another disk has that voter's address now.
        if told.error_code == ErrorCode::InvalidVoterKey.code() {
            let is_hint = recovery.is_some() && !mutated!(self, OverlooksRecoveredDisk);
            return is_hint.then_some(RecoveryNews::Hint);
        }
        let known = self.named_leader_at.as_ref().map(|(host, port)| (host.as_str(), *port));
        if let Some((host, port)) = told
            .leader_at
            .filter(|it| Some(*it) != known && self.is_known_address(&from.host, from.port))
        {
            self.named_leader_at = Some((host.to_owned(), port));
        }
        self.told_recovery = recovery.filter(|it| *it <= told.epoch);
        self.told_recovery.map(RecoveryNews::Told)
    }

    /// The recovery in a response, if the address is trusted and this voter was left out.
    fn recovery_told_by(&self, from: &PeerAddress, told: &Told<'_>) -> Option<Epoch> {
        recovery_in(told.tags)
            .filter(|it| self.was_left_out_of(*it) && self.is_known_address(&from.host, from.port))
    }

    /// Asks as a voter without a leader does. A leader and its followers would never ask, so both quorums would go on.
    pub(crate) fn ask_for_recovery(&mut self, cx: &mut Cx, at: PeerAddress) {
        let request = self.fetch_request(Duration::ZERO, false);
        self.send(cx, at, Purpose::FindRecovery, request);
    }

    /// Handles the outcome of that request. Until the recovered quorum has a leader, it tells no epoch.
    pub(crate) fn recovery_found(
        &mut self,
        cx: &mut Cx,
        at: &PeerAddress,
        news: Option<RecoveryNews>,
    ) {
        let has_taken_epoch = match news {
            Some(RecoveryNews::Told(epoch)) => self.maybe_transition(cx, epoch, None, Vec::new()),
            Some(RecoveryNews::Hint) | None => false,
        };
        if !has_taken_epoch {
            self.peers.failed(at, cx.now.time);
        }
    }

    /// Called as soon as that response changes the role, before this replica saves or tells its new epoch. Also called after the
    /// response. A replica that has not taken the epoch may only have looked for another quorum.
    pub(crate) fn save_told_recovery(&mut self, cx: &mut Cx) {
        let epoch = self.epoch;
        if let Some(recovery) = self.told_recovery.take_if(|it| epoch >= *it)
            && !mutated!(self, IgnoresToldRecovery)
        {
            // This ends when the replica has compared the logs, and has fetched a record of the recovered one.
            self.mark.refused_recovery = Some(recovery);
            cx.push(Action::SaveCommitted(self.mark.clone()));
        }
    }

    /// Whether this voter has records from before a recovery that it knew nothing of.
    fn was_left_out_of(&self, recovery: Epoch) -> bool {
        recovery.saturating_sub(self.log.last_epoch()) >= RECOVERY_EPOCH_GAP
            && recovery > self.last_recovery()
            && !self.is_left_behind_by_recovery()
            && self.has_records_to_lose()
            && (self.is_voter() || self.can_be_elected())
    }

    /// Adds the last recovery to the response to this request, if it is among the actions from index `first` on. An unused log may
    /// still give way, so it must not stop the elections of the earlier voters.
    pub(crate) fn tell_recovery(
        &self,
        cx: &mut Cx,
        first: usize,
        request: RequestId,
        version: i16,
    ) {
        // Without a record of that epoch, this replica has only heard of the recovery, and could not lead in place of the others.
        if !(RECOVERY_EPOCH_GAP..=self.log.last_epoch()).contains(&self.last_recovery())
            || self.is_unused()
        {
            return;
        }
        for action in &mut cx.actions[first..] {
            let Action::Respond { token, response } = action else { continue };
            // The earlier versions have no tagged fields.
            let tags = match response {
                _ if *token != request => continue,
                AnyResponse::Vote(it) => &mut it.unknown_tags,
                AnyResponse::BeginQuorumEpoch(it) if version >= 1 => &mut it.unknown_tags,
                AnyResponse::EndQuorumEpoch(it) if version >= 1 => &mut it.unknown_tags,
                AnyResponse::Fetch(it) if version >= 12 => &mut it.unknown_tags,
                _ => continue,
            };
            self.add_last_recovery(true, tags);
        }
    }
}

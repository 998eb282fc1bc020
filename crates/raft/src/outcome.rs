//! Handling of the outcomes of outgoing requests.

use crate::RpcFailure::{Disconnected, Refused, Timeout, Unreachable};
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use crate::trusted_responses::RecoveryNews;
use crate::{Action, LogLevel, PeerResponse, RpcFailure, RpcId};
use quorate_base::Incident;
use quorate_protocol::ErrorCode;

impl Raft {
    pub(crate) fn handle_outcome(
        &mut self,
        cx: &mut Cx,
        rpc: RpcId,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        // Requests of an earlier role are forgotten, and their outcomes ignored.
        let Some(call) = self.peers.finish(rpc) else {
            return;
        };
        let responded = !matches!(result, Err(Timeout | Disconnected | Refused | Unreachable));
        self.peers.note_response(&call.to, responded);
        if self.knows_live_leader(&call, responded) {
            self.peers.note_live_leader();
        }
        self.note_last_response(&call, &result);
        let recovery = result.as_ref().ok().and_then(|it| self.note_trusted_response(&call.to, it));
        if result.as_ref().is_err_and(|it| *it != RpcFailure::UnsupportedVersion) {
            self.as_follower().was_out_of_reach(call.to.node);
        }
        match call.purpose {
            Purpose::PreVote | Purpose::Vote => {
                self.as_candidate().handle_vote_response(cx, &call, result)
            }
            Purpose::BeginQuorumEpoch => {
                self.as_leader().handle_begin_epoch_response(cx, &call, result)
            }
            Purpose::EndQuorumEpoch => {
                self.as_resigned().handle_end_epoch_response(cx, &call, result)
            }
            Purpose::Fetch => self.as_follower().handle_fetch_response(cx, &call, result),
            Purpose::FetchSnapshot => self.as_follower().handle_snapshot_chunk(cx, &call, result),
            Purpose::DescribeLeader => self.as_follower().leader_described(cx, &call, result),
            Purpose::DescribeRefused => self.refused_leader_described(cx, &call, &result),
            Purpose::RequestVoters => self.as_follower().handle_voters_response(cx, &call, result),
            Purpose::FindOtherLeader => self.other_leader_found(cx, &call, result),
            Purpose::DescribeOtherLeader => self.other_leader_described(cx, &call, result),
            Purpose::FindRecovery => self.recovery_found(cx, &call.to, recovery),
            Purpose::UpdateVoter => {
                self.as_follower().handle_update_voter_response(cx, &call, result)
            }
            Purpose::JoinAdd | Purpose::JoinRemove => {
                self.as_follower().handle_join_response(cx, &call, result)
            }
            Purpose::FindNamesake => self.as_follower().handle_namesake_response(cx, &call, result),
            Purpose::ProbeJoinAddress => {
                self.as_follower().handle_join_address_response(cx, &call, &result)
            }
            Purpose::ProbeVote | Purpose::ProbeFetch => {
                self.handle_recovery_probe_response(cx, &call, result);
            }
            Purpose::ProbeVoter => self.as_leader().handle_probe_response(cx, &call, result),
            Purpose::ProbeAddress => self.as_leader().handle_address_response(cx, &call, &result),
            Purpose::ProbeReportedAddress => {
                self.as_follower().handle_reported_address_response(cx, &call, &result)
            }
            Purpose::ProbeOwnAddress => {
                self.as_leader().handle_own_address_response(cx, &call, &result)
            }
        }
        self.save_told_recovery(cx);
        self.told_recovery = None;
        if recovery == Some(RecoveryNews::Hint) {
            self.ask_for_recovery(cx, call.to);
        }
    }

    /// Whether this replica leads, or its leader has just responded. It then needs no other voter to find one.
    fn knows_live_leader(&self, call: &Outstanding, responded: bool) -> bool {
        match &self.role {
            RoleState::Follower(state) => responded && call.to.node == Some(state.leader),
            _ => self.is_leader(),
        }
    }

    /// This replica cannot use the response. It calls the peer again after a pause, and logs the reason once.
    pub(crate) fn handle_bad_response(&mut self, cx: &mut Cx, call: &Outstanding, why: &str) {
        self.peers.failed(&call.to, cx.now.time);
        if !self.peers.should_log_failure(&call.to, why, cx.now.time) {
            return;
        }
        let (host, port) = (&call.to.host, call.to.port);
        let peer = match call.to.node {
            Some(node) => format!("node {node} at {host}:{port}"),
            None => format!("{host}:{port}"),
        };
        let what = call.purpose.request_name();
        self.warn(cx, format!("{what} request to {peer} failed: {why}; retrying"));
    }

    /// Handles a failed call. Logs the cause if it is more than an unreachable peer.
    pub(crate) fn handle_failed_call(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: &Result<PeerResponse, RpcFailure>,
    ) {
        match result {
            Ok(response) => {
                let why = match error_of(response) {
                    0 => "the response lacks the metadata partition, or belongs to another request"
                        .to_owned(),
                    code => error_text(code),
                };
                self.handle_bad_response(cx, call, &why);
            }
            Err(RpcFailure::Malformed) => {
                self.handle_bad_response(cx, call, "the response cannot be decoded")
            }
            Err(RpcFailure::Authentication) => {
                self.handle_bad_response(cx, call, "TLS or SASL failed")
            }
            Err(RpcFailure::UnsupportedVersion) => {
                self.handle_bad_response(cx, call, "it supports no usable version of this request");
            }
            // Unreachable peers are normal, and a missing leader is logged elsewhere (`leaderless.rs`).
            Err(Timeout | Disconnected | Refused | Unreachable) => {
                self.peers.failed(&call.to, cx.now.time);
                self.as_follower().node_refused(call.to.node);
            }
        }
    }

    /// Handles an error code in a response's partition. A peer that does not lead (any more) is not worth a log line.
    pub(crate) fn handle_error_code(&mut self, cx: &mut Cx, call: &Outstanding, code: i16) {
        let ordinary = [
            ErrorCode::FencedLeaderEpoch,
            ErrorCode::UnknownLeaderEpoch,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::BrokerNotAvailable,
        ];
        self.as_follower().node_refused(call.to.node);
        if ordinary.iter().any(|error| error.code() == code) {
            self.peers.failed(&call.to, cx.now.time);
        } else {
            self.handle_bad_response(cx, call, &error_text(code));
        }
    }

    pub(crate) fn report(&self, cx: &mut Cx, incident: Incident, message: String) {
        cx.push(Action::Log { level: LogLevel::Incident(incident), message });
    }

    pub(crate) fn warn(&self, cx: &mut Cx, message: String) {
        cx.push(Action::Log { level: LogLevel::Warn, message });
    }
}

pub(crate) fn error_of(response: &PeerResponse) -> i16 {
    match response {
        PeerResponse::Vote(r) => r.error_code,
        PeerResponse::BeginQuorumEpoch(r) => r.error_code,
        PeerResponse::EndQuorumEpoch(r) => r.error_code,
        PeerResponse::Fetch(r) => r.error_code,
        PeerResponse::FetchSnapshot(r) => r.error_code,
        PeerResponse::DescribeQuorum(r) => r.error_code,
        PeerResponse::AddRaftVoter(r) => r.error_code,
        PeerResponse::RemoveRaftVoter(r) => r.error_code,
        PeerResponse::UpdateRaftVoter(r) => r.error_code,
        PeerResponse::TransferLeadership(r) => r.error_code,
        PeerResponse::ApiVersions(r) => r.error_code,
    }
}

/// The name of an error code.
pub(crate) fn error_text(code: i16) -> String {
    match ErrorCode::from_code(code) {
        Some(error) => format!("{} ({})", error.name(), error.message()),
        None => format!("unknown error {code}"),
    }
}

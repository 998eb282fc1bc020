//! Transfers leadership to a voter that the administrator chooses (Raft thesis §3.10). Kafka has no request for this;
//! Quorate's own request is not advertised in ApiVersions.

use crate::RequestId;
use crate::fetch::ParkedFetch;
use crate::handler::AsLeader;
use crate::raft::{Cx, Raft};
use crate::responses::respond;
use crate::role::RoleState;
use quorate_base::{Epoch, NodeId, Offset, Time};
use quorate_protocol::messages::{TransferLeadershipRequest, TransferLeadershipResponse};
use quorate_protocol::{AnyResponse, ErrorCode};
use std::time::Duration;

/// No transfer waits longer than this for its successor, whatever the request allows.
const LONGEST_WAIT: Duration = Duration::from_secs(300);

/// A transfer that waits for its successor to catch up.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeadershipTransfer {
    to: NodeId,
    /// The log's end when the transfer was requested. The successor must have at least this much.
    end: Offset,
    since: Time,
    pub deadline: Time,
}

/// A request that gets its response when the outcome of its transfer is known.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TransferRequest {
    token: RequestId,
    to: NodeId,
    /// The epoch in which it was requested.
    epoch: Epoch,
    /// Set when this replica has resigned: when to stop waiting for the next leader.
    respond_by: Option<Time>,
}

impl AsLeader<'_> {
    pub(crate) fn handle_transfer(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        request: &TransferLeadershipRequest,
    ) {
        let to = NodeId(request.successor_id);
        if !self.is_our_cluster(request.cluster_id.as_ref()) {
            let why = format!("this is cluster {}", self.config.cluster_id);
            return self.respond_to_transfer(cx, token, ErrorCode::InconsistentClusterId, why);
        }
        let RoleState::Leader(state) = &self.role else {
            let why = "this controller is not the leader".to_owned();
            return self.respond_to_transfer(cx, token, ErrorCode::NotLeaderOrFollower, why);
        };
        if to == self.config.node_id {
            return self.respond_to_transfer(cx, token, ErrorCode::None, String::new());
        }
        if !state.voters.contains_key(&to) {
            let why = format!("{to} is not one of the voters {:?}", self.voters().ids());
            return self.respond_to_transfer(cx, token, ErrorCode::VoterNotFound, why);
        }
        self.transfer_interrupted(cx, "another transfer was requested");
        let epoch = self.epoch;
        *self.transfer_mut() = Some(TransferRequest { token, to, epoch, respond_by: None });
        let ms = u64::try_from(request.timeout_ms).unwrap_or(0);
        self.start_transfer(cx, to, Duration::from_millis(ms).min(LONGEST_WAIT));
    }

    /// A transfer for which no client waits.
    pub(crate) fn transfer_leader(&mut self, cx: &mut Cx, to: Option<NodeId>) {
        let Some(to) = to else {
            return self.resign_to_successors(cx, None);
        };
        let RoleState::Leader(state) = &self.role else {
            return;
        };
        if state.voters.contains_key(&to) {
            self.transfer_interrupted(cx, "another transfer was requested");
            self.start_transfer(cx, to, self.config.request_timeout);
        } else if to != self.config.node_id {
            let voters = self.voters().ids();
            let text =
                format!("leadership was not transferred: {to} is not one of the voters {voters:?}");
            self.warn(cx, text);
        }
    }

    fn start_transfer(&mut self, cx: &mut Cx, to: NodeId, wait: Duration) {
        let (end, deadline) = (self.log.end().offset, cx.now.time + wait);
        if let Some(state) = self.state_mut() {
            let since = cx.now.time;
            state.pending_transfer = Some(LeadershipTransfer { to, end, since, deadline });
        }
        self.poll_pending_transfer(cx);
    }

    /// Resigns as soon as the successor has the whole log. Under a steady stream of appends the successor is always
    /// slightly behind. So at the end of the wait it only needs the log as of the request. A successor that does not
    /// fetch has stopped, even if it had the whole log: another voter would be elected.
    pub(crate) fn poll_pending_transfer(&mut self, cx: &mut Cx) {
        let RoleState::Leader(state) = &self.role else {
            return;
        };
        let Some(pending_transfer) = state.pending_transfer else { return };
        let successor = state.voters.get(&pending_transfer.to);
        let end = successor.and_then(|p| p.end).unwrap_or(0);
        let is_waiting =
            |it: &ParkedFetch| it.replica().is_some_and(|r| r.id == pending_transfer.to);
        let fetches = self.parked.values().any(is_waiting)
            || successor
                .and_then(|p| p.last_fetch)
                .is_some_and(|at| at.time >= pending_transfer.since);
        let over = cx.now.time >= pending_transfer.deadline;
        let has_enough = end >= self.log.end().offset || (over && end >= pending_transfer.end);
        if fetches && has_enough {
            self.resign_to_successors(cx, Some(pending_transfer.to));
        } else if over {
            if let Some(state) = self.state_mut() {
                state.pending_transfer = None;
            }
            let (to, want) = (pending_transfer.to, pending_transfer.end);
            let text = if fetches {
                format!(
                    "voter {to} has not caught up in time; its log ends at {end}, and {want} is needed"
                )
            } else {
                format!("voter {to} does not fetch from this leader: check that it is running")
            };
            self.warn(cx, format!("leadership was not transferred: {text}"));
            if let Some(requested) = self.transfer_mut().take() {
                self.respond_to_transfer(cx, requested.token, ErrorCode::RequestTimedOut, text);
            }
        }
    }

    /// Responds once the next leader is known.
    pub(crate) fn poll_transfer(&mut self, cx: &mut Cx) {
        let leads = self.is_leader().then_some(self.epoch);
        let wait = self.config.election_timeout;
        let Some(requested) = self.transfer_mut() else { return };
        let (token, to, epoch) = (requested.token, requested.to, requested.epoch);
        if leads == Some(epoch) {
            return;
        }
        let respond_by = *requested.respond_by.get_or_insert(cx.now.time + wait);
        let (error, text) = match self.known_leader() {
            Some(leader) if leader == to => (ErrorCode::None, String::new()),
            Some(leader) if self.epoch > epoch => {
                let text = format!("{leader} was elected in epoch {} instead of {to}", self.epoch);
                (ErrorCode::EligibleLeadersNotAvailable, text)
            }
            _ if cx.now.time >= respond_by => {
                let text = format!(
                    "this controller resigned in epoch {epoch}, but no leader is known yet"
                );
                (ErrorCode::RequestTimedOut, text)
            }
            _ => return,
        };
        *self.transfer_mut() = None;
        self.respond_to_transfer(cx, token, error, text);
    }

    /// Responds to the waiting client. A transfer that has started continues.
    pub(crate) fn transfer_interrupted(&mut self, cx: &mut Cx, why: &str) {
        if let Some(requested) = self.transfer_mut().take() {
            self.respond_to_transfer(
                cx,
                requested.token,
                ErrorCode::OperationNotAttempted,
                why.to_owned(),
            );
        }
    }

    pub(crate) fn cancel_transfer_request(&mut self, token: RequestId) {
        *self.transfer_mut() = self.transfer.filter(|requested| requested.token != token);
    }

    fn respond_to_transfer(&self, cx: &mut Cx, token: RequestId, error: ErrorCode, why: String) {
        let response = TransferLeadershipResponse {
            error_code: error.code(),
            error_message: (!why.is_empty()).then(|| why.as_str().into()),
            leader_id: NodeId::or_minus_one(self.known_leader()),
            leader_epoch: self.epoch,
            ..Default::default()
        };
        respond(cx, token, AnyResponse::TransferLeadership(response));
    }
}

impl Raft {
    pub(crate) fn transfer_timeout(&self) -> Option<(Time, &'static str)> {
        let at = self.transfer.as_ref()?.respond_by?;
        Some((at, "respond that no leader is known after a transfer"))
    }
}

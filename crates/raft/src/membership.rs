//! A follower's own entry in the voter set: it reports changed endpoints (KIP-853), and joins by itself if that is
//! configured (KIP-1186).

use crate::handler::AsFollower;
use crate::own_address::is_own_response;
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::reported_address::is_local;
use crate::role::RoleState;
use crate::same_quorum::{describe_request, described_partition};
use crate::voter_update::probe_request;
use crate::{PeerAddress, PeerRequest, PeerResponse, RpcFailure, Voter};
use quorate_base::{Incident, NodeId, ReplicaKey, Time};
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::{
    AddRaftVoterRequest, RemoveRaftVoterRequest, UpdateRaftVoterRequest, add_raft_voter_request,
    update_raft_voter_request,
};
use std::time::Duration;

impl Raft {
    /// Remembers whether this process has been a voter.
    pub(crate) fn note_own_vote(&mut self) {
        self.committed_at_start = self.committed_at_start.or(match &self.role {
            RoleState::Follower(state) => state.leader_high_watermark,
            RoleState::Leader(_) => self.high_watermark,
            _ => None,
        });
        let current =
            self.high_watermark.filter(|hw| self.committed_at_start.is_some_and(|it| *hw >= it));
        self.was_voter |=
            current.is_some_and(|hw| self.history.at(hw).contains(self.config.local_key()));
    }
}

impl AsFollower<'_> {
    /// Sends the request that is due to the leader, if any. True if one was sent.
    pub(crate) fn poll_membership(&mut self, cx: &mut Cx, to: &PeerAddress) -> bool {
        let now = cx.now.time;
        let RoleState::Follower(state) = &self.role else {
            return false;
        };
        if !state.has_fetched || !self.config.is_controller {
            return false;
        }
        let (update_due, join_due) = (state.update_voter_at <= now, state.join_at <= now);
        if self.is_voter() {
            self.call_own_addresses(cx);
            return update_due && self.report_entry(cx, to);
        }
        // The driver says why, if that lasts. It is also false during a healthy disk's first save.
        if !self.can_save_vote {
            return false;
        }
        if let Some(why) = self.why_unfit_to_join() {
            let me = self.config.node_id;
            self.warn_once_a_minute(cx, me, why);
            return false;
        }
        let may_join = self.config.auto_join && self.kraft_version() > 0 && !self.was_voter;
        if !may_join || !join_due || !self.is_caught_up() || self.broker_has_own_id {
            return false;
        }
        if self.advertises(to) {
            let (me, host, port) = (self.config.node_id, &to.host, to.port);
            let why = format!(
                "this controller does not join, because it advertises {host}:{port}, which is its leader's address. Correct \
                 advertised.listeners"
            );
            self.warn_once_a_minute(cx, me, why);
            return false;
        }
        let (purpose, request) = match self.namesake() {
            None => (Purpose::JoinAdd, self.add_request()),
            Some(_) => (Purpose::FindNamesake, describe_request()),
        };
        self.send(cx, to.clone(), purpose, request);
        true
    }

    /// Kafka's leader would add a voter at its own address. It exits when it calls itself there.
    fn advertises(&self, address: &PeerAddress) -> bool {
        let mut own = self.config.listeners.iter();
        own.any(|it| it.port == address.port && it.host.eq_ignore_ascii_case(&address.host))
    }

    /// The voter with this node's id and another directory.
    fn namesake(&self) -> Option<ReplicaKey> {
        self.voters().get(self.config.node_id).map(|voter| voter.key).filter(|_| !self.is_voter())
    }

    /// A voter that has not fetched for this long is gone. A restart takes less.
    fn gone_after(&self) -> Duration {
        self.config.fetch_timeout * 3
    }

    /// The voter set has this node's id with another directory. That is this node's former disk, or another controller that
    /// was given the same node.id. The other controller still fetches, and must not lose its vote.
    pub(crate) fn handle_namesake_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        let now = cx.now.time;
        let (me, again) = (self.config.node_id, now + self.config.fetch_timeout);
        let Some(state) = self.state_mut() else { return };
        state.join_at = again;
        let Some(quorum) = described_partition(&result).filter(|it| it.error_code == 0) else {
            return self.peers_mut().failed(&call.to, now);
        };
        self.peers_mut().succeeded(&call.to);
        // The leader's clock has set both times.
        let last_fetch = |id: NodeId| {
            let voter = quorum.current_voters.iter().find(|voter| voter.replica_id == id.0);
            voter.map(|it| it.last_fetch_timestamp).filter(|it| *it >= 0)
        };
        let age =
            last_fetch(NodeId(quorum.leader_id)).zip(last_fetch(me)).map(|(now, at)| now - at);
        let limit = i64::try_from(self.config.fetch_timeout.as_millis()).unwrap_or(i64::MAX);
        let fetches = quorum.leader_id == me.0 || age.is_some_and(|age| age < limit);
        let Some(namesake) = self.namesake() else { return };
        let Some(state) = self.state_mut() else { return };
        let known = state.silent_namesake.take().filter(|(key, _)| *key == namesake);
        if !fetches {
            let since = known.map_or(now, |(_, since)| since);
            return self.replace_silent_namesake(cx, &call.to, namesake, since);
        }
        let why = format!(
            "another controller has node.id {me} and is a voter, so this one does not join. Give this node an id of its own and \
             format its directory again. If it replaces the other controller, stop that one first"
        );
        if self.peers_mut().should_log_failure(&call.to, &why, now) {
            self.report(cx, Incident::DuplicateNode, why);
        }
    }

    /// The leader has just shown that this voter does not fetch. Only such a response starts a removal, because the voter may return at
    /// any time. And a node whose own address does not work could not take its place.
    fn replace_silent_namesake(
        &mut self,
        cx: &mut Cx,
        leader: &PeerAddress,
        namesake: ReplicaKey,
        since: Time,
    ) {
        let is_gone = cx.now.time >= since + self.gone_after();
        let Some(state) = self.state_mut() else { return };
        if std::mem::take(&mut state.reaches_itself) && is_gone {
            let request = RemoveRaftVoterRequest {
                cluster_id: Some(self.config.cluster_id.as_str().into()),
                voter_id: namesake.id.0,
                voter_directory_id: namesake.directory_id.unwrap_or_default(),
                ..Default::default()
            };
            return self.send(
                cx,
                leader.clone(),
                Purpose::JoinRemove,
                PeerRequest::RemoveRaftVoter(request),
            );
        }
        state.silent_namesake = Some((namesake, since));
        if let Ok(own) = self.default_address(&self.own_voter())
            && self.peers.is_ready(&own, cx.now.time)
        {
            let probe = probe_request(&self.config.cluster_id, self.config.local_key());
            self.send(cx, own, Purpose::ProbeJoinAddress, probe);
        }
    }

    pub(crate) fn handle_join_address_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: &Result<PeerResponse, RpcFailure>,
    ) {
        let Some(state) = self.state_mut() else { return };
        let leader = state.leader;
        // Only a leader on the same machine could call such an address.
        let is_private = is_local(&call.to.host)
            && self.leader_address(leader).is_some_and(|it| !is_local(&it.host));
        let Some(state) = self.state_mut() else { return };
        state.reaches_itself = is_own_response(result) && !is_private;
        if state.reaches_itself {
            return self.peers_mut().succeeded(&call.to);
        }
        let why = format!(
            "voter {} is silent, but this controller does not take its place, because the leader may not reach it at {}:{}. Check \
             node.id and advertised.listeners",
            self.config.node_id, call.to.host, call.to.port
        );
        if self.peers_mut().should_log_failure(&call.to, &why, cx.now.time) {
            self.warn(cx, why);
        }
    }

    /// A follower's own high watermark ends with its log, also if the leader's is far ahead.
    fn is_caught_up(&self) -> bool {
        let RoleState::Follower(state) = &self.role else { return false };
        state.leader_high_watermark == Some(self.log.end().offset) && self.recovery_due.is_none()
    }

    /// Reports this voter's entry if the leader lacks it. True if it did.
    fn report_entry(&mut self, cx: &mut Cx, to: &PeerAddress) -> bool {
        let entry = self.entry_to_report();
        if !self.leader_lacks(&entry) {
            return false;
        }
        let request = self.update_request(&entry);
        if let Some(state) = self.state_mut() {
            (state.reported, state.updated_leader) = (entry.listeners, false);
        }
        self.send(cx, to.clone(), Purpose::UpdateVoter, request);
        true
    }

    /// At kraft.version 0 only the leader's memory holds the report, so each new leader gets one.
    fn leader_lacks(&self, entry: &Voter) -> bool {
        let RoleState::Follower(state) = &self.role else {
            return false;
        };
        if entry.listeners.is_empty() {
            return false;
        }
        if self.kraft_version() == 0 {
            !state.updated_leader || state.reported != entry.listeners
        } else {
            !self.voters().get(self.config.node_id).is_some_and(|it| entry.is_same_as(it))
        }
    }

    fn update_request(&self, entry: &Voter) -> PeerRequest {
        let (min, max) = self.config.kraft_version_range;
        let level = |level: u16| i16::try_from(level).unwrap_or(i16::MAX);
        let mut listeners = Vec::from_iter(&entry.listeners);
        if self.kraft_version() == 0 {
            // The upgrade checks that all voters have the first one.
            listeners
                .sort_by_key(|it| !it.name.eq_ignore_ascii_case(&self.config.default_listener));
        }
        let listeners = listeners.into_iter().map(|e| update_raft_voter_request::Listener {
            name: e.name.as_str().into(),
            host: e.host.as_str().into(),
            port: e.port,
            ..Default::default()
        });
        PeerRequest::UpdateRaftVoter(UpdateRaftVoterRequest {
            cluster_id: Some(self.config.cluster_id.as_str().into()),
            current_leader_epoch: self.epoch,
            voter_id: self.config.node_id.0,
            voter_directory_id: self.config.directory_id,
            listeners: listeners.collect(),
            kraft_version_feature: update_raft_voter_request::KRaftVersionFeature {
                min_supported_version: level(min),
                max_supported_version: level(max),
                ..Default::default()
            },
            unknown_tags: self.passes.show(self.epoch_leader, self.epoch),
        })
    }

    fn add_request(&self) -> PeerRequest {
        let listeners = self.config.listeners.iter().map(|e| add_raft_voter_request::Listener {
            name: e.name.as_str().into(),
            host: e.host.as_str().into(),
            port: e.port,
            ..Default::default()
        });
        PeerRequest::AddRaftVoter(AddRaftVoterRequest {
            cluster_id: Some(self.config.cluster_id.as_str().into()),
            timeout_ms: i32::try_from(self.config.request_timeout.as_millis()).unwrap_or(i32::MAX),
            voter_id: self.config.node_id.0,
            voter_directory_id: self.config.directory_id,
            listeners: listeners.collect(),
            // This replica must keep fetching for the change to commit.
            ack_when_committed: false,
            ..Default::default()
        })
    }

    pub(crate) fn handle_update_voter_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        let again = cx.now.time + self.config.fetch_timeout;
        let response = match result {
            Ok(PeerResponse::UpdateRaftVoter(response)) => response,
            other => {
                if let Some(state) = self.state_mut() {
                    state.update_voter_at = again;
                    // A leader of Kafka 3.8 or before does not know the request.
                    state.updated_leader |= other == Err(RpcFailure::UnsupportedVersion);
                }
                return self.peers_mut().failed(&call.to, cx.now.time);
            }
        };
        self.peers_mut().succeeded(&call.to);
        let leader = &response.current_leader;
        let endpoints = self.endpoints_on_default_listener(
            u16::try_from(leader.port)
                .ok()
                .filter(|_| !leader.host.is_empty())
                .map(|port| (leader.host.as_str(), port))
                .into_iter(),
        );
        if self.maybe_transition(
            cx,
            leader.leader_epoch,
            NodeId::known(leader.leader_id),
            endpoints,
        ) {
            return;
        }
        if let Some(state) = self.state_mut() {
            state.update_voter_at = again;
            let settled = [ErrorCode::None, ErrorCode::UnsupportedVersion];
            state.updated_leader |= settled.iter().any(|e| e.code() == response.error_code);
        }
    }

    pub(crate) fn handle_join_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        let again = cx.now.time + self.config.fetch_timeout;
        if let Some(state) = self.state_mut() {
            state.join_at = again;
        }
        let (code, message) = match result {
            Ok(PeerResponse::AddRaftVoter(it)) => (it.error_code, it.error_message),
            Ok(PeerResponse::RemoveRaftVoter(it)) => (it.error_code, it.error_message),
            _ => return self.peers_mut().failed(&call.to, cx.now.time),
        };
        self.peers_mut().succeeded(&call.to);
        if code == 0 {
            return;
        }
        let why = format!(
            "this controller has not joined the voters, and tries again. The leader has refused {} with {}: {}",
            call.purpose.request_name(),
            ErrorCode::from_code(code).map_or("an unknown error", ErrorCode::name),
            message.unwrap_or_default()
        );
        if self.peers_mut().should_log_failure(&call.to, &why, cx.now.time) {
            self.warn(cx, why);
        }
    }
}

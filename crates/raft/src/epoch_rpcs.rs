//! BeginQuorumEpoch and EndQuorumEpoch: a leader notifies the voters that it leads or has resigned.

use crate::election_reason::ElectionReason;
use crate::handler::{AsLeader, AsResigned};
use crate::mutant::mutated;
use crate::pass::acknowledge_pass;
use crate::peers::{Outstanding, Purpose};
use crate::raft::{Cx, Raft};
use crate::responses::{NamedLeader, TOPIC, respond};
use crate::role::RoleState;
use crate::voter_set::known_directory;
use crate::{Endpoint, PeerRequest, PeerResponse, RequestId, RpcFailure};
use quorate_base::{Epoch, NodeId, ReplicaKey};
use quorate_protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, EndQuorumEpochRequest,
    EndQuorumEpochResponse, begin_quorum_epoch_request as begin_request,
    begin_quorum_epoch_response as begin_response, end_quorum_epoch_request as end_request,
    end_quorum_epoch_response as end_response,
};
use quorate_protocol::{AnyResponse, ErrorCode, UnknownTags};

/// Handles a request whose fields BeginQuorumEpoch and EndQuorumEpoch share.
macro_rules! epoch_request_handler {
    ($name:ident, $judge:ident, $api:ident, $request:ident, $response:ident, $parts:ident) => {
        pub(crate) fn $name(
            &mut self,
            cx: &mut Cx,
            token: RequestId,
            listener: &str,
            version: i16,
            request: &$request,
        ) {
            let refuse = |error: ErrorCode| {
                let error_code = error.code();
                AnyResponse::$api($response { error_code, ..Default::default() })
            };
            if !self.is_our_cluster(request.cluster_id.as_ref()) {
                let first = request.topics.first().and_then(|it| it.partitions.first());
                let from = first.and_then(|it| NodeId::known(it.leader_id));
                self.report_other_cluster(cx, from, request.cluster_id.as_ref());
                return respond(cx, token, refuse(ErrorCode::InconsistentClusterId));
            }
            let partition = match request.topics.as_slice() {
                [topic] if topic.topic_name == TOPIC => match topic.partitions.as_slice() {
                    [partition] if partition.partition_index == 0 => partition,
                    _ => return respond(cx, token, refuse(ErrorCode::InvalidRequest)),
                },
                _ => return respond(cx, token, refuse(ErrorCode::InvalidRequest)),
            };
            let error = self.$judge(cx, request, partition);
            self.charge_request();
            let leader = match error {
                Some(ErrorCode::InvalidVoterKey) => NamedLeader::unrelated(partition.leader_epoch),
                _ => self.leader_for(listener),
            };
            let endpoints =
                leader.endpoint.filter(|_| version >= 1).map(|(host, port)| $parts::NodeEndpoint {
                    node_id: NodeId::or_minus_one(leader.id),
                    host,
                    port,
                    ..Default::default()
                });
            let response = $response {
                topics: vec![$parts::TopicData {
                    topic_name: TOPIC.into(),
                    partitions: vec![$parts::PartitionData {
                        partition_index: 0,
                        error_code: error.unwrap_or(ErrorCode::None).code(),
                        leader_id: NodeId::or_minus_one(leader.id),
                        leader_epoch: leader.epoch,
                        unknown_tags: match error {
                            Some(_) => UnknownTags::default(),
                            None => self.add_receiving(
                                cx.now.time,
                                acknowledge_pass(&partition.unknown_tags),
                            ),
                        },
                    }],
                    ..Default::default()
                }],
                node_endpoints: endpoints.into_iter().collect(),
                ..Default::default()
            };
            respond(cx, token, AnyResponse::$api(response));
        }
    };
}

impl AsLeader<'_> {
    pub(crate) fn begin_epoch_request(&mut self, cx: &Cx, voter: NodeId) -> PeerRequest {
        let unconfirmed = self.directory_to_prove(cx, voter);
        let listed = self.voters().get(voter).and_then(|v| v.key.directory_id);
        let directory = listed.or(unconfirmed);
        let pass = self.passes_mut().issue(voter);
        let endpoints = self.announced_listeners().iter().map(|e| begin_request::LeaderEndpoint {
            name: e.name.as_str().into(),
            host: e.host.as_str().into(),
            port: e.port,
            ..Default::default()
        });
        PeerRequest::BeginQuorumEpoch(BeginQuorumEpochRequest {
            cluster_id: Some(self.config.cluster_id.as_str().into()),
            voter_id: voter.0,
            topics: vec![begin_request::TopicData {
                topic_name: TOPIC.into(),
                partitions: vec![begin_request::PartitionData {
                    partition_index: 0,
                    voter_directory_id: directory.unwrap_or_default(),
                    leader_id: self.config.node_id.0,
                    leader_epoch: self.epoch,
                    unknown_tags: pass,
                }],
                ..Default::default()
            }],
            leader_endpoints: endpoints.collect(),
            ..Default::default()
        })
    }

    pub(crate) fn handle_begin_epoch_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        let partition = match &result {
            Ok(PeerResponse::BeginQuorumEpoch(response)) if response.error_code == 0 => {
                response.topics.first().and_then(|t| t.partitions.first())
            }
            _ => None,
        };
        if let (Err(failure), Some(voter)) = (&result, call.to.node) {
            let is_unsupported = *failure == RpcFailure::UnsupportedVersion;
            self.passes_mut().not_delivered(voter, is_unsupported);
        }
        if matches!(result, Err(RpcFailure::Timeout)) {
            // It may be cut off. It is called at a fixed interval: a growing pause would delay its return once it is
            // reachable again.
            return;
        }
        let Some(partition) = partition else {
            self.handle_failed_call(cx, call, &result);
            return self.notify_again_after_pause(cx, call);
        };
        if partition.error_code == 0 {
            self.peers_mut().succeeded(&call.to);
            self.voter_accepted(cx, call.to.node, &partition.unknown_tags);
        } else if !self.claim_refused(cx, call, partition.error_code) {
            self.handle_error_code(cx, call, partition.error_code);
        }
        if partition.error_code != ErrorCode::InvalidVoterKey.code()
            || mutated!(self, LearnsFromStrangers)
        {
            self.maybe_transition(
                cx,
                partition.leader_epoch,
                NodeId::known(partition.leader_id),
                Vec::new(),
            );
        }
    }

    fn notify_again_after_pause(&mut self, cx: &mut Cx, call: &Outstanding) {
        let now = cx.now.time;
        let unheard_since = call.sent + self.config.fetch_timeout / 2;
        if let (Some(state), Some(id)) = (self.state_mut(), call.to.node)
            && let Some(progress) = state.voters.get_mut(&id)
            // A voter that has fetched since then knows the leader.
            && progress.begin_epoch_at <= unheard_since
        {
            // The pause after the failure decides when the next call is sent.
            progress.begin_epoch_at = progress.begin_epoch_at.min(now);
        }
    }
}

impl Raft {
    epoch_request_handler!(
        handle_begin_epoch,
        process_begin_epoch,
        BeginQuorumEpoch,
        BeginQuorumEpochRequest,
        BeginQuorumEpochResponse,
        begin_response
    );
    epoch_request_handler!(
        handle_end_epoch,
        process_end_epoch,
        EndQuorumEpoch,
        EndQuorumEpochRequest,
        EndQuorumEpochResponse,
        end_response
    );

    /// The error if the sender cannot be the leader of `epoch`. The sender of either request claims to lead in it.
    fn validate_leader(&mut self, cx: &mut Cx, leader: NodeId, epoch: Epoch) -> Option<ErrorCode> {
        if epoch < self.epoch {
            return Some(ErrorCode::FencedLeaderEpoch);
        }
        let mut other = self.epoch_leader.filter(|known| epoch == self.epoch && *known != leader);
        if let Some(known) = other
            && matches!(self.role, RoleState::Unattached(_))
            && self.voters().get(leader).is_some()
            && self.voters().get(known).is_none()
        {
            // This replica knows the other leader by name only, perhaps from another quorum. The caller has to show its
            // log anyway.
            self.leave_leader(cx);
            other = None;
        }
        let impossible =
            leader.0 < 0 || leader == self.config.node_id || !self.is_plausible_leader(cx, epoch);
        // Its leader names a real successor soon enough. Without a leader, it would give its vote to anybody.
        let stays = epoch > self.epoch
            && self.is_observer_with_leader(cx.now.time)
            && !mutated!(self, TrustsAnyKnownEndpoint);
        (impossible || stays || other.is_some()).then_some(ErrorCode::InvalidRequest)
    }

    fn process_begin_epoch(
        &mut self,
        cx: &mut Cx,
        request: &BeginQuorumEpochRequest,
        partition: &begin_request::PartitionData,
    ) -> Option<ErrorCode> {
        let (leader, epoch) = (NodeId(partition.leader_id), partition.leader_epoch);
        let named = request.leader_endpoints.iter().map(|e| (&e.name, &e.host, e.port));
        let endpoints = match crate::listeners::endpoints(named) {
            Ok(endpoints) => endpoints,
            Err((error, _)) => return Some(error),
        };
        self.note_later_member(cx, epoch, partition.voter_directory_id);
        self.note_fellow_voter(leader, epoch);
        self.note_calling_leader(cx, (leader, epoch), partition.voter_directory_id);
        let is_me = !self.is_looking_before_leading()
            && !self.spares_earlier_leader(epoch)
            && !self.hides_recovery_from(epoch)
            && self.is_me(NodeId::known(request.voter_id), partition.voter_directory_id)
            && !self.is_of_stranger(leader, epoch, partition.voter_directory_id)
            && !self.rules_out_a_leader_in(epoch);
        // A voter ignores the epoch in a request that was meant for another directory. An observer uses it to find its
        // leader.
        if !is_me && self.is_voter() && !mutated!(self, LearnsFromStrangers) {
            self.note_other_leader(cx, leader, epoch, &endpoints);
            let directory_id = known_directory(partition.voter_directory_id);
            let wanted = ReplicaKey { id: NodeId(request.voter_id), directory_id };
            self.report_other_list(cx, ReplicaKey { id: leader, directory_id: None }, wanted);
            return Some(ErrorCode::InvalidVoterKey);
        }
        if let Some(error) = self.validate_leader(cx, leader, epoch) {
            return Some(error);
        }
        let may_call = self.may_call(&endpoints);
        // A leader that has moved must not delay the election of one that this replica may call.
        let has_moved = !may_call
            && !endpoints.is_empty()
            && !mutated!(self, WaitsForMovedLeader)
            && matches!(&self.role, RoleState::Follower(it) if !it.has_fetched && !it.leader_resigned);
        let endpoints = match may_call {
            true if self.moves_live_leader(cx, (leader, epoch), &endpoints, partition) => {
                Vec::new()
            }
            true if self.passes.is_from_other(leader, epoch, &partition.unknown_tags) => {
                self.with_known_listeners(&endpoints)
            }
            true => endpoints,
            false => Vec::new(),
        };
        let is_news = self.maybe_transition(cx, epoch, Some(leader), endpoints.clone());
        // An observer does not take the epoch of a leader that it cannot call.
        if !is_news && !has_moved && epoch == self.epoch {
            self.leader_is_alive(cx, leader, endpoints);
        }
        if is_me {
            self.passes.receive(leader, epoch, &partition.unknown_tags);
        }
        (!is_me).then_some(ErrorCode::InvalidVoterKey)
    }

    /// Whether a request without the leader's pass names another address than the one at which the leader responds.
    fn moves_live_leader(
        &self,
        cx: &Cx,
        (leader, epoch): (NodeId, Epoch),
        named: &[Endpoint],
        partition: &begin_request::PartitionData,
    ) -> bool {
        let RoleState::Follower(state) = &self.role else { return false };
        let both = self.on_default_listener(named).zip(self.leader_address(leader));
        (state.leader, self.epoch) == (leader, epoch)
            && !mutated!(self, TrustsAnyKnownEndpoint)
            && self.has_live_leader(state, cx.now.time)
            && !self.passes.is_from_leader(leader, epoch, &partition.unknown_tags)
            && both
                .is_some_and(|(named, used)| (&named.host, named.port) != (&used.host, used.port))
    }

    /// This replica sends brokers to the leader's other listeners, and never calls those itself. So only the leader may change them.
    fn with_known_listeners(&self, named: &[Endpoint]) -> Vec<Endpoint> {
        let Some(called) = self.on_default_listener(named) else { return Vec::new() };
        let is_other = |it: &&Endpoint| !it.name.eq_ignore_ascii_case(&called.name);
        let others = self.leader_endpoints.iter().filter(is_other);
        std::iter::once(called).chain(others).cloned().collect()
    }

    /// The leader of this epoch has called.
    fn leader_is_alive(&mut self, cx: &mut Cx, leader: NodeId, endpoints: Vec<Endpoint>) {
        let on_default = |all| self.on_default_listener(all).map(|it| (&it.host, it.port));
        let (former, new) = (on_default(&self.leader_endpoints), on_default(&endpoints));
        let has_moved = former.is_some() && new.is_some() && new != former;
        if has_moved && matches!(&self.role, RoleState::Follower(it) if it.leader == leader) {
            // Another quorum may have a leader with the same id in the same epoch. Responses from the former address do not count
            // any more, and the logs are compared again.
            self.compared = None;
            let epoch = self.epoch;
            return self.become_follower(cx, epoch, leader, endpoints);
        }
        let deadline = cx.now.time + self.config.fetch_timeout;
        match &mut self.role {
            RoleState::Follower(state) if state.leader == leader && state.leader_resigned => {
                // Another quorum may have a leader with the same id in the same epoch, and that one has resigned.
                let epoch = self.epoch;
                self.become_follower(cx, epoch, leader, endpoints);
            }
            RoleState::Follower(state) if state.leader == leader => {
                state.fetch_deadline = state.fetch_deadline.max(deadline);
                state.suspect_at = None;
                if !endpoints.is_empty() {
                    self.leader_endpoints = endpoints;
                }
            }
            RoleState::Prospective(_) => {
                let epoch = self.epoch;
                self.become_follower(cx, epoch, leader, endpoints);
            }
            _ => {}
        }
    }

    fn process_end_epoch(
        &mut self,
        cx: &mut Cx,
        _: &EndQuorumEpochRequest,
        partition: &end_request::PartitionData,
    ) -> Option<ErrorCode> {
        let (leader, epoch) = (NodeId(partition.leader_id), partition.leader_epoch);
        if self.is_of_other_quorum(leader, epoch)
            || self.spares_earlier_leader(epoch)
            || self.hides_recovery_from(epoch)
        {
            return Some(ErrorCode::InvalidVoterKey);
        }
        if let Some(error) = self.validate_leader(cx, leader, epoch) {
            return Some(error);
        }
        // Any process may be the sender, so the addresses in the request do not count.
        self.maybe_transition(cx, epoch, Some(leader), Vec::new());
        let successors: Vec<NodeId> = if partition.preferred_candidates.is_empty() {
            partition.preferred_successors.iter().copied().map(NodeId).collect()
        } else {
            partition.preferred_candidates.iter().map(|c| NodeId(c.candidate_id)).collect()
        };
        if self.passes.is_from_leader(leader, epoch, &partition.unknown_tags)
            || mutated!(self, BelievesResignations)
        {
            self.as_follower().node_refused(Some(leader));
        }
        self.as_follower().note_resignation(cx, leader, &successors);
        None
    }
}

impl AsResigned<'_> {
    /// Notifies the voters, best successor first, that this leader resigned. Starts an election later.
    pub(crate) fn poll_resigned(&mut self, cx: &mut Cx) {
        let now = cx.now.time;
        let RoleState::Resigned(state) = &self.role else {
            return;
        };
        if self.shutdown_deadline.is_none() && now >= state.deadline {
            let epoch = self.epoch;
            if self.can_be_elected() {
                self.become_prospective(cx, None, ElectionReason::NoSuccessor);
            } else {
                self.become_unattached(cx, epoch, None);
            }
            return self.poll(cx);
        }
        let first = |key: &ReplicaKey| state.successors.iter().position(|s| s.id == key.id);
        let mut open: Vec<ReplicaKey> = self.other_voters();
        open.retain(|key| state.unacknowledged.contains(&key.id));
        open.sort_by_key(|key| first(key).unwrap_or(usize::MAX));
        for voter in open {
            if let Some(to) = self.voter_address(voter.id)
                && self.peers.is_ready(&to, now)
            {
                let request = self.end_epoch_request(voter.id);
                self.send(cx, to, Purpose::EndQuorumEpoch, request);
            }
        }
    }

    fn end_epoch_request(&self, voter: NodeId) -> PeerRequest {
        let successors = match &self.role {
            RoleState::Resigned(state) => state.successors.as_slice(),
            _ => &[],
        };
        let endpoints = self.config.listeners.iter().map(|e| end_request::LeaderEndpoint {
            name: e.name.as_str().into(),
            host: e.host.as_str().into(),
            port: e.port,
            ..Default::default()
        });
        let candidates = successors.iter().map(|key| end_request::ReplicaInfo {
            candidate_id: key.id.0,
            candidate_directory_id: key.directory_id.unwrap_or_default(),
            ..Default::default()
        });
        PeerRequest::EndQuorumEpoch(EndQuorumEpochRequest {
            cluster_id: Some(self.config.cluster_id.as_str().into()),
            topics: vec![end_request::TopicData {
                topic_name: TOPIC.into(),
                partitions: vec![end_request::PartitionData {
                    partition_index: 0,
                    leader_id: self.config.node_id.0,
                    leader_epoch: self.epoch,
                    preferred_successors: successors.iter().map(|key| key.id.0).collect(),
                    preferred_candidates: candidates.collect(),
                    unknown_tags: self.passes.prove_leader(voter),
                }],
                ..Default::default()
            }],
            leader_endpoints: endpoints.collect(),
            ..Default::default()
        })
    }

    pub(crate) fn handle_end_epoch_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        let partition = match &result {
            Ok(PeerResponse::EndQuorumEpoch(response)) if response.error_code == 0 => {
                response.topics.first().and_then(|t| t.partitions.first())
            }
            _ => None,
        };
        let Some(partition) = partition else {
            return self.handle_failed_call(cx, call, &result);
        };
        self.peers_mut().succeeded(&call.to);
        if let (Some(state), Some(id)) = (self.state_mut(), call.to.node) {
            state.unacknowledged.remove(&id);
        }
        self.maybe_transition(
            cx,
            partition.leader_epoch,
            NodeId::known(partition.leader_id),
            Vec::new(),
        );
    }
}

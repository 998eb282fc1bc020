//! Votes and pre-votes (KIP-595, KIP-996).

use crate::election_reason::ElectionReason;
use crate::handler::AsCandidate;
use crate::mutant::mutated;
use crate::peers::{Outstanding, Purpose};
use crate::quorum::{Tally, tally};
use crate::raft::{Cx, Raft};
use crate::responses::{NamedLeader, TOPIC, respond};
use crate::role::{Election, Role, RoleState};
use crate::voter_set::{known_directory, same_replica};
use crate::{Action, Endpoint, PeerAddress, PeerRequest, PeerResponse, RequestId, RpcFailure};
use quorate_base::{NodeId, OffsetAndEpoch, ReplicaKey, Time, Uuid};
use quorate_protocol::messages::{VoteRequest, VoteResponse, vote_request, vote_response};
use quorate_protocol::{AnyResponse, ErrorCode, UnknownTags};

impl Raft {
    pub(crate) fn handle_vote(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        listener: &str,
        version: i16,
        request: &VoteRequest,
    ) {
        let whole = |error: ErrorCode| {
            AnyResponse::Vote(VoteResponse { error_code: error.code(), ..Default::default() })
        };
        if !self.is_our_cluster(request.cluster_id.as_ref()) {
            let from = only_partition(request).and_then(|ask| NodeId::known(ask.replica_id));
            self.report_other_cluster(cx, from, request.cluster_id.as_ref());
            return respond(cx, token, whole(ErrorCode::InconsistentClusterId));
        }
        let Some(ask) = only_partition(request) else {
            return respond(cx, token, whole(ErrorCode::InvalidRequest));
        };
        let result = self.decide_vote(cx, NodeId::known(request.voter_id), ask);
        self.charge_request();
        let leader = match result {
            Err(ErrorCode::InvalidVoterKey) => NamedLeader::unrelated(ask.replica_epoch),
            // An observer names the epoch of its log. But a candidate only counts a vote with its own epoch.
            Ok(true) if ask.replica_epoch > self.epoch_for_responses() => {
                NamedLeader::unrelated(ask.replica_epoch)
            }
            // An observer may follow a leader of an earlier epoch than that of its vote.
            _ if self.promised_epoch() > self.epoch_for_responses() => {
                NamedLeader::unrelated(self.promised_epoch())
            }
            _ => self.leader_for(listener),
        };
        let partition = vote_response::PartitionData {
            partition_index: 0,
            error_code: result.err().unwrap_or(ErrorCode::None).code(),
            leader_id: NodeId::or_minus_one(leader.id),
            leader_epoch: leader.epoch,
            vote_granted: result == Ok(true),
            unknown_tags: match result {
                Ok(true) => self.add_slow_save(self.log_end_for_vote()),
                _ => UnknownTags::default(),
            },
        };
        let node_endpoints = leader.endpoint.filter(|_| version >= 1).map(|(host, port)| {
            vote_response::NodeEndpoint {
                node_id: NodeId::or_minus_one(leader.id),
                host,
                port,
                ..Default::default()
            }
        });
        let response = VoteResponse {
            topics: vec![vote_response::TopicData {
                topic_name: TOPIC.into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            node_endpoints: node_endpoints.into_iter().collect(),
            ..Default::default()
        };
        respond(cx, token, AnyResponse::Vote(response));
    }

    fn decide_vote(
        &mut self,
        cx: &mut Cx,
        voter: Option<NodeId>,
        request: &vote_request::PartitionData,
    ) -> Result<bool, ErrorCode> {
        let malformed = request.last_offset < 0
            || request.last_offset_epoch < 0
            || request.replica_epoch < 0
            || request.replica_id < 0
            || request.last_offset_epoch > request.replica_epoch
            || (!request.pre_vote && request.last_offset_epoch == request.replica_epoch)
            || !self.is_plausible_candidate(cx, request.replica_epoch);
        if malformed {
            return Err(ErrorCode::InvalidRequest);
        }
        let candidate = ReplicaKey {
            id: NodeId(request.replica_id),
            directory_id: known_directory(request.replica_directory_id),
        };
        let (sender, epoch) = (candidate.id, request.replica_epoch);
        self.note_later_member(cx, epoch, request.voter_directory_id);
        self.note_fellow_voter(sender, epoch);
        let remote =
            OffsetAndEpoch { offset: request.last_offset, epoch: request.last_offset_epoch };
        if remote.offset > 0 {
            self.note_existing_quorum(cx, sender, epoch);
        }
        let is_me = !self.note_grown_quorum(cx.now.time, (sender, epoch), remote)
            && !self.is_looking_before_leading()
            && !self.hides_recovery_from(epoch)
            && self.is_me(voter, request.voter_directory_id)
            && !self.is_of_stranger(sender, epoch, request.voter_directory_id);
        if !is_me && !mutated!(self, LearnsFromStrangers) {
            // The request was meant for the voter that had this address before. This replica must not even adopt the
            // epoch, or it and the real quorum would raise each other's epochs indefinitely.
            self.note_other_leader(cx, sender, epoch, &[]);
            if let Some(id) = voter {
                let directory_id = known_directory(request.voter_directory_id);
                self.report_other_list(cx, candidate, ReplicaKey { id, directory_id });
            }
            return Err(ErrorCode::InvalidVoterKey);
        }
        if request.replica_epoch < self.epoch.max(self.promised_epoch()) {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if request.replica_epoch > self.epoch {
            if self.is_observer_with_leader(cx.now.time) {
                return Ok(false);
            }
            self.become_unattached(cx, request.replica_epoch, None);
        }
        if !is_me {
            return Err(ErrorCode::InvalidVoterKey);
        }
        self.note_candidate(cx, candidate, remote);
        let granted = self.can_grant_vote(cx.now.time, candidate, remote, request.pre_vote);
        // The leader's own vote request may arrive again, late. That must not end the follower's fetches.
        if granted && !request.pre_vote && !matches!(self.role, RoleState::Follower(_)) {
            self.vote_for(cx, candidate);
        }
        if !granted && remote < self.log.end() {
            self.refused_shorter_log(cx, candidate, request.pre_vote);
        }
        Ok(granted)
    }

    /// An observer votes because it may be a voter already without knowing it. Its vote binds it to that epoch: it
    /// acknowledges no records of an earlier leader, and so cannot become a voter. So it does not vote while it has a leader.
    pub(crate) fn is_observer_with_leader(&self, now: Time) -> bool {
        let has_leader =
            matches!(&self.role, RoleState::Follower(state) if self.has_live_leader(state, now));
        has_leader && !self.is_voter() && !mutated!(self, ObserversKeepEpochs)
    }

    /// Another voter has found that there is no leader, but its log is too short for this replica's vote. So this
    /// replica does not wait for its turn: it starts an election soon, or sends its pre-vote again to a voter that
    /// rejected it too early.
    fn refused_shorter_log(&mut self, cx: &mut Cx, candidate: ReplicaKey, pre_vote: bool) {
        if !self.config.fast_failover
            || !self.can_start_election()
            || !self.voters().contains(candidate)
            || self.saves_slowly() && !mutated!(self, HurriesOnSlowDisks)
        {
            return;
        }
        // The other voters that refused do the same, so jitter keeps them apart.
        let soon = cx.now.time + self.jitter(self.stagger_interval());
        match &mut self.role {
            RoleState::Follower(state) => {
                state.suspect_at = state.suspect_at.map(|at| at.min(soon));
            }
            RoleState::Unattached(state) if !pre_vote => {
                // That candidate may win with the votes of others. An election at once would replace it.
                let later = soon + self.config.election_timeout / 2;
                state.election_deadline = state.election_deadline.min(later);
            }
            // It has lost, and asks again.
            RoleState::Unattached(state) if self.voted.is_none() => {
                state.election_deadline = state.election_deadline.min(soon);
            }
            RoleState::Prospective(election) if pre_vote => {
                election.rejected.remove(&candidate.id);
            }
            _ => {}
        }
    }

    /// Whether a request is meant for this replica. Voter id -1 and the zero directory match every replica.
    pub(crate) fn is_me(&self, voter: Option<NodeId>, directory: Uuid) -> bool {
        voter.is_none_or(|id| {
            let key = ReplicaKey { id, directory_id: known_directory(directory) };
            same_replica(key, self.config.local_key())
        })
    }

    /// Whether a request names this replica's directory. Members of its quorum know it, and so does any client that may
    /// describe the quorum.
    pub(crate) fn is_named(&self, directory: Uuid) -> bool {
        directory == self.config.directory_id
    }

    fn can_grant_vote(
        &self,
        now: Time,
        candidate: ReplicaKey,
        remote: OffsetAndEpoch,
        pre: bool,
    ) -> bool {
        if self.leaves_election_to_later_voters(now, candidate.id, remote) {
            return false;
        }
        if let Some(response) = self.vote_while_recovering(remote, pre) {
            return response;
        }
        if !self.is_listed(candidate.id) || !self.may_have_right_log(now, candidate.id, remote) {
            return false;
        }
        let up_to_date = remote >= self.log.end() || mutated!(self, VotesForStaleLogs);
        match &self.role {
            RoleState::Leader(_) => false,
            // A replica that still has a live leader rejects pre-votes (KIP-996).
            RoleState::Follower(state) if pre => up_to_date && !self.has_live_leader(state, now),
            RoleState::Candidate(_) | RoleState::Resigned(_) => pre && up_to_date,
            _ if pre => up_to_date,
            _ => match self.voted {
                // Kafka does not compare the logs again. But the first request may have been forged.
                Some(voted) => same_replica(voted, candidate) && up_to_date,
                None => self.epoch_leader.is_none() && up_to_date,
            },
        }
    }

    pub(crate) fn vote_request(&self, voter: ReplicaKey, pre_vote: bool) -> PeerRequest {
        let me = self.config.local_key();
        let end = self.reported_log_end();
        let partition = vote_request::PartitionData {
            partition_index: 0,
            replica_epoch: self.epoch,
            replica_id: me.id.0,
            replica_directory_id: me.directory_id.unwrap_or_default(),
            voter_directory_id: voter.directory_id.unwrap_or_default(),
            last_offset_epoch: end.epoch,
            last_offset: end.offset,
            pre_vote,
            ..Default::default()
        };
        PeerRequest::Vote(VoteRequest {
            cluster_id: Some(self.config.cluster_id.as_str().into()),
            voter_id: voter.id.0,
            topics: vec![vote_request::TopicData {
                topic_name: TOPIC.into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        })
    }

    /// Sends a request and remembers its purpose.
    pub(crate) fn send(
        &mut self,
        cx: &mut Cx,
        to: PeerAddress,
        purpose: Purpose,
        request: PeerRequest,
    ) {
        let timeout = match purpose {
            // Repeated every half fetch timeout, so a lost request must not block the next one.
            Purpose::BeginQuorumEpoch => {
                self.config.request_timeout.min(self.config.fetch_timeout / 2)
            }
            _ => self.config.request_timeout,
        };
        if let (Purpose::Fetch, PeerRequest::Fetch(fetch)) = (purpose, &request) {
            self.passes.note_shown(fetch);
        }
        let rpc = self.peers.start(to.clone(), purpose, cx.now.time, timeout);
        cx.push(Action::Send { rpc, to, request, timeout });
    }

    /// Endpoints in responses are for the listener that received the request: the default one.
    pub(crate) fn endpoints_on_default_listener<'a>(
        &self,
        endpoints: impl Iterator<Item = (&'a str, u16)>,
    ) -> Vec<Endpoint> {
        endpoints
            .map(|(host, port)| Endpoint {
                name: self.config.default_listener.clone(),
                host: host.to_owned(),
                port,
            })
            .collect()
    }
}

impl AsCandidate<'_> {
    /// Requests a vote from each voter that has not responded yet, and ends the election at its deadline.
    pub(crate) fn poll_election(&mut self, cx: &mut Cx) {
        let now = cx.now.time;
        let (pre_vote, election) = match &self.role {
            RoleState::Prospective(election) => (true, election),
            RoleState::Candidate(election) => (false, election),
            _ => return,
        };
        if !self.can_be_elected() {
            let epoch = self.epoch;
            self.become_unattached(cx, epoch, None);
            return self.poll(cx);
        }
        if now >= election.deadline {
            *self.failed_elections_mut() += 1;
            self.election_over(cx);
            return self.poll(cx);
        }
        let open: Vec<ReplicaKey> =
            self.other_voters().into_iter().filter(|k| !election.has_answer_of(k.id)).collect();
        for voter in open {
            if let Some(to) = self.voter_address(voter.id)
                && self.peers.is_ready(&to, now)
            {
                self.send_vote(cx, to, voter, pre_vote);
            }
        }
    }

    fn send_vote(&mut self, cx: &mut Cx, to: PeerAddress, voter: ReplicaKey, pre_vote: bool) {
        let request = self.vote_request(voter, pre_vote);
        let purpose = if pre_vote { Purpose::PreVote } else { Purpose::Vote };
        self.send(cx, to, purpose, request);
    }

    pub(crate) fn handle_vote_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: Result<PeerResponse, RpcFailure>,
    ) {
        let Some(voter) = call.to.node else { return };
        let pre_vote = call.purpose == Purpose::PreVote;
        let response = match result {
            Ok(PeerResponse::Vote(response)) => response,
            Err(RpcFailure::UnsupportedVersion) if pre_vote => {
                return self.pre_vote_unsupported(cx, voter);
            }
            other => {
                if matches!(
                    other,
                    Err(RpcFailure::Refused | RpcFailure::Disconnected | RpcFailure::Unreachable)
                ) {
                    self.voter_unreachable(voter, pre_vote);
                }
                self.handle_failed_call(cx, call, &other);
                return self.check_tally(cx);
            }
        };
        let partition = match response.topics.first().and_then(|t| t.partitions.first()) {
            Some(partition) if response.error_code == 0 => partition,
            _ if response.error_code == ErrorCode::UnsupportedVersion.code() && pre_vote => {
                return self.pre_vote_unsupported(cx, voter);
            }
            _ => return self.handle_failed_call(cx, call, &Ok(PeerResponse::Vote(response))),
        };
        self.peers_mut().succeeded(&call.to);
        *self.suspected_leader_mut() = self.suspected_leader.filter(|id| *id != voter);
        if pre_vote {
            self.no_pre_vote_mut().remove(&voter);
        }
        let endpoints = self.endpoints_on_default_listener(
            response
                .node_endpoints
                .iter()
                .filter(|e| e.node_id == partition.leader_id)
                .map(|e| (e.host.as_str(), e.port)),
        );
        if partition.error_code == ErrorCode::InvalidVoterKey.code()
            && !mutated!(self, LearnsFromStrangers)
        {
            // Another disk has that voter's id now. Its epoch and leader may belong to another quorum.
            self.handle_error_code(cx, call, partition.error_code);
            return self.check_tally(cx);
        }
        let leader = NodeId::known(partition.leader_id);
        if self.maybe_transition(cx, partition.leader_epoch, leader, endpoints.clone()) {
            return;
        }
        if partition.leader_epoch != self.epoch {
            // The voter does not know this epoch yet, or named an impossible one. Ask again.
            return self.peers_mut().failed(&call.to, cx.now.time);
        }
        if partition.error_code != 0 {
            // For example INVALID_VOTER_KEY: another disk has that voter's id now.
            return self.handle_error_code(cx, call, partition.error_code);
        }
        if let Some(leader) = leader {
            // A hostile process may have named the leader. That node corrects it only in a fetch, which may never be sent.
            let unproven = self.epoch_leader.filter(|it| self.compared != Some((*it, self.epoch)));
            if unproven.is_some_and(|it| it != leader) && !mutated!(self, KeepsUnprovenLeader) {
                return self.leave_leader(cx);
            }
            self.note_leader_address(leader, endpoints);
        }
        if pre_vote {
            self.slow_disks_mut().note_voter(&partition.unknown_tags);
        }
        let is_outdated = self.is_outdated(cx, call, &partition.unknown_tags);
        let Some(election) = self.election(pre_vote) else { return };
        election.unreachable.remove(&voter);
        match partition.vote_granted {
            true if is_outdated => election.outdated.insert(voter),
            true => election.granted.insert(voter),
            false => election.rejected.insert(voter),
        };
        if let RoleState::Prospective(election) | RoleState::Candidate(election) = &self.role
            && self.all_voters_agree(election)
            && let Some(election) = self.state_mut()
        {
            election.granted.append(&mut election.outdated);
        }
        self.shorten_refused_election(cx, pre_vote);
        self.check_tally(cx);
    }

    fn election(&mut self, pre_vote: bool) -> Option<&mut Election> {
        let is_pre_vote = self.role() == Role::Prospective;
        self.state_mut().filter(|_| is_pre_vote == pre_vote)
    }

    fn voter_unreachable(&mut self, voter: NodeId, pre_vote: bool) {
        if let Some(election) = self.election(pre_vote) {
            election.unreachable.insert(voter);
        }
    }

    /// After the first rejection, an election waits for the missing responses only as long as responses usually take.
    /// It waits longer after each failed election, because some voters may be slow.
    fn shorten_refused_election(&mut self, cx: &mut Cx, pre_vote: bool) {
        let patience = self.config.election_timeout / 8 * (1 << self.failed_elections.min(3));
        let end = cx.now.time + patience + self.jitter(patience);
        let fast = self.config.fast_failover && (pre_vote || !self.needs_whole_election());
        if let Some(election) = self.election(pre_vote)
            && fast
            && !election.rejected.is_empty()
        {
            election.deadline = election.deadline.min(end);
        }
    }

    /// Kafka 3.9 knows no pre-vote: start the election at once.
    fn pre_vote_unsupported(&mut self, cx: &mut Cx, voter: NodeId) {
        self.no_pre_vote_mut().insert(voter);
        // Each election would depose the refused leader in vain. If that leader fails, Kafka's voter starts the next epoch itself.
        if self.refused_in_epoch.as_ref().is_some_and(|it| it.epoch == self.epoch)
            && let Some(election) = self.election(true)
        {
            election.rejected.insert(voter);
            return self.check_tally(cx);
        }
        match &self.role {
            RoleState::Prospective(election) if election.only_suspicion => self.election_over(cx),
            RoleState::Prospective(_) => self.pre_vote_won(cx),
            _ => {}
        }
    }

    fn pre_vote_won(&mut self, cx: &mut Cx) {
        let (now, me) = (cx.now.time, self.config.node_id);
        if self.leaves_election_to_later_voters(now, me, self.log.end())
            || self.lets_others_go_first(now)
        {
            *self.failed_elections_mut() += 1;
            return self.election_over(cx);
        }
        self.become_candidate(cx);
    }

    /// Changes the role if the election is decided.
    pub(crate) fn check_tally(&mut self, cx: &mut Cx) {
        let voters = self.voters().clone();
        let (election, pre_vote) = match &self.role {
            RoleState::Prospective(election) => (election, true),
            RoleState::Candidate(election) => (election, false),
            _ => return,
        };
        let among = |set: &std::collections::BTreeSet<NodeId>| {
            set.iter().filter(|id| voters.get(**id).is_some()).count()
        };
        let count = tally(voters.len(), among(&election.granted), among(&election.rejected));
        let count = self.tally_of_other_lists(count, election);
        match count {
            Tally::Open if !self.cannot_win(election) => {}
            Tally::Won if pre_vote => self.pre_vote_won(cx),
            Tally::Won => {
                let granting = election.granted.iter().copied().collect();
                self.become_leader(cx, granting);
            }
            Tally::Open | Tally::Lost => {
                *self.failed_elections_mut() += 1;
                if pre_vote {
                    self.election_over(cx);
                } else {
                    self.wait_after_lost_election(cx);
                }
            }
        }
    }

    /// True if a voter has rejected, and all missing votes are those of unreachable voters and of the suspected leader.
    fn cannot_win(&self, election: &Election) -> bool {
        let responses = |id: &NodeId| {
            !election.has_answer_of(*id)
                && !election.unreachable.contains(id)
                && self.suspected_leader != Some(*id)
        };
        self.config.fast_failover
            && !election.rejected.is_empty()
            && !self.voters().ids().iter().any(responses)
    }

    /// Whether a candidate must not shorten its election. A voter that keeps granting votes postpones its own election each
    /// time, and must get its turn.
    fn needs_whole_election(&self) -> bool {
        self.failed_elections > 4 || self.saves_slowly()
    }

    /// A candidate that lost waits before it tries again. The wait grows with each loss, up to the length of an
    /// election.
    fn wait_after_lost_election(&mut self, cx: &mut Cx) {
        if self.needs_whole_election() {
            return;
        }
        let base = self.config.retry_backoff.max(std::time::Duration::from_millis(10));
        let most = base * (1u32 << self.failed_elections.min(7));
        let most = most.min(self.config.election_backoff_max);
        let pause = self.jitter(most);
        if let Some(election) = self.election(false) {
            election.deadline = election.deadline.min(cx.now.time + pause);
        }
    }
}

impl Raft {
    /// A pre-vote or an election ended without a majority.
    pub(crate) fn election_over(&mut self, cx: &mut Cx) {
        match &self.role {
            RoleState::Candidate(_) => {
                self.become_prospective(cx, None, ElectionReason::Again);
            }
            RoleState::Prospective(election) => {
                let leader = election.leader.filter(|id| self.leader_address(*id).is_some());
                let epoch = self.epoch;
                let lost_at = election.fetch_deadline;
                match leader {
                    // The other voters still have a live leader.
                    Some(leader) => {
                        let still_silent =
                            self.suspected_leader == Some(leader) && self.can_suspect_leader();
                        let endpoints = self.leader_endpoints.clone();
                        let failed = self.failed_elections;
                        self.become_follower(cx, epoch, leader, endpoints);
                        self.failed_elections = failed;
                        let calm = self.config.retry_backoff * (4 << failed.min(6));
                        let calm = calm.min(self.config.fetch_timeout / 2);
                        self.no_suspicion_until = cx.now.time + calm + self.jitter(calm);
                        let again = still_silent.then_some(self.no_suspicion_until);
                        if let RoleState::Follower(state) = &mut self.role {
                            state.suspect_at = again;
                            state.fetch_deadline = lost_at.unwrap_or(state.fetch_deadline);
                        }
                    }
                    None => {
                        let deadline = election.deadline;
                        let asks_servers =
                            deadline <= cx.now.time && self.only_bootstrap_servers_are_left();
                        self.become_unattached(cx, epoch, None);
                        let pause = self.config.retry_backoff * (2 << self.failed_elections.min(6));
                        let pause = pause.min(self.config.election_backoff_max);
                        let at = cx.now.time + self.jitter(pause);
                        let at = match asks_servers {
                            true => cx.now.time + self.config.election_timeout,
                            false => at.min(deadline.max(cx.now.time)),
                        };
                        if let RoleState::Unattached(state) = &mut self.role {
                            state.election_deadline = at;
                        }
                    }
                }
            }
            _ => {}
        }
    }
}

fn only_partition(request: &VoteRequest) -> Option<&vote_request::PartitionData> {
    match request.topics.as_slice() {
        [topic] if topic.topic_name == TOPIC => match topic.partitions.as_slice() {
            [partition] if partition.partition_index == 0 => Some(partition),
            _ => None,
        },
        _ => None,
    }
}

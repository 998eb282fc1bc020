//! One of three voters. The test plays the other two.

mod leader_log;
mod messages;

pub use leader_log::*;
pub use messages::*;

pub use crate::support::{CLUSTER, directory, endpoint};
pub use bytes::Bytes;
pub use quorate_base::{
    CommittedMark, NodeId, Now, OffsetAndEpoch, RECOVERY_EPOCH_GAP, ReplicaKey, Time, Uuid,
};
pub use quorate_protocol::batch::encode_data_batch;
pub use quorate_protocol::messages::fetch_snapshot_response::PartitionSnapshot;
pub use quorate_protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, DescribeQuorumResponse,
    EndQuorumEpochRequest, FetchRequest, FetchResponse, VoteRequest, VoteResponse,
    begin_quorum_epoch_request as begin, begin_quorum_epoch_response as begin_response,
    describe_quorum_response as describe, end_quorum_epoch_request as end, fetch_request,
    fetch_response, vote_request, vote_response,
};
pub use quorate_protocol::{AnyResponse, ErrorCode};
pub use quorate_raft::{
    Action, BatchId, Config, ElectionState, Endpoint, Event, LogSummary, PeerRequest, PeerResponse,
    Raft, RecoveredState, RequestId, Role, RpcFailure, RpcId, Voter, VoterSet,
};

pub const TOPIC: &str = "__cluster_metadata";

pub fn at(offset: i64, epoch: i32) -> OffsetAndEpoch {
    OffsetAndEpoch { offset, epoch }
}

pub fn key(id: impl Into<NodeId>) -> ReplicaKey {
    let id = id.into();
    ReplicaKey { id, directory_id: Some(directory(id)) }
}

/// That node with another directory.
pub fn on_disk(id: impl Into<NodeId>, directory: u128) -> ReplicaKey {
    ReplicaKey { id: id.into(), directory_id: Some(Uuid::from_u128(directory)) }
}

pub struct Replica {
    pub raft: Raft,
    pub ms: u64,
    pub token: u64,
    /// Voters that got BeginQuorumEpoch and have not responded, with the directory in the request.
    pub told: std::collections::BTreeMap<NodeId, (RpcId, Uuid)>,
    /// The last fetch that it sent.
    pub last_fetch: Option<RpcId>,
    /// The committed mark that it saved last. Tests look at the other actions.
    pub saved_committed: Option<OffsetAndEpoch>,
    pub saved_mark: CommittedMark,
    /// The test itself responds to DescribeQuorum requests.
    pub ignores_describe: bool,
}

/// Node 1 of voters 1, 2 and 3, whose log ends at offset 10 in epoch 4.
pub fn replica(state: ElectionState) -> Replica {
    Setup { state: Some(state), ..Setup::default() }.start().0
}

/// The state of node 1 at its start.
pub struct Setup {
    pub voters: Vec<NodeId>,
    pub state: Option<ElectionState>,
    pub log: LogSummary,
    pub snapshots: Vec<OffsetAndEpoch>,
    /// The voters in LeaderChange records of the log.
    pub leader_voters: Vec<(i64, Vec<NodeId>)>,
    pub is_controller: bool,
    pub fetch_max_bytes: u32,
    /// kraft.version 1: the voters are in the log, not in the configuration.
    pub dynamic: bool,
    /// `controller.quorum.voters` in a dynamic quorum.
    pub former_list: Option<Vec<NodeId>>,
    pub auto_join: bool,
    pub bootstrap_servers: Vec<(String, u16)>,
    /// The advertised host of CONTROLLER.
    pub host: &'static str,
    /// Own listeners in addition to CONTROLLER.
    pub more_listeners: Vec<Endpoint>,
    pub committed: Option<OffsetAndEpoch>,
    /// The known voters with their directories.
    pub known_voters: Vec<ReplicaKey>,
    pub last_batches: Vec<BatchId>,
    pub has_topics: bool,
    pub refused_recovery: Option<i32>,
    pub refused_epoch: Option<i32>,
    /// `None`: there is no committed mark, or it is older than this field.
    pub last_recovery: Option<i32>,
    /// Without this, the replica has credit for any epoch, like one that has been running for years.
    pub has_just_started: bool,
    /// Voter sets after the first one, by their offsets.
    pub later_voters: Vec<(Option<i64>, VoterSet)>,
}

impl Default for Setup {
    fn default() -> Setup {
        Setup {
            voters: vec![NodeId(1), NodeId(2), NodeId(3)],
            state: Some(ElectionState::default()),
            log: LogSummary { start: 0, end: at(10, 4), epoch_starts: vec![(2, 0), (4, 7)] },
            snapshots: Vec::new(),
            leader_voters: Vec::new(),
            is_controller: true,
            fetch_max_bytes: 1024 * 1024,
            dynamic: false,
            former_list: None,
            auto_join: false,
            bootstrap_servers: Vec::new(),
            host: "n1",
            more_listeners: Vec::new(),
            committed: None,
            known_voters: Vec::new(),
            last_batches: Vec::new(),
            has_topics: false,
            refused_recovery: None,
            refused_epoch: None,
            last_recovery: None,
            has_just_started: false,
            later_voters: Vec::new(),
        }
    }
}

/// A voter as in a dynamic voter set.
pub fn voter(id: impl Into<NodeId>) -> Voter {
    let id = id.into();
    Voter { key: key(id), listeners: vec![endpoint(id)], kraft_version_range: (0, 1) }
}

impl Setup {
    pub fn start(self) -> (Replica, Vec<Action>) {
        let mut config = Config::new(NodeId(1), key(1).directory_id.unwrap_or_default(), CLUSTER);
        let mut voters = Vec::new();
        let mut kraft_versions = Vec::new();
        if self.dynamic {
            voters.push((Some(1), VoterSet::new(self.voters.iter().map(|id| voter(*id)))));
            voters.extend(self.later_voters);
            kraft_versions.push((Some(0), 1));
        }
        let listed = if self.dynamic { self.former_list } else { Some(self.voters) };
        config.static_voters =
            listed.map(|ids| ids.iter().map(|id| (*id, format!("n{id}"), 9093)).collect());
        config.listeners = vec![Endpoint { host: self.host.to_owned(), ..endpoint(NodeId(1)) }];
        config.listeners.extend(self.more_listeners);
        config.bootstrap_servers = self.bootstrap_servers;
        config.auto_join = self.auto_join;
        if !self.has_just_started {
            config.epoch_credit = u32::MAX;
        }
        config.is_controller = self.is_controller;
        config.fetch_max_bytes = self.fetch_max_bytes;
        let recovered = RecoveredState {
            quorum_state: self.state,
            log: self.log,
            snapshots: self.snapshots,
            voters,
            kraft_versions,
            leader_voters: self.leader_voters,
            committed: (self.committed.is_some() || self.last_recovery.is_some()).then(|| {
                CommittedMark {
                    voters: self.known_voters,
                    refused_recovery: self.refused_recovery,
                    refused_epoch: self.refused_epoch,
                    last_recovery: self.last_recovery,
                    ..self.committed.unwrap_or_default().into()
                }
            }),
            last_batches: self.last_batches,
            has_topics: self.has_topics,
        };
        let now = Now { time: Time::from_millis(1000), wall_ms: 1_700_000_001_000 };
        let mut actions = Vec::new();
        let raft = Raft::new(config, recovered, now, &mut actions);
        let told = Default::default();
        let mut replica = Replica {
            raft,
            ms: 1000,
            token: 0,
            told,
            last_fetch: sent_fetch(&actions).map(|(rpc, _)| rpc),
            saved_committed: None,
            saved_mark: CommittedMark::default(),
            ignores_describe: false,
        };
        replica.take_saved(&mut actions);
        (replica, actions)
    }
}

pub fn epoch(epoch: i32) -> ElectionState {
    ElectionState { epoch, ..Default::default() }
}

impl Replica {
    pub fn step(&mut self, event: Event) -> Vec<Action> {
        let time = Time::from_millis(self.ms);
        let now = Now { time, wall_ms: 1_700_000_000_000 + self.ms as i64 };
        let mut actions = Vec::new();
        self.raft.step(now, event, &mut actions);
        let told = sent(&actions, |it| match it {
            PeerRequest::BeginQuorumEpoch(r) => Some(r.topics[0].partitions[0].voter_directory_id),
            _ => None,
        });
        self.told.extend(told.into_iter().map(|(rpc, to, directory)| (to, (rpc, directory))));
        self.last_fetch = sent_fetch(&actions).map(|(rpc, _)| rpc).or(self.last_fetch);
        self.take_saved(&mut actions);
        let asks = self.raft.kraft_version() == 0 || self.raft.epoch() > RECOVERY_EPOCH_GAP;
        if asks && !self.ignores_describe {
            return self.identify_leader(actions);
        }
        actions
    }

    fn take_saved(&mut self, actions: &mut Vec<Action>) {
        actions.retain(|action| match action {
            Action::SaveCommitted(mark) => {
                self.saved_committed = Some(mark.end);
                self.saved_mark.clone_from(mark);
                false
            }
            _ => true,
        });
    }

    /// A peer responds to that request.
    pub fn respond(&mut self, rpc: RpcId, response: PeerResponse) -> Vec<Action> {
        self.step(Event::Response { rpc, result: Ok(response) })
    }

    /// The wanted node responds to all calls that check its address. Returns how many were sent at a time.
    pub fn respond_to_probes(&mut self, mut actions: Vec<Action>) -> Vec<usize> {
        let mut rounds = Vec::new();
        loop {
            let probes =
                sent(&actions, |it| matches!(it, PeerRequest::ApiVersions(_)).then_some(()));
            if probes.is_empty() {
                return rounds;
            }
            rounds.push(probes.len());
            let respond = |(rpc, ..): (RpcId, NodeId, ())| {
                self.respond(rpc, PeerResponse::ApiVersions(Default::default()))
            };
            actions = probes.into_iter().flat_map(respond).collect();
        }
    }

    pub fn ask(&mut self, version: i16, request: PeerRequest) -> Vec<Action> {
        self.token += 1;
        self.step(Event::Request {
            token: RequestId(self.token),
            listener: "CONTROLLER".into(),
            api_version: version,
            client_host: String::new(),
            request,
        })
    }

    pub fn vote(&mut self, vote: Ask) -> (vote_response::PartitionData, Vec<Action>) {
        let actions = self.ask(2, PeerRequest::Vote(vote.request()));
        let response = actions.iter().find_map(|a| match a {
            Action::Respond { response: AnyResponse::Vote(r), .. } => Some(r.clone()),
            _ => None,
        });
        let response = response.expect("an answer");
        assert_eq!(response.error_code, 0);
        (response.topics[0].partitions[0].clone(), actions)
    }

    pub fn begin(&mut self, leader: impl Into<NodeId>, epoch: i32) -> (ErrorCode, Vec<Action>) {
        let leader = leader.into();
        let actions = self.ask(1, begin_at(leader, epoch, &format!("n{leader}")));
        let code = actions.iter().find_map(|a| match a {
            Action::Respond { response: AnyResponse::BeginQuorumEpoch(r), .. } => {
                Some(r.topics[0].partitions[0].error_code)
            }
            _ => None,
        });
        (ErrorCode::from_code(code.expect("an answer")).expect("a known code"), actions)
    }

    /// The leader of that epoch resigns. It sends EndQuorumEpoch, and refuses the fetch that waits there.
    pub fn end(
        &mut self,
        leader: impl Into<NodeId>,
        epoch: i32,
        successors: &[NodeId],
    ) -> Vec<Action> {
        let mut actions = self.says_resigned(leader, epoch, successors);
        if self.raft.role() == Role::Follower
            && self.raft.epoch() == epoch
            && let Some(rpc) = self.last_fetch.take()
        {
            let refusal = leader_named(NodeId(-1), epoch);
            actions.extend(self.respond(rpc, refusal));
        }
        actions
    }

    /// Somebody sends EndQuorumEpoch in the name of that leader.
    pub fn says_resigned(
        &mut self,
        leader: impl Into<NodeId>,
        epoch: i32,
        successors: &[NodeId],
    ) -> Vec<Action> {
        let candidates = successors.iter().map(|id| end::ReplicaInfo {
            candidate_id: id.0,
            candidate_directory_id: key(*id).directory_id.unwrap_or_default(),
            ..Default::default()
        });
        let mut request = end_request(leader, epoch);
        request.topics[0].partitions[0].preferred_candidates = candidates.collect();
        self.ask(1, PeerRequest::EndQuorumEpoch(request))
    }

    pub fn follow(&mut self, leader: impl Into<NodeId>, epoch: i32) -> (RpcId, FetchRequest) {
        let leader = leader.into();
        let (error, mut actions) = self.begin(leader, epoch);
        assert_eq!(error, ErrorCode::None);
        if self.raft.role() != Role::Follower {
            // It asks the voters that it knows.
            while sent_fetch(&actions).is_none() {
                actions = self.timeout();
            }
            let (rpc, _) = sent_fetch(&actions).expect("the search for the leader");
            actions = self.respond(rpc, leader_named(leader, epoch));
        }
        assert_eq!(self.raft.role(), Role::Follower);
        sent_fetch(&self.identify_leader(actions)).expect("a fetch")
    }

    /// If this replica asks for the leader's identity, the leader responds like Kafka's in a static quorum. Returns the
    /// actions, including those that follow.
    pub fn identify_leader(&mut self, mut actions: Vec<Action>) -> Vec<Action> {
        let requested =
            sent(&actions, |r| matches!(r, PeerRequest::DescribeQuorum(_)).then_some(()));
        let Some((rpc, leader, ())) = requested.first() else { return actions };
        let directory = key(*leader).directory_id.filter(|_| self.raft.kraft_version() > 0);
        let response = described(*leader, self.raft.epoch(), directory);
        actions.retain(|it| !matches!(it, Action::Send { rpc: requested, .. } if requested == rpc));
        actions.extend(self.respond(*rpc, response));
        actions
    }

    pub fn respond_to_fetch(
        &mut self,
        rpc: RpcId,
        p: fetch_response::PartitionData,
    ) -> Vec<Action> {
        self.respond(rpc, PeerResponse::Fetch(fetch_answer(p)))
    }

    pub fn respond_with_chunk(&mut self, rpc: RpcId, chunk: PartitionSnapshot) -> Vec<Action> {
        self.respond(rpc, PeerResponse::FetchSnapshot(chunk_answer(chunk)))
    }

    /// Advances the clock to the next timeout.
    pub fn timeout(&mut self) -> Vec<Action> {
        let (at, _) = self.raft.next_timeout().expect("a timeout");
        self.ms = self.ms.max(at.as_nanos().div_ceil(1_000_000));
        self.step(Event::Timeout)
    }

    /// Appends a batch at the leader.
    pub fn append(&mut self, records: usize) -> Vec<Action> {
        let (end, epoch) = (self.raft.log_end().offset, self.raft.epoch());
        let append_time_ms = 1_700_000_000_000 + self.ms as i64;
        let values = vec![Bytes::from_static(b"x"); records];
        let batch = quorate_raft::LogBatch {
            base_offset: end,
            end_offset: end + records as i64,
            epoch,
            append_time_ms,
            is_control: false,
            bytes: encode_data_batch(end, epoch, append_time_ms, &values),
        };
        self.step(Event::Append { batch })
    }

    /// Reports that everything appended is synced.
    pub fn synced(&mut self) -> Vec<Action> {
        self.step(Event::Persisted { end: self.raft.log_end() })
    }

    /// A fetch of that voter or observer from this offset, in the current epoch. A voter also responds at its address,
    /// which is how a leader of a static quorum learns its directory.
    pub fn fetched(&mut self, id: impl Into<NodeId>, offset: i64) -> Vec<Action> {
        let id = id.into();
        let mut actions = self.claimed(key(id), offset);
        actions.extend(self.confirm_directory(id));
        actions
    }

    /// A voter accepts all outstanding BeginQuorumEpoch requests.
    pub fn confirm_directory(&mut self, id: impl Into<NodeId>) -> Vec<Action> {
        let id = id.into();
        let mut actions = Vec::new();
        while let Some((rpc, _)) = self.told.remove(&id).filter(|_| self.raft.is_leader()) {
            actions.extend(self.respond(rpc, begin_acknowledged(1, self.raft.epoch())));
        }
        actions
    }

    /// A fetch with that key from this offset, in the current epoch.
    pub fn claimed(&mut self, replica: ReplicaKey, offset: i64) -> Vec<Action> {
        let epoch = self.raft.epoch();
        let last = self.raft.epoch_before(offset).expect("an offset of the log");
        self.ask(18, PeerRequest::Fetch(fetch_by(replica, epoch, offset, last)))
    }

    pub fn until(&mut self, role: Role) -> Vec<Action> {
        for _ in 0..100 {
            let actions = self.timeout();
            if self.raft.role() == role {
                return actions;
            }
        }
        panic!("never {role:?}");
    }

    pub fn votes_for_me(&mut self, actions: &[Action]) -> Vec<Action> {
        let (rpc, _) = sent_votes(actions)[0].clone();
        let epoch = self.raft.epoch();
        self.respond(rpc, granted(epoch))
    }

    /// Starts elections for a minute, or until it leads. Only the voters `friends` respond, and grant their votes.
    pub fn stand(&mut self, friends: &[NodeId]) {
        let mut actions = Vec::new();
        while self.ms < 60_000 && !self.raft.is_leader() {
            let requested = sent(&actions, |it| matches!(it, PeerRequest::Vote(_)).then_some(()));
            actions = Vec::new();
            for (rpc, _, ()) in requested.into_iter().filter(|(_, to, ())| friends.contains(to)) {
                actions.extend(self.respond(rpc, granted(self.raft.epoch())));
            }
            if actions.is_empty() {
                actions = self.timeout();
            }
        }
    }

    /// Wins an election. Returns the actions of its last step.
    pub fn lead(&mut self) -> Vec<Action> {
        let actions = self.until(Role::Prospective);
        let actions = self.votes_for_me(&actions);
        assert_eq!(self.raft.role(), Role::Candidate);
        let actions = self.votes_for_me(&actions);
        assert_eq!(self.raft.role(), Role::Leader);
        actions
    }
}

/// The only response among the actions.
pub fn answered(actions: &[Action]) -> AnyResponse {
    let responses: Vec<&AnyResponse> = actions
        .iter()
        .filter_map(|a| match a {
            Action::Respond { response, .. } => Some(response),
            _ => None,
        })
        .collect();
    assert_eq!(responses.len(), 1, "{actions:?}");
    responses[0].clone()
}

/// The sent requests that `pick` selects, with their receivers.
pub fn sent<T>(
    actions: &[Action],
    pick: impl Fn(&PeerRequest) -> Option<T>,
) -> Vec<(RpcId, NodeId, T)> {
    let send = |a: &Action| match a {
        Action::Send { rpc, to, request, .. } => {
            Some((*rpc, to.node.unwrap_or(NodeId(-1)), pick(request)?))
        }
        _ => None,
    };
    actions.iter().filter_map(send).collect()
}

/// The voters that get BeginQuorumEpoch.
pub fn begin_requests(actions: &[Action]) -> Vec<(RpcId, NodeId)> {
    let begins = sent(actions, |r| matches!(r, PeerRequest::BeginQuorumEpoch(_)).then_some(()));
    begins.into_iter().map(|(rpc, to, ())| (rpc, to)).collect()
}

/// The voters that get EndQuorumEpoch, with the requests.
pub fn end_requests(actions: &[Action]) -> Vec<(RpcId, NodeId, EndQuorumEpochRequest)> {
    sent(actions, |r| match r {
        PeerRequest::EndQuorumEpoch(r) => Some(r.clone()),
        _ => None,
    })
}

pub fn sent_fetch(actions: &[Action]) -> Option<(RpcId, FetchRequest)> {
    actions.iter().find_map(|a| match a {
        Action::Send { rpc, request: PeerRequest::Fetch(r), .. } => Some((*rpc, r.clone())),
        _ => None,
    })
}

pub fn sent_describe(actions: &[Action]) -> Option<RpcId> {
    let requested = sent(actions, |r| matches!(r, PeerRequest::DescribeQuorum(_)).then_some(()));
    requested.first().map(|(rpc, ..)| *rpc)
}

pub fn sent_chunk_request(actions: &[Action]) -> Option<RpcId> {
    let requested = sent(actions, |r| matches!(r, PeerRequest::FetchSnapshot(_)).then_some(()));
    requested.first().map(|(rpc, ..)| *rpc)
}

pub fn sent_votes(actions: &[Action]) -> Vec<(RpcId, VoteRequest)> {
    let votes = actions.iter().filter_map(|a| match a {
        Action::Send { rpc, request: PeerRequest::Vote(r), .. } => Some((*rpc, r.clone())),
        _ => None,
    });
    votes.collect()
}

pub fn persisted(actions: &[Action]) -> Vec<&ElectionState> {
    let states = actions.iter().filter_map(|a| match a {
        Action::PersistElectionState(state) => Some(state),
        _ => None,
    });
    states.collect()
}

/// A vote request of candidate 2, whose log is as complete as this replica's.
#[derive(Clone)]
pub struct Ask {
    pub candidate: NodeId,
    pub epoch: i32,
    pub log: OffsetAndEpoch,
    pub pre: bool,
    pub voter: NodeId,
    pub directory: Uuid,
}

pub fn vote(candidate: impl Into<NodeId>, epoch: i32) -> Ask {
    let candidate = candidate.into();
    let log = at(10, 4);
    Ask { candidate, epoch, log, pre: false, voter: NodeId(1), directory: Uuid::ZERO }
}

pub fn pre_vote(candidate: impl Into<NodeId>, epoch: i32) -> Ask {
    let candidate = candidate.into();
    Ask { pre: true, ..vote(candidate, epoch) }
}

impl Ask {
    pub fn request(&self) -> VoteRequest {
        VoteRequest {
            cluster_id: Some(CLUSTER.into()),
            voter_id: self.voter.0,
            topics: vec![vote_request::TopicData {
                topic_name: TOPIC.into(),
                partitions: vec![vote_request::PartitionData {
                    replica_epoch: self.epoch,
                    replica_id: self.candidate.0,
                    replica_directory_id: key(self.candidate).directory_id.unwrap_or_default(),
                    voter_directory_id: self.directory,
                    last_offset_epoch: self.log.epoch,
                    last_offset: self.log.offset,
                    pre_vote: self.pre,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        }
    }
}

pub fn leader_is(
    leader_id: impl Into<NodeId>,
    leader_epoch: i32,
) -> fetch_response::LeaderIdAndEpoch {
    let leader_id = leader_id.into();
    fetch_response::LeaderIdAndEpoch { leader_id: leader_id.0, leader_epoch, ..Default::default() }
}

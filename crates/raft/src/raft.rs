use crate::fetch::ParkedFetches;
use crate::log_view::LogView;
use crate::lone_voter::LoneVoter;
use crate::peers::Peers;
use crate::role::{Role, RoleState, Unattached};
use crate::uncalled::Calls;
use crate::voter_set::VoterHistory;
use crate::{
    Action, Config, ElectionState, Event, PeerRequest, RecoveredState, RequestId, Voter, VoterSet,
};
use quorate_base::{
    CommittedMark, Epoch, NodeId, Now, Offset, OffsetAndEpoch, Prng, ReplicaKey, Time, Uuid,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// One replica of the metadata log.
///
/// Call [`Raft::step`] with each event, and execute the actions in order. At the time that [`Raft::next_timeout`]
/// returns, call it with [`Event::Timeout`].
#[derive(Clone, Debug)]
pub struct Raft {
    pub(crate) config: Config,
    pub(crate) prng: Prng,
    pub(crate) log: LogView,
    pub(crate) history: VoterHistory,
    /// The current epoch, its leader if it was ever known, and the vote given in it.
    pub(crate) epoch: Epoch,
    pub(crate) epoch_leader: Option<NodeId>,
    pub(crate) voted: Option<ReplicaKey>,
    pub(crate) persisted_election: ElectionState,
    /// The last epoch that this process has led.
    pub(crate) led_epoch: Option<Epoch>,
    pub(crate) high_watermark: Option<Offset>,
    pub(crate) role: RoleState,
    pub(crate) peers: Peers,
    pub(crate) parked: ParkedFetches,
    /// Leader and epoch of the last `LeaderChanged`.
    pub(crate) announced: (Option<NodeId>, Epoch),
    /// Endpoints of this epoch's leader, as it or other nodes reported them.
    pub(crate) leader_endpoints: Vec<crate::Endpoint>,
    /// Voters that responded to a pre-vote with UNSUPPORTED_VERSION.
    pub(crate) no_pre_vote: BTreeSet<NodeId>,
    /// Number of failed elections since there was a leader, for the back-off.
    pub(crate) failed_elections: u32,
    /// The leader that this replica has given up, until it responds or another one leads. No election waits for its
    /// vote.
    pub(crate) suspected_leader: Option<NodeId>,
    /// The end of the fetch timeout, when this replica last suspected a leader before that.
    pub(crate) suspected_before: Option<Time>,
    pub(crate) epoch_check: crate::epoch_limit::EpochCheck,
    /// The leader is not suspected again before this time.
    pub(crate) no_suspicion_until: Time,
    /// Counts the calls in the search for a leader.
    pub(crate) discovery_turn: usize,
    /// The snapshot that the driver is installing in place of the log.
    pub(crate) installing: Option<OffsetAndEpoch>,
    /// Set after a snapshot could not be stored: when to fetch one again.
    pub(crate) snapshot_pause: Option<crate::snapshot::SnapshotPause>,
    /// The client that waits for the outcome of a leadership transfer.
    pub(crate) transfer: Option<crate::transfer::TransferRequest>,
    /// Set by `Event::Shutdown`: when to stop waiting for the other voters.
    pub(crate) shutdown_deadline: Option<Time>,
    pub(crate) shut_down: bool,
    /// This replica has been a voter since the process started, so auto-join does not add it again.
    pub(crate) was_voter: bool,
    /// The first high watermark of a leader that this process has seen. The voters before it are those of an earlier time.
    pub(crate) committed_at_start: Option<Offset>,
    /// Endpoints and version ranges that voters reported at kraft.version 0 (UpdateRaftVoter).
    pub(crate) reported_voters: BTreeMap<NodeId, Voter>,
    /// The directories that were confirmed at the addresses of a static quorum's voters, and the voters that send no
    /// directory id.
    pub(crate) proven: BTreeMap<NodeId, Uuid>,
    pub(crate) without_directory: BTreeSet<NodeId>,
    pub(crate) passes: crate::pass::Passes,
    /// The directories of a static quorum's voters, as reported by leaders of the same quorum, and when to ask again.
    pub(crate) known_directories: crate::same_quorum::KnownVoters,
    pub(crate) request_voters_at: Time,
    /// The voter lists by which leaders of a static quorum were elected.
    pub(crate) static_lists: crate::static_lists::StaticLists,
    /// Set while this voter may have lost votes or acknowledged records with its former disk.
    pub(crate) recovery: Option<crate::recovery::EmptyLogRecovery>,
    /// Set at start if this replica has lost votes or records, until it knows that it is a voter.
    pub(crate) recovery_due: Option<crate::recovery::Lost>,
    /// Set while a lost log is fetched again, if it may lack later changes of the voters.
    pub(crate) voters_outdated: bool,
    /// Set while nobody relies on a recovered or restored log.
    pub(crate) unused: Option<quorate_base::UnusedLog>,
    /// The committed offset that was last saved, by this process or an earlier one, and when to save it again.
    pub(crate) mark: CommittedMark,
    pub(crate) save_committed_at: Time,
    /// The last leader whose log was compared and is the same, and its epoch. A leader never resumes an epoch, but
    /// another quorum may have a leader in the same one.
    pub(crate) compared: Option<(NodeId, Epoch)>,
    /// Where this replica last called a leader as its follower.
    pub(crate) called_address: Option<crate::PeerAddress>,
    /// Nodes whose logs were refused, and until when they get no vote.
    pub(crate) refused_logs: BTreeMap<NodeId, Time>,
    /// The leader whose log was refused last.
    pub(crate) refused_in_epoch: Option<crate::lost_by_quorum::Refusal>,
    /// A refused leader that has not said yet which quorum it leads.
    pub(crate) refused_leader_to_ask: Option<crate::lost_by_quorum::RefusedLeader>,
    /// The host and port of the last leader that was named at a known address (`trusted_responses.rs`).
    pub(crate) named_leader_at: Option<(String, i32)>,
    /// The recovery that has left this voter out, while the response that tells it is handled.
    pub(crate) told_recovery: Option<Epoch>,
    /// The leader that this observer refused last, its epoch, and when to try it again.
    pub(crate) refused_leader: Option<(NodeId, Epoch, Time)>,
    /// How the other controllers respond while there is no leader.
    pub(crate) leaderless: crate::leaderless::Leaderless,
    pub(crate) calls: Calls,
    pub(crate) slow_disks: crate::slow_disks::SlowDisks,
    /// The metadata holds topics, so this log has priority over that of a quorum that was formatted by mistake.
    pub(crate) has_topics: bool,
    pub(crate) partition_count: usize,
    pub(crate) broker_has_own_id: bool,
    /// See [`Event::DiskChecked`].
    pub(crate) can_save_vote: bool,
    /// This machine's clock and the leader's.
    pub(crate) clock: crate::clock_difference::ClockDifference,
    /// Used while this replica is the only voter.
    pub(crate) lone_voter: LoneVoter,
    pub(crate) grown_quorum: crate::grown_quorum::GrownQuorum,
}

/// The time of a step, and the list for its actions.
pub(crate) struct Cx<'a> {
    pub now: Now,
    pub actions: &'a mut Vec<Action>,
}

impl Cx<'_> {
    pub fn push(&mut self, action: Action) {
        self.actions.push(action);
    }
}

impl Raft {
    /// Creates a replica from the state on disk. The only voter of a quorum may lead at once: `actions` then contains
    /// its first actions.
    pub fn new(
        mut config: Config,
        recovered: RecoveredState,
        now: Now,
        actions: &mut Vec<Action>,
    ) -> Raft {
        // With 0, each election would be over before its first request, and the next one would start at once.
        config.election_timeout = config.election_timeout.max(Duration::from_millis(1));
        let mut prng = Prng::new(config.seed);
        let static_voters = VoterSet::from_static(
            config.static_voters.as_deref().unwrap_or_default(),
            &config.default_listener,
            config.kraft_version_range,
        );
        let log = LogView::new(&recovered);
        let static_lists = crate::static_lists::StaticLists::new(&recovered, &config);
        let mut history = VoterHistory::new(static_voters);
        for (offset, set) in recovered.voters {
            history.put_voters(offset, set);
        }
        for (offset, level) in recovered.kraft_versions {
            history.put_kraft_version(offset, level);
        }
        let mut mark = recovered.committed.unwrap_or_default();
        mark.last_recovery.get_or_insert(log.last_epoch());
        let forgot = recovered.quorum_state.is_none();
        let state = recovered.quorum_state.unwrap_or_default();
        let (unfinished, votes_unknown) = (state.recovering, state.votes_lost);
        let peers = Peers::new(
            config.retry_backoff,
            config.election_backoff_max,
            Prng::new(prng.next_u64()),
        );
        let epoch_check =
            crate::epoch_limit::EpochCheck::new(config.epoch_credit, state.epoch, now.time);
        let mut raft = Raft {
            prng,
            history,
            epoch: state.epoch,
            epoch_leader: state.leader,
            voted: state.voted,
            unused: state.unused,
            persisted_election: state,
            led_epoch: None,
            high_watermark: None,
            role: RoleState::Unattached(Unattached { election_deadline: now.time }),
            peers,
            parked: ParkedFetches::default(),
            announced: (None, 0),
            leader_endpoints: Vec::new(),
            no_pre_vote: BTreeSet::new(),
            failed_elections: 0,
            suspected_leader: None,
            epoch_check,
            suspected_before: None,
            no_suspicion_until: now.time,
            discovery_turn: 0,
            installing: None,
            snapshot_pause: None,
            transfer: None,
            shutdown_deadline: None,
            shut_down: false,
            was_voter: false,
            committed_at_start: None,
            reported_voters: BTreeMap::new(),
            proven: BTreeMap::new(),
            without_directory: BTreeSet::new(),
            passes: crate::pass::Passes::new(config.secret_seed),
            static_lists,
            recovery: None,
            recovery_due: None,
            voters_outdated: false,
            known_directories: crate::same_quorum::KnownVoters::new(mark.voters.iter().copied()),
            mark,
            save_committed_at: now.time,
            request_voters_at: now.time,
            compared: None,
            called_address: None,
            refused_leader: None,
            refused_logs: BTreeMap::new(),
            refused_in_epoch: None,
            refused_leader_to_ask: None,
            named_leader_at: None,
            told_recovery: None,
            leaderless: crate::leaderless::Leaderless::default(),
            clock: crate::clock_difference::ClockDifference::default(),
            lone_voter: LoneVoter::default(),
            grown_quorum: crate::grown_quorum::GrownQuorum::default(),
            slow_disks: crate::slow_disks::SlowDisks::default(),
            calls: Calls::Arrive,
            has_topics: recovered.has_topics,
            partition_count: 0,
            broker_has_own_id: false,
            can_save_vote: true,
            log,
            config,
        };
        raft.lone_voter = raft.new_lone_voter(now.time);
        // Everything below a snapshot's end is committed.
        raft.high_watermark = raft.log.latest_snapshot().map(|id| id.offset);
        if !raft.lost_committed_records() {
            // A list that was restored is in the log twice. The list between the two does not count any more.
            raft.static_lists.committed(raft.mark.held());
        }
        let mut cx = Cx { now, actions };
        raft.start_recovery(&mut cx, forgot, unfinished, votes_unknown);
        raft.note_lost_records(&mut cx);
        raft.refuse_copied_directory(&mut cx);
        raft.start(&mut cx);
        raft.poll(&mut cx);
        raft.check_invariants();
        raft
    }

    /// Handles one event and appends the resulting actions.
    pub fn step(&mut self, now: Now, event: Event, actions: &mut Vec<Action>) {
        let before = self.high_watermark;
        let mut cx = Cx { now, actions };
        for node in self.peers.expire(now.time) {
            self.as_follower().was_out_of_reach(Some(node));
        }
        self.as_follower().note_timeout(now.time);
        match event {
            Event::Request { token, listener, api_version, client_host: _, request } => {
                self.handle_request(&mut cx, token, listener, api_version, request);
            }
            Event::RequestCancelled { token } => {
                self.as_leader().cancel(token);
                self.as_leader().cancel_transfer_request(token);
            }
            Event::Response { rpc, result } => self.handle_outcome(&mut cx, rpc, result),
            Event::Append { batch } => self.as_leader().append_as_leader(&mut cx, batch),
            Event::Persisted { end } => {
                let was_held_back = self.as_leader().end_for_fetches() < self.log.end().offset;
                self.log.set_persisted(end);
                // First, as for a fetch: what a step commits is on a majority of the voters that it leaves.
                self.as_leader().append_confirmed_change(&mut cx);
                self.as_leader().advance_leader_high_watermark(&mut cx);
                if was_held_back {
                    self.as_leader().wake_voters(&mut cx);
                }
            }
            Event::SnapshotWritten { id } => {
                assert!(
                    self.high_watermark.is_some_and(|hw| id.offset <= hw),
                    "a snapshot at {id} holds records that are not committed"
                );
                self.log.add_snapshot(id);
            }
            Event::ElectionStateSaved { took } => self.election_state_saved(now.time, took),
            Event::ResponseArriving { rpc } => {
                self.as_follower().response_is_arriving(now.time, rpc)
            }
            Event::SlowWorkAhead => self.as_leader().wake_voters_below(&mut cx, Offset::MAX),
            Event::SnapshotDeleted { id } => self.log.remove_snapshot(id),
            Event::LogStartMoved { start } => {
                self.log.move_start(start);
                self.history.forget_before(start);
            }
            Event::SnapshotInstalled { id, voters, kraft_version } => {
                self.snapshot_installed(&mut cx, id, voters, kraft_version);
            }
            Event::SnapshotRejected { id } => self.as_follower().snapshot_rejected(&mut cx, id),
            Event::SnapshotOfOtherLog { id } => self.as_follower().refuse_snapshot(&mut cx, id),
            Event::PeerDown { node } => self.as_follower().peer_down(&mut cx, node),
            Event::PartitionsCounted { count } => {
                self.has_topics |= count > 0;
                self.partition_count = count;
            }
            Event::DiskChecked { can_save_vote } => self.can_save_vote = can_save_vote,
            Event::BrokerWithOwnId { runs } => self.broker_has_own_id = runs,
            Event::ChangeRequested => self.note_use(&mut cx),
            Event::Timeout => {}
            Event::Shutdown => self.begin_shutdown(&mut cx),
            Event::TransferLeader { to } => self.as_leader().transfer_leader(&mut cx, to),
            Event::UpgradeKraftVersion { token, level, validate_only } => {
                self.as_leader().upgrade_kraft_version(&mut cx, token, level, validate_only);
            }
        }
        self.poll(&mut cx);
        self.save_committed(&mut cx, false);
        assert!(self.high_watermark >= before, "the high watermark never goes back");
        self.check_invariants();
    }

    /// When to send [`Event::Timeout`] at the latest, and the reason.
    pub fn next_timeout(&self) -> Option<(Time, &'static str)> {
        if self.shut_down {
            return None;
        }
        let role = match &self.role {
            // It waits for the other controllers, and not for an election (`lone_voter.rs`).
            RoleState::Unattached(_) if self.looks_for_other_quorum() => None,
            RoleState::Unattached(state) if self.can_start_election() => {
                Some((state.election_deadline, "start an election: no leader is known"))
            }
            RoleState::Unattached(_) => None,
            RoleState::Prospective(state) => Some((state.deadline, "end of the pre-vote")),
            RoleState::Candidate(state) => Some((state.deadline, "end of the election")),
            RoleState::Follower(state) => self.follower_timeout(state),
            RoleState::Leader(state) => self.leader_timeout(state),
            RoleState::Resigned(_) if self.shutdown_deadline.is_some() => None,
            RoleState::Resigned(state) => {
                Some((state.deadline, "start an election after resigning"))
            }
        };
        let parked = self.parked.next_deadline().map(|at| (at, "respond to a parked fetch"));
        let peers = self.peers.next_timeout().map(|at| (at, "call a peer again"));
        let shutdown =
            self.shutdown_deadline.map(|at| (at, "shut down without the responses of the others"));
        let (recovery, transfer) = (self.recovery_timeout(), self.transfer_timeout());
        let lone = self.lone_voter_timeout();
        [role, parked, peers, shutdown, recovery, transfer, lone].into_iter().flatten().min()
    }

    fn handle_request(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        listener: String,
        version: i16,
        request: PeerRequest,
    ) {
        if matches!(request, PeerRequest::Vote(_) | PeerRequest::BeginQuorumEpoch(_)) {
            self.calls = Calls::Arrive;
        }
        let first = cx.actions.len();
        match request {
            PeerRequest::Vote(r) => self.handle_vote(cx, token, &listener, version, &r),
            PeerRequest::BeginQuorumEpoch(r) => {
                self.handle_begin_epoch(cx, token, &listener, version, &r);
            }
            PeerRequest::EndQuorumEpoch(r) => {
                self.handle_end_epoch(cx, token, &listener, version, &r)
            }
            PeerRequest::Fetch(r) => self.as_leader().handle_fetch(cx, token, listener, version, r),
            PeerRequest::FetchSnapshot(r) => {
                self.as_leader().handle_fetch_snapshot(cx, token, &listener, version, &r);
            }
            PeerRequest::DescribeQuorum(r) => self.handle_describe(cx, token, version, &r),
            PeerRequest::AddRaftVoter(r) => {
                self.as_leader().handle_add_voter(cx, token, version, r)
            }
            PeerRequest::RemoveRaftVoter(r) => self.as_leader().handle_remove_voter(cx, token, &r),
            PeerRequest::UpdateRaftVoter(r) => {
                self.as_leader().handle_update_voter(cx, token, &listener, &r);
            }
            PeerRequest::TransferLeadership(r) => self.as_leader().handle_transfer(cx, token, &r),
            PeerRequest::ApiVersions(_) => {
                panic!("the node responds to ApiVersions requests itself")
            }
        }
        self.tell_recovery(cx, first, token, version);
    }

    /// Does everything that is due, whatever the event was. Outgoing requests depend on state and time only, so a lost
    /// message never makes a replica wait indefinitely.
    pub(crate) fn poll(&mut self, cx: &mut Cx) {
        if self.shut_down {
            return;
        }
        self.return_to_promised_epoch(cx);
        if self.persisted_election.epoch < self.epoch && self.is_voter() {
            // Its log has just made it a voter. From now on its acknowledgements count, so its epoch is saved.
            self.persist(cx);
        }
        self.note_own_vote();
        self.note_alone_since();
        self.poll_static_lists(cx);
        self.as_leader().respond_to_overdue_fetches(cx);
        self.poll_recovery(cx);
        self.poll_refused_leader(cx);
        match self.role {
            RoleState::Unattached(_) => self.as_unattached().poll_unattached(cx),
            RoleState::Prospective(_) | RoleState::Candidate(_) => {
                self.as_candidate().poll_election(cx)
            }
            RoleState::Follower(_) => self.as_follower().poll_follower(cx),
            RoleState::Leader(_) => self.as_leader().poll_leader(cx),
            RoleState::Resigned(_) => self.as_resigned().poll_resigned(cx),
        }
        self.as_leader().poll_transfer(cx);
        self.poll_leaderless(cx);
        self.poll_shutdown(cx);
    }

    fn check_invariants(&self) {
        assert!(self.log.last_epoch() <= self.epoch, "the log is ahead of the epoch");
        if let Some(hw) = self.high_watermark {
            assert!(hw <= self.log.end().offset, "the high watermark is beyond the log's end");
        }
        if let RoleState::Leader(_) = self.role {
            assert_eq!(
                self.epoch_leader,
                Some(self.config.node_id),
                "a leader is the known leader of its epoch"
            );
        }
    }

    /// A random election timeout: between one and two times the configured one.
    pub(crate) fn election_timeout(&mut self) -> Duration {
        self.config.election_timeout + self.jitter(self.config.election_timeout)
    }

    /// A random duration up to `most`.
    pub(crate) fn jitter(&mut self, most: Duration) -> Duration {
        let nanos = u64::try_from(most.as_nanos()).unwrap_or(u64::MAX).max(1);
        Duration::from_nanos(self.prng.below(nanos))
    }

    /// The current role.
    pub fn role(&self) -> Role {
        match self.role {
            RoleState::Unattached(_) => Role::Unattached,
            RoleState::Prospective(_) => Role::Prospective,
            RoleState::Candidate(_) => Role::Candidate,
            RoleState::Follower(_) => Role::Follower,
            RoleState::Leader(_) => Role::Leader,
            RoleState::Resigned(_) => Role::Resigned,
        }
    }

    /// The configuration given at start.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The current epoch.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The leader, if one is known, with its epoch.
    pub fn leader(&self) -> Option<(NodeId, Epoch)> {
        self.known_leader().map(|id| (id, self.epoch))
    }

    /// Whether this replica leads.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, RoleState::Leader(_))
    }

    /// Whether exactly this replica (id and directory) is in the voter set.
    pub fn is_voter(&self) -> bool {
        self.config.is_controller && self.history.last().contains(self.config.local_key())
    }

    /// True while this voter may have lost its disk and therefore does not vote.
    pub fn is_recovering(&self) -> bool {
        self.recovery.is_some() || self.voters_outdated && self.is_voter()
    }

    /// All records below are committed; `None` until this is known.
    pub fn high_watermark(&self) -> Option<Offset> {
        self.high_watermark
    }

    /// When Kafka would have given up the last leader that this replica suspected early. `None` if that leader had resigned, or
    /// had been silent for the whole fetch timeout.
    pub fn suspected_before(&self) -> Option<Time> {
        self.suspected_before
    }

    /// All records below are committed, as this epoch's leader reports; the local log may not have them yet. `None`
    /// until the leader has reported it, because an older value may be long out of date.
    pub fn leader_high_watermark(&self) -> Option<Offset> {
        match &self.role {
            RoleState::Leader(_) => self.high_watermark_for_responses(),
            RoleState::Follower(state) => state.leader_high_watermark,
            _ => None,
        }
    }

    /// One past the last record appended (synced or not), and that record's epoch.
    pub fn log_end(&self) -> OffsetAndEpoch {
        self.log.end()
    }

    /// First offset of the log.
    pub fn log_start(&self) -> Offset {
        self.log.start()
    }

    /// All records below are synced to the local disk.
    pub fn persisted(&self) -> Offset {
        self.log.persisted()
    }

    /// The current voter set, committed or not.
    pub fn voters(&self) -> &VoterSet {
        self.history.last()
    }

    /// The voter set for a snapshot that ends at `end`.
    pub fn voters_at(&self, end: Offset) -> &VoterSet {
        self.history.at(end)
    }

    /// The finalized kraft.version, committed or not.
    pub fn kraft_version(&self) -> u16 {
        self.history.kraft_version()
    }

    /// The kraft.version for a snapshot that ends at `end`.
    pub fn kraft_version_at(&self, end: Offset) -> u16 {
        self.history.kraft_version_at(end)
    }

    /// Epoch of the record before `end`, which is the epoch of a snapshot that ends there.
    pub fn epoch_before(&self, end: Offset) -> Option<Epoch> {
        self.log.epoch_before(end)
    }

    /// The number in the last [`Event::PartitionsCounted`].
    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// The value in the last [`Event::BrokerWithOwnId`].
    pub fn broker_has_own_id(&self) -> bool {
        self.broker_has_own_id
    }

    /// The newest snapshot, except for the bootstrap checkpoint.
    pub fn latest_snapshot(&self) -> Option<OffsetAndEpoch> {
        self.log.latest_snapshot()
    }
}

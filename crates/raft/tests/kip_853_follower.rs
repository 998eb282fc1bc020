//! KIP-853 and KIP-1186 for followers: they report changes of their own entry in the voter set, and join by themselves
//! if that is configured.

use crate::replica::*;
use quorate_protocol::batch::encode_control_batch;
use quorate_protocol::control::ControlRecord;
use quorate_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, ApiVersionsResponse, RemoveRaftVoterRequest,
    RemoveRaftVoterResponse, UpdateRaftVoterRequest, UpdateRaftVoterResponse,
    update_raft_voter_response as update,
};
use quorate_raft::{Voter, VoterSet};

fn second() -> Endpoint {
    Endpoint { name: "SECOND".into(), host: "n1".into(), port: 9094 }
}

/// Follows node 2 in an epoch. The test responds to its requests.
struct Following {
    replica: Replica,
    leader: NodeId,
    fetch: Option<RpcId>,
    /// The requests that it has sent since, except for fetches.
    others: Vec<(RpcId, PeerRequest)>,
    /// The hosts at which it reaches itself.
    own_hosts: Vec<&'static str>,
}

impl Following {
    fn start(setup: Setup) -> Following {
        let (replica, _) = Setup { state: Some(epoch(4)), ..setup }.start();
        let mut following = Following {
            replica,
            leader: NodeId(2),
            fetch: None,
            others: Vec::new(),
            own_hosts: Vec::new(),
        };
        let (_, actions) = following.replica.begin(2, 5);
        let actions = following.replica.identify_leader(actions);
        following.take(&actions);
        following
    }

    fn take(&mut self, actions: &[Action]) {
        for action in actions {
            match action {
                Action::Send { rpc, request: PeerRequest::Fetch(_), .. } => self.fetch = Some(*rpc),
                Action::Send { rpc, to, request: PeerRequest::ApiVersions(_), .. } => {
                    let mut response = ApiVersionsResponse::default();
                    if !self.own_hosts.contains(&to.host.as_str()) {
                        response.error_code = ErrorCode::RebootstrapRequired.code();
                    }
                    self.respond(*rpc, PeerResponse::ApiVersions(response));
                }
                Action::Send { rpc, to, request, .. } => {
                    assert_eq!(to.node, Some(self.leader), "{request:?}");
                    self.others.push((*rpc, request.clone()));
                }
                _ => {}
            }
        }
    }

    /// The leader responds without a leader change.
    fn respond_to_fetch(&mut self, records: Bytes) {
        let response = fetch_response::PartitionData {
            current_leader: leader_is(self.leader, self.replica.raft.epoch()),
            high_watermark: self.replica.raft.log_end().offset,
            records: Some(records),
            ..Default::default()
        };
        let rpc = self.fetch.take().expect("a fetch");
        let actions = self.replica.respond_to_fetch(rpc, response);
        self.take(&actions);
    }

    /// Responds to fetches every 400 ms until another request is sent, for at most `ms` milliseconds.
    fn pass(&mut self, ms: u64) {
        let end = self.replica.ms + ms;
        while self.replica.ms < end && self.others.is_empty() {
            self.replica.ms += 400;
            if self.fetch.is_some() {
                self.respond_to_fetch(Bytes::new());
            }
            let next = self.replica.raft.next_timeout();
            let now = Time::from_millis(self.replica.ms);
            assert!(next.is_none_or(|(at, _)| at > now), "it sets no timer without need: {next:?}");
            let actions = self.replica.step(Event::Timeout);
            self.take(&actions);
        }
        assert_eq!(self.replica.raft.role(), Role::Follower);
    }

    fn respond(&mut self, rpc: RpcId, response: PeerResponse) {
        let actions = self.replica.respond(rpc, response);
        self.take(&actions);
    }

    fn update(&mut self) -> (RpcId, UpdateRaftVoterRequest) {
        match self.others.pop().expect("a request") {
            (rpc, PeerRequest::UpdateRaftVoter(request)) => (rpc, request),
            other => panic!("{other:?}"),
        }
    }
}

fn updated(error: ErrorCode, leader_id: impl Into<NodeId>, leader_epoch: i32) -> PeerResponse {
    let leader_id = leader_id.into();
    PeerResponse::UpdateRaftVoter(UpdateRaftVoterResponse {
        error_code: error.code(),
        current_leader: update::CurrentLeader {
            leader_id: leader_id.0,
            leader_epoch,
            host: format!("n{leader_id}").into(),
            port: 9093,
            ..Default::default()
        },
        ..Default::default()
    })
}

fn in_log(voters: &[NodeId]) -> Setup {
    Setup { voters: voters.to_vec(), dynamic: true, ..Setup::default() }
}

#[test]
fn voter_reports_new_endpoint_after_fetch_timeout() {
    let mut voter = Following::start(Setup {
        more_listeners: vec![second()],
        ..in_log(&[1, 2, 3].map(NodeId))
    });
    let start = voter.replica.ms;
    voter.pass(10_000);
    let waited = voter.replica.ms - start;
    assert!((2000..=2400).contains(&waited), "after {waited} ms");
    let (rpc, request) = voter.update();
    assert_eq!(
        (request.voter_id, request.voter_directory_id),
        (1, key(1).directory_id.expect("one"))
    );
    assert_eq!(request.current_leader_epoch, 5);
    assert_eq!(request.cluster_id.as_ref().map(|id| id.as_str()), Some(CLUSTER));
    let listeners: Vec<_> =
        request.listeners.iter().map(|l| (l.name.as_str(), l.host.as_str(), l.port)).collect();
    assert_eq!(listeners, [("CONTROLLER", "n1", 9093), ("SECOND", "n1", 9094)]);
    let range = &request.kraft_version_feature;
    assert_eq!((range.min_supported_version, range.max_supported_version), (0, 1));
    assert_eq!(voter.fetch, None, "one request at a time");
    voter.respond(rpc, updated(ErrorCode::None, 2, 5));
    assert!(voter.fetch.is_some(), "then it keeps fetching");
}

#[test]
fn endpoint_report_waits_for_pending_fetch() {
    let mut voter = Following::start(Setup {
        more_listeners: vec![second()],
        ..in_log(&[1, 2, 3].map(NodeId))
    });
    voter.pass(1_600);
    voter.replica.ms += 700;
    let actions = voter.replica.step(Event::Timeout);
    voter.take(&actions);
    assert!(voter.others.is_empty(), "a fetch is under way");
    voter.respond_to_fetch(Bytes::new());
    voter.update();
}

#[test]
fn voter_with_correct_entry_reports_nothing() {
    let mut voter = Following::start(in_log(&[1, 2, 3].map(NodeId)));
    voter.pass(20_000);
    assert_eq!(voter.others, vec![]);
}

#[test]
fn order_of_listeners_is_not_reported() {
    let mut voters = [1, 2, 3].map(voter);
    voters[0].listeners.insert(0, second());
    let mut voter = Following::start(Setup {
        more_listeners: vec![second()],
        later_voters: vec![(Some(5), VoterSet::new(voters))],
        ..in_log(&[1, 2, 3].map(NodeId))
    });
    voter.pass(20_000);
    assert_eq!(voter.others, vec![]);
}

/// The leader keeps the report in memory only, so each new leader gets one.
#[test]
fn static_voter_reports_once_per_leader() {
    for said in [ErrorCode::None, ErrorCode::UnsupportedVersion] {
        let mut voter = Following::start(Setup::default());
        voter.pass(10_000);
        let (rpc, request) = voter.update();
        assert_eq!(request.current_leader_epoch, 5);
        voter.respond(rpc, updated(said, 2, 5));
        voter.pass(20_000);
        assert_eq!(voter.others, vec![], "{said}");
        let (_, actions) = voter.replica.begin(2, 6);
        let actions = voter.replica.identify_leader(actions);
        voter.fetch = None;
        voter.take(&actions);
        voter.pass(10_000);
        assert_eq!(voter.update().1.current_leader_epoch, 6);
    }
}

#[test]
fn report_response_may_name_next_leader() {
    let mut voter = Following::start(Setup {
        more_listeners: vec![second()],
        ..in_log(&[1, 2, 3].map(NodeId))
    });
    voter.pass(10_000);
    let (rpc, _) = voter.update();
    let actions = voter.replica.respond(rpc, updated(ErrorCode::NotLeaderOrFollower, 3, 6));
    assert_eq!(voter.replica.raft.leader(), Some((NodeId(3), 6)));
    let actions = voter.replica.identify_leader(actions);
    let fetches = sent(&actions, |r| match r {
        PeerRequest::Fetch(r) => Some(r.topics[0].partitions[0].current_leader_epoch),
        _ => None,
    });
    assert_eq!(
        fetches.iter().map(|(_, to, epoch)| (*to, *epoch)).collect::<Vec<_>>(),
        [(NodeId(3), 6)]
    );
}

#[test]
fn voter_set_counts_when_it_is_fetched() {
    let mut voter = Following::start(in_log(&[1, 2].map(NodeId)));
    assert_eq!(voter.replica.raft.voters().ids(), [1, 2].map(NodeId));
    let records = [
        ControlRecord::LeaderChange {
            leader_id: NodeId(2),
            voters: vec![NodeId(1), NodeId(2)],
            granting_voters: vec![NodeId(1), NodeId(2)],
        },
        ControlRecord::KRaftVersion(1),
        ControlRecord::Voters(
            [1, 2, 3].iter().map(|id| (&self::voter(NodeId(*id))).into()).collect(),
        ),
    ];
    voter.respond_to_fetch(encode_control_batch(10, 5, 1_700_000_000_000, &records));
    assert_eq!(voter.replica.raft.voters().ids(), [1, 2, 3].map(NodeId));
    assert_eq!(voter.replica.raft.high_watermark(), Some(10), "long before it is committed");
}

/// First the configuration counts, then a snapshot, then the log after it. After a truncation, the previous set counts
/// again.
#[test]
fn snapshot_voters_count_until_log_changes_them() {
    let set = |ids: &[NodeId]| VoterSet::new(ids.iter().map(|id| voter(*id)));
    let configured = ([1, 2, 3].map(NodeId), 0);
    for (held, then) in
        [(None, configured), (Some(set(&[1, 2, 4].map(NodeId))), ([1, 2, 4].map(NodeId), 1))]
    {
        let mut follower = replica(epoch(4));
        let in_force = |follower: &Replica| {
            (follower.raft.voters().ids(), i32::from(follower.raft.kraft_version()))
        };
        let (rpc, _) = follower.follow(2, 5);
        assert_eq!(in_force(&follower), (configured.0.to_vec(), configured.1));
        let id = fetch_response::SnapshotId { end_offset: 20, epoch: 5, ..Default::default() };
        let from_leader = fetch_response::PartitionData {
            current_leader: leader_is(2, 5),
            high_watermark: 20,
            ..Default::default()
        };
        let offer = fetch_response::PartitionData { snapshot_id: id, ..from_leader.clone() };
        let actions = follower.respond_to_fetch(rpc, offer);
        let requested =
            sent(&actions, |r| matches!(r, PeerRequest::FetchSnapshot(_)).then_some(()));
        let actions = follower.respond_with_chunk(requested[0].0, whole_chunk(at(20, 5), b"abcd"));
        let id = at(20, 5);
        assert!(actions.contains(&Action::InstallSnapshot { id }));
        let kraft_version = u16::from(held.is_some());
        let installed = Event::SnapshotInstalled { id, voters: held, kraft_version };
        let actions = follower.step(installed);
        assert_eq!(in_force(&follower), (then.0.to_vec(), then.1));

        let records = [
            ControlRecord::KRaftVersion(1),
            ControlRecord::Voters(
                [1, 2, 5].iter().map(|id| (&voter(NodeId(*id))).into()).collect(),
            ),
        ];
        let records = Some(encode_control_batch(20, 5, 1_700_000_000_000, &records));
        let (rpc, _) = sent_fetch(&actions).expect("it continues after the snapshot");
        let more = fetch_response::PartitionData { records, ..from_leader.clone() };
        follower.respond_to_fetch(rpc, more);
        assert_eq!(in_force(&follower), (vec![NodeId(1), NodeId(2), NodeId(5)], 1));
        follower.synced();
        let (rpc, _) = follower.follow(2, 6);
        let cut = fetch_response::PartitionData {
            current_leader: leader_is(2, 6),
            diverging_epoch: fetch_response::EpochEndOffset {
                epoch: 5,
                end_offset: 20,
                ..Default::default()
            },
            ..from_leader
        };
        let mut actions = follower.respond_to_fetch(rpc, cut);
        let requested =
            sent(&actions, |r| matches!(r, PeerRequest::DescribeQuorum(_)).then_some(()));
        if let Some((rpc, ..)) = requested.first() {
            // The committed voters are static ones, or those of the snapshot.
            let response = match kraft_version {
                0 => described(2, 6, None),
                _ => described_with_known_voters(2, 6),
            };
            actions = follower.respond(*rpc, response);
        }
        assert!(actions.contains(&Action::TruncateLog { to: id }));
        assert_eq!(in_force(&follower), (then.0.to_vec(), then.1));
    }
}

/// This replica's id with another disk.
fn former() -> Voter {
    let key = ReplicaKey { id: NodeId(1), directory_id: Some(Uuid::from_u128(0xf00)) };
    Voter { key, ..voter(1) }
}

fn voters_at(offset: i64, voters: &[Voter]) -> Bytes {
    let records = [ControlRecord::Voters(voters.iter().map(Into::into).collect())];
    encode_control_batch(offset, 5, 1_700_000_000_000, &records)
}

fn joining(voters: &[Voter]) -> Following {
    let mut joining = Following::start(Setup { auto_join: true, ..in_log(&[2, 3].map(NodeId)) });
    joining.own_hosts.push("n1");
    joining.change(voters);
    joining
}

impl Following {
    fn change(&mut self, voters: &[Voter]) {
        let end = self.replica.raft.log_end().offset;
        self.respond_to_fetch(voters_at(end, voters));
        let actions = self.replica.synced();
        self.take(&actions);
        // The commit follows.
        self.respond_to_fetch(Bytes::new());
        assert_eq!(self.replica.raft.voters(), &VoterSet::new(voters.iter().cloned()));
    }

    fn add(&mut self) -> (RpcId, AddRaftVoterRequest) {
        match self.others.pop().expect("a request") {
            (rpc, PeerRequest::AddRaftVoter(request)) => (rpc, request),
            other => panic!("{other:?}"),
        }
    }

    /// Node 2 describes the voter with this node's id, which last fetched this many milliseconds ago, or never (-1).
    fn describe_namesake_until_removal(&mut self, age_ms: i64) {
        while self.others.is_empty() {
            self.pass(10_000);
            let Some((rpc, PeerRequest::DescribeQuorum(_))) = self.others.last() else { return };
            let rpc = *rpc;
            self.others.pop();
            self.respond(rpc, namesake_fetched(age_ms));
        }
    }

    fn remove(&mut self) -> (RpcId, RemoveRaftVoterRequest) {
        match self.others.pop().expect("a request") {
            (rpc, PeerRequest::RemoveRaftVoter(request)) => (rpc, request),
            other => panic!("{other:?}"),
        }
    }
}

fn namesake_fetched(age_ms: i64) -> PeerResponse {
    const NOW: i64 = 1_700_000_100_000;
    let mut response = described(2, 5, None);
    if let PeerResponse::DescribeQuorum(response) = &mut response {
        for voter in &mut response.topics[0].partitions[0].current_voters {
            let is_namesake = voter.replica_id == 1;
            let age = if is_namesake { age_ms } else { 0 };
            voter.last_fetch_timestamp = if age < 0 { -1 } else { NOW - age };
        }
    }
    response
}

#[test]
fn auto_join_retries_until_controller_is_voter() {
    let mut observer = joining(&[voter(2), voter(3)]);
    let mut requested = 0;
    // Whatever the outcome: no response, an error, or a success that changes nothing.
    for code in [None, Some(ErrorCode::RequestTimedOut), Some(ErrorCode::None)] {
        let before = observer.replica.ms;
        observer.pass(10_000);
        let (rpc, request) = observer.add();
        requested += 1;
        assert!(observer.replica.ms - before >= 1_200, "attempt {requested}: a pause before");
        assert_eq!((request.voter_id, Some(request.voter_directory_id)), (1, key(1).directory_id));
        assert_eq!(request.listeners[0].host.as_str(), "n1");
        assert!(!request.ack_when_committed, "it has to fetch for the change to commit");
        match code {
            Some(code) => {
                let error_code = code.code();
                let response = AddRaftVoterResponse { error_code, ..Default::default() };
                observer.respond(rpc, PeerResponse::AddRaftVoter(response));
            }
            None => {
                observer.replica.ms += 1_000;
                let result = Err(RpcFailure::Timeout);
                let actions = observer.replica.step(Event::Response { rpc, result });
                observer.take(&actions);
                while observer.fetch.is_none() {
                    let actions = observer.replica.timeout();
                    observer.take(&actions);
                }
                // It compares logs after the failed call.
                observer.respond_to_fetch(voters_at(
                    observer.replica.raft.log_end().offset - 1,
                    &[voter(2), voter(3)],
                ));
            }
        }
        assert!(observer.fetch.is_some(), "it keeps fetching");
    }
    observer.change(&[voter(1), voter(2), voter(3)]);
    assert!(observer.replica.raft.is_voter());
    observer.pass(20_000);
    assert_eq!(observer.others, vec![], "a voter with the right entry");
}

#[test]
fn auto_join_waits_for_the_committed_records() {
    let mut observer = joining(&[voter(2), voter(3)]);
    for _ in 0..20 {
        observer.replica.ms += 400;
        let ahead =
            fetch_response::PartitionData { high_watermark: 1000, ..from(observer.leader, 5) };
        let actions = observer.replica.respond_to_fetch(observer.fetch.take().unwrap(), ahead);
        observer.take(&actions);
        assert_eq!(observer.others, []);
    }
}

#[test]
fn auto_join_removes_former_disk_first() {
    let mut observer = joining(&[former(), voter(2), voter(3)]);
    assert!(!observer.replica.raft.is_voter());
    for _ in 0..2 {
        observer.describe_namesake_until_removal(-1);
        let (rpc, request) = observer.remove();
        let old = former().key.directory_id.expect("one");
        assert_eq!((request.voter_id, request.voter_directory_id), (1, old));
        let response = RemoveRaftVoterResponse::default();
        observer.respond(rpc, PeerResponse::RemoveRaftVoter(response));
    }
    observer.change(&[voter(2), voter(3)]);
    observer.pass(10_000);
    let (rpc, request) = observer.add();
    assert_eq!((request.voter_id, Some(request.voter_directory_id)), (1, key(1).directory_id));
    observer.respond(rpc, PeerResponse::AddRaftVoter(AddRaftVoterResponse::default()));
    observer.change(&[voter(1), voter(2), voter(3)]);
    assert!(observer.replica.raft.is_voter());
    observer.pass(20_000);
    assert_eq!(observer.others, vec![]);
}

/// Another controller was given the same node.id. It works, and must not lose its vote.
#[test]
fn auto_join_does_not_replace_a_working_voter() {
    let mut observer = joining(&[former(), voter(2), voter(3)]);
    // For much longer than a voter takes to restart.
    for _ in 0..10 {
        observer.pass(10_000);
        let (rpc, request) = observer.others.pop().expect("a request");
        assert!(matches!(request, PeerRequest::DescribeQuorum(_)), "{request:?}");
        observer.respond(rpc, namesake_fetched(500));
    }
}

#[test]
fn controller_with_its_leaders_address_does_not_join() {
    let setup = Setup { auto_join: true, host: "n2", ..in_log(&[2, 3].map(NodeId)) };
    let mut observer = Following::start(setup);
    observer.change(&[voter(2), voter(3)]);
    observer.pass(10_000);
    assert_eq!((observer.leader, &observer.others[..]), (NodeId(2), &[][..]));
}

#[test]
fn auto_join_at_localhost_removes_no_voter() {
    let setup = Setup { auto_join: true, host: "localhost", ..in_log(&[2, 3].map(NodeId)) };
    let mut observer = Following::start(setup);
    observer.own_hosts.push("localhost");
    observer.change(&[former(), voter(2), voter(3)]);
    for _ in 0..10 {
        observer.pass(10_000);
        let (rpc, request) = observer.others.pop().expect("a request");
        assert!(matches!(request, PeerRequest::DescribeQuorum(_)), "{request:?}");
        observer.respond(rpc, namesake_fetched(-1));
    }
}

#[test]
fn auto_join_does_not_remove_a_voter_that_has_returned() {
    let mut observer = joining(&[former(), voter(2), voter(3)]);
    observer.describe_namesake_until_removal(-1);
    let (rpc, _) = observer.remove();
    observer.respond(rpc, PeerResponse::RemoveRaftVoter(Default::default()));
    observer.change(&[former(), voter(2), voter(3)]);
    for age_ms in [-1, 500] {
        observer.pass(10_000);
        let (rpc, request) = observer.others.pop().expect("a request");
        assert!(matches!(request, PeerRequest::DescribeQuorum(_)), "{request:?}");
        observer.respond(rpc, namesake_fetched(age_ms));
    }
}

/// Kafka's controller joins again each time it is removed.
#[test]
fn removed_voter_does_not_rejoin_automatically() {
    let mut observer = joining(&[voter(1), voter(2), voter(3)]);
    assert!(observer.replica.raft.is_voter());
    observer.change(&[voter(2), voter(3)]);
    observer.pass(20_000);
    assert_eq!(observer.others, vec![]);
}

#[test]
fn auto_join_is_for_new_controllers_only() {
    let no_wish = in_log(&[2, 3].map(NodeId));
    let no_controller =
        Setup { auto_join: true, is_controller: false, ..in_log(&[2, 3].map(NodeId)) };
    let version_0 =
        Setup { auto_join: true, voters: vec![NodeId(2), NodeId(3)], ..Setup::default() };
    for setup in [no_wish, no_controller, version_0] {
        let mut observer = Following::start(setup);
        observer.pass(20_000);
        assert_eq!(observer.others, vec![]);
    }
}

/// Two faults of Kafka's controller (4.4.0). If it was a candidate, and was removed while it was down, it stops at its
/// start. The same happens if it knows a leader that is not a voter in its own log.
#[test]
fn saved_state_may_contradict_voter_set() {
    let stood = ElectionState { voted: Some(key(1)), ..epoch(5) };
    let led = ElectionState { leader: Some(NodeId(1)), voted: Some(key(1)), ..epoch(5) };
    let led_by_stranger = ElectionState { leader: Some(NodeId(9)), ..epoch(5) };
    let voted_for_stranger = ElectionState { voted: Some(key(9)), ..epoch(5) };
    for state in [stood, led, led_by_stranger, voted_for_stranger] {
        for voters in [vec![NodeId(2), NodeId(3)], [1, 2, 3].map(NodeId).to_vec()] {
            let is_voter = voters.contains(&NodeId(1));
            let setup = Setup { state: Some(state.clone()), ..in_log(&voters) };
            let (mut replica, mut actions) = setup.start();
            let led_before = state.leader == Some(NodeId(1)) && is_voter;
            let role = if led_before { Role::Resigned } else { Role::Unattached };
            assert_eq!(replica.raft.role(), role, "{state:?} {voters:?}");
            assert_eq!(replica.raft.epoch(), 5);
            // The leader is not a voter. A response contains its address, in the same epoch.
            let (leader, epoch) = if state.leader == Some(NodeId(9)) { (9, 5) } else { (2, 6) };
            if led_before {
                replica.begin(NodeId(leader), epoch);
                assert_eq!(
                    replica.raft.leader(),
                    Some((NodeId(leader), epoch)),
                    "{state:?} {voters:?}"
                );
                continue;
            }
            while sent_fetch(&actions).is_none() {
                actions = replica.timeout();
            }
            let (rpc, _) = sent_fetch(&actions).expect("a fetch");
            let actions = replica.respond(rpc, leader_named(NodeId(leader), epoch));
            assert_eq!(
                replica.raft.leader(),
                Some((NodeId(leader), epoch)),
                "{state:?} {voters:?}"
            );
            // There is no batch to compare, so it first asks the leader for its identity.
            let requests = |it: &Action| {
                matches!(it, Action::Send { request: PeerRequest::DescribeQuorum(_), .. })
            };
            assert!(actions.iter().any(requests), "{actions:?}");
        }
    }
}

/// This leader sends no pass, like Kafka's. The second listener is reported in any case.
#[test]
fn kafkas_leader_gets_a_new_address_only_if_the_voter_has_moved() {
    // The advertised host, those that work, and the reports in a static and in a dynamic quorum.
    let cases = [
        ("new", vec!["n1"], ["n1", "n1"]),
        ("new", vec![], ["n1", "n1"]),
        ("new", vec!["n1", "new"], ["new", "n1"]),
        ("localhost", vec!["localhost"], ["n1", "n1"]),
        ("new", vec!["new"], ["new", "n1 new"]),
    ];
    for dynamic in [false, true] {
        for (host, own_hosts, expected) in cases.clone() {
            let setup = Setup { host, dynamic, more_listeners: vec![second()], ..Setup::default() };
            let mut voter = Following { own_hosts, ..Following::start(setup) };
            let mut reported = Vec::new();
            for _ in 0..10 {
                voter.pass(3000);
                // This leader writes no report, so only the listed address can make the voter ready.
                let is_ready = voter.replica.raft.view().uncounted.is_none();
                assert_eq!(is_ready, !dynamic || voter.own_hosts.contains(&"n1"));
                if !voter.others.is_empty() {
                    let (rpc, request) = voter.update();
                    reported.push(request.listeners[0].host.to_string());
                    voter.respond(rpc, updated(ErrorCode::None, 2, 5));
                }
            }
            reported.dedup();
            assert_eq!(
                reported.join(" "),
                expected[usize::from(dynamic)],
                "{dynamic} {:?}",
                voter.own_hosts
            );
        }
    }
}

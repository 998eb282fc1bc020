//! KIP-595: the role in which a replica starts, and the changes between roles.

use crate::replica::*;

fn only(state: ElectionState) -> (Replica, Vec<Action>) {
    Setup { voters: vec![NodeId(1)], state: Some(state), ..Setup::default() }.start()
}

fn candidate() -> Replica {
    let mut replica = replica(epoch(4));
    let actions = replica.until(Role::Prospective);
    replica.votes_for_me(&actions);
    assert_eq!((replica.raft.role(), replica.raft.epoch()), (Role::Candidate, 5));
    replica
}

fn leader() -> Replica {
    let mut replica = replica(epoch(4));
    replica.lead();
    replica
}

#[test]
fn replica_starts_in_safe_role() {
    let unattached = replica(epoch(5));
    assert_eq!((unattached.raft.role(), unattached.raft.epoch()), (Role::Unattached, 5));
    let voted = replica(ElectionState { voted: Some(key(2)), ..epoch(5) });
    assert_eq!(voted.raft.role(), Role::Unattached);
    let follower = replica(ElectionState { leader: Some(NodeId(2)), ..epoch(5) });
    assert_eq!(follower.raft.leader(), Some((NodeId(2), 5)), "the leader is known by name");
    let both = ElectionState { leader: Some(NodeId(2)), voted: Some(key(3)), ..epoch(5) };
    let mut both = replica(both);
    assert!(!both.vote(vote(2, 5)).0.vote_granted, "the epoch has its leader");
    assert!(both.vote(vote(3, 5)).0.vote_granted, "that vote was given before");
    // It was a candidate: the epoch is used up, and the election is not resumed.
    let stood = replica(ElectionState { voted: Some(key(1)), ..epoch(5) });
    assert_eq!((stood.raft.role(), stood.raft.epoch()), (Role::Unattached, 5));
    let led = replica(ElectionState { leader: Some(NodeId(1)), voted: Some(key(1)), ..epoch(5) });
    assert_eq!(led.raft.role(), Role::Resigned);
    // The saved state was lost, and the log is ahead of it.
    let old = replica(epoch(2));
    assert_eq!(old.raft.epoch(), 4);
}

#[test]
fn only_voter_always_leads_after_restart() {
    for state in [
        epoch(0),
        epoch(5),
        ElectionState { voted: Some(key(1)), ..epoch(5) },
        ElectionState { voted: Some(key(2)), ..epoch(5) },
        ElectionState { leader: Some(NodeId(1)), ..epoch(5) },
        ElectionState { leader: Some(NodeId(2)), ..epoch(5) },
    ] {
        let before = state.epoch.max(4);
        let (replica, actions) = only(state.clone());
        assert_eq!(replica.raft.leader(), Some((NodeId(1), before + 1)), "{state:?}");
        let states = persisted(&actions);
        assert_eq!(states.last().map(|s| s.leader), Some(Some(NodeId(1))), "{state:?}");
    }
}

#[test]
fn resigned_leader_notifies_others_then_starts_election() {
    let state = ElectionState { leader: Some(NodeId(1)), ..epoch(5) };
    let (mut resigned, actions) = Setup { state: Some(state), ..Setup::default() }.start();
    let ends = actions
        .iter()
        .filter(|a| matches!(a, Action::Send { request: PeerRequest::EndQuorumEpoch(_), .. }));
    assert_eq!(ends.count(), 2);
    assert!(!resigned.vote(vote(2, 5)).0.vote_granted, "it led this epoch");
    resigned.until(Role::Prospective);
    assert_eq!(resigned.raft.epoch(), 5);
    let mut resigned = replica(ElectionState { leader: Some(NodeId(1)), ..epoch(5) });
    assert!(resigned.vote(vote(2, 6)).0.vote_granted, "a later epoch");
    assert_eq!((resigned.raft.role(), resigned.raft.epoch()), (Role::Unattached, 6));
    let mut resigned = replica(ElectionState { leader: Some(NodeId(1)), ..epoch(5) });
    assert_eq!(resigned.begin(3, 6).0, ErrorCode::None);
    assert_eq!(resigned.raft.leader(), Some((NodeId(3), 6)));
}

#[test]
fn candidate_raises_epoch_each_time() {
    let mut replica = candidate();
    let start = replica.ms;
    let actions = replica.until(Role::Prospective);
    assert_eq!(replica.raft.epoch(), 5, "asking first again");
    assert!((1000..=2000).contains(&(replica.ms - start)), "after an election timeout");
    replica.votes_for_me(&actions);
    assert_eq!(replica.raft.role(), Role::Candidate);
    assert_eq!(replica.raft.epoch(), 6);
}

#[test]
fn candidate_yields_to_leader_or_later_epoch() {
    let mut same = candidate();
    assert!(!same.vote(vote(2, 5)).0.vote_granted, "it has voted for itself");
    assert_eq!(same.begin(2, 5).0, ErrorCode::None);
    assert_eq!(same.raft.leader(), Some((NodeId(2), 5)));
    let late = same.respond(RpcId(2), granted(5));
    assert_eq!((late, same.raft.role()), (vec![], Role::Follower), "a late vote");

    let mut later = candidate();
    assert_eq!(later.begin(2, 9).0, ErrorCode::None);
    assert_eq!(later.raft.leader(), Some((NodeId(2), 9)));
    let mut voted = candidate();
    assert!(voted.vote(vote(2, 9)).0.vote_granted);
    assert_eq!((voted.raft.role(), voted.raft.epoch()), (Role::Unattached, 9));
    let mut ended = candidate();
    ended.end(2, 4, &[1, 3].map(NodeId));
    assert_eq!(
        (ended.raft.role(), ended.raft.epoch()),
        (Role::Candidate, 5),
        "the end of an old epoch"
    );
}

#[test]
fn leader_yields_to_later_epochs_only() {
    let log = |r: &Replica| r.raft.log_end();
    let mut same = leader();
    let end = log(&same);
    assert!(!same.vote(Ask { log: end, ..vote(2, 6 - 1) }).0.vote_granted);
    assert_eq!(
        same.begin(2, 5).0,
        ErrorCode::InvalidRequest,
        "the epoch has its leader: this node"
    );
    assert_eq!(same.begin(2, 4).0, ErrorCode::FencedLeaderEpoch);
    same.end(2, 4, &[NodeId(3)]);
    assert_eq!(same.raft.leader(), Some((NodeId(1), 5)));

    let mut follower = leader();
    let (error, actions) = follower.begin(2, 9);
    assert_eq!(error, ErrorCode::None);
    assert!(actions.contains(&Action::LostLeadership { epoch: 5 }));
    assert_eq!(follower.raft.leader(), Some((NodeId(2), 9)));
    let mut unattached = leader();
    let (response, _) = unattached.vote(vote(2, 9));
    assert!(!response.vote_granted, "its log lacks this leader's record");
    assert_eq!((unattached.raft.role(), unattached.raft.epoch()), (Role::Unattached, 9));
}

#[test]
fn follower_keeps_its_leader_for_the_epoch() {
    let mut replica = replica(epoch(4));
    replica.follow(2, 5);
    assert_eq!(replica.begin(3, 5).0, ErrorCode::InvalidRequest);
    assert_eq!(replica.raft.leader(), Some((NodeId(2), 5)));
    assert!(!replica.vote(vote(3, 5)).0.vote_granted);
    assert!(replica.vote(vote(3, 6)).0.vote_granted);
    assert_eq!((replica.raft.role(), replica.raft.epoch()), (Role::Unattached, 6));
    assert_eq!(replica.begin(3, 6).0, ErrorCode::None);
    assert_eq!(replica.begin(2, 7).0, ErrorCode::None);
    assert_eq!(replica.raft.leader(), Some((NodeId(2), 7)));
}

#[test]
fn fetch_timeout_makes_only_voters_suspect_leader() {
    let mut voter = replica(epoch(4));
    voter.follow(2, 5);
    let start = voter.ms;
    voter.until(Role::Prospective);
    assert!(voter.ms - start <= 2000);
    assert_eq!(voter.raft.epoch(), 5);

    for is_controller in [true, false] {
        let voters = vec![NodeId(2), NodeId(3), NodeId(4)];
        let setup = Setup { voters, is_controller, state: Some(epoch(4)), ..Setup::default() };
        let (mut observer, _) = setup.start();
        observer.follow(2, 5);
        for _ in 0..50 {
            let actions = observer.timeout();
            assert_eq!(sent_votes(&actions).len(), 0);
            assert!(matches!(observer.raft.role(), Role::Follower | Role::Unattached));
        }
        assert_eq!(
            observer.raft.epoch(),
            4,
            "it has no record of epoch 5, and neither voted nor acknowledged in it"
        );
    }
}

#[test]
fn observer_asks_all_known_nodes_for_leader() {
    let setup =
        Setup { voters: vec![NodeId(2), NodeId(3), NodeId(4)], state: None, ..Setup::default() };
    let (mut observer, actions) = Setup { log: LogSummary::default(), ..setup }.start();
    let mut requested = vec![];
    let mut next = actions;
    for _ in 0..12 {
        for action in &next {
            if let Action::Send { to, rpc, request: PeerRequest::Fetch(_), .. } = action {
                requested.push(to.node.expect("a voter"));
                let refused = Err(RpcFailure::Refused);
                observer.step(Event::Response { rpc: *rpc, result: refused });
            }
        }
        next = observer.timeout();
    }
    for voter in [2, 3, 4] {
        assert!(requested.contains(&NodeId(voter)), "{voter} of {requested:?}");
    }
    // Every node that responds names the leader.
    let rpc = loop {
        if let Some((rpc, _)) = sent_fetch(&next) {
            break rpc;
        }
        next = observer.timeout();
    };
    let response = fetch_response::PartitionData {
        error_code: ErrorCode::NotLeaderOrFollower.code(),
        current_leader: leader_is(3, 7),
        ..Default::default()
    };
    let actions = observer.respond_to_fetch(rpc, response);
    assert_eq!(observer.raft.leader(), Some((NodeId(3), 7)));
    let (_, fetch) = sent_fetch(&actions).expect("it fetches from the leader");
    assert_eq!(fetch.topics[0].partitions[0].current_leader_epoch, 7);
}

#[test]
fn fetch_response_of_earlier_epoch_is_ignored() {
    let late = || fetch_response::PartitionData {
        current_leader: leader_is(2, 5),
        high_watermark: 10,
        ..Default::default()
    };
    let mut other = replica(epoch(4));
    let (rpc, _) = other.follow(2, 5);
    other.begin(3, 6);
    assert_eq!(other.respond_to_fetch(rpc, late()), vec![]);
    assert_eq!(other.raft.leader(), Some((NodeId(3), 6)));
    let mut standing = replica(epoch(4));
    let (rpc, _) = standing.follow(2, 5);
    standing.end(2, 5, &[1, 3].map(NodeId));
    assert_eq!(standing.raft.role(), Role::Candidate);
    assert_eq!(standing.respond_to_fetch(rpc, late()), vec![]);
    assert_eq!(standing.raft.high_watermark(), None);
}

#[test]
fn high_watermark_survives_role_changes() {
    let mut replica = replica(epoch(4));
    let (rpc, _) = replica.follow(2, 5);
    let response = fetch_response::PartitionData {
        current_leader: leader_is(2, 5),
        high_watermark: 9,
        ..Default::default()
    };
    replica.respond_to_fetch(rpc, response);
    assert_eq!(replica.raft.high_watermark(), Some(9));
    replica.vote(vote(3, 6));
    assert_eq!(replica.raft.high_watermark(), Some(9));
    let (rpc, _) = replica.follow(3, 7);
    // A later leader may report a lower high watermark than its predecessor.
    let less = fetch_response::PartitionData {
        current_leader: leader_is(3, 7),
        high_watermark: 8,
        ..Default::default()
    };
    replica.respond_to_fetch(rpc, less);
    assert_eq!(replica.raft.high_watermark(), Some(9));
}

#[test]
fn end_quorum_epoch_of_unknown_epoch_starts_election() {
    let mut replica = replica(epoch(4));
    let actions = replica.end(2, 5, &[1, 3].map(NodeId));
    let at_once = replica.raft.role() == Role::Candidate;
    assert!(at_once || !sent_votes(&replica.timeout()).is_empty(), "{actions:?}");
    let mut last = self::replica(epoch(4));
    last.follow(2, 5);
    last.end(2, 5, &[]);
    let start = last.ms;
    last.until(Role::Prospective);
    assert!(
        last.ms - start >= 500,
        "a voter that is not named as successor lets the others start first"
    );
}

#[test]
fn follower_shuts_down_at_once() {
    let mut follower = replica(epoch(4));
    follower.follow(2, 5);
    let actions = follower.step(Event::Shutdown);
    assert!(actions.contains(&Action::ShutdownComplete));
    let (mut observer, _) =
        Setup { voters: vec![NodeId(2), NodeId(3)], ..Setup::default() }.start();
    assert!(observer.step(Event::Shutdown).contains(&Action::ShutdownComplete));
    // A leader that resigns still votes.
    let mut leader = leader();
    let actions = leader.step(Event::Shutdown);
    assert!(!actions.contains(&Action::ShutdownComplete), "its successors do not know yet");
    let log = leader.raft.log_end();
    assert!(leader.vote(Ask { log, ..vote(2, 6) }).0.vote_granted);
}

#[test]
fn leader_shutdown_ends_after_request_timeout() {
    let mut leader = leader();
    leader.step(Event::Shutdown);
    let start = leader.ms;
    for _ in 0..100 {
        if leader.timeout().contains(&Action::ShutdownComplete) {
            assert!((1900..=2100).contains(&(leader.ms - start)), "{} ms", leader.ms - start);
            return;
        }
    }
    panic!("it never ends");
}

fn voter_fetch(id: impl Into<NodeId>, epoch: i32, offset: i64, last_epoch: i32) -> PeerRequest {
    let mut request = fetch_by(on_disk(id, 0), epoch, offset, last_epoch);
    request.cluster_id = None;
    request.topics[0].partitions[0].high_watermark = -1;
    PeerRequest::Fetch(request)
}

#[test]
fn majority_fetches_and_own_sync_commit() {
    let mut leader = leader();
    leader.confirm_directory(2);
    leader.confirm_directory(3);
    let fetched = leader.ask(18, voter_fetch(2, 5, 10, 4));
    assert!(!fetched.iter().any(|a| matches!(a, Action::HighWatermark { .. })));
    leader.ask(18, voter_fetch(2, 5, 11, 5));
    assert_eq!(leader.raft.high_watermark(), None, "one of three, and not synced here");
    let actions = leader.step(Event::Persisted { end: at(11, 5) });
    assert!(actions.contains(&Action::HighWatermark { offset: 11 }));
    // A fetch from a lower offset does not move the high watermark back.
    leader.ask(18, voter_fetch(2, 5, 10, 4));
    assert_eq!(leader.raft.high_watermark(), Some(11));
    // An observer's fetch commits nothing.
    let end = leader.raft.log_end();
    let bytes = encode_data_batch(end.offset, 5, 1_700_000_000_000, &[Bytes::from_static(b"x")]);
    let batch = quorate_raft::LogBatch {
        base_offset: 11,
        end_offset: 12,
        epoch: 5,
        append_time_ms: 1_700_000_000_000,
        is_control: false,
        bytes,
    };
    leader.step(Event::Append { batch });
    leader.step(Event::Persisted { end: at(12, 5) });
    leader.ask(18, voter_fetch(9, 5, 12, 5));
    assert_eq!(leader.raft.high_watermark(), Some(11));
    leader.ask(18, voter_fetch(3, 5, 12, 5));
    assert_eq!(leader.raft.high_watermark(), Some(12));
}

#[test]
fn only_silent_voters_get_begin_quorum_epoch() {
    let mut leader = leader();
    let told = |actions: &[Action]| -> Vec<NodeId> {
        let begin = |a: &Action| match a {
            Action::Send { to, request: PeerRequest::BeginQuorumEpoch(_), .. } => to.node,
            _ => None,
        };
        actions.iter().filter_map(begin).collect()
    };
    let mut heard = vec![];
    leader.confirm_directory(2);
    for _ in 0..8 {
        leader.ask(18, voter_fetch(2, 5, 10, 4));
        leader.ms += 400;
        heard.extend(told(&leader.step(Event::Timeout)));
        // The request to the voter that does not respond times out.
        for rpc in 0..50 {
            let result = Err(RpcFailure::Timeout);
            heard.extend(told(&leader.step(Event::Response { rpc: RpcId(rpc), result })));
        }
    }
    assert!(!heard.contains(&NodeId(2)), "{heard:?}");
    assert!(heard.iter().filter(|id| **id == NodeId(3)).count() >= 2, "{heard:?}");
    assert_eq!(leader.raft.role(), Role::Leader, "a majority fetches");
    let start = leader.ms;
    while leader.raft.role() == Role::Leader {
        leader.timeout();
    }
    assert!(leader.ms - start <= 3000, "alone it resigns after 1.5 fetch timeouts");
}

/// The responses of followers, and responses to requests for another cluster or another voter.
#[test]
fn wrong_replica_rejects_requests() {
    let answer = |actions: &[Action]| match actions {
        [.., Action::Respond { response, .. }] => response.clone(),
        other => panic!("{other:?}"),
    };
    let mut follower = replica(epoch(4));
    follower.follow(2, 5);
    let AnyResponse::DescribeQuorum(told) =
        answer(&follower.ask(2, PeerRequest::DescribeQuorum(describe_request())))
    else {
        panic!("another answer")
    };
    // The error is in the partition, where Kafka's tools and brokers look for it.
    assert_eq!((told.error_code, told.error_message), (0, Some("".into())));
    let [refused] = told.topics[0].partitions.as_slice() else { panic!("one partition") };
    assert_eq!(refused.error_code, ErrorCode::NotLeaderOrFollower.code());
    let why = refused.error_message.as_ref().map(|text| text.to_string());
    assert_eq!(why.as_deref(), Some(ErrorCode::NotLeaderOrFollower.message()));

    let chunk = |cluster: &'static str, topic: &'static str| {
        let mut request = chunk_request(5, at(0, 0));
        (request.cluster_id, request.topics[0].name) = (Some(cluster.into()), topic.into());
        PeerRequest::FetchSnapshot(request)
    };
    let other = "AAAAAAAAAAAAAAAAAAAAAA";
    for (request, whole, partition) in [
        (chunk(other, TOPIC), ErrorCode::InconsistentClusterId, None),
        (chunk(CLUSTER, TOPIC), ErrorCode::None, Some(ErrorCode::NotLeaderOrFollower)),
        (chunk(CLUSTER, "payments"), ErrorCode::None, Some(ErrorCode::UnknownTopicOrPartition)),
    ] {
        let AnyResponse::FetchSnapshot(told) = answer(&follower.ask(1, request)) else {
            panic!("another answer")
        };
        assert_eq!(told.error_code, whole.code());
        let code = told.topics.first().map(|t| t.partitions[0].error_code);
        assert_eq!(code, partition.map(|e| e.code()));
    }

    let foreign = BeginQuorumEpochRequest { cluster_id: Some(other.into()), ..Default::default() };
    let AnyResponse::BeginQuorumEpoch(told) =
        answer(&follower.ask(1, PeerRequest::BeginQuorumEpoch(foreign)))
    else {
        panic!("another answer")
    };
    assert_eq!(told.error_code, ErrorCode::InconsistentClusterId.code());
    let foreign = EndQuorumEpochRequest { cluster_id: Some(other.into()), ..Default::default() };
    let AnyResponse::EndQuorumEpoch(told) =
        answer(&follower.ask(1, PeerRequest::EndQuorumEpoch(foreign)))
    else {
        panic!("another answer")
    };
    assert_eq!(told.error_code, ErrorCode::InconsistentClusterId.code());
    // The request was meant for another voter: the new epoch is adopted, and the response contains an error.
    let misled = BeginQuorumEpochRequest { voter_id: 3, ..begin_request(2, 5) };
    let AnyResponse::BeginQuorumEpoch(told) =
        answer(&follower.ask(1, PeerRequest::BeginQuorumEpoch(misled)))
    else {
        panic!("another answer")
    };
    let code = told.topics[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::InvalidVoterKey.code());
    assert_eq!(follower.raft.leader(), Some((NodeId(2), 5)));
}

/// A replica that followed a leader id without an address could never fetch.
#[test]
fn leader_outside_voter_set_needs_an_address() {
    let mut silent = replica(epoch(4));
    let (rpc, _) = silent.follow(2, 5);
    let named = || fetch_response::PartitionData {
        error_code: ErrorCode::FencedLeaderEpoch.code(),
        current_leader: leader_is(9, 7),
        ..Default::default()
    };
    silent.respond_to_fetch(rpc, named());
    assert_eq!((silent.raft.role(), silent.raft.epoch()), (Role::Unattached, 7));
    let mut told = replica(epoch(4));
    assert_eq!(told.begin(9, 7).0, ErrorCode::None);
    assert_eq!(told.raft.leader(), Some((NodeId(9), 7)));
}

#[test]
fn fetch_requests_configured_bytes() {
    let setup = Setup { state: Some(epoch(4)), fetch_max_bytes: 12_345, ..Setup::default() };
    let (mut follower, _) = setup.start();
    let (_, fetch) = follower.follow(2, 5);
    assert_eq!(fetch.max_bytes, 12_345);
}

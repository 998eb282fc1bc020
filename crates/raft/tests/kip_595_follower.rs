//! KIP-595 for followers, observers and candidates: which nodes they call, what they use from responses, and what they
//! ignore.

use crate::replica::*;
use quorate_base::Prng;
use quorate_protocol::messages::{DescribeQuorumRequest, FetchSnapshotRequest};

fn from_leader(high_watermark: i64) -> fetch_response::PartitionData {
    fetch_response::PartitionData {
        current_leader: leader_is(2, 5),
        high_watermark,
        ..Default::default()
    }
}

fn batch(base: i64, epoch: i32, records: usize) -> Bytes {
    encode_data_batch(base, epoch, 1_700_000_000_000, &vec![Bytes::from_static(b"x"); records])
}

fn votes(requested: &[(RpcId, VoteRequest)], voter: impl Into<NodeId>) -> RpcId {
    let voter = voter.into();
    requested.iter().find(|(_, r)| r.voter_id == voter.0).expect("asked").0
}

#[test]
fn high_watermark_never_passes_local_log() {
    let mut follower = replica(epoch(4));
    let (rpc, fetch) = follower.follow(2, 5);
    assert_eq!(fetch.topics[0].partitions[0].high_watermark, -1);
    let actions = follower.respond_to_fetch(rpc, from_leader(7));
    assert_eq!(follower.raft.high_watermark(), Some(7));
    let (rpc, fetch) = sent_fetch(&actions).expect("the next fetch");
    assert_eq!(fetch.topics[0].partitions[0].high_watermark, 7, "KIP-1166");
    let more = fetch_response::PartitionData { records: Some(batch(10, 5, 2)), ..from_leader(7) };
    follower.respond_to_fetch(rpc, more);
    assert_eq!((follower.raft.log_end(), follower.raft.high_watermark()), (at(12, 5), Some(7)));
    let (rpc, fetch) = sent_fetch(&follower.synced()).expect("the next fetch");
    let p = &fetch.topics[0].partitions[0];
    assert_eq!((p.fetch_offset, p.last_fetched_epoch, p.high_watermark), (12, 5, 7));
    let actions = follower.respond_to_fetch(rpc, from_leader(12));
    assert!(actions.contains(&Action::HighWatermark { offset: 12 }));
    let (rpc, _) = sent_fetch(&actions).expect("the next fetch");
    follower.respond_to_fetch(rpc, from_leader(99));
    assert_eq!(
        follower.raft.high_watermark(),
        Some(12),
        "the high watermark is not above the local log"
    );
}

#[test]
fn follower_stops_before_batch_of_later_epoch() {
    let mut follower = replica(epoch(4));
    let (rpc, _) = follower.follow(2, 5);
    let both = [batch(10, 5, 10), batch(20, 6, 10)].concat();
    let response = fetch_response::PartitionData { records: Some(both.into()), ..from_leader(-1) };
    follower.respond_to_fetch(rpc, response);
    assert_eq!(follower.raft.log_end(), at(20, 5));
}

/// Whatever the bytes are, nothing is appended and nothing panics.
#[test]
fn random_bytes_are_never_appended() {
    let mut prng = Prng::new(595);
    let good = batch(10, 5, 3);
    for round in 0..2_000 {
        let mut bytes: Vec<u8> = match round % 3 {
            0 => (0..prng.below(200)).map(|_| prng.below(256) as u8).collect(),
            _ => good.to_vec(),
        };
        match round % 3 {
            1 => {
                let at = prng.below(bytes.len() as u64) as usize;
                // Not the leader's epoch at 12 to 15, which the checksum does not cover.
                let at = if (12..16).contains(&at) { 17 } else { at };
                bytes[at] ^= 1 << prng.below(8);
            }
            2 => bytes.truncate(prng.below(bytes.len() as u64) as usize),
            _ => {}
        }
        let mut follower = replica(epoch(4));
        let (rpc, _) = follower.follow(2, 5);
        let records = Some(Bytes::from(bytes.clone()));
        follower
            .respond_to_fetch(rpc, fetch_response::PartitionData { records, ..from_leader(-1) });
        assert_eq!(follower.raft.log_end(), at(10, 4), "{bytes:?}");
    }
}

/// Requests time out and are sent again. A response to the first one is ignored.
#[test]
fn vote_after_timeout_does_not_count() {
    for pre in [true, false] {
        let (mut replica, _) =
            Setup { voters: vec![NodeId(1), NodeId(2)], ..Setup::default() }.start();
        let mut actions = replica.until(Role::Prospective);
        if !pre {
            actions = replica.votes_for_me(&actions);
        }
        let role = replica.raft.role();
        let epoch = replica.raft.epoch();
        let (first, request) = sent_votes(&actions)[0].clone();
        assert_eq!(request.topics[0].partitions[0].pre_vote, pre);
        replica.ms += 500;
        let mut actions =
            replica.step(Event::Response { rpc: first, result: Err(RpcFailure::Timeout) });
        while sent_votes(&actions).is_empty() {
            actions = replica.timeout();
        }
        let (second, again) = sent_votes(&actions)[0].clone();
        assert_eq!(again, request, "the same question");
        let late = replica.respond(first, granted(epoch));
        assert_eq!((late, replica.raft.role()), (vec![], role));
        replica.respond(second, granted(epoch));
        let next = if pre { Role::Candidate } else { Role::Leader };
        assert_eq!(replica.raft.role(), next);
    }
}

/// Kafka 3.9 does not know pre-votes. The election starts without waiting for the other responses.
#[test]
fn one_voter_without_pre_vote_starts_real_election() {
    let mut replica = replica(epoch(4));
    let requested = sent_votes(&replica.until(Role::Prospective));
    let result = Err(RpcFailure::UnsupportedVersion);
    replica.step(Event::Response { rpc: votes(&requested, 2), result });
    assert_eq!((replica.raft.role(), replica.raft.epoch()), (Role::Candidate, 5));
    let rpc = votes(&requested, 3);
    assert_eq!(replica.respond(rpc, granted(4)), vec![]);
    assert_eq!((replica.raft.role(), replica.raft.epoch()), (Role::Candidate, 5));
    let requested = sent_votes(&replica.until(Role::Prospective));
    assert!(requested.iter().all(|(_, r)| r.topics[0].partitions[0].pre_vote));
    assert_eq!((requested.len(), replica.raft.epoch()), (2, 5));
    replica.step(Event::Response { rpc: votes(&requested, 3), result: Ok(granted(5)) });
    assert_eq!((replica.raft.role(), replica.raft.epoch()), (Role::Candidate, 6));
    let result = Err(RpcFailure::UnsupportedVersion);
    replica.step(Event::Response { rpc: votes(&requested, 2), result });
    assert_eq!((replica.raft.role(), replica.raft.epoch()), (Role::Candidate, 6));
}

#[test]
fn observer_votes_but_starts_no_election() {
    let setup = Setup {
        voters: vec![NodeId(2), NodeId(3), NodeId(4)],
        state: Some(epoch(5)),
        ..Setup::default()
    };
    let (mut observer, _) = setup.start();
    let (response, actions) = observer.vote(vote(2, 6));
    assert_eq!((response.vote_granted, response.leader_id, response.leader_epoch), (true, -1, 6));
    let votes: Vec<_> = persisted(&actions).iter().map(|s| (s.epoch, s.voted)).collect();
    assert_eq!(votes.last(), Some(&(6, Some(key(2)))));
    assert!(!observer.vote(vote(3, 6)).0.vote_granted, "one vote an epoch");
    for _ in 0..50 {
        let actions = observer.timeout();
        assert_eq!((sent_votes(&actions).len(), observer.raft.role()), (0, Role::Unattached));
        if let Some((rpc, fetch)) = sent_fetch(&actions) {
            // It looks for leaders of earlier epochs too, and acknowledges nothing to them.
            let epoch = fetch.topics[0].partitions[0].current_leader_epoch;
            assert!([4, 6].contains(&epoch) && fetch.replica_state.replica_id == -1, "{fetch:?}");
            observer.step(Event::Response { rpc, result: Err(RpcFailure::Timeout) });
        }
    }
}

/// The candidate has added this observer as a voter, and needs its vote. It ignored a grant with an earlier epoch.
#[test]
fn observer_grants_a_pre_vote_in_the_epoch_of_the_candidate() {
    let setup = Setup { voters: vec![NodeId(2)], state: Some(epoch(4)), ..Setup::default() };
    let (response, _) = setup.start().0.vote(pre_vote(2, 6));
    assert_eq!((response.vote_granted, response.leader_epoch), (true, 6));
}

#[test]
fn observer_replicates_like_a_follower() {
    for is_controller in [true, false] {
        let setup = Setup { voters: vec![NodeId(2), NodeId(3)], is_controller, ..Setup::default() };
        let (mut observer, _) = Setup { state: Some(epoch(5)), ..setup }.start();
        let (rpc, fetch) = observer.follow(2, 5);
        assert_eq!(fetch.replica_state.replica_id, 1);
        let more =
            fetch_response::PartitionData { records: Some(batch(10, 5, 2)), ..from_leader(10) };
        let actions = observer.respond_to_fetch(rpc, more);
        assert!(matches!(&actions[0], Action::AppendLog { batch } if batch.end_offset == 12));
        let (_, fetch) = sent_fetch(&observer.synced()).expect("the next fetch");
        assert_eq!(fetch.topics[0].partitions[0].fetch_offset, 12);
    }
}

#[test]
fn voter_without_leader_finds_one() {
    for error in [ErrorCode::None, ErrorCode::NotLeaderOrFollower, ErrorCode::FencedLeaderEpoch] {
        let (mut voter, actions) = Setup { state: Some(epoch(5)), ..Setup::default() }.start();
        let (rpc, fetch) = sent_fetch(&actions).expect("a fetch");
        let p = &fetch.topics[0].partitions[0];
        assert_eq!((p.current_leader_epoch, p.fetch_offset, p.last_fetched_epoch), (5, 10, 4));
        let response = fetch_response::PartitionData {
            error_code: error.code(),
            current_leader: leader_is(3, 5),
            ..Default::default()
        };
        voter.respond_to_fetch(rpc, response);
        assert_eq!(
            (voter.raft.role(), voter.raft.leader()),
            (Role::Follower, Some((NodeId(3), 5)))
        );
    }
    // No address is known, so it waits and starts an election in the end.
    let (mut voter, actions) = Setup { state: Some(epoch(5)), ..Setup::default() }.start();
    let (rpc, _) = sent_fetch(&actions).expect("a fetch");
    let nobody = fetch_response::PartitionData {
        error_code: ErrorCode::NotLeaderOrFollower.code(),
        current_leader: leader_is(NodeId(-1), 5),
        high_watermark: -1,
        ..Default::default()
    };
    voter.respond_to_fetch(rpc, nobody);
    assert_eq!((voter.raft.role(), voter.raft.leader()), (Role::Unattached, None));
    voter.until(Role::Prospective);
}

/// A replica that knows no voters, or none that respond, asks the bootstrap servers one after the other.
#[test]
fn bootstrap_servers_are_asked_in_turn() {
    let servers = vec![("b1".to_owned(), 1234), ("b2".to_owned(), 1234)];
    let setup = Setup { voters: vec![], dynamic: false, state: Some(epoch(3)), ..Setup::default() };
    let (mut observer, mut actions) =
        Setup { bootstrap_servers: servers, log: LogSummary::default(), ..setup }.start();
    let mut requested = Vec::new();
    for _ in 0..6 {
        while sent_fetch(&actions).is_none() {
            actions = observer.timeout();
        }
        let (rpc, fetch) = sent_fetch(&actions).expect("a fetch");
        let p = &fetch.topics[0].partitions[0];
        assert_eq!((p.current_leader_epoch, p.fetch_offset, p.last_fetched_epoch), (3, 0, 0));
        let to = actions.iter().find_map(|a| match a {
            Action::Send { to, .. } => Some((to.node, to.host.clone())),
            _ => None,
        });
        requested.push(to.expect("somebody"));
        assert_eq!(observer.raft.role(), Role::Unattached);
        let failed = fetch_response::PartitionData {
            error_code: ErrorCode::UnknownServerError.code(),
            current_leader: leader_is(NodeId(-1), -1),
            ..Default::default()
        };
        actions = observer.respond_to_fetch(rpc, failed);
        assert!(sent_fetch(&actions).is_none_or(|_| requested.len() % 2 == 1), "a pause for each");
    }
    assert!(requested.iter().all(|(node, _)| node.is_none()), "servers have no id: {requested:?}");
    for name in ["b1", "b2"] {
        assert_eq!(requested.iter().filter(|(_, host)| host == name).count(), 3, "{requested:?}");
    }
    while sent_fetch(&actions).is_none() {
        actions = observer.timeout();
    }
    let (rpc, _) = sent_fetch(&actions).expect("a fetch");
    let mut response = fetch_answer(fetch_response::PartitionData {
        error_code: ErrorCode::FencedLeaderEpoch.code(),
        current_leader: leader_is(7, 5),
        ..Default::default()
    });
    response.node_endpoints = vec![fetch_response::NodeEndpoint {
        node_id: 7,
        host: "n7".into(),
        port: 9093,
        ..Default::default()
    }];
    let actions = observer.respond(rpc, PeerResponse::Fetch(response));
    assert_eq!(observer.raft.leader(), Some((NodeId(7), 5)));
    assert!(sent_fetch(&actions).is_some(), "it fetches from there");
}

/// Kafka asks a bootstrap server as soon as a call to the leader fails. Quorate calls the leader again, and looks for
/// another when the fetch timeout is over.
#[test]
fn observer_looks_for_leader_after_fetch_timeout() {
    for failure in [RpcFailure::Timeout, RpcFailure::Refused] {
        let setup = Setup {
            voters: vec![NodeId(2), NodeId(3), NodeId(4)],
            state: Some(epoch(5)),
            ..Setup::default()
        };
        let (mut observer, _) = setup.start();
        let (rpc, _) = observer.follow(2, 5);
        let start = observer.ms;
        let mut actions = observer.step(Event::Response { rpc, result: Err(failure) });
        while observer.raft.role() == Role::Follower {
            if let Some((rpc, _)) = sent_fetch(&actions) {
                actions = observer.step(Event::Response { rpc, result: Err(failure) });
            } else {
                actions = observer.timeout();
            }
        }
        assert_eq!((observer.raft.role(), observer.ms - start), (Role::Unattached, 2000));
        let mut requested = Vec::new();
        for _ in 0..10 {
            for (rpc, to, ()) in
                sent(&actions, |r| matches!(r, PeerRequest::Fetch(_)).then_some(()))
            {
                requested.push(to);
                observer.step(Event::Response { rpc, result: Err(failure) });
            }
            actions = observer.timeout();
        }
        assert!(
            requested.contains(&NodeId(3)) && requested.contains(&NodeId(4)),
            "{failure:?}: {requested:?}"
        );
        while sent_fetch(&actions).is_none() {
            actions = observer.timeout();
        }
        let (rpc, _) = sent_fetch(&actions).expect("a fetch");
        let response = fetch_response::PartitionData {
            error_code: ErrorCode::NotLeaderOrFollower.code(),
            current_leader: leader_is(2, 5),
            ..Default::default()
        };
        observer.respond_to_fetch(rpc, response);
        assert_eq!(observer.raft.leader(), Some((NodeId(2), 5)));
    }
}

#[test]
fn leader_may_report_more_listeners_later() {
    let mut follower = replica(epoch(4));
    follower.follow(2, 5);
    assert_eq!(follower.raft.leader_endpoint("SECOND"), None);
    let told = begin::LeaderEndpoint {
        name: "SECOND".into(),
        host: "s2".into(),
        port: 8,
        ..Default::default()
    };
    let first = begin::LeaderEndpoint {
        name: "CONTROLLER".into(),
        host: "n2".into(),
        port: 9093,
        ..Default::default()
    };
    let request =
        BeginQuorumEpochRequest { leader_endpoints: vec![first, told], ..begin_request(2, 5) };
    let actions = follower.ask(1, PeerRequest::BeginQuorumEpoch(request));
    let AnyResponse::BeginQuorumEpoch(response) = answered(&actions) else { panic!("{actions:?}") };
    let p = &response.topics[0].partitions[0];
    assert_eq!((p.error_code, p.leader_id, p.leader_epoch), (0, 2, 5));
    assert_eq!(follower.raft.leader_endpoint("SECOND"), Some((NodeId(2), "s2", 8)));
}

/// Requests contain this cluster's id, or none. With an empty or another id, the whole request is rejected.
#[test]
fn request_with_other_cluster_id_is_rejected() {
    let named = |cluster: Option<&'static str>| cluster.map(Into::into);
    let of = |cluster: Option<&'static str>| -> Vec<PeerRequest> {
        let vote = VoteRequest { cluster_id: named(cluster), ..vote(2, 5).request() };
        let requested = VoteRequest {
            cluster_id: named(cluster),
            ..Ask { log: at(10, 4), ..pre_vote(2, 5) }.request()
        };
        let begin = BeginQuorumEpochRequest { cluster_id: named(cluster), ..begin_request(2, 5) };
        let mut end = EndQuorumEpochRequest { cluster_id: named(cluster), ..end_request(2, 5) };
        end.topics[0].partitions[0].preferred_successors = vec![3, 1];
        let fetch = FetchRequest { cluster_id: named(cluster), ..fetch_by(key(3), 5, 10, 4) };
        let chunk =
            FetchSnapshotRequest { cluster_id: named(cluster), ..chunk_request(5, at(0, 0)) };
        vec![
            PeerRequest::Vote(vote),
            PeerRequest::Vote(requested),
            PeerRequest::BeginQuorumEpoch(begin),
            PeerRequest::EndQuorumEpoch(end),
            PeerRequest::Fetch(fetch),
            PeerRequest::FetchSnapshot(chunk),
        ]
    };
    let whole = |response: &AnyResponse| match response {
        AnyResponse::Vote(r) => (r.error_code, r.topics.len()),
        AnyResponse::BeginQuorumEpoch(r) => (r.error_code, r.topics.len()),
        AnyResponse::EndQuorumEpoch(r) => (r.error_code, r.topics.len()),
        AnyResponse::Fetch(r) => (r.error_code, r.responses.len()),
        AnyResponse::FetchSnapshot(r) => (r.error_code, r.topics.len()),
        other => panic!("{other:?}"),
    };
    let refused = ErrorCode::InconsistentClusterId.code();
    for (cluster, answer) in [
        (Some(CLUSTER), (0, 1)),
        (None, (0, 1)),
        (Some(""), (refused, 0)),
        (Some("invalid-uuid"), (refused, 0)),
    ] {
        for request in of(cluster) {
            let mut follower = replica(epoch(4));
            follower.follow(2, 5);
            let version = if matches!(request, PeerRequest::Fetch(_)) { 18 } else { 1 };
            let actions = follower.ask(version, request.clone());
            assert_eq!(whole(&answered(&actions)), answer, "{cluster:?}: {request:?}");
        }
    }
    // DescribeQuorum contains no cluster id.
    let mut follower = replica(epoch(4));
    let request = DescribeQuorumRequest::default();
    let actions = follower.ask(2, PeerRequest::DescribeQuorum(request));
    assert!(matches!(answered(&actions), AnyResponse::DescribeQuorum(_)));
}

/// The response of a wrong replica names the leader.
#[test]
fn errors_contain_leader_and_epoch() {
    let mut follower = replica(epoch(4));
    follower.follow(2, 5);
    let chunk = |epoch| PeerRequest::FetchSnapshot(chunk_request(epoch, at(0, 0)));
    for (epoch, error) in [
        (4, ErrorCode::FencedLeaderEpoch),
        (5, ErrorCode::NotLeaderOrFollower),
        (6, ErrorCode::UnknownLeaderEpoch),
    ] {
        let AnyResponse::FetchSnapshot(response) = answered(&follower.ask(1, chunk(epoch))) else {
            panic!("another answer")
        };
        let p = &response.topics[0].partitions[0];
        assert_eq!(p.error_code, error.code());
        assert_eq!((p.current_leader.leader_id, p.current_leader.leader_epoch), (2, 5));
        assert_eq!(response.node_endpoints[0].node_id, 2);
        let fetch = fetch_by(key(3), epoch, 10, 4);
        let AnyResponse::Fetch(response) = answered(&follower.ask(18, PeerRequest::Fetch(fetch)))
        else {
            panic!("another answer")
        };
        let p = &response.responses[0].partitions[0];
        assert_eq!(p.error_code, error.code());
        assert_eq!((p.current_leader.leader_id, p.current_leader.leader_epoch), (2, 5));
        assert_eq!(response.node_endpoints[0].node_id, 2);
    }
    for bad in [
        Ask { log: at(-5, 0), ..vote(3, 6) },
        Ask { log: at(0, -1), ..vote(3, 6) },
        Ask { log: at(0, 6), ..vote(3, 6) },
        Ask { log: at(0, 7), ..pre_vote(3, 6) },
    ] {
        let (response, _) = follower.vote(bad);
        assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
        assert_eq!((response.leader_id, response.leader_epoch), (2, 5), "and nothing has changed");
    }
    // A vote for another voter: the epoch is adopted, the rest is an error.
    for (epoch, wrong) in [
        (6, Ask { voter: NodeId(3), ..vote(3, 6) }),
        (7, Ask { directory: Uuid::from_u128(0xbad), ..vote(3, 7) }),
    ] {
        let (response, _) = follower.vote(wrong);
        assert_eq!(response.error_code, ErrorCode::InvalidVoterKey.code());
        assert_eq!(
            (response.vote_granted, response.leader_id, response.leader_epoch),
            (false, -1, epoch)
        );
    }
}

/// A late copy of the leader's own vote request.
#[test]
fn repeated_vote_request_does_not_end_fetches() {
    let mut follower = replica(epoch(4));
    assert!(follower.vote(vote(2, 5)).0.vote_granted);
    follower.follow(2, 5);
    assert!(follower.vote(vote(2, 5)).0.vote_granted, "the same answer as before");
    assert_eq!(
        (follower.raft.role(), follower.raft.leader()),
        (Role::Follower, Some((NodeId(2), 5)))
    );
}

/// The setting may be 0. Elections that are over at once made the process overflow its stack.
#[test]
fn election_timeout_of_zero_leaves_time_for_votes() {
    let mut config = Config::new(NodeId(1), key(1).directory_id.unwrap_or_default(), CLUSTER);
    config.static_voters = Some([1, 2, 3].map(|id| (NodeId(id), format!("n{id}"), 9093)).into());
    config.election_timeout = std::time::Duration::ZERO;
    let recovered = RecoveredState { quorum_state: Some(epoch(4)), ..Default::default() };
    let mut raft = Raft::new(config, recovered, Now::default(), &mut Vec::new());
    let now = Now { time: Time::from_millis(10), wall_ms: 10 };
    let mut actions = Vec::new();
    raft.step(now, Event::Timeout, &mut actions);
    assert_eq!(sent_votes(&actions).len(), 2);
}

//! KIP-595 for leaders: how they notify voters, what keeps them in office, and how they resign.

use crate::replica::*;
use quorate_protocol::messages::{EndQuorumEpochResponse, end_quorum_epoch_response as end_answer};

/// Node 1 leads epoch 5 of these voters; its log ends at 11.
fn leading(voters: &[NodeId]) -> Replica {
    let (mut replica, _) =
        Setup { voters: voters.to_vec(), state: Some(epoch(4)), ..Setup::default() }.start();
    let mut actions = replica.until(Role::Prospective);
    while replica.raft.role() != Role::Leader {
        let requested = sent_votes(&actions);
        let in_advance = replica.raft.role();
        for (rpc, _) in requested {
            if replica.raft.role() == in_advance {
                let response = granted(replica.raft.epoch());
                actions = replica.respond(rpc, response);
            }
        }
    }
    assert_eq!(replica.raft.log_end(), at(11, 5));
    replica
}

fn end_acknowledged(epoch: i32) -> PeerResponse {
    PeerResponse::EndQuorumEpoch(EndQuorumEpochResponse {
        topics: vec![end_answer::TopicData {
            topic_name: TOPIC.into(),
            partitions: vec![end_answer::PartitionData {
                leader_id: 1,
                leader_epoch: epoch,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    })
}

/// Advances the clock by `ms` milliseconds, timer by timer.
fn pass(replica: &mut Replica, ms: u64) -> Vec<Action> {
    let end = replica.ms + ms;
    let mut actions = Vec::new();
    while let Some((at, _)) = replica.raft.next_timeout()
        && at.as_nanos() <= end * 1_000_000
    {
        replica.ms = replica.ms.max(at.as_nanos().div_ceil(1_000_000));
        actions.extend(replica.step(Event::Timeout));
    }
    replica.ms = end;
    actions
}

fn names(told: &[(RpcId, NodeId)]) -> Vec<NodeId> {
    told.iter().map(|(_, id)| *id).collect()
}

/// BeginQuorumEpoch is sent every half fetch timeout until the voter fetches.
#[test]
fn silent_voter_gets_begin_quorum_epoch_regularly() {
    let (mut leader, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
    let actions = leader.lead();
    let told = begin_requests(&actions);
    assert_eq!(names(&told), [2, 3].map(NodeId));
    for (rpc, _) in told {
        leader.respond(rpc, begin_acknowledged(1, 5));
    }
    assert_eq!(begin_requests(&pass(&mut leader, 999)), []);
    let told = begin_requests(&pass(&mut leader, 1));
    assert_eq!(names(&told), [2, 3].map(NodeId));
    for (rpc, _) in told {
        leader.respond(rpc, begin_acknowledged(1, 5));
    }
    pass(&mut leader, 333);
    leader.fetched(2, 10);
    let told = begin_requests(&pass(&mut leader, 667));
    assert_eq!(names(&told), [3].map(NodeId), "2 has fetched");
    leader.respond(told[0].0, begin_acknowledged(1, 5));
    leader.fetched(2, 10);
    assert_eq!(names(&begin_requests(&pass(&mut leader, 1000))), [2, 3].map(NodeId));
}

/// The request was lost, and the voter found the leader by itself, so it is not sent again.
#[test]
fn fetch_acknowledges_the_leader() {
    for failure in [RpcFailure::Timeout, RpcFailure::Disconnected] {
        let (mut leader, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
        let actions = leader.until(Role::Prospective);
        let actions = leader.votes_for_me(&actions);
        let told = begin_requests(&leader.votes_for_me(&actions));
        leader.ms += 500;
        leader.fetched(2, 10);
        leader.ms += 400;
        let (rpc, _) = told[0];
        leader.step(Event::Response { rpc, result: Err(failure) });
        let again = begin_requests(&pass(&mut leader, 590));
        assert!(!names(&again).contains(&NodeId(2)), "{failure:?}: {again:?}");
    }
}

#[test]
fn lost_begin_quorum_epoch_is_sent_again() {
    let (mut leader, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
    let actions = leader.lead();
    let start = leader.ms;
    let timeout = actions.iter().find_map(|a| match a {
        Action::Send { request: PeerRequest::BeginQuorumEpoch(_), timeout, .. } => Some(*timeout),
        _ => None,
    });
    assert_eq!(timeout.map(|t| t.as_millis()), Some(1000), "half a fetch timeout");
    let mut told = begin_requests(&actions);
    for beat in 1..=5 {
        leader.fetched(2, 10);
        leader.ms = start + 1000 * beat;
        let mut next = Vec::new();
        for (rpc, _) in told {
            let result = Err(RpcFailure::Timeout);
            next.extend(begin_requests(&leader.step(Event::Response { rpc, result })));
        }
        assert!(names(&next).contains(&NodeId(3)), "call {beat}: the pause does not grow");
        told = next;
    }
}

/// Fetches of voters count, and their requests for snapshots. Those of observers do not.
#[test]
fn leader_without_fetching_majority_resigns() {
    let chunk = |id: NodeId| {
        let mut request = chunk_request(5, at(10, 4));
        request.cluster_id = Some(CLUSTER.into());
        (request.replica_id, request.max_bytes) = (id.0, 1000);
        request.topics[0].partitions[0].replica_directory_id = directory(id);
        PeerRequest::FetchSnapshot(request)
    };
    for by_snapshot in [false, true] {
        let setup = Setup { snapshots: vec![at(10, 4)], state: Some(epoch(4)), ..Setup::default() };
        let (mut leader, _) = setup.start();
        leader.lead();
        let ask = |leader: &mut Replica, id: NodeId| match by_snapshot {
            true => {
                leader.ask(1, chunk(id));
                leader.confirm_directory(id)
            }
            false => leader.fetched(id, 10),
        };
        for voter in [2, 3] {
            pass(&mut leader, 1500);
            assert_eq!(leader.raft.role(), Role::Leader);
            ask(&mut leader, NodeId(voter));
        }
        pass(&mut leader, 1500);
        assert_eq!(leader.raft.role(), Role::Leader, "3 has fetched half a period ago");
        ask(&mut leader, NodeId(9));
        let actions = pass(&mut leader, 1499);
        assert_eq!(leader.raft.role(), Role::Leader);
        assert!(!actions.contains(&Action::LostLeadership { epoch: 5 }));
        let actions = pass(&mut leader, 1);
        assert_eq!(
            leader.raft.role(),
            Role::Resigned,
            "an observer does not keep a leader in office"
        );
        assert!(actions.contains(&Action::LostLeadership { epoch: 5 }));
        assert_eq!(persisted(&actions), Vec::<&ElectionState>::new(), "it led this epoch");
    }
}

#[test]
fn leader_of_five_needs_two_fetching_voters() {
    let mut leader = leading(&[1, 2, 3, 4, 5].map(NodeId));
    pass(&mut leader, 1500);
    leader.fetched(2, 10);
    leader.fetched(3, 10);
    pass(&mut leader, 1500);
    // One voter and an observer do not count as two voters.
    leader.fetched(4, 10);
    leader.fetched(9, 10);
    pass(&mut leader, 1499);
    assert_eq!(leader.raft.role(), Role::Leader);
    pass(&mut leader, 1);
    assert_eq!(leader.raft.role(), Role::Resigned);
}

/// The most complete log first.
#[test]
fn resigned_leader_notifies_successors_until_they_respond() {
    let mut leader = leading(&[1, 2, 3].map(NodeId));
    leader.fetched(2, 11);
    leader.append(2);
    leader.fetched(3, 13);
    let actions = leader.step(Event::TransferLeader { to: None });
    let told = end_requests(&actions);
    assert_eq!(told.iter().map(|(_, id, _)| *id).collect::<Vec<_>>(), [3, 2].map(NodeId));
    for (_, _, request) in &told {
        let p = &request.topics[0].partitions[0];
        assert_eq!((p.leader_id, p.leader_epoch), (1, 5));
        assert_eq!(p.preferred_successors, [3, 2]);
        let candidates: Vec<_> = p.preferred_candidates.iter().map(|c| c.candidate_id).collect();
        assert_eq!(candidates, [3, 2]);
    }
    let (rpc, ..) = told[0];
    let actions = leader.respond(rpc, end_acknowledged(5));
    assert_eq!(end_requests(&actions).len(), 0);
    // 2 does not respond; 3 is not notified twice.
    leader.ms += 500;
    let (rpc, ..) = told[1];
    let mut again =
        end_requests(&leader.step(Event::Response { rpc, result: Err(RpcFailure::Timeout) }));
    again.extend(end_requests(&pass(&mut leader, 100)));
    assert_eq!(again.iter().map(|(_, id, _)| *id).collect::<Vec<_>>(), [2].map(NodeId));
    let (rpc, ..) = again[0];
    leader.respond(rpc, end_acknowledged(5));
    assert_eq!(end_requests(&pass(&mut leader, 200)).len(), 0, "all have responded");
    assert_eq!(leader.raft.role(), Role::Resigned);
}

/// A resigned leader's responses, and what it does if no other voter starts an election.
#[test]
fn resigned_leader_serves_no_fetches() {
    let mut resigned = leading(&[1, 2].map(NodeId));
    let told = end_requests(&resigned.step(Event::TransferLeader { to: None }));
    resigned.respond(told[0].0, end_acknowledged(5));
    let anonymous = ReplicaKey { id: NodeId(-1), directory_id: None };
    let actions = resigned.ask(18, PeerRequest::Fetch(fetch_by(anonymous, 5, 0, 0)));
    let AnyResponse::Fetch(response) = answered(&actions) else { panic!("{actions:?}") };
    let p = &response.responses[0].partitions[0];
    assert_eq!(p.error_code, ErrorCode::NotLeaderOrFollower.code());
    // Differs from Kafka, which names the resigned leader.
    assert_eq!((p.current_leader.leader_id, p.current_leader.leader_epoch), (-1, 5));
    let (response, _) = resigned.vote(Ask { log: at(11, 5), ..vote(2, 5) });
    assert!(!response.vote_granted, "it led this epoch");
    let (response, _) = resigned.vote(Ask { log: at(11, 5), ..pre_vote(2, 5) });
    assert!(response.vote_granted);
    let start = resigned.ms;
    let actions = resigned.until(Role::Prospective);
    assert!((1000..=2000).contains(&(resigned.ms - start)), "{} ms", resigned.ms - start);
    assert_eq!(resigned.raft.epoch(), 5, "a pre-vote uses up no epoch");
    assert_eq!(sent_votes(&actions).len(), 1);
}

#[test]
fn parked_fetches_end_with_leadership() {
    for resigns in [true, false] {
        let mut leader = leading(&[1, 2, 3].map(NodeId));
        let waiting = FetchRequest { max_wait_ms: 500, ..fetch_by(key(2), 5, 11, 5) };
        let actions = leader.ask(18, PeerRequest::Fetch(waiting));
        assert_eq!(actions, vec![], "parked");
        let actions = if resigns { leader.step(Event::Shutdown) } else { leader.begin(3, 6).1 };
        let refused = actions.iter().find_map(|a| match a {
            Action::Respond { response: AnyResponse::Fetch(r), .. } => Some(r.clone()),
            _ => None,
        });
        let p = refused.expect("an answer").responses[0].partitions[0].clone();
        assert_eq!(p.error_code, ErrorCode::NotLeaderOrFollower.code());
        assert_eq!(p.records, Some(Bytes::new()));
        let leader = if resigns { (-1, 5) } else { (3, 6) };
        assert_eq!((p.current_leader.leader_id, p.current_leader.leader_epoch), leader);
    }
}

/// An append wakes voters, because commits depend on them. A commit wakes observers, which get records and high
/// watermark in one response.
#[test]
fn append_wakes_voters_and_commit_wakes_observers() {
    let mut leader = leading(&[1, 2, 3].map(NodeId));
    leader.synced();
    leader.fetched(3, 11);
    for id in [2, 9] {
        let waiting = FetchRequest { max_wait_ms: 500, ..fetch_by(key(NodeId(id)), 5, 11, 5) };
        assert_eq!(leader.ask(18, PeerRequest::Fetch(waiting)), vec![], "parked");
    }
    let reads = |actions: &[Action]| -> Vec<_> {
        let read = |a: &Action| match a {
            Action::RespondFetch { response, read, .. } => {
                let p = &response.responses[0].partitions[0];
                Some((read.from, read.end, p.high_watermark, p.current_leader.leader_id))
            }
            _ => None,
        };
        actions.iter().filter_map(read).collect()
    };
    let actions = leader.append(3);
    assert_eq!(reads(&actions), [(11, 14, 11, 1)], "the voter");
    assert_eq!(reads(&leader.synced()), []);
    let actions = leader.fetched(2, 14);
    assert!(actions.contains(&Action::HighWatermark { offset: 14 }));
    assert_eq!(reads(&actions), [(11, 14, 14, 1)], "the observer");
}

/// Each version of the request identifies the replica by another field.
#[test]
fn voters_fetch_commits_at_every_version() {
    for version in 13..=18 {
        let mut leader = leading(&[1, 2].map(NodeId));
        leader.synced();
        assert_eq!(leader.raft.high_watermark(), None, "version {version}");
        let mut request = fetch_by(key(2), 5, 11, 5);
        if version < 15 {
            request.replica_id = 2;
            request.replica_state.replica_id = -1;
        }
        if version < 17 {
            request.topics[0].partitions[0].replica_directory_id = Uuid::ZERO;
        }
        leader.ask(version, PeerRequest::Fetch(request));
        leader.confirm_directory(2);
        assert_eq!(leader.raft.high_watermark(), Some(11), "version {version}");
    }
}

#[test]
fn first_batch_contains_granting_voters() {
    use quorate_protocol::batch::batches;
    use quorate_protocol::control::{ControlRecord, control_records};
    let mut replica = replica(epoch(4));
    let actions = replica.until(Role::Prospective);
    let actions = replica.votes_for_me(&actions);
    let requested = sent_votes(&actions);
    let (rpc, request) = requested[1].clone();
    let voter = request.voter_id;
    let actions = replica.respond(rpc, granted(5));
    let batch = actions.iter().find_map(|a| match a {
        Action::AppendLog { batch } => Some(batch.clone()),
        _ => None,
    });
    let batch = batch.expect("a first batch");
    assert_eq!((batch.base_offset, batch.end_offset, batch.epoch), (10, 11, 5));
    assert_eq!(batch.append_time_ms, 1_700_000_000_000 + replica.ms as i64);
    let parsed = batches(batch.bytes).next().expect("a batch").expect("a good batch");
    let mut granting = vec![NodeId(1), NodeId(voter)];
    granting.sort_unstable();
    let change = ControlRecord::LeaderChange {
        leader_id: NodeId(1),
        voters: vec![NodeId(1), NodeId(2), NodeId(3)],
        granting_voters: granting,
    };
    assert_eq!(control_records(&parsed).expect("control records"), vec![(10, change)]);
}

/// Each event compared the deadlines of all parked fetches, and this test took minutes.
#[test]
#[expect(clippy::disallowed_types, reason = "this test measures time")]
fn event_cost_ignores_parked_fetches() {
    let mut leader = leading(&[NodeId(1), NodeId(2), NodeId(3)]);
    let client = ReplicaKey { id: NodeId(-1), directory_id: None };
    let fetch = FetchRequest { max_wait_ms: 500, ..fetch_by(client, 5, 11, 5) };
    let started = std::time::Instant::now();
    let check_time = || assert!(started.elapsed().as_secs() < 20, "{:?}", started.elapsed());
    for _ in 0..50_000 {
        assert_eq!(leader.ask(18, PeerRequest::Fetch(fetch.clone())), vec![], "parked");
        check_time();
    }
    for _ in 0..50_000 {
        assert_eq!(leader.step(Event::Timeout), vec![]);
        assert!(leader.raft.next_timeout().is_some());
        check_time();
    }
    leader.ms += 500;
    let responses = leader.step(Event::Timeout);
    let responses = responses.iter().filter(|it| matches!(it, Action::Respond { .. }));
    assert_eq!(responses.count(), 50_000);
}

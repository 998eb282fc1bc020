//! KIP-996: pre-votes. The tests are named after the behaviours in Kafka's own tests.

use crate::replica::*;
use quorate_protocol::messages::{VoteResponse, vote_response};

fn empty() -> LogSummary {
    LogSummary::default()
}

fn refused(leader: i32, epoch: i32) -> PeerResponse {
    let node = vote_response::NodeEndpoint {
        node_id: leader,
        host: format!("n{leader}").into(),
        port: 9093,
        ..Default::default()
    };
    let node_endpoints = if leader >= 0 { vec![node] } else { vec![] };
    PeerResponse::Vote(VoteResponse { node_endpoints, ..vote_refusal(leader, epoch) })
}

fn prospective() -> (Replica, Vec<(RpcId, VoteRequest)>) {
    let mut replica = replica(epoch(4));
    let actions = replica.until(Role::Prospective);
    let votes = sent_votes(&actions);
    (replica, votes)
}

#[test]
fn every_role_responds_to_pre_votes() {
    let mut unattached = replica(epoch(5));
    assert!(unattached.vote(pre_vote(2, 5)).0.vote_granted, "unattached");
    let mut voted = replica(ElectionState { voted: Some(key(2)), ..epoch(5) });
    assert!(voted.vote(pre_vote(3, 5)).0.vote_granted, "a vote given binds real votes only");
    let mut knows_leader = replica(ElectionState { leader: Some(NodeId(3)), ..epoch(5) });
    assert!(
        knows_leader.vote(pre_vote(2, 5)).0.vote_granted,
        "it has not fetched from that leader"
    );
    let (mut asking, _) = prospective();
    assert!(asking.vote(pre_vote(2, 4)).0.vote_granted, "prospective");
    let mut candidate = replica(epoch(4));
    let actions = candidate.until(Role::Prospective);
    candidate.votes_for_me(&actions);
    assert_eq!(candidate.raft.role(), Role::Candidate);
    assert!(candidate.vote(pre_vote(2, 5)).0.vote_granted, "candidate");
    let mut resigned = replica(ElectionState { leader: Some(NodeId(1)), ..epoch(5) });
    assert!(resigned.vote(pre_vote(2, 5)).0.vote_granted, "resigned");
    let mut leader = replica(epoch(4));
    leader.lead();
    let log = leader.raft.log_end();
    let (response, _) = leader.vote(Ask { log, ..pre_vote(2, 5) });
    assert!(!response.vote_granted, "a leader needs no other");
    assert_eq!((response.leader_id, response.leader_epoch), (1, 5));
}

#[test]
fn leader_rejects_pre_vote_of_observer() {
    let mut leader = replica(epoch(4));
    leader.lead();
    let log = leader.raft.log_end();
    assert!(!leader.vote(Ask { log, ..pre_vote(9, 5) }).0.vote_granted);
    assert_eq!(leader.raft.role(), Role::Leader);
    assert!(!leader.vote(Ask { log, ..vote(9, 6) }).0.vote_granted, "the last list lacks it");
    assert_eq!(
        (leader.raft.role(), leader.raft.epoch()),
        (Role::Unattached, 6),
        "a later epoch counts"
    );
}

#[test]
fn observer_grants_pre_votes_like_a_voter() {
    let observer = || Setup {
        voters: vec![NodeId(2), NodeId(3), NodeId(4)],
        state: Some(epoch(5)),
        ..Setup::default()
    };
    let (mut unattached, _) = observer().start();
    assert!(unattached.vote(pre_vote(2, 5)).0.vote_granted);
    let (mut follower, _) = observer().start();
    let (rpc, _) = follower.follow(2, 5);
    let news = fetch_response::PartitionData {
        current_leader: leader_is(2, 5),
        high_watermark: -1,
        ..Default::default()
    };
    follower.respond_to_fetch(rpc, news);
    assert!(!follower.vote(pre_vote(3, 5)).0.vote_granted, "it hears its leader");
}

#[test]
fn malformed_pre_votes_are_refused() {
    let mut replica = replica(epoch(5));
    let code = |p: vote_response::PartitionData| ErrorCode::from_code(p.error_code);
    let old = replica.vote(Ask { log: at(9, 3), ..pre_vote(2, 4) }).0;
    assert_eq!(code(old), Some(ErrorCode::FencedLeaderEpoch));
    for bad in [
        Ask { log: at(10, 7), ..pre_vote(2, 6) },
        Ask { log: at(-1, 4), ..pre_vote(2, 5) },
        Ask { log: at(10, -1), ..pre_vote(2, 5) },
        pre_vote(NodeId(-2), 5),
    ] {
        assert_eq!(code(replica.vote(bad).0), Some(ErrorCode::InvalidRequest));
    }
    let other = Ask { voter: NodeId(3), ..pre_vote(2, 5) };
    assert_eq!(code(replica.vote(other).0), Some(ErrorCode::InvalidVoterKey));
    let other = Ask { directory: Uuid::from_u128(0xbad), ..pre_vote(2, 5) };
    assert_eq!(code(replica.vote(other).0), Some(ErrorCode::InvalidVoterKey));
    // Unlike a real vote, a pre-vote may have the epoch of its last record.
    assert!(replica.vote(Ask { log: at(10, 5), ..pre_vote(2, 5) }).0.vote_granted);
    let mut foreign = pre_vote(2, 5).request();
    foreign.cluster_id = Some("AAAAAAAAAAAAAAAAAAAAAA".into());
    let actions = replica.ask(2, PeerRequest::Vote(foreign));
    let [.., Action::Respond { response: AnyResponse::Vote(r), .. }] = actions.as_slice() else {
        panic!("{actions:?}")
    };
    assert_eq!(r.error_code, ErrorCode::InconsistentClusterId.code());
}

#[test]
fn lost_pre_vote_is_repeated_later() {
    let (mut replica, votes) = prospective();
    for (rpc, _) in votes {
        replica.respond(rpc, refused(-1, 4));
    }
    assert_eq!((replica.raft.role(), replica.raft.epoch()), (Role::Unattached, 4));
    replica.until(Role::Prospective);
    assert_eq!(replica.raft.epoch(), 4);
}

#[test]
fn unanswered_pre_votes_use_up_no_epochs() {
    let (mut replica, votes) = prospective();
    let start = replica.ms;
    let mut open: Vec<RpcId> = votes.into_iter().map(|(rpc, _)| rpc).collect();
    let mut requested = 0;
    while replica.ms < start + 10_000 {
        for rpc in std::mem::take(&mut open) {
            let actions = replica.step(Event::Response { rpc, result: Err(RpcFailure::Timeout) });
            open.extend(sent_votes(&actions).into_iter().map(|(rpc, _)| rpc));
        }
        open.extend(sent_votes(&replica.timeout()).into_iter().map(|(rpc, _)| rpc));
        requested += open.len();
        assert!(matches!(replica.raft.role(), Role::Prospective | Role::Unattached));
        assert_eq!(replica.raft.epoch(), 4);
    }
    assert!((10..400).contains(&requested), "asked {requested} times in ten seconds");
}

#[test]
fn prospective_follows_leader_named_in_rejection() {
    let (mut same, votes) = prospective();
    let actions = same.respond(votes[0].0, refused(3, 4));
    assert_eq!(same.raft.leader(), Some((NodeId(3), 4)));
    assert!(sent_fetch(&actions).is_some());
    let (mut later, votes) = prospective();
    later.respond(votes[0].0, refused(3, 9));
    assert_eq!(later.raft.leader(), Some((NodeId(3), 9)));
    let (mut nobody, votes) = prospective();
    nobody.respond(votes[0].0, refused(-1, 9));
    assert_eq!((nobody.raft.role(), nobody.raft.epoch()), (Role::Unattached, 9));
}

#[test]
fn prospective_returns_to_suspected_leader() {
    let mut replica = replica(epoch(4));
    replica.follow(2, 5);
    let actions = replica.until(Role::Prospective);
    for (rpc, _) in sent_votes(&actions) {
        if replica.raft.role() == Role::Prospective {
            replica.respond(rpc, refused(2, 5));
        }
    }
    assert_eq!(
        (replica.raft.role(), replica.raft.leader()),
        (Role::Follower, Some((NodeId(2), 5)))
    );
}

/// Its time is over, the others reject without naming a leader, or they name a later leader.
#[test]
fn prospective_with_leader_becomes_follower() {
    let doubting = || {
        let mut replica = replica(epoch(4));
        replica.follow(2, 5);
        let votes = sent_votes(&replica.until(Role::Prospective));
        assert_eq!((votes.len(), replica.raft.leader()), (2, Some((NodeId(2), 5))));
        (replica, votes)
    };
    let (mut alone, _) = doubting();
    let start = alone.ms;
    let actions = alone.until(Role::Follower);
    assert!((1000..=2000).contains(&(alone.ms - start)), "{} ms", alone.ms - start);
    assert_eq!(alone.raft.leader(), Some((NodeId(2), 5)));
    assert!(sent_fetch(&actions).is_some());
    let (mut refused_by_all, votes) = doubting();
    let mut actions = Vec::new();
    for (rpc, _) in votes {
        actions.extend(refused_by_all.respond(rpc, refused(-1, 5)));
    }
    assert_eq!(refused_by_all.raft.role(), Role::Follower);
    assert_eq!(refused_by_all.raft.leader(), Some((NodeId(2), 5)));
    assert!(sent_fetch(&actions).is_some());
    let (mut told, votes) = doubting();
    let actions = told.respond(votes[0].0, refused(3, 6));
    assert_eq!((told.raft.role(), told.raft.leader()), (Role::Follower, Some((NodeId(3), 6))));
    let states: Vec<_> = persisted(&actions).iter().map(|s| (s.epoch, s.leader)).collect();
    assert_eq!(states, [(6, Some(NodeId(3)))]);
}

#[test]
fn begin_quorum_epoch_ends_prospective_role() {
    let (mut replica, votes) = prospective();
    assert_eq!(replica.begin(2, 4).0, ErrorCode::None);
    assert_eq!(replica.raft.leader(), Some((NodeId(2), 4)));
    let late = replica.respond(votes[0].0, granted(4));
    assert_eq!(late, vec![], "late pre-votes are ignored");
    assert_eq!(replica.raft.role(), Role::Follower);
}

#[test]
fn prospective_grants_real_votes() {
    let mut free = replica(epoch(5));
    free.until(Role::Prospective);
    assert!(free.vote(vote(3, 5)).0.vote_granted, "in its own epoch, in which it has not voted");
    assert_eq!((free.raft.role(), free.raft.epoch()), (Role::Unattached, 5));
    let mut voted = replica(ElectionState { voted: Some(key(2)), ..epoch(5) });
    voted.until(Role::Prospective);
    assert!(!voted.vote(vote(3, 5)).0.vote_granted, "that vote is given");
    assert!(voted.vote(vote(2, 5)).0.vote_granted);
    let (mut later, _) = prospective();
    assert!(later.vote(vote(3, 8)).0.vote_granted);
    assert_eq!((later.raft.role(), later.raft.epoch()), (Role::Unattached, 8));
}

/// A real vote goes to a replica on a certain disk, if the disk is known. A pre-vote goes to any replica with a
/// complete log.
#[test]
fn vote_is_repeated_for_same_replica_only() {
    let ask = |id: NodeId, directory: Option<u128>, pre: bool| {
        let mut request = Ask { pre, ..vote(id, 5) }.request();
        let named = directory.map_or(Uuid::ZERO, Uuid::from_u128);
        request.topics[0].partitions[0].replica_directory_id = named;
        request
    };
    let own = 0xd002;
    let unknown = ReplicaKey { id: NodeId(2), directory_id: None };
    for prospective in [false, true] {
        for (voted, cases) in [
            (
                key(2),
                [
                    (2, Some(own), true),
                    (2, Some(7), false),
                    (2, None, false),
                    (3, Some(own), false),
                ],
            ),
            (
                unknown,
                [(2, Some(own), true), (2, Some(7), true), (2, None, true), (3, None, false)],
            ),
        ] {
            for (id, directory, granted) in cases {
                for pre in [false, true] {
                    let mut replica = replica(ElectionState { voted: Some(voted), ..epoch(5) });
                    if prospective {
                        replica.until(Role::Prospective);
                    }
                    let actions =
                        replica.ask(2, PeerRequest::Vote(ask(NodeId(id), directory, pre)));
                    let AnyResponse::Vote(response) = answered(&actions) else { panic!() };
                    let given = response.topics[0].partitions[0].vote_granted;
                    assert_eq!(given, granted || pre, "{voted}: {id} {directory:?} pre {pre}");
                    let states = persisted(&actions);
                    assert!(states.iter().all(|s| s.voted == Some(voted)), "{states:?}");
                }
            }
        }
    }
}

#[test]
fn prospective_ignores_fetch_responses() {
    let mut replica = replica(epoch(4));
    let (rpc, _) = replica.follow(2, 5);
    replica.until(Role::Prospective);
    let late = fetch_response::PartitionData {
        current_leader: leader_is(2, 5),
        high_watermark: 10,
        ..Default::default()
    };
    assert_eq!(replica.respond_to_fetch(rpc, late), vec![]);
    assert_eq!((replica.raft.role(), replica.raft.high_watermark()), (Role::Prospective, None));
}

#[test]
fn election_of_two_voters_needs_both() {
    let (mut two, _) = Setup { voters: vec![NodeId(1), NodeId(2)], ..Setup::default() }.start();
    let actions = two.until(Role::Prospective);
    assert_eq!(sent_votes(&actions).len(), 1);
    let actions = two.votes_for_me(&actions);
    assert_eq!(two.raft.role(), Role::Candidate);
    let (rpc, _) = sent_votes(&actions)[0].clone();
    let epoch = two.raft.epoch();
    two.respond(rpc, refused(-1, epoch));
    assert_eq!(two.raft.role(), Role::Candidate, "lost: it waits, and leads nothing");
    two.until(Role::Prospective);
}

#[test]
fn recovering_voter_grants_pre_votes_to_empty_logs() {
    let new = || Setup { state: None, log: empty(), ..Setup::default() };
    let (mut replica, actions) = new().start();
    let probes = sent_votes(&actions);
    assert_eq!(probes.len(), 2, "it asks the others at once");
    assert!(probes.iter().all(|(_, r)| r.topics[0].partitions[0].pre_vote));
    assert!(replica.vote(Ask { log: at(0, 0), ..pre_vote(2, 0) }).0.vote_granted);
    assert!(!replica.vote(Ask { log: at(5, 1), ..pre_vote(2, 1) }).0.vote_granted);
    assert!(!replica.vote(Ask { log: at(0, 0), ..vote(2, 2) }).0.vote_granted);
    assert!(!replica.vote(Ask { log: at(5, 1), ..vote(3, 3) }).0.vote_granted);
    assert_eq!(replica.raft.role(), Role::Unattached);
}

#[test]
fn recovering_voter_fetches_anonymously_at_first() {
    let (mut replica, actions) = Setup { state: None, log: empty(), ..Setup::default() }.start();
    let probes = sent_votes(&actions);
    // Node 2 reports itself as the leader of epoch 5.
    let leader = replica.respond(probes[0].0, refused(2, 5));
    assert_eq!(replica.raft.leader(), Some((NodeId(2), 5)));
    let recovering = persisted(&leader).iter().all(|s| s.recovering);
    assert!(recovering, "after a restart it still knows that it is recovering");
    let (anonymous, fetch) = sent_fetch(&leader).expect("a fetch");
    assert_eq!(fetch.replica_state.replica_id, -1);
    assert_eq!(fetch.topics[0].partitions[0].replica_directory_id, Uuid::ZERO);
    let (rpc, to_three) =
        sent_votes(&leader).into_iter().find(|(_, r)| r.voter_id == 3).expect("3 is asked again");
    assert_eq!(to_three.topics[0].partitions[0].replica_epoch, 5);
    replica.respond(rpc, refused(2, 5));
    replica.step(Event::Response { rpc: anonymous, result: Err(RpcFailure::Timeout) });
    let mut named = None;
    for _ in 0..20 {
        let actions = replica.timeout();
        named = named.or(sent_fetch(&actions).filter(|(_, r)| r.replica_state.replica_id == 1));
    }
    assert!(named.is_some(), "with both heard it acknowledges under its own id");
    assert!(!replica.vote(Ask { log: at(50, 5), ..vote(3, 6) }).0.vote_granted, "not yet");
}

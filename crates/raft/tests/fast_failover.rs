//! Fast failover replaces a lost leader in tens of milliseconds: suspicion, support for another voter's suspicion, and
//! elections that end as soon as they are decided.

use crate::replica::*;

/// A follower of 2 in epoch 5 whose first fetch got a response; the next one is outstanding.
fn following() -> (Replica, RpcId) {
    let mut follower = replica(epoch(4));
    let (rpc, _) = follower.follow(2, 5);
    let news = fetch_response::PartitionData {
        current_leader: leader_is(2, 5),
        high_watermark: 10,
        ..Default::default()
    };
    let actions = follower.respond_to_fetch(rpc, news);
    let (rpc, _) = sent_fetch(&actions).expect("the next fetch");
    (follower, rpc)
}

fn to(votes: &[(RpcId, VoteRequest)], voter: impl Into<NodeId>) -> Option<RpcId> {
    let voter = voter.into();
    votes.iter().find(|(_, request)| request.voter_id == voter.0).map(|(rpc, _)| *rpc)
}

#[test]
fn suspicious_follower_grants_pre_vote() {
    let (mut follower, _) = following();
    assert!(!follower.vote(pre_vote(3, 5)).0.vote_granted, "it has a live leader");
    follower.step(Event::PeerDown { node: NodeId(2) });
    assert!(follower.vote(pre_vote(3, 5)).0.vote_granted, "the connection is lost");
    assert_eq!(
        follower.raft.leader(),
        Some((NodeId(2), 5)),
        "a pre-vote does not give up the leader"
    );
}

#[test]
fn follower_with_late_response_grants_pre_vote() {
    let (mut follower, _) = following();
    follower.ms += 600;
    assert!(!follower.vote(pre_vote(3, 5)).0.vote_granted, "a leader may keep a fetch for 500 ms");
    follower.ms += 60;
    assert!(follower.vote(pre_vote(3, 5)).0.vote_granted);
}

/// The leader may need a second for one step.
#[test]
fn followers_of_large_clusters_are_more_patient() {
    for (count, patience_ms) in [(0, 800), (100_000, 1200), (2_250_000, 1500)] {
        let (mut follower, _) = following();
        follower.step(Event::PartitionsCounted { count });
        let start = follower.ms;
        follower.until(Role::Prospective);
        let waited = follower.ms - start;
        assert!((patience_ms..patience_ms + 100).contains(&waited), "{waited} ms, {count}");
    }
}

#[test]
fn leader_response_ends_suspicion() {
    let (mut follower, rpc) = following();
    follower.step(Event::PeerDown { node: NodeId(2) });
    let lost = Err(RpcFailure::Disconnected);
    follower.step(Event::Response { rpc, result: lost });
    let actions = (0..5).map(|_| follower.timeout()).find(|a| !sent_votes(a).is_empty());
    let votes = sent_votes(&actions.expect("it asks the others"));
    let rpc = to(&votes, 3).expect("3 is asked");
    let actions = follower.respond(rpc, refused(2, 5));
    assert_eq!(follower.raft.role(), Role::Follower, "the election does not wait for its vote");
    let (rpc, fetch) = sent_fetch(&actions).expect("the leader is asked at once");
    assert_eq!(fetch.max_wait_ms, 0, "any response counts, and has to come soon");
    let news = fetch_response::PartitionData {
        current_leader: leader_is(2, 5),
        high_watermark: 10,
        ..Default::default()
    };
    let actions = follower.respond_to_fetch(rpc, news);
    let (_, fetch) = sent_fetch(&actions).expect("the next fetch");
    assert_eq!(fetch.max_wait_ms, 500);
    assert!(!follower.vote(pre_vote(3, 5)).0.vote_granted);
}

#[test]
fn suspicion_returns_while_leader_is_silent() {
    let (mut follower, _) = following();
    follower.ms += 820;
    let votes = sent_votes(&follower.step(Event::Timeout));
    assert_eq!(follower.raft.role(), Role::Prospective);
    let first = follower.ms;
    let rpc = to(&votes, 3).expect("3 is asked");
    follower.respond(rpc, refused(2, 5));
    assert_eq!(follower.raft.role(), Role::Follower);
    follower.until(Role::Prospective);
    let pause = follower.ms - first;
    assert!((80..=400).contains(&pause), "{pause} ms: not another overdue fetch");
}

#[test]
fn early_pre_vote_is_sent_again() {
    // Five voters: 3 rejects because it has not noticed yet; the others do not respond.
    let setup = Setup {
        voters: vec![NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)],
        state: Some(epoch(4)),
        ..Setup::default()
    };
    let (mut prospective, _) = setup.start();
    let votes = sent_votes(&prospective.until(Role::Prospective));
    let rpc = to(&votes, 3).expect("3 is asked");
    prospective.respond(rpc, refused(-1, 4));
    let (response, actions) = prospective.vote(Ask { log: at(9, 4), ..pre_vote(3, 4) });
    assert!(!response.vote_granted, "its log is shorter");
    assert!(to(&sent_votes(&actions), 3).is_some(), "but now it will support this one");
    let (_, actions) = prospective.vote(Ask { log: at(9, 4), ..pre_vote(4, 4) });
    assert_eq!(sent_votes(&actions), vec![], "4 has been asked and has not answered");
}

#[test]
fn rejected_election_ends_before_timeout() {
    let setup = Setup {
        voters: vec![NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)],
        state: Some(epoch(4)),
        ..Setup::default()
    };
    let (mut prospective, _) = setup.start();
    let votes = sent_votes(&prospective.until(Role::Prospective));
    let deadline = |r: &Replica| {
        let (at, _) = r.raft.next_timeout().expect("a timeout");
        at.as_nanos() / 1_000_000 - r.ms
    };
    assert!(deadline(&prospective) >= 1000);
    let rpc = to(&votes, 3).expect("3 is asked");
    prospective.respond(rpc, refused(-1, 4));
    assert_eq!(prospective.raft.role(), Role::Prospective, "it could still be won");
    let first = deadline(&prospective);
    assert!((125..=250).contains(&first), "{first} ms");
    let again = (0..20).find_map(|_| to(&sent_votes(&prospective.timeout()), 3));
    let rpc = again.expect("3 is asked again");
    prospective.respond(rpc, refused(-1, 4));
    let second = deadline(&prospective);
    assert!((250..=500).contains(&second), "{second} ms: the others may be far away");
}

#[test]
fn election_ends_without_reachable_majority() {
    let (mut prospective, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
    let votes = sent_votes(&prospective.until(Role::Prospective));
    let (two, three) = (to(&votes, 2).expect("2 is asked"), to(&votes, 3).expect("3 is asked"));
    prospective.step(Event::Response { rpc: two, result: Err(RpcFailure::Refused) });
    assert_eq!(prospective.raft.role(), Role::Prospective, "3 has not answered");
    prospective.respond(three, refused(-1, 4));
    assert_eq!(prospective.raft.role(), Role::Unattached);
    let (at, _) = prospective.raft.next_timeout().expect("a timeout");
    assert!(at.as_nanos() / 1_000_000 - prospective.ms <= 80, "and it is tried again soon");
}

#[test]
fn voter_with_longer_log_starts_election_soon() {
    let mut refuser = replica(epoch(4));
    assert!(!refuser.vote(Ask { log: at(9, 4), ..vote(3, 6) }).0.vote_granted);
    assert_eq!((refuser.raft.role(), refuser.raft.epoch()), (Role::Unattached, 6));
    // The candidate has lost.
    assert!(!refuser.vote(Ask { log: at(9, 4), ..pre_vote(3, 6) }).0.vote_granted);
    let refused_at = refuser.ms;
    refuser.until(Role::Prospective);
    assert!(refuser.ms - refused_at <= 21, "after {} ms", refuser.ms - refused_at);
    // Not for a node that is not a voter, and not if fast failover is off.
    let mut calm = replica(epoch(4));
    assert!(!calm.vote(Ask { log: at(9, 4), ..vote(9, 6) }).0.vote_granted);
    let refused_at = calm.ms;
    calm.until(Role::Prospective);
    assert!(calm.ms - refused_at >= 500, "after {} ms", calm.ms - refused_at);
}

/// Any process that reaches the port can send EndQuorumEpoch. Each request once caused an election.
#[test]
fn only_leader_itself_can_end_its_term() {
    let news = || fetch_response::PartitionData {
        current_leader: leader_is(2, 5),
        high_watermark: 10,
        ..Default::default()
    };
    let (mut follower, mut rpc) = following();
    for _ in 0..8 {
        follower.says_resigned(2, 5, &[1, 3].map(NodeId));
        follower.ms += 200;
        follower.step(Event::Timeout);
        assert_eq!(follower.raft.leader(), Some((NodeId(2), 5)));
        assert!(!follower.vote(pre_vote(3, 5)).0.vote_granted, "it has a live leader");
        let actions = follower.respond_to_fetch(rpc, news());
        rpc = sent_fetch(&actions).expect("the next fetch").0;
    }
    assert_eq!((follower.raft.role(), follower.raft.epoch()), (Role::Follower, 5));
}

/// The request and the refused fetch arrive on two connections.
#[test]
fn resignation_counts_in_any_order_of_its_signs() {
    let refusal = || Ok(leader_named(NodeId(-1), 5));
    let successors = [1, 3].map(NodeId);
    let (mut first, rpc) = following();
    first.says_resigned(2, 5, &successors);
    first.step(Event::Response { rpc, result: refusal() });
    assert_eq!((first.raft.role(), first.raft.epoch()), (Role::Candidate, 6));
    let (mut last, rpc) = following();
    last.step(Event::Response { rpc, result: refusal() });
    last.says_resigned(2, 5, &successors);
    assert_eq!((last.raft.role(), last.raft.epoch()), (Role::Candidate, 6));
    // The leader's last response was on its way when it resigned.
    let (mut between, rpc) = following();
    between.says_resigned(2, 5, &successors);
    let news =
        fetch_response::PartitionData { current_leader: leader_is(2, 5), ..Default::default() };
    between.respond_to_fetch(rpc, news);
    assert_eq!(between.raft.role(), Role::Follower);
    between.step(Event::PeerDown { node: NodeId(2) });
    assert_eq!((between.raft.role(), between.raft.epoch()), (Role::Candidate, 6));
}

#[test]
fn follower_waits_while_a_response_is_arriving() {
    let (mut follower, rpc) = following();
    for _ in 0..100 {
        follower.ms += 100;
        follower.step(Event::ResponseArriving { rpc });
        assert_eq!(follower.raft.role(), Role::Follower);
    }
    assert!(!follower.vote(pre_vote(3, 5)).0.vote_granted);
    let last_byte = follower.ms;
    follower.until(Role::Prospective);
    assert!((800..900).contains(&(follower.ms - last_byte)), "{} ms", follower.ms - last_byte);
}

#[test]
fn leader_waits_for_followers_after_a_large_batch() {
    for (records, waits_ms) in [(1, 0..3_100), (500_000, 8_000..20_000)] {
        let mut leader = replica(epoch(4));
        leader.lead();
        let (start, end) = (leader.ms, leader.raft.log_end().offset);
        leader.synced();
        leader.fetched(2, end);
        leader.append(records);
        leader.fetched(2, end);
        leader.until(Role::Resigned);
        assert!(waits_ms.contains(&(leader.ms - start)), "{} ms", leader.ms - start);
    }
}

/// Each large batch gave the leader more time, so a user could keep a leader without followers from resigning.
#[test]
fn large_batches_that_nobody_fetches_give_no_time() {
    let mut leader = replica(epoch(4));
    leader.lead();
    let start = leader.ms;
    leader.append(500_000);
    leader.until(Role::Resigned);
    assert!(leader.ms - start < 3_100, "{} ms", leader.ms - start);
}

/// The candidate may win without this vote. Its log is longer then, and it would replace this voter in the same way.
#[test]
fn voter_with_longer_log_lets_a_candidate_finish() {
    let mut one = replica(epoch(4));
    let asked = one.ms;
    assert!(!one.vote(Ask { log: at(9, 4), ..vote(2, 6) }).0.vote_granted);
    one.until(Role::Prospective);
    assert!((500..1_000).contains(&(one.ms - asked)), "{} ms", one.ms - asked);
}

/// The leader does not know the size of a batch that an earlier leader wrote, nor who fetches one to compare it.
#[test]
fn voter_that_still_receives_keeps_its_leader_in_office() {
    assert!((10..16).contains(&seconds_in_office(10)));
}

#[test]
fn leader_whose_response_never_arrives_resigns() {
    assert!((20..28).contains(&seconds_in_office(100)));
}

/// The only other voter that runs receives one response for this long.
fn seconds_in_office(receiving_seconds: u64) -> u64 {
    let (mut follower, fetch) = following();
    let mut leader = replica(epoch(4));
    let mut actions = leader.lead();
    let start = leader.ms;
    while leader.raft.is_leader() && leader.ms < start + 60_000 {
        for (rpc, id, request) in sent(&actions, |it| match it {
            PeerRequest::BeginQuorumEpoch(it) => Some(it.clone()),
            _ => None,
        }) {
            if id != NodeId(2) {
                continue;
            }
            if leader.ms < start + receiving_seconds * 1000 {
                follower.step(Event::ResponseArriving { rpc: fetch });
            } else {
                follower = following().0;
            }
            // Both replicas of this test are node 1, so only the tagged fields are passed on.
            let mut call = begin_request(2, 5);
            call.topics[0].partitions[0].unknown_tags =
                request.topics[0].partitions[0].unknown_tags.clone();
            let response = answered(&follower.ask(1, PeerRequest::BeginQuorumEpoch(call)));
            let AnyResponse::BeginQuorumEpoch(mut response) = response else {
                panic!("{response:?}")
            };
            response.topics[0].partitions[0].leader_id = 1;
            leader.respond(rpc, PeerResponse::BeginQuorumEpoch(response));
        }
        actions = leader.timeout();
    }
    assert_eq!(leader.raft.high_watermark(), None);
    (leader.ms - start) / 1000
}

//! A recovered or restored voter gives way to the earlier voters until somebody has used its log, and never after that.

use crate::lone_voter::{leads, quorum_of, stops, two_voters, unused};
use crate::replica::*;
use quorate_base::RECOVERY_EPOCH_MARGIN;
use quorate_base::UnusedLog::{self, Restored};
use quorate_protocol::own_tags::{UNUSED, VOTER_DIRECTORIES};

const RECOVERED: UnusedLog = UnusedLog::Recovered { from_epoch: 2 };

/// Node 1 was one of three voters, and is the only one now. Its configuration also names node 2.
fn recovered(state: ElectionState) -> Setup {
    Setup {
        dynamic: true,
        voters: vec![NodeId(1)],
        bootstrap_servers: vec![("n2".to_owned(), 9093)],
        state: Some(state),
        last_recovery: Some(RECOVERY_EPOCH_MARGIN),
        known_voters: [1, 2, 3].map(key).to_vec(),
        has_topics: true,
        ..Setup::default()
    }
}

fn start(setup: Setup) -> (Replica, Vec<Action>) {
    let (mut one, actions) = setup.start();
    one.ignores_describe = true;
    (one, actions)
}

/// Node 2 responds to the question among these actions, and then describes its quorum.
fn finds(one: &mut Replica, actions: &[Action], quorum: PeerResponse) -> Vec<Action> {
    let (rpc, _) = sent_fetch(actions).expect("it asks who leads");
    let rpc = sent_describe(&one.respond(rpc, leads(2, 3))).expect("it asks the leader itself");
    one.respond(rpc, quorum)
}

fn stops_for(setup: Setup, quorum: PeerResponse) -> bool {
    let (mut one, actions) = start(setup);
    stops(&finds(&mut one, &actions, quorum))
}

/// Node 1 leads, because node 2 was out of reach.
fn leading() -> Replica {
    let (mut one, _) = start(recovered(unused(RECOVERED)));
    let saved = one.until(Role::Leader);
    assert!(persisted(&saved).iter().all(|it| it.unused == Some(RECOVERED)), "{saved:?}");
    let rpc = one.last_fetch.expect("it looks again");
    one.step(Event::Response { rpc, result: Err(RpcFailure::Refused) });
    one.synced();
    one
}

#[test]
fn unused_backup_stops_for_any_leader() {
    for other in [two_voters(5), quorum_of(2, 3, 5), quorum_of(2, RECOVERY_EPOCH_MARGIN - 1, 5)] {
        let stranger = |state| Setup { known_voters: Vec::new(), ..recovered(state) };
        assert!(stops_for(stranger(unused(Restored)), other.clone()));
        assert!(!stops_for(stranger(unused(RECOVERED)), other), "this may be the last copy");
    }
}

#[test]
fn unused_log_stops_for_earlier_voters_after_elections() {
    for (elections, other) in [(0, quorum_of(2, 3, 5)), (2, two_voters(5))] {
        let state = ElectionState { epoch: RECOVERY_EPOCH_MARGIN + elections, ..unused(RECOVERED) };
        assert!(stops_for(recovered(state), other));
    }
}

/// Without the `quorate.*` files, the epoch of the recovery is only a guess.
#[test]
fn used_log_does_not_stop_for_former_voters() {
    for elections in [0, 1] {
        assert!(!stops_for(recovered(epoch(RECOVERY_EPOCH_MARGIN + elections)), two_voters(5)));
    }
}

#[test]
fn unused_leader_spares_the_earlier_leader_and_stops() {
    let mut one = leading();
    one.ms += 1100;
    let AnyResponse::EndQuorumEpoch(ended) = answered(&one.says_resigned(2, 2, &[])) else {
        panic!("another response")
    };
    assert_eq!(ended.topics[0].partitions[0].leader_epoch, 2);
    let (error, actions) = one.begin(2, 3);
    let AnyResponse::BeginQuorumEpoch(begun) = answered(&actions) else { panic!("{actions:?}") };
    assert_eq!(
        (error, begun.topics[0].partitions[0].leader_epoch),
        (ErrorCode::InvalidVoterKey, 3)
    );
    assert!(!stops(&actions), "a request alone stops no node");
    assert!(stops(&finds(&mut one, &actions, two_voters(5))));
}

#[test]
fn first_use_is_saved_before_the_response() {
    let mut one = leading();
    let end = one.raft.log_end().offset;
    one.claimed(key(-1), end);
    assert!(one.raft.is_unused(), "a tool that reads the log does not rely on it");
    let actions = one.claimed(key(100), end);
    assert!(matches!(&actions[0], Action::PersistElectionState(it) if it.unused.is_none()));
    assert_eq!(one.begin(2, 3).0, ErrorCode::FencedLeaderEpoch);
    let actions = leading().step(Event::ChangeRequested);
    assert!(matches!(&actions[0], Action::PersistElectionState(it) if it.unused.is_none()));
}

/// Nodes 1 and 5 were recovered together.
fn one_of_two() -> (Replica, Vec<Action>) {
    start(Setup { voters: vec![NodeId(1), NodeId(5)], ..recovered(unused(RECOVERED)) })
}

#[test]
fn several_recovered_voters_look_for_the_earlier_ones() {
    let (mut one, actions) = one_of_two();
    assert_eq!(one.vote(pre_vote(2, 4)).0.leader_epoch, 4, "they learn no epoch");
    assert!(stops(&finds(&mut one, &actions, two_voters(5))));
    let (mut one, _) = one_of_two();
    one.until(Role::Prospective);
    assert!((10_000..12_000).contains(&one.ms), "node 2 is silent: {} ms", one.ms);
}

#[test]
fn recovered_voter_does_not_delay_its_fellow_voter() {
    let (mut one, _) = one_of_two();
    let next = RECOVERY_EPOCH_MARGIN + 1;
    let (response, _) = one.vote(vote(5, next));
    assert_eq!((response.vote_granted, response.leader_epoch), (true, next));
}

/// Any process can claim to lead, and a real leader may have another log.
#[test]
fn log_is_unused_until_its_leader_is_accepted() {
    let (mut one, _) = one_of_two();
    one.begin(5, RECOVERY_EPOCH_MARGIN + 1);
    assert!(one.raft.is_unused());
    one.follow(5, RECOVERY_EPOCH_MARGIN + 2);
    assert!(!one.raft.is_unused());
}

#[test]
fn unused_log_stops_for_a_static_quorum_of_kafka() {
    let PeerResponse::DescribeQuorum(mut other) = described(2, 3, None) else { panic!() };
    other.topics[0].partitions[0].high_watermark = 5;
    assert!(stops_for(recovered(unused(RECOVERED)), PeerResponse::DescribeQuorum(other)));
}

/// An earlier recovery has given up the voters in epoch 3, and this log was used in between.
#[test]
fn second_recovery_does_not_stop_for_voters_before_the_first() {
    assert!(!stops_for(recovered(unused(UnusedLog::Recovered { from_epoch: 4 })), two_voters(5)));
}

#[test]
fn only_voter_does_not_stop_for_an_unused_recovery() {
    let mut request = describe_request();
    request.topics[0].partitions[0].unknown_tags.insert(VOTER_DIRECTORIES, Bytes::new());
    let actions = leading().ask(2, PeerRequest::DescribeQuorum(request));
    let AnyResponse::DescribeQuorum(told) = answered(&actions) else { panic!("{actions:?}") };
    assert!(told.topics[0].partitions[0].unknown_tags.iter().any(|(tag, _)| tag == UNUSED));
    for is_unused in [false, true] {
        let PeerResponse::DescribeQuorum(mut other) = quorum_of(2, RECOVERY_EPOCH_MARGIN, 500)
        else {
            panic!("another response")
        };
        if is_unused {
            other.topics[0].partitions[0].unknown_tags.insert(UNUSED, Bytes::new());
        }
        let setup = Setup { last_recovery: Some(0), ..recovered(epoch(4)) };
        assert_eq!(stops_for(setup, PeerResponse::DescribeQuorum(other)), !is_unused);
    }
}

/// With that epoch, the former voters would elect a leader that looks later than the recovery.
#[test]
fn recovered_voter_tells_its_epoch_only_with_a_leader() {
    let voters = vec![NodeId(1), NodeId(5)];
    // A recovery begins at the seconds since 2025.
    let last_recovery = Some(64_000_000);
    let (mut one, _) = start(Setup { voters, last_recovery, ..recovered(epoch(64_000_000)) });
    let told = |one: &mut Replica| {
        let fetched = answered(&one.ask(18, PeerRequest::Fetch(fetch_by(key(-1), 4, 10, 4))));
        let (AnyResponse::Fetch(fetched), AnyResponse::BeginQuorumEpoch(begun)) =
            (fetched, answered(&one.begin(2, 4).1))
        else {
            panic!("other responses")
        };
        let chunk = one.ask(1, PeerRequest::FetchSnapshot(chunk_request(4, at(10, 4))));
        let AnyResponse::FetchSnapshot(chunk) = answered(&chunk) else { panic!("{chunk:?}") };
        [
            chunk.topics[0].partitions[0].current_leader.leader_epoch,
            fetched.responses[0].partitions[0].current_leader.leader_epoch,
            begun.topics[0].partitions[0].leader_epoch,
            one.vote(pre_vote(2, 4)).0.leader_epoch,
        ]
    };
    assert_eq!(told(&mut one), [0, 0, 4, 4]);
    one.lead();
    assert_eq!(told(&mut one), [one.raft.epoch(); 4]);
}

//! An old copy of the first voter's disk is put back: its log says that it is the only voter. The quorum that grew from it
//! has other voters, and a longer log.

use crate::replica::*;
use quorate_protocol::own_tags;
use quorate_raft::LogSummary;

/// Node 1 leads alone. The others are configured, and not up yet.
fn alone(configured: &[i32]) -> Replica {
    let server = |id: &i32| (format!("n{id}"), 9093);
    let setup = Setup {
        dynamic: true,
        voters: vec![NodeId(1)],
        bootstrap_servers: configured.iter().map(server).collect(),
        state: Some(epoch(4)),
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    if !one.raft.is_leader() {
        one.until(Role::Leader);
    }
    one.synced();
    one
}

/// The other controllers respond to all questions: that this node leads, or else that they know no leader and have these voters.
fn respond(one: &mut Replica, mut actions: Vec<Action>, leader: i32, voters: &[i32]) {
    let epoch = one.raft.epoch();
    while let Some(Action::Send { rpc, request, .. }) =
        actions.iter().find(|it| matches!(it, Action::Send { .. })).cloned()
    {
        actions.retain(|it| !matches!(it, Action::Send { rpc: sent, .. } if *sent == rpc));
        let response = match request {
            PeerRequest::Fetch(_) => leader_named(NodeId(leader), epoch),
            _ => {
                let PeerResponse::DescribeQuorum(mut it) = described_with_known_voters(-1, epoch)
                else {
                    unreachable!()
                };
                let partition = &mut it.topics[0].partitions[0];
                partition.error_code = ErrorCode::NotLeaderOrFollower.code();
                partition.current_voters.retain(|it| voters.contains(&it.replica_id));
                PeerResponse::DescribeQuorum(it)
            }
        };
        actions.extend(one.respond(rpc, response));
    }
}

#[test]
fn old_copy_of_only_voter_does_not_outbid_the_quorum_that_grew_from_it() {
    let mut one = alone(&[1, 2, 3]);
    // Voter 2 names this node's directory. It asks again after each election.
    for _ in 0..5 {
        let next = one.raft.epoch() + 1;
        let directory = key(1).directory_id.unwrap_or_default();
        let (answer, actions) = one.vote(Ask { log: at(500, 4), directory, ..vote(2, next) });
        assert!(answer.leader_id < 0, "{answer:?}");
        respond(&mut one, actions, -1, &[1, 2, 3]);
        let asked_at = one.ms;
        while one
            .raft
            .next_timeout()
            .is_some_and(|(at, _)| at.as_nanos() / 1_000_000 < asked_at + 3000)
        {
            assert!(!one.raft.is_leader(), "it leads alone in epoch {}", one.raft.epoch());
            one.timeout();
        }
    }
    // Nobody asks any more, so this is the only voter after all.
    one.until(Role::Leader);
}

/// Any client can read the directory's id, and send a request that names it. One in four seconds once kept a single
/// controller from leading.
#[test]
fn known_directory_id_alone_stops_no_single_controller() {
    let directory = key(1).directory_id.unwrap_or_default();
    for (configured, leader) in [(&[1][..], 1), (&[1, 2, 3], 1), (&[1, 2, 3], -1)] {
        let mut one = alone(configured);
        let term = one.raft.epoch();
        for round in 0..20 {
            let (answer, mut actions) = match round % 3 {
                0 => one.vote(Ask { directory, ..pre_vote(99, 0) }),
                1 => one.vote(Ask { directory, ..vote(99, term + 1) }),
                _ => {
                    let mut request = begin_request(99, term + 1);
                    request.topics[0].partitions[0].voter_directory_id = directory;
                    (Default::default(), one.ask(1, PeerRequest::BeginQuorumEpoch(request)))
                }
            };
            assert!(!answer.vote_granted);
            one.ms += 1000;
            actions.extend(one.step(Event::Timeout));
            // The others are observers.
            respond(&mut one, actions, leader, &[1]);
            assert_eq!((one.raft.role(), one.raft.epoch()), (Role::Leader, term));
        }
    }
}

/// A controller that has no leader says which voters it has. That is how an old copy finds out.
#[test]
fn voter_without_leader_names_its_voters_to_controllers() {
    let setup = Setup { dynamic: true, state: Some(epoch(4)), ..Setup::default() };
    let (mut voter, _) = setup.start();
    let mut request = describe_request();
    for names_voters in [false, true] {
        let mut tags = quorate_protocol::UnknownTags::default();
        if names_voters {
            tags.insert(20_480, Bytes::new());
        }
        request.topics[0].partitions[0].unknown_tags = tags;
        let actions = voter.ask(2, PeerRequest::DescribeQuorum(request.clone()));
        let AnyResponse::DescribeQuorum(response) = answered(&actions) else { panic!() };
        let partition = &response.topics[0].partitions[0];
        assert_eq!(partition.error_code, ErrorCode::NotLeaderOrFollower.code());
        let voters: Vec<i32> = partition.current_voters.iter().map(|it| it.replica_id).collect();
        assert_eq!(voters, if names_voters { vec![1, 2, 3] } else { Vec::new() });
    }
}

/// The quorum had shrunk to this voter when the disk was copied. Voters 2 and 3 were added again afterwards.
#[test]
fn old_copy_does_not_outbid_former_voters_that_were_added_again() {
    let (mut one, _) = Setup {
        dynamic: true,
        voters: vec![NodeId(1)],
        state: Some(epoch(4)),
        committed: Some(at(10, 4)),
        known_voters: [1, 2, 3].map(key).to_vec(),
        ..Setup::default()
    }
    .start();
    let mut is_outbid = |candidate: i32, log| {
        let next = one.raft.epoch() + 1;
        let directory = directory(NodeId(1));
        one.vote(Ask { log, directory, ..vote(candidate, next) });
        if !one.raft.is_leader() {
            one.until(Role::Leader);
        }
        one.raft.epoch() > next
    };
    // It may have been added just before a crash.
    assert!(is_outbid(2, at(500, 4)) && is_outbid(2, at(500, 4)));
    assert!(!is_outbid(3, at(500, 4)) && !is_outbid(2, at(500, 4)));
    // This one has never learned of its removal.
    assert!(is_outbid(3, at(1, 2)));
}

/// The same, and voter 3 is down. Voter 2 says how far it has committed a set of several voters.
#[test]
fn old_copy_does_not_lead_next_to_one_voter_that_knows_better() {
    // The second one was removed and has not learned of it. The third one was left behind by a recovery.
    for (committed, last_recovery, leads) in
        [(at(500, 4), 0, false), (at(1, 2), 0, true), (at(500, 3), 4, true)]
    {
        let (mut one, actions) = Setup {
            dynamic: true,
            voters: vec![NodeId(1)],
            bootstrap_servers: vec![("n2".to_owned(), 9093)],
            state: Some(epoch(4)),
            committed: Some(at(10, 4)),
            known_voters: [1, 2, 3].map(key).to_vec(),
            last_recovery: Some(last_recovery),
            ..Setup::default()
        }
        .start();
        one.ignores_describe = true;
        let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
        let actions = one.respond(rpc, leader_named(NodeId(-1), 4));
        one.respond(calls(&actions)[0].0, without_leader(4, Some(committed)));
        assert_eq!(one.raft.is_leader(), leads, "{committed}");
    }
}

#[test]
fn survivor_that_names_a_dead_leader_is_asked_for_its_voters() {
    let mut one = alone(&[1, 2, 3]);
    let directory = key(1).directory_id.unwrap_or_default();
    let (_, actions) = one.vote(Ask { log: at(500, 4), directory, ..pre_vote(2, 4) });
    respond(&mut one, actions, 1, &[1, 2, 3]);
    assert!(!one.raft.is_leader());
}

/// The response of a controller that has the voters 1, 2 and 3.
fn without_leader(epoch: i32, committed: Option<OffsetAndEpoch>) -> PeerResponse {
    let PeerResponse::DescribeQuorum(mut response) = described_with_known_voters(-1, epoch) else {
        unreachable!()
    };
    let partition = &mut response.topics[0].partitions[0];
    partition.error_code = ErrorCode::NotLeaderOrFollower.code();
    if let Some(committed) = committed {
        let until = [&committed.offset.to_be_bytes()[..], &committed.epoch.to_be_bytes()].concat();
        partition.unknown_tags.insert(20_487, until.into());
    }
    PeerResponse::DescribeQuorum(response)
}

#[test]
fn empty_or_removed_voter_does_not_depose_the_only_one() {
    for (epoch, committed, leads) in
        [(0, None, true), (2, Some(at(1, 2)), true), (4, Some(at(500, 4)), false)]
    {
        let mut one = alone(&[1, 2, 3]);
        one.ignores_describe = true;
        let (_, actions) = one.vote(Ask { directory: directory(NodeId(1)), ..pre_vote(2, 4) });
        let actions = one.respond(calls(&actions)[0].0, leader_named(NodeId(-1), epoch));
        one.respond(calls(&actions)[0].0, without_leader(epoch, committed));
        assert_eq!(one.raft.is_leader(), leads, "epoch {epoch}");
    }
}

/// The recovered voter has restarted, and no longer knows the former voters. They have learned its epoch, but none of its records.
#[test]
fn former_voters_in_the_recovered_epoch_are_no_later_members() {
    let recovered = quorate_base::RECOVERY_EPOCH_MARGIN;
    for (committed, leads) in [(at(500, 2), true), (at(500, recovered), false)] {
        let (mut one, actions) = Setup {
            dynamic: true,
            voters: vec![NodeId(1)],
            bootstrap_servers: vec![("n2".to_owned(), 9093)],
            state: Some(epoch(recovered)),
            last_recovery: Some(recovered),
            ..Setup::default()
        }
        .start();
        one.ignores_describe = true;
        one.vote(Ask { directory: directory(NodeId(1)), ..pre_vote(2, recovered) });
        let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
        let actions = one.respond(rpc, leader_named(NodeId(-1), recovered));
        one.respond(calls(&actions)[0].0, without_leader(recovered, Some(committed)));
        assert_eq!(one.raft.is_leader(), leads, "{committed}");
    }
}

/// The only voter has moved between nodes 1 and 2. Node 1 is alone since offset 2, and has committed up to 10.
#[test]
fn earlier_only_voter_gives_way_to_the_later_one() {
    use crate::lone_voter::{leads, quorum_of, stops};
    let recovered = quorate_base::RECOVERY_EPOCH_MARGIN;
    // A node that has taken over from Kafka reports the epoch of its first start as a possible recovery.
    let (taken_over, last) = (1500, 2000);
    for (other_since, other_end, other_recovery, gives_way) in
        [(1i64, 500, 0, false), (5, 8, 0, true), (1, 8, recovered, true), (1, 8, taken_over, false)]
    {
        let log = LogSummary { start: 0, end: at(10, last), epoch_starts: vec![(2, 0), (last, 7)] };
        let (mut one, actions) = Setup {
            log,
            last_recovery: Some(0),
            dynamic: true,
            voters: vec![NodeId(1)],
            bootstrap_servers: vec![("n2".to_owned(), 9093)],
            committed: Some(at(10, last)),
            known_voters: [1, 2].map(key).to_vec(),
            ..Setup::default()
        }
        .start();
        let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
        let rpc = sent_describe(&one.respond(rpc, leads(2, last))).expect("it asks the leader");
        let PeerResponse::DescribeQuorum(mut other) = quorum_of(2, last, other_end) else {
            panic!()
        };
        let tags = &mut other.topics[0].partitions[0].unknown_tags;
        let former = [&1i32.to_be_bytes()[..], &directory(NodeId(1)).as_u128().to_be_bytes()];
        tags.insert(own_tags::VOTER_DIRECTORIES, former.concat().into());
        tags.insert(own_tags::ALONE_SINCE, other_since.to_be_bytes().to_vec().into());
        tags.insert(own_tags::LAST_RECOVERY, other_recovery.to_be_bytes().to_vec().into());
        let actions = one.respond(rpc, PeerResponse::DescribeQuorum(other));
        assert_eq!(stops(&actions), gives_way, "{other_since}, {other_recovery}");
    }
}

/// Node 1 is alone since offset 2. Nodes 2 and 3 have elected a leader, and their log is longer.
#[test]
fn only_voter_does_not_stop_for_old_copies_of_removed_ones() {
    use crate::lone_voter::{leads, stops};
    for (last_change, gives_way) in [(1i64, false), (7, true)] {
        let (mut one, actions) = Setup {
            dynamic: true,
            voters: vec![NodeId(1)],
            bootstrap_servers: vec![("n2".to_owned(), 9093)],
            committed: Some(at(10, 4)),
            known_voters: [1, 2, 3].map(key).to_vec(),
            has_topics: true,
            ..Setup::default()
        }
        .start();
        let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
        let rpc = sent_describe(&one.respond(rpc, leads(2, 5))).expect("it asks the leader");
        let PeerResponse::DescribeQuorum(mut other) = described_with_known_voters(2, 5) else {
            panic!("another response")
        };
        let partition = &mut other.topics[0].partitions[0];
        partition.high_watermark = 500;
        let until = [&500i64.to_be_bytes()[..], &5i32.to_be_bytes(), &last_change.to_be_bytes()];
        partition.unknown_tags.insert(own_tags::SEVERAL_UNTIL, until.concat().into());
        let actions = one.respond(rpc, PeerResponse::DescribeQuorum(other));
        assert_eq!(stops(&actions), gives_way);
        assert!(format!("{actions:?}").contains("may be the last copy"), "{actions:?}");
    }
}

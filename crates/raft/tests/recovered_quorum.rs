//! A replica that needs a snapshot follows a quorum whose epoch hostile requests have raised, but not one that was
//! recovered without it.

use crate::replica::*;
use quorate_base::RECOVERY_EPOCH_MARGIN;
use quorate_protocol::messages::fetch_response::{EpochEndOffset, PartitionData, SnapshotId};
use quorate_raft::{BatchId, Role};

/// The tagged field of `recovered_quorum.rs`.
const LAST_RECOVERY: u32 = 20_481;
const LATER: i32 = 4 + RECOVERY_EPOCH_MARGIN;

/// Node 1 of a dynamic quorum. Its log ends at offset 10 in epoch 4, and all of it is committed.
fn restarted(last_recovery: Option<i32>) -> Replica {
    let setup = Setup {
        dynamic: true,
        state: Some(epoch(4)),
        committed: Some(at(10, 4)),
        last_batches: vec![id_of(&last_batch())],
        last_recovery,
        ..Setup::default()
    };
    let mut one = setup.start().0;
    one.ignores_describe = true;
    one
}

/// Node 2 leads in a much later epoch, and describes its quorum. `told` is the epoch of its last recovery.
fn describe_by_leader(one: &mut Replica, actions: &[Action], told: Option<i32>) -> Vec<Action> {
    let asked = sent(actions, |r| match r {
        PeerRequest::DescribeQuorum(r) => {
            Some(r.topics[0].partitions[0].unknown_tags.iter().any(|(tag, _)| tag == LAST_RECOVERY))
        }
        _ => None,
    });
    let [(rpc, NodeId(2), true)] = asked[..] else { panic!("no question for node 2: {actions:?}") };
    let mut response = described_with_known_voters(2, one.raft.epoch());
    if let (PeerResponse::DescribeQuorum(response), Some(epoch)) = (&mut response, told) {
        let tags = &mut response.topics[0].partitions[0].unknown_tags;
        tags.insert(LAST_RECOVERY, Bytes::copy_from_slice(&epoch.to_be_bytes()));
    }
    one.respond(rpc, response)
}

/// Node 1 finds node 2 as the leader, which has only a snapshot of what node 1 lacks.
fn follow_with_snapshot(one: &mut Replica, told: Option<i32>) -> Vec<Action> {
    follow_and_fetch(one, told, offer())
}

fn offer() -> PartitionData {
    let snapshot_id = SnapshotId { end_offset: 50, epoch: LATER, ..Default::default() };
    PartitionData { snapshot_id, ..from(NodeId(2), LATER) }
}

/// The leader lacks the batch to compare, and then sends `response`.
fn follow_and_fetch(one: &mut Replica, told: Option<i32>, response: PartitionData) -> Vec<Action> {
    let actions = one.ask(1, PeerRequest::BeginQuorumEpoch(begin_request(2, LATER)));
    let actions = describe_by_leader(one, &actions, told);
    let (rpc, _) = sent_fetch(&actions).expect("it compares the logs");
    let actions = one.respond_to_fetch(rpc, offer());
    if one.raft.leader().is_none() {
        return actions;
    }
    let asked = sent(&actions, |r| matches!(r, PeerRequest::DescribeQuorum(_)).then_some(()));
    let actions = one.respond(asked[0].0, described_with_known_voters(2, LATER));
    let (rpc, _) = sent_fetch(&actions).expect("it follows");
    one.respond_to_fetch(rpc, response)
}

fn downloads(actions: &[Action]) -> bool {
    sent_chunk_request(actions).is_some()
}

#[test]
fn raised_epoch_is_no_recovery() {
    for told in [0, 4] {
        let mut one = restarted(Some(0));
        let actions = follow_with_snapshot(&mut one, Some(told));
        assert!(downloads(&actions), "{actions:?}");
        assert_eq!(
            (one.raft.leader(), one.raft.role()),
            (Some((NodeId(2), LATER)), Role::Follower)
        );
    }
}

#[test]
fn recovered_quorum_does_not_replace_committed_records() {
    // Kafka's leaders do not know whether there was a recovery.
    for told in [Some(LATER - 1), None] {
        let mut one = restarted(Some(0));
        let actions = follow_with_snapshot(&mut one, told);
        assert!(!downloads(&actions));
        assert!(warnings(&actions).contains("recovered, or restored from a backup"), "{actions:?}");
        assert_eq!((one.raft.leader(), one.raft.log_end()), (None, at(10, 4)));
    }
}

/// It has just caught up by a snapshot, or its segments were deleted. So it asks who leads before it is offered a snapshot.
#[test]
fn voter_with_only_a_snapshot_does_not_follow_a_recovered_quorum() {
    for (told, follows) in [(LATER - 1, false), (0, true)] {
        let (mut one, _) = Setup {
            dynamic: true,
            state: Some(epoch(4)),
            committed: Some(at(10, 4)),
            log: quorate_raft::LogSummary { start: 10, end: at(10, 4), epoch_starts: Vec::new() },
            snapshots: vec![at(10, 4)],
            last_recovery: Some(0),
            ..Setup::default()
        }
        .start();
        one.ignores_describe = true;
        let actions = one.ask(1, PeerRequest::BeginQuorumEpoch(begin_request(2, LATER)));
        let actions = describe_by_leader(&mut one, &actions, Some(told));
        assert_eq!(one.raft.leader().is_some(), follows, "{actions:?}");
    }
}

/// `recover` has compared this log and removed its voter. Then the other voters turn up, and it commits more records with them.
#[test]
fn comparison_of_a_recovery_ends_with_the_earlier_quorum() {
    let mut one = restarted(Some(LATER - 1));
    let (rpc, _) = one.follow(2, 5);
    one.respond_to_fetch(rpc, showing(2, 5, last_batch()));
    assert_eq!(one.saved_mark.last_recovery, Some(4));
    assert!(!downloads(&follow_with_snapshot(&mut one, Some(LATER - 1))));
}

/// The logs agree, and then the recovered leader is out of reach. By their own logs, the former voters are still a majority.
#[test]
fn former_voter_stays_out_of_elections_until_it_has_the_recovered_log() {
    let accepting = |told| {
        let mut one = restarted(Some(0));
        let actions = one.ask(1, PeerRequest::BeginQuorumEpoch(begin_request(2, LATER)));
        let actions = describe_by_leader(&mut one, &actions, Some(told));
        let (rpc, _) = sent_fetch(&actions).expect("it compares the logs");
        let actions = one.respond_to_fetch(rpc, showing(2, LATER, last_batch()));
        (one, sent_fetch(&actions).expect("it follows").0)
    };
    for (told, votes) in [(LATER - 1, false), (0, true)] {
        let (mut one, _) = accepting(told);
        assert_eq!(one.saved_mark.refused_recovery, (!votes).then_some(told));
        let ask = Ask { log: at(10, 4), ..vote(3, LATER + 1) };
        assert_eq!(one.vote(ask).0.vote_granted, votes);
    }
    let (mut one, rpc) = accepting(LATER - 1);
    let records = showing(2, LATER, batch(10, LATER, 1, b"new"));
    one.respond_to_fetch(rpc, PartitionData { high_watermark: 11, ..records });
    one.ms += 1000;
    one.synced();
    assert_eq!((one.saved_mark.end, one.saved_mark.refused_recovery), (at(11, LATER), None));
}

/// The other voters have old disks. They have elected each other, and have written more than this node has.
#[test]
fn snapshot_of_an_earlier_epoch_does_not_replace_committed_records() {
    for (epoch, is_refused) in [(3, true), (4, false)] {
        let mut one = restarted(Some(0));
        let actions = one.ask(1, PeerRequest::BeginQuorumEpoch(begin_request(2, 5)));
        let (rpc, _) = sent_fetch(&actions).expect("it compares the logs");
        let snapshot_id = SnapshotId { end_offset: 50, epoch, ..Default::default() };
        let actions =
            one.respond_to_fetch(rpc, PartitionData { snapshot_id, ..from(NodeId(2), 5) });
        assert_eq!(warnings(&actions).contains("committed"), is_refused, "{actions:?}");
        assert_eq!(one.raft.log_end(), at(10, 4));
    }
}

/// `quorate recover` had its directory too. It starts late, and the leader has deleted the records to compare.
#[test]
fn voter_follows_only_the_recovery_that_it_took_part_in() {
    for (took_part_in, follows) in [(LATER - 1, true), (LATER - 2, false)] {
        let actions = follow_with_snapshot(&mut restarted(Some(took_part_in)), Some(LATER - 1));
        assert_eq!(downloads(&actions), follows, "{actions:?}");
    }
}

/// Another directory was recovered a minute after this quorum, so no wide gap lies between their epochs.
#[test]
fn recovered_voter_does_not_follow_a_second_recovery() {
    follows_only_its_own_recovery(LATER, LATER - 60);
}

/// A hostile request has raised the epoch to its limit, which leaves the recovery no room for a gap.
#[test]
fn voter_with_raised_epoch_does_not_follow_a_recovery() {
    follows_only_its_own_recovery(quorate_base::epoch_limit(0) * 2, 0);
}

/// Node 1 has a log that ends shortly before the epoch `later`, and was last recovered in the epoch `own`.
fn follows_only_its_own_recovery(later: i32, own: i32) {
    let (first, second) = (later - 60, later - 1);
    for (told, follows) in [(own, true), (second, false)] {
        let log = LogSummary { start: 0, end: at(10, first), epoch_starts: vec![(first, 0)] };
        let setup = Setup {
            dynamic: true,
            log,
            state: Some(epoch(first)),
            committed: Some(at(10, first)),
            last_batches: vec![BatchId { epoch: first, ..id_of(&last_batch()) }],
            last_recovery: Some(own),
            ..Setup::default()
        };
        let mut one = setup.start().0;
        one.ignores_describe = true;
        let actions = one.ask(1, PeerRequest::BeginQuorumEpoch(begin_request(2, later)));
        let snapshot_id = SnapshotId { end_offset: 50, epoch: later, ..Default::default() };
        let offered = PartitionData { snapshot_id, ..from(NodeId(2), later) };
        let (rpc, _) = sent_fetch(&actions).expect("it compares the logs");
        let actions = one.respond_to_fetch(rpc, offered.clone());
        let mut actions = describe_by_leader(&mut one, &actions, Some(told));
        if let Some((rpc, _)) = sent_fetch(&actions).filter(|_| one.raft.leader().is_some()) {
            actions = one.respond_to_fetch(rpc, offered);
        }
        assert_eq!(downloads(&actions), follows, "{actions:?}");
        assert_eq!(warnings(&actions).contains("without this node"), !follows, "{actions:?}");
    }
}

/// What it has learned holds for its own log from then on, even after a restart.
#[test]
fn follower_remembers_the_recovery() {
    let mut one = restarted(Some(0));
    let actions = one.ask(1, PeerRequest::BeginQuorumEpoch(begin_request(2, LATER)));
    let actions = describe_by_leader(&mut one, &actions, Some(LATER - 1));
    let (rpc, _) = sent_fetch(&actions).expect("it compares the logs");
    one.respond_to_fetch(rpc, showing(2, LATER, last_batch()));
    assert_eq!(one.saved_mark.last_recovery, Some(LATER - 1));
}

/// The vote of an observer binds it to an epoch that its quorum may never reach.
#[test]
fn observer_with_leader_ignores_later_epochs() {
    let setup = Setup {
        voters: vec![NodeId(2), NodeId(3), NodeId(4)],
        dynamic: true,
        state: Some(epoch(4)),
        last_batches: vec![id_of(&last_batch())],
        ..Setup::default()
    };
    let mut one = setup.start().0;
    let (rpc, _) = one.follow(2, 5);
    one.respond_to_fetch(rpc, showing(2, 5, last_batch()));
    assert!(!one.vote(Ask { log: at(1000, 900), ..vote(3, 1000) }).0.vote_granted);
    assert_eq!(one.raft.leader(), Some((NodeId(2), 5)));
    // Its leader is gone: it may be a voter without knowing it.
    one.until(Role::Unattached);
    assert!(one.vote(Ask { log: at(1000, 900), ..vote(3, 1000) }).0.vote_granted);
}

/// One voter was restored from a backup, with the old voters. As the leader, it would send its snapshot to the brokers.
#[test]
fn voter_with_records_does_not_elect_a_restored_log() {
    for (offset, is_granted) in [(1_000, true), (1_000_000_005, false)] {
        for ask in [pre_vote(2, 20_000), vote(2, 20_000)] {
            let setup =
                Setup { state: Some(epoch(4)), committed: Some(at(10, 4)), ..Setup::default() };
            let (response, _) = setup.start().0.vote(Ask { log: at(offset, 19_999), ..ask });
            assert_eq!(response.vote_granted, is_granted, "{offset}");
        }
    }
}

/// The quorum was restored long ago, so all its offsets are high.
#[test]
fn voter_with_deleted_log_recognizes_its_restored_quorum() {
    let committed = Some(at(1_000_000_010, 4));
    let (log, state) = (LogSummary::default(), Some(epoch(4)));
    for (offset, is_granted) in [(1_000_000_020, true), (2_000_000_020, false)] {
        let setup = Setup { log: log.clone(), state: state.clone(), committed, ..Setup::default() };
        let mut one = setup.start().0;
        one.vote(Ask { log: at(offset, 4), ..pre_vote(3, 4) });
        let (response, _) = one.vote(Ask { log: at(offset, 4), ..pre_vote(2, 4) });
        assert_eq!(response.vote_granted, is_granted, "{offset}");
    }
}

/// The leader's log begins at 9, after a jump of its epoch. The last batch of this log has the offsets 7 to 9.
#[test]
fn batch_across_the_start_of_the_leaders_log_is_truncated() {
    for (committed, log_start_offset, expected) in
        [(at(7, 2), 9, Some(7)), (at(7, 2), 8, None), (at(10, 4), 9, None)]
    {
        let setup = Setup {
            dynamic: true,
            state: Some(epoch(4)),
            committed: Some(committed),
            last_batches: vec![id_of(&last_batch())],
            ..Setup::default()
        };
        let mut one = setup.start().0;
        one.ignores_describe = true;
        let diverging_epoch = EpochEndOffset { epoch: 4, end_offset: 9, ..Default::default() };
        let response =
            PartitionData { diverging_epoch, log_start_offset, ..from(NodeId(2), LATER) };
        assert_eq!(truncated(&follow_and_fetch(&mut one, Some(0), response)), expected);
    }
}

/// Seed 88229: the leader was killed before it saved its first mark, and a wrong restore raised the epoch later.
#[test]
fn low_epoch_is_no_recovery() {
    let actions = follow_with_snapshot(&mut restarted(Some(0)), Some(9));
    assert!(!warnings(&actions).contains("was recovered"), "{actions:?}");
}

/// This leader has joined after the recovery, with a snapshot.
#[test]
fn broker_that_ran_through_a_recovery_gets_a_snapshot_only_after_its_restart() {
    // The last case is a second restore, a few seconds after the first.
    for (last_recovery, last_epoch, high_watermark, is_refused) in [
        (LATER, 4, 10, true),
        (LATER, 4, -1, false),
        (0, 4, 10, false),
        (LATER, LATER, 10, false),
        (LATER, LATER - 9, 10, true),
    ] {
        let mut one = leader_after_a_snapshot(last_recovery);
        let mut fetch = fetch_by(key(11), one.raft.epoch(), 10, last_epoch);
        fetch.topics[0].partitions[0].high_watermark = high_watermark;
        let actions = one.ask(18, PeerRequest::Fetch(fetch));
        let AnyResponse::Fetch(response) = answered(&actions) else { panic!("{actions:?}") };
        assert_eq!(
            response.responses[0].partitions[0].snapshot_id.end_offset,
            if is_refused { -1 } else { 50 }
        );
        let truncates_at = response.responses[0].partitions[0].diverging_epoch.end_offset;
        assert_eq!((0..high_watermark).contains(&truncates_at), is_refused, "that ends a broker");
        assert_eq!(warnings(&actions).contains("Restart it"), is_refused);
    }
}

/// Its log begins at offset 50, in the epoch [`LATER`].
fn leader_after_a_snapshot(last_recovery: i32) -> Replica {
    let (mut one, _) = Setup {
        state: Some(epoch(LATER)),
        log: quorate_raft::LogSummary {
            start: 50,
            end: at(60, LATER),
            epoch_starts: vec![(LATER, 50)],
        },
        snapshots: vec![at(50, LATER)],
        committed: Some(at(50, LATER)),
        last_recovery: Some(last_recovery),
        ..Setup::default()
    }
    .start();
    one.lead();
    one.synced();
    one.fetched(2, one.raft.log_end().offset);
    one
}

/// It may be a broker too.
#[test]
fn kafkas_voter_that_ran_through_a_restore_gets_no_snapshot() {
    use quorate_protocol::own_tags::{LACKS_PASS, PASS};
    let offered = |(high_watermark, tag): (i64, Option<(u32, &[u8])>)| {
        let mut one = leader_after_a_snapshot(LATER);
        let mut fetch = fetch_by(key(3), one.raft.epoch(), 10, 4);
        let partition = &mut fetch.topics[0].partitions[0];
        partition.high_watermark = high_watermark;
        if let Some((tag, value)) = tag {
            partition.unknown_tags.insert(tag, value.to_vec().into());
        }
        let actions = one.ask(18, PeerRequest::Fetch(fetch));
        let AnyResponse::Fetch(response) = answered(&actions) else { panic!("{actions:?}") };
        response.responses[0].partitions[0].snapshot_id.end_offset
    };
    assert_eq!([(10, None), (-1, None)].map(offered), [-1, 50], "before and after its restart");
    let of_quorate: [(u32, &[u8]); 2] = [(PASS, &[7; 16]), (LACKS_PASS, &[0, 0, 0, 3])];
    assert_eq!(of_quorate.map(|it| offered((10, Some(it)))), [50, 50]);
}

/// Kafka 3.9 has no pre-vote.
#[test]
fn refused_leader_is_not_deposed_because_a_voter_has_no_pre_vote() {
    let role_after_pre_vote = |one: &mut Replica| {
        let (rpc, _) = sent_votes(&one.until(Role::Prospective)).pop().expect("it asks");
        one.step(Event::Response { rpc, result: Err(RpcFailure::UnsupportedVersion) });
        one.raft.role()
    };
    let mut one = restarted(Some(0));
    let (rpc, _) = one.follow(2, 5);
    let diverging_epoch = EpochEndOffset { epoch: 4, end_offset: 5, ..Default::default() };
    let actions =
        one.respond_to_fetch(rpc, PartitionData { diverging_epoch, ..from(NodeId(2), 5) });
    assert!(warnings(&actions).contains("keeps its log"), "{actions:?}");
    assert_ne!(role_after_pre_vote(&mut one), Role::Candidate);
    one.follow(3, 6);
    for _ in 0..5 {
        if role_after_pre_vote(&mut one) == Role::Candidate {
            return;
        }
    }
    panic!("it must replace a later leader that does not respond");
}

/// The voter has acknowledged offsets 7 to 9, and was killed before it saved that they are committed.
#[test]
fn voter_keeps_acknowledged_records_that_a_recovery_gave_up() {
    for (told, refuses) in [(Some(LATER - 1), true), (Some(0), false), (None, false)] {
        let setup = Setup {
            dynamic: true,
            state: Some(epoch(4)),
            committed: Some(at(7, 2)),
            last_batches: vec![id_of(&last_batch())],
            ..Setup::default()
        };
        let mut one = setup.start().0;
        one.ignores_describe = true;
        let actions = one.ask(1, PeerRequest::BeginQuorumEpoch(begin_request(2, LATER)));
        let actions = describe_by_leader(&mut one, &actions, told);
        let (rpc, _) = sent_fetch(&actions).expect("it compares the logs");
        let diverging_epoch = EpochEndOffset { epoch: 2, end_offset: 7, ..Default::default() };
        let response = PartitionData { diverging_epoch, ..from(NodeId(2), LATER) };
        let actions = one.respond_to_fetch(rpc, response);
        assert_eq!(warnings(&actions).contains("was recovered"), refuses, "{actions:?}");
        assert_eq!(one.raft.leader().is_none(), refuses, "{told:?}");
    }
}

/// Both voters have their disks. The other one takes no request that is so far ahead, so it has to learn the epoch from a response.
#[test]
fn gap_that_kafkas_elections_have_left_is_not_hidden() {
    for (later, is_shown) in [(5_101, true), (64_000_000, false)] {
        let setup =
            Setup { state: Some(epoch(later)), last_recovery: Some(later), ..Setup::default() };
        let response = setup.start().0.vote(pre_vote(3, 4)).0;
        assert_eq!(response.leader_epoch == later, is_shown, "{response:?}");
    }
}

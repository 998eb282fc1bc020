//! A replica must not trust a wrong log or a wrong peer, whatever the mistake was: a disk that was formatted again, an
//! old copy, or two quorums with one cluster id (docs/decisions/0007-logs-are-compared.md).

use crate::replica::*;
use quorate_protocol::messages::fetch_response::{EpochEndOffset, PartitionData, SnapshotId};

/// Node 1 of voters 1, 2 and 3 in a dynamic quorum, with its log and its committed mark.
fn restarted(committed: Option<OffsetAndEpoch>) -> Replica {
    restarted_after_refusal(committed, None)
}

/// It has refused a leader of its quorum in `refused_epoch`.
fn restarted_after_refusal(
    committed: Option<OffsetAndEpoch>,
    refused_epoch: Option<i32>,
) -> Replica {
    let setup = Setup {
        refused_epoch,
        dynamic: true,
        state: Some(epoch(4)),
        committed,
        last_batches: vec![id_of(&last_batch())],
        ..Setup::default()
    };
    setup.start().0
}

#[test]
fn new_leader_first_returns_last_batch() {
    let mut one = restarted(None);
    let (rpc, fetch) = one.follow(2, 5);
    let requested = &fetch.topics[0].partitions[0];
    assert_eq!(fetch.replica_state.replica_id, -1, "it acknowledges nothing yet");
    assert_eq!((requested.fetch_offset, requested.last_fetched_epoch), (7, 4));
    let more = batch(10, 5, 1, b"next");
    let records = [last_batch(), more.clone()].concat().into();
    let actions = one.respond_to_fetch(rpc, showing(2, 5, records));
    assert!(
        matches!(&actions[0], Action::AppendLog { batch } if batch.bytes == more),
        "{actions:?}"
    );
    let (_, fetch) = sent_fetch(&one.synced()).expect("the next fetch");
    assert_eq!(
        (fetch.replica_state.replica_id, fetch.topics[0].partitions[0].fetch_offset),
        (1, 11)
    );
}

#[test]
fn different_log_with_same_offsets_is_not_followed() {
    let mut one = restarted(None);
    let (rpc, _) = one.follow(2, 5);
    let records = [batch(7, 4, 3, b"else"), batch(10, 5, 1, b"next")].concat().into();
    let actions = one.respond_to_fetch(rpc, showing(2, 5, records));
    assert!(warnings(&actions).contains("not a copy of this node's log"), "{actions:?}");
    assert_eq!(one.raft.log_end(), at(10, 4));
    assert!(one.vote(pre_vote(3, 5)).0.vote_granted, "it does not count as hearing from a leader");
    one.until(Role::Prospective);
}

/// Uncommitted records are truncated as usual. The batch before that point is compared first.
#[test]
fn uncommitted_records_are_truncated_after_comparison() {
    let setup = Setup {
        dynamic: true,
        state: Some(epoch(4)),
        committed: Some(at(7, 2)),
        last_batches: vec![id_of(&batch(5, 2, 2, b"kept")), id_of(&last_batch())],
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    let (rpc, _) = one.follow(2, 5);
    let actions = one.respond_to_fetch(rpc, showing(2, 5, batch(7, 5, 4, b"new")));
    assert_eq!(truncated(&actions), None, "the batch before is compared first");
    let (rpc, fetch) = sent_fetch(&actions).expect("the next comparison");
    assert_eq!(fetch.topics[0].partitions[0].fetch_offset, 5);
    let records = [batch(5, 2, 2, b"kept"), batch(7, 5, 4, b"new")].concat().into();
    let actions = one.respond_to_fetch(rpc, showing(2, 5, records));
    assert_eq!(truncated(&actions), Some(7));
    assert_eq!(one.raft.log_end(), at(11, 5));
}

#[test]
fn committed_records_survive_restart_and_wrong_leader() {
    for leader in [2, 9] {
        let mut one = restarted(Some(at(10, 4)));
        let (rpc, _) = one.follow(NodeId(leader), 6);
        let diverging_epoch = EpochEndOffset { epoch: 1, end_offset: 3, ..Default::default() };
        let parted = PartitionData { diverging_epoch, ..from(NodeId(leader), 6) };
        let actions = one.respond_to_fetch(rpc, parted);
        assert_eq!(truncated(&actions), None, "leader {leader}");
        assert!(warnings(&actions).contains("This node keeps its log"), "{actions:?}");
        assert_eq!(one.raft.log_end(), at(10, 4));
    }
}

#[test]
fn committed_offset_is_saved_every_second() {
    let mut one = restarted(None);
    let (rpc, _) = one.follow(2, 5);
    let first = PartitionData { high_watermark: 7, ..showing(2, 5, last_batch()) };
    let (rpc, _) = sent_fetch(&one.respond_to_fetch(rpc, first)).expect("the next fetch");
    assert_eq!(one.saved_committed, Some(at(7, 2)));
    one.respond_to_fetch(rpc, PartitionData { high_watermark: 10, ..from(NodeId(2), 5) });
    assert_eq!(one.saved_committed, Some(at(7, 2)), "a moment ago");
    one.step(Event::Shutdown);
    assert_eq!(one.saved_committed, Some(at(10, 4)));
}

/// The leader has deleted the batches to compare. Only a leader of the same quorum may replace the log.
#[test]
fn only_known_leader_replaces_committed_records() {
    let offer = |leader| {
        let snapshot_id = SnapshotId { end_offset: 50, epoch: 6, ..Default::default() };
        PartitionData { snapshot_id, ..from(leader, 6) }
    };
    let offered_by = |leader: NodeId| {
        let mut one = restarted(Some(at(10, 4)));
        let (rpc, _) = one.follow(leader, 6);
        let actions = one.respond_to_fetch(rpc, offer(leader));
        let requested =
            sent(&actions, |r| matches!(r, PeerRequest::DescribeQuorum(_)).then_some(()));
        (one, requested[0].0)
    };
    let downloads = |one: &mut Replica, actions: &[Action], leader| {
        let Some((rpc, _)) = sent_fetch(actions) else { return false };
        let actions = one.respond_to_fetch(rpc, offer(leader));
        sent_chunk_request(&actions).is_some()
    };
    let answer = |one: &mut Replica, rpc, leader, directory| {
        one.respond(rpc, described(leader, 6, directory))
    };
    let (mut one, rpc) = offered_by(NodeId(2));
    let actions = one.respond(rpc, described_with_known_voters(2, 6));
    assert!(downloads(&mut one, &actions, NodeId(2)), "a voter that it knows");
    for (leader, directory, what) in [
        (2, Some(Uuid::from_u128(0xbad)), "another disk under the id of a voter"),
        (9, key(9).directory_id, "a stranger"),
    ] {
        let (mut one, rpc) = offered_by(NodeId(leader));
        let actions = answer(&mut one, rpc, NodeId(leader).0, directory);
        assert!(!downloads(&mut one, &actions, NodeId(leader)), "{what}");
        assert!(warnings(&actions).contains("replace-controller"), "{what}: {actions:?}");
        assert_eq!(one.raft.log_end(), at(10, 4), "{what}");
    }
}

/// The leader lacks committed records, and a snapshot takes the place of what showed it: a batch, or an older snapshot.
#[test]
fn refused_log_stays_refused_behind_snapshot() {
    let snapshot = |end_offset| PartitionData {
        snapshot_id: SnapshotId { end_offset, epoch: 6, ..Default::default() },
        ..from(NodeId(2), 6)
    };
    let diverging_epoch = EpochEndOffset { epoch: 2, end_offset: 5, ..Default::default() };
    for shown in [PartitionData { diverging_epoch, ..from(NodeId(2), 6) }, snapshot(8)] {
        let mut one = restarted(Some(at(10, 4)));
        let (rpc, _) = one.follow(2, 6);
        let actions = one.respond_to_fetch(rpc, shown);
        assert!(warnings(&actions).contains("committed here"), "{actions:?}");
        one.ms += 60_000;
        let (rpc, _) = one.follow(2, 6);
        let actions = one.respond_to_fetch(rpc, snapshot(50));
        let asked = sent(&actions, |r| matches!(r, PeerRequest::DescribeQuorum(_)).then_some(()));
        let actions = one.respond(asked[0].0, described_with_known_voters(2, 6));
        assert!(warnings(&actions).contains("does not follow"), "{actions:?}");
        assert_eq!((one.raft.leader(), one.raft.log_end()), (None, at(10, 4)));
    }
}

/// Two voters were restored to different states, so both logs begin with a snapshot, and the leader's ends earlier.
#[test]
fn leader_that_lacks_end_of_own_snapshot_has_lost_records() {
    let setup = Setup {
        state: Some(epoch(4)),
        log: LogSummary { start: 10, end: at(10, 4), epoch_starts: Vec::new() },
        snapshots: vec![at(10, 4)],
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    let (rpc, _) = one.follow(2, 5);
    one.ignores_describe = true;
    let diverging_epoch = EpochEndOffset { epoch: 4, end_offset: 8, ..Default::default() };
    let actions =
        one.respond_to_fetch(rpc, PartitionData { diverging_epoch, ..from(NodeId(2), 5) });
    assert!(warnings(&actions).contains("replace-controller"), "{actions:?}");
    assert_eq!(one.raft.log_end(), at(10, 4));
    assert_eq!(one.raft.leader(), None, "the leader's next snapshot would hide the loss");
    let asked = std::iter::repeat_with(|| one.timeout()).take(10).find_map(|it| sent_describe(&it));
    one.respond(asked.expect("it asks which quorum that is"), described_with_known_voters(2, 5));
    assert_eq!(one.saved_mark.refused_epoch, Some(5));
}

/// The quorum has lost records, and a snapshot of a later leader hides that. This replica has restarted in between.
#[test]
fn last_copy_survives_restart_and_snapshot_of_next_leader() {
    let mut one = restarted(Some(at(10, 4)));
    let (rpc, _) = one.follow(2, 6);
    let diverging_epoch = EpochEndOffset { epoch: 2, end_offset: 5, ..Default::default() };
    let mut actions =
        one.respond_to_fetch(rpc, PartitionData { diverging_epoch, ..from(NodeId(2), 6) });
    let asked = loop {
        let asked = sent(&actions, |r| matches!(r, PeerRequest::DescribeQuorum(_)).then_some(()));
        match asked.first() {
            Some((rpc, NodeId(2), ())) => break *rpc,
            _ => actions = one.timeout(),
        }
    };
    let mut other = Replica { raft: one.raft.clone(), ..restarted(None) };
    other.respond(asked, described(2, 6, key(2).directory_id));
    assert_eq!(
        other.saved_mark.refused_epoch, None,
        "that leader is the only voter in an old copy of its log"
    );
    one.respond(asked, described_with_known_voters(2, 6));
    assert_eq!(one.saved_mark.refused_epoch, Some(6));

    let snapshot_id = SnapshotId { end_offset: 50, epoch: 7, ..Default::default() };
    for (refused_epoch, follows) in [(Some(6), false), (None, true)] {
        let mut two = restarted_after_refusal(Some(at(10, 4)), refused_epoch);
        let (rpc, _) = two.follow(3, 7);
        let actions = two.respond_to_fetch(
            rpc,
            PartitionData { snapshot_id: snapshot_id.clone(), ..from(NodeId(3), 7) },
        );
        let asked = sent(&actions, |r| matches!(r, PeerRequest::DescribeQuorum(_)).then_some(()));
        let actions = two.respond(asked[0].0, described_with_known_voters(3, 7));
        assert_eq!(warnings(&actions).contains("does not follow"), !follows, "{actions:?}");
        assert_eq!(two.raft.leader().is_some(), follows);
    }
}

/// An observer has the first batch of another quorum. Its own leader has a snapshot, and offers that instead of the first batch.
#[test]
fn observer_continues_no_other_quorums_log() {
    let first = id_of(&batch(0, 1, 3, b"else"));
    let log = LogSummary { start: 0, end: at(3, 1), epoch_starts: vec![(1, 0)] };
    let setup = Setup {
        dynamic: true,
        voters: vec![NodeId(5)],
        last_batches: vec![first],
        log,
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    let (rpc, request) = one.follow(2, 6);
    assert_eq!(request.topics[0].partitions[0].fetch_offset, 0);
    let snapshot_id = SnapshotId { end_offset: 50, epoch: 6, ..Default::default() };
    let actions = one.respond_to_fetch(rpc, PartitionData { snapshot_id, ..from(NodeId(2), 6) });
    let asked = sent(&actions, |r| matches!(r, PeerRequest::DescribeQuorum(_)).then_some(()));
    let actions = one.respond(asked[0].0, described(2, 6, key(2).directory_id));
    assert_eq!(truncated(&actions), Some(0), "{actions:?}");
    let (_, request) = sent_fetch(&actions).expect("the next fetch");
    assert_eq!(request.topics[0].partitions[0].fetch_offset, 0);
}

/// The same in a static quorum, where the leader's directories are unknown: equal node ids do not show that the logs are the same.
#[test]
fn observer_of_static_quorum_begins_again() {
    let first = id_of(&batch(0, 1, 3, b"else"));
    let log = LogSummary { start: 0, end: at(3, 1), epoch_starts: vec![(1, 0)] };
    let setup = Setup {
        voters: vec![NodeId(2), NodeId(3)],
        last_batches: vec![first],
        log,
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    let (rpc, _) = one.follow(2, 6);
    let snapshot_id = SnapshotId { end_offset: 50, epoch: 6, ..Default::default() };
    one.respond_to_fetch(rpc, PartitionData { snapshot_id, ..from(NodeId(2), 6) });
    assert_eq!((one.raft.leader(), one.raft.log_end()), (Some((NodeId(2), 6)), at(0, 0)));
}

#[test]
fn messages_for_other_directory_are_ignored() {
    let mut one = restarted(None);
    let other = Uuid::from_u128(0xbad);
    let (response, _) = one.vote(Ask { directory: other, ..vote(2, 50) });
    assert_eq!(response.error_code, ErrorCode::InvalidVoterKey.code());
    assert_eq!((one.raft.epoch(), response.leader_id, response.leader_epoch), (4, -1, 50));
    let mut request = begin_request(2, 50);
    request.topics[0].partitions[0].voter_directory_id = other;
    one.ask(1, PeerRequest::BeginQuorumEpoch(request));
    assert_eq!(one.raft.epoch(), 4);
}

/// The wrong quorum may be in a later epoch than the right one.
#[test]
fn observer_can_return_to_leader_of_earlier_epoch() {
    let setup = Setup {
        voters: vec![NodeId(2), NodeId(3)],
        dynamic: true,
        state: Some(epoch(4)),
        committed: Some(at(10, 4)),
        last_batches: vec![id_of(&last_batch())],
        bootstrap_servers: vec![("n9".to_owned(), 9093)],
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    let (rpc, _) = one.follow(9, 1004);
    let actions = one.respond_to_fetch(rpc, showing(9, 1004, batch(7, 4, 3, b"else")));
    assert!(warnings(&actions).contains("not a copy of this node's log"), "{actions:?}");
    assert_eq!(one.raft.epoch(), 4, "it has not voted or acknowledged anything");
    let (error, _) = one.begin(9, 1004);
    assert_eq!((error, one.raft.leader()), (ErrorCode::None, None), "not again at once");
    let (rpc, _) = one.follow(2, 5);
    one.respond_to_fetch(rpc, showing(2, 5, last_batch()));
    assert_eq!(one.raft.leader(), Some((NodeId(2), 5)));
}

/// It has adopted the epoch of another quorum, whose leader is gone.
#[test]
fn observer_without_leader_returns_to_log_epoch() {
    let setup = Setup {
        voters: vec![NodeId(2), NodeId(3)],
        dynamic: true,
        state: Some(epoch(4)),
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    one.begin(2, 1004);
    assert_eq!(one.raft.leader(), Some((NodeId(2), 1004)));
    let (response, _) = one.vote(pre_vote(3, 5));
    assert_eq!(
        (response.leader_id, response.leader_epoch),
        (-1, 4),
        "it does not report that epoch to others"
    );
    while one.raft.epoch() > 4 {
        let actions = one.timeout();
        assert!(persisted(&actions).is_empty(), "it saves nothing: {actions:?}");
        assert!(one.ms < 10_000);
    }
    one.begin(3, 5);
    assert_eq!(one.raft.leader(), Some((NodeId(3), 5)));
}

/// A leader may be unable to read its log for a moment. Only a diverging epoch shows that it lacks records.
#[test]
fn empty_response_truncates_nothing() {
    let mut one = restarted(None);
    let (rpc, _) = one.follow(2, 5);
    let actions = one.respond_to_fetch(rpc, from(NodeId(2), 5));
    assert_eq!(truncated(&actions), None, "{actions:?}");
    let (rpc, fetch) = sent_fetch(&actions).expect("it asks from the end of the batch");
    assert_eq!(fetch.topics[0].partitions[0].fetch_offset, 10);
    // The leader has the whole batch after all.
    let actions = one.respond_to_fetch(rpc, from(NodeId(2), 5));
    let (rpc, fetch) = sent_fetch(&actions).expect("it compares again");
    assert_eq!((truncated(&actions), fetch.topics[0].partitions[0].fetch_offset), (None, 7));
    one.respond_to_fetch(rpc, showing(2, 5, last_batch()));
    assert_eq!(one.raft.log_end(), at(10, 4));
}

#[test]
fn node_with_another_log_gets_no_vote() {
    let mut one = restarted(Some(at(10, 4)));
    let (rpc, _) = one.follow(2, 5);
    let actions = one.respond_to_fetch(rpc, showing(2, 5, batch(7, 4, 3, b"else")));
    assert!(warnings(&actions).contains("not a copy of this node's log"), "{actions:?}");
    assert!(!one.vote(Ask { log: at(50, 5), ..vote(2, 6) }).0.vote_granted);
    assert!(one.vote(Ask { log: at(10, 4), ..vote(3, 7) }).0.vote_granted);
}

/// Node 1 after a restart, with its saved mark.
fn after_refusal(mark: CommittedMark) -> Setup {
    Setup {
        dynamic: true,
        state: Some(epoch(4)),
        committed: Some(mark.end),
        refused_recovery: mark.refused_recovery,
        last_batches: vec![id_of(&last_batch())],
        ..Setup::default()
    }
}

/// Any process can claim to lead, in any epoch, and name its own address.
#[test]
fn leader_at_unknown_address_proves_no_recovery() {
    let mut one = restarted(Some(at(10, 4)));
    let later = 4 + quorate_base::RECOVERY_EPOCH_MARGIN;
    let rpc = one.follow_moved(NodeId(2), later, "elsewhere");
    let diverging_epoch = EpochEndOffset { epoch: 2, end_offset: 7, ..Default::default() };
    one.respond_to_fetch(rpc, PartitionData { diverging_epoch, ..from(NodeId(2), later) });
    assert!(one.vote(Ask { log: at(10, 4), ..vote(3, later + 1) }).0.vote_granted);
}

/// Old voters that return after a recovery could elect one of themselves and undo it.
#[test]
fn left_behind_voters_do_not_elect_each_other() {
    let mut one = restarted(Some(at(10, 4)));
    let later = 4 + quorate_base::RECOVERY_EPOCH_MARGIN;
    let (rpc, _) = one.follow(2, later);
    let diverging_epoch = EpochEndOffset { epoch: 2, end_offset: 7, ..Default::default() };
    one.respond_to_fetch(rpc, PartitionData { diverging_epoch, ..from(NodeId(2), later) });
    assert!(!one.vote(Ask { log: at(10, 4), ..vote(3, later + 1) }).0.vote_granted);
    for _ in 0..20 {
        one.timeout();
        assert_ne!(one.raft.role(), Role::Prospective);
    }
    // After a power cut, the two may start before the recovered node.
    let (mut again, _) = after_refusal(one.saved_mark.clone()).start();
    assert!(!again.vote(Ask { log: at(10, 4), ..vote(3, later + 1) }).0.vote_granted);
    for _ in 0..20 {
        again.timeout();
        assert_ne!(again.raft.role(), Role::Prospective);
    }
    let recovered = at(12, later);
    // Not at once, because its log has just been refused.
    one.ms += 30_000;
    assert!(one.vote(Ask { log: recovered, ..vote(2, later + 2) }).0.vote_granted);
}

/// Any process that reaches the port can name an epoch.
#[test]
fn named_epoch_stops_no_election() {
    let mut one = restarted(Some(at(10, 4)));
    let later = 6 + quorate_base::RECOVERY_EPOCH_MARGIN;
    assert!(!one.vote(Ask { log: at(0, 0), ..vote(3, later) }).0.vote_granted);
    assert!(one.vote(Ask { log: at(10, 4), ..vote(3, later + 1) }).0.vote_granted);
    let mut two = restarted(Some(at(10, 4)));
    two.vote(Ask { log: at(0, 0), ..vote(3, later) });
    two.until(Role::Prospective);
}

/// Its disk may be replaced before it returns, and it may then lead another quorum in the same epoch.
/// A voter refused the leader of another quorum, and the power failed before it had saved that. Its own quorum has a leader in the
/// same epoch.
#[test]
fn leader_from_last_process_does_not_hide_real_one() {
    let state = ElectionState { leader: Some(NodeId(3)), ..epoch(5) };
    let (mut one, _) = Setup { state: Some(state), ..Setup::default() }.start();
    one.until(Role::Prospective);
    let (error, _) = one.begin(2, 5);
    assert_eq!((error, one.raft.leader()), (ErrorCode::None, Some((NodeId(2), 5))));
}

#[test]
fn unreachable_leader_is_compared_again() {
    let offset = |request: &FetchRequest| request.topics[0].partitions[0].fetch_offset;
    let mut one = restarted(Some(at(10, 4)));
    let (rpc, request) = one.follow(2, 6);
    assert_eq!(offset(&request), 7);
    let (rpc, request) =
        sent_fetch(&one.respond_to_fetch(rpc, showing(2, 6, last_batch()))).unwrap();
    assert_eq!(offset(&request), 10, "the logs are the same");
    let result = Err(quorate_raft::RpcFailure::Timeout);
    let mut actions = one.step(Event::Response { rpc, result });
    while sent_fetch(&actions).is_none() {
        actions = one.timeout();
    }
    let (rpc, request) = sent_fetch(&actions).unwrap();
    assert_eq!(offset(&request), 7);
    one.respond_to_fetch(rpc, showing(2, 6, batch(7, 4, 3, b"theirs")));
    assert_eq!((one.raft.leader(), one.raft.log_end()), (None, at(10, 4)));
}

/// Its disk may have been replaced, and a response that does not fit may be the first sign of that.
#[test]
fn leader_with_invalid_response_is_compared_again() {
    let offset = |request: &FetchRequest| request.topics[0].partitions[0].fetch_offset;
    let mut one = restarted(Some(at(10, 4)));
    let (rpc, _) = one.follow(2, 6);
    let (rpc, request) =
        sent_fetch(&one.respond_to_fetch(rpc, showing(2, 6, last_batch()))).unwrap();
    assert_eq!(offset(&request), 10, "the logs are the same");
    let mut actions = one.respond_to_fetch(rpc, showing(2, 6, batch(12, 6, 1, b"gap")));
    assert!(warnings(&actions).contains("does not follow the log's end"), "{actions:?}");
    while sent_fetch(&actions).is_none() {
        actions = one.timeout();
    }
    assert_eq!(offset(&sent_fetch(&actions).unwrap().1), 7);
}

/// This voter suspects it before a request has failed, and goes back to it.
#[test]
fn silent_leader_shows_its_log_again() {
    let mut one = restarted(Some(at(10, 4)));
    let (rpc, _) = one.follow(2, 6);
    one.respond_to_fetch(rpc, showing(2, 6, last_batch()));
    one.until(Role::Prospective);
    let (_, request) = one.follow(2, 6);
    assert_eq!(request.topics[0].partitions[0].fetch_offset, 7);
}

/// This process was suspended, with or without a fetch in flight. Meanwhile the leader's disk may have been formatted again.
#[test]
fn leader_shows_its_log_again_to_a_follower_that_was_suspended() {
    for waits_for_disk in [false, true] {
        let mut one = restarted(Some(at(10, 4)));
        let (rpc, _) = one.follow(2, 6);
        let actions = one.respond_to_fetch(rpc, showing(2, 6, last_batch()));
        let mut last = 7;
        if waits_for_disk {
            let (rpc, _) = sent_fetch(&actions).expect("the next fetch");
            one.respond_to_fetch(rpc, showing(2, 6, batch(10, 6, 1, b"next")));
            last = 10;
        }
        one.ms += 60_000;
        one.step(Event::Timeout);
        assert_eq!(one.raft.role(), Role::Prospective);
        one.synced();
        let (_, request) = one.follow(2, 6);
        assert_eq!(request.topics[0].partitions[0].fetch_offset, last, "{waits_for_disk}");
    }
}

/// The files name node 2 as the owner of this directory.
#[test]
fn copied_directory_with_other_node_id_is_rejected() {
    let owner = |id| ReplicaKey { id, ..key(1) };
    for (known, is_refused) in
        [(vec![owner(NodeId(2))], true), (vec![owner(NodeId(1)), key(2)], false)]
    {
        let setup = Setup {
            state: Some(epoch(4)),
            committed: Some(at(10, 4)),
            known_voters: known,
            last_batches: vec![id_of(&last_batch())],
            ..Setup::default()
        };
        let (_, actions) = setup.start();
        let stops = actions.iter().any(|action| matches!(action, Action::Stop { .. }));
        assert_eq!(stops, is_refused, "{actions:?}");
    }
}

/// `quorate status` shows this line, and not the warnings about single responses.
#[test]
fn node_with_last_copy_says_why_it_has_no_leader() {
    let mut one = restarted(Some(at(10, 4)));
    let (rpc, _) = one.follow(2, 6);
    let diverging_epoch = EpochEndOffset { epoch: 1, end_offset: 3, ..Default::default() };
    one.respond_to_fetch(rpc, PartitionData { diverging_epoch, ..from(NodeId(2), 6) });
    let said: String = (0..150).map(|_| format!("{:?}", one.timeout())).collect();
    let (_, why) = said.split_once("has known no leader").expect("a report");
    assert!(why.contains("refused to follow the nodes [2]") && why.contains("last copy"), "{why}");
}

/// Seed 113965 with mistakes: a copy of the leader's directory led in the same epoch, and a follower took records from both.
#[test]
fn log_is_compared_again_at_another_address_of_the_leader() {
    let mut one = restarted(Some(at(10, 4)));
    // The request names no address, so this replica calls the one in the voter set.
    let actions = one.ask(1, PeerRequest::BeginQuorumEpoch(begin_request(2, 6)));
    let (rpc, _) = sent_fetch(&actions).expect("the comparison");
    let actions = one.respond_to_fetch(rpc, showing(2, 6, last_batch()));
    let (parked, _) = sent_fetch(&actions).expect("the next fetch");
    one.ms += 700;
    let other = voter(3).listeners[0].host.clone();
    let actions = one.ask(1, begin_at(2, 6, &other));
    let (rpc, fetch) = sent_fetch(&actions).expect("a fetch");
    assert_eq!(calls(&actions), [(rpc, other)]);
    let offset = fetch.topics[0].partitions[0].fetch_offset;
    assert_eq!((fetch.replica_state.replica_id, offset), (-1, 7));
    one.respond_to_fetch(rpc, showing(2, 6, last_batch()));
    let late = one.respond_to_fetch(parked, showing(2, 6, batch(10, 6, 1, b"of the first")));
    assert!(!late.iter().any(|it| matches!(it, Action::AppendLog { .. })), "{late:?}");
}

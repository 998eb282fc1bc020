//! Faults that one seed of the simulator has found. Any change of the simulator gives a seed another run, so each case is written out.

use crate::replica::*;
use quorate_base::RESTORE_OFFSET_MARGIN;
use quorate_raft::LogSummary;

/// A forged request has got the vote for a voter that is behind. That voter then asks for it in the same epoch.
#[test]
fn repeated_vote_needs_a_complete_log() {
    let mut one = replica(epoch(4));
    let mut is_granted = |log| one.vote(Ask { log, ..vote(2, 5) }).0.vote_granted;
    assert_eq!([at(10, 4), at(8, 4), at(10, 4)].map(&mut is_granted), [true, false, true]);
}

/// This voter has no record yet, but the last copy of its quorum's log may be next to the restored one.
#[test]
fn empty_founder_elects_no_backup() {
    for (theirs, is_granted) in [(at(RESTORE_OFFSET_MARGIN + 5, 4), false), (at(10, 4), true)] {
        let log = LogSummary { start: 0, end: at(0, 0), epoch_starts: Vec::new() };
        let (mut one, _) = Setup { log, ..Setup::default() }.start();
        assert_eq!(one.vote(Ask { log: theirs, ..pre_vote(3, 5) }).0.vote_granted, is_granted);
    }
}

/// Without that line in the mark, a start takes the log's last epoch for that of a recovery.
#[test]
fn emptied_log_does_not_invent_a_recovery() {
    let setup = Setup {
        state: Some(epoch(2)),
        log: LogSummary { start: 0, end: at(1, 2), epoch_starts: vec![(2, 0)] },
        last_batches: vec![id_of(&batch(0, 2, 1, b"lost"))],
        committed: Some(at(0, 0)),
        known_voters: [1, 2, 3].map(key).into(),
        last_recovery: Some(0),
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    let (mut rpc, _) = one.follow(2, 5);
    while one.raft.log_end() != at(1, 5) {
        let mut actions = one.respond_to_fetch(rpc, showing(2, 5, batch(0, 5, 1, b"kept")));
        actions.extend(one.synced());
        (rpc, _) = sent_fetch(&one.identify_leader(actions)).expect("the next fetch");
    }
    assert_eq!((one.saved_mark.end, one.saved_mark.last_recovery), (at(1, 5), Some(0)));
}

/// While this process was frozen, its leader got a new disk, and began a quorum of its own in the same epoch. A request of that
/// leader comes before the timeout.
#[test]
fn frozen_follower_compares_logs_again() {
    for (frozen_ms, next_fetch) in [(1, 11), (60_000, 10)] {
        let last_batches = vec![id_of(&last_batch())];
        let setup = Setup { state: Some(epoch(4)), last_batches, ..Setup::default() };
        let (mut one, _) = Setup { dynamic: true, committed: Some(at(10, 4)), ..setup }.start();
        let (rpc, _) = one.follow(2, 6);
        let records = [last_batch(), batch(10, 6, 1, b"next")].concat().into();
        one.respond_to_fetch(rpc, showing(2, 6, records));
        one.ms += frozen_ms;
        let (_, mut actions) = one.begin(2, 6);
        actions.extend(one.synced());
        let (_, request) = sent_fetch(&actions).expect("the next fetch");
        assert_eq!(request.topics[0].partitions[0].fetch_offset, next_fetch);
    }
}

/// Seed 712302. A static quorum has the same node ids. With its log, this voter would keep its own voters.
#[test]
fn initial_voter_copies_no_static_log() {
    use quorate_protocol::{batch::encode_control_batch, control::ControlRecord};
    let voters = vec![NodeId(1), NodeId(2), NodeId(3)];
    let change = ControlRecord::LeaderChange {
        leader_id: NodeId(2),
        granting_voters: voters.clone(),
        voters,
    };
    // A founder, and a new disk.
    for state in [Some(epoch(4)), None] {
        let log = LogSummary { start: 0, end: at(0, 0), epoch_starts: Vec::new() };
        let (mut one, actions) = Setup { dynamic: true, log, state, ..Setup::default() }.start();
        for (rpc, _) in sent_votes(&actions) {
            one.respond(rpc, refused(-1, 0));
        }
        one.ignores_describe = true;
        let (rpc, _) = one.follow(2, 6);
        let first = showing(2, 6, encode_control_batch(0, 6, 0, std::slice::from_ref(&change)));
        let rpc = sent_describe(&one.respond_to_fetch(rpc, first)).expect("it asks first");
        let actions = one.respond(rpc, described(2, 6, None));
        assert!(warnings(&actions).contains("static quorum"), "{actions:?}");
        assert_eq!(one.raft.log_end(), at(0, 0));
    }
}

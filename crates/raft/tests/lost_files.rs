//! A voter that has lost its log or its votes, but not its whole disk.

use crate::replica::*;
use quorate_protocol::messages::fetch_response::PartitionData;

/// `rm -r __cluster_metadata-0` leaves the vote and the committed mark, which are stored next to it.
#[test]
fn voter_with_deleted_log_does_not_vote() {
    for state in [None, Some(epoch(4))] {
        let committed = state.is_some().then_some(at(10, 4));
        let log = LogSummary::default();
        let setup = Setup { state: state.clone(), log, committed, ..Setup::default() };
        let (mut one, _) = setup.start();
        let (response, _) = one.vote(Ask { log: at(3, 2), ..vote(2, 5) });
        assert!(
            !response.vote_granted,
            "state {state:?}: records that it acknowledged may be lost"
        );
    }
}

/// The same before the replica knows of any committed record: the mark exists since its first record.
#[test]
fn voter_that_lost_first_records_does_not_vote() {
    let start = |committed, known_voters| {
        let (log, state) = (LogSummary::default(), Some(epoch(1)));
        Setup { log, state, committed, known_voters, ..Setup::default() }.start()
    };
    let ask = || Ask { log: at(0, 0), ..vote(2, 2) };
    let (mut new, _) = start(None, Vec::new());
    assert!(new.vote(ask()).0.vote_granted);
    let me = ReplicaKey { id: NodeId(1), directory_id: Some(Uuid::from_u128(0xd001)) };
    let (mut one, actions) = start(Some(at(0, 0)), vec![me]);
    assert!(warnings(&actions).contains("it had records"), "{actions:?}");
    assert!(!one.vote(ask()).0.vote_granted);
}

#[test]
fn voter_with_old_log_copy_does_not_vote() {
    let setup = Setup { state: Some(epoch(5)), committed: Some(at(20, 5)), ..Setup::default() };
    let (mut one, actions) = setup.start();
    assert!(warnings(&actions).contains("records up to offset 20"), "{actions:?}");
    assert!(!one.vote(vote(2, 6)).0.vote_granted);
    // The leader has an old copy too. This voter follows it, but must not look like one that votes.
    let (rpc, _) = one.follow(2, 6);
    one.respond_to_fetch(rpc, PartitionData { high_watermark: 10, ..from(NodeId(2), 6) });
    assert_eq!(
        one.raft.missing_vote(),
        Some(quorate_raft::MissingVote::LostRecords { committed: 20 })
    );
}

#[test]
fn only_voter_with_old_log_copy_stops() {
    let setup = Setup {
        dynamic: true,
        voters: vec![NodeId(1)],
        state: Some(epoch(5)),
        committed: Some(at(20, 5)),
        ..Setup::default()
    };
    let (one, actions) = setup.start();
    assert_ne!(one.raft.role(), Role::Leader);
    assert!(actions.iter().any(|action| matches!(action, Action::Stop { .. })), "{actions:?}");
}

/// Both vote files were deleted, but not the log.
#[test]
fn lost_vote_files_cause_no_second_vote() {
    let (mut one, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
    assert!(one.vote(vote(2, 5)).0.vote_granted);
    let (mut one, actions) = Setup { state: None, ..Setup::default() }.start();
    assert!(!one.vote(vote(3, 5)).0.vote_granted, "two candidates have its vote in epoch 5");
    // Both others report that they know no later epoch. So this voter cannot have voted in a later one.
    let mut open = sent_votes(&actions);
    for _ in 0..10 {
        for (rpc, request) in std::mem::take(&mut open) {
            let other = if request.voter_id == 2 { 3 } else { 2 };
            assert!(request.topics[0].partitions[0].pre_vote, "asked by {other}");
            let response = granted(one.raft.epoch());
            open.extend(sent_votes(&one.respond(rpc, response)));
        }
        if !one.raft.is_recovering() {
            break;
        }
        open.extend(sent_votes(&one.timeout()));
    }
    assert!(!one.raft.is_recovering());
    let next = one.raft.epoch() + 1;
    assert!(one.vote(vote(3, next)).0.vote_granted, "it votes in the next epoch");
}

/// Nothing on its disk tells it from a new observer.
#[test]
fn dynamic_voter_that_kept_only_its_directory_id_recovers() {
    use quorate_protocol::batch::encode_control_batch;
    use quorate_protocol::control::{ControlRecord, Voter, VoterEndpoint};
    let voters = |ids: &[i32]| {
        let voter = |id: &i32| Voter {
            key: key(*id),
            endpoints: vec![VoterEndpoint {
                name: "CONTROLLER".into(),
                host: format!("n{id}"),
                port: 9093,
            }],
            min_kraft_version: 0,
            max_kraft_version: 1,
        };
        ControlRecord::Voters(ids.iter().map(voter).collect())
    };
    // With a high watermark of 2, it has caught up before it becomes a voter.
    for (high_watermark, recovers) in [(500, true), (2, false)] {
        let setup = Setup {
            voters: Vec::new(),
            state: None,
            log: LogSummary::default(),
            bootstrap_servers: vec![("n2".to_owned(), 9093)],
            ..Setup::default()
        };
        let (mut one, _) = setup.start();
        let (mut rpc, _) = one.follow(2, 5);
        let first = [ControlRecord::KRaftVersion(1), voters(&[2, 3])];
        for (offset, records) in [(0, &first[..]), (2, &[voters(&[1, 2, 3])])] {
            let mut response = showing(2, 5, encode_control_batch(offset, 5, 0, records));
            response.high_watermark = if offset == 0 { high_watermark } else { 500 };
            one.respond_to_fetch(rpc, response);
            let actions = one.synced();
            rpc = sent_fetch(&one.identify_leader(actions)).map_or(rpc, |it| it.0);
        }
        assert_eq!((one.raft.is_voter(), one.raft.is_recovering()), (true, recovers));
    }
}

#[test]
fn only_voter_that_followed_another_saves_that_before_its_next_epoch() {
    let mut state = epoch(5);
    (state.leader, state.recovering) = (Some(NodeId(2)), true);
    let setup =
        Setup { dynamic: true, voters: vec![NodeId(1)], state: Some(state), ..Setup::default() };
    let (one, actions) = setup.start();
    assert!(!one.raft.is_leader());
    assert!(
        actions
            .iter()
            .any(|it| matches!(it, Action::PersistElectionState(state) if state.voters_outdated))
    );
}

//! A controller that the quorum counts as a voter, but that was restarted without the setting or the disk that it needs
//! to vote.

use quorate_base::{NodeId, Now, OffsetAndEpoch, ReplicaKey, Time, Uuid};
use quorate_raft::{
    Action, Config, ElectionState, LogSummary, MissingVote, Raft, RecoveredState, Voter, VoterSet,
};

const NOW: Now = Now { time: Time::from_millis(1000), wall_ms: 1_700_000_000_000 };

fn directory(id: u128) -> Uuid {
    Uuid::from_u128(0xd000 + id)
}

/// Node 3 with a log, and with `static_voters` as its `controller.quorum.voters`.
fn start(static_voters: &[NodeId], recovered: RecoveredState) -> (Raft, Vec<Action>) {
    let mut config = Config::new(NodeId(3), directory(3), "Kb3vZ0aYTnWq1g7cQ2m5xA");
    let address = |id: &NodeId| (*id, format!("n{id}"), 9093);
    config.static_voters =
        (!static_voters.is_empty()).then(|| static_voters.iter().map(address).collect());
    config.bootstrap_servers = vec![("n1".to_owned(), 9093)];
    let mut actions = Vec::new();
    let raft = Raft::new(config, recovered, NOW, &mut actions);
    (raft, actions)
}

fn recovered(voters_in_file: &[NodeId], voters_in_log: &[NodeId]) -> RecoveredState {
    let log_end = OffsetAndEpoch { offset: 10, epoch: 4 };
    RecoveredState {
        quorum_state: Some(ElectionState {
            epoch: 4,
            leader: Some(NodeId(1)),
            voters: voters_in_file.to_vec(),
            ..Default::default()
        }),
        log: LogSummary { start: 0, end: log_end, epoch_starts: vec![(4, 0)] },
        leader_voters: match voters_in_log {
            [] => Vec::new(),
            voters => vec![(0, voters.to_vec())],
        },
        ..Default::default()
    }
}

#[test]
fn static_voter_without_setting_is_reported() {
    let not_configured =
        Some(MissingVote::NotConfigured { voters: vec![NodeId(1), NodeId(2), NodeId(3)] });
    // (controller.quorum.voters, voters in quorum-state, voters in the log's newest LeaderChange)
    type Row = (&'static [i32], &'static [i32], &'static [i32], bool);
    let rows: [Row; 7] = [
        (&[1, 2, 3], &[1, 2, 3], &[1, 2, 3], false),
        (&[], &[1, 2, 3], &[1, 2, 3], true),
        (&[], &[1, 2, 3], &[], true),
        (&[], &[], &[1, 2, 3], true),
        (&[1, 2], &[1, 2, 3], &[1, 2, 3], true),
        // The leader does not count it any more.
        (&[], &[1, 2, 3], &[1, 2], false),
        // It never was a voter.
        (&[], &[], &[], false),
    ];
    for (configured, in_file, in_log, is_missed) in rows {
        let [configured, in_file, in_log] = [configured, in_file, in_log].map(NodeId::list);
        let (raft, _) = start(&configured, recovered(&in_file, &in_log));
        let expected = not_configured.clone().filter(|_| is_missed);
        assert_eq!(raft.missing_vote(), expected, "{configured:?} {in_file:?} {in_log:?}");
        assert_eq!(raft.view().missing_vote, expected);
    }
}

/// The file must still say that this observer was a voter, or a second restart would hide it.
#[test]
fn observer_saves_known_voters() {
    // The log is ahead of the file. An observer does not vote in that epoch, so it saves nothing.
    let file = ElectionState {
        epoch: 3,
        voters: vec![NodeId(1), NodeId(2), NodeId(3)],
        ..Default::default()
    };
    let (raft, actions) =
        start(&[], RecoveredState { quorum_state: Some(file), ..recovered(&[], &[]) });
    assert_eq!(raft.epoch(), 4);
    assert!(!actions.iter().any(|it| matches!(it, Action::PersistElectionState(_))), "{actions:?}");
}

#[test]
fn voter_on_other_directory_is_reported() {
    let voter = |id: NodeId, directory_id: Uuid| Voter {
        key: ReplicaKey { id, directory_id: Some(directory_id) },
        listeners: Vec::new(),
        kraft_version_range: (0, 1),
    };
    let with = |directory_of_3: Option<Uuid>| {
        let three = directory_of_3.map(|directory| voter(NodeId(3), directory));
        let set = VoterSet::new(
            [voter(NodeId(1), directory(1)), voter(NodeId(2), directory(2))]
                .into_iter()
                .chain(three),
        );
        RecoveredState {
            voters: vec![(Some(1), set)],
            kraft_versions: vec![(Some(0), 1)],
            ..recovered(&[], &[1, 2, 3].map(NodeId))
        }
    };
    assert_eq!(start(&[], with(Some(directory(3)))).0.missing_vote(), None);
    assert_eq!(start(&[], with(None)).0.missing_vote(), None);
    assert_eq!(
        start(&[], with(Some(directory(9)))).0.missing_vote(),
        Some(MissingVote::OtherDirectory { voter: directory(9) })
    );
}

/// Its disk is new, and the leader's snapshot has no list of voters.
#[test]
fn static_voter_without_a_list_in_its_log_asks_the_leader() {
    use crate::replica::{Setup, from, sent_fetch};
    let setup = Setup {
        voters: vec![NodeId(2), NodeId(3)],
        log: LogSummary::default(),
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    let (mut rpc, _) = one.follow(2, 5);
    while one.raft.missing_vote().is_none() {
        assert!(one.ms < 10_000, "it still looks like an ordinary observer");
        one.ms += 500;
        (rpc, _) =
            sent_fetch(&one.respond_to_fetch(rpc, from(NodeId(2), 5))).expect("the next fetch");
    }
}

//! Quorate's own files are older than the log: Kafka has run since, or somebody has put them back.

use crate::files::{text, write};
use crate::support::{load_fixture, open};
use quorate_base::{CommittedMark, NodeId, OffsetAndEpoch, Prng, ReplicaKey, UnusedLog};
use quorate_storage::{
    Disk, ElectionState, MemDisk, NodeDir, QuorumStateVersion, SnapshotVoters, StorageError,
};

const QUORUM_STATE: &str = "/__cluster_metadata-0/quorum-state";
const TIME_INDEX: &str = "/__cluster_metadata-0/00000000000000000000.timeindex";

/// Quorate ran with this state until offset 1. Then Kafka wrote the rest of the log, and led epoch 2.
fn handed_back(state: ElectionState) -> MemDisk {
    let disk = load_fixture("4.3.0/controller-1");
    let (dir, of_kafka) = (open(&disk, 1).unwrap(), text(&disk, QUORUM_STATE));
    let mut mark = CommittedMark::from(OffsetAndEpoch { offset: 1, epoch: 1 });
    mark.voters = vec![ReplicaKey { id: NodeId(1), directory_id: Some(dir.directory_id) }];
    (mark.acknowledged, mark.last_recovery) = ([(NodeId(1), 1)].into(), Some(0));
    mark.vote_limits.static_voters.clone_from(&state.voters);
    mark.vote_limits.voters_outdated = state.voters_outdated;
    dir.committed_store.save(mark).unwrap();
    dir.votes.save(&ElectionState { epoch: 1, ..state }, QuorumStateVersion::V0).unwrap();
    write(&disk, QUORUM_STATE, &of_kafka);
    write(&disk, TIME_INDEX, "");
    disk
}

#[test]
fn damage_in_kafkas_records_is_no_torn_end() {
    let disk = handed_back(ElectionState::default());
    let segment =
        disk.open_write("/__cluster_metadata-0/00000000000000000000.log".as_ref()).unwrap();
    let size = segment.len().unwrap();
    segment.write_at(&[0xa5; 30], size / 2).unwrap();
    let error = open(&disk, 1).map(drop).unwrap_err();
    assert!(matches!(error, StorageError::Corrupt { .. }), "{error}");
    assert!(error.to_string().contains("Do not start Kafka on it"), "{error}");
    assert_eq!(segment.len().unwrap(), size);
}

#[test]
fn old_vote_does_not_replace_kafkas_deleted_one() {
    let disk =
        handed_back(ElectionState { voters: vec![NodeId(1), NodeId(2)], ..Default::default() });
    disk.remove(QUORUM_STATE.as_ref()).unwrap();
    for _ in 0..2 {
        let dir = open(&disk, 1).unwrap();
        assert_eq!(disk.len(TIME_INDEX.as_ref()).unwrap(), None);
        assert!(dir.election.votes_lost && dir.election.voters.is_empty(), "{:?}", dir.election);
        assert_eq!(dir.committed.unwrap().vote_limits, Default::default());
    }
}

#[test]
fn voters_are_current_after_kafka_has_led() {
    let disk = handed_back(ElectionState {
        recovering: true,
        voters_outdated: true,
        ..Default::default()
    });
    for _ in 0..2 {
        let state = open(&disk, 1).unwrap().election;
        assert!(state.recovering && !state.voters_outdated, "{state:?}");
    }
}

#[test]
fn mark_of_a_former_cluster_does_not_count() {
    let disk = handed_back(ElectionState::default());
    let of_kafka = text(&disk, QUORUM_STATE);
    let NodeDir { committed_store, votes, .. } = open(&disk, 1).unwrap();
    votes.save(&ElectionState { epoch: 70, ..Default::default() }, QuorumStateVersion::V1).unwrap();
    write(&disk, QUORUM_STATE, &of_kafka);
    write(&disk, TIME_INDEX, "");
    let store = committed_store.of_cluster("former");
    let store = store.of_replica(ReplicaKey { id: NodeId(1), directory_id: None });
    store.save(OffsetAndEpoch { offset: 9_000, epoch: 1 }).unwrap();
    let dir = open(&disk, 1).unwrap();
    assert_eq!((dir.committed.map(|it| it.end), dir.election.epoch), (dir.newest_snapshot, 2));
}

#[test]
fn old_files_do_not_hide_a_restored_snapshot() {
    let disk = handed_back(ElectionState::default());
    let snapshots = open(&disk, 1).unwrap().snapshots;
    let id = OffsetAndEpoch { offset: 1_000_000_000, epoch: 2_000 };
    let writer = snapshots.create(id, 0, 0, &SnapshotVoters::Static, &mut Prng::new(1));
    writer.unwrap().finish().unwrap();
    let is_refused = || matches!(open(&disk, 1), Err(StorageError::MixedFiles { .. }));
    assert!(is_refused());
    write(&disk, TIME_INDEX, "");
    assert!(is_refused(), "Kafka's files");
    for file in [TIME_INDEX, QUORUM_STATE] {
        disk.remove(file.as_ref()).unwrap();
    }
    assert!(is_refused(), "after a start script");
    disk.remove(&snapshots.path(id)).unwrap();
    assert_eq!(open(&disk, 1).unwrap().log_end.epoch, 2);
}

#[test]
fn dynamic_voter_gets_no_second_directory_id() {
    let disk = handed_back(ElectionState::default());
    let line = format!("directory.id={}", open(&disk, 1).unwrap().directory_id);
    write(&disk, "/meta.properties", &text(&disk, "/meta.properties").replace(&line, ""));
    let error = open(&disk, 1).unwrap_err().to_string();
    assert!(error.contains(&line), "{error}");
}

#[test]
fn log_counts_as_used_after_kafka_has_run() {
    let unused = Some(UnusedLog::Recovered { from_epoch: 1 });
    let disk = handed_back(ElectionState { unused, ..Default::default() });
    disk.remove(QUORUM_STATE.as_ref()).unwrap();
    assert_eq!(open(&disk, 1).unwrap().election.unused, None);
}

/// The operator has run the tool on a copy, and puts back only a part of its result.
#[test]
fn part_of_a_recovery_is_refused() {
    let id = OffsetAndEpoch { offset: 1_000_000_000, epoch: 20_000 };
    for unused in [UnusedLog::Recovered { from_epoch: 2 }, UnusedLog::Restored] {
        let disk = handed_back(ElectionState::default());
        let NodeDir { snapshots, votes, committed_store, .. } = open(&disk, 1).unwrap();
        let old_vote = text(&disk, "/quorate.vote");
        let writer = snapshots.create(id, 0, 0, &SnapshotVoters::Static, &mut Prng::new(1));
        writer.unwrap().finish().unwrap();
        let state = ElectionState { epoch: id.epoch, unused: Some(unused), ..Default::default() };
        votes.save(&state, QuorumStateVersion::V0).unwrap();
        let only_log = disk.fork();
        write(&only_log, "/quorate.vote", &old_vote);
        for part in [&only_log, &disk] {
            let opened = open(part, 1);
            assert!(matches!(opened, Err(StorageError::MixedFiles { .. })), "{unused:?}");
        }
        let last_recovery = (unused != UnusedLog::Restored).then_some(id.epoch);
        committed_store.save(CommittedMark { last_recovery, ..id.into() }).unwrap();
        assert_eq!(open(&disk, 1).unwrap().log_end, id);
    }
}

/// A node that had refused a leader gets a log that does not count as unused. The last case is a second recovery soon after the first.
#[test]
fn recovered_vote_needs_its_own_mark() {
    for (marked, is_refused) in [(20_000, false), (0, true), (19_999, true)] {
        let disk = handed_back(ElectionState::default());
        let NodeDir { votes, committed_store, log_end, .. } = open(&disk, 1).unwrap();
        let state =
            ElectionState { epoch: 20_000, recovered_in: Some(20_000), ..Default::default() };
        votes.save(&state, QuorumStateVersion::V0).unwrap();
        committed_store
            .save(CommittedMark { last_recovery: Some(marked), ..log_end.into() })
            .unwrap();
        let opened = open(&disk, 1).map(drop);
        assert_eq!(
            matches!(opened, Err(StorageError::MixedFiles { .. })),
            is_refused,
            "{opened:?}"
        );
    }
}

/// The operator undoes a recovery, but puts back only the log's folder. Kafka may have run on that since.
#[test]
fn log_from_before_a_recovery_needs_its_old_vote() {
    for (has_kafka_run, has_state) in [(false, true), (true, true), (false, false), (true, false)] {
        let disk = handed_back(ElectionState::default());
        let NodeDir { votes, committed_store, log_end, .. } = open(&disk, 1).unwrap();
        let old_state = text(&disk, QUORUM_STATE);
        let state =
            ElectionState { epoch: 20_000, recovered_in: Some(20_000), ..Default::default() };
        votes.save(&state, QuorumStateVersion::V0).unwrap();
        committed_store
            .save(CommittedMark { last_recovery: Some(20_000), ..log_end.into() })
            .unwrap();
        write(&disk, QUORUM_STATE, &old_state);
        if !has_state {
            disk.remove(QUORUM_STATE.as_ref()).unwrap();
        }
        if has_kafka_run {
            write(&disk, TIME_INDEX, "");
        }
        let opened = open(&disk, 1).map(drop);
        assert!(matches!(opened, Err(StorageError::LogBeforeRecovery { .. })), "{opened:?}");
        // Kafka may have worked with that log for months.
        let keeps_log =
            opened.unwrap_err().to_string().contains("delete quorate.vote and quorate.committed");
        assert_eq!(keeps_log, has_kafka_run);
        if keeps_log {
            for file in ["/quorate.vote", "/quorate.committed"] {
                disk.remove(file.as_ref()).unwrap();
            }
            assert_eq!(open(&disk, 1).unwrap().log_end, log_end);
        }
    }
}

/// A new disk has Kafka's log. That may be a copy, unless `replace-controller` has seen the voter catch up.
#[test]
fn new_disk_with_kafkas_log_votes_once_it_has_caught_up() {
    for has_caught_up in [true, false] {
        let disk = load_fixture("4.3.0/controller-1");
        let marked = disk.fork();
        let state = ElectionState { recovering: true, ..Default::default() };
        open(&marked, 1).unwrap().votes.save(&state, QuorumStateVersion::V0).unwrap();
        write(&disk, "/quorate.vote", &text(&marked, "/quorate.vote"));
        write(&disk, TIME_INDEX, "");
        if has_caught_up {
            quorate_storage::end_new_disk_for_kafka(&disk, "/".as_ref()).unwrap();
        }
        assert_eq!(open(&disk, 1).unwrap().election.recovering, !has_caught_up);
    }
}

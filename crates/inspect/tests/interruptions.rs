//! What an interrupted installation of a snapshot, or an interrupted recovery, leaves. The server's own start is the oracle.

use crate::golden::Golden;
use quorate_base::{Attempt, NodeId, OffsetAndEpoch, Prng};
use quorate_inspect::recover::{
    EndpointChange, ExecuteError, Plan, Refusal, Request, execute, plan, space_warnings,
};
use quorate_inspect::{InspectOptions, Inspection, inspect};
use quorate_protocol::batch::encode_control_batch;
use quorate_protocol::control::ControlRecord;
use quorate_storage::{
    CommittedStore, DiskSpace, ElectionState, FileDisk, NodeDir, NodeDirConfig, QuorumStateVersion,
    SnapshotVoters, Snapshots, StorageError, VoteStore, open_node_dir,
};
use std::fs;
use std::sync::Arc;

const LOG: &str = "00000000000000000000.log";
const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn three() -> [Golden; 3] {
    ["c1", "c2", "c3"].map(|it| Golden::new(&format!("4.3.0-3controllers-killed9/{it}")))
}

fn request(directories: &[Golden]) -> Request {
    let directories = directories.iter().map(|it| it.root.clone()).collect();
    Request { directories, attempt: Attempt::from_number(1_800_000_000), ..Request::default() }
}

fn look(golden: &Golden) -> Inspection {
    inspect(&InspectOptions::of(&golden.root))
}

fn start_first(golden: &Golden) -> Result<NodeDir, StorageError> {
    let (root, log) = (golden.root.clone(), Default::default());
    let config =
        NodeDirConfig { root, other_roots: vec![], node_id: ALL[0], cluster_id: None, log };
    open_node_dir(Arc::new(FileDisk), &config, &mut Prng::new(1), 0)
}

fn leader_change(offset: i64, epoch: i32, voters: &[NodeId]) -> bytes::Bytes {
    let (voters, granting_voters) = (voters.to_vec(), voters.to_vec());
    let record = ControlRecord::LeaderChange { leader_id: ALL[0], voters, granting_voters };
    encode_control_batch(offset, epoch, 1, &[record])
}

/// The log has epoch 1 up to offset 42, and one record of epoch 3.
fn with_snapshot(id: OffsetAndEpoch, mark: Option<i64>) -> Golden {
    let golden = Golden::new("4.3.0-3controllers-killed9/c1");
    let log = look(&golden).log;
    let bytes = [fs::read(golden.dir.join(LOG)).unwrap(), leader_change(42, 3, &ALL).to_vec()];
    fs::write(golden.dir.join(LOG), bytes.concat()).unwrap();
    let voters = SnapshotVoters::Dynamic { kraft_version: 1, voters: log.voters.unwrap().voters };
    let snapshots = Snapshots::new(Arc::new(FileDisk), &golden.dir);
    let mut writer = snapshots.create(id, 1, 1, &voters, &mut Prng::new(1)).unwrap();
    for (record, version) in log.image.unwrap().image.to_records() {
        writer.append(record.encode_framed(version).unwrap()).unwrap();
    }
    writer.finish().unwrap();
    let state = ElectionState { epoch: 5, ..ElectionState::default() };
    let votes = VoteStore::new(Arc::new(FileDisk), &golden.root, &golden.dir);
    votes.save(&state, QuorumStateVersion::V1).unwrap();
    if let Some(offset) = mark {
        let store = CommittedStore::new(Arc::new(FileDisk), &golden.root);
        store.save(OffsetAndEpoch { offset, epoch: 1 }).unwrap();
    }
    golden
}

#[test]
fn tools_see_the_log_that_a_start_keeps() {
    let ids = [20, 43, 60].map(|offset| [2, 3, 4].map(|epoch| OffsetAndEpoch { offset, epoch }));
    for (id, mark) in
        ids.concat().into_iter().flat_map(|id| [None, Some(10), Some(42)].map(|it| (id, it)))
    {
        let golden = [with_snapshot(id, mark)];
        let found = look(&golden[0]);
        let case = format!("{id}, mark {mark:?}: {}", found.to_text());
        let Ok(started) = start_first(&with_snapshot(id, mark)) else {
            assert!(!found.is_clean(), "{case}");
            continue;
        };
        assert_eq!(found.log_end(), started.log_end, "{case}");
        if started.recovery.restarted_at.is_some() {
            assert!(found.is_clean(), "{case}");
            let planned = plan(&request(&golden)).unwrap();
            assert!(
                matches!(planned.refusals[..], [Refusal::DataLossNotAccepted { .. }]),
                "{case}"
            );
            execute(&planned, None, "T", 1000).unwrap();
            let after = look(&golden[0]);
            assert!(after.is_clean() && after.log.start == id.offset, "{case}{}", after.to_text());
        }
    }
}

/// Makes these directories those of a static quorum with these voters.
fn make_static(golden: &[Golden], voters: &[NodeId]) {
    for it in golden {
        fs::remove_file(it.dir.join("00000000000000000000-0000000000.checkpoint")).unwrap();
        fs::write(it.dir.join(LOG), leader_change(0, 1, voters)).unwrap();
        let state = ElectionState { epoch: 1, voters: voters.to_vec(), ..ElectionState::default() };
        let votes = VoteStore::new(Arc::new(FileDisk), &it.root, &it.dir);
        votes.save(&state, QuorumStateVersion::V0).unwrap();
        CommittedStore::new(Arc::new(FileDisk), &it.root).save(look(it).log_end()).unwrap();
    }
}

/// Executes the plan until it fails to write a mark in this directory.
fn interrupt(planned: &Plan, at: &Golden) {
    let obstacle = at.root.join("quorate.committed.tmp");
    fs::create_dir(&obstacle).unwrap();
    let error = execute(planned, None, "T", 1000).unwrap_err().to_string();
    assert!(error.contains("is not finished") && error.contains("before-recover-T"), "{error}");
    fs::remove_dir(obstacle).unwrap();
}

#[test]
fn old_log_keeps_its_static_voters() {
    for deletes_quorum_state in [false, true] {
        let golden = three();
        make_static(&golden, &ALL);
        let planned = plan(&request(&golden[..1])).unwrap();
        interrupt(&planned, &golden[0]);
        let unfinished = golden[0].dir.with_added_extension("recovering");
        assert_eq!(fs::read_dir(unfinished).unwrap().count(), 0, "the disk may be full");
        if deletes_quorum_state {
            fs::remove_file(golden[0].dir.join("quorum-state")).unwrap();
        }
        assert_eq!(look(&golden[0]).vote.static_voters(), Some(&ALL[..]));
        let election = start_first(&golden[0]).unwrap().election;
        assert_eq!((election.epoch, election.voters), (planned.epoch, ALL.to_vec()));

        execute(&plan(&request(&golden[..1])).unwrap(), None, "U", 1000).unwrap();
        assert_eq!(look(&golden[0]).vote.own.unwrap().voters, [ALL[0]]);
    }
}

#[test]
fn repeated_command_names_the_voters_that_are_not_marked() {
    let golden = three();
    make_static(&golden, &[1, 2, 3, 4, 5].map(NodeId));
    let same = Request { target: Some(golden[0].root.clone()), ..request(&golden[..2]) };
    let first = plan(&same).unwrap();
    interrupt(&first, &golden[1]);

    let second = plan(&same).unwrap();
    assert!(matches!(second.refusals[..], [Refusal::MajorityAvailable { .. }]));
    assert!(second.is_freshly_recovered());
    assert_eq!(Vec::from_iter(second.unmarked_voters().iter().map(|it| it.key.id)), [ALL[1]]);

    let advised = Request { ignore_majority: true, ..same.clone() };
    execute(&plan(&advised).unwrap(), None, "U", 2000).unwrap();
    assert!(look(&golden[1]).refused_recovery.is_some());
    assert_eq!(plan(&same).unwrap().unmarked_voters().len(), 0);
}

/// One bit raises the epoch of a batch before the snapshot. That is no interrupted installation. If the next batch is damaged too,
/// nothing shows that this epoch is wrong.
#[test]
fn damaged_log_does_not_count_as_replaced() {
    for damaged_batch in [None, Some(44)] {
        let golden = with_snapshot(OffsetAndEpoch { offset: 45, epoch: 3 }, None);
        let mut bytes = fs::read(golden.dir.join(LOG)).unwrap();
        for (offset, epoch) in [(43, 67), (44, 3), (45, 3), (46, 3)] {
            bytes.extend(leader_change(offset, epoch, &ALL));
            *bytes.last_mut().unwrap() ^= u8::from(damaged_batch == Some(offset));
        }
        fs::write(golden.dir.join(LOG), bytes).unwrap();
        let log = look(&golden).log;
        assert!(log.damaged.is_some() && !log.is_replaced, "{log:?}");
    }
}

#[test]
fn snapshot_of_an_epoch_before_the_committed_one_replaces_nothing() {
    let golden = with_snapshot(OffsetAndEpoch { offset: 60, epoch: 2 }, None);
    let committed = OffsetAndEpoch { offset: 43, epoch: 3 };
    CommittedStore::new(Arc::new(FileDisk), &golden.root).save(committed).unwrap();
    let found = look(&golden);
    assert!(!found.is_clean() && found.log_end() == committed, "{}", found.to_text());
    let error = start_first(&golden).expect_err("it refuses").to_string();
    assert!(error.contains("belongs to another log"), "{error}");
}

#[test]
fn recovery_that_fails_before_its_first_change_leaves_nothing() {
    // Not even root may read this file, and a subfolder stops the new log.
    let obstacles: [fn(&Golden); 2] = [
        |it| std::os::unix::fs::symlink("/proc/sys/vm/drop_caches", it.dir.join("other")).unwrap(),
        |it| fs::create_dir(it.dir.join("other")).unwrap(),
    ];
    for obstacle in &obstacles[usize::from(cfg!(not(target_os = "linux")))..] {
        let golden = three();
        let moved = EndpointChange { id: ALL[0], name: None, host: "new".into(), port: 9093 };
        let planned = plan(&Request { endpoints: vec![moved], ..request(&golden) }).unwrap();
        let last = &planned.others().last().unwrap().directory;
        obstacle(golden.iter().find(|it| it.root == *last).unwrap());
        let error = execute(&planned, None, "T", 1000).unwrap_err();
        assert!(matches!(error, ExecuteError::Io { .. }), "{error}");
        for it in &golden {
            assert!(!it.root.with_file_name("node.before-recover-T").exists(), "{error}");
            assert!(!it.dir.with_added_extension("recovering").exists(), "{error}");
        }
    }
}

#[test]
fn preview_warns_of_a_disk_that_is_too_small() {
    let golden = three();
    let planned = plan(&request(&golden[..1])).unwrap();
    assert_eq!(space_warnings(&planned, None), [""; 0]);
    // A file with a hole takes no room, but its copy does.
    let size = DiskSpace::of(&golden[0].dir).unwrap().size_bytes;
    fs::File::create(golden[0].dir.join("large")).unwrap().set_len(size).unwrap();
    assert!(space_warnings(&planned, None)[0].contains("--backup-dir"));
}

//! The files of a running node are lost, and their copy meets an obstacle.

use crate::removed_files::{open, outcome, with_three_batches, write_own_snapshot};
use quorate_base::OffsetAndEpoch;
use quorate_storage::{
    ElectionState, METADATA_DIR, NodeDir, QuorumStateVersion, StorageError, VOTE, segment_file_name,
};
use std::fs;
use std::path::{Path, PathBuf};

/// Deletes all segments. The copy of the one at `blocked` will fail, as on a disk without room for it.
fn delete_segments(root: &Path, blocked: i64) -> PathBuf {
    let path = |offset| root.join(METADATA_DIR).join(segment_file_name(offset));
    (0..3).for_each(|it| fs::remove_file(path(it)).expect("deleted"));
    let obstacle = path(blocked).with_extension("log.tmp");
    fs::create_dir(&obstacle).expect("created");
    obstacle
}

#[test]
fn needed_segments_are_written_again_before_older_ones() {
    for (blocked, start) in [(0, 1), (1, 2)] {
        let temp = tempfile::tempdir().unwrap();
        let mut node = with_three_batches(temp.path());
        write_own_snapshot(&node, OffsetAndEpoch { offset: 2, epoch: 1 });
        node.log.check_in_place().unwrap();
        let obstacle = delete_segments(temp.path(), blocked);
        assert!(outcome(&mut node).contains("written them again"));
        drop(node);
        fs::remove_dir(obstacle).unwrap();
        let node = open(temp.path());
        assert_eq!(node.log_end.offset, 3);
        assert!(node.reader.log_start() >= start);
    }
}

#[test]
fn log_without_room_for_its_copy_is_left_to_the_memory() {
    let temp = tempfile::tempdir().unwrap();
    let mut node = with_three_batches(temp.path());
    delete_segments(temp.path(), 1);
    let error = node.log.check_in_place().unwrap_err();
    assert!(matches!(error, StorageError::FileDamaged { .. }), "{error}");
}

fn assert_unwritten(node: &mut NodeDir) {
    let error = node.log.check_in_place().expect_err("the files are gone");
    assert!(matches!(error, StorageError::FileDamaged { .. }), "{error}");
}

/// Permissions would not stop root, so a link to itself forbids the look.
#[test]
fn deletion_is_noticed_although_the_path_cannot_be_looked_at() {
    let temp = tempfile::tempdir().unwrap();
    let mut node = with_three_batches(temp.path());
    let log = temp.path().join(METADATA_DIR);
    fs::remove_dir_all(&log).unwrap();
    std::os::unix::fs::symlink(&log, &log).unwrap();
    assert_unwritten(&mut node);
}

/// Each combination of where the first attempt fails, and of what is in the directory before the second one.
#[test]
fn second_attempt_keeps_all_records_and_replaces_no_other_log() {
    let in_log = |name: &str| Some(format!("{METADATA_DIR}/{name}"));
    let others = [
        None,
        in_log(&segment_file_name(2)),
        in_log(&segment_file_name(9)),
        in_log("00000000001000000010-0000000005.checkpoint"),
        Some("meta.properties".to_owned()),
    ];
    for (blocked, has_snapshot) in [(0, false), (1, false), (2, false), (1, true), (2, true)] {
        for other in &others {
            let temp = tempfile::tempdir().unwrap();
            let mut node = with_three_batches(temp.path());
            if has_snapshot {
                let id = OffsetAndEpoch { offset: 1, epoch: 1 };
                write_own_snapshot(&node, id);
                node.log.check_in_place().unwrap();
                fs::remove_file(node.snapshots.path(id)).unwrap();
            }
            let obstacle = delete_segments(temp.path(), blocked);
            assert_unwritten(&mut node);
            assert!(node.log.retry_copy().unwrap().is_err());
            fs::remove_dir(obstacle).unwrap();
            if let Some(name) = other {
                let path = temp.path().join(name);
                fs::write(&path, "version=1\ncluster.id=d\nnode.id=1\n").unwrap();
                let refusal = node.log.prepare_replacement().unwrap_err().to_string();
                assert!(refusal.contains(name), "{refusal}");
                if name.ends_with(&segment_file_name(2)) {
                    assert!(node.log.retry_copy().unwrap().unwrap().contains(".saved"));
                    continue;
                }
                assert!(node.log.retry_copy().unwrap().is_err(), "{name}");
                fs::remove_file(path).unwrap();
            }
            node.log.prepare_replacement().unwrap();
            assert!(node.log.retry_copy().unwrap().unwrap().contains("in the same place"));
            drop(node);
            assert_eq!(open(temp.path()).log_end.offset, 3);
        }
    }
}

#[test]
fn damaged_log_that_was_moved_is_replaced_only_on_request() {
    let temp = tempfile::tempdir().unwrap();
    let root = temp.path().join("data");
    fs::create_dir(&root).unwrap();
    let mut node = with_three_batches(&root);
    fs::write(root.join(METADATA_DIR).join(segment_file_name(2)), "").unwrap();
    fs::rename(&root, temp.path().join("broken")).unwrap();
    assert_unwritten(&mut node);
    assert!(node.log.retry_copy().is_none());
    let refusal = node.log.prepare_replacement().unwrap_err().to_string();
    assert!(refusal.contains("create the empty folder") && !root.exists(), "{refusal}");
    fs::create_dir_all(root.join(METADATA_DIR)).unwrap();
    node.log.prepare_replacement().unwrap();
    assert!(root.join("meta.properties").exists());
}

#[test]
fn emptied_votes_are_written_again() {
    let temp = tempfile::tempdir().unwrap();
    let node = with_three_batches(temp.path());
    let state = ElectionState { epoch: 7, ..Default::default() };
    node.votes.save(&state, QuorumStateVersion::V0).unwrap();
    let files = [temp.path().join(VOTE), temp.path().join(METADATA_DIR).join("quorum-state")];
    let texts = files.each_ref().map(|it| fs::read(it).unwrap());
    files.iter().for_each(|it| fs::write(it, "").unwrap());
    assert!(node.votes.missing_file_check()());
    assert_eq!(node.votes.put_back().unwrap(), files);
    assert_eq!(files.map(|it| fs::read(it).unwrap()), texts);
}

/// The roll has created the file, and has failed before the log knew it.
#[test]
fn log_from_memory_replaces_the_segment_of_a_failed_roll() {
    let temp = tempfile::tempdir().unwrap();
    let mut node = with_three_batches(temp.path());
    fs::write(temp.path().join(METADATA_DIR).join(segment_file_name(3)), "").unwrap();
    let batch = |offset| quorate_protocol::batch::encode_data_batch(offset, 1, 1000, &["x"]);
    node.log.replace_damaged(0, &Vec::from_iter((0..5).map(batch))).unwrap();
    drop(node);
    assert_eq!(open(temp.path()).log_end.offset, 5);
}

/// The first attempt may fail after its rename.
#[test]
fn log_from_memory_can_be_written_twice() {
    for start in [0, 3] {
        let temp = tempfile::tempdir().unwrap();
        let mut node = with_three_batches(temp.path());
        let batch = |offset| quorate_protocol::batch::encode_data_batch(offset, 1, 1000, &["x"]);
        node.log.replace_damaged(start, &Vec::from_iter((start..5).map(batch))).unwrap();
        node.log.prepare_replacement().unwrap();
        fs::write(temp.path().join(METADATA_DIR).join(segment_file_name(start)), "other").unwrap();
        let refusal = node.log.prepare_replacement();
        assert!(matches!(refusal, Err(StorageError::OtherLogInPlace { .. })), "{refusal:?}");
    }
}

/// The old segments would return next to the one that has replaced them.
#[test]
fn failed_copy_is_not_repeated_after_a_replacement() {
    let temp = tempfile::tempdir().unwrap();
    let mut node = with_three_batches(temp.path());
    let obstacle = delete_segments(temp.path(), 1);
    assert_unwritten(&mut node);
    fs::remove_dir(obstacle).unwrap();
    let batch = |offset| quorate_protocol::batch::encode_data_batch(offset, 1, 1000, &["x"]);
    node.log.replace_damaged(0, &Vec::from_iter((0..5).map(batch))).unwrap();
    assert!(node.log.retry_copy().is_none());
    drop(node);
    assert_eq!(open(temp.path()).log_end.offset, 5);
}

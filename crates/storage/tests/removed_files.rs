//! Somebody deletes or replaces the files of a running node.

use quorate_base::{CommittedMark, NodeId, OffsetAndEpoch, Prng, ReplicaKey};
use quorate_protocol::batch::encode_data_batch;
use quorate_storage::{
    Disk, FileDisk, LogConfig, METADATA_DIR, MemDisk, MetaProperties, NodeDir, NodeDirConfig,
    Retention, SnapshotVoters, Snapshots, StorageError, clean, open_log, open_node_dir,
    segment_file_name,
};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub fn open(root: &Path) -> NodeDir {
    try_open(root).expect("opened")
}

fn try_open(root: &Path) -> Result<NodeDir, StorageError> {
    let config = NodeDirConfig {
        root: root.to_owned(),
        other_roots: Vec::new(),
        node_id: NodeId(1),
        cluster_id: None,
        // Each batch gets a segment of its own.
        log: LogConfig { segment_bytes: 1, ..LogConfig::default() },
    };
    open_node_dir(Arc::new(FileDisk), &config, &mut Prng::new(1), 0)
}

pub fn with_three_batches(root: &Path) -> NodeDir {
    let meta =
        MetaProperties { cluster_id: "c".to_owned(), node_id: NodeId(1), directory_id: None };
    meta.save(&FileDisk, root, 0).expect("formatted");
    let mut node = open(root);
    for offset in 0..3 {
        let batch = encode_data_batch(offset, 1, 1000, &[bytes::Bytes::from_static(b"x")]);
        node.log.append(&batch, 0).expect("appended");
    }
    node.log.sync().expect("synced");
    node
}

pub fn write_own_snapshot(node: &NodeDir, id: OffsetAndEpoch) {
    let writer = node.snapshots.create(id, 0, 0, &SnapshotVoters::Static, &mut Prng::new(1));
    writer.unwrap().finish().unwrap();
}

pub fn outcome(node: &mut NodeDir) -> String {
    let error = node.log.check_in_place().expect_err("the files are gone");
    assert!(matches!(node.log.sync(), Err(StorageError::Poisoned)));
    match error {
        StorageError::FilesRemoved { outcome, .. } => outcome,
        other => panic!("{other:?}"),
    }
}

#[test]
fn deleted_log_is_written_again() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut node = with_three_batches(temp.path());
    node.log.check_in_place().expect("nothing was deleted");
    fs::remove_dir_all(temp.path().join(METADATA_DIR)).expect("deleted");
    let outcome = outcome(&mut node);
    assert!(outcome.contains("written them again"), "{outcome}");
    drop(node);
    let node = open(temp.path());
    assert_eq!((node.log_end.offset, node.reader.epochs().last_epoch()), (3, Some(1)));
    assert_eq!(
        node.reader.read(2, 1).expect("readable").len(),
        node.reader.read(0, 1).expect("readable").len()
    );
}

#[test]
fn deleted_snapshot_is_written_again() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut node = with_three_batches(temp.path());
    let id = OffsetAndEpoch { offset: 2, epoch: 1 };
    let voters = SnapshotVoters::Static;
    let snapshot = node.snapshots.create(id, 1000, 1000, &voters, &mut Prng::new(2));
    snapshot.expect("created").finish().expect("written");
    // No check has seen the snapshot yet.
    assert_eq!(node.log.advance_start(2).expect("deleted"), 2);
    fs::remove_dir_all(temp.path().join(METADATA_DIR)).expect("deleted");
    outcome(&mut node);
    drop(node);
    let node = open(temp.path());
    assert_eq!((node.newest_snapshot, node.reader.log_start()), (Some(id), 2));
    assert_eq!(node.log_end.offset, 3);
}

#[test]
fn log_in_place_of_another_is_not_overwritten() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut node = with_three_batches(temp.path());
    let active = temp.path().join(METADATA_DIR).join("00000000000000000002.log");
    let records = fs::read(&active).expect("readable");
    fs::remove_file(&active).expect("deleted");
    fs::write(&active, b"another log").expect("written");
    let outcome = outcome(&mut node);
    assert!(outcome.contains("00000000000000000002.log.saved"), "{outcome}");
    assert_eq!(fs::read(&active).expect("readable"), b"another log");
    assert_eq!(fs::read(active.with_extension("log.saved")).expect("readable"), records);

    // A service manager starts the node again at once.
    drop(node);
    let refusal = try_open(temp.path()).expect_err("the saved file may be the last copy");
    assert!(matches!(refusal, StorageError::SavedFiles { .. }), "{refusal}");
    assert_eq!(refusal.exit_code(), 3);
    fs::rename(active.with_extension("log.saved"), &active).expect("renamed");
    assert_eq!(open(temp.path()).log_end.offset, 3);
}

#[test]
fn log_is_not_given_up_for_a_damaged_snapshot() {
    let temp = tempfile::tempdir().expect("a directory");
    let node = with_three_batches(temp.path());
    let stray = node.snapshots.path(OffsetAndEpoch { offset: 99_999, epoch: 1 });
    drop(node);
    fs::write(&stray, "").expect("written");
    let refusal = try_open(temp.path()).expect_err("the snapshot is empty");
    assert!(matches!(refusal, StorageError::Corrupt { .. }), "{refusal}");
    fs::remove_file(&stray).expect("deleted");
    assert_eq!(open(temp.path()).log_end.offset, 3);
}

const SNAPSHOT: OffsetAndEpoch = OffsetAndEpoch { offset: 1, epoch: 1 };

/// Three segments, and a snapshot of the first one.
fn with_snapshot(root: &Path) -> NodeDir {
    let mut node = with_three_batches(root);
    write_snapshot(&node, SNAPSHOT);
    assert!(node.log.check_in_place().expect("nothing is missing").is_empty());
    node
}

fn write_snapshot(node: &NodeDir, id: OffsetAndEpoch) {
    let snapshot =
        node.snapshots.create(id, 1000, 1000, &SnapshotVoters::Static, &mut Prng::new(2));
    snapshot.expect("created").finish().expect("written");
}

fn segment(root: &Path, base_offset: i64) -> PathBuf {
    root.join(METADATA_DIR).join(format!("{base_offset:020}.log"))
}

#[test]
fn single_deleted_files_are_put_back() {
    // Each bit is one file.
    for deleted in 1..16 {
        let temp = tempfile::tempdir().expect("a directory");
        let root = temp.path();
        let mut node = with_snapshot(root);
        let all = [
            node.snapshots.path(SNAPSHOT),
            segment(root, 0),
            segment(root, 1),
            root.join("meta.properties"),
        ];
        let all = all.into_iter().enumerate().filter(|(bit, _)| (deleted >> bit) & 1 == 1);
        let mut needed: Vec<PathBuf> = all.map(|(_, path)| path).collect();
        needed.iter().for_each(|path| fs::remove_file(path).expect("deleted"));
        // The snapshot has its records.
        needed.retain(|path| *path != segment(root, 0));
        assert_eq!(node.log.check_in_place().expect("the log still works"), needed);
        assert!(node.log.check_in_place().expect("the log still works").is_empty());
        drop(node);
        let node = open(root);
        assert_eq!((node.newest_snapshot, node.log_end.offset), (Some(SNAPSHOT), 3), "{deleted}");
    }
}

#[test]
fn files_that_the_log_gave_up_stay_away() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut node = with_snapshot(temp.path());
    write_snapshot(&node, OffsetAndEpoch { offset: 2, epoch: 1 });
    let retention = Retention { max_bytes: Some(1), max_ms: None, min_ms: None, free_bytes: None };
    let cleaned = clean(&mut node.log, &node.snapshots, retention, 3, 0).expect("cleaned");
    assert_eq!(cleaned.snapshots, [SNAPSHOT]);
    assert!(node.log.check_in_place().expect("nothing is missing").is_empty());

    // Somebody copies a snapshot of another log here, and removes it again.
    let foreign = OffsetAndEpoch { offset: 3, epoch: 7 };
    write_snapshot(&node, foreign);
    assert!(node.log.check_in_place().expect("nothing is missing").is_empty());
    fs::remove_file(node.snapshots.path(foreign)).expect("deleted");
    assert!(node.log.check_in_place().expect("nothing is missing").is_empty());

    // The snapshot of a leader may have a lower offset.
    let leaders = OffsetAndEpoch { offset: 1, epoch: 9 };
    write_snapshot(&node, leaders);
    node.log.reset_to_snapshot(leaders).expect("installed");
    assert!(node.log.check_in_place().expect("nothing is missing").is_empty());
    assert_eq!(node.snapshots.list().expect("listed"), [leaders]);
}

#[test]
fn rotated_segment_is_written_again() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut node = with_three_batches(temp.path());
    let active = segment(temp.path(), 2);
    fs::rename(&active, active.with_extension("log.1")).expect("renamed");
    fs::write(&active, b"").expect("created");
    outcome(&mut node);
    drop(node);
    assert_eq!(open(temp.path()).log_end.offset, 3);
}

#[test]
fn truncated_and_overwritten_files_are_noticed() {
    let changes: [fn(Vec<u8>) -> Vec<u8>; 3] =
        [|_| Vec::new(), |old| old[..old.len() - 1].to_vec(), |old| vec![0; old.len()]];
    for (change, index) in changes.iter().flat_map(|it| (0..4).map(move |index| (it, index))) {
        let temp = tempfile::tempdir().expect("a directory");
        let mut node = with_snapshot(temp.path());
        let path =
            if index < 3 { segment(temp.path(), index) } else { node.snapshots.path(SNAPSHOT) };
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("writable");
        fs::write(&path, change(fs::read(&path).expect("readable"))).expect("written");
        let found = node.log.check_in_place();
        assert!(
            matches!(&found, Err(StorageError::FileDamaged { file, .. }) if *file == path),
            "{found:?}"
        );
        assert!(matches!(node.log.sync(), Err(StorageError::Poisoned)));
    }
}

#[test]
fn nothing_is_appended_to_an_emptied_segment() {
    let disk: Arc<dyn Disk> = Arc::new(MemDisk::new());
    let dir = Path::new("/log");
    disk.create_dir_all(dir).expect("created");
    let (mut log, _) = open_log(&disk, dir, LogConfig::default(), None, None).expect("opened");
    let batch = |offset| encode_data_batch(offset, 1, 0, &[bytes::Bytes::from_static(b"x")]);
    log.append(&batch(0), 0).expect("appended");
    disk.create(&dir.join("00000000000000000000.log")).expect("emptied");
    assert!(matches!(log.append(&batch(1), 0), Err(StorageError::FileDamaged { .. })));
}

#[test]
fn deleted_snapshot_stays_open_while_the_disk_is_full() {
    let memory = MemDisk::new();
    let disk: Arc<dyn Disk> = Arc::new(memory.clone());
    let dir = Path::new("/log");
    disk.create_dir_all(dir).expect("created");
    let snapshots = Snapshots::new(disk.clone(), dir);
    let snapshot = snapshots.create(SNAPSHOT, 0, 0, &SnapshotVoters::Static, &mut Prng::new(1));
    snapshot.expect("created").finish().expect("written");
    let opened = open_log(&disk, dir, LogConfig::default(), Some(SNAPSHOT), None);
    let (mut log, _) = opened.expect("opened");
    log.check_in_place().expect("nothing is missing");
    disk.remove(&snapshots.path(SNAPSHOT)).expect("deleted");
    let files = disk.list(dir).expect("listed");
    memory.set_full(true);
    assert!(matches!(log.check_in_place(), Err(StorageError::FileMissing { .. })));
    assert_eq!(disk.list(dir).expect("listed"), files, "the attempt takes no space");
    memory.set_full(false);
    assert_eq!(log.check_in_place().expect("there is space"), [snapshots.path(SNAPSHOT)]);
}

/// That is the usual way to free the space of a file that is open.
#[test]
fn emptied_and_deleted_segments_count_as_damaged_if_they_are_needed() {
    for emptied in 0..3 {
        let temp = tempfile::tempdir().expect("a directory");
        let mut node = with_snapshot(temp.path());
        fs::write(segment(temp.path(), emptied), b"").expect("emptied");
        fs::remove_dir_all(temp.path().join(METADATA_DIR)).expect("deleted");
        let error = node.log.check_in_place().expect_err("the files are gone");
        assert_eq!(matches!(error, StorageError::FileDamaged { .. }), emptied > 0, "{error}");
        if emptied == 0 {
            drop(node);
            assert_eq!(open(temp.path()).log_end.offset, 3);
        }
    }
}

#[test]
fn emptied_small_files_are_written_again() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut node = with_three_batches(temp.path());
    let meta = temp.path().join("meta.properties");
    fs::write(&meta, b"").expect("emptied");
    fs::write(temp.path().join(METADATA_DIR).join("partition.metadata"), b"").expect("emptied");
    assert_eq!(node.log.check_in_place().expect("the log still works"), [meta]);
    drop(node);
    assert_eq!(open(temp.path()).log_end.offset, 3);
}

#[test]
fn snapshot_replaces_a_log_whose_old_segment_was_deleted() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut node = with_snapshot(temp.path());
    fs::remove_file(segment(temp.path(), 0)).expect("deleted");
    let leaders = OffsetAndEpoch { offset: 9, epoch: 9 };
    write_snapshot(&node, leaders);
    node.log.reset_to_snapshot(leaders).expect("installed");
    assert_eq!(node.reader.log_start(), 9);
}

/// After each of these, the controller would not come back as the same voter.
#[test]
fn changed_and_stray_files_are_found() {
    let in_log = |name: &str| format!("{METADATA_DIR}/{name}");
    for (name, text) in [
        ("meta.properties".to_owned(), "version=1\ncluster.id=c\nnode.id=1\n"),
        ("meta.properties".to_owned(), "version=1\ncluster.id=c\n"),
        (in_log("partition.metadata"), "version: 0\ntopic_id: other"),
        (in_log("00000000000000000099.log"), "x"),
        (in_log("00000000000000000099-0000000001.checkpoint"), "x"),
    ] {
        let temp = tempfile::tempdir().expect("a directory");
        let node = with_three_batches(temp.path());
        node.meta.save(&FileDisk, temp.path(), 1_000_000).expect("only its comment changes");
        assert_eq!(node.log.find_foreign_file(), None);
        fs::write(temp.path().join(&name), text).expect("written");
        let found = node.log.find_foreign_file();
        assert!(found.as_ref().is_some_and(|it| it.contains(&name)), "{name}: {found:?}");
    }
}

/// With the higher offset, this voter would be elected, and the others would take that snapshot.
#[test]
fn snapshot_of_another_cluster_is_refused() {
    let (own, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    drop(with_three_batches(own.path()));
    let meta =
        MetaProperties { cluster_id: "other".to_owned(), node_id: NodeId(1), directory_id: None };
    meta.save(&FileDisk, other.path(), 0).expect("formatted");
    let (snapshots, id) = (open(other.path()).snapshots, OffsetAndEpoch { offset: 90, epoch: 5 });
    let snapshot = snapshots.create(id, 1000, 1000, &SnapshotVoters::Static, &mut Prng::new(2));
    snapshot.expect("created").finish().expect("written");
    let copy = own.path().join(METADATA_DIR).join(quorate_storage::snapshot_file_name(id));
    fs::copy(snapshots.path(id), &copy).expect("copied");
    let error = try_open(own.path()).expect_err("refused").to_string();
    assert!(error.contains("is a snapshot of cluster other"), "{error}");
    fs::remove_file(copy).expect("removed");
    let node = open(own.path());
    assert_eq!(node.log_end.offset, 3);
    // With this name it looks like a part of the log.
    let fitting = node.snapshots.path(OffsetAndEpoch { offset: 2, epoch: 1 });
    fs::copy(snapshots.path(id), fitting).expect("copied");
    assert!(node.log.find_foreign_file().is_some_and(|it| it.contains("of cluster other")));

    let mut download = node.snapshots.receive(id, &mut Prng::new(3)).expect("begun");
    download.append(&fs::read(snapshots.path(id)).expect("read")).expect("written");
    let error = download.finish().expect_err("refused").to_string();
    assert!(error.contains("is a snapshot of cluster other"), "{error}");
    assert!(!node.snapshots.path(id).exists());
}

#[test]
fn retention_deletes_nothing_for_a_stray_snapshot() {
    let write = |snapshots: &Snapshots, id| {
        let snapshot = snapshots.create(id, 1000, 1000, &SnapshotVoters::Static, &mut Prng::new(2));
        snapshot.expect("created").finish().expect("written");
    };
    for (cluster, offset, epoch) in [("other", 3, 1), ("c", 3, 2), ("c", 90, 1)] {
        let (own, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mut node = with_three_batches(own.path());
        let last = OffsetAndEpoch { offset: 1, epoch: 1 };
        write(&node.log.snapshots(), last);
        assert_eq!(node.snapshots.cluster_of(last).as_deref(), Some("c"));
        let meta =
            MetaProperties { cluster_id: cluster.into(), node_id: NodeId(1), directory_id: None };
        meta.save(&FileDisk, other.path(), 0).expect("formatted");
        let (source, stray) = (open(other.path()).snapshots, OffsetAndEpoch { offset, epoch });
        write(&source, stray);
        fs::copy(source.path(stray), node.snapshots.path(stray)).expect("copied");
        let retention =
            Retention { max_bytes: Some(1), max_ms: None, min_ms: None, free_bytes: None };
        clean(&mut node.log, &node.snapshots, retention, i64::MAX, 0).expect("cleaned");
        assert_eq!((node.reader.log_start(), node.snapshots.path(last).exists()), (0, true));
        node.log.check_in_place().expect("in place");
        fs::remove_file(node.snapshots.path(stray)).expect("moved away");
        assert_eq!(node.log.check_in_place().expect("in place"), Vec::<PathBuf>::new());
    }
}

/// Only the log was copied to a new disk. It may lack records that the lost disk had acknowledged.
#[test]
fn log_without_vote_and_mark_has_to_catch_up() {
    let temp = tempfile::tempdir().expect("a directory");
    let end = OffsetAndEpoch { offset: 1, epoch: 1 };
    with_three_batches(temp.path()).committed_store.save(end).expect("saved");
    assert!(!open(temp.path()).election.recovering);
    fs::remove_file(temp.path().join(quorate_storage::COMMITTED)).expect("removed");
    for start in ["first", "second"] {
        assert!(open(temp.path()).election.recovering, "at the {start} start");
    }
}

/// A voter has lost all files. Its vote files are deleted again before its mark knows of the first fetched records.
#[test]
fn first_fetched_records_are_no_complete_log() {
    for has_vote in [true, false] {
        let temp = tempfile::tempdir().expect("a directory");
        let node = with_three_batches(temp.path());
        if has_vote {
            node.votes
                .save(&node.election, quorate_storage::QuorumStateVersion::V0)
                .expect("saved");
        }
        drop(node);
        assert_eq!(open(temp.path()).election.recovering, !has_vote);
    }
}

#[test]
fn failed_deletion_leaves_no_gap() {
    let home = tempfile::tempdir().expect("created");
    let mut node = with_three_batches(home.path());
    let dir = home.path().join(METADATA_DIR);
    let (first, aside) =
        (dir.join(quorate_storage::segment_file_name(0)), home.path().join("aside"));
    // A folder cannot be removed as a file.
    fs::rename(&first, &aside).and_then(|()| fs::create_dir(&first)).expect("moved");
    assert!(node.log.advance_start(1).is_err());
    fs::remove_dir(&first).and_then(|()| fs::rename(&aside, &first)).expect("moved back");
    node.log.advance_start(2).expect("the disk works again");
    assert_eq!(quorate_storage::segments_in(&FileDisk, &dir).expect("readable"), [2]);
}

#[test]
fn interrupted_copy_of_a_snapshot_replaces_nothing() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut node = with_snapshot(temp.path());
    let copy = node.snapshots.path(OffsetAndEpoch { offset: 3, epoch: 1 });
    fs::write(&copy, "").expect("written");
    node.log.check_in_place().expect("nothing is missing");
    let retention = Retention { max_bytes: Some(1), max_ms: None, min_ms: None, free_bytes: None };
    clean(&mut node.log, &node.snapshots, retention, 3, 0).expect("cleaned");
    assert!(node.log.find_foreign_file().is_some_and(|it| it.contains("may be incomplete")));
    let own = node.snapshots.path(SNAPSHOT);
    fs::remove_file(&own).expect("deleted");
    assert_eq!(node.log.check_in_place().expect("it is still open"), [own]);
    drop(node);
    fs::remove_file(copy).expect("deleted");
    assert_eq!(open(temp.path()).newest_snapshot, Some(SNAPSHOT));
}

#[test]
fn retention_counts_the_segments_that_it_deletes() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut node = with_snapshot(temp.path());
    (2..=3).for_each(|offset| write_snapshot(&node, OffsetAndEpoch { offset, epoch: 1 }));
    // There is room for two snapshots, and two of the three segments.
    let room =
        2 * node.snapshots.size_bytes(SNAPSHOT).expect("written") + node.reader.size_bytes() - 1;
    let retention =
        Retention { max_bytes: Some(room), max_ms: None, min_ms: None, free_bytes: None };
    let cleaned = clean(&mut node.log, &node.snapshots, retention, 3, 0).expect("cleaned");
    assert_eq!(cleaned.snapshots, [SNAPSHOT]);
}

/// The node crashed right after a snapshot, so its mark shows none of the later records.
#[test]
fn deleted_segments_differ_from_an_interrupted_installation() {
    for is_deleted in [true, false] {
        let temp = tempfile::tempdir().expect("a directory");
        let (mut node, dir) = (with_three_batches(temp.path()), temp.path().join(METADATA_DIR));
        let id = OffsetAndEpoch { offset: if is_deleted { 2 } else { 9 }, epoch: 1 };
        write_own_snapshot(&node, id);
        let voters = vec![ReplicaKey { id: NodeId(1), directory_id: Some(node.directory_id) }];
        node.committed_store.save(CommittedMark { voters, ..CommittedMark::default() }).unwrap();
        if is_deleted {
            (0..3).for_each(|it| fs::remove_file(dir.join(segment_file_name(it))).unwrap());
        } else {
            let obstacle = dir.join(segment_file_name(9));
            fs::create_dir(&obstacle).unwrap();
            node.log.reset_to_snapshot(id).unwrap_err();
            fs::remove_dir(obstacle).unwrap();
        }
        drop(node);
        for _ in 0..2 {
            let node = open(temp.path());
            assert_eq!((node.log_end, node.election.recovering), (id, is_deleted));
        }
    }
}

#[test]
fn saved_file_is_found_before_it_prevents_a_start() {
    let temp = tempfile::tempdir().expect("a directory");
    let node = with_three_batches(temp.path());
    fs::write(temp.path().join(METADATA_DIR).join("old.saved"), "x").unwrap();
    assert!(node.log.find_foreign_file().is_some_and(|it| it.contains("old.saved")));
}

#[test]
fn no_segment_begins_in_another_log() {
    let temp = tempfile::tempdir().expect("a directory");
    let (mut node, dir) = (with_three_batches(temp.path()), temp.path().join(METADATA_DIR));
    fs::remove_dir_all(&dir).and_then(|()| fs::create_dir(&dir)).expect("replaced");
    fs::write(segment(temp.path(), 90), "another log").expect("written");
    let batch = encode_data_batch(3, 1, 1000, &[bytes::Bytes::from_static(b"x")]);
    node.log.append(&batch, 0).expect("its last segment is still open");
    node.log.check_in_place().expect_err("it has lost its place");
    assert_eq!(quorate_storage::segments_in(&FileDisk, &dir).expect("readable"), [90]);
}

#[test]
fn failed_copy_of_a_displaced_log_still_prevents_a_start() {
    let temp = tempfile::tempdir().expect("a directory");
    let node = with_three_batches(temp.path());
    // The process has no room for the copy, or a folder is in its way.
    let first = format!("quorate.displaced.3.{}.tmp", segment_file_name(0));
    fs::create_dir(temp.path().join(first)).unwrap();
    node.log.keep_displaced().unwrap_err();
    drop(node);
    assert!(matches!(try_open(temp.path()), Err(StorageError::DisplacedLog { .. })));
}

#[test]
fn snapshot_that_is_deleted_before_the_first_check_is_written_again() {
    let temp = tempfile::tempdir().expect("a directory");
    let (mut node, id) = (with_three_batches(temp.path()), OffsetAndEpoch { offset: 2, epoch: 1 });
    write_own_snapshot(&node, id);
    let path = node.snapshots.path(id);
    let bytes = fs::read(&path).unwrap();
    fs::remove_file(&path).unwrap();
    node.log.check_in_place().unwrap();
    assert_eq!(fs::read(&path).ok(), Some(bytes));
}

#[test]
fn snapshot_without_segments_and_mark_does_not_show_the_voters() {
    let temp = tempfile::tempdir().expect("a directory");
    let (mut node, id) = (with_three_batches(temp.path()), OffsetAndEpoch { offset: 2, epoch: 1 });
    write_own_snapshot(&node, id);
    (node.election.epoch, node.election.leader_id) = (1, Some(NodeId(1)));
    node.votes.save(&node.election, quorate_storage::QuorumStateVersion::V1).unwrap();
    fs::remove_file(node.committed_store.path()).unwrap();
    let dir = temp.path().join(METADATA_DIR);
    (0..3).for_each(|it| fs::remove_file(dir.join(segment_file_name(it))).unwrap());
    drop(node);
    assert!((0..2).all(|_| open(temp.path()).election.voters_outdated));
}

#[test]
fn size_of_a_copied_snapshot_deletes_no_history() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut node = with_three_batches(temp.path());
    (1..3).for_each(|it| write_own_snapshot(&node, OffsetAndEpoch { offset: it, epoch: 1 }));
    fs::write(node.snapshots.path(OffsetAndEpoch { offset: 3, epoch: 1 }), [0; 10_000]).unwrap();
    let retention =
        Retention { max_bytes: Some(10_000), max_ms: None, min_ms: None, free_bytes: None };
    clean(&mut node.log, &node.snapshots, retention, 3, 0).expect("cleaned");
    assert_eq!(node.reader.log_start(), 0);
}

#[test]
fn vote_file_that_was_never_written_is_not_deleted() {
    let disk = crate::support::formatted_disk();
    let dir = crate::support::open_with(&disk, 1 << 20).unwrap();
    let state = quorate_storage::ElectionState { epoch: 1, ..Default::default() };
    disk.set_full(true);
    assert!(dir.votes.save(&state, quorate_storage::QuorumStateVersion::V0).is_err());
    disk.set_full(false);
    assert!(dir.votes.put_back().unwrap().is_empty());
}

//! Retention on a directory that Apache Kafka wrote, with and without readers.

use crate::log_race::HookDisk;
use crate::support::{config, load_fixture, open};
use quorate_base::{OffsetAndEpoch, Prng};
use quorate_protocol::batch::encode_data_batch;
use quorate_storage::{
    Disk, LogConfig, MemDisk, READ_GRACE_MS, Retention, SnapshotReads, SnapshotVoters, Snapshots,
    clean, clean_unless_read, open_log, open_node_dir, segments_in,
};
use std::path::Path;
use std::sync::Arc;

/// KIP-630: a snapshot that a follower is fetching is kept for another minute.
#[test]
fn retention_keeps_snapshots_with_readers() {
    let disk = load_fixture("4.3.0/controller-1");
    let mut dir = open(&disk, 1).unwrap();
    let ids = dir.snapshots.list().unwrap();
    assert!(ids.len() >= 3);
    let end = dir.log_end.offset;
    let by_size = Retention { max_bytes: Some(1), max_ms: None, min_ms: None, free_bytes: None };
    let mut reads = SnapshotReads::default();
    reads.note(ids[1], 5_000);
    let mut clean_at = |now_ms: i64| {
        let in_use = reads.in_use(now_ms);
        let cleaned =
            clean_unless_read(&mut dir.log, &dir.snapshots, by_size, end, now_ms, &in_use);
        (cleaned.unwrap().snapshots, dir.reader.log_start())
    };
    assert_eq!(clean_at(6_000), (ids[..1].to_vec(), ids[1].offset));
    assert_eq!(clean_at(5_000 + READ_GRACE_MS - 1), (vec![], ids[1].offset));
    let rest = ids[1..ids.len() - 1].to_vec();
    assert_eq!(clean_at(5_000 + READ_GRACE_MS), (rest, ids[ids.len() - 1].offset));
}

/// Otherwise, a client that reads a piece of the oldest snapshot now and then would keep the whole log indefinitely.
#[test]
fn readers_keep_old_snapshot_for_limited_time() {
    let disk = load_fixture("4.3.0/controller-1");
    let mut dir = open(&disk, 1).unwrap();
    let ids = dir.snapshots.list().unwrap();
    let end = dir.log_end.offset;
    let by_size = Retention { max_bytes: Some(1), max_ms: None, min_ms: None, free_bytes: None };
    let next = dir.snapshots.open(ids[1]).unwrap().last_contained_log_timestamp_ms();
    let mut clean_at = |now_ms: i64| {
        let in_use = [ids[0]];
        let cleaned =
            clean_unless_read(&mut dir.log, &dir.snapshots, by_size, end, now_ms, &in_use);
        cleaned.unwrap().snapshots.len()
    };
    assert_eq!([1_000, 299_000].map(|later| clean_at(next + later)), [0, 0]);
    assert_eq!(clean_at(next + 310_000), ids.len() - 1);
}

#[test]
fn retention_removes_old_snapshots_and_their_segments() {
    let disk = load_fixture("4.3.0/controller-1");
    let mut dir = open(&disk, 1).unwrap();
    let ids = dir.snapshots.list().unwrap();
    let newest = *ids.last().unwrap();
    let end = dir.log_end.offset;
    let all = Retention { max_bytes: None, max_ms: None, min_ms: None, free_bytes: None };
    let now = i64::MAX;
    let cleaned = clean(&mut dir.log, &dir.snapshots, all, end, now).unwrap();
    assert_eq!(cleaned, Default::default());
    let by_size = Retention { max_bytes: Some(1), max_ms: None, min_ms: None, free_bytes: None };
    let low = clean(&mut dir.log, &dir.snapshots, by_size, ids[2].offset, now).unwrap();
    assert_eq!(low.snapshots, ids[..2], "nothing above the high watermark is deleted");
    assert_eq!(dir.reader.log_start(), ids[2].offset);
    let by_age = Retention { max_bytes: None, max_ms: Some(1), min_ms: None, free_bytes: None };
    clean(&mut dir.log, &dir.snapshots, by_age, end, now).unwrap();
    assert_eq!(dir.snapshots.list().unwrap(), [newest]);
    assert_eq!((dir.reader.log_start(), dir.reader.log_end()), (newest.offset, end));
    drop((dir.lock, dir.log));
    assert_eq!(open(&disk, 1).unwrap().log_end.offset, end);
}

/// Before the fix, nothing was deleted any more, until the disk was full.
#[test]
fn damaged_old_snapshot_does_not_stop_retention() {
    let disk = load_fixture("4.3.0/controller-1");
    let mut dir = open(&disk, 1).unwrap();
    let ids = dir.snapshots.list().unwrap();
    let file = disk.open_write(&dir.snapshots.path(ids[1])).unwrap();
    file.write_at(&[0; 64], 0).unwrap();
    let by_age = Retention { max_bytes: None, max_ms: Some(1), min_ms: None, free_bytes: None };
    clean(&mut dir.log, &dir.snapshots, by_age, dir.log_end.offset, i64::MAX).unwrap();
    assert_eq!(dir.snapshots.list().unwrap(), ids[ids.len() - 1..]);
}

#[test]
fn recent_records_outlast_the_limit_of_the_size() {
    let mut dir = open(&load_fixture("4.3.0/controller-1"), 1).unwrap();
    let (ids, end) = (dir.snapshots.list().unwrap(), dir.log_end.offset);
    let written_ms = dir.snapshots.open(ids[1]).unwrap().last_contained_log_timestamp_ms();
    let retention =
        Retention { max_bytes: Some(1), max_ms: None, min_ms: Some(1_000), free_bytes: None };
    for (later_ms, deleted) in [(999, &[][..]), (1_000, &ids[..1])] {
        let cleaned = clean(&mut dir.log, &dir.snapshots, retention, end, written_ms + later_ms);
        assert_eq!(cleaned.unwrap().snapshots, deleted);
    }
}

/// Cleans a log with three more snapshots. The first is from the future, and the second is a second old. Exactly those from
/// `first_left` on must remain.
#[track_caller]
fn assert_cleanup_after_future_snapshot(retention: Retention, first_left: usize) {
    const NOW_MS: i64 = 4_000_000_000_000;
    let mut dir = open(&load_fixture("4.3.0/controller-1"), 1).unwrap();
    let OffsetAndEpoch { offset: first, epoch } = dir.log_end;
    let ids = [(0, 2 * NOW_MS), (1, NOW_MS - 1_000), (2, NOW_MS)].map(|(nth, at_ms)| {
        dir.log.append(&encode_data_batch(first + nth, epoch, 0, &["x"]), 0).unwrap();
        let id = OffsetAndEpoch { offset: dir.log.sync().unwrap(), epoch };
        let writer =
            dir.snapshots.create(id, at_ms, at_ms, &SnapshotVoters::Static, &mut Prng::new(1));
        writer.unwrap().finish().unwrap();
        id
    });
    clean(&mut dir.log, &dir.snapshots, retention, ids[2].offset, NOW_MS).unwrap();
    assert_eq!(dir.snapshots.list().unwrap(), ids[first_left..]);
}

#[test]
fn snapshot_from_the_future_does_not_stop_the_cleanup() {
    let retention =
        Retention { max_bytes: Some(1), max_ms: None, min_ms: Some(1_000), free_bytes: None };
    assert_cleanup_after_future_snapshot(retention, 1);
}

#[test]
fn snapshot_from_the_future_is_as_old_as_the_next_one() {
    for (max_ms, first_left) in [(999, 2), (1_000, 0)] {
        let retention =
            Retention { max_bytes: None, max_ms: Some(max_ms), min_ms: None, free_bytes: None };
        assert_cleanup_after_future_snapshot(retention, first_left);
    }
}

#[test]
fn short_age_of_segments_does_not_use_up_the_files() {
    let (disk, dir): (Arc<dyn Disk>, _) = (Arc::new(MemDisk::new()), Path::new("/log"));
    disk.create_dir_all(dir).unwrap();
    let config = LogConfig { segment_ms: 168, ..LogConfig::default() };
    let (mut log, _) = open_log(&disk, dir, config, None, None).unwrap();
    for offset in 0..300 {
        let now_ms = offset * 500;
        log.append(&encode_data_batch(offset, 1, now_ms, &["x"]), now_ms).unwrap();
    }
    assert_eq!(segments_in(disk.as_ref(), dir).unwrap().len(), 200);
}

/// The default segment is larger than this disk. A migration keeps hours of the log, and a reader keeps minutes.
#[test]
fn fast_writer_does_not_fill_the_disk() {
    const DISK_BYTES: u64 = 16 << 20;
    let value = "x".repeat(1 << 19);
    let small = Some(1 << 20);
    for (max_bytes, min_ms, is_read) in [
        (small, None, false),
        (small, Some(i64::MAX), false),
        (small, None, true),
        (None, None, false),
    ] {
        let disk = load_fixture("4.3.0/controller-1");
        let mut dir = open(&disk, 1).unwrap();
        let OffsetAndEpoch { offset: first, epoch } = dir.log_end;
        let mut used = 0;
        for offset in first..first + 40 {
            dir.log.append(&encode_data_batch(offset, epoch, 0, &[&value]), 0).unwrap();
            let id = OffsetAndEpoch { offset: dir.log.sync().unwrap(), epoch };
            let writer = dir.snapshots.create(id, 0, 0, &SnapshotVoters::Static, &mut Prng::new(1));
            writer.unwrap().finish().unwrap();
            used = dir.reader.size_bytes();
            assert!(used < DISK_BYTES * 8 / 10, "{used} bytes with {min_ms:?} and {is_read}");
            let free_bytes = Some(DISK_BYTES - used);
            let retention = Retention { max_bytes, max_ms: None, min_ms, free_bytes };
            let in_use = if is_read { dir.snapshots.list().unwrap() } else { Vec::new() };
            // The file system does not always report its space in time.
            for retention in [retention, Retention { free_bytes: None, ..retention }] {
                clean_unless_read(&mut dir.log, &dir.snapshots, retention, id.offset, 0, &in_use)
                    .unwrap();
            }
        }
        assert_eq!(
            used > DISK_BYTES * 6 / 10,
            max_bytes.is_none() || min_ms.is_some() || is_read,
            "what fits is kept"
        );
    }
}

#[test]
fn one_cleanup_makes_room_on_a_full_disk() {
    let disk = load_fixture("4.3.0/controller-1");
    let mut dir = open(&disk, 1).unwrap();
    disk.set_full(true);
    let retention = Retention { free_bytes: Some(0), max_bytes: Some(1), ..Retention::default() };
    clean(&mut dir.log, &dir.snapshots, retention, dir.log_end.offset, 0).unwrap();
    assert_eq!(dir.snapshots.list().unwrap().len(), 1);
}

#[test]
fn unreadable_snapshot_neither_stops_retention_nor_replaces_another() {
    let fixture = load_fixture("4.3.0/controller-1");
    let ids = open(&fixture, 1).unwrap().snapshots.list().unwrap();
    for (max_bytes, max_ms) in [(Some(1), None), (None, Some(1))] {
        for bad in &ids {
            let disk = fixture.fork();
            let mut dir = open(&disk, 1).unwrap();
            let failing = HookDisk::denying(&disk, dir.snapshots.path(*bad));
            let snapshots = Snapshots::new(Arc::new(failing), dir.snapshots.dir());
            let retention = Retention { max_bytes, max_ms, min_ms: None, free_bytes: None };
            clean_unless_read(
                &mut dir.log,
                &snapshots,
                retention,
                dir.log_end.offset,
                i64::MAX,
                &ids,
            )
            .unwrap();
            let last_good = ids.iter().rposition(|it| it != bad).unwrap();
            assert_eq!(snapshots.list().unwrap(), ids[last_good..], "{bad} with {retention:?}");
        }
    }
}

#[test]
fn start_passes_over_unreadable_files_that_it_does_not_need() {
    let fixture = load_fixture("4.3.0/controller-1");
    let (snapshots, end) = open(&fixture, 1).map(|it| (it.snapshots, it.log_end)).unwrap();
    let old = snapshots.list().unwrap().into_iter().rev().skip(1).map(|id| snapshots.path(id));
    for bad in old.chain([snapshots.dir().join("leader-epoch-checkpoint")]) {
        let disk = Arc::new(HookDisk::denying(&fixture.fork(), bad));
        let dir = open_node_dir(disk, &config(Path::new("/"), 1), &mut Prng::new(1), 0);
        assert_eq!(dir.unwrap().log_end, end);
    }
}

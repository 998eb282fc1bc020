//! Power cuts that leave unsynced pages on disk in any order. The log opens again, with all synced records.

use crate::support::{ROOT, formatted_disk, open_with};
use bytes::Bytes;
use quorate_base::{CommittedMark, OffsetAndEpoch, Prng};
use quorate_protocol::batch::{batches, encode_data_batch};
use quorate_storage::{Disk, MemDisk, NodeDir, SnapshotVoters, StorageError};
use std::path::{Path, PathBuf};

fn segment(base_offset: i64) -> PathBuf {
    Path::new(ROOT).join(format!("__cluster_metadata-0/{base_offset:020}.log"))
}

fn batch(offset: i64, epoch: i32, prng: &mut Prng) -> Bytes {
    let size = [10, 500, 3000, 9000][prng.below(4) as usize];
    let values: Vec<_> = (0..1 + prng.below(3))
        .map(|_| Bytes::from(vec![prng.next_u64() as u8 | 1; 1 + prng.below(size) as usize]))
        .collect();
    crate::support::as_control(encode_data_batch(offset, epoch, 1000 + offset, &values))
}

/// A node's disk, and what must be on it.
struct Life {
    disk: MemDisk,
    prng: Prng,
    epoch: i32,
    /// The log's first offset, and its batches.
    start: i64,
    written: Vec<Bytes>,
    synced_end: i64,
    committed: OffsetAndEpoch,
    snapshot_end: i64,
    /// An installed snapshot, if the log was not reset to it yet.
    installed: Option<OffsetAndEpoch>,
}

impl Life {
    /// Opens the directory and compares its content.
    fn open(&mut self) -> NodeDir {
        let dir = open_with(&self.disk, 5000 + self.prng.below(60_000))
            .expect("a power cut is not damage");
        if let Some(id) = self.installed.take() {
            assert_eq!(dir.log_end, id, "the log restarts at the installed snapshot");
            self.restart_at(id);
        }
        let reader = &dir.reader;
        let (mut offset, mut found) = (reader.log_start(), Vec::new());
        while offset < reader.log_end() {
            for batch in batches(reader.read(offset, 10_000).unwrap()) {
                let batch = batch.unwrap();
                offset = batch.header.end_offset();
                found.push(batch.bytes);
            }
        }
        assert_eq!(reader.log_start(), self.start);
        assert!(reader.log_end() >= self.synced_end, "a synced record is gone");
        assert_eq!(found[..], self.written[..found.len()], "not what was written");
        assert_eq!(dir.committed, (self.committed.offset > 0).then_some(self.committed.into()));
        if self.written.is_empty() {
            // A voter saves its epoch before its first record. Records without that count as a lost log.
            dir.votes.save(&dir.election, quorate_storage::QuorumStateVersion::V1).unwrap();
        }
        self.written = found;
        self.synced_end = dir.log.synced_end();
        dir
    }

    fn restart_at(&mut self, id: OffsetAndEpoch) {
        (self.start, self.synced_end, self.snapshot_end) = (id.offset, id.offset, id.offset);
        self.written.clear();
    }

    /// Epoch of the record before `end`, which is the end of a batch.
    fn end_at(&self, end: i64) -> Option<OffsetAndEpoch> {
        let mut ends = self.written.iter().map(|bytes| {
            let header = batches(bytes.clone()).next().unwrap().unwrap().header;
            OffsetAndEpoch { offset: header.end_offset(), epoch: header.partition_leader_epoch }
        });
        ends.rfind(|it| it.offset <= end)
    }

    fn snapshot(&mut self, dir: &NodeDir, id: OffsetAndEpoch) -> bool {
        let voters = SnapshotVoters::Static;
        let mut writer = dir.snapshots.create(id, 0, 0, &voters, &mut self.prng).unwrap();
        writer.append(Bytes::from(vec![7; self.prng.below(9000) as usize])).unwrap();
        if self.prng.chance(1, 4) {
            // The power fails in the middle, so the unfinished file remains.
            std::mem::forget(writer);
            return false;
        }
        writer.finish().unwrap();
        true
    }

    /// Makes one change. False if the process ends here.
    fn step(&mut self, dir: &mut NodeDir) -> bool {
        match self.prng.below(20) {
            0..3 => self.synced_end = dir.log.sync().unwrap(),
            3 => self.epoch += 1,
            4 => {
                let from = self.committed.offset.max(self.snapshot_end);
                let to = from + self.prng.below((dir.log.log_end() - from + 1) as u64) as i64;
                let end = dir.log.truncate_to(to).unwrap();
                self.written.retain(|b| batches(b.clone()).all(|b| b.unwrap().last_offset() < end));
                self.synced_end = dir.log.synced_end();
            }
            5 => {
                if let Some(end) = self.end_at(self.synced_end)
                    && end.offset > self.committed.offset
                {
                    dir.committed_store.save(end).unwrap();
                    self.committed = end;
                }
            }
            6 if self.committed.offset > self.snapshot_end => {
                if self.snapshot(dir, self.committed) {
                    self.snapshot_end = self.committed.offset;
                }
            }
            7 if self.prng.chance(1, 3) => {
                self.epoch += 1;
                let offset =
                    self.committed.offset.max(self.snapshot_end) + 1 + self.prng.below(20) as i64;
                let id = OffsetAndEpoch { offset, epoch: self.epoch };
                if self.snapshot(dir, id) {
                    if self.prng.chance(1, 2) {
                        self.installed = Some(id);
                        return false;
                    }
                    dir.log.reset_to_snapshot(id).unwrap();
                    self.restart_at(id);
                }
            }
            8 if self.prng.chance(1, 3) => {
                self.disk.set_failing_syncs(true);
                let failed = dir.log.sync().is_err();
                self.disk.set_failing_syncs(false);
                return !failed;
            }
            _ => {
                let bytes = batch(dir.log.log_end(), self.epoch, &mut self.prng);
                dir.log.append(&bytes, 0).unwrap();
                self.written.push(bytes);
                self.synced_end = self.synced_end.max(dir.log.synced_end());
            }
        }
        true
    }
}

#[test]
fn log_opens_after_every_power_cut() {
    for seed in 0..400 {
        println!("seed {seed}");
        let mut life = Life {
            disk: formatted_disk(),
            prng: Prng::new(seed),
            epoch: 1,
            start: 0,
            written: Vec::new(),
            synced_end: 0,
            committed: OffsetAndEpoch::default(),
            snapshot_end: 0,
            installed: None,
        };
        for _ in 0..6 {
            let mut dir = life.open();
            for _ in 0..life.prng.below(60) {
                if !life.step(&mut dir) {
                    break;
                }
            }
            drop(dir);
            match life.prng.below(4) {
                // Only the process ends: everything written can still be read.
                0 => {}
                1 => life.disk.crash(&mut life.prng),
                _ => life.disk.crash_in_any_order(&mut life.prng),
            }
        }
    }
}

/// The process was killed after it had created a segment, but before it had synced the segment's name.
#[test]
fn segment_of_killed_process_survives_power_cut() {
    for seed in 0..20 {
        let disk = formatted_disk();
        let mut dir = open_with(&disk, 1 << 30).unwrap();
        let end = dir.log.append(&batch(0, 1, &mut Prng::new(1)), 0).unwrap().end_offset;
        dir.log.close().unwrap();
        drop(dir.lock);
        disk.create(&segment(end)).unwrap();

        let mut dir = open_with(&disk, 1 << 30).unwrap();
        dir.log.append(&batch(end, 1, &mut Prng::new(2)), 0).unwrap();
        let end = dir.log.sync().unwrap();
        disk.crash(&mut Prng::new(seed));
        assert_eq!(open_with(&disk, 1 << 30).unwrap().log_end.offset, end, "seed {seed}");
    }
}

#[test]
fn damage_below_committed_mark_stops_opening() {
    let disk = formatted_disk();
    let mut prng = Prng::new(3);
    let (ends, positions) = {
        let mut dir = open_with(&disk, 1 << 30).unwrap();
        let (mut ends, mut positions) = (vec![0], vec![0]);
        for _ in 0..6 {
            let bytes = batch(dir.log.log_end(), 1, &mut prng);
            ends.push(dir.log.append(&bytes, 0).unwrap().end_offset);
            positions.push(dir.reader.size_bytes());
        }
        dir.log.sync().unwrap();
        dir.committed_store.save(OffsetAndEpoch { offset: ends[3], epoch: 1 }).unwrap();
        (ends, positions)
    };
    for broken in 0..6 {
        let damaged = disk.fork();
        damaged.crash(&mut Prng::new(0));
        let file = damaged.open_write(&segment(0)).unwrap();
        let len = positions[broken + 1] - positions[broken];
        file.write_at(&vec![0; len as usize], positions[broken]).unwrap();
        let before = damaged.len(&segment(0)).unwrap();
        match open_with(&damaged, 1 << 30) {
            Err(error @ StorageError::Corrupt { .. }) => {
                assert!(broken < 3, "batch {broken}: {error}");
                assert_eq!(error.exit_code(), 3);
                assert!(error.to_string().contains("were committed"), "{error}");
                assert_eq!(damaged.len(&segment(0)).unwrap(), before, "nothing was changed");
            }
            Err(error) => panic!("batch {broken}: {error}"),
            Ok(dir) => {
                assert!(broken >= 3, "batch {broken} was committed");
                assert_eq!(dir.log_end.offset, ends[broken]);
                assert_eq!(dir.recovery.torn_tail.unwrap().end_offset, ends[broken]);
            }
        }
    }
}

/// The log was deleted, but not the mark. Records that were fetched again may be truncated like any other log end.
#[test]
fn log_opens_below_older_committed_mark() {
    let disk = formatted_disk();
    let mut prng = Prng::new(3);
    let mut dir = open_with(&disk, 1 << 20).unwrap();
    for _ in 0..2 {
        let bytes = batch(dir.log.log_end(), 2, &mut prng);
        dir.log.append(&bytes, 0).unwrap();
    }
    dir.log.sync().unwrap();
    let (store, size) = (dir.committed_store.clone(), dir.reader.size_bytes());
    drop((dir.lock, dir.log));
    let end = OffsetAndEpoch { offset: 40, epoch: 2 };
    for held in [Some(0), None] {
        store.save(CommittedMark { held, ..end.into() }).unwrap();
        let torn = disk.fork();
        torn.open_write(&segment(0)).unwrap().write_at(&[0; 5], size - 5).unwrap();
        match open_with(&torn, 1 << 20) {
            Ok(dir) => assert!(held.is_some() && dir.recovery.torn_tail.is_some()),
            Err(error) => assert!(held.is_none(), "no committed record is truncated: {error}"),
        }
    }
}

#[test]
fn foreign_snapshot_removes_no_committed_records() {
    let disk = formatted_disk();
    let mut dir = open_with(&disk, 1 << 30).unwrap();
    for _ in 0..5 {
        dir.log.append(&batch(dir.log.log_end(), 2, &mut Prng::new(1)), 0).unwrap();
    }
    let end = dir.log.sync().unwrap();
    dir.committed_store.save(OffsetAndEpoch { offset: end, epoch: 2 }).unwrap();
    let id = OffsetAndEpoch { offset: 3, epoch: 9 };
    let voters = SnapshotVoters::Static;
    let writer = dir.snapshots.create(id, 0, 0, &voters, &mut Prng::new(1)).unwrap();
    writer.finish().unwrap();
    drop(dir);
    let error = open_with(&disk, 1 << 30).unwrap_err();
    assert_eq!(error.exit_code(), 3);
    assert!(error.to_string().contains("belongs to another log"), "{error}");
    disk.remove(&segment(0).with_file_name("00000000000000000003-0000000009.checkpoint")).unwrap();
    assert_eq!(open_with(&disk, 1 << 30).unwrap().log_end.offset, end);
}

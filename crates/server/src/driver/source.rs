//! Reads the log and snapshots for responses, outside the core thread.

use super::disk::DiskThread;
use super::file_check::{as_damage, damage};
use crate::telemetry::Telemetry;
use bytes::Bytes;
use quorate_base::{Offset, OffsetAndEpoch, Time};
pub use quorate_node_io::LogSource;
use quorate_protocol::batch::{Batch, batches};
use quorate_storage::{BOOTSTRAP_SNAPSHOT_ID, LogReader, Snapshots, StorageError};
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// A replica gives up its request after so long, by default.
const SLOW_READ: Duration = Duration::from_secs(2);
/// So many slow reads, one after the other, count as a failure.
const SLOW_READS_MAX: u32 = 3;
/// A slow read is forgotten if no other one begins within this time.
const SLOW_READ_KEPT: Duration = Duration::from_secs(20);

/// The recent reads whose result came too late for its replica.
#[derive(Default)]
struct SlowReads {
    count: u32,
    last_end: Option<Time>,
}

impl SlowReads {
    /// Notes a read. Returns whether the disk is too slow for a replica to catch up.
    fn note(&mut self, began: Time, end: Time) -> bool {
        // One pause of the disk or of the process delays many reads at once.
        if end.since(began) < SLOW_READ || self.last_end.is_some_and(|it| it > began) {
            return false;
        }
        let continues =
            self.last_end.replace(end).is_some_and(|it| began.since(it) < SLOW_READ_KEPT);
        self.count = if continues { self.count + 1 } else { 1 };
        self.count >= SLOW_READS_MAX
    }
}

/// The log and snapshots of the metadata directory.
pub struct DiskSource {
    log: LogReader,
    snapshots: Snapshots,
    disk: DiskThread,
    telemetry: Arc<Telemetry>,
    slow_reads: Mutex<SlowReads>,
}

impl DiskSource {
    /// Reads concurrently with the disk thread.
    pub fn new(
        log: LogReader,
        snapshots: Snapshots,
        disk: DiskThread,
        telemetry: Arc<Telemetry>,
    ) -> DiskSource {
        DiskSource { log, snapshots, disk, telemetry, slow_reads: Mutex::default() }
    }

    /// A leader that only returned the error would keep every follower from catching up.
    fn watch<T>(&self, read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let began = self.telemetry.clock.time();
        let result = self.telemetry.reads.run(began, read);
        let end = self.telemetry.clock.time();
        if self.slow_reads.lock().unwrap_or_else(PoisonError::into_inner).note(began, end) {
            self.telemetry.has_read_failed.store(true, Relaxed);
        }
        let error = result.as_ref().err().and_then(|it| it.get_ref()?.downcast_ref());
        if let Some(damage) = error.and_then(as_damage) {
            self.disk.report_damage(damage);
        } else if result.as_ref().is_err_and(is_disk_failure) {
            self.telemetry.has_read_failed.store(true, Relaxed);
        }
        result
    }
}

/// Whether the system could not read a file that exists. Its content may be intact.
pub(super) fn is_disk_failure(error: &io::Error) -> bool {
    let Some(StorageError::Io { source, .. }) = error.get_ref().and_then(|it| it.downcast_ref())
    else {
        return false;
    };
    source.raw_os_error().is_some() && source.kind() != io::ErrorKind::NotFound
}

impl LogSource for DiskSource {
    fn read_log(&self, from: Offset, end: Offset, max_bytes: u32) -> io::Result<Bytes> {
        // This waits while the disk removes a segment.
        let before = self.watch(|| Ok(self.log.epochs()))?;
        let bytes = self.watch(|| quorate_node_io::read_log(&self.log, from, end, max_bytes))?;
        // No checksum covers the epoch. The log may have changed during the read.
        let has_epoch = |batch: &Batch| {
            let (offset, epoch) = (batch.base_offset(), batch.header.partition_leader_epoch);
            before.epoch_at(offset).is_none_or(|it| it == epoch) || self.log.epochs() != before
        };
        if batches(bytes.clone())
            .all(|it| it.is_ok_and(|batch| batch.is_valid_crc() && has_epoch(&batch)))
        {
            return Ok(bytes);
        }
        let why = format!(
            "a batch of the log after offset {from} does not match its checksum or its epoch"
        );
        let segments = self.snapshots.path(BOOTSTRAP_SNAPSHOT_ID).with_file_name("*.log");
        self.disk.report_damage(damage(segments, &why));
        Err(io::Error::other(why))
    }

    fn read_snapshot(
        &self,
        id: OffsetAndEpoch,
        position: u64,
        max_bytes: u32,
    ) -> io::Result<Option<(Bytes, u64)>> {
        self.watch(|| quorate_node_io::read_snapshot(&self.snapshots, id, position, max_bytes))
    }

    fn generation(&self) -> u64 {
        self.disk.generation()
    }
}

#[cfg(test)]
#[test]
fn only_slow_reads_in_a_row_are_a_failure() {
    let fails = |reads: [(u64, u64); 3]| {
        let (mut slow, at) = (SlowReads::default(), |it| Time::from_millis(it * 1000));
        reads.into_iter().any(|(began, end)| slow.note(at(began), at(end)))
    };
    assert!(fails([(0, 3), (4, 7), (8, 11)]));
    assert!(!fails([(0, 9), (1, 9), (2, 9)]), "one pause");
    assert!(!fails([(0, 3), (4, 7), (60, 63)]), "rare");
    assert!(!fails([(0, 1), (2, 3), (4, 5)]), "in time");
}

//! Reads the log and snapshots for responses, outside the core thread.

use super::disk::DiskThread;
use super::file_check::{as_damage, damage};
use crate::telemetry::Telemetry;
use bytes::Bytes;
use quorate_base::{Offset, OffsetAndEpoch};
pub use quorate_node_io::LogSource;
use quorate_protocol::batch::{Batch, batches};
use quorate_storage::{BOOTSTRAP_SNAPSHOT_ID, LogReader, Snapshots, StorageError};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The log and snapshots of the metadata directory.
pub struct DiskSource {
    log: LogReader,
    snapshots: Snapshots,
    disk: DiskThread,
    telemetry: Arc<Telemetry>,
}

impl DiskSource {
    /// Reads concurrently with the disk thread.
    pub fn new(
        log: LogReader,
        snapshots: Snapshots,
        disk: DiskThread,
        telemetry: Arc<Telemetry>,
    ) -> DiskSource {
        DiskSource { log, snapshots, disk, telemetry }
    }

    /// A leader that only returned the error would keep every follower from catching up.
    fn watch<T>(&self, read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let result = self.telemetry.reads.run(self.telemetry.clock.time(), read);
        let error = result.as_ref().err().and_then(|it| it.get_ref()?.downcast_ref());
        if let Some(damage) = error.and_then(as_damage) {
            self.disk.report_damage(damage);
        } else if let Some(StorageError::Io { source, .. }) = error
            && source.raw_os_error().is_some()
            && source.kind() != io::ErrorKind::NotFound
        {
            self.telemetry.has_read_failed.store(true, Relaxed);
        }
        result
    }
}

impl LogSource for DiskSource {
    fn read_log(&self, from: Offset, end: Offset, max_bytes: u32) -> io::Result<Bytes> {
        let before = self.log.epochs();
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

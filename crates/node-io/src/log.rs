//! The disk thread's jobs: appending to the log, truncating it, and deleting old segments.

use bytes::Bytes;
use quorate_base::{Offset, OffsetAndEpoch};
use quorate_node::{Event, LogAppend};
use quorate_storage::{
    CleanupResult, LogWriter, Retention, Snapshots, StorageError, clean_unless_read,
};

/// Appends a batch and returns the new end of the log. Not durable before [`sync`].
pub fn append(log: &mut LogWriter, batch: &LogAppend) -> Result<OffsetAndEpoch, StorageError> {
    let bytes: &Bytes = &batch.bytes;
    let appended = log.append(bytes, batch.append_time_ms)?;
    assert_eq!(
        (appended.base_offset, appended.end_offset),
        (batch.base_offset, batch.end_offset),
        "the node and the log agree on offsets"
    );
    Ok(OffsetAndEpoch { offset: batch.end_offset, epoch: batch.epoch })
}

/// Syncs all appended batches, up to `written`, and returns the event for the node.
pub fn sync(log: &mut LogWriter, written: OffsetAndEpoch) -> Result<Event, StorageError> {
    let synced = log.sync()?;
    assert_eq!(synced, written.offset, "a sync covers all appended records");
    Ok(Event::Persisted { end: written })
}

/// Truncates the log durably at the point where it diverges from the leader's. If that point is inside a batch, one of
/// the logs is damaged, and this one cannot follow the leader's.
///
/// It refuses to empty the log unless the last committed mark was saved. The next start would take that log for deleted.
pub fn truncate(
    log: &mut LogWriter,
    to: OffsetAndEpoch,
    is_mark_saved: bool,
) -> Result<(), StorageError> {
    if to.offset == 0 && !is_mark_saved {
        let why = "the leader lacks all records of this log, but quorate.committed cannot be written. The log is unchanged. Check \
                   this disk and its free space, and start this node again";
        return Err(StorageError::Invalid(why.to_owned()));
    }
    let end = log.truncate_to(to.offset)?;
    if end == to.offset {
        return Ok(());
    }
    let why = format!(
        "the leader's log diverges from this one at offset {}, inside a batch: this log was truncated at {end}, and \
         one of the two is damaged",
        to.offset
    );
    Err(StorageError::Invalid(why))
}

/// The result of retention.
#[derive(Debug, Default)]
pub struct RetentionResult {
    /// The new start of the log, if it has moved.
    pub start: Option<Offset>,
    /// What was deleted.
    pub cleaned: CleanupResult,
    /// Why some of it could not be deleted. Earlier deletions still count: if the node did not know the new start of
    /// its log, it would respond to fetches below it without records, indefinitely.
    pub failure: Option<StorageError>,
}

impl RetentionResult {
    /// The events for the node.
    pub fn into_events(self) -> Vec<Event> {
        let ids = self.cleaned.snapshots;
        let deleted = (!ids.is_empty()).then_some(Event::SnapshotsDeleted { ids });
        let moved = self.start.map(|start| Event::LogStartMoved { start });
        moved.into_iter().chain(deleted).collect()
    }
}

/// Deletes the snapshots and segments that are older than retention allows, except for snapshots `in_use`. `now_ms` is
/// wall time.
pub fn apply_retention(
    log: &mut LogWriter,
    snapshots: &Snapshots,
    retention: Retention,
    now_ms: i64,
    in_use: &[OffsetAndEpoch],
) -> RetentionResult {
    let reader = log.reader();
    let before = reader.log_start();
    // All snapshots here contain committed records only, so the high watermark is no limit.
    let result = clean_unless_read(log, snapshots, retention, Offset::MAX, now_ms, in_use);
    let (cleaned, failure) = match result {
        Ok(cleaned) => (cleaned, None),
        Err(error) => (CleanupResult::default(), Some(error)),
    };
    let start = reader.log_start();
    RetentionResult { start: (start > before).then_some(start), cleaned, failure }
}

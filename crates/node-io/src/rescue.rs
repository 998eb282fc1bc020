//! Writes a node's snapshot and log again from its memory, after another program has damaged the files.

use crate::recover::READ_BYTES;
use crate::snapshots::SnapshotManager;
use bytes::Bytes;
use quorate_base::{Offset, Prng};
use quorate_node::MemoryCopy;
use quorate_protocol::batch::batches;
use quorate_storage::{LogReader, LogWriter, Snapshots, StorageError};
use std::ops::Range;
use std::path::PathBuf;

/// Replaces the log by a snapshot of the applied records, and a segment with all later ones. Those may not be committed,
/// but the node may have acknowledged them. Call it after the node's last step. `now_ms` is wall time.
pub fn rescue(log: &mut LogWriter, copy: &MemoryCopy, now_ms: i64) -> Result<(), StorageError> {
    log.prepare_replacement()?;
    let applied = copy.snapshot.id.offset;
    if applied > 0 {
        write_snapshot(log.snapshots(), copy, now_ms)?;
    }
    log.replace_damaged(applied, &after_snapshot(log, copy)?)
}

/// Keeps the records outside the log's folder, after a [`StorageError::OtherLogInPlace`]. They come from the open files, or from memory if
/// those were overwritten. Returns a pattern for the names of the copies.
pub fn keep_displaced(
    log: &LogWriter,
    copy: Option<&MemoryCopy>,
    now_ms: i64,
) -> Result<PathBuf, StorageError> {
    match (log.keep_displaced(), copy) {
        (Err(StorageError::FileDamaged { .. }), Some(copy)) => {
            let write = |snapshots| write_snapshot(snapshots, copy, now_ms);
            log.keep_displaced_from_memory(copy.snapshot.id, &after_snapshot(log, copy)?, write)
        }
        (kept, _) => kept,
    }
}

fn write_snapshot(to: Snapshots, copy: &MemoryCopy, now_ms: i64) -> Result<(), StorageError> {
    // The random number is only for the name of the temporary file.
    let prng = Prng::new(now_ms.cast_unsigned());
    SnapshotManager::new(to, prng, now_ms).try_write(&copy.snapshot, now_ms).map(drop)
}

fn after_snapshot(log: &LogWriter, copy: &MemoryCopy) -> Result<Vec<Bytes>, StorageError> {
    let mut rest = read_checked(&log.reader(), copy.snapshot.id.offset..copy.start)?;
    rest.extend_from_slice(&copy.batches);
    Ok(rest)
}

/// Reads batches that are only on the disk. The damage may be elsewhere.
fn read_checked(log: &LogReader, offsets: Range<Offset>) -> Result<Vec<Bytes>, StorageError> {
    let (mut found, mut from) = (Vec::new(), offsets.start);
    while from < offsets.end {
        let bytes = log.read_until(from, offsets.end, READ_BYTES).unwrap_or_default();
        let before = from;
        for batch in batches(bytes).map_while(Result::ok) {
            if batch.base_offset() == from && batch.is_valid_crc() {
                from = batch.header.end_offset();
                found.push(batch.bytes);
            }
        }
        if from == before {
            let end = offsets.end;
            let why =
                format!("the records from offset {from} to {end} were only in the damaged file");
            return Err(StorageError::Invalid(why));
        }
    }
    Ok(found)
}

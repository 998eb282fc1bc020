//! Writes a node's snapshot and log again from its memory, after another program has damaged the files.

use crate::recover::READ_BYTES;
use crate::snapshots::SnapshotManager;
use bytes::Bytes;
use quorate_base::{Offset, Prng};
use quorate_node::MemoryCopy;
use quorate_protocol::batch::batches;
use quorate_storage::{LogReader, LogWriter, StorageError};
use std::ops::Range;

/// Replaces the log by a snapshot of the applied records, and a segment with all later ones. Those may not be committed,
/// but the node may have acknowledged them. Call it after the node's last step. `now_ms` is wall time.
pub fn rescue(log: &mut LogWriter, copy: &MemoryCopy, now_ms: i64) -> Result<(), StorageError> {
    log.prepare_replacement()?;
    let applied = copy.snapshot.id.offset;
    if applied > 0 {
        // The random number is only for the name of the temporary file.
        let prng = Prng::new(now_ms.cast_unsigned());
        SnapshotManager::new(log.snapshots(), prng, now_ms).try_write(&copy.snapshot, now_ms)?;
    }
    let mut rest = read_checked(&log.reader(), applied..copy.start)?;
    rest.extend_from_slice(&copy.batches);
    log.replace_damaged(applied, &rest)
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

//! Continues a log after damage that a later snapshot covers.
//!
//! A node does not start on such a log. But the snapshot and the batches after it have every record, so a recovery must keep both.

use crate::files::{BatchReader, Next};
use crate::finding::Kind;
use crate::inspection::Inspection;
use crate::log::{self, LogState};
use bytes::Bytes;
use quorate_base::{Offset, OffsetAndEpoch};
use quorate_storage::{find_whole_batch, read_pages};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// No checksum covers an offset, so some earlier batches may claim a higher one.
const CANDIDATES_MAX: usize = 16;

/// Where the log continues after its newest snapshot.
pub(crate) struct Rest {
    pub snapshot: OffsetAndEpoch,
    /// An index into the segments of the log, and the position in that segment.
    segment: usize,
    position: u64,
}

/// The batch that follows the newest snapshot, if damage has stopped the reading before it.
pub(crate) fn find(log: &LogState) -> Option<Rest> {
    log.damaged.as_ref()?;
    let snapshot = log.snapshots.iter().find(|it| it.is_whole && it.id == log.end)?.id;
    let segment = log.segments.iter().rposition(|it| it.base_offset <= snapshot.offset)?;
    let file = &log.segments[segment];
    let position = match file.base_offset == snapshot.offset {
        true => 0,
        false => {
            let file = File::open(&file.path).ok()?;
            let read = |part: &mut [u8], at| file.read_exact_at(part, at);
            find_around_errors(file.metadata().ok()?.len(), snapshot.offset, read)?
        }
    };
    let Next::Batch(batch) = BatchReader::open_at(&file.path, position).ok()?.next() else {
        return None;
    };
    // A lower epoch belongs to a log that the snapshot has replaced.
    let follows = batch.base_offset() == snapshot.offset
        && batch.header.partition_leader_epoch >= snapshot.epoch;
    follows.then_some(Rest { snapshot, segment, position })
}

/// The position of the batch with this offset, unless it is the first of its file. A page that cannot be read counts as zeros.
fn find_around_errors(
    size: u64,
    offset: Offset,
    read: impl Fn(&mut [u8], u64) -> io::Result<()>,
) -> Option<u64> {
    let read =
        |at: u64, length: u64| io::Result::Ok(Bytes::from(read_pages(at..at + length, &read)));
    let after = |at: &u64| find_whole_batch(at + 1..size, offset, &read).ok()?;
    let is_exact = |at: &u64| read(*at, 8).is_ok_and(|it| it[..] == offset.to_be_bytes());
    std::iter::successors(after(&0), after).take(CANDIDATES_MAX).find(is_exact)
}

/// Replaces the inspected log by the newest snapshot and the log after it, if there is damage before them. The log still counts as
/// damaged.
pub(crate) fn continue_log(found: &mut Inspection) {
    let Some(rest) = find(&found.log) else { return };
    let old = std::mem::take(&mut found.log);
    let segments = old.segments[rest.segment..].iter();
    let mut segments: Vec<_> = segments.map(|it| (it.base_offset, it.path.clone())).collect();
    segments[0].0 = rest.snapshot.offset;
    let snapshots: Vec<_> = old.snapshots.iter().map(|it| (it.id, it.path.clone())).collect();
    let mut findings = Vec::new();
    let new = log::scan(&segments, rest.position, &snapshots, None, found.committed, &mut findings);
    found.findings.retain(|it| match it.kind {
        Kind::EndsBelowCommitted { committed, .. } => new.end.offset < committed.offset,
        // The second reading has its own findings about the end of the log.
        Kind::Unreachable { .. } | Kind::OpenTransaction { .. } => false,
        _ => true,
    });
    findings.retain(|it| !found.findings.contains(it));
    found.findings.extend(findings);
    found.log = LogState { damaged: old.damaged, leader: new.leader.clone().or(old.leader), ..new };
}

#[cfg(test)]
#[test]
fn bad_sector_hides_no_later_batch() {
    let batch = quorate_protocol::batch::encode_data_batch(7, 1, 0, &[vec![1; 5_000]]);
    let mut flipped = batch.to_vec();
    flipped[3] ^= 1;
    let file = [&[0; 8192], &flipped[..], &batch[..]].concat();
    let read = |part: &mut [u8], at: u64| {
        let range = at as usize..at as usize + part.len();
        if range.start < 8192 && range.end > 4096 {
            return Err(io::Error::other("bad sector"));
        }
        part.copy_from_slice(&file[range]);
        Ok(())
    };
    assert_eq!(find_around_errors(file.len() as u64, 7, read), Some(8192 + batch.len() as u64));
}

//! Continues a log after damage that a later snapshot covers.
//!
//! A node does not start on such a log. But the snapshot and the batches after it have every record, so a recovery must keep both.

use crate::files::{BatchReader, Next};
use crate::finding::Kind;
use crate::inspection::Inspection;
use crate::log::{self, LogState};
use quorate_base::OffsetAndEpoch;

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
        false => BatchReader::open(&file.path).ok()?.find_batch_behind(snapshot.offset).ok()??,
    };
    let Next::Batch(batch) = BatchReader::open_at(&file.path, position).ok()?.next() else {
        return None;
    };
    // A lower epoch belongs to a log that the snapshot has replaced.
    let follows = batch.base_offset() == snapshot.offset
        && batch.header.partition_leader_epoch >= snapshot.epoch;
    follows.then_some(Rest { snapshot, segment, position })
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

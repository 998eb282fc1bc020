//! A node that has ended during the installation of a leader's snapshot still has its old log. The end of that log may never have been
//! committed. The next start gives it up, so an inspection must not count it either.

use crate::finding::{Finding, Kind, Location};
use crate::log_state::{ImageAt, LogState};
use crate::snapshots::{self, SnapshotState};
use crate::voters::VotersAt;
use quorate_base::{Offset, OffsetAndEpoch};
use quorate_storage::{SnapshotFit, snapshot_fit};

/// Changes `log` to what the next start leaves of it, if the newest snapshot contradicts the log and replaces it.
pub(crate) fn apply(
    log: &mut LogState,
    stop_at: Option<Offset>,
    committed: Option<OffsetAndEpoch>,
    findings: &mut Vec<Finding>,
) {
    let Some((snapshot, log_end)) = replacing_snapshot(log, committed) else { return };
    let SnapshotState { id, path, kraft_version, voters, .. } = snapshot;
    if stop_at.is_none_or(|stop| id.offset <= stop) {
        let (_, image) = snapshots::scan(&path, id, &mut Vec::new());
        log.image = image.map(|image| ImageAt { image, at: id, base: id, records: 0 });
    }
    findings.retain(|it| match it.kind {
        Kind::SnapshotOtherHistory { .. } | Kind::SnapshotAheadOfLog { .. } => {
            it.place.path != path
        }
        Kind::OpenTransaction { .. } => false,
        _ => true,
    });
    let kind = Kind::SnapshotAheadOfLog { snapshot: id, log_end };
    findings.push(Finding { place: Location::of(&path).offset(id.offset), kind });
    for it in &mut log.segments {
        (it.whole_bytes, it.batches, it.end_offset) = (0, 0, it.base_offset);
    }
    *log = LogState {
        segments: std::mem::take(&mut log.segments),
        snapshots: std::mem::take(&mut log.snapshots),
        start: id.offset,
        end: id,
        kraft_version: kraft_version.unwrap_or(0),
        voters: voters.map(|voters| VotersAt { offset: None, voters }),
        image: log.image.take(),
        is_replaced: true,
        ..LogState::default()
    };
}

/// That snapshot, and the end of the batches that it replaces.
fn replacing_snapshot(
    log: &LogState,
    committed: Option<OffsetAndEpoch>,
) -> Option<(SnapshotState, OffsetAndEpoch)> {
    let newest = log.snapshots.last().filter(|it| it.is_whole && it.id.offset >= log.start)?;
    let offset = log.segments.iter().rfind(|it| it.batches > 0)?.end_offset;
    let end = OffsetAndEpoch { offset, epoch: log.epochs.last()?.epoch };
    let (id, mark) = (newest.id, committed.map(|it| it.offset));
    // Otherwise the snapshot may continue the log, and the batches still show which quorum this is.
    let contradicts = id.offset <= end.offset || id.epoch < end.epoch;
    // Committed records may follow the damage, and the damage may be in the last epoch.
    let is_unknown = log.damaged.is_some();
    let fit = snapshot_fit(id, log.start..end.offset, &log.epochs, mark);
    (fit == SnapshotFit::ReplacesLog && contradicts && !is_unknown).then(|| (newest.clone(), end))
}

//! Reports what each batch in the log of a node's directory changed.

use crate::auxiliary_files;
use crate::compare::CompareError;
use crate::files::{self, BatchReader, Next};
use crate::snapshots;
use quorate_base::{Offset, OffsetAndEpoch};
use quorate_metadata::{LogEvent, LogReplay};
use quorate_storage::METADATA_DIR;
use std::path::{Path, PathBuf};

/// The end of the log in a node's directory, according to its last readable batch or its newest snapshot. `None` if no log can be read.
pub fn log_end(dir: &Path) -> Option<OffsetAndEpoch> {
    let mut findings = Vec::new();
    let dir = metadata_dir(dir);
    let sorted = auxiliary_files::sort(&dir, &files::list(&dir).ok()?, &mut findings);
    let end = sorted.segments.iter().rev().find_map(|(_, path)| segment_end(path));
    end.or(newest_snapshot(&sorted.snapshots))
}

fn segment_end(path: &Path) -> Option<OffsetAndEpoch> {
    let (mut reader, mut end) = (BatchReader::open(path).ok()?, None);
    while let Next::Batch(batch) = reader.next() {
        let (offset, epoch) = (batch.header.end_offset(), batch.header.partition_leader_epoch);
        end = Some(OffsetAndEpoch { offset, epoch });
    }
    end
}

fn newest_snapshot(all: &[(OffsetAndEpoch, PathBuf)]) -> Option<OffsetAndEpoch> {
    all.iter().map(|(id, _)| *id).filter(|id| id.offset > 0).max()
}

fn metadata_dir(dir: &Path) -> PathBuf {
    match dir.file_name() {
        Some(name) if name == METADATA_DIR => dir.to_owned(),
        _ => dir.join(METADATA_DIR),
    }
}

/// Reports the log of a node's directory, which may be in use. Starts at the first record or at the oldest usable
/// snapshot. If a gap or an incomplete batch ends the log early, returns the reason.
pub fn read_directory(
    dir: &Path,
    report: &mut dyn FnMut(LogEvent),
) -> Result<Option<String>, CompareError> {
    let unusable = |why: String| CompareError::Unusable { name: dir.display().to_string(), why };
    let metadata = metadata_dir(dir);
    let entries = files::list(&metadata).map_err(|error| unusable(error.to_string()))?;
    let mut findings = Vec::new();
    let sorted = auxiliary_files::sort(&metadata, &entries, &mut findings);
    let start = sorted.segments.first().map(|(base, _)| *base);
    // A directory that was just restored has only a snapshot.
    let start = start.or(newest_snapshot(&sorted.snapshots).map(|it| it.offset));
    let start = start.ok_or_else(|| unusable("it has no log".to_owned()))?;
    let mut replay = LogReplay::default();
    if start > 0 {
        let found = sorted.snapshots.iter().find_map(|(id, path)| {
            if id.offset < start {
                return None;
            }
            let (state, image) = snapshots::scan(path, *id, &mut findings);
            Some((*id, state.last_contained_log_timestamp_ms, image?))
        });
        let (id, time_ms, image) =
            found.ok_or_else(|| unusable("it has no snapshot for its log".to_owned()))?;
        replay = LogReplay::starting_at(id, image.clone());
        report(LogEvent::snapshot(id, time_ms.unwrap_or(0), image));
    }
    let mut events = Vec::new();
    for (_, path) in &sorted.segments {
        let mut reader = BatchReader::open(path).map_err(|error| unusable(error.to_string()))?;
        loop {
            let broken = match reader.next() {
                Next::Batch(batch) => {
                    let (due, found) = (replay.applied().offset, batch.base_offset());
                    if found > due {
                        let file = path.display();
                        return Ok(Some(format!(
                            "offsets {due} to {found} are missing before {file}"
                        )));
                    }
                    let applied = replay.apply(&batch, Offset::MAX, Some(&mut events));
                    events.drain(..).for_each(&mut *report);
                    applied.map_err(|error| unusable(error.to_string()))?;
                    continue;
                }
                Next::End => break,
                Next::Broken { cause, .. } => cause.to_string(),
                Next::Huge(bytes) => format!("it claims {bytes} bytes"),
                Next::Io(error) => error.to_string(),
            };
            let (at, file) = (reader.position, path.display());
            return Ok(Some(format!("the batch at byte {at} of {file} is not whole: {broken}")));
        }
    }
    Ok(None)
}

//! Opens the log. Every batch is read, and the log is truncated at the first broken one, unless that could remove
//! synced records.
//!
//! Unsynced pages may reach the disk in any order. After a power cut, later pages may exist while earlier ones are
//! missing or read as zeros. So a whole batch after a broken one proves nothing. The committed mark (`committed.rs`),
//! which never passes the synced end, distinguishes a crash from damage. If a log was deleted but its mark was not, the
//! mark contains how much of the log was left. Newer records may have been lost in a power cut, as at any other log
//! end.
//!
//! | finding | possible cause | reaction |
//! |---|---|---|
//! | last segment: broken after the committed mark | power cut before a sync | truncate there |
//! | last segment: broken below the committed mark | damage: committed records are gone | refuse |
//! | the same without a mark (Kafka's directory), nothing whole follows | power cut | truncate there |
//! | the same without a mark or after Kafka has run, a whole batch follows | probably damage | refuse |
//! | broken batch in an earlier segment | damage: a segment is synced before the next begins | refuse |
//! | segments with a gap between them | a file is missing | refuse |
//! | log starts above 0, no snapshot reaches its start | a file is missing | refuse |
//! | newest snapshot is not part of the log | crash while installing it | log restarts at its end |
//! | the same, but the log is committed past its end | a snapshot of another quorum | refuse |
//! | the same, but the snapshot is damaged | an interrupted copy | refuse |
//! | no segment | new directory, or the crash just above | log starts at the newest snapshot |
//! | the same, but the node has had records, and installed nothing | the files were deleted | the same, and the voter recovers |
//!
//! "Broken" includes a whole batch with the wrong offset, or an epoch that goes back or rises without a new leader. Kafka truncates at the first
//! broken batch wherever it is, and deletes all later segments.

use crate::after_kafka::has_kafka_run;
use crate::disk::{Disk, remove_if_there, replace_file};
use crate::epochs::{EpochCache, EpochStart};
use crate::error::{At, StorageError};
use crate::log::{BYTES_PER_SYNC_MAX, LogConfig, LogWriter, Shared, copy_behind_damage};
use crate::mutant::mutated;
use crate::replaced_log::{RESET_MARKER, finish_reset};
use crate::segment::{Segment, Tail, file_name, parse_file_name};
use crate::snapshot::Snapshots;
use crate::snapshot_reader::SnapshotReader;
use quorate_base::{CommittedMark, Offset, OffsetAndEpoch, Uuid};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Suffixes of temporary files that an interrupted change of Kafka or Quorate leaves behind.
const LEFTOVER_SUFFIXES: [&str; 4] = [".part", ".deleted", ".tmp", ".cleaned"];

/// Kafka's file with the id of the log's topic.
pub const PARTITION_METADATA: &str = "partition.metadata";

/// What had to be repaired when the log was opened.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogRecovery {
    /// The log was truncated at the first broken batch. No later record was committed.
    pub torn_tail: Option<TornTail>,
    /// The log ended before the newest snapshot, so it now starts at the end of that snapshot.
    pub restarted_at: Option<OffsetAndEpoch>,
    /// This start has finished the installation of a snapshot, and the files of the replaced log are kept ([`crate::replaced_prefix`]).
    pub replaced_by: Option<OffsetAndEpoch>,
    /// Why `quorate.committed` could not be read. The node starts without a mark.
    pub damaged_mark: Option<String>,
    /// All segments were deleted. They may have had records after the newest snapshot, although the mark shows none.
    pub has_lost_segments: bool,
}

/// The end of a segment that a power cut left broken.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TornTail {
    /// The segment.
    pub file: PathBuf,
    /// Where it was truncated, in bytes.
    pub position: u64,
    /// Where the log ends now.
    pub end_offset: Offset,
    /// Number of bytes removed.
    pub bytes: u64,
    /// What was wrong with them.
    pub why: String,
    /// A copy of the whole batches among them, if there were any and it could be written.
    pub copy: Option<PathBuf>,
}

/// Opens or creates the log in `dir`. `newest_snapshot` is the newest one in the same directory, and `committed` the
/// mark of [`crate::CommittedStore`], `None` if there is none.
pub fn open_log(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    config: LogConfig,
    newest_snapshot: Option<OffsetAndEpoch>,
    committed: Option<&CommittedMark>,
) -> Result<(LogWriter, LogRecovery), StorageError> {
    // A killed process may have left unsynced file names (of a new segment or vote file). Sync them, so that the data
    // that this process writes to those files cannot disappear with them.
    disk.sync_dir(dir).at("sync", dir)?;
    let base_offsets = segments_in(disk.as_ref(), dir)?;
    let mut recovery = LogRecovery::default();
    let (mut segments, mut epochs) = (Vec::new(), EpochCache::default());
    let mut due = None;
    for (i, base_offset) in base_offsets.iter().enumerate() {
        let is_last = i + 1 == base_offsets.len();
        if due.is_some_and(|due| due != *base_offset) {
            let (before, here) = (due.unwrap_or_default(), file_name(*base_offset));
            let why = format!("offsets {before} to {base_offset} are missing before {here}");
            return Err(StorageError::Inconsistent { dir: dir.to_owned(), why });
        }
        let path = dir.join(file_name(*base_offset));
        let last_epoch = epochs.last_epoch();
        let (mut segment, scan) =
            Segment::open(disk.as_ref(), path.clone(), *base_offset, last_epoch)?;
        if let Tail::Broken { why, whole_batch_at } = scan.tail {
            let (position, end_offset) = (segment.size, scan.end_offset);
            let is_mark_old = has_kafka_run(disk.as_ref(), dir)?;
            let lost = match (committed, whole_batch_at) {
                _ if !is_last => Some("later segments follow".to_owned()),
                (Some(mark), _) if end_offset < mark.held() => {
                    let held = mark.held();
                    Some(format!("the records from offset {end_offset} to {held} were committed"))
                }
                (Some(_), _) if !is_mark_old && !mutated!(ExpectsPagesInOrder) => None,
                (_, at) => at.map(|at| format!("a whole batch follows at byte {at}")),
            };
            if let Some(lost) = lost {
                let why = format!("{why}; {lost}");
                return Err(StorageError::Corrupt { file: path, position, why });
            }
            let bytes = scan.file_len - position;
            // The mark may be older than it should be. But a full disk must not prevent the start after a power cut.
            let copy = whole_batch_at
                .and_then(|at| copy_behind_damage(disk, dir, &segment, at..scan.file_len));
            segment.cut(position)?;
            recovery.torn_tail =
                Some(TornTail { file: path, position, end_offset, bytes, why, copy });
        }
        for (epoch, offset) in scan.epochs {
            epochs.note(epoch, offset);
        }
        due = Some(scan.end_offset);
        segments.push(segment);
    }
    if let Some(last) = segments.last() {
        // The last segment may be in memory only: the process that wrote it was killed before a sync, or stopped
        // because a sync failed.
        let (synced, _) = last.find(committed.map_or(0, CommittedMark::held))?;
        last.write_again(synced.max(last.size.saturating_sub(2 * BYTES_PER_SYNC_MAX as u64)))?;
    }

    if segments.is_empty() {
        let start = newest_snapshot.map_or(0, |id| id.offset);
        segments.push(Segment::create(disk.as_ref(), dir, start)?);
        disk.sync_dir(dir).at("sync", dir)?;
    }
    let log_start = segments[0].base_offset;
    let log_end = due.unwrap_or(log_start);
    if newest_snapshot.map_or(0, |id| id.offset) < log_start {
        let why = format!("the log starts at offset {log_start}, and no snapshot reaches there");
        return Err(StorageError::Inconsistent { dir: dir.to_owned(), why });
    }
    let mark = committed.map(|mark| mark.end.offset);
    let fit = newest_snapshot.map(|id| snapshot_fit(id, log_start..log_end, epochs.starts(), mark));
    let restart = newest_snapshot.filter(|_| fit == Some(SnapshotFit::ReplacesLog));
    if let (Some(id), Some(SnapshotFit::Foreign), Some(mark)) = (newest_snapshot, fit, mark) {
        let why = format!(
            "the log is committed up to offset {mark}, but the snapshot with {id} belongs to another log. Move that \
             snapshot's file to another directory"
        );
        return Err(StorageError::Inconsistent { dir: dir.to_owned(), why });
    }
    if let Some(id) = restart {
        // The log is given up for this file, so its name is not enough.
        let path = Snapshots::new(disk.clone(), dir).path(id);
        if disk.len(&path).at("look at", &path)?.is_some() {
            SnapshotReader::verify(disk.as_ref(), &path)?;
        }
    }
    let shared =
        Shared { dir: dir.to_owned(), segments, log_start, log_end, epochs, generation: 0 };
    let mut writer = LogWriter::new(disk.clone(), config, shared)?;
    if let Some(id) = restart {
        writer.reset_to_snapshot(id)?;
        recovery.restarted_at = Some(id);
    }
    Ok((writer, recovery))
}

/// What a start does with the newest snapshot and the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotFit {
    /// It keeps the log.
    KeepsLog,
    /// The installation of the snapshot was interrupted. The log starts again at its end.
    ReplacesLog,
    /// It refuses: the snapshot belongs to another log, and would remove committed records.
    Foreign,
}

/// Compares the newest snapshot with a log that has these offsets and epochs. `committed` is the offset in the mark, if there is one.
/// Tools that read a directory use this too, so that they see the same log as the next start.
pub fn snapshot_fit(
    id: OffsetAndEpoch,
    log: Range<Offset>,
    epochs: &[EpochStart],
    committed: Option<Offset>,
) -> SnapshotFit {
    let (last_epoch, log_end) = (epochs.last().map_or(0, |it| it.epoch), log.end);
    // Without a mark, it is unknown what a wrong guess would remove.
    let is_ahead = id.offset > log_end || id.epoch > last_epoch;
    let restarts = (is_ahead || committed.is_some()) && !is_part_of(id, log, epochs);
    // No snapshot of the same quorum follows a committed record of a later epoch.
    let is_older = |mark| epochs.iter().any(|it| it.start_offset < mark && it.epoch > id.epoch);
    match committed {
        _ if !restarts => SnapshotFit::KeepsLog,
        Some(mark) if mark <= log_end && (id.offset < mark || is_older(mark)) => {
            SnapshotFit::Foreign
        }
        _ => SnapshotFit::ReplacesLog,
    }
}

/// Whether the log holds the last record of the snapshot, or starts right after it. If not, a crash happened between
/// the snapshot's installation and the reset of the log.
fn is_part_of(id: OffsetAndEpoch, log: Range<Offset>, epochs: &[EpochStart]) -> bool {
    if id.offset == log.start {
        return epochs.first().is_none_or(|first| first.epoch >= id.epoch);
    }
    let last = epochs.iter().rfind(|it| it.start_offset < id.offset);
    id.offset <= log.end && last.is_some_and(|it| it.epoch == id.epoch)
}

/// Base offsets of the segments in `dir`, ascending.
pub fn segments_in(disk: &dyn Disk, dir: &Path) -> Result<Vec<Offset>, StorageError> {
    let names = disk.list(dir).at("list", dir)?;
    // The names have twenty digits, so they sort like the offsets.
    Ok(names.iter().filter_map(|name| parse_file_name(name)).collect())
}

/// Whether the installation of `snapshot` was interrupted. If it had moved all segments, this does the remaining steps. Otherwise
/// [`open_log`] begins it again. Call this before [`remove_leftovers`].
pub(crate) fn resume_reset(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    snapshot: OffsetAndEpoch,
) -> Result<bool, StorageError> {
    let marker = dir.join(RESET_MARKER);
    let was_interrupted = disk.len(&marker).at("look at", &marker)?.is_some();
    if was_interrupted && segments_in(disk.as_ref(), dir)?.is_empty() {
        finish_reset(disk, dir, snapshot)?;
    }
    Ok(was_interrupted)
}

/// Removes the temporary files of an interrupted change.
pub fn remove_leftovers(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    for name in disk.list(dir).at("list", dir)? {
        if LEFTOVER_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
            remove_if_there(disk, &dir.join(name))?;
        }
    }
    Ok(())
}

/// Removes old copies of the log whose deletion was interrupted. Other files in `root` may belong to anybody.
pub(crate) fn remove_deleted_copies(disk: &dyn Disk, root: &Path) -> Result<(), StorageError> {
    for name in disk.list(root).at("list", root)? {
        if name.starts_with("quorate.") && name.ends_with(".deleted") {
            // Nothing reads the file, so it must not prevent a start.
            let _ = disk.remove(&root.join(name));
        }
    }
    Ok(())
}

/// Writes Kafka's `partition.metadata` if it is missing or empty. Returns an error if it belongs to another topic.
pub fn ensure_partition_metadata(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    if check_partition_metadata(disk, dir)? {
        return Ok(());
    }
    let text = format!("version: 0\ntopic_id: {}", Uuid::METADATA_TOPIC);
    replace_file(disk, &dir.join(PARTITION_METADATA), text.as_bytes())
}

/// The topic id in the text of a `partition.metadata`, as it is written there.
pub fn topic_in_partition_metadata(text: &str) -> Option<&str> {
    text.lines().find_map(|line| line.strip_prefix("topic_id:")).map(str::trim)
}

/// Whether `partition.metadata` has content. Returns an error if it belongs to another topic.
pub(crate) fn check_partition_metadata(disk: &dyn Disk, dir: &Path) -> Result<bool, StorageError> {
    let path = dir.join(PARTITION_METADATA);
    let topic_id = Uuid::METADATA_TOPIC;
    let Some(text) = crate::disk::read_text(disk, &path)?.filter(|it| !it.is_empty()) else {
        return Ok(false);
    };
    let found = topic_in_partition_metadata(&text);
    if found == Some(topic_id.to_string().as_str()) {
        return Ok(true);
    }
    let why = format!(
        "it names topic id {}, not {topic_id} of the metadata log; this is another topic's \
         directory, or the file was damaged and may be removed",
        found.unwrap_or("none")
    );
    Err(StorageError::BadFile { file: path, why })
}

//! Keeps the metadata log that the snapshot of a leader replaces.
//!
//! The leader has deleted the records before its snapshot, so nothing shows that the snapshot has everything that was committed
//! here. If it was the leader of a wrong quorum, this may be the last copy. The files move to the root of the log directory, as
//! `quorate.replaced.OFFSET-EPOCH.NAME` with the id of the snapshot. Kafka looks only at the folders there.
//!
//! If the log is on another file system, the log directory may have no room for it. Then the files move to a folder inside the
//! log's own. Kafka looks only at the files there.

use crate::disk::{Disk, remove_if_there};
use crate::error::{At, StorageError};
use crate::segment::Segment;
use crate::snapshot::parse_snapshot_file_name;
use quorate_base::{Epoch, Offset, OffsetAndEpoch};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const PREFIX: &str = "quorate.replaced.";
/// The folder in `__cluster_metadata-0` for replaced logs, if that is on another file system than the log directory.
pub const REPLACED_DIR: &str = "quorate.replaced";

/// This empty file exists while a snapshot replaces the log. Only then may the folder of a node that has run have no segment.
/// Kafka ignores it.
pub const RESET_MARKER: &str = "quorate.reset.tmp";

/// Call this before the last segment is removed.
pub(crate) fn begin_reset(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    let marker = dir.join(RESET_MARKER);
    disk.create(&marker).at("create", &marker)?;
    disk.sync_dir(dir).at("sync", dir)
}

/// The steps after the last segment is gone: moves the old snapshots, and creates the first segment of the new log, durably.
pub(crate) fn finish_reset(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    by: OffsetAndEpoch,
) -> Result<Segment, StorageError> {
    keep_snapshots(disk, dir, by)?;
    let disk = disk.as_ref();
    let segment = Segment::create(disk, dir, by.offset)?;
    disk.sync_dir(dir).at("sync", dir)?;
    remove_if_there(disk, &dir.join(RESET_MARKER))?;
    disk.sync_dir(dir).at("sync", dir)?;
    Ok(segment)
}

/// The prefix of the names of the files that this snapshot replaces.
pub fn replaced_prefix(by: OffsetAndEpoch) -> String {
    format!("{PREFIX}{}-{}.", by.offset, by.epoch)
}

/// Tells an operator where the log is that this snapshot has replaced.
pub fn describe_replaced(by: OffsetAndEpoch) -> String {
    format!(
        "Its files are kept, with names that begin with {}. They are needed only if metadata is missing now: see \
         \"A snapshot replaced the log\" in docs/guide/recover.md",
        replaced_prefix(by)
    )
}

/// Moves a file of the replaced log. `dir` is the metadata log's folder, which the caller syncs.
pub(crate) fn keep_file(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    name: &str,
    by: OffsetAndEpoch,
) -> Result<(), StorageError> {
    let Some(root) = dir.parent() else { return Ok(()) };
    let (from, new_name) = (dir.join(name), replaced_prefix(by) + name);
    let mut folder = root.to_owned();
    let mut renamed = disk.rename(&from, &folder.join(&new_name));
    // The log's folder is a mount point, or a link to another disk.
    if renamed.as_ref().is_err_and(|error| error.kind() == ErrorKind::CrossesDevices) {
        folder = dir.join(REPLACED_DIR);
        disk.create_dir_all(&folder).at("create", &folder)?;
        // An earlier process may have created the folder, and ended before its sync.
        disk.sync_dir(dir).at("sync", dir)?;
        renamed = disk.rename(&from, &folder.join(&new_name));
    }
    match renamed {
        // Somebody has deleted an old segment that the log no longer needed.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        renamed => renamed.at("rename", &from)?,
    }
    disk.sync_dir(&folder).at("sync", &folder)
}

/// Moves the snapshots that belonged to the replaced log, and deletes one that was replaced before if there are more than three.
fn keep_snapshots(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    by: OffsetAndEpoch,
) -> Result<(), StorageError> {
    for name in disk.list(dir).at("list", dir)? {
        if parse_snapshot_file_name(&name).is_some_and(|id| id.offset > 0 && id != by) {
            keep_file(disk, dir, &name, by)?;
        }
    }
    let replaced = replaced_files(disk.as_ref(), dir)?;
    // After the directory was formatted again, or with a wrong quorum, this snapshot's offsets may be lower than those of
    // earlier ones.
    let this = (by.offset, by.epoch);
    let others: BTreeSet<(Offset, Epoch)> =
        replaced.iter().map(|(by, _)| *by).filter(|by| *by != this).collect();
    // An important log is replaced either by a young quorum with low offsets, or by one with high offsets. The logs that a
    // controller replaces when it catches up are in between.
    let kept = [Some(this), others.first().copied(), others.last().copied()];
    for (_, path) in replaced.iter().filter(|(by, _)| !kept.contains(&Some(*by))) {
        remove_if_there(disk.as_ref(), path)?;
    }
    Ok(())
}

/// Whether files of a log that this snapshot has replaced are kept.
pub(crate) fn has_replaced(
    disk: &dyn Disk,
    dir: &Path,
    by: OffsetAndEpoch,
) -> Result<bool, StorageError> {
    Ok(replaced_files(disk, dir)?.iter().any(|(it, _)| *it == (by.offset, by.epoch)))
}

/// A kept file, after the snapshot that has replaced it.
type ReplacedFile = ((Offset, Epoch), PathBuf);

fn replaced_files(disk: &dyn Disk, dir: &Path) -> Result<Vec<ReplacedFile>, StorageError> {
    let mut replaced = Vec::new();
    let Some(root) = dir.parent() else { return Ok(replaced) };
    for folder in [root, &dir.join(REPLACED_DIR)] {
        let names = match disk.list(folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            names => names.at("list", folder)?,
        };
        replaced.extend(names.iter().filter_map(|it| Some((replaced_by(it)?, folder.join(it)))));
    }
    Ok(replaced)
}

fn replaced_by(name: &str) -> Option<(Offset, Epoch)> {
    let (offset, epoch) = name.strip_prefix(PREFIX)?.split_once('.')?.0.split_once('-')?;
    Some((offset.parse().ok()?, epoch.parse().ok()?))
}

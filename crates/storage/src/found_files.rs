//! Makes the files durable that a process finds at its start.

use crate::bootstrap::BOOTSTRAP_CHECKPOINT;
use crate::committed::COMMITTED;
use crate::disk::{Disk, read_at, sync_parent};
use crate::error::{At, StorageError};
use crate::log::EPOCH_CHECKPOINT;
use crate::meta_properties::META_PROPERTIES;
use crate::node_dir::{COPY_MANIFEST, METADATA_DIR};
use crate::recovery::{PARTITION_METADATA, segments_in};
use crate::snapshot::Snapshots;
use crate::vote::{QUORUM_STATE, VOTE};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The size of the pieces in which a file is written again.
const PIECE_BYTES: usize = 1 << 20;

/// Syncs all files that the next start needs in this log directory. Somebody may have copied them a moment ago, and `cp` syncs
/// nothing. It costs little if they are on the disk already.
///
/// Fails if a sync fails. A file that cannot be opened is left to the code that reads it.
pub fn sync_found_files(disk: &Arc<dyn Disk>, root: &Path) -> Result<(), StorageError> {
    let dir = root.join(METADATA_DIR);
    let snapshots = Snapshots::new(disk.clone(), &dir);
    // Not the lock file: closing it would release the lock.
    let in_root = [META_PROPERTIES, BOOTSTRAP_CHECKPOINT, COMMITTED, VOTE, COPY_MANIFEST];
    let mut paths = Vec::from(in_root.map(|name| root.join(name)));
    paths.extend([QUORUM_STATE, PARTITION_METADATA, EPOCH_CHECKPOINT].map(|name| dir.join(name)));
    paths.extend(snapshots.list()?.into_iter().map(|id| snapshots.path(id)));
    let segments = segments_in(disk.as_ref(), &dir)?;
    paths.extend(segments.into_iter().map(|base| dir.join(crate::segment::file_name(base))));
    paths.iter().try_for_each(|path| sync_file(disk.as_ref(), path))?;
    disk.sync_dir(&dir).at("sync", &dir)?;
    disk.sync_dir(root).at("sync", root)?;
    // This user may have no permission to read the parent.
    let _ = sync_parent(disk.as_ref(), root);
    Ok(())
}

/// The same for a log directory without the metadata log. A start needs only its `meta.properties`.
pub(crate) fn sync_properties(disk: &dyn Disk, root: &Path) -> Result<(), StorageError> {
    sync_file(disk, &root.join(META_PROPERTIES))?;
    // This user may have no permission to read the directory.
    let _ = disk.sync_dir(root);
    Ok(())
}

fn sync_file(disk: &dyn Disk, path: &Path) -> Result<(), StorageError> {
    let Ok(file) = disk.open_read(path) else { return Ok(()) };
    let synced = file.sync();
    if synced.is_err() {
        // The error of the sync says more than one of this attempt.
        let _ = write_again(disk, path);
    }
    synced.at("sync", path)
}

/// Linux reports a failed write only once, and then takes the bytes in memory for written. The next start would trust them. After
/// this, its sync has to write them. A sync here could use up the next error.
fn write_again(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let file = disk.open_write(path).or_else(|_| disk.open_write_protected(path))?;
    for position in (0..file.len()?).step_by(PIECE_BYTES) {
        file.write_at(&read_at(file.as_ref(), position, PIECE_BYTES)?, position)?;
    }
    Ok(())
}

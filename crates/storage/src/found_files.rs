//! Makes the files durable that a process finds at its start.

use crate::bootstrap::BOOTSTRAP_CHECKPOINT;
use crate::committed::COMMITTED;
use crate::disk::{Disk, sync_parent};
use crate::error::{At, StorageError};
use crate::log::EPOCH_CHECKPOINT;
use crate::meta_properties::META_PROPERTIES;
use crate::node_dir::{COPY_MANIFEST, METADATA_DIR};
use crate::recovery::{PARTITION_METADATA, segments_in};
use crate::snapshot::Snapshots;
use crate::vote::{QUORUM_STATE, VOTE};
use std::path::Path;
use std::sync::Arc;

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
    for path in paths {
        if let Ok(file) = disk.open_read(&path) {
            file.sync().at("sync", &path)?;
        }
    }
    disk.sync_dir(&dir).at("sync", &dir)?;
    disk.sync_dir(root).at("sync", root)?;
    // This user may have no permission to read the parent.
    let _ = sync_parent(disk.as_ref(), root);
    Ok(())
}

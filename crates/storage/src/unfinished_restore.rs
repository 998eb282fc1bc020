//! Marks a directory while `quorate restore` writes it.
//!
//! A restore that is killed before its snapshot is complete leaves no log. A start script would format the directory, and the brokers
//! would join a cluster without topics.

use crate::disk::{Disk, remove_if_there, sync_parent};
use crate::error::{At, StorageError};
use crate::node_dir::METADATA_DIR;
use std::path::{Path, PathBuf};

/// It is inside the log's folder, so that it moves away with the unfinished files.
fn marker(root: &Path) -> PathBuf {
    root.join(METADATA_DIR).join("quorate.restoring")
}

/// Creates the log's folder in the log directory `root`. Until [`end_restore`], a format and a start refuse that directory.
pub fn begin_restore(disk: &dyn Disk, root: &Path) -> Result<(), StorageError> {
    let (dir, marker) = (root.join(METADATA_DIR), marker(root));
    disk.create_dir_all(&dir).at("create", &dir)?;
    disk.create(&marker).at("create", &marker)?;
    sync_parent(disk, &marker)
}

/// Call this when the snapshot, the vote and the committed mark are durable.
pub fn end_restore(disk: &dyn Disk, root: &Path) -> Result<(), StorageError> {
    let marker = marker(root);
    remove_if_there(disk, &marker)?;
    sync_parent(disk, &marker)
}

/// Fails with [`StorageError::UnfinishedRestore`] between [`begin_restore`] and [`end_restore`].
pub fn check_no_restore(disk: &dyn Disk, root: &Path) -> Result<(), StorageError> {
    // The next checks describe a folder that cannot be read.
    match disk.len(&marker(root)) {
        Ok(Some(_)) => Err(StorageError::UnfinishedRestore { dir: root.join(METADATA_DIR) }),
        _ => Ok(()),
    }
}

//! Keeps the records of a running node whose place another log has taken.
//!
//! The files of the two logs must not be mixed, and only the operator can choose between them. But a restart usually follows the copy
//! at once, and would end the last copy of the records. So they get names that no log uses, in the log directory's root.

use super::removed_files::copy;
use super::{LogWriter, read_lock};
use crate::disk::{Disk, remove_if_there, replace_file};
use crate::error::{At, StorageError};
use std::path::{Path, PathBuf};

/// No node starts next to this file. The names of the kept files begin with it.
pub const DISPLACED: &str = "quorate.displaced";

impl LogWriter {
    /// Copies the open snapshot, the segments and `meta.properties`, after a [`StorageError::OtherLogInPlace`]. Returns a pattern for
    /// the names of the copies. If the other log may be an old copy of this one, no node starts on it until the operator has chosen.
    ///
    /// Repeat it until the process ends, because whatever replaced the directory may do so again. It skips copies that exist.
    pub fn keep_displaced(&self) -> Result<PathBuf, StorageError> {
        // First, and empty, so that even a full disk takes it.
        let note = self.dir.with_file_name(DISPLACED);
        if self.file_of_later_or_foreign_log().is_none()
            && !self.disk.len(&note).is_ok_and(|it| it.is_some())
        {
            self.disk.create(&note).at("create", &note)?;
            let root = self.dir.parent().unwrap_or(&self.dir);
            self.disk.sync_dir(root).at("sync", root)?;
        }
        let (end, segments) = {
            let shared = read_lock(&self.shared);
            let needed = self.needed_segments(&shared.segments).iter();
            let open = needed.map(|it| (it.path.clone(), it.file.clone(), it.size));
            (shared.log_end, Vec::from_iter(open))
        };
        let kept = |name: &str| self.dir.with_file_name(format!("{DISPLACED}.{end}.{name}"));
        let kept_for = |path: &Path| kept(&path.file_name().unwrap_or_default().to_string_lossy());
        let is_missing = |path: &Path, size| !self.disk.len(path).is_ok_and(|it| it == Some(size));
        let snapshot = self.newest_snapshot.clone().map(|it| (it.path, it.file, it.size));
        for (path, file, size) in snapshot.into_iter().chain(segments) {
            if is_missing(&kept_for(&path), size) {
                copy(&self.disk, &file, 0..size, &kept_for(&path))?;
            }
        }
        if let Some((path, text)) = &self.meta_properties
            && is_missing(&kept_for(path), text.len() as u64)
        {
            replace_file(self.disk.as_ref(), &kept_for(path), text.as_bytes())?;
        }
        Ok(kept("*"))
    }

    /// Allows starts again. Call it when this log is back in its place.
    pub fn end_displacement(&self) -> Result<(), StorageError> {
        remove_if_there(self.disk.as_ref(), &self.dir.with_file_name(DISPLACED))
    }
}

/// Fails if an older log has taken the place of the one in `dir`, and nobody has chosen between them yet.
pub(super) fn check_none_displaced(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    let note = dir.with_file_name(DISPLACED);
    match disk.len(&note).at("look at", &note)? {
        Some(_) => Err(StorageError::DisplacedLog { note }),
        None => Ok(()),
    }
}

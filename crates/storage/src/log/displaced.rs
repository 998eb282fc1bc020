//! Keeps the records of a running node whose place another log has taken.
//!
//! The files of the two logs must not be mixed, and only the operator can choose between them. But a restart usually follows the copy
//! at once, and would end the last copy of the records. So they get names that no log uses, in the log directory's root.

use super::damaged_files::why_overwritten;
use super::removed_files::copy;
use super::{LogWriter, read_lock};
use crate::disk::{Disk, remove_if_there, replace_file};
use crate::error::{At, StorageError};
use crate::segment::file_name;
use crate::snapshot::Snapshots;
use bytes::Bytes;
use quorate_base::OffsetAndEpoch;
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
        let segments = {
            let shared = read_lock(&self.shared);
            let needed = self.needed_segments(&shared.segments).iter();
            Vec::from_iter(needed.map(|it| (it.path.clone(), it.file.clone(), it.size)))
        };
        self.keep_meta_properties()?;
        let snapshot = self.newest_snapshot.clone().map(|it| (it.path, it.file, it.size));
        let mut files = Vec::from_iter(snapshot.into_iter().chain(segments));
        files.retain(|(path, _, size)| !self.is_kept(path, *size));
        for (path, file, size) in &files {
            if let Some(why) = why_overwritten(file.as_ref(), path, *size)? {
                return Err(StorageError::FileDamaged { file: path.clone(), why });
            }
        }
        for (path, file, size) in files {
            copy(&self.disk, &file, 0..size, &self.kept(&path))?;
        }
        Ok(self.kept("*"))
    }

    /// The same after a [`StorageError::FileDamaged`] of [`LogWriter::keep_displaced`]: the other log has overwritten the open files. It
    /// keeps a snapshot up to `start`, which `write` adds to the given ones, and a segment with the `batches` after it.
    pub fn keep_displaced_from_memory(
        &self,
        start: OffsetAndEpoch,
        batches: &[Bytes],
        write: impl FnOnce(Snapshots) -> Result<(), StorageError>,
    ) -> Result<PathBuf, StorageError> {
        let root = self.dir.parent().unwrap_or(&self.dir);
        let snapshots = Snapshots::new(self.disk.clone(), root).naming(self.cluster_id());
        let (written, snapshot) = (snapshots.path(start), self.kept(snapshots.path(start)));
        if start.offset > 0 && self.disk.len(&snapshot).at("look at", &snapshot)?.is_none() {
            write(snapshots)?;
            self.disk.rename(&written, &snapshot).at("rename", &written)?;
            self.disk.sync_dir(root).at("sync", root)?;
        }
        let (name, bytes) = (file_name(start.offset), batches.concat());
        if !self.is_kept(&name, bytes.len() as u64) {
            replace_file(self.disk.as_ref(), &self.kept(&name), &bytes)?;
        }
        // Earlier copies of segments would overlap with this one, or leave a gap.
        let bases =
            Vec::from_iter(read_lock(&self.shared).segments.iter().map(|it| it.base_offset));
        for base in bases.into_iter().filter(|it| *it != start.offset) {
            remove_if_there(self.disk.as_ref(), &self.kept(file_name(base)))?;
        }
        Ok(self.kept("*"))
    }

    fn keep_meta_properties(&self) -> Result<(), StorageError> {
        match &self.meta_properties {
            Some((path, text)) if !self.is_kept(path, text.len() as u64) => {
                replace_file(self.disk.as_ref(), &self.kept(path), text.as_bytes())
            }
            _ => Ok(()),
        }
    }

    /// Where the copy of a file belongs.
    fn kept(&self, file: impl AsRef<Path>) -> PathBuf {
        let name = file.as_ref().file_name().unwrap_or_default().display();
        self.dir.with_file_name(format!("{DISPLACED}.{}.{name}", self.log_end()))
    }

    fn is_kept(&self, file: impl AsRef<Path>, size: u64) -> bool {
        self.disk.len(&self.kept(file)).is_ok_and(|it| it == Some(size))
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

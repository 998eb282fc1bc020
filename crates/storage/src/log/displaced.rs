//! Keeps the records of a running node whose place another log has taken.
//!
//! The files of the two logs must not be mixed, and only the operator can choose between them. But a restart usually follows the copy
//! at once, and would end the last copy of the records. So they get names that no log uses, in the log directory's root.

use super::removed_files::copy;
use super::{LogWriter, read_lock};
use crate::disk::{Disk, replace_file};
use crate::error::{At, StorageError};
use std::path::{Path, PathBuf};

/// No node starts next to this file. The names of the kept files begin with it.
const NOTE: &str = "quorate.displaced";

impl LogWriter {
    /// Copies the open snapshot, the segments and `meta.properties`, after a [`StorageError::OtherLogInPlace`]. Returns a pattern for
    /// the names of the copies. If the other log may be an old copy of this one, no node starts on it until the operator has chosen.
    pub fn keep_displaced(&self) -> Result<PathBuf, StorageError> {
        let (end, segments) = {
            let shared = read_lock(&self.shared);
            let needed = self.needed_segments(&shared.segments).iter();
            let open = needed.map(|it| (it.path.clone(), it.file.clone(), it.size));
            (shared.log_end, Vec::from_iter(open))
        };
        let kept = |name: &str| self.dir.with_file_name(format!("{NOTE}.{end}.{name}"));
        let kept_for = |path: &Path| kept(&path.file_name().unwrap_or_default().to_string_lossy());
        let snapshot = self.newest_snapshot.clone().map(|it| (it.path, it.file, it.size));
        for (path, file, size) in snapshot.into_iter().chain(segments) {
            copy(&self.disk, &file, 0..size, &kept_for(&path))?;
        }
        if let Some((path, text)) = &self.meta_properties {
            replace_file(self.disk.as_ref(), &kept_for(path), text.as_bytes())?;
        }
        if self.file_of_later_or_foreign_log().is_none() {
            let text = format!("The log up to offset {end} is in {NOTE}.{end}.*\n");
            replace_file(self.disk.as_ref(), &self.dir.with_file_name(NOTE), text.as_bytes())?;
        }
        Ok(kept("*"))
    }
}

/// Fails if an older log has taken the place of the one in `dir`, and nobody has chosen between them yet.
pub(super) fn check_none_displaced(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    let note = dir.with_file_name(NOTE);
    match disk.len(&note).at("look at", &note)? {
        Some(_) => Err(StorageError::DisplacedLog { note }),
        None => Ok(()),
    }
}

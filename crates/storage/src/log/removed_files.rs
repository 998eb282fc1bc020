//! Notices that the files of a running node were deleted, renamed or replaced, and writes their content again.
//!
//! A process can continue to use a deleted file. Its content is lost when the process ends.

use super::{LogWriter, Shared, last, read_lock, write_lock};
use crate::disk::{Disk, DiskFile, read_at, read_text, replace_file, with_suffix};
use crate::error::{At, StorageError};
use crate::segment::Segment;
use crate::snapshot::{PartFile, Snapshots};
use crate::snapshot_reader::SnapshotReader;
use quorate_base::OffsetAndEpoch;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const COPY_BYTES: usize = 4 * 1024 * 1024;
/// For files whose name now belongs to another file. No node starts next to such a file: it may be the last copy of its records.
pub const SAVED_SUFFIX: &str = ".saved";

/// A snapshot that is kept open, so that it can be written again if it is deleted.
#[derive(Clone, Debug)]
pub(super) struct OpenSnapshot {
    id: OffsetAndEpoch,
    pub path: PathBuf,
    pub file: Arc<dyn DiskFile>,
    pub size: u64,
}

/// The file systems of the log's folder, and of the directory that contains it.
#[derive(Debug)]
pub(super) struct Volumes {
    folder: Option<u64>,
    root: Option<u64>,
}

impl Volumes {
    pub(super) fn of(disk: &dyn Disk, folder: &Path) -> Volumes {
        Volumes {
            folder: disk.volume_of(folder),
            root: folder.parent().and_then(|it| disk.volume_of(it)),
        }
    }
}

impl Shared {
    /// Whether the log has the last record of this snapshot, or begins right after it.
    pub(super) fn has_end_of(&self, id: OffsetAndEpoch) -> bool {
        id.offset == self.log_start
            || (self.log_start..=self.log_end).contains(&id.offset)
                && self.epochs.epoch_at(id.offset - 1) == Some(id.epoch)
    }
}

impl LogWriter {
    /// Checks that the next start would find all that it needs. Call it about once per second, and before the log is
    /// closed. Deleted files are written again from the open ones, and their paths are returned. No existing file with
    /// content is changed.
    ///
    /// | error | cause | afterwards |
    /// |---|---|---|
    /// | [`StorageError::FilesRemoved`] | the last segment has lost its name, or another file has a segment's name | the files are written again unless their directory was moved or unmounted, and the log is [`StorageError::Poisoned`] |
    /// | [`StorageError::FileDamaged`] | a file was truncated or overwritten, or the last segment was deleted and the files cannot be written again | only [`LogWriter::retry_copy`] and [`LogWriter::replace_damaged`] work |
    /// | [`StorageError::FileMissing`] | a deleted file could not be written again | the log works, and the next call tries again |
    pub fn check_in_place(&mut self) -> Result<Vec<PathBuf>, StorageError> {
        self.check_not_poisoned()?;
        let (file, path) = {
            let shared = read_lock(&self.shared);
            (last(&shared).file.clone(), last(&shared).path.clone())
        };
        if !file.has_name(&path) {
            // A file may have been emptied before it was deleted.
            self.check_content()?;
            return Err(self.give_up(path));
        }
        self.keep_newest_snapshot_open()?;
        self.check_content()?;
        let mut written = Vec::new();
        written.extend(self.put_back_snapshot()?);
        written.extend(self.put_back_segments()?);
        written.extend(self.put_back_meta_properties()?);
        Ok(written)
    }

    /// Writes all deleted files again, and ends the use of this log. Call it if the process has to end after a
    /// [`StorageError::FileMissing`] for `file`. The result is one of the other errors of [`LogWriter::check_in_place`].
    pub fn give_up(&mut self, file: PathBuf) -> StorageError {
        self.poisoned = true;
        match self.write_again() {
            Ok(outcome) => StorageError::FilesRemoved { file, outcome },
            Err(error @ StorageError::FilesRemoved { .. }) => error,
            Err(error) => {
                self.has_unwritten_files = true;
                let why = format!(
                    "this process still had the records open, but could not write them again: {error}"
                );
                self.damaged(&file, why)
            }
        }
    }

    /// Repeats the copy of deleted files that has failed in [`LogWriter::check_in_place`]; `None` if there was none. The text says
    /// where the records are now, and what to do.
    pub fn retry_copy(&mut self) -> Option<Result<String, StorageError>> {
        // The old segments must not return next to the one that has replaced them.
        let is_replaced =
            self.replacement.as_ref().is_some_and(|it| self.is_own_replacement(&it.0));
        (self.has_unwritten_files && !is_replaced).then(|| self.write_again())
    }

    /// Remembers the file that says whose log this is: `meta.properties`, or the manifest of a backup.
    pub fn remember_identity(&mut self, path: PathBuf) -> Result<(), StorageError> {
        self.identity = self.disk.open_read(&path).ok();
        self.meta_properties = read_text(self.disk.as_ref(), &path)?.map(|text| (path, text));
        Ok(())
    }

    /// A log that starts after offset 0 is useless without a snapshot. So the open snapshot is closed only when the same log has a newer one.
    pub(crate) fn keep_newest_snapshot_open(&mut self) -> Result<(), StorageError> {
        if let Some((id, file)) = self.own_snapshots.take_written()
            && self.newest_snapshot.as_ref().is_none_or(|it| it.id.offset < id.offset)
            && read_lock(&self.shared).has_end_of(id)
        {
            self.hold_snapshot(id, file)?;
        }
        let mut ids = self.snapshots().list()?;
        let open = self.newest_snapshot.as_ref().map(|it| it.id.offset);
        ids.retain(|id| Some(id.offset) > open && read_lock(&self.shared).has_end_of(*id));
        match ids.into_iter().rfind(|id| !self.is_stray(*id)) {
            Some(id) => self.open_snapshot(id),
            None => Ok(()),
        }
    }

    fn open_snapshot(&mut self, id: OffsetAndEpoch) -> Result<(), StorageError> {
        let path = self.snapshots().path(id);
        let file = self.disk.open_read(&path).at("open", &path)?;
        self.hold_snapshot(id, file)
    }

    fn hold_snapshot(
        &mut self,
        id: OffsetAndEpoch,
        file: Arc<dyn DiskFile>,
    ) -> Result<(), StorageError> {
        let path = self.snapshots().path(id);
        let size = file.len().at("look at", &path)?;
        self.newest_snapshot = Some(OpenSnapshot { id, path, file, size });
        Ok(())
    }

    /// The snapshots in the log's directory.
    pub fn snapshots(&self) -> Snapshots {
        Snapshots::new(self.disk.clone(), &self.dir)
            .naming(self.cluster_id())
            .tracked_by(self.own_snapshots.clone())
    }

    /// The segments that the next start would read. The oldest ones may be gone if the snapshot has all their records.
    pub(super) fn needed_segments<'a>(&self, all: &'a [Segment]) -> &'a [Segment] {
        let covered = self.newest_snapshot.as_ref().map_or(0, |it| it.id.offset);
        let is_gone = |path| self.disk.len(path).is_ok_and(|len| len.is_none());
        let gone =
            all.windows(2).take_while(|it| it[1].base_offset <= covered && is_gone(&it[0].path));
        &all[gone.count()..]
    }

    fn put_back_snapshot(&mut self) -> Result<Option<PathBuf>, StorageError> {
        let open = self.newest_snapshot.clone();
        let Some(open) = open.filter(|it| !it.file.has_name(&it.path)) else { return Ok(None) };
        let is_taken = self.is_taken(&open.path)?;
        if is_taken {
            // Two complete snapshots with the same id are equal.
            match SnapshotReader::verify(self.disk.as_ref(), &open.path) {
                Err(StorageError::Corrupt { why, .. }) => return Err(self.damaged(&open.path, why)),
                result => result?,
            }
        } else {
            self.put_back(&open.file, open.size, &open.path)?;
            self.disk.set_read_only(&open.path).at("make read-only", &open.path)?;
        }
        self.open_snapshot(open.id)?;
        Ok((!is_taken).then_some(open.path))
    }

    fn put_back_segments(&mut self) -> Result<Vec<PathBuf>, StorageError> {
        let removed: Vec<_> = {
            let shared = read_lock(&self.shared);
            let needed = self.needed_segments(&shared.segments).iter();
            let removed = needed.filter(|it| !it.file.has_name(&it.path));
            removed.map(|it| (it.path.clone(), it.file.clone(), it.size)).collect()
        };
        for (path, file, size) in &removed {
            if self.is_taken(path)? {
                return Err(self.give_up(path.clone()));
            }
            self.put_back(file, *size, path)?;
            self.open_segment(path)?;
        }
        Ok(removed.into_iter().map(|(path, ..)| path).collect())
    }

    /// Uses the copy of a segment from now on.
    fn open_segment(&mut self, path: &Path) -> Result<(), StorageError> {
        let file = self.disk.open_write(path).at("open", path)?;
        let mut shared = write_lock(&self.shared);
        if let Some(segment) = shared.segments.iter_mut().find(|it| it.path == path) {
            segment.file = file;
        }
        Ok(())
    }

    fn put_back_meta_properties(&self) -> Result<Option<PathBuf>, StorageError> {
        let Some((path, text)) = &self.meta_properties else { return Ok(None) };
        if self.is_taken(path)? {
            return Ok(None);
        }
        replace_file(self.disk.as_ref(), path, text.as_bytes()).map_err(missing(path))?;
        Ok(Some(path.clone()))
    }

    fn put_back(&self, file: &Arc<dyn DiskFile>, size: u64, to: &Path) -> Result<(), StorageError> {
        copy(&self.disk, file, 0..size, to).map_err(missing(to))
    }

    /// Whether a file with content has this name. Log rotation leaves an empty one.
    fn is_taken(&self, path: &Path) -> Result<bool, StorageError> {
        Ok(self.disk.len(path).at("look at", path)?.is_some_and(|len| len > 0))
    }

    /// Whether the path leads to another file system than at the start, and to no log.
    fn is_unmounted(&self) -> bool {
        let now = Volumes::of(self.disk.as_ref(), &self.dir);
        // A link to another disk stays if that is unmounted. If the link was deleted, the log has to be written again.
        let siblings = self.dir.parent().and_then(|it| self.disk.list(it).ok()).unwrap_or_default();
        let has_entry = siblings.iter().any(|name| self.dir.ends_with(name));
        let has_changed =
            now.root != self.volumes.root || (has_entry && now.folder != self.volumes.folder);
        // Saved files keep another log from starting.
        let segments = crate::segments_in(self.disk.as_ref(), &self.dir).unwrap_or_default();
        has_changed && segments.is_empty()
    }

    /// Whether the log's folder is gone, and the file with its identity has another name.
    fn is_moved(&self) -> bool {
        let (Some(file), Some((path, _))) = (&self.identity, &self.meta_properties) else {
            return false;
        };
        // NFS and FUSE give a deleted open file another name, but its folder stays.
        let is_gone = self.disk.list(&self.dir).is_err_and(|it| it.kind() == ErrorKind::NotFound);
        is_gone && !file.has_name(path) && file.has_any_name()
    }

    /// A copy would start as this voter. The return of the original would then hide all that the copy has acknowledged.
    fn check_no_original_remains(&self) -> Result<(), StorageError> {
        let outcome = if self.is_unmounted() {
            "The path leads to another file system now: a volume was unmounted, or mounted over it, or a link was changed. \
             The records are still on the former one. Undo that change, and start this process again. Do not format the directory"
        } else if self.is_moved() {
            "The whole directory still exists under another name, so nothing was written again. Move it back or configure its \
             new path, and start this process again. Do not format the old path"
        } else {
            return Ok(());
        };
        let shared = read_lock(&self.shared);
        if !last(&shared).file.has_any_name() {
            return Ok(());
        }
        Err(StorageError::FilesRemoved {
            file: last(&shared).path.clone(),
            outcome: outcome.to_owned(),
        })
    }

    /// Creates the log's directory and `meta.properties` again, if they are gone.
    fn put_back_directory(&self) -> Result<(), StorageError> {
        self.disk.create_dir_all(&self.dir).at("create", &self.dir)?;
        self.put_back_meta_properties().map(drop)
    }

    /// Makes the directory ready for [`LogWriter::replace_damaged`]. If it was moved or unmounted, or if another log has taken
    /// its place, the error says what the operator has to do first.
    pub fn prepare_replacement(&self) -> Result<(), StorageError> {
        let file = last(&read_lock(&self.shared)).path.clone();
        if self.check_no_original_remains().is_err() && !self.has_new_folder() {
            let outcome = format!(
                "Its directory was moved, or the path leads to another file system now. Undo that; or create the empty folder {} \
                 for the new files, and never use the former ones again",
                self.dir.display()
            );
            return Err(StorageError::FilesRemoved { file, outcome });
        }
        self.check_not_displaced()?;
        if let Some(file) = self.foreign_segment()? {
            return Err(StorageError::OtherLogInPlace { file });
        }
        self.put_back_directory()
    }

    /// Whether the log's folder exists, and is not just the mount point that an unmounted volume has left.
    fn has_new_folder(&self) -> bool {
        let is_mounted = |it: &Volumes| it.folder != it.root;
        let now = Volumes::of(self.disk.as_ref(), &self.dir);
        self.disk.list(&self.dir).is_ok() && (is_mounted(&now) || !is_mounted(&self.volumes))
    }

    /// Fails if this log has lost its place to another one. Their files must not be mixed: only the operator can choose.
    fn check_not_displaced(&self) -> Result<(), StorageError> {
        let is_in_place = {
            let shared = read_lock(&self.shared);
            last(&shared).file.has_name(&last(&shared).path)
        };
        // `cp` writes into the open files, so they keep their names.
        let other =
            if is_in_place { self.added_file_of_other_log() } else { self.file_of_other_log() };
        other.map_or(Ok(()), |file| Err(StorageError::OtherLogInPlace { file }))
    }

    /// A file with content that has taken the name of a segment.
    fn foreign_segment(&self) -> Result<Option<PathBuf>, StorageError> {
        for segment in &read_lock(&self.shared).segments {
            if !segment.file.has_name(&segment.path)
                && !self.is_own_replacement(&segment.path)
                && self.is_taken(&segment.path)?
            {
                return Ok(Some(segment.path.clone()));
            }
        }
        Ok(None)
    }

    /// Returns the files that could not get their own name. Each other copy is opened, so that the next attempt knows it as its own.
    fn write_files(&mut self) -> Result<Vec<PathBuf>, StorageError> {
        self.check_no_original_remains()?;
        self.check_not_displaced()?;
        self.put_back_directory()?;
        let (older, needed) = {
            let shared = read_lock(&self.shared);
            let needed = self.needed_segments(&shared.segments);
            let older = &shared.segments[..shared.segments.len() - needed.len()];
            let open = |it: &Segment| (it.path.clone(), it.file.clone(), it.size);
            (Vec::from_iter(older.iter().map(open)), Vec::from_iter(needed.iter().map(open)))
        };
        let snapshot =
            self.newest_snapshot.clone().map(|it| ((it.path, it.file, it.size), Some(it.id)));
        // In order: if this is interrupted, the log ends early, but has no gap.
        let segments = needed.into_iter().map(|it| (it, None));
        let mut saved = Vec::new();
        for ((path, file, size), snapshot) in snapshot.into_iter().chain(segments) {
            if file.has_name(&path) {
                continue;
            }
            let is_taken = self.is_taken(&path)?;
            let to = if is_taken { with_suffix(&path, SAVED_SUFFIX) } else { path };
            copy(&self.disk, &file, 0..size, &to)?;
            if snapshot.is_some() {
                self.disk.set_read_only(&to).at("make read-only", &to)?;
            }
            match snapshot {
                _ if is_taken => saved.push(to),
                Some(id) => self.open_snapshot(id)?,
                None => self.open_segment(&to)?,
            }
        }
        // The snapshot has the records of the older segments. They get the room that is left, the newest first, so there is no gap.
        if older.iter().all(|(_, file, size)| file.len().is_ok_and(|len| len == *size)) {
            let _ = older
                .iter()
                .rev()
                .try_for_each(|(path, file, size)| copy(&self.disk, file, 0..*size, path));
        }
        Ok(saved)
    }

    /// Returns where the records are now, and what to do.
    fn write_again(&mut self) -> Result<String, StorageError> {
        let saved = self.write_files()?;
        if saved.is_empty() {
            return Ok("This process still had the records open, and has written them again in the same place. Start it again. \
                       If you have moved the files, they are an old copy now: never start from them"
                .to_owned());
        }
        Ok(format!(
            "Other files are in that place now, so this process has written its records to {}. The node does not start \
             until these files have their names without {SAVED_SUFFIX} again, or are moved away",
            saved.iter().map(|it| it.display().to_string()).collect::<Vec<_>>().join(", ")
        ))
    }
}

/// Fails if an earlier process has saved files in the log's directory, and nobody has decided about them yet.
pub(crate) fn check_nothing_saved(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    let mut names = disk.list(dir).at("list", dir)?;
    names.retain(|it| it.ends_with(SAVED_SUFFIX));
    if names.is_empty() {
        return super::displaced::check_none_displaced(disk, dir);
    }
    Err(StorageError::SavedFiles { dir: dir.to_owned(), names })
}

fn missing(file: &Path) -> impl FnOnce(StorageError) -> StorageError {
    let file = file.to_owned();
    move |error| StorageError::FileMissing { file, why: error.to_string() }
}

/// Writes these bytes of a file to a new one, durably.
pub(super) fn copy(
    disk: &Arc<dyn Disk>,
    from: &Arc<dyn DiskFile>,
    Range { start, end: size }: Range<u64>,
    to: &Path,
) -> Result<(), StorageError> {
    // If the disk is full, this removes the part that was written.
    let file = PartFile::new(disk.clone(), with_suffix(to, ".tmp"), to.to_owned())?;
    let mut position = start;
    while position < size {
        let count = (size - position).min(COPY_BYTES as u64) as usize;
        let bytes = read_at(from.as_ref(), position, count).at("read", to)?;
        if bytes.is_empty() {
            let why = format!("it has {position} bytes instead of {size}");
            return Err(StorageError::FileDamaged { file: to.to_owned(), why });
        }
        file.write_at(&bytes, position - start)?;
        position += bytes.len() as u64;
    }
    file.finish_writable()
}

//! Notices files that another program has changed or added while a node runs. The running node does not use them.

use super::{LogWriter, check_nothing_saved, read_lock};
use crate::error::{StorageError, why_unusable};
use crate::meta_properties::MetaProperties;
use crate::own_snapshots::Origin;
use crate::recovery::{check_partition_metadata, segments_in};
use crate::segment::file_name;
use quorate_base::{Offset, OffsetAndEpoch};
use std::path::{Path, PathBuf};

impl LogWriter {
    /// Why the next start would fail, or would not be that of the same voter, although no file is missing. Changes nothing. A file
    /// that cannot be read now is a reason only if the permission is missing, or the disk fails.
    pub fn find_foreign_file(&self) -> Option<String> {
        let bad_file = |error| {
            matches!(error, StorageError::BadFile { .. } | StorageError::DamagedProperties { .. })
                .then(|| error.to_string())
        };
        let changed = self.changed_identity().unwrap_or_else(bad_file);
        let of_other_topic = || check_partition_metadata(self.disk.as_ref(), &self.dir).err();
        changed
            .or_else(|| of_other_topic().and_then(bad_file))
            .or_else(|| self.stray_file())
            .or_else(|| self.foreign_snapshot())
            .or_else(|| self.copied_snapshot())
            .or_else(|| self.saved_file())
            .or_else(|| self.forbidden_file())
    }

    fn saved_file(&self) -> Option<String> {
        let error = check_nothing_saved(self.disk.as_ref(), &self.dir).err()?;
        matches!(error, StorageError::SavedFiles { .. } | StorageError::DisplacedLog { .. })
            .then(|| error.to_string())
    }

    /// An open file stays usable when its owner or mode changes, or its inode goes bad.
    fn forbidden_file(&self) -> Option<String> {
        let snapshots = self.snapshots();
        let snapshot = snapshots.newest().ok()?.map(|id| snapshots.path(id));
        let segments =
            Vec::from_iter(read_lock(&self.shared).segments.iter().map(|it| it.path.clone()));
        let snapshot = snapshot.iter().map(|it| (it, self.disk.open_read(it)));
        let segments = segments.iter().map(|it| (it, self.disk.open_write(it)));
        snapshot.chain(segments).find_map(|(path, opened)| why_unusable(path, &opened.err()?))
    }

    /// A file that shows another log in this directory: a segment that this log does not have, a later snapshot, or another identity.
    pub(super) fn file_of_other_log(&self) -> Option<PathBuf> {
        self.unknown_segment_from(0).or_else(|| self.file_of_later_or_foreign_log())
    }

    /// The same without empty segments. A roll that has failed may have left one next to this log's files.
    pub fn added_file_of_other_log(&self) -> Option<PathBuf> {
        let has_content = |path: &PathBuf| !self.disk.len(path).is_ok_and(|it| it == Some(0));
        self.unknown_segments()
            .into_iter()
            .map(|it| it.1)
            .find(has_content)
            .or_else(|| self.file_of_later_or_foreign_log().filter(has_content))
    }

    /// The same without the segments that an old copy of this log may have.
    pub(super) fn file_of_later_or_foreign_log(&self) -> Option<PathBuf> {
        let (snapshots, end) = (self.snapshots(), read_lock(&self.shared).log_end);
        let is_later = |id: &OffsetAndEpoch| {
            id.offset > end && self.own_snapshots.origin(*id) == Origin::Foreign
        };
        let snapshot = snapshots.newest().ok().flatten().filter(is_later);
        let has_other_identity = self.changed_identity().is_ok_and(|it| it.is_some());
        let identity = self.meta_properties.as_ref().filter(|_| has_other_identity);
        self.unknown_segment_from(end)
            .or(snapshot.map(|it| snapshots.path(it)))
            .or(identity.map(|(path, _)| path.clone()))
    }

    /// A segment in the directory that this log does not have, and that begins at this offset or later.
    fn unknown_segment_from(&self, offset: Offset) -> Option<PathBuf> {
        self.unknown_segments().into_iter().find(|it| it.0 >= offset).map(|it| it.1)
    }

    fn unknown_segments(&self) -> Vec<(Offset, PathBuf)> {
        let mut segments = segments_in(self.disk.as_ref(), &self.dir).unwrap_or_default();
        let shared = read_lock(&self.shared);
        segments.retain(|base| shared.segments.iter().all(|it| it.base_offset != *base));
        drop(shared);
        let paths = segments.into_iter().map(|it| (it, self.dir.join(file_name(it))));
        paths.filter(|it| !self.is_own_replacement(&it.1)).collect()
    }

    fn changed_identity(&self) -> Result<Option<String>, StorageError> {
        let Some((path, text)) = &self.meta_properties else { return Ok(None) };
        let root = path.parent().unwrap_or(Path::new(""));
        let Some(now) = MetaProperties::load(self.disk.as_ref(), root)? else { return Ok(None) };
        let ids = text.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>().join(", ");
        let is_changed = MetaProperties::parse(text).is_ok_and(|then| then != now);
        Ok(is_changed.then(|| {
            format!(
                "{} was changed after this process started. Write these lines there again: {ids}",
                path.display()
            )
        }))
    }

    /// Whether a snapshot is unknown, or of another log or cluster. It must not take the place of this log's records or snapshots.
    pub(crate) fn is_stray(&self, id: OffsetAndEpoch) -> bool {
        if self.own_snapshots.origin(id) != Origin::Own {
            return true;
        }
        let fits = {
            let shared = read_lock(&self.shared);
            id.offset < shared.log_start || shared.has_end_of(id)
        };
        let clusters = || self.cluster_id().zip(self.snapshots().cluster_of(id));
        !fits || clusters().is_some_and(|(own, named)| own != named)
    }

    pub(super) fn cluster_id(&self) -> Option<String> {
        Some(MetaProperties::parse(&self.meta_properties.as_ref()?.1).ok()?.cluster_id)
    }

    fn foreign_snapshot(&self) -> Option<String> {
        let error = self.snapshots().of_cluster(&self.cluster_id()?).err()?;
        matches!(error, StorageError::Inconsistent { .. }).then(|| error.to_string())
    }

    fn copied_snapshot(&self) -> Option<String> {
        let snapshots = self.snapshots();
        let id = snapshots
            .newest()
            .ok()?
            .filter(|it| self.own_snapshots.origin(*it) == Origin::Foreign)?;
        Some(format!(
            "another program has put {} here, and it may be incomplete. Move it to another directory: a controller fetches the \
             snapshots that it needs",
            snapshots.path(id).display()
        ))
    }

    fn stray_file(&self) -> Option<String> {
        let snapshots = self.snapshots();
        let newest = snapshots.newest().ok()?;
        let snapshot =
            newest.filter(|it| it.offset > 0 && !read_lock(&self.shared).has_end_of(*it));
        let path = self.unknown_segment_from(0).or(snapshot.map(|it| snapshots.path(it)))?;
        Some(format!(
            "{} is not a part of this log. Unless the controller is just installing it as its leader's snapshot, move it to another directory",
            path.display()
        ))
    }
}

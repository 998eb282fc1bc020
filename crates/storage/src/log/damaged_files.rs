//! Notices that the files of a running node were truncated or overwritten, and replaces them.
//!
//! Unlike a deleted file, such a file has lost its content for this process too. Only the node's memory still has it.

use super::{LogWriter, read_lock};
use crate::disk::{DiskFile, read_at, with_suffix};
use crate::error::{At, StorageError};
use crate::recovery::segments_in;
use crate::segment::file_name;
use crate::snapshot::PartFile;
use bytes::Bytes;
use quorate_base::Offset;
use quorate_protocol::batch::{BatchHeader, HEADER_LEN};
use std::path::Path;

impl LogWriter {
    /// Replaces all segments by one with these `batches`, which begin at `start`. A snapshot that ends at `start` must be
    /// durable already, unless that is 0. The log is poisoned afterwards, and has to be opened again.
    ///
    /// If this is interrupted, the next start finds the new log, or refuses to open it. It never finds a shorter one.
    pub fn replace_damaged(
        &mut self,
        start: Offset,
        batches: &[Bytes],
    ) -> Result<(), StorageError> {
        self.poisoned = true;
        let path = self.dir.join(file_name(start));
        let file = PartFile::new(self.disk.clone(), with_suffix(&path, ".tmp"), path.clone())?;
        let mut position = 0;
        for bytes in batches {
            file.write_at(bytes, position)?;
            position += bytes.len() as u64;
        }
        self.replacement = Some((path, position));
        file.finish_writable()?;
        // A roll that has failed may have left an empty segment, which this log does not know.
        for offset in segments_in(self.disk.as_ref(), &self.dir)? {
            let path = self.dir.join(file_name(offset));
            if self.disk.len(&path).at("look at", &path)? == Some(0) && offset != start {
                self.remove_segment_files(&path)?;
            }
        }
        let shared = read_lock(&self.shared);
        let mut old = shared.segments.iter().filter(|it| it.base_offset != start);
        old.try_for_each(|it| self.remove_segment_files(&it.path))
    }

    /// Whether an earlier attempt of [`LogWriter::replace_damaged`] has left this file.
    pub(super) fn is_own_replacement(&self, path: &Path) -> bool {
        let Some((own, size)) = &self.replacement else { return false };
        own == path && self.disk.len(path).is_ok_and(|it| it == Some(*size))
    }

    /// Checks the length and the first batch of each file that the next start would read.
    pub(super) fn check_content(&mut self) -> Result<(), StorageError> {
        let files: Vec<_> = {
            let shared = read_lock(&self.shared);
            let segments = self.needed_segments(&shared.segments).iter();
            let segments = segments.map(|it| (it.path.clone(), it.file.clone(), it.size));
            let snapshot = self.newest_snapshot.clone().map(|it| (it.path, it.file, it.size));
            segments.chain(snapshot).collect()
        };
        for (path, file, size) in files {
            if let Some(why) = why_overwritten(file.as_ref(), &path, size)? {
                return Err(self.damaged(&path, why));
            }
        }
        Ok(())
    }

    pub(super) fn check_length(
        &mut self,
        file: &dyn DiskFile,
        path: &Path,
        size: u64,
    ) -> Result<(), StorageError> {
        why_other_length(file, path, size)?.map_or(Ok(()), |why| Err(self.damaged(path, why)))
    }

    pub(super) fn damaged(&mut self, file: &Path, why: String) -> StorageError {
        self.poisoned = true;
        StorageError::FileDamaged { file: file.to_owned(), why }
    }
}

/// How an open file shows that it no longer has the `size` bytes that this process knows.
pub(super) fn why_overwritten(
    file: &dyn DiskFile,
    path: &Path,
    size: u64,
) -> Result<Option<String>, StorageError> {
    if let Some(why) = why_other_length(file, path, size)? {
        return Ok(Some(why));
    }
    // The length is right again if the file was emptied in the middle of an append.
    let header = read_at(file, 0, HEADER_LEN).at("read", path)?;
    if size > 0 && BatchHeader::parse(&header).is_err() {
        return Ok(Some("its first batch is gone".to_owned()));
    }
    Ok(None)
}

fn why_other_length(
    file: &dyn DiskFile,
    path: &Path,
    size: u64,
) -> Result<Option<String>, StorageError> {
    match file.len().at("look at", path)? {
        len if len == size => Ok(None),
        len => Ok(Some(format!("it has {len} bytes instead of {size}"))),
    }
}

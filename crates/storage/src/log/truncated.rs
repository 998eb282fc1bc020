//! Keeps a copy of the changes that a truncation removes.
//!
//! A follower truncates only records that it does not know to be committed. But it learns of a commit late, and saves that later
//! still. If the other disks have lost these records, this may be the last copy. It goes to the root of the log directory, as
//! `quorate.truncated.OFFSET-EPOCH.log` with the first removed batch. Kafka looks only at the folders there.

use super::LogWriter;
use super::removed_files::copy;
use crate::disk::{Disk, read_at, remove_if_there};
use crate::error::{At, StorageError};
use crate::segment::Segment;
use bytes::Bytes;
use quorate_base::{Epoch, Offset};
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::{BatchHeader, HEADER_LEN, batches};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const PREFIX: &str = "quorate.truncated.";
/// The number of earlier copies that stay.
const KEPT: usize = 10;
const READ_BYTES: usize = 1024 * 1024;

impl LogWriter {
    /// Copies the batches from `from` on into a file of their own, durably, and returns its path. `None` if they change no metadata.
    /// After an error, the log itself is unchanged.
    pub fn copy_before_truncation(&self, from: Offset) -> Result<Option<PathBuf>, StorageError> {
        let (mut epoch, mut has_changes) = (None, false);
        self.read_from(from, |bytes| {
            for batch in batches(bytes).map_while(Result::ok) {
                epoch.get_or_insert(batch.header.partition_leader_epoch);
                let mut values = batch.records().filter_map(|it| it.ok()?.value);
                has_changes = has_changes || !batch.is_control() && values.any(is_change);
            }
            Ok(())
        })?;
        let (Some(epoch), Some(root), true) = (epoch, self.dir.parent(), has_changes) else {
            return Ok(None);
        };
        remove_old_copies(self.disk.as_ref(), root)?;
        let path = copy_path(root, from, epoch);
        let copied = self.copy(from, &path);
        if copied.is_err() {
            // The disk may be full.
            remove_if_there(self.disk.as_ref(), &path)?;
        }
        copied.and_then(|()| self.disk.sync_dir(root).at("sync", root)).map(|()| Some(path))
    }

    fn copy(&self, from: Offset, path: &Path) -> Result<(), StorageError> {
        let file = self.disk.create(path).at("create", path)?;
        let mut position = 0;
        self.read_from(from, |bytes| {
            file.write_at(&bytes, position).at("write", path)?;
            position += bytes.len() as u64;
            Ok(())
        })?;
        file.sync().at("sync", path)
    }

    fn read_from(
        &self,
        mut from: Offset,
        mut each: impl FnMut(Bytes) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let reader = self.reader();
        loop {
            let bytes = reader.read(from, READ_BYTES)?;
            let Some(last) = batches(bytes.clone()).map_while(Result::ok).last() else {
                return Ok(());
            };
            from = last.last_offset() + 1;
            each(bytes)?;
        }
    }
}

/// Copies these bytes of a segment in `dir`, which begin with a whole batch behind a broken one. Returns the path of the copy.
pub(crate) fn copy_behind_damage(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    segment: &Segment,
    bytes: Range<u64>,
) -> Option<PathBuf> {
    let header = read_at(segment.file.as_ref(), bytes.start, HEADER_LEN).ok()?;
    let (first, root) = (BatchHeader::parse(&header).ok()?, dir.parent()?);
    remove_old_copies(disk.as_ref(), root).ok()?;
    let path = copy_path(root, first.base_offset, first.partition_leader_epoch);
    copy(disk, &segment.file, bytes, &path).ok().map(|()| path)
}

fn copy_path(root: &Path, from: Offset, epoch: Epoch) -> PathBuf {
    root.join(format!("{PREFIX}{from}-{epoch}.log"))
}

fn remove_old_copies(disk: &dyn Disk, root: &Path) -> Result<(), StorageError> {
    let names = disk.list(root).at("list", root)?;
    let mut copies: Vec<_> = names.iter().filter_map(|it| Some((begin_of(it)?, it))).collect();
    copies.sort_unstable();
    let mut old = copies.iter().rev().skip(KEPT);
    old.try_for_each(|(_, name)| remove_if_there(disk, &root.join(name)).map(drop))
}

/// An idle leader writes two NoOp records per second.
fn is_change(value: Bytes) -> bool {
    !matches!(MetadataRecord::decode_framed(value), Ok((MetadataRecord::NoOp(_), _)))
}

fn begin_of(name: &str) -> Option<(Epoch, Offset)> {
    let (offset, epoch) = name.strip_prefix(PREFIX)?.strip_suffix(".log")?.split_once('-')?;
    Some((epoch.parse().ok()?, offset.parse().ok()?))
}

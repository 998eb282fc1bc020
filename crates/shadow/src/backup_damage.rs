//! Finds what can be read in a damaged backup, which may be the last copy of the metadata.
//!
//! A snapshot has all records before it, and the log has all records of a snapshot. So one of the two is enough.

use crate::mirror::LOG;
use crate::read_only_disk::ReadOnlyDisk;
use bytes::Bytes;
use quorate_base::{Offset, OffsetAndEpoch};
use quorate_protocol::batch::Batch;
use quorate_storage::{
    Disk, LogReader, SnapshotReader, Snapshots, StorageError, open_log, parse_segment_file_name,
    segment_file_name,
};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The log of a backup, without the parts that are damaged and not needed.
pub(crate) struct Readable {
    pub log: LogReader,
    /// What is wrong with those parts.
    pub skipped: Vec<StorageError>,
}

/// Opens the log in `dir`, which should reach `end`. Damaged snapshots disappear from `view`. Fails if damage costs the newest state.
pub(crate) fn open(
    view: &Arc<ReadOnlyDisk>,
    dir: &Path,
    end: Option<Offset>,
) -> Result<Readable, StorageError> {
    let snapshots = Snapshots::new(view.clone(), dir);
    let (mut ids, mut skipped) = (snapshots.list()?, Vec::new());
    while let Some(path) = ids.last().map(|id| snapshots.path(*id))
        && let Err(damage) = SnapshotReader::verify(view.as_ref(), &path)
    {
        view.hide(&path);
        skipped.push(damage);
        ids.pop();
    }
    let newest = ids.last().copied();
    match read(ReadOnlyDisk::default(), dir, newest) {
        Ok(log) => return Ok(Readable { log, skipped }),
        Err(damage) => skipped.push(damage),
    }
    let read_from = |id: &OffsetAndEpoch| {
        let log = read(without_start(dir, id.offset).ok()?, dir, newest).ok()?;
        (log.log_end() >= end?).then_some(log)
    };
    // The oldest snapshot after the damage leaves the most targets for a restore.
    let first = ids.partition_point(|id| read_from(id).is_none());
    match ids.get(first).and_then(read_from) {
        Some(log) => Ok(Readable { log, skipped }),
        None => Err(skipped.swap_remove(0)),
    }
}

/// The log up to the damage in one of its segments.
pub(crate) fn before(
    damage: &StorageError,
    snapshots: &Snapshots,
    dir: &Path,
) -> Option<LogReader> {
    let StorageError::Corrupt { file, position, .. } = damage else { return None };
    let (disk, last) =
        (ReadOnlyDisk::default(), parse_segment_file_name(file.file_name()?.to_str()?)?);
    disk.open_write(file).and_then(|it| it.set_len(*position)).ok()?;
    let later = segments(&disk, dir).ok()?.into_iter().filter(|base| *base > last);
    later.for_each(|base| disk.hide(&dir.join(segment_file_name(base))));
    read(disk, dir, snapshots.newest().ok()?).ok()
}

fn read(
    disk: ReadOnlyDisk,
    dir: &Path,
    newest: Option<OffsetAndEpoch>,
) -> Result<LogReader, StorageError> {
    let disk: Arc<dyn Disk> = Arc::new(disk);
    Ok(open_log(&disk, dir, LOG, newest, None)?.0.reader())
}

fn segments(disk: &ReadOnlyDisk, dir: &Path) -> io::Result<Vec<Offset>> {
    Ok(disk.list(dir)?.iter().filter_map(|it| parse_segment_file_name(it)).collect())
}

/// A view in which the log begins at `start`.
fn without_start(dir: &Path, start: Offset) -> io::Result<ReadOnlyDisk> {
    let (disk, path) = (ReadOnlyDisk::default(), |base| dir.join(segment_file_name(base)));
    let mut earlier = segments(&disk, dir)?;
    earlier.retain(|base| *base <= start);
    let bytes = Bytes::from(std::fs::read(path(*earlier.last().ok_or(io::ErrorKind::NotFound)?))?);
    // The lengths of earlier batches may be damaged too.
    let is_first = |at: &usize| {
        bytes[*at..].starts_with(&start.to_be_bytes())
            && Batch::parse(&bytes.slice(*at..), 0).is_ok_and(|it| it.is_valid_crc())
    };
    let position = (0..bytes.len()).find(is_first).unwrap_or(bytes.len());
    earlier.into_iter().for_each(|base| disk.hide(&path(base)));
    disk.create(&path(start))?.write_at(&bytes[position..], 0)?;
    Ok(disk)
}

#[cfg(test)]
mod tests {
    use crate::Backup;
    use crate::restore::{Target, find};
    use quorate_base::{CommittedMark, OffsetAndEpoch, Prng};
    use quorate_protocol::batch::encode_data_batch;
    use quorate_storage::*;
    use std::fs;
    use std::path::{Path, PathBuf};
    use std::sync::Arc;

    const NO_OP: &[u8] = &[1, 20, 0, 0];

    /// Nine records in three segments, and snapshots at 2 and 5. Returns each file, and its first offset if it is a segment.
    fn write_backup(root: &Path) -> Vec<(PathBuf, Option<i64>)> {
        let (dir, at) = (root.join(METADATA_DIR), |offset| OffsetAndEpoch { offset, epoch: 1 });
        fs::create_dir(&dir).unwrap();
        fs::write(root.join(COPY_MANIFEST), r#"{"cluster_id":"own"}"#).unwrap();
        let mark = CommittedMark { end: at(9), ..Default::default() };
        CommittedStore::new(Arc::new(FileDisk), root).save(mark).unwrap();
        let (snapshots, mut files) = (Snapshots::new(Arc::new(FileDisk), &dir), Vec::new());
        for id in [2, 5].map(at) {
            snapshots
                .create(id, 1, 1, &SnapshotVoters::Static, &mut Prng::new(1))
                .unwrap()
                .finish()
                .unwrap();
            files.push((snapshots.path(id), None));
        }
        for base in [0, 3, 6] {
            let batches = (base..base + 3)
                .flat_map(|it| encode_data_batch(it, 1, 1, &[bytes::Bytes::from_static(NO_OP)]));
            let path = dir.join(segment_file_name(base));
            fs::write(&path, Vec::from_iter(batches)).unwrap();
            files.push((path, Some(base)));
        }
        files
    }

    #[test]
    fn bad_byte_costs_only_records_that_no_other_file_has() {
        let home = tempfile::tempdir().unwrap();
        for (path, base) in write_backup(home.path()) {
            let whole = fs::read(&path).unwrap();
            let replace = |bytes: &[u8]| {
                fs::remove_file(&path).and_then(|()| fs::write(&path, bytes)).unwrap()
            };
            let batch_bytes = whole.len() / 3;
            // No checksum covers the epoch of a batch.
            for at in (0..whole.len())
                .filter(|at| base.is_none() || !(12..16).contains(&(at % batch_bytes)))
            {
                let mut bytes = whole.clone();
                bytes[at] ^= 0x40;
                replace(&bytes);
                let backup = Backup::open(home.path()).unwrap();
                let offset = base.map_or(0, |base| base + (at / batch_bytes) as i64);
                let restores = |target| find(&backup, target).is_ok();
                assert_eq!(restores(Target::Newest), offset < 5, "byte {at} of {path:?}");
                let oldest = if base.is_some() && offset < 2 { 2 } else { offset.max(5) };
                assert!(restores(Target::Offset(oldest)), "byte {at} of {path:?}");
                assert_eq!(fs::read(&path).unwrap(), bytes);
            }
            replace(&whole);
        }
    }
}

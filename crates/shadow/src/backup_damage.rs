//! Finds what can be read in a damaged backup, which may be the last copy of the metadata.
//!
//! A snapshot has all records before it, and the log has all records of a snapshot. So one of the two is enough.

use crate::mirror::LOG;
use bytes::Bytes;
use quorate_base::{Offset, OffsetAndEpoch};
use quorate_protocol::batch::Batch;
use quorate_storage::{
    Disk, LogReader, ReadOnlyDisk, SnapshotReader, Snapshots, StorageError, open_log, read_pages,
    segment_file_name, segments_in,
};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// What can be read of a backup's log.
pub(crate) struct Readable {
    /// The parts between the damaged places, the oldest first. Never empty.
    pub parts: Vec<LogReader>,
    /// The first damage that was found.
    pub damage: Option<StorageError>,
}

/// Opens the log in `dir`. Fails if no state can be read.
pub(crate) fn open(snapshots: &Snapshots, dir: &Path) -> Result<Readable, StorageError> {
    let newest = snapshots.newest()?;
    let whole = newest
        .map_or(Ok(()), |id| verify(snapshots, id))
        .and_then(|()| read(Arc::default(), dir, newest));
    match whole {
        Ok((log, was_restarted)) => {
            // A log that was cut short, or has lost its first segments, opens without an error.
            let is_short =
                was_restarted || snapshots.list()?.iter().any(|it| it.offset < log.log_start());
            let parts = if is_short { parts(snapshots, dir)? } else { Vec::new() };
            let [first, second, ..] = &parts[..] else {
                return Ok(Readable { parts: vec![log], damage: None });
            };
            let why = format!(
                "its log cannot be read from offset {} to {}",
                first.log_end(),
                second.log_start()
            );
            Ok(Readable {
                parts,
                damage: Some(StorageError::Inconsistent { dir: dir.to_owned(), why }),
            })
        }
        Err(error) if !is_damage(&error) => Err(error),
        Err(damage) => match parts(snapshots, dir)? {
            parts if parts.is_empty() => Err(damage),
            parts => Ok(Readable { parts, damage: Some(damage) }),
        },
    }
}

fn verify(snapshots: &Snapshots, id: OffsetAndEpoch) -> Result<(), StorageError> {
    SnapshotReader::verify(&ReadOnlyDisk::default(), &snapshots.path(id))
}

fn parts(snapshots: &Snapshots, dir: &Path) -> Result<Vec<LogReader>, StorageError> {
    let mut parts = Vec::<LogReader>::new();
    for start in [None].into_iter().chain(snapshots.list()?.into_iter().map(Some)) {
        let offset = start.map_or(0, |id| id.offset);
        let is_covered = parts.last().is_some_and(|it| it.log_end() >= offset);
        if !is_covered && start.is_none_or(|id| verify(snapshots, id).is_ok()) {
            parts.extend(read_until_damage(dir, start).filter(|it| it.log_end() > 0));
        }
    }
    Ok(parts)
}

/// Nothing is lost if this user only lacks a permission.
pub(crate) fn is_damage(error: &StorageError) -> bool {
    !matches!(error, StorageError::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied)
}

/// The log from a snapshot, or from offset 0, up to the next damage.
fn read_until_damage(dir: &Path, start: Option<OffsetAndEpoch>) -> Option<LogReader> {
    let disk = Arc::new(without_start(dir, start.map_or(0, |id| id.offset)).ok()?);
    let mut later = segments_in(disk.as_ref(), dir).ok()?;
    loop {
        let error = match read(disk.clone(), dir, start) {
            Ok((log, _)) => return Some(log),
            Err(error) => error,
        };
        let last = dir.join(segment_file_name(later.pop()?));
        match &error {
            StorageError::Corrupt { file, position, .. } if *file == last => {
                disk.open_write(file).and_then(|it| it.set_len(*position)).ok()?
            }
            _ => disk.hide(&last),
        }
    }
}

/// Also returns whether the snapshot has replaced the log.
pub(crate) fn read(
    disk: Arc<ReadOnlyDisk>,
    dir: &Path,
    snapshot: Option<OffsetAndEpoch>,
) -> Result<(LogReader, bool), StorageError> {
    let disk: Arc<dyn Disk> = disk;
    let (log, recovery) = open_log(&disk, dir, LOG, snapshot, None)?;
    Ok((log.reader(), recovery.restarted_at.is_some()))
}

/// A view in which the log begins at `start`.
fn without_start(dir: &Path, start: Offset) -> io::Result<ReadOnlyDisk> {
    let (disk, path) = (ReadOnlyDisk::default(), |base| dir.join(segment_file_name(base)));
    let mut earlier = segments_in(&disk, dir).map_err(io::Error::other)?;
    earlier.retain(|base| *base <= start);
    let last = earlier.last().map(|base| read_around_errors(&disk, &path(*base)));
    let bytes = Bytes::from(last.transpose()?.unwrap_or_default());
    // The lengths of earlier batches may be damaged too.
    let is_first = |at: &usize| {
        bytes[*at..].starts_with(&start.to_be_bytes())
            && Batch::parse(&bytes.slice(*at..), 0).is_ok_and(|it| it.is_valid_crc())
    };
    // No checksum covers an offset, so a neighbor may claim this one too.
    let is_continued = |at: &usize| {
        Batch::parse(&bytes.slice(*at..), 0).is_ok_and(|it| {
            let rest = &bytes[at + it.bytes.len()..];
            rest.is_empty() || rest.starts_with(&it.header.end_offset().to_be_bytes())
        })
    };
    let position = (0..bytes.len()).filter(is_first).min_by_key(|at| !is_continued(at));
    let position = position.unwrap_or(bytes.len());
    earlier.into_iter().for_each(|base| disk.hide(&path(base)));
    disk.create(&path(start))?.write_at(&bytes[position..], 0)?;
    Ok(disk)
}

fn read_around_errors(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open_read(path)?;
    Ok(read_pages(0..file.len()?, |page, at| file.read_at(page, at)))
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
    fn offset_restores_what_is_left_after_several_losses() {
        let home = tempfile::tempdir().unwrap();
        let files = write_backup(home.path());
        fs::remove_file(&files[3].0).unwrap();
        fs::write(home.path().join(COMMITTED), "?").unwrap();
        let backup = Backup::open(home.path()).unwrap();
        assert!(find(&backup, Target::Newest).is_err());
        let left = (1..=9).filter(|it| find(&backup, Target::Offset(*it)).is_ok());
        assert_eq!(Vec::from_iter(left), [1, 2, 3, 5]);
    }

    /// Each segment keeps its first 0 to 3 records, or is deleted.
    #[test]
    fn cut_segments_cost_only_records_that_no_other_file_has() {
        for case in 0..125 {
            let (home, mut left) = (tempfile::tempdir().unwrap(), Vec::new());
            let segments = write_backup(home.path()).split_off(2);
            for ((path, base), kept) in segments.iter().zip([case % 5, case / 5 % 5, case / 25]) {
                let bytes = fs::read(path).unwrap();
                fs::remove_file(path).unwrap();
                if kept < 4 {
                    fs::write(path, &bytes[..bytes.len() / 3 * kept]).unwrap();
                    left.extend((base.unwrap()..).take(kept));
                }
            }
            let is_left = |target: &i64| {
                [0, 2, 5]
                    .into_iter()
                    .any(|start| start <= *target && (start..*target).all(|it| left.contains(&it)))
            };
            for when in ["before", "after"] {
                let backup = Backup::open(home.path()).unwrap();
                let found = (1..=9).filter(|it| find(&backup, Target::Offset(*it)).is_ok());
                assert_eq!(
                    Vec::from_iter(found),
                    Vec::from_iter((1..=9).filter(is_left)),
                    "case {case}: {left:?} {when} the next backup"
                );
                drop(crate::Mirror::open(home.path(), "own", "backup", 1, 1));
            }
        }
    }

    #[test]
    fn stray_snapshot_does_not_replace_a_backup() {
        let home = tempfile::tempdir().unwrap();
        let files = write_backup(home.path());
        let snapshots = Snapshots::new(Arc::new(FileDisk), &home.path().join(METADATA_DIR));
        let stray = OffsetAndEpoch { offset: 50, epoch: 1 };
        snapshots
            .create(stray, 1, 1, &SnapshotVoters::Static, &mut Prng::new(1))
            .unwrap()
            .finish()
            .unwrap();
        let error = crate::Mirror::open(home.path(), "own", "backup", 1, 1).err().unwrap();
        assert!(error.to_string().contains("Move that file away"), "{error}");
        assert_eq!(Backup::open(home.path()).err().unwrap().to_string(), error.to_string());
        assert!(files.iter().all(|(path, _)| path.exists()));

        fs::write(&files[3].0, "damaged").unwrap();
        assert_eq!(Backup::open(home.path()).err().unwrap().to_string(), error.to_string());
    }

    #[test]
    fn backup_continues_after_pages_were_written_out_of_order() {
        let home = tempfile::tempdir().unwrap();
        let (last, _) = write_backup(home.path()).pop().unwrap();
        let later = encode_data_batch(10, 1, 1, &[bytes::Bytes::from_static(NO_OP)]);
        fs::write(&last, [&fs::read(&last).unwrap()[..], &[0; 99], &later].concat()).unwrap();
        let mirror = crate::Mirror::open(home.path(), "own", "backup", 1, 1).unwrap();
        assert_eq!(mirror.reader().log_end(), 9);
    }

    #[test]
    fn shadow_does_not_take_over_a_backup() {
        let home = tempfile::tempdir().unwrap();
        let open = |purpose| crate::Mirror::open(home.path(), "own", purpose, 1, 1).map(drop);
        open("backup").unwrap();
        assert!(open("shadow").unwrap_err().to_string().contains("would delete its history"));
        open("backup").unwrap();
    }

    #[test]
    fn bad_sector_does_not_hide_what_follows() {
        let bytes = read_pages(0..9000, |page, at| {
            page.fill(1);
            if at == 4096 { Err(std::io::Error::other("bad sector")) } else { Ok(page.len()) }
        });
        assert_eq!([4095, 4096, 8191, 8192, 8999].map(|at| bytes[at]), [1, 0, 0, 1, 1]);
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
            // Nothing precedes the epoch of the first batch of a part.
            let is_first_epoch = |at: &usize| {
                let is_first = |base| [0, 2, 5].contains(&(base + (at / batch_bytes) as i64));
                base.is_some_and(is_first) && (12..16).contains(&(at % batch_bytes))
            };
            for at in (0..whole.len()).filter(|at| !is_first_epoch(at)) {
                let mut bytes = whole.clone();
                // The lowest bit of an offset gives that of a neighbor.
                bytes[at] ^= if at % batch_bytes == 7 { 1 } else { 0x40 };
                replace(&bytes);
                let backup = Backup::open(home.path()).unwrap();
                let offset = base.map_or(0, |base| base + (at / batch_bytes) as i64);
                let restores = |target| find(&backup, target).is_ok();
                assert_eq!(restores(Target::Newest), offset < 5, "byte {at} of {path:?}");
                for target in 1..=9 {
                    let has_snapshot = [2, 5].iter().any(|it| (offset + 1..=target).contains(it));
                    let is_left = base.is_none() || target <= offset || has_snapshot;
                    assert_eq!(
                        restores(Target::Offset(target)),
                        is_left,
                        "{target}: byte {at} of {path:?}"
                    );
                }
                assert_eq!(fs::read(&path).unwrap(), bytes);
            }
            replace(&whole);
        }
    }
}

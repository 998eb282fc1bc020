//! The new metadata directory of a recovery. It is written next to the old one, and then replaces it as a whole.

use super::backup::{WHOLE, copy};
use super::execute::{Continuation, ExecuteError, discard};
use super::owner::Owner;
use super::plan::{NewVoters, Plan};
use crate::{Inspection, Kind};
use bytes::Bytes;
use quorate_base::{Offset, OffsetAndEpoch, Prng};
use quorate_metadata::Image;
use quorate_protocol::MetadataRecord;
use quorate_storage::{
    BOOTSTRAP_SNAPSHOT_ID, Disk, METADATA_DIR, REPLACED_DIR, SnapshotVoters, Snapshots,
    StorageError,
};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The extension of the old directory during an exchange that takes three steps.
const SET_ASIDE: &str = "replaced";
/// The extension of the new directory until that exchange.
const UNFINISHED: &str = "recovering";

/// What to do if a recovery has ended between these steps.
pub(super) fn interrupted_exchange(root: &Path) -> Option<String> {
    let log = root.join(METADATA_DIR);
    let log = fs::read_link(&log).map_or(log, |target| root.join(target));
    let aside = log.with_added_extension(SET_ASIDE);
    let shown = log.display();
    let remedy = match (log.exists(), log.with_added_extension(UNFINISHED).exists()) {
        (true, false) => {
            "The new log is in place, so move that folder out of the log directory".to_owned()
        }
        (true, true) => format!(
            "A controller has started since, and has created a new {shown}. Move that one out of the log directory, rename the old log to it"
        ),
        (false, _) => format!("Rename it to {shown}"),
    };
    aside.is_dir().then(|| format!("an interrupted recovery has left the old log in {}. {remedy}, and run this command again", aside.display()))
}

/// The new directory until it is complete. After the exchange, the old one until it is deleted.
pub(crate) fn unfinished(root: &Path) -> PathBuf {
    real_log_dir(root).with_added_extension(UNFINISHED)
}

/// Removes the [`unfinished`] directory, if there is one.
pub(super) fn remove_unfinished(root: &Path) -> Result<(), ExecuteError> {
    let dir = unfinished(root);
    match fs::remove_dir_all(&dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => at("remove", &dir, other),
    }
}

/// `__cluster_metadata-0` may be a link to another disk, where the log must stay.
pub(super) fn real_log_dir(root: &Path) -> PathBuf {
    let dir = root.join(METADATA_DIR);
    fs::canonicalize(&dir).unwrap_or(dir)
}

/// Subfolders would be deleted with the old log, and the copy lacks them. They may hold segments that an operator has saved.
fn check_subfolders(root: &Path) -> Result<(), ExecuteError> {
    let log = root.join(METADATA_DIR);
    let mut entries = fs::read_dir(&log).into_iter().flatten().flatten().map(|it| it.path());
    match entries.find(|it| it.is_dir() && !it.ends_with(REPLACED_DIR)) {
        Some(other) => {
            let why = format!("{} would be deleted with it. Move that away", other.display());
            at("replace", &log, Err(io::Error::other(why)))
        }
        None => Ok(()),
    }
}

/// The snapshots that belong to the kept log.
pub(super) fn kept_snapshots(kept: &Inspection) -> Vec<(OffsetAndEpoch, PathBuf)> {
    let log = &kept.log;
    let contradicts = |path: &Path| {
        kept.findings.iter().any(|it| {
            let other =
                matches!(it.kind, Kind::SnapshotOtherHistory { .. } | Kind::SnapshotTwice { .. });
            other && it.place.path == path
        })
    };
    let snapshots = log.snapshots.iter().filter(|it| {
        if log.is_replaced {
            return it.is_whole && [BOOTSTRAP_SNAPSHOT_ID, log.end].contains(&it.id);
        }
        let fits = it.id.offset >= log.start || it.id == BOOTSTRAP_SNAPSHOT_ID;
        it.is_whole && fits && it.id.offset <= log.end.offset && !contradicts(&it.path)
    });
    snapshots.map(|it| (it.id, it.path.clone())).collect()
}

/// A metadata directory that is not in use yet.
pub(super) struct NewLog {
    root: PathBuf,
    dir: PathBuf,
}

impl NewLog {
    /// Writes and syncs the directory: the kept part of the source's log, and what follows it.
    pub fn write(
        disk: &Arc<dyn Disk>,
        root: &Path,
        plan: &Plan,
        after: &Continuation,
        now_ms: i64,
    ) -> Result<NewLog, ExecuteError> {
        check_subfolders(root)?;
        let new = NewLog { dir: unfinished(root), root: root.to_owned() };
        remove_unfinished(root)?;
        at("create", &new.dir, fs::create_dir(&new.dir))?;
        new.fill(disk, plan, after, now_ms).inspect_err(|_| discard(&new.dir))?;
        Ok(new)
    }

    fn fill(
        &self,
        disk: &Arc<dyn Disk>,
        plan: &Plan,
        after: &Continuation,
        now_ms: i64,
    ) -> Result<(), ExecuteError> {
        if let Ok(old) = fs::metadata(self.root.join(METADATA_DIR)) {
            at("protect", &self.dir, fs::set_permissions(&self.dir, old.permissions()))?;
        }
        self.copy_kept(plan)?;
        let path = self.segment(plan.end.offset);
        let write = || {
            // Use a new segment, so that the earlier ones stay unchanged.
            let mut file = File::create(&path)?;
            after.batches.iter().try_for_each(|batch| file.write_all(batch))?;
            file.sync_all()
        };
        at("write", &path, write())?;
        if let Some(image) = &after.raised {
            let id = OffsetAndEpoch { offset: after.end, epoch: plan.epoch };
            self.write_snapshot(disk, id, image, plan, now_ms)?;
        }
        Ok(())
    }

    /// Frees its space after an error. The folder stays, and shows that the recovery has not finished.
    pub fn empty(&self) {
        for entry in fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            let _ = fs::remove_file(entry.path());
        }
    }

    /// Its path until it replaces the old directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Replaces the old metadata directory. That is then the [`unfinished`] one.
    pub fn put_in_place(&self) -> Result<(), ExecuteError> {
        Owner::of(&self.root)?.take(&self.dir)?;
        at("sync", &self.dir, sync(&self.dir))?;
        let old = real_log_dir(&self.root);
        at("replace", &old, exchange(&self.dir, &old))?;
        let parent = old.parent().unwrap_or(&self.root);
        at("sync", parent, sync(parent))
    }

    fn segment(&self, base_offset: Offset) -> PathBuf {
        self.dir.join(format!("{base_offset:020}.log"))
    }

    fn copy_kept(&self, plan: &Plan) -> Result<(), ExecuteError> {
        let kept = &plan.source().inspection;
        // If a snapshot ends after the log, the new log starts at the end of the snapshot.
        let log_end = kept.log.segments.iter().rfind(|it| it.batches > 0).map(|it| it.end_offset);
        let restarts = log_end.unwrap_or(kept.log.start) < plan.end.offset;
        let segments = kept.log.segments.iter().filter(|it| it.whole_bytes > 0 && !restarts);
        for it in segments {
            let to = self.segment(it.base_offset);
            at("copy", &it.path, copy(&it.path, &to, it.skipped_bytes..it.whole_bytes))?;
        }
        let snapshots = kept_snapshots(kept).into_iter().map(|(_, path)| path);
        for from in snapshots {
            let to = self.dir.join(from.file_name().unwrap_or_default());
            at("copy", &from, copy(&from, &to, WHOLE))?;
        }
        Ok(quorate_storage::ensure_partition_metadata(&quorate_storage::FileDisk, &self.dir)?)
    }

    /// Writes a snapshot at the new end. It is for brokers with a snapshot from the lost part, because Kafka's brokers
    /// start from their newest snapshot. Quorate's leaders send it to every node from before the recovery.
    fn write_snapshot(
        &self,
        disk: &Arc<dyn Disk>,
        id: OffsetAndEpoch,
        image: &Image,
        plan: &Plan,
        now_ms: i64,
    ) -> Result<(), ExecuteError> {
        let snapshots = Snapshots::new(disk.clone(), &self.dir);
        let voters = match &plan.new_voters {
            NewVoters::Static(_) => SnapshotVoters::Static,
            NewVoters::Dynamic { kraft_version, voters } => {
                SnapshotVoters::Dynamic { kraft_version: *kraft_version, voters: voters.clone() }
            }
        };
        let write = |id, time_ms, voters, records: &mut dyn Iterator<Item = Bytes>| {
            // The random number is only for the name of the temporary file, and no other process writes here.
            let prng = &mut Prng::new(0);
            let mut writer = snapshots.create(id, time_ms, now_ms, voters, prng)?;
            for record in records {
                writer.append(record)?;
            }
            writer.finish()?;
            Ok::<_, StorageError>(())
        };
        // Keep a snapshot with epoch 0, as Kafka's format tool writes it. Otherwise Kafka's leader sends its newest
        // snapshot to every node whose epoch is before that of its oldest snapshot. A running broker then deletes the
        // data of all topics that are not in the snapshot.
        if kept_snapshots(&plan.source().inspection).is_empty() {
            write(BOOTSTRAP_SNAPSHOT_ID, 0, &SnapshotVoters::Static, &mut std::iter::empty())?;
        }
        let encoded = |(record, version): (MetadataRecord, i16)| {
            record.encode_framed(version).expect("an image's records can be written")
        };
        write(id, now_ms, &voters, &mut image.to_records().map(encoded))?;
        Ok(())
    }
}

/// Exchanges two directories. Both names exist at all times, unless the file system does not support that.
fn exchange(new: &Path, old: &Path) -> io::Result<()> {
    match renameat_with(CWD, new, CWD, old, RenameFlags::EXCHANGE) {
        Ok(()) => Ok(()),
        // The kept log comes from a broker, and this voter never had one.
        Err(Errno::NOENT) => fs::rename(new, old),
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {
            let aside = new.with_extension(SET_ASIDE);
            fs::rename(old, &aside)?;
            fs::rename(new, old)?;
            fs::rename(&aside, new)
        }
        Err(error) => Err(error.into()),
    }
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

fn at<T>(doing: &'static str, path: &Path, result: io::Result<T>) -> Result<T, ExecuteError> {
    result.map_err(|error| ExecuteError::io(doing, path, error))
}

#[cfg(test)]
#[test]
fn log_of_a_start_is_not_taken_for_the_new_one() {
    let root = tempfile::tempdir().unwrap();
    let log = root.path().join(METADATA_DIR);
    let advice_with = |folder: PathBuf| {
        fs::create_dir(folder).unwrap();
        interrupted_exchange(root.path()).unwrap()
    };
    assert!(advice_with(log.with_added_extension(SET_ASIDE)).contains("Rename it"));
    assert!(advice_with(log.clone()).contains("is in place"));
    assert!(advice_with(unfinished(root.path())).contains("rename the old log"));
}

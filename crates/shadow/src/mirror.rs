//! A local copy of a quorum's committed log and snapshots, in Kafka's file format, which follows the quorum.
//!
//! Only committed batches are written, so the copy is never truncated. Batches after the high watermark wait in memory.
//! Before anything is appended, each leader has to show the last batch of the copy. If it has another one, or none, its
//! quorum has lost committed records, or belongs to another cluster with the same id. That is reported as an error.
//!
//! The directory contains `mirror.json`, `quorate.committed` and `__cluster_metadata-0`. It has no `meta.properties`,
//! so that no controller can start on it by mistake.

use crate::backup_damage::is_damage;
use crate::{ShadowError, storage_at};
use bytes::{Bytes, BytesMut};
use quorate_base::{Offset, OffsetAndEpoch, Prng};
use quorate_client::{Comparison, LiveLog, LiveOptions, Step as Fetched};
use quorate_protocol::batch::BatchHeader;
use quorate_storage::{
    COPY_MANIFEST, CommittedStore, CopyManifest, Disk, DiskLock, EPOCH_CHECKPOINT, FileDisk, LOCK,
    LogConfig, LogReader, LogWriter, METADATA_DIR, ReadOnlyDisk, Snapshots, StorageError, open_log,
    remove_leftovers, sync_found_files,
};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Small segments, because old data is only deleted in whole segments.
pub(crate) const LOG: LogConfig =
    LogConfig { segment_bytes: 64 * 1024 * 1024, segment_ms: 7 * 24 * 3600 * 1000 };
/// The limit for batches that are fetched but not committed. Beyond it they are dropped and fetched again.
const PENDING_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The committed offset is saved at most this often.
const MARK_INTERVAL_MS: u64 = 1000;

/// The purpose of a copy whose history must be kept.
const BACKUP: &str = "backup";

/// The result of one step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// There are no new committed records.
    Idle,
    /// New records were appended.
    Appended {
        /// The old end of the log.
        from: Offset,
        /// The new end of the log.
        to: Offset,
    },
    /// The leader's log starts after the end of this copy. The copy fetched the leader's snapshot and continues from
    /// there.
    Restarted {
        /// The snapshot.
        at: OffsetAndEpoch,
        /// Whether records were skipped. False only if the copy was empty.
        skipped: bool,
    },
}

/// Opening a log gives it up for a snapshot that is ahead of it. A backup fetches no such snapshot once it has records.
/// If the log is damaged, the mark alone shows where it ended.
pub(crate) fn check_own_snapshot(
    dir: &Path,
    snapshots: &Snapshots,
    id: OffsetAndEpoch,
    cluster_id: &str,
    marked: OffsetAndEpoch,
) -> Result<(), ShadowError> {
    let view: Arc<dyn Disk> = Arc::new(ReadOnlyDisk::default());
    let is_ahead = (id.offset > marked.offset || id.epoch > marked.epoch)
        && open_log(&view, &dir.join(METADATA_DIR), LOG, Some(id), None)
            .map_or_else(|error| is_damage(&error), |it| it.1.restarted_at.is_some());
    if !is_ahead && snapshots.cluster_of(id).is_none_or(|it| it == cluster_id) {
        return Ok(());
    }
    let why = format!(
        "the snapshot {} does not belong to its log. Move that file away",
        snapshots.path(id).display()
    );
    Err(ShadowError::NotAMirror { dir: dir.to_owned(), why })
}

/// Opening a log that ends before its newest snapshot would give up the whole history.
fn check_reaches(dir: &Path, id: OffsetAndEpoch) -> Result<(), ShadowError> {
    match crate::backup_damage::read(Arc::default(), &dir.join(METADATA_DIR), Some(id)) {
        Ok((_, true)) => {
            Err(damaged_backup(dir, &format!("its log ends before its snapshot at {id}")))
        }
        _ => Ok(()),
    }
}

fn damaged_backup(dir: &Path, damage: &str) -> ShadowError {
    let why = format!(
        "{damage}. If it was copied, copy it again. Otherwise keep it for `quorate restore`, and begin a new backup in another directory"
    );
    ShadowError::NotAMirror { dir: dir.to_owned(), why }
}

/// The errors of the log have advice for a voter.
fn with_advice_for_backup(dir: &Path, error: StorageError) -> ShadowError {
    match error {
        StorageError::Corrupt { file, position, why } => {
            damaged_backup(dir, &format!("{} is corrupt at byte {position}: {why}", file.display()))
        }
        StorageError::Inconsistent { why, .. } => damaged_backup(dir, &why),
        other => other.into(),
    }
}

/// A directory with a copy that follows a quorum.
pub struct Mirror {
    dir: PathBuf,
    log: LogWriter,
    reader: LogReader,
    snapshots: Snapshots,
    prng: Prng,
    /// Batches after the end of the copy that are not committed yet.
    pending: BytesMut,
    high_watermark: Option<Offset>,
    may_skip: bool,
    /// The number of bytes fetched over the network.
    pub fetched_bytes: u64,
    committed: CommittedStore,
    /// The last saved committed offset, with the wall time when it was saved.
    marked: (i64, OffsetAndEpoch),
    _lock: Box<dyn DiskLock>,
}

impl Mirror {
    /// Opens or creates the copy in `dir`. Refuses a directory of another cluster or with other files. `seed` is for
    /// the names of temporary files, and `now_ms` is the wall time.
    pub fn open(
        dir: &Path,
        cluster_id: &str,
        purpose: &str,
        seed: u64,
        now_ms: i64,
    ) -> Result<Mirror, ShadowError> {
        let disk: Arc<dyn Disk> = Arc::new(FileDisk);
        if quorate_storage::is_among_logs(dir) {
            let why = "it is inside a node's log directory, where another folder can keep the node from starting; give a directory outside of it";
            return Err(ShadowError::NotAMirror { dir: dir.to_owned(), why: why.to_owned() });
        }
        if !dir.is_dir() {
            disk.create_dir_all(dir).map_err(|source| storage_at(dir, source))?;
            // The metadata has secrets. Some file systems have no modes, so this may fail.
            let _ = std::fs::set_permissions(dir, PermissionsExt::from_mode(0o700));
        }
        adopt(disk.as_ref(), dir, cluster_id, purpose, now_ms)?;
        let lock = disk.lock(&dir.join(LOCK))?;
        let metadata = dir.join(METADATA_DIR);
        disk.create_dir_all(&metadata).map_err(|source| storage_at(&metadata, source))?;
        sync_found_files(&disk, dir)?;
        remove_leftovers(disk.as_ref(), &metadata)?;
        let snapshots = Snapshots::new(disk.clone(), &metadata);
        let newest = snapshots.newest()?;
        let committed = CommittedStore::new(disk.clone(), dir);
        // A damaged mark is replaced.
        let mark = committed.load().ok().flatten();
        let marked = mark.as_ref().map(|it| it.end).unwrap_or_default();
        if let Some(id) = newest.filter(|_| purpose == BACKUP && marked.offset > 0) {
            check_own_snapshot(dir, &snapshots, id, cluster_id, marked)?;
            check_reaches(dir, id)?;
        }
        // A lost end is fetched again, even below the mark. Only the mark shows that a hole comes from a power cut.
        let opened = match open_log(&disk, &metadata, LOG, newest, None) {
            Err(StorageError::Corrupt { .. }) => {
                open_log(&disk, &metadata, LOG, newest, mark.as_ref())
            }
            Err(error) if error.is_disk_full() => {
                // The log writes this file again from its batches, and needs the room of the old one for that.
                let _ = disk.remove(&metadata.join(EPOCH_CHECKPOINT));
                remove_leftovers(disk.as_ref(), &metadata)?;
                open_log(&disk, &metadata, LOG, newest, None)
            }
            opened => opened,
        };
        let (mut log, _) = match opened {
            Err(error) if purpose == BACKUP => return Err(with_advice_for_backup(dir, error)),
            opened => opened?,
        };
        log.remember_identity(dir.join(COPY_MANIFEST))?;
        let reader = log.reader();
        let mut mirror = Mirror {
            dir: dir.to_owned(),
            pending: BytesMut::new(),
            high_watermark: None,
            may_skip: false,
            fetched_bytes: 0,
            committed,
            marked: (now_ms, marked),
            prng: Prng::new(seed),
            log,
            reader,
            snapshots,
            _lock: lock,
        };
        match mirror.mark_committed() {
            // Only an open copy can delete old snapshots. Later steps save the mark.
            Err(error) if !error.is_disk_full() => Err(error),
            _ => Ok(mirror),
        }
    }

    /// The directory given to [`Mirror::open`].
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Allows the copy to skip records. If the leader's log starts after the end of the copy, the copy is replaced by
    /// the leader's snapshot. Without this, that is an error.
    pub fn may_skip(mut self) -> Mirror {
        self.may_skip = true;
        self
    }

    /// Reads the log.
    pub fn reader(&self) -> &LogReader {
        &self.reader
    }

    /// The snapshots fetched so far.
    pub fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// The end offset of the copy, and the epoch of its last record.
    pub fn end(&self) -> Result<OffsetAndEpoch, ShadowError> {
        let offset = self.reader.log_end();
        let epoch = match self.reader.epochs().last_epoch() {
            Some(epoch) => epoch,
            None => self.snapshots.newest()?.map_or(0, |id| id.epoch),
        };
        Ok(OffsetAndEpoch { offset, epoch })
    }

    /// The leader's last known high watermark.
    pub fn high_watermark(&self) -> Option<Offset> {
        self.high_watermark
    }

    /// Starts to read the quorum's log from the end of this copy, for [`Mirror::step`].
    pub fn follow(&self, options: LiveOptions) -> Result<LiveLog, ShadowError> {
        let epochs = self.reader.epochs();
        let starts = epochs.starts().iter().map(|it| (it.epoch, it.start_offset)).collect();
        let offset = self.reader.log_start();
        let epoch = epochs.epoch_at(offset).unwrap_or(0);
        Ok(LiveLog::resume(options, OffsetAndEpoch { offset, epoch }, self.end()?, starts))
    }

    /// Exchanges one request with the leader. If the error is temporary ([`ShadowError::is_transient`]), call this
    /// again.
    pub fn step(&mut self, source: &mut LiveLog, now_ms: i64) -> Result<Step, ShadowError> {
        let fetched = source.poll()?;
        let continues_copy = matches!(fetched, Fetched::Records(_) | Fetched::Idle);
        if continues_copy && !source.is_compared() {
            self.compare(source)?;
            if !self.pending.is_empty() {
                // They may come from another leader.
                self.forget_pending(source)?;
                return Ok(Step::Idle);
            }
        }
        match fetched {
            Fetched::Records(records) => self.take(&records, source)?,
            Fetched::Idle => {}
            Fetched::Snapshot(id) => return self.restart(source, id),
            Fetched::Diverged(to) => return self.diverge(source, to),
            Fetched::NoLeader(attempts) => {
                return Err(ShadowError::Unreachable(attempts.to_string()));
            }
        }
        self.high_watermark = source.high_watermark();
        let step = self.commit();
        if step.is_err() {
            // The batches that were not written must be fetched again.
            self.forget_pending(source)?;
        }
        let step = step?;
        if now_ms.saturating_sub(self.marked.0).unsigned_abs() >= MARK_INTERVAL_MS {
            self.marked.0 = now_ms;
            self.mark_committed()?;
        }
        Ok(step)
    }

    /// Fetches a snapshot from the leader into the copy. Returns false if the leader no longer has it, or if the leader
    /// changed.
    pub fn fetch_snapshot(
        &mut self,
        source: &mut LiveLog,
        id: OffsetAndEpoch,
    ) -> Result<bool, ShadowError> {
        // Otherwise the snapshot could look like a stray one after a crash.
        self.mark_committed()?;
        let mut receiver = self.snapshots.receive(id, &mut self.prng)?;
        let is_whole = source.fetch_snapshot(id, &mut |piece| -> Result<(), ShadowError> {
            self.fetched_bytes += piece.len() as u64;
            Ok(receiver.append(piece)?)
        })?;
        if is_whole {
            receiver.finish()?;
        }
        Ok(is_whole)
    }

    /// Deletes everything older than the snapshot `keep`: log segments and snapshots that end before it.
    pub fn forget_below(&mut self, keep: OffsetAndEpoch) -> Result<usize, ShadowError> {
        // Snapshots first: they make room for the log's checkpoint of epochs.
        let snapshots = self.snapshots.remove_below(keep.offset)?.len();
        Ok(snapshots + self.log.advance_start(keep.offset.min(self.reader.log_end()))?)
    }

    /// Whether the log of this quorum contains the last batch of this copy. Also false if no leader responds.
    pub fn continues_in(&self, quorum: LiveOptions) -> Result<bool, ShadowError> {
        let mut source = self.follow(quorum)?;
        Ok(match (source.poll(), self.last_batch()?) {
            (Ok(Fetched::Records(_) | Fetched::Idle), last) => {
                matches!(source.compare(last.as_ref()), Ok(Comparison::Same | Comparison::Deleted))
            }
            (Ok(Fetched::Snapshot(id)), Some(last)) => {
                matches!(source.decline_snapshot(id, &last), Ok(Comparison::Same))
            }
            _ => false,
        })
    }

    fn last_batch(&self) -> Result<Option<BatchHeader>, ShadowError> {
        let end = self.reader.log_end();
        if end == self.reader.log_start() {
            return Ok(None);
        }
        Ok(BatchHeader::parse(&self.reader.read(end - 1, 1)?).ok())
    }

    /// Checks that the leader's log contains the last batch of this copy.
    fn compare(&mut self, source: &mut LiveLog) -> Result<(), ShadowError> {
        let last = self.last_batch()?;
        let compared = source.compare(last.as_ref())?;
        self.accept_comparison(source, compared, last)
    }

    /// Fails if the leader has another batch than `last`, or has not responded.
    fn accept_comparison(
        &mut self,
        source: &mut LiveLog,
        compared: Comparison,
        last: Option<BatchHeader>,
    ) -> Result<(), ShadowError> {
        let leader = leader(source);
        let why = match (compared, last) {
            (Comparison::Different, Some(last)) => format!(
                "the record at offset {} in epoch {} is another one",
                last.base_offset, last.partition_leader_epoch
            ),
            (Comparison::Unknown, _) => {
                self.forget_pending(source)?;
                let why = format!("{leader} did not return the last record of this copy");
                return Err(ShadowError::Unreachable(why));
            }
            _ => return Ok(()),
        };
        Err(ShadowError::LostHistory { leader, why })
    }

    fn take(&mut self, records: &Bytes, source: &mut LiveLog) -> Result<(), ShadowError> {
        self.fetched_bytes += records.len() as u64;
        if self.pending.len() + records.len() > PENDING_BYTES_MAX {
            return self.forget_pending(source);
        }
        self.pending.extend_from_slice(records);
        Ok(())
    }

    /// Writes the waiting batches that are now committed.
    fn commit(&mut self) -> Result<Step, ShadowError> {
        let high_watermark = self.high_watermark.unwrap_or(0);
        let (mut len, mut written_ms) = (0, 0);
        while let Ok(header) = BatchHeader::parse(&self.pending[len..]) {
            if header.end_offset() > high_watermark {
                break;
            }
            len += header.size();
            // The age of a segment counts by the leader's clock.
            written_ms = header.max_timestamp;
        }
        if len == 0 {
            return Ok(Step::Idle);
        }
        let from = self.reader.log_end();
        self.log.append(&self.pending.split_to(len).freeze(), written_ms)?;
        let to = self.log.sync()?;
        Ok(Step::Appended { from, to })
    }

    /// Saves that everything in this copy is committed, as controllers do for their own logs. `fsck` and `restore`
    /// need that. While the copy grows, the saved offset may be up to a
    /// second old. It never goes back: if the end of the copy is lost, only this shows it until that part is fetched again.
    pub(crate) fn mark_committed(&mut self) -> Result<(), ShadowError> {
        let end = self.end()?;
        if self.marked.1.offset < end.offset {
            self.log.check_in_place()?;
            self.committed.save(end)?;
            self.marked.1 = end;
        }
        Ok(())
    }

    fn restart(&mut self, source: &mut LiveLog, id: OffsetAndEpoch) -> Result<Step, ShadowError> {
        let end = self.end()?;
        if !self.pending.is_empty() {
            self.forget_pending(source)?;
            return Ok(Step::Idle);
        }
        if id.offset < end.offset {
            return Err(ShadowError::lost_history(leader(source), end, id));
        }
        if end.offset > 0 && !self.may_skip {
            if let Some(last) = self.last_batch()? {
                let compared = source.decline_snapshot(id, &last)?;
                if compared != Comparison::Deleted {
                    return self
                        .accept_comparison(source, compared, Some(last))
                        .map(|()| Step::Idle);
                }
            }
            return Err(ShadowError::Gap { leader: leader(source), ours: end, theirs: id });
        }
        if !self.fetch_snapshot(source, id)? {
            return Err(ShadowError::Unreachable(format!("the leader dropped snapshot {id}")));
        }
        self.log.reset_to_snapshot(id)?;
        source.installed(id);
        self.mark_committed()?;
        Ok(Step::Restarted { at: id, skipped: end.offset > 0 })
    }

    fn diverge(&mut self, source: &mut LiveLog, to: OffsetAndEpoch) -> Result<Step, ShadowError> {
        let end = self.end()?;
        if to.offset < end.offset {
            return Err(ShadowError::lost_history(leader(source), end, to));
        }
        // Only uncommitted batches differ.
        self.forget_pending(source)?;
        Ok(Step::Idle)
    }

    /// Drops the uncommitted batches, so that they are fetched again.
    fn forget_pending(&mut self, source: &mut LiveLog) -> Result<(), ShadowError> {
        self.pending.clear();
        let end = self.end()?;
        source.truncate(end.epoch, end.offset);
        Ok(())
    }
}

impl Drop for Mirror {
    /// Saves the latest committed offset. A command that reports success calls [`crate::Shadow::save_end`] before.
    fn drop(&mut self) {
        let _ = self.mark_committed();
    }
}

/// The controller that responded last, for messages.
fn leader(source: &LiveLog) -> String {
    let address = source.leader_address().unwrap_or("the leader");
    match source.leader_id() {
        Some(id) => format!("controller {id} at {address}"),
        None => address.to_owned(),
    }
}

/// Marks an empty directory as a copy of this cluster. Fails if it is a copy of another one or contains other files.
fn adopt(
    disk: &dyn Disk,
    dir: &Path,
    cluster_id: &str,
    purpose: &str,
    now_ms: i64,
) -> Result<(), ShadowError> {
    let refused = |why: String| ShadowError::NotAMirror { dir: dir.to_owned(), why };
    if let Some(manifest) = manifest(dir)? {
        let (known, is_backup) = (manifest.cluster_id, manifest.purpose == BACKUP);
        return match known == cluster_id {
            true if is_backup && purpose != BACKUP => Err(refused(format!(
                "it is a backup, and `quorate {purpose}` would delete its history; give another directory"
            ))),
            true if !is_backup && purpose == BACKUP => {
                write_manifest(disk, dir, cluster_id, purpose, now_ms)
            }
            true => Ok(()),
            false => Err(refused(format!(
                "it is a copy of cluster {known}, and {cluster_id} answers; give another directory"
            ))),
        };
    }
    let names = disk.list(dir).map_err(|source| storage_at(dir, source))?;
    // The list has no folders. A log in there may be that of any cluster.
    let log = disk.list(&dir.join(METADATA_DIR)).unwrap_or_default();
    let log = log.first().map(|name| format!("{METADATA_DIR}/{name}"));
    let is_own = |name: &str| name == LOCK || name.strip_suffix(".tmp") == Some(COPY_MANIFEST);
    if let Some(other) = names.into_iter().find(|name| !is_own(name)).or(log) {
        return Err(refused(format!(
            "it holds {other} and no {COPY_MANIFEST}; give an empty directory, so that nothing else is touched"
        )));
    }
    write_manifest(disk, dir, cluster_id, purpose, now_ms)
}

fn write_manifest(
    disk: &dyn Disk,
    dir: &Path,
    cluster_id: &str,
    purpose: &str,
    now_ms: i64,
) -> Result<(), ShadowError> {
    let manifest = CopyManifest { cluster_id: cluster_id.to_owned(), purpose: purpose.to_owned() };
    let path = dir.join(COPY_MANIFEST);
    Ok(quorate_storage::replace_file(disk, &path, manifest.to_text(now_ms).as_bytes())?)
}

/// The content of `mirror.json`, if there is that file.
fn manifest(dir: &Path) -> Result<Option<CopyManifest>, ShadowError> {
    let path = dir.join(COPY_MANIFEST);
    let damaged = || ShadowError::NotAMirror {
        dir: dir.to_owned(),
        why: format!(
            r#"{COPY_MANIFEST} is damaged. Write {{"cluster_id":"ID","purpose":"backup"}} to it, with the id from a broker's meta.properties"#
        ),
    };
    match std::fs::read_to_string(&path) {
        Ok(text) => CopyManifest::parse(&text).map(Some).ok_or_else(damaged),
        Err(error) if error.kind() == std::io::ErrorKind::InvalidData => Err(damaged()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(storage_at(&path, source)),
    }
}

/// The cluster of a copy. `None` if the directory is not a copy.
pub fn mirrored_cluster(dir: &Path) -> Result<Option<String>, ShadowError> {
    Ok(manifest(dir)?.map(|it| it.cluster_id))
}

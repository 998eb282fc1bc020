//! Snapshots of the metadata: `%020d-%010d.checkpoint` files next to the log.
//!
//! The name is the snapshot's id: one past the last contained offset, and the epoch of that record. A file with such a
//! name is complete: it is written under a temporary name, synced, made read-only and renamed.

use crate::disk::{Disk, read_at};
use crate::error::{At, StorageError};
use crate::snapshot_reader::SnapshotReader;
use bytes::Bytes;
use quorate_base::{Offset, OffsetAndEpoch, Prng};
use quorate_protocol::batch::{MAX_BATCH_BYTES, MAX_BATCH_RECORDS};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::{DiskFile, remove_if_there};
use crate::own_snapshots::{Origin, OwnSnapshots};
use crate::snapshot_writer::SnapshotWriter;
use quorate_protocol::control::Voter;

const SUFFIX: &str = ".checkpoint";

/// `0-0`: the checkpoint that `format` writes for the first voter set (and, since Kafka 4.4, the bootstrap records).
/// Peers never get it.
pub const BOOTSTRAP_SNAPSHOT_ID: OffsetAndEpoch = OffsetAndEpoch { offset: 0, epoch: 0 };

/// The records of Kafka's raft layer in a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SnapshotVoters {
    /// `kraft.version` 0: static voters, no records.
    Static,
    /// `kraft.version` 1 (or later) and the voter set as of the snapshot's end.
    Dynamic {
        /// The finalized `kraft.version`.
        kraft_version: i16,
        /// The voters.
        voters: Vec<Voter>,
    },
}

/// The largest batches in a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotLimits {
    /// The maximum number of records in a batch.
    pub batch_records: usize,
    /// The maximum number of bytes in a batch, unless one record alone is larger.
    pub batch_bytes: usize,
}

impl Default for SnapshotLimits {
    fn default() -> SnapshotLimits {
        SnapshotLimits { batch_records: MAX_BATCH_RECORDS, batch_bytes: MAX_BATCH_BYTES }
    }
}

/// The snapshots of one metadata directory; cheap to clone, for any thread.
#[derive(Clone, Debug)]
pub struct Snapshots {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    cluster_id: Option<String>,
    own: OwnSnapshots,
}

/// File name of a snapshot.
pub fn snapshot_file_name(id: OffsetAndEpoch) -> String {
    format!("{:020}-{:010}{SUFFIX}", id.offset, id.epoch)
}

/// The id in a snapshot's file name; `None` for other files, unfinished ones included.
pub fn parse_snapshot_file_name(name: &str) -> Option<OffsetAndEpoch> {
    let (offset, epoch) = name.strip_suffix(SUFFIX)?.split_once('-')?;
    let digits = |text: &str, len| text.len() == len && text.bytes().all(|b| b.is_ascii_digit());
    if !digits(offset, 20) || !digits(epoch, 10) {
        return None;
    }
    Some(OffsetAndEpoch { offset: offset.parse().ok()?, epoch: epoch.parse().ok()? })
}

impl Snapshots {
    /// The snapshots in `dir`, which must exist (a `__cluster_metadata-0`).
    pub fn new(disk: Arc<dyn Disk>, dir: &Path) -> Snapshots {
        Snapshots { disk, dir: dir.to_owned(), cluster_id: None, own: OwnSnapshots::default() }
    }

    /// New snapshots name this cluster. Returns an error if the newest one names another: nothing else in a static quorum's
    /// log shows that, and the other voters would take that snapshot from this one.
    pub(crate) fn of_cluster(self, cluster_id: &str) -> Result<Snapshots, StorageError> {
        let newest = self.newest()?.and_then(|id| Some((id, self.cluster_of(id)?)));
        if let Some((id, other)) = newest.filter(|(_, it)| it != cluster_id) {
            let why = format!(
                "{} is a snapshot of cluster {other}, but meta.properties says cluster.id={cluster_id}. Nothing was changed. If only that \
                 file was copied here, move it away. If the whole log was, run `quorate quorum replace-controller`. If cluster.id was \
                 edited, change it back",
                snapshot_file_name(id)
            );
            return Err(StorageError::Inconsistent { dir: self.dir, why });
        }
        Ok(self.naming(Some(cluster_id.to_owned())))
    }

    /// New snapshots name this cluster.
    pub(crate) fn naming(self, cluster_id: Option<String>) -> Snapshots {
        Snapshots { cluster_id, ..self }
    }

    /// New snapshots are added to `own`.
    pub(crate) fn tracked_by(self, own: OwnSnapshots) -> Snapshots {
        Snapshots { own, ..self }
    }

    /// The cluster that a snapshot names. Kafka's snapshots name none. A damaged snapshot is reported when it is loaded.
    pub fn cluster_of(&self, id: OffsetAndEpoch) -> Option<String> {
        self.open(id).ok()?.cluster_id
    }

    /// Ids of all finished snapshots, oldest first; [`BOOTSTRAP_SNAPSHOT_ID`] may be the first.
    pub fn list(&self) -> Result<Vec<OffsetAndEpoch>, StorageError> {
        let names = self.disk.list(&self.dir).at("list", &self.dir)?;
        let mut ids: Vec<_> =
            names.iter().filter_map(|name| parse_snapshot_file_name(name)).collect();
        ids.sort_by_key(|id| (id.offset, id.epoch));
        Ok(ids)
    }

    /// The newest snapshot.
    pub fn newest(&self) -> Result<Option<OffsetAndEpoch>, StorageError> {
        Ok(self.list()?.last().copied())
    }

    /// The path of a snapshot, whether it exists or not.
    pub fn path(&self, id: OffsetAndEpoch) -> PathBuf {
        self.dir.join(snapshot_file_name(id))
    }

    /// See [`Disk::wait_for_removals`].
    pub fn wait_for_removals(&self) {
        self.disk.wait_for_removals();
    }

    /// The folder of the snapshots and the log.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Size of a snapshot in bytes.
    pub fn size_bytes(&self, id: OffsetAndEpoch) -> Result<u64, StorageError> {
        let path = self.path(id);
        let len = self.disk.len(&path).at("look at", &path)?;
        len.ok_or(StorageError::SnapshotNotFound(id))
    }

    /// Starts to write a snapshot. `last_contained_log_timestamp_ms` belongs to the last contained record, `now_ms` is
    /// written to the batches; both are milliseconds since the Unix epoch. `prng` draws the temporary file name.
    pub fn create(
        &self,
        id: OffsetAndEpoch,
        last_contained_log_timestamp_ms: i64,
        now_ms: i64,
        voters: &SnapshotVoters,
        prng: &mut Prng,
    ) -> Result<SnapshotWriter, StorageError> {
        SnapshotWriter::create(
            self.begin(id, prng)?,
            id,
            last_contained_log_timestamp_ms,
            now_ms,
            voters,
            self.cluster_id.clone(),
        )
    }

    /// Opens a snapshot to read its records.
    pub fn open(&self, id: OffsetAndEpoch) -> Result<SnapshotReader, StorageError> {
        self.size_bytes(id)?;
        SnapshotReader::open(self.disk.as_ref(), &self.path(id))
    }

    /// Reads at most `max_bytes` of the file from `position` on, and returns them with the file's size, for a response
    /// to FetchSnapshot. [`BOOTSTRAP_SNAPSHOT_ID`] is not served.
    pub fn read_slice(
        &self,
        id: OffsetAndEpoch,
        position: i64,
        max_bytes: usize,
    ) -> Result<(Bytes, u64), StorageError> {
        if id == BOOTSTRAP_SNAPSHOT_ID {
            return Err(StorageError::SnapshotNotFound(id));
        }
        let size = self.size_bytes(id)?;
        let from = u64::try_from(position).ok().filter(|position| *position < size);
        let Some(from) = from else {
            return Err(StorageError::PositionOutOfRange { id, position, size });
        };
        let path = self.path(id);
        let file = self.disk.open_read(&path).at("open", &path)?;
        let count = (size - from).min(max_bytes as u64) as usize;
        Ok((read_at(file.as_ref(), from, count).at("read", &path)?, size))
    }

    /// Starts to receive a snapshot from the leader.
    pub fn receive(
        &self,
        id: OffsetAndEpoch,
        prng: &mut Prng,
    ) -> Result<SnapshotReceiver, StorageError> {
        let cluster_id = self.cluster_id.clone();
        Ok(SnapshotReceiver { id, part: self.begin(id, prng)?, position: 0, cluster_id })
    }

    /// Removes the snapshots that end below `offset`, oldest first, and returns their ids.
    pub fn remove_below(&self, offset: Offset) -> Result<Vec<OffsetAndEpoch>, StorageError> {
        let old: Vec<_> = self.list()?.into_iter().filter(|id| id.offset < offset).collect();
        for id in &old {
            remove_if_there(self.disk.as_ref(), &self.path(*id))?;
        }
        self.own.forget_below(offset);
        if !old.is_empty() {
            self.disk.sync_dir(&self.dir).at("sync", &self.dir)?;
        }
        Ok(old)
    }

    fn begin(&self, id: OffsetAndEpoch, prng: &mut Prng) -> Result<PartFile, StorageError> {
        let name = format!("{:020}-{:010}-{}{SUFFIX}.part", id.offset, id.epoch, prng.next_u64());
        let mut part = PartFile::new(self.disk.clone(), self.dir.join(name), self.path(id))?;
        part.snapshot = Some((self.own.clone(), id));
        Ok(part)
    }
}

/// A file with a temporary name, which is removed when dropped.
#[derive(Debug)]
pub(crate) struct PartFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    named: PathBuf,
    finished: bool,
    /// The snapshot that it becomes, if it is a new one.
    snapshot: Option<(OwnSnapshots, OffsetAndEpoch)>,
}

impl PartFile {
    pub fn new(disk: Arc<dyn Disk>, path: PathBuf, named: PathBuf) -> Result<Self, StorageError> {
        let file = disk.create(&path).at("create", &path)?;
        Ok(PartFile { disk, path, file, named, finished: false, snapshot: None })
    }

    pub fn write_at(&self, bytes: &[u8], position: u64) -> Result<(), StorageError> {
        self.file.write_at(bytes, position).at("write", &self.path)
    }

    pub fn sync(&self) -> Result<(), StorageError> {
        self.file.sync().at("sync", &self.path)
    }

    pub fn verify(&self) -> Result<(), StorageError> {
        SnapshotReader::verify(self.disk.as_ref(), &self.path)
    }

    pub fn finish(self) -> Result<(), StorageError> {
        self.sync()?;
        self.disk.set_read_only(&self.path).at("make read-only", &self.path)?;
        self.rename()
    }

    /// Like [`PartFile::finish`], for a segment.
    pub fn finish_writable(self) -> Result<(), StorageError> {
        self.sync()?;
        self.rename()
    }

    fn rename(mut self) -> Result<(), StorageError> {
        let note = |origin| self.snapshot.iter().for_each(|(own, id)| own.note(*id, origin));
        note(Origin::Unsynced);
        self.disk.rename(&self.path, &self.named).at("rename", &self.path)?;
        self.finished = true;
        crate::disk::sync_parent(self.disk.as_ref(), &self.named)?;
        note(Origin::Own);
        self.snapshot.iter().for_each(|(own, id)| own.keep_written(*id, self.file.clone()));
        Ok(())
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        if !self.finished {
            // Errors are ignored: the next start removes the file.
            let _ = self.disk.remove(&self.path);
        }
    }
}

/// Receives a snapshot in chunks, in the order of FetchSnapshot responses.
#[derive(Debug)]
pub struct SnapshotReceiver {
    id: OffsetAndEpoch,
    part: PartFile,
    position: u64,
    cluster_id: Option<String>,
}

impl SnapshotReceiver {
    /// Id of the snapshot being received.
    pub fn id(&self) -> OffsetAndEpoch {
        self.id
    }

    /// Number of bytes received, which is the position of the next chunk.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Adds the next chunk.
    pub fn append(&mut self, chunk: &[u8]) -> Result<(), StorageError> {
        self.part.write_at(chunk, self.position)?;
        self.position += chunk.len() as u64;
        Ok(())
    }

    /// Reads what was received. Returns an error if its header is damaged.
    pub fn open(&self) -> Result<SnapshotReader, StorageError> {
        SnapshotReader::open(self.part.disk.as_ref(), &self.part.path)
    }

    /// Checks the whole file, from header to footer, and renames it, durably. Call
    /// [`crate::LogWriter::reset_to_snapshot`] next to complete the installation. A snapshot that names another cluster is an error.
    pub fn finish(self) -> Result<OffsetAndEpoch, StorageError> {
        self.part.verify()?;
        let named = self.open()?.cluster_id;
        if let Some((named, own)) = named.zip(self.cluster_id).filter(|(named, own)| named != own) {
            let why = format!(
                "the leader's {} is a snapshot of cluster {named}, not of {own}. This node keeps its log. Stop the leader, and move that \
                 file out of its directory",
                snapshot_file_name(self.id)
            );
            let dir = self.part.path.parent().unwrap_or(Path::new("")).to_owned();
            return Err(StorageError::Inconsistent { dir, why });
        }
        self.part.finish()?;
        Ok(self.id)
    }
}

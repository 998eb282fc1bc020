//! The metadata log, `__cluster_metadata-0`: append, sync, read, truncate.
//!
//! The disk thread owns the only [`LogWriter`]. Any number of [`LogReader`]s can read at the same time. Readers see
//! appended records, which are not necessarily synced: see [`LogWriter::synced_end`]. For group commit, call `append`
//! for all waiting batches, then `sync` once.

mod damaged_files;
mod displaced;
mod foreign_files;
mod read_ahead;
mod removed_files;
mod truncated;

pub use displaced::DISPLACED;
pub use read_ahead::ReadAhead;
pub use removed_files::SAVED_SUFFIX;
pub(crate) use removed_files::check_nothing_saved;
pub(crate) use truncated::copy_behind_damage;

use crate::disk::{Disk, DiskFile, read_at, read_text, remove_if_there, replace_file};
use crate::epochs::EpochCache;
use crate::error::{At, StorageError};
use crate::own_snapshots::OwnSnapshots;
use crate::replaced_log::{begin_reset, finish_reset, keep_file};
use crate::segment::{INDEX_INTERVAL_BYTES, Segment, file_name};
use bytes::Bytes;
use quorate_base::{Offset, OffsetAndEpoch};
use quorate_protocol::batch::{BatchError, BatchErrorKind, BatchHeader};
use removed_files::Volumes;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Kafka's file of epochs and their first offsets. Kafka rebuilds it if it is missing.
pub const EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
/// Files that Kafka keeps for each segment. They are deleted with it.
pub const COMPANION_SUFFIXES: [&str; 4] = ["index", "timeindex", "txnindex", "snapshot"];
/// Kafka's index stores offsets relative to the segment's base in 32 bits.
const MAX_OFFSETS_PER_SEGMENT: i64 = i32::MAX as i64;
/// With this many segments, age alone starts no new one. Each keeps a file open.
const MANY_SEGMENTS: usize = 200;

/// The maximum number of bytes to append before a [`LogWriter::sync`]. Recovery relies on this limit: only that much of
/// the log's end can be unsynced.
pub const BYTES_PER_SYNC_MAX: usize = 64 * 1024 * 1024;

/// When to start a new segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogConfig {
    /// `metadata.log.segment.bytes`.
    pub segment_bytes: u64,
    /// `metadata.log.segment.ms`.
    pub segment_ms: i64,
}

impl Default for LogConfig {
    fn default() -> LogConfig {
        LogConfig { segment_bytes: 1024 * 1024 * 1024, segment_ms: 7 * 24 * 3600 * 1000 }
    }
}

/// State that the readers and the writer share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub dir: PathBuf,
    /// Never empty; ascending, without gaps.
    pub segments: Vec<Segment>,
    pub log_start: Offset,
    pub log_end: Offset,
    pub epochs: EpochCache,
    /// Counts truncations. A read that spans one is invalid.
    pub generation: u64,
}

/// Writes the log; there is one per log.
#[derive(Debug)]
pub struct LogWriter {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    config: LogConfig,
    shared: Arc<RwLock<Shared>>,
    synced_end: Offset,
    /// The content of `leader-epoch-checkpoint`.
    checkpointed: Option<String>,
    /// Kept open, so that it can be written again if it is deleted.
    newest_snapshot: Option<removed_files::OpenSnapshot>,
    /// `meta.properties` with its text, without which no start finds the log.
    meta_properties: Option<(PathBuf, String)>,
    /// The same file, kept open to tell a move from a deletion.
    identity: Option<Arc<dyn DiskFile>>,
    pub(crate) own_snapshots: OwnSnapshots,
    /// A lower limit for segments than the configured one, if the retention has found that the disk is small.
    pub(crate) segment_bytes_for_disk: u64,
    poisoned: bool,
    /// Whether the open files are whole, but have lost their names, and could not be written again.
    has_unwritten_files: bool,
    /// The segment that [`LogWriter::replace_damaged`] has written, with its size. The rest of that call may have failed.
    replacement: Option<(PathBuf, u64)>,
    /// As they were when the log was opened.
    volumes: Volumes,
}

/// Reads the log; cheap to clone, for any thread.
#[derive(Clone, Debug)]
pub struct LogReader {
    shared: Arc<RwLock<Shared>>,
}

/// The result of an append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Appended {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// One past the last record: the log's end now.
    pub end_offset: Offset,
}

impl LogWriter {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        config: LogConfig,
        shared: Shared,
    ) -> Result<LogWriter, StorageError> {
        let dir = shared.dir.clone();
        let mut writer = LogWriter {
            volumes: Volumes::of(disk.as_ref(), &shared.dir),
            // A file that cannot be read is written again from the log.
            checkpointed: read_text(disk.as_ref(), &dir.join(EPOCH_CHECKPOINT)).unwrap_or(None),
            disk,
            dir,
            config,
            synced_end: shared.log_end,
            shared: Arc::new(RwLock::new(shared)),
            newest_snapshot: None,
            meta_properties: None,
            identity: None,
            own_snapshots: OwnSnapshots::default(),
            segment_bytes_for_disk: u64::MAX,
            poisoned: false,
            has_unwritten_files: false,
            replacement: None,
        };
        writer.write_epoch_checkpoint_if_room()?;
        Ok(writer)
    }

    /// Creates a reader.
    pub fn reader(&self) -> LogReader {
        LogReader { shared: self.shared.clone() }
    }

    /// One past the last record appended.
    pub fn log_end(&self) -> Offset {
        read_lock(&self.shared).log_end
    }

    /// One past the last synced record.
    pub fn synced_end(&self) -> Offset {
        self.synced_end
    }

    /// Appends one or more whole batches that continue the log and whose epochs do not go back. Check batches from a
    /// peer with [`check_fetched`] first. They are readable at once, but not durable before [`LogWriter::sync`].
    /// `now_ms` is wall time, for the segment's age.
    ///
    /// After an error, nothing was appended. If that is not certain, all later calls return [`StorageError::Poisoned`].
    ///
    /// # Panics
    /// If `batches` is not whole batches that continue the log.
    pub fn append(&mut self, batches: &Bytes, now_ms: i64) -> Result<Appended, StorageError> {
        self.check_not_poisoned()?;
        let headers = headers(batches);
        let (base_offset, log_end, last_epoch) = {
            let shared = read_lock(&self.shared);
            (headers[0].base_offset, shared.log_end, shared.epochs.last_epoch())
        };
        let mut due = (log_end, last_epoch.unwrap_or(0));
        for header in &headers {
            let (offset, epoch) = due;
            assert_eq!(header.base_offset, offset, "a batch continues the log");
            assert!(header.partition_leader_epoch >= epoch, "epochs in the log never go back");
            due = (header.end_offset(), header.partition_leader_epoch);
        }
        self.roll_if_due(due.0, batches.len() as u64, now_ms)?;
        self.write(batches)?;

        let mut shared = write_lock(&self.shared);
        for header in &headers {
            shared.epochs.note(header.partition_leader_epoch, header.base_offset);
            active(&mut shared).note(header);
        }
        shared.log_end = due.0;
        Ok(Appended { base_offset, end_offset: due.0 })
    }

    /// Syncs everything that was appended, and returns the end of the log. After an error, the content of the disk is
    /// unknown, and all later calls return [`StorageError::Poisoned`].
    pub fn sync(&mut self) -> Result<Offset, StorageError> {
        self.check_not_poisoned()?;
        let (file, path, log_end) = {
            let shared = read_lock(&self.shared);
            let active = last(&shared);
            (active.file.clone(), active.path.clone(), shared.log_end)
        };
        if log_end > self.synced_end {
            self.poisoned = true;
            file.sync().at("sync", &path)?;
            self.poisoned = false;
            self.synced_end = log_end;
        }
        Ok(self.synced_end)
    }

    /// Removes everything at and after `offset`, durably, and returns the new end. It is lower than `offset` if that is
    /// inside a batch. For followers whose log diverges from the leader's; the caller makes sure that no committed
    /// record is removed.
    ///
    /// # Panics
    /// If `offset` is below the log's start.
    pub fn truncate_to(&mut self, offset: Offset) -> Result<Offset, StorageError> {
        self.check_not_poisoned()?;
        let shared = self.shared.clone();
        let mut shared = write_lock(&shared);
        assert!(offset >= shared.log_start, "the start of the log is not truncated");
        if offset >= shared.log_end {
            return Ok(shared.log_end);
        }
        self.poisoned = true;
        shared.generation += 1;
        // From the end. Each removal is durable before the next one, so a crash leaves no gap.
        while last(&shared).base_offset > offset {
            let segment = shared.segments.pop();
            self.remove_segment(segment)?;
        }
        let (position, batch_start) = last(&shared).find(offset)?;
        active(&mut shared).cut(position)?;
        let end = batch_start.unwrap_or(offset);
        shared.log_end = end;
        shared.epochs.truncate(end);
        self.remove_stale_snapshots_of_java(end)?;
        drop(shared);
        self.synced_end = end;
        self.poisoned = false;
        self.write_epoch_checkpoint()?;
        Ok(end)
    }

    /// Empties the log and lets it start at `id.offset`, after the installation of a snapshot that is ahead of it. The
    /// snapshot must be durable already. The old log is kept under other names (`replaced_log.rs`).
    pub fn reset_to_snapshot(&mut self, id: OffsetAndEpoch) -> Result<(), StorageError> {
        self.check_not_poisoned()?;
        let shared = self.shared.clone();
        let mut shared = write_lock(&shared);
        self.poisoned = true;
        shared.generation += 1;
        shared.log_start = id.offset;
        shared.log_end = id.offset;
        shared.epochs.clear();
        begin_reset(self.disk.as_ref(), &self.dir)?;
        while let Some(segment) = shared.segments.pop() {
            if segment.size > 0 {
                let name = file_name(segment.base_offset);
                keep_file(&self.disk, &self.dir, &name, id)?;
            }
            self.remove_segment(Some(segment))?;
        }
        shared.segments.push(finish_reset(&self.disk, &self.dir, id)?);
        self.remove_stale_snapshots_of_java(id.offset)?;
        drop(shared);
        self.synced_end = id.offset;
        self.poisoned = false;
        self.newest_snapshot = None;
        self.keep_newest_snapshot_open()?;
        self.write_epoch_checkpoint()
    }

    /// Moves the log's start up to `offset`, the end of a kept snapshot, and removes the segments below it. Returns the
    /// number of removed segments. After a restart the log starts at its first segment again, as in Kafka.
    pub fn advance_start(&mut self, offset: Offset) -> Result<usize, StorageError> {
        self.check_not_poisoned()?;
        self.keep_newest_snapshot_open()?;
        let shared = self.shared.clone();
        let mut shared = write_lock(&shared);
        if offset <= shared.log_start {
            return Ok(0);
        }
        assert!(offset <= shared.log_end, "the new start is inside the log");
        shared.log_start = offset;
        shared.epochs.advance_start(offset);
        let mut removed = 0;
        // From the start. Each removal is durable before the next one, so a crash leaves no gap.
        while shared.segments.get(1).is_some_and(|next| next.base_offset <= offset) {
            // If that fails, the next cleanup must begin with the same file.
            remove_if_there(self.disk.as_ref(), &shared.segments[0].path)?;
            self.finish_removal(&shared.segments.remove(0).path)?;
            removed += 1;
        }
        drop(shared);
        self.write_epoch_checkpoint_if_room()?;
        Ok(removed)
    }

    /// A full disk must not stop the steps that make room on it. Until then, the file is as old as after a crash.
    fn write_epoch_checkpoint_if_room(&mut self) -> Result<(), StorageError> {
        match self.write_epoch_checkpoint() {
            Err(error) if error.is_disk_full() => Ok(()),
            written => written,
        }
    }

    /// Writes `leader-epoch-checkpoint` if epochs changed. Kafka can rebuild the file from the log, so this can wait
    /// for an idle moment or the shutdown.
    pub fn write_epoch_checkpoint(&mut self) -> Result<(), StorageError> {
        let text = read_lock(&self.shared).epochs.checkpoint_text();
        if self.checkpointed.as_ref() != Some(&text) {
            let path = self.dir.join(EPOCH_CHECKPOINT);
            replace_file(self.disk.as_ref(), &path, text.as_bytes())?;
            self.checkpointed = Some(text);
        }
        Ok(())
    }

    /// Syncs the log and writes the epoch checkpoint, at a clean shutdown.
    pub fn close(mut self) -> Result<Offset, StorageError> {
        let end = self.sync()?;
        self.write_epoch_checkpoint()?;
        Ok(end)
    }

    fn check_not_poisoned(&self) -> Result<(), StorageError> {
        if self.poisoned { Err(StorageError::Poisoned) } else { Ok(()) }
    }

    fn roll_if_due(&mut self, end: Offset, bytes: u64, now_ms: i64) -> Result<(), StorageError> {
        let due = {
            let shared = read_lock(&self.shared);
            let active = last(&shared);
            let age_ms = active.first_timestamp_ms.map_or(0, |first| now_ms.saturating_sub(first));
            active.size > 0
                && (active.size + bytes
                    > self.config.segment_bytes.min(self.segment_bytes_for_disk)
                    || age_ms > self.config.segment_ms && shared.segments.len() < MANY_SEGMENTS
                    || end - active.base_offset > MAX_OFFSETS_PER_SEGMENT)
                // Another log may be in this place now. A new segment there would hide that from the next check.
                && active.file.has_name(&active.path)
        };
        if due {
            // A later sync covers only the new segment, so the old one is synced here.
            let end = self.sync()?;
            let segment = Segment::create(self.disk.as_ref(), &self.dir, end)?;
            self.disk.sync_dir(&self.dir).at("sync", &self.dir)?;
            write_lock(&self.shared).segments.push(segment);
        }
        Ok(())
    }

    fn write(&mut self, batches: &Bytes) -> Result<(), StorageError> {
        let (file, path, size) = {
            let shared = read_lock(&self.shared);
            let active = last(&shared);
            (active.file.clone(), active.path.clone(), active.size)
        };
        // A write after the end of a truncated file succeeds, and leaves a hole.
        self.check_length(file.as_ref(), &path, size)?;
        let written = file.write_at(batches, size).at("append to", &path);
        if written.is_err() && file.set_len(size).is_err() {
            self.poisoned = true;
        }
        written
    }

    fn remove_segment(&self, segment: Option<Segment>) -> Result<(), StorageError> {
        segment.map_or(Ok(()), |it| self.remove_segment_files(&it.path))
    }

    fn remove_segment_files(&self, path: &Path) -> Result<(), StorageError> {
        remove_if_there(self.disk.as_ref(), path)?;
        self.finish_removal(path)
    }

    /// Removes the files that Kafka kept for a removed segment, and makes all that durable.
    fn finish_removal(&self, path: &Path) -> Result<(), StorageError> {
        for suffix in COMPANION_SUFFIXES {
            remove_if_there(self.disk.as_ref(), &path.with_extension(suffix))?;
        }
        self.disk.sync_dir(&self.dir).at("sync", &self.dir)
    }

    /// Removes Kafka's producer state for offsets that are no longer in the log.
    fn remove_stale_snapshots_of_java(&self, end: Offset) -> Result<(), StorageError> {
        for name in self.disk.list(&self.dir).at("list", &self.dir)? {
            let digits = name.strip_suffix(".snapshot").filter(|digits| digits.len() == 20);
            if digits.and_then(|digits| digits.parse::<Offset>().ok()).is_some_and(|at| at > end) {
                remove_if_there(self.disk.as_ref(), &self.dir.join(name))?;
            }
        }
        Ok(())
    }
}

impl LogReader {
    /// The number of segments. Each is an open file. Waits while the disk removes one.
    pub fn segment_count(&self) -> usize {
        read_lock(&self.shared).segments.len()
    }

    /// First offset of the log.
    pub fn log_start(&self) -> Offset {
        read_lock(&self.shared).log_start
    }

    /// One past the last record appended.
    pub fn log_end(&self) -> Offset {
        read_lock(&self.shared).log_end
    }

    /// The current epochs and their first offsets.
    pub fn epochs(&self) -> EpochCache {
        read_lock(&self.shared).epochs.clone()
    }

    /// Size of all segments in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes_from(0)
    }

    /// The size of the segments that remain if the log starts at this offset.
    pub(crate) fn size_bytes_from(&self, start: Offset) -> u64 {
        let segments = &read_lock(&self.shared).segments;
        let first = segments.partition_point(|it| it.base_offset <= start).saturating_sub(1);
        segments[first..].iter().map(|segment| segment.size).sum()
    }

    /// Whole batches from the one that holds `from`: as many as fit into `max_bytes`, but at least one. Empty at the
    /// end of the log. Ends at the end of a segment, so call it again for more.
    pub fn read(&self, from: Offset, max_bytes: usize) -> Result<Bytes, StorageError> {
        self.read_until(from, Offset::MAX, max_bytes)
    }

    /// Like [`LogReader::read`], but only batches that end at or before `end`. With the high watermark, that is
    /// committed data only. Empty if the first batch ends later.
    pub fn read_until(
        &self,
        from: Offset,
        end: Offset,
        max_bytes: usize,
    ) -> Result<Bytes, StorageError> {
        loop {
            let (file, path, start, size, generation) = {
                let shared = read_lock(&self.shared);
                if from < shared.log_start || from > shared.log_end {
                    let (start, end) = (shared.log_start, shared.log_end);
                    return Err(StorageError::OffsetOutOfRange { offset: from, start, end });
                }
                if from == shared.log_end || from >= end {
                    return Ok(Bytes::new());
                }
                let after = shared.segments.partition_point(|s| s.base_offset <= from);
                let segment = &shared.segments[after - 1];
                let start = segment.position_before(from);
                let (file, path) = (segment.file.clone(), segment.path.clone());
                (file, path, start, segment.size, shared.generation)
            };
            let result = read_batches(file.as_ref(), &path, start..size, from..end, max_bytes);
            if read_lock(&self.shared).generation == generation {
                return result;
            }
        }
    }

    /// Whether `id` is the end of a batch (or the start of the log) whose last record has that epoch. Only such a
    /// position can become a snapshot.
    pub fn is_batch_boundary(&self, id: OffsetAndEpoch) -> Result<bool, StorageError> {
        let shared = read_lock(&self.shared);
        if id.offset <= shared.log_start || id.offset > shared.log_end {
            return Ok(false);
        }
        if shared.epochs.epoch_at(id.offset - 1) != Some(id.epoch) {
            return Ok(false);
        }
        if id.offset == shared.log_end {
            return Ok(true);
        }
        let after = shared.segments.partition_point(|s| s.base_offset <= id.offset);
        Ok(shared.segments[after - 1].find(id.offset)?.1 == Some(id.offset))
    }
}

fn read_batches(
    file: &dyn DiskFile,
    path: &Path,
    span: std::ops::Range<u64>,
    offsets: std::ops::Range<Offset>,
    max_bytes: usize,
) -> Result<Bytes, StorageError> {
    let window = INDEX_INTERVAL_BYTES.saturating_add(max_bytes as u64);
    let count = window.min(span.end - span.start) as usize;
    let buf = read_at(file, span.start, count).at("read", path)?;
    let corrupt = |at: usize, kind: BatchErrorKind| StorageError::Corrupt {
        file: path.to_owned(),
        position: span.start + at as u64,
        why: kind.to_string(),
    };
    // The index has an entry for each interval, so a batch should be found within it. If not, its header was damaged on the
    // disk, or the log was truncated and written again during this read; then the caller reads again.
    let not_found = || StorageError::Corrupt {
        file: path.to_owned(),
        position: span.start,
        why: format!("no batch after this position holds offset {}", offsets.start),
    };
    let (mut first, mut at, mut due) = (None, 0, None);
    while span.start + (at as u64) < span.end {
        let header = match BatchHeader::parse(buf.get(at..).unwrap_or_default()) {
            Ok(header) => header,
            // The window ends inside a header.
            Err(_) if first.is_some() && span.start + (buf.len() as u64) < span.end => break,
            Err(BatchError { kind: BatchErrorKind::Truncated { .. }, .. }) if at > 0 => {
                let rest = span.start + at as u64..span.end;
                return read_batches(file, path, rest, offsets, max_bytes.max(1));
            }
            Err(error) => return Err(corrupt(at, error.kind)),
        };
        // No checksum covers the base offset.
        if due.map_or(header.base_offset > offsets.start, |due| header.base_offset != due) {
            let why = format!("a batch with offset {} is out of place", header.base_offset);
            return Err(StorageError::Corrupt {
                file: path.to_owned(),
                position: span.start + at as u64,
                why,
            });
        }
        due = Some(header.end_offset());
        if header.end_offset() <= offsets.start {
            at += header.size();
            if at as u64 > INDEX_INTERVAL_BYTES {
                return Err(not_found());
            }
            continue;
        }
        if header.end_offset() > offsets.end {
            break;
        }
        let from = *first.get_or_insert(at);
        let end = at + header.size();
        if end - from > max_bytes && at > from {
            break;
        }
        if end > buf.len() {
            if at > from {
                break;
            }
            // The first batch is larger than the window.
            return read_at(file, span.start + at as u64, header.size()).at("read", path);
        }
        at = end;
    }
    match first {
        // A response that nobody reads would keep the whole window, and count only its own bytes.
        Some(first) if at - first < buf.len() / 8 * 7 => {
            Ok(Bytes::copy_from_slice(&buf[first..at]))
        }
        Some(first) => Ok(buf.slice(first..at)),
        None if span.start + at as u64 >= span.end => Err(not_found()),
        None => Ok(Bytes::new()),
    }
}

fn headers(batches: &Bytes) -> Vec<BatchHeader> {
    let (mut headers, mut at) = (Vec::new(), 0);
    while at < batches.len() {
        let header = BatchHeader::parse(&batches[at..]).expect("only checked batches are appended");
        at += header.size();
        headers.push(header);
    }
    assert!(at == batches.len() && at > 0, "only whole batches are appended");
    headers
}

fn read_lock(shared: &RwLock<Shared>) -> RwLockReadGuard<'_, Shared> {
    shared.read().unwrap_or_else(PoisonError::into_inner)
}

fn write_lock(shared: &RwLock<Shared>) -> RwLockWriteGuard<'_, Shared> {
    shared.write().unwrap_or_else(PoisonError::into_inner)
}

fn last(shared: &Shared) -> &Segment {
    shared.segments.last().expect("a log always has a segment")
}

fn active(shared: &mut Shared) -> &mut Segment {
    shared.segments.last_mut().expect("a log always has a segment")
}

//! The disk thread: appends and syncs the metadata log.
//!
//! Group commit without a timer: appends that arrive during a sync are written together, with one sync, after it.

use super::file_check::FileCheck;
use super::marks::MarkThread;
use super::queue::{CoreQueue, FailIfPanicking};
use super::read_ahead::ReadAheadThread;
use super::rescue::rescue;
use super::votes::wait_in_steps;
use crate::telemetry::{Telemetry, since_start};
use quorate_base::{CommittedMark, OffsetAndEpoch};
use quorate_node::{LogAppend, MemoryCopy};
use quorate_node_io::RetentionResult;
use quorate_storage::{
    BYTES_PER_SYNC_MAX, CommittedStore, LogWriter, Retention, Snapshots, StorageError,
    describe_replaced,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// Jobs for the thread, executed in order.
enum Job {
    Append(LogAppend),
    SaveCommitted(CommittedMark),
    Truncate {
        to: OffsetAndEpoch,
        done: Sender<()>,
    },
    Reset {
        to: OffsetAndEpoch,
        done: Sender<Result<(), StorageError>>,
    },
    Clean {
        snapshots: Snapshots,
        retention: Retention,
        now_ms: i64,
        in_use: Vec<OffsetAndEpoch>,
        done: Sender<RetentionResult>,
    },
    /// Another thread has read a damaged file.
    Damaged(StorageError),
    Close(Option<Box<MemoryCopy>>),
}

/// A handle to the disk thread; cheap to clone.
#[derive(Clone)]
pub struct DiskThread {
    jobs: Sender<Job>,
    generation: Arc<AtomicU64>,
    telemetry: Arc<Telemetry>,
}

/// The disk thread has ended. It has already reported the reason to the core thread.
#[derive(Debug)]
pub struct DiskThreadStopped;

/// If the thread ends, the core thread must not keep waiting for room in its queue.
struct EndOfQueue<'a>(&'a Telemetry);

impl Drop for EndOfQueue<'_> {
    fn drop(&mut self) {
        self.0.queues.log_bytes.close();
    }
}

impl DiskThread {
    /// Starts the thread. It ends with [`DiskThread::close`], or after a failure, which it reports. It returns whether it has found its
    /// files in place.
    pub fn start(
        log: LogWriter,
        committed: CommittedStore,
        core: CoreQueue,
        telemetry: Arc<Telemetry>,
    ) -> std::io::Result<(DiskThread, JoinHandle<bool>)> {
        let (jobs, queue) = channel();
        let mut marks = MarkThread::start(committed, telemetry.clone())?;
        let reads = ReadAheadThread::start(log.read_ahead())?;
        let handle = DiskThread { jobs, generation: Arc::default(), telemetry: telemetry.clone() };
        let thread =
            std::thread::Builder::new().name("quorate-disk".to_owned()).spawn(move || {
                let _guard = FailIfPanicking { core: core.clone(), thread: "disk" };
                let _no_waiting = EndOfQueue(&telemetry);
                let is_intact = run(log, reads, &mut marks, &queue, &core, &telemetry);
                if !is_intact {
                    marks.replace_old_copy();
                }
                is_intact
            })?;
        Ok((handle, thread))
    }

    /// Queues an append; `Event::Persisted` follows once it is synced. If too many bytes wait for the disk, this waits too,
    /// and calls `waiting` every `step`.
    pub fn append(&self, batch: LogAppend, step: Duration, waiting: impl FnMut()) {
        self.telemetry.queues.log_bytes.add(batch.bytes.len(), step, waiting);
        // If the disk thread has ended, the core thread already knows it and stops.
        let _ = self.jobs.send(Job::Append(batch));
    }

    /// Queues an update of the committed mark.
    pub fn save_committed(&self, mark: CommittedMark) {
        let _ = self.jobs.send(Job::SaveCommitted(mark));
    }

    /// Truncates the log and syncs before it returns. Calls `waiting` every `step` until then.
    pub fn truncate(
        &self,
        to: OffsetAndEpoch,
        step: Duration,
        waiting: impl FnMut(),
    ) -> Result<(), DiskThreadStopped> {
        self.generation.fetch_add(1, Ordering::AcqRel);
        let (done, wait) = channel();
        self.jobs.send(Job::Truncate { to, done }).map_err(|_| DiskThreadStopped)?;
        wait_in_steps(&wait, step, waiting).ok_or(DiskThreadStopped)
    }

    /// Empties the log. It then starts at the end of an installed snapshot.
    pub fn reset(&self, to: OffsetAndEpoch) -> Result<Result<(), StorageError>, DiskThreadStopped> {
        self.generation.fetch_add(1, Ordering::AcqRel);
        let (done, wait) = channel();
        self.jobs.send(Job::Reset { to, done }).map_err(|_| DiskThreadStopped)?;
        wait.recv().map_err(|_| DiskThreadStopped)
    }

    /// Deletes the snapshots and log segments that retention no longer keeps.
    pub fn clean(
        &self,
        snapshots: Snapshots,
        retention: Retention,
        now_ms: i64,
        in_use: Vec<OffsetAndEpoch>,
    ) -> Result<RetentionResult, DiskThreadStopped> {
        let (done, wait) = channel();
        let job = Job::Clean { snapshots, retention, now_ms, in_use, done };
        self.jobs.send(job).map_err(|_| DiskThreadStopped)?;
        wait.recv().map_err(|_| DiskThreadStopped)
    }

    /// Reports a [`StorageError::FileDamaged`]. The node stops, and writes its metadata again from memory.
    pub(super) fn report_damage(&self, damage: StorageError) {
        let _ = self.jobs.send(Job::Damaged(damage));
    }

    /// Syncs queued appends and ends the thread. If the files are damaged, it writes them again from `copy`.
    pub fn close(&self, copy: Option<MemoryCopy>) {
        let _ = self.jobs.send(Job::Close(copy.map(Box::new)));
    }

    /// Changes before each truncation or reset of the log.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }
}

fn run(
    mut log: LogWriter,
    reads: ReadAheadThread,
    marks: &mut MarkThread,
    jobs: &Receiver<Job>,
    core: &CoreQueue,
    telemetry: &Telemetry,
) -> bool {
    let mut files = FileCheck::new(telemetry, reads);
    let copy = match work(&mut log, &mut files, marks, jobs, core, telemetry) {
        Ok(copy) => match files.last(&mut log) {
            Err(error @ StorageError::FileDamaged { .. }) => {
                tracing::error!("{error}");
                copy
            }
            checked => return close(log, checked),
        },
        Err(error) => {
            // A write also fails if its directory was deleted. Only this process has the files then.
            let error = files.last(&mut log).err().unwrap_or(error);
            core.fail(format!("the metadata log cannot be written: {error}"), error.exit_code());
            if !matches!(error, StorageError::FileDamaged { .. }) {
                return false;
            }
            telemetry.queues.log_bytes.close();
            wait_for_copy(marks, jobs)
        }
    };
    // The process may be killed while it waits for the operator.
    telemetry.hold_last_copy(true);
    marks.replace_old_copy();
    rescue(&mut log, copy.as_deref(), telemetry);
    false
}

/// Closes the log after its last check, and returns whether the next start finds it as this process has left it.
fn close(log: LogWriter, checked: Result<(), StorageError>) -> bool {
    let is_in_place = checked.is_ok();
    let is_mixed = is_in_place && log.added_file_of_other_log().is_some();
    if let Some(why) = is_mixed.then(|| log.find_foreign_file()).flatten() {
        tracing::error!("the log directory has a file of another log: {why}");
    }
    // The next start needs nothing that only this writes.
    if let Err(error) = checked.and_then(|()| log.close()) {
        tracing::error!("the metadata log cannot be closed: {error}");
    }
    is_in_place && !is_mixed
}

/// Waits until the node has stopped. Meanwhile nothing is appended, so the node acknowledges nothing.
fn wait_for_copy(marks: &mut MarkThread, jobs: &Receiver<Job>) -> Option<Box<MemoryCopy>> {
    loop {
        match jobs.recv().ok()? {
            Job::SaveCommitted(mark) => marks.save(mark),
            Job::Close(copy) => return copy,
            _ => {}
        }
    }
}

/// Executes jobs until [`Job::Close`], and returns its content.
fn work(
    log: &mut LogWriter,
    files: &mut FileCheck,
    marks: &mut MarkThread,
    jobs: &Receiver<Job>,
    core: &CoreQueue,
    telemetry: &Telemetry,
) -> Result<Option<Box<MemoryCopy>>, StorageError> {
    let mut next = None;
    loop {
        telemetry.segments.store(log.reader().segment_count() as u64, Ordering::Relaxed);
        let job = match next.take().map_or_else(|| jobs.recv_timeout(files.due_in()), Ok) {
            Ok(job) => job,
            Err(RecvTimeoutError::Timeout) => {
                files.if_due(log)?;
                continue;
            }
            Err(RecvTimeoutError::Disconnected) => return Ok(None),
        };
        match job {
            Job::Append(batch) => {
                files.if_due(log)?;
                next = append_all(log, batch, jobs, core, telemetry)?;
            }
            Job::SaveCommitted(mark) => marks.save(mark),
            Job::Truncate { to, done } => {
                // A truncation would give a damaged segment the right length again.
                files.now(log)?;
                marks.flush();
                keep_truncated(log, to);
                let is_mark_saved = telemetry.unwritable.get().is_none();
                quorate_node_io::truncate(log, to, is_mark_saved)?;
                let _ = done.send(());
            }
            Job::Reset { to, done } => {
                marks.flush();
                let end = log.log_end();
                let reset = log.reset_to_snapshot(to);
                if reset.is_ok() && end > 0 {
                    tracing::warn!(
                        "the leader's snapshot up to {to} has replaced this node's metadata log, which ended at offset {end}. {}",
                        describe_replaced(to)
                    );
                }
                let _ = done.send(reset);
            }
            Job::Clean { snapshots, retention, now_ms, in_use, done } => {
                // Older files must not be deleted for a snapshot that is damaged.
                let retained = if files.unless_reads_hang(log)? {
                    quorate_node_io::apply_retention(log, &snapshots, retention, now_ms, &in_use)
                } else {
                    RetentionResult::default()
                };
                let _ = done.send(retained);
            }
            Job::Damaged(damage) => return Err(damage),
            Job::Close(copy) => return Ok(copy),
        }
    }
}

/// A failure does not stop the truncation: the quorum may need this voter.
fn keep_truncated(log: &LogWriter, to: OffsetAndEpoch) {
    let (from, end) = (to.offset, log.log_end());
    match log.copy_before_truncation(from) {
        Ok(None) => {}
        Ok(Some(file)) => tracing::info!(
            "truncating the changes from offset {from} to {end}, which the leader does not have. They were never committed, unless other \
             controllers have lost data. {} has a copy: see \"Changes were truncated\" in docs/guide/recover.md",
            file.display()
        ),
        Err(error) => tracing::warn!(
            %error,
            "truncating the records from offset {from} to {end}, which the leader does not have. No copy of them could be kept"
        ),
    }
}

/// Writes `first` and all appends queued after it, syncs once, and reports once. Returns the next job that is not an
/// append.
fn append_all(
    log: &mut LogWriter,
    first: LogAppend,
    jobs: &Receiver<Job>,
    core: &CoreQueue,
    telemetry: &Telemetry,
) -> Result<Option<Job>, StorageError> {
    let mut batch = first;
    let mut bytes = 0;
    let (written, next) = loop {
        bytes += batch.bytes.len();
        let written = quorate_node_io::append(log, &batch)?;
        if bytes >= BYTES_PER_SYNC_MAX {
            break (written, None);
        }
        match jobs.try_recv() {
            Ok(Job::Append(another)) => batch = another,
            Ok(other) => break (written, Some(other)),
            Err(_) => break (written, None),
        }
    };
    let before = telemetry.clock.time();
    let persisted = quorate_node_io::sync(log, written)?;
    let after = telemetry.clock.time();
    telemetry.queues.log_bytes.take(bytes);
    telemetry.fsync.record(since_start(after), after.since(before));
    core.tell(persisted);
    Ok(next)
}

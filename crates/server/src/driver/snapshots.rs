//! The snapshot thread: writes snapshots, downloads and loads those of the leader, and applies retention. This work
//! is slow, so it has its own thread.

use super::disk::DiskThread;
use super::file_check::as_damage;
use super::free_space::FreeSpace;
use super::queue::{CoreQueue, FailIfPanicking};
use crate::telemetry::Telemetry;
use bytes::Bytes;
use quorate_base::{Incident, Offset, OffsetAndEpoch, Prng};
use quorate_node::{Event, SnapshotJob};
use quorate_node_io::{InstallError, LoadedSnapshot, OwnLog, SnapshotManager};
use quorate_storage::{DiskSpace, LogReader, Retention, Snapshots, StorageError};
use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// With less free space, a start applies the retention first.
const START_BYTES_MIN: u64 = 8 << 20;
/// How often retention is applied, in addition to after each snapshot.
const RETENTION_INTERVAL: Duration = Duration::from_secs(60);

/// Readers cause a check of the same snapshot at most this often.
const VERIFY_INTERVAL: Duration = Duration::from_secs(60);

/// Jobs for the thread, executed in order.
enum Job {
    Write(Box<SnapshotJob>),
    Download {
        id: OffsetAndEpoch,
        position: u64,
        bytes: Bytes,
    },
    Discard {
        id: OffsetAndEpoch,
    },
    Install {
        id: OffsetAndEpoch,
        committed: Offset,
    },
    /// A follower fetches a part of this snapshot.
    Read {
        id: OffsetAndEpoch,
    },
    Close,
}

/// The snapshots with a [`Job::Read`] in the queue. One is enough for each, however long the thread hangs.
type QueuedReads = Arc<Mutex<BTreeSet<OffsetAndEpoch>>>;

/// A handle to the snapshot thread; cheap to clone.
#[derive(Clone)]
pub struct SnapshotThread {
    jobs: Sender<Job>,
    reads: QueuedReads,
    telemetry: Arc<Telemetry>,
}

/// What the snapshot thread uses.
pub struct SnapshotTools {
    /// The snapshots of the metadata directory.
    pub snapshots: Snapshots,
    /// Reads the log that a received snapshot would replace.
    pub log: LogReader,
    /// Truncates or resets the log.
    pub disk: DiskThread,
    /// Receives the results.
    pub core: CoreQueue,
    /// What retention keeps.
    pub retention: Retention,
    /// The wall clock, in milliseconds.
    pub wall_ms: fn() -> i64,
    /// Random names for partial files.
    pub prng: Prng,
    /// Has the level of the queue.
    pub telemetry: Arc<Telemetry>,
}

impl SnapshotThread {
    /// Starts the thread; it ends with [`SnapshotThread::close`].
    pub fn start(tools: SnapshotTools) -> std::io::Result<(SnapshotThread, JoinHandle<()>)> {
        let (jobs, queue) = channel();
        let guard = FailIfPanicking { core: tools.core.clone(), thread: "snapshot" };
        let SnapshotTools { snapshots, log, disk, core, retention, wall_ms, prng, telemetry } =
            tools;
        let desk = SnapshotManager::new(snapshots, prng, wall_ms());
        let reads = QueuedReads::default();
        let mut worker = Worker {
            reads: reads.clone(),
            desk,
            log,
            disk,
            core,
            retention,
            wall_ms,
            telemetry: telemetry.clone(),
            verified: None,
            space: FreeSpace::default(),
        };
        worker.make_room();
        let thread =
            std::thread::Builder::new().name("quorate-snapshot".to_owned()).spawn(move || {
                let _guard = guard;
                worker.run(&queue);
            })?;
        Ok((SnapshotThread { jobs, reads, telemetry }, thread))
    }

    /// Writes a snapshot. `Event::SnapshotWritten` or `SnapshotFailed` follows.
    pub fn write(&self, job: Box<SnapshotJob>) {
        self.send(Job::Write(job));
    }

    /// Adds a chunk of the leader's snapshot; position 0 starts again. If too many bytes wait for the disk, this
    /// waits too, and calls `waiting` every `step`.
    pub fn download(
        &self,
        id: OffsetAndEpoch,
        position: u64,
        bytes: Bytes,
        step: Duration,
        waiting: impl FnMut(),
    ) {
        self.telemetry.queues.snapshot_bytes.add(bytes.len(), step, waiting);
        self.send(Job::Download { id, position, bytes });
    }

    /// Deletes a partial download.
    pub fn discard(&self, id: OffsetAndEpoch) {
        self.send(Job::Discard { id });
    }

    /// Completes a download. `Event::SnapshotInstalled`, `SnapshotRejected` or `SnapshotOfOtherLog` follows.
    pub fn install(&self, id: OffsetAndEpoch, committed: Offset) {
        self.send(Job::Install { id, committed });
    }

    /// A follower fetches a part of this snapshot, and will need the rest.
    pub fn reading(&self, id: OffsetAndEpoch) {
        if self.reads.lock().unwrap_or_else(PoisonError::into_inner).insert(id) {
            self.send(Job::Read { id });
        }
    }

    /// Ends the thread after all queued jobs.
    pub fn close(&self) {
        self.send(Job::Close);
    }

    fn send(&self, job: Job) {
        // The thread lives until it is closed. After that, no job matters.
        let _ = self.jobs.send(job);
    }
}

struct Worker {
    reads: QueuedReads,
    desk: SnapshotManager,
    log: LogReader,
    disk: DiskThread,
    core: CoreQueue,
    retention: Retention,
    space: FreeSpace,
    wall_ms: fn() -> i64,
    telemetry: Arc<Telemetry>,
    /// The snapshot that was checked last, and when.
    verified: Option<(OffsetAndEpoch, Instant)>,
}

/// If this thread ends, no other thread may keep waiting for it.
impl Drop for Worker {
    fn drop(&mut self) {
        self.telemetry.queues.snapshot_bytes.close();
    }
}

impl Worker {
    fn run(mut self, jobs: &Receiver<Job>) {
        loop {
            match jobs.recv_timeout(RETENTION_INTERVAL) {
                Ok(Job::Write(job)) => {
                    let write = || self.desk.write(&job, (self.wall_ms)());
                    let written =
                        self.telemetry.snapshot_writes.run(self.telemetry.clock.time(), write);
                    if matches!(written, Event::SnapshotWritten { .. }) {
                        self.telemetry.incidents.end(Incident::SnapshotFails);
                    }
                    self.core.tell(written);
                    drop(job);
                    self.retain();
                }
                Ok(Job::Download { id, position, bytes }) => {
                    let received = self.desk.receive(id, position, &bytes);
                    self.telemetry.queues.snapshot_bytes.take(bytes.len());
                    if !received {
                        tracing::warn!(%id, position, "dropped a snapshot chunk: the start of the snapshot was \
                             never received");
                    }
                }
                Ok(Job::Discard { id }) => self.desk.discard(id),
                Ok(Job::Install { id, committed }) => {
                    self.install(id, committed);
                    self.retain();
                }
                Err(RecvTimeoutError::Timeout) => self.retain(),
                Ok(Job::Read { id }) => {
                    self.reads.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
                    if let Some(damage) = self.verify_if_due(id).err().as_ref().and_then(as_damage)
                    {
                        self.disk.report_damage(damage);
                    }
                    if self.desk.note_follower_read(id, (self.wall_ms)()) {
                        self.retain();
                    }
                }
                Ok(Job::Close) | Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Followers get a snapshot in slices, which cannot be checked. They would reject a damaged one again and again.
    fn verify_if_due(&mut self, id: OffsetAndEpoch) -> Result<(), StorageError> {
        let snapshots = self.desk.snapshots();
        if self.verified.is_some_and(|(last, at)| last == id && at.elapsed() < VERIFY_INTERVAL)
            || snapshots.newest()? != Some(id)
        {
            return Ok(());
        }
        self.verified = Some((id, Instant::now()));
        let mut reader = snapshots.open(id)?;
        while reader.next_values()?.is_some() {}
        Ok(())
    }

    fn install(&mut self, id: OffsetAndEpoch, committed: Offset) {
        match self.desk.complete(id, OwnLog { reader: &self.log, committed }) {
            Ok(loaded) => self.adopt(loaded),
            Err(InstallError::Rejected(why)) => {
                self.core.tell(Event::SnapshotRejected { id, why });
            }
            Err(InstallError::OtherLog) => self.core.tell(Event::SnapshotOfOtherLog { id }),
            Err(InstallError::Unreadable { why, exit_code }) => self.core.fail(why, exit_code),
        }
    }

    fn adopt(&mut self, loaded: LoadedSnapshot) {
        let id = loaded.id;
        match self.disk.reset(id) {
            Ok(Ok(())) => self.core.tell(loaded.into_installed()),
            Ok(Err(error)) => {
                let why = format!("the log cannot be emptied for the snapshot at {id}: {error}");
                self.core.fail(why, error.exit_code());
            }
            // The disk thread has already reported to the core thread why it ended.
            Err(_) => {}
        }
    }

    fn free_bytes(&mut self) -> Option<u64> {
        let dir = self.desk.snapshots().dir().to_owned();
        // Some file systems report no size at all.
        self.space.bytes(move || {
            DiskSpace::of(&dir).ok().filter(|it| it.size_bytes > 0).map(|it| it.free_bytes)
        })
    }

    /// On a full disk, the first vote or record would end the process long before the first cleanup.
    fn make_room(&mut self) {
        if self.free_bytes().is_some_and(|it| it < START_BYTES_MIN) {
            self.retain();
            self.desk.snapshots().wait_for_removals();
        }
    }

    /// Deletes what retention allows. The disk thread does it, because it owns the log.
    fn retain(&mut self) {
        let now_ms = (self.wall_ms)();
        let in_use = self.desk.in_use(now_ms);
        let snapshots = self.desk.snapshots().clone();
        let retention = Retention { free_bytes: self.free_bytes(), ..self.retention };
        let Ok(retained) = self.disk.clean(snapshots, retention, now_ms, in_use) else {
            return;
        };
        if let Some(start) = retained.start {
            let (snapshots, segments) =
                (retained.cleaned.snapshots.len(), retained.cleaned.segments);
            tracing::info!(start, snapshots, segments, "deleted old snapshots and log segments");
        }
        if retained.cleaned.was_disk_short {
            tracing::warn!(
                free_bytes = retention.free_bytes,
                "the disk is nearly full. So old snapshots and segments were deleted early, although a follower, a backup or a migration \
                 from ZooKeeper may need them. Enlarge the disk. `quorate history` shows who makes many changes"
            );
        }
        if let Some(error) = &retained.failure {
            let why = format!("old snapshots or segments could not be deleted: {error}");
            self.telemetry.incidents.report(Incident::SnapshotFails, &why);
        }
        for event in retained.into_events() {
            self.core.tell(event);
        }
    }
}

#[cfg(test)]
#[test]
fn readers_do_not_fill_the_queue_of_a_thread_that_hangs() {
    let ((jobs, queue), telemetry) = (channel(), Telemetry::new(super::clock::Clock::start()));
    let thread = SnapshotThread { jobs, reads: QueuedReads::default(), telemetry };
    for offset in [5, 5, 9, 5, 9] {
        thread.reading(OffsetAndEpoch { offset, epoch: 1 });
    }
    assert_eq!(queue.try_iter().count(), 2);
}

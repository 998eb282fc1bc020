//! The mark thread: saves the committed mark. That takes two syncs, once per second. On the disk thread they would delay
//! appends, and a follower on a slow disk would fetch too rarely to keep its leader.
//!
//! It also checks that a vote could be saved, even while there is no new mark.

use crate::telemetry::Telemetry;
use quorate_base::CommittedMark;
use quorate_storage::CommittedStore;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// How often the directories are checked while nothing is saved.
const IDLE_CHECK: Duration = Duration::from_secs(1);
/// How often that check syncs. It does not save the mark again: somebody may have put a recovered directory in this place.
const IDLE_SYNC: Duration = Duration::from_secs(5);

enum Job {
    Save(CommittedMark),
    /// Saves the last mark again if its file was deleted.
    PutBack,
    /// The same, but also if an old copy has replaced it.
    ReplaceOldCopy,
    /// Dropped when all earlier marks are saved.
    Flush(Sender<()>),
}

/// A handle to the mark thread. The thread ends when this is dropped, after it has saved the last mark.
pub(super) struct MarkThread {
    jobs: Sender<Job>,
    last: Option<CommittedMark>,
}

impl MarkThread {
    pub(super) fn start(
        store: CommittedStore,
        telemetry: Arc<Telemetry>,
    ) -> std::io::Result<MarkThread> {
        let (mut newest, mut is_saved) = (store.load().ok().flatten(), true);
        let [mut synced_at, mut log_synced_at] = [telemetry.clock.time(); 2];
        MarkThread::start_with(move |mark, reads| {
            // The old mark would let a leader truncate the records that this process has just saved.
            let is_old = reads && newest.as_ref().is_some_and(|it| store.is_older_than(it));
            if telemetry.holds_last_copy() && !is_old {
                (newest, is_saved) = (mark.or(newest.take()), false);
                return;
            }
            telemetry.saving_since.replace(Some(telemetry.clock.time()));
            // The mark may be out of date: a save that fails is repeated within a second.
            let is_due = mark.is_some() || !is_saved || is_old || store.is_missing();
            // Only a save shows that a slow disk has recovered, and an idle quorum has none.
            let is_due = is_due || telemetry.save_times.get().was_last_slow();
            newest = mark.or(newest.take());
            let saved = newest.clone().filter(|_| is_due).map_or(Ok(()), |mark| {
                let began = telemetry.clock.time();
                store.save(mark)?;
                synced_at = telemetry.clock.time();
                note_save(&telemetry, synced_at.since(began));
                Ok(())
            });
            is_saved = saved.is_ok();
            let mut checked = saved.and_then(|()| store.check_writable());
            if telemetry.clock.time().since(synced_at) >= IDLE_SYNC {
                let synced = store.check_syncs().inspect(|()| synced_at = telemetry.clock.time());
                checked = synced.and(checked);
            }
            if checked.is_ok() && telemetry.clock.time().since(log_synced_at) >= IDLE_SYNC {
                // Together with a save, a disk that is only slow would seem too slow.
                telemetry.saving_since.replace(Some(telemetry.clock.time()));
                checked =
                    store.check_log_syncs().inspect(|()| log_synced_at = telemetry.clock.time());
            }
            let failure = checked.err().map(|it| it.to_string());
            telemetry.saving_since.replace(None);
            let before = telemetry.unwritable.replace(failure.clone());
            if let Some(error) = failure.filter(|it| Some(it) != before.as_ref()) {
                tracing::warn!(
                    "this controller could not save a vote or its committed offset: {error}. Check its disk, the owner of its \
                     directories, and the free space and inodes"
                );
            }
        })
    }

    /// `save` gets `None` if there was nothing to save for a while, and whether it has to read the file.
    fn start_with(
        mut save: impl FnMut(Option<CommittedMark>, bool) + Send + 'static,
    ) -> std::io::Result<MarkThread> {
        // A node that has caught up may join the voters before it saves any mark.
        save(None, false);
        let (jobs, queue) = channel();
        std::thread::Builder::new().name("quorate-marks".to_owned()).spawn(move || {
            loop {
                let first = match queue.recv_timeout(IDLE_CHECK) {
                    Ok(job) => job,
                    Err(RecvTimeoutError::Timeout) => {
                        save(None, false);
                        continue;
                    }
                    Err(RecvTimeoutError::Disconnected) => return,
                };
                let (mut newest, mut waiting) = (None, Vec::new());
                let (mut puts_back, mut reads) = (false, false);
                for job in std::iter::once(first).chain(queue.try_iter()) {
                    match job {
                        Job::Save(mark) => newest = Some(mark),
                        Job::PutBack => puts_back = true,
                        Job::ReplaceOldCopy => reads = true,
                        Job::Flush(done) => waiting.push(done),
                    }
                }
                if newest.is_some() || puts_back || reads {
                    save(newest, reads);
                }
            }
        })?;
        Ok(MarkThread { jobs, last: None })
    }

    /// Saves a mark. The offsets may lag, but any other change must be durable before the next append, so this waits for it.
    pub(super) fn save(&mut self, mark: CommittedMark) {
        let only_advances = self.last.replace(mark.clone()).is_some_and(|last| {
            let acknowledged = mark.acknowledged.clone();
            last.end.offset < mark.end.offset
                && CommittedMark { end: mark.end, acknowledged, ..last } == mark
        });
        let _ = self.jobs.send(Job::Save(mark));
        if !only_advances {
            self.flush();
        }
    }

    /// Saves the last mark again if an old copy has replaced it. That needs a read, which may hang. So this does not wait, and is only
    /// for a node that has stopped because of its files.
    pub(super) fn replace_old_copy(&self) {
        let _ = self.jobs.send(Job::ReplaceOldCopy);
    }

    /// Waits until the last mark is saved.
    pub(super) fn flush(&self) {
        let (done, wait) = channel();
        let _ = self.jobs.send(Job::Flush(done));
        let _ = wait.recv();
    }
}

/// Warns when the disk becomes too slow for elections.
fn note_save(telemetry: &Telemetry, took: Duration) {
    let mut times = telemetry.save_times.get();
    times.note(took);
    let was_slow = telemetry.save_times.replace(times).always_slow().is_some();
    if let Some(took) = times.always_slow().filter(|_| !was_slow) {
        tracing::warn!(
            "this controller needs {} ms to save a small file. An election that needs its vote takes long, and it does not become the \
             second voter of a quorum. Check its disk",
            took.as_millis()
        );
    }
}

impl Drop for MarkThread {
    fn drop(&mut self) {
        let _ = self.jobs.send(Job::PutBack);
        self.flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::OffsetAndEpoch;

    #[test]
    fn deleted_mark_is_written_again_at_the_end() {
        let home = tempfile::tempdir().unwrap();
        let store = CommittedStore::new(Arc::new(quorate_storage::FileDisk), home.path());
        let mark = CommittedMark::from(OffsetAndEpoch { offset: 7, epoch: 1 });
        store.save(mark.clone()).unwrap();
        let telemetry = Telemetry::new(crate::driver::clock::Clock::start());
        let marks = MarkThread::start(store.clone(), telemetry).unwrap();
        std::fs::remove_file(store.path()).unwrap();
        drop(marks);
        assert_eq!(store.load().unwrap(), Some(mark));
    }

    #[test]
    fn idle_node_keeps_syncing() {
        use quorate_storage::{Disk, MemDisk};
        let (disk, home) = (Arc::new(MemDisk::new()), std::path::Path::new("/data"));
        disk.create_dir_all(home).unwrap();
        let store = CommittedStore::new(disk.clone(), home);
        store.save(OffsetAndEpoch { offset: 7, epoch: 1 }).unwrap();
        let telemetry = Telemetry::new(crate::driver::clock::Clock::start());
        let _marks = MarkThread::start(store, telemetry.clone()).unwrap();
        disk.set_failing_syncs(true);
        await_failing_syncs(&telemetry);
    }

    #[test]
    fn folder_of_the_log_is_synced_too() {
        use quorate_storage::{Disk, METADATA_DIR, MemDisk};
        let (disk, home) = (Arc::new(MemDisk::new()), std::path::Path::new("/data"));
        disk.create_dir_all(&home.join(METADATA_DIR)).unwrap();
        let store = CommittedStore::new(disk.clone(), home);
        store.save(OffsetAndEpoch { offset: 7, epoch: 1 }).unwrap();
        disk.fail_syncs_of(&home.join(METADATA_DIR));
        let telemetry = Telemetry::new(crate::driver::clock::Clock::start());
        let _marks = MarkThread::start(store, telemetry.clone()).unwrap();
        await_failing_syncs(&telemetry);
    }

    fn await_failing_syncs(telemetry: &Telemetry) {
        let began = std::time::Instant::now();
        while !telemetry.unwritable.get().is_some_and(|it| it.contains("failing syncs")) {
            assert!(began.elapsed() < Duration::from_secs(60), "nothing would notice a hung disk");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    #[test]
    fn only_new_offsets_are_saved_in_the_background() {
        let mark = |offset| CommittedMark::from(OffsetAndEpoch { offset, epoch: 1 });
        let ((disk, turns), (done, saved)) = (channel(), channel());
        let save = move |mark: Option<CommittedMark>, _| {
            let Some(mark) = mark else { return };
            // Each save waits for a message from `disk`, until `disk` is dropped.
            let _ = turns.recv_timeout(Duration::from_secs(60));
            done.send(mark).unwrap();
        };
        let mut marks = MarkThread::start_with(save).unwrap();
        disk.send(()).unwrap();
        marks.save(mark(1));
        assert_eq!(saved.try_recv(), Ok(mark(1)));
        for offset in 2..5 {
            marks.save(mark(offset));
            assert!(saved.try_recv().is_err(), "the disk hangs, and nobody waits for it");
        }
        drop(disk);
        let refusing = CommittedMark { refused_epoch: Some(2), ..mark(5) };
        marks.save(refusing.clone());
        assert_eq!(saved.try_iter().last(), Some(refusing));
    }
}

//! The mark thread: saves the committed mark. That takes two syncs, once per second. On the disk thread they would delay
//! appends, and a follower on a slow disk would fetch too rarely to keep its leader.

use crate::telemetry::Telemetry;
use quorate_base::CommittedMark;
use quorate_storage::CommittedStore;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

enum Job {
    Save(CommittedMark),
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
        MarkThread::start_with(move |mark| {
            telemetry.saving_since.send_replace(Some(telemetry.clock.time()));
            // The mark may be out of date: the next one is written within a second.
            let failure = store.save(mark).err().map(|error| error.to_string());
            if let Some(error) = &failure {
                tracing::warn!("the committed offset could not be saved: {error}");
            }
            telemetry.saving_since.send_replace(None);
            telemetry.unwritable.send_replace(failure);
        })
    }

    fn start_with(save: impl Fn(CommittedMark) + Send + 'static) -> std::io::Result<MarkThread> {
        let (jobs, queue) = channel();
        std::thread::Builder::new().name("quorate-marks".to_owned()).spawn(move || {
            while let Ok(first) = queue.recv() {
                let (mut newest, mut waiting) = (None, Vec::new());
                for job in std::iter::once(first).chain(queue.try_iter()) {
                    match job {
                        Job::Save(mark) => newest = Some(mark),
                        Job::Flush(done) => waiting.push(done),
                    }
                }
                newest.into_iter().for_each(&save);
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

    /// Waits until the last mark is saved.
    pub(super) fn flush(&self) {
        let (done, wait) = channel();
        let _ = self.jobs.send(Job::Flush(done));
        let _ = wait.recv();
    }
}

impl Drop for MarkThread {
    fn drop(&mut self) {
        self.flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::OffsetAndEpoch;
    use std::time::Duration;

    #[test]
    fn only_new_offsets_are_saved_in_the_background() {
        let mark = |offset| CommittedMark::from(OffsetAndEpoch { offset, epoch: 1 });
        let ((disk, turns), (done, saved)) = (channel(), channel());
        let save = move |mark: CommittedMark| {
            // Each save waits for a message from `disk`, until `disk` is dropped.
            let _ = turns.recv_timeout(Duration::from_secs(60));
            done.send(mark).unwrap();
        };
        let mut marks = MarkThread::start_with(save).unwrap();
        disk.send(()).unwrap();
        marks.save(mark(1));
        assert_eq!(saved.try_recv(), Ok(mark(1)));
        (2..5).for_each(|offset| marks.save(mark(offset)));
        assert!(saved.try_recv().is_err(), "the disk hangs, and nobody waits for it");
        drop(disk);
        let refusing = CommittedMark { refused_epoch: Some(2), ..mark(5) };
        marks.save(refusing.clone());
        assert_eq!(saved.try_iter().last(), Some(refusing));
    }
}

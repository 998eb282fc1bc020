//! The vote thread: saves the epoch and vote. The core thread waits for it, because the node must not send a vote
//! before it is saved. It waits in steps, so that it can report a disk that hangs.
//!
//! In between, it writes deleted vote files again. They change only in elections, so a clean-up job finds them old.
//! Another thread looks for them, because a look that hangs would keep this node out of the next election.

use super::queue::{CoreQueue, FailIfPanicking};
use crate::telemetry::Telemetry;
use quorate_node_io::VoteFiles;
use quorate_raft::ElectionState;
use quorate_storage::StorageError;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a stop waits for the last check.
const LAST_CHECK_MAX: Duration = Duration::from_secs(5);

enum Job {
    Save(ElectionState, Sender<Result<(), StorageError>>),
    PutBack,
    /// The last job. The sender is dropped when that is done.
    Finish(Sender<()>),
}

/// A handle to the vote thread. The thread ends with the last clone.
#[derive(Clone)]
pub struct VoteThread {
    jobs: Arc<Sender<Job>>,
}

/// The vote thread has ended. It has already reported the reason to the core thread.
#[derive(Debug)]
pub struct VotesGone;

impl VoteThread {
    /// Starts the thread.
    pub fn start(
        mut store: VoteFiles,
        core: CoreQueue,
        telemetry: Arc<Telemetry>,
    ) -> io::Result<VoteThread> {
        let (jobs, queue) = channel::<Job>();
        let jobs = Arc::new(jobs);
        let (is_missing, handle) = (store.0.missing_file_check(), Arc::downgrade(&jobs));
        std::thread::Builder::new().name("quorate-vote-check".to_owned()).spawn(move || {
            while handle.strong_count() > 0 {
                std::thread::sleep(CHECK_INTERVAL);
                if is_missing()
                    && let Some(jobs) = handle.upgrade()
                {
                    let _ = jobs.send(Job::PutBack);
                }
            }
        })?;
        std::thread::Builder::new().name("quorate-votes".to_owned()).spawn(move || {
            let _guard = FailIfPanicking { core, thread: "vote" };
            for job in queue {
                match job {
                    Job::Save(state, done) => drop(done.send(store.save(&state))),
                    Job::PutBack => put_back(&store, &telemetry),
                    Job::Finish(_done) => {
                        put_back(&store, &telemetry);
                        replace_old_copy(&store);
                    }
                }
            }
        })?;
        Ok(VoteThread { jobs })
    }

    /// Writes and syncs the vote before it returns. Calls `waiting` every `step` until then.
    pub fn save(
        &self,
        state: ElectionState,
        step: Duration,
        waiting: impl FnMut(),
    ) -> Result<Result<(), StorageError>, VotesGone> {
        let (done, wait) = channel();
        self.jobs.send(Job::Save(state, done)).map_err(|_| VotesGone)?;
        wait_in_steps(&wait, step, waiting).ok_or(VotesGone)
    }

    /// Writes deleted and replaced files again. Call it after the disk thread has ended: only that creates a deleted directory again.
    pub fn finish(self) {
        let (done, wait) = channel();
        let _ = self.jobs.send(Job::Finish(done));
        let _ = wait.recv_timeout(LAST_CHECK_MAX);
    }
}

/// The mark thread reports a directory that takes no files.
fn put_back(files: &VoteFiles, telemetry: &Telemetry) {
    // The directory may be that of another log.
    if telemetry.holds_last_copy() {
        return;
    }
    for path in files.0.put_back().unwrap_or_default() {
        tracing::warn!(
            "{} was deleted or emptied. It holds this controller's vote, so this process has written it again. Keep clean-up jobs away \
             from this directory",
            path.display()
        );
    }
}

/// This reads the file, and a read that hangs would keep the node out of an election. So it happens only at the end.
fn replace_old_copy(files: &VoteFiles) {
    match files.0.replace_old_copy() {
        Ok(false) => {}
        Ok(true) => tracing::warn!(
            "an old copy has replaced this controller's vote, so this process has written it again"
        ),
        Err(error) => {
            tracing::warn!("the file with this controller's vote could not be checked: {error}")
        }
    }
}

/// Waits for a value; returns `None` if the sender is gone. Calls `waiting` every `step` until then.
pub(super) fn wait_in_steps<T>(
    from: &Receiver<T>,
    step: Duration,
    mut waiting: impl FnMut(),
) -> Option<T> {
    loop {
        match from.recv_timeout(step) {
            Ok(it) => return Some(it),
            Err(RecvTimeoutError::Timeout) => waiting(),
            Err(RecvTimeoutError::Disconnected) => return None,
        }
    }
}

//! The thread that tries the routine reads of the disk thread first, so that a read that hangs stops no append.

use quorate_storage::ReadAhead;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, TryRecvError, channel};
use std::time::{Duration, Instant};

/// Appends wait for this long, once for each read that hangs.
const PATIENCE: Duration = Duration::from_millis(250);
/// A disk whose reads are always late, but do end, is checked this often.
const SLOW_INTERVAL: Duration = Duration::from_secs(3);
/// A busy machine causes shorter delays.
const REPORTED_AFTER: Duration = Duration::from_secs(5);

/// A handle to the thread, which ends when this is dropped.
pub(super) struct ReadAheadThread {
    dir: PathBuf,
    start: Sender<()>,
    done: Receiver<()>,
    /// Set if the last attempt was late: when the first of the late attempts began.
    late_since: Option<Instant>,
}

impl ReadAheadThread {
    pub(super) fn start(reads: ReadAhead) -> std::io::Result<ReadAheadThread> {
        let ((start, started), (end, done)) = (channel(), channel());
        let dir = reads.dir().to_owned();
        std::thread::Builder::new().name("quorate-ahead".to_owned()).spawn(move || {
            for () in started {
                reads.run();
                let _ = end.send(());
            }
        })?;
        Ok(ReadAheadThread { dir, start, done, late_since: None })
    }

    /// Whether the files have just been read. Does not wait while an earlier read hangs.
    pub(super) fn files_respond(&mut self) -> bool {
        if self.late_since.is_some() && self.done.try_recv() == Err(TryRecvError::Empty) {
            return false;
        }
        let since = self.late_since.take().unwrap_or_else(Instant::now);
        if since.elapsed() >= SLOW_INTERVAL {
            return true;
        }
        let _ = self.start.send(());
        let is_late = self.done.recv_timeout(PATIENCE) == Err(RecvTimeoutError::Timeout);
        self.late_since = is_late.then_some(since);
        !is_late
    }

    /// A text for the operator, if reads have been late for a while.
    pub(super) fn problem(&self) -> Option<String> {
        let lasts = self.late_since?.elapsed() >= REPORTED_AFTER;
        lasts.then(|| format!("reads in {} hang, or are very slow", self.dir.display()))
    }
}

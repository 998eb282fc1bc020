//! The thread that writes the audit files. Other threads wait for it only briefly. Lines that do not fit into its
//! queue, or cannot be written, are counted. The count is logged when writing works again.

use super::allowance::Allowance;
use super::change_limiter::ChangeLimiter;
use super::failed_logins::{self, FailedLogin};
use super::file::AuditFiles;
use super::line::{self, Fields};
use super::rate_limiter::{Cause, DenialKey, Limits, RateLimiter, Suppressed};
use crate::driver::clock::wall_ms;
use crate::telemetry::AuditStats;
use quorate_base::NodeId;
use serde_json::json;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Maximum number of queued lines.
const LINES_MAX: usize = 4096;
/// Approximate size of one write.
const WRITE_BYTES: usize = 1024 * 1024;
/// How often counts are logged and files are synced.
const TICK: Duration = Duration::from_secs(1);
/// How long the process waits for the last lines when it exits.
const FAREWELL: Duration = Duration::from_secs(1);

/// How long a response waits for its line.
const PATIENCE: Duration = Duration::from_millis(100);
/// So a slow disk takes a tenth of a connection's time at most.
const IMPATIENT_FOR: Duration = Duration::from_secs(1);

/// A disk that has not responded for this long hangs.
const HANGS_AFTER: Duration = Duration::from_secs(10);

impl AuditStats {
    /// Whether the last write has failed, or the running one hangs.
    pub(crate) fn cannot_write(&self, now: Instant) -> bool {
        let hangs = |since: Instant| now.saturating_duration_since(since) > HANGS_AFTER;
        self.is_failing.load(Relaxed) || self.last_round.get().is_some_and(hangs)
    }
}

enum Message {
    Line { bytes: Vec<u8>, written: oneshot::Sender<()> },
    Close(SyncSender<()>),
}

/// The sending side of the queue.
#[derive(Debug)]
pub(super) struct Queue {
    sender: SyncSender<Message>,
    shared: Arc<Shared>,
    /// When a response last waited in vain.
    late_at: Mutex<Option<Instant>>,
}

/// Counters that both sides use.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) limiter: Mutex<RateLimiter<DenialKey>>,
    pub(super) changes: Mutex<ChangeLimiter>,
    pub(super) strangers: Mutex<RateLimiter<FailedLogin>>,
    pub(super) stats: Arc<AuditStats>,
    /// Lost lines that are not logged yet.
    lost: AtomicU64,
}

impl Queue {
    pub(super) fn start(
        files: AuditFiles,
        node: NodeId,
        stats: Arc<AuditStats>,
    ) -> std::io::Result<Queue> {
        Queue::start_with(files, node, stats, LINES_MAX)
    }

    fn start_with(
        files: AuditFiles,
        node: NodeId,
        stats: Arc<AuditStats>,
        lines_max: usize,
    ) -> std::io::Result<Queue> {
        let shared = Arc::new(Shared::new(files.total_bytes(), stats));
        let (sender, receiver) = sync_channel(lines_max);
        let writer = Writer {
            files,
            node,
            shared: shared.clone(),
            receiver,
            synced: Instant::now(),
            is_failing: false,
        };
        std::thread::Builder::new().name("quorate-audit".to_owned()).spawn(|| writer.run())?;
        Ok(Queue { sender, shared, late_at: Mutex::default() })
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Queues a line, and waits a moment until it is written. A broker forwards one request at a time, so each wait for a slow disk would
    /// delay all its clients. After a wait in vain, nobody waits for a while.
    pub(super) async fn put_and_wait(&self, bytes: Vec<u8>) {
        let late_at = || self.late_at.lock().unwrap_or_else(PoisonError::into_inner);
        let is_patient = late_at().is_none_or(|it| it.elapsed() > IMPATIENT_FOR);
        if let Some(written) = self.put(bytes).filter(|_| is_patient)
            && tokio::time::timeout(PATIENCE, written).await.is_err()
        {
            *late_at() = Some(Instant::now());
        }
    }

    /// Queues a line. The receiver completes when the line is written or dropped.
    pub(super) fn put(&self, bytes: Vec<u8>) -> Option<oneshot::Receiver<()>> {
        let size = bytes.len();
        let (written, done) = oneshot::channel();
        let waiting = &self.shared.stats.waiting_bytes;
        let fits = waiting.try_add(size);
        let sent = fits.then(|| self.sender.try_send(Message::Line { bytes, written }));
        match sent {
            Some(Ok(())) => return Some(done),
            Some(Err(TrySendError::Disconnected(_))) => self.shared.lose(1, "ended"),
            Some(Err(TrySendError::Full(_))) | None => self.shared.lose(1, "queue"),
        }
        if fits {
            waiting.take(size);
        }
        None
    }

    /// Writes the queued lines, unless the disk takes too long.
    pub(super) fn close(&self) {
        let (done, closed) = sync_channel(1);
        if self.sender.try_send(Message::Close(done)).is_ok() {
            let _ = closed.recv_timeout(FAREWELL);
        }
    }
}

impl Shared {
    /// `total` is the size that all files may have together, in bytes.
    fn new(total: u64, stats: Arc<AuditStats>) -> Shared {
        let allowance = || Allowance::of_refusals(total);
        Shared {
            limiter: Mutex::new(RateLimiter::new(Limits::DENIALS, allowance())),
            changes: Mutex::new(ChangeLimiter::new(total)),
            strangers: Mutex::new(RateLimiter::new(failed_logins::LIMITS, allowance())),
            stats,
            lost: AtomicU64::new(0),
        }
    }

    fn lose(&self, lines: u64, why: &'static str) {
        self.lost.fetch_add(lines, Relaxed);
        self.stats.lost.add(why, lines);
    }
}

struct Writer {
    files: AuditFiles,
    node: NodeId,
    shared: Arc<Shared>,
    receiver: Receiver<Message>,
    synced: Instant,
    is_failing: bool,
}

impl Writer {
    fn run(mut self) {
        self.shared.stats.last_round.replace(Some(Instant::now()));
        self.note("started", Vec::new());
        loop {
            self.shared.stats.last_round.replace(Some(Instant::now()));
            let mut first = match self.receiver.recv_timeout(TICK) {
                Ok(message) => Some(message),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return self.end(),
            };
            let (mut bytes, mut lines, mut waiting, mut closing) =
                (Vec::new(), 0, Vec::new(), None);
            while let Some(message) = first.take().or_else(|| self.receiver.try_recv().ok()) {
                match message {
                    Message::Line { bytes: line, written } => {
                        bytes.extend_from_slice(&line);
                        waiting.push(written);
                        lines += 1;
                    }
                    Message::Close(done) => closing = Some(done),
                }
                if bytes.len() >= WRITE_BYTES || closing.is_some() {
                    break;
                }
            }
            if lines > 0 {
                self.shared.stats.waiting_bytes.take(bytes.len());
                self.write(&bytes, lines);
                drop(waiting);
            }
            self.tick();
            if let Some(done) = closing {
                self.end();
                let _ = done.send(());
                return;
            }
        }
    }

    /// Writes lines. If lines were lost before, first logs how many.
    fn write(&mut self, bytes: &[u8], lines: u64) {
        let lost = self.shared.lost.swap(0, Relaxed);
        let now_ms = wall_ms();
        let written = if lost == 0 {
            self.files.append(bytes, now_ms)
        } else {
            let told = line::note(now_ms, self.node, "linesLost", vec![("count", json!(lost))]);
            self.files.append(&[told.as_slice(), bytes].concat(), now_ms)
        };
        self.shared.stats.is_failing.store(written.is_err(), Relaxed);
        match written {
            Ok(()) => {
                self.shared.stats.lines.add(lines);
                if self.is_failing {
                    tracing::info!("the audit is written again");
                }
                self.is_failing = false;
            }
            Err(error) => {
                self.shared.lost.fetch_add(lost, Relaxed);
                self.shared.lose(lines, "disk");
                if !self.is_failing {
                    tracing::error!(%error, "cannot write the audit log; entries are dropped and counted until this \
                         is fixed");
                }
                self.is_failing = true;
            }
        }
    }

    fn note(&mut self, event: &'static str, fields: Fields) {
        let line = line::note(wall_ms(), self.node, event, fields);
        self.write(&line, 1);
    }

    fn tick(&mut self) {
        let shared = self.shared.clone();
        self.note_suppressed("denialsSuppressed", &shared.limiter, DenialKey::fields);
        self.note_counted_changes(false);
        self.note_suppressed("loginsSuppressed", &shared.strangers, FailedLogin::fields);
        // Logs lost lines even if no new line arrives.
        if self.shared.lost.load(Relaxed) > 0 && self.synced.elapsed() >= TICK {
            self.write(&[], 0);
        }
        if self.synced.elapsed() >= TICK {
            self.synced = Instant::now();
            if let Err(error) = self.files.sync() {
                tracing::error!(%error, "the audit could not be synced");
            }
        }
    }

    /// Logs how many lines of each kind were left out.
    fn note_suppressed<K: Clone + Ord + Cause>(
        &mut self,
        event: &'static str,
        limiter: &Mutex<RateLimiter<K>>,
        fields_of: fn(&K) -> Fields,
    ) {
        let mut limiter = limiter.lock().unwrap_or_else(PoisonError::into_inner);
        let ended = limiter.end_window(Instant::now(), |it| suppressed_bytes(&fields_of(it)));
        drop(limiter);
        for Suppressed { of, count } in ended {
            let mut fields: Fields = vec![("count", json!(count))];
            fields.extend(of.iter().flat_map(fields_of));
            self.note(event, fields);
        }
    }

    fn note_counted_changes(&mut self, is_last: bool) {
        let mut limiter = self.shared.changes.lock().unwrap_or_else(PoisonError::into_inner);
        let ended = limiter.end_window(Instant::now(), is_last);
        drop(limiter);
        ended.into_iter().for_each(|fields| self.note("changesSuppressed", fields));
    }

    fn end(&mut self) {
        self.note_counted_changes(true);
        self.note("ended", Vec::new());
        let _ = self.files.sync();
    }
}

/// Approximate length of the line about suppressed refusals.
fn suppressed_bytes(fields: &Fields) -> usize {
    const TIME_NODE_EVENT_AND_COUNT: usize = 120;
    let fields = fields.iter().map(|(name, value)| name.len() + value.to_string().len() + 4);
    TIME_NODE_EVENT_AND_COUNT + fields.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::file::{FileLimits, audit_files};
    use std::path::Path;

    fn limits(dir: &Path) -> FileLimits {
        FileLimits {
            dir: dir.to_owned(),
            file_bytes: 1 << 20,
            file_age: Duration::from_secs(3600),
            total_bytes: 1 << 22,
            min_free_bytes: 0,
        }
    }

    fn lines(dir: &Path) -> Vec<serde_json::Value> {
        let files = audit_files(dir).unwrap();
        let text: String = files.iter().map(|it| std::fs::read_to_string(it).unwrap()).collect();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    #[test]
    fn what_cannot_be_written_is_counted_and_told_later() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("comes-later");
        let stats = Arc::new(AuditStats::default());
        let queue = Queue::start(AuditFiles::new(limits(&dir)), NodeId(7), stats.clone()).unwrap();
        for _ in 0..3 {
            let done = queue.put(b"{\"n\":1}\n".to_vec()).expect("room");
            assert!(done.blocking_recv().is_err(), "the end of waiting is all that is told");
        }
        // The line about the start is lost, too.
        assert_eq!(stats.lost.get()["disk"], 4);
        std::fs::create_dir(&dir).unwrap();
        let _ = queue.put(b"{\"n\":2}\n".to_vec()).expect("room").blocking_recv();
        queue.close();
        let lines = lines(&dir);
        assert_eq!((&lines[0]["event"], &lines[0]["count"]), (&json!("linesLost"), &json!(4)));
        assert_eq!((&lines[1]["n"], &lines[2]["event"]), (&json!(2), &json!("ended")));
    }

    #[test]
    fn write_that_does_not_end_is_a_failure() {
        let (home, stats) = (tempfile::tempdir().unwrap(), Arc::new(AuditStats::default()));
        let files = AuditFiles::new(limits(home.path()));
        let queue = Queue::start(files, NodeId(7), stats.clone()).unwrap();
        let began = Instant::now();
        let _ = queue.put(b"{}\n".to_vec()).expect("room").blocking_recv();
        assert!(!stats.cannot_write(began));
        assert!(stats.cannot_write(Instant::now() + 100 * HANGS_AFTER));
    }

    #[tokio::test]
    async fn nobody_waits_for_a_writer_that_hangs() {
        let (sender, lines) = sync_channel(64);
        let shared = Arc::new(Shared::new(1 << 20, Arc::default()));
        let queue = Queue { sender, shared, late_at: Mutex::default() };
        let mut waits = 0;
        for _ in 0..50 {
            let before = *queue.late_at.lock().unwrap();
            queue.put_and_wait(b"{}\n".to_vec()).await;
            waits += u32::from(*queue.late_at.lock().unwrap() != before);
        }
        // A pause of this process may end the time without waits.
        assert!((1..10).contains(&waits), "{waits}");
        assert_eq!(lines.try_iter().count(), 50, "all are queued");
    }

    #[test]
    fn a_full_queue_loses_lines_and_makes_nobody_wait() {
        let home = tempfile::tempdir().unwrap();
        let stats = Arc::new(AuditStats::default());
        let files = AuditFiles::new(limits(home.path()));
        let queue = Queue::start_with(files, NodeId(7), stats.clone(), 4).unwrap();
        // Does not fit, even if the thread takes lines at the same time.
        let huge = vec![b' '; stats.waiting_bytes.get().1 + 1];
        assert!(queue.put(huge).is_none());
        let put = (0..10_000).filter(|_| queue.put(b"{\"n\":3}\n".to_vec()).is_some()).count();
        let lost = 10_001 - put as u64;
        assert_eq!(stats.lost.get()["queue"], lost);
        queue.close();
        // The final flush may have found the queue full. The accepted lines are written anyway.
        drop(queue);
        let deadline = Instant::now() + Duration::from_secs(20);
        let written = |it: &serde_json::Value| it["n"] == 3;
        while lines(home.path()).iter().filter(|it| written(it)).count() < put {
            assert!(Instant::now() < deadline, "{put} lines were taken");
        }
        let told = lines(home.path());
        let told = told
            .iter()
            .filter(|it| it["event"] == "linesLost")
            .map(|it| it["count"].as_u64().unwrap());
        assert_eq!(told.sum::<u64>(), lost);
    }
}

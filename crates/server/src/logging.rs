//! Logs: one line per event on standard error, with fields.
//!
//! A separate thread writes them. Standard error may be a pipe that no process is reading. Then lines are dropped and
//! counted, because a controller must not wait for its log.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// Maximum number of queued lines.
const LINES_MAX: usize = 4096;
/// How long the process waits for the last lines when it exits.
const LAST_LINES: Duration = Duration::from_secs(1);

static LINES: OnceLock<Lines> = OnceLock::new();

enum Message {
    Line(Vec<u8>),
    Flush(SyncSender<()>),
}

/// A handle to the thread that writes the lines.
#[derive(Clone)]
struct Lines {
    queue: SyncSender<Message>,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    waiting: AtomicUsize,
    dropped: AtomicU64,
}

/// Starts logging at `level`, or as the environment variable RUST_LOG says (`level` or `target=level`, separated by
/// commas). Later calls have no effect.
pub fn start(level: &str) -> io::Result<()> {
    let from_environment = std::env::var("RUST_LOG").ok().filter(|text| !text.trim().is_empty());
    let fallback = level.parse().unwrap_or(LevelFilter::INFO);
    let targets = match from_environment.as_deref().map(str::parse::<Targets>) {
        Some(Ok(targets)) => targets,
        _ => Targets::new().with_default(fallback),
    };
    let lines = Lines::write_to(io::stderr(), LINES_MAX)?;
    let lines = LINES.get_or_init(|| lines).clone();
    let layer =
        tracing_subscriber::fmt::layer().with_writer(move || lines.clone()).with_target(false);
    // Fails only if a test has already set up logging.
    let _ = tracing_subscriber::registry().with(targets).with(layer).try_init();
    Ok(())
}

/// Writes the queued lines, unless that takes too long. Call this before the process exits.
pub fn finish() {
    if let Some(lines) = LINES.get() {
        lines.flush_within(LAST_LINES);
    }
}

/// Writes a line to standard error before the log starts or after it ends. A reader that hangs does not stop the caller.
pub fn print(line: String) {
    print_to(io::stderr(), line);
}

fn print_to(mut to: impl Write + Send + 'static, line: String) {
    let (done, written) = sync_channel(1);
    let write = move || done.send(writeln!(to, "{line}"));
    if std::thread::Builder::new().spawn(write).is_ok() {
        let _ = written.recv_timeout(LAST_LINES);
    }
}

/// How many lines wait, and the limit.
pub fn queue_level() -> (usize, usize) {
    (LINES.get().map_or(0, |it| it.counts.waiting.load(Relaxed)), LINES_MAX)
}

impl Lines {
    /// Starts the thread.
    fn write_to(to: impl Write + Send + 'static, lines_max: usize) -> io::Result<Lines> {
        let (queue, waiting) = sync_channel(lines_max);
        let counts = Arc::new(Counts::default());
        let lines = Lines { queue, counts: counts.clone() };
        let work = move || write_all(to, &waiting, &counts);
        std::thread::Builder::new().name("quorate-log".to_owned()).spawn(work)?;
        Ok(lines)
    }

    fn flush_within(&self, limit: Duration) {
        let end = Instant::now() + limit;
        let (done, written) = sync_channel(1);
        // The queue may be full, but only for a moment.
        while self.queue.try_send(Message::Flush(done.clone())).is_err() {
            if Instant::now() >= end {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        let _ = written.recv_timeout(end.saturating_duration_since(Instant::now()));
    }
}

/// The subscriber writes one whole line per call.
impl Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.counts.waiting.fetch_add(1, Relaxed);
        if self.queue.try_send(Message::Line(line.to_vec())).is_err() {
            self.counts.waiting.fetch_sub(1, Relaxed);
            self.counts.dropped.fetch_add(1, Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Indents all lines but the first. A message may contain a name that a client chose, which must not begin an entry of its own.
fn one_entry(message: &[u8]) -> String {
    let text = String::from_utf8_lossy(message).replace('\r', "\\r");
    let mut entry = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        if !entry.is_empty() && !line.starts_with([' ', '\n']) {
            entry.push_str("  ");
        }
        entry.push_str(line);
    }
    entry
}

fn write_all(mut to: impl Write, waiting: &Receiver<Message>, counts: &Counts) {
    for message in waiting {
        match message {
            Message::Line(line) => {
                counts.waiting.fetch_sub(1, Relaxed);
                // If standard error is closed, there is no place to report that.
                let _ = to.write_all(one_entry(&line).as_bytes());
            }
            Message::Flush(done) => {
                let _ = to.flush();
                let _ = done.send(());
            }
        }
        match counts.dropped.swap(0, Relaxed) {
            0 => {}
            lines => {
                let _ = writeln!(
                    to,
                    "{lines} lines of this log were dropped, because standard error was not read in time"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    /// A reader that takes one line at a time, when the test says so.
    struct Pipe {
        go_on: Receiver<()>,
        text: std::sync::mpsc::Sender<String>,
    }

    impl Write for Pipe {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let _ = self.go_on.recv();
            let _ = self.text.send(String::from_utf8_lossy(bytes).into_owned());
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn nobody_waits_for_a_log_that_is_not_read() {
        let (go, go_on) = channel();
        let (text, written) = channel();
        let mut lines = Lines::write_to(Pipe { go_on, text }, 8).expect("a thread");
        for line in 0..1000 {
            // This would block indefinitely if the writer waited.
            lines.write_all(format!("{line}\n").as_bytes()).expect("taken or dropped");
        }
        drop(go);
        lines.flush_within(Duration::from_secs(20));
        let all: String = written.try_iter().collect();
        assert!(all.starts_with("0\n"), "{all}");
        assert!(all.contains("lines of this log were dropped"), "{all}");
    }

    #[test]
    fn no_name_begins_an_entry() {
        let ((go, go_on), (text, written)) = (channel(), channel());
        drop(go);
        let mut lines = Lines::write_to(Pipe { go_on, text }, 8).expect("a thread");
        lines.write_all(b"WARN of a\nERROR b\rc\n\n    command\n").expect("taken");
        let entry = written.recv_timeout(Duration::from_secs(20)).expect("written");
        assert_eq!(entry, "WARN of a\n  ERROR b\\rc\n\n    command\n");
    }

    #[test]
    fn full_pipe_does_not_keep_a_failed_start_from_ending() {
        let ((_unread, pipe), (done, ended)) = (io::pipe().unwrap(), sync_channel(1));
        std::thread::spawn(move || {
            print_to(pipe, "x".repeat(1 << 21));
            done.send(())
        });
        assert_eq!(ended.recv_timeout(LAST_LINES + Duration::from_secs(20)), Ok(()));
    }
}

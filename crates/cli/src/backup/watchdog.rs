//! Notices that a backup makes no progress. A call to a disk that hangs cannot be canceled, so another thread has to report it.

use super::WARN_AGAIN;
use std::io;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

/// A backup that should end does not wait for a step that has taken this long. Its files survive an exit at any moment.
const LAST_STEP_MAX: Duration = Duration::from_secs(20);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Watches until it is dropped.
pub(super) struct Watchdog(SyncSender<()>);

impl Watchdog {
    pub(super) fn start(
        dir: String,
        should_end: impl Fn() -> bool + Send + 'static,
    ) -> io::Result<Watchdog> {
        let (sender, steps) = sync_channel(1);
        let watch = move || {
            let (mut since, mut warn_after) = (Instant::now(), WARN_AGAIN);
            loop {
                match steps.recv_timeout(CHECK_INTERVAL) {
                    Ok(()) => (since, warn_after) = (Instant::now(), WARN_AGAIN),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
                let waited = since.elapsed();
                let why = || {
                    format!(
                        "the backup in {dir} has been in one step for {} s, and may lack later changes. Its disk may hang, or \
                         the leader is slow",
                        waited.as_secs()
                    )
                };
                if waited >= LAST_STEP_MAX && should_end() {
                    eprintln!("{}", why());
                    std::process::exit(1);
                }
                if waited >= warn_after {
                    eprintln!("WARNING: {}", why());
                    warn_after = waited + WARN_AGAIN;
                }
            }
        };
        std::thread::Builder::new().name("quorate-watchdog".to_owned()).spawn(watch)?;
        Ok(Watchdog(sender))
    }

    pub(super) fn note_step(&self) {
        // If the channel is full, the thread learns of the step anyway.
        let _ = self.0.try_send(());
    }
}

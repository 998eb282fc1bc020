use quorate_ops::names::printable;
use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Logs warnings that clients can cause: at most [`RateLimitedLog::BURST`] per [`RateLimitedLog::WINDOW`]. The rest
/// are counted, and their number is logged after the window.
#[derive(Default)]
pub struct RateLimitedLog(Mutex<Window>);

#[derive(Default)]
struct Window {
    started: Option<Instant>,
    written: u32,
    dropped: u64,
}

impl RateLimitedLog {
    /// Maximum number of lines per window.
    pub const BURST: u32 = 20;
    /// Length of a window.
    pub const WINDOW: Duration = Duration::from_secs(10);

    /// Logs the line, or counts it.
    pub fn warn(&self, line: fmt::Arguments<'_>) {
        let (allowed, dropped) = self.admit(Instant::now());
        if dropped > 0 {
            tracing::warn!(
                dropped,
                "more connections were closed; their log lines were suppressed"
            );
        }
        if allowed {
            tracing::warn!("{}", shown(&line.to_string()));
        }
    }

    /// Whether a line can be logged now, and how many were suppressed in the previous window.
    fn admit(&self, now: Instant) -> (bool, u64) {
        let mut window = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let over = window.started.is_none_or(|started| now.duration_since(started) >= Self::WINDOW);
        let mut dropped = 0;
        if over {
            dropped = window.dropped;
            *window = Window { started: Some(now), written: 0, dropped: 0 };
        }
        let allowed = window.written < Self::BURST;
        if allowed {
            window.written += 1;
        } else {
            window.dropped += 1;
        }
        (allowed, dropped)
    }
}

/// The errors of libraries can repeat all that a client has sent.
fn shown(line: &str) -> String {
    const CHARS_MAX: usize = 2000;
    match line.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}...", printable(&line[..end])),
        None => printable(line),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_line_is_cut() {
        assert_eq!(shown(&"a".repeat(100_000)).len(), 2003);
    }

    #[test]
    fn a_flood_is_counted_and_told_once() {
        let rate_limited_log = RateLimitedLog::default();
        let start = Instant::now();
        let allowed = (0..1000).filter(|_| rate_limited_log.admit(start).0).count();
        assert_eq!(allowed, 20);
        assert_eq!(rate_limited_log.admit(start + RateLimitedLog::WINDOW), (true, 980));
        assert_eq!(rate_limited_log.admit(start + RateLimitedLog::WINDOW), (true, 0));
    }
}

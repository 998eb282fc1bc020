//! Limits the log lines that clients can cause. The log may share its disk with the metadata.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Allows [`LogLimit::BURST`] lines per [`LogLimit::WINDOW`], and counts the rest.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    started: Option<Instant>,
    written: u32,
    dropped: u64,
}

impl LogLimit {
    /// Maximum number of lines per window.
    pub const BURST: u32 = 20;
    /// Length of a window.
    pub const WINDOW: Duration = Duration::from_secs(10);

    /// Whether a line can be logged now, and how many were suppressed in the previous window.
    pub fn admit(&self, now: Instant) -> (bool, u64) {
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

#[cfg(test)]
#[test]
fn a_flood_is_counted_and_told_once() {
    let (limit, start) = (LogLimit::default(), Instant::now());
    let allowed = (0..1000).filter(|_| limit.admit(start).0).count();
    assert_eq!(allowed, 20);
    assert_eq!(limit.admit(start + LogLimit::WINDOW), (true, 980));
    assert_eq!(limit.admit(start + LogLimit::WINDOW), (true, 0));
}

//! Limits the load on the brokers, and reports the progress.

use std::time::{Duration, Instant};

const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// After a pause, the reader catches up on at most this much time. Otherwise it would read without any limit for a
/// while.
const BURST: Duration = Duration::from_secs(1);
const MB: f64 = 1_000_000.0;

/// Counts what is read.
pub struct Pace {
    report: fn(&str),
    bytes_per_second: f64,
    started: Instant,
    reported: Instant,
    /// The time since the start at which more may be read.
    due: Duration,
    /// Bytes that were read from all brokers.
    pub bytes: u64,
    /// Partitions to compare.
    total: usize,
    /// Partitions that are compared.
    done: usize,
    /// The time since the start at which the comparison of this partition began.
    partition_began: Duration,
}

impl Pace {
    /// Reads at most this much from all brokers together. `total` is the number of partitions, and `report` gets a line about
    /// the progress every ten seconds.
    pub fn new(mb_per_second: f64, total: usize, report: fn(&str)) -> Pace {
        let now = Instant::now();
        let bytes_per_second = mb_per_second * MB;
        Pace {
            report,
            bytes_per_second,
            started: now,
            reported: now,
            due: Duration::ZERO,
            bytes: 0,
            total,
            done: 0,
            partition_began: Duration::ZERO,
        }
    }

    /// Records the bytes read, and sleeps as the rate limit requires. `share` is the compared part of this partition.
    pub fn read(&mut self, bytes: usize, share: f64) {
        let wait = self.count(bytes, self.started.elapsed());
        if self.reported.elapsed() >= REPORT_INTERVAL {
            self.reported = Instant::now();
            (self.report)(&self.line(self.started.elapsed(), share));
        }
        std::thread::sleep(wait);
    }

    /// One more partition is compared.
    pub(crate) fn finish_partition(&mut self) {
        self.done += 1;
        self.partition_began = self.started.elapsed();
    }

    /// Returns how long to wait.
    fn count(&mut self, bytes: usize, elapsed: Duration) -> Duration {
        self.bytes += bytes as u64;
        let cost = Duration::try_from_secs_f64(bytes as f64 / self.bytes_per_second);
        let from = self.due.max(elapsed.saturating_sub(BURST));
        self.due = from.saturating_add(cost.unwrap_or(Duration::MAX));
        self.due.saturating_sub(elapsed)
    }

    /// Time since the start.
    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// The seconds that are left, if they can be estimated. The size of the next partitions is unknown, so they count as
    /// average ones.
    fn seconds_left(&self, elapsed: Duration, share: f64) -> Option<f64> {
        let so_far = elapsed.saturating_sub(self.partition_began).as_secs_f64();
        let own = match share {
            _ if share > 0.0 => so_far / share.min(1.0) - so_far,
            _ if self.done > 0 => self.partition_began.as_secs_f64() / self.done as f64,
            _ => return None,
        };
        let average = (elapsed.as_secs_f64() + own) / (self.done + 1) as f64;
        Some(own + average * self.total.saturating_sub(self.done + 1) as f64)
    }

    fn line(&self, elapsed: Duration, share: f64) -> String {
        let (seconds, mb) = (elapsed.as_secs_f64(), self.bytes as f64 / MB);
        let left = match self.seconds_left(elapsed, share) {
            None => String::new(),
            Some(left @ ..90.0) => format!(", about {left:.0} s left"),
            Some(left @ ..5400.0) => format!(", about {:.0} min left", left / 60.0),
            Some(left) => format!(", about {:.0} h left", left / 3600.0),
        };
        format!(
            "{} of {} partitions compared, {mb:.0} MB read, {:.0} MB/s{left}",
            self.done,
            self.total,
            mb / seconds.max(0.001)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_holds_after_a_long_pause() {
        let mut pace = Pace::new(1.0, 1, |_| {});
        assert_eq!(pace.count(10_000_000, Duration::from_secs(3600)), Duration::from_secs(9));
    }

    #[test]
    fn progress_says_what_is_left() {
        let partition_began = Duration::from_secs(8);
        let pace =
            Pace { bytes: 500_000_000, done: 2, partition_began, ..Pace::new(1.0, 10, |_| {}) };
        assert_eq!(
            pace.line(Duration::from_secs(10), 0.5),
            "2 of 10 partitions compared, 500 MB read, 50 MB/s, about 30 s left"
        );
    }

    #[test]
    fn empty_partitions_do_not_shorten_a_large_one() {
        let pace = Pace { done: 50, ..Pace::new(1.0, 51, |_| {}) };
        assert!(pace.line(Duration::from_secs(60), 0.1).ends_with("about 9 min left"));
        assert!(Pace::new(1.0, 5, |_| {}).line(Duration::from_secs(10), 0.0).ends_with("MB/s"));
    }

    #[test]
    fn reading_waits_for_the_allowed_rate() {
        let mut pace = Pace::new(1.0, 1, |_| {});
        pace.read(100_000, 0.0);
        assert!(pace.elapsed() >= Duration::from_millis(100));
    }
}

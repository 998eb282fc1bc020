//! Limits how many bytes of the audit files some lines may use, so that they cannot push out all other lines. There
//! is a limit for refusals, which any client can cause, and others for changes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The refusals of one day use at most 1/N of the size of all files, where N is this number.
const PART_OF_FILES_A_DAY: u64 = 16;
/// Room for a few hundred lines, even if the files are small.
const BYTES_MIN: u64 = 256 * 1024;
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);
/// One principal, or one address of unauthenticated clients, can use 1/N of the hourly bytes for refusals, where N is
/// this number. The changes of one principal can use 1/N of the size of all files per day.
const PART_OF_ONE: u64 = 4;
/// The changes of all principals together have as much room as those of this many. A broker can create any number of users.
const USERS_OF_CHANGES: u64 = 3;
/// Names are compared up to this length.
const NAME_CHARS_MAX: usize = 256;

/// Counts the bytes written in the current period.
#[derive(Debug)]
pub struct Allowance {
    period: Duration,
    all: u64,
    one: u64,
    started: Option<Instant>,
    taken: u64,
    by_cause: BTreeMap<String, u64>,
}

impl Allowance {
    /// The allowance for refusals, if the files have `total_bytes` together.
    pub fn of_refusals(total_bytes: u64) -> Allowance {
        let an_hour = (total_bytes / PART_OF_FILES_A_DAY / 24).max(BYTES_MIN);
        Allowance::new(HOUR, an_hour, an_hour / PART_OF_ONE)
    }

    /// The allowance for changes, if the files have `total_bytes` together.
    pub fn of_changes(total_bytes: u64) -> Allowance {
        let one = (total_bytes / PART_OF_ONE).max(BYTES_MIN);
        Allowance::new(DAY, USERS_OF_CHANGES * one, one)
    }

    /// The allowance for those who forward changes. Each has half of the room for changes, which one client cannot use up.
    pub fn of_senders(total_bytes: u64) -> Allowance {
        let all = Allowance::of_changes(total_bytes).all;
        Allowance::new(DAY, all, all / 2)
    }

    fn new(period: Duration, all: u64, one: u64) -> Allowance {
        Allowance { period, all, one, started: None, taken: 0, by_cause: BTreeMap::new() }
    }

    /// Whose room in the current period is too small for a line that `cause` caused.
    pub fn shortage(&mut self, cause: &str, bytes: usize, now: Instant) -> Option<Shortage> {
        if self.started.is_none_or(|it| now.duration_since(it) >= self.period) {
            (self.started, self.taken) = (Some(now), 0);
            self.by_cause.clear();
        }
        let own = self.by_cause.get(compared(cause)).copied().unwrap_or(0);
        if own + bytes as u64 > self.one {
            return Some(Shortage::Own);
        }
        (self.taken + bytes as u64 > self.all).then_some(Shortage::All)
    }

    /// Reserves room for a line that `cause` caused. Returns false if the current period has no room left.
    pub fn take(&mut self, cause: &str, bytes: usize, now: Instant) -> bool {
        if self.shortage(cause, bytes, now).is_some() {
            return false;
        }
        self.taken += bytes as u64;
        *self.by_cause.entry(compared(cause).to_owned()).or_default() += bytes as u64;
        true
    }
}

/// The room that is used up.
#[derive(Clone, Copy, Debug)]
pub enum Shortage {
    /// That of one cause.
    Own,
    /// That of all causes together.
    All,
}

/// The part of a name that counts.
pub fn compared(name: &str) -> &str {
    name.char_indices().nth(NAME_CHARS_MAX).map_or(name, |(end, _)| &name[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_cause_does_not_take_all_and_all_together_take_little() {
        const TOTAL: u64 = 512 << 20;
        let (mut allowance, start) = (Allowance::of_refusals(TOTAL), Instant::now());
        let mut flood = |cause: &str, now| {
            let lines = (0..10_000).take_while(|_| allowance.take(cause, 1000, now));
            lines.count() as u64 * 1000
        };
        let first = flood("User:alice", start);
        assert!(first > 300_000, "{first}");
        assert_eq!(flood("User:bob", start), first, "the other has as much");
        let others: u64 = (0..100).map(|n| flood(&format!("User:{n}"), start)).sum();
        assert!((2 * first + others) * 24 <= TOTAL / PART_OF_FILES_A_DAY);
        assert_eq!(flood("User:carol", start), 0);
        assert_eq!(flood("User:alice", start + HOUR), first);
    }
}

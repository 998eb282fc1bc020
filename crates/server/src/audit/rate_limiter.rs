//! Limits the lines about refusals, because any client can cause them at any rate. Of equal refusals, a few per time
//! window are logged and the rest are counted. All of them together can use only a part of the files.

use super::allowance::Allowance;
use super::line::Fields;
use serde_json::json;
use std::collections::BTreeMap;
use std::mem;
use std::time::{Duration, Instant};

/// Denials with equal values are counted together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DenialKey {
    /// The client's principal, or the one that was denied.
    pub principal: String,
    /// The client's address.
    pub address: String,
    pub api: &'static str,
}

impl DenialKey {
    pub(super) fn fields(&self) -> Fields {
        vec![
            ("principal", json!(self.principal)),
            ("clientAddress", json!(self.address)),
            ("api", json!(self.api)),
        ]
    }
}

/// Refusals are counted by kind. Each kind also has a cause, and the lines of one cause can use only a part of the
/// files.
pub trait Cause {
    /// The principal, or the address of an unauthenticated client.
    fn cause(&self) -> &str;
}

impl Cause for DenialKey {
    /// All unauthenticated clients have the same name, so their address is used instead.
    fn cause(&self) -> &str {
        if self.principal == ANONYMOUS { &self.address } else { &self.principal }
    }
}

const ANONYMOUS: &str = "User:ANONYMOUS";

/// Refusals that were counted but not logged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Suppressed<K> {
    /// The kind; `None` for those beyond the limit of kinds.
    pub of: Option<K>,
    /// How many.
    pub count: u64,
}

/// How much is logged.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Logged refusals of one kind per window.
    pub each: u64,
    /// Kinds that are counted separately in one window.
    pub kinds: usize,
    /// Length of a window.
    pub window: Duration,
}

impl Limits {
    /// For requests that changed nothing.
    pub const DENIALS: Limits = Limits { each: 20, kinds: 256, window: Duration::from_secs(10) };
}

/// Counts the refusals in the current window. `K` is the kind.
#[derive(Debug)]
pub struct RateLimiter<K> {
    limits: Limits,
    allowance: Allowance,
    started: Option<Instant>,
    written: BTreeMap<K, u64>,
    suppressed: BTreeMap<K, u64>,
    others_suppressed: u64,
}

impl<K: Clone + Ord + Cause> RateLimiter<K> {
    /// Starts with an empty window.
    pub fn new(limits: Limits, allowance: Allowance) -> RateLimiter<K> {
        let (written, suppressed) = Default::default();
        RateLimiter { limits, allowance, started: None, written, suppressed, others_suppressed: 0 }
    }

    /// Whether the files have room for this line. If not, counts it.
    pub fn has_room(&mut self, alike: &K, bytes: usize, now: Instant) -> bool {
        self.started.get_or_insert(now);
        let has_room = self.allowance.take(alike.cause(), bytes, now);
        if !has_room {
            *self.suppressed.entry(alike.clone()).or_default() += 1;
        }
        has_room
    }

    /// Whether to log one more refusal of this kind.
    pub fn should_write(&mut self, alike: &K, now: Instant) -> bool {
        self.started.get_or_insert(now);
        let kinds = self.written.len();
        match self.written.get_mut(alike) {
            Some(count) if *count < self.limits.each => *count += 1,
            Some(_) => {
                *self.suppressed.entry(alike.clone()).or_default() += 1;
                return false;
            }
            None if kinds < self.limits.kinds => {
                self.written.insert(alike.clone(), 1);
            }
            None => {
                self.others_suppressed += 1;
                return false;
            }
        }
        true
    }

    /// Ends the window if it is over, and returns the refusals in it that were not logged. `bytes` estimates the size
    /// of the line about one kind. Kinds without room for a line are added up.
    pub fn end_window(&mut self, now: Instant, bytes: impl Fn(&K) -> usize) -> Vec<Suppressed<K>> {
        let over = self.started.is_some_and(|it| now.duration_since(it) >= self.limits.window);
        if !over {
            return Vec::new();
        }
        (self.started, self.written) = (None, BTreeMap::new());
        let mut others = mem::take(&mut self.others_suppressed);
        let mut all = Vec::new();
        for (alike, count) in mem::take(&mut self.suppressed) {
            if self.allowance.take(alike.cause(), bytes(&alike), now) {
                all.push(Suppressed { of: Some(alike), count });
            } else {
                others += count;
            }
        }
        if others > 0 {
            all.push(Suppressed { of: None, count: others });
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alike(principal: &str) -> DenialKey {
        let (principal, address) = (principal.to_owned(), "10.0.0.1".to_owned());
        DenialKey { principal, address, api: "CreateTopics" }
    }

    #[test]
    fn a_flood_of_denials_is_counted_and_others_are_still_written() {
        let mut limiter = RateLimiter::new(Limits::DENIALS, Allowance::of_refusals(1 << 30));
        let start = Instant::now();
        let written =
            (0..1000).filter(|_| limiter.should_write(&alike("User:flood"), start)).count();
        assert_eq!(written, 20);
        assert!(limiter.should_write(&alike("User:other"), start));
        assert_eq!(limiter.end_window(start, |_| 100), []);
        let over = start + Limits::DENIALS.window;
        let expected = Suppressed { of: Some(alike("User:flood")), count: 980 };
        assert_eq!(limiter.end_window(over, |_| 100), [expected]);
        assert!(limiter.should_write(&alike("User:flood"), over));
        assert_eq!(limiter.end_window(over + Limits::DENIALS.window, |_| 100), []);
    }

    #[test]
    fn made_up_names_do_not_take_memory_without_end() {
        let mut limiter = RateLimiter::new(Limits::DENIALS, Allowance::of_refusals(1 << 30));
        let start = Instant::now();
        let written =
            (0..10_000).filter(|n| limiter.should_write(&alike(&format!("User:{n}")), start));
        assert_eq!(written.count(), Limits::DENIALS.kinds);
        let told = limiter.end_window(start + Limits::DENIALS.window, |_| 100);
        assert_eq!(told, [Suppressed { of: None, count: 10_000 - 256 }]);
    }
}

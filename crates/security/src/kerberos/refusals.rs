//! Decides when a key that a KDC has refused is tried again, and where. KDCs lock a principal after a few failed logins, also for
//! the nodes that have the right key. But a KDC also refuses the right key until replication has brought it there.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The pauses after the first failed logins. They count for all KDCs together, because KDCs may share their count.
const FIRST_PAUSES: [Duration; 3] =
    [Duration::from_secs(60), Duration::from_secs(60), Duration::from_secs(4 * 60)];
/// The pause after each later failure, and for a key that has been replaced.
const LONGEST_PAUSE: Duration = Duration::from_secs(15 * 60);

/// What the KDCs have said about one key.
#[derive(Default)]
pub(super) struct Refusals {
    /// Failed logins since the last successful one.
    failures: usize,
    paused_until: Option<Instant>,
    /// Each KDC is in at most one of these two.
    accepted_by: BTreeSet<SocketAddr>,
    refused_by: BTreeMap<SocketAddr, Instant>,
}

impl Refusals {
    pub fn is_empty(&self) -> bool {
        self.refused_by.is_empty()
    }

    pub fn has_accepted(&self, kdc: SocketAddr) -> bool {
        self.accepted_by.contains(&kdc)
    }

    /// Sorts KDCs: first those that have accepted the key, and last the one that has just refused it.
    pub fn order(&self, kdc: SocketAddr) -> (bool, Option<Instant>) {
        (!self.has_accepted(kdc), self.refused_by.get(&kdc).copied())
    }

    pub fn may_ask(&self, kdc: SocketAddr, now: Instant) -> bool {
        let is_second_opinion = self.failures == 1 && !self.refused_by.contains_key(&kdc);
        is_second_opinion || self.has_accepted(kdc) || self.paused_until.is_none_or(|it| it <= now)
    }

    pub fn accept(&mut self, kdc: SocketAddr) {
        self.refused_by.remove(&kdc);
        self.accepted_by.insert(kdc);
        (self.failures, self.paused_until) = (0, None);
    }

    pub fn refuse(&mut self, kdc: SocketAddr, now: Instant) {
        // This KDC had the key, so it does not lag. The key has been replaced, and no quick attempt can help.
        if self.has_accepted(kdc) {
            self.accepted_by.clear();
            self.failures = FIRST_PAUSES.len();
        }
        let pause = FIRST_PAUSES.get(self.failures).unwrap_or(&LONGEST_PAUSE);
        self.paused_until = Some(now + *pause);
        self.failures += 1;
        self.refused_by.insert(kdc, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kdc(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    /// The minute and the KDC of each login in 40 minutes, if all fail.
    fn failures(mut refusals: Refusals, kdcs: u16) -> Vec<(u64, u16)> {
        let (start, mut failures) = (Instant::now(), Vec::new());
        for minute in 0..40 {
            let now = start + Duration::from_secs(60 * minute);
            let mut ports = Vec::from_iter(1..=kdcs);
            ports.sort_by_key(|it| refusals.order(kdc(*it)));
            for port in ports {
                if refusals.may_ask(kdc(port), now) {
                    refusals.refuse(kdc(port), now);
                    failures.push((minute, port));
                }
            }
        }
        failures
    }

    #[test]
    fn new_key_is_tried_at_other_kdcs_with_growing_pauses() {
        assert_eq!(failures(Refusals::default(), 1), [0, 1, 2, 6, 21, 36].map(|it| (it, 1)));
        let expected = [(0, 1), (0, 2), (1, 3), (5, 4), (20, 5), (35, 6)];
        assert_eq!(failures(Refusals::default(), 20), expected);
    }

    #[test]
    fn replaced_key_fails_once_in_fifteen_minutes() {
        let mut refusals = Refusals::default();
        refusals.accept(kdc(1));
        refusals.accept(kdc(2));
        assert_eq!(failures(refusals, 2), [(0, 1), (15, 2), (30, 1)]);
    }

    #[test]
    fn kdc_that_has_the_key_is_asked_first_and_without_a_pause() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        refusals.accept(kdc(2));
        for _ in 0..5 {
            refusals.refuse(kdc(1), now);
        }
        assert!(refusals.may_ask(kdc(2), now) && !refusals.may_ask(kdc(1), now));
        assert!(refusals.order(kdc(2)) < refusals.order(kdc(3)));
    }
}

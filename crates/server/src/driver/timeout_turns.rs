//! If timeouts and inputs are both due, they take turns on the core thread. So a flood of requests cannot delay timeouts, and a long
//! series of timeouts cannot delay requests.
//!
//! Inputs get as much time as the last timeout took, because one step of a large decision causes a fetch from every broker. If a
//! client's request takes longer, clients pause for the excess.

use super::lanes::Lane;
use std::time::{Duration, Instant};

/// The longest time for which inputs have priority over a timeout that is due.
const INPUTS_FIRST_MAX: Duration = Duration::from_millis(50);

/// Whose turn it is while a timeout is due.
pub(super) struct TimeoutTurns {
    timeout_was_last: bool,
    inputs_until: Instant,
    clients_from: Instant,
}

impl TimeoutTurns {
    pub(super) fn new(now: Instant) -> TimeoutTurns {
        TimeoutTurns { timeout_was_last: false, inputs_until: now, clients_from: now }
    }

    /// The last lane whose requests may go before a timeout that is due. `None`: no input may.
    pub(super) fn last_lane(&self, now: Instant) -> Option<Lane> {
        let lane = if now < self.clients_from { Lane::Reports } else { Lane::Clients };
        (self.timeout_was_last || now < self.inputs_until).then_some(lane)
    }

    pub(super) fn timeout_done(&mut self, began: Instant, now: Instant) {
        self.timeout_was_last = true;
        self.inputs_until = now + (now - began).min(INPUTS_FIRST_MAX);
    }

    /// Only requests have a lane.
    pub(super) fn input_done(&mut self, lane: Option<Lane>, began: Instant, now: Instant) {
        self.timeout_was_last = false;
        if lane == Some(Lane::Clients) {
            self.clients_from = now + now.saturating_duration_since(began.max(self.inputs_until));
        }
    }
}

#[cfg(test)]
#[test]
fn steps_and_clients_get_about_half_of_the_time() {
    let run = Duration::from_secs(10);
    for step in [1, 10, 50].map(Duration::from_millis) {
        for request in [100, 10_000, 200_000].map(Duration::from_micros) {
            let begin = Instant::now();
            let (mut turns, mut now, mut of_steps) =
                (TimeoutTurns::new(begin), begin, Duration::ZERO);
            while now < begin + run {
                if turns.last_lane(now) == Some(Lane::Clients) {
                    turns.input_done(Some(Lane::Clients), now, now + request);
                    now += request;
                } else {
                    turns.timeout_done(now, now + step);
                    (now, of_steps) = (now + step, of_steps + step);
                }
            }
            assert!(
                (run / 3..run * 2 / 3).contains(&of_steps),
                "{of_steps:?} with {step:?} and {request:?}"
            );
        }
    }
}

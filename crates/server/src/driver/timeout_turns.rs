//! If timeouts and inputs are both due, they take turns on the core thread. So a flood of requests cannot delay timeouts, and a long
//! series of timeouts cannot delay requests.
//!
//! Inputs get as much time as the last timeout took, because one step of a large decision causes a fetch from every broker. If a
//! client's request takes longer, clients pause for the excess.
//!
//! After a slow request, they also pause while records wait for their commit. The core thread is idle while the voters sync, and each
//! of their fetches would find it busy with the next slow request.

use super::lanes::{Lane, REQUEST_TIME_MAX};
use std::time::{Duration, Instant};

/// The longest time for which inputs have priority over a timeout that is due.
const INPUTS_FIRST_MAX: Duration = Duration::from_millis(50);

/// A faster request delays a commit no more than a slow disk does.
const SLOW_REQUEST: Duration = Duration::from_millis(50);

/// Whose turn it is while a timeout is due.
pub(super) struct TimeoutTurns {
    timeout_was_last: bool,
    inputs_until: Instant,
    clients_from: Instant,
    commits_until: Instant,
}

impl TimeoutTurns {
    pub(super) fn new(now: Instant) -> TimeoutTurns {
        TimeoutTurns {
            timeout_was_last: false,
            inputs_until: now,
            clients_from: now,
            commits_until: now,
        }
    }

    /// The last lane whose requests may go before a timeout that is due. `None`: no input may.
    pub(super) fn last_lane(&self, now: Instant) -> Option<Lane> {
        let lane = if now < self.clients_from { Lane::Reports } else { Lane::Clients };
        (self.timeout_was_last || now < self.inputs_until).then_some(lane)
    }

    /// Until when clients wait, unless all records are committed.
    pub(super) fn pause_for_commits(&self, now: Instant) -> Option<Instant> {
        Some(self.commits_until).filter(|it| now < *it)
    }

    pub(super) fn timeout_done(&mut self, began: Instant, now: Instant) {
        self.timeout_was_last = true;
        self.inputs_until = now + (now - began).min(INPUTS_FIRST_MAX);
    }

    /// Only requests have a lane.
    pub(super) fn input_done(&mut self, lane: Option<Lane>, began: Instant, now: Instant) {
        self.timeout_was_last = false;
        if lane == Some(Lane::Clients) {
            let began = now - (now - began).min(REQUEST_TIME_MAX);
            self.clients_from = now + now.saturating_duration_since(began.max(self.inputs_until));
            if now - began > SLOW_REQUEST {
                self.commits_until = now + (now - began);
            }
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

#[cfg(test)]
#[test]
fn commits_get_as_much_time_as_a_slow_client() {
    let begin = Instant::now();
    let at = |ms| begin + Duration::from_millis(ms);
    let mut turns = TimeoutTurns::new(begin);
    turns.input_done(Some(Lane::Clients), at(0), at(10));
    assert_eq!(turns.pause_for_commits(at(10)), None);
    turns.input_done(Some(Lane::Clients), at(100), at(300));
    turns.input_done(Some(Lane::Voters), at(300), at(301));
    assert_eq!([301, 500].map(|ms| turns.pause_for_commits(at(ms))), [Some(at(500)), None]);
}

#[cfg(test)]
#[test]
fn clients_do_not_pay_for_a_pause_of_the_process() {
    let begin = Instant::now();
    let [resumed, later] = [12, 13].map(|it| begin + Duration::from_secs(it));
    let mut turns = TimeoutTurns::new(begin);
    turns.input_done(Some(Lane::Clients), begin, resumed);
    turns.timeout_done(later, later);
    assert_eq!(
        (turns.pause_for_commits(later), turns.last_lane(later)),
        (None, Some(Lane::Clients))
    );
}

//! Compares this replica's wall clock with the leader's.
//!
//! A leader writes the time into each batch, at least twice a second. A follower receives it some time later. So the smallest
//! difference within a minute is almost the difference of the clocks. Raft does not depend on wall clocks, but people do: logs,
//! audits, tokens and certificates.

use crate::handler::AsFollower;
use crate::raft::Cx;
use quorate_base::{Incident, NodeId, Now, Time};
use std::time::Duration;

const WINDOW: Duration = Duration::from_secs(60);
/// Smaller differences are normal.
const WORTH_A_WARNING_MS: i64 = 1_000;

/// What is known about the clocks.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClockDifference {
    leader: Option<NodeId>,
    window_ends: Time,
    /// In this window so far, in milliseconds.
    smallest: Option<i64>,
    /// In the last complete window.
    known: Option<i64>,
}

impl ClockDifference {
    /// How far this clock is ahead of that leader's, in milliseconds; negative if it is behind.
    pub fn known(&self, leader: NodeId) -> Option<i64> {
        self.known.filter(|_| self.leader == Some(leader))
    }

    /// A batch has arrived that the leader wrote in its own term. Returns a difference that is worth a warning.
    fn note(&mut self, now: Now, leader: NodeId, written_ms: i64) -> Option<i64> {
        if self.leader != Some(leader) {
            *self = ClockDifference { leader: Some(leader), ..Default::default() };
            self.window_ends = now.time + WINDOW;
        }
        let difference = now.wall_ms.saturating_sub(written_ms);
        self.smallest = Some(self.smallest.map_or(difference, |it| it.min(difference)));
        if now.time < self.window_ends {
            return None;
        }
        self.window_ends = now.time + WINDOW;
        self.known = self.smallest.take();
        self.known.filter(|it| it.saturating_abs() >= WORTH_A_WARNING_MS)
    }
}

impl AsFollower<'_> {
    /// The leader has written this batch at `written_ms`, in its own epoch.
    pub(crate) fn compare_clocks(&mut self, cx: &mut Cx, leader: NodeId, written_ms: i64) {
        let Some(difference) = self.clock_mut().note(cx.now, leader, written_ms) else { return };
        let seconds = difference.unsigned_abs() as f64 / 1000.0;
        let side = if difference > 0 { "ahead of" } else { "behind" };
        self.report(
            cx, Incident::ClocksDiffer,
            format!(
                "this machine's clock is {seconds:.1} s {side} that of leader {leader}. Times in logs and audits cannot be compared, and \
                 certificates and tokens may be refused. Check the time service (NTP) on both machines"
            ),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Now {
        let time = Time::from_millis(seconds * 1000);
        Now { time, wall_ms: 1_700_000_000_000 + seconds as i64 * 1000 }
    }

    /// The differences that are reported within five minutes, if this clock is `ahead_ms` ahead.
    fn reported(clock: &mut ClockDifference, ahead_ms: i64) -> Vec<i64> {
        let mut found = Vec::new();
        for seconds in 1..300 {
            let now = at(seconds);
            // Batches arrive late now and then.
            let delay = if seconds % 10 == 0 { 5 } else { 4000 };
            found.extend(clock.note(now, NodeId(2), now.wall_ms - ahead_ms - delay));
        }
        found
    }

    #[test]
    fn late_batches_are_no_difference() {
        let mut clock = ClockDifference::default();
        assert_eq!(reported(&mut clock, 500), []);
        assert_eq!(clock.known(NodeId(2)), Some(505));
        assert_eq!(clock.known(NodeId(3)), None, "another leader");
    }

    #[test]
    fn wrong_clock_is_reported_every_minute() {
        for ahead in [3_600_000, -90_000] {
            let mut clock = ClockDifference::default();
            assert_eq!(reported(&mut clock, ahead), [ahead + 5; 4]);
        }
    }
}

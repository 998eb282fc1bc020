//! Epochs and producer ids for a quorum that is recovered from old disks, or restored from a backup.
//!
//! Brokers and controllers compare epochs and producer ids, so such a quorum must not use a number again that any of
//! them has seen. Its files do not show all of these numbers. Somebody may have recovered another disk before, or
//! restored another state from the same backup. So the numbers rise with the time, whatever the files contain.

use crate::Epoch;

/// 2025-01-01T00:00:00Z.
const START_MS: i64 = 1_735_689_600_000;
/// No quorum gets this far by elections: it would need one per second for two years.
const EPOCH_LIMIT_AT_START: i64 = 1 << 26;
const EPOCH_LIMIT_PER_SECOND: i64 = 2;
/// How far the clocks of controllers may differ.
const CLOCK_DIFFERENCE_MS: i64 = 60_000;
/// Brokers allocate producer ids in blocks of 1,000.
const PRODUCER_IDS_PER_SECOND: i64 = 1_000_000;
/// The margin for a number that a recent attempt has set, in seconds. It covers the elections right after a start.
const RECENT_MARGIN: i64 = 30;

/// The highest epoch that a voter accepts from a peer. Any process that reaches the port can name any epoch, and a voter
/// has to follow a higher one.
///
/// The limit is the same for all voters, so they still accept each other's epochs after a hostile process has sent them
/// different ones. It grows with time, so there is always room for the next election. The last possible epochs are
/// reached in 2057 at the earliest.
pub fn epoch_limit(wall_ms: i64) -> Epoch {
    let seconds = wall_ms.saturating_sub(START_MS).max(0) / 1000;
    let limit = EPOCH_LIMIT_AT_START.saturating_add(seconds.saturating_mul(EPOCH_LIMIT_PER_SECOND));
    Epoch::try_from(limit).unwrap_or(Epoch::MAX - 1)
}

/// One attempt to recover or restore a quorum. Later attempts use higher numbers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Attempt {
    /// When it began, wall clock in seconds since the Unix epoch. All controllers that are restored together have the
    /// same time here, and so the same numbers.
    seconds: i64,
}

impl Attempt {
    /// An attempt that begins at this time, in milliseconds since the Unix epoch.
    pub fn at(wall_ms: i64) -> Attempt {
        Attempt { seconds: wall_ms.div_euclid(1000) }
    }

    /// The attempt with this number, which is a time in seconds since the Unix epoch.
    pub const fn from_number(seconds: i64) -> Attempt {
        Attempt { seconds }
    }

    /// See [`Attempt::from_number`].
    pub const fn number(self) -> i64 {
        self.seconds
    }

    /// The first epoch of the quorum. `highest` is the highest one in its files, and `margin` is what may have been used
    /// after it. `None` if that is too close to the largest possible epoch.
    pub fn epoch(self, highest: Epoch, margin: Epoch) -> Option<Epoch> {
        let wanted = highest.checked_add(margin)?.max(self.leader_epoch());
        let now_ms = self.seconds.saturating_mul(1000);
        let accepted = epoch_limit(now_ms.saturating_sub(CLOCK_DIFFERENCE_MS));
        // A hostile process has raised the epoch as far as it could. The other controllers would ignore an epoch with the
        // whole margin. If the log is above the limit, as it may be in a quorum of Kafka's, they accept the epoch that they saved.
        let is_raised = wanted > accepted && highest <= epoch_limit(now_ms);
        Some(if is_raised { accepted.max(highest + 1) } else { wanted })
    }

    /// The lowest epoch that a partition may start with: the seconds since 2025. A partition has had fewer elections
    /// than that.
    pub fn leader_epoch(self) -> Epoch {
        let seconds = self.seconds.saturating_sub(START_MS / 1000).max(0);
        Epoch::try_from(seconds).unwrap_or(Epoch::MAX / 2)
    }

    /// The lowest producer id that may be allocated.
    pub fn producer_id(self) -> i64 {
        i64::from(self.leader_epoch()) * PRODUCER_IDS_PER_SECOND
    }

    /// The new leader or partition epoch of a partition. `margin` is what may have been used after `highest`.
    pub fn raise_leader_epoch(self, highest: Epoch, margin: Epoch) -> Epoch {
        Epoch::try_from(self.raise(highest.into(), margin.into(), 1)).unwrap_or(Epoch::MAX)
    }

    /// The same for the next producer id.
    pub fn raise_producer_id(self, next: i64, margin: i64) -> i64 {
        self.raise(next, margin, PRODUCER_IDS_PER_SECOND)
    }

    /// With the whole margin, the number of a recent attempt would be hours ahead of the clock, and a later attempt from older files
    /// would stay below it. So that margin is only for a clock that seems wrong.
    fn raise(self, highest: i64, margin: i64, per_second: i64) -> i64 {
        let (by_clock, small) =
            (i64::from(self.leader_epoch()) * per_second, RECENT_MARGIN * per_second);
        let trusts_clock = by_clock > 2 * margin && highest < by_clock + 10 * small;
        highest.saturating_add(if trusts_clock { small } else { margin }).max(by_clock)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = START_MS + 62_000_000_000;

    #[test]
    fn later_attempt_has_higher_epoch_whatever_it_starts_from() {
        let first = Attempt::at(NOW).epoch(9_000, 10_000).expect("there are many");
        let second = Attempt::at(NOW + 1_000).epoch(3, 1_000).expect("there are many");
        assert!(first < second, "{first} {second}");
        let again = Attempt::at(NOW + 2_000).epoch(second, 10_000).expect("there are many");
        assert_eq!(again, second + 10_000);
    }

    #[test]
    fn repeated_attempts_do_not_outrun_the_next_one() {
        let raise = |(epoch, id), second: i64| {
            let attempt = Attempt::at(NOW + second * 1000);
            (
                attempt.raise_leader_epoch(epoch, 10_000),
                attempt.raise_producer_id(id, 1_000_000_000),
            )
        };
        let (repeated, restored) = ([0, 5, 10].into_iter().fold((7, 7), raise), raise((7, 7), 90));
        assert!(repeated.0 < restored.0 && repeated.1 < restored.1, "{repeated:?} {restored:?}");
        assert_eq!(raise(repeated, -3600).0, repeated.0 + 10_000, "the clock was set back");
        assert_eq!(Attempt::at(0).raise_leader_epoch(7, 10_000), 10_007);
    }

    #[test]
    fn other_controllers_accept_the_epoch_after_a_hostile_request() {
        for seconds_ago in [0, 10, 100, 10_000] {
            let raised = epoch_limit(NOW - seconds_ago * 1000);
            let epoch = Attempt::at(NOW).epoch(raised, 10_000).expect("there are many");
            assert!(epoch > raised && epoch <= epoch_limit(NOW + 1_000), "{epoch} {raised}");
        }
    }

    #[test]
    fn epochs_of_kafkas_quorum_above_the_limit_get_the_whole_margin() {
        let high = epoch_limit(NOW) + 1;
        assert_eq!(Attempt::at(NOW).epoch(high, 10_000), Some(high + 10_000));
        assert_eq!(Attempt::at(NOW).epoch(Epoch::MAX - 5, 10_000), None);
    }
}

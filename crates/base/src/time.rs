use std::ops::{Add, Sub};
use std::time::Duration;

/// A moment on the monotonic clock: nanoseconds since an arbitrary start. Only drivers read clocks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Time(u64);

impl Time {
    /// The arbitrary start.
    pub const ZERO: Time = Time(0);

    /// Nanoseconds since the arbitrary start.
    pub const fn from_nanos(nanos: u64) -> Time {
        Time(nanos)
    }

    /// Milliseconds since the arbitrary start.
    pub const fn from_millis(millis: u64) -> Time {
        Time(millis * 1_000_000)
    }

    /// Nanoseconds since the arbitrary start.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// How long after `earlier` this is; zero if it is before.
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Time {
    type Output = Time;
    fn add(self, rhs: Duration) -> Time {
        Time(self.0.saturating_add(u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Time> for Time {
    type Output = Duration;
    fn sub(self, rhs: Time) -> Duration {
        self.since(rhs)
    }
}

/// The clocks run at slightly different speeds. A larger difference shows that the wall clock was set.
const CLOCK_WAS_SET_MS: u64 = 1000;

/// The two clocks a decision may need: monotonic for timeouts, wall for timestamps in records.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Now {
    /// Monotonic; all timeouts are based on it.
    pub time: Time,
    /// Milliseconds since the Unix epoch; only ever written into records and responses.
    pub wall_ms: i64,
}

impl Now {
    /// An earlier moment by the wall clock, in milliseconds since the Unix epoch. The result is stable unless the wall
    /// clock was adjusted. In that case it is computed from the moment's age.
    pub fn wall_ms_of(self, earlier: Now) -> i64 {
        let age = i64::try_from(self.time.since(earlier.time).as_millis()).unwrap_or(i64::MAX);
        let by_age = self.wall_ms.saturating_sub(age);
        if by_age.abs_diff(earlier.wall_ms) > CLOCK_WAS_SET_MS { by_age } else { earlier.wall_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(time_ms: u64, wall_ms: i64) -> Now {
        Now { time: Time::from_millis(time_ms), wall_ms }
    }

    #[test]
    fn earlier_moments_keep_their_wall_time_until_the_clock_is_set() {
        let earlier = at(1_000, 50_000);
        assert_eq!(at(9_000, 58_001).wall_ms_of(earlier), 50_000);
        assert_eq!(at(9_000, 10_000).wall_ms_of(earlier), 2_000, "set back by 48 s");
    }
}

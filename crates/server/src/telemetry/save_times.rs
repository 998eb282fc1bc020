//! Whether the disk is too slow for elections, from the time that it needs to save the committed offset.

use std::time::Duration;

/// That save takes two syncs, and an election about twenty. With slower saves, it takes more than ten seconds.
const SLOW_SAVE: Duration = Duration::from_secs(1);

/// How long the last saves took, the newest first.
#[derive(Clone, Copy, Debug, Default)]
pub struct SaveTimes([Duration; 3]);

impl SaveTimes {
    /// Adds a save.
    pub fn note(&mut self, took: Duration) {
        self.0.rotate_right(1);
        self.0[0] = took;
    }

    /// One slow save means nothing yet. The next ones decide.
    pub fn was_last_slow(&self) -> bool {
        self.0[0] > SLOW_SAVE
    }

    /// Whether the next saves have to show the speed of the disk. `running` is the age of a save that has not ended.
    pub fn is_doubtful(&self, running: Option<Duration>) -> bool {
        let is_first = self.0[0].is_zero();
        self.was_last_slow() || running.is_some_and(|it| is_first || it > SLOW_SAVE)
    }

    /// The fastest of the last saves, if even that was slow.
    pub fn always_slow(&self) -> Option<Duration> {
        self.0.into_iter().min().filter(|it| *it > SLOW_SAVE)
    }
}

#[cfg(test)]
#[test]
fn disk_is_slow_after_three_slow_saves_and_until_a_fast_one() {
    let mut times = SaveTimes::default();
    let seen = [9_000, 1_200, 1_500, 5].map(|ms| {
        times.note(Duration::from_millis(ms));
        (times.was_last_slow(), times.always_slow())
    });
    let slow = Some(Duration::from_millis(1_200));
    assert_eq!(seen, [(true, None), (true, None), (true, slow), (false, None)]);
}

//! Decides when to repeat a call that has never returned. Each try may cost another thread.

use std::time::{Duration, Instant};

/// The tries of one call.
pub(crate) struct Hang {
    since: Instant,
    pub last_try: Instant,
}

impl Hang {
    pub fn since(since: Instant) -> Hang {
        Hang { since, last_try: since }
    }

    /// Counts a try, if one is due. The pauses grow, so a year of hanging costs about a hundred threads.
    pub fn try_again(&mut self, now: Instant, pause_min: Duration) -> bool {
        let is_due = now - self.last_try > pause_min.max((self.last_try - self.since) / 8);
        if is_due {
            self.last_try = now;
        }
        is_due
    }
}

#[cfg(test)]
#[test]
fn call_that_hangs_is_tried_again_with_few_threads() {
    let (since, seconds) = (Instant::now(), Duration::from_secs);
    let (mut hang, year) = (Hang::since(since), (0..365 * 24 * 3600).step_by(30));
    let tries = Vec::from_iter(year.filter(|it| hang.try_again(since + seconds(*it), seconds(10))));
    assert!(tries[0] == 30 && (90..120).contains(&tries.len()), "{tries:?}");
}

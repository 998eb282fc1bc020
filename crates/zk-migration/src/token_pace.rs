//! Limits how fast changes of delegation tokens reach ZooKeeper. Any user may make them, and each leaves a notification for 15
//! minutes. A broker cannot list more than about 150,000 of those, and then does not start.

use quorate_base::Time;
use quorate_zookeeper::Entry;
use std::collections::BTreeMap;
use std::time::Duration;

/// In the long run, one token is written in this time.
const TIME_PER_WRITE: Duration = Duration::from_millis(25);
/// So many writes need not wait.
const BURST: u32 = 5_000;

/// Waiting changes are written together, so no user can push ahead of another.
#[derive(Default)]
pub(crate) struct TokenPace {
    /// When the writes so far would have ended at the allowed rate.
    busy_until: Time,
    /// The tokens that wait, by path.
    pub(crate) postponed: BTreeMap<String, Option<Entry>>,
}

impl TokenPace {
    pub(crate) fn count_write(&mut self, now: Time) {
        self.busy_until = self.busy_until.max(now) + TIME_PER_WRITE;
    }

    /// From when on tokens may be written.
    pub(crate) fn opens_at(&self) -> Time {
        Time::ZERO + self.busy_until.since(Time::ZERO).saturating_sub(TIME_PER_WRITE * BURST)
    }
}

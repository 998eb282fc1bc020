//! Logs a lasting problem without flooding the log.

use crate::event::Out;
use quorate_base::{LogLevel, Time};
use std::time::Duration;

/// A problem that lasts is logged again after this long.
const REPEAT: Duration = Duration::from_secs(60);
/// A message names at most this many things.
const NAMED_MAX: usize = 5;

/// The last problem with ZooKeeper or with one broker, and when it was logged.
#[derive(Default)]
pub(crate) struct Problem(Option<(String, Time)>);

impl Problem {
    pub(crate) fn report(&mut self, now: Time, level: LogLevel, text: String, out: &mut Out<'_>) {
        if !self.0.as_ref().is_some_and(|(last, at)| *last == text && now < *at + REPEAT) {
            out.log(level, text.clone());
            self.0 = Some((text, now));
        }
    }

    /// Forgets the problem. True if there was one.
    pub(crate) fn end(&mut self) -> bool {
        self.0.take().is_some()
    }
}

/// The first few, separated by commas; `None` if there are none.
pub(crate) fn some_of(all: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    let mut all = all.into_iter();
    let named: Vec<String> = all.by_ref().take(NAMED_MAX).map(|it| it.to_string()).collect();
    match all.count() {
        _ if named.is_empty() => None,
        0 => Some(named.join(", ")),
        more => Some(format!("{} and {more} more", named.join(", "))),
    }
}

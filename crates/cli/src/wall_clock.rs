//! `recover` and `restore` take their epochs from this machine's clock. If that is years ahead, controllers with a right clock ignore
//! the new quorum until then. If it is behind, a later attempt does not get a higher epoch. Only the time of the last record can show it.

use crate::args::{Parsed, flag};
use crate::shadow::arguments::wall_ms;
use clap::Arg;
use quorate_base::{Attempt, utc_text};

/// Controllers accept the epoch of a clock that is ahead by this much (`epoch_limit`): two years.
const AHEAD_MAX_MS: i64 = 2 * 365 * 24 * 3600 * 1000;

/// The clock that wrote the last record may have been a little ahead.
const BEHIND_MAX_MS: i64 = 24 * 3600 * 1000;

/// The option that switches the check off.
pub fn option() -> Arg {
    flag(
        "trust-clock",
        "This machine's clock is right, although the last record is from the future, or more than two years old",
    )
}

/// Why the clock may be wrong. `written_ms` is the time of the last record, if that is known.
pub fn doubt(parsed: &Parsed, attempt: Attempt, written_ms: Option<i64>) -> Option<String> {
    let (is_trusted, now_ms) = (parsed.has("trust-clock"), attempt.number() * 1000);
    let fits = |written_ms: i64| {
        now_ms - written_ms <= AHEAD_MAX_MS && written_ms - wall_ms() <= BEHIND_MAX_MS
    };
    let written_ms = written_ms.filter(|it| *it > 0 && !fits(*it) && !is_trusted)?;
    Some(format!(
        "this machine's clock says {}, but the last record is of {}. The new epoch depends on the clock, and other nodes \
         may ignore a wrong one. Set the clock, or add --trust-clock if it is right",
        utc_text(now_ms),
        utc_text(written_ms)
    ))
}

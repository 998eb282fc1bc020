//! `recover` and `restore` take their epochs from this machine's clock. If that is years ahead, controllers with a right clock ignore
//! the new quorum until then. Only the time of the last record can show it.

use crate::args::{Parsed, flag};
use clap::Arg;
use quorate_base::{Attempt, utc_text};

/// Controllers accept the epoch of a clock that is ahead by this much (`epoch_limit`): two years.
const AHEAD_MAX_MS: i64 = 2 * 365 * 24 * 3600 * 1000;

/// The option that switches the check off.
pub fn option() -> Arg {
    flag(
        "trust-clock",
        "This machine's clock is right, although the last record is more than two years old",
    )
}

/// Why the clock may be wrong. `written_ms` is the time of the last record, if that is known.
pub fn doubt(parsed: &Parsed, attempt: Attempt, written_ms: Option<i64>) -> Option<String> {
    let (is_trusted, now_ms) = (parsed.has("trust-clock"), attempt.number() * 1000);
    let written_ms =
        written_ms.filter(|it| *it > 0 && now_ms - it > AHEAD_MAX_MS && !is_trusted)?;
    Some(format!(
        "this machine's clock says {}, but the last record is of {}. The new epoch depends on the clock, and other controllers \
         ignore one from the future. Set the clock, or add --trust-clock if it is right",
        utc_text(now_ms),
        utc_text(written_ms)
    ))
}

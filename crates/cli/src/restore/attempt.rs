//! `--attempt`: the time that gives a restored quorum its epochs.

use crate::args::Parsed;
use crate::failure::Failure;
use crate::shadow::arguments::wall_ms;
use quorate_base::Attempt;

/// A script restores all controllers in less time than this. To start a quorum, find its state wrong, and stop it takes longer.
const NEW_SECONDS: i64 = 120;

/// A number that is not a recent time is a mistake. It would give the quorum numbers that were used before.
pub fn from_args(parsed: &Parsed) -> Result<Attempt, Failure> {
    let now = Attempt::at(wall_ms());
    let Some(text) = parsed.value("attempt") else { return Ok(now) };
    let attempt = text.parse().ok().map(Attempt::from_number);
    let is_time = |it: &Attempt| it.leader_epoch() > 0 && *it <= now;
    attempt.filter(is_time).ok_or_else(|| {
        Failure::usage(format!(
            "--attempt: {text} is not a recent time in seconds since 1970; now it is {}",
            now.number()
        ))
    })
}

/// Refuses an attempt that may have been used for other metadata. Brokers that have followed that would take the new log for the same.
pub fn check_is_new(parsed: &Parsed, attempt: Attempt) -> Result<(), Failure> {
    let age = Attempt::at(wall_ms()).number() - attempt.number();
    if age <= NEW_SECONDS || parsed.value("checksum").is_some() {
        return Ok(());
    }
    let message = format!(
        "refused, nothing was written: --attempt is {age} s old. If a quorum has run with it, brokers would keep that state: restore all \
         controllers with a new attempt. If this is one more controller of the same restore, add the --checksum that the first one has printed"
    );
    Err(Failure { message, exit_code: 3 })
}

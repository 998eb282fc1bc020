//! Timestamps in arguments and in output: UTC, to the millisecond.

use crate::shadow::arguments::duration;
use quorate_ops::history::parse_utc;

/// `2026-11-22`, `2026-11-22T22:38`, `2026-11-22T22:38:25.123Z` (a space may replace the `T`), all in UTC, or a
/// duration before now: `90s`, `30m`, `12h`, `7d`. In milliseconds since the Unix epoch.
pub fn parse(text: &str, now_ms: i64) -> Option<i64> {
    if let Some(ms) = parse_utc(text) {
        return Some(ms);
    }
    let ago = duration(text).ok()?;
    now_ms.checked_sub(i64::try_from(ago.as_millis()).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ago_and_nonsense() {
        assert_eq!(parse("90s", 100_000), Some(10_000));
        for nonsense in ["", "soon", "2026-13-01", "2026-1", "2026-11-22T24:00", "1d2h", "-5m"] {
            assert_eq!(parse(nonsense, 0), None, "{nonsense}");
        }
    }
}

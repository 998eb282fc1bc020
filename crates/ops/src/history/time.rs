//! Reads timestamps: UTC, to the millisecond.

/// A time in 1973.
const MILLISECONDS_MIN: i64 = 100_000_000_000;

/// Reads `2026-11-22`, `2026-11-22T22:38`, `2026-11-22T22:38:25.123Z`, or a number of milliseconds since the Unix epoch.
pub fn parse_utc(text: &str) -> Option<i64> {
    if let Ok(ms) = text.parse() {
        // A smaller number is in seconds, as `date +%s` prints them.
        return (ms >= MILLISECONDS_MIN).then_some(ms);
    }
    let text = text.strip_suffix('Z').unwrap_or(text);
    let (date, time) = match text.split_once(['T', ' ']) {
        Some((date, time)) => (date, time),
        None => (text, "00:00"),
    };
    let mut date = date.splitn(3, '-').map(|part| number(part, 4));
    let (year, month, day) = (date.next()??, date.next()??, date.next()??);
    let (hour_and_minute, seconds) = match time.match_indices(':').nth(1) {
        Some((at, _)) => (&time[..at], &time[at + 1..]),
        None => (time, "0"),
    };
    let (hour, minute) = hour_and_minute.split_once(':')?;
    let (hour, minute) = (number(hour, 2)?, number(minute, 2)?);
    let (second, fraction) = seconds.split_once('.').unwrap_or((seconds, "0"));
    let second = number(second, 2)?;
    let fraction_ms = number(&format!("{fraction:0<3}"), 3)?;
    let in_range = (1..=12).contains(&month)
        && day >= 1
        && days_since_1970(year, month, day)
            < days_since_1970(year + month / 12, month % 12 + 1, 1)
        && hour < 24
        && minute < 60
        && second < 60;
    if !in_range {
        return None;
    }
    let seconds = days_since_1970(year, month, day) * 86_400 + hour * 3600 + minute * 60 + second;
    Some(seconds * 1000 + fraction_ms)
}

/// Parses a number with a limited count of digits.
fn number(text: &str, digits_max: usize) -> Option<i64> {
    let well_formed = (1..=digits_max).contains(&text.len());
    let well_formed = well_formed && text.bytes().all(|it| it.is_ascii_digit());
    well_formed.then(|| text.parse().ok()).flatten()
}

/// Uses the Gregorian calendar. Years start in March here, so that the leap day comes last.
fn days_since_1970(year: i64, month: i64, day: i64) -> i64 {
    let year = if month <= 2 { year - 1 } else { year };
    let (era, year_of_era) = (year.div_euclid(400), year.rem_euclid(400));
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    era * 146_097 + day_of_era - 719_468
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::utc_text;

    #[test]
    fn what_is_written_is_read_back() {
        for ms in [0, 1, 951_782_400_000, 1_795_387_105_123, 1_709_164_799_999, 4_102_444_800_000] {
            assert_eq!(parse_utc(&utc_text(ms)), Some(ms), "{}", utc_text(ms));
        }
        assert_eq!(parse_utc("2026-11-22"), parse_utc("2026-11-22 00:00:00.000"));
        assert_eq!(parse_utc("2026-11-22T22:38"), Some(1_795_387_080_000));
    }

    #[test]
    fn day_must_exist() {
        let days = ["2026-11-31", "2026-02-29", "2028-02-29", "2026-12-31"];
        assert_eq!(days.map(|it| parse_utc(it).is_some()), [false, false, true, true]);
    }

    #[test]
    fn milliseconds_are_read_and_seconds_rejected() {
        assert_eq!(parse_utc("1795375800000"), Some(1_795_375_800_000));
        for wrong in ["1795375800", "0", "-1795375800000"] {
            assert_eq!(parse_utc(wrong), None, "{wrong}");
        }
    }
}

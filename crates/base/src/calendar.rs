/// A moment of the wall clock as people write it, in UTC.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UtcDate {
    /// In the Gregorian calendar, also for years before its introduction.
    pub year: i64,
    /// 1 to 12.
    pub month: i64,
    /// 1 to 31.
    pub day: i64,
    /// 0 to 6, from Sunday on.
    pub day_of_week: i64,
    /// 0 to 23.
    pub hour: i64,
    /// 0 to 59.
    pub minute: i64,
    /// 0 to 59.
    pub second: i64,
}

impl UtcDate {
    /// From milliseconds since the Unix epoch.
    pub fn from_ms(wall_ms: i64) -> UtcDate {
        let seconds = wall_ms.div_euclid(1000);
        let (days, second_of_day) = (seconds.div_euclid(86_400), seconds.rem_euclid(86_400));
        // Days since 0000-03-01, so that the leap day is the last of the year.
        let shifted = days + 719_468;
        let (era, day_of_era) = (shifted.div_euclid(146_097), shifted.rem_euclid(146_097));
        let year_of_era =
            (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
        let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
        let month_from_march = (5 * day_of_year + 2) / 153;
        let month = (month_from_march + 2) % 12 + 1;
        UtcDate {
            year: era * 400 + year_of_era + i64::from(month <= 2),
            month,
            day: day_of_year - (153 * month_from_march + 2) / 5 + 1,
            // The first of January 1970 was a Thursday.
            day_of_week: (days + 4).rem_euclid(7),
            hour: second_of_day / 3600,
            minute: second_of_day / 60 % 60,
            second: second_of_day % 60,
        }
    }
}

/// `2026-11-22T22:38:25.123Z`, from milliseconds since the Unix epoch.
pub fn utc_text(wall_ms: i64) -> String {
    let UtcDate { year, month, day, hour, minute, second, .. } = UtcDate::from_ms(wall_ms);
    let ms = wall_ms.rem_euclid(1000);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_utc_with_milliseconds() {
        assert_eq!(utc_text(1_795_387_105_123), "2026-11-22T22:38:25.123Z");
        assert_eq!(utc_text(-1), "1969-12-31T23:59:59.999Z");
    }
}

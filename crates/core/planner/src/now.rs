//! Converts a Unix time to the local date, weekday and hour.
//!
//! Rules and failback windows use local time. The caller supplies the UTC offset of its time zone at that moment; the
//! rest is arithmetic.

use crate::view::Now;
use model::desired::{Date, Day};

/// The length of a day in milliseconds.
const DAY_MS: i64 = 86_400_000;

/// Days from 0000-03-01 to 1970-01-01. Years that begin in March have their leap day last.
const EPOCH_DAYS: i64 = 719_468;

/// Days in 400 years, the period of the Gregorian calendar.
const ERA_DAYS: i64 = 146_097;

/// The last supported time in Unix milliseconds: the end of the year 9999.
const SUPPORTED_MS_MAX: i64 = 253_402_300_799_999;

impl Now {
    /// Builds the moment from Unix milliseconds and the local UTC offset in seconds. The local time is clamped to the
    /// years 1970 to 9999.
    #[must_use]
    pub fn at(unix_ms: u64, utc_offset_s: i32) -> Self {
        let local_ms = i64::try_from(unix_ms)
            .unwrap_or(i64::MAX)
            .saturating_add(i64::from(utc_offset_s) * 1_000)
            .clamp(0, SUPPORTED_MS_MAX);
        let (days, of_day_ms) = (local_ms / DAY_MS, local_ms % DAY_MS);
        // 1970-01-01 was a Thursday.
        const DAYS: [Day; 7] = [Day::Thu, Day::Fri, Day::Sat, Day::Sun, Day::Mon, Day::Tue, Day::Wed];
        Self {
            unix_ms,
            date: date_from_days(days),
            day: DAYS[usize::try_from(days % 7).unwrap_or_default()],
            hour: u8::try_from(of_day_ms / 3_600_000).unwrap_or_default(),
        }
    }
}

/// Converts days since 1970-01-01 to a date in the Gregorian calendar (ISO 8601).
fn date_from_days(days: i64) -> Date {
    let days = days + EPOCH_DAYS;
    let (era, day_of_era) = (days / ERA_DAYS, days % ERA_DAYS);
    // Every 4th year is a leap year, except every 100th, unless it is also a 400th.
    let year_of_era = (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    // March to July have 153 days, and so do August to December.
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = if month_from_march < 10 { month_from_march + 3 } else { month_from_march - 9 };
    let year = era * 400 + year_of_era + i64::from(month <= 2);
    Date {
        year: u16::try_from(year).unwrap_or_default(),
        month: u8::try_from(month).unwrap_or_default(),
        day: u8::try_from(day).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format_local(unix_ms: u64, utc_offset_s: i32) -> String {
        let now = Now::at(unix_ms, utc_offset_s);
        format!("{} {} {:02}", now.day.as_str(), now.date, now.hour)
    }

    #[test]
    fn converts_known_dates() {
        assert_eq!(format_local(0, 0), "thu 1970-01-01 00");
        assert_eq!(format_local(951_782_400_000, 0), "tue 2000-02-29 00");
        assert_eq!(format_local(951_868_799_999, 0), "tue 2000-02-29 23");
        assert_eq!(format_local(951_868_800_000, 0), "wed 2000-03-01 00");
        assert_eq!(format_local(4_107_542_400_000, 0), "mon 2100-03-01 00");
        assert_eq!(format_local(1_795_348_800_000, 0), "sun 2026-11-22 12");
        assert_eq!(format_local(1_795_348_800_000, 7_200), "sun 2026-11-22 14");
        assert_eq!(format_local(1_795_348_800_000, -46_800), "sat 2026-11-21 23");
    }

    #[test]
    fn consecutive_days_give_consecutive_dates() {
        let mut last = date_from_days(0);
        for days in 1..200_000 {
            let next = date_from_days(days);
            let is_next_day = next.year == last.year && next.month == last.month && next.day == last.day + 1;
            let is_next_month = next.day == 1 && (28..=31).contains(&last.day);
            assert!(is_next_day || is_next_month, "{last} then {next}");
            last = next;
        }
        assert_eq!(last.to_string(), "2517-07-31");
    }

    #[test]
    fn out_of_range_times_are_clamped() {
        assert_eq!(format_local(0, -3_600), "thu 1970-01-01 00");
        assert_eq!(format_local(u64::MAX, i32::MAX), "fri 9999-12-31 23");
    }
}

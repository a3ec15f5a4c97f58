//! Converts a Unix time to the local date, weekday and hour.
//!
//! Rules and failback windows use local time. The caller supplies the UTC offset of its time zone at that moment; the
//! rest is arithmetic.

use crate::view::Now;
use jiff::SignedDuration;
use jiff::civil::{self, DateTime, Weekday};
use model::desired::{Date, Day};

/// The Unix epoch. A civil time covers all of the year 9999, which `jiff::Timestamp` does not.
const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

impl Now {
    /// Builds the moment from Unix milliseconds and the local UTC offset in seconds. The local time is clamped to the
    /// years 1970 to 9999.
    pub fn at(unix_ms: u64, utc_offset_s: i32) -> Self {
        let local_ms =
            i64::try_from(unix_ms).unwrap_or(i64::MAX).saturating_add(i64::from(utc_offset_s) * 1_000);
        let local = EPOCH.saturating_add(SignedDuration::from_millis(local_ms.max(0)));
        let date = Date {
            year: local.year().unsigned_abs(),
            month: local.month().unsigned_abs(),
            day: local.day().unsigned_abs(),
        };
        let day = match local.weekday() {
            Weekday::Monday => Day::Mon,
            Weekday::Tuesday => Day::Tue,
            Weekday::Wednesday => Day::Wed,
            Weekday::Thursday => Day::Thu,
            Weekday::Friday => Day::Fri,
            Weekday::Saturday => Day::Sat,
            Weekday::Sunday => Day::Sun,
        };
        Self { unix_ms, date, day, hour: local.hour().unsigned_abs() }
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
    fn out_of_range_times_are_clamped() {
        assert_eq!(format_local(0, -3_600), "thu 1970-01-01 00");
        assert_eq!(format_local(u64::MAX, i32::MAX), "fri 9999-12-31 23");
    }
}

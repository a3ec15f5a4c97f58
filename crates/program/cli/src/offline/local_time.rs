//! Converts a point in time to the local calendar.
//!
//! Hours and days in a cluster configuration are in local time. `jiff` reads the system time zone in this process.
//! If the zone cannot be read, UTC is used and a note is printed.

use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use planner::Now;
use std::str::FromStr;

/// A time as given on the command line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeArg {
    /// The current time.
    Now,
    /// An absolute timestamp.
    At(Timestamp),
    /// A date and time in the local time zone.
    Local(jiff::civil::DateTime),
}

impl FromStr for TimeArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "now" {
            return Ok(Self::Now);
        }
        let at = text.parse().map(Self::At).or_else(|_| text.parse().map(Self::Local));
        let read = at.map_err(|_| "expected 2026-11-22T14:00, 2026-11-22T14:00:00Z or now".to_owned())?;
        let year = match read {
            Self::At(at) => at.to_zoned_datetime(TimeZone::UTC).year(),
            Self::Local(at) => at.year(),
            Self::Now => 1970,
        };
        // Year 9999 is excluded because it would overflow into year 10000 in some time zones.
        let known = (1970..9999).contains(&year);
        known.then_some(read).ok_or_else(|| "expected a year from 1970 to 9998".to_owned())
    }
}

/// Returns the system time zone, or `None` if it cannot be determined.
pub(super) fn system_zone() -> Option<TimeZone> {
    TimeZone::try_system().ok().filter(|zone| !zone.is_unknown())
}

/// Converts `when` to the planner's time in `zone`. Returns `None` if it is out of range.
pub(super) fn to_planner_time(when: TimeArg, zone: &TimeZone) -> Option<Now> {
    let at: ZonedDateTime = match when {
        TimeArg::Now => Timestamp::now().to_zoned_datetime(zone.clone()),
        TimeArg::At(at) => at.to_zoned_datetime(zone.clone()),
        // A time in a daylight saving gap resolves to the following hour, and a repeated time to its first occurrence.
        TimeArg::Local(at) => at.to_zoned_datetime(zone.clone()).ok()?,
    };
    let unix_ms = u64::try_from(at.timestamp().as_millisecond()).ok()?;
    Some(Now::at(unix_ms, at.offset().seconds()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::desired::Day;

    fn zoned(text: &str, hours: i8) -> Now {
        to_planner_time(text.parse().unwrap(), &TimeZone::fixed(jiff::tz::offset(hours))).unwrap()
    }

    #[test]
    fn time_without_offset_is_local() {
        let here = zoned("2026-11-22T14:00", 2);
        assert_eq!((here.date.to_string().as_str(), here.day, here.hour), ("2026-11-22", Day::Sun, 14));
        let there = zoned("2026-11-22T23:30:00Z", 2);
        assert_eq!((there.date.to_string().as_str(), there.day, there.hour), ("2026-11-23", Day::Mon, 1));
        assert_eq!(zoned("2026-11-22T12:00:00Z", 2), here);
        assert_eq!(here.unix_ms, 1_795_348_800_000);
    }

    #[test]
    fn invalid_times_are_rejected() {
        for text in ["", "14:00", "tomorrow", "2026-13-01T00:00", "1969-12-31T12:00", "9999-12-31T12:00"] {
            assert!(text.parse::<TimeArg>().is_err(), "{text}");
        }
        assert_eq!("now".parse(), Ok(TimeArg::Now));
    }

    #[test]
    fn daylight_saving_gaps_and_overlaps_resolve() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let at = |text: &str| to_planner_time(text.parse().unwrap(), &zone).unwrap();
        assert_eq!(at("2026-03-29T02:30").hour, 3);
        assert_eq!(at("2026-10-25T02:30").unix_ms, at("2026-10-25T00:30:00Z").unix_ms);
    }
}

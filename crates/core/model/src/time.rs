//! Wall-clock time as a value.
//!
//! Timestamps are only displayed and compared with token expiry times. No safety rule depends on the wall clock, which
//! may be a day off or jump. Leases use only differences of CLOCK_BOOTTIME.

use jiff::SignedDuration;
use jiff::civil::{self, Date, DateTime, Time};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// Milliseconds since 1970-01-01T00:00:00Z, written as RFC 3339 in UTC with milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Timestamp {
    unix_ms: u64,
}

/// 9999-12-31T23:59:59.999Z, the last instant that RFC 3339 can represent.
const UNIX_MS_MAX: u64 = 253_402_300_799_999;

/// The Unix epoch in UTC. Conversions use civil times because `jiff::Timestamp` ends a day before [`UNIX_MS_MAX`].
const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

impl Timestamp {
    /// Creates a timestamp from milliseconds since the epoch, clamped to the end of the year 9999.
    pub fn from_unix_ms(unix_ms: u64) -> Self {
        Self { unix_ms: unix_ms.min(UNIX_MS_MAX) }
    }

    /// Milliseconds since the epoch.
    pub fn unix_ms(self) -> u64 {
        self.unix_ms
    }

    /// Adds a duration, clamped to the end of the year 9999.
    #[must_use]
    pub fn plus(self, by: Duration) -> Self {
        let ms = u64::try_from(by.as_millis()).unwrap_or(UNIX_MS_MAX);
        Self::from_unix_ms(self.unix_ms.saturating_add(ms))
    }

    /// The time elapsed since `earlier`, saturating at zero.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.unix_ms.saturating_sub(earlier.unix_ms))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let utc = EPOCH.saturating_add(Duration::from_millis(self.unix_ms));
        f.pad(&format!("{utc:.3}Z"))
    }
}

impl fmt::Debug for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A string that is not a valid timestamp.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{given}` is not a time: expected RFC 3339 such as 2026-11-22T18:30:00Z, not before 1970")]
pub struct ParseTimestampError {
    given: String,
}

impl FromStr for Timestamp {
    type Err = ParseTimestampError;
    fn from_str(text: &str) -> Result<Self, ParseTimestampError> {
        let invalid = || ParseTimestampError { given: text.chars().take(80).collect() };
        let ms = parse_rfc_3339(text).ok_or_else(invalid)?.as_millis();
        u64::try_from(ms).map(Self::from_unix_ms).map_err(|_| invalid())
    }
}

/// Parses an RFC 3339 timestamp into the time since the epoch.
///
/// The fields are separated here and validated by `jiff`. Its own grammar differs from RFC 3339: it accepts other ISO
/// 8601 forms, and rejects unusual date-time separators and fractions of more than nine digits.
fn parse_rfc_3339(text: &str) -> Option<SignedDuration> {
    let (local, rest) =
        text.split_at_checked(19).filter(|(local, _)| has_layout(local, "0000-00-00?00:00:00"))?;
    let (date, time): (Date, Time) = (local.get(..10)?.parse().ok()?, local.get(11..)?.parse().ok()?);
    let (fraction, offset) = match rest.strip_prefix('.') {
        Some(rest) => rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).filter(|digits| *digits > 0)?),
        None => ("", rest),
    };
    let whole_seconds = date.to_datetime(time).duration_since(EPOCH) - parse_utc_offset(offset)?;
    let nanos = if local.ends_with("60") {
        // A leap second is valid only at the end of a month in UTC, and maps to the last nanosecond before it.
        let utc = EPOCH.checked_add(whole_seconds).ok()?;
        (utc == utc.date().last_of_month().at(23, 59, 59, 0)).then_some(999_999_999)?
    } else {
        format!("{fraction:0<9.9}").parse().ok()?
    };
    Some(whole_seconds + SignedDuration::from_nanos(nanos))
}

/// Parses `Z`, `+HH:MM` or `-HH:MM`.
fn parse_utc_offset(text: &str) -> Option<SignedDuration> {
    let (sign, magnitude) = match text.split_at_checked(1)? {
        ("Z" | "z", "") => return Some(SignedDuration::ZERO),
        ("+", magnitude) => (1, magnitude),
        ("-", magnitude) => (-1, magnitude),
        _ => return None,
    };
    let magnitude: Time = magnitude.parse().ok().filter(|_| has_layout(magnitude, "00:00"))?;
    Some(magnitude.duration_since(Time::midnight()) * sign)
}

/// Whether `text` matches `layout`, in which `0` stands for a digit and `?` for any byte.
fn has_layout(text: &str, layout: &str) -> bool {
    text.len() == layout.len()
        && text.bytes().zip(layout.bytes()).all(|(byte, expected)| match expected {
            b'0' => byte.is_ascii_digit(),
            b'?' => true,
            literal => byte == literal,
        })
}

impl TryFrom<String> for Timestamp {
    type Error = ParseTimestampError;
    fn try_from(text: String) -> Result<Self, ParseTimestampError> {
        text.parse()
    }
}

impl From<Timestamp> for String {
    fn from(t: Timestamp) -> String {
        t.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc_3339_round_trips_to_the_millisecond() {
        let t = Timestamp::from_unix_ms(1_795_372_200_123);
        assert_eq!(t.to_string().parse::<Timestamp>().unwrap(), t);
        assert_eq!(
            "2026-11-22T19:30:00+01:00".parse::<Timestamp>().unwrap().to_string(),
            "2026-11-22T18:30:00.000Z"
        );
        assert!("yesterday".parse::<Timestamp>().is_err());
        assert!("1969-12-31T23:59:59Z".parse::<Timestamp>().is_err());
        assert_eq!(Timestamp::from_unix_ms(u64::MAX).to_string(), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn text_always_has_three_fractional_digits() {
        assert_eq!(Timestamp::default().to_string(), "1970-01-01T00:00:00.000Z");
        assert_eq!(Timestamp::from_unix_ms(951_782_400_010).to_string(), "2000-02-29T00:00:00.010Z");
        assert_eq!(format!("{:>25}", Timestamp::from_unix_ms(100)), " 1970-01-01T00:00:00.100Z");
    }

    #[test]
    fn all_rfc_3339_forms_are_accepted() {
        for (text, utc) in [
            ("2026-11-22t18:30:00z", "2026-11-22T18:30:00.000Z"),
            ("2026-11-22 18:30:00.5-00:00", "2026-11-22T18:30:00.500Z"),
            ("2026-11-22_18:30:00.123999999999999999999Z", "2026-11-22T18:30:00.123Z"),
            ("2026-11-22T00:00:00-23:59", "2026-11-22T23:59:00.000Z"),
            ("2016-12-31T23:59:60Z", "2016-12-31T23:59:59.999Z"),
            ("2017-01-01T00:59:60.5+01:00", "2016-12-31T23:59:59.999Z"),
            ("1969-12-31T23:00:00-01:00", "1970-01-01T00:00:00.000Z"),
            ("1969-12-31T23:59:59.9995Z", "1970-01-01T00:00:00.000Z"),
            ("9999-12-31T12:00:00Z", "9999-12-31T12:00:00.000Z"),
            ("9999-12-31T23:59:59.999Z", "9999-12-31T23:59:59.999Z"),
            ("9999-12-31T23:59:59-23:59", "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(text.parse::<Timestamp>().unwrap().to_string(), utc, "{text}");
        }
    }

    #[test]
    fn other_forms_and_invalid_fields_are_rejected() {
        for text in [
            "",
            "2026-11-22T18:30:00",
            "2026-11-22T18:30Z",
            "20261122T183000.0000Z",
            "2026-11-22T18:30:00.Z",
            "2026-11-22T18:30:00,5Z",
            "2026-11-22T18:30:00Z[UTC]",
            "2026-11-22T18:30:00+01",
            "2026-11-22T18:30:00+24:00",
            "2026-11-22T18:30:00+01:60",
            "2026-11-22T18:30:60Z",
            "2026-11-22T24:00:00Z",
            "2026-02-29T00:00:00Z",
            "0000-01-01T00:00:00+23:59",
            "2026-11-22é18:30:00Z",
            "2026-11-22T18:30:00é",
        ] {
            assert!(text.parse::<Timestamp>().is_err(), "{text}");
        }
    }
}

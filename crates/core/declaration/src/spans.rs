//! Normalizes durations such as `5min`, `5 minutes` and `1h 30m`.
//!
//! The database and the resource monitors accept only the notation of `parse_duration`. This module converts
//! other unambiguous notations to it.

use model::ConfigDuration;
use model::desired::parse_duration;

/// Returns a duration in canonical notation, or `None` if it is invalid. Canonical input is returned unchanged.
pub(crate) fn normalize_duration(text: &str) -> Option<String> {
    if parse_duration(text).is_some() {
        return Some(text.to_owned());
    }
    let mut rest = text;
    let mut sum_ms = 0_u64;
    while !rest.is_empty() {
        let (ms, after) = parse_component(rest)?;
        sum_ms = sum_ms.checked_add(ms)?;
        rest = after;
    }
    (!text.is_empty()).then(|| ConfigDuration(sum_ms).to_string())
}

/// Parses the leading number and unit. Returns the value in milliseconds and the remaining text.
fn parse_component(text: &str) -> Option<(u64, &str)> {
    let digits = text.find(|c: char| !c.is_ascii_digit())?;
    let (number, rest) = text.split_at(digits);
    let rest = rest.trim_start_matches(' ');
    let (unit, rest) = rest.split_at(rest.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(rest.len()));
    let unit_ms = match unit {
        "ms" | "msec" | "msecs" | "millisecond" | "milliseconds" => 1,
        "s" | "sec" | "secs" | "second" | "seconds" => 1_000,
        "m" | "min" | "mins" | "minute" | "minutes" => 60_000,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600_000,
        "d" | "day" | "days" => 86_400_000,
        _ => return None,
    };
    let next = rest.trim_start_matches(' ');
    // Keep trailing spaces, so that the value is rejected and the space is reported.
    let next = if next.is_empty() { rest } else { next };
    Some((number.parse::<u64>().ok()?.checked_mul(unit_ms)?, next))
}

/// Normalizes the duration in a value such as `3 in 15 minutes` or `assume_below 10 sec`.
pub(crate) fn normalize_duration_in(text: &str) -> String {
    let parts = text.split_once(" in ").map(|parts| (" in ", parts));
    let parts = parts.or_else(|| text.split_once("assume_below ").map(|parts| ("assume_below ", parts)));
    match parts
        .and_then(|(word, (before, span))| Some(format!("{before}{word}{}", normalize_duration(span)?)))
    {
        Some(read) => read,
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_duration_notations_are_normalized() {
        for (text, read) in [
            ("60s", "60s"),
            ("5min", "5m"),
            ("5 minutes", "5m"),
            ("1 hour", "1h"),
            ("90 sec", "90s"),
            ("1h 30m", "90m"),
            ("1h30min", "90m"),
            ("250 msec", "250ms"),
        ] {
            assert_eq!(normalize_duration(text).as_deref(), Some(read), "{text}");
        }
        for invalid in
            ["", "5", "min", "5 M", "5 months", "1.5h", "5min ", " 5min", "5,min", "99999999999999d"]
        {
            assert_eq!(normalize_duration(invalid), None, "{invalid}");
        }
        assert_eq!(normalize_duration_in("3 in 15 minutes"), "3 in 15m");
        assert_eq!(normalize_duration_in("assume_below 10 sec"), "assume_below 10s");
        assert_eq!(normalize_duration_in("never"), "never");
    }
}

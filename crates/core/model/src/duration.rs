//! Durations as they appear in messages.

use std::fmt;
use std::time::Duration;

/// Displays a duration rounded to the precision that a reader needs: `250 ms`, `1.5 s`, `58 s`, `2 min 5 s`, `3 h`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HumanDuration(pub Duration);

impl HumanDuration {
    /// Creates one from a number of milliseconds.
    pub fn from_ms(ms: u64) -> Self {
        Self(Duration::from_millis(ms))
    }
}

impl fmt::Display for HumanDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rounded = |unit_ms: u128| (self.0.as_micros() + unit_ms * 500) / (unit_ms * 1000);
        let two_units = |count: u128, per_large: u128, large: &str, small: &str| match count % per_large {
            0 => format!("{} {large}", count / per_large),
            rest => format!("{} {large} {rest} {small}", count / per_large),
        };
        let (ms, tenths, seconds, minutes) = (rounded(1), rounded(100), rounded(1000), rounded(60_000));
        let text = if ms == 0 {
            "0 s".to_owned()
        } else if ms < 1000 {
            format!("{ms} ms")
        } else if tenths < 300 && tenths % 10 != 0 {
            format!("{}.{} s", tenths / 10, tenths % 10)
        } else if seconds < 60 {
            format!("{seconds} s")
        } else if seconds < 3600 {
            two_units(seconds, 60, "min", "s")
        } else if minutes < 48 * 60 {
            two_units(minutes, 60, "h", "min")
        } else {
            two_units(rounded(3_600_000), 24, "d", "h")
        };
        f.pad(&text)
    }
}

/// Milliseconds, displayed as in the cluster configuration: a whole number of the largest unit that divides them.
#[derive(Debug, Clone, Copy)]
pub struct ConfigDuration(pub u64);

impl fmt::Display for ConfigDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")];
        let unit = units.into_iter().find(|(ms, _)| self.0.is_multiple_of(*ms));
        let (ms, word) = unit.unwrap_or((1, "ms"));
        write!(f, "{}{word}", self.0 / ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_rounded_to_at_most_two_units() {
        for (ms, text) in [
            (0, "0 s"),
            (250, "250 ms"),
            (1_000, "1 s"),
            (1_449, "1.4 s"),
            (19_500, "19.5 s"),
            (29_960, "30 s"),
            (59_600, "1 min"),
            (125_000, "2 min 5 s"),
            (3_599_700, "1 h"),
            (5_400_000, "1 h 30 min"),
            (86_400_000, "24 h"),
            (7 * 86_400_000, "7 d"),
        ] {
            assert_eq!(HumanDuration::from_ms(ms).to_string(), text);
        }
        assert_eq!(HumanDuration(Duration::from_nanos(58_166_166_118)).to_string(), "58 s");
        assert_eq!(HumanDuration(Duration::from_micros(999_600)).to_string(), "1 s");
        assert!(HumanDuration(Duration::MAX).to_string().contains(" d"));
    }
}

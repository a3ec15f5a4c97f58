//! Cluster-wide policies.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// A set of timers derived from one base value. The `membership` crate defines the values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Profile {
    /// Survives a stall of the whole machine of up to a second.
    #[default]
    Default,
    /// Detects a dead node within 300 ms; needs quiet machines and networks.
    Fast,
    /// For guests whose hypervisor pauses them.
    Patient,
    /// Detects a dead node within 70 ms; needs a dedicated network and fast disks. Since protocol 3.
    Dedicated,
}

impl Profile {
    /// Every profile, for messages and completion.
    pub const ALL: [Self; 4] = [Self::Default, Self::Fast, Self::Patient, Self::Dedicated];

    /// The name in the cluster configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Fast => "fast",
            Self::Patient => "patient",
            Self::Dedicated => "dedicated",
        }
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The policy for a group for which no node is ready, because on every node a component that it depends on differs from
/// the baseline.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WhenNoneReady {
    /// Start the group on the node with the least serious differences.
    #[default]
    BestEffort,
    /// Keep the group offline.
    Stay,
}

impl WhenNoneReady {
    /// All variants.
    pub const ALL: [Self; 2] = [Self::BestEffort, Self::Stay];

    /// The keyword in the cluster configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::BestEffort => "best_effort",
            Self::Stay => "stay",
        }
    }
}

/// The assumption about stalled nodes, for groups that have no other protection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum StallPolicy {
    /// No assumption: such groups are not taken over automatically.
    #[default]
    Strict,
    /// The administrator asserts that no node resumes after a stall longer than this.
    AssumeBelow(Duration),
}

impl fmt::Display for StallPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Strict => f.write_str("strict"),
            Self::AssumeBelow(limit) if limit.subsec_millis() == 0 => {
                write!(f, "assume_below {}s", limit.as_secs())
            }
            Self::AssumeBelow(limit) => write!(f, "assume_below {}ms", limit.as_millis()),
        }
    }
}

/// A string that is not a valid stall policy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a stall policy: expected `strict` or `assume_below 10s` (1ms to 1h, in ms, s or m)")]
pub struct ParseStallPolicyError(String);

impl FromStr for StallPolicy {
    type Err = ParseStallPolicyError;
    fn from_str(text: &str) -> Result<Self, ParseStallPolicyError> {
        let invalid = || ParseStallPolicyError(text.chars().take(80).collect());
        if text == "strict" {
            return Ok(Self::Strict);
        }
        let limit = text.strip_prefix("assume_below ").ok_or_else(invalid)?;
        let limit = parse_duration(limit).ok_or_else(invalid)?;
        if limit < Duration::from_millis(1) || limit > Duration::from_secs(3600) {
            return Err(invalid());
        }
        Ok(Self::AssumeBelow(limit))
    }
}

impl TryFrom<String> for StallPolicy {
    type Error = ParseStallPolicyError;
    fn try_from(text: String) -> Result<Self, ParseStallPolicyError> {
        text.parse()
    }
}

impl From<StallPolicy> for String {
    fn from(policy: StallPolicy) -> String {
        policy.to_string()
    }
}

/// Parses an integer with a unit, such as `250ms`, `10s`, `15m`, `2h` or `7d`. No other form is accepted.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let digits = text.len() - text.trim_start_matches(|c: char| c.is_ascii_digit()).len();
    let (number, unit) = text.split_at(digits);
    let number: u64 = number.parse().ok()?;
    let unit_ms: u64 = match unit {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return None,
    };
    Some(Duration::from_millis(number.checked_mul(unit_ms)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_policies_round_trip() {
        for text in ["strict", "assume_below 10s", "assume_below 250ms"] {
            assert_eq!(text.parse::<StallPolicy>().unwrap().to_string(), text);
        }
        assert_eq!("assume_below 2m".parse::<StallPolicy>().unwrap().to_string(), "assume_below 120s");
        for bad in ["", "lenient", "assume_below", "assume_below 0s", "assume_below 2h", "assume_below -1s"] {
            assert!(bad.parse::<StallPolicy>().is_err(), "{bad}");
        }
    }

    #[test]
    fn durations_need_a_unit_and_do_not_overflow() {
        assert_eq!(parse_duration("7d"), Some(Duration::from_secs(7 * 86_400)));
        for bad in ["", "10", "s", "1.5s", "10 s", "99999999999999999999s", "18446744073709551615d"] {
            assert_eq!(parse_duration(bad), None, "{bad}");
        }
    }
}

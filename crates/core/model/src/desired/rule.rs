//! Placement rules based on node attributes and the time.

use super::placing::{Score, is_default};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// An effect that applies to a group on matching nodes and at matching times. A rule without conditions always matches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// Conditions on node attributes, all of which must match.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node: BTreeMap<String, Condition>,
    /// The times at which the rule applies.
    #[serde(default, skip_serializing_if = "is_default")]
    pub when: TimeWindow,
    /// The rule applies only to the group's primary.
    #[serde(default, skip_serializing_if = "is_default")]
    pub primary: bool,
    /// The effect if the rule matches.
    pub then: Effect,
}

/// The effect of a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// Adds this score, which may be negative, to matching nodes.
    Score(Score),
    /// The group must not run on matching nodes.
    Never,
    /// The group may run only on matching nodes.
    Only,
}

/// A condition on an attribute: `"a"`, `"!= a"`, `">= 64"`, `"< 10"`, `"set"` or `"not set"`.
///
/// The four ordering comparisons work on integers and never match any other value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Condition {
    /// Equal to the value.
    Is(String),
    /// Not equal to the value, or not set.
    IsNot(String),
    /// Less than the value.
    Below(i64),
    /// Less than or equal to the value.
    AtMost(i64),
    /// Greater than or equal to the value.
    AtLeast(i64),
    /// Greater than the value.
    Above(i64),
    /// Set to any value.
    Set,
    /// Not set.
    NotSet,
}

/// A string that is not a valid condition.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{0}` is not a valid condition: expected a value, `!= VALUE`, `< 8`, `<= 8`, `> 8`, `>= 8`, `set` or `not set`"
)]
pub struct ParseConditionError(String);

impl Condition {
    /// Whether an attribute value satisfies the condition. `None` means that the attribute is not set.
    pub fn matches(&self, value: Option<&str>) -> bool {
        let number = || value.and_then(|value| value.parse::<i64>().ok());
        match self {
            Self::Is(expected) => value == Some(expected.as_str()),
            Self::IsNot(unwanted) => value != Some(unwanted.as_str()),
            Self::Below(limit) => number().is_some_and(|number| number < *limit),
            Self::AtMost(limit) => number().is_some_and(|number| number <= *limit),
            Self::AtLeast(limit) => number().is_some_and(|number| number >= *limit),
            Self::Above(limit) => number().is_some_and(|number| number > *limit),
            Self::Set => value.is_some(),
            Self::NotSet => value.is_none(),
        }
    }
}

impl FromStr for Condition {
    type Err = ParseConditionError;
    fn from_str(text: &str) -> Result<Self, ParseConditionError> {
        let invalid = || ParseConditionError(text.chars().take(80).collect());
        let number = |text: &str| text.trim().parse::<i64>().map_err(|_| invalid());
        Ok(match text.trim() {
            "" => return Err(invalid()),
            "set" => Self::Set,
            "not set" => Self::NotSet,
            other => match other.as_bytes() {
                [b'!', b'=', ..] if !other[2..].trim().is_empty() => {
                    Self::IsNot(other[2..].trim().to_owned())
                }
                [b'<', b'=', ..] => Self::AtMost(number(&other[2..])?),
                [b'>', b'=', ..] => Self::AtLeast(number(&other[2..])?),
                [b'<', ..] => Self::Below(number(&other[1..])?),
                [b'>', ..] => Self::Above(number(&other[1..])?),
                [b'!' | b'=', ..] => return Err(invalid()),
                _ => Self::Is(other.to_owned()),
            },
        })
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Is(value) => f.write_str(value),
            Self::IsNot(value) => write!(f, "!= {value}"),
            Self::Below(limit) => write!(f, "< {limit}"),
            Self::AtMost(limit) => write!(f, "<= {limit}"),
            Self::AtLeast(limit) => write!(f, ">= {limit}"),
            Self::Above(limit) => write!(f, "> {limit}"),
            Self::Set => f.write_str("set"),
            Self::NotSet => f.write_str("not set"),
        }
    }
}

impl TryFrom<String> for Condition {
    type Error = ParseConditionError;
    fn try_from(text: String) -> Result<Self, ParseConditionError> {
        text.parse()
    }
}

impl From<Condition> for String {
    fn from(condition: Condition) -> Self {
        condition.to_string()
    }
}

/// A time window in the cluster's local time. Unset fields match any time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TimeWindow {
    /// The start hour (inclusive) and end hour (exclusive). If the start is greater, the window spans midnight.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hours: Option<(u8, u8)>,
    /// Days of the week.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub days: Vec<Day>,
    /// The first date, inclusive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<Date>,
    /// The last date, inclusive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Date>,
}

/// A day of the week.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum Day {
    Mon,
    Tue,
    Wed,
    Thu,
    Fri,
    Sat,
    Sun,
}

impl Day {
    /// Every day, beginning with Monday.
    pub const ALL: [Self; 7] = [Self::Mon, Self::Tue, Self::Wed, Self::Thu, Self::Fri, Self::Sat, Self::Sun];

    /// The keyword in the cluster configuration.
    pub fn as_str(self) -> &'static str {
        ["mon", "tue", "wed", "thu", "fri", "sat", "sun"][self as usize]
    }
}

/// A date: `2026-12-24`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Date {
    /// The year, 1970 to 9999.
    pub year: u16,
    /// The month, 1 to 12.
    pub month: u8,
    /// The day, 1 to 31.
    pub day: u8,
}

/// A string that is not a valid date.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a valid date: expected YYYY-MM-DD, such as `2026-12-24`")]
pub struct ParseDateError(String);

impl FromStr for Date {
    type Err = ParseDateError;
    fn from_str(text: &str) -> Result<Self, ParseDateError> {
        let number = |part: Option<&str>, digits: usize| {
            let part =
                part.filter(|part| part.len() == digits && part.bytes().all(|b| b.is_ascii_digit()))?;
            part.parse::<u16>().ok()
        };
        let mut parts = text.splitn(3, '-');
        let read = || {
            let (year, month) = (number(parts.next(), 4)?, number(parts.next(), 2)?);
            let day = number(parts.next(), 2)?;
            let leap = (year % 4 == 0 && year % 100 != 0) || year % 400 == 0;
            let last = match month {
                2 if leap => 29,
                2 => 28,
                4 | 6 | 9 | 11 => 30,
                1..=12 => 31,
                _ => return None,
            };
            let date = Self { year, month: u8::try_from(month).ok()?, day: u8::try_from(day).ok()? };
            (year >= 1970 && (1..=last).contains(&day)).then_some(date)
        };
        let mut read = read;
        read().ok_or_else(|| ParseDateError(text.chars().take(80).collect()))
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04}-{:02}-{:02}", self.year, self.month, self.day)
    }
}

impl TryFrom<String> for Date {
    type Error = ParseDateError;
    fn try_from(text: String) -> Result<Self, ParseDateError> {
        text.parse()
    }
}

impl From<Date> for String {
    fn from(date: Date) -> Self {
        date.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_round_trip_and_match() {
        for text in ["a", "!= a", "< 8", "<= 8", "> -8", ">= 8", "set", "not set"] {
            assert_eq!(text.parse::<Condition>().unwrap().to_string(), text);
        }
        for bad in ["", "!", "!=", "= a", "< a", ">=", "<= 1.5"] {
            assert!(bad.parse::<Condition>().is_err(), "{bad}");
        }
        let holds = |text: &str, value| text.parse::<Condition>().unwrap().matches(value);
        assert!(holds("a", Some("a")) && !holds("a", Some("b")) && !holds("a", None));
        assert!(holds("!= a", None) && holds("not set", None) && holds("set", Some("")));
        assert!(holds(">= 8", Some("8")) && !holds("> 8", Some("8")) && !holds("< 8", Some("few")));
    }

    #[test]
    fn dates_round_trip() {
        for text in ["2026-12-24", "2024-02-29", "1970-01-01"] {
            assert_eq!(text.parse::<Date>().unwrap().to_string(), text);
        }
        for bad in ["", "2026-2-1", "2026-02-29", "2026-13-01", "2026-00-10", "26-01-01", "2026-01-01T00"] {
            assert!(bad.parse::<Date>().is_err(), "{bad}");
        }
    }
}

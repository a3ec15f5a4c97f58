//! Reads values other than names: booleans, numbers, durations, failure limits, and free-form tables with
//! user-defined keys.

use super::section::{checked, wrong_header};
use super::{Section, keys};
use crate::findings::Findings;
use crate::invisible::{unseen, visible};
use crate::place::{At, quoted};
use crate::spans::with_duration_text;
use crate::types::Kind;
use crate::value::{Node, kind_of, whole_number};
use model::desired::{Limit, Value, parse_duration};
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use toml::de::DeValue;

/// The maximum count in a failure limit. Each failure is stored with its time for as long as it counts, and
/// more than one failure per second over 15 minutes is effectively no limit.
const FAILURES_MAX: u32 = 1_000;

/// A user-defined name of an attribute or a capacity.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Word(pub(crate) String);

/// A string is not a valid user-defined name.
#[derive(Debug)]
pub(crate) struct InvalidWord(String);

impl FromStr for Word {
    type Err = InvalidWord;
    fn from_str(text: &str) -> Result<Self, InvalidWord> {
        let is_valid = (1..=64).contains(&text.len())
            && text.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric())
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b'-'));
        if is_valid { Ok(Self(text.to_owned())) } else { Err(InvalidWord(quoted(text))) }
    }
}

impl fmt::Display for InvalidWord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rule = "1 to 64 letters, digits, `_`, `.` and `-`, beginning with a letter or digit";
        write!(f, "invalid name `{}`: expected {rule}", self.0)
    }
}

impl<'a> Section<'a> {
    /// Reads a boolean.
    pub(crate) fn flag(&self, key: &str, findings: &mut Findings<'_>) -> Option<At<bool>> {
        let read = self.of_kind(key, Kind::Flag, findings)?;
        let Value::Flag(value) = read.value else { return None };
        Some(At { value, span: read.span })
    }

    /// Reads an integer in `range`, which must fit in `T`.
    pub(crate) fn number<T: TryFrom<i64>>(
        &self,
        key: &str,
        range: RangeInclusive<i64>,
        findings: &mut Findings<'_>,
    ) -> Option<At<T>> {
        let (min, max) = range.into_inner();
        let read = self.of_kind(key, Kind::Number { min, max }, findings)?;
        let Value::Number(number) = read.value else { return None };
        Some(At { value: T::try_from(number).ok()?, span: read.span })
    }

    /// Reads a duration and returns it in milliseconds.
    pub(crate) fn duration(
        &self,
        key: &str,
        range_ms: RangeInclusive<u64>,
        findings: &mut Findings<'_>,
    ) -> Option<At<u64>> {
        let (min_ms, max_ms) = range_ms.into_inner();
        let read = self.of_kind(key, Kind::Duration { min_ms, max_ms }, findings)?;
        let Value::Text(text) = read.value else { return None };
        let value = u64::try_from(parse_duration(&text)?.as_millis()).ok()?;
        Some(At { value, span: read.span })
    }

    /// Reads a failure limit, such as `3 in 15m`.
    pub(crate) fn limit(&self, key: &str, findings: &mut Findings<'_>) -> Option<At<Limit>> {
        let value = self.get(key)?;
        let read = value.get_ref().as_str().and_then(|text| with_duration_text(text).parse::<Limit>().ok());
        let Some(limit) = read.map(|value_read| At { value: value_read, span: value.span() }) else {
            self.wrong_limit(key, value, findings);
            return None;
        };
        if limit.value.max > FAILURES_MAX {
            let message = format!(
                "`{key}` of {} allows {} failures; the maximum is {FAILURES_MAX}",
                self.what, limit.value.max
            );
            findings.error(&limit.span, message);
            return None;
        }
        Some(limit)
    }

    /// Reports an invalid failure limit. For a bare number, the suggestion adds the missing period.
    fn wrong_limit(&self, key: &str, value: &Node<'_>, findings: &mut Findings<'_>) {
        let within = if key == "failovers" { "6h" } else { "15m" };
        let count = |number: i64| match number {
            0 => Some("never".to_owned()),
            _ => (1..=i64::from(FAILURES_MAX)).contains(&number).then(|| format!("{number} in {within}")),
        };
        let (given, suggestion) = match value.get_ref() {
            DeValue::String(text) => {
                let candidate = visible(text);
                let is_limit = with_duration_text(&candidate).parse::<Limit>().is_ok();
                let with_unit = || Some(format!("{candidate}m")).filter(|text| text.parse::<Limit>().is_ok());
                let number = || candidate.parse().ok().and_then(count);
                let suggestion = if is_limit { Some(candidate.clone()) } else { number().or_else(with_unit) };
                let unseen = unseen(text).map(|unseen| format!(", which {unseen}"));
                (format!("`{}`{}", quoted(text), unseen.unwrap_or_default()), suggestion)
            }
            DeValue::Integer(number) => {
                let candidate = whole_number(number).and_then(count).map(|text| format!("\"{text}\""));
                (quoted(&number.to_string()), candidate)
            }
            DeValue::Boolean(false) => ("`false`".to_owned(), Some("\"never\"".to_owned())),
            other => (kind_of(other).to_owned(), None),
        };
        let message = format!(
            "`{key}` of {} must be a number of failures within a period, such as \"3 in {within}\", or \
             \"never\", not {given}",
            self.what
        );
        findings.error_with(&value.span(), message, suggestion);
    }

    /// Reads a table that maps user-defined names to numbers, such as `{ n1 = 100 }`.
    pub(crate) fn numbers<N: FromStr<Err: fmt::Display>, T: TryFrom<i64>>(
        &self,
        key: &str,
        range: RangeInclusive<i64>,
        example: &str,
        findings: &mut Findings<'_>,
    ) -> Vec<(At<N>, T)> {
        let Some(table) = self.small_table(key, example, findings) else { return Vec::new() };
        let mut numbers = Vec::new();
        for (name, _) in table.entries() {
            let number = table.number(name.value, range.clone(), findings);
            numbers.extend(checked(&name, findings).zip(number.map(|number| number.value)));
        }
        numbers
    }

    /// Reads a free-form table, which is usually written inline. Reports an empty table and misplaced keys.
    pub(crate) fn small_table(
        &self,
        key: &str,
        example: &str,
        findings: &mut Findings<'_>,
    ) -> Option<Section<'a>> {
        let value = self.get(key)?;
        let Some(table) = value.get_ref().as_table() else {
            self.wrong_type(key, &format!("a table such as {key} = {example}"), value, None, findings);
            return None;
        };
        if table.is_empty() {
            let message = format!("`{key}` of {} must not be an empty table: omit the key instead", self.what);
            findings.error(&value.span(), message);
        }
        let section = Section::new(table, value.span(), format!("`{key}` of {}", self.what));
        let has_header = findings.has_header(&value.span());
        for (name, _) in section.entries().iter().filter(|_| has_header) {
            if let Some(header) = keys::swallowed_from(key, name.value) {
                wrong_header(&section.what, name, header, findings);
            }
        }
        Some(section)
    }

    fn of_kind(&self, key: &str, kind: Kind, findings: &mut Findings<'_>) -> Option<At<Value>> {
        let value = self.get(key)?;
        match kind.read(value) {
            Ok(read) => Some(At { value: read, span: value.span() }),
            Err(error) => {
                let message =
                    format!("`{}` of {} must be {kind}, not {}", quoted(key), self.what, error.found);
                findings.error_with(&error.span, message, error.instead);
                None
            }
        }
    }
}

/// Reads a user-defined value as a string. Integers and booleans are converted; other values are reported as
/// errors.
pub(super) fn own_text(value: &Node<'_>, label: &str, findings: &mut Findings<'_>) -> Option<At<String>> {
    /// Long enough for any description of a machine. Every node keeps the value in memory.
    const BYTES_MAX: usize = 255;
    let text = match value.get_ref() {
        DeValue::Boolean(flag) => flag.to_string(),
        DeValue::Integer(number) if whole_number(number).is_some() => {
            whole_number(number).unwrap_or_default().to_string()
        }
        DeValue::String(text) if text.len() <= BYTES_MAX && is_visible_line(text) => text.as_ref().to_owned(),
        other => {
            let unseen = |text: &str| unseen(text).map(|unseen| format!(", which {unseen}"));
            let describe = |text: &str| format!("`{}`{}", quoted(text), unseen(text).unwrap_or_default());
            let found = other.as_str().map_or(kind_of(other).to_owned(), describe);
            let suggestion = other.as_str().map(visible).filter(|candidate| {
                !candidate.is_empty() && candidate.len() <= BYTES_MAX && !candidate.chars().any(char::is_control)
            });
            let message = format!(
                "{label} must be one line of text of at most {BYTES_MAX} bytes, a whole number, true or \
                 false, not {found}"
            );
            findings.error_with(&value.span(), message, suggestion);
            return None;
        }
    };
    Some(At { value: text, span: value.span() })
}

/// Returns whether `text` has no control or invisible characters. The caller validates leading and trailing spaces.
fn is_visible_line(text: &str) -> bool {
    !text.chars().any(char::is_control) && unseen(text.trim_matches(' ')).is_none()
}

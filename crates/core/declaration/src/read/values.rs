//! Reads values other than names: booleans, numbers, durations, failure limits, and free-form tables with
//! user-defined keys.

use super::Section;
use super::section::{parse_or_report, report_wrong_header};
use crate::findings::Findings;
use crate::invisible::{describe_invisible, strip_invisible};
use crate::keys::intended_header;
use crate::parse::FAILURES_MAX;
use crate::place::{Located, excerpt};
use crate::spans::normalize_duration_in;
use crate::types::Kind;
use crate::types::ReadValue as _;
use crate::value::{TomlValue, describe_type, to_i64};
use model::desired::{FailureLimit, Value, parse_duration};
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use toml::de::DeValue;

/// A user-defined name of an attribute or a capacity.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CustomName(pub(crate) String);

/// A string is not a valid user-defined name.
#[derive(Debug)]
pub(crate) struct InvalidCustomNameError(String);

impl FromStr for CustomName {
    type Err = InvalidCustomNameError;
    fn from_str(text: &str) -> Result<Self, InvalidCustomNameError> {
        let is_valid = (1..=64).contains(&text.len())
            && text.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric())
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b'-'));
        if is_valid { Ok(Self(text.to_owned())) } else { Err(InvalidCustomNameError(excerpt(text))) }
    }
}

impl fmt::Display for InvalidCustomNameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rule = "1 to 64 letters, digits, `_`, `.` and `-`, beginning with a letter or digit";
        write!(f, "invalid name `{}`: expected {rule}", self.0)
    }
}

impl<'a> Section<'a> {
    /// Reads a boolean.
    pub(crate) fn flag(&self, key: &str, findings: &mut Findings<'_>) -> Option<Located<bool>> {
        let read = self.read_as(key, Kind::Flag, findings)?;
        let Value::Flag(value) = read.value else { return None };
        Some(Located { value, span: read.span })
    }

    /// Reads an integer in `range`, which must fit in `T`.
    pub(crate) fn number<T: TryFrom<i64>>(
        &self,
        key: &str,
        range: RangeInclusive<i64>,
        findings: &mut Findings<'_>,
    ) -> Option<Located<T>> {
        let (min, max) = range.into_inner();
        let read = self.read_as(key, Kind::Number { min, max }, findings)?;
        let Value::Number(number) = read.value else { return None };
        Some(Located { value: T::try_from(number).ok()?, span: read.span })
    }

    /// Reads a duration and returns it in milliseconds.
    pub(crate) fn duration(
        &self,
        key: &str,
        range_ms: RangeInclusive<u64>,
        findings: &mut Findings<'_>,
    ) -> Option<Located<u64>> {
        let (min_ms, max_ms) = range_ms.into_inner();
        let read = self.read_as(key, Kind::Duration { min_ms, max_ms }, findings)?;
        let Value::Text(text) = read.value else { return None };
        let value = u64::try_from(parse_duration(&text)?.as_millis()).ok()?;
        Some(Located { value, span: read.span })
    }

    /// Reads a failure limit, such as `3 in 15m`.
    pub(crate) fn limit(&self, key: &str, findings: &mut Findings<'_>) -> Option<Located<FailureLimit>> {
        let value = self.get(key)?;
        let read = value
            .get_ref()
            .as_str()
            .and_then(|text| normalize_duration_in(text).parse::<FailureLimit>().ok());
        let Some(limit) = read.map(|value_read| Located { value: value_read, span: value.span() }) else {
            self.report_invalid_limit(key, value, findings);
            return None;
        };
        if limit.value.max > FAILURES_MAX {
            let message = format!(
                "`{key}` of {} allows {} failures; the maximum is {FAILURES_MAX}",
                self.label, limit.value.max
            );
            findings.error(&limit.span, message);
            return None;
        }
        Some(limit)
    }

    /// Reports an invalid failure limit. For a bare number, the suggestion adds the missing period.
    fn report_invalid_limit(&self, key: &str, value: &TomlValue<'_>, findings: &mut Findings<'_>) {
        let within = if key == "failovers" { "6h" } else { "15m" };
        let count = |number: i64| match number {
            0 => Some("never".to_owned()),
            _ => (1..=i64::from(FAILURES_MAX)).contains(&number).then(|| format!("{number} in {within}")),
        };
        let (given, suggestion) = match value.get_ref() {
            DeValue::String(text) => {
                let candidate = strip_invisible(text);
                let is_limit = normalize_duration_in(&candidate).parse::<FailureLimit>().is_ok();
                let with_unit =
                    || Some(format!("{candidate}m")).filter(|text| text.parse::<FailureLimit>().is_ok());
                let number = || candidate.parse().ok().and_then(count);
                let suggestion = if is_limit { Some(candidate.clone()) } else { number().or_else(with_unit) };
                let unseen = describe_invisible(text).map(|unseen| format!(", which {unseen}"));
                (format!("`{}`{}", excerpt(text), unseen.unwrap_or_default()), suggestion)
            }
            DeValue::Integer(number) => {
                let candidate = to_i64(number).and_then(count).map(|text| format!("\"{text}\""));
                (excerpt(&number.to_string()), candidate)
            }
            DeValue::Boolean(false) => ("`false`".to_owned(), Some("\"never\"".to_owned())),
            other => (describe_type(other).to_owned(), None),
        };
        let message = format!(
            "`{key}` of {} must be a number of failures within a period, such as \"3 in {within}\", or \
             \"never\", not {given}",
            self.label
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
    ) -> Vec<(Located<N>, T)> {
        let Some(table) = self.free_form_table(key, example, findings) else { return Vec::new() };
        let mut numbers = Vec::new();
        for (name, _) in table.entries() {
            let number = table.number(name.value, range.clone(), findings);
            numbers.extend(parse_or_report(&name, findings).zip(number.map(|number| number.value)));
        }
        numbers
    }

    /// Reads a free-form table, which is usually written inline. Reports an empty table and misplaced keys.
    pub(crate) fn free_form_table(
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
            let message =
                format!("`{key}` of {} must not be an empty table: omit the key instead", self.label);
            findings.error(&value.span(), message);
        }
        let section = Section::new(table, value.span(), format!("`{key}` of {}", self.label));
        let has_header = findings.has_header(&value.span());
        for (name, _) in section.entries().iter().filter(|_| has_header) {
            if let Some(header) = intended_header(key, name.value) {
                report_wrong_header(&section.label, name, header, findings);
            }
        }
        Some(section)
    }

    fn read_as(&self, key: &str, kind: Kind, findings: &mut Findings<'_>) -> Option<Located<Value>> {
        let value = self.get(key)?;
        match kind.read(value) {
            Ok(read) => Some(Located { value: read, span: value.span() }),
            Err(error) => {
                let message =
                    format!("`{}` of {} must be {kind}, not {}", excerpt(key), self.label, error.found);
                findings.error_with(&error.span, message, error.suggestion);
                None
            }
        }
    }
}

/// Reads a user-defined value as a string. Integers and booleans are converted; other values are reported as
/// errors.
pub(super) fn read_custom_value(
    value: &TomlValue<'_>,
    label: &str,
    findings: &mut Findings<'_>,
) -> Option<Located<String>> {
    /// Long enough for any description of a machine. Every node keeps the value in memory.
    const BYTES_MAX: usize = 255;
    let text = match value.get_ref() {
        DeValue::Boolean(flag) => flag.to_string(),
        DeValue::Integer(number) if to_i64(number).is_some() => {
            to_i64(number).unwrap_or_default().to_string()
        }
        DeValue::String(text) if text.len() <= BYTES_MAX && is_visible_line(text) => text.as_ref().to_owned(),
        other => {
            let unseen = |text: &str| describe_invisible(text).map(|unseen| format!(", which {unseen}"));
            let describe = |text: &str| format!("`{}`{}", excerpt(text), unseen(text).unwrap_or_default());
            let found = other.as_str().map_or(describe_type(other).to_owned(), describe);
            let suggestion = other.as_str().map(strip_invisible).filter(|candidate| {
                !candidate.is_empty()
                    && candidate.len() <= BYTES_MAX
                    && !candidate.chars().any(char::is_control)
            });
            let message = format!(
                "{label} must be one line of text of at most {BYTES_MAX} bytes, a whole number, true or \
                 false, not {found}"
            );
            findings.error_with(&value.span(), message, suggestion);
            return None;
        }
    };
    Some(Located { value: text, span: value.span() })
}

/// Returns whether `text` has no control or invisible characters. The caller validates leading and trailing spaces.
fn is_visible_line(text: &str) -> bool {
    !text.chars().any(char::is_control) && describe_invisible(text.trim_matches(' ')).is_none()
}

//! Helpers for TOML values: integer conversion, type names for messages, and duration formatting.

use toml::Spanned;
use toml::de::{DeInteger, DeValue};

/// A TOML value with its span.
pub(crate) type TomlValue<'a> = Spanned<DeValue<'a>>;

/// Converts a TOML integer, if it fits in an `i64`.
pub(crate) fn to_i64(number: &DeInteger<'_>) -> Option<i64> {
    i64::from_str_radix(number.as_str(), number.radix()).ok()
}

/// Describes the type of a value for messages.
pub(crate) fn describe_type(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(text) if text.contains('\0') => "a string with a NUL character",
        DeValue::String(_) => "a string",
        DeValue::Integer(number) if to_i64(number).is_none() => "a number that exceeds 64 bits",
        DeValue::Integer(_) => "a number",
        DeValue::Float(_) => "a floating-point number",
        DeValue::Boolean(true) => "`true`",
        DeValue::Boolean(false) => "`false`",
        DeValue::Datetime(_) => "a date or time",
        DeValue::Array(items) if items.is_empty() => "an empty list",
        DeValue::Array(_) => "a list",
        DeValue::Table(_) => "a section",
    }
}

/// Formats a scalar that is not a string as a quoted string.
pub(crate) fn in_quotes(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::Integer(number) => Some(format!("\"{number}\"")),
        DeValue::Float(number) => Some(format!("\"{number}\"")),
        DeValue::Boolean(flag) => Some(format!("\"{flag}\"")),
        DeValue::Datetime(time) => Some(format!("\"{time}\"")),
        DeValue::String(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

//! Validation of parameter values by their kind.

use crate::invisible::{describe_invisible, strip_invisible};
use crate::place::{Span, excerpt};
use crate::spans::normalize_duration;
use crate::value::{TomlValue, describe_type, in_quotes, to_i64};
use model::catalogue::Kind;
use model::desired::{Value, parse_duration};
use model::{AbsolutePath, Endpoint, Network};
use std::net::{IpAddr, SocketAddr};
use toml::de::DeValue;

/// A value does not match the expected kind.
pub(crate) struct ValueError {
    pub(crate) span: Span,
    /// A description of the actual value.
    pub(crate) found: String,
    /// A suggested replacement.
    pub(crate) suggestion: Option<String>,
}

pub(crate) trait ReadValue {
    /// Validates and converts a TOML value.
    fn read(self, value: &TomlValue<'_>) -> Result<Value, ValueError>;
}

impl ReadValue for Kind {
    fn read(self, value: &TomlValue<'_>) -> Result<Value, ValueError> {
        match (self, value.get_ref()) {
            (Self::Flag, DeValue::Boolean(flag)) => Ok(Value::Flag(*flag)),
            (Self::Number { min, max }, DeValue::Integer(number)) => to_i64(number)
                .filter(|number| (min..=max).contains(number))
                .map(Value::Number)
                .ok_or_else(|| value_error(value, None)),
            (Self::Texts | Self::Variables | Self::Command | Self::Arguments, DeValue::Array(_)) => {
                read_list(self, value)
            }
            (Self::Texts | Self::Variables | Self::Command | Self::Arguments, DeValue::String(text)) => {
                Err(value_error(value, suggest_list(self, text)))
            }
            (Self::Flag | Self::Number { .. }, DeValue::String(text)) => {
                let bare = suggest_unquoted(self, text);
                let is_quoted = bare.as_deref() == Some(text);
                let error = value_error(value, bare);
                let found = if is_quoted { format!("{} in quotes", error.found) } else { error.found };
                Err(ValueError { found, ..error })
            }
            (
                Self::Flag
                | Self::Number { .. }
                | Self::Texts
                | Self::Variables
                | Self::Command
                | Self::Arguments,
                _,
            ) => Err(value_error(value, None)),
            (Self::Duration { .. }, DeValue::String(text)) => match normalize_duration(text) {
                Some(read) if accepts(self, &read) => Ok(Value::Text(read)),
                _ => Err(value_error(value, suggest(self, text))),
            },
            (_, DeValue::String(text)) if accepts(self, text) => Ok(Value::Text(text.as_ref().to_owned())),
            (_, DeValue::String(text)) => Err(value_error(value, suggest(self, text))),
            (_, other) => Err(value_error(value, suggest_quoted(self, other))),
        }
    }
}

fn read_list(kind: Kind, value: &TomlValue<'_>) -> Result<Value, ValueError> {
    let DeValue::Array(items) = value.get_ref() else { return Err(value_error(value, None)) };
    let mut texts = Vec::new();
    for (index, item) in items.iter().enumerate() {
        let text = item.get_ref().as_str().ok_or_else(|| value_error(item, in_quotes(item.get_ref())))?;
        let is_valid = match kind {
            Kind::Variables => is_variable(text),
            Kind::Command if index == 0 => is_path(text),
            // Arguments may be empty or span several lines.
            Kind::Command | Kind::Arguments => !text.contains('\0'),
            _ => is_line(text) && describe_invisible(text).is_none(),
        };
        if !is_valid {
            let candidate = strip_invisible(text);
            let is_candidate_valid = match kind {
                Kind::Variables => is_variable(&candidate),
                Kind::Command => is_path(&candidate),
                _ => is_line(&candidate),
            };
            return Err(value_error(
                item,
                Some(candidate).filter(|candidate| is_candidate_valid && candidate != text),
            ));
        }
        texts.push(text.to_owned());
    }
    if texts.is_empty() && matches!(kind, Kind::Command | Kind::Arguments) {
        return Err(value_error(value, None));
    }
    Ok(Value::List(texts))
}

/// Returns whether a string is a valid value of this kind.
fn accepts(kind: Kind, text: &str) -> bool {
    match kind {
        Kind::Network => text.parse::<Network>().is_ok(),
        Kind::Address => {
            text.parse::<IpAddr>().is_ok_and(|address| !address.is_unspecified() && !address.is_multicast())
        }
        Kind::Endpoint => text.parse::<Endpoint>().is_ok(),
        Kind::Listen => text
            .parse::<SocketAddr>()
            .is_ok_and(|address| address.port() != 0 && !address.ip().is_multicast()),
        Kind::Interface => is_interface(text),
        Kind::Path => is_path(text),
        Kind::Url => is_url(text),
        Kind::HostName => is_host_name(text),
        Kind::User => is_user(text),
        Kind::Text | Kind::Password => is_line(text),
        Kind::OneOf { words } => words.contains(&text),
        Kind::Duration { min_ms, max_ms } => parse_duration(text)
            .is_some_and(|given| (u128::from(min_ms)..=u128::from(max_ms)).contains(&given.as_millis())),
        Kind::Flag
        | Kind::Number { .. }
        | Kind::Texts
        | Kind::Variables
        | Kind::Command
        | Kind::Arguments => false,
    }
}

/// Suggests a valid value for an invalid string.
fn suggest(kind: Kind, text: &str) -> Option<String> {
    let text = strip_invisible(text);
    if accepts(kind, &text) {
        return Some(text);
    }
    let candidate = match kind {
        Kind::Network => format!("{text}/{}", if text.contains(':') { 64 } else { 24 }),
        Kind::Address => text.split('/').next()?.to_owned(),
        Kind::Listen if text.bytes().all(|byte| byte.is_ascii_digit()) => format!("0.0.0.0:{text}"),
        Kind::Listen => format!("0.0.0.0:{}", text.strip_prefix('*').unwrap_or(&text).strip_prefix(':')?),
        Kind::Path => format!("/{text}"),
        Kind::Url => format!("http://{text}"),
        Kind::Duration { .. } => normalize_duration(&text).unwrap_or(format!("{text}s")),
        Kind::HostName => text.to_lowercase(),
        Kind::OneOf { words } => crate::nearest::nearest(&text, words.iter().copied())?.to_owned(),
        _ => return None,
    };
    accepts(kind, &candidate).then_some(candidate)
}

/// Suggests the unquoted form of a boolean or number that was written as a string.
fn suggest_unquoted(kind: Kind, text: &str) -> Option<String> {
    let word = strip_invisible(text).to_ascii_lowercase();
    match (kind, word.as_str()) {
        (Kind::Flag, "true" | "yes" | "on") => Some("true".to_owned()),
        (Kind::Flag, "false" | "no" | "off") => Some("false".to_owned()),
        (Kind::Number { min, max }, _) => {
            word.parse::<i64>().ok().filter(|number| (min..=max).contains(number)).map(|_| word)
        }
        _ => None,
    }
}

/// Suggests the quoted form of a bare value, adding the unit for a duration.
fn suggest_quoted(kind: Kind, value: &DeValue<'_>) -> Option<String> {
    let bare = in_quotes(value)?;
    let text = bare.trim_matches('"');
    let is_time = matches!(kind, Kind::Duration { .. });
    let candidate = if is_time { suggest(kind, text)? } else { text.to_owned() };
    accepts(kind, &candidate).then(|| format!("\"{candidate}\""))
}

/// Suggests a list for a string. Shell quoting is not interpreted: a command is split at spaces, a list of
/// strings is split at commas, and a string that contains quotes gets no suggestion.
fn suggest_list(kind: Kind, text: &str) -> Option<String> {
    let items: Vec<&str> = match kind {
        Kind::Command if is_path(text.split_whitespace().next()?) => text.split_whitespace().collect(),
        Kind::Arguments => text.split_whitespace().collect(),
        Kind::Variables if is_variable(text) => vec![text],
        Kind::Texts => text.split(',').map(str::trim).collect(),
        _ => return None,
    };
    format_list(items.into_iter())
}

/// Formats strings as a TOML list. Returns `None` if there are none or any would need escaping.
pub(crate) fn format_list<'t>(items: impl Iterator<Item = &'t str>) -> Option<String> {
    let items: Vec<&str> = items.collect();
    let plain = |item: &&str| is_line(item) && !item.contains(['"', '\'', '\\']);
    let list = format!("[\"{}\"]", items.join("\", \""));
    (!items.is_empty() && items.iter().all(plain)).then_some(list)
}

/// The maximum length of a suggestion. Longer ones are dropped, because a truncated one would be invalid.
const SUGGESTION_BYTES_MAX: usize = 300;

fn value_error(value: &TomlValue<'_>, suggestion: Option<String>) -> ValueError {
    let found = match value.get_ref() {
        DeValue::String(text) => match describe_invisible(text) {
            Some(unseen) => format!("`{}`, which {unseen}", excerpt(text)),
            None => format!("`{}`", excerpt(text)),
        },
        DeValue::Integer(number) => excerpt(&number.to_string()),
        other => describe_type(other).to_owned(),
    };
    ValueError {
        span: value.span(),
        found,
        suggestion: suggestion.filter(|text| text.len() <= SUGGESTION_BYTES_MAX),
    }
}

/// The kernel's limit for a path, which is also sufficient for all other values.
const LINE_BYTES_MAX: usize = 4095;

fn is_line(text: &str) -> bool {
    !text.is_empty() && text.len() <= LINE_BYTES_MAX && !text.chars().any(char::is_control)
}

fn is_path(text: &str) -> bool {
    text.parse::<AbsolutePath>().is_ok() && describe_invisible(text).is_none()
}

/// Applies the rules of the kernel's `dev_valid_name`.
fn is_interface(text: &str) -> bool {
    (1..=15).contains(&text.len())
        && !matches!(text, "." | "..")
        && text.bytes().all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'/' | b':'))
}

fn is_url(text: &str) -> bool {
    let rest = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://"));
    let host = rest.and_then(|rest| rest.split(['/', '?', '#']).next());
    is_line(text) && !text.contains(char::is_whitespace) && host.is_some_and(|host| !host.is_empty())
}

/// Applies the rules of RFC 1123, section 2.1.
fn is_host_name(text: &str) -> bool {
    let edge = |byte: Option<u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric());
    let label = |label: &str| {
        label.len() <= 63
            && edge(label.bytes().next())
            && edge(label.bytes().last())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    text.len() <= 253 && text.split('.').all(label)
}

/// Applies the rules of `useradd`.
fn is_user(text: &str) -> bool {
    let first = |byte: u8| byte.is_ascii_alphabetic() || byte == b'_';
    (1..=32).contains(&text.len())
        && text.bytes().next().is_some_and(first)
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.'))
}

pub(crate) fn is_variable(text: &str) -> bool {
    let name = |name: &str| {
        !name.is_empty()
            && !name.as_bytes()[0].is_ascii_digit()
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    !text.contains('\0') && text.split_once('=').is_some_and(|(variable, _)| name(variable))
}

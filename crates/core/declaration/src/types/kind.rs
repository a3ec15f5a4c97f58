//! The kinds of parameter values, and their validation.

use crate::invisible::{describe_invisible, strip_invisible};
use crate::place::{Span, excerpt};
use crate::spans::normalize_duration;
use crate::value::{Ms, TomlValue, describe_type, in_quotes, to_i64};
use model::desired::{Value, parse_duration};
use model::{AbsolutePath, Endpoint, Network};
use serde::Serialize;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use toml::de::DeValue;

/// The kind of a parameter's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(tag = "is", rename_all = "kebab-case")]
pub enum Kind {
    /// An IP address with the length of its network's prefix.
    Network,
    /// An IP address without a prefix length.
    Address,
    /// An IP address of one host, and a port.
    Endpoint,
    /// An IP address and a port to listen on. The unspecified address means all addresses.
    Listen,
    /// The name of a network interface.
    Interface,
    /// An absolute path.
    Path,
    /// An `http` or `https` URL.
    Url,
    /// A DNS host name.
    HostName,
    /// The name of a user on the node.
    User,
    /// One line of text.
    Text,
    /// A list of single-line strings.
    Texts,
    /// A list of `NAME=value`.
    Variables,
    /// A list of an absolute program path and its arguments.
    Command,
    /// A non-empty list of arguments, of which the first need not be a path.
    Arguments,
    /// One of a fixed set of strings.
    OneOf {
        /// The allowed values.
        words: &'static [&'static str],
    },
    /// A whole number.
    Number {
        /// The minimum.
        min: i64,
        /// The maximum.
        max: i64,
    },
    /// A whole number with its unit: `250ms`, `10s`, `5m`, `2h`, `1d`.
    Duration {
        /// The minimum in milliseconds.
        min_ms: u64,
        /// The maximum in milliseconds.
        max_ms: u64,
    },
    /// `true` or `false`.
    Flag,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = match self {
            Self::Network => "an address with a prefix length, such as \"10.0.0.100/24\"",
            Self::Address => "an IP address, such as \"10.0.0.100\"",
            Self::Endpoint => "an address and port, such as \"10.0.0.1:80\" or \"[fd00::1]:80\"",
            Self::Listen => "an address and port to listen on, such as \"10.0.0.100:80\" or \"0.0.0.0:80\"",
            Self::Interface => "the name of a network interface, such as \"eth0\"",
            Self::Path => "an absolute path without `.` or `..`, such as \"/srv/site\"",
            Self::Url => "a URL, such as \"http://10.0.0.100/health\"",
            Self::HostName => "a host name, such as \"shop.example.org\"",
            Self::User => "a user name, such as \"www-data\"",
            Self::Text => "a quoted, single-line string",
            Self::Texts => "a list of strings, such as [\"a\", \"b\"]",
            Self::Variables => "a list of variables, such as [\"LANG=C\"]",
            Self::Command => "a list of an absolute path and arguments, such as [\"/usr/bin/sleep\", \"60\"]",
            Self::Arguments => "a list of arguments, such as [\"sleep\", \"60\"]",
            Self::OneOf { words } => return write!(f, "one of \"{}\"", words.join("\", \"")),
            Self::Number { min, max } => return write!(f, "a whole number from {min} to {max}"),
            Self::Duration { min_ms, max_ms } => {
                return write!(f, "a duration from {} to {}, such as \"10s\"", Ms(*min_ms), Ms(*max_ms));
            }
            Self::Flag => "true or false",
        };
        f.write_str(words)
    }
}

/// A value does not match the expected kind.
pub(crate) struct ValueError {
    pub(crate) span: Span,
    /// A description of the actual value.
    pub(crate) found: String,
    /// A suggested replacement.
    pub(crate) suggestion: Option<String>,
}

impl Kind {
    /// Validates and converts a TOML value.
    pub(crate) fn read(self, value: &TomlValue<'_>) -> Result<Value, ValueError> {
        match (self, value.get_ref()) {
            (Self::Flag, DeValue::Boolean(flag)) => Ok(Value::Flag(*flag)),
            (Self::Number { min, max }, DeValue::Integer(number)) => to_i64(number)
                .filter(|number| (min..=max).contains(number))
                .map(Value::Number)
                .ok_or_else(|| value_error(value, None)),
            (Self::Texts | Self::Variables | Self::Command | Self::Arguments, DeValue::Array(_)) => {
                self.read_list(value)
            }
            (Self::Texts | Self::Variables | Self::Command | Self::Arguments, DeValue::String(text)) => {
                Err(value_error(value, self.suggest_list(text)))
            }
            (Self::Flag | Self::Number { .. }, DeValue::String(text)) => {
                let bare = self.suggest_unquoted(text);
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
                Some(read) if self.accepts(&read) => Ok(Value::Text(read)),
                _ => Err(value_error(value, self.suggest(text))),
            },
            (_, DeValue::String(text)) if self.accepts(text) => Ok(Value::Text(text.as_ref().to_owned())),
            (_, DeValue::String(text)) => Err(value_error(value, self.suggest(text))),
            (_, other) => Err(value_error(value, self.suggest_quoted(other))),
        }
    }

    fn read_list(self, value: &TomlValue<'_>) -> Result<Value, ValueError> {
        let DeValue::Array(items) = value.get_ref() else { return Err(value_error(value, None)) };
        let mut texts = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let text = item.get_ref().as_str().ok_or_else(|| value_error(item, in_quotes(item.get_ref())))?;
            let is_valid = match self {
                Self::Variables => is_variable(text),
                Self::Command if index == 0 => is_path(text),
                // Arguments may be empty or span several lines.
                Self::Command | Self::Arguments => !text.contains('\0'),
                _ => is_line(text) && describe_invisible(text).is_none(),
            };
            if !is_valid {
                let candidate = strip_invisible(text);
                let is_candidate_valid = match self {
                    Self::Variables => is_variable(&candidate),
                    Self::Command => is_path(&candidate),
                    _ => is_line(&candidate),
                };
                return Err(value_error(
                    item,
                    Some(candidate).filter(|candidate| is_candidate_valid && candidate != text),
                ));
            }
            texts.push(text.to_owned());
        }
        if texts.is_empty() && matches!(self, Self::Command | Self::Arguments) {
            return Err(value_error(value, None));
        }
        Ok(Value::List(texts))
    }

    /// Returns whether a string is a valid value of this kind.
    fn accepts(self, text: &str) -> bool {
        match self {
            Self::Network => text.parse::<Network>().is_ok(),
            Self::Address => text
                .parse::<IpAddr>()
                .is_ok_and(|address| !address.is_unspecified() && !address.is_multicast()),
            Self::Endpoint => text.parse::<Endpoint>().is_ok(),
            Self::Listen => text
                .parse::<SocketAddr>()
                .is_ok_and(|address| address.port() != 0 && !address.ip().is_multicast()),
            Self::Interface => is_interface(text),
            Self::Path => is_path(text),
            Self::Url => is_url(text),
            Self::HostName => is_host_name(text),
            Self::User => is_user(text),
            Self::Text => is_line(text),
            Self::OneOf { words } => words.contains(&text),
            Self::Duration { min_ms, max_ms } => parse_duration(text)
                .is_some_and(|given| (u128::from(min_ms)..=u128::from(max_ms)).contains(&given.as_millis())),
            Self::Flag
            | Self::Number { .. }
            | Self::Texts
            | Self::Variables
            | Self::Command
            | Self::Arguments => false,
        }
    }

    /// Suggests a valid value for an invalid string.
    fn suggest(self, text: &str) -> Option<String> {
        let text = strip_invisible(text);
        if self.accepts(&text) {
            return Some(text);
        }
        let candidate = match self {
            Self::Network => format!("{text}/{}", if text.contains(':') { 64 } else { 24 }),
            Self::Address => text.split('/').next()?.to_owned(),
            Self::Listen if text.bytes().all(|byte| byte.is_ascii_digit()) => format!("0.0.0.0:{text}"),
            Self::Listen => format!("0.0.0.0:{}", text.strip_prefix('*').unwrap_or(&text).strip_prefix(':')?),
            Self::Path => format!("/{text}"),
            Self::Url => format!("http://{text}"),
            Self::Duration { .. } => normalize_duration(&text).unwrap_or(format!("{text}s")),
            Self::HostName => text.to_lowercase(),
            Self::OneOf { words } => crate::nearest::nearest(&text, words.iter().copied())?.to_owned(),
            _ => return None,
        };
        self.accepts(&candidate).then_some(candidate)
    }

    /// Suggests the unquoted form of a boolean or number that was written as a string.
    fn suggest_unquoted(self, text: &str) -> Option<String> {
        let word = strip_invisible(text).to_ascii_lowercase();
        match (self, word.as_str()) {
            (Self::Flag, "true" | "yes" | "on") => Some("true".to_owned()),
            (Self::Flag, "false" | "no" | "off") => Some("false".to_owned()),
            (Self::Number { min, max }, _) => {
                word.parse::<i64>().ok().filter(|number| (min..=max).contains(number)).map(|_| word)
            }
            _ => None,
        }
    }

    /// Suggests the quoted form of a bare value, adding the unit for a duration.
    fn suggest_quoted(self, value: &DeValue<'_>) -> Option<String> {
        let bare = in_quotes(value)?;
        let text = bare.trim_matches('"');
        let is_time = matches!(self, Self::Duration { .. });
        let candidate = if is_time { self.suggest(text)? } else { text.to_owned() };
        self.accepts(&candidate).then(|| format!("\"{candidate}\""))
    }

    /// Suggests a list for a string. Shell quoting is not interpreted: a command is split at spaces, a list of
    /// strings is split at commas, and a string that contains quotes gets no suggestion.
    fn suggest_list(self, text: &str) -> Option<String> {
        let items: Vec<&str> = match self {
            Self::Command if is_path(text.split_whitespace().next()?) => text.split_whitespace().collect(),
            Self::Arguments => text.split_whitespace().collect(),
            Self::Variables if is_variable(text) => vec![text],
            Self::Texts => text.split(',').map(str::trim).collect(),
            _ => return None,
        };
        format_list(items.into_iter())
    }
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

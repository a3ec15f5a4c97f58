//! The parameters of built-in types, and the kinds of their values.

use crate::ConfigDuration;
use serde::Serialize;
use std::fmt;

/// A parameter of a built-in type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Parameter {
    /// The key in the file.
    pub name: &'static str,
    /// The type of the value.
    pub kind: Kind,
    /// Whether the parameter is required.
    pub required: bool,
    /// The default, either as a value in the file's notation or as a description.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default: Option<&'static str>,
    /// A one-sentence description.
    pub description: &'static str,
    /// Whether no two resources may have the same value.
    #[serde(skip)]
    pub is_unique: bool,
    /// How a new value takes effect.
    #[serde(skip)]
    pub on_change: OnChange,
    /// The first protocol version in which it may be set, if that is later than the version of its type.
    #[serde(skip)]
    pub since_protocol: Option<u32>,
}

/// How a new value of a parameter takes effect in a running resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnChange {
    /// The resource is restarted.
    Restart,
    /// The monitor can reload the resource.
    Reload,
    /// The resource applies the value by itself, and is never restarted for it.
    Live,
}

pub(super) const fn required(name: &'static str, kind: Kind, description: &'static str) -> Parameter {
    Parameter { required: true, ..optional_without_default(name, kind, description) }
}

pub(super) const fn optional(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    description: &'static str,
) -> Parameter {
    Parameter { default: Some(default), ..optional_without_default(name, kind, description) }
}

pub(super) const fn optional_without_default(
    name: &'static str,
    kind: Kind,
    description: &'static str,
) -> Parameter {
    Parameter {
        name,
        kind,
        required: false,
        default: None,
        description,
        is_unique: false,
        on_change: OnChange::Restart,
        since_protocol: None,
    }
}

impl Parameter {
    /// The default as a number or a flag; `None` if it is absent or a description.
    pub fn parse_default<T: std::str::FromStr>(&self) -> Option<T> {
        self.default?.parse().ok()
    }

    pub(super) const fn unique(self) -> Self {
        Self { is_unique: true, ..self }
    }

    pub(super) const fn reloadable(self) -> Self {
        Self { on_change: OnChange::Reload, ..self }
    }

    pub(super) const fn since(self, protocol: u32) -> Self {
        Self { since_protocol: Some(protocol), ..self }
    }

    pub(super) const fn live(self) -> Self {
        Self { on_change: OnChange::Live, ..self }
    }
}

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
    /// One line of text, or a reference to a secret.
    Password,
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
            Self::Password => "a string, or a reference such as { secret = \"db\" }",
            Self::Texts => "a list of strings, such as [\"a\", \"b\"]",
            Self::Variables => "a list of variables, such as [\"LANG=C\"]",
            Self::Command => "a list of an absolute path and arguments, such as [\"/usr/bin/sleep\", \"60\"]",
            Self::Arguments => "a list of arguments, such as [\"sleep\", \"60\"]",
            Self::OneOf { words } => return write!(f, "one of \"{}\"", words.join("\", \"")),
            Self::Number { min, max } => return write!(f, "a whole number from {min} to {max}"),
            Self::Duration { min_ms, max_ms } => {
                return write!(
                    f,
                    "a duration from {} to {}, such as \"10s\"",
                    ConfigDuration(*min_ms),
                    ConfigDuration(*max_ms)
                );
            }
            Self::Flag => "true or false",
        };
        f.write_str(words)
    }
}

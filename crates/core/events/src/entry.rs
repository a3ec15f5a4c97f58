//! An entry of the catalogue, which describes one event.

use std::fmt;

/// One event of the catalogue.
#[derive(Debug, PartialEq, Eq)]
pub struct Entry {
    /// The event id: Microsoft's id if the meaning is the same, otherwise 20000 or higher.
    pub id: u32,
    /// The symbolic name, such as `NODE_EVICTED`.
    pub name: &'static str,
    /// The severity.
    pub level: Level,
    /// The message template, with a `{field}` placeholder for each field.
    pub message: &'static str,
    /// The fields, in the order of the struct.
    pub fields: &'static [Field],
    /// The usual causes, for administrators.
    pub cause: &'static str,
    /// The recommended action, including the next command.
    pub remedy: &'static str,
}

/// A field of an event.
#[derive(Debug, PartialEq, Eq)]
pub struct Field {
    /// The name used in the message template and in JSON.
    pub name: &'static str,
    /// The description that `steadfast explain` prints.
    pub meaning: &'static str,
    /// The Rust type, as written in the source.
    pub kind: &'static str,
    /// The text that the message shows if the field has no value.
    pub absent: Option<&'static str>,
}

/// The severity of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Normal operation.
    Information,
    /// A condition that needs attention, but has not caused an outage yet.
    Warning,
    /// An operation or a part of the cluster has failed.
    Error,
    /// The cluster is not operational, or this node cannot participate in it.
    Critical,
}

impl Level {
    /// The name used in records and filters.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Information => "information",
            Self::Warning => "warning",
            Self::Error => "error",
            Self::Critical => "critical",
        }
    }

    /// The equivalent syslog and journald priority (RFC 5424, table 2).
    pub fn syslog_priority(self) -> u8 {
        match self {
            Self::Information => 6,
            Self::Warning => 4,
            Self::Error => 3,
            Self::Critical => 2,
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

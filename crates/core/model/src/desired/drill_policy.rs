//! The value of a group's `drill`.

use serde::{Deserialize, Serialize};
use std::fmt;

/// How standbys verify that they can start a group. Since protocol 4.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DrillPolicy {
    /// They start its services in an isolated copy of themselves.
    #[default]
    Start,
    /// They run this command in the copy instead.
    Command(Vec<String>),
    /// They do not.
    Off,
}

impl fmt::Display for DrillPolicy {
    /// Writes the value as in the cluster configuration.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => f.write_str("\"on\""),
            Self::Command(command) => write!(f, "{{ command = {command:?} }}"),
            Self::Off => f.write_str("\"off\""),
        }
    }
}

//! Programs that the daemon runs beside the resources: notifications, and checks of nodes. Since protocol 2.

use crate::{GroupName, HookName};
use serde::{Deserialize, Serialize};

/// A `[[notify]]`: a recipient of events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotifySpec {
    /// Its name.
    pub name: HookName,
    /// The way to the recipient.
    pub channel: Channel,
    /// The lowest level that is sent, as events spell it; none: only `events` are.
    pub level: Option<String>,
    /// Numbers of events that are sent whatever their level.
    pub events: Vec<u32>,
    /// If any: only events about these groups are sent.
    pub groups: Vec<GroupName>,
}

/// The way to a recipient.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Channel {
    /// A program and its arguments.
    Command(Vec<String>),
    /// Mail addresses.
    Mail(Vec<String>),
    /// A URL, which may hold a secret.
    Webhook(String),
}

/// A `[[check]]`: a program that every node runs. Its result is an attribute of the node, for rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckSpec {
    /// Its name, and that of the attribute.
    pub name: HookName,
    /// A program and its arguments.
    pub command: Vec<String>,
    /// The pause between two runs.
    pub interval_ms: u64,
    /// A run that takes longer has failed.
    pub timeout_ms: u64,
    /// Failed runs in a row after which it counts as failed.
    pub fall: u32,
    /// Good runs in a row after which it counts as good again.
    pub rise: u32,
}

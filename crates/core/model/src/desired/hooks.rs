//! Hooks that the daemon runs in addition to resources: notifications and node checks. Since protocol 2.

use crate::{GroupName, HookName};
use serde::{Deserialize, Serialize};

/// A `[[notify]]`: a recipient of events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotifySpec {
    /// The name of the recipient.
    pub name: HookName,
    /// The delivery channel.
    pub channel: Channel,
    /// The minimum event level that is sent. If `None`, only the ids in `events` are sent.
    pub level: Option<String>,
    /// Ids of events that are sent regardless of their level.
    pub events: Vec<u32>,
    /// If not empty, only events about these groups are sent.
    pub groups: Vec<GroupName>,
}

/// The delivery channel of a notification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Channel {
    /// A program and its arguments.
    Command(Vec<String>),
    /// Email addresses.
    Mail(Vec<String>),
    /// A webhook URL, which may contain a secret.
    Webhook(String),
}

/// A `[[check]]`: a program that runs on every node. Its result becomes a node attribute that rules can test.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckSpec {
    /// The name of the check and of the attribute.
    pub name: HookName,
    /// A program and its arguments.
    pub command: Vec<String>,
    /// The delay between two runs, in milliseconds.
    pub interval_ms: u64,
    /// The timeout of one run, in milliseconds. A run that times out counts as failed.
    pub timeout_ms: u64,
    /// The number of consecutive failures after which the check is failed.
    pub fall: u32,
    /// The number of consecutive successes after which the check passes again.
    pub rise: u32,
}

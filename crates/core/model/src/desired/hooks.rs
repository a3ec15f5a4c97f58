//! Hooks that the daemon runs in addition to resources: notifications and node checks. Since protocol 2.

use super::TextOrSecret;
use crate::{GroupName, HookName, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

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
    /// A webhook with a format, headers, a proxy or a reference to a secret. Since protocol 3.
    ExtendedWebhook(Box<WebhookSpec>),
}

/// A webhook with all its settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhookSpec {
    /// The URL.
    pub url: TextOrSecret,
    /// The format of the request body.
    pub format: WebhookFormat,
    /// Additional request headers, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, TextOrSecret>,
    /// The integration key, for [`WebhookFormat::Pagerduty`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub routing_key: Option<TextOrSecret>,
    /// The URL of a proxy. If `None`, the daemon's environment decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<TextOrSecret>,
}

impl WebhookSpec {
    /// The settings that [`Channel::Webhook`] stands for.
    pub fn from_url(url: &str) -> Self {
        let (url, format) = (TextOrSecret::Text(url.to_owned()), WebhookFormat::Event);
        Self { url, format, headers: BTreeMap::new(), routing_key: None, proxy: None }
    }

    /// Whether `url` is acceptable as the URL of a webhook or a proxy.
    pub fn is_valid_url(url: &str) -> bool {
        let is_plain = |c: char| c.is_ascii_graphic() && !"\"\\<>".contains(c);
        let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
        rest.is_some_and(|rest| !rest.is_empty() && rest.chars().all(is_plain))
    }

    /// Whether `value` is acceptable as the value of a header or as a routing key.
    pub fn is_valid_header_value(value: &str) -> bool {
        !value.trim().is_empty() && !value.contains(char::is_control)
    }
}

/// The format of a webhook's request body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WebhookFormat {
    /// One JSON document for each event. All other formats report incidents.
    Event,
    /// Version 2 of the API of the Prometheus Alertmanager.
    Alertmanager,
    /// A Slack incoming webhook.
    Slack,
    /// A Microsoft Teams workflow that accepts an Adaptive Card.
    Teams,
    /// Version 2 of the PagerDuty Events API.
    Pagerduty,
}

impl WebhookFormat {
    /// All formats.
    pub const ALL: [Self; 5] = [Self::Event, Self::Alertmanager, Self::Slack, Self::Teams, Self::Pagerduty];

    /// The keyword in the cluster configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Event => "event",
            Self::Alertmanager => "alertmanager",
            Self::Slack => "slack",
            Self::Teams => "teams",
            Self::Pagerduty => "pagerduty",
        }
    }
}

/// A `[[check]]`: a test that runs on the nodes. Its result becomes a node attribute that rules can test.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckSpec {
    /// The name of the check and of the attribute.
    pub name: HookName,
    /// A program and its arguments; empty for a built-in check.
    pub command: Vec<String>,
    /// The test that replaces the command. Since protocol 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub builtin: Option<BuiltinCheck>,
    /// The user that the command runs as; `None` is the daemon's user. Since protocol 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The nodes on which the check runs; empty means all nodes. Since protocol 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeName>,
    /// The delay between two runs, in milliseconds.
    pub interval_ms: u64,
    /// The timeout of one run, in milliseconds. A run that times out counts as failed.
    pub timeout_ms: u64,
    /// The number of consecutive failures after which the check is failed.
    pub fall: u32,
    /// The number of consecutive successes after which the check passes again.
    pub rise: u32,
}

impl CheckSpec {
    /// The value of the attribute while the check passes.
    pub const OK: &'static str = "ok";
    /// The value of the attribute while the check fails.
    pub const FAILED: &'static str = "failed";

    /// Whether the check runs on this node.
    pub fn runs_on(&self, node: &NodeName) -> bool {
        self.nodes.is_empty() || self.nodes.contains(node)
    }
}

/// A check that the daemon performs without running a program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BuiltinCheck {
    /// The network interface with this name is up and has a carrier.
    Interface(String),
    /// A process with this name is running.
    Process(String),
}

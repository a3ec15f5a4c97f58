//! Types for querying the events of all nodes.

use model::stored::EventRecord;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Filters for an event query.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventQuery {
    /// The earliest time: an RFC 3339 timestamp, or a duration before now such as `15m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Only events with this ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u32>,
    /// Only events from this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Only events about this group and its resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The minimum severity: `information`, `warning`, `error` or `critical`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<String>,
    /// The maximum number of events; the most recent are returned. The default is 1,000 and the limit is 10,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// Only events of the responding node whose `seq` is greater than this value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<u64>,
}

/// The matching events, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Events {
    /// The events.
    #[schema(value_type = Vec<Object>)]
    pub events: Vec<EventRecord>,
    /// The nodes that did not respond. Their events are missing.
    pub silent: Vec<UnresponsiveNode>,
}

/// A node that did not respond.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Silent)]
pub struct UnresponsiveNode {
    /// The node name.
    pub node: String,
    /// The cause of the failure.
    pub reason: String,
}

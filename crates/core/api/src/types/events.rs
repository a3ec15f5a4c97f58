//! Types for querying the events of all nodes.

use model::stored::EventRecord;
use model::{Revision, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Filters for an event query.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct EventQuery {
    /// The earliest time: an RFC 3339 timestamp, or a duration before now such as `15m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// The latest time, in the same form.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Only events whose message or symbolic name contains this text, ignoring case. At most 200 characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Only events about this node, regardless of the node that logged them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub about: Option<String>,
    /// Only events that precede this cursor, which is the field `older` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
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
    /// If older events match too, the value of `before` that returns them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub older: Option<String>,
}

/// Whether an event names a node in one of its fields, or is a local event of that node that has no other subject.
pub fn is_about_node(event: &EventRecord, node: &str) -> bool {
    const NODE_FIELDS: [&str; 8] = ["node", "nodes", "leader", "from", "to", "holder", "bound", "missing"];
    let names_node = |value: &serde_json::Value| match value {
        serde_json::Value::String(names) => names.split(", ").any(|name| name == node),
        serde_json::Value::Array(names) => names.iter().any(|name| name == node),
        _ => false,
    };
    let is_local = event.revision.is_none() && !event.fields.contains_key("node");
    (is_local && event.node.as_str() == node)
        || NODE_FIELDS.iter().filter_map(|field| event.fields.get(*field)).any(names_node)
}

/// Identifies an event about a change of the cluster database, which every node logs. Keys are ordered by time.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangeEventKey {
    /// The same on all nodes. It distinguishes the equal revisions of two clusters to which a node has belonged.
    time: Timestamp,
    revision: Revision,
    id: u32,
    text: String,
}

impl ChangeEventKey {
    /// Returns `None` for a local event.
    pub fn of(event: &EventRecord) -> Option<Self> {
        Some(Self { time: event.time, revision: event.revision?, id: event.id, text: event.text.clone() })
    }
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

#[cfg(test)]
crate::golden::formats!("events": EventQuery);

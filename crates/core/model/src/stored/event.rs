//! The stored and wire format of an event.

use crate::{NodeName, Revision, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// One numbered event in one node's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRecord {
    /// The sequence number in the node's log, starting at 1 and without gaps.
    pub seq: u64,
    /// The configured name of the node that logged the event, even if it was not a member yet.
    pub node: NodeName,
    /// The time on that node's clock or, for a database change, on the proposer's clock.
    pub time: Timestamp,
    /// The event id in the catalogue.
    pub id: u32,
    /// The symbolic name in the catalogue.
    pub name: String,
    /// `information`, `warning`, `error` or `critical`.
    pub level: String,
    /// The message.
    pub text: String,
    /// The typed fields of the event.
    pub fields: Map<String, Value>,
    /// The revision of the database change that the event reports. Every node logs such an event, so a merged view
    /// shows it only once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Revision>,
}

impl EventRecord {
    /// The group that the event concerns, if any.
    pub fn group(&self) -> Option<&str> {
        let field = |name| self.fields.get(name)?.as_str();
        let of_resource = || Some(field("resource")?.split_once('/')?.0);
        field("group").or_else(of_resource).or_else(|| field("what")?.strip_prefix("group "))
    }
}

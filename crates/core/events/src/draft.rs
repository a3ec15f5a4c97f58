//! An event that has been raised but not yet written to a log.

use crate::entry::Entry;
use crate::render;
use model::stored::EventRecord;
use model::{NodeName, Revision, Timestamp};
use serde::Serialize;
use serde_json::{Map, Value};

/// An event without a sequence number, node or timestamp.
///
/// Created from an event's struct with `From`. The conversion truncates the fields, because some of
/// them come from unauthenticated peers.
#[derive(Debug, Clone, PartialEq)]
pub struct Draft {
    /// The catalogue entry.
    pub entry: &'static Entry,
    /// The field values, by name.
    pub fields: Map<String, Value>,
    /// The revision of the cluster database change that the event reports, if any.
    pub revision: Option<Revision>,
}

impl Draft {
    /// Marks the event as the report of the cluster database change at `revision`.
    #[must_use]
    pub fn at_revision(mut self, revision: Revision) -> Self {
        self.revision = Some(revision);
        self
    }

    /// Renders the message as one line of bounded length, without control characters.
    pub fn text(&self) -> String {
        render::message(self.entry, &self.fields)
    }

    /// Converts the draft into the record that is stored and sent.
    pub fn into_record(self, seq: u64, node: NodeName, time: Timestamp) -> EventRecord {
        EventRecord {
            seq,
            node,
            time,
            id: self.entry.id,
            name: self.entry.name.to_owned(),
            level: self.entry.level.as_str().to_owned(),
            text: self.text(),
            fields: self.fields,
            revision: self.revision,
        }
    }
}

/// Serializes a field to JSON and truncates it. If serialization fails (it does for none of the current
/// field types), the error message becomes the value.
pub(crate) fn field<T: Serialize>(name: &str, value: &T) -> Value {
    let json = serde_json::to_value(value).unwrap_or_else(|error| Value::String(error.to_string()));
    match json {
        Value::String(text) if render::is_output_field(name) => Value::String(render::truncate_start(&text)),
        json => render::truncate_value(json),
    }
}

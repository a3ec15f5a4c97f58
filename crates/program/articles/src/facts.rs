//! Facts: the state of a cluster at one point in time, in the form that rules match against.
//!
//! All facts have the same structure: a node, a start time, a description, and named fields. A rule is therefore a
//! few lines of data, and one matcher evaluates all rules against all facts.

use model::Timestamp;
use serde::Deserialize;
use std::collections::BTreeMap;

/// All facts about a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Facts {
    /// The time at which the facts were collected.
    pub now: Option<Timestamp>,
    /// The facts. Events are in chronological order.
    pub all: Vec<Fact>,
}

/// One observation about the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fact {
    /// The kind of fact.
    pub kind: Kind,
    /// The node that the fact concerns, if any.
    pub node: Option<String>,
    /// When the condition began or the event occurred. `None` for a condition that predates the available history.
    pub since: Option<Timestamp>,
    /// A one-sentence description.
    pub text: String,
    /// The values of the fields in [`Kind::field_names`]. For an event, its fields and `id`.
    pub fields: BTreeMap<String, String>,
}

impl Fact {
    /// Creates a fact without a start time or fields.
    pub fn new(kind: Kind, node: Option<&str>, text: impl Into<String>) -> Self {
        let (node, text) = (node.map(str::to_owned), text.into());
        Self { kind, node, since: None, text, fields: BTreeMap::new() }
    }

    /// Adds a field.
    #[must_use]
    #[allow(clippy::needless_pass_by_value, reason = "callers pass literals and temporaries")]
    pub fn with_field(mut self, name: &str, value: impl ToString) -> Self {
        self.fields.insert(name.to_owned(), value.to_string());
        self
    }

    /// Sets the start time.
    #[must_use]
    pub fn with_since(mut self, since: Option<Timestamp>) -> Self {
        self.since = since;
        self
    }
}

/// The kind of a fact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// An event that happened within the last day.
    Event,
    /// An active alarm, as shown by `status`.
    Alarm,
    /// A component that differs from the baseline.
    Finding,
    /// An error that prevents a node from fully inspecting its components.
    Trouble,
    /// A process that still uses a file that was replaced.
    Stale,
    /// A resource that a node cannot run.
    NotReady,
    /// A member.
    Node,
    Group,
    Resource,
    /// The whole cluster, as seen by the queried node.
    Cluster,
    /// An address or socket that did not respond.
    Silence,
}

impl Kind {
    /// Every kind.
    pub const ALL: [Self; 11] = [
        Self::Event,
        Self::Alarm,
        Self::Finding,
        Self::Trouble,
        Self::Stale,
        Self::NotReady,
        Self::Node,
        Self::Group,
        Self::Resource,
        Self::Cluster,
        Self::Silence,
    ];

    /// The fields that a fact of this kind may have. An event also has the fields of its catalogue entry.
    pub fn field_names(self) -> &'static [&'static str] {
        match self {
            Self::Event => &["id"],
            Self::Alarm => &["event"],
            Self::Finding => &["class", "file"],
            Self::Trouble => &[],
            Self::Stale => &["resource", "file"],
            Self::NotReady => &["type", "resource", "degree"],
            Self::Node => &["node", "state", "version"],
            Self::Group => &["group", "state", "maintenance"],
            Self::Resource => &["resource", "type", "failed", "online", "group_state"],
            Self::Cluster => &["phase", "votes", "nodes", "witness"],
            Self::Silence => &["place", "cause"],
        }
    }
}

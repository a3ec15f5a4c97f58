//! Facts: the state of a cluster at one moment, in the words of rules.
//!
//! All facts have one form, whatever they tell of: which node, since when, a sentence, and some words with a value
//! each. So a rule is a few lines of data, and one piece of code holds all of them against all facts.

use model::Timestamp;
use serde::Deserialize;
use std::collections::BTreeMap;

/// Everything that is known.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Facts {
    /// The moment that the facts are of.
    pub now: Option<Timestamp>,
    /// What; of events, the earlier ones first.
    pub all: Vec<Fact>,
}

/// One thing that is known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fact {
    /// What kind of thing.
    pub kind: Kind,
    /// The node that it is about, where it is about one.
    pub node: Option<String>,
    /// Since when it is so, or when it happened. Of what lasts: nothing, if it began before anybody remembers.
    pub since: Option<Timestamp>,
    /// It in a sentence.
    pub text: String,
    /// Its particulars: the words of [`Kind::words`]; of an event its fields and `id`.
    pub words: BTreeMap<String, String>,
}

impl Fact {
    /// A fact without a time.
    #[must_use]
    pub fn new(kind: Kind, node: Option<&str>, text: impl Into<String>) -> Self {
        let (node, text) = (node.map(str::to_owned), text.into());
        Self { kind, node, since: None, text, words: BTreeMap::new() }
    }

    /// The same, with a particular.
    #[must_use]
    #[allow(clippy::needless_pass_by_value, reason = "facts are written with their values")]
    pub fn with(mut self, word: &str, value: impl ToString) -> Self {
        self.words.insert(word.to_owned(), value.to_string());
        self
    }

    /// The same, with its time.
    #[must_use]
    pub fn since(mut self, since: Option<Timestamp>) -> Self {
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
    /// An alarm: something that `status` says needs a person, now.
    Alarm,
    /// A component that differs from the baseline.
    Finding,
    /// Something that keeps a node from knowing more of its components.
    Trouble,
    /// A process that goes on with a file that was replaced.
    Stale,
    /// A resource that a node cannot run.
    NotReady,
    /// A member.
    Node,
    /// A group.
    Group,
    /// A resource.
    Resource,
    /// The cluster as a whole, as the asked node sees it.
    Cluster,
    /// A place that was asked and did not answer.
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

    /// The words that such a fact may have. Of an event they are `id` and the fields that the catalogue names.
    #[must_use]
    pub fn words(self) -> &'static [&'static str] {
        match self {
            Self::Event => &["id"],
            Self::Alarm => &["event"],
            Self::Finding => &["class", "file"],
            Self::Trouble => &[],
            Self::Stale => &["resource", "file"],
            Self::NotReady => &["type", "resource", "degree"],
            Self::Node => &["state", "version"],
            Self::Group => &["group", "state", "maintenance"],
            Self::Resource => &["resource", "type", "failed", "group_state"],
            Self::Cluster => &["phase", "votes", "nodes", "witness"],
            Self::Silence => &["place", "cause"],
        }
    }
}

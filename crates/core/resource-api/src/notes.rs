//! Notes: the promotion scores, attributes and bans that agents set for the whole cluster.
//!
//! An agent sets a note with a cluster tool such as `crm_attribute`, and expects to read it later on any node. A
//! monitor has no persistent state, so the daemon owns the notes. The monitor reports each change
//! ([`FromMonitor::Note`](crate::FromMonitor)), and the daemon stores it and sends it to the monitor's successor and to
//! the monitors of other nodes ([`ToMonitor::Note`](crate::ToMonitor)). Each monitor caches the notes, so that agents
//! do not wait for the daemon.
//!
//! A cluster-wide attribute takes effect only once it is in the cluster database. Otherwise two nodes that each
//! considered themselves the primary would give their replicas conflicting values. A monitor therefore accepts such
//! attributes only from the daemon.
//!
//! The effect of a note on placement is left to the planner.

use crate::instance::ResourceId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A value set by an agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "about", rename_all = "kebab-case")]
pub enum Note {
    /// The promotion score of a resource on a node. An instance sets its own, and a primary sets those of its replicas.
    Score {
        /// Id of the resource.
        id: ResourceId,
        /// The node that the note is about.
        node: String,
        /// The score, from -1,000,000 (never promote) to 1,000,000; `None` deletes it.
        score: Option<i64>,
    },
    /// An attribute of a node.
    Attribute {
        /// The node that the note is about.
        node: String,
        /// The attribute name.
        name: String,
        /// The value; `None` deletes the attribute.
        value: Option<String>,
        /// Whether the attribute persists across restarts of the node.
        #[serde(default)]
        lasting: bool,
        /// Set if the change affects placement only after a delay. It is not stored with the value.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        dampening: Option<Dampening>,
    },
    /// An attribute of the whole cluster.
    ClusterAttribute {
        /// The attribute name.
        name: String,
        /// The value; `None` deletes the attribute.
        value: Option<String>,
    },
    /// Bans a resource from a node, because its agent found that it would cause harm there.
    Ban {
        /// Id of the resource.
        id: ResourceId,
        /// The node.
        node: String,
        /// `false` lifts the ban.
        on: bool,
    },
}

/// The delay of a change of a node attribute (`attrd_updater --delay`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dampening {
    /// How long placement keeps using `previous`.
    pub delay_ms: u64,
    /// The value before the change; `None` if the attribute was not set.
    pub previous: Option<String>,
}

impl Note {
    /// Whether a string in the note exceeds [`Notes::TEXT_MAX_BYTES`].
    pub fn is_too_long(&self) -> bool {
        let too_long = |text: &String| text.len() > Notes::TEXT_MAX_BYTES;
        match self {
            Self::Score { node, .. } | Self::Ban { node, .. } => too_long(node),
            Self::ClusterAttribute { name, value } => too_long(name) || value.as_ref().is_some_and(too_long),
            Self::Attribute { node, name, value, .. } => {
                too_long(node) || too_long(name) || value.as_ref().is_some_and(too_long)
            }
        }
    }

    /// Whether the note expires when its node restarts.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Score { .. } | Self::Attribute { lasting: false, .. })
    }

    /// Returns the note that deletes this one.
    #[must_use]
    pub fn into_deletion(self) -> Self {
        match self {
            Self::Score { id, node, .. } => Self::Score { id, node, score: None },
            Self::Attribute { node, name, lasting, .. } => {
                Self::Attribute { node, name, value: None, lasting, dampening: None }
            }
            Self::ClusterAttribute { name, .. } => Self::ClusterAttribute { name, value: None },
            Self::Ban { id, node, .. } => Self::Ban { id, node, on: false },
        }
    }

    /// The key of the note. A later note with the same key replaces it.
    pub fn key(&self) -> NoteKey {
        match self {
            Self::Score { id, node, .. } => NoteKey::Score(id.clone(), node.clone()),
            Self::Attribute { node, name, .. } => NoteKey::Attribute(node.clone(), name.clone()),
            Self::ClusterAttribute { name, .. } => NoteKey::ClusterAttribute(name.clone()),
            Self::Ban { id, node, .. } => NoteKey::Ban(id.clone(), node.clone()),
        }
    }

    /// The node that the note concerns; `None` for a cluster-wide attribute.
    pub fn node(&self) -> Option<&str> {
        match self {
            Self::Score { node, .. } | Self::Attribute { node, .. } | Self::Ban { node, .. } => Some(node),
            Self::ClusterAttribute { .. } => None,
        }
    }
}

/// The key that identifies a note.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum NoteKey {
    /// The score of a resource on a node.
    Score(ResourceId, String),
    /// A node attribute, by node and name.
    Attribute(String, String),
    /// A cluster-wide attribute, by name.
    ClusterAttribute(String),
    /// The ban of a resource from a node.
    Ban(ResourceId, String),
}

/// A set of notes with the latest value for each key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Notes {
    scores: BTreeMap<(ResourceId, String), i64>,
    /// The value and whether it is persistent, by node and name.
    attributes: BTreeMap<(String, String), (String, bool)>,
    /// The cluster-wide attributes.
    cluster: BTreeMap<String, String>,
    bans: BTreeSet<(ResourceId, String)>,
}

/// The limit on the number or size of notes has been exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the limit is {} notes of at most {} bytes each", Notes::MAX, Notes::TEXT_MAX_BYTES)]
pub struct NoteLimitError;

impl Notes {
    /// The maximum number of notes in the whole cluster. Only a faulty agent reaches it.
    pub const MAX: usize = 10_000;
    /// The maximum length of a string in a note. The longest value that a known agent sets is a list of hosts.
    pub const TEXT_MAX_BYTES: usize = 4 << 10;

    /// Applies a note, replacing any with the same key. Returns whether anything changed.
    ///
    /// # Errors
    /// [`NoteLimitError`] if a limit is exceeded. Nothing is changed in that case.
    pub fn apply(&mut self, note: Note) -> Result<bool, NoteLimitError> {
        let full = self.len() >= Self::MAX;
        match note {
            note if note.is_too_long() => Err(NoteLimitError),
            Note::Score { id, node, score } => replace(&mut self.scores, (id, node), score, full),
            Note::Attribute { node, name, value, lasting, .. } => {
                let value = value.map(|value| (value, lasting));
                replace(&mut self.attributes, (node, name), value, full)
            }
            Note::ClusterAttribute { name, value } => replace(&mut self.cluster, name, value, full),
            Note::Ban { id, node, on: false } => Ok(self.bans.remove(&(id, node))),
            Note::Ban { id, node, on: true } => match (id, node) {
                key if full && !self.bans.contains(&key) => Err(NoteLimitError),
                key => Ok(self.bans.insert(key)),
            },
        }
    }

    /// Deletes the scores and bans of a resource.
    pub fn remove_resource(&mut self, id: &ResourceId) {
        self.scores.retain(|(resource, _), _| resource != id);
        self.bans.retain(|(resource, _)| resource != id);
    }

    /// The promotion score of a resource on a node.
    pub fn score(&self, id: &ResourceId, node: &str) -> Option<i64> {
        self.scores.get(&(id.clone(), node.to_owned())).copied()
    }

    /// The value of an attribute of a node.
    pub fn attribute(&self, node: &str, name: &str) -> Option<&str> {
        self.attributes.get(&(node.to_owned(), name.to_owned())).map(|(value, _)| value.as_str())
    }

    /// The value of an attribute of the whole cluster.
    pub fn cluster_attribute(&self, name: &str) -> Option<&str> {
        self.cluster.get(name).map(String::as_str)
    }

    /// The attributes of a node, sorted by name, each with its value and whether it is persistent.
    pub fn attributes_of<'a>(&'a self, node: &'a str) -> impl Iterator<Item = (&'a str, &'a str, bool)> {
        let of_node = self.attributes.iter().filter(move |((owner, _), _)| owner == node);
        of_node.map(|((_, name), (value, lasting))| (name.as_str(), value.as_str(), *lasting))
    }

    /// The cluster-wide attributes, sorted by name.
    pub fn cluster_attributes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.cluster.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// All notes, in the form needed to rebuild the set from scratch.
    pub fn iter(&self) -> impl Iterator<Item = Note> + '_ {
        let scores = self.scores.iter().map(|((id, node), score)| Note::Score {
            id: id.clone(),
            node: node.clone(),
            score: Some(*score),
        });
        let attributes = self.attributes.iter().map(|((node, name), (value, lasting))| Note::Attribute {
            node: node.clone(),
            name: name.clone(),
            value: Some(value.clone()),
            lasting: *lasting,
            dampening: None,
        });
        let cluster = self
            .cluster
            .iter()
            .map(|(name, value)| Note::ClusterAttribute { name: name.clone(), value: Some(value.clone()) });
        let bans =
            self.bans.iter().map(|(id, node)| Note::Ban { id: id.clone(), node: node.clone(), on: true });
        scores.chain(attributes).chain(cluster).chain(bans)
    }

    fn len(&self) -> usize {
        self.scores.len() + self.attributes.len() + self.cluster.len() + self.bans.len()
    }
}

fn replace<K: Ord, V: PartialEq>(
    map: &mut BTreeMap<K, V>,
    key: K,
    value: Option<V>,
    full: bool,
) -> Result<bool, NoteLimitError> {
    match value {
        None => Ok(map.remove(&key).is_some()),
        Some(_) if full && !map.contains_key(&key) => Err(NoteLimitError),
        Some(value) => {
            let changed = map.get(&key) != Some(&value);
            map.insert(key, value);
            Ok(changed)
        }
    }
}

#[cfg(test)]
crate::golden::formats!("notes": Note, Dampening);

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: &str) -> ResourceId {
        ResourceId { group: "g".parse().unwrap(), resource: name.parse().unwrap() }
    }

    fn score(name: &str, score: Option<i64>) -> Note {
        Note::Score { id: id(name), node: "n1".to_owned(), score }
    }

    fn attribute(name: &str, value: Option<&str>) -> Note {
        let (node, name, value) = ("n1".to_owned(), name.to_owned(), value.map(str::to_owned));
        Note::Attribute { node, name, value, lasting: true, dampening: None }
    }

    fn ban(on: bool) -> Note {
        Note::Ban { id: id("a"), node: "n2".to_owned(), on }
    }

    #[test]
    fn latest_note_wins_and_replay_rebuilds_set() {
        let mut notes = Notes::default();
        let of_cluster = |value: Option<&str>| Note::ClusterAttribute {
            name: "x".to_owned(),
            value: value.map(str::to_owned),
        };
        for note in [score("a", Some(5)), attribute("x", Some("1")), of_cluster(Some("2")), ban(true)] {
            assert_eq!(notes.apply(note.clone()), Ok(true));
            assert_eq!(notes.apply(note), Ok(false), "a repeated note changes nothing");
        }
        assert_eq!(notes.apply(score("a", Some(-7))), Ok(true));
        assert_eq!((notes.score(&id("a"), "n1"), notes.score(&id("a"), "n2")), (Some(-7), None));
        assert_eq!((notes.attribute("n1", "x"), notes.attribute("n2", "x")), (Some("1"), None));
        assert_eq!(notes.cluster_attribute("x"), Some("2"));
        let mut other = Notes::default();
        assert!(notes.iter().all(|note| other.apply(note) == Ok(true)));
        assert_eq!(other, notes);
        for deletion in [score("a", None), attribute("x", None), of_cluster(None), ban(false)] {
            assert_eq!(other.apply(deletion.clone()), Ok(true));
            assert_eq!(other.apply(deletion), Ok(false));
        }
        assert_eq!(other, Notes::default());
        notes.remove_resource(&id("a"));
        assert_eq!(notes.iter().collect::<Vec<_>>(), [attribute("x", Some("1")), of_cluster(Some("2"))]);
    }

    #[test]
    fn note_count_and_size_are_limited() {
        let mut notes = Notes::default();
        for number in 0..Notes::MAX {
            assert_eq!(notes.apply(attribute(&number.to_string(), Some("1"))), Ok(true));
        }
        assert_eq!(notes.apply(attribute("more", Some("1"))), Err(NoteLimitError));
        assert_eq!(notes.apply(score("a", Some(1))), Err(NoteLimitError));
        assert_eq!(notes.apply(ban(true)), Err(NoteLimitError));
        assert_eq!(notes.apply(attribute("7", Some("2"))), Ok(true));
        let long = "x".repeat(Notes::TEXT_MAX_BYTES + 1);
        assert_eq!(notes.apply(attribute("7", Some(&long))), Err(NoteLimitError));
        assert_eq!(notes.apply(Note::Score { id: id("a"), node: long, score: None }), Err(NoteLimitError));
        assert_eq!(notes.attribute("n1", "7"), Some("2"));
    }
}

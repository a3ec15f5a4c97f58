//! The differences between two cluster configurations.
//!
//! Objects are matched by name. To show renames, compare with the old configuration under the new names, and add them
//! with [`Diff::with_renames`]. Objects that the new file omits are removed, and the diff states this.

mod compare;
mod interruptions;
mod text;

pub use compare::diff;
pub use interruptions::interruptions;

use model::desired::{ClusterSpec, GroupSpec};
use model::{GroupName, NodeName, ResourceName, TypeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// All changes between two configurations.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diff {
    /// The changes in this order: cluster, nodes, types, groups with their resources.
    pub changes: Vec<Change>,
    /// Whether the text differs at all, even if only in comments or formatting.
    pub text_differs: bool,
}

/// A change to one object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The affected object.
    pub item: Item,
    /// Whether the object was added, removed or changed.
    pub kind: ChangeKind,
    /// All keys of an added object, the differing keys of a changed object, and none for a removed object.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<KeyChange>,
}

/// The kind of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeKind {
    /// The object is new.
    Added,
    /// Some keys of the object differ.
    Changed,
    /// The new file omits the object.
    Removed,
    /// The object has a new name. Its only key is `name`.
    Renamed,
}

/// An object in the configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Item {
    /// The cluster as a whole.
    Cluster,
    /// The settings of a node.
    Node(NodeName),
    /// A plug-in type.
    Type(TypeName),
    Group(GroupName),
    /// A resource of a group.
    Resource(GroupName, ResourceName),
}

/// A key with its values in the file's notation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    pub key: String,
    /// The old value; absent if the key was not set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old: Option<String>,
    /// The new value; absent if the key is no longer set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new: Option<String>,
}

impl Diff {
    /// Lists the renames before all other changes.
    #[must_use]
    pub fn with_renames(mut self, renames: &continuity::Renames) -> Self {
        let renamed = |item, old: &str, new: &str| {
            let (key, old, new) = ("name".to_owned(), Some(old.to_owned()), Some(new.to_owned()));
            Change { item, kind: ChangeKind::Renamed, keys: vec![KeyChange { key, old, new }] }
        };
        let groups = renames
            .renamed_groups()
            .map(|(old, new)| renamed(Item::Group(new.clone()), old.as_str(), new.as_str()));
        let resources = renames.renamed_resources().map(|(group, old, new)| {
            renamed(Item::Resource(group.clone(), new.clone()), old.as_str(), new.as_str())
        });
        self.changes.splice(..0, groups.chain(resources));
        self
    }

    /// Returns whether nothing would change, not even a comment.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty() && !self.text_differs
    }
}

/// Indexes the groups for lookups of names that may be absent, for which [`ClusterSpec::group`] searches all groups.
pub(crate) fn groups_by_name(spec: &ClusterSpec) -> BTreeMap<&GroupName, &GroupSpec> {
    spec.groups.iter().map(|group| (&group.name, group)).collect()
}

#[cfg(test)]
crate::golden::formats!("diff": Diff, Change, ChangeKind, Item, KeyChange);

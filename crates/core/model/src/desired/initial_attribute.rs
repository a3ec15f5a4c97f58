//! Initial values of the attributes that agents store in the cluster database. Since protocol 3.

use super::ClusterSpec;
use crate::NodeName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// An entry of `initial_attributes`.
///
/// The value is stored once, by the configuration change that adds the entry. From then on the attribute belongs to the
/// agents: storing it again could mark an outdated replica as current.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitialAttribute {
    /// The node; `None` for a cluster attribute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// The attribute name.
    pub name: String,
    /// The initial value.
    pub value: String,
}

impl ClusterSpec {
    /// The initial attributes that `before` does not list, with any value.
    pub fn added_initial_attributes(&self, before: &Self) -> Vec<&InitialAttribute> {
        let known: BTreeSet<_> = before.initial_attributes.iter().map(|old| (&old.node, &old.name)).collect();
        self.initial_attributes.iter().filter(|new| !known.contains(&(&new.node, &new.name))).collect()
    }
}

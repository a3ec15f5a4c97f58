//! An index of groups by name, which avoids a linear search in configurations with thousands of groups.

use crate::GroupName;
use crate::desired::GroupSpec;
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// The positions of groups by name, built on first use. This is a cache and not part of the configuration: all values
/// compare equal, and a clone starts empty.
#[derive(Debug, Default)]
pub struct GroupNameIndex(OnceLock<BTreeMap<GroupName, usize>>);

impl GroupNameIndex {
    /// Looks up a group by name. Falls back to a linear search, because the list may have changed since it was indexed.
    pub(super) fn find<'a>(&self, groups: &'a [GroupSpec], name: &GroupName) -> Option<&'a GroupSpec> {
        let build_index =
            || groups.iter().enumerate().map(|(position, group)| (group.name.clone(), position)).collect();
        let position = self.0.get_or_init(build_index).get(name);
        let indexed = position.and_then(|position| groups.get(*position)).filter(|group| group.name == *name);
        indexed.or_else(|| groups.iter().find(|group| group.name == *name))
    }
}

impl Clone for GroupNameIndex {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for GroupNameIndex {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for GroupNameIndex {}

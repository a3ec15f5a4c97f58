//! The records that let groups and data outlast edits of the cluster configuration. All of it exists since protocol 4.
//! Crate `continuity` has the rules.

use super::{ClusterState, ReplicaRecord};
use crate::desired::ResourceSpec;
use crate::{GroupName, NodeId, ResourceName, Revision};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The runtime names that differ from the configured ones, by configured group name.
///
/// A group or resource keeps its first name as its runtime name. Runners, monitors and gates know only runtime names,
/// so a rename changes nothing on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RuntimeNames(pub BTreeMap<GroupName, RuntimeGroup>);

/// The runtime names of a group and its resources.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuntimeGroup {
    /// The runtime name of the group.
    pub name: GroupName,
    /// The runtime names that differ from the configured ones, by configured resource name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub resources: BTreeMap<ResourceName, ResourceName>,
}

impl RuntimeNames {
    /// Whether all runtime names equal the configured ones.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The runtime name of a group that is configured or has a record.
    pub fn runtime_group<'n>(&'n self, group: &'n GroupName) -> &'n GroupName {
        self.0.get(group).map_or(group, |runtime| &runtime.name)
    }

    /// The runtime name of a resource, given the names that the leader uses. The resource may have been removed.
    pub fn runtime_resource<'n>(&'n self, group: &GroupName, resource: &'n ResourceName) -> &'n ResourceName {
        let pairs = self.0.get(group).into_iter().flat_map(|runtime| &runtime.resources);
        permute(&pairs, resource)
    }

    /// The configured name of the group with this runtime name.
    pub fn configured_group<'n>(&'n self, group: &'n GroupName) -> &'n GroupName {
        permute(&self.0.iter().map(|(name, runtime)| (&runtime.name, name)), group)
    }

    /// The configured name of a resource, given the runtime names.
    pub fn configured_resource<'n>(
        &'n self,
        group: &GroupName,
        resource: &'n ResourceName,
    ) -> &'n ResourceName {
        let pairs = self.0.get(self.configured_group(group)).into_iter().flat_map(|group| &group.resources);
        permute(&pairs.map(|(name, runtime)| (runtime, name)), resource)
    }
}

/// Maps a name one-to-one: a name that `pairs` lists only as a target gets the name that was vacated for it. A removed
/// object that a node still reports is therefore never confused with the configured object of the same name.
fn permute<'n, N: Eq>(pairs: &(impl Iterator<Item = (&'n N, &'n N)> + Clone), name: &'n N) -> &'n N {
    let source_of = |name: &&'n N| pairs.clone().find(|(_, to)| to == name).map(|(from, _)| from);
    let vacated = || std::iter::successors(Some(name), source_of).take(pairs.clone().count() + 1).last();
    pairs.clone().find(|(from, _)| *from == name).map(|(_, to)| to).or_else(vacated).unwrap_or(name)
}

/// A data set that no configured resource uses. Its records apply again when one does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedData {
    /// The group that last used the data.
    pub group: GroupName,
    /// The resource that last used the data.
    pub spec: ResourceSpec,
    /// The node whose local disk holds the data.
    #[serde(rename = "home", default, skip_serializing_if = "Option::is_none")]
    pub data_node: Option<NodeId>,
    /// The record of the data's replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<ReplicaRecord>,
}

impl ClusterState {
    /// The revision from which the current configuration applies; 0 before protocol 4. A plan from an earlier revision
    /// may start a resource that now controls something else.
    pub fn configured_as_of(&self) -> Revision {
        let current = self.config_versions.last().filter(|_| self.supports_protocol(4));
        current.map_or(Revision(0), |version| version.revision)
    }

    /// All replica records, including those of data that no resource uses.
    pub fn replica_records_mut(&mut self) -> impl Iterator<Item = &mut ReplicaRecord> {
        let removed = std::sync::Arc::make_mut(&mut self.removed_data).iter_mut();
        self.replicas.values_mut().chain(removed.filter_map(|data| data.replicas.as_mut()))
    }
}

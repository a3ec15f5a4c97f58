//! The conditions under which a group with `live_migration` is migrated rather than stopped and started.

use super::{ClusterSpec, GroupSpec, ResourceSpec};

impl GroupSpec {
    /// The resource that is live-migrated when the group moves. It must be the only one, in a group that is not a clone.
    pub fn migratable_resource(&self) -> Option<&ResourceSpec> {
        match self.resources.as_slice() {
            [resource] if resource.policy.live_migration && self.policy.clones.is_none() => Some(resource),
            _ => None,
        }
    }

    /// A disk or volume of the group that only one node can write to at a time.
    fn single_node_storage(&self) -> Option<&ResourceSpec> {
        let is_single = self.policy.clones.is_none_or(|clones| clones.primaries == 1);
        let is_storage = |resource: &&ResourceSpec| resource.is_disk() || resource.kind.manages_drbd();
        self.resources.iter().find(is_storage).filter(|_| is_single)
    }
}

/// Storage that rules out the live migration of a group, because both nodes need it during the hand-over. Only direct
/// followers of the group and the transitive targets of its `runs_with` are considered.
pub fn storage_preventing_migration<'a>(
    groups: impl Iterator<Item = &'a GroupSpec> + Clone,
    group: &'a GroupSpec,
) -> Option<(&'a GroupSpec, &'a ResourceSpec)> {
    let runs_with = |follower: &GroupSpec, other: &GroupSpec| {
        follower.policy.runs_with.iter().any(|target| target.group == other.name)
    };
    let (mut colocated, mut next) = (vec![group], 0);
    while let Some(current) = colocated.get(next).copied() {
        for other in groups.clone().filter(|other| runs_with(current, other)) {
            if colocated.iter().all(|known| known.name != other.name) {
                colocated.push(other);
            }
        }
        next += 1;
    }
    let followers = groups.filter(|other| runs_with(other, group));
    colocated
        .into_iter()
        .skip(1)
        .chain(followers)
        .find_map(|other| Some((other, other.single_node_storage()?)))
}

impl ClusterSpec {
    /// Whether the configuration permits the live migration of a group.
    pub fn permits_migration(&self, group: &GroupSpec) -> bool {
        group.migratable_resource().is_some()
            && storage_preventing_migration(self.groups.iter(), group).is_none()
    }
}

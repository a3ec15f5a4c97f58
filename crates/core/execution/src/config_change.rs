//! The effect of a configuration change: which resources to validate before it, and whether it runs afterwards.
//!
//! * [`find_candidates`]: the resources that the change restarts.
//! * [`find_untried_services`]: the services that any of their possible owners can validate before their first start.
//! * [`affected_groups`]: the groups to wait for. `progress`: their state, and when it is final.
//! * [`follow_edit_in_view`]: the input for plans and forecasts about the change.

mod progress;
#[cfg(test)]
mod tests;
mod view;
pub mod volumes;

pub use progress::{Progress, ProgressQuery, ProgressTracker, Stage};
pub use view::{describe_moves_to_data, describe_outages, follow_edit_in_view};

use crate::runner::{is_self_contained, provides_storage};
use model::desired::{ClusterSpec, GroupSpec, ResourceSpec};
use model::{GroupName, ResourceName};
use resource_api::ResourceId;
use std::collections::{BTreeMap, BTreeSet};

/// A resource that a change restarts with another type or other parameters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub id: ResourceId,
    /// The new configuration.
    pub spec: ResourceSpec,
    /// Whether a failed validation proves that the start would fail. It does not if the change also adds or changes
    /// something that the resource may need, such as the disk that contains its files.
    pub is_conclusive: bool,
}

fn find_resource<'s>(group: Option<&'s GroupSpec>, name: &ResourceName) -> Option<&'s ResourceSpec> {
    group?.resources.iter().find(|resource| resource.name == *name)
}

/// Returns `groups` together with all groups that depend on them, directly or transitively.
fn with_dependents(spec: &ClusterSpec, mut groups: BTreeSet<GroupName>) -> BTreeSet<GroupName> {
    let mut dependents: BTreeMap<&GroupName, Vec<&GroupName>> = BTreeMap::new();
    for group in &spec.groups {
        group
            .policy
            .prerequisites()
            .for_each(|needed| dependents.entry(needed).or_default().push(&group.name));
    }
    let mut pending: Vec<GroupName> = groups.iter().cloned().collect();
    while let Some(name) = pending.pop() {
        let found = dependents.get(&name).into_iter().flatten().map(|name| (*name).clone());
        pending.extend(found.filter(|name| groups.insert(name.clone())));
    }
    groups
}

/// The managed resources that the change restarts, except those whose plug-in is not loaded until it is applied.
pub fn find_candidates(before: &ClusterSpec, after: &ClusterSpec) -> Vec<Candidate> {
    // Validation does not depend on addresses, because it must also succeed on a node that does not have them.
    let is_new_prerequisite = |group: &GroupName, new: &ResourceSpec| {
        !new.is_address()
            && find_resource(before.group(group), &new.name).is_none_or(|old| !old.runs_like(new))
    };
    let mut candidates = Vec::new();
    for group in after.groups.iter().filter(|group| before.group(&group.name) != Some(*group)) {
        let other_groups = group.policy.prerequisites().filter_map(|name| after.group(name));
        let is_other_group_changed = other_groups
            .into_iter()
            .any(|other| other.resources.iter().any(|new| is_new_prerequisite(&other.name, new)));
        for new in &group.resources {
            let is_changed =
                find_resource(before.group(&group.name), &new.name).is_some_and(|old| !old.runs_like(new));
            if !is_changed || new.policy.unmanaged || before.library(&new.kind) != after.library(&new.kind) {
                continue;
            }
            let is_conclusive = !is_other_group_changed
                && !all_dependencies(group, new)
                    .iter()
                    .any(|needed| is_new_prerequisite(&group.name, needed));
            let id = ResourceId { group: group.name.clone(), resource: new.name.clone() };
            candidates.push(Candidate { id, spec: new.clone(), is_conclusive });
        }
    }
    candidates
}

/// The required services and containers that the change adds or restarts, with a configuration whose validation is
/// conclusive on a node that does not run their group.
pub fn find_untried_services(before: &ClusterSpec, after: &ClusterSpec) -> Vec<(ResourceId, ResourceSpec)> {
    let has_storage = after.groups.iter().any(provides_storage);
    let mut untried = Vec::new();
    for group in after.groups.iter().filter(|it| !it.policy.unmanaged && before.group(&it.name) != Some(*it))
    {
        let is_untried = |new: &&ResourceSpec| {
            !(new.policy.unmanaged || new.policy.optional)
                && find_resource(before.group(&group.name), &new.name).is_none_or(|old| !old.runs_like(new))
        };
        for new in group.resources.iter().filter(is_untried) {
            let id = ResourceId { group: group.name.clone(), resource: new.name.clone() };
            match is_self_contained(group, has_storage) {
                true if new.kind.facts().is_service || new.is_container() => untried.push((id, new.clone())),
                false if new.is_container() => untried.push((id, without_volumes(new))),
                _ => {}
            }
        }
    }
    untried
}

/// A container whose validation does not depend on a mounted disk.
fn without_volumes(container: &ResourceSpec) -> ResourceSpec {
    let mut container = container.clone();
    container.parameters.remove("volumes");
    container.parameters.insert("stay_with_volumes".to_owned(), model::desired::Value::Flag(false));
    container
}

/// The resources of its group that `resource` depends on: explicitly or implicitly, directly or transitively.
fn all_dependencies<'g>(group: &'g GroupSpec, resource: &'g ResourceSpec) -> Vec<&'g ResourceSpec> {
    let (mut found, mut seen, mut pending) = (Vec::new(), BTreeSet::new(), vec![resource]);
    while let Some(current) = pending.pop() {
        let named = current.depends_on.iter().flat_map(|any| any.names());
        for name in named.chain(group.implied_order(current).required).filter(|name| seen.insert(*name)) {
            found.extend(find_resource(Some(group), name));
            pending.extend(find_resource(Some(group), name));
        }
    }
    found
}

/// The groups that the change adds, changes or removes, and those that depend on them. Each has the names of its added
/// and changed resources.
pub fn affected_groups(
    before: &ClusterSpec,
    after: &ClusterSpec,
) -> BTreeMap<GroupName, BTreeSet<ResourceName>> {
    let behaviour = |group: &GroupSpec| GroupSpec { description: None, ..group.clone() };
    let differs = |name: &&GroupName| before.group(name).map(behaviour) != after.group(name).map(behaviour);
    let names = before.groups.iter().chain(&after.groups).map(|group| &group.name);
    let with_resources = |name: GroupName| {
        let resources = after.group(&name).into_iter().flat_map(|group| &group.resources);
        let changed = resources.filter(|new| find_resource(before.group(&name), &new.name) != Some(*new));
        let changed = changed.map(|resource| resource.name.clone()).collect();
        (name, changed)
    };
    with_dependents(after, names.filter(differs).cloned().collect()).into_iter().map(with_resources).collect()
}

//! The dependencies between the resources of a group: the order of their stops, and what a check of one may need.

use super::local_resource::{LocalResource, PendingChange};
use super::resource_map::ResourceMap;
use model::desired::{Failback, GroupPolicy, GroupSpec, ResourceSpec};
use model::{GroupName, ResourceName};
use planner::State;
use std::collections::BTreeSet;

pub(super) fn is_virtual_ip(spec: &ResourceSpec) -> bool {
    spec.kind.facts().virtual_ip.is_some()
}

pub(super) fn set_implicit_dependencies(resources: &mut ResourceMap, spec: &GroupSpec) {
    set_dependencies_of(resources, spec, &spec.resources);
}

/// Derives the implicit dependencies of removed resources from the start notes, because their configuration is gone.
pub(super) fn set_orphan_dependencies(resources: &mut ResourceMap, name: GroupName) {
    let started = || resources.values().filter(|resource| resource.has_start_note());
    let removed = started().filter(|resource| resource.pending_change == PendingChange::Removal);
    let removed: Vec<ResourceSpec> = removed.map(|resource| resource.spec.clone()).collect();
    let started_group = GroupSpec {
        name,
        description: None,
        preferred_owners: Vec::new(),
        possible_owners: Vec::new(),
        anti_affinity: Vec::new(),
        failback: Failback::default(),
        policy: GroupPolicy::default(),
        resources: started().map(|resource| resource.spec.clone()).collect(),
    };
    set_dependencies_of(resources, &started_group, &removed);
}

fn set_dependencies_of(resources: &mut ResourceMap, group: &GroupSpec, items: &[ResourceSpec]) {
    let order = group.start_order();
    for item in items {
        if let Some(resource) = resources.get_mut(&item.name) {
            let implied = order.implied_order(item);
            resource.implicit_dependencies =
                implied.required.into_iter().chain(implied.ordered).cloned().collect();
        }
    }
}

/// Whether `resource` depends on `other`, explicitly or implicitly, and so must be stopped before it.
fn depends_on(resource: &LocalResource, other: &ResourceName) -> bool {
    resource.implicit_dependencies.contains(other) || declares_dependency(resource, other)
}

fn declares_dependency(resource: &LocalResource, other: &ResourceName) -> bool {
    resource.spec.depends_on.iter().any(|any| any.names().contains(other))
}

/// The resources that can be stopped now: they may be running, are not stopping, and have no running dependent.
///
/// A changed resource keeps its dependencies until it has stopped, so an edit can close a cycle. Once nothing else is left
/// to wait for, the members of a cycle are stopped in parallel.
pub(super) fn next_to_stop(resources: &ResourceMap) -> Vec<ResourceName> {
    let can_stop = |state: State| state.may_run() && !matches!(state, State::Stopping | State::StopFailed);
    let candidates =
        || resources.iter().filter(|(_, resource)| can_stop(resource.state())).map(|(name, _)| name);
    let next: Vec<ResourceName> =
        candidates().filter(|name| running_dependents(resources, name).next().is_none()).cloned().collect();
    if !next.is_empty() || resources.values().any(|resource| resource.state() == State::Stopping) {
        return next;
    }
    let is_needed_only_by_its_cycle = |name: &&ResourceName| {
        all_running_dependents(resources, name)
            .iter()
            .all(|other| all_running_dependents(resources, other).contains(name))
    };
    candidates().filter(is_needed_only_by_its_cycle).cloned().collect()
}

/// A resource that was removed from the configuration, and must stop before `name`. The members of a cycle do not wait for
/// each other.
pub(super) fn find_removed_dependent<'r>(
    resources: &'r ResourceMap,
    name: &'r ResourceName,
) -> Option<&'r ResourceName> {
    running_dependents(resources, name).find(|other| {
        let is_removed = resources.get(other).is_some_and(|it| it.pending_change == PendingChange::Removal);
        is_removed && !all_running_dependents(resources, other).contains(name)
    })
}

/// The resources that directly depend on `name`, and delay its stop.
fn running_dependents<'r>(
    resources: &'r ResourceMap,
    name: &'r ResourceName,
) -> impl Iterator<Item = &'r ResourceName> {
    let dependents = resources.iter().filter(move |(other, resource)| {
        *other != name
            && resource.state().may_run()
            && resource.state() != State::StopFailed
            && depends_on(resource, name)
    });
    dependents.map(|(other, _)| other)
}

/// The direct and indirect [`running_dependents`].
fn all_running_dependents<'r>(
    resources: &'r ResourceMap,
    name: &'r ResourceName,
) -> BTreeSet<&'r ResourceName> {
    let mut found = BTreeSet::new();
    let mut unvisited = vec![name];
    while let Some(needed) = unvisited.pop() {
        unvisited.extend(running_dependents(resources, needed).filter(|other| found.insert(*other)));
    }
    found
}

/// The order in which the resources are stopped. The resources of one inner list are stopped in parallel.
pub(super) fn stop_order(resources: &ResourceMap) -> Vec<Vec<ResourceName>> {
    let mut left: Vec<&ResourceName> = resources.keys().collect();
    let mut order = Vec::new();
    while !left.is_empty() {
        let needed = |name: &ResourceName| {
            let others = left.iter().filter(|other| **other != name);
            others.filter_map(|other| resources.get(other)).any(|other| depends_on(other, name))
        };
        let (first, rest): (Vec<_>, Vec<_>) = left.iter().partition(|name| !needed(name));
        // A dependency cycle, which the planner breaks at some point. Stop the remaining resources in parallel.
        let (first, rest) = if first.is_empty() { (rest, Vec::new()) } else { (first, rest) };
        order.push(first.into_iter().cloned().collect());
        left = rest;
    }
    order
}

/// The resources that this one may need: the rest of the group, except for its own direct and indirect dependents.
fn possible_dependencies<'a>(
    resources: &'a ResourceMap,
    name: &ResourceName,
) -> impl Iterator<Item = &'a LocalResource> + use<'a> {
    // An address needs no disk, no other address, and no resource that implicitly starts after it.
    let is_address = resources.get(name).is_some_and(|own| is_virtual_ip(&own.spec));
    let mut dependents = vec![name.clone()];
    let mut next = 0;
    while let Some(needed) = dependents.get(next).cloned() {
        let needing = resources.iter().filter(|(other, resource)| {
            !dependents.contains(other)
                && (declares_dependency(resource, &needed) || (is_address && depends_on(resource, &needed)))
        });
        let needing: Vec<ResourceName> = needing.map(|(other, _)| other.clone()).collect();
        dependents.extend(needing);
        next += 1;
    }
    // A load balancer probe needs only its port, and provides nothing that another resource could need.
    let is_probe = resources.get(name).is_some_and(|own| own.spec.is_load_balancer_probe());
    let is_unrelated = move |resource: &&LocalResource| {
        is_probe
            || resource.spec.is_load_balancer_probe()
            || (is_address && (is_virtual_ip(&resource.spec) || resource.spec.kind.facts().device.is_some()))
    };
    let others =
        resources.iter().filter(move |(other, _)| !dependents.contains(other)).map(|(_, resource)| resource);
    others.filter(move |resource| !is_unrelated(resource))
}

/// Whether all resources that this one may need are running, so that a check of it is conclusive.
pub(super) fn are_dependencies_running(resources: &ResourceMap, name: &ResourceName) -> bool {
    possible_dependencies(resources, name).all(|resource| resource.state().is_serving())
}

/// Whether the resource needs no other one of its group.
pub(super) fn is_independent(resources: &ResourceMap, name: &ResourceName) -> bool {
    possible_dependencies(resources, name).next().is_none()
}

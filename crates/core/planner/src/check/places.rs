//! Checks that the placement satisfies all hard constraints.

use super::{group_view, is_frozen, is_migrating, resource_state};
use crate::Migration;
use crate::plan::Plan;
use crate::view::{Degree, NodeAvailability, NodeView, View};
use model::desired::{ClusterSpec, Effect, GroupSpec, Rule, SeparationScope, WhenNoneReady};
use model::{GroupName, NodeName};
use std::collections::BTreeMap;

/// The nodes of each group, each with a flag that marks a primary.
type Placements<'a> = BTreeMap<&'a GroupName, Vec<(&'a NodeName, bool)>>;

pub(super) fn check_placement(spec: &ClusterSpec, view: &View, plan: &Plan, violations: &mut Vec<String>) {
    let places: Placements<'_> = plan
        .report
        .groups
        .iter()
        .map(|report| (&report.group, report.places.iter().map(|at| (&at.node, at.primary)).collect()))
        .collect();
    for group in &spec.groups {
        let Some(at) = places.get(&group.name) else {
            violations.push(format!("group {} is missing from the report", group.name));
            continue;
        };
        if let Some(Migration::InProgress { to, .. }) = &group_view(view, &group.name).migration {
            if at[..] != [(to, false)] {
                violations.push(format!("{} is not placed on {to}, the target of its migration", group.name));
            }
            continue;
        }
        if is_frozen(spec, view, group) {
            continue;
        }
        if view.is_wanted_offline(&group.name) && !at.is_empty() {
            violations.push(format!("{} is placed although an administrator set it offline", group.name));
        }
        check_instance_count(group, at, violations);
        for (node, _) in at {
            let Some(node) = view.nodes.iter().find(|member| member.name == **node) else {
                violations.push(format!("{} is placed on the unknown node {node}", group.name));
                continue;
            };
            check_eligibility(spec, view, group, node, violations);
            check_colocation(spec, view, group, node, &places, violations);
            violations.extend(check_read_source(view, group, &node.name, &places));
        }
    }
    check_capacity(spec, view, &places, violations);
}

fn check_instance_count(group: &GroupSpec, at: &[(&NodeName, bool)], violations: &mut Vec<String>) {
    let clones = group.policy.clones;
    let most = clones.map_or(1, |clones| clones.max.map_or(usize::MAX, |max| max as usize));
    let primaries = at.iter().filter(|(_, primary)| *primary).count();
    if at.len() > most {
        violations.push(format!("{} is placed on {} nodes, but its limit is {most}", group.name, at.len()));
    }
    if primaries > clones.map_or(0, |clones| clones.primaries as usize) {
        violations.push(format!("{} has too many primaries ({primaries})", group.name));
    }
    for (index, (node, _)) in at.iter().enumerate() {
        if at[..index].iter().any(|(other, _)| other == node) {
            violations.push(format!("{} is placed twice on {node}", group.name));
        }
    }
}

/// Checks that the node is eligible for the group, regardless of other groups.
fn check_eligibility(
    spec: &ClusterSpec,
    view: &View,
    group: &GroupSpec,
    node: &NodeView,
    violations: &mut Vec<String>,
) {
    let known = group_view(view, &group.name);
    if node.availability.is_available() && known.replication.demotion_obstacles.contains_key(&node.name) {
        return;
    }
    let here = known.instances.iter().any(|instance| {
        instance.node == node.name
            && (instance.owned || instance.resources.values().any(|state| state.may_run()))
    });
    let mut violation =
        |what: String| violations.push(format!("{} is placed on {}, which {what}", group.name, node.name));
    match node.availability {
        NodeAvailability::Up => {}
        NodeAvailability::Paused if here => {}
        NodeAvailability::Draining | NodeAvailability::Paused if has_pinned_group(view, node) => {}
        availability => violation(format!("is {availability:?}")),
    }
    if !group.possible_owners.is_empty() && !group.possible_owners.contains(&node.name) {
        violation("is not a possible owner".to_owned());
    }
    if known.data_on.as_ref().is_some_and(|data_node| *data_node != node.name)
        && known.move_target.as_ref() != Some(&node.name)
    {
        violation("does not have the group's data".to_owned());
    }
    for rule in &group.policy.rules {
        let matches = rule_matches(spec, view, node, rule);
        if !rule.primary
            && (rule.then == Effect::Never && matches == Some(true)
                || rule.then == Effect::Only && matches == Some(false))
        {
            violation("is excluded by a rule".to_owned());
        }
    }
    match worst_readiness_problem(view, group, node, false) {
        None | Some((Degree::Lowered | Degree::Doubtful, _)) => {}
        Some((Degree::NotReady, _))
            if spec.when_none_ready == WhenNoneReady::BestEffort && !has_ready_node(spec, view, group) => {}
        Some((_, what)) => violation(what),
    }
}

/// Whether a group on the node could not be migrated or demoted. It stays during a drain, and so do related groups.
fn has_pinned_group(view: &View, node: &NodeView) -> bool {
    view.groups.values().any(|known| {
        let is_here = known.instances.iter().any(|instance| instance.owned && instance.node == node.name);
        (is_here && matches!(known.migration, Some(Migration::Failed { .. })))
            || known.replication.demotion_obstacles.contains_key(&node.name)
    })
}

/// The most severe readiness problem for starting a group on a node. Resources that already run there, were just
/// added, or are optional (the group can run without them) count only with `as_if_nowhere`.
fn worst_readiness_problem(
    view: &View,
    group: &GroupSpec,
    node: &NodeView,
    as_if_nowhere: bool,
) -> Option<(Degree, String)> {
    let known = group_view(view, &group.name);
    let mut worst: Option<(Degree, String)> = None;
    for resource in &group.resources {
        let path = format!("{}/{}", group.name, resource.name);
        let runs = resource_state(&known, &node.name, &resource.name).is_serving();
        // An added or occupied resource may wait on the node where its group runs.
        let may_wait = known.added.get(&node.name).is_some_and(|added| added.contains(&resource.name))
            || (known.occupied.contains(&resource.name)
                && known.instances.iter().any(|it| it.node == node.name));
        if resource.policy.unmanaged || ((runs || may_wait || resource.policy.optional) && !as_if_nowhere) {
            continue;
        }
        for reason in &node.not_ready {
            let applies = match &reason.resource {
                Some(of) => *of == path,
                None => reason.kind == resource.kind,
            };
            if applies && worst.as_ref().is_none_or(|(degree, _)| reason.degree > *degree) {
                worst = Some((reason.degree, format!("is not ready for {}", resource.name)));
            }
        }
    }
    worst
}

/// Whether some node is certainly ready for a group: it is up, is a possible owner, is not excluded by a rule or by
/// readiness, and has no recorded failure of any group.
fn has_ready_node(spec: &ClusterSpec, view: &View, group: &GroupSpec) -> bool {
    let failed_at = |node: &NodeView| {
        view.groups.values().any(|group| group.failures.iter().any(|failure| failure.node == node.name))
    };
    let known = group_view(view, &group.name);
    view.nodes.iter().any(|node| {
        let possible = (group.possible_owners.is_empty() || group.possible_owners.contains(&node.name))
            && known.data_on.as_ref().is_none_or(|data_node| {
                *data_node == node.name || known.move_target.as_ref() == Some(&node.name)
            });
        let ruled_out = group.policy.rules.iter().any(|rule| {
            let matches = rule_matches(spec, view, node, rule);
            !rule.primary
                && (rule.then == Effect::Never && matches == Some(true)
                    || rule.then == Effect::Only && matches == Some(false))
        });
        let unready = worst_readiness_problem(view, group, node, true)
            .is_some_and(|(degree, _)| degree >= Degree::NotReady);
        node.availability == NodeAvailability::Up && possible && !ruled_out && !unready && !failed_at(node)
    })
}

/// Whether a rule matches a node; `None` if the rule's time window is not active.
fn rule_matches(spec: &ClusterSpec, view: &View, node: &NodeView, rule: &Rule) -> Option<bool> {
    let (when, now) = (&rule.when, &view.now);
    let hour = when.hours.is_none_or(|(first, until)| {
        let mut hour = first;
        while hour != until {
            if hour == now.hour {
                return true;
            }
            hour = (hour + 1) % 24;
        }
        false
    });
    let day = when.days.is_empty() || when.days.contains(&now.day);
    let date =
        when.from.is_none_or(|from| now.date >= from) && when.until.is_none_or(|until| now.date <= until);
    let node_spec = spec.nodes.iter().find(|configured| configured.name == node.name);
    let value = |key: &str| {
        let found = node
            .attributes
            .get(key)
            .or_else(|| node_spec.and_then(|configured| configured.attributes.get(key)));
        found.map(String::as_str)
    };
    (hour && day && date).then(|| rule.node.iter().all(|(key, condition)| condition.matches(value(key))))
}

/// Checks that a group with `reads_from` is placed with an instance of its database that may serve reads.
fn check_read_source(
    view: &View,
    group: &GroupSpec,
    node: &NodeName,
    places: &Placements<'_>,
) -> Option<String> {
    let (database, at) = places.get_key_value(group.policy.reads_from.as_ref()?)?;
    let obstacle = group_view(view, database).replication.read_obstacles.get(node).copied();
    let is_readable =
        obstacle != Some(crate::ReadObstacle::Unusable) && at.iter().any(|(other, _)| *other == node);
    (!is_readable).then(|| format!("{} is placed on {node} without {database} (reads_from)", group.name))
}

/// Checks the `runs_with`, `never_with` and failure domain constraints of a group on a node.
fn check_colocation(
    spec: &ClusterSpec,
    view: &View,
    group: &GroupSpec,
    node: &NodeView,
    places: &Placements<'_>,
    violations: &mut Vec<String>,
) {
    let domain = |name: &NodeName| {
        let node_spec = spec.nodes.iter().find(|configured| configured.name == *name);
        node_spec.and_then(|configured| configured.failure_domain.clone())
    };
    let same = |first: &NodeName, second: &NodeName, place: SeparationScope| {
        first == second
            || (place == SeparationScope::FailureDomain
                && domain(first).is_some()
                && domain(first) == domain(second))
    };
    for target in &group.policy.runs_with {
        let Some(at) = places.get(&target.group) else { continue };
        if !at.iter().any(|(other, primary)| **other == node.name && (*primary || !target.primary)) {
            violations
                .push(format!("{} is placed on {} without {target} (runs_with)", group.name, node.name));
        }
    }
    for target in &group.policy.never_with {
        let Some(at) = places.get(&target.group) else { continue };
        let is_other_frozen =
            |name: &GroupName| spec.group(name).is_some_and(|other| is_frozen(spec, view, other));
        if at.iter().any(|(other, primary)| {
            (*primary || !target.primary) && same(other, &node.name, group.policy.apart_by)
        }) && !is_other_frozen(&target.group)
        {
            violations.push(format!("{} is placed on {} with {target} (never_with)", group.name, node.name));
        }
    }
    let own = places.get(&group.name).map_or(&[][..], Vec::as_slice);
    if group.policy.clones.is_some() && group.policy.apart_by == SeparationScope::FailureDomain {
        let others = own.iter().filter(|(other, _)| **other != node.name);
        if others.into_iter().any(|(other, _)| same(other, &node.name, SeparationScope::FailureDomain)) {
            violations
                .push(format!("two instances of {} are in the failure domain of {}", group.name, node.name));
        }
    }
}

/// Checks that no node exceeds its capacity. Frozen and migrating groups alone may exceed it, but then no other group
/// may use it.
fn check_capacity(spec: &ClusterSpec, view: &View, places: &Placements<'_>, violations: &mut Vec<String>) {
    for node in &spec.nodes {
        for (measure, capacity) in &node.capacity {
            let users = spec.groups.iter().filter(|group| {
                places.get(&group.name).is_some_and(|at| at.iter().any(|(other, _)| **other == node.name))
            });
            let (mut used, mut has_managed_user) = (0_u128, false);
            for group in users {
                let amount = group.policy.uses.get(measure).copied().unwrap_or(0);
                used += u128::from(amount);
                has_managed_user |= amount > 0 && !is_frozen(spec, view, group) && !is_migrating(view, group);
            }
            if has_managed_user && used > u128::from(*capacity) {
                violations.push(format!("{} would use {used} {measure}, but has only {capacity}", node.name));
            }
        }
    }
}

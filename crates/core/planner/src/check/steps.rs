//! Checks that the steps are safe in every execution order that their dependencies allow.

use super::{group_view, is_frozen, is_migrating, is_on_available_node, resource_state};
use crate::plan::{Action, Plan, Step};
use crate::view::{GroupView, State, View};
use model::catalogue::Layer;
use model::desired::{AnyOf, ClusterSpec, GroupSpec, ResourceSpec};
use model::{GroupName, NodeName, ResourceName};
use std::collections::{BTreeMap, BTreeSet};

/// For each step, the transitive set of steps that precede it. The error names a step that is out of order.
fn earlier_steps(plan: &Plan) -> Result<Vec<BTreeSet<usize>>, String> {
    let mut earlier: Vec<BTreeSet<usize>> = Vec::new();
    for (index, step) in plan.steps.iter().enumerate() {
        if step.id != index || step.after.iter().any(|first| *first >= index) {
            return Err(format!("step {} is out of order", step.id));
        }
        let mut all: BTreeSet<usize> = step.after.iter().copied().collect();
        for first in &step.after {
            all.extend(&earlier[*first]);
        }
        earlier.push(all);
    }
    Ok(earlier)
}

/// The groups and steps that the checks look up for each step. A scan would take seconds with thousands of groups.
struct Index<'a> {
    groups: BTreeMap<&'a GroupName, &'a GroupSpec>,
    steps: BTreeMap<&'a GroupName, Vec<&'a Step>>,
    promotions: Vec<&'a Step>,
    /// The groups that declare a `never_with` constraint.
    separated: Vec<&'a GroupSpec>,
}

impl<'a> Index<'a> {
    fn new(spec: &'a ClusterSpec, plan: &'a Plan) -> Self {
        let mut steps: BTreeMap<&GroupName, Vec<&Step>> = BTreeMap::new();
        for step in &plan.steps {
            steps.entry(&step.group).or_default().push(step);
        }
        Self {
            // If two groups have the same name, the first one counts.
            groups: spec.groups.iter().rev().map(|group| (&group.name, group)).collect(),
            steps,
            promotions: plan.steps.iter().filter(|step| step.action == Action::Promote).collect(),
            separated: spec.groups.iter().filter(|group| !group.policy.never_with.is_empty()).collect(),
        }
    }
}

pub(super) fn check_steps(spec: &ClusterSpec, view: &View, plan: &Plan, violations: &mut Vec<String>) {
    let earlier = match earlier_steps(plan) {
        Ok(earlier) => earlier,
        Err(violation) => return violations.push(violation),
    };
    let index = Index::new(spec, plan);
    for step in &plan.steps {
        let Some(group) = index.groups.get(&step.group).copied() else {
            violations.push(format!("step {} refers to the unknown group {}", step.id, step.group));
            continue;
        };
        let before: Vec<&Step> = earlier[step.id].iter().map(|id| &plan.steps[*id]).collect();
        let mut violation = |what: &str| {
            let resource = step.resource.as_ref().map(ToString::to_string).unwrap_or_default();
            violations.push(format!(
                "step {} ({} {} {resource} on {}): {what}",
                step.id, step.action, step.group, step.node
            ));
        };
        if is_migrating(view, group) {
            if !matches!(step.action, Action::Migrate | Action::Release) {
                violation("the group is being migrated");
            }
            continue;
        }
        if is_frozen(spec, view, group) {
            violation("the group is frozen");
        }
        if !view.nodes.iter().any(|node| node.name == step.node && node.availability.is_available()) {
            violation("the node is unavailable");
        }
        if matches!(step.action, Action::Start | Action::Promote | Action::Migrate) {
            check_never_with(spec, &index.separated, view, step, &before, &mut violation);
        }
        match step.action {
            Action::Start => {
                check_start(view, group, step, &before, &index.steps[&step.group], &mut violation);
                check_started_after_promotion(spec, group, &before, &index.promotions, &mut violation);
            }
            Action::Stop => check_stop(view, group, step, &before, &mut violation),
            Action::Acquire => check_acquire(view, group, step, &before, &mut violation),
            Action::Promote => check_promote(view, group, step, &before, &mut violation),
            Action::Demote => check_demote(spec, step, &before, plan, &mut violation),
            Action::Migrate | Action::Release | Action::Probe => {}
        }
    }
}

/// Whether `group` is online only while `clone` has a primary.
fn requires_primary(group: &GroupSpec, clone: &GroupName) -> bool {
    let mut required = group.policy.start_after.iter().map(AnyOf::names);
    required.any(|targets| matches!(targets, [target] if target.primary && target.group == *clone))
}

/// Checks that a group that requires the only primary of a clone starts after its promotion.
fn check_started_after_promotion(
    spec: &ClusterSpec,
    group: &GroupSpec,
    before: &[&Step],
    promotions: &[&Step],
    violation: &mut impl FnMut(&str),
) {
    for promotion in promotions.iter().filter(|step| requires_primary(group, &step.group)) {
        let clones = spec.group(&promotion.group).and_then(|clone| clone.policy.clones);
        let is_only_primary = clones.is_some_and(|clones| clones.primaries == 1 && !clones.interleave);
        if is_only_primary && !before.iter().any(|earlier| earlier.id == promotion.id) {
            violation(&format!("{} may not be promoted yet", promotion.group));
        }
    }
}

/// Checks that the disks and services that require a primary are stopped before its demotion. Addresses may stay.
fn check_demote(
    spec: &ClusterSpec,
    step: &Step,
    before: &[&Step],
    plan: &Plan,
    violation: &mut impl FnMut(&str),
) {
    for group in spec.groups.iter().filter(|group| requires_primary(group, &step.group)) {
        for resource in group.resources.iter().filter(|resource| !resource.is_address()) {
            let stops =
                |other: &Step| step_matches(other, Action::Stop, group, &step.node, Some(&resource.name));
            if plan.steps.iter().any(stops) && !before.iter().any(|other| stops(other)) {
                violation(&format!("{}/{} may still be using the primary", group.name, resource.name));
            }
        }
    }
}

fn step_matches(
    step: &Step,
    action: Action,
    group: &GroupSpec,
    node: &NodeName,
    resource: Option<&ResourceName>,
) -> bool {
    step.action == action
        && step.group == group.name
        && step.node == *node
        && (resource.is_none() || step.resource.as_ref() == resource)
}

/// Whether the resource is certainly not running on the node after this step. That holds after a stop, and after a
/// probe of an unknown state: if the probe finds the resource running, the remaining steps are planned again.
fn ensures_stopped(
    step: &Step,
    group: &GroupSpec,
    node: &NodeName,
    resource: &ResourceName,
    state: State,
) -> bool {
    let is_probed = state == State::Unknown && step_matches(step, Action::Probe, group, node, Some(resource));
    is_probed || step_matches(step, Action::Stop, group, node, Some(resource))
}

/// Checks a start: dependencies are up, the node owns the group, and no other available node may run any part of it.
fn check_start(
    view: &View,
    group: &GroupSpec,
    step: &Step,
    before: &[&Step],
    group_steps: &[&Step],
    violation: &mut impl FnMut(&str),
) {
    let known = group_view(view, &group.name);
    let Some(resource) = group.resources.iter().find(|spec| Some(&spec.name) == step.resource.as_ref())
    else {
        return violation("the resource does not exist");
    };
    let stopped = |name: &ResourceName| {
        group_steps.iter().any(|other| step_matches(other, Action::Stop, group, &step.node, Some(name)))
    };
    for any in &resource.depends_on {
        let up = |name: &ResourceName| {
            before.iter().any(|earlier| step_matches(earlier, Action::Start, group, &step.node, Some(name)))
                || (resource_state(&known, &step.node, name).is_serving() && !stopped(name))
        };
        // Unmanaged resources and those with ignored failures count as up; an optional one may have been given up.
        let is_exempt = |name: &ResourceName| {
            let dependency = group.resources.iter().find(|dependency| dependency.name == *name);
            dependency.is_none_or(|dependency| {
                let ignored = dependency.policy.on_fail == model::desired::OnFail::Ignore;
                dependency.policy.optional || dependency.policy.unmanaged || ignored
            })
        };
        if !any.names().iter().any(|name| up(name) || is_exempt(name)) {
            violation(&format!("dependency {} is not running", AnyOf::to_string(any)));
        }
    }
    check_implied_disk_order(view, group, resource, step, before, group_steps, violation);
    let own = known.instances.iter().find(|instance| instance.node == step.node);
    let acquired =
        before.iter().any(|earlier| step_matches(earlier, Action::Acquire, group, &step.node, None));
    if !acquired && !own.is_some_and(|instance| instance.owned) {
        violation("the node does not own the group");
    }
    if group.policy.clones.is_none() {
        check_stopped_elsewhere(view, group, &known, step, before, violation);
    }
}

/// Checks that no other available node may still run a resource of the group.
fn check_stopped_elsewhere(
    view: &View,
    group: &GroupSpec,
    known: &GroupView,
    step: &Step,
    before: &[&Step],
    violation: &mut impl FnMut(&str),
) {
    let others = known.instances.iter().filter(|instance| instance.node != step.node);
    for instance in others.filter(|instance| is_on_available_node(view, instance)) {
        for (name, state) in instance.resources.iter().filter(|(_, state)| state.may_run()) {
            if !before.iter().any(|earlier| ensures_stopped(earlier, group, &instance.node, name, *state)) {
                violation(&format!("{name} may still be running on {} ({state:?})", instance.node));
            }
        }
    }
}

/// Checks the implied order: a service starts after the disks of its group, even without `depends_on`.
fn check_implied_disk_order(
    view: &View,
    group: &GroupSpec,
    resource: &ResourceSpec,
    step: &Step,
    before: &[&Step],
    group_steps: &[&Step],
    violation: &mut impl FnMut(&str),
) {
    let is_service = resource.kind.built_in().is_some_and(|entry| entry.facts.layer == Layer::Service);
    let has_implied_order =
        resource.depends_on.is_empty() && !resource.policy.unordered && !view.old_defaults;
    let is_plain_disk =
        |disk: &&ResourceSpec| disk.kind.facts().device.is_some() && disk.depends_on.is_empty();
    for disk in group.resources.iter().filter(|disk| is_service && has_implied_order && is_plain_disk(disk)) {
        let starts = |other: &Step| step_matches(other, Action::Start, group, &step.node, Some(&disk.name));
        if group_steps.iter().any(|other| starts(other)) && !before.iter().any(|other| starts(other)) {
            violation(&format!("the resource may start before disk {}", disk.name));
        }
    }
}

/// Checks that every `never_with` group has left before a group is started, promoted or migrated in.
fn check_never_with(
    spec: &ClusterSpec,
    separated: &[&GroupSpec],
    view: &View,
    step: &Step,
    before: &[&Step],
    violation: &mut impl FnMut(&str),
) {
    let domain = |name: &NodeName| {
        spec.nodes.iter().find(|node| node.name == *name).and_then(|node| node.failure_domain.as_ref())
    };
    let promoted = step.action == Action::Promote;
    let place = step.to.as_ref().unwrap_or(&step.node);
    for group in separated {
        for target in &group.policy.never_with {
            // Either group may declare the constraint. If it targets a primary, only that role counts.
            let other = match (group.name == step.group, target.group == step.group) {
                (true, false) if !promoted => &target.group,
                (false, true) if promoted == target.primary => &group.name,
                _ => continue,
            };
            let Some(other_spec) = spec.group(other).filter(|other| !is_frozen(spec, view, other)) else {
                continue;
            };
            let by_domain = group.policy.apart_by == model::desired::SeparationScope::FailureDomain;
            let same = |node: &NodeName| {
                node == place || (by_domain && domain(node).is_some() && domain(node) == domain(place))
            };
            let known = group_view(view, other);
            let nearby = known.instances.iter().filter(|instance| same(&instance.node));
            for instance in nearby.filter(|instance| is_on_available_node(view, instance)) {
                let node = &instance.node;
                let only_primary = target.primary && target.group == *other;
                let is_vacated = |resource: &ResourceName, state: State| {
                    let stops = |done: &&Step| {
                        ensures_stopped(done, other_spec, node, resource, state)
                            || step_matches(done, Action::Migrate, other_spec, node, Some(resource))
                    };
                    let demotes = |done: &&Step| step_matches(done, Action::Demote, other_spec, node, None);
                    before.iter().any(|done| stops(done) || (only_primary && demotes(done)))
                };
                let runs = instance.resources.iter().filter(|(_, state)| state.may_run());
                let conflicts = !only_primary || instance.primary;
                for (name, _) in runs.filter(|(name, state)| conflicts && !is_vacated(name, **state)) {
                    violation(&format!("{other}/{name} may still be running on {node} (never_with)"));
                }
            }
        }
    }
}

/// Checks that the dependents of a resource are stopped before it.
fn check_stop(
    view: &View,
    group: &GroupSpec,
    step: &Step,
    before: &[&Step],
    violation: &mut impl FnMut(&str),
) {
    let known = group_view(view, &group.name);
    let Some(name) = step.resource.as_ref() else { return violation("the step names no resource") };
    for dependent in &group.resources {
        let depends_on_resource =
            dependent.depends_on.iter().any(|any| any.names() == std::slice::from_ref(name));
        let current = resource_state(&known, &step.node, &dependent.name);
        if depends_on_resource
            && current.may_run()
            && !before.iter().any(|other| ensures_stopped(other, group, &step.node, &dependent.name, current))
        {
            violation(&format!("the dependent resource {} may still be running", dependent.name));
        }
    }
}

/// Checks that every other owner has released the group, or is unavailable and past its takeover time.
fn check_acquire(
    view: &View,
    group: &GroupSpec,
    step: &Step,
    before: &[&Step],
    violation: &mut impl FnMut(&str),
) {
    if group.policy.clones.is_some() {
        return;
    }
    for instance in &group_view(view, &group.name).instances {
        if instance.node == step.node || !instance.owned {
            continue;
        }
        let released =
            before.iter().any(|earlier| step_matches(earlier, Action::Release, group, &instance.node, None));
        let taken = !is_on_available_node(view, instance)
            && match instance.takeover {
                crate::view::Takeover::Now => true,
                crate::view::Takeover::At(at_ms) => {
                    at_ms <= view.now.unix_ms
                        || step.not_before_ms.is_some_and(|not_before| not_before >= at_ms)
                }
                crate::view::Takeover::Never(_) => false,
            };
        if !released && !taken {
            violation(&format!("{} still owns the group", instance.node));
        }
    }
}

/// Checks that a promotion does not exceed the configured number of primaries.
fn check_promote(
    view: &View,
    group: &GroupSpec,
    step: &Step,
    before: &[&Step],
    violation: &mut impl FnMut(&str),
) {
    let max = group.policy.clones.map_or(0, |clones| clones.primaries as usize);
    let known = group_view(view, &group.name);
    let remaining = known.instances.iter().filter(|instance| {
        let demoted =
            before.iter().any(|earlier| step_matches(earlier, Action::Demote, group, &instance.node, None));
        let gone = !is_on_available_node(view, instance)
            && !matches!(instance.takeover, crate::view::Takeover::Never(_));
        let is_any = instance.owned || instance.resources.values().any(|state| state.may_run());
        (instance.primary || instance.chosen) && is_any && instance.node != step.node && !demoted && !gone
    });
    if remaining.count() >= max {
        violation("the group already has its maximum number of primaries");
    }
}

//! Determines which resources keep running, and which must be restarted because they failed, changed, or depend on
//! something that is interrupted.

use super::draft::StepCause;
use super::migration_steps::find_migration;
use crate::ids::{GroupIx, IndexVec, NodeIx, ResourceIx};
use crate::placement::{ChosenNode, Placement, is_available};
use crate::problem::{Group, GroupTarget, Instance, Problem, is_acceptable};
use crate::view::State;
use model::catalogue::VolumeRole;
use model::desired::{MultipleActivePolicy, OnFail};

/// For each group: the instances that stay on their nodes, and which of their resources must be stopped.
pub(crate) struct Continuity {
    groups: IndexVec<GroupIx, Vec<RetainedInstance>>,
}

/// An instance that stays on its node.
pub(crate) struct RetainedInstance {
    pub(crate) node: NodeIx,
    /// For each resource: the cause of its stop, if it must be restarted. Empty if nothing is stopped.
    stop_causes: IndexVec<ResourceIx, Option<StepCause>>,
    /// The instance is a primary and remains one.
    primary: bool,
    /// The primary runs without an ownership, so it is promoted again after it has acquired one.
    is_promoted_again: bool,
    /// All resources are running, and none is stopped.
    pub(super) keeps_running: bool,
    /// No running resource is stopped, although others, such as a newly added one, may still have to start.
    is_uninterrupted: bool,
}

impl RetainedInstance {
    /// The cause for stopping a resource, if it is stopped.
    pub(super) fn stop_cause(&self, resource: ResourceIx) -> Option<StepCause> {
        self.stop_causes.get(resource).copied().flatten()
    }

    /// The cause for the first resource that is stopped.
    pub(super) fn first_stop_cause(&self) -> Option<StepCause> {
        self.stop_causes.values().find_map(|cause| *cause)
    }
}

impl Continuity {
    /// The instance of a group that stays on this node, if there is one.
    pub(crate) fn retained_on(&self, group: GroupIx, node: NodeIx) -> Option<&RetainedInstance> {
        self.groups[group].iter().find(|retained| retained.node == node)
    }

    /// A resource that must be stopped in an instance that stays on its node, with the node and the cause.
    pub(crate) fn first_interruption(&self, group: GroupIx) -> Option<(NodeIx, ResourceIx, StepCause)> {
        let stopped = self.groups[group].iter().flat_map(|retained| {
            retained.stop_causes.iter().filter_map(|(ix, cause)| Some((retained.node, ix, (*cause)?)))
        });
        // Report the root cause in preference to a dependent resource.
        let first = |(_, _, cause): &(NodeIx, ResourceIx, StepCause)| {
            matches!(cause, StepCause::ResourceDependency(_) | StepCause::NotRunning)
        };
        stopped.min_by_key(first)
    }

    /// Whether at least one of the alternative dependencies of the group's instance on `node` keeps running.
    pub(super) fn dependency_keeps_running(
        &self,
        problem: &Problem<'_>,
        group: GroupIx,
        any_of: &[GroupTarget],
        node: NodeIx,
    ) -> bool {
        let qualifies = |retained: &RetainedInstance| retained.keeps_running && !retained.is_promoted_again;
        self.has_enough_instances(problem, group, any_of, node, qualifies)
    }

    /// Whether at least one alternative has as many qualifying instances as the group's instance on `node` requires.
    fn has_enough_instances(
        &self,
        problem: &Problem<'_>,
        group: GroupIx,
        any_of: &[GroupTarget],
        node: NodeIx,
        qualifies: impl Fn(&RetainedInstance) -> bool,
    ) -> bool {
        any_of.iter().any(|target| {
            let is_local = is_interleaved(problem, group, *target);
            let counts = |retained: &&RetainedInstance| {
                qualifies(retained)
                    && (retained.primary || !target.primary)
                    && (!is_local || retained.node == node)
            };
            let min = problem.groups[target.group].clones.map_or(1, |clones| clones.min.max(1) as usize);
            let needed = if is_local || target.primary { 1 } else { min };
            self.groups[target.group].iter().filter(counts).count() >= needed
        })
    }
}

/// Whether each instance of a group depends only on the target's instance on the same node (`interleave`).
pub(super) fn is_interleaved(problem: &Problem<'_>, group: GroupIx, target: GroupTarget) -> bool {
    let interleaves = |ix: GroupIx| problem.groups[ix].clones.is_some_and(|clones| clones.interleave);
    problem.groups[group].is_clone() && interleaves(target.group)
}

/// Determines, in dependency order, which resources keep running. The `cold` groups are not live-migrated.
pub(super) fn compute_continuity(
    problem: &Problem<'_>,
    placement: &Placement,
    cold: &IndexVec<GroupIx, bool>,
) -> Continuity {
    let mut found = Continuity { groups: IndexVec::new(problem.groups.iter().map(|_| Vec::new()).collect()) };
    for ix in dependency_order(problem) {
        let group = &problem.groups[ix];
        if group.frozen.is_some() {
            found.groups[ix] =
                group.instances.iter().map(|instance| retain_frozen(group, instance)).collect();
            continue;
        }
        if let Some((_, node)) = find_migration(problem, placement, ix).filter(|_| !cold[ix]) {
            let stop_causes = IndexVec::new(Vec::new());
            found.groups[ix] = vec![RetainedInstance {
                node,
                stop_causes,
                primary: false,
                is_promoted_again: false,
                keeps_running: true,
                is_uninterrupted: true,
            }];
            continue;
        }
        let places = &placement.choices[ix].places;
        let retained = places.iter().filter_map(|place| {
            let instance = group.instance_on(place.node).filter(|instance| instance.is_present())?;
            Some(retain_instance(problem, &found, ix, instance, *place))
        });
        let retained = retained.collect();
        found.groups[ix] = retained;
    }
    found
}

/// Sorts groups after their `start_after` dependencies. A cycle, which a valid configuration cannot contain, is broken.
fn dependency_order(problem: &Problem<'_>) -> Vec<GroupIx> {
    let mut order = Vec::with_capacity(problem.groups.len());
    let mut visited = IndexVec::<GroupIx, u8>::filled(problem.groups.len(), 0);
    let mut stack = Vec::new();
    for root in problem.groups.indices() {
        stack.push((root, false));
        while let Some((ix, is_after)) = stack.pop() {
            if is_after {
                order.push(ix);
                continue;
            }
            if visited[ix] != 0 {
                continue;
            }
            visited[ix] = 1;
            stack.push((ix, true));
            stack.extend(problem.groups[ix].start_after.iter().flatten().map(|target| (target.group, false)));
        }
    }
    order
}

fn retain_frozen(group: &Group<'_>, instance: &Instance<'_>) -> RetainedInstance {
    RetainedInstance {
        node: instance.node,
        stop_causes: IndexVec::new(Vec::new()),
        primary: instance.view.primary,
        is_promoted_again: false,
        keeps_running: group.is_frozen_instance_serving(instance),
        is_uninterrupted: false,
    }
}

fn retain_instance(
    problem: &Problem<'_>,
    found: &Continuity,
    ix: GroupIx,
    instance: &Instance<'_>,
    place: ChosenNode,
) -> RetainedInstance {
    let group = &problem.groups[ix];
    let own_cause = |resource: ResourceIx, state: State| match state {
        State::Failed if group.resource(resource).policy.on_fail != OnFail::Ignore => Some(StepCause::Failed),
        State::Stopping => Some(StepCause::NotRunning),
        State::Changed => Some(StepCause::Changed),
        _ => None,
    };
    let instance_cause = instance_restart_cause(problem, found, ix, instance);
    // A service that kept running while its volume is mounted would write to the hidden local files.
    let unmounted = group.resources().find(|(resource, spec)| {
        instance.states[*resource] == State::Offline && spec.kind.facts().volume == Some(VolumeRole::Mount)
    });
    let cause = |(resource, state): (ResourceIx, &State)| {
        let volume = unmounted.filter(|_| !group.resource(resource).is_address());
        let shared = instance_cause.or(volume.map(|(volume, _)| StepCause::ResourceDependency(volume)));
        own_cause(resource, *state).or(shared.filter(|_| *state != State::Offline))
    };
    let mut stopped = IndexVec::new(Vec::new());
    if instance.states.iter().any(|entry| cause(entry).is_some()) {
        stopped = IndexVec::new(instance.states.iter().map(cause).collect());
        stop_dependents(group, instance, &mut stopped);
    }
    let is_well = |(resource, state): (ResourceIx, &State)| {
        is_acceptable(problem, group, resource, instance.node, *state)
    };
    RetainedInstance {
        node: instance.node,
        primary: instance.view.primary && place.primary,
        is_promoted_again: place.primary && !instance.view.owned,
        keeps_running: stopped.len() == 0 && instance.states.iter().all(is_well),
        is_uninterrupted: stopped.len() == 0
            && instance.view.owned
            && instance.states.values().any(|state| state.is_serving()),
        stop_causes: stopped,
    }
}

/// The cause for restarting the whole instance, if there is one.
fn instance_restart_cause(
    problem: &Problem<'_>,
    found: &Continuity,
    ix: GroupIx,
    instance: &Instance<'_>,
) -> Option<StepCause> {
    let group = &problem.groups[ix];
    if is_found_twice(problem, group) {
        return Some(StepCause::FoundTwice);
    }
    let is_available = |retained: &RetainedInstance| retained.keeps_running || retained.is_uninterrupted;
    let mut needed = group.start_after.iter().filter(|any_of| !any_of.is_empty());
    let broken =
        needed.find(|any_of| !found.has_enough_instances(problem, ix, any_of, instance.node, is_available));
    broken.and_then(|any_of| any_of.first()).map(|target| StepCause::GroupDependency(target.group))
}

/// Whether the group was found on several nodes, and its policy stops all of them.
///
/// Every node probes a new resource at the same time. So a resource of unknown state is no evidence, and neither is one
/// that runs nowhere and has only failed its probe or start.
fn is_found_twice(problem: &Problem<'_>, group: &Group<'_>) -> bool {
    if group.is_clone() || group.instances.len() < 2 {
        return false;
    }
    let is_found = |instance: &Instance<'_>, resource: ResourceIx| match instance.states[resource] {
        State::Offline | State::Unknown => false,
        State::Failed | State::Stopping => {
            group.instances.iter().any(|other| other.states[resource].is_serving())
        }
        State::Starting | State::Online | State::Changed | State::StopFailed => true,
    };
    let has_disk = |instance: &&Instance<'_>| {
        group.resources().any(|(ix, spec)| spec.is_disk() && is_found(instance, ix))
    };
    let stops_all = match group.spec.policy.found_twice {
        MultipleActivePolicy::ByResources => {
            group.old_defaults || group.instances.iter().filter(has_disk).count() > 1
        }
        other => other == MultipleActivePolicy::StopAll,
    };
    let runs = |instance: &&Instance<'_>| {
        let stays = |(ix, state): (ResourceIx, &State)| *state != State::Stopping && is_found(instance, ix);
        let is_up = |name| instance.view.resources.get(name).is_some_and(|state| state.is_serving());
        is_available(problem.nodes[instance.node].availability)
            && (instance.states.iter().any(stays) || instance.orphans.iter().any(|name| is_up(*name)))
    };
    stops_all && group.instances.iter().filter(runs).count() > 1
}

/// Propagates stops: a running resource is stopped too if a dependency is stopped and no alternative keeps running.
fn stop_dependents(
    group: &Group<'_>,
    instance: &Instance<'_>,
    stopped: &mut IndexVec<ResourceIx, Option<StepCause>>,
) {
    let needs = group.dependencies();
    let added = group.view.added.get(&instance.view.node);
    let has_never_run =
        |other: ResourceIx| added.is_some_and(|added| added.contains(&group.resource(other).name));
    let mut changed = true;
    while changed {
        changed = false;
        for (resource, needs) in needs.iter() {
            if stopped[resource].is_some() || instance.states[resource] == State::Offline {
                continue;
            }
            // A new resource that fails to start must not take a running group out of its load balancer.
            let is_probe = group.resource(resource).is_load_balancer_probe();
            let goes_on = |other: &ResourceIx| {
                (stopped[*other].is_none() && instance.states[*other] != State::Offline)
                    || (is_probe && has_never_run(*other))
            };
            let broken = needs.iter().find(|any_of| {
                !any_of.is_empty()
                    && !any_of.iter().any(goes_on)
                    && any_of.iter().any(|other| stopped[*other].is_some())
            });
            if let Some(other) =
                broken.and_then(|any_of| any_of.iter().find(|other| stopped[**other].is_some()))
            {
                stopped[resource] = Some(StepCause::ResourceDependency(*other));
                changed = true;
            }
        }
    }
}

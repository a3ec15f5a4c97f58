//! Verifies a plan with code that is independent of the planner.
//!
//! The checker shares no logic with the planner: it reads the configuration, the view and the plan by name, and
//! reports violations. It is deliberately simple. The planner's tests and the fuzzer call it, and in builds with debug
//! assertions the leader calls it for every plan, which covers the simulation and the end-to-end tests. Release builds
//! do not check their plans.

mod places;
mod simulate;
mod steps;

pub use simulate::simulate_plan;

use crate::plan::Plan;
use crate::view::{GroupView, InstanceView, State, View};
use model::GroupName;
use model::desired::{ClusterSpec, GroupSpec};
use std::borrow::Cow;

/// Returns one message for each violation in the plan.
pub fn check_plan(spec: &ClusterSpec, view: &View, plan: &Plan) -> Vec<String> {
    let mut violations = Vec::new();
    places::check_placement(spec, view, plan, &mut violations);
    steps::check_steps(spec, view, plan, &mut violations);
    violations
}

/// The view of a group, or an empty one if the view does not contain the group.
fn group_view<'v>(view: &'v View, group: &GroupName) -> Cow<'v, GroupView> {
    view.groups.get(group).map_or_else(Cow::default, Cow::Borrowed)
}

/// Whether a live migration of the group is in progress. No plan can stop it or change its target.
fn is_migrating(view: &View, group: &GroupSpec) -> bool {
    group_view(view, &group.name).is_migrating()
}

/// Whether the cluster must take no action on a group.
fn is_frozen(spec: &ClusterSpec, view: &View, group: &GroupSpec) -> bool {
    let known = group_view(view, &group.name);
    let stuck =
        known.instances.iter().filter(|instance| is_on_available_node(view, instance)).any(|instance| {
            let blocked = |resource: &model::desired::ResourceSpec| {
                let state = instance.resources.get(&resource.name).copied().unwrap_or(State::Offline);
                let blocks = resource.policy.on_fail == model::desired::OnFail::Block;
                let unmanaged = resource.policy.unmanaged && state.may_run();
                unmanaged || state == State::StopFailed || (state == State::Failed && blocks)
            };
            group.resources.iter().any(blocked)
        });
    // Found on several nodes: more than one available node runs a resource. Resources that are stopping do not count.
    let serves = |instance: &&InstanceView| {
        let runs = |resource: &model::desired::ResourceSpec| {
            resource_state(&known, &instance.node, &resource.name).is_serving()
        };
        is_on_available_node(view, instance) && group.resources.iter().any(runs)
    };
    let twice = group.policy.clones.is_none()
        && group.policy.found_twice == model::desired::MultipleActivePolicy::Block
        && known.instances.iter().filter(serves).count() > 1;
    let is_restoring = !view.unconfirmed_old_nodes.is_empty();
    spec.maintenance
        || known.maintenance
        || group.policy.unmanaged
        || stuck
        || twice
        || is_restoring
        || view.is_wanted_offline(&group.name) && has_held_primary(view, group)
}

/// Whether the group has a healthy primary that has refused its demotion.
fn has_held_primary(view: &View, group: &GroupSpec) -> bool {
    let known = group_view(view, &group.name);
    known.instances.iter().any(|instance| {
        let serves = |resource: &model::desired::ResourceSpec| {
            resource_state(&known, &instance.node, &resource.name).is_serving()
        };
        instance.primary
            && known.replication.demotion_obstacles.contains_key(&instance.node)
            && !known.replication.vetoes.contains_key(&instance.node)
            && is_on_available_node(view, instance)
            && group.resources.iter().all(serves)
    })
}

/// Whether the instance's node is available, so that it can execute steps.
fn is_on_available_node(view: &View, instance: &InstanceView) -> bool {
    use crate::view::NodeAvailability::{Down, Isolated, Joining};
    let node = view.nodes.iter().find(|node| node.name == instance.node);
    node.is_some_and(|node| !matches!(node.availability, Down | Isolated | Joining))
}

/// The state of a resource on a node; offline if the view does not list it.
fn resource_state(known: &GroupView, node: &model::NodeName, resource: &model::ResourceName) -> State {
    let instance = known.instances.iter().find(|instance| instance.node == *node);
    instance.and_then(|instance| instance.resources.get(resource)).copied().unwrap_or(State::Offline)
}

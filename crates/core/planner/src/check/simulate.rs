//! Computes the view that results from a plan if every step succeeds.

use crate::plan::{Action, Plan};
use crate::view::{InstanceView, State, Takeover, View};
use model::desired::ClusterSpec;
use model::{NodeName, ResourceName};
use std::collections::BTreeMap;

/// Simulates the execution of a plan: every step succeeds, leases expire, and nothing else happens.
pub fn simulate_plan(spec: &ClusterSpec, view: &View, plan: &Plan) -> View {
    let mut result = view.clone();
    for step in &plan.steps {
        let known = result.groups.entry(step.group.clone()).or_default();
        let is_clone = spec.group(&step.group).is_some_and(|group| group.policy.clones.is_some());
        if !known.instances.iter().any(|instance| instance.node == step.node) {
            known.instances.push(unowned_instance(step.node.clone(), BTreeMap::new()));
        }
        if step.action == Action::Acquire && !is_clone {
            // An unavailable previous owner has no release step; it loses its instance here.
            known.instances.retain(|instance| instance.node == step.node || !instance.owned);
        }
        let resource = step.resource.clone();
        let migrated = (step.action == Action::Migrate).then(|| step.to.clone()).flatten();
        if let (Some(to), Some(name)) = (migrated, resource.clone()) {
            let owned = known
                .migration
                .take()
                .is_some_and(|known| matches!(known, crate::Migration::InProgress { .. }));
            known.instances.retain(|instance| instance.node != to);
            known.instances.push(InstanceView {
                owned,
                ..unowned_instance(to, BTreeMap::from([(name, State::Online)]))
            });
        }
        let Some(instance) = known.instances.iter_mut().find(|instance| instance.node == step.node) else {
            continue;
        };
        match (step.action, resource) {
            (Action::Start, Some(name)) => drop(instance.resources.insert(name, State::Online)),
            (Action::Stop | Action::Migrate, Some(name)) => {
                instance.resources.insert(name, State::Offline);
            }
            (Action::Acquire, _) => instance.owned = true,
            (Action::Release, _) => instance.owned = false,
            (Action::Promote, _) => (instance.primary, instance.chosen) = (true, false),
            (Action::Demote, _) => (instance.primary, instance.chosen) = (false, false),
            (Action::Probe, Some(name)) => drop(instance.resources.insert(name, State::Offline)),
            _ => {}
        }
    }
    drop_unmet_move_requests(&mut result);
    result
}

/// A move request persists only while the group is on the requested node. An infeasible request is dropped, so that it
/// does not cause an unexpected move later.
fn drop_unmet_move_requests(view: &mut View) {
    for known in view.groups.values_mut() {
        let is_owner = |target: &NodeName| {
            known.instances.iter().any(|instance| instance.owned && instance.node == *target)
        };
        if !known.move_target.as_ref().is_some_and(is_owner) {
            known.move_target = None;
        }
    }
}

/// An instance that the node does not own yet.
fn unowned_instance(node: NodeName, resources: BTreeMap<ResourceName, State>) -> InstanceView {
    InstanceView {
        node,
        owned: false,
        takeover: Takeover::Now,
        primary: false,
        chosen: false,
        promotion: None,
        resources,
    }
}

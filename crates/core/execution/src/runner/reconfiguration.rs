//! Applies changes of the configuration to the groups on this node.
//!
//! A resource keeps the type and parameters of its start until it is stopped. All other settings apply immediately.

use super::calls::resource_id;
use super::local::{LocalGroup, LocalResource, Phase, SharedGroupSpec};
use super::newcomers::Newcomer;
use super::{Effect, Runner};
use crate::protection::is_gated;
use model::desired::{ClusterSpec, GroupSpec, ResourceSpec};
use model::{GroupName, ResourceName};
use planner::State;
use resource_api::Verb;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Runner {
    pub(super) fn apply_configuration(&mut self, spec: &Arc<ClusterSpec>) {
        let before = std::mem::replace(&mut self.spec, Arc::clone(spec));
        self.has_storage = spec.groups.iter().any(super::standby_services::provides_storage);
        self.watchdog_groups = None;
        self.indexes.ungated.clear();
        for group in SharedGroupSpec::all_of(spec) {
            match self.groups.get_mut(&group.name).filter(|local| local.has_spec(&group)) {
                // This releases the previous configuration.
                Some(local) => local.spec = Some(group),
                None => self.configure_group(&group, &before),
            }
        }
        let known: BTreeSet<&GroupName> = spec.groups.iter().map(|group| &group.name).collect();
        let removed: Vec<GroupName> =
            self.groups.keys().filter(|name| !known.contains(name)).cloned().collect();
        for name in removed {
            self.remove_group(&name);
        }
        let outdated = self.groups.values().filter(|local| local.has_pending_spec());
        self.outdated_groups = outdated.map(|local| local.name.clone()).collect();
        self.released_generations.retain(|name, _| known.contains(name) || self.held.contains_key(name));
    }

    /// Applies the configuration of a new or changed group. `before` is the previous cluster configuration.
    fn configure_group(&mut self, spec: &SharedGroupSpec, before: &ClusterSpec) {
        let gates = self.installed_gates(&spec.name);
        let local =
            self.groups.entry(spec.name.clone()).or_insert_with(|| LocalGroup::new(spec.name.clone()));
        local.spec = Some(spec.clone());
        local.is_stop_order_outdated = true;
        let mut unknown = Vec::new();
        for item in &spec.resources {
            self.indexes.add_resource(&spec.name, &item.kind);
            let needs_dirsync = super::mount_options::needs_dirsync(spec, item);
            match local.resources.get_mut(&item.name) {
                None => {
                    let mut resource =
                        Self::new_resource(&mut self.start_notes, &resource_id(&spec.name, &item.name), item);
                    resource.newcomer = local.runs_other_than(&item.name).then(Newcomer::default);
                    resource.is_added = resource.newcomer.is_some();
                    resource.is_moved = resource.is_added && was_configured(before, item);
                    resource.needs_dirsync = needs_dirsync;
                    self.effects.push(Effect::RegisterResource(resource.to_instance(&spec.name)));
                    local.resources.insert(item.name.clone(), resource);
                    unknown.push(item.name.clone());
                }
                Some(resource) => {
                    if std::mem::replace(&mut resource.needs_dirsync, needs_dirsync) != needs_dirsync {
                        // A mounted disk is not restarted for this. The option applies to its next mount.
                        self.effects.push(Effect::RegisterResource(resource.to_instance(&spec.name)));
                    }
                    resource.pending_spec = Some(Some(item.clone()));
                    if resource.awaits_start_retry() {
                        // The resource is not running. The leader will order a new start.
                        resource.state = State::Offline;
                    }
                    if apply_pending_spec(&spec.name, resource, &mut self.effects) {
                        resource.newcomer = resource.newcomer.take().map(|_| Newcomer::default());
                    }
                }
            }
        }
        set_implicit_dependencies(local, spec);
        mark_removed_resources(local, spec);
        self.drop_removed_resources(&spec.name);
        self.remove_unused_gates(&spec.name, gates);
        for name in unknown {
            self.call_monitor(&spec.name, &name, Verb::Probe);
        }
        self.mark_changed(&spec.name);
    }

    /// Stops a group that was removed from the configuration, without waiting for an order.
    pub(super) fn remove_group(&mut self, name: &GroupName) {
        let Some(local) = self.groups.get_mut(name) else { return };
        local.spec = None;
        for resource in local.resources.values_mut() {
            resource.pending_spec = Some(None);
        }
        if let Some(opened) = &mut local.opened {
            opened.phase = Phase::Closing;
            self.stop_and_close(name);
        } else {
            for resource in local.next_to_stop() {
                // Cannot fail: the resource exists.
                let _ = self.stop(name, &resource);
            }
        }
        self.drop_removed_resources_and_gates(name);
    }

    pub(super) fn drop_removed_resources_and_gates(&mut self, name: &GroupName) {
        let gates = self.installed_gates(name);
        self.drop_removed_resources(name);
        self.remove_unused_gates(name, gates);
    }

    /// Unregisters the resources that were removed from the configuration and have stopped.
    pub(super) fn drop_removed_resources(&mut self, name: &GroupName) {
        let Some(local) = self.groups.get_mut(name) else { return };
        let is_done = |resource: &LocalResource| {
            resource.pending_spec == Some(None) && resource.state == State::Offline && resource.call.is_none()
        };
        let done: Vec<ResourceName> = local
            .resources
            .iter()
            .filter(|(_, resource)| is_done(resource))
            .map(|(name, _)| name.clone())
            .collect();
        for removed in done {
            local.resources.remove(&removed);
            self.effects.push(Effect::UnregisterResource(resource_id(name, &removed)));
        }
        // The group's entry stays even if it is empty, so that an incremental report tells the leader of the removal.
    }
}

/// Whether any resource of `before` controls the same thing as `item`.
fn was_configured(before: &ClusterSpec, item: &ResourceSpec) -> bool {
    let mut resources = before.groups.iter().flat_map(|group| &group.resources);
    resources.any(|earlier| continuity::control_the_same(earlier, item))
}

fn mark_removed_resources(local: &mut LocalGroup, spec: &GroupSpec) {
    for (name, resource) in local.resources.iter_mut() {
        if spec.resources.iter().all(|item| item.name != *name) {
            resource.pending_spec = Some(None);
        }
    }
}

fn set_implicit_dependencies(local: &mut LocalGroup, spec: &GroupSpec) {
    let order = spec.start_order();
    for item in &spec.resources {
        if let Some(resource) = local.resources.get_mut(&item.name) {
            let implied = order.implied_order(item);
            resource.implicit_dependencies =
                implied.required.into_iter().chain(implied.ordered).cloned().collect();
        }
    }
}

/// Applies a resource's pending configuration if that needs no restart, or if the resource is not running. Otherwise
/// marks a running resource as changed. Returns whether the parameters registered with the monitor have changed.
pub(super) fn apply_pending_spec(
    group: &GroupName,
    resource: &mut LocalResource,
    effects: &mut Vec<Effect>,
) -> bool {
    let Some(Some(next)) = &resource.pending_spec else { return false };
    let is_unstarted = resource.state == State::Unknown && !resource.has_start_note;
    if next.runs_like(&resource.spec) || resource.state == State::Offline || is_unstarted {
        let before = resource.to_instance(group);
        let was_gated = is_gated(&resource.spec);
        resource.spec = next.clone();
        resource.keeps_gate |= was_gated && resource.state != State::Offline;
        if resource.has_start_note && !was_gated && is_gated(&resource.spec) {
            // The next incarnation must renew this gate, even if the configuration has dropped it by then.
            effects.push(Effect::SaveStartNote(
                resource_id(group, &resource.spec.name),
                resource.spec.clone().into(),
            ));
        }
        resource.pending_spec = None;
        if resource.state == State::Changed {
            resource.state = State::Online;
        }
        let after = resource.to_instance(group);
        if after != before {
            effects.push(Effect::RegisterResource(after));
            // Results for the previous parameters do not apply to the new ones.
            resource.clear_obstacle();
            resource.text.clear();
            resource.needs_start_probe = true;
            if resource.state == State::Offline {
                // Neither does the result of a check that is in progress.
                resource.call = None;
            }
            return true;
        }
    } else if resource.state == State::Online {
        resource.state = State::Changed;
    }
    false
}

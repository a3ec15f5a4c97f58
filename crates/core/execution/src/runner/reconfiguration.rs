//! Applies changes of the configuration to the groups on this node.
//!
//! A resource keeps the type and parameters of its start until it is stopped. All other settings apply immediately.

use super::admission::{AdmissionEvent, Provenance};
use super::dependencies::{next_to_stop, set_implicit_dependencies, set_orphan_dependencies};
use super::effects::Outbox;
use super::lifecycle::Transition;
use super::local_group::{LocalGroup, SharedGroupSpec};
use super::local_resource::{LocalResource, PendingChange, resource_id};
use super::mount_options::needs_dirsync;
use super::notes::{InheritedNotes, StartNote};
use super::{Effect, Runner, Target};
use model::desired::{ClusterSpec, GroupSpec, ResourceSpec};
use model::{GroupName, ResourceName};
use resource_api::{ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Runner {
    /// Loads the start notes and the established resources that previous incarnations saved since boot. Call it before
    /// any [`Runner::apply_revision`].
    pub fn load_saved_state(
        &mut self,
        notes: BTreeMap<ResourceId, StartNote>,
        established: BTreeMap<GroupName, BTreeSet<ResourceName>>,
    ) {
        notes.iter().for_each(|(id, note)| self.groups.index_resource(&id.group, &note.spec.kind));
        self.notes = InheritedNotes::new(notes, established);
    }

    pub(super) fn save_established(&mut self, group: &GroupName) {
        if let Some(local) = self.groups.get_mut(group) {
            local.save_established(&mut self.outbox);
        }
    }

    /// Probes the resources that have a start note but are no longer configured.
    pub(super) fn probe_orphans(&mut self) {
        let mut groups = BTreeSet::new();
        for (id, resource) in self.notes.take_orphans() {
            self.groups.index_resource(&id.group, &resource.spec.kind);
            self.outbox.push(Effect::RegisterResource(resource.to_instance(&id.group)));
            let local = self.groups.get_or_insert(&id.group);
            local.resources.insert(id.resource.clone(), resource);
            local.is_stop_order_outdated = true;
            self.groups.mark_outdated(&id.group);
            self.call_monitor(&id.group, &id.resource, Verb::Probe);
            self.groups.mark_changed(&id.group);
            groups.insert(id.group);
        }
        for group in groups {
            let local = self.groups.get_or_insert(&group);
            self.notes.hand_over_established(local);
            set_orphan_dependencies(&mut local.resources, group);
        }
    }

    /// `before` is the previous cluster configuration.
    pub(super) fn apply_configuration(&mut self, spec: &Arc<ClusterSpec>, before: &ClusterSpec) {
        self.watchdog.invalidate_groups();
        for group in SharedGroupSpec::all_of(spec) {
            match self.groups.get_mut(&group.name).filter(|local| local.has_spec(&group)) {
                // This releases the previous configuration.
                Some(local) => local.spec = Some(group),
                None => self.configure_group(&group, before),
            }
        }
        let known: BTreeSet<&GroupName> = spec.groups.iter().map(|group| &group.name).collect();
        let removed = self.groups.all().map(|local| &local.name).filter(|name| !known.contains(name));
        for name in removed.cloned().collect::<Vec<_>>() {
            self.remove_group(&name);
        }
        self.groups.index_configuration();
        self.ownerships.prune_releases(&known);
    }

    /// Applies the configuration of a new or changed group.
    fn configure_group(&mut self, spec: &SharedGroupSpec, before: &ClusterSpec) {
        let gates = self.holders().installed_gates(&spec.name);
        spec.resources.iter().for_each(|item| self.groups.index_resource(&spec.name, &item.kind));
        let local = self.groups.get_or_insert(&spec.name);
        local.spec = Some(spec.clone());
        self.notes.hand_over_established(local);
        local.is_stop_order_outdated = true;
        let mut unknown = Vec::new();
        for item in &spec.resources {
            if let Some(resource) = local.resources.get_mut(&item.name) {
                update_resource(resource, spec, item, &mut self.outbox);
                continue;
            }
            let mut resource = self.notes.create_resource(&resource_id(&spec.name, &item.name), item);
            if local.runs_other_than(&item.name) {
                resource.admission.apply(AdmissionEvent::Added(find_provenance(before, item)));
            }
            resource.needs_dirsync = needs_dirsync(spec, item);
            self.outbox.push(Effect::RegisterResource(resource.to_instance(&spec.name)));
            local.resources.insert(item.name.clone(), resource);
            unknown.push(&item.name);
        }
        set_implicit_dependencies(&mut local.resources, spec);
        mark_removed_resources(local, spec);
        local.drop_removed_resources(&mut self.outbox);
        local.save_established(&mut self.outbox);
        self.remove_unused_gates(&spec.name, gates);
        for name in unknown {
            self.call_monitor(&spec.name, name, Verb::Probe);
        }
        self.groups.mark_changed(&spec.name);
    }

    /// Stops a group that was removed from the configuration, without waiting for an order.
    pub(super) fn remove_group(&mut self, name: &GroupName) {
        let Some(local) = self.groups.get_mut(name) else { return };
        local.spec = None;
        for resource in local.resources.values_mut() {
            resource.pending_change = PendingChange::Removal;
        }
        if local.phase().is_closed() {
            for resource in next_to_stop(&local.resources) {
                self.stop(name, &resource);
            }
        } else {
            self.close_group(name);
        }
        self.drop_removed_resources_and_gates(name);
    }

    pub(super) fn drop_removed_resources_and_gates(&mut self, name: &GroupName) {
        let gates = self.holders().installed_gates(name);
        if let Some(local) = self.groups.get_mut(name) {
            local.drop_removed_resources(&mut self.outbox);
        }
        self.remove_unused_gates(name, gates);
    }

    /// Removes those of `gates` that neither their group nor a started resource uses any longer. Left in place, the gate
    /// of a removed address would close and block this node's traffic to the next user of the address.
    pub(super) fn remove_unused_gates(&mut self, group: &GroupName, gates: Vec<Target>) {
        let unused = self.holders().find_unused_gates(group, gates);
        if !unused.is_empty() {
            self.outbox.push(Effect::RemoveGates(unused));
        }
    }
}

/// Gives a known resource of `group` the configuration `item`.
fn update_resource(
    resource: &mut LocalResource,
    group: &GroupSpec,
    item: &ResourceSpec,
    outbox: &mut Outbox,
) {
    let needs_dirsync = needs_dirsync(group, item);
    if std::mem::replace(&mut resource.needs_dirsync, needs_dirsync) != needs_dirsync {
        // A mounted disk is not restarted for this. The option applies to its next mount.
        outbox.push(Effect::RegisterResource(resource.to_instance(&group.name)));
    }
    resource.pending_change = PendingChange::Replacement(item.clone().into());
    if resource.awaits_start_retry() {
        // The leader will order a new start.
        resource.lifecycle.apply(Transition::AbandonStart);
    }
    if resource.apply_pending_change(&group.name, outbox) {
        resource.admission.reset_backoff();
    }
}

/// An added resource comes from another group if a resource of `before` controls the same thing.
fn find_provenance(before: &ClusterSpec, item: &ResourceSpec) -> Provenance {
    let mut resources = before.groups.iter().flat_map(|group| &group.resources);
    match resources.any(|earlier| continuity::control_the_same(earlier, item)) {
        true => Provenance::OtherGroup,
        false => Provenance::New,
    }
}

fn mark_removed_resources(local: &mut LocalGroup, spec: &GroupSpec) {
    for (name, resource) in local.resources.iter_mut() {
        if spec.resources.iter().all(|item| item.name != *name) {
            resource.pending_change = PendingChange::Removal;
        }
    }
}

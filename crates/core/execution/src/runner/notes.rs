//! Start notes, which record the parameters with which resources were started.
//!
//! A resource is probed and stopped with the parameters of its start, even if the configuration has changed and the
//! daemon has restarted since. With the new parameters, a probe might miss the running resource, and another node would
//! start it too. So each start has a note until the resource is confirmed stopped.

use super::calls::resource_id;
use super::local::{LocalGroup, LocalResource};
use super::observations::ObservedRun;
use super::{Effect, Runner};
use crate::order::{InstanceReport, ResourceReport};
use crate::protection::is_gated;
use model::desired::ResourceSpec;
use model::{GroupName, ResourceName};
use planner::State;
use resource_api::{ResourceId, Verb};
use std::collections::BTreeMap;

impl Runner {
    /// Loads the notes that previous incarnations saved since boot. Call it before any [`Runner::apply_revision`].
    pub fn load_start_notes(&mut self, notes: BTreeMap<ResourceId, ResourceSpec>) {
        self.noted_groups = notes.keys().map(|id| id.group.clone()).collect();
        notes.iter().for_each(|(id, spec)| self.indexes.add_resource(&id.group, &spec.kind));
        self.start_notes = notes;
    }

    /// Creates the state of a configured resource. If its start note has other parameters, the noted ones stay in
    /// effect and the configured ones become pending.
    pub(super) fn new_resource(
        notes: &mut BTreeMap<ResourceId, ResourceSpec>,
        id: &ResourceId,
        spec: &ResourceSpec,
    ) -> LocalResource {
        let Some(noted) = notes.remove(id) else { return LocalResource::new(spec.clone()) };
        if noted.runs_like(spec) {
            return LocalResource {
                has_start_note: true,
                run: ObservedRun::from_previous_daemon(),
                keeps_gate: is_gated(&noted),
                ..LocalResource::new(spec.clone())
            };
        }
        LocalResource {
            has_start_note: true,
            run: ObservedRun::from_previous_daemon(),
            pending_spec: Some(Some(spec.clone())),
            ..LocalResource::new(noted)
        }
    }

    /// Adds the resources that have a start note but are not configured to a report. Until they are probed, they may be
    /// running, and a report without them would state that they have stopped.
    pub(super) fn report_unprobed_orphans(
        &self,
        groups: &mut BTreeMap<GroupName, InstanceReport>,
        is_full: bool,
    ) {
        for id in self.start_notes.keys() {
            if is_full || groups.contains_key(&id.group) {
                let unknown = ResourceReport { state: State::Unknown, text: String::new() };
                groups.entry(id.group.clone()).or_default().resources.insert(id.resource.clone(), unknown);
            }
        }
    }

    /// The other resources that control the same thing as `desired` of `group`, and may still run here with an earlier
    /// configuration.
    pub(super) fn former_holders<'r>(
        &'r self,
        group: &'r GroupName,
        desired: &'r ResourceSpec,
    ) -> impl Iterator<Item = (&'r GroupName, &'r ResourceSpec)> {
        let groups = self.outdated_groups.iter().filter_map(|other| self.groups.get(other));
        let known = groups.flat_map(|local| {
            let outdated =
                local.resources.values().filter(|it| it.pending_spec.is_some() && it.state.may_run());
            outdated.map(move |resource| (&local.name, &resource.spec))
        });
        let unprobed = self.start_notes.iter().map(|(id, spec)| (&id.group, spec));
        known.chain(unprobed).filter(move |(other, spec)| {
            (*other != group || spec.name != desired.name) && continuity::control_the_same(spec, desired)
        })
    }

    /// The first of the [former holders](Self::former_holders) of a resource.
    pub(super) fn former_holder(&self, group: &GroupName, name: &ResourceName) -> Option<ResourceId> {
        let desired = &self.groups.get(group)?.resources.get(name)?.spec;
        self.former_holders(group, desired).next().map(|(other, spec)| resource_id(other, &spec.name))
    }

    /// Probes the resources that have a start note but are no longer configured. Waits for the first lease, because the
    /// local database may be out of date until then.
    pub(super) fn probe_orphans(&mut self) {
        if self.inherited.is_none() {
            return;
        }
        for (id, spec) in std::mem::take(&mut self.start_notes) {
            self.indexes.add_resource(&id.group, &spec.kind);
            let local =
                self.groups.entry(id.group.clone()).or_insert_with(|| LocalGroup::new(id.group.clone()));
            let resource = LocalResource {
                has_start_note: true,
                run: ObservedRun::from_previous_daemon(),
                pending_spec: Some(None),
                ..LocalResource::new(spec)
            };
            self.effects.push(Effect::RegisterResource(resource.to_instance(&id.group)));
            local.resources.insert(id.resource.clone(), resource);
            local.is_stop_order_outdated = true;
            self.outdated_groups.insert(id.group.clone());
            self.call_monitor(&id.group, &id.resource, Verb::Probe);
        }
    }

    /// Saves the start note of a resource that is about to be started or was found running.
    pub(super) fn save_start_note(&mut self, group: &GroupName, name: &ResourceName) {
        let Ok(resource) = self.resource_mut(group, name) else { return };
        resource.has_start_note = true;
        let spec = resource.spec.clone();
        self.effects.push(Effect::SaveStartNote(resource_id(group, name), spec.into()));
    }

    /// Deletes the start note of a resource that is confirmed stopped.
    pub(super) fn delete_start_note(&mut self, group: &GroupName, name: &ResourceName) {
        let Ok(resource) = self.resource_mut(group, name) else { return };
        resource.run = ObservedRun::default();
        if std::mem::take(&mut resource.has_start_note) {
            self.effects.push(Effect::DeleteStartNote(resource_id(group, name)));
        }
    }
}

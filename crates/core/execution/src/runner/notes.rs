//! Start notes, which record the parameters with which resources were started.
//!
//! A resource is probed and stopped with the parameters of its start, even if the configuration has changed and the
//! daemon has restarted since. With the new parameters, a probe might miss the running resource, and another node would
//! start it too. So each start has a note until the resource is confirmed stopped.

use super::calls::id;
use super::local::{Local, Unit};
use super::{Effect, Runner};
use crate::protection::is_gated;
use model::desired::ResourceSpec;
use model::{GroupName, ResourceName};
use resource_api::{ResourceId, Verb};
use std::collections::BTreeMap;

impl Runner {
    /// Loads the notes that previous incarnations saved since boot. Call it before any [`Runner::apply_revision`].
    pub fn started_before(&mut self, notes: BTreeMap<ResourceId, ResourceSpec>) {
        self.notes = notes;
    }

    /// Creates the state of a configured resource. If its start note has other parameters, the noted ones stay in
    /// effect and the configured ones become pending.
    pub(super) fn new_unit(
        notes: &mut BTreeMap<ResourceId, ResourceSpec>,
        id: &ResourceId,
        spec: &ResourceSpec,
    ) -> Unit {
        let Some(noted) = notes.remove(id) else { return Unit::new(spec.clone()) };
        if noted.runs_like(spec) {
            return Unit { has_note: true, keeps_gate: is_gated(&noted), ..Unit::new(spec.clone()) };
        }
        Unit { has_note: true, next: Some(Some(spec.clone())), ..Unit::new(noted) }
    }

    /// Probes the resources that have a start note but are no longer configured. Waits for the first lease, because the
    /// local database may be out of date until then.
    pub(super) fn look_for_orphans(&mut self) {
        if self.inherited.is_none() {
            return;
        }
        for (id, spec) in std::mem::take(&mut self.notes) {
            let local =
                self.groups.entry(id.group.clone()).or_insert_with(|| Local::removed(id.group.clone()));
            let resource = Unit { has_note: true, next: Some(None), ..Unit::new(spec) };
            self.effects.push(Effect::Open(resource.instance(&id.group)));
            local.units.insert(id.resource.clone(), resource);
            local.is_stop_order_outdated = true;
            self.call(&id.group, &id.resource, Verb::Probe);
        }
    }

    /// Saves the start note of a resource that is about to be started or was found running.
    pub(super) fn note_start(&mut self, group: &GroupName, name: &ResourceName) {
        let Ok(resource) = self.unit(group, name) else { return };
        resource.has_note = true;
        let spec = resource.spec.clone();
        self.effects.push(Effect::NoteStart(id(group, name), spec));
    }

    /// Deletes the start note of a resource that is confirmed stopped.
    pub(super) fn note_end(&mut self, group: &GroupName, name: &ResourceName) {
        if self.unit(group, name).is_ok_and(|resource| std::mem::take(&mut resource.has_note)) {
            self.effects.push(Effect::NoteEnd(id(group, name)));
        }
    }
}

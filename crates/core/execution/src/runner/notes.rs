//! The parameters with which resources were started.
//!
//! A resource is probed and stopped with the parameters of its start, also if the file has others by now and the daemon
//! was started anew in between. With the new ones a probe might look past what runs, and somebody else would start it.
//! So each start is noted until the resource surely does not run any more.

use super::calls::id;
use super::local::{Local, Unit};
use super::{Effect, Runner};
use crate::protection::is_gated;
use model::desired::ResourceSpec;
use model::{GroupName, ResourceName};
use resource_api::{ResourceId, Verb};
use std::collections::BTreeMap;

impl Runner {
    /// What earlier lives of this daemon noted since the machine booted. Told before the first [`Runner::applied`].
    pub fn started_before(&mut self, notes: BTreeMap<ResourceId, ResourceSpec>) {
        self.notes = notes;
    }

    /// A resource of the file, as it was started if it was.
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

    /// What the file has no more is looked for once it is known what the cluster had when it was started.
    pub(super) fn look_for_orphans(&mut self) {
        if self.inherited.is_none() {
            return;
        }
        for (id, spec) in std::mem::take(&mut self.notes) {
            let local =
                self.groups.entry(id.group.clone()).or_insert_with(|| Local::removed(id.group.clone()));
            let unit = Unit { has_note: true, next: Some(None), ..Unit::new(spec) };
            self.effects.push(Effect::Open(unit.instance(&id.group)));
            local.units.insert(id.resource.clone(), unit);
            local.is_stop_order_outdated = true;
            self.call(&id.group, &id.resource, Verb::Probe);
        }
    }

    /// It is about to be started, or was found running.
    pub(super) fn note_start(&mut self, group: &GroupName, one: &ResourceName) {
        let Ok(unit) = self.unit(group, one) else { return };
        unit.has_note = true;
        let spec = unit.spec.clone();
        self.effects.push(Effect::NoteStart(id(group, one), spec));
    }

    /// It surely does not run.
    pub(super) fn note_end(&mut self, group: &GroupName, one: &ResourceName) {
        if self.unit(group, one).is_ok_and(|unit| std::mem::take(&mut unit.has_note)) {
            self.effects.push(Effect::NoteEnd(id(group, one)));
        }
    }
}

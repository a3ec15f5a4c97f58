//! Start notes, which record the parameters with which resources were started.
//!
//! A resource is probed and stopped with the parameters of its start, even if the configuration has changed and the
//! daemon has restarted since. With the new parameters, a probe might miss the running resource, and another node would
//! start it too. So each start has a note until the resource is confirmed stopped.

use super::local_resource::{LocalResource, PendingChange};
use super::observations::ObservedRun;
use crate::order::{InstanceReport, ResourceReport};
use crate::protection::is_gated;
use model::GroupName;
use model::desired::ResourceSpec;
use planner::State;
use resource_api::ResourceId;
use std::collections::{BTreeMap, BTreeSet};

/// The notes that previous incarnations of the daemon have saved since boot.
#[derive(Debug, Default)]
pub(super) struct InheritedNotes {
    /// The notes for which no local resource has been created yet.
    unmatched: BTreeMap<ResourceId, ResourceSpec>,
    /// The groups of all notes.
    groups: BTreeSet<GroupName>,
}

impl InheritedNotes {
    pub(super) fn new(notes: BTreeMap<ResourceId, ResourceSpec>) -> Self {
        Self { groups: notes.keys().map(|id| id.group.clone()).collect(), unmatched: notes }
    }

    pub(super) fn had_note(&self, group: &GroupName) -> bool {
        self.groups.contains(group)
    }

    pub(super) fn unmatched(&self) -> impl Iterator<Item = (&ResourceId, &ResourceSpec)> {
        self.unmatched.iter()
    }

    /// Creates the state of a configured resource. If its start note has other parameters, the noted ones stay in
    /// effect and the configured ones become pending.
    pub(super) fn create_resource(&mut self, id: &ResourceId, spec: &ResourceSpec) -> LocalResource {
        match self.unmatched.remove(id) {
            None => LocalResource::new(spec.clone()),
            Some(noted) if noted.runs_like(spec) => {
                LocalResource { keeps_gate: is_gated(&noted), ..inherit(spec.clone(), PendingChange::None) }
            }
            Some(noted) => inherit(noted, PendingChange::Replacement(spec.clone().into())),
        }
    }

    /// Creates the state of the resources that have a note but are not configured.
    pub(super) fn take_orphans(&mut self) -> Vec<(ResourceId, LocalResource)> {
        let orphans = std::mem::take(&mut self.unmatched).into_iter();
        orphans.map(|(id, spec)| (id, inherit(spec, PendingChange::Removal))).collect()
    }

    /// Adds the resources that have a start note but are not configured to a report. Until they are probed, they may be
    /// running, and a report without them would state that they have stopped.
    pub(super) fn report_orphans(&self, groups: &mut BTreeMap<GroupName, InstanceReport>, is_full: bool) {
        for id in self.unmatched.keys() {
            if is_full || groups.contains_key(&id.group) {
                let unknown = ResourceReport { state: State::Unknown, text: String::new() };
                groups.entry(id.group.clone()).or_default().resources.insert(id.resource.clone(), unknown);
            }
        }
    }
}

/// A resource that a previous incarnation has started with `spec`.
fn inherit(spec: ResourceSpec, pending_change: PendingChange) -> LocalResource {
    let run = ObservedRun::from_previous_daemon();
    LocalResource { has_start_note: true, run, pending_change, ..LocalResource::new(spec) }
}

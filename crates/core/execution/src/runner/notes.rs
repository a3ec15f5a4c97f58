//! Start notes, which record the parameters with which resources were started.
//!
//! A resource is probed and stopped with the parameters of its start, even if the configuration has changed and the
//! daemon has restarted since. With the new parameters, a probe might miss the running resource, and another node would
//! start it too. So each start has a note until the resource is confirmed stopped.
//!
//! The note also has the [`Intent`], which no probe can find out: a program that flushes its data after SIGTERM still runs.

use super::established::EstablishedResources;
use super::local_group::LocalGroup;
use super::local_resource::{LocalResource, PendingChange};
use super::observations::ObservedRun;
use crate::order::{InstanceReport, ResourceReport};
use crate::protection::is_gated;
use model::desired::ResourceSpec;
use model::{GroupName, ResourceName};
use planner::State;
use resource_api::ResourceId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The record of a resource that may be running, for the next incarnation of the daemon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartNote {
    /// The configuration with which the resource runs.
    pub spec: ResourceSpec,
    pub intent: Intent,
}

/// The intended next state of a started resource.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Intent {
    /// The `start` of its agent has not returned. The next monitor kills that action, so the service may be incomplete.
    Start,
    /// It keeps running.
    #[default]
    Run,
    /// An administrator has requested a restart, whose stop has not begun.
    Restart,
    /// Its stop has begun.
    Stop,
}

impl Intent {
    pub fn is_run(&self) -> bool {
        *self == Self::Run
    }

    /// The reason why a resource that is found running needs a restart.
    pub(super) fn restart_reason(self) -> Option<&'static str> {
        match self {
            Self::Start => Some("the previous daemon had not finished its start"),
            Self::Restart => Some("an administrator requested the restart"),
            Self::Run | Self::Stop => None,
        }
    }
}

/// The notes and the established resources that previous incarnations of the daemon have saved since boot.
#[derive(Debug, Default)]
pub(super) struct InheritedNotes {
    /// The notes for which no local resource has been created yet.
    unmatched: BTreeMap<ResourceId, StartNote>,
    /// The groups of all notes.
    groups: BTreeSet<GroupName>,
    /// The established resources of the groups for which no local group has been created yet.
    established: BTreeMap<GroupName, BTreeSet<ResourceName>>,
}

impl InheritedNotes {
    pub(super) fn new(
        notes: BTreeMap<ResourceId, StartNote>,
        established: BTreeMap<GroupName, BTreeSet<ResourceName>>,
    ) -> Self {
        let groups = notes.keys().map(|id| id.group.clone()).collect();
        Self { groups, unmatched: notes, established }
    }

    /// Gives a group its established resources, on the first call for that group.
    pub(super) fn hand_over_established(&mut self, local: &mut LocalGroup) {
        if let Some(names) = self.established.remove(&local.name) {
            local.established = EstablishedResources::new(names);
        }
    }

    pub(super) fn had_note(&self, group: &GroupName) -> bool {
        self.groups.contains(group)
    }

    pub(super) fn unmatched(&self) -> impl Iterator<Item = (&ResourceId, &ResourceSpec)> {
        self.unmatched.iter().map(|(id, note)| (id, &note.spec))
    }

    pub(super) fn find_unmatched_in(&self, group: &GroupName) -> Option<&ResourceName> {
        self.unmatched.keys().find(|id| id.group == *group).map(|id| &id.resource)
    }

    /// Creates the state of a configured resource. If its start note has other parameters, the noted ones stay in
    /// effect and the configured ones become pending.
    pub(super) fn create_resource(&mut self, id: &ResourceId, spec: &ResourceSpec) -> LocalResource {
        match self.unmatched.remove(id) {
            None => LocalResource::new(spec.clone()),
            Some(noted) if noted.spec.runs_like(spec) => LocalResource {
                keeps_gate: is_gated(&noted.spec),
                spec: spec.clone(),
                ..inherit(noted, PendingChange::None)
            },
            Some(noted) => inherit(noted, PendingChange::Replacement(spec.clone().into())),
        }
    }

    /// Creates the state of the resources that have a note but are not configured.
    pub(super) fn take_orphans(&mut self) -> Vec<(ResourceId, LocalResource)> {
        let orphans = std::mem::take(&mut self.unmatched).into_iter();
        orphans.map(|(id, note)| (id, inherit(note, PendingChange::Removal))).collect()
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

/// A resource that a previous incarnation has started.
fn inherit(note: StartNote, pending_change: PendingChange) -> LocalResource {
    let run = ObservedRun::from_previous_daemon();
    LocalResource { intent: Some(note.intent), run, pending_change, ..LocalResource::new(note.spec) }
}

#[cfg(test)]
crate::golden::formats!("runner-notes": Intent);

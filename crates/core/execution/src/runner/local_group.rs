//! The state of one group on this node.

use super::admission::{AdmissionEvent, Provenance};
use super::effects::{Effect, Outbox};
use super::enforcement_log::EnforcementLog;
use super::established::EstablishedResources;
use super::lifecycle::{GroupLifecycle, Phase, RunHistory};
use super::local_resource::{LocalResource, PendingChange, resource_id};
use super::observations::list_observations;
use super::resource_map::ResourceMap;
use crate::order::{InstanceReport, ObservedFailure, ResourceReport};
use model::desired::{ClusterSpec, GroupSpec, OnFail};
use model::{GroupName, ResourceName};
use planner::State;
use resource_api::Verb;
use std::sync::Arc;

/// The state of a group on this node.
#[derive(Debug)]
pub(super) struct LocalGroup {
    pub(super) name: GroupName,
    /// The group's configuration. `None` if the group was removed, in which case its resources are stopped.
    pub(super) spec: Option<SharedGroupSpec>,
    pub(super) lifecycle: GroupLifecycle,
    pub(super) resources: ResourceMap,
    pub(super) established: EstablishedResources,
    pub(super) primary: bool,
    /// The failures that are not in the database yet.
    pub(super) failures: Vec<ObservedFailure>,
    /// The report number of the group's last change.
    pub(super) changed_at_report: u64,
    /// The result of the group's drill on this node, which the runner only reports.
    pub(super) standby: Option<crate::drill::StandbyReport>,
    /// The state of its arbitration, which the runner only reports.
    pub(super) arbitration: Option<Box<crate::arbitrated::ArbitrationReport>>,
    /// The resources have changed since the monitors received the stop order.
    pub(super) is_stop_order_outdated: bool,
    pub(super) enforcement: EnforcementLog,
}

/// A group within its cluster configuration. Copies of thousands of groups would delay heartbeats.
#[derive(Debug, Clone)]
pub(super) struct SharedGroupSpec(Arc<ClusterSpec>, usize);

impl SharedGroupSpec {
    pub(super) fn all_of(spec: &Arc<ClusterSpec>) -> impl Iterator<Item = Self> {
        (0..spec.groups.len()).map(|index| Self(Arc::clone(spec), index))
    }
}

impl std::ops::Deref for SharedGroupSpec {
    type Target = GroupSpec;

    fn deref(&self) -> &GroupSpec {
        &self.0.groups[self.1]
    }
}

impl LocalGroup {
    /// Creates a group without a configuration.
    pub(super) fn new(name: GroupName) -> Self {
        Self {
            name,
            spec: None,
            lifecycle: GroupLifecycle::default(),
            resources: ResourceMap::default(),
            established: EstablishedResources::Unlisted,
            primary: false,
            failures: Vec::new(),
            changed_at_report: 0,
            standby: None,
            arbitration: None,
            is_stop_order_outdated: false,
            enforcement: EnforcementLog::default(),
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.lifecycle.phase()
    }

    pub(super) fn has_spec(&self, spec: &GroupSpec) -> bool {
        self.spec.as_deref() == Some(spec)
    }

    pub(super) fn has_primaries(&self) -> bool {
        self.spec.as_deref().is_some_and(GroupSpec::has_primaries)
    }

    pub(super) fn has_pending_change(&self) -> bool {
        self.resources.values().any(LocalResource::has_pending_change)
    }

    pub(super) fn may_run(&self) -> bool {
        self.resources.values().any(|resource| resource.state().may_run())
    }

    pub(super) fn has_state(&self, state: State) -> bool {
        self.resources.values().any(|resource| resource.state() == state)
    }

    pub(super) fn has_call(&self, verb: Verb) -> bool {
        self.resources.values().any(|resource| resource.verb() == Some(verb))
    }

    /// Whether the group is closed, and none of its resources may be running.
    pub(super) fn is_inactive(&self) -> bool {
        self.phase().is_closed() && !self.may_run()
    }

    /// The names of the resources that match.
    pub(super) fn select(&self, matches: impl Fn(&LocalResource) -> bool) -> Vec<ResourceName> {
        self.resources
            .iter()
            .filter(|(_, resource)| matches(resource))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Whether the group is open and another of its resources is running. If so, this resource starts as a newcomer.
    pub(super) fn runs_other_than(&self, except: &ResourceName) -> bool {
        self.phase().is_open()
            && self.resources.iter().any(|(name, resource)| name != except && resource.state().is_serving())
    }

    /// Resets the newcomers when the group is opened. If it was found running, they are those of the previous incarnation.
    pub(super) fn reset_newcomers(&mut self, found_running: bool) {
        for resource in self.resources.values_mut() {
            let event = if found_running {
                adoption_event(resource, &self.established)
            } else {
                AdmissionEvent::JoinedGroup
            };
            resource.admission.apply(event);
        }
    }

    /// Saves the established resources if they have changed. A closed group keeps those of the previous incarnation.
    pub(super) fn save_established(&mut self, outbox: &mut Outbox) {
        if !matches!(self.phase(), Phase::Opening(_) | Phase::Open(_)) {
            return;
        }
        let has_several = self.resources.len() > 1;
        let current = self.resources.iter().filter(|(_, it)| has_several && !it.admission.is_newcomer());
        let current: Vec<&ResourceName> = current.map(|(name, _)| name).collect();
        self.established.replace(&self.name, &current, outbox);
    }

    /// The resources that were added while the group ran. A restarted daemon also reports them before it has a lease to
    /// adopt the group. Otherwise the leader would stop the group for an added resource that this node cannot run.
    fn added_resources(&self) -> Vec<ResourceName> {
        if !self.phase().is_closed() {
            self.select(|resource| resource.admission.is_added())
        } else if self.has_serving_resource() {
            self.select(|resource| {
                matches!(adoption_event(resource, &self.established), AdmissionEvent::Added(_))
            })
        } else {
            Vec::new()
        }
    }

    pub(super) fn has_serving_resource(&self) -> bool {
        self.resources.values().any(|resource| resource.state().is_serving())
    }

    /// Whether an added resource has failed, and this node stops it without an order.
    pub(super) fn recovers_locally(&self, resource: &LocalResource) -> bool {
        let policy = &resource.spec.policy;
        resource.admission.is_added()
            && matches!(resource.state(), State::Failed | State::Stopping)
            && !resource.has_pending_change()
            && !policy.unmanaged
            && !matches!(policy.on_fail, OnFail::Ignore | OnFail::Block)
            && self.phase().is_open()
    }

    /// Closes the group, and discards what belongs to its ownership.
    pub(super) fn close(&mut self, outbox: &mut Outbox) {
        self.lifecycle.enter(Phase::Closed);
        self.established.replace(&self.name, &[], outbox);
        self.enforcement.clear_stop();
        self.resources.values_mut().for_each(|resource| resource.history = RunHistory::NotRun);
        self.primary = false;
    }

    /// Unregisters the resources that were removed from the configuration and have stopped.
    pub(super) fn drop_removed_resources(&mut self, outbox: &mut Outbox) {
        for name in self.select(|it| it.pending_change == PendingChange::Removal && it.is_idle()) {
            self.resources.remove(&name);
            outbox.push(Effect::UnregisterResource(resource_id(&self.name, &name)));
        }
    }

    /// The instance's promotion score: the lowest score among its running resources that have one.
    fn promotion_score(&self) -> Option<i32> {
        let scores = self
            .resources
            .values()
            .filter(|resource| resource.state().is_serving())
            .filter_map(|resource| resource.score);
        let worst = scores.min()?;
        Some(i32::try_from(worst.clamp(i64::from(i32::MIN), i64::from(i32::MAX))).unwrap_or(0))
    }

    pub(super) fn report(&self) -> InstanceReport {
        let reported = self
            .resources
            .iter()
            .filter(|(_, resource)| resource.state() != State::Offline || !resource.text.is_empty());
        let to_report = |(name, resource): (&ResourceName, &LocalResource)| {
            let state = if self.recovers_locally(resource) { State::Starting } else { resource.state() };
            (name.clone(), ResourceReport { state, text: resource.text.clone() })
        };
        InstanceReport {
            open: self.phase().generation(),
            primary: self.primary,
            promoting: self.has_call(Verb::Promote),
            promotion: self.promotion_score(),
            resources: reported.map(to_report).collect(),
            failures: self.failures.clone(),
            replication: (self.resources.values().filter(|resource| resource.state().is_serving()))
                .find_map(|resource| resource.replication.clone()),
            added: self.added_resources().into_iter().collect(),
            arbitration: self.arbitration.clone(),
            standby: self.standby.clone().filter(|_| self.spec.is_some()),
            observations: list_observations(self).map(|(name, it)| (name.clone(), it.clone())).collect(),
        }
    }
}

/// How a resource is admitted when its group is found running.
fn adoption_event(resource: &LocalResource, established: &EstablishedResources) -> AdmissionEvent {
    let is_established = match established {
        EstablishedResources::Unlisted => resource.has_unfinished_stop(),
        EstablishedResources::Listed(names) => names.contains(&resource.spec.name),
    };
    if is_established || resource.state().is_serving() {
        AdmissionEvent::JoinedGroup
    } else if resource.has_start_note() {
        AdmissionEvent::StoppedInRunningGroup
    } else {
        AdmissionEvent::Added(Provenance::Unknown)
    }
}

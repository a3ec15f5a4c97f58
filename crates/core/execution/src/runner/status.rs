//! The runner's report, the inputs that only change it, and the queries of other tasks. Nothing here starts or stops a
//! resource.

use super::lifecycle::Phase;
use super::local_group::LocalGroup;
use super::local_resource::{PendingChange, resource_id};
use super::service::{ServiceStatus, ServiceView};
use super::{
    Clock, Presence, Runner, VirtualIpState, activity, names, observations, reservations, virtual_ips,
};
use crate::drill::StandbyReport;
use crate::observation::{Observation, Origin, RunningService};
use crate::order::{ObservedFailure, Report};
use crate::protection::service_unit;
use arbitration::Activity;
use model::stored::{ClusterState, Command, ReplicationReport, ReservationChange};
use model::{Generation, GroupName, ResourceName};
use planner::State;
use resource_api::{ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

impl Runner {
    /// The changes since report number `since` of this incarnation. Zero requests a full report.
    pub fn report(&self, since: u64) -> Report {
        let changed = self.groups.changed_since(since);
        let mut groups = changed.map(|local| (local.name.clone(), local.report())).collect();
        self.notes.report_orphans(&mut groups, since == 0);
        self.create_report(since, groups)
    }

    /// A full report about these groups.
    pub(crate) fn report_groups<'n>(&self, names: impl Iterator<Item = &'n GroupName>) -> Report {
        let groups = names.filter_map(|name| Some((name.clone(), self.groups.get(name)?.report())));
        self.create_report(0, groups.collect())
    }

    fn create_report(&self, since: u64, groups: BTreeMap<GroupName, crate::InstanceReport>) -> Report {
        Report {
            node: self.me,
            incarnation: self.incarnation,
            number: self.report_number(),
            since,
            revision: self.revision(),
            leaving: self.leaving,
            groups,
        }
    }

    /// The current report number. It increases whenever the result of [`Self::report`] changes.
    pub fn report_number(&self) -> u64 {
        self.groups.report_number()
    }

    /// The state of the instances that have changed since report number `since`. An interruption that has already
    /// ended precedes the current state of its instance.
    pub fn service_changes(&self, clock: Clock, since: u64) -> impl Iterator<Item = ServiceStatus> {
        self.groups
            .changed_since(since)
            .flat_map(move |local| self.view_service(clock, local).list_changes(since))
    }

    fn view_service<'r>(&'r self, clock: Clock, local: &'r LocalGroup) -> ServiceView<'r> {
        let (migration, deadline) = (self.migrations.get(&local.name), self.holder.deadline(&local.name));
        ServiceView { now: clock.boot, local, migration, deadline, is_leaving: self.leaving }
    }

    /// The input of the arbitration for a group.
    pub(crate) fn observe_presence(&self, clock: Clock, group: &GroupName) -> (Presence, Activity) {
        let Some(local) = self.groups.get(group) else { return (Presence::Absent, Activity::Stopped) };
        let activity = match self.view_service(clock, local).status().serving {
            Some(_) => Activity::Serving,
            None if local.may_run() => Activity::Active,
            None => Activity::Stopped,
        };
        (Presence::new(local, self.leaving, self.ownerships.find_usable(group, None).is_some()), activity)
    }

    /// The generation that an order for the group must have.
    pub(crate) fn generation_of(&self, group: &GroupName) -> Generation {
        self.ownerships.generation(group).unwrap_or_default()
    }

    /// Records the promotion score that a resource agent has set. `None` means that the resource cannot be promoted.
    pub fn set_promotion_score(&mut self, id: &ResourceId, score: Option<i64>) {
        if let Some(resource) = self.groups.resource_mut(&id.group, &id.resource)
            && resource.score != score
        {
            resource.score = score;
            self.groups.mark_changed(&id.group);
        }
    }

    /// Records the replication state that the monitor of a resource has reported.
    pub fn set_replication_report(&mut self, id: &ResourceId, report: ReplicationReport) {
        if let Some(resource) = self.groups.resource_mut(&id.group, &id.resource)
            && resource.state().may_run()
            && resource.replication.as_ref() != Some(&report)
        {
            resource.replication = Some(report);
            self.groups.mark_changed(&id.group);
        }
    }

    /// Sets the findings about a service, unless they belong to an earlier run.
    pub fn set_observation(&mut self, id: &ResourceId, origin: Origin, observation: Observation) {
        let resource = self.groups.resource_mut(&id.group, &id.resource);
        if resource.is_some_and(|resource| resource.run.update(origin, observation)) {
            self.groups.mark_changed(&id.group);
        }
    }

    /// Sets the services that are known to have listeners. After a start, they are starting until they have one.
    pub fn set_listening_services(&mut self, services: BTreeSet<ResourceId>) {
        self.listening_services = services;
    }

    /// Sets the results of this node's drills, for the next report.
    pub fn set_standby_reports<'a>(
        &mut self,
        reports: impl Iterator<Item = (&'a GroupName, Option<StandbyReport>)>,
    ) {
        for (group, report) in reports {
            if let Some(local) = self.groups.get_mut(group).filter(|local| local.standby != report) {
                local.standby = report;
                self.groups.mark_changed(group);
            }
        }
    }

    /// Removes a failure from the reports, because the database now contains it. The arguments are those of
    /// [`super::Effect::RecordFailure`].
    pub fn on_failure_recorded(&mut self, group: &GroupName, failure: &ObservedFailure) {
        let found = names::find_failure(self.configuration.configured_names(), &self.groups, group, failure);
        if let Some((name, index)) = found
            && let Some(local) = self.groups.get_mut(&name)
        {
            local.failures.remove(index);
            self.groups.mark_changed(&name);
        }
    }

    pub(crate) fn clear_unrecorded_failures(&mut self, group: &GroupName) {
        if let Some(local) = self.groups.get_mut(group) {
            local.failures.clear();
            self.groups.mark_changed(group);
        }
    }

    /// The states of a group's resources on this node.
    pub fn resource_states(&self, group: &GroupName) -> BTreeMap<ResourceName, State> {
        let resources = self.groups.get(group).into_iter().flat_map(|local| local.resources.iter());
        resources.map(|(name, resource)| (name.clone(), resource.state())).collect()
    }

    /// Whether a group is online here, and primary if it has primaries. Returns `None` while the group is being probed,
    /// started or stopped.
    pub fn is_active(&self, group: &GroupName) -> Option<bool> {
        activity::is_active(self.groups.get(group)?)
    }

    /// Whether no resource of a group may be running here. The group need not be configured any more.
    pub fn is_stopped(&self, group: &GroupName) -> bool {
        !self.groups.get(group).is_some_and(LocalGroup::may_run)
    }

    /// Whether a resource is being stopped gracefully, demoted or migrated. Each such call has a timeout.
    pub fn is_stopping(&self) -> bool {
        self.groups.all().any(|local| local.has_call(Verb::Offline) || local.has_call(Verb::Demote))
            || self.migrations.is_any_in_progress()
    }

    /// Whether no group is open on this node.
    pub fn is_all_closed(&self) -> bool {
        self.groups.open().next().is_none()
    }

    /// Whether no group is open except these.
    pub fn is_all_closed_except(&self, exempt: &BTreeMap<GroupName, Generation>) -> bool {
        self.groups.open().all(|local| exempt.contains_key(&local.name))
    }

    /// Whether every resource here is known to be stopped, or runs under a valid lease.
    pub fn runs_only_under_lease(&self, clock: Clock) -> bool {
        self.groups.all().all(|local| match local.phase() {
            Phase::Closed => !local.may_run(),
            Phase::Opening(_) | Phase::Open(_) => !self.lease_remaining(clock).is_zero(),
            Phase::Closing(_) => false,
        })
    }

    /// The open groups whose required resources all run. Such a start replaces the result of a drill.
    pub fn online_groups(&self) -> BTreeSet<GroupName> {
        let online = self.groups.open().filter(|local| activity::runs_required_resources(local));
        online.map(|local| local.name.clone()).collect()
    }

    /// The open groups that are in maintenance mode and are not being migrated.
    pub fn open_in_maintenance(&self) -> BTreeMap<GroupName, Generation> {
        (self.records.in_maintenance())
            .filter(|(group, _)| self.migrations.get(group).is_none())
            .filter(|(group, generation)| self.groups.phase(group) == Phase::Open(*generation))
            .map(|(group, generation)| (group.clone(), generation))
            .collect()
    }

    /// The observed services that may run in the open groups.
    pub fn list_running_services(&self) -> Vec<RunningService> {
        observations::list_running_services(&self.groups)
    }

    /// The systemd services that run here, with the names of their units.
    pub fn services_online(&self) -> Vec<(ResourceId, String)> {
        let services = self.groups.with_services().flat_map(|local| {
            let online = local.resources.iter().filter(|(_, resource)| resource.state().is_serving());
            online.filter_map(|(name, resource)| {
                let unit = service_unit(&resource.spec.kind)?;
                Some((resource_id(&local.name, name), unit))
            })
        });
        services.collect()
    }

    /// The virtual IPs of the cluster configuration, except those that may be active on several nodes at once.
    pub fn virtual_ips(&self) -> BTreeMap<IpAddr, VirtualIpState> {
        virtual_ips::list_virtual_ips(&self.groups)
    }

    /// Whether the latest report of a resource names an obstacle to its demotion.
    pub fn has_demotion_obstacle(&self, id: &ResourceId) -> bool {
        let resource = self.groups.resource(&id.group, &id.resource);
        resource.and_then(|it| it.replication.as_ref()).is_some_and(|it| it.demotion_obstacle.is_some())
    }

    /// Whether a resource runs the data that its group's replica record describes, and so may change that record. An
    /// edit moves the record with the data, before the resource has restarted.
    pub fn has_configured_data(&self, id: &ResourceId) -> bool {
        let resource = self.groups.resource(&id.group, &id.resource);
        resource.is_some_and(|resource| match &resource.pending_change {
            PendingChange::None => true,
            PendingChange::Removal => false,
            PendingChange::Replacement(next) => continuity::control_the_same(&resource.spec, next),
        })
    }

    /// The command for a request of the monitor; `None` if the request does not apply. `state` is at least as new as
    /// the view on which the monitor acted.
    pub fn reservation_command(
        &self,
        state: &ClusterState,
        id: &ResourceId,
        change: ReservationChange,
    ) -> Option<Command> {
        let running = &self.groups.resource(&id.group, &id.resource)?.spec;
        reservations::create_command(state, self.me, id, running, change)
    }
}

//! Deadlines that a monitor or the kernel has enforced although the lease was valid.
//!
//! The monitor, the gates and the address lifetimes each hold a copy of the lease deadline, and act on it without
//! asking. If a renewal reaches one of them late, the group is interrupted while the runner's own lease never expires.
//!
//! The runner then does what it does at its own expiry: it stops the rest of the group and releases the ownership, and
//! the leader starts the group again. No resource has failed, so nothing counts against a restart limit. A gate that
//! was only closed for a moment, or an expired address, has stopped no service: the address is added again, and the
//! outage is recorded without a restart.
//!
//! Every input here may be repeated or arrive late.

use super::gates::{addresses_up, gate_address};
use super::lifecycle::Phase;
use super::local_group::LocalGroup;
use super::{Clock, Effect, Enforcement, Enforcer, Notice, Runner};
use crate::protection::{GateScope, Requirement};
use model::desired::{Exclusive, ResourceSpec};
use model::{GroupName, Moment, ResourceName};
use resource_api::{Outcome, ResourceId, Verb};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The current state of the monitors, for [`Runner::compare_with_monitors`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MonitorState {
    /// The groups that a monitor has stopped at their deadline, and when.
    pub expired: BTreeMap<GroupName, Moment>,
    /// The resources whose latest health check has failed.
    pub failed: BTreeMap<ResourceId, Outcome>,
}

impl Runner {
    /// Processes the enforcement of a group's deadline. Pass it before the call results and events that it has caused,
    /// which would otherwise count as failures.
    pub fn on_deadline_enforced(&mut self, clock: Clock, group: &GroupName, enforcement: Enforcement) {
        // If the lease itself has expired, that is the cause.
        self.stop_if_expired(clock, group);
        let next_report = self.groups.report_number() + 1;
        let Some(local) = self.groups.get_mut(group) else { return };
        if matches!(local.phase(), Phase::Closed | Phase::Closing(_))
            || local.enforcement.is_outdated(enforcement.at)
        {
            return;
        }
        self.outbox.push(Effect::Notify(Notice::DeadlineMissed(group.clone(), enforcement.by.clone())));
        if enforcement.by == Enforcer::LateGate {
            local.enforcement.record_gap(enforcement, next_report);
            self.groups.mark_changed(group);
            return;
        }
        local.lifecycle.begin_closing();
        local.enforcement.record_stop(enforcement);
        self.groups.mark_changed(group);
        self.stop_and_close(group);
    }

    /// Adds an address again that the kernel had removed at `at`, because its lifetime was overdue. The resource stays
    /// online, so that the services that depend on it keep running.
    pub fn on_address_expired(&mut self, clock: Clock, address: IpAddr, at: Moment) {
        self.stop_expired_groups(clock);
        let is_holder =
            |local: &&mut LocalGroup| local.phase().is_open() && addresses_up(local).contains(&address);
        let Some(local) = self.groups.all_mut().find(is_holder) else { return };
        let serving = local.select(|it| it.state().is_serving() && gate_address(&it.spec) == Some(address));
        let Some(name) = serving.first() else { return };
        let by = Enforcer::AddressLifetime(address);
        if !local.enforcement.record_address_expiry(name, Enforcement { at, by: by.clone() }) {
            return;
        }
        let group = local.name.clone();
        if let Some(mut control) = self.control(&group, name) {
            control.cancel_call();
        }
        self.outbox.push(Effect::Notify(Notice::DeadlineMissed(group.clone(), by)));
        if let Some(mut control) = self.control(&group, name) {
            control.set_health_checks(false);
            control.call(Verb::Online);
        }
        self.groups.mark_changed(&group);
    }

    /// Records that a group was found running after the deadline of the previous daemon. The monitor of that daemon may
    /// be stopping it, and has no daemon to report to.
    pub fn on_adopted_after_deadline(&mut self, clock: Clock, group: &GroupName) {
        if let Some(local) = self.groups.get_mut(group) {
            local.enforcement.record_late_adoption(clock.boot);
        }
    }

    /// Attributes a resource that has stopped or failed to the monitor of the previous daemon, if that may be stopping its
    /// group. A process that the monitor has killed looks like one that has crashed. Call it before passing the outcome.
    pub fn attribute_to_previous_monitor(&mut self, clock: Clock, id: &ResourceId, outcome: &Outcome) {
        let Some(local) = self.groups.get(&id.group) else { return };
        let was_serving = local.resources.get(&id.resource).is_some_and(|it| it.state().is_serving());
        if outcome.is_success() || !was_serving {
            return;
        }
        if local.enforcement.may_previous_monitor_stop(clock.boot) {
            let enforcement = Enforcement { at: clock.boot, by: Enforcer::Monitor };
            self.on_deadline_enforced(clock, &id.group, enforcement);
        } else if self.runs_on_previous_lease(clock, &id.group)
            && let Some(ownership) = self.ownerships.find(&id.group)
        {
            self.holder.adopt_gate(clock.boot, ownership, clock.boot);
            self.stop_expired_groups(clock);
        }
    }

    /// Whether a running group has only the lease of the previous daemon, which may expire at any moment. In maintenance
    /// mode, the administrator may stop a resource, so a stop is no evidence of that expiry.
    fn runs_on_previous_lease(&self, clock: Clock, group: &GroupName) -> bool {
        self.groups.phase(group).is_closed()
            && self.lease_remaining(clock).is_zero()
            && self.records.restart_grace(group).is_zero()
            && self.records.in_maintenance().all(|(name, _)| name != group)
    }

    /// The resources of a group whose processes the monitor kills at the deadline, without a grace period.
    pub fn killed_at_deadline(&self, group: &GroupName) -> Vec<ResourceName> {
        self.groups
            .get(group)
            .map(|local| local.select(|it| is_killed_at_deadline(&it.spec)))
            .unwrap_or_default()
    }

    /// The address of a resource that is a virtual IP.
    pub fn address_of(&self, id: &ResourceId) -> Option<IpAddr> {
        gate_address(&self.groups.resource(&id.group, &id.resource)?.spec)
    }

    /// Acts on everything in `state` that contradicts what the runner believes to be running. Call it periodically, so
    /// that an event that was lost or ignored cannot hide an outage.
    pub fn compare_with_monitors(&mut self, clock: Clock, state: &MonitorState) {
        for (group, at) in &state.expired {
            self.on_deadline_enforced(clock, group, Enforcement { at: *at, by: Enforcer::Monitor });
        }
        for (id, outcome) in &state.failed {
            let resource = self.groups.resource(&id.group, &id.resource);
            if resource.is_some_and(|resource| resource.state().is_serving() && resource.call.is_none()) {
                self.on_monitor_event(clock, id, outcome);
            }
        }
    }
}

/// Whether a successor may start as soon as the process gate of a resource closes. The gate does not cover Unix sockets,
/// so a graceful stop could still flush writes through a local relay.
///
/// A database keeps its grace period: a kill could lose acknowledged writes, and its successor needs its data first.
fn is_killed_at_deadline(spec: &ResourceSpec) -> bool {
    let Requirement { exclusive, gate, writes_to_disks, .. } =
        Requirement::new(spec, spec.exclusive, |_| None);
    exclusive == Exclusive::Gate
        && matches!(gate, GateScope::Processes | GateScope::Unit)
        && !writes_to_disks
        && !spec.is_database()
}

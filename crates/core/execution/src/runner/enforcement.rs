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

use super::calls::resource_id;
use super::local::{LocalGroup, Phase, gate_target};
use super::{Clock, Effect, Notice, Runner, Target};
use crate::protection::{GateScope, Requirement};
use model::desired::{Exclusive, ResourceSpec};
use model::{GroupName, Moment, ResourceName};
use resource_api::{Outcome, ResourceId, Verb};
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

/// The time in which the monitor of a previous daemon finishes a stop that it has begun: 0.5 s for the graceful stop and
/// 5 s for the forced one.
const PREVIOUS_MONITOR_STOP_TIME: Duration = Duration::from_millis(5_500);

/// The enforcement of a deadline that was not renewed in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Enforcement {
    /// When the service was interrupted, on CLOCK_BOOTTIME.
    pub at: Moment,
    /// The component that interrupted it.
    pub by: Enforcer,
}

/// A holder of a copy of the lease deadline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Enforcer {
    /// The resource monitor stopped the group.
    Monitor,
    /// The kernel removed this address at the end of its lifetime.
    AddressLifetime(IpAddr),
    /// A gate closed, and a late renewal has opened it again.
    LateGate,
    /// A gate closed, and its renewals fail with this error.
    FailedGate(String),
}

impl fmt::Display for Enforcer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Monitor => {
                f.write_str("the resource monitor received no renewal in time and stopped the group")
            }
            Self::AddressLifetime(address) => {
                write!(f, "the kernel removed {address} because its lifetime was not renewed in time")
            }
            Self::LateGate => f.write_str("the lease gate was closed until a late renewal opened it"),
            Self::FailedGate(error) => {
                write!(f, "the lease gate closed because it could not be renewed ({error})")
            }
        }
    }
}

/// The current state of the monitors, for [`Runner::compare_with_monitors`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MonitorState {
    /// The groups that a monitor has stopped at their deadline, and when.
    pub expired: BTreeMap<GroupName, Moment>,
    /// The resources whose latest health check has failed.
    pub failed: BTreeMap<ResourceId, Outcome>,
}

/// The deadlines that have been enforced since a group was last opened.
#[derive(Debug, Default)]
pub(super) struct EnforcementLog {
    /// When the group was opened. Anything earlier concerns an earlier opening.
    pub(super) opened_at: Moment,
    /// The reason why the group is closing, if it is an enforcement.
    pub(super) stop: Option<Enforcement>,
    /// The latest interruption that has ended without a restart, and the number of the report that followed it.
    pub(super) gap: Option<(Enforcement, u64)>,
    /// The expired addresses that are being added again.
    expired_addresses: BTreeMap<ResourceName, Enforcement>,
    /// When each address was last added again. An expiry that was observed earlier is outdated.
    restored_at: BTreeMap<ResourceName, Moment>,
    /// Until when the monitor of a previous daemon may still be stopping the group.
    previous_monitor_until: Option<Moment>,
}

impl EnforcementLog {
    pub(super) fn new(opened_at: Moment) -> Self {
        Self { opened_at, ..Self::default() }
    }
}

impl LocalGroup {
    pub(super) fn is_closing(&self) -> bool {
        self.opened.is_some_and(|opened| opened.phase == Phase::Closing)
    }

    /// The expiry of an address that has not been added again yet.
    pub(super) fn address_expiry(&self) -> Option<&Enforcement> {
        let is_being_added = |name| {
            self.resources.get(name).is_some_and(|resource| {
                resource.state.is_serving() && matches!(resource.call, Some((_, Verb::Online)))
            })
        };
        self.enforcement.expired_addresses.iter().find(|(name, _)| is_being_added(*name)).map(|(_, it)| it)
    }
}

impl Runner {
    /// Processes the enforcement of a group's deadline. Pass it before the call results and events that it has caused,
    /// which would otherwise count as failures.
    pub fn on_deadline_enforced(&mut self, clock: Clock, group: &GroupName, enforcement: Enforcement) {
        // If the lease itself has expired, that is the cause.
        self.stop_if_expired(clock, group);
        let Some(local) = self.groups.get_mut(group) else { return };
        let Some(opened) = &mut local.opened else { return };
        if opened.phase == Phase::Closing || enforcement.at < local.enforcement.opened_at {
            return;
        }
        self.effects.push(Effect::Notify(Notice::DeadlineMissed(group.clone(), enforcement.by.clone())));
        if enforcement.by == Enforcer::LateGate {
            local.enforcement.gap = Some((enforcement, self.report_number + 1));
            self.mark_changed(group);
            return;
        }
        opened.phase = Phase::Closing;
        local.pending_starts.clear();
        local.enforcement.stop = Some(enforcement);
        self.mark_changed(group);
        self.stop_and_close(group);
    }

    /// Adds an address again that the kernel had removed at `at`, because its lifetime was overdue. The resource stays
    /// online, so that the services that depend on it keep running.
    pub fn on_address_expired(&mut self, clock: Clock, address: IpAddr, at: Moment) {
        self.stop_expired_groups(clock);
        let is_holder = |local: &&mut LocalGroup| {
            local.opened.is_some_and(|opened| opened.phase == Phase::Open)
                && local.addresses_up().contains(&address)
        };
        let Some(local) = self.groups.values_mut().find(is_holder) else { return };
        let group = local.name.clone();
        let Some((name, resource)) = local.resources.iter().find(|(_, resource)| {
            resource.state.is_serving()
                && gate_target(&group, &resource.spec) == Some(Target::Address(address))
        }) else {
            return;
        };
        let log = &mut local.enforcement;
        if at < log.opened_at || log.restored_at.get(name).is_some_and(|restored| at < *restored) {
            return;
        }
        let (name, by) = (name.clone(), Enforcer::AddressLifetime(address));
        log.expired_addresses.insert(name.clone(), Enforcement { at, by: by.clone() });
        self.effects.extend(resource.call.map(|(call, _)| Effect::CancelCall(call)));
        self.effects.push(Effect::Notify(Notice::DeadlineMissed(group.clone(), by)));
        self.effects.push(Effect::SetHealthChecks(resource_id(&group, &name), false));
        self.call_monitor(&group, &name, Verb::Online);
        self.mark_changed(&group);
    }

    /// Ends the outage of an expired address, if the resource that has just been started is one. Call it before the
    /// resource is marked as online.
    pub(super) fn finish_address_restore(&mut self, clock: Clock, group: &GroupName, name: &ResourceName) {
        let Some(local) = self.groups.get_mut(group) else { return };
        let is_restore = local.resources.get(name).is_some_and(|resource| resource.state.is_serving());
        if let Some(expiry) = local.enforcement.expired_addresses.remove(name).filter(|_| is_restore) {
            local.enforcement.restored_at.insert(name.clone(), clock.boot);
            local.enforcement.gap = Some((expiry, self.report_number + 1));
        }
    }

    /// Records that a group was found running after the deadline of the previous daemon. The monitor of that daemon may
    /// be stopping it, and has no daemon to report to.
    pub fn on_adopted_after_deadline(&mut self, clock: Clock, group: &GroupName) {
        if let Some(local) = self.groups.get_mut(group) {
            local.enforcement.previous_monitor_until = Some(clock.boot.plus(PREVIOUS_MONITOR_STOP_TIME));
        }
    }

    /// Attributes a resource that is no longer running to the monitor of the previous daemon, if that may be stopping its
    /// group. Call it before passing the outcome.
    pub fn on_resource_missing(&mut self, clock: Clock, id: &ResourceId) {
        let Some(local) = self.groups.get(&id.group) else { return };
        if local.enforcement.previous_monitor_until.is_some_and(|until| clock.boot < until)
            && local.resources.get(&id.resource).is_some_and(|resource| resource.state.is_serving())
        {
            self.on_deadline_enforced(
                clock,
                &id.group,
                Enforcement { at: clock.boot, by: Enforcer::Monitor },
            );
        }
    }

    /// The resources of a group whose processes the monitor kills at the deadline, without a grace period.
    pub fn killed_at_deadline(&self, group: &GroupName) -> Vec<ResourceName> {
        let resources = self.groups.get(group).into_iter().flat_map(|local| local.resources.iter());
        resources
            .filter(|(_, resource)| is_killed_at_deadline(&resource.spec))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// The address of a resource that is a virtual IP.
    pub fn address_of(&self, id: &ResourceId) -> Option<IpAddr> {
        match gate_target(&id.group, &self.groups.get(&id.group)?.resources.get(&id.resource)?.spec)? {
            Target::Address(address) => Some(address),
            Target::Processes(_) | Target::LimitedProcesses(_) | Target::Unit(_) | Target::Port(..) => None,
        }
    }

    /// Acts on everything in `state` that contradicts what the runner believes to be running. Call it periodically, so
    /// that an event that was lost or ignored cannot hide an outage.
    pub fn compare_with_monitors(&mut self, clock: Clock, state: &MonitorState) {
        for (group, at) in &state.expired {
            self.on_deadline_enforced(clock, group, Enforcement { at: *at, by: Enforcer::Monitor });
        }
        for (id, outcome) in &state.failed {
            let resource = self.resource_mut(&id.group, &id.resource);
            if resource.is_ok_and(|resource| resource.state.is_serving() && resource.call.is_none()) {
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

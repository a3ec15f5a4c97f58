//! Computes until when the watchdog may be fed, so that other nodes can rely on it.
//!
//! The watchdog is fed while every group that has no other protection is either closed or before its deadline. Feeding
//! therefore stops if such a group is not stopped in time, whichever component was to stop it. Gated groups do not
//! affect the watchdog, and may take longer to stop.
//!
//! A new incarnation of the daemon knows neither what its predecessor left running nor the deadlines, so it does not
//! feed the watchdog before its first lease. That lease establishes which groups this node owns, because every
//! ownership granted to a predecessor has been applied by then. Owned groups may run until the lease expires. Other
//! groups may not run here, so feeding waits until their resources are known to be stopped. After that, every group
//! that the watchdog must cover was opened by this incarnation.

use super::groups::Groups;
use super::local_group::LocalGroup;
use super::ownerships::Ownerships;
use crate::protection::{GateGap, Requirement, needs_watchdog, service_gap, session_gap};
use lease::LeaseHolder;
use model::desired::ResourceSpec;
use model::stored::NodeCapabilities;
use model::{GroupName, Moment};
use std::collections::BTreeSet;
use std::time::Duration;

/// The time until which the watchdog may be fed, and the group that imposes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchdogDeadline {
    /// The deadline.
    pub until: Moment,
    /// The group that imposes the deadline. `None` if no group does, or if the leftovers of a previous incarnation are
    /// not known yet.
    pub group: Option<GroupName>,
}

impl WatchdogDeadline {
    /// No group on this node depends on the watchdog.
    pub const UNLIMITED: Self = Self { until: Moment(Duration::MAX), group: None };

    /// The groups on this node are not known yet, so the watchdog must not be fed.
    pub const UNKNOWN: Self = Self { until: Moment(Duration::ZERO), group: None };
}

/// The groups that only the watchdog protects, with the inputs from which they were determined.
#[derive(Debug)]
struct WatchdogGroups {
    capabilities: NodeCapabilities,
    is_own: bool,
    report_number: u64,
    names: BTreeSet<GroupName>,
}

#[derive(Debug, Default)]
pub(super) struct Watchdog {
    /// Whether processes on this node cannot write to any storage that is shared with other machines.
    has_own_storage: bool,
    /// Whether the watchdog no longer has to cover anything that a previous incarnation left running.
    is_inheritance_resolved: bool,
    /// `None` if all groups must be evaluated.
    groups: Option<WatchdogGroups>,
}

impl Watchdog {
    pub(super) fn set_has_own_storage(&mut self, is_own: bool) {
        self.has_own_storage = is_own;
    }

    /// Must be called when the configuration changes.
    pub(super) fn invalidate_groups(&mut self) {
        self.groups = None;
    }

    pub(super) fn deadline(
        &mut self,
        capabilities: &NodeCapabilities,
        groups: &Groups,
        ownerships: &Ownerships,
        holder: &LeaseHolder,
    ) -> WatchdogDeadline {
        self.update_groups(capabilities, groups);
        if !ownerships.is_inheritance_known() {
            return WatchdogDeadline::UNKNOWN;
        }
        let mut earliest = WatchdogDeadline::UNLIMITED;
        let mut is_resolved = true;
        for name in self.groups.iter().flat_map(|known| &known.names) {
            let until = match holder.deadline(name) {
                Some(until) => until,
                None if self.is_inheritance_resolved
                    || !groups.get(name).is_some_and(LocalGroup::may_run) =>
                {
                    continue;
                }
                None => {
                    is_resolved = false;
                    ownerships.inherited_generation(name).and(holder.lease_expiry()).unwrap_or_default()
                }
            };
            if until < earliest.until {
                earliest = WatchdogDeadline { until, group: Some(name.clone()) };
            }
        }
        self.is_inheritance_resolved |= is_resolved;
        earliest
    }

    /// Evaluates the groups that have changed since the last call, or all if the protection of this node has changed.
    fn update_groups(&mut self, capabilities: &NodeCapabilities, groups: &Groups) {
        let is_own = self.has_own_storage;
        let all = || {
            groups
                .all()
                .filter(|local| depends_on_watchdog(local, capabilities, is_own))
                .map(|local| &local.name)
        };
        let known =
            self.groups.take().filter(|known| known.is_own == is_own && known.capabilities == *capabilities);
        let mut known = known.unwrap_or_else(|| WatchdogGroups {
            capabilities: capabilities.clone(),
            is_own,
            report_number: groups.report_number(),
            names: all().cloned().collect(),
        });
        for local in groups.changed_since(std::mem::replace(&mut known.report_number, groups.report_number()))
        {
            match depends_on_watchdog(local, capabilities, is_own) {
                true => known.names.insert(local.name.clone()),
                false => known.names.remove(&local.name),
            };
        }
        debug_assert!(all().eq(&known.names), "the groups that need the watchdog are outdated");
        self.groups = Some(known);
    }
}

/// Whether only a watchdog protects one of the group's resources, in its running or its pending configuration.
fn depends_on_watchdog(local: &LocalGroup, capabilities: &NodeCapabilities, is_own: bool) -> bool {
    let needs = |spec: &ResourceSpec| {
        let shared = || (!is_own).then(|| GateGap::Storage(String::new()));
        let gap = |spec: &ResourceSpec| {
            service_gap(capabilities, (&local.name, &spec.name), spec)
                .or_else(shared)
                .or_else(|| session_gap(capabilities, (&local.name, &spec.name), spec))
        };
        let demand = Requirement::new(spec, spec.exclusive, gap);
        needs_watchdog(capabilities, demand.exclusive, demand.gate)
    };
    local.resources.values().any(|it| needs(&it.spec) || it.pending_change.replacement().is_some_and(needs))
}

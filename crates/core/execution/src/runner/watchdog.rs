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

use super::Runner;
use super::local::{LocalGroup, LocalResource};
use crate::protection::{GateGap, Requirement, needs_watchdog, service_gap, service_unit, session_gap};
use model::desired::ResourceSpec;
use model::stored::NodeCapabilities;
use model::{GroupName, Moment};
use resource_api::ResourceId;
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
pub(super) struct WatchdogGroups {
    capabilities: NodeCapabilities,
    is_own: bool,
    report_number: u64,
    names: BTreeSet<GroupName>,
}

impl Runner {
    /// Whether every resource here is known to be stopped, or runs under a valid lease.
    pub fn runs_only_under_lease(&self, clock: super::Clock) -> bool {
        self.groups.values().all(|local| match local.opened {
            Some(opened) => {
                opened.phase != super::local::Phase::Closing && !self.lease_remaining(clock).is_zero()
            }
            None => local.resources.values().all(|resource| resource.state == planner::State::Offline),
        })
    }

    /// While `false`, no group is opened here: the leader derives its takeover wait from the gate and watchdog
    /// recorded for this node, and would not wait long enough if the real ones are weaker.
    pub fn set_protection_matches_record(&mut self, matches: bool) {
        self.protection_matches_record = matches;
    }

    /// The systemd services that run here, with the names of their units.
    pub fn services_online(&self) -> Vec<(ResourceId, String)> {
        let groups = self.indexes.with_services.iter().filter_map(|name| self.groups.get_key_value(name));
        let running = groups.flat_map(|(group, local)| {
            let online = local.resources.values().filter(|resource| resource.state.is_serving());
            online.map(move |resource| (group, &resource.spec))
        });
        let service = |(group, spec): (&GroupName, &ResourceSpec)| {
            let id = ResourceId { group: group.clone(), resource: spec.name.clone() };
            Some((id, service_unit(&spec.kind)?))
        };
        running.filter_map(service).collect()
    }

    /// Sets whether, according to the database, this node has no writable storage that is shared with other machines.
    pub fn set_has_own_storage(&mut self, is_own: bool) {
        self.has_own_storage = is_own;
    }

    /// The time until which the watchdog may be fed, given this node's gates.
    pub fn watchdog_deadline(&mut self, capabilities: &NodeCapabilities) -> WatchdogDeadline {
        self.update_watchdog_groups(capabilities);
        let Some(inherited) = &self.inherited else { return WatchdogDeadline::UNKNOWN };
        let mut earliest = WatchdogDeadline::UNLIMITED;
        let mut is_resolved = true;
        for name in self.watchdog_groups.iter().flat_map(|known| &known.names) {
            let until = match self.holder.deadline(name) {
                Some(until) => until,
                None if self.is_inheritance_resolved
                    || !self.groups.get(name).is_some_and(LocalGroup::may_run) =>
                {
                    continue;
                }
                None => {
                    is_resolved = false;
                    let lease = self.holder.lease_expiry().filter(|_| inherited.contains_key(name));
                    lease.unwrap_or_default()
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
    fn update_watchdog_groups(&mut self, capabilities: &NodeCapabilities) {
        let is_own = self.has_own_storage;
        let all = || {
            self.groups
                .values()
                .filter(|local| local.needs_watchdog(capabilities, is_own))
                .map(|local| &local.name)
        };
        let known = self
            .watchdog_groups
            .take()
            .filter(|known| known.is_own == is_own && known.capabilities == *capabilities);
        let mut known = known.unwrap_or_else(|| WatchdogGroups {
            capabilities: capabilities.clone(),
            is_own,
            report_number: self.report_number,
            names: all().cloned().collect(),
        });
        for local in self.changed_groups(std::mem::replace(&mut known.report_number, self.report_number)) {
            match local.needs_watchdog(capabilities, is_own) {
                true => known.names.insert(local.name.clone()),
                false => known.names.remove(&local.name),
            };
        }
        debug_assert!(all().eq(&known.names), "the groups that need the watchdog are outdated");
        self.watchdog_groups = Some(known);
    }
}

impl LocalGroup {
    /// Whether only a watchdog protects one of the group's resources, in its running or its pending configuration.
    fn needs_watchdog(&self, capabilities: &NodeCapabilities, is_own: bool) -> bool {
        let needs = |spec: &ResourceSpec| {
            let shared = || (!is_own).then(|| GateGap::Storage(String::new()));
            let gap = |spec: &ResourceSpec| {
                service_gap(capabilities, (&self.name, &spec.name), spec)
                    .or_else(shared)
                    .or_else(|| session_gap(capabilities, (&self.name, &spec.name), spec))
            };
            let demand = Requirement::new(spec, spec.exclusive, gap);
            needs_watchdog(capabilities, demand.exclusive, demand.gate)
        };
        let next = |resource: &LocalResource| {
            resource.pending_spec.as_ref().and_then(Option::as_ref).is_some_and(needs)
        };
        self.resources.values().any(|resource| needs(&resource.spec) || next(resource))
    }
}

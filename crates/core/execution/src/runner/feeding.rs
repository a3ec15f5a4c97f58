//! The watchdog's part: whether other nodes may rely on it, and until when it may be fed.
//!
//! The watchdog is fed as long as every group that nothing else protects is either closed here or before its
//! deadline, and so not any more once one of them could not be stopped in time, whoever was to stop it. Other groups
//! do not matter to it: what a gate is in front of may take its time.
//!
//! A life that begins knows neither what one before it left running, nor until when that may run. It feeds nothing
//! before its own first lease: that tells what this node has (whatever was granted to a life before is applied
//! then), and of the rest that nobody may be running it here any more. What it has may run until the lease ends, and
//! of the rest each resource is probed first. From then on, what runs here was opened by this life.

use super::Runner;
use super::local::{Local, Unit};
use crate::protection::{Demand, GateGap, needs_watchdog, service_unit, unit_gap};
use model::desired::ResourceSpec;
use model::stored::NodeMeans;
use model::{GroupName, Moment};
use resource_api::ResourceId;
use std::time::Duration;

/// Until when, and what says so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feeding {
    /// The deadline.
    pub until: Moment,
    /// Of which group it is. Without one: of none, or of what a life before this one may have left.
    pub group: Option<GroupName>,
}

impl Feeding {
    /// Nothing is here that depends on it.
    pub const FOR_EVER: Self = Self { until: Moment(Duration::MAX), group: None };

    /// It is not known yet what is here.
    pub const NOT_YET: Self = Self { until: Moment(Duration::ZERO), group: None };
}

impl Runner {
    /// Whether every resource here is known to be stopped, or runs under a valid lease.
    #[must_use]
    pub fn runs_only_under_lease(&self, clock: super::Clock) -> bool {
        self.groups.values().all(|local| match local.opened {
            Some(opened) => opened.phase != super::local::Phase::Closing && !self.remaining(clock).is_zero(),
            None => local.units.values().all(|unit| unit.state == planner::State::Offline),
        })
    }

    /// Whether this node has what the database says that it has for a guard. Where it has less, nothing is opened
    /// here until the database says so: others would wait for too short a time.
    pub fn keeps_its_word(&mut self, keeps: bool) {
        self.keeps_its_word = keeps;
    }

    /// The systemd services that run here, with the names of their units.
    #[must_use]
    pub fn services_online(&self) -> Vec<(ResourceId, String)> {
        let units = self.groups.iter().flat_map(|(group, local)| {
            let online = local.units.values().filter(|unit| unit.state.serves());
            online.map(move |unit| (group, &unit.spec))
        });
        let service = |(group, spec): (&GroupName, &ResourceSpec)| {
            let id = ResourceId { group: group.clone(), resource: spec.name.clone() };
            Some((id, service_unit(&spec.kind)?))
        };
        units.filter_map(service).collect()
    }

    /// Whether programs here can write to no storage that other machines have too, as the database says.
    pub fn has_own_storage(&mut self, is_own: bool) {
        self.has_own_storage = is_own;
    }

    /// Until when the watchdog may be fed, on a node that has these gates.
    pub fn feeding(&mut self, means: &NodeMeans) -> Feeding {
        let Some(inherited) = &self.inherited else { return Feeding::NOT_YET };
        let mut feeding = Feeding::FOR_EVER;
        let mut settled = true;
        let is_own = self.has_own_storage;
        for (name, local) in self.groups.iter().filter(|(_, local)| local.needs_watchdog(means, is_own)) {
            let until = match self.holder.deadline(name) {
                Some(until) => until,
                None if self.settled || !local.may_run() => continue,
                None => {
                    settled = false;
                    let lease = self.holder.until().filter(|_| inherited.contains_key(name));
                    lease.unwrap_or_default()
                }
            };
            if until < feeding.until {
                feeding = Feeding { until, group: Some(name.clone()) };
            }
        }
        self.settled |= settled;
        feeding
    }
}

impl Local {
    /// Whether something of it is protected by nothing but a watchdog, as the file had it or has it now.
    fn needs_watchdog(&self, means: &NodeMeans, is_own: bool) -> bool {
        let needs = |spec: &ResourceSpec| {
            let shared = || (!is_own).then(|| GateGap::Storage(String::new()));
            let gap = |spec: &ResourceSpec| unit_gap(means, &self.name, spec).or_else(shared);
            let demand = Demand::new(spec, spec.exclusive, gap);
            needs_watchdog(means, demand.exclusive, demand.gate)
        };
        let next = |unit: &Unit| unit.next.as_ref().and_then(Option::as_ref).is_some_and(needs);
        self.units.values().any(|unit| needs(&unit.spec) || next(unit))
    }
}

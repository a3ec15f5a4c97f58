//! The record of the deadlines that a monitor or the kernel has [enforced](super::enforcement) on one group.

use super::resource_map::ResourceMap;
use model::{Moment, ResourceName};
use resource_api::Verb;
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

/// The deadlines that have been enforced since a group was last opened.
#[derive(Debug, Default)]
pub(super) struct EnforcementLog {
    /// When the group was opened. Anything earlier concerns an earlier opening.
    opened_at: Moment,
    /// The reason why the group is closing, if it is an enforcement.
    stop: Option<Enforcement>,
    /// The latest interruption that has ended without a restart, and the number of the report that followed it.
    gap: Option<(Enforcement, u64)>,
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

    /// Whether an enforcement at this time concerns an earlier opening.
    pub(super) fn is_outdated(&self, at: Moment) -> bool {
        at < self.opened_at
    }

    pub(super) fn stop(&self) -> Option<&Enforcement> {
        self.stop.as_ref()
    }

    pub(super) fn record_stop(&mut self, enforcement: Enforcement) {
        self.stop = Some(enforcement);
    }

    pub(super) fn clear_stop(&mut self) {
        self.stop = None;
    }

    /// The interruption that has ended without a restart since report number `since`.
    pub(super) fn gap_since(&self, since: u64) -> Option<&Enforcement> {
        self.gap.as_ref().filter(|(_, report)| *report > since).map(|(enforcement, _)| enforcement)
    }

    /// Records an interruption that has ended. `report` is the number of the next report.
    pub(super) fn record_gap(&mut self, enforcement: Enforcement, report: u64) {
        self.gap = Some((enforcement, report));
    }

    /// Returns whether the expiry is news: it has happened since the address was last added.
    pub(super) fn record_address_expiry(&mut self, name: &ResourceName, expiry: Enforcement) -> bool {
        let was_restored = self.restored_at.get(name).is_some_and(|restored| expiry.at < *restored);
        let is_news = !self.is_outdated(expiry.at) && !was_restored;
        if is_news {
            self.expired_addresses.insert(name.clone(), expiry);
        }
        is_news
    }

    /// Records a successful start. If the resource `was_serving`, that ends the outage of an expired address.
    pub(super) fn record_start(&mut self, now: Moment, name: &ResourceName, was_serving: bool, report: u64) {
        if let Some(expiry) = self.expired_addresses.remove(name)
            && was_serving
        {
            self.restored_at.insert(name.clone(), now);
            self.record_gap(expiry, report);
        }
    }

    /// The expiry of an address that has not been added again yet.
    pub(super) fn address_expiry(&self, resources: &ResourceMap) -> Option<&Enforcement> {
        let is_being_added = |name| {
            resources.get(name).is_some_and(|it| it.state().is_serving() && it.verb() == Some(Verb::Online))
        };
        self.expired_addresses.iter().find(|(name, _)| is_being_added(*name)).map(|(_, it)| it)
    }

    pub(super) fn record_late_adoption(&mut self, now: Moment) {
        self.previous_monitor_until = Some(now.plus(PREVIOUS_MONITOR_STOP_TIME));
    }

    /// Whether the monitor of a previous daemon may be stopping the group.
    pub(super) fn may_previous_monitor_stop(&self, now: Moment) -> bool {
        self.previous_monitor_until.is_some_and(|until| now < until)
    }
}

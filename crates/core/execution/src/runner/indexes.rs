//! Indexes of the groups, so that the work for an input does not grow with the groups that it does not concern.

use super::Runner;
use super::local::{LocalGroup, LocalResource};
use crate::protection::GateScope;
use model::{GroupName, TypeName};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

#[derive(Debug, Default)]
pub(super) struct Indexes {
    /// Each group under the report number of its last change.
    by_change: BTreeMap<u64, GroupName>,
    /// Includes every group that [needs polling](LocalGroup::needs_polling).
    pub(super) polled: BTreeSet<GroupName>,
    /// Exactly the groups that are open.
    pub(super) open: BTreeSet<GroupName>,
    /// Open groups that are known to need only a new deadline in the monitors at each renewal.
    pub(super) ungated: BTreeSet<GroupName>,
    /// Includes every group that has a virtual IP.
    with_addresses: BTreeSet<GroupName>,
    /// Includes every group that has a service or a systemd unit.
    pub(super) with_services: BTreeSet<GroupName>,
}

impl Indexes {
    /// Must be called whenever a group gains a resource, or the type of one changes.
    pub(super) fn add_resource(&mut self, group: &GroupName, kind: &TypeName) {
        self.polled.insert(group.clone());
        if kind.facts().gate == GateScope::Address {
            self.with_addresses.insert(group.clone());
        }
        if kind.facts().is_service || kind.unit().is_some() {
            self.with_services.insert(group.clone());
        }
    }
}

impl LocalGroup {
    /// Whether the group is open, has no gate, and cannot get one without a new configuration.
    pub(super) fn is_open_without_gates(&self) -> bool {
        self.opened.is_some()
            && !self.is_stop_order_outdated
            && !self.has_pending_spec()
            && self.gates().next().is_none()
    }

    /// Whether the group may await a retry, a periodic check or its adoption.
    pub(super) fn needs_polling(&self) -> bool {
        let is_waiting = |resource: &LocalResource| {
            resource.terminate_retry_at.is_some()
                || resource.obstacle.is_some()
                || resource.newcomer.is_some()
                || resource.is_added
                || resource.has_standby_checks()
                || (resource.state.is_serving() && self.opened.is_none())
        };
        self.resources.values().any(is_waiting)
    }
}

impl Runner {
    pub(super) fn mark_changed(&mut self, group: &GroupName) {
        self.checker.record_change(group);
        self.report_number += 1;
        self.indexes.ungated.remove(group);
        if let Some(local) = self.groups.get_mut(group) {
            let previous = std::mem::replace(&mut local.changed_at_report, self.report_number);
            self.indexes.by_change.remove(&previous);
            self.indexes.by_change.insert(self.report_number, group.clone());
            self.indexes.polled.insert(group.clone());
            match local.opened {
                Some(_) => self.indexes.open.insert(group.clone()),
                None => self.indexes.open.remove(group),
            };
        }
    }

    /// The groups that have changed since report number `since`, oldest change first.
    pub(super) fn changed_groups(&self, since: u64) -> impl Iterator<Item = &LocalGroup> {
        let changes = self.indexes.by_change.range((Bound::Excluded(since), Bound::Unbounded));
        changes.filter_map(|(_, name)| self.groups.get(name))
    }

    /// The groups that periodic work must visit.
    pub(super) fn polled_groups(&self) -> impl Iterator<Item = (&GroupName, &LocalGroup)> {
        self.indexes.polled.iter().filter_map(|name| self.groups.get_key_value(name))
    }

    pub(super) fn groups_with_addresses(&self) -> impl Iterator<Item = (&GroupName, &LocalGroup)> {
        self.indexes.with_addresses.iter().filter_map(|name| self.groups.get_key_value(name))
    }

    pub(super) fn prune_polled_groups(&mut self) {
        self.indexes.polled.retain(|name| self.groups.get(name).is_some_and(LocalGroup::needs_polling));
    }
}

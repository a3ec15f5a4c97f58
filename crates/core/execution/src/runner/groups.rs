//! The groups on this node, with indexes, so that the work for an input does not grow with the groups that it does not
//! concern.

use super::gates::is_open_without_gates;
use super::lifecycle::Phase;
use super::local_group::LocalGroup;
use super::local_resource::{LocalResource, resource_id};
use super::standby_checks::has_periodic_check;
use crate::observation::ServiceKind;
use crate::protection::GateScope;
use model::{GroupName, ResourceName, TypeName};
use planner::State;
use resource_api::ResourceId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

#[derive(Debug)]
pub(super) struct Groups {
    /// An entry stays when its group is removed, so that an incremental report tells the leader of the removal.
    by_name: BTreeMap<GroupName, LocalGroup>,
    /// Increases with each change of the report.
    report_number: u64,
    /// Each group under the report number of its last change.
    by_change: BTreeMap<u64, GroupName>,
    /// Includes every group that [needs polling](needs_polling).
    polled: BTreeSet<GroupName>,
    /// Exactly the groups that are not closed.
    open: BTreeSet<GroupName>,
    /// Open groups that are known to need only a new deadline in the monitors at each renewal.
    ungated: BTreeSet<GroupName>,
    /// Includes every group in which a resource has a pending change.
    outdated: BTreeSet<GroupName>,
    /// Includes every group that has a virtual IP.
    with_addresses: BTreeSet<GroupName>,
    /// Includes every group that has a service, a systemd unit or gated processes.
    with_services: BTreeSet<GroupName>,
}

impl Groups {
    pub(super) fn new(report_number: u64) -> Self {
        Self {
            by_name: BTreeMap::new(),
            report_number,
            by_change: BTreeMap::new(),
            polled: BTreeSet::new(),
            open: BTreeSet::new(),
            ungated: BTreeSet::new(),
            outdated: BTreeSet::new(),
            with_addresses: BTreeSet::new(),
            with_services: BTreeSet::new(),
        }
    }

    pub(super) fn get(&self, name: &GroupName) -> Option<&LocalGroup> {
        self.by_name.get(name)
    }

    pub(super) fn get_mut(&mut self, name: &GroupName) -> Option<&mut LocalGroup> {
        self.by_name.get_mut(name)
    }

    pub(super) fn get_or_insert(&mut self, name: &GroupName) -> &mut LocalGroup {
        self.by_name.entry(name.clone()).or_insert_with(|| LocalGroup::new(name.clone()))
    }

    /// An unknown group is closed.
    pub(super) fn phase(&self, name: &GroupName) -> Phase {
        self.get(name).map_or(Phase::Closed, LocalGroup::phase)
    }

    pub(super) fn resource(&self, group: &GroupName, name: &ResourceName) -> Option<&LocalResource> {
        self.get(group)?.resources.get(name)
    }

    pub(super) fn resource_mut(
        &mut self,
        group: &GroupName,
        name: &ResourceName,
    ) -> Option<&mut LocalResource> {
        self.get_mut(group)?.resources.get_mut(name)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &LocalGroup> {
        self.by_name.values()
    }

    pub(super) fn all_mut(&mut self) -> impl Iterator<Item = &mut LocalGroup> {
        self.by_name.values_mut()
    }

    /// The groups that are not closed.
    pub(super) fn open(&self) -> impl Iterator<Item = &LocalGroup> {
        self.look_up(&self.open)
    }

    /// The groups that periodic work must visit.
    pub(super) fn polled(&self) -> impl Iterator<Item = &LocalGroup> {
        self.look_up(&self.polled)
    }

    pub(super) fn outdated(&self) -> impl Iterator<Item = &LocalGroup> {
        self.look_up(&self.outdated)
    }

    pub(super) fn with_addresses(&self) -> impl Iterator<Item = &LocalGroup> {
        self.look_up(&self.with_addresses)
    }

    pub(super) fn with_services(&self) -> impl Iterator<Item = &LocalGroup> {
        self.look_up(&self.with_services)
    }

    /// In ascending order.
    pub(super) fn ungated_names(&self) -> impl Iterator<Item = &GroupName> {
        self.ungated.iter()
    }

    fn look_up<'g>(&'g self, index: &'g BTreeSet<GroupName>) -> impl Iterator<Item = &'g LocalGroup> {
        index.iter().filter_map(|name| self.get(name))
    }

    pub(super) fn report_number(&self) -> u64 {
        self.report_number
    }

    /// Records a change of the report that concerns no group.
    pub(super) fn advance_report_number(&mut self) {
        self.report_number += 1;
    }

    /// Must be called whenever the phase or the report of a group changes.
    pub(super) fn mark_changed(&mut self, group: &GroupName) {
        self.report_number += 1;
        self.ungated.remove(group);
        if let Some(local) = self.by_name.get_mut(group) {
            let previous = std::mem::replace(&mut local.changed_at_report, self.report_number);
            self.by_change.remove(&previous);
            self.by_change.insert(self.report_number, group.clone());
            self.polled.insert(group.clone());
            match local.phase().is_closed() {
                true => self.open.remove(group),
                false => self.open.insert(group.clone()),
            };
        }
    }

    /// The groups that have changed since report number `since`, oldest change first.
    pub(super) fn changed_since(&self, since: u64) -> impl Iterator<Item = &LocalGroup> {
        let changes = self.by_change.range((Bound::Excluded(since), Bound::Unbounded));
        changes.filter_map(|(_, name)| self.get(name))
    }

    /// Must be called whenever a group gains a resource, or the type of one changes.
    pub(super) fn index_resource(&mut self, group: &GroupName, kind: &TypeName) {
        self.polled.insert(group.clone());
        if kind.facts().gate == GateScope::Address {
            self.with_addresses.insert(group.clone());
        }
        let has_processes = matches!(kind.facts().gate, GateScope::Processes | GateScope::Unit);
        if has_processes || kind.facts().is_service || kind.unit().is_some() {
            self.with_services.insert(group.clone());
        }
    }

    pub(super) fn mark_outdated(&mut self, group: &GroupName) {
        self.outdated.insert(group.clone());
    }

    pub(super) fn mark_ungated(&mut self, groups: Vec<GroupName>) {
        self.ungated.extend(groups);
    }

    /// Must be called after a new configuration was applied.
    pub(super) fn index_configuration(&mut self) {
        self.ungated.clear();
        let outdated = self.all().filter(|local| local.has_pending_change());
        self.outdated = outdated.map(|local| local.name.clone()).collect();
    }

    pub(super) fn prune_polled(&mut self) {
        self.polled.retain(|name| self.by_name.get(name).is_some_and(needs_polling));
    }

    pub(super) fn prune_outdated(&mut self) {
        self.outdated.retain(|name| self.by_name.get(name).is_some_and(LocalGroup::has_pending_change));
    }

    /// Describes the first index that is wrong about a group.
    pub(super) fn check_indexes(&self, local: &LocalGroup) -> Result<(), String> {
        let group = &local.name;
        if local.phase().is_closed() == self.open.contains(group) {
            return Err(format!("the index of open groups is outdated for group {group}"));
        }
        if self.ungated.contains(group) && !is_open_without_gates(local) {
            return Err(format!("the index of ungated groups is outdated for group {group}"));
        }
        let is_observed = local.resources.values().any(|it| ServiceKind::from_spec(&it.spec).is_some());
        if is_observed && !self.with_services.contains(group) {
            return Err(format!("group {group} has a service, but is not observed"));
        }
        if needs_polling(local) && !self.polled.contains(group) {
            return Err(format!("group {group} has periodic work, but is not polled"));
        }
        if local.has_pending_change() && !self.outdated.contains(group) {
            return Err(format!("group {group} has a pending configuration, but is not listed as outdated"));
        }
        Ok(())
    }
}

/// The resources of these groups that match.
pub(super) fn select_resources<'g>(
    groups: impl Iterator<Item = &'g LocalGroup>,
    matches: impl Fn(&LocalGroup, &ResourceName, &LocalResource) -> bool,
) -> Vec<ResourceId> {
    let mut selected = Vec::new();
    for local in groups {
        let matching = local.resources.iter().filter(|(name, resource)| matches(local, name, resource));
        selected.extend(matching.map(|(name, _)| resource_id(&local.name, name)));
    }
    selected
}

/// Whether the group may await a retry, a periodic check or its adoption.
fn needs_polling(local: &LocalGroup) -> bool {
    local.resources.values().any(|resource| {
        resource.state() == State::StopFailed
            || resource.obstacle.is_present()
            || resource.admission.is_newcomer()
            || has_periodic_check(&resource.spec)
            || resource.has_unfinished_stop()
            || (resource.state().is_serving() && local.phase().is_closed())
    })
}

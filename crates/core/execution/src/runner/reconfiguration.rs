//! Applies changes of the configuration to the groups on this node.
//!
//! A resource keeps the type and parameters of its start until it is stopped. All other settings apply immediately.

use super::calls::id;
use super::local::{Local, Phase, Unit};
use super::newcomers::Newcomer;
use super::{Effect, Runner};
use crate::protection::is_gated;
use model::desired::{ClusterSpec, GroupSpec};
use model::{GroupName, ResourceName};
use planner::State;
use resource_api::Verb;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Runner {
    pub(super) fn follow_file(&mut self, spec: &Arc<ClusterSpec>) {
        self.spec = Arc::clone(spec);
        for group in &spec.groups {
            if self.groups.get(&group.name).is_none_or(|local| !local.is_of(group)) {
                self.take_up(group);
            }
        }
        let known: BTreeSet<&GroupName> = spec.groups.iter().map(|group| &group.name).collect();
        let removed: Vec<GroupName> = self.groups.keys().filter(|name| !known.contains(name)).cloned().collect();
        for name in removed {
            self.take_away(&name);
        }
        self.spent.retain(|name, _| known.contains(name) || self.held.contains_key(name));
    }

    /// Applies the configuration of a new or changed group.
    fn take_up(&mut self, spec: &GroupSpec) {
        let gates = self.written_gates(&spec.name);
        let local = self.groups.entry(spec.name.clone()).or_insert_with(|| Local::new(spec.clone()));
        local.spec = Some(spec.clone());
        local.is_stop_order_outdated = true;
        let mut unknown = Vec::new();
        for item in &spec.resources {
            match local.units.get_mut(&item.name) {
                None => {
                    let mut resource = Self::new_unit(&mut self.notes, &id(&spec.name, &item.name), item);
                    resource.newcomer = local.runs_without(&item.name).then(Newcomer::default);
                    resource.is_added = resource.newcomer.is_some();
                    self.effects.push(Effect::Open(resource.instance(&spec.name)));
                    local.units.insert(item.name.clone(), resource);
                    unknown.push(item.name.clone());
                }
                Some(resource) => {
                    resource.next = Some(Some(item.clone()));
                    if resource.is_paused() {
                        // The resource is not running. The leader will order a new start.
                        resource.state = State::Offline;
                    }
                    if settle(&spec.name, resource, &mut self.effects) {
                        resource.newcomer = resource.newcomer.take().map(|_| Newcomer::default());
                    }
                }
            }
        }
        for item in &spec.resources {
            if let Some(resource) = local.units.get_mut(&item.name) {
                let implied = spec.implied_order(item);
                resource.after = implied.disks.into_iter().chain(implied.addresses).cloned().collect();
            }
        }
        let removed =
            local.units.iter_mut().filter(|(name, _)| !spec.resources.iter().any(|item| item.name == **name));
        for (_, resource) in removed {
            resource.next = Some(None);
        }
        self.sweep(&spec.name);
        self.remove_unused_gates(&spec.name, gates);
        for name in unknown {
            self.call(&spec.name, &name, Verb::Probe);
        }
        self.touch(&spec.name);
    }

    /// Stops a group that was removed from the configuration, without waiting for an order.
    pub(super) fn take_away(&mut self, name: &GroupName) {
        let Some(local) = self.groups.get_mut(name) else { return };
        local.spec = None;
        for resource in local.units.values_mut() {
            resource.next = Some(None);
        }
        if let Some(opened) = &mut local.opened {
            opened.phase = Phase::Closing;
            self.wind_down(name);
        } else {
            for resource in local.next_to_stop() {
                // Cannot fail: the resource exists.
                let _ = self.stop(name, &resource);
            }
        }
        let gates = self.written_gates(name);
        self.sweep(name);
        self.remove_unused_gates(name, gates);
    }

    /// Unregisters the resources that were removed from the configuration and have stopped.
    pub(super) fn sweep(&mut self, name: &GroupName) {
        let Some(local) = self.groups.get_mut(name) else { return };
        let is_done =
            |resource: &Unit| resource.next == Some(None) && resource.state == State::Offline && resource.call.is_none();
        let done: Vec<ResourceName> =
            local.units.iter().filter(|(_, resource)| is_done(resource)).map(|(name, _)| name.clone()).collect();
        for removed in done {
            local.units.remove(&removed);
            self.effects.push(Effect::Forget(id(name, &removed)));
        }
        // The group's entry stays even if it is empty, so that an incremental report tells the leader of the removal.
    }
}

/// Applies a resource's pending configuration if that needs no restart, or if the resource is not running. Otherwise
/// marks a running resource as changed. Returns whether the parameters registered with the monitor have changed.
pub(super) fn settle(group: &GroupName, resource: &mut Unit, effects: &mut Vec<Effect>) -> bool {
    let Some(Some(next)) = &resource.next else { return false };
    let is_unstarted = resource.state == State::Unknown && !resource.has_note;
    if next.runs_like(&resource.spec) || resource.state == State::Offline || is_unstarted {
        let before = resource.instance(group);
        let was_gated = is_gated(&resource.spec);
        resource.spec = next.clone();
        resource.keeps_gate |= was_gated && resource.state != State::Offline;
        if resource.has_note && !was_gated && is_gated(&resource.spec) {
            // The next incarnation must renew this gate, even if the configuration has dropped it by then.
            effects.push(Effect::NoteStart(id(group, &resource.spec.name), resource.spec.clone()));
        }
        resource.next = None;
        if resource.state == State::Changed {
            resource.state = State::Online;
        }
        let after = resource.instance(group);
        if after != before {
            effects.push(Effect::Open(after));
            // Results for the previous parameters do not apply to the new ones.
            resource.forget_obstacle();
            resource.text.clear();
            resource.unproven = true;
            if resource.state == State::Offline {
                // Neither does the result of a check that is in progress.
                resource.call = None;
            }
            return true;
        }
    } else if resource.state == State::Online {
        resource.state = State::Changed;
    }
    false
}

//! Applies changes of the configuration to the groups on this node.
//!
//! A resource keeps the type and parameters of its start until it is stopped. All other settings take effect at once.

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
        let gone: Vec<GroupName> = self.groups.keys().filter(|name| !known.contains(name)).cloned().collect();
        for name in gone {
            self.take_away(&name);
        }
        self.spent.retain(|name, _| known.contains(name) || self.held.contains_key(name));
    }

    /// The file has a group that is not known here, or has it otherwise.
    fn take_up(&mut self, spec: &GroupSpec) {
        let gates = self.written_gates(&spec.name);
        let local = self.groups.entry(spec.name.clone()).or_insert_with(|| Local::new(spec.clone()));
        local.spec = Some(spec.clone());
        local.is_stop_order_outdated = true;
        let mut unknown = Vec::new();
        for one in &spec.resources {
            match local.units.get_mut(&one.name) {
                None => {
                    let mut unit = Self::new_unit(&mut self.notes, &id(&spec.name, &one.name), one);
                    unit.newcomer = local.runs_without(&one.name).then(Newcomer::default);
                    unit.is_added = unit.newcomer.is_some();
                    self.effects.push(Effect::Open(unit.instance(&spec.name)));
                    local.units.insert(one.name.clone(), unit);
                    unknown.push(one.name.clone());
                }
                Some(unit) => {
                    unit.next = Some(Some(one.clone()));
                    if unit.is_paused() {
                        // Nothing of it is here. The leader has it started again.
                        unit.state = State::Offline;
                    }
                    if settle(&spec.name, unit, &mut self.effects) {
                        unit.newcomer = unit.newcomer.take().map(|_| Newcomer::default());
                    }
                }
            }
        }
        for one in &spec.resources {
            if let Some(unit) = local.units.get_mut(&one.name) {
                let implied = spec.implied_order(one);
                unit.after = implied.disks.into_iter().chain(implied.addresses).cloned().collect();
            }
        }
        let gone =
            local.units.iter_mut().filter(|(name, _)| !spec.resources.iter().any(|one| one.name == **name));
        for (_, unit) in gone {
            unit.next = Some(None);
        }
        self.sweep(&spec.name);
        self.remove_unused_gates(&spec.name, gates);
        for one in unknown {
            self.call(&spec.name, &one, Verb::Probe);
        }
        self.touch(&spec.name);
    }

    /// The file has a group no more: what runs of it is stopped, whoever leads.
    pub(super) fn take_away(&mut self, name: &GroupName) {
        let Some(local) = self.groups.get_mut(name) else { return };
        local.spec = None;
        for unit in local.units.values_mut() {
            unit.next = Some(None);
        }
        if let Some(opened) = &mut local.opened {
            opened.phase = Phase::Closing;
            self.wind_down(name);
        } else {
            for one in local.next_to_stop() {
                // It is known here.
                let _ = self.stop(name, &one);
            }
        }
        let gates = self.written_gates(name);
        self.sweep(name);
        self.remove_unused_gates(name, gates);
    }

    /// What the file does not know any more, and does not run, is forgotten.
    pub(super) fn sweep(&mut self, name: &GroupName) {
        let Some(local) = self.groups.get_mut(name) else { return };
        let is_done =
            |unit: &Unit| unit.next == Some(None) && unit.state == State::Offline && unit.call.is_none();
        let done: Vec<ResourceName> =
            local.units.iter().filter(|(_, unit)| is_done(unit)).map(|(name, _)| name.clone()).collect();
        for one in done {
            local.units.remove(&one);
            self.effects.push(Effect::Forget(id(name, &one)));
        }
        // Who follows the reports has to hear of it once more: it stays, empty.
    }
}

/// Takes up what the file says now, where it makes no difference to what runs, or nothing does.
/// Whether it is started in another way from now on.
pub(super) fn settle(group: &GroupName, unit: &mut Unit, effects: &mut Vec<Effect>) -> bool {
    let Some(Some(next)) = &unit.next else { return false };
    let is_open = unit.state == State::Unknown && !unit.has_note;
    if next.runs_like(&unit.spec) || unit.state == State::Offline || is_open {
        let before = unit.instance(group);
        let was_gated = is_gated(&unit.spec);
        unit.spec = next.clone();
        unit.keeps_gate |= was_gated && unit.state != State::Offline;
        if unit.has_note && !was_gated && is_gated(&unit.spec) {
            // The next daemon must renew this gate, even if the configuration has dropped it by then.
            effects.push(Effect::NoteStart(id(group, &unit.spec.name), unit.spec.clone()));
        }
        unit.next = None;
        if unit.state == State::Changed {
            unit.state = State::Online;
        }
        let now = unit.instance(group);
        if now != before {
            effects.push(Effect::Open(now));
            // What is known of the former parameters says nothing of these.
            unit.forget_obstacle();
            unit.text.clear();
            unit.unproven = true;
            if unit.state == State::Offline {
                // So does the answer to a look that has begun.
                unit.call = None;
            }
            return true;
        }
    } else if unit.state == State::Online {
        unit.state = State::Changed;
    }
    false
}

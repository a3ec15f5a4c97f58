//! Checks the invariants in the header of `runner` after each input, in builds with debug assertions.
//!
//! Only the groups that have changed are checked. All groups are checked after a heartbeat and after a new revision.

use super::local::{LocalGroup, LocalResource, Phase};
use super::{Effect, Runner};
use lease::GroupGeneration;
use model::{Generation, GroupName, Moment, Revision};
use planner::State;
use resource_api::{ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};

/// The state that the checks keep between inputs. It stays empty without debug assertions.
#[derive(Debug, Default)]
pub(super) struct Checker {
    /// The groups that have changed since the last check.
    changed: BTreeSet<GroupName>,
    /// The time of the heartbeat since the last check, if there was one.
    heartbeat: Option<Moment>,
    /// The revision at the last check.
    revision: Revision,
    /// The latest generation of each group for which a release was emitted.
    released: BTreeMap<GroupName, Generation>,
    /// The latest call with side effects of each resource, unless it was cancelled.
    operations: BTreeMap<ResourceId, u64>,
}

impl Checker {
    pub(super) fn record_change(&mut self, group: &GroupName) {
        if cfg!(debug_assertions) {
            self.changed.insert(group.clone());
        }
    }

    pub(super) fn record_heartbeat(&mut self, now: Moment) {
        self.heartbeat = Some(now);
    }

    /// Checks an effect against the earlier ones. `calls` are the calls whose results have not arrived.
    fn check_effect(
        &mut self,
        effect: &Effect,
        calls: &BTreeMap<u64, (ResourceId, Verb)>,
    ) -> Result<(), String> {
        match effect {
            Effect::OpenGate { ownership, .. }
                if self.released.get(&ownership.group) >= Some(&ownership.generation) =>
            {
                return Err(format!("{ownership} is opened after its release"));
            }
            Effect::Release(GroupGeneration { group, generation }) => {
                let released = self.released.entry(group.clone()).or_default();
                *released = (*generation).max(*released);
            }
            Effect::CancelCall(call) => {
                if let Some((id, _)) = calls.get(call).filter(|(id, _)| self.operations.get(id) == Some(call))
                {
                    self.operations.remove(id);
                }
            }
            Effect::Call { call, id, verb, .. } => {
                if let Some((_, earlier)) = self.operations.remove(id).and_then(|earlier| calls.get(&earlier))
                {
                    return Err(format!("{id} receives the call `{verb}` while `{earlier}` is in progress"));
                }
                if !verb.is_read_only() {
                    self.operations.insert(id.clone(), *call);
                }
                self.record_change(&id.group);
            }
            _ => {}
        }
        Ok(())
    }
}

impl Runner {
    /// Describes the first invariant that the pending effects or the current state violate.
    pub(super) fn check_invariants(&mut self) -> Result<(), String> {
        for (index, effect) in self.effects.iter().enumerate() {
            self.checker.check_effect(effect, &self.calls)?;
            if let Effect::Release(ownership) = effect {
                self.check_release(ownership, self.effects[..index].last())?;
            }
        }
        let (changed, heartbeat) = (std::mem::take(&mut self.checker.changed), self.checker.heartbeat.take());
        let has_new_revision = std::mem::replace(&mut self.checker.revision, self.revision) != self.revision;
        if has_new_revision || heartbeat.is_some() {
            self.groups.values().try_for_each(|local| self.check_group(local))?;
        } else {
            changed
                .iter()
                .filter_map(|name| self.groups.get(name))
                .try_for_each(|local| self.check_group(local))?;
        }
        heartbeat.map_or(Ok(()), |now| self.check_closing(now))
    }

    /// An ownership is released only after its group has stopped and was closed.
    fn check_release(&self, ownership: &GroupGeneration, previous: Option<&Effect>) -> Result<(), String> {
        if !matches!(previous, Some(Effect::GroupClosed { group, .. }) if *group == ownership.group) {
            return Err(format!("{ownership} is released before it is closed"));
        }
        // The same input may have opened a later generation, or added a resource that is still being probed.
        let is_reopened =
            |local: &&LocalGroup| local.opened.is_some_and(|opened| opened.generation > ownership.generation);
        let local = self.groups.get(&ownership.group).filter(|local| !is_reopened(local));
        let mut resources = local.into_iter().flat_map(|local| local.resources.iter());
        match resources.find(|(_, resource)| resource.state.may_run() && resource.state != State::Unknown) {
            Some((name, resource)) => {
                Err(format!("{ownership} is released while {name} is {:?}", resource.state))
            }
            None => Ok(()),
        }
    }

    fn check_group(&self, local: &LocalGroup) -> Result<(), String> {
        let group = &local.name;
        if let Some(opened) = local.opened.filter(|opened| opened.phase != Phase::Closing) {
            let generation = opened.generation;
            if self.held.get(group) != Some(&generation) {
                return Err(format!("group {group} is open in generation {generation}, which is not held"));
            }
            if self.inherited.as_ref().is_none_or(|inherited| inherited.get(group) == Some(&generation)) {
                return Err(format!(
                    "group {group} is open, but a previous incarnation may have released it"
                ));
            }
        }
        if local.opened.is_some() != self.indexes.open.contains(group) {
            return Err(format!("the index of open groups is outdated for group {group}"));
        }
        if self.indexes.ungated.contains(group) && !local.is_open_without_gates() {
            return Err(format!("the index of ungated groups is outdated for group {group}"));
        }
        if local.needs_polling() && !self.indexes.polled.contains(group) {
            return Err(format!("group {group} has periodic work, but is not polled"));
        }
        if local.has_pending_spec() && !self.outdated_groups.contains(group) {
            return Err(format!("group {group} has a pending configuration, but is not listed as outdated"));
        }
        for (name, resource) in local.resources.iter() {
            check_resource(local, resource).map_err(|why| format!("{group}/{name} {why}"))?;
        }
        Ok(())
    }

    /// After a heartbeat, every group past its deadline is closing, and every closing group is making progress.
    fn check_closing(&self, now: Moment) -> Result<(), String> {
        for ownership in self.holder.overdue_ownerships(now) {
            let opened = self.groups.get(&ownership.group).and_then(|local| local.opened);
            if opened.is_some_and(|opened| {
                opened.generation == ownership.generation && opened.phase != Phase::Closing
            }) {
                return Err(format!("{ownership} is past its deadline, but is not being stopped"));
            }
        }
        let is_stuck = |local: &&LocalGroup| {
            local.opened.is_some_and(|opened| opened.phase == Phase::Closing)
                && local
                    .resources
                    .values()
                    .all(|resource| resource.call.is_none() && resource.state != State::StopFailed)
                && !self.may_still_receive(&local.name)
        };
        match self.groups.values().find(is_stuck) {
            Some(local) => {
                Err(format!("group {} is closing, but none of its resources is being stopped", local.name))
            }
            None => Ok(()),
        }
    }
}

fn check_resource(local: &LocalGroup, resource: &LocalResource) -> Result<(), &'static str> {
    let verb = resource.call.map(|(_, verb)| verb);
    let is_starting = matches!(verb, Some(Verb::Online | Verb::MigrateFrom));
    if is_starting && local.opened.is_none_or(|opened| opened.phase == Phase::Opening) {
        return Err("is started before its group is open");
    }
    if is_starting && !resource.has_start_note {
        return Err("is started without a start note");
    }
    match resource.state {
        State::Stopping if !matches!(verb, Some(Verb::Offline | Verb::Terminate)) => {
            Err("is stopping, but neither a stop nor a termination is in progress")
        }
        State::StopFailed if verb.is_none() && resource.terminate_retry_at.is_none() => {
            Err("could not be stopped, and its termination is not retried")
        }
        _ => Ok(()),
    }
}

//! Checks the invariants in the header of `runner` after each input, in builds with debug assertions.
//!
//! Only the groups that have changed are checked. All groups are checked after a heartbeat and after a new revision.

use super::effects::{Effect, Outbox};
use super::groups::Groups;
use super::lifecycle::Phase;
use super::local_group::LocalGroup;
use super::local_migration::Migrations;
use super::local_resource::LocalResource;
use super::ownerships::Ownerships;
use lease::{GroupGeneration, LeaseHolder};
use model::{Generation, GroupName, Moment, Revision};
use planner::State;
use resource_api::{ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};

/// The parts of the runner that the invariants concern.
#[derive(Clone, Copy)]
pub(super) struct Parts<'r> {
    pub(super) revision: Revision,
    pub(super) groups: &'r Groups,
    pub(super) ownerships: &'r Ownerships,
    pub(super) holder: &'r LeaseHolder,
    pub(super) migrations: &'r Migrations,
    pub(super) outbox: &'r Outbox,
}

/// The state that the checks keep between inputs. It stays empty without debug assertions.
#[derive(Debug, Default)]
pub(super) struct Checker {
    /// The report number at the last check.
    report_number: u64,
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
    pub(super) fn record_heartbeat(&mut self, now: Moment) {
        self.heartbeat = Some(now);
    }

    /// Describes the first invariant that the pending effects or the current state violate.
    pub(super) fn check(&mut self, parts: Parts<'_>) -> Result<(), String> {
        let (groups, effects) = (parts.groups, parts.outbox.effects());
        let since = std::mem::replace(&mut self.report_number, groups.report_number());
        let mut changed: BTreeSet<&GroupName> =
            groups.changed_since(since).map(|local| &local.name).collect();
        for (index, effect) in effects.iter().enumerate() {
            self.check_effect(effect, parts.outbox)?;
            match effect {
                Effect::Release(ownership) => parts.check_release(ownership, effects[..index].last())?,
                Effect::Call { id, .. } => changed.extend([&id.group]),
                _ => {}
            }
        }
        let heartbeat = self.heartbeat.take();
        let has_new_revision = std::mem::replace(&mut self.revision, parts.revision) != parts.revision;
        if has_new_revision || heartbeat.is_some() {
            groups.all().try_for_each(|local| parts.check_group(local))?;
        } else {
            changed
                .iter()
                .filter_map(|name| groups.get(name))
                .try_for_each(|local| parts.check_group(local))?;
        }
        heartbeat.map_or(Ok(()), |now| parts.check_closing(now))
    }

    /// Checks an effect against the earlier ones.
    fn check_effect(&mut self, effect: &Effect, outbox: &Outbox) -> Result<(), String> {
        match effect {
            Effect::OpenGate { ownership, .. }
                if ownership.generation != Generation::ARBITRATED
                    && self.released.get(&ownership.group) >= Some(&ownership.generation) =>
            {
                return Err(format!("{ownership} is opened after its release"));
            }
            Effect::Release(GroupGeneration { group, generation }) => {
                let released = self.released.entry(group.clone()).or_default();
                *released = (*generation).max(*released);
            }
            Effect::CancelCall(call) => {
                if let Some((id, _)) =
                    outbox.find_call(*call).filter(|(id, _)| self.operations.get(id) == Some(call))
                {
                    self.operations.remove(id);
                }
            }
            Effect::Call { call, id, verb, .. } => {
                if let Some((_, earlier)) =
                    self.operations.remove(id).and_then(|earlier| outbox.find_call(earlier))
                {
                    return Err(format!("{id} receives the call `{verb}` while `{earlier}` is in progress"));
                }
                if !verb.is_read_only() {
                    self.operations.insert(id.clone(), *call);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Parts<'_> {
    /// An ownership is released only after its group has stopped and was closed.
    fn check_release(self, ownership: &GroupGeneration, previous: Option<&Effect>) -> Result<(), String> {
        if !matches!(previous, Some(Effect::GroupClosed { group, .. }) if *group == ownership.group) {
            return Err(format!("{ownership} is released before it is closed"));
        }
        // The same input may have opened a later generation, or added a resource that is still being probed.
        let is_reopened = |local: &&LocalGroup| local.phase().generation() > Some(ownership.generation);
        let local = self.groups.get(&ownership.group).filter(|local| !is_reopened(local));
        let mut resources = local.into_iter().flat_map(|local| local.resources.iter());
        match resources.find(|(_, resource)| resource.state().may_run() && resource.state() != State::Unknown)
        {
            Some((name, resource)) => {
                Err(format!("{ownership} is released while {name} is {:?}", resource.state()))
            }
            None => Ok(()),
        }
    }

    fn check_group(self, local: &LocalGroup) -> Result<(), String> {
        let group = &local.name;
        if let Phase::Opening(generation) | Phase::Open(generation) = local.phase() {
            if self.ownerships.generation(group) != Some(generation) {
                return Err(format!("group {group} is open in generation {generation}, which is not held"));
            }
            let may_be_inherited = !self.ownerships.is_inheritance_known()
                || self.ownerships.inherited_generation(group) == Some(generation);
            if may_be_inherited && generation != Generation::ARBITRATED {
                return Err(format!(
                    "group {group} is open, but a previous incarnation may have released it"
                ));
            }
        }
        self.groups.check_indexes(local)?;
        for (name, resource) in local.resources.iter() {
            check_resource(local.phase(), resource).map_err(|why| format!("{group}/{name} {why}"))?;
        }
        Ok(())
    }

    /// After a heartbeat, every group past its deadline is closing, and every closing group is making progress.
    fn check_closing(self, now: Moment) -> Result<(), String> {
        for ownership in self.holder.overdue_ownerships(now) {
            let phase = self.groups.phase(&ownership.group);
            if phase.generation() == Some(ownership.generation) && !phase.is_closing() {
                return Err(format!("{ownership} is past its deadline, but is not being stopped"));
            }
        }
        let is_stuck = |local: &&LocalGroup| {
            local.phase().is_closing()
                && local.resources.values().all(|it| it.call.is_none() && it.state() != State::StopFailed)
                && !self
                    .migrations
                    .get(&local.name)
                    .is_some_and(|migration| migration.may_still_receive(local))
        };
        match self.groups.all().find(is_stuck) {
            Some(local) => {
                Err(format!("group {} is closing, but none of its resources is being stopped", local.name))
            }
            None => Ok(()),
        }
    }
}

fn check_resource(phase: Phase, resource: &LocalResource) -> Result<(), &'static str> {
    let is_starting = matches!(resource.verb(), Some(Verb::Online | Verb::MigrateFrom));
    if is_starting && matches!(phase, Phase::Closed | Phase::Opening(_)) {
        return Err("is started before its group is open");
    }
    if is_starting && !resource.has_start_note() {
        return Err("is started without a start note");
    }
    if resource.state() == State::Stopping
        && !matches!(resource.verb(), Some(Verb::Offline | Verb::Terminate))
    {
        return Err("is stopping, but neither a stop nor a termination is in progress");
    }
    if resource.state().is_serving() && resource.admission.is_newcomer() {
        return Err("serves, but is still a newcomer");
    }
    Ok(())
}

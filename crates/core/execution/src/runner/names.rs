//! The boundary between runtime names and configured names.
//!
//! The runner, the monitors and the gates know only runtime names, so a rename changes nothing for them. The database is
//! translated when it is applied, and the effects that are meant for it or for the event log when they are taken.

use super::{Effect, Notice, Runner};
use crate::order::ObservedFailure;
use continuity::NameMap;
use model::GroupName;
use model::stored::ClusterState;
use resource_api::ResourceId;
use std::borrow::Cow;

impl Runner {
    /// Returns the database with runtime names. Later effects get its configured names.
    pub(crate) fn translate_database<'s>(&mut self, state: &'s ClusterState) -> Cow<'s, ClusterState> {
        self.configured_as_of = state.configured_as_of();
        self.translator.runtime_state(state)
    }

    pub(super) fn translate_effects(&mut self) {
        let names = self.translator.configured_names();
        for effect in self.effects.iter_mut().filter(|_| !names.is_empty()) {
            match effect {
                Effect::Propose(command) => names.rename_command(command),
                Effect::Release(ownership) => ownership.group = names.map_group(&ownership.group),
                Effect::RecordFailure(group, failure) => {
                    failure.resource = names.map_resource(group, &failure.resource);
                    *group = names.map_group(group);
                }
                Effect::StrayAddress(id, _) => rename_id(names, id),
                Effect::Notify(notice) => rename_notice(names, notice),
                _ => {}
            }
        }
    }

    /// Removes a failure from the reports, because the database now contains it. The arguments are those of
    /// [`Effect::RecordFailure`].
    pub fn on_failure_recorded(&mut self, group: &GroupName, failure: &ObservedFailure) {
        let names = self.translator.configured_names();
        // The group or the resource may have been renamed since the effect.
        let is_alike = |other: &ObservedFailure| other.at == failure.at && other.reason == failure.reason;
        let candidates = self.groups.values().flat_map(|local| {
            let alike = local.failures.iter().enumerate().filter(|(_, other)| is_alike(other));
            alike.map(|(index, other)| (&local.name, index, &other.resource))
        });
        let best = candidates.min_by_key(|(name, _, resource)| {
            (names.map_group(name) != *group, names.map_resource(name, resource) != failure.resource)
        });
        let Some((name, index)) = best.map(|(name, index, _)| (name.clone(), index)) else { return };
        self.groups.get_mut(&name).into_iter().for_each(|local| drop(local.failures.remove(index)));
        self.mark_changed(&name);
    }
}

fn rename_id(names: &NameMap, id: &mut ResourceId) {
    id.resource = names.map_resource(&id.group, &id.resource);
    id.group = names.map_group(&id.group);
}

fn rename_notice(names: &NameMap, notice: &mut Notice) {
    match notice {
        Notice::Restarting(id, _) | Notice::StoppedWithoutDaemon(id) => rename_id(names, id),
        Notice::LeaseExpired(group) | Notice::DeadlineMissed(group, _) => *group = names.map_group(group),
    }
}

//! The boundary between runtime names and configured names.
//!
//! The runner, the monitors and the gates know only runtime names, so a rename changes nothing for them. The database is
//! translated when it is applied, and the effects that are meant for it or for the event log when they are taken.

use super::groups::Groups;
use super::{Effect, Notice};
use crate::order::ObservedFailure;
use continuity::NameMap;
use model::GroupName;
use resource_api::ResourceId;

/// `names` maps runtime names to configured names.
pub(super) fn translate_effects(names: &NameMap, effects: &mut [Effect]) {
    if names.is_empty() {
        return;
    }
    for effect in effects {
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

/// Finds the failure of an [`Effect::RecordFailure`]. Returns the runtime name of its group, and its index there.
pub(super) fn find_failure(
    names: &NameMap,
    groups: &Groups,
    group: &GroupName,
    failure: &ObservedFailure,
) -> Option<(GroupName, usize)> {
    // The group or the resource may have been renamed since the effect.
    let is_alike = |other: &ObservedFailure| other.at == failure.at && other.reason == failure.reason;
    let candidates = groups.all().flat_map(|local| {
        let alike = local.failures.iter().enumerate().filter(|(_, other)| is_alike(other));
        alike.map(|(index, other)| (&local.name, index, &other.resource))
    });
    let best = candidates.min_by_key(|(name, _, resource)| {
        (names.map_group(name) != *group, names.map_resource(name, resource) != failure.resource)
    });
    best.map(|(name, index, _)| (name.clone(), index))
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

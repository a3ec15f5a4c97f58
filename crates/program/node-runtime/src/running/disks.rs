//! Shared disks: tells the monitors which devices are in use, and raises an alarm for a disk that could be reserved.

use crate::member::LocalMember;
use api::{Alarm, GroupStatus, ResourceState};
use model::desired::ExclusiveClaim;
use model::stored::ClusterState;
use resource_api::cluster::{DiskUser, RESERVATION_PREVENTED};
use resource_api::{Outcome, ResourceId, Verb};

/// The block devices of all groups and of the disk witness; `None` before protocol 3.
pub(super) fn collect_disk_users(state: &ClusterState) -> Option<Vec<DiskUser>> {
    let of_groups = state.spec.groups.iter().flat_map(|group| {
        group.resources.iter().filter_map(move |resource| match resource.exclusive_claim()? {
            (_, ExclusiveClaim::Disk(device)) => Some(DiskUser { group: Some(group.name.clone()), device }),
            _ => None,
        })
    });
    let witness = state.vote_place().and_then(|(_, place)| place.at.strip_prefix("disk:"));
    let witness = witness.map(|device| DiskUser { group: None, device: device.to_owned() });
    state.supports_protocol(3).then(|| of_groups.chain(witness).collect())
}

/// Logs a start that has mounted a disk without a reservation because of the configuration.
pub(super) fn log_unreserved_start(node: &LocalMember, id: &ResourceId, verb: Verb, outcome: &Outcome) {
    if verb == Verb::Online
        && outcome.is_success()
        && let Some((_, problem)) = outcome.text.split_once(RESERVATION_PREVENTED)
    {
        let resource = id.to_configured(&node.runtime_names()).to_string();
        node.log.raise(events::DiskNotReserved { resource, problem: problem.to_owned() });
    }
}

/// The alarms for the disks of a group that were mounted without a reservation because of the configuration.
pub(crate) fn unreserved_disk_alarms(group: &GroupStatus) -> impl Iterator<Item = Alarm> + '_ {
    let mounted = group.resources.iter().filter(|resource| resource.state == ResourceState::Online);
    mounted.filter_map(move |resource| {
        let (_, why) = resource.reason.as_deref()?.split_once(RESERVATION_PREVENTED)?;
        Some(Alarm {
            event: events::DiskNotReserved::ENTRY.id,
            node: group.owner.clone()?,
            text: format!("the disk of {}/{} is not reserved: {why}", group.name, resource.name),
        })
    })
}

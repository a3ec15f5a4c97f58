//! The changes of the reservation records, independent of the rest of the state so that the model check can run them.
//!
//! `revision` is always the revision that the change creates. A returned flag tells whether anything changed.

use model::stored::{FormerDiskOwner, ReservationChange, Reservations};
use model::{Generation, GroupName, NodeId, ResourceName, Revision};

/// Applies a change by the node that holds the group in `generation`.
///
/// A former owner stops being one only with its `Finish`, which shows that it holds the reservation. A new assignment
/// shows nothing: the leader may lack the node's report, and the old mount may still exist.
pub fn apply_change(
    reservations: &mut Reservations,
    revision: Revision,
    (group, resource): (&GroupName, &ResourceName),
    (node, generation): (NodeId, Generation),
    change: &ReservationChange,
) -> bool {
    match change {
        // Even if the fence is already withdrawn, the new version invalidates a `Finish` that is still in flight.
        ReservationChange::Withdraw { token } => {
            let record = reservations.records.entry(group.clone()).or_default();
            let record = record.entry(resource.clone()).or_default();
            (record.version, record.token, record.finished_in) = (revision, *token, None);
        }
        ReservationChange::Finish { if_version, disks } => {
            let record = reservations.records.get_mut(group).and_then(|records| records.get_mut(resource));
            let Some(record) = record.filter(|record| record.version == *if_version && !disks.is_empty())
            else {
                return false;
            };
            (record.version, record.finished_in) = (revision, Some(generation));
            record.disks.clone_from(disks);
            let is_own = |former: &FormerDiskOwner| {
                former.node == node && former.group == *group && former.resource == *resource
            };
            remove_former_owners(reservations, revision, is_own);
        }
    }
    reservations.version = revision;
    true
}

/// Records a node as a former owner of each disk whose reservation was a fence when its ownership was revoked.
pub fn record_revocation(
    reservations: &mut Reservations,
    revision: Revision,
    node: NodeId,
    (group, generation): (&GroupName, Generation),
) {
    let records = reservations.records.get(group).into_iter().flatten();
    for (resource, record) in records.filter(|(_, record)| record.finished_in == Some(generation)) {
        let (group, resource, disks) = (group.clone(), resource.clone(), record.disks.clone());
        reservations.former_owners.push(FormerDiskOwner { node, group, generation, resource, disks });
        reservations.version = revision;
    }
}

/// Removes the former owners that can no longer write.
pub fn remove_former_owners(
    reservations: &mut Reservations,
    revision: Revision,
    has_stopped: impl Fn(&FormerDiskOwner) -> bool,
) -> bool {
    let count = reservations.former_owners.len();
    reservations.former_owners.retain(|former| !has_stopped(former));
    let changed = reservations.former_owners.len() != count;
    if changed {
        reservations.version = revision;
    }
    changed
}

/// Deletes the records of resources that are no longer defined as they were. Former owners remain.
pub fn remove_records(
    reservations: &mut Reservations,
    revision: Revision,
    is_obsolete: impl Fn(&GroupName, &ResourceName) -> bool,
) -> bool {
    let count = reservations.iter().count();
    reservations.records.retain(|group, records| {
        records.retain(|resource, _| !is_obsolete(group, resource));
        !records.is_empty()
    });
    let changed = reservations.iter().count() != count;
    if changed {
        reservations.version = revision;
    }
    changed
}

//! Maintains the protection that each owned instance requires (`OwnershipRecord::needs`) across configuration changes.
//!
//! A configuration change can only widen the needs, because the owner may still run the previous configuration. They
//! narrow when the owner confirms that it runs exactly the current one.

use super::ownership::is_held_in;
use super::{Accepted, CommandResult};
use model::desired::{Exclusive, GroupSpec};
use model::stored::{ClusterState, GroupRecord, NeedRecord, OwnershipRecord, Rejection};
use model::{Generation, GroupName, NodeId, Revision};

/// Returns the needs of an instance that runs exactly this configuration.
pub(super) fn configured_needs(group: &GroupSpec) -> Vec<NeedRecord> {
    let resources = group.resources.iter();
    resources.map(|spec| NeedRecord { resource: spec.name.clone(), exclusive: spec.exclusive }).collect()
}

/// Adds the needs of a new configuration to every instance. If a resource has two settings, the stricter one is kept.
pub(super) fn widen(state: &mut ClusterState) {
    let ClusterState { spec, groups, .. } = state;
    for (name, record) in groups {
        let Some(group) = spec.group(name) else { continue };
        for copy in record.ownerships.values_mut() {
            widen_instance(copy, group);
        }
    }
}

fn widen_instance(copy: &mut OwnershipRecord, group: &GroupSpec) {
    for new in configured_needs(group) {
        match copy.needs.iter_mut().find(|need| need.resource == new.resource) {
            Some(need) if strictness(new.exclusive) > strictness(need.exclusive) => *need = new,
            Some(_) => {}
            None => copy.needs.push(new),
        }
    }
}

fn strictness(exclusive: Exclusive) -> u8 {
    match exclusive {
        Exclusive::None => 0,
        Exclusive::Gate => 1,
        Exclusive::Process => 2,
    }
}

/// Narrows the needs of these instances to the current configuration.
///
/// The revision is compared, not the content: a resource that was added and removed again while the confirmation was
/// delayed may be running.
pub(super) fn confirm(
    state: &mut ClusterState,
    node: NodeId,
    ownerships: &[(GroupName, Generation)],
    as_of: Revision,
) -> CommandResult {
    if !state.unchanged_since(as_of) {
        return Err(Rejection::RevisionMoved { expected: as_of, current: state.revision });
    }
    let mut changed = false;
    for (name, generation) in ownerships {
        if let Some((group, record)) = state.spec.group(name).zip(state.groups.get_mut(name)) {
            changed |= narrow(record, group, node, *generation);
        }
    }
    // This counts as an ownership change, so it is a precondition of later leases and orders. A restarted daemon whose
    // database is behind therefore cannot start a resource of the previous configuration.
    Ok(if changed { Accepted::without_event().affects_ownership() } else { Accepted::unchanged() })
}

/// Narrows the needs of the instance on `node`, and returns whether the record changed.
fn narrow(record: &mut GroupRecord, group: &GroupSpec, node: NodeId, generation: Generation) -> bool {
    let Some(copy) = record.ownerships.get_mut(&node).filter(|copy| is_held_in(copy, generation)) else {
        return false;
    };
    let needs = configured_needs(group);
    let mut changed = copy.needs != needs;
    copy.needs = needs;
    for former in &mut record.former {
        changed |= former.stopped_on.insert(node);
    }
    if changed {
        record
            .former
            .retain(|former| record.ownerships.keys().any(|owner| !former.stopped_on.contains(owner)));
    }
    changed
}

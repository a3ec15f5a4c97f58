//! The command by which this node records a request of its monitor about the reservation of a disk.

use model::NodeId;
use model::desired::ResourceSpec;
use model::stored::{ClusterState, Command, OwnershipStage, ReservationChange};
use resource_api::ResourceId;

/// `None` if the request does not apply. The resource runs here with the configuration `running`.
pub(super) fn create_command(
    state: &ClusterState,
    me: NodeId,
    id: &ResourceId,
    running: &ResourceSpec,
    change: ReservationChange,
) -> Option<Command> {
    let names = &state.runtime_names;
    let (group, resource) =
        (names.configured_group(&id.group), names.configured_resource(&id.group, &id.resource));
    let own = state.groups.get(group)?.ownerships.get(&me).filter(|own| own.stage == OwnershipStage::Held)?;
    let configured = state.spec.group(group)?.resources.iter().find(|spec| spec.name == *resource)?;
    // The record would outlast a resource that is about to be replaced, and the replacement may not withdraw it.
    let is_outdated = matches!(change, ReservationChange::Finish { .. }) && !running.runs_like(configured);
    (state.supports_protocol(3) && !is_outdated).then(|| Command::ChangeReservation {
        group: group.clone(),
        resource: resource.clone(),
        node: me,
        generation: own.generation,
        change,
    })
}

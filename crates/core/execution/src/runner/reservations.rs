//! The commands by which this node keeps the reservation records: its monitor's requests, and the confirmation that
//! it has stopped a group that it lost.

use super::Runner;
use model::stored::{ClusterState, Command, OwnershipStage, ReservationChange};
use resource_api::ResourceId;

impl Runner {
    /// The command for a request of the monitor; `None` if the request does not apply. `state` is at least as new as
    /// the view on which the monitor acted.
    pub fn reservation_command(
        &self,
        state: &ClusterState,
        id: &ResourceId,
        change: ReservationChange,
    ) -> Option<Command> {
        let names = &state.runtime_names;
        let (group, resource) =
            (names.configured_group(&id.group), names.configured_resource(&id.group, &id.resource));
        let own = state
            .groups
            .get(group)?
            .ownerships
            .get(&self.me)
            .filter(|own| own.stage == OwnershipStage::Held)?;
        let configured = state.spec.group(group)?.resources.iter().find(|spec| spec.name == *resource)?;
        let local = self.groups.get(&id.group)?.resources.get(&id.resource)?;
        // The record would outlast a resource that is about to be replaced, and the replacement may not withdraw it.
        let is_outdated =
            matches!(change, ReservationChange::Finish { .. }) && !local.spec.runs_like(configured);
        (state.supports_protocol(3) && !is_outdated).then(|| Command::ChangeReservation {
            group: group.clone(),
            resource: resource.clone(),
            node: self.me,
            generation: own.generation,
            change,
        })
    }

    /// Confirms the revoked ownerships of which nothing is left on this node. Until a resource has been probed, it
    /// counts as running.
    pub(super) fn stop_confirmation(&self) -> Option<Command> {
        let stopped = self.records.lost_disk_groups.iter().filter(|(group, _)| {
            self.groups.get(group).is_none_or(|local| local.opened.is_none() && !local.may_run())
        });
        let ownerships: Vec<_> = stopped.cloned().collect();
        (!ownerships.is_empty()).then_some(Command::ConfirmStopped { node: self.me, ownerships })
    }
}

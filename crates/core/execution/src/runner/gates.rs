//! The targets of gates, and which group controls each gate.
//!
//! The kernel has one gate per address or port, and an edit can give the address to another group while a resource of
//! the former group still has it. The gate then stays with the former group. If the new group renewed or removed it, an
//! address whose ownership has ended would become reachable again.

use super::local::{LocalGroup, LocalResource};
use super::{Effect, Runner};
use model::GroupName;
use resource_api::ResourceId;
use std::net::IpAddr;

/// The target of a gate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    /// A virtual IP address.
    Address(IpAddr),
    /// The processes of a resource.
    Processes(ResourceId),
    /// The processes of a container with resource limits, in a cgroup that has controllers.
    LimitedProcesses(ResourceId),
    /// The systemd unit of a resource, in a dedicated slice.
    Unit(ResourceId),
    /// The TCP port of a load balancer probe.
    Port(ResourceId, u16),
}

impl Runner {
    /// The gates that a group controls.
    pub(super) fn gate_targets(&self, group: &GroupName) -> Vec<Target> {
        self.groups.get(group).map(|local| self.gate_targets_of(local)).unwrap_or_default()
    }

    pub(super) fn gate_targets_of(&self, local: &LocalGroup) -> Vec<Target> {
        let group = &local.name;
        let is_own = |resource: &LocalResource| {
            resource.has_start_note
                || self.former_holders(group, &resource.spec).all(|(other, _)| other == group)
        };
        local.gates().filter(|(resource, _)| is_own(resource)).map(|(_, target)| target).collect()
    }

    /// The gates that are installed for a group; empty unless the group is open.
    pub(super) fn installed_gates(&self, group: &GroupName) -> Vec<Target> {
        let is_open = self.groups.get(group).is_some_and(|local| local.opened.is_some());
        if is_open { self.gate_targets(group) } else { Vec::new() }
    }

    /// Removes those of `gates` that neither their group nor a started resource uses any longer. Left in place, the gate
    /// of a removed address would close and block this node's traffic to the next user of the address.
    pub(super) fn remove_unused_gates(&mut self, group: &GroupName, mut gates: Vec<Target>) {
        let own = self.installed_gates(group);
        let is_used = |gate: &Target| {
            let open = self.groups.values().filter(|local| local.opened.is_some());
            open.flat_map(|local| local.gates())
                .any(|(resource, target)| resource.has_start_note && target == *gate)
        };
        gates.retain(|gate| !own.contains(gate) && !is_used(gate));
        if !gates.is_empty() {
            self.effects.push(Effect::RemoveGates(gates));
        }
    }
}

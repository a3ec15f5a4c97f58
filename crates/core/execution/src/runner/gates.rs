//! The targets of gates, and which group controls each gate.
//!
//! The kernel has one gate per address or port, and an edit can give the address to another group while a resource of
//! the former group still has it. The gate then stays with the former group. If the new group renewed or removed it, an
//! address whose ownership has ended would become reachable again.

use super::groups::Groups;
use super::local_group::LocalGroup;
use super::local_resource::{LocalResource, resource_id};
use super::notes::InheritedNotes;
use crate::protection::GateScope;
use model::catalogue::ClaimRule;
use model::desired::{ResourceSpec, Value};
use model::{GroupName, ResourceName};
use resource_api::{ResourceId, Verb};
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

/// Everything that may hold an address, a port or a disk on this node.
#[derive(Clone, Copy)]
pub(super) struct Holders<'r> {
    pub(super) groups: &'r Groups,
    pub(super) notes: &'r InheritedNotes,
}

impl<'r> Holders<'r> {
    /// The gates that a group controls.
    pub(super) fn gate_targets(self, group: &GroupName) -> Vec<Target> {
        self.groups.get(group).map(|local| self.gate_targets_of(local)).unwrap_or_default()
    }

    pub(super) fn gate_targets_of(self, local: &'r LocalGroup) -> Vec<Target> {
        let group = &local.name;
        let is_own = |resource: &'r LocalResource| {
            resource.has_start_note()
                || self.former_holders(group, &resource.spec).all(|(other, _)| other == group)
        };
        list_gates(local).filter(|(resource, _)| is_own(resource)).map(|(_, target)| target).collect()
    }

    /// The gates that are installed for a group; empty if the group is closed.
    pub(super) fn installed_gates(self, group: &GroupName) -> Vec<Target> {
        if self.groups.phase(group).is_closed() { Vec::new() } else { self.gate_targets(group) }
    }

    /// Those of `gates` that neither their group nor a started resource uses any longer.
    pub(super) fn find_unused_gates(self, group: &GroupName, mut gates: Vec<Target>) -> Vec<Target> {
        let own = self.installed_gates(group);
        let is_used = |gate: &Target| {
            let open = self.groups.all().filter(|local| !local.phase().is_closed());
            open.flat_map(list_gates).any(|(resource, target)| resource.has_start_note() && target == *gate)
        };
        gates.retain(|gate| !own.contains(gate) && !is_used(gate));
        gates
    }

    /// The other resources that control the same thing as `desired` of `group`, and may still run here with an earlier
    /// configuration.
    fn former_holders(
        self,
        group: &'r GroupName,
        desired: &'r ResourceSpec,
    ) -> impl Iterator<Item = (&'r GroupName, &'r ResourceSpec)> {
        let known = self.groups.outdated().flat_map(|local| {
            let outdated =
                local.resources.values().filter(|it| it.has_pending_change() && it.state().may_run());
            outdated.map(move |resource| (&local.name, &resource.spec))
        });
        let unprobed = self.notes.unmatched().map(|(id, spec)| (&id.group, spec));
        known.chain(unprobed).filter(move |(other, spec)| {
            (*other != group || spec.name != desired.name) && continuity::control_the_same(spec, desired)
        })
    }

    /// The first of the [former holders](Self::former_holders) of a resource.
    pub(super) fn former_holder(self, group: &'r GroupName, name: &ResourceName) -> Option<ResourceId> {
        let desired = &self.groups.resource(group, name)?.spec;
        self.former_holders(group, desired).next().map(|(other, spec)| resource_id(other, &spec.name))
    }
}

/// The gated resources, each with the target of its gate.
fn list_gates(local: &LocalGroup) -> impl Iterator<Item = (&LocalResource, Target)> {
    let gated = local.resources.values().filter(|resource| resource.has_gate());
    gated.filter_map(|resource| Some((resource, gate_target(&local.name, &resource.spec)?)))
}

/// Whether the group is open, has no gate, and cannot get one without a new configuration.
pub(super) fn is_open_without_gates(local: &LocalGroup) -> bool {
    !local.phase().is_closed()
        && !local.is_stop_order_outdated
        && !local.has_pending_change()
        && list_gates(local).next().is_none()
}

/// The gated addresses that are online and have at most a read-only call in progress, and so are not being removed.
pub(super) fn addresses_up(local: &LocalGroup) -> Vec<IpAddr> {
    let stays = |resource: &&LocalResource| {
        resource.has_gate() && resource.state().is_serving() && resource.verb().is_none_or(Verb::is_read_only)
    };
    local.resources.values().filter(stays).filter_map(|resource| gate_address(&resource.spec)).collect()
}

/// The address of a resource that is a virtual IP.
pub(super) fn gate_address(spec: &ResourceSpec) -> Option<IpAddr> {
    let facts = spec.kind.facts();
    let (GateScope::Address, Some(ClaimRule::Address(parameter))) = (facts.gate, facts.claim) else {
        return None;
    };
    let Some(Value::Text(text)) = spec.parameters.get(parameter) else { return None };
    text.split('/').next()?.parse().ok()
}

/// The gate target of a resource: its address if it is a virtual IP, otherwise its processes or its systemd unit.
fn gate_target(group: &GroupName, spec: &ResourceSpec) -> Option<Target> {
    let id = || resource_id(group, &spec.name);
    match spec.kind.facts().gate {
        GateScope::Address => gate_address(spec).map(Target::Address),
        GateScope::Processes if spec.has_cgroup_limits() => Some(Target::LimitedProcesses(id())),
        GateScope::Processes => Some(Target::Processes(id())),
        GateScope::Unit => Some(Target::Unit(id())),
        GateScope::Port => Some(Target::Port(id(), spec.probe_port()?)),
        GateScope::Nothing => None,
    }
}

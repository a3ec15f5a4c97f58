//! Determines how a group's exclusivity is enforced on its node, which decides how long a successor waits.
//!
//! The input is the gate and watchdog that the cluster database records for the *owner*, because the owner cannot be
//! queried once it is lost. Crate `lease` computes the wait itself ([`lease::Bound`]).

mod reservation;

pub use model::catalogue::GateScope;
pub use model::desired::{GateGap, gate_gap, is_confined_agent, needs_confirmation};

use lease::bound::Remedy;
use lease::{Bound, Enforcement, FencingCapabilities, LeaseConfig, ProtectionNeed, Settings, Wait, Watchdog};
use model::desired::{Exclusive, GroupSpec, ResourceSpec, StallPolicy};
use model::stored::{
    ClusterState, GateHole, GateKind, GroupRecord, NeedRecord, NodeCapabilities, OwnershipRecord,
    RestartGrace,
};
use model::{GroupName, NodeId, ResourceName, TypeName};
use reservation::InstanceReservations;
use std::cell::LazyCell;
use std::time::Duration;

/// Builds the lease configuration from a profile's timers and the administrator's stall and pause settings.
pub fn lease_config(
    heartbeat: Duration,
    election_max: Duration,
    lease: Duration,
    in_flight: Duration,
    stall_policy: StallPolicy,
    assume_pause_below: Option<Duration>,
) -> LeaseConfig {
    LeaseConfig {
        heartbeat,
        election_max,
        lease,
        in_flight,
        drift_ppm: lease::settings::DRIFT_PPM,
        stall_policy,
        assume_pause_below,
    }
}

/// The unit name for a resource type, if the type is a systemd service.
pub fn service_unit(kind: &TypeName) -> Option<String> {
    let unit = kind.unit().filter(|_| kind.facts().gate == GateScope::Unit)?;
    Some(format!("{}.service", unit.strip_suffix(".service").unwrap_or(unit)))
}

/// The runtime names of a group and one of its resources.
pub type RuntimeId<'n> = (&'n GroupName, &'n ResourceName);

/// The names under which a node reports a service.
fn runtime_id<'n>(state: &'n ClusterState, group: &'n GroupName, name: &'n ResourceName) -> RuntimeId<'n> {
    (state.runtime_names.runtime_group(group), state.runtime_names.runtime_resource(group, name))
}

/// Why the gate does not cover a service on its node: it has been observed to escape the gate, it is socket-activated, or
/// the node has not reported its unit as being in its slice.
pub fn service_gap(
    capabilities: &NodeCapabilities,
    (group, name): RuntimeId<'_>,
    spec: &ResourceSpec,
) -> Option<GateGap> {
    let path = || format!("{group}/{name}");
    let is_covered = || capabilities.units.as_ref().is_some_and(|units| units.contains(&path()));
    let holes = Some(&capabilities.gate_holes).filter(|holes| !holes.is_empty());
    if let Some(hole) = holes.and_then(|holes| holes.get(&path())) {
        return Some(GateGap::Hole(*hole));
    }
    match spec.kind.facts().gate {
        GateScope::Unit if capabilities.socket_units.contains(&path()) => Some(GateGap::Socket),
        GateScope::Unit if !is_covered() => Some(GateGap::Unit),
        _ => None,
    }
}

/// [`GateGap::Session`] if the resource [needs a confirmation](needs_confirmation) that its node has not reported.
pub fn session_gap(
    capabilities: &NodeCapabilities,
    (group, name): RuntimeId<'_>,
    spec: &ResourceSpec,
) -> Option<GateGap> {
    let is_confirmed =
        || capabilities.units.as_ref().is_some_and(|units| units.contains(&format!("{group}/{name}")));
    (needs_confirmation(spec) && !is_confirmed()).then_some(GateGap::Session)
}

/// Whether a node confirms a server that it starts. Version 0.2.0 does not.
fn confirms_new_servers(state: &ClusterState, capabilities: &NodeCapabilities) -> bool {
    capabilities.units.is_some() && state.supports_protocol(3)
}

/// Whether a resource gets a gate. Exclusive processes are always gated, whether or not other nodes rely on the gate,
/// so that a change of the configuration or of the node's storage requires no change on the node.
pub fn is_gated(spec: &ResourceSpec) -> bool {
    match spec.exclusive {
        Exclusive::Gate => true,
        Exclusive::Process => {
            matches!(spec.kind.facts().gate, GateScope::Processes | GateScope::Port | GateScope::Unit)
        }
        Exclusive::None => false,
    }
}

/// The protection that a resource requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requirement {
    pub resource: ResourceName,
    /// The effective `exclusive` setting.
    pub exclusive: Exclusive,
    /// The target of the resource's gate.
    pub gate: GateScope,
    /// Why that gate is not sufficient, if it is not.
    pub gap: Option<GateGap>,
    /// Whether the resource writes to disks that another node can write to. No gate prevents that.
    pub writes_to_disks: bool,
    /// Whether the reservation of those disks is a fence.
    pub is_reserved: bool,
}

impl Requirement {
    /// The requirement of a resource on a node. `node_gap` returns why the process gate is not sufficient on that node;
    /// `exclusive` is the strictest setting with which the node may still be running the resource.
    pub fn new(
        spec: &ResourceSpec,
        exclusive: Exclusive,
        node_gap: impl Fn(&ResourceSpec) -> Option<GateGap>,
    ) -> Self {
        let (resource, gate) = (spec.name.clone(), spec.kind.facts().gate);
        let mut demand = Self {
            resource,
            exclusive,
            gate,
            gap: None,
            writes_to_disks: spec.storage_access().is_some(),
            is_reserved: false,
        };
        match (exclusive, gate) {
            (Exclusive::Gate, GateScope::Processes | GateScope::Unit) => {
                demand.gap = node_gap(spec).filter(GateGap::is_observed);
                demand.gate = if demand.gap.is_some() { GateScope::Nothing } else { gate };
            }
            (Exclusive::Process, GateScope::Processes | GateScope::Unit) => {
                let (holes, others) = match node_gap(spec) {
                    Some(hole @ GateGap::Hole(_)) => (Some(hole), None),
                    other => (None, other),
                };
                demand.gap = holes.or_else(|| gate_gap(spec)).or(others);
                demand.exclusive = if demand.gap.is_some() { exclusive } else { Exclusive::Gate };
                demand.writes_to_disks |=
                    spec.is_database() && matches!(node_gap(spec), Some(GateGap::Storage(_)));
            }
            _ => {}
        }
        demand
    }

    /// The requirement of a resource for which only the recorded need is known, not the configuration.
    fn from_need_record(need: &NeedRecord) -> Self {
        let NeedRecord { resource, exclusive } = need.clone();
        Self {
            resource,
            exclusive,
            gate: GateScope::Nothing,
            gap: None,
            writes_to_disks: false,
            is_reserved: false,
        }
    }

    /// Takes the reservation of the resource's disks into account.
    fn with_reservation(self, spec: &ResourceSpec, reservations: InstanceReservations<'_>) -> Self {
        match self.exclusive {
            Exclusive::Process if reservations.is_fence(&spec.name) => {
                Self { is_reserved: true, gap: None, ..self }
            }
            Exclusive::Process => Self { gap: reservations.gap(spec).or(self.gap), ..self },
            Exclusive::Gate | Exclusive::None => self,
        }
    }

    fn to_need(&self, capabilities: &NodeCapabilities) -> ProtectionNeed {
        let guard = match self.exclusive {
            _ if self.is_reserved => Enforcement::Reservation,
            Exclusive::Gate => guard_for(capabilities, self.gate),
            Exclusive::Process | Exclusive::None => Enforcement::None,
        };
        ProtectionNeed { resource: self.resource.clone(), exclusive: self.exclusive, enforcement: guard }
    }
}

/// Whether the protection recorded for an instance still covers an earlier configuration of its group.
pub fn awaits_confirmation(
    spec: &GroupSpec,
    record: &GroupRecord,
    owner: NodeId,
    copy: &OwnershipRecord,
) -> bool {
    copy.needs.iter().any(|need| !is_configured(spec, need))
        || record.former.iter().any(|former| !former.stopped_on.contains(&owner))
}

fn is_configured(spec: &GroupSpec, need: &NeedRecord) -> bool {
    spec.resources
        .iter()
        .any(|resource| resource.name == need.resource && resource.exclusive == need.exclusive)
}

/// The takeover wait for an instance, with the terms that add up to it. `spec_of` looks up the resources that may run
/// in the instance. The result has one resource for each of the instance's needs, in the same order.
pub fn compute_takeover_bound<'s>(
    settings: &Settings,
    state: &ClusterState,
    owner: NodeId,
    group: &GroupName,
    copy: &OwnershipRecord,
    spec_of: impl Fn(&ResourceName) -> Option<&'s ResourceSpec>,
) -> Bound {
    let empty = NodeCapabilities::default();
    let capabilities = recorded_capabilities(state, owner).unwrap_or(&empty);
    let reservations = InstanceReservations { state, group, generation: copy.generation };
    let shared_storage = LazyCell::new(|| reservations.unfenced_storage(owner).map(GateGap::Storage));
    // A hypothetical instance has generation 0, and its units are assumed to be in their slices.
    let is_real = copy.generation.0 > 0;
    let record = state.groups.get(group).filter(|_| is_real);
    let gap = |spec: &ResourceSpec| {
        let id = runtime_id(state, group, &spec.name);
        let unit = service_gap(capabilities, id, spec).filter(|gap| is_real || gap.outlasts_restart());
        let is_unconfirmed = |_: &GateGap| is_real || !confirms_new_servers(state, capabilities);
        unit.or_else(|| shared_storage.clone()).or(session_gap(capabilities, id, spec).filter(is_unconfirmed))
    };
    let configured = record.and_then(|_| state.spec.group(group));
    let needs_no_quorum = state.spec.group(group).is_some_and(GroupSpec::runs_without_quorum);
    let wait = |it: &Requirement| wait_of_requirement(settings, capabilities, it);
    let demands = copy.needs.iter().map(|need| {
        let spec = spec_of(&need.resource);
        let mut demand = spec.map_or_else(
            || Requirement::from_need_record(need),
            |spec| Requirement::new(spec, need.exclusive, gap).with_reservation(spec, reservations),
        );
        let mut is_outdated = configured.is_some_and(|spec| !is_configured(spec, need));
        // The group tolerates two instances, so a resource that no gate covers waits for the arbitration, not for a fence.
        if !is_outdated && needs_no_quorum && demand.to_need(capabilities).enforcement == Enforcement::None {
            (demand.exclusive, demand.gap) = (Exclusive::None, None);
        }
        // Until it is restarted, a resource may be of an earlier type, which the current type's gate does not cover.
        for former in list_former_definitions(record, owner, &need.resource) {
            let earlier = Requirement::new(former, former.exclusive, gap);
            if wait(&earlier) > wait(&demand) {
                (demand, is_outdated) = (earlier, true);
            }
        }
        if is_outdated { Requirement { gap: Some(GateGap::Outdated), ..demand } } else { demand }
    });
    let bound = bound_with_remedies(settings, state, capabilities, group, &demands.collect::<Vec<_>>());
    match record.and_then(|record| record.restart_grace_of(owner, copy.generation)) {
        Some(_) => bound.with_restart_grace(RestartGrace::PERIOD),
        None => bound,
    }
}

/// The takeover wait of an instance that has only this requirement.
fn wait_of_requirement(
    settings: &Settings,
    capabilities: &NodeCapabilities,
    requirement: &Requirement,
) -> Wait {
    let fencing = fencing_capabilities(settings, capabilities);
    Bound::new(settings, fencing, &[requirement.to_need(capabilities)]).takeover_wait()
}

/// The earlier definitions of a resource that `owner` may still run.
fn list_former_definitions<'r>(
    record: Option<&'r model::stored::GroupRecord>,
    owner: NodeId,
    name: &'r ResourceName,
) -> impl Iterator<Item = &'r ResourceSpec> {
    let former = record.into_iter().flat_map(|record| &record.former);
    former.filter(move |old| old.spec.name == *name && !old.stopped_on.contains(&owner)).map(|old| &old.spec)
}

/// The protection mechanisms of a current or former member.
fn recorded_capabilities(state: &ClusterState, node: NodeId) -> Option<&NodeCapabilities> {
    let member = state.nodes.get(&node).map(|member| &member.capabilities);
    member.or_else(|| state.evicted.get(&node).map(|evicted| &evicted.capabilities))
}

/// The bound for the requirements of an instance, with the remedies that are specific to the instance listed first.
fn bound_with_remedies(
    settings: &Settings,
    state: &ClusterState,
    capabilities: &NodeCapabilities,
    group: &GroupName,
    demands: &[Requirement],
) -> Bound {
    let mut bound = bound_for_node(settings, capabilities, demands.iter().cloned());
    for (resource, demand) in bound.resources.iter_mut().zip(demands) {
        let remedy = remedy_for_instance(state, capabilities, group, demand);
        resource.remedies.splice(..0, remedy.filter(|_| resource.wait > Wait::For(Duration::ZERO)));
    }
    bound
}

/// The action that gives a running instance the protection that a newly started one would have.
fn remedy_for_instance(
    state: &ClusterState,
    capabilities: &NodeCapabilities,
    group: &GroupName,
    demand: &Requirement,
) -> Option<Remedy> {
    match demand.gap.as_ref()? {
        GateGap::Unit if guard_for(capabilities, GateScope::Unit) == Enforcement::Gate => {
            Some(Remedy::RestartResource(group.clone(), demand.resource.clone()))
        }
        GateGap::Session
            if guard_for(capabilities, GateScope::Processes) == Enforcement::Gate
                && confirms_new_servers(state, capabilities) =>
        {
            Some(Remedy::RestartResource(group.clone(), demand.resource.clone()))
        }
        GateGap::Hole(GateHole::Adopted)
            if guard_for(capabilities, GateScope::Processes) == Enforcement::Gate =>
        {
            Some(Remedy::RestartResource(group.clone(), demand.resource.clone()))
        }
        GateGap::Outdated if !state.supports_protocol(3) => Some(Remedy::UpgradeProtocol(group.clone())),
        _ => None,
    }
}

/// The bound for a group with these requirements on a node with these fencing capabilities.
pub(crate) fn bound_for_node(
    settings: &Settings,
    capabilities: &NodeCapabilities,
    demands: impl Iterator<Item = Requirement>,
) -> Bound {
    let demands: Vec<Requirement> = demands.collect();
    let needs: Vec<ProtectionNeed> = demands.iter().map(|demand| demand.to_need(capabilities)).collect();
    // One resource that writes to disks affects the whole group, because the other resources use those disks.
    let has_disks =
        demands.iter().any(|demand| demand.writes_to_disks && demand.exclusive != Exclusive::None);
    let mut bound = Bound::new(settings, fencing_capabilities(settings, capabilities), &needs);
    for (resource, Requirement { gate, gap, .. }) in bound.resources.iter_mut().zip(demands) {
        let could_be_gated = !has_disks
            && !gap
                .as_ref()
                .is_some_and(|gap| gap.is_observed() || matches!(gap, GateGap::Session | GateGap::Outdated));
        // Keep only applicable remedies: some resources cannot be gated on any node, others not on this one.
        resource.remedies.retain(|remedy| match remedy {
            Remedy::DeclareGate => could_be_gated && guard_for(capabilities, gate) != Enforcement::None,
            Remedy::Gate => {
                gate != GateScope::Nothing && !has_disks && !matches!(gap, Some(GateGap::Hole(_)))
            }
            _ => true,
        });
        if has_disks && resource.remedies.first() == Some(&Remedy::Watchdog) {
            resource.remedies[0] = Remedy::FenceOrWatchdog;
            resource.remedies.retain(|remedy| *remedy != Remedy::Fence);
        }
        resource.gate_gap = gap.map(|gap| gap.to_string());
    }
    bound
}

fn guard_for(capabilities: &NodeCapabilities, gate: GateScope) -> Enforcement {
    match (capabilities.gate, gate) {
        (Some(GateKind::Bpf), GateScope::Address) => Enforcement::Gate,
        (Some(GateKind::Bpf), GateScope::Processes | GateScope::Port) if capabilities.cgroup_gate => {
            Enforcement::Gate
        }
        (Some(GateKind::Bpf), GateScope::Unit) if capabilities.units.is_some() => Enforcement::Gate,
        (Some(GateKind::Nftables), GateScope::Address | GateScope::Port) => Enforcement::NftablesGate,
        _ => Enforcement::None,
    }
}

/// Whether only a watchdog can stop the effects of such a resource on a stalled node.
pub fn needs_watchdog(capabilities: &NodeCapabilities, exclusive: Exclusive, gate: GateScope) -> bool {
    match exclusive {
        Exclusive::None => false,
        Exclusive::Process => true,
        Exclusive::Gate => guard_for(capabilities, gate) != Enforcement::Gate,
    }
}

/// Whether a resource needs a watchdog or fencing even on a node that has every kind of gate and no shared storage.
pub fn always_needs_watchdog(spec: &ResourceSpec) -> bool {
    let (gate, units) = (Some(GateKind::Bpf), Some([].into()));
    let capabilities = NodeCapabilities { gate, cgroup_gate: true, units, ..NodeCapabilities::default() };
    let requirement = Requirement::new(spec, spec.exclusive, |_| None);
    needs_watchdog(&capabilities, requirement.exclusive, requirement.gate)
}

/// The node's fencing capabilities that apply to all of its resources.
fn fencing_capabilities(settings: &Settings, capabilities: &NodeCapabilities) -> FencingCapabilities {
    let watchdog: Option<Watchdog> = capabilities.watchdog.and_then(|record| {
        let (timeout, granularity) =
            (Duration::from_millis(record.timeout_ms), Duration::from_millis(record.granularity_ms));
        // A watchdog that the lease settings reject provides no protection.
        settings.validate_watchdog(timeout, granularity).ok()
    });
    // Without `assume_pause_below`, a guest's gate is trusted, although it covers only hypervisor pauses up to the
    // in-flight allowance. The node reports that it is a guest, and event 20910 explains the risk.
    FencingCapabilities { watchdog, guest: capabilities.guest && settings.has_pause_limit() }
}

/// The wait in milliseconds, rounded up; `None` if there is no automatic takeover.
pub fn wait_ms(wait: Wait) -> Option<u64> {
    match wait {
        Wait::For(span) => u64::try_from(span.as_nanos().div_ceil(1_000_000)).ok(),
        Wait::Never(_) => None,
    }
}

#[cfg(test)]
mod tests;

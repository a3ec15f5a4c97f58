//! The protection of a group's exclusivity on its node, which decides how long a successor waits.
//!
//! It is said of what the *holder* has in place, as that is in the database, because the holder cannot be
//! asked when it matters. The sum itself is crate `lease`'s ([`lease::Bound`]).

mod confined;

pub use confined::{CONFINED_AGENTS, GateGap, gate_gap};

use lease::bound::Remedy;
use lease::{Bound, Figures, Guard, Means, Need, Settings, Wait, Watchdog};
use model::desired::{Exclusive, GroupSpec, ResourceSpec, StallPolicy};
use model::stored::{ClusterState, CopyRecord, GateKind, GroupRecord, NeedRecord, NodeMeans, RestartGrace};
use model::{GroupName, NodeId, ResourceName, TypeName};
use std::cell::LazyCell;
use std::time::Duration;

/// The figures that leases run with, out of a profile's timers and the administrator's words.
#[must_use]
pub fn figures(
    heartbeat: Duration,
    election_max: Duration,
    lease: Duration,
    in_flight: Duration,
    stall_policy: StallPolicy,
    assume_pause_below: Option<Duration>,
) -> Figures {
    Figures {
        heartbeat,
        election_max,
        lease,
        in_flight,
        drift_ppm: lease::settings::DRIFT_PPM,
        stall_policy,
        assume_pause_below,
    }
}

/// The target of a resource's gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GateOf {
    /// An address.
    Address,
    /// Its processes, in a cgroup of its own.
    Processes,
    /// A service of systemd, in a slice of its own.
    Unit,
    /// Nothing that a node could gate: a plug-in is in its host's cgroup, and other units of systemd have no processes.
    Nothing,
}

/// The target of the gate of a resource of this type.
#[must_use]
pub fn gate_of(kind: &TypeName) -> GateOf {
    match kind.as_str() {
        "ip-address" | "ocf:heartbeat:IPaddr2" => GateOf::Address,
        "process" => GateOf::Processes,
        agent if agent.starts_with("ocf:") => GateOf::Processes,
        _ if service_unit(kind).is_some() => GateOf::Unit,
        _ => GateOf::Nothing,
    }
}

/// Kinds of units of systemd that have no processes.
const WITHOUT_PROCESSES: [&str; 9] =
    ["automount", "mount", "path", "scope", "slice", "socket", "swap", "target", "timer"];

/// The name of the service that a type stands for, if it is a service of systemd.
#[must_use]
pub fn service_unit(kind: &TypeName) -> Option<String> {
    let unit = kind.as_str().strip_prefix("systemd:")?;
    match unit.rsplit_once('.') {
        Some((_, "service")) => Some(unit.to_owned()),
        Some((_, other)) if WITHOUT_PROCESSES.contains(&other) => None,
        _ => Some(format!("{unit}.service")),
    }
}

/// Why the gate does not cover a service of systemd on its node: it is not in its slice, as far as the node has reported.
#[must_use]
pub fn unit_gap(means: &NodeMeans, group: &GroupName, spec: &ResourceSpec) -> Option<GateGap> {
    let path = || format!("{group}/{}", spec.name);
    let is_covered = || means.units.as_ref().is_some_and(|units| units.contains(&path()));
    match gate_of(&spec.kind) {
        GateOf::Unit if means.socket_units.contains(&path()) => Some(GateGap::Socket),
        GateOf::Unit if !is_covered() => Some(GateGap::Unit),
        _ => None,
    }
}

/// Whether a gate is put in front of a resource. In front of processes it always is, whether other nodes rely on it or
/// not: a change of the file or of the node's storage then changes nothing on the node.
#[must_use]
pub fn is_gated(spec: &ResourceSpec) -> bool {
    match spec.exclusive {
        Exclusive::Gate => true,
        Exclusive::Process => matches!(gate_of(&spec.kind), GateOf::Processes | GateOf::Unit),
        Exclusive::None => false,
    }
}

/// The demand that a resource makes on its protection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Demand {
    /// The resource.
    pub resource: ResourceName,
    /// What must be exclusive about it.
    pub exclusive: Exclusive,
    /// The target of its gate.
    pub gate: GateOf,
    /// Why that gate is not enough.
    pub gap: Option<GateGap>,
    /// It writes to disks that another node can write to, which no gate prevents.
    pub writes_to_disks: bool,
}

impl Demand {
    /// The demand of a resource on a node. `gap_there` says why the gate of its processes is not enough on that node;
    /// `exclusive` is the strictest setting that its node may still be running.
    #[must_use]
    pub fn new(
        spec: &ResourceSpec,
        exclusive: Exclusive,
        gap_there: impl Fn(&ResourceSpec) -> Option<GateGap>,
    ) -> Self {
        let (resource, gate) = (spec.name.clone(), gate_of(&spec.kind));
        let mut demand =
            Self { resource, exclusive, gate, gap: None, writes_to_disks: spec.storage_access().is_some() };
        match (exclusive, gate) {
            (Exclusive::Gate, GateOf::Unit) => {
                demand.gap = gap_there(spec).filter(|gap| matches!(gap, GateGap::Unit | GateGap::Socket));
                demand.gate = if demand.gap.is_some() { GateOf::Nothing } else { gate };
            }
            (Exclusive::Process, GateOf::Processes | GateOf::Unit) => {
                demand.gap = gate_gap(spec).or_else(|| gap_there(spec));
                demand.exclusive = if demand.gap.is_some() { exclusive } else { Exclusive::Gate };
                demand.writes_to_disks |=
                    spec.is_database() && matches!(gap_there(spec), Some(GateGap::Storage(_)));
            }
            _ => {}
        }
        demand
    }

    /// The demand of a resource of which only the need is known.
    fn of_unknown(need: &NeedRecord) -> Self {
        let NeedRecord { resource, exclusive } = need.clone();
        Self { resource, exclusive, gate: GateOf::Nothing, gap: None, writes_to_disks: false }
    }

    fn need(&self, means: &NodeMeans) -> Need {
        let guard = if self.exclusive == Exclusive::Gate { guard(means, self.gate) } else { Guard::None };
        Need { resource: self.resource.clone(), exclusive: self.exclusive, guard }
    }
}

/// Whether the protection of a copy still covers an earlier configuration of its group.
#[must_use]
pub fn awaits_confirmation(spec: &GroupSpec, record: &GroupRecord, owner: NodeId, copy: &CopyRecord) -> bool {
    copy.needs.iter().any(|need| !is_configured(spec, need))
        || record.former.iter().any(|former| !former.stopped_on.contains(&owner))
}

fn is_configured(spec: &GroupSpec, need: &NeedRecord) -> bool {
    spec.resources.iter().any(|one| one.name == need.resource && one.exclusive == need.exclusive)
}

/// How long a successor of this copy waits, and the sum that says so. `spec_of` finds the resources that may run under
/// it. The result has one resource for each of the copy's needs, in the same order.
#[must_use]
pub fn bound<'s>(
    settings: &Settings,
    state: &ClusterState,
    owner: NodeId,
    group: &GroupName,
    copy: &CopyRecord,
    spec_of: impl Fn(&ResourceName) -> Option<&'s ResourceSpec>,
) -> Bound {
    let nothing = NodeMeans::default();
    let member = state.nodes.get(&owner).map(|member| &member.means);
    let means = member.or_else(|| state.evicted.get(&owner).map(|gone| &gone.means)).unwrap_or(&nothing);
    let shared_storage = LazyCell::new(|| state.shared_storage(owner).map(GateGap::Storage));
    // A copy that is only thought of has no generation, and its units are where they belong.
    let record = state.groups.get(group).filter(|_| copy.generation.0 > 0);
    let gap = |spec: &ResourceSpec| {
        let unit =
            unit_gap(means, group, spec).filter(|gap| copy.generation.0 > 0 || *gap == GateGap::Socket);
        unit.or_else(|| shared_storage.clone())
    };
    let configured = record.and_then(|_| state.spec.group(group));
    let former = record.iter().flat_map(|record| &record.former);
    let former: Vec<&ResourceSpec> =
        former.filter(|it| !it.stopped_on.contains(&owner)).map(|it| &it.spec).collect();
    let wait = |demand: &Demand| Bound::new(settings, of_node(settings, means), &[demand.need(means)]).wait();
    let demands = copy.needs.iter().map(|need| {
        let spec = spec_of(&need.resource);
        let mut demand =
            spec.map_or_else(|| Demand::of_unknown(need), |it| Demand::new(it, need.exclusive, gap));
        let mut is_outdated = configured.is_some_and(|spec| !is_configured(spec, need));
        // Until it is restarted, a resource may be of an earlier type, which the gate of the current one does not cover.
        for former in former.iter().filter(|former| former.name == need.resource) {
            let earlier = Demand::new(former, former.exclusive, gap);
            if wait(&earlier) > wait(&demand) {
                (demand, is_outdated) = (earlier, true);
            }
        }
        if is_outdated { Demand { gap: Some(GateGap::Outdated), ..demand } } else { demand }
    });
    let demands: Vec<Demand> = demands.collect();
    let mut bound = bound_on(settings, means, demands.iter().cloned());
    for (resource, demand) in bound.resources.iter_mut().zip(&demands) {
        let remedy = remedy_for_copy(state, means, group, demand);
        resource.shorter.splice(..0, remedy.filter(|_| resource.wait > Wait::For(Duration::ZERO)));
    }
    match record.and_then(|record| record.restart_grace_of(owner, copy.generation)) {
        Some(_) => bound.with_restart_grace(RestartGrace::PERIOD),
        None => bound,
    }
}

/// The action that gives a running copy the protection that a newly started one would have.
fn remedy_for_copy(
    state: &ClusterState,
    means: &NodeMeans,
    group: &GroupName,
    demand: &Demand,
) -> Option<Remedy> {
    match demand.gap.as_ref()? {
        GateGap::Unit if guard(means, GateOf::Unit) == Guard::Gate => {
            Some(Remedy::RestartResource(group.clone(), demand.resource.clone()))
        }
        GateGap::Outdated if !state.speaks(3) => Some(Remedy::UpgradeProtocol(group.clone())),
        _ => None,
    }
}

/// The bound of a group with these demands on a node with these means.
pub(crate) fn bound_on(
    settings: &Settings,
    means: &NodeMeans,
    demands: impl Iterator<Item = Demand>,
) -> Bound {
    let demands: Vec<Demand> = demands.collect();
    let needs: Vec<Need> = demands.iter().map(|demand| demand.need(means)).collect();
    // The other resources of the group use those disks.
    let has_disks =
        demands.iter().any(|demand| demand.writes_to_disks && demand.exclusive != Exclusive::None);
    let mut bound = Bound::new(settings, of_node(settings, means), &needs);
    for (resource, Demand { gate, gap, .. }) in bound.resources.iter_mut().zip(demands) {
        let could_be_gated =
            !has_disks && !matches!(gap, Some(GateGap::Unit | GateGap::Socket | GateGap::Outdated));
        // Some things cannot be gated on any node, others not on this one.
        resource.shorter.retain(|remedy| match remedy {
            Remedy::DeclareGate => could_be_gated && guard(means, gate) != Guard::None,
            Remedy::Gate => gate != GateOf::Nothing && !has_disks,
            _ => true,
        });
        if has_disks && resource.shorter.first() == Some(&Remedy::Watchdog) {
            resource.shorter[0] = Remedy::FenceOrWatchdog;
            resource.shorter.retain(|remedy| *remedy != Remedy::Fence);
        }
        resource.gate_gap = gap.map(|gap| gap.to_string());
    }
    bound
}

fn guard(means: &NodeMeans, gate: GateOf) -> Guard {
    match (means.gate, gate) {
        (Some(GateKind::Bpf), GateOf::Address) => Guard::Gate,
        (Some(GateKind::Bpf), GateOf::Processes) if means.cgroup_gate => Guard::Gate,
        (Some(GateKind::Bpf), GateOf::Unit) if means.units.is_some() => Guard::Gate,
        (Some(GateKind::Nftables), GateOf::Address) => Guard::Timeouts,
        _ => Guard::None,
    }
}

/// Whether nothing but a watchdog ends what such a resource does on a node that has stalled.
#[must_use]
pub fn needs_watchdog(means: &NodeMeans, exclusive: Exclusive, gate: GateOf) -> bool {
    match exclusive {
        Exclusive::None => false,
        Exclusive::Process => true,
        Exclusive::Gate => guard(means, gate) != Guard::Gate,
    }
}

/// What the node has for all that it runs.
fn of_node(settings: &Settings, means: &NodeMeans) -> Means {
    let watchdog: Option<Watchdog> = means.watchdog.and_then(|record| {
        let (timeout, granularity) =
            (Duration::from_millis(record.timeout_ms), Duration::from_millis(record.granularity_ms));
        // One that its settings refuse protects nobody.
        settings.watchdog(timeout, granularity).ok()
    });
    // Without the administrator's word on pauses, a guest's gate counts against those that are no longer than
    // what is in flight: the node says that it is a guest, and everybody is told what that means (event 20910).
    Means { watchdog, guest: means.guest && settings.assumes_pauses() }
}

/// The wait in milliseconds, rounded up; none: no node takes over by itself.
#[must_use]
pub fn wait_ms(wait: Wait) -> Option<u64> {
    match wait {
        Wait::For(span) => u64::try_from(span.as_nanos().div_ceil(1_000_000)).ok(),
        Wait::Never(_) => None,
    }
}

#[cfg(test)]
mod tests;

//! Compares this node's firewall and routes with those of the owners, by half-open probes.
//!
//! A standby probes the owner's ports and the backends. The owner probes the same ports on the standby, and the same
//! backends.

use super::checks::{current_plan, runtime_id};
use super::{Drills, off_thread, open_books};
use crate::member::{DatabaseClosed, LocalMember};
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use execution::drill::faults::{Fault, FaultKind, NoteKind};
use execution::drill::requirements::GroupChecks;
use execution::observation::network::{
    compare_backend, compare_port, interpret_owner_probe, is_private, select_client_network,
};
use execution::observation::{OBSERVATION_PROTOCOL, ServiceFootprint};
use model::desired::ExclusiveClaim;
use model::stored::ClusterState;
use model::{GroupName, NodeId, ResourceName};
use netlink::route::{self, Address};
use node_data::clock;
use nonpoison::Mutex;
use observation::probes::probe_all;
use resource_api::listener::{Listener, Transport};
use resource_api::probe::ProbeResult;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// The view of an owner.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct OwnerProbes {
    /// In the order of the request.
    results: Vec<ProbeResult>,
    /// The owner's TCP listeners, each with the number of connections that wait.
    listeners: Vec<(Listener, u32)>,
}

/// Probes these addresses from the peer. Since protocol 5.
pub const PROBES: PeerEndpoint<Peer, Vec<SocketAddr>, OwnerProbes> = PeerEndpoint::new("/peer/v1/probes");

/// The interval at which new targets are probed.
const POLL_INTERVAL: Duration = Duration::from_secs(6);

/// The interval between the probes of a target, and the same while one fails.
const PROBE_INTERVAL: Duration = Duration::from_secs(45);
const FAULT_INTERVAL: Duration = Duration::from_secs(10);

/// The targets that are compared with one owner, and the time in which it probes them.
const TARGETS_MAX: usize = 512;
const PEER_TIMEOUT: Duration = Duration::from_secs(20);

/// The ports that are probed for one service.
const PORTS_MAX: usize = 4;

/// The link type of tunnels such as those of OpenVPN and WireGuard.
const ARPHRD_NONE: u16 = 0xfffe;

type FaultsByGroup = BTreeMap<GroupName, Vec<Fault>>;

/// The results of the probes, by configured name.
#[derive(Default)]
pub(super) struct Probes {
    faults: Mutex<FaultsByGroup>,
}

impl Probes {
    pub(super) fn list_faults(&self) -> FaultsByGroup {
        self.faults.lock().clone()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    Backend(SocketAddr),
    /// The same port on the owner and on this node.
    Port {
        on_owner: SocketAddr,
        on_this_node: SocketAddr,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Check {
    group: GroupName,
    resource: ResourceName,
    target: Target,
}

type ChecksByOwner = BTreeMap<NodeId, Vec<Check>>;

/// Never returns.
pub(crate) async fn probe_periodically(drills: Arc<Drills>) {
    let (mut known, mut probed_at) = (ChecksByOwner::new(), clock::moment());
    loop {
        clock::next_tick(POLL_INTERVAL).await;
        let Some(checks) = list_checks(&drills, None).await else { continue };
        let has_faults = !drills.checks.probes.faults.lock().is_empty();
        if checks != known
            || clock::moment().since(probed_at) >= if has_faults { FAULT_INTERVAL } else { PROBE_INTERVAL }
        {
            let has_checks = |group: &GroupName| checks.values().flatten().any(|check| check.group == *group);
            drills.checks.probes.faults.lock().retain(|group, _| has_checks(group));
            probed_at = clock::moment();
            run_checks(&drills, &checks).await;
            known = checks;
        }
    }
}

/// Probes the targets of one group now. It has its runtime name.
pub(super) async fn probe_group(drills: &Arc<Drills>, group: &GroupName) {
    run_checks(drills, &list_checks(drills, Some(group)).await.unwrap_or_default()).await;
}

/// The checks of the groups for which this node is a standby, or of the one with this runtime name.
async fn list_checks(drills: &Arc<Drills>, only: Option<&GroupName>) -> Option<ChecksByOwner> {
    let (state, me) = drills.node.state().ok().zip(drills.node.id())?;
    let footprints = drills.running.footprints.snapshot();
    let has_targets = footprints.values().any(|it| !it.listeners.is_empty() || !it.backends.is_empty());
    if !has_targets || !state.supports_protocol(OBSERVATION_PROTOCOL) {
        return Some(ChecksByOwner::new());
    }
    let (plan, only) = (current_plan(drills, &state, me).await, only.cloned());
    let books = open_books(drills).await;
    let listed = off_thread(move || {
        let mut by_owner = ChecksByOwner::new();
        for (group, checks, _) in plan.groups.iter().filter(|(_, checks, _)| checks.allows_probes) {
            let name = state.runtime_names.runtime_group(group);
            let is_selected = books.ledger.is_standby(name) && only.as_ref().is_none_or(|only| only == name);
            let owner = state.groups.get(group).and_then(|record| record.ownerships.keys().next().copied());
            let Some(owner) = owner.filter(|_| is_selected) else { continue };
            for resource in &checks.resources {
                let Some(footprint) = footprints.get(&runtime_id(&state, group, resource)) else { continue };
                // The published ports of a container are forwarded, and so pass other rules of the firewall.
                let nodes =
                    select_node_addresses(&state, checks, [owner, me]).filter(|_| !resource.is_container);
                let check = |target| Check { group: group.clone(), resource: resource.name.clone(), target };
                by_owner
                    .entry(owner)
                    .or_default()
                    .extend(list_targets(checks, footprint, nodes).into_iter().map(check));
            }
        }
        by_owner.values_mut().for_each(|checks| checks.truncate(TARGETS_MAX));
        by_owner
    });
    Some(listed.await)
}

/// The addresses of the owner and of this node on the network of the group's clients.
fn select_node_addresses(
    state: &ClusterState,
    checks: &GroupChecks,
    nodes: [NodeId; 2],
) -> Option<[IpAddr; 2]> {
    let [owners, own] = nodes.map(|id| {
        Vec::from_iter(state.nodes.get(&id).iter().flat_map(|it| &it.endpoints).map(|it| it.0.ip()))
    });
    let network = select_client_network(&own, checks.virtual_ips.first().copied());
    Some([*owners.get(network)?, *own.get(network)?])
}

fn list_targets(
    checks: &GroupChecks,
    footprint: &ServiceFootprint,
    nodes: Option<[IpAddr; 2]>,
) -> Vec<Target> {
    let public = footprint
        .listeners
        .iter()
        .filter(|it| it.transport == Transport::Tcp && !it.address.ip().is_loopback());
    let ports: BTreeSet<u16> = public.map(|listener| listener.address.port()).collect();
    let ports = ports.into_iter().take(PORTS_MAX).filter_map(|port| {
        nodes.map(|[owner, own]| Target::Port {
            on_owner: (owner, port).into(),
            on_this_node: (own, port).into(),
        })
    });
    let backends = footprint.backends.iter().filter(|backend| !checks.virtual_ips.contains(&backend.ip()));
    ports.chain(backends.copied().map(Target::Backend)).collect()
}

/// If an owner does not respond, its groups keep their faults: it may be lost, and they then matter most.
async fn run_checks(drills: &Drills, checks: &ChecksByOwner) {
    for (owner, checks) in
        checks.iter().filter(|(owner, checks)| drills.node.is_up(**owner) && !checks.is_empty())
    {
        let Some(mut found) = compare_with_owner(&drills.node, *owner, checks).await else { continue };
        // A backend may have stopped or started between the probes of the two nodes.
        let suspects = Vec::from_iter(found.iter().map(|(check, _)| check.clone()));
        if !suspects.is_empty() {
            let Some(confirmed) = compare_with_owner(&drills.node, *owner, &suspects).await else { continue };
            found = confirmed;
        }
        let mut faults = drills.checks.probes.faults.lock();
        faults.retain(|group, _| checks.iter().all(|check| check.group != *group));
        found.into_iter().for_each(|(check, fault)| faults.entry(check.group).or_default().push(fault));
    }
}

async fn compare_with_owner(
    node: &LocalMember,
    owner: NodeId,
    checks: &[Check],
) -> Option<Vec<(Check, Fault)>> {
    let to_fault = |check: &Check, kind, text| {
        (check.clone(), Fault { resource: check.resource.clone(), kind, text, step: None })
    };
    let own_target = |check: &Check| match check.target {
        Target::Backend(address) | Target::Port { on_owner: address, .. } => address,
    };
    let targets = Vec::from_iter(checks.iter().map(own_target).collect::<BTreeSet<_>>());
    let probed = off_thread(move || {
        probe_all(&targets).map(|probes| BTreeMap::from_iter(targets.into_iter().zip(probes)))
    });
    let from_here = match probed.await {
        Ok(probes) => {
            move |check: &Check| probes.get(&own_target(check)).map_or(ProbeResult::Unknown, |it| it.result)
        }
        Err(error) => {
            let text =
                format!("its firewall and routes are unknown, because this node cannot send probes: {error}");
            return Some(
                checks
                    .iter()
                    .map(|it| to_fault(it, FaultKind::Note(NoteKind::Unknown), text.clone()))
                    .collect(),
            );
        }
    };
    let owners_target = |check: &Check| match check.target {
        Target::Backend(address) | Target::Port { on_this_node: address, .. } => address,
    };
    let targets = Vec::from_iter(checks.iter().map(owners_target).collect::<BTreeSet<_>>());
    let OwnerProbes { results, listeners } = node.call(owner, PROBES, &targets, PEER_TIMEOUT).await.ok()?;
    let from_owner = BTreeMap::from_iter(targets.into_iter().zip(results));
    let compare = |check: &Check| {
        let owners = *from_owner.get(&owners_target(check))?;
        let (kind, text) = match check.target {
            Target::Backend(backend) => compare_backend(backend, owners, from_here(check)),
            Target::Port { on_owner, .. } => compare_port(
                on_owner.port(),
                interpret_owner_probe(on_owner, from_here(check), &listeners),
                owners,
            ),
        }?;
        Some(to_fault(check, kind, text))
    };
    Some(checks.iter().filter_map(compare).collect())
}

/// Serves [`PROBES`]. A result is unknown if the probe stays on this node, or depends on a virtual IP or a tunnel.
pub async fn probe_for_standby(
    drills: &Drills,
    mut targets: Vec<SocketAddr>,
) -> Result<OwnerProbes, DatabaseClosed> {
    let state = drills.node.state()?;
    let probe = move || {
        let is_member =
            |ip| state.nodes.values().flat_map(|it| &it.endpoints).any(|endpoint| endpoint.0.ip() == ip);
        targets.truncate(TARGETS_MAX);
        let allowed =
            Vec::from_iter(targets.iter().copied().filter(|it| is_private(it.ip()) || is_member(it.ip())));
        let movable = list_movable_addresses(&state)?;
        let probes = BTreeMap::from_iter(allowed.iter().zip(probe_all(&allowed)?));
        let result_of = |target: &SocketAddr| {
            let is_comparable = |source: IpAddr| source != target.ip() && !movable.contains(&source);
            let probe = probes.get(target).filter(|probe| probe.source.is_none_or(is_comparable));
            probe.map_or(ProbeResult::Unknown, |probe| probe.result)
        };
        let sockets =
            observation::sockets::list_bound()?.into_iter().map(|socket| (socket.listener, socket.backlog));
        let listeners = sockets.filter(|(listener, _)| listener.transport == Transport::Tcp).collect();
        io::Result::Ok(OwnerProbes { results: targets.iter().map(result_of).collect(), listeners })
    };
    Ok(off_thread(probe).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "could not probe the ports of a standby");
        OwnerProbes::default()
    }))
}

/// The virtual IPs, and this node's addresses on tunnels, which a service of a group may have created.
fn list_movable_addresses(state: &ClusterState) -> io::Result<BTreeSet<IpAddr>> {
    let mut socket = netlink::Socket::open(netlink::Protocol::Route)?;
    let (links, addresses) = (route::list_links(&mut socket)?, route::dump_addresses(&mut socket, None)?);
    let is_tunnel =
        |own: &Address| links.iter().any(|link| link.index == own.index && link.link_type == ARPHRD_NONE);
    let resources = state.spec.groups.iter().flat_map(|group| &group.resources);
    let virtual_ips = resources.filter_map(|resource| match resource.exclusive_claim()? {
        (_, ExclusiveClaim::Address(address)) => Some(address),
        _ => None,
    });
    Ok(addresses
        .iter()
        .filter_map(Address::parse)
        .filter(is_tunnel)
        .map(|own| own.ip)
        .chain(virtual_ips)
        .collect())
}

#[cfg(test)]
crate::golden::formats!("drill-probes": OwnerProbes);

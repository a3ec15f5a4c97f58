//! This node's own IP addresses, which are never gated, started or removed as virtual IPs.
//!
//! They are the daemon's addresses and those in the node's network configuration (`static_files`). The kernel's state
//! is not used for this: there, a virtual IP that keepalived or Pacemaker added looks like a static address, and a stop
//! that left a virtual IP in place would put it on two nodes. That state only informs `apply` ([`find_uses`]).

mod static_files;

use super::LocalResources;
use crate::config::Config;
use execution::runner::VirtualIpState;
use model::stored::ClusterState;
use netlink::route::{Address, INFINITY_LIFE_TIME, Link, dump_addresses, list_links};
use netlink::{Protocol, Socket};
use node_data::clock;
use nonpoison::Mutex;
use resource_api::cluster::{AddressLocation, ReservedAddress, ignores_loopback};
use serde::{Deserialize, Serialize};
use static_files::StaticAddresses;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

/// The interval at which the network configuration is reread while it contains a virtual IP.
const CONFLICT_POLL_INTERVAL: Duration = Duration::from_secs(4);

/// A kernel lifetime of 136 years.
const UNLIMITED_LIFETIME: Duration = Duration::from_secs(u32::MAX as u64);

/// How a node uses an address. The response to `peer_endpoints::ADDRESS_USES` maps addresses to these. Since protocol 4.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AddressUse {
    /// This file of the network configuration assigns the address.
    Configured(String),
    /// This file assigns the address to the loopback interface.
    Loopback(String),
    /// It is the first address of its family on this interface, so it is probably the node's own.
    Primary(String),
    /// It is a further address on this interface: a static alias, or the virtual IP of another cluster manager.
    Additional(String),
}

/// The sources of this node's own addresses.
pub(super) struct OwnAddresses {
    endpoints: BTreeSet<IpAddr>,
    configured: Mutex<StaticAddresses>,
}

impl OwnAddresses {
    pub(super) fn new(config: &Config) -> Self {
        let endpoints = config.endpoints.iter().map(|endpoint| endpoint.0.ip().to_canonical()).collect();
        Self { endpoints, configured: Mutex::new(static_files::read(Path::new("/"), &Default::default())) }
    }

    fn lock_configured(&self) -> MutexGuard<'_, StaticAddresses> {
        self.configured.lock()
    }
}

/// The addresses that no resource may start on this node: its own, and those of the other members.
pub(super) fn reserved_addresses(
    running: &LocalResources,
    state: &ClusterState,
) -> BTreeMap<IpAddr, ReservedAddress> {
    let node = &running.node;
    let mut reserved = BTreeMap::new();
    for (_, member) in state.members().filter(|(id, _)| Some(*id) != node.id()) {
        let of_member = ReservedAddress {
            reason: format!("an address of {}", member.name),
            location: AddressLocation::Remote,
        };
        reserved.extend(
            member.endpoints.iter().map(|endpoint| (endpoint.0.ip().to_canonical(), of_member.clone())),
        );
    }
    let own = &running.own_addresses;
    for (address, source) in own.lock_configured().iter() {
        let reason = format!("a static address of {} ({})", node.name(), source.file.display());
        let location = if source.is_loopback { AddressLocation::Loopback } else { AddressLocation::Local };
        reserved.insert(*address, ReservedAddress { reason, location });
    }
    let of_daemon = ReservedAddress {
        reason: format!("an address of {}", node.name()),
        location: AddressLocation::Local,
    };
    reserved.extend(own.endpoints.iter().map(|address| (*address, of_daemon.clone())));
    reserved
}

/// Exempts this node's own addresses from the gate. An earlier release may have treated one of them as a virtual IP,
/// so the gate and the kernel lifetime that it left are removed.
pub(super) fn exempt_from_gate(running: &LocalResources, state: &ClusterState) {
    let is_own = |(address, reserved): &(IpAddr, ReservedAddress)| match reserved.location {
        AddressLocation::Remote => false,
        AddressLocation::Local => true,
        AddressLocation::Loopback => declaration::virtual_ips(&state.spec)
            .any(|(_, resource, used)| used == *address && !ignores_loopback(&resource.parameters)),
    };
    let own =
        reserved_addresses(running, state).into_iter().filter(is_own).map(|(address, _)| address).collect();
    let added = running.lock().gates.set_exempt(own);
    if added.is_empty() || !running.node.config.platform.owns_machine() {
        return;
    }
    for (.., address) in declaration::virtual_ips(&state.spec).filter(|(.., address)| added.contains(address))
    {
        let cancelled = running.lifetimes().cancel_extensions();
        scheduling::spawn(async move {
            cancelled.await;
            if let Ok(Err(error)) = scheduling::spawn_blocking(move || remove_lifetime(address)).await {
                tracing::warn!(%error, %address, "could not remove the lifetime of an address of this node");
            }
        });
    }
}

fn remove_lifetime(address: IpAddr) -> io::Result<()> {
    let replies = dump_addresses(&mut Socket::open(Protocol::Route)?, Some(address))?;
    let mut assigned = replies.iter().filter_map(Address::parse);
    if assigned.any(|entry| entry.ip == address && entry.valid_secs != INFINITY_LIFE_TIME) {
        lease_gate::set_lifetime(address, UNLIMITED_LIFETIME).map_err(io::Error::other)?;
    }
    Ok(())
}

/// Rereads the network configuration, and passes a change to the gate and the monitors.
pub(super) async fn reload_files(running: &LocalResources) {
    let before = running.own_addresses.lock_configured().clone();
    let read = move || static_files::read(Path::new("/"), &before);
    let Ok(mut configured) = scheduling::run_at_normal_priority(read).await else {
        return;
    };
    // An address that the cluster has started here remains a virtual IP until it is stopped, even if it is added to a
    // file meanwhile. Otherwise it would stay on this node when its group moves.
    let started = running.lock().runner.as_ref().map(execution::Runner::virtual_ips).unwrap_or_default();
    let known = running.own_addresses.lock_configured().clone();
    configured.retain(|address, _| {
        known.contains_key(address)
            || started.get(address).is_none_or(|state| *state == VirtualIpState::Offline)
    });
    let previous = std::mem::replace(&mut *running.own_addresses.lock_configured(), configured.clone());
    if previous != configured
        && let Ok(state) = running.node.state()
    {
        exempt_from_gate(running, &state);
        super::agents::update_monitors(running);
    }
}

/// Notices when a virtual IP is removed from the network configuration. Additions are noticed when the address is
/// assigned (`strays`). Never returns.
pub async fn watch_conflicts(running: Arc<LocalResources>) {
    loop {
        clock::next_tick(CONFLICT_POLL_INTERVAL).await;
        let configured = running.own_addresses.lock_configured().clone();
        if !configured.is_empty()
            && let Ok(state) = running.node.state()
            && declaration::virtual_ips(&state.spec).any(|(.., address)| configured.contains_key(&address))
        {
            reload_files(&running).await;
        }
    }
}

/// How this node uses each address that is assigned to it or configured for it.
pub async fn find_uses(running: &LocalResources) -> io::Result<BTreeMap<IpAddr, AddressUse>> {
    if !running.node.config.platform.owns_machine() {
        return Ok(BTreeMap::new());
    }
    reload_files(running).await;
    let list = || {
        let mut socket = Socket::open(Protocol::Route)?;
        let (links, replies) = (list_links(&mut socket)?, dump_addresses(&mut socket, None)?);
        let addresses: Vec<Address> = replies.iter().filter_map(Address::parse).collect();
        io::Result::Ok(classify_assigned(&links, &addresses))
    };
    let mut uses = scheduling::run_at_normal_priority(list).await.map_err(io::Error::other)??;
    for (address, source) in running.own_addresses.lock_configured().iter() {
        let file = source.file.display().to_string();
        uses.insert(
            *address,
            if source.is_loopback { AddressUse::Loopback(file) } else { AddressUse::Configured(file) },
        );
    }
    Ok(uses)
}

/// Classifies the assigned addresses. The kernel lists the IPv4 addresses of an interface oldest first, and its IPv6
/// addresses newest first.
fn classify_assigned(links: &[Link], addresses: &[Address]) -> BTreeMap<IpAddr, AddressUse> {
    let is_link_local = |entry: &&Address| matches!(entry.ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    let (ipv4, ipv6): (Vec<_>, Vec<_>) = addresses.iter().partition(|entry| entry.ip.is_ipv4());
    let mut seen = BTreeSet::new();
    let classify = |entry: &Address| {
        let name = links.iter().find(|link| link.index == entry.index)?.name.clone();
        // keepalived gives each virtual MAC address an interface, which has only virtual IPs.
        let is_first = !is_link_local(&entry)
            && !name.starts_with("vrrp")
            && seen.insert((entry.index, entry.ip.is_ipv4()));
        Some((entry.ip, if is_first { AddressUse::Primary(name) } else { AddressUse::Additional(name) }))
    };
    ipv4.into_iter().chain(ipv6.into_iter().rev()).filter_map(classify).collect()
}

#[cfg(test)]
crate::golden::formats!("own-addresses": AddressUse);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_address_of_each_family_is_primary() {
        let link = |index, name: &str| Link { index, name: name.to_owned(), ..Link::default() };
        let assigned = [
            (2, "10.0.0.1"),
            (2, "10.0.0.9"),
            (3, "10.0.0.8"),
            (2, "fd00::9"),
            (2, "fd00::1"),
            (2, "fe80::1"),
        ];
        let addresses = assigned.map(|(index, ip)| Address {
            index,
            ip: ip.parse().unwrap(),
            prefix_len: 24,
            flags: 0,
            preferred_secs: INFINITY_LIFE_TIME,
            valid_secs: INFINITY_LIFE_TIME,
            metric: None,
        });
        let uses = classify_assigned(&[link(2, "eth0"), link(3, "vrrp.51")], &addresses);
        let primary = uses.iter().filter(|(_, used)| matches!(used, AddressUse::Primary(_)));
        assert_eq!(primary.map(|(ip, _)| ip.to_string()).collect::<Vec<_>>(), ["10.0.0.1", "fd00::1"]);
        assert_eq!(uses.len(), assigned.len());
    }
}

//! The interfaces of the arbitrated addresses, and the frames on them.
//!
//! Reading the interfaces may wait for the RTNL lock, so it has its own task, and the steps use its latest result.

use super::{Arbitration, receive_advertisement};
use crate::running::with_coordinator;
use arbitration::{Attachment, LinkAddress, Neighbour};
use model::desired::{ExclusiveClaim, OnLinkAddress};
use model::stored::ClusterState;
use neighbours::frames::{self, Mac, Resolution};
use neighbours::gateway::find_gateway;
use neighbours::interfaces::{
    InterfaceAddress, check_operational, is_virtual_mac_interface, select_interface,
};
use neighbours::wire::{FrameSender, Listener, Traffic};
use netlink::route::{Link, dump_addresses, list_links};
use netlink::{Protocol, Socket};
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::AbortHandle;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The number of MAC addresses that a node advertises in addition to those of the links in use. Linux answers ARP on
/// every interface that is connected to the same link.
const OTHER_MACS_MAX: usize = 8;

/// A receiver pauses for [`RECEIVE_PAUSE`] after this many packets, so that a broadcast storm cannot occupy a real-time
/// thread.
const RECEIVE_BATCH_LEN: usize = 32;

const RECEIVE_PAUSE: Duration = Duration::from_millis(1);

/// The sockets of one interface. Dropping them ends their tasks.
struct Sockets {
    sender: FrameSender,
    receivers: BTreeMap<Traffic, AbortHandle>,
}

impl Drop for Sockets {
    fn drop(&mut self) {
        self.receivers.values().for_each(AbortHandle::abort);
    }
}

/// An Ethernet interface that has, or would get, an arbitrated address.
struct Port {
    mac: Mac,
    /// The node's own addresses on it, from which it sends its probes.
    sources: Vec<IpAddr>,
    sockets: Arc<Sockets>,
}

/// The interfaces at one time.
#[derive(Default)]
pub(super) struct Links {
    /// The link of each address, or the reason why it has none.
    addresses: Vec<(OnLinkAddress, Result<LinkAddress, String>)>,
    ports: BTreeMap<u32, Port>,
    other_macs: Vec<arbitration::Mac>,
}

impl Links {
    pub(super) fn find_attachment(&self, addresses: &[OnLinkAddress]) -> Attachment {
        let find =
            |address| self.addresses.iter().find(|(known, _)| known == address).map(|(_, link)| link.clone());
        match addresses.iter().map(find).collect() {
            None => Attachment::Unknown,
            Some(Err(reason)) => Attachment::Down(reason),
            Some(Ok(links)) => Attachment::Up(links),
        }
    }

    pub(super) fn list_macs(&self) -> Vec<arbitration::Mac> {
        let macs: BTreeSet<_> =
            self.ports.values().map(|port| port.mac.0).chain(self.other_macs.iter().copied()).collect();
        macs.into_iter().collect()
    }

    pub(super) fn broadcast(&self, advertisement: &[u8]) {
        self.ports.values().for_each(|port| port.send(&frames::build_broadcast(port.mac, advertisement)));
    }

    pub(super) fn send_probe(&self, address: Neighbour) {
        if let Some(port) = self.ports.get(&address.interface) {
            port.send(&frames::build_query(port.mac, &port.sources, address.ip));
        }
    }

    pub(super) fn announce(&self, link: &LinkAddress) {
        if let Some(port) = self.ports.get(&link.address.interface) {
            let announcements =
                frames::build_announcements(link.virtual_mac.map_or(port.mac, Mac), link.address.ip);
            announcements.iter().for_each(|frame| port.send(frame));
        }
    }
}

impl Port {
    /// A frame that cannot be sent is like one that is lost.
    fn send(&self, frame: &[u8]) {
        if let Err(error) = self.sockets.sender.send(frame) {
            tracing::debug!(%error, "cannot send a frame of the arbitration");
        }
    }
}

/// Keeps the links current. Never returns.
pub(crate) async fn watch_links(arbitration: Arc<Arbitration>) {
    loop {
        let wanted = with_coordinator(&arbitration.running, |it| it.list_addresses()).unwrap_or_default();
        let (is_idle, here) = (wanted.is_empty(), arbitration.clone());
        // The previous sockets are closed on that thread too, because closing a packet socket blocks.
        let _ = scheduling::spawn_blocking(move || replace_links(&here, wanted)).await;
        tokio::select! {
            () = arbitration.links_outdated.notified() => {}
            () = tokio::time::sleep(POLL_INTERVAL), if !is_idle => {}
        }
    }
}

fn replace_links(arbitration: &Arc<Arbitration>, wanted: Vec<OnLinkAddress>) {
    let previous = arbitration.links.lock().clone();
    let read =
        if wanted.is_empty() { Ok(Links::default()) } else { read_links(arbitration, &wanted, &previous) };
    let links = read.unwrap_or_else(|error| {
        let reason = format!("cannot use the interfaces: {error}");
        Links {
            addresses: wanted.into_iter().map(|it| (it, Err(reason.clone()))).collect(),
            ..Links::default()
        }
    });
    let has_changed = links.addresses != previous.addresses;
    *arbitration.links.lock() = Arc::new(links);
    if has_changed {
        arbitration.running.arbitration_due.notify_one();
    }
}

fn read_links(
    arbitration: &Arc<Arbitration>,
    wanted: &[OnLinkAddress],
    previous: &Links,
) -> io::Result<Links> {
    let state = arbitration.node.last_known_state().map_err(io::Error::other)?;
    let virtual_ips = list_virtual_ips(&state);
    let is_member =
        |ip: &IpAddr| state.nodes.values().flat_map(|node| &node.endpoints).any(|it| it.0.ip() == *ip);
    let mut socket = Socket::open(Protocol::Route)?;
    let interfaces = list_links(&mut socket)?;
    let assigned: Vec<_> =
        dump_addresses(&mut socket, None)?.iter().filter_map(InterfaceAddress::parse).collect();
    let is_outside = |ip: &IpAddr| !virtual_ips.contains(ip) && !is_member(ip);
    let (mut links, mut traffic) = (Links::default(), BTreeMap::<u32, BTreeSet<Traffic>>::new());
    for address in wanted {
        let selected =
            select_interface(&address.network, address.interface.as_deref(), &interfaces, &assigned);
        let located = match selected.and_then(|link| check_operational(link).map(|()| link)) {
            Ok(link) => {
                let kinds = [Traffic::Broadcasts, Traffic::resolution_of(address.network.address)];
                traffic.entry(link.index).or_default().extend(kinds);
                Ok(locate_address(&mut socket, link, address, is_outside)?)
            }
            Err(error) => Err(error.to_string()),
        };
        links.addresses.push((address.clone(), located));
    }
    for link in &interfaces {
        let Some((mac, traffic)) = link.mac.map(Mac).zip(traffic.get(&link.index)) else { continue };
        let is_usable = |it: &Arc<Sockets>| {
            it.receivers.keys().eq(traffic) && !it.receivers.values().any(AbortHandle::is_finished)
        };
        let open = previous.ports.get(&link.index).map(|port| port.sockets.clone()).filter(is_usable);
        let sockets = open.map_or_else(|| open_sockets(arbitration, link, traffic), Ok)?;
        let own = assigned.iter().filter(|it| it.index == link.index).map(|it| it.network.address);
        links.ports.insert(
            link.index,
            Port { mac, sources: own.filter(|ip| !virtual_ips.contains(ip)).collect(), sockets },
        );
    }
    let others = interfaces.iter().filter(|link| link.has_carrier && !is_virtual_mac_interface(link));
    links.other_macs = others.filter_map(|link| link.mac).take(OTHER_MACS_MAX).collect();
    Ok(links)
}

/// A gateway counts only if it can be probed, and is outside the cluster.
fn locate_address(
    socket: &mut Socket,
    link: &Link,
    address: &OnLinkAddress,
    is_outside: impl Fn(&IpAddr) -> bool,
) -> io::Result<LinkAddress> {
    let (interface, ip) = (link.index, address.network.address);
    let gateway = address
        .gateway
        .or(find_gateway(socket, interface, ip)?)
        .filter(|ip| link.mac.is_some() && is_outside(ip));
    Ok(LinkAddress {
        address: Neighbour { interface, ip },
        gateway: gateway.map(|ip| Neighbour { interface, ip }),
        virtual_mac: address.virtual_mac.map(|it| it.0),
    })
}

fn list_virtual_ips(state: &ClusterState) -> BTreeSet<IpAddr> {
    let resources = state.spec.groups.iter().flat_map(|group| &group.resources);
    let addresses = resources.filter_map(|resource| match resource.exclusive_claim()? {
        (_, ExclusiveClaim::Address(address)) => Some(address),
        (_, ExclusiveClaim::Disk(_)) => None,
    });
    addresses.collect()
}

fn open_sockets(
    arbitration: &Arc<Arbitration>,
    link: &Link,
    traffic: &BTreeSet<Traffic>,
) -> io::Result<Arc<Sockets>> {
    let mut sockets = Sockets { sender: FrameSender::open(link)?, receivers: BTreeMap::new() };
    for kind in traffic {
        let receiver = receive_packets(arbitration.clone(), link.index, *kind, Listener::open(link, *kind)?);
        sockets.receivers.insert(*kind, scheduling::spawn(receiver).abort_handle());
    }
    Ok(Arc::new(sockets))
}

/// Returns when the socket fails, as it does when its interface goes down. The next poll replaces it.
async fn receive_packets(
    arbitration: Arc<Arbitration>,
    interface: u32,
    traffic: Traffic,
    listener: Listener,
) {
    let Arbitration { node, running, .. } = &*arbitration;
    let mut buffer = vec![0; arbitration::Advertisement::LEN_MAX];
    loop {
        for _ in 0..RECEIVE_BATCH_LEN {
            let Ok(packet) = listener.receive(&mut buffer).await else { return };
            let resolution = match traffic {
                Traffic::Arp => frames::parse_arp(packet),
                Traffic::Icmpv6 => frames::parse_neighbour_discovery(packet),
                Traffic::Broadcasts => {
                    receive_advertisement(node, running, frames::payload_of(packet));
                    None
                }
            };
            let Some(resolution) = resolution else { continue };
            with_coordinator(running, |it| match resolution {
                Resolution::Query(ip, mac) => {
                    it.arbiter.on_probe(clock::moment(), Neighbour { interface, ip }, mac.0);
                }
                Resolution::Answer(ip, mac) => {
                    it.arbiter.on_answer(clock::moment(), Neighbour { interface, ip }, mac.0);
                }
            });
        }
        tokio::time::sleep(RECEIVE_PAUSE).await;
    }
}

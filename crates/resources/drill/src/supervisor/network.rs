//! The network of the copy: the node's interface names, addresses and settings, without any route (rule D1).

use super::resolver;
use crate::error::{Context as _, DrillError};
use netlink::route::{
    self, Address, IFA_ADDRESS, IFA_F_NODAD, IFA_F_NOPREFIXROUTE, IFA_FLAGS, IFA_LOCAL, Link,
};
use netlink::{AttributeList, Message, NLM_F_CREATE, Protocol, Socket};
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::Path;

/// The settings that decide whether a program can bind its sockets.
const SETTINGS: [&str; 7] = [
    "/proc/sys/net/ipv4/ip_nonlocal_bind",
    "/proc/sys/net/ipv4/ip_unprivileged_port_start",
    "/proc/sys/net/ipv4/ping_group_range",
    "/proc/sys/net/ipv6/ip_nonlocal_bind",
    "/proc/sys/net/ipv6/bindv6only",
    "/proc/sys/net/ipv6/conf/lo/disable_ipv6",
    "/proc/sys/net/core/somaxconn",
];

/// Creating and deleting an interface holds a lock that a real start needs too.
const INTERFACES_MAX: usize = 16;

const LOOPBACK_INDEX: u32 = 1;
const IFF_UP: u32 = 1;
const IFLA_IFNAME: u16 = 3;
const IFLA_LINKINFO: u16 = 18;
const IFLA_INFO_KIND: u16 = 1;

/// The network configuration of the node.
struct NodeNetwork {
    links: Vec<Link>,
    addresses: Vec<Address>,
    settings: Vec<(&'static str, String)>,
}

/// Configures the network namespace of a process, and relays its name lookups.
pub(super) fn configure(proc_dir: &Path, virtual_ips: &BTreeSet<IpAddr>) -> Result<(), DrillError> {
    let node = NodeNetwork::read().context("list the node's addresses")?;
    let servers = resolver::name_servers();
    let inside = || {
        node.recreate(virtual_ips.iter().chain(&servers))?;
        Ok(servers.iter().filter_map(|server| resolver::listen(*server).ok()).collect::<Vec<_>>())
    };
    let listeners =
        observation::run_in_network(proc_dir, inside).context("configure the network of the copy")?;
    for listener in listeners {
        std::thread::spawn(move || resolver::relay(&listener));
    }
    Ok(())
}

/// The path and value of each setting.
pub(crate) fn read_settings() -> Vec<(&'static str, String)> {
    SETTINGS.into_iter().filter_map(|path| Some((path, fs::read_to_string(path).ok()?))).collect()
}

impl NodeNetwork {
    fn read() -> io::Result<Self> {
        let mut socket = Socket::open(Protocol::Route)?;
        let addresses = route::dump_addresses(&mut socket, None)?;
        let is_global = |address: &Address| match address.ip {
            IpAddr::V4(_) => true,
            IpAddr::V6(ip) => !ip.is_unicast_link_local(),
        };
        let mut addresses: Vec<Address> =
            addresses.iter().filter_map(Address::parse).filter(is_global).collect();
        let mut links = route::list_links(&mut socket)?;
        // Podman creates its bridge itself, and fails if another interface has that name.
        for bridge in links.iter().filter(|link| link.name.trim_start_matches("cni-").starts_with("podman")) {
            addresses.retain(|address| address.index != bridge.index);
        }
        links
            .retain(|link| link.index != LOOPBACK_INDEX && addresses.iter().any(|it| it.index == link.index));
        links.truncate(INTERFACES_MAX);
        Ok(Self { links, addresses, settings: read_settings() })
    }

    /// Runs in the namespace of the copy. An address that cannot be added makes a service fail on every node.
    fn recreate<'a>(&self, more: impl Iterator<Item = &'a IpAddr>) -> io::Result<()> {
        let mut socket = Socket::open(Protocol::Route)?;
        for (path, value) in &self.settings {
            let _ = fs::write(path, value);
        }
        socket.request(&Message::new(route::RTM_NEWLINK, 0, &link_header(LOOPBACK_INDEX)))?;
        for link in &self.links {
            // Unlike `dummy`, the module `veth` creates no interface on the node when it is loaded.
            let kind = AttributeList::default().with_string(IFLA_INFO_KIND, "veth");
            let request = Message::new(route::RTM_NEWLINK, NLM_F_CREATE, &link_header(0));
            let _ = socket
                .request(&request.with_string(IFLA_IFNAME, &link.name).with_nested(IFLA_LINKINFO, &kind));
        }
        let created = route::list_links(&mut socket)?;
        // An interface has a carrier only while its peer is up. A DHCP server skips one without.
        for peer in created.iter().filter(|link| !link.is_up && link.name.starts_with("veth")) {
            socket.request(&Message::new(route::RTM_NEWLINK, 0, &link_header(peer.index)))?;
        }
        for address in &self.addresses {
            let original = self.links.iter().find(|link| link.index == address.index);
            let _ = match original.and_then(|original| created.iter().find(|link| link.name == original.name))
            {
                Some(link) => add_address(&mut socket, link.index, address.ip, address.prefix_len),
                None => add_local_address(&mut socket, address.ip),
            };
        }
        more.for_each(|ip| drop(add_local_address(&mut socket, *ip)));
        Ok(())
    }
}

/// An `ifinfomsg` that sets the interface up.
fn link_header(index: u32) -> Vec<u8> {
    [0, index, IFF_UP, IFF_UP].map(u32::to_ne_bytes).concat()
}

/// On the loopback interface, a shorter prefix would make the whole subnet local.
fn add_local_address(socket: &mut Socket, ip: IpAddr) -> io::Result<()> {
    add_address(socket, LOOPBACK_INDEX, ip, if ip.is_ipv4() { 32 } else { 128 })
}

/// Adds no route to the subnet, so that a connection to a neighbour is refused at once.
fn add_address(socket: &mut Socket, index: u32, ip: IpAddr, prefix_len: u8) -> io::Result<()> {
    let header = [[route::address_family(ip), prefix_len, 0, 0], index.to_ne_bytes()].concat();
    let octets = match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let request = Message::new(route::RTM_NEWADDR, NLM_F_CREATE, &header)
        .with_bytes(IFA_LOCAL, &octets)
        .with_bytes(IFA_ADDRESS, &octets)
        .with_bytes(IFA_FLAGS, &(IFA_F_NODAD | IFA_F_NOPREFIXROUTE).to_ne_bytes());
    socket.request(&request)
}

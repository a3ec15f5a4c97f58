//! Deletes the conntrack entries that keep UDP clients from reaching a new container.
//!
//! A published port is a DNAT rule, which the kernel applies only to the first packet of a flow. A client that keeps
//! its source port refreshes its entry indefinitely, although that leads to an earlier container, or to none. netavark
//! does not delete such entries. The constants are from `linux/netfilter/nfnetlink_conntrack.h`.

use model::desired::PublishedPort;
use netlink::route::{Address, dump_addresses};
use netlink::{AttributeList, Message, Protocol, Reply, Socket, attributes};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

/// Message types of the subsystem `NFNL_SUBSYS_CTNETLINK`.
const IPCTNL_MSG_CT_GET: u16 = 0x101;
const IPCTNL_MSG_CT_DELETE: u16 = 0x102;

/// `struct nfgenmsg` for `AF_INET`.
const HEADER: [u8; 4] = [2, 0, 0, 0];

const NLA_F_NESTED: u16 = 0x8000;
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_ID: u16 = 12;
const CTA_ZONE: u16 = 18;
const CTA_FILTER: u16 = 25;
const CTA_FILTER_ORIG_FLAGS: u16 = 1;
const CTA_FILTER_FLAG_CTA_PROTO_NUM: u32 = 1 << 3;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
const CTA_IP_V4_SRC: u16 = 1;
const CTA_IP_V4_DST: u16 = 2;
const CTA_PROTO_NUM: u16 = 1;
const CTA_PROTO_SRC_PORT: u16 = 2;
const CTA_PROTO_DST_PORT: u16 = 3;
const IPPROTO_UDP: u8 = 17;

/// One direction of a UDP flow.
#[derive(Debug, Clone, Copy)]
struct Tuple {
    source: SocketAddrV4,
    destination: SocketAddrV4,
}

impl Tuple {
    /// Returns `None` for other protocols.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let (ip, protocol) = (find(bytes, CTA_TUPLE_IP)?, find(bytes, CTA_TUPLE_PROTO)?);
        let endpoint = |address, port| {
            let address = Ipv4Addr::from(*find(ip, address)?.first_chunk::<4>()?);
            Some(SocketAddrV4::new(address, u16::from_be_bytes(*find(protocol, port)?.first_chunk()?)))
        };
        let source = endpoint(CTA_IP_V4_SRC, CTA_PROTO_SRC_PORT)?;
        let destination = endpoint(CTA_IP_V4_DST, CTA_PROTO_DST_PORT)?;
        (find(protocol, CTA_PROTO_NUM)? == [IPPROTO_UDP]).then_some(Self { source, destination })
    }
}

fn find(list: &[u8], wanted: u16) -> Option<&[u8]> {
    attributes(list).find_map(|(kind, value)| (kind == wanted).then_some(value))
}

/// The UDP ports of a running container.
struct Forwarding {
    container: Ipv4Addr,
    ports: Vec<SocketAddrV4>,
    node_addresses: Vec<IpAddr>,
}

impl Forwarding {
    fn is_published(&self, address: SocketAddrV4) -> bool {
        let covers = |port: &SocketAddrV4| port.ip().is_unspecified() || port.ip() == address.ip();
        self.ports.iter().any(|port| port.port() == address.port() && covers(port))
    }

    /// Whether a flow takes packets for a published port elsewhere than to the container.
    fn is_stale(&self, original: Tuple, reply: Tuple) -> bool {
        let is_for_node = reply.source != original.destination
            || self.node_addresses.contains(&IpAddr::V4(*original.destination.ip()));
        let is_incoming = is_for_node && self.is_published(original.destination);
        // An earlier container has sent the first packet, from the published port.
        let is_outgoing =
            reply.destination.ip() != original.source.ip() && self.is_published(reply.destination);
        (is_incoming || is_outgoing) && ![*reply.source.ip(), *original.source.ip()].contains(&self.container)
    }

    /// The request that deletes an entry, if it is stale.
    fn deletion(&self, entry: &Reply) -> Option<Message> {
        let value = |kind| entry.find_attribute(HEADER.len(), kind);
        let original = value(CTA_TUPLE_ORIG)?;
        if !self.is_stale(Tuple::parse(original)?, Tuple::parse(value(CTA_TUPLE_REPLY)?)?) {
            return None;
        }
        let message = Message::new(IPCTNL_MSG_CT_DELETE, 0, &HEADER)
            .with_bytes(CTA_TUPLE_ORIG | NLA_F_NESTED, original);
        let keys = [CTA_ID, CTA_ZONE].into_iter().filter_map(|kind| Some((kind, value(kind)?)));
        Some(keys.fold(message, |message, (kind, value)| message.with_bytes(kind, value)))
    }
}

/// Deletes the stale entries of the UDP ports among `ports`. A failure is logged, because new clients are served.
pub(super) async fn delete_stale_entries(container: Ipv4Addr, ports: &[PublishedPort]) {
    let ports: Vec<_> = ports.iter().filter(|port| port.is_udp).map(|port| port.host).collect();
    if !ports.is_empty()
        && let Ok(Err(error)) = scheduling::spawn_blocking(move || delete_blocking(container, ports)).await
    {
        tracing::warn!(%error, "could not delete the conntrack entries of a container's UDP ports");
    }
}

fn delete_blocking(container: Ipv4Addr, ports: Vec<SocketAddrV4>) -> io::Result<()> {
    let addresses = dump_addresses(&mut Socket::open(Protocol::Route)?, Some(container.into()))?;
    let node_addresses = addresses.iter().filter_map(Address::parse).map(|address| address.ip).collect();
    let forwarding = Forwarding { container, ports, node_addresses };
    let udp = AttributeList::default().with_bytes(CTA_PROTO_NUM, &[IPPROTO_UDP]);
    let flags = CTA_FILTER_FLAG_CTA_PROTO_NUM.to_ne_bytes();
    let request = Message::new(IPCTNL_MSG_CT_GET, 0, &HEADER)
        .with_nested(CTA_TUPLE_ORIG, &AttributeList::default().with_nested(CTA_TUPLE_PROTO, &udp))
        .with_nested(CTA_FILTER, &AttributeList::default().with_bytes(CTA_FILTER_ORIG_FLAGS, &flags));
    let mut socket = Socket::open(Protocol::Netfilter)?;
    for deletion in socket.dump(&request)?.iter().filter_map(|entry| forwarding.deletion(entry)) {
        match socket.request(&deletion) {
            // The entry may have expired since the dump.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `flow` has the source and destination of the original direction, and then those of the reply.
    fn is_stale(published: &str, flow: &str) -> bool {
        let forwarding = Forwarding {
            container: Ipv4Addr::new(10, 88, 0, 3),
            ports: vec![published.parse().unwrap()],
            node_addresses: vec![[10, 0, 0, 1].into(), [10, 0, 0, 100].into()],
        };
        let ends: Vec<SocketAddrV4> = flow.split(' ').map(|end| end.parse().unwrap()).collect();
        let tuple = |at: usize| Tuple { source: ends[at], destination: ends[at + 1] };
        forwarding.is_stale(tuple(0), tuple(2))
    }

    #[test]
    fn flows_to_an_earlier_container_or_to_the_node_are_stale() {
        for flow in [
            "10.0.0.9:7 10.0.0.100:53 10.88.0.2:5353 10.0.0.9:7",
            "10.0.0.9:7 10.0.0.100:53 10.0.0.100:53 10.0.0.9:7",
            "10.88.0.2:53 10.0.0.9:7 10.0.0.9:7 10.0.0.100:53",
        ] {
            assert!(is_stale("0.0.0.0:53", flow) && is_stale("10.0.0.100:53", flow), "{flow}");
            assert!(!is_stale("10.0.0.1:53", flow) && !is_stale("0.0.0.0:54", flow), "{flow}");
        }
    }

    #[test]
    fn flows_of_the_container_and_to_other_servers_are_kept() {
        for flow in [
            "10.0.0.9:7 10.0.0.100:53 10.88.0.3:5353 10.0.0.9:7",
            "10.88.0.3:53 10.0.0.9:7 10.0.0.9:7 10.0.0.1:53",
            "10.0.0.1:7 10.0.0.9:53 10.0.0.9:53 10.0.0.1:7",
            "10.88.0.7:7 10.0.0.9:53 10.0.0.9:53 10.0.0.1:7",
        ] {
            assert!(!is_stale("0.0.0.0:53", flow), "{flow}");
        }
    }
}

//! Lists sockets of the calling thread's network namespace.

use netlink::{Message, Protocol, Reply, Socket, read_u32};
use optional_fs::kernel;
use resource_api::listener::{Listener, Transport};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

const SOCK_DIAG_BY_FAMILY: u16 = 20;

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IPPROTO_TCP: u8 = 6;
const IPPROTO_UDP: u8 = 17;

const TCP_ESTABLISHED: u32 = 1;
/// Also the state of an unconnected UDP socket.
const TCP_CLOSE: u32 = 7;
const TCP_CLOSE_WAIT: u32 = 8;
const TCP_LISTEN: u32 = 10;

/// The size of `struct inet_diag_sockid`.
const SOCKET_ID_BYTES: usize = 48;

/// Offsets in `struct inet_diag_msg`, and its size. The attributes follow it.
const PORT_OFFSET: usize = 4;
const PEER_PORT_OFFSET: usize = 6;
const ADDRESS_OFFSET: usize = 8;
const PEER_ADDRESS_OFFSET: usize = 24;
const RECEIVE_QUEUE_OFFSET: usize = 56;
const INODE_OFFSET: usize = 68;
const MESSAGE_BYTES: usize = 72;

const INET_DIAG_SKV6ONLY: u16 = 11;
const INET_DIAG_CGROUP_ID: u16 = 21;

/// The position of the inode in a line of `/proc/net/packet`.
const PACKET_INODE_COLUMN: usize = 8;

/// A listening TCP socket, or an unconnected UDP socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BoundSocket {
    pub listener: Listener,
    pub inode: u32,
    /// The cgroup in which the socket was created; `None` before Linux 5.8.
    pub cgroup_id: Option<u64>,
    /// The TCP connections that the program has not accepted yet, or the bytes of the datagrams that it has not read.
    pub backlog: u32,
}

/// Lists the listeners. UDP sockets with an ephemeral port belong to clients, and are omitted.
pub fn list_bound() -> io::Result<Vec<BoundSocket>> {
    let mut diag = Socket::open(Protocol::SockDiag)?;
    let tcp = dump_sockets(&mut diag, IPPROTO_TCP, 1 << TCP_LISTEN)?;
    let udp = dump_sockets(&mut diag, IPPROTO_UDP, 1 << TCP_CLOSE)?;
    let ephemeral = read_ephemeral_ports()?;
    let udp = udp.iter().filter_map(|reply| parse_socket(reply, Transport::Udp));
    let udp = udp.filter(|socket| !ephemeral.contains(&socket.listener.address.port()));
    Ok(tcp.iter().filter_map(|reply| parse_socket(reply, Transport::Tcp)).chain(udp).collect())
}

/// Whether a program has accepted a TCP connection on one of these ports, and has read all that arrived on it. The cost
/// grows with the number of the machine's connections.
pub fn has_served_connection(ports: &BTreeSet<u16>) -> io::Result<bool> {
    let states = 1 << TCP_ESTABLISHED | 1 << TCP_CLOSE_WAIT;
    let connections = dump_sockets(&mut Socket::open(Protocol::SockDiag)?, IPPROTO_TCP, states)?;
    Ok(connections.iter().any(|reply| {
        // A connection gets its inode when it is accepted.
        parse_address(reply).is_some_and(|address| ports.contains(&address.port()))
            && read_u32(&reply.body, INODE_OFFSET).is_some_and(|inode| inode != 0)
            && read_u32(&reply.body, RECEIVE_QUEUE_OFFSET) == Some(0)
    }))
}

/// The peers of the TCP connections that were opened from an ephemeral port, by the ID of their cgroup. The cost grows
/// with the number of the machine's connections.
pub fn list_outgoing_peers() -> io::Result<BTreeMap<u64, BTreeSet<SocketAddr>>> {
    let mut diag = Socket::open(Protocol::SockDiag)?;
    let listeners = dump_sockets(&mut diag, IPPROTO_TCP, 1 << TCP_LISTEN)?;
    let served: BTreeSet<u16> = listeners.iter().filter_map(parse_address).map(|it| it.port()).collect();
    let (ephemeral, mut peers) = (read_ephemeral_ports()?, BTreeMap::<u64, BTreeSet<SocketAddr>>::new());
    for reply in dump_sockets(&mut diag, IPPROTO_TCP, 1 << TCP_ESTABLISHED)? {
        let port = parse_address(&reply).map(|address| address.port());
        if port.is_some_and(|port| ephemeral.contains(&port) && !served.contains(&port))
            && let Some(cgroup) = parse_cgroup_id(&reply)
        {
            peers.entry(cgroup).or_default().extend(read_address(
                &reply,
                PEER_ADDRESS_OFFSET,
                PEER_PORT_OFFSET,
            ));
        }
    }
    Ok(peers)
}

/// The inodes of the packet sockets, whose frames bypass the IP layer.
pub fn list_packet_sockets() -> io::Result<BTreeSet<u32>> {
    let table = kernel::read_text("/proc/thread-self/net/packet")?.unwrap_or_default();
    let inodes = table.lines().filter_map(|line| line.split_whitespace().nth(PACKET_INODE_COLUMN));
    Ok(inodes.filter_map(|inode| inode.parse().ok()).collect())
}

/// The ports that the kernel assigns to a socket that asks for none.
pub fn read_ephemeral_ports() -> io::Result<RangeInclusive<u16>> {
    let text = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range")?;
    let mut ports = text.split_whitespace().filter_map(|port| port.parse().ok());
    let range = ports.next().zip(ports.next()).map(|(first, last)| first..=last);
    range.ok_or_else(|| io::Error::other(format!("ip_local_port_range is not a range: {text:?}")))
}

/// Lists the sockets of both families whose state is in the bit mask `states`.
fn dump_sockets(diag: &mut Socket, protocol: u8, states: u32) -> io::Result<Vec<Reply>> {
    let mut replies = Vec::new();
    for family in [AF_INET, AF_INET6] {
        let request = [&[family, protocol, 0, 0][..], &states.to_ne_bytes(), &[0; SOCKET_ID_BYTES]].concat();
        match diag.dump(&Message::new(SOCK_DIAG_BY_FAMILY, 0, &request)) {
            // A kernel without IPv6 has no IPv6 sockets.
            Err(error) if family == AF_INET6 && Errno::from_io_error(&error) == Some(Errno::NOENT) => {}
            dumped => replies.extend(dumped?),
        }
    }
    Ok(replies)
}

/// The local address.
fn parse_address(reply: &Reply) -> Option<SocketAddr> {
    read_address(reply, ADDRESS_OFFSET, PORT_OFFSET)
}

fn parse_cgroup_id(reply: &Reply) -> Option<u64> {
    Some(u64::from_ne_bytes(*reply.find_attribute(MESSAGE_BYTES, INET_DIAG_CGROUP_ID)?.first_chunk()?))
}

/// An IPv4-mapped address becomes an IPv4 address.
fn read_address(reply: &Reply, address_offset: usize, port_offset: usize) -> Option<SocketAddr> {
    let bytes = reply.body.get(address_offset..).filter(|_| reply.kind == SOCK_DIAG_BY_FAMILY)?;
    let ip = match *reply.body.first()? {
        AF_INET => IpAddr::from(*bytes.first_chunk::<4>()?),
        _ => Ipv6Addr::from(*bytes.first_chunk::<16>()?).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::from_be_bytes(*reply.body.get(port_offset..)?.first_chunk()?)))
}

fn parse_socket(reply: &Reply, transport: Transport) -> Option<BoundSocket> {
    let address = parse_address(reply)?;
    let is_dual_stack = address.ip() == Ipv6Addr::UNSPECIFIED
        && reply.find_attribute(MESSAGE_BYTES, INET_DIAG_SKV6ONLY).and_then(<[u8]>::first) == Some(&0);

    Some(BoundSocket {
        listener: Listener { transport, address, is_dual_stack },
        inode: read_u32(&reply.body, INODE_OFFSET)?,
        cgroup_id: parse_cgroup_id(reply),
        backlog: read_u32(&reply.body, RECEIVE_QUEUE_OFFSET)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream, UdpSocket};

    fn find_socket(transport: Transport, address: SocketAddr) -> Option<BoundSocket> {
        let wanted = Listener { transport, address, is_dual_stack: false };
        list_bound().unwrap().into_iter().find(|socket| socket.listener == wanted)
    }

    #[test]
    fn connection_waits_until_it_is_accepted_and_is_served_once_it_is_read() {
        let listener = TcpListener::bind("127.0.0.77:0").unwrap();
        let address = listener.local_addr().unwrap();
        let waiting = || find_socket(Transport::Tcp, address).unwrap().backlog;
        let is_served = || has_served_connection(&[address.port()].into()).unwrap();
        assert_eq!(waiting(), 0);
        let mut client = TcpStream::connect(address).unwrap();
        client.write_all(b"x").unwrap();
        let mut readable = [rustix::event::PollFd::new(&listener, rustix::event::PollFlags::IN)];
        rustix::event::poll(&mut readable, None).unwrap();
        assert_eq!((waiting(), is_served()), (1, false));
        let (mut accepted, _) = listener.accept().unwrap();
        accepted.peek(&mut [0]).unwrap();
        assert_eq!((waiting(), is_served()), (0, false));
        accepted.read_exact(&mut [0]).unwrap();
        assert!(is_served());
    }

    #[test]
    fn udp_socket_of_a_client_is_no_listener() {
        let client = UdpSocket::bind("127.0.0.77:0").unwrap();
        assert_eq!(find_socket(Transport::Udp, client.local_addr().unwrap()), None);
    }
}

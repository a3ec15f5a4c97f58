//! Lists the connections of an address, and destroys those of an address or cgroup before its gate is opened or removed.
//!
//! A connection established before the gate closed still exists in this host's kernel and would resume when the gate
//! reopens, although another node may have served the same client in the meantime. The caller has already stopped the
//! processes. This module destroys the sockets that they left behind or never owned, such as unaccepted connections.
//!
//! Listening sockets and unconnected UDP sockets are not affected. Connections that NAT forwards to another network
//! namespace (a container) belong to that namespace, and end with its processes.

use crate::error::{GateError, is_errno, system_error};
use netlink::{Message, Protocol, Reply, Socket, read_u32};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IPPROTO_TCP: u8 = 6;
const IPPROTO_UDP: u8 = 17;

const TCP_ESTABLISHED: u8 = 1;
const TCP_FIN_WAIT1: u8 = 4;
const TCP_FIN_WAIT2: u8 = 5;
const TCP_TIME_WAIT: u8 = 6;
const TCP_CLOSE_WAIT: u8 = 8;
const TCP_LAST_ACK: u8 = 9;

/// Offset of `idiag_inode` in `struct inet_diag_msg`. The inode is zero if no process has the socket open.
const INODE_OFFSET: usize = 68;

/// The size of `struct inet_diag_msg`, which the attributes follow.
const DIAG_MESSAGE_BYTES: usize = 72;

/// The attribute with the ID of the cgroup in which a socket was created (Linux 5.8 and later).
const INET_DIAG_CGROUP_ID: u16 = 21;

/// Bit mask of all socket states except `TCP_CLOSE` (7, also the state of an unconnected UDP socket) and
/// `TCP_LISTEN` (10).
const CONNECTED_STATES: u32 = !(1 << 7 | 1 << 10);

/// Bit mask of the TCP states in which the client may be waiting for data: the handshake is complete, and the client
/// has not acknowledged a FIN. Incomplete handshakes are excluded because their source address may be forged.
const CLIENT_WAITING_STATES: u32 =
    1 << TCP_ESTABLISHED | 1 << TCP_FIN_WAIT1 | 1 << TCP_CLOSE_WAIT | 1 << TCP_LAST_ACK;

/// Maximum number of rounds. A connection established during one round is destroyed in the next. If connections remain
/// after this many rounds, something keeps creating them, so the processes were not stopped.
const ROUNDS_MAX: u32 = 10;

/// A TCP connection of a local address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TcpConnection {
    /// The port on the local address.
    pub local_port: u16,
    /// The client's address. It is never IPv4-mapped.
    pub remote_ip: IpAddr,
    /// The client's port.
    pub remote_port: u16,
}

impl TcpConnection {
    /// Whether the client is a single host other than `local`, and can be reached from that address.
    pub fn has_remote_client(&self, local: IpAddr) -> bool {
        let ip = self.remote_ip;
        let is_special =
            ip.is_loopback() || ip.is_unspecified() || ip.is_multicast() || ip == Ipv4Addr::BROADCAST;
        !is_special && ip != local && ip.to_canonical() == ip && ip.is_ipv4() == local.is_ipv4()
    }
}

/// The result of [`destroy_sockets`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DestroyedSockets {
    /// The number of TCP and UDP sockets that were destroyed.
    pub count: usize,
    /// The TCP connections among them whose clients may still be waiting, because a closed gate drops the reset.
    pub waiting_clients: Vec<TcpConnection>,
}

/// Lists the TCP connections of these local addresses on which a remote client may be waiting. Addresses without
/// connections are omitted. The cost depends on the number of sockets of the host, not on the number of addresses.
/// No privileges are required.
///
/// # Errors
/// If the kernel was built without `CONFIG_INET_TCP_DIAG`.
pub fn list_tcp_connections(
    addresses: &BTreeSet<IpAddr>,
) -> Result<BTreeMap<IpAddr, Vec<TcpConnection>>, GateError> {
    let list = || -> io::Result<_> {
        let mut diag = Socket::open(Protocol::SockDiag)?;
        let mut found: BTreeMap<IpAddr, Vec<TcpConnection>> = BTreeMap::new();
        // An IPv6 socket may have an IPv4-mapped address, but an IPv4 socket never has an IPv6 address.
        let has_ipv4 = addresses.iter().any(IpAddr::is_ipv4);
        for family in has_ipv4.then_some(AF_INET).into_iter().chain([AF_INET6]) {
            let sockets = dump_sockets(&mut diag, family, IPPROTO_TCP, CLIENT_WAITING_STATES)?;
            for socket in sockets.iter().filter(|socket| addresses.contains(&socket.local_ip)) {
                if let Some(connection) = socket.waiting_client {
                    found.entry(socket.local_ip).or_default().push(connection);
                }
            }
        }
        Ok(found)
    };
    list().map_err(system_error("list the TCP connections of the virtual IPs"))
}

/// Destroys all TCP and UDP connections with this local address in the network namespace of the calling thread. This
/// lists every socket of the host, so use a separate thread if there can be very many.
///
/// # Errors
/// If the kernel was built without `CONFIG_INET_DIAG_DESTROY`, if the process lacks the privileges, or if new
/// connections appear as fast as they are destroyed. The gate must then stay closed.
pub fn destroy_sockets(address: IpAddr) -> Result<DestroyedSockets, GateError> {
    let action = || format!("terminate the connections of {address}");
    let diag = Socket::open(Protocol::SockDiag).map_err(system_error(action()))?;
    destroy_all(&mut SockDiag(diag), |socket| socket.local_ip == address).map_err(system_error(action()))
}

/// Destroys the connections that were created in these cgroups: the orphaned ones, which no process has open, and
/// unless `only_orphans` also the others.
pub(crate) fn destroy_cgroup_sockets(cgroup_ids: &BTreeSet<u64>, only_orphans: bool) -> io::Result<()> {
    let is_selected = |socket: &Connection| {
        socket.cgroup_id.is_some_and(|id| cgroup_ids.contains(&id)) && !(only_orphans && socket.has_process)
    };
    destroy_all(&mut SockDiag(Socket::open(Protocol::SockDiag)?), is_selected).map(drop)
}

/// Lists and destroys connections. Tests substitute a mock for the kernel.
trait ConnectionTable {
    fn list(&mut self, is_selected: &impl Fn(&Connection) -> bool) -> io::Result<Vec<Connection>>;
    fn destroy(&mut self, connection: &Connection) -> io::Result<()>;
}

fn destroy_all(
    kernel: &mut impl ConnectionTable,
    is_selected: impl Fn(&Connection) -> bool,
) -> io::Result<DestroyedSockets> {
    let mut destroyed = DestroyedSockets::default();
    for _ in 0..ROUNDS_MAX {
        let mut is_done = true;
        for connection in &kernel.list(&is_selected)? {
            match kernel.destroy(connection) {
                Ok(()) => {
                    destroyed.count += 1;
                    destroyed.waiting_clients.extend(connection.waiting_client);
                }
                // The connection has already closed.
                Err(error) if is_errno(&error, Errno::NOENT) => {}
                // Before Linux 6.0, the kernel cannot destroy time-wait sockets, which deliver no data.
                Err(error) if is_errno(&error, Errno::OPNOTSUPP) && connection.is_time_wait => continue,
                Err(error) => return Err(error),
            }
            is_done = false;
        }
        if is_done {
            return Ok(destroyed);
        }
    }
    Err(io::Error::other("new connections keep appearing, so processes that create them are still running"))
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Connection {
    family: u8,
    protocol: u8,
    /// `struct inet_diag_sockid`: ports, addresses, interface and socket cookie.
    id: [u8; 48],
    /// The socket is in `TCP_TIME_WAIT`, or in `FIN_WAIT2` without a process.
    is_time_wait: bool,
    has_process: bool,
    cgroup_id: Option<u64>,
    local_ip: IpAddr,
    /// The TCP connection, if a remote client may be waiting on it.
    waiting_client: Option<TcpConnection>,
}

struct SockDiag(Socket);

impl ConnectionTable for SockDiag {
    fn list(&mut self, is_selected: &impl Fn(&Connection) -> bool) -> io::Result<Vec<Connection>> {
        list_connections(&mut self.0, is_selected)
    }

    fn destroy(&mut self, connection: &Connection) -> io::Result<()> {
        self.0.request(&Message::new(
            SOCK_DESTROY,
            0,
            &encode_request(connection.family, connection.protocol, CONNECTED_STATES, &connection.id),
        ))
    }
}

fn list_connections(
    diag: &mut Socket,
    is_selected: &impl Fn(&Connection) -> bool,
) -> io::Result<Vec<Connection>> {
    let mut all = Vec::new();
    for protocol in [IPPROTO_TCP, IPPROTO_UDP] {
        // An IPv6 socket may have an IPv4-mapped address.
        for family in [AF_INET, AF_INET6] {
            let sockets = dump_sockets(diag, family, protocol, CONNECTED_STATES)?;
            all.extend(sockets.into_iter().filter(is_selected));
        }
    }
    Ok(all)
}

/// Lists the sockets whose state is in the bit mask `states`.
fn dump_sockets(diag: &mut Socket, family: u8, protocol: u8, states: u32) -> io::Result<Vec<Connection>> {
    let request = Message::new(SOCK_DIAG_BY_FAMILY, 0, &encode_request(family, protocol, states, &[0; 48]));
    let replies = match diag.dump(&request) {
        // A kernel without IPv6 has no IPv6 sockets.
        Err(error) if family == AF_INET6 && is_errno(&error, Errno::NOENT) => Vec::new(),
        other => other?,
    };
    Ok(replies.iter().filter_map(|reply| parse_connection(reply, protocol)).collect())
}

fn parse_connection(reply: &Reply, protocol: u8) -> Option<Connection> {
    let [family, state] = *reply.body.first_chunk().filter(|_| reply.kind == SOCK_DIAG_BY_FAMILY)?;
    let id: [u8; 48] = *reply.body.get(4..)?.first_chunk()?;
    let ip_at = |offset: usize| match family {
        AF_INET => Some(IpAddr::from(*id[offset..].first_chunk::<4>()?)),
        AF_INET6 => Some(Ipv6Addr::from(*id[offset..].first_chunk::<16>()?).to_canonical()),
        _ => None,
    };
    let port_at = |offset: usize| u16::from_be_bytes([id[offset], id[offset + 1]]);
    let local_ip = ip_at(4)?;
    let tcp = TcpConnection { local_port: port_at(0), remote_ip: ip_at(20)?, remote_port: port_at(2) };
    let is_waiting = CLIENT_WAITING_STATES.checked_shr(state.into()).is_some_and(|states| states & 1 != 0);
    let waiting_client =
        (protocol == IPPROTO_TCP && is_waiting && tcp.has_remote_client(local_ip)).then_some(tcp);
    let has_process = read_u32(&reply.body, INODE_OFFSET).is_some_and(|inode| inode != 0);
    let is_time_wait = state == TCP_TIME_WAIT || state == TCP_FIN_WAIT2 && !has_process;
    let cgroup = reply.attributes(DIAG_MESSAGE_BYTES).find(|(kind, _)| *kind == INET_DIAG_CGROUP_ID);
    let cgroup_id = cgroup.and_then(|(_, value)| value.first_chunk().copied()).map(u64::from_ne_bytes);
    Some(Connection { family, protocol, id, is_time_wait, has_process, cgroup_id, local_ip, waiting_client })
}

/// Encodes `struct inet_diag_req_v2`.
fn encode_request(family: u8, protocol: u8, states: u32, id: &[u8; 48]) -> Vec<u8> {
    let mut bytes = vec![family, protocol, 0, 0];
    bytes.extend(states.to_ne_bytes());
    bytes.extend(id);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A mock of a kernel before 6.0.
    struct OldKernel {
        sessions: Vec<Connection>,
        can_destroy: bool,
    }

    impl ConnectionTable for OldKernel {
        fn list(&mut self, _: &impl Fn(&Connection) -> bool) -> io::Result<Vec<Connection>> {
            Ok(self.sessions.clone())
        }

        fn destroy(&mut self, connection: &Connection) -> io::Result<()> {
            if connection.is_time_wait || !self.can_destroy {
                return Err(Errno::OPNOTSUPP.into());
            }
            self.sessions.retain(|other| other != connection);
            Ok(())
        }
    }

    /// Builds and parses a kernel response for a socket of 10.0.0.100.
    fn socket(state: u8, port: u8, inode: u32) -> Connection {
        let mut body = vec![0; 72];
        (body[0], body[1], body[5]) = (AF_INET, state, port);
        body[8..12].copy_from_slice(&[10, 0, 0, 100]);
        body[24..28].copy_from_slice(&[10, 0, 0, 7]);
        body[INODE_OFFSET..].copy_from_slice(&inode.to_ne_bytes());
        parse_connection(&Reply { kind: SOCK_DIAG_BY_FAMILY, body }, IPPROTO_TCP).unwrap()
    }

    #[test]
    fn only_clients_that_saw_no_close_are_waiting() {
        let waiting = (0..=u8::MAX).filter(|state| socket(*state, 1, 7).waiting_client.is_some());
        assert_eq!(
            waiting.collect::<Vec<_>>(),
            [TCP_ESTABLISHED, TCP_FIN_WAIT1, TCP_CLOSE_WAIT, TCP_LAST_ACK]
        );
    }

    #[test]
    fn local_and_special_addresses_are_not_remote_clients() {
        let is_remote = |ip: &str, local: &str| {
            let tcp = TcpConnection { local_port: 1, remote_ip: ip.parse().unwrap(), remote_port: 2 };
            tcp.has_remote_client(local.parse().unwrap())
        };
        assert!(is_remote("10.0.0.7", "10.0.0.100") && is_remote("fe80::7", "fd00::100"));
        for ip in ["10.0.0.100", "127.0.0.1", "0.0.0.0", "224.0.0.1", "255.255.255.255", "fd00::7"] {
            assert!(!is_remote(ip, "10.0.0.100"), "{ip}");
        }
        for ip in ["fd00::100", "::1", "::", "ff02::1", "::ffff:10.0.0.7", "10.0.0.7"] {
            assert!(!is_remote(ip, "fd00::100"), "{ip}");
        }
    }

    #[test]
    fn undestroyable_time_wait_sockets_are_ignored() {
        let time_wait = [socket(TCP_TIME_WAIT, 1, 0), socket(TCP_FIN_WAIT2, 2, 0)];
        let live = [socket(TCP_ESTABLISHED, 3, 7), socket(TCP_FIN_WAIT2, 4, 8)];
        let mut kernel = OldKernel { sessions: [time_wait.clone(), live].concat(), can_destroy: true };
        let client = TcpConnection { local_port: 3, remote_ip: [10, 0, 0, 7].into(), remote_port: 0 };
        let expected = DestroyedSockets { count: 2, waiting_clients: vec![client] };
        assert_eq!(destroy_all(&mut kernel, |_| true).unwrap(), expected);
        assert_eq!(kernel.sessions, time_wait);
        // A kernel that cannot destroy any socket must still cause an error.
        let mut kernel = OldKernel { sessions: vec![socket(TCP_FIN_WAIT2, 4, 8)], can_destroy: false };
        assert!(is_errno(&destroy_all(&mut kernel, |_| true).unwrap_err(), Errno::OPNOTSUPP));
    }
}

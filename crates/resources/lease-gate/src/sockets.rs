//! Destroys the connections of an address before its gate opens for a new generation.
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
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IPPROTO_TCP: u8 = 6;
const IPPROTO_UDP: u8 = 17;

const TCP_FIN_WAIT2: u8 = 5;
const TCP_TIME_WAIT: u8 = 6;

/// Offset of `idiag_inode` in `struct inet_diag_msg`. The inode is zero if no process has the socket open.
const INODE_OFFSET: usize = 68;

/// Bit mask of all socket states except `TCP_CLOSE` (7, also the state of an unconnected UDP socket) and
/// `TCP_LISTEN` (10).
const CONNECTED_STATES: u32 = !(1 << 7 | 1 << 10);

/// Maximum number of rounds. A connection established during one round is destroyed in the next. If connections remain
/// after this many rounds, something keeps creating them, so the processes were not stopped.
const ROUNDS_MAX: u32 = 10;

/// Destroys all TCP and UDP connections with this local address in the network namespace of the calling thread, and
/// returns their number. This lists every socket of the host, so use a separate thread if there can be very many.
///
/// # Errors
/// If the kernel was built without `CONFIG_INET_DIAG_DESTROY`, if the process lacks the privileges, or if new
/// connections appear as fast as they are destroyed. The gate must then stay closed.
pub fn destroy_sockets(address: IpAddr) -> Result<usize, GateError> {
    let action = || format!("terminate the connections of {address}");
    let diag = Socket::open(Protocol::SockDiag).map_err(system_error(action()))?;
    destroy_all(&mut SockDiag(diag), address).map_err(system_error(action()))
}

/// Lists and destroys connections. Tests substitute a mock for the kernel.
trait ConnectionTable {
    fn list(&mut self, address: IpAddr) -> io::Result<Vec<Connection>>;
    fn destroy(&mut self, connection: &Connection) -> io::Result<()>;
}

fn destroy_all(kernel: &mut impl ConnectionTable, address: IpAddr) -> io::Result<usize> {
    let mut destroyed = 0;
    for _ in 0..ROUNDS_MAX {
        let mut is_done = true;
        for connection in &kernel.list(address)? {
            match kernel.destroy(connection) {
                Ok(()) => destroyed += 1,
                // The connection has already closed.
                Err(error) if is_errno(&error, Errno::NOENT) => {}
                // Before Linux 6.0, the kernel cannot destroy time-wait sockets, which only absorb late packets.
                Err(error) if is_errno(&error, Errno::OPNOTSUPP) && connection.is_time_wait => continue,
                Err(error) => return Err(error),
            }
            is_done = false;
        }
        if is_done {
            return Ok(destroyed);
        }
    }
    Err(io::Error::other(
        "new connections keep appearing, so processes that use the address are still running",
    ))
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Connection {
    family: u8,
    protocol: u8,
    /// `struct inet_diag_sockid`: ports, addresses, interface and socket cookie.
    id: [u8; 48],
    /// The socket is in `TCP_TIME_WAIT`, or in `FIN_WAIT2` without a process.
    is_time_wait: bool,
}

struct SockDiag(Socket);

impl ConnectionTable for SockDiag {
    fn list(&mut self, address: IpAddr) -> io::Result<Vec<Connection>> {
        list_connections(&mut self.0, address)
    }

    fn destroy(&mut self, connection: &Connection) -> io::Result<()> {
        self.0.request(&Message::new(
            SOCK_DESTROY,
            0,
            &encode_request(connection.family, connection.protocol, &connection.id),
        ))
    }
}

fn list_connections(diag: &mut Socket, address: IpAddr) -> io::Result<Vec<Connection>> {
    let mut all = Vec::new();
    for protocol in [IPPROTO_TCP, IPPROTO_UDP] {
        // An IPv6 socket may have an IPv4-mapped address.
        for family in [AF_INET, AF_INET6] {
            let replies = match diag.dump(&Message::new(
                SOCK_DIAG_BY_FAMILY,
                0,
                &encode_request(family, protocol, &[0; 48]),
            )) {
                // A kernel without IPv6 has no IPv6 sockets.
                Err(error) if family == AF_INET6 && is_errno(&error, Errno::NOENT) => Vec::new(),
                other => other?,
            };
            all.extend(replies.iter().filter_map(|reply| parse_connection(reply, protocol, address)));
        }
    }
    Ok(all)
}

fn parse_connection(reply: &Reply, protocol: u8, target: IpAddr) -> Option<Connection> {
    let family = *reply.body.first()?;
    let id: [u8; 48] = reply.body.get(4..52)?.try_into().ok()?;
    let local = match family {
        AF_INET => IpAddr::V4(Ipv4Addr::from(<[u8; 4]>::try_from(id.get(4..8)?).ok()?)),
        AF_INET6 => Ipv6Addr::from(<[u8; 16]>::try_from(id.get(4..20)?).ok()?).to_canonical(),
        _ => return None,
    };
    let state = *reply.body.get(1)?;
    let has_process = read_u32(&reply.body, INODE_OFFSET).is_some_and(|inode| inode != 0);
    let has_ended = state == TCP_TIME_WAIT || state == TCP_FIN_WAIT2 && !has_process;
    (reply.kind == SOCK_DIAG_BY_FAMILY && local == target).then_some(Connection {
        family,
        protocol,
        id,
        is_time_wait: has_ended,
    })
}

/// Encodes `struct inet_diag_req_v2`.
fn encode_request(family: u8, protocol: u8, id: &[u8; 48]) -> Vec<u8> {
    let mut bytes = vec![family, protocol, 0, 0];
    bytes.extend(CONNECTED_STATES.to_ne_bytes());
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
        fn list(&mut self, _: IpAddr) -> io::Result<Vec<Connection>> {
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

    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 100));

    /// Builds and parses a kernel response for a socket of the address.
    fn socket(state: u8, port: u8, inode: u32) -> Connection {
        let mut body = vec![0; 72];
        (body[0], body[1], body[5]) = (AF_INET, state, port);
        body[8..12].copy_from_slice(&[10, 0, 0, 100]);
        body[INODE_OFFSET..].copy_from_slice(&inode.to_ne_bytes());
        parse_connection(&Reply { kind: SOCK_DIAG_BY_FAMILY, body }, IPPROTO_TCP, ADDRESS).unwrap()
    }

    #[test]
    fn undestroyable_time_wait_sockets_are_ignored() {
        const ESTABLISHED: u8 = 1;
        let time_wait = [socket(TCP_TIME_WAIT, 1, 0), socket(TCP_FIN_WAIT2, 2, 0)];
        let live = [socket(ESTABLISHED, 3, 7), socket(TCP_FIN_WAIT2, 4, 8)];
        let mut kernel = OldKernel { sessions: [time_wait.clone(), live].concat(), can_destroy: true };
        assert_eq!(destroy_all(&mut kernel, ADDRESS).unwrap(), 2);
        assert_eq!(kernel.sessions, time_wait);
        // A kernel that cannot destroy any socket must still cause an error.
        let mut kernel = OldKernel { sessions: vec![socket(TCP_FIN_WAIT2, 4, 8)], can_destroy: false };
        assert!(is_errno(&destroy_all(&mut kernel, ADDRESS).unwrap_err(), Errno::OPNOTSUPP));
    }
}

//! Destroys the connections of an address before its gate opens for a new generation.
//!
//! A connection established before the gate closed still exists in this host's kernel and would resume when the gate
//! reopens, although another node may have served the same client in the meantime. The caller has already stopped the
//! processes. This module destroys the sockets that they left behind or never owned, such as unaccepted connections.
//!
//! Listening sockets and unconnected UDP sockets are not affected. Connections that NAT forwards to another network
//! namespace (a container) belong to that namespace, and end with its processes.

use crate::error::{GateError, is, system};
use crate::netlink::{Message, Netlink, Reply, number};
use rustix::io::Errno;
use rustix::net::netlink::SOCK_DIAG;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const BY_FAMILY: u16 = 20;
const DESTROY: u16 = 21;

const INET: u8 = 2;
const INET6: u8 = 10;
const TCP: u8 = 6;
const UDP: u8 = 17;

const FIN_WAIT_2: u8 = 5;
const TIME_WAIT: u8 = 6;

/// Offset of `idiag_inode` in `struct inet_diag_msg`. The inode is zero if no process has the socket open.
const INODE: usize = 68;

/// Bit mask of all socket states except `TCP_CLOSE` (7, also the state of an unconnected UDP socket) and
/// `TCP_LISTEN` (10).
const SESSIONS: u32 = !(1 << 7 | 1 << 10);

/// Maximum number of rounds. A connection established during one round is destroyed in the next. If connections remain
/// after this many rounds, something keeps creating them, so the processes were not stopped.
const ROUNDS: u32 = 10;

/// Destroys all TCP and UDP connections with this local address in the network namespace of the calling thread, and
/// returns their number. This lists every socket of the host, so use a separate thread if there can be very many.
///
/// # Errors
/// If the kernel was built without `CONFIG_INET_DIAG_DESTROY`, if the process lacks the privileges, or if new
/// connections appear as fast as they are destroyed. The gate must then stay closed.
pub fn destroy_sockets(address: IpAddr) -> Result<usize, GateError> {
    let action = || format!("terminate the connections of {address}");
    let diag = Netlink::open(Some(SOCK_DIAG)).map_err(system(action()))?;
    end_all(&mut Kernel(diag), address).map_err(system(action()))
}

/// Lists and destroys connections. Tests substitute a mock for the kernel.
trait Sessions {
    fn list(&mut self, address: IpAddr) -> io::Result<Vec<Session>>;
    fn destroy(&mut self, connection: &Session) -> io::Result<()>;
}

fn end_all(kernel: &mut impl Sessions, address: IpAddr) -> io::Result<usize> {
    let mut destroyed = 0;
    for _ in 0..ROUNDS {
        let mut is_done = true;
        for connection in &kernel.list(address)? {
            match kernel.destroy(connection) {
                Ok(()) => destroyed += 1,
                // The connection has already closed.
                Err(error) if is(&error, Errno::NOENT) => {}
                // Before Linux 6.0, the kernel cannot destroy time-wait sockets, which only absorb late packets.
                Err(error) if is(&error, Errno::OPNOTSUPP) && connection.has_ended => continue,
                Err(error) => return Err(error),
            }
            is_done = false;
        }
        if is_done {
            return Ok(destroyed);
        }
    }
    Err(io::Error::other("new connections keep appearing, so processes that use the address are still running"))
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Session {
    family: u8,
    protocol: u8,
    /// `struct inet_diag_sockid`: ports, addresses, interface and socket cookie.
    id: [u8; 48],
    /// The socket is in `TIME_WAIT`, or in `FIN_WAIT2` without a process.
    has_ended: bool,
}

struct Kernel(Netlink);

impl Sessions for Kernel {
    fn list(&mut self, address: IpAddr) -> io::Result<Vec<Session>> {
        sessions(&mut self.0, address)
    }

    fn destroy(&mut self, connection: &Session) -> io::Result<()> {
        self.0.order(Message::new(DESTROY, 0, &request(connection.family, connection.protocol, &connection.id)))
    }
}

fn sessions(diag: &mut Netlink, address: IpAddr) -> io::Result<Vec<Session>> {
    let mut all = Vec::new();
    for protocol in [TCP, UDP] {
        // An IPv6 socket may have an IPv4-mapped address.
        for family in [INET, INET6] {
            let replies = match diag.list(&Message::new(BY_FAMILY, 0, &request(family, protocol, &[0; 48]))) {
                // A kernel without IPv6 has no IPv6 sockets.
                Err(error) if family == INET6 && is(&error, Errno::NOENT) => Vec::new(),
                other => other?,
            };
            all.extend(replies.iter().filter_map(|reply| session(reply, protocol, address)));
        }
    }
    Ok(all)
}

fn session(reply: &Reply, protocol: u8, wanted: IpAddr) -> Option<Session> {
    let family = *reply.body.first()?;
    let id: [u8; 48] = reply.body.get(4..52)?.try_into().ok()?;
    let local = match family {
        INET => IpAddr::V4(Ipv4Addr::from(<[u8; 4]>::try_from(id.get(4..8)?).ok()?)),
        INET6 => Ipv6Addr::from(<[u8; 16]>::try_from(id.get(4..20)?).ok()?).to_canonical(),
        _ => return None,
    };
    let state = *reply.body.get(1)?;
    let has_process = number(&reply.body, INODE).is_some_and(|inode| inode != 0);
    let has_ended = state == TIME_WAIT || state == FIN_WAIT_2 && !has_process;
    (reply.kind == BY_FAMILY && local == wanted).then_some(Session { family, protocol, id, has_ended })
}

/// Encodes `struct inet_diag_req_v2`.
fn request(family: u8, protocol: u8, id: &[u8; 48]) -> Vec<u8> {
    let mut bytes = vec![family, protocol, 0, 0];
    bytes.extend(SESSIONS.to_ne_bytes());
    bytes.extend(id);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A mock of a kernel before 6.0.
    struct Old {
        sessions: Vec<Session>,
        can_destroy: bool,
    }

    impl Sessions for Old {
        fn list(&mut self, _: IpAddr) -> io::Result<Vec<Session>> {
            Ok(self.sessions.clone())
        }

        fn destroy(&mut self, connection: &Session) -> io::Result<()> {
            if connection.has_ended || !self.can_destroy {
                return Err(Errno::OPNOTSUPP.into());
            }
            self.sessions.retain(|other| other != connection);
            Ok(())
        }
    }

    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 100));

    /// Builds and parses a kernel response for a socket of the address.
    fn socket(state: u8, port: u8, inode: u32) -> Session {
        let mut body = vec![0; 72];
        (body[0], body[1], body[5]) = (INET, state, port);
        body[8..12].copy_from_slice(&[10, 0, 0, 100]);
        body[INODE..].copy_from_slice(&inode.to_ne_bytes());
        session(&Reply { kind: BY_FAMILY, body }, TCP, ADDRESS).unwrap()
    }

    #[test]
    fn a_socket_that_only_waits_for_late_packets_keeps_no_session_alive() {
        const ESTABLISHED: u8 = 1;
        let time_wait = [socket(TIME_WAIT, 1, 0), socket(FIN_WAIT_2, 2, 0)];
        let live = [socket(ESTABLISHED, 3, 7), socket(FIN_WAIT_2, 4, 8)];
        let mut kernel = Old { sessions: [time_wait.clone(), live].concat(), can_destroy: true };
        assert_eq!(end_all(&mut kernel, ADDRESS).unwrap(), 2);
        assert_eq!(kernel.sessions, time_wait);
        // A kernel that cannot destroy any socket must still cause an error.
        let mut kernel = Old { sessions: vec![socket(FIN_WAIT_2, 4, 8)], can_destroy: false };
        assert!(is(&end_all(&mut kernel, ADDRESS).unwrap_err(), Errno::OPNOTSUPP));
    }
}

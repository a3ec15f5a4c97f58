//! Relays the DNS queries of the copy to the node's name servers. Updates and all other messages are dropped.

use rustix::net::{AddressFamily, SocketFlags, SocketType};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

const DNS_PORT: u16 = 53;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn name_servers() -> Vec<IpAddr> {
    let configuration = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let server = |line: &str| line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok();
    configuration.lines().filter_map(server).collect()
}

/// Binds the address of a name server in the current network namespace. The drilled service may be a name server too.
pub(super) fn listen(server: IpAddr) -> io::Result<UdpSocket> {
    let family = if server.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let socket = rustix::net::socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    rustix::net::sockopt::set_socket_reuseaddr(&socket, true)?;
    rustix::net::bind(&socket, &SocketAddr::new(server, DNS_PORT))?;
    Ok(socket.into())
}

/// Forwards each query to the listener's address in the current network namespace.
pub(super) fn relay(listener: &UdpSocket) -> io::Result<()> {
    let server = listener.local_addr()?;
    let mut buffer = vec![0; usize::from(u16::MAX)];
    loop {
        let (length, client) = listener.recv_from(&mut buffer)?;
        if is_query(&buffer[..length])
            && let Ok(length) = exchange(server, &mut buffer, length)
        {
            let _ = listener.send_to(&buffer[..length], client);
        }
    }
}

/// Replaces the query in `buffer` with the response, and returns its length.
fn exchange(server: SocketAddr, buffer: &mut [u8], length: usize) -> io::Result<usize> {
    let any =
        if server.is_ipv4() { IpAddr::from(Ipv4Addr::UNSPECIFIED) } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    socket.connect(server)?;
    socket.send(&buffer[..length])?;
    socket.recv(buffer)
}

/// The third byte of the header begins with the response flag and the opcode, which are both zero in a query.
fn is_query(message: &[u8]) -> bool {
    message.get(2).is_some_and(|flags| flags >> 3 == 0)
}

#[cfg(test)]
mod tests {
    #[test]
    fn updates_notifications_and_responses_are_not_queries() {
        let is_query = |flags| super::is_query(&[0, 1, flags, 0]);
        assert_eq!([0x01, 5 << 3, 4 << 3, 0x80].map(is_query), [true, false, false, false]);
        assert!(!super::is_query(&[0]));
    }
}

//! Sends tickle ACKs, which make clients discover that their TCP connection no longer exists.
//!
//! A tickle is an ACK with invalid sequence numbers. The client responds with an ACK that has the correct ones
//! (RFC 9293, section 3.10.7.4). This host has no such connection, so its kernel responds with a reset, which the
//! client accepts. A connection that does exist is not affected.
//!
//! The packets are routed and filtered like any other, so a closed gate drops them.

use crate::error::{GateError, system_error};
use crate::sockets::TcpConnection;
use netlink::route::{Address, dump_addresses};
use netlink::{Protocol, Socket};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SendFlags, SocketFlags, SocketType, ipproto};
use std::io;
use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::os::fd::OwnedFd;

const IPPROTO_TCP: u8 = 6;
const TCP_HEADER_BYTES: u8 = 20;
const TCP_FLAG_ACK: u8 = 0x10;
/// Not zero, which would make a client stop sending if it accepted the segment.
const TCP_WINDOW: u16 = 1024;
const HOP_LIMIT: u8 = 64;

/// Sends one tickle ACK from `address` for each connection, without waiting for a response or for buffer space.
/// Clients that are unreachable are skipped.
///
/// # Errors
/// If the process lacks `CAP_NET_RAW`, or if `address` is not assigned to this host.
pub fn send_tickles(address: IpAddr, connections: &[TcpConnection]) -> Result<(), GateError> {
    send_all(address, connections).map_err(|error| match Errno::from_io_error(&error) {
        Some(Errno::PERM | Errno::ACCESS) => GateError::NoRawSocket { address },
        _ => system_error(format!("send tickle ACKs from {address}"))(error),
    })
}

fn send_all(address: IpAddr, connections: &[TcpConnection]) -> io::Result<()> {
    let needs_scope = is_link_local(address) || connections.iter().any(|tcp| is_link_local(tcp.remote_ip));
    let scope = if needs_scope { find_interface(address)? } else { 0 };
    let source = socket_address(address, scope);
    let mut socket = open_raw_socket(source)?;
    for connection in connections {
        let Some(packet) = build_tickle(address, connection) else { continue };
        let client = socket_address(connection.remote_ip, scope);
        let send = |socket: &OwnedFd| rustix::net::sendto(socket, &packet, SendFlags::empty(), &client);
        // Packets for clients that do not respond to ARP or neighbour discovery occupy the send buffer for seconds.
        // They must not delay the other clients, so continue with a new buffer.
        if matches!(send(&socket), Err(Errno::AGAIN | Errno::NOBUFS)) {
            socket = open_raw_socket(source)?;
            let _ = send(&socket);
        }
    }
    Ok(())
}

/// Opens a socket that sends complete IP packets and receives nothing. Binding it selects the routing rules of the
/// address, and fails if the address has been removed.
fn open_raw_socket(source: SocketAddr) -> io::Result<OwnedFd> {
    let family = if source.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(family, SocketType::RAW, flags, Some(ipproto::RAW))?;
    rustix::net::bind(&socket, &source)?;
    Ok(socket)
}

fn is_link_local(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(address) if address.is_unicast_link_local())
}

/// Returns the index of the interface that has the address. This may wait for the RTNL lock.
fn find_interface(address: IpAddr) -> io::Result<u32> {
    let replies = dump_addresses(&mut Socket::open(Protocol::Route)?, Some(address))?;
    let found = replies.iter().filter_map(Address::parse).find(|entry| entry.ip == address);
    Ok(found.ok_or(Errno::ADDRNOTAVAIL)?.index)
}

/// The kernel ignores `scope` unless the address is link-local.
fn socket_address(address: IpAddr, scope: u32) -> SocketAddr {
    match address {
        IpAddr::V4(_) => SocketAddr::new(address, 0),
        IpAddr::V6(address) => SocketAddrV6::new(address, 0, 0, scope).into(),
    }
}

/// Builds the IP packet. Returns `None` if the two addresses are of different families.
fn build_tickle(address: IpAddr, connection: &TcpConnection) -> Option<Vec<u8>> {
    let (header, addresses): (&[u8], _) = match (address, connection.remote_ip) {
        // The kernel fills in the identification and the header checksum.
        (IpAddr::V4(from), IpAddr::V4(to)) => (
            &[0x45, 0, 0, 20 + TCP_HEADER_BYTES, 0, 0, 0, 0, HOP_LIMIT, IPPROTO_TCP, 0, 0],
            [from.octets(), to.octets()].concat(),
        ),
        (IpAddr::V6(from), IpAddr::V6(to)) => (
            &[0x60, 0, 0, 0, 0, TCP_HEADER_BYTES, IPPROTO_TCP, HOP_LIMIT],
            [from.octets(), to.octets()].concat(),
        ),
        _ => return None,
    };
    // The sequence and acknowledgement numbers are zero.
    let mut segment = [0; TCP_HEADER_BYTES as usize];
    segment[..2].copy_from_slice(&connection.local_port.to_be_bytes());
    segment[2..4].copy_from_slice(&connection.remote_port.to_be_bytes());
    (segment[12], segment[13]) = ((TCP_HEADER_BYTES / 4) << 4, TCP_FLAG_ACK);
    segment[14..16].copy_from_slice(&TCP_WINDOW.to_be_bytes());
    // The pseudo-headers of IPv4 and IPv6 differ only in order and padding, which do not affect the sum.
    let checksum = compute_checksum(&[&addresses, &[0, IPPROTO_TCP, 0, TCP_HEADER_BYTES], &segment]);
    segment[16..18].copy_from_slice(&checksum.to_be_bytes());
    Some([header, &addresses, &segment].concat())
}

/// Computes the Internet checksum (RFC 1071). Every part must have an even length.
fn compute_checksum(parts: &[&[u8]]) -> u16 {
    let words = parts.iter().flat_map(|part| part.as_chunks().0).map(|pair| u16::from_be_bytes(*pair));
    !words.fold(0, |sum: u16, word| {
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(address: &str, client: &str) -> Option<Vec<u8>> {
        let connection =
            TcpConnection { local_port: 5432, remote_ip: client.parse().unwrap(), remote_port: 40_000 };
        build_tickle(address.parse().unwrap(), &connection)
    }

    #[test]
    fn ipv4_tickle_is_a_bare_ack() {
        let expected: [&[u8]; 2] = [
            &[0x45, 0, 0, 40, 0, 0, 0, 0, 64, 6, 0, 0, 10, 0, 0, 100, 10, 0, 0, 7],
            &[0x15, 0x38, 0x9c, 0x40, 0, 0, 0, 0, 0, 0, 0, 0, 0x50, 0x10, 4, 0, 0xe5, 0xf1, 0, 0],
        ];
        assert_eq!(build("10.0.0.100", "10.0.0.7").unwrap(), expected.concat());
    }

    #[test]
    fn ipv6_tickle_has_valid_checksum() {
        let packet = build("fd00::ffff", "fd00::7").unwrap();
        assert_eq!((packet.len(), &packet[4..7]), (60, &[0, 20, 6][..]));
        assert_eq!(compute_checksum(&[&packet[8..40], &[0, 0, 0, 20, 0, 0, 0, 6], &packet[40..]]), 0);
    }

    #[test]
    fn mixed_families_yield_no_packet() {
        assert_eq!(build("10.0.0.100", "fd00::7"), None);
        assert_eq!(build("fd00::100", "10.0.0.7"), None);
    }
}

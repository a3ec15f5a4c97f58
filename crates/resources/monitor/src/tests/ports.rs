//! Reserves ports for servers that cannot take an open socket.
//!
//! A port that was found by binding port 0 can be assigned to another socket as soon as it is closed. These ports are
//! outside the ephemeral range, so the kernel never assigns them, and tests exclude each other with a lock. A separate
//! loopback address would not be enough: BIND listens only on configured addresses, IPv6 has one loopback address, and
//! some tests listen on the wildcard address.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{self, UnixDatagram};

/// A TCP and UDP port, on all addresses, that no other test uses until this value is dropped.
pub(crate) struct ReservedPort {
    pub(super) number: u16,
    /// An abstract socket, which the kernel releases however the test ends.
    _lock: UnixDatagram,
}

impl ReservedPort {
    pub(crate) fn new() -> Self {
        let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap();
        let range: Vec<u16> = range.split_whitespace().map(|number| number.parse().unwrap()).collect();
        // BIND rejects port 65535.
        let mut candidates = (1024..u16::MAX).rev().filter(|number| !(range[0]..=range[1]).contains(number));
        candidates.find_map(Self::try_reserve).expect("a port outside the ephemeral range is free")
    }

    fn try_reserve(number: u16) -> Option<Self> {
        let name = net::SocketAddr::from_abstract_name(format!("steadfast-test-port-{number}")).unwrap();
        let lock = UnixDatagram::bind_addr(&name).ok()?;
        (!is_in_use(number)).then_some(Self { number, _lock: lock })
    }

    pub(crate) fn on_loopback(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.number).into()
    }
}

/// Reads the kernel's socket tables. A trial bind could be inherited by a process that another test is starting.
fn is_in_use(number: u16) -> bool {
    let suffix = format!(":{number:04X}");
    ["tcp", "tcp6", "udp", "udp6"].iter().any(|table| {
        let sockets = fs::read_to_string(format!("/proc/net/{table}")).unwrap_or_default();
        sockets
            .lines()
            .filter_map(|line| line.split_whitespace().nth(1))
            .any(|local| local.ends_with(&suffix))
    })
}

#[test]
fn reserved_port_is_not_reserved_again() {
    let (first, second) = (ReservedPort::new(), ReservedPort::new());
    assert_ne!(first.number, second.number);
    assert!(ReservedPort::try_reserve(first.number).is_none());
}

#[test]
fn port_with_listener_is_not_reserved() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    assert!(ReservedPort::try_reserve(listener.local_addr().unwrap().port()).is_none());
}

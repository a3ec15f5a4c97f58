//! The sockets on which a service waits for clients, and whether two of them can exist on one node.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// The protocol of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Transport {
    /// A listening TCP socket.
    Tcp,
    /// An unconnected UDP socket.
    Udp,
}

/// A bound socket. It is displayed as its port: `TCP port 80`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Listener {
    /// The protocol.
    pub transport: Transport,
    /// The local address, which may be a wildcard.
    pub address: SocketAddr,
    /// The address is the IPv6 wildcard, and also covers all IPv4 addresses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_dual_stack: bool,
}

impl Listener {
    /// A TCP listener that covers only the family of its address.
    pub fn from_tcp_address(address: SocketAddr) -> Self {
        Self { transport: Transport::Tcp, address, is_dual_stack: false }
    }

    /// Whether the two have the same protocol and port.
    pub fn has_port_of(&self, other: &Self) -> bool {
        self.transport == other.transport && self.address.port() == other.address.port()
    }

    /// Whether it can take the place of another node's listener, whose own address it cannot have.
    pub fn can_replace(&self, other: &Self) -> bool {
        self.has_port_of(other) && (other.address.ip().is_loopback() || !self.address.ip().is_loopback())
    }

    /// Whether it receives the packets for this address.
    pub fn serves_address(&self, ip: IpAddr) -> bool {
        self.conflicts_with(&Self {
            address: (ip, self.address.port()).into(),
            is_dual_stack: false,
            ..*self
        })
    }

    /// Whether binding one of the two fails while the other exists, unless both programs ask to share the port.
    pub fn conflicts_with(&self, other: &Self) -> bool {
        let (own_ip, other_ip) = (self.address.ip(), other.address.ip());
        let has_common_address = match own_ip.is_ipv4() == other_ip.is_ipv4() {
            true => own_ip == other_ip || own_ip.is_unspecified() || other_ip.is_unspecified(),
            false => self.is_dual_stack || other.is_dual_stack,
        };
        self.has_port_of(other) && has_common_address
    }
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let transport = match self.transport {
            Transport::Tcp => "TCP",
            Transport::Udp => "UDP",
        };
        write!(f, "{transport} port {}", self.address.port())
    }
}

#[cfg(test)]
crate::golden::formats!("listener": Transport, Listener);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_conflict_if_they_share_the_protocol_the_port_and_an_address() {
        let tcp = |address: &str| Listener::from_tcp_address(address.parse().unwrap());
        let dual_stack = Listener { is_dual_stack: true, ..tcp("[::]:80") };
        for (left, right, expected) in [
            (tcp("0.0.0.0:80"), tcp("10.0.0.1:80"), true),
            (tcp("10.0.0.1:80"), dual_stack, true),
            (tcp("[fd00::1]:80"), dual_stack, true),
            (tcp("0.0.0.0:80"), tcp("[::]:80"), false),
            (tcp("10.0.0.2:80"), tcp("10.0.0.1:80"), false),
            (tcp("0.0.0.0:81"), dual_stack, false),
            (Listener { transport: Transport::Udp, ..dual_stack }, dual_stack, false),
        ] {
            assert_eq!([left.conflicts_with(&right), right.conflicts_with(&left)], [expected; 2], "{left:?}");
        }
    }
}

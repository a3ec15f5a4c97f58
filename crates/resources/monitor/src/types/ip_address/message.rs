//! The rtnetlink requests that add and remove a virtual IP, and the notifications that affect it.

use model::address::Network;
pub(super) use neighbours::interfaces::InterfaceAddress;
use netlink::route::{
    IFA_ADDRESS, IFA_BROADCAST, IFA_CACHEINFO, IFA_F_NODAD, IFA_F_NOPREFIXROUTE, IFA_FLAGS, IFA_LOCAL,
    IFA_RT_PRIORITY, INFINITY_LIFE_TIME, RTM_DELADDR, RTM_DELLINK, RTM_NEWADDR, RTM_NEWLINK, address_family,
    encode_lifetimes,
};
use netlink::{Message, NLM_F_CREATE, NLM_F_EXCL, Reply};
use std::net::IpAddr;

const RT_SCOPE_UNIVERSE: u8 = 0;
const RT_SCOPE_HOST: u8 = 254;

/// A change that the kernel reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Notification {
    /// An interface was added, changed or removed.
    Link,
    /// An address was added or changed.
    Address(InterfaceAddress),
    AddressRemoved(InterfaceAddress),
}

impl Notification {
    /// Returns `None` for a malformed address message or a message of another type.
    pub(super) fn parse(reply: &Reply) -> Option<Self> {
        match reply.kind {
            RTM_NEWLINK | RTM_DELLINK => Some(Self::Link),
            RTM_NEWADDR => InterfaceAddress::parse(reply).map(Self::Address),
            RTM_DELADDR => InterfaceAddress::parse(reply).map(Self::AddressRemoved),
            _ => None,
        }
    }
}

/// Builds a request to add an address. The kernel's duplicate address detection is off, because `probe.rs` does it.
///
/// An IPv6 address is deprecated from the start. Otherwise the node would use it for outgoing connections, which break
/// when the address moves. `has_route` means that the prefix route has another source, and is left unchanged.
pub(super) fn add_address_request(assigned: &InterfaceAddress, has_route: bool) -> Message {
    let is_ipv6 = assigned.network.address.is_ipv6();
    let valid = assigned.valid_secs.unwrap_or(INFINITY_LIFE_TIME);
    let preferred = if is_ipv6 { 0 } else { valid };
    let flags = IFA_F_NODAD | if has_route { IFA_F_NOPREFIXROUTE } else { 0 };
    let message = address_request(RTM_NEWADDR, NLM_F_CREATE | NLM_F_EXCL, assigned)
        .with_bytes(IFA_CACHEINFO, &encode_lifetimes(preferred, valid))
        .with_bytes(IFA_FLAGS, &flags.to_ne_bytes());
    match assigned.metric {
        Some(metric) => message.with_bytes(IFA_RT_PRIORITY, &metric.to_ne_bytes()),
        None => message,
    }
}

/// Builds a request to remove an address.
pub(super) fn remove_address_request(assigned: &InterfaceAddress) -> Message {
    address_request(RTM_DELADDR, 0, assigned)
}

fn address_request(kind: u16, flags: u16, assigned: &InterfaceAddress) -> Message {
    let Network { address, prefix_bits } = assigned.network;
    // The kernel rejects a loopback address with global scope.
    let scope = if address.is_loopback() { RT_SCOPE_HOST } else { RT_SCOPE_UNIVERSE };
    let header = [[address_family(address), prefix_bits, 0, scope], assigned.index.to_ne_bytes()].concat();
    let octets = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let message =
        Message::new(kind, flags, &header).with_bytes(IFA_LOCAL, &octets).with_bytes(IFA_ADDRESS, &octets);
    if let (IpAddr::V4(address), 1..=30) = (address, prefix_bits) {
        let broadcast = address.to_bits() | (u32::MAX >> prefix_bits);
        return message.with_bytes(IFA_BROADCAST, &broadcast.to_be_bytes());
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interface_address(network: &str) -> InterfaceAddress {
        InterfaceAddress {
            index: 7,
            network: network.parse().unwrap(),
            is_deprecated: false,
            valid_secs: Some(9),
            metric: Some(3_999_999_999),
        }
    }

    #[test]
    fn address_round_trips() {
        for network in ["10.0.0.100/24", "10.0.0.100/32", "fd00::100/64"] {
            let assigned = interface_address(network);
            let body = add_address_request(&assigned, true).payload().to_vec();
            assert_eq!(
                Notification::parse(&Reply { kind: RTM_NEWADDR, body }),
                Some(Notification::Address(assigned))
            );
        }
    }

    #[test]
    fn broadcast_address_has_all_host_bits_set() {
        let request = remove_address_request(&interface_address("10.0.1.100/23"));
        assert!(request.payload().ends_with(&[10, 0, 1, 255]), "{request:?}");
    }

    #[test]
    fn malformed_and_unknown_notifications_are_ignored() {
        for kind in [RTM_NEWADDR, RTM_DELADDR, u16::MAX] {
            assert_eq!(Notification::parse(&Reply { kind, body: vec![2; 9] }), None);
        }
    }
}

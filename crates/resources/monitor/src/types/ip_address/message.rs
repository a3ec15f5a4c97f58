//! Encodes and decodes the few rtnetlink messages that a virtual IP needs.
//!
//! No library is used: the format is two small structures and a list of attributes, unchanged for twenty years, while
//! the available crates bring hundreds of types, a background task and breaking releases. Fields are in native byte
//! order, and attributes are aligned to four bytes.

use model::address::Network;
use std::net::IpAddr;

const NLMSG_HDRLEN: usize = 16;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const RTM_NEWLINK: u16 = 16;
const RTM_DELLINK: u16 = 17;
const RTM_GETLINK: u16 = 18;
const RTM_NEWADDR: u16 = 20;
const RTM_DELADDR: u16 = 21;
const RTM_GETADDR: u16 = 22;

const NLM_F_REQUEST: u16 = 0x1;
const NLM_F_ACK: u16 = 0x4;
const NLM_F_DUMP: u16 = 0x300;
const NLM_F_EXCL: u16 = 0x200;
const NLM_F_CREATE: u16 = 0x400;
/// Set in a response if the tables changed during the dump, so that entries may be missing.
const NLM_F_DUMP_INTR: u16 = 0x10;

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
/// Disables the kernel's duplicate address detection.
const IFA_F_NODAD: u32 = 0x02;
/// The kernel does not select the address as the source of outgoing connections.
const IFA_F_DEPRECATED: u8 = 0x20;
/// The kernel does not create a prefix route for the address.
const IFA_F_NOPREFIXROUTE: u32 = 0x200;
/// The attribute with the preferred and the valid lifetime of an address, in that order.
const IFA_CACHEINFO: u16 = 6;
const INFINITY_LIFE_TIME: u32 = u32::MAX;
const ARPHRD_ETHER: u16 = 1;
const IFF_UP: u32 = 0x1;
const IFF_NOARP: u32 = 0x80;
const IFF_LOWER_UP: u32 = 0x1_0000;
const IFLA_PROP_LIST: u16 = 52;
const IFLA_ALT_IFNAME: u16 = 53;

/// A network interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Link {
    pub(super) index: u32,
    pub(super) name: String,
    /// Alternative names of the interface, such as `enp5s0`.
    pub(super) alternatives: Vec<String>,
    /// Whether the interface is administratively up.
    pub(super) is_up: bool,
    /// Whether the interface has a carrier.
    pub(super) has_carrier: bool,
    /// The MAC address, if this is an Ethernet interface that uses ARP or neighbour discovery.
    pub(super) mac: Option<[u8; 6]>,
}

impl Link {
    /// Whether `name` is the interface's name or one of its alternative names.
    pub(super) fn has_name(&self, name: &str) -> bool {
        self.name == name || self.alternatives.iter().any(|other| other == name)
    }
}

/// An address on an interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InterfaceAddress {
    pub(super) index: u32,
    pub(super) network: Network,
    /// Whether the address is used only for incoming connections (IPv6).
    pub(super) is_deprecated: bool,
    /// The remaining valid lifetime, after which the kernel removes the address; `None` if it is permanent.
    pub(super) valid_secs: Option<u32>,
}

/// A decoded message from the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Message {
    Link(Link),
    LinkRemoved(u32),
    Address(InterfaceAddress),
    AddressRemoved(InterfaceAddress),
    /// The end of a response: zero, or a positive errno.
    End(i32),
    Other,
}

/// A message with the sequence number of its request, and whether the dump was interrupted.
pub(super) struct Received {
    pub(super) sequence: u32,
    pub(super) interrupted: bool,
    pub(super) message: Message,
}

/// Encodes a request to dump all interfaces.
pub(super) fn dump_links_request(sequence: u32) -> Vec<u8> {
    encode_request(RTM_GETLINK, NLM_F_DUMP, sequence, &[0; 16])
}

/// Encodes a request to dump all addresses in the family of `like`.
pub(super) fn dump_addresses_request(sequence: u32, like: IpAddr) -> Vec<u8> {
    encode_request(RTM_GETADDR, NLM_F_DUMP, sequence, &[family(like), 0, 0, 0, 0, 0, 0, 0])
}

/// Encodes a request to add an address. The kernel's duplicate address detection is off, because `probe.rs` does it.
///
/// An IPv6 address is deprecated from the start. Otherwise the node would use it for outgoing connections, which break
/// when the address moves. `has_route` means that another address of the node provides the prefix route, which is then
/// left unchanged.
pub(super) fn add_address_request(sequence: u32, assigned: &InterfaceAddress, has_route: bool) -> Vec<u8> {
    let mut bytes = encode_address(assigned);
    let valid = assigned.valid_secs.unwrap_or(INFINITY_LIFE_TIME);
    let preferred = if assigned.network.address.is_ipv6() { 0 } else { valid };
    let lifetimes = [preferred, valid, 0, 0].map(u32::to_ne_bytes);
    push_attribute(&mut bytes, IFA_CACHEINFO, &lifetimes.concat());
    let flags =
        IFA_F_NODAD | if has_route && assigned.network.address.is_ipv6() { IFA_F_NOPREFIXROUTE } else { 0 };
    push_attribute(&mut bytes, 8, &flags.to_ne_bytes());
    encode_request(RTM_NEWADDR, NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL, sequence, &bytes)
}

/// Encodes a request to remove an address.
pub(super) fn remove_address_request(sequence: u32, assigned: &InterfaceAddress) -> Vec<u8> {
    encode_request(RTM_DELADDR, NLM_F_ACK, sequence, &encode_address(assigned))
}

fn family(address: IpAddr) -> u8 {
    if address.is_ipv4() { AF_INET } else { AF_INET6 }
}

fn encode_request(kind: u16, flags: u16, sequence: u32, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(NLMSG_HDRLEN + body.len()).unwrap_or(u32::MAX);
    let mut bytes = Vec::with_capacity(NLMSG_HDRLEN + body.len());
    bytes.extend(length.to_ne_bytes());
    bytes.extend(kind.to_ne_bytes());
    bytes.extend((NLM_F_REQUEST | flags).to_ne_bytes());
    bytes.extend(sequence.to_ne_bytes());
    bytes.extend([0; 4]);
    bytes.extend(body);
    bytes
}

fn encode_address(assigned: &InterfaceAddress) -> Vec<u8> {
    let Network { address, prefix_bits } = assigned.network;
    // The kernel rejects a loopback address with global scope (RT_SCOPE_HOST is 254).
    let scope = if address.is_loopback() { 254 } else { 0 };
    let mut bytes = vec![family(address), prefix_bits, 0, scope];
    bytes.extend(assigned.index.to_ne_bytes());
    let own = match address {
        IpAddr::V4(own) => own.octets().to_vec(),
        IpAddr::V6(own) => own.octets().to_vec(),
    };
    push_attribute(&mut bytes, 2, &own);
    push_attribute(&mut bytes, 1, &own);
    if let (IpAddr::V4(own), 1..=30) = (address, prefix_bits) {
        let broadcast = own.to_bits() | (u32::MAX >> prefix_bits);
        push_attribute(&mut bytes, 4, &broadcast.to_be_bytes());
    }
    bytes
}

fn push_attribute(bytes: &mut Vec<u8>, kind: u16, value: &[u8]) {
    bytes.extend(u16::try_from(value.len() + 4).unwrap_or(u16::MAX).to_ne_bytes());
    bytes.extend(kind.to_ne_bytes());
    bytes.extend(value);
    bytes.resize(bytes.len().next_multiple_of(4), 0);
}

/// Decodes all messages of a datagram. Truncated and malformed messages are ignored.
pub(super) fn parse_datagram(mut bytes: &[u8]) -> Vec<Received> {
    let mut all = Vec::new();
    while let (Some(length), Some(kind), Some(flags), Some(sequence)) =
        (read_u32(bytes, 0), read_u16(bytes, 4), read_u16(bytes, 6), read_u32(bytes, 8))
    {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let Some(body) = bytes.get(NLMSG_HDRLEN..length) else { break };
        let interrupted = flags & NLM_F_DUMP_INTR != 0;
        all.push(Received {
            sequence,
            interrupted,
            message: parse_message(kind, body).unwrap_or(Message::Other),
        });
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    all
}

fn parse_message(kind: u16, body: &[u8]) -> Option<Message> {
    Some(match kind {
        // An acknowledgement is an error message with code zero; real error codes are negative.
        NLMSG_ERROR => Message::End(read_u32(body, 0)?.cast_signed().wrapping_neg()),
        NLMSG_DONE => Message::End(read_u32(body, 0).unwrap_or(0).cast_signed().wrapping_neg()),
        RTM_NEWLINK => Message::Link(parse_link(body)?),
        RTM_DELLINK => Message::LinkRemoved(read_u32(body, 4)?),
        RTM_NEWADDR => Message::Address(parse_address(body)?),
        RTM_DELADDR => Message::AddressRemoved(parse_address(body)?),
        _ => Message::Other,
    })
}

fn parse_link(body: &[u8]) -> Option<Link> {
    let (kind, index, flags) = (read_u16(body, 2)?, read_u32(body, 4)?, read_u32(body, 8)?);
    let (mut name, mut mac, mut alternatives) = (None, None, Vec::new());
    let text = |value: &[u8]| String::from_utf8_lossy(value.strip_suffix(&[0]).unwrap_or(value)).into_owned();
    for (kind, value) in parse_attributes(body.get(16..)?) {
        match kind {
            1 => mac = value.try_into().ok(),
            3 => name = Some(text(value)),
            IFLA_PROP_LIST => {
                let names = parse_attributes(value).filter(|(kind, _)| *kind == IFLA_ALT_IFNAME);
                alternatives.extend(names.map(|(_, value)| text(value)));
            }
            _ => {}
        }
    }
    Some(Link {
        index,
        name: name?,
        alternatives,
        is_up: flags & IFF_UP != 0,
        has_carrier: flags & IFF_LOWER_UP != 0,
        mac: mac.filter(|_| kind == ARPHRD_ETHER && flags & IFF_NOARP == 0),
    })
}

fn parse_address(body: &[u8]) -> Option<InterfaceAddress> {
    let (family, prefix_bits, index) = (*body.first()?, *body.get(1)?, read_u32(body, 4)?);
    let (mut local, mut peer, mut valid_secs) = (None, None, None);
    for (kind, value) in parse_attributes(body.get(8..)?) {
        let address = || match family {
            AF_INET => <[u8; 4]>::try_from(value).ok().map(IpAddr::from),
            AF_INET6 => <[u8; 16]>::try_from(value).ok().map(IpAddr::from),
            _ => None,
        };
        match kind {
            1 => peer = address(),
            2 => local = address(),
            IFA_CACHEINFO => valid_secs = read_u32(value, 4).filter(|secs| *secs != INFINITY_LIFE_TIME),
            _ => {}
        }
    }
    let is_deprecated = *body.get(2)? & IFA_F_DEPRECATED != 0;
    // IPv6 sends only IFA_ADDRESS, unless the address has a peer.
    let network = Network { address: local.or(peer)?, prefix_bits };
    Some(InterfaceAddress { index, network, is_deprecated, valid_secs })
}

fn parse_attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let (length, kind) = (usize::from(read_u16(bytes, 0)?), read_u16(bytes, 2)?);
        let value = bytes.get(4..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        // The two highest bits are flags (nested, byte order), not part of the type.
        Some((kind & 0x3fff, value))
    })
}

fn read_u16(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(bytes.get(at..at + 2)?.try_into().ok()?))
}

fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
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
        }
    }

    #[test]
    fn address_round_trips() {
        for network in ["10.0.0.100/24", "10.0.0.100/32", "fd00::100/64"] {
            let received =
                parse_datagram(&add_address_request(3, &interface_address(network), true)).remove(0);
            assert_eq!(
                (received.sequence, received.message),
                (3, Message::Address(interface_address(network)))
            );
        }
    }

    #[test]
    fn broadcast_address_has_all_host_bits_set() {
        let bytes = encode_address(&interface_address("10.0.1.100/23"));
        assert!(bytes.ends_with(&[10, 0, 1, 255]), "{bytes:?}");
    }

    #[test]
    fn truncated_and_malformed_messages_are_ignored() {
        let whole = add_address_request(1, &interface_address("10.0.0.100/24"), false);
        for length in 0..whole.len() {
            assert!(parse_datagram(&whole[..length]).is_empty());
            let mut wrong = whole.clone();
            wrong[length] = 0xff;
            parse_datagram(&wrong);
        }
    }
}

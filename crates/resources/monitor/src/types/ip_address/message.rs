//! Encodes and decodes the few rtnetlink messages that a virtual IP needs.
//!
//! No library is used: the format is two small structures and a list of attributes, unchanged for twenty years, while
//! the available crates bring hundreds of types, a background task and breaking releases. Fields are in native byte
//! order, and attributes are aligned to four bytes.

use model::address::Network;
use std::net::IpAddr;

const HEADER: usize = 16;
const ERROR: u16 = 2;
const DONE: u16 = 3;
const NEW_LINK: u16 = 16;
const DEL_LINK: u16 = 17;
const GET_LINK: u16 = 18;
const NEW_ADDRESS: u16 = 20;
const DEL_ADDRESS: u16 = 21;
const GET_ADDRESS: u16 = 22;

const REQUEST: u16 = 0x1;
const ACKNOWLEDGE: u16 = 0x4;
const DUMP: u16 = 0x300;
const EXCLUSIVE: u16 = 0x200;
const CREATE: u16 = 0x400;
/// Set in a response if the tables changed during the dump, so that entries may be missing.
const INTERRUPTED: u16 = 0x10;

const INET: u8 = 2;
const INET6: u8 = 10;
/// Disables the kernel's duplicate address detection.
const NODAD: u32 = 0x02;
/// The kernel does not select the address as the source of outgoing connections.
const DEPRECATED: u8 = 0x20;
/// The kernel does not create a prefix route for the address.
const NO_PREFIX_ROUTE: u32 = 0x200;
/// The attribute with the preferred and the valid lifetime of an address, in that order.
const CACHE_INFO: u16 = 6;
const FOR_EVER: u32 = u32::MAX;
const ETHERNET: u16 = 1;
const UP: u32 = 0x1;
const NO_ARP: u32 = 0x80;
const LOWER_UP: u32 = 0x1_0000;
const PROPERTIES: u16 = 52;
const ALTERNATIVE_NAME: u16 = 53;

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
    pub(super) fn is_called(&self, name: &str) -> bool {
        self.name == name || self.alternatives.iter().any(|other| other == name)
    }
}

/// An address on an interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Held {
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
    LinkGone(u32),
    Address(Held),
    AddressGone(Held),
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
pub(super) fn all_links(sequence: u32) -> Vec<u8> {
    request(GET_LINK, DUMP, sequence, &[0; 16])
}

/// Encodes a request to dump all addresses in the family of `like`.
pub(super) fn all_addresses(sequence: u32, like: IpAddr) -> Vec<u8> {
    request(GET_ADDRESS, DUMP, sequence, &[family(like), 0, 0, 0, 0, 0, 0, 0])
}

/// Encodes a request to add an address. The kernel's duplicate address detection is off, because `probe.rs` does it.
///
/// An IPv6 address is deprecated from the start. Otherwise the node would use it for outgoing connections, which break
/// when the address moves. `has_route` means that another address of the node provides the prefix route, which is then
/// left unchanged.
pub(super) fn add(sequence: u32, assigned: &Held, has_route: bool) -> Vec<u8> {
    let mut bytes = address(assigned);
    let valid = assigned.valid_secs.unwrap_or(FOR_EVER);
    let preferred = if assigned.network.address.is_ipv6() { 0 } else { valid };
    let lifetimes = [preferred, valid, 0, 0].map(u32::to_ne_bytes);
    attribute(&mut bytes, CACHE_INFO, &lifetimes.concat());
    let flags = NODAD | if has_route && assigned.network.address.is_ipv6() { NO_PREFIX_ROUTE } else { 0 };
    attribute(&mut bytes, 8, &flags.to_ne_bytes());
    request(NEW_ADDRESS, ACKNOWLEDGE | CREATE | EXCLUSIVE, sequence, &bytes)
}

/// Encodes a request to remove an address.
pub(super) fn remove(sequence: u32, assigned: &Held) -> Vec<u8> {
    request(DEL_ADDRESS, ACKNOWLEDGE, sequence, &address(assigned))
}

fn family(address: IpAddr) -> u8 {
    if address.is_ipv4() { INET } else { INET6 }
}

fn request(kind: u16, flags: u16, sequence: u32, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(HEADER + body.len()).unwrap_or(u32::MAX);
    let mut bytes = Vec::with_capacity(HEADER + body.len());
    bytes.extend(length.to_ne_bytes());
    bytes.extend(kind.to_ne_bytes());
    bytes.extend((REQUEST | flags).to_ne_bytes());
    bytes.extend(sequence.to_ne_bytes());
    bytes.extend([0; 4]);
    bytes.extend(body);
    bytes
}

fn address(assigned: &Held) -> Vec<u8> {
    let Network { address, prefix_bits } = assigned.network;
    // The kernel rejects a loopback address with global scope (RT_SCOPE_HOST is 254).
    let scope = if address.is_loopback() { 254 } else { 0 };
    let mut bytes = vec![family(address), prefix_bits, 0, scope];
    bytes.extend(assigned.index.to_ne_bytes());
    let own = match address {
        IpAddr::V4(own) => own.octets().to_vec(),
        IpAddr::V6(own) => own.octets().to_vec(),
    };
    attribute(&mut bytes, 2, &own);
    attribute(&mut bytes, 1, &own);
    if let (IpAddr::V4(own), 1..=30) = (address, prefix_bits) {
        let broadcast = own.to_bits() | (u32::MAX >> prefix_bits);
        attribute(&mut bytes, 4, &broadcast.to_be_bytes());
    }
    bytes
}

fn attribute(bytes: &mut Vec<u8>, kind: u16, value: &[u8]) {
    bytes.extend(u16::try_from(value.len() + 4).unwrap_or(u16::MAX).to_ne_bytes());
    bytes.extend(kind.to_ne_bytes());
    bytes.extend(value);
    bytes.resize(bytes.len().next_multiple_of(4), 0);
}

/// Decodes all messages of a datagram. Truncated and malformed messages are ignored.
pub(super) fn read(mut bytes: &[u8]) -> Vec<Received> {
    let mut all = Vec::new();
    while let (Some(length), Some(kind), Some(flags), Some(sequence)) =
        (number(bytes, 0), short(bytes, 4), short(bytes, 6), number(bytes, 8))
    {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let Some(body) = bytes.get(HEADER..length) else { break };
        let interrupted = flags & INTERRUPTED != 0;
        all.push(Received {
            sequence,
            interrupted,
            message: understood(kind, body).unwrap_or(Message::Other),
        });
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    all
}

fn understood(kind: u16, body: &[u8]) -> Option<Message> {
    Some(match kind {
        // An acknowledgement is an error message with code zero; real error codes are negative.
        ERROR => Message::End(number(body, 0)?.cast_signed().wrapping_neg()),
        DONE => Message::End(number(body, 0).unwrap_or(0).cast_signed().wrapping_neg()),
        NEW_LINK => Message::Link(link(body)?),
        DEL_LINK => Message::LinkGone(number(body, 4)?),
        NEW_ADDRESS => Message::Address(held(body)?),
        DEL_ADDRESS => Message::AddressGone(held(body)?),
        _ => Message::Other,
    })
}

fn link(body: &[u8]) -> Option<Link> {
    let (kind, index, flags) = (short(body, 2)?, number(body, 4)?, number(body, 8)?);
    let (mut name, mut mac, mut alternatives) = (None, None, Vec::new());
    let text = |value: &[u8]| String::from_utf8_lossy(value.strip_suffix(&[0]).unwrap_or(value)).into_owned();
    for (kind, value) in attributes(body.get(16..)?) {
        match kind {
            1 => mac = value.try_into().ok(),
            3 => name = Some(text(value)),
            PROPERTIES => {
                let names = attributes(value).filter(|(kind, _)| *kind == ALTERNATIVE_NAME);
                alternatives.extend(names.map(|(_, value)| text(value)));
            }
            _ => {}
        }
    }
    Some(Link {
        index,
        name: name?,
        alternatives,
        is_up: flags & UP != 0,
        has_carrier: flags & LOWER_UP != 0,
        mac: mac.filter(|_| kind == ETHERNET && flags & NO_ARP == 0),
    })
}

fn held(body: &[u8]) -> Option<Held> {
    let (family, prefix_bits, index) = (*body.first()?, *body.get(1)?, number(body, 4)?);
    let (mut local, mut peer, mut valid_secs) = (None, None, None);
    for (kind, value) in attributes(body.get(8..)?) {
        let address = || match family {
            INET => <[u8; 4]>::try_from(value).ok().map(IpAddr::from),
            INET6 => <[u8; 16]>::try_from(value).ok().map(IpAddr::from),
            _ => None,
        };
        match kind {
            1 => peer = address(),
            2 => local = address(),
            CACHE_INFO => valid_secs = number(value, 4).filter(|secs| *secs != FOR_EVER),
            _ => {}
        }
    }
    let is_deprecated = *body.get(2)? & DEPRECATED != 0;
    // IPv6 sends only IFA_ADDRESS, unless the address has a peer.
    let network = Network { address: local.or(peer)?, prefix_bits };
    Some(Held { index, network, is_deprecated, valid_secs })
}

fn attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let (length, kind) = (usize::from(short(bytes, 0)?), short(bytes, 2)?);
        let value = bytes.get(4..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        // The two highest bits are flags (nested, byte order), not part of the type.
        Some((kind & 0x3fff, value))
    })
}

fn short(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(bytes.get(at..at + 2)?.try_into().ok()?))
}

fn number(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held(network: &str) -> Held {
        Held { index: 7, network: network.parse().unwrap(), is_deprecated: false, valid_secs: Some(9) }
    }

    #[test]
    fn an_address_reads_back_as_it_was_written() {
        for network in ["10.0.0.100/24", "10.0.0.100/32", "fd00::100/64"] {
            let received = read(&add(3, &held(network), true)).remove(0);
            assert_eq!((received.sequence, received.message), (3, Message::Address(held(network))));
        }
    }

    #[test]
    fn the_broadcast_address_ends_in_ones() {
        let bytes = address(&held("10.0.1.100/23"));
        assert!(bytes.ends_with(&[10, 0, 1, 255]), "{bytes:?}");
    }

    #[test]
    fn bytes_that_are_cut_off_or_wrong_are_left_out() {
        let whole = add(1, &held("10.0.0.100/24"), false);
        for length in 0..whole.len() {
            assert!(read(&whole[..length]).is_empty());
            let mut wrong = whole.clone();
            wrong[length] = 0xff;
            read(&wrong);
        }
    }
}

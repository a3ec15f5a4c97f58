//! The interface and address messages of rtnetlink (`linux/rtnetlink.h`, `linux/if_link.h`, `linux/if_addr.h`).
//!
//! Requests that change an address are built by the callers, because their flags and lifetimes are policy.

use crate::{Message, Reply, Socket, attributes, read_string, read_u16, read_u32};
use std::io;
use std::net::IpAddr;

/// Reports a new or changed interface.
pub const RTM_NEWLINK: u16 = 16;
/// Reports a removed interface.
pub const RTM_DELLINK: u16 = 17;
pub(crate) const RTM_GETLINK: u16 = 18;
/// Adds, changes or reports an address.
pub const RTM_NEWADDR: u16 = 20;
/// Removes an address, or reports its removal.
pub const RTM_DELADDR: u16 = 21;
const RTM_GETADDR: u16 = 22;
/// Looks up a route.
pub const RTM_GETROUTE: u16 = 26;

/// The destination of a route.
pub const RTA_DST: u16 = 1;
/// The index of the outgoing interface of a route.
pub const RTA_OIF: u16 = 4;
/// The next hop of a route.
pub const RTA_GATEWAY: u16 = 5;

/// The multicast group for changes of interfaces.
pub const RTMGRP_LINK: u32 = 0x1;
/// The multicast group for changes of traffic control.
pub const RTMGRP_TC: u32 = 0x8;
/// The multicast group for changes of IPv4 addresses.
pub const RTMGRP_IPV4_IFADDR: u32 = 0x10;
/// The multicast group for changes of IPv6 addresses.
pub const RTMGRP_IPV6_IFADDR: u32 = 0x100;

/// The size of `struct ifaddrmsg`: family, prefix length, flags, scope and interface index.
pub const IFADDRMSG_BYTES: usize = 8;
/// The peer address, or the local address if there is no peer.
pub const IFA_ADDRESS: u16 = 1;
/// The local address.
pub const IFA_LOCAL: u16 = 2;
/// The IPv4 broadcast address.
pub const IFA_BROADCAST: u16 = 4;
/// The lifetimes of an address (see [`encode_lifetimes`]).
pub const IFA_CACHEINFO: u16 = 6;
/// All 32 bits of the flags. The header contains only the lowest 8.
pub const IFA_FLAGS: u16 = 8;
/// The metric of an address and its prefix route.
pub const IFA_RT_PRIORITY: u16 = 9;
/// The kernel does not run duplicate address detection.
pub const IFA_F_NODAD: u32 = 0x02;
/// The kernel does not select the address as a source address.
pub const IFA_F_DEPRECATED: u32 = 0x20;
/// The address does not create or update a prefix route.
pub const IFA_F_NOPREFIXROUTE: u32 = 0x200;
/// The lifetime of a permanent address.
pub const INFINITY_LIFE_TIME: u32 = u32::MAX;

const AF_UNSPEC: u8 = 0;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;

/// The size of `struct ifinfomsg`.
const IFINFOMSG_BYTES: usize = 16;
const IFLA_ADDRESS: u16 = 1;
const IFLA_IFNAME: u16 = 3;
const IFLA_PROP_LIST: u16 = 52;
const IFLA_ALT_IFNAME: u16 = 53;
const IFF_UP: u32 = 0x1;
const IFF_NOARP: u32 = 0x80;
const IFF_LOWER_UP: u32 = 0x1_0000;
const ARPHRD_ETHER: u16 = 1;

/// A network interface.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Link {
    /// The interface index, which does not change when the interface is renamed.
    pub index: u32,
    /// The primary name.
    pub name: String,
    /// Alternative names, such as `enp5s0`.
    pub alternatives: Vec<String>,
    /// The link type (`ARPHRD_*`), which determines the framing of packets.
    pub link_type: u16,
    /// Whether the interface is administratively up.
    pub is_up: bool,
    /// Whether the interface has a carrier.
    pub has_carrier: bool,
    /// The MAC address, if this is an Ethernet interface that uses ARP or neighbour discovery.
    pub mac: Option<[u8; 6]>,
}

impl Link {
    /// Parses an `RTM_NEWLINK` message. Returns `None` if the message is malformed or of another type.
    pub fn parse(reply: &Reply) -> Option<Self> {
        if reply.kind != RTM_NEWLINK {
            return None;
        }
        let value = |kind| reply.find_attribute(IFINFOMSG_BYTES, kind);
        let (link_type, flags) = (read_u16(&reply.body, 2)?, read_u32(&reply.body, 8)?);
        let properties = attributes(value(IFLA_PROP_LIST).unwrap_or_default());
        let alternatives = properties.filter(|(kind, _)| *kind == IFLA_ALT_IFNAME);
        let mac = value(IFLA_ADDRESS).and_then(|mac| mac.try_into().ok());
        Some(Self {
            index: read_u32(&reply.body, 4)?,
            name: read_string(value(IFLA_IFNAME)?),
            alternatives: alternatives.map(|(_, name)| read_string(name)).collect(),
            link_type,
            is_up: flags & IFF_UP != 0,
            has_carrier: flags & IFF_LOWER_UP != 0,
            mac: mac.filter(|_| link_type == ARPHRD_ETHER && flags & IFF_NOARP == 0),
        })
    }

    /// Whether `name` is the primary name or an alternative name of the interface.
    pub fn has_name(&self, name: &str) -> bool {
        self.name == name || self.alternatives.iter().any(|alternative| alternative == name)
    }
}

/// An IPv4 or IPv6 address of an interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// The interface index.
    pub index: u32,
    /// The local address.
    pub ip: IpAddr,
    /// The prefix length in bits.
    pub prefix_len: u8,
    /// The `IFA_F_*` flags.
    pub flags: u32,
    /// The remaining preferred lifetime, or [`INFINITY_LIFE_TIME`].
    pub preferred_secs: u32,
    /// The remaining valid lifetime, or [`INFINITY_LIFE_TIME`]. The kernel removes the address when it expires.
    pub valid_secs: u32,
    /// The metric, if one is set.
    pub metric: Option<u32>,
}

impl Address {
    /// Whether `ip` is in this address's network. That may be larger than the one of `prefix_len`.
    pub fn shares_network(&self, ip: IpAddr, prefix_len: u8) -> bool {
        let common_bits = match (self.ip, ip) {
            (IpAddr::V4(left), IpAddr::V4(right)) => (left.to_bits() ^ right.to_bits()).leading_zeros(),
            (IpAddr::V6(left), IpAddr::V6(right)) => (left.to_bits() ^ right.to_bits()).leading_zeros(),
            _ => return false,
        };
        common_bits >= u32::from(self.prefix_len.min(prefix_len))
    }

    /// Parses an `RTM_NEWADDR` or `RTM_DELADDR` message. Returns `None` if the message is malformed, of another type
    /// or for another address family.
    pub fn parse(reply: &Reply) -> Option<Self> {
        if !matches!(reply.kind, RTM_NEWADDR | RTM_DELADDR) {
            return None;
        }
        let [family, prefix_len, header_flags] = *reply.body.first_chunk()?;
        let value = |kind| reply.find_attribute(IFADDRMSG_BYTES, kind);
        let number = |kind, offset| read_u32(value(kind)?, offset);
        // IPv6 reports only IFA_ADDRESS, unless the address has a peer.
        let local = value(IFA_LOCAL).or_else(|| value(IFA_ADDRESS))?;
        let ip = match family {
            AF_INET => IpAddr::from(<[u8; 4]>::try_from(local).ok()?),
            AF_INET6 => IpAddr::from(<[u8; 16]>::try_from(local).ok()?),
            _ => return None,
        };
        Some(Self {
            index: read_u32(&reply.body, 4)?,
            ip,
            prefix_len,
            flags: number(IFA_FLAGS, 0).unwrap_or(header_flags.into()),
            preferred_secs: number(IFA_CACHEINFO, 0).unwrap_or(INFINITY_LIFE_TIME),
            valid_secs: number(IFA_CACHEINFO, 4).unwrap_or(INFINITY_LIFE_TIME),
            metric: number(IFA_RT_PRIORITY, 0),
        })
    }
}

/// Lists all interfaces. This may wait for the RTNL lock.
pub fn list_links(socket: &mut Socket) -> io::Result<Vec<Link>> {
    let replies = socket.dump(&Message::new(RTM_GETLINK, 0, &[0; IFINFOMSG_BYTES]))?;
    Ok(replies.iter().filter_map(Link::parse).collect())
}

/// Dumps the addresses in the family of `family_of`, or in all families. This may wait for the RTNL lock.
pub fn dump_addresses(socket: &mut Socket, family_of: Option<IpAddr>) -> io::Result<Vec<Reply>> {
    let mut header = [0; IFADDRMSG_BYTES];
    header[0] = family_of.map_or(AF_UNSPEC, address_family);
    socket.dump(&Message::new(RTM_GETADDR, 0, &header))
}

/// Returns `AF_INET` or `AF_INET6`.
pub fn address_family(address: IpAddr) -> u8 {
    if address.is_ipv4() { AF_INET } else { AF_INET6 }
}

/// Encodes `struct ifa_cacheinfo`, the value of [`IFA_CACHEINFO`]. The kernel fills in its two timestamps.
pub fn encode_lifetimes(preferred_secs: u32, valid_secs: u32) -> Vec<u8> {
    [preferred_secs, valid_secs, 0, 0].map(u32::to_ne_bytes).concat()
}

#[cfg(test)]
mod tests;

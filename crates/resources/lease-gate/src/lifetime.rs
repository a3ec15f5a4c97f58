//! Address lifetimes, a backstop for the gate: the kernel removes an address unless its lifetime is renewed.
//!
//! Lifetimes are coarse (whole seconds, and the kernel may take a third of a second longer), but they need neither eBPF
//! nor nftables, and they also stop traffic that no gate filters. The resource type `ip-address` adds and removes
//! addresses; this module only sets the lifetime of an existing address.
//!
//! * **Notifications.** Each change wakes every program that monitors addresses. An address therefore gets one extra
//!   second and is updated about once per second, however often it is renewed.
//! * **IPv6.** The prefix route takes the lifetime of the most recently changed address, even if the node's own address
//!   depends on that route. An address that shares its prefix with another address is therefore marked `noprefixroute`.
//!   IPv6 addresses are also deprecated, so that the node does not select them as the source of its own connections.

use crate::error::{GateError, system_error};
use crate::netlink::{Message, NLM_F_REPLACE, Netlink, Reply, read_u32};
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

const RTM_NEWADDR: u16 = 20;
const RTM_GETADDR: u16 = 22;

const IFA_LOCAL: u16 = 2;
const IFA_ADDRESS: u16 = 1;
const IFA_CACHEINFO: u16 = 6;
const IFA_FLAGS: u16 = 8;
/// The kernel does not select the address as a source address.
const IFA_F_DEPRECATED: u32 = 0x20;
/// The address does not create or update a prefix route.
const IFA_F_NOPREFIXROUTE: u32 = 0x200;
/// Flags that an update clears unless it repeats them: `IFA_F_NODAD`, `IFA_F_HOMEADDRESS`, `IFA_F_NOPREFIXROUTE` and
/// `IFA_F_MCAUTOJOIN`.
const PRESERVED_FLAGS: u32 = 0x02 | 0x10 | IFA_F_NOPREFIXROUTE | 0x400;

/// Sets the remaining lifetime of an address on every interface that has it, and returns the number of those
/// interfaces. The lifetime is rounded up to whole seconds, and up to one second is added.
///
/// The address must not be removed concurrently. The kernel has no "update only if present" operation, so an address
/// that is removed between the listing and the update is added again, with the full lifetime.
///
/// # Errors
/// If a netlink request fails. An address that is on no interface is not an error: the result is zero.
pub fn set_lifetime(address: IpAddr, lifetime: Duration) -> Result<usize, GateError> {
    let action = || format!("renew the lifetime of the address {address}");
    let mut route = Netlink::open(None).map_err(system_error(action()))?;
    renew_lifetime(&mut route, address, lifetime).map_err(system_error(action()))
}

fn renew_lifetime(route: &mut Netlink, address: IpAddr, lifetime: Duration) -> io::Result<usize> {
    let family = if address.is_ipv4() { 2 } else { 10 };
    let replies = route.dump(&Message::new(RTM_GETADDR, 0, &[family, 0, 0, 0, 0, 0, 0, 0]))?;
    let all: Vec<InterfaceAddress> = replies.iter().filter_map(InterfaceAddress::parse).collect();
    let mut renewed = 0;
    for replies in all.iter().filter(|replies| replies.address == address) {
        if let Some(message) = build_renewal(replies, &all, lifetime) {
            route.request(message)?;
        }
        renewed += 1;
    }
    Ok(renewed)
}

/// Lists the addresses of all interfaces in this network namespace. May block while other processes change interfaces.
///
/// # Errors
/// If the netlink request fails.
pub fn list_addresses() -> io::Result<BTreeSet<IpAddr>> {
    let all = Netlink::open(None)?.dump(&Message::new(RTM_GETADDR, 0, &[0; 8]))?;
    Ok(all.iter().filter_map(InterfaceAddress::parse).map(|entry| entry.address).collect())
}

/// An address of an interface, parsed from an `RTM_NEWADDR` message.
struct InterfaceAddress<'r> {
    reply: &'r Reply,
    address: IpAddr,
    flags: u32,
    /// The remaining preferred and valid lifetimes, in seconds. `u32::MAX` means forever.
    preferred: u32,
    valid: u32,
}

impl<'r> InterfaceAddress<'r> {
    fn parse(reply: &'r Reply) -> Option<Self> {
        let value = |wanted| reply.attributes(8).find_map(|(kind, value)| (kind == wanted).then_some(value));
        // IPv6 reports only IFA_ADDRESS, unless the address has a peer.
        let own = value(IFA_LOCAL).or_else(|| value(IFA_ADDRESS))?;
        let ipv4 = <[u8; 4]>::try_from(own).map(IpAddr::from);
        let address = ipv4.or_else(|_| <[u8; 16]>::try_from(own).map(IpAddr::from)).ok()?;
        let short_flags = u32::from(*reply.body.get(2)?);
        let lifetime = |at| value(IFA_CACHEINFO).and_then(|value| read_u32(value, at)).unwrap_or(u32::MAX);
        (reply.kind == RTM_NEWADDR).then_some(Self {
            reply,
            address,
            flags: value(IFA_FLAGS).and_then(|value| read_u32(value, 0)).unwrap_or(short_flags),
            preferred: lifetime(0),
            valid: lifetime(4),
        })
    }

    /// The prefix length and the interface index.
    fn prefix_len_and_ifindex(&self) -> Option<(u8, u32)> {
        Some((*self.reply.body.get(1)?, read_u32(&self.reply.body, 4)?))
    }

    /// Whether this is one of the node's own (not deprecated) IPv6 addresses, on the same prefix and interface as
    /// `virtual_ip`.
    fn is_node_address_on_prefix_of(&self, virtual_ip: &Self) -> bool {
        let (IpAddr::V6(own), IpAddr::V6(other)) = (self.address, virtual_ip.address) else { return false };
        let Some((prefix_len, _)) =
            self.prefix_len_and_ifindex().filter(|place| Some(*place) == virtual_ip.prefix_len_and_ifindex())
        else {
            return false;
        };
        let differs = own.to_bits() ^ other.to_bits();
        let is_same_network = differs.checked_shr(128 - u32::from(prefix_len.min(128))).unwrap_or(0) == 0;
        own != other && is_same_network && self.flags & IFA_F_DEPRECATED == 0
    }
}

/// Builds the request that updates the lifetimes of an address. Returns `None` if no update is needed yet.
fn build_renewal(
    entry: &InterfaceAddress<'_>,
    all: &[InterfaceAddress<'_>],
    lifetime: Duration,
) -> Option<Message> {
    let seconds = lifetime.as_secs() + u64::from(lifetime.subsec_nanos() > 0);
    // `u32::MAX` would mean forever.
    let seconds = u32::try_from(seconds).unwrap_or(u32::MAX).clamp(1, u32::MAX - 2);
    let (valid, preferred) = (seconds + 1, if entry.address.is_ipv4() { seconds + 1 } else { 0 });
    let has_route = !all.iter().any(|other| other.is_node_address_on_prefix_of(entry));
    let flags = entry.flags & PRESERVED_FLAGS | if has_route { 0 } else { IFA_F_NOPREFIXROUTE };
    // The kernel rounds the remaining lifetime up, so the true value may be almost a second less.
    let is_long_enough = entry.valid > seconds && entry.valid <= valid;
    if is_long_enough && flags == entry.flags & PRESERVED_FLAGS && (preferred > 0 || entry.preferred == 0) {
        return None;
    }
    let mut message = Message::new(RTM_NEWADDR, NLM_F_REPLACE, entry.reply.body.get(..8)?);
    for (kind, value) in entry.reply.attributes(8) {
        if matches!(kind, IFA_LOCAL | IFA_ADDRESS) {
            message = message.with_bytes(kind, value);
        }
    }
    let [valid, preferred] = [valid, preferred].map(u32::to_ne_bytes);
    // `struct ifa_cacheinfo`: preferred lifetime, valid lifetime, and two timestamps that the kernel fills in.
    let lifetimes = [preferred, valid, [0; 4], [0; 4]].concat();
    Some(message.with_bytes(IFA_FLAGS, &flags.to_ne_bytes()).with_bytes(IFA_CACHEINFO, &lifetimes))
}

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
use netlink::route::{
    Address, IFA_ADDRESS, IFA_CACHEINFO, IFA_F_DEPRECATED, IFA_F_NODAD, IFA_F_NOPREFIXROUTE, IFA_FLAGS,
    IFA_LOCAL, IFA_RT_PRIORITY, IFADDRMSG_BYTES, RTM_NEWADDR, dump_addresses, encode_lifetimes,
};
use netlink::{Message, NLM_F_REPLACE, Protocol, Reply, Socket};
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

const IFA_F_HOMEADDRESS: u32 = 0x10;
const IFA_F_MCAUTOJOIN: u32 = 0x400;
/// Flags that an update clears unless it repeats them.
const PRESERVED_FLAGS: u32 = IFA_F_NODAD | IFA_F_HOMEADDRESS | IFA_F_NOPREFIXROUTE | IFA_F_MCAUTOJOIN;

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
    let mut route = Socket::open(Protocol::Route).map_err(system_error(action()))?;
    renew_lifetime(&mut route, address, lifetime).map_err(system_error(action()))
}

fn renew_lifetime(route: &mut Socket, address: IpAddr, lifetime: Duration) -> io::Result<usize> {
    let replies = dump_addresses(route, Some(address))?;
    let all: Vec<_> = replies.iter().filter_map(|reply| Some((Address::parse(reply)?, reply))).collect();
    let mut renewed = 0;
    for (entry, reply) in all.iter().filter(|(entry, _)| entry.ip == address) {
        let owns_route = !all.iter().any(|(other, _)| is_node_address_on_prefix_of(other, entry));
        if let Some(message) = build_renewal(entry, reply, owns_route, lifetime) {
            route.request(&message)?;
        }
        renewed += 1;
    }
    Ok(renewed)
}

/// Lists the addresses of all interfaces in this network namespace. May block while other processes change interfaces.
pub fn list_addresses() -> io::Result<BTreeSet<IpAddr>> {
    let replies = dump_addresses(&mut Socket::open(Protocol::Route)?, None)?;
    Ok(replies.iter().filter_map(Address::parse).map(|entry| entry.ip).collect())
}

/// Whether `entry` is one of the node's own (not deprecated) IPv6 addresses, on the same prefix and interface as
/// `virtual_ip`.
fn is_node_address_on_prefix_of(entry: &Address, virtual_ip: &Address) -> bool {
    let (IpAddr::V6(own), IpAddr::V6(other)) = (entry.ip, virtual_ip.ip) else { return false };
    if (entry.prefix_len, entry.index) != (virtual_ip.prefix_len, virtual_ip.index) {
        return false;
    }
    let differs = own.to_bits() ^ other.to_bits();
    let is_same_network = differs.checked_shr(128 - u32::from(entry.prefix_len.min(128))).unwrap_or(0) == 0;
    own != other && is_same_network && entry.flags & IFA_F_DEPRECATED == 0
}

/// Builds the request that updates the lifetimes of `entry`, which was parsed from `reply`. Returns `None` if no update
/// is needed yet. `owns_route` means that no address of the node depends on the same prefix route.
fn build_renewal(entry: &Address, reply: &Reply, owns_route: bool, lifetime: Duration) -> Option<Message> {
    let seconds = lifetime.as_secs() + u64::from(lifetime.subsec_nanos() > 0);
    // `u32::MAX` would mean forever.
    let seconds = u32::try_from(seconds).unwrap_or(u32::MAX).clamp(1, u32::MAX - 2);
    let (valid, preferred) = (seconds + 1, if entry.ip.is_ipv4() { seconds + 1 } else { 0 });
    let flags = entry.flags & PRESERVED_FLAGS | if owns_route { 0 } else { IFA_F_NOPREFIXROUTE };
    // The kernel rounds the remaining lifetime up, so the true value may be almost a second less.
    let is_long_enough = entry.valid_secs > seconds && entry.valid_secs <= valid;
    if is_long_enough
        && flags == entry.flags & PRESERVED_FLAGS
        && (preferred > 0 || entry.preferred_secs == 0)
    {
        return None;
    }
    let mut message = Message::new(RTM_NEWADDR, NLM_F_REPLACE, reply.body.get(..IFADDRMSG_BYTES)?);
    for (kind, value) in reply.attributes(IFADDRMSG_BYTES) {
        // An update without the metric would reset that of a routed IPv4 address.
        if matches!(kind, IFA_LOCAL | IFA_ADDRESS | IFA_RT_PRIORITY) {
            message = message.with_bytes(kind, value);
        }
    }
    let lifetimes = encode_lifetimes(preferred, valid);
    Some(message.with_bytes(IFA_FLAGS, &flags.to_ne_bytes()).with_bytes(IFA_CACHEINFO, &lifetimes))
}

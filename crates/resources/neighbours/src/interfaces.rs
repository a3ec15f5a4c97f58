//! Chooses the interface for an address.

use model::address::Network;
use netlink::Reply;
use netlink::route::{Address, IFA_F_DEPRECATED, INFINITY_LIFE_TIME, Link};
use std::net::IpAddr;

/// The name of the interface of a virtual MAC consists of this prefix and a hash.
pub const VIRTUAL_MAC_PREFIX: &str = "sfmac";

/// The reason why an address has no usable interface.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InterfaceError {
    #[error("interface `{requested}` does not exist on this node (available: {available})")]
    Missing { requested: String, available: String },
    #[error(
        "cannot choose an interface for {0} because every interface has a link-local network; set `interface`"
    )]
    LinkLocal(IpAddr),
    #[error("no interface has an address in {} (found: {existing}); set `interface`", format_cidr(.network))]
    NoNetwork { network: Network, existing: String },
    #[error("{0} is down; bring it up with `ip link set {0} up`")]
    Down(String),
    #[error("{0} has no carrier; check the cable, switch or bond")]
    NoCarrier(String),
}

/// An address on an interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterfaceAddress {
    pub index: u32,
    pub network: Network,
    /// Whether the address is used only for incoming connections (IPv6).
    pub is_deprecated: bool,
    /// The remaining valid lifetime, after which the kernel removes the address; `None` if it is permanent.
    pub valid_secs: Option<u32>,
    /// The metric of a routed address.
    pub metric: Option<u32>,
}

impl InterfaceAddress {
    /// Parses an `RTM_NEWADDR` or `RTM_DELADDR` message.
    pub fn parse(reply: &Reply) -> Option<Self> {
        let address = Address::parse(reply)?;
        Some(Self {
            index: address.index,
            network: Network { address: address.ip, prefix_bits: address.prefix_len },
            is_deprecated: address.flags & IFA_F_DEPRECATED != 0,
            valid_secs: Some(address.valid_secs).filter(|secs| *secs != INFINITY_LIFE_TIME),
            metric: address.metric,
        })
    }
}

/// Whether the resource monitor has created the interface for a virtual MAC.
pub fn is_virtual_mac_interface(link: &Link) -> bool {
    link.name.strip_prefix(VIRTUAL_MAC_PREFIX).is_some_and(|hash| hash.len() == 8)
}

/// Returns the interface named `wanted`, or else one with an address in the same network. Prefers the longest prefix,
/// then an operational interface, then the lowest index. The error lists the existing interfaces or addresses.
pub fn select_interface<'l>(
    network: &Network,
    requested: Option<&str>,
    links: &'l [Link],
    addresses: &[InterfaceAddress],
) -> Result<&'l Link, InterfaceError> {
    if let Some(requested) = requested {
        return links.iter().find(|link| link.has_name(requested)).ok_or_else(|| {
            let all = |link: &'l Link| std::iter::once(&link.name).chain(&link.alternatives);
            let names: Vec<_> = links.iter().flat_map(all).map(String::as_str).collect();
            InterfaceError::Missing { requested: requested.to_owned(), available: names.join(", ") }
        });
    }
    if let IpAddr::V6(own) = network.address
        && own.is_unicast_link_local()
    {
        return Err(InterfaceError::LinkLocal(network.address));
    }
    let candidates = addresses.iter().filter(|assigned| {
        // Ignore the virtual IP itself: it may be a leftover on the wrong interface.
        assigned.network.address != network.address && contains(&assigned.network, network.address)
    });
    let candidates = candidates.filter_map(|assigned| {
        let link =
            links.iter().find(|link| link.index == assigned.index && !is_virtual_mac_interface(link))?;
        Some((
            assigned.network.prefix_bits,
            check_operational(link).is_ok(),
            std::cmp::Reverse(link.index),
            link,
        ))
    });
    let best = candidates.max_by_key(|(bits, works, index, _)| (*bits, *works, *index));
    best.map(|(.., link)| link).ok_or_else(|| {
        let existing = addresses.iter().filter_map(|assigned| {
            let link = links.iter().find(|link| link.index == assigned.index)?;
            Some(format!("{} {}", link.name, format_cidr(&assigned.network)))
        });
        let existing: Vec<_> = existing.collect();
        let existing = if existing.is_empty() { "none".to_owned() } else { existing.join(", ") };
        let network = Network { address: network_address(network), prefix_bits: network.prefix_bits };
        InterfaceError::NoNetwork { network, existing }
    })
}

/// Whether the node has its own address in the network of `clustered`, on the same interface. IPv6 virtual IPs are
/// marked as deprecated and do not count.
pub fn has_own_address(clustered: &InterfaceAddress, addresses: &[InterfaceAddress]) -> bool {
    addresses.iter().any(|assigned| {
        assigned.index == clustered.index
            && assigned.network.address != clustered.network.address
            && assigned.network.prefix_bits == clustered.network.prefix_bits
            && contains(&assigned.network, clustered.network.address)
            && !assigned.is_deprecated
    })
}

/// Checks that the interface is up and has a carrier.
pub fn check_operational(link: &Link) -> Result<(), InterfaceError> {
    match (link.is_up, link.has_carrier) {
        (true, true) => Ok(()),
        (false, _) => Err(InterfaceError::Down(link.name.clone())),
        (true, false) => Err(InterfaceError::NoCarrier(link.name.clone())),
    }
}

pub fn format_cidr(network: &Network) -> String {
    format!("{}/{}", network.address, network.prefix_bits)
}

fn left_aligned_bits(address: IpAddr) -> (u128, u32) {
    match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96, 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    }
}

fn prefix_mask(prefix_bits: u8) -> u128 {
    u128::MAX.checked_shl(128 - u32::from(prefix_bits.min(128))).unwrap_or(0)
}

fn contains(network: &Network, address: IpAddr) -> bool {
    let ((theirs, size), (ours, own_size)) = (left_aligned_bits(network.address), left_aligned_bits(address));
    size == own_size && (theirs ^ ours) & prefix_mask(network.prefix_bits) == 0
}

/// The first address of a network.
fn network_address(network: &Network) -> IpAddr {
    let network_bits = left_aligned_bits(network.address).0 & prefix_mask(network.prefix_bits);
    match network.address {
        IpAddr::V4(_) => IpAddr::from(u32::try_from(network_bits >> 96).unwrap_or(0).to_be_bytes()),
        IpAddr::V6(_) => IpAddr::from(network_bits.to_be_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(
        address: &str,
        requested: Option<&str>,
        existing: &[(&str, bool, &str)],
    ) -> Result<String, String> {
        let mut links: Vec<Link> = Vec::new();
        let mut addresses = Vec::new();
        for (name, up, network) in existing {
            let known = links.iter().find(|link| link.name == *name).map(|link| link.index);
            let index = known.unwrap_or_else(|| {
                let index = u32::try_from(links.len()).unwrap() + 1;
                let name = (*name).to_owned();
                let alternatives = vec![format!("{name}-also")];
                links.push(Link {
                    index,
                    name,
                    alternatives,
                    is_up: *up,
                    has_carrier: true,
                    ..Link::default()
                });
                index
            });
            let network = network.parse().unwrap();
            addresses.push(InterfaceAddress {
                index,
                network,
                is_deprecated: false,
                valid_secs: None,
                metric: None,
            });
        }
        select_interface(&address.parse().unwrap(), requested, &links, &addresses)
            .map(|link| link.name.clone())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn prefers_longest_prefix_then_operational_then_lowest_index() {
        let all = [("a", true, "10.0.0.1/8"), ("b", false, "10.1.0.1/16"), ("c", true, "10.1.0.2/16")];
        assert_eq!(check("10.1.0.9/16", None, &all).unwrap(), "c");
        assert_eq!(check("10.2.0.9/16", None, &all).unwrap(), "a");
        assert_eq!(check("10.1.0.9/16", Some("b"), &all).unwrap(), "b");
        assert_eq!(check("10.1.0.9/16", Some("b-also"), &all).unwrap(), "b");
        assert_eq!(check("fd00::9/64", None, &[("a", true, "fd00::1/64")]).unwrap(), "a");
    }

    #[test]
    fn leftover_virtual_ip_does_not_select_interface() {
        let all = [("old", true, "10.0.0.9/24"), ("new", true, "10.0.0.1/24")];
        assert_eq!(check("10.0.0.9/24", None, &all).unwrap(), "new");
    }

    #[test]
    fn errors_list_existing_interfaces() {
        let all = [("lo", true, "127.0.0.1/8"), ("eth0", true, "10.99.0.1/24")];
        assert_eq!(
            check("10.0.0.9/24", None, &all).unwrap_err(),
            "no interface has an address in 10.0.0.0/24 (found: lo 127.0.0.1/8, eth0 10.99.0.1/24); \
             set `interface`"
        );
        let error = check("10.0.0.9/24", Some("eth7"), &all).unwrap_err();
        assert_eq!(
            error,
            "interface `eth7` does not exist on this node (available: lo, lo-also, eth0, eth0-also)"
        );
        assert!(check("fe80::9/64", None, &all).unwrap_err().contains("set `interface`"));
    }
}

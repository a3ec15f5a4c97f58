//! The virtual IP of a proposed group.

use crate::AdoptionError;
use netlink::route::{Address, dump_addresses};
use netlink::{Protocol, Socket};
use std::net::IpAddr;
use std::str::FromStr;

/// A unicast address with its prefix length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VirtualIp {
    pub(crate) ip: IpAddr,
    pub(crate) prefix_len: u8,
}

impl FromStr for VirtualIp {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parsed =
            text.split_once('/').and_then(|(ip, len)| ip.parse::<IpAddr>().ok().zip(len.parse::<u8>().ok()));
        let (ip, prefix_len) =
            parsed.ok_or("expected an address and a prefix length, such as 10.0.0.100/24")?;
        match ip {
            _ if ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() => {
                Err("a virtual IP must be a unicast address that clients can reach")
            }
            _ if !(1..=if ip.is_ipv4() { 32 } else { 128 }).contains(&prefix_len) => {
                Err("the prefix length must be 1 to 32 for IPv4, and 1 to 128 for IPv6")
            }
            IpAddr::V4(ip)
                if prefix_len < 31
                    && ip.to_bits().trailing_zeros().max(ip.to_bits().trailing_ones())
                        >= u32::from(32 - prefix_len) =>
            {
                Err("this is the network or the broadcast address of its subnet")
            }
            _ => Ok(Self { ip, prefix_len }),
        }
    }
}

impl VirtualIp {
    /// Verifies that an interface of this node is in the address's network.
    pub(crate) fn check_against_node(self) -> Result<(), AdoptionError> {
        let Self { ip, prefix_len } = self;
        let refuse =
            |why: String| AdoptionError::new(format!("cannot use {ip}/{prefix_len}"), why, "ip address");
        let replies =
            Socket::open(Protocol::Route).and_then(|mut socket| dump_addresses(&mut socket, Some(ip)));
        let replies =
            replies.map_err(|error| refuse(format!("cannot list the addresses of this node: {error}")))?;
        match replies.iter().filter_map(Address::parse).any(|own| own.shares_network(ip, prefix_len)) {
            true => Ok(()),
            false => Err(refuse("no interface of this node has an address in that network".to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn virtual_ip_needs_a_unicast_address_and_a_prefix_length() {
        for good in ["fd00::100/64", "10.0.0.255/23", "10.0.0.0/31", "10.0.0.255/32"] {
            assert!(good.parse::<VirtualIp>().is_ok(), "{good}");
        }
        for bad in [
            "",
            "10.0.0.100",
            "web/24",
            "10.0.0.100/33",
            "10.0.0.100/0",
            "0.0.0.0/8",
            "::1/64",
            "224.0.0.1/4",
            "10.0.0.0/24",
            "10.0.0.255/24",
        ] {
            assert!(bad.parse::<VirtualIp>().is_err(), "{bad}");
        }
    }
}

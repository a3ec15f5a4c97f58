//! Counts the packets that arrive on the networks of virtual IPs.
//!
//! A node that is cut off from the cluster serves until its lease expires, but only if clients can still reach it.

use std::collections::BTreeSet;
use std::net::IpAddr;

/// The number of packets that the interfaces of these addresses have received.
pub(super) fn received_packets(addresses: &[IpAddr]) -> u64 {
    let read = |name: &str| std::fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default();
    count_packets(addresses, &read("route"), &read("ipv6_route"), &read("dev"))
}

fn count_packets(addresses: &[IpAddr], ipv4_routes: &str, ipv6_routes: &str, devices: &str) -> u64 {
    let ipv4 = ipv4_routes.lines().filter_map(|line| ipv4_interface(line, addresses));
    let ipv6 = ipv6_routes.lines().filter_map(|line| ipv6_interface(line, addresses));
    let interfaces: BTreeSet<&str> = ipv4.chain(ipv6).filter(|name| *name != "lo").collect();
    let counts = devices.lines().filter_map(|line| {
        let (_, counters) = line.split_once(':').filter(|(name, _)| interfaces.contains(name.trim()))?;
        counters.split_whitespace().nth(1)?.parse::<u64>().ok()
    });
    counts.sum()
}

/// The interface of a route, unless it is a default route or contains none of the addresses.
fn ipv4_interface<'l>(line: &'l str, addresses: &[IpAddr]) -> Option<&'l str> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    // The kernel prints the bytes in network order as one native integer.
    let number = |index: usize| u32::from_str_radix(columns.get(index)?, 16).ok();
    let (network, mask) = (number(1)?, number(7).filter(|mask| *mask != 0)?);
    let contains = |address: &IpAddr| match address {
        IpAddr::V4(ip) => u32::from_ne_bytes(ip.octets()) & mask == network,
        IpAddr::V6(_) => false,
    };
    columns.first().copied().filter(|_| addresses.iter().any(contains))
}

/// As [`ipv4_interface`].
fn ipv6_interface<'l>(line: &'l str, addresses: &[IpAddr]) -> Option<&'l str> {
    let mut columns = line.split_whitespace();
    let network = u128::from_str_radix(columns.next()?, 16).ok()?;
    let prefix_len = u32::from_str_radix(columns.next()?, 16).ok()?;
    let mask = u128::MAX.checked_shl(128_u32.checked_sub(prefix_len)?)?;
    let contains = |address: &IpAddr| matches!(address, IpAddr::V6(ip) if ip.to_bits() & mask == network);
    columns.next_back().filter(|_| addresses.iter().any(contains))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_interfaces_of_the_addresses_are_counted() {
        let hex = |octets| format!("{:08X}", u32::from_ne_bytes(octets));
        let (network, mask) = (hex([10, 0, 1, 0]), hex([255, 255, 255, 0]));
        let ipv4 =
            format!("Iface Destination\neth0 00000000 01 3 0 0 0 00000000\neth1 {network} 0 1 0 0 0 {mask}");
        let ipv6 = "fd000000000000000000000000000000 40 0 00 0 0 0 0 1 eth2\n0 00 0 00 0 0 0 0 1 eth0";
        let devices = "face |bytes packets\n  eth0: 900 1 0\n  eth1: 900 20 0\n  eth2:900 300 0";
        let count = |address: &str| count_packets(&[address.parse().unwrap()], &ipv4, ipv6, devices);
        assert_eq!([count("10.0.1.9"), count("fd00::9"), count("10.0.2.9")], [20, 300, 0]);
    }
}

//! Finds the default gateway on an interface. The routing table is not read, because it can be very large.

use netlink::route::{RTA_DST, RTA_GATEWAY, RTA_OIF, RTM_GETROUTE, address_family};
use netlink::{Message, Socket, read_u32};
use rustix::io::Errno;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The size of `struct rtmsg`.
const RTMSG_BYTES: usize = 12;

/// Unassigned addresses, which only a default route matches. They are looked up, and nothing is sent to them.
const UNASSIGNED: (Ipv4Addr, Ipv6Addr) =
    (Ipv4Addr::new(254, 255, 255, 1), Ipv6Addr::new(0x2000, 0, 0, 0, 0, 0, 0, 1));

/// The next hop of the default route through the interface, in the family of `family_of`.
pub fn find_gateway(socket: &mut Socket, index: u32, family_of: IpAddr) -> io::Result<Option<IpAddr>> {
    let (destination, prefix_bits) = match family_of {
        IpAddr::V4(_) => (UNASSIGNED.0.octets().to_vec(), 32),
        IpAddr::V6(_) => (UNASSIGNED.1.octets().to_vec(), 128),
    };
    let mut header = [0; RTMSG_BYTES];
    header[..2].copy_from_slice(&[address_family(family_of), prefix_bits]);
    let lookup = Message::new(RTM_GETROUTE, 0, &header)
        .with_bytes(RTA_DST, &destination)
        .with_bytes(RTA_OIF, &index.to_ne_bytes());
    // No route, and the route types `unreachable`, `prohibit` and `blackhole`.
    let no_route = [Errno::NETUNREACH, Errno::HOSTUNREACH, Errno::ACCESS, Errno::INVAL];
    let routes = match socket.query(&lookup) {
        Err(error) if Errno::from_io_error(&error).is_some_and(|it| no_route.contains(&it)) => {
            return Ok(None);
        }
        result => result?,
    };
    Ok(routes.iter().find_map(|route| {
        let is_on_interface = read_u32(route.find_attribute(RTMSG_BYTES, RTA_OIF)?, 0) == Some(index);
        let octets = route.find_attribute(RTMSG_BYTES, RTA_GATEWAY).filter(|_| is_on_interface)?;
        <[u8; 4]>::try_from(octets)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from))
            .ok()
    }))
}

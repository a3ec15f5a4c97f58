//! Adds and removes the routes that move with a virtual IP, and waits for its local route.
//!
//! The routes carry a protocol number of their own, so that an equal route from another source is never removed. The
//! routing table is not read, because it can be very large: adding an existing route fails with `EEXIST`.

use super::rtnetlink::RouteSocket;
use model::desired::{Route, RouteKind};
use netlink::route::{Link, RTA_DST, RTA_GATEWAY, RTA_OIF, RTM_GETROUTE, address_family};
use netlink::{Message, NLM_F_CREATE};
use rustix::io::Errno;
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

const RTM_NEWROUTE: u16 = 24;
const RTM_DELROUTE: u16 = 25;
const RTA_IIF: u16 = 3;
const RTA_PRIORITY: u16 = 6;
const RTA_PREFSRC: u16 = 7;
const RTA_TABLE: u16 = 15;
const RT_TABLE_MAIN: u32 = 254;
const RT_SCOPE_UNIVERSE: u8 = 0;
const RT_SCOPE_LINK: u8 = 253;
/// In a removal, this scope matches any route.
const RT_SCOPE_NOWHERE: u8 = 255;
const RTNH_F_ONLINK: u32 = 4;
const RTN_LOCAL: u8 = 2;
/// The offset of `rtm_type` in `struct rtmsg`.
const ROUTE_TYPE_OFFSET: usize = 7;

/// A routing rule can hide the local route from the lookup, so the wait for it is limited.
const LOCAL_ROUTE_TIMEOUT: Duration = Duration::from_millis(500);
const LOCAL_ROUTE_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The protocol number of these routes. It is not assigned in `linux/rtnetlink.h` or by iproute2.
pub(super) const PROTOCOL: u8 = 83;

/// The protocol number of the prefix routes that the kernel adds for addresses.
pub(super) const RTPROT_KERNEL: u8 = 2;

/// Adds a route unless it exists. A route without a next hop or an interface uses the interface `default_index`.
pub(super) fn add(
    socket: &mut RouteSocket,
    route: &Route,
    links: &[Link],
    default_index: u32,
) -> io::Result<()> {
    let is_direct = route.kind == RouteKind::Unicast && route.gateway.is_none();
    let index = match &route.interface {
        Some(name) => Some(find_index(links, name).ok_or(Errno::NODEV)?),
        None => (is_direct || route.is_onlink).then_some(default_index),
    };
    let scope = if is_direct { RT_SCOPE_LINK } else { RT_SCOPE_UNIVERSE };
    socket.request(&build_request(RTM_NEWROUTE, NLM_F_CREATE, PROTOCOL, scope, route, index), &[Errno::EXIST])
}

/// Removes a route. Succeeds if the route or its interface no longer exists.
pub(super) fn remove(socket: &mut RouteSocket, route: &Route, links: &[Link]) -> io::Result<()> {
    let index = route.interface.as_ref().map(|name| find_index(links, name));
    if index == Some(None) {
        return Ok(());
    }
    let request = build_request(RTM_DELROUTE, 0, PROTOCOL, RT_SCOPE_NOWHERE, route, index.flatten());
    socket.request(&request, &[Errno::SRCH, Errno::NOENT, Errno::NODEV])
}

/// Removes all routes of `protocol` that equal `route` except for their metric.
pub(super) fn remove_with_any_metric(
    socket: &mut RouteSocket,
    route: &Route,
    protocol: u8,
) -> io::Result<()> {
    let route = Route { metric: None, ..route.clone() };
    loop {
        // Each request removes one route.
        match socket.request(&build_request(RTM_DELROUTE, 0, protocol, RT_SCOPE_NOWHERE, &route, None), &[]) {
            Ok(()) => {}
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::SRCH | Errno::NOENT)) => {
                return Ok(());
            }
            Err(error) => return Err(error),
        }
    }
}

/// Waits until the node accepts packets for a new IPv6 address on the interface `index`. The kernel adds the local route
/// from a work queue, after it has acknowledged the address, even without duplicate address detection.
pub(super) async fn wait_for_local_route(socket: &mut RouteSocket, address: Ipv6Addr, index: u32) {
    let header = [address_family(address.into()), 128, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let lookup = Message::new(RTM_GETROUTE, 0, &header)
        .with_bytes(RTA_DST, &address.octets())
        .with_bytes(RTA_IIF, &index.to_ne_bytes());
    let is_local = |route: &netlink::Reply| route.body.get(ROUTE_TYPE_OFFSET) == Some(&RTN_LOCAL);
    let began = Instant::now();
    while !socket.query(&lookup).is_ok_and(|routes| routes.iter().any(is_local)) {
        if began.elapsed() > LOCAL_ROUTE_TIMEOUT {
            tracing::warn!(%address, "the kernel has not yet added the local route of the address");
            return;
        }
        tokio::time::sleep(LOCAL_ROUTE_POLL_INTERVAL).await;
    }
}

fn find_index(links: &[Link], name: &str) -> Option<u32> {
    links.iter().find(|link| link.has_name(name)).map(|link| link.index)
}

fn build_request(
    kind: u16,
    flags: u16,
    protocol: u8,
    scope: u8,
    route: &Route,
    index: Option<u32>,
) -> Message {
    let route_type: u8 = match route.kind {
        RouteKind::Unicast => 1,
        RouteKind::Blackhole => 6,
        RouteKind::Unreachable => 7,
        RouteKind::Prohibit => 8,
    };
    let (family, prefix_bits) = (address_family(route.destination.address), route.destination.prefix_bits);
    let route_flags = if route.is_onlink { RTNH_F_ONLINK } else { 0 };
    // `struct rtmsg`. The table is in an attribute, because the header has only eight bits for it.
    let header =
        [&[family, prefix_bits, 0, 0, 0, protocol, scope, route_type][..], &route_flags.to_ne_bytes()]
            .concat();
    let octets = |address: IpAddr| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let number = |value: u32| value.to_ne_bytes().to_vec();
    let attributes = [
        (RTA_DST, Some(octets(route.destination.address))),
        (RTA_TABLE, Some(number(route.table.unwrap_or(RT_TABLE_MAIN)))),
        (RTA_GATEWAY, route.gateway.map(octets)),
        (RTA_PREFSRC, route.source.map(octets)),
        (RTA_OIF, index.map(number)),
        (RTA_PRIORITY, route.metric.map(number)),
    ];
    let present = attributes.into_iter().filter_map(|(kind, value)| Some((kind, value?)));
    present
        .fold(Message::new(kind, flags, &header), |message, (kind, value)| message.with_bytes(kind, &value))
}

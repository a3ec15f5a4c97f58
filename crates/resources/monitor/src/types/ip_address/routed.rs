//! Routed addresses, which the node's routing daemon announces with a metric that is lower for each new owner.
//!
//! The metric is published in two places, because BIRD and FRR have no source in common:
//!
//! * FRR redistributes the address as a connected route, with the metric of the address. It would ignore a kernel route
//!   for the same prefix.
//! * BIRD does not read the metrics of addresses, and learns a kernel route instead. That route is in a table that no
//!   policy rule refers to, so it never affects forwarding, even if it outlives the address.
//!
//! The metric of the address is authoritative: health checks restore the route from it.

use super::message::InterfaceAddress;
use super::rtnetlink::RouteSocket;
use super::{failed, routes};
use crate::kind::Request;
use crate::types::params;
use model::Generation;
use model::address::Network;
use model::desired::{Route, RouteKind};
use neighbours::interfaces::format_cidr;
use resource_api::{Failure, Instance, Outcome};

/// The kernel routing table from which BIRD learns the routes.
const TABLE: u32 = 7400;

/// The interface of a routed address without `interface`.
pub(super) const DEFAULT_INTERFACE: &str = "lo";

/// Reads the parameter `routed`.
pub(super) fn read_parameter(instance: &Instance, network: Network) -> Result<bool, Outcome> {
    let host_bits = if network.address.is_ipv4() { 32 } else { 128 };
    let is_routed = params::flag(instance, "routed")?;
    if is_routed && network.prefix_bits != host_bits {
        return Err(params::invalid_parameter("routed", &format!("requires the prefix length {host_bits}")));
    }
    Ok(is_routed)
}

/// The metric for the generation that the request names.
pub(super) fn requested_metric(request: &Request) -> Result<u32, Outcome> {
    let generation = request.arguments.get(Generation::ARGUMENT).and_then(|number| number.parse().ok());
    let Some(generation) = generation else {
        return Err(Outcome::failed(Failure::Arguments, "a routed address can be started only by a cluster"));
    };
    Generation(generation).route_metric().ok_or_else(|| {
        let why = format!(
            "generation {generation} has no route metric, because all metrics are used up; apply the configuration \
             to a new cluster"
        );
        Outcome::failed(Failure::Arguments, why)
    })
}

/// Checks that the address has a metric, and that this is the metric of the generation in the request, if it has one.
pub(super) fn check_metric(assigned: &InterfaceAddress, request: Option<&Request>) -> Result<(), Outcome> {
    let request = request.filter(|request| request.arguments.contains_key(Generation::ARGUMENT));
    let expected = request.map(requested_metric).transpose()?;
    let why = match (assigned.metric, expected) {
        (None, _) => "has no route metric".to_owned(),
        (Some(metric), Some(expected)) if metric != expected => {
            format!("has the route metric {metric} of another owner instead of {expected}")
        }
        (Some(_), _) => return Ok(()),
    };
    Err(Outcome::failed(Failure::Generic, format!("{} {why}", format_cidr(&assigned.network))))
}

/// Adds the route for BIRD unless it exists.
pub(super) fn publish(socket: &mut RouteSocket, assigned: &InterfaceAddress) -> Result<(), Outcome> {
    let route = Route { metric: assigned.metric, ..marker_route(assigned.network) };
    routes::add(socket, &route, &[], assigned.index)
        .map_err(|error| failed(&format!("add {} to table {TABLE}", format_cidr(&assigned.network)), &error))
}

/// Removes the routes of an address that is no longer assigned, including any of earlier generations.
pub(super) fn withdraw(socket: &mut RouteSocket, network: Network) -> Result<(), Outcome> {
    let mut remove = |route: Route, protocol| {
        routes::remove_with_any_metric(socket, &route, protocol)
            .map_err(|error| failed(&format!("remove the route to {}", format_cidr(&network)), &error))
    };
    remove(marker_route(network), routes::PROTOCOL)?;
    // The kernel keeps the prefix route of an IPv6 address that had a lifetime. Until it expires, this node could not
    // reach the new owner.
    if network.address.is_ipv6() {
        remove(Route::to_network_of(network), routes::RTPROT_KERNEL)?;
    }
    Ok(())
}

fn marker_route(network: Network) -> Route {
    Route { kind: RouteKind::Blackhole, table: Some(TABLE), ..Route::to_network_of(network) }
}

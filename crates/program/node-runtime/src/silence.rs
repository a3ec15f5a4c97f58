//! Determines why heartbeats are missing: a running member withholds them, or this node has lost its own address.
//!
//! The results appear only in messages. No decision depends on them.

use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use crate::peer_endpoints::SILENCE_REASON;
use model::NodeId;
use netlink::route::{Address, dump_addresses};
use netlink::{Protocol, Socket};
use node_data::{clock, disk_space};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The interval between queries of the members that are down.
const QUERY_INTERVAL: Duration = Duration::from_secs(4);

/// The timeout for a member's response.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval at which this node checks its addresses while heartbeats are missing.
const ADDRESS_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The first protocol version with [`SILENCE_REASON`].
const SILENCE_REASON_PROTOCOL: u32 = 5;

/// A longer reason from another member is truncated.
const REASON_CHARS_MAX: usize = 400;

/// Why this node sends no heartbeats; `None` if it sends them.
pub fn own_reason(node: &LocalMember) -> Option<String> {
    let obstacle = node.obstacle.borrow().clone();
    match obstacle {
        MembershipObstacle::None => None,
        MembershipObstacle::Stopped { .. } if disk_space::is_full(node.dir.path()) => Some(format!(
            "the disk of {} is full, so the cluster database has stopped",
            node.dir.path().display()
        )),
        _ => Some(node.unavailable_reason().0),
    }
}

/// Queries the members that are down for their reasons. Sends nothing while all are up. Never returns.
pub(crate) async fn watch_silent_members(node: Arc<LocalMember>) {
    loop {
        clock::next_tick(QUERY_INTERVAL).await;
        let silent: Vec<NodeId> =
            node.other_members().iter().map(|other| other.id).filter(|id| !node.is_up(*id)).collect();
        let is_rejected = node.obstacle.borrow().is_rejection();
        let mut reasons = BTreeMap::new();
        if !silent.is_empty() && !is_rejected && node.supports_protocol(SILENCE_REASON_PROTOCOL) {
            for (id, response) in node.call_all(silent, SILENCE_REASON, &(), QUERY_TIMEOUT).await {
                if let Ok(Some(reason)) = response {
                    reasons.insert(id, reason.chars().take(REASON_CHARS_MAX).collect::<String>());
                }
            }
        }
        *node.liveness.silence_reasons.lock() = reasons;
    }
}

/// Records which of this node's addresses no interface has. A socket stays bound when its address is removed, so the
/// listener does not detect this. Never returns.
pub(crate) async fn watch_own_addresses(node: Arc<LocalMember>) {
    loop {
        clock::next_tick(ADDRESS_POLL_INTERVAL).await;
        let are_all_networks_up = node
            .other_members()
            .iter()
            .all(|other| (0..other.endpoints.len()).all(|network| node.is_network_up(other.id, network)));
        if are_all_networks_up {
            node.liveness.missing_addresses.lock().clear();
            continue;
        }
        let own: Vec<IpAddr> = node.config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
        match scheduling::run_at_normal_priority(move || find_unassigned(own)).await {
            Ok(Ok(missing)) => *node.liveness.missing_addresses.lock() = missing,
            Ok(Err(error)) => tracing::debug!(%error, "could not list this node's addresses"),
            Err(error) => tracing::debug!(%error, "could not check this node's addresses"),
        }
    }
}

fn find_unassigned(mut addresses: Vec<IpAddr>) -> io::Result<Vec<IpAddr>> {
    let replies = dump_addresses(&mut Socket::open(Protocol::Route)?, None)?;
    let assigned: Vec<IpAddr> = replies.iter().filter_map(Address::parse).map(|address| address.ip).collect();
    // All of 127.0.0.0/8 is local, although only one address is assigned.
    addresses.retain(|ip| !ip.is_loopback() && !assigned.contains(&ip.to_canonical()));
    Ok(addresses)
}

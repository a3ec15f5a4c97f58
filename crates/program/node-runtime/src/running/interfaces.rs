//! Finds the interfaces of this node's cluster addresses.
//!
//! The result reaches the database with the node's capabilities (`gates`). With it, `check` and `plan --if` know which
//! interface checks and virtual IPs the loss of a network affects.

use super::LocalResources;
use model::desired::{BuiltinCheck, ClusterSpec, ResourceSpec};
use netlink::route::{Address, dump_addresses, list_links};
use netlink::{Protocol, Socket};
use node_data::clock;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(4);

/// Keeps the interfaces in this node's capabilities current while the configuration names an interface. Never returns.
pub async fn watch_interfaces(running: Arc<LocalResources>) {
    loop {
        if running.node.state().is_ok_and(|state| state.supports_protocol(3) && names_interface(&state.spec))
        {
            let own: Vec<IpAddr> =
                running.node.config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
            if let Ok(Ok(found)) = scheduling::run_at_normal_priority(move || find_interfaces(&own)).await {
                running.lock().gates.set_interfaces(found);
            }
        }
        clock::next_tick(POLL_INTERVAL).await;
    }
}

fn names_interface(spec: &ClusterSpec) -> bool {
    let has_interface = |resource: &ResourceSpec| {
        resource.kind.facts().virtual_ip.is_some_and(|keys| resource.parameters.contains_key(keys.interface))
    };
    spec.checks.iter().any(|check| matches!(check.builtin, Some(BuiltinCheck::Interface(_))))
        || spec.groups.iter().flat_map(|group| &group.resources).any(has_interface)
}

/// The name of the interface that has each of `addresses`. This may wait for the RTNL lock.
fn find_interfaces(addresses: &[IpAddr]) -> io::Result<BTreeMap<IpAddr, String>> {
    let mut socket = Socket::open(Protocol::Route)?;
    let (links, replies) = (list_links(&mut socket)?, dump_addresses(&mut socket, None)?);
    let own = replies.iter().filter_map(Address::parse).filter(|address| addresses.contains(&address.ip));
    let with_name = |address: Address| {
        let link = links.iter().find(|link| link.index == address.index)?;
        Some((address.ip, link.name.clone()))
    };
    Ok(own.filter_map(with_name).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_addresses_have_an_interface() {
        let [loopback, foreign]: [IpAddr; 2] =
            ["127.0.0.1", "203.0.113.77"].map(|text| text.parse().unwrap());
        assert_eq!(find_interfaces(&[loopback, foreign]).unwrap(), [(loopback, "lo".to_owned())].into());
    }
}

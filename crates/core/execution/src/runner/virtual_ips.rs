//! The state of each configured virtual IP on this node, for the tracking of its TCP connections.

use super::gates::gate_address;
use super::groups::Groups;
use super::lifecycle::Phase;
use model::desired::Exclusive;
use planner::State;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The state of a virtual IP on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum VirtualIpState {
    /// This node does not provide the address. An address that was added to it manually is also offline.
    Offline,
    /// The address is being added or removed, has failed, or its group is being closed.
    InTransition,
    /// The address is up and announced, and its gate is open.
    Online,
}

pub(super) fn list_virtual_ips(groups: &Groups) -> BTreeMap<IpAddr, VirtualIpState> {
    let mut all = BTreeMap::new();
    for local in groups.with_addresses() {
        let is_clone = local.spec.as_ref().is_some_and(|spec| spec.policy.clones.is_some());
        for resource in local.resources.values() {
            if let Some(address) = gate_address(&resource.spec)
                && !(is_clone && resource.spec.exclusive == Exclusive::None)
            {
                // An address appears twice while a change of the configuration moves it to another group.
                let state = all.entry(address).or_insert(VirtualIpState::Offline);
                *state = virtual_ip_state(local.phase(), resource.state()).max(*state);
            }
        }
    }
    all
}

fn virtual_ip_state(phase: Phase, state: State) -> VirtualIpState {
    match phase {
        Phase::Closed => VirtualIpState::Offline,
        Phase::Open(_) if state.is_serving() => VirtualIpState::Online,
        _ if state.may_run() => VirtualIpState::InTransition,
        _ => VirtualIpState::Offline,
    }
}

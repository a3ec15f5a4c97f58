//! The state of each configured virtual IP on this node, for the tracking of its TCP connections.

use super::local::{LocalGroup, LocalResource, Phase, gate_target};
use super::{Runner, Target};
use crate::protection::GateScope;
use model::desired::Exclusive;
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

impl Runner {
    /// The virtual IPs of the cluster configuration, except those that may be active on several nodes at once.
    pub fn virtual_ips(&self) -> BTreeMap<IpAddr, VirtualIpState> {
        let mut all = BTreeMap::new();
        for (_, local) in self.groups_with_addresses() {
            let is_clone = local.spec.as_ref().is_some_and(|spec| spec.policy.clones.is_some());
            for resource in local.resources.values() {
                if resource.spec.kind.facts().gate == GateScope::Address
                    && !(is_clone && resource.spec.exclusive == Exclusive::None)
                    && let Some(Target::Address(address)) = gate_target(&local.name, &resource.spec)
                {
                    // An address appears twice while a change of the configuration moves it to another group.
                    let state = all.entry(address).or_insert(VirtualIpState::Offline);
                    *state = virtual_ip_state(local, resource).max(*state);
                }
            }
        }
        all
    }
}

fn virtual_ip_state(local: &LocalGroup, resource: &LocalResource) -> VirtualIpState {
    match local.opened {
        Some(opened) if opened.phase == Phase::Open && resource.state.is_serving() => VirtualIpState::Online,
        Some(_) if resource.state.may_run() => VirtualIpState::InTransition,
        _ => VirtualIpState::Offline,
    }
}

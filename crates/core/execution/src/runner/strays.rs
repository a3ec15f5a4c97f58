//! Stray addresses: virtual IPs that were assigned to this node externally, although it does not own their group.

use super::calls::resource_id;
use super::local::LocalResource;
use super::{Effect, Runner};
use model::desired::ExclusiveClaim;
use model::{GroupName, ResourceName};
use planner::State;
use resource_api::Verb;
use std::collections::BTreeSet;
use std::net::IpAddr;

impl Runner {
    /// Probes offline resources of groups that this node does not own if their address is among the local addresses
    /// `here`. A resource found running produces [`Effect::StrayAddress`], and is reported to the leader.
    pub fn probe_stray_addresses(&mut self, here: &BTreeSet<IpAddr>) {
        let mut found = Vec::new();
        for (group, local) in self.groups.iter_mut().filter(|(group, _)| !self.held.contains_key(*group)) {
            let is_idle =
                |resource: &LocalResource| resource.state == State::Offline && resource.call.is_none();
            for (name, resource) in local.resources.iter_mut() {
                resource.stray_address = match resource.spec.exclusive_claim() {
                    Some((_, ExclusiveClaim::Address(address))) if is_idle(resource) => {
                        here.contains(&address).then_some(address)
                    }
                    _ => None,
                };
                found.extend(resource.stray_address.map(|_| (group.clone(), name.clone())));
            }
        }
        for (group, name) in found {
            self.call_monitor(&group, &name, Verb::Probe);
        }
    }

    /// Emits [`Effect::StrayAddress`] if the probe for a stray address found the resource running.
    pub(super) fn report_stray_address(&mut self, group: &GroupName, name: &ResourceName) {
        let is_owned = self.held.contains_key(group);
        let Ok(resource) = self.resource_mut(group, name) else { return };
        if let Some(address) = resource.stray_address.take()
            && resource.state.is_serving()
            && !is_owned
        {
            self.effects.push(Effect::StrayAddress(resource_id(group, name), address));
        }
    }
}

//! Keeps `ip-address` and the OCF address agents from starting or stopping an address that belongs to a member.
//!
//! `apply` refuses such an address, but an earlier release may have stored it, or a node may get it later. The type and
//! the agents remove an address wherever they find it, so the check wraps every call. That includes the stop at the
//! end of a lease, which the monitor performs without the daemon.

use crate::kind::{Future, MonitorContext, Request, Resource};
use resource_api::cluster::{AddressLocation, ReservedAddress, ignores_loopback};
use resource_api::{Failure, Instance, Outcome, Verb};
use std::net::IpAddr;
use std::sync::Arc;

/// Adds the check to `resource` if it manages a virtual IP.
pub(crate) fn add_guard(
    resource: Arc<dyn Resource>,
    instance: &Instance,
    context: &Arc<MonitorContext>,
) -> Arc<dyn Resource> {
    let Some(address) = virtual_ip(instance) else { return resource };
    let ignores_loopback = ignores_loopback(&instance.parameters);
    Arc::new(GuardedAddress { inner: resource, address, ignores_loopback, context: context.clone() })
}

/// The address that `ResourceSpec::exclusive_claim` returns for the instance's resource.
fn virtual_ip(instance: &Instance) -> Option<IpAddr> {
    let parameter = match instance.kind.as_str() {
        "ip-address" => "address",
        "ocf:heartbeat:IPaddr2" | "ocf:heartbeat:IPaddr" => "ip",
        "ocf:heartbeat:IPv6addr" => "ipv6addr",
        _ => return None,
    };
    instance.text(parameter)?.split('/').next()?.parse().ok()
}

/// The outcome of a call for a reserved address, or `None` if the resource handles the call.
fn intercept_call(verb: Verb, address: IpAddr, reserved: &ReservedAddress) -> Option<Outcome> {
    let refusal = || {
        let reason = format!("{address} is {}; give the resource an unused address", reserved.reason);
        Some(Outcome::failed(Failure::Arguments, reason))
    };
    match verb {
        Verb::Validate | Verb::Online => refusal(),
        // The address of another member is probed and removed as usual.
        _ if reserved.location == AddressLocation::Remote => None,
        Verb::Probe => Some(Outcome::not_running()),
        Verb::Offline | Verb::Terminate => Some(Outcome::done()),
        _ => refusal(),
    }
}

struct GuardedAddress {
    inner: Arc<dyn Resource>,
    address: IpAddr,
    ignores_loopback: bool,
    context: Arc<MonitorContext>,
}

impl Resource for GuardedAddress {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        let reserved = self.context.cluster_facts().cluster.reserved_addresses.get(&self.address).cloned();
        let reserved = reserved
            .filter(|reserved| reserved.location != AddressLocation::Loopback || !self.ignores_loopback);
        match reserved.and_then(|reserved| intercept_call(request.verb, self.address, &reserved)) {
            Some(outcome) => Box::pin(std::future::ready(outcome)),
            None => self.inner.clone().call(request),
        }
    }

    fn forget(self: Arc<Self>) -> Future<()> {
        self.inner.clone().forget()
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        self.inner.clone().changed()
    }
}

//! Health checks, and the services that they check.

use super::{GroupSpec, OnFail, ResourceSpec, StorageAccess};
use crate::catalogue::{GateScope, Layer};

impl ResourceSpec {
    /// Whether a former owner can do no harm with the resource: a TCP or HTTP check only reads, and a DNS update applies
    /// only to the records that its sender has seen. A command can do anything.
    pub fn allows_concurrent_instances(&self) -> bool {
        self.kind.facts().is_passive && !self.parameters.contains_key("command")
    }

    /// Whether the resource is a service whose policy permits a reaction to a failed health check.
    pub fn is_recoverable_service(&self) -> bool {
        let facts = self.kind.facts();
        facts.layer == Layer::Service
            && !facts.is_passive
            && self.storage_access() != Some(StorageAccess::Storage)
            && !self.policy.unmanaged
            && self.policy.on_fail != OnFail::Ignore
    }

    /// Whether the resource is a health check that names `service` in its `depends_on`.
    pub fn is_check_of(&self, service: &Self) -> bool {
        self.kind.facts().checks_services
            && self.depends_on.iter().any(|any| any.names().contains(&service.name))
    }

    /// Whether a failure of this resource is also a failure of `service`. An optional check never interrupts a required
    /// service.
    pub fn fails_service(&self, service: &Self) -> bool {
        self.is_check_of(service)
            && service.is_recoverable_service()
            && !self.policy.unmanaged
            && !matches!(self.policy.on_fail, OnFail::Ignore | OnFail::Block)
            && (!self.policy.optional || service.policy.optional)
    }
}

impl GroupSpec {
    /// The services that count as online for as long as their process exists, even if it hangs.
    pub fn unchecked_services(&self) -> impl Iterator<Item = &ResourceSpec> {
        let checks: Vec<_> = self.resources.iter().filter(|it| it.kind.facts().checks_services).collect();
        self.resources.iter().filter(move |service| {
            let facts = service.kind.facts();
            // `web-site` and agents have checks of their own, and a timer or a target has no process.
            let is_process_only = match facts.container {
                Some(keys) => !service.parameters.contains_key(keys.health_command),
                None => facts.is_service && facts.gate != GateScope::Nothing,
            };
            is_process_only
                && service.is_recoverable_service()
                && !self.policy.unmanaged
                && !checks.iter().any(|check| check.is_check_of(service))
        })
    }
}

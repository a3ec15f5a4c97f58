//! The resource types that the monitor supports, one module per type.

mod attributes;
mod connect;
mod container;
pub(crate) mod drbd;
mod dummy;
mod file_share;
mod health_check;
mod http;
mod ip_address;
pub(crate) mod load_balancer_probe;
mod network_name;
pub(crate) mod ocf;
mod params;
mod physical_disk;
mod port;
mod postgresql;
mod process;
mod record_channel;
mod replicated_volume;
mod reservation_fence;
pub(crate) mod reserved_address;
mod server;
mod systemd;
mod web_site;

use crate::kind::{ResourceType, TypeFamily};
use model::TypeName;
use model::catalogue::VOLUME_REPLICA;
use resource_api::message::TypeAvailability;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The resource types that are available to a monitor.
pub struct Registry {
    built_in: BTreeMap<TypeName, Arc<dyn ResourceType>>,
    /// Type families, keyed by the prefix of their type names (`ocf`, `systemd`).
    families: BTreeMap<&'static str, Arc<dyn TypeFamily>>,
}

impl Registry {
    /// Creates the registry of the built-in types and of this machine's OCF agents and systemd units.
    pub fn for_this_machine() -> Self {
        Self::with_types([
            ("dummy", Arc::new(dummy::Dummy) as Arc<dyn ResourceType>),
            ("container", Arc::new(container::Container::default())),
            ("file-share", Arc::new(file_share::FileShare::default())),
            ("ip-address", Arc::new(ip_address::IpAddress)),
            ("load-balancer-probe", Arc::new(load_balancer_probe::LoadBalancerProbe::default())),
            ("network-name", Arc::new(network_name::NetworkName)),
            ("physical-disk", Arc::new(physical_disk::PhysicalDisk)),
            ("postgresql", Arc::new(postgresql::Postgresql::default())),
            ("process", Arc::new(process::Process::default())),
            ("health-check", Arc::new(health_check::HealthCheck)),
            ("replicated-volume", Arc::new(replicated_volume::ReplicatedVolume)),
            (VOLUME_REPLICA.name, Arc::new(replicated_volume::VolumeReplica)),
            ("web-site", Arc::new(web_site::WebSite::default())),
        ])
        .with_family("ocf", Arc::new(ocf::Ocf::for_this_machine()))
        .with_family("systemd", Arc::new(systemd::Systemd::for_this_machine()))
    }

    /// Creates the registry of the types that do not configure the machine, for nodes that share a process.
    pub fn without_machine_access() -> Self {
        Self::with_types([
            ("dummy", Arc::new(dummy::Dummy) as Arc<dyn ResourceType>),
            ("process", Arc::new(process::Process::default())),
        ])
    }

    /// Creates a registry that contains only `types`.
    pub(crate) fn with_types<const N: usize>(types: [(&str, Arc<dyn ResourceType>); N]) -> Self {
        let named = types.map(|(name, kind)| (name.parse().expect("built-in type names are valid"), kind));
        Self { built_in: BTreeMap::from(named), families: BTreeMap::new() }
    }

    /// Adds a family under the prefix of its type names.
    pub(crate) fn with_family(mut self, prefix: &'static str, family: Arc<dyn TypeFamily>) -> Self {
        self.families.insert(prefix, family);
        self
    }

    /// Looks up a type by name.
    pub(crate) fn find(&self, kind: &TypeName) -> Option<Arc<dyn ResourceType>> {
        match self.family(kind) {
            Some(family) => family.find(kind),
            None => self.built_in.get(kind).cloned(),
        }
    }

    fn family(&self, kind: &TypeName) -> Option<&Arc<dyn TypeFamily>> {
        kind.as_str().split_once(':').and_then(|(first, _)| self.families.get(first))
    }

    /// Explains why a type is unavailable, and how to fix that.
    pub(crate) fn unavailable_reason(&self, kind: &TypeName) -> String {
        match self.family(kind) {
            Some(family) => family.explain_missing(kind),
            None => {
                let built_in: Vec<_> = self.built_in.keys().map(TypeName::as_str).collect();
                let built_in = built_in.join(", ");
                format!(
                    "unknown resource type `{kind}`; use a built-in type ({built_in}), `ocf:PROVIDER:AGENT` \
                     for an agent, or `systemd:UNIT` for a unit"
                )
            }
        }
    }

    /// Lists all types, each with the problem that makes it unusable on this node, if any.
    pub(crate) fn list(&self) -> Vec<TypeAvailability> {
        let availability = |(name, kind): (&TypeName, &Arc<dyn ResourceType>)| TypeAvailability {
            name: name.clone(),
            problem: kind.problem(),
        };
        let families = self.families.values().flat_map(|family| family.list());
        self.built_in.iter().map(availability).chain(families).collect()
    }
}

//! The catalogue of resource types: one entry for each built-in type, known OCF agent and kind of systemd unit.
//!
//! An entry holds the parameters of a type and the [facts](TypeFacts) that other crates need. They query these facts and
//! never compare the name of a type; `xtask/tests/type_names.rs` checks that. The behaviour of a type is in the
//! resource monitor.

mod agents;
mod built_in;
mod container_checks;
mod facts;
mod known_agents;
mod network_facts;
mod parameter;
mod parameter_check;
mod postgresql_checks;
mod programs;
mod replica_facts;
mod units;
mod volumes;

pub use agents::{AgentName, DRBD_AGENT};
pub use built_in::{CONTAINER, LOAD_BALANCER_PROBE, POSTGRESQL};
pub use facts::{
    ClaimRule, Confinement, ContainerParameters, DrillSupport, GateScope, Installation, InstallationLayout,
    Layer, Prerequisite, Programs, TypeFacts,
};
pub use known_agents::KNOWN_AGENTS;
pub use network_facts::{AddressParameters, NfsRole, TlsParameters, WildcardPort};
pub use parameter::{Kind, OnChange, Parameter};
pub use parameter_check::{GivenParameters, ParameterCheck, ParameterError, excerpt};
pub use programs::ProgramName;
pub use replica_facts::{FindRestartSettings, ReplicaFacts, ReplicatedDevices, RestartSettings};
pub use volumes::{VOLUME_REPLICA, VolumeRole};

use crate::TypeName;
use serde::Serialize;

/// A built-in resource type.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct ResourceType {
    /// The type name used in the file.
    pub name: &'static str,
    /// A one-sentence description.
    pub summary: &'static str,
    /// The parameters, required ones first.
    pub parameters: &'static [Parameter],
    /// Parameters of which exactly one must be set; empty if there is no such constraint.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub exactly_one: &'static [&'static str],
    /// The facts that other crates query.
    #[serde(skip)]
    pub facts: TypeFacts,
}

/// Returns all built-in types, sorted by name.
pub fn types() -> &'static [ResourceType] {
    built_in::TYPES
}

/// Returns the built-in type with this name.
pub fn resource_type(name: &str) -> Option<&'static ResourceType> {
    types().iter().chain([&VOLUME_REPLICA]).find(|known| known.name == name)
}

/// Names the built-in types that have a property, for a message: `` `a` or `b` ``.
pub fn describe_types(has_property: fn(&TypeFacts) -> bool) -> String {
    let matching = types().iter().filter(|entry| has_property(&entry.facts));
    matching.map(|entry| format!("`{}`", entry.name)).collect::<Vec<_>>().join(" or ")
}

impl TypeName {
    /// The facts about this type. A type without an entry gets the cautious assumptions for its class.
    pub fn facts(&self) -> &'static TypeFacts {
        match self.unit() {
            Some(unit) => units::facts(unit),
            None if self.is_agent() => agents::facts(self.as_str()),
            None => self.built_in().map_or(&TypeFacts::UNKNOWN, |entry| &entry.facts),
        }
    }

    /// The entry, if the type is built in.
    pub fn built_in(&self) -> Option<&'static ResourceType> {
        resource_type(self.as_str())
    }

    /// The parameter with this name, if the type is built in and has it.
    pub fn find_parameter(&self, name: &str) -> Option<&'static Parameter> {
        self.built_in()?.parameters.iter().find(|parameter| parameter.name == name)
    }

    /// Whether the type is the systemd unit `drbd`, or an agent of that name from any provider.
    pub(crate) fn manages_drbd(&self) -> bool {
        self.as_str().ends_with(":drbd")
    }

    /// Whether the type is an OCF agent.
    pub fn is_agent(&self) -> bool {
        self.as_str().starts_with("ocf:")
    }

    /// The provider and the name, if the type is an OCF agent.
    pub fn agent(&self) -> Option<(&str, AgentName<'_>)> {
        let (provider, name) = self.as_str().strip_prefix("ocf:")?.split_once(':')?;
        Some((provider, AgentName(name)))
    }

    /// The name of the unit as configured, if the type is a systemd unit.
    pub fn unit(&self) -> Option<&str> {
        self.as_str().strip_prefix("systemd:")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::{Exclusive, ReplicaTracking};

    fn facts(name: &str) -> &'static TypeFacts {
        TypeName::new(name).unwrap().facts()
    }

    #[test]
    fn every_agent_entry_is_found() {
        for (name, entry) in agents::ENTRIES {
            assert!(std::ptr::eq(facts(name), entry), "{name} is out of order");
        }
    }

    fn named_parameters(facts: &TypeFacts) -> Vec<&'static str> {
        let claim = facts.claim.map(|rule| {
            let (ClaimRule::Address(key) | ClaimRule::Disk(key) | ClaimRule::DiskUnlessShared(key)) = rule;
            key
        });
        let program = match facts.programs {
            Programs::Command(key) | Programs::ByValue(key, _) => Some(key),
            Programs::Installation(installation) => Some(installation.bin_directory),
            Programs::None | Programs::Fixed(_) => None,
        };
        let nfs = match facts.nfs {
            Some(NfsRole::ServerIf(key, _)) => Some(key),
            _ => None,
        };
        let ReplicaFacts { synchronous_count, synchronous_strict, outside_source, .. } = facts.replicas;
        let storage =
            [facts.mount_point, facts.mount_options, facts.device, facts.reservation, facts.volume_group];
        let database = [facts.data_directory, synchronous_count, synchronous_strict, outside_source];
        let others = [claim, program, nfs, facts.listen, facts.port.map(|port| port.parameter)];
        let mut keys: Vec<_> = storage.into_iter().chain(database).chain(others).flatten().collect();
        keys.extend(facts.shared_directories.iter().chain(&facts.other_mount_points));
        keys.extend(facts.prerequisites.iter().map(|(key, _)| *key));
        keys.extend(facts.tls.iter().flat_map(|tls| [tls.url, tls.ca_file, tls.verify]));
        if let Some(AddressParameters { address, interface, routes, virtual_mac, routed }) = facts.virtual_ip
        {
            keys.extend([address, interface, routes, virtual_mac, routed]);
        }
        if let Some(container) = facts.container {
            keys.extend([container.image, container.ports, container.volumes, container.stay_with_volumes]);
            keys.extend([container.health_command, container.ulimits]);
            keys.extend(container.cgroup_limits);
        }
        keys
    }

    #[test]
    fn facts_name_only_parameters_that_the_type_has() {
        for entry in types() {
            for key in named_parameters(&entry.facts) {
                assert!(
                    entry.parameters.iter().any(|parameter| parameter.name == key),
                    "{}.{key}",
                    entry.name
                );
            }
        }
    }

    /// Requests to the replicas are stored in the replica record, which only a tracked resource has.
    #[test]
    fn abilities_of_replicas_require_built_in_tracking() {
        let all =
            types().iter().map(|entry| &entry.facts).chain(agents::ENTRIES.iter().map(|(_, facts)| facts));
        for facts in all {
            if facts.has_rolling_restart || facts.replicas != ReplicaFacts::NONE {
                assert_eq!(facts.replica_tracking, Some(ReplicaTracking::BuiltIn), "{facts:?}");
            }
            assert!(facts.find_restart_settings.is_none() || facts.has_rolling_restart, "{facts:?}");
        }
    }

    #[test]
    fn types_with_a_property_are_named_as_alternatives() {
        assert_eq!(describe_types(|facts| facts.replicas.are_readable), "`postgresql`");
        assert_eq!(describe_types(|facts| facts.receives_signals), "`container` or `process`");
    }

    /// The planner and its checker both rely on these layers.
    #[test]
    fn services_start_after_disks() {
        assert!(facts("physical-disk").layer < Layer::Service);
        for name in ["container", "dummy", "process", "web-site"] {
            assert_eq!(facts(name).layer, Layer::Service, "{name}");
        }
    }

    #[test]
    fn an_address_gate_has_an_address() {
        let all =
            types().iter().map(|entry| &entry.facts).chain(agents::ENTRIES.iter().map(|(_, facts)| facts));
        for facts in all.filter(|facts| facts.gate == GateScope::Address) {
            assert!(matches!(facts.claim, Some(ClaimRule::Address(_))), "{facts:?}");
        }
    }

    #[test]
    fn types_without_an_entry_are_not_trusted() {
        for name in ["my-plugin", "ocf:heartbeat:anything", "ocf:other:nginx", "ocf:other:IPaddr2"] {
            let facts = facts(name);
            assert_eq!(
                (facts.default_exclusive, facts.confinement),
                (Exclusive::Process, Confinement::Unknown),
                "{name}"
            );
        }
    }

    #[test]
    fn only_systemd_services_have_a_gate() {
        for unit in ["nginx", "nginx.service", "php8.2-fpm", "mount"] {
            assert_eq!(facts(&format!("systemd:{unit}")).gate, GateScope::Unit, "{unit}");
        }
        for unit in ["srv.mount", "backup.timer", "sshd.socket"] {
            assert_eq!(facts(&format!("systemd:{unit}")).gate, GateScope::Nothing, "{unit}");
        }
    }
}

//! The catalogue of resource types: one entry for each built-in type, known OCF agent and kind of systemd unit.
//!
//! An entry holds the parameters of a type and the [facts](TypeFacts) that other crates need. They query these facts and
//! never compare the name of a type; `xtask/tests/type_names.rs` checks that. The behaviour of a type is in the
//! resource monitor.

mod agents;
mod built_in;
mod facts;
mod known_agents;
mod parameter;
mod programs;
mod units;

pub use agents::AgentName;
pub use built_in::{CONTAINER, LOAD_BALANCER_PROBE, POSTGRESQL};
pub use facts::{
    ClaimRule, Confinement, DrillSupport, Feature, GateScope, Layer, Prerequisite, Programs, TypeFacts,
};
pub use known_agents::KNOWN_AGENTS;
pub use parameter::{Kind, OnChange, Parameter};
pub use programs::ProgramName;

use crate::TypeName;
use serde::Serialize;

/// A built-in resource type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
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
    types().iter().find(|known| known.name == name)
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

    /// Whether this is the type for which `feature` exists.
    pub fn has(&self, feature: Feature) -> bool {
        self.facts().feature == Some(feature)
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
    use crate::desired::Exclusive;

    fn facts(name: &str) -> &'static TypeFacts {
        TypeName::new(name).unwrap().facts()
    }

    #[test]
    fn every_agent_entry_is_found() {
        for (name, entry) in agents::ENTRIES {
            assert_eq!(facts(name), entry, "{name} is out of order");
        }
    }

    #[test]
    fn facts_name_only_parameters_that_the_type_has() {
        for entry in types() {
            let facts = &entry.facts;
            let claim = facts.claim.map(|rule| {
                let (ClaimRule::Address(key) | ClaimRule::Disk(key) | ClaimRule::DiskUnlessShared(key)) =
                    rule;
                key
            });
            let program = match facts.programs {
                Programs::Command(key) | Programs::ByValue(key, _) => Some(key),
                Programs::None | Programs::Fixed(_) => None,
            };
            let keys =
                [claim, program, facts.mount_point, facts.listen, facts.data_directory].into_iter().flatten();
            let keys = keys.chain(facts.shared_directories.iter().copied());
            for key in keys.chain(facts.prerequisites.iter().map(|(key, _)| *key)) {
                assert!(
                    entry.parameters.iter().any(|parameter| parameter.name == key),
                    "{}.{key}",
                    entry.name
                );
            }
        }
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

//! The allow list: the parts of the cluster configuration that are harmless, and that every role may therefore read.
//!
//! The copy for viewers is built from the fields that are named here, so a new field or parameter is hidden until it is
//! added. List a field only if it cannot hold a password, as a command, a URL or an agent's parameter can.

use super::{
    ClusterSpec, DrillPolicy, GroupPolicy, GroupSpec, NodeSpec, PLACEMENT_PARAMETERS, ResourcePolicy,
    ResourceSpec, TypeSpec, Value,
};
use crate::secret_mask::literals::{is_secret_name, secrets_in_text};

/// The text in place of a value that only administrators may read.
const HIDDEN: &str = "(hidden)";

/// The harmless parameters in addition to [`PLACEMENT_PARAMETERS`]. They select the network of an address.
const NETWORK_PARAMETERS: [&str; 2] = ["interface", "routed"];

/// Copies the listed fields of a struct, and gives the others their defaults.
macro_rules! copy_fields {
    ($from:expr => $type:ident { $($field:ident),* $(,)? }) => {
        $type { $($field: Clone::clone(&$from.$field),)* ..$type::default() }
    };
}

impl ClusterSpec {
    /// The configuration as viewers and operators may read it, and as support reports contain it.
    #[must_use]
    pub fn for_viewers(&self) -> Self {
        let copy_type = |it: &TypeSpec| TypeSpec { name: it.name.clone(), library: it.library.clone() };
        Self {
            nodes: self.nodes.iter().map(|node| self.harmless_node(node)).collect(),
            types: self.types.iter().map(copy_type).collect(),
            groups: self.groups.iter().map(harmless_group).collect(),
            ..copy_fields!(self => ClusterSpec {
                profile, stall_policy, assume_pause_below_ms, maintenance, when_none_ready, one_at_a_time,
            })
        }
    }

    /// Replaces the value of an attribute if only administrators may read it: if the configuration sets the attribute,
    /// or its name suggests a secret. The values that rules test are harmless, because they explain a placement.
    pub fn hide_attribute(&self, name: &str, value: &mut String) {
        let is_configured = self.initial_attributes.iter().any(|attribute| attribute.name == name)
            || self.nodes.iter().any(|node| node.attributes.contains_key(name));
        let is_check = || self.checks.iter().any(|check| check.name.as_str() == name);
        let mut rules = self.groups.iter().flat_map(|group| &group.policy.rules);
        if (is_configured || is_secret_name(name))
            && !is_check()
            && !rules.any(|rule| rule.node.contains_key(name))
        {
            HIDDEN.clone_into(value);
        }
    }

    fn harmless_node(&self, node: &NodeSpec) -> NodeSpec {
        let mut attributes = node.attributes.clone();
        attributes.iter_mut().for_each(|(name, value)| self.hide_attribute(name, value));
        NodeSpec {
            name: node.name.clone(),
            failure_domain: node.failure_domain.clone(),
            attributes,
            capacity: node.capacity.clone(),
            fence: node.fence.clone(),
        }
    }
}

fn harmless_group(group: &GroupSpec) -> GroupSpec {
    let drill = match group.policy.drill {
        DrillPolicy::Start => DrillPolicy::Start,
        DrillPolicy::Command(_) => DrillPolicy::Command(vec![HIDDEN.to_owned()]),
        DrillPolicy::Off => DrillPolicy::Off,
    };
    let policy = copy_fields!(group.policy => GroupPolicy {
        priority, stickiness, scores, rules, runs_with, never_with, near, apart_by, start_after, prefer_after, uses,
        unmanaged, restarts, failovers, found_twice, clones, failback_delay_ms, renamed_from, files,
        disposable, network_probes, reads_from, without_quorum,
    });
    GroupSpec {
        name: group.name.clone(),
        description: group.description.clone(),
        preferred_owners: group.preferred_owners.clone(),
        possible_owners: group.possible_owners.clone(),
        anti_affinity: group.anti_affinity.clone(),
        failback: group.failback,
        policy: GroupPolicy { drill, ..policy },
        resources: group.resources.iter().map(harmless_resource).collect(),
    }
}

#[allow(clippy::needless_update, reason = "a new field of the policy must be hidden by default")]
fn harmless_resource(resource: &ResourceSpec) -> ResourceSpec {
    let parameters = resource.parameters.iter().filter(|(name, value)| is_harmless_parameter(name, value));
    ResourceSpec {
        name: resource.name.clone(),
        kind: resource.kind.clone(),
        depends_on: resource.depends_on.clone(),
        exclusive: resource.exclusive,
        policy: copy_fields!(resource.policy => ResourcePolicy {
            on_fail, optional, restarts, unmanaged, unordered, default_exclusive, live_migration, looks_alive_ms,
            is_alive_ms, check_within_ms, instance_name, online_within_ms, offline_within_ms, renamed_from, on_publish,
        }),
        parameters: parameters.map(|(name, value)| (name.clone(), value.clone())).collect(),
    }
}

/// An agent defines the meaning of its parameters, so its `address` or `device` may be a URL with a password.
fn is_harmless_parameter(name: &str, value: &Value) -> bool {
    let is_plain = match value {
        Value::Flag(_) | Value::Number(_) => true,
        Value::Text(text) => !text.contains('@') && secrets_in_text(text).is_empty(),
        Value::List(_) | Value::Secret(_) | Value::ListWithSecrets(_) => false,
    };
    is_plain && (PLACEMENT_PARAMETERS.contains(&name) || NETWORK_PARAMETERS.contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value as Json, json};
    use std::collections::BTreeSet;

    fn for_viewers(spec: Json) -> Json {
        json!(serde_json::from_value::<ClusterSpec>(spec).unwrap().for_viewers())
    }

    fn with_resource(kind: &str, key: &str, value: &Json) -> Json {
        let resource = json!({ "name": "r", "type": kind, "exclusive": "none", key: value });
        json!({ "groups": [{ "name": "g", "resources": [resource] }] })
    }

    /// The golden file has a sample of every field, so a new field fails this test until it is listed here or above.
    #[test]
    fn every_field_is_listed_as_harmless_or_known_to_be_hidden() {
        let golden: Json = serde_json::from_str(include_str!("../../tests/golden/desired.v1.json")).unwrap();
        let mut hidden = BTreeSet::new();
        for (name, pointer) in [
            ("ClusterSpec", ""),
            ("NodeSpec", "/nodes/0"),
            ("GroupSpec", "/groups/0"),
            ("GroupPolicy", "/groups/0/policy"),
            ("ResourceSpec", "/groups/0/resources/0"),
            ("ResourcePolicy", "/groups/0/resources/0/policy"),
        ] {
            for sample in golden[name].as_array().unwrap() {
                let mut spec = with_resource("dummy", "policy", &json!({}));
                (spec["nodes"], spec["groups"][0]["policy"]) = (json!([{ "name": "n" }]), json!({}));
                *spec.pointer_mut(pointer).unwrap() = sample.clone();
                let shown = for_viewers(spec);
                let differs = |(field, value): &(&String, &Json)| {
                    shown.pointer(&format!("{pointer}/{field}")) != Some(value)
                };
                let fields = sample.as_object().unwrap().iter().filter(differs);
                hidden.extend(fields.map(|(field, _)| format!("{name}.{field}")));
            }
        }
        let expected = [
            "ClusterSpec.checks",
            "ClusterSpec.initial_attributes",
            "ClusterSpec.notify",
            "GroupPolicy.hooks",
            "NodeSpec.attributes",
            "ResourceSpec.parameters",
        ];
        assert_eq!(Vec::from_iter(hidden), expected);
    }

    #[test]
    fn drill_command_is_hidden() {
        let spec = json!({ "groups": [{ "name": "g", "policy": { "drill": { "command": ["/bin/try", "sesame"] } } }] });
        assert_eq!(for_viewers(spec)["groups"][0]["policy"]["drill"], json!({ "command": [HIDDEN] }));
    }

    #[test]
    fn only_listed_parameters_without_credentials_are_shown() {
        let shown = |kind: &str, parameters: Json| {
            for_viewers(with_resource(kind, "parameters", &parameters))["groups"][0]["resources"][0]["parameters"].take()
        };
        let mut visible = BTreeSet::new();
        for kind in crate::catalogue::types() {
            let is_shown = |name: &&str| !shown(kind.name, json!({ *name: "text" })).is_null();
            visible.extend(kind.parameters.iter().map(|parameter| parameter.name).filter(is_shown));
        }
        assert_eq!(
            Vec::from_iter(visible),
            ["address", "device", "interface", "listen", "mount_point", "port", "routed"]
        );
        let parameters =
            json!({ "port": 80, "new": "x", "address": "db://me:sesame@db", "device": "//me:sesame@nas/a" });
        assert_eq!(shown("ocf:site:App", parameters), json!({ "port": 80 }));
    }

    #[test]
    fn attribute_is_hidden_if_it_is_configured_or_named_like_a_secret_unless_a_rule_tests_it() {
        let spec: ClusterSpec = serde_json::from_value(json!({
            "initial_attributes": [{ "name": "initial", "value": "x" }],
            "nodes": [{ "name": "n", "attributes": { "rack": "x", "untested": "x" } }],
            "groups": [{ "name": "g", "policy": { "rules": [{ "node": { "rack": "x" }, "then": "only" }] } }],
        }))
        .unwrap();
        let shown = ["initial", "untested", "db_password", "rack", "pingd"].map(|name| {
            let mut value = "x".to_owned();
            spec.hide_attribute(name, &mut value);
            value
        });
        assert_eq!(shown, [HIDDEN, HIDDEN, HIDDEN, "x", "x"]);
    }
}

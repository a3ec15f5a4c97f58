//! Permanent attributes of nodes and of the cluster, and the names of renamed nodes in values.
//!
//! Agents keep their state in attributes, such as the mark that a replica is out of date. These become
//! `initial_attributes`, which agents can read and change. Properties that an administrator set for rules become
//! `attributes`.

use super::{Node, Translation};
use crate::draft::quoted;
use crate::report::Origin;
use crate::secrets::redact_secret;
use crate::xml::Element;

/// The prefixes of attributes that agents name after themselves instead of after their resource.
const AGENT_PREFIXES: [&str; 5] = ["hana_", "lpa_", "rmq-", "ocf-", super::health::HEALTH_PREFIX];

/// Parameters that list cluster nodes. Elsewhere, the name of a node may be meant as a host name.
const NODE_LIST_PARAMETERS: [&str; 4] = ["node_list", "nodelist", "nodes", "allowed_cluster_nodes"];

/// A permanent node attribute.
pub(super) struct Attribute {
    pub(super) name: String,
    pub(super) value: String,
    pub(super) origin: Origin,
}

/// Replaces the old names of nodes by the new ones, where they are whole words.
fn with_new_node_names(text: &str, nodes: &[Node]) -> String {
    let is_separator = |c: char| !c.is_alphanumeric() && !"._-".contains(c);
    let rename = |part: &str| {
        let word = part.trim_end_matches(is_separator);
        let node =
            nodes.iter().find(|node| node.old_name != node.name && node.old_name.eq_ignore_ascii_case(word));
        node.map_or_else(|| part.to_owned(), |node| format!("{}{}", node.name, &part[word.len()..]))
    };
    text.split_inclusive(is_separator).map(rename).collect()
}

impl<'c> Translation<'c> {
    /// Returns the value of a parameter, without passwords. Reports the names of renamed nodes in it.
    pub(super) fn parameter_value(&mut self, name: &str, value: &str, origin: &Origin) -> String {
        let value = redact_secret(name, value, origin, self.report);
        let renamed = with_new_node_names(value, &self.nodes);
        if renamed == value {
            return renamed;
        }
        if NODE_LIST_PARAMETERS.contains(&name) {
            self.report.differs(origin, format!("`{name}` now lists the new names of the nodes"));
            return renamed;
        }
        let text = format!(
            "`{name}` contains the old name of a node; if the agent compares it with node names, change it to the new name"
        );
        self.report.differs(origin, text);
        value.to_owned()
    }

    /// Returns the value of a stored attribute as TOML. Agents compare the node names in it with the current ones.
    fn stored_value(&mut self, name: &str, value: &str, origin: &Origin) -> String {
        let value = redact_secret(name, value, origin, self.report);
        let renamed = with_new_node_names(value, &self.nodes);
        if renamed != value {
            self.report.differs(origin, format!("`{name}` now contains the new name of the node"));
        }
        quoted(&renamed)
    }

    /// Imports a cluster property that is not an option of Pacemaker.
    pub(super) fn add_cluster_attribute(&mut self, pair: &'c Element) {
        let (name, origin) = (pair.text("name"), pair.origin());
        let value = self.stored_value(name, pair.text("value"), &origin);
        self.cluster.insert("initial_attributes", name, value, &origin);
        self.report.same(&origin);
    }

    /// Writes the node attributes. Call this after the resources and rules have been translated.
    pub(super) fn add_node_attributes(&mut self) {
        for index in 0..self.nodes.len() {
            for Attribute { name, value, origin } in std::mem::take(&mut self.nodes[index].exported) {
                let is_tested = self.tested_attributes.contains(&name);
                let is_of_agent = AGENT_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                    || self.agent_ids.iter().any(|id| is_named_after(&name, id));
                let is_stored = is_of_agent || !is_tested && !self.agent_ids.is_empty();
                if is_stored {
                    let value = self.stored_value(&name, &value, &origin);
                    self.nodes[index].section.insert("initial_attributes", &name, value, &origin);
                }
                // Rules see stored attributes too, but `plan` without a cluster knows only `attributes`.
                if is_tested && !name.starts_with('#') || !is_stored {
                    let value = quoted(redact_secret(&name, &value, &origin, self.report));
                    self.nodes[index].section.insert("attributes", &name, value, &origin);
                }
            }
        }
    }
}

/// Whether the name of an attribute begins or ends with the ID of a resource, as in `pg-data-status`.
fn is_named_after(name: &str, id: &str) -> bool {
    name.strip_prefix(id).is_some_and(|rest| rest.starts_with(['-', '_']))
        || name.strip_suffix(id).is_some_and(|rest| rest.ends_with(['-', '_']))
}

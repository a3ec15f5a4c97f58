//! Reads the `[[node]]` sections: attributes, capacities, failure domains and fence devices.

use super::Section;
use super::initial_attributes::read_initial_attributes;
use super::values::{CustomName, read_custom_value};
use crate::findings::Findings;
use crate::keys::{AMOUNT_RANGE, NODE};
use crate::parse::{NODES_MAX, TESTED_NODES_MAX};
use crate::place::{Located, excerpt};
use model::desired::{Condition, InitialAttribute, NodeSpec};
use model::{AbsolutePath, NodeName};
use std::collections::BTreeMap;

/// A `[[node]]` section with a valid name.
pub(crate) struct LocatedNode {
    pub(crate) name: Located<NodeName>,
    pub(crate) spec: NodeSpec,
    pub(crate) initial_attributes: Vec<InitialAttribute>,
}

/// The maximum number of attributes per node. Placement rules typically need only a few.
const ATTRIBUTES_MAX: usize = 100;

/// The maximum number of entries in `capacity` or `uses`. The planner sums each entry for every combination
/// of group and node that it tries.
pub(super) const CAPACITIES_MAX: usize = 16;

/// Reads the `[[node]]` sections, skipping those without a valid name.
pub(crate) fn nodes(root: &Section<'_>, findings: &mut Findings<'_>) -> Vec<LocatedNode> {
    let tables = root.tables("node", "node", findings);
    if let Some((_, span)) = tables.get(NODES_MAX) {
        let count = tables.len();
        findings.error(span, format!("the file has {count} nodes; the maximum is {NODES_MAX}"));
        return Vec::new();
    }
    if let Some((_, span)) = tables.get(TESTED_NODES_MAX) {
        let count = tables.len();
        findings
            .warning(span, format!("the file has {count} nodes; more than {TESTED_NODES_MAX} are untested"));
    }
    let sections = tables.into_iter().map(|(table, span)| Section::named(table, span, "node"));
    sections.filter_map(|section| read_node(&section, findings)).collect()
}

fn read_node(section: &Section<'_>, findings: &mut Findings<'_>) -> Option<LocatedNode> {
    section.check_keys(&NODE.key_names(), findings);
    let name: Option<Located<NodeName>> =
        section.required("name", "the node's name, such as name = \"n1\"", findings);
    let failure_domain = section.parsed("failure_domain", findings).map(|at| at.value);
    let attributes = read_attributes(section, findings);
    let capacity = read_amounts(section, "capacity", findings);
    let capacity = capacity.into_iter().map(|(name, amount)| (name.value.0, amount)).collect();
    let fence = section.names::<AbsolutePath>("fence", findings);
    let fence = fence.into_iter().map(|path| path.value).collect();
    let initial_attributes =
        read_initial_attributes(section, name.as_ref().map(|name| &name.value), findings);
    let name = name?;
    let spec = NodeSpec { name: name.value.clone(), failure_domain, attributes, capacity, fence };
    Some(LocatedNode { name, spec, initial_attributes })
}

/// Reads a table of named amounts: `capacity` of a node or `uses` of a group.
pub(super) fn read_amounts(
    section: &Section<'_>,
    key: &str,
    findings: &mut Findings<'_>,
) -> Vec<(Located<CustomName>, u64)> {
    let amounts = section.numbers(key, AMOUNT_RANGE, "{ memory = 64000, cpu = 16 }", findings);
    if let Some((name, _)) = amounts.get(CAPACITIES_MAX) {
        let message =
            format!("`{key}` of {} has too many entries; the maximum is {CAPACITIES_MAX}", section.label);
        findings.error(&name.span, message);
    }
    amounts
}

fn read_attributes(section: &Section<'_>, findings: &mut Findings<'_>) -> BTreeMap<String, String> {
    let example = "{ rack = \"a\", ssd = \"yes\" }";
    let Some(table) = section.free_form_table("attributes", example, findings) else {
        return BTreeMap::new();
    };
    let entries = table.entries();
    if let Some((name, _)) = entries.get(ATTRIBUTES_MAX) {
        let message = format!("{} has too many entries; the maximum is {ATTRIBUTES_MAX}", table.label);
        findings.error(&name.span, message);
        return BTreeMap::new();
    }
    let mut attributes = BTreeMap::new();
    for (name, value) in entries {
        let label = format!("attribute `{}` of {}", excerpt(name.value), section.label);
        let text = read_custom_value(value, &label, findings);
        let text = text.filter(|text| check_matchable(text, &label, findings));
        if let (Some(name), Some(text)) =
            (super::section::parse_or_report::<CustomName>(&name, findings), text)
        {
            attributes.insert(name.value.0, text.value);
        }
    }
    attributes
}

/// Rejects an attribute value that a rule would parse as an operator, so that no rule could match it.
fn check_matchable(text: &Located<String>, label: &str, findings: &mut Findings<'_>) -> bool {
    let is_valid = text.value.parse() == Ok(Condition::Is(text.value.clone()));
    if !is_valid {
        let message = format!(
            "{label} cannot be `{}`, because no rule could match it: the value must not be empty, begin or end \
             with a space, be `set` or `not set`, or begin with `!`, `=`, `<` or `>`",
            excerpt(&text.value)
        );
        findings.error(&text.span, message);
    }
    is_valid
}

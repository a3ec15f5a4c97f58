//! Checks the parts of a configuration that usually come from `steadfast import`, before it is applied.

use crate::diagnostic::Diagnostic;
use crate::findings::Findings;
use crate::parse::Parsed;
use crate::value::TomlValue;
use model::NodeName;
use model::desired::ClusterSpec;
use std::collections::BTreeSet;
use toml::de::{DeTable, DeValue};

/// The text that `steadfast import` writes in place of a password.
pub const PLACEHOLDER: &str = "CHANGE-ME";

/// Reports every value that still contains [`PLACEHOLDER`].
///
/// This is not a part of parsing, so that an imported file can be planned before its passwords are filled in.
pub fn check_placeholders(parsed: &Parsed) -> Vec<Diagnostic> {
    let mut findings = Findings::new(&parsed.text);
    if parsed.text.contains(PLACEHOLDER)
        && let Ok(table) = DeTable::parse(&parsed.text)
    {
        table.get_ref().iter().for_each(|(_, value)| report_placeholders(value, &mut findings));
    }
    findings.into_list()
}

/// The parser has limited the nesting, and therefore the depth of this recursion.
fn report_placeholders(value: &TomlValue<'_>, findings: &mut Findings<'_>) {
    match value.get_ref() {
        DeValue::String(text) if text.contains(PLACEHOLDER) => findings.error(
            &value.span(),
            format!(
                "`{PLACEHOLDER}` stands for a value that `steadfast import` withheld; replace it with the value from \
                 the old configuration"
            ),
        ),
        DeValue::Array(items) => items.iter().for_each(|item| report_placeholders(item, findings)),
        DeValue::Table(table) => table.iter().for_each(|(_, item)| report_placeholders(item, findings)),
        _ => {}
    }
}

/// Reports the nodes whose new `initial_attributes` cannot be stored because they are not members.
///
/// The values are not stored later, when the node joins: by then they may be wrong.
pub fn check_initial_attributes(
    parsed: &Parsed,
    current: &ClusterSpec,
    members: &[NodeName],
) -> Vec<Diagnostic> {
    let mut findings = Findings::new(&parsed.text);
    let added = parsed.spec.added_initial_attributes(current);
    let nodes: BTreeSet<&NodeName> = added.iter().filter_map(|attribute| attribute.node.as_ref()).collect();
    for node in nodes.into_iter().filter(|node| !members.contains(node)) {
        let mention = parsed.mentions.iter().find(|mention| mention.value == *node);
        let message = format!(
            "cannot store the `initial_attributes` of node `{node}`, which is not a member; join the node first, or \
             remove them"
        );
        findings.error(mention.map_or(&parsed.cluster_span, |mention| &mention.span), message);
    }
    findings.into_list()
}

//! Reads `initial_attributes` of `[cluster]` and `[[node]]`.

use super::Section;
use crate::findings::Findings;
use model::NodeName;
use model::desired::InitialAttribute;

/// The maximum number of entries in a table: a tenth of what the cluster database stores for a node.
const ENTRIES_MAX: usize = 100;

/// The maximum length of a name or value, which is also that of the cluster database.
const TEXT_BYTES_MAX: usize = resource_api::notes::Notes::TEXT_MAX_BYTES;

/// Reads the table of a node, or of the cluster if `node` is `None`. Agents choose the names and values, so only their
/// length is restricted.
pub(super) fn read_initial_attributes(
    section: &Section<'_>,
    node: Option<&NodeName>,
    findings: &mut Findings<'_>,
) -> Vec<InitialAttribute> {
    let example = "{ pg-data-status = \"LATEST\" }";
    let Some(table) = section.free_form_table("initial_attributes", example, findings) else {
        return Vec::new();
    };
    let entries = table.entries();
    if let Some((name, _)) = entries.get(ENTRIES_MAX) {
        findings
            .error(&name.span, format!("{} has too many entries; the maximum is {ENTRIES_MAX}", table.label));
        return Vec::new();
    }
    let is_storable = |text: &str| text.len() <= TEXT_BYTES_MAX && !text.contains(char::is_control);
    let mut attributes = Vec::new();
    for (name, _) in entries {
        let Some(value) = table.text(name.value, findings) else { continue };
        if name.value.is_empty() || !is_storable(name.value) || !is_storable(value.value) {
            let message = format!(
                "each entry in {} must have a name and a value of one line, with at most {TEXT_BYTES_MAX} bytes each",
                table.label
            );
            findings.error(&value.span, message);
            continue;
        }
        let (name, value) = (name.value.to_owned(), value.value.to_owned());
        attributes.push(InitialAttribute { node: node.cloned(), name, value });
    }
    attributes
}

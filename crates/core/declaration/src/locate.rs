//! Turns findings about resources and checks, which nodes report, into diagnostics at their positions in the file.

use crate::findings::Findings;
use crate::{Diagnostic, Severity};
use resource_api::ResourceId;
use std::collections::BTreeMap;
use std::ops::Range;
use toml_edit::{Document, Item};

/// An error or warning about a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourceFinding {
    pub id: ResourceId,
    /// Whether the finding prevents the change.
    pub severity: Severity,
    /// A description of the problem.
    pub message: String,
}

/// Returns a diagnostic for each finding, at the name of its resource in `text`.
pub fn locate_findings(text: &str, found: Vec<ResourceFinding>) -> Vec<Diagnostic> {
    let document = Document::parse(text).ok();
    let groups = document.iter().flat_map(|document| named_entries(document.as_item(), "group"));
    let spans: BTreeMap<(&str, &str), Option<Range<usize>>> = groups
        .flat_map(|(group, entry)| {
            let name_span = |resource: &Item| resource.get("name").and_then(Item::span);
            named_entries(entry, "resource").map(move |(name, resource)| ((group, name), name_span(resource)))
        })
        .collect();
    let mut findings = Findings::new(text);
    for ResourceFinding { id, severity, message } in found {
        let span = spans.get(&(id.group.as_str(), id.resource.as_str())).cloned().flatten().unwrap_or(0..0);
        match severity {
            Severity::Error => findings.error(&span, message),
            Severity::Warning => findings.warning(&span, message),
        }
    }
    findings.into_list()
}

/// Returns a warning for each message, at the name of its `[[check]]` in `text`.
pub fn locate_check_warnings(text: &str, messages: &BTreeMap<&str, String>) -> Vec<Diagnostic> {
    let document = Document::parse(text).ok();
    let mut findings = Findings::new(text);
    for (name, check) in document.iter().flat_map(|document| named_entries(document.as_item(), "check")) {
        if let Some(message) = messages.get(name) {
            findings.warning(&check.get("name").and_then(Item::span).unwrap_or(0..0), message);
        }
    }
    findings.into_list()
}

/// The entries of the array `key` with their names, whether they are sections or inline tables.
fn named_entries<'d>(parent: &'d Item, key: &str) -> impl Iterator<Item = (&'d str, &'d Item)> + use<'d> {
    let array = parent.get(key);
    let entries = (0_usize..).map_while(move |index| array?.get(index));
    entries.filter_map(|entry| Some((entry.get("name")?.as_str()?, entry)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_points_at_the_resource_name_and_has_no_control_characters() {
        let sections = "[[group]]\nname = 'db'\n[[group.resource]]\nname = 'app'\n\
                        [[group]]\nname = 'web'\n[[group.resource]]\nname = 'app'\n";
        let inline = "\ngroup = [{ name = 'web', resource = [{ name = 'app' }] }]";
        for (text, position) in [(sections, (8, 8)), (inline, (2, 47)), ("", (1, 1))] {
            let id = ResourceId { group: "web".parse().unwrap(), resource: "app".parse().unwrap() };
            let finding =
                ResourceFinding { id, severity: Severity::Error, message: "no\u{1b}[2J".to_owned() };
            let found = locate_findings(text, vec![finding]).remove(0);
            assert_eq!((found.line, found.column), position);
            assert!(!found.message.contains('\u{1b}'), "{found:?}");
        }
    }
}

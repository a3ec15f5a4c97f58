//! Looks up keys across sections, for hints about misplaced keys and syntax errors.
//!
//! In TOML, a key belongs to the nearest header above it. Writing a key under a later header is the most
//! common mistake in such files. The key is then unknown or, worse, interpreted as something else.

use super::{CLONES, CLUSTER, GROUP, Key, KeyTable, NODE, RESOURCE, RULE, TOP_LEVEL, TYPE, ValueKind};
use crate::types::Kind;

/// Keys that a free-form table would silently accept, as (table, keys, header that they belong under). For
/// example, `failure_domain = "a"` under `[node.attributes]` would define an attribute.
const MISPLACED_IN_FREE_FORM_TABLES: [(&str, &[&str], &str); 6] = [
    ("initial_attributes", &["failure_domain", "fence"], "`[[node]]`"),
    ("attributes", &["failure_domain", "fence"], "`[[node]]`"),
    ("scores", &["priority", "stickiness"], "`[[group]]`"),
    ("near", &["priority", "stickiness"], "`[[group]]`"),
    ("uses", &["priority", "stickiness"], "`[[group]]`"),
    ("node", &["hours", "from", "until", "then"], "`[[group.rule]]`"),
];

/// If `key` is misplaced in the free-form `table`, returns the header that it belongs under.
pub(crate) fn intended_header(table: &str, key: &str) -> Option<&'static str> {
    let found =
        MISPLACED_IN_FREE_FORM_TABLES.iter().find(|(name, keys, _)| *name == table && keys.contains(&key));
    found.map(|(.., header)| *header)
}

/// Returns the headers that `key` is valid under, formatted for a message. Returns `None` if there are none
/// or the key is too generic to identify a section.
pub(crate) fn headers_for_key(key: &str) -> Option<String> {
    if matches!(key, "name" | "type" | "node") {
        return None;
    }
    // The keys of hooks, checks and recipients, such as `command` and `timeout`, are too generic as well.
    let tables: [&dyn KeyTable; 7] = [&CLUSTER, &NODE, &TYPE, &GROUP, &RULE, &CLONES, &RESOURCE];
    let matching = tables.iter().filter(|table| table.keys().iter().any(|known| known.name == key));
    let headers: Vec<String> = matching.map(|table| format!("`{}`", table.header())).collect();
    (!headers.is_empty()).then(|| headers.join(" and "))
}

/// Whether a section of the cluster configuration has a boolean key of this name.
pub(crate) fn is_flag(name: &str) -> bool {
    nested_keys(&TOP_LEVEL)
        .iter()
        .any(|key| key.name == name && matches!(key.kind, ValueKind::Plain(Kind::Flag)))
}

/// Whether the header of the section with this dotted name has double brackets.
pub(crate) fn is_repeated_section(name: &str) -> bool {
    let header = format!("[[{name}]]");
    nested_keys(&TOP_LEVEL)
        .iter()
        .filter_map(|key| key.kind.subsection_table())
        .any(|table| table.header() == header)
}

/// Returns the keys of a table and of all its subsections, depth first.
pub(super) fn nested_keys(table: &dyn KeyTable) -> Vec<&'static Key> {
    let mut keys = Vec::new();
    for key in table.keys() {
        keys.push(key);
        keys.extend(key.kind.subsection_table().into_iter().flat_map(nested_keys));
    }
    keys
}

impl ValueKind {
    /// The keys of the value, if it can be a section.
    pub(crate) fn subsection_table(self) -> Option<&'static dyn KeyTable> {
        match self {
            Self::Subsection(table) | Self::Subsections(table) => Some(table),
            Self::Either(_, second) => second.subsection_table(),
            _ => None,
        }
    }
}

//! The valid keys of each section, used to detect misplaced keys.
//!
//! In TOML, a key belongs to the nearest header above it. Writing a key under a later header is the most
//! common mistake in such files. The key is then unknown or, worse, interpreted as something else.

use super::resource::common_keys;
use super::{group, placing};

pub(crate) const TOP_LEVEL: [&str; 7] = ["cluster", "node", "type", "group", "defaults", "notify", "check"];

pub(crate) const CLUSTER: [&str; 8] = [
    "name",
    "profile",
    "stall_policy",
    "assume_pause_below",
    "maintenance",
    "when_none_ready",
    "one_at_a_time",
    "initial_attributes",
];

pub(crate) const NODE: [&str; 6] =
    ["name", "failure_domain", "attributes", "capacity", "fence", "initial_attributes"];

pub(crate) const TYPE: [&str; 2] = ["name", "library"];

pub(crate) const RULE: [&str; 7] = ["node", "hours", "days", "from", "until", "primary", "then"];

pub(crate) const CLONES: [&str; 6] = ["max", "min", "interleave", "one_by_one", "primaries", "promote_stale"];

pub(crate) fn group_keys() -> impl Iterator<Item = &'static str> {
    group::KEYS.into_iter().chain(placing::KEYS)
}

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
    let sections: [(&str, Vec<&str>); 7] = [
        ("[cluster]", CLUSTER.to_vec()),
        ("[[node]]", NODE.to_vec()),
        ("[[type]]", TYPE.to_vec()),
        ("[[group]]", group_keys().collect()),
        ("[[group.rule]]", RULE.to_vec()),
        ("[group.clones]", CLONES.to_vec()),
        ("[[group.resource]]", common_keys().collect()),
    ];
    let matching = sections.iter().filter(|(_, keys)| keys.contains(&key));
    let headers: Vec<String> = matching.map(|(header, _)| format!("`{header}`")).collect();
    (!headers.is_empty()).then(|| headers.join(" and "))
}

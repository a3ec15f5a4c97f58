//! Keeps the state of a database that is not open from being replaced by an empty one.

use std::collections::BTreeSet;

use crate::common::read;
use crate::tidy::{product, product_files};

/// The files that use an empty state in place of an unknown one. Each says why that is safe. Entries are only removed.
const WITH_PLACEHOLDER: [&str; 6] = [
    "crates/program/component-manager/src/components/report.rs",
    "crates/program/daemon/src/http/routes/status.rs",
    "crates/program/node-runtime/src/hello.rs",
    "crates/program/node-runtime/src/hooks/incidents/conditions.rs",
    "crates/program/node-runtime/src/running.rs",
    "crates/program/node-runtime/src/status.rs",
];

/// Whether a statement obtains the state and then falls back to a default.
fn has_placeholder(text: &str) -> bool {
    let is_default = |statement: &str| {
        let statement: String = statement.split_whitespace().collect();
        let after_state =
            ["node.state()", "known_state()", "runtime_state()"].map(|call| statement.split_once(call));
        after_state
            .into_iter()
            .flatten()
            .any(|(_, rest)| !rest.contains('|') && rest.contains("unwrap_or_default()"))
    };
    text.split([';', '{', '}']).any(is_default)
}

#[test]
fn unknown_state_is_not_replaced_by_an_empty_one() {
    let found: BTreeSet<_> = product_files()
        .filter(|path| has_placeholder(&product(&read(path)).collect::<Vec<_>>().join("\n")))
        .map(|path| path.to_string_lossy().into_owned())
        .collect();
    assert_eq!(found, WITH_PLACEHOLDER.map(str::to_owned).into(), "handle `DatabaseClosed` instead");
}

#[test]
fn placeholder_is_found_across_lines() {
    assert!(has_placeholder("let state = node\n    .state()\n    .unwrap_or_default();"));
    assert!(!has_placeholder("let state = node.state()?; let voters = voters.unwrap_or_default();"));
}

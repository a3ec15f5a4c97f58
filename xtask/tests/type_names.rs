//! Code queries the facts in `model::catalogue`, and never compares the name of a resource type.

use crate::common::read;
use crate::tidy::{product, product_files};

/// The code that may know types by name.
const ALLOWED: [&str; 8] = [
    "crates/core/model/src/catalogue",
    "crates/core/model/src/names.rs",
    // The plan checker is an oracle, so it must not share the planner's source of facts.
    "crates/core/planner/src/check/",
    "crates/program/importer/",
    "crates/resources/monitor/",
    "crates/testing/",
    "examples/",
    "xtask/",
];

/// The beginnings of string literals that can only be the name of a type.
const NAMES: [&str; 9] = [
    "\"ocf:",
    "\"systemd:",
    "\"file-share\"",
    "\"health-check\"",
    "\"ip-address\"",
    "\"load-balancer-probe\"",
    "\"network-name\"",
    "\"physical-disk\"",
    "\"web-site\"",
];

const COMPARISONS: [&str; 6] = ["==", "!=", "=>", "matches!(", "starts_with(", "strip_prefix("];

fn compares_type_name(line: &str) -> bool {
    let line = line.trim();
    let is_comparison = COMPARISONS.iter().any(|comparison| line.contains(comparison));
    let left_side = line.split("=>").next().unwrap_or(line);
    let has_name = NAMES.iter().any(|name| left_side.contains(name));
    let inspects_type =
        [".kind.as_str() ==", ".kind.as_str() !=", ".kind.as_str() {"].iter().any(|it| line.contains(it));
    !line.starts_with("//") && (is_comparison && has_name || inspects_type)
}

#[test]
fn type_names_are_compared_only_in_the_catalogue() {
    let mut found = String::new();
    for path in
        product_files().filter(|path| !ALLOWED.iter().any(|dir| path.to_string_lossy().starts_with(dir)))
    {
        for (number, line) in (1..).zip(product(&read(&path))).filter(|(_, line)| compares_type_name(line)) {
            found += &format!("{}:{number}: use `TypeName::facts`: {line}\n", path.display());
        }
    }
    assert!(found.is_empty(), "{found}");
}

#[test]
fn comparisons_are_told_from_mentions() {
    assert!(compares_type_name("spec.kind.as_str() == \"process\""));
    assert!(compares_type_name("\"ip-address\" | \"dummy\" => true,"));
    assert!(compares_type_name("kind.starts_with(\"ocf:\")"));
    assert!(!compares_type_name("[unit] => format!(\"systemd:{unit}\"),"));
}

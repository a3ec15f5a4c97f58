//! Code queries the facts in `model::catalogue`, and never compares the name of a resource type.

use std::path::Path;

use crate::common::read;
use crate::tidy::{has_word, product, product_files};

/// The code that may know types by name.
const ALLOWED: [&str; 7] = [
    "crates/core/model/src/catalogue",
    "crates/core/model/src/names.rs",
    "crates/program/importer/",
    "crates/resources/monitor/",
    "crates/testing/",
    "examples/",
    "xtask/",
];

/// The text that precedes an operand of a comparison.
const BEFORE_OPERAND: [&str; 8] =
    ["==", "!=", "contains(", "ends_with(", "eq(", "starts_with(", "strip_prefix(", "strip_suffix("];

/// The text that follows an operand of a comparison, or a pattern.
const AFTER_OPERAND: [&str; 6] = ["==", "!=", "=>", "| ", "if ", "].contains("];

/// The text that, after `.kind.as_str()`, inspects the name of any type.
const INSPECTIONS: [&str; 6] = [" ==", " !=", " {", ".contains(", ".ends_with(", ".starts_with("];

/// The literals and constants that name built-in types or agents, and the beginnings of the literals for other types.
fn type_names() -> Vec<String> {
    let entries = read(Path::new("crates/core/model/src/catalogue/built_in.rs"));
    let built_in = entries.lines().filter_map(|line| {
        let name = line.trim().strip_prefix("name: ").or_else(|| Some(line.split_once(": &str = ")?.1))?;
        Some(name.trim_end_matches([',', ';']))
    });
    built_in.chain(["DRBD_AGENT", "\"ocf:", "\"systemd:"]).map(str::to_owned).collect()
}

fn is_compared(line: &str, name: &str) -> bool {
    line.match_indices(name).any(|(at, _)| {
        let (before, mut after) = (&line[..at], &line[at + name.len()..]);
        if name.ends_with(':') {
            after = after.split_once('"').map_or("", |(_, rest)| rest);
        }
        let before = before.trim_end_matches("catalogue::").trim_end_matches("model::");
        let before = before.trim_end_matches("Some(").trim_end_matches([' ', '&']);
        let after = after.strip_prefix(')').filter(|_| line[..at].ends_with("Some(")).unwrap_or(after);
        before.contains("matches!(")
            || BEFORE_OPERAND.iter().any(|text| before.ends_with(text))
            || AFTER_OPERAND.iter().any(|text| after.trim_start().starts_with(text))
    })
}

fn compares_type_name(line: &str, names: &[String]) -> bool {
    let mut uses = line.split(".kind.as_str()").skip(1);
    let inspects_type = uses.any(|rest| INSPECTIONS.iter().any(|text| rest.starts_with(text)));
    let compares = |name: &String| line.contains(name) && has_word(line, name) && is_compared(line, name);
    !line.trim_start().starts_with("//") && (inspects_type || names.iter().any(compares))
}

#[test]
fn type_names_are_compared_only_in_the_catalogue() {
    let (names, mut found) = (type_names(), String::new());
    for path in
        product_files().filter(|path| !ALLOWED.iter().any(|dir| path.to_string_lossy().starts_with(dir)))
    {
        for (number, line) in (1..).zip(product(&read(&path))) {
            if compares_type_name(line, &names) {
                found += &format!("{}:{number}: use `TypeName::facts`: {line}\n", path.display());
            }
        }
    }
    assert!(found.is_empty(), "{found}");
}

#[test]
fn comparisons_are_told_from_mentions() {
    let names = type_names();
    for line in [
        r#"spec.kind.as_str() == other"#,
        r#"spec.kind.as_str().ends_with(":drbd")"#,
        r#"kind == "process""#,
        r#""container" != kind"#,
        r#"kind == Some("dummy")"#,
        r#"kind == catalogue::POSTGRESQL"#,
        r#"kind == model::catalogue::DRBD_AGENT"#,
        r#"matches!(kind, "postgresql")"#,
        r#"["other", "process"].contains(&kind)"#,
        r#""ip-address" | "other" => true,"#,
        r#"Some("ocf:heartbeat:redis") => true,"#,
        r#"kind.starts_with("ocf:")"#,
    ] {
        assert!(compares_type_name(line, &names), "{line}");
    }
    for line in [
        r#"[unit] => format!("systemd:{unit}"),"#,
        r#"Self::Process => "process","#,
        r#"fields.get("process") == other"#,
        r#"// kind == "process""#,
    ] {
        assert!(!compares_type_name(line, &names), "{line}");
    }
}

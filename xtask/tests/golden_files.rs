//! Every stored or sent type has a golden file.
//!
//! A type of the product counts as stored or sent if it implements both `Serialize` and `Deserialize`. One that
//! implements only one of them is program output or user input, which no other version reads back.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use crate::common::read;
use crate::tidy::{has_word, product, product_files};

/// `model` has its own check for this directory: `every_stored_type_has_golden_file`.
const MODEL_STORED: &str = "crates/core/model/src/stored";

/// The name that follows `keyword` in a line; `None` if the keyword is absent or a macro variable follows.
fn name_after(line: &str, keyword: &str) -> Option<String> {
    let (_, rest) = line.split_once(keyword)?;
    let name: String = rest.chars().take_while(|char| char.is_alphanumeric() || *char == '_').collect();
    (!name.is_empty()).then_some(name)
}

/// The types in a source file that implement both traits, by derivation or by hand.
fn serialized_types(text: &str) -> BTreeSet<String> {
    let (mut written, mut read) = (BTreeSet::<String>::new(), BTreeSet::<String>::new());
    let mut attributes = String::new();
    for line in product(text).map(str::trim).filter(|line| !line.starts_with("//")) {
        if line.starts_with("impl") {
            written.extend(name_after(line, "Serialize for "));
            read.extend(name_after(line, "Deserialize<'de> for "));
        } else if line.starts_with("#[derive(") || !attributes.is_empty() {
            attributes += line;
        }
        if !line.starts_with('#') && (has_word(line, "struct") || has_word(line, "enum")) {
            let name = name_after(line, "struct ").or_else(|| name_after(line, "enum "));
            written.extend(name.clone().filter(|_| has_word(&attributes, "Serialize")));
            read.extend(name.filter(|_| has_word(&attributes, "Deserialize")));
            attributes.clear();
        }
    }
    &written & &read
}

/// The name of a type in the OpenAPI document, which `#[schema(as = NAME)]` may override.
fn schema_name(text: &str, name: &str) -> String {
    let defines =
        |item: &&str| ["struct", "enum"].iter().any(|kind| has_word(item, &format!("pub {kind} {name}")));
    let item = text.split("#[derive(").find(defines).unwrap_or_default();
    let attributes = item.split("\npub ").next().unwrap_or_default();
    name_after(attributes, "#[schema(as = ").unwrap_or_else(|| name.to_owned())
}

/// The types that the invocations of `golden::formats!` in a file list.
fn listed_types(text: &str) -> BTreeSet<String> {
    let invocations = text.split("golden::formats!(").skip(1);
    let lists = invocations.filter_map(|rest| Some(rest.split_once(");")?.0.split_once(':')?.1));
    lists.flat_map(|list| list.split(',')).filter_map(|listed| name_after(listed.trim(), "")).collect()
}

#[test]
fn every_stored_or_sent_type_has_a_golden_file() {
    let openapi: Value =
        serde_json::from_str(&read(Path::new("crates/core/api/openapi.json"))).expect("the document is JSON");
    let in_model_tests = listed_types(&read(Path::new("crates/core/model/tests/formats/mod.rs")));
    let (mut missing, mut count) = (String::new(), 0);
    for path in product_files() {
        if !path.starts_with("crates") || path.starts_with("crates/testing") || path.starts_with(MODEL_STORED)
        {
            continue;
        }
        let text = read(&path);
        for name in &serialized_types(&text) - &listed_types(&text) {
            // The OpenAPI document is the golden file of the types for which it has a schema.
            let is_covered = path.starts_with("crates/core/api")
                && openapi["components"]["schemas"][schema_name(&text, &name)].is_object()
                || path.starts_with("crates/core/model") && in_model_tests.contains(&name);
            if !is_covered {
                missing += &format!("{}: {name}\n", path.display());
            }
        }
        count += listed_types(&text).len();
    }
    assert!(missing.is_empty(), "list these types in `golden::formats!` in their files:\n{missing}");
    assert!(count > 100, "only {count} types were found");
}

#[test]
fn types_and_lists_are_parsed() {
    let text = "#[derive(Debug, Serialize, Deserialize)]\n#[serde(default)]\npub(crate) struct Both<T> {\n}\n\
        #[derive(\n    serde::Serialize,\n    serde::Deserialize,\n)]\nenum Wrapped {}\n\
        #[derive(Serialize)]\nstruct Output;\nstruct Plain;\n\
        #[derive(Deserialize)]\nstruct Manual(u8);\nimpl Serialize for Manual {\n}\n\
        golden::formats!(\n    \"file\": Both<u8>,\n    Manual,\n);\n";
    assert_eq!(serialized_types(text), ["Both", "Manual", "Wrapped"].map(str::to_owned).into());
    assert_eq!(listed_types(text), ["Both", "Manual"].map(str::to_owned).into());
}

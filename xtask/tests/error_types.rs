//! Errors that cross a crate boundary are types, not strings.
//!
//! The lint `unreachable_pub` ensures that only exported items are `pub`, so the source text shows the boundary.

use crate::common::read;
use crate::tidy::{function_name, has_word, product, product_files};

/// The code that is not checked.
const EXEMPT: [&str; 4] = [
    // Test tools only print their errors.
    "crates/program/daemon/src/fuzzing.rs",
    "crates/resources/lab/",
    "crates/testing/",
    "xtask/",
];

/// Splits text at the bracket that closes one that was opened before the text.
fn split_at_closing(text: &str, open: char, close: char) -> (&str, &str) {
    let mut depth = 1;
    let is_closing = |char: char| {
        depth += i32::from(char == open) - i32::from(char == close);
        depth == 0
    };
    text.split_once(is_closing).unwrap_or((text, ""))
}

/// Whether a type contains a `Result` whose error is a string, at any depth.
fn has_string_error(type_text: &str) -> bool {
    let text = type_text.replace(' ', "").replace("->", "");
    text.match_indices("Result<").any(|(at, opening)| {
        let (arguments, _) = split_at_closing(&text[at + opening.len()..], '<', '>');
        [",String", ",&str", ",&'staticstr"]
            .iter()
            .any(|error| arguments.trim_end_matches(',').ends_with(error))
    })
}

/// The public functions and the methods of public traits that return a string as their error, and the public types
/// whose conversions do.
fn items_with_string_errors(text: &str) -> Vec<String> {
    let lines: Vec<_> = product(text).collect();
    let (mut found, mut item) = (Vec::new(), "");
    for (start, line) in lines.iter().enumerate() {
        if line.starts_with(char::is_alphabetic) && *line != "where" {
            item = line;
        }
        if ["type Err = String;", "type Error = String;"].contains(&line.trim()) {
            let name = item.rsplit(" for ").next().and_then(|rest| rest.split([' ', '<']).next());
            let is_public = |name: &&str| {
                ["struct", "enum"].iter().any(|kind| has_word(text, &format!("pub {kind} {name}")))
            };
            found.extend(name.filter(is_public).map(str::to_owned));
        }
        let is_public = line.trim_start().starts_with("pub ") || item.starts_with("pub trait ");
        let Some(name) = function_name(line).filter(|_| is_public) else { continue };
        let length = lines[start..].iter().position(|line| line.ends_with(['{', '}', ';'])).unwrap_or(0);
        let signature = lines[start..=start + length].concat();
        let (_, parameters) = signature.split_once('(').unwrap_or_default();
        if has_string_error(split_at_closing(parameters, '(', ')').1) {
            found.push(name);
        }
    }
    found
}

#[test]
fn public_functions_return_error_types() {
    let mut found = String::new();
    for path in product_files().filter(|path| !EXEMPT.iter().any(|dir| path.starts_with(dir))) {
        for name in items_with_string_errors(&read(&path)) {
            found += &format!("{}: `{name}` needs an error type\n", path.display());
        }
    }
    assert!(found.is_empty(), "{found}");
}

#[test]
fn only_exported_string_errors_are_found() {
    let text = "pub fn plain() -> Result<(), String> {\n}\n\
        pub async fn nested(\n    a: (u8, u8),\n) -> Result<Result<Vec<u8>, String>, Lost> {\n}\n\
        pub trait Host {\n    fn method(&self) -> Future<Result<u8, &'static str>>;\n}\n\
        pub(crate) fn internal() -> Result<(), String> {\n}\n\
        pub fn argument(result: Result<(), String>) {}\n\
        pub fn value() -> Result<BTreeMap<u8, String>, Lost> {\n}\n\
        pub struct Public;\nimpl FromStr for Public {\n    type Err = String;\n}\n\
        struct Private;\nimpl FromStr for Private {\n    type Err = String;\n}\n";
    assert_eq!(items_with_string_errors(text), ["plain", "nested", "method", "Public"]);
}

//! Unknown is not empty: a file that cannot be read must not be mistaken for a missing one.
//!
//! This finds the file system calls whose error is discarded in the same expression, and the methods of `Path` that
//! return `false` after any error. Use the crate `optional-fs` instead. Where no decision about safety and no deletion
//! depends on the result, add the function to `discarded_errors.txt`, under the reason that applies.

use std::collections::BTreeSet;
use std::path::Path;

use crate::common::read;
use crate::tidy::{function_name, product, product_files};

const EXCEPTIONS_FILE: &str = "xtask/tests/discarded_errors.txt";

/// The crates that stop resources, decide whether a node may be replaced, or delete files.
const CHECKED: [&str; 16] = [
    "cli",
    "component-manager",
    "daemon",
    "inventory",
    "lease-gate",
    "monitor",
    "monitor-supervisor",
    "netlink",
    "node-data",
    "node-runtime",
    "package-guard",
    "packages",
    "process",
    "reservations",
    "store",
    "witness",
];

/// The beginnings of the calls that read from a file system.
const CALLS: [&str; 13] = [
    "fs::read",
    "fs::metadata(",
    "fs::symlink_metadata(",
    "fs::canonicalize(",
    "fs::stat",
    "optional_fs::",
    "kernel::",
    "File::open(",
    ".metadata(",
    ".symlink_metadata(",
    ".canonicalize(",
    ".read_dir(",
    ".try_exists(",
];

/// The methods that pass an error on to the next one.
const ADAPTERS: [&str; 5] = [".await", ".map(", ".and_then(", ".as_ref(", ".as_deref("];

/// The methods that discard it.
const DISCARDS: [&str; 8] =
    [".ok(", ".unwrap_or", ".is_ok", ".is_err(", ".map_or(", ".into_iter(", ".flatten(", "?.flatten("];

/// The methods that return `false` after any error, if they are called on a path.
const PATH_TESTS: [&str; 4] = ["exists", "is_file", "is_dir", "is_symlink"];

/// The last words of the names of values that have such methods too, but are not paths.
const NOT_PATHS: [&str; 5] = ["metadata", "meta", "kind", "file_type()", "file_type()?"];

/// The text after the call or `.await` that `text` begins with.
fn skip_call(text: &str) -> &str {
    if let Some(rest) = text.strip_prefix(".await") {
        return rest;
    }
    let mut depth = 0;
    let is_closing = |char: char| {
        depth += i32::from(char == '(') - i32::from(char == ')');
        char == ')' && depth == 0
    };
    text.split_once(is_closing).map_or("", |(_, rest)| rest)
}

/// Whether the error of the call at `at` is discarded. The code has no white space.
fn is_discarded(code: &str, at: usize) -> bool {
    let mut rest = skip_call(&code[at..]);
    while ADAPTERS.iter().any(|adapter| rest.starts_with(adapter)) {
        rest = skip_call(rest);
    }
    let before = code[..at].rsplit([';', '{', '}']).next().unwrap_or_default();
    let is_pattern = before.rsplit_once("letOk(").is_some_and(|(_, bound)| bound.matches('=').count() == 1);
    DISCARDS.iter().any(|method| rest.starts_with(method)) || (is_pattern && !rest.starts_with('?'))
}

fn discards_error(code: &str) -> bool {
    let has_path_test = |name: &&str| {
        let is_on_path = |(at, _): (usize, &str)| !NOT_PATHS.iter().any(|word| code[..at].ends_with(word));
        code.contains(&format!("Path::{name}")) || code.match_indices(&format!(".{name}()")).any(is_on_path)
    };
    let mut calls = CALLS.iter().flat_map(|call| code.match_indices(call));
    calls.any(|(at, _)| is_discarded(code, at)) || PATH_TESTS.iter().any(has_path_test)
}

/// The names of the functions that discard an error.
fn find_functions(text: &str) -> Vec<String> {
    let mut functions: Vec<(String, String)> = Vec::new();
    for line in product(text).filter(|line| !line.trim_start().starts_with("//")) {
        functions.extend(
            function_name(&line.replace("pub(in crate::types)", "pub")).map(|name| (name, String::new())),
        );
        if let Some((_, code)) = functions.last_mut() {
            code.extend(line.split_whitespace());
        }
    }
    functions.into_iter().filter(|(_, code)| discards_error(code)).map(|(name, _)| name).collect()
}

#[test]
fn file_system_errors_are_discarded_only_for_a_listed_reason() {
    let mut found = BTreeSet::new();
    for path in product_files() {
        let file: std::path::PathBuf = path.iter().skip(2).collect();
        if !CHECKED.iter().any(|name| file.starts_with(name)) {
            continue;
        }
        found.extend(find_functions(&read(&path)).iter().map(|name| format!("{} {name}", file.display())));
    }
    let exceptions = read(Path::new(EXCEPTIONS_FILE));
    let rows =
        exceptions.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' '));
    let listed: BTreeSet<String> =
        rows.flat_map(|(file, names)| names.split(' ').map(move |name| format!("{file} {name}"))).collect();
    let unlisted =
        found.difference(&listed).map(|place| format!("{place}: use `optional_fs`, and handle its error\n"));
    let stale = listed.difference(&found).map(|place| format!("{place}: remove it from the exceptions\n"));
    let problems: String = unlisted.chain(stale).collect();
    assert!(problems.is_empty(), "{problems}The exceptions are in {EXCEPTIONS_FILE}.");
}

#[test]
fn only_discarding_forms_are_found() {
    let is_found = |body: &str| !find_functions(&format!("fn example() {{\n{body}\n}}\n")).is_empty();
    for body in [
        "fs::read_to_string(dir.join(\"a\"))\n.unwrap_or_default()",
        "tokio::fs::read(path).await.map(parse).ok()?",
        "fs::read_dir(dir).into_iter().flatten().flatten()",
        "fs::read_dir(dir)?.flatten()",
        "let Ok(file) = File::open(path) else { return false };",
        "optional_fs::read_text(path).unwrap_or_default()",
        "dir.join(\"a\").exists()",
        "paths.any(Path::is_dir)",
    ] {
        assert!(is_found(body), "{body}");
    }
    for body in [
        "optional_fs::read_text(path)?.unwrap_or_default()",
        "fs::read(path).map_err(failed)?",
        "let Ok(number) = fs::read_to_string(path)?.parse() else { return };",
        "metadata.is_dir() && path.try_exists()?",
        "// path.exists()",
    ] {
        assert!(!is_found(body), "{body}");
    }
}

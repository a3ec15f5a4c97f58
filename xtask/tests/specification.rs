//! Every promise in SPECIFICATION.md names existing tests, or states that it is not tested. The top of that page explains
//! the notation.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::common::{read, root, written_files};
use crate::tidy::function_name;

/// The ends of the first lines of the macro calls that have one test or case on each of their following lines.
const TEST_LIST_MACROS: [&str; 4] = ["broken! {", "cases! {", "scenarios! {", "targets! {"];

/// Parts of a file's path that the name of a test omits.
const OMITTED_PATH_PARTS: [&str; 4] = ["src", "tests", "lib", "mod"];

/// The files that define each test, by the full name of the test.
type TestIndex = BTreeMap<String, Vec<PathBuf>>;

/// The path of a file as it appears in the names of its tests, such as `lease::holder`.
fn module_name(file: &Path) -> String {
    let path = file.with_extension("").to_string_lossy().replace('-', "_");
    let skipped = if path.starts_with("crates/") { 2 } else { 0 };
    let parts = path.split('/').skip(skipped).filter(|part| !OMITTED_PATH_PARTS.contains(part));
    let parts: Vec<&str> = parts.collect();
    parts.join("::").replace("steadfast::e2e", "e2e")
}

/// The names of the tests in a source file, in text as rustfmt leaves it.
fn test_functions(text: &str) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    let mut follows_attribute = false;
    let mut in_list = false;
    for line in text.lines().map(str::trim) {
        if in_list {
            in_list = !matches!(line, "}" | "});");
            names.push(line.chars().take_while(|char| char.is_alphanumeric() || *char == '_').collect());
        } else if TEST_LIST_MACROS.iter().any(|start| line.ends_with(start)) {
            in_list = true;
        } else if line.starts_with("crate::golden::formats!(") {
            names.push("formats_match_golden_file".to_owned());
        } else if line == "#[test]" || line == "#[tokio::test]" || line.starts_with("#[tokio::test(") {
            follows_attribute = true;
        } else if let Some(name) = function_name(line) {
            if follows_attribute {
                names.push(name);
            }
            follows_attribute = false;
        }
    }
    names.retain(|name| !name.is_empty());
    names
}

fn index_tests() -> TestIndex {
    let mut index = TestIndex::new();
    for file in written_files().into_iter().filter(|path| path.extension().is_some_and(|ext| ext == "rs")) {
        let module = module_name(&file);
        for function in test_functions(&read(&file)) {
            index.entry(format!("{module}::{function}")).or_default().push(file.clone());
        }
    }
    index
}

/// Whether the words after `cargo xtask` are a task without arguments, or `bench` with the name of a benchmark.
fn is_xtask_command(words: &str) -> bool {
    let Some(benchmark) = words.strip_prefix("bench ") else {
        let tasks = read(Path::new("xtask/src/main.rs"));
        return tasks.contains(&format!("(\"{words}\", "));
    };
    let arguments = read(Path::new("crates/testing/bench/src/args.rs"));
    let variant = format!("{},", benchmark.replace('-', ""));
    let variants = arguments.lines().skip_while(|line| !line.contains("enum FigureGroup"));
    variants.take_while(|line| *line != "}").any(|line| line.trim().to_lowercase() == variant)
}

/// The errors in one cell of the column "Test".
fn cell_errors(cell: &str, index: &TestIndex) -> Vec<String> {
    let mut errors = Vec::new();
    if !cell.contains('`') && !cell.starts_with("not tested") {
        errors.push(format!("\"{cell}\" neither names a test nor begins with \"not tested\""));
    }
    // The file of the previous test, to which a case or a function without a path refers.
    let mut file = PathBuf::new();
    for name in cell.split('`').skip(1).step_by(2) {
        if let Some(words) = name.strip_prefix("cargo xtask ") {
            if !is_xtask_command(words) {
                errors.push(format!("`{name}` is not a task or a benchmark"));
            }
        } else if name.contains('.') {
            let is_case = root().join(file.with_extension("")).join(name).is_file();
            if !is_case || file.as_os_str().is_empty() {
                errors.push(format!("`{name}` is not a case of the test before it"));
            }
        } else {
            let has_path = name.contains("::");
            let full_name =
                if has_path { name.to_owned() } else { format!("{}::{name}", module_name(&file)) };
            match index.get(&full_name).map(Vec::as_slice) {
                Some([found]) => file.clone_from(found),
                Some(files) => errors.push(format!("`{full_name}` is ambiguous: {files:?}")),
                None => errors.push(format!("`{full_name}` is not a test")),
            }
        }
    }
    errors
}

/// The last cell of a table row, or `None` for any other line and for a table's header.
fn test_cell(line: &str) -> Option<&str> {
    let row = line.trim_end().strip_prefix('|')?;
    let cell = row.strip_suffix('|').unwrap_or(row).rsplit('|').next()?.trim();
    if cell == "Test" || cell == "---" { None } else { Some(cell) }
}

#[test]
fn specification_names_existing_tests() {
    let index = index_tests();
    let specification = read(Path::new("SPECIFICATION.md"));
    let mut promises = 0;
    let mut found = Vec::new();
    for (number, line) in (1..).zip(specification.lines()).skip_while(|(_, line)| !line.starts_with("## ")) {
        let Some(cell) = test_cell(line) else { continue };
        promises += 1;
        for error in cell_errors(cell, &index) {
            found.push(format!("SPECIFICATION.md:{number}: {error}"));
        }
    }
    assert!(promises > 0, "SPECIFICATION.md has no table of promises");
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn near_misses_are_refused() {
    let index = index_tests();
    for cell in [
        "`xtask::specification::near_misses_are_refused`, `specification_names_existing_tests`",
        "`planner::cases::every_case_produces_expected_plan` (`drain.txt`)",
        "measured, not tested: `cargo xtask bench many-groups`",
        "`cargo xtask kernels`",
        "not tested",
    ] {
        let errors = cell_errors(cell, &index);
        assert!(errors.is_empty(), "{cell}: {errors:?}");
    }
    for (cell, mistake) in [
        ("`xtask::specification`", "a module"),
        ("`xtask::specification::cell_errors`", "a function that is not a test"),
        ("`xtask::specification::near_misses`", "a prefix"),
        ("`xtask::specification::near_misses_*`", "a wildcard"),
        ("`xtask::links::near_misses_are_refused`", "another file"),
        ("`near_misses_are_refused`", "no file"),
        ("`xtask::specification::near_misses_are_refused` (`drain.txt`)", "a case of another test"),
        ("`README.md`", "a case without a test"),
        ("`cargo xtask bench many`", "an unknown benchmark"),
        ("`cargo xtask kernel`", "an unknown task"),
        ("as for S1", "no name"),
    ] {
        assert_eq!(cell_errors(cell, &index).len(), 1, "{mistake} must be refused: {cell}");
    }
}

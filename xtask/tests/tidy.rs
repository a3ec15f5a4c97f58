//! Rules that no compiler checks: sizes, file headers, leftovers. The lists of exceptions are ratchets: an entry that is
//! no longer needed fails the test too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::common::{list, metadata, read, root, sources, text, written_files};

/// A longer file has more than one purpose.
const FILE_LINES_MAX: usize = 600;

/// A longer function does not fit a screen.
const FUNCTION_LINES_MAX: usize = 50;

/// Files that may be longer, each with the reason.
const LONG_FILES: [(&str, &str); 0] = [];

/// No function may be longer than this, whatever [`LONG_FUNCTIONS`] says.
const LONG_FUNCTION_LINES_MAX: usize = 100;

/// Functions that are still longer than [`FUNCTION_LINES_MAX`]: the name of the file without its directory, and the
/// function. Entries are only removed.
const LONG_FUNCTIONS: [(&str, &str); 5] = [
    ("links.rs", "call_endpoint"),
    ("machine.rs", "apply_to_cluster"),
    ("effects.rs", "apply_effect"),
    ("group_steps.rs", "add_start_steps"),
    ("group_steps.rs", "add_stop_steps"),
];

/// A type whose methods are spread over more files has state that should be divided.
const FILES_PER_TYPE_MAX: usize = 8;

/// Types that still exceed [`FILES_PER_TYPE_MAX`]: the crate, the type and its number of files, which may only fall.
const WIDE_TYPES: [(&str, &str, usize); 5] = [
    ("chaos", "Run", 11),
    ("importer", "Translation", 19),
    ("lab", "Host", 10),
    ("model", "ResourceSpec", 13),
    ("node-runtime", "LocalMember", 9),
];

/// Markers of unfinished work. Assembled at run time, so that this file does not contain them.
fn leftovers() -> [String; 5] {
    ["/wo rk/", "TO DO", "FIX ME", "XX X", "db g!"].map(|word| word.replace(' ', ""))
}

/// The lines of a source file before its inline module of unit tests.
pub(crate) fn product(text: &str) -> impl Iterator<Item = &str> {
    let lines: Vec<_> = text.lines().collect();
    let starts_tests = |pair: &[&str]| pair[0] == "#[cfg(test)]" && pair[1].ends_with("mod tests {");
    let end = lines.windows(2).position(starts_tests).unwrap_or(lines.len());
    lines.into_iter().take(end)
}

/// Whether the file contains only tests.
fn is_test_file(path: &Path) -> bool {
    path.iter().any(|part| part == "tests" || part == "tests.rs")
}

pub(crate) fn product_files() -> impl Iterator<Item = PathBuf> {
    sources().into_iter().filter(|path| !is_test_file(path))
}

#[test]
fn files_stay_within_the_line_limit() {
    let allowed: BTreeSet<_> = LONG_FILES.iter().map(|(file, _)| (*file).to_owned()).collect();
    let lines = |path: &PathBuf| product(&read(path)).count();
    let long: Vec<_> = product_files().map(|path| (lines(&path), path)).collect();
    let long = long.iter().filter(|(lines, _)| *lines > FILE_LINES_MAX);
    let long: BTreeSet<_> = long.map(|(_, path)| path.to_string_lossy().into_owned()).collect();
    assert_eq!(long, allowed, "left: longer than {FILE_LINES_MAX} lines, right: LONG_FILES");
}

#[test]
fn functions_stay_within_the_line_limit() {
    let mut long = BTreeSet::new();
    for path in product_files() {
        let text = read(&path);
        let lines: Vec<_> = product(&text).collect();
        let file = path.file_name().expect("a file has a name").to_string_lossy();
        for (name, length) in functions(&lines) {
            assert!(length <= LONG_FUNCTION_LINES_MAX, "{}: {name} has {length} lines", path.display());
            if length > FUNCTION_LINES_MAX {
                long.insert((file.clone().into_owned(), name));
            }
        }
    }
    let allowed = LONG_FUNCTIONS.iter().map(|(file, name)| ((*file).to_owned(), (*name).to_owned()));
    let allowed: BTreeSet<_> = allowed.collect();
    assert_eq!(long, allowed, "left: longer than {FUNCTION_LINES_MAX} lines, right: LONG_FUNCTIONS");
}

#[test]
fn methods_of_a_type_stay_within_the_file_limit() {
    let mut counts: BTreeMap<(String, String), usize> = BTreeMap::new();
    for path in product_files() {
        let package = path.iter().take_while(|part| *part != "src").last().expect("a source is in a package");
        let text = read(&path);
        for name in product(&text).filter_map(implemented_type).collect::<BTreeSet<_>>() {
            *counts.entry((package.to_string_lossy().into_owned(), name.to_owned())).or_default() += 1;
        }
    }
    let wide = counts.iter().filter(|(_, count)| **count > FILES_PER_TYPE_MAX);
    let wide: Vec<_> =
        wide.map(|((package, name), count)| (package.as_str(), name.as_str(), *count)).collect();
    assert_eq!(
        wide, WIDE_TYPES,
        "left: implemented in more than {FILES_PER_TYPE_MAX} files, right: WIDE_TYPES"
    );
}

/// The type whose inherent methods begin at this line.
fn implemented_type(line: &str) -> Option<&str> {
    let header = line.strip_prefix("impl").filter(|header| !header.contains(" for "))?;
    let path = match header.strip_prefix(' ') {
        Some(path) => path,
        None => header.strip_prefix('<')?.split_once("> ")?.1,
    };
    path.split(['<', ' ']).next()?.rsplit("::").next()
}

#[test]
fn inherent_implementations_are_recognized() {
    for line in
        ["impl Runner {", "impl super::Runner {", "impl Runner<'_> {", "impl<'r, T: Send> Runner<'r, T> {"]
    {
        assert_eq!(implemented_type(line), Some("Runner"), "{line}");
    }
    assert_eq!(implemented_type("impl Default for Runner {"), None);
}

/// Name and length of each function, in text as rustfmt leaves it: a function ends at the first
/// closing brace of its own indentation.
fn functions(lines: &[&str]) -> Vec<(String, usize)> {
    let mut found = Vec::new();
    for (start, line) in lines.iter().enumerate() {
        let Some(name) = function_name(line) else { continue };
        let indent = &line[..line.len() - line.trim_start().len()];
        let end = format!("{indent}}}");
        let body = &lines[start..];
        let opens = body.iter().position(|line| line.ends_with(['{', '}', ';']));
        let has_body = opens.is_some_and(|at| body[at].ends_with('{'));
        let length = body.iter().position(|line| **line == end).filter(|_| has_body);
        found.push((name, length.map_or(1, |length| length + 1)));
    }
    found
}

pub(crate) fn function_name(line: &str) -> Option<String> {
    let mut words = line.trim_start().split(' ');
    let modifiers = ["pub", "pub(crate)", "pub(super)", "async", "const", "unsafe", "extern", "\"C\""];
    let word = words.find(|word| !modifiers.contains(word))?;
    let name = words.next().filter(|_| word == "fn")?;
    Some(name.chars().take_while(|char| char.is_alphanumeric() || *char == '_').collect())
}

#[test]
fn every_source_file_has_a_header() {
    let missing: Vec<_> = sources().into_iter().filter(|path| !read(path).starts_with("//! ")).collect();
    assert!(missing.is_empty(), "files without a `//!` header: {missing:?}");
}

/// Examples in comments would need a build and a run of their own for each crate.
#[test]
fn comments_contain_no_doctests() {
    let mut found = String::new();
    for path in sources() {
        let text = read(&path);
        let fences = (1..)
            .zip(text.lines())
            .filter(|(_, line)| line.trim_start().starts_with("//") && line.contains("```"));
        for (number, line) in fences
            .step_by(2)
            .filter(|(_, line)| !["```text", "```toml"].iter().any(|fence| line.ends_with(fence)))
        {
            found +=
                &format!("{}:{number}: begin it with ```text, and write a test: {line}\n", path.display());
        }
    }
    assert!(found.is_empty(), "{found}");
}

#[test]
fn no_markers_of_unfinished_work() {
    let mut found = String::new();
    for path in written_files() {
        for (number, line) in (1..).zip(read(&path).lines()) {
            for word in leftovers().iter().filter(|word| has_word(line, word)) {
                found += &format!("{}:{number} has {word}: {line}\n", path.display());
            }
        }
    }
    assert!(found.is_empty(), "{found}");
}

/// Whether the word occurs on its own, not as part of a longer word.
pub(crate) fn has_word(line: &str, word: &str) -> bool {
    let in_word = |char: Option<char>| char.is_some_and(char::is_alphanumeric);
    line.match_indices(word).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        let after = line[at + word.len()..].chars().next();
        let joined = word.starts_with(char::is_alphanumeric) && in_word(before)
            || word.ends_with(char::is_alphanumeric) && in_word(after);
        !joined
    })
}

#[test]
fn function_length_includes_signature_and_closing_brace() {
    let text = "fn one() {}\n\npub(crate) async fn five<T>(\n    t: T,\n) {\n    t;\n}\n\n\
        trait T {\n    fn none(&self);\n    fn three() {\n        ();\n    }\n}\n";
    let lines: Vec<_> = text.lines().collect();
    let expected = [("one", 1), ("five", 5), ("none", 1), ("three", 3)];
    assert_eq!(functions(&lines), expected.map(|(name, length)| (name.to_owned(), length)));
}

#[test]
fn words_match_only_at_word_boundaries() {
    assert!(has_word("mktemp x.YY", "YY"));
    assert!(!has_word("mktemp x.YYY", "YY"));
    assert!(has_word("\"/a/b\"", "/a/"));
}

#[test]
fn product_code_continues_after_a_declared_test_module() {
    let text = "#[cfg(test)]\nmod tests;\nfn product() {}\n#[cfg(test)]\nmod tests {\n}\n";
    assert_eq!(product(text).last(), Some("fn product() {}"));
}

/// A test runner hides what a passing test prints, so such a line would be a silent skip.
#[test]
fn tests_skip_only_through_the_lab() {
    let marker = ["SKIP", "PED"].concat();
    let allowed = ["crates/resources/lab/src/", "crates/testing/bench/", "crates/program/steadfast/src/demo"];
    let files = written_files().into_iter().filter(|path| path.extension().is_some_and(|ext| ext == "rs"));
    let offenders: Vec<_> = files
        .filter(|path| !allowed.iter().any(|prefix| path.to_string_lossy().starts_with(prefix)))
        .filter(|path| read(path).lines().any(|line| has_word(line, &marker) && !line.contains("_LOG")))
        .collect();
    assert!(offenders.is_empty(), "use `lab::skip` in {offenders:?}");
}

fn has_tests(source: &str) -> bool {
    let attributes = ["#[test]", "#[tokio::test", "#[cfg(test)]"];
    source.lines().any(|line| attributes.iter().any(|attribute| line.trim_start().starts_with(attribute)))
}

/// Cargo does not run the tests of a library or a program that has `test = false`.
#[test]
fn targets_that_are_not_tested_contain_no_tests() {
    let (metadata, sources) = (metadata(&["--no-deps"]), sources());
    let (mut offenders, mut checked) = (BTreeSet::new(), 0);
    for package in list(&metadata, "packages") {
        let targets = list(package, "targets");
        let is_kind =
            |target: &serde_json::Value, kind: &str| list(target, "kind").iter().any(|own| own == kind);
        let has_library = targets.iter().any(|target| is_kind(target, "lib"));
        for target in targets.iter().filter(|target| target["test"] == false) {
            let file =
                Path::new(text(target, "src_path")).strip_prefix(root()).expect("it is in the workspace");
            let dir = file.parent().expect("a file is in a directory");
            // The other files in `src` are modules of the library, if there is one. A build script has none of them.
            let is_one_file = is_kind(target, "custom-build") || is_kind(target, "bin") && has_library;
            for path in
                sources.iter().filter(|path| if is_one_file { *path == file } else { path.starts_with(dir) })
            {
                checked += 1;
                offenders.extend(has_tests(&read(path)).then_some(path));
            }
        }
    }
    assert!(checked > 0, "no target with `test = false` was recognized");
    assert!(offenders.is_empty(), "remove `test = false`, or move the tests to `tests/`: {offenders:?}");
}

//! Applying the suggestion of a diagnostic must fix that error.
#![allow(clippy::disallowed_methods, reason = "this test reads the cases")]

use declaration::{Diagnostic, Severity, parse};
use std::path::Path;

/// Returns the text with the suggestion applied. If it replaces a quoted string, the suggestion may be either a
/// string or a value of another type, so both the quoted and the unquoted variant are returned.
fn apply_suggestion(text: &str, at: &Diagnostic) -> Vec<String> {
    let suggestion = at.suggestion.as_deref().unwrap_or_default();
    let lines: Vec<&str> = text.split('\n').collect();
    let line: Vec<char> = lines[at.line as usize - 1].chars().collect();
    let from = at.column as usize - 1;
    let to = (from + at.length as usize).min(line.len());
    let quotes: &[&str] = if matches!(line[from], '"' | '\'') { &["\"", ""] } else { &[""] };
    let changed = quotes.iter().map(|quote| {
        let (before, after): (String, String) = (line[..from].iter().collect(), line[to..].iter().collect());
        let line = format!("{before}{quote}{suggestion}{quote}{after}");
        let mut lines = lines.clone();
        lines[at.line as usize - 1] = &line;
        lines.join("\n")
    });
    changed.collect()
}

fn errors(text: &str) -> Vec<Diagnostic> {
    let found = parse(text).err().unwrap_or_default();
    found.into_iter().filter(|diagnostic| diagnostic.severity == Severity::Error).collect()
}

#[test]
fn applied_suggestion_fixes_error() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases");
    let mut applied_count = 0;
    let mut refused = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "toml") {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        for at in errors(&text).iter().filter(|diagnostic| diagnostic.suggestion.is_some()) {
            applied_count += 1;
            // A reference to an undefined group is a separate error.
            let is_same = |diagnostic: &Diagnostic| {
                (diagnostic.line, diagnostic.column) == (at.line, at.column)
                    && !diagnostic.message.contains("there is no such")
            };
            let remaining: Vec<_> = apply_suggestion(&text, at)
                .iter()
                .map(|text| errors(text).into_iter().find(is_same))
                .collect();
            if let Some(Some(repeated)) = remaining.iter().find(|_| remaining.iter().all(Option::is_some)) {
                refused.push(format!(
                    "{}:{}\n{}",
                    path.display(),
                    at.render("before"),
                    repeated.render("after")
                ));
            }
        }
    }
    assert!(applied_count > 60, "{applied_count} suggestions");
    assert!(refused.is_empty(), "{}", refused.join("\n"));
}

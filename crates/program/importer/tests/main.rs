//! Imports of CIBs, of crmsh's syntax and of keepalived.conf.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod bad_input;
mod cib;
mod other_syntaxes;

use importer::{Import, Verdict};

const CIB: &str = include_str!("samples/cib.xml");
const CRM: &str = include_str!("samples/crm.txt");
const KEEPALIVED: &str = include_str!("samples/keepalived.conf");

/// An import whose file `apply` accepts.
fn imported(text: &str) -> Import {
    let import = importer::import(text).unwrap();
    declaration::parse(&import.file).unwrap();
    import
}

/// The group of this name has these lines, and not as comments.
#[track_caller]
fn assert_group(import: &Import, name: &str, lines: &[&str]) {
    let group = import.file.split("\n[[group]]\n").find(|it| it.starts_with(&format!("name = \"{name}\"")));
    for line in lines {
        let line = format!("\n{}\n", line.replace('\'', "\""));
        assert!(
            group.is_some_and(|it| it.contains(&line)),
            "{name} lacks {line}{}{:?}",
            import.file,
            import.findings
        );
    }
}

#[track_caller]
fn assert_finding(import: &Import, line: u32, verdict: Verdict, words: &str) {
    let found =
        import.findings.iter().any(|it| (it.line, it.verdict) == (line, verdict) && it.text.contains(words));
    assert!(found, "{line} {verdict:?} {words}: {:?}", import.findings);
}

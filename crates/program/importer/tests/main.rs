//! Imports of CIBs, of crmsh's syntax and of keepalived.conf.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod bad_input;
mod blocked;
mod cib;
mod every_value;
mod fence_devices;
mod keepalived;
mod keepalived_hosts;
mod limits;
mod losses;
mod other_syntaxes;
mod placement;
mod precedence;
mod promotion;
mod requirements;
mod rule_expressions;
mod same_behaviour;
mod unread_values;

use importer::{Fidelity, Import};

const CIB: &str = include_str!("samples/cib.xml");
const CRM: &str = include_str!("samples/crm.txt");
const KEEPALIVED: &str = include_str!("samples/keepalived.conf");

/// Imports the text, and checks that `apply` would accept the result.
fn imported(text: &str) -> Import {
    let import = importer::import(text).unwrap();
    declaration::parse(&import.file).unwrap();
    import
}

/// Imports crmsh statements for a cluster of the nodes `n1` and `n2`. The statements begin on line 3.
fn two_nodes(statements: &str) -> Import {
    imported(&format!("node 1: n1\nnode 2: n2\n{statements}\n"))
}

/// The findings about a part that are not `Same`.
fn remarks<'i>(import: &'i Import, subject: &str) -> Vec<&'i str> {
    let all = import
        .findings
        .iter()
        .filter(|finding| finding.subject == subject && finding.verdict != Fidelity::Same);
    all.map(|finding| finding.text.as_str()).collect()
}

/// Asserts that the named group contains these lines, and that they are not commented out.
#[track_caller]
fn assert_group(import: &Import, name: &str, lines: &[&str]) {
    let group =
        import.file.split("\n[[group]]\n").find(|section| section.starts_with(&format!("name = \"{name}\"")));
    for line in lines {
        let line = format!("\n{}\n", line.replace('\'', "\""));
        assert!(
            group.is_some_and(|section| section.contains(&line)),
            "{name} lacks {line}{}{:?}",
            import.file,
            import.findings
        );
    }
}

#[track_caller]
fn assert_finding(import: &Import, line: u32, verdict: Fidelity, words: &str) {
    let found = import
        .findings
        .iter()
        .any(|finding| (finding.line, finding.verdict) == (line, verdict) && finding.text.contains(words));
    assert!(found, "{line} {verdict:?} {words}: {:?}", import.findings);
}

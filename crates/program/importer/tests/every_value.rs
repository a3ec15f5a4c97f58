//! The property that no value is lost silently: changing any word of an input changes the output or the report, unless
//! the report already names that setting as not imported.
//!
//! The inputs are generated from the files in `templates`, where `(a|b)` lists values with different meanings, and a
//! line that begins with `?` is optional. Every word is replaced by a meaningless one, and every value by the others.

use importer::{Fidelity, Finding, Import};
use regex_lite::Regex;
use std::ops::Range;
use test_support::Rng;

const SEEDS: u64 = 8;

/// Seed 0 has all lines and tries all changes. The others try one in this many.
const SAMPLING: usize = 8;

const MEANINGLESS_WORD: &str = "zq";

/// The replacement of a range of the input.
type Change = (Range<usize>, String);

/// Returns an input, and the changes to the other alternatives.
fn generate_input(template: &str, seed: u64, rng: &mut Rng) -> (String, Vec<Change>) {
    let slot = Regex::new(r"\(([^()|]+(?:\|[^()|]+)+)\)").unwrap();
    let (mut text, mut changes) = (String::new(), Vec::new());
    for line in template.lines() {
        if line.starts_with('?') && seed > 0 && rng.percent(40) {
            continue;
        }
        let (line, mut end) = (line.trim_start_matches('?'), 0);
        for found in slot.captures_iter(line) {
            let (whole, values) = (found.get(0).unwrap(), found[1].split('|').collect::<Vec<_>>());
            let chosen = if seed == 0 { values[0] } else { *rng.pick(&values) };
            text += &line[end..whole.start()];
            let range = text.len()..text.len() + chosen.len();
            changes.extend(
                values
                    .iter()
                    .filter(|value| **value != chosen)
                    .map(|value| (range.clone(), (*value).to_owned())),
            );
            text += chosen;
            end = whole.end();
        }
        text += &line[end..];
        text.push('\n');
    }
    (text, changes)
}

/// Whether a finding about the statement at `start` says that it is omitted, or names the setting.
fn is_named(text: &str, start: usize, findings: &[Finding]) -> bool {
    let line_start = text[..start].rfind('\n').map_or(0, |at| at + 1);
    let (before, line) = (&text[line_start..start], text[..start].matches('\n').count() + 1);
    // A setting is `KEY=VALUE`, `KEY='VALUE'`, `name='KEY' value='VALUE'`, or a line that begins with its keyword.
    let key = Regex::new(r"([\w-]+)(?:' value)?='?[^ ']*$")
        .unwrap()
        .captures(before)
        .map(|found| found[1].to_owned());
    let key = key.or_else(|| before.split_whitespace().next().map(str::to_owned)).unwrap_or_default();
    let remarks = findings.iter().filter(|finding| finding.verdict != Fidelity::Same);
    // A line can have several properties, each with its own finding.
    let is_list =
        before.starts_with("<nvpair") || before.starts_with("property") || before.contains("_defaults");
    remarks.filter(|finding| finding.line as usize == line).any(|finding| {
        finding.subject == key
            || finding.text.contains(&format!("`{key}`"))
            || finding.verdict == Fidelity::NoEquivalent && !is_list
    })
}

fn is_same_result(first: &Import, second: &Import) -> bool {
    (&first.file, &first.findings) == (&second.file, &second.findings)
}

fn assert_no_value_is_lost(name: &str) {
    let template =
        std::fs::read_to_string(format!("{}/tests/templates/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let (word, mut silent) = (Regex::new(r"[\w#.][\w#./-]*").unwrap(), Vec::new());
    for seed in 0..SEEDS {
        let mut rng = Rng(seed);
        let (text, mut changes) = generate_input(&template, seed, &mut rng);
        // Every child of a resource set is imported as a reference, whatever its name.
        let words = word.find_iter(&text).filter(|found| found.as_str() != "resource_ref");
        changes.extend(words.map(|found| (found.range(), MEANINGLESS_WORD.to_owned())));
        let original = importer::import(&text).unwrap();
        assert!(original.spec.is_some(), "seed {seed}: {:?}", original.findings);
        for (range, value) in changes.into_iter().filter(|_| seed == 0 || rng.one_in(SAMPLING)) {
            let mut changed = text.clone();
            changed.replace_range(range.clone(), &value);
            if importer::import(&changed).is_ok_and(|import| is_same_result(&original, &import))
                && !is_named(&text, range.start, &original.findings)
            {
                let before = text[..range.start].rsplit('\n').next().unwrap_or_default();
                silent.push(format!("seed {seed}: {before}[{} -> {value}]", &text[range]));
            }
        }
    }
    assert!(silent.is_empty(), "these changes have no effect and no finding:\n{}", silent.join("\n"));
}

#[test]
fn changing_any_value_of_a_cib_changes_the_output_or_the_report() {
    assert_no_value_is_lost("cib.xml");
}

#[test]
fn changing_any_value_of_crmsh_statements_changes_the_output_or_the_report() {
    assert_no_value_is_lost("crm.txt");
}

#[test]
fn changing_any_value_of_a_keepalived_conf_changes_the_output_or_the_report() {
    assert_no_value_is_lost("keepalived.conf");
}

//! Checks the consistency of the table, and that the files generated from it are current.
#![allow(clippy::disallowed_methods, reason = "these tests read and write the generated files")]

mod reference;
mod schema;

use super::*;
use model::ConfigDuration;
use std::collections::BTreeSet;
use test_support::golden::assert_current;

#[test]
fn rows_are_unique_and_refer_to_existing_rows() {
    let sections = hints::nested_keys(&TOP_LEVEL).into_iter().filter_map(|key| key.kind.subsection_table());
    for table in sections.chain([&TOP_LEVEL as &dyn KeyTable, &SECRET_REFERENCE, &NODE_CONFIG]) {
        let (mut names, mut positions) = (BTreeSet::new(), BTreeSet::new());
        for key in table.keys() {
            assert!(names.insert(key.name) && key.summary.ends_with('.'), "{}", key.name);
            assert!(key.form.is_none_or(|form| positions.insert(form.position)), "{}", key.name);
        }
        assert!(table.keys().iter().filter_map(|key| key.diff_after).all(|other| names.contains(other)));
    }
}

/// Values of which at least one is valid for a key of this kind, and is not its default.
fn sample_values(kind: ValueKind) -> Vec<String> {
    match kind {
        ValueKind::Plain(Kind::Flag) => vec!["true".to_owned()],
        ValueKind::Plain(Kind::Number { max, .. }) => vec![max.to_string()],
        ValueKind::Plain(Kind::Duration { max_ms, .. }) => vec![entries::quoted(&ConfigDuration(max_ms))],
        ValueKind::Plain(Kind::Command) => vec!["[\"/bin/false\"]".to_owned()],
        ValueKind::OneOf(words) => words().last().map(entries::quoted).into_iter().collect(),
        _ => ["a", "/a", "2 in 1h", "assume_below 1s"].iter().map(entries::quoted).collect(),
    }
}

/// Asserts that setting a bound key changes the diff entry of that key to the same text, and no other entry.
fn assert_round_trips<S: Clone, D>(table: &Table<S, D>, spec: &S, destination: fn(&mut S) -> &mut D) {
    let before = table.diff_entries(spec);
    for Row { key, .. } in table.rows.iter().filter(|row| matches!(row.binding, Binding::Field(_))) {
        let round_trips = |value: String| {
            let (text, mut spec) = (format!("{} = {value}", key.name), spec.clone());
            let toml = toml::de::DeTable::parse(&text).unwrap();
            let section = Section::new(toml.get_ref(), 0..0, String::new());
            table.read_fields(&section, destination(&mut spec), &mut Findings::new(&text));
            let changed = table.diff_entries(&spec).into_iter().filter(|entry| !before.contains(entry));
            changed.eq([(key.name.to_owned(), value)])
        };
        assert!(sample_values(key.kind).into_iter().any(round_trips), "`{}` of {}", key.name, table.header);
    }
}

#[test]
fn every_bound_key_is_read_into_its_own_field_and_listed_in_diffs() {
    let text = "[cluster]\nname = 'c'\n[[check]]\nname = 'k'\ncommand = ['/bin/true']\n[[group]]\nname = 'g'\n\
                hook = [{ on = ['active'], command = ['/bin/true'] }]\nresource = [{ name = 'r', type = 'dummy' }]";
    let spec = crate::parse(text).unwrap().spec;
    let group = &spec.groups[0];
    assert_round_trips(&CLUSTER, &spec, |spec| spec);
    assert_round_trips(&CHECK, &spec.checks[0], |check| check);
    assert_round_trips(&GROUP, group, |group| &mut group.policy);
    assert_round_trips(&HOOK, &group.policy.hooks[0], |hook| hook);
    assert_round_trips(&CLONES, &Default::default(), |clones| clones);
    assert_round_trips(&RESOURCE, &group.resources[0], |resource| &mut resource.policy);
    assert_round_trips(&NODE_CONFIG, &Default::default(), |options| options);
}

#[test]
fn syntax_hints_cover_every_repeated_section_and_flag() {
    for (text, expected) in
        [("[[notify]", "[[notify]]"), ("[group.hook]]", "[[group.hook]]"), ("promote_stale = yes", "true")]
    {
        assert_eq!(crate::parse(text).unwrap_err()[0].suggestion.as_deref(), Some(expected));
    }
}

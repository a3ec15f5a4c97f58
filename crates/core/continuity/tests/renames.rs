//! Which edits are renames.

use crate::support::{Database, name, spec};
use continuity::{Renames, may_replace};
use model::stored::FormerResource;

fn renames(before: &str, after: &str) -> String {
    let found = Renames::find(&spec(before), &spec(after));
    let groups = found.renamed_groups().map(|(old, new)| format!("{old}>{new}"));
    let resources = found.renamed_resources().map(|(group, old, new)| format!("{group}/{old}>{new}"));
    groups.chain(resources).collect::<Vec<_>>().join(" ")
}

#[test]
fn unambiguous_renames_need_no_key() {
    for (before, after, expected) in [
        ("a: x=ip:1 y=app:1", "b: x=ip:1 y=app:1", "a>b"),
        ("a: x=ip:1 y=app:1", "b: x=ip:1 z=app:1", "a>b b/y>z"),
        ("a: x=ip:1 y=app:1", "b: v=ip:1 w=app:1", "a>b b/x>v b/y>w"),
        ("a: x=ip:1 y=app:1", "b: x=ip:1 y=app:2", "a>b"),
        ("a: x=dummy:", "a: y=dummy:", "a/x>y"),
        ("a: x=ip:1; b: x=ip:2", "c: x=ip:2; d: x=ip:1", "a>d b>c"),
        ("a: x=dummy:; b: y=dummy:", "c: y=dummy:; d: x=dummy:", "a>d b>c"),
    ] {
        assert_eq!(renames(before, after), expected, "{before} -> {after}");
    }
}

#[test]
fn unrelated_and_ambiguous_edits_are_not_renames() {
    for (before, after) in [
        ("a: x=ip:1", "b: x=ip:2"),
        ("a: x=ip:1 y=ip:2", "b: x=ip:1; c: y=ip:2"),
        ("a: x=ip:1; b: y=ip:2", "c: x=ip:1 y=ip:2"),
        ("a: x=dummy:; b: x=dummy:", "c: x=dummy:; d: x=dummy:"),
        ("a: x=ip:1; b: x=ip:2", "a: x=ip:2; b: x=ip:1"),
        ("a:", "b:"),
    ] {
        assert_eq!(renames(before, after), "", "{before} -> {after}");
    }
}

#[test]
fn key_decides_once_and_its_rollback_renames_back() {
    for (before, after, forward, back) in [
        ("a: x=ip:1", "b<a: x=ip:2", "a>b", "b>a"),
        ("a: x=app:1", "a: y<x=app:2", "a/x>y", "a/y>x"),
        ("a: x=ip:1; b: x=ip:2", "b<a: x=ip:1; a<b: x=ip:2", "a>b b>a", "a>b b>a"),
        ("a: x=ip:1", "b<a: x=ip:1; a: x=ip:2", "a>b", "b>a"),
    ] {
        assert_eq!(renames(before, after), forward, "{after}");
        assert_eq!(renames(after, before), back, "the rollback of {after}");
        assert_eq!(renames(after, &format!("{after}; z: x=ip:9")), "", "a later edit of {after}");
        let without_keys = after.replace("<a", "").replace("<b", "").replace("<x", "");
        assert_eq!(renames(after, &without_keys), "", "the removal of the keys of {after}");
        assert_eq!(renames(&without_keys, after), "", "the late addition of the keys of {after}");
    }
}

#[test]
fn key_of_an_earlier_rename_does_not_divert_the_next_one() {
    assert_eq!(renames("b<a: x=ip:1; a: x=ip:2", "c<a: x=ip:1; a: x=ip:2"), "b>c");
    assert_eq!(renames("b<a: x=ip:1; e: x=ip:2", "c: x=ip:1; a: x=ip:2"), "b>c e>a");
    assert_eq!(renames("b<a: x=ip:1", "c: x=ip:1; a: x=ip:2"), "b>c");
    assert_eq!(renames("b<a: x=ip:1; e: x=ip:2", "a: x=ip:2"), "e>a");
}

#[test]
fn rename_moves_every_record_and_displaces_a_removed_namesake() {
    let mut database = Database::new("a: x=ip:1; b: x=ip:2");
    database.run_on("a", 1).run_on("b", 2).record("a").wanted_offline = true;
    database
        .0
        .reservations
        .records
        .entry(name("a"))
        .or_default()
        .insert("x".parse().unwrap(), Default::default());
    let (a, b) = (database.record("a").clone(), database.record("b").clone());
    database.edit("b<a: y=ip:1");
    assert_eq!(database.record("b-removed"), &b, "the old group is still running");
    let record = database.record("b").clone();
    assert!(record.wanted_offline && record.ownerships.keys().eq(a.ownerships.keys()));
    assert_eq!(record.ownerships.values().next().unwrap().needs[0].resource.as_str(), "y");
    assert!(database.0.reservations.record(&name("b"), &"y".parse().unwrap()).is_some());
}

#[test]
fn records_stay_under_their_names_before_protocol_4() {
    let mut database = Database::with_protocol("a: x=redis:/a", 3);
    let before = database.run_on("a", 1).0.groups.clone();
    let after = &database.edit("b: x=redis:/a").0;
    assert!(after.groups == before && after.runtime_names.is_empty() && after.removed_data.is_empty());
}

#[test]
fn resource_that_may_be_a_removed_one_waits_for_it() {
    let waits = |after: &str| {
        let mut database = Database::new("a: ip=ip:1 x=app:1; b: ip=ip:2 old=app:7");
        let removed = database.0.spec.groups[0].resources[1].clone();
        let state = &database.run_on("a", 1).edit(after).0;
        let former = FormerResource { spec: removed, as_of: state.revision, stopped_on: [].into() };
        let record = state.groups.get(&name("b")).cloned().unwrap_or_default();
        let waiting =
            state.spec.groups[1].resources.iter().filter(|spec| may_replace(&record, spec, &former));
        waiting.map(|spec| spec.name.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(waits("a: ip=ip:1; b: ip=ip:2 old=app:7 y=app:2"), ["y"]);
    assert_eq!(waits("a: ip=ip:1; b: ip=ip:2 old=app:7 y<a/x=cache:2"), ["y"]);
    assert!(waits("a: ip=ip:1; b: ip=ip:2 old=app:8 y=cache:2").is_empty());
}

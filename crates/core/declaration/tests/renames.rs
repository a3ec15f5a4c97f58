//! `renamed_from`, and how a rename is shown.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use continuity::Renames;
use declaration::{check_renames, diff, interruptions, parse};
use model::desired::ClusterSpec;

/// A group with one virtual IP. Both names may be followed by further keys.
fn group(name: &str, resource: &str, host: u8) -> String {
    format!(
        "[[group]]\nname = {name}\n[[group.resource]]\nname = {resource}\ntype = 'ip-address'\naddress = '10.0.0.{host}/24'\n"
    )
}

fn file(groups: &str) -> String {
    format!("[cluster]\nname = 'shop'\n{groups}")
}

fn spec(groups: &str) -> ClusterSpec {
    parse(&file(groups)).unwrap().spec
}

#[test]
fn invalid_former_names_are_rejected() {
    for (groups, expected) in [
        (group("'a'\nrenamed_from = 'a'", "'x'", 1), "is its current name"),
        (group("'a'", "'x'\nrenamed_from = 'a/x'", 1), "is its current name"),
        (group("'a'\nrenamed_from = 'b/c'", "'x'", 1), "is not a group name"),
        (group("'a'\nrenamed_from = ['b']", "'x'", 1), "renamed_from"),
        (group("'a'", "'x'\nrenamed_from = 'a/b/c'", 1), "is not a resource name"),
        (group("'a'", "'x'\nrenamed_from = ''", 1), "is not a resource name"),
        (
            group("'a'\nrenamed_from = 'c'", "'x'", 1) + &group("'b'\nrenamed_from = 'c'", "'x'", 2),
            "`c` is already the previous name of `a`",
        ),
    ] {
        let errors = parse(&file(&groups)).unwrap_err();
        assert!(errors[0].message.contains(expected), "{groups}: {errors:?}");
    }
}

#[test]
fn misspelt_former_name_and_old_protocol_are_reported() {
    let before = spec(&group("'web'", "'address'", 1));
    let found = |groups: &str, version| check_renames(&parse(&file(groups)).unwrap(), &before, version);
    for (groups, suggestion) in [
        (group("'shop'\nrenamed_from = 'wbe'", "'address'", 2), "web"),
        (group("'web'", "'ip'\nrenamed_from = 'adress'", 2), "address"),
    ] {
        assert_eq!(found(&groups, 4)[0].suggestion.as_deref(), Some(suggestion));
        assert!(found(&groups, 3)[0].message.contains("requires protocol 4"));
    }
    assert_eq!(found(&group("'shop'\nrenamed_from = 'web'", "'ip'\nrenamed_from = 'address'", 2), 4), []);
    assert_eq!(found(&group("'web'\nrenamed_from = 'old'", "'address'\nrenamed_from = 'old'", 1), 4), []);
    assert!(found(&group("'shop'", "'address'", 1), 3)[0].message.contains("before protocol 4"));
}

#[test]
fn rename_is_shown_as_such_and_interrupts_nothing() {
    let (before, after) = (spec(&group("'a'", "'x'", 1)), spec(&group("'b'", "'y'", 1)));
    let renames = Renames::find(&before, &after);
    let before = renames.name_map().rename_spec(&before);
    let lines = diff(&before, &after, true).with_renames(&renames).lines();
    assert_eq!(lines, ["~ group b renamed from a", "~ resource b/y renamed from x"]);
    assert!(interruptions(&before, &after).is_empty());
}

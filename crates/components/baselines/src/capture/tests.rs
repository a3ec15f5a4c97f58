//! Tests of capture and rollback: matching nodes, differing nodes, and the history of file contents.

use super::*;
use crate::samples::{at, baseline, file, packaged, path};
use model::stored::NodeSubject;

fn provenance() -> Provenance {
    Provenance {
        cluster: ClusterId([5; 16]),
        made: at(9_000),
        by: "root".to_owned(),
        reason: None,
        expires: None,
    }
}

/// Returns inventories with the given files, all of which the subject `disk` depends on.
fn nodes(all: &[(&str, &[(&str, Component)])]) -> BTreeMap<NodeName, NodeInventory> {
    let node = |files: &[(&str, Component)]| {
        let components: BTreeMap<_, _> =
            files.iter().map(|(at, component)| (path(at), component.clone())).collect();
        let files = components.keys().map(|path| (path.clone(), "asked about".to_owned())).collect();
        let subjects = BTreeMap::from([("disk".to_owned(), NodeSubject { files, ..NodeSubject::default() })]);
        NodeInventory { components, subjects, ..NodeInventory::default() }
    };
    all.iter().map(|(name, files)| (name.parse().unwrap(), node(files))).collect()
}

#[test]
fn files_missing_on_some_nodes_are_optional() {
    let (common, extra) = (("/a", packaged(1, "4.0")), ("/b", file(2)));
    let nodes = nodes(&[("n1", &[common.clone(), extra.clone()]), ("n2", std::slice::from_ref(&common))]);
    let made = capture(None, &nodes, None, provenance()).unwrap();
    assert_eq!(made.generation.0, 1);
    assert_eq!(made.components.len(), 2);
    let subject = &made.subjects["disk"];
    assert_eq!((subject.files.len(), &subject.optional), (2, &BTreeSet::from([path("/b")])));
}

#[test]
fn differing_nodes_are_refused_without_reference_node() {
    let nodes = nodes(&[("n1", &[("/a", packaged(1, "4.0"))]), ("n2", &[("/a", packaged(2, "3.0"))])]);
    let refused = capture(None, &nodes, None, provenance()).unwrap_err().to_string();
    assert!(
        refused.contains("1 file(s): for /a, n1 has helper 4.0") && refused.contains("n2 has helper 3.0"),
        "{refused}"
    );
    let made = capture(None, &nodes, Some(&"n1".parse().unwrap()), provenance()).unwrap();
    assert_eq!(made.components[&path("/a")], packaged(1, "4.0"));
    let modes =
        self::nodes(&[("n1", &[("/a", file(1))]), ("n2", &[("/a", Component { mode: 0o4755, ..file(1) })])]);
    assert!(capture(None, &modes, None, provenance()).is_err(), "permissions must match too");
}

#[test]
fn content_history_survives_rollback() {
    let of = |byte, version: &str, before: Option<&Baseline>| {
        let nodes = nodes(&[("n1", &[("/a", packaged(byte, version))])]);
        capture(before, &nodes, None, provenance()).unwrap()
    };
    let first = of(1, "4.0", None);
    let second = of(2, "5.0", Some(&first));
    let third = of(3, "6.0", Some(&second));
    let known = |baseline: &Baseline| -> Vec<u64> {
        baseline.known.get(&path("/a")).into_iter().flatten().map(|entry| entry.generation.0).collect()
    };
    assert_eq!(known(&third), [2, 1]);
    let back = rollback(&third, &second, provenance());
    assert_eq!((back.generation.0, known(&back)), (4, vec![3, 1]));
    assert_eq!(back.components, second.components);
    let same = of(2, "5.0", Some(&back));
    assert_eq!(known(&same), [3, 1], "unchanged content is not added to the history");
}

#[test]
fn rules_are_kept_and_expired_waivers_dropped() {
    let mut before = baseline(&[("/a", file(1))]);
    before.order.push(model::stored::OrderRule { first: "a".to_owned(), then: "b".to_owned() });
    for until in [5_000, 50_000] {
        let (content, node, reason) = (None, None, "x".to_owned());
        before.waivers.push(model::stored::Waiver {
            path: path("/a"),
            content,
            node,
            until: at(until),
            reason,
        });
    }
    let made = for_rule_change(&before, provenance());
    assert_eq!((made.order.len(), made.waivers.len()), (1, 1));
    assert_eq!(made.components, before.components);
}

#[test]
fn rollback_target_skips_unchanged_and_withdrawn_baselines() {
    let of = |byte, version: &str, before: Option<&Baseline>| {
        let nodes = nodes(&[("n1", &[("/a", packaged(byte, version))])]);
        capture(before, &nodes, None, provenance()).unwrap()
    };
    let mut retained = vec![of(1, "4.0", None)];
    retained.push(of(2, "5.0", retained.last()));
    retained.push(for_rule_change(&retained[1], provenance()));
    retained.push(of(3, "6.0", retained.last()));
    let present = |retained: &[Baseline]| retained.last().cloned().unwrap();
    let back = |retained: &[Baseline]| {
        default_rollback_target(retained, &present(retained)).map(|target| target.generation.0)
    };
    assert_eq!(back(&retained), Some(3));
    retained.push(rollback(&present(&retained), &retained[2], provenance()));
    assert_eq!(back(&retained), Some(1), "6.0 is withdrawn and 5.0 is current");
    retained.push(rollback(&present(&retained), &retained[0], provenance()));
    assert_eq!(back(&retained), None);
    assert_eq!(
        default_rollback_target(&retained[5..], &retained[5]),
        None,
        "the earlier baseline is no longer stored"
    );
}

#[test]
fn rollback_target_ignores_added_files_unless_bundled() {
    let first = baseline(&[("/a", file(1))]);
    let mut second = baseline(&[("/a", file(1)), ("/b", file(2))]);
    second.generation = first.generation.next();
    let retained = [first.clone()];
    assert_eq!(default_rollback_target(&retained, &second), None, "files were only added");
    second.bundles.insert("pack".to_owned(), "1.0".to_owned());
    assert_eq!(default_rollback_target(&retained, &second), Some(&first), "a bundle added the files");
}

#[test]
fn rollback_keeps_subjects_unknown_to_target() {
    let to = baseline(&[("/a", file(1))]);
    let mut present = baseline(&[("/a", file(2)), ("/b", file(3))]);
    let files = BTreeSet::from([path("/a"), path("/b")]);
    present.subjects.insert("web".to_owned(), model::stored::Subject { files, ..Default::default() });
    present.subjects.insert("disk".to_owned(), to.subjects["disk"].clone());
    let back = rollback(&present, &to, provenance());
    assert_eq!(back.components, BTreeMap::from([(path("/a"), file(1)), (path("/b"), file(3))]));
    assert_eq!(back.subjects, present.subjects);
}

#[test]
fn identical_baseline_is_redundant_unless_downgrade_is_temporary() {
    let mut present = baseline(&[("/a", file(1))]);
    let updated = for_rule_change(&present, provenance());
    assert!(is_redundant(&present, &updated));
    present.expires = Some(at(20_000));
    assert!(!is_redundant(&present, &updated), "capturing again makes the downgrade permanent");
    present.expires = None;
    present.bundles.insert("pack".to_owned(), "1.0".to_owned());
    assert!(!is_redundant(&present, &updated));
}

//! Golden tests: each `.toml` file in `cases/` is an input, and the `.txt` file next to it is the expected output.
//! `UPDATE_GOLDEN=1 cargo test -p declaration` regenerates the outputs; review the diff afterwards.
#![allow(clippy::disallowed_methods, reason = "this test reads its cases")]

use declaration::{Diagnostic, Severity, parse, render};
use std::path::{Path, PathBuf};

fn render_result(text: &str) -> String {
    match parse(text) {
        Err(problems) => render(&problems, "cluster.toml"),
        Ok(parsed) => {
            let spec = serde_json::to_string_pretty(&parsed.spec).expect("a spec is JSON");
            format!(
                "{}accepted for cluster {}:\n{spec}\n",
                render(&parsed.warnings, "cluster.toml"),
                parsed.cluster
            )
        }
    }
}

fn cases() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases");
    let entries = std::fs::read_dir(dir).expect("the cases directory");
    let mut cases: Vec<PathBuf> = entries.map(|entry| entry.expect("a case").path()).collect();
    cases.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    cases.sort();
    cases
}

#[test]
fn every_case_matches_its_golden_file() {
    let mut different = Vec::new();
    for case in cases() {
        let text = std::fs::read_to_string(&case).expect("a readable case");
        different
            .extend(test_support::golden::find_difference(case.with_extension("txt"), &render_result(&text)));
    }
    assert!(different.is_empty(), "these outputs changed:\n{}", different.join("\n"));
}

#[test]
fn case_name_prefix_matches_outcome() {
    for case in cases() {
        let name = case.file_stem().and_then(|name| name.to_str()).expect("a case has a name").to_owned();
        let text = std::fs::read_to_string(&case).expect("a readable case");
        let result = parse(&text);
        let verdict = match &result {
            Err(problems) if problems.iter().any(|problem| problem.severity == Severity::Error) => "refused",
            Err(_) => "refused without an error",
            Ok(parsed) if parsed.warnings.is_empty() => "accepted",
            Ok(_) => "warned",
        };
        assert_eq!(name.split('_').next(), Some(verdict), "{name}");
    }
}

#[test]
fn diagnostics_round_trip_through_json() {
    for case in cases() {
        let text = std::fs::read_to_string(&case).expect("a readable case");
        let problems = parse(&text).map_or_else(|problems| problems, |parsed| parsed.warnings);
        let json = serde_json::to_string(&problems).expect("diagnostics are JSON");
        assert_eq!(serde_json::from_str::<Vec<Diagnostic>>(&json).expect("diagnostics"), problems);
    }
}

#[test]
fn postgresql_and_promote_stale_require_protocol_3() {
    let parsed = parse(include_str!("cases/accepted_postgresql.toml")).expect("a valid case");
    assert_eq!(declaration::check_protocol(&parsed, 3), []);
    let found = declaration::check_protocol(&parsed, 2);
    assert!(found.iter().all(|problem| problem.severity == Severity::Error));
    let expected =
        [("db", "the type `postgresql`"), ("reports", "the type `postgresql`"), ("cache", "`promote_stale`")];
    let remedy = "which requires protocol 3; upgrade all nodes, then run `steadfast cluster upgrade`";
    let mut expected = expected.map(|(group, feature)| format!("group `{group}` uses {feature}, {remedy}"));
    let mut messages: Vec<&str> = found.iter().map(|problem| problem.message.as_str()).collect();
    expected.sort();
    messages.sort_unstable();
    assert_eq!(messages, expected);
}

#[test]
fn clone_command_requires_protocol_4() {
    let parsed =
        parse(include_str!("../../../../examples/pgbackrest/cluster.toml")).expect("a valid example");
    assert_eq!((&parsed.warnings[..], &declaration::check_protocol(&parsed, 4)[..]), (&[][..], &[][..]));
    let found = declaration::check_protocol(&parsed, 3);
    assert!(
        found.len() == 1 && found[0].message.starts_with("`clone_command` requires protocol 4"),
        "{found:?}"
    );
}

#[test]
fn reads_from_requires_protocol_5() {
    let text = concat!(
        include_str!("../../../../examples/postgresql/cluster.toml"),
        include_str!("../../../../examples/postgresql/read-address.toml")
    );
    let parsed = parse(text).expect("a valid example");
    assert_eq!((&parsed.warnings[..], &declaration::check_protocol(&parsed, 5)[..]), (&[][..], &[][..]));
    let found = declaration::check_protocol(&parsed, 4);
    assert!(
        found.len() == 1 && found[0].message.starts_with("`reads_from` requires protocol 5"),
        "{found:?}"
    );
}

#[test]
fn volume_group_requires_protocol_3() {
    let text = include_str!("cases/refused_a_shared_volume_group.toml");
    let first_group = text.split("[[group]]\nname = \"web\"").next().expect("the text has a beginning");
    let parsed = parse(first_group).expect("a valid case");
    assert_eq!(declaration::check_protocol(&parsed, 3), []);
    let found = declaration::check_protocol(&parsed, 2);
    assert!(found.len() == 1 && found[0].message.contains("`db/data` sets `volume_group`"), "{found:?}");
}

#[test]
fn more_synchronous_replicas_than_nodes_are_reported() {
    let text = "[cluster]\nname = 'c'\n[[group]]\nname = 'db'\n[[group.resource]]\nname = 'pg'\n\
                type = 'postgresql'\ndata_directory = '/srv/db'\nsynchronous_replicas = 2\n";
    let parsed = parse(text).expect("a valid configuration");
    let nodes = ["n1", "n2", "n3"].map(|name| name.parse().expect("a name"));
    assert_eq!(declaration::check_against(&parsed, &parsed.cluster, &nodes), []);
    let found = declaration::check_against(&parsed, &parsed.cluster, &nodes[..2]);
    assert_eq!((found.len(), found[0].severity, found[0].line), (1, Severity::Warning, 9));
    assert!(found[0].message.contains("requires 3 nodes, but group `db` has 2"), "{found:?}");
}

#[test]
fn dedicated_profile_requires_protocol_3() {
    let parsed = parse("[cluster]\nname = \"shop\"\nprofile = \"dedicated\"\n").expect("a valid file");
    assert_eq!(declaration::check_protocol(&parsed, 3), []);
    let [found] = &declaration::check_protocol(&parsed, 2)[..] else { panic!("expected one error") };
    assert_eq!(found.severity, Severity::Error);
    assert!(found.message.starts_with("the profile `dedicated` requires protocol 3"), "{}", found.message);
}

#[test]
fn container_requires_protocol_3() {
    let parsed = parse(include_str!("../../../../examples/container/cluster.toml")).expect("a valid example");
    assert_eq!(declaration::check_protocol(&parsed, 3), []);
    let [found] = &declaration::check_protocol(&parsed, 2)[..] else { panic!("expected one error") };
    assert_eq!(found.severity, Severity::Error);
    assert!(found.message.starts_with("group `web` uses the type `container`"), "{}", found.message);
}

#[test]
fn container_options_require_protocol_4() {
    let example = include_str!("../../../../examples/container/cluster.toml");
    let options = "host_name = 'a'\nshm_size = '1g'\ncap_add = []\ncap_drop = []\nulimits = []\nmemory_limit = '1g'\n\
                   cpus = '1'\npids_limit = 64";
    for option in options.lines() {
        let parsed = parse(&format!("{example}{option}\n")).expect("a valid file");
        assert_eq!(declaration::check_protocol(&parsed, 4), []);
        let [found] = &declaration::check_protocol(&parsed, 3)[..] else {
            panic!("{option}: expected one error")
        };
        assert!(found.message.contains("requires protocol 4"), "{}", found.message);
    }
}

#[test]
fn examples_of_services_have_no_warnings() {
    for example in [
        include_str!("../../../../examples/container-database/cluster.toml"),
        include_str!("../../../../examples/kubernetes-api/cluster.toml"),
        include_str!("../../../../examples/scheduled-job/cluster.toml"),
    ] {
        assert_eq!(parse(example).expect("a valid example").warnings, []);
    }
}

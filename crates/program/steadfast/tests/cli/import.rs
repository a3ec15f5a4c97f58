//! The arguments and the report of `steadfast import`.

use crate::cli::steadfast::{CommandResult, command, run, run_with_stdin};

fn run_import(arguments: &str) -> CommandResult {
    let dir = tempfile::tempdir().unwrap();
    for (name, priority) in [("a.conf", 150), ("b=c.conf", 100)] {
        let text =
            format!("vrrp_instance web {{\npriority {priority}\nvirtual_ipaddress {{ 192.0.2.1/24 }}\n}}\n");
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    std::fs::write(dir.path().join("cib.xml"), "<cib/>").unwrap();
    let mut command = command(&format!("import {arguments}"));
    command.current_dir(dir.path());
    run(command)
}

#[test]
fn pair_is_imported_and_needs_a_tiebreaker_only_without_the_key() {
    let done = run_import("--strict n1=a.conf n2=b=c.conf");
    assert_eq!(done.code, Some(0), "{done:?}");
    assert!(
        done.stdout.contains("scores = { n1 = 150, n2 = 100 }") && done.stdout.contains("without_quorum"),
        "{done:?}"
    );
    let checked = run_with_stdin(command("check --file -"), &done.stdout);
    assert!(checked.code == Some(0) && !checked.stdout.contains("tiebreaker"), "{checked:?}");
    let checked = run_with_stdin(command("check --file -"), &done.stdout.replace("without_quorum", "#"));
    assert!(checked.stdout.contains("keeps quorum (two nodes need a tiebreaker)"), "{checked:?}");
}

#[test]
fn single_argument_is_always_a_path() {
    assert_eq!(run_import("b=c.conf").code, Some(0));
}

#[test]
fn invalid_host_arguments_are_rejected_without_output() {
    for (arguments, code, words) in [
        ("a.conf a.conf", 2, "NODE=FILE"),
        ("n1=a.conf n2=", 2, "NODE=FILE"),
        ("n1=a.conf =a.conf", 2, "invalid node"),
        ("n1=a.conf n2.example.org=a.conf", 2, "invalid node"),
        ("n1=a.conf n1=a.conf", 2, "given twice"),
        (&["n1=a.conf"; 1_001].join(" "), 2, "at most 1000 nodes"),
        ("--compare n1=a.conf n2=a.conf", 2, "one CIB"),
        ("n1=a.conf", 1, "at least two hosts"),
        ("n1=a.conf n2=missing", 1, "cannot import missing"),
        ("n1=a.conf n2=cib.xml", 1, "cannot import cib.xml"),
    ] {
        let done = run_import(arguments);
        assert_eq!((done.code, done.stdout.as_str()), (Some(code), ""), "{done:?}");
        assert!(done.stderr.contains(words), "{done:?}");
    }
}

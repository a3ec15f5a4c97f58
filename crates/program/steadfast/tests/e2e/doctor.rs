//! `steadfast doctor` on real clusters: its diagnosis of healthy and damaged clusters, and `--fix`.

use crate::e2e::cluster::{Node, eventually, wait_for};
use crate::e2e::components::shelf::{LIBRARY, LIBRARY_DIR, Shelf, not_ready, set_up_validated, sh};
use crate::e2e::failover::online_on;
use serde_json::Value;

/// Runs `doctor --json`, and returns its exit code and report.
fn run_doctor(node: Node<'_>, arguments: &str) -> (Option<i32>, Value) {
    let output = node.run(&format!("doctor --json {arguments}"));
    (output.code, serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}")))
}

/// Returns the match for the given article, if there is one.
fn find_match<'v>(report: &'v Value, article: &str) -> Option<&'v Value> {
    report["matches"].as_array().unwrap().iter().find(|entry| entry["article"] == article)
}

#[test]
#[ignore = "cargo xtask test"]
fn healthy_cluster_has_no_match_and_downgraded_library_is_fixed() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    let mut last = Value::Null;
    eventually("nothing to match", || {
        let (code, report) = run_doctor(n3, "");
        last = report;
        code == Some(0) && last["matches"].as_array().is_some_and(Vec::is_empty)
    });

    // Simulate an option pack that root unpacks without the package manager.
    let unpacked = format!(
        "mkdir -p x{LIBRARY_DIR}; cp libhelper.so.3.0 x{LIBRARY}; tar -C x -cf old.tar .; tar -C / -xf old.tar"
    );
    sh(n2, &unpacked);
    // tar removes the file before it writes the new one, and the article also matches that first report.
    // `repair` selects its nodes from the database of n3.
    eventually("n2 to be reported with an older library", || {
        not_ready(n3, "n2").iter().any(|entry| entry.reason.contains("older"))
    });
    let report = wait_for("the article to match", || {
        let (code, report) = run_doctor(n1, "");
        find_match(&report, "SF-0001").is_some().then(|| {
            assert_eq!(code, Some(3), "{report:#}");
            report
        })
    });
    let found = find_match(&report, "SF-0001").unwrap();
    assert_eq!(found["microsoft"], "Q218922");
    let evidence = found["evidence"].as_array().unwrap();
    let is_library_on_n2 = |entry: &&Value| entry["node"] == "n2" && entry["about"]["file"] == LIBRARY;
    let library = evidence.iter().find(is_library_on_n2).unwrap_or_else(|| panic!("{evidence:#?}"));
    assert_eq!(library["about"]["class"], "older");
    assert!(evidence.iter().all(|entry| entry["node"] == "n2"), "only n2 is affected: {evidence:#?}");
    let step = &found["resolution"][0];
    assert_eq!((&step["commands"][0], &step["fix"]), (&"steadfast repair".into(), &true.into()));
    let text = n3.run("doctor Q218922").exited(3).stdout;
    assert!(text.contains("SF-0001") && text.contains("n2") && text.contains("steadfast repair"), "{text}");

    let (code, report) = run_doctor(n3, "--fix");
    assert_eq!(code, Some(0), "{report:#}");
    assert_eq!(report["ran"][0]["command"], "steadfast repair");
    assert_eq!(n2.read_file(LIBRARY), n2.read_file("/steadfast/shelf/libhelper.so.4.0"));
    assert_eq!(online_on(n1, "db").as_deref(), Some("n1"), "the running group is unaffected");
}

const SCRIPT_PATH: &str = "/steadfast/late";

/// A group with low restart and failover limits. The test makes its program exit immediately.
const FILE: &str = "[cluster]\nname = \"shop\"\n[[group]]\nname = \"db\"\nrestarts = \"1 in 6h\"\n\
                    failovers = \"1 in 6h\"\n[[group.resource]]\nname = \"data\"\n\
                    type = \"process\"\nexclusive = \"none\"\ncommand = [\"/steadfast/late\"]\n";

#[test]
#[ignore = "cargo xtask test"]
fn fix_clears_failed_resource_and_waits_for_recovery() {
    let cluster = formed!(3);
    let nodes: [Node<'_>; 3] = cluster.all();
    let [n1, n2, _] = nodes;
    let install = |script: &str| {
        for node in nodes {
            node.write_file(SCRIPT_PATH, script);
            let changed = node.host().command("chmod").args(["0755", SCRIPT_PATH]).output().unwrap();
            assert!(changed.status.success());
        }
    };
    install("#!/bin/sh\nexit 1\n");
    n1.apply(FILE);
    // The article can also match briefly during recovery, between a failure and the leader's next plan.
    eventually("automatic recovery to stop", || {
        !n1.events(&format!("--id {}", events::GroupFailed::ENTRY.id)).is_empty()
    });
    eventually("the article to match", || find_match(&run_doctor(n2, "").1, "SF-0027").is_some());
    let dry = n1.run("doctor --fix --dry-run").exited(3).stderr;
    assert!(dry.contains("would run: steadfast resource clear db/data"), "{dry}");
    // Remove the cause of the failure without clearing the failure in the cluster.
    install("#!/bin/sh\nexec sleep 100000\n");
    let (code, report) = run_doctor(n2, "--fix SF-0027");
    assert_eq!(code, Some(0), "{report:#}");
    assert_eq!(report["ran"][0]["command"], "steadfast resource clear db/data");
    assert!(online_on(n1, "db").is_some());
}

#[test]
#[ignore = "cargo xtask test"]
fn doctor_diagnoses_unreachable_daemon() {
    let cluster = hosts!(1);
    let [n1] = cluster.all();
    let output = n1.run("doctor").exited(4);
    for part in ["SF-0031", "no such socket", "systemctl start steadfast"] {
        assert!(output.stdout.contains(part), "no {part:?} in\n{}", output.stdout);
    }
    assert!(output.stderr.contains("cannot be reached"), "{}", output.stderr);
    n1.start();
    let (code, report) = run_doctor(n1, "");
    assert_eq!(code, Some(3), "{report:#}");
    assert!(find_match(&report, "SF-0032").is_some(), "{report:#}");
}

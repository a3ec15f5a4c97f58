//! Without quorum, reads succeed, and writes fail immediately and name the missing nodes.

use crate::e2e::cluster::eventually;
use api::{NodeState, ProblemKind};
use events::{LeaderChanged, QuorumLost, QuorumRegained};

#[test]
#[ignore = "cargo xtask test"]
fn without_quorum_reads_succeed_and_writes_fail_naming_the_missing_nodes() {
    let cluster = in_process!(3);
    let [n1, n2, n3] = cluster.all();
    let file = "[cluster]\nname = \"shop\"\n# before\n[[group]]\nname = \"web\"\n";
    n1.apply(file).ok();
    let revision = n1.status().revision;
    n2.power_off();
    n3.power_off();

    let status = n1.until("n2 and n3 are missing", |status| status.quorum.missing == ["n2", "n3"]);
    assert!(!status.quorum.has && status.leader.is_none(), "{status:?}");
    assert_eq!((status.quorum.votes, status.quorum.needed, status.quorum.present), (3, 2, 1));
    assert_eq!(status.nodes[0].state, NodeState::Isolated);
    assert!(
        status.membership.text.starts_with("no quorum: 1 of 3 votes present, 2 needed; n2 last seen "),
        "{status:?}"
    );
    assert_eq!(n1.ok("export"), file);
    assert!(n1.ok("node list").contains("n3"));
    assert!(n1.ok("group list").contains("web"));
    let stderr = n1.run("events").exited(0).stderr;
    for name in ["n2", "n3"] {
        let warning = format!("the events of {name} are missing because it did not respond");
        assert!(stderr.contains(&warning), "{stderr}");
    }

    let words = ["no quorum: 1 of 3 voters are up, 2 are needed; missing: n2, n3", "steadfast status"];
    n1.apply("[cluster]\nname = \"shop\"\n# after\n").refused(&words);
    n1.run("token create").refused(&words);
    n1.run("node evict n3").refused(&words);
    n1.run("group move web").refused(&words);
    let response = n1.request_locally("POST", api::endpoints::TOKEN_CREATE.path, "{}");
    assert_eq!(response.status, 503);
    let problem = response.problem();
    assert_eq!(
        (problem.kind, problem.missing),
        (ProblemKind::NoQuorum, vec!["n2".to_owned(), "n3".to_owned()])
    );
    let event = n1.wait_for_event(QuorumLost::ENTRY);
    assert_eq!(event.fields["missing"], serde_json::json!(["n2", "n3"]));

    n2.power_on();
    n2.start();
    n1.until("quorum is regained", |status| status.quorum.has);
    n1.wait_for_event(QuorumRegained::ENTRY);
    assert_eq!(n1.ok("export"), file);
    assert!(n1.status().revision >= revision);
    n2.apply("[cluster]\nname = \"shop\"\n# after\n").ok();
}

#[test]
#[ignore = "cargo xtask test"]
fn responses_report_a_failed_read_barrier() {
    const WARNING: &str = "n1 used its own copy of the cluster database, which may be out of date";
    // The group has no standby, so no drill runs.
    const FILE: &str = "[cluster]\nname = \"shop\"\n[[group]]\nname = \"web\"\npossible_owners = [\"n2\"]\n\
        [[group.resource]]\nname = \"r\"\ntype = \"dummy\"\n";
    let cluster = in_process!(3);
    let [n1, n2, n3] = cluster.all();
    n1.apply(FILE).ok();
    crate::e2e::cluster::wait_for("the group to be online", || crate::e2e::failover::online_on(n1, "web"));
    let roll_back = || n1.run("config rollback --dry-run --skip-validation --json").exited(3);
    let restart = || n1.request_locally("POST", "/v1/resources/web/app/restart", "").problem();
    assert!(!roll_back().stdout.contains("stale_read"));
    assert_eq!(restart().message, "group web has no resource `app`");

    n2.power_off();
    n3.power_off();
    n1.until("n2 and n3 are missing", |status| status.quorum.missing == ["n2", "n3"]);
    for output in [roll_back(), n1.run("drill web --json")] {
        assert!(output.stdout.contains(&format!("\"stale_read\": \"{WARNING}")), "{output:?}");
        assert!(output.stderr.contains(&format!("warning: {WARNING}")), "{output:?}");
    }
    let problem = restart();
    assert!(problem.kind == ProblemKind::NotFound && problem.message.contains(WARNING), "{problem:?}");
    for command in ["resource restart web/r", "resource fail web/r", "drill web --node n2"] {
        n1.run(command).refused(&["error: no quorum: 1 of 3 voters are up", "steadfast status"]);
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn nodes_without_groups_stay_reachable_after_a_change_to_a_faster_profile() {
    let cluster = in_process!(3);
    let nodes = cluster.all::<3>();
    for (profile, lease_ms) in [("patient", 8_000..=10_000), ("default", 1..=1_400)] {
        nodes[0].apply(&format!("[cluster]\nname = \"shop\"\nprofile = \"{profile}\"\n")).ok();
        for node in nodes {
            node.until("a lease of the new profile", |status| {
                status
                    .nodes
                    .iter()
                    .filter_map(|shown| shown.lease_remaining_ms)
                    .any(|ms| lease_ms.contains(&ms))
            });
        }
    }
    for id in [events::NodeUnreachable::ENTRY.id, events::LeadershipTransferred::ENTRY.id] {
        let raised = nodes[0].events(&format!("--id {id}"));
        assert!(raised.is_empty(), "{raised:?}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn each_apply_sees_the_previous_one_on_any_node_and_during_a_change_of_profile() {
    let cluster = in_process!(3);
    let nodes = cluster.all::<3>();
    let files =
        ["a", "b"].map(|comment| format!("# {comment}\n[cluster]\nname = \"shop\"\nprofile = \"patient\"\n"));
    let mut turns = nodes.iter().cycle().zip(files.iter().cycle());
    let mut restarted = std::collections::BTreeSet::new();
    // Every node restarts its database engine before it has a lease of the new profile.
    eventually("leases of the new profile", || {
        let (node, file) = turns.next().unwrap();
        node.apply(file).ok();
        assert_eq!(node.ok("export"), *file);
        if node.status().nodes.iter().any(|shown| shown.lease_remaining_ms.is_some_and(|ms| ms > 8_000)) {
            restarted.insert(node.name());
        }
        restarted.len() == nodes.len()
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn restart_of_the_database_engine_is_not_reported_as_a_loss_of_quorum() {
    let cluster = in_process!(1);
    let [node] = cluster.all();
    let file =
        |profile| format!("[cluster]\nname = \"shop\"\nprofile = \"{profile}\"\n[[group]]\nname = \"web\"\n");
    let count_elections = || node.events_with_id(LeaderChanged::ENTRY.id).len();
    node.apply(&file("default")).ok();
    node.wait_for_event(LeaderChanged::ENTRY);
    let earlier_elections = count_elections();
    node.apply(&file("patient")).ok();
    std::thread::scope(|scope| {
        let restart = scope.spawn(|| eventually("an election", || count_elections() > earlier_elections));
        // The restart takes only milliseconds, so there is no pause between the requests.
        while !restart.is_finished() {
            let response = node.request_locally("POST", "/v1/groups/web/move", r#"{"dry_run": true}"#);
            // Once the group has an owner, it has no other node.
            assert!(matches!(response.status, 200 | 409), "{response:?}");
        }
    });
}

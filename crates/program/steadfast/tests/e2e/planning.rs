//! Any node can compute a plan, and past plans can be replayed.

use crate::e2e::cluster::{Node, eventually, wait_for};
use serde_json::Value;

/// Two groups: one prefers n2, and the other can run only on n3.
const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "web"
preferred_owners = ["n2", "n1"]
[[group.resource]]
name = "page"
type = "dummy"

[[group]]
name = "batch"
possible_owners = ["n3"]
[[group.resource]]
name = "job"
type = "dummy"
"#;

fn plan(node: Node<'_>, options: &str) -> Value {
    let ran = node.run(&format!("plan --json {options}"));
    // Exit code 3 only means that the plan has steps.
    assert!(matches!(ran.code, Some(0 | 3)), "{ran:?}");
    serde_json::from_str(&ran.stdout).unwrap()
}

fn placement(plan: &Value, group: &str) -> Option<String> {
    plan["placement"][group]["node"].as_str().map(str::to_owned)
}

fn history(node: Node<'_>) -> Vec<api::PlanSummary> {
    serde_json::from_str(&node.ok("plan --history --json")).unwrap()
}

#[test]
#[ignore = "cargo xtask test"]
fn any_node_plans_with_the_leader_state_and_past_plans_are_replayed() {
    let cluster = in_process!(3);
    let [n1, n2, n3] = cluster.all();
    n1.run("plan").exited(0);
    n1.apply(FILE).ok();
    let leader = cluster.wait_until_settled(&[n1, n2, n3]);
    for node in [n1, n2, n3] {
        eventually("every node returns the same plan", || {
            placement(&plan(node, ""), "web").as_deref() == Some("n2")
        });
        assert_eq!(placement(&plan(node, "--if node:n2=down"), "web").as_deref(), Some("n1"));
        let response = node.request_locally("GET", "/v1/plan?if=node:n2%3Ddown", "");
        let body: Value = serde_json::from_str(&response.body).unwrap();
        assert_eq!(placement(&body, "web").as_deref(), Some("n1"), "{body}");
    }
    let explained = n3.ok("explain web");
    assert!(explained.contains("as seen by the leader") && explained.contains("n2"), "{explained}");
    let check = n2.run("check").exited(3).stdout;
    assert!(check.contains("if n3 is lost") && check.contains("batch would be down"), "{check}");
    assert!(!check.contains("web would be down"), "{check}");
    assert_eq!(
        placement(&plan(n1, "--if network:1=down"), "web").as_deref(),
        Some("n2"),
        "the loss of one of two networks moves nothing"
    );
    n1.run("plan --if network:3=down").refused(&["network"]);
    n1.run("explain wbe").refused(&["the cluster has no group named `wbe`", "did you mean `web`?"]);
    n1.run("plan --if node:n9=down").refused(&["there is no node `n9`"]);
    let bad = n1.request_locally("GET", "/v1/plan?if=node:n1", "");
    assert_eq!((bad.status, bad.problem().kind), (400, api::ProblemKind::BadRequest));

    // The plan that follows a node loss can be retrieved later from any node.
    let lost = if leader.name() == "n2" { n1 } else { n2 };
    let other = cluster.others(lost).into_iter().find(|node| node.name() != leader.name()).unwrap();
    lost.kill();
    let cause = format!("{} is down", lost.name());
    let summary = wait_for("the leader replans after the node loss", || {
        history(other)
            .into_iter()
            .find(|summary| summary.node == leader.name() && summary.cause.contains(&cause))
    });
    let at = format!("--at {}:{}", summary.node, summary.seq);
    let expected = if lost.name() == "n2" { "n1" } else { "n2" };
    assert_eq!(placement(&plan(other, &at), "web").as_deref(), Some(expected));
    let planned = other.run(&format!("plan {at}"));
    assert!(matches!(planned.code, Some(0 | 3)), "{planned:?}");
    assert!(planned.stdout.contains(&cause) && planned.stdout.contains(&summary.node), "{planned:?}");
    assert!(!planned.stderr.contains("produced a different plan"), "{planned:?}");
    // Replay it with a different configuration.
    other.write_file("other.toml", FILE.replace(r#"["n2", "n1"]"#, r#"["n3"]"#));
    let with_other = plan(other, &format!("{at} --file other.toml"));
    assert_eq!(placement(&with_other, "web").as_deref(), Some("n3"));
    other
        .run(&format!("plan --at {}:99999", leader.name()))
        .refused(&["plan 99999 does not exist on", "--history"]);
    other.run("plan --at n9:1").refused(&["no node named `n9`"]);
    other
        .run(&format!("plan --at {}:1", lost.name()))
        .refused(&[&format!("the request to {} failed", lost.name())]);
    let listed = other.run("plan --history").exited(0);
    assert!(listed.stdout.contains(&cause), "{listed:?}");
    let warning = format!("the plans of {} are missing because it did not respond", lost.name());
    assert!(listed.stderr.contains(&warning), "{listed:?}");

    // Recorded plans survive a restart of the daemon.
    leader.stop();
    leader.start();
    eventually("the plan of the previous incarnation is still available", || {
        matches!(leader.run(&format!("plan {at}")).code, Some(0 | 3))
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn node_without_quorum_plans_and_warns_that_no_action_is_taken() {
    let cluster = in_process!(3);
    let [n1, n2, n3] = cluster.all();
    n1.apply(FILE).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
    n2.kill();
    n3.kill();
    n1.until("n1 has lost quorum", |status| !status.quorum.has);
    let planned = n1.run("plan");
    assert!(planned.stderr.contains("n1 cannot reach a leader"), "{planned:?}");
    assert!(planned.stdout.contains("n1 (isolated)"), "{planned:?}");
}

#[test]
#[ignore = "cargo xtask test"]
fn node_without_a_cluster_has_nothing_to_plan() {
    let cluster = in_process!(0 of 1);
    let [n1] = cluster.all();
    n1.start();
    n1.run("plan").refused(&["n1 does not belong to a cluster", "steadfast plan --file"]);
    assert_eq!(n1.ok("plan --history"), "no plans yet; the leader creates a plan when the cluster changes\n");
}

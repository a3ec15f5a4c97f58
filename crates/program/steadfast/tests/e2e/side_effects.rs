//! Commands that would take a group down as a side effect, and dry runs that must agree with the real command.

use crate::e2e::cluster::{Node, wait_for};
use crate::e2e::failover::online_on;

const FILE: &str = "[cluster]\nname = \"shop\"\n\
    [[group]]\nname = \"a\"\npossible_owners = [\"n1\"]\nrestarts = \"never\"\n\
    [[group.resource]]\nname = \"r\"\ntype = \"dummy\"\n\
    [[group]]\nname = \"b\"\npossible_owners = [\"n3\"]\n[[group.resource]]\nname = \"r\"\ntype = \"dummy\"\n";

fn state_of(node: Node<'_>, name: &str) -> api::NodeState {
    node.status().nodes.into_iter().find(|member| member.name == name).unwrap().state
}

#[test]
#[ignore = "cargo xtask test"]
fn drain_asks_before_an_outage_and_dry_runs_predict_the_command() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n1.apply(FILE).ok();
    for group in ["a", "b"] {
        wait_for("the group to be online", || online_on(n2, group));
    }
    for command in ["node drain n1", "node evict n1"] {
        n2.run(&format!("{command} --no-outage")).refused(&["group a would be down", "nothing was changed"]);
    }
    assert!(n2.ok("preview drain n1").contains("outage: group a would be down"));
    let declined = n2.run_on_terminal("node drain n1", "n\n").exited(1).stdout;
    assert!(declined.contains("group a would be down") && declined.contains("[y/N]"), "{declined}");
    assert_eq!(state_of(n2, "n1"), api::NodeState::Up);
    assert!(!n2.run_on_terminal("node drain n2", "").ok().contains("[y/N]"));
    n2.ok("node drain n2 --no-outage");
    for (command, answer) in [("node drain n1", "y\n"), ("node drain n1 --yes", "")] {
        assert!(n2.run_on_terminal(command, answer).ok().contains("group a is down"));
        n2.ok("node resume n1");
        wait_for("a to be online again", || online_on(n2, "a"));
    }
    // A script is not asked, with or without a terminal.
    let output = n2.run_in_script_on_terminal("node drain n1").ok();
    assert!(output.contains("group a is down") && !output.contains("[y/N]"), "{output}");
    n2.ok("node resume n1");
    wait_for("a to be online again", || online_on(n2, "a"));
    assert!(n2.run("node drain n3").exited(0).stderr.contains("group b is down"));

    n2.ok("resource fail a/r");
    n2.until("a has failed", |status| {
        status
            .groups
            .iter()
            .any(|group| group.name == "a" && group.state == api::GroupState::Failed && group.owner.is_none())
    });
    // That status is the leader's. `group online` clears only the failures in the database of n2.
    let revision = cluster.nodes().map(|node| node.status().revision).max().unwrap();
    n2.until("the latest revision", |status| status.revision >= revision);
    n2.run("group online a --dry-run").exited(3);
    n2.ok("group online a");

    n3.host().kill().unwrap();
    let leader = cluster.wait_for_leader_among(&[n1, n2]);
    leader.until("n3 is down", |status| status.nodes[2].state == api::NodeState::Down);
    wait_for("a to be online", || online_on(leader, "a"));
    leader.run("node resume n3 --dry-run").exited(0);
}

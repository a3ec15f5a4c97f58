//! Two nodes without a tiebreaker: one is the only voter, and hands over its vote before it shuts down.

use super::witness::{FILE, boot, wait_online_on};
use crate::e2e::cluster::Node;

fn wait_for_only_voter(queried: Node<'_>, voter: Node<'_>) {
    queried.until("one node votes", |status| {
        status.quorum.has && status.nodes.iter().all(|node| node.voter == (node.name == voter.name()))
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn each_node_is_rebooted_in_turn_and_the_other_continues() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    n1.apply(FILE).ok();
    for (voter, other) in [(n1, n2), (n2, n1)] {
        wait_for_only_voter(other, voter);
        let warning = format!("If {} is lost, {} stops too.", voter.name(), other.name());
        assert!(other.ok("status").contains(&warning));
        voter.stop();
        voter.host().kill().unwrap();
        wait_for_only_voter(other, other);
        wait_online_on(other, other);
        boot(voter);
        cluster.wait_until_settled(&[n1, n2]);
    }
    n2.ok("node evict n1");
    wait_online_on(n2, n2);
}

#[test]
#[ignore = "cargo xtask test"]
fn loss_of_the_non_voter_is_forecast_and_survived() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    n1.apply(FILE).ok();
    n1.ok("group move web --to n2");
    let checked = n1.run("check --json").exited(3).stdout;
    assert!(checked.contains("node:n1=down") && !checked.contains("node:n2=down"), "{checked}");
    n2.host().kill().unwrap();
    wait_online_on(n1, n1);
}

#[test]
#[ignore = "cargo xtask test"]
fn non_voter_waits_for_the_voter_after_a_power_cut() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    n1.apply(FILE).ok();
    let revision = n1.status().revision;
    for node in [n1, n2] {
        node.host().kill().unwrap();
    }
    boot(n2);
    let status = n2.until("n2 waits", |status| {
        status.membership.text.contains("waiting for n1, which is the only voter")
    });
    assert!(status.membership.next.unwrap().contains("quorum force --lost n1"));
    boot(n1);
    cluster.wait_until_settled(&[n1, n2]);
    n2.until("the log is applied", |status| status.revision >= revision);
    assert_eq!(n2.ok("export"), FILE);

    // Both shut down at once. Neither may wait for the other indefinitely.
    n2.daemon().terminate().unwrap();
    n1.stop();
    n2.daemon().wait(crate::e2e::cluster::WAIT_TIMEOUT).unwrap();
    n1.start();
    n2.start();
    cluster.wait_until_settled(&[n1, n2]);
}

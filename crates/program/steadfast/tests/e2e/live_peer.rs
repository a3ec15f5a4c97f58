//! Commands that require a node to be off are refused while only the link to it has failed.

use super::third_vote::has_three_votes;
use super::witness::{FILE, add_witness, wait_online_on};
use crate::e2e::cluster::{Cluster, Node};

/// Cuts the link between two nodes. Returns the node that keeps quorum, and the one that is cut off.
fn cut_link<'c>(cluster: &Cluster, [n1, n2]: [Node<'c>; 2]) -> [Node<'c>; 2] {
    n1.apply(FILE).ok();
    n2.until("n2 has the configuration", |status| !status.groups.is_empty() && has_three_votes(status));
    cluster.cut_between(n1, n2);
    let is_only_voter = |node: &Node<'_>| {
        node.try_status().is_some_and(|status| status.quorum.has && status.quorum.votes == 1)
    };
    let alive =
        crate::e2e::cluster::wait_for("one node to continue", || [n1, n2].into_iter().find(is_only_voter));
    let cut_off = if alive.name() == n1.name() { n2 } else { n1 };
    cut_off.until("the other node is down", |status| status.quorum.missing == [alive.name()]);
    wait_online_on(alive, alive);
    [alive, cut_off]
}

/// Asserts that no option forces quorum on `cut_off`, and that its status gives the reason.
fn assert_force_is_refused([alive, cut_off]: [Node<'_>; 2], evidence: &str) {
    let (name, is_alive) = (alive.name(), format!("{} is alive", alive.name()));
    for option in [String::new(), format!("--will-be-wiped {name}")] {
        cut_off.run(&format!("quorum force --lost {name} {option}")).refused(&[&is_alive, evidence]);
    }
    let status = cut_off
        .until("the other node is shown as alive", |status| status.membership.text.contains(&is_alive));
    assert!(!status.quorum.has && status.membership.text.contains(evidence), "{status:?}");
    assert!(status.membership.next.is_some_and(|next| next.contains("do not force quorum")));
    wait_online_on(alive, alive);
}

#[test]
#[ignore = "cargo xtask test"]
fn force_and_confirm_down_are_refused_while_the_witness_hears_the_node() {
    let cluster = formed!(2 of 3);
    let [n1, n2, _] = add_witness(&cluster);
    let [alive, cut_off] = cut_link(&cluster, [n1, n2]);
    assert_force_is_refused([alive, cut_off], "n3 receives its heartbeats");
    let evidence = format!("{} is alive (n3 receives its heartbeats)", cut_off.name());
    alive.until("the other node is down", |status| {
        status.alarms.iter().any(|alarm| alarm.node == cut_off.name())
    });
    for command in ["preview", "node"] {
        alive.run(&format!("{command} confirm-down {}", cut_off.name())).refused(&[&evidence]);
    }

    alive.host().kill().unwrap();
    cut_off.ok(&format!("quorum force --lost {}", alive.name()));
    wait_online_on(cut_off, cut_off);
}

#[test]
#[ignore = "cargo xtask test"]
fn force_is_refused_while_the_node_updates_the_file_share() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    n1.ok("quorum set dir:/srv/shared");
    assert_force_is_refused(cut_link(&cluster, [n1, n2]), "updating the tiebreaker's record");
}

#[test]
#[ignore = "cargo xtask test"]
fn confirm_down_is_refused_while_another_node_hears_the_node() {
    let cluster = in_process!(3);
    let leader = cluster.wait_until_settled(&cluster.all::<3>());
    let [first, second] = cluster.others(leader)[..] else { unreachable!("there are two followers") };
    cluster.cut_between(first, second);
    first.until("the other follower is down", |status| status.quorum.missing == [second.name()]);
    let command = format!("node confirm-down {}", second.name());
    first.run(&command).refused(&["is alive", &format!("{} receives its heartbeats", leader.name())]);
    second.power_off();
    first.ok(&command);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn force_requires_a_promise_if_the_witness_cannot_be_queried() {
    let cluster = in_process!(2 of 3);
    let [n1, n2, n3] = add_witness(&cluster);
    n2.until("three votes", has_three_votes);
    for lost in [n3, n1] {
        lost.power_off();
    }
    n2.until("no quorum", |status| status.quorum.present == 1);
    n2.run("quorum force --lost n1").refused(&["witness n3 did not respond", "--will-be-wiped n1"]);
    n2.ok("quorum force --lost n1 --will-be-wiped n1");
}

//! Four nodes in two failure domains with a witness or a file share witness, and `quorum force` with several survivors.

use super::third_vote::wait_until_tiebreaker_is_promoted;
use super::witness::{FILE, boot, wait_online_on};
use crate::e2e::cluster::{Node, eventually};
use api::Phase;
use lab::Traffic;

fn wait_for_votes(node: Node<'_>, votes: u32) {
    node.until(&format!("{votes} votes"), |status| {
        status.quorum.has && status.quorum.votes == votes && status.quorum.present == votes
    });
}

/// Waits until the group is online on one of `nodes`.
fn wait_until_online_in(nodes: [Node<'_>; 2]) {
    nodes[0].until("the group is online in this domain", |status| {
        let is_here = |owner: &str| nodes.iter().any(|node| node.name() == owner);
        status
            .groups
            .iter()
            .any(|group| group.state.as_str() == "online" && group.owner.as_deref().is_some_and(is_here))
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn quorum_is_forced_on_survivor_with_newest_log() {
    let cluster = formed!(4 of 5);
    let [n1, n2, n3, n4, witness] = cluster.all();
    witness.start_witness();
    witness.join_with(n1, &n1.token("--witness")).ok();
    wait_for_votes(n3, 5);
    n1.apply(FILE).ok();
    n1.ok("group move web --to n1");

    // n4 misses a change that n3 has. Both restart without quorum, so n3 cannot become the leader and replicate it.
    let latest = format!("{FILE}# n4 lacks this\n");
    n4.kill();
    n3.apply(&latest).ok();
    eventually("n3 to apply the change", || n3.ok("export") == latest);
    n3.kill();
    for lost in [n1, n2, witness] {
        lost.host().kill().unwrap();
    }
    n3.start();
    n4.start();
    for node in [n3, n4] {
        node.until("two of five", |status| status.quorum.present == 2 && !status.quorum.has);
    }
    let force = "quorum force --lost n1,n2 --will-be-wiped n1,n2";
    n3.run("quorum force --lost n1,n2").refused(&["--will-be-wiped n1,n2"]);
    n3.run("quorum force --lost n1,n2,n4").refused(&["n4 is not lost"]);
    eventually("n4 to compare the logs", || {
        n4.run(force).exited(1).stderr.contains("run the same command on n3")
    });
    assert!(n3.run(force).exited(0).stderr.contains("the cluster now consists of n3, n4"));
    cluster.wait_until_settled(&[n3, n4]);
    assert_eq!(n4.ok("export"), latest);
    wait_until_online_in([n3, n4]);
    n4.run(force).refused(&["there is nothing to force"]);
    boot(n1);
    n1.until("evicted", |status| status.membership.phase == Phase::Evicted);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn witness_lets_either_half_survive() {
    let cluster = formed!(4 of 5);
    let [n1, n2, n3, n4, witness] = cluster.all();
    witness.start_witness();
    assert!(witness.join_with(n1, &n1.token("--witness")).exited(0).stderr.contains("as a voter"));
    n1.apply(FILE).ok();
    for (lost, rest) in [([n1, n2], [n3, n4]), ([n3, n4], [n1, n2])] {
        cluster.wait_until_settled(&[n1, n2, n3, n4]);
        wait_for_votes(rest[0], 5);
        let command = format!("group move web --to {}", lost[0].name());
        eventually("the move to succeed", || rest[0].run(&command).code == Some(0));
        for node in lost {
            node.host().kill().unwrap();
        }
        wait_until_online_in(rest);
        lost.into_iter().for_each(boot);
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn file_share_witness_lets_one_half_survive_loss_or_partition() {
    let cluster = formed!(4);
    let [n1, n2, n3, n4] = cluster.all();
    n1.ok("quorum set dir:/srv/shared");
    n1.apply(FILE).ok();
    n1.ok("group move web --to n1");
    wait_until_tiebreaker_is_promoted(n1);
    for node in [n3, n4] {
        wait_for_votes(node, 5);
    }
    for lost in [n1, n2] {
        lost.host().kill().unwrap();
    }
    wait_until_online_in([n3, n4]);
    wait_for_votes(n3, 3);

    [n1, n2].into_iter().for_each(boot);
    // Until n1 has caught up, it shows the five votes from before its crash.
    wait_for_votes(n3, 5);
    cluster.wait_until_settled(&[n1, n2, n3, n4]);
    n1.ok("group move web --to n1");
    wait_online_on(n1, n1);
    cluster.wait_until_settled(&[n1, n2, n3, n4]);
    for (one, other) in [(n1, n3), (n1, n4), (n2, n3), (n2, n4)] {
        cluster.lab().cut(Traffic::between(one.host(), other.host())).unwrap();
    }
    // Either half may obtain the vote.
    let has_won = |node: Node<'_>| {
        let quorum = node.status().quorum;
        quorum.has && quorum.votes == 3
    };
    eventually("one half to obtain the vote", || has_won(n1) || has_won(n3));
    let (leading, cut_off) = if has_won(n1) { ([n1, n2], [n3, n4]) } else { ([n3, n4], [n1, n2]) };
    wait_for_votes(leading[0], 3);
    wait_until_online_in(leading);
    for node in cut_off {
        node.until("no quorum", |status| !status.quorum.has);
    }
}

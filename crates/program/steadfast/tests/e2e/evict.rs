//! Eviction: all members remove the node, and its certificate is no longer accepted.

use super::witness::{FILE, online_on};
use crate::e2e::cluster::{Cluster, Node, eventually};
use api::{NodeState, Phase};
use events::{EvictedCertificateRefused, NodeEvicted, NotAMember};

/// Asserts that the evicted node reports its eviction, responds to requests, and does not participate.
fn takes_no_part(evicted: Node<'_>) {
    let status = evicted.until("evicted", |status| status.standing.phase == Phase::Evicted);
    assert!(!status.quorum.has, "{status:?}");
    assert!(status.standing.text.contains("evicted from cluster shop"), "{}", status.standing.text);
    assert!(status.standing.next.is_some_and(|next| next.contains("steadfast join")));
    evicted.tells(NotAMember::ENTRY);
    evicted.run("token create").refused(&["evicted"]);
    evicted.run("export").refused(&["evicted"]);
    evicted.apply("[cluster]\nname = \"shop\"\n").refused(&["evicted"]);
    assert!(evicted.daemon().is_running(), "the daemon keeps running");
}

/// Asserts that every member has logged the eviction once, and that the cluster accepts writes.
fn gone_from(cluster: &Cluster, members: &[Node<'_>], evicted: Node<'_>) {
    cluster.settled(members);
    for member in members {
        let evictions = member.events_with_id(NodeEvicted::ENTRY.id);
        assert_eq!(evictions.len(), 1, "{}: {evictions:?}", member.name());
        assert_eq!(evictions[0].fields["node"], evicted.name());
    }
    members[0].apply("[cluster]\nname = \"shop\"\n# life goes on\n").ok();
}

#[test]
#[ignore = "cargo xtask test"]
fn an_evicted_follower_is_gone_everywhere_and_its_certificate_is_refused() {
    let cluster = formed!(3);
    let leader = cluster.settled(&cluster.all::<3>());
    let others = cluster.others(leader);
    let (evicted, stays) = (others[0], others[1]);
    let output = stays.run(&format!("node evict {}", evicted.name())).exited(0);
    assert!(output.stderr.contains("its certificate is no longer accepted"), "{}", output.stderr);

    gone_from(&cluster, &[leader, stays], evicted);
    takes_no_part(evicted);
    eventually("a member to refuse the certificate", || {
        [leader, stays]
            .iter()
            .any(|member| !member.events_with_id(EvictedCertificateRefused::ENTRY.id).is_empty())
    });
    // The certificate does not grant administrative access either.
    let identity = evicted.identity();
    evicted.write_file("/tmp/ca.pem", &identity.ca_certificate);
    evicted.write_file("/tmp/node.crt", &identity.certificate);
    evicted.write_file("/tmp/node.key", identity.key.expose_secret());
    let proof = "--ca /tmp/ca.pem --client-cert /tmp/node.crt --client-key /tmp/node.key";
    evicted.run(&format!("status --server {} {proof}", leader.address())).refused(&[]);

    // A restart changes nothing.
    evicted.kill();
    evicted.start();
    takes_no_part(evicted);
    assert!(leader.status().nodes.iter().all(|node| node.name != evicted.name()));
}

#[test]
#[ignore = "cargo xtask test"]
fn the_leader_can_be_evicted_by_itself() {
    let cluster = formed!(3);
    let leader = cluster.settled(&cluster.all::<3>());
    let others = cluster.others(leader);
    leader.ok(&format!("node evict {}", leader.name()));
    gone_from(&cluster, &others, leader);
    takes_no_part(leader);
}

#[test]
#[ignore = "cargo xtask test"]
fn a_dead_node_is_evicted_and_learns_of_it_when_it_comes_back() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n3.host().kill().unwrap();
    n1.until("n3 is down", |status| status.nodes[2].state == NodeState::Down);
    n2.ok("node evict n3");
    gone_from(&cluster, &[n1, n2], n3);
    n3.host().start().unwrap();
    n3.start();
    takes_no_part(n3);
    cluster.settled(&[n1, n2]);
}

#[test]
#[ignore = "cargo xtask test"]
fn an_evicted_node_joins_anew_with_a_new_token_and_under_a_new_number() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    let id_of_n2 =
        |node: Node<'_>| node.status().nodes.iter().find(|member| member.name == "n2").map(|n| n.id);
    let before = id_of_n2(n1);
    n1.ok("node evict n2");
    takes_no_part(n2);
    n2.join(n1);
    cluster.settled(&[n1, n2]);
    assert!(id_of_n2(n1) > before, "a node ID is never reused");
    n2.apply(FILE).ok();
    n1.run("group move web --to n2").exited(0);
    online_on(n1, n2);
}

#[test]
#[ignore = "cargo xtask test"]
fn the_last_node_cannot_be_evicted() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.run("node evict n1").refused(&["`n1` is the only member"]);
    n1.run("node evict n9").refused(&["no node named `n9`", "steadfast node list"]);
    assert!(n1.status().quorum.has);
}

#[test]
#[ignore = "cargo xtask test"]
fn a_node_without_which_there_is_no_majority_is_not_evicted() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n3.host().kill().unwrap();
    n1.until("n3 is down", |status| status.nodes[2].state == NodeState::Down);
    // The eviction would leave n1 and n3, and n3 is down.
    n1.run("node evict n2").refused(&["n3"]);
    for node in [n1, n2] {
        node.apply(&format!("[cluster]\nname = \"shop\"\n# {} decides\n", node.name())).ok();
    }
    n1.ok("node evict n3");
    gone_from(&cluster, &[n1, n2], n3);
}

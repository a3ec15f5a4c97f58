//! Eviction: all members remove the node, and its certificate is no longer accepted.

use super::witness::{FILE, wait_online_on};
use crate::e2e::cluster::{Cluster, Node, eventually};
use api::{NodeState, Phase};
use events::{ClusterFormed, ConfigurationApplied, EvictedCertificateRefused, NodeEvicted, NotAMember};

/// Asserts that the evicted node reports its eviction, responds to requests, and does not participate.
fn assert_evicted(evicted: Node<'_>) {
    let status = evicted.until("evicted", |status| status.membership.phase == Phase::Evicted);
    assert!(!status.quorum.has, "{status:?}");
    assert!(status.membership.text.contains("evicted from cluster shop"), "{}", status.membership.text);
    assert!(status.membership.next.is_some_and(|next| next.contains("steadfast join")));
    evicted.wait_for_event(NotAMember::ENTRY);
    assert!(!evicted.run("status").stdout.contains("being opened"));
    evicted.run("token create").refused(&["evicted"]);
    evicted.run("export").refused(&["evicted"]);
    evicted.apply("[cluster]\nname = \"shop\"\n").refused(&["evicted"]);
    assert!(evicted.is_running(), "the daemon keeps running");
}

/// Asserts that every member has logged the eviction once, and that the cluster accepts writes.
fn assert_removed_from(cluster: &Cluster, members: &[Node<'_>], evicted: Node<'_>) {
    cluster.wait_until_settled(members);
    for member in members {
        member.wait_for_event(NodeEvicted::ENTRY);
        let evictions = member.events_with_id(NodeEvicted::ENTRY.id);
        assert_eq!(evictions.len(), 1, "{}: {evictions:?}", member.name());
        assert_eq!(evictions[0].fields["node"], evicted.name());
    }
    members[0].apply("[cluster]\nname = \"shop\"\n# life goes on\n").ok();
}

#[test]
#[ignore = "cargo xtask test"]
fn evicted_follower_is_removed_and_its_certificate_rejected() {
    let cluster = formed!(3);
    let leader = cluster.wait_until_settled(&cluster.all::<3>());
    let others = cluster.others(leader);
    let (evicted, stays) = (others[0], others[1]);
    let output = stays.run(&format!("node evict {}", evicted.name())).exited(0);
    assert!(output.stderr.contains("its certificate is no longer accepted"), "{}", output.stderr);
    assert!(output.stderr.contains("steadfast cluster rotate-keys"), "{}", output.stderr);

    assert_removed_from(&cluster, &[leader, stays], evicted);
    assert_evicted(evicted);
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
    assert_evicted(evicted);
    assert!(leader.status().nodes.iter().all(|node| node.name != evicted.name()));
}

#[test]
#[ignore = "cargo xtask test"]
fn leader_can_evict_itself() {
    let cluster = in_process!(3);
    let leader = cluster.wait_until_settled(&cluster.all::<3>());
    let others = cluster.others(leader);
    leader.ok(&format!("node evict {}", leader.name()));
    assert_removed_from(&cluster, &others, leader);
    assert_evicted(leader);
}

#[test]
#[ignore = "cargo xtask test"]
fn node_evicted_while_down_detects_eviction_on_return() {
    let cluster = in_process!(3);
    let [n1, n2, n3] = cluster.all();
    n3.power_off();
    n1.until("n3 is down", |status| status.nodes[2].state == NodeState::Down);
    n2.ok("node evict n3");
    assert_removed_from(&cluster, &[n1, n2], n3);
    n3.power_on();
    n3.start();
    assert_evicted(n3);
    cluster.wait_until_settled(&[n1, n2]);
}

#[test]
#[ignore = "cargo xtask test"]
fn evicted_node_rejoins_with_new_id() {
    let cluster = in_process!(2);
    let [n1, n2] = cluster.all();
    let id_of_n2 =
        |node: Node<'_>| node.status().nodes.iter().find(|member| member.name == "n2").map(|n| n.id);
    let before = id_of_n2(n1);
    n1.ok("node evict n2");
    assert_evicted(n2);
    n2.join(n1);
    cluster.wait_until_settled(&[n1, n2]);
    assert!(id_of_n2(n1) > before, "a node ID is never reused");
    n2.apply(FILE).ok();
    n1.run("group move web --to n2").exited(0);
    wait_online_on(n1, n2);
}

#[test]
#[ignore = "cargo xtask test"]
fn evicted_node_logs_the_changes_of_its_next_cluster() {
    let cluster = in_process!(2);
    let [n1, n2] = cluster.all();
    n1.apply(FILE).ok();
    n2.wait_for_event(ConfigurationApplied::ENTRY);
    n1.ok("node evict n2");
    assert_evicted(n2);
    // The revisions of the new cluster are lower than those that n2 has logged.
    n2.ok("init --name depot");
    eventually("n2 to log that it has formed the cluster", || {
        n2.events_with_id(ClusterFormed::ENTRY.id).iter().any(|event| event.text.contains("depot"))
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn last_node_cannot_be_evicted() {
    let cluster = in_process!(1);
    let [n1] = cluster.all();
    n1.run("node evict n1").refused(&["`n1` is the only member"]);
    n1.run("node evict n9").refused(&["no node named `n9`", "steadfast node list"]);
    assert!(n1.status().quorum.has);
}

#[test]
#[ignore = "cargo xtask test"]
fn eviction_that_would_lose_majority_is_rejected() {
    let cluster = in_process!(3);
    let [n1, n2, n3] = cluster.all();
    n3.power_off();
    n1.until("n3 is down", |status| status.nodes[2].state == NodeState::Down);
    // The eviction would leave n1 and n3, and n3 is down.
    n1.run("node evict n2").refused(&["n3"]);
    for node in [n1, n2] {
        node.apply(&format!("[cluster]\nname = \"shop\"\n# {} decides\n", node.name())).ok();
    }
    n1.ok("node evict n3");
    assert_removed_from(&cluster, &[n1, n2], n3);
}

#[test]
#[ignore = "cargo xtask test"]
fn join_directly_after_the_eviction_succeeds() {
    let cluster = formed!(3);
    let leader = cluster.wait_until_settled(&cluster.all::<3>());
    let (evicted, token) = (cluster.others(leader)[0], leader.token(""));
    leader.ok(&format!("node evict {}", evicted.name()));
    evicted.join_with(leader, &token).ok();
    cluster.wait_until_settled(&cluster.all::<3>());
}

//! Nodes that respond but refuse each other: no command suggests or permits forcing quorum, and joining again works.

use crate::e2e::cluster::{Cluster, Node, eventually};
use crate::e2e::rotation::rotate_keys;
use crate::e2e::witness::add_witness;
use api::{NodeState, Phase};
use events::{NodeDown, PeerRefuses};

type Snapshot = Vec<(String, Vec<u8>)>;

/// Stops a member, and copies the files below `prefix` in its data directory.
fn stop_and_copy(node: Node<'_>, prefix: &str) -> Snapshot {
    node.stop();
    let paths = ["cluster.redb", "identity.json", "incarnations.json"]
        .map(|it| node.data_path(&format!("{prefix}{it}")));
    paths.into_iter().map(|path| (path.clone(), node.read_file(&path))).collect()
}

fn stop_and_restore(node: Node<'_>, snapshot: Snapshot) {
    node.stop();
    for (path, content) in snapshot {
        node.write_file(&path, content);
    }
}

/// Restores n2 to its state before these rotations of the keys.
fn restore_across_rotations(cluster: &Cluster, rotations: usize) -> [Node<'_>; 3] {
    let [n1, n2, n3] = cluster.all();
    let snapshot = stop_and_copy(n2, "");
    n2.start();
    for _ in 0..rotations {
        cluster.wait_until_settled(&[n1, n2, n3]);
        rotate_keys(n1);
    }
    stop_and_restore(n2, snapshot);
    n2.start();
    [n1, n2, n3]
}

#[track_caller]
fn assert_force_is_neither_suggested_nor_permitted(node: Node<'_>, lost: &str, reason: &str) {
    for command in ["status", "doctor", "credential create alice", &format!("quorum force --lost {lost}")] {
        let output = node.run(command);
        let text = output.stdout + &output.stderr;
        assert!(!text.contains("quorum force"), "{command}: {text}");
    }
    assert!(node.status().alarms.iter().all(|alarm| alarm.event != NodeDown::ENTRY.id));
    node.run(&format!("quorum force --lost {lost} --will-be-wiped {lost}")).refused(&[reason]);
}

/// Follows the manual, and checks that no finding remains.
fn evict_and_join_again(cluster: &Cluster) {
    let [n1, n2, n3] = cluster.all();
    cluster.wait_for_leader_among(&[n1, n3]);
    n1.ok("node evict n2");
    n2.join_with(n1, &n1.token("--node n2")).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
    for node in [n1, n2] {
        node.until("no alarm", |status| status.alarms.is_empty());
        let findings = node.run("doctor").stdout;
        assert!(!findings.contains("SF-"), "{findings}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn copy_from_before_a_rotation_stops_as_outdated_and_joins_again() {
    let cluster = in_process!(3);
    let [n1, n2, _] = restore_across_rotations(&cluster, 1);
    let status = n2.until("the refusal", |status| {
        status
            .alarms
            .iter()
            .any(|alarm| alarm.event == PeerRefuses::ENTRY.id && alarm.text.contains("rotation"))
    });
    assert_eq!(status.membership.phase, Phase::Duplicate);
    assert!(status.membership.next.unwrap().contains("`steadfast node evict n2`"));
    assert_force_is_neither_suggested_nor_permitted(n2, "n1,n3", "outdated");
    eventually("the diagnosis on the healthy side", || n1.run("doctor").stdout.contains("SF-0041"));
    evict_and_join_again(&cluster);
}

#[test]
#[ignore = "cargo xtask test"]
fn copy_that_knows_no_current_certificate_is_refused_and_joins_again() {
    let cluster = in_process!(3);
    let [_, n2, _] = restore_across_rotations(&cluster, 3);
    let status = n2.until("the refusal", |status| status.membership.phase == Phase::Refused);
    let states: Vec<NodeState> = status.nodes.iter().map(|node| node.state).collect();
    assert_eq!(states, [NodeState::Refusing, NodeState::Isolated, NodeState::Refusing]);
    assert_force_is_neither_suggested_nor_permitted(n2, "n1,n3", "refuses this node");
    n2.run("node confirm-down n1").refused(&["refuses this node"]);
    n2.run("init --name other").refused(&["already a member"]);
    evict_and_join_again(&cluster);
}

#[test]
#[ignore = "cargo xtask test"]
fn other_cluster_at_an_address_prevents_forcing_but_a_wiped_node_does_not() {
    let cluster = in_process!(2);
    let voter = cluster.wait_until_settled(&cluster.all::<2>());
    let survivor = cluster.others(voter)[0];
    let wipe = || {
        voter.power_off();
        std::fs::remove_dir_all(voter.data_path("")).unwrap();
        voter.power_on();
        voter.start();
    };
    wipe();
    voter.ok("init --name other");
    survivor.until("the refusal", |status| status.membership.phase == Phase::Refused);
    assert_force_is_neither_suggested_nor_permitted(survivor, voter.name(), "another cluster");

    wipe();
    survivor.until("the advice to force quorum", |status| {
        status.membership.next.as_ref().is_some_and(|next| next.contains("quorum force"))
    });
    survivor.ok(&format!("quorum force --lost {0} --will-be-wiped {0}", voter.name()));
}

#[test]
#[ignore = "cargo xtask test"]
fn evicted_node_cannot_force_quorum() {
    let cluster = in_process!(3);
    let [n1, n2, n3] = cluster.all();
    n2.stop();
    cluster.wait_for_leader_among(&[n1, n3]);
    n1.ok("node evict n2");
    n2.start();
    n2.until("the eviction", |status| status.membership.phase == Phase::Evicted);
    n1.power_off();
    n3.power_off();
    assert_force_is_neither_suggested_nor_permitted(n2, "n1,n3", "was evicted");
}

#[test]
#[ignore = "cargo xtask test"]
fn witness_from_before_a_rotation_reports_that_it_is_outdated_and_joins_again() {
    let cluster = in_process!(2 of 3);
    let [n1, _, witness] = add_witness(&cluster);
    let snapshot = stop_and_copy(witness, &format!("{}/", n1.identity().cluster));
    witness.start_witness();
    n1.until("three votes", |status| status.quorum.present == 3);
    rotate_keys(n1);
    stop_and_restore(witness, snapshot);
    witness.start_witness();
    witness.until("the rejection", |status| status.membership.text.contains("outdated"));
    n1.ok("node evict n3");
    witness.join_with(n1, &n1.token("--witness")).ok();
    n1.until("three votes", |status| status.quorum.present == 3 && status.alarms.is_empty());
}

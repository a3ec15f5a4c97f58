//! A node's data directory is restored from a backup or a snapshot. If the copy is from its current incarnation, other
//! nodes cannot distinguish this from a restart, and the changes that it acknowledged since must not be lost. An older
//! copy is rejected, and the node must join again.

use crate::e2e::cluster::{Node, eventually};

const FILE: &str = "[cluster]\nname = \"shop\"\n[[group]]\nname = \"later\"\n[[group.resource]]\nname = \"it\"\n\
                    type = \"ip-address\"\naddress = \"10.99.0.170/24\"\n";

/// Copies the data directory at a single point in time, like a disk snapshot.
fn back_up(node: Node<'_>) -> Vec<(&'static str, Vec<u8>)> {
    node.daemon().freeze().unwrap();
    let files = ["cluster.redb", "events.redb", "identity.json", "incarnations.json"];
    let saved = files.map(|file| (file, node.read_file(&node.data_path(file))));
    node.daemon().thaw().unwrap();
    saved.into()
}

#[test]
#[ignore = "cargo xtask test"]
fn restored_node_does_not_elect_a_leader_that_lacks_its_acknowledged_changes() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n3.stop();
    let saved = back_up(n2);
    eventually("the two remaining nodes accept a write", || n1.apply(FILE).code == Some(0));
    let revision = n1.status().revision;
    n2.until("n2 has the change", |status| status.revision >= revision);

    n2.stop();
    n1.host().kill().unwrap();
    for (file, content) in saved {
        n2.write_file(&n2.data_path(file), content);
    }
    n2.start();
    n3.start();
    n2.wait_for_event(events::AcknowledgedChangesLost::ENTRY);
    for node in [n2, n3] {
        node.until("both nodes are up", |status| status.quorum.present == 2);
    }
    for _ in 0..30 {
        let status = n3.status();
        assert!(!status.quorum.has && status.revision < revision, "{status:?}");
    }
    let output = n2.ok("status");
    assert!(output.contains("lacks changes that the node had acknowledged"), "{output}");

    n1.host().start().unwrap();
    n1.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    for node in [n2, n3] {
        node.until("the change is applied", |status| status.revision >= revision);
    }
    assert_eq!(n3.ok("export"), FILE);
    assert!(!n2.ok("status").contains("lacks changes"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn node_from_an_old_snapshot_is_advised_to_join_again_and_the_advice_works() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    let snapshot = back_up(n2);
    n2.stop();
    n2.start();
    let started = n2.events_with_id(events::DaemonStarted::ENTRY.id).pop().unwrap();
    let incarnation = started.fields["incarnation"].as_str().unwrap();
    eventually("the other nodes to store the new incarnation", || {
        [n1, n3].iter().all(|node| node.run("backup - --allow-stale").stdout.contains(incarnation))
    });
    n2.kill();
    for (file, content) in snapshot {
        n2.write_file(&n2.data_path(file), content);
    }
    n2.start();
    let status = n2.until("it is rejected", |status| status.membership.phase == api::Phase::Duplicate);
    let advice = status.membership.next.unwrap();
    assert!(advice.contains("`steadfast node evict n2`") && advice.contains("`steadfast join"), "{advice}");
    let is_diagnosed = |node: Node<'_>| node.run("doctor").stdout.contains("SF-0037");
    eventually("the diagnosis on both sides", || is_diagnosed(n2) && is_diagnosed(n1));

    cluster.wait_for_leader_among(&[n1, n3]);
    n1.ok("node evict n2");
    n2.join_with(n1, &n1.token("--node n2")).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
    assert!(!is_diagnosed(n1));
}

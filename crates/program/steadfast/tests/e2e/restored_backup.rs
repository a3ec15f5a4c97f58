//! A node's data directory is restored from a backup made during its current incarnation, so other nodes cannot
//! distinguish this from a restart. The changes that it acknowledged after the backup must not be lost.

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
    assert_eq!(n3.ok("export"), FILE);
    assert!(!n2.ok("status").contains("lacks changes"));
}

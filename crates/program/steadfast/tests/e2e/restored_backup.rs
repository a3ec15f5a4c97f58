//! A node whose data directory is restored from a backup that was made during its present life, so that no other node can
//! tell it from a restart: the changes that it had acknowledged meanwhile are not lost.

use crate::e2e::cluster::{Node, eventually};

const FILE: &str = "[cluster]\nname = \"shop\"\n[[group]]\nname = \"later\"\n[[group.resource]]\nname = \"it\"\n\
                    type = \"ip-address\"\naddress = \"10.99.0.170/24\"\n";

/// Copies the data directory at one moment, as a snapshot of the disk does.
fn back_up(node: Node<'_>) -> Vec<(&'static str, Vec<u8>)> {
    node.daemon().freeze().unwrap();
    let files = ["cluster.redb", "events.redb", "identity.json", "incarnations.json"];
    let saved = files.map(|file| (file, node.read_file(&node.data(file))));
    node.daemon().thaw().unwrap();
    saved.into()
}

#[test]
#[ignore = "cargo xtask test"]
fn a_node_that_is_restored_from_a_backup_elects_nobody_who_lacks_what_it_had_acknowledged() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n3.stop();
    let saved = back_up(n2);
    eventually("the two of them go on", || n1.apply(FILE).code == Some(0));
    let revision = n1.status().revision;
    n2.until("it has the change", |status| status.revision >= revision);

    n2.stop();
    n1.host().kill().unwrap();
    for (file, content) in saved {
        n2.write_file(&n2.data(file), content);
    }
    n2.start();
    n3.start();
    n2.tells(events::AcknowledgedChangesLost::ENTRY);
    for node in [n2, n3] {
        node.until("both are there", |status| status.quorum.present == 2);
    }
    for _ in 0..30 {
        let status = n3.status();
        assert!(!status.quorum.has && status.revision < revision, "{status:?}");
    }
    let lacks = n2.ok("status");
    assert!(lacks.contains("lacks changes that it had acknowledged"), "{lacks}");

    n1.host().start().unwrap();
    n1.start();
    cluster.settled(&[n1, n2, n3]);
    assert_eq!(n3.ok("export"), FILE);
    assert!(!n2.ok("status").contains("lacks changes"));
}

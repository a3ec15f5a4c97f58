//! A cluster with a replicated database is restored from a backup that is older than the last promotion.

use super::{DATA_DIR, Shop};
use crate::e2e::backups::wipe_node;
use crate::e2e::cluster::eventually;

#[test]
#[ignore = "cargo xtask test --full"]
fn restored_cluster_promotes_no_replica_without_consent() {
    let Some(shop) = Shop::start(test_name!(), 3, "") else { return };
    let (first_primary, current) = shop.wait_until_protected();
    let backup = first_primary.ok("backup -");
    current.ok(&format!("group move db --to {}", current.name()));
    shop.wait_until_protected();
    shop.assert_no_row_is_lost();
    current.ok("group offline db");
    shop.cluster.nodes().for_each(wipe_node);

    // Two machines keep their data, and the third is empty.
    let empty =
        shop.cluster.others(current).into_iter().find(|node| node.name() != first_primary.name()).unwrap();
    empty.sh(&format!("rm -r {DATA_DIR}"));
    empty.start();
    assert!(empty.run_with("restore -", &backup).exited(0).stderr.contains("group promote db"));
    for node in [first_primary, current] {
        node.start();
        node.join(empty);
    }
    for old in ["n1", "n2", "n3"] {
        empty.ok(&format!("node confirm-down {old}"));
    }
    for node in [first_primary, current] {
        shop.wait_for_text(&format!("{} may be stale", node.name()));
    }
    assert!(shop.find_node(&shop.group_status(), |instance| instance["role"] == "primary").is_none());
    let promote = format!("group promote db --on {} --accept-data-loss", current.name());
    eventually("the promotion", || current.run(&promote).code == Some(0));
    assert_eq!(shop.wait_until_protected().0.name(), current.name());
    shop.assert_no_row_is_lost();
}

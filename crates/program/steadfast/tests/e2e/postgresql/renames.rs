//! The replica record belongs to the data, whatever its group is called.

use super::{Shop, configuration, power_on};
use crate::e2e::cluster::eventually;

/// The example with the group `old-db` instead of `db`.
fn former_configuration() -> String {
    configuration("").replace("\"db\"", "\"old-db\"").replace("db:primary", "old-db:primary")
}

#[test]
#[ignore = "cargo xtask test"]
fn rename_interrupts_nothing() {
    let Some(shop) = Shop::form(test_name!(), 2) else { return };
    let n1 = shop.cluster.node(1);
    n1.apply(&former_configuration()).ok();
    eventually("a replica to be in sync", || {
        shop.query("SELECT count(*) FROM pg_stat_replication WHERE sync_state <> 'async'").as_deref()
            == Some("1")
    });
    let server = || shop.query("SELECT pg_postmaster_start_time()").unwrap();
    let before = server();
    assert!(n1.apply(&configuration("")).ok().contains("~ group db renamed from old-db"));
    shop.create_table();
    assert_eq!(server(), before);

    let (_, replica) = shop.wait_until_protected();
    shop.write_during(|| drop(n1.ok(&format!("group move db --to {}", replica.name()))));
}

/// When the group had its former name, the replica was in sync.
#[test]
#[ignore = "cargo xtask test"]
fn rollback_of_a_rename_does_not_promote_a_stale_replica() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let (primary, replica) = shop.wait_until_protected();
    primary.apply(&former_configuration()).ok();
    // The replica's daemon keeps running, so that the cluster keeps its quorum without the primary.
    let receiver = shop.query_node(replica, "SELECT pid FROM pg_stat_wal_receiver").unwrap();
    replica.sh(&format!("kill -STOP {receiver}"));
    shop.assert_no_row_is_lost();
    primary.power_off();
    // If the election outlasts the lease, the node has killed the server already.
    replica.sh(&format!("kill -KILL {receiver} || test ! -e /proc/{receiver}"));
    replica.until("the replica's node to lead", |status| {
        status.quorum.has && status.leader.as_deref() == Some(replica.name())
    });
    replica.ok("config rollback");
    shop.wait_for_text("is not in sync with");
    assert_eq!(shop.query("SELECT 1"), None);
    power_on(primary);
    shop.assert_no_row_is_lost();
}

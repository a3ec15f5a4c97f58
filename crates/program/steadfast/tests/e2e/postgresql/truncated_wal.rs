//! Replicas with WAL files that are empty, too short or damaged. PostgreSQL reuses such files without a check, and ends a
//! promotion at the first damaged record.

use super::failover::lose_primary_and_restart_replica;
use super::{DATA_DIR, Shop, for_each_version, kept_dirs, power_on, run_as_postgres};
use crate::e2e::cluster::{Node, eventually};

/// An empty file, and one that ends within its first page.
const FILE_SIZES: [u64; 2] = [0, 100];

/// Truncates the file into which `replica` will receive the next WAL segment.
fn truncate_next_segment(shop: &Shop, replica: Node<'_>, bytes: u64) {
    let name = shop.query("SELECT pg_walfile_name(pg_current_wal_lsn() + (16 << 20))").unwrap();
    run_as_postgres(replica, &format!("truncate -s {bytes} {DATA_DIR}/pg_wal/{name}"));
}

fn commit_row_in_next_segment(shop: &Shop) {
    shop.query("SELECT pg_switch_wal()").unwrap();
    shop.assert_no_row_is_lost();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replica_that_starts_with_a_truncated_spare_wal_file_keeps_replaying() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("");
        let count_rows = |node| shop.query_node(node, "SELECT count(*) FROM paid");
        for bytes in FILE_SIZES {
            replica.stop();
            shop.wait_until_stale(replica);
            truncate_next_segment(shop, replica, bytes);
            replica.start();
            shop.wait_until_protected();
            commit_row_in_next_segment(shop);
            eventually("the replica to have all rows", || count_rows(replica) == count_rows(primary));
        }
        assert_eq!(kept_dirs(replica), "");
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn failover_keeps_a_row_that_the_replica_received_into_a_truncated_wal_file() {
    for_each_version(test_name!(), |shop| {
        shop.start_database("");
        for bytes in FILE_SIZES {
            let (primary, replica) = shop.wait_until_protected();
            truncate_next_segment(shop, replica, bytes);
            commit_row_in_next_segment(shop);
            primary.power_off();
            shop.assert_no_row_is_lost();
            power_on(primary);
        }
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replica_with_empty_wal_files_rejoins_without_a_clone() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("");
        shop.assert_no_row_is_lost();
        replica.power_off();
        replica.host().start().unwrap();
        replica.sh(&format!("truncate -s 0 {DATA_DIR}/pg_wal/0*[0-9A-F]"));
        shop.wait_until_stale(replica);
        replica.start();
        shop.wait_until_protected();
        assert_eq!(kept_dirs(replica), "");
        assert!(!primary.ok("events").contains("no output"));
        shop.write_during(|| primary.power_off());
    });
}

/// Commits a row that `replica` has received into a WAL file, overwrites that file, and checks that the replica is not
/// promoted after `lose_primary`.
fn assert_damaged_backlog_prevents_failover(shop: &Shop, replica: Node<'_>, lose_primary: impl FnOnce()) {
    shop.query_node(replica, "SELECT pg_wal_replay_pause()").unwrap();
    // Replay may have read ahead within the current segment.
    commit_row_in_next_segment(shop);
    let name = shop.query("SELECT pg_walfile_name(pg_current_wal_lsn())").unwrap();
    run_as_postgres(
        replica,
        &format!("dd if=/dev/zero of={DATA_DIR}/pg_wal/{name} bs=8k count=1 conv=notrunc"),
    );
    lose_primary();
    shop.wait_for_text(&format!("group promote db --on {} --accept-data-loss", replica.name()));
    shop.wait_for_text("cannot replay all WAL that it has received");
    assert!(!shop.insert_row());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replica_with_damaged_wal_waits_for_the_former_primary_or_for_consent() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("");
        assert_damaged_backlog_prevents_failover(shop, replica, || {
            lose_primary_and_restart_replica(primary, replica);
        });
        power_on(primary);
        shop.assert_no_row_is_lost();
        assert_eq!(shop.wait_until_protected().0.name(), primary.name());
        assert!(kept_dirs(replica).contains(".replaced-"));

        assert_damaged_backlog_prevents_failover(shop, replica, || primary.power_off());
        replica.ok(&format!("group promote db --on {} --accept-data-loss", replica.name()));
        shop.acknowledged.lock().unwrap().pop();
        shop.assert_no_row_is_lost();
        power_on(primary);
        shop.wait_until_protected();
    });
}

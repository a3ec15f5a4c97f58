//! Conditions that do no harm before a failover or a rejoin: they are reported, or the cluster removes them.

use super::{DATA_DIR, for_each_version, run_as_postgres};
use crate::e2e::cluster::{Node, eventually};

#[test]
#[ignore = "cargo xtask test --full"]
fn subscription_that_does_not_wait_for_the_replicas_and_a_file_of_root_raise_an_alarm() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("");
        for sql in [
            "CREATE SUBSCRIPTION orders CONNECTION 'host=127.0.0.1 port=1' PUBLICATION orders WITH (connect = false)",
            "ALTER SUBSCRIPTION orders ENABLE",
        ] {
            shop.query(sql).unwrap();
        }
        let remedy = "ALTER SUBSCRIPTION orders SET (synchronous_commit = on)";
        shop.wait_for_text(remedy);
        shop.query(remedy).unwrap();
        shop.wait_until_text_is_gone("subscription");

        for node in [primary, replica] {
            let path = format!("{DATA_DIR}/pg_hba.conf.bak");
            node.sh(&format!("cp {DATA_DIR}/pg_hba.conf {path}"));
            let remedy = format!("chown -R postgres {path}; chmod -R u+rX {path}");
            shop.wait_for_text(&remedy);
            node.sh(&remedy);
            shop.wait_until_text_is_gone("would fail");
        }
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn physical_slot_of_another_program_follows_the_primary() {
    for_each_version(test_name!(), |shop| {
        let (first, second) = shop.start_database("");
        let read_slot = |node: Node<'_>, name: &str| {
            let sql =
                format!("SELECT restart_lsn - '0/0' FROM pg_replication_slots WHERE slot_name = '{name}'");
            shop.query_node(node, &sql).and_then(|text| text.parse::<u64>().ok())
        };
        let receive_wal = |primary: Node<'_>| {
            shop.query("SELECT pg_switch_wal()").unwrap();
            shop.assert_no_row_is_lost();
            // With an empty directory, version 14 starts in the current segment, so the end must not be before that.
            let end = shop.query("SELECT pg_current_wal_flush_lsn()").unwrap();
            shop.assert_no_row_is_lost();
            let receive =
                format!("pg_receivewal -D /srv/shared/wal -S barman --synchronous --no-loop --endpos {end}");
            run_as_postgres(primary, &format!("timeout 60 {receive}"));
        };
        first.sh("install -d -o postgres /srv/shared/wal");
        shop.query("SELECT pg_create_physical_replication_slot('barman', true)").unwrap();
        shop.query_node(second, "SELECT pg_create_physical_replication_slot('own', true)").unwrap();
        receive_wal(first);
        eventually("the copy", || read_slot(second, "barman").is_some());

        first.ok(&format!("group move db --to {}", second.name()));
        shop.wait_until_protected();
        let before = read_slot(first, "barman").unwrap();
        // `pg_receivewal` is only certain to report the position at which it starts, which is in an earlier segment.
        (0..3).for_each(|_| receive_wal(second));
        let segment = |offset: u64| offset / (16 << 20);
        assert!(read_slot(second, "barman").map(segment) > Some(segment(before)));
        eventually("the former primary to release its WAL", || read_slot(first, "barman") > Some(before));
        shop.query("SELECT pg_drop_replication_slot('barman')").unwrap();
        eventually("the copy to be dropped", || read_slot(first, "barman").is_none());
        assert!(read_slot(second, "own").is_some());
    });
}

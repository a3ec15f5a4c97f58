//! Logical replication, with a real subscriber on the third host.

use super::{Shop, for_each_version, power_on, run_as_postgres};
use crate::e2e::cluster::{Node, eventually};

const LOGICAL: &str = "settings = ['wal_level = logical']";

fn query_subscriber(shop: &Shop, sql: &str) -> String {
    run_as_postgres(shop.cluster.node(3), &format!("psql -h /tmp -XAtqc \"{sql}\"")).trim().to_owned()
}

/// Subscribes to all tables with the slot `orders`.
fn subscribe(shop: &Shop, options: &str) {
    shop.query("CREATE PUBLICATION everything FOR ALL TABLES").unwrap();
    let script = "initdb --no-sync -D /tmp/subscriber
        pg_ctl -D /tmp/subscriber -l /tmp/log -o '-k /tmp -c fsync=off -c wal_retrieve_retry_interval=200ms' start";
    run_as_postgres(shop.cluster.node(3), script);
    query_subscriber(shop, "CREATE TABLE paid (token uuid)");
    let source = format!("host=10.99.0.100 user=postgres connect_timeout=2 {}", super::TIMEOUTS);
    query_subscriber(
        shop,
        &format!("CREATE SUBSCRIPTION orders CONNECTION '{source}' PUBLICATION everything {options}"),
    );
}

fn wait_until_subscriber_is_equal(shop: &Shop) {
    shop.assert_no_row_is_lost();
    let sql = "SELECT string_agg(token::text, ' ' ORDER BY token) FROM paid";
    eventually("the subscriber to have the same rows", || {
        shop.query(sql) == Some(query_subscriber(shop, sql))
    });
}

/// A copy becomes usable only when the slot has advanced beyond the point at which the copy was begun.
fn wait_until_slot_is_copied(shop: &Shop) -> (Node<'_>, Node<'_>) {
    let (primary, replica) = shop.wait_until_protected();
    eventually("the copy of the slot", || {
        shop.query("SELECT pg_log_standby_snapshot()");
        shop.insert_row();
        let copies = "SELECT count(*) FROM pg_replication_slots WHERE synced AND NOT temporary";
        shop.query_node(replica, copies).as_deref() == Some("1")
    });
    shop.wait_until_text_is_gone("missing_slots");
    (primary, replica)
}

/// Commits a row that the replica does not receive, and powers the primary off once the subscriber has had its chance.
fn lose_primary_with_unreplicated_row(shop: &Shop, primary: Node<'_>) {
    let sender =
        shop.query("SELECT pid FROM pg_stat_replication WHERE usename = 'steadfast_replication'").unwrap();
    primary.sh(&format!("kill -STOP {sender} $(pgrep -f 'steadfast monitor$')"));
    shop.query_node(primary, "SET synchronous_commit = local; INSERT INTO paid DEFAULT VALUES").unwrap();
    eventually("the subscriber's WAL sender to wait for the replica", || {
        let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'WaitForStandbyConfirmation'";
        shop.query_node(primary, waiting).as_deref() == Some("1")
    });
    primary.power_off();
}

/// The feedback for the copies must carry neither the slots of a former primary nor the snapshot of a lost replica.
fn assert_nothing_blocks_vacuum(shop: &Shop) {
    let (first, second) = shop.wait_until_protected();
    shop.query("SELECT pg_create_logical_replication_slot('plain', 'pgoutput')").unwrap();
    shop.wait_for_text("\"plain\"");
    first.ok(&format!("group move db --to {}", second.name()));
    let count = |node, condition: &str| {
        shop.query_node(node, &format!("SELECT count(*) FROM pg_replication_slots WHERE {condition}"))
    };
    eventually("the lost slot to be dropped", || count(first, "slot_name = 'plain'").as_deref() == Some("0"));
    wait_until_slot_is_copied(shop);
    let holding = "slot_type = 'physical' AND coalesce(xmin, catalog_xmin) IS NOT NULL";
    eventually("the feedback", || count(second, holding).as_deref() == Some("1"));
    first.power_off();
    eventually("the slot to release its xmin", || count(second, holding).as_deref() == Some("0"));
    power_on(first);
    // The move itself waits for the copy of a slot that is new.
    shop.wait_until_protected();
    query_subscriber(shop, "DROP SUBSCRIPTION orders");
    query_subscriber(shop, "TRUNCATE paid");
    query_subscriber(
        shop,
        "CREATE SUBSCRIPTION renewed CONNECTION 'host=10.99.0.100 user=postgres' PUBLICATION everything WITH (failover)",
    );
    eventually("the monitor to notice the slot", || {
        second.sh(&format!("cat {}/steadfast.primary-slots || true", super::DATA_DIR)) == "renewed"
    });
    second.ok(&format!("group move db --to {}", first.name()));
    query_subscriber(shop, "ALTER SUBSCRIPTION renewed RENAME TO orders");
    wait_until_subscriber_is_equal(shop);
    wait_until_slot_is_copied(shop);
}

fn assert_slot_survives(shop: &Shop) {
    let (first, second) = wait_until_slot_is_copied(shop);
    shop.write_during(|| {
        let moved = first.run(&format!("group move db --to {}", second.name()));
        assert!(moved.code == Some(0) && !moved.stderr.contains("warning"), "{}", moved.stderr);
    });
    wait_until_subscriber_is_equal(shop);

    wait_until_slot_is_copied(shop);
    lose_primary_with_unreplicated_row(shop, second);
    wait_until_subscriber_is_equal(shop);
    power_on(second);
    wait_until_slot_is_copied(shop);
    assert_nothing_blocks_vacuum(shop);

    query_subscriber(shop, "DROP SUBSCRIPTION orders");
    eventually("the copy to be dropped, and the feedback to end", || {
        let sql =
            "SELECT count(*), current_setting('hot_standby_feedback') FROM pg_replication_slots WHERE synced";
        shop.query_node(second, sql).as_deref() == Some("0|off")
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn subscriber_keeps_its_slot_from_version_17_on_and_other_slots_cause_a_warning() {
    for_each_version(test_name!(), |shop| {
        shop.start_database(LOGICAL);
        if shop.major_version() >= 17 {
            subscribe(shop, "WITH (failover)");
            assert_slot_survives(shop);
            let source = "'host=10.99.0.100 user=postgres'";
            query_subscriber(
                shop,
                &format!("CREATE SUBSCRIPTION orders CONNECTION {source} PUBLICATION everything"),
            );
        } else {
            subscribe(shop, "");
        }
        let (primary, replica) = shop.wait_until_protected();
        let warning =
            format!("warning: a promotion of {} loses the logical replication slot orders\n", replica.name());
        eventually("the warning", || primary.ok("status").contains(&warning));

        // A subscriber that does not respond must not delay the shutdown until `wal_sender_timeout`.
        primary
            .apply(&super::configuration(&format!(
                "{}\n{}",
                shop.version_key,
                LOGICAL.replace(']', ", 'wal_sender_timeout = 0']")
            )))
            .ok();
        eventually("the setting", || shop.query("SHOW wal_sender_timeout").as_deref() == Some("0"));
        shop.cluster.node(3).sh("pkill -STOP -f 'postgres: logical replicatio[n]'");
        shop.assert_no_row_is_lost();
        let moved = primary.run(&format!("group move db --to {}", replica.name()));
        assert!(moved.code == Some(0) && moved.stderr.contains(&warning), "{}", moved.stderr);
        shop.wait_until_protected();
        eventually("the event", || {
            let events = replica.events_with_id(events::LogicalSlotsLost::ENTRY.id);
            events.iter().any(|event| event.text.ends_with(": orders."))
        });
        assert!(!primary.ok("logs db").contains("immediate shutdown"));
    });
}

//! Data directories that are not what the cluster expects. Each gets a message, and none is deleted.

use super::{DATA_DIR, Shop, configuration, kept_dirs, power_on, run_as_postgres};
use crate::e2e::cluster::{Node, eventually};

fn initialize_database(node: Node<'_>) {
    run_as_postgres(node, &format!("initdb --no-sync -D {DATA_DIR}"));
}

/// Runs `change` on the disk of a node that has been powered off, before its daemon starts.
fn boot_after(node: Node<'_>, change: impl FnOnce()) {
    node.host().start().unwrap();
    change();
    node.start();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn two_databases_at_first_start_need_a_choice() {
    let Some(shop) = Shop::form(test_name!(), 2) else { return };
    let [n1, n2, _] = shop.cluster.all();
    [n1, n2].into_iter().for_each(initialize_database);
    n1.apply(&configuration("")).ok();
    shop.wait_for_text("both have data");
    n1.ok("group promote db --on n2 --accept-data-loss");
    shop.wait_for_text("move the directory away");

    n1.sh(&format!(
        "mv {DATA_DIR} /var/lib/postgresql/old; install -d -o postgres {DATA_DIR}; touch {DATA_DIR}/notes"
    ));
    shop.wait_for_text("is not a data directory");
    n1.sh(&format!("echo 12 > {DATA_DIR}/PG_VERSION"));
    shop.wait_for_text("PostgreSQL 12");
    n1.sh(&format!("rm {DATA_DIR}/notes {DATA_DIR}/PG_VERSION"));
    assert_eq!(shop.wait_until_protected().0.name(), "n2");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn database_in_debians_layout_is_adopted() {
    let Some(shop) = Shop::form(test_name!(), 2) else { return };
    let [n1, n2, _] = shop.cluster.all();
    let version = n1.sh("ls /usr/lib/postgresql | tail -n 1").trim().to_owned();
    let (dir, control) =
        (format!("/var/lib/postgresql/{version}/main"), format!("pg_ctlcluster {version} main"));
    for node in [n1, n2] {
        let create = format!("pg_createcluster {version} main -o max_connections=2{}", node.host().number());
        node.sh(&format!("rm -rf /etc/postgresql/* {dir}; install -d -o postgres /run/postgresql; {create}"));
    }
    n1.sh(&format!("rm -r {dir}; echo disabled > /etc/postgresql/{version}/main/start.conf"));
    n2.sh(&format!("{control} start"));
    run_as_postgres(n2, "psql -h /run/postgresql -c 'CREATE TABLE before_adoption AS SELECT 42 AS answer'");
    n1.apply(&configuration("").replace(DATA_DIR, &dir)).ok();
    eventually("the remedy", || n1.ok("explain db").contains(&format!("{control} stop")));
    n2.sh(&format!("echo manual > /etc/postgresql/{version}/main/start.conf"));
    eventually("the running server", || {
        n1.ok("explain db").contains("a server that the cluster did not start")
    });
    n2.sh(&format!("{control} stop"));

    // The replica's own `max_connections` is too low for a standby of this primary.
    shop.create_table();
    shop.write_during(|| n2.power_off());
    assert_eq!(shop.query("SELECT answer FROM before_adoption").as_deref(), Some("42"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn emptied_or_restored_last_primary_is_not_promoted() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let (primary, replica) = shop.wait_until_protected();
    primary.sh(&format!("cp -a {DATA_DIR} /var/lib/postgresql/backup || true"));
    // Writes after the backup, until the record has a later position.
    let revision = || primary.status().revision;
    for _ in 0..3 {
        let before = revision();
        eventually("a recorded position", || shop.insert_row() && revision() > before);
    }
    primary.apply(&configuration("synchronous_replicas = 0")).ok();
    shop.wait_until_stale(replica);
    primary.power_off();
    boot_after(primary, || drop(primary.sh(&format!("mv {DATA_DIR} /var/lib/postgresql/current"))));
    shop.wait_for_text(&format!("{} has no data", primary.name()));
    primary.sh(&format!("mv /var/lib/postgresql/backup {DATA_DIR}"));
    shop.wait_for_text("has older data than it had before");
    assert_eq!(kept_dirs(replica), "");

    primary.power_off();
    let restore = format!("rm -r {DATA_DIR}; mv /var/lib/postgresql/current {DATA_DIR}");
    boot_after(primary, || drop(primary.sh(&restore)));
    shop.assert_no_row_is_lost();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replica_beyond_the_wal_retention_is_cloned_again() {
    let keys = "settings = [\"max_slot_wal_keep_size = 1MB\", \"wal_keep_size = 0\"]";
    let Some(shop) = Shop::start(test_name!(), 2, keys) else { return };
    let (_, replica) = shop.wait_until_protected();
    replica.power_off();
    for _ in 0..4 {
        shop.assert_no_row_is_lost();
        shop.query("SELECT pg_switch_wal()").and_then(|_| shop.query("CHECKPOINT")).unwrap();
    }
    // What an interrupted clone leaves behind must not be in the way.
    boot_after(replica, || drop(run_as_postgres(replica, &format!("mkdir -p {DATA_DIR}.incomplete/base"))));
    shop.wait_until_protected();
    assert_eq!(kept_dirs(replica).trim(), format!("{DATA_DIR}.replaced-1"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn slow_clone_shows_progress_and_survives_an_interruption() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let (primary, replica) = shop.wait_until_protected();
    replica.power_off();
    let throttle = format!(
        "tc qdisc replace dev {} root tbf rate 8mbit burst 64kb latency 20ms",
        lab::Network::First.interface()
    );
    primary.sh(&throttle);
    boot_after(replica, || drop(replica.sh(&format!("rm -r {DATA_DIR}"))));
    eventually("progress", || {
        Shop::instances_of(&shop.group_status()).any(|instance| instance["percent_done"].as_u64() > Some(0))
    });
    replica.power_off();
    primary.sh(&format!("tc qdisc del dev {} root", lab::Network::First.interface()));
    power_on(replica);
    shop.wait_until_protected();
    assert_eq!(kept_dirs(replica), "");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn port_in_use_and_full_disk_are_reported_and_clear_by_themselves() {
    let Some(shop) = Shop::form(test_name!(), 2) else { return };
    let [n1, n2, _] = shop.cluster.all();
    let disk = n2.host().small_disk("/var/lib/postgresql", 300 << 20).unwrap();
    n2.sh("chown postgres /var/lib/postgresql");
    let listener = n2.within(|| std::net::TcpListener::bind("0.0.0.0:5432").unwrap());
    n1.apply(&configuration("")).ok();
    eventually("the port", || n1.ok("explain db").contains("is already listening on 0.0.0.0:5432"));
    shop.wait_for_text("waits for n2 to report whether it has data");
    drop(listener);
    shop.create_table();

    n1.ok("group move db --to n2");
    shop.wait_until_protected();
    disk.fill().unwrap();
    shop.wait_for_text("is full");
    n1.ok("group move db --to n1");
    shop.assert_no_row_is_lost();
    disk.free().unwrap();
    shop.wait_until_protected();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replica_that_is_promoted_by_hand_is_cloned_again() {
    let Some(shop) = Shop::start(test_name!(), 3, "") else { return };
    let (primary, in_sync) = shop.wait_until_protected();
    let spare =
        shop.instance_nodes().find(|it| ![primary.name(), in_sync.name()].contains(&it.name())).unwrap();
    shop.assert_no_row_is_lost();
    primary.ok("maintenance on db");
    run_as_postgres(primary, &format!("pg_ctl -D {DATA_DIR} stop -m fast"));
    // It takes the timeline that the cluster gives to its next primary.
    run_as_postgres(spare, &format!("pg_ctl -D {DATA_DIR} promote --no-wait"));
    eventually("the promotion to be noticed", || {
        spare.sh(&format!("ls {DATA_DIR}")).contains("steadfast.unclaimed-timeline")
    });
    primary.run("maintenance off db");
    shop.assert_no_row_is_lost();
    let count = |node| shop.query_node(node, "SELECT count(*) FROM paid");
    eventually("the replica to have all rows", || count(spare).as_deref() == Some("2"));
    assert!(kept_dirs(spare).contains("replaced"));
}

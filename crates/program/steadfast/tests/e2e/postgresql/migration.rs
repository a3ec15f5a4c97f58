//! A group that follows a primary outside the cluster, and takes its place.
// needs-packages-full: patroni, etcd-server, python3-etcd

use super::newer_version::NewerVersion;
use super::{Shop, configuration, for_each_version, kept_dirs, run_as_postgres};
use crate::e2e::cluster::{Node, eventually};

const PASSWORD: &str = r"a:b\c 'd";
const CREATE_TABLE: &str = "CREATE TABLE paid (token uuid DEFAULT gen_random_uuid())";
const PROMOTE: &str = "group promote db --on n1";

fn follow(shop: &Shop, servers: &str) {
    let keys = format!("{}\nsource = [{servers}]\nsource_password = {{ secret = 'old' }}", shop.version_key);
    shop.cluster.node(1).apply(&configuration(&keys)).ok();
}

fn set_password(shop: &Shop, password: &str) {
    shop.cluster.node(1).run_with("secret set old", password).ok();
}

fn wait_for_source(shop: &Shop, state: &str) {
    eventually(&format!("both instances to find the source {state}"), || {
        Shop::instances_of(&shop.group_status()).filter(|instance| instance["source"] == state).count() == 2
    });
}

/// Writes a row to the outside primary, on the third host.
fn insert_outside(shop: &Shop, port: u16) {
    let script = format!("psql -h /tmp -p {port} -XAtqc 'INSERT INTO paid DEFAULT VALUES RETURNING token'");
    let token = run_as_postgres(shop.cluster.node(3), &script).trim().to_owned();
    shop.acknowledged.lock().unwrap().push(token);
}

fn assert_promotion_loses_nothing(shop: &Shop) {
    wait_for_source(shop, "stopped");
    shop.cluster.node(1).ok(PROMOTE);
    shop.assert_no_row_is_lost();
    let (primary, replica) = shop.wait_until_protected();
    assert_eq!((primary.name(), kept_dirs(replica).as_str()), ("n1", ""));
    shop.write_during(|| primary.power_off());
}

fn control_source(source: Node<'_>, action: &str) {
    run_as_postgres(source, &format!("pg_ctl -D /tmp/old -l /tmp/log -o '-k /tmp -h 0.0.0.0' {action}"));
}

/// Prepares the source as the manual does. Without `wal_keep_size`, the checkpoint for one node's base backup can remove
/// WAL that the other node has yet to stream.
fn create_source(source: Node<'_>) {
    run_as_postgres(
        source,
        "initdb --no-sync -D /tmp/old; echo host replication all all scram-sha-256 >>/tmp/old/pg_hba.conf
         echo wal_keep_size = 256MB >>/tmp/old/postgresql.conf",
    );
    control_source(source, "start");
    source.write_file(
        "/tmp/setup.sql",
        format!("CREATE ROLE replicator LOGIN REPLICATION PASSWORD $${PASSWORD}$$; {CREATE_TABLE}"),
    );
    run_as_postgres(source, "psql -h /tmp -Xf /tmp/setup.sql");
}

/// A WAL receiver reports that it streams as soon as it has logged in, but a shutdown serves only those that do.
fn stop_source_once_both_stream(shop: &Shop, source: Node<'_>) {
    let count = "psql -h /tmp -XAtc \"SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'\"";
    eventually("both instances to stream", || run_as_postgres(source, count).trim() == "2");
    wait_for_source(shop, "running");
    control_source(source, "stop");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn copy_is_promoted_only_after_a_clean_shutdown_of_its_source() {
    for_each_version(test_name!(), |shop| {
        let [n1, n2, source] = shop.cluster.all();
        create_source(source);
        set_password(shop, "mistyped");
        follow(shop, "'10.99.0.3:5432'");
        shop.wait_for_text("password authentication failed");
        set_password(shop, PASSWORD);
        wait_for_source(shop, "running");
        n1.run(PROMOTE).refused(&["the outside primary is running"]);

        insert_outside(shop, 5432);
        control_source(source, "stop -m immediate");
        shop.wait_for_text("its shutdown checkpoint has not arrived");
        wait_for_source(shop, "unknown");
        n1.run(PROMOTE).refused(&["may have writes that n1 lacks", "--accept-data-loss"]);
        control_source(source, "start");
        stop_source_once_both_stream(shop, source);
        wait_for_source(shop, "stopped");

        source.sh("nft add table inet t; nft add chain inet t in '{ type filter hook input priority 0; }'
                   nft add rule inet t in tcp dport 5432 drop");
        control_source(source, "start");
        insert_outside(shop, 5432);
        wait_for_source(shop, "unknown");
        n1.run(PROMOTE).refused(&["port 5432 of 10.99.0.3 is unreachable"]);
        // The copy's log still ends with the earlier shutdown checkpoint.
        control_source(source, "stop");
        source.sh("nft delete table inet t");
        shop.wait_for_text("may have run since this instance last streamed");
        wait_for_source(shop, "unknown");
        n1.run(PROMOTE).refused(&["may have writes that n1 lacks"]);
        control_source(source, "start");
        wait_for_source(shop, "running");

        set_password(shop, "mistyped");
        for copy in [n1, n2] {
            eventually("the new password", || {
                copy.sh("cat /run/steadfast-postgresql/*/source.pgpass").contains("mistyped")
            });
        }
        control_source(source, "restart");
        insert_outside(shop, 5432);
        shop.wait_for_text("password authentication failed");
        assert!(!shop.group_status().to_string().contains("reclone"));
        set_password(shop, PASSWORD);
        stop_source_once_both_stream(shop, source);
        assert_promotion_loses_nothing(shop);
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn older_source_is_followed_although_its_first_host_drops_packets() {
    let Some(newer) = NewerVersion::find_or_skip(test_name!()) else { return };
    let Some(shop) = Shop::form(test_name!(), 2) else { return };
    let [n1, n2, source] = shop.cluster.all();
    newer.install_on(n1);
    newer.install_on(n2);
    create_source(source);
    source.sh("nft add table inet t; nft add chain inet t in '{ type filter hook input priority 0; }'
               nft add rule inet t in tcp dport 5433 drop");
    set_password(&shop, PASSWORD);
    follow(&shop, "'10.99.0.3:5433', '10.99.0.3:5432'");
    wait_for_source(&shop, "running");
    insert_outside(&shop, 5432);

    source.sh("nft delete table inet t");
    stop_source_once_both_stream(&shop, source);
    assert_promotion_loses_nothing(&shop);
    assert!(shop.major_version() < newer.major);
}

/// Starts a member of a Patroni cluster on the third host.
fn start_patroni(host: Node<'_>, port: u16) {
    let (api, bin_dir) =
        (format!("127.0.0.1:{}", port + 1_000), host.sh("ls -d /usr/lib/postgresql/*/bin | tail -n 1"));
    let config = serde_json::json!({
        "scope": "old", "name": format!("m{port}"),
        "restapi": {"listen": api, "connect_address": api},
        "etcd3": {"hosts": "127.0.0.1:2379"},
        // Lab hosts see this machine's /dev: its watchdog must never be armed.
        "watchdog": {"mode": "off"},
        "bootstrap": {"dcs": {"loop_wait": 1, "postgresql": {"parameters": {"max_connections": 120}}}},
        "postgresql": {
            "listen": format!("0.0.0.0:{port}"), "connect_address": format!("10.99.0.3:{port}"),
            "bin_dir": bin_dir.trim(), "data_dir": format!("/tmp/m{port}"), "pgpass": format!("/tmp/m{port}.pgpass"),
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator", "password": "patroni"}},
            "pg_hba": ["local all all trust", "host all postgres 127.0.0.1/32 trust", "host replication replicator all md5"],
            "parameters": {"unix_socket_directories": "/tmp"},
        },
    });
    host.write_file(&format!("/tmp/m{port}.yml"), config.to_string());
    run_as_postgres(
        host,
        &format!("unset PGHOST; patroni /tmp/m{port}.yml >/tmp/m{port}.log 2>&1 & echo $! >/tmp/m{port}.pid"),
    );
    eventually("Patroni's server", || {
        host.try_sh(&format!("grep -q 'no action' /tmp/m{port}.log")).code == Some(0)
    });
}

fn stop_patroni(host: Node<'_>, port: u16) {
    host.sh(&format!("kill $(cat /tmp/m{port}.pid)"));
    eventually("Patroni to stop", || {
        host.try_sh(&format!("kill -0 $(cat /tmp/m{port}.pid)")).code != Some(0)
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn group_takes_over_from_patroni_once_all_its_members_are_stopped() {
    if !["patroni", "etcd"].iter().all(|name| std::path::Path::new("/usr/bin").join(name).exists()) {
        return lab::skip(test_name!(), "Patroni or etcd is not installed");
    }
    let Some(shop) = Shop::form(test_name!(), 2) else { return };
    let [n1, _, old] = shop.cluster.all();
    old.sh("etcd --data-dir /tmp/etcd >/tmp/etcd.log 2>&1 &");
    [5433, 5434].into_iter().for_each(|port| start_patroni(old, port));
    run_as_postgres(old, &format!("psql -h /tmp -p 5433 -Xc '{CREATE_TABLE}'"));
    set_password(&shop, "patroni");
    follow(&shop, "'10.99.0.3:5434', '10.99.0.3:5433'");
    wait_for_source(&shop, "running");
    insert_outside(&shop, 5433);

    // The mistake that the guide warns of: the other member takes over.
    stop_patroni(old, 5433);
    eventually("Patroni's failover", || {
        run_as_postgres(old, "psql -h /tmp -p 5434 -XAtc 'SELECT pg_is_in_recovery()'").trim() == "f"
    });
    insert_outside(&shop, 5434);
    n1.run(PROMOTE).refused(&["the outside primary"]);
    eventually("both instances to have the row", || {
        shop.instance_nodes()
            .all(|node| shop.query_node(node, "SELECT count(*) FROM paid").as_deref() == Some("2"))
    });
    stop_patroni(old, 5434);
    assert_promotion_loses_nothing(&shop);
}

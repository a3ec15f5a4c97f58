//! Instances that start under adverse conditions: after a power cut, behind the cluster's back, or for an adoption.

use super::failover::{lose_primary_and_restart_replica, lose_primary_with_unreplicated_wal};
use super::{DATA_DIR, Shop, for_each_version, kept_dirs, power_on, run_as_postgres};
use crate::e2e::cluster::{Node, eventually};

/// Starts a server as a unit of the distribution would, and prints whether it is a standby.
fn outside_start() -> String {
    format!(
        "if pg_ctl -D {DATA_DIR} -l /tmp/outside.log -o '-k /tmp' start >/dev/null 2>&1; then
             psql -h /tmp -XAtc 'SELECT pg_is_in_recovery()'; pg_ctl -D {DATA_DIR} stop >/dev/null
         else cat /tmp/outside.log; fi"
    )
}

#[test]
#[ignore = "cargo xtask test --full"]
fn start_outside_the_cluster_gives_no_writable_server() {
    for_each_version(test_name!(), |shop| {
        let (first, second) = shop.start_database("");
        // The crash of a backend restarts the server's processes, which the protection must not prevent.
        shop.write_during(|| drop(first.sh("pkill -KILL -f 'postgres: walwrite[r]'")));
        let (primary, _) = shop.wait_until_protected();
        assert_eq!(primary.name(), first.name());

        shop.write_during(|| first.power_off());
        first.host().start().unwrap();
        let output = run_as_postgres(first, &outside_start());
        assert!(output.contains("postmaster.opts"), "{output}");
        first.start();
        shop.wait_until_protected();

        first.ok("group offline db");
        assert_eq!(run_as_postgres(second, &outside_start()).trim(), "t");
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn power_cut_during_the_restart_of_a_primary_allows_no_start_outside_the_cluster() {
    for_each_version(test_name!(), |shop| {
        let (primary, _) = shop.start_database("");
        let options = format!("{DATA_DIR}/postmaster.opts");
        // The link keeps the file system from giving the same inode number to the new file.
        let before = primary.sh(&format!("ln {options} {DATA_DIR}.old-options; stat -c %i {options}"));
        primary.ok("resource restart db/postgres");
        eventually("a new read-only file with the options", || {
            let found = primary.sh(&format!("find {options} -type f -perm 400 -size +0 -printf '%i\\n'"));
            !found.is_empty() && found != before
        });
        shop.wait_until_protected();

        // Until the next boot, the server hangs in its start.
        primary.write_file("/tmp/hang", "#!/bin/sh\ntouch /tmp/starting; exec sleep 600\n");
        primary.sh(&format!(
            "chmod 755 /tmp/hang; mount --bind /tmp/hang $(readlink /proc/$(head -n 1 {DATA_DIR}/postmaster.pid)/exe)"
        ));
        shop.write_during(|| {
            primary.ok("resource restart db/postgres");
            eventually("the start", || primary.try_sh("test -e /tmp/starting").code == Some(0));
            primary.power_off();
        });
        primary.host().start().unwrap();
        let output = run_as_postgres(primary, &outside_start());
        assert!(output.contains("postmaster.opts"), "{output}");
        primary.start();
        shop.wait_until_protected();
        assert!(!kept_dirs(primary).contains("replaced"), "the former primary was cloned again");
    });
}

/// If `replica` restarts after this, it accepts no connections until it follows a primary.
fn make_restartpoint_with_many_open_subtransactions(shop: &Shop, primary: Node<'_>, replica: Node<'_>) {
    shop.open_session(
        primary,
        &format!("BEGIN{}", "; SAVEPOINT s; INSERT INTO paid DEFAULT VALUES".repeat(100)),
    );
    shop.query("CHECKPOINT").unwrap();
    let checkpoint = |node| shop.query_node(node, "SELECT checkpoint_lsn FROM pg_control_checkpoint()");
    eventually("a restartpoint", || {
        shop.query_node(replica, "CHECKPOINT").is_some() && checkpoint(replica) == checkpoint(primary)
    });
    shop.assert_no_row_is_lost();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn restarted_replica_that_accepts_no_connections_is_promoted_with_intact_wal() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("");
        make_restartpoint_with_many_open_subtransactions(shop, primary, replica);
        lose_primary_and_restart_replica(primary, replica);
        shop.assert_no_row_is_lost();
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn database_returns_after_a_checkpoint_with_many_open_subtransactions() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("");
        make_restartpoint_with_many_open_subtransactions(shop, primary, replica);
        [replica, primary].into_iter().for_each(|node| node.power_off());
        [replica, primary].into_iter().for_each(power_on);
        shop.assert_no_row_is_lost();
        shop.wait_until_protected();
        shop.instance_nodes()
            .for_each(|node| assert!(!kept_dirs(node).contains("replaced"), "{}", node.name()));
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn primary_is_rewound_although_much_wal_follows_its_last_checkpoint() {
    for_each_version(test_name!(), |shop| {
        let (primary, _) = shop.start_database("settings = ['wal_keep_size = 0']");
        shop.query("CHECKPOINT").unwrap();
        for _ in 0..5 {
            shop.assert_no_row_is_lost();
            shop.query("SELECT pg_switch_wal()").unwrap();
        }
        shop.assert_no_row_is_lost();
        lose_primary_with_unreplicated_wal(shop, primary);
        shop.query("CHECKPOINT").unwrap();
        power_on(primary);
        shop.wait_until_protected();
        let kept = kept_dirs(primary);
        assert!(kept.contains("diverged-wal") && !kept.contains("replaced"), "{kept}");
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn clone_that_does_not_fit_is_not_begun_and_names_the_data_to_remove() {
    for_each_version(test_name!(), |shop| {
        let (_, replica) = shop.start_database("");
        shop.query("CREATE TABLE ballast AS SELECT repeat('x', 1000) FROM generate_series(1, 50000)")
            .unwrap();
        replica.power_off();
        replica.host().start().unwrap();
        let _disk = replica.host().small_disk("/var/lib/postgresql", 300 << 20).unwrap();
        replica.sh(&format!("chown postgres /var/lib/postgresql; fallocate -l 200M {DATA_DIR}.replaced-1"));
        replica.start();
        shop.wait_for_text(&format!("run `rm -r {DATA_DIR}.replaced-1`"));
        replica.sh(&format!("rm -r {DATA_DIR}.replaced-1"));
        shop.wait_until_protected();
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn timeouts_and_trigger_file_of_the_administrator_do_not_prevent_a_clone() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("");
        let major = shop.major_version();
        if major < 16 {
            primary.sh(&format!("echo \"promote_trigger_file = 'PG_VERSION'\" >>{DATA_DIR}/postgresql.conf"));
        }
        for name in ["statement_timeout"].into_iter().chain((major >= 17).then_some("transaction_timeout")) {
            shop.query(&format!("ALTER ROLE steadfast_replication SET {name} = '1ms'")).unwrap();
        }
        replica.stop();
        replica.sh(&format!("rm -r {DATA_DIR}"));
        shop.wait_until_stale(replica);
        replica.start();
        shop.wait_until_protected();
        assert_eq!(kept_dirs(replica), "");
        assert!(!replica.daemon().log().contains("was not checked"));
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn clone_warns_of_a_failed_clone_command_and_of_an_unknown_size() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("clone_command = 'echo no backup set >&2; exit 1'");
        shop.query("REVOKE EXECUTE ON FUNCTION pg_tablespace_size(oid) FROM PUBLIC").unwrap();
        replica.stop();
        replica.sh(&format!("rm -r {DATA_DIR}"));
        shop.wait_until_stale(replica);
        // The copy waits for its checkpoint.
        primary.sh("pkill -STOP -f 'postgres: checkpointe[r]'");
        replica.start();
        for warning in [
            "the free space for the clone was not checked",
            "permission denied for function pg_tablespace_size",
            "the primary is copied, because `clone_command` failed: no backup set",
        ] {
            shop.wait_for_text(warning);
            eventually("the warning in the log", || replica.daemon().log().contains(warning));
        }
        primary.sh("pkill -CONT -f 'postgres: checkpointe[r]'");
        shop.wait_until_protected();
        shop.wait_until_text_is_gone("was not checked");
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn adoption_reports_a_missing_tablespace_and_unlogged_tables_beforehand() {
    for_each_version(test_name!(), |shop| {
        let n1 = shop.cluster.node(1);
        let script = format!(
            "initdb --no-sync -D {DATA_DIR}; mkdir /var/lib/postgresql/space
             pg_ctl -D {DATA_DIR} -l /tmp/log -o '-k /tmp' start
             psql -h /tmp -X -c \"CREATE TABLESPACE space LOCATION '/var/lib/postgresql/space'\" \
                 -c 'CREATE UNLOGGED TABLE cache TABLESPACE space AS SELECT 1'
             pg_ctl -D {DATA_DIR} stop; mv /var/lib/postgresql/space /var/lib/postgresql/unmounted
             if grep -qx 14 {DATA_DIR}/PG_VERSION; then
                 echo \"stats_temp_directory = '/run/postgresql/14-main.pg_stat_tmp'\" >> {DATA_DIR}/postgresql.conf
             fi"
        );
        run_as_postgres(n1, &script);
        shop.apply_on(n1, "");
        eventually("the tablespace", || n1.ok("explain db").contains("/var/lib/postgresql/space"));
        n1.sh("mv /var/lib/postgresql/unmounted /var/lib/postgresql/space");
        shop.wait_for_text("has rows in unlogged tables");
        shop.wait_for_text("n2 is empty, and n1 has data");
        assert!(!n1.ok("status").contains("--on n2 --accept-data-loss"));
        n1.sh(&format!("touch {DATA_DIR}/steadfast.discard-unlogged"));
        shop.create_table();
        assert!(!n1.ok("logs db").contains("pg_stat_tmp"));
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replica_rejoins_although_restore_command_is_slow() {
    for_each_version(test_name!(), |shop| {
        let (_, replica) = shop.start_database("");
        replica.stop();
        run_as_postgres(
            replica,
            &format!(
                "echo \"restore_command = 'sleep 0.6; cp /absent/%f %p'\" >>{DATA_DIR}/postgresql.auto.conf"
            ),
        );
        shop.wait_until_stale(replica);
        replica.start();
        shop.wait_until_protected();
        assert_eq!(kept_dirs(replica), "");
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn primary_is_rewound_although_all_ordinary_connections_are_taken() {
    for_each_version(test_name!(), |shop| {
        let (first, second) =
            shop.start_database("settings = ['max_connections = 20', 'superuser_reserved_connections = 5']");
        shop.query("CREATE ROLE app LOGIN").unwrap();
        lose_primary_with_unreplicated_wal(shop, first);
        let psql = "psql -h 10.99.0.100 -U app -d postgres -X";
        run_as_postgres(
            second,
            &format!(
                "for n in $(seq 20); do (while :; do {psql} -c 'SELECT pg_sleep(600)' || sleep 1; done) >/dev/null 2>&1 & done"
            ),
        );
        eventually("a refused connection", || {
            second.try_sh(&format!("{psql} -c SELECT")).stderr.contains("reserved")
        });
        power_on(first);
        shop.wait_until_protected();
        assert!(!kept_dirs(first).contains("replaced"), "the former primary was cloned again");
        eventually("the role to lose its privilege", || {
            shop.query("SELECT rolsuper FROM pg_roles WHERE rolname = 'steadfast_replication'").as_deref()
                == Some("f")
        });
    });
}

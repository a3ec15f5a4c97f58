//! Servers that run, but that do not commit, replay or let the cluster in.

use super::{DATA_DIR, Shop, for_each_version, power_on, run_as_postgres};
use crate::e2e::cluster::{Node, eventually};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

const DATA_DISK: &str = "/var/lib/postgresql";

/// A frozen file system. A process outside the lab thaws it when its input is closed, even if the test is killed.
struct Freeze(Child);

impl Freeze {
    fn begin(node: Node<'_>) -> Self {
        let dir = node.within(|| std::fs::File::open(DATA_DISK)).unwrap();
        let mut thaw = Command::new("sh");
        thaw.args(["-c", "read line; exec fsfreeze --unfreeze /proc/self/fd/1"]);
        let freeze = Self(thaw.stdin(Stdio::piped()).stdout(dir).process_group(0).spawn().unwrap());
        node.sh(&format!("fsfreeze --freeze {DATA_DISK}"));
        freeze
    }
}

impl Drop for Freeze {
    fn drop(&mut self) {
        drop(self.0.wait());
    }
}

fn signal_postmaster(node: Node<'_>, signal: &str) {
    node.sh(&format!("kill -{signal} $(head -n 1 {DATA_DIR}/postmaster.pid)"));
}

fn start_time(shop: &Shop) -> Option<String> {
    shop.query("SELECT pg_postmaster_start_time()")
}

#[test]
#[ignore = "cargo xtask test --full"]
fn primary_with_a_frozen_disk_is_replaced_or_else_raises_an_alarm() {
    for_each_version(test_name!(), |shop| {
        for node in shop.instance_nodes() {
            node.sh(&format!(
                "truncate -s 1G /srv/disk; mkfs.ext4 -q /srv/disk; mount -o loop /srv/disk {DATA_DISK}; chown postgres {DATA_DISK}"
            ));
        }
        let (first, second) = shop.start_database("flush_timeout = '5s'");
        shop.assert_no_row_is_lost();
        let first_freeze = Freeze::begin(first);
        shop.assert_no_row_is_lost();
        assert_eq!(shop.query_node(second, "SELECT pg_is_in_recovery()").as_deref(), Some("f"));

        shop.wait_until_stale(first);
        let (started, second_freeze) = (start_time(shop), Freeze::begin(second));
        eventually("the alarm", || {
            let is_stalled = |instance: &serde_json::Value| {
                instance["problem"].to_string().contains("no WAL could be flushed for 5 s")
            };
            shop.find_node(&shop.group_status(), is_stalled).is_some_and(|node| node.name() == second.name())
        });
        drop((first_freeze, second_freeze));
        shop.assert_no_row_is_lost();
        shop.wait_until_protected();
        assert_eq!(start_time(shop), started, "a primary without a successor must keep running");
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn instance_whose_files_are_deleted_fails_unless_it_is_the_last() {
    for_each_version(test_name!(), |shop| {
        let (first, second) = shop.start_database("");
        let delete_files = |node: Node<'_>| drop(node.sh(&format!("cd {DATA_DIR}; rm -r base global")));
        let replace_data = |node: Node<'_>| {
            shop.wait_until_stale(node);
            node.sh(&format!("mv {DATA_DIR} $(mktemp -d -p {DATA_DISK})"));
            assert_eq!(shop.wait_until_protected().0.name(), second.name());
        };
        shop.write_during(|| delete_files(first));
        replace_data(first);
        delete_files(first);
        replace_data(first);

        shop.write_during(|| first.power_off());
        let started = start_time(shop);
        second.sh(&format!("cd {DATA_DIR}; mv base base.moved"));
        shop.wait_for_text("shop/base is missing");
        second.sh(&format!("cd {DATA_DIR}; mv base.moved base"));
        shop.assert_no_row_is_lost();
        assert_eq!(start_time(shop), started);
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn primary_that_another_program_shuts_down_is_replaced_or_restarted() {
    for_each_version(test_name!(), |shop| {
        let (first, second) = shop.start_database("");
        shop.open_session(first, "BEGIN");
        shop.write_during(|| signal_postmaster(first, "TERM"));
        assert_eq!(shop.wait_until_protected().0.name(), second.name());

        shop.write_during(|| first.power_off());
        shop.open_session(second, "BEGIN");
        shop.write_during(|| signal_postmaster(second, "TERM"));
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn full_connection_pool_and_read_only_default_are_no_failure() {
    for_each_version(test_name!(), |shop| {
        let settings = "'max_connections = 10'";
        let (primary, _) = shop.start_database(&format!("flush_timeout = '3s'\nsettings = [{settings}]"));
        // A new database is created with a higher limit, which takes a restart to lower.
        eventually("the limit", || shop.query("SHOW max_connections").as_deref() == Some("10"));
        shop.wait_until_text_is_gone("degraded\":\"");
        let started = start_time(shop);
        shop.query("ALTER DATABASE postgres SET default_transaction_read_only = on").unwrap();
        let log = run_as_postgres(
            primary,
            "for i in $(seq 12); do psql -Xc 'SELECT pg_sleep(12)' 2>&1 & done; wait",
        );
        assert!(log.contains("too many clients"), "{log}");
        assert_eq!(start_time(shop), started);
        assert!(shop.group_status()["degraded"].is_null(), "{}", shop.group_status());
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn blocked_replay_is_shown_and_does_not_block_a_promotion() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("settings = ['max_standby_streaming_delay = -1']");
        shop.query_node(replica, "SELECT pg_wal_replay_pause()").unwrap();
        shop.assert_no_row_is_lost();
        shop.wait_for_text("replay is paused");
        shop.query_node(replica, "SELECT pg_wal_replay_resume()").unwrap();
        shop.wait_until_text_is_gone("replay");

        // Such a transaction holds a lock, but no snapshot.
        shop.open_session(replica, "BEGIN; SELECT FROM paid");
        shop.query("ALTER TABLE paid ADD note text").unwrap();
        eventually("the lag", || primary.ok("status").contains("to replay"));
        shop.write_during(|| primary.power_off());
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replica_restarts_when_the_primary_raises_a_limit() {
    for_each_version(test_name!(), |shop| {
        let (first, second) = shop.start_database("");
        // Only the node that becomes the primary gets the higher limit.
        shop.query_node(second, "ALTER SYSTEM SET max_connections = 222").unwrap();
        let before = shop.query_node(second, "SELECT pg_postmaster_start_time()");
        signal_postmaster(second, "INT");
        eventually("the restart", || {
            shop.query_node(second, "SELECT pg_postmaster_start_time()")
                .is_some_and(|time| Some(time) != before)
        });
        shop.wait_until_protected();
        eventually("the move", || {
            first.run(&format!("group move db --to {}", second.name())).code == Some(0)
        });
        eventually("the higher limit", || {
            shop.query_node(first, "SHOW max_connections").as_deref() == Some("222")
        });
        shop.wait_until_protected();
        shop.write_during(|| second.power_off());
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn roles_that_a_failover_needs_are_repaired_and_other_refusals_are_reported() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("");
        shop.query(
            "ALTER ROLE postgres NOLOGIN; \
             ALTER ROLE steadfast_replication NOLOGIN NOREPLICATION PASSWORD 'other' VALID UNTIL '2000-01-01'; \
             REVOKE ALL ON FUNCTION pg_ls_waldir() FROM steadfast_replication",
        )
        .unwrap();
        let repaired = "SELECT rolreplication FROM pg_roles WHERE rolname = 'steadfast_replication'";
        eventually("the repair", || shop.query_node(replica, repaired).as_deref() == Some("t"));
        super::failover::lose_primary_with_unreplicated_wal(shop, primary);
        power_on(primary);
        shop.wait_until_protected();

        let allow = |allowed| {
            format!(
                "psql -X template1 -h 10.99.0.100 -c 'ALTER DATABASE postgres ALLOW_CONNECTIONS {allowed}'"
            )
        };
        run_as_postgres(replica, &allow(false));
        shop.wait_for_text("refuses new connections");
        run_as_postgres(replica, &allow(true));
        shop.wait_until_text_is_gone("refuses new connections");
    });
}

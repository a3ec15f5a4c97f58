//! Every wait ends in a next step, or in an alarm whose remedy works.

use super::{DATA_DIR, Shop, for_each_version, kept_dirs, power_on, run_as_postgres};
use crate::e2e::cluster::{Node, eventually};

/// An archive that is empty, and that does not respond while `/run/blocked` exists.
const ARCHIVE: &str =
    "settings = [\"restore_command = 'while [ -e /run/blocked ]; do sleep 1; done; false'\"]";

/// Runs the command that the status names for damaged data on `node`.
fn follow_clone_remedy(shop: &Shop, node: Node<'_>) {
    let command = format!("group reclone db --on {}", node.name());
    shop.wait_for_text(&format!("steadfast {command}"));
    shop.cluster.node(1).ok(&command);
    shop.wait_until_protected();
}

#[test]
#[ignore = "cargo xtask test"]
fn archive_that_does_not_respond_prevents_neither_a_move_nor_a_failover() {
    for_each_version(test_name!(), |shop| {
        let (first, second) = shop.start_database(ARCHIVE);
        shop.instance_nodes().for_each(|node| node.write_file("/run/blocked", ""));
        shop.write_during(|| drop(first.ok(&format!("group move db --to {}", second.name()))));
        assert_eq!(shop.wait_until_protected().0.name(), second.name());
        shop.write_during(|| second.power_off());
        assert_eq!(kept_dirs(first), "");
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn replica_with_damaged_data_names_the_cause_and_is_cloned_again_on_request() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("settings = ['logging_collector = on']");
        for (arguments, words) in [
            (format!("db --on {}", primary.name()), "it is the primary"),
            ("db --on n9".to_owned(), "n9"),
            ("shop --on n1".to_owned(), "shop"),
        ] {
            let refused = primary.run(&format!("group reclone {arguments}"));
            assert!(refused.code != Some(0) && refused.stderr.contains(words), "{}", refused.stderr);
        }
        replica.stop();
        run_as_postgres(replica, &format!("rmdir {DATA_DIR}/pg_twophase"));
        shop.assert_no_row_is_lost();
        replica.start();
        shop.wait_for_text("the server does not start: could not open directory");
        follow_clone_remedy(shop, replica);
        assert!(kept_dirs(replica).contains("replaced-1"));

        // A member of the in-sync set must leave that first.
        shop.write_during(|| {
            replica.ok(&format!("group reclone db --on {}", replica.name()));
            eventually("the second clone", || kept_dirs(replica).contains("replaced-2"));
            shop.wait_until_protected();
        });
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn clone_command_without_progress_is_ended_and_the_primary_is_copied() {
    for_each_version(test_name!(), |shop| {
        // On its own file system, no other test changes the free space.
        for node in shop.instance_nodes() {
            node.sh("mount -t tmpfs -o size=1G,mode=755,uid=$(id -u postgres) data /var/lib/postgresql");
        }
        shop.apply_on(shop.cluster.node(1), "service_timeout = '3s'\nclone_command = 'sleep 1000'");
        crate::e2e::cluster::wait_for_within(std::time::Duration::from_secs(180), "the replica", || {
            shop.query("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'")
                .filter(|count| count == "1")
        });
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn rewind_keeps_the_log_of_the_failed_primary() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("settings = ['logging_collector = on']");
        for node in [primary, replica] {
            run_as_postgres(node, &format!("echo key >{DATA_DIR}/read-only; chmod 400 {DATA_DIR}/read-only"));
        }
        assert_eq!(shop.query("SELECT last_words"), None);
        let find_words = |dir: &str| primary.try_sh(&format!("grep -r last_words {dir}/log")).code == Some(0);
        eventually("the log entry", || find_words(DATA_DIR));
        super::failover::lose_primary_with_unreplicated_wal(shop, primary);
        power_on(primary);
        shop.wait_until_protected();
        assert!(find_words(&format!("{DATA_DIR}.diverged-wal-1")));
        assert!(!kept_dirs(primary).contains("replaced"), "the former primary was cloned again");
    });
}

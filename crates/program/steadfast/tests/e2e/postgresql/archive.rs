//! WAL archiving and restores from the archive.

use super::{DATA_DIR, Shop, for_each_version, kept_dirs, run_as_postgres};
use crate::e2e::cluster::{Node, eventually, wait_for};
use lab::SmallDisk;

/// Like the example in PostgreSQL's manual, it fails for a file that is archived already.
const ARCHIVE_SCRIPT: &str = "test ! -e /archive/failing || exit 1
while test -e /archive/paused; do sleep 0.2; done
test ! -e /archive/slow || sleep 3
test ! -e /archive/wal/$2 && cp $1 /archive/$2.$$ && mv /archive/$2.$$ /archive/wal/$2";
const ARCHIVING: &str = "'archive_mode = on', 'archive_command = sh /archive/put %p %f'";
const RESTORE_COMMAND: &str = "cp /archive/wal/%f %p";

fn settings(has_restore_command: bool) -> String {
    let restoring =
        if has_restore_command { format!("'restore_command = {RESTORE_COMMAND}'") } else { String::new() };
    format!("settings = [{ARCHIVING}, {restoring}]")
}

/// Starts a database that archives to `/archive` on all nodes, and takes the backup `/archive/base`.
fn start_archiving(shop: &Shop, has_restore_command: bool) -> SmallDisk<'_> {
    let witness = shop.cluster.node(3);
    let disk = witness.host().small_disk("/archive", 2 << 30).unwrap();
    witness.write_file("/archive/put", ARCHIVE_SCRIPT);
    witness.sh("mkdir /archive/wal; chown -R postgres /archive");
    shop.instance_nodes().for_each(|node| disk.attach(node.host(), "/archive").unwrap());
    let (primary, _) = shop.start_database(&settings(has_restore_command));
    run_as_postgres(primary, "pg_basebackup --checkpoint=fast --no-sync -D /archive/base");
    disk
}

/// Writes a row and completes its segment. Returns the path of that segment in the archive.
fn complete_segment(shop: &Shop) -> String {
    shop.assert_no_row_is_lost();
    format!("/archive/wal/{}", shop.query("SELECT pg_walfile_name(pg_switch_wal() - 1)").unwrap())
}

fn exists(node: Node<'_>, path: &str) -> bool {
    node.try_sh(&format!("test -e {path}")).code == Some(0)
}

fn current_segment_offset(shop: &Shop) -> u64 {
    shop.query("SELECT div(pg_current_wal_lsn() - '0/0', 16777216) * 16777216").unwrap().parse().unwrap()
}

/// Waits until the primary has no complete segment left to archive. It may archive those of its predecessor last.
fn archive_all_rows(shop: &Shop, primary: Node<'_>) {
    let last = complete_segment(shop);
    eventually("the last segment to be archived", || exists(primary, &last));
    let current = current_segment_offset(shop);
    eventually("the primary to record that all is archived", || {
        let progress = primary.try_sh(&format!("cat {DATA_DIR}/steadfast.archived")).stdout;
        let fields: Vec<u64> = progress.split_whitespace().flat_map(str::parse).collect();
        matches!(fields[..], [_timeline, offset, _archiver] if offset >= current)
    });
}

/// Restores the backup outside the cluster, up to the end of the archive.
fn assert_restore_has_all_rows(shop: &Shop, node: Node<'_>) {
    let script = format!(
        "cp -a /archive/base /tmp/restored; cd /tmp/restored; touch recovery.signal
         echo \"restore_command = '{RESTORE_COMMAND}'\" >> postgresql.auto.conf
         pg_ctl -D . -l log -o '-p 5999 -k /tmp -c fsync=off' start"
    );
    run_as_postgres(node, &script);
    let sql = "SELECT token FROM paid WHERE NOT pg_is_in_recovery()";
    let restored = wait_for("the end of the recovery", || {
        Some(run_as_postgres(node, &format!("psql -h /tmp -p 5999 -XAtc '{sql}' || true")))
            .filter(|rows| !rows.trim().is_empty())
    });
    let acknowledged = shop.acknowledged.lock().unwrap().clone();
    let lost = acknowledged.iter().filter(|token| !restored.contains(*token)).count();
    assert_eq!(lost, 0, "rows lost, of {}: {}", acknowledged.len(), node.sh("cat /tmp/restored/log"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn backup_restores_to_the_last_archived_commit_after_timelines_were_skipped() {
    for_each_version(test_name!(), |shop| {
        let _archive = start_archiving(shop, false);
        let (primary, replica) = shop.wait_until_protected();
        shop.assert_no_row_is_lost();
        // Otherwise the next primary would archive a segment again, which raises another alarm.
        let current = current_segment_offset(shop);
        eventually("the replica to know that all is archived", || {
            replica.try_sh(&format!("cat {DATA_DIR}/steadfast.archived")).stdout.trim()
                == format!("2 {current}")
        });
        [shop.cluster.node(3), primary].into_iter().for_each(|node| node.power_off());
        replica.until("quorum is lost", |status| {
            !status.quorum.has && status.nodes.iter().any(|node| node.state == api::NodeState::Down)
        });
        replica.ok(&format!("quorum force --lost {0} --will-be-wiped {0}", primary.name()));
        let promote = format!("group promote db --on {} --accept-data-loss", replica.name());
        eventually("the promotion", || replica.run(&promote).code == Some(0));
        archive_all_rows(shop, replica);
        shop.wait_for_text("lacks 00000003.history; add `restore_command`");

        // A command that cannot read the archive must not make a file look absent.
        shop.apply_on(replica, &settings(true).replace("cp /archive/wal", "cp /archive/typo"));
        shop.wait_for_text("`restore_command` does not deliver");
        assert!(!exists(replica, "/archive/wal/00000003.history"));
        shop.apply_on(replica, &settings(true));
        shop.wait_until_text_is_gone("WAL archive");
        assert_restore_has_all_rows(shop, replica);
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn slow_archive_delays_no_promotion_and_misses_no_segment() {
    for_each_version(test_name!(), |shop| {
        let archive = start_archiving(shop, true);
        let (first, second) = shop.wait_until_protected();
        first.sh("touch /archive/slow /archive/paused");
        let backlog: Vec<String> = (0..12).map(|_| complete_segment(shop)).collect();
        first.sh("rm /archive/paused");
        first.ok(&format!("group move db --to {}", second.name()));
        shop.assert_no_row_is_lost();
        assert!(!exists(first, &backlog[11]), "the promotion has waited for the archiver");
        // As if a former primary had archived this segment without announcing it.
        let unannounced = &backlog[11];
        run_as_postgres(second, &format!("cp {DATA_DIR}/pg_wal/$(basename {unannounced}) {unannounced}"));

        shop.wait_until_protected();
        complete_segment(shop);
        second.power_off();
        shop.assert_no_row_is_lost();
        first.sh("mv /archive/slow /archive/failing");
        shop.wait_for_text("archiving fails for");
        first.sh("rm /archive/failing");
        archive_all_rows(shop, first);
        shop.wait_until_text_is_gone("archiv");
        assert_restore_has_all_rows(shop, first);

        second.host().start().unwrap();
        archive.attach(second.host(), "/archive").unwrap();
        second.start();
        shop.wait_until_protected();
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn restored_backup_stops_at_its_target_and_needs_consent() {
    for_each_version(test_name!(), |shop| {
        let _archive = start_archiving(shop, true);
        let (primary, replica) = shop.wait_until_protected();
        shop.assert_no_row_is_lost();
        let time = shop.query("SELECT now()").unwrap();
        shop.query("DROP TABLE paid").unwrap();
        primary.ok("group offline db");
        shop.instance_nodes()
            .for_each(|node| drop(node.sh(&format!("mv {DATA_DIR} /var/lib/postgresql/old"))));
        let restore = |time: &str| {
            let script = format!(
                "rm -rf {DATA_DIR}; cp -a /archive/base {DATA_DIR}; cd {DATA_DIR}; touch recovery.signal
                 echo \"recovery_target_time = '{time}'\" >> postgresql.auto.conf"
            );
            run_as_postgres(replica, &script);
            primary.run("group online db --no-wait").exited(0);
        };
        restore("2999-01-01 00:00+00");
        shop.wait_for_text("before configured recovery target was reached");
        primary.ok("group offline db");

        restore(&time);
        shop.wait_for_text("a restored backup has been recovered");
        shop.wait_for_text("--accept-data-loss");
        let inspected = shop.query_node(replica, "SELECT count(*), pg_is_in_recovery() FROM paid");
        assert_eq!(inspected.as_deref(), Some("1|t"));
        primary.ok(&format!("group promote db --on {} --accept-data-loss", replica.name()));
        shop.wait_until_protected();
        shop.write_during(|| replica.power_off());
        // The new history is now the latest one in the archive.
        archive_all_rows(shop, primary);
        shop.wait_until_text_is_gone("WAL archive");
        eventually("the history of the recovery", || exists(primary, "/archive/wal/00000003.history"));
        assert_restore_has_all_rows(shop, primary);
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn primary_that_crashes_before_it_marks_a_segment_archives_that_after_its_next_promotion() {
    for_each_version(test_name!(), |shop| {
        let archive = start_archiving(shop, true);
        let (primary, replica) = shop.wait_until_protected();
        replica.power_off();
        shop.wait_until_stale(replica);
        archive_all_rows(shop, primary);
        primary.sh("touch /archive/failing");
        complete_segment(shop);
        primary.power_off();
        primary.host().start().unwrap();
        archive.attach(primary.host(), "/archive").unwrap();
        primary.sh(&format!("rm {DATA_DIR}/pg_wal/archive_status/*.ready /archive/failing"));
        primary.start();
        archive_all_rows(shop, primary);
        assert_restore_has_all_rows(shop, primary);
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replica_follows_two_promotions_within_one_segment() {
    for_each_version(test_name!(), |shop| {
        let archive = start_archiving(shop, false);
        let boot = |node: Node<'_>| {
            node.host().start().unwrap();
            archive.attach(node.host(), "/archive").unwrap();
            node.start();
        };
        let (primary, replica) = shop.wait_until_protected();
        archive_all_rows(shop, primary);
        shop.assert_no_row_is_lost();
        replica.power_off();
        shop.wait_until_stale(replica);
        let segment = current_segment_offset(shop);
        for _ in 0..2 {
            primary.power_off();
            boot(primary);
            shop.assert_no_row_is_lost();
        }
        assert_eq!(current_segment_offset(shop), segment);

        boot(replica);
        shop.wait_until_protected();
        assert_eq!(kept_dirs(replica), "", "the replica was neither rewound nor cloned");
        archive_all_rows(shop, primary);
        assert_restore_has_all_rows(shop, primary);
        shop.write_during(|| primary.power_off());
    });
}

//! The guide for pgBackRest, with the files of its example and the distribution's PostgreSQL.
// needs-packages-full: pgbackrest

use super::{DATA_DIR, Shop, run_as_postgres};
use crate::e2e::cluster::{Cluster, Node, eventually};
use crate::e2e::reconfiguration::systemctl;
use lab::{Init, SmallDisk};

fn read_example(name: &str) -> String {
    let path = format!("{}/../../../examples/pgbackrest/{name}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(path).unwrap().replace("10.0.0.", "10.99.0.").replace("scram-sha-256", "trust")
}

fn pgbackrest(node: Node<'_>, arguments: &str) -> String {
    run_as_postgres(node, &format!("pgbackrest --stanza=shop {arguments}"))
}

fn form(test: &str) -> Option<Shop> {
    if !std::path::Path::new("/usr/bin/pgbackrest").exists() {
        lab::skip(test, "pgBackRest is not installed");
        return None;
    }
    let cluster = Cluster::prepare_or_skip(test, 3)?;
    cluster.nodes().take(2).for_each(|node| node.host().reboot_with(Init::Systemd).unwrap());
    Some(Shop::form_on(cluster, 2))
}

/// Follows the guide, and waits for the first scheduled backup.
fn set_up_backups(shop: &Shop) -> SmallDisk<'_> {
    let repository = shop.cluster.node(3).host().small_disk("/srv/backup", 2 << 30).unwrap();
    for node in shop.instance_nodes() {
        repository.attach(node.host(), "/srv/backup").unwrap();
        node.sh("install -d -o postgres /run/postgresql /var/log/pgbackrest /srv/backup /srv/space");
        node.write_file("/etc/pgbackrest.conf", read_example("pgbackrest.conf"));
        node.write_file(&format!("{}/shop-backup.service", Init::UNITS), read_example("shop-backup.service"));
        // It fires again after each failure, and not after a success.
        let timer =
            read_example("shop-backup.timer") + "OnActiveSec=1\nOnUnitInactiveSec=1\nAccuracySec=1ms\n";
        node.write_file(&format!("{}/shop-backup.timer", Init::UNITS), timer);
        let once = "[Unit]\nConditionPathExists=!/srv/backup/done\nStartLimitIntervalSec=0\n\
                    [Service]\nExecStartPost=/usr/bin/touch /srv/backup/done\n";
        node.write_file(&format!("{}/shop-backup.service.d/test.conf", Init::UNITS), once);
        systemctl(node, "daemon-reload");
    }
    shop.cluster.node(1).apply(&read_example("cluster.toml")).ok();
    shop.create_table();
    shop.query("CREATE TABLESPACE space LOCATION '/srv/space'").unwrap();
    let (primary, replica) = shop.wait_until_protected();
    pgbackrest(primary, "stanza-create");
    pgbackrest(primary, "check");
    eventually("the scheduled backup", || primary.try_sh("test -e /srv/backup/done").code == Some(0));
    assert_eq!(systemctl(replica, "show --value -p ActiveState shop-backup.timer").trim(), "inactive");
    repository
}

fn erase_replica(shop: &Shop, replica: Node<'_>) {
    replica.stop();
    replica.sh(&format!("rm -r {DATA_DIR} /srv/space/*"));
    shop.wait_until_stale(replica);
    replica.start();
    shop.wait_until_protected();
}

fn is_from_backup(node: Node<'_>) -> bool {
    node.sh(&format!("cat {DATA_DIR}/backup_label.old")).contains("pgBackRest")
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replica_is_cloned_from_an_old_backup_or_else_from_the_primary() {
    let Some(shop) = form(test_name!()) else { return };
    let _repository = set_up_backups(&shop);
    let (first, second) = shop.wait_until_protected();
    shop.write_during(|| drop(first.ok(&format!("group move db --to {}", second.name()))));
    eventually("the timer to move", || {
        systemctl(second, "show --value -p ActiveState shop-backup.timer").trim() == "active"
    });
    erase_replica(&shop, first);
    assert!(is_from_backup(first));
    assert!(!first.sh(&format!("cat {DATA_DIR}/postgresql.auto.conf")).contains("\nrestore_command"));
    shop.write_during(|| drop(first.ok(&format!("group move db --to {}", first.name()))));

    let unusable = [
        "pgbackrest --stanza=shop --pg1-path=$PGDATA restore; exit 1",
        "exit 0",
        "exec /usr/lib/postgresql/*/bin/initdb",
    ];
    for broken in unusable {
        first
            .apply(
                &read_example("cluster.toml")
                    .replace("clone_command = '", &format!("clone_command = '{broken}; ")),
            )
            .ok();
        erase_replica(&shop, second);
        assert!(!is_from_backup(second), "{broken}");
    }
    shop.assert_no_row_is_lost();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn backup_that_is_too_old_raises_an_alarm() {
    let Some(shop) = form(test_name!()) else { return };
    let _repository = set_up_backups(&shop);
    let n1 = shop.cluster.node(1);
    for node in shop.instance_nodes() {
        node.write_file("/srv/check-backup", read_example("shop-backup-check"));
        node.sh("chmod 755 /srv/check-backup");
    }
    let check =
        read_example("backup-check.toml").replace("/usr/local/bin/shop-backup-check", "/srv/check-backup");
    let text = read_example("cluster.toml") + &check;
    n1.run_with("apply --file - --wait", &text).ok();
    n1.apply(&text.replace("\"26\"", "\"0\"").replace("\"30s\"", "\"3s\"")).ok();
    eventually("the alarm", || {
        let events = n1.ok("events");
        events.contains("Group db-backup-check is down") && events.contains("no backup of the last 0 hours")
    });
    shop.assert_no_row_is_lost();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn group_is_restored_to_a_point_in_time_after_a_switchover() {
    let Some(shop) = form(test_name!()) else { return };
    let _repository = set_up_backups(&shop);
    let (first, second) = shop.wait_until_protected();
    shop.write_during(|| drop(first.ok(&format!("group move db --to {}", second.name()))));
    let time = shop.query("SELECT now()").unwrap();
    shop.query("DROP TABLE paid").unwrap();

    first.ok("group offline db");
    shop.instance_nodes().for_each(|node| {
        drop(node.sh(&format!("mv {DATA_DIR} /var/lib/postgresql/old; rm -r /srv/space/*")));
    });
    pgbackrest(first, &format!("--type=time --target='{time}' restore"));
    first.ok("group online db --no-wait");
    shop.wait_for_text("a restored backup has been recovered");
    first.ok(&format!("group promote db --on {} --accept-data-loss", first.name()));
    shop.assert_no_row_is_lost();
    shop.wait_until_protected();
    assert!(!is_from_backup(second), "the backup precedes the discarded WAL");
    assert_eq!(super::kept_dirs(second), "", "the replica had replayed the discarded WAL");
    pgbackrest(first, "--type=full backup");
    shop.write_during(|| first.power_off());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn scheduled_backup_that_fails_raises_an_alarm_until_one_succeeds() {
    let Some(shop) = form(test_name!()) else { return };
    let _repository = set_up_backups(&shop);
    let (primary, _) = shop.wait_until_protected();
    let alarms = || format!("{:?}", primary.status().alarms);
    eventually("the alarms of the missing stanza to end", || primary.status().alarms.is_empty());
    primary.sh("chmod 0 /srv/backup/backup; rm /srv/backup/done");
    systemctl(primary, "restart shop-backup.timer");
    eventually("the alarm", || alarms().contains("the last run of shop-backup.service failed"));
    primary.sh("chmod 750 /srv/backup/backup");
    eventually("the next backup", || primary.try_sh("test -e /srv/backup/done").code == Some(0));
    eventually("the alarm to end", || primary.status().alarms.is_empty());
}

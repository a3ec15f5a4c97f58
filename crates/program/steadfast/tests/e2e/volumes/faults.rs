//! Takeovers and repairs after the loss of a node, the link or a disk.

// needs-packages-full: iptables

use super::*;

/// Adds or deletes the rules that drop DRBD's packets. The cluster's own traffic passes.
fn filter_replication(node: Node<'_>, verb: &str) {
    node.sh(&format!("for end in dport sport; do ip rule {verb} ipproto tcp $end 7800-7999 blackhole; done"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_keeps_synced_writes_through_power_failures_a_partition_and_a_frozen_daemon() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_pair(&cluster);
    let acknowledged = read_acknowledged(n1);
    n1.host().kill().unwrap();
    wait_until_serving(n2);
    assert_records(n2, &acknowledged);
    n1.host().start().unwrap();
    wait_until_green(n2);

    // The monitor is frozen too, so the service keeps running. So does a writer outside the group.
    let boot_ids = || [n1, n2].map(|node| node.sh("cat /proc/sys/kernel/random/boot_id"));
    let booted = boot_ids();
    n2.write_script("/run/outside", "#!/bin/sh\ncd /srv/data; while n=$((n+1)); do echo o$n. >>records && sync records && echo o$n. >>/run/acknowledged; sleep 1; done");
    n2.sh("systemd-run --unit outside /run/outside; pkill -STOP -f 'steadfast (run|monitor)$'");
    wait_until_serving(n1);
    n2.sh("pkill -CONT -f 'steadfast (run|monitor)$'");
    wait_until_green(n1);
    assert_records(n1, &n2.sh("if systemctl -q is-active outside; then exit 1; fi; cat /run/acknowledged"));

    cluster.others(n1).into_iter().for_each(|other| cluster.cut_between(n1, other));
    wait_until_serving(n2);
    cluster.lab().heal().unwrap();
    wait_until_green(n2);
    assert_records(n2, &n1.sh("cat /run/acknowledged"));
    assert_eq!(boot_ids(), booted);

    let acknowledged = read_acknowledged(n2);
    n2.host().freeze().unwrap();
    [n1, n2].into_iter().for_each(|node| node.host().kill().unwrap());
    n1.host().start().unwrap();
    wait_until_serving(n1);
    assert_records(n1, &acknowledged);
    n2.host().start().unwrap();
    wait_until_green(n1);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_promotes_a_stale_replica_and_discards_diverged_writes_only_with_consent() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_pair(&cluster);
    filter_replication(n1, "add");
    n1.sh("echo only-on-n1 | dd of=/srv/data/diverged conv=fsync");
    assert_eq!(members(&n1.status()), ["n1"], "the write waits for the removal of the replica");
    wait_for_alarm(n1, "cannot reach n1 at 10.99.0.1:7");
    n1.host().kill().unwrap();
    wait_for_alarm(n2, "no instance is promoted");
    n2.sh("if mountpoint -q /srv/data; then exit 1; fi");
    n2.ok("group promote app --on n2 --accept-data-loss");
    wait_until_serving(n2);
    n1.host().start().unwrap();
    wait_for_alarm(n2, "`steadfast group reclone app.volume --on n1` discards them");

    n1.ok("node drain n1");
    n1.run("volume export srv-data /root/rescued").refused(&["stale", "--allow-stale"]);
    n1.ok("volume export srv-data /root/rescued --allow-stale");
    assert_eq!(n1.sh("cat /root/rescued/diverged"), "only-on-n1\n");
    n1.ok("node resume n1");
    wait_for_alarm(n2, "discards them");
    n2.ok("group reclone app.volume --on n1");
    wait_until_green(n2);
    let acknowledged = read_acknowledged(n2);
    move_service(n1);
    assert_records(n1, &acknowledged);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_heals_after_a_lost_link_a_failed_disk_and_a_deleted_file() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_pair(&cluster);
    let generation = n1.group("app").generation;
    filter_replication(n2, "add");
    wait_for_status(n1, "the replica has left the set", |status| members(status) == ["n1"]);
    filter_replication(n2, "del");
    wait_until_green(n1);
    assert_eq!(n1.group("app").generation, generation);

    // DRBD's fault injection fails every write of data.
    n1.sh("cd /sys/module/drbd/parameters; echo 16 >enable_faults; echo 100 >fault_rate");
    wait_until_serving(n2);
    n1.sh("echo 0 >/sys/module/drbd/parameters/fault_rate");
    wait_until_green(n2);

    n2.sh(&format!("rm -r {VOLUME_DIR}"));
    wait_until_green(n1);
    assert_records(n1, &[n1, n2].map(|node| node.sh("cat /run/acknowledged")).concat());

    n1.sh(&format!("systemd-run --unit holder sh -c \"exec sleep 1000 3</dev/drbd{MINOR}\""));
    n1.run("group move app --to n2").refused(&["(sleep) has /dev/drbd"]);
    wait_until_serving(n1);
    n1.sh("systemctl stop holder");
    wait_until_green(n1);
    assert_eq!(n1.run("plan").code, Some(0), "the cancelled move must not be planned again");
    assert!(is_serving(&n1.status(), n1));
}

/// Damages a free block of the replica, and waits until a verification has found that.
fn damage_and_verify(primary: Node<'_>, damaged: Node<'_>) {
    damaged.sh(&format!(
        "dd if=/dev/urandom of={VOLUME_DIR}/data.img bs=4k seek=8000 count=1 conv=notrunc,fsync"
    ));
    primary.apply(&format!("{CONFIGURATION}verify_interval = \"10s\"\n")).ok();
    wait_for_alarm(primary, "blocks that differ on");
    primary.apply(CONFIGURATION).ok();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_restarts_a_hung_handshake_on_either_node_and_keeps_reporting_differences() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_pair(&cluster);
    let generation = n1.group("app").generation;
    // DRBD's receiver then sleeps in each handshake for longer than its peer waits.
    let hang_handshake = |hung: Node<'_>, peer: Node<'_>| {
        let read_link = "read -r own other _ </run/steadfast-volumes/srv-data/link || true";
        hung.sh(&format!(
            "{read_link}; drbdsetup net-options ipv4:$own ipv4:$other --socket-check-timeout=300"
        ));
        peer.sh(&format!("{read_link}; drbdsetup disconnect ipv4:$own ipv4:$other --force"));
        wait_for_alarm(n1, "cannot reach n1");
    };
    hang_handshake(n1, n2);
    wait_until_green(n1);

    damage_and_verify(n1, n2);
    hang_handshake(n2, n1);
    wait_for_alarm(n1, "in both directions; the verification has found blocks that differ");
    wait_for_alarm(n1, "a resynchronization has overwritten blocks");
    assert_eq!(n1.group("app").generation, generation);
    assert_records(n1, &read_acknowledged(n1));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_promotes_a_differing_replica_only_with_consent_and_reports_that_it_was_overwritten() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_pair(&cluster);
    damage_and_verify(n1, n2);
    n1.run("group move app --to n2").refused(&["n2 may have outdated or damaged data"]);
    wait_for_alarm(n1, "group app is unprotected");
    wait_for_alarm(n1, "to keep the data of n1, run `steadfast group reclone app.volume --on n2`");
    n1.ok("group reclone app --on n2");
    wait_until_green(n1);

    // The steps for keeping the data of the standby.
    let checksum = |node: Node<'_>| {
        node.sh(&format!(
            "dd if={VOLUME_DIR}/data.img bs=4k skip=8000 count=1 iflag=direct status=none | cksum"
        ))
    };
    let good = checksum(n2);
    damage_and_verify(n1, n1);
    wait_for_alarm(
        n1,
        "stop the daemon on n1, and run `steadfast group promote app.volume --on n2 --accept-data-loss`",
    );
    let acknowledged = read_acknowledged(n1);
    n1.sh("systemctl stop steadfast");
    wait_for_alarm(n2, "no instance is promoted");
    n2.ok("group promote app --on n2 --accept-data-loss");
    wait_until_serving(n2);
    assert_records(n2, &acknowledged);

    // A restart needs no new consent.
    n2.sh("systemctl stop steadfast; if mountpoint -q /srv/data; then exit 1; fi; systemctl start steadfast");
    wait_until_serving(n2);
    assert_records(n2, &read_acknowledged(n2));

    n1.sh("systemctl start steadfast");
    wait_for_alarm(n2, "a resynchronization has overwritten blocks");
    assert_eq!([n1, n2].map(checksum), [good.as_str(); 2]);
    n2.apply(&format!("{CONFIGURATION}verify_interval = \"10s\"\n")).ok();
    wait_until_green(n2);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_copies_a_truncated_replica_again_and_names_a_port_that_is_in_use() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_pair(&cluster);
    let read_id = |node: Node<'_>| node.sh(&format!("cut -d' ' -f5 {VOLUME_DIR}/state || true"));
    let (acknowledged, id) = (read_acknowledged(n1), read_id(n2));
    n2.sh(&format!("truncate -s 0 {VOLUME_DIR}/data.img"));
    wait_for_status(n1, "the replica is created again", |_| {
        ![id.as_str(), ""].contains(&read_id(n2).as_str())
    });
    wait_until_green(n1);
    move_service(n2);
    assert_records(n2, &acknowledged);

    let port = n1.sh("cut -d' ' -f1 /run/steadfast-volumes/srv-data/link | cut -d: -f2");
    n2.ok("node drain n1");
    n1.sh(&format!("truncate -s 1M {VOLUME_DIR}/data.img"));
    n1.sh(&format!(
        "systemd-run --unit other.service --socket-property ListenStream={} sleep 1000",
        port.trim()
    ));
    n2.ok("node resume n1");
    wait_for_alarm(n2, "another program uses the replication port");
    n1.sh("systemctl stop other.socket other.service || true");
    wait_until_green(n2);
    move_service(n1);
    assert_records(n1, &acknowledged);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_notices_an_unusable_mount_and_backing_files_that_reappear() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_pair(&cluster);
    n1.sh("fsfreeze --freeze /srv/data");
    // The thaw can end the degradation before it has lasted long enough for an alarm.
    wait_for_status(n2, "the stalled write is shown", |status| {
        let reason = service(status).and_then(|group| group.degraded.as_deref());
        reason.is_some_and(|it| it.contains("a synced write to /srv/data has taken over"))
    });
    n1.sh("touch /srv/data/after-the-thaw");
    wait_until_green(n1);
    n1.sh("mount -o remount,bind,ro /srv/data");
    wait_for_status(n1, "the volume is writable", |_| {
        n1.sh("grep ' /srv/data ' /proc/mounts || true").contains(" rw,")
    });
    n1.ok("resource clear app/data");
    wait_until_green(n1);

    n2.sh(&format!("mv {VOLUME_DIR}/*.img /root"));
    // The node deletes the whole directory before it creates the new replica.
    wait_for_status(n1, "the replica is created again", |_| {
        n2.sh(&format!("ls {VOLUME_DIR} || true")).contains("metadata.img")
    });
    wait_until_green(n1);
    let acknowledged = read_acknowledged(n1);
    n2.sh("systemctl disable steadfast; sync");
    n1.host().freeze().unwrap();
    [n2, n1].into_iter().for_each(|node| node.host().kill().unwrap());
    n2.host().start().unwrap();
    n2.sh(&format!("mv /root/*.img {VOLUME_DIR}; systemctl start steadfast"));
    wait_for_status(n2, "the replica is suspect", |_| {
        n2.sh(&format!("cat {VOLUME_DIR}/state")).starts_with("suspect")
    });
    wait_for_alarm(n2, "no instance is promoted");
    n1.host().start().unwrap();
    wait_until_serving(n1);
    assert_records(n1, &acknowledged);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_withstands_fstrim_and_an_unmount_and_shows_suspended_writes() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_pair(&cluster);
    assert!(n1.sh("fstrim /srv/data 2>&1 || true").contains("not supported"));

    n1.ok("maintenance on app");
    assert!(n1.sh("umount -l /srv/data; touch /srv/data/lost 2>&1 || true").contains("Read-only"));
    n1.ok("maintenance off app");
    wait_for_status(n1, "the volume is mounted again", |_| n1.sh("ls /srv/data") == "records\n");
    n1.ok("resource clear app/data");
    wait_until_green(n1);
    move_service(n2);
    assert!(!n1.sh("cat /proc/mounts").contains("/srv/data"));

    let acknowledged = read_acknowledged(n2);
    n2.sh("printf /missing >/sys/module/drbd/parameters/usermode_helper");
    n1.host().kill().unwrap();
    wait_for_alarm(n2, "DRBD has suspended writes");
    wait_for_alarm(n2, "a synced write to /srv/data has taken over");
    n2.sh("printf /sbin/drbdadm >/sys/module/drbd/parameters/usermode_helper");
    read_acknowledged(n2);
    assert_records(n2, &acknowledged);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_grows_without_its_standby_whose_incomplete_replica_is_not_exported() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = form_pair(&cluster);
    filter_replication(n1, "add");
    n1.sh("mkdir /srv/data; touch /srv/data/records");
    n1.apply(CONFIGURATION).ok();
    wait_until_serving(n1);
    n2.ok("node drain n2");
    n2.run("volume export srv-data /root/copy --allow-stale")
        .refused(&["is incomplete", "--allow-incomplete"]);

    n1.apply(&CONFIGURATION.replace("32MiB", "64MiB")).ok();
    wait_until_grown(n1, 64);
    filter_replication(n1, "del");
    n1.ok("node resume n2");
    wait_until_green(n1);
    let acknowledged = read_acknowledged(n1);
    move_service(n2);
    assert_records(n2, &acknowledged);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_continues_alone_while_the_link_drops_large_packets() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_pair(&cluster);
    let rule = "INPUT -p tcp -m multiport --ports 7800:7999 -m length --length 1000:65535 -j DROP";
    let writer = n1.sh("pgrep -of 'cd /srv/data; whil[e]'");
    n2.sh(&format!("iptables -A {rule}"));
    for pause in ["30", "1 min"] {
        wait_for_alarm(n1, &format!("replication is paused for {pause}"));
        read_acknowledged(n1);
        assert_eq!(members(&n1.status()), ["n1"]);
    }
    n2.sh(&format!("iptables -D {rule}"));
    wait_until_green(n1);
    assert_eq!(n1.sh("pgrep -of 'cd /srv/data; whil[e]'"), writer);
    move_service(n2);
    assert_records(n2, &n1.sh("cat /run/acknowledged"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_keeps_its_service_running_while_it_resynchronizes_over_a_lossy_link() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_pair(&cluster);
    let rule =
        "INPUT -p tcp -m multiport --ports 7800:7999 -m statistic --mode random --probability 0.2 -j DROP";
    let writer = n1.sh("pgrep -of 'cd /srv/data; whil[e]'");
    n2.sh(&format!("iptables -A {rule}"));
    let load =
        "while sleep 1; do dd if=/dev/zero of=/srv/data/load bs=1M count=16 conv=fsync status=none; done";
    n1.sh(&format!("systemd-run --unit load sh -c '{load}'"));
    // The second pause ends a resynchronization.
    for pause in ["30", "1 min"] {
        wait_for_alarm(n1, &format!("replication is paused for {pause}"));
        read_acknowledged(n1);
    }
    n2.sh(&format!("iptables -D {rule}"));
    n1.sh("systemctl stop load");
    wait_until_green(n1);
    assert_eq!(n1.sh("pgrep -of 'cd /srv/data; whil[e]'"), writer);
    assert_eq!(n1.events_with_id(events::ResourceFailed::ENTRY.id).len(), 0);
}

//! `examples/drbd` with the real DRBD, on two hosts with their own kernel and a witness.

// needs-packages-full: drbd-utils, e2fsprogs, resource-agents, user-mode-linux

use crate::e2e::cluster::{Cluster, Node};
use api::{GroupStatus, Status};
use std::time::{Duration, Instant};

const EXAMPLE_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/drbd");
/// User-mode Linux has one slow CPU, on which the agent's shell scripts delay the daemon.
const CLUSTER_SECTION: &str = "[cluster]\nname = \"shop\"\nprofile = \"patient\"\n";
const RESOURCE_FILE: &str = "/etc/drbd.d/data.res";
/// Longer than the usual deadline, because the wait for a lost node's watchdog alone takes a minute.
const STATE_TIMEOUT: Duration = Duration::from_secs(240);

#[track_caller]
fn wait_for_status(node: Node<'_>, what: &str, mut holds: impl FnMut(&Status) -> bool) -> Status {
    let started = Instant::now();
    loop {
        if let Some(status) = node.try_status().filter(&mut holds) {
            return status;
        }
        assert!(started.elapsed() < STATE_TIMEOUT, "timed out waiting for {} to report: {what}", node.name());
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Follows the instructions of the example, with a small disk. Returns the primary and the replica once it is in sync.
fn start_example(cluster: &Cluster) -> [Node<'_>; 2] {
    let [n1, n2, witness] = cluster.all();
    for node in [n1, n2] {
        node.configure(
            &(node.default_config() + "watchdog = \"/dev/watchdog1\"\nwatchdog_timeout = \"15s\"\n"),
        );
        // The default of user-mode Linux would reset a node whose daemon is stopped.
        node.sh("mkdir -p /etc/modprobe.d; echo options softdog nowayout=0 >/etc/modprobe.d/softdog.conf");
        node.sh(&format!(
            "mkdir -p /etc/modules-load.d; echo softdog >/etc/modules-load.d/softdog.conf; modprobe softdog
             sed -i 's/usage-count .*/usage-count no;/' /etc/drbd.d/global_common.conf
             cp -r {EXAMPLE_DIR} /root/example; cd /root/example
             sed -i 's/10\\.0\\.0\\./10.99.0./; s/c-min-rate/size 32M; &/' data.res
             sh install.sh {}",
            lab::LOCAL_DISK
        ));
    }
    cluster.form_services(&[n1, n2], Some(witness));
    n1.apply(CLUSTER_SECTION).ok();
    n1.sh("sh /root/example/format.sh");
    assert!(n1.try_sh("sh /root/example/format.sh").exited(1).stderr.contains("already has data"));
    for node in [n1, n2] {
        node.sh("sync");
    }
    let text = std::fs::read_to_string(format!("{EXAMPLE_DIR}/cluster.toml")).unwrap();
    let text = text.replace("10.0.0.", "10.99.0.").replace("[cluster]\nname = \"shop\"\n", CLUSTER_SECTION);
    n1.apply(&text.replace("looks_alive = \"15s\"", "looks_alive = \"60s\"")).ok();
    let status = wait_for_status(n1, "the file system has an owner", |status| {
        group(status, "data-address").is_some_and(|group| group.owner.is_some())
    });
    let is_first = group(&status, "data-address").unwrap().is_owned_by("n1");
    let [primary, replica] = if is_first { [n1, n2] } else { [n2, n1] };
    wait_until_green(primary);
    [primary, replica]
}

fn group<'s>(status: &'s Status, name: &str) -> Option<&'s GroupStatus> {
    status.groups.iter().find(|group| group.name == name)
}

/// The nodes of the instances for which `holds` is true.
fn instances(status: &Status, holds: impl Fn(&api::ReplicaStatus) -> bool) -> Vec<&str> {
    let all = group(status, "data").into_iter().flat_map(|group| group.replication.iter().flatten());
    all.filter(|instance| holds(instance)).map(|instance| instance.node.as_str()).collect()
}

fn members(status: &Status) -> Vec<&str> {
    instances(status, |instance| instance.in_sync == Some(true))
}

fn protection(status: &Status) -> Option<&str> {
    Some(group(status, "data-address")?.protection.as_ref()?.state.as_str())
}

fn wait_until_serving(node: Node<'_>) {
    wait_for_status(node, &format!("the file system is online on {}", node.name()), |status| {
        let is_here = |group: &GroupStatus| group.state.as_str() == "online" && group.owners == [node.name()];
        group(status, "data-address").is_some_and(is_here)
    });
}

fn wait_until_green(primary: Node<'_>) {
    wait_until_serving(primary);
    wait_for_status(primary, "both replicas are in sync", |status| members(status).len() == 2);
    wait_for_status(primary, "the status is green", |status| {
        status.alarms.is_empty() && protection(status) == Some("protected")
    });
}

/// Returns the text of the alarm that contains all `words`.
fn wait_for_alarm(node: Node<'_>, words: &[&str]) -> String {
    let matches = |alarm: &api::Alarm| words.iter().all(|word| alarm.text.contains(word));
    let status = wait_for_status(node, &format!("an alarm with {words:?}"), |status| {
        status.alarms.iter().any(matches)
    });
    status.alarms.into_iter().find(matches).unwrap().text
}

fn write_synced(node: Node<'_>, file: &str) {
    node.sh(&format!("mountpoint -q /srv/data; echo {file} | timeout 60 dd of=/srv/data/{file} conv=fsync"));
}

#[track_caller]
fn assert_files(node: Node<'_>, expected: &[&str]) {
    let found = node.sh("mountpoint -q /srv/data; find /srv/data -type f -exec cat {} + | sort");
    assert_eq!(found.lines().collect::<Vec<_>>(), expected);
}

/// Drops DRBD's packets on `node` until its next boot. The cluster's own traffic passes.
fn cut_replication(node: Node<'_>) {
    node.sh("ip rule add ipproto tcp dport 7788 blackhole; ip rule add ipproto tcp sport 7788 blackhole");
}

fn move_primary(to: Node<'_>) {
    to.ok(&format!("group move data --to {} --no-wait", to.name()));
    wait_until_serving(to);
}

/// Cuts the power of the primary, and waits until the cluster refuses to promote the stale `replica`.
fn lose_only_member(primary: Node<'_>, replica: Node<'_>) {
    let reason = format!("{} is not in sync", replica.name());
    let status = wait_for_status(replica, "the forecast refuses the takeover", |status| {
        let forecast = group(status, "data").and_then(|group| group.protection.as_ref());
        forecast.is_some_and(|forecast| forecast.losses.iter().any(|loss| loss.reason.contains(&reason)))
    });
    assert_eq!(members(&status), [primary.name()]);
    assert_ne!(protection(&status), Some("protected"));
    let plan = replica.run(&format!("plan --if node:{}=down", primary.name())).stdout;
    assert!(plan.contains(&reason), "{plan}");
    primary.host().kill().unwrap();
    let command = format!("group promote data --on {} --accept-data-loss", replica.name());
    wait_for_alarm(replica, &["is degraded: no instance is promoted", &command]);
    assert!(replica.sh("drbdadm role data").starts_with("Secondary/"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_keeps_synced_writes_through_takeover_failback_and_restarts() {
    let cluster = own_kernels!(2 of 3);
    let [first, second] = start_example(&cluster);
    write_synced(first, "1-first");
    first.host().kill().unwrap();
    wait_until_serving(second);
    write_synced(second, "2-after-takeover");
    assert_eq!(members(&second.status()), [second.name()]);

    first.host().start().unwrap();
    wait_until_green(second);
    move_primary(first);
    wait_until_green(first);
    assert_files(first, &["1-first", "2-after-takeover"]);

    // A primary without a disk writes only to its peer. Maintenance mode prevents the switchover.
    first.ok("maintenance on");
    first.sh("drbdadm detach data");
    wait_for_status(second, "the primary has left the set", |status| members(status) == [second.name()]);
    write_synced(first, "3-diskless");
    first.sh("drbdadm attach data");
    wait_for_status(first, "the primary has rejoined the set", |status| members(status).len() == 2);
    first.ok("maintenance off");
    wait_until_green(first);

    // A member that returns alone has a disk that is only `Consistent`.
    write_synced(first, "4-before-outage");
    first.host().freeze().unwrap();
    second.host().kill().unwrap();
    first.host().kill().unwrap();
    second.host().start().unwrap();
    wait_for_status(second, "the cluster has quorum", |status| status.leader.is_some());
    wait_until_serving(second);
    assert_files(second, &["1-first", "2-after-takeover", "3-diskless", "4-before-outage"]);
    first.host().start().unwrap();
    wait_until_green(second);

    second.ok("group offline data --no-wait");
    wait_for_status(second, "DRBD is down", |status| {
        group(status, "data").is_some_and(|group| group.state.as_str() == "offline")
    });
    for node in [first, second] {
        node.sh(&format!("e2fsck -fn {}", lab::LOCAL_DISK));
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_stale_replica_is_promoted_only_with_consent_and_split_brain_is_reported() {
    let cluster = own_kernels!(2 of 3);
    let [first, second] = start_example(&cluster);
    cut_replication(first);
    write_synced(first, "only-on-first");
    assert_eq!(members(&first.status()), [first.name()], "the write waits for the removal of the replica");
    lose_only_member(first, second);
    assert!(
        second
            .try_sh("DRBD_RESOURCE=data steadfast drbd fence-peer")
            .exited(1)
            .stderr
            .contains("not designated")
    );
    second.sh("if drbdadm primary data; then exit 1; fi");
    first.host().start().unwrap();
    wait_until_green(first);
    assert_files(first, &["only-on-first"]);

    // A replica that disconnects in an orderly way marks its own disk as outdated, and DRBD calls no handler.
    second.sh("drbdadm disconnect data; drbdadm dstate data | grep ^Outdated");
    write_synced(first, "given-up");
    lose_only_member(first, second);
    second.ok(&format!("group promote data --on {} --accept-data-loss --no-wait", second.name()));
    wait_until_serving(second);
    write_synced(second, "only-on-second");
    second.sh("drbdadm adjust data");
    first.host().start().unwrap();
    wait_for_split_brain(second, first);

    // The guide's steps for keeping the data of the former primary.
    second.sh("systemctl stop steadfast");
    wait_for_alarm(first, &["no instance is promoted"]);
    first.ok(&format!("group promote data --on {} --accept-data-loss --no-wait", first.name()));
    wait_until_serving(first);
    second.sh("systemctl start steadfast");
    wait_for_status(first, "both instances are online", |status| {
        instances(status, |instance| instance.role.as_str() == "replica") == [second.name()]
            && group(status, "data").is_some_and(|group| group.state.as_str() == "online")
    });
    let alarm = wait_for_split_brain(first, second);
    let remedy: Vec<&str> = alarm.split_once("has a split brain").unwrap().1.split('`').collect();
    // As in an interactive shell: `disconnect` fails if the connection is already `StandAlone`.
    second.sh(&format!("set +e; {}", remedy[1]));
    first.sh(remedy[3]);
    wait_until_green(first);
    move_primary(second);
    assert_files(second, &["given-up", "only-on-first"]);
}

fn wait_for_split_brain(primary: Node<'_>, replica: Node<'_>) -> String {
    wait_for_alarm(primary, &["has a split brain", &format!("discard the changes of {}", replica.name())])
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_with_unsafe_settings_raises_an_alarm_and_keeps_no_replica_in_sync() {
    let cluster = own_kernels!(2 of 3);
    let [first, second] = start_example(&cluster);
    let edit =
        |script: &str| [first, second].map(|node| node.sh(&format!("{script}; drbdadm adjust data; sync")));
    let fencing = "set `disk { fencing resource-and-stonith; }`";
    let handler = "set `handlers { fence-peer \"/usr/bin/steadfast drbd fence-peer\"; }`";
    edit(&format!(
        "sed -i 's/resource-and-stonith/resource-only/; s,/usr/bin/steadfast drbd \\(.*fence-peer\\),/usr/lib/drbd/crm-\\1.sh,' \
         {RESOURCE_FILE}"
    ));
    wait_for_alarm(first, &["on n1 and n2", RESOURCE_FILE, fencing, handler, "unfence-peer"]);
    wait_for_status(first, "the replica has left the set", |status| members(status) == [first.name()]);
    move_primary(second);

    edit(&format!("sed -i '/^ *fencing /d; /fence-peer/d' {RESOURCE_FILE}"));
    cut_replication(second);
    write_synced(second, "only-on-second");
    lose_only_member(second, first);
    second.host().start().unwrap();
    wait_until_serving(second);
    assert_files(second, &["only-on-second"]);

    // The lines of the alarm are sufficient, also in the `common` section.
    let lines = [fencing, handler].map(|change| change.split('`').nth(1).unwrap()).join(" ");
    edit(&format!(
        "echo 'global {{ usage-count no; }} common {{ {lines} }}' >/etc/drbd.d/global_common.conf"
    ));
    wait_until_green(second);
    write_synced(second, "replicated");
    second.host().kill().unwrap();
    wait_until_serving(first);
    assert_files(first, &["only-on-second", "replicated"]);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_primary_whose_disk_fails_is_replaced_only_by_a_replica_in_sync() {
    let cluster = own_kernels!(2 of 3);
    let [first, second] = start_example(&cluster);
    write_synced(first, "before");
    // DRBD's default reaction to an I/O error.
    first.sh("drbdsetup detach --force 0");
    wait_until_serving(second);
    assert_files(second, &["before"]);
    wait_for_alarm(second, &[&format!("on {}", first.name()), "has no disk"]);

    write_synced(second, "only-on-second");
    second.sh("drbdsetup detach --force 0");
    first.sh("drbdadm disconnect data; drbdadm attach data");
    wait_for_alarm(first, &[&format!("on {}", second.name()), "has no disk"]);
    let status = wait_for_status(first, "the stale replica has its disk", |status| {
        instances(status, |it| it.problem.as_ref().is_some_and(|text| text.contains("has no disk")))
            == [second.name()]
    });
    assert_eq!(members(&status), [second.name()]);
    assert!(first.sh("drbdadm role data").starts_with("Secondary/"));
    assert_eq!(group(&status, "data").unwrap().primaries, Some(vec![second.name().to_owned()]));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_move_and_drain_are_undone_while_the_device_is_in_use() {
    let cluster = own_kernels!(2 of 3);
    let [first, second] = start_example(&cluster);
    let boot_id = || first.sh("cat /proc/sys/kernel/random/boot_id");
    let (booted, move_command) = (boot_id(), format!("group move data --to {}", second.name()));
    for (redirection, file) in [("<", "1-reader"), ("<>", "2-writer")] {
        first.sh(&format!("systemd-run --unit holder sh -c 'exec sleep 1000 3{redirection}/dev/drbd0'"));
        let holder =
            format!("{} (sleep) has /dev/drbd0 open", first.sh("systemctl show -P MainPID holder").trim());
        first.run(&move_command).refused(&["was undone", &holder]);
        wait_until_serving(first);
        write_synced(first, file);
        first.run(&move_command).refused(&["cannot be moved", &holder]);
        wait_for_alarm(second, &["cannot be demoted", &holder]);
        first.sh("systemctl stop holder");
        // The move was cancelled, and does not resume.
        wait_until_green(first);
    }

    first.sh("mkdir -p /mnt/other; mount --bind /srv/data /mnt/other");
    first.run(&format!("node drain {}", first.name())).refused(&["was undone", "is mounted at /mnt/other"]);
    wait_until_serving(first);
    write_synced(first, "3-mount");
    first.sh("umount /mnt/other");
    wait_until_serving(second);
    assert_files(second, &["1-reader", "2-writer", "3-mount"]);
    assert_eq!(boot_id(), booted);
    assert_eq!(first.events_with_id(events::DemotionRefused::ENTRY.id).len(), 3);
    assert_eq!(first.events_with_id(events::ResourceFailed::ENTRY.id), []);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_stop_waits_while_the_device_is_in_use() {
    let cluster = own_kernels!(2 of 3);
    let [first, _] = start_example(&cluster);
    let booted = first.sh("cat /proc/sys/kernel/random/boot_id");
    first.sh("systemd-run --unit holder sh -c 'exec sleep 1000 3</dev/drbd0'");
    for command in ["group offline data", "cluster stop"] {
        first.run(command).refused(&["cannot be stopped yet", "(sleep) has /dev/drbd0 open"]);
        assert_eq!(first.group("data-address").state, api::GroupState::Offline);
        if command != "cluster stop" {
            first.ok("group online data --no-wait");
            wait_until_serving(first);
        }
    }
    first.sh("systemctl stop holder");
    wait_for_status(first, "DRBD is down", |status| {
        group(status, "data").is_some_and(|group| group.state == api::GroupState::Offline)
    });
    assert_eq!(first.sh("cat /proc/sys/kernel/random/boot_id"), booted);
    assert_eq!(first.events_with_id(events::ResourceFailed::ENTRY.id), []);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_keeps_serving_and_reports_a_typo_a_disabled_helper_and_differing_blocks() {
    let cluster = own_kernels!(2 of 3);
    let [first, second] = start_example(&cluster);
    let edit = |script: &str| [first, second].map(|node| node.sh(script));
    let generation = first.group("data-address").generation;
    edit("echo 'resource other { nett {} }' >/etc/drbd.d/other.res");
    wait_for_alarm(first, &["settings of DRBD resource data are unknown", "other.res:1"]);
    wait_for_status(first, "the agent's health check has failed", |_| {
        first.ok("logs data/drbd").contains("`monitor` exited with code 5")
    });
    write_synced(first, "with-typo");
    // On the primary, the typo is corrected at the end of a health check that it has caused to fail.
    second.sh("rm /etc/drbd.d/other.res");
    first.sh(r#"echo '[ "$1" != monitor ] || trap "rm -f /etc/drbd.d/other.res" EXIT' >>/usr/lib/ocf/lib/heartbeat/ocf-shellfuncs"#);
    wait_until_green(first);
    assert_eq!(first.group("data-address").generation, generation);

    first.sh("echo -n disabled >/sys/module/drbd/parameters/usermode_helper");
    let alarm = wait_for_alarm(first, &["the kernel calls no handlers"]);
    wait_for_status(first, "the replica has left the set", |status| members(status) == [first.name()]);
    first.sh(alarm.split('`').nth(3).unwrap());
    wait_until_green(first);

    edit(&format!("sed -i 's/protocol C;/& verify-alg crc32c;/' {RESOURCE_FILE}; drbdadm adjust data"));
    second.sh(&format!("dd if=/dev/urandom of={} bs=4k seek=8000 count=1 oflag=direct", lab::LOCAL_DISK));
    first.sh("drbdadm verify data");
    let alarm = wait_for_alarm(first, &[&format!("blocks that differ on {}", second.name())]);
    second.sh(&format!(
        "while drbdadm cstate data | grep Verify; do sleep 1; done; {}",
        alarm.split('`').nth(1).unwrap()
    ));
    wait_until_green(first);
    assert_eq!(first.group("data-address").generation, generation);
    // The agent also rejects a late notification of the promotion, which has no effect.
    for event in first.events_with_id(events::ResourceFailed::ENTRY.id) {
        assert!(format!("{event:?}").contains("`notify`"), "{event:?}");
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_failed_stop_names_the_user_of_the_device_and_ends_with_it() {
    let cluster = own_kernels!(2 of 3);
    let [first, second] = start_example(&cluster);
    let text = first.ok("export").replace("looks_alive", "offline_within = \"20s\"\nlooks_alive");
    first.sh("systemd-run --unit holder sh -c 'exec sleep 1000 3</dev/drbd0'");
    first
        .apply(&text.replace("runs_with", &format!("possible_owners = [\"{}\"]\nruns_with", second.name())))
        .ok();
    wait_for_status(second, "the stop has failed", |status| {
        let reason = group(status, "data").and_then(|group| group.resources[0].reason.as_deref());
        reason.is_some_and(|text| text.contains("DRBD cannot stop because") && text.contains("(sleep)"))
    });
    first.sh("systemctl stop holder");
    wait_until_serving(second);
}

//! `examples/drbd` with the real DRBD, on two hosts with their own kernel and a witness.

// needs-packages-full: drbd-utils, e2fsprogs, resource-agents, user-mode-linux

use crate::e2e::cluster::{Cluster, Node};
use api::{GroupStatus, ReplicaRole, Status};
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
            eprintln!("{:?} {what}", started.elapsed()); // TRACE
            return status;
        }
        assert!(started.elapsed() < STATE_TIMEOUT, "timed out waiting for {} to report: {what}", node.name());
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Follows the instructions of the example, with a small disk. Returns when `n1` is the primary and `n2` is in sync.
fn start_example(cluster: &Cluster) -> [Node<'_>; 2] {
    let [n1, n2, witness] = cluster.all();
    for node in [n1, n2] {
        node.configure(
            &(node.default_config() + "watchdog = \"/dev/watchdog1\"\nwatchdog_timeout = \"15s\"\n"),
        );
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
    wait_until_green(n1);
    [n1, n2]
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
    eprintln!("{:#?}", status.alarms); // TRACE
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
    to.ok(&format!("group move data --to {}", to.name()));
    wait_until_serving(to);
}

/// Cuts the power of the primary, and waits until the cluster refuses to promote the stale `replica`.
fn lose_only_member(primary: Node<'_>, replica: Node<'_>) {
    let status = wait_for_status(replica, "the replica has left the set", |status| {
        members(status) == [primary.name()]
    });
    assert_ne!(protection(&status), Some("protected"));
    let plan = replica.run(&format!("plan --if node:{}=down", primary.name())).stdout;
    assert!(plan.contains(&format!("{} is not in sync", replica.name())), "{plan}");
    primary.host().kill().unwrap();
    wait_for_status(replica, "the wait for the lost primary has ended", |status| {
        group(status, "data").is_some_and(|group| group.owners == [replica.name()])
    });
    wait_for_alarm(replica, &[&format!("group promote data --on {} --accept-data-loss", replica.name())]);
    assert_eq!(replica.sh("drbdadm role data").trim(), "Secondary/Unknown");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_keeps_synced_writes_through_takeover_failback_and_restarts() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_example(&cluster);
    write_synced(n1, "1-first");
    n1.host().kill().unwrap();
    wait_until_serving(n2);
    write_synced(n2, "2-after-takeover");
    assert_eq!(members(&n2.status()), ["n2"]);

    n1.host().start().unwrap();
    wait_until_green(n2);
    move_primary(n1);
    wait_until_green(n1);
    assert_files(n1, &["1-first", "2-after-takeover"]);

    // A primary without a disk writes only to its peer.
    n1.sh("drbdadm detach data");
    wait_for_status(n2, "the primary has left the set", |status| members(status) == ["n2"]);
    write_synced(n1, "3-diskless");
    n1.sh("drbdadm attach data");
    wait_until_green(n1);

    // A member that returns alone has a disk that is only `Consistent`.
    write_synced(n1, "4-before-outage");
    n1.host().freeze().unwrap();
    n2.host().kill().unwrap();
    n1.host().kill().unwrap();
    n2.host().start().unwrap();
    wait_for_status(n2, "the cluster has quorum", |status| status.leader.is_some());
    wait_until_serving(n2);
    assert_files(n2, &["1-first", "2-after-takeover", "3-diskless", "4-before-outage"]);
    n1.host().start().unwrap();
    wait_until_green(n2);

    n2.ok("group offline data");
    wait_for_status(n2, "DRBD is down", |status| {
        group(status, "data").is_some_and(|group| group.state.as_str() == "offline")
    });
    for node in [n1, n2] {
        node.sh(&format!("e2fsck -fn {}", lab::LOCAL_DISK));
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_stale_replica_is_promoted_only_with_consent_and_split_brain_is_reported() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_example(&cluster);
    cut_replication(n1);
    write_synced(n1, "only-on-n1");
    assert_eq!(members(&n1.status()), ["n1"], "the write waits for the removal of the replica");
    lose_only_member(n1, n2);
    assert!(
        n2.try_sh("DRBD_RESOURCE=data steadfast drbd fence-peer").exited(1).stderr.contains("not designated")
    );
    n2.sh("if drbdadm primary data; then exit 1; fi");
    n1.host().start().unwrap();
    wait_until_green(n1);
    assert_files(n1, &["only-on-n1"]);

    // A replica that disconnects in an orderly way marks its own disk as outdated, and DRBD calls no handler.
    n2.sh("drbdadm disconnect data; drbdadm dstate data | grep ^Outdated");
    write_synced(n1, "given-up");
    lose_only_member(n1, n2);
    n2.ok("group promote data --on n2 --accept-data-loss");
    wait_until_serving(n2);
    write_synced(n2, "only-on-n2");
    n2.sh("drbdadm adjust data");
    n1.host().start().unwrap();
    let alarm = wait_for_alarm(n2, &["has a split brain", "discard the changes of n1"]);
    let remedy: Vec<&str> = alarm.split_once("has a split brain").unwrap().1.split('`').collect();
    n1.sh(remedy[1]);
    n2.sh(remedy[3]);
    wait_until_green(n2);
    move_primary(n1);
    assert_files(n1, &["only-on-n1", "only-on-n2"]);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drbd_with_unsafe_settings_raises_an_alarm_and_keeps_no_replica_in_sync() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_example(&cluster);
    let edit = |script: &str| [n1, n2].map(|node| node.sh(&format!("{script}; drbdadm adjust data; sync")));
    let fencing = "set `disk { fencing resource-and-stonith; }`";
    let handler = "set `handlers { fence-peer \"/usr/bin/steadfast drbd fence-peer\"; }`";
    edit(&format!(
        "sed -i 's/resource-and-stonith/resource-only/; s,/usr/bin/steadfast drbd \\(.*fence-peer\\),/usr/lib/drbd/crm-\\1.sh,' \
         {RESOURCE_FILE}"
    ));
    wait_for_alarm(n1, &["on n1 and n2", RESOURCE_FILE, fencing, handler, "unfence-peer"]);
    wait_for_status(n1, "the replica has left the set", |status| members(status) == ["n1"]);
    move_primary(n2);

    edit(&format!("sed -i '/^ *fencing /d; /fence-peer/d' {RESOURCE_FILE}"));
    cut_replication(n2);
    write_synced(n2, "only-on-n2");
    lose_only_member(n2, n1);
    n2.host().start().unwrap();
    wait_until_serving(n2);
    assert_files(n2, &["only-on-n2"]);

    // The lines of the alarm are sufficient, also in the `common` section.
    let lines = [fencing, handler].map(|change| change.split('`').nth(1).unwrap()).join(" ");
    edit(&format!(
        "echo 'global {{ usage-count no; }} common {{ {lines} }}' >/etc/drbd.d/global_common.conf"
    ));
    wait_until_green(n2);
    write_synced(n2, "replicated");
    n2.host().kill().unwrap();
    wait_until_serving(n1);
    assert_files(n1, &["only-on-n2", "replicated"]);
}

//! A disk that fills up is reported early, no write is acknowledged unless it is durable, and the node recovers when
//! space is freed.

use crate::e2e::cluster::{Cluster, Node, eventually};
use crate::e2e::hooks::read_or_empty;
use api::Phase;
use events::{DatabaseResumed, DatabaseStopped, DiskNearlyFull, DiskSpaceBack};
use lab::SmallDisk;
use std::collections::BTreeSet;

/// Several times the size of the database, so that the warning appears while space is still left.
const DISK_BYTES: u64 = 96 << 20;

/// The size of a file that leaves less free space than the warning threshold, but enough for the database to work.
const FILLER_BYTES: usize = 60 << 20;

/// Mounts a small disk on the node's data directory. Call it before the daemon's first start.
fn mount_small_disk(node: Node<'_>) -> SmallDisk<'_> {
    node.host().small_disk("/steadfast/data", DISK_BYTES).unwrap()
}

/// Creates credentials on `node` until a write is rejected. Returns the acknowledged names and the error output.
fn write_until_refused(node: Node<'_>, prefix: &str) -> (BTreeSet<String>, String) {
    let mut acknowledged = BTreeSet::new();
    for number in 0..5_000 {
        let name = format!("{prefix}-{number}");
        let ran = node.run(&format!("credential create {name}"));
        if ran.code != Some(0) {
            return (acknowledged, ran.exited(1).stderr);
        }
        acknowledged.insert(name);
    }
    panic!("5000 writes succeeded although the disk is full");
}

fn credential_names(node: Node<'_>) -> BTreeSet<String> {
    let credentials: Vec<api::CredentialInfo> =
        serde_json::from_str(&node.ok("credential list --json")).unwrap();
    credentials.into_iter().map(|credentials| credentials.name).collect()
}

#[test]
#[ignore = "cargo xtask test"]
fn full_disks_on_majority_are_reported_block_writes_and_recover() {
    let cluster = hosts!(3);
    let nodes = cluster.all::<3>();
    let [n1, n2, n3] = nodes;
    let disks = [n2, n3].map(mount_small_disk);
    cluster.form([1, 2, 3]);

    n2.write_file("/steadfast/data/much", vec![0; FILLER_BYTES]);
    let event = n2.wait_for_event(DiskNearlyFull::ENTRY);
    assert_eq!((event.id, &event.fields["path"]), (1021, &"/steadfast/data".into()));
    assert!(n2.status().alarms.iter().any(|alarm| alarm.event == 1021));
    n2.run("credential create early").ok();

    for disk in &disks {
        disk.fill().unwrap();
    }
    let (acknowledged, refusal) = write_until_refused(n1, "full");
    assert!(refusal.contains("next: "), "{refusal}");
    for node in [n2, n3] {
        node.until("the database is stopped", |status| status.database.state.as_str() == "stopped");
        assert!(node.daemon().is_running());
    }
    n1.until("no quorum", |status| !status.quorum.has);
    n1.run("credential create none").refused(&["no quorum", "n2", "n3"]);
    n1.until("the peer reports the cause", |status| {
        let cause = "n2 is running and reports: the disk of /steadfast/data is full";
        status.membership.text.contains(cause) && status.alarms.iter().any(|alarm| alarm.text.contains(cause))
    });

    for disk in &disks {
        disk.free().unwrap();
    }
    n2.within(|| std::fs::remove_file("/steadfast/data/much")).unwrap();
    cluster.wait_until_settled(&nodes);
    for node in [n2, n3] {
        node.wait_for_event(DatabaseStopped::ENTRY);
        node.wait_for_event(DatabaseResumed::ENTRY);
        node.wait_for_event(DiskSpaceBack::ENTRY);
        let lost: Vec<_> = acknowledged.difference(&credential_names(node)).cloned().collect();
        assert!(lost.is_empty(), "{} lost {lost:?}", node.name());
    }
    assert!(
        !credential_names(n1).contains("none"),
        "a write that was rejected immediately must not be applied"
    );
    n1.run("credential create after").ok();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn one_full_disk_of_three_does_not_stop_cluster() {
    let cluster = hosts!(3);
    let nodes = cluster.all::<3>();
    let disk = mount_small_disk(nodes[2]);
    cluster.form([1, 2, 3]);
    let others = &nodes[..2];
    let file =
        "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\n[[group.resource]]\nname = 'd'\ntype = 'dummy'\n";
    nodes[0].apply(file).ok();
    let is_protected = |status: &api::Status| {
        let protection = status.groups.first().and_then(|group| group.protection.as_ref());
        protection.map(|protection| !protection.reason.contains("stays down"))
    };
    nodes[0].until("the group is protected", |status| is_protected(status) == Some(true));
    disk.fill().unwrap();
    nodes[0].until("the forecast changes without a write", |status| is_protected(status) == Some(false));
    stop_by_writing(&cluster, nodes[0], nodes[2]);
    cluster.wait_for_leader_among(others);
    nodes[0].apply("[cluster]\nname = \"shop\"\n# in spite of it\n").ok();
    disk.free().unwrap();
    cluster.wait_until_settled(&nodes);
    assert_eq!(nodes[2].ok("export"), "[cluster]\nname = \"shop\"\n# in spite of it\n");
}

#[test]
#[ignore = "cargo xtask test"]
fn read_only_database_is_not_reported_as_damaged_and_resumes() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.ok("credential create before");
    n1.stop();
    let file = n1.data_path("cluster.redb");
    n1.sh(&format!("mount --bind -o ro {file} {file}"));
    n1.start();
    let status =
        n1.until("the database is unusable", |status| status.membership.phase == Phase::DatabaseUnusable);
    let advice = status.membership.next.unwrap();
    assert!(advice.contains("writable") && !advice.contains("evict"), "{advice}");
    n1.wait_for_event(DatabaseStopped::ENTRY);

    n1.sh(&format!("umount --lazy {file}"));
    n1.wait_for_event(DatabaseResumed::ENTRY);
    n1.until("quorum", |status| status.quorum.has);
    assert_eq!(credential_names(n1), ["before".to_owned()].into());
    assert_eq!(n1.events_with_id(events::DatabaseUnreadable::ENTRY.id), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn owner_whose_database_has_stopped_runs_its_standby_hook() {
    let cluster = hosts!(3);
    let [n1, _, n3] = cluster.all();
    let disk = mount_small_disk(n3);
    cluster.form([1, 2, 3]);
    let file = "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\npossible_owners = ['n3']\n\
                [[group.hook]]\non = ['active', 'standby']\n\
                command = ['/bin/sh', '-c', 'echo $STEADFAST_STATE >/run/state']\n\
                [[group.resource]]\nname = 'd'\ntype = 'dummy'\n";
    n1.apply(file).ok();
    let wait_for_hook = |state| eventually(state, || read_or_empty(n3, "/run/state").trim() == state);
    wait_for_hook("active");
    disk.fill().unwrap();
    stop_by_writing(&cluster, n1, n3);
    wait_for_hook("standby");
    disk.free().unwrap();
    wait_for_hook("active");
}

/// Writes through `at` until the full disk of `full` stops that node's database.
fn stop_by_writing(cluster: &Cluster, at: Node<'_>, full: Node<'_>) {
    let mut number = 0;
    eventually("the full disk to stop the database", || {
        number += 1;
        // Writes fail briefly if the node with the full disk was the leader.
        drop(at.run(&format!("credential create one-{number}")));
        full.status().membership.phase == Phase::DatabaseUnusable
    });
    assert!(cluster.nodes().all(|node| node.daemon().is_running()));
}

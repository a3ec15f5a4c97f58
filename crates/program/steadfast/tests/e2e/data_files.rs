//! The data directory of a running member loses its files, or cannot take new ones.

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::forecast::has_forecast;
use crate::e2e::witness::add_witness;
use api::{ProtectionState, Status};
use events::{DataDirectoryUnwritable, DataFilesLost};
use std::fs;

/// The group needs no lease gate, which nodes in the test process lack.
const FILE: &str = "[cluster]\nname = \"shop\"\n[[group]]\nname = \"web\"\n[[group.resource]]\nname = \"d\"\ntype = \"dummy\"\n";

fn has_alarm(status: &Status, event: u32, node: Node<'_>, words: &str) -> bool {
    status.alarms.iter().any(|it| it.event == event && it.node == node.name() && it.text.contains(words))
}

fn wait_until_protected(node: Node<'_>) {
    node.until("protection without an alarm", |status| {
        status.alarms.is_empty() && has_forecast(status, ProtectionState::Protected, "")
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn deleted_data_directory_ends_the_protection_until_the_node_has_joined_again() {
    let cluster = in_process!(3);
    let [n1, n2, n3] = cluster.all();
    n1.apply(FILE).ok();
    n1.ok("group move web --to n1");
    wait_until_protected(n1);

    fs::rename(n3.data_path("").trim_end_matches('/'), n3.local_path("deleted")).unwrap();
    n2.until("the alarm and the forecast", |status| {
        let is_named = |file| has_alarm(status, DataFilesLost::ENTRY.id, n3, &format!("{file} is missing"));
        ["cluster.redb", "identity.json", "incarnations.json"].into_iter().all(is_named)
            && has_forecast(status, ProtectionState::Unprotected, "the disk of n3")
    });
    assert!(n2.run("doctor").stdout.contains("SF-0042"));

    n3.ok(&format!("backup {}", n3.local_path("backup")));
    n1.ok("node drain n3");
    n1.ok("node evict n3");
    n3.until("the eviction", |status| status.membership.phase == api::Phase::Evicted);
    n3.join_with(n1, &n1.token("--node n3")).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_until_protected(n1);
    n3.stop();
    n3.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
}

#[test]
#[ignore = "cargo xtask test"]
fn learner_with_a_replaced_identity_has_an_alarm_on_the_leader_until_the_file_is_back() {
    let cluster = in_process!(2);
    let leader = cluster.wait_until_settled(&cluster.all::<2>());
    let learner = cluster.others(leader)[0];
    let path = learner.data_path("identity.json");
    let identity = learner.read_file(&path);
    learner.write_file(&path, "{}");
    leader.until("the alarm", |status| {
        has_alarm(status, DataFilesLost::ENTRY.id, learner, "identity.json was replaced")
    });
    learner.write_file(&path, identity);
    leader.until("the end of the alarm", |status| status.alarms.is_empty());
}

#[test]
#[ignore = "cargo xtask test"]
fn witness_without_its_database_is_not_counted_until_it_has_joined_again() {
    let cluster = in_process!(2 of 3);
    let [n1, _, witness] = add_witness(&cluster);
    n1.apply(FILE).ok();
    wait_until_protected(n1);

    fs::remove_file(witness.data_path(&format!("{}/cluster.redb", n1.identity().cluster))).unwrap();
    witness.until("the cause", |status| status.membership.text.contains("cluster.redb is missing"));
    n1.until("no protection", |status| has_forecast(status, ProtectionState::Unprotected, "loses quorum"));

    n1.ok("node evict n3");
    witness.join_with(n1, &n1.token("--witness")).ok();
    wait_until_protected(n1);
}

#[test]
#[ignore = "cargo xtask test"]
fn standby_without_free_inodes_ends_the_protection_until_files_are_deleted() {
    let cluster = hosts!(3);
    let [n1, _, n3] = cluster.all();
    n3.sh("mkdir -p /steadfast/data && mount -t tmpfs -o nr_inodes=200,mode=700 few /steadfast/data");
    cluster.form([1, 2, 3]);
    n1.apply(FILE).ok();
    n1.ok("group move web --to n1");
    wait_until_protected(n1);

    n3.sh("cd /steadfast/data; for i in $(seq 200); do touch filler-$i || break; done");
    n1.until("the alarm and the forecast", |status| {
        has_alarm(status, DataDirectoryUnwritable::ENTRY.id, n3, "0 free inodes")
            && has_forecast(status, ProtectionState::Unprotected, "the disk of n3")
    });
    eventually("the diagnosis", || n1.run("doctor").stdout.contains("SF-0043"));
    n3.sh("rm /steadfast/data/filler-*");
    wait_until_protected(n1);
}

//! `backup` on one cluster, and `restore` onto other machines.

use crate::e2e::cluster::{Cluster, Node, eventually};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::hooks::read_or_empty;
use crate::e2e::mixed_versions::Released;
use crate::e2e::witness::FILE;
use api::{RestoreResponse, backup_file};
use std::os::unix::fs::PermissionsExt as _;

const BACKUP_PATH: &str = "/steadfast/shop.backup";

/// Starts the daemon, and restores a backup from its standard input.
pub(super) fn restore_on(node: Node<'_>, backup: &str) -> RestoreResponse {
    node.start();
    serde_json::from_str(&node.run_with("restore - --json", backup).ok()).unwrap()
}

/// Stops the daemon, and erases the data directory.
pub(super) fn wipe_node(node: Node<'_>) {
    node.stop();
    node.within(|| std::fs::remove_dir_all(node.data_path("")).unwrap());
}

/// Waits until the cluster waits for exactly these old nodes, and asserts that it neither runs nor plans the group.
fn assert_waits_for(node: Node<'_>, old_nodes: &[&str]) {
    let status = node.until(&format!("it waits for {old_nodes:?}"), |status| {
        let alarms = status.alarms.iter().filter(|alarm| alarm.event == events::OldNodeUnconfirmed::ENTRY.id);
        alarms.map(|alarm| alarm.node.as_str()).eq(old_nodes.iter().copied())
            && status.groups.iter().any(|group| group.reason.contains("restored from a backup"))
    });
    assert!(status.groups.iter().all(|group| group.owner.is_none()), "{status:?}");
}

#[test]
#[ignore = "cargo xtask test"]
fn restored_cluster_has_a_new_identity_and_starts_nothing_until_the_old_nodes_are_down() {
    let cluster = formed!(2 of 3);
    let [n1, n2, n3] = cluster.all();
    n1.ok("credential create ops --role operator --certificate --out /tmp/ops");
    n2.apply(FILE).ok();
    n2.ok(&format!("backup {BACKUP_PATH}"));
    assert_eq!(n2.within(|| std::fs::metadata(BACKUP_PATH)).unwrap().permissions().mode() & 0o777, 0o600);
    n2.run(&format!("restore {BACKUP_PATH}")).refused(&["already a member", "`data_dir` is empty"]);
    let backup = String::from_utf8(n2.read_file(BACKUP_PATH)).unwrap();
    assert!(!backup.contains("PRIVATE KEY"));

    let restored = restore_on(n3, &backup);
    assert_eq!(restored.unconfirmed, ["n1", "n2"]);
    assert!(restored.backup.remarks[0].contains("create ops --role operator --certificate"), "{restored:?}");
    let (old, new) = (n1.identity(), n3.identity());
    assert!(old.cluster != new.cluster && old.ca_certificate != new.ca_certificate);
    assert_eq!((n3.ok("export").as_str(), n3.ok("credential list --json").trim()), (FILE, "[]"));
    n3.run("maintenance off").ok();
    n3.kill();
    n3.start();
    assert_waits_for(n3, &["n1", "n2"]);
    eventually("the old cluster to run the group", || online_on(n1, "web").is_some());

    // A new machine joins under the name of an old one.
    wipe_node(n2);
    n1.host().kill().unwrap();
    n2.start();
    n2.join_with(n3, restored.formed.token.as_ref().unwrap()).ok();
    assert_waits_for(n2, &["n1", "n2-former-2"]);
    assert!(n2.run("node confirm-down n2").exited(0).stderr.contains("still waits for n1"));
    assert_waits_for(n3, &["n1"]);
    assert!(n3.run("doctor").stdout.contains("steadfast node confirm-down n1"));
    assert!(n3.ok("preview confirm-down n1").contains("web"));
    n3.ok("node confirm-down n1");
    eventually("the restored cluster to run the group", || online_on(n3, "web").is_some());
    n2.wait_for_event(events::RestoreCompleted::ENTRY);
}

const FILE_WITH_SECRET: &str = r#"
[cluster]
name = "shop"
[[group]]
name = "web"
[[group.resource]]
name = "app"
type = "process"
command = ["/bin/sh", "-c", "printenv PASSWORD > /run/password; exec sleep 1000"]
environment = [{ name = "PASSWORD", secret = "db" }]
"#;

#[test]
#[ignore = "cargo xtask test --full"]
fn stopped_cluster_moves_to_a_new_machine_with_its_secrets_and_configuration_versions() {
    let cluster = formed!(1 of 2);
    let [n1, n2] = cluster.all();
    n1.run_with("secret set db", "s3cr3t").ok();
    n1.apply(FILE_WITH_SECRET).ok();
    n1.apply(&format!("{FILE_WITH_SECRET}# the second version\n")).ok();
    wait_until_group_on(n1, "web", "n1");
    n1.ok("cluster stop");
    let (versions, backup) = (n1.ok("config history --json"), n1.ok("backup -"));
    n1.stop();

    n2.start();
    let restored = n2.run_with("restore -", &backup).exited(0);
    assert!(restored.stderr.contains("steadfast cluster start"), "{}", restored.stderr);
    assert_eq!(n2.ok("config history --json"), versions);
    n2.ok("config rollback");
    assert_eq!(n2.ok("export"), FILE_WITH_SECRET);
    n2.ok("node confirm-down n1");
    assert_eq!(online_on(n2, "web"), None);
    n2.ok("cluster start");
    eventually("the process to have the secret", || read_or_empty(n2, "/run/password") == "s3cr3t\n");
    let history: serde_json::Value = serde_json::from_str(&n2.ok("history --json")).unwrap();
    assert_eq!(history["incidents"], serde_json::json!([]), "the wait for the old nodes is no outage");
    let printed = restored.stderr + &restored.stdout + &n2.ok("events --json");
    assert!(!printed.contains("s3cr3t"), "{printed}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn cluster_start_does_not_override_the_wait_for_old_nodes() {
    let cluster = in_process!(1 of 2);
    let [n1, n2] = cluster.all();
    n1.apply(FILE).ok();
    n1.ok("cluster stop");
    restore_on(n2, &n1.ok("backup -"));
    n2.run("cluster start").refused(&["confirm-down"]);
    assert_waits_for(n2, &["n1"]);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn restore_keeps_the_baseline_and_takes_over_the_tiebreaker_only_after_confirmation() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.apply(FILE).ok();
    wait_until_group_on(n1, "web", "n1");
    n1.ok("baseline capture");
    n1.write_file("/steadfast/vote/.keep", "");
    n1.ok("quorum set dir:/steadfast/vote");
    let backup = n1.ok("backup -");
    n1.ok("group offline web");

    // The machine is reused with a damaged database. Its event log has seen revisions that the backup lacks.
    n1.stop();
    n1.write_file(&n1.data_path("cluster.redb"), "damaged");
    n1.start();
    n1.until("the database is unusable", |status| status.membership.phase == api::Phase::DatabaseUnusable);
    n1.run("backup - --allow-stale").exited(1);
    let stderr = n1.run_with("restore -", &backup).exited(0).stderr;
    assert!(
        stderr.contains("dir:/steadfast/vote") && stderr.contains("confirm-down n1-former-1"),
        "{stderr}"
    );
    n1.wait_for_event(events::ClusterRestored::ENTRY);
    n1.wait_for_event(events::NodeMatchesBaseline::ENTRY);
    eventually("the node uses baseline 1", || n1.status().baseline.generation == Some(1));
    n1.run("quorum set dir:/steadfast/vote").refused(&["the old cluster"]);
    n1.ok("node confirm-down n1");
    n1.ok("quorum set dir:/steadfast/vote");
    wait_until_group_on(n1, "web", "n1");
    n1.apply(&FILE.replace("/bin/sh", "/bin/bash")).ok();
    n1.ok("baseline capture --reason shell");
    eventually("the node uses baseline 2", || n1.status().baseline.generation == Some(2));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn backup_without_quorum_needs_an_option_and_a_large_backup_reaches_new_members() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n1.apply(&FILE.replace("name = \"shop\"", "name = \"shop\"\nprofile = \"patient\"")).ok();
    for node in [n2, n3] {
        node.kill();
        node.within(|| std::fs::remove_dir_all(node.data_path("")).unwrap());
    }
    n1.until("quorum is lost", |status| status.quorum.present == 1);
    n1.run("backup -").refused(&["quorum", "--allow-stale"]);
    let mut backup = backup_file::decode(n1.ok("backup - --allow-stale").as_bytes()).unwrap();
    wipe_node(n1);

    // This exceeds the size limit of an ordinary change.
    backup.state.declaration = format!("{}#{}\n", backup.state.declaration, "x".repeat(9 << 20)).into();
    let file = String::from_utf8(backup_file::encode(&backup, &[]).unwrap()).unwrap();
    n2.start();
    let truncated = n2.request_locally("POST", api::endpoints::RESTORE_BACKUP.path, &file[..1_000]);
    assert!(truncated.status == 422 && truncated.problem().message.contains("truncated"), "{truncated:?}");
    restore_on(n1, &file);
    n2.join(n1);
    assert!(n1.read_file(&n1.data_path("identity.json")).len() < 1 << 20);
    crate::e2e::witness::add_witness(&cluster);
    assert!(n2.ok("export") == *backup.state.declaration);
    assert_eq!(n2.status().profile.as_str(), "patient");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn backup_of_a_cluster_with_the_previous_protocol_is_restored() {
    let Some(released) = Released::find(test_name!()) else { return };
    let cluster = hosts!(2);
    restore_backup_taken_before_upgrade(&cluster, &released, 4);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn backup_of_a_cluster_with_protocol_2_is_restored() {
    let Some(released) = Released::find_second(test_name!()) else { return };
    let cluster = hosts!(2);
    restore_backup_taken_before_upgrade(&cluster, &released, 2);
}

/// The current program backs up a cluster that `released` formed and that still uses `protocol`.
fn restore_backup_taken_before_upgrade(cluster: &Cluster, released: &Released, protocol: u32) {
    let [n1, n2] = cluster.all();
    n1.start_program(&released.program);
    n1.ok("init --name shop");
    n1.apply(FILE).ok();
    n1.stop();
    n1.start();
    n1.until("quorum", |status| status.quorum.has);
    let backup = n1.ok("backup -");
    assert_eq!(backup_file::decode(backup.as_bytes()).unwrap().protocol, protocol);
    n1.stop();
    restore_on(n2, &backup);
    n2.ok("node confirm-down n1");
    wait_until_group_on(n2, "web", "n2");
}

#[test]
fn old_witness_sends_no_heartbeats_to_the_restored_cluster() {
    let cluster = in_process!(2 of 3);
    let [n1, n2, witness] = crate::e2e::witness::add_witness(&cluster);
    let backup = n1.ok("backup -");
    for node in [n1, n2] {
        node.kill();
        std::fs::remove_dir_all(node.data_path("")).unwrap();
        node.start();
    }
    eventually("the witness has noticed the new machines", || {
        witness.status().membership.text.contains("other machines respond at 4 of its")
    });
    n1.run_with("restore -", &backup).ok();
    n2.join(n1);
    witness.join_with(n1, &n1.token("--witness")).exited(0);
    n1.until("three votes", |status| status.quorum.present == 3);
    assert_eq!(n1.events_with_id(events::HeartbeatRejected::ENTRY.id), []);
}

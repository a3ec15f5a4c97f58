//! Current daemons start on the data directories of released versions and find all data intact, and restore
//! their backups.

// needs-packages: python3, resource-agents

use crate::e2e::backups::restore_on;
use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::failover::wait_until_group_on;
use crate::released::{
    NODES, PROTOCOL_1, PROTOCOL_2, PROTOCOL_2_WITH_WITNESS, PROTOCOL_3, PROTOCOL_3_WITH_WITNESS, PROTOCOL_4,
    PROTOCOL_4_WITH_WITNESS, read_response, unpack,
};
use api::{CredentialInfo, NodeState, Status, TokenInfo, Upgraded};
use events::ClusterUpgraded;
use model::stored::{EventRecord, PROTOCOL};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

/// The `data_dir` in the released files.
const RELEASED_DATA_DIR: &str = "/var/lib/steadfast";

/// Installs the released node configuration of node `name` on a host.
fn configure(node: Node<'_>, released: &Path, name: &str) {
    let config = fs::read_to_string(released.join(name).join("etc/steadfast.toml")).unwrap();
    node.configure(&config.replace(RELEASED_DATA_DIR, node.data_path("").trim_end_matches('/')));
}

/// Installs the released files of node `name` on a host.
fn install(node: Node<'_>, released: &Path, name: &str) {
    configure(node, released, name);
    for file in files(&released.join(name).join("data")) {
        let relative = file.strip_prefix(released.join(name).join("data")).unwrap();
        node.write_file(&node.data_path(relative.to_str().unwrap()), fs::read(&file).unwrap());
    }
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// The parts of a status that a restart does not change.
fn stable_fields(status: &Status) -> Value {
    let nodes = status.nodes.iter().map(|node| {
        let addresses: Vec<_> = node.networks.iter().map(|network| &network.address).collect();
        json!([node.name, node.id, node.voter, node.failure_domain, node.joined, addresses])
    });
    let groups = status.groups.iter().map(|group| {
        let resources: Vec<_> =
            group.resources.iter().map(|resource| (&resource.name, &resource.kind)).collect();
        json!([group.name, resources])
    });
    json!({
        "cluster": status.cluster, "profile": status.profile, "baseline": status.baseline,
        "nodes": nodes.collect::<Vec<_>>(), "groups": groups.collect::<Vec<_>>(),
    })
}

/// The `reason` of a group in `status`.
fn reason<'s>(status: &'s Status, group: &str) -> &'s str {
    &status.groups.iter().find(|shown| shown.name == group).unwrap().reason
}

/// Starts three daemons on released data, and compares their responses with those of the released daemons.
fn assert_finds_everything(cluster: &Cluster, archive: &[u8], credential_names: &[&str]) {
    let nodes: [Node<'_>; 3] = cluster.all();
    let released = unpack(archive);
    for (node, name) in nodes.iter().zip(NODES) {
        install(*node, released.path(), name);
        node.start();
    }
    let before: Status = read_response(released.path(), "status.json");
    let export = fs::read_to_string(released.path().join("export.toml")).unwrap();
    let recorded: Vec<EventRecord> = read_response(released.path(), "events.json");
    for node in nodes {
        let now = node.until("all nodes are up and the group is online", |status| {
            let runs =
                status.groups.iter().any(|group| group.name == "web" && group.state.as_str() == "online");
            let are_all_up = status.nodes.iter().all(|node| node.state != NodeState::Down);
            status.quorum.present == 3 && are_all_up && status.leader.is_some() && runs
        });
        assert_eq!(stable_fields(&now), stable_fields(&before));
        assert_eq!(now.nodes[2].state, NodeState::Draining);
        // Versions before 0.3.0 reported the same two reasons in older wording.
        assert_eq!(
            reason(&now, "batch"),
            "an administrator set the group offline; to start it, run `steadfast group online batch`"
        );
        assert_eq!(
            reason(&now, "everywhere"),
            "the group is in maintenance mode, so it is not started, stopped or moved"
        );
        assert_eq!(node.ok("export"), export);
        let tokens: Vec<TokenInfo> = serde_json::from_str(&node.ok("token list --json")).unwrap();
        assert_eq!(tokens.iter().filter(|token| token.used_by.is_some()).count(), 2);
        assert!(tokens.iter().any(|token| token.node.as_deref() == Some("h9")), "{tokens:?}");
        let credentials: Vec<CredentialInfo> =
            serde_json::from_str(&node.ok("credential list --json")).unwrap();
        assert_eq!(credentials.into_iter().map(|shown| shown.name).collect::<Vec<_>>(), credential_names);
        let events = node.events("--limit 10000");
        for event in &recorded {
            assert!(events.contains(event), "{event:?}");
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn daemons_start_on_data_of_protocol_1() {
    let cluster = hosts!(3);
    assert_finds_everything(&cluster, PROTOCOL_1, &["ci"]);
    let h1 = cluster.node(1);
    let early = h1.apply(&format!("{}[[notify]]\nname = 'ops'\nmail = ['root']", h1.ok("export"))).exited(0);
    assert!(early.stderr.contains("no effect until you run `steadfast cluster upgrade`"), "{}", early.stderr);
}

#[test]
#[ignore = "cargo xtask test"]
fn daemons_start_on_data_of_protocol_2() {
    let cluster = hosts!(3);
    assert_finds_everything(&cluster, PROTOCOL_2, &["ci", "eyes"]);
}

fn json_of(node: Node<'_>, command: &str) -> Value {
    serde_json::from_str(&node.ok(&format!("{command} --json"))).unwrap()
}

/// Whether a process runs on `node` with the secret that the release stored.
fn has_secret(node: Node<'_>) -> bool {
    node.try_sh("grep -qzxs WORD=kept-secret /proc/[0-9]*/environ").code == Some(0)
}

#[test]
#[ignore = "cargo xtask test"]
fn daemons_start_on_data_of_protocol_3_and_keep_it_through_the_upgrade() {
    let cluster = hosts!(3);
    assert_keeps_records_through_the_upgrade(&cluster, PROTOCOL_3, 3);
}

#[test]
#[ignore = "cargo xtask test"]
fn daemons_start_on_data_of_protocol_4_and_keep_it_through_the_upgrade() {
    let cluster = hosts!(3);
    let [h1, h2, _] = cluster.all();
    for node in [h1, h2] {
        node.sh("mkdir -p /etc/papers; echo two > /etc/papers/a; chmod 600 /etc/papers/a");
    }
    assert_keeps_records_through_the_upgrade(&cluster, PROTOCOL_4, 4);
    eventually("both nodes have the second version", || {
        [h1, h2].iter().all(|node| node.try_sh("grep -qx two /etc/papers/a").code == Some(0))
    });
    h1.ok("files rollback papers");
    eventually("both nodes have the first version", || {
        [h1, h2].iter().all(|node| node.try_sh("grep -qx one /etc/papers/a").code == Some(0))
    });
}

fn assert_keeps_records_through_the_upgrade(cluster: &Cluster, archive: &[u8], protocol: u32) {
    assert_finds_everything(cluster, archive, &["ci", "eyes"]);
    let released = unpack(archive);
    let versions: Value = read_response(released.path(), "versions.json");
    let history: Value = read_response(released.path(), "history.json");
    let assert_has_records = || {
        for node in cluster.nodes() {
            assert_eq!(json_of(node, "config history"), versions);
            let now = json_of(node, "history --since 2026-01-01");
            for incident in history["incidents"].as_array().unwrap() {
                assert!(
                    now["incidents"].as_array().unwrap().contains(incident),
                    "{incident} is not in {now}"
                );
            }
        }
        eventually("the process has its secret", || cluster.nodes().any(has_secret));
    };
    assert_has_records();
    let upgraded = wait_for("all members report their protocol", || upgrade(cluster.node(1)));
    assert_eq!((upgraded.before, upgraded.version), (protocol, PROTOCOL.max));
    assert_has_records();
}

#[test]
#[ignore = "cargo xtask test"]
fn backup_of_protocol_3_is_restored_and_its_groups_start() {
    let cluster = hosts!(1);
    restore_and_start(&cluster, PROTOCOL_3);
}

#[test]
#[ignore = "cargo xtask test"]
fn backup_of_protocol_4_is_restored_and_its_groups_start() {
    let cluster = hosts!(1);
    restore_and_start(&cluster, PROTOCOL_4);
}

fn restore_and_start(cluster: &Cluster, archive: &[u8]) {
    let [h1] = cluster.all();
    let released = unpack(archive);
    let read = |file| fs::read_to_string(released.path().join(file)).unwrap();
    configure(h1, released.path(), "h1");
    let restored = restore_on(h1, &read("backup"));
    assert_eq!(restored.unconfirmed, ["h1-former-1", "h2", "h3"]);
    assert_eq!(h1.ok("export"), read("export.toml"));
    assert_eq!(json_of(h1, "config history"), read_response::<Value>(released.path(), "versions.json"));
    eventually("the node has verified the baseline", || h1.status().baseline.generation == Some(1));
    // The files of this machine need not be those of the machine that took the backup.
    eventually("the machine is accepted", || {
        h1.run("baseline capture --node h1 --reason restored").code == Some(0)
    });
    for name in &restored.unconfirmed {
        h1.ok(&format!("node confirm-down {name}"));
    }
    wait_until_group_on(h1, "web", "h1");
    eventually("the process has its secret", || has_secret(h1));
    assert!(reason(&h1.status(), "batch").contains("an administrator set the group offline"));
    assert_eq!(upgrade(h1).unwrap().before, PROTOCOL.max, "a restored cluster uses the newest protocol");
}

#[test]
#[ignore = "cargo xtask test"]
fn two_nodes_and_a_witness_on_released_data_are_upgraded_and_fail_over() {
    let cluster = hosts!(3);
    upgrade_pair_and_fail_over(&cluster, PROTOCOL_4_WITH_WITNESS, 4);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn two_nodes_and_a_witness_on_data_of_protocol_3_are_upgraded_and_fail_over() {
    let cluster = hosts!(3);
    upgrade_pair_and_fail_over(&cluster, PROTOCOL_3_WITH_WITNESS, 3);
}

#[test]
#[ignore = "cargo xtask test"]
fn two_nodes_and_a_witness_on_data_of_protocol_2_are_upgraded_and_fail_over() {
    let cluster = hosts!(3);
    upgrade_pair_and_fail_over(&cluster, PROTOCOL_2_WITH_WITNESS, 2);
}

fn upgrade_pair_and_fail_over(cluster: &Cluster, archive: &[u8], protocol: u32) {
    let nodes @ [h1, h2, h3] = cluster.all();
    let released = unpack(archive);
    for (node, name) in nodes.iter().zip(NODES) {
        install(*node, released.path(), name);
    }
    h1.start();
    h2.start();
    h3.start_witness();
    let upgraded = wait_for("all members report their protocol", || upgrade(h1));
    assert_eq!((upgraded.before, upgraded.version), (protocol, PROTOCOL.max));
    let now = h1.until("three votes", |status| status.quorum.votes == 3 && status.quorum.present == 3);
    assert_eq!(stable_fields(&now), stable_fields(&read_response(released.path(), "status.json")));
    // The data of 0.3.0 has a move request that keeps the group on h1.
    eventually("the group can be moved", || h1.run("group move web --to h2").code == Some(0));
    wait_until_group_on(h1, "web", "h2");
    h2.host().kill().unwrap();
    wait_until_group_on(h1, "web", "h1");
}

/// The result of `cluster upgrade`, if it is accepted.
fn upgrade(node: Node<'_>) -> Option<Upgraded> {
    let ran = node.run("cluster upgrade --json");
    (ran.code == Some(0)).then(|| serde_json::from_str(&ran.stdout).unwrap())
}

#[test]
#[ignore = "cargo xtask test"]
fn protocol_is_raised_once_every_member_supports_it() {
    let cluster = hosts!(3);
    let nodes: [Node<'_>; 3] = cluster.all();
    let released = unpack(PROTOCOL_1);
    for (node, name) in nodes.iter().zip(NODES) {
        install(*node, released.path(), name);
    }
    let [h1, h2, h3] = nodes;
    h1.start();
    h2.start();
    wait_for("h1 and h2 report their protocol and h3 is missing", || {
        let ran = h1.run("cluster upgrade");
        ran.stderr.contains("stays at protocol 1: h3 must be upgraded first").then(|| ran.exited(1))
    });
    h3.start();
    let first = wait_for("h3 reports its protocol", || upgrade(h2));
    assert_eq!((first.before, first.version), (1, PROTOCOL.max));
    wait_for("a second upgrade changes nothing", || {
        upgrade(h2).filter(|again| (again.before, again.version) == (PROTOCOL.max, PROTOCOL.max))
    });
    let recorded =
        wait_for("h1 logs the upgrade", || h1.events(&format!("--id {}", ClusterUpgraded::ENTRY.id)).pop());
    assert_eq!(recorded.fields["version"], PROTOCOL.max);
}

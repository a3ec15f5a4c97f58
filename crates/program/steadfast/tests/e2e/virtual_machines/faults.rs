//! Live migration of a simulated guest (`agent.sh`), with faults and administrator actions during the transfer.

use super::{GROUP, assert_no_outage, guest_history, guest_status};
use crate::e2e::cluster::{Cluster, NAME, Node, eventually, wait_for};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::mixed_versions::Released;
use api::{GroupState, MigrationState};
use events::{MigrationAborted, MigrationCompleted, MigrationFailed, MigrationStarted};

const AGENT: &str = "/usr/lib/ocf/resource.d/e2e/Guest";

const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "guest"
preferred_owners = ["n1", "n2", "n3"]
[[group.resource]]
name = "machine"
type = "ocf:e2e:Guest"
live_migration = true
"#;

fn install_agent(node: Node<'_>) {
    node.write_file(AGENT, include_str!("agent.sh"));
    node.sh(&format!("chmod 755 {AGENT}; mkdir -p /srv/shared/guest; touch /srv/shared/guest/log"));
}

/// Runs a command in the guest's shared directory.
fn in_guest_dir(node: Node<'_>, command: &str) -> String {
    node.sh(&format!("cd /srv/shared/guest; {command}"))
}

/// Returns the agent's actions since the previous call.
fn take_actions(node: Node<'_>) -> Vec<String> {
    in_guest_dir(node, "cat log; : >log").lines().map(str::to_owned).collect()
}

fn migration_actions(from: &str, to: &str) -> Vec<String> {
    let nodes = format!("from {from} to {to}");
    vec![
        format!("migrate_to on {from} {nodes}"),
        format!("migrate_from on {to} {nodes}"),
        format!("stop on {from}"),
    ]
}

/// Starts the guest on n1.
fn start_guest(cluster: &Cluster) {
    let n1 = cluster.node(1);
    n1.apply(FILE).ok();
    wait_until_group_on(n1, GROUP, "n1");
    take_actions(n1);
}

fn form_with_guest(cluster: &Cluster) {
    cluster.nodes().for_each(install_agent);
    cluster.form(1..=3);
    start_guest(cluster);
}

/// Requests a move, and waits until `migrate_to` is running. It continues when the file `hold` is removed.
fn begin_held_migration(node: Node<'_>, to: Node<'_>) {
    in_guest_dir(node, ": >log; touch hold");
    eventually("the move to be accepted", || {
        node.run(&format!("group move guest --to {} --no-wait", to.name())).code == Some(0)
    });
    eventually("the transfer to begin", || in_guest_dir(node, "cat log").contains("migrate_to"));
}

fn wait_until_migrated(observer: Node<'_>, to: Node<'_>) {
    wait_until_group_on(observer, GROUP, to.name());
    eventually("the migration to end", || guest_status(observer).migration.is_none());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn migration_runs_in_order_and_clean_failure_keeps_guest_on_source() {
    let cluster = hosts!(3);
    form_with_guest(&cluster);
    let [n1, n2, n3] = cluster.all();
    n3.ok("group move guest --to n2");
    assert_eq!(take_actions(n1), migration_actions("n1", "n2"));
    n1.wait_for_event(MigrationCompleted::ENTRY);

    in_guest_dir(n1, "touch refuse");
    let words = ["live migration failed", "guest is still online on n2", "the target refused the guest"];
    n1.run("group move guest --to n3").refused(&words);
    assert_eq!(take_actions(n1), ["migrate_to on n2 from n2 to n3", "stop on n3"]);
    n1.run("node drain n2").refused(&words);
    assert_eq!(take_actions(n1), ["migrate_to on n2 from n2 to n1", "stop on n1"], "there is one attempt");
    assert_eq!(n1.events_with_id(MigrationFailed::ENTRY.id).len(), 2);
    assert!(guest_status(n1).reason.contains("the live migration to n1 failed"));

    in_guest_dir(n1, "rm refuse");
    n1.ok("node drain n2");
    assert_eq!(take_actions(n1), migration_actions("n2", "n1"));
    n1.ok("node resume n2");
    n1.stop();
    wait_until_migrated(n2, n2);
    assert_eq!(
        take_actions(n2),
        migration_actions("n1", "n2"),
        "a daemon that shuts down migrates its guests"
    );
    assert_no_outage(n2);
    assert_eq!(n2.events_with_id(events::ResourceFailed::ENTRY.id), []);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn migration_continues_through_leader_loss_second_move_and_maintenance() {
    let cluster = hosts!(3);
    form_with_guest(&cluster);
    let leader = cluster.wait_until_settled(&cluster.all::<3>());
    let [source, target] = cluster.others(leader)[..] else { unreachable!("the cluster has three nodes") };
    source.ok(&format!("group move guest --to {}", source.name()));
    begin_held_migration(source, target);
    let status = guest_status(target);
    assert_eq!((status.state, status.owner.as_deref()), (GroupState::Online, Some(source.name())));
    assert_eq!(status.migration.map(|migration| migration.state), Some(MigrationState::InProgress));
    let losses = status.protection.unwrap().losses;
    assert!(
        [source, target].iter().all(|node| losses.iter().any(|loss| loss.node == node.name())),
        "{losses:?}"
    );
    let plan = target.run("plan").stdout;
    assert!(plan.contains("migrate") && plan.contains("is in progress"), "{plan}");

    leader.host().kill().unwrap();
    cluster.wait_for_leader_among(&[source, target]);
    source.ok("maintenance on guest");
    in_guest_dir(source, "rm hold");
    wait_until_migrated(source, target);
    assert_eq!(take_actions(source), migration_actions(source.name(), target.name()));
    source.ok("maintenance off guest");

    begin_held_migration(target, source);
    source.ok(&format!("group move guest --to {} --no-wait", target.name()));
    in_guest_dir(source, "rm hold");
    let both =
        [migration_actions(target.name(), source.name()), migration_actions(source.name(), target.name())]
            .concat();
    eventually("both migrations to run", || in_guest_dir(source, "cat log").lines().count() >= both.len());
    wait_until_migrated(source, target);
    assert_eq!(take_actions(source), both);
    assert_no_outage(target);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn unknown_outcome_stops_guest_on_both_nodes_before_it_starts_again() {
    let cluster = hosts!(3);
    form_with_guest(&cluster);
    let [n1, n2, n3] = cluster.all();
    let owner = || cluster.nodes().find(|node| online_on(n3, GROUP).as_deref() == Some(node.name()));
    let restarted = || {
        eventually("the guest to start", || in_guest_dir(n3, "cat log").contains("start on"));
        (wait_for("the guest to be online", owner), take_actions(n3))
    };
    let mut source = n1;
    for kills_source in [true, false] {
        let target = if source.name() == "n1" { n2 } else { n1 };
        begin_held_migration(n3, target);
        let killed = if kills_source { source } else { target };
        killed.kill();
        killed.start();
        let (next, actions) = restarted();
        let stop_of_target =
            actions.iter().rposition(|action| *action == format!("stop on {}", target.name()));
        assert_eq!(stop_of_target, Some(actions.len() - 2), "the target stops last: {actions:?}");
        assert!(actions.contains(&format!("stop on {}", source.name())), "{actions:?}");
        source = next;
    }
    assert_eq!(n3.events_with_id(MigrationAborted::ENTRY.id).len(), 2);
    assert!(!guest_history(n3).incidents.is_empty());

    n3.apply(&format!("{FILE}online_within = \"3s\"\n")).ok();
    let output = n3
        .run(&format!("group move guest --to {}", if source.name() == "n1" { "n2" } else { "n1" }))
        .exited(0);
    assert!(output.stderr.contains("was aborted") && output.stderr.contains("migrate"), "{}", output.stderr);
    assert!(!restarted().1.contains(&"started twice".to_owned()));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn guest_stays_down_until_lost_node_of_migration_is_confirmed_down() {
    let cluster = hosts!(3);
    form_with_guest(&cluster);
    let [n1, n2, n3] = cluster.all();
    for (target, lost, survivor) in [(n2, n2, n1), (n2, n1, n2)] {
        begin_held_migration(n3, target);
        lost.host().kill().unwrap();
        in_guest_dir(n3, &format!("rm -f on-{}", lost.name()));
        let command = format!("node confirm-down {}", lost.name());
        eventually("the group to wait for the lost node", || {
            let status = guest_status(n3);
            status.reason.contains("was aborted") && status.reason.contains(&command)
        });
        assert_ne!(guest_status(n3).state, GroupState::Online);
        assert!(!in_guest_dir(n3, "cat log").contains("start"));
        n3.ok(&command);
        wait_until_group_on(n3, GROUP, survivor.name());
        assert_eq!(
            take_actions(n3)[1..],
            [format!("stop on {}", survivor.name()), format!("start on {}", survivor.name())]
        );
        lost.host().start().unwrap();
        lost.start();
        cluster.wait_until_settled(&[n1, n2, n3]);
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn guest_is_stopped_and_started_until_cluster_is_upgraded() {
    let Some(released) = Released::find_second(test_name!()) else { return };
    let cluster = hosts!(3);
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        install_agent(node);
        node.start_program(&released.program);
    }
    n1.ok(&format!("init --name {NAME}"));
    n2.join(n1);
    n3.join(n1);
    let upgrade = |node: Node<'_>| {
        node.stop();
        node.start();
        cluster.wait_until_settled(&[n1, n2, n3]);
    };
    [n1, n2].into_iter().for_each(upgrade);
    start_guest(&cluster);
    n1.ok("group move guest --to n2");
    assert_eq!(take_actions(n1), ["stop on n1", "start on n2"]);
    assert_eq!(n1.events_with_id(MigrationStarted::ENTRY.id), []);
    upgrade(n3);
    n1.ok("cluster upgrade");
    eventually("live migration to be planned", || {
        n1.run("group move guest --to n3 --dry-run").stdout.contains("migrate")
    });
    n1.ok("group move guest --to n3");
    assert_eq!(take_actions(n1), migration_actions("n2", "n3"));
}

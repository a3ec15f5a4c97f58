//! Rollouts restore the baseline on one node at a time, even if they are interrupted.

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::components::shelf::{
    FILE, LIBRARY, LIBRARY_DIR, Shelf, findings_on, lowered, not_ready, set_up_running, set_up_validated, sh,
};
use crate::e2e::failover::{online_on, wait_until_group_on};
use api::RolloutStatus;
use std::io::Read as _;
use std::process::{Child, Stdio};

mod power;

/// Simulates an installer that bypasses the guard and overwrites the library with an older version.
pub(crate) fn break_library(node: Node<'_>) {
    sh(
        node,
        &format!(
            "mkdir -p x{LIBRARY_DIR}; cp libhelper.so.3.0 x{LIBRARY}; tar -C x -cf old.tar .; tar -C / -xf old.tar"
        ),
    );
}

/// A process that holds the dpkg lock until it is dropped.
struct Installer(Child);

impl Drop for Installer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn hold_dpkg_lock(node: Node<'_>) -> Installer {
    hold_lock(node, "/var/lib/dpkg/lock-frontend")
}

fn hold_lock(node: Node<'_>, path: &str) -> Installer {
    let script = "import fcntl, sys, time; lock = open(sys.argv[1], 'w'); \
                    fcntl.lockf(lock, fcntl.LOCK_EX); print('taken', flush=True); time.sleep(3600)";
    let command = node.host().command("python3");
    let mut started = command.args(["-c", script, path]).stdout(Stdio::piped()).spawn().unwrap();
    let mut output = [0; 5];
    started.stdout.as_mut().unwrap().read_exact(&mut output).unwrap();
    Installer(started)
}

/// Asserts that dpkg reports `version` as installed and the library as owned by its package.
fn assert_dpkg_version(node: Node<'_>, version: &str) {
    sh(node, &format!("test \"$(dpkg-query -Wf '${{Version}}' helped)\" = {version}"));
    sh(node, &format!("test \"$(dpkg-query -S {LIBRARY})\" = 'helped: {LIBRARY}'"));
}

/// Installs a newer version on all nodes and raises the baseline to it.
fn raise_baseline(cluster: &Cluster) {
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        sh(node, "dpkg -i helped-5.0-1.deb");
    }
    eventually("the difference is reported", || !findings_on(n1, "n3").is_empty());
    n1.ok("baseline raise");
    eventually("n3 uses the new baseline", || n3.status().baseline.generation == Some(2));
}

pub(crate) fn rollout(queried: Node<'_>) -> Option<RolloutStatus> {
    serde_json::from_str(&queried.run("rollout status --json").stdout).ok()?
}

/// Waits until one of `nodes` is in the soak stage, and returns it.
pub(crate) fn first_to_soak<'n>(queried: Node<'_>, nodes: &[Node<'n>]) -> Node<'n> {
    let soaks = |node: &Node<'_>| {
        let shown = rollout(queried).map(|rollout| rollout.nodes).unwrap_or_default();
        shown.iter().any(|entry| entry.name == node.name() && entry.state.as_str() == "soaking")
    };
    wait_for("the first node soaks", || nodes.iter().copied().find(soaks))
}

/// Waits until `node` is in one of these stages.
fn wait_for_stage(queried: Node<'_>, node: &str, stages: &[&str]) {
    eventually(&format!("{node} is at {stages:?}; initially {:?}", rollout(queried)), || {
        let nodes = rollout(queried).map(|rollout| rollout.nodes).unwrap_or_default();
        nodes.iter().any(|entry| entry.name == node && stages.contains(&entry.state.as_str()))
    });
}

fn wait_until_repaired(queried: Node<'_>, nodes: &[Node<'_>]) {
    for node in nodes {
        eventually(
            &format!("{} matches the baseline; initially {:?}", node.name(), rollout(queried)),
            || findings_on(queried, node.name()).is_empty() && not_ready(queried, node.name()).is_empty(),
        );
        assert_eq!(node.read_file(LIBRARY), node.read_file("/steadfast/shelf/libhelper.so.4.0"));
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn standby_is_repaired_without_touching_running_groups() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    assert!(n1.ok("repair").is_empty(), "a repair with nothing to do succeeds");
    let generation = |queried: Node<'_>| queried.status().groups[0].generation;
    let before = generation(n1);
    break_library(n2);
    eventually("the damage is reported", || !not_ready(n1, "n2").is_empty());
    let planned = n3.run("repair --dry-run").exited(3).stdout;
    assert!(planned.contains("n2") && !planned.contains("n3"), "{planned}");
    let output = n3.run("repair --soak 1s").exited(0).stderr;
    assert!(output.contains("repair started on n2"), "{output}");
    wait_until_repaired(n1, &[n2]);
    assert_eq!((online_on(n1, "db").as_deref(), generation(n1)), (Some("n1"), before));
    // Now break it with packages: the older version, and another package that takes over the library. n2 has no
    // retained copy of the validated package, so it must fetch one from another node.
    let retained = n1.data_path("packages/helped_4.0-1_all.deb");
    eventually("n1 has retained the package", || {
        n1.host().command("test").args(["-e", &retained]).status().unwrap().success()
    });
    sh(n2, &format!("rm -f {retained}; dpkg -i helped-3.0-1.deb option-pack-1.0.deb"));
    eventually("the damage is reported", || !not_ready(n1, "n2").is_empty());
    n3.run("repair --soak 1s").exited(0);
    wait_until_repaired(n1, &[n2]);
    assert_dpkg_version(n2, "4.0-1");
    for entry in [events::RolloutBegun::ENTRY, events::RolloutNodeDone::ENTRY, events::RolloutEnded::ENTRY] {
        n3.wait_for_event(entry);
    }
    assert_eq!(rollout(n2).unwrap().state.as_str(), "finished");
}

/// The second half of Knowledge Base Q218922: all nodes are affected, so the files must come from retained copies. The
/// library is broken everywhere right after the capture, by which time at least one node has retained it.
#[test]
#[ignore = "cargo xtask test"]
fn all_nodes_are_repaired_in_turn_and_the_group_moves_without_failing() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_running(&cluster, &shelf);
    n1.ok("baseline capture");
    for node in [n1, n2, n3] {
        break_library(node);
    }
    for node in ["n1", "n2", "n3"] {
        eventually("the damage is reported", || !not_ready(n2, node).is_empty());
    }
    n2.run("repair --soak 1s").exited(0);
    wait_until_repaired(n3, &[n1, n2, n3]);
    assert!(
        n1.events_with_id(events::ResourceFailed::ENTRY.id).is_empty(),
        "the group must move without failing"
    );
    eventually("db is online", || online_on(n3, "db").is_some());
}

#[test]
#[ignore = "cargo xtask test"]
fn repair_and_scan_find_damage_that_a_node_has_not_recorded() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    // While a package manager runs, the damage only lowers the readiness.
    let _installer = hold_lock(n2, "/var/lib/dpkg/lock");
    break_library(n2);
    eventually("the installation is reported", || !lowered(n1, "n2").is_empty());
    let planned = n1.run("repair --dry-run").exited(3).stdout;
    assert!(planned.contains("n2") && !planned.contains("n3"), "{planned}");

    // Without quorum, n3 cannot record anything.
    for node in [n1, n2] {
        node.host().kill().unwrap();
    }
    eventually("both peers are down", || n3.status().quorum.present == 1);
    break_library(n3);
    let scanned: api::Components = serde_json::from_str(&n3.ok("component scan --node n3 --json")).unwrap();
    assert!(scanned.nodes[0].findings.iter().any(|finding| finding.what == LIBRARY), "{scanned:?}");
    let planned = n3.run("repair --dry-run --json").exited(3).stdout;
    assert!(planned.contains("would run on n3; n1 is skipped, because it is down"), "{planned}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn repair_waits_for_installers_excludes_other_changes_and_can_be_paused() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    break_library(n2);
    eventually("the damage is reported", || !not_ready(n1, "n2").is_empty());
    let installer = hold_dpkg_lock(n2);
    n1.run("repair --no-wait --soak 1s").exited(0);
    wait_for(&format!("the rollout waits for the installer; initially {:?}", rollout(n3)), || {
        rollout(n3)?.at.filter(|at| at.contains("to finish installing") && at.contains("python3"))
    });
    n3.run("repair --no-wait").refused(&["only one rollout can run at a time", "steadfast rollout status"]);
    n3.run("baseline capture --from n1 --reason x").refused(&["only one rollout can run at a time"]);
    n3.ok("rollout pause");
    drop(installer);
    wait_until_repaired(n1, &[n2]);
    n3.run("rollout resume").exited(0);
    n3.run("rollout abort").refused(&["no rollout is in progress"]);
}

/// The newest version is not always correct (Knowledge Base Q244220): the fix is the older one, on all nodes.
#[test]
#[ignore = "cargo xtask test --full"]
fn rollback_restores_the_previous_files_on_all_nodes() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    raise_baseline(&cluster);
    n1.run("baseline rollback --reason broken --soak 1s").exited(0);
    wait_until_repaired(n3, &[n1, n2, n3]);
    eventually("the node uses baseline 3", || n2.status().baseline.generation == Some(3));
    assert_dpkg_version(n2, "4.0-1");
    eventually("db is online", || online_on(n3, "db").is_some());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn node_in_maintenance_is_repaired_to_the_baseline_and_can_run_groups() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(2 of 3);
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        shelf.install_on(node);
    }
    cluster.wait_until_settled(&[n1, n2]);
    n1.apply(FILE).ok();
    wait_until_group_on(n2, "db", "n1");
    n1.ok("baseline capture");
    sh(n3, "dpkg -i helped-5.0-1.deb");
    n3.start();
    n3.join(n1);
    n3.wait_for_event(events::NodeInMaintenance::ENTRY);
    n1.run("repair --node n3 --soak 1s").exited(0);
    n3.wait_for_event(events::NodeMatchesBaseline::ENTRY);
    n1.ok("group move db --to n3");
    wait_until_group_on(n2, "db", "n3");
}

//! Nodes are brought back to what was validated, one after the other, whatever happens meanwhile.

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::components::shelf::{
    FILE, FOLDER, LIBRARY, Shelf, differs, is_running, not_ready, sh, validated,
};
use crate::e2e::failover::{is_online_on, online_on};
use api::RolloutStatus;
use std::io::Read as _;
use std::process::{Child, Stdio};

mod power;

/// An installer that nobody can stop: the older library over the newer one.
pub(crate) fn broken(node: Node<'_>) {
    sh(
        node,
        &format!(
            "mkdir -p x{FOLDER}; cp libhelper.so.3.0 x{LIBRARY}; tar -C x -cf old.tar .; tar -C / -xf old.tar"
        ),
    );
}

/// Somebody who installs packages, as dpkg's lock says, until it is dropped.
struct Installer(Child);

impl Drop for Installer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn installs(node: Node<'_>) -> Installer {
    let takes_it = "import fcntl, time; lock = open('/var/lib/dpkg/lock-frontend', 'w'); \
                    fcntl.lockf(lock, fcntl.LOCK_EX); print('taken', flush=True); time.sleep(3600)";
    let command = node.host().command("python3");
    let mut started = command.args(["-c", takes_it]).stdout(Stdio::piped()).spawn().unwrap();
    let mut said = [0; 5];
    started.stdout.as_mut().unwrap().read_exact(&mut said).unwrap();
    Installer(started)
}

/// What dpkg itself says: which version is installed, and whose the library is.
fn dpkg_says(node: Node<'_>, version: &str) {
    sh(node, &format!("test \"$(dpkg-query -Wf '${{Version}}' helped)\" = {version}"));
    sh(node, &format!("test \"$(dpkg-query -S {LIBRARY})\" = 'helped: {LIBRARY}'"));
}

/// All nodes have a newer version, and that is what was validated last.
fn raised(cluster: &Cluster) {
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        sh(node, "dpkg -i helped-5.0-1.deb");
    }
    eventually("it to be told", || !differs(n1, "n3").is_empty());
    n1.ok("baseline raise");
    eventually("n3 to go by it", || n3.status().baseline.generation == Some(2));
}

pub(crate) fn rollout(asked: Node<'_>) -> Option<RolloutStatus> {
    serde_json::from_str(&asked.run("rollout status --json").stdout).ok()?
}

/// Waits until a rollout has come to where it watches one of these nodes.
pub(crate) fn first_to_soak<'n>(asked: Node<'_>, nodes: &[Node<'n>]) -> Node<'n> {
    let soaks = |node: &Node<'_>| {
        let shown = rollout(asked).map(|rollout| rollout.nodes).unwrap_or_default();
        shown.iter().any(|it| it.name == node.name() && it.state == "soaking")
    };
    wait_for("the first to soak", || nodes.iter().copied().find(soaks))
}

/// Waits until a node is at one of these stages, or further.
fn is_at(asked: Node<'_>, node: &str, stages: &[&str]) {
    eventually(&format!("{node} to be at {stages:?}; it is {:?}", rollout(asked)), || {
        let nodes = rollout(asked).map(|rollout| rollout.nodes).unwrap_or_default();
        nodes.iter().any(|it| it.name == node && stages.contains(&it.state.as_str()))
    });
}

fn is_mended(asked: Node<'_>, nodes: &[Node<'_>]) {
    for node in nodes {
        eventually(&format!("nothing to differ on {}; {:?}", node.name(), rollout(asked)), || {
            differs(asked, node.name()).is_empty() && not_ready(asked, node.name()).is_empty()
        });
        assert_eq!(node.read_file(LIBRARY), node.read_file("/steadfast/shelf/libhelper.so.4.0"));
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn a_standby_is_repaired_and_nothing_that_runs_is_touched() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    validated(&cluster, &shelf);
    assert!(n1.ok("repair").is_empty(), "there is nothing to be done, and that is no failure");
    let generation = |asked: Node<'_>| asked.status().groups[0].generation;
    let before = generation(n1);
    broken(n2);
    eventually("it to be known", || !not_ready(n1, "n2").is_empty());
    let planned = n3.run("repair --dry-run").exited(3).stdout;
    assert!(planned.contains("n2") && !planned.contains("n3"), "{planned}");
    let said = n3.run("repair --soak 1s").exited(0).stderr;
    assert!(said.contains("repair was begun: n2, one after the other"), "{said}");
    is_mended(n1, &[n2]);
    assert_eq!((online_on(n1, "db").as_deref(), generation(n1)), (Some("n1"), before));
    // By packages this time: the older version, and another one that takes the library over.
    // n2 has not kept what was there before, because it is gone already: then another node has.
    let kept = n1.data("packages/helped_4.0-1_all.deb");
    eventually("n1 to have kept it", || {
        n1.host().command("test").args(["-e", &kept]).status().unwrap().success()
    });
    sh(n2, &format!("rm -f {kept}; dpkg -i helped-3.0-1.deb option-pack-1.0.deb"));
    eventually("it to be known", || !not_ready(n1, "n2").is_empty());
    n3.run("repair --soak 1s").exited(0);
    is_mended(n1, &[n2]);
    dpkg_says(n2, "4.0-1");
    for entry in [events::RolloutBegun::ENTRY, events::RolloutNodeDone::ENTRY, events::RolloutEnded::ENTRY] {
        n3.tells(entry);
    }
    assert_eq!(rollout(n2).unwrap().state, "finished");
}

/// Knowledge Base Q218922, its second half: all nodes have it. The files come out of what each has kept.
/// What was validated is broken everywhere as soon as it was: one node at least has kept it by then.
#[test]
#[ignore = "cargo xtask test"]
fn all_nodes_are_repaired_one_after_the_other_and_the_group_is_moved_and_never_down() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    is_running(&cluster, &shelf);
    n1.ok("baseline capture");
    for node in [n1, n2, n3] {
        broken(node);
    }
    for node in ["n1", "n2", "n3"] {
        eventually("it to be known", || !not_ready(n2, node).is_empty());
    }
    n2.run("repair --soak 1s").exited(0);
    is_mended(n3, &[n1, n2, n3]);
    assert!(n1.events_with_id(events::ResourceFailed::ENTRY.id).is_empty(), "it was moved, and never failed");
    eventually("db to run", || online_on(n3, "db").is_some());
}

#[test]
#[ignore = "cargo xtask test"]
fn a_repair_waits_for_installers_and_for_its_turn_and_ends_when_somebody_says_so() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    validated(&cluster, &shelf);
    broken(n2);
    eventually("it to be known", || !not_ready(n1, "n2").is_empty());
    let installer = installs(n2);
    n1.run("repair --no-wait --soak 1s").exited(0);
    wait_for(&format!("it to wait for the installer; {:?}", rollout(n3)), || {
        rollout(n3)?.at.filter(|at| at.contains("to finish installing") && at.contains("python3"))
    });
    n3.run("repair --no-wait").refused(&["a rollout is under way", "steadfast rollout status"]);
    n3.run("baseline capture --from n1 --reason x").refused(&["a rollout is under way"]);
    n3.ok("rollout pause");
    drop(installer);
    is_mended(n1, &[n2]);
    n3.run("rollout resume").exited(0);
    n3.run("rollout abort").refused(&["no rollout is under way"]);
}

/// Newest is not always right (Knowledge Base Q244220): the cure is the older one, on all nodes.
#[test]
#[ignore = "cargo xtask test"]
fn a_rollback_gives_all_nodes_the_former_files_and_the_guard_defends_them() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    validated(&cluster, &shelf);
    raised(&cluster);
    n1.run("baseline rollback --reason broken --soak 1s").exited(0);
    is_mended(n3, &[n1, n2, n3]);
    assert_eq!(n2.status().baseline.generation, Some(3));
    dpkg_says(n2, "4.0-1");
    eventually("db to run", || online_on(n3, "db").is_some());
}

#[test]
#[ignore = "cargo xtask test"]
fn a_node_in_maintenance_is_brought_to_the_baseline_and_takes_part() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(2 of 3);
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        shelf.install_on(node);
    }
    cluster.settled(&[n1, n2]);
    n1.apply(FILE).ok();
    is_online_on(n2, "db", "n1");
    n1.ok("baseline capture");
    sh(n3, "dpkg -i helped-5.0-1.deb");
    n3.start();
    n3.join(n1);
    n3.tells(events::NodeInMaintenance::ENTRY);
    n1.run("repair --node n3 --soak 1s").exited(0);
    n3.tells(events::NodeMatchesBaseline::ENTRY);
    n1.ok("group move db --to n3");
    is_online_on(n2, "db", "n3");
}

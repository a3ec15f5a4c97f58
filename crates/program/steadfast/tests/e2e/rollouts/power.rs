//! A rollout whose node loses its power, or its daemon, or its leader, at every stage.

use super::{broken, dpkg_says, first_to_soak, installs, is_at, is_mended, raised, rollout};
use crate::e2e::cluster::{Node, eventually};
use crate::e2e::components::shelf::{FILE, LIBRARY, Shelf, differs, not_ready, validated};
use crate::e2e::failover::online_on;
use crate::e2e::plugins::{self, Vendor};
use std::time::Duration;

/// One that takes a while to leave, so that its node can be found draining.
const SLOW: &str = "[[group]]\nname = \"slow\"\n[[group.resource]]\nname = \"app\"\ntype = \"process\"\nexclusive = \"none\"\n\
                    command = [\"/bin/sh\", \"-c\", \"trap 'sleep 4; exit 0' TERM; while :; do sleep 1; done\"]\n";

/// As long as this file is there, nobody gets further than loading the library.
const HOLD: &str = "/steadfast/hold";

/// A constructor that ends when somebody says so: whoever loads the library is found loading it.
const HELD: &str = "#include <unistd.h>\n__attribute__((constructor)) static void held(void) {\n\
                    while (!access(\"/steadfast/hold\", F_OK)) usleep(50000); }\n";

fn slow_is_on(asked: Node<'_>, node: &str) {
    eventually("slow to run", || online_on(asked, "slow").is_some());
    if online_on(asked, "slow").as_deref() != Some(node) {
        asked.ok(&format!("group move slow --to {node}"));
    }
}

/// A host loses its power, and has it back once that is known; something is done before its daemon is back.
fn loses_power(asked: Node<'_>, node: Node<'_>, first: impl FnOnce()) {
    node.host().kill().unwrap();
    let is_down = |it: &api::NodeStatus| it.name == node.name() && it.state == api::NodeState::Down;
    eventually("it to be missed", || asked.status().nodes.iter().any(is_down));
    node.host().start().unwrap();
    first();
    node.start();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn a_repair_goes_on_where_it_stood_after_a_power_cut() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    validated(&cluster, &shelf);
    n1.apply(&format!("{FILE}{SLOW}")).ok();
    for stage in ["preparing", "draining", "applying", "soaking"] {
        slow_is_on(n1, "n2");
        broken(n2);
        eventually("it to be known", || !not_ready(n1, "n2").is_empty());
        // Who installs something holds it where it would begin, or where it would touch the first file.
        let mut installer = (stage == "preparing").then(|| installs(n2));
        let soak = if stage == "soaking" { "30s" } else { "1s" };
        n1.run(&format!("repair --no-wait --soak {soak}")).exited(0);
        if stage == "applying" {
            is_at(n1, "n2", &["draining"]);
            installer = Some(installs(n2));
        }
        is_at(n1, "n2", &[stage]);
        loses_power(n1, n2, || drop(installer));
        is_mended(n1, &[n2]);
        eventually("it to be over", || rollout(n1).is_some_and(|it| it.state == "finished"));
        cluster.settled(&[n1, n2, n3]);
    }
}

/// The monitor of a plug-in goes on with the library that was replaced, and is replaced too; then the plug-in has to be
/// loaded.
#[test]
#[ignore = "cargo xtask test --full"]
fn a_repair_goes_on_after_a_power_cut_while_a_monitor_is_replaced_or_a_plug_in_is_loaded() {
    let Some(vendor) = Vendor::or_skip(test_name!()) else { return };
    std::fs::write(vendor.path("held.c"), HELD).unwrap();
    vendor.compile(
        "libvendor.so.4",
        "vendor_helper.c",
        &["held.c", "-DVENDOR_VERSION=4", "-Wl,-soname,libvendor.so"],
    );
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        vendor.install_all(node);
        node.write_file("/steadfast/disk", "");
    }
    n1.apply(&format!("{}{SLOW}", plugins::file("device = \"/steadfast/disk\""))).ok();
    eventually("the type to be usable", || {
        ["n1", "n2", "n3"].iter().all(|node| not_ready(n1, node).is_empty())
    });
    eventually("db to run", || online_on(n1, "db").is_some());
    if online_on(n1, "db").as_deref() == Some("n2") {
        n1.ok("group move db");
    }
    n1.ok("baseline capture");
    eventually("n2 to go by it", || n2.status().baseline.generation == Some(1));
    for stage in ["restarting", "probing"] {
        slow_is_on(n1, "n2");
        vendor.install(n2, "libvendor.so.3", "libvendor.so");
        eventually("it to be known", || !not_ready(n1, "n2").is_empty() && !differs(n1, "n2").is_empty());
        n1.run("repair --no-wait --soak 1s").exited(0);
        is_at(n1, "n2", &["draining"]);
        let installer = installs(n2);
        is_at(n1, "n2", &["applying"]);
        match stage {
            // One that does not answer is given two seconds to end by itself.
            "restarting" => {
                let freeze = n2.host().command("pkill");
                assert!(freeze.args(["-STOP", "-f", "steadfast-plugin-host"]).status().unwrap().success());
            }
            _ => n2.write_file(HOLD, ""),
        }
        drop(installer);
        is_at(n1, "n2", &[stage]);
        loses_power(n1, n2, || drop(n2.within(|| std::fs::remove_file(HOLD))));
        eventually("it to be over", || rollout(n1).is_some_and(|it| it.state == "finished"));
        eventually("n2 to be ready", || not_ready(n1, "n2").is_empty() && differs(n1, "n2").is_empty());
        cluster.settled(&[n1, n2, n3]);
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn a_node_that_goes_back_goes_on_with_it_after_a_power_cut() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    validated(&cluster, &shelf);
    raised(&cluster);
    n1.run("baseline rollback --reason broken --soak 1h --no-wait").exited(0);
    let first = first_to_soak(n1, &[n1, n2, n3]);
    let asked = if first.name() == "n1" { n2 } else { n1 };
    let installer = installs(first);
    asked.run("rollout abort").exited(0);
    is_at(asked, first.name(), &["rolling back"]);
    loses_power(asked, first, || drop(installer));
    eventually("it to be over", || rollout(asked).is_some_and(|it| it.state == "aborted"));
    assert_eq!(first.read_file(LIBRARY), first.read_file("/steadfast/shelf/libhelper.so.5.0"));
    dpkg_says(first, "5.0-1");
    cluster.settled(&[n1, n2, n3]);
}

/// Whatever ends whenever: the power of the node, its daemon, or the leader's. Where it falls is left to chance, and
/// nowhere may it do harm.
#[test]
#[ignore = "cargo xtask test --full"]
fn a_repair_goes_on_after_the_loss_of_a_daemon_or_of_the_leader() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    validated(&cluster, &shelf);
    for (who, after_ms) in [("power", 150), ("daemon", 300), ("leader", 450), ("daemon", 700)] {
        broken(n2);
        eventually("it to be known", || !not_ready(n1, "n2").is_empty());
        n3.run("repair --no-wait --soak 1s").exited(0);
        std::thread::sleep(Duration::from_millis(after_ms));
        let lost = if who == "leader" { cluster.led_by_one_of(&[n1, n2, n3]) } else { n2 };
        if who == "power" {
            lost.host().kill().unwrap();
            lost.host().start().unwrap();
        } else {
            lost.kill();
        }
        lost.start();
        is_mended(n3, &[n2]);
        eventually("it to be over", || rollout(n3).is_some_and(|it| it.state == "finished"));
        cluster.settled(&[n1, n2, n3]);
    }
}

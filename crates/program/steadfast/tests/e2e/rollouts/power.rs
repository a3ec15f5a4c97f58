//! Rollouts that lose a node's power, its daemon or the leader at each stage.

use super::{
    assert_dpkg_version, break_library, first_to_soak, hold_dpkg_lock, raise_baseline, rollout,
    wait_for_stage, wait_until_repaired,
};
use crate::e2e::cluster::{Node, eventually};
use crate::e2e::components::shelf::{FILE, LIBRARY, Shelf, findings_on, not_ready, set_up_validated};
use crate::e2e::failover::online_on;
use crate::e2e::plugins::{self, Vendor};
use std::time::Duration;

/// A group that stops slowly, so that its node can be observed while draining.
const SLOW: &str = "[[group]]\nname = \"slow\"\n[[group.resource]]\nname = \"app\"\ntype = \"process\"\nexclusive = \"none\"\n\
                    command = [\"/bin/sh\", \"-c\", \"trap 'sleep 4; exit 0' TERM; while :; do sleep 1; done\"]\n";

/// While this file exists, loading the library blocks.
const HOLD_FILE: &str = "/steadfast/hold";

/// A library constructor that blocks while [`HOLD_FILE`] exists, so that a node can be observed while loading it.
const BLOCKING_CONSTRUCTOR: &str = "#include <unistd.h>\n__attribute__((constructor)) static void held(void) {\n\
                    while (!access(\"/steadfast/hold\", F_OK)) usleep(50000); }\n";

fn move_slow_group_to(queried: Node<'_>, node: &str) {
    eventually("slow is online", || online_on(queried, "slow").is_some());
    if online_on(queried, "slow").as_deref() != Some(node) {
        queried.ok(&format!("group move slow --to {node}"));
    }
}

/// Cuts a host's power and restores it once the node is reported down. Runs `before_start`, then starts the daemon.
fn power_cycle(queried: Node<'_>, node: Node<'_>, before_start: impl FnOnce()) {
    node.host().kill().unwrap();
    let is_down =
        |status: &api::NodeStatus| status.name == node.name() && status.state == api::NodeState::Down;
    eventually("the node is reported down", || queried.status().nodes.iter().any(is_down));
    node.host().start().unwrap();
    before_start();
    node.start();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn repair_resumes_at_each_stage_after_a_power_cut() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    n1.apply(&format!("{FILE}{SLOW}")).ok();
    for stage in ["preparing", "draining", "applying", "soaking"] {
        move_slow_group_to(n1, "n2");
        break_library(n2);
        eventually("the damage is reported", || !not_ready(n1, "n2").is_empty());
        // The dpkg lock holds the rollout before it begins, or before it changes the first file.
        let mut installer = (stage == "preparing").then(|| hold_dpkg_lock(n2));
        let soak = if stage == "soaking" { "30s" } else { "1s" };
        n1.run(&format!("repair --no-wait --soak {soak}")).exited(0);
        if stage == "applying" {
            wait_for_stage(n1, "n2", &["draining"]);
            installer = Some(hold_dpkg_lock(n2));
        }
        wait_for_stage(n1, "n2", &[stage]);
        power_cycle(n1, n2, || drop(installer));
        wait_until_repaired(n1, &[n2]);
        eventually("the rollout has finished", || {
            rollout(n1).is_some_and(|status| status.state.as_str() == "finished")
        });
        cluster.wait_until_settled(&[n1, n2, n3]);
    }
}

/// A plug-in's monitor keeps using the replaced library, so the repair restarts the monitor and then loads the plug-in
/// again.
#[test]
#[ignore = "cargo xtask test --full"]
fn repair_resumes_after_a_power_cut_during_monitor_restart_or_plugin_load() {
    let Some(vendor) = Vendor::or_skip(test_name!()) else { return };
    std::fs::write(vendor.path("held.c"), BLOCKING_CONSTRUCTOR).unwrap();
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
    eventually("the type is available", || {
        ["n1", "n2", "n3"].iter().all(|node| not_ready(n1, node).is_empty())
    });
    eventually("db is online", || online_on(n1, "db").is_some());
    if online_on(n1, "db").as_deref() == Some("n2") {
        n1.ok("group move db");
    }
    n1.ok("baseline capture");
    eventually("n2 uses the baseline", || n2.status().baseline.generation == Some(1));
    for stage in ["restarting", "probing"] {
        move_slow_group_to(n1, "n2");
        vendor.install(n2, "libvendor.so.3", "libvendor.so");
        eventually("the damage is reported", || {
            !not_ready(n1, "n2").is_empty() && !findings_on(n1, "n2").is_empty()
        });
        n1.run("repair --no-wait --soak 1s").exited(0);
        wait_for_stage(n1, "n2", &["draining"]);
        let installer = hold_dpkg_lock(n2);
        wait_for_stage(n1, "n2", &["applying"]);
        match stage {
            // An unresponsive monitor gets two seconds to exit.
            "restarting" => {
                let freeze = n2.host().command("pkill");
                assert!(freeze.args(["-STOP", "-f", "steadfast-plugin-host"]).status().unwrap().success());
            }
            _ => n2.write_file(HOLD_FILE, ""),
        }
        drop(installer);
        wait_for_stage(n1, "n2", &[stage]);
        power_cycle(n1, n2, || drop(n2.within(|| std::fs::remove_file(HOLD_FILE))));
        eventually("the rollout has finished", || {
            rollout(n1).is_some_and(|status| status.state.as_str() == "finished")
        });
        eventually("n2 is ready", || not_ready(n1, "n2").is_empty() && findings_on(n1, "n2").is_empty());
        cluster.wait_until_settled(&[n1, n2, n3]);
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn aborted_rollout_resumes_its_rollback_after_a_power_cut() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    raise_baseline(&cluster);
    n1.run("baseline rollback --reason broken --soak 1h --no-wait").exited(0);
    let first = first_to_soak(n1, &[n1, n2, n3]);
    let queried = if first.name() == "n1" { n2 } else { n1 };
    let installer = hold_dpkg_lock(first);
    queried.run("rollout abort").exited(0);
    wait_for_stage(queried, first.name(), &["rolling back"]);
    power_cycle(queried, first, || drop(installer));
    eventually("the rollout is aborted", || {
        rollout(queried).is_some_and(|status| status.state.as_str() == "aborted")
    });
    assert_eq!(first.read_file(LIBRARY), first.read_file("/steadfast/shelf/libhelper.so.5.0"));
    assert_dpkg_version(first, "5.0-1");
    cluster.wait_until_settled(&[n1, n2, n3]);
}

/// Kills the node's power, its daemon or the leader's daemon at an arbitrary stage. The repair must complete in every
/// case.
#[test]
#[ignore = "cargo xtask test --full"]
fn repair_resumes_after_the_loss_of_a_daemon_or_of_the_leader() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    for (victim, after_ms) in [("power", 150), ("daemon", 300), ("leader", 450), ("daemon", 700)] {
        break_library(n2);
        eventually("the damage is reported", || !not_ready(n1, "n2").is_empty());
        n3.run("repair --no-wait --soak 1s").exited(0);
        std::thread::sleep(Duration::from_millis(after_ms));
        let lost = if victim == "leader" { cluster.wait_for_leader_among(&[n1, n2, n3]) } else { n2 };
        if victim == "power" {
            lost.host().kill().unwrap();
            lost.host().start().unwrap();
        } else {
            lost.kill();
        }
        lost.start();
        wait_until_repaired(n3, &[n2]);
        eventually("the rollout has finished", || {
            rollout(n3).is_some_and(|status| status.state.as_str() == "finished")
        });
        cluster.wait_until_settled(&[n1, n2, n3]);
    }
}

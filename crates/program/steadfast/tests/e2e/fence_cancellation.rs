//! Fences whose reason ends or whose daemon restarts, devices that name the wrong machine, and devices that lose power
//! with their nodes.

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::failover::online_on;
use crate::e2e::fencing::{
    FILE, PAIR, has_file, install_fence_devices, set_up_fence_tiebreaker, start_and_stall_owner,
};
use crate::e2e::third_vote::has_three_votes;
use crate::e2e::watchdog::signal;
use api::{NodeState, Status};

/// `off` records its PID, and returns once the test has created `/root/pulled`. `status` fails while `/root/away` exists.
const SLOW_SWITCH: &str = r#"#!/bin/sh
while read -r line; do case $line in action=*) action=${line#action=};; esac; done
case $action in
off) echo $$ >/root/pid; mv /root/pid /root/wanted; until [ -e /root/pulled ]; do sleep 0.05; done;;
status) if [ -e /root/away ]; then echo no route; exit 1; elif [ -e /root/pulled ]; then exit 2; fi;;
on) rm -f /root/pulled; touch /root/on;;
esac
"#;

fn install_slow_switches(cluster: &Cluster) {
    cluster.nodes().for_each(|node| node.write_file("/usr/sbin/fence_lab", SLOW_SWITCH));
}

/// Waits until one of `nodes` runs `off`. Returns that node and the PID of the agent.
fn wait_for_off<'c>(nodes: &[Node<'c>]) -> (Node<'c>, String) {
    let node = wait_for("the power-off request", || {
        nodes.iter().copied().find(|node| has_file(*node, "/root/wanted"))
    });
    (node, node.sh("cat /root/wanted; rm /root/wanted").trim().to_owned())
}

fn wait_until_killed(node: Node<'_>, pid: &str) {
    let state = format!("cut -d' ' -f3 /proc/{pid}/stat 2>/dev/null || echo Z");
    eventually("the agent to be killed", || node.sh(&state).trim() == "Z");
}

fn is_paused(status: &Status, name: &str) -> bool {
    status.nodes.iter().any(|node| node.name == name && node.state == NodeState::Paused)
        && status
            .alarms
            .iter()
            .any(|alarm| alarm.event == events::FenceCancelled::ENTRY.id && alarm.node == name)
}

#[test]
#[ignore = "cargo xtask test"]
fn fence_vote_is_cancelled_when_the_link_returns_and_a_late_off_is_undone() {
    let cluster = formed!(2);
    let [leader, other] = set_up_fence_tiebreaker(&cluster);
    install_slow_switches(&cluster);
    wait_for("web to be online", || online_on(leader, "web"));
    leader.ok(&format!("group move web --to {}", leader.name()));

    leader.write_file("/root/away", "");
    cluster.cut_between(leader, other);
    assert!(leader.wait_for_event(events::FenceFailed::ENTRY).text.contains("no route"));
    assert!(!has_file(leader, "/root/wanted"), "`off` was sent to a device that does not respond");
    leader.sh("rm /root/away");
    let (_, agent) = wait_for_off(&[leader]);
    cluster.lab().heal().unwrap();
    leader.wait_for_event(events::FenceCancelled::ENTRY);
    wait_until_killed(leader, &agent);
    other.until("the node is paused", |status| has_three_votes(status) && is_paused(status, other.name()));
    wait_for("web on the leader", || online_on(leader, "web").filter(|owner| owner == leader.name()));
    leader.run(&format!("group move web --to {}", other.name())).refused(&["paused"]);

    leader.write_file("/root/pulled", "");
    leader.wait_for_event(events::PowerRestored::ENTRY);
    assert!(has_file(leader, "/root/on") && leader.events_with_id(events::NodeFenced::ENTRY.id).is_empty());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn fence_is_cancelled_by_maintenance_mode_and_by_the_return_of_the_node() {
    let cluster = formed!(3);
    install_fence_devices(&cluster, true);
    install_slow_switches(&cluster);
    cluster.nodes().for_each(|node| node.write_file("/root/plug", "agent=fence_lab\npcmk_off_timeout=20\n"));
    let [n1, n2, n3] = start_and_stall_owner(&cluster, &FILE.replace("\"/root/liar\", ", ""));
    let (leader, agent) = wait_for_off(&[n1, n2]);
    leader.ok("maintenance on");
    assert!(leader.wait_for_event(events::FenceCancelled::ENTRY).text.contains("no other node would start"));
    wait_until_killed(leader, &agent);
    leader.ok("maintenance off");
    let (leader, agent) = wait_for_off(&[n1, n2]);
    signal(n3, "CONT", &["monitor", "run"]);
    wait_until_killed(leader, &agent);
    for node in [n1, n2] {
        node.until("n3 is paused", |status| is_paused(status, "n3"));
    }
    leader.write_file("/root/pulled", "");
    leader.wait_for_event(events::PowerRestored::ENTRY);
    cluster.wait_until_settled(&[n1, n2, n3]);
    assert!(leader.events_with_id(events::NodeFenced::ENTRY.id).is_empty());
}

#[test]
#[ignore = "cargo xtask test"]
fn fence_continues_after_a_restart_of_the_survivors_daemon() {
    let cluster = formed!(2);
    install_fence_devices(&cluster, true);
    install_slow_switches(&cluster);
    let leader = cluster.wait_until_settled(&cluster.all::<2>());
    let other = cluster.others(leader)[0];
    leader.apply(PAIR).ok();
    wait_for("web to be online", || online_on(leader, "web"));
    leader.ok(&format!("group move web --to {}", other.name()));
    other.host().kill().unwrap();
    let (_, orphan) = wait_for_off(&[leader]);
    leader.kill();
    leader.start();
    wait_until_killed(leader, &orphan);
    wait_for_off(&[leader]);
    leader.write_file("/root/pulled", "");
    wait_for("the takeover", || online_on(leader, "web").filter(|owner| owner == leader.name()));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn manual_fence_is_cancelled_when_the_node_is_resumed() {
    let cluster = formed!(3);
    install_fence_devices(&cluster, true);
    install_slow_switches(&cluster);
    let n1 = cluster.node(1);
    n1.apply(&FILE.replace("\"/root/liar\", ", "")).ok();
    wait_for("web to be online", || online_on(n1, "web"));
    let command = n1.spawn("node fence n3");
    let (_, agent) = wait_for_off(&[n1]);
    n1.ok("node resume n3");
    let output = command.wait_with_output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("was cancelled"), "{output:?}");
    wait_until_killed(n1, &agent);
}

/// Gives each node a device file for the other one only. `options` returns the options for the named node.
fn write_device_files(cluster: &Cluster, options: impl Fn(&str) -> String) {
    for node in cluster.nodes() {
        let other = cluster.others(node)[0].name();
        node.write_file(&format!("/root/{other}"), format!("agent=fence_lab\n{}\n", options(other)));
        node.sh(&format!("chmod 600 /root/{other}"));
    }
}

fn pair_with_own_files() -> String {
    PAIR.replacen("/root/plug", "/root/n1", 1).replacen("/root/plug", "/root/n2", 1)
}

#[test]
#[ignore = "cargo xtask test --full"]
fn devices_that_name_the_same_bmc_are_not_used() {
    let cluster = formed!(2);
    install_fence_devices(&cluster, false);
    write_device_files(&cluster, |node| format!("ip=bmc.invalid\npassword={node}"));
    let [n1, n2] = cluster.all();
    n1.apply(&pair_with_own_files()).ok();
    let alarms =
        |status: &Status| status.alarms.iter().filter(|alarm| alarm.text.contains("the same BMC")).count();
    n1.until("an alarm for each device", |status| alarms(status) == 2);
    n1.run("node fence n2").refused(&["/root/n2 names the same BMC or outlet as /root/n1"]);
    n1.run("quorum set fence").refused(&["the same BMC"]);
    write_device_files(&cluster, |node| format!("ip=bmc-{node}.invalid"));
    n1.until("the alarms clear", |status| alarms(status) == 0);

    // The mistake is made again, and the node is lost before the next check.
    let leader = cluster.wait_until_settled(&[n1, n2]);
    let other = cluster.others(leader)[0];
    leader.ok(&format!("group move web --to {}", other.name()));
    leader.write_file(
        &format!("/root/{}", other.name()),
        format!("agent=fence_lab\nip=bmc-{}.invalid\n", leader.name()),
    );
    other.host().kill().unwrap();
    assert!(leader.wait_for_event(events::FenceFailed::ENTRY).text.contains("the same BMC"));
    assert!(!has_file(leader, "/root/wanted"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn forecast_assumes_that_a_power_cut_disables_the_fence_device() {
    let cluster = formed!(2);
    install_fence_devices(&cluster, false);
    write_device_files(&cluster, |node| format!("plug={node}"));
    let [n1, n2] = cluster.all();
    n1.apply(&pair_with_own_files()).ok();
    let set = n1.run("quorum set fence").exited(0);
    assert!(set.stderr.contains("would also disable its fence device"), "{set:?}");
    n1.until("three votes", has_three_votes);
    wait_for("web to be online", || online_on(n1, "web"));
    eventually("both power cuts in the forecast", || {
        let text = n2.ok("explain web").split_whitespace().collect::<Vec<_>>().join(" ");
        ["n1", "n2"].iter().all(|node| text.contains(&format!("loses quorum (a power cut of {node} would")))
    });
    let status = n1.ok("status");
    assert!(
        status.contains("unprotected by design") && status.contains("independent_power=true"),
        "{status}"
    );
    write_device_files(&cluster, |node| format!("plug={node}\nindependent_power=true"));
    eventually("the group to be protected", || n1.ok("status").contains("protected by n"));
}

//! Deferred fencing, fence devices that do not reboot their node, and `steadfast node fence`.

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::failover::online_on;
use crate::e2e::fencing::{FILE, PAIR, has_file, install_fence_devices, start_and_stall_owner};
use crate::e2e::watchdog::signal;
use crate::e2e::witness::boot;
use api::Status;

/// `off` returns once the test has created `/root/pulled`. `on` fails while `/root/broken` exists.
const SWITCH: &str = r#"#!/bin/sh
while read -r line; do case $line in action=*) action=${line#action=};; esac; done
case $action in
off) touch /root/wanted; until [ -e /root/pulled ]; do sleep 0.05; done; rm /root/wanted;;
status) if [ -e /root/pulled ]; then exit 2; fi;;
on) rm -f /root/pulled; if [ -e /root/broken ]; then echo no route; exit 1; fi;;
esac
"#;

fn install_power_switches(cluster: &Cluster) {
    install_fence_devices(cluster, true);
    cluster.nodes().for_each(|node| node.write_file("/usr/sbin/fence_lab", SWITCH));
}

fn has_alarm(status: &Status, entry: &events::Entry) -> bool {
    status.alarms.iter().any(|alarm| alarm.event == entry.id)
}

/// Runs `node fence` on `by` and simulates the power switch: `cut` runs for `off`, and `restore` after `on`.
/// Returns whether the command succeeded, and its messages.
fn fence_manually(by: Node<'_>, target: Node<'_>, cut: impl Fn(), restore: impl Fn()) -> (bool, String) {
    let command = by.spawn(&format!("node fence {}", target.name()));
    eventually("the power-off request", || has_file(by, "/root/wanted"));
    let owner = online_on(by, "web");
    assert!(owner.is_some_and(|owner| owner != target.name()), "the node is drained first");
    cut();
    by.write_file("/root/pulled", "");
    eventually("the power-on request", || !has_file(by, "/root/pulled"));
    restore();
    let output = command.wait_with_output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
#[ignore = "cargo xtask test"]
fn fencing_is_deferred_and_wrong_outlet_is_distrusted_until_verified() {
    let cluster = formed!(3);
    install_power_switches(&cluster);
    let file = FILE.replace("\"/root/liar\", ", "");
    let [n1, n2, n3] = cluster.all();
    n1.apply(&file).ok();
    wait_for("web to be online on n3", || online_on(n1, "web").filter(|owner| owner == "n3"));
    n1.ok("maintenance on");
    n1.run("node fence n3").refused(&["no other node can take over web", "maintenance"]);
    start_and_stall_owner(&cluster, &file);
    let is_deferred = |node: &Node<'_>| !node.events_with_id(events::FenceDeferred::ENTRY.id).is_empty();
    let leader = wait_for("fencing to be deferred", || [n1, n2].into_iter().find(is_deferred));
    assert!(!has_file(leader, "/root/wanted"));
    n1.run("node fence n3").refused(&["n3 is down", "confirm-down"]);
    leader.ok("maintenance off");
    eventually("the power-off request", || has_file(leader, "/root/wanted"));
    leader.write_file("/root/pulled", "");
    eventually("the power-on request", || !has_file(leader, "/root/pulled"));

    // Simulate a device that switched the wrong outlet: the same incarnation of the daemon returns.
    signal(n3, "CONT", &["monitor", "run"]);
    let is_distrusted = |status: &Status| has_alarm(status, events::FenceDeviceDistrusted::ENTRY);
    n1.until("the device is distrusted", is_distrusted);
    leader.stop();
    leader.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    leader.until("the device is still distrusted after a restart", is_distrusted);

    let (succeeded, text) = fence_manually(n1, n3, || n3.kill(), || n3.start());
    assert!(!succeeded && text.contains("did not reboot"), "only the daemon was restarted: {text}");
    let (succeeded, text) = fence_manually(n1, n3, || n3.host().kill().unwrap(), || boot(n3));
    assert!(succeeded && text.contains("has rebooted"), "{text}");
    n2.until("the device is trusted and n3 is resumed", |status| {
        !is_distrusted(status) && status.nodes.iter().all(|node| node.state == api::NodeState::Up)
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn only_voter_can_be_fenced_and_failed_power_on_raises_alarm() {
    let cluster = formed!(2);
    install_power_switches(&cluster);
    let leader = cluster.wait_until_settled(&cluster.all::<2>());
    let other = cluster.others(leader)[0];
    let command = |options: &str| other.run(&format!("node fence {} {options}", leader.name()));
    command("").refused(&["has no fence device"]);
    other.apply(PAIR).ok();
    wait_for("web to be online", || online_on(other, "web"));
    other.run("node fence n9").refused(&["n9"]);
    other.run(&format!("node fence {}", other.name())).refused(&["cannot fence itself", "on another node"]);
    command("--device /root/liar").refused(&["not a fence device", "--device /root/plug"]);
    command("--timeout 2d").refused(&["between 1 and 86400"]);
    command("--timeout 0s").exited(2);
    command("--device plug").exited(2);
    other.write_file("/root/plug", "agent=fence_aws_vpc_net\n");
    command("").refused(&["leaves the node running"]);
    other.write_file("/root/plug", "agent=fence_lab\n");

    other.write_file("/root/broken", "");
    let (succeeded, text) = fence_manually(other, leader, || leader.host().kill().unwrap(), || {});
    assert!(!succeeded && text.contains("no route") && text.contains("node resume"), "{text}");
    let is_left_off = |status: &Status| has_alarm(status, events::PowerOnFailed::ENTRY);
    other.until("an alarm", is_left_off);
    assert_eq!(online_on(other, "web").as_deref(), Some(other.name()));
    boot(leader);
    other.wait_for_event(events::FenceVerified::ENTRY);
    other.until("the alarm clears", |status| !is_left_off(status));
}

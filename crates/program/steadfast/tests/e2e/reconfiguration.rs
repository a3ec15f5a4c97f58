//! A configuration change does not interrupt unchanged resources, and updates the protection of a running group.

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::watchdog::signal;
use events::{GateUnsafeForStorage, ResourceRestarting};
use lab::Init;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

/// An address and a process that appends a line to `/run/starts` at each start.
pub(super) const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "web"
preferred_owners = ["n3"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "10.99.0.200/24"
[[group.resource]]
name = "app"
type = "process"
command = ["/bin/sh", "-c", "echo >>/run/starts; exec sleep 1000"]
"#;

const WRONG_DISK: &str = r#"
[[group.resource]]
name = "disk"
type = "physical-disk"
device = "/dev/disk/by-id/wrong"
mount_point = "/srv/data"
exclusive = "gate"
"#;

pub(super) fn starts(node: Node<'_>) -> usize {
    node.within(|| std::fs::read("/run/starts")).map_or(0, |lines| lines.len())
}

/// The takeover delay of `web`.
pub(super) fn takeover_ms(node: Node<'_>) -> Option<u64> {
    node.try_group("web")?.takeover_bound_ms
}

pub(super) fn wait_until_gated(node: Node<'_>) {
    eventually("the gate protects the group", || takeover_ms(node).is_some_and(|ms| ms < 2_000));
}

/// Four hosts, of which the first three run systemd.
pub(super) fn with_systemd(test: &str) -> Option<Cluster> {
    if let Err(reason) = Init::Systemd.supported() {
        lab::skip(test, &reason);
        return None;
    }
    let cluster = Cluster::prepare_or_skip(test, 4)?;
    for node in cluster.nodes().take(3) {
        node.host().reboot_with(Init::Systemd).unwrap();
    }
    Some(cluster)
}

/// Runs `systemctl`, and returns its output.
pub(super) fn systemctl(node: Node<'_>, arguments: &str) -> String {
    let output = node.host().command("systemctl").args(arguments.split(' ')).output().unwrap();
    assert!(output.status.success(), "systemctl {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "cargo xtask test"]
fn adding_and_removing_a_wrong_disk_interrupts_nothing_and_does_not_block_the_takeover() {
    let cluster = formed!(3);
    let [n1, _, n3] = cluster.all();
    n1.apply(FILE).ok();
    wait_until_group_on(n1, "web", "n3");
    let applied = n1.apply(&format!("{FILE}{WRONG_DISK}")).exited(0);
    assert!(applied.stderr.contains("RISK OF DATA CORRUPTION"), "{}", applied.stderr);
    let has_alarm = || n1.status().alarms.iter().any(|alarm| alarm.event == GateUnsafeForStorage::ENTRY.id);
    eventually("the unsafe gate raises an alarm", has_alarm);
    eventually("the disk has failed twice", || n3.events_with_id(events::ResourceFailed::ENTRY.id).len() > 1);
    assert_eq!(takeover_ms(n1), None);
    n1.apply(FILE).ok();
    wait_until_gated(n1);
    wait_until_group_on(n1, "web", "n3");
    assert_eq!((starts(n3), has_alarm()), (1, false));
    assert_eq!(n3.events_with_id(ResourceRestarting::ENTRY.id), []);

    n1.ok("resource restart web/app");
    assert!(n3.wait_for_event(ResourceRestarting::ENTRY).text.contains("web/app is being restarted"));
    n3.host().kill().unwrap();
    wait_for("the group is taken over", || online_on(n1, "web").filter(|owner| owner != "n3"));
}

#[test]
#[ignore = "cargo xtask test"]
fn service_that_ran_before_it_was_configured_is_gated_without_a_restart() {
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let [n1, _, n3, client] = cluster.all();
    // The service keeps one socket, which it opened before any gate existed.
    let script = "echo >>/run/starts; exec 3>/dev/udp/10.99.0.4/7777; while sleep 0.02; do echo x >&3; done";
    for node in cluster.nodes().take(3) {
        let unit = format!("[Service]\nExecStart=/bin/bash -c '{script}'\n");
        node.write_file(&format!("{}/sender.service", Init::UNITS), unit);
    }
    let socket = client.host().within(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 7777)).unwrap()).unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    let is_from_n3 =
        || socket.recv_from(&mut [0; 16]).ok().map(|(_, from)| from.ip().to_string() == "10.99.0.3");
    systemctl(n3, "start sender");
    cluster.form(1..=3);
    let (group, _) = FILE.split_once("name = \"ip\"").unwrap();
    n1.apply(&format!("{group}name = \"app\"\ntype = \"systemd:sender\"\n")).ok();
    wait_until_group_on(n1, "web", "n3");
    wait_until_gated(n1);
    assert_eq!(starts(n3), 1);
    assert!(systemctl(n3, "show -P ControlGroup sender").contains("system.slice/sender.service"));

    signal(n3, "STOP", &["monitor", "run"]);
    // The old datagrams must not fill the socket's buffer.
    wait_for("the new owner sends", || std::iter::from_fn(is_from_n3).take(500).find(|is_n3| !is_n3));
    let from_n3 = std::iter::repeat_with(is_from_n3).take(25).filter(|from| *from == Some(true)).count();
    assert_eq!(systemctl(n3, "is-active sender").trim(), "active");
    signal(n3, "CONT", &["monitor", "run"]);
    assert_eq!(from_n3, 0, "the gate must be closed");
}

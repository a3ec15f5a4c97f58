//! Watchdogs: a group with `exclusive = "process"` is taken over automatically, but only after its old node has
//! certainly stopped it.
//!
//! The address in these tests is declared that way and has no gate. A stalled node therefore keeps responding for it
//! until the watchdog resets the node, which the referee observes.

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::failover::{FILE, online_on, start_serving, wait_until_group_on};
use api::NodeState;
use events::{NodePausedAfterRestarts, TakeoverNotSafe, WatchdogArmed, WatchdogNotArmed, WatchdogUnfed};
use lab::{Referee, Watchdog, WatchdogModel};
use std::process::Stdio;

/// The watchdog device of a host.
const DEVICE: &str = "/run/watchdog";

/// The ID of the event for an address that another host is using.
const ADDRESS_IN_USE_EVENT: u32 = 1049;

/// A cluster configuration in which no resource of `web` has a gate.
fn file() -> String {
    let file =
        FILE.replace("address = \"10.99.0.200/24\"", "address = \"10.99.0.200/24\"\nexclusive = \"process\"");
    let process = "type = \"process\"\ncommand = [\"/bin/sleep\", \"1000\"]\ndepends_on";
    file.replace("type = \"dummy\"\ndepends_on", process)
}

/// Writes a node configuration with a watchdog.
fn configure(node: Node<'_>, timeout: &str) {
    let usual = node.default_config();
    node.configure(&format!("{usual}watchdog = \"{DEVICE}\"\nwatchdog_timeout = \"{timeout}\"\n"));
}

/// Creates four hosts, of which three have a watchdog. Skips the test without FUSE, which emulates the devices.
fn hosts_with_watchdogs(test: &str) -> Option<(Cluster, Vec<Watchdog>)> {
    let cluster = Cluster::prepare_or_skip(test, 4)?;
    let mut watchdogs = Vec::new();
    for node in cluster.nodes().take(3) {
        match node.host().watchdog(DEVICE, WatchdogModel::default()) {
            Ok(watchdog) => watchdogs.push(watchdog),
            Err(error) => {
                lab::skip(test, &error.to_string());
                return None;
            }
        }
        configure(node, "2s");
    }
    Some((cluster, watchdogs))
}

/// Forms the cluster, starts the group on n3, and waits until the watchdog protects it.
fn start_protected_group(cluster: &Cluster) -> Referee {
    cluster.form(1..=3);
    for node in cluster.nodes().take(3) {
        node.wait_for_event(WatchdogArmed::ENTRY);
    }
    let referee = start_serving(cluster, &file());
    wait_for_watchdog_protection(cluster.node(1));
    referee
}

/// Waits until `explain` shows the watchdog as the protection, with the terms of the takeover delay.
fn wait_for_watchdog_protection(node: Node<'_>) {
    eventually("the takeover relies on the watchdog", || {
        let explained = node.ok("explain web");
        explained.contains("a watchdog resets the node 2 s after it was last fed")
            && explained.contains("(1.4 s lease + 3 × 3 s watchdog)")
    });
}

/// Sends a signal to the daemon (role `run`) or to its monitor (`monitor`), in the order of `roles`. All processes are
/// found first, because one may exit in reaction to the signal for another.
pub(crate) fn signal(node: Node<'_>, name: &str, roles: &[&str]) {
    // Match by executable, because a monitor has a different process name.
    let script = format!(
        "all=; for role in {}; do found=; for p in /proc/[0-9]*; do \
         if [ \"$(basename \"$(readlink $p/exe)\")\" = steadfast ] && grep -q $role $p/cmdline; then \
         found=\"$found ${{p#/proc/}}\"; fi; done; [ -n \"$found\" ] || exit 1; all=\"$all $found\"; done; \
         kill -{name} $all",
        roles.join(" ")
    );
    assert!(node.host().command("sh").args(["-c", &script]).status().unwrap().success());
}

/// Asserts that the group moves off n3, never runs on two nodes, and never finds its address in use.
fn assert_taken_over(cluster: &Cluster, referee: Referee) {
    let [n1, n2, _, _] = cluster.all();
    let owner = wait_for("the group is taken over", || online_on(n1, "web").filter(|owner| owner != "n3"));
    let number: u8 = owner.trim_start_matches('n').parse().unwrap();
    eventually("the new owner responds", || referee.latest() == Some(number));
    let verdict = referee.end();
    assert_eq!(verdict.multiple_owners(), [], "several hosts responded for one address");
    assert_eq!(verdict.owners(), [3, number], "{:?}", verdict.outages());
    for node in [n1, n2] {
        assert!(
            node.events_with_id(ADDRESS_IN_USE_EVENT).is_empty(),
            "{:?}",
            node.events_with_id(ADDRESS_IN_USE_EVENT)
        );
        assert!(node.events_with_id(TakeoverNotSafe::ENTRY.id).is_empty());
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn ungated_group_is_taken_over_automatically_from_a_node_with_a_watchdog() {
    let Some((cluster, _)) = hosts_with_watchdogs(test_name!()) else { return };
    let referee = start_protected_group(&cluster);
    cluster.node(3).host().kill().unwrap();
    assert_taken_over(&cluster, referee);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn node_with_frozen_daemon_and_monitor_is_reset_before_the_takeover() {
    let Some((cluster, watchdogs)) = hosts_with_watchdogs(test_name!()) else { return };
    let referee = start_protected_group(&cluster);
    let n3 = cluster.node(3);
    signal(n3, "STOP", &["monitor", "run"]);
    eventually("the watchdog resets n3", || watchdogs[2].has_fired());
    assert_taken_over(&cluster, referee);
    assert!(!watchdogs[0].has_fired() && !watchdogs[1].has_fired());
    // n3 returns as a standby.
    n3.host().kill().unwrap();
    n3.host().start().unwrap();
    n3.host().watchdog(DEVICE, WatchdogModel::default()).unwrap();
    n3.start();
    cluster.wait_until_settled(&[cluster.node(1), cluster.node(2), n3]);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn node_with_killed_daemon_and_monitor_is_reset_before_the_takeover() {
    let Some((cluster, watchdogs)) = hosts_with_watchdogs(test_name!()) else { return };
    let referee = start_protected_group(&cluster);
    signal(cluster.node(3), "KILL", &["run", "monitor"]);
    // Try to open the device as systemd does during a reboot, which would extend the timeout to ten minutes.
    let take_over = format!("until exec 3>{DEVICE}; do sleep 0.01; done");
    let host = cluster.node(3).host();
    let mut other = host.command("bash").args(["-c", &take_over]).stderr(Stdio::null()).spawn().unwrap();
    eventually("the watchdog resets n3", || watchdogs[2].has_fired());
    assert!(!other.wait().unwrap().success(), "no other process may get the device");
    assert_taken_over(&cluster, referee);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn node_that_cannot_stop_its_group_logs_it_and_is_reset_before_the_takeover() {
    let Some((cluster, watchdogs)) = hosts_with_watchdogs(test_name!()) else { return };
    let referee = start_protected_group(&cluster);
    let [n1, n2, n3, _] = cluster.all();
    cluster.lab().split(&[n3.host()], &[n1.host(), n2.host()]).unwrap();
    signal(n3, "STOP", &["monitor"]);
    eventually("the watchdog resets n3", || watchdogs[2].has_fired());
    assert_taken_over(&cluster, referee);
    n3.host().kill().unwrap();
    n3.host().start().unwrap();
    cluster.lab().heal().unwrap();
    n3.start();
    assert_eq!(n3.wait_for_event(WatchdogUnfed::ENTRY).fields["group"], "web");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn node_that_is_reset_twice_within_an_hour_returns_paused() {
    let Some((cluster, _watchdogs)) = hosts_with_watchdogs(test_name!()) else { return };
    let referee = start_protected_group(&cluster);
    let [n1, n2, n3, _] = cluster.all();
    for restart in 1..=2 {
        n1.run("group move web --to n3").ok();
        wait_for_watchdog_protection(n1);
        cluster.lab().split(&[n3.host()], &[n1.host(), n2.host()]).unwrap();
        signal(n3, "STOP", &["monitor"]);
        eventually("the watchdog is no longer fed", || {
            let unfed = n3.events_with_id(WatchdogUnfed::ENTRY.id).len();
            unfed == restart
        });
        n3.host().kill().unwrap();
        wait_for("the group runs on another node", || online_on(n1, "web").filter(|owner| owner != "n3"));
        n3.host().start().unwrap();
        cluster.lab().heal().unwrap();
        n3.host().watchdog(DEVICE, WatchdogModel::default()).unwrap();
        n3.start();
        n1.until("n3 is back", |status| status.nodes.iter().all(|node| node.state != NodeState::Down));
        let is_paused = || n1.status().nodes.iter().any(|node| node.state == NodeState::Paused);
        match restart {
            1 => assert!(!is_paused(), "one reset must not pause the node"),
            _ => eventually("n3 is paused", is_paused),
        }
    }
    n3.wait_for_event(NodePausedAfterRestarts::ENTRY);
    n1.run("group move web --to n3").refused(&["paused"]);
    n1.run("node resume n3").ok();
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn profile_change_rearms_the_watchdog_with_the_new_timeout() {
    let test = test_name!();
    let Some(cluster) = Cluster::prepare_or_skip(test, 1) else { return };
    let [n1] = cluster.all();
    let watchdog = match n1.host().watchdog(DEVICE, WatchdogModel::default()) {
        Ok(watchdog) => watchdog,
        Err(error) => return lab::skip(test, &error.to_string()),
    };
    n1.configure(&format!("{}watchdog = \"{DEVICE}\"\n", n1.default_config()));
    cluster.form(1..=1);
    assert_eq!(n1.wait_for_event(WatchdogArmed::ENTRY).fields["timeout_s"], 5);
    n1.apply("[cluster]\nname = \"shop\"\nprofile = \"patient\"\n").ok();
    eventually("the watchdog is rearmed", || {
        n1.wait_for_event(WatchdogArmed::ENTRY).fields["timeout_s"] == 13
    });
    n1.apply("[cluster]\nname = \"shop\"\n").ok();
    eventually("the watchdog is rearmed again", || n1.events_with_id(WatchdogArmed::ENTRY.id).len() == 3);
    assert!(watchdog.is_armed() && !watchdog.has_fired());
}

#[test]
#[ignore = "cargo xtask test"]
fn graceful_shutdown_or_restart_within_the_lease_resets_no_node() {
    let Some((cluster, watchdogs)) = hosts_with_watchdogs(test_name!()) else { return };
    let referee = start_protected_group(&cluster);
    let [n1, n2, n3, _] = cluster.all();
    n3.stop();
    eventually("the watchdog is disarmed", || !watchdogs[2].is_armed());
    wait_for("the group runs on another node", || online_on(n1, "web"));
    n3.start();
    eventually("the watchdog is armed again", || watchdogs[2].is_armed());
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.run("group move web --to n3").ok();
    wait_for_watchdog_protection(n1);

    let generation = n1.group("web").generation;
    n3.kill();
    n3.start();
    let fed = watchdogs[2].feedings();
    // It is fed five times a second, so 20 feedings take longer than its timeout.
    eventually("the next incarnation feeds the watchdog", || watchdogs[2].feedings() > fed + 20);
    wait_until_group_on(n1, "web", "n3");
    let now = n1.group("web").generation;
    assert_eq!(now, generation, "the generation must not change");
    assert!(watchdogs.iter().all(|watchdog| !watchdog.has_fired()));
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn unavailable_watchdog_is_reported_and_the_node_continues_without_it() {
    let test = test_name!();
    let Some(cluster) = Cluster::prepare_or_skip(test, 4) else { return };
    let [n1, n2, n3, _] = cluster.all();
    // n1 has a timeout that conflicts with the timers, n2 has no device, and the device of n3 is in use.
    if let Err(error) = n3.host().watchdog(DEVICE, WatchdogModel::default()) {
        return lab::skip(test, &error.to_string());
    }
    configure(n1, "1s");
    configure(n2, "2s");
    configure(n3, "2s");
    let other = "exec 3>/run/watchdog; while :; do echo >&3; sleep 0.1; done";
    let mut other = n3.host().command("sh").args(["-c", other]).spawn().unwrap();
    cluster.form(1..=3);
    for (node, words) in [
        (n1, ["must be at least 3 × heartbeat (100 ms) + granularity (1 s) = 1.3 s", "watchdog_timeout"]),
        (n2, ["there is no watchdog at /run/watchdog", "modprobe softdog"]),
        (n3, ["/run/watchdog is in use by another program", "fuser -v /run/watchdog"]),
    ] {
        let event = node.wait_for_event(WatchdogNotArmed::ENTRY);
        let alarms = node.status().alarms;
        let alarm = alarms.iter().find(|alarm| alarm.event == WatchdogNotArmed::ENTRY.id).expect("an alarm");
        for word in words {
            assert!(event.text.contains(word) && alarm.text.contains(word), "no {word:?} in {}", event.text);
        }
    }
    let referee = start_serving(&cluster, &file());
    let explained = n1.ok("explain web");
    for words in ["no automatic takeover, because", "`watchdog = \"auto\"` in its steadfast.toml"] {
        assert!(explained.contains(words), "{words}: {explained}");
    }
    // As soon as the device is available, it is armed and protects the group.
    other.kill().unwrap();
    other.wait().unwrap();
    n3.wait_for_event(WatchdogArmed::ENTRY);
    wait_for_watchdog_protection(n1);
    assert!(n3.status().alarms.iter().all(|alarm| alarm.event != WatchdogNotArmed::ENTRY.id));
    // Without a watchdog, an administrator must confirm that the node is down.
    n1.run("group move web --to n2").ok();
    n2.host().kill().unwrap();
    n1.until("the takeover is refused", |status| {
        status.alarms.iter().any(|alarm| alarm.event == TakeoverNotSafe::ENTRY.id && alarm.node == "n2")
    });
    assert_eq!(online_on(n1, "web"), None);
    n1.ok("node confirm-down n2");
    wait_for("the group is taken over", || online_on(n1, "web").filter(|owner| owner != "n2"));
    assert_eq!(referee.end().multiple_owners(), []);
}

/// The kernel of user-mode Linux has no `CONFIG_WATCHDOG_SYSFS`, so the daemon cannot reject the device.
#[test]
#[ignore = "cargo xtask test --full"]
fn watchdog_with_hidden_nowayout_resets_after_a_hang_but_not_after_a_stop() {
    let cluster = own_kernels!(1 of 1);
    let [n1] = cluster.all();
    n1.sh("modprobe softdog nowayout=1; test ! -e /sys/class/watchdog/watchdog1/nowayout");
    n1.configure(&(n1.default_config() + "watchdog = '/dev/watchdog1'\nwatchdog_timeout = '8s'\n"));
    cluster.form_services(&[n1], None);
    n1.wait_for_event(WatchdogArmed::ENTRY);
    n1.sh("systemctl stop steadfast; sleep 12; dmesg | grep 'nowayout prevents'; systemctl start steadfast");
    eventually("the watchdog is armed again", || n1.events_with_id(WatchdogArmed::ENTRY.id).len() == 2);
    n1.sh("systemctl kill --kill-whom=main --signal=STOP steadfast");
    eventually("the reset", || {
        n1.host().console_log().is_some_and(|log| log.contains("softdog: Initiating"))
    });
}

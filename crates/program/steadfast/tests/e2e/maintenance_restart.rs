//! A group in maintenance mode keeps running while the daemon of its node restarts.

use crate::e2e::cluster::{NAME, Node, eventually};
use crate::e2e::failover::{ADDRESS, wait_until_group_on};
use crate::e2e::reconfiguration::{FILE, starts, systemctl, takeover_ms, wait_until_gated, with_systemd};
use api::NodeState;
use events::{GroupsLeftRunning, ResourceStoppedWithoutDaemon, WatchdogArmed};
use lab::{Init, Network, WatchdogModel};

/// Starts the daemon with the packaged systemd unit.
pub(super) fn start_unit(node: Node<'_>) {
    let command = format!("{} --config /steadfast/steadfast.toml run", env!("CARGO_BIN_EXE_steadfast"));
    let unit = include_str!("../../../../../packaging/steadfast.service");
    // Disable `StateDirectory`, which would be on the disk of the machine that runs the test.
    let unit = unit.replace("/usr/bin/steadfast run", &command).replace("\nStateDirectory", "\n#");
    node.write_file(&format!("{}/steadfast.service", Init::UNITS), unit);
    systemctl(node, "start steadfast");
}

fn is_running(node: Node<'_>) -> bool {
    node.host().command("pgrep").args(["-xf", "sleep 1000"]).output().unwrap().status.success()
}

#[test]
#[ignore = "cargo xtask test"]
fn group_in_maintenance_survives_a_restart_and_a_stop_longer_than_lease_and_watchdog() {
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let [n1, n2, n3, client] = cluster.all();
    let _watchdog = match n3.host().watchdog("/run/watchdog", WatchdogModel::default()) {
        Ok(watchdog) => watchdog,
        Err(error) => return lab::skip(test_name!(), &error.to_string()),
    };
    let watchdog = "watchdog = \"/run/watchdog\"\nwatchdog_timeout = \"2s\"\n";
    n3.configure(&format!("{}{watchdog}", n3.default_config()));
    [n1, n2, n3].into_iter().for_each(start_unit);
    n3.ok(&format!("init --name {NAME}"));
    n1.join(n3);
    n2.join(n3);
    cluster.wait_until_settled(&[n1, n2, n3]);
    n3.wait_for_event(WatchdogArmed::ENTRY);
    n1.apply(&format!("{FILE}exclusive = \"process\"\n")).ok();
    wait_until_group_on(n1, "web", "n3");
    let usual = || takeover_ms(n1).is_some_and(|ms| ms < 15_000);
    eventually("the watchdog protects the group", usual);
    let referee = client.host().watch_address(ADDRESS, Network::First).unwrap();
    eventually("n3 responds", || referee.latest() == Some(3));

    n1.ok("maintenance on");
    systemctl(n3, "restart steadfast");
    n3.wait_for_event(GroupsLeftRunning::ENTRY);
    eventually("the grace period has ended", usual);

    n1.ok("maintenance on web");
    n1.ok("maintenance off");
    systemctl(n3, "stop steadfast");
    n1.until("n3 has been down for longer than its watchdog timeout", |status| {
        let is_down = status.nodes.iter().any(|node| node.name == "n3" && node.state == NodeState::Down);
        let silence =
            |text: &str| text.strip_prefix("no heartbeat for ")?.strip_suffix(" s")?.parse::<f64>().ok();
        is_down
            && status.alarms.iter().any(|alarm| silence(&alarm.text).is_some_and(|seconds| seconds >= 4.0))
    });
    systemctl(n3, "start steadfast");
    eventually("the grace period has ended again", usual);
    wait_until_group_on(n1, "web", "n3");
    assert!(starts(n3) == 1 && is_running(n3));
    let verdict = referee.end();
    assert_eq!((verdict.owners(), verdict.multiple_owners().len()), (vec![3], 0));
    assert_eq!(n3.events_with_id(events::GroupLeaseExpired::ENTRY.id), []);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn killed_daemon_in_maintenance_keeps_only_its_lease_and_reports_the_stopped_group() {
    let cluster = formed!(3);
    let [n1, _, n3] = cluster.all();
    n1.apply(FILE).ok();
    wait_until_group_on(n1, "web", "n3");
    n1.ok("maintenance on");
    n3.stop();
    assert!(is_running(n3) && takeover_ms(n1).is_none_or(|ms| ms > 45_000));
    n3.start();
    wait_until_gated(n1);
    n3.kill();
    eventually("the monitor stops the process", || !is_running(n3));
    n3.start();
    n3.wait_for_event(ResourceStoppedWithoutDaemon::ENTRY);
    n1.until("the group is offline", |status| status.groups[0].state.as_str() == "offline");
    assert_eq!(starts(n3), 1, "nothing is started in maintenance mode");
    n1.ok("maintenance off");
    // The leader may not have received a heartbeat from n3 yet, so any node may get the group.
    n1.until("the group is online", |status| status.groups[0].state.as_str() == "online");
    assert_eq!(cluster.nodes().filter(|node| is_running(*node)).count(), 1);
}

/// The last report of the previous daemon asks for a drain. The leader plans with it only in some rounds.
#[test]
#[ignore = "cargo xtask test --full"]
fn group_keeps_running_if_maintenance_ends_before_the_restarted_daemon_has_reported() {
    let cluster = formed!(3);
    let [n1, _, n3] = cluster.all();
    // The node must not count as down while its daemon restarts.
    n1.change_profile("patient");
    n1.apply(&FILE.replace("[cluster]\n", "[cluster]\nprofile = \"patient\"\n")).ok();
    wait_until_group_on(n1, "web", "n3");
    for round in 0..15 {
        n3.ok("maintenance on");
        n3.stop();
        n3.start();
        eventually("n3 has quorum", || n3.run("maintenance off").code == Some(0));
        cluster.wait_until_settled(&cluster.all::<3>());
        wait_until_group_on(n1, "web", "n3");
        assert_eq!(starts(n3), 1, "round {round}");
    }
}

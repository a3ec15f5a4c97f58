//! A daemon that restarts continues the work of its predecessor: its stops, its deferred restarts and its lease gates.

use crate::e2e::cluster::{Cluster, NAME, Node, eventually, wait_for};
use crate::e2e::cluster_stop::read_log;
use crate::e2e::failover::wait_until_group_on;
use crate::e2e::history::{history_of_web, wait_until_online_in_history};
use crate::e2e::maintenance_restart::start_unit;
use crate::e2e::reconfiguration::{FILE, starts, systemctl, wait_until_gated, with_systemd};
use crate::e2e::types::{has_exited, monitor_pid, signal};
use events::ResourceFailed;
use lab::Init;
use rustix::process::Signal;

/// A service that takes 4 s to stop, which is longer than a lease and the stop at its expiry.
const SLOW_SERVICE: &str = r#"#!/bin/sh
trap 'trap "" TERM; echo "$1 flushing" >>/run/log; sleep 4; echo "$1 flushed" >>/run/log; exit' TERM
echo "$1 ready" >>/run/log
while :; do sleep 1 & wait; done
"#;

const GROUP: &str = r#"
[cluster]
name = "shop"
[[group]]
name = "web"
possible_owners = ["n3"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "10.99.0.200/24"
"#;

const SERVICES: &str = r#"
[[group.resource]]
name = "db"
type = "systemd:db"
[[group.resource]]
name = "app"
type = "process"
command = ["/steadfast/slow", "app"]
depends_on = ["db"]
"#;

fn wait_for_lines(node: Node<'_>, count: usize) {
    eventually(&format!("{count} lines in the log"), || read_log(node).lines().count() >= count);
}

/// Runs [`SERVICES`] on n3, which is a follower, so that its restart needs no election.
fn start_services(cluster: &Cluster) -> [Node<'_>; 2] {
    let [n1, n2, n3, _] = cluster.all();
    n3.write_script("/steadfast/slow", SLOW_SERVICE);
    n3.write_file(&format!("{}/db.service", Init::UNITS), "[Service]\nExecStart=/steadfast/slow db\n");
    [n1, n2, n3].into_iter().for_each(start_unit);
    n1.ok(&format!("init --name {NAME}"));
    [n2, n3].into_iter().for_each(|node| node.join(n1));
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.apply(&format!("{GROUP}{SERVICES}")).ok();
    wait_until_group_on(n1, "web", "n3");
    wait_for_lines(n3, 2);
    [n1, n3]
}

/// The daemon must restart within its lease, which a busy machine can prevent.
#[test]
#[ignore = "cargo xtask test --full"]
fn services_stop_gracefully_and_in_order_despite_crashes_of_the_daemon() {
    const STOPS: [&str; 4] = ["app flushing", "app flushed", "db flushing", "db flushed"];
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let [n1, n3] = start_services(&cluster);
    let crash_during_both_stops = |earlier_lines: usize| {
        for line in [1, 3] {
            wait_for_lines(n3, earlier_lines + line);
            systemctl(n3, "kill --kill-whom=main --signal=KILL steadfast");
        }
        wait_for_lines(n3, earlier_lines + STOPS.len());
        assert_eq!(Vec::from_iter(read_log(n3).lines().skip(earlier_lines).take(STOPS.len())), STOPS);
    };

    wait_until_online_in_history(n1);
    n1.ok("resource restart web/db");
    eventually("the start of the outage", || history_of_web(n1).is_some_and(|it| !it.incidents.is_empty()));
    crash_during_both_stops(2);
    let has_ended = |history: &api::History| history.incidents.first().is_some_and(|it| it.end.is_some());
    let incidents = wait_for("the end of the outage", || history_of_web(n1).filter(has_ended)).incidents;
    assert!(incidents.len() == 1 && incidents[0].duration_ms >= 8_000, "{incidents:?}");

    wait_for_lines(n3, 8);
    n1.apply(GROUP).ok();
    crash_during_both_stops(8);
    assert_eq!(n3.events_with_id(ResourceFailed::ENTRY.id), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn daemon_in_another_cgroup_keeps_the_gates_and_the_deferred_restart_of_its_predecessor() {
    let cluster = formed!(3);
    let [n1, _, n3] = cluster.all();
    n1.apply(FILE).ok();
    wait_until_group_on(n1, "web", "n3");
    let cgroup_of_app = || {
        wait_for("the program", || {
            let output = n3.try_sh("grep ^0:: /proc/$(pgrep -xf 'sleep 1000')/cgroup").stdout;
            (!output.is_empty()).then_some(output)
        })
    };
    let gated_cgroup = cgroup_of_app();
    n1.ok("maintenance on");
    n1.ok("resource restart web/app");
    n3.stop();

    let launcher = format!(
        "#!/bin/sh -e\nmkdir /sys/fs/cgroup/shell\necho $$ >/sys/fs/cgroup/shell/cgroup.procs\nexec {} \"$@\"\n",
        env!("CARGO_BIN_EXE_steadfast")
    );
    n3.write_script("/steadfast/launcher", &launcher);
    n3.start_program("/steadfast/launcher".as_ref());
    wait_until_gated(n1);
    assert_eq!(starts(n3), 1);
    n1.ok("maintenance off");
    eventually("the deferred restart", || starts(n3) == 2);
    assert_eq!(cgroup_of_app(), gated_cgroup);
}

/// An agent whose `monitor` waits while `/run/busy` exists.
const BUSY_AGENT: &str = r#"#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="Busy"><version>1.0</version><parameters/><actions/></resource-agent>' ;;
start) touch /run/server ;;
stop) rm -f /run/server ;;
monitor) while [ -e /run/busy ]; do sleep 0.05; done; [ -e /run/server ] || exit 7 ;;
esac
"#;

#[test]
#[ignore = "cargo xtask test"]
fn move_waits_briefly_for_the_probes_of_a_restarted_daemon() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    cluster.nodes().for_each(|node| node.write_script("/usr/lib/ocf/resource.d/e2e/Busy", BUSY_AGENT));
    n1.apply(&format!(
        "{FILE}[[group.resource]]\nname = 'agent'\ntype = 'ocf:e2e:Busy'\nexclusive = 'none'\n"
    ))
    .ok();
    wait_until_group_on(n1, "web", "n3");
    n1.ok("maintenance on");
    n3.stop();
    n3.sh("touch /run/busy");
    n3.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_until_gated(n1);
    n1.ok("maintenance off");
    n1.run("group move web --to n2").refused(&["must be probed first"]);
    std::thread::scope(|scope| {
        scope.spawn(|| n3.sh("sleep 0.5; rm /run/busy"));
        n1.ok("group move web --to n2");
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn resource_that_was_stopped_before_the_daemon_restarted_still_fails_over() {
    let cluster = formed!(3);
    let [n1, _, n3] = cluster.all();
    n1.apply(
        "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\npreferred_owners = ['n3', 'n2']\ndrill = 'off'\nresource = [\
         { name = 'other', type = 'process', command = ['/bin/sleep', '2000'] },\
         { name = 'app', type = 'process', command = ['/bin/sh', '-c', 'test ! -e /run/broken && exec sleep 1000'] }]\n",
    )
    .ok();
    wait_until_group_on(n1, "web", "n3");
    n1.ok("maintenance on web");
    eventually("the program to be killed", || n3.try_sh("pkill -xf 'sleep 1000'").code == Some(0));
    n3.sh("touch /run/broken");
    n3.wait_for_event(ResourceFailed::ENTRY);
    n3.stop();
    n3.start();
    n3.wait_for_event(events::ResourceStoppedWithoutDaemon::ENTRY);
    n1.ok("maintenance off web");
    wait_until_group_on(n1, "web", "n2");
}

#[test]
#[ignore = "cargo xtask test"]
fn previous_monitor_leaves_an_address_alone_that_has_moved_out_of_a_removed_group() {
    const SLOW_APP: &str = r#"
[[group.resource]]
name = "app"
type = "process"
command = ["/steadfast/slow", "app"]
depends_on = ["ip"]
"#;
    // With a resource of its own, the other group is not taken for a renamed `web`.
    const FLAG: &str = "[[group.resource]]\nname = \"flag\"\ntype = \"dummy\"\n";
    let cluster = formed!(3);
    let [n1, _, n3] = cluster.all();
    n3.write_script("/steadfast/slow", SLOW_SERVICE);
    n1.apply(&format!("{GROUP}{SLOW_APP}[[group]]\nname = \"other\"\npossible_owners = [\"n3\"]\n{FLAG}"))
        .ok();
    ["web", "other"].into_iter().for_each(|group| wait_until_group_on(n1, group, "n3"));
    wait_for_lines(n3, 1);
    let monitor = wait_for("the monitor", || monitor_pid(n3));

    n1.apply(&format!("{}{FLAG}", GROUP.replace("\"web\"", "\"other\""))).ok();
    wait_for_lines(n3, 2);
    // A node saves the commit of the edit with the next entry. The next daemon then starts without the group.
    n3.ok("node pause n2");
    eventually("n3 to apply the pause", || n3.status().revision >= n1.status().revision);
    n3.kill();
    // The stall postpones the monitor's deadline until the address runs in its new group.
    signal(monitor, Signal::STOP);
    // After the revocation, the next daemon has no ownership of `web` to adopt or to release.
    let is_revoked = || !n1.events_with_id(events::OwnershipRevoked::ENTRY.id).is_empty();
    eventually("the loss of n3", is_revoked);
    n3.start();
    eventually("the stop of web/ip", || n3.sh("ls /run/steadfast/*/guards").contains("web+ip"));
    wait_until_group_on(n3, "other", "n3");
    // The kernel deletes this route with the address, so it reveals even a brief removal.
    eventually("the address", || n3.sh("ip address show dev eth0").contains("10.99.0.200/"));
    n3.sh("ip route add 10.98.0.0/24 dev eth0 src 10.99.0.200");

    assert!(!has_exited(monitor));
    assert_ne!(n3.sh("cat /run/steadfast/*/guards/web").trim(), "closed", "the monitor has no deadline left");
    signal(monitor, Signal::CONT);
    eventually("the previous monitor to exit", || has_exited(monitor));
    assert_ne!(n3.sh("ip route show 10.98.0.0/24").trim(), "", "the address was removed");
}

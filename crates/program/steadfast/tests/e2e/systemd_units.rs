//! Restarts and shutdowns of clustered units under a real systemd, with the packaged unit of the daemon.

// needs-packages-full: haproxy, needrestart

use crate::e2e::cluster::{Cluster, NAME, Node, eventually, wait_for};
use crate::e2e::cluster_stop::read_log;
use crate::e2e::failover::wait_until_group_on;
use crate::e2e::history::{history_of_web, wait_until_online_in_history};
use crate::e2e::maintenance_restart::start_unit;
use crate::e2e::reconfiguration::{systemctl, wait_until_gated, with_systemd};
use api::IncidentCause;
use events::ResourceFailed;
use lab::Init;
use model::Timestamp;

const HAPROXY: &str = "/lib/systemd/system/haproxy.service";

/// `front` needs 5 s to stop, and uses the unit `back`.
const FRONT: &str = r#"
[[group.resource]]
name = "front"
type = "process"
depends_on = ["unit"]
command = ["/bin/sh", "-c", """
trap 'sleep 5; echo front stopped >>/run/log; exit' TERM; echo ready >>/run/log
while :; do sleep 1 & wait; done"""]
"#;

const BACK: &str =
    "[Service]\nExecStart=/bin/sleep infinity\nExecStopPost=/bin/sh -c 'echo back stopped >>/run/log'\n";

/// Forms a cluster in which n3 runs the unit `name`, and `more` resources.
pub(super) fn start_cluster<'c>(cluster: &'c Cluster, name: &str, unit: &str, more: &str) -> [Node<'c>; 3] {
    let nodes = form_cluster(cluster, name, unit);
    apply_unit(nodes[0], name, more);
    nodes
}

/// Forms a cluster whose nodes have the unit file of `name`.
pub(super) fn form_cluster<'c>(cluster: &'c Cluster, name: &str, unit: &str) -> [Node<'c>; 3] {
    let [n1, n2, n3, _] = cluster.all();
    for node in [n1, n2, n3] {
        node.write_file(&format!("{}/{name}.service", Init::UNITS), unit);
        node.write_file(
            &format!("{}/steadfast.service.d/test.conf", Init::UNITS),
            "[Service]\nTimeoutStopSec=3\n",
        );
        start_unit(node);
    }
    n1.ok(&format!("init --name {NAME}"));
    n2.join(n1);
    n3.join(n1);
    cluster.wait_until_settled(&[n1, n2, n3]);
    [n1, n2, n3]
}

/// Configures the unit `name` and `more` resources, and waits until n3 runs them.
pub(super) fn apply_unit(n1: Node<'_>, name: &str, more: &str) {
    n1.apply(&format!(
        "[cluster]\nname = \"shop\"\n[[group]]\nname = \"web\"\npreferred_owners = [\"n3\"]\n[[group.resource]]\n\
         name = \"unit\"\ntype = \"systemd:{name}\"\nlooks_alive = \"200ms\"\nis_alive = \"300ms\"\n{more}"
    ))
    .ok();
    wait_until_group_on(n1, "web", "n3");
}

fn failures(node: Node<'_>) -> usize {
    node.events_with_id(ResourceFailed::ENTRY.id).len()
}

#[test]
#[ignore = "cargo xtask test --full"]
fn systemctl_restart_of_haproxy_is_no_failure_but_a_crash_is() {
    let Ok(unit) = std::fs::read_to_string(HAPROXY) else {
        return lab::skip(test_name!(), "HAProxy is not installed");
    };
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let config = "frontend web\n mode http\n bind :8080\n timeout client 1s\n http-request deny\n";
    cluster.nodes().for_each(|node| node.write_file("/etc/haproxy/haproxy.cfg", config));
    // The hosts have no /dev/log. The delay makes health checks run during each restart.
    let unit = unit.replace("\nBindReadOnlyPaths", "\n#") + "[Service]\nExecStartPre=/bin/sleep 2\n";
    let [n1, _, n3] = start_cluster(&cluster, "haproxy", &unit, "");
    let pid = || systemctl(n3, "show --value -p MainPID haproxy");
    for verb in ["restart", "restart", "try-restart", "restart", "restart"] {
        let before = pid();
        systemctl(n3, &format!("{verb} haproxy"));
        assert_ne!(pid(), before);
    }
    wait_until_group_on(n1, "web", "n3");
    wait_until_gated(n1);
    assert_eq!(failures(n3), 0);

    systemctl(n3, "kill --signal=KILL haproxy");
    eventually("the crash to count as a failure", || failures(n3) == 1);
    eventually("the unit to run again", || pid().trim() != "0");
    wait_until_group_on(n1, "web", "n3");

    n3.write_file("/etc/haproxy/haproxy.cfg", "a typo\n");
    // The exit code depends on the version: HAProxy 3.2 reports that it is ready before it exits.
    n3.try_sh("systemctl restart haproxy");
    eventually("the failed restart to count as a failure", || failures(n3) > 1);
}

/// A unit that takes 200 ms to start, and that systemd restarts.
const RESTARTING_UNIT: &str = "[Unit]\nStartLimitIntervalSec=0\n[Service]\nExecStartPre=/bin/sleep 0.2\n\
                               ExecStart=/bin/sleep infinity\nRestart=always\n";

const WORKER_AND_OPTIONAL_EXPORTER: &str = r#"
[[group.resource]]
name = "worker"
type = "systemd:worker"
[[group.resource]]
name = "exporter"
type = "systemd:exporter"
optional = true
"#;

/// A restart of a unit, as the history should show it.
struct Restart {
    /// From just before the command until after the unit is back.
    window: (Timestamp, Timestamp),
    cause: IncidentCause,
    reason: String,
}

/// Runs `systemctl VERB UNIT`. Returns the times just before that and after the unit is back.
fn interrupt_unit(owner: Node<'_>, verb: &str, unit: &str) -> (Timestamp, Timestamp) {
    let now = || Timestamp::from_unix_ms(owner.sh("date +%s%3N").trim().parse().unwrap());
    let activation = || systemctl(owner, &format!("show --value -p ActiveEnterTimestampMonotonic {unit}"));
    let (previous, before) = (activation(), now());
    systemctl(owner, &format!("{verb} {unit}"));
    eventually("the unit to run again", || activation() != previous);
    (before, now())
}

fn crash_unit(owner: Node<'_>, unit: &str) -> Restart {
    Restart {
        window: interrupt_unit(owner, "kill --signal=KILL", unit),
        cause: IncidentCause::Failure,
        reason: format!("{unit}.service exited, and systemd restarted it"),
    }
}

/// Asserts that the history has one incident for each of `restarts`, oldest first, and no other.
#[track_caller]
fn assert_incidents(node: Node<'_>, restarts: &[Restart]) {
    let has_all = |history: &api::History| {
        history.incidents.iter().filter(|incident| incident.end.is_some()).count() >= restarts.len()
    };
    let incidents =
        wait_for("an incident for each restart", || history_of_web(node).filter(has_all)).incidents;
    assert_eq!(incidents.len(), restarts.len(), "{incidents:?}");
    for (incident, Restart { window: (before, after), cause, reason }) in incidents.iter().rev().zip(restarts)
    {
        assert_eq!(incident.cause, *cause, "{incident:?}");
        assert!(incident.reason.contains(reason) && incident.duration_ms >= 195, "{incident:?}");
        // The conversion to the wall clock rounds to milliseconds.
        let start_ms = incident.start.parse::<Timestamp>().unwrap().unix_ms();
        assert!(before.unix_ms() - 5 <= start_ms, "{incident:?}");
        assert!(start_ms + incident.duration_ms <= after.unix_ms() + 5, "{incident:?}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn each_restart_by_systemd_is_one_incident_even_if_no_monitor_saw_it() {
    let Some(cluster) = with_systemd(test_name!()) else { return };
    for node in cluster.nodes().take(3) {
        for unit in ["worker", "exporter"] {
            node.write_file(&format!("{}/{unit}.service", Init::UNITS), RESTARTING_UNIT);
        }
    }
    let [n1, _, n3] = start_cluster(&cluster, "app", RESTARTING_UNIT, WORKER_AND_OPTIONAL_EXPORTER);
    let signal_monitor = |signal: &str| {
        let daemon = systemctl(n3, "show --value -p MainPID steadfast");
        n3.sh(&format!("kill -{signal} $(pgrep -P {} -f ' monitor$')", daemon.trim()))
    };
    wait_until_online_in_history(n1);

    let mut restarts = Vec::new();
    for signal in ["CONT", "KILL"] {
        signal_monitor("STOP");
        restarts.push(crash_unit(n3, "app"));
        signal_monitor(signal);
        assert_incidents(n1, &restarts);
    }
    restarts.push(Restart {
        window: interrupt_unit(n3, "restart", "app"),
        cause: IncidentCause::Stopped,
        reason: "app.service was restarted outside the cluster".to_owned(),
    });
    assert_incidents(n1, &restarts);
    assert_eq!(failures(n3), 0);

    n3.ok("maintenance on web");
    systemctl(n3, "stop steadfast");
    crash_unit(n3, "exporter");
    restarts.extend(["worker", "app"].map(|unit| crash_unit(n3, unit)));
    systemctl(n3, "start steadfast");
    n1.until("the node is back", |status| status.nodes[2].state == api::NodeState::Up);
    n1.ok("maintenance off web");
    assert_incidents(n1, &restarts);
}

/// systemd would kill the daemon after 3 s, unless it extends the timeout.
#[test]
#[ignore = "cargo xtask test --full"]
fn cluster_stops_units_in_order_when_the_daemon_or_the_system_shuts_down() {
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let [n1, n2, n3] = start_cluster(&cluster, "back", BACK, FRONT);
    let shutdown = "start --job-mode=replace-irreversibly shutdown.target";
    for (owner, next, command) in [(n3, n2, "stop steadfast"), (n2, n3, shutdown)] {
        n1.ok("node pause n1");
        eventually("the service to be ready", || read_log(owner) == "ready\n");
        systemctl(owner, command);
        assert_eq!(read_log(owner), "ready\nfront stopped\nback stopped\n", "{command}");
        assert_eq!(systemctl(owner, "show --value -p Result steadfast"), "success\n", "{command}");
        wait_until_group_on(n1, "web", next.name());
        if command != shutdown {
            systemctl(owner, "start steadfast");
            n1.until("the node is back", |status| status.nodes[2].state == api::NodeState::Up);
        }
    }
    assert_eq!(n1.events(&format!("--id {}", ResourceFailed::ENTRY.id)), []);
}

/// Ubuntu runs `needrestart -r a` after each installation, including unattended upgrades.
#[test]
#[ignore = "cargo xtask test --full"]
fn needrestart_restarts_neither_the_daemon_nor_its_units() {
    if !std::path::Path::new("/usr/sbin/needrestart").exists() {
        return lab::skip(test_name!(), "needrestart is not installed");
    }
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let install =
        "install /bin/sleep /usr/local/bin/server.new; mv /usr/local/bin/server.new /usr/local/bin/server";
    cluster.nodes().for_each(|node| drop(node.sh(install)));
    let unit = "[Service]\nExecStart=/usr/local/bin/server infinity\n";
    let process =
        "[[group.resource]]\nname = 'p'\ntype = 'process'\ncommand = ['/usr/local/bin/server', '1000']\n";
    let [_, _, n3] = start_cluster(&cluster, "back", unit, process);
    // The start must not return before the program that is replaced next has been executed.
    n3.write_file(&format!("{}/other.service", Init::UNITS), format!("{unit}Type=exec\n"));
    systemctl(n3, "start other");
    n3.sh(install);
    let listed = n3.sh("needrestart -b -l");
    assert!(
        ["steadfast", "back"].iter().all(|unit| listed.contains(&format!(" {unit}.service"))),
        "{listed}"
    );

    let config = include_str!("../../../../../packaging/deb/needrestart.conf");
    n3.write_file(
        "/etc/needrestart/conf.d/steadfast.conf",
        config.replace("/etc/systemd/system", Init::UNITS),
    );
    let pids =
        || ["steadfast", "back", "other"].map(|unit| systemctl(n3, &format!("show -P MainPID {unit}")));
    let before = pids();
    let output = n3.sh("needrestart -l -r a 2>&1");
    let after = pids();
    assert!(before[..2] == after[..2] && before[2] != after[2], "{before:?} {after:?} {output}");
}

#[test]
#[ignore = "cargo xtask test"]
fn timer_is_degraded_from_a_failed_run_of_its_job_until_a_successful_one() {
    let cluster = hosts!(1);
    let n1 = cluster.node(1);
    let Some(()) = cluster.form_under_systemd(&[n1]) else { return };
    let job = "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'test -e /run/repaired || exit 56'\n";
    n1.write_file(&format!("{}/job.service", Init::UNITS), job);
    n1.write_file(
        &format!("{}/nightly.timer", Init::UNITS),
        "[Timer]\nUnit=job.service\nOnActiveSec=1\nAccuracySec=1ms\n",
    );
    systemctl(n1, "daemon-reload");
    let resource =
        "name = 'schedule'\ntype = 'systemd:nightly.timer'\nexclusive = 'none'\nlooks_alive = '200ms'";
    n1.apply(&format!("[cluster]\nname = '{NAME}'\n[[group]]\nname = 'job'\n[[group.resource]]\n{resource}"))
        .ok();
    let cause = "the last run of job.service failed: its main process exited with code 56";
    n1.until("the alarm", |status| format!("{:?}", status.alarms).contains(cause));
    n1.sh("touch /run/repaired; systemctl start job.service");
    n1.until("the end of the alarm", |status| status.groups[0].degraded.is_none());
    assert_eq!(n1.events_with_id(ResourceFailed::ENTRY.id).len(), 0);
}

//! "Protected by the gate" is observed, and `exclusive = "gate"` does not overrule the observation.

// needs-packages-full: mariadb-server, resource-agents

use super::{SETTINGS, configuration, start_app};
use crate::e2e::cluster::{Node, eventually, wait_for};
use crate::e2e::failover::wait_until_group_on;
use crate::e2e::mixed_versions::Released;
use crate::e2e::reconfiguration::{takeover_ms, wait_until_gated};
use crate::e2e::watchdog::signal;
use events::{TakeoverNotSafe, WatchdogArmed};
use lab::WatchdogModel;

const PACKET_SOCKET: &str = "raw = socket(AF_PACKET, SOCK_RAW)";

/// Waits until the gate of `web` is not trusted for this reason, and returns the explanation.
fn wait_for_hole(node: Node<'_>, reason: &str) -> String {
    let takeover = wait_for(reason, || node.try_group("web")?.takeover.filter(|text| text.contains(reason)));
    assert!(!takeover.contains("exclusive = \"gate\""), "{takeover}");
    takeover
}

#[test]
#[ignore = "cargo xtask test"]
fn service_with_a_packet_socket_is_not_taken_over_from_a_stalled_node() {
    let cluster = formed!(3);
    let [n1, n2, n3] = start_app(&cluster, "", "drill = \"off\"");
    // The arguments `/srv/service` and `batch` are not taken for programs.
    wait_until_gated(n2);
    n1.write_file(SETTINGS, PACKET_SOCKET);
    n1.ok("resource restart web/app");
    wait_for_hole(n2, "packet socket");
    n1.apply(&configuration("drill = \"off\"", "exclusive = \"gate\"")).ok();
    wait_for("the owner to confirm the edit", || {
        n2.try_group("web")?
            .takeover
            .filter(|text| text.contains("packet socket") && !text.contains("old config"))
    });
    assert_eq!(takeover_ms(n2), None);

    signal(n1, "STOP", &["monitor", "run"]);
    n2.until("the takeover to wait", |status| {
        status.alarms.iter().any(|it| it.event == TakeoverNotSafe::ENTRY.id)
    });
    eventually("the status to say why the group is down", || {
        n2.try_group("web")
            .and_then(|group| group.down)
            .is_some_and(|why| why.contains("may still be running"))
    });
    for standby in [n2, n3] {
        assert_eq!(standby.try_sh("pgrep -f '^/usr/bin/python3 /opt/app/run'").code, Some(1));
    }
    signal(n1, "CONT", &["monitor", "run"]);
    wait_until_gated_again(n2);
}

/// The other nodes have no packet socket.
fn wait_until_gated_again(observer: Node<'_>) {
    // The leader decides about the move, and may receive the heartbeats of n1 later than the observer. The state of the
    // nodes is the observer's, while that of the group and this alarm come from the leader.
    observer.until("the leader to see the stalled node again", |status| {
        status.nodes.iter().all(|node| node.state == api::NodeState::Up)
            && status.groups.iter().all(|group| group.state == api::GroupState::Online)
            && status.alarms.iter().all(|alarm| alarm.event != TakeoverNotSafe::ENTRY.id)
    });
    observer.ok("group move web --to n2");
    wait_until_gated(observer);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn watchdog_covers_a_service_with_a_packet_socket_although_it_declares_a_gate() {
    let cluster = hosts!(3);
    let n1 = cluster.node(1);
    let watchdog = match n1.host().watchdog("/run/watchdog", WatchdogModel::default()) {
        Ok(watchdog) => watchdog,
        Err(error) => return lab::skip(test_name!(), &error.to_string()),
    };
    n1.configure(&format!(
        "{}watchdog = \"/run/watchdog\"\nwatchdog_timeout = \"2s\"\n",
        n1.default_config()
    ));
    cluster.form(1..=3);
    n1.wait_for_event(WatchdogArmed::ENTRY);
    let [_, n2, _] = start_app(&cluster, PACKET_SOCKET, "drill = \"off\"");
    n1.apply(&configuration("drill = \"off\"", "exclusive = \"gate\"")).ok();
    // Before the edit, the watchdog protects the group for another reason: its emulation is a FUSE mount, which counts
    // as shared storage. After the edit, the gate is trusted until the node has noticed the socket.
    eventually("the watchdog to protect the group because of the packet socket", || {
        n2.try_group("web").is_some_and(|group| {
            group.protected_by.is_some_and(|it| it.as_str() == "watchdog")
                && group.takeover.is_some_and(|text| text.contains("packet socket"))
        })
    });
    signal(n1, "STOP", &["monitor", "run"]);
    wait_until_group_on(n2, "web", "n2");
    assert!(watchdog.has_fired(), "the watchdog must have reset the node");
}

/// Applies `resource`, whose server already runs on n1, and follows the remedy that the cluster offers.
fn check_adopted_server(n1: Node<'_>, resource: &str) {
    n1.apply(&format!(
        "[cluster]\nname = \"shop\"\n[[group]]\nname = \"web\"\npreferred_owners = [\"n1\"]\ndrill = \"off\"\n\
         [[group.resource]]\nname = \"app\"\nexclusive = \"gate\"\n{resource}"
    ))
    .ok();
    wait_until_group_on(n1, "web", "n1");
    let takeover = wait_for_hole(n1, "started outside the cluster");
    assert!(takeover.contains("resource restart web/app"), "{takeover}");
    assert_eq!(takeover_ms(n1), None);
    n1.ok("resource restart web/app");
    wait_until_gated(n1);
}

#[test]
#[ignore = "cargo xtask test"]
fn server_that_an_agent_has_adopted_is_behind_the_gate_only_after_a_restart() {
    const AGENT: &str = r#"#!/bin/sh
case $1 in
start) sleep 888 >/dev/null 2>&1 & until pgrep -f '^sleep 888'; do sleep 0.01; done ;;
stop) while pkill -f '^sleep 888'; do sleep 0.1; done ;;
monitor) pgrep -f '^sleep 888' >/dev/null || exit 7 ;;
meta-data) echo '<resource-agent name="server"><parameters/><actions/></resource-agent>' ;;
esac
"#;
    let cluster = formed!(3);
    for node in cluster.nodes() {
        node.write_file("/usr/lib/ocf/resource.d/test/server", AGENT);
        node.sh("chmod 755 /usr/lib/ocf/resource.d/test/server");
    }
    cluster.node(1).sh("/usr/lib/ocf/resource.d/test/server start");
    check_adopted_server(cluster.node(1), "type = \"ocf:test:server\"\n");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn mariadb_that_runs_as_debians_unit_is_behind_the_gate_only_after_a_restart() {
    let cluster = hosts!(3);
    if !std::path::Path::new("/usr/sbin/mariadbd").exists() {
        return lab::skip(test_name!(), "MariaDB is not installed");
    }
    let nodes = cluster.all::<3>();
    let Some(()) = cluster.form_under_systemd(&nodes) else { return };
    super::catalogue::install_units(nodes[0], &["mariadb.service"]);
    nodes[0].sh("install -d -o mysql /run/mysqld");
    super::catalogue::run_or_show_log(nodes[0], "systemctl start mariadb");
    check_adopted_server(
        nodes[0],
        "type = \"ocf:heartbeat:mysql\"\n[group.resource.parameters]\nbinary = \"/usr/sbin/mariadbd\"\n\
         config = \"/etc/mysql/my.cnf\"\ndatadir = \"/var/lib/mysql\"\npid = \"/run/mysqld/mysqld.pid\"\n\
         socket = \"/run/mysqld/mysqld.sock\"\n",
    );
}

#[test]
#[ignore = "cargo xtask test --full"]
fn upgrade_lists_the_groups_whose_services_escape_their_gate() {
    let Some(released) = Released::find(test_name!()) else { return };
    let cluster = hosts!(1);
    let n1 = cluster.node(1);
    n1.start_program(&released.program);
    n1.ok("init --name shop");
    n1.write_script("/opt/app/run", super::PROGRAM);
    n1.write_file(SETTINGS, PACKET_SOCKET);
    n1.apply(&configuration("", "exclusive = \"gate\"").replace(", \"n2\"", "")).ok();
    wait_until_gated(n1);
    n1.stop();
    n1.start();
    wait_until_gated(n1);
    let upgraded = n1.run("cluster upgrade").exited(0);
    assert!(upgraded.stderr.contains("a takeover of web now waits"), "{}", upgraded.stderr);
}

//! The probe of an ordinary group.

use super::{
    CONNECT_TIMEOUT, RESPONSE_TIMEOUT, assert_refused, connect_from_balancer, fetch_from_balancer,
    find_process, form_behind_balancer, probe_addresses, split_example, wait_for_servers,
};
use crate::e2e::cluster::{Cluster, Node, PORT, eventually, wait_for};
use crate::e2e::failover::{online_on, wait_until_group_on};
use api::ProtectionState;
use events::ProbePortInUse;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const PROBE_PORT: u16 = 9200;

/// Waits until HAProxy sends clients to `owner` only.
#[track_caller]
fn wait_until_served_by(cluster: &Cluster, owner: Node<'_>) {
    wait_for_servers(cluster, "web", &[owner.name()]);
    eventually("the site to respond through HAProxy", || {
        fetch_from_balancer(cluster, ([127, 0, 0, 1], 80).into(), "/").as_deref() == Some(owner.name())
    });
}

fn wait_until_protected(observer: Node<'_>) {
    observer.until("a protected group", |status| {
        status.groups[0]
            .protection
            .as_ref()
            .is_some_and(|forecast| forecast.state == ProtectionState::Protected)
    });
}

fn start_site_on_n3(cluster: &Cluster, file: &str) {
    let [n1, _, n3, ..] = cluster.all::<5>();
    n1.apply(file).ok();
    wait_for("web to be online", || online_on(n1, "web"));
    n1.ok("group move web --to n3");
    wait_until_served_by(cluster, n3);
    wait_until_protected(n1);
}

fn wait_for_successor<'c>(cluster: &'c Cluster, lost: Node<'_>) -> Node<'c> {
    let observer = cluster.others(lost)[0];
    let name = wait_for("the takeover", || online_on(observer, "web").filter(|owner| owner != lost.name()));
    cluster.nodes().find(|node| node.name() == name).unwrap()
}

/// Runs `scenario` while the balancer's host connects to the probe port of each node in turn. Returns the nodes that
/// completed handshakes, without repetitions; two nodes that do so at once appear alternately.
fn record_answering_nodes(cluster: &Cluster, scenario: impl FnOnce()) -> Vec<String> {
    let is_over = AtomicBool::new(false);
    let poll = || {
        let mut answering = Vec::new();
        while !is_over.load(Ordering::Relaxed) {
            for node in cluster.nodes().take(3) {
                let [address, _] = probe_addresses(node, PROBE_PORT);
                if TcpStream::connect_timeout(&address, Duration::from_millis(100)).is_ok() {
                    answering.push(node.name().to_owned());
                }
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        answering.dedup();
        answering
    };
    std::thread::scope(|scope| {
        let poller = scope.spawn(|| cluster.node(5).within(poll));
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(scenario));
        is_over.store(true, Ordering::Relaxed);
        outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        poller.join().unwrap()
    })
}

/// Freezes all processes of the owner, so that only its kernel can close the port. Returns the successor.
fn freeze_host<'c>(cluster: &'c Cluster, owner: Node<'_>) -> Node<'c> {
    let addresses = probe_addresses(owner, PROBE_PORT);
    let mut persistent = connect_from_balancer(cluster, addresses[0], RESPONSE_TIMEOUT).unwrap();
    let responder = find_process(owner, "responder 9200");
    owner.host().freeze().unwrap();
    let successor = wait_for_successor(cluster, owner);
    for address in addresses {
        let error = connect_from_balancer(cluster, address, CONNECT_TIMEOUT).expect_err("the gate is closed");
        assert_eq!(error.kind(), ErrorKind::TimedOut, "{address}");
    }
    wait_until_served_by(cluster, successor);
    owner.host().thaw().unwrap();
    // The request may be refused already; it must not be answered.
    let _ = persistent.write_all(b"GET / HTTP/1.1\r\n\r\n");
    assert!(persistent.read_exact(&mut [0]).is_err());
    eventually("the old responder to exit", || owner.try_sh(&format!("kill -0 {responder}")).code != Some(0));
    successor
}

/// Stops the daemon and the monitor of the owner, but not the responder. Returns the successor.
fn stop_daemon_and_monitor<'c>(cluster: &'c Cluster, owner: Node<'_>) -> Node<'c> {
    let pids =
        format!("{} {}", find_process(owner, "steadfast.toml run"), find_process(owner, "steadfast monitor"));
    owner.sh(&format!("kill -STOP {pids}"));
    let successor = wait_for_successor(cluster, owner);
    find_process(owner, "responder 9200");
    wait_until_served_by(cluster, successor);
    owner.sh(&format!("kill -CONT {pids}"));
    successor
}

fn stop_daemon_only<'c>(cluster: &'c Cluster, owner: Node<'_>) -> Node<'c> {
    let daemon = find_process(owner, "steadfast.toml run");
    owner.sh(&format!("kill -STOP {daemon}"));
    let successor = wait_for_successor(cluster, owner);
    wait_until_served_by(cluster, successor);
    owner.sh(&format!("kill -CONT {daemon}"));
    successor
}

/// Moves the group, freezes its owner in three ways, and cuts its power. `gate` is a word that `explain` must show.
fn check_failovers(cluster: &Cluster, gate: &str) {
    let [n1, n2, n3, ..] = cluster.all::<5>();
    start_site_on_n3(cluster, &split_example().0);
    let explained = n1.ok("explain web");
    assert!(explained.contains(gate) && !explained.contains("no automatic takeover"), "{explained}");
    assert_refused(cluster, n1, PROBE_PORT);
    let mut owners = vec![n3, n2];
    let answering = record_answering_nodes(cluster, || {
        wait_until_served_by(cluster, n3);
        n1.ok("group move web --to n2");
        wait_until_served_by(cluster, n2);
        assert_refused(cluster, n3, PROBE_PORT);
        let mut owner = n2;
        for fault in [freeze_host, stop_daemon_and_monitor, stop_daemon_only] {
            let former = owner;
            owner = fault(cluster, former);
            owners.push(owner);
            cluster.wait_until_settled(&[n1, n2, n3]);
            wait_until_protected(owner);
            eventually("the gate to be removed", || {
                let [address, _] = probe_addresses(former, PROBE_PORT);
                connect_from_balancer(cluster, address, CONNECT_TIMEOUT)
                    .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
            });
        }
        // The lab removes the links before it kills the processes, which must not react to that.
        owner.power_off();
        let successor = wait_for_successor(cluster, owner);
        owners.push(successor);
        wait_until_served_by(cluster, successor);
        // Gives the poller a full round.
        std::thread::sleep(CONNECT_TIMEOUT);
    });
    assert_eq!(answering, owners.iter().map(|node| node.name()).collect::<Vec<_>>());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn haproxy_follows_the_owner_with_the_ebpf_gate() {
    let cluster = hosts!(5);
    form_behind_balancer(&cluster, |node| node.start());
    check_failovers(&cluster, "gate");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn haproxy_follows_the_owner_with_the_nftables_gate() {
    let cluster = hosts!(5);
    form_behind_balancer(&cluster, |node| drop(node.start_without("-bpf,-perfmon,-sys_admin")));
    check_failovers(&cluster, "nftables");
}

/// An agent that logs whether the probe is open at the end of its start and at the beginning of its stop.
const AGENT: &str = r#"#!/bin/sh
observe() { if [ -n "$(ss -Hltn 'sport = :9200')" ]; then echo "$1 open"; else echo "$1 closed"; fi >> /tmp/observed; }
case $1 in
meta-data) echo '<resource-agent name="observer"><parameters/><actions/></resource-agent>' ;;
start) sleep 1; observe start; touch /tmp/running ;;
stop) observe stop; rm -f /tmp/running ;;
monitor) [ -e /tmp/running ] || exit 7 ;;
esac
"#;

const BROKEN_AGENT: &str = r#"#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="broken"><parameters/><actions/></resource-agent>' ;;
start) echo start >> /tmp/starts; exit 1 ;;
monitor) exit 7 ;;
esac
"#;

#[test]
#[ignore = "cargo xtask test --full"]
fn probe_opens_last_closes_first_and_reports_port_conflicts() {
    let cluster = hosts!(5);
    let [n1, n2, n3, ..] = cluster.all::<5>();
    form_behind_balancer(&cluster, |node| {
        node.sh("mkdir -p /usr/lib/ocf/resource.d/shop");
        node.write_file("/usr/lib/ocf/resource.d/shop/observer", AGENT);
        node.sh("chmod 755 /usr/lib/ocf/resource.d/shop/observer");
        node.start();
    });
    let observer = "[[group.resource]]\nname = \"app\"\ntype = \"ocf:shop:observer\"\nexclusive = \"none\"\n";
    let file = format!("{}{observer}", split_example().0);
    n1.apply(&file.replace("9200", &PORT.to_string()))
        .refused(&["web/probe uses port 7400", "the daemon of n1"]);
    start_site_on_n3(&cluster, &file);

    n3.sh(": > /tmp/observed; rm /tmp/running");
    eventually("the service to restart", || n3.sh("cat /tmp/observed").contains("start"));
    wait_until_group_on(n1, "web", "n3");
    n1.ok("group move web --to n1");
    assert_eq!(n3.sh("cat /tmp/observed"), "stop closed\nstart closed\nstop closed\n");

    let first_squatter = n2.within(|| TcpListener::bind("0.0.0.0:9200").unwrap());
    let status = n3.until("an alarm", |status| !status.alarms.is_empty());
    let alarms: Vec<_> = status.alarms.iter().map(|alarm| (alarm.event, alarm.node.as_str())).collect();
    assert_eq!(alarms, [(ProbePortInUse::ENTRY.id, "n2")], "n3 can still take over");
    n2.wait_for_event(ProbePortInUse::ENTRY);
    let squatters = [first_squatter, n3.within(|| TcpListener::bind("[fd99::3]:9200").unwrap())];
    n1.until("both standbys to be reported", |status| {
        status.alarms.iter().any(|alarm| alarm.text.contains("is already listening on"))
            && status.groups[0].protection.as_ref().is_some_and(|it| it.state == ProtectionState::Unprotected)
    });
    drop(squatters);
    wait_until_protected(n1);
    n1.until("no alarms", |status| status.alarms.is_empty());
    assert_eq!(n2.events_with_id(ProbePortInUse::ENTRY.id).len(), 1);

    let _squatter = n1.within(|| TcpListener::bind("0.0.0.0:9300").unwrap());
    n1.apply(&file.replace("9200", "9300")).refused(&["is already listening on 0.0.0.0:9300"]);
    n1.apply(&file.replace("9200", "9301")).ok();
    let [moved, _] = probe_addresses(n1, 9301);
    eventually("the new port to respond", || fetch_from_balancer(&cluster, moved, "/").is_some());
    assert_refused(&cluster, n1, PROBE_PORT);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn standby_without_its_frontend_link_or_its_site_is_not_a_successor() {
    let cluster = hosts!(5);
    let [n1, n2, n3, ..] = cluster.all::<5>();
    form_behind_balancer(&cluster, |node| node.start());
    start_site_on_n3(&cluster, &split_example().0);
    cluster.lab().link_down(n1.host(), lab::Network::First).unwrap();
    n2.sh("mv /srv/site /srv/moved");
    n3.until("the forecast to name the document root", |status| {
        let forecast =
            status.groups[0].protection.as_ref().filter(|it| it.state == ProtectionState::Unprotected);
        forecast.is_some_and(|it| {
            it.losses.iter().any(|loss| loss.reason.contains("/srv/site is not a directory"))
        })
    });
    n2.sh("mv /srv/moved /srv/site");
    wait_until_protected(n3);
    n3.host().kill().unwrap();
    wait_until_served_by(&cluster, n2);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn added_resource_that_fails_to_start_leaves_the_probe_open() {
    let cluster = hosts!(5);
    let [n1, _, n3, ..] = cluster.all::<5>();
    form_behind_balancer(&cluster, |node| node.start());
    let file = split_example().0;
    start_site_on_n3(&cluster, &file);
    let responder = find_process(n3, "responder 9200");
    n3.sh("mkdir -p /usr/lib/ocf/resource.d/shop");
    n3.write_file("/usr/lib/ocf/resource.d/shop/broken", BROKEN_AGENT);
    n3.sh("chmod 755 /usr/lib/ocf/resource.d/shop/broken; : > /tmp/starts");
    let resource = "[[group.resource]]\nname = \"new\"\ntype = \"ocf:shop:broken\"\nexclusive = \"none\"\n";
    let applied = n1.apply(&format!("{file}{resource}"));
    eventually(&format!("a second start after {applied:?}"), || {
        n3.sh("cat /tmp/starts").lines().count() >= 2
    });
    assert_eq!(find_process(n3, "responder 9200"), responder);
    wait_until_served_by(&cluster, n3);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn probe_survives_slow_clients_and_a_frozen_monitor_and_is_restarted() {
    let cluster = hosts!(5);
    let [n1, _, n3, router, _] = cluster.all();
    form_behind_balancer(&cluster, |node| node.start());
    start_site_on_n3(&cluster, &split_example().0);
    let (responder, addresses) = (find_process(n3, "responder 9200"), probe_addresses(n3, PROBE_PORT));
    assert_eq!(n3.sh(&format!("ps -o user= -p {responder}")).trim(), "nobody");

    let mut persistent = connect_from_balancer(&cluster, addresses[0], RESPONSE_TIMEOUT).unwrap();
    let open_slow_connection = |_| {
        let mut stream = TcpStream::connect(addresses[0]).unwrap();
        stream.write_all(b"GET / HT").unwrap();
        stream
    };
    let slow: Vec<TcpStream> = router.within(|| (0..700).map(open_slow_connection).collect());
    for address in addresses {
        assert_eq!(fetch_from_balancer(&cluster, address, "/").as_deref(), Some("OK\n"));
    }
    let descriptors: usize = n3.sh(&format!("ls /proc/{responder}/fd | wc -l")).trim().parse().unwrap();
    assert!((512..550).contains(&descriptors), "{descriptors}");

    // The node still owns the group and serves it, so the probe stays open while its monitor is replaced.
    let monitor = find_process(n3, "steadfast monitor");
    n3.sh(&format!("kill -STOP {monitor}"));
    eventually("the monitor to be replaced", || n3.try_sh(&format!("kill -0 {monitor}")).code != Some(0));
    wait_until_group_on(n1, "web", "n3");
    let mut status_line = [0; 12];
    persistent.write_all(b"HEAD / HTTP/1.1\r\n\r\n").unwrap();
    persistent.read_exact(&mut status_line).unwrap();
    assert_eq!(&status_line, b"HTTP/1.1 200");
    assert_eq!(find_process(n3, "responder 9200"), responder);
    drop(slow);

    n3.sh(&format!("kill -STOP {responder}"));
    eventually("the responder to be replaced", || n3.try_sh(&format!("kill -0 {responder}")).code != Some(0));
    wait_until_served_by(&cluster, n3);
}

//! The packet forwarding of a running container is restored after a firewall reload.

// needs-packages-full: dbus, firewalld

use super::{
    CONTAINER, NETAVARK, configuration, containers, has_cni_or_skip, install, prepare, request,
    select_backend, sh, wrap_program,
};
use crate::e2e::cluster::{Cluster, NAME, Node, eventually};
use crate::e2e::failover::{restart_and_wait, wait_until_group_on};
use crate::e2e::mixed_versions::Released;
use events::{ContainerNetworkRepaired, ResourceFailed};
use lab::Init;
use std::time::{Duration, Instant};

const PUBLISHED: &str = "ports = [\"8080:8080\"]\nstop_timeout = \"1s\"";

/// A second container, which publishes no port.
const WORKER: &str =
    "\n[[group.resource]]\nname = \"worker\"\ntype = \"container\"\nimage = \"localhost/records:1\"";

/// Exits with 0 if the worker reaches the client's web server, which has no route to the container's address.
const OUTGOING: &str =
    "timeout 3 podman exec steadfast-web-worker wget -q -O /dev/null http://10.99.0.4:7001/hosts";

fn serve_http(client: Node<'_>) {
    client
        .host()
        .command("busybox")
        .args(["httpd", "-f", "-p", "7001", "-h", "/etc"])
        .start_daemon("httpd")
        .unwrap();
}

/// The repair of one container also restores what it shares with others.
fn count_repairs(node: Node<'_>) -> usize {
    node.events_with_id(ContainerNetworkRepaired::ENTRY.id).len()
}

/// A short timeout, because a connection to a port that is not forwarded hangs.
fn responds(client: Node<'_>) -> bool {
    client.try_sh("timeout 1 busybox wget -q -O- http://10.99.0.200:8080/").code == Some(0)
}

/// Runs a command that breaks the published port, and waits until the same container serves again.
#[allow(clippy::print_stderr, reason = "the time is of interest with `--nocapture`")]
fn assert_repaired(owner: Node<'_>, client: Node<'_>, command: &str) {
    eventually("the container serves", || request(client, "").is_some());
    let (before, repairs) = (containers(owner), count_repairs(owner));
    let began = Instant::now();
    owner.sh(command);
    eventually(&format!("the repair after `{command}`"), || count_repairs(owner) > repairs);
    eventually(&format!("a response after `{command}`"), || responds(client));
    eprintln!("{command}: served again after {:?}", began.elapsed());
    assert!(began.elapsed() < Duration::from_secs(10), "{command}: {:?}", began.elapsed());
    assert_eq!(containers(owner), before, "no container may be restarted");
}

fn check_backend(cluster: &Cluster, backend: &str) {
    let [n1, n2, n3, client] = cluster.all();
    let Some(()) = cluster.form_under_systemd(&[n1, n2, n3]) else { return };
    for node in [n1, n2] {
        select_backend(node, backend);
    }
    prepare(&[n1, n2]);
    n2.sh(&format!("cp /lib/systemd/system/nftables.service {}; systemctl daemon-reload", Init::UNITS));
    n2.sh("systemctl start nftables");
    serve_http(client);
    n1.apply(&configuration(&format!("{PUBLISHED}{WORKER}"))).ok();
    wait_until_group_on(n1, "web", "n2");
    n2.sh(OUTGOING);
    restart_and_wait(n1, "worker", n2);

    let commands = [
        "systemctl reload nftables",
        "nft flush chain inet netavark PREROUTING || iptables -t nat -F PREROUTING",
        "echo 0 >/proc/sys/net/ipv4/ip_forward",
    ];
    for command in commands {
        assert_repaired(n2, client, command);
        eventually("outgoing connections work", || n2.try_sh(OUTGOING).code == Some(0));
    }
    // The rules of netavark's own table cannot override the policy of another one.
    n2.sh("nft flush table inet netavark || { iptables -P FORWARD DROP; iptables -F; }");
    eventually("outgoing connections are allowed again", || n2.try_sh(OUTGOING).code == Some(0));
    assert!(count_repairs(n2) <= 8, "each fault needs at most one repair of each container");
    assert_eq!(n2.events_with_id(ResourceFailed::ENTRY.id), []);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn forwarding_is_restored_after_a_firewall_reload_with_cni() {
    let cluster = hosts!(4);
    if has_cni_or_skip(test_name!(), cluster.node(1)) {
        check_backend(&cluster, "cni");
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn forwarding_is_restored_after_a_firewall_reload_with_netavark() {
    check_backend(&hosts!(4), "netavark");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn forwarding_is_restored_after_a_reload_of_firewalld() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, client] = cluster.all();
    prepare(&[n1, n2]);
    n2.sh("firewall-offline-cmd --add-port=7400/tcp --add-port=7400/udp; mkdir -p /run/dbus");
    n2.host()
        .command("dbus-daemon")
        .args(["--system", "--nofork", "--nopidfile"])
        .start_daemon("dbus")
        .unwrap();
    eventually("D-Bus listens", || n2.try_sh("test -S /run/dbus/system_bus_socket").code == Some(0));
    n2.host().command("firewalld").args(["--nofork", "--nopid"]).start_daemon("firewalld").unwrap();
    eventually("firewalld runs", || n2.try_sh("firewall-cmd --state").code == Some(0));
    serve_http(client);
    n1.apply(&configuration(&format!("{PUBLISHED}{WORKER}"))).ok();
    wait_until_group_on(n1, "web", "n2");
    n2.sh(OUTGOING);
    let before = containers(n2);
    n2.sh("firewall-cmd --reload");
    n2.wait_for_event(ContainerNetworkRepaired::ENTRY);
    eventually("both directions work", || {
        n2.try_sh(OUTGOING).code == Some(0) && request(client, "").is_some()
    });
    assert_eq!(containers(n2), before);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn container_fails_over_if_its_forwarding_cannot_be_restored() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, client] = cluster.all();
    select_backend(n2, "netavark");
    prepare(&[n1, n2]);
    n1.apply(&configuration(PUBLISHED).replace("100 in 15m", "1 in 15m")).ok();
    wait_until_group_on(n1, "web", "n2");
    wrap_program(n2, NETAVARK, "case $* in *setup*) exit 1; esac; exec $real \"$@\"");
    n2.sh("nft flush ruleset");
    let failure = n2.wait_for_event(ResourceFailed::ENTRY).text;
    assert!(failure.contains("packet forwarding was removed, and cannot be restored"), "{failure}");
    wait_until_group_on(n1, "web", "n1");
    eventually("n1 serves", || request(client, "").is_some());
    assert_eq!(count_repairs(n2), 0);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn container_of_the_released_version_keeps_running_and_is_repaired() {
    let Some(released) = Released::find_third(test_name!()) else { return };
    let cluster = hosts!(2);
    let [n1, client] = cluster.all();
    install(&[n1]);
    n1.start_program(&released.program);
    n1.ok(&format!("init --name {NAME}"));
    let text = configuration(PUBLISHED).replace("[\"n2\"]", "[\"n1\"]").replace(", \"n2\"", "");
    n1.apply(&text).ok();
    wait_until_group_on(n1, "web", "n1");
    let host_name = || sh(n1, &format!("podman exec {CONTAINER} cat /etc/hostname"));
    let first = containers(n1);

    n1.ok("maintenance on");
    n1.stop();
    n1.sh("nft flush ruleset");
    n1.start();
    eventually("the daemon responds", || n1.run("maintenance off").code == Some(0));
    n1.wait_for_event(ContainerNetworkRepaired::ENTRY);
    assert_repaired(n1, client, "nft flush ruleset");
    assert_eq!((containers(n1), host_name()), (first.clone(), first));
    restart_and_wait(n1, "app", n1);
    assert_eq!(host_name(), "web-app");
}

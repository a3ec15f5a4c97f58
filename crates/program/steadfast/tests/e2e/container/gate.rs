//! The lease gate blocks all traffic of a container that nothing can stop.

use super::{CONTAINER, configuration, prepare, sh, wait_until_gated};
use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::wait_until_group_on;
use crate::e2e::watchdog::signal;
use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

/// Runs probe.py with the node's Python.
const PROBE: &str = r#"
command = ["/usr/bin/python3", "/probe.py"]
ports = ["8080:8080", "8080:8080/udp"]
volumes = ["/usr:/usr:ro", "/lib:/lib:ro", "/lib64:/lib64:ro", "/srv/probe.py:/probe.py:ro"]
stop_timeout = "1s"
"#;

/// The kinds of packets that the client receives from the container on n2. They all carry the address of that node.
const TRAFFIC: [(&str, &str); 6] = [
    ("stream", "tcp dport 7001"),
    ("connect", "tcp dport 7002"),
    ("datagram", "udp dport 7003"),
    ("ping", "icmp type echo-request"),
    ("published_tcp", "tcp sport 8080"),
    ("published_udp", "udp sport 8080"),
];

/// Counts each kind of traffic, all IP packets from n2, and the frames that carry an address of Podman's network.
fn install_counters(client: Node<'_>) {
    let of_n2 = TRAFFIC
        .into_iter()
        .chain([("all", "")])
        .map(|(name, rule)| (name, format!("ip saddr 10.99.0.2 {rule}")));
    let leaks = [("leaked_ip", "ip saddr 10.88.0.0/16"), ("leaked_arp", "arp saddr ip 10.88.0.0/16")];
    let interface = sh(client, "ip -o address show to 10.99.0.4 | cut -d' ' -f2");
    let mut script = format!(
        "add table netdev test\nadd chain netdev test in {{ type filter hook ingress device {interface} priority 0; }}\n"
    );
    for (name, rule) in of_n2.chain(leaks.map(|(name, rule)| (name, rule.to_owned()))) {
        script += &format!("add rule netdev test in {rule} counter comment \"{name}\"\n");
    }
    client.write_file("/root/counters.nft", script);
    sh(client, "nft -f /root/counters.nft");
}

fn read_counters(client: Node<'_>) -> BTreeMap<String, u64> {
    let parse = |rule: &str| {
        let packets = rule.split_once("counter packets ")?.1.split(' ').next()?.parse().ok()?;
        Some((rule.split('"').nth(1)?.to_owned(), packets))
    };
    sh(client, "nft list table netdev test").lines().filter_map(parse).collect()
}

/// Sends to the published ports at the address of n2, which the gate of the virtual IP does not cover.
fn call_published_ports(client: Node<'_>) {
    let address = SocketAddr::from(([10, 99, 0, 2], 8080));
    client.within(|| {
        UdpSocket::bind("0.0.0.0:0").unwrap().send_to(b"x", address).unwrap();
        drop(TcpStream::connect_timeout(&address, Duration::from_millis(200)));
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn gate_blocks_all_traffic_of_a_container_on_a_frozen_node() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, client] = cluster.all();
    prepare(&[n1, n2]);
    for node in [n1, n2] {
        node.write_file("/srv/probe.py", include_str!("probe.py"));
    }
    // Some distributions grant NET_RAW by default.
    let defaults = "[containers]\ndefault_capabilities = [\"NET_RAW\", \"NET_ADMIN\"]\n\
                    default_sysctls = [\"net.ipv4.ping_group_range=0 0\"]\n";
    n2.write_file("/etc/containers/containers.conf", defaults);
    let _listener = client.within(|| TcpListener::bind("0.0.0.0:7001").unwrap());
    install_counters(client);
    n1.apply(&configuration(PROBE)).ok();
    wait_until_group_on(n1, "web", "n2");
    wait_until_gated(n1);
    eventually("every kind of traffic arrives", || {
        call_published_ports(client);
        let counters = read_counters(client);
        TRAFFIC.iter().all(|(name, _)| counters[*name] > 5)
    });
    let output = sh(n2, &format!("podman logs {CONTAINER}"));
    assert_eq!(output, "packet socket denied\nraw socket denied");

    signal(n2, "STOP", &["monitor", "run"]);
    wait_until_group_on(n1, "web", "n1");
    let at_takeover = read_counters(client);
    (0..15).for_each(|_| call_published_ports(client));
    assert_eq!(read_counters(client), at_takeover, "the gate of n2 must be closed");
    assert_eq!((at_takeover["leaked_ip"], at_takeover["leaked_arp"]), (0, 0));
    assert_eq!(sh(n2, "podman ps --format '{{.Names}}'"), CONTAINER, "only the gate may have silenced it");

    signal(n2, "CONT", &["monitor", "run"]);
    eventually("n2 removes its container", || super::containers(n2).is_empty());
}

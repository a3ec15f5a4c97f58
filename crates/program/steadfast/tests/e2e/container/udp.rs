//! A UDP client that keeps its source port reaches each new container.

use super::{configuration, prepare, select_backend};
use crate::e2e::cluster::eventually;
use crate::e2e::failover::{restart_and_wait, wait_until_group_on};
use events::ContainerNetworkRepaired;
use std::net::UdpSocket;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

/// An echo server, in the node's Python.
const ECHO: &str = r#"
command = ["/usr/bin/python3", "-c", """
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(('', 5353))
while True: server.sendto(*server.recvfrom(64))
"""]
ports = ["53:5353/udp"]
volumes = ["/usr:/usr:ro", "/lib:/lib:ro", "/lib64:/lib64:ro"]
stop_timeout = "1s"
"#;

/// Sends from one socket until it is dropped, so that the conntrack entries on the nodes never expire.
struct Client {
    responses: Arc<AtomicUsize>,
    is_dropped: Arc<AtomicBool>,
}

impl Client {
    fn start(socket: UdpSocket) -> Self {
        let client = Self { responses: Arc::default(), is_dropped: Arc::default() };
        let (responses, is_dropped) = (client.responses.clone(), client.is_dropped.clone());
        socket.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
        std::thread::spawn(move || {
            while !is_dropped.load(Ordering::Relaxed) {
                if socket.send_to(b"x", "10.99.0.200:53").is_ok() && socket.recv(&mut [0]).is_ok() {
                    responses.fetch_add(1, Ordering::Relaxed);
                    std::thread::sleep(Duration::from_millis(50));
                }
            }
        });
        client
    }

    fn wait_for_responses(&self, occasion: &str) {
        let before = self.responses.load(Ordering::Relaxed);
        eventually(&format!("responses after {occasion}"), || {
            self.responses.load(Ordering::Relaxed) > before + 3
        });
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.is_dropped.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn udp_client_is_served_after_a_restart_a_firewall_reload_and_a_move() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, client] = cluster.all();
    // As on any node with a stateful firewall, connections are tracked while no container runs.
    let stateful = "nft 'add table inet own; add chain inet own in { type filter hook input priority 0; }
        add rule inet own in ct state established accept
        add chain inet own pre { type nat hook prerouting priority 0; }
        add rule inet own pre tcp dport 1 dnat ip to 127.0.0.1'";
    for node in [n1, n2] {
        select_backend(node, "netavark");
        node.sh(stateful);
    }
    prepare(&[n1, n2]);
    let client = Client::start(client.within(|| UdpSocket::bind("0.0.0.0:0").unwrap()));
    n1.apply(&configuration(ECHO)).ok();
    wait_until_group_on(n1, "web", "n2");
    client.wait_for_responses("the start");

    restart_and_wait(n1, "app", n2);
    client.wait_for_responses("a restart");

    n2.sh(&format!("nft flush ruleset; {stateful}"));
    n2.wait_for_event(ContainerNetworkRepaired::ENTRY);
    client.wait_for_responses("a firewall reload");

    n1.ok("group move web --to n1");
    wait_until_group_on(n1, "web", "n1");
    client.wait_for_responses("a move");
}

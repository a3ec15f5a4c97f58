//! Clients that wait on an open TCP connection are reset after their virtual IP has moved.

// needs-packages: resource-agents

use crate::e2e::cluster::{Cluster, NAME, Node, WAIT_TIMEOUT, eventually, wait_for};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::mixed_versions::Released;
use lab::Traffic;
use std::io::{ErrorKind, Read as _};
use std::net::{TcpListener, TcpStream};

const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "db"
[[group.resource]]
name = "ipv4"
type = "ip-address"
address = "10.99.0.200/24"
[[group.resource]]
name = "ipv6"
type = "ip-address"
address = "fd99::200/64"
[[group.resource]]
name = "agent"
type = "ocf:heartbeat:IPaddr2"
parameters = { ip = "10.99.0.201", cidr_netmask = "24" }
"#;

/// Each virtual IP with the address on which its server listens. The last connection has an IPv4-mapped socket.
const SERVERS: [(&str, &str); 3] = [("10.99.0.200", "0.0.0.0"), ("fd99::200", "::"), ("10.99.0.201", "::")];

/// Makes a daemon log each list that it receives.
const LOG_LEVELS: &str = "info,openraft=off,node_runtime::tickle=debug";

/// One idle connection to each virtual IP. Neither end sends anything, so only a tickle can end it.
struct IdleConnections {
    clients: Vec<TcpStream>,
    _servers: Vec<TcpStream>,
}

impl IdleConnections {
    fn open(client: Node<'_>, owner: Node<'_>) -> Self {
        let connect = |(address, listen): &(&str, &str)| {
            let listener = owner.within(|| TcpListener::bind((*listen, 0))).unwrap();
            let port = listener.local_addr().unwrap().port();
            (client.within(|| TcpStream::connect((*address, port))).unwrap(), listener.accept().unwrap().0)
        };
        let (clients, servers) = SERVERS.iter().map(connect).unzip();
        Self { clients, _servers: servers }
    }

    /// Opens the connections, and waits until `standbys` have received them.
    fn open_and_share(client: Node<'_>, owner: Node<'_>, standbys: &[Node<'_>]) -> Self {
        let offsets: Vec<_> = standbys.iter().map(|standby| standby.daemon().log().len()).collect();
        let connections = Self::open(client, owner);
        for (standby, offset) in standbys.iter().zip(offsets) {
            wait_for_lists(*standby, offset);
        }
        connections
    }

    /// Blocks in `read` on each connection, as a client that waits for a response does.
    #[track_caller]
    fn assert_reset(&self) {
        for mut client in &self.clients {
            let server = client.peer_addr();
            client.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
            let result = client.read(&mut [0]).map_err(|error| error.kind());
            assert_eq!(result, Err(ErrorKind::ConnectionReset), "connection to {server:?}");
        }
    }

    #[track_caller]
    fn assert_waiting(&self) {
        assert!(self.clients.iter().all(|client| client.peer_addr().is_ok()), "a client was reset");
    }
}

/// Waits until the log of `node`, after `offset` bytes, shows a list with one connection for each address.
fn wait_for_lists(node: Node<'_>, offset: usize) {
    eventually(&format!("{} to receive the connections", node.name()), || {
        let log = node.daemon().log();
        SERVERS.iter().all(|(address, _)| log[offset..].contains(&format!("address={address} count=1 ")))
    });
}

/// Forms a cluster of n1 to n3, whose daemons are running, and brings the addresses online on n1.
fn form_with_addresses(cluster: &Cluster) {
    let [n1, n2, n3, _] = cluster.all();
    n1.ok(&format!("init --name {NAME}"));
    n2.join(n1);
    n3.join(n1);
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.apply(FILE).ok();
    if wait_for("db to be online", || online_on(n1, "db")) != "n1" {
        n1.ok("group move db --to n1");
    }
}

fn start_cluster(cluster: &Cluster) -> [Node<'_>; 4] {
    for number in 1..=3 {
        cluster.node(number).start_with_log(LOG_LEVELS);
    }
    form_with_addresses(cluster);
    cluster.all()
}

#[test]
#[ignore = "cargo xtask test"]
fn waiting_clients_are_reset_after_move_and_power_cut() {
    let cluster = hosts!(4);
    let [n1, n2, n3, client] = start_cluster(&cluster);
    let before_power_cut = IdleConnections::open_and_share(client, n1, &[n2, n3]);
    before_power_cut.assert_waiting();
    n1.host().kill().unwrap();
    before_power_cut.assert_reset();

    let name = wait_for("db to fail over", || online_on(n2, "db").filter(|owner| owner != "n1"));
    let (owner, standby) = if name == "n2" { (n2, n3) } else { (n3, n2) };
    let just_opened = IdleConnections::open(client, owner);
    owner.ok(&format!("group move db --to {}", standby.name()));
    just_opened.assert_reset();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn waiting_clients_are_reset_after_daemon_restarts_and_a_return() {
    let cluster = hosts!(4);
    let [n1, n2, n3, client] = start_cluster(&cluster);
    let connections = IdleConnections::open_and_share(client, n1, &[n2, n3]);
    for standby in [n2, n3] {
        standby.kill();
        let offset = standby.daemon().log().len();
        standby.start_with_log(LOG_LEVELS);
        wait_for_lists(standby, offset);
        cluster.wait_until_settled(&[n1, n2, n3]);
    }
    // The tickles of n2 are lost, and the address returns to the node that still has the sockets.
    cluster.lab().cut(Traffic::between(n2.host(), client.host())).unwrap();
    n1.ok("group move db --to n2");
    connections.assert_waiting();
    n1.ok("group move db --to n1");
    connections.assert_reset();

    cluster.lab().heal().unwrap();
    let just_opened = IdleConnections::open(client, n1);
    n1.stop();
    just_opened.assert_reset();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn waiting_clients_are_reset_beside_a_released_daemon() {
    let Some(released) = Released::find_second(test_name!()) else { return };
    let cluster = hosts!(4);
    let [n1, n2, n3, client] = cluster.all();
    for node in [n1, n2, n3] {
        node.start_program(&released.program);
    }
    form_with_addresses(&cluster);
    for node in [n1, n2] {
        node.stop();
        node.start_with_log(LOG_LEVELS);
        cluster.wait_until_settled(&[n1, n2, n3]);
    }
    if wait_for("db to be online", || online_on(n1, "db")) != "n1" {
        n1.ok("group move db --to n1");
    }
    let stability = cluster.stability_snapshot();
    let connections = IdleConnections::open_and_share(client, n1, &[n2]);
    n1.ok("group move db --to n3");
    wait_until_group_on(n2, "db", "n3");
    connections.assert_waiting();
    n1.ok("group move db --to n2");
    connections.assert_reset();
    stability.assert_undisturbed();
    for node in [n1, n2] {
        assert!(!node.daemon().log().contains("does not exist in this version"), "n3 was sent a list");
    }
}

//! The probes of a PostgreSQL primary and of its current replicas.

use super::{
    CONNECT_TIMEOUT, assert_refused, connect_from_balancer, find_process, form_behind_balancer,
    probe_addresses, servers_up, split_example, wait_for_servers,
};
use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use serde_json::Value;

const PRIMARY_PROBE_PORT: u16 = 9201;
const REPLICA_PROBE_PORT: u16 = 9202;

/// The ports of HAProxy.
const WRITE_PORT: u16 = 5432;
const READ_PORT: u16 = 5433;

fn query(cluster: &Cluster, port: u16, sql: &str) -> Option<String> {
    let server = format!("host=127.0.0.1 port={port} user=postgres sslmode=disable connect_timeout=5");
    let psql = cluster.node(5).host().command("timeout").args(["30", "psql", &server, "-XAtqc", sql]);
    let output = psql.output().unwrap();
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The primary and the replica that is in sync, according to `observer`, unless either is `excluded`.
fn find_roles<'c>(cluster: &'c Cluster, observer: Node<'_>, excluded: &str) -> Option<[Node<'c>; 2]> {
    let group = observer.try_group("db")?;
    let status = serde_json::to_value(group).unwrap();
    let find = |state: &str| {
        let is_wanted = |instance: &&Value| {
            instance["state"] == state && instance["in_sync"] == true && instance["node"] != excluded
        };
        let instance = status["replication"].as_array()?.iter().find(is_wanted)?;
        cluster.nodes().find(|node| instance["node"] == node.name())
    };
    Some([find("primary")?, find("streaming")?])
}

/// Waits until HAProxy uses exactly the primary and the replica that is in sync, and checks a write and a read.
#[track_caller]
fn wait_for_roles<'c>(cluster: &'c Cluster, observer: Node<'_>, excluded: &str) -> [Node<'c>; 2] {
    let roles = wait_for("HAProxy to use the primary and the current replica", || {
        let [primary, replica] = find_roles(cluster, observer, excluded)?;
        let is_followed = servers_up(cluster, "db-primary")? == [primary.name()]
            && servers_up(cluster, "db-replicas")? == [replica.name()];
        is_followed.then_some([primary, replica])
    });
    let insert = "CREATE TABLE IF NOT EXISTS paid (id serial); INSERT INTO paid DEFAULT VALUES RETURNING id";
    let id = wait_for("a write through HAProxy", || query(cluster, WRITE_PORT, insert));
    let select = format!("SELECT pg_is_in_recovery() FROM paid WHERE id = {id}");
    eventually("a replica to return the row", || query(cluster, READ_PORT, &select).as_deref() == Some("t"));
    roles
}

fn third_node<'c>(cluster: &'c Cluster, roles: [Node<'_>; 2]) -> Node<'c> {
    cluster.nodes().find(|node| roles.iter().all(|other| other.name() != node.name())).unwrap()
}

#[test]
#[ignore = "cargo xtask test --full"]
fn haproxy_follows_the_primary_and_the_current_replica() {
    let cluster = hosts!(5);
    form_behind_balancer(&cluster, |node| node.start());
    let n1 = cluster.node(1);
    n1.apply(&split_example().1).ok();
    let [primary, replica] = wait_for_roles(&cluster, n1, "");
    let spare = third_node(&cluster, [primary, replica]);
    for (node, port) in
        [(replica, PRIMARY_PROBE_PORT), (primary, REPLICA_PROBE_PORT), (spare, REPLICA_PROBE_PORT)]
    {
        assert_refused(&cluster, node, port);
    }

    // Replication is cut, but the replica's daemon and server keep running.
    replica.sh("nft 'add table inet cut; add chain inet cut in { type filter hook input priority 0; }
                     add rule inet cut in tcp sport 5432 drop'");
    eventually("a write without the replica", || {
        query(&cluster, WRITE_PORT, "INSERT INTO paid DEFAULT VALUES").is_some()
    });
    let [_, current] = wait_for_roles(&cluster, primary, replica.name());
    assert_eq!(current.name(), spare.name());
    assert_refused(&cluster, replica, REPLICA_PROBE_PORT);
    replica.sh("nft delete table inet cut");

    // A frozen monitor cannot know whether the replica is current. Its successor opens the port again.
    let responder = find_process(current, "responder 9202 --while-confirmed");
    let monitor = find_process(current, "steadfast monitor");
    current.sh(&format!("kill -STOP {monitor}"));
    eventually("the responder to exit", || {
        !current.try_sh(&format!("ps -o args= -p {responder}")).stdout.contains("9202")
    });
    eventually("the port to open again", || {
        let [address, _] = probe_addresses(current, REPLICA_PROBE_PORT);
        connect_from_balancer(&cluster, address, CONNECT_TIMEOUT).is_ok()
    });
    assert_ne!(find_process(current, "steadfast monitor"), monitor);
    eventually("the node to be ready again", || !primary.run("status").stdout.contains("is not ready"));
    let [_, current] = wait_for_roles(&cluster, primary, "");

    primary.ok(&format!("group move db --to {}", current.name()));
    wait_for_servers(&cluster, "db-primary", &[current.name()]);
    assert_refused(&cluster, primary, PRIMARY_PROBE_PORT);
    assert_refused(&cluster, current, REPLICA_PROBE_PORT);
    let [primary, replica] = wait_for_roles(&cluster, current, "");

    primary.host().freeze().unwrap();
    let [promoted, _] = wait_for_roles(&cluster, replica, primary.name());
    for address in probe_addresses(primary, PRIMARY_PROBE_PORT) {
        assert!(connect_from_balancer(&cluster, address, CONNECT_TIMEOUT).is_err(), "{address}");
    }
    primary.host().thaw().unwrap();
    cluster.wait_until_settled(&[1, 2, 3].map(|number| cluster.node(number)));

    let [_, replica] = wait_for_roles(&cluster, promoted, "");
    promoted.power_off();
    wait_for_roles(&cluster, replica, promoted.name());
}

//! Services whose agents discover each other through cluster attributes. Redis stores the primary's name in a cluster
//! attribute: the replicas follow it, and the loss of its node loses nothing that a replica has confirmed. RabbitMQ
//! reads the attributes of the other nodes; if there are none, it deletes its data and starts alone.

// needs-packages-full: redis-server, resource-agents

use crate::e2e::cluster::{Node, eventually, wait_for};
use std::collections::BTreeSet;

/// The database directory on each host.
const HOME: &str = "/tmp/redis";

const REDIS: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "db"
[group.clones]
primaries = 1
[[group.resource]]
name = "data"
type = "ocf:heartbeat:redis"
exclusive = "none"
looks_alive = "1s"
[group.resource.parameters]
config = "/tmp/redis/redis.conf"
rundir = "/tmp/redis"
pidfile_name = "redis.pid"
socket_name = "redis.sock"
"#;

const CONFIG: &str = "bind * -::*
protected-mode no
dir /tmp/redis
logfile /tmp/redis/log
appendonly yes
repl-diskless-sync-delay 0
";

/// Prepares a host with an empty database.
fn prepare(node: Node<'_>) {
    node.write_file(&format!("{HOME}/redis.conf"), CONFIG);
    node.sh(&format!("chown -R redis {HOME}"));
}

/// Runs a Redis command on a host. Returns `None` if it fails.
fn query(node: Node<'_>, request: &str) -> Option<String> {
    let socket = format!("{HOME}/redis.sock");
    let command = node.host().command("redis-cli").args(["-s", &socket]).args(request.split(' '));
    let output = command.output().unwrap();
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The only host that is a Redis master with `followed_by` replicas.
fn primary<'c>(nodes: &[Node<'c>], followed_by: usize) -> Option<Node<'c>> {
    let follows = format!("connected_slaves:{followed_by}");
    let is_primary = |node: &&Node<'_>| {
        let info = query(**node, "info replication").unwrap_or_default();
        let info: Vec<&str> = info.lines().map(str::trim).collect();
        info.contains(&"role:master") && info.contains(&follows.as_str())
    };
    let mut found = nodes.iter().filter(is_primary);
    found.next().copied().filter(|_| found.next().is_none())
}

#[test]
#[ignore = "cargo xtask test --full"]
fn redis_replicates_and_promotes_a_replica_that_has_every_confirmed_key() {
    let cluster = hosts!(3);
    if !std::path::Path::new("/usr/bin/redis-server").exists() {
        return lab::skip(test_name!(), "Redis is not installed");
    }
    let nodes = cluster.all::<3>();
    nodes.into_iter().for_each(prepare);
    cluster.form(1..=3);
    nodes[0].apply(REDIS).ok();
    let first = wait_for("a primary has two replicas", || primary(&nodes, 2));
    let write = |node, key: usize| {
        assert_eq!(query(node, &format!("set {key} {key}")).as_deref(), Some("OK"));
        assert_eq!(query(node, "wait 1 0").as_deref().map(|count| count != "0"), Some(true));
    };
    (0..20).for_each(|key| write(first, key));
    let has =
        |node, keys| (0..keys).all(|key: usize| query(node, &format!("get {key}")) == Some(key.to_string()));
    eventually("all instances have the keys", || nodes.iter().all(|node| has(*node, 20)));
    nodes[0].until("all instances are in sync", |status| {
        let instances = status.groups.iter().flat_map(|group| group.replication.iter().flatten());
        instances.filter(|instance| instance.in_sync == Some(true)).count() == 3
    });

    first.host().kill().unwrap();
    let rest: Vec<Node<'_>> = nodes.into_iter().filter(|node| node.name() != first.name()).collect();
    let second = wait_for("a replica is promoted and the other replicates from it", || primary(&rest, 1));
    assert!(has(second, 20), "the new primary must have the acknowledged keys");
    write(second, 20);
    let names: BTreeSet<&str> = rest.iter().map(|node| node.name()).collect();
    assert!(names.contains(second.name()) && rest.iter().all(|node| has(*node, 21)));
}

/// A stand-in for the server and `rabbitmqctl` that logs the agent's commands.
const RABBITMQCTL: &str = r#"#!/bin/sh
case "$*" in
  join_cluster*|stop) echo "$*" >>/run/asked ;;
esac
[ "$1" = stop ] && rm -f /run/rabbit
case "$*" in *"wait "*) until [ -e /run/rabbit ]; do sleep 0.05; done ;; esac
[ -e /run/rabbit ] || exit 1
case "$*" in
  status*) echo "Status of node rabbit@$(hostname) ..." ;;
  *cluster_status_from_mnesia*) echo "{ok,x}" ;;
  *running_db_nodes*) echo 3 ;;
  *which_applications*) echo "[{rabbit,x}]" ;;
  *is_clustered*) echo false ;;
esac
"#;

const RABBITMQ: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "queue"
[group.clones]
one_by_one = true
[[group.resource]]
name = "rabbit"
type = "ocf:heartbeat:rabbitmq-cluster"
exclusive = "none"
looks_alive = "1s"
"#;

fn install_rabbitmq_stand_in(node: Node<'_>) {
    // The installed commands are links to one program, so remove them instead of overwriting them.
    node.sh("rm -f /usr/sbin/rabbitmqctl /usr/sbin/rabbitmq-server");
    node.write_file("/usr/sbin/rabbitmqctl", RABBITMQCTL);
    node.write_file("/usr/sbin/rabbitmq-server", "#!/bin/sh\ntouch /run/rabbit\n");
    node.sh("chmod 755 /usr/sbin/rabbitmqctl /usr/sbin/rabbitmq-server; id rabbitmq || useradd rabbitmq");
}

/// The hosts whose server was instructed to join another.
fn joined(nodes: &[Node<'_>]) -> Vec<String> {
    let has_joined = |node: &&Node<'_>| {
        let log = node.within(|| std::fs::read_to_string("/run/asked").unwrap_or_default());
        log.contains("join_cluster rabbit@n")
    };
    nodes.iter().filter(has_joined).map(|node| node.name().to_owned()).collect()
}

#[test]
#[ignore = "cargo xtask test --full"]
fn rabbitmq_instances_join_the_first_and_rejoin_after_node_loss() {
    let cluster = hosts!(3);
    let nodes = cluster.all::<3>();
    nodes.into_iter().for_each(install_rabbitmq_stand_in);
    cluster.form(1..=3);
    nodes[0].apply(RABBITMQ).ok();
    let runs = |node: Node<'_>| node.within(|| std::path::Path::new("/run/rabbit").exists());
    eventually("all instances run and all but one have joined", || {
        nodes.iter().all(|node| runs(*node)) && joined(&nodes).len() == 2
    });
    let first = nodes.into_iter().find(|node| !joined(&nodes).contains(&node.name().to_owned())).unwrap();
    first.host().kill().unwrap();
    first.host().start().unwrap();
    install_rabbitmq_stand_in(first);
    first.start();
    eventually("the restarted instance joins the others", || joined(&nodes).len() == 3);
}

//! `examples/redis` on hosts that run the packaged systemd unit and logind, so that `su` opens a login session.
//!
//! Redis runs on `n1` and `n2`; `n3` votes and is the client. With `STEADFAST_OCF_ROOT`, the hosts use that release of
//! resource-agents.

// needs-packages-full: dbus, libpam-systemd, redis-server, resource-agents, systemd

use crate::e2e::cluster::{Cluster, Node, eventually, init_and_join, wait_for};
use api::{GroupStatus, ReplicaRole, ReplicaState};
use lab::Init;
use std::path::Path;

const SOURCE_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");
const AGENT: &str = "/usr/lib/ocf/resource.d/heartbeat/redis";
const VIRTUAL_IP: &str = "10.99.0.100";
const SERVER_PID: &str = "$(cat /run/redis/redis-server.pid)";

/// Forms the cluster and runs `install.sh`. Returns `None` if the test is skipped.
fn prepare_cluster(test: &str) -> Option<Cluster> {
    let required = [AGENT, "/usr/bin/redis-server", "/usr/bin/dbus-daemon", "/lib/systemd/systemd-logind"];
    if let Some(missing) = required.iter().find(|path| !Path::new(path).exists()) {
        lab::skip(test, &format!("{missing} is not installed"));
        return None;
    }
    let cluster = Cluster::prepare_or_skip(test, 3)?;
    let nodes = cluster.all::<3>();
    nodes.into_iter().for_each(install_node);
    init_and_join(&nodes);
    cluster.wait_until_settled(&nodes);
    Some(cluster)
}

fn install_node(node: Node<'_>) {
    node.install_unit();
    let units = Init::UNITS;
    if let Ok(root) = std::env::var("STEADFAST_OCF_ROOT") {
        node.sh(&format!("cp -a {root}/. /usr/lib/ocf"));
    }
    let script = format!(
        "cp /lib/systemd/system/redis-server.service {units}
         systemctl daemon-reload; rm -rf /var/lib/redis/*; cd {SOURCE_DIR}/examples/redis; sh install.sh"
    );
    node.sh(&script);
    start_services(node);
}

fn start_services(node: Node<'_>) {
    let logind = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/redis/start-logind.sh");
    node.sh(&format!("sh -e {logind}; systemctl start steadfast"));
}

fn example_configuration() -> String {
    let text = std::fs::read_to_string(format!("{SOURCE_DIR}/examples/redis/cluster.toml")).unwrap();
    text.replace("10.0.0.", "10.99.0.")
        .replace("name = \"db\"\n", "name = \"db\"\npossible_owners = [\"n1\", \"n2\"]\n")
}

/// Applies the example, with a short stop timeout, and waits until the replica is in sync.
fn apply_example(cluster: &Cluster) -> [Node<'_>; 3] {
    let text = example_configuration().replace("looks_alive", "offline_within = \"5s\"\nlooks_alive");
    cluster.node(1).apply(&text).ok();
    wait_for_replica(cluster)
}

fn database_status(node: Node<'_>) -> Option<GroupStatus> {
    node.try_group("db")
}

/// The role, the state and the membership in the in-sync set of the instance on `node`.
fn instance_status(cluster: &Cluster, node: Node<'_>) -> Option<(ReplicaRole, ReplicaState, bool)> {
    let all = database_status(cluster.node(3))?.replication?;
    let own = all.into_iter().find(|instance| instance.node == node.name())?;
    Some((own.role, own.state, own.in_sync == Some(true)))
}

/// Waits until a replica is in sync. Returns the primary, the replica and the client.
fn wait_for_replica(cluster: &Cluster) -> [Node<'_>; 3] {
    let [n1, n2, n3] = cluster.all();
    wait_for("a primary and a replica that is in sync", || {
        database_status(n3).filter(|group| group.state.as_str() == "online")?;
        [[n1, n2, n3], [n2, n1, n3]].into_iter().find(|[primary, replica, _]| {
            instance_status(cluster, *primary) == Some((ReplicaRole::Primary, ReplicaState::Primary, true))
                && instance_status(cluster, *replica)
                    == Some((ReplicaRole::Replica, ReplicaState::Streaming, true))
        })
    })
}

/// Waits until `command` prints `expected` on the server at `address`.
#[track_caller]
fn wait_for_response(client: Node<'_>, address: &str, command: &str, expected: &str) {
    let script = format!("REDISCLI_AUTH=change-me timeout 2 redis-cli -e -h {address} {command}");
    eventually(&format!("`{command}` on {address} returns {expected}"), || {
        client.try_sh(&script).stdout.trim() == expected
    });
}

fn wait_until_protected(client: Node<'_>) {
    eventually("the database survives the loss of any node", || {
        let protection = database_status(client).and_then(|group| group.protection);
        protection.is_some_and(|protection| protection.state.as_str() == "protected")
    });
}

fn server_cgroup(node: Node<'_>) -> String {
    node.sh(&format!("grep ^0:: /proc/{SERVER_PID}/cgroup")).trim().to_owned()
}

/// Freezes the server, so that the agent cannot stop it, and drains its node until the process is gone.
fn force_stop(node: Node<'_>) {
    let pid = node.sh(&format!("kill -STOP {SERVER_PID}; echo {SERVER_PID}")).trim().to_owned();
    node.ok(&format!("node drain {}", node.name()));
    eventually("the forced stop has killed the server", || {
        !node.within(|| Path::new(&format!("/proc/{pid}")).exists())
    });
    node.ok(&format!("node resume {}", node.name()));
}

/// Applies the example with timeouts that no test outlasts, and writes a key. Returns the nodes like `wait_for_replica`.
fn apply_with_long_timeouts(cluster: &Cluster) -> [Node<'_>; 3] {
    let timeouts = "online_within = \"1h\"\noffline_within = \"1h\"\ncheck_within = \"1h\"\nlooks_alive";
    cluster.node(1).apply(&example_configuration().replace("looks_alive", timeouts)).ok();
    let [primary, replica, client] = wait_for_replica(cluster);
    wait_for_response(client, VIRTUAL_IP, "set greeting hello", "OK");
    wait_for_response(client, replica.name(), "get greeting", "hello");
    wait_until_protected(client);
    [primary, replica, client]
}

/// Restarts the replica's server while the primary's is frozen. The replica stays in sync, and its `start` waits.
fn restart_replica_of_frozen_primary(primary: Node<'_>, replica: Node<'_>) {
    primary.sh(&format!("kill -STOP {SERVER_PID}"));
    replica.sh(&format!("kill -KILL {SERVER_PID}"));
    let script = format!(
        "pgrep --full '^[^ ]*bash {AGENT} start' && REDISCLI_AUTH=change-me timeout 5 redis-cli info replication"
    );
    eventually("the agent's start waits for the primary", || {
        replica.try_sh(&script).stdout.contains(&format!("master_host:{}", primary.name()))
    });
}

/// Calls the replacements of `su` and `runuser` in the forms that resource-agents uses.
fn assert_user_changes_open_no_session(node: Node<'_>) {
    let run = |call: &str| {
        let path = "PATH=$(find /run/steadfast -path '*/ocf/bin'):$PATH";
        node.try_sh(&format!("export {path} KEPT=yes; {call}"))
    };
    let report = "'grep -c session- /proc/self/cgroup; echo $(id -un) $0 $PWD $KEPT; exit 7'";
    let (plain, login) = ("0\nredis sh / yes\n", "0\nredis -sh /var/lib/redis\n");
    for (call, expected) in [
        ("/bin/su redis -s /bin/sh -c CMD", "1\nredis sh / yes\n"),
        ("su redis -s /bin/sh -c CMD", plain),
        ("runuser -s /bin/sh redis -c CMD", plain),
        ("SHELL=/bin/sh su -m redis -c CMD", plain),
        ("su - -s /bin/sh redis -c CMD", login),
        ("runuser - redis -s /bin/sh -c CMD", login),
        ("echo CMD | su -s /bin/sh - redis", login),
        ("su - root -c CMD", "0\nroot -bash /root\n"),
    ] {
        let output = run(&call.replace("CMD", report)).exited(7);
        assert!(output.stdout.ends_with(expected), "{call}: {}{}", output.stdout, output.stderr);
    }
    assert!(run("su - no-such-user -c true").exited(1).stderr.contains("does not exist"));
    let fallback = run("su --comm 'id -un' -s /bin/sh redis");
    assert!(fallback.stderr.contains("--comm is not supported"), "{}", fallback.stderr);
    assert_eq!(fallback.ok(), "redis\n");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn redis_stays_in_its_cgroup_is_stopped_by_force_and_fails_over_behind_the_gate() {
    let Some(cluster) = prepare_cluster(test_name!()) else { return };
    let [first, second, client] = apply_example(&cluster);
    assert_user_changes_open_no_session(first);
    for node in [first, second] {
        assert!(server_cgroup(node).ends_with("/db+redis"), "{}", server_cgroup(node));
    }
    force_stop(second);
    wait_for_replica(&cluster);

    wait_for_response(client, VIRTUAL_IP, "set greeting hello", "OK");
    wait_until_protected(client);
    client.ok(&format!("group move db --to {}", second.name()));
    eventually("the roles are swapped", || wait_for_replica(&cluster)[0].name() == second.name());
    wait_until_protected(client);
    second.power_off();
    wait_for_response(client, VIRTUAL_IP, "append greeting !", "6");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn redis_in_a_login_session_is_not_trusted_to_the_gate_until_it_is_restarted() {
    let Some(cluster) = prepare_cluster(test_name!()) else { return };
    // With an absolute path, the agent starts the server as it does under version 0.2.0.
    let owners = [cluster.node(1), cluster.node(2)];
    owners.iter().for_each(|node| drop(node.sh(&format!("sed -i 's,$(su ,$(/bin/su ,' {AGENT}"))));
    let [primary, replica, client] = apply_example(&cluster);
    assert!(server_cgroup(primary).contains("/session-"), "{}", server_cgroup(primary));
    eventually("the takeover is refused, and a restart is recommended", || {
        let text = client.run("explain db").stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        text.contains("not confirmed to be behind the gate") && text.contains("resource restart db/redis")
    });

    owners.iter().for_each(|node| drop(node.sh(&format!("sed -i 's,$(/bin/su ,$(su ,' {AGENT}"))));
    force_stop(replica);
    wait_for_replica(&cluster);
    client.ok("resource restart db/redis");
    wait_until_protected(client);
    wait_for_replica(&cluster);
    assert!(owners.iter().all(|node| server_cgroup(*node).ends_with("/db+redis")));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn stale_redis_replica_is_not_promoted_and_the_current_copy_wins_when_it_returns() {
    let Some(cluster) = prepare_cluster(test_name!()) else { return };
    let [primary, replica, client] = apply_example(&cluster);
    // A replica that has missed a promotion follows the wrong host.
    wait_for_response(client, replica.name(), "replicaof no-such-master 6379", "OK");
    wait_for_response(client, VIRTUAL_IP, "set greeting old", "OK");
    wait_for_response(client, replica.name(), "get greeting", "old");
    wait_until_protected(client);

    cluster.lab().isolate(replica.host()).unwrap();
    wait_for_response(client, VIRTUAL_IP, "set greeting new", "OK");
    eventually("the replica has left the in-sync set", || {
        database_status(client).and_then(|group| group.replication).is_some_and(|all| {
            all.iter().filter(|own| own.in_sync == Some(true)).map(|own| &own.node).eq([primary.name()])
        })
    });
    primary.power_off();
    cluster.lab().heal().unwrap();
    let consent = format!("group promote db --on {} --accept-data-loss", replica.name());
    eventually("the stale replica runs, and the group waits", || {
        let text = client.run("status").stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        instance_status(&cluster, replica) == Some((ReplicaRole::Replica, ReplicaState::Disconnected, false))
            && text.contains(&consent)
    });

    primary.host().start().unwrap();
    start_services(primary);
    assert_eq!(wait_for_replica(&cluster)[0].name(), primary.name());
    for address in [VIRTUAL_IP, replica.name()] {
        wait_for_response(client, address, "get greeting", "new");
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn starting_redis_replica_takes_over_from_the_lost_primary_that_it_waits_for() {
    let Some(cluster) = prepare_cluster(test_name!()) else { return };
    let [primary, replica, client] = apply_with_long_timeouts(&cluster);
    restart_replica_of_frozen_primary(primary, replica);
    primary.power_off();
    wait_for_response(client, VIRTUAL_IP, "append greeting !", "6");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn redis_replica_that_crashes_during_its_start_is_restarted_before_the_timeout() {
    let Some(cluster) = prepare_cluster(test_name!()) else { return };
    let [primary, replica, client] = apply_with_long_timeouts(&cluster);
    restart_replica_of_frozen_primary(primary, replica);
    replica.sh(&format!("kill -KILL {SERVER_PID}"));
    primary.sh(&format!("kill -CONT {SERVER_PID}"));
    eventually("the crash is reported", || client.run("events").stdout.contains("exited during `start`"));
    wait_for_response(client, VIRTUAL_IP, "set greeting again", "OK");
    wait_for_response(client, replica.name(), "get greeting", "again");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn redis_primary_that_crashes_during_its_demotion_is_replaced_before_the_timeout() {
    let Some(cluster) = prepare_cluster(test_name!()) else { return };
    let [primary, replica, client] = apply_with_long_timeouts(&cluster);
    // The server crashes just before the agent begins to wait for it.
    let crash = format!("[ $__OCF_ACTION != demote ] || kill -KILL {SERVER_PID}");
    primary.sh(&format!("sed -i '/# Wait forever for the slave/i {crash}' {AGENT}"));
    client.run(&format!("group move db --to {} --no-wait", replica.name())).ok();
    eventually("the crash is reported", || client.run("events").stdout.contains("exited during `demote`"));
    wait_for_response(client, VIRTUAL_IP, "append greeting !", "6");
}

//! Renames, moves between groups and rollbacks keep everything that protects a resource.

// needs-packages: bindfs, redis-server

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::reconfiguration::{systemctl, wait_until_gated, with_systemd};
use events::{ResourceFailed, StorageShared};
use lab::Init;

const HEAD: &str = "[cluster]\nname = \"shop\"\n";

const IP: &str = "[[group.resource]]\nname = \"ip\"\ntype = \"ip-address\"\naddress = \"10.99.0.200/24\"\n";

const REDIS: &str = r#"[[group.resource]]
name = "redis"
type = "process"
command = ["/usr/bin/redis-server", "--dir", "/srv/redis", "--appendonly", "yes", "--appendfsync", "always"]
"#;

fn group(name: &str, settings: &str, resources: &[&str]) -> String {
    format!("[[group]]\nname = \"{name}\"\n{settings}\n{}", resources.concat())
}

fn wait_for_reason(observer: Node<'_>, name: &str, text: &str) {
    observer.until(&format!("the status of {name} to contain {text:?}"), |status| {
        status.groups.iter().any(|group| group.name == name && group.reason.contains(text))
    });
}

fn wait_for_stored_value(node: Node<'_>) {
    eventually("Redis to return the stored value", || {
        node.try_sh("redis-cli get order").stdout.trim() == "paid"
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn local_data_stays_on_its_node_through_renames_moves_and_rollbacks() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    cluster.nodes().for_each(|node| drop(node.sh("mkdir -p /srv/redis")));
    let (on_n1, on_n2) = ("preferred_owners = [\"n1\"]", "preferred_owners = [\"n2\"]");
    n3.apply(&[HEAD, &group("cache", on_n1, &[IP])].concat()).ok();
    wait_until_group_on(n3, "cache", "n1");
    n3.apply(&[HEAD, &group("cache", on_n1, &[IP, REDIS])].concat()).ok();
    eventually("Redis to store a value", || n1.try_sh("redis-cli set order paid").stdout.trim() == "OK");

    n1.sh("mkdir -p /srv/from /srv/to && bindfs /srv/from /srv/to >/dev/null 2>&1");
    n1.wait_for_event(StorageShared::ENTRY);
    n3.run("node drain n1");
    wait_for_reason(n3, "cache", "data, which is on n1");
    n3.ok("node resume n1");
    wait_for_stored_value(n1);
    wait_until_group_on(n3, "cache", "n1");

    let excluded = [HEAD, &group("cache", "possible_owners = [\"n2\"]", &[IP, REDIS])].concat();
    n3.write_file("/tmp/excluded.toml", excluded);
    let announced = n3.run("apply --dry-run -f /tmp/excluded.toml").stdout;
    assert!(announced.contains("! group cache is stopped: the group is restricted to n2"), "{announced}");

    let server = || n1.sh("redis-cli info server | grep run_id");
    let (before, renamed) = (server(), REDIS.replace("\"redis\"", "\"store\""));
    let applied = n3.apply(&[HEAD, &group("sessions", on_n2, &[IP, &renamed])].concat()).ok();
    for line in ["~ group sessions renamed from cache", "~ resource sessions/store renamed from redis"] {
        assert!(applied.contains(line) && !applied.contains('!'), "{applied}");
    }
    wait_until_group_on(n2, "sessions", "n1");
    // The status of a group comes from the leader, but `logs` resolves names in the local database.
    cluster.wait_until_settled(&[n1, n2, n3]);
    assert!(n2.ok("logs sessions/store").contains("Ready to accept connections"));
    assert!(n2.ok("history sessions").contains("sessions"));
    assert_eq!(server(), before, "the rename has restarted the server");
    n2.ok("resource fail sessions/store");
    eventually("the server to restart", || n1.try_sh("redis-cli info server | grep run_id").stdout != before);
    wait_until_group_on(n2, "sessions", "n1");

    let with_store = |resources: &[&str]| {
        [HEAD, &group("sessions", on_n2, &[IP]), &group("store", on_n2, resources)].concat()
    };
    assert!(
        n3.apply(&with_store(&[REDIS])).ok().contains("sessions/store is restarted: it moves to group store")
    );
    wait_until_group_on(n3, "store", "n1");
    n3.apply(&[HEAD, &group("sessions", on_n2, &[IP])].concat()).ok();
    eventually("the server to stop", || n1.try_sh("redis-cli ping").stdout.trim() != "PONG");
    n3.ok("config rollback");
    wait_until_group_on(n3, "store", "n1");
    wait_for_stored_value(n1);
    assert_eq!(n2.sh("ls /srv/redis") + &n3.sh("ls /srv/redis"), "", "Redis has run on another node");
}

/// Uses the volume from the beginning of its start until the end of its stop. Each action waits while its hold file
/// exists, and fails if its fail file does.
const VOLUME_AGENT: &str = r#"#!/bin/sh
used=/run/volume-$OCF_RESKEY_id
case $1 in
start) touch $used ;;
stop) ;;
monitor) [ -e $used ] && exit 0; exit 7 ;;
meta-data) echo '<resource-agent name="Volume"><parameters><parameter name="id"><content type="string"/></parameter>
</parameters><actions><action name="start"/><action name="stop"/><action name="monitor"/></actions></resource-agent>' ;;
esac
while [ -e /run/hold-$1 ]; do touch /run/holding-$1; sleep 0.05; done
[ -e /run/fail-$1 ] && exit 1
[ $1 != stop ] || rm -f $used
"#;

fn install_volume_agent(node: Node<'_>) {
    node.write_file("/usr/lib/ocf/resource.d/e2e/Volume", VOLUME_AGENT);
    node.sh("chmod +x /usr/lib/ocf/resource.d/e2e/Volume");
}

fn volume_group(name: &str, node: &str, volume: &str) -> String {
    let resource = format!(
        "[[group.resource]]\nname = \"volume\"\ntype = \"ocf:e2e:Volume\"\nparameters = {{ id = \"{volume}\" }}\n"
    );
    group(name, &format!("possible_owners = [\"{node}\"]"), &[&resource])
}

fn has_file(node: Node<'_>, path: &str) -> bool {
    node.sh(&format!("ls {path} 2>/dev/null || true")).trim() == path
}

/// Releases the held action on `from`, and waits until `group` uses volume X on `to`. It must never be used on both.
fn assert_handover(from: Node<'_>, action: &str, to: Node<'_>, group: &str) {
    wait_for_reason(to, group, "is still held by group");
    assert!(has_file(from, "/run/volume-X") && !has_file(to, "/run/volume-X"));
    from.sh(&format!("rm /run/hold-{action}"));
    eventually("the volume to be handed over", || {
        let is_taken = has_file(to, "/run/volume-X");
        assert!(!is_taken || !has_file(from, "/run/volume-X"), "the volume is used on two nodes");
        is_taken && online_on(to, group).is_some()
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn volume_is_not_given_to_another_group_during_a_slow_start_or_a_stop_without_daemon() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    cluster.nodes().for_each(install_volume_agent);
    let head = format!("{HEAD}profile = \"patient\"\n");
    n2.sh("touch /run/hold-start");
    n1.apply(&[head.as_str(), &volume_group("a", "n2", "X")].concat()).ok();
    eventually("the start to begin", || has_file(n2, "/run/holding-start"));
    n1.apply(&[head.as_str(), &volume_group("a", "n2", "Y"), &volume_group("b", "n3", "X")].concat()).ok();
    assert_handover(n2, "start", n3, "b");

    n3.sh("touch /run/hold-stop");
    n1.apply(&[head.as_str(), &volume_group("a", "n2", "X")].concat()).ok();
    eventually("the stop to begin", || has_file(n3, "/run/holding-stop"));
    n3.kill();
    n3.sh("rm /run/holding-stop");
    n3.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    assert_handover(n3, "stop", n2, "a");
}

#[test]
#[ignore = "cargo xtask test"]
fn deferred_restart_and_failed_stop_of_a_removed_group_are_shown() {
    let cluster = formed!(3);
    let [n1, n2, _] = cluster.all();
    cluster.nodes().for_each(install_volume_agent);
    n1.apply(&[HEAD, &volume_group("a", "n2", "X")].concat()).ok();
    wait_until_group_on(n1, "a", "n2");

    n1.ok("maintenance on a");
    let applied = n1.apply(&[HEAD, &volume_group("a", "n2", "Y")].concat()).ok();
    assert!(applied.contains("(deferred until maintenance mode ends)"), "{applied}");
    eventually("the pending restart to be shown", || n1.ok("group show a").contains("a restart is pending"));

    n2.sh("touch /run/fail-stop");
    n1.apply(HEAD).ok();
    let has_alarm = |status: &api::Status| {
        status.alarms.iter().any(|alarm| alarm.node == "n2" && alarm.text.contains("a/volume was removed"))
    };
    n1.until("an alarm about the removed resource", has_alarm);
    n1.run("node drain n2").refused(&["n2 is not drained completely", "may still be running"]);
    n2.sh("rm /run/volume-X");
    n1.until("the alarm to clear", |status| !has_alarm(status));
}

#[test]
#[ignore = "cargo xtask test"]
fn systemd_unit_stays_protected_when_it_is_renamed_or_moved() {
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let [n1, n2, n3, _] = cluster.all();
    for node in [n1, n2, n3] {
        node.write_file(
            &format!("{}/app.service", Init::UNITS),
            "[Service]\nExecStart=/bin/sleep infinity\n",
        );
    }
    cluster.form(1..=3);
    let unit = |name: &str| format!("[[group.resource]]\nname = \"{name}\"\ntype = \"systemd:app\"\n");
    let on_n3 = "preferred_owners = [\"n3\"]";
    n1.apply(&[HEAD, &group("shop", on_n3, &[IP, &unit("app")])].concat()).ok();
    wait_until_group_on(n1, "shop", "n3");
    let service = || systemctl(n3, "show -p MainPID -p DropInPaths -p ControlGroup app");
    let before = service();

    n1.apply(&[HEAD, &group("web", on_n3, &[IP, &unit("server")])].concat()).ok();
    wait_until_group_on(n1, "web", "n3");
    wait_until_gated(n1);
    assert_eq!(service(), before);

    let split =
        [HEAD, &group("front", "renamed_from = \"web\"", &[IP]), &group("web", on_n3, &[&unit("server")])];
    n1.apply(&split.concat()).ok();
    eventually("the unit to run in its new group", || {
        let now = service();
        now.contains("steadfast-web:server.slice") && now.contains("90-steadfast.conf")
    });
    wait_until_group_on(n1, "web", "n3");
    wait_until_gated(n1);
    for standby in [n1, n2] {
        standby.try_sh("systemctl start app");
        assert_eq!(
            systemctl(standby, "show --value -p MainPID app"),
            "0\n",
            "a standby has lost its drop-in"
        );
    }
    assert_eq!(n3.events_with_id(ResourceFailed::ENTRY.id), []);
    n3.host().kill().unwrap();
    eventually("the unit to be taken over", || online_on(n1, "web").is_some_and(|owner| owner != "n3"));
}

//! `replicated-volume` with the real DRBD, on two hosts with their own kernel and a witness. They have no watchdog.

// needs-packages-full: acl, drbd-utils, e2fsprogs, user-mode-linux

mod faults;
mod neighbours;
mod recipes;
mod setup;

use crate::e2e::cluster::{Cluster, Node, wait_for_within};
use api::{GroupState, GroupStatus, Status};
use std::time::Duration;

/// A virtual IP, and a service that appends synced records. It acknowledges each in a file that no gate covers.
const CONFIGURATION: &str = r#"[cluster]
name = "shop"

[[group]]
name = "app"

[[group.resource]]
name = "ip"
type = "ip-address"
address = "10.99.0.100/24"

[[group.resource]]
name = "writer"
type = "process"
depends_on = ["ip"]
command = ["/bin/sh", "-c", "cd /srv/data; while sleep 1; do read -r n </proc/sys/kernel/random/uuid; echo $n >>records && sync records && echo $n >>/run/acknowledged; done"]

[[group.resource]]
name = "data"
type = "replicated-volume"
mount_point = "/srv/data"
size = "32MiB"
"#;
const VOLUME_DIR: &str = "/var/lib/steadfast-volumes/srv-data";
/// The minor number, for a shell.
const MINOR: &str = "$(cat /run/steadfast-volumes/srv-data/minor)";
const STATE_TIMEOUT: Duration = Duration::from_secs(120);

/// Forms a cluster of all hosts but the last, which is its witness.
fn form_pair(cluster: &Cluster) -> [Node<'_>; 2] {
    let [n1, n2, witness] = cluster.all();
    [n1, n2].into_iter().for_each(prepare_host);
    cluster.form_services(&[n1, n2], Some(witness));
    [n1, n2].map(|node| (node.sh("sync"), node).1)
}

fn prepare_host(node: Node<'_>) {
    node.configure(&(node.default_config() + "watchdog = \"off\"\n"));
    lab::hide_shared_storage(node.host()).unwrap();
}

/// Creates the volume from files on n1, and waits until it is protected.
fn start_pair(cluster: &Cluster) -> [Node<'_>; 2] {
    let [n1, n2] = form_pair(cluster);
    n1.sh("mkdir /srv/data; touch /srv/data/records");
    n1.apply(CONFIGURATION).ok();
    wait_until_green(n1);
    [n1, n2]
}

#[track_caller]
fn wait_for_status(node: Node<'_>, what: &str, mut holds: impl FnMut(&Status) -> bool) -> Status {
    wait_for_within(STATE_TIMEOUT, what, || {
        // The command line, or frequent requests, would take most of the host's only CPU.
        std::thread::sleep(Duration::from_millis(500));
        node.try_get("/v1/status").map(|json| serde_json::from_str(&json).unwrap()).filter(&mut holds)
    })
}

/// The groups that the tests configure come before the derived ones.
fn service(status: &Status) -> Option<&GroupStatus> {
    status.groups.first()
}

fn members(status: &Status) -> Vec<&str> {
    let derived = status.groups.iter().filter(|group| group.name.contains(".volume"));
    let replicas = derived.flat_map(|group| group.replication.iter().flatten());
    replicas.filter(|it| it.in_sync == Some(true)).map(|it| it.node.as_str()).collect()
}

/// A unit of type `simple` is online before it listens.
fn is_serving(status: &Status, node: Node<'_>) -> bool {
    service(status).is_some_and(|group| {
        group.state == GroupState::Online && !group.is_starting() && group.owners == [node.name()]
    })
}

#[track_caller]
fn wait_until_serving(node: Node<'_>) {
    wait_for_status(node, &format!("the service is online on {}", node.name()), |status| {
        is_serving(status, node)
    });
}

#[track_caller]
fn wait_until_green(primary: Node<'_>) {
    wait_for_status(primary, &format!("the service is protected on {}", primary.name()), |status| {
        let is_protected =
            |it: &GroupStatus| it.protection.as_ref().is_some_and(|it| it.state.as_str() == "protected");
        is_serving(status, primary)
            && members(status).len() == 2
            && status.alarms.is_empty()
            && status.groups.iter().all(is_protected)
    });
}

#[track_caller]
fn wait_for_alarm(node: Node<'_>, text: &str) {
    wait_for_status(node, &format!("an alarm with {text:?}"), |status| {
        status.alarms.iter().any(|it| it.text.contains(text))
    });
}

/// The records that the node has acknowledged since its boot, once it has acknowledged another one.
fn read_acknowledged(owner: Node<'_>) -> String {
    let read = || owner.sh("touch /run/acknowledged; cat /run/acknowledged");
    let before = read();
    wait_for_status(owner, "the service writes", |_| read() != before);
    read()
}

#[track_caller]
fn assert_records(owner: Node<'_>, acknowledged: &str) {
    let found = owner.sh("mountpoint -q /srv/data; cat /srv/data/records");
    assert_ne!(acknowledged, "");
    assert_eq!(acknowledged.lines().find(|record| !found.contains(record)), None, "a record is lost");
}

fn move_service(to: Node<'_>) {
    to.ok(&format!("group move app --to {}", to.name()));
    wait_until_green(to);
}

fn wait_until_grown(owner: Node<'_>, mebibytes: u32) {
    wait_for_status(owner, "the file system has grown", |_| {
        owner.sh("df -m --output=size /srv/data | tail -1").trim().parse::<u32>().unwrap() > mebibytes * 3 / 4
    });
}

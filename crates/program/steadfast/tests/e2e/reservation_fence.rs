//! A reservation of an iSCSI disk is a fence: the nodes have neither a watchdog nor a fence device.

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::failover::{online_on, wait_until_group_on};
use events::{FormerDiskOwnerStopped, TakeoverByPreemption, TakeoverNotSafe};
use lab::San;

const MOUNT_POINT: &str = "/srv/data";

/// Hosts with their own kernel are slow, and the test does not depend on timers.
const CLUSTER: &str = "[cluster]\nname = \"shop\"\nprofile = \"patient\"\n";

/// A gated resource that the disk waits for, and whose start outlasts the test's next step.
const SLOW_RESOURCE: &str = r#"depends_on = ["slow"]
[[group.resource]]
name = "slow"
type = "ocf:heartbeat:Delay"
parameters = { startdelay = "600", stopdelay = "0", mondelay = "0" }"#;

/// `disk_options` ends the table of the disk.
fn configuration(disk_options: &str) -> String {
    format!(
        r#"
{CLUSTER}
[[group]]
name = "data"
preferred_owners = ["n1"]
failovers = "100 in 15m"
[[group.resource]]
name = "disk"
type = "physical-disk"
device = "{}"
mount_point = "{MOUNT_POINT}"
{disk_options}
[[group.resource]]
name = "app"
type = "process"
command = ["/bin/sh", "-c", "while sleep 2; do hostname >> {MOUNT_POINT}/log; done"]
depends_on = ["disk"]
"#,
        San::device(0)
    )
}

/// Forms a cluster of n1, n2 and the witness n4. n3 is the storage host.
fn form(cluster: &Cluster) -> San {
    let [n1, n2, n3, witness] = cluster.all();
    let san = San::serve(n3.host(), 1).unwrap();
    for node in [n1, n2] {
        lab::hide_shared_storage(node.host()).unwrap();
        san.attach(node.host()).unwrap();
    }
    n1.sh(&format!("mkfs.ext4 -q {}", San::device(0)));
    [n1, n2].into_iter().for_each(Node::start_service);
    n1.ok("init --name shop");
    n1.apply(CLUSTER).ok();
    n2.join(n1);
    witness.start_witness();
    witness.join_with(n1, &n1.token("--witness")).ok();
    n2.until("every member votes", |status| status.quorum.present == 3);
    san
}

/// Like [`eventually`], for conditions that run commands, which are expensive on these hosts.
#[track_caller]
fn poll(what: &str, mut holds: impl FnMut() -> bool) {
    eventually(what, || {
        std::thread::sleep(std::time::Duration::from_secs(1));
        holds()
    });
}

fn wait_until_fenced(observer: Node<'_>, owner: &str) {
    wait_until_group_on(observer, "data", owner);
    poll("the reservation is a fence", || {
        let explained = observer.ok("explain data");
        explained.contains("preempts the disk reservation") && explained.contains("can take over after")
    });
}

fn is_reserved(node: Node<'_>) -> bool {
    node.sh(&format!("sg_persist -n -i -r {}", San::device(0))).contains("Key=")
}

fn is_mounted(node: Node<'_>) -> bool {
    node.sh("cat /proc/mounts").contains(MOUNT_POINT)
}

/// The owner freezes after the assignment, before it has committed that its registrations are finished.
fn freeze_before_commit(n1: Node<'_>, n2: Node<'_>) {
    n1.apply(&configuration(SLOW_RESOURCE)).ok();
    poll("n1 starts the group", || n1.try_sh("ps -eo args | grep -x 'sleep 600'").stdout.contains("sleep"));
    n1.host().freeze().unwrap();
    n2.until("the takeover is refused", |status| {
        status.alarms.iter().any(|alarm| alarm.event == TakeoverNotSafe::ENTRY.id)
    });
    assert!(!is_mounted(n2) && !is_reserved(n2));
    n2.ok("group offline data --no-wait");
    n2.apply(&configuration("")).ok();
    n1.host().thaw().unwrap();
    start_on(n2, "n1");
}

/// The frozen owner has dirty pages, and thaws after its successor has stopped the group again.
fn freeze_with_dirty_pages(n1: Node<'_>, n2: Node<'_>, storage: Node<'_>) {
    n1.sh(&format!("cd {MOUNT_POINT}; echo first > synced; sync; head -c 4000000 /dev/urandom > dirty"));
    n1.host().freeze().unwrap();
    wait_until_fenced(n2, "n2");
    assert!(n2.wait_for_event(TakeoverByPreemption::ENTRY).text.contains("n1 may still write"));
    n2.sh(&format!("cd {MOUNT_POINT}; echo second >> synced; sync"));
    n2.ok("group offline data");
    assert!(is_reserved(n2), "n1 has not stopped");

    n2.apply(&configuration("reservation = \"off\"")).ok();
    n2.ok("group online data --no-wait");
    poll("a start that cannot preempt fails", || {
        let events = n2.events("--node n2");
        events.iter().any(|event| event.text.contains("n1 may still write to the disk"))
    });
    assert!(!is_mounted(n2) && is_reserved(n2));
    n2.ok("group offline data");
    n2.apply(&configuration("")).ok();

    let image_hash = || storage.sh(&format!("sha256sum < {}", San::image(0)));
    let before = image_hash();
    n1.host().thaw().unwrap();
    n2.wait_for_event(FormerDiskOwnerStopped::ENTRY);
    assert!(!is_mounted(n1));
    assert_eq!(image_hash(), before, "n1 has written to the disk");
}

fn start_on(observer: Node<'_>, owner: &str) {
    poll("all nodes are up", || observer.status().quorum.present == 3);
    observer.ok("group online data --no-wait");
    if wait_for("the group is online", || online_on(observer, "data")) != owner {
        observer.ok(&format!("group move data --to {owner} --no-wait"));
    }
    wait_until_fenced(observer, owner);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn lost_owner_is_replaced_only_if_its_reservation_is_a_fence() {
    let cluster = own_kernels!(3 of 4);
    let [n1, n2, storage, _] = cluster.all();
    let san = form(&cluster);
    freeze_before_commit(n1, n2);
    freeze_with_dirty_pages(n1, n2, storage);

    san.wait_until_attached(n1.host()).unwrap();
    start_on(n1, "n2");
    n2.sh(&format!("cd {MOUNT_POINT}; echo third >> synced; sync"));
    n2.host().kill().unwrap();
    wait_until_fenced(n1, "n1");
    assert_eq!(n1.sh(&format!("cat {MOUNT_POINT}/synced")), "first\nsecond\nthird\n");

    n1.ok("node confirm-down n2");
    n1.ok("group offline data");
    assert!(!is_reserved(n1));
    storage.sh(&format!("e2fsck -fn {}", San::image(0)));
}

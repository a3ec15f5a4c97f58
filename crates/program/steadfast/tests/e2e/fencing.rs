//! Fence devices: a lost node that no gate or watchdog stops is powered off, and its groups start on other nodes.
//!
//! The fence agent requests a power-off by creating a file on the node that runs it. The test then kills the host.

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::failover::online_on;
use crate::e2e::recovery::install_agent;
use crate::e2e::third_vote::has_three_votes;
use crate::e2e::watchdog::signal;
use crate::e2e::witness::boot;

/// The test's fence agent. `off` creates `/root/wanted` and waits for `/root/pulled`, after which `status` reports off.
const AGENT: &str = r#"#!/bin/sh
while read -r line; do case $line in action=*) action=${line#action=};; esac; done
case $action in
off) touch /root/wanted; until [ -e /root/pulled ]; do sleep 0.05; done;;
status) if [ -e /root/pulled ]; then exit 2; fi;;
on) touch /root/on;;
esac
"#;

/// A fence agent that reports success without powering the node off.
const NO_OP_AGENT: &str = "#!/bin/sh\nexit 0\n";

/// A group that neither a gate nor a watchdog protects, with two fence devices for its preferred owner.
pub(super) const FILE: &str = "[cluster]\nname = \"shop\"\n[[node]]\nname = \"n3\"\nfence = [\"/root/liar\", \"/root/plug\"]\n\
                    [[group]]\nname = \"web\"\npreferred_owners = [\"n3\"]\n[[group.resource]]\nname = \"app\"\n\
                    type = \"process\"\ncommand = [\"/bin/sleep\", \"1000\"]\nexclusive = \"process\"\n";

/// Installs the fence agents on all nodes, and the device files if `have_files` is set.
pub(super) fn install_fence_devices(cluster: &Cluster, have_files: bool) {
    for node in cluster.nodes() {
        for (agent, script) in [("fence_lab", AGENT), ("fence_liar", NO_OP_AGENT)] {
            node.write_file(&format!("/usr/sbin/{agent}"), script);
        }
        if have_files {
            node.write_file("/root/plug", "agent=fence_lab\nplug=3\nindependent_power=true\n");
            // After this device has failed, its node is paused until the timeout has passed.
            node.write_file("/root/liar", "agent=fence_liar\npcmk_off_timeout=5\n");
        }
        let modes =
            "chmod 755 /usr/sbin/fence_lab /usr/sbin/fence_liar; chmod -f 600 /root/plug /root/liar; true";
        assert!(node.host().command("sh").args(["-c", modes]).status().unwrap().success());
    }
}

/// Starts the group on n3, then stops the daemon and the monitor of n3 with SIGSTOP while the group keeps running.
pub(super) fn start_and_stall_owner<'c>(cluster: &'c Cluster, file: &str) -> [Node<'c>; 3] {
    let [n1, n2, n3] = cluster.all();
    n1.apply(file).ok();
    wait_for("web to be online on n3", || online_on(n1, "web").filter(|owner| owner == "n3"));
    signal(n3, "STOP", &["monitor", "run"]);
    [n1, n2, n3]
}

pub(super) fn has_file(node: Node<'_>, file: &str) -> bool {
    node.within(|| std::path::Path::new(file).exists())
}

#[test]
#[ignore = "cargo xtask test"]
fn lost_node_is_fenced_before_takeover_and_rejoins() {
    let cluster = formed!(3);
    install_fence_devices(&cluster, true);
    let [n1, n2, n3] = start_and_stall_owner(&cluster, FILE);
    let leader = wait_for("the power-off request of the second device", || {
        [n1, n2].into_iter().find(|node| has_file(*node, "/root/wanted"))
    });
    assert_eq!(online_on(leader, "web"), None, "the group started before its previous owner was off");
    assert!(leader.ok("status").contains("the node is being fenced"));
    n3.host().kill().unwrap();
    leader.write_file("/root/pulled", "");
    wait_for("the takeover", || online_on(n1, "web").filter(|owner| owner != "n3"));
    let failure = leader.wait_for_event(events::FenceFailed::ENTRY);
    assert!(failure.text.contains("reports that the node is still on"), "{failure:?}");
    assert!(leader.wait_for_event(events::NodeFenced::ENTRY).text.contains("fence_lab"));
    assert!(leader.events_with_id(events::TakeoverNotSafe::ENTRY.id).is_empty());
    eventually("the power-on request", || has_file(leader, "/root/on"));
    n3.host().start().unwrap();
    n3.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
}

#[test]
#[ignore = "cargo xtask test"]
fn missing_device_file_raises_alarm_and_takeover_needs_confirmation() {
    let cluster = formed!(3);
    install_fence_devices(&cluster, false);
    let n1 = cluster.node(1);
    n1.apply(FILE).ok();
    n1.until("an alarm", |status| {
        status.alarms.iter().any(|alarm| alarm.node == "n3" && alarm.text.contains("/root/plug"))
    });
    let checked = n1.run("check");
    assert!(
        !format!("{checked:?}").contains("loses power"),
        "the kind of device is unknown without its file: {checked:?}"
    );
    let [n1, n2, n3] = start_and_stall_owner(&cluster, FILE);
    eventually("the takeover to be reported as unsafe", || {
        [n1, n2].iter().any(|node| !node.events_with_id(events::TakeoverNotSafe::ENTRY.id).is_empty())
    });
    n3.host().kill().unwrap();
    n1.run("node confirm-down n3").exited(0);
    wait_for("the takeover", || online_on(n1, "web").filter(|owner| owner != "n3"));
}

#[test]
#[ignore = "cargo xtask test"]
fn device_that_reported_running_node_as_off_is_not_used() {
    let cluster = formed!(3);
    assert_wrong_outlet_is_not_used(&cluster, &cluster.all::<3>());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn device_that_only_a_follower_found_on_the_wrong_outlet_is_not_used() {
    let cluster = formed!(3);
    assert_wrong_outlet_is_not_used(&cluster, &[cluster.node(2)]);
}

/// The devices report "off" to the nodes in `finders`.
fn assert_wrong_outlet_is_not_used(cluster: &Cluster, finders: &[Node<'_>]) {
    install_fence_devices(cluster, true);
    for node in finders {
        node.write_file("/root/pulled", "");
    }
    let [n1, n2, _] = cluster.all();
    n1.apply(FILE).ok();
    for node in [n1, n2] {
        node.until("an alarm", |status| {
            let mut alarms = status.alarms.iter().filter(|alarm| alarm.node == "n3");
            alarms.any(|alarm| alarm.text.contains("may be configured for the wrong outlet"))
        });
    }
    start_and_stall_owner(cluster, FILE);
    eventually("the takeover to be reported as unsafe", || {
        [n1, n2].iter().any(|node| !node.events_with_id(events::TakeoverNotSafe::ENTRY.id).is_empty())
    });
    assert!(
        ![n1, n2].iter().any(|node| has_file(*node, "/root/wanted")),
        "the wrong machine was powered off"
    );
}

/// An OCF agent whose stop fails until its node reboots.
const UNSTOPPABLE: &str = r#"#!/bin/sh
state=/run/unstoppable
case "$1" in meta-data) cat <<'END'
<?xml version="1.0"?>
<resource-agent name="Unstoppable" version="1.0"><version>1.1</version>
<longdesc lang="en">Does not stop.</longdesc><shortdesc lang="en">Does not stop</shortdesc><parameters/>
<actions><action name="start" timeout="20s"/><action name="stop" timeout="20s"/>
<action name="monitor" timeout="20s" interval="10s" depth="0"/><action name="meta-data" timeout="5s"/></actions>
</resource-agent>
END
exit 0;;
start) touch "$state";;
stop) [ ! -e "$state" ];;
monitor) [ -e "$state" ] || exit 7;;
*) exit 3;;
esac
"#;

#[test]
#[ignore = "cargo xtask test --full"]
fn node_with_unstoppable_resource_is_fenced() {
    let cluster = hosts!(3);
    install_fence_devices(&cluster, true);
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        install_agent(node, "Unstoppable", UNSTOPPABLE);
    }
    cluster.form(1..=3);
    let file = "[cluster]\nname = \"shop\"\n[[node]]\nname = \"n3\"\nfence = [\"/root/plug\"]\n[[group]]\n\
                name = \"web\"\npreferred_owners = [\"n3\"]\n[[group.resource]]\nname = \"app\"\n\
                type = \"ocf:e2e:Unstoppable\"\n";
    n1.apply(file).ok();
    wait_for("web to be online on n3", || online_on(n1, "web").filter(|owner| owner == "n3"));
    n1.run("group move web --to n1 --no-wait").ok();
    let leader = wait_for("the power-off request", || {
        [n1, n2].into_iter().find(|node| has_file(*node, "/root/wanted"))
    });
    assert_eq!(online_on(leader, "web"), None, "the group started before its previous owner was off");
    n3.host().kill().unwrap();
    leader.write_file("/root/pulled", "");
    wait_for("the takeover", || online_on(n1, "web").filter(|owner| owner != "n3"));
    let fenced = leader.wait_for_event(events::NodeFenced::ENTRY);
    assert!(fenced.text.contains("web/app could not be stopped on the node"), "{fenced:?}");
}

/// Two nodes without a witness, each with a fence device.
pub(super) const PAIR: &str = "[cluster]\nname = \"shop\"\n[[node]]\nname = \"n1\"\nfence = [\"/root/plug\"]\n[[node]]\n\
                    name = \"n2\"\nfence = [\"/root/plug\"]\n[[group]]\nname = \"web\"\n[[group.resource]]\n\
                    name = \"app\"\ntype = \"process\"\ncommand = [\"/bin/sleep\", \"1000\"]\n\
                    exclusive = \"process\"\n";

/// Makes the fence devices the tiebreaker of a two-node cluster. Returns the leader and the other node.
pub(super) fn set_up_fence_tiebreaker(cluster: &Cluster) -> [Node<'_>; 2] {
    install_fence_devices(cluster, true);
    let [n1, n2] = cluster.all();
    n1.run("quorum set fence").refused(&["has no fence device", "fence = ["]);
    n1.apply(PAIR).ok();
    n1.run("quorum set fence").exited(0);
    n1.until("three votes", has_three_votes);
    n2.until("three votes", has_three_votes);
    if n1.status().leader.as_deref() == Some("n1") { [n1, n2] } else { [n2, n1] }
}

#[test]
#[ignore = "cargo xtask test"]
fn leader_of_two_nodes_continues_after_fencing_peer() {
    let cluster = formed!(2);
    let [leader, other] = set_up_fence_tiebreaker(&cluster);
    wait_for("web to be online", || online_on(leader, "web"));
    leader.run(&format!("node fence {}", other.name())).refused(&["steadfast quorum clear"]);
    leader.ok(&format!("group move web --to {}", leader.name()));
    let forecast = format!("if {0} is lost, the group stops, and restarts once {0} is fenced", other.name());
    eventually("the interruption in the forecast", || leader.ok("explain web").contains(&forecast));
    let plan = leader.run(&format!("plan --if node:{}=down", other.name())).exited(3);
    assert!(
        plan.stdout.contains("start web/app") && plan.stderr.contains("all groups stop until"),
        "{}",
        plan.stdout
    );
    other.host().kill().unwrap();
    eventually("the power-off request", || has_file(leader, "/root/wanted"));
    assert!(!leader.status().quorum.has, "the leader has quorum before the other node is off");
    leader.write_file("/root/pulled", "");
    leader.until("quorum with one vote", |status| status.quorum.has && status.quorum.votes == 1);
    wait_for("web on the leader", || online_on(leader, "web").filter(|owner| owner == leader.name()));
    eventually("the power-on request", || has_file(leader, "/root/on"));
    assert!(leader.wait_for_event(events::NodeFenced::ENTRY).text.contains("fence_lab"));

    assert!(leader.host().command("rm").arg("/root/pulled").status().unwrap().success());
    boot(other);
    leader.until("three votes again", has_three_votes);
}

#[test]
#[ignore = "cargo xtask test"]
fn confirm_down_works_while_fence_device_hangs() {
    let cluster = formed!(2);
    let [leader, other] = set_up_fence_tiebreaker(&cluster);
    wait_for("web to be online", || online_on(leader, "web"));
    other.host().kill().unwrap();
    eventually("the power-off request", || has_file(leader, "/root/wanted"));
    leader.ok(&format!("node confirm-down {}", other.name()));
    wait_for("web on the leader", || online_on(leader, "web").filter(|owner| owner == leader.name()));
    leader.until("one vote", |status| status.quorum.votes == 1);
    let promotions = || leader.events_with_id(events::VoterPromoted::ENTRY.id).len();
    let before = promotions();
    boot(other);
    // `status` already shows three votes during joint consensus, in which the leader cannot be lost.
    eventually("the promotion to be committed", || promotions() > before);
    leader.until("three votes again", has_three_votes);
    other.until("three votes again", has_three_votes);
    eventually("the new incarnation to be recorded", || {
        let nodes = other
            .try_get(api::endpoints::NODE_PROGRAMS.path)
            .map(|text| serde_json::from_str::<Vec<api::NodeProgram>>(&text));
        nodes.is_some_and(|nodes| nodes.unwrap().iter().all(|node| node.ready))
    });

    // On the follower, the confirmation also skips the delay before it may fence.
    leader.host().kill().unwrap();
    other.until("the leader is missing", |status| {
        status.quorum.missing.iter().any(|name| name == leader.name())
    });
    other.ok(&format!("node confirm-down {}", leader.name()));
    wait_for("web on the follower", || online_on(other, "web").filter(|owner| owner == other.name()));
}

#[test]
#[ignore = "cargo xtask test"]
fn lone_node_after_power_cut_waits_without_fencing() {
    let cluster = formed!(2);
    let [leader, other] = set_up_fence_tiebreaker(&cluster);
    leader.host().kill().unwrap();
    other.host().kill().unwrap();
    boot(leader);
    leader.until("one of three votes", |status| status.quorum.votes == 3 && status.quorum.present == 1);
    for _ in 0..50 {
        assert!(!leader.status().quorum.has && !has_file(leader, "/root/wanted"));
    }
    leader.run(&format!("node confirm-down {}", other.name())).refused(&["may lack changes", "quorum force"]);
    boot(other);
    leader.until("three votes again", has_three_votes);
}

#[test]
#[ignore = "cargo xtask test"]
fn quorum_force_with_fence_leaves_lost_node_off() {
    let cluster = formed!(2);
    install_fence_devices(&cluster, true);
    let [n1, n2] = cluster.all();
    n1.apply(PAIR).ok();
    wait_for("web to be online", || online_on(n2, "web"));
    n1.host().kill().unwrap();
    n2.until("no quorum", |status| status.quorum.missing == ["n1"]);
    n2.run("quorum force --lost n1").refused(&["--lost n1 --fence"]);
    n2.write_file("/root/plug", "agent=fence_liar\n");
    n2.run("quorum force --lost n1 --fence").refused(&["quorum was not forced"]);
    n2.write_file("/root/plug", "agent=fence_lab\n");
    n2.write_file("/root/pulled", "");
    n2.ok("quorum force --lost n1 --fence");
    wait_for("web to be online on n2", || online_on(n2, "web").filter(|owner| owner == "n2"));
    assert!(!has_file(n2, "/root/on"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn quorum_force_powers_off_no_node_if_another_lacks_a_fence_device() {
    let cluster = formed!(3);
    install_fence_devices(&cluster, true);
    let [n1, n2, n3] = cluster.all();
    n1.apply(PAIR).ok();
    n1.write_file("/root/pulled", "");
    n3.kill();
    n2.kill();
    n1.until("no quorum", |status| !status.quorum.has && status.quorum.missing.len() == 2);
    n1.run("quorum force --lost n2,n3 --fence").refused(&["node n3 because it has no fence device"]);
    assert!(!has_file(n1, "/root/wanted"), "n2 was powered off");
}

/// Simulates a disk with SCSI registrations. Each node has its own copy of the key, which the test keeps consistent.
/// As with `fence_scsi`, only `on` writes the file below `/run` that a node needs to fence another.
const REGISTRATIONS: &str = r#"#!/bin/sh
while read -r line; do case $line in action=*) action=${line#action=};; esac; done
case $action in off) rm /root/key;; on) touch /root/key /run/own-key;; status) [ -e /root/key ] || exit 2;; esac
"#;

/// Starts the group on n2, whose fence device is the simulated disk under the name `agent`. The group's program creates
/// `/root/early` if it starts without the key.
fn set_up_simulated_disk<'c>(cluster: &'c Cluster, agent: &str) -> [Node<'c>; 2] {
    install_fence_devices(cluster, true);
    for node in cluster.nodes() {
        node.write_file("/root/plug", format!("agent={agent}\n"));
        node.write_file("/usr/sbin/fence_lab", REGISTRATIONS);
        node.within(|| std::fs::rename("/usr/sbin/fence_lab", format!("/usr/sbin/{agent}"))).unwrap();
    }
    let [n1, n2] = cluster.all();
    n1.write_file("/root/key", "");
    let command = r#""/bin/sh", "-c", "[ -e /root/key ] || touch /root/early; exec sleep 1000""#;
    n1.apply(
        &FILE.replace("n3", "n2").replace("\"/root/liar\", ", "").replace(r#""/bin/sleep", "1000""#, command),
    )
    .ok();
    wait_for("web to be online on n2", || online_on(n1, "web").filter(|owner| owner == "n2"));
    [n1, n2]
}

#[test]
#[ignore = "cargo xtask test"]
fn storage_fenced_node_unfences_itself_before_starting_group() {
    let cluster = formed!(2);
    let [n1, n2] = set_up_simulated_disk(&cluster, "fence_scsi");
    cluster.lab().cut(lab::Traffic::of_host(n2.host())).unwrap();
    wait_for("the takeover", || online_on(n1, "web").filter(|owner| owner == "n1"));
    n1.wait_for_event(events::StorageFenced::ENTRY);
    assert!(!has_file(n1, "/root/key"), "only the node itself may unfence");
    n2.within(|| std::fs::remove_file("/root/key")).unwrap();
    cluster.lab().heal().unwrap();
    cluster.wait_until_settled(&[n1, n2]);
    n1.ok("group move web --to n2");
    assert!(has_file(n2, "/root/key") && !has_file(n2, "/root/early"));

    n2.within(|| std::fs::remove_file("/run/own-key")).unwrap();
    n2.write_file("/root/plug", "agent=fence_scsi\ndevices=/dev/a,/dev/b\n");
    // Starting a resource detects the changed device file immediately.
    n1.ok("group move web --to n1");
    n1.ok("group move web --to n2");
    eventually("`on` to run after a change of the file", || has_file(n2, "/run/own-key"));
    n2.host().kill().unwrap();
    boot(n2);
    eventually("`on` to run after a boot, although the key is registered", || has_file(n2, "/run/own-key"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn fence_sbd_is_used_only_while_sbd_runs_on_the_target() {
    let cluster = formed!(2);
    let [n1, n2] = set_up_simulated_disk(&cluster, "fence_sbd");
    let is_refused =
        |status: &api::Status| status.alarms.iter().any(|alarm| alarm.text.contains("sbd to run on n2"));
    n1.until("an alarm", is_refused);
    let sbd = "cp /bin/sleep /root/sbd; echo $$ >/run/sbd.pid; exec /root/sbd 1000";
    n2.host().command("sh").args(["-c", sbd]).start_daemon("sbd").unwrap();
    n1.until("the alarm is cleared", |status| !is_refused(status));
    n2.host().kill().unwrap();
    assert!(n1.wait_for_event(events::NodeFenced::ENTRY).text.contains("fence_sbd"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn restored_cluster_uses_no_fence_device_until_the_old_nodes_are_down() {
    let cluster = formed!(2);
    let [n1, n2] = set_up_simulated_disk(&cluster, "fence_scsi");
    let backup = n1.ok("backup -");
    [n1, n2].into_iter().for_each(crate::e2e::backups::wipe_node);
    n2.within(|| std::fs::remove_file("/root/key")).unwrap();
    n2.start();
    n2.run_with("restore -", &backup).ok();
    n1.start();
    n1.join(n2);
    n1.run("node fence n2").refused(&["the old cluster may still use the fence devices"]);
    n1.run("quorum set fence").refused(&["the old cluster may still use the fence devices"]);
    n1.ok("node confirm-down n1");
    assert!(!has_file(n2, "/root/key"), "the node has unfenced itself");
    n1.ok("node confirm-down n2");
    wait_for("web to be online on n2", || online_on(n1, "web").filter(|owner| owner == "n2"));
    assert!(has_file(n2, "/root/key") && !has_file(n2, "/root/early"));
}

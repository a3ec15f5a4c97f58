//! Nodes with missing privileges or kernel features: the missing item is reported, and the cluster does not rely on it.
//!
//! If a node had a gate and restarts without the privileges for one, it must record that in the cluster database before
//! it runs anything, because the takeover delay is derived from that record.

use crate::e2e::cluster::{eventually, wait_for};
use crate::e2e::failover::{FILE, online_on, start_serving, wait_until_group_on};
use events::{NodeDown, ResourceFailed, TakeoverNotSafe};

/// Drops the capabilities that are required to load an eBPF program.
const BPF: &str = "-bpf,-perfmon,-sys_admin";

#[test]
#[ignore = "cargo xtask test"]
fn without_bpf_a_frozen_process_owner_is_replaced_only_after_confirm_down() {
    let cluster = formed!(3 of 4);
    let process =
        "type = \"process\"\ncommand = [\"/bin/sleep\", \"1000\"]\nexclusive = \"gate\"\ndepends_on";
    let referee = start_serving(&cluster, &FILE.replacen("type = \"dummy\"\ndepends_on", process, 1));
    let [n1, n2, n3, _] = cluster.all();
    n3.run("group move web --to n2").ok();
    n3.stop();
    n3.start_without(BPF);
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.run("group move web --to n3").ok();
    wait_until_group_on(n1, "web", "n3");
    let explained = n1.ok("explain web");
    for words in ["no automatic takeover, because", "a lease gate on its node", "its nftables gate"] {
        assert!(explained.contains(words), "{words}: {explained}");
    }
    n3.host().freeze().unwrap();
    for node in [n1, n2] {
        node.until("every possible leader refuses the takeover", |status| {
            status.alarms.iter().any(|alarm| alarm.event == TakeoverNotSafe::ENTRY.id && alarm.node == "n3")
        });
    }
    assert_eq!(online_on(n1, "web"), None);
    n3.host().kill().unwrap();
    n1.until("n3 is reported down", |status| {
        status.alarms.iter().any(|alarm| alarm.event == NodeDown::ENTRY.id)
    });
    n1.ok("node confirm-down n3");
    wait_for("the group is taken over", || online_on(n1, "web").filter(|owner| owner != "n3"));
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn without_net_admin_an_address_fails_with_the_reason_and_runs_on_another_node() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n1.stop();
    n1.start_without(&format!("{BPF},-net_admin"));
    cluster.wait_until_settled(&[n1, n2, n3]);
    n2.apply(FILE).ok();
    wait_for("the group is online", || online_on(n2, "web"));
    let moved = n2.run("group move web --to n1");
    moved.refused(&["web/ip failed on n1", "permi"]);
    let owner = wait_for("the group is online on another node", || {
        online_on(n2, "web").filter(|owner| owner != "n1")
    });
    assert_ne!(owner, "n1");
    let failed = n1.wait_for_event(ResourceFailed::ENTRY);
    assert!(failed.text.to_lowercase().contains("permi"), "{}", failed.text);
    let explained = n2.ok("explain web");
    assert!(explained.contains("`ip` recently failed"), "{explained}");
}

#[test]
#[ignore = "cargo xtask test"]
fn without_cgroup_v2_processes_have_no_gate() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n1.stop();
    let script = "awk '$3 == \"cgroup2\" { print $2 }' /proc/mounts | xargs --no-run-if-empty umount --lazy";
    assert!(n1.host().command("sh").args(["-c", script]).status().unwrap().success());
    n1.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    let file = "[cluster]\nname = \"shop\"\n[[group]]\nname = \"worker\"\n[[group.resource]]\nname = \"work\"\n\
                type = \"process\"\ncommand = [\"/bin/sleep\", \"1000\"]\nexclusive = \"gate\"\n";
    n2.apply(file).ok();
    wait_for("the group is online", || online_on(n2, "worker"));
    for (node, words) in [("n1", "no automatic takeover, because"), ("n2", "the kernel closes its gate")] {
        n2.run(&format!("group move worker --to {node}")).ok();
        wait_until_group_on(n2, "worker", node);
        eventually(&format!("the protection of {node} is explained"), || {
            n2.ok("explain worker").contains(words)
        });
    }
}

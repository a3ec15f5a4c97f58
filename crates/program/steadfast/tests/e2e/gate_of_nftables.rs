//! Where eBPF is not permitted, an nftables gate is sufficient to protect groups with a virtual IP.
//!
//! All nodes in these tests run without the capabilities to load eBPF programs.

use crate::e2e::cluster::{Cluster, NAME, Node, eventually, wait_for};
use crate::e2e::failover::{ADDRESS, assert_owners, online_on, wait_until_group_on};
use lab::{Network, Referee};

/// The `setpriv` argument that drops the capabilities needed to load eBPF programs.
const BPF_CAPABILITIES: &str = "-bpf,-perfmon,-sys_admin";

const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "web"
possible_owners = ["n1", "n2", "n3"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "10.99.0.200/24"
"#;

/// Forms a three-node cluster whose group runs on n3. Returns a referee that watches the virtual IP from a fourth host.
fn start_serving(cluster: &Cluster) -> Referee {
    let [n1, n2, n3, _] = cluster.all();
    for node in [n1, n2, n3] {
        node.start_without(BPF_CAPABILITIES);
    }
    n1.ok(&format!("init --name {NAME}"));
    for node in [n2, n3] {
        node.join(n1);
    }
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.apply(FILE).ok();
    wait_for("web to be online", || online_on(n2, "web"));
    n1.run("group move web --to n3").ok();
    // The remedy for a missing gate also mentions nftables.
    eventually("n3 to report its nftables gate", || {
        n1.ok("explain web").contains("its nftables gate closes")
    });
    let explained = n1.ok("explain web");
    assert!(explained.contains("2 × 1.4 s lease"), "{explained}");
    assert!(!explained.contains("no automatic takeover"), "{explained}");
    let referee = cluster.lab().hosts()[3].watch_address(ADDRESS, Network::First).unwrap();
    eventually("n3 to answer for the virtual IP", || referee.latest() == Some(3));
    referee
}

/// Runs a shell command on a node's host, and returns its standard output.
fn sh(node: Node<'_>, line: &str) -> String {
    let output = node.host().command("sh").args(["-c", line]).output().unwrap();
    assert!(output.status.success(), "{line} on {}: {output:?}", node.name());
    String::from_utf8(output.stdout).unwrap()
}

/// Waits for exactly one gate keeper, the process that owns the nftables table, and returns its PID.
fn keeper_pid(node: Node<'_>) -> String {
    // The brackets prevent pgrep from matching the shell's own command line.
    wait_for("a keeper", || {
        let found = sh(node, "pgrep -f 'gate-keepe[r] ' || true");
        let mut lines = found.lines().map(str::to_owned);
        lines.next().filter(|_| lines.next().is_none())
    })
}

fn wait_for_takeover(node: Node<'_>) -> u8 {
    let owner = wait_for("the takeover", || online_on(node, "web").filter(|owner| owner != "n3"));
    owner.trim_start_matches('n').parse().unwrap()
}

#[test]
#[ignore = "cargo xtask test"]
fn power_loss_fails_over_without_confirmation() {
    let cluster = hosts!(4);
    let referee = start_serving(&cluster);
    let [n1, _, n3, _] = cluster.all();
    n3.host().kill().unwrap();
    let owner = wait_for_takeover(n1);
    assert_owners(referee, &[3, owner]);
}

#[test]
#[ignore = "cargo xtask test"]
fn frozen_owner_stays_gated_after_ruleset_flush() {
    let cluster = hosts!(4);
    let referee = start_serving(&cluster);
    let [n1, n2, n3, _] = cluster.all();
    keeper_pid(n3);
    n3.kill();
    // Stop the monitors and the keeper too, so that no process is left that could close the gate.
    sh(n3, "kill -STOP -1");
    sh(n3, "nft flush ruleset");
    assert!(sh(n3, "nft list table netdev steadfast_n3").contains("drop"), "an owned table survives a flush");
    let owner = wait_for_takeover(n1);
    sh(n3, "nft flush ruleset");
    sh(n3, "kill -CONT -1");
    n3.start_without(BPF_CAPABILITIES);
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_until_group_on(n3, "web", &format!("n{owner}"));
    assert_owners(referee, &[3, owner]);
}

#[test]
#[ignore = "cargo xtask test"]
fn frozen_host_has_no_effect_after_lease_expiry() {
    let cluster = hosts!(4);
    let referee = start_serving(&cluster);
    let [n1, n2, n3, _] = cluster.all();
    n3.host().freeze().unwrap();
    let owner = wait_for_takeover(n1);
    n3.host().thaw().unwrap();
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_until_group_on(n3, "web", &format!("n{owner}"));
    assert_owners(referee, &[3, owner]);
}

#[test]
#[ignore = "cargo xtask test"]
fn daemon_restart_within_lease_reuses_table() {
    let cluster = hosts!(4);
    let referee = start_serving(&cluster);
    let [n1, _, n3, _] = cluster.all();
    let (before, generation_before) = (keeper_pid(n3), n1.group("web").generation);
    n3.kill();
    sh(n3, "nft flush ruleset");
    n3.start_without(BPF_CAPABILITIES);
    n3.until("quorum", |status| status.quorum.has);
    wait_until_group_on(n1, "web", "n3");
    assert_eq!(n1.group("web").generation, generation_before, "the ownership is unchanged");
    assert_eq!(keeper_pid(n3), before, "the same keeper");
    assert_owners(referee, &[3]);
}

#[test]
#[ignore = "cargo xtask test"]
fn killed_keeper_is_replaced_without_interruption() {
    let cluster = hosts!(4);
    let referee = start_serving(&cluster);
    let [n1, _, n3, _] = cluster.all();
    let (first, generation_before) = (keeper_pid(n3), n1.group("web").generation);
    sh(n3, &format!("kill -KILL {first}"));
    let second = wait_for("another keeper", || Some(keeper_pid(n3)).filter(|found| *found != first));
    // The new keeper owns the same table, even without the daemon.
    n3.kill();
    sh(n3, "nft flush ruleset && nft list table netdev steadfast_n3");
    n3.start_without(BPF_CAPABILITIES);
    n3.until("quorum", |status| status.quorum.has);
    wait_until_group_on(n1, "web", "n3");
    assert_eq!((n1.group("web").generation, keeper_pid(n3)), (generation_before, second));
    assert_owners(referee, &[3]);
}

#[test]
#[ignore = "cargo xtask test"]
fn unresponsive_keeper_is_replaced_by_next_daemon() {
    let cluster = hosts!(4);
    let referee = start_serving(&cluster);
    let [n1, n2, n3, _] = cluster.all();
    let first = keeper_pid(n3);
    sh(n3, &format!("kill -STOP {first}"));
    n3.kill();
    n3.start_without(BPF_CAPABILITIES);
    wait_for("another keeper", || Some(keeper_pid(n3)).filter(|found| *found != first));
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_for("web to be online", || online_on(n1, "web"));
    n1.run("group move web --to n3").ok();
    eventually("the gate of n3 to be used", || n1.ok("explain web").contains("2 × 1.4 s lease"));
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn graceful_shutdown_stops_keeper() {
    let cluster = hosts!(4);
    let referee = start_serving(&cluster);
    let [n1, _, n3, _] = cluster.all();
    keeper_pid(n3);
    n3.stop();
    let owner = wait_for_takeover(n1);
    eventually("the keeper to exit", || sh(n3, "pgrep -f 'gate-keepe[r] ' || true").is_empty());
    assert_owners(referee, &[3, owner]);
}

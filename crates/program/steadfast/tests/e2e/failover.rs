//! A group runs on exactly one node, moves on request, and is taken over when its node is lost.

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use api::{GroupStatus, NodeState};
use lab::{Network, Referee, RefereeReport};
use std::net::Ipv4Addr;

/// The virtual IP of the group `web`.
pub(crate) const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 200);

/// One group with a virtual IP and one without.
pub(crate) const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "web"
possible_owners = ["n1", "n2", "n3"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "10.99.0.200/24"
[[group.resource]]
name = "app"
type = "dummy"
depends_on = ["ip"]

[[group]]
name = "batch"
[[group.resource]]
name = "job"
type = "dummy"
"#;

fn group_status(node: Node<'_>, name: &str) -> GroupStatus {
    node.group(name)
}

/// Returns the owner of a group according to `node`, or `None` unless the group is fully online.
pub(crate) fn online_on(node: Node<'_>, name: &str) -> Option<String> {
    let status = node.try_status()?;
    let group = status.groups.into_iter().find(|group| group.name == name)?;
    group.owner.filter(|_| group.state.as_str() == "online")
}

/// Waits until `observer` reports that the group is online on `node`.
pub(crate) fn wait_until_group_on(observer: Node<'_>, name: &str, node: &str) {
    eventually(&format!("{name} to be online on {node}"), || {
        online_on(observer, name).as_deref() == Some(node)
    });
}

/// Restarts a resource of `web` on `owner`, and waits until the group is online again. The command returns before the stop.
pub(crate) fn restart_and_wait(observer: Node<'_>, resource: &str, owner: Node<'_>) {
    let count_restarts = || owner.events_with_id(events::ResourceRestarting::ENTRY.id).len();
    let earlier_restarts = count_restarts();
    observer.ok(&format!("resource restart web/{resource}"));
    eventually("the restart to begin", || count_restarts() > earlier_restarts);
    wait_until_group_on(observer, "web", owner.name());
}

/// Applies `file` to a three-node cluster and moves `web` to n3. Returns a referee that watches the virtual IP from the
/// fourth host, which is not a member.
pub(crate) fn start_serving(cluster: &Cluster, file: &str) -> Referee {
    let [n1, n2, n3, _] = cluster.all();
    n1.apply(file).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
    for name in ["web", "batch"] {
        wait_for("the group to be online", || online_on(n2, name));
    }
    n1.run("group move web --to n3").ok();
    let referee = cluster.lab().hosts()[3].watch_address(ADDRESS, Network::First).unwrap();
    eventually("n3 to answer for the virtual IP", || referee.latest() == Some(3));
    referee
}

/// Asserts that the virtual IP was never on two hosts at once, and that it was on `owners` in this order.
pub(crate) fn assert_owners(referee: Referee, owners: &[u8]) -> RefereeReport {
    // The status can name the new owner before the next probe is answered.
    eventually("the last owner to respond", || referee.latest() == owners.last().copied());
    let verdict = referee.end();
    assert_eq!(verdict.multiple_owners(), [], "several hosts answered for the virtual IP");
    assert_eq!(verdict.owners(), owners, "{:?}", verdict.outages());
    verdict
}

#[test]
#[ignore = "cargo xtask test"]
fn group_is_moved_stopped_and_started_manually() {
    let cluster = formed!(3 of 4);
    let referee = start_serving(&cluster, FILE);
    let [n1, n2, n3, _] = cluster.all();
    n2.run("node drain n9 --dry-run").refused(&["no node named `n9`", "steadfast node list"]);
    n2.run("group offline wbe --dry-run").refused(&["no group named `wbe`", "did you mean `web`?"]);
    let dry = n2.run("group move web --to n1 --dry-run").exited(3).stdout;
    assert!(dry.contains("start") && dry.contains("n1"), "{dry}");
    wait_until_group_on(n1, "web", "n3");
    n2.run("group move web --to n1").ok();
    assert_eq!(online_on(n3, "web").as_deref(), Some("n1"), "the command waits for the move");
    assert!(group_status(n3, "web").generation > 1);
    let elsewhere = n1.run("group move web");
    elsewhere.ok();
    assert_ne!(online_on(n1, "web").as_deref(), Some("n1"), "without --to, another node is chosen");
    n1.run("group move web --to n2").ok();
    let verdict = referee.end();
    assert_eq!(verdict.multiple_owners(), []);
    n1.run("group offline web").ok();
    assert_eq!(
        (group_status(n2, "web").state.to_string(), group_status(n2, "web").owner),
        ("offline".to_owned(), None)
    );
    n3.run("group online web").ok();
    wait_for("web to be online again", || online_on(n1, "web"));
    n1.run("group move web --to n9").refused(&["n9"]);
    n1.run("group move nothing --to n1").refused(&["nothing"]);
}

#[test]
#[ignore = "cargo xtask test"]
fn repeatedly_moved_group_never_has_two_owners() {
    let cluster = formed!(3 of 4);
    let referee = start_serving(&cluster, FILE);
    let [n1, _, _, _] = cluster.all();
    let mut owners = vec![3];
    for number in (1..=3).cycle().take(45) {
        n1.run(&format!("group move web --to n{number}")).ok();
        // The command can return before the next probe, which the following move must not overtake.
        eventually("the new owner to respond", || referee.latest() == Some(number));
        owners.push(number);
    }
    assert_owners(referee, &owners);
}

#[test]
#[ignore = "cargo xtask test"]
fn node_is_drained_paused_and_resumed() {
    let cluster = formed!(3 of 4);
    let referee = start_serving(&cluster, FILE);
    let [n1, n2, n3, _] = cluster.all();
    n1.run("node drain n3").ok();
    let owner = wait_for("web to move", || online_on(n1, "web"));
    assert_ne!(owner, "n3");
    n2.until("n3 is draining", |status| status.nodes[2].state == NodeState::Draining);
    n2.run("group move web --to n3").refused(&["cannot be moved to n3", "drain"]);
    n2.run("node resume n3").ok();
    n2.run("group move web --to n3").ok();
    n1.run("node pause n3").ok();
    assert_eq!(online_on(n3, "web").as_deref(), Some("n3"), "a paused node keeps its groups");
    n1.run("group move batch --to n3").refused(&["paused"]);
    n1.run("node resume n3").ok();
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn lost_node_fails_over_and_returns_as_standby() {
    let cluster = formed!(3 of 4);
    let referee = start_serving(&cluster, FILE);
    let [n1, n2, n3, _] = cluster.all();
    n3.host().kill().unwrap();
    let owner = wait_for("the takeover", || online_on(n1, "web").filter(|owner| owner != "n3"));
    n3.host().start().unwrap();
    n3.start();
    n2.until("n3 is back", |status| status.nodes.iter().all(|node| node.state == NodeState::Up));
    cluster.wait_until_settled(&[n1, n2, n3]);
    assert_eq!(wait_for("n3 to see the owner", || online_on(n3, "web")), owner, "no failback");
    let number = owner.trim_start_matches('n').parse().unwrap();
    assert_owners(referee, &[3, number]);
}

#[test]
#[ignore = "cargo xtask test"]
fn isolated_owner_stops_before_takeover() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, _] = cluster.all();
    let referee = start_serving(&cluster, FILE);
    // Clients can still reach n3, so only the expiry of its lease stops it from serving them.
    let members = [n1.host(), n2.host()];
    cluster.lab().split(&[n3.host()], &members).unwrap();
    let owner = wait_for("the takeover", || online_on(n1, "web").filter(|owner| owner != "n3"));
    eventually("the isolated node to stop its groups", || {
        n3.try_status()
            .is_some_and(|status| status.groups.iter().all(|group| group.state.as_str() != "online"))
    });
    cluster.lab().heal().unwrap();
    cluster.wait_until_settled(&[n1, n2, n3]);
    assert_eq!(wait_for("n3 to see the owner", || online_on(n3, "web")), owner, "n3 must not resume");
    let number = owner.trim_start_matches('n').parse().unwrap();
    assert_owners(referee, &[3, number]);
}

#[test]
#[ignore = "cargo xtask test"]
fn frozen_owner_has_no_effect_after_lease_expiry() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, _] = cluster.all();
    let referee = start_serving(&cluster, FILE);
    n3.host().freeze().unwrap();
    let owner = wait_for("the takeover", || online_on(n1, "web").filter(|owner| owner != "n3"));
    n3.host().thaw().unwrap();
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_until_group_on(n3, "web", &owner);
    let number = owner.trim_start_matches('n').parse().unwrap();
    assert_owners(referee, &[3, number]);
}

#[test]
#[ignore = "cargo xtask test"]
fn daemon_restart_within_lease_interrupts_nothing() {
    let cluster = formed!(3 of 4);
    let [n1, _, n3, _] = cluster.all();
    let referee = start_serving(&cluster, FILE);
    let generation = group_status(n1, "web").generation;
    n3.kill();
    n3.start();
    n3.until("quorum", |status| status.quorum.has);
    wait_until_group_on(n1, "web", "n3");
    assert_eq!(group_status(n1, "web").generation, generation, "the ownership is unchanged");
    assert_owners(referee, &[3]);
}

#[test]
#[ignore = "cargo xtask test"]
fn monitor_without_daemon_stops_resources_at_lease_expiry() {
    let cluster = formed!(3 of 4);
    let [n1, _, n3, _] = cluster.all();
    let referee = start_serving(&cluster, FILE);
    n3.kill();
    let owner = wait_for("the takeover", || online_on(n1, "web").filter(|owner| owner != "n3"));
    eventually("the virtual IP to be removed from n3", || {
        let output = n3.host().command("ip").args(["-4", "addr", "show", "dev", "eth0"]).output().unwrap();
        !String::from_utf8_lossy(&output.stdout).contains(&ADDRESS.to_string())
    });
    let number = owner.trim_start_matches('n').parse().unwrap();
    assert_owners(referee, &[3, number]);
}

#[test]
#[ignore = "cargo xtask test"]
fn graceful_shutdown_hands_over_groups() {
    let cluster = formed!(3 of 4);
    let [n1, _, n3, _] = cluster.all();
    let referee = start_serving(&cluster, FILE);
    n3.stop();
    let owner = wait_for("web to move", || online_on(n1, "web"));
    assert_ne!(owner, "n3");
    let number = owner.trim_start_matches('n').parse().unwrap();
    assert_owners(referee, &[3, number]);
}

#[test]
#[ignore = "cargo xtask test"]
fn leader_change_moves_no_group() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, _] = cluster.all();
    let referee = start_serving(&cluster, FILE);
    let leader = cluster.wait_until_settled(&[n1, n2, n3]);
    // Place the group on a follower, so that killing the leader does not affect the owner.
    let owner = if leader.name() == "n3" { "n1" } else { "n3" };
    n1.run(&format!("group move web --to {owner}")).ok();
    wait_until_group_on(leader, "web", owner);
    let generation = group_status(leader, "web").generation;
    leader.kill();
    let rest = cluster.others(leader).into_iter().filter(|node| node.name() != "n4").collect::<Vec<_>>();
    cluster.wait_for_leader_among(&rest);
    leader.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    // A new leader shows the group as pending until the owner has reported to it.
    wait_until_group_on(rest[0], "web", owner);
    assert_eq!(group_status(rest[0], "web").generation, generation, "the ownership is unchanged");
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn failed_resource_restarts_locally_until_limit_then_fails_over() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, _] = cluster.all();
    let file = FILE.replace("name = \"app\"", "name = \"app\"\nrestarts = \"2 in 60m\"");
    let referee = start_serving(&cluster, &file);
    for restarts in 1..=2 {
        n2.run("resource fail web/app").ok();
        // Until the owner's report arrives, the leader still shows the resource as online.
        eventually("the restart to begin", || {
            n3.events_with_id(events::ResourceRestarting::ENTRY.id).len() >= restarts
        });
        wait_until_group_on(n1, "web", "n3");
        eventually("the restart", || {
            group_status(n1, "web").resources.iter().all(|resource| resource.state.as_str() == "online")
        });
    }
    n2.run("resource fail web/app").ok();
    let owner = wait_for("the failover", || online_on(n1, "web").filter(|owner| owner != "n3"));
    assert_ne!(owner, "n3");
    n3.run("resource clear web/app").ok();
    n3.run("resource restart web/app").ok();
    wait_until_group_on(n1, "web", &owner);
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn maintenance_mode_suspends_recovery() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, _] = cluster.all();
    let referee = start_serving(&cluster, FILE);
    n1.run("maintenance on").ok();
    n1.run("resource fail web/app").ok();
    n2.until("a failed resource", |status| {
        status
            .groups
            .iter()
            .any(|group| group.resources.iter().any(|resource| resource.state.as_str() == "failed"))
    });
    n2.run("maintenance off").ok();
    wait_until_group_on(n1, "web", "n3");
    assert_owners(referee, &[3]);
}

//! A wall clock that is wrong by a day is reported, but does not disrupt the cluster.

use crate::e2e::cluster::{Cluster, Node, wait_for};
use crate::e2e::failover::{FILE, online_on, wait_until_group_on};
use events::ClockDiffers;

const DAY_S: i64 = 86_400;

/// Sets the clock offset of a host. Records a skip and returns `false` if this machine cannot do that.
fn set_clock(test: &str, node: Node<'_>, seconds: i64) -> bool {
    match node.host().set_clock_offset(seconds) {
        Ok(()) => true,
        Err(error @ lab::LabError::Missing { .. }) => {
            lab::skip(test, &error.to_string());
            false
        }
        Err(error) => panic!("{error}"),
    }
}

/// Asserts that the node with the wrong clock accepts writes, and that all nodes report the clock difference.
fn assert_works_with_wrong_clock(cluster: &Cluster, wrong: Node<'_>) {
    let nodes: Vec<_> = cluster.nodes().collect();
    cluster.wait_until_settled(&nodes);
    let file = format!("[cluster]\nname = \"shop\"\n# by {}\n", wrong.name());
    wrong.apply(&file).ok();
    cluster.wait_until_settled(&nodes);
    assert_eq!(nodes[0].ok("export"), file);
    for node in cluster.others(wrong) {
        let event = node.wait_for_event(ClockDiffers::ENTRY);
        assert_eq!(event.fields["node"], wrong.name());
        let off_ms = event.fields["difference_ms"].as_i64().unwrap();
        assert!((off_ms.abs() - DAY_S * 1000).abs() < 60_000, "{off_ms}");
        assert!(node.status().alarms.iter().any(|alarm| alarm.event == ClockDiffers::ENTRY.id));
    }
    wrong.wait_for_event(ClockDiffers::ENTRY);
}

/// Asserts that a service that keeps failing on the node with the slow clock fails over. By that node's clock, each of
/// its failures has expired when the leader sees it.
fn assert_failures_count(observer: Node<'_>, slow: Node<'_>) {
    let file = format!(
        "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\npreferred_owners = ['{}']\n\
         [[group.resource]]\nname = 'app'\ntype = 'process'\n\
         command = ['/bin/sh', '-c', 'until test -e /run/broken; do sleep 0.1; done']\n",
        slow.name()
    );
    observer.apply(&file).ok();
    wait_until_group_on(observer, "web", slow.name());
    slow.sh("touch /run/broken");
    wait_for("the failover", || online_on(observer, "web").filter(|owner| owner != slow.name()));
}

#[test]
#[ignore = "cargo xtask test"]
fn node_with_slow_clock_joins_and_is_reported() {
    let cluster = hosts!(3);
    let [n1, n2, n3] = cluster.all();
    if !set_clock(test_name!(), n3, -DAY_S) {
        return;
    }
    cluster.form([1, 2]);
    n3.start();
    n3.join(n1);
    assert_works_with_wrong_clock(&cluster, n3);
    assert_failures_count(n1, n3);
    // A token created on a node with a correct clock is valid on the node with the wrong clock.
    n1.ok("node evict n2");
    n2.until("evicted", |status| status.membership.phase == api::Phase::Evicted);
    n2.join_with(n3, &n1.token("")).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
}

#[test]
#[ignore = "cargo xtask test"]
fn node_with_fast_clock_joins_and_reports_token_as_expired() {
    let cluster = hosts!(4);
    let [n1, _, n3, n4] = cluster.all();
    if !set_clock(test_name!(), n3, DAY_S) {
        return;
    }
    cluster.form([1, 2]);
    n3.start();
    n3.join(n1);
    n4.start();
    // By the clock of n3, the token expired yesterday. The error includes the expiry time, and the token remains valid
    // on nodes with a correct clock.
    let token = n1.token("");
    n4.join_with(n3, &token).refused(&["this token expired at"]);
    n3.wait_for_event(events::JoinTokenExpired::ENTRY);
    n4.join_with(n1, &token).ok();
    assert_works_with_wrong_clock(&cluster, n3);
}

#[test]
#[ignore = "cargo xtask test"]
fn wall_clock_steps_affect_neither_groups_nor_takeover() {
    let cluster = hosts!(3);
    for node in cluster.nodes() {
        if !set_clock(test_name!(), node, 0) {
            return;
        }
    }
    cluster.form(1..=3);
    let nodes = cluster.all::<3>();
    let leader = cluster.wait_until_settled(&nodes);
    leader.apply(FILE).ok();
    let owner = wait_for("web to be online", || online_on(leader, "web"));
    let generation = |node: Node<'_>| {
        node.status().groups.into_iter().find(|group| group.name == "web").map(|group| group.generation)
    };
    let before = generation(leader);
    for seconds in [DAY_S, -DAY_S, 0] {
        assert!(set_clock(test_name!(), leader, seconds));
        // The apply makes the leader plan with the changed clock.
        leader.apply(&format!("{FILE}# {seconds}\n")).ok();
        assert_eq!((online_on(leader, "web"), generation(leader)), (Some(owner.clone()), before));
    }
    let lost = nodes.into_iter().find(|node| node.name() == owner).unwrap();
    let rest = cluster.others(lost);
    lost.host().kill().unwrap();
    for (node, seconds) in rest.iter().zip([-DAY_S, DAY_S]) {
        assert!(set_clock(test_name!(), *node, seconds));
    }
    wait_for("the takeover", || online_on(rest[0], "web").filter(|next| *next != owner));
}

//! Nodes that stall for a while, and nodes that shut down gracefully.

use crate::e2e::cluster::{Cluster, Node};
use crate::e2e::failover::{FILE, start_serving};
use api::{NodeState, Phase};
use events::{DaemonStopped, LeadershipTransferred, NodeDown};
use lab::NetworkLock;
use std::time::Duration;

#[test]
#[ignore = "cargo xtask test"]
fn stalled_leader_is_replaced_and_resumes_as_a_follower() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    let old = cluster.wait_until_settled(&nodes);
    let others = cluster.others(old);
    old.host().freeze().unwrap();
    let new = cluster.wait_for_leader_among(&others);
    for other in &others {
        other.until("the old leader is down", |status| {
            status.nodes.iter().any(|node| node.name == old.name() && node.state == NodeState::Down)
        });
        // The status may show that before the event is logged, and a node that returns in between causes none.
        other.wait_for_event(NodeDown::ENTRY);
    }
    let file = "[cluster]\nname = \"shop\"\n# while one was stalled\n";
    others[1].apply(file).ok();

    old.host().thaw().unwrap();
    assert_eq!(
        cluster.wait_until_settled(&nodes).name(),
        new.name(),
        "the old leader must not take the leadership back"
    );
    assert_eq!(old.ok("export"), file);
    assert!(
        old.events_with_id(NodeDown::ENTRY.id).is_empty(),
        "the stalled node must not report the others as down"
    );
}

#[test]
#[ignore = "cargo xtask test"]
fn stalled_daemon_is_reported_down_and_resumes_as_a_member() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    let leader = cluster.wait_until_settled(&nodes);
    let follower = cluster.others(leader)[0];
    follower.daemon().freeze().unwrap();
    leader.until("the follower is down", |status| {
        status.nodes.iter().any(|node| node.state == NodeState::Down)
    });
    leader.apply("[cluster]\nname = \"shop\"\n# without it\n").ok();
    follower.daemon().thaw().unwrap();
    assert_eq!(cluster.wait_until_settled(&nodes).name(), leader.name(), "the leader must not be deposed");
    assert_eq!(follower.status().membership.phase, Phase::Member);
}

#[test]
#[ignore = "cargo xtask test"]
fn held_rtnl_lock_does_not_stall_the_cluster() {
    let Some(lab) = lab::exclusive_or_skip(test_name!(), 4) else { return };
    let cluster = Cluster::on(test_name!(), lab);
    cluster.form(1..=3);
    let referee = start_serving(&cluster, FILE);
    let nodes: [Node<'_>; 3] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    cluster.wait_until_settled(&nodes);
    let generation = || nodes[0].status().groups[0].generation;
    let (calm, before) = (cluster.stability_snapshot(), generation());
    // Hold the lock for longer than any lease. It is global to the machine, so it affects all three nodes.
    let held = match NetworkLock::hold() {
        Ok(held) => held,
        Err(error) => return lab::skip(test_name!(), &format!("no userfaultfd: {error}")),
    };
    for _ in 0..6 {
        std::thread::sleep(Duration::from_millis(500));
        nodes.iter().for_each(|node| drop(node.ok("token create")));
    }
    drop(held);
    cluster.wait_until_settled(&nodes);
    calm.assert_undisturbed();
    assert_eq!(generation(), before, "the group must not move");
    assert_eq!(referee.end().multiple_owners(), []);
}

#[test]
#[ignore = "cargo xtask test"]
fn sigterm_hands_the_leadership_over_before_the_daemon_stops() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    let old = cluster.wait_until_settled(&nodes);
    let others = cluster.others(old);
    old.stop();
    assert!(
        !old.within(|| std::fs::exists("/run/steadfast/steadfast.sock")).unwrap(),
        "the socket must be removed"
    );
    let new = cluster.wait_for_leader_among(&others);
    others[0].apply("[cluster]\nname = \"shop\"\n# under the next one\n").ok();
    old.start();
    cluster.wait_until_settled(&nodes);
    let event = old.wait_for_event(LeadershipTransferred::ENTRY);
    assert_eq!((&event.fields["from"], &event.fields["to"]), (&old.name().into(), &new.name().into()));
    assert_eq!(old.wait_for_event(DaemonStopped::ENTRY).fields["reason"], "SIGTERM");
    assert!(old.events_with_id(events::UncleanStop::ENTRY.id).is_empty());
}

#[test]
#[ignore = "cargo xtask test"]
fn cluster_restarts_after_a_graceful_shutdown_of_all_daemons() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    let file = "[cluster]\nname = \"shop\"\n# over a whole stop\n";
    nodes[0].apply(file).ok();
    nodes.iter().for_each(|node| node.daemon().terminate().unwrap());
    nodes.iter().for_each(|node| node.stop());
    for node in nodes {
        node.start();
    }
    cluster.wait_until_settled(&nodes);
    assert_eq!(nodes[2].ok("export"), file);
}

//! A cluster with more than 16 members, in which learners send each other only rotating heartbeats.

use crate::e2e::cluster::{Cluster, Node};
use api::{NodeState, Status};
use events::NodeDown;

fn down_nodes(status: &Status) -> Vec<&str> {
    status.nodes.iter().filter(|node| node.state == NodeState::Down).map(|node| node.name.as_str()).collect()
}

#[test]
#[ignore = "cargo xtask test"]
fn learner_detects_the_loss_and_the_return_of_another_learner() {
    let _slot = lab::Slot::exclusive().unwrap();
    let cluster = Cluster::in_process(test_name!(), 17);
    let nodes = cluster.all::<17>();
    cluster.form([1]);
    nodes[0].apply("[cluster]\nname = \"shop\"\nprofile = \"patient\"\n").ok();
    // A restart switches the timers at once, instead of during a join.
    nodes[0].stop();
    nodes[0].start();
    cluster.wait_until_settled(&nodes[..1]);
    for node in &nodes[1..] {
        node.start();
        node.join(nodes[0]);
    }
    let status = cluster.wait_until_settled(&nodes).until("seven voters", |status| status.quorum.votes == 7);
    let is_learner =
        |node: &Node<'_>| status.nodes.iter().any(|shown| shown.name == node.name() && !shown.voter);
    let mut learners: Vec<_> = nodes.into_iter().filter(is_learner).collect();
    assert_eq!(learners.len(), 10);
    let lost = learners.remove(0);
    let losses = |learner: &Node<'_>| learner.events_with_id(NodeDown::ENTRY.id).len();
    let expected: Vec<_> = learners.iter().map(|learner| losses(learner) + 1).collect();

    lost.kill();
    for learner in &learners {
        learner.until("only the killed learner is down", |status| down_nodes(status) == [lost.name()]);
    }
    lost.start();
    cluster.wait_until_settled(&nodes);
    assert_eq!(learners.iter().map(losses).collect::<Vec<_>>(), expected, "a running node was reported down");
}

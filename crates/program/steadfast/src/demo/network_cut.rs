//! The scenario `network-cut`: one of two networks fails without effect; then the leader is isolated.

use super::DemoError;
use super::machines::{NODES, node_name, other_nodes};
use super::runner::{Demo, check};
use api::{NodeState, NodeStatus, Phase, UpDown};
use lab::{Network, Traffic};

pub(super) fn run(demo: &mut Demo) -> Result<(), DemoError> {
    demo.narrator.title("Network failures")?;
    let leader = demo.wait_for_leader(&NODES)?;
    cut_first_network(demo, leader)?;
    isolate_leader(demo, leader)
}

fn cut_first_network(demo: &mut Demo, leader: u8) -> Result<(), DemoError> {
    demo.narrator.step("The switch of the first network, 10.99.0.0/24, fails and drops all frames.")?;
    for node in NODES {
        demo.lab()?.cut(Traffic::of_host(demo.host(node)?).on(Network::First))?;
    }
    for node in NODES {
        demo.wait_for_status(node, "its peers are up on the second network only", |status| {
            status.nodes.iter().filter(|peer| peer.name != node_name(node)).all(|peer| {
                let states: Vec<_> = peer.networks.iter().map(|network| network.state).collect();
                peer.state == NodeState::Up && states == [UpDown::Down, UpDown::Up]
            })
        })?;
    }
    demo.run(1, "steadfast status")?;
    demo.run(1, "steadfast token create --node n8")?;
    let unchanged = format!("{} remains the leader", node_name(leader));
    check(demo.wait_for_leader(&NODES)? == leader, &unchanged)?;
    demo.narrator.checked(&format!("all nodes are up, changes are accepted, and {unchanged}"))?;
    restore_networks(demo, "The switch is repaired.")
}

fn isolate_leader(demo: &mut Demo, old: u8) -> Result<(), DemoError> {
    let (old_name, others) = (node_name(old), other_nodes(old));
    demo.narrator.step(&format!("The leader, {old_name}, is disconnected from both networks."))?;
    demo.lab()?.isolate(demo.host(old)?)?;
    let new = demo.wait_for_leader(&others)?;
    let new_name = node_name(new);
    demo.wait_for_status(old, "it has no quorum and both peers are missing", |status| {
        status.membership.phase == Phase::NoQuorum && status.quorum.missing.len() == others.len()
    })?;
    demo.run(old, "steadfast status")?;
    let error = demo.run_rejected(old, "steadfast token create")?;
    let names_peers = others.iter().all(|node| error.contains(&node_name(*node)));
    check(error.contains("quorum") && names_peers, "the error names the missing nodes")?;
    demo.narrator
        .checked(&format!("{old_name} has no quorum; it responds to queries and rejects changes"))?;

    demo.narrator.step("The other two nodes have a majority and continue to accept changes.")?;
    demo.run(new, "steadfast token create --node n9")?;
    demo.narrator.checked(&format!("{new_name} is the new leader"))?;

    let revision = demo.wait_for_status(new, "it has quorum", |status| status.quorum.has)?.revision;
    restore_networks(demo, &format!("{old_name} is reconnected and becomes a follower."))?;
    demo.wait_for_status(old, "it has caught up", |status| status.revision >= revision)?;
    check(demo.wait_for_leader(&NODES)? == new, &format!("{new_name} remains the leader"))?;
    check(demo.run(old, "steadfast token list")?.contains("n9"), "the old leader has the change")?;
    demo.narrator.checked(&format!("{old_name} has the change that it missed; {new_name} remains the leader"))
}

fn restore_networks(demo: &mut Demo, step: &str) -> Result<(), DemoError> {
    demo.narrator.step(step)?;
    demo.lab()?.heal()?;
    let is_fully_up = |node: &NodeStatus| {
        node.state == NodeState::Up && node.networks.iter().all(|network| network.state == UpDown::Up)
    };
    for node in NODES {
        demo.wait_for_status(node, "all nodes are up on all networks", |status| {
            status.quorum.has && status.nodes.iter().all(is_fully_up)
        })?;
    }
    demo.run(1, "steadfast node list").map(drop)
}

//! Network failures: the loss of one of two networks is tolerated, and an isolated node detects its isolation.

use crate::e2e::cluster::{Cluster, Node, eventually};
use api::{NodeState, Phase, UpDown};
use events::{PeerNetworkBack, PeerNetworkLost, QuorumLost, QuorumRegained};
use lab::{Network, Traffic};

fn lose_network(cluster: &Cluster, network: Network) {
    for host in cluster.lab().hosts() {
        cluster.lab().cut(Traffic::of_host(host).on(network)).unwrap();
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn loss_of_either_network_is_reported_and_causes_no_failover() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    cluster.wait_until_settled(&nodes);
    let calm = cluster.stability_snapshot();
    for (index, network) in Network::ALL.into_iter().enumerate() {
        lose_network(&cluster, network);
        for node in nodes {
            node.until("one network is down and the other is up", |status| {
                let seen = status.nodes.iter().filter(|other| other.name != node.name());
                seen.clone().all(|other| {
                    other.state == NodeState::Up
                        && other.networks[index].state == UpDown::Down
                        && other.networks[1 - index].state == UpDown::Up
                })
            });
            let file = format!("[cluster]\nname = \"shop\"\n# {} without {network:?}\n", node.name());
            node.apply(&file).ok();
        }
        cluster.wait_until_settled(&nodes);
        calm.assert_undisturbed();
        cluster.lab().heal().unwrap();
        for node in nodes {
            node.until("both networks are up", |status| {
                status
                    .nodes
                    .iter()
                    .flat_map(|other| &other.networks)
                    .all(|network| network.state == UpDown::Up)
            });
        }
    }
    for node in nodes {
        let recoveries = || node.events_with_id(PeerNetworkBack::ENTRY.id).len();
        eventually("all recoveries to be logged", || recoveries() >= 4);
        assert_eq!(node.events_with_id(PeerNetworkLost::ENTRY.id).len(), 4, "two peers, two networks");
        assert_eq!(recoveries(), 4);
    }
    calm.assert_undisturbed();
}

#[test]
#[ignore = "cargo xtask test"]
fn pulled_cable_is_attributed_to_its_node_and_causes_no_failover() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    cluster.wait_until_settled(&nodes);
    let calm = cluster.stability_snapshot();
    cluster.lab().link_down(nodes[1].host(), Network::First).unwrap();
    for (number, node) in nodes.iter().enumerate().filter(|(number, _)| *number != 1) {
        node.until("only the first network of n2 is down", |status| {
            let down = |at: usize, network: usize| status.nodes[at].networks[network].state == UpDown::Down;
            down(1, 0) && !down(1, 1) && !down(2 - number, 0) && !down(number, 0)
        });
    }
    nodes[1].until("n2 reports its own first network as down", |status| {
        status.nodes[1].networks[0].state == UpDown::Down && status.nodes[1].state == NodeState::Up
    });
    nodes[1].apply("[cluster]\nname = \"shop\"\n# with one cable\n").ok();
    cluster.lab().heal().unwrap();
    cluster.wait_until_settled(&nodes);
    calm.assert_undisturbed();
}

#[test]
#[ignore = "cargo xtask test"]
fn isolated_leader_is_replaced_and_rejoins_without_lost_writes() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    let old = cluster.wait_until_settled(&nodes);
    let others = cluster.others(old);
    old.apply("[cluster]\nname = \"shop\"\n# before the cut\n").ok();
    cluster.lab().isolate(old.host()).unwrap();

    let new = cluster.wait_for_leader_among(&others);
    assert_ne!(new.name(), old.name());
    let file = "[cluster]\nname = \"shop\"\n# during the cut\n";
    others[0].apply(file).ok();
    let alone = old.until("no quorum", |status| status.membership.phase == Phase::NoQuorum);
    assert!(alone.leader.is_none() && !alone.quorum.has, "{alone:?}");
    let own = alone.nodes.iter().find(|node| node.name == old.name()).unwrap();
    assert_eq!(own.state, NodeState::Isolated);
    old.apply("[cluster]\nname = \"shop\"\n# on the wrong side\n").refused(&["no quorum"]);
    assert!(old.ok("export").contains("before the cut"), "reads still work");
    old.wait_for_event(QuorumLost::ENTRY);

    cluster.lab().heal().unwrap();
    cluster.wait_until_settled(&nodes);
    for node in nodes {
        assert_eq!(node.ok("export"), file, "at {}", node.name());
    }
    old.wait_for_event(QuorumRegained::ENTRY);
}

#[test]
#[ignore = "cargo xtask test"]
fn isolated_follower_rejoins_without_deposing_the_leader() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    let leader = cluster.wait_until_settled(&nodes);
    let others = cluster.others(leader);
    let (cut, stays) = (others[0], others[1]);
    let changes_before = leader_changes(leader);
    cluster.lab().isolate(cut.host()).unwrap();
    cut.until("no quorum", |status| status.membership.phase == Phase::NoQuorum);
    stays.apply("[cluster]\nname = \"shop\"\n# without it\n").ok();
    cluster.lab().heal().unwrap();
    assert_eq!(cluster.wait_until_settled(&nodes).name(), leader.name());
    assert_eq!(leader_changes(leader), changes_before, "the term must not change");
}

fn leader_changes(node: Node<'_>) -> usize {
    node.events(&format!("--id {}", events::LeaderChanged::ENTRY.id)).len()
}

#[test]
#[ignore = "cargo xtask test"]
fn leader_that_can_send_but_not_receive_is_replaced() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    let old = cluster.wait_until_settled(&nodes);
    let others = cluster.others(old);
    for other in &others {
        cluster.lab().cut(Traffic::one_way(other.host(), old.host())).unwrap();
    }
    cluster.wait_for_leader_among(&others);
    others[1].apply("[cluster]\nname = \"shop\"\n# one way only\n").ok();
    old.until("no quorum", |status| !status.quorum.has);
    cluster.lab().heal().unwrap();
    cluster.wait_until_settled(&nodes);
    assert_eq!(old.ok("export"), "[cluster]\nname = \"shop\"\n# one way only\n");
}

#[test]
#[ignore = "cargo xtask test"]
fn five_percent_packet_loss_allows_writes_and_marks_no_node_down() {
    let cluster = formed!(3);
    let nodes = cluster.all::<3>();
    cluster.wait_until_settled(&nodes);
    for host in cluster.lab().hosts() {
        cluster.lab().lose(Traffic::of_host(host), 25).unwrap();
    }
    for round in 0..10 {
        let file = format!("[cluster]\nname = \"shop\"\n# {round}\n");
        eventually("a write succeeds despite packet loss", || nodes[round % 3].apply(&file).code == Some(0));
    }
    let down = events::NodeDown::ENTRY.id;
    for node in nodes {
        assert!(node.events_with_id(down).is_empty(), "{:?}", node.events_with_id(down));
    }
    cluster.lab().heal().unwrap();
    cluster.wait_until_settled(&nodes);
}

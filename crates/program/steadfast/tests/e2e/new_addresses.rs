//! All members restart with new addresses at once.

use crate::e2e::cluster::{Cluster, Node, eventually};
use crate::e2e::witness::{FILE, add_witness};
use api::DiscoveredAddress;
use lab::Network;

/// Replaces the addresses of a host with those that end in `last_byte`, on its interfaces and in its configuration.
fn renumber_host(node: Node<'_>, last_byte: u8) {
    let mut config = node.default_config();
    for (index, network) in Network::ALL.into_iter().enumerate() {
        let (old, new) = (node.host().ipv4(network), format!("10.99.{index}.{last_byte}"));
        let script = format!("ip addr del {old}/24 dev eth{index}; ip addr add {new}/24 dev eth{index}");
        assert!(node.host().command("sh").args(["-ec", &script]).status().unwrap().success());
        config = config.replace(&old.to_string(), &new);
    }
    node.configure(&config);
}

/// Waits until the nodes have quorum, and each has recorded its new addresses in the cluster database.
fn wait_until_recorded(cluster: &Cluster, nodes: &[Node<'_>], members: usize) {
    cluster.wait_until_settled(nodes);
    eventually("all new addresses to be recorded", || {
        nodes
            .iter()
            .all(|node| node.events_with_id(events::NodeConfigurationChanged::ENTRY.id).len() == members)
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn two_nodes_and_a_witness_find_each_other_at_new_addresses() {
    let cluster = formed!(2 of 3);
    let [n1, n2, witness] = add_witness(&cluster);
    n1.apply(FILE).ok();
    for node in [n1, n2, witness] {
        node.kill();
        renumber_host(node, 100 + node.host().number());
    }
    let start_all = || {
        n1.start();
        n2.start();
        witness.start_witness();
    };
    start_all();
    n1.until("the advice", |status| {
        status.membership.next.as_ref().is_some_and(|next| next.contains("node discover"))
    });
    let stderr = n1.run("node discover 10.99.0.101 10.99.1.102 10.99.0.103:7400").exited(0).stderr;
    assert!(stderr.contains("(n2): connected") && stderr.contains("(n3): connected"), "{stderr}");
    wait_until_recorded(&cluster, &[n1, n2], 3);

    [n1, n2, witness].into_iter().for_each(Node::kill);
    start_all();
    for node in [n1, n2] {
        node.until("three votes", |status| status.quorum.has && status.quorum.present == 3);
    }
    eventually("the group to run", || crate::e2e::failover::online_on(n2, "web").is_some());

    n1.sh("ip addr del 10.99.0.101/24 dev eth0; ip addr del 10.99.1.101/24 dev eth1");
    let status = n1.until("n1 reports its own addresses", |status| {
        status.membership.text == "no quorum: no interface of n1 has its address 10.99.0.101 or 10.99.1.101"
    });
    assert!(status.alarms.iter().any(|alarm| alarm.event == events::InterfaceFailed::ENTRY.id), "{status:?}");
    assert!(status.membership.next.is_some_and(|next| next.contains("ip address")));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn five_nodes_that_exchange_their_addresses_are_found_from_one_node() {
    let cluster = formed!(5);
    let nodes = cluster.all::<5>();
    nodes.into_iter().for_each(Node::kill);
    for node in nodes {
        renumber_host(node, node.host().number() % 5 + 1);
    }
    for node in nodes {
        node.start();
    }
    nodes[0].until("no quorum", |status| status.membership.phase == api::Phase::NoQuorum);
    nodes[0].ok("node discover 10.99.0.1 10.99.0.3 10.99.0.4 10.99.0.5");
    wait_until_recorded(&cluster, &nodes, 5);
    nodes[3].apply(FILE).ok();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn discovery_reports_addresses_without_a_member_and_rejects_invalid_requests() {
    let cluster = in_process!(2 of 3);
    let [n1, n2, other] = cluster.all();
    other.start();
    other.run("node discover 10.99.0.1").refused(&["not a member"]);
    other.ok("init --name shop");
    let output = n1.run("node discover 10.99.0.2 10.99.0.3 10.99.0.2:7401 --json").exited(1).stdout;
    let results: Vec<DiscoveredAddress> = serde_json::from_str(&output).unwrap();
    let outcomes: Vec<_> =
        results.iter().map(|result| (result.member.as_deref(), result.problem.is_some())).collect();
    assert_eq!(outcomes, [(Some("n2"), false), (None, true), (None, true)], "{results:?}");
    n1.run("node discover n2.example.org").exited(2);
    for addresses in [Vec::new(), vec!["n2"], vec!["10.99.0.2:7400"; 257]] {
        let request = serde_json::json!({ "addresses": addresses }).to_string();
        assert_eq!(n1.request_locally("POST", api::endpoints::DISCOVER_MEMBERS.path, &request).status, 400);
    }
    cluster.wait_until_settled(&[n1, n2]);
}

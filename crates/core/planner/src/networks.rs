//! The networks over which nodes reach each other, and the effect of losing one of them.
//!
//! Nodes communicate over every network that they share, so the loss of one network moves nothing while they share
//! another. A node that shares no network with a majority must stop its groups. A voting tiebreaker counts toward the
//! majority of the nodes that reach it.
//!
//! Virtual IPs are a separate matter: clients on the failed network cannot reach them, wherever the group runs. This
//! is reported but causes no move, because the address would be just as unreachable on another node.

use crate::view::{NodeAvailability, NodeView, View};
use model::desired::{BuiltinCheck, CheckSpec, ClusterSpec, Value};
use model::{GroupName, Network, NodeName, ResourceName};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The names of all networks to which any node is attached.
pub(crate) fn network_names(view: &View) -> BTreeSet<&str> {
    view.nodes.iter().flat_map(|node| node.networks.keys()).map(String::as_str).collect()
}

/// Resolves a network name, or a node's address on a network, to the network name.
pub(crate) fn resolve_network<'v>(view: &'v View, text: &str) -> Option<&'v str> {
    let address: Option<IpAddr> = text.parse().ok();
    let matches = |(name, on): &(&String, &IpAddr)| *name == text || Some(**on) == address;
    let mut all = view.nodes.iter().flat_map(|node| &node.networks);
    all.find(matches).map(|(name, _)| name.as_str())
}

/// Removes a network from the view. Nodes that no longer reach a majority become isolated.
pub(crate) fn remove_network(view: &mut View, name: &str) {
    let alone = has_sole_survivor(view);
    for node in &mut view.nodes {
        node.networks.remove(name);
    }
    view.witness.remove(name);
    if !alone {
        isolate_minorities(view);
    }
}

/// Fails the checks of the interfaces on a network, as the loss of its switch does.
pub(crate) fn fail_interface_checks(spec: &ClusterSpec, view: &mut View, name: &str) {
    for node in &mut view.nodes {
        let Some(interface) = node.interfaces.get(name) else { continue };
        let tests_interface = Some(BuiltinCheck::Interface(interface.clone()));
        let failed = spec.checks.iter().filter(|it| it.builtin == tests_interface && it.runs_on(&node.name));
        node.attributes.extend(failed.map(|check| (check.name.to_string(), CheckSpec::FAILED.to_owned())));
    }
}

/// Marks nodes as down simultaneously. If the survivors have no majority, they become isolated. Without network
/// information, as in offline planning, no node is assumed to be isolated.
pub(crate) fn mark_nodes_down(view: &mut View, names: &[NodeName]) {
    let is_known = !has_sole_survivor(view) && view.nodes.iter().any(|node| !node.networks.is_empty());
    for node in view.nodes.iter_mut().filter(|node| names.contains(&node.name)) {
        node.availability = NodeAvailability::Down;
    }
    if is_known {
        isolate_minorities(view);
    }
}

/// Whether exactly one of several nodes is still available, which implies that it holds the only vote.
fn has_sole_survivor(view: &View) -> bool {
    view.nodes.len() > 1 && view.nodes.iter().filter(|node| is_node_available(node)).count() == 1
}

fn isolate_minorities(view: &mut View) {
    let majority = quorate_nodes(view);
    for node in view.nodes.iter_mut().filter(|node| is_node_available(node)) {
        if !majority.contains(&node.name) {
            view.conditions.before_isolation.insert(node.name.clone(), node.availability);
            node.availability = NodeAvailability::Isolated;
        }
    }
}

/// Describes the connectivity that remains after the loss of a network.
pub(crate) fn describe_remaining_connectivity(view: &View, name: &str) -> String {
    let mut result = view.clone();
    remove_network(&mut result, name);
    let available = |node: &&NodeView| is_node_available(node);
    let others: BTreeSet<&str> = result
        .nodes
        .iter()
        .filter(available)
        .flat_map(|node| node.networks.keys())
        .map(String::as_str)
        .collect();
    let others = others.into_iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(" and ");
    let cut_off: Vec<&str> = view
        .nodes
        .iter()
        .zip(&result.nodes)
        .filter(|(before, after)| is_node_available(before) && !is_node_available(after))
        .map(|(before, _)| before.name.as_str())
        .collect();
    match cut_off.as_slice() {
        [] if others.is_empty() => "a single node needs no network".to_owned(),
        [] => format!("the nodes can still reach each other over network {others}"),
        all if !result.nodes.iter().any(is_node_available) => match all {
            [name] => format!("{name} cannot reach any other node"),
            _ => "no node can reach a majority, so all nodes lose quorum and stop their groups".to_owned(),
        },
        all if others.is_empty() => format!("the only voter continues without {}", all.join(", ")),
        [name] => format!("{name} is cut off from the majority, which continues over network {others}"),
        several => {
            format!(
                "{} are cut off from the majority, which continues over network {others}",
                several.join(", ")
            )
        }
    }
}

/// The virtual IPs on the named network: their subnet contains a node's address on it, or they name its interface.
pub(crate) fn virtual_ips_on<'s>(
    spec: &'s ClusterSpec,
    view: &View,
    name: &str,
) -> Vec<(&'s GroupName, &'s ResourceName, IpAddr)> {
    let nodes: Vec<IpAddr> = view.nodes.iter().filter_map(|node| node.networks.get(name).copied()).collect();
    let resources = spec
        .groups
        .iter()
        .flat_map(|group| group.resources.iter().map(move |resource| (&group.name, resource)));
    let address = |(group, resource): (&'s GroupName, &'s model::desired::ResourceSpec)| {
        let keys = resource.kind.facts().virtual_ip?;
        let Some(Value::Text(text)) = resource.parameters.get(keys.address) else { return None };
        let network: Network = text.parse().ok()?;
        let is_on_interface = matches!(resource.parameters.get(keys.interface), Some(Value::Text(interface))
            if view.nodes.iter().any(|node| node.interfaces.get(name) == Some(interface)));
        let is_on_network = is_on_interface || nodes.iter().any(|node| network_contains(network, *node));
        is_on_network.then_some((group, &resource.name, network.address))
    };
    resources.filter_map(address).collect()
}

/// Whether an address is in a network.
fn network_contains(network: Network, address: IpAddr) -> bool {
    match (network.address, address) {
        (IpAddr::V4(base), IpAddr::V4(other)) => {
            let differ = base.to_bits() ^ other.to_bits();
            differ.leading_zeros() >= u32::from(network.prefix_bits)
        }
        (IpAddr::V6(base), IpAddr::V6(other)) => {
            let differ = base.to_bits() ^ other.to_bits();
            differ.leading_zeros() >= u32::from(network.prefix_bits)
        }
        _ => false,
    }
}

/// Whether the node is a full member with quorum.
fn is_node_available(node: &NodeView) -> bool {
    crate::placement::is_available(node.availability)
}

/// The nodes that keep quorum: the best-connected voter that reaches a majority of the votes, and all nodes that reach
/// it. Empty if there is no such voter.
fn quorate_nodes(view: &View) -> BTreeSet<NodeName> {
    let conditions = &view.conditions;
    let (voters, tiebreaker_votes) = voting_members(view);
    let votes = voters.len() + usize::from(tiebreaker_votes);
    let available = || view.nodes.iter().filter(|node| is_node_available(node));
    let can_vote = |name: &NodeName| {
        voters.contains(name) && !conditions.impaired.contains(name) && !conditions.full_disks.contains(name)
    };
    let is_tiebreaker_lost = view.nodes.iter().any(|node| {
        node.availability == NodeAvailability::Down && conditions.tiebreaker_hosts.contains_key(&node.name)
    });
    let followers_of = |leader: &NodeView| {
        let reaches = |node: &&NodeView| {
            let shares_network = node.networks.keys().any(|name| leader.networks.contains_key(name));
            node.name == leader.name
                || (shares_network && !conditions.is_link_broken(&leader.name, &node.name))
        };
        // A node that cannot store the next change stops following, so it takes over no group either.
        let can_store = |node: &&NodeView| !conditions.full_disks.contains(&node.name);
        let followers: BTreeSet<NodeName> =
            available().filter(reaches).filter(can_store).map(|node| node.name.clone()).collect();
        let has_tiebreaker = tiebreaker_votes
            && !is_tiebreaker_lost
            && leader.networks.keys().any(|name| view.witness.contains_key(name))
            && !conditions.without_tiebreaker.contains(&leader.name);
        let reached = voters.iter().filter(|voter| followers.contains(**voter) && can_vote(voter));
        let present = reached.count() + usize::from(has_tiebreaker);
        (present * 2 > votes).then_some(followers)
    };
    let (total, mut largest) = (available().count(), BTreeSet::new());
    for followers in available().filter(|node| can_vote(&node.name)).filter_map(followers_of) {
        largest = std::cmp::max_by_key(followers, largest, BTreeSet::len);
        if largest.len() == total {
            break;
        }
    }
    largest
}

/// The voting nodes, and whether a tiebreaker votes. If the voters are unknown, all members are assumed to vote, and
/// a tiebreaker is assumed to vote if their number is even.
fn voting_members(view: &View) -> (BTreeSet<&NodeName>, bool) {
    if !view.conditions.voters.is_empty() {
        return (view.conditions.voters.iter().collect(), view.conditions.tiebreaker.is_some());
    }
    if let Some(voter) = &view.only_voter {
        return (BTreeSet::from([voter]), false);
    }
    let members = view.nodes.iter().filter(|node| node.availability != NodeAvailability::Joining);
    let voters: BTreeSet<&NodeName> = members.map(|node| &node.name).collect();
    let tiebreaker_votes = voters.len().is_multiple_of(2) && !view.witness.is_empty();
    (voters, tiebreaker_votes)
}

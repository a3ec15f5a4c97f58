//! The networks over which nodes reach each other, and the effect of losing one of them.
//!
//! The nodes speak over every network that they share. As long as they share another, the loss of one
//! moves nothing. Whoever shares none with a majority has to stop what it runs. A tiebreaker that votes counts for the
//! majority of the nodes that reach it.
//!
//! Addresses of groups are another matter: whoever comes to one over the network that failed does not
//! reach it any more, wherever the group is. That is told, and moves nothing either: it would be reached
//! no better on another node.

use crate::view::{NodeView, Standing, View};
use model::desired::{ClusterSpec, Value};
use model::{GroupName, Network, NodeName, ResourceName};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The networks that any node is on, by name.
pub(crate) fn names(view: &View) -> BTreeSet<&str> {
    view.nodes.iter().flat_map(|node| node.networks.keys()).map(String::as_str).collect()
}

/// The name of a network, given that or the address of a node on it.
pub(crate) fn named<'v>(view: &'v View, text: &str) -> Option<&'v str> {
    let address: Option<IpAddr> = text.parse().ok();
    let is_meant = |(name, on): &(&String, &IpAddr)| *name == text || Some(**on) == address;
    let mut all = view.nodes.iter().flat_map(|node| &node.networks);
    all.find(is_meant).map(|(name, _)| name.as_str())
}

/// Takes a network away. Nodes that hear no majority any more are isolated.
pub(crate) fn lose(view: &mut View, name: &str) {
    let alone = votes_alone(view);
    for node in &mut view.nodes {
        node.networks.remove(name);
    }
    view.witness.remove(name);
    if !alone {
        isolate_minorities(view);
    }
}

/// Takes nodes away at once. If the others are no majority, they have to stop too. Without knowledge of the networks, as
/// for a file alone, no node is assumed to be cut off.
pub(crate) fn lose_nodes(view: &mut View, names: &[NodeName]) {
    let is_known = !votes_alone(view) && view.nodes.iter().any(|node| !node.networks.is_empty());
    for node in view.nodes.iter_mut().filter(|node| names.contains(&node.name)) {
        node.standing = Standing::Down;
    }
    if is_known {
        isolate_minorities(view);
    }
}

/// Whether one of several nodes is left, and goes on: it has the only vote by now.
fn votes_alone(view: &View) -> bool {
    view.nodes.len() > 1 && view.nodes.iter().filter(|node| is_there(node)).count() == 1
}

fn isolate_minorities(view: &mut View) {
    let majority = majority(view);
    for node in view.nodes.iter_mut().filter(|node| is_there(node)) {
        if !majority.contains(&node.name) {
            node.standing = Standing::Isolated;
        }
    }
}

/// What the loss of a network would leave, in words.
pub(crate) fn leaves(view: &View, name: &str) -> String {
    let mut then = view.clone();
    lose(&mut then, name);
    let there = |node: &&NodeView| is_there(node);
    let others: BTreeSet<&str> =
        then.nodes.iter().filter(there).flat_map(|node| node.networks.keys()).map(String::as_str).collect();
    let others = others.into_iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(" and ");
    let cut_off: Vec<&str> = view
        .nodes
        .iter()
        .zip(&then.nodes)
        .filter(|(before, after)| is_there(before) && !is_there(after))
        .map(|(before, _)| before.name.as_str())
        .collect();
    match cut_off.as_slice() {
        [] if others.is_empty() => "a node alone needs no network".to_owned(),
        [] => format!("the nodes still hear each other over network {others}"),
        all if !then.nodes.iter().any(is_there) => match all {
            [one] => format!("{one} hears no other node"),
            _ => "no node hears a majority of the others any more: a node without quorum stops its groups"
                .to_owned(),
        },
        [one] => format!("{one} is cut off from the majority, which goes on over network {others}"),
        some => {
            format!("{} are cut off from the majority, which goes on over network {others}", some.join(", "))
        }
    }
}

/// Addresses of groups that are in a network.
pub(crate) fn addresses<'s>(
    spec: &'s ClusterSpec,
    view: &View,
    name: &str,
) -> Vec<(&'s GroupName, &'s ResourceName, IpAddr)> {
    let nodes: Vec<IpAddr> = view.nodes.iter().filter_map(|node| node.networks.get(name).copied()).collect();
    let resources =
        spec.groups.iter().flat_map(|group| group.resources.iter().map(move |one| (&group.name, one)));
    let address = |(group, one): (&'s GroupName, &'s model::desired::ResourceSpec)| {
        let Some(Value::Text(text)) = one.parameters.get("address") else { return None };
        let network: Network = text.parse().ok()?;
        let is_in_it = nodes.iter().any(|node| holds(network, *node));
        (one.kind.as_str() == "ip-address" && is_in_it).then_some((group, &one.name, network.address))
    };
    resources.filter_map(address).collect()
}

/// Whether an address is in a network.
fn holds(network: Network, address: IpAddr) -> bool {
    match (network.address, address) {
        (IpAddr::V4(one), IpAddr::V4(other)) => {
            let differ = one.to_bits() ^ other.to_bits();
            differ.leading_zeros() >= u32::from(network.prefix_bits)
        }
        (IpAddr::V6(one), IpAddr::V6(other)) => {
            let differ = one.to_bits() ^ other.to_bits();
            differ.leading_zeros() >= u32::from(network.prefix_bits)
        }
        _ => false,
    }
}

/// A node that runs something and hears others, if there is a way.
fn is_there(node: &NodeView) -> bool {
    crate::placement::is_there(node.standing)
}

/// The nodes that keep quorum: the best-connected voter that reaches a majority of the votes, and all nodes that reach it.
/// Empty if there is no such voter.
fn majority(view: &View) -> BTreeSet<NodeName> {
    let conditions = &view.conditions;
    let (voters, tiebreaker_votes) = electorate(view);
    let votes = voters.len() + usize::from(tiebreaker_votes);
    let available = || view.nodes.iter().filter(|node| is_there(node));
    let can_vote = |name: &NodeName| {
        voters.contains(name) && !conditions.impaired.contains(name) && !conditions.full_disks.contains(name)
    };
    let followers_of = |leader: &NodeView| {
        let reaches = |node: &&NodeView| {
            let shares_network = node.networks.keys().any(|name| leader.networks.contains_key(name));
            node.name == leader.name
                || (shares_network && !conditions.is_link_broken(&leader.name, &node.name))
        };
        let followers: BTreeSet<NodeName> =
            available().filter(reaches).map(|node| node.name.clone()).collect();
        let has_tiebreaker = tiebreaker_votes
            && leader.networks.keys().any(|name| view.witness.contains_key(name))
            && !conditions.without_tiebreaker.contains(&leader.name);
        let reached = voters.iter().filter(|voter| followers.contains(**voter) && can_vote(voter));
        let present = reached.count() + usize::from(has_tiebreaker);
        (present * 2 > votes).then_some(followers)
    };
    let (everybody, mut largest) = (available().count(), BTreeSet::new());
    for followers in available().filter(|node| can_vote(&node.name)).filter_map(followers_of) {
        largest = std::cmp::max_by_key(followers, largest, BTreeSet::len);
        if largest.len() == everybody {
            break;
        }
    }
    largest
}

/// The nodes that vote, and whether a tiebreaker does. Where the voters are unknown, all members vote, and a tiebreaker
/// does if their number is even.
fn electorate(view: &View) -> (BTreeSet<&NodeName>, bool) {
    if !view.conditions.voters.is_empty() {
        return (view.conditions.voters.iter().collect(), view.conditions.tiebreaker.is_some());
    }
    if let Some(voter) = &view.only_voter {
        return (BTreeSet::from([voter]), false);
    }
    let members = view.nodes.iter().filter(|node| node.standing != Standing::Joining);
    let voters: BTreeSet<&NodeName> = members.map(|node| &node.name).collect();
    let tiebreaker_votes = voters.len().is_multiple_of(2) && !view.witness.is_empty();
    (voters, tiebreaker_votes)
}

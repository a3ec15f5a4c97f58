//! Checks that groups that must share a node fit on one.
//!
//! A node without a declared capacity is unlimited, and nodes need not appear in the file. A shortage is
//! therefore an error only if the possible owners are listed and each of them has a limit.

use crate::check::circles::join_truncated;
use crate::check::order::group_name;
use crate::findings::Findings;
use crate::read::{LocatedGroup, LocatedNode};
use model::NodeName;
use std::collections::{BTreeMap, BTreeSet};

/// The capacities of nodes.
pub(super) struct Capacities<'n> {
    by_node: BTreeMap<&'n NodeName, &'n BTreeMap<String, u64>>,
    /// For each capacity that every node in the file limits, the node with the largest amount and that amount.
    largest: BTreeMap<&'n str, (&'n NodeName, u64)>,
}

impl<'n> Capacities<'n> {
    pub(super) fn new(nodes: &'n [LocatedNode]) -> Self {
        let of: BTreeMap<_, _> = nodes.iter().map(|node| (&node.name.value, &node.spec.capacity)).collect();
        let named: BTreeSet<&str> =
            of.values().flat_map(|capacity| capacity.keys().map(String::as_str)).collect();
        let mut capacities = Self { by_node: of, largest: BTreeMap::new() };
        for key in named {
            let most = capacities.find_largest(key, capacities.by_node.keys().copied());
            capacities.largest.extend(most.map(|most| (key, most)));
        }
        capacities
    }

    /// Returns the node with the largest amount, or `None` if any node is unlimited or there are no nodes.
    fn find_largest<'a>(
        &self,
        key: &str,
        nodes: impl Iterator<Item = &'a NodeName>,
    ) -> Option<(&'a NodeName, u64)> {
        let mut most: Option<(&NodeName, u64)> = None;
        for node in nodes {
            let available = *self.by_node.get(node)?.get(key)?;
            if most.is_none_or(|(_, so_far)| available > so_far) {
                most = Some((node, available));
            }
        }
        most
    }

    pub(super) fn check(
        &self,
        groups: &[LocatedGroup],
        colocated: &[usize],
        possible: Option<&BTreeSet<&NodeName>>,
        findings: &mut Findings<'_>,
    ) {
        let mut used: BTreeMap<&str, (u64, Vec<usize>)> = BTreeMap::new();
        for index in colocated {
            for (key, amount) in &groups[*index].policy.uses {
                let (sum, by) = used.entry(&key.value.0).or_default();
                // The limit on each amount keeps the sum over all groups within 64 bits.
                *sum = sum.saturating_add(*amount);
                by.push(*index);
            }
        }
        for (key, (sum, by)) in used {
            let most = match possible {
                Some(possible) => self.find_largest(key, possible.iter().copied()),
                None => self.largest.get(key).copied(),
            };
            let Some((node, available)) = most.filter(|(_, available)| *available < sum) else { continue };
            let label = describe_groups(groups, &by);
            let use_word = if by.len() == 1 { "uses" } else { "run together and use" };
            let (scope, error) = match possible {
                Some(_) => ("the largest capacity among the possible owners", true),
                None => ("the largest capacity among the nodes in this file", false),
            };
            let message =
                format!("{label} {use_word} {sum} of `{key}`, but {scope} is {available} (on `{node}`)");
            let uses = by.iter().flat_map(|index| &groups[*index].policy.uses);
            let Some((at, _)) = uses.into_iter().find(|(name, _)| name.value.0 == key) else { continue };
            if error {
                findings.error(&at.span, message);
            } else {
                findings.warning(&at.span, message);
            }
        }
    }
}

fn describe_groups(groups: &[LocatedGroup], by: &[usize]) -> String {
    match by {
        [only] => groups[*only].label(),
        _ => {
            let names = by.iter().map(|index| format!("`{}`", group_name(groups, *index))).collect();
            format!("groups {}", join_truncated(names, ", "))
        }
    }
}

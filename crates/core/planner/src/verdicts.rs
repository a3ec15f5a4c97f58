//! The role of each node for a group, for tables of groups and nodes.

use crate::explain;
use crate::hypothesis::Hypothesis;
use crate::impact::{Baseline, FailureOutcome, Impact};
use crate::view::{Degree, NodeAvailability, NodeView, View};
use model::desired::{ClusterSpec, GroupSpec};
use model::{GroupName, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A group and the role of each node for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupVerdicts {
    pub group: GroupName,
    /// All nodes, in join order.
    pub nodes: Vec<NodeVerdict>,
}

/// The role of one node for a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVerdict {
    pub node: NodeName,
    /// The node's role.
    pub part: PlacementRole,
    /// The reason, as a message.
    pub reason: String,
}

/// The role of a node for a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PlacementRole {
    /// The group is placed on the node.
    Has,
    /// The node takes over if the current owner is lost.
    TakesOver,
    /// The node is eligible, but another node ranks higher.
    Ready,
    /// The node has a readiness problem that must be fixed first.
    NotReady,
    /// A hard constraint excludes the node.
    Barred,
}

/// Computes the role of every node for each of these groups. Unknown groups are omitted.
///
/// Runs the planner once per group, and once per node that has one of the groups.
pub fn verdicts(spec: &ClusterSpec, view: &View, groups: &[GroupName]) -> Vec<GroupVerdicts> {
    let baseline = Baseline::new(spec, view);
    let mut outcomes_by_lost_node: BTreeMap<NodeName, Option<FailureOutcome>> = BTreeMap::new();
    let mut of_group = |name: &GroupName| {
        let (group, report) = (spec.group(name)?, explain(spec, view, name)?);
        let owners: Vec<&NodeName> = report.places.iter().map(|place| &place.node).collect();
        let successor = match owners.as_slice() {
            [node] => {
                let loss = || baseline.simulate(&[Hypothesis::Node((*node).clone(), NodeAvailability::Down)]);
                let aftermath = outcomes_by_lost_node.entry((*node).clone()).or_insert_with(loss).as_ref();
                match aftermath.and_then(|aftermath| aftermath.impacts.get(name)) {
                    Some(Impact::Takeover { to, .. }) => Some(to.clone()),
                    _ => None,
                }
            }
            _ => None,
        };
        let verdict = |node: &NodeView| {
            let considered = report.considered.iter().find(|evaluation| evaluation.node == node.name);
            let is_barred = considered.is_none_or(|evaluation| evaluation.code == "barred");
            let unready = not_ready_reason(group, node);
            let part = match () {
                () if owners.contains(&&node.name) => PlacementRole::Has,
                () if successor.as_ref() == Some(&node.name) => PlacementRole::TakesOver,
                () if unready.is_some() => PlacementRole::NotReady,
                () if is_barred => PlacementRole::Barred,
                () => PlacementRole::Ready,
            };
            let reason =
                considered.map_or_else(|| report.reason.clone(), |evaluation| evaluation.reason.clone());
            let reason = unready.filter(|_| part == PlacementRole::NotReady).map_or(reason, str::to_owned);
            NodeVerdict { node: node.name.clone(), part, reason }
        };
        Some(GroupVerdicts { group: name.clone(), nodes: view.nodes.iter().map(verdict).collect() })
    };
    groups.iter().filter_map(&mut of_group).collect()
}

/// The reason why a node that is up is not ready for a group, if there is one.
fn not_ready_reason<'v>(group: &GroupSpec, node: &'v NodeView) -> Option<&'v str> {
    let concerns = |problem: &&crate::NotReady| {
        problem.degree != Degree::Lowered
            && group.resources.iter().any(|resource| {
                let path = format!("{}/{}", group.name, resource.name);
                problem.kind == resource.kind && problem.resource.as_ref().is_none_or(|of| *of == path)
            })
    };
    let found = node.not_ready.iter().find(concerns)?;
    (node.availability == NodeAvailability::Up).then_some(found.reason.as_str())
}

#[cfg(test)]
crate::golden::formats!("verdicts": GroupVerdicts, NodeVerdict, PlacementRole);

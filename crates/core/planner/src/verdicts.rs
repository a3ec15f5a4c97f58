//! The part that every node could play for a group: for tables of groups and nodes.

use crate::explain;
use crate::hypothesis::Hypothesis;
use crate::impact::{Aftermath, Baseline, Impact};
use crate::view::{Degree, NodeView, Standing, View};
use model::desired::{ClusterSpec, GroupSpec};
use model::{GroupName, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A group, and the part of each node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupVerdicts {
    /// The group.
    pub group: GroupName,
    /// All nodes, in the order of joining.
    pub nodes: Vec<NodeVerdict>,
}

/// The part of a node for a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVerdict {
    /// The node.
    pub node: NodeName,
    /// Its part.
    pub part: Part,
    /// The reason, in a sentence.
    pub reason: String,
}

/// What a node is to a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// The group is there, or is about to be.
    Has,
    /// The group goes there if its node is lost.
    TakesOver,
    /// The group could be there; another node goes before.
    Ready,
    /// The group could be there if something on the node were mended.
    NotReady,
    /// The group cannot be there.
    Barred,
}

/// The part of every node for each of these groups. Groups that do not exist are left out.
///
/// Each group costs a plan, and so does each node that has one of them.
#[must_use]
pub fn verdicts(spec: &ClusterSpec, view: &View, groups: &[GroupName]) -> Vec<GroupVerdicts> {
    let baseline = Baseline::new(spec, view);
    let mut without: BTreeMap<NodeName, Option<Aftermath>> = BTreeMap::new();
    let mut of_group = |name: &GroupName| {
        let (group, report) = (spec.group(name)?, explain(spec, view, name)?);
        let has: Vec<&NodeName> = report.places.iter().map(|place| &place.node).collect();
        let successor = match has.as_slice() {
            [node] => {
                let loss = || baseline.after(&[Hypothesis::Node((*node).clone(), Standing::Down)]);
                let aftermath = without.entry((*node).clone()).or_insert_with(loss).as_ref();
                match aftermath.and_then(|aftermath| aftermath.impacts.get(name)) {
                    Some(Impact::Takeover { to, .. }) => Some(to.clone()),
                    _ => None,
                }
            }
            _ => None,
        };
        let verdict = |node: &NodeView| {
            let considered = report.considered.iter().find(|one| one.node == node.name);
            let is_barred = considered.is_none_or(|one| one.code == "barred");
            let unready = unready(group, node);
            let part = match () {
                () if has.contains(&&node.name) => Part::Has,
                () if successor.as_ref() == Some(&node.name) => Part::TakesOver,
                () if unready.is_some() => Part::NotReady,
                () if is_barred => Part::Barred,
                () => Part::Ready,
            };
            let reason = considered.map_or_else(|| report.reason.clone(), |one| one.reason.clone());
            let reason = unready.filter(|_| part == Part::NotReady).map_or(reason, str::to_owned);
            NodeVerdict { node: node.name.clone(), part, reason }
        };
        Some(GroupVerdicts { group: name.clone(), nodes: view.nodes.iter().map(verdict).collect() })
    };
    groups.iter().filter_map(&mut of_group).collect()
}

/// Why a node that is there is not ready for a group.
fn unready<'v>(group: &GroupSpec, node: &'v NodeView) -> Option<&'v str> {
    let concerns = |one: &&crate::NotReady| {
        one.degree != Degree::Lowered
            && group.resources.iter().any(|resource| {
                let path = format!("{}/{}", group.name, resource.name);
                one.kind == resource.kind && one.resource.as_ref().is_none_or(|of| *of == path)
            })
    };
    let found = node.not_ready.iter().find(concerns)?;
    (node.standing == Standing::Up).then_some(found.reason.as_str())
}

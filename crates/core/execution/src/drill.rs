//! The decisions about drills: what to start, when, and what a result means (docs/design/drills.md).
//!
//! * [`plan`]: which groups can be drilled, and the steps of a drill.
//! * [`verdict`]: distinguishes a broken node from a service that the isolation keeps from starting.
//! * [`ledger`]: a node's results, and its schedule.
//!
//! A standby judges its own drills, and reports the verdict with the group's state. A new leader therefore knows it
//! before it starts anything on that node.

pub mod ledger;
pub mod plan;
pub mod verdict;

use crate::{Report, Reports};
use model::desired::GroupSpec;
use model::stored::ClusterState;
use model::{NodeId, Timestamp};
use planner::{Degree, NotReady};
use serde::{Deserialize, Serialize};

/// The protocol version from which nodes run drills.
pub const DRILL_PROTOCOL: u32 = 4;

/// A node's report about its ability to start a group that it does not run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StandbyReport {
    /// The result of the latest drill.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finding: Option<Finding>,
    /// When the group last started on the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_start: Option<Timestamp>,
}

/// The judged result of a drill.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The meaning of the result.
    pub verdict: Verdict,
    /// When the drill ended.
    pub at: Timestamp,
    /// The step that failed with the program's error, or why there is no result. Empty if all steps passed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// The meaning of a drill's result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// All steps passed.
    Passed,
    /// The first steps passed, and the others cannot be drilled.
    Partial,
    /// The node would not start the group.
    Failed,
    /// The drill says nothing about a real start.
    Inconclusive,
    /// The drill passed, but a file that it used has changed since.
    Outdated,
}

/// The groups whose drill has failed on a node, each with the reason.
pub fn failed_drills<'a>(
    state: &'a ClusterState,
    report: &'a Report,
) -> impl Iterator<Item = (&'a GroupSpec, &'a str)> {
    report.groups.iter().filter_map(move |(name, copy)| {
        let finding = copy.standby.as_ref()?.finding.as_ref().filter(|it| it.verdict == Verdict::Failed)?;
        let is_owner = state.groups.get(name).is_some_and(|record| record.copies.contains_key(&report.node));
        Some((state.spec.group(name).filter(|_| !is_owner)?, finding.reason.as_str()))
    })
}

/// Makes a node the last choice for the groups whose drill has failed there.
pub(crate) fn doubts<'a>(
    state: &'a ClusterState,
    reports: &'a Reports,
    node: NodeId,
) -> impl Iterator<Item = NotReady> + 'a {
    let failed = reports.latest(node).into_iter().flat_map(|report| failed_drills(state, report));
    failed.filter_map(|(group, reason)| {
        let resource = group.resources.iter().find(|it| !it.policy.optional && !it.policy.unmanaged)?;
        Some(NotReady {
            kind: resource.kind.clone(),
            resource: Some(format!("{}/{}", group.name, resource.name)),
            reason: format!("the drill failed: {reason}"),
            degree: Degree::Doubtful,
        })
    })
}

#[cfg(test)]
crate::golden::formats!("drill": StandbyReport, Finding, Verdict);

#[cfg(test)]
mod tests;

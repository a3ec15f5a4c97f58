//! The decisions about drills: what to start, when, and what a result means (docs/design/drills.md).
//!
//! * [`plan`]: which groups can be drilled, and the steps of a drill.
//! * [`verdict`]: distinguishes a broken node from a service that the isolation keeps from starting.
//! * [`requirements`], [`faults`]: the static checks, which also cover the groups that cannot be drilled.
//! * [`ledger`]: a node's results, and its schedule.
//!
//! A standby judges its own drills, and reports the verdict with the group's state. A new leader therefore knows it
//! before it starts anything on that node.

pub mod faults;
pub mod ledger;
pub mod plan;
pub mod requirements;
pub mod verdict;

use crate::{Report, Reports};
use model::desired::GroupSpec;
use model::stored::ClusterState;
use model::{NodeId, Timestamp};
use planner::{Degree, NotReady};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The protocol version from which nodes run drills.
pub const DRILL_PROTOCOL: u32 = 4;

/// A node's report about its ability to start a group that it does not run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StandbyReport {
    /// The result of the latest drill.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finding: Option<Finding>,
    /// The static checks that have failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<String>,
    /// When the group last started on the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_start: Option<Timestamp>,
    /// When a start last failed on the node, unless one has succeeded since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_start: Option<Timestamp>,
    /// The findings that do not prevent a takeover. An owner reports only these. Since protocol 5.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub notes: BTreeMap<faults::NoteKind, String>,
}

/// The judged result of a drill.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The meaning of the result.
    pub verdict: StandbyVerdict,
    /// When the drill ended.
    pub at: Timestamp,
    /// The step that failed with the program's error, or why there is no result. Empty if all steps passed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// The meaning of a drill's result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StandbyVerdict {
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

/// The evidence that a standby would not start a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt<'a> {
    /// Its drill has failed, for this reason.
    Drill(&'a str),
    /// This static check has failed.
    Check(&'a str),
}

impl StandbyReport {
    /// A failed drill takes precedence, because it has the program's own error.
    pub fn doubt(&self) -> Option<Doubt<'_>> {
        let failed = self.finding.as_ref().filter(|finding| finding.verdict == StandbyVerdict::Failed);
        failed.map(|finding| Doubt::Drill(&finding.reason)).or(self.fault.as_deref().map(Doubt::Check))
    }
}

/// The groups that the node of a report would not start.
pub fn doubted_groups<'a>(
    state: &'a ClusterState,
    report: &'a Report,
) -> impl Iterator<Item = (&'a GroupSpec, Doubt<'a>)> {
    report.groups.iter().filter_map(move |(name, copy)| {
        let doubt = copy.standby.as_ref()?.doubt()?;
        let is_owner =
            state.groups.get(name).is_some_and(|record| record.ownerships.contains_key(&report.node));
        Some((state.spec.group(name).filter(|_| !is_owner)?, doubt))
    })
}

/// Makes a node the last choice for the groups that it would not start.
pub(crate) fn doubts<'a>(
    state: &'a ClusterState,
    reports: &'a Reports,
    node: NodeId,
) -> impl Iterator<Item = NotReady> + 'a {
    let failed = reports.latest(node).into_iter().flat_map(|report| doubted_groups(state, report));
    failed.filter_map(|(group, doubt)| {
        let resource = group.resources.iter().find(|it| !it.policy.optional && !it.policy.unmanaged)?;
        Some(NotReady {
            kind: resource.kind.clone(),
            resource: Some(format!("{}/{}", group.name, resource.name)),
            reason: match doubt {
                Doubt::Drill(reason) => format!("the drill failed: {reason}"),
                Doubt::Check(reason) => format!("a static check failed: {reason}"),
            },
            degree: Degree::Doubtful,
        })
    })
}

#[cfg(test)]
crate::golden::formats!("drill": StandbyReport, Finding, StandbyVerdict as "Verdict");

#[cfg(test)]
mod tests;

//! A plan: partially ordered steps and a report of the reasons.

use crate::report::Report;
use model::{GroupName, NodeName, ResourceName};
use serde::{Deserialize, Serialize};

/// Steps and reasons.
#[must_use]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The steps to execute. Empty if the cluster is in its target state, or as close to it as possible.
    pub steps: Vec<Step>,
    /// The placement of every group, with reasons.
    pub report: Report,
}

/// One action on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The index of the step in its plan, starting at 0.
    pub id: usize,
    /// The action to take.
    pub action: Action,
    /// The group that the action applies to.
    pub group: GroupName,
    /// The resource that the action applies to; `None` for an action on the whole group.
    pub resource: Option<ResourceName>,
    /// The node that executes the step.
    pub node: NodeName,
    /// The target node of a live migration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<NodeName>,
    /// The earliest time to execute the step, in Unix milliseconds. A lost node's lease has expired by then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before_ms: Option<u64>,
    /// The ids of the steps that must complete first.
    pub after: Vec<usize>,
    /// The reason for the step.
    pub reason: String,
}

impl Step {
    /// A one-line summary: `start web/ip on n1`.
    pub fn summary(&self) -> String {
        let resource = self.resource.as_ref().map_or_else(String::new, |resource| format!("/{resource}"));
        let to = self.to.as_ref().map_or_else(String::new, |to| format!(" to {to}"));
        format!("{} {}{resource} on {}{to}", self.action, self.group, self.node)
    }
}

/// The action of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Determine whether a resource is running.
    Probe,
    /// Demote a primary to a replica.
    Demote,
    /// Stop a resource.
    Stop,
    /// Record that the node no longer owns the group.
    Release,
    /// Record that the node owns the group.
    Acquire,
    /// Start a resource.
    Start,
    /// Promote a replica to primary.
    Promote,
    /// Live-migrate a running resource to another node.
    Migrate,
}

impl Action {
    /// The name used in files and messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Probe => "probe",
            Self::Demote => "demote",
            Self::Stop => "stop",
            Self::Release => "release",
            Self::Acquire => "acquire",
            Self::Start => "start",
            Self::Promote => "promote",
            Self::Migrate => "migrate",
        }
    }
}

impl std::fmt::Display for Action {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
crate::golden::formats!("plan": Plan, Step, Action);

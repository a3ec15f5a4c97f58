//! Plans: their inputs, and the history of earlier ones.

use super::UnresponsiveNode;
use model::desired::ClusterSpec;
use planner::View;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The inputs of the planner. The same inputs produce the same plan on any machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlanInputs {
    /// The plan that was computed from these inputs, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made: Option<PlanSummary>,
    /// The node that recorded the inputs.
    pub node: String,
    /// Whether that node was the leader at the time. Only the leader's plans are executed.
    pub leads: bool,
    /// The cluster database's revision.
    pub revision: u64,
    /// The desired state.
    #[schema(value_type = Object)]
    pub spec: ClusterSpec,
    /// The observed state.
    #[schema(value_type = Object)]
    pub view: View,
    /// The steps that were planned at the time, one per line. Compare them with a replay of the same inputs to
    /// see whether another version decides differently.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<String>,
    /// Remarks about what the plans cannot show, such as a fence device that fails together with its node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
}

/// The summary of a past plan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = PlanMade)]
pub struct PlanSummary {
    /// The sequence number of the plan on the node that computed it.
    pub seq: u64,
    /// The node that computed the plan.
    pub node: String,
    /// The time of planning (RFC 3339).
    pub time: String,
    /// The trigger for planning.
    pub cause: String,
    /// The cluster database's revision.
    pub revision: u64,
    /// The software version that computed the plan.
    pub version: String,
    /// The number of steps.
    pub steps: u64,
    /// The affected groups. The list may be truncated.
    pub groups: Vec<String>,
}

/// Past plans, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = PlansMade)]
pub struct PlanHistory {
    /// The plans.
    pub plans: Vec<PlanSummary>,
    /// The nodes that did not respond. Their plans are missing.
    pub silent: Vec<UnresponsiveNode>,
}

/// Query parameters for selecting planner inputs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct PlanInputsQuery {
    /// The sequence number of a past plan. By default, the current inputs are returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<u64>,
    /// The node that computed the plan. The default is the responding node, or the only node that has this number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
}

/// Query parameters for computing a plan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct PlanQuery {
    /// Comma-separated assumptions, such as `node:n1=down`.
    #[serde(default, rename = "if", skip_serializing_if = "Option::is_none")]
    pub suppose: Option<String>,
}

/// Query parameters for the plan history.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct PlansQuery {
    /// The maximum number of plans; the most recent are returned. The default is 100 and the limit is 10,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
}

#[cfg(test)]
crate::golden::formats!("plan": PlanInputsQuery, PlanQuery, PlansQuery);

//! The planner: decides where each group runs, explains why, and simulates failures.
//!
//! One pure function, [`plan()`], computes steps and reasons from the cluster configuration ([`model::desired`]) and
//! the observed state ([`View`]). It reads no clock, uses no randomness and keeps no state, so the same input produces
//! the same plan on every node and at any later time. It never fails: the report explains whatever cannot be done.
//!
//! Each stage has its own module:
//!
//! 1. `problem` resolves names, applies defaults and counts failures.
//! 2. `placement` chooses the nodes of each group, by the criteria documented in `docs/placement.md`.
//! 3. `ordering` derives the steps from the current state to that placement, and their dependencies.
//! 4. `report` produces the reasons, as messages and codes.
//!
//! In addition, [`hypothesis`] applies a failure to a view, [`impact`] compares the plans before and after it,
//! [`foresight`] does that for everything that can fail, [`verdicts`] gives each node's role for a group, [`check`]
//! verifies plans with independent code, and [`json_output`] is the JSON form of a plan. [`request`] applies an
//! administrator's request to a view.
//!
//! Execution is deliberately not part of this crate. A plan is complete: its executor makes no decisions, and requests
//! a new plan as soon as one of the plan's assumptions no longer holds.

pub mod check;
mod conditions;
pub mod foresight;
mod held_primary;
pub mod hypothesis;
mod ids;
pub mod impact;
pub mod json_output;
mod migration;
mod networks;
mod now;
mod ordering;
mod placement;
mod plan;
mod problem;
mod report;
pub mod request;
pub mod resilience;
mod sequence;
#[cfg(test)]
mod tests;
pub mod verdicts;
mod view;
mod without_quorum;

#[cfg(test)]
use test_support::golden;

pub use conditions::{FailoverConditions, SharedPower};
pub use migration::Migration;
pub use plan::{Action, Plan, Step};
pub use report::{GroupReport, NodeEvaluation, Outcome, PlaceReport, Report};
pub use view::{
    Degree, Failure, GroupView, InstanceView, NodeAvailability, NodeView, NotReady, Now, ReadObstacle,
    ReplicaFacts, State, Takeover, View,
};

use model::GroupName;
use model::desired::ClusterSpec;

/// Computes a plan: the steps to execute and the reasons for them.
pub fn plan(spec: &ClusterSpec, view: &View) -> Plan {
    plan_with_focus(spec, view, None)
}

/// Computes the same plan and returns one group's report with the verdict on every node; `None` for an unknown group.
pub fn explain(spec: &ClusterSpec, view: &View, group: &GroupName) -> Option<GroupReport> {
    plan_with_focus(spec, view, Some(group)).report.groups.into_iter().find(|report| report.group == *group)
}

fn plan_with_focus(spec: &ClusterSpec, view: &View, focus: Option<&GroupName>) -> Plan {
    without_quorum::plan_each_kind(spec, view, |spec, view| run_stages(spec, view, focus))
}

fn run_stages(spec: &ClusterSpec, view: &View, focus: Option<&GroupName>) -> Plan {
    let mut problem = problem::build_problem(spec, view);
    placement::mark_readiness(&mut problem, spec.when_none_ready);
    let focus = focus.and_then(|name| problem.groups.iter().find(|(_, group)| group.name() == name));
    let focus = focus.map(|(ix, _)| ix);
    let placement = placement::place_groups(&problem, focus);
    let ordered = ordering::build_steps(&problem, &placement);
    let report = report::build_report(&problem, &placement, &ordered, focus);
    Plan { steps: ordered.steps, report }
}

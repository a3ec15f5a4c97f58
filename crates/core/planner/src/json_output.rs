//! The JSON form of a plan. External scripts depend on this format.

use crate::plan::{Plan, Step};
use crate::report::{GroupReport, NodeEvaluation, Outcome, PlaceReport};
use model::desired::{ClusterSpec, GroupSpec};
use serde::Serialize;
use std::collections::BTreeMap;

/// The target placement and the steps that lead to it.
#[derive(Debug, Serialize)]
pub struct PlanOutput<'a> {
    /// The groups, by name.
    placement: BTreeMap<&'a str, GroupPlacement<'a>>,
    /// The resources, by `GROUP/RESOURCE`.
    resources: BTreeMap<String, ResourcePlacement<'a>>,
    /// The steps of the plan.
    steps: &'a [Step],
    /// The next time at which the plan may change without any new input, in Unix milliseconds.
    next_ms: Option<u64>,
    /// Follow-up plans, each computed after the previous one has been executed. They are needed because only a
    /// running instance can be promoted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    then: Vec<PlanOutput<'a>>,
}

/// The placement of a group.
#[derive(Debug, Serialize)]
pub struct GroupPlacement<'a> {
    /// The chosen node (the first one for a clone); null if there is none.
    node: Option<&'a str>,
    /// The role on that node: `online`, or `primary` or `replica` for a group with primaries.
    role: Option<&'static str>,
    /// The reason for the placement.
    reason: &'a str,
    /// The effect of the plan on the group.
    outcome: Outcome,
    /// All chosen nodes.
    nodes: Vec<&'a str>,
    /// All chosen nodes, each with its role.
    places: Vec<NodeRole<'a>>,
    /// The verdict on each node, if no node can run the group or the group is being explained.
    considered: &'a [NodeEvaluation],
}

/// A chosen node and the group's role on it.
#[derive(Debug, Clone, Copy, Serialize)]
struct NodeRole<'a> {
    node: &'a str,
    role: &'static str,
}

/// The placement of a resource, which is that of its group.
#[derive(Debug, Serialize)]
struct ResourcePlacement<'a> {
    node: Option<&'a str>,
    role: Option<&'static str>,
    nodes: Vec<&'a str>,
}

impl<'a> PlanOutput<'a> {
    /// Builds the output for consecutive plans computed from `spec`; `None` if `plans` is empty.
    pub fn new(spec: &'a ClusterSpec, plans: &'a [Plan]) -> Option<Self> {
        let (first, rest) = plans.split_first()?;
        let then = rest.iter().map(|plan| Self::from_plan(spec, plan)).collect();
        Some(Self { then, ..Self::from_plan(spec, first) })
    }

    fn from_plan(spec: &'a ClusterSpec, plan: &'a Plan) -> Self {
        let reports =
            || plan.report.groups.iter().filter_map(|report| Some((report, spec.group(&report.group)?)));
        let resources = reports().flat_map(|(report, group)| {
            let placement = GroupPlacement::new(group, report);
            group.resources.iter().map(move |resource| {
                let path = format!("{}/{}", group.name, resource.name);
                (
                    path,
                    ResourcePlacement {
                        node: placement.node,
                        role: placement.role,
                        nodes: placement.nodes.clone(),
                    },
                )
            })
        });
        Self {
            placement: reports()
                .map(|(report, group)| (group.name.as_str(), GroupPlacement::new(group, report)))
                .collect(),
            resources: resources.collect(),
            steps: &plan.steps,
            next_ms: plan.report.next_ms,
            then: Vec::new(),
        }
    }
}

impl<'a> GroupPlacement<'a> {
    /// Builds the placement from the group's report.
    pub fn new(group: &GroupSpec, report: &'a GroupReport) -> Self {
        let has_primaries = group.has_primaries();
        let place = |at: &'a PlaceReport| NodeRole {
            node: at.node.as_str(),
            role: match (has_primaries, at.primary) {
                (false, _) => "online",
                (true, true) => "primary",
                (true, false) => "replica",
            },
        };
        let places: Vec<_> = report.places.iter().map(place).collect();
        Self {
            node: places.first().map(|at| at.node),
            role: places.first().map(|at| at.role),
            reason: &report.reason,
            outcome: report.outcome,
            nodes: places.iter().map(|at| at.node).collect(),
            places,
            considered: &report.considered,
        }
    }
}

/// The full explanation of one group's placement.
#[derive(Debug, Serialize)]
pub struct GroupExplanation<'a> {
    group: &'a str,
    #[serde(flatten)]
    placed: GroupPlacement<'a>,
    /// The group's own steps. Prerequisite steps of other groups appear only as ids.
    steps: Vec<&'a Step>,
    next_ms: Option<u64>,
}

impl<'a> GroupExplanation<'a> {
    /// Builds the explanation from a group's report and the plan that contains it.
    pub fn new(group: &'a GroupSpec, report: &'a GroupReport, plan: &'a Plan) -> Self {
        Self {
            group: group.name.as_str(),
            placed: GroupPlacement::new(group, report),
            steps: plan.steps.iter().filter(|step| step.group == group.name).collect(),
            next_ms: plan.report.next_ms,
        }
    }
}

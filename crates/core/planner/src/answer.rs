//! The JSON form of a plan. External scripts depend on this format.

use crate::plan::{Plan, Step};
use crate::report::{Considered, GroupReport, Outcome, PlaceReport};
use model::desired::{ClusterSpec, GroupSpec};
use serde::Serialize;
use std::collections::BTreeMap;

/// The target placement and the steps that lead to it.
#[derive(Debug, Serialize)]
pub struct Answer<'a> {
    /// The groups, by name.
    placement: BTreeMap<&'a str, Group<'a>>,
    /// The resources, by `GROUP/RESOURCE`.
    resources: BTreeMap<String, Resource<'a>>,
    /// The steps of the plan.
    steps: &'a [Step],
    /// The next time at which the plan may change without any new input, in Unix milliseconds.
    next_ms: Option<u64>,
    /// Follow-up plans, each computed after the previous one has been executed. They are needed because only a
    /// running instance can be promoted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    then: Vec<Answer<'a>>,
}

/// The placement of a group.
#[derive(Debug, Serialize)]
pub struct Group<'a> {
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
    places: Vec<Place<'a>>,
    /// The verdict on each node, if no node can run the group or the group is being explained.
    considered: &'a [Considered],
}

/// A chosen node and the group's role on it.
#[derive(Debug, Clone, Copy, Serialize)]
struct Place<'a> {
    node: &'a str,
    role: &'static str,
}

/// The placement of a resource, which is that of its group.
#[derive(Debug, Serialize)]
struct Resource<'a> {
    node: Option<&'a str>,
    role: Option<&'static str>,
    nodes: Vec<&'a str>,
}

impl<'a> Answer<'a> {
    /// Builds the output for consecutive plans computed from `spec`; `None` if `plans` is empty.
    pub fn new(spec: &'a ClusterSpec, plans: &'a [Plan]) -> Option<Self> {
        let (first, rest) = plans.split_first()?;
        let then = rest.iter().map(|plan| Self::one(spec, plan)).collect();
        Some(Self { then, ..Self::one(spec, first) })
    }

    fn one(spec: &'a ClusterSpec, plan: &'a Plan) -> Self {
        let reports = || plan.report.groups.iter().filter_map(|report| Some((report, spec.group(&report.group)?)));
        let resources = reports().flat_map(|(report, group)| {
            let placement = Group::new(group, report);
            group.resources.iter().map(move |resource| {
                let path = format!("{}/{}", group.name, resource.name);
                (path, Resource { node: placement.node, role: placement.role, nodes: placement.nodes.clone() })
            })
        });
        Self {
            placement: reports().map(|(report, group)| (group.name.as_str(), Group::new(group, report))).collect(),
            resources: resources.collect(),
            steps: &plan.steps,
            next_ms: plan.report.next_ms,
            then: Vec::new(),
        }
    }
}

impl<'a> Group<'a> {
    /// Builds the placement from the group's report.
    pub fn new(group: &GroupSpec, report: &'a GroupReport) -> Self {
        let has_primaries = group.has_primaries();
        let place = |at: &'a PlaceReport| Place {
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
pub struct Explained<'a> {
    group: &'a str,
    #[serde(flatten)]
    placed: Group<'a>,
    /// The group's own steps. Prerequisite steps of other groups appear only as ids.
    steps: Vec<&'a Step>,
    next_ms: Option<u64>,
}

impl<'a> Explained<'a> {
    /// Builds the explanation from a group's report and the plan that contains it.
    pub fn new(group: &'a GroupSpec, report: &'a GroupReport, plan: &'a Plan) -> Self {
        Self {
            group: group.name.as_str(),
            placed: Group::new(group, report),
            steps: plan.steps.iter().filter(|step| step.group == group.name).collect(),
            next_ms: plan.report.next_ms,
        }
    }
}

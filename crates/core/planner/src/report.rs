//! The report of a plan: the reason for every placement, as structured data and as a message.
//!
//! A message names the nodes and resources concerned, states the deciding factor, and gives the remedy if there is
//! one. Programs must read the codes next to the messages: only the codes are stable.

mod decision;
mod formatting;
mod obstacle;
mod sentences;
mod steps;

pub(crate) use steps::describe_step_cause;

use crate::ids::{GroupIx, NodeIx};
use crate::ordering::OrderedSteps;
use crate::placement::{Choice, Exclusion, Placement, PlacementReason, Suitability, is_available};
use crate::plan::Step;
use crate::problem::{FreezeReason, Group, Problem};
use crate::view::State;
use model::{GroupName, NodeName};
use serde::{Deserialize, Serialize};

/// The placement of every group, with reasons.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// One report per group, sorted by name.
    pub groups: Vec<GroupReport>,
    /// The next time at which the same input may produce a different plan, in Unix milliseconds: a failure record
    /// expires, a lease expires, or a configured time window may open or close.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_ms: Option<u64>,
}

/// The placement of one group, with the reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    /// The name of the group.
    pub group: GroupName,
    /// The effect of the plan on the group.
    pub outcome: Outcome,
    /// The nodes on which the group is placed; empty if there is none.
    pub places: Vec<PlaceReport>,
    /// The reason for the placement, as a message.
    pub reason: String,
    /// The verdict on each node. Filled in only if no node can run the group, or if the group is being explained.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub considered: Vec<NodeEvaluation>,
    /// The group could not be started even without its recorded failures. Only the leader needs this, for the status.
    #[serde(skip)]
    pub is_blocked_without_failures: bool,
}

/// The node on which a group, or one instance of a clone, is placed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceReport {
    pub node: NodeName,
    /// Whether the instance is to be a primary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub primary: bool,
}

/// The outcome of a plan for a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The group is already online on its chosen node.
    Stays,
    /// The group is brought online.
    Starts,
    /// The group moves to another node.
    Moves,
    /// The group stays in place, but needs steps such as a restart, a probe or a role change.
    Recovers,
    /// The group is taken offline.
    Stops,
    /// The group is offline and stays offline.
    Down,
    /// The cluster takes no action on the group.
    Frozen,
}

impl Outcome {
    /// The name used in files and messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Stays => "stays",
            Self::Starts => "starts",
            Self::Moves => "moves",
            Self::Recovers => "recovers",
            Self::Stops => "stops",
            Self::Down => "down",
            Self::Frozen => "frozen",
        }
    }
}

/// A node that was considered, with the verdict on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEvaluation {
    /// The node that was considered.
    pub node: NodeName,
    /// `chosen`, `barred`, `yields`, `enough`, or the criterion on which the node lost.
    pub code: String,
    /// The verdict as a message.
    pub reason: String,
}

/// Maximum number of nodes reported for an unplaced group, unless that group is being explained.
const REPORTED_NODES_MAX: usize = 64;

/// Builds the report for all groups.
pub(crate) fn build_report(
    problem: &Problem<'_>,
    placement: &Placement,
    ordered: &OrderedSteps,
    focus: Option<GroupIx>,
) -> Report {
    let of_group = |(ix, group): (GroupIx, &Group<'_>)| {
        let choice = &placement.choices[ix];
        let outcome = classify_outcome(problem, ix, choice, ordered.has_steps[ix]);
        let place = |at: &crate::placement::ChosenNode| PlaceReport {
            node: problem.nodes[at.node].name.clone(),
            primary: at.primary,
        };
        let lists_nodes = focus == Some(ix) || choice.reason == PlacementReason::NoEligibleNode;
        let considered =
            choice.verdicts.iter().take(if focus == Some(ix) { usize::MAX } else { REPORTED_NODES_MAX });
        let considered = considered.filter(|_| lists_nodes).map(|(node, verdict)| NodeEvaluation {
            node: problem.nodes[*node].name.clone(),
            code: sentences::verdict_code(verdict),
            reason: sentences::describe_verdict(problem, placement, ix, *node, verdict),
        });
        GroupReport {
            group: group.name().clone(),
            outcome,
            places: choice.places.iter().map(place).collect(),
            reason: crate::migration::describe_migration(group, outcome == Outcome::Stays, || {
                let is_held = choice.places.iter().any(|at| at.primary && group.held_on == Some(at.node));
                let held = group
                    .view
                    .replication
                    .describe_held_primary()
                    .filter(|_| is_held && group.frozen.is_none());
                held.unwrap_or_else(|| {
                    sentences::describe_group(problem, placement, &ordered.continuity, ix, outcome)
                })
            }),
            considered: considered.collect(),
            is_blocked_without_failures: is_blocked_without_failures(choice),
        }
    };
    Report {
        groups: problem.groups.iter().map(of_group).collect(),
        next_ms: next_change_ms(problem, &ordered.steps),
    }
}

fn is_blocked_without_failures(choice: &Choice) -> bool {
    use Exclusion::{DrainedByFailure, NotReady, RestartLimit};
    match choice.reason {
        PlacementReason::WantedOffline
        | PlacementReason::UnmetDependency(_)
        | PlacementReason::TakeoverBlocked(_) => true,
        PlacementReason::Frozen(reason) => {
            !matches!(reason, FreezeReason::StopFailed(..) | FreezeReason::Blocked(..))
        }
        // A failed start may have revealed that a node is not ready.
        PlacementReason::NoEligibleNode => !choice.verdicts.iter().any(|(_, verdict)| {
            matches!(verdict, Suitability::Excluded(RestartLimit(_) | DrainedByFailure(_) | NotReady(..)))
        }),
        PlacementReason::Stays
        | PlacementReason::Best
        | PlacementReason::StoppedBy(_)
        | PlacementReason::FailoverLimitReached(..) => false,
    }
}

fn classify_outcome(problem: &Problem<'_>, ix: GroupIx, choice: &Choice, is_touched: bool) -> Outcome {
    let group = &problem.groups[ix];
    if matches!(choice.reason, PlacementReason::Frozen(_)) {
        return Outcome::Frozen;
    }
    if group.migrating.is_some() {
        return Outcome::Moves;
    }
    let current_nodes =
        || group.instances.iter().filter(|instance| instance.is_present()).map(|instance| instance.node);
    let is_new = |at: &crate::placement::ChosenNode| !current_nodes().any(|node| node == at.node);
    let is_vacated = |node: NodeIx| !choice.places.iter().any(|at| at.node == node);
    let runs = |instance: &crate::problem::Instance<'_>| {
        instance.states.values().any(|state| state.is_serving())
            && is_available(problem.nodes[instance.node].availability)
    };
    let unknown = |instance: &crate::problem::Instance<'_>| {
        instance.states.values().any(|state| *state == State::Unknown)
    };
    let is_unknown = group.instances.iter().any(unknown);
    match (choice.places.is_empty(), is_touched) {
        (true, true) => Outcome::Stops,
        (true, false) => Outcome::Down,
        (false, false) => Outcome::Stays,
        (false, true) if choice.places.iter().any(is_new) && current_nodes().any(is_vacated) => {
            Outcome::Moves
        }
        (false, true) if choice.places.iter().any(is_new) && !group.instances.iter().any(runs) => {
            Outcome::Starts
        }
        (false, true) if is_unknown => Outcome::Recovers,
        (false, true) if !group.instances.iter().any(runs) && !current_nodes().any(is_vacated) => {
            Outcome::Starts
        }
        (false, true) => Outcome::Recovers,
    }
}

/// The next time at which the plan may change without any new input, in Unix milliseconds.
fn next_change_ms(problem: &Problem<'_>, steps: &[Step]) -> Option<u64> {
    let now_ms = problem.now.unix_ms;
    let leases = steps.iter().filter_map(|step| step.not_before_ms);
    let failures = problem.groups.iter().flat_map(|(ix, group)| {
        let worn = problem
            .nodes
            .indices()
            .filter_map(move |node| crate::problem::group_restart_limit_reached(problem, ix, node));
        let given_up = crate::problem::failover_limit_reached(problem, ix).map(|(_, until_ms)| until_ms);
        let has_failed = !group.view.failures.is_empty() || !group.view.failovers.is_empty();
        worn.map(|worn| worn.until_ms).chain(given_up).take(if has_failed { usize::MAX } else { 0 })
    });
    let by_calendar = problem.groups.values().any(|group| {
        matches!(group.spec.failback, model::desired::Failback::Window { .. })
            || group.spec.policy.rules.iter().any(|rule| rule.when != model::desired::TimeWindow::default())
    });
    // In every time zone, a local hour begins on a quarter hour of UTC (Nepal is UTC+05:45).
    const QUARTER_MS: u64 = 900_000;
    let next_hour = by_calendar.then(|| (now_ms / QUARTER_MS + 1) * QUARTER_MS);
    leases.chain(failures).chain(next_hour).filter(|at_ms| *at_ms > now_ms).min()
}

impl Report {
    /// The report for the named group.
    pub fn group(&self, name: &GroupName) -> Option<&GroupReport> {
        self.groups.iter().find(|report| report.group == *name)
    }
}

impl Suitability {
    /// Whether the node was eligible, that is, not excluded by a hard constraint.
    pub(crate) fn is_eligible(self) -> bool {
        !matches!(self, Self::Excluded(_))
    }
}

#[cfg(test)]
crate::golden::formats!("report": Report, GroupReport, PlaceReport, Outcome, NodeEvaluation);

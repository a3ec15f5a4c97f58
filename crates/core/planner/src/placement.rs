//! Chooses the nodes of each group.
//!
//! Groups are placed one at a time: higher priority first, dependencies before their dependents, and then by name,
//! never by position in the configuration. Among the nodes that satisfy the hard [`constraints`], each group gets the
//! best one by a fixed list of [`criteria`], given the groups placed before it. A running group that may stay counts
//! on its current node even before its turn, so a new group never displaces one of equal or higher priority.
//!
//! If a group gets no node because earlier groups took nodes that they do not need, [`search`] looks for another
//! assignment of those groups that leaves room for it.
//!
//! One choice can improve the options of another group, for example by freeing capacity. So passes are repeated, each
//! assuming that the previous one has been executed, until nothing changes. As a result, planning again after a plan
//! has been executed produces no steps.

mod clones;
mod colocation;
mod constraints;
mod criteria;
mod order;
mod pass;
mod primaries;
mod readers;
mod readiness;
mod search;
mod single;
mod usage;

pub(crate) use constraints::{Exclusion, is_available, static_exclusion};
pub(crate) use criteria::Criterion;
pub(crate) use readiness::mark_none_ready as mark_readiness;

use crate::ids::{GroupIx, IndexVec, NodeIx};
use crate::problem::{FreezeReason, GroupTarget, Problem};
use pass::PlacementPass;
use std::collections::BTreeMap;

/// Maximum number of passes. Two are typical and more than three have never been observed; the limit guards against
/// contradictory policies.
const PASSES_MAX: usize = 8;

/// A node chosen for a group, and the role on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChosenNode {
    pub(crate) node: NodeIx,
    pub(crate) primary: bool,
}

/// The placement decision for a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) places: Vec<ChosenNode>,
    pub(crate) reason: PlacementReason,
    /// The verdict on each evaluated node. Empty if the decision required no evaluation.
    pub(crate) verdicts: Vec<(NodeIx, Suitability)>,
}

/// The reason for a group's placement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PlacementReason {
    /// The group stays: no constraint excludes its node, and its failback policy keeps it there.
    Stays,
    /// The chosen node is the best candidate.
    Best,
    /// The cluster takes no action on the group.
    Frozen(FreezeReason),
    /// An administrator set the group offline.
    WantedOffline,
    /// This resource failed with `on_fail = "stop"`.
    StoppedBy(crate::ids::ResourceIx),
    /// This `start_after` dependency will not be online.
    UnmetDependency(GroupTarget),
    /// The group has reached its failover limit: the number of failovers, and the retry time in Unix milliseconds.
    FailoverLimitReached(u32, u64),
    /// This unavailable node may still be running the group.
    TakeoverBlocked(NodeIx),
    /// No node is eligible.
    NoEligibleNode,
}

/// The verdict on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Suitability {
    /// The node was chosen.
    Chosen,
    /// A hard constraint excludes the node.
    Excluded(Exclusion),
    /// A chosen node ranks higher on this criterion.
    Outranked(Criterion),
    /// The node ranks higher, but choosing it would leave another group without a node.
    Yields,
    /// The node is eligible, but the maximum number of instances is already placed.
    InstanceLimitReached,
}

/// The placement of all groups.
pub(crate) struct Placement {
    pub(crate) choices: IndexVec<GroupIx, Choice>,
    /// For each group that cannot stay: its current node and the constraint that excludes it.
    pub(crate) forced_departures: BTreeMap<GroupIx, (NodeIx, Exclusion)>,
}

/// Places every group. For the group `focus`, every node is evaluated even if the group stays.
pub(crate) fn place_groups(problem: &Problem<'_>, focus: Option<GroupIx>) -> Placement {
    let order = order::placement_order(problem);
    let mut current = current_placement(problem);
    let (mut choices, left) = run_pass(problem, &order, &current, true, focus);
    // The first pass explains its decisions by the observed state, so they are kept unless a later pass chooses other
    // nodes.
    let mut passes = 1;
    let has_move_request = problem.groups.values().any(|group| group.move_target.is_some());
    while passes < PASSES_MAX && !is_final(problem, &choices) {
        let places = IndexVec::new(choices.values().map(|choice| choice.places.clone()).collect());
        // An infeasible move request may have affected other groups. It is dropped after the first pass, so a second
        // pass is needed.
        if places == current && (passes > 1 || !has_move_request) {
            break;
        }
        current = places;
        let (next, _) = run_pass(problem, &order, &current, false, focus);
        let merged = choices.into_rows().into_iter().zip(next.into_rows());
        choices = IndexVec::new(
            merged
                .map(|(earlier, later)| if earlier.places == later.places { earlier } else { later })
                .collect(),
        );
        passes += 1;
    }
    Placement { choices, forced_departures: left }
}

/// Places every group once.
fn run_pass(
    problem: &Problem<'_>,
    order: &[GroupIx],
    current: &IndexVec<GroupIx, Vec<ChosenNode>>,
    is_first: bool,
    focus: Option<GroupIx>,
) -> (IndexVec<GroupIx, Choice>, BTreeMap<GroupIx, (NodeIx, Exclusion)>) {
    let mut pass = PlacementPass::new(problem, order, current, is_first, focus);
    for group in order {
        place_group(&mut pass, *group);
        if pass.choice(*group).reason == PlacementReason::NoEligibleNode {
            search::reassign_for(&mut pass, *group);
        }
        if pass.choice(*group).reason == PlacementReason::Best && search::is_reassignable(&pass, *group) {
            pass.reassignable.push(*group);
        }
        colocation::update_missing_targets(&mut pass, *group);
    }
    pass.into_choices()
}

/// Whether another pass cannot change the result: no group lacks a node or a dependency, may fail back, or is a clone.
fn is_final(problem: &Problem<'_>, choices: &IndexVec<GroupIx, Choice>) -> bool {
    problem.groups.iter().zip(choices.values()).all(|((_, group), choice)| {
        !group.may_fail_back
            && !group.is_clone()
            && !matches!(choice.reason, PlacementReason::NoEligibleNode | PlacementReason::UnmetDependency(_))
    })
}

/// Places one group.
fn place_group(pass: &mut PlacementPass<'_>, group: GroupIx) {
    pass.begin_turn(group);
    let choice = match predetermined_choice(pass, group) {
        Some(choice) => choice,
        None if pass.problem.groups[group].is_clone() => clones::place_clone(pass, group),
        None => single::place_single(pass, group),
    };
    pass.commit_choice(group, choice);
}

/// The decision for a group that is migrating, frozen or offline, which requires no evaluation of nodes.
fn predetermined_choice(pass: &PlacementPass<'_>, ix: GroupIx) -> Option<Choice> {
    let group = &pass.problem.groups[ix];
    if let Some((_, node)) = group.migrating {
        let places = vec![ChosenNode { node, primary: false }];
        return Some(Choice { places, reason: PlacementReason::Stays, verdicts: Vec::new() });
    }
    if let Some(frozen) = group.frozen {
        let here = group.instances.iter().filter(|instance| instance.is_present());
        let places = here.map(|instance| ChosenNode { node: instance.node, primary: instance.view.primary });
        return Some(Choice {
            places: places.collect(),
            reason: PlacementReason::Frozen(frozen),
            verdicts: Vec::new(),
        });
    }
    let unmet = |any_of: &&Vec<GroupTarget>| {
        !any_of.is_empty() && !any_of.iter().any(|target| pass.will_serve(*target))
    };
    let needs = || {
        group
            .start_after
            .iter()
            .find(unmet)
            .and_then(|any_of| any_of.first())
            .map(|target| PlacementReason::UnmetDependency(*target))
    };
    let why = offline_reason(pass, ix).or_else(needs)?;
    Some(Choice { places: Vec::new(), reason: why, verdicts: Vec::new() })
}

/// The reason why a group must be offline regardless of the placement of other groups.
fn offline_reason(pass: &PlacementPass<'_>, ix: GroupIx) -> Option<PlacementReason> {
    let (problem, group) = (pass.problem, &pass.problem.groups[ix]);
    if problem.is_wanted_offline(ix) {
        return Some(PlacementReason::WantedOffline);
    }
    let is_exhausted = || {
        pass.present_nodes(ix)
            .all(|node| crate::problem::group_restart_limit_reached(problem, ix, node).is_some())
    };
    let given_up = || {
        let (count, until_ms) =
            crate::problem::failover_limit_reached(problem, ix).filter(|_| !group.is_clone())?;
        is_exhausted().then_some(PlacementReason::FailoverLimitReached(count, until_ms))
    };
    let stopped_by = crate::problem::stopping_resource(group).map(PlacementReason::StoppedBy);
    stopped_by
        .or_else(|| takeover_blocker(problem, ix).map(PlacementReason::TakeoverBlocked))
        .or_else(given_up)
}

/// A lost node that may still be running a non-clone group and has no known takeover time.
fn takeover_blocker(problem: &Problem<'_>, ix: GroupIx) -> Option<NodeIx> {
    let group = &problem.groups[ix];
    let holds = |instance: &&crate::problem::Instance<'_>| {
        let gone = !constraints::is_available(problem.nodes[instance.node].availability);
        gone && instance.is_present() && matches!(instance.view.takeover, crate::view::Takeover::Never(_))
    };
    (!group.is_clone()).then(|| group.instances.iter().find(holds).map(|instance| instance.node))?
}

/// The current nodes of every group.
fn current_placement(problem: &Problem<'_>) -> IndexVec<GroupIx, Vec<ChosenNode>> {
    let places = |(_, group): (GroupIx, &crate::problem::Group<'_>)| {
        let here = group.instances.iter().filter(|instance| instance.is_known_present());
        let mut places: Vec<ChosenNode> =
            here.map(|instance| ChosenNode { node: instance.node, primary: instance.view.primary }).collect();
        // If a group is found on several nodes, prefer an available node, and then the owner.
        places.sort_by_key(|place| {
            let is_owned = group.instance_on(place.node).is_some_and(|instance| instance.view.owned);
            (!constraints::is_available(problem.nodes[place.node].availability), !is_owned, place.node)
        });
        if !group.is_clone() {
            places.truncate(1);
        }
        places
    };
    IndexVec::new(problem.groups.iter().map(places).collect())
}

//! The state of a placement pass: the nodes and capacity taken by groups that have been placed, and by groups that
//! are still on their current nodes and await their turn.

use super::colocation::{self, MissingTargets, Summaries};
use super::constraints::{self, Presence};
use super::usage::UsageByPriority;
use super::{Choice, ChosenNode, Exclusion, single};
use crate::ids::{GroupIx, IndexVec, NodeIx};
use crate::problem::{GroupTarget, Problem, is_acceptable};
use model::desired::SeparationScope;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The state of one pass.
pub(super) struct PlacementPass<'p> {
    pub(super) problem: &'p Problem<'p>,
    /// The group for which every node is evaluated.
    pub(super) focus: Option<GroupIx>,
    /// The position of each group in the placement order.
    positions: IndexVec<GroupIx, usize>,
    current: &'p IndexVec<GroupIx, Vec<ChosenNode>>,
    /// `current` is the observed state, not the result of an earlier pass.
    is_observed: bool,
    choices: IndexVec<GroupIx, Option<Choice>>,
    /// Whether the group's turn has begun. Until then it counts on its current node, unless a higher-priority group
    /// displaces it or it is in `departures`.
    has_begun: IndexVec<GroupIx, bool>,
    /// The current placements that will be vacated: the group must stop, is excluded, or has a move request.
    departures: BTreeSet<(GroupIx, NodeIx)>,
    /// The capacity used by groups that stay and await their turn, per node and measure.
    pending_uses: IndexVec<NodeIx, Vec<UsageByPriority>>,
    /// From the lowest to the highest priority of any group.
    pub(super) priorities: RangeInclusive<i32>,
    used: IndexVec<NodeIx, Vec<u64>>,
    /// The number of groups that are placed on each node, or stay there.
    count: IndexVec<NodeIx, usize>,
    forced_departures: BTreeMap<GroupIx, (NodeIx, Exclusion)>,
    /// Placed groups that must start anyway and can therefore be reassigned, in placement order.
    pub(super) reassignable: Vec<GroupIx>,
    /// The number of node evaluations that searches may still use in this pass.
    pub(super) search_budget: u32,
    pub(super) missing_targets: MissingTargets,
    pub(super) summaries: Summaries,
}

impl<'p> PlacementPass<'p> {
    pub(super) fn new(
        problem: &'p Problem<'p>,
        order: &[GroupIx],
        current: &'p IndexVec<GroupIx, Vec<ChosenNode>>,
        is_real: bool,
        focus: Option<GroupIx>,
    ) -> Self {
        let priorities = priority_range(problem);
        let mut pass = Self {
            problem,
            focus,
            positions: positions(order),
            current,
            is_observed: is_real,
            choices: IndexVec::filled(problem.groups.len(), None),
            has_begun: IndexVec::filled(problem.groups.len(), false),
            departures: BTreeSet::new(),
            pending_uses: IndexVec::filled(
                problem.nodes.len(),
                vec![UsageByPriority::new(priorities.clone()); problem.measures.len()],
            ),
            priorities,
            used: IndexVec::filled(problem.nodes.len(), vec![0; problem.measures.len()]),
            count: IndexVec::filled(problem.nodes.len(), 0),
            forced_departures: BTreeMap::new(),
            reassignable: Vec::new(),
            search_budget: super::search::PASS_EVALUATIONS_MAX,
            missing_targets: MissingTargets::new(problem),
            summaries: Summaries::default(),
        };
        for ix in order {
            pass.record_current_nodes(*ix);
            colocation::update_missing_targets(&mut pass, *ix);
        }
        pass
    }

    /// Records for each current node of a group whether the group leaves it, or stays there until its turn.
    fn record_current_nodes(&mut self, ix: GroupIx) {
        let problem = self.problem;
        let must_stop =
            problem.is_wanted_offline(ix) || crate::problem::stopping_resource(&problem.groups[ix]).is_some();
        for at in self.current_nodes(ix) {
            let is_moving_away = self.move_target(ix).is_some_and(|move_target| {
                move_target != at.node
                    && constraints::static_exclusion(problem, ix, move_target, false).is_none()
            });
            let exclusion = constraints::static_exclusion(problem, ix, at.node, true).filter(|_| !must_stop);
            if must_stop || is_moving_away || exclusion.is_some() {
                self.departures.insert((ix, at.node));
            } else {
                self.add_pending(ix, at.node);
            }
            self.forced_departures.extend(exclusion.map(|exclusion| (ix, (at.node, exclusion))));
        }
    }

    /// Counts a group on its current node until its turn.
    fn add_pending(&mut self, group: GroupIx, node: NodeIx) {
        self.count[node] += 1;
        let priority = self.problem.groups[group].priority;
        for (measure, amount) in &self.problem.groups[group].uses {
            self.pending_uses[node][*measure].add_usage(priority, *amount);
        }
    }

    /// The position of a group in the placement order.
    pub(super) fn position(&self, group: GroupIx) -> usize {
        self.positions[group]
    }

    /// The current nodes of a group.
    pub(super) fn current_nodes(&self, group: GroupIx) -> &'p [ChosenNode] {
        &self.current[group]
    }

    /// Every node on which a group is present, even if it should have only one; may repeat nodes. A lost node keeps
    /// its instance until the group is placed elsewhere.
    pub(super) fn present_nodes(&self, group: GroupIx) -> impl Iterator<Item = NodeIx> {
        let is_on_lost_node = move |node: NodeIx| {
            self.current[group].is_empty()
                && !constraints::is_available(self.problem.nodes[node].availability)
        };
        let instances = self.problem.groups[group].instances.iter().filter(|instance| instance.is_present());
        let nodes = instances
            .map(|instance| instance.node)
            .filter(move |node| self.is_observed || is_on_lost_node(*node));
        self.current[group].iter().map(|at| at.node).chain(nodes)
    }

    /// The target of a pending `group move`; `None` if there is none or the group cannot run there.
    pub(super) fn feasible_move_target(&self, group: GroupIx) -> Option<NodeIx> {
        self.move_target(group)
            .filter(|move_target| single::check_constraints(self, group, *move_target).is_ok())
    }

    /// The target of a pending `group move`. The request is dropped once a pass has placed the group elsewhere.
    fn move_target(&self, group: GroupIx) -> Option<NodeIx> {
        self.problem.groups[group]
            .move_target
            .filter(|move_target| self.is_observed || self.is_currently_on(group, *move_target))
    }

    /// Whether a group is healthy on a node. The decisions of an earlier pass are assumed to have succeeded.
    pub(super) fn is_healthy_on(&self, group: GroupIx, node: NodeIx) -> bool {
        let entry = &self.problem.groups[group];
        let is_well = |(resource, state): (_, &_)| is_acceptable(self.problem, entry, resource, node, *state);
        match self.is_observed {
            true => entry.instance_on(node).is_some_and(|instance| instance.states.iter().all(is_well)),
            false => self.is_currently_on(group, node),
        }
    }

    /// Whether a group stays on a node and awaits its turn.
    pub(super) fn is_pending(&self, group: GroupIx, node: NodeIx) -> bool {
        !self.has_begun[group] && self.is_currently_on(group, node) && !self.is_leaving(group, node)
    }

    /// Whether a group must vacate its current node, or has a request to move away from it.
    pub(super) fn is_leaving(&self, group: GroupIx, node: NodeIx) -> bool {
        self.departures.contains(&(group, node))
    }

    pub(super) fn is_currently_on(&self, group: GroupIx, node: NodeIx) -> bool {
        self.current[group].iter().any(|at| at.node == node)
    }

    /// The decision for a group. Panics if the group has not been placed yet.
    pub(super) fn choice(&self, group: GroupIx) -> &Choice {
        self.choices[group].as_ref().expect("the group has been placed")
    }

    /// Begins a group's turn: it no longer counts on its current nodes.
    pub(super) fn begin_turn(&mut self, group: GroupIx) {
        self.has_begun[group] = true;
        let priority = self.problem.groups[group].priority;
        for at in self.current[group].iter().filter(|at| !self.departures.contains(&(group, at.node))) {
            self.count[at.node] -= 1;
            for (measure, amount) in &self.problem.groups[group].uses {
                self.pending_uses[at.node][*measure].remove_usage(priority, *amount);
            }
        }
    }

    /// Records the decision for a group and reserves its capacity.
    pub(super) fn commit_choice(&mut self, group: GroupIx, choice: Choice) {
        colocation::invalidate_summaries(self, group, &choice.places);
        for at in &choice.places {
            self.count[at.node] += 1;
            for (measure, amount) in &self.problem.groups[group].uses {
                self.used[at.node][*measure] = self.used[at.node][*measure].saturating_add(*amount);
            }
        }
        self.choices[group] = Some(choice);
    }

    /// Withdraws the decision for a group and frees its capacity.
    pub(super) fn withdraw_choice(&mut self, group: GroupIx) -> Option<Choice> {
        let choice = self.choices[group].take()?;
        colocation::invalidate_summaries(self, group, &choice.places);
        for at in &choice.places {
            self.count[at.node] -= 1;
            for (measure, amount) in &self.problem.groups[group].uses {
                self.used[at.node][*measure] = self.used[at.node][*measure].saturating_sub(*amount);
            }
        }
        Some(choice)
    }

    pub(super) fn is_placed(&self, group: GroupIx) -> bool {
        self.choices[group].is_some()
    }

    /// Records the constraint that forces a group off its current node.
    pub(super) fn record_departure(&mut self, group: GroupIx, node: NodeIx, exclusion: Exclusion) {
        self.forced_departures.insert(group, (node, exclusion));
    }

    /// The nodes of a group as far as they are known: the chosen ones, or before its turn those on which it stays.
    pub(super) fn known_nodes(&self, group: GroupIx) -> impl Iterator<Item = ChosenNode> + '_ {
        let (chosen, stays): (&[ChosenNode], &[ChosenNode]) = match &self.choices[group] {
            Some(choice) => (&choice.places, &[]),
            None if self.has_begun[group] => (&[], &[]),
            None => (&[], &self.current[group]),
        };
        chosen.iter().chain(stays.iter().filter(move |at| !self.is_leaving(group, at.node))).copied()
    }

    /// Whether the target group, or its primary, is on a node.
    pub(super) fn is_target_on(&self, target: GroupTarget, node: NodeIx) -> bool {
        self.known_nodes(target.group).any(|at| at.node == node && (at.primary || !target.primary))
    }

    /// The nodes on which the target will be online.
    fn serving_nodes(&self, target: GroupTarget) -> impl Iterator<Item = NodeIx> + '_ {
        let group = &self.problem.groups[target.group];
        let serves = move |at: &ChosenNode| {
            group.frozen.is_none()
                || group
                    .instance_on(at.node)
                    .is_some_and(|instance| group.is_frozen_instance_serving(instance))
        };
        self.known_nodes(target.group)
            .filter(move |at| at.primary || !target.primary)
            .filter(serves)
            .map(|at| at.node)
    }

    /// Whether the target will be online on a node.
    pub(super) fn will_serve_on(&self, target: GroupTarget, node: NodeIx) -> bool {
        self.serving_nodes(target).any(|on| on == node)
    }

    /// Whether the target will have as many online instances as its dependents require.
    pub(super) fn will_serve(&self, target: GroupTarget) -> bool {
        let needed = self.problem.groups[target.group].clones.map_or(1, |clones| clones.min.max(1));
        self.serving_nodes(target).count() >= if target.primary { 1 } else { needed as usize }
    }

    /// The presence of another group on a node, or in its failure domain.
    pub(super) fn presence_of(&self, other: GroupIx, node: NodeIx, place: SeparationScope) -> Presence {
        match self.known_nodes(other).any(|at| self.is_same_location(at.node, node, place)) {
            true if self.is_placed(other) => Presence::Placed,
            true => Presence::Pending,
            false => Presence::Absent,
        }
    }

    /// Whether the primary of another group is on a node, or in its failure domain.
    pub(super) fn has_primary_at(&self, other: GroupIx, node: NodeIx, place: SeparationScope) -> bool {
        self.known_nodes(other).any(|at| at.primary && self.is_same_location(at.node, node, place))
    }

    /// Whether two nodes are identical, or in the same failure domain, as selected by `place`.
    pub(super) fn is_same_location(&self, first: NodeIx, second: NodeIx, place: SeparationScope) -> bool {
        match place {
            SeparationScope::Node => first == second,
            SeparationScope::FailureDomain => {
                self.problem.nodes[first].domain == self.problem.nodes[second].domain
            }
        }
    }

    /// The usage of a measure on a node, in two parts: that of placed groups and of staying groups with at least this
    /// priority, and that of staying groups with a lower priority, which can be displaced.
    pub(super) fn capacity_used(&self, node: NodeIx, measure: usize, priority: i32) -> (u64, u64) {
        let (fixed, displaceable) = self.pending_uses[node][measure].split_at(priority);
        (self.used[node][measure].saturating_add(fixed), displaceable)
    }

    /// The number of groups on a node.
    pub(super) fn group_count(&self, node: NodeIx) -> usize {
        self.count[node]
    }

    /// Returns all decisions, and the constraints that forced groups off their current nodes.
    pub(super) fn into_choices(self) -> (IndexVec<GroupIx, Choice>, BTreeMap<GroupIx, (NodeIx, Exclusion)>) {
        let choices = self.choices.into_rows().into_iter();
        (
            IndexVec::new(choices.map(|choice| choice.expect("every group has been placed")).collect()),
            self.forced_departures,
        )
    }
}

fn priority_range(problem: &Problem<'_>) -> RangeInclusive<i32> {
    let priorities = || problem.groups.values().map(|group| group.priority);
    priorities().min().unwrap_or(0)..=priorities().max().unwrap_or(0)
}

/// Inverts an order that contains every group once.
fn positions(order: &[GroupIx]) -> IndexVec<GroupIx, usize> {
    let mut positions = IndexVec::filled(order.len(), 0);
    for (position, group) in order.iter().enumerate() {
        positions[*group] = position;
    }
    positions
}

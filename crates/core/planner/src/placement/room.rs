//! The state of a placement pass: the nodes and capacity taken by groups that have been placed, and by groups that
//! are still on their current nodes and await their turn.

use super::bars::{self, Presence};
use super::{Bar, Choice, Chosen, single};
use crate::ids::{GroupIx, IndexVec, NodeIx};
use crate::problem::{Aim, Problem, is_well};
use model::desired::Place;
use std::collections::{BTreeMap, BTreeSet};

/// The state of one pass.
pub(super) struct Room<'p> {
    pub(super) problem: &'p Problem<'p>,
    /// The group for which every node is evaluated.
    pub(super) focus: Option<GroupIx>,
    current: &'p IndexVec<GroupIx, Vec<Chosen>>,
    /// `current` is the observed state, not the result of an earlier pass.
    is_real: bool,
    choices: IndexVec<GroupIx, Option<Choice>>,
    /// Whether the group's turn has begun. Until then it counts on its current node, unless a higher-priority group
    /// displaces it or it is in `departures`.
    has_begun: IndexVec<GroupIx, bool>,
    /// The current placements that will be vacated: the group must stop, is excluded, or has a move request.
    leaves: BTreeSet<(GroupIx, NodeIx)>,
    /// The capacity used by groups that stay and await their turn, per node, measure and priority.
    pending_uses: IndexVec<NodeIx, Vec<BTreeMap<i32, u128>>>,
    used: IndexVec<NodeIx, Vec<u64>>,
    /// The number of groups that are placed on each node, or stay there.
    count: IndexVec<NodeIx, usize>,
    left: BTreeMap<GroupIx, (NodeIx, Bar)>,
    /// Placed groups that must start anyway and can therefore be reassigned, in placement order.
    pub(super) free: Vec<GroupIx>,
    /// The number of node evaluations that searches may still use in this pass.
    pub(super) weighings: u32,
}

impl<'p> Room<'p> {
    pub(super) fn new(
        problem: &'p Problem<'p>,
        current: &'p IndexVec<GroupIx, Vec<Chosen>>,
        is_real: bool,
        focus: Option<GroupIx>,
    ) -> Self {
        let mut pass = Self {
            problem,
            focus,
            current,
            is_real,
            choices: IndexVec::filled(problem.groups.len(), None),
            has_begun: IndexVec::filled(problem.groups.len(), false),
            leaves: BTreeSet::new(),
            pending_uses: IndexVec::filled(
                problem.nodes.len(),
                vec![BTreeMap::new(); problem.measures.len()],
            ),
            used: IndexVec::filled(problem.nodes.len(), vec![0; problem.measures.len()]),
            count: IndexVec::filled(problem.nodes.len(), 0),
            left: BTreeMap::new(),
            free: Vec::new(),
            weighings: super::search::WEIGHINGS_MAX,
        };
        for (ix, group) in problem.groups.iter() {
            let must_stop = group.view.wanted_offline || crate::problem::stopped_by(group).is_some();
            for at in &current[ix] {
                let is_moving_away = pass.wish(ix).is_some_and(|asked| {
                    asked != at.node && bars::fixed(problem, ix, asked, false).is_none()
                });
                let exclusion = bars::fixed(problem, ix, at.node, true).filter(|_| !must_stop);
                if must_stop || is_moving_away || exclusion.is_some() {
                    pass.leaves.insert((ix, at.node));
                } else {
                    pass.stays(ix, at.node);
                }
                pass.left.extend(exclusion.map(|exclusion| (ix, (at.node, exclusion))));
            }
        }
        pass
    }

    /// Counts a group on its current node until its turn.
    fn stays(&mut self, group: GroupIx, node: NodeIx) {
        self.count[node] += 1;
        let priority = self.problem.groups[group].priority;
        for (measure, amount) in &self.problem.groups[group].uses {
            *self.pending_uses[node][*measure].entry(priority).or_default() += u128::from(*amount);
        }
    }

    /// The current nodes of a group.
    pub(super) fn current(&self, group: GroupIx) -> &'p [Chosen] {
        &self.current[group]
    }

    /// Every node on which a group is present, even if it should have only one; may repeat nodes. A lost node keeps
    /// its instance until the group is placed elsewhere.
    pub(super) fn here(&self, group: GroupIx) -> impl Iterator<Item = NodeIx> {
        let is_on_lost_node = move |node: NodeIx| {
            self.current[group].is_empty() && !bars::is_there(self.problem.nodes[node].standing)
        };
        let instances = self.problem.groups[group].copies.iter().filter(|instance| instance.is_here());
        let nodes = instances.map(|instance| instance.node).filter(move |node| self.is_real || is_on_lost_node(*node));
        self.current[group].iter().map(|at| at.node).chain(nodes)
    }

    /// The target of a pending `group move`; `None` if there is none or the group cannot run there.
    pub(super) fn asked(&self, group: GroupIx) -> Option<NodeIx> {
        self.wish(group).filter(|asked| single::can_be(self, group, *asked).is_ok())
    }

    /// The target of a pending `group move`. The request is dropped once a pass has placed the group elsewhere.
    fn wish(&self, group: GroupIx) -> Option<NodeIx> {
        self.problem.groups[group].asked.filter(|asked| self.is_real || self.is_here(group, *asked))
    }

    /// Whether a group is healthy on a node. The decisions of an earlier pass are assumed to have succeeded.
    pub(super) fn runs(&self, group: GroupIx, node: NodeIx) -> bool {
        let entry = &self.problem.groups[group];
        let is_well = |(resource, state): (_, &_)| is_well(self.problem, entry, resource, node, *state);
        match self.is_real {
            true => entry.on(node).is_some_and(|instance| instance.states.iter().all(is_well)),
            false => self.is_here(group, node),
        }
    }

    /// Whether a group stays on a node and awaits its turn.
    pub(super) fn is_pending(&self, group: GroupIx, node: NodeIx) -> bool {
        !self.has_begun[group] && self.is_here(group, node) && !self.is_leaving(group, node)
    }

    /// Whether a group must vacate its current node, or has a request to move away from it.
    pub(super) fn is_leaving(&self, group: GroupIx, node: NodeIx) -> bool {
        self.leaves.contains(&(group, node))
    }

    pub(super) fn is_here(&self, group: GroupIx, node: NodeIx) -> bool {
        self.current[group].iter().any(|at| at.node == node)
    }

    /// The decision for a group. Panics if the group has not been placed yet.
    pub(super) fn choice(&self, group: GroupIx) -> &Choice {
        self.choices[group].as_ref().expect("the group has been placed")
    }

    /// Begins a group's turn: it no longer counts on its current nodes.
    pub(super) fn take_up(&mut self, group: GroupIx) {
        self.has_begun[group] = true;
        let priority = self.problem.groups[group].priority;
        for at in self.current[group].iter().filter(|at| !self.leaves.contains(&(group, at.node))) {
            self.count[at.node] -= 1;
            for (measure, amount) in &self.problem.groups[group].uses {
                if let Some(sum) = self.pending_uses[at.node][*measure].get_mut(&priority) {
                    *sum -= u128::from(*amount);
                }
            }
        }
    }

    /// Records the decision for a group and reserves its capacity.
    pub(super) fn settle(&mut self, group: GroupIx, choice: Choice) {
        for at in &choice.places {
            self.count[at.node] += 1;
            for (measure, amount) in &self.problem.groups[group].uses {
                self.used[at.node][*measure] = self.used[at.node][*measure].saturating_add(*amount);
            }
        }
        self.choices[group] = Some(choice);
    }

    /// Withdraws the decision for a group and frees its capacity.
    pub(super) fn unsettle(&mut self, group: GroupIx) -> Option<Choice> {
        let choice = self.choices[group].take()?;
        for at in &choice.places {
            self.count[at.node] -= 1;
            for (measure, amount) in &self.problem.groups[group].uses {
                self.used[at.node][*measure] = self.used[at.node][*measure].saturating_sub(*amount);
            }
        }
        Some(choice)
    }

    pub(super) fn is_settled(&self, group: GroupIx) -> bool {
        self.choices[group].is_some()
    }

    /// Records the constraint that forces a group off its current node.
    pub(super) fn leaves(&mut self, group: GroupIx, node: NodeIx, exclusion: Bar) {
        self.left.insert(group, (node, exclusion));
    }

    /// The nodes of a group as far as they are known: the chosen ones, or before its turn those on which it stays.
    pub(super) fn at(&self, group: GroupIx) -> impl Iterator<Item = Chosen> + '_ {
        let (chosen, stays): (&[Chosen], &[Chosen]) = match &self.choices[group] {
            Some(choice) => (&choice.places, &[]),
            None if self.has_begun[group] => (&[], &[]),
            None => (&[], &self.current[group]),
        };
        chosen.iter().chain(stays.iter().filter(move |at| !self.is_leaving(group, at.node))).copied()
    }

    /// Whether the target group, or its primary, is on a node.
    pub(super) fn has(&self, target: Aim, node: NodeIx) -> bool {
        self.at(target.group).any(|at| at.node == node && (at.primary || !target.primary))
    }

    /// The nodes on which the target will be online.
    fn serving(&self, target: Aim) -> impl Iterator<Item = NodeIx> + '_ {
        let group = &self.problem.groups[target.group];
        let serves = move |at: &Chosen| {
            group.frozen.is_none() || group.on(at.node).is_some_and(|instance| group.frozen_serves(instance))
        };
        self.at(target.group).filter(move |at| at.primary || !target.primary).filter(serves).map(|at| at.node)
    }

    /// Whether the target will be online on a node.
    pub(super) fn will_serve_on(&self, target: Aim, node: NodeIx) -> bool {
        self.serving(target).any(|on| on == node)
    }

    /// Whether the target will have as many online instances as its dependents require.
    pub(super) fn will_serve(&self, target: Aim) -> bool {
        let needed = self.problem.groups[target.group].clones.map_or(1, |clones| clones.min.max(1));
        self.serving(target).count() >= if target.primary { 1 } else { needed as usize }
    }

    /// The presence of another group on a node, or in its failure domain.
    pub(super) fn shares(&self, other: GroupIx, node: NodeIx, place: Place) -> Presence {
        match self.at(other).any(|at| self.is_same(at.node, node, place)) {
            true if self.is_settled(other) => Presence::Fixed,
            true => Presence::Yields,
            false => Presence::Nowhere,
        }
    }

    /// Whether the primary of another group is on a node, or in its failure domain.
    pub(super) fn shares_with_primary(&self, other: GroupIx, node: NodeIx, place: Place) -> bool {
        self.at(other).any(|at| at.primary && self.is_same(at.node, node, place))
    }

    /// Whether two nodes are identical, or in the same failure domain, as selected by `place`.
    pub(super) fn is_same(&self, first: NodeIx, second: NodeIx, place: Place) -> bool {
        match place {
            Place::Node => first == second,
            Place::FailureDomain => self.problem.nodes[first].domain == self.problem.nodes[second].domain,
        }
    }

    /// The usage of a measure on a node, in two parts: that of placed groups and of staying groups with at least this
    /// priority, and that of staying groups with a lower priority, which can be displaced.
    pub(super) fn used(&self, node: NodeIx, measure: usize, priority: i32) -> (u64, u64) {
        let pending = &self.pending_uses[node][measure];
        let fixed: u128 = pending.range(priority..).map(|(_, sum)| sum).sum();
        let displaceable: u128 = pending.range(..priority).map(|(_, sum)| sum).sum();
        let bounded = |sum: u128| u64::try_from(sum).unwrap_or(u64::MAX);
        (self.used[node][measure].saturating_add(bounded(fixed)), bounded(displaceable))
    }

    /// The number of groups on a node.
    pub(super) fn count(&self, node: NodeIx) -> usize {
        self.count[node]
    }

    /// Returns all decisions, and the constraints that forced groups off their current nodes.
    pub(super) fn into_choices(self) -> (IndexVec<GroupIx, Choice>, BTreeMap<GroupIx, (NodeIx, Bar)>) {
        let choices = self.choices.into_rows().into_iter();
        (IndexVec::new(choices.map(|choice| choice.expect("every group has been placed")).collect()), self.left)
    }
}

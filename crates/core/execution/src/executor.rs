//! The leader's side of execution: selects the steps of a plan that are dispatched now.
//!
//! The plan is recomputed on every change, so a step is due when it has no predecessor in the current plan. All
//! due steps are dispatched together, so independent steps run in parallel. The executor tracks only outstanding
//! requests. A new leader does not know them and may send them again; nodes and the database tolerate duplicates.
//!
//! The executor adds two things that plans do not contain. It revokes the ownerships of a lost node, which starts
//! the takeover wait. And because plans use the wall clock, which can jump, it checks the wait against the caller's
//! monotonic clock (`may_take_over`) before it assigns a group to another node.

use crate::order::{Order, Reports, is_of_newcomer};
use model::stored::{ClusterState, Command, CopyStage, GroupRecord};
use model::{Generation, GroupName, Incarnation, Moment, NodeId, ResourceName, Revision};
use planner::{Action, Plan, Standing, State, Step};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A request from the leader to the cluster database or to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dispatch {
    /// Assign a group to a node.
    Own {
        /// The group.
        group: GroupName,
        /// The new owner.
        node: NodeId,
        /// The assignment applies only if this is still the group's latest generation.
        if_generation: Generation,
        /// Whether the group is moved because it failed.
        failover: bool,
    },
    /// Designate an instance as primary, or withdraw the designation.
    SetPrimary {
        /// The group.
        group: GroupName,
        /// The node of the instance.
        node: NodeId,
        /// The generation of the ownership to which the change applies.
        generation: Generation,
        /// Whether the instance is primary from now on.
        primary: bool,
    },
    /// Revoke the ownerships of a lost node. Other nodes may take them over after the takeover wait.
    Revoke {
        /// The lost node.
        node: NodeId,
        /// The groups, each with the generation of its ownership.
        copies: Vec<(GroupName, Generation)>,
    },
    /// Release revoked ownerships: the takeover wait for an instance of a clone has elapsed, or the node has
    /// returned and runs nothing of the group.
    Free {
        /// The former owner.
        node: NodeId,
        /// The groups, each with the generation of its ownership.
        copies: Vec<(GroupName, Generation)>,
    },
    /// Send an order to a node.
    Order {
        /// The recipient.
        node: NodeId,
        /// The order.
        order: Order,
    },
}

/// The recipient and content of a [`Dispatch`].
#[derive(Debug, Clone)]
pub enum Request {
    /// A command for the database.
    Write(Box<Command>),
    /// An order for a node.
    Order(NodeId, Order),
}

impl From<Dispatch> for Request {
    fn from(dispatch: Dispatch) -> Self {
        Self::Write(Box::new(match dispatch {
            Dispatch::Order { node, order } => return Self::Order(node, order),
            Dispatch::Own { group, node, if_generation, failover } => {
                Command::Own { group, node, if_generation, failover }
            }
            Dispatch::SetPrimary { group, node, generation, primary } => {
                Command::SetPrimary { group, node, generation, primary }
            }
            Dispatch::Revoke { node, copies } => Command::Revoke { node, copies },
            Dispatch::Free { node, copies } => Command::Release { node, copies },
        }))
    }
}

/// Identifies an outstanding request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// A step of a plan.
    Step(Action, GroupName, Option<ResourceName>, NodeId),
    /// The revocation (`true`) or the release (`false`) of a node's ownerships.
    Node(NodeId, bool),
    /// The withdrawal of an instance's designation as primary.
    Demoted(GroupName, NodeId),
}

/// The state of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flight {
    /// Sent, with no response yet. `wanted_again` is set if a later plan contained the same step. That plan's inputs
    /// may already have included the result, in which case no further input change follows the response.
    Asked { wanted_again: bool },
    /// The node accepted the order at this time. Its reports show the progress from this incarnation and number on.
    Accepted(Incarnation, u64, Moment),
    /// Committed at this revision, which this node may not have applied yet.
    Done(Revision),
    /// Refused or unanswered. Not retried before this time.
    Until(Moment),
    /// Not sent yet, because an older ownership may still have effects. Checked again at this time.
    Waits(Moment),
}

/// The delay before a refused request is retried.
const AGAIN: Duration = Duration::from_millis(250);

/// The poll interval while an older ownership has not ended. A takeover wait lasts a second or more.
const LOOK: Duration = Duration::from_millis(100);

/// An accepted order is sent again if its result, such as a recorded release, has not appeared within this time.
const RELEASE: Duration = Duration::from_secs(2);

/// Turns plans into requests, and tracks the outstanding ones.
#[derive(Debug, Default)]
pub struct Executor {
    flights: BTreeMap<Key, Flight>,
    /// A response arrived for a step that a later plan also contained. The next step may be due with no new input.
    is_overtaken: bool,
}

/// The inputs that decide which steps are dispatched.
#[derive(Clone, Copy)]
pub struct Situation<'a> {
    /// The current time on this node's CLOCK_BOOTTIME.
    pub now: Moment,
    /// The wall-clock time in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// The cluster database.
    pub state: &'a ClusterState,
    /// The latest report of each node.
    pub reports: &'a Reports,
    /// The availability of each member.
    pub standing: &'a BTreeMap<NodeId, Standing>,
    /// Whether the given node's instance of a group may be taken over now.
    pub may_take: &'a dyn Fn(&GroupName, NodeId) -> bool,
}

impl Executor {
    /// Returns the requests to send for this plan. Pass the result of each to [`Self::record_accepted`],
    /// [`Self::record_committed`] or [`Self::record_refused`].
    pub fn next(&mut self, inputs: &Situation<'_>, plan: &Plan) -> Vec<(Key, Dispatch)> {
        let mut dispatches = Vec::new();
        self.is_overtaken = false;
        let mut current = self.promotions(inputs);
        let to_promote: BTreeSet<(GroupName, NodeId)> = current.iter().filter_map(promotion).collect();
        let wanted =
            inputs.lost().chain(inputs.demoted(plan)).chain(plan.steps.iter().filter_map(|step| inputs.step(step)));
        for (key, dispatch) in wanted {
            // A node that was ordered to promote may be promoting although it has not reported that yet.
            let withdraws_promotion = matches!(&dispatch, Dispatch::SetPrimary { group, node, primary: false, .. }
                if to_promote.contains(&(group.clone(), *node)));
            if withdraws_promotion {
                continue;
            }
            current.insert(key.clone());
            if !inputs.may(&dispatch) {
                // No input changes when the wait ends, and the plan cannot schedule it: it has only the wall clock.
                self.flights.insert(key, Flight::Waits(inputs.now.plus(LOOK)));
            } else if !self.is_under_way(inputs, &key) {
                self.flights.insert(key.clone(), Flight::Asked { wanted_again: false });
                dispatches.push((key, dispatch));
            } else if let Some(Flight::Asked { wanted_again }) = self.flights.get_mut(&key) {
                *wanted_again = true;
            }
        }
        // Forget requests that the plan no longer contains, so that they are sent immediately if they reappear.
        self.flights.retain(|key, request| matches!(request, Flight::Asked { .. }) || current.contains(key));
        dispatches
    }

    /// Records that a node accepted an order. Its reports show the progress from `incarnation` and `report` on.
    pub fn accepted(&mut self, now: Moment, key: &Key, incarnation: Incarnation, report: u64) {
        self.answered(key, Flight::Accepted(incarnation, report, now));
    }

    /// Records that a request was committed to the database at `revision`.
    pub fn done(&mut self, key: &Key, revision: Revision) {
        self.answered(key, Flight::Done(revision));
    }

    /// Records that a request was refused or received no response.
    pub fn refused(&mut self, now: Moment, key: &Key) {
        self.flights.insert(key.clone(), Flight::Until(now.plus(AGAIN)));
    }

    fn answered(&mut self, key: &Key, answer: Flight) {
        let before = self.flights.insert(key.clone(), answer);
        self.is_overtaken |= before == Some(Flight::Asked { wanted_again: true });
    }

    /// The earliest time at which a request is retried or checked again. Zero means immediately.
    #[must_use]
    pub fn next_moment(&self) -> Option<Moment> {
        if self.is_overtaken {
            return Some(Moment::default());
        }
        let until = self.flights.values().filter_map(|request| match request {
            Flight::Until(until) | Flight::Waits(until) => Some(*until),
            Flight::Accepted(_, _, accepted_at) => Some(accepted_at.plus(RELEASE)),
            Flight::Asked { .. } | Flight::Done(_) => None,
        });
        until.min()
    }

    /// The promotion orders that the node has not yet covered in a report.
    fn promotions(&self, inputs: &Situation<'_>) -> BTreeSet<Key> {
        let is_unreported = |(key, request): &(&Key, &Flight)| match (key, request) {
            (Key::Step(Action::Promote, _, _, _), Flight::Asked { .. }) => true,
            (Key::Step(Action::Promote, _, _, node), Flight::Accepted(incarnation, number, accepted_at)) => {
                let report = inputs.reports.latest(*node).filter(|report| report.incarnation == *incarnation);
                report.is_some_and(|report| report.number < *number) && inputs.now < accepted_at.plus(RELEASE)
            }
            _ => false,
        };
        self.flights.iter().filter(is_unreported).map(|(key, _)| key.clone()).collect()
    }

    fn is_under_way(&self, inputs: &Situation<'_>, key: &Key) -> bool {
        match self.flights.get(key) {
            None | Some(Flight::Waits(_)) => false,
            Some(Flight::Asked { .. }) => true,
            Some(Flight::Done(revision)) => inputs.state.revision < *revision,
            Some(Flight::Until(until)) => inputs.now < *until,
            Some(Flight::Accepted(incarnation, number, accepted_at)) => {
                let Key::Step(action, _, _, node) = key else { return false };
                let report = inputs.reports.latest(*node).filter(|report| report.incarnation == *incarnation);
                let is_unreported = report.is_some_and(|report| report.number < *number);
                let awaits_result =
                    matches!(action, Action::Release | Action::Probe | Action::Promote | Action::Demote);
                is_unreported && inputs.now < accepted_at.plus(RELEASE) || awaits_result && inputs.now < accepted_at.plus(RELEASE)
            }
        }
    }
}

/// The group and node of a promotion step; `None` for any other key.
fn promotion(key: &Key) -> Option<(GroupName, NodeId)> {
    match key {
        Key::Step(Action::Promote, group, _, node) => Some((group.clone(), *node)),
        _ => None,
    }
}

impl Situation<'_> {
    /// Revokes the ownerships of lost nodes, and releases revoked ownerships that can no longer have effects.
    fn lost(&self) -> impl Iterator<Item = (Key, Dispatch)> + '_ {
        let mut held: BTreeMap<NodeId, Vec<(GroupName, Generation)>> = BTreeMap::new();
        let mut ended: BTreeMap<NodeId, Vec<(GroupName, Generation)>> = BTreeMap::new();
        for (group, record) in &self.state.groups {
            let is_clone = self.state.spec.group(group).is_some_and(|spec| spec.policy.clones.is_some());
            for (node, copy) in &record.copies {
                let lost = self.standing.get(node).is_none_or(|standing| *standing == Standing::Down);
                match copy.stage {
                    CopyStage::Held if lost => {
                        held.entry(*node).or_default().push((group.clone(), copy.generation));
                    }
                    CopyStage::Revoked if lost && is_clone && (self.may_take)(group, *node) => {
                        ended.entry(*node).or_default().push((group.clone(), copy.generation));
                    }
                    CopyStage::Revoked
                        if !lost
                            && !is_clone
                            && !(self.may_take)(group, *node)
                            && self.has_ended(group, *node) =>
                    {
                        ended.entry(*node).or_default().push((group.clone(), copy.generation));
                    }
                    _ => {}
                }
            }
        }
        let held =
            held.into_iter().map(|(node, copies)| (Key::Node(node, true), Dispatch::Revoke { node, copies }));
        held.chain(
            ended.into_iter().map(|(node, copies)| (Key::Node(node, false), Dispatch::Free { node, copies })),
        )
    }

    /// Whether a node has applied every revocation and reports that the group is neither open nor running there.
    /// Such a node can no longer start anything under the revoked ownership. A restarted daemon does not release a
    /// revoked ownership itself, so without this check a wait that only a release can end would last indefinitely.
    fn has_ended(&self, group: &GroupName, node: NodeId) -> bool {
        let report = self.reports.latest(node).filter(|report| report.revision >= self.state.owned_as_of);
        report.is_some_and(|report| {
            report.groups.get(group).is_none_or(|copy| {
                copy.open.is_none() && !copy.resources.values().any(|resource| resource.state.may_run())
            })
        })
    }

    /// Withdraws the designation of instances that are primary in the database, but that report being neither primary
    /// nor promoting, and that the plan does not promote.
    fn demoted(&self, plan: &Plan) -> Vec<(Key, Dispatch)> {
        let mut dispatches = Vec::new();
        for (group, record) in &self.state.groups {
            for (node, copy) in record.copies.iter().filter(|(_, copy)| copy.primary) {
                let is_up = self.standing.get(node).is_some_and(|standing| *standing != Standing::Down);
                let Some(report) = self.reports.latest(*node).filter(|_| is_up) else { continue };
                let promotes = |step: &Step| {
                    step.action == Action::Promote
                        && step.group == *group
                        && self.state.node_named(&step.node).is_some_and(|(id, _)| id == *node)
                };
                let is_primary = report.groups.get(group).is_some_and(|copy| copy.primary || copy.promoting);
                if !is_primary && !plan.steps.iter().any(promotes) {
                    let (group, node, generation) = (group.clone(), *node, copy.generation);
                    let key = Key::Demoted(group.clone(), node);
                    dispatches.push((key, Dispatch::SetPrimary { group, node, generation, primary: false }));
                }
            }
        }
        dispatches
    }

    /// The request for a step; `None` if the step is not due or is already in progress.
    fn step(&self, step: &Step) -> Option<(Key, Dispatch)> {
        if !step.after.is_empty() || step.not_before_ms.is_some_and(|at| at > self.wall_ms) {
            return None;
        }
        let (node, _) = self.state.node_named(&step.node)?;
        let empty = GroupRecord::default();
        let record = self.state.groups.get(&step.group).unwrap_or(&empty);
        let key = Key::Step(step.action, step.group.clone(), step.resource.clone(), node);
        if step.action == Action::Acquire {
            let failover = failed_elsewhere(record, node);
            let (group, if_generation) = (step.group.clone(), record.generation);
            return Some((key, Dispatch::Own { group, node, if_generation, failover }));
        }
        let copy = record.copies.get(&node);
        let generation = copy.map_or(Generation(0), |copy| copy.generation);
        if step.action == Action::Promote && copy.is_some_and(|copy| !copy.primary) {
            let group = step.group.clone();
            return Some((key, Dispatch::SetPrimary { group, node, generation, primary: true }));
        }
        let report = self.reports.latest(node).and_then(|report| report.groups.get(&step.group));
        let is_primary = report.is_some_and(|copy| copy.primary || copy.promoting);
        if step.action == Action::Demote && copy.is_some_and(|copy| copy.primary) && !is_primary {
            // The instance was designated as primary, but its promotion has not begun.
            let group = step.group.clone();
            return Some((key, Dispatch::SetPrimary { group, node, generation, primary: false }));
        }
        if self.is_being_done(step, node) {
            return None;
        }
        let order = Order {
            action: step.action,
            group: step.group.clone(),
            resource: step.resource.clone(),
            generation,
            revision: self.state.owned_as_of,
            reason: step.reason.clone(),
        };
        Some((key, Dispatch::Order { node, order }))
    }

    /// Whether a request may be sent. An assignment must wait until no older ownership can have effects.
    fn may(&self, dispatch: &Dispatch) -> bool {
        let Dispatch::Own { group, node, .. } = dispatch else { return true };
        let is_clone = self.state.spec.group(group).is_some_and(|spec| spec.policy.clones.is_some());
        let record = self.state.groups.get(group);
        let mut others =
            record.into_iter().flat_map(|record| record.copies.keys()).filter(|other| *other != node);
        is_clone || others.all(|other| (self.may_take)(group, *other))
    }

    /// Whether the node reports that the step is in progress.
    fn is_being_done(&self, step: &Step, node: NodeId) -> bool {
        let copy = self.reports.latest(node).and_then(|report| report.groups.get(&step.group));
        let state = copy.zip(step.resource.as_ref()).and_then(|(copy, resource)| copy.resources.get(resource));
        let state = state.map(|resource| resource.state);
        match step.action {
            Action::Start => state == Some(State::Starting),
            Action::Stop => state == Some(State::Stopping),
            // An instance that is being promoted is demoted only after the promotion has finished.
            Action::Promote | Action::Demote => copy.is_some_and(|copy| copy.promoting),
            _ => false,
        }
    }
}

/// Whether the group has failed on another node since its last failover.
fn failed_elsewhere(record: &GroupRecord, node: NodeId) -> bool {
    let last = record.failovers.iter().max();
    let of_group = record.failures.iter().filter(|failure| !is_of_newcomer(&failure.reason));
    of_group.into_iter().any(|failure| failure.node != node && last.is_none_or(|last| failure.at > *last))
}

#[cfg(test)]
pub(crate) mod tests;

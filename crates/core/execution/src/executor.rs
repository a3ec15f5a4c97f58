//! The leader's half: which steps of a plan are taken now.
//!
//! A plan is made anew whenever anything changes, so a step whose turn it is waits for nothing in its plan.
//! All of them are taken at once: whatever may run in parallel does, and nothing waits for what it does not
//! need. What is asked and not answered yet is remembered here, and nothing else; a successor that knows
//! nothing of it may ask once more, and nodes and database take that for what it is.
//!
//! Two things are not in plans. The ownerships of a node that is lost are revoked, which begins the wait for
//! them. And of what is waited for, the plan only knows the wall clock, which may jump: before an ownership
//! is given to somebody else, the caller's own clock is asked again (`may_take`).

use crate::order::{Order, Reports, is_of_newcomer};
use model::stored::{ClusterState, Command, CopyStage, GroupRecord};
use model::{Generation, GroupName, Incarnation, Moment, NodeId, ResourceName, Revision};
use planner::{Action, Plan, Standing, State, Step};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A request of the leader to the database or to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dispatch {
    /// A node is to own a group.
    Own {
        /// The group.
        group: GroupName,
        /// The node that the change concerns.
        node: NodeId,
        /// Only if this is still its latest generation.
        if_generation: Generation,
        /// It is moved because it failed.
        failover: bool,
    },
    /// A copy may become the primary, or is none any more.
    SetPrimary {
        /// The group.
        group: GroupName,
        /// The node that the change concerns.
        node: NodeId,
        /// The ownership in which that holds.
        generation: Generation,
        /// Whether the copy is primary from now on.
        primary: bool,
    },
    /// A node is lost: what it owns may be somebody else's after the wait.
    Revoke {
        /// The node that the change concerns.
        node: NodeId,
        /// The copies, each with its ownership.
        copies: Vec<(GroupName, Generation)>,
    },
    /// Copies that a lost node had: the wait for copies of a clone is over, or the node is back and has nothing of them.
    Free {
        /// The node that the change concerns.
        node: NodeId,
        /// The copies, each with its ownership.
        copies: Vec<(GroupName, Generation)>,
    },
    /// A node is to do something.
    Order {
        /// The node that the change concerns.
        node: NodeId,
        /// The order for it.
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

/// The key of a request that is under way.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// A step.
    Step(Action, GroupName, Option<ResourceName>, NodeId),
    /// The revocation of what a node has, or its end.
    Node(NodeId, bool),
    /// A copy is no primary any more.
    Demoted(GroupName, NodeId),
}

/// The state of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flight {
    /// Nobody has answered yet. `wanted_again`: a later plan wanted the same step. Its inputs may hold the result
    /// already, so the answer need not bring any other news.
    Asked { wanted_again: bool },
    /// The node does it, and says so in this report and later ones.
    Accepted(Incarnation, u64, Moment),
    /// It is done as of this revision, which is not known here yet.
    Done(Revision),
    /// It was refused, or nobody answered: not again before this.
    Until(Moment),
    /// It is not asked yet: an older ownership may still have effects. To be looked at again then.
    Waits(Moment),
}

/// What was refused is asked again so much later.
const AGAIN: Duration = Duration::from_millis(250);

/// What waits for an older ownership to end is looked at so often: a wait is a second or more.
const LOOK: Duration = Duration::from_millis(100);

/// A release that was ordered is written down by its node; it is ordered again if that takes longer.
const RELEASE: Duration = Duration::from_secs(2);

/// A leader's half.
#[derive(Debug, Default)]
pub struct Executor {
    flights: BTreeMap<Key, Flight>,
    /// An answer came for a step that a later plan wanted too: the next step may be due without any other news.
    is_overtaken: bool,
}

/// All that decides what is taken now.
#[derive(Clone, Copy)]
pub struct Situation<'a> {
    /// On this node's CLOCK_BOOTTIME.
    pub now: Moment,
    /// In milliseconds since 1970.
    pub wall_ms: u64,
    /// The database.
    pub state: &'a ClusterState,
    /// What nodes say.
    pub reports: &'a Reports,
    /// How each member is.
    pub standing: &'a BTreeMap<NodeId, Standing>,
    /// Whether what that node owns of a group may be somebody else's now.
    pub may_take: &'a dyn Fn(&GroupName, NodeId) -> bool,
}

impl Executor {
    /// What to ask now, for this plan. Each is answered by [`Self::accepted`], [`Self::done`] or
    /// [`Self::refused`].
    pub fn next(&mut self, at: &Situation<'_>, plan: &Plan) -> Vec<(Key, Dispatch)> {
        let mut out = Vec::new();
        self.is_overtaken = false;
        let mut current = self.promotions(at);
        let to_promote: BTreeSet<(GroupName, NodeId)> = current.iter().filter_map(promotion).collect();
        let wanted =
            at.lost().chain(at.demoted(plan)).chain(plan.steps.iter().filter_map(|step| at.step(step)));
        for (key, dispatch) in wanted {
            // A node that was told to promote, and has not said yet that it is at it, may be.
            let gives_up = matches!(&dispatch, Dispatch::SetPrimary { group, node, primary: false, .. }
                if to_promote.contains(&(group.clone(), *node)));
            if gives_up {
                continue;
            }
            current.insert(key.clone());
            if !at.may(&dispatch) {
                // Its time comes without any news; a plan cannot know when, since it only has the wall clock.
                self.flights.insert(key, Flight::Waits(at.now.plus(LOOK)));
            } else if !self.is_under_way(at, &key) {
                self.flights.insert(key.clone(), Flight::Asked { wanted_again: false });
                out.push((key, dispatch));
            } else if let Some(Flight::Asked { wanted_again }) = self.flights.get_mut(&key) {
                *wanted_again = true;
            }
        }
        // What is not wanted any more may be wanted again, and then at once.
        self.flights.retain(|key, flight| matches!(flight, Flight::Asked { .. }) || current.contains(key));
        out
    }

    /// The node does it; this and later reports of that life say how far it is.
    pub fn accepted(&mut self, now: Moment, key: &Key, incarnation: Incarnation, report: u64) {
        self.answered(key, Flight::Accepted(incarnation, report, now));
    }

    /// Notes that a request is done, as the database shows from this revision on.
    pub fn done(&mut self, key: &Key, revision: Revision) {
        self.answered(key, Flight::Done(revision));
    }

    /// Notes that a request was refused, or that nobody answered.
    pub fn refused(&mut self, now: Moment, key: &Key) {
        self.flights.insert(key.clone(), Flight::Until(now.plus(AGAIN)));
    }

    fn answered(&mut self, key: &Key, answer: Flight) {
        let before = self.flights.insert(key.clone(), answer);
        self.is_overtaken |= before == Some(Flight::Asked { wanted_again: true });
    }

    /// When something that was refused, or waits, may be asked; zero: now.
    #[must_use]
    pub fn next_moment(&self) -> Option<Moment> {
        if self.is_overtaken {
            return Some(Moment::default());
        }
        let until = self.flights.values().filter_map(|flight| match flight {
            Flight::Until(until) | Flight::Waits(until) => Some(*until),
            Flight::Accepted(_, _, at) => Some(at.plus(RELEASE)),
            Flight::Asked { .. } | Flight::Done(_) => None,
        });
        until.min()
    }

    /// Those that were told to promote, of which no report has come since.
    fn promotions(&self, at: &Situation<'_>) -> BTreeSet<Key> {
        let unheard = |(key, flight): &(&Key, &Flight)| match (key, flight) {
            (Key::Step(Action::Promote, _, _, _), Flight::Asked { .. }) => true,
            (Key::Step(Action::Promote, _, _, node), Flight::Accepted(incarnation, number, told)) => {
                let report = at.reports.latest(*node).filter(|report| report.incarnation == *incarnation);
                report.is_some_and(|report| report.number < *number) && at.now < told.plus(RELEASE)
            }
            _ => false,
        };
        self.flights.iter().filter(unheard).map(|(key, _)| key.clone()).collect()
    }

    fn is_under_way(&self, at: &Situation<'_>, key: &Key) -> bool {
        match self.flights.get(key) {
            None | Some(Flight::Waits(_)) => false,
            Some(Flight::Asked { .. }) => true,
            Some(Flight::Done(revision)) => at.state.revision < *revision,
            Some(Flight::Until(until)) => at.now < *until,
            Some(Flight::Accepted(incarnation, number, told)) => {
                let Key::Step(action, _, _, node) = key else { return false };
                let report = at.reports.latest(*node).filter(|report| report.incarnation == *incarnation);
                let unheard = report.is_some_and(|report| report.number < *number);
                let written_down =
                    matches!(action, Action::Release | Action::Probe | Action::Promote | Action::Demote);
                unheard && at.now < told.plus(RELEASE) || written_down && at.now < told.plus(RELEASE)
            }
        }
    }
}

/// The copy whose promotion a key stands for.
fn promotion(key: &Key) -> Option<(GroupName, NodeId)> {
    match key {
        Key::Step(Action::Promote, group, _, node) => Some((group.clone(), *node)),
        _ => None,
    }
}

impl Situation<'_> {
    /// What lost nodes own.
    fn lost(&self) -> impl Iterator<Item = (Key, Dispatch)> + '_ {
        let mut held: BTreeMap<NodeId, Vec<(GroupName, Generation)>> = BTreeMap::new();
        let mut over: BTreeMap<NodeId, Vec<(GroupName, Generation)>> = BTreeMap::new();
        for (group, record) in &self.state.groups {
            let is_clone = self.state.spec.group(group).is_some_and(|spec| spec.policy.clones.is_some());
            for (node, copy) in &record.copies {
                let lost = self.standing.get(node).is_none_or(|standing| *standing == Standing::Down);
                match copy.stage {
                    CopyStage::Held if lost => {
                        held.entry(*node).or_default().push((group.clone(), copy.generation));
                    }
                    CopyStage::Revoked if lost && is_clone && (self.may_take)(group, *node) => {
                        over.entry(*node).or_default().push((group.clone(), copy.generation));
                    }
                    CopyStage::Revoked
                        if !lost
                            && !is_clone
                            && !(self.may_take)(group, *node)
                            && self.has_ended(group, *node) =>
                    {
                        over.entry(*node).or_default().push((group.clone(), copy.generation));
                    }
                    _ => {}
                }
            }
        }
        let held =
            held.into_iter().map(|(node, copies)| (Key::Node(node, true), Dispatch::Revoke { node, copies }));
        held.chain(
            over.into_iter().map(|(node, copies)| (Key::Node(node, false), Dispatch::Free { node, copies })),
        )
    }

    /// Whether a node says that nothing of a group is open or runs there, and has applied every revocation. It can start
    /// nothing in a revoked ownership any more. One that was restarted does not release that by itself, and without this
    /// other nodes would wait for ever where nothing but a release ends the wait.
    fn has_ended(&self, group: &GroupName, node: NodeId) -> bool {
        let report = self.reports.latest(node).filter(|report| report.revision >= self.state.owned_as_of);
        report.is_some_and(|report| {
            report.groups.get(group).is_none_or(|copy| {
                copy.open.is_none() && !copy.resources.values().any(|one| one.state.may_run())
            })
        })
    }

    /// Copies that the database has for primary, that say themselves that they are none, and are not to become
    /// one just now.
    fn demoted(&self, plan: &Plan) -> Vec<(Key, Dispatch)> {
        let mut out = Vec::new();
        for (group, record) in &self.state.groups {
            for (node, copy) in record.copies.iter().filter(|(_, copy)| copy.primary) {
                let there = self.standing.get(node).is_some_and(|standing| *standing != Standing::Down);
                let Some(report) = self.reports.latest(*node).filter(|_| there) else { continue };
                let promotes = |step: &Step| {
                    step.action == Action::Promote
                        && step.group == *group
                        && self.state.node_named(&step.node).is_some_and(|(id, _)| id == *node)
                };
                let is_one = report.groups.get(group).is_some_and(|copy| copy.primary || copy.promoting);
                if !is_one && !plan.steps.iter().any(promotes) {
                    let (group, node, generation) = (group.clone(), *node, copy.generation);
                    let key = Key::Demoted(group.clone(), node);
                    out.push((key, Dispatch::SetPrimary { group, node, generation, primary: false }));
                }
            }
        }
        out
    }

    /// What a step asks for, if it is its turn.
    fn step(&self, step: &Step) -> Option<(Key, Dispatch)> {
        if !step.after.is_empty() || step.not_before_ms.is_some_and(|at| at > self.wall_ms) {
            return None;
        }
        let (node, _) = self.state.node_named(&step.node)?;
        let nothing = GroupRecord::default();
        let record = self.state.groups.get(&step.group).unwrap_or(&nothing);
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
            // It was chosen, and has not begun.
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

    /// Whether nobody else can have effects under an older ownership, where one is to be given.
    fn may(&self, dispatch: &Dispatch) -> bool {
        let Dispatch::Own { group, node, .. } = dispatch else { return true };
        let is_clone = self.state.spec.group(group).is_some_and(|spec| spec.policy.clones.is_some());
        let record = self.state.groups.get(group);
        let mut others =
            record.into_iter().flat_map(|record| record.copies.keys()).filter(|other| *other != node);
        is_clone || others.all(|other| (self.may_take)(group, *other))
    }

    /// Whether the node says that it is at it.
    fn is_being_done(&self, step: &Step, node: NodeId) -> bool {
        let copy = self.reports.latest(node).and_then(|report| report.groups.get(&step.group));
        let state = copy.zip(step.resource.as_ref()).and_then(|(copy, one)| copy.resources.get(one));
        let state = state.map(|one| one.state);
        match step.action {
            Action::Start => state == Some(State::Starting),
            Action::Stop => state == Some(State::Stopping),
            // What is being promoted is demoted when it is one.
            Action::Promote | Action::Demote => copy.is_some_and(|copy| copy.promoting),
            _ => false,
        }
    }
}

/// Whether a group comes to a node because it failed elsewhere since it was moved last.
fn failed_elsewhere(record: &GroupRecord, node: NodeId) -> bool {
    let last = record.failovers.iter().max();
    let of_group = record.failures.iter().filter(|failure| !is_of_newcomer(&failure.reason));
    of_group.into_iter().any(|failure| failure.node != node && last.is_none_or(|last| failure.at > *last))
}

#[cfg(test)]
pub(crate) mod tests;

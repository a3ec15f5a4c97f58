//! The leader's side of execution: selects the steps of a plan that are dispatched now.
//!
//! The plan is recomputed on every change, so a step is due when it has no predecessor in the current plan. All
//! due steps are dispatched together, so independent steps run in parallel. The executor tracks only outstanding
//! requests. A new leader does not know them and may send them again; nodes and the database tolerate duplicates.
//! Only probes are limited in number, per node and plan.
//!
//! The executor adds three things that plans do not contain. It revokes the ownerships of a lost node, which starts
//! the takeover wait. It holds back a group's assignments, starts and promotions until the nodes have probed its new
//! resources (`awaits_probes`). And because plans use the wall clock, which can jump, it checks the takeover wait
//! against the caller's monotonic clock (`may_take_over`) before it assigns a group to another node.

mod dispatch;

pub use dispatch::{Dispatch, Request};

use crate::arbitrated::recording;
use crate::migration;
use crate::order::{InstanceReport, Order, Reports, is_newcomer_failure};
use crate::primaries::{has_vacant_designation, is_superseded, would_lose_designation};
use model::stored::{ClusterState, GroupRecord, OwnershipRecord, OwnershipStage};
use model::{Generation, GroupName, Incarnation, Moment, NodeId, ResourceName, Revision};
use planner::{Action, NodeAvailability, Plan, State, Step};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Identifies an outstanding request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestKey {
    /// A step of a plan.
    Step(Action, GroupName, Option<ResourceName>, NodeId),
    /// The revocation (`true`) or the release (`false`) of a node's ownerships.
    Node(NodeId, bool),
    /// The withdrawal of an instance's designation as primary.
    Demoted(GroupName, NodeId),
}

/// The state of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RequestState {
    /// Sent, with no response yet. `requested_again` is set if a step of a later plan waits for it. That plan's inputs
    /// may already have included the result, in which case no further input change follows the response.
    Sent { requested_again: bool },
    /// The node accepted the order at this time. Its reports show the progress from this incarnation and number on.
    Accepted(Incarnation, u64, Moment),
    /// Committed at this revision, which this node may not have applied yet.
    Committed(Revision),
    /// Refused or unanswered. Not retried before this time.
    RetryAt(Moment),
    /// Not sent yet, because an older ownership may still have effects. Checked again at this time.
    Blocked(Moment),
}

/// The delay before a refused request is retried.
const REQUEST_RETRY_DELAY: Duration = Duration::from_millis(250);

/// The poll interval while an older ownership has not ended. A takeover wait lasts a second or more.
const TAKEOVER_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// An accepted order is sent again if its result, such as a recorded release, has not appeared within this time.
const ORDER_RESULT_TIMEOUT: Duration = Duration::from_secs(2);

/// A node probes new resources without an order, so thousands of orders would only delay it.
const PROBES_PER_NODE_MAX: usize = 100;

/// Turns plans into requests, and tracks the outstanding ones.
#[derive(Debug, Default)]
pub struct Executor {
    requests: BTreeMap<RequestKey, RequestState>,
    /// A response arrived for a step that a later plan also contained. The next step may be due with no new input.
    needs_replan: bool,
}

/// The inputs that decide which steps are dispatched.
#[derive(Clone, Copy)]
pub struct ExecutorInputs<'a> {
    /// The current time on this node's CLOCK_BOOTTIME.
    pub now: Moment,
    /// The wall-clock time in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// The cluster database.
    pub state: &'a ClusterState,
    /// The latest report of each node.
    pub reports: &'a Reports,
    /// The availability of each member.
    pub availabilities: &'a BTreeMap<NodeId, NodeAvailability>,
    /// Whether the given node's instance of a group may be taken over now.
    pub may_take_over: &'a dyn Fn(&GroupName, NodeId) -> bool,
    /// Whether a node has yet to probe a new resource of the group, which may therefore be running there.
    pub awaits_probes: &'a dyn Fn(&GroupName) -> bool,
}

impl Executor {
    /// Returns the requests to send for this plan. Pass the result of each to [`Self::record_accepted`],
    /// [`Self::record_committed`] or [`Self::record_refused`].
    pub fn next_dispatches(
        &mut self,
        inputs: &ExecutorInputs<'_>,
        plan: &Plan,
    ) -> Vec<(RequestKey, Dispatch)> {
        let mut dispatches = Vec::new();
        self.needs_replan = false;
        let mut current = self.unreported_promotions(inputs);
        let to_promote: BTreeSet<(GroupName, NodeId)> =
            current.iter().filter_map(promoted_instance).collect();
        let withdrawals = self.watch_withdrawals(inputs.state.revision);
        let to_withdraw: BTreeSet<_> = withdrawals.iter().filter_map(demoted_instance).collect();
        current.extend(withdrawals);
        let assignments = self.unapplied_assignments(inputs.state.revision);
        current.extend(assignments.values().cloned());
        let desired = inputs
            .revoke_or_release()
            .chain(inputs.withdraw_primaries(plan))
            .chain(inputs.designate_running_primaries())
            .chain(recording::record_owners(inputs))
            .chain(steps_to_dispatch(plan).filter_map(|step| inputs.dispatch_for_step(plan, step)));
        for (key, dispatch) in desired {
            // A node that was ordered to promote may be promoting although it has not reported that yet.
            let withdraws_promotion = matches!(&dispatch, Dispatch::SetPrimary { group, node, primary: false, .. }
                if to_promote.contains(&(group.clone(), *node)));
            // The designation that permits this promotion may already have been withdrawn.
            let promotes_withdrawn = promoted_instance(&key).is_some_and(|it| to_withdraw.contains(&it));
            if withdraws_promotion || promotes_withdrawn {
                continue;
            }
            if let Some(earlier) = conflicting_assignment(&assignments, &key) {
                self.replan_after_response(earlier);
                continue;
            }
            current.insert(key.clone());
            if !inputs.may_dispatch(&dispatch) {
                // No input changes when the wait ends, and the plan cannot schedule it: it has only the wall clock.
                self.requests.insert(key, RequestState::Blocked(inputs.now.plus(TAKEOVER_POLL_INTERVAL)));
            } else if !self.is_outstanding(inputs, &key) {
                self.requests.insert(key.clone(), RequestState::Sent { requested_again: false });
                dispatches.push((key, dispatch));
            } else {
                self.replan_after_response(&key);
            }
        }
        // Forget requests that the plan no longer contains, so that they are sent immediately if they reappear.
        self.requests
            .retain(|key, request| matches!(request, RequestState::Sent { .. }) || current.contains(key));
        dispatches
    }

    /// Records that a node accepted an order. Its reports show the progress from `incarnation` and `report` on.
    pub fn record_accepted(&mut self, now: Moment, key: &RequestKey, incarnation: Incarnation, report: u64) {
        self.record_response(key, RequestState::Accepted(incarnation, report, now));
    }

    /// Records that a request was committed to the database at `revision`.
    pub fn record_committed(&mut self, key: &RequestKey, revision: Revision) {
        self.record_response(key, RequestState::Committed(revision));
    }

    /// Records that a request was refused or received no response.
    pub fn record_refused(&mut self, now: Moment, key: &RequestKey) {
        self.requests.insert(key.clone(), RequestState::RetryAt(now.plus(REQUEST_RETRY_DELAY)));
    }

    fn record_response(&mut self, key: &RequestKey, response: RequestState) {
        let before = self.requests.insert(key.clone(), response);
        self.needs_replan |= before == Some(RequestState::Sent { requested_again: true });
    }

    /// Makes the response to a request trigger a new plan. Has no effect if the response has arrived.
    fn replan_after_response(&mut self, key: &RequestKey) {
        if let Some(RequestState::Sent { requested_again }) = self.requests.get_mut(key) {
            *requested_again = true;
        }
    }

    /// The assignment of each group whose result is not in the database at `applied`.
    fn unapplied_assignments(&self, applied: Revision) -> BTreeMap<GroupName, RequestKey> {
        let assignments = self.requests.iter().filter_map(|(key, request)| {
            let RequestKey::Step(Action::Acquire, group, _, _) = key else { return None };
            let is_unapplied = match request {
                RequestState::Sent { .. } => true,
                RequestState::Committed(revision) => applied < *revision,
                _ => false,
            };
            is_unapplied.then(|| (group.clone(), key.clone()))
        });
        assignments.collect()
    }

    /// The earliest time at which a request is retried or checked again. Zero means immediately.
    pub fn next_wakeup(&self) -> Option<Moment> {
        if self.needs_replan {
            return Some(Moment::default());
        }
        let until = self.requests.values().filter_map(|request| match request {
            RequestState::RetryAt(until) | RequestState::Blocked(until) => Some(*until),
            RequestState::Accepted(_, _, accepted_at) => Some(accepted_at.plus(ORDER_RESULT_TIMEOUT)),
            RequestState::Sent { .. } | RequestState::Committed(_) => None,
        });
        until.min()
    }

    /// The promotion orders that the node has not yet covered in a report.
    fn unreported_promotions(&self, inputs: &ExecutorInputs<'_>) -> BTreeSet<RequestKey> {
        let is_unreported = |(key, request): &(&RequestKey, &RequestState)| match (key, request) {
            (RequestKey::Step(Action::Promote, _, _, _), RequestState::Sent { .. }) => true,
            (
                RequestKey::Step(Action::Promote, _, _, node),
                RequestState::Accepted(incarnation, number, accepted_at),
            ) => {
                let report = inputs.reports.latest(*node).filter(|report| report.incarnation == *incarnation);
                report.is_some_and(|report| report.number < *number)
                    && inputs.now < accepted_at.plus(ORDER_RESULT_TIMEOUT)
            }
            _ => false,
        };
        self.requests.iter().filter(is_unreported).map(|(key, _)| key.clone()).collect()
    }

    /// Returns the requests that may withdraw a designation, and whose result is not in the database at `applied`.
    /// Their responses will trigger a new plan, because a promotion may wait for them.
    fn watch_withdrawals(&mut self, applied: Revision) -> Vec<RequestKey> {
        let mut unapplied = Vec::new();
        for (key, request) in self.requests.iter_mut().filter(|(key, _)| demoted_instance(key).is_some()) {
            match request {
                RequestState::Sent { requested_again } => *requested_again = true,
                RequestState::Committed(revision) if applied < *revision => {}
                _ => continue,
            }
            unapplied.push(key.clone());
        }
        unapplied
    }

    fn is_outstanding(&self, inputs: &ExecutorInputs<'_>, key: &RequestKey) -> bool {
        match self.requests.get(key) {
            None | Some(RequestState::Blocked(_)) => false,
            Some(RequestState::Sent { .. }) => true,
            Some(RequestState::Committed(revision)) => inputs.state.revision < *revision,
            Some(RequestState::RetryAt(until)) => inputs.now < *until,
            Some(RequestState::Accepted(incarnation, number, accepted_at)) => {
                let RequestKey::Step(action, _, _, node) = key else { return false };
                let report = inputs.reports.latest(*node).filter(|report| report.incarnation == *incarnation);
                let is_unreported = report.is_some_and(|report| report.number < *number);
                let awaits_result =
                    matches!(action, Action::Release | Action::Probe | Action::Promote | Action::Demote);
                is_unreported && inputs.now < accepted_at.plus(ORDER_RESULT_TIMEOUT)
                    || awaits_result && inputs.now < accepted_at.plus(ORDER_RESULT_TIMEOUT)
            }
        }
    }
}

/// The unapplied assignment of the same group to another node, if `key` is an assignment. Both expect the same
/// generation, so the database would reject the later one, and with it the other assignments of its batch.
fn conflicting_assignment<'a>(
    unapplied: &'a BTreeMap<GroupName, RequestKey>,
    key: &RequestKey,
) -> Option<&'a RequestKey> {
    let RequestKey::Step(Action::Acquire, group, _, _) = key else { return None };
    unapplied.get(group).filter(|earlier| *earlier != key)
}

/// The steps of a plan, without the probes beyond [`PROBES_PER_NODE_MAX`].
fn steps_to_dispatch(plan: &Plan) -> impl Iterator<Item = &Step> {
    let mut probes = BTreeMap::new();
    plan.steps.iter().filter(move |step| {
        step.action != Action::Probe
            || *probes.entry(&step.node).and_modify(|count| *count += 1).or_insert(1) <= PROBES_PER_NODE_MAX
    })
}

/// The group and node of a promotion step; `None` for any other key.
fn promoted_instance(key: &RequestKey) -> Option<(GroupName, NodeId)> {
    match key {
        RequestKey::Step(Action::Promote, group, _, node) => Some((group.clone(), *node)),
        _ => None,
    }
}

/// The group and node of a demotion step or a withdrawal; `None` for any other key.
fn demoted_instance(key: &RequestKey) -> Option<(GroupName, NodeId)> {
    match key {
        RequestKey::Step(Action::Demote, group, _, node) | RequestKey::Demoted(group, node) => {
            Some((group.clone(), *node))
        }
        _ => None,
    }
}

fn has_resource_in(instance: &InstanceReport, states: &[State]) -> bool {
    instance.resources.values().any(|resource| states.contains(&resource.state))
}

/// Whether an instance may be a primary although it does not report that role. A restarted daemon has yet to probe it,
/// or its probe or its promotion has failed, and it has not stopped since.
fn has_unknown_role(instance: &InstanceReport) -> bool {
    has_resource_in(instance, &[State::Unknown, State::Failed, State::Stopping, State::StopFailed])
}

impl ExecutorInputs<'_> {
    /// Revokes the ownerships of lost nodes, and releases revoked ownerships that can no longer have effects.
    fn revoke_or_release(&self) -> impl Iterator<Item = (RequestKey, Dispatch)> + '_ {
        let mut held: BTreeMap<NodeId, Vec<(GroupName, Generation)>> = BTreeMap::new();
        let mut ended: BTreeMap<NodeId, Vec<(GroupName, Generation)>> = BTreeMap::new();
        for (group, record) in &self.state.groups {
            for (node, copy) in &record.ownerships {
                let lost = self
                    .availabilities
                    .get(node)
                    .is_none_or(|availability| *availability == NodeAvailability::Down);
                match copy.stage {
                    OwnershipStage::Held if lost => {
                        held.entry(*node).or_default().push((group.clone(), copy.generation));
                    }
                    OwnershipStage::Revoked if self.should_release(group, *node, lost) => {
                        ended.entry(*node).or_default().push((group.clone(), copy.generation));
                    }
                    _ => {}
                }
            }
        }
        let held = held
            .into_iter()
            .map(|(node, ownerships)| (RequestKey::Node(node, true), Dispatch::Revoke { node, ownerships }));
        held.chain(
            ended.into_iter().map(|(node, ownerships)| {
                (RequestKey::Node(node, false), Dispatch::Free { node, ownerships })
            }),
        )
    }

    /// Whether a revoked ownership has ended, and no new ownership will replace it.
    fn should_release(&self, group: &GroupName, node: NodeId, is_lost: bool) -> bool {
        let spec = self.state.spec.group(group);
        let is_clone = spec.is_some_and(|spec| spec.policy.clones.is_some());
        let is_migrating = self.state.groups.get(group).is_some_and(|record| record.migration.is_some());
        let may_take_over = || (self.may_take_over)(group, node);
        if is_lost {
            return (is_migrating || is_clone) && may_take_over();
        }
        // No new ownership replaces those of an aborted migration or of a removed group.
        let is_replaceable = spec.is_some() && !is_migrating && (is_clone || may_take_over());
        !is_replaceable && self.is_confirmed_stopped(group, node)
    }

    /// Whether a node has applied every revocation and reports that the group is neither open nor running there.
    /// Such a node can no longer start anything under the revoked ownership. A restarted daemon does not release a
    /// revoked ownership itself, so without this check a wait that only a release can end would last indefinitely.
    fn is_confirmed_stopped(&self, group: &GroupName, node: NodeId) -> bool {
        self.reports.as_of(node, self.state.owned_as_of).is_some_and(|report| {
            report.groups.get(group).is_none_or(|copy| {
                copy.open.is_none() && !copy.resources.values().any(|resource| resource.state.may_run())
            })
        })
    }

    /// Withdraws the designation of instances that are primary in the database, but that are known to be neither
    /// primary nor promoting, and that the plan does not promote.
    fn withdraw_primaries(&self, plan: &Plan) -> Vec<(RequestKey, Dispatch)> {
        let mut dispatches = Vec::new();
        for (group, record) in &self.state.groups {
            for (node, copy) in record.ownerships.iter().filter(|(_, copy)| copy.primary) {
                let is_up = self
                    .availabilities
                    .get(node)
                    .is_some_and(|availability| *availability != NodeAvailability::Down);
                let Some(report) = self.reports.latest(*node).filter(|_| is_up) else { continue };
                let promotes = |step: &Step| {
                    step.action == Action::Promote
                        && step.group == *group
                        && self.state.node_named(&step.node).is_some_and(|(id, _)| id == *node)
                };
                let may_be_primary = report
                    .groups
                    .get(group)
                    .is_some_and(|copy| copy.primary || copy.promoting || has_unknown_role(copy));
                if !may_be_primary && !plan.steps.iter().any(promotes) {
                    let (group, node, generation) = (group.clone(), *node, copy.generation);
                    let key = RequestKey::Demoted(group.clone(), node);
                    dispatches.push((key, Dispatch::SetPrimary { group, node, generation, primary: false }));
                }
            }
        }
        dispatches
    }

    /// Designates each running primary that lacks the designation, such as one that ran before it was configured.
    /// Without it, another instance could be promoted without a takeover wait, and the primary of a replica record could
    /// not change the in-sync set.
    fn designate_running_primaries(&self) -> impl Iterator<Item = (RequestKey, Dispatch)> + '_ {
        self.state.spec.groups.iter().filter(|spec| spec.has_primaries()).filter_map(|spec| {
            let (group, instances) = (&spec.name, &self.state.groups.get(&spec.name)?.ownerships);
            let replicas = self.state.replicas.get(group);
            let is_missing = |(node, instance): &(&NodeId, &OwnershipRecord)| {
                let report = self.reports.latest(**node).and_then(|report| report.groups.get(group));
                !instance.primary
                    && instance.stage == OwnershipStage::Held
                    && report.is_some_and(|it| it.primary && it.open == Some(instance.generation))
                    && replicas.is_none_or(|record| record.primary == Some(**node))
                    && !is_superseded(self.state, spec, **node)
            };
            let (&node, &OwnershipRecord { generation, .. }) = instances.iter().find(is_missing)?;
            let key = RequestKey::Step(Action::Promote, group.clone(), None, node);
            Some((key, Dispatch::SetPrimary { group: group.clone(), node, generation, primary: true }))
        })
    }

    /// Whether a step waits for no other step, no point in time and no probe of a new resource.
    fn is_due(&self, step: &Step) -> bool {
        let activates = matches!(step.action, Action::Acquire | Action::Start | Action::Promote);
        step.after.is_empty()
            && step.not_before_ms.is_none_or(|at| at <= self.wall_ms)
            && !(activates && (self.awaits_probes)(&step.group))
    }

    /// The request for a step; `None` if the step is not due or is already in progress.
    fn dispatch_for_step(&self, plan: &Plan, step: &Step) -> Option<(RequestKey, Dispatch)> {
        if !self.is_due(step) {
            return None;
        }
        let (node, _) = self.state.node_named(&step.node)?;
        let empty = GroupRecord::default();
        let record = self.state.groups.get(&step.group).unwrap_or(&empty);
        let key = RequestKey::Step(step.action, step.group.clone(), step.resource.clone(), node);
        if migration::defers_step(record, step, node) {
            return None;
        } else if step.action == Action::Migrate {
            return Some((key, migration::dispatch_begin(self.state, record, step, node)?));
        }
        let report = self.reports.latest(node).and_then(|report| report.groups.get(&step.group));
        if step.action == Action::Acquire {
            return Some((key, dispatch_acquire(self.state, record, &step.group, node, report)?));
        }
        let copy = record.ownerships.get(&node);
        let generation = copy.map_or(Generation(0), |copy| copy.generation);
        if step.action == Action::Promote && copy.is_some_and(|copy| !copy.primary) {
            let request = Dispatch::SetPrimary { group: step.group.clone(), node, generation, primary: true };
            return has_vacant_designation(self.state, &step.group).then_some((key, request));
        }
        // A demotion stops a failed resource, whatever its role.
        let is_primary = report
            .is_some_and(|copy| copy.primary || copy.promoting || has_resource_in(copy, &[State::Failed]));
        if step.action == Action::Demote && copy.is_some_and(|copy| copy.primary) && !is_primary {
            if report.is_some_and(has_unknown_role) {
                return None;
            }
            // The instance was designated as primary, but its promotion has not begun.
            let group = step.group.clone();
            return Some((key, Dispatch::SetPrimary { group, node, generation, primary: false }));
        }
        if self.is_in_progress(step, node) || recording::defers_step(self.state, step, node, report) {
            return None;
        }
        let names = &self.state.runtime_names;
        let order = Order {
            action: step.action,
            group: names.runtime_group(&step.group).clone(),
            resource: step.resource.as_ref().map(|name| names.runtime_resource(&step.group, name).clone()),
            generation,
            incarnation: self.reports.latest(node).map(|report| report.incarnation),
            revision: self.state.owned_as_of.max(self.state.configured_as_of()),
            reason: step.reason.clone(),
            stays_primary: step.action == Action::Demote && is_promoted_again(plan, step),
        };
        Some((key, Dispatch::Order { node, order }))
    }

    /// Whether a request may be sent. An assignment must wait until no older ownership can have effects.
    fn may_dispatch(&self, dispatch: &Dispatch) -> bool {
        let Dispatch::Own { group, node, .. } = dispatch else { return true };
        let is_clone = self.state.spec.group(group).is_some_and(|spec| spec.policy.clones.is_some());
        let record = self.state.groups.get(group);
        let mut others =
            record.into_iter().flat_map(|record| record.ownerships.keys()).filter(|other| *other != node);
        is_clone || others.all(|other| (self.may_take_over)(group, *other))
    }

    /// Whether the node reports that the step is in progress.
    fn is_in_progress(&self, step: &Step, node: NodeId) -> bool {
        let copy = self.reports.latest(node).and_then(|report| report.groups.get(&step.group));
        let state =
            copy.zip(step.resource.as_ref()).and_then(|(copy, resource)| copy.resources.get(resource));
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

/// The request that gives a group to `node`, whose instance is in the state `report`; `None` if it must wait.
fn dispatch_acquire(
    state: &ClusterState,
    record: &GroupRecord,
    group: &GroupName,
    node: NodeId,
    report: Option<&InstanceReport>,
) -> Option<Dispatch> {
    let may_be_primary = |copy: &InstanceReport| copy.primary || copy.promoting || has_unknown_role(copy);
    if would_lose_designation(state, group, node) && report.is_some_and(may_be_primary) {
        return None;
    }
    let (group, if_generation) = (group.clone(), record.generation);
    Some(Dispatch::Own { group, node, if_generation, failover: failed_elsewhere(record, node) })
}

/// Whether the plan promotes the instance that `demotion` demotes.
fn is_promoted_again(plan: &Plan, demotion: &Step) -> bool {
    let mut promotions = plan.steps.iter().filter(|step| step.action == Action::Promote);
    promotions.any(|step| step.group == demotion.group && step.node == demotion.node)
}

/// Whether the group has failed on another node since its last failover.
fn failed_elsewhere(record: &GroupRecord, node: NodeId) -> bool {
    let last = record.failovers.iter().max();
    let of_group = record.failures.iter().filter(|failure| !is_newcomer_failure(&failure.reason));
    of_group.into_iter().any(|failure| failure.node != node && last.is_none_or(|last| failure.at > *last))
}

#[cfg(test)]
pub(crate) mod tests;

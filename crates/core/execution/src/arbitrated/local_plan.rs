//! The plan of a node without a leader. It uses the ordinary planner, so rules, checks, restart limits and the recorded
//! requests of administrators apply as usual. The node can place groups only on itself.

use super::Surroundings;
use super::recording::{create_remote_instance, has_lease};
use crate::leader::view::{Environment, Inputs, NodeAttributes, Observations};
use crate::{Clock, Order, Report, Reports};
use arbitration::{Activity, Priority, Verdict};
use lease::Wait;
use model::desired::{GroupSpec, SCORE_MAX};
use model::stored::ClusterState;
use model::{Generation, GroupName, NodeId, NodeName};
use planner::{Action, NodeAvailability, Now, Outcome, Plan, State, Step, Takeover, View};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The part of the database that a local plan needs. Ownerships are omitted, because they may be outdated.
pub(super) fn reduce_database(state: &ClusterState) -> ClusterState {
    let spec = Arc::new(state.spec.select_groups(GroupSpec::runs_without_quorum));
    let mut reduced = ClusterState { spec, ..state.clone() };
    reduced.groups.retain(|name, record| {
        record.ownerships.clear();
        record.move_target = None;
        reduced.spec.group(name).is_some()
    });
    reduced
}

struct LocalEnvironment<'s>(Clock, &'s dyn Surroundings);

impl Environment for LocalEnvironment<'_> {
    fn clock(&self) -> Clock {
        self.0
    }

    fn local_time(&self) -> Now {
        self.1.local_time()
    }

    fn takeover_after(&self, _: &GroupName, _: NodeId, _: Wait) -> Takeover {
        Takeover::Now
    }

    fn will_fence(&self, _: &ClusterState, _: NodeId) -> bool {
        false
    }

    fn agent_attributes(&self) -> NodeAttributes {
        self.1.agent_attributes()
    }
}

pub(super) struct LocalPlan {
    me: NodeName,
    view: View,
    plan: Plan,
    /// The stops of resources that run here although another node owns their group.
    stray_stops: Vec<Step>,
}

impl LocalPlan {
    /// `state` is [reduced](reduce_database), and `report` is that of this node. `None` if it is no member.
    pub(super) fn new(
        clock: Clock,
        state: &ClusterState,
        mut report: Report,
        verdicts: &BTreeMap<&GroupName, &Verdict>,
        surroundings: &dyn Surroundings,
    ) -> Option<Self> {
        let (node, me) = (report.node, state.nodes.get(&report.node)?.name.clone());
        for instance in report.groups.values_mut().filter(|it| has_lease(node, it)) {
            instance.open = Some(Generation::ARBITRATED);
        }
        let closed: Vec<_> =
            report.groups.iter().filter(|(_, it)| it.open.is_none()).map(|(name, _)| name.clone()).collect();
        let mut reports = Reports::default();
        reports.merge(report);
        let observed = &Observations { me: Some(node), has_quorum: true, ..Observations::default() };
        let environment = &LocalEnvironment(clock, surroundings);
        let mut view = Inputs { state, reports: &reports, observed, environment }.build_view();
        let mut stray_stops = Vec::new();
        for group in &state.spec.groups {
            let Some((known, verdict)) = view.groups.get_mut(&group.name).zip(verdicts.get(&group.name))
            else {
                continue;
            };
            known.wanted_offline |= verdict.is_halted;
            let Some((owner, activity)) = verdict.other_owner.filter(|_| verdict.lease.is_none()) else {
                continue;
            };
            // The group is frozen on its owner, where it counts for the groups that depend on it.
            let was_frozen = std::mem::replace(&mut known.maintenance, true) || state.spec.maintenance;
            let own = known.instances.drain(..).find(|it| it.node == me && closed.contains(&group.name));
            stray_stops.extend(own.filter(|_| !was_frozen).and_then(|own| stop_stray(group, &own)));
            let name = state.nodes.get(&owner).map(|record| &record.name);
            if let Some(member) = view.nodes.iter_mut().find(|member| Some(&member.name) == name) {
                (member.availability, member.pending_checks) = (NodeAvailability::Paused, Vec::new());
                known.instances.push(create_remote_instance(
                    group,
                    member.name.clone(),
                    activity == Activity::Serving,
                ));
            }
        }
        Some(Self { plan: planner::plan(&state.spec, &view), me, view, stray_stops })
    }

    fn list_due_steps(&self) -> impl Iterator<Item = &Step> {
        let is_due = |step: &&Step| {
            step.after.is_empty() && step.not_before_ms.is_none_or(|at| at <= self.view.now.unix_ms)
        };
        self.plan.steps.iter().filter(|step| step.node == self.me).filter(is_due).chain(&self.stray_stops)
    }

    /// The orders to execute now, each in the generation that `generation_of` returns.
    pub(super) fn list_orders(
        &self,
        revision: model::Revision,
        generation_of: impl Fn(&GroupName) -> Generation,
    ) -> Vec<Order> {
        let steps = self.list_due_steps().filter(|step| step.action != Action::Acquire).cloned();
        let to_order = |Step { action, group, resource, reason, .. }| Order {
            generation: generation_of(&group),
            incarnation: None,
            action,
            group,
            resource,
            revision,
            reason,
            stays_primary: false,
        };
        steps.map(to_order).collect()
    }

    /// The reason why the plan does not run the group here; `None` if it does.
    pub(super) fn describe_unplaced(&self, group: &GroupName) -> Option<&str> {
        let report = self.plan.report.groups.iter().find(|report| report.group == *group)?;
        let is_placed =
            report.outcome != Outcome::Frozen && report.places.iter().any(|place| place.node == self.me);
        let own = report.considered.iter().find(|it| it.node == self.me);
        (!is_placed).then(|| own.map_or(report.reason.as_str(), |it| &it.reason))
    }

    /// The priority with which this node should be a candidate; `None` if it should be none.
    pub(super) fn find_priority(&self, group: &GroupSpec) -> Option<Priority> {
        let is_owned = |name: &GroupName| {
            self.view
                .groups
                .get(name)
                .is_some_and(|known| known.instances.iter().any(|it| it.owned && it.node == self.me))
        };
        let is_due =
            self.list_due_steps().any(|step| step.group == group.name && step.action == Action::Acquire);
        // Another node may win a group that this one has to run with.
        let has_targets = group.policy.runs_with.iter().all(|target| is_owned(&target.group));
        let is_placed = self.describe_unplaced(&group.name).is_none();
        (is_placed && has_targets && (is_due || is_owned(&group.name))).then(|| self.rank_node(group))
    }

    /// A node without failures is best, then the preferred owners in their order, then the highest score.
    fn rank_node(&self, group: &GroupSpec) -> Priority {
        const PREFERENCES_MAX: u8 = 64;
        let has_failed = self
            .view
            .groups
            .get(&group.name)
            .is_some_and(|it| it.failures.iter().any(|it| it.node == self.me));
        let preference = group
            .preferred_owners
            .iter()
            .zip((1..=PREFERENCES_MAX).rev())
            .find(|(node, _)| **node == self.me);
        let class = if has_failed { -1 } else { preference.map_or(0, |(_, rank)| i32::from(rank)) };
        let score =
            group.policy.scores.get(&self.me).map_or(0, |score| *score.clamp(&-SCORE_MAX, &SCORE_MAX));
        Priority(class * (2 * SCORE_MAX + 1) + score)
    }
}

fn stop_stray(group: &GroupSpec, own: &planner::InstanceView) -> Option<Step> {
    let managed = group.resources.iter().rev().filter(|it| !it.policy.unmanaged && !group.policy.unmanaged);
    let is_running = |state: &State| state.is_serving() || *state == State::Failed;
    let stray = managed.map(|it| &it.name).find(|name| own.resources.get(*name).is_some_and(is_running))?;
    Some(Step {
        id: 0,
        action: Action::Stop,
        group: group.name.clone(),
        resource: Some(stray.clone()),
        node: own.node.clone(),
        to: None,
        not_before_ms: None,
        after: Vec::new(),
        reason: "another node owns the group".to_owned(),
    })
}

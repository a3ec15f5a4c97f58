//! Derives the states of groups and resources from the nodes' reports and the current plan, for the status and for the
//! leader's events.

use super::{Planning, view};
use crate::member::LocalMember;
use api::{GroupState, ResourceState, ResourceStatus};
use execution::arbitrated::{describe_remaining_risk, find_owner};
use execution::maintenance::with_maintenance_remedy;
use execution::observation::Unavailability;
use execution::{InstanceReport, Report, Reports, ResourceReport};
use model::desired::GroupSpec;
use model::stored::{ClusterState, GroupRecord, MigrationStage};
use model::{GroupName, NodeId, ResourceName};
use planner::{Action, GroupReport, NodeAvailability, Plan, State, Step};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time for which the status shows the failure of a resource that has recovered.
const RECENT_FAILURE_PERIOD: Duration = Duration::from_secs(15 * 60);

/// Shown instead of the planner's reason if no plan is available.
const NO_PLAN_REASON: &str = "no leader with a plan is reachable; showing only this node's local state";

/// The reason of a resource that still runs with its previous parameters, for example in maintenance mode.
const RESTART_PENDING: &str = "a restart is pending; it still runs with the parameters of its last start";

/// The inputs for the status of groups, indexed because a cluster may have a thousand groups.
pub(crate) struct GroupInputs<'k> {
    pub(crate) node: &'k LocalMember,
    pub(crate) state: &'k ClusterState,
    plan: Option<&'k Plan>,
    /// The reports of the nodes that are not down.
    pub(crate) reports: Vec<&'k Report>,
    planned: BTreeMap<&'k GroupName, &'k GroupReport>,
    /// The groups with a planned step, not counting starts that wait for a retry delay.
    moving: BTreeSet<&'k GroupName>,
}

/// Calls `show` for each configured group, and collects the results.
pub(crate) fn map_groups<R>(
    planning: &Planning,
    state: &ClusterState,
    reports: &Reports,
    show: impl Fn(&GroupInputs<'_>, &GroupSpec, &GroupRecord) -> R,
) -> Vec<R> {
    let plan = planning.leading.plan();
    let steps = plan.iter().flat_map(|plan| &plan.steps);
    let known = GroupInputs {
        node: &planning.node,
        state,
        plan: plan.as_deref(),
        reports: live_reports(planning, state, reports),
        planned: plan
            .iter()
            .flat_map(|plan| &plan.report.groups)
            .map(|report| (&report.group, report))
            .collect(),
        moving: steps.filter(|step| !waits_to_start(reports, step)).map(|step| &step.group).collect(),
    };
    let empty_record = GroupRecord::default();
    let record = |spec: &GroupSpec| state.groups.get(&spec.name).unwrap_or(&empty_record);
    state.spec.groups.iter().map(|spec| show(&known, spec, record(spec))).collect()
}

/// The reports of the members that are not down.
pub(crate) fn live_reports<'r>(
    planning: &Planning,
    state: &ClusterState,
    reports: &'r Reports,
) -> Vec<&'r Report> {
    let down = view::node_availabilities(planning, state)
        .filter(|(.., availability)| *availability == NodeAvailability::Down);
    let down: BTreeSet<NodeId> = down.map(|(id, ..)| id).collect();
    let is_live = |report: &&Report| state.nodes.contains_key(&report.node) && !down.contains(&report.node);
    reports.iter().filter(is_live).collect()
}

/// The state of each group, and the planner's reason for its placement. `state` and `reports` must be the inputs of the
/// current plan: with newer ones, the reason would describe an earlier state.
pub(crate) fn group_states(
    planning: &Planning,
    state: &ClusterState,
    reports: &Reports,
) -> Vec<(GroupName, GroupState, String)> {
    map_groups(planning, state, reports, |known, spec, record| {
        let resources = known.resource_statuses(spec, record);
        (spec.name.clone(), known.group_state(spec, record, &resources), known.reason(spec))
    })
}

impl GroupInputs<'_> {
    pub(crate) fn reason_with_remedy(&self, spec: &GroupSpec, state: GroupState) -> String {
        match state.is_failed_or_partial() {
            true => with_maintenance_remedy(self.state, spec, &self.reason(spec)),
            false => self.reason(spec),
        }
    }

    fn reason(&self, spec: &GroupSpec) -> String {
        if let Some((owner, advertised)) = find_owner(self.state, spec, &self.reports)
            && let Some(risk) =
                describe_remaining_risk(spec).filter(|_| self.plan.is_none() || advertised.is_some())
        {
            let how = if advertised.is_some() { "according to its advertisements" } else { "without quorum" };
            return format!("{} runs the group {how}; {risk}", self.node_name(owner));
        }
        match self.plan {
            Some(_) => self.planned.get(&spec.name).map_or_else(String::new, |report| report.reason.clone()),
            None => NO_PLAN_REASON.to_owned(),
        }
    }

    /// An evicted node can still run a group without quorum.
    pub(crate) fn node_name(&self, id: NodeId) -> String {
        execution::overview::node_name(self.state, id)
            .map_or_else(|| self.node.members.name(id), String::from)
    }

    /// The owners of a group that runs without quorum; `None` if the database is the better source.
    pub(crate) fn list_arbitrated_owners(&self, spec: &GroupSpec) -> Option<Vec<NodeId>> {
        let open = || {
            self.instances(spec)
                .into_iter()
                .filter(|(_, it)| it.open.is_some())
                .map(|(node, _)| node)
                .collect()
        };
        let owner = find_owner(self.state, spec, &self.reports).map(|(owner, _)| vec![owner]);
        owner.or_else(|| (spec.runs_without_quorum() && self.plan.is_none()).then(open))
    }

    pub(crate) fn group_state(
        &self,
        spec: &GroupSpec,
        record: &GroupRecord,
        resources: &[ResourceStatus],
    ) -> GroupState {
        // Without a plan, further steps cannot be ruled out.
        let is_wanted = !self.state.is_wanted_offline(&spec.name);
        let is_moving = self.plan.map_or(is_wanted, |_| self.moving.contains(&spec.name));
        let has_other_cause =
            self.planned.get(&spec.name).is_some_and(|report| report.is_blocked_without_failures);
        match group_state(spec, record, resources, is_moving) {
            GroupState::Offline if is_wanted && !record.failures.is_empty() && !has_other_cause => {
                GroupState::Failed
            }
            state => state,
        }
    }

    /// The reports about a group, with the nodes that sent them.
    pub(crate) fn instances(&self, spec: &GroupSpec) -> Vec<(NodeId, &InstanceReport)> {
        self.reports.iter().filter_map(|report| Some((report.node, report.groups.get(&spec.name)?))).collect()
    }

    pub(crate) fn resource_statuses(&self, spec: &GroupSpec, record: &GroupRecord) -> Vec<ResourceStatus> {
        let instances = self.instances(spec);
        let arbitrated = find_owner(self.state, spec, &self.reports);
        let is_owner = |node: NodeId| {
            arbitrated.map_or(record.ownerships.contains_key(&node), |(owner, _)| owner == node)
        };
        let statuses = spec.resources.iter().map(|resource| {
            let reported = instances
                .iter()
                .filter_map(|(node, copy)| Some((*node, copy.resources.get(&resource.name)?)));
            // The obstacle of a standby does not explain the state of a resource on the owner.
            let reported = reported
                .filter(|(node, report)| {
                    report.state != State::Offline || is_owner(*node) || record.ownerships.is_empty()
                })
                .max_by_key(|(node, report)| (state_severity(resource_state(report)), is_owner(*node)));
            let state = match reported.map_or(ResourceState::Offline, |(_, report)| resource_state(report)) {
                ResourceState::Pending if runs_through_migration(record) => ResourceState::Online,
                // An advertisement covers only the required resources.
                ResourceState::Offline => match arbitrated.and_then(|(_, advertised)| advertised) {
                    Some(true) if !resource.policy.optional => ResourceState::Online,
                    Some(_) => ResourceState::Pending,
                    None => ResourceState::Offline,
                },
                state => state,
            };
            // Messages say "this node", which readers take for the owner.
            let reason = reported.filter(|(_, report)| !report.text.is_empty()).map(|(node, report)| {
                match is_owner(node) && (record.ownerships.len() == 1 || state == ResourceState::Online) {
                    true => report.text.clone(),
                    false => format!("on {}: {}", self.node.members.name(node), report.text),
                }
            });
            let is_outdated = reported.is_some_and(|(_, report)| report.state == State::Changed);
            let reason = if is_outdated { Some(RESTART_PENDING.to_owned()) } else { reason };
            let (name, kind) = (resource.name.to_string(), resource.kind.to_string());
            let last_failure = self.last_failure(record, &resource.name, state);
            let observed = instances.iter().filter_map(|(_, copy)| copy.observations.get(&resource.name));
            let starting = observed.clone().any(|it| it.unavailability == Some(Unavailability::Starting));
            let left_behind = observed.flat_map(|it| it.state_left_behind(spec));
            let state_left_behind = left_behind.map(|dir| dir.display().to_string()).collect();
            ResourceStatus { name, kind, state, reason, last_failure, starting, state_left_behind }
        });
        statuses.collect()
    }

    /// Describes the latest failure of a resource. Its report loses the cause as soon as the resource has stopped.
    fn last_failure(
        &self,
        record: &GroupRecord,
        name: &ResourceName,
        state: ResourceState,
    ) -> Option<String> {
        let failure = record.failures.iter().rfind(|failure| failure.resource == *name)?;
        let is_recent = node_data::clock::wall().since(failure.at) < RECENT_FAILURE_PERIOD;
        let node = execution::overview::node_name(self.state, failure.node)?;
        (is_recent || state != ResourceState::Online)
            .then(|| format!("failed on {node} at {}: {}", failure.at, failure.reason))
    }
}

/// Whether a step starts a resource that has failed to start and is waiting for its retry delay.
fn waits_to_start(reports: &Reports, step: &Step) -> bool {
    let instances = reports.iter().filter_map(|report| report.groups.get(&step.group));
    let of_step =
        |copy: &InstanceReport| step.resource.as_ref().and_then(|name| copy.resources.get(name)).cloned();
    step.action == Action::Start
        && instances.filter_map(of_step).any(|resource| resource.awaits_start_retry())
}

pub(crate) fn resource_state(report: &ResourceReport) -> ResourceState {
    match report.state {
        State::Starting if report.awaits_start_retry() => ResourceState::Failed,
        State::Offline => ResourceState::Offline,
        State::Online | State::Changed => ResourceState::Online,
        State::Starting | State::Stopping | State::Unknown => ResourceState::Pending,
        State::Failed | State::StopFailed => ResourceState::Failed,
    }
}

/// The severity of a resource state. For a clone, the most severe state of any instance is shown.
fn state_severity(state: ResourceState) -> u8 {
    match state {
        ResourceState::Failed => 3,
        ResourceState::Pending => 2,
        ResourceState::Online => 1,
        _ => 0,
    }
}

fn group_state(
    spec: &GroupSpec,
    record: &GroupRecord,
    resources: &[ResourceStatus],
    is_moving: bool,
) -> GroupState {
    let count = |state: ResourceState| resources.iter().filter(|resource| resource.state == state).count();
    let optional = |resource: &ResourceStatus| {
        spec.resources
            .iter()
            .any(|declared| declared.name.as_str() == resource.name && declared.policy.optional)
    };
    let needed = resources.iter().filter(|resource| !optional(resource));
    let all_online = needed.clone().all(|resource| resource.state == ResourceState::Online)
        && count(ResourceState::Online) > 0;
    match () {
        () if all_online || (resources.is_empty() && !record.ownerships.is_empty()) => GroupState::Online,
        // Failures are not shown while recovery is in progress.
        () if count(ResourceState::Pending) > 0 || is_moving => GroupState::Pending,
        () if count(ResourceState::Online) > 0 => GroupState::Partial,
        () if count(ResourceState::Failed) > 0 => GroupState::Failed,
        () => GroupState::Offline,
    }
}

/// Whether the group is being migrated and keeps running meanwhile.
fn runs_through_migration(record: &GroupRecord) -> bool {
    record.migration.as_ref().is_some_and(|migration| migration.stage != MigrationStage::Aborted)
}

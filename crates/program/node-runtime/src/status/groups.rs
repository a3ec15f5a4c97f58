//! The status of the groups.
//!
//! Ownership is in the database, on every node, but resource states are reported only to the leader. A follower
//! therefore queries the leader, and falls back to its local knowledge if no leader responds.

use super::StatusSources;
use crate::drills::evidence;
use crate::forecast::{self, to_api};
use crate::member::LocalMember;
use crate::planning::{Planning, unsafe_takeovers, view};
use crate::tiebreaker::slow_witness_alarm;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use api::{Alarm, GroupState, GroupStatus, ResourceState, ResourceStatus};
use execution::forecast::{Forecast, GroupForecast};
use execution::observation::Unavailability;
use execution::{InstanceReport, Report, Reports, ResourceReport, protection, takeover_wait};
use lease::bound::Protection;
use model::desired::GroupSpec;
use model::stored::{ClusterState, GroupRecord, OwnershipRecord};
use model::{GroupName, NodeId, ResourceName};
use planner::{Action, GroupReport, NodeAvailability, Plan, State, Step};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The timeout for querying the leader. `status` responds even if it expires.
const LEADER_QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// Extends that timeout in a cluster with more than 1,000 groups.
const LEADER_QUERY_TIME_PER_GROUP: Duration = Duration::from_micros(500);

/// The time for which the status shows the failure of a resource that has recovered.
const RECENT_FAILURE_PERIOD: Duration = Duration::from_secs(15 * 60);

/// Shown instead of the planner's reason if no plan is available.
const NO_PLAN_REASON: &str = "no leader with a plan is reachable; showing only this node's local state";

/// The reason of a resource that still runs with its previous parameters, for example in maintenance mode.
const RESTART_PENDING: &str = "a restart is pending; it still runs with the parameters of its last start";

/// The groups as one node knows them, in the form that is sent to other nodes.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ClusterGroups {
    /// All configured groups.
    pub groups: Vec<GroupStatus>,
    /// The alarms that only the leader can determine; empty on a follower.
    pub alarms: Vec<Alarm>,
    /// For each group with a failed resource, a node that reports the failure. Absent in responses of version 0.2.0.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failed_on: BTreeMap<String, String>,
}

/// The groups as the leader knows them, or as this node does if no leader responds.
pub async fn cluster_groups(
    overview: &Arc<StatusSources>,
) -> Result<ClusterGroups, crate::member::DatabaseClosed> {
    let groups = u32::try_from(overview.node.state()?.spec.groups.len()).unwrap_or(u32::MAX);
    let timeout = LEADER_QUERY_TIMEOUT.max(LEADER_QUERY_TIME_PER_GROUP * groups);
    if let Some(Ok(body)) = overview.node.call_leader(GROUPS.undecoded(), &(), timeout).await
        && let Ok(Ok(known)) = scheduling::run_at_low_real_time(move || serde_json::from_slice(&body)).await
    {
        return Ok(known);
    }
    local_groups(overview).await
}

/// The groups and alarms as this node knows them. Computed on another thread, because a thousand groups would delay
/// heartbeats too long.
pub async fn local_groups(
    overview: &Arc<StatusSources>,
) -> Result<ClusterGroups, crate::member::DatabaseClosed> {
    let here = overview.clone();
    let result = scheduling::run_at_low_real_time(move || {
        let (state, leads) = (here.node.state()?, here.node.is_leader());
        let mut alarms =
            if leads { super::alarms::unsafe_takeover_alarms(&here, &state) } else { Vec::new() };
        alarms.extend(slow_witness_alarm(&here.node));
        alarms.extend(forecast::probe::voter_alarms(&here.forecaster, &state));
        alarms.extend(crate::reachability::reachability_alarms(&here.reachability));
        let forecast = forecast::current_forecast(&here.forecaster).unwrap_or_default();

        let reports = current_reports(&here, &state);
        for report in live_reports(&here.planning, &state, &reports) {
            alarms.extend(crate::running::probe_ports::busy_port_alarms(&state, report));
            alarms.extend(super::alarms::unstopped_resource_alarms(&state, report));
            alarms.extend(evidence::drill_alarms(&state, report));
        }
        let statuses = map_groups(&here, &state, &reports, |known, spec, record| {
            (known.group_status(spec, record, forecast.get(&spec.name)), known.failed_node(spec, record))
        });
        let (groups, failed_on): (Vec<_>, Vec<_>) = statuses.into_iter().unzip();
        let failed_on = groups.iter().zip(failed_on);
        let failed_on = failed_on.filter_map(|(group, node)| Some((group.name.clone(), node?))).collect();
        alarms.extend(forecast_alarms(&here, &state, &forecast, &groups));
        Ok(ClusterGroups { groups, alarms, failed_on })
    });
    match result.await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // Only the shutdown of the runtime cancels the task.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// The inputs for the status of groups, indexed because a cluster may have a thousand groups.
struct GroupInputs<'k> {
    node: &'k LocalMember,
    state: &'k ClusterState,
    plan: Option<&'k Plan>,
    /// The reports of the nodes that are not down.
    reports: Vec<&'k Report>,
    planned: BTreeMap<&'k GroupName, &'k GroupReport>,
    /// The groups with a planned step, not counting starts that wait for a retry delay.
    moving: BTreeSet<&'k GroupName>,
}

/// Calls `show` for each configured group, and collects the results.
fn map_groups<R>(
    overview: &StatusSources,
    state: &ClusterState,
    reports: &Reports,
    show: impl Fn(&GroupInputs<'_>, &GroupSpec, &GroupRecord) -> R,
) -> Vec<R> {
    let plan = overview.leading.plan();
    let steps = plan.iter().flat_map(|plan| &plan.steps);
    let known = GroupInputs {
        node: &overview.node,
        state,
        plan: plan.as_deref(),
        reports: live_reports(&overview.planning, state, reports),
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

/// The reports that this node has received as the leader, and its own.
fn current_reports(overview: &StatusSources, state: &ClusterState) -> Reports {
    let (mut reports, _) = overview.leading.runtime_reports();
    // A full report of many groups would hold the lock of the runner for a long time.
    let own = overview
        .node
        .id()
        .and_then(|id| reports.latest(id))
        .filter(|own| own.incarnation == overview.node.incarnation());
    if let Some(report) = overview.running.report(own.map_or(0, |own| own.number)) {
        reports.merge(report);
    }
    reports.with_configured_names(state)
}

/// The reports of the members that are not down.
fn live_reports<'r>(planning: &Planning, state: &ClusterState, reports: &'r Reports) -> Vec<&'r Report> {
    let down = view::node_availabilities(planning, state)
        .filter(|(.., availability)| *availability == NodeAvailability::Down);
    let down: BTreeSet<NodeId> = down.map(|(id, ..)| id).collect();
    let is_live = |report: &&Report| state.nodes.contains_key(&report.node) && !down.contains(&report.node);
    reports.iter().filter(is_live).collect()
}

/// The alarms from the forecast. A group that has failed, or waits for a confirmation, has a more specific one already.
fn forecast_alarms(
    overview: &StatusSources,
    state: &ClusterState,
    forecast: &Forecast,
    groups: &[GroupStatus],
) -> Vec<Alarm> {
    let waiting = unsafe_takeovers(&overview.planning, state);
    let failed = groups.iter().filter(|group| group.state.is_failed_or_partial());
    let with_alarm: BTreeSet<&str> =
        failed.map(|group| group.name.as_str()).chain(waiting.iter().map(|entry| entry.0.as_str())).collect();
    forecast::group_forecast_alarms(&overview.forecaster, state, forecast, |group| {
        with_alarm.contains(group.as_str())
    })
}

/// The state of each group, and the planner's reason for its placement. `state` and `reports` must be the inputs of the
/// current plan: with newer ones, the reason would describe an earlier state.
pub fn group_states(
    overview: &StatusSources,
    state: &ClusterState,
    reports: &Reports,
) -> Vec<(GroupName, GroupState, String)> {
    map_groups(overview, state, reports, |known, spec, record| {
        let resources = known.resource_statuses(spec, record);
        (spec.name.clone(), known.group_state(spec, record, &resources), known.reason(spec))
    })
}

impl GroupInputs<'_> {
    fn reason(&self, spec: &GroupSpec) -> String {
        match self.plan {
            Some(_) => self.planned.get(&spec.name).map_or_else(String::new, |report| report.reason.clone()),
            None => NO_PLAN_REASON.to_owned(),
        }
    }

    fn group_state(
        &self,
        spec: &GroupSpec,
        record: &GroupRecord,
        resources: &[ResourceStatus],
    ) -> GroupState {
        // Without a plan, further steps cannot be ruled out.
        let is_wanted = !self.state.is_wanted_offline(&spec.name);
        let is_moving = self.plan.map_or(is_wanted, |_| self.moving.contains(&spec.name));
        group_state(spec, record, resources, is_wanted, is_moving)
    }

    /// The reports about a group, with the nodes that sent them.
    fn instances(&self, spec: &GroupSpec) -> Vec<(NodeId, &InstanceReport)> {
        self.reports.iter().filter_map(|report| Some((report.node, report.groups.get(&spec.name)?))).collect()
    }

    /// A node on which a resource of the group has failed, preferably an owner.
    fn failed_node(&self, spec: &GroupSpec, record: &GroupRecord) -> Option<String> {
        let has_failed = |report: &ResourceReport| resource_state(report) == ResourceState::Failed;
        let failed =
            self.instances(spec).into_iter().filter(|(_, copy)| copy.resources.values().any(has_failed));
        let node = failed.map(|(node, _)| node).max_by_key(|node| record.ownerships.contains_key(node))?;
        Some(self.node.members.name(node))
    }

    fn resource_statuses(&self, spec: &GroupSpec, record: &GroupRecord) -> Vec<ResourceStatus> {
        let instances = self.instances(spec);
        let is_owner = |node: NodeId| record.ownerships.contains_key(&node);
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
                ResourceState::Pending if super::migration::runs_through_migration(record) => {
                    ResourceState::Online
                }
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

    fn group_status(
        &self,
        spec: &GroupSpec,
        record: &GroupRecord,
        forecast: Option<&GroupForecast>,
    ) -> GroupStatus {
        let state = self.state;
        let resources = self.resource_statuses(spec, record);
        let owner = record.ownerships.iter().min_by_key(|(id, _)| is_migration_target(record, **id));
        let bound = owner.map(|(id, copy)| {
            takeover_wait::bound_for_profile(state, state.spec.profile, &spec.name, *id, copy)
        });
        let home = execution::overview::data_node(state, spec, record);
        let wait = owner.filter(|_| home.is_none());
        let wait = wait.and_then(|(id, copy)| {
            protection::wait_ms(takeover_wait::compute_takeover_wait(state, &spec.name, *id, copy))
        });
        let generation = record.ownerships.values().map(|copy| copy.generation.0).max();
        let owners = owner_names(state, spec, record);
        GroupStatus {
            name: spec.name.to_string(),
            state: self.group_state(spec, record, &resources),
            owner: GroupStatus::join_owners(&owners),
            owners,
            generation: generation.unwrap_or(record.generation.0),
            reason: self.reason(spec),
            protected_by: bound.as_ref().map(protected_by),
            takeover_bound_ms: wait,
            takeover: bound.zip(owner).map(|(bound, (id, _))| match &home {
                Some(home) => local_data_explanation(spec, home),
                None => self.explain_takeover(&bound, *id),
            }),
            if_lost: forecast.and_then(|forecast| to_api::expected_takeover(&spec.name, forecast)),
            protection: forecast.map(|forecast| self.protection(spec, forecast)),
            degraded: forecast.and_then(GroupForecast::degradation_reason).map(str::to_owned),
            primaries: self.primaries(spec),
            replication: super::replication::replica_statuses(state, spec, &self.reports),
            migration: super::migration::migration_status(state, record),
            resources,
        }
    }

    fn protection(&self, spec: &GroupSpec, forecast: &GroupForecast) -> api::Protection {
        let protection = to_api::protection_to_api(forecast);
        let evidence =
            evidence::collect_evidence(self.state, &self.reports, spec, protection.successor.as_deref());
        api::Protection { evidence, ..protection }
    }

    fn explain_takeover(&self, bound: &lease::Bound, owner: NodeId) -> String {
        if !self.state.nodes.get(&owner).is_some_and(|member| member.capabilities.guest) {
            return bound.to_string();
        }
        let assumed = self.state.spec.assume_pause_below_ms.map(Duration::from_millis);
        let limit = model::HumanDuration(assumed.unwrap_or(self.node.timers().in_flight));
        format!("{bound}\n  the owner is a virtual machine: pauses longer than {limit} are not covered")
    }

    fn primaries(&self, spec: &GroupSpec) -> Option<Vec<String>> {
        spec.policy.clones.filter(|clones| clones.primaries > 0)?;
        let promoted = self
            .reports
            .iter()
            .filter(|report| report.groups.get(&spec.name).is_some_and(|copy| copy.primary));
        Some(promoted.map(|report| self.node.members.name(report.node)).collect())
    }
}

/// Explains why a group is not taken over when only one node has its data.
fn local_data_explanation(spec: &GroupSpec, home: &model::NodeName) -> String {
    format!(
        "no automatic takeover: the data is on a local disk of {home}\n  `steadfast group move {} --to NODE` starts \
         the group with the data on that node\n  automatic takeover is possible with {}",
        spec.name,
        execution::overview::local_data_remedy(spec)
    )
}

/// The owner of a group. For a clone, all owners, with the primaries first.
fn owner_names(state: &ClusterState, spec: &GroupSpec, record: &GroupRecord) -> Vec<String> {
    let mut owners: Vec<(&NodeId, &OwnershipRecord)> = record.ownerships.iter().collect();
    owners.sort_by_key(|(id, copy)| (!copy.primary, is_migration_target(record, **id), **id));
    let names = owners.iter().filter_map(|(id, _)| execution::overview::node_name(state, **id));
    let limit = if spec.policy.clones.is_some() { usize::MAX } else { 1 };
    names.take(limit).map(|name| name.to_string()).collect()
}

fn is_migration_target(record: &GroupRecord, node: NodeId) -> bool {
    record.migration.as_ref().is_some_and(|migration| migration.target == node)
}

/// Whether a step starts a resource that has failed to start and is waiting for its retry delay.
fn waits_to_start(reports: &Reports, step: &Step) -> bool {
    let instances = reports.iter().filter_map(|report| report.groups.get(&step.group));
    let of_step =
        |copy: &InstanceReport| step.resource.as_ref().and_then(|name| copy.resources.get(name)).cloned();
    step.action == Action::Start
        && instances.filter_map(of_step).any(|resource| resource.awaits_start_retry())
}

fn resource_state(report: &ResourceReport) -> ResourceState {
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
    is_wanted: bool,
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
        // The group should be online, but is not running anywhere after earlier failures.
        () if is_wanted && !record.failures.is_empty() => GroupState::Failed,
        () => GroupState::Offline,
    }
}

/// The name of the protection that determines the takeover delay.
fn protected_by(bound: &lease::Bound) -> api::ProtectionMechanism {
    let decisive = bound.decisive_resource().map(|resource| resource.protection);
    decisive.unwrap_or(Protection::NotNeeded).as_str().into()
}

/// Returns the peer's view of the groups, including which of them require an administrator's action.
pub const GROUPS: PeerEndpoint<Peer, (), ClusterGroups> = PeerEndpoint::new("/peer/v1/groups");

#[cfg(test)]
crate::golden::formats!("status-groups": ClusterGroups);

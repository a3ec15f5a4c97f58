//! The status of the groups.
//!
//! Ownership is in the database, on every node, but resource states are reported only to the leader. A follower
//! therefore queries the leader, and falls back to its local knowledge if no leader responds.

use super::StatusSources;
use crate::drills::evidence;
use crate::forecast::{self, to_api};
use crate::planning::group_states::{GroupInputs, live_reports, map_groups, resource_state};
use crate::planning::unsafe_takeovers;
use crate::tiebreaker::slow_witness_alarm;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use api::{Alarm, GroupStatus, ResourceState};
use execution::forecast::{Forecast, GroupForecast};
use execution::{Reports, ResourceReport, protection, takeover_wait};
use lease::bound::Protection;
use model::NodeId;
use model::desired::GroupSpec;
use model::stored::{ClusterState, GroupRecord, OwnershipRecord};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The timeout for querying the leader. `status` responds even if it expires.
const LEADER_QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// Extends that timeout in a cluster with more than 1,000 groups.
const LEADER_QUERY_TIME_PER_GROUP: Duration = Duration::from_micros(500);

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
            alarms.extend(super::arbitrated::arbitration_alarms(&state, report));
        }
        let statuses = map_groups(&here.planning, &state, &reports, |known, spec, record| {
            (group_status(known, spec, record, forecast.get(&spec.name)), failed_node(known, spec, record))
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

/// A node on which a resource of the group has failed, preferably an owner.
fn failed_node(known: &GroupInputs<'_>, spec: &GroupSpec, record: &GroupRecord) -> Option<String> {
    let has_failed = |report: &ResourceReport| resource_state(report) == ResourceState::Failed;
    let failed =
        known.instances(spec).into_iter().filter(|(_, copy)| copy.resources.values().any(has_failed));
    let node = failed.map(|(node, _)| node).max_by_key(|node| record.ownerships.contains_key(node))?;
    Some(known.node.members.name(node))
}

fn group_status(
    known: &GroupInputs<'_>,
    spec: &GroupSpec,
    record: &GroupRecord,
    forecast: Option<&GroupForecast>,
) -> GroupStatus {
    let state = known.state;
    let resources = known.resource_statuses(spec, record);
    let owner = record.ownerships.iter().min_by_key(|(id, _)| is_migration_target(record, **id));
    let bound = owner
        .map(|(id, copy)| takeover_wait::bound_for_profile(state, state.spec.profile, &spec.name, *id, copy));
    let data_node = execution::overview::data_node(state, spec, record);
    let wait = owner.filter(|_| data_node.is_none());
    let wait = wait.and_then(|(id, copy)| {
        protection::wait_ms(takeover_wait::compute_takeover_wait(state, &spec.name, *id, copy))
    });
    let generation = record.ownerships.values().map(|copy| copy.generation.0).max();
    let owners = match known.list_arbitrated_owners(spec) {
        Some(owners) => owners.into_iter().map(|id| known.node_name(id)).collect(),
        None => owner_names(state, spec, record),
    };
    let group_state = known.group_state(spec, record, &resources);
    GroupStatus {
        name: spec.name.to_string(),
        state: group_state,
        owner: GroupStatus::join_owners(&owners),
        owners,
        generation: generation.unwrap_or(record.generation.0),
        reason: known.reason_with_remedy(spec, group_state),
        protected_by: bound.as_ref().map(protected_by),
        takeover_bound_ms: wait,
        takeover: bound.zip(owner).map(|(bound, (id, _))| match &data_node {
            Some(data_node) => local_data_explanation(spec, data_node),
            None => explain_takeover(known, &bound, *id),
        }),
        if_lost: forecast.and_then(|forecast| to_api::expected_takeover(&spec.name, forecast)),
        protection: forecast.map(|forecast| protection_with_evidence(known, spec, forecast)),
        down: forecast.and_then(|forecast| forecast.health.down_reason()).map(str::to_owned),
        degraded: describe_degradation(known, spec, forecast),
        primaries: primary_names(known, spec),
        replication: super::replication::replica_statuses(state, spec, &known.reports),
        migration: super::migration::migration_status(state, record),
        resources,
        runs_without_quorum: spec.runs_without_quorum(),
    }
}

/// A node without a leader has no forecast, but still knows whether clients may be blocked.
fn describe_degradation(
    known: &GroupInputs<'_>,
    spec: &GroupSpec,
    forecast: Option<&GroupForecast>,
) -> Option<String> {
    let instances = known.instances(spec);
    let blockage = instances.iter().find_map(|(_, it)| it.arbitration.as_ref()?.blockage.as_deref());
    blockage.or(forecast.and_then(GroupForecast::degradation_reason)).map(str::to_owned)
}

fn protection_with_evidence(
    known: &GroupInputs<'_>,
    spec: &GroupSpec,
    forecast: &GroupForecast,
) -> api::Protection {
    let protection = to_api::protection_to_api(forecast);
    let evidence =
        evidence::collect_evidence(known.state, &known.reports, spec, protection.successor.as_deref());
    api::Protection { evidence, ..protection }
}

fn explain_takeover(known: &GroupInputs<'_>, bound: &lease::Bound, owner: NodeId) -> String {
    if !known.state.nodes.get(&owner).is_some_and(|member| member.capabilities.guest) {
        return bound.to_string();
    }
    let assumed = known.state.spec.assume_pause_below_ms.map(Duration::from_millis);
    let limit = model::HumanDuration(assumed.unwrap_or(known.node.timers().in_flight));
    format!("{bound}\n  the owner is a virtual machine: pauses longer than {limit} are not covered")
}

fn primary_names(known: &GroupInputs<'_>, spec: &GroupSpec) -> Option<Vec<String>> {
    spec.policy.clones.filter(|clones| clones.primaries > 0)?;
    let promoted =
        known.reports.iter().filter(|report| report.groups.get(&spec.name).is_some_and(|copy| copy.primary));
    Some(promoted.map(|report| known.node.members.name(report.node)).collect())
}

/// Explains why a group is not taken over when only one node has its data.
fn local_data_explanation(spec: &GroupSpec, data_node: &model::NodeName) -> String {
    format!(
        "no automatic takeover: the data is on a local disk of {data_node}\n  `steadfast group move {} --to NODE` starts \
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

/// The name of the protection that determines the takeover delay.
fn protected_by(bound: &lease::Bound) -> api::ProtectionMechanism {
    let decisive = bound.decisive_resource().map(|resource| resource.protection);
    decisive.unwrap_or(Protection::NotNeeded).as_str().into()
}

/// Returns the peer's view of the groups, including which of them require an administrator's action.
pub const GROUPS: PeerEndpoint<Peer, (), ClusterGroups> = PeerEndpoint::new("/peer/v1/groups");

#[cfg(test)]
crate::golden::formats!("status-groups": ClusterGroups);

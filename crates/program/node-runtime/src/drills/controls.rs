//! Controls: other nodes repeat a drill that has failed on one.

use super::examination::{is_owner, local_plan, run_uninterrupted, with_published_files};
use super::{Drills, off_thread};
use crate::drill_turns::Urgency;
use crate::member::LocalMember;
use crate::running::with_runner;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use execution::drill::ledger::is_possible_owner;
use execution::drill::plan::{definition_hash, with_listeners, with_timeout_limit};
use execution::drill::verdict::{Control, Progress, error_text};
use model::desired::GroupSpec;
use model::{GroupName, NodeId, Timestamp};
use node_data::clock;
use resource_api::drill::{DrillPlan, Footprint};
use resource_api::listener::Listener;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The number of other standbys that are asked for a control, before the owner.
const STANDBY_CONTROLS_MAX: usize = 2;

/// The time for a control, including its wait for other drills.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(300);

/// A service may create files for this long after its start, and has really started if it still runs then.
const START_SETTLING_TIME: Duration = Duration::from_secs(5);

/// Asks a node to repeat the first steps of a drill that has failed elsewhere.
#[derive(Debug, Serialize, Deserialize)]
pub struct ControlRequest {
    /// The runtime name.
    pub(super) group: GroupName,
    pub(super) definition: u64,
    pub(super) steps: usize,
    pub(super) is_requested: bool,
    /// Limits the time for each start.
    pub(super) timeout_ms: u64,
    /// The listeners for which the last step waits. Since protocol 5.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) listeners: BTreeSet<Listener>,
}

/// Asks other standbys and then an owner, until one passes the step that failed here.
pub(super) async fn find_control(
    node: &LocalMember,
    group: &GroupSpec,
    request: &ControlRequest,
) -> Option<Control> {
    let state = node.runtime_state().ok()?;
    let is_candidate =
        |id: &NodeId| Some(*id) != node.id() && node.is_up(*id) && is_possible_owner(&state, group, *id);
    let (owners, standbys): (Vec<NodeId>, Vec<NodeId>) =
        state.nodes.keys().copied().filter(is_candidate).partition(|id| is_owner(&state, &group.name, *id));
    let mut latest = None;
    for id in standbys.into_iter().take(STANDBY_CONTROLS_MAX).chain(owners.into_iter().take(1)) {
        let response = node.call(id, DRILL_CONTROL, request, CONTROL_TIMEOUT).await;
        latest = response.ok().flatten().or(latest);
        if latest.as_ref().is_some_and(|control| control.steps >= request.steps) {
            break;
        }
    }
    latest
}

/// Runs a control for another node. Returns `None` if it has no result.
pub async fn run_control(drills: &Arc<Drills>, request: &ControlRequest) -> Option<Control> {
    let state = drills.node.runtime_state().ok()?;
    let group =
        state.spec.group(&request.group).filter(|group| definition_hash(group) == request.definition)?;
    let plan = with_timeout_limit(local_plan(drills, &state, group).ok()?, request.timeout_ms);
    let plan = with_listeners(plan, request.listeners.clone());
    let mut plan = DrillPlan { is_control: true, ..with_published_files(drills, group, plan).await };
    plan.steps.truncate(request.steps);
    let urgency = if request.is_requested { Urgency::Requested } else { Urgency::Background };
    let result = run_uninterrupted(drills, &plan, urgency).await.ok()?;
    Some(Control {
        node: drills.node.name().to_string(),
        steps: Progress::of(&plan, &result).steps,
        error: error_text(&result),
        real_start: find_real_start(drills, group, result.footprint).await,
        digests: result.digests,
    })
}

/// The latest start of the group's services, if they have been online since then with the files that a drill has read.
async fn find_real_start(drills: &Drills, group: &GroupSpec, drilled: Footprint) -> Option<Timestamp> {
    with_runner(&drills.running, |runner| runner.online_groups().contains(&group.name))
        .filter(|is_online| *is_online)?;
    let footprints = drills.running.footprints.snapshot();
    let start = footprints
        .iter()
        .filter(|(id, _)| id.group == group.name)
        .filter_map(|(_, it)| it.started_at)
        .max()?;
    let changed = off_thread(move || drill::Scan::default().find_latest_change(&drilled)).await?;
    let settled = start.plus(START_SETTLING_TIME);
    (changed <= settled && settled <= clock::wall()).then_some(start)
}

/// Repeats a failed drill on the peer. Since protocol 4.
pub const DRILL_CONTROL: PeerEndpoint<Peer, ControlRequest, Option<Control>> =
    PeerEndpoint::new("/peer/v1/drill-control");

#[cfg(test)]
crate::golden::formats!("drill-controls": ControlRequest);

//! Keeps the leader's forecast current, and raises the alarms that follow from it.
//!
//! `execution::forecast` makes all decisions. This module gathers its inputs, caches its result, and logs events.
//!
//! * [`probe`]: queries the other voters for problems that would prevent a failover if the leader were lost.
//! * `path_probes`: tests the paths to the other members with new connections and full-size messages.
//! * [`to_api`]: converts the forecast to the API types.

pub(crate) mod path_probes;
pub mod probe;
pub mod to_api;

use crate::fence_devices::FenceDevices;
use crate::leader_state::LeaderState;
use crate::member::DatabaseClosed;
use crate::member::LocalMember;
use crate::planning::{Planning, view};
use crate::tiebreaker::Tiebreaker;
use crate::tiebreaker::fence_vote::{self, Interruption};
use api::Alarm;
use execution::forecast::alarms::{Condition, GroupAlarms, ProtectionHistory, Transition};
use execution::forecast::paths::PathTable;
use execution::forecast::{self, Forecast, Inputs, VoterFindings};
use fencing::Device;
use model::desired::ClusterSpec;
use model::stored::ClusterState;
use model::{AbsolutePath, GroupName, Moment, NodeId, Revision};
use node_data::clock;
use nonpoison::Mutex;
use planner::{FailoverConditions, SharedPower, View};
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

/// How often the leader checks whether the inputs have changed, and advances the alarms.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// A forecast is renewed at this age even if its inputs are the same, because failures and retry delays expire.
const FORECAST_AGE_MAX: Duration = Duration::from_secs(10);

/// The same for a forecast that costs more than [`INLINE_COST_MAX`], while no input but the time changes.
const COSTLY_FORECAST_AGE_MAX: Duration = Duration::from_secs(60);

/// A request waits for a new forecast only if the last one took at most this long. Otherwise it gets the cached one.
const INLINE_COST_MAX: Duration = Duration::from_millis(50);

/// With more groups or steps than this, a forecast is costly even if the previous one was not.
const BULK_SIZE_MIN: usize = 2_000;

/// In a very large cluster, the leader spends at most one part in this many on forecasts.
const DUTY_CYCLE_DIVISOR: u32 = 5;

/// An alarm names at most this many groups.
const GROUPS_NAMED_MAX: usize = 5;

/// The forecast's state on one node.
pub struct Forecaster {
    node: Arc<LocalMember>,
    leading: Arc<LeaderState>,
    fences: Arc<FenceDevices>,
    tiebreaker: Arc<Tiebreaker>,
    planning: Arc<Planning>,
    /// Held while a forecast is computed, so only threads below real-time priority may lock it.
    computing: Mutex<()>,
    shared: Mutex<Shared>,
}

#[derive(Default)]
struct Shared {
    latest: Option<Arc<Computed>>,
    alarms: GroupAlarms,
    history: ProtectionHistory,
    /// The other voters' latest responses.
    findings: BTreeMap<NodeId, VoterFindings>,
    /// The results of this node's own path probes.
    paths: PathTable,
}

struct Computed {
    forecast: Arc<Forecast>,
    revision: Revision,
    /// The result of [`quiet_inbox_version`] before the inputs were gathered.
    inbox_version: Option<u64>,
    view: View,
    at: Moment,
    cost: Duration,
}

impl Forecaster {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        leading: &Arc<LeaderState>,
        fences: &Arc<FenceDevices>,
        tiebreaker: &Arc<Tiebreaker>,
        planning: &Arc<Planning>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            leading: leading.clone(),
            fences: fences.clone(),
            tiebreaker: tiebreaker.clone(),
            planning: planning.clone(),
            computing: Mutex::default(),
            shared: Mutex::default(),
        })
    }

    fn lock_shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock()
    }
}

/// The database, and this node's view with the conditions that a failover would meet.
fn gather_inputs(forecaster: &Forecaster) -> Result<(Arc<ClusterState>, View), DatabaseClosed> {
    let (mut reports, _) = forecaster.leading.runtime_reports();
    let state = forecaster.node.state()?;
    if !forecaster.node.quorum().has && state.spec.groups_without_quorum().next().is_some() {
        view::add_own_report(&forecaster.planning, &mut reports);
    }
    let reports = reports.with_configured_names(&state);
    let mut view = view::build_view(&forecaster.planning, &state, &reports);
    view.conditions = gather_conditions(forecaster, &state);
    Ok((state, view))
}

/// The version of the reports, if all members are up and reachable.
fn quiet_inbox_version(forecaster: &Forecaster) -> Option<u64> {
    let is_quiet = forecaster.node.peers(|peers| peers.are_all_networks_up())
        && forecaster.leading.reachability().verdicts().is_empty();
    is_quiet.then(|| forecaster.leading.lock().inbox.version)
}

/// Whether only the time has changed since a forecast that is too costly to repeat yet.
fn is_still_current(forecaster: &Forecaster, latest: &Computed) -> bool {
    let Ok(state) = forecaster.node.state() else { return false };
    latest.cost > INLINE_COST_MAX
        && clock::moment().since(latest.at) < COSTLY_FORECAST_AGE_MAX
        && latest.revision == state.revision
        && latest.inbox_version.is_some_and(|version| Some(version) == quiet_inbox_version(forecaster))
        && latest.view.conditions == gather_conditions(forecaster, &state)
}

fn gather_conditions(forecaster: &Forecaster, state: &ClusterState) -> FailoverConditions {
    let mut findings = forecaster.lock_shared().findings.clone();
    findings.extend(forecaster.node.id().map(|id| (id, probe::own_findings(forecaster, state))));
    let link_faults = forecaster.leading.reachability().link_faults();
    let mut conditions = forecast::failover_conditions(
        state,
        &view::current_observations(&forecaster.planning, state),
        &link_faults,
        &findings,
    );
    add_fence_vote(&forecaster.tiebreaker, state, &mut conditions);
    for (id, member) in &state.nodes {
        if let Some(shared) = forecaster.fences.shared_power(state, *id) {
            conditions.add_shared_power(
                &member.name,
                shared,
                state.nodes.values().map(|member| &member.name),
            );
        }
    }
    conditions
}

/// Where fence devices are the tiebreaker, the survivor has no quorum until it has fenced the lost node.
fn add_fence_vote(tiebreaker: &Tiebreaker, state: &ClusterState, conditions: &mut FailoverConditions) {
    for (id, lost) in &state.nodes {
        let Some(interruption) = fence_vote::predict_interruption(tiebreaker, state, *id) else { continue };
        conditions.fences_vote = true;
        match interruption {
            Interruption::UntilFenced { expected, at_most } => {
                let gap_ms = u64::try_from(expected.unwrap_or(at_most).as_millis()).unwrap_or(u64::MAX);
                conditions.quorum_gaps_ms.insert(lost.name.clone(), gap_ms);
            }
            Interruption::UntilConfirmed => {
                let survivors = state.nodes.values().filter(|member| member.name != lost.name);
                conditions.without_tiebreaker.extend(survivors.map(|member| member.name.clone()));
            }
        }
    }
}

/// The database state, and a view on which what-if plans give the same results as the forecast.
pub fn inputs_for_hypotheses(forecaster: &Forecaster) -> Result<(Arc<ClusterState>, View), DatabaseClosed> {
    let (state, mut view) = gather_inputs(forecaster)?;
    forecast::add_takeover_terms(&state, &mut view);
    Ok((state, view))
}

/// The forecast for a new configuration. `view` is the leader's.
pub fn after_apply(state: &ClusterState, mut view: View, spec: &ClusterSpec) -> Forecast {
    let names = || state.nodes.values().map(|member| &member.name);
    // No node has checked the new fence devices yet, so their power supply is taken from the files on this node.
    for name in names().filter(|name| spec.fence_devices(name) != state.spec.fence_devices(name)) {
        let (conditions, paths) = (&mut view.conditions, spec.fence_devices(name));
        if conditions.fences_sharing_power.remove(name).is_some() && conditions.fences_vote {
            conditions.without_tiebreaker.retain(|survivor| survivor == name);
        }
        let shares_power = |path: &AbsolutePath| {
            Device::read_blocking(path.as_path()).is_ok_and(|device| device.shares_power())
        };
        if !paths.is_empty() && paths.iter().all(shares_power) {
            conditions.add_shared_power(name, SharedPower::AllDevices, names());
        }
    }
    forecast::forecast_after_apply(state, view, spec)
}

/// The forecast, if this node leads. Call it below real-time priority.
pub(crate) fn current_forecast(forecaster: &Forecaster) -> Option<Arc<Forecast>> {
    if !forecaster.node.is_leader() {
        return None;
    }
    let latest = forecaster.lock_shared().latest.clone();
    let is_large = forecaster.node.state().ok()?.spec.groups.len() > BULK_SIZE_MIN;
    let costly = latest.filter(|latest| is_large || latest.cost > INLINE_COST_MAX);
    Some(costly.or_else(|| refresh(forecaster).ok())?.forecast.clone())
}

/// Computes the forecast, unless its inputs are those of the latest one.
fn refresh(forecaster: &Forecaster) -> Result<Arc<Computed>, DatabaseClosed> {
    let _guard = forecaster.computing.lock();
    let latest = forecaster.lock_shared().latest.clone();
    if let Some(latest) = latest.clone().filter(|latest| is_still_current(forecaster, latest)) {
        return Ok(latest);
    }
    let inbox_version = quiet_inbox_version(forecaster);
    let (at, cpu_before) = (clock::moment(), thread_cpu_time());
    let (state, mut view) = gather_inputs(forecaster)?;
    let were_protected = forecaster.lock_shared().history.protected_groups(&state).clone();
    if let Some(latest) =
        latest.filter(|cached| cached.revision == state.revision && at.since(cached.at) < FORECAST_AGE_MAX)
    {
        let now = std::mem::replace(&mut view.now, latest.view.now);
        if view == latest.view {
            return Ok(latest);
        }
        view.now = now;
    }
    let forecast = forecast::forecast(Inputs { state: &state, view: &view, were_protected: &were_protected });
    let cost = thread_cpu_time().saturating_sub(cpu_before);
    let computed = Arc::new(Computed {
        forecast: Arc::new(forecast),
        revision: state.revision,
        inbox_version,
        view,
        at,
        cost,
    });
    let mut shared = forecaster.lock_shared();
    shared.history.record(&computed.forecast);
    shared.latest = Some(computed.clone());
    Ok(computed)
}

/// CPU time, so that a busy machine does not make a small cluster look costly.
fn thread_cpu_time() -> Duration {
    Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Refreshes the forecast and its alarms while this node leads. Never returns.
pub(crate) async fn run(forecaster: Arc<Forecaster>) {
    loop {
        clock::next_tick(REFRESH_INTERVAL).await;
        wait_for_bulk_work(&forecaster).await;
        if forecaster.node.leader() != forecaster.node.id() {
            let mut shared = forecaster.lock_shared();
            (shared.latest, shared.alarms) = Default::default();
        }
        if !forecaster.node.is_leader() {
            continue;
        }
        let leader = forecaster.clone();
        let refreshed = scheduling::run_at_low_real_time(move || {
            let started = clock::moment();
            let Ok(computed) = refresh(&leader) else { return Duration::ZERO };
            let transitions = leader.lock_shared().alarms.update(clock::moment(), &computed.forecast);
            transitions.into_iter().for_each(|transition| log_transition(&leader.node, transition));
            if computed.at >= started { computed.cost } else { Duration::ZERO }
        });
        match refreshed.await.map_err(tokio::task::JoinError::try_into_panic) {
            Ok(cost) => {
                tokio::time::sleep((cost * DUTY_CYCLE_DIVISOR).saturating_sub(REFRESH_INTERVAL)).await;
            }
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // Only the shutdown of the runtime cancels the task.
            Err(Err(_)) => std::future::pending().await,
        }
    }
}

fn log_transition(node: &LocalMember, transition: Transition) {
    match transition {
        Transition::Raised(group, Condition::Down, reason) => {
            node.log.raise(events::GroupDown { group, reason });
        }
        Transition::Raised(group, Condition::Degraded, reason) => {
            node.log.raise(events::GroupDegraded { group, reason });
        }
        Transition::Raised(group, Condition::Unprotected, reason) => {
            node.log.raise(events::GroupUnprotected { group, reason });
        }
        Transition::Cleared(group, condition) => {
            node.log.raise(events::GroupAlarmCleared {
                group,
                condition: event_and_adjective(condition).1.to_owned(),
            });
        }
    }
}

/// The conditions of groups in the latest forecast, as event numbers, whether or not they have lasted long enough for
/// an alarm. `None` unless this node leads.
pub(crate) fn group_conditions(forecaster: &Forecaster) -> Option<Vec<(u32, GroupName)>> {
    let latest = forecaster.lock_shared().latest.clone();
    let (latest, mut conditions) = (latest.filter(|_| forecaster.node.is_leader())?, Vec::new());
    for (name, group) in &*latest.forecast {
        let current = Condition::ALL.into_iter().filter(|condition| condition.reason(group).is_some());
        conditions.extend(current.map(|condition| (event_and_adjective(condition).0, name.clone())));
    }
    Some(conditions)
}

/// The event number and the adjective of a condition.
fn event_and_adjective(condition: Condition) -> (u32, &'static str) {
    match condition {
        Condition::Down => (events::GroupDown::ENTRY.id, "down"),
        Condition::Degraded => (events::GroupDegraded::ENTRY.id, "degraded"),
        Condition::Unprotected => (events::GroupUnprotected::ENTRY.id, "unprotected"),
    }
}

/// The alarms of groups. Groups with the same cause share one alarm. A group for which `has_down_alarm` holds gets no
/// second alarm for being down.
pub(crate) fn group_forecast_alarms(
    forecaster: &Forecaster,
    state: &ClusterState,
    forecast: &Forecast,
    has_down_alarm: impl Fn(&GroupName) -> bool,
) -> Vec<Alarm> {
    let mut by_cause = BTreeMap::<_, Vec<String>>::new();
    for (group, condition, reason) in forecaster.lock_shared().alarms.active(forecast) {
        if condition == Condition::Down && has_down_alarm(group) {
            continue;
        }
        let loss = forecast
            .get(group)
            .and_then(|entry| entry.losses.first())
            .filter(|_| condition == Condition::Unprotected);
        let remedy = loss.and_then(|loss| loss.remedy.as_ref()).map(|remedy| format!("; remedy: {remedy}"));
        let owner = || {
            state
                .groups
                .get(group)?
                .ownerships
                .keys()
                .find_map(|id| execution::overview::node_name(state, *id))
        };
        let about = loss
            .map(|loss| loss.node.clone())
            .or_else(owner)
            .unwrap_or_else(|| forecaster.node.name().clone());
        let cause = (condition, about, format!("{reason}{}", remedy.unwrap_or_default()));
        by_cause.entry(cause).or_default().push(group.to_string());
    }
    let alarm =
        |((condition, about, reason), groups): ((Condition, model::NodeName, String), Vec<String>)| {
            let (event, adjective) = event_and_adjective(condition);
            let subject = match groups.as_slice() {
                [group] => format!("group {group} is"),
                few if few.len() <= GROUPS_NAMED_MAX => format!("groups {} are", few.join(", ")),
                many => format!("{} groups are", many.len()),
            };
            Alarm { event, node: about.to_string(), text: format!("{subject} {adjective}: {reason}") }
        };
    by_cause.into_iter().map(alarm).collect()
}

/// Leaves the CPU to a large plan, for at most [`FORECAST_AGE_MAX`] and only while no node or network has a fault.
async fn wait_for_bulk_work(forecaster: &Forecaster) {
    let began = clock::moment();
    while forecaster.leading.plan().is_some_and(|plan| plan.steps.len() > BULK_SIZE_MIN)
        && quiet_inbox_version(forecaster).is_some()
        && clock::moment().since(began) < FORECAST_AGE_MAX
    {
        clock::next_tick(REFRESH_INTERVAL).await;
    }
}

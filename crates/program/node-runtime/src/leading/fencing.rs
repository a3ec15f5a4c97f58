//! Drives the state machine `execution::fencing`: supplies its inputs, and runs each operation in a task of its own.
//!
//! * `storage`: devices that only cut a node off from its disks.

mod storage;

use crate::fence_devices::error::{FencingError, StorageFenceError};
use crate::fence_devices::power::{self, AfterFence, PoweredOff};
use crate::fence_devices::{FenceDevices, confirm_down, live_incarnation, notes, records};
use crate::leader_state::LeaderState;
use crate::leases::Leases;
use crate::member::LocalMember;
use crate::planning::{Planning, view};
use execution::fencing::{
    Cause, ColdStart, Effect, Fencer, Operation, Outcome, POLL_INTERVAL, PURPOSE_RECHECK_DELAY, Target,
    has_purpose, lost_cause, stop_failed_cause,
};
use fencing::Device;
use model::stored::{ClusterState, FencingChange, NodeRecord};
use model::{AbsolutePath, ClusterId, NodeId, NodeName};
use node_data::clock;
use node_data::idle::IDLE_POLL_INTERVAL;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::task::JoinSet;

const COLD_START_FILE: &str = "fence-cold-start";

/// Fences lost nodes while this node leads.
pub struct NodeFencing {
    node: Arc<LocalMember>,
    leading: Arc<LeaderState>,
    fences: Arc<FenceDevices>,
    leases: Arc<Leases>,
    planning: Arc<Planning>,
}

impl NodeFencing {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        leading: &Arc<LeaderState>,
        fences: &Arc<FenceDevices>,
        leases: &Arc<Leases>,
        planning: &Arc<Planning>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            leading: leading.clone(),
            fences: fences.clone(),
            leases: leases.clone(),
            planning: planning.clone(),
        })
    }
}

/// Fences while this node leads. Never returns.
pub async fn run(node_fencing: Arc<NodeFencing>) {
    let mut driver = FencingDriver {
        node_fencing,
        fencer: Fencer::default(),
        operations: JoinSet::new(),
        powered_off: BTreeMap::new(),
        attempts: BTreeMap::new(),
        saved: None,
        has_cause: false,
    };
    loop {
        // A failed stop leaves the cluster idle. The fencer would take each slow poll for a stall, and never act.
        let idle_interval = if driver.has_cause { POLL_INTERVAL } else { IDLE_POLL_INTERVAL };
        tokio::select! {
            () = driver.node_fencing.node.idle.next_poll_or(POLL_INTERVAL, idle_interval) => {}
            Some(finished) = driver.operations.join_next() => match finished {
                Ok((id, outcome, powered_off)) => {
                    // If the agent has finished just before its cancellation, dropping the result restores power.
                    let is_wanted = driver.attempts.get(&id).is_some_and(|attempt| attempt.is_wanted());
                    driver.powered_off.extend(powered_off.filter(|_| is_wanted).map(|off| (id, off)));
                    driver.fencer.finish(id, outcome);
                }
                // The operation would never finish, so the fencing task is restarted.
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(_) => {}
            },
        }
        driver.poll();
    }
}

/// The state that the operations of one attempt share with the driver.
struct FenceAttempt {
    cause: Cause,
    is_cancelled: AtomicBool,
}

impl FenceAttempt {
    fn is_wanted(&self) -> bool {
        !self.is_cancelled.load(Ordering::Relaxed)
    }
}

struct FencingDriver {
    node_fencing: Arc<NodeFencing>,
    fencer: Fencer,
    operations: JoinSet<(NodeId, Outcome, Option<PoweredOff>)>,
    /// The nodes that are powered off and not yet powered on again.
    powered_off: BTreeMap<NodeId, PoweredOff>,
    /// The latest attempt for each node.
    attempts: BTreeMap<NodeId, Arc<FenceAttempt>>,
    /// The membership to which the state machine belongs, and the state that is saved for the next daemon.
    saved: Option<((ClusterId, NodeId), ColdStart)>,
    /// Whether a node needed fencing at the last poll.
    has_cause: bool,
}

impl FencingDriver {
    fn poll(&mut self) {
        let node = self.node_fencing.node.clone();
        let Some(membership @ (_, me)) = node.membership() else {
            self.attempts.values().for_each(|attempt| attempt.is_cancelled.store(true, Ordering::Relaxed));
            return;
        };
        if self.saved.as_ref().is_none_or(|(known, _)| *known != membership) {
            self.operations = JoinSet::new();
            self.powered_off.clear();
            self.fencer = Fencer::resume(notes::load(&node, COLD_START_FILE));
            self.saved = Some((membership, self.fencer.cold_start().clone()));
        }
        // A node that the cluster rejects has no state. It has no targets either, so its attempts end.
        let state = node.last_known_state();
        let targets =
            state.map_or_else(|_| BTreeMap::new(), |state| fence_targets(&self.node_fencing, &state));
        self.has_cause = targets.values().any(|target| target.cause.is_some());
        let effects = self.fencer.poll(clock::moment(), me, &targets);
        if let Some((_, saved)) = self.saved.as_mut().filter(|(_, saved)| saved != self.fencer.cold_start()) {
            saved.clone_from(self.fencer.cold_start());
            notes::save(&node, COLD_START_FILE, &*saved);
        }
        for (id, effect) in effects {
            self.apply_effect(id, effect);
        }
        self.node_fencing.fences.lock().wanted_off = self.fencer.wanted_off();
        if self.node_fencing.fences.set_obstacles(self.fencer.obstacles()) {
            self.node_fencing.leading.request_replan();
        }
    }

    fn start_operation(&mut self, id: NodeId, operation: Operation) {
        if let Operation::CheckPurpose(cause) = &operation {
            self.attempts
                .insert(id, Arc::new(FenceAttempt { cause: cause.clone(), is_cancelled: false.into() }));
        }
        let (node_fencing, attempt) = (self.node_fencing.clone(), self.attempts.get(&id).cloned());
        let is_power_on = matches!(operation, Operation::PowerOn(_));
        let powered_off = is_power_on.then(|| self.powered_off.remove(&id)).flatten();
        self.operations.spawn(async move {
            let Some(attempt) = attempt else { return (id, Outcome::Failed, None) };
            let (outcome, powered_off) =
                run_operation(&node_fencing, id, &attempt, operation, powered_off).await;
            (id, outcome, powered_off)
        });
    }

    fn apply_effect(&mut self, id: NodeId, effect: Effect) {
        let node_fencing = self.node_fencing.clone();
        match effect {
            Effect::Run(operation) => self.start_operation(id, operation),
            Effect::Cancel => {
                if let Some(attempt) = self.attempts.get(&id) {
                    attempt.is_cancelled.store(true, Ordering::Relaxed);
                }
            }
            Effect::HandOver(cause) => {
                scheduling::spawn(async move { node_fencing.node.hand_over(&cause.to_string()).await });
            }
            Effect::Deferred(cause) => {
                if let Ok(state) = node_fencing.node.last_known_state()
                    && let Some(name) = execution::overview::node_name(&state, id)
                {
                    node_fencing
                        .node
                        .log
                        .raise(events::FenceDeferred { node: name, reason: cause.to_string() });
                }
            }
            Effect::Fenced(cause) => {
                if let Some(powered_off) = self.powered_off.get(&id) {
                    powered_off.log_fenced(&node_fencing.node, &cause.to_string());
                    if let Some(change) = powered_off.to_change() {
                        records::record_eventually(&node_fencing.fences, id, change);
                    }
                }
            }
            Effect::StillRunning(device) => {
                records::record_eventually(&node_fencing.fences, id, FencingChange::StillRunning { device });
            }
        }
    }
}

fn fence_targets(node_fencing: &NodeFencing, state: &ClusterState) -> BTreeMap<NodeId, Target> {
    let node = &node_fencing.node;
    let with_devices: Vec<_> = state.nodes.iter().filter(|(id, _)| state.has_fence_device(**id)).collect();
    let leads = !with_devices.is_empty() && node.is_leader() && node_fencing.leases.knows_all_owners();
    let known = leads.then(|| {
        (view::current_observations(&node_fencing.planning, state), node_fencing.leading.reports(state))
    });
    let target = |id: NodeId, record: &NodeRecord| Target {
        devices: state.spec.fence_devices(&record.name).to_vec(),
        recorded: record.incarnation,
        heard: live_incarnation(node, id),
        was_seen: node.is_up(id) || node.last_seen(id).is_some(),
        cause: known.as_ref().and_then(|(observed, reports)| match observed.is_available(id) {
            false => {
                let takeover = |group: &_| node_fencing.leases.earliest_takeover(state, group, id);
                lost_cause(state, id, clock::wall().unix_ms(), takeover)
            }
            true => stop_failed_cause(reports.latest(id)?),
        }),
    };
    with_devices.into_iter().map(|(id, record)| (*id, target(*id, record))).collect()
}

async fn run_operation(
    node_fencing: &Arc<NodeFencing>,
    id: NodeId,
    attempt: &FenceAttempt,
    operation: Operation,
    powered_off: Option<PoweredOff>,
) -> (Outcome, Option<PoweredOff>) {
    let node = &node_fencing.node;
    let Some(name) =
        node.last_known_state().ok().and_then(|state| execution::overview::node_name(&state, id))
    else {
        return (Outcome::Failed, None);
    };
    let succeeded = match operation {
        Operation::CheckPurpose(cause) => check_purpose(node_fencing.clone(), id, cause).await,
        Operation::Fence(path) => return fence_while_needed(node_fencing, id, name, attempt, &path).await,
        Operation::ConfirmDown(incarnation) => confirm_down(node, name, incarnation).await,
        Operation::PowerOn(_) => match powered_off {
            Some(powered_off) => powered_off.restore_power(&node_fencing.fences).await.is_ok(),
            None => false,
        },
    };
    (if succeeded { Outcome::Succeeded } else { Outcome::Failed }, None)
}

/// Runs a device until it has finished, the state machine cancels the attempt, or the fence has lost its purpose.
async fn fence_while_needed(
    node_fencing: &Arc<NodeFencing>,
    id: NodeId,
    name: NodeName,
    attempt: &FenceAttempt,
    path: &AbsolutePath,
) -> (Outcome, Option<PoweredOff>) {
    let node = &node_fencing.node;
    let purpose_ends = async {
        loop {
            tokio::time::sleep(PURPOSE_RECHECK_DELAY).await;
            if !check_purpose(node_fencing.clone(), id, attempt.cause.clone()).await {
                return;
            }
        }
    };
    let fence = power::run_while(|| attempt.is_wanted(), fence_with_device(node_fencing, id, &name, path));
    let fenced = tokio::select! { fenced = fence => Some(fenced), () = purpose_ends => None };
    let fail = |error: FencingError| {
        node.log.raise(events::FenceFailed { node: name.clone(), problem: error.to_string() });
        (Outcome::Failed, None)
    };
    let reason = match fenced {
        Some(Some(Ok(Confirmed::Power(powered_off)))) => return (Outcome::Succeeded, Some(*powered_off)),
        // The release ends the cause, so it is not subject to cancellation.
        Some(Some(Ok(Confirmed::Storage(ownerships)))) => {
            let released = storage::release(node_fencing, id, ownerships).await;
            return released
                .map_or_else(|error| fail(storage_error(path, error)), |()| (Outcome::StorageFenced, None));
        }
        Some(Some(Err(error))) => return fail(error),
        None => "no other node would start its groups",
        Some(None) if !node.is_leader() => "this node is no longer the leader",
        Some(None) if node.is_up(id) => "the node is up and no longer needs fencing",
        Some(None) => "no group waits for this device any longer",
    };
    node.log.raise(events::FenceCancelled { node: name, reason: reason.to_owned() });
    (Outcome::Cancelled, None)
}

/// Whether fencing the node would help. Plans on another thread, so that a large cluster does not delay heartbeats.
async fn check_purpose(node_fencing: Arc<NodeFencing>, id: NodeId, cause: Cause) -> bool {
    let checked = scheduling::run_at_low_real_time(move || {
        let (reports, _) = node_fencing.leading.runtime_reports();
        let Ok(state) = node_fencing.node.state() else { return false };
        let reports = reports.with_configured_names(&state);
        has_purpose(&state, id, &cause, |state| view::build_view(&node_fencing.planning, state, &reports))
    });
    checked.await.unwrap_or(false)
}

/// A fence that a device has confirmed.
enum Confirmed {
    Power(Box<PoweredOff>),
    Storage(storage::Ownerships),
}

async fn fence_with_device(
    node_fencing: &NodeFencing,
    id: NodeId,
    name: &NodeName,
    path: &AbsolutePath,
) -> Result<Confirmed, FencingError> {
    let device = Device::read(path.as_path()).await?;
    if device.needs_unfencing().await {
        let fenced = storage::fence_storage(node_fencing, id, name, path, device).await;
        return fenced.map(Confirmed::Storage).map_err(|source| storage_error(path, source));
    }
    power::require_trust(&node_fencing.fences, id, path)?;
    let powered_off = power::power_off(&node_fencing.fences, id, path, device, AfterFence::Boot).await?;
    Ok(Confirmed::Power(Box::new(powered_off)))
}

fn storage_error(path: &AbsolutePath, source: StorageFenceError) -> FencingError {
    FencingError::Storage { path: path.clone(), source: Box::new(source) }
}

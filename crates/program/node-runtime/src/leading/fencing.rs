//! Drives the state machine `execution::fencing`: supplies its inputs, and runs each operation in a task of its own.
//!
//! * `storage`: devices that only cut a node off from its disks.

mod storage;

use crate::fence_devices::error::FencingError;
use crate::fence_devices::power::{self, AfterFence, PoweredOff};
use crate::fence_devices::{FenceDevices, confirm_down, live_incarnation, records};
use crate::leader_state::LeaderState;
use crate::leases::Leases;
use crate::member::LocalMember;
use crate::planning::{Planning, view};
use execution::fencing::{
    Cause, Effect, Fencer, Operation, Outcome, POLL_INTERVAL, Target, has_purpose, lost_cause,
    stop_failed_cause,
};
use fencing::Device;
use model::stored::{ClusterState, FencingChange, NodeRecord};
use model::{AbsolutePath, NodeId, NodeName};
use node_data::clock;
use node_data::idle::IDLE_POLL_INTERVAL;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;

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
        has_cause: false,
    };
    loop {
        // A failed stop leaves the cluster idle. The fencer would take each slow poll for a stall, and never act.
        let idle_interval = if driver.has_cause { POLL_INTERVAL } else { IDLE_POLL_INTERVAL };
        tokio::select! {
            () = driver.node_fencing.node.idle.next_poll_or(POLL_INTERVAL, idle_interval) => {}
            Some(finished) = driver.operations.join_next() => match finished {
                Ok((id, outcome, powered_off)) => {
                    driver.powered_off.extend(powered_off.map(|powered_off| (id, powered_off)));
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

struct FencingDriver {
    node_fencing: Arc<NodeFencing>,
    fencer: Fencer,
    operations: JoinSet<(NodeId, Outcome, Option<PoweredOff>)>,
    /// The nodes that are powered off and not yet powered on again.
    powered_off: BTreeMap<NodeId, PoweredOff>,
    /// Whether a node needed fencing at the last poll.
    has_cause: bool,
}

impl FencingDriver {
    fn poll(&mut self) {
        let Some(me) = self.node_fencing.node.id() else { return };
        let targets = fence_targets(&self.node_fencing, &self.node_fencing.node.last_known_state());
        self.has_cause = targets.values().any(|target| target.cause.is_some());
        for (id, effect) in self.fencer.poll(clock::moment(), me, &targets) {
            self.apply_effect(id, effect);
        }
        if self.node_fencing.fences.set_obstacles(self.fencer.obstacles()) {
            self.node_fencing.leading.request_replan();
        }
    }

    fn apply_effect(&mut self, id: NodeId, effect: Effect) {
        let node_fencing = self.node_fencing.clone();
        match effect {
            Effect::Run(operation) => {
                let is_power_on = matches!(operation, Operation::PowerOn(_));
                let powered_off = is_power_on.then(|| self.powered_off.remove(&id)).flatten();
                self.operations.spawn(async move {
                    let (outcome, powered_off) =
                        run_operation(&node_fencing, id, operation, powered_off).await;
                    (id, outcome, powered_off)
                });
            }
            Effect::HandOver(cause) => {
                scheduling::spawn(async move { node_fencing.node.hand_over(&cause.to_string()).await });
            }
            Effect::Deferred(cause) => {
                if let Some(name) = execution::overview::node_name(&node_fencing.node.state(), id) {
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
    operation: Operation,
    powered_off: Option<PoweredOff>,
) -> (Outcome, Option<PoweredOff>) {
    let node = &node_fencing.node;
    let Some(name) = execution::overview::node_name(&node.last_known_state(), id) else {
        return (Outcome::Failed, None);
    };
    let succeeded = match operation {
        Operation::CheckPurpose(cause) => check_purpose(node_fencing.clone(), id, cause).await,
        Operation::Fence(path) => {
            return fence_with_device(node_fencing, id, &name, &path).await.unwrap_or_else(|error| {
                node.log.raise(events::FenceFailed { node: name, problem: error.to_string() });
                (Outcome::Failed, None)
            });
        }
        Operation::ConfirmDown(incarnation) => confirm_down(node, name, incarnation).await,
        Operation::PowerOn(_) => match powered_off {
            Some(powered_off) => powered_off.restore_power(&node_fencing.fences).await.is_ok(),
            None => false,
        },
    };
    (if succeeded { Outcome::Succeeded } else { Outcome::Failed }, None)
}

/// Whether fencing the node would help. Plans on another thread, so that a large cluster does not delay heartbeats.
async fn check_purpose(node_fencing: Arc<NodeFencing>, id: NodeId, cause: Cause) -> bool {
    let checked = scheduling::run_at_low_real_time(move || {
        let (reports, _) = node_fencing.leading.runtime_reports();
        let state = node_fencing.node.state();
        let reports = reports.with_configured_names(&state);
        has_purpose(&state, id, &cause, |state| view::build_view(&node_fencing.planning, state, &reports))
    });
    checked.await.unwrap_or(false)
}

async fn fence_with_device(
    node_fencing: &NodeFencing,
    id: NodeId,
    name: &NodeName,
    path: &AbsolutePath,
) -> Result<(Outcome, Option<PoweredOff>), FencingError> {
    let device = Device::read(path.as_path()).await?;
    if device.needs_unfencing().await {
        storage::fence_storage(node_fencing, id, name, &device)
            .await
            .map_err(|source| FencingError::Storage { path: path.clone(), source: Box::new(source) })?;
        return Ok((Outcome::StorageFenced, None));
    }
    power::require_trust(&node_fencing.fences, id, path)?;
    Ok((
        Outcome::Succeeded,
        Some(power::power_off(&node_fencing.node, id, path, device, AfterFence::Boot).await?),
    ))
}

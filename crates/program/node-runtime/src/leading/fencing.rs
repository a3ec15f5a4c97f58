//! Drives the state machine `execution::fencing`: supplies its inputs, and runs each operation in a task of its own.
//!
//! * `power`: powering a node off and on with one device.
//! * `storage`: devices that only cut a node off from its disks.
//! * `devices`: the periodic check of the devices, and what is known about them.
//! * `records`: the devices' state in the database, and the alarms that follow from it.
//! * `target`: this node as the target of its own devices.
//! * `manual`: `steadfast node fence`.
//! * `error`: the errors of these modules.

pub mod devices;
mod error;
pub mod manual;
pub(crate) mod power;
pub(crate) mod records;
mod storage;
pub mod target;

use crate::node::Node;
use crate::planning::{self, view};
use error::FencingError;
use execution::fencing::{Cause, Effect, Fencer, Operation, Outcome, POLL_INTERVAL, Target};
use execution::fencing::{has_purpose, lost_cause, stop_failed_cause};
use fencing::Device;
use model::stored::{Actor, ClusterState, Command, FencingChange, NodeRecord};
use model::{AbsolutePath, Incarnation, NodeId, NodeName};
use node_data::clock;
use node_data::idle::{IDLE_POLL_INTERVAL, next_poll_or};
use power::{AfterFence, PoweredOff};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;

/// The reason why a storage fence cannot replace a power fence.
pub(crate) const STORAGE_ONLY: &str =
    "the device only cuts off storage access, but a power fence device is required";

/// Fences while this node leads. Never returns.
pub async fn run(node: Arc<Node>) {
    let mut driver = FencingDriver {
        node,
        fencer: Fencer::default(),
        operations: JoinSet::new(),
        powered_off: BTreeMap::new(),
        has_cause: false,
    };
    loop {
        // A failed stop leaves the cluster idle. The fencer would take each slow poll for a stall, and never act.
        let idle_interval = if driver.has_cause { POLL_INTERVAL } else { IDLE_POLL_INTERVAL };
        tokio::select! {
            () = next_poll_or(POLL_INTERVAL, idle_interval) => {}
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
    node: Arc<Node>,
    fencer: Fencer,
    operations: JoinSet<(NodeId, Outcome, Option<PoweredOff>)>,
    /// The nodes that are powered off and not yet powered on again.
    powered_off: BTreeMap<NodeId, PoweredOff>,
    /// Whether a node needed fencing at the last poll.
    has_cause: bool,
}

impl FencingDriver {
    fn poll(&mut self) {
        let Some(me) = self.node.id() else { return };
        let targets = fence_targets(&self.node, &self.node.state());
        self.has_cause = targets.values().any(|target| target.cause.is_some());
        for (id, effect) in self.fencer.poll(clock::moment(), me, &targets) {
            self.apply_effect(id, effect);
        }
        if self.node.leading.fences.set_obstacles(self.fencer.obstacles()) {
            self.node.leading.request_replan();
        }
    }

    fn apply_effect(&mut self, id: NodeId, effect: Effect) {
        let node = self.node.clone();
        match effect {
            Effect::Run(operation) => {
                let is_power_on = matches!(operation, Operation::PowerOn(_));
                let powered_off = is_power_on.then(|| self.powered_off.remove(&id)).flatten();
                self.operations.spawn(async move {
                    let (outcome, powered_off) = run_operation(&node, id, operation, powered_off).await;
                    (id, outcome, powered_off)
                });
            }
            Effect::HandOver(cause) => {
                scheduling::spawn(async move { node.hand_over(&cause.to_string()).await });
            }
            Effect::Deferred(cause) => {
                if let Some(name) = execution::overview::node_name(&node.state(), id) {
                    node.log.raise(events::FenceDeferred { node: name, reason: cause.to_string() });
                }
            }
            Effect::Fenced(cause) => {
                if let Some(powered_off) = self.powered_off.get(&id) {
                    powered_off.log_fenced(&node, &cause.to_string());
                    if let Some(change) = powered_off.to_change() {
                        records::record_eventually(&node, id, change);
                    }
                }
            }
            Effect::StillRunning(device) => {
                records::record_eventually(&node, id, FencingChange::StillRunning { device });
            }
        }
    }
}

fn fence_targets(node: &Node, state: &ClusterState) -> BTreeMap<NodeId, Target> {
    let with_devices: Vec<_> = state.nodes.iter().filter(|(id, _)| state.has_fence_device(**id)).collect();
    let leads =
        !with_devices.is_empty() && planning::is_leader(node) && node.leading.leases.knows_all_owners(node);
    let known = leads.then(|| (view::current_observations(node, state), node.leading.reports(state)));
    let target = |id: NodeId, record: &NodeRecord| Target {
        devices: state.spec.fence_devices(&record.name).to_vec(),
        recorded: record.incarnation,
        heard: live_incarnation(node, id),
        was_seen: node.is_up(id) || node.last_seen(id).is_some(),
        cause: known.as_ref().and_then(|(observed, reports)| match observed.is_available(id) {
            false => {
                let takeover = |group: &_| node.leading.leases.earliest_takeover(node, state, group, id);
                lost_cause(state, id, clock::wall().unix_ms(), takeover)
            }
            true => stop_failed_cause(reports.latest(id)?),
        }),
    };
    with_devices.into_iter().map(|(id, record)| (*id, target(*id, record))).collect()
}

/// The current incarnation of a node, if the node is up.
fn live_incarnation(node: &Node, id: NodeId) -> Option<Incarnation> {
    if Some(id) == node.id() {
        return Some(node.incarnation());
    }
    node.incarnations(|incarnations| incarnations.current(id)).filter(|_| node.is_up(id))
}

async fn run_operation(
    node: &Arc<Node>,
    id: NodeId,
    operation: Operation,
    powered_off: Option<PoweredOff>,
) -> (Outcome, Option<PoweredOff>) {
    let Some(name) = execution::overview::node_name(&node.state(), id) else {
        return (Outcome::Failed, None);
    };
    let succeeded = match operation {
        Operation::CheckPurpose(cause) => check_purpose(node.clone(), id, cause).await,
        Operation::Fence(path) => {
            return fence_with_device(node, id, &name, &path).await.unwrap_or_else(|error| {
                node.log.raise(events::FenceFailed { node: name, problem: error.to_string() });
                (Outcome::Failed, None)
            });
        }
        Operation::ConfirmDown(incarnation) => confirm_down(node, name, incarnation).await,
        Operation::PowerOn(_) => match powered_off {
            Some(powered_off) => powered_off.restore_power(node).await.is_ok(),
            None => false,
        },
    };
    (if succeeded { Outcome::Succeeded } else { Outcome::Failed }, None)
}

/// Whether fencing the node would help. Plans on another thread, so that a large cluster does not delay heartbeats.
async fn check_purpose(node: Arc<Node>, id: NodeId, cause: Cause) -> bool {
    let checked = scheduling::run_at_low_real_time(move || {
        let (reports, _) = node.leading.runtime_reports();
        let state = node.state();
        let reports = reports.with_configured_names(&state);
        has_purpose(&state, id, &cause, |state| view::build_view(&node, state, &reports))
    });
    checked.await.unwrap_or(false)
}

async fn fence_with_device(
    node: &Node,
    id: NodeId,
    name: &NodeName,
    path: &AbsolutePath,
) -> Result<(Outcome, Option<PoweredOff>), FencingError> {
    let device = Device::read(path.as_path()).await?;
    if device.needs_unfencing().await {
        storage::fence_storage(node, id, name, &device)
            .await
            .map_err(|source| FencingError::Storage { path: path.clone(), source: Box::new(source) })?;
        return Ok((Outcome::StorageFenced, None));
    }
    power::require_trust(node, id, path)?;
    Ok((Outcome::Succeeded, Some(power::power_off(node, id, path, device, AfterFence::Boot).await?)))
}

/// Releases the groups of a powered-off node, unless it has started a new incarnation in the meantime.
pub(crate) async fn confirm_down(node: &Node, name: NodeName, incarnation: Option<Incarnation>) -> bool {
    let command = Command::ConfirmDown { node: name.clone(), incarnation };
    let written = node.write(Actor::Node(node.name().clone()), command).await;
    if let Err(problem) = &written {
        tracing::warn!(%problem, node = %name, "could not release the groups of a fenced node");
    }
    written.is_ok()
}

//! Health checks of the fence devices. Every node periodically checks the devices of all other nodes, so that a failed
//! device, or one that controls the wrong machine, is detected before it is needed.
//!
//! * `power`: powering a node off and on with one device.
//! * `records`: the devices' state in the database, and the alarms that follow from it.

pub(crate) mod error;
pub(crate) mod power;
pub(crate) mod records;

use crate::member::LocalMember;
use error::FencingError;
use execution::fencing::{FencingObstacle, POLL_INTERVAL};
use fencing::{Device, Power};
use model::stored::{
    Actor, ClusterState, Command, FenceDeviceCheck, FenceDeviceRecord, FencingChange, FencingRecord,
    NodeRecord,
};
use model::{AbsolutePath, Incarnation, NodeId, NodeName};
use nonpoison::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// The interval while a check fails, so that the alarm clears soon after its cause.
const FAILED_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The delay after startup or a device change, by which the other nodes are up and have unfenced themselves.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(4);

pub(crate) const WRONG_OUTLET: &str =
    "the device reports \"off\" although the node is up; it may be configured for the wrong outlet";

/// The node that a device fences, and the device's file. Nodes may use the same path for different devices.
type DeviceKey = (NodeId, AbsolutePath);

/// The state of the fence devices.
pub struct FenceDevices {
    node: Arc<LocalMember>,
    state: Mutex<DeviceState>,
}

#[derive(Debug, Default)]
pub(crate) struct DeviceState {
    obstacles: BTreeMap<NodeId, FencingObstacle>,
    /// The devices whose last check by this node failed, with the names of their nodes and the reasons.
    unusable: BTreeMap<DeviceKey, (NodeName, String)>,
    /// The devices that reported "off" while their node was up, until they report "on".
    wrong_outlet: BTreeSet<DeviceKey>,
    /// The nodes whose devices all lose their power together with the node.
    sharing_power: BTreeSet<NodeName>,
    /// The nodes that are down. Their recorded checks do not count.
    pub(crate) down: BTreeSet<NodeId>,
    /// Stands in for [`ClusterState::fencing`] below protocol 3.
    pub(crate) records: BTreeMap<NodeId, FencingRecord>,
}

impl FenceDevices {
    pub(crate) fn new(node: &Arc<LocalMember>) -> Arc<Self> {
        Arc::new(Self { node: node.clone(), state: Mutex::default() })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, DeviceState> {
        self.state.lock()
    }

    /// Whether a lost node is about to be fenced: no attempt has failed yet, and fencing is not known to be useless.
    pub fn will_fence(&self, state: &ClusterState, id: NodeId) -> bool {
        state.has_fence_device(id) && !self.lock().obstacles.contains_key(&id)
    }

    /// Whether a node has at least one device that is not known to be unusable, distrusted or failing. From protocol 3
    /// on, this includes the checks of other nodes, and so this node's own devices.
    pub fn is_usable(&self, state: &ClusterState, id: NodeId) -> bool {
        let has_failed = self.lock().obstacles.get(&id) == Some(&FencingObstacle::DevicesFailed);
        !has_failed && self.first_usable(state, id).is_some()
    }

    /// The record of the first device of a node that has no known problem.
    pub(crate) fn first_usable(&self, state: &ClusterState, id: NodeId) -> Option<FenceDeviceRecord> {
        state.spec.fence_devices(&state.nodes.get(&id)?.name).iter().find_map(|path| {
            let device = self.device_record(state, id, path);
            let (known, key) = (self.lock(), (id, path.clone()));
            let fails =
                device.checks.iter().any(|(by, check)| check.problem.is_some() && !known.down.contains(by));
            let fails_here = known.unusable.contains_key(&key) || known.wrong_outlet.contains(&key);
            (!fails && !fails_here && device.distrusted.is_none()).then_some(device)
        })
    }

    /// The devices whose last check by this node failed: each with its node and the reason.
    pub fn unusable_devices(&self) -> Vec<(NodeName, String)> {
        self.lock().unusable.values().cloned().collect()
    }

    /// The nodes that cannot be fenced after a power loss, because all their devices lose power with them.
    pub fn sharing_power(&self) -> Vec<NodeName> {
        self.lock().sharing_power.iter().cloned().collect()
    }

    /// The longest time that all devices of a node can take, one after the other.
    pub(crate) fn total_timeout(&self, state: &ClusterState, id: NodeId) -> Duration {
        let paths = state.nodes.get(&id).map_or(&[][..], |record| state.spec.fence_devices(&record.name));
        let timeout = |path| {
            let reported = self
                .device_record(state, id, path)
                .checks
                .into_values()
                .filter_map(|check| check.timeout_ms)
                .max();
            reported.map_or(fencing::DEFAULT_TIMEOUT, Duration::from_millis)
        };
        paths.iter().map(timeout).sum()
    }

    pub(crate) fn device_record(
        &self,
        state: &ClusterState,
        id: NodeId,
        path: &AbsolutePath,
    ) -> FenceDeviceRecord {
        let known = self.lock();
        let records = if state.supports_protocol(3) { &state.fencing } else { &known.records };
        records.get(&id).and_then(|record| record.devices.get(path)).cloned().unwrap_or_default()
    }

    /// The reason why the device's confirmation of a power-off cannot be trusted, if there is one.
    pub(crate) fn distrust_reason(
        &self,
        state: &ClusterState,
        id: NodeId,
        path: &AbsolutePath,
    ) -> Option<String> {
        let (device, known) = (self.device_record(state, id, path), self.lock());
        // Another node may have found it before this one has run its own check.
        let is_recorded = device.checks.iter().any(|(by, check)| {
            !known.down.contains(by)
                && check.problem.as_ref().is_some_and(|problem| problem.contains(WRONG_OUTLET))
        });
        let is_misplaced = is_recorded || known.wrong_outlet.contains(&(id, path.clone()));
        let misplaced = is_misplaced.then(|| "it reported \"off\" while the node was up".to_owned());
        device.distrusted.or(misplaced)
    }

    pub(crate) fn has_failed_check(&self, id: NodeId, path: &AbsolutePath) -> bool {
        self.lock().unusable.contains_key(&(id, path.clone()))
    }

    /// Replaces the obstacles, and returns whether they have changed.
    pub(crate) fn set_obstacles(&self, obstacles: BTreeMap<NodeId, FencingObstacle>) -> bool {
        let mut known = self.lock();
        std::mem::replace(&mut known.obstacles, obstacles) != known.obstacles
    }
}

/// Checks the devices of all other nodes: periodically, and soon after a change that may affect the result. Never
/// returns.
pub async fn run_device_checks(fences: Arc<FenceDevices>) {
    let sbd = |state: &ClusterState| {
        state.nodes.iter().map(|(id, member)| (*id, member.capabilities.sbd)).collect::<Vec<_>>()
    };
    loop {
        tokio::time::sleep(FIRST_CHECK_DELAY).await;
        let (checked, mut down) = (fences.node.state(), fences.lock().down.clone());
        // Some devices accept only one session, which the old cluster of a restore may need.
        if checked.cluster.is_none() || checked.awaits_old_nodes() {
            continue;
        }
        let interval =
            if check_all(&fences, &checked).await { CHECK_INTERVAL } else { FAILED_CHECK_INTERVAL };
        let due = Instant::now() + interval - FIRST_CHECK_DELAY;
        while Instant::now() < due {
            let (state, down_now) = (fences.node.state(), fences.lock().down.clone());
            let is_changed = state.spec.nodes != checked.spec.nodes || state.version() != checked.version();
            // Not when a node goes down: some devices accept only one session, which the fence needs.
            if is_changed || sbd(&state) != sbd(&checked) || !down.is_subset(&down_now) {
                break;
            }
            down = down_now;
            node_data::clock::next_tick(Duration::from_secs(1)).await;
        }
    }
}

/// Returns whether all checks have passed and are recorded.
async fn check_all(fences: &FenceDevices, state: &ClusterState) -> bool {
    let others = state.nodes.iter().filter(|(id, _)| Some(**id) != fences.node.id());
    let checks = others.map(|(id, record)| async move {
        let (mut is_healthy, mut shares_power) = (true, Vec::new());
        for path in state.spec.fence_devices(&record.name) {
            let device = Device::read(path.as_path()).await;
            let timeout_ms =
                device.as_ref().ok().and_then(|opened| u64::try_from(opened.timeout().as_millis()).ok());
            let checked = async { check_device(fences, *id, path, device?).await }.await;
            shares_power.extend(checked.as_ref().map(Device::shares_power));
            is_healthy &= checked.is_ok();
            let problem = checked.err().map(|error| error.to_string());
            is_healthy &= record_check(fences, *id, path, FenceDeviceCheck { timeout_ms, problem }).await;
        }
        let is_dependent = !shares_power.is_empty() && shares_power.iter().all(|shares| *shares);
        (is_healthy, is_dependent.then(|| record.name.clone()))
    });
    let results = futures::future::join_all(checks).await;
    let mut known = fences.lock();
    known.unusable.retain(|(id, path), (name, _)| {
        state.nodes.contains_key(id) && state.spec.fence_devices(name).contains(path)
    });
    known.sharing_power = results.iter().filter_map(|(_, name)| name.clone()).collect();
    results.iter().all(|(is_healthy, _)| *is_healthy)
}

/// Records the result of a check locally and in the database. Returns whether the database is up to date.
pub(crate) async fn record_check(
    fences: &FenceDevices,
    id: NodeId,
    path: &AbsolutePath,
    check: FenceDeviceCheck,
) -> bool {
    let node = &fences.node;
    let (state, key) = (node.state(), (id, path.clone()));
    let (Some(me), Some(record)) = (node.id(), state.nodes.get(&id)) else { return false };
    match check.problem.clone() {
        None => drop(fences.lock().unusable.remove(&key)),
        Some(problem) => {
            let before = fences.lock().unusable.insert(key, (record.name.clone(), problem.clone()));
            if before.is_none() {
                node.log.raise(events::FenceDeviceUnusable { node: record.name.clone(), problem });
            }
        }
    }
    // Digits are ignored, because agent messages contain timestamps that would otherwise cause a write each time.
    let normalize = |check: &FenceDeviceCheck| {
        (check.timeout_ms, check.problem.as_ref().map(|text| text.replace(|c: char| c.is_ascii_digit(), "")))
    };
    let recorded = fences.device_record(&state, id, path).checks.remove(&me).unwrap_or_default();
    normalize(&recorded) == normalize(&check)
        || records::record_change(fences, id, FencingChange::Checked { device: path.clone(), by: me, check })
            .await
            .is_ok()
}

/// Reads and checks a device of the node `of`.
pub(crate) async fn load_and_check(
    fences: &FenceDevices,
    of: &NodeName,
    path: &AbsolutePath,
) -> Result<Device, FencingError> {
    let id = fences
        .node
        .state()
        .node_named(of)
        .map(|(id, _)| id)
        .ok_or_else(|| FencingError::UnknownNode(of.clone()))?;
    let device = Device::read(path.as_path()).await?;
    check_device(fences, id, path, device).await
}

/// Queries the power state. A device that reports "off" for a node that keeps sending heartbeats controls another
/// machine.
async fn check_device(
    fences: &FenceDevices,
    id: NodeId,
    path: &AbsolutePath,
    device: Device,
) -> Result<Device, FencingError> {
    let node = &fences.node;
    let (state, was_up, key) = (node.state(), node.is_up(id), (id, path.clone()));
    if let Some(reason) = state.nodes.get(&id).and_then(|record| missing_sbd(record, &device)) {
        return Err(FencingError::MissingSbd { path: path.clone(), reason });
    }
    let agent_error = |source| FencingError::Agent { path: path.clone(), source };
    let options = device.check_options().await;
    // If the query fails, an invalid option is reported in preference, as the more likely cause.
    let power =
        device.query_power().await.map_err(|error| agent_error(options.clone().err().unwrap_or(error)))?;
    if power == Power::On {
        fences.lock().wrong_outlet.remove(&key);
    } else if was_up && device.needs_unfencing().await {
        return Err(FencingError::NotRegistered { path: path.clone(), node: node.members.name(id) });
    } else if was_up && confirm_still_up(node, id).await {
        fences.lock().wrong_outlet.insert(key);
        return Err(FencingError::WrongOutlet(path.clone()));
    }
    options.map(|()| device).map_err(agent_error)
}

/// Waits until a node counts as down, or has sent a heartbeat after this call. Returns whether it has sent one.
pub(crate) async fn confirm_still_up(node: &LocalMember, id: NodeId) -> bool {
    let started = Instant::now();
    while node.is_up(id) {
        // The margin is for a heartbeat that was in flight.
        if node.last_seen(id).is_none_or(|age| age + POLL_INTERVAL < started.elapsed()) {
            return true;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    false
}

/// The reason why `fence_sbd` cannot be used. Without `sbd` on the target, it reports success although nothing happens.
pub(crate) fn missing_sbd(target: &NodeRecord, device: &Device) -> Option<String> {
    (device.needs_sbd() && !target.capabilities.sbd).then(|| {
        format!(
            "fence_sbd requires sbd to run on {}; start sbd there with `-p {}` from a separate unit (see \
             docs/fencing.md), because sbd.service starts only with corosync",
            target.name, SBD_PID_FILE
        )
    })
}

/// The reason why a storage fence cannot replace a power fence.
pub(crate) const STORAGE_ONLY: &str =
    "the device only cuts off storage access, but a power fence device is required";

/// The current incarnation of a node, if the node is up.
pub(crate) fn live_incarnation(node: &LocalMember, id: NodeId) -> Option<Incarnation> {
    if Some(id) == node.id() {
        return Some(node.incarnation());
    }
    node.incarnations(|incarnations| incarnations.current(id)).filter(|_| node.is_up(id))
}

/// Releases the groups of a powered-off node, unless it has started a new incarnation in the meantime.
pub(crate) async fn confirm_down(
    node: &LocalMember,
    name: NodeName,
    incarnation: Option<Incarnation>,
) -> bool {
    let command = Command::ConfirmDown { node: name.clone(), incarnation };
    let written = node.write(Actor::Node(node.name().clone()), command).await;
    if let Err(problem) = &written {
        tracing::warn!(%problem, node = %name, "could not release the groups of a fenced node");
    }
    written.is_ok()
}

/// The PID file that the unit of `sbd` must specify.
pub(crate) const SBD_PID_FILE: &str = "/run/sbd.pid";

//! Health checks of the fence devices. Every node periodically checks the devices of all other nodes, so that a failed
//! device, or one that controls the wrong machine, is detected before it is needed.
//!
//! * `power`: powering a node off and on with one device.
//! * `pending`: undoing an `off` that was cancelled or has failed.
//! * `outlets`: devices of different nodes that switch the same outlet.
//! * `notes`: the state that outlasts a restart of the daemon.
//! * `records`: the devices' state in the database, and the alarms that follow from it.

pub(crate) mod error;
pub(crate) mod notes;
mod outlets;
pub(crate) mod pending;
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
use outlets::KnownOutlets;
use planner::SharedPower;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// The interval while a check fails, so that the alarm clears soon after its cause.
const FAILED_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The delay after startup or a device change, by which the other nodes are up and have unfenced themselves.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(4);

/// The interval at which the device files are examined for changes.
const FILE_POLL_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) const WRONG_OUTLET: &str =
    "the device reports \"off\" although the node is up; it may be configured for the wrong outlet";

/// The node that a device fences, and the device's file. Nodes may use the same path for different devices.
type DeviceKey = (NodeId, AbsolutePath);

/// The state of the fence devices.
pub struct FenceDevices {
    node: Arc<LocalMember>,
    state: Mutex<DeviceState>,
    pending: Mutex<pending::SavedWatch>,
    /// Shared by the agents that run `on`, so that a node that must stay off can wait for them.
    powering_on: tokio::sync::RwLock<()>,
}

#[derive(Debug, Default)]
pub(crate) struct DeviceState {
    obstacles: BTreeMap<NodeId, FencingObstacle>,
    /// The devices whose last check by this node failed, with the names of their nodes and the reasons.
    unusable: BTreeMap<DeviceKey, (NodeName, String)>,
    /// The devices that reported "off" while their node was up, until they report "on".
    wrong_outlet: BTreeSet<DeviceKey>,
    /// Whether a device loses power together with its node, according to its file on this node.
    shares_power: BTreeMap<DeviceKey, bool>,
    /// The nodes that this node is fencing as the leader.
    pub(crate) wanted_off: BTreeSet<NodeId>,
    /// The nodes that are down. Their recorded checks do not count.
    pub(crate) down: BTreeSet<NodeId>,
    /// Stands in for [`ClusterState::fencing`] below protocol 3.
    pub(crate) records: BTreeMap<NodeId, FencingRecord>,
}

impl FenceDevices {
    pub(crate) fn new(node: &Arc<LocalMember>) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            state: Mutex::default(),
            pending: Mutex::default(),
            powering_on: tokio::sync::RwLock::default(),
        })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, DeviceState> {
        self.state.lock()
    }

    /// Whether a lost node is about to be fenced: no attempt has failed yet, and fencing is not known to be useless.
    pub fn will_fence(&self, state: &ClusterState, id: NodeId) -> bool {
        let obstacle = self.lock().obstacles.get(&id).copied();
        state.has_fence_device(id) && obstacle.is_none_or(|obstacle| obstacle == FencingObstacle::ColdStart)
    }

    /// The lost nodes that are not fenced yet, because they may be booting after a cold start.
    pub(crate) fn awaited_boots(&self) -> BTreeSet<NodeId> {
        let known = self.lock();
        let awaited = known.obstacles.iter().filter(|(_, obstacle)| **obstacle == FencingObstacle::ColdStart);
        awaited.map(|(id, _)| *id).collect()
    }

    /// Whether a node has at least one device that is not known to be unusable, distrusted or failing. From protocol 3
    /// on, this includes the checks of other nodes, and so this node's own devices.
    pub fn is_usable(&self, state: &ClusterState, id: NodeId) -> bool {
        let has_failed = self.lock().obstacles.get(&id) == Some(&FencingObstacle::DevicesFailed);
        !has_failed && self.first_usable(state, id).is_some()
    }

    /// The first device of a node that has no known problem.
    pub(crate) fn first_usable<'s>(&self, state: &'s ClusterState, id: NodeId) -> Option<&'s AbsolutePath> {
        device_paths(state, id).iter().find(|path| self.has_no_problem(state, id, path))
    }

    fn has_no_problem(&self, state: &ClusterState, id: NodeId, path: &AbsolutePath) -> bool {
        let device = self.device_record(state, id, path);
        let (known, key) = (self.lock(), (id, path.clone()));
        let fails =
            device.checks.iter().any(|(by, check)| check.problem.is_some() && !known.down.contains(by));
        let fails_here = known.unusable.contains_key(&key) || known.wrong_outlet.contains(&key);
        !fails && !fails_here && device.distrusted.is_none()
    }

    /// The devices whose last check by this node failed: each with its node and the reason.
    pub fn unusable_devices(&self) -> Vec<(NodeName, String)> {
        self.lock().unusable.values().cloned().collect()
    }

    /// Whether a power cut of a node disables this device, according to any copy of its file. `None` if no copy is known.
    pub(crate) fn shares_power(&self, state: &ClusterState, id: NodeId, path: &AbsolutePath) -> Option<bool> {
        let checks = self.device_record(state, id, path).checks;
        let local = self.lock().shares_power.get(&(id, path.clone())).copied();
        let by_others = checks.iter().filter(|(by, _)| Some(**by) != self.node.id());
        by_others.filter_map(|(_, check)| check.shares_power).chain(local).max()
    }

    /// Why a node could not be fenced after a power cut, if it has devices and could not.
    pub(crate) fn shared_power(&self, state: &ClusterState, id: NodeId) -> Option<SharedPower> {
        // Below protocol 5, a node may never learn about its own devices.
        let default = state.supports_protocol(5) || Some(id) != self.node.id();
        let (mut shared, mut independent) = (Vec::new(), Vec::new());
        for path in device_paths(state, id) {
            let is_usable = self.has_no_problem(state, id, path);
            // An unreadable file is a fault, and says nothing about the design.
            match self.shares_power(state, id, path).unwrap_or(default && is_usable) {
                true => shared.push(is_usable),
                false => independent.push(is_usable),
            }
        }
        match (independent.is_empty(), independent.contains(&true)) {
            (true, _) => (!shared.is_empty()).then_some(SharedPower::AllDevices),
            (false, true) => None,
            (false, false) => shared.contains(&true).then_some(SharedPower::WorkingDevices),
        }
    }

    /// The longest time that all devices of a node can take, one after the other.
    pub(crate) fn total_timeout(&self, state: &ClusterState, id: NodeId) -> Duration {
        let timeout = |path| {
            let reported = self
                .device_record(state, id, path)
                .checks
                .into_values()
                .filter_map(|check| check.timeout_ms)
                .max();
            reported.map_or(fencing::DEFAULT_TIMEOUT, Duration::from_millis)
        };
        device_paths(state, id).iter().map(timeout).sum()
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

pub(crate) fn device_paths(state: &ClusterState, id: NodeId) -> &[AbsolutePath] {
    state.nodes.get(&id).map_or(&[][..], |record| state.spec.fence_devices(&record.name))
}

/// Whether this node's file at `path` describes a device of node `id`. If the path is also listed for another node, it
/// describes that node's device and not this node's own.
fn describes(state: &ClusterState, me: Option<NodeId>, id: NodeId, path: &AbsolutePath) -> bool {
    Some(id) != me
        || !state.nodes.keys().any(|other| *other != id && device_paths(state, *other).contains(path))
}

/// The modification times of the device files.
async fn file_versions(state: &ClusterState) -> Vec<Option<SystemTime>> {
    let paths: Vec<_> = state.nodes.keys().flat_map(|id| device_paths(state, *id)).cloned().collect();
    if paths.is_empty() {
        return Vec::new();
    }
    let modified =
        |path: &AbsolutePath| std::fs::metadata(path.as_path()).and_then(|file| file.modified()).ok();
    scheduling::spawn_blocking(move || paths.iter().map(modified).collect()).await.unwrap_or_default()
}

/// Checks the devices of all other nodes: periodically, and soon after a change that may affect the result. Never
/// returns.
pub async fn run_device_checks(fences: Arc<FenceDevices>) {
    let sbd = |state: &ClusterState| {
        state.nodes.iter().map(|(id, member)| (*id, member.capabilities.sbd)).collect::<Vec<_>>()
    };
    loop {
        tokio::time::sleep(FIRST_CHECK_DELAY).await;
        let (Ok(checked), mut down) = (fences.node.state(), fences.lock().down.clone()) else { continue };
        // Some devices accept only one session, which the old cluster of a restore may need.
        if checked.cluster.is_none() || checked.awaits_old_nodes() {
            continue;
        }
        let (files, mut files_at) = (file_versions(&checked).await, Instant::now());
        let interval =
            if check_all(&fences, &checked).await { CHECK_INTERVAL } else { FAILED_CHECK_INTERVAL };
        let due = Instant::now() + interval - FIRST_CHECK_DELAY;
        while Instant::now() < due {
            let (Ok(state), down_now) = (fences.node.state(), fences.lock().down.clone()) else { break };
            let is_changed = state.spec.nodes != checked.spec.nodes || state.version() != checked.version();
            // Not when a node goes down: some devices accept only one session, which the fence needs.
            if is_changed || sbd(&state) != sbd(&checked) || !down.is_subset(&down_now) {
                break;
            }
            if files_at.elapsed() > FILE_POLL_INTERVAL {
                let outlets = |state| KnownOutlets::recorded(state, fences.node.id());
                let has_new_outlets =
                    state.revision != checked.revision && outlets(&*state) != outlets(&*checked);
                if has_new_outlets || file_versions(&state).await != files {
                    break;
                }
                files_at = Instant::now();
            }
            down = down_now;
            node_data::clock::next_tick(Duration::from_secs(1)).await;
        }
    }
}

/// Returns whether all checks have passed and are recorded.
async fn check_all(fences: &FenceDevices, state: &ClusterState) -> bool {
    let me = fences.node.id();
    let known_outlets = &KnownOutlets::gather(state, me).await;
    let checks = state.nodes.keys().map(|id| async move {
        let mut is_healthy = true;
        for path in device_paths(state, *id).iter().filter(|path| describes(state, me, *id, path)) {
            let device = read_device(fences, *id, path).await;
            if Some(*id) == me {
                continue;
            }
            let mut check = match &device {
                Ok(device) => describe_device(state, device).await,
                Err(_) => FenceDeviceCheck::default(),
            };
            let checked = async { check_device(fences, known_outlets, *id, path, device?).await }.await;
            is_healthy &= checked.is_ok();
            check.problem = checked.err().map(|error| error.to_string());
            is_healthy &= record_check(fences, *id, path, check).await;
        }
        is_healthy
    });
    let results = futures::future::join_all(checks).await;
    fences.lock().unusable.retain(|(id, path), _| device_paths(state, *id).contains(path));
    !results.contains(&false)
}

/// Reads the file of a device, and notes its power supply.
async fn read_device(fences: &FenceDevices, id: NodeId, path: &AbsolutePath) -> Result<Device, FencingError> {
    let key = (id, path.clone());
    let device =
        Device::read(path.as_path()).await.inspect_err(|_| _ = fences.lock().shares_power.remove(&key))?;
    let shares_power = device.shares_power() && !device.needs_unfencing().await;
    fences.lock().shares_power.insert(key, shares_power);
    Ok(device)
}

/// The part of a check that follows from the device's file.
async fn describe_device(state: &ClusterState, device: &Device) -> FenceDeviceCheck {
    let timeout_ms = u64::try_from(device.timeout().as_millis()).ok();
    let mut check = FenceDeviceCheck { timeout_ms, ..FenceDeviceCheck::default() };
    if state.supports_protocol(5) {
        check.shares_power = Some(device.shares_power() && !device.needs_unfencing().await);
        check.outlets = outlets::identifiers(device);
    }
    check
}

/// Records the result of a check locally and in the database. Returns whether the database is up to date.
pub(crate) async fn record_check(
    fences: &FenceDevices,
    id: NodeId,
    path: &AbsolutePath,
    check: FenceDeviceCheck,
) -> bool {
    let node = &fences.node;
    let (Ok(state), key) = (node.state(), (id, path.clone())) else { return false };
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
    let normalize = |check: &FenceDeviceCheck| FenceDeviceCheck {
        problem: check.problem.as_ref().map(|text| text.replace(|c: char| c.is_ascii_digit(), "")),
        ..check.clone()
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
    let state = fences.node.state()?;
    let id = state.node_named(of).map(|(id, _)| id).ok_or_else(|| FencingError::UnknownNode(of.clone()))?;
    let device = read_device(fences, id, path).await?;
    check_device(fences, &KnownOutlets::gather(&state, fences.node.id()).await, id, path, device).await
}

/// Queries the power state. A device that reports "off" for a node that keeps sending heartbeats controls another
/// machine.
async fn check_device(
    fences: &FenceDevices,
    known_outlets: &KnownOutlets,
    id: NodeId,
    path: &AbsolutePath,
    device: Device,
) -> Result<Device, FencingError> {
    let node = &fences.node;
    let (state, was_up, key) = (node.state()?, node.is_up(id), (id, path.clone()));
    if let Some(reason) = state.nodes.get(&id).and_then(|record| missing_sbd(record, &device)) {
        return Err(FencingError::MissingSbd { path: path.clone(), reason });
    }
    known_outlets.require_unique(id, path, &device)?;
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

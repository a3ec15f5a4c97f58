//! Fencing, while this node leads: nodes whose groups would wait for a person are switched off, and the groups are free.
//!
//! Two kinds of nodes are fenced: lost ones, and those on which a resource cannot be stopped. Leases and watchdogs go on
//! meanwhile: a group that they free sooner is taken over sooner, and a device that fails delays nothing.
//!
//! * `devices`: whether the devices answer, asked before they are needed.
//! * `storage`: devices that only cut a node off from its disks.
//! * `target`: this node's part in its own devices.

pub mod devices;
mod storage;
mod stuck;
pub mod target;

use crate::node::Node;
use crate::planning;
use fencing::{Device, FenceError};
use model::stored::{Actor, ClusterState, Command, NodeRecord};
use model::{AbsolutePath, NodeId, NodeName};
use node_data::clock;
use planner::Takeover;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Between two looks.
const LOOK: Duration = Duration::from_millis(200);

/// A node has to be lost for so long before it is fenced.
const SETTLED: Duration = Duration::from_secs(1);

/// Before a node is fenced that could not be fenced.
const AGAIN: Duration = Duration::from_secs(30);

/// A wait that is longer is not waited for.
const LONG_MS: u64 = 5_000;

/// After a power cut nodes come back one after the other. One that was not heard of since this daemon began is fenced
/// only after so long.
const COLD_START: Duration = Duration::from_secs(300);

/// A node that was switched off is not heard of any more after so long.
const SILENT: Duration = Duration::from_secs(15);

const LOST: &str = "it was lost";

/// The reason for which a storage fence cannot stand in for a power switch.
pub(crate) const STORAGE_ONLY: &str =
    "it only cuts the node off from its storage; this needs a device that switches the power";

/// Fences, for ever, while this node leads.
pub async fn run(node: Arc<Node>) {
    let began = Instant::now();
    let (mut looked, mut due) = (Instant::now(), BTreeMap::new());
    let mut stuck = stuck::Stuck::default();
    loop {
        clock::beat(LOOK).await;
        // After a pause of this machine the others seem to be lost, until their next messages are read.
        let paused = looked.elapsed() > 3 * LOOK;
        looked = Instant::now();
        if paused || !planning::leads(&node) || !node.leading.leases.is_known(&node) {
            due.clear();
            stuck = stuck::Stuck::default();
            continue;
        }
        node.leading.fences.forget_failures(|id| node.is_up(id));
        let state = node.state();
        due.retain(|id, _| waits(&node, &state, *id));
        for (id, record) in &state.nodes {
            let was_there = node.last_seen(*id).is_some() || began.elapsed() > COLD_START;
            if !state.has_fence(*id) || !was_there || !waits(&node, &state, *id) {
                continue;
            }
            let due = due.entry(*id).or_insert_with(|| Instant::now() + SETTLED);
            if *due <= Instant::now() {
                fence(&node, &state, *id, record, LOST).await;
                *due = Instant::now() + AGAIN;
                looked = Instant::now();
            }
        }
        if let Some((id, reason)) = stuck.due(&node, &state)
            && let Some(record) = state.nodes.get(&id)
        {
            fence(&node, &state, id, record, &reason).await;
            looked = Instant::now();
        }
    }
}

/// Whether a node is lost, and something that it had waits for a person, or for long.
fn waits(node: &Node, state: &ClusterState, id: NodeId) -> bool {
    let soon = clock::wall().unix_ms() + LONG_MS;
    let mut had = state.groups.iter().filter(|(_, record)| record.copies.contains_key(&id));
    !node.is_up(id)
        && had.any(|(group, _)| match node.leading.leases.takeover(node, state, group, id) {
            Takeover::Now => false,
            Takeover::At(at) => at > soon,
            Takeover::Never(_) => true,
        })
}

/// Switches a node off by the first device that can, frees what it had, and switches it on again.
async fn fence(node: &Arc<Node>, state: &ClusterState, id: NodeId, record: &NodeRecord, reason: &str) {
    let name = &record.name;
    let failed = |problem: String| node.log.raise(events::FenceFailed { node: name.clone(), problem });
    for path in state.spec.fence(name) {
        if let Some(device) = storage::storage_device(path).await {
            match storage::cut_off(node, id, name, &device).await {
                Ok(()) => return,
                Err(problem) => failed(format!("{path}: {problem}")),
            }
            continue;
        }
        let device = match switch_off(node, name, path).await {
            Ok(device) => device,
            Err(error) => {
                failed(error.to_string());
                continue;
            }
        };
        if !falls_silent(node, id).await {
            failed(format!(
                "{path}: it says that the node is off, but the node answers; its outlet may be another one"
            ));
            continue;
        }
        let (agent, reason) = (device.agent().to_owned(), reason.to_owned());
        node.log.raise(events::NodeFenced { node: name.clone(), agent, reason });
        // If this daemon was stopped for a while, the node may be back and run something by now.
        let ended = Command::ConfirmDown { node: name.clone(), incarnation: record.incarnation };
        if let Err(problem) = node.write(Actor::Node(node.name().clone()), ended).await {
            // It is off, and is found off at the next attempt.
            tracing::warn!(%problem, node = %name, "what a fenced node had is not free yet");
            return;
        }
        if let Err(error) = device.switch_on().await {
            tracing::warn!(%error, node = %name, "a fenced node was not switched on again");
        }
        return;
    }
    node.leading.fences.note_failure(id);
    node.leading.plan_again();
}

/// Switches a node off by one device. Returns that device once it has confirmed it.
pub(crate) async fn switch_off(
    node: &Node,
    target: &NodeName,
    path: &AbsolutePath,
) -> Result<Device, FenceError> {
    let refused =
        |problem: &str| FenceError::File { path: path.as_path().to_owned(), problem: problem.to_owned() };
    if node.leading.fences.is_misplaced(path) {
        return Err(refused(
            "it said \"off\" while the node was up, so its outlet is another one; nothing was switched off",
        ));
    }
    let device = Device::read(path.as_path())?;
    if let Some(problem) = devices::missing_sbd(node, target, &device) {
        return Err(refused(&problem));
    }
    if device.needs_unfencing().await {
        return Err(refused(STORAGE_ONLY));
    }
    device.switch_off().await?;
    Ok(device)
}

/// Waits until a node is not heard of any more. Returns whether that came.
async fn falls_silent(node: &Node, id: NodeId) -> bool {
    let until = Instant::now() + SILENT;
    while node.is_up(id) {
        if Instant::now() > until {
            return false;
        }
        tokio::time::sleep(LOOK).await;
    }
    true
}

//! Whether the fence devices can be relied on: every node asks each of them now and then, so that a dead one, or one that
//! switches another machine, is known before it is needed.

use crate::node::Node;
use fencing::{Device, Power};
use model::stored::ClusterState;
use model::{AbsolutePath, NodeId, NodeName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Between two questions to a device.
const CHECK: Duration = Duration::from_secs(300);

/// The same while one of them cannot be relied on, so that the alarm ends soon after the cause.
const CHECK_AGAIN: Duration = Duration::from_secs(30);

/// After a start or a change of the devices: by then the other nodes are heard, and have unfenced themselves.
const FIRST_CHECK: Duration = Duration::from_secs(4);

/// The state of the fence devices.
#[derive(Debug, Default)]
pub struct Fences(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// The nodes that could not be fenced.
    failed: BTreeSet<NodeId>,
    /// The devices that cannot be relied on, with their nodes and the reasons.
    unusable: BTreeMap<AbsolutePath, (NodeName, String)>,
    /// The devices that have said "off" of a node that answered: they switch another machine.
    misplaced: BTreeSet<AbsolutePath>,
    /// The nodes whose devices all lose their power together with the node.
    sharing_power: BTreeSet<NodeName>,
}

impl Fences {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a lost node is about to be fenced, as far as nothing has failed yet.
    pub fn will_fence(&self, state: &ClusterState, id: NodeId) -> bool {
        state.has_fence(id) && !self.known().failed.contains(&id)
    }

    /// Whether a node has at least one device that is not known to be unusable, distrusted or failing.
    pub fn is_usable(&self, state: &ClusterState, id: NodeId) -> bool {
        let Some(record) = state.nodes.get(&id) else { return false };
        let known = self.known();
        let is_usable = |path| !known.unusable.contains_key(path) && !known.misplaced.contains(path);
        !known.failed.contains(&id) && state.spec.fence(&record.name).iter().any(is_usable)
    }

    /// The devices that cannot be relied on: each with its node and the reason.
    pub fn unusable(&self) -> Vec<(NodeName, String)> {
        self.known().unusable.values().cloned().collect()
    }

    /// The nodes that no device can switch off once they have lost their power.
    pub fn sharing_power(&self) -> Vec<NodeName> {
        self.known().sharing_power.iter().cloned().collect()
    }

    /// Whether a device is known to switch another machine, so that its word is worth nothing once the node is lost.
    pub(super) fn is_misplaced(&self, path: &AbsolutePath) -> bool {
        self.known().misplaced.contains(path)
    }

    pub(super) fn note_failure(&self, id: NodeId) {
        self.known().failed.insert(id);
    }

    pub(super) fn forget_failures(&self, is_over: impl Fn(NodeId) -> bool) {
        self.known().failed.retain(|id| !is_over(*id));
    }
}

/// Asks the devices of all other nodes, for ever.
pub async fn check(node: Arc<Node>) {
    loop {
        tokio::time::sleep(FIRST_CHECK).await;
        let checked = node.state().spec.clone();
        check_once(&node).await;
        let is_well = node.leading.fences.known().unusable.is_empty();
        let due = Instant::now() + if is_well { CHECK } else { CHECK_AGAIN } - FIRST_CHECK;
        while Instant::now() < due && node.state().spec.nodes == checked.nodes {
            node_data::clock::beat(Duration::from_secs(1)).await;
        }
    }
}

async fn check_once(node: &Node) {
    let spec = node.state().spec.clone();
    let (mut unusable, mut sharing_power) = (BTreeMap::new(), BTreeSet::new());
    for of in spec.nodes.iter().filter(|of| of.name != *node.name() && !of.fence.is_empty()) {
        let (mut is_independent, mut shares_power) = (false, false);
        for path in &of.fence {
            match ask(node, &of.name, path).await {
                Ok(device) if device.shares_power() => shares_power = true,
                Ok(_) => is_independent = true,
                Err(problem) => drop(unusable.insert(path.clone(), (of.name.clone(), problem))),
            }
        }
        if shares_power && !is_independent {
            sharing_power.insert(of.name.clone());
        }
    }
    let before = {
        let mut known = node.leading.fences.known();
        known.sharing_power = sharing_power;
        std::mem::replace(&mut known.unusable, unusable.clone())
    };
    for (path, (of, problem)) in unusable {
        if !before.contains_key(&path) {
            node.log.raise(events::FenceDeviceUnusable { node: of, problem });
        }
    }
}

/// Asks a device for the power of its node. One that says "off" of a node that answers switches another machine.
pub(crate) async fn ask(node: &Node, of: &NodeName, path: &AbsolutePath) -> Result<Device, String> {
    let device = Device::read(path.as_path()).map_err(|error| error.to_string())?;
    let is_up = || node.state().node_named(of).is_some_and(|(id, _)| node.is_up(id));
    let was_up = is_up();
    if let Some(problem) = missing_sbd(node, of, &device) {
        return Err(format!("{path}: {problem}"));
    }
    let needs_unfencing = device.needs_unfencing().await;
    let options = device.check_options().await;
    match device.power().await {
        Ok(Power::Off) if was_up && needs_unfencing => Err(format!(
            "{path}: {of} is not registered with its storage; it needs this file too, to unfence itself"
        )),
        Ok(Power::Off) if was_up && is_up() => {
            node.leading.fences.known().misplaced.insert(path.clone());
            Err(format!(
                "{path}: it says that the node is off, but the node answers; its outlet may be another one"
            ))
        }
        Ok(power) => {
            if power == Power::On {
                node.leading.fences.known().misplaced.remove(path);
            }
            options.map(|()| device).map_err(|error| format!("{path}: {error}"))
        }
        // A misspelt option is the likelier cause.
        Err(error) => Err(format!("{path}: {}", options.err().unwrap_or(error))),
    }
}

/// The reason for which `fence_sbd` cannot be used: it reports success although nobody reads its message.
pub(super) fn missing_sbd(node: &Node, target: &NodeName, device: &Device) -> Option<String> {
    let runs_sbd = node.state().node_named(target).is_some_and(|(_, record)| record.means.sbd);
    (device.needs_sbd() && !runs_sbd).then(|| {
        format!(
            "fence_sbd works only while sbd runs on {target}; start sbd there, with `-p {}`",
            super::target::SBD_PID_FILE
        )
    })
}

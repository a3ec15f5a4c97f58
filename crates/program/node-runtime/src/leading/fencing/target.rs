//! This node as the target of its own fence devices: it unfences itself, and reports whether `sbd` runs.

use super::storage::storage_device;
use crate::node::Node;
use crate::running::{now, with};
use fencing::Power;
use model::AbsolutePath;
use node_data::clock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The file that the unit of `sbd` names.
pub(super) const SBD_PID_FILE: &str = "/run/sbd.pid";

/// Between two looks at `sbd` and the list of devices. The answer of a device is good for as long.
const LOOK: Duration = Duration::from_secs(1);

/// Between two questions to a storage fence while nothing is started.
const CHECK: Duration = Duration::from_secs(30);

/// How long unfencing waits for the resources of former ownerships to stop.
const CLEAN_UP: Duration = Duration::from_secs(10);

/// The state of this node as a target.
#[derive(Debug, Default)]
pub struct FenceTarget {
    /// Whether `sbd` runs here.
    pub(crate) runs_sbd: AtomicBool,
    /// When each storage fence last said "on". Locked while one is asked.
    unfenced_at: tokio::sync::Mutex<BTreeMap<AbsolutePath, Instant>>,
}

/// Keeps this node unfenced and its word on `sbd` true, for ever.
pub async fn maintain(node: Arc<Node>) {
    let (mut checked, mut due) = (Vec::new(), Instant::now());
    loop {
        clock::beat(LOOK).await;
        let devices = node.state().spec.fence(node.name()).to_vec();
        node.running.fence_target.runs_sbd.store(!devices.is_empty() && runs_sbd(), Ordering::Relaxed);
        if devices.is_empty() || !node.quorum().has {
            due = Instant::now();
        } else if devices != checked || due <= Instant::now() {
            if let Err(problem) = unfence(&node).await {
                tracing::warn!("{problem}");
            }
            (checked, due) = (devices, Instant::now() + CHECK);
        }
    }
}

fn runs_sbd() -> bool {
    let pid = std::fs::read_to_string(SBD_PID_FILE).ok().and_then(|text| text.trim().parse::<u32>().ok());
    let name = pid.and_then(|pid| std::fs::read_to_string(format!("/proc/{pid}/comm")).ok());
    name.is_some_and(|name| name.trim() == "sbd")
}

/// Runs `on` of each storage fence of this node that says "off". Called before every start of a resource.
pub(crate) async fn unfence(node: &Arc<Node>) -> Result<(), String> {
    let state = node.state();
    for path in state.spec.fence(node.name()) {
        let Some(device) = storage_device(path).await else { continue };
        let failed = |why: &dyn std::fmt::Display| format!("this node was not unfenced by {path}: {why}");
        let mut unfenced_at = node.running.fence_target.unfenced_at.lock().await;
        if unfenced_at.get(path).is_some_and(|at| at.elapsed() < LOOK) {
            continue;
        }
        if device.power().await.map_err(|error| failed(&error))? == Power::Off {
            wait_for_clean_up(node).await.map_err(|why| failed(&why))?;
            device.switch_on().await.map_err(|error| failed(&error))?;
        }
        unfenced_at.insert(path.clone(), Instant::now());
    }
    Ok(())
}

/// A file system that is still mounted from before the fence must not reach its disk again.
async fn wait_for_clean_up(node: &Arc<Node>) -> Result<(), &'static str> {
    let until = Instant::now() + CLEAN_UP;
    while with(node, |runner| runner.runs_only_under_lease(now())) != Some(true) {
        if Instant::now() > until {
            return Err("resources of groups that it has lost are not stopped yet");
        }
        tokio::time::sleep(super::LOOK).await;
    }
    Ok(())
}

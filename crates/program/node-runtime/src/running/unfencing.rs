//! This node as the target of its own fence devices: it unfences itself, and reports whether `sbd` runs.
//!
//! A storage fence needs `on` even while it reports "on". The registration survives a reboot, but the agent's copy of
//! the key, which this node needs to fence another, is under `/run`. Also, a disk that is added to the device file is
//! not registered. `on` therefore runs once after each start of the daemon and each change of the file. The module
//! `leading::fencing::storage` explains why this cannot undo a fence.

use super::{LocalResources, now, with_runner};
use crate::fence_devices::error::{RegisterError, UnfenceError};
use crate::fence_devices::{self, SBD_PID_FILE, records};
use fencing::{Device, Power};
use model::stored::{FenceDeviceCheck, FencingChange};
use model::{AbsolutePath, NodeId};
use node_data::clock;
use planner::State;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

/// The interval at which `sbd` and the list of devices are polled. The status of a device is cached for as long.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The interval at which a storage fence is checked while no resource starts.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

const RETRY_DELAY: Duration = Duration::from_secs(3);

/// A failure to unfence raises an alarm after this time. Shorter failures are normal while the daemon starts.
const ALARM_DELAY: Duration = Duration::from_secs(15);

/// How long unfencing waits for the resources of former ownerships to stop.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of this node as a target.
#[derive(Debug, Default)]
pub(crate) struct FenceTarget {
    /// Whether `sbd` runs here.
    pub(crate) runs_sbd: AtomicBool,
    /// The registration for each storage fence device. Locked while an agent runs.
    registrations: tokio::sync::Mutex<BTreeMap<AbsolutePath, Registration>>,
}

/// A successful `on` in this incarnation.
#[derive(Debug)]
struct Registration {
    /// The modification time of the device file when `on` ran.
    modified: Option<SystemTime>,
    /// The time at which the device last reported "on".
    checked_at: Instant,
}

/// Keeps this node unfenced, and its `sbd` status current. Never returns.
pub(crate) async fn maintain_unfenced(running: Arc<LocalResources>) {
    let node = &running.node;
    let (mut checked, mut due, mut failing_since) = (Vec::new(), Instant::now(), None);
    loop {
        clock::next_tick(POLL_INTERVAL).await;
        let Ok(state) = node.last_known_state() else { continue };
        let paths = state.spec.fence_devices(node.name()).to_vec();
        let runs_sbd = !paths.is_empty() && runs_sbd().await;
        running.fence_target.runs_sbd.store(runs_sbd, Ordering::Relaxed);
        // After a restore, `on` could reconnect an old node that the old cluster has fenced.
        let may_unfence = node.quorum().has && !state.awaits_old_nodes();
        let Some(me) = node.id().filter(|_| !paths.is_empty() && may_unfence) else {
            (due, failing_since) = (Instant::now(), None);
            continue;
        };
        if paths == checked && due > Instant::now() {
            continue;
        }
        let mut has_failed = false;
        for path in &paths {
            let problem = unfence_with_device(&running, me, path).await.err().map(|error| error.to_string());
            has_failed |= problem.is_some();
            if problem.is_none() || failing_since.is_some_and(|since: Instant| since.elapsed() > ALARM_DELAY)
            {
                fence_devices::record_check(
                    &running.fences,
                    me,
                    path,
                    FenceDeviceCheck { problem, ..FenceDeviceCheck::default() },
                )
                .await;
            }
        }
        failing_since = has_failed.then(|| failing_since.unwrap_or_else(Instant::now));
        (checked, due) = (paths, Instant::now() + if has_failed { RETRY_DELAY } else { CHECK_INTERVAL });
    }
}

async fn runs_sbd() -> bool {
    let pid =
        tokio::fs::read_to_string(SBD_PID_FILE).await.ok().and_then(|text| text.trim().parse::<u32>().ok());
    let Some(pid) = pid else { return false };
    tokio::fs::read_to_string(format!("/proc/{pid}/comm")).await.is_ok_and(|name| name.trim() == "sbd")
}

/// Ensures that this node has access to its storage. Called before every start of a resource.
pub(crate) async fn unfence(running: &Arc<LocalResources>) -> Result<(), UnfenceError> {
    let node = &running.node;
    let (state, Some(me)) = (node.last_known_state()?, node.id()) else { return Ok(()) };
    for path in state.spec.fence_devices(node.name()) {
        if let Err(error @ (UnfenceError::Fenced(..) | UnfenceError::Closed(_))) =
            unfence_with_device(running, me, path).await
        {
            return Err(error);
        }
    }
    Ok(())
}

/// Runs `on` of a storage fence if that is needed. Does nothing for other devices, whose files need not be on this
/// node.
async fn unfence_with_device(
    running: &Arc<LocalResources>,
    me: NodeId,
    path: &AbsolutePath,
) -> Result<(), UnfenceError> {
    let Ok(device) = Device::read(path.as_path()).await else { return Ok(()) };
    if !device.needs_unfencing().await {
        return Ok(());
    }
    let mut registrations = running.fence_target.registrations.lock().await;
    // An announcement is left over if the caller was cancelled.
    let is_announced =
        running.node.last_known_state()?.fencing.get(&me).is_some_and(|record| record.unfencing);
    let current =
        registrations.get(path).filter(|known| known.modified == device.modified() && !is_announced);
    if current.is_some_and(|known| known.checked_at.elapsed() < POLL_INTERVAL) {
        return Ok(());
    }
    let fenced = |error| UnfenceError::Fenced(path.clone(), Box::new(error));
    let outdated = |error| UnfenceError::Outdated(path.clone(), Box::new(error));
    match device.query_power().await.map_err(|error| fenced(error.into()))? {
        Power::On if current.is_some() => {}
        Power::On if !running.node.supports_protocol(3) && !is_idle(running) => {
            return Err(outdated(RegisterError::NotIdle));
        }
        Power::On => register(running, me, &device).await.map_err(outdated)?,
        Power::Off => {
            wait_for_clean_up(running).await;
            register(running, me, &device).await.map_err(fenced)?;
        }
    }
    registrations
        .insert(path.clone(), Registration { modified: device.modified(), checked_at: Instant::now() });
    Ok(())
}

/// Announces `on` in the database, and runs it unless a group that was revoked before the announcement still runs here.
async fn register(running: &Arc<LocalResources>, me: NodeId, device: &Device) -> Result<(), RegisterError> {
    let announce = async |in_progress| {
        records::record_change(&running.fences, me, FencingChange::Unfencing { in_progress })
            .await
            .map_err(RegisterError::from)
    };
    if !runs_only_under_lease(running) {
        return Err(RegisterError::UnleasedResources);
    }
    announce(true).await?;
    let (state, deadline) = (running.node.state()?, Instant::now() + CLEAN_UP_TIMEOUT);
    let is_visible =
        !state.supports_protocol(3) || state.fencing.get(&me).is_some_and(|record| record.unfencing);
    while !running.has_applied(state.revision) && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let result = match is_visible && running.has_applied(state.revision) && runs_only_under_lease(running) {
        true => device.switch_on().await.map_err(RegisterError::from),
        false => Err(RegisterError::UnleasedResources),
    };
    result.and(announce(false).await)
}

/// Whether all resources are stopped or have a valid lease. A file system that is still mounted from before the fence
/// must not regain access to its disk.
fn runs_only_under_lease(running: &Arc<LocalResources>) -> bool {
    with_runner(running, |runner| runner.runs_only_under_lease(now())) == Some(true)
}

async fn wait_for_clean_up(running: &Arc<LocalResources>) {
    let deadline = Instant::now() + CLEAN_UP_TIMEOUT;
    while !runs_only_under_lease(running) && Instant::now() < deadline {
        tokio::time::sleep(execution::fencing::POLL_INTERVAL).await;
    }
}

/// Whether no resource runs here. One that is starting waits for [`unfence`], unless an earlier call has succeeded.
fn is_idle(running: &LocalResources) -> bool {
    running.report(0).is_some_and(|report| {
        let mut resources = report.groups.values().flat_map(|copy| copy.resources.values());
        resources.all(|resource| matches!(resource.state, State::Offline | State::Starting))
    })
}

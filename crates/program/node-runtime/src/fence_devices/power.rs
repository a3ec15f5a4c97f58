//! Powers a node off and on again with one power fence device.

use super::error::FencingError;
use super::outlets::KnownOutlets;
use super::pending::SentOff;
use super::{FenceDevices, records};
use crate::fence_devices;
use crate::member::LocalMember;
use fencing::{Device, FenceError};
use model::stored::{BootRecord, FencingChange};
use model::{AbsolutePath, NodeId, NodeName};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::time::Instant;

/// The intended state of a node after its fence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterFence {
    /// The node boots again, so a reset is as good as a power-off.
    Boot,
    /// The node stays off.
    Off,
}

/// The interval at which the reason for a running agent is checked.
const RECHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Runs `action` while `holds` is true. Otherwise drops it, which kills its agent, and returns `None`. The condition is
/// also checked whenever the action is about to continue, and so before each agent starts.
pub(crate) async fn run_while<T>(holds: impl Fn() -> bool, action: impl Future<Output = T>) -> Option<T> {
    let (mut action, mut ticks) = (Box::pin(action), tokio::time::interval(RECHECK_INTERVAL));
    std::future::poll_fn(move |context| {
        while ticks.poll_tick(context).is_ready() {}
        if holds() { action.as_mut().poll(context).map(Some) } else { Poll::Ready(None) }
    })
    .await
}

/// A fence that a device has confirmed. If it is dropped, the power is restored in the background.
pub(crate) struct PoweredOff {
    sent: SentOff,
    id: NodeId,
    name: NodeName,
    path: AbsolutePath,
    device: Device,
    /// The node's boot record before the fence, if the database has an incarnation for the node.
    boot: Option<BootRecord>,
    duration: Duration,
}

/// Rejects a device that is known not to control this node.
pub(crate) fn require_trust(
    fences: &FenceDevices,
    id: NodeId,
    path: &AbsolutePath,
) -> Result<(), FencingError> {
    match fences.distrust_reason(&*fences.node.last_known_state()?, id, path) {
        Some(reason) => Err(FencingError::Distrusted { path: path.clone(), reason }),
        None => Ok(()),
    }
}

/// Fences a node with the device that was read from `path`.
pub(crate) async fn power_off(
    fences: &Arc<FenceDevices>,
    id: NodeId,
    path: &AbsolutePath,
    device: Device,
    after: AfterFence,
) -> Result<PoweredOff, FencingError> {
    if device.needs_unfencing().await {
        return Err(FencingError::StorageOnly(path.clone()));
    }
    let state = fences.node.state()?;
    let record = state.nodes.get(&id).ok_or(FencingError::Evicted)?;
    if let Some(reason) = fence_devices::missing_sbd(record, &device) {
        return Err(FencingError::MissingSbd { path: path.clone(), reason });
    }
    KnownOutlets::gather(&state, fences.node.id()).await.require_unique(id, path, &device)?;
    let boot_id = state.fencing.get(&id).and_then(|fencing| fencing.boot.as_ref()?.boot_id.clone());
    let boot = record.incarnation.map(|incarnation| BootRecord { incarnation, boot_id });
    let (sent, device) = SentOff::begin(fences, id, path, device).await;
    let started = Instant::now();
    let result = match after {
        AfterFence::Boot => device.fence().await,
        AfterFence::Off => {
            // An `on` that is already running must not take effect after this `off`.
            drop(fences.powering_on.write().await);
            device.switch_off().await
        }
    };
    result.map_err(|source| FencingError::Agent { path: path.clone(), source })?;
    Ok(PoweredOff {
        sent,
        id,
        name: record.name.clone(),
        path: path.clone(),
        device,
        boot,
        duration: started.elapsed(),
    })
}

impl PoweredOff {
    pub(crate) fn log_fenced(&self, node: &LocalMember, reason: &str) {
        let (agent, reason) = (self.device.agent().to_owned(), reason.to_owned());
        node.log.raise(events::NodeFenced { node: self.name.clone(), agent, reason });
    }

    /// The database change that allows the fence to be verified when the node returns.
    pub(crate) fn to_change(&self) -> Option<FencingChange> {
        let duration_ms = u64::try_from(self.duration.as_millis()).unwrap_or(u64::MAX);
        Some(FencingChange::PoweredOff { device: self.path.clone(), boot: self.boot.clone()?, duration_ms })
    }

    pub(crate) fn stays_off(&self) -> bool {
        self.device.stays_off()
    }

    /// Powers the node on. A failure raises an alarm, and is retried in the background.
    pub(crate) async fn restore_power(self, fences: &Arc<FenceDevices>) -> Result<(), FenceError> {
        let restored = {
            let _guard = fences.powering_on.read().await;
            self.device.restore_power().await
        };
        let Err(error) = restored else {
            self.sent.settle();
            return Ok(());
        };
        let change = FencingChange::PowerOnFailed { device: self.path, problem: error.to_string() };
        records::record_eventually(fences, self.id, change);
        Err(error)
    }
}

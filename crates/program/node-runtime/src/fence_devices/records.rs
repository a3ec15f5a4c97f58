//! The state of the fence devices in the database: writing it, and the alarms that follow from it.
//!
//! Below protocol 3 the same records are kept in the memory of the daemon that fenced.

use super::{FenceDevices, live_incarnation};
use crate::member::write::WriteError;
use api::Alarm;
use model::NodeId;
use model::stored::{Actor, BootRecord, ClusterState, Command, FencingChange, FencingRecord};
use node_data::clock;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The number of attempts to write a change, one second apart. Fencing itself may have caused a loss of quorum.
const WRITE_ATTEMPTS: u32 = 600;

/// Applies a change to the record of node `id`.
pub(crate) async fn record_change(
    fences: &FenceDevices,
    id: NodeId,
    change: FencingChange,
) -> Result<(), WriteError> {
    let node = &fences.node;
    let state = node.state()?;
    if state.supports_protocol(3) {
        let written =
            node.write(Actor::Node(node.name().clone()), Command::UpdateFencing { node: id, change }).await?;
        node.catch_up(written.revision).await;
    } else if let Some(member) = state.nodes.get(&id) {
        let notices = {
            let mut known = fences.lock();
            store::machine::apply_fencing_change(known.records.entry(id).or_default(), &member.name, &change)
        };
        notices.into_iter().for_each(|notice| node.log.raise(notice));
    }
    Ok(())
}

/// As [`record_change`], in the background and with retries.
pub(crate) fn record_eventually(fences: &Arc<FenceDevices>, id: NodeId, change: FencingChange) {
    let (fences, membership) = (fences.clone(), fences.node.membership());
    scheduling::spawn(async move {
        for _ in 0..WRITE_ATTEMPTS {
            if fences.node.membership() != membership
                || record_change(&fences, id, change.clone()).await.is_ok()
            {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        tracing::warn!(?change, "could not record the state of a fence device");
    });
}

/// Records this node's boot ID, against which earlier fences of this node are verified. Never returns.
pub(crate) async fn maintain_boot_id(fences: Arc<FenceDevices>) {
    let node = &fences.node;
    let boot_id = scheduling::spawn_blocking(node_data::boot::read_boot_id).await.ok().flatten();
    let boot = BootRecord { incarnation: node.incarnation(), boot_id };
    loop {
        clock::next_tick(POLL_INTERVAL).await;
        let Ok(state) = node.state() else { continue };
        let down = state.nodes.keys().copied().filter(|id| !node.is_up(*id)).collect();
        fences.lock().down = down;
        maintain_local_records(&fences, &state).await;
        let Some(me) = node.id().filter(|me| state.supports_protocol(3) && state.has_fence_device(*me))
        else {
            continue;
        };
        let is_current = |own: &FencingRecord| own.boot.as_ref() == Some(&boot) && !awaits_return(own);
        if !state.fencing.get(&me).is_some_and(is_current) && node.quorum().has {
            // A failed write is repeated at the next poll.
            let _ = record_change(&fences, me, FencingChange::Running { boot: boot.clone() }).await;
        }
    }
}

/// Below protocol 3, verifies fences by the incarnation alone. After the upgrade, moves distrust into the database.
async fn maintain_local_records(fences: &Arc<FenceDevices>, state: &ClusterState) {
    if state.supports_protocol(3) {
        let records = std::mem::take(&mut fences.lock().records);
        for (id, local) in records {
            for (device, _) in local.devices.into_iter().filter(|(_, device)| device.distrusted.is_some()) {
                record_eventually(fences, id, FencingChange::StillRunning { device });
            }
        }
        return;
    }
    let records = fences.lock().records.clone();
    for (id, _) in records.into_iter().filter(|(_, local)| awaits_return(local)) {
        if let Some(incarnation) = live_incarnation(&fences.node, id) {
            let _ = record_change(
                fences,
                id,
                FencingChange::Running { boot: BootRecord { incarnation, boot_id: None } },
            )
            .await;
        }
    }
}

fn awaits_return(record: &FencingRecord) -> bool {
    record.devices.values().any(|device| device.unverified.is_some() || device.power_on_problem.is_some())
}

/// The alarms about fence devices, except for the failed checks of this node.
pub(crate) fn fence_device_alarms(fences: &FenceDevices, state: &ClusterState) -> Vec<Alarm> {
    let node = &fences.node;
    let (mut alarms, endangered) = (Vec::new(), fences.endangered(state));
    for (id, member) in &state.nodes {
        let name = &member.name;
        let mut alarm = |entry: &events::Entry, text| {
            alarms.push(Alarm { event: entry.id, node: name.to_string(), text });
        };
        if endangered.contains(id) && node.is_up(*id) {
            let text = "a fence device may still execute an `off` for this node, which is therefore paused until the \
                        agent's timeout has passed";
            alarm(events::FenceCancelled::ENTRY, text.to_owned());
        }
        for path in state.spec.fence_devices(name) {
            let device = fences.device_record(state, *id, path);
            if let Some(reason) = &device.distrusted {
                let next =
                    format!("correct the file, then run `steadfast node fence {name} --device {path}`");
                alarm(
                    events::FenceDeviceDistrusted::ENTRY,
                    format!("fence device {path} is not used because {reason}; {next}"),
                );
            }
            if let Some(problem) = &device.power_on_problem {
                let text = format!(
                    "the node was fenced, but {path} could not power it on again ({problem}); power it on manually"
                );
                alarm(events::PowerOnFailed::ENTRY, text);
            }
            let remote = device.checks.iter().filter(|(by, _)| Some(**by) != node.id() && node.is_up(**by));
            let failed = remote.filter_map(|(by, check)| Some((by, check.problem.as_ref()?))).next();
            if let Some((by, problem)) = failed.filter(|_| !fences.has_failed_check(*id, path)) {
                let text = format!("the fence device check failed on {}: {problem}", node.members.name(*by));
                alarm(events::FenceDeviceUnusable::ENTRY, text);
            }
        }
    }
    alarms
}

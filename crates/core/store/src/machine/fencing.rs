//! The state of fence devices: their checks, and whether a node really rebooted after a fence.

use super::{Accepted, CommandResult};
use events::{Draft, FenceDeviceDistrusted, FenceVerified, PowerOnFailed};
use model::stored::{BootRecord, ClusterState, FenceDeviceRecord, FencingChange, FencingRecord, Rejection};
use model::{AbsolutePath, NodeId, NodeName};

pub(super) fn update(state: &mut ClusterState, node: NodeId, change: &FencingChange) -> CommandResult {
    let ClusterState { nodes, fencing, spec, .. } = state;
    let member = nodes.get(&node).ok_or_else(|| Rejection::UnknownNode { name: format!("number {node}") })?;
    let before = fencing.clone();
    let record = fencing.entry(node).or_default();
    let notices = apply_fencing_change(record, &member.name, change);
    // Distrust outlasts the removal of a device from the configuration, in case it is added again.
    record.devices.retain(|path, device| {
        spec.fence_devices(&member.name).contains(path) || device.distrusted.is_some()
    });
    for device in record.devices.values_mut() {
        device.checks.retain(|by, _| nodes.contains_key(by));
    }
    fencing.retain(|id, _| nodes.contains_key(id));
    Ok(if *fencing == before {
        Accepted::unchanged()
    } else {
        Accepted { notices, ..Accepted::without_event() }
    })
}

/// Applies a change to the record of `node`, and returns the events to log. Below protocol 3 each daemon keeps such
/// records in memory.
pub fn apply_fencing_change(
    record: &mut FencingRecord,
    node: &NodeName,
    change: &FencingChange,
) -> Vec<Draft> {
    let mut notices = Vec::new();
    match change {
        FencingChange::Running { boot } => {
            record.boot = Some(boot.clone());
            notices.extend(
                record
                    .devices
                    .iter_mut()
                    .filter_map(|(path, device)| verify_reboot(device, node, path, boot)),
            );
        }
        FencingChange::Unfencing { in_progress } => record.unfencing = *in_progress,
        FencingChange::PendingOff { by, is_pending: true } => drop(record.pending_offs.insert(*by)),
        FencingChange::PendingOff { by, is_pending: false } => drop(record.pending_offs.remove(by)),
        FencingChange::Checked { device, by, check } => {
            record.devices.entry(device.clone()).or_default().checks.insert(*by, check.clone());
        }
        FencingChange::PoweredOff { device, boot, duration_ms } => {
            let device = record.devices.entry(device.clone()).or_default();
            (device.unverified, device.last_duration_ms) = (Some(boot.clone()), Some(*duration_ms));
        }
        FencingChange::PowerOnFailed { device, problem } => {
            record.devices.entry(device.clone()).or_default().power_on_problem = Some(problem.clone());
            let (node, device, problem) = (node.clone(), device.to_string(), problem.clone());
            notices.push(PowerOnFailed { node, device, problem }.into());
        }
        FencingChange::StillRunning { device: path } => {
            let device = record.devices.entry(path.clone()).or_default();
            notices.push(distrust(
                device,
                node,
                path,
                "it reported the node as off, but the node kept running",
            ));
        }
    }
    notices
}

/// Verifies a reported power-off by comparing the boot that the device claims to have ended with the current one.
fn verify_reboot(
    device: &mut FenceDeviceRecord,
    node: &NodeName,
    path: &AbsolutePath,
    now: &BootRecord,
) -> Option<Draft> {
    device.power_on_problem = None;
    let fenced = device.unverified.take()?;
    let boot_ids = fenced.boot_id.as_ref().zip(now.boot_id.as_ref());
    if fenced.incarnation == now.incarnation || boot_ids.is_some_and(|(before, after)| before == after) {
        return Some(distrust(
            device,
            node,
            path,
            "it reported the node as off, but the node did not reboot",
        ));
    }
    // Without both boot ids, a new incarnation may be a mere restart of the daemon.
    boot_ids?;
    device.distrusted = None;
    Some(FenceVerified { node: node.clone(), device: path.to_string() }.into())
}

/// Marks a device as distrusted. `reason` is stored, and `update` compares it to decide whether the revision advances,
/// so its text must be identical in all software versions.
fn distrust(device: &mut FenceDeviceRecord, node: &NodeName, path: &AbsolutePath, reason: &str) -> Draft {
    (device.distrusted, device.unverified, device.last_duration_ms) = (Some(reason.to_owned()), None, None);
    FenceDeviceDistrusted { node: node.clone(), device: path.to_string(), reason: reason.to_owned() }.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Incarnation;

    fn boot(incarnation: u8, boot_id: Option<&str>) -> BootRecord {
        BootRecord { incarnation: Incarnation([incarnation; 8]), boot_id: boot_id.map(str::to_owned) }
    }

    fn path() -> AbsolutePath {
        "/fence".parse().unwrap()
    }

    fn apply(record: &mut FencingRecord, change: &FencingChange) -> FenceDeviceRecord {
        apply_fencing_change(record, &"n1".parse().unwrap(), change);
        record.devices[&path()].clone()
    }

    /// Fences incarnation 1 in boot `a`, lets the node return as `back`, and returns whether the device is distrusted.
    fn is_distrusted_after(record: &mut FencingRecord, back: BootRecord) -> bool {
        apply(
            record,
            &FencingChange::PoweredOff { device: path(), boot: boot(1, Some("a")), duration_ms: 1 },
        );
        let device = apply(record, &FencingChange::Running { boot: back });
        assert_eq!(device.unverified, None);
        device.distrusted.is_some()
    }

    #[test]
    fn device_is_distrusted_unless_node_returns_in_another_boot() {
        let check = |back| is_distrusted_after(&mut FencingRecord::default(), back);
        assert!(check(boot(1, None)), "the same daemon");
        assert!(check(boot(2, Some("a"))), "only the daemon was restarted");
        assert!(!check(boot(2, Some("b"))) && !check(boot(2, None)));
    }

    #[test]
    fn only_verified_fence_restores_trust() {
        let mut record = FencingRecord::default();
        apply(&mut record, &FencingChange::StillRunning { device: path() });
        let rebooted = apply(&mut record, &FencingChange::Running { boot: boot(1, Some("a")) });
        assert!(rebooted.distrusted.is_some(), "a reboot without a fence proves nothing");
        assert!(is_distrusted_after(&mut record, boot(2, None)));
        assert!(!is_distrusted_after(&mut record, boot(2, Some("b"))));
    }

    #[test]
    fn failed_power_on_is_recorded_until_node_returns() {
        let mut record = FencingRecord::default();
        let failed = FencingChange::PowerOnFailed { device: path(), problem: "no route".to_owned() };
        assert!(apply(&mut record, &failed).power_on_problem.is_some());
        assert_eq!(
            apply(&mut record, &FencingChange::Running { boot: boot(2, None) }).power_on_problem,
            None
        );
    }
}

//! Fencing by a device that only cuts a node off from its disks (`fence_scsi`, `fence_mpath`, a fabric switch).
//!
//! The node keeps running, so the order of the steps matters:
//!
//! 1. Its ownerships are revoked, its lease has expired, and its gates have closed.
//! 2. The node has no announced `on` action in progress, and the device reports "on" (a wrong key reports "off"). An
//!    `on` that the node announces later follows the revocation in the log, and waits until the revoked groups have
//!    stopped (`unfencing`). Below protocol 3 there are no announcements, and a node whose device reports "on" runs `on`
//!    only while it is idle.
//! 3. The device cuts the node off, and confirms it.
//! 4. Exactly the ownerships of step 1 are released, because the node may have returned and received new ones.

use super::NodeFencing;
use crate::fence_devices::error::StorageFenceError;
use crate::fence_devices::pending::SentOff;
use crate::planning::view;
use execution::fencing::{POLL_INTERVAL, POWER_OFF_CONFIRM_TIMEOUT};
use execution::takeover_wait::bound_for_profile;
use fencing::{Device, Power};
use lease::Wait;
use lease::bound::Protection;
use membership::timers::Timers;
use model::desired::Exclusive;
use model::stored::{Actor, ClusterState, Command, OwnershipRecord};
use model::{AbsolutePath, Generation, GroupName, NodeId, NodeName};
use planner::Takeover;
use tokio::time::Instant;

/// Ownerships of one node.
pub(super) type Ownerships = Vec<(GroupName, Generation)>;

/// Releases the ownerships that [`fence_storage`] has returned.
pub(super) async fn release(
    node_fencing: &NodeFencing,
    id: NodeId,
    ownerships: Ownerships,
) -> Result<(), StorageFenceError> {
    let node = &node_fencing.node;
    node.write(Actor::Node(node.name().clone()), Command::Release { node: id, ownerships }).await?;
    Ok(())
}

/// Cuts a lost node off from its storage. Returns the ownerships that may then be released.
pub(super) async fn fence_storage(
    node_fencing: &NodeFencing,
    id: NodeId,
    name: &NodeName,
    path: &AbsolutePath,
    device: Device,
) -> Result<Ownerships, StorageFenceError> {
    let node = &node_fencing.node;
    let ownerships = wait_for_expired_ownerships(node_fencing, id).await?;
    let state = node.state()?;

    if state.fencing.get(&id).is_some_and(|record| record.unfencing) {
        return Err(StorageFenceError::Registering);
    }
    if device.query_power().await? == Power::Off {
        return Err(StorageFenceError::NotRegistered);
    }
    let (sent, device) = SentOff::begin(&node_fencing.fences, id, path, device).await;
    device.switch_off().await?;
    sent.settle();
    node.log.raise(events::StorageFenced { node: name.clone(), agent: device.agent().to_owned() });
    Ok(ownerships)
}

/// Waits until the gates of all ownerships of a lost node have closed. Returns these ownerships.
async fn wait_for_expired_ownerships(
    node_fencing: &NodeFencing,
    id: NodeId,
) -> Result<Ownerships, StorageFenceError> {
    let node = &node_fencing.node;
    let deadline = Instant::now() + POWER_OFF_CONFIRM_TIMEOUT + node.timers().lease * 3;
    while !view::current_observations(&node_fencing.planning, &*node.state()?).is_available(id)
        && Instant::now() < deadline
    {
        let state = node.state()?;
        let (mut ownerships, mut have_expired) = (Vec::new(), true);
        for (group, record) in &state.groups {
            let Some(copy) = record.ownerships.get(&id) else { continue };
            let wait = gate_wait(&state, group, id, copy)?;
            have_expired &=
                node_fencing.leases.takeover_after(state.runtime_names.runtime_group(group), id, wait)
                    == Takeover::Now;
            ownerships.push((group.clone(), copy.generation));
        }
        if have_expired {
            return Ok(ownerships);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(StorageFenceError::StillOwner)
}

/// The time until the lease of an ownership has expired and its gates have closed.
fn gate_wait(
    state: &ClusterState,
    group: &GroupName,
    id: NodeId,
    copy: &OwnershipRecord,
) -> Result<Wait, StorageFenceError> {
    let profile = state.longest_profile.unwrap_or(state.spec.profile);
    let grace = state.groups.get(group).and_then(|record| record.restart_grace_of(id, copy.generation));
    let grace = grace.map_or(std::time::Duration::ZERO, |_| model::stored::RestartGrace::PERIOD);
    let mut wait = Wait::For((Timers::for_profile(profile).lease + grace) * 2);
    for (need, resource) in
        copy.needs.iter().zip(bound_for_profile(state, profile, group, id, copy).resources)
    {
        match resource.protection {
            Protection::Gate | Protection::NftablesGate => wait = wait.max(resource.wait),
            _ if need.exclusive == Exclusive::Gate => {
                return Err(StorageFenceError::NoGate {
                    group: group.clone(),
                    resource: need.resource.clone(),
                });
            }
            _ => {}
        }
    }
    Ok(wait)
}

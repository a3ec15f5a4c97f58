//! Fence devices as the tiebreaker of two nodes: a node that needs the vote powers the other node off, and later on.
//!
//! `membership::fence_vote` makes the decisions, and documents why they are safe.

use super::Tiebreaker;
use crate::fence_devices::error::FencingError;
use crate::fence_devices::power::{self, AfterFence, PoweredOff};
use crate::fence_devices::{self, FenceDevices, confirm_down, records};
use crate::member::LocalMember;
use crate::vote_state::is_fence;
use api::{Problem, ProblemKind};
use fencing::Device;
use membership::fence_vote::{Attempt, FenceDelays, FenceVoteAction, FenceVoteView};
use model::stored::{ClusterState, NodeRecord};
use model::{AbsolutePath, NodeId, NodeName};
use node_data::clock;
use std::sync::Arc;
use std::time::Duration;
use store::engine::{RaftStatus, Role, first_vote_record};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long this node may take to have a majority once it has the vote.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(15);

/// The other node of a two-node cluster.
fn other_node<'s>(node: &LocalMember, state: &'s ClusterState) -> Option<(NodeId, &'s NodeRecord)> {
    let mut others = state.nodes.iter().filter(|(id, _)| Some(**id) != node.id());
    let (id, record) = others.next()?;
    others.next().is_none().then_some((*id, record))
}

fn gather_observations(
    node: &LocalMember,
    state: &ClusterState,
    raft_status: &RaftStatus,
    voter: NodeId,
    other: NodeId,
) -> FenceVoteView {
    let own = state.nodes.get(&raft_status.node);
    let is_first = raft_status.leader == Some(other) || raft_status.node < other;
    FenceVoteView {
        now: clock::moment(),
        peer_is_up: node.is_up(other),
        votes_alone: raft_status.voters.len() == 1 && !raft_status.changing,
        is_voter: raft_status.voters.contains(&voter),
        turn: if raft_status.role == Role::Leader { 0 } else { 2 - u32::from(is_first) },
        is_incarnation_known: own.is_some_and(|own| own.incarnation == Some(node.incarnation())),
    }
}

/// The delays of node `id`, which depend on the devices with which the other node would fence it.
fn fence_delays(fences: &FenceDevices, state: &ClusterState, id: NodeId) -> FenceDelays {
    FenceDelays::for_devices(fences.total_timeout(state, id))
}

/// The reason why the fence devices could not act as the tiebreaker if a node were lost.
pub(super) fn problem(fences: &FenceDevices, state: &ClusterState) -> Option<String> {
    let (id, record) = state.nodes.iter().find(|(id, _)| fences.first_usable(state, **id).is_none())?;
    Some(format!(
        "{} has no {}fence device",
        record.name,
        if state.has_fence_device(*id) { "usable " } else { "" }
    ))
}

/// A clause that warns of the nodes whose devices are known to lose power with them.
pub(super) fn power_cut_warning(fences: &FenceDevices, state: &ClusterState) -> Option<String> {
    let shares_power = |id: NodeId| {
        fence_devices::device_paths(state, id)
            .iter()
            .all(|path| fences.shares_power(state, id, path) == Some(true))
    };
    let nodes = state.nodes.iter().filter(|(id, _)| shares_power(**id));
    let names: Vec<&str> = nodes.map(|(_, record)| record.name.as_str()).collect();
    (!names.is_empty()).then(|| {
        format!(
            ", but a power cut of {} would also disable its fence device, and stop all groups until `steadfast node \
             confirm-down`; `steadfast status` shows the remedy",
            names.join(" or ")
        )
    })
}

/// The effect of losing one of two nodes on the groups of the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interruption {
    /// The groups stop until the lost node is fenced. The durations exclude the time to restart the groups.
    UntilFenced {
        /// The estimate from the duration of the device's last fence, if it was ever used.
        expected: Option<Duration>,
        /// The upper bound from the timeouts of the devices.
        at_most: Duration,
    },
    /// The groups stop until `steadfast node confirm-down`, because the lost node has no usable device.
    UntilConfirmed,
}

/// The interruption of the survivor's groups if `lost` were lost now. `None` unless the survivor would need the vote of
/// the fence devices. The groups of the lost node start at the end of the same interruption.
pub fn predict_interruption(
    tiebreaker: &Tiebreaker,
    state: &ClusterState,
    lost: NodeId,
) -> Option<Interruption> {
    let (voter, _) = state.vote_place().filter(|(_, place)| is_fence(place) && state.nodes.len() == 2)?;
    let survivor_availability = tiebreaker
        .node
        .raft_status()
        .filter(|raft| raft.voters.contains(&voter) && raft.voters.contains(&lost))?;
    let survivor = *state.nodes.keys().find(|id| **id != lost)?;
    let Some(path) = tiebreaker.fences.first_usable(state, lost) else {
        return Some(Interruption::UntilConfirmed);
    };
    let (delays, survivor_leads) =
        (fence_delays(&tiebreaker.fences, state, survivor), survivor_availability.leader == Some(survivor));
    let with = |device_time| delays.interruption(&tiebreaker.node.timers(), survivor_leads, device_time);
    // After a power cut, a device that has lost power too must time out before the next one is used.
    let last_duration_ms = tiebreaker.fences.device_record(state, lost, path).last_duration_ms;
    let survives = tiebreaker.fences.shares_power(state, lost, path) != Some(true);
    Some(Interruption::UntilFenced {
        expected: last_duration_ms.filter(|_| survives).map(Duration::from_millis).map(with),
        at_most: with(tiebreaker.fences.total_timeout(state, lost)),
    })
}

/// Powers the other node off when the vote is needed, and on again once this node is the only voter. Never returns.
pub async fn run(tiebreaker: Arc<Tiebreaker>) {
    let node = &tiebreaker.node;
    let vote = &node.vote.locations.fence;
    let mut powered_off: Option<(NodeId, PoweredOff)> = None;
    // The first device that has responded to the latest probe.
    let mut first_device = 0;
    loop {
        node.idle.next_poll(POLL_INTERVAL).await;
        // The vote is no longer held: this node is the only voter, or contact with the other node voided the fence.
        if let Some((id, powered_off)) = powered_off.take_if(|_| !vote.is_held()) {
            scheduling::spawn(restore_power(tiebreaker.clone(), id, powered_off));
        }
        let Some(engine) = node.engine() else { continue };
        let state = engine.state();
        let place = state.vote_place().filter(|(_, place)| is_fence(place));
        let Some(((voter, place), (other, record))) = place.zip(other_node(node, &state)) else {
            vote.lock().end();
            continue;
        };
        // `is_up` locks the vote, so it must be called before the vote is locked here.
        let raft_status = engine.raft_status();
        let observations = gather_observations(node, &state, &raft_status, voter, other);
        let delays = fence_delays(&tiebreaker.fences, &state, raft_status.node);
        vote.lock().set_delays(delays);
        let (step, paths) = (vote.lock().step(&observations), state.spec.fence_devices(&record.name));
        match step {
            FenceVoteAction::Wait => {}
            FenceVoteAction::Probe(attempt) => {
                let probe = find_responsive_device(&tiebreaker, other, &record.name, paths);
                let found = power::run_while(|| is_still_needed(node, attempt), probe).await.flatten();
                first_device = found.unwrap_or(0);
                vote.lock().finish_probe(clock::moment(), attempt, found.is_some());
            }
            FenceVoteAction::PowerOff(attempt) => {
                let paths = paths.get(first_device..).unwrap_or(paths);
                let fenced = fence_while_needed(&tiebreaker, attempt, other, &record.name, paths).await;
                powered_off = fenced.map(|powered_off| (other, powered_off));
                let first = powered_off.as_ref().map(|_| first_vote_record(place));
                vote.lock().finish_attempt(clock::moment(), attempt, first);
            }
            FenceVoteAction::PowerOn => {
                if confirm_down(node, record.name.clone(), record.incarnation).await {
                    vote.lock().end();
                }
            }
        }
    }
}

/// Whether the reason for a running probe or power-off still holds.
fn is_still_needed(node: &LocalMember, attempt: Attempt) -> bool {
    let observations = node.engine().and_then(|engine| {
        let state = engine.state();
        let (voter, _) = state.vote_place().filter(|(_, place)| is_fence(place))?;
        Some(gather_observations(node, &state, &engine.raft_status(), voter, other_node(node, &state)?.0))
    });
    observations.is_some_and(|observations| node.vote.locations.fence.lock().recheck(attempt, &observations))
}

/// Powers the other node off. Returns `None` if every device has failed, or if the attempt was cancelled.
async fn fence_while_needed(
    tiebreaker: &Tiebreaker,
    attempt: Attempt,
    id: NodeId,
    name: &NodeName,
    paths: &[AbsolutePath],
) -> Option<PoweredOff> {
    let node = &tiebreaker.node;
    let fence = fence_with_any_device(tiebreaker, id, name, paths, AfterFence::Boot);
    power::run_while(|| is_still_needed(node, attempt), fence).await.unwrap_or_else(|| {
        log_cancellation(node, name);
        None
    })
}

fn log_cancellation(node: &LocalMember, name: &NodeName) {
    let reason = match node.vote.locations.fence.is_held() {
        true => "an administrator has confirmed that it is down",
        false => "the node has made contact, or the vote of the fence devices is no longer needed",
    };
    node.log.raise(events::FenceCancelled { node: name.clone(), reason: reason.to_owned() });
}

/// The index of the first trusted device that responds to a status query.
async fn find_responsive_device(
    tiebreaker: &Tiebreaker,
    id: NodeId,
    name: &NodeName,
    paths: &[AbsolutePath],
) -> Option<usize> {
    for (index, path) in paths.iter().enumerate() {
        let query = async {
            power::require_trust(&tiebreaker.fences, id, path)?;
            let power = Device::read(path.as_path()).await?.query_power().await;
            power.map_err(|source| FencingError::Agent { path: path.clone(), source })
        };
        match query.await {
            Ok(_) => return Some(index),
            Err(error) => {
                tiebreaker
                    .node
                    .log
                    .raise(events::FenceFailed { node: name.clone(), problem: error.to_string() });
            }
        }
    }
    None
}

async fn restore_power(tiebreaker: Arc<Tiebreaker>, id: NodeId, powered_off: PoweredOff) {
    // A heartbeat sent just before the power-off must not be taken as evidence that the node survived the fence.
    fence_devices::confirm_still_up(&tiebreaker.node, id).await;
    if let Some(change) = powered_off.to_change() {
        records::record_eventually(&tiebreaker.fences, id, change);
    }
    // A failure has raised an alarm.
    let _ = powered_off.restore_power(&tiebreaker.fences).await;
}

/// Powers a node off with the first of its devices that succeeds, and leaves it off. Returns whether a device has
/// confirmed that, or `None` if the fence was cancelled because the node or the quorum has returned.
pub(crate) async fn power_off_permanently(
    tiebreaker: &Tiebreaker,
    state: &ClusterState,
    id: NodeId,
    name: &NodeName,
) -> Option<bool> {
    let node = &tiebreaker.node;
    let fence = fence_with_any_device(tiebreaker, id, name, state.spec.fence_devices(name), AfterFence::Off);
    let Some(fenced) = power::run_while(|| !node.is_up(id) && !node.quorum().has, fence).await else {
        let reason = "the node is up again, or the cluster has regained quorum".to_owned();
        node.log.raise(events::FenceCancelled { node: name.clone(), reason });
        return None;
    };
    // Also after a failure, because the administrator then powers the node off manually.
    tiebreaker.fences.with_watch(|watch| watch.forget(id));
    Some(fenced.is_some())
}

async fn fence_with_any_device(
    tiebreaker: &Tiebreaker,
    id: NodeId,
    name: &NodeName,
    paths: &[AbsolutePath],
    after: AfterFence,
) -> Option<PoweredOff> {
    let node = &tiebreaker.node;
    for path in paths {
        let attempt = async {
            power::require_trust(&tiebreaker.fences, id, path)?;
            let device = Device::read(path.as_path()).await?;
            power::power_off(&tiebreaker.fences, id, path, device, after).await
        };
        match attempt.await {
            Ok(powered_off) => {
                powered_off.log_fenced(node, "the node was lost");
                return Some(powered_off);
            }
            Err(error) => {
                node.log.raise(events::FenceFailed { node: name.clone(), problem: error.to_string() });
            }
        }
    }
    None
}

/// Gives this node the vote of the fence devices if it needs it, because an administrator confirms that `name` is off.
///
/// # Errors
/// [`Problem`]: this node may lack changes that the other one has made alone.
pub async fn confirm_off(node: &LocalMember, name: &NodeName) -> Result<(), Problem> {
    let state = node.state()?;
    let place = state.vote_place().filter(|(_, place)| is_fence(place) && !node.quorum().has);
    let other = other_node(node, &state).filter(|(_, record)| record.name == *name);
    let (Some((voter, place)), Some((other, _)), Some(raft_status)) = (place, other, node.raft_status())
    else {
        return Ok(());
    };
    let observations = gather_observations(node, &state, &raft_status, voter, other);
    if !node.vote.locations.fence.lock().confirm_off(&observations, first_vote_record(place)) {
        let text = format!("{} cannot continue alone: it may lack changes that only {name} has", node.name());
        let next = format!("start {name}; if it is permanently lost: steadfast quorum force --lost {name}");
        return Err(Problem::new(ProblemKind::NoQuorum, text).next(next));
    }
    // The caller's write reports a majority that is still missing.
    let deadline = tokio::time::Instant::now() + QUORUM_TIMEOUT;
    while !node.quorum().has && tokio::time::Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

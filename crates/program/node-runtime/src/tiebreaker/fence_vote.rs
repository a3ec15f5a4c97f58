//! Fence devices as the tiebreaker of two nodes: a node that needs the vote powers the other node off, and later on.
//!
//! `membership::fence_vote` makes the decisions, and documents why they are safe.

use super::Tiebreaker;
use crate::fence_devices::power::{self, AfterFence, PoweredOff};
use crate::fence_devices::{self, FenceDevices, confirm_down, records};
use crate::member::LocalMember;
use crate::vote_state::is_fence;
use api::{Problem, ProblemKind};
use fencing::Device;
use membership::fence_vote::{FenceDelays, FenceVoteAction, FenceVoteView};
use model::stored::{ClusterState, NodeRecord};
use model::{NodeId, NodeName};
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
    let Some(device) = tiebreaker.fences.first_usable(state, lost) else {
        return Some(Interruption::UntilConfirmed);
    };
    let (delays, survivor_leads) =
        (fence_delays(&tiebreaker.fences, state, survivor), survivor_availability.leader == Some(survivor));
    let with = |device_time| delays.interruption(&tiebreaker.node.timers(), survivor_leads, device_time);
    Some(Interruption::UntilFenced {
        expected: device.last_duration_ms.map(Duration::from_millis).map(with),
        at_most: with(tiebreaker.fences.total_timeout(state, lost)),
    })
}

/// Powers the other node off when the vote is needed, and on again once this node is the only voter. Never returns.
pub async fn run(tiebreaker: Arc<Tiebreaker>) {
    let node = &tiebreaker.node;
    let vote = &node.vote.locations.fence;
    let mut powered_off: Option<PoweredOff> = None;
    loop {
        node.idle.next_poll(POLL_INTERVAL).await;
        let Some(engine) = node.engine() else { continue };
        let state = engine.state();
        let place = state.vote_place().filter(|(_, place)| is_fence(place));
        let Some(((voter, place), (other, record))) = place.zip(other_node(node, &state)) else {
            vote.lock().end();
            continue;
        };
        // `is_up` locks the vote, so it must be called before the vote is locked here.
        let raft_status = engine.raft_status();
        let (observations, delays) = (
            gather_observations(node, &state, &raft_status, voter, other),
            fence_delays(&tiebreaker.fences, &state, raft_status.node),
        );
        vote.lock().set_delays(delays);
        let step = vote.lock().step(&observations);
        match step {
            FenceVoteAction::Wait => {}
            FenceVoteAction::PowerOff(attempt) => {
                powered_off = tokio::select! {
                    powered_off = fence_with_any_device(&tiebreaker, &state, other, AfterFence::Boot) => powered_off,
                    // An administrator has confirmed the node as down. The agent must not fence it after it returns.
                    () = wait_until_held(vote) => None,
                };
                let first = powered_off.as_ref().map(|_| first_vote_record(place));
                vote.lock().finish_attempt(clock::moment(), attempt, first);
            }
            FenceVoteAction::PowerOn => {
                if confirm_down(node, record.name.clone(), record.incarnation).await {
                    vote.lock().end();
                }
            }
        }
        // The vote is no longer held: this node is the only voter, or contact with the other node voided the fence.
        if let Some(powered_off) = powered_off.take_if(|_| !vote.is_held()) {
            scheduling::spawn(restore_power(tiebreaker.clone(), other, powered_off));
        }
    }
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

/// Powers a node off with the first of its devices that succeeds, and leaves it off.
pub(crate) async fn power_off_permanently(
    tiebreaker: &Tiebreaker,
    state: &ClusterState,
    name: &NodeName,
) -> Option<PoweredOff> {
    fence_with_any_device(tiebreaker, state, state.node_named(name)?.0, AfterFence::Off).await
}

async fn fence_with_any_device(
    tiebreaker: &Tiebreaker,
    state: &ClusterState,
    id: NodeId,
    after: AfterFence,
) -> Option<PoweredOff> {
    let node = &tiebreaker.node;
    let name = &state.nodes.get(&id)?.name;
    for path in state.spec.fence_devices(name) {
        let attempt = async {
            power::require_trust(&tiebreaker.fences, id, path)?;
            let device = Device::read(path.as_path()).await?;
            power::power_off(node, id, path, device, after).await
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
    let state = node.state();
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

async fn wait_until_held(vote: &crate::vote_state::SharedVote) {
    while !vote.is_held() {
        clock::next_tick(POLL_INTERVAL).await;
    }
}

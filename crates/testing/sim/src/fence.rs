//! Two nodes that use their fence devices as the tiebreaker: the devices with their faults, and the daemon's logic.

use crate::client::proposal;
use crate::network::transmit;
use crate::runtime::FaultRuntime;
use crate::scenario::Mutation;
use crate::simulation::{Process, Simulation, now, sleep};
use crate::vote_storage::record_exchange;
use membership::fence_vote::{FenceDelays, FenceVote, FenceVoteAction, FenceVoteView};
use model::stored::{ClusterState, Command, VotePlace};
use model::{Incarnation, Moment, NodeId};
use nonpoison::Mutex;
use openraft::async_runtime::AsyncRuntime;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use store::engine::{BoxFuture, RaftStatus, Role, VotePlaceError, VotePlaces, first_vote_record};

/// A node that has sent nothing for this long is considered down.
const PEER_DOWN_TIMEOUT: Duration = Duration::from_millis(900);

/// The interval between two evaluations of the fence vote.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a node waits for its new incarnation to be committed before it retries.
const INCARNATION_WRITE_TIMEOUT: Duration = Duration::from_millis(400);

/// Shorter than the daemon's delays, because a simulated device responds within 300 ms.
const FENCE_DELAYS: FenceDelays = FenceDelays {
    leader: Duration::from_millis(100),
    follower: Duration::from_millis(1_000),
    retry: Duration::from_millis(300),
    stall: Duration::from_secs(5),
};

/// The fence vote of one incarnation of a node, and its knowledge of the peer.
pub(crate) struct Fence {
    vote: Mutex<FenceVote>,
    /// The time of the last contact with the peer, in nanoseconds of simulated time.
    last_contact_ns: AtomicU64,
    node: NodeId,
    simulation: Simulation,
    outlasts_contact: bool,
}

impl Fence {
    pub(crate) fn new(simulation: &Simulation, node: NodeId) -> Arc<Self> {
        let vote = Mutex::new(FenceVote::with_delays(FENCE_DELAYS));
        let outlasts_contact = simulation.mutation == Some(Mutation::FenceOutlastsContact);
        let (heard, simulation) = (AtomicU64::new(0), simulation.clone());
        Arc::new(Self { vote, last_contact_ns: heard, node, simulation, outlasts_contact })
    }

    fn vote(&self) -> MutexGuard<'_, FenceVote> {
        self.vote.lock()
    }

    /// Records a response from the peer.
    pub(crate) fn record_response(&self) {
        self.last_contact_ns.store(now(), Ordering::Relaxed);
    }

    /// Records a request from the peer, which ends the fence vote.
    pub(crate) fn record_request(&self) {
        self.record_response();
        if !self.outlasts_contact {
            self.vote().end();
        }
    }
}

impl VotePlaces for Fence {
    fn read(&self, _: &VotePlace, _: Duration) -> BoxFuture<Result<Option<Vec<u8>>, VotePlaceError>> {
        let record = self.vote().record().map(|record| Some(record.to_vec()));
        Box::pin(std::future::ready(record.ok_or(VotePlaceError::NotPoweredOff)))
    }

    fn replace(
        &self,
        place: &VotePlace,
        record: Vec<u8>,
        _: Duration,
    ) -> BoxFuture<Result<bool, VotePlaceError>> {
        let replaced = self.vote().replace_record(record.clone());
        if replaced {
            record_exchange(&self.simulation, self.node, place, (now(), now()), &record);
        }
        let replaced = if replaced { Ok(true) } else { Err(VotePlaceError::NotPoweredOff) };
        Box::pin(std::future::ready(replaced))
    }
}

/// Drives the fence vote as the daemon does, until this incarnation ends.
pub(crate) async fn drive_fence_vote(simulation: Simulation, node: NodeId, process: Process) {
    let other = NodeId(3 - node.0);
    let incarnation = Incarnation(u64::from(process.incarnation).to_be_bytes());
    while process.power.is_on() {
        sleep(POLL_INTERVAL).await;
        let (state, status) = (process.engine.state(), process.engine.raft_status());
        let own = state.nodes.get(&node);
        let is_known = own.is_some_and(|own| own.incarnation == Some(incarnation));
        if own.is_some() && !is_known {
            let _ = FaultRuntime::timeout(
                INCARNATION_WRITE_TIMEOUT,
                record_incarnation(&simulation, &process, (node, incarnation), &state),
            )
            .await;
        }
        let Some((voter, place)) = state.vote_place() else { continue };
        let view = FenceVoteView {
            is_incarnation_known: is_known
                || simulation.mutation == Some(Mutation::FenceByUnknownIncarnation),
            ..fence_vote_view(&process, &status, voter, other)
        };
        let mut step = process.fence.vote().step(&view);
        // These devices respond to every status query at once. `tests::fence_agents` has slow and unreachable ones.
        if let FenceVoteAction::Probe(attempt) = step {
            process.fence.vote().finish_probe(view.now, attempt, true);
            step = process.fence.vote().step(&view);
        }
        match step {
            FenceVoteAction::Wait | FenceVoteAction::Probe(_) => {}
            FenceVoteAction::PowerOff(attempt) => {
                let is_off = power_off(&simulation, other).await;
                let record = is_off.then(|| first_vote_record(place));
                process.fence.vote().finish_attempt(Moment(Duration::from_nanos(now())), attempt, record);
            }
            // The nemesis restarts nodes that are down, at a random time.
            FenceVoteAction::PowerOn => process.fence.vote().end(),
        }
    }
}

fn fence_vote_view(process: &Process, status: &RaftStatus, voter: NodeId, other: NodeId) -> FenceVoteView {
    let silence = now().saturating_sub(process.fence.last_contact_ns.load(Ordering::Relaxed));
    let is_first = status.leader == Some(other) || status.node < other;
    FenceVoteView {
        now: Moment(Duration::from_nanos(now())),
        peer_is_up: Duration::from_nanos(silence) < PEER_DOWN_TIMEOUT && !process.fence.outlasts_contact,
        votes_alone: status.voters.len() == 1 && !status.changing,
        is_voter: status.voters.contains(&voter),
        turn: if status.role == Role::Leader { 0 } else { 2 - u32::from(is_first) },
        is_incarnation_known: false,
    }
}

/// Asks the leader to record a node's incarnation in the database.
async fn record_incarnation(
    simulation: &Simulation,
    process: &Process,
    (node, incarnation): (NodeId, Incarnation),
    state: &ClusterState,
) {
    /// The start of a range of operation numbers that clients never use.
    const NUMBERS: u64 = u64::MAX / 4;
    let (Some(leader), Some(own)) = (process.engine.raft_status().leader, state.nodes.get(&node)) else {
        return;
    };
    let command = Command::UpdateNode {
        node,
        endpoints: own.endpoints.clone(),
        protocol: own.protocol,
        software: own.software.clone(),
        incarnation,
    };
    if leader != node {
        transmit(simulation, node, leader).await;
    }
    let Some(leader_process) = simulation.process(leader) else { return };
    if leader != node {
        leader_process.fence.record_request();
    }
    let number = NUMBERS + node.0 * 1_000 + u64::from(process.incarnation);
    // The caller retries until the state contains the incarnation.
    let _ = leader_process.engine.propose(proposal(number, command), INCARNATION_WRITE_TIMEOUT).await;
}

/// Powers a node off, and returns whether the device confirmed it. The command or the response may be lost.
async fn power_off(simulation: &Simulation, node: NodeId) -> bool {
    sleep(simulation.rng.millis(5, 250)).await;
    let is_answer_lost = simulation.rng.percent(25);
    if !is_answer_lost || simulation.rng.percent(50) {
        simulation.log_event(format_args!("{node} is powered off"));
        simulation.count_event("nodes fenced");
        simulation.remove_process(node);
    }
    sleep(simulation.rng.millis(1, 50)).await;
    match is_answer_lost {
        true => simulation.mutation == Some(Mutation::UnconfirmedFenceCounts),
        false => simulation.process(node).is_none(),
    }
}

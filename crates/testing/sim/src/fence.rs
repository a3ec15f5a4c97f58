//! Two nodes whose fence devices have the third vote: the devices with their faults, and what each life of a node does.

use crate::client::proposal;
use crate::network::pass;
use crate::place::note_exchange;
use crate::runtime::Machines;
use crate::scenario::Mutation;
use crate::simulation::{Process, Simulation, now, sleep};
use membership::fence_vote::{FenceDelays, FenceVote, FenceVoteAction, FenceVoteView};
use model::stored::{ClusterState, Command, VotePlace};
use model::{Incarnation, Moment, NodeId};
use openraft::async_runtime::AsyncRuntime;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use store::engine::{BoxFuture, RaftStatus, Role, VotePlaces, first_vote_record};

/// A node that was not heard of for so long counts as down.
const SILENCE: Duration = Duration::from_millis(900);

/// Between two looks.
const LOOK: Duration = Duration::from_millis(50);

/// How long a node waits for its new life to be written, before it asks again.
const LIFE: Duration = Duration::from_millis(400);

/// As in the daemon, but shorter: a device takes 300 ms at most.
const PATIENCE: FenceDelays = FenceDelays {
    leader: Duration::from_millis(100),
    follower: Duration::from_millis(1_000),
    retry: Duration::from_millis(300),
    stall: Duration::from_secs(5),
};

/// What one life of a node knows of the other node.
pub(crate) struct Fence {
    vote: Mutex<FenceVote>,
    /// When the other node was heard of last, in nanoseconds of the simulation.
    heard: AtomicU64,
    node: NodeId,
    simulation: Simulation,
    outlasts_contact: bool,
}

impl Fence {
    pub(crate) fn new(simulation: &Simulation, node: NodeId) -> Arc<Self> {
        let vote = Mutex::new(FenceVote::with_delays(PATIENCE));
        let outlasts_contact = simulation.mutation == Some(Mutation::FenceOutlastsContact);
        let (heard, simulation) = (AtomicU64::new(0), simulation.clone());
        Arc::new(Self { vote, heard, node, simulation, outlasts_contact })
    }

    fn vote(&self) -> MutexGuard<'_, FenceVote> {
        self.vote.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The other node has answered.
    pub(crate) fn note_answer(&self) {
        self.heard.store(now(), Ordering::Relaxed);
    }

    /// The other node asks for something.
    pub(crate) fn note_contact(&self) {
        self.note_answer();
        if !self.outlasts_contact {
            self.vote().end();
        }
    }
}

impl VotePlaces for Fence {
    fn read(&self, _: &VotePlace, _: Duration) -> BoxFuture<Result<Option<Vec<u8>>, String>> {
        let record = self.vote().record().map(|record| Some(record.to_vec()));
        Box::pin(std::future::ready(record.ok_or_else(|| "the other node is not off".to_owned())))
    }

    fn replace(&self, place: &VotePlace, record: Vec<u8>, _: Duration) -> BoxFuture<Result<bool, String>> {
        let replaced = self.vote().replace_record(record.clone());
        if replaced {
            note_exchange(&self.simulation, self.node, place, (now(), now()), &record);
        }
        let replaced = if replaced { Ok(true) } else { Err("the other node is not off".to_owned()) };
        Box::pin(std::future::ready(replaced))
    }
}

/// Does what the daemon does about the other node, as long as this life goes on.
pub(crate) async fn keep(simulation: Simulation, node: NodeId, process: Process) {
    let other = NodeId(3 - node.0);
    let life = Incarnation(u64::from(process.life).to_be_bytes());
    while process.power.is_on() {
        sleep(LOOK).await;
        let (state, standing) = (process.engine.state(), process.engine.raft_status());
        let own = state.nodes.get(&node);
        let is_known = own.is_some_and(|own| own.incarnation == Some(life));
        if own.is_some() && !is_known {
            let _ = Machines::timeout(LIFE, tell_life(&simulation, &process, (node, life), &state)).await;
        }
        let Some((voter, place)) = state.vote_place() else { continue };
        let seen = FenceVoteView {
            is_incarnation_known: is_known || simulation.mutation == Some(Mutation::FenceOfUnknownLife),
            ..seen(&process, &standing, voter, other)
        };
        let step = process.fence.vote().step(&seen);
        match step {
            FenceVoteAction::Wait => {}
            FenceVoteAction::PowerOff(attempt) => {
                let is_off = switch_off(&simulation, other).await;
                let record = is_off.then(|| first_vote_record(place));
                process.fence.vote().finish_attempt(Moment(Duration::from_nanos(now())), attempt, record);
            }
            // Whoever is down is switched on by the dice.
            FenceVoteAction::PowerOn => process.fence.vote().end(),
        }
    }
}

fn seen(process: &Process, standing: &RaftStatus, voter: NodeId, other: NodeId) -> FenceVoteView {
    let silence = now().saturating_sub(process.fence.heard.load(Ordering::Relaxed));
    let is_first = standing.leader == Some(other) || standing.node < other;
    FenceVoteView {
        now: Moment(Duration::from_nanos(now())),
        peer_is_up: Duration::from_nanos(silence) < SILENCE && !process.fence.outlasts_contact,
        votes_alone: standing.voters.len() == 1 && !standing.changing,
        is_voter: standing.voters.contains(&voter),
        turn: if standing.role == Role::Leader { 0 } else { 2 - u32::from(is_first) },
        is_incarnation_known: false,
    }
}

/// Asks the leader to write down the life of a node.
async fn tell_life(
    simulation: &Simulation,
    process: &Process,
    (node, life): (NodeId, Incarnation),
    state: &ClusterState,
) {
    /// Numbers that no client's operation has.
    const NUMBERS: u64 = u64::MAX / 4;
    let (Some(leader), Some(own)) = (process.engine.raft_status().leader, state.nodes.get(&node)) else {
        return;
    };
    let command = Command::UpdateNode {
        node,
        endpoints: own.endpoints.clone(),
        protocol: own.protocol,
        software: own.software.clone(),
        incarnation: life,
    };
    if leader != node {
        pass(simulation, node, leader).await;
    }
    let Some(there) = simulation.process(leader) else { return };
    if leader != node {
        there.fence.note_contact();
    }
    let number = NUMBERS + node.0 * 1_000 + u64::from(process.life);
    // It is asked for again until the state shows it.
    let _ = there.engine.propose(proposal(number, command), LIFE).await;
}

/// Switches a node off. Returns whether its device says so; the answer may be lost, and the order as well.
async fn switch_off(simulation: &Simulation, node: NodeId) -> bool {
    sleep(simulation.dice.millis(5, 250)).await;
    let is_answer_lost = simulation.dice.percent(25);
    if !is_answer_lost || simulation.dice.percent(50) {
        simulation.note(format_args!("{node} is switched off"));
        simulation.count("nodes fenced");
        simulation.bury(node);
    }
    sleep(simulation.dice.millis(1, 50)).await;
    match is_answer_lost {
        true => simulation.mutation == Some(Mutation::UnknownFenceCounts),
        false => simulation.process(node).is_none(),
    }
}

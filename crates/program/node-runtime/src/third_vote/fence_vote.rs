//! Fence devices as the third vote: switches the other one of two nodes off when its vote is needed, and on again.
//!
//! `membership::fence_vote` decides, and has the rules by which this is safe.

use crate::leading::fencing::switch_off as ask_device;
use crate::node::Node;
use fencing::Device;
use membership::fence_vote::{FenceVote, Seen, Step};
use model::stored::{Actor, ClusterState, Command, NodeRecord, VotePlace};
use model::{NodeId, NodeName};
use node_data::clock;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use store::engine::{Role, Standing, first_vote_record};

/// The text that stands for the fence devices where others name a place.
pub(crate) const PLACE: &str = "fence";

/// Between two looks.
const LOOK: Duration = Duration::from_millis(200);

/// Whether fence devices have the third vote.
pub(crate) fn is_fence(place: &VotePlace) -> bool {
    place.at == PLACE
}

/// The vote, shared with the engine.
#[derive(Default)]
pub struct SharedVote(Mutex<FenceVote>);

impl SharedVote {
    pub(super) fn lock(&self) -> MutexGuard<'_, FenceVote> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn read(&self) -> Result<Option<Vec<u8>>, String> {
        self.lock().record().map(|record| Some(record.to_vec())).ok_or_else(not_off)
    }

    pub(super) fn replace(&self, record: Vec<u8>) -> Result<bool, String> {
        if self.lock().replace(record) { Ok(true) } else { Err(not_off()) }
    }
}

fn not_off() -> String {
    "the other node is not switched off".to_owned()
}

/// The other one of two nodes.
fn other_node<'s>(node: &Node, state: &'s ClusterState) -> Option<(NodeId, &'s NodeRecord)> {
    let mut others = state.nodes.iter().filter(|(id, _)| Some(**id) != node.id());
    let (id, record) = others.next()?;
    others.next().is_none().then_some((*id, record))
}

fn seen(node: &Node, state: &ClusterState, standing: &Standing, voter: NodeId, other: NodeId) -> Seen {
    let own = state.nodes.get(&standing.node);
    let is_first = standing.leader == Some(other) || standing.node < other;
    Seen {
        now: clock::moment(),
        other_is_up: node.is_up(other),
        votes_alone: standing.voters.len() == 1 && !standing.changing,
        is_voter: standing.voters.contains(&voter),
        turn: if standing.role == Role::Leader { 0 } else { 2 - u32::from(is_first) },
        is_known: own.is_some_and(|own| own.incarnation == Some(node.incarnation())),
    }
}

/// Switches the other node off when its vote is needed, and on again once this node votes alone, for ever.
pub async fn run(node: Arc<Node>) {
    let vote = &node.third_vote.places.fence;
    let mut device = None;
    loop {
        clock::beat(LOOK).await;
        let Some(engine) = node.engine() else { continue };
        let state = engine.state();
        let place = state.vote_place().filter(|(_, place)| is_fence(place));
        let Some(((voter, place), (other, record))) = place.zip(other_node(&node, &state)) else {
            vote.lock().end();
            continue;
        };
        // Whether a node is up depends on the vote, so the vote is not locked yet.
        let seen = seen(&node, &state, &engine.standing(), voter, other);
        let step = vote.lock().step(&seen);
        match step {
            Step::Wait => {}
            Step::SwitchOff(attempt) => {
                device = switch_off(&node, &state, &record.name).await;
                let first = device.as_ref().map(|_| first_vote_record(place));
                vote.lock().finish(clock::moment(), attempt, first);
            }
            Step::SwitchOn => {
                if free(&node, record).await {
                    vote.lock().end();
                    switch_on(device.take(), &record.name).await;
                }
            }
        }
    }
}

/// Switches a node off by the first of its devices that can. Returns that one.
pub(crate) async fn switch_off(node: &Node, state: &ClusterState, name: &NodeName) -> Option<Device> {
    for path in state.spec.fence(name) {
        match ask_device(node, name, path).await {
            Ok(device) => {
                let (agent, reason) = (device.agent().to_owned(), "it was lost".to_owned());
                node.log.raise(events::NodeFenced { node: name.clone(), agent, reason });
                return Some(device);
            }
            Err(error) => {
                node.log.raise(events::FenceFailed { node: name.clone(), problem: error.to_string() });
            }
        }
    }
    None
}

/// Frees the groups of a node that is off. Returns whether they are free.
async fn free(node: &Node, record: &NodeRecord) -> bool {
    let ended = Command::ConfirmDown { node: record.name.clone(), incarnation: record.incarnation };
    let written = node.write(Actor::Node(node.name().clone()), ended).await;
    if let Err(problem) = &written {
        tracing::warn!(%problem, node = %record.name, "what a fenced node had is not free yet; it is tried again");
    }
    written.is_ok()
}

async fn switch_on(device: Option<Device>, name: &NodeName) {
    let Some(device) = device else { return };
    if let Err(error) = device.switch_on().await {
        tracing::warn!(%error, node = %name, "a fenced node was not switched on again");
    }
}

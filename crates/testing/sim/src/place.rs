//! Two nodes and a third vote in a place that runs no code: the place with its faults, and what a leader does about voters.

use crate::disk::Power;
use crate::history::Exchange;
use crate::nemesis::leader;
use crate::network::pass;
use crate::scenario::Mutation;
use crate::simulation::{SimEngine, Simulation, now, sleep, spawn};
use futures::channel::oneshot;
use membership::voters::{Member, Tiebreaker, choose};
use model::NodeId;
use model::stored::{ClusterState, Command, VotePlace};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use store::engine::{BoxFuture, RaftStatus, Role, VotePlaces, first_vote_record};

/// Where the place is on the network.
pub(crate) const SHORE: NodeId = NodeId(900);

/// A node that has not answered its leader for so long is left out: the longest wait for an election.
const SILENCE: Duration = Duration::from_millis(300);

/// Between two looks.
const LOOK: Duration = Duration::from_millis(50);

/// How long one step may take.
const STEP: Duration = Duration::from_millis(500);

/// The record and its version.
#[derive(Default)]
pub(crate) struct Shelf {
    version: u64,
    record: Option<Vec<u8>>,
    /// As it was before its number was raised last.
    old_copy: Option<Vec<u8>>,
}

impl Shelf {
    fn put(&mut self, record: Option<Vec<u8>>) {
        self.version += 1;
        if number(self.record.as_deref(), "/body/number") < number(record.as_deref(), "/body/number") {
            self.old_copy = self.record.take();
        }
        self.record = record;
    }
}

fn number(record: Option<&[u8]>, pointer: &str) -> u64 {
    let document: Option<Value> = record.and_then(|record| serde_json::from_slice(record).ok());
    document.and_then(|document| document.pointer(pointer)?.as_u64()).unwrap_or(0)
}

/// Whether the third vote is in a place.
pub(crate) fn is_there(simulation: &Simulation) -> bool {
    simulation.lock().shelf.is_some()
}

/// Loses the record, or puts an old copy in its place.
pub(crate) fn break_place(simulation: &Simulation) {
    let is_lost = simulation.dice.percent(50);
    simulation.note(format_args!("the place's record is {}", if is_lost { "lost" } else { "an old copy" }));
    let mut inner = simulation.lock();
    let Some(shelf) = &mut inner.shelf else { return };
    let record = if is_lost { None } else { shelf.old_copy.clone() };
    shelf.version += 1;
    shelf.record = record;
}

/// A node's way to the place, for one life of its process.
pub(crate) struct Path {
    pub(crate) simulation: Simulation,
    pub(crate) from: NodeId,
    pub(crate) power: Power,
    /// The version that this life has seen last.
    pub(crate) known: Arc<Mutex<Option<u64>>>,
}

impl VotePlaces for Path {
    fn read(&self, _: &VotePlace, _: Duration) -> BoxFuture<Result<Option<Vec<u8>>, String>> {
        let (simulation, from, known) = (self.simulation.clone(), self.from, Arc::clone(&self.known));
        Box::pin(async move {
            pass(&simulation, from, SHORE).await;
            let found = simulation.lock().shelf.as_ref().map(|shelf| (shelf.version, shelf.record.clone()));
            pass(&simulation, SHORE, from).await;
            let (version, record) = found.ok_or("there is no place")?;
            *known.lock().unwrap_or_else(PoisonError::into_inner) = Some(version);
            Ok(record)
        })
    }

    fn replace(&self, place: &VotePlace, record: Vec<u8>, _: Duration) -> BoxFuture<Result<bool, String>> {
        let (simulation, from, known) = (self.simulation.clone(), self.from, Arc::clone(&self.known));
        let (power, place) = (self.power.clone(), place.clone());
        Box::pin(async move {
            let expected = known.lock().unwrap_or_else(PoisonError::into_inner).take();
            if simulation.mutation == Some(Mutation::PlaceAnswersFromCache) && simulation.dice.percent(50) {
                *known.lock().unwrap_or_else(PoisonError::into_inner) = expected;
                return Ok(true);
            }
            let (sent, (tell, told)) = (now(), oneshot::channel());
            let there = simulation.clone();
            // Once it is under way it arrives, also if its sender has given up.
            spawn(async move {
                if power.is_on() {
                    pass(&there, from, SHORE).await;
                    let _ = tell.send((now(), arrive(&there, expected, record.clone()), record));
                }
            });
            let Ok((arrived, version, record)) = told.await else { return std::future::pending().await };
            pass(&simulation, SHORE, from).await;
            if version.is_some() {
                note_exchange(&simulation, from, &place, (sent, arrived), &record);
            }
            *known.lock().unwrap_or_else(PoisonError::into_inner) = version;
            Ok(version.is_some())
        })
    }
}

/// Replaces the record if it has the expected version. Returns the new version.
fn arrive(simulation: &Simulation, expected: Option<u64>, record: Vec<u8>) -> Option<u64> {
    let ignores_conditions = simulation.mutation == Some(Mutation::PlaceIgnoresConditions);
    let mut inner = simulation.lock();
    let shelf = inner.shelf.as_mut()?;
    if expected != Some(shelf.version) && !ignores_conditions {
        return None;
    }
    shelf.put(Some(record));
    Some(shelf.version)
}

/// Notes the word that the place has given to a leader, as of any voter.
pub(crate) fn note_exchange(
    simulation: &Simulation,
    from: NodeId,
    place: &VotePlace,
    (sent, arrived): (u64, u64),
    record: &[u8],
) {
    let document: Value = serde_json::from_slice(record).unwrap_or_default();
    let leads = document.pointer("/body/vote/committed").and_then(Value::as_bool) == Some(true);
    let state = simulation.process(from).map(|process| process.engine.state());
    let voter =
        state.and_then(|state| Some(state.vote_place().filter(|(_, it)| it.record == place.record)?.0));
    if let Some(to) = voter.filter(|_| leads) {
        simulation.count("the place's word counted");
        let term = number(Some(record), "/body/vote/leader_id/term");
        let answer = Some((arrived, None));
        let exchange = Exchange { from, to, term, sent, arrived, back: Some(now()), answer };
        simulation.lock().history.exchanges.push(exchange);
    }
}

/// A new record, and the command that gives its place the third vote.
pub(crate) fn new_place(simulation: &Simulation) -> Command {
    let mut inner = simulation.lock();
    let shelf = inner.shelf.get_or_insert_default();
    let record = format!("record {}", shelf.version);
    let place = VotePlace { at: "dir:/votes".to_owned(), credentials: None, record, number: 1 };
    shelf.put(Some(first_vote_record(&place)));
    Command::SetVotePlace { place }
}

/// Does what leaders do about voters, for as long as the simulation runs.
pub(crate) async fn choose_voters(simulation: Simulation) {
    let mut next_request = u64::MAX / 2;
    loop {
        sleep(LOOK).await;
        let Some(engine) = leader(&simulation) else { continue };
        let standing = engine.raft_status();
        if standing.has_quorum_within(SILENCE * 2) {
            next_request += 1;
            step(&simulation, &engine, &standing, next_request).await;
        }
    }
}

async fn step(simulation: &Simulation, engine: &SimEngine, standing: &RaftStatus, request: u64) {
    let state = engine.state();
    let wanted: BTreeSet<NodeId> = state.members().map(|(id, _)| id).collect();
    let present: BTreeSet<NodeId> = standing.voters.union(&standing.learners).copied().collect();
    // Each is asked for again at the next look.
    if let Some(stranger) = present.difference(&wanted).next() {
        let _ = engine.remove_member(*stranger, STEP).await;
        return;
    }
    if let Some(missing) = wanted.difference(&present).next() {
        let _ = engine.add_learner(*missing, STEP).await;
        return;
    }
    let Some((id, place)) = state.vote_place() else { return };
    let has_fences = simulation.lock().has_fences;
    let is_well = if has_fences { Ok(()) } else { engine.check_vote_place(place, STEP).await };
    let chosen = chosen(standing, &state, id, is_well.is_ok());
    let is_lost = is_well.is_err_and(|problem| problem.contains("record"));
    if is_lost && answers(standing, NodeId(1)) && answers(standing, NodeId(2)) {
        simulation.count("the place was set anew");
        let anew = crate::client::proposal(request, new_place(simulation));
        let _ = engine.propose(anew, STEP).await;
        return;
    }
    if chosen == standing.voters && !standing.changing {
        return;
    }
    if chosen.contains(&id) && !standing.voters.contains(&id) && !has_fences {
        let Ok(number) = engine.raise_vote_number(place, STEP).await else { return };
        let raised = crate::client::proposal(request, Command::NumberVotePlace { node: id, number });
        if engine.propose(raised, STEP).await.is_err() {
            return;
        }
    }
    let count = chosen.len();
    simulation.note(format_args!("{} wants the voters {chosen:?}", standing.node));
    if engine.change_voters(chosen, STEP).await.is_ok() {
        simulation.count(if count == 1 { "a node left to vote alone" } else { "three voters again" });
    }
}

fn answers(standing: &RaftStatus, id: NodeId) -> bool {
    let age = standing.peers.get(&id).and_then(|peer| peer.response_age);
    id == standing.node || age.is_some_and(|age| age < SILENCE)
}

fn chosen(standing: &RaftStatus, state: &ClusterState, place: NodeId, is_well: bool) -> BTreeSet<NodeId> {
    let member = |id: NodeId| Member {
        id,
        domain: None,
        votes: standing.voters.contains(&id),
        ready: if id == place { is_well } else { answers(standing, id) && standing.is_caught_up(id) },
        up: if id == place { is_well } else { answers(standing, id) },
        witness: id == place,
    };
    let members: Vec<Member> = state.members().map(|(id, _)| member(id)).collect();
    debug_assert_eq!(standing.role, Role::Leader);
    choose(&members, standing.node, Tiebreaker::Storage)
}

//! Two nodes with passive vote storage as the tiebreaker: the storage, its faults, and the leader's voter selection.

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
use store::engine::{BoxFuture, RaftStatus, Role, VotePlaceError, VotePlaces, first_vote_record};

/// The address of the vote storage on the simulated network.
pub(crate) const SHORE: NodeId = NodeId(900);

/// A node that has not responded to the leader for this long loses its vote. Equals the maximum election timeout.
const SILENCE: Duration = Duration::from_millis(300);

/// The interval between two reconciliations of the voters.
const LOOK: Duration = Duration::from_millis(50);

/// The timeout of each reconciliation step.
const STEP: Duration = Duration::from_millis(500);

/// The vote record and its version.
#[derive(Default)]
pub(crate) struct Shelf {
    version: u64,
    record: Option<Vec<u8>>,
    /// The record as it was before its sequence number was last incremented.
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

/// Returns whether the cluster has a vote record.
pub(crate) fn is_there(simulation: &Simulation) -> bool {
    simulation.lock().shelf.is_some()
}

/// Deletes the record, or replaces it with a stale copy.
pub(crate) fn break_place(simulation: &Simulation) {
    let is_lost = simulation.dice.percent(50);
    simulation.note(format_args!("the vote record is {}", if is_lost { "lost" } else { "stale" }));
    let mut inner = simulation.lock();
    let Some(storage) = &mut inner.shelf else { return };
    let record = if is_lost { None } else { storage.old_copy.clone() };
    storage.version += 1;
    storage.record = record;
}

/// The access of one incarnation of a node to the vote storage.
pub(crate) struct Path {
    pub(crate) simulation: Simulation,
    pub(crate) from: NodeId,
    pub(crate) power: Power,
    /// The version of the record that this incarnation saw last.
    pub(crate) known: Arc<Mutex<Option<u64>>>,
}

impl VotePlaces for Path {
    fn read(&self, _: &VotePlace, _: Duration) -> BoxFuture<Result<Option<Vec<u8>>, VotePlaceError>> {
        let (simulation, from, known) = (self.simulation.clone(), self.from, Arc::clone(&self.known));
        Box::pin(async move {
            pass(&simulation, from, SHORE).await;
            let found =
                simulation.lock().shelf.as_ref().map(|storage| (storage.version, storage.record.clone()));
            pass(&simulation, SHORE, from).await;
            let (version, record) =
                found.ok_or_else(|| VotePlaceError::storage("there is no vote storage"))?;
            *known.lock().unwrap_or_else(PoisonError::into_inner) = Some(version);
            Ok(record)
        })
    }

    fn replace(
        &self,
        place: &VotePlace,
        record: Vec<u8>,
        _: Duration,
    ) -> BoxFuture<Result<bool, VotePlaceError>> {
        let (simulation, from, known) = (self.simulation.clone(), self.from, Arc::clone(&self.known));
        let (power, place) = (self.power.clone(), place.clone());
        Box::pin(async move {
            let expected = known.lock().unwrap_or_else(PoisonError::into_inner).take();
            if simulation.mutation == Some(Mutation::PlaceAnswersFromCache) && simulation.dice.percent(50) {
                *known.lock().unwrap_or_else(PoisonError::into_inner) = expected;
                return Ok(true);
            }
            let (sent, (sender, receiver)) = (now(), oneshot::channel());
            let task_simulation = simulation.clone();
            // A request in transit is still executed after its sender has timed out.
            spawn(async move {
                if power.is_on() {
                    pass(&task_simulation, from, SHORE).await;
                    let _ = sender.send((now(), arrive(&task_simulation, expected, record.clone()), record));
                }
            });
            let Ok((arrived, version, record)) = receiver.await else { return std::future::pending().await };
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
    let storage = inner.shelf.as_mut()?;
    if expected != Some(storage.version) && !ignores_conditions {
        return None;
    }
    storage.put(Some(record));
    Some(storage.version)
}

/// Records a leader's successful update of the vote record as an acknowledged message, as for any other voter.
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
        state.and_then(|state| Some(state.vote_place().filter(|(_, known)| known.record == place.record)?.0));
    if let Some(to) = voter.filter(|_| leads) {
        simulation.count("tiebreaker acknowledgements");
        let term = number(Some(record), "/body/vote/leader_id/term");
        let answer = Some((arrived, None));
        let exchange = Exchange { from, to, term, sent, arrived, back: Some(now()), answer };
        simulation.lock().history.exchanges.push(exchange);
    }
}

/// Creates a new vote record, and returns the command that makes it the tiebreaker.
pub(crate) fn new_place(simulation: &Simulation) -> Command {
    let mut inner = simulation.lock();
    let storage = inner.shelf.get_or_insert_default();
    let record = format!("record {}", storage.version);
    let place = VotePlace { at: "dir:/votes".to_owned(), credentials: None, record, number: 1 };
    storage.put(Some(first_vote_record(&place)));
    Command::SetVotePlace { place }
}

/// Reconciles the voters as the daemon's leader does, until the simulation ends.
pub(crate) async fn choose_voters(simulation: Simulation) {
    let mut next_request = u64::MAX / 2;
    loop {
        sleep(LOOK).await;
        let Some(engine) = leader(&simulation) else { continue };
        let status = engine.raft_status();
        if status.has_quorum_within(SILENCE * 2) {
            next_request += 1;
            step(&simulation, &engine, &status, next_request).await;
        }
    }
}

async fn step(simulation: &Simulation, engine: &SimEngine, status: &RaftStatus, request: u64) {
    let state = engine.state();
    let wanted: BTreeSet<NodeId> = state.members().map(|(id, _)| id).collect();
    let present: BTreeSet<NodeId> = status.voters.union(&status.learners).copied().collect();
    // A failed step is retried at the next poll.
    if let Some(removed) = present.difference(&wanted).next() {
        let _ = engine.remove_member(*removed, STEP).await;
        return;
    }
    if let Some(missing) = wanted.difference(&present).next() {
        let _ = engine.add_learner(*missing, STEP).await;
        return;
    }
    let Some((id, place)) = state.vote_place() else { return };
    let has_fences = simulation.lock().has_fences;
    let health = if has_fences { Ok(()) } else { engine.check_vote_place(place, STEP).await };
    let chosen = chosen(status, &state, id, health.is_ok());
    // Every error about a missing, replaced, stale or undecodable vote record contains this word.
    let is_lost = health.is_err_and(|problem| matches!(problem, VotePlaceError::Record(_)));
    if is_lost && answers(status, NodeId(1)) && answers(status, NodeId(2)) {
        simulation.count("vote records recreated");
        let recreate = crate::client::proposal(request, new_place(simulation));
        let _ = engine.propose(recreate, STEP).await;
        return;
    }
    if chosen == status.voters && !status.changing {
        return;
    }
    if chosen.contains(&id) && !status.voters.contains(&id) && !has_fences {
        let Ok(number) = engine.raise_vote_number(place, STEP).await else { return };
        let raised = crate::client::proposal(request, Command::NumberVotePlace { node: id, number });
        if engine.propose(raised, STEP).await.is_err() {
            return;
        }
    }
    let count = chosen.len();
    simulation.note(format_args!("{} proposes the voters {chosen:?}", status.node));
    if engine.change_voters(chosen, STEP).await.is_ok() {
        simulation.count(if count == 1 { "changes to one voter" } else { "changes to three voters" });
    }
}

fn answers(status: &RaftStatus, id: NodeId) -> bool {
    let age = status.peers.get(&id).and_then(|peer| peer.response_age);
    id == status.node || age.is_some_and(|age| age < SILENCE)
}

fn chosen(status: &RaftStatus, state: &ClusterState, place: NodeId, is_healthy: bool) -> BTreeSet<NodeId> {
    let member = |id: NodeId| Member {
        id,
        domain: None,
        votes: status.voters.contains(&id),
        ready: if id == place { is_healthy } else { answers(status, id) && status.is_caught_up(id) },
        up: if id == place { is_healthy } else { answers(status, id) },
        witness: id == place,
    };
    let members: Vec<Member> = state.members().map(|(id, _)| member(id)).collect();
    debug_assert_eq!(status.role, Role::Leader);
    choose(&members, status.node, Tiebreaker::Storage)
}

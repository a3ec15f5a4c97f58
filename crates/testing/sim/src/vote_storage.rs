//! Two nodes with passive vote storage as the tiebreaker: the storage, its faults, and the leader's voter selection.

use crate::disk::Power;
use crate::history::Exchange;
use crate::nemesis::leader;
use crate::network::transmit;
use crate::scenario::Mutation;
use crate::simulation::{SimEngine, Simulation, now, sleep, spawn};
use futures::channel::oneshot;
use membership::voters::{Member, Tiebreaker, choose};
use model::NodeId;
use model::stored::{ClusterState, Command, VotePlace};
use nonpoison::Mutex;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::engine::{BoxFuture, RaftStatus, Role, VotePlaceError, VotePlaces, first_vote_record};

/// The address of the vote storage on the simulated network.
pub(crate) const STORAGE_ADDRESS: NodeId = NodeId(900);

/// A node that has not responded to the leader for this long loses its vote. Equals the maximum election timeout.
const PEER_DOWN_TIMEOUT: Duration = Duration::from_millis(300);

/// The interval between two reconciliations of the voters.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The timeout of each reconciliation step.
const STEP_TIMEOUT: Duration = Duration::from_millis(500);

/// The vote record and its version.
#[derive(Default)]
pub(crate) struct VoteStorage {
    version: u64,
    record: Option<Vec<u8>>,
    /// The record as it was before its sequence number was last incremented.
    stale_record: Option<Vec<u8>>,
}

impl VoteStorage {
    fn put(&mut self, record: Option<Vec<u8>>) {
        self.version += 1;
        if json_number(self.record.as_deref(), "/body/number")
            < json_number(record.as_deref(), "/body/number")
        {
            self.stale_record = self.record.take();
        }
        self.record = record;
    }
}

fn json_number(record: Option<&[u8]>, pointer: &str) -> u64 {
    let document: Option<Value> = record.and_then(|record| serde_json::from_slice(record).ok());
    document.and_then(|document| document.pointer(pointer)?.as_u64()).unwrap_or(0)
}

/// Returns whether the cluster has a vote record.
pub(crate) fn is_configured(simulation: &Simulation) -> bool {
    simulation.lock().vote_storage.is_some()
}

/// Deletes the record, or replaces it with a stale copy.
pub(crate) fn damage_record(simulation: &Simulation) {
    let is_lost = simulation.rng.percent(50);
    simulation.log_event(format_args!("the vote record is {}", if is_lost { "lost" } else { "stale" }));
    let mut inner = simulation.lock();
    let Some(storage) = &mut inner.vote_storage else { return };
    let record = if is_lost { None } else { storage.stale_record.clone() };
    storage.version += 1;
    storage.record = record;
}

/// The access of one incarnation of a node to the vote storage.
pub(crate) struct VoteStorageClient {
    pub(crate) simulation: Simulation,
    pub(crate) from: NodeId,
    pub(crate) power: Power,
    /// The version of the record that this incarnation saw last.
    pub(crate) known_version: Arc<Mutex<Option<u64>>>,
}

impl VotePlaces for VoteStorageClient {
    fn read(&self, _: &VotePlace, _: Duration) -> BoxFuture<Result<Option<Vec<u8>>, VotePlaceError>> {
        let (simulation, from, known) = (self.simulation.clone(), self.from, Arc::clone(&self.known_version));
        Box::pin(async move {
            transmit(&simulation, from, STORAGE_ADDRESS).await;
            let found = simulation
                .lock()
                .vote_storage
                .as_ref()
                .map(|storage| (storage.version, storage.record.clone()));
            transmit(&simulation, STORAGE_ADDRESS, from).await;
            let (version, record) =
                found.ok_or_else(|| VotePlaceError::storage("there is no vote storage"))?;
            *known.lock() = Some(version);
            Ok(record)
        })
    }

    fn replace(
        &self,
        place: &VotePlace,
        record: Vec<u8>,
        _: Duration,
    ) -> BoxFuture<Result<bool, VotePlaceError>> {
        let (simulation, from, known) = (self.simulation.clone(), self.from, Arc::clone(&self.known_version));
        let (power, place) = (self.power.clone(), place.clone());
        Box::pin(async move {
            let expected = known.lock().take();
            if simulation.mutation == Some(Mutation::StorageRespondsFromCache) && simulation.rng.percent(50) {
                *known.lock() = expected;
                return Ok(true);
            }
            let (sent, (sender, receiver)) = (now(), oneshot::channel());
            let task_simulation = simulation.clone();
            // A request in transit is still executed after its sender has timed out.
            spawn(async move {
                if power.is_on() {
                    transmit(&task_simulation, from, STORAGE_ADDRESS).await;
                    let _ = sender.send((
                        now(),
                        compare_and_swap(&task_simulation, expected, record.clone()),
                        record,
                    ));
                }
            });
            let Ok((arrived, version, record)) = receiver.await else { return std::future::pending().await };
            transmit(&simulation, STORAGE_ADDRESS, from).await;
            if version.is_some() {
                record_exchange(&simulation, from, &place, (sent, arrived), &record);
            }
            *known.lock() = version;
            Ok(version.is_some())
        })
    }
}

/// Replaces the record if it has the expected version. Returns the new version.
fn compare_and_swap(simulation: &Simulation, expected: Option<u64>, record: Vec<u8>) -> Option<u64> {
    let ignores_conditions = simulation.mutation == Some(Mutation::StorageIgnoresVersion);
    let mut inner = simulation.lock();
    let storage = inner.vote_storage.as_mut()?;
    if expected != Some(storage.version) && !ignores_conditions {
        return None;
    }
    storage.put(Some(record));
    Some(storage.version)
}

/// Records a leader's successful update of the vote record as an acknowledged message, as for any other voter.
pub(crate) fn record_exchange(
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
        simulation.count_event("tiebreaker acknowledgements");
        let term = json_number(Some(record), "/body/vote/leader_id/term");
        let answer = Some((arrived, None));
        let exchange =
            Exchange { from, to, term, sent, arrived, response_arrived: Some(now()), accepted: answer };
        simulation.lock().history.exchanges.push(exchange);
    }
}

/// Creates a new vote record, and returns the command that makes it the tiebreaker.
pub(crate) fn create_record(simulation: &Simulation) -> Command {
    let mut inner = simulation.lock();
    let storage = inner.vote_storage.get_or_insert_default();
    let record = format!("record {}", storage.version);
    let place = VotePlace { at: "dir:/votes".to_owned(), credentials: None, record, number: 1 };
    storage.put(Some(first_vote_record(&place)));
    Command::SetVotePlace { place }
}

/// Reconciles the voters as the daemon's leader does, until the simulation ends.
pub(crate) async fn reconcile_voters(simulation: Simulation) {
    let mut next_request = u64::MAX / 2;
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(engine) = leader(&simulation) else { continue };
        let status = engine.raft_status();
        if status.has_quorum_within(PEER_DOWN_TIMEOUT * 2) {
            next_request += 1;
            reconcile_once(&simulation, &engine, &status, next_request).await;
        }
    }
}

async fn reconcile_once(simulation: &Simulation, engine: &SimEngine, status: &RaftStatus, request: u64) {
    let state = engine.state();
    let wanted: BTreeSet<NodeId> = state.members().map(|(id, _)| id).collect();
    let present: BTreeSet<NodeId> = status.voters.union(&status.learners).copied().collect();
    // A failed step is retried at the next poll.
    if let Some(removed) = present.difference(&wanted).next() {
        let _ = engine.remove_member(*removed, STEP_TIMEOUT).await;
        return;
    }
    if let Some(missing) = wanted.difference(&present).next() {
        let _ = engine.add_learner(*missing, STEP_TIMEOUT).await;
        return;
    }
    let Some((id, place)) = state.vote_place() else { return };
    let has_fences = simulation.lock().has_fences;
    let health = if has_fences { Ok(()) } else { engine.check_vote_place(place, STEP_TIMEOUT).await };
    let chosen = select_voters(status, &state, id, health.is_ok());
    // Every error about a missing, replaced, stale or undecodable vote record contains this word.
    let is_lost = health.is_err_and(|problem| matches!(problem, VotePlaceError::Record(_)));
    if is_lost && is_responsive(status, NodeId(1)) && is_responsive(status, NodeId(2)) {
        simulation.count_event("vote records recreated");
        let recreate = crate::client::proposal(request, create_record(simulation));
        let _ = engine.propose(recreate, STEP_TIMEOUT).await;
        return;
    }
    if chosen == status.voters && !status.changing {
        return;
    }
    if chosen.contains(&id) && !status.voters.contains(&id) && !has_fences {
        let Ok(number) = engine.raise_vote_number(place, STEP_TIMEOUT).await else { return };
        let raised = crate::client::proposal(request, Command::NumberVotePlace { node: id, number });
        if engine.propose(raised, STEP_TIMEOUT).await.is_err() {
            return;
        }
    }
    let count = chosen.len();
    simulation.log_event(format_args!("{} proposes the voters {chosen:?}", status.node));
    if engine.change_voters(chosen, STEP_TIMEOUT).await.is_ok() {
        simulation.count_event(if count == 1 { "changes to one voter" } else { "changes to three voters" });
    }
}

fn is_responsive(status: &RaftStatus, id: NodeId) -> bool {
    let age = status.peers.get(&id).and_then(|peer| peer.response_age);
    id == status.node || age.is_some_and(|age| age < PEER_DOWN_TIMEOUT)
}

fn select_voters(
    status: &RaftStatus,
    state: &ClusterState,
    place: NodeId,
    is_healthy: bool,
) -> BTreeSet<NodeId> {
    let member = |id: NodeId| Member {
        id,
        domain: None,
        votes: status.voters.contains(&id),
        ready: if id == place { is_healthy } else { is_responsive(status, id) && status.is_caught_up(id) },
        up: if id == place { is_healthy } else { is_responsive(status, id) },
        witness: id == place,
    };
    let members: Vec<Member> = state.members().map(|(id, _)| member(id)).collect();
    debug_assert_eq!(status.role, Role::Leader);
    choose(&members, status.node, Tiebreaker::Storage)
}

//! The third vote of two nodes in a place that runs no code: the engine's way to it, and whether it can be relied on.
//!
//! * `settings`: how people set it, see it and clear it. `fence_vote`: fence devices that have it.
//! * `health`: whether the checks in this file show that this node could vote with it.

pub mod fence_vote;
mod health;
pub mod settings;

use crate::node::{Node, TheEngine};
use fence_vote::{SharedVote, is_fence};
use health::Health;
use model::NodeId;
use model::stored::{Actor, ClusterState, Command, VotePlace};
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use store::engine::{BoxFuture, Role, Standing, VotePlaces};
use tokio::time::Instant;
use vote_storage::{Place, Probe, Replacement, StorageError, Version, VoteStorage};

/// Between two looks at whether a check is due.
const LOOK: Duration = Duration::from_millis(200);

/// So often one of the nodes that are up asks the place whether it is well: they take turns.
const CHECK_MS: u64 = 10_000;

/// The same while this node waits for the place's confirmation.
const CHECK_SOON: Duration = Duration::from_secs(2);

/// How long the place may take to answer a check.
const LIMIT: Duration = Duration::from_secs(5);

/// So often the record gets a new number. A copy of an older one has no vote.
const RENUMBER: Duration = Duration::from_secs(3600);

/// The place that has the vote, and one that `quorum set` is testing.
const OPEN_PLACES_MAX: usize = 2;

/// An open place, and the version of its record that this node has seen last.
struct OpenPlace {
    storage: VoteStorage,
    version: Mutex<Option<Version>>,
}

/// The address of a place, and its credentials file.
type PlaceKey = (String, Option<model::AbsolutePath>);

/// The way to the records of third votes.
#[derive(Default)]
pub struct Places {
    open: Mutex<BTreeMap<PlaceKey, Arc<OpenPlace>>>,
    fence: SharedVote,
}

impl Places {
    fn open(&self, place: &VotePlace) -> Result<Arc<OpenPlace>, String> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (place.at.clone(), place.credentials.clone());
        if let Some(known) = open.get(&key) {
            return Ok(Arc::clone(known));
        }
        let parsed = Place::parse(&place.at).map_err(|error| error.to_string())?;
        let credentials = place.credentials.as_ref().map(model::AbsolutePath::as_path);
        let storage = parsed.open(credentials).map_err(|error| error.to_string())?;
        let opened = Arc::new(OpenPlace { storage, version: Mutex::default() });
        if open.len() >= OPEN_PLACES_MAX {
            open.clear();
        }
        open.insert(key, Arc::clone(&opened));
        Ok(opened)
    }

    /// Has an open place read files of this node again, on a thread that may block.
    async fn reload(
        &self,
        place: &VotePlace,
        reload: fn(&VoteStorage) -> Result<(), StorageError>,
    ) -> Result<(), String> {
        let opened = self.open(place)?;
        let reloaded = tokio::task::spawn_blocking(move || reload(&opened.storage)).await;
        reloaded.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    /// Tests that this node can write to the place, and measures it.
    async fn probe(&self, place: &VotePlace) -> Result<Probe, String> {
        self.open(place)?.storage.probe(Instant::now() + LIMIT).await.map_err(|error| error.to_string())
    }
}

impl VotePlaces for Places {
    fn read(&self, place: &VotePlace, within: Duration) -> BoxFuture<Result<Option<Vec<u8>>, String>> {
        if is_fence(place) {
            return Box::pin(std::future::ready(self.fence.read()));
        }
        let opened = self.open(place);
        Box::pin(async move {
            let opened = opened?;
            let found = opened.storage.read(Instant::now() + within).await;
            let found = found.map_err(|error| error.to_string())?;
            *opened.version.lock().unwrap_or_else(PoisonError::into_inner) = Some(found.version);
            Ok(found.record)
        })
    }

    fn replace(
        &self,
        place: &VotePlace,
        record: Vec<u8>,
        within: Duration,
    ) -> BoxFuture<Result<bool, String>> {
        if is_fence(place) {
            return Box::pin(std::future::ready(self.fence.replace(record)));
        }
        let opened = self.open(place);
        Box::pin(async move {
            let opened = opened?;
            let expected = opened.version.lock().unwrap_or_else(PoisonError::into_inner).take();
            let Some(expected) = expected else { return Ok(false) };
            let replaced = opened.storage.replace(&expected, &record, Instant::now() + within).await;
            let Replacement::Replaced(version) = replaced.map_err(|error| error.to_string())? else {
                return Ok(false);
            };
            *opened.version.lock().unwrap_or_else(PoisonError::into_inner) = Some(version);
            Ok(true)
        })
    }
}

/// The results of this node's checks of one place.
struct Checked {
    voter: NodeId,
    health: Health,
    /// The time of the latest check.
    at: Instant,
    /// The turn in which it was made.
    turn: u64,
}

/// What this node knows of the third vote.
#[derive(Default)]
pub struct ThirdVote {
    /// For the engine.
    pub places: Arc<Places>,
    checked: Mutex<Option<Checked>>,
}

impl ThirdVote {
    fn checked(&self) -> MutexGuard<'_, Option<Checked>> {
        self.checked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Another node asks for something, so it is not off.
    pub fn note_contact(&self) {
        self.places.fence.lock().end();
    }

    /// Whether this member is a place whose record could be read at the latest check. A place that is slow or refused a
    /// write still counts, so that a failover tries it; [`Self::problem`] tells whether that can be relied on.
    pub fn is_up(&self, id: NodeId) -> bool {
        let is_missing = self.places.fence.lock().is_missing();
        // A confirmed fence counts even if the last check of the devices has failed.
        let is_held = self.places.fence.is_held();
        !is_missing
            && self.checked().as_ref().is_some_and(|checked| {
                checked.voter == id && (is_held || checked.health.read_error.is_none())
            })
    }

    /// Why this node cannot rely on the place: it cannot be read, cannot be written, or is too slow.
    pub fn problem(&self) -> Option<String> {
        self.checked().as_ref()?.health.problem()
    }
}

/// The alarm for a vote on one of several partitions of a disk, which `quorum set` of earlier releases accepted.
pub(crate) fn alarms(node: &Node) -> Vec<api::Alarm> {
    let shares_disk = node.third_vote.checked().as_ref().is_some_and(|checked| checked.health.shares_disk);
    let alarm = shares_disk.then(|| api::Alarm {
        event: events::ThirdVoteUnusable::ENTRY.id,
        node: node.name().to_string(),
        text: "the third vote is on a disk with other partitions, which therefore cannot be reserved; move it to a \
               disk of its own: `steadfast quorum set disk:DEVICE`"
            .to_owned(),
    });
    alarm.into_iter().collect()
}

/// Updates the health of the place `voter`, and raises an event if that makes it unreliable.
fn update_health(node: &Node, (voter, place): (NodeId, &VotePlace), update: impl FnOnce(&mut Health)) {
    let new_problem = {
        let mut checked = node.third_vote.checked();
        let Some(checked) = checked.as_mut().filter(|checked| checked.voter == voter) else { return };
        let was_reliable = checked.health.problem().is_none();
        update(&mut checked.health);
        checked.health.problem().filter(|_| was_reliable)
    };
    if let Some(problem) = new_problem {
        node.log.raise(events::ThirdVoteUnusable { place: place.at.clone(), problem });
    }
}

/// Checks the place in this node's turn, for ever.
pub async fn check(node: Arc<Node>) {
    let mut numbered = Instant::now();
    loop {
        clock::beat(LOOK).await;
        let Some(engine) = node.engine() else { continue };
        let state = engine.state();
        let Some((voter, place)) = state.vote_place() else {
            *node.third_vote.checked() = None;
            continue;
        };
        let turn = clock::wall().unix_ms() / CHECK_MS;
        if !is_due(&node, &state, voter, turn) {
            continue;
        }
        check_once(&node, &engine, (voter, place), turn).await;
        let has_failed =
            node.third_vote.checked().as_ref().is_some_and(|last| last.health.renumber_error.is_some());
        let is_outdated = numbered.elapsed() > RENUMBER && engine.standing().role == Role::Leader;
        if (has_failed || is_outdated) && !is_fence(place) && node.third_vote.is_up(voter) {
            numbered = Instant::now();
            renumber(&node, &engine, (voter, place)).await;
        }
    }
}

/// Whether it is time to ask: at once where nothing is known yet, then in this node's turn.
fn is_due(node: &Node, state: &ClusterState, voter: NodeId, turn: u64) -> bool {
    // Whether a node is up depends on the last check, so that is not locked yet.
    let there: Vec<&NodeId> = state.nodes.keys().filter(|id| node.is_up(**id)).collect();
    let checked = node.third_vote.checked();
    let Some(last) = checked.as_ref().filter(|last| last.voter == voter) else { return true };
    let place = there.iter().position(|id| Some(**id) == node.id()).unwrap_or(0);
    let is_own_turn = turn % (there.len().max(1) as u64) == place as u64;
    let awaits = node.confirmation.is_awaited.load(Ordering::Relaxed);
    let early = if awaits { Some(CHECK_SOON) } else { last.health.early_check_interval() };
    (is_own_turn && last.turn != turn) || early.is_some_and(|interval| last.at.elapsed() > interval)
}

/// Reads the record and, if that succeeds, probes whether it could be written in time.
async fn check_once(node: &Node, engine: &TheEngine, (voter, place): (NodeId, &VotePlace), turn: u64) {
    let read_error = problem_of(node, engine, place).await;
    let is_readable = read_error.is_none();
    let new_problem = {
        let mut checked = node.third_vote.checked();
        let last = checked.take().filter(|last| last.voter == voter);
        let mut health = last.map(|last| last.health).unwrap_or_default();
        let new_problem = read_error.clone().filter(|_| health.problem().is_none());
        health.read_error = read_error;
        *checked = Some(Checked { voter, health, at: Instant::now(), turn });
        new_problem
    };
    if let Some(problem) = new_problem {
        node.log.raise(events::ThirdVoteUnusable { place: place.at.clone(), problem });
    }
    // Fence devices have no record to write, and know nothing of what other nodes have done.
    if is_fence(place) {
        return;
    }
    let places = &node.third_vote.places;
    if is_readable {
        // Whoever forces a quorum replaces the record first.
        node.confirmation.is_given.store(true, Ordering::Relaxed);
        let probe = places.probe(place).await.map_err(|error| without_place(place, &error));
        let (has_succeeded, timers) = (probe.is_ok(), node.timers());
        update_health(node, (voter, place), |health| health.record_probe(probe, &timers));
        if has_succeeded {
            return;
        }
    }
    if let Err(error) = places.reload(place, VoteStorage::reconnect).await {
        tracing::info!(%error, "the connection to the third vote was not renewed");
    }
}

/// Why the record cannot be read now, or the fence devices cannot be used.
async fn problem_of(node: &Node, engine: &TheEngine, place: &VotePlace) -> Option<String> {
    if is_fence(place) {
        return fence_vote::problem(node, &engine.state());
    }
    let reloaded = node.third_vote.places.reload(place, VoteStorage::reload_credentials).await;
    let unreadable = engine.check_vote_place(place, LIMIT).await.err()?;
    // A bad credentials file is harmless while the previous keys work, and the likely cause when they do not.
    Some(without_place(place, &reloaded.err().unwrap_or(unreadable)))
}

/// A reason that does not begin with the place, which is named beside it.
fn without_place(place: &VotePlace, why: &str) -> String {
    let rest = why.strip_prefix(place.at.as_str());
    rest.map_or_else(
        || why.to_owned(),
        |rest| rest.strip_prefix(": ").map_or_else(|| format!("it{rest}"), str::to_owned),
    )
}

/// Raises the number of the record, then the one that the database knows. Returns whether both were raised.
async fn renumber(node: &Node, engine: &TheEngine, (voter, place): (NodeId, &VotePlace)) -> bool {
    let number = engine.raise_vote_number(place, LIMIT).await;
    let error = number.as_ref().err().map(|error| without_place(place, error));
    update_health(node, (voter, place), |health| health.renumber_error = error);
    let raised = match number {
        Ok(number) => {
            let command = Command::NumberVotePlace { node: voter, number };
            let written = node.write(Actor::Node(node.name().clone()), command).await;
            written.map(drop).map_err(|problem| problem.to_string())
        }
        Err(problem) => Err(problem),
    };
    if let Err(problem) = &raised {
        tracing::info!(%problem, "the third vote's record has no new number yet; it is tried again");
    }
    raised.is_ok()
}

/// Before the voters are changed to `chosen`: a place that gets its vote back has a new number first, so that no copy from
/// before can vote. Returns whether the voters may be changed.
pub(crate) async fn prepare(
    node: &Node,
    engine: &TheEngine,
    standing: &Standing,
    state: &ClusterState,
    chosen: &BTreeSet<NodeId>,
) -> bool {
    let Some((voter, place)) = state.vote_place() else { return true };
    let gets_it_back = chosen.contains(&voter) && !standing.voters.contains(&voter) && !is_fence(place);
    !gets_it_back || renumber(node, engine, (voter, place)).await
}

/// Whether a node answers its leader well enough to be counted on. Without a program that votes beside the leader, each
/// lease costs an access while the other is away, so it is left out sooner.
pub(crate) fn is_answering(node: &Node, standing: &Standing, state: &ClusterState, id: NodeId) -> bool {
    let costs_an_access = state.vote_place().is_some_and(|(_, place)| !is_fence(place));
    let is_counted_on = !costs_an_access || id == standing.node || !state.nodes.contains_key(&id);
    if is_counted_on {
        return true;
    }
    let age = standing.peers.get(&id).and_then(|peer| peer.answered_age);
    age.is_some_and(|age| age <= node.timers().election_max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_names_its_place_once() {
        let place =
            VotePlace { at: "dir:/votes".to_owned(), credentials: None, record: String::new(), number: 1 };
        for (why, expect) in [
            ("dir:/votes did not answer in time", "it did not answer in time"),
            ("dir:/votes: permission denied", "permission denied"),
            ("its record is gone", "its record is gone"),
        ] {
            assert_eq!(without_place(&place, why), expect);
        }
    }
}

//! The third vote of two nodes in a place that runs no code: the engine's way to it, and whether it can be relied on.
//!
//! * `settings`: how people set it, see it and clear it. `fence_vote`: fence devices that have it.

pub mod fence_vote;
pub mod settings;

use crate::node::{Node, TheEngine};
use fence_vote::{SharedVote, is_fence};
use model::NodeId;
use model::stored::{Actor, ClusterState, Command, VotePlace};
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use store::engine::{BoxFuture, Role, Standing, VotePlaces};
use tokio::time::Instant;
use vote_storage::{Place, Replacement, Version, VoteStorage};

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

/// An open place, and the version of its record that this node has seen last.
struct OpenPlace {
    storage: VoteStorage,
    version: Mutex<Option<Version>>,
}

/// The way to the records of third votes.
#[derive(Default)]
pub struct Places {
    /// The place that is open, by its text.
    open: Mutex<BTreeMap<String, Arc<OpenPlace>>>,
    fence: SharedVote,
}

impl Places {
    fn open(&self, place: &VotePlace) -> Result<Arc<OpenPlace>, String> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = open.get(&place.at) {
            return Ok(Arc::clone(known));
        }
        let parsed = Place::parse(&place.at).map_err(|error| error.to_string())?;
        let credentials = place.credentials.as_ref().map(model::AbsolutePath::as_path);
        let storage = parsed.open(credentials).map_err(|error| error.to_string())?;
        let opened = Arc::new(OpenPlace { storage, version: Mutex::default() });
        // A former place needs no connection any more.
        open.clear();
        open.insert(place.at.clone(), Arc::clone(&opened));
        Ok(opened)
    }

    /// Forgets the keys of an object store, so that the next access reads them anew.
    fn forget_keys(&self) {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|at, _| !at.starts_with("s3:"));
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

/// The result of the last check.
struct Checked {
    voter: NodeId,
    problem: Option<String>,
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

    /// Whether this member is a place that answered when it was asked last.
    pub fn is_up(&self, id: NodeId) -> bool {
        let is_missing = self.places.fence.lock().is_missing();
        // A confirmed fence counts even if the last check of the devices has failed.
        let is_held = self.places.fence.is_held();
        !is_missing
            && self
                .checked()
                .as_ref()
                .is_some_and(|checked| checked.voter == id && (is_held || checked.problem.is_none()))
    }

    /// Why the place cannot be relied on.
    pub fn problem(&self) -> Option<String> {
        self.checked().as_ref()?.problem.clone()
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
        if numbered.elapsed() > RENUMBER && !is_fence(place) && engine.standing().role == Role::Leader {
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
    (is_own_turn && last.turn != turn) || (awaits && last.at.elapsed() > CHECK_SOON)
}

async fn check_once(node: &Node, engine: &TheEngine, (voter, place): (NodeId, &VotePlace), turn: u64) {
    let problem = problem_of(node, engine, place).await;
    if is_fence(place) {
        // They know nothing of what other nodes have done.
    } else if problem.is_none() {
        // Whoever forces a quorum replaces the record first.
        node.confirmation.is_given.store(true, Ordering::Relaxed);
    } else {
        node.third_vote.places.forget_keys();
    }
    let checked = Checked { voter, problem: problem.clone(), at: Instant::now(), turn };
    let before = node.third_vote.checked().replace(checked);
    let was_well = before.is_none_or(|before| before.voter != voter || before.problem.is_none());
    if let Some(problem) = problem.filter(|_| was_well) {
        node.log.raise(events::ThirdVoteUnusable { place: place.at.clone(), problem });
    }
}

/// Why a place could not vote if it had to.
async fn problem_of(node: &Node, engine: &TheEngine, place: &VotePlace) -> Option<String> {
    if is_fence(place) {
        return fence_vote::problem(node, &engine.state());
    }
    engine.check_vote_place(place, LIMIT).await.err().map(|why| without_place(place, &why))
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
    let raised = match engine.raise_vote_number(place, LIMIT).await {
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

//! Tiebreakers without a process: a file share, disk or cloud witness, or the fence devices. This module gives the
//! engine access to the vote record, and checks periodically that the tiebreaker is reliable.
//!
//! * `settings`: setting, showing and clearing the tiebreaker.
//! * `fence_vote`: fence devices as the tiebreaker.
//! * `health`: evaluates the results of the checks.

pub mod fence_vote;
mod health;
pub mod settings;

use crate::node::{Node, NodeEngine};
use fence_vote::{SharedVote, is_fence};
use health::Health;
use model::NodeId;
use model::stored::{Actor, ClusterState, Command, VotePlace};
use node_data::clock;
use nonpoison::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use store::engine::{BoxFuture, RaftStatus, Role, VotePlaceError, VotePlaces};
use tokio::time::Instant;
use vote_storage::{Probe, ReplaceOutcome, StorageError, Version, VoteLocation, VoteStorage};

/// The interval at which this node determines whether a check is due.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The interval between checks, in milliseconds. The nodes that are up take turns.
const CHECK_INTERVAL_MS: u64 = 10_000;

/// The check interval while this node, as the sole voter, waits for confirmation from the tiebreaker.
const CONFIRMATION_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The timeout for one access to the tiebreaker's storage.
pub(crate) const ACCESS_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval at which the record's sequence number is raised. A restored copy with an older number cannot vote.
const RENUMBER_INTERVAL: Duration = Duration::from_secs(3600);

/// The limit of open locations: the active tiebreaker, and one that `quorum set` is testing.
const OPEN_LOCATIONS_MAX: usize = 2;

/// An open tiebreaker location, and the version of its record that this node has last seen.
struct OpenLocation {
    storage: VoteStorage,
    version: Mutex<Option<Version>>,
}

/// The address of a location, and its credentials file.
type LocationKey = (String, Option<model::AbsolutePath>);

/// Provides access to the vote records of tiebreakers.
#[derive(Default)]
pub struct VoteLocations {
    open: Mutex<BTreeMap<LocationKey, Arc<OpenLocation>>>,
    fence: SharedVote,
}

impl VoteLocations {
    fn open(&self, place: &VotePlace) -> Result<Arc<OpenLocation>, VotePlaceError> {
        let mut open = self.open.lock();
        let key = (place.at.clone(), place.credentials.clone());
        if let Some(known) = open.get(&key) {
            return Ok(Arc::clone(known));
        }
        let parsed = VoteLocation::parse(&place.at).map_err(VotePlaceError::storage)?;
        let credentials = place.credentials.as_ref().map(model::AbsolutePath::as_path);
        let storage = parsed.open(credentials).map_err(VotePlaceError::storage)?;
        let opened = Arc::new(OpenLocation { storage, version: Mutex::default() });
        if open.len() >= OPEN_LOCATIONS_MAX {
            open.clear();
        }
        open.insert(key, Arc::clone(&opened));
        Ok(opened)
    }

    /// Calls `reload` on a blocking thread, to make an open location reread local files.
    async fn reload(
        &self,
        place: &VotePlace,
        reload: fn(&VoteStorage) -> Result<(), StorageError>,
    ) -> Result<(), VotePlaceError> {
        let opened = self.open(place)?;
        let reloaded = scheduling::spawn_blocking(move || reload(&opened.storage)).await;
        reloaded.map_err(VotePlaceError::storage)?.map_err(VotePlaceError::storage)
    }

    /// Tests that this node can write to the location, and measures the latency.
    async fn probe(&self, place: &VotePlace) -> Result<Probe, VotePlaceError> {
        self.open(place)?
            .storage
            .probe(Instant::now() + ACCESS_TIMEOUT)
            .await
            .map_err(VotePlaceError::storage)
    }
}

impl VotePlaces for VoteLocations {
    fn read(
        &self,
        place: &VotePlace,
        within: Duration,
    ) -> BoxFuture<Result<Option<Vec<u8>>, VotePlaceError>> {
        if is_fence(place) {
            return Box::pin(std::future::ready(self.fence.read()));
        }
        let opened = self.open(place);
        Box::pin(async move {
            let opened = opened?;
            let found = opened.storage.read(Instant::now() + within).await;
            let found = found.map_err(VotePlaceError::storage)?;
            *opened.version.lock() = Some(found.version);
            Ok(found.record)
        })
    }

    fn replace(
        &self,
        place: &VotePlace,
        record: Vec<u8>,
        within: Duration,
    ) -> BoxFuture<Result<bool, VotePlaceError>> {
        if is_fence(place) {
            return Box::pin(std::future::ready(self.fence.replace(record)));
        }
        let opened = self.open(place);
        Box::pin(async move {
            let opened = opened?;
            let expected = opened.version.lock().take();
            let Some(expected) = expected else { return Ok(false) };
            let replaced = opened.storage.replace(&expected, &record, Instant::now() + within).await;
            let ReplaceOutcome::Replaced(version) = replaced.map_err(VotePlaceError::storage)? else {
                return Ok(false);
            };
            *opened.version.lock() = Some(version);
            Ok(true)
        })
    }
}

/// The results of this node's checks of one tiebreaker.
struct CheckResults {
    voter: NodeId,
    health: Health,
    /// The time of the latest check.
    at: Instant,
    /// The turn of the latest check: the wall clock time divided by the check interval.
    turn: u64,
}

/// The state of the tiebreaker as known to this node.
#[derive(Default)]
pub struct TiebreakerState {
    /// The engine's access to the vote record.
    pub locations: Arc<VoteLocations>,
    checked: Mutex<Option<CheckResults>>,
}

impl TiebreakerState {
    fn lock_check_result(&self) -> MutexGuard<'_, Option<CheckResults>> {
        self.checked.lock()
    }

    /// Records a request from another node. That node is evidently powered on, so the fence devices' vote is revoked.
    pub fn record_peer_contact(&self) {
        self.locations.fence.lock().end();
    }

    /// Whether this member is a tiebreaker whose record was readable at the latest check. One that is slow or rejected
    /// a write still counts, so that a failover tries it; [`Self::problem`] reports whether it is reliable.
    pub fn is_up(&self, id: NodeId) -> bool {
        let is_missing = self.locations.fence.lock().is_missing();
        // A confirmed fence counts even if the last check of the devices has failed.
        let is_held = self.locations.fence.is_held();
        !is_missing
            && self.lock_check_result().as_ref().is_some_and(|checked| {
                checked.voter == id && (is_held || checked.health.read_error.is_none())
            })
    }

    /// The reason why the tiebreaker is unreliable: it cannot be read, cannot be written, or is too slow.
    pub fn problem(&self) -> Option<String> {
        self.lock_check_result().as_ref()?.health.problem()
    }
}

/// The alarm for a disk witness on one of several partitions of a disk, which earlier releases accepted.
pub(crate) fn shared_disk_alarms(node: &Node) -> Vec<api::Alarm> {
    let shares_disk =
        node.tiebreaker.lock_check_result().as_ref().is_some_and(|checked| checked.health.shares_disk);
    let alarm = shares_disk.then(|| api::Alarm {
        event: events::ThirdVoteUnusable::ENTRY.id,
        node: node.name().to_string(),
        text: "the disk witness shares its disk with other partitions, which therefore cannot be reserved; move it to \
               a dedicated disk with `steadfast quorum set disk:DEVICE`"
            .to_owned(),
    });
    alarm.into_iter().collect()
}

/// Updates the health of the tiebreaker `voter`, and logs an event if that makes it unreliable.
fn update_health(node: &Node, (voter, place): (NodeId, &VotePlace), update: impl FnOnce(&mut Health)) {
    let new_problem = {
        let mut checked = node.tiebreaker.lock_check_result();
        let Some(checked) = checked.as_mut().filter(|checked| checked.voter == voter) else { return };
        let was_reliable = checked.health.problem().is_none();
        update(&mut checked.health);
        checked.health.problem().filter(|_| was_reliable)
    };
    if let Some(problem) = new_problem {
        node.log.raise(events::ThirdVoteUnusable { place: place.at.clone(), problem });
    }
}

/// Checks the tiebreaker whenever a check is due. Never returns.
pub async fn run_checks(node: Arc<Node>) {
    let mut renumbered_at = Instant::now();
    loop {
        clock::next_poll(POLL_INTERVAL).await;
        let Some(engine) = node.engine() else { continue };
        let state = engine.state();
        let Some((voter, place)) = state.vote_place() else {
            *node.tiebreaker.lock_check_result() = None;
            continue;
        };
        let turn = clock::wall().unix_ms() / CHECK_INTERVAL_MS;
        if !is_due(&node, &state, voter, turn) {
            continue;
        }
        check_once(&node, &engine, (voter, place), turn).await;
        let has_failed = node
            .tiebreaker
            .lock_check_result()
            .as_ref()
            .is_some_and(|last| last.health.renumber_error.is_some());
        let is_outdated =
            renumbered_at.elapsed() > RENUMBER_INTERVAL && engine.raft_status().role == Role::Leader;
        if (has_failed || is_outdated) && !is_fence(place) && node.tiebreaker.is_up(voter) {
            renumbered_at = Instant::now();
            raise_sequence_number(&node, &engine, (voter, place)).await;
        }
    }
}

/// Whether a check is due: immediately if there is no result yet, then in this node's turn or at an early interval.
fn is_due(node: &Node, state: &ClusterState, voter: NodeId, turn: u64) -> bool {
    // `is_up` locks the check results, so it must be called before they are locked here.
    let up_nodes: Vec<&NodeId> = state.nodes.keys().filter(|id| node.is_up(**id)).collect();
    let checked = node.tiebreaker.lock_check_result();
    let Some(last) = checked.as_ref().filter(|last| last.voter == voter) else { return true };
    let position = up_nodes.iter().position(|id| Some(**id) == node.id()).unwrap_or(0);
    let is_own_turn = turn % (up_nodes.len().max(1) as u64) == position as u64;
    let awaits = node.confirmation.is_awaited.load(Ordering::Relaxed);
    let early = if awaits { Some(CONFIRMATION_CHECK_INTERVAL) } else { last.health.early_check_interval() };
    (is_own_turn && last.turn != turn) || early.is_some_and(|interval| last.at.elapsed() > interval)
}

/// Reads the record and, if that succeeds, probes whether it could be written in time.
async fn check_once(node: &Node, engine: &NodeEngine, (voter, place): (NodeId, &VotePlace), turn: u64) {
    let read_error = check_readable(node, engine, place).await;
    let is_readable = read_error.is_none();
    let new_problem = {
        let mut checked = node.tiebreaker.lock_check_result();
        let last = checked.take().filter(|last| last.voter == voter);
        let mut health = last.map(|last| last.health).unwrap_or_default();
        let new_problem = read_error.clone().filter(|_| health.problem().is_none());
        health.read_error = read_error;
        *checked = Some(CheckResults { voter, health, at: Instant::now(), turn });
        new_problem
    };
    if let Some(problem) = new_problem {
        node.log.raise(events::ThirdVoteUnusable { place: place.at.clone(), problem });
    }
    // Fence devices have no record to write, and cannot show whether another node has forced quorum.
    if is_fence(place) {
        return;
    }
    let places = &node.tiebreaker.locations;
    if is_readable {
        // Forcing quorum replaces the record first, so a valid record confirms that this node was not replaced.
        node.confirmation.is_given.store(true, Ordering::Relaxed);
        let probe = places.probe(place).await;
        let (has_succeeded, timers) = (probe.is_ok(), node.timers());
        update_health(node, (voter, place), |health| match probe {
            Ok(probe) => health.record_probe(probe, &timers),
            Err(error) => health.record_failed_probe(strip_location(place, &error)),
        });
        if has_succeeded {
            return;
        }
    }
    if let Err(error) = places.reload(place, VoteStorage::reconnect).await {
        tracing::info!(%error, "could not reconnect to the tiebreaker");
    }
}

/// The reason why the record cannot be read now, or why the fence devices cannot be used.
async fn check_readable(node: &Node, engine: &NodeEngine, place: &VotePlace) -> Option<String> {
    if is_fence(place) {
        return fence_vote::problem(node, &engine.state());
    }
    let reloaded = node.tiebreaker.locations.reload(place, VoteStorage::reload_credentials).await;
    let unreadable = engine.check_vote_place(place, ACCESS_TIMEOUT).await.err()?;
    // A bad credentials file is harmless while the previous keys work, and the likely cause when they do not.
    Some(strip_location(place, &reloaded.err().unwrap_or(unreadable)))
}

/// Removes the location from the start of an error message, for callers that print the location themselves.
fn strip_location(place: &VotePlace, error: &VotePlaceError) -> String {
    let message = error.to_string();
    let rest = message.strip_prefix(place.at.as_str());
    rest.map_or_else(
        || message.clone(),
        |rest| rest.strip_prefix(": ").map_or_else(|| format!("it{rest}"), str::to_owned),
    )
}

/// A failure to raise the sequence number, in the record or in the database.
#[derive(Debug, thiserror::Error)]
enum RenumberError {
    #[error(transparent)]
    Record(#[from] VotePlaceError),
    #[error(transparent)]
    Database(#[from] crate::WriteError),
}

/// Raises the sequence number in the record, and then in the database. Returns whether both were raised.
async fn raise_sequence_number(
    node: &Node,
    engine: &NodeEngine,
    (voter, place): (NodeId, &VotePlace),
) -> bool {
    let number = engine.raise_vote_number(place, ACCESS_TIMEOUT).await;
    let error = number.as_ref().err().map(|error| strip_location(place, error));
    update_health(node, (voter, place), |health| health.renumber_error = error);
    let raised: Result<(), RenumberError> = async {
        let command = Command::NumberVotePlace { node: voter, number: number? };
        node.write(Actor::Node(node.name().clone()), command).await?;
        Ok(())
    }
    .await;
    if let Err(problem) = &raised {
        tracing::info!(%problem, "could not raise the sequence number of the tiebreaker's record; retrying");
    }
    raised.is_ok()
}

/// Prepares a change of the voters to `chosen`. A tiebreaker that regains its vote is renumbered first, so that an
/// older copy of its record cannot vote. Returns whether the change may proceed.
pub(crate) async fn prepare_voter_change(
    node: &Node,
    engine: &NodeEngine,
    raft_status: &RaftStatus,
    state: &ClusterState,
    chosen: &BTreeSet<NodeId>,
) -> bool {
    let Some((voter, place)) = state.vote_place() else { return true };
    let regains_vote = chosen.contains(&voter) && !raft_status.voters.contains(&voter) && !is_fence(place);
    !regains_vote || raise_sequence_number(node, engine, (voter, place)).await
}

/// Whether a node responds to the leader promptly enough to remain a voter. With a storage tiebreaker, each lease
/// renewal costs a storage access while the other node is absent, so an unresponsive node is removed sooner.
pub(crate) fn is_responsive(node: &Node, raft_status: &RaftStatus, state: &ClusterState, id: NodeId) -> bool {
    let costs_an_access = state.vote_place().is_some_and(|(_, place)| !is_fence(place));
    let is_counted_on = !costs_an_access || id == raft_status.node || !state.nodes.contains_key(&id);
    if is_counted_on {
        return true;
    }
    let age = raft_status.peers.get(&id).and_then(|peer| peer.response_age);
    age.is_some_and(|age| age <= node.timers().election_max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn location_prefix_is_stripped_from_errors() {
        let place =
            VotePlace { at: "dir:/votes".to_owned(), credentials: None, record: String::new(), number: 1 };
        for (message, expect) in [
            ("dir:/votes did not answer in time", "it did not answer in time"),
            ("dir:/votes: permission denied", "permission denied"),
            ("its record is gone", "its record is gone"),
        ] {
            assert_eq!(strip_location(&place, &VotePlaceError::storage(message)), expect);
        }
    }
}

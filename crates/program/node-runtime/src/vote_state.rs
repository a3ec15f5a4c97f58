//! What this node knows about a tiebreaker without a process, and the engine's access to its vote record. The module
//! `tiebreaker` keeps it current.

pub(crate) mod health;

use health::Health;
use membership::fence_vote::FenceVote;
pub(crate) use membership::fence_vote::{FENCE_LOCATION, is_fence};
use model::NodeId;
use model::stored::VotePlace;
use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use store::engine::{BoxFuture, VotePlaceError, VotePlaces};
use tokio::time::Instant;
use vote_storage::{Probe, ReplaceOutcome, StorageError, Version, VoteLocation, VoteStorage};

/// The vote, shared with the engine.
#[derive(Default)]
pub struct SharedVote(Mutex<FenceVote>);

impl SharedVote {
    pub(crate) fn lock(&self) -> MutexGuard<'_, FenceVote> {
        self.0.lock()
    }

    /// Whether this node has the vote, because the other node is powered off.
    pub(crate) fn is_held(&self) -> bool {
        self.lock().record().is_some()
    }

    pub(crate) fn read(&self) -> Result<Option<Vec<u8>>, VotePlaceError> {
        self.lock().record().map(|record| Some(record.to_vec())).ok_or(VotePlaceError::NotPoweredOff)
    }

    pub(crate) fn replace(&self, record: Vec<u8>) -> Result<bool, VotePlaceError> {
        if self.lock().replace_record(record) { Ok(true) } else { Err(VotePlaceError::NotPoweredOff) }
    }
}

/// The timeout for one access to the tiebreaker's storage.
pub(crate) const ACCESS_TIMEOUT: Duration = Duration::from_secs(5);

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
    pub(crate) fence: SharedVote,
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
    pub(crate) async fn reload(
        &self,
        place: &VotePlace,
        reload: fn(&VoteStorage) -> Result<(), StorageError>,
    ) -> Result<(), VotePlaceError> {
        let opened = self.open(place)?;
        let reloaded = scheduling::spawn_blocking(move || reload(&opened.storage)).await;
        reloaded.map_err(VotePlaceError::storage)?.map_err(VotePlaceError::storage)
    }

    /// Tests that this node can write to the location, and measures the latency.
    pub(crate) async fn probe(&self, place: &VotePlace) -> Result<Probe, VotePlaceError> {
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
pub(crate) struct CheckResults {
    pub(crate) voter: NodeId,
    pub(crate) health: Health,
    /// The time of the latest check.
    pub(crate) at: Instant,
    /// The turn of the latest check: the wall clock time divided by the check interval.
    pub(crate) turn: u64,
}

/// The state of the tiebreaker as known to this node.
#[derive(Default)]
pub struct TiebreakerState {
    /// The engine's access to the vote record.
    pub locations: Arc<VoteLocations>,
    checked: Mutex<Option<CheckResults>>,
}

impl TiebreakerState {
    pub(crate) fn lock_check_result(&self) -> MutexGuard<'_, Option<CheckResults>> {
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

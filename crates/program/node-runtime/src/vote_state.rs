//! What this node knows about a tiebreaker without a process, and the engine's access to its vote record. The module
//! `tiebreaker` keeps it current.

pub(crate) mod health;

use execution::forecast::TiebreakerSite;
use health::Health;
use membership::fence_vote::FenceVote;
pub(crate) use membership::fence_vote::{FENCE_LOCATION, is_fence};
use model::NodeId;
use model::stored::VotePlace;
use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use store::engine::{BoxFuture, RecordHistory, VotePlaceError, VotePlaces};
use tokio::time::Instant;
use vote_storage::{
    INVALIDATED_RECORD, Probe, ReplaceOutcome, Server, StorageError, Version, VoteLocation, VoteStorage,
};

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

/// How long one verification of the storage's conditional writes covers further writes. It costs a new connection, which
/// is too slow for every heartbeat. A leader needs the tiebreaker's vote for a few heartbeats only.
const VERIFICATION_VALIDITY: Duration = Duration::from_secs(2);

const INVALIDATED_TEXT: &str = "the vote record was invalidated, because the storage accepted a write whose condition \
    was false (it ignores If-Match or COMPARE AND WRITE); repair the storage, then run `steadfast quorum set` again";

/// The limit of open locations: the active tiebreaker, and the one that it has just replaced.
const OPEN_LOCATIONS_MAX: usize = 2;

/// An open tiebreaker location, and the version of its record that this node has last seen.
struct OpenLocation {
    storage: VoteStorage,
    version: Mutex<Option<Version>>,
    /// When the storage last rejected a write with a false condition, before an update by this node.
    verified_at: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

impl OpenLocation {
    /// Verifies that the storage enforces the condition of a write, unless that has just been done. The verification
    /// completes even if the caller gives up, so that the caller's next attempt can use it.
    async fn require_enforced_conditions(self: &Arc<Self>) -> Result<(), VotePlaceError> {
        let mut verified_at = Arc::clone(&self.verified_at).lock_owned().await;
        if verified_at.is_some_and(|at| at.elapsed() < VERIFICATION_VALIDITY) {
            return Ok(());
        }
        let opened = Arc::clone(self);
        let verification = scheduling::spawn(async move {
            let verified = opened.storage.verify_condition(Instant::now() + ACCESS_TIMEOUT).await;
            *verified_at = verified.is_ok().then(Instant::now);
            verified.map_err(VotePlaceError::storage)
        });
        verification.await.map_err(VotePlaceError::storage)?
    }
}

/// The address of a location, and its credentials file.
type LocationKey = (String, Option<model::AbsolutePath>);

/// Provides access to the vote records of tiebreakers.
#[derive(Default)]
pub struct VoteLocations {
    open: Mutex<BTreeMap<LocationKey, Arc<OpenLocation>>>,
    /// Outlives the engine and the open locations.
    pub(crate) history: Arc<Mutex<RecordHistory>>,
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
        let opened =
            Arc::new(OpenLocation { storage, version: Mutex::default(), verified_at: Arc::default() });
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

    /// Tests that this node can write to the location, measures the latency, and identifies the server.
    pub(crate) async fn probe(&self, place: &VotePlace) -> Result<(Probe, Server), VotePlaceError> {
        let (opened, deadline) = (self.open(place)?, Instant::now() + ACCESS_TIMEOUT);
        let probe = opened.storage.probe(deadline).await.map_err(VotePlaceError::storage)?;
        Ok((probe, opened.storage.server(deadline).await.map_err(VotePlaceError::storage)?))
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
        let (opened, history, place) = (self.open(place), Arc::clone(&self.history), place.clone());
        Box::pin(async move {
            let (opened, deadline) = (opened?, Instant::now() + within);
            let found = opened.storage.read(deadline).await.map_err(VotePlaceError::storage)?;
            if found.record.as_deref() == Some(INVALIDATED_RECORD) {
                return Err(VotePlaceError::storage(INVALIDATED_TEXT));
            }
            let marked = found.record.as_ref().and_then(|record| history.lock().observe(&place, record));
            let Some(marked) = marked else {
                *opened.version.lock() = Some(found.version);
                return Ok(found.record);
            };
            // The other nodes may never have seen the newer record. After a conflict or an error, the next read retries.
            if let Err(error) = opened.storage.replace(&found.version, &marked, deadline).await {
                tracing::warn!(%error, "could not mark the tiebreaker's record as rolled back");
            }
            Ok(Some(marked))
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
        let (opened, history, place) = (self.open(place), Arc::clone(&self.history), place.clone());
        Box::pin(async move {
            let opened = opened?;
            opened.require_enforced_conditions().await?;
            let expected = opened.version.lock().take();
            let Some(expected) = expected else { return Ok(false) };
            let replaced = opened.storage.replace(&expected, &record, Instant::now() + within).await;
            let ReplaceOutcome::Replaced(version) = replaced.map_err(VotePlaceError::storage)? else {
                return Ok(false);
            };
            *opened.version.lock() = Some(version);
            history.lock().observe(&place, &record);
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
    /// Held by `quorum force`, which overrules the leader in the record, until it has evicted the tiebreaker.
    pub(crate) overruled: tokio::sync::RwLock<()>,
    /// Where this node last found the tiebreaker; `None` if there is none, or if that is not known yet.
    pub(crate) site: Mutex<Option<TiebreakerSite>>,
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

#[cfg(test)]
mod tests {
    use super::*;
    use store::engine::first_vote_record;

    #[tokio::test]
    async fn node_that_notices_a_rollback_marks_the_record_for_the_others() {
        let dir = tempfile::tempdir().unwrap();
        let at = format!("dir:{}", dir.path().display());
        let place = VotePlace { at, credentials: None, record: "a".to_owned(), number: 1 };
        let (node, other, timeout) =
            (VoteLocations::default(), VoteLocations::default(), Duration::from_secs(60));
        for number in [1, 2] {
            node.read(&place, timeout).await.unwrap();
            let record = first_vote_record(&VotePlace { number, ..place.clone() });
            assert!(node.replace(&place, record, timeout).await.unwrap());
        }
        std::fs::remove_file(dir.path().join(format!("vote-{:020}", 2))).unwrap();
        for reader in [&node, &other] {
            let record = reader.read(&place, timeout).await.unwrap().unwrap();
            assert_eq!(store::engine::vote_record_name(&record).as_deref(), Some("a rolled back"));
        }
    }
}

//! The footprints of services. A node records those of its own, and copies the others from their owners, so that it has
//! them when an owner is lost. A file in the runtime directory keeps them across a restart of the daemon.

use super::{LocalResources, with_runner};
use crate::tasks::off_thread;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use execution::observation::files::FileContent;
use execution::observation::{OBSERVATION_PROTOCOL, ServiceFootprint, ServiceKind, footprint_version};
use model::stored::ClusterState;
use model::{NodeId, Revision};
use node_data::clock;
use nonpoison::Mutex;
use resource_api::ResourceId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The interval at which this node asks the next owner.
const FETCH_INTERVAL: Duration = Duration::from_secs(6);

const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the footprints of the services that the peer runs, unless they still have the given tag. Since protocol 5.
pub const FOOTPRINTS: PeerEndpoint<Peer, Option<u64>, Option<OwnFootprints>> =
    PeerEndpoint::new("/peer/v1/footprints");

const FILE_NAME: &str = "footprints.json";

/// The footprints of the services that one node runs.
#[derive(Debug, Serialize, Deserialize)]
pub struct OwnFootprints {
    /// Changes whenever they do.
    tag: u64,
    /// By runtime name.
    footprints: Vec<(ResourceId, Arc<ServiceFootprint>)>,
}

type ByResource = BTreeMap<ResourceId, Arc<ServiceFootprint>>;

pub(crate) type Snapshot = Arc<ByResource>;

/// The known footprints, by runtime name. A reader of normal priority uses a snapshot, and so holds no lock.
#[derive(Default)]
pub(crate) struct Footprints {
    known: Mutex<Snapshot>,
    /// The number of changes to `known`.
    change_count: AtomicU64,
    /// The input of `service_files`, for the services that run here.
    pub(super) usage: Mutex<Arc<BTreeMap<ResourceId, Arc<super::service_files::ServiceUsage>>>>,
}

impl Footprints {
    pub(crate) fn snapshot(&self) -> Snapshot {
        self.known.lock().clone()
    }
}

/// Changes the footprints, and tells the runner which services have listeners.
fn update_footprints(running: &Arc<LocalResources>, change: impl FnOnce(&mut ByResource)) {
    change(Arc::make_mut(&mut running.footprints.known.lock()));
    running.footprints.change_count.fetch_add(1, Ordering::SeqCst);
    let known = running.footprints.snapshot();
    let listening = known.iter().filter(|(_, footprint)| !footprint.listeners.is_empty());
    with_runner(running, |runner| {
        runner.set_listening_services(listening.map(|(id, _)| id.clone()).collect());
    });
}

/// Changes a part of each footprint. One of another version is replaced.
pub(super) fn amend_footprints<Part>(
    running: &Arc<LocalResources>,
    parts: Vec<(ResourceId, u64, Part)>,
    amend: impl Fn(&mut ServiceFootprint, Part),
) {
    if parts.is_empty() {
        return;
    }
    update_footprints(running, |footprints| {
        for (id, version, part) in parts {
            let known = footprints.remove(&id).filter(|it| it.version == version).map(Arc::unwrap_or_clone);
            let mut footprint = known.unwrap_or_else(|| ServiceFootprint { version, ..Default::default() });
            amend(&mut footprint, part);
            footprints.insert(id, Arc::new(footprint));
        }
    });
}

pub(super) fn discard_outdated(running: &Arc<LocalResources>, state: &ClusterState) {
    let is_current =
        |id: &ResourceId, it: &ServiceFootprint| footprint_version(state, id) == Some(it.version);
    if !running.footprints.snapshot().iter().all(|(id, footprint)| is_current(id, footprint)) {
        update_footprints(running, |footprints| footprints.retain(|id, footprint| is_current(id, footprint)));
    }
}

/// Adds the footprints that the previous daemon has saved. Without them, a service that has lost its listeners would
/// count as one that never had any.
pub(super) async fn restore_footprints(running: &Arc<LocalResources>) {
    let path = running.node.run_dir().join(FILE_NAME);
    let read = off_thread(move || -> io::Result<Vec<(ResourceId, Arc<ServiceFootprint>)>> {
        let Some(bytes) = optional_fs::read_bytes(path)? else { return Ok(Vec::new()) };
        Ok(serde_json::from_slice(&bytes)?)
    });
    let saved = read.await.unwrap_or_else(|error| {
        tracing::warn!(%error, "could not read the footprints of the services; they are learned again");
        Vec::new()
    });
    update_footprints(running, |footprints| {
        *footprints = saved.into_iter().chain(std::mem::take(footprints)).collect();
    });
}

/// Saves the footprints unless they are still those in `saved`, and returns them.
pub(super) async fn save_footprints(running: &LocalResources, saved: &Snapshot) -> Snapshot {
    let current = running.footprints.snapshot();
    if !Arc::ptr_eq(saved, &current) {
        let (path, footprints) = (running.node.run_dir().join(FILE_NAME), current.clone());
        let write = move || {
            let all = footprints.iter().map(|(id, footprint)| (id, without_digests(footprint)));
            file_store::write_unsynced(&path, serde_json::to_vec(&Vec::from_iter(all))?)
        };
        if let Err(error) = off_thread(write).await {
            tracing::warn!(%error, "could not save the footprints of the services");
        }
    }
    current
}

/// A short password could be guessed from the digest of its file, so digests stay in the memory of the members.
fn without_digests(footprint: &ServiceFootprint) -> ServiceFootprint {
    let mut saved = footprint.clone();
    for file in saved.files.values_mut().filter(|file| matches!(file.content, FileContent::Text(_))) {
        file.content = FileContent::Other;
    }
    saved
}

/// Serves [`FOOTPRINTS`].
pub fn list_own_footprints(
    running: &LocalResources,
    known_tag: Option<u64>,
) -> Result<Option<OwnFootprints>, crate::member::DatabaseClosed> {
    let change_count = running.footprints.change_count.load(Ordering::SeqCst);
    let (state, known) = (running.node.runtime_state()?, running.footprints.snapshot());
    let mut hasher = DefaultHasher::new();
    (running.node.incarnation().0, state.revision.0, change_count).hash(&mut hasher);
    let (tag, me) = (hasher.finish(), running.node.id());
    let own = known.iter().filter(|(id, _)| me.is_some_and(|me| is_owner(&state, id, me)));
    let own = own.map(|(id, footprint)| (id.clone(), footprint.clone()));
    Ok((known_tag != Some(tag)).then(|| OwnFootprints { tag, footprints: own.collect() }))
}

fn is_owner(state: &ClusterState, id: &ResourceId, node: NodeId) -> bool {
    state.groups.get(&id.group).is_some_and(|record| record.ownerships.contains_key(&node))
}

/// Copies the footprints of the other nodes' services, from one node at a time. Never returns.
pub(crate) async fn fetch_footprints(running: Arc<LocalResources>) {
    let (node, mut last_asked) = (&running.node, None);
    // A tag holds only under the revision at which this node has filtered the response.
    let mut tags: BTreeMap<NodeId, (Revision, u64)> = BTreeMap::new();
    loop {
        clock::next_tick(FETCH_INTERVAL).await;
        let Some((state, me)) = node.runtime_state().ok().zip(node.id()) else { continue };
        if !state.supports_protocol(OBSERVATION_PROTOCOL) {
            continue;
        }
        let owners = find_other_owners(&state, me).into_iter().filter(|owner| node.is_up(*owner));
        let Some(owner) = owners.min_by_key(|owner| (Some(*owner) <= last_asked, *owner)) else { continue };
        last_asked = Some(owner);
        let tag = tags.get(&owner).filter(|(revision, _)| *revision == state.revision).map(|(_, tag)| *tag);
        // After a failure, the known footprints stay valid.
        let Ok(Some(fetched)) = node.call(owner, FOOTPRINTS, &tag, FETCH_TIMEOUT).await else { continue };
        let Ok(state) = node.runtime_state() else { continue };
        tags.insert(owner, (state.revision, fetched.tag));
        let (known, mut new) = (running.footprints.snapshot(), fetched.footprints);
        let new = off_thread(move || {
            new.retain(|(id, footprint)| {
                known.get(id) != Some(footprint)
                    && !is_owner(&state, id, me)
                    && footprint_version(&state, id) == Some(footprint.version)
            });
            new
        });
        let new = new.await;
        if !new.is_empty() {
            update_footprints(&running, |footprints| footprints.extend(new));
        }
    }
}

/// The owners of the groups with observed services that this node does not run.
fn find_other_owners(state: &ClusterState, me: NodeId) -> BTreeSet<NodeId> {
    let groups = state.spec.groups.iter();
    let observed =
        groups.filter(|group| group.resources.iter().any(|it| ServiceKind::from_spec(it).is_some()));
    let records = observed.filter_map(|group| state.groups.get(&group.name));
    let elsewhere = records.filter(|record| !record.ownerships.contains_key(&me));
    elsewhere.flat_map(|record| record.ownerships.keys().copied()).collect()
}

#[cfg(test)]
crate::golden::formats!("footprints": OwnFootprints);

//! The footprints of services. A node records those of its own, and copies the others from their owners, so that it has
//! them when an owner is lost. A file in the runtime directory keeps them across a restart of the daemon.

use super::{LocalResources, with_runner};
use crate::tasks::off_thread;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use execution::observation::{OBSERVATION_PROTOCOL, ServiceFootprint, ServiceKind, footprint_version};
use model::NodeId;
use model::stored::ClusterState;
use node_data::clock;
use nonpoison::Mutex;
use resource_api::ResourceId;
use resource_api::listener::Listener;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which this node asks the next owner.
const FETCH_INTERVAL: Duration = Duration::from_secs(6);

const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the footprints of the services that the peer runs, under their runtime names. Since protocol 5.
pub const FOOTPRINTS: PeerEndpoint<Peer, (), Vec<(ResourceId, ServiceFootprint)>> =
    PeerEndpoint::new("/peer/v1/footprints");

const FILE_NAME: &str = "footprints.json";

pub(crate) type Snapshot = Arc<BTreeMap<ResourceId, ServiceFootprint>>;

/// The known footprints, by runtime name. A reader of normal priority uses a snapshot, and so holds no lock.
#[derive(Default)]
pub(crate) struct Footprints(Mutex<Snapshot>);

impl Footprints {
    pub(crate) fn snapshot(&self) -> Snapshot {
        self.0.lock().clone()
    }

    /// One of the usual listeners of a service.
    pub(super) fn find_listener(&self, id: &ResourceId) -> Option<Listener> {
        self.0.lock().get(id)?.listeners.first().copied()
    }
}

/// Changes the footprints, and tells the runner which services have listeners.
fn update_footprints(
    running: &Arc<LocalResources>,
    change: impl FnOnce(&mut BTreeMap<ResourceId, ServiceFootprint>),
) {
    change(Arc::make_mut(&mut running.footprints.0.lock()));
    let known = running.footprints.snapshot();
    let listening = known.iter().filter(|(_, footprint)| !footprint.listeners.is_empty());
    with_runner(running, |runner| {
        runner.set_listening_services(listening.map(|(id, _)| id.clone()).collect());
    });
}

pub(super) fn record_footprints(running: &Arc<LocalResources>, mut new: Vec<(ResourceId, ServiceFootprint)>) {
    let known = running.footprints.snapshot();
    new.retain(|(id, footprint)| known.get(id) != Some(footprint));
    if !new.is_empty() {
        drop(known);
        update_footprints(running, |footprints| footprints.extend(new));
    }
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
    let read = off_thread(move || -> io::Result<Vec<(ResourceId, ServiceFootprint)>> {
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
        let write =
            move || file_store::write_unsynced(&path, serde_json::to_vec(&Vec::from_iter(&*footprints))?);
        if let Err(error) = off_thread(write).await {
            tracing::warn!(%error, "could not save the footprints of the services");
        }
    }
    current
}

/// Serves [`FOOTPRINTS`].
pub fn list_own_footprints(
    running: &LocalResources,
) -> Result<Vec<(ResourceId, ServiceFootprint)>, crate::member::DatabaseClosed> {
    let (state, known) = (running.node.runtime_state()?, running.footprints.snapshot());
    let is_own = |id: &ResourceId| {
        let owners = state.groups.get(&id.group).map(|record| &record.ownerships);
        owners.zip(running.node.id()).is_some_and(|(owners, me)| owners.contains_key(&me))
    };
    Ok(known
        .iter()
        .filter(|(id, _)| is_own(id))
        .map(|(id, footprint)| (id.clone(), footprint.clone()))
        .collect())
}

/// Copies the footprints of the other nodes' services, from one node at a time. Never returns.
pub(crate) async fn fetch_footprints(running: Arc<LocalResources>) {
    let (node, mut last_asked) = (&running.node, None);
    loop {
        clock::next_tick(FETCH_INTERVAL).await;
        let Some((state, me)) = node.runtime_state().ok().zip(node.id()) else { continue };
        if !state.supports_protocol(OBSERVATION_PROTOCOL) {
            continue;
        }
        let owners = find_other_owners(&state, me).into_iter().filter(|owner| node.is_up(*owner));
        let Some(owner) = owners.min_by_key(|owner| (Some(*owner) <= last_asked, *owner)) else { continue };
        last_asked = Some(owner);
        // After a failure, the known footprints stay valid.
        let Ok(mut fetched) = node.call(owner, FOOTPRINTS, &(), FETCH_TIMEOUT).await else { continue };
        let Ok(state) = node.runtime_state() else { continue };
        fetched.retain(|(id, footprint)| {
            let runs_here = state.groups.get(&id.group).is_some_and(|it| it.ownerships.contains_key(&me));
            !runs_here && footprint_version(&state, id) == Some(footprint.version)
        });
        record_footprints(&running, fetched);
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

//! Observes the services that run on this node, and passes the findings to the runner and the gate's capabilities.
//!
//! Each round lists the node's listeners once. The processes of a service are scanned less often, the longer it runs.
//! All of that runs at normal priority and without a lock.

mod node_sample;
mod service;
mod usage;

use super::{LocalResources, footprints, with_runner};
use crate::tasks::off_thread;
use execution::observation::{OBSERVATION_PROTOCOL, ServiceKind, Unavailability, footprint_version};
use model::Revision;
use model::stored::ClusterState;
use node_data::clock;
use node_sample::NodeSample;
use observation::{FileTrace, sockets};
use resource_api::ResourceId;
use service::ObservedService;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The interval between rounds.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);

/// The shortest interval, after a change and while a service is starting. It is the resolution of the outage history.
const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// Extends the shortest interval, because a round visits every service.
const ROUND_TIME_PER_SERVICE: Duration = Duration::from_millis(1);

/// The services whose processes are scanned in one round.
const SCANS_PER_ROUND_MAX: usize = 50;

/// The directories whose file systems are traced. A group may mount and unmount others, such as `/srv`.
const TRACED_DIRS: [&str; 5] = ["/", "/etc", "/opt", "/usr", "/var"];

#[derive(Default)]
struct Observer {
    /// `None` if the node cannot trace its files.
    trace: Option<FileTrace>,
    services: BTreeMap<ResourceId, ObservedService>,
    /// The database revision and the number of the runner's report that `services` follows.
    followed: Option<(Revision, u64)>,
    /// The packet sockets of the latest round, each with the number of rounds in which it has existed.
    packet_sockets: BTreeMap<u32, u8>,
    last_error: Option<String>,
}

/// Never returns.
pub(crate) async fn observe_services(running: Arc<LocalResources>) {
    let mut observer = Observer { trace: off_thread(start_file_trace).await, ..Observer::default() };
    let mut changes = running.changes.subscribe();
    while running.lock().runner.is_none() {
        tokio::select! { () = clock::next_tick(ROUND_INTERVAL) => {}, _ = changes.changed() => {} }
    }
    footprints::restore_footprints(&running).await;
    let mut saved = running.footprints.snapshot();
    loop {
        let report_number = *changes.borrow_and_update();
        if let Ok(state) = running.node.last_known_runtime_state()
            && state.supports_protocol(OBSERVATION_PROTOCOL)
        {
            observer.follow_runner(&running, &state, report_number);
            observer = observer.run_round(&running, state).await;
            saved = footprints::save_footprints(&running, &saved).await;
        }
        if !observer.services.values().any(ObservedService::has_just_started) {
            tokio::select! { () = clock::next_tick(ROUND_INTERVAL) => continue, _ = changes.changed() => {} }
        }
        let count = u32::try_from(observer.services.len()).unwrap_or(u32::MAX);
        tokio::time::sleep(ROUND_INTERVAL_MIN + ROUND_TIME_PER_SERVICE * count).await;
    }
}

/// The trace must precede the first start of a service.
fn start_file_trace() -> Option<FileTrace> {
    let inspection = drill::Inspection::new(&BTreeSet::new());
    let dirs = TRACED_DIRS.iter().map(PathBuf::from).filter(|dir| inspection.is_on_local_disk(dir));
    let started = FileTrace::start(dirs.collect());
    started.inspect_err(|error| tracing::info!(%error, "cannot trace the files that services read")).ok()
}

impl Observer {
    /// Adds and removes services, if the database or the runner has changed.
    fn follow_runner(&mut self, running: &Arc<LocalResources>, state: &ClusterState, report_number: u64) {
        let previous = self.followed.replace((state.revision, report_number));
        if previous == self.followed {
            return;
        }
        // A start, a reload and a publication each change one of the two.
        self.trace.iter().for_each(FileTrace::resume);
        let has_new_revision = previous.is_none_or(|(revision, _)| revision != state.revision);
        if has_new_revision {
            footprints::discard_outdated(running, state);
        }
        let (now, mut known) = (clock::moment(), std::mem::take(&mut self.services));
        let footprints = running.footprints.snapshot();
        for current in with_runner(running, |runner| runner.list_running_services()).unwrap_or_default() {
            let id = current.id.clone();
            let service = match known.remove(&id).filter(|service| service.run.origin == current.origin) {
                Some(mut service) => {
                    service.run = current;
                    if has_new_revision {
                        service.set_version(now, footprint_version(state, &id));
                    }
                    service
                }
                None => {
                    let earlier = footprints.get(&id).map(Arc::as_ref);
                    ObservedService::new(now, current, footprint_version(state, &id), earlier)
                }
            };
            self.services.insert(id, service);
        }
        if known.keys().any(|id| !self.services.contains_key(id)) {
            Arc::make_mut(&mut running.footprints.usage.lock())
                .retain(|id, _| self.services.contains_key(id));
        }
        if let Some(me) = running.node.id() {
            let holes = &mut running.lock().gates.holes;
            holes.copy_from_owners(state, me);
            holes.forget_ended(state, me, |id| self.services.contains_key(id));
        }
    }

    async fn run_round(mut self, running: &Arc<LocalResources>, state: Arc<ClusterState>) -> Self {
        if self.services.is_empty() {
            return self;
        }
        self.select_scans(running, &state);
        let (mut observer, result) = off_thread(move || {
            let result = self.sample_services(&state);
            (self, result)
        })
        .await;
        let error = result.err().map(|error| error.to_string());
        if let Some(error) = error.as_ref().filter(|_| error != observer.last_error) {
            tracing::warn!(error, "cannot observe the services of this node");
        }
        observer.last_error = error;
        observer.publish_findings(running);
        observer
    }

    /// Selects the scans that are most overdue, and finds the cgroups of their services.
    fn select_scans(&mut self, running: &LocalResources, state: &ClusterState) {
        let now = clock::moment();
        let mut due: Vec<&mut ObservedService> =
            self.services.values_mut().filter(|service| service.is_scan_due(now)).collect();
        due.sort_by_key(|service| service.next_scan);
        let gates = &running.lock().gates;
        for service in due.into_iter().take(SCANS_PER_ROUND_MAX) {
            let id = &service.run.id;
            let find_unit = || {
                state.spec.group(&id.group)?.resources.iter().find(|it| it.name == id.resource)?.kind.unit()
            };
            let unit = (service.run.kind == ServiceKind::Unit).then(|| find_unit().unwrap_or_default());
            let (roots, hole) = (gates.find_service_cgroups(id, unit), gates.holes.find_hole(id));
            service.request_scan(roots, hole);
        }
    }

    /// Returns the first error. A service that cannot be sampled does not keep the others from being sampled.
    fn sample_services(&mut self, state: &ClusterState) -> io::Result<()> {
        let (now, packet_sockets) = (clock::moment(), sockets::list_packet_sockets());
        let has_new_packet_socket =
            packet_sockets.as_ref().is_ok_and(|inodes| self.follow_packet_sockets(inodes));
        let (sample, mut result) = NodeSample::read(now, self.packet_sockets.keys().copied().collect());
        result = result.and(packet_sockets.map(drop));
        if self.trace.take_if(|trace| trace.has_failed()).is_some() {
            tracing::warn!("the trace of the files that services read has ended; restart the daemon");
        }
        for service in self.services.values_mut().filter(|service| service.run.state.is_serving()) {
            result = result.and(service.take_sample(&sample, state));
            service.follow_trace(self.trace.as_ref());
            if has_new_packet_socket {
                service.next_scan = now;
            }
        }
        result
    }

    /// Returns whether a socket has now lasted for a second round. Those of address announcements do not.
    fn follow_packet_sockets(&mut self, inodes: &BTreeSet<u32>) -> bool {
        let rounds =
            |inode: &u32| self.packet_sockets.get(inode).map_or(1, |rounds| rounds.saturating_add(1));
        self.packet_sockets = inodes.iter().map(|inode| (*inode, rounds(inode))).collect();
        self.packet_sockets.values().any(|rounds| *rounds == 2)
    }

    fn publish_findings(&mut self, running: &Arc<LocalResources>) {
        let (now, mut learned) = (clock::moment(), Vec::new());
        for (id, service) in self.services.iter_mut().filter(|(_, service)| service.run.state.is_serving()) {
            if let Some(hole) = service.take_scanned_hole() {
                running.lock().gates.holes.set_hole(id, hole);
            }
            learned.extend(
                service.take_new_listeners().map(|(version, listeners)| (id.clone(), version, listeners)),
            );
            if let Some(usage) = service.take_new_usage() {
                Arc::make_mut(&mut running.footprints.usage.lock()).insert(id.clone(), usage);
            }
            if let Some(observation) = service.take_new_observation(now) {
                if let Some(Unavailability::Degraded(reason)) = &observation.unavailability {
                    tracing::warn!(%id, reason, "a service is degraded");
                }
                with_runner(running, |runner| runner.set_observation(id, service.run.origin, observation));
            }
        }
        footprints::amend_footprints(running, learned, |footprint, listeners| {
            footprint.listeners = listeners;
        });
    }
}

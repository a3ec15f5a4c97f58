//! Samples one run of one service, and feeds the decisions of `execution::observation`.

use super::node_sample::{NodeSample, NodeSockets};
use super::usage::UsageWatch;
use crate::running::service_files::ServiceUsage;
use execution::observation::holes::{CgroupContent, HoleWatch};
use execution::observation::listeners::{ListenerWatch, WaitingConnections};
use execution::observation::{
    Observation, Origin, RunningService, ServiceFootprint, ServiceKind, Unavailability,
};
use model::Moment;
use model::stored::{ClusterState, GateHole};
use node_data::clock;
use observation::sockets::{self, BoundSocket};
use observation::{FileTrace, ProcessScan, ServiceCgroups};
use resource_api::listener::{Listener, Transport};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The bounds of the interval between the scans of a service. Within them, it is half of the service's age.
const SCAN_INTERVAL_MIN: Duration = Duration::from_secs(1);
const SCAN_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// For this long after its start, the listeners of a service are awaited at short intervals.
const QUICK_START_PERIOD: Duration = Duration::from_secs(5);

/// The directories that are examined for one service.
const STATE_DIRS_MAX: usize = 8;

/// The progress of the scan of a service's processes within a round.
enum ScanStage {
    Idle,
    /// Contains the hole that is known before the scan.
    Requested(Option<GateHole>),
    Done(Option<GateHole>),
}

pub(super) struct ObservedService {
    pub(super) run: RunningService,
    pub(super) next_scan: Moment,
    /// The first sample, which follows the end of the start.
    serving_since: Option<Moment>,
    version: Option<u64>,
    /// A listener of an earlier run, until the first sample.
    usual: Option<Listener>,
    roots: Vec<PathBuf>,
    cgroups: ServiceCgroups,
    inherited_sockets: Vec<BoundSocket>,
    scan: ScanStage,
    holes: HoleWatch,
    /// `None` until the first sample, and while the listeners cannot be observed.
    listeners: Option<ListenerWatch>,
    /// The usual listeners, and those of them that belong in the footprint until they are taken.
    learned: (BTreeSet<Listener>, Option<BTreeSet<Listener>>),
    usage: UsageWatch,
    /// The directories with state, and whether each is on a disk of this node.
    state_dirs: BTreeMap<PathBuf, bool>,
    reported: Option<Observation>,
}

impl ObservedService {
    pub(super) fn new(
        now: Moment,
        run: RunningService,
        version: Option<u64>,
        earlier: Option<&ServiceFootprint>,
    ) -> Self {
        let usual = earlier.and_then(|footprint| footprint.listeners.first().copied());
        Self {
            usage: UsageWatch::new(run.origin, earlier),
            next_scan: now,
            serving_since: None,
            version,
            // An adopted service may run outside the cgroups that are observed.
            usual: usual.filter(|_| run.origin != Origin::Adopted),
            roots: Vec::new(),
            cgroups: ServiceCgroups::default(),
            inherited_sockets: Vec::new(),
            scan: ScanStage::Idle,
            holes: HoleWatch::new(run.kind, run.origin),
            listeners: None,
            learned: Default::default(),
            state_dirs: BTreeMap::new(),
            reported: None,
            run,
        }
    }

    /// Learns the listeners again after an edit.
    pub(super) fn set_version(&mut self, now: Moment, version: Option<u64>) {
        if std::mem::replace(&mut self.version, version) != version {
            (self.usual, self.listeners, self.learned) = (None, None, Default::default());
            self.next_scan = now;
            self.usage.mark_changed();
        }
    }

    pub(super) fn has_just_started(&self) -> bool {
        let is_starting =
            self.reported.as_ref().is_some_and(|it| it.unavailability == Some(Unavailability::Starting));
        is_starting
            && self.serving_since.is_some_and(|since| clock::moment().since(since) < QUICK_START_PERIOD)
    }

    pub(super) fn is_scan_due(&self, now: Moment) -> bool {
        self.run.state.is_serving() && self.next_scan <= now
    }

    pub(super) fn request_scan(&mut self, roots: Vec<PathBuf>, known_hole: Option<GateHole>) {
        (self.roots, self.scan) = (roots, ScanStage::Requested(known_hole));
    }

    pub(super) fn take_sample(&mut self, sample: &NodeSample, state: &ClusterState) -> io::Result<()> {
        if self.run.kind != ServiceKind::Container {
            return self.take_sample_in(sample, state);
        }
        let (now, pids) = (sample.now, ServiceCgroups::read(self.roots.clone())?.list_pids()?);
        let Some(process_dir) = observation::find_private_network(&pids)? else {
            return self.take_sample_in(sample, state);
        };
        observation::run_in_network(&process_dir, || {
            let (sample, result) = NodeSample::read(now, sockets::list_packet_sockets()?);
            result.and(self.take_sample_in(&sample, state))
        })
    }

    /// Takes the files that the service has opened since the last round.
    pub(super) fn follow_trace(&mut self, trace: Option<&FileTrace>) {
        if self.run.kind != ServiceKind::Container && self.serving_since.is_some() {
            self.usage.follow_trace(trace, &self.roots);
        }
    }

    /// `sample` is that of the calling thread's network namespace.
    fn take_sample_in(&mut self, sample: &NodeSample, state: &ClusterState) -> io::Result<()> {
        let scanned = match std::mem::replace(&mut self.scan, ScanStage::Idle) {
            ScanStage::Requested(known_hole) => self.scan_processes(sample, known_hole, state),
            _ if self.serving_since.is_none() => return Ok(()),
            _ => Ok(()),
        };
        let sampled = match sample.sockets.as_ref().zip(self.run.listen_timeout) {
            Some((sockets, timeout)) => self.sample_listeners(sample.now, sockets, timeout),
            None => Ok(()),
        };
        if sampled.is_err() || sample.sockets.is_none() {
            self.listeners = None;
        }
        scanned.and(sampled)
    }

    fn scan_processes(
        &mut self,
        sample: &NodeSample,
        known_hole: Option<GateHole>,
        state: &ClusterState,
    ) -> io::Result<()> {
        let age = sample.now.since(*self.serving_since.get_or_insert(sample.now));
        self.next_scan = sample.now.plus((age / 2).clamp(SCAN_INTERVAL_MIN, SCAN_INTERVAL_MAX));
        self.reread_cgroups(sample.now)?;
        let pids = self.cgroups.list_pids()?;
        let scan = ProcessScan::read(&pids)?;
        let content = match scan.sockets.is_disjoint(&sample.packet_sockets) {
            _ if pids.is_empty() => CgroupContent::NoProcess,
            true => CgroupContent::GatedProcesses,
            false => CgroupContent::PacketSocket,
        };
        // Without cgroups, the node has no gate that could have a hole.
        if !self.roots.is_empty() {
            self.scan = ScanStage::Done(self.holes.judge_scan(age, content, known_hole));
        }
        if pids.is_empty() && (self.run.kind.is_agent() || self.roots.is_empty()) {
            // Its listeners, if any, are outside the cgroups that are observed.
            (self.usual, self.listeners) = (None, None);
        }
        let peers =
            if scan.sockets.is_empty() { BTreeSet::new() } else { sample.list_peers(&self.cgroups)? };
        self.usage.record_peers(&peers);
        self.inherited_sockets =
            sample.sockets.iter().flat_map(|it| it.select_inherited(&self.cgroups, &scan.sockets)).collect();
        // The paths of a container are not those of the node.
        if self.run.kind != ServiceKind::Container {
            self.add_state_dirs(scan.find_state_dirs()?, state);
            self.usage.record_processes(&pids, &scan)?;
        }
        Ok(())
    }

    /// A unit that systemd restarts gets a new cgroup.
    fn reread_cgroups(&mut self, now: Moment) -> io::Result<()> {
        let previous = std::mem::replace(&mut self.cgroups, ServiceCgroups::read(self.roots.clone())?);
        if let Some(watch) = self.listeners.as_mut().filter(|_| !self.cgroups.ids().is_subset(previous.ids()))
        {
            watch.record_restart(now);
        }
        Ok(())
    }

    fn add_state_dirs(&mut self, mut dirs: BTreeSet<PathBuf>, state: &ClusterState) {
        dirs.retain(|dir| !self.state_dirs.contains_key(dir));
        let room = STATE_DIRS_MAX.saturating_sub(self.state_dirs.len());
        if dirs.is_empty() || room == 0 {
            return;
        }
        let resources = state.spec.groups.iter().flat_map(|group| &group.resources);
        let mounts =
            resources.flat_map(|resource| resource.mounted_directories()).map(PathBuf::from).collect();
        let inspection = drill::Inspection::new(&mounts);
        for dir in dirs.into_iter().take(room) {
            let is_local = inspection.is_on_local_disk(&dir);
            self.state_dirs.insert(dir, is_local);
        }
    }

    fn sample_listeners(&mut self, now: Moment, sockets: &NodeSockets, timeout: Duration) -> io::Result<()> {
        let mut owned = sockets.select_owned(&self.cgroups, &self.inherited_sockets);
        if owned.is_empty() && self.listeners.as_ref().is_some_and(ListenerWatch::expects_listeners) {
            self.reread_cgroups(now)?;
            owned = sockets.select_owned(&self.cgroups, &self.inherited_sockets);
        }
        let watch = self.listeners.get_or_insert_with(|| ListenerWatch::new(now, self.usual.take(), timeout));
        watch.record_listeners(now, &owned.iter().map(|socket| socket.listener).collect());
        let waiting = match find_backlog(&owned) {
            Some(socket) => Some(WaitingConnections {
                listener: socket.listener,
                cpu_time: self.cgroups.read_cpu_time()?,
            }),
            None => None,
        };
        let mut result = Ok(());
        watch.record_queue(now, waiting, || {
            let is_at_limit = is_at_connection_limit(&self.cgroups, &owned);
            let is_excused = !matches!(is_at_limit, Ok(false));
            result = is_at_limit.map(drop);
            is_excused
        });
        let usual: BTreeSet<Listener> = watch.usual_listeners(now).collect();
        // A service that awaits its restart still has the listeners of its previous definition.
        if self.run.state == planner::State::Online && !usual.is_empty() && usual != self.learned.0 {
            let is_needed = |listener: &Listener| sockets.is_needed_exclusively(listener, &self.cgroups);
            let listeners = usual.iter().copied().filter(is_needed).collect();
            self.learned = (usual, Some(listeners));
        }
        result
    }

    /// The hole according to the scan of this round; `None` if there was no scan.
    pub(super) fn take_scanned_hole(&mut self) -> Option<Option<GateHole>> {
        match std::mem::replace(&mut self.scan, ScanStage::Idle) {
            ScanStage::Done(hole) => Some(hole),
            _ => None,
        }
    }

    /// The version of the footprint and its listeners, if those have changed.
    pub(super) fn take_new_listeners(&mut self) -> Option<(u64, BTreeSet<Listener>)> {
        self.version.zip(self.learned.1.take())
    }

    /// The files and the backends, if they have changed.
    pub(super) fn take_new_usage(&mut self) -> Option<Arc<ServiceUsage>> {
        let is_current = self.run.state == planner::State::Online && self.serving_since.is_some();
        self.usage.take_changes(self.version.filter(|_| is_current)?).map(Arc::new)
    }

    /// The findings, if the service has been sampled and they differ from the last ones.
    pub(super) fn take_new_observation(&mut self, now: Moment) -> Option<Observation> {
        self.serving_since?;
        let local_dirs = self.state_dirs.iter().filter(|(_, is_local)| **is_local);
        let observation = Observation {
            unavailability: self.listeners.as_ref().and_then(|watch| watch.unavailability(now)),
            state_dirs: local_dirs.map(|(dir, _)| dir.clone()).collect(),
        };
        let previous = self.reported.replace(observation.clone());
        (previous != self.reported).then_some(observation)
    }
}

/// A listener on which clients wait. Many programs never read one of their UDP sockets, so those count only if the
/// service has no TCP listener, and no port without a backlog.
fn find_backlog(owned: &[BoundSocket]) -> Option<&BoundSocket> {
    let mut waiting = owned.iter().filter(|socket| socket.backlog > 0);
    let has_backlog =
        |socket: &BoundSocket| waiting.clone().any(|it| it.listener.has_port_of(&socket.listener));
    let is_blocked = owned.iter().all(has_backlog);
    waiting.find(|socket| socket.listener.transport == Transport::Tcp || is_blocked)
}

/// Whether the service accepts no more connections because it serves others.
fn is_at_connection_limit(cgroups: &ServiceCgroups, owned: &[BoundSocket]) -> io::Result<bool> {
    let ports = owned.iter().map(|socket| socket.listener.address.port()).collect();
    Ok(!cgroups.has_stopped_process()? && sockets::has_served_connection(&ports)?)
}

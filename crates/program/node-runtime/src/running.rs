//! Runs the resources of this node: the I/O layer around `execution::Runner`.
//!
//! One lock protects the runner, the gates and the state sent to the monitors. A caller with input for the runner takes
//! the lock, passes the input, and applies all resulting effects before releasing it. Gates are therefore written in
//! the order of the decisions, and no resource starts before its gate is open. Slow operations (monitor calls, database
//! writes) run as separate tasks, whose results are new input. The only effects that are applied later are the
//! registrations, probes and stops of a large edit (`execution::runner::Backlog`).
//!
//! * `effects`: applies the effects. `writes`: those that change the database.
//! * `agents`: the view of the cluster that agents query. `notes`: the scores and attributes that they set.
//! * `dampening`: delays the effect of changed attributes on placement.
//! * `alarms`: settings that cannot protect their resources.
//! * `units`: the cgroups in which systemd services are gated.
//! * `gates`: the lease gate of this node. `keeper`: the process that holds it while no daemon is running.
//! * `enforcement`: what the monitors and the kernel end on their own. `gate_deadlines`: gates that were renewed late.
//! * `observer`: what the services do. `footprints`: what they need on any node. `gate_holes`: how they escape the gate.
//! * `service_files`: adds the files that they use to their footprints, as `file_inspection` describes them and
//!   `linked_paths` names them.
//! * `images`: the container images on this node. `interfaces`: the interfaces of its cluster addresses.
//! * `probe_ports`: load balancer probes whose port is in use on a standby.
//! * `replication`: the view and the messages of replicated groups.
//! * `reporting`: resource reports to the leader.
//! * `reservations`: the requests of disk resources, and the tiebreaker's disk.
//! * `restarts`: pausing a node after repeated watchdog resets.
//! * `lifetimes`: kernel lifetimes of virtual IPs, a second protection behind the gate.
//! * `link_watch`: network interfaces that are down.
//! * `storage`: the storage that programs on this node can write to.
//! * `start_notes`: the start parameters and the established resources, saved for the next incarnation of the daemon.
//! * `own_addresses`: this node's own addresses, which are never treated as virtual IPs.
//! * `strays`: virtual IPs that were added to this node manually.
//! * `virtual_ips`: the input of [`crate::tickle`].
//! * `service_log`: the input of the outage history. `unfencing`: this node as the target of its fence devices.
//! * `shutdown`: moving and stopping groups when the daemon shuts down.
//! * `lost_instances`: OCF notifications about the instances of lost nodes.
//! * `notify`: OCF notifications between the instances of a clone.
//! * `watchdog`: resets this machine if nothing else can stop its resources.
//! * `sleep_inhibitor`: prevents suspend while groups are running.

pub mod agents;
pub mod alarms;
pub(crate) mod dampening;
pub(crate) mod disks;
pub(crate) mod effects;
mod enforcement;
pub(crate) mod file_inspection;
pub mod footprints;
mod gate_deadlines;
mod gate_holes;
pub mod gates;
pub mod images;
pub mod interfaces;
mod keeper;
pub mod lifetimes;
pub mod link_watch;
mod linked_paths;
mod lost_instances;
pub mod notes;
pub mod notify;
pub(crate) mod observer;
pub mod orders;
pub mod own_addresses;
pub(crate) mod probe_ports;
mod replication;
pub mod reporting;
mod reservations;
mod restarts;
pub(crate) mod service_files;
mod service_log;
pub mod shutdown;
pub mod sleep_inhibitor;
mod start_notes;
mod storage;
pub mod strays;
pub(crate) mod unfencing;
mod units;
pub(crate) mod virtual_ips;
pub mod watchdog;
mod writes;

use crate::drill_turns::DrillTurns;
use crate::fence_devices::FenceDevices;
use crate::leader_state::LeaderState;
use crate::local_files::LocalFiles;
use crate::member::LocalMember;
use crate::member::write::WriteError;
use crate::shutdown_progress::ShutdownProgress;
use crate::tickle::TickleQueue;
use effects::apply_effects;
use execution::arbitrated::Coordinator;
use execution::runner::Backlog;
use execution::takeover_wait::settings_of;
use execution::{Clock, Report, Runner};
use gates::Gates;
use lease::Settings;
use lifetimes::Lifetimes;
use model::desired::GroupSpec;
use model::stored::{ClusterState, NodeCapabilities, Outcome, Proposal};
use model::{ClusterId, Generation, GroupName, Moment, NodeId, ResourceName, Revision};
use monitor_supervisor::{Change, Monitors};
use node_data::clock;
use nonpoison::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::AbortHandle;
use unfencing::FenceTarget;
use watchdog::Watchdog;

/// The resources that run here.
pub struct LocalResources {
    node: Arc<LocalMember>,
    leading: Arc<LeaderState>,
    monitors: Arc<Monitors>,
    shutdown: Arc<ShutdownProgress>,
    turns: Arc<DrillTurns>,
    fences: Arc<FenceDevices>,
    pub(crate) files: Arc<LocalFiles>,
    pub(crate) footprints: footprints::Footprints,
    inner: Mutex<Inner>,
    has_backlog: Notify,
    /// Exists together with the runner. A caller that needs both locks the runner first.
    coordinator: Mutex<Option<Coordinator>>,
    /// Notified when an input of the coordinator has changed.
    pub(crate) arbitration_due: Notify,
    /// The number of the latest report.
    pub changes: watch::Sender<u64>,
    /// Resets this machine if nothing else can stop its resources.
    pub watchdog: Watchdog,
    /// The input of the task that tracks the connections of virtual IPs.
    pub tickles: TickleQueue,
    pub(crate) fence_target: FenceTarget,
    pub(crate) service_log: service_log::ServiceLog,
    /// The time at which the leader acknowledged this node's latest report; `None` if that report failed.
    pub(crate) report_acknowledged: Mutex<Option<Moment>>,
    pub(crate) dampened: dampening::DampenedAttributes,
    own_addresses: own_addresses::OwnAddresses,
    busy_probe_ports: probe_ports::BusyProbePorts,
    /// The storage of Podman, once a container has needed it.
    pub(crate) image_store: watch::Sender<Option<resource_api::drill::ImageStore>>,
    /// Completes when the notes of the previous incarnation have been restored.
    notes_restored: std::sync::Once,
    known_instances: Mutex<lost_instances::KnownInstances>,
    /// Limits the concurrent writes about this node.
    write_permits: Semaphore,
    /// The releases that wait for a permit. They are written as one command.
    pending_releases: Mutex<Vec<(GroupName, Generation)>>,
}

/// The maximum number of concurrent writes about this node. Each needs its own connection to the leader, and a new
/// connection costs more than a write.
const CONCURRENT_WRITES_MAX: usize = 4;

struct Inner {
    /// `None` until this node is a member of a cluster.
    runner: Option<Runner>,
    /// The membership for which the runner was made. It changes if the node joins again after an eviction.
    membership: Option<(ClusterId, NodeId)>,
    gates: Gates,
    backlog: Backlog,
    /// The monitor calls in progress, by call ID.
    calls: BTreeMap<u64, AbortHandle>,
    /// The database attributes as last sent to the local monitors.
    attributes: notes::StoredAttributes,
    /// The nodes whose agent notes have been received since they came up.
    notes_received: BTreeSet<NodeId>,
    /// The nodes with which agent notes must be exchanged again, because a request has failed.
    note_exchanges_due: BTreeSet<NodeId>,
}

impl Inner {
    fn new(gates: Gates) -> Self {
        Self {
            runner: None,
            membership: None,
            gates,
            backlog: Backlog::default(),
            calls: BTreeMap::new(),
            attributes: BTreeMap::new(),
            notes_received: BTreeSet::new(),
            note_exchanges_due: BTreeSet::new(),
        }
    }
}

/// The current time on the boot clock and the wall clock.
pub fn now() -> Clock {
    Clock { boot: clock::moment(), wall: clock::wall() }
}

impl LocalResources {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        leading: &Arc<LeaderState>,
        monitors: &Arc<Monitors>,
        shutdown: &Arc<ShutdownProgress>,
        turns: &Arc<DrillTurns>,
        fences: &Arc<FenceDevices>,
        files: &Arc<LocalFiles>,
    ) -> Arc<Self> {
        let tickles = TickleQueue::default();
        Arc::new(Self {
            node: node.clone(),
            leading: leading.clone(),
            monitors: monitors.clone(),
            shutdown: shutdown.clone(),
            turns: turns.clone(),
            fences: fences.clone(),
            files: files.clone(),
            footprints: footprints::Footprints::default(),
            inner: Mutex::new(Inner::new(Gates::new(&node.config, tickles.clone()))),
            has_backlog: Notify::default(),
            coordinator: Mutex::default(),
            arbitration_due: Notify::default(),
            changes: watch::Sender::default(),
            watchdog: Watchdog::new(node.config.watchdog.as_ref()),
            tickles,
            fence_target: FenceTarget::default(),
            service_log: service_log::ServiceLog::default(),
            report_acknowledged: Mutex::default(),
            dampened: dampening::DampenedAttributes::default(),
            own_addresses: own_addresses::OwnAddresses::new(&node.config),
            busy_probe_ports: probe_ports::BusyProbePorts::default(),
            image_store: watch::Sender::default(),
            notes_restored: std::sync::Once::new(),
            known_instances: Mutex::default(),
            write_permits: Semaphore::new(CONCURRENT_WRITES_MAX),
            pending_releases: Mutex::default(),
        })
    }

    async fn propose_with_permit(&self, proposal: Proposal) -> Result<Outcome, WriteError> {
        let _permit = self.write_permits.acquire().await;
        self.node.propose(proposal).await
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// This node's report, with runtime names and the changes after report number `since`; `None` until this node is a member.
    pub fn report(&self, since: u64) -> Option<Report> {
        self.lock().runner.as_ref().map(|runner| runner.report(since))
    }

    /// Whether the runner has applied the database up to `revision`.
    pub fn has_applied(&self, revision: Revision) -> bool {
        self.lock().runner.as_ref().is_some_and(|runner| runner.revision() >= revision)
    }

    /// The remaining time of this node's lease.
    pub fn lease_remaining(&self) -> Option<Duration> {
        self.lock().runner.as_ref().map(|runner| runner.lease_remaining(now()))
    }

    /// The mechanisms that keep resources from running on this node without a lease.
    pub fn capabilities(&self) -> NodeCapabilities {
        let watchdog = self.watchdog.promised_timeout();
        let sbd = self.fence_target.runs_sbd.load(std::sync::atomic::Ordering::Relaxed);
        NodeCapabilities { watchdog, sbd, ..self.lock().gates.capabilities() }
    }

    /// The states of a group's resources on this node.
    pub(crate) fn resource_states(&self, group: &GroupName) -> BTreeMap<ResourceName, planner::State> {
        self.lock().runner.as_ref().map(|runner| runner.resource_states(group)).unwrap_or_default()
    }

    /// Whether a resource of the group may be running with the files that it read at its start.
    pub(crate) fn may_use_files(&self, group: &GroupSpec) -> bool {
        use planner::State::{Failed, Offline, Starting};
        let states = self.resource_states(&group.name);
        let mut readers = group.resources.iter().filter(|resource| resource.may_read_files());
        readers.any(|resource| !matches!(states.get(&resource.name), Some(Offline | Starting | Failed)))
    }

    /// Whether no group is open on this node.
    pub fn is_empty(&self) -> bool {
        self.lock().runner.as_ref().is_none_or(Runner::is_all_closed)
    }

    /// Whether this node owns no group and has none open.
    pub(crate) fn owns_nothing(&self) -> bool {
        self.lock().runner.as_ref().is_none_or(|runner| runner.owns_nothing() && runner.is_all_closed())
    }

    /// The kernel lifetimes of the virtual IPs.
    pub fn lifetimes(&self) -> Lifetimes {
        self.lock().gates.lifetimes().clone()
    }
}

/// Calls `update` with the runner locked, and applies the resulting effects. Returns `None` if there is no runner yet.
pub fn with_runner<R>(running: &Arc<LocalResources>, update: impl FnOnce(&mut Runner) -> R) -> Option<R> {
    let mut inner = running.lock();
    let result = update(inner.runner.as_mut()?);
    let had_backlog = !inner.backlog.is_empty();
    apply_effects(running, &mut inner, Vec::new());
    if !had_backlog && !inner.backlog.is_empty() {
        running.has_backlog.notify_one();
    }
    Some(result)
}

/// Calls `update` with the coordinator of the arbitration locked. Returns `None` if there is none yet.
pub(crate) fn with_coordinator<R>(
    running: &LocalResources,
    update: impl FnOnce(&mut Coordinator) -> R,
) -> Option<R> {
    running.coordinator.lock().as_mut().map(update)
}

/// Passes the current lease settings to the runner after the timers have changed.
pub fn set_settings(running: &Arc<LocalResources>) {
    let settings = build_lease_settings(running);
    with_runner(running, |runner| runner.set_settings(settings));
}

/// Passes a newly applied database state to the monitors and the runner.
///
/// Returns whether this node has received its first group, and so needs a lease.
pub(crate) fn follow_database(running: &Arc<LocalResources>, id: NodeId, state: &ClusterState) -> bool {
    ensure_runner(running, id);
    let Some(cluster) = &state.cluster else { return false };
    follow_membership(running, cluster.id, id);
    // Update the monitors first: agents that are started below query the cluster state.
    running.monitors.set_secrets(&state.secrets, running.node.secret_mask());
    own_addresses::exempt_from_gate(running, state);
    agents::update_monitors(running);
    notes::follow_database(running, state);
    if let Ok(runtime_state) = running.node.runtime_state() {
        lost_instances::follow_database(running, &runtime_state);
    }
    let settings = build_lease_settings(running);
    let matches_record = gates::protection_matches_record(running, id, state);
    let owns_first_group = with_runner(running, |runner| {
        runner.set_protection_matches_record(matches_record);
        // `assume_pause_below` may have changed.
        runner.set_settings(settings);
        with_coordinator(running, |coordinator| {
            coordinator.follow_database(state);
            if coordinator.is_active() {
                running.arbitration_due.notify_one();
            }
        });
        execution::member::apply_database(runner, now(), id, state)
    });
    owns_first_group == Some(true)
}

/// Creates the runner and opens the gate, unless that has been done already.
fn ensure_runner(running: &Arc<LocalResources>, id: NodeId) {
    let node = &running.node;
    let settings = build_lease_settings(running);
    let mut inner = running.lock();
    if inner.runner.is_none() {
        notes::restore(running);
        inner.gates.set_cgroup_dir(running.monitors.resources_cgroup(), node.run_dir());
        inner.gates.install();
        let mut runner = Runner::new(id, node.incarnation(), settings, clock::moment());
        let notes = start_notes::read(node);
        running.service_log.left_resources.get_or_init(|| !notes.is_empty());
        runner.load_saved_state(notes, start_notes::read_established(node));
        inner.runner = Some(runner);
        *running.coordinator.lock() = Some(Coordinator::new(id, node.incarnation(), clock::moment()));
    }
}

/// Resets the runner if this node has joined again: the leader ignores reports and lease requests with the old node ID.
fn follow_membership(running: &LocalResources, cluster: ClusterId, id: NodeId) {
    let settings = build_lease_settings(running);
    let Inner { runner, membership, .. } = &mut *running.lock();
    let has_changed = *membership.get_or_insert((cluster, id)) != (cluster, id);
    if let Some(runner) = runner.as_mut().filter(|runner| has_changed && runner.is_all_closed()) {
        runner.rejoin(id, settings, clock::moment());
        *running.coordinator.lock() = Some(Coordinator::new(id, running.node.incarnation(), clock::moment()));
        *membership = Some((cluster, id));
    }
}

/// Passes the events of the monitors to the runner. Never returns.
pub async fn handle_monitor_events(running: Arc<LocalResources>) {
    let mut changes = running.monitors.subscribe();
    loop {
        match changes.next_change().await {
            Change::Changed { id, outcome, .. } | Change::Adopted { id, outcome } => {
                enforcement::deliver_outcome(&running, &id, &outcome, |runner| {
                    runner.on_monitor_event(now(), &id, &outcome);
                });
            }
            Change::Expired(group, at) => {
                with_runner(&running, |runner| enforcement::on_group_expired(runner, &group, at));
            }
            Change::Noted(note) => notes::broadcast_note(&running, &note),
            Change::Replication(id, message) => replication::handle_message(&running, &id, message),
            Change::PastOutage(outage) => service_log::track_past_outage(&running, &outage),
            // These are only logged as events.
            Change::DuplicateAddress(_) | Change::NetworkRepaired(_) => {}
        }
    }
}

/// The lease settings of this node.
pub fn build_lease_settings(running: &LocalResources) -> Settings {
    // Before the database is open, the node has no lease. Each applied state replaces these settings.
    let state = running.node.last_known_state().unwrap_or_default();
    // `assume_pause_below` applies only to virtual machines; on physical machines, no clock pause is expected.
    let pause_ms = state.spec.assume_pause_below_ms.filter(|_| running.capabilities().guest);
    settings_of(&running.node.timers(), state.spec.stall_policy, pause_ms)
}

//! Runs the resources of this node: the I/O layer around `execution::Runner`.
//!
//! One lock protects the runner, the gates and the state sent to the monitors. A caller with input for the runner takes
//! the lock, passes the input, and applies all resulting effects before releasing it. Gates are therefore written in
//! the order of the decisions, and no resource starts before its gate is open. Slow operations (monitor calls, database
//! writes) run as separate tasks, whose results are new input. The only effects that are applied later are the
//! registrations and probes of a large edit (`execution::runner::Backlog`).
//!
//! * `agents`: the view of the cluster that agents query. `notes`: the scores and attributes that they set.
//! * `dampening`: delays the effect of changed attributes on placement.
//! * `alarms`: settings that cannot protect their resources.
//! * `units`: the cgroups in which systemd services are gated.
//! * `gates`: the lease gate of this node. `keeper`: the process that holds it while no daemon is running.
//! * `enforcement`: what the monitors and the kernel end on their own. `gate_deadlines`: gates that were renewed late.
//! * `images`: the container images on this node. `interfaces`: the interfaces of its cluster addresses.
//! * `probe_ports`: load balancer probes whose port is in use on a standby.
//! * `replication`: the view and the messages of replicated groups.
//! * `reporting`: resource reports to the leader.
//! * `reservations`: the requests of disk resources, and the tiebreaker's disk.
//! * `restarts`: pausing a node after repeated watchdog resets.
//! * `runtime_state`: the database with the names under which this node runs the groups.
//! * `lifetimes`: kernel lifetimes of virtual IPs, a second protection behind the gate.
//! * `link_watch`: network interfaces that are down.
//! * `storage`: the storage that programs on this node can write to.
//! * `start_notes`: the start parameters of resources, saved for the next incarnation of the daemon.
//! * `own_addresses`: this node's own addresses, which are never treated as virtual IPs.
//! * `strays`: virtual IPs that were added to this node manually.
//! * `tickle`: resets the clients of a virtual IP after it has moved.
//! * `shutdown`: moving and stopping groups when the daemon shuts down.
//! * `lost_instances`: OCF notifications about the instances of lost nodes.
//! * `notify`: OCF notifications between the instances of a clone.
//! * `watchdog`: resets this machine if nothing else can stop its resources.
//! * `sleep_inhibitor`: prevents suspend while groups are running.

pub mod agents;
pub mod alarms;
pub(crate) mod dampening;
pub(crate) mod disks;
mod enforcement;
mod gate_deadlines;
pub mod gates;
pub mod images;
pub mod interfaces;
mod keeper;
pub mod lifetimes;
pub mod link_watch;
mod lost_instances;
pub mod notes;
pub mod notify;
pub mod orders;
pub mod own_addresses;
pub(crate) mod probe_ports;
mod replication;
pub mod reporting;
mod reservations;
mod restarts;
mod runtime_state;
pub mod shutdown;
pub mod sleep_inhibitor;
mod start_notes;
mod storage;
pub mod strays;
pub mod tickle;
mod units;
pub mod watchdog;

use crate::WriteError;
use crate::config::Config;
use crate::leading::fencing::target::{FenceTarget, unfence};
use crate::leases::renewal as lease;
use crate::node::Node;

use execution::runner::Backlog;
use execution::{Clock, Effect, Notice, ObservedFailure, Report, Runner};
use gates::Gates;
use lifetimes::Lifetimes;
use model::stored::{Actor, ClusterState, Command, NodeCapabilities, Outcome, Proposal};
use model::{ClusterId, Generation, GroupName, Moment, NodeId, RequestId, Revision};
use monitor_supervisor::Change;
use node_data::clock;
use nonpoison::Mutex;
use resource_api::{ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::AbortHandle;
use watchdog::Watchdog;

/// The delay before a failed write about this node is retried, for example while there is no quorum.
const WRITE_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The pause before each batch of deferred effects, in which the monitor executes the previous one.
const BACKLOG_BATCH_DELAY: Duration = Duration::from_millis(5);

/// The resources that run here.
pub struct LocalResources {
    inner: Mutex<Inner>,
    has_backlog: Notify,
    /// The number of the latest report.
    pub changes: watch::Sender<u64>,
    /// Resets this machine if nothing else can stop its resources.
    pub watchdog: Watchdog,
    /// The input of the task that tracks the connections of virtual IPs.
    pub tickles: tickle::TickleQueue,
    pub(crate) fence_target: FenceTarget,
    pub(crate) drills: crate::drills::Drills,
    pub(crate) dampened: dampening::DampenedAttributes,
    pub(crate) transitions: crate::hooks::transitions::TransitionSignals,
    pub(crate) runtime_states: runtime_state::RuntimeStates,
    own_addresses: own_addresses::OwnAddresses,
    busy_probe_ports: probe_ports::BusyProbePorts,
    /// The storage of Podman, once a container has needed it.
    pub(crate) image_store: watch::Sender<Option<resource_api::drill::ImageStore>>,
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
}

/// The current time on the boot clock and the wall clock.
pub fn now() -> Clock {
    Clock { boot: clock::moment(), wall: clock::wall() }
}

impl LocalResources {
    /// Creates the state of a node that runs no resources yet.
    pub fn new(config: &Config) -> Self {
        let (runner, calls) = (None, BTreeMap::new());
        let tickles = tickle::TickleQueue::default();
        let gates = Gates::new(config.node.as_str(), &config.socket, tickles.clone());
        let watchdog = Watchdog::new(config.watchdog.as_ref());
        let (attributes, notes_received) = (BTreeMap::new(), BTreeSet::new());
        let inner = Mutex::new(Inner {
            runner,
            membership: None,
            gates,
            backlog: Backlog::default(),
            calls,
            attributes,
            notes_received,
        });
        Self {
            inner,
            has_backlog: Notify::new(),
            changes: watch::Sender::new(0),
            watchdog,
            tickles,
            fence_target: FenceTarget::default(),
            drills: crate::drills::Drills::default(),
            dampened: dampening::DampenedAttributes::default(),
            transitions: crate::hooks::transitions::TransitionSignals::default(),
            runtime_states: runtime_state::RuntimeStates::default(),
            own_addresses: own_addresses::OwnAddresses::new(config),
            busy_probe_ports: probe_ports::BusyProbePorts::default(),
            image_store: watch::Sender::default(),
            known_instances: Mutex::default(),
            write_permits: Semaphore::new(CONCURRENT_WRITES_MAX),
            pending_releases: Mutex::default(),
        }
    }

    async fn propose_with_permit(&self, node: &Node, proposal: Proposal) -> Result<Outcome, WriteError> {
        let _permit = self.write_permits.acquire().await;
        node.propose(proposal).await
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
pub fn with_runner<R>(node: &Arc<Node>, update: impl FnOnce(&mut Runner) -> R) -> Option<R> {
    let mut inner = node.running.lock();
    let result = update(inner.runner.as_mut()?);
    let had_backlog = !inner.backlog.is_empty();
    apply_effects(node, &mut inner, Vec::new());
    if !had_backlog && !inner.backlog.is_empty() {
        node.running.has_backlog.notify_one();
    }
    Some(result)
}

/// Applies the effects that a large edit has deferred. Never returns.
pub(crate) async fn drain_backlog(node: Arc<Node>) {
    loop {
        while node.running.lock().backlog.is_empty() {
            node.running.has_backlog.notified().await;
        }
        tokio::time::sleep(BACKLOG_BATCH_DELAY).await;
        let mut inner = node.running.lock();
        let batch = inner.backlog.next_batch();
        apply_effects(&node, &mut inner, batch);
    }
}

/// Applies `effects`, and then those of the runner.
fn apply_effects(node: &Arc<Node>, inner: &mut Inner, mut effects: Vec<Effect>) {
    let Some(runner) = inner.runner.as_mut() else { return };
    let mut renewed = BTreeMap::new();
    loop {
        // Update the watchdog deadline first: groups that the effects open depend on it.
        node.running.watchdog.update_deadline(|| runner.watchdog_deadline(&inner.gates.capabilities()));
        effects.extend(inner.backlog.admit(runner.take_effects()));
        if effects.is_empty() {
            break;
        }
        for effect in effects.drain(..) {
            apply_effect(node, runner, &mut inner.gates, &mut inner.calls, &mut renewed, effect);
        }
    }
    // All groups share the node's lease, so one message renews any number of them.
    for (until, groups) in renewed {
        node.monitors.renew_leases(groups, until, clock::moment());
    }
    let number = runner.report_number();
    crate::outages::track_instances(node, runner);
    node.running.changes.send_if_modified(|known| std::mem::replace(known, number) != number);
}

/// Passes the current lease settings to the runner after the timers have changed.
pub fn set_settings(node: &Arc<Node>) {
    let settings = lease::build_lease_settings(node);
    with_runner(node, |runner| runner.set_settings(settings));
}

/// Passes a newly applied database state to the monitors and the runner.
pub fn on_database_applied(node: &Arc<Node>, id: NodeId, state: &ClusterState) {
    ensure_runner(node, id);
    if let Some(cluster) = &state.cluster {
        follow_membership(node, cluster.id, id);
        // Update the monitors first: agents that are started below query the cluster state.
        node.monitors.set_secrets(&state.secrets);
        own_addresses::exempt_from_gate(node, state);
        agents::update_monitors(node);
        notes::follow_database(node, state);
        lost_instances::follow_database(node, &node.runtime_state());
        let settings = lease::build_lease_settings(node);
        let matches_record = gates::protection_matches_record(node, id, state);
        let owns_first_group = with_runner(node, |runner| {
            runner.set_protection_matches_record(matches_record);
            // `assume_pause_below` may have changed.
            runner.set_settings(settings);
            execution::member::apply_database(runner, now(), id, state)
        });
        if owns_first_group == Some(true) {
            lease::on_heartbeat(node, false);
        }
    }
}

/// Creates the runner and opens the gate, unless that has been done already.
fn ensure_runner(node: &Arc<Node>, id: NodeId) {
    let settings = lease::build_lease_settings(node);
    let mut inner = node.running.lock();
    if inner.runner.is_none() {
        notes::restore(node);
        inner.gates.set_cgroup_dir(node.monitors.resources_cgroup(), node.monitors.run_dir());
        inner.gates.install();
        let mut runner = Runner::new(id, node.incarnation(), settings, clock::moment());
        let notes = start_notes::read(node);
        node.outages.set_left_resources(!notes.is_empty());
        runner.load_start_notes(notes);
        inner.runner = Some(runner);
    }
}

/// Resets the runner if this node has joined again: the leader ignores reports and lease requests with the old node ID.
fn follow_membership(node: &Node, cluster: ClusterId, id: NodeId) {
    let settings = lease::build_lease_settings(node);
    let Inner { runner, membership, .. } = &mut *node.running.lock();
    let has_changed = *membership.get_or_insert((cluster, id)) != (cluster, id);
    if let Some(runner) = runner.as_mut().filter(|runner| has_changed && runner.is_all_closed()) {
        runner.rejoin(id, settings, clock::moment());
        *membership = Some((cluster, id));
    }
}

/// Passes the events of the monitors to the runner. Never returns.
pub async fn handle_monitor_events(node: Arc<Node>) {
    let mut changes = node.monitors.subscribe();
    loop {
        match changes.next_change().await {
            Change::Changed { id, outcome, .. } | Change::Adopted { id, outcome } => {
                enforcement::deliver_outcome(&node, &id, &outcome, |runner| {
                    runner.on_monitor_event(now(), &id, &outcome);
                });
            }
            Change::Expired(group, at) => {
                with_runner(&node, |runner| enforcement::on_group_expired(runner, &group, at));
            }
            Change::Noted(note) => notes::broadcast_note(&node, &note),
            Change::Replication(id, message) => replication::handle_message(&node, &id, message),
            // A duplicate address is only logged as an event.
            Change::DuplicateAddress(_) => {}
        }
    }
}

fn apply_effect(
    node: &Arc<Node>,
    runner: &mut Runner,
    gates: &mut Gates,
    calls: &mut BTreeMap<u64, AbortHandle>,
    renewed: &mut BTreeMap<Moment, Vec<GroupName>>,
    effect: Effect,
) {
    match effect {
        Effect::RegisterResource(instance) => {
            // The same configuration change may have registered the type, and a resource fails if no monitor serves
            // its type. `reconcile::types` registers types too, but later.
            node.monitors.register(&node.state().spec.types);
            let id = instance.id.clone();
            node.monitors.open(instance);
            if let Some(score) = notes::promotion_score(node, &id) {
                runner.set_promotion_score(&id, Some(score));
            }
        }
        Effect::UnregisterResource(id) => node.monitors.close(&id),
        Effect::SaveStartNote(id, spec) => start_notes::write(node, &id, spec),
        Effect::DeleteStartNote(id) => start_notes::remove(node, &id),
        Effect::StrayAddress(id, address) => strays::report_stray_address(node, id, address),
        Effect::SetHealthChecks(id, on) => node.monitors.watch(&id, on),
        Effect::Call { call, id, verb, timeout: within, arguments } => {
            let is_stopping = matches!(verb, Verb::Offline | Verb::Terminate | Verb::Demote);
            let cancelled = is_stopping.then(|| gates.lifetimes().cancel_extensions());
            let node = node.clone();
            let task = scheduling::spawn(async move {
                if let Some(cancelled) = cancelled {
                    cancelled.await;
                }
                call_monitor(&node, call, &id, verb, within, arguments).await;
            });
            calls.insert(call, task.abort_handle());
        }
        Effect::CancelCall(call) => {
            if let Some(task) = calls.remove(&call) {
                task.abort();
            }
        }
        Effect::OpenGate { ownership, targets, until, found_running: found, stop_order: order } => {
            node.monitors.set_lease(
                &ownership.group,
                until,
                &order,
                &runner.killed_at_deadline(&ownership.group),
            );
            if found && gates.has_closed_gate(&targets) {
                runner.on_adopted_after_deadline(now(), &ownership.group);
            }
            let opened = gates.open_targets(&targets, until, found).map_err(|error| error.to_string());
            runner.on_gate_opened(now(), &ownership, opened);
        }
        Effect::ExtendDeadline { group, targets, addresses_up: up, until } => {
            if let Some(enforcement) = gates.renew(&targets, &up, until) {
                runner.on_deadline_enforced(now(), &group, enforcement);
            }
            renewed.entry(until).or_default().push(group);
        }
        Effect::CloseGate(targets) => gates.close(&targets),
        Effect::GroupClosed { group, targets } => {
            gates.remove(&targets);
            node.monitors.remove_lease(&group);
        }
        Effect::UpdateStopOrder { group, until, stop_order: stops } => {
            node.monitors.set_lease(&group, until, &stops, &runner.killed_at_deadline(&group));
        }
        Effect::RemoveGates(targets) => gates.remove(&targets),
        Effect::Release(ownership) => release_ownership(node, ownership),
        Effect::RecordFailure(group, failure) => record_failure(node, group, failure),
        Effect::Propose(command) => propose_once(node, command),
        Effect::Notify(notice) => raise_notice(node, notice),
    }
}

async fn call_monitor(
    node: &Arc<Node>,
    call: u64,
    id: &ResourceId,
    verb: Verb,
    within: Duration,
    arguments: BTreeMap<String, String>,
) {
    // The target of a live migration needs its disks before the source sends anything.
    let is_preparation =
        verb == Verb::Validate && arguments.contains_key(execution::runner::MIGRATION_TARGET_ARGUMENT);
    let unfenced = if verb == Verb::Online || is_preparation { unfence(node).await } else { Ok(()) };
    let _no_drill = crate::drills::turns::make_way(node, id, verb).await;
    let outcome = match unfenced {
        Ok(()) => notify::call_with_notifications(node, id, verb, within, arguments).await,
        Err(error) => resource_api::Outcome::failed(resource_api::Failure::Generic, error.to_string()),
    };
    tracing::debug!(%id, %verb, %outcome, "monitor call finished");
    node.running.lock().calls.remove(&call);
    enforcement::deliver_outcome(node, id, &outcome, |runner| runner.on_call_finished(now(), call, &outcome));
}

fn release_ownership(node: &Arc<Node>, ownership: ::lease::GroupGeneration) {
    let Some(id) = node.id() else { return };
    let mut pending = node.running.pending_releases.lock();
    pending.push((ownership.group, ownership.generation));
    if pending.len() == 1 {
        let (node, at) = (node.clone(), clock::wall());
        scheduling::spawn(async move {
            drop(node.running.write_permits.acquire().await);
            let ownerships = std::mem::take(&mut *node.running.pending_releases.lock());
            write_with_retry(&node, at, Command::Release { node: id, ownerships }, |_| {});
        });
    }
}

fn record_failure(node: &Arc<Node>, group: GroupName, failure: ObservedFailure) {
    let Some(id) = node.id() else { return };
    let ObservedFailure { resource, at, at_start, reason } = failure.clone();
    let command = Command::RecordFailure { group: group.clone(), resource, node: id, at_start, reason };
    write_with_retry(node, at, command, move |node| {
        with_runner(node, |runner| runner.on_failure_recorded(&group, &failure));
    });
}

fn propose_once(node: &Arc<Node>, command: Command) {
    let node = node.clone();
    scheduling::spawn(async move {
        if let Err(problem) = node.write(Actor::Node(node.name().clone()), command).await {
            tracing::debug!(%problem, "could not update a record of this node; the runner will retry");
        }
    });
}

fn raise_notice(node: &Node, notice: Notice) {
    match notice {
        Notice::Restarting(ResourceId { group, resource }, reason) => {
            node.log.raise(events::ResourceRestarting { group, resource, reason });
        }
        Notice::LeaseExpired(group) => node.log.raise(events::GroupLeaseExpired { group }),
        Notice::DeadlineMissed(group, by) => {
            node.log.raise(events::GroupDeadlineMissed { group, reason: by.to_string() });
        }
        Notice::StoppedWithoutDaemon(ResourceId { group, resource }) => {
            node.log.raise(events::ResourceStoppedWithoutDaemon { group, resource });
        }
    }
}

/// Writes a command in the background, retrying until it has an outcome, and then calls `then`.
fn write_with_retry(
    node: &Arc<Node>,
    at: model::Timestamp,
    command: Command,
    then: impl FnOnce(&Arc<Node>) + Send + 'static,
) {
    let node = node.clone();
    let (request, actor) = (RequestId(clock::random()), Actor::Node(node.name().clone()));
    let proposal = Proposal { request, at, actor, command };
    scheduling::spawn(async move {
        while node.running.propose_with_permit(&node, proposal.clone()).await.is_err() {
            tokio::time::sleep(WRITE_RETRY_DELAY).await;
        }
        then(&node);
    });
}

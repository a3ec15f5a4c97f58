//! The supervisor of this node's resource monitors.
//!
//! A monitor is a separate process that runs what the daemon must never run itself: agents and third-party code.
//! This crate keeps the monitors running and recovers from their loss:
//!
//! * [`Monitors`] is the handle. It maps each resource to its monitor, and holds the state that must be resent
//!   after a monitor restarts.
//! * `slot` keeps one monitor running. After an exit (event 1146) it restarts the monitor, immediately the first time
//!   and then with exponential backoff. All its resources are reopened, probed, and watched as before.
//! * `library` checks the files of a plug-in library, and `unavailable` describes their problems. While there is
//!   a problem, the plug-in's types are unavailable on this node; nothing else is affected.
//! * `changes` forwards the changes that a monitor reports, `failures` builds the events for failed resources, and
//!   `flapping` rate-limits those events so that one resource cannot fill the log.
//! * `subscribers` queues the changes for each subscriber, and loses none that is still current.
//! * `admission` limits how many calls begin at once.
//! * `runtime_dirs` manages the directory and the cgroups in which monitors run.
//! * `secrets` resolves references in the parameters that monitors receive, and masks the values in their output.
//!
//! There is one monitor for the built-in types, agents and units, and one for each plug-in library that the
//! desired state [registers](Monitors::register). A type that is registered to a library is served only by that
//! library, even if the library cannot be loaded.
//!
//! A call made while a monitor restarts waits for the new process, up to the call's deadline. State changes, and the
//! results of the probes after a restart, are broadcast to all [subscribers](Monitors::subscribe).
//!
//! This crate does not decide what should run. Its caller, the executor, does.

mod admission;
mod availability;
mod changes;
mod error;
mod failures;
mod flapping;
mod library;
mod registered;
mod runtime_dirs;
mod secrets;
mod slot;
mod subscribers;
mod unavailable;

pub use availability::{TypeAvailabilityMap, TypeProblem};
pub use error::MonitorRequestError;
pub use monitor_client::Program;
pub use runtime_dirs::RuntimeDirs;
pub use subscribers::Subscription;

use crate::MonitorRequestError::NotRunning;
use crate::registered::PluginRegistry;
use crate::slot::Slot;
use model::{AbsolutePath, GroupName, Moment, ResourceName, TypeName};
use monitor_client::MonitorEvent;
use nonpoison::Mutex;
use resource_api::message::{DuplicateAddress, NoticedBy, PastOutage, TypeAvailability};
use resource_api::{Cluster, Failure, Instance, Note, Notes, Outcome, ResourceId, TypeDescription, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// The timeout for listing a monitor's types, which reads a few directories.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for describing a type, which may run an agent.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(15);

/// How long to wait for monitors to exit when the daemon shuts down. They have no work to finish.
const QUIT_TIMEOUT: Duration = Duration::from_secs(2);

/// A change reported by a monitor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The state of a watched resource changed.
    Changed {
        id: ResourceId,
        /// The new state.
        outcome: Outcome,
        /// How the change was detected.
        noticed_by: NoticedBy,
        /// The number of earlier, undelivered changes that this one superseded.
        left_out: u64,
    },
    /// A monitor that has just started or restarted has probed the resource.
    Adopted {
        id: ResourceId,
        /// The result of the probe.
        outcome: Outcome,
    },
    /// The monitor began to stop a group at this time, because its deadline had passed.
    Expired(GroupName, Moment),
    /// An agent set a note: its promotion score, or a node attribute.
    Noted(Note),
    /// Another host uses the address of a resource.
    DuplicateAddress(DuplicateAddress),
    /// The firewall rules of a container have been restored.
    NetworkRepaired(ResourceId),
    /// A service manager has restarted a resource.
    PastOutage(PastOutage),
    /// A message from an instance of a replicated group.
    Replication(ResourceId, resource_api::replication::ReplicationMessage),
}

impl From<MonitorEvent> for Change {
    fn from(event: MonitorEvent) -> Self {
        match event {
            MonitorEvent::Changed { id, outcome, noticed_by, left_out } => {
                Self::Changed { id, outcome, noticed_by, left_out }
            }
            MonitorEvent::Replication(id, message) => Self::Replication(id, message),
            MonitorEvent::Expired(group, at) => Self::Expired(group, at),
            MonitorEvent::Note(note) => Self::Noted(note),
            MonitorEvent::DuplicateAddress(found) => Self::DuplicateAddress(found),
            MonitorEvent::NetworkRepaired(id) => Self::NetworkRepaired(id),
            MonitorEvent::PastOutage(outage) => Self::PastOutage(outage),
        }
    }
}

type RaiseEventFn = Arc<dyn Fn(events::Draft) + Send + Sync>;

/// This node's resource monitors. Clones share the same state.
#[derive(Clone)]
pub struct Monitors(Arc<Inner>);

struct Inner {
    built_in: Arc<Slot>,
    admission: admission::Admission,
    /// The program that loads plug-ins.
    host: Program,
    registered: Mutex<PluginRegistry>,
    /// The slot that serves each open resource.
    resources: Mutex<BTreeMap<ResourceId, Arc<Slot>>>,
    shared: Arc<Shared>,
}

/// The state that all slots share.
struct Shared {
    dirs: RuntimeDirs,
    raise: RaiseEventFn,
    changes: subscribers::Subscribers,
    /// The agents' notes, kept to be resent after a monitor restarts.
    notes: Mutex<Notes>,
    secrets: secrets::KnownSecrets,
    /// The runtime names of renamed resources. Events use the configured names.
    names: Mutex<Arc<model::stored::RuntimeNames>>,
    /// Incremented whenever the availability of types changes.
    availability_changed: watch::Sender<u64>,
}

impl Shared {
    fn configured_id(&self, id: &ResourceId) -> ResourceId {
        id.to_configured(&self.names.lock())
    }

    /// Stores an agent's note. Returns whether it changed anything.
    fn store_note(&self, note: &Note) -> Result<bool, resource_api::notes::NoteLimitError> {
        self.notes.lock().apply(note.clone())
    }
}

impl std::fmt::Debug for Monitors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Monitors")
    }
}

impl Monitors {
    /// Creates the supervisor. `built_in` is the program for the built-in types, agents and units. `host` is the
    /// program for plug-ins, and gets the library as its last argument. No monitor runs until
    /// [`Self::supervise_built_in`] or [`Self::register`] is called.
    pub fn new(
        dirs: RuntimeDirs,
        built_in: Program,
        host: Program,
        raise: impl Fn(events::Draft) + Send + Sync + 'static,
    ) -> Self {
        let shared = Arc::new(Shared {
            dirs,
            raise: Arc::new(raise),
            changes: subscribers::Subscribers::default(),
            notes: Mutex::default(),
            secrets: secrets::KnownSecrets::default(),
            names: Mutex::default(),
            availability_changed: watch::Sender::new(0),
        });
        let built_in = Slot::new(built_in, None, shared.clone());
        let (registered, resources) = (Mutex::default(), Mutex::default());
        Self(Arc::new(Inner {
            built_in,
            admission: admission::Admission::new(),
            host,
            registered,
            resources,
            shared,
        }))
    }

    /// Keeps the monitor of the built-in types, agents and units running, until [`Self::stop`].
    pub async fn supervise_built_in(&self) {
        self.0.built_in.supervise().await;
    }

    /// The directory for state that is valid only during the current boot.
    pub fn run_dir(&self) -> &std::path::Path {
        self.0.shared.dirs.run_dir()
    }

    /// The parent of the per-resource cgroups, if cgroups are in use.
    pub fn resources_cgroup(&self) -> Option<std::path::PathBuf> {
        self.0.shared.dirs.resources_cgroup()
    }

    /// The slot that serves resources of this type.
    fn slot_of(&self, kind: &TypeName) -> Arc<Slot> {
        self.registered().slot(kind).unwrap_or_else(|| self.0.built_in.clone())
    }

    /// Opens a resource for calls, or updates its parameters if it is already open. The resource is reopened after
    /// a monitor restart.
    pub fn open(&self, instance: Instance) {
        // Lock first, so that no other library takes over the type between the lookup and the insert.
        let mut resources = self.0.resources.lock();
        let slot = self.slot_of(&instance.kind);
        if let Some(before) = resources.insert(instance.id.clone(), slot.clone())
            && !Arc::ptr_eq(&before, &slot)
        {
            let _ = before.close(&instance.id);
        }
        slot.open(instance);
    }

    /// Closes a resource without stopping it.
    pub fn close(&self, id: &ResourceId) {
        let slot = self.0.resources.lock().remove(id);
        if let Some(slot) = slot {
            let _ = slot.close(id);
        }
        self.0.shared.notes.lock().remove_resource(id);
    }

    /// Turns health checks of a resource on or off. The setting survives a monitor restart.
    pub fn watch(&self, id: &ResourceId, on: bool) {
        if let Some(slot) = self.slot(id) {
            slot.watch(id, on);
        }
    }

    /// Allows a group to run here until `until` (CLOCK_BOOTTIME). After that, the built-in monitor kills the processes of
    /// `kills` and stops its resources of the group in the order of `stops`, even if the daemon has exited or hangs.
    /// Plug-in monitors do not get the deadline, because third-party code can block them indefinitely.
    pub fn set_lease(
        &self,
        group: &GroupName,
        until: Moment,
        stops: &[Vec<ResourceName>],
        kills: &[ResourceName],
    ) {
        self.0.built_in.set_lease(group, until, stops, kills);
    }

    /// Extends the deadlines of groups that have a lease.
    pub fn renew_leases(&self, groups: Vec<GroupName>, until: Moment, now: Moment) {
        self.0.built_in.renew_leases(groups, until, now);
    }

    /// Removes the deadline of a group that has stopped completely on this node.
    pub fn remove_lease(&self, group: &GroupName) {
        self.0.built_in.remove_lease(group);
    }

    /// When the built-in monitor last stopped a leased group at its deadline. This is known before any call that the
    /// stop has cancelled returns, whereas [`Change::Expired`] may arrive later.
    pub fn expired_at(&self, group: &GroupName) -> Option<Moment> {
        self.0.built_in.running()?.expired_at(group)
    }

    /// All groups for which [`Self::expired_at`] has a value.
    pub fn expired_groups(&self) -> BTreeMap<GroupName, Moment> {
        self.0.built_in.running().map(|monitor| monitor.expired_groups()).unwrap_or_default()
    }

    /// The watched resources, in all monitors, whose latest report since [`Self::watch`] is a failure.
    pub fn failed_resources(&self) -> BTreeMap<ResourceId, Outcome> {
        let plugins = self.registered().slots();
        plugins.iter().chain([&self.0.built_in]).flat_map(|slot| slot.failed_resources()).collect()
    }

    /// Stores a note set by an agent on another node, and forwards it to the built-in monitor.
    pub fn apply_note(&self, note: &Note) {
        // Notes beyond the limit are dropped.
        if self.0.shared.store_note(note).is_ok_and(|is_new| is_new) {
            self.0.built_in.send_note(note.clone());
        }
    }

    /// The notes set by agents on all nodes.
    pub fn notes(&self) -> Vec<Note> {
        self.0.shared.notes.lock().iter().collect()
    }

    /// Sets the cluster status that agents can query.
    pub fn set_cluster(&self, cluster: Cluster) {
        *self.0.shared.names.lock() = cluster.names.clone();
        self.0.built_in.set_cluster(cluster);
    }

    /// The type of an open resource.
    pub fn kind_of(&self, id: &ResourceId) -> Option<TypeName> {
        self.slot(id)?.kind_of(id)
    }

    fn slot(&self, id: &ResourceId) -> Option<Arc<Slot>> {
        self.0.resources.lock().get(id).cloned()
    }

    /// Runs an operation on an open resource. Always returns an outcome, at the latest shortly after the deadline,
    /// which counts from the call's admission. Dropping the future cancels the call.
    pub async fn call(
        &self,
        id: &ResourceId,
        verb: Verb,
        deadline: Duration,
        arguments: BTreeMap<String, String>,
    ) -> Outcome {
        self.0.admission.run(verb, self.call_now(id, verb, deadline, arguments)).await
    }

    async fn call_now(
        &self,
        id: &ResourceId,
        verb: Verb,
        deadline: Duration,
        arguments: BTreeMap<String, String>,
    ) -> Outcome {
        let Some(slot) = self.slot(id) else {
            return Outcome::failed(Failure::Undefined, format!("{id} was not opened"));
        };
        let began = Instant::now();
        let monitor = match slot.wait_for_monitor(deadline).await {
            Ok(monitor) => monitor,
            Err(why) => return Outcome::failed(Failure::NotLoadable, why),
        };
        let remaining = deadline.saturating_sub(began.elapsed());
        let mut outcome = monitor.call(id, verb, remaining, arguments).await;
        self.0.shared.secrets.mask_outcome(&mut outcome);
        if let Some((occasion, kind)) = failures::operation_name(verb).zip(slot.kind_of(id))
            && let Some(event) =
                failures::failure_event(&self.0.shared.configured_id(id), &kind, occasion, &outcome)
        {
            (self.0.shared.raise)(event);
        }
        outcome
    }

    /// Lists the types on this node, including those of plug-ins.
    pub async fn types(&self) -> Result<Vec<TypeAvailability>, MonitorRequestError> {
        let monitor = self.0.built_in.wait_for_monitor(LIST_TIMEOUT).await.map_err(NotRunning)?;
        let built_in = monitor.types(LIST_TIMEOUT).await?;
        let mut types: BTreeMap<TypeName, Option<String>> =
            built_in.into_iter().map(|availability| (availability.name, availability.problem)).collect();
        for (name, availability) in self.registered().type_availability() {
            let problem = match availability {
                None => Some("the plug-in is still being loaded".to_owned()),
                Some(availability) => availability.err().map(|problem| problem.reason),
            };
            types.insert(name, problem);
        }
        Ok(types.into_iter().map(|(name, problem)| TypeAvailability { name, problem }).collect())
    }

    /// The description of a type.
    pub async fn describe(&self, kind: &TypeName) -> Result<TypeDescription, MonitorRequestError> {
        let monitor = self.slot_of(kind).wait_for_monitor(DESCRIBE_TIMEOUT).await.map_err(NotRunning)?;
        Ok(monitor.describe(kind, DESCRIBE_TIMEOUT).await??)
    }

    /// Describes a type in the given library. If the library is not registered, a temporary monitor process is
    /// started for it.
    pub async fn describe_in(
        &self,
        kind: &TypeName,
        library: &AbsolutePath,
    ) -> Result<TypeDescription, MonitorRequestError> {
        let known = self.registered().library(library);
        if let Some(slot) = known {
            let monitor = slot.wait_for_monitor(DESCRIBE_TIMEOUT).await.map_err(NotRunning)?;
            return Ok(monitor.describe(kind, DESCRIBE_TIMEOUT).await??);
        }
        let described = registered::describe_once(&self.0.host, &self.0.shared.dirs, kind, library);
        timeout(DESCRIBE_TIMEOUT, described).await.unwrap_or(Err(MonitorRequestError::LoadTimeout))
    }

    /// Subscribes to future resource changes.
    pub fn subscribe(&self) -> Subscription {
        self.0.shared.changes.subscribe()
    }

    /// Subscribes to a counter that is incremented whenever the availability of types on this node changes.
    pub fn subscribe_availability(&self) -> watch::Receiver<u64> {
        self.0.shared.availability_changed.subscribe()
    }

    /// Restarts the monitors whose PID matches the predicate, and returns their PIDs. Resources keep running.
    pub async fn restart_matching(&self, is_selected: impl Fn(u32) -> bool) -> BTreeSet<u32> {
        let slots = self.registered().slots().into_iter().chain([self.0.built_in.clone()]);
        let monitors: Vec<_> =
            slots.filter_map(|slot| slot.running()).filter(|monitor| is_selected(monitor.pid())).collect();
        futures::future::join_all(monitors.iter().map(|monitor| monitor.quit(QUIT_TIMEOUT))).await;
        monitors.iter().map(monitor_client::Monitor::pid).collect()
    }

    /// Lets the monitor that enforces deadlines outlive this process. Use it instead of [`Self::stop`].
    ///
    /// # Errors
    /// That monitor does not run or respond, so it may not know the latest deadlines.
    pub async fn detach(&self) -> Result<(), MonitorRequestError> {
        let monitor = self.0.built_in.wait_for_monitor(LIST_TIMEOUT).await.map_err(NotRunning)?;
        Ok(monitor.detach(LIST_TIMEOUT).await?)
    }

    /// Asks all monitors to exit and waits for them. Resources keep running.
    pub async fn stop(&self) {
        let plugins = self.registered().slots();
        let all = plugins.iter().chain([&self.0.built_in]).map(|slot| slot.stop(QUIT_TIMEOUT));
        futures::future::join_all(all).await;
        self.0.shared.dirs.remove_empty_cgroups();
    }
}

//! Keeps one monitor process running.
//!
//! The monitor of a plug-in has a library. It is started only while the library's files pass their check, and counts
//! as running only once the library has listed its types. Everything else is the same for all monitors.

use super::changes::Noticed;
use super::flapping::Flapping;
use super::library::Library;
use super::standing::Standing;
use super::trouble::{self, Trouble};
use super::{Change, Shared};
use futures::StreamExt as _;
use model::{GroupName, Moment, ResourceName, TypeName};
use monitor_client::{End, Monitor, Program};
use resource_api::message::TypeStanding;
use resource_api::{Checks, Cluster, Instance, Note, ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The maximum number of concurrent probes after a monitor starts. Each may run an agent, which is several processes;
/// a thousand at once would overload the node that is trying to recover.
const PROBES_AT_ONCE: usize = 8;

/// A monitor that has run this long resets the count of consecutive exits.
const CALM: Duration = Duration::from_secs(60);

/// The maximum delay before a restart.
const BACK_OFF_MAX: Duration = Duration::from_secs(60);

/// Once the restart delay reaches this, calls no longer wait for the restart and the monitor's types are unavailable.
const TOO_LONG: Duration = Duration::from_secs(4);

/// The timeout for a library to list its types. Longer than the 30 s after which its process gives up by itself and
/// reports the reason, which is more useful than being killed.
const LOAD_MAX: Duration = Duration::from_secs(40);

/// A monitor process, if one is running, and the state that is sent to each new process.
pub(super) struct Slot {
    program: Program,
    /// The library, if this is the monitor of a plug-in.
    library: Option<Library>,
    shared: Arc<Shared>,
    /// The types that are registered to this monitor.
    types: Mutex<BTreeSet<TypeName>>,
    kept: Mutex<BTreeMap<ResourceId, Kept>>,
    /// The leases of its groups. Changed only while `tracked` is locked.
    leases: Mutex<BTreeMap<GroupName, Lease>>,
    /// The cluster status. Changed only while `tracked` is locked.
    cluster: Mutex<Option<Cluster>>,
    /// Changed only while `tracked` is locked, so that a monitor gets every change exactly once.
    current: watch::Sender<Current>,
    standing: Mutex<Standing>,
    /// Failures whose events are held back.
    flapping: Mutex<Flapping<Noticed>>,
    /// The monitor exited repeatedly. Its types stay unavailable until a process has run for `STABLE_UPTIME` or the
    /// library's files change. Otherwise the groups that depend on them would move back and forth.
    given_up: AtomicBool,
}

/// A resource that is open in this monitor.
#[derive(Clone)]
pub(super) struct Kept {
    pub(super) instance: Instance,
    pub(super) watched: bool,
}

/// The deadline of a group, and the order in which its resources are stopped after the deadline.
struct Lease {
    until: Moment,
    stops: Vec<Vec<ResourceName>>,
}

#[derive(Clone)]
enum Current {
    /// The monitor is starting or restarting.
    Starting,
    /// The monitor is running and serves these types (listed only for plug-ins).
    Runs(Monitor, Vec<TypeStanding>),
    /// The monitor cannot be started. The start is retried, but calls do not wait for it.
    Broken(Trouble),
    /// The daemon is shutting down, or the library is no longer registered.
    Stopped,
}

impl Slot {
    pub(super) fn new(program: Program, library: Option<Library>, shared: Arc<Shared>) -> Arc<Self> {
        Arc::new(Self {
            program,
            library,
            shared,
            types: Mutex::default(),
            kept: Mutex::default(),
            leases: Mutex::default(),
            cluster: Mutex::default(),
            current: watch::Sender::new(Current::Starting),
            standing: Mutex::new(Standing::Unknown),
            flapping: Mutex::default(),
            given_up: AtomicBool::new(false),
        })
    }

    fn kept(&self) -> MutexGuard<'_, BTreeMap<ResourceId, Kept>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The monitor process, if it is running.
    pub(super) fn running(&self) -> Option<Monitor> {
        match &*self.current.borrow() {
            Current::Runs(monitor, _) => Some(monitor.clone()),
            _ => None,
        }
    }

    /// Sets the types that are registered to this monitor.
    pub(super) fn serve(&self, types: BTreeSet<TypeName>) {
        *self.types.lock().unwrap_or_else(PoisonError::into_inner) = types;
    }

    fn type_names(&self) -> BTreeSet<String> {
        let types = self.types.lock().unwrap_or_else(PoisonError::into_inner);
        types.iter().map(ToString::to_string).collect()
    }

    /// Whether its types can be used.
    pub(super) fn standing(&self) -> Standing {
        self.standing.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn open(&self, instance: Instance) {
        let mut tracked = self.kept();
        let watched = tracked.get(&instance.id).is_some_and(|resource| resource.watched);
        tracked.insert(instance.id.clone(), Kept { instance: instance.clone(), watched });
        if let Some(monitor) = self.running() {
            monitor.open(instance);
        }
    }

    /// Closes a resource and returns its entry.
    pub(super) fn close(&self, id: &ResourceId) -> Option<Kept> {
        let mut tracked = self.kept();
        let resource = tracked.remove(id);
        self.flapping().forget(id);
        if let Some(monitor) = self.running() {
            monitor.close(id);
        }
        resource
    }

    pub(super) fn watch(&self, id: &ResourceId, on: bool) {
        let mut tracked = self.kept();
        let Some(resource) = tracked.get_mut(id) else { return };
        resource.watched = on;
        if let Some(monitor) = self.running() {
            monitor.watch(id, on);
        }
    }

    /// Forwards a note set by an agent on another node. A restarted monitor receives it with all other notes.
    pub(super) fn note(&self, note: Note) {
        let _lock = self.kept();
        if let Some(monitor) = self.running() {
            monitor.note(note);
        }
    }

    /// Sends the cluster status to the monitor if it has changed.
    pub(super) fn cluster(&self, cluster: Cluster) {
        let _lock = self.kept();
        let mut known = self.cluster.lock().unwrap_or_else(PoisonError::into_inner);
        if known.as_ref() == Some(&cluster) {
            return;
        }
        if let Some(monitor) = self.running() {
            monitor.cluster(cluster.clone());
        }
        *known = Some(cluster);
    }

    /// Sets the deadline of a group.
    pub(super) fn lease(&self, group: &GroupName, until: Moment, stops: &[Vec<ResourceName>]) {
        let _lock = self.kept();
        self.leases().insert(group.clone(), Lease { until, stops: stops.to_vec() });
        if let Some(monitor) = self.running() {
            monitor.lease(group.clone(), until, stops.to_vec());
        }
    }

    /// Extends the deadlines of these groups.
    pub(super) fn renew(&self, groups: Vec<GroupName>, until: Moment) {
        let _lock = self.kept();
        let mut leases = self.leases();
        for group in &groups {
            if let Some(lease) = leases.get_mut(group) {
                lease.until = until;
            }
        }
        drop(leases);
        if let Some(monitor) = self.running() {
            monitor.renew(groups, until);
        }
    }

    /// Removes the deadline of a group that has stopped completely.
    pub(super) fn unlease(&self, group: &GroupName) {
        let _lock = self.kept();
        self.leases().remove(group);
        if let Some(monitor) = self.running() {
            monitor.unlease(group.clone());
        }
    }

    fn leases(&self) -> MutexGuard<'_, BTreeMap<GroupName, Lease>> {
        self.leases.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The type of a resource.
    pub(super) fn kind_of(&self, id: &ResourceId) -> Option<TypeName> {
        self.kept().get(id).map(|resource| resource.instance.kind.clone())
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }

    pub(super) fn flapping(&self) -> MutexGuard<'_, Flapping<Noticed>> {
        self.flapping.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits up to `limit` for the monitor to run. The error is the reason why it is not running.
    pub(super) async fn monitor(&self, limit: Duration) -> Result<Monitor, String> {
        let mut current = self.current.subscribe();
        let decided = current.wait_for(|current| !matches!(current, Current::Starting));
        let decided = timeout(limit, decided).await.map(|current| current.map(|current| current.clone()));
        match decided {
            Ok(Ok(Current::Runs(monitor, _))) => Ok(monitor),
            Ok(Ok(Current::Broken(error))) => Err(error.why),
            Ok(_) => Err("the daemon is shutting down".to_owned()),
            Err(_) => Err(format!("the resource monitor for {} is still starting", self.program.what)),
        }
    }

    /// Keeps the monitor running until the slot is stopped.
    pub(super) async fn supervise(self: &Arc<Self>) {
        match &self.library {
            None => self.keep_process().await,
            Some(library) => {
                let check_library = library.look(|| self.type_names(), || self.judge());
                tokio::join!(check_library, self.keep_process());
            }
        }
    }

    async fn keep_process(self: &Arc<Self>) {
        let mut consecutive_exits = 0;
        let mut first = true;
        while !matches!(*self.current.borrow(), Current::Stopped) {
            let mut checks = self.library.as_ref().map(Library::looked);
            if let Some(checks) = &mut checks {
                // Wait for the first check of the library. The sender lives as long as the slot.
                let _ = checks.wait_for(Option::is_some).await;
            }
            let began = Instant::now();
            let (broken, how) = match self.start().await {
                Ok((monitor, types)) => {
                    first = self.adopt(&monitor, types, first);
                    let end = self.until_its_end(&monitor).await;
                    self.ended(&end, monitor.pid());
                    (false, Some(end))
                }
                Err(error) => {
                    self.set_current(Current::Broken(error));
                    (true, None)
                }
            };
            consecutive_exits = if began.elapsed() > CALM { 0 } else { consecutive_exits + 1 };
            let wait = back_off(consecutive_exits);
            if let Some(end) = how.filter(|_| wait >= TOO_LONG) {
                self.given_up.store(true, Ordering::Relaxed);
                self.set_current(Current::Broken(trouble::keeps_ending(&end)));
            }
            let is_unavailable = broken || self.given_up.load(Ordering::Relaxed);
            let changed = async {
                match &mut checks {
                    // A change to the files may have fixed a broken library, so retry early.
                    Some(checks) if is_unavailable => checks.changed().await.is_ok(),
                    _ => std::future::pending().await,
                }
            };
            let files_changed = tokio::select! { () = sleep(wait) => false, files_changed = changed => files_changed };
            if files_changed {
                consecutive_exits = 0;
                self.given_up.store(false, Ordering::Relaxed);
            }
        }
        // Never return: the supervising task must not finish before the daemon does.
        std::future::pending::<()>().await;
    }

    /// Waits for the monitor to exit. Clears the crash-loop state once it has run for `STABLE_UPTIME`.
    async fn until_its_end(&self, monitor: &Monitor) -> Arc<End> {
        if self.given_up.load(Ordering::Relaxed) {
            tokio::select! {
                end = monitor.ended() => return end,
                () = sleep(CALM) => {}
            }
            self.given_up.store(false, Ordering::Relaxed);
            self.judge();
        }
        monitor.ended().await
    }

    /// Sets the process state unless the slot was stopped. Returns whether it was set.
    fn set_current(&self, next: Current) -> bool {
        let was_set = self.current.send_if_modified(|current| {
            let is_active = !matches!(current, Current::Stopped);
            if is_active {
                *current = next;
            }
            is_active
        });
        self.judge();
        was_set
    }

    /// Recomputes whether the monitor's types can be used, and reports any change.
    fn judge(&self) {
        let broken = self.library.as_ref().and_then(Library::trouble);
        let next = match (broken, &*self.current.borrow()) {
            (Some(error), Current::Runs(..) | Current::Starting | Current::Broken(_)) => {
                Standing::Lost(error)
            }
            (None, Current::Runs(..)) if self.given_up.load(Ordering::Relaxed) => return,
            (None, Current::Runs(_, types)) => Standing::Serves(types.clone()),
            (None, Current::Broken(error)) => Standing::Lost(error.clone()),
            // Keep the previous availability until the start, which is brief, has finished.
            (_, Current::Starting | Current::Stopped) => return,
        };
        let before = {
            let mut standing = self.standing.lock().unwrap_or_else(PoisonError::into_inner);
            std::mem::replace(&mut *standing, next.clone())
        };
        if before == next {
            return;
        }
        match (&before, &next) {
            // The same reason was reported already, perhaps for other types.
            (Standing::Lost(before), Standing::Lost(now)) if before.why == now.why => {}
            (_, Standing::Lost(Trouble { event: Some(event), .. })) => (self.shared.raise)(event.clone()),
            (Standing::Lost(Trouble { event: Some(_), .. }), Standing::Serves(_)) => {
                if let Some(library) = &self.library {
                    let types: Vec<String> = self.type_names().into_iter().collect();
                    let (types, plugin) = (types.join(", "), library.path().display().to_string());
                    (self.shared.raise)(events::PluginLoadable { types, plugin }.into());
                }
            }
            _ => {}
        }
        self.shared.changed.send_modify(|changes| *changes += 1);
    }

    async fn start(self: &Arc<Self>) -> Result<(Monitor, Vec<TypeStanding>), Trouble> {
        if let Some(error) = self.library.as_ref().and_then(Library::trouble) {
            return Err(error);
        }
        let (dirs, what) = (&self.shared.dirs, &self.program.what);
        let place = dirs.create().map_err(|error| trouble::no_place(what, &error))?;
        let (sender, receiver) = monitor_client::news();
        let started = Monitor::start(&self.program, place, dirs.monitors_cgroup().as_deref(), sender).await;
        let monitor = started.map_err(|error| trouble::not_started(what, &error))?;
        tokio::spawn(self.clone().listen(receiver));
        let Some(library) = &self.library else { return Ok((monitor, Vec::new())) };
        match monitor.types(LOAD_MAX).await {
            Ok(types) => Ok((monitor, types)),
            Err(_) => {
                monitor.kill(format!("was killed for not loading its library in {} s", LOAD_MAX.as_secs()));
                let end = monitor.ended().await;
                Err(trouble::ended_early(library.path(), &self.type_names(), &end))
            }
        }
    }

    /// Sends the full state to a new monitor and has it probe all resources. Always returns `false`, the value of
    /// `first` for the next monitor.
    fn adopt(self: &Arc<Self>, monitor: &Monitor, types: Vec<TypeStanding>, first: bool) -> bool {
        let tracked = self.kept();
        if self.library.is_none() {
            // Only agents use notes.
            self.shared.notes.lock().unwrap_or_else(PoisonError::into_inner).iter().for_each(|note| {
                monitor.note(note);
            });
        }
        if let Some(cluster) = &*self.cluster.lock().unwrap_or_else(PoisonError::into_inner) {
            monitor.cluster(cluster.clone());
        }
        for (group, Lease { until, stops }) in &*self.leases() {
            monitor.lease(group.clone(), *until, stops.clone());
        }
        for Kept { instance, watched } in tracked.values() {
            monitor.open(instance.clone());
            if *watched {
                monitor.watch(&instance.id, true);
            }
        }
        if !self.set_current(Current::Runs(monitor.clone(), types)) {
            monitor.kill("was killed because it is no longer needed".to_owned());
            return false;
        }
        let probed: Vec<_> =
            tracked.values().map(|resource| (resource.instance.id.clone(), resource.instance.checks)).collect();
        drop(tracked);
        tracing::info!(pid = monitor.pid(), "the resource monitor for {} is running", self.program.what);
        if !first {
            let resources = probed.len() as u64;
            let monitor = self.program.what.clone();
            (self.shared.raise)(events::MonitorReplaced { monitor, resources }.into());
        }
        self.probe(monitor.clone(), probed);
        false
    }

    /// Probes resources with bounded concurrency, and publishes the results as changes.
    fn probe(self: &Arc<Self>, monitor: Monitor, resources: Vec<(ResourceId, Checks)>) {
        let slot = self.clone();
        tokio::spawn(async move {
            let probe = |(id, checks): (ResourceId, Checks)| {
                let (slot, monitor) = (&slot, &monitor);
                async move {
                    let deadline = Duration::from_millis(checks.is_alive_deadline_ms);
                    let outcome = monitor.call(&id, Verb::Probe, deadline, BTreeMap::new()).await;
                    slot.pass_on(Change::Adopted { id, outcome });
                }
            };
            futures::stream::iter(resources.into_iter().map(probe))
                .buffer_unordered(PROBES_AT_ONCE)
                .count()
                .await;
        });
    }

    /// Takes over a resource from another monitor.
    pub(super) fn take_over(self: &Arc<Self>, resource: Kept) {
        let (id, checks) = (resource.instance.id.clone(), resource.instance.checks);
        self.open(resource.instance);
        if resource.watched {
            self.watch(&id, true);
        }
        // A monitor that is not running yet probes all resources when it starts.
        if let Some(monitor) = self.running() {
            self.probe(monitor, vec![(id, checks)]);
        }
    }

    fn ended(&self, end: &End, pid: u32) {
        let tracked = self.kept();
        if !self.set_current(Current::Starting) {
            return;
        }
        let names: Vec<String> = tracked.keys().take(EVENT_RESOURCES_MAX).map(ToString::to_string).collect();
        let more = tracked.len().saturating_sub(names.len());
        drop(tracked);
        let resources = match (names.len(), more) {
            (0, _) => "none".to_owned(),
            (_, 0) => names.join(", "),
            (_, more) => format!("{}, and {more} more", names.join(", ")),
        };
        let printed = Some(end.said.clone()).filter(|output| !output.is_empty());
        let (monitor, how) = (self.program.what.clone(), end.how.clone());
        (self.shared.raise)(events::MonitorDied { monitor, pid, how, resources, printed }.into());
    }

    /// Stops the slot permanently and asks the monitor to exit.
    pub(super) async fn stop(&self, limit: Duration) {
        let monitor = {
            // As for every change, hold the lock so that no resource is opened between the next two lines.
            let _lock = self.kept();
            let monitor = self.running();
            self.current.send_replace(Current::Stopped);
            monitor
        };
        if let Some(monitor) = monitor {
            monitor.quit(limit).await;
        }
    }
}

/// The maximum number of resources named in the event for a monitor exit.
const EVENT_RESOURCES_MAX: usize = 20;

/// The restart delay: none after the first exit, then 1, 2, 4 seconds and so on.
fn back_off(consecutive_exits: u32) -> Duration {
    match consecutive_exits {
        0 | 1 => Duration::ZERO,
        more => Duration::from_secs(1 << (more - 2).min(6)).min(BACK_OFF_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_end_costs_nothing_and_a_series_ever_more() {
        let waits: Vec<u64> = (0..12).map(|consecutive_exits| back_off(consecutive_exits).as_secs()).collect();
        assert_eq!(waits, [0, 0, 1, 2, 4, 8, 16, 32, 60, 60, 60, 60]);
    }
}

//! Keeps one monitor process running.
//!
//! The monitor of a plug-in has a library. It is started only while the library's files pass their check, and counts
//! as running only once the library has listed its types. Everything else is the same for all monitors.

use super::availability::Availability;
use super::changes::DetectedFailure;
use super::flapping::FailureRateLimiter;
use super::library::Library;
use super::unavailable::{self, UnavailableError};
use super::{Change, Shared};
use futures::StreamExt as _;
use model::{GroupName, Moment, ResourceName, TypeName};
use monitor_client::{Monitor, MonitorExit, Program};
use nonpoison::Mutex;
use resource_api::deadline::must_send_renewal;
use resource_api::message::TypeAvailability;
use resource_api::{Checks, Cluster, Instance, Note, Outcome, ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The maximum number of concurrent probes after a monitor starts. Each may run an agent, which is several processes;
/// a thousand at once would overload the node that is trying to recover.
const CONCURRENT_PROBES_MAX: usize = 8;

/// A monitor that has run this long resets the count of consecutive exits.
const STABLE_UPTIME: Duration = Duration::from_secs(60);

/// The maximum delay before a restart.
const RESTART_DELAY_MAX: Duration = Duration::from_secs(60);

/// Once the restart delay reaches this, calls no longer wait for the restart and the monitor's types are unavailable.
const CRASH_LOOP_DELAY: Duration = Duration::from_secs(4);

/// The timeout for a library to list its types. Longer than the 30 s after which its process gives up by itself and
/// reports the reason, which is more useful than being killed.
const LOAD_TIMEOUT: Duration = Duration::from_secs(40);

/// A monitor process, if one is running, and the state that is sent to each new process.
pub(super) struct Slot {
    program: Program,
    /// The library, if this is the monitor of a plug-in.
    library: Option<Library>,
    shared: Arc<Shared>,
    /// The types that are registered to this monitor.
    types: Mutex<BTreeSet<TypeName>>,
    tracked: Mutex<BTreeMap<ResourceId, TrackedResource>>,
    /// The watched resources whose latest report is a failure. Changed only while `tracked` is locked.
    failed: Mutex<BTreeMap<ResourceId, Outcome>>,
    /// The leases of its groups. Changed only while `tracked` is locked.
    leases: Mutex<BTreeMap<GroupName, Lease>>,
    /// The cluster status. Changed only while `tracked` is locked.
    cluster: Mutex<Option<Cluster>>,
    /// Changed only while `tracked` is locked, so that a monitor gets every change exactly once.
    current: watch::Sender<ProcessState>,
    availability: Mutex<Availability>,
    /// Failures whose events are held back.
    failure_limiter: Mutex<FailureRateLimiter<DetectedFailure>>,
    /// The monitor exited repeatedly. Its types stay unavailable until a process has run for `STABLE_UPTIME` or the
    /// library's files change. Otherwise the groups that depend on them would move back and forth.
    crash_looping: AtomicBool,
}

/// A resource that is open in this monitor.
#[derive(Clone)]
pub(super) struct TrackedResource {
    pub(super) instance: Instance,
    pub(super) watched: bool,
}

/// The deadline of a group, and the order in which its resources are stopped after the deadline.
struct Lease {
    until: Moment,
    /// The deadline that was last sent to the monitor.
    sent: Moment,
    stops: Vec<Vec<ResourceName>>,
    kills: Vec<ResourceName>,
}

#[derive(Clone)]
enum ProcessState {
    /// The monitor is starting or restarting.
    Starting,
    /// The monitor is running and serves these types (listed only for plug-ins).
    Running(Monitor, Vec<TypeAvailability>),
    /// The monitor cannot be started. The start is retried, but calls do not wait for it.
    Broken(UnavailableError),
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
            tracked: Mutex::default(),
            failed: Mutex::default(),
            leases: Mutex::default(),
            cluster: Mutex::default(),
            current: watch::Sender::new(ProcessState::Starting),
            availability: Mutex::new(Availability::Unknown),
            failure_limiter: Mutex::default(),
            crash_looping: AtomicBool::new(false),
        })
    }

    fn tracked(&self) -> MutexGuard<'_, BTreeMap<ResourceId, TrackedResource>> {
        self.tracked.lock()
    }

    /// The monitor process, if it is running.
    pub(super) fn running(&self) -> Option<Monitor> {
        match &*self.current.borrow() {
            ProcessState::Running(monitor, _) => Some(monitor.clone()),
            _ => None,
        }
    }

    /// Sets the types that are registered to this monitor.
    pub(super) fn set_types(&self, types: BTreeSet<TypeName>) {
        *self.types.lock() = types;
    }

    fn type_names(&self) -> BTreeSet<String> {
        let types = self.types.lock();
        types.iter().map(ToString::to_string).collect()
    }

    /// Whether its types can be used.
    pub(super) fn availability(&self) -> Availability {
        self.availability.lock().clone()
    }

    pub(super) fn open(&self, instance: Instance) {
        let mut tracked = self.tracked();
        let watched = tracked.get(&instance.id).is_some_and(|resource| resource.watched);
        tracked.insert(instance.id.clone(), TrackedResource { instance: instance.clone(), watched });
        if let Some(monitor) = self.running() {
            monitor.open(self.shared.secrets.resolve_instance(instance));
        }
    }

    /// Sends the parameters of the selected resources to the monitor again.
    pub(super) fn reopen_matching(&self, is_selected: impl Fn(&Instance) -> bool) {
        let tracked = self.tracked();
        let Some(monitor) = self.running() else { return };
        for resource in tracked.values().filter(|resource| is_selected(&resource.instance)) {
            monitor.open(self.shared.secrets.resolve_instance(resource.instance.clone()));
        }
    }

    /// Closes a resource and returns its entry.
    pub(super) fn close(&self, id: &ResourceId) -> Option<TrackedResource> {
        let mut tracked = self.tracked();
        let resource = tracked.remove(id);
        self.failed().remove(id);
        self.failure_limiter().forget(id);
        if let Some(monitor) = self.running() {
            monitor.close(id);
        }
        resource
    }

    pub(super) fn watch(&self, id: &ResourceId, on: bool) {
        let mut tracked = self.tracked();
        let Some(resource) = tracked.get_mut(id) else { return };
        resource.watched = on;
        self.failed().remove(id);
        if let Some(monitor) = self.running() {
            monitor.watch(id, on);
        }
    }

    fn failed(&self) -> MutexGuard<'_, BTreeMap<ResourceId, Outcome>> {
        self.failed.lock()
    }

    /// Records the state that the monitor has reported for a resource.
    pub(super) fn record_health(&self, id: &ResourceId, outcome: &Outcome) {
        let tracked = self.tracked();
        if !outcome.is_success() && tracked.get(id).is_some_and(|resource| resource.watched) {
            self.failed().insert(id.clone(), outcome.clone());
        } else {
            self.failed().remove(id);
        }
    }

    pub(super) fn failed_resources(&self) -> BTreeMap<ResourceId, Outcome> {
        self.failed().clone()
    }

    /// Forwards a note set by an agent on another node. A restarted monitor receives it with all other notes.
    pub(super) fn send_note(&self, note: Note) {
        let _lock = self.tracked();
        if let Some(monitor) = self.running() {
            monitor.send_note(note);
        }
    }

    /// Sends the cluster status to the monitor if it has changed.
    pub(super) fn set_cluster(&self, cluster: Cluster) {
        let _lock = self.tracked();
        let mut known = self.cluster.lock();
        if known.as_ref() == Some(&cluster) {
            return;
        }
        if let Some(monitor) = self.running() {
            monitor.set_cluster(cluster.clone());
        }
        *known = Some(cluster);
    }

    /// Sets the deadline of a group.
    pub(super) fn set_lease(
        &self,
        group: &GroupName,
        until: Moment,
        stops: &[Vec<ResourceName>],
        kills: &[ResourceName],
    ) {
        let _lock = self.tracked();
        self.leases().insert(
            group.clone(),
            Lease { until, sent: until, stops: stops.to_vec(), kills: kills.to_vec() },
        );
        if let Some(monitor) = self.running() {
            monitor.lease(group.clone(), until, stops.to_vec(), kills.to_vec());
        }
    }

    /// Extends the deadlines of these groups. The monitor is woken only if that changes when it would stop them.
    pub(super) fn renew_leases(&self, groups: Vec<GroupName>, until: Moment, now: Moment) {
        let _lock = self.tracked();
        let mut leases = self.leases();
        let is_stale = |lease: &Lease| must_send_renewal(lease.sent, until, now);
        let is_due = groups.iter().filter_map(|group| leases.get(group)).any(is_stale);
        let extend =
            |lease: &mut Lease| (lease.until, lease.sent) = (until, if is_due { until } else { lease.sent });
        let are_all = leases.keys().eq(&groups);
        match are_all {
            true => leases.values_mut().for_each(extend),
            false => groups.iter().for_each(|group| leases.get_mut(group).into_iter().for_each(extend)),
        }
        drop(leases);
        match self.running().filter(|_| is_due) {
            Some(monitor) if are_all => monitor.renew_all(until),
            Some(monitor) => monitor.renew(groups, until),
            None => {}
        }
    }

    /// Removes the deadline of a group that has stopped completely.
    pub(super) fn remove_lease(&self, group: &GroupName) {
        let _lock = self.tracked();
        self.leases().remove(group);
        if let Some(monitor) = self.running() {
            monitor.unlease(group.clone());
        }
    }

    fn leases(&self) -> MutexGuard<'_, BTreeMap<GroupName, Lease>> {
        self.leases.lock()
    }

    /// The type of a resource.
    pub(super) fn kind_of(&self, id: &ResourceId) -> Option<TypeName> {
        self.tracked().get(id).map(|resource| resource.instance.kind.clone())
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }

    pub(super) fn failure_limiter(&self) -> MutexGuard<'_, FailureRateLimiter<DetectedFailure>> {
        self.failure_limiter.lock()
    }

    /// Waits up to `limit` for the monitor to run. The error is the reason why it is not running.
    pub(super) async fn wait_for_monitor(&self, limit: Duration) -> Result<Monitor, String> {
        let mut current = self.current.subscribe();
        let decided = current.wait_for(|current| !matches!(current, ProcessState::Starting));
        let decided = timeout(limit, decided).await.map(|current| current.map(|current| current.clone()));
        match decided {
            Ok(Ok(ProcessState::Running(monitor, _))) => Ok(monitor),
            Ok(Ok(ProcessState::Broken(error))) => Err(error.why),
            Ok(_) => Err("the daemon is shutting down".to_owned()),
            Err(_) => Err(format!("the resource monitor for {} is still starting", self.program.description)),
        }
    }

    /// Keeps the monitor running until the slot is stopped.
    pub(super) async fn supervise(self: &Arc<Self>) {
        match &self.library {
            None => self.run_restart_loop().await,
            Some(library) => {
                let check_library =
                    library.check_periodically(|| self.type_names(), || self.update_availability());
                tokio::join!(check_library, self.run_restart_loop());
            }
        }
    }

    async fn run_restart_loop(self: &Arc<Self>) {
        let mut consecutive_exits = 0;
        let mut first = true;
        while !matches!(*self.current.borrow(), ProcessState::Stopped) {
            let mut checks = self.library.as_ref().map(Library::subscribe);
            if let Some(checks) = &mut checks {
                // Wait for the first check of the library. The sender lives as long as the slot.
                let _ = checks.wait_for(Option::is_some).await;
            }
            let began = Instant::now();
            let (broken, how) = match self.start().await {
                Ok((monitor, types)) => {
                    first = self.initialize_monitor(&monitor, types, first);
                    let end = self.wait_for_exit(&monitor).await;
                    self.handle_exit(&end, monitor.pid());
                    (false, Some(end))
                }
                Err(error) => {
                    self.set_current(ProcessState::Broken(error));
                    (true, None)
                }
            };
            consecutive_exits = if began.elapsed() > STABLE_UPTIME { 0 } else { consecutive_exits + 1 };
            let wait = restart_delay(consecutive_exits);
            if let Some(end) = how.filter(|_| wait >= CRASH_LOOP_DELAY) {
                self.crash_looping.store(true, Ordering::Relaxed);
                self.set_current(ProcessState::Broken(unavailable::crash_looping(&end)));
            }
            let is_unavailable = broken || self.crash_looping.load(Ordering::Relaxed);
            let changed = async {
                match &mut checks {
                    // A change to the files may have fixed a broken library, so retry early.
                    Some(checks) if is_unavailable => checks.changed().await.is_ok(),
                    _ => std::future::pending().await,
                }
            };
            let files_changed =
                tokio::select! { () = sleep(wait) => false, files_changed = changed => files_changed };
            if files_changed {
                consecutive_exits = 0;
                self.crash_looping.store(false, Ordering::Relaxed);
            }
        }
        // Never return: the supervising task must not finish before the daemon does.
        std::future::pending::<()>().await;
    }

    /// Waits for the monitor to exit. Clears the crash-loop state once it has run for `STABLE_UPTIME`.
    async fn wait_for_exit(&self, monitor: &Monitor) -> Arc<MonitorExit> {
        if self.crash_looping.load(Ordering::Relaxed) {
            tokio::select! {
                end = monitor.wait_for_exit() => return end,
                () = sleep(STABLE_UPTIME) => {}
            }
            self.crash_looping.store(false, Ordering::Relaxed);
            self.update_availability();
        }
        monitor.wait_for_exit().await
    }

    /// Sets the process state unless the slot was stopped. Returns whether it was set.
    fn set_current(&self, next: ProcessState) -> bool {
        let was_set = self.current.send_if_modified(|current| {
            let is_active = !matches!(current, ProcessState::Stopped);
            if is_active {
                *current = next;
            }
            is_active
        });
        self.update_availability();
        was_set
    }

    /// Recomputes whether the monitor's types can be used, and reports any change.
    fn update_availability(&self) {
        let broken = self.library.as_ref().and_then(Library::load_error);
        let next = match (broken, &*self.current.borrow()) {
            (Some(error), ProcessState::Running(..) | ProcessState::Starting | ProcessState::Broken(_)) => {
                Availability::Unavailable(error)
            }
            (None, ProcessState::Running(..)) if self.crash_looping.load(Ordering::Relaxed) => return,
            (None, ProcessState::Running(_, types)) => Availability::Available(types.clone()),
            (None, ProcessState::Broken(error)) => Availability::Unavailable(error.clone()),
            // Keep the previous availability until the start, which is brief, has finished.
            (_, ProcessState::Starting | ProcessState::Stopped) => return,
        };
        let before = {
            let mut availability = self.availability.lock();
            std::mem::replace(&mut *availability, next.clone())
        };
        if before == next {
            return;
        }
        match (&before, &next) {
            // The same reason was reported already, perhaps for other types.
            (Availability::Unavailable(before), Availability::Unavailable(now)) if before.why == now.why => {}
            (_, Availability::Unavailable(UnavailableError { event: Some(event), .. })) => {
                (self.shared.raise)(event.clone());
            }
            (
                Availability::Unavailable(UnavailableError { event: Some(_), .. }),
                Availability::Available(_),
            ) => {
                if let Some(library) = &self.library {
                    let types: Vec<String> = self.type_names().into_iter().collect();
                    let (types, plugin) = (types.join(", "), library.path().display().to_string());
                    (self.shared.raise)(events::PluginLoadable { types, plugin }.into());
                }
            }
            _ => {}
        }
        self.shared.availability_changed.send_modify(|changes| *changes += 1);
    }

    async fn start(self: &Arc<Self>) -> Result<(Monitor, Vec<TypeAvailability>), UnavailableError> {
        if let Some(error) = self.library.as_ref().and_then(Library::load_error) {
            return Err(error);
        }
        let (dirs, what) = (&self.shared.dirs, &self.program.description);
        let place = dirs.create().map_err(|error| unavailable::no_runtime_dir(what, &error))?;
        let (sender, receiver) = monitor_client::event_channel();
        let started = Monitor::start(&self.program, place, dirs.monitors_cgroup().as_deref(), sender).await;
        let monitor = started.map_err(|error| unavailable::not_started(what, &error))?;
        scheduling::spawn(self.clone().forward_changes(receiver));
        let Some(library) = &self.library else { return Ok((monitor, Vec::new())) };
        match monitor.types(LOAD_TIMEOUT).await {
            Ok(types) => Ok((monitor, types)),
            Err(_) => {
                monitor
                    .kill(format!("was killed for not loading its library in {} s", LOAD_TIMEOUT.as_secs()));
                let end = monitor.wait_for_exit().await;
                let output = self.shared.secrets.mask_text(&end.output);
                Err(unavailable::exited_during_startup(library.path(), &self.type_names(), &end, output))
            }
        }
    }

    /// Sends the full state to a new monitor and has it probe all resources. Always returns `false`, the value of
    /// `first` for the next monitor.
    fn initialize_monitor(
        self: &Arc<Self>,
        monitor: &Monitor,
        types: Vec<TypeAvailability>,
        first: bool,
    ) -> bool {
        let tracked = self.tracked();
        if self.library.is_none() {
            // Only agents use notes.
            self.shared.notes.lock().iter().for_each(|note| {
                monitor.send_note(note);
            });
        }
        if let Some(cluster) = &*self.cluster.lock() {
            monitor.set_cluster(cluster.clone());
        }
        for (group, Lease { until, stops, kills, .. }) in &*self.leases() {
            monitor.lease(group.clone(), *until, stops.clone(), kills.clone());
        }
        for TrackedResource { instance, watched } in tracked.values() {
            monitor.open(self.shared.secrets.resolve_instance(instance.clone()));
            if *watched {
                monitor.watch(&instance.id, true);
            }
        }
        if !self.set_current(ProcessState::Running(monitor.clone(), types)) {
            monitor.kill("was killed because it is no longer needed".to_owned());
            return false;
        }
        let probed: Vec<_> = tracked
            .values()
            .map(|resource| (resource.instance.id.clone(), resource.instance.checks))
            .collect();
        drop(tracked);
        tracing::info!(
            pid = monitor.pid(),
            "the resource monitor for {} is running",
            self.program.description
        );
        if !first {
            let resources = probed.len() as u64;
            let monitor = self.program.description.clone();
            (self.shared.raise)(events::MonitorReplaced { monitor, resources }.into());
        }
        self.probe(monitor.clone(), probed);
        false
    }

    /// Probes resources with bounded concurrency, and publishes the results as changes.
    fn probe(self: &Arc<Self>, monitor: Monitor, resources: Vec<(ResourceId, Checks)>) {
        let slot = self.clone();
        scheduling::spawn(async move {
            let probe = |(id, checks): (ResourceId, Checks)| {
                let (slot, monitor) = (&slot, &monitor);
                async move {
                    let deadline = Duration::from_millis(checks.is_alive_deadline_ms);
                    let outcome = monitor.call(&id, Verb::Probe, deadline, BTreeMap::new()).await;
                    slot.publish_change(Change::Adopted { id, outcome });
                }
            };
            futures::stream::iter(resources.into_iter().map(probe))
                .buffer_unordered(CONCURRENT_PROBES_MAX)
                .count()
                .await;
        });
    }

    /// Takes over a resource from another monitor.
    pub(super) fn take_over(self: &Arc<Self>, resource: TrackedResource) {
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

    fn handle_exit(&self, end: &MonitorExit, pid: u32) {
        let tracked = self.tracked();
        if !self.set_current(ProcessState::Starting) {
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
        let printed = Some(self.shared.secrets.mask_text(&end.output)).filter(|output| !output.is_empty());
        let (monitor, how) = (self.program.description.clone(), end.reason.clone());
        (self.shared.raise)(events::MonitorDied { monitor, pid, how, resources, printed }.into());
    }

    /// Stops the slot permanently and asks the monitor to exit.
    pub(super) async fn stop(&self, limit: Duration) {
        let monitor = {
            // As for every change, hold the lock so that no resource is opened between the next two lines.
            let _lock = self.tracked();
            let monitor = self.running();
            self.current.send_replace(ProcessState::Stopped);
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
fn restart_delay(consecutive_exits: u32) -> Duration {
    match consecutive_exits {
        0 | 1 => Duration::ZERO,
        more => Duration::from_secs(1 << (more - 2).min(6)).min(RESTART_DELAY_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_delay_starts_at_zero_and_doubles_up_to_limit() {
        let waits: Vec<u64> =
            (0..12).map(|consecutive_exits| restart_delay(consecutive_exits).as_secs()).collect();
        assert_eq!(waits, [0, 0, 1, 2, 4, 8, 16, 32, 60, 60, 60, 60]);
    }
}

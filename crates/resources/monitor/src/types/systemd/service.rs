//! A systemd unit as a resource.
//!
//! `online` and `offline` enqueue a job and wait for it to finish. If a start is cancelled or times out, the unit is
//! stopped again. A cancelled stop is left to systemd, which has its own timeout (`TimeoutStopSec=`). `terminate` kills
//! all processes of the unit repeatedly until it is down, because a unit may run commands after it exits
//! (`ExecStopPost=`).
//!
//! A lost connection implies nothing about the unit. A call reconnects until its deadline, and a watch resumes.

use super::bus::{Arg, Bus, BusError, Connection, SERVICE, Signal, Signum, UNIT};
use super::degradation;
use super::journal::{wait_for_output, with_unit_output};
use super::leftovers;
use super::permission::StartPermission;
use super::restarts::{Activation, RestartReporter};
use super::shutdown_order;
use super::unit::{self, UnitState};
use super::watch::{UnitError, UnitWatch};
use crate::kind::{Future, Request, Resource, unimplemented};
use crate::types::process::workers::Workers;
use nonpoison::Mutex;
use resource_api::{CallVerdict, Failure, Outcome, Verb};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// A re-executed systemd responds again within tens of milliseconds.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);
/// Part of the deadline that is reserved for reporting the outcome.
const DEADLINE_MARGIN: Duration = Duration::from_millis(200);
/// Interval at which `terminate` repeats SIGKILL.
const KILL_RETRY_DELAY: Duration = Duration::from_millis(200);
/// A requested restart that takes longer is a failure. The unit's own timeouts normally end it earlier.
const RESTART_TIMEOUT: Duration = Duration::from_secs(300);

/// The resource of one unit.
pub(super) struct Service {
    unit: String,
    bus: Arc<Bus>,
    /// Serializes state changes. Held until the change, or its rollback, is complete.
    transition_lock: Arc<tokio::sync::Mutex<()>>,
    /// The cached state, valid while the unit's signals are being watched.
    cached_state: Mutex<Option<Outcome>>,
    /// The permission without which systemd does not start the unit; `None` if the unit needs none.
    permission: Option<StartPermission>,
    /// Whether the installation of the drop-in has been completed or attempted.
    is_required: AtomicBool,
    /// The degradation that was found when the running unit was last examined.
    problem: Mutex<Option<String>>,
    restarts: RestartReporter,
}

/// Returns the arguments of a job. The mode `replace` cancels any conflicting job.
fn job_args(unit: &str) -> [Arg<'_>; 2] {
    [Arg::Text(unit), Arg::Text("replace")]
}

impl Service {
    pub(super) fn new(
        unit: String,
        bus: Arc<Bus>,
        permission: Option<StartPermission>,
        restarts: RestartReporter,
    ) -> Self {
        let (transition_lock, cached, is_required) =
            (Arc::default(), Mutex::default(), AtomicBool::new(false));
        Self {
            unit,
            bus,
            transition_lock,
            cached_state: cached,
            permission,
            is_required,
            problem: Mutex::default(),
            restarts,
        }
    }

    /// Installs the drop-in that lets only the cluster start the unit. If that fails, the unit is managed without it.
    /// If another resource has replaced it since, it is installed again only for a start.
    async fn require_permission(&self, verb: Verb) -> Result<(), UnitError> {
        let Some(permission) = &self.permission else { return Ok(()) };
        let mut installed = permission.installed_slice.lock().await;
        let is_usable = installed.as_ref().is_some_and(|slice| !permission.needs_drop_in(slice, verb));
        if self.is_required.load(Ordering::Relaxed) && is_usable {
            return Ok(());
        }
        // If this attempt does not finish, it is unknown whose drop-in systemd has loaded.
        self.is_required.store(false, Ordering::Relaxed);
        *installed = Some(permission.slice.clone());
        let mut watch = self.watch_unit().await?;
        // A running unit keeps running, and must remain startable by its own `Restart=`.
        let granted = if self.wait_until_settled(&mut watch).await?.is_running() {
            permission.grant()
        } else {
            permission.revoke()
        };
        let refused = |error| self.classify_error(error);
        let (bus, path) = (&watch.connection, &watch.path);
        let dirs = bus.unit_dirs().await.map_err(refused)?;
        let triggers: Vec<String> = bus.get_property(path, UNIT, "TriggeredBy").await.map_err(refused)?;
        let after: Vec<String> = bus.get_property(path, UNIT, "After").await.map_err(refused)?;
        match granted.and_then(|()| permission.install_drop_in(&dirs, &triggers, &after)) {
            Ok(is_changed) => {
                self.load_drop_in(&watch, is_changed).await.map_err(refused)?;
                permission.note.update(&watch).await.map_err(refused)?;
            }
            Err(error) => {
                permission.note.remove();
                tracing::warn!(
                    unit = self.unit,
                    %error,
                    "cannot write the drop-in; the unit can also be started outside the cluster"
                );
            }
        }
        self.is_required.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Makes systemd load the drop-in, and activates the target that orders the unit at shutdown.
    async fn load_drop_in(&self, watch: &UnitWatch, is_changed: bool) -> Result<(), BusError> {
        let bus = &watch.connection;
        let target = shutdown_order::install_target();
        // An earlier attempt may have written the drop-in, and failed to reload.
        if is_changed
            || matches!(target, Ok(true))
            || bus.get_property(&watch.path, UNIT, "NeedDaemonReload").await?
        {
            bus.reload_units().await?;
        }
        let problem = match (target, shutdown_order::start_target(bus).await) {
            (_, Ok(())) => return Ok(()),
            (_, Err(error @ BusError::Disconnected(_))) => return Err(error),
            (Err(error), _) => error.to_string(),
            (_, Err(error)) => error.to_string(),
        };
        tracing::warn!(
            unit = self.unit,
            problem,
            "at shutdown, systemd may stop the unit before it has moved"
        );
        Ok(())
    }

    async fn update_note(&self, watch: &UnitWatch) -> Result<(), UnitError> {
        let Some(permission) = &self.permission else { return Ok(()) };
        permission.note.update(watch).await.map_err(|error| self.classify_error(error))
    }

    async fn grant_permission(&self, watch: &UnitWatch) -> Result<(), UnitError> {
        let Some(permission) = &self.permission else { return Ok(()) };
        permission.note.prepare_start(watch).await.map_err(|error| self.classify_error(error))?;
        permission.grant().map_err(|error| {
            let why = format!("cannot write the start permission file of {}: {error}", self.unit);
            UnitError::Refused(Outcome::failed(Failure::Generic, why))
        })
    }

    /// Returns the outcome of a stop that succeeds otherwise: with the permission, any program could start the unit again.
    fn revoke_permission(&self) -> Outcome {
        match self.permission.as_ref().map_or(Ok(()), StartPermission::revoke) {
            Ok(()) => Outcome::done(),
            Err(error) => Outcome::failed(
                Failure::Generic,
                format!("{} can still be started on this node: {error}", self.unit),
            ),
        }
    }

    fn classify_error(&self, bus_error: BusError) -> UnitError {
        let failure = match &bus_error {
            BusError::Disconnected(_) => return UnitError::Disconnected(bus_error),
            BusError::UnexpectedResponse(_) => Failure::Generic,
            BusError::Refused(name, _) => match name.rsplit('.').next().unwrap_or_default() {
                "NoSuchUnit" => Failure::NotInstalled,
                "UnitMasked" | "BadUnitSetting" | "LoadFailed" | "OnlyByDependency" => Failure::Arguments,
                _ => Failure::Generic,
            },
        };
        UnitError::Refused(Outcome::failed(
            failure,
            format!("systemd rejected the request for {}: {bus_error}", self.unit),
        ))
    }

    async fn watch_unit(&self) -> Result<UnitWatch, UnitError> {
        let connection = self.bus.connect().await.map_err(UnitError::Disconnected)?;
        let loaded = async {
            let path = connection.call_manager_for_path("LoadUnit", &[Arg::Text(&self.unit)]).await?;
            // Job signals use the unit's primary name, which may differ from the configured one (`Alias=`).
            let id: String = connection.get_property(&path, UNIT, "Id").await?;
            Ok((path, id))
        };
        let (path, id) = loaded.await.map_err(|bus_error| self.classify_error(bus_error))?;
        let signals = connection.subscribe([&path, &id]);
        Ok(UnitWatch { connection, id, path, signals })
    }

    async fn read_state(&self, watch: &UnitWatch) -> Result<UnitState, UnitError> {
        let state = async {
            let mut state = watch.connection.unit_state(&self.unit).await?;
            watch.connection.read_result(&watch.path, &mut state).await?;
            Ok(state)
        };
        state.await.map_err(|error| self.classify_error(error))
    }

    async fn run_verb(&self, verb: Verb) -> Result<Outcome, UnitError> {
        if matches!(verb, Verb::Validate | Verb::Probe | Verb::Online) {
            self.require_permission(verb).await?;
        }
        let outcome = match verb {
            Verb::Validate => self.validate().await,
            Verb::Probe => self.probe().await,
            Verb::Online => self.online().await,
            Verb::Offline => self.offline().await,
            Verb::Terminate => self.terminate().await,
            Verb::LooksAlive | Verb::IsAlive => self.check_health(verb).await,
            Verb::Reload => self.reload().await,
            other => Ok(unimplemented(other)),
        }?;
        let is_running = match verb {
            Verb::Online => outcome.is_success(),
            _ => matches!(outcome.verdict, CallVerdict::Running { .. }),
        };
        if is_running && (verb != Verb::LooksAlive || degradation::starts_job(&self.unit)) {
            let (watch, previous) = (self.watch_unit().await?, self.problem.lock().clone());
            self.update_note(&watch).await?;
            let problem = degradation::find_problem(&watch, previous).await;
            *self.problem.lock() = problem.map_err(|error| self.classify_error(error))?;
        }
        Ok(match self.problem.lock().as_deref().filter(|_| is_running) {
            Some(problem) => outcome.with_degradation(problem),
            None => outcome,
        })
    }

    /// Runs the verb, and reconnects whenever the connection is lost.
    async fn run_with_reconnect(&self, verb: Verb, deadline: Duration) -> Outcome {
        let mut broken = None;
        let trying = async {
            loop {
                match self.run_verb(verb).await {
                    Ok(outcome) | Err(UnitError::Refused(outcome)) => return outcome,
                    Err(UnitError::Disconnected(error)) => broken = Some(error),
                }
                sleep(RECONNECT_DELAY).await;
            }
        };
        match timeout(deadline.saturating_sub(DEADLINE_MARGIN), trying).await {
            Ok(outcome) => outcome,
            Err(_) => {
                let why = match broken {
                    Some(error) => format!("cannot query systemd about {}: {error}", self.unit),
                    None => format!("{} is still busy; see `systemctl status {}`", self.unit, self.unit),
                };
                Outcome::failed(Failure::TimedOut, why)
            }
        }
    }

    /// Waits until the unit is no longer in a transitional state.
    async fn wait_until_settled(&self, watch: &mut UnitWatch) -> Result<UnitState, UnitError> {
        loop {
            let state = self.read_state(watch).await?;
            if !state.is_transitioning() {
                return Ok(state);
            }
            watch.next_signal().await?;
        }
    }

    async fn probe(&self) -> Result<Outcome, UnitError> {
        let mut watch = self.watch_unit().await?;
        // Only a watched unit is known to have been running before its start job.
        let is_watched = self.cached_state.lock().is_some();
        if is_watched && self.read_state(&watch).await?.is_restarting() {
            return Ok(Outcome::running());
        }
        let state = self.wait_until_settled(&mut watch).await?;
        if state.is_stopped() && self.has_leftovers(&watch).await? {
            let why = format!("{} has stopped, but processes that it started are still running", self.unit);
            return Ok(Outcome::failed(Failure::Generic, why));
        }
        Ok(with_unit_output(state.probe_outcome(), &watch.id, &state, UNIX_EPOCH).await)
    }

    async fn validate(&self) -> Result<Outcome, UnitError> {
        let watch = self.watch_unit().await?;
        if let Some(why) = self.read_state(&watch).await?.load_failure() {
            return Ok(why);
        }
        let unit = &self.unit;
        let to_error = |error| self.classify_error(error);
        let kind: String =
            watch.optional_property(&unit::type_interface(unit), "Type").await.map_err(to_error)?;
        if kind == "oneshot" {
            let stays: bool = watch
                .connection
                .get_property(&watch.path, &unit::type_interface(unit), "RemainAfterExit")
                .await
                .map_err(to_error)?;
            if !stays {
                let why = format!("{unit} does not stay active; Type=oneshot requires RemainAfterExit=yes");
                return Ok(Outcome::failed(Failure::Arguments, why));
            }
        }
        if let Some(text) = degradation::find_wrapper_problem(&watch).await.map_err(to_error)? {
            return Ok(Outcome { text, ..Outcome::done() });
        }
        let file: String =
            watch.connection.get_property(&watch.path, UNIT, "UnitFileState").await.map_err(to_error)?;
        let mut others: [Vec<String>; 3] = Default::default();
        for (units, property) in others.iter_mut().zip(["TriggeredBy", "WantedBy", "RequiredBy"]) {
            *units = watch.connection.get_property(&watch.path, UNIT, property).await.map_err(to_error)?;
        }
        let [by, wanted, required] = others;
        if self.is_required.load(Ordering::Relaxed) {
            // Nothing else can start the unit. A socket that tried to would fail at its first connection.
            return Ok(Outcome {
                text: unit::describe_other_activators(unit, "", &by, &[]),
                ..Outcome::done()
            });
        }
        let with: Vec<String> = wanted.into_iter().chain(required).collect();
        Ok(Outcome { text: unit::describe_other_activators(unit, &file, &by, &with), ..Outcome::done() })
    }

    async fn online(&self) -> Result<Outcome, UnitError> {
        let mut watch = self.watch_unit().await?;
        let transition_lock = self.transition_lock.clone().lock_owned().await;
        let before = self.read_state(&watch).await?;
        if let Some(why) = before.load_failure() {
            return Ok(why);
        }
        if before.is_running() {
            return Ok(Outcome::done());
        }
        if before.active == "failed" {
            // The cluster counts failures itself. systemd's start limit would override its decision.
            let reset = watch.connection.call_manager("ResetFailedUnit", &[Arg::Text(&self.unit)]).await;
            reset.map_err(|error| self.classify_error(error))?;
        }
        let mut rollback = StartRollback {
            connection: watch.connection.clone(),
            unit: self.unit.clone(),
            transition_lock: Some(transition_lock),
        };
        if before.sub.starts_with("auto-restart") {
            // A start would wait until systemd's own restart is due (`RestartSec=`).
            self.run_job(&mut watch, "StopUnit").await?;
        }
        self.grant_permission(&watch).await?;
        let began = SystemTime::now();
        let result = self.run_job(&mut watch, "StartUnit").await;
        let state = self.wait_until_settled(&mut watch).await;
        // A running unit should stay up, and a stopped one needs no rollback. A unit that systemd would restart by
        // itself must be stopped.
        if state.as_ref().is_ok_and(|state| state.is_running() || state.is_stopped()) {
            rollback.transition_lock = None;
        }
        let (result, state) = (result?, state?);
        if state.is_running() {
            return Ok(Outcome::done());
        }
        let why = match result.as_str() {
            "done" | "failed" => String::new(),
            "dependency" => "a required unit failed, so ".to_owned(),
            result => format!("the start job finished with result `{result}`, and "),
        };
        drop(rollback);
        let failure = Outcome::failed(Failure::Generic, format!("{why}{}", state.describe()));
        Ok(with_unit_output(failure, &watch.id, &state, began).await)
    }

    async fn reload(&self) -> Result<Outcome, UnitError> {
        let mut watch = self.watch_unit().await?;
        let can_reload: bool =
            watch.optional_property(UNIT, "CanReload").await.map_err(|error| self.classify_error(error))?;
        if !can_reload {
            return Ok(unimplemented(Verb::Reload));
        }
        let main: i32 =
            watch.optional_property(SERVICE, "MainPID").await.map_err(|error| self.classify_error(error))?;
        let (workers, began) = (Workers::find(main), SystemTime::now());
        let result = self.run_job(&mut watch, "ReloadUnit").await?;
        let reloaded = match workers {
            _ if result != "done" => {
                let text = format!("the reload of {} finished with result `{result}`", self.unit);
                Err(Outcome::failed(Failure::Generic, text))
            }
            Some(workers) => workers.wait_for_new().await,
            None => Ok(()),
        };
        let Err(failure) = reloaded else { return Ok(Outcome::done()) };
        Ok(failure.with_output(&wait_for_output(&watch.id, began).await.unwrap_or_default()))
    }

    async fn offline(&self) -> Result<Outcome, UnitError> {
        let mut watch = self.watch_unit().await?;
        let _turn = self.transition_lock.lock().await;
        let stopped = self.revoke_permission();
        if !self.read_state(&watch).await?.is_stopped() {
            let result = self.run_job(&mut watch, "StopUnit").await?;
            let state = self.wait_until_settled(&mut watch).await?;
            if !state.is_stopped() {
                let why = format!("the stop job finished with result `{result}`, and {}", state.describe());
                return Ok(Outcome::failed(Failure::Generic, why));
            }
        }
        leftovers::stop(&watch).await.map_err(|error| self.classify_error(error))?;
        Ok(stopped)
    }

    async fn has_leftovers(&self, watch: &UnitWatch) -> Result<bool, UnitError> {
        leftovers::exist(watch).await.map_err(|error| self.classify_error(error))
    }

    async fn terminate(&self) -> Result<Outcome, UnitError> {
        let mut watch = self.watch_unit().await?;
        let _turn = self.transition_lock.lock().await;
        let stopped = self.revoke_permission();
        loop {
            let state = self.read_state(&watch).await?;
            if state.is_stopped() && !self.has_leftovers(&watch).await? {
                return Ok(stopped);
            }
            // Request the stop first, so that systemd does not restart the killed unit.
            self.enqueue_job(&watch, "StopUnit").await.map_err(|error| self.classify_error(error))?;
            watch.connection.signal_unit(&self.unit, Signum::Kill).await;
            if let Ok(next) = timeout(KILL_RETRY_DELAY, watch.next_signal()).await {
                next?;
            }
        }
    }

    /// Enqueues a job, and returns its object path.
    async fn enqueue_job(&self, watch: &UnitWatch, method: &str) -> Result<String, BusError> {
        let job = watch.connection.call_manager_for_path(method, &job_args(&self.unit)).await?;
        if method == "StopUnit" {
            let before: Vec<String> = watch.optional_property(UNIT, "Before").await?;
            shutdown_order::unblock_stop(&watch.connection, &self.unit, &before).await?;
        }
        Ok(job)
    }

    /// Enqueues a job, waits for it to finish, and returns its result.
    async fn run_job(&self, watch: &mut UnitWatch, method: &str) -> Result<String, UnitError> {
        let job = self.enqueue_job(watch, method).await.map_err(|error| self.classify_error(error))?;
        loop {
            if let Signal::JobFinished(finished, result) = watch.next_signal().await?
                && finished == job
            {
                return Ok(result);
            }
        }
    }

    /// Watches the unit until it stops running other than for a requested restart, and returns its state.
    async fn wait_for_failure(&self) -> Result<Outcome, UnitError> {
        let mut watch = self.watch_unit().await?;
        let cached = CachedStateGuard(self);
        let (mut known, mut deadline) = (None, None);
        loop {
            let state = self.read_state(&watch).await?;
            let latest = Activation::read(&watch).await.map_err(|error| self.classify_error(error))?;
            if state.is_running() {
                self.restarts.report(&self.unit, known.as_ref(), &latest);
                (known, deadline) = (Some(latest), None);
                cached.set(Outcome::running());
                self.update_note(&watch).await?;
                watch.next_signal().await?;
                continue;
            }
            if !state.is_restarting() || known.is_some_and(|known| latest.has_failed_since(&known)) {
                return Ok(with_unit_output(state.health_outcome(), &watch.id, &state, UNIX_EPOCH).await);
            }
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + RESTART_TIMEOUT);
            let Ok(signal) = timeout_at(deadline, watch.next_signal()).await else {
                let limit = model::HumanDuration(RESTART_TIMEOUT);
                let why = format!("the restart did not finish within {limit}: {}", state.describe());
                return Ok(Outcome::failed(Failure::TimedOut, why));
            };
            signal?;
        }
    }

    async fn check_health(&self, verb: Verb) -> Result<Outcome, UnitError> {
        let cached = self.cached_state.lock().clone();
        match cached {
            Some(cached) if verb == Verb::LooksAlive => Ok(cached),
            _ => {
                let watch = self.watch_unit().await?;
                let state = self.read_state(&watch).await?;
                // `wait_for_failure` reports a restart that fails or takes too long.
                if state.is_restarting() {
                    return Ok(Outcome::running());
                }
                Ok(with_unit_output(state.health_outcome(), &watch.id, &state, UNIX_EPOCH).await)
            }
        }
    }
}

/// Clears the cached state when dropped, because the cache is valid only while signals are being watched.
struct CachedStateGuard<'a>(&'a Service);

impl CachedStateGuard<'_> {
    fn set(&self, outcome: Outcome) {
        *self.0.cached_state.lock() = Some(outcome);
    }
}

impl Drop for CachedStateGuard<'_> {
    fn drop(&mut self) {
        *self.0.cached_state.lock() = None;
    }
}

/// Stops the unit when dropped, to roll back a cancelled start. Holds the transition lock until the stop is enqueued.
struct StartRollback {
    connection: Connection,
    unit: String,
    transition_lock: Option<OwnedMutexGuard<()>>,
}

impl Drop for StartRollback {
    fn drop(&mut self) {
        if let (Some(transition_lock), Ok(runtime)) =
            (self.transition_lock.take(), tokio::runtime::Handle::try_current())
        {
            let (connection, unit) = (self.connection.clone(), self.unit.clone());
            runtime.spawn(async move {
                let _ = connection.call_manager_for_path("StopUnit", &job_args(&unit)).await;
                drop(transition_lock);
            });
        }
    }
}

impl Resource for Service {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move { self.run_with_reconnect(request.verb, request.deadline).await })
    }

    fn forget(self: Arc<Self>) -> Future<()> {
        Box::pin(async move {
            let Some(permission) = &self.permission else { return };
            let mut installed = permission.installed_slice.lock().await;
            if installed.as_ref().is_some_and(|slice| *slice != permission.slice) {
                // The drop-in belongs to the resource that manages the unit now.
                return permission.note.remove();
            }
            *installed = None;
            let Ok(connection) = self.bus.connect().await else { return };
            let dirs = connection.unit_dirs().await.unwrap_or_default();
            if permission.remove_drop_in(&dirs)
                && let Err(error) = connection.reload_units().await
            {
                tracing::warn!(unit = self.unit, %error, "cannot reload systemd; run `systemctl daemon-reload`");
            }
        })
    }

    fn kill_processes(self: Arc<Self>) -> Future<()> {
        Box::pin(async move {
            // Without the permission, `Restart=` does not start the unit again.
            drop(self.revoke_permission());
            if let Ok(connection) = self.bus.connect().await {
                connection.signal_unit(&self.unit, Signum::Kill).await;
            }
        })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move {
            loop {
                match self.wait_for_failure().await {
                    Ok(outcome) | Err(UnitError::Refused(outcome)) => return outcome,
                    // A lost connection to systemd is not a failure of the unit.
                    Err(UnitError::Disconnected(_)) => sleep(RECONNECT_DELAY).await,
                }
            }
        })
    }
}

//! A systemd unit as a resource.
//!
//! `online` and `offline` enqueue a job and wait for it to finish. If a start is cancelled or times out, the unit is
//! stopped again. A cancelled stop is left to systemd, which has its own timeout (`TimeoutStopSec=`). `terminate` kills
//! all processes of the unit repeatedly until it is down, because a unit may run commands after it exits
//! (`ExecStopPost=`).
//!
//! A lost connection implies nothing about the unit. A call reconnects until its deadline, and a watch resumes.

use super::bus::{Arg, Bus, Line, Property, Signal, Trouble};
use super::permission::Permission;
use super::unit::{self, State};
use crate::kind::{Future, Request, Resource, unimplemented};
use resource_api::{Failure, Outcome, Verb};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{sleep, timeout};

const UNIT: &str = "org.freedesktop.systemd1.Unit";
const SERVICE: &str = "org.freedesktop.systemd1.Service";

/// A re-executed systemd responds again within tens of milliseconds.
const AGAIN: Duration = Duration::from_millis(50);
/// Part of the deadline that is reserved for reporting the outcome.
const RESERVE: Duration = Duration::from_millis(200);
/// Interval at which `terminate` repeats SIGKILL.
const KILL_AGAIN: Duration = Duration::from_millis(200);

/// The resource of one unit.
pub(super) struct Service {
    unit: String,
    bus: Arc<Bus>,
    /// Serializes state changes. Held until the change, or its rollback, is complete.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// The cached state, valid while the unit's signals are being watched.
    heard: Mutex<Option<Outcome>>,
    /// The permission without which systemd does not start the unit; `None` if the unit needs none.
    permission: Option<Permission>,
    /// Whether the installation of the drop-in has been completed or attempted.
    is_required: AtomicBool,
}

/// An open connection, the unit's object path, and a subscription to its signals.
struct Ear {
    line: Line,
    path: String,
    signals: UnboundedReceiver<Signal>,
}

/// Returns the arguments of a job. The mode `replace` cancels any conflicting job.
fn job(unit: &str) -> [Arg<'_>; 2] {
    [Arg::Text(unit), Arg::Text("replace")]
}

/// The reason why an operation cannot continue: systemd rejected it, or the connection was lost.
enum Stop {
    Refused(Outcome),
    Broken(Trouble),
}

impl Service {
    pub(super) fn new(unit: String, bus: Arc<Bus>, permission: Option<Permission>) -> Self {
        let (transition_lock, cached, is_required) = (Arc::default(), Mutex::default(), AtomicBool::new(false));
        Self { unit, bus, turn: transition_lock, heard: cached, permission, is_required }
    }

    /// Installs the drop-in that lets only the cluster start the unit. If that fails, the unit is managed without it.
    async fn require_permission(&self) -> Result<(), Stop> {
        let Some(permission) = &self.permission else { return Ok(()) };
        if self.is_required.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut watch = self.ear().await?;
        // A running unit keeps running, and must remain startable by its own `Restart=`.
        let granted = if self.settled(&mut watch).await?.runs() {
            permission.give()
        } else {
            permission.take_back();
            Ok(())
        };
        let dirs = watch.line.unit_folders().await.map_err(|error| self.stopped(error))?;
        let triggers: Vec<String> =
            watch.line.get(&watch.path, UNIT, "TriggeredBy").await.map_err(|error| self.stopped(error))?;
        match granted.and_then(|()| permission.require(&dirs, &triggers)) {
            Ok(is_changed) => {
                let refused = |error| self.stopped(error);
                // An earlier attempt may have written the drop-in, and failed to reload.
                if is_changed || watch.line.get(&watch.path, UNIT, "NeedDaemonReload").await.map_err(refused)? {
                    watch.line.manager("Reload", &[]).await.map_err(refused)?;
                }
                let cgroup: String = watch.perhaps(SERVICE, "ControlGroup").await.map_err(refused)?;
                if let Err(error) = permission.write_note(&triggers, &cgroup) {
                    tracing::warn!(
                        unit = self.unit,
                        %error,
                        "cannot record the cgroup of the unit; it has no gate until it restarts"
                    );
                }
            }
            Err(error) => {
                permission.remove_note();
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

    fn give_permission(&self) -> Result<(), Stop> {
        let granted = self.permission.as_ref().map_or(Ok(()), Permission::give);
        granted.map_err(|error| {
            let why =
                format!("cannot write the start permission file of {}: {error}", self.unit);
            Stop::Refused(Outcome::failed(Failure::Generic, why))
        })
    }

    fn take_permission_back(&self) {
        if let Some(permission) = &self.permission {
            permission.take_back();
        }
    }

    fn stopped(&self, bus_error: Trouble) -> Stop {
        let failure = match &bus_error {
            Trouble::Broken(_) => return Stop::Broken(bus_error),
            Trouble::Odd(_) => Failure::Generic,
            Trouble::Refused(name, _) => match name.rsplit('.').next().unwrap_or_default() {
                "NoSuchUnit" => Failure::NotInstalled,
                "UnitMasked" | "BadUnitSetting" | "LoadFailed" | "OnlyByDependency" => Failure::Arguments,
                _ => Failure::Generic,
            },
        };
        Stop::Refused(Outcome::failed(failure, format!("systemd rejected the request for {}: {bus_error}", self.unit)))
    }

    async fn ear(&self) -> Result<Ear, Stop> {
        let connection = self.bus.line().await.map_err(Stop::Broken)?;
        let loaded = async {
            let path = connection.path("LoadUnit", &[Arg::Text(&self.unit)]).await?;
            // Job signals use the unit's primary name, which may differ from the configured one (`Alias=`).
            let id: String = connection.get(&path, UNIT, "Id").await?;
            Ok((path, id))
        };
        let (path, id) = loaded.await.map_err(|bus_error| self.stopped(bus_error))?;
        let signals = connection.listen([&path, &id]);
        Ok(Ear { line: connection, path, signals })
    }

    async fn state(&self, watch: &Ear) -> Result<State, Stop> {
        let text = |property| watch.line.get::<String>(&watch.path, UNIT, property);
        let state = async {
            let (load, active, sub) =
                (text("LoadState").await?, text("ActiveState").await?, text("SubState").await?);
            let mut state = State { unit: self.unit.clone(), load, active, sub, ..State::default() };
            if !state.runs() {
                // Target units have neither property.
                let interface = unit::interface(&self.unit);
                state.result = watch.perhaps(&interface, "Result").await?;
                state.status = watch.perhaps(&interface, "ExecMainStatus").await?;
            }
            Ok(state)
        };
        state.await.map_err(|error| self.stopped(error))
    }

    async fn once(&self, verb: Verb) -> Result<Outcome, Stop> {
        if matches!(verb, Verb::Validate | Verb::Probe | Verb::Online) {
            self.require_permission().await?;
        }
        match verb {
            Verb::Validate => self.validate().await,
            Verb::Probe => Ok(self.settled(&mut self.ear().await?).await?.probed()),
            Verb::Online => self.online().await,
            Verb::Offline => self.offline().await,
            Verb::Terminate => self.terminate().await,
            Verb::LooksAlive | Verb::IsAlive => self.look(verb).await,
            other => Ok(unimplemented(other)),
        }
    }

    /// Runs the verb, and reconnects whenever the connection is lost.
    async fn try_on(&self, verb: Verb, deadline: Duration) -> Outcome {
        let mut broken = None;
        let trying = async {
            loop {
                match self.once(verb).await {
                    Ok(outcome) | Err(Stop::Refused(outcome)) => return outcome,
                    Err(Stop::Broken(error)) => broken = Some(error),
                }
                sleep(AGAIN).await;
            }
        };
        match timeout(deadline.saturating_sub(RESERVE), trying).await {
            Ok(outcome) => outcome,
            Err(_) => {
                let why = match broken {
                    Some(error) => format!("cannot query systemd about {}: {error}", self.unit),
                    None => format!(
                        "{} is still busy; see `systemctl status {}`",
                        self.unit, self.unit
                    ),
                };
                Outcome::failed(Failure::TimedOut, why)
            }
        }
    }

    /// Waits until the unit is no longer in a transitional state.
    async fn settled(&self, watch: &mut Ear) -> Result<State, Stop> {
        loop {
            let state = self.state(watch).await?;
            if !state.moves() {
                return Ok(state);
            }
            watch.next().await?;
        }
    }

    async fn validate(&self) -> Result<Outcome, Stop> {
        let watch = self.ear().await?;
        if let Some(why) = self.state(&watch).await?.unusable() {
            return Ok(why);
        }
        let unit = &self.unit;
        let to_error = |error| self.stopped(error);
        let kind: String = watch.perhaps(&unit::interface(unit), "Type").await.map_err(to_error)?;
        if kind == "oneshot" {
            let stays: bool =
                watch.line.get(&watch.path, &unit::interface(unit), "RemainAfterExit").await.map_err(to_error)?;
            if !stays {
                let why = format!("{unit} does not stay active; Type=oneshot requires RemainAfterExit=yes");
                return Ok(Outcome::failed(Failure::Arguments, why));
            }
        }
        let file: String = watch.line.get(&watch.path, UNIT, "UnitFileState").await.map_err(to_error)?;
        let mut others: [Vec<String>; 3] = Default::default();
        for (units, property) in others.iter_mut().zip(["TriggeredBy", "WantedBy", "RequiredBy"]) {
            *units = watch.line.get(&watch.path, UNIT, property).await.map_err(to_error)?;
        }
        let [by, wanted, required] = others;
        if self.is_required.load(Ordering::Relaxed) {
            // Nothing else can start the unit. A socket that tried to would fail at its first connection.
            return Ok(Outcome { text: unit::others_start_it(unit, "", &by, &[]), ..Outcome::done() });
        }
        let with: Vec<String> = wanted.into_iter().chain(required).collect();
        Ok(Outcome { text: unit::others_start_it(unit, &file, &by, &with), ..Outcome::done() })
    }

    async fn online(&self) -> Result<Outcome, Stop> {
        let mut watch = self.ear().await?;
        let transition_lock = self.turn.clone().lock_owned().await;
        let before = self.state(&watch).await?;
        if let Some(why) = before.unusable() {
            return Ok(why);
        }
        if before.runs() {
            return Ok(Outcome::done());
        }
        if before.active == "failed" {
            // The cluster counts failures itself. systemd's start limit would override its decision.
            let reset = watch.line.manager("ResetFailedUnit", &[Arg::Text(&self.unit)]).await;
            reset.map_err(|error| self.stopped(error))?;
        }
        let mut rollback = Undo { line: watch.line.clone(), unit: self.unit.clone(), turn: Some(transition_lock) };
        if before.sub.starts_with("auto-restart") {
            // A start would wait until systemd's own restart is due (`RestartSec=`).
            self.job(&mut watch, "StopUnit").await?;
        }
        self.give_permission()?;
        let result = self.job(&mut watch, "StartUnit").await;
        let state = self.settled(&mut watch).await;
        // A running unit should stay up, and a stopped one needs no rollback. A unit that systemd would restart by
        // itself must be stopped.
        if state.as_ref().is_ok_and(|state| state.runs() || state.down()) {
            rollback.turn = None;
        }
        let (result, state) = (result?, state?);
        if state.runs() {
            return Ok(Outcome::done());
        }
        let why = match result.as_str() {
            "done" | "failed" => String::new(),
            "dependency" => "a required unit failed, so ".to_owned(),
            result => format!("the start job finished with result `{result}`, and "),
        };
        Ok(Outcome::failed(Failure::Generic, format!("{why}{}", state.sentence())))
    }

    async fn offline(&self) -> Result<Outcome, Stop> {
        let mut watch = self.ear().await?;
        let _turn = self.turn.lock().await;
        self.take_permission_back();
        let before = self.state(&watch).await?;
        if before.down() {
            return Ok(Outcome::done());
        }
        let result = self.job(&mut watch, "StopUnit").await?;
        let state = self.settled(&mut watch).await?;
        if !state.down() {
            let why = format!("the stop job finished with result `{result}`, and {}", state.sentence());
            return Ok(Outcome::failed(Failure::Generic, why));
        }
        Ok(Outcome::done())
    }

    async fn terminate(&self) -> Result<Outcome, Stop> {
        let mut watch = self.ear().await?;
        let _turn = self.turn.lock().await;
        self.take_permission_back();
        loop {
            let state = self.state(&watch).await?;
            if state.down() {
                return Ok(Outcome::done());
            }
            // Request the stop first, so that systemd does not restart the killed unit. `KillUnit` fails if there is
            // nothing to kill; the state is then checked again.
            let stop = watch.line.path("StopUnit", &job(&self.unit)).await;
            stop.map_err(|error| self.stopped(error))?;
            let _ = watch
                .line
                .manager("KillUnit", &[Arg::Text(&self.unit), Arg::Text("all"), Arg::Number(9)])
                .await;
            if let Ok(next) = timeout(KILL_AGAIN, watch.next()).await {
                next?;
            }
        }
    }

    /// Enqueues a job, waits for it to finish, and returns its result.
    async fn job(&self, watch: &mut Ear, method: &str) -> Result<String, Stop> {
        let job = watch.line.path(method, &job(&self.unit)).await;
        let job = job.map_err(|error| self.stopped(error))?;
        loop {
            if let Signal::JobOver(finished, result) = watch.next().await?
                && finished == job
            {
                return Ok(result);
            }
        }
    }

    /// Watches the unit until it stops running, and returns its state.
    async fn lost(&self) -> Result<Outcome, Stop> {
        let mut watch = self.ear().await?;
        let cached = Heard(self);
        loop {
            let now = self.state(&watch).await?.look();
            if !now.is_good() {
                return Ok(now);
            }
            cached.is(now);
            watch.next().await?;
        }
    }

    async fn look(&self, verb: Verb) -> Result<Outcome, Stop> {
        let cached = self.heard.lock().unwrap_or_else(PoisonError::into_inner).clone();
        match cached {
            Some(cached) if verb == Verb::LooksAlive => Ok(cached),
            _ => Ok(self.state(&self.ear().await?).await?.look()),
        }
    }
}

impl Ear {
    /// Reads a property that only some unit types have. Returns the default value if systemd rejects the request.
    async fn perhaps<T: Property + Default>(&self, interface: &str, property: &str) -> Result<T, Trouble> {
        match self.line.get(&self.path, interface, property).await {
            Err(Trouble::Refused(..)) => Ok(T::default()),
            result => result,
        }
    }

    async fn next(&mut self) -> Result<Signal, Stop> {
        let closed = || Stop::Broken(Trouble::Broken("the connection to systemd was closed".to_owned()));
        self.signals.recv().await.ok_or_else(closed)
    }
}

/// Clears the cached state when dropped, because the cache is valid only while signals are being watched.
struct Heard<'a>(&'a Service);

impl Heard<'_> {
    fn is(&self, outcome: Outcome) {
        *self.0.heard.lock().unwrap_or_else(PoisonError::into_inner) = Some(outcome);
    }
}

impl Drop for Heard<'_> {
    fn drop(&mut self) {
        *self.0.heard.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

/// Stops the unit when dropped, to roll back a cancelled start. Holds the transition lock until the stop is enqueued.
struct Undo {
    line: Line,
    unit: String,
    turn: Option<OwnedMutexGuard<()>>,
}

impl Drop for Undo {
    fn drop(&mut self) {
        if let (Some(transition_lock), Ok(runtime)) = (self.turn.take(), tokio::runtime::Handle::try_current()) {
            let (connection, unit) = (self.line.clone(), self.unit.clone());
            runtime.spawn(async move {
                let _ = connection.path("StopUnit", &job(&unit)).await;
                drop(transition_lock);
            });
        }
    }
}

impl Resource for Service {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move { self.try_on(request.verb, request.deadline).await })
    }

    fn forget(self: Arc<Self>) -> Future<()> {
        Box::pin(async move {
            let Some(permission) = &self.permission else { return };
            let Ok(connection) = self.bus.line().await else { return };
            let dirs = connection.unit_folders().await.unwrap_or_default();
            if permission.waive(&dirs)
                && let Err(error) = connection.manager("Reload", &[]).await
            {
                tracing::warn!(unit = self.unit, %error, "cannot reload systemd; run `systemctl daemon-reload`");
            }
        })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move {
            loop {
                match self.lost().await {
                    Ok(outcome) | Err(Stop::Refused(outcome)) => return outcome,
                    // A lost connection to systemd is not a failure of the unit.
                    Err(Stop::Broken(_)) => sleep(AGAIN).await,
                }
            }
        })
    }
}

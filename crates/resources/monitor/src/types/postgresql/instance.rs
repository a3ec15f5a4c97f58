//! The supervision loop of an instance. Each step observes the server, acts, and reports the replication state.
//!
//! A step may be cancelled at any point, and a new monitor starts without this state. Everything that matters for
//! safety is therefore in the replica record, in the data directory or in the generated files.

use super::connection::{Connection, QueryError};
use super::data_dir::{self, Marker};
use super::host::{Host, find_error};
use super::primary::PrimaryState;
use super::recovering::MeasuredEnd;
use super::rollout::Rollout;
use super::server::StartOptions;
use super::spec::Spec;
use super::standby::StandbyState;
use super::{Attempt, Database, Observations, failed, flush_watch, preflight, start_guard};
use crate::kind::MonitorContext;
use crate::types::process::Program;
use crate::types::record_channel::RecordChannel;
use model::stored::{DataIdentity, ReplicationReport, ReplicationState};
use resource_api::replication::ReplicationView;
use resource_api::{FromMonitor, Note, ResourceId, Role};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The interval of the loop. It is part of the time for which a lost replica blocks writes.
const STEP_INTERVAL: Duration = Duration::from_millis(250);
/// The interval while a transition is in progress.
const FAST_STEP_INTERVAL: Duration = Duration::from_millis(10);
/// A transition that takes longer, such as a crash recovery, is polled at the normal interval.
const FAST_PERIOD: Duration = Duration::from_millis(500);
/// The interval of the checks that are not urgent.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(2);
/// The longest time for which these checks keep a primary from maintaining the in-sync set.
const PRIMARY_UPKEEP_TIMEOUT: Duration = Duration::from_secs(6);
/// The interval at which the server's own status is read.
const STATUS_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time for the final checkpoint of a server that another program shuts down. The failover waits for it.
const FOREIGN_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// The first and the maximum delay after a failed start or repair. It doubles each time.
const RETRY_DELAY_BOUNDS: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));

/// A file that exists while the resource is online, and contains its role.
#[derive(Debug, Clone)]
pub(super) struct RoleFile(PathBuf);

impl RoleFile {
    pub(super) fn new(context: &MonitorContext, id: &ResourceId) -> Self {
        Self(context.place.run_dir.join("postgresql-role").join(id.file_name()))
    }

    pub(super) fn read(&self) -> Attempt<Option<Role>> {
        let text = optional_fs::read_text(&self.0).map_err(|error| failed(error.to_string()))?;
        Ok(text.map(|text| if text == "primary" { Role::Primary } else { Role::Replica }))
    }

    pub(super) fn write(&self, role: Role) -> Attempt<()> {
        let written = self
            .0
            .parent()
            .map_or(Ok(()), fs::create_dir_all)
            .and_then(|()| fs::write(&self.0, role.to_string()));
        written.map_err(|error| failed(format!("cannot write {}: {error}", self.0.display())))
    }

    pub(super) fn remove(&self) -> Attempt<()> {
        optional_fs::remove_if_present(&self.0).map_err(|error| failed(error.to_string()))
    }
}

/// The state of the server process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Stopped,
    /// It has not accepted a connection yet. An exit is a failed start, which the loop retries.
    Starting,
    /// It has accepted a connection. An exit is a failure of the resource.
    Ready,
}

/// An instance that is online.
pub(super) struct Supervised {
    pub(super) spec: Arc<Spec>,
    pub(super) host: Host,
    pub(super) context: Arc<MonitorContext>,
    pub(super) program: Arc<Program>,
    pub(super) role: RoleFile,
    pub(super) observed: Arc<Observations>,
    pub(super) channel: RecordChannel,
    pub(super) connection: Option<Connection>,
    pub(super) phase: Phase,
    pub(super) started_with: StartOptions,
    /// The error of the last start, until a start succeeds.
    pub(super) start_error: Option<String>,
    pub(super) identity: Option<DataIdentity>,
    pub(super) standby: StandbyState,
    pub(super) primary: PrimaryState,
    pub(super) rollout: Rollout,
    /// The epoch in which the data was last rewound. A second rewind would not help.
    pub(super) rewound_in: Option<u64>,
    /// The end of the WAL of a standby that accepts no connections.
    pub(super) measured_end: Option<MeasuredEnd>,
    /// The data is from `clone_command`, and has not caught up yet. If it is replaced, the next clone uses the primary.
    pub(super) is_from_backup: bool,
    /// The findings of the last upkeep.
    pub(super) logical_slots: Vec<String>,
    pub(super) slots_of_primary: Vec<String>,
    disk_problem: Option<String>,
    upkeep_problem: Option<String>,
    /// The replication password has changed, and sessions that were opened with the previous one may remain.
    pub(super) has_outdated_sessions: bool,
    fast_until: Instant,
    upkeep_at: Instant,
    /// When `postmaster.pid` is next read.
    status_check_at: Instant,
    /// After a failure while the server is stopped: when to try again, and the delay that was used.
    retry: Option<(Instant, Duration)>,
}

impl Supervised {
    pub(super) fn new(database: &Database, host: Host) -> Self {
        let is_running = database.program.check_running().is_success();
        Self {
            spec: database.spec.clone(),
            host,
            context: database.context.clone(),
            program: database.program.clone(),
            role: database.role.clone(),
            observed: database.shared.observations.clone(),
            channel: RecordChannel::new(&database.spec.id, &database.context),
            connection: None,
            phase: if is_running { Phase::Starting } else { Phase::Stopped },
            started_with: StartOptions::default(),
            start_error: None,
            identity: None,
            standby: StandbyState::default(),
            primary: PrimaryState::default(),
            rollout: Rollout::default(),
            rewound_in: None,
            measured_end: None,
            is_from_backup: false,
            logical_slots: Vec::new(),
            slots_of_primary: Vec::new(),
            disk_problem: None,
            upkeep_problem: None,
            has_outdated_sessions: false,
            fast_until: Instant::now(),
            upkeep_at: Instant::now(),
            status_check_at: Instant::now(),
            retry: None,
        }
    }

    /// Forgets what was known about the previous server process.
    pub(super) fn reset_server_state(&mut self, phase: Phase) {
        (self.phase, self.connection) = (phase, None);
        (self.standby, self.primary, self.logical_slots) = Default::default();
        self.observed.flush.set_host(None);
        self.expect_transition();
    }

    /// Shortens the interval of the loop for a moment.
    pub(super) fn expect_transition(&mut self) {
        self.fast_until = Instant::now() + FAST_PERIOD;
    }

    pub(super) fn require_view(&mut self) -> Attempt<ReplicationView> {
        self.channel.current_view().ok_or_else(|| failed("the type needs a cluster with protocol 3"))
    }

    pub(super) fn create_report(&self, state: ReplicationState) -> ReplicationReport {
        let (identity, logical_slots) = (self.identity.clone(), self.logical_slots.clone());
        ReplicationReport { state, identity, logical_slots, ..ReplicationReport::default() }
    }

    pub(super) async fn has_marker(&self, marker: Marker) -> Attempt<bool> {
        self.host.with_data_dir(move |dir| marker.exists(dir)).await
    }

    fn attribute_name(&self, subject: &str) -> String {
        format!("steadfast-{subject}-{}", self.spec.id.group)
    }

    /// The value that the instance on `node` has announced about `subject`.
    pub(super) fn read_attribute(&self, node: &str, subject: &str) -> Option<String> {
        self.context.cluster_facts().notes.attribute(node, &self.attribute_name(subject)).map(str::to_owned)
    }

    pub(super) fn set_attribute(&self, subject: &str, value: String) {
        let (node, name) = (self.context.place.node.clone(), self.attribute_name(subject));
        let note = Note::Attribute { node, name, value: Some(value), lasting: false, dampening: None };
        if self.context.cluster_facts().notes.apply(note.clone()) == Ok(true) {
            self.context.send(FromMonitor::Note { note });
        }
    }

    /// Runs one step, and returns the pause before the next. An error is a failure of the resource.
    pub(super) async fn run_step(&mut self) -> Attempt<impl Future<Output = ()> + use<>> {
        let is_primary = self.role.read()? == Some(Role::Primary);
        self.check_process().await?;
        self.check_for_shutdown().await?;
        if self.phase == Phase::Stopped && is_primary {
            self.restart_primary().await?;
        }
        let is_waiting =
            self.phase == Phase::Stopped && self.retry.is_some_and(|(at, _)| Instant::now() < at);
        if let Some(view) = self.channel.current_view().filter(|_| !is_waiting) {
            let result = match self.phase {
                Phase::Stopped => self.step_stopped(&view).await,
                Phase::Starting | Phase::Ready => self.step_running(&view, is_primary).await,
            };
            match result {
                Ok(report) => self.publish_report(ReplicationReport {
                    source: self.source_state(&view, &report),
                    ..report
                }),
                Err(failure) => self.publish_problem(failure.text, is_primary),
            }
        }
        let interval = if Instant::now() < self.fast_until { FAST_STEP_INTERVAL } else { STEP_INTERVAL };
        Ok(self.channel.wait_for_view(interval))
    }

    /// Notices an exit of the server.
    pub(super) async fn check_process(&mut self) -> Attempt<()> {
        let state = self.program.check_running();
        match self.phase {
            Phase::Ready if !state.is_success() => return Err(state),
            Phase::Starting if !state.is_success() => {
                let error = find_error(&self.program.log_tail()).to_owned();
                self.stop_server(Duration::ZERO).await?;
                // The first attempts try the remedies that `start_standby` knows.
                if self.start_error.replace(error).is_some() {
                    self.delay_next_step();
                }
            }
            // A former primary is still archiving, or a step was cancelled while it stopped the server.
            Phase::Stopped if state.is_success() => self.finish_shutdown(false).await?,
            _ => {}
        }
        Ok(())
    }

    /// Fails if another program has told the server to shut down. After SIGTERM, it would refuse connections for as long
    /// as any session is open.
    async fn check_for_shutdown(&mut self) -> Attempt<()> {
        if self.phase != Phase::Ready || Instant::now() < self.status_check_at {
            return Ok(());
        }
        self.status_check_at = Instant::now() + STATUS_CHECK_INTERVAL;
        let reading = self.host.with_data_dir(|dir| Ok(preflight::is_stopping(dir)));
        if tokio::time::timeout(STATUS_CHECK_INTERVAL, reading).await != Ok(Ok(true)) {
            return Ok(());
        }
        if self.require_view().is_ok_and(|view| view.is_frozen) {
            // The administrator may be waiting for the last session to end.
            self.connection = None;
            return Ok(());
        }
        self.hand_over_wal(FOREIGN_SHUTDOWN_TIMEOUT).await?;
        Err(failed("the server was shut down by another program"))
    }

    pub(super) async fn mark_ready(&mut self) -> Attempt<()> {
        let is_primary = self.role.read()? == Some(Role::Primary);
        let prepare = move |dir: &std::path::Path| {
            // This must be durable before the server can be promoted.
            Marker::Rewound.set(dir, false)?;
            if is_primary { start_guard::prevent_start(dir) } else { Ok(()) }
        };
        self.host.with_data_dir(prepare).await?;
        (self.phase, self.start_error, self.retry, self.measured_end) = (Phase::Ready, None, None, None);
        self.observed.flush.set_host(Some(&self.host));
        Ok(())
    }

    async fn step_running(&mut self, view: &ReplicationView, is_primary: bool) -> Attempt<ReplicationReport> {
        self.update_password_file(view);
        let is_standby = match self.try_query("SELECT pg_is_in_recovery()").await {
            Ok(rows) => rows.first().is_some_and(|row| row.is_true(0)),
            Err(QueryError::Io(error)) if error.kind() == std::io::ErrorKind::TimedOut => {
                self.primary.sync.record_interruption();
                return Err(failed("the server does not respond"));
            }
            // After a crash of a backend, the server restarts its processes.
            Err(error) if error.is_transient() && is_primary => {
                self.primary.sync.record_interruption();
                self.observed.flush.record_waiters(false);
                // Outside maintenance mode, a shutdown is a failure.
                let problem = view.is_frozen.then(|| format!("the server refuses connections: {error}"));
                return Ok(ReplicationReport { problem, ..self.create_report(ReplicationState::Primary) });
            }
            Err(error) if error.is_transient() => {
                let report = self.step_recovering(view).await?;
                return self.hold_restored_data(report).await;
            }
            Err(error) => {
                self.observed.flush.record_waiters(false);
                return Err(failed(format!("the cluster cannot connect to the server: {error}")));
            }
        };
        if self.phase == Phase::Starting {
            if self.identity.is_none() {
                self.read_control_data().await?;
            }
            self.mark_ready().await?;
        }
        let report = match (is_primary, is_standby) {
            (true, _) => self.step_primary(view).await?,
            (false, true) => match self.step_standby(view).await {
                Ok(report) => self.hold_restored_data(report).await?,
                // New settings may be the remedy.
                Err(failure) if self.connection.is_some() => {
                    self.run_upkeep_if_due(view, is_primary).await;
                    return Err(failure);
                }
                Err(failure) => return Err(failure),
            },
            (false, false) => self.stop_unexpected_primary(view).await?,
        };
        self.remember_primary_slots(view);
        self.is_from_backup &= !self.standby.is_verified;
        self.run_upkeep_if_due(view, is_primary).await;
        Ok(report)
    }

    async fn run_upkeep_if_due(&mut self, view: &ReplicationView, is_primary: bool) {
        // The upkeep must not delay a failover or a switchover, and must not wait for a hung disk.
        let is_calm = self.phase == Phase::Ready
            && Instant::now() >= self.fast_until
            && self.observed.flush.stall_duration() < flush_watch::PROBE_INTERVAL;
        if is_calm && (Instant::now() >= self.upkeep_at || self.rollout.has_new_config(&self.spec)) {
            self.upkeep_at = Instant::now() + UPKEEP_INTERVAL;
            self.disk_problem = preflight::check_free_space(&self.host).await.err().map(|full| full.text);
            let announced = self.announce_tls().await;
            let maintained = match is_primary {
                true => {
                    let upkeep = tokio::time::timeout(PRIMARY_UPKEEP_TIMEOUT, self.maintain_primary(view));
                    upkeep.await.unwrap_or_else(|_| Err(failed("the disk or the server responds slowly")))
                }
                false => self.maintain_standby(view).await,
            };
            // After the primary's upkeep, which sets the password.
            let ended = self.end_outdated_sessions(view).await;
            let rolled_out = self.roll_out_settings(view, is_primary).await;
            self.upkeep_problem =
                maintained.and(ended).and(announced).and(rolled_out).err().map(|failure| failure.text);
        }
    }

    pub(super) fn publish_report(&mut self, mut report: ReplicationReport) {
        if self.phase == Phase::Ready {
            let disk_problem = self.find_stall().or_else(|| self.disk_problem.clone());
            let refusal = self.observed.refusal.lock().clone();
            let others =
                [disk_problem.clone(), self.upkeep_problem.clone(), refusal, self.rollout.current_problem()];
            report.problem = report.problem.or_else(|| others.into_iter().flatten().next());
            // Another problem may be the cause of the rejection, and may pass.
            report.rejects_parameters =
                self.rollout.has_rejected(&self.spec) && report.problem == self.rollout.current_problem();
            if disk_problem.is_some() && report.state != ReplicationState::Primary {
                report.state = ReplicationState::Blocked;
            }
        }
        if report.state == ReplicationState::Recovering
            && let Some(error) = &self.start_error
        {
            report = ReplicationReport {
                problem: Some(format!("the server does not start: {error}")),
                ..self.create_report(ReplicationState::Blocked)
            };
        }
        self.channel.send_report(report);
    }

    fn find_stall(&self) -> Option<String> {
        let timeout = self.spec.flush_timeout;
        self.observed.flush.find_problem(&self.host.data_dir, timeout)
    }

    /// Delays the next step while the server is stopped, for longer each time.
    pub(super) fn delay_next_step(&mut self) {
        let delay =
            self.retry.map_or(RETRY_DELAY_BOUNDS.0, |(_, delay)| (delay * 2).min(RETRY_DELAY_BOUNDS.1));
        self.retry = Some((Instant::now() + delay, delay));
    }

    /// Whether a step has been delayed since the server last ran. An administrator may have changed the node meanwhile.
    pub(super) fn is_retrying(&self) -> bool {
        self.retry.is_some()
    }

    fn publish_problem(&mut self, problem: String, is_primary: bool) {
        if self.phase == Phase::Stopped {
            self.delay_next_step();
        }
        let state = if is_primary { ReplicationState::Primary } else { ReplicationState::Blocked };
        let problem = self.find_stall().or(Some(problem));
        self.channel.send_report(ReplicationReport { problem, ..self.create_report(state) });
    }

    /// Called after the resource has stopped. Errors are ignored: the next start repeats all of this.
    pub(super) async fn clean_up(self) {
        self.observed.flush.set_host(None);
        drop(
            tokio::time::timeout(Duration::from_millis(500), self.host.with_data_dir(data_dir::mark_standby))
                .await,
        );
        drop(fs::remove_dir_all(&self.host.files_dir));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_role_file_is_not_an_offline_resource() {
        let dir = tempfile::tempdir().unwrap();
        let role = RoleFile(dir.path().join("role"));
        assert_eq!(role.read(), Ok(None));
        fs::create_dir(&role.0).unwrap();
        assert!(role.read().is_err() && role.remove().is_err());
    }
}

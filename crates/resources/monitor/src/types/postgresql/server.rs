//! Starts, stops, reloads and queries the server process.

use super::config::{self, BLOCKED_NAME};
use super::connection::{Connection, QueryError, Row};
use super::control_data::ControlData;
use super::host::{Host, TOOL_TIMEOUT, run_tool, socket_path};
use super::instance::{Phase, Supervised};
use super::{Attempt, data_dir, failed, preflight};
use crate::types::process::Program;
use process::{Job, ProcessIdentity};
use resource_api::Role;
use resource_api::replication::ReplicationView;
use rustix::process::Signal;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::timeout;

/// The timeout of a query of the supervision loop. All of them read only shared memory or small catalogs.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The part of a deadline that is reserved for an immediate shutdown and for SIGKILL.
const SHUTDOWN_MARGIN: Duration = Duration::from_secs(3);
/// How long replicas get to confirm the final checkpoint.
const FINAL_WAL_TIMEOUT: Duration = Duration::from_millis(500);
/// The time for the final checkpoint when the loop itself restarts the server.
pub(super) const RESTART_TIMEOUT: Duration = Duration::from_secs(120);

/// Shuts the server down in fast mode, in which connected replicas receive all WAL, and then in immediate mode.
pub(super) async fn shut_down(program: &Program, host: Option<&Host>, deadline: Duration) {
    let Some(postmaster) = program.main_process() else { return };
    let margin = SHUTDOWN_MARGIN.min(deadline / 2);
    for (signal, limit) in [(Signal::INT, deadline.saturating_sub(margin)), (Signal::QUIT, margin / 3)] {
        if postmaster.signal(signal).is_err() {
            return;
        }
        tokio::select! {
            () = postmaster.wait_for_exit() => return,
            _ = timeout(limit, end_stuck_senders(program, host)) => {}
        }
    }
}

/// After its final checkpoint, the server waits for every replica, and for a lost one until `wal_sender_timeout`. This
/// terminates the WAL senders that remain shortly after that checkpoint. It never returns.
async fn end_stuck_senders(program: &Program, host: Option<&Host>) {
    let mut is_shut_down = false;
    loop {
        tokio::time::sleep(FINAL_WAL_TIMEOUT).await;
        let is_sender = |pid: &i32| {
            std::fs::read(format!("/proc/{pid}/cmdline"))
                .is_ok_and(|title| String::from_utf8_lossy(&title).contains(" walsender "))
        };
        let senders = program.members().into_iter().filter(|pid| is_shut_down && is_sender(pid));
        senders.filter_map(ProcessIdentity::from_pid).for_each(|sender| _ = sender.signal(Signal::TERM));
        if let Some(host) = host.filter(|_| !is_shut_down) {
            is_shut_down = ControlData::read(host).await.is_ok_and(|control| control.is_shut_down);
        }
    }
}

/// How a server is started.
#[derive(Debug, Clone, Default)]
pub(super) struct StartOptions {
    /// The data has diverged from the latest timeline for which it has a history file.
    pub(super) stays_on_timeline: bool,
    /// The parameters with which the running server was started; not an input.
    pub(super) config: Option<config::UserConfig>,
    /// Settings that are raised to the primary's values.
    pub(super) raised_limits: Vec<(&'static str, u64)>,
}

impl Supervised {
    pub(super) fn socket_path(&self) -> PathBuf {
        socket_path(&self.host.files_dir, self.spec.port)
    }

    /// The server's command, with the settings that nothing may override.
    pub(super) fn server_job(&self, config_file: &Path) -> Job {
        let job = self.host.tool_job("postgres").arg("-D").arg(&self.host.data_dir);
        let settings = config::fixed_settings(&self.spec, &self.host);
        let settings = settings.into_iter().chain([("config_file", config_file.display().to_string())]);
        settings.fold(job, |job, (name, value)| job.arg("-c").arg(format!("{name}={value}")))
    }

    /// Starts the server, with all commits blocked. Only a primary that restarts for new settings is not a standby.
    pub(super) async fn start_server(
        &mut self,
        view: &ReplicationView,
        role: Role,
        options: &StartOptions,
    ) -> Attempt<()> {
        preflight::check_node(&self.spec, &self.host, &self.program).await?;
        config::create_files_dir(&self.host, view)?;
        config::write_replication(&self.host, BLOCKED_NAME, None)?;
        let user = self.rollout.config_to_start(&self.spec);
        config::write_user_files(&self.spec, &self.host, &user).await?;
        let prepare = move |dir: &Path| {
            data_dir::prepare_start(dir)?;
            if role == Role::Primary { Ok(()) } else { data_dir::mark_standby(dir) }
        };
        self.host.with_data_dir(prepare).await?;
        let timeline = if options.stays_on_timeline { "current" } else { "latest" };
        let job = self.server_job(&self.host.files_dir.join("postgresql.conf"));
        let job = job.arg("-c").arg(format!("recovery_target_timeline={timeline}"));
        let job = options
            .raised_limits
            .iter()
            .fold(job, |job, (name, value)| job.arg("-c").arg(format!("{name}={value}")));
        self.reset_server_state(Phase::Starting);
        self.started_with = StartOptions { config: Some(user), ..options.clone() };
        // An early exit is found by the next step, like any other failed start.
        drop(self.program.start(job).await);
        Ok(())
    }

    /// Stops the server, and leaves the resource online.
    pub(super) async fn stop_server(&mut self, deadline: Duration) -> Attempt<()> {
        self.reset_server_state(Phase::Stopped);
        shut_down(&self.program, Some(&self.host), deadline).await;
        self.program.kill_leftovers().await
    }

    /// Makes the server read its files again. The processes apply them a little later.
    pub(super) fn reload_server(&self) {
        if let Some(postmaster) = self.program.main_process() {
            drop(postmaster.signal(Signal::HUP));
        }
    }

    /// Runs a query in the loop's session. After an error or a cancellation, the next query opens a new one.
    pub(super) async fn try_query(&mut self, sql: &str) -> Result<Vec<Row>, QueryError> {
        let (socket, session) = (self.socket_path(), self.connection.take());
        let query = async {
            let mut session = match session {
                Some(session) => session,
                None => Connection::open(&socket, &self.spec.user, false).await?,
            };
            session.run_query(sql).await.map(|rows| (session, rows))
        };
        let (session, rows) = timeout(QUERY_TIMEOUT, query).await.map_err(io::Error::from)??;
        self.connection = Some(session);
        Ok(rows)
    }

    pub(super) async fn query_rows(&mut self, sql: &str) -> Attempt<Vec<Row>> {
        self.try_query(sql).await.map_err(|error| failed(format!("a query to the server failed: {error}")))
    }

    pub(super) async fn query_row(&mut self, sql: &str) -> Attempt<Row> {
        Ok(self.query_rows(sql).await?.into_iter().next().unwrap_or_default())
    }

    /// The timeline that the server replays or writes, and the end of the WAL that it has on that timeline.
    pub(super) async fn identify_system(&self) -> Attempt<model::stored::LogPosition> {
        let query = async {
            Connection::open(&self.socket_path(), &self.spec.user, true)
                .await?
                .run_query("IDENTIFY_SYSTEM")
                .await
        };
        let rows = timeout(QUERY_TIMEOUT, query)
            .await
            .unwrap_or_else(|elapsed| Err(io::Error::from(elapsed).into()));
        let rows = rows.map_err(|error| failed(format!("cannot read the server's timeline: {error}")))?;
        let position = rows.first().and_then(|row| {
            let offset = super::control_data::parse_lsn(row.text_at(2))?;
            Some(model::stored::LogPosition { timeline: row.number_at(1)?, offset })
        });
        position.ok_or_else(|| failed("the server reported no timeline"))
    }

    /// The limits that the generated configuration sets lower than the primary did. A standby cannot start with those.
    pub(super) async fn find_low_limits(&self, control: &ControlData) -> Attempt<Vec<(&'static str, u64)>> {
        let mut low = Vec::new();
        for (name, needed) in &control.limits {
            let job = self.server_job(&self.host.files_dir.join("postgresql.conf")).arg("-C").arg(name);
            let output = run_tool(&Job { separate_stderr: true, ..job }, TOOL_TIMEOUT).await?;
            if output.trim().parse().is_ok_and(|configured: u64| configured < *needed) {
                low.push((*name, *needed));
            }
        }
        Ok(low)
    }
}

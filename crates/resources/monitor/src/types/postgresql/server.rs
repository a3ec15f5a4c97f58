//! Starts, stops, reloads and queries the server process.

use super::children::Child;
use super::config;
use super::connection::{Connection, QueryError, Row};
use super::control_data::ControlData;
use super::host::{Host, TOOL_TIMEOUT, run_tool, socket_path};
use super::instance::{Phase, Supervised};
use super::minimums::{self, Minimum};
use super::{Attempt, data_dir, failed, linked_dirs, preflight, restore, start_guard};
use crate::types::process::Program;
use process::Job;
use resource_api::Role;
use resource_api::replication::ReplicationView;
use rustix::process::Signal;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The timeout of a query of the supervision loop. All of them read only shared memory or small catalogs.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The part of a deadline that is reserved for an immediate shutdown and for SIGKILL.
const SHUTDOWN_MARGIN: Duration = Duration::from_secs(3);
/// How long replicas get to confirm the final checkpoint.
const FINAL_WAL_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval at which the control file is read during a shutdown.
const SHUTDOWN_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a former primary may take for the file that it is archiving.
const LAST_FILE_TIMEOUT: Duration = Duration::from_secs(30);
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
            _ = timeout(limit, async {
                wait_for_final_wal(program, host).await;
                std::future::pending::<()>().await;
            }) => {}
        }
    }
}

/// Returns once a primary that shuts down has sent its last WAL. It may go on archiving.
///
/// After its final checkpoint, the server waits for every replica, and for a lost one until `wal_sender_timeout`. This
/// terminates the WAL senders that remain shortly after that checkpoint. The checkpoint itself waits for the logical
/// subscribers, which get as long.
async fn wait_for_final_wal(program: &Program, host: Option<&Host>) {
    let Some(host) = host else { return std::future::pending().await };
    let subscribers_deadline = Instant::now() + FINAL_WAL_TIMEOUT;
    loop {
        sleep(SHUTDOWN_POLL_INTERVAL).await;
        if ControlData::read(host).await.is_ok_and(|control| control.is_shut_down) {
            break;
        }
        if Instant::now() >= subscribers_deadline {
            Child::Subscriber.terminate_all(program);
        }
    }
    let deadline = Instant::now() + FINAL_WAL_TIMEOUT;
    while !Child::WalSender.find_all(program).is_empty() {
        if Instant::now() >= deadline {
            Child::WalSender.terminate_all(program);
        }
        sleep(SHUTDOWN_POLL_INTERVAL / 10).await;
    }
}

pub(super) fn query_failure(error: &QueryError) -> resource_api::Outcome {
    failed(format!("a query to the server failed: {error}"))
}

fn prepare_data_dir(dir: &Path, files_dir: &Path, role: Role, is_restore: bool) -> io::Result<()> {
    data_dir::prepare_start(dir)?;
    if role != Role::Primary && !is_restore {
        return data_dir::remove_replication_overrides(dir).and_then(|()| data_dir::mark_standby(dir));
    }
    // Without `standby.signal`, the server becomes writable.
    start_guard::allow_start_until_boot(dir, &files_dir.join("socket/start"))?;
    if is_restore { restore::prepare_recovery(dir) } else { data_dir::remove_replication_overrides(dir) }
}

/// How a server is started.
#[derive(Debug, Clone, Default)]
pub(super) struct StartOptions {
    /// The data has diverged from the latest timeline for which it has a history file.
    pub(super) stays_on_timeline: bool,
    /// The data is a backup, which the server recovers up to its target.
    pub(super) is_restore: bool,
    /// The parameters with which the running server was started; not an input.
    pub(super) config: Option<config::UserConfig>,
    /// Settings that are raised to the primary's values.
    pub(super) raised_limits: Vec<(&'static str, u64)>,
    /// Settings that were raised to what replication needs; not an input.
    pub(super) minimums: Vec<Minimum>,
}

impl StartOptions {
    /// The settings for the command line.
    fn render_settings(&self) -> Vec<String> {
        let timeline = if self.stays_on_timeline { "current" } else { "latest" };
        let mut settings = match self.is_restore {
            true => restore::SETTINGS.map(str::to_owned).into(),
            false => vec![format!("recovery_target_timeline={timeline}")],
        };
        settings.extend(self.raised_limits.iter().map(|(name, value)| format!("{name}={value}")));
        // The last value of a setting takes effect.
        let unmet = self.minimums.iter().filter(|minimum| {
            !self
                .raised_limits
                .iter()
                .any(|(name, value)| *name == minimum.0 && minimums::is_met(minimum, Some(*value)))
        });
        settings.extend(unmet.map(|(name, value)| format!("{name}={value}")));
        settings
    }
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
        let wal_dir = self.spec.wal_dir.clone();
        self.host.with_data_dir(move |dir| linked_dirs::prepare_start(dir, wal_dir.as_deref())).await?;
        self.outside_source(view).map(|source| source.write_password(&self.host)).transpose()?;
        self.blocked_settings().write(&self.host)?;
        self.record_start(view)?;
        let user = self.rollout.config_to_start(&self.spec);
        config::write_user_files(&self.spec, &self.host, &user).await?;
        // A target that a restore has left in `postgresql.conf` would end the recovery of a standby.
        let targets = restore::RECOVERY_TARGETS.iter().filter(|_| !options.is_restore);
        config::write_file(
            &self.host,
            config::TARGETS_FILE,
            &targets.map(|name| format!("{name} = ''\n")).collect::<String>(),
        )?;
        let (is_restore, files_dir) = (options.is_restore, self.host.files_dir.clone());
        self.host.with_data_dir(move |dir| prepare_data_dir(dir, &files_dir, role, is_restore)).await?;
        let minimums = self.find_unmet_minimums(view.peers.len()).await;
        let options = StartOptions { config: Some(user), minimums, ..options.clone() };
        let job = self.server_job(&self.host.files_dir.join("postgresql.conf"));
        let job = options.render_settings().into_iter().fold(job, |job, setting| job.arg("-c").arg(setting));
        self.measured_end.take_if(|_| options.stays_on_timeline != self.started_with.stays_on_timeline);
        self.reset_server_state(Phase::Starting);
        self.standby.is_known = true;
        self.started_with = options;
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

    /// Shuts a primary down, and returns as soon as its replicas have all WAL. [`Self::finish_shutdown`] must follow.
    pub(super) async fn hand_over_wal(&mut self, deadline: Duration) -> Attempt<()> {
        self.reset_server_state(Phase::Stopped);
        tokio::select! {
            () = shut_down(&self.program, None, deadline) => self.program.kill_leftovers().await,
            () = wait_for_final_wal(&self.program, Some(&self.host)) => Ok(()),
        }
    }

    /// Waits for a server that shuts down. It archives its remaining WAL, unless another primary takes that over.
    pub(super) async fn finish_shutdown(&mut self, is_promoted_again: bool) -> Attempt<()> {
        let (program, channel) = (&self.program, &mut self.channel);
        let cut_archiving_short = async {
            while !is_promoted_again
                && channel.current_view().is_none_or(|view| view.record.primary == Some(view.me))
            {
                channel.wait_for_view(SHUTDOWN_POLL_INTERVAL).await;
            }
            Child::Archiver.terminate_all(program);
            sleep(LAST_FILE_TIMEOUT).await;
            if Child::Archiver.find_all(program).is_empty() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = shut_down(program, Some(&self.host), RESTART_TIMEOUT) => {}
            () = cut_archiving_short => {}
        }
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
        self.run_in_session(sql, false).await
    }

    async fn run_in_session(&mut self, sql: &str, is_prepared: bool) -> Result<Vec<Row>, QueryError> {
        let (socket, session) = (self.socket_path(), self.connection.take());
        let query = async {
            let mut session = match session {
                Some(session) => session,
                None => Connection::open(&socket, &self.spec.user, false).await?,
            };
            let rows =
                if is_prepared { session.run_prepared(sql).await } else { session.run_query(sql).await };
            rows.map(|rows| (session, rows))
        };
        let (session, rows) = timeout(QUERY_TIMEOUT, query).await.map_err(io::Error::from)??;
        self.connection = Some(session);
        Ok(rows)
    }

    pub(super) async fn query_rows(&mut self, sql: &str) -> Attempt<Vec<Row>> {
        self.try_query(sql).await.map_err(|error| query_failure(&error))
    }

    pub(super) async fn query_row(&mut self, sql: &str) -> Attempt<Row> {
        Ok(self.query_rows(sql).await?.into_iter().next().unwrap_or_default())
    }

    /// Runs a periodic query whose text rarely changes. Planning it each time would cost several times as much CPU time as
    /// its execution.
    pub(super) async fn poll_rows(&mut self, sql: &str) -> Attempt<Vec<Row>> {
        self.run_in_session(sql, true).await.map_err(|error| query_failure(&error))
    }

    pub(super) async fn poll_row(&mut self, sql: &str) -> Attempt<Row> {
        Ok(self.poll_rows(sql).await?.into_iter().next().unwrap_or_default())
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

    /// The value that a server would have if it started with `config_file`.
    pub(super) async fn read_setting(&self, config_file: &Path, name: &str) -> Attempt<String> {
        let job = Job { separate_stderr: true, ..self.server_job(config_file).arg("-C").arg(name) };
        Ok(run_tool(&job, TOOL_TIMEOUT).await?.trim().to_owned())
    }

    /// The limits that the generated configuration sets lower than the primary did. A standby cannot start with those.
    pub(super) async fn find_low_limits(&self, control: &ControlData) -> Attempt<Vec<(&'static str, u64)>> {
        let mut low = Vec::new();
        for (name, needed) in &control.limits {
            let output = self.read_setting(&self.host.files_dir.join("postgresql.conf"), name).await?;
            if output.parse().is_ok_and(|configured: u64| configured < *needed) {
                low.push((*name, *needed));
            }
        }
        Ok(low)
    }
}

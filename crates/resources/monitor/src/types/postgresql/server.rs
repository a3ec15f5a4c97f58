//! The server of an instance: its installation, its process and the session of the supervision loop.

use super::config;
use super::connection::{Connection, QueryError, Row};
use super::control_data::ControlData;
use super::data_dir::Marker;
use super::host::{Host, TOOL_TIMEOUT, run_tool, socket_path};
use super::operation::{OperationResult, failed};
use super::spec::{Source, Spec};
use super::timelines::parse_lsn;
use crate::kind::MonitorContext;
use crate::types::attributes::Attributes;
use crate::types::process::Program;
use model::stored::LogPosition;
use process::Job;
use replica_supervision::{Gap, Markers};
use resource_api::replication::ReplicationView;
use rustix::process::Signal;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout of a query of the supervision loop. All of them read only shared memory or small catalogs.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

fn query_failure(error: &QueryError) -> resource_api::Outcome {
    failed(format!("a query to the server failed: {error}"))
}

/// A server, which may be stopped.
pub(super) struct Server {
    pub(super) spec: Arc<Spec>,
    pub(super) host: Host,
    pub(super) program: Arc<Program>,
    pub(super) attributes: Attributes,
    context: Arc<MonitorContext>,
    connection: Option<Connection>,
}

impl Server {
    pub(super) fn new(
        spec: Arc<Spec>,
        host: Host,
        program: Arc<Program>,
        context: Arc<MonitorContext>,
    ) -> Self {
        let attributes = Attributes::new(context.clone(), spec.id.group.clone());
        Self { spec, host, program, attributes, context, connection: None }
    }

    /// The configured name of the group.
    pub(super) fn group_name(&self) -> String {
        self.context.configured_group(&self.spec.id.group).to_string()
    }

    pub(super) fn node_name(&self) -> &str {
        &self.context.place.node
    }

    /// The outside primary, as long as the group has had no primary of its own.
    pub(super) fn outside_source(&self, view: &ReplicationView) -> Option<&Source> {
        self.spec.source.as_ref().filter(|_| view.record.identity.is_none())
    }

    /// Finds the installation again.
    pub(super) async fn resolve_host(&mut self) -> OperationResult<()> {
        self.host = Host::resolve(&self.spec, &self.context).await?;
        Ok(())
    }

    /// Reads the control file with the programs of the data's version, which may have changed with the data.
    pub(super) async fn read_control_data(&mut self) -> OperationResult<ControlData> {
        let version = self.host.with_data_dir(|dir| std::fs::read_to_string(dir.join("PG_VERSION"))).await?;
        if version.trim() != self.host.major.to_string() {
            self.resolve_host().await?;
        }
        ControlData::read(&self.host).await
    }

    pub(super) async fn read_markers(&self) -> OperationResult<Markers> {
        let read = |dir: &Path| {
            Ok(Markers {
                is_rewound: Marker::Rewound.exists(dir)?,
                has_unclaimed_timeline: Marker::UnclaimedTimeline.exists(dir)?,
                gap: match Marker::Restored.exists(dir)? {
                    true => Some(Gap::RestoredBackup),
                    false => Marker::DamagedWal.exists(dir)?.then_some(Gap::DamagedLog),
                },
                is_recovering_backup: Marker::RecoverySignal.exists(dir)?,
            })
        };
        self.host.with_data_dir(read).await
    }

    pub(super) fn has_session(&self) -> bool {
        self.connection.is_some()
    }

    pub(super) fn close_session(&mut self) {
        self.connection = None;
    }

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

    pub(super) async fn query_rows(&mut self, sql: &str) -> OperationResult<Vec<Row>> {
        self.try_query(sql).await.map_err(|error| query_failure(&error))
    }

    pub(super) async fn query_row(&mut self, sql: &str) -> OperationResult<Row> {
        Ok(self.query_rows(sql).await?.into_iter().next().unwrap_or_default())
    }

    /// Runs a periodic query whose text rarely changes. Planning it each time would cost several times as much CPU time as
    /// its execution.
    pub(super) async fn poll_rows(&mut self, sql: &str) -> OperationResult<Vec<Row>> {
        self.run_in_session(sql, true).await.map_err(|error| query_failure(&error))
    }

    pub(super) async fn poll_row(&mut self, sql: &str) -> OperationResult<Row> {
        Ok(self.poll_rows(sql).await?.into_iter().next().unwrap_or_default())
    }

    /// The timeline that the server replays or writes, and the end of the WAL that it has on that timeline.
    pub(super) async fn identify_system(&self) -> OperationResult<LogPosition> {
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
            let offset = parse_lsn(row.text_at(2))?;
            Some(LogPosition { timeline: row.number_at(1)?, offset })
        });
        position.ok_or_else(|| failed("the server reported no timeline"))
    }

    /// The value that a server would have if it started with `config_file`.
    pub(super) async fn read_setting(&self, config_file: &Path, name: &str) -> OperationResult<String> {
        let job = Job { separate_stderr: true, ..self.server_job(config_file).arg("-C").arg(name) };
        Ok(run_tool(&job, TOOL_TIMEOUT).await?.trim().to_owned())
    }

    /// The limits that the generated configuration sets lower than the primary did. A standby cannot start with those.
    pub(super) async fn find_low_limits(
        &self,
        control: &ControlData,
    ) -> OperationResult<Vec<(&'static str, u64)>> {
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

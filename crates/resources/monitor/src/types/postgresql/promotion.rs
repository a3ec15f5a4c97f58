//! Promotion and demotion, including the initialization of the first database (rules 1, 5 and 7).

use super::data_dir::{self, Contents};
use super::host::{Host, run_tool};
use super::instance::{Phase, Supervised};
use super::{Attempt, failed, timelines};
use model::stored::{LogPosition, ReplicaChange, ReplicationState};
use process::Job;
use resource_api::Role;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The interval at which a starting server is polled. It logs every connection that it refuses.
const START_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the cluster database may take to accept the promotion.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(10);
/// How long read-only queries may delay a promotion before their sessions are terminated.
const QUERY_CONFLICT_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of starts within a promotion: with the given settings, the primary's limits, and the previous settings.
const START_ATTEMPTS: u32 = 3;

impl Supervised {
    /// Makes the server the primary. It acknowledges no write until the next steps have configured its replicas.
    pub(super) async fn promote_server(&mut self, deadline: Duration) -> Attempt<()> {
        if self.role.read() == Some(Role::Primary) {
            return Ok(());
        }
        if self.phase != Phase::Ready {
            self.start_for_promotion(deadline).await?;
        }
        let own = self.identify_system().await?;
        let (token, epoch) = self.claim_epoch(own).await?;
        self.host
            .with_data_dir(move |dir| {
                data_dir::mark_timeline_unclaimed(dir, false)?;
                timelines::reserve_timeline(&dir.join("pg_wal"), own.timeline, epoch)
            })
            .await?;
        // The server replays all WAL that it has received before it leaves recovery.
        self.query_rows("SELECT pg_promote(false)").await?;
        let mut conflict_deadline = Instant::now() + QUERY_CONFLICT_TIMEOUT;
        while self.query_row("SELECT pg_is_in_recovery()").await?.is_true(0) {
            if Instant::now() >= conflict_deadline {
                conflict_deadline = Instant::now() + QUERY_CONFLICT_TIMEOUT;
                let sessions = "pg_stat_activity WHERE backend_xmin IS NOT NULL AND pid <> pg_backend_pid()";
                self.query_rows(&format!(
                    "SELECT pg_terminate_backend(pid) FROM {sessions} AND backend_type = 'client backend'"
                ))
                .await?;
            }
            sleep(POLL_INTERVAL).await;
        }
        self.role.write(Role::Primary)?;
        (self.standby, self.primary) = Default::default();
        self.primary.sync.record_request(token);
        self.expect_transition();
        Ok(())
    }

    /// Starts a server that was not running because the group had no database yet, or another one.
    async fn start_for_promotion(&mut self, deadline: Duration) -> Attempt<()> {
        let view = self.require_view()?;
        let has_consent = view.record.identity.is_none() || view.record.consent == Some(view.me);
        match self.host.with_data_dir(data_dir::inspect_contents).await? {
            Contents::Database => {}
            Contents::Empty if has_consent => self.initialize_database(deadline).await?,
            _ => {
                return Err(failed(format!(
                    "{} does not hold the group's database",
                    self.spec.data_dir.display()
                )));
            }
        }
        let mut starts = 0;
        loop {
            if self.phase == Phase::Stopped {
                if starts == START_ATTEMPTS {
                    return Err(failed(format!(
                        "the server does not start: {}",
                        self.start_error.as_deref().unwrap_or_default()
                    )));
                }
                starts += 1;
                let control = self.read_control_data().await?;
                self.start_standby(&view, &control).await?;
            }
            if self.try_query("SELECT 1").await.is_ok() {
                self.read_control_data().await?;
                self.mark_ready().await?;
                return Ok(());
            }
            sleep(START_POLL_INTERVAL).await;
            self.check_process().await?;
        }
    }

    async fn initialize_database(&mut self, deadline: Duration) -> Attempt<()> {
        self.channel.send_report(self.create_report(ReplicationState::Recovering));
        self.host = Host::resolve(&self.spec, &self.context).await?;
        self.host.with_data_dir(data_dir::discard_staging).await?;
        let job = self.host.tool_job("initdb").arg("-D").arg(data_dir::staging_dir(&self.host.data_dir));
        let options = [
            "--data-checksums",
            "--encoding=UTF8",
            "--locale=C.UTF-8",
            "--auth-local=peer",
            "--auth-host=scram-sha-256",
        ];
        run_tool(&self.program.attach_job(options.into_iter().fold(job, Job::arg))?, deadline).await?;
        self.host.with_data_dir(data_dir::install_staging).await
    }

    /// Begins a new epoch in the record. Returns the token of the request, and the epoch.
    async fn claim_epoch(&mut self, own: LogPosition) -> Attempt<(u64, u64)> {
        let identity =
            self.identity.clone().ok_or_else(|| failed("the identity of the database is unknown"))?;
        let (deadline, mut token) = (Instant::now() + CLAIM_TIMEOUT, None);
        while Instant::now() < deadline {
            let view = self.require_view()?;
            if token == Some(view.record.token) {
                return Ok((view.record.token, view.record.epoch));
            }
            let own = replication::record::promotion_position(&view.record, view.me, own);
            // A standby that has streamed since its start was not rolled back, but may still replay an older timeline.
            let position = Some(own).max(view.record.position.filter(|_| self.standby.is_verified));
            let change = ReplicaChange::Promote { identity: identity.clone(), position };
            token = Some(self.channel.send_request(view.record.version, change));
            self.channel.wait_for_view(START_POLL_INTERVAL).await;
        }
        let group = self.context.configured_group(&self.spec.id.group);
        Err(failed(format!(
            "the cluster database did not accept the promotion; see `steadfast explain {group}`"
        )))
    }

    /// Shuts the primary down, so that its replicas receive all WAL. The next step starts it as a standby.
    pub(super) async fn demote_server(&mut self, deadline: Duration) -> Attempt<()> {
        if self.role.read() == Some(Role::Primary) {
            self.role.write(Role::Replica)?;
            self.channel.send_report(self.create_report(ReplicationState::Recovering));
            self.stop_server(deadline).await?;
        }
        Ok(())
    }
}

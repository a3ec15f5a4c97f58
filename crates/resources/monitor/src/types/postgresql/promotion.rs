//! Promotion and demotion, including the initialization of the first database (rules 1, 5 and 7).

use super::children::Child;
use super::control_data::STANDBY_LIMITS;
use super::data_dir::{self, Contents, Marker};
use super::host::{Host, find_error, run_tool};
use super::instance::{Phase, Supervised};
use super::server::{RESTART_TIMEOUT, query_failure};
use super::{Attempt, failed, start_guard, timelines};
use model::stored::{LogPosition, ReplicaChange, ReplicationState};
use process::Job;
use resource_api::Role;
use resource_api::replication::ReplicationView;
use rustix::process::Signal;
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
        if self.role.read()? == Some(Role::Primary) {
            return Ok(());
        }
        let mut own = self.prepare_promotion(deadline).await?;
        let (token, epoch) = self.claim_epoch(own).await?;
        while !self.end_recovery(own.timeline, epoch).await? {
            own = self.prepare_promotion(deadline).await?;
        }
        self.role.write(Role::Primary)?;
        self.mark_ready().await?;
        (self.standby, self.primary) = Default::default();
        self.primary.sync.record_request(token);
        self.expect_transition();
        Ok(())
    }

    /// Returns the end of the standby's WAL, after starting the server if necessary.
    async fn prepare_promotion(&mut self, deadline: Duration) -> Attempt<LogPosition> {
        let view = self.require_view()?;
        let has_consent = view.record.identity.is_none() || view.record.consent == Some(view.me);
        if !has_consent && self.has_marker(Marker::Restored).await? {
            return Err(failed("a restored backup is promoted only with `steadfast group promote`"));
        }
        if self.outside_source(&view).is_some() && view.record.consent != Some(view.me) {
            return Err(failed(
                "a copy of an outside primary is promoted only with `steadfast group promote`",
            ));
        }
        if self.phase != Phase::Ready {
            self.ensure_database(has_consent, deadline).await?;
            if let Some(end) = self.start_for_promotion(&view).await? {
                return Ok(end);
            }
        }
        self.find_position().await
    }

    /// Promotes the server to timeline `epoch`. Returns `false` if it had to be stopped for higher limits instead.
    async fn end_recovery(&mut self, timeline: u64, epoch: u64) -> Attempt<bool> {
        if self.phase == Phase::Ready {
            // The checkpoint after the promotion would remove the WAL that a rewind of the former primary needs.
            let view = self.require_view()?;
            drop(self.ensure_replica_slots(&view).await);
        }
        self.host
            .with_data_dir(move |dir| {
                Marker::UnclaimedTimeline.set(dir, false)?;
                Marker::Restored.set(dir, false)?;
                timelines::reserve_timeline(&dir.join("pg_wal"), timeline, epoch)?;
                start_guard::prevent_start(dir)?;
                std::fs::write(dir.join("promote"), "")
            })
            .await?;
        // The server replays all WAL that it has received before it leaves recovery.
        drop(self.program.main_process().map(|postmaster| postmaster.signal(Signal::USR1)));
        let mut conflict_deadline = Instant::now() + QUERY_CONFLICT_TIMEOUT;
        loop {
            match self.try_query("SELECT pg_is_in_recovery()").await {
                Ok(rows) if rows.first().is_some_and(|row| !row.is_true(0)) => return Ok(true),
                Ok(_) if Instant::now() >= conflict_deadline => {
                    conflict_deadline = Instant::now() + QUERY_CONFLICT_TIMEOUT;
                    if self.is_paused_for_limits().await? {
                        return self.stop_server(RESTART_TIMEOUT).await.map(|()| false);
                    }
                    Child::SlotSync.terminate_all(&self.program);
                    self.end_conflicting_sessions().await?;
                }
                Ok(_) => sleep(POLL_INTERVAL).await,
                Err(error) if error.is_transient() && self.phase == Phase::Starting => {
                    if !self.program.check_running().is_success() {
                        return Err(failed(format!(
                            "the promotion failed: {}",
                            find_error(&self.program.log_tail())
                        )));
                    }
                    sleep(START_POLL_INTERVAL).await;
                }
                Err(error) => return Err(query_failure(&error)),
            }
        }
    }

    /// Makes sure that the data directory holds a database, and that no former primary still runs in it.
    async fn ensure_database(&mut self, has_consent: bool, deadline: Duration) -> Attempt<()> {
        if self.phase == Phase::Stopped && self.program.check_running().is_success() {
            self.finish_shutdown(true).await?;
        }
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
        Ok(())
    }

    /// Starts the server, and waits until it accepts connections. If it never will, returns the end of its WAL.
    async fn start_for_promotion(&mut self, view: &ReplicationView) -> Attempt<Option<LogPosition>> {
        let mut failed_starts = 0;
        loop {
            if self.phase == Phase::Stopped {
                failed_starts = if self.start_error.is_some() { failed_starts + 1 } else { 0 };
                if failed_starts == START_ATTEMPTS {
                    return Err(failed(format!(
                        "the server does not start: {}",
                        self.start_error.as_deref().unwrap_or_default()
                    )));
                }
                let control = self.read_control_data().await?;
                if self.start_restore(view).await?.is_none() {
                    self.start_standby(view, &control).await?;
                }
            }
            match self.try_query("SELECT pg_is_in_recovery()").await {
                Ok(rows) if rows.first().is_some_and(|row| row.is_true(0)) => {
                    self.read_control_data().await?;
                    return self.mark_ready().await.map(|()| None);
                }
                // The recovery of a backup has ended.
                Ok(_) => drop(self.stop_unexpected_primary(view).await?),
                Err(_) if self.has_marker(Marker::RecoverySignal).await? => {}
                Err(_) => {
                    if let Some(end) = self.measure_end().await? {
                        return Ok(Some(end));
                    }
                }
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
        self.record_limits(deadline).await;
        self.host.with_data_dir(data_dir::install_staging).await
    }

    /// Writes the limits in `settings` to the control file of a new database. Its first start, as a standby, would otherwise
    /// need the defaults, and the primary would restart for lower values. An invalid value is reported by that start.
    async fn record_limits(&self, deadline: Duration) {
        let option = |(name, _): &(&str, &str)| Some(format!("--{name}={}", self.spec.config.number(name)?));
        let options: Vec<String> = STANDBY_LIMITS.iter().filter_map(option).collect();
        if !options.is_empty() {
            let job = self
                .host
                .tool_job("postgres")
                .arg("--single")
                .arg("-D")
                .arg(data_dir::staging_dir(&self.host.data_dir));
            drop(run_tool(&options.into_iter().fold(job, Job::arg).arg("postgres"), deadline).await);
        }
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
        if self.role.read()? == Some(Role::Primary) {
            self.role.write(Role::Replica)?;
            self.channel.send_report(self.create_report(ReplicationState::Recovering));
            self.hand_over_wal(deadline).await?;
        }
        Ok(())
    }
}

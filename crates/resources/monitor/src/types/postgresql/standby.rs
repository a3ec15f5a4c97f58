//! The steps of an instance that is not the primary: starting its server, and following the primary.
//!
//! A standby connects only after it has replayed its own WAL and found it to be a prefix of the primary's. A diverged
//! standby would report positions beyond the fork, and the primary would take them as acknowledgements.

use super::children::{Child, StartupActivity, StartupWatch};
use super::config::{self, BLOCKED_NAME, RoleSettings};
use super::control_data::ControlData;
use super::data_dir::{self, Contents, Marker};
use super::host::Host;
use super::instance::Supervised;
use super::recovering::RecoveringState;
use super::server::{RESTART_TIMEOUT, StartOptions};
use super::{Attempt, archive, failed, logical_slots, preflight, tls};
use model::stored::{LogPosition, ReplicationReport, ReplicationState};
use replication::repair::{Repair, choose_repair, has_diverged};
use resource_api::Role;
use resource_api::replication::ReplicationView;
use std::time::Duration;
use tokio::time::Instant;

/// How long the replay position must stand still if it is behind the received WAL, which can end within a record. It
/// is more than twice `wal_retrieve_retry_interval`, after which the server reads `pg_wal` again.
const REPLAY_IDLE_TIMEOUT: Duration = Duration::from_millis(1_200);
/// How long a standby may fail to stream before the cause is investigated.
pub(super) const STREAMING_TIMEOUT: Duration = Duration::from_secs(3);

/// The startup process waits in this state when it has found no more WAL. It must be read before the positions.
const STATUS_QUERY: &str = "SELECT \
    (SELECT wait_event = 'RecoveryRetrieveRetryInterval' FROM pg_stat_activity WHERE backend_type = 'startup'), \
    pg_last_wal_replay_lsn() - '0/0', pg_last_wal_receive_lsn() - '0/0', current_setting('primary_conninfo') = '', \
    status, received_tli, latest_end_lsn - '0/0' FROM (SELECT) AS one LEFT JOIN pg_stat_wal_receiver ON true";

/// The state of a standby since its server was started.
#[derive(Debug, Default)]
pub(super) struct StandbyState {
    /// The connection string in the configuration file, without its TLS options.
    pub(super) following: Option<String>,
    /// Whether the file has been written or read by this monitor.
    pub(super) is_known: bool,
    /// The replay offset, and since when it has not changed.
    replayed: Option<(u64, Instant)>,
    pub(super) position: Option<LogPosition>,
    /// The end of the primary's WAL when the standby first streamed from it.
    catch_up_offset: Option<u64>,
    pub(super) is_verified: bool,
    /// Since when it should have been streaming, but has not.
    disconnected_since: Option<Instant>,
    /// The reason why it does not stream.
    pub(super) problem: Option<String>,
    pub(super) recovering: RecoveringState,
    /// The startup process, as last sampled while the standby did not stream.
    startup: StartupWatch,
    activity: StartupActivity,
    /// The server must copy the primary's logical slots.
    pub(super) copies_slots: bool,
    /// The replay offset at which the outside primary was found to be stopped.
    pub(super) source_stopped_at: Option<u64>,
}

impl StandbyState {
    pub(super) fn is_streaming(&self) -> bool {
        self.catch_up_offset.is_some() && self.disconnected_since.is_none()
    }

    /// Returns since when replay has been at `offset`.
    fn record_replayed(&mut self, offset: u64) -> Instant {
        let since =
            self.replayed.filter(|(known, _)| *known == offset).map_or_else(Instant::now, |(_, at)| at);
        self.replayed = Some((offset, since));
        since
    }
}

/// Whether a WAL receiver with this status receives nothing. One that has reached the end of a timeline stays in the
/// state `waiting` indefinitely if `primary_conninfo` is cleared at that moment.
fn is_receiver_idle(status: &str) -> bool {
    matches!(status, "" | "stopped" | "waiting")
}

impl Supervised {
    /// Starts the server if the data directory holds the group's database, and otherwise waits or clones.
    pub(super) async fn step_stopped(&mut self, view: &ReplicationView) -> Attempt<ReplicationReport> {
        let contents = self.host.with_data_dir(data_dir::inspect_contents).await?;
        let dir = self.spec.data_dir.display().to_string();
        if contents != Contents::Database {
            (self.identity, self.start_error) = (None, None);
        }
        match contents {
            Contents::Other => {
                Err(failed(format!("{dir} is not empty and is not a data directory; move its files away")))
            }
            Contents::Empty if self.may_replace_data(view) || self.outside_source(view).is_some() => {
                self.clone_primary(view).await
            }
            Contents::Empty => Ok(self.create_report(ReplicationState::Empty)),
            Contents::HalfRewound if self.may_replace_data(view) => {
                self.set_data_aside("its rewind was interrupted").await
            }
            Contents::HalfRewound => Ok(self.create_report(ReplicationState::Rewinding)),
            Contents::Database => {
                let control = self.read_control_data().await?;
                if let Some(report) = self.start_restore(view).await? {
                    return Ok(report);
                }
                if self.outside_source(view).is_some() {
                    return self.start_standby(view, &control).await;
                }
                self.announce_final_progress(view, &control).await;
                if view.record.identity.is_none() && control.is_shut_down {
                    preflight::check_unlogged_tables(&self.host).await?;
                }
                let problem = match &view.record.identity {
                    Some(recorded) if *recorded == control.identity => return self.start_standby(view, &control).await,
                    recorded => recorded.as_ref().map(|recorded| {
                        format!("{dir} holds {}, but the group has {recorded}; move the directory away to clone the primary", control.identity)
                    }),
                };
                // Each step runs several programs, and an idle instance can wait for days.
                self.delay_next_step();
                Ok(ReplicationReport { problem, ..self.create_report(ReplicationState::Idle) })
            }
        }
    }

    /// Reads the control file with the programs of the data's version, which may have changed with the data.
    pub(super) async fn read_control_data(&mut self) -> Attempt<ControlData> {
        let version = self.host.with_data_dir(|dir| std::fs::read_to_string(dir.join("PG_VERSION"))).await?;
        if version.trim() != self.host.major.to_string() || self.is_retrying() {
            self.host = Host::resolve(&self.spec, &self.context).await?;
        }
        let control = ControlData::read(&self.host).await?;
        self.identity = Some(control.identity.clone());
        Ok(control)
    }

    /// After a failed start, tries the primary's limits, then the previous settings, then a new clone.
    pub(super) async fn start_standby(
        &mut self,
        view: &ReplicationView,
        control: &ControlData,
    ) -> Attempt<ReplicationReport> {
        let lineage = view.record.lineage.as_ref();
        let is_diverged = lineage.is_some_and(|lineage| has_diverged(lineage, control.reached));
        let mut options = StartOptions { stays_on_timeline: is_diverged, ..StartOptions::default() };
        if let Some(error) = self.start_error.take() {
            options.raised_limits = self.find_low_limits(control).await.unwrap_or_default();
            options.stays_on_timeline |= error.contains("timeline");
            let is_same = options.raised_limits == self.started_with.raised_limits
                && options.stays_on_timeline == self.started_with.stays_on_timeline;
            if is_same && !self.choose_other_settings(&error, true).await? {
                if is_diverged && self.may_replace_data(view) {
                    return self.set_data_aside("it has diverged, and its server does not start").await;
                }
                self.start_error = Some(error);
            }
        }
        self.start_server(view, Role::Replica, &options).await?;
        Ok(self.create_report(ReplicationState::Recovering))
    }

    /// Stops a server that has recovered a backup, that was promoted by hand, or whose monitor exited during a promotion. It has acknowledged nothing.
    pub(super) async fn stop_unexpected_primary(
        &mut self,
        view: &ReplicationView,
    ) -> Attempt<ReplicationReport> {
        let timeline = self.identify_system().await.ok().map(|own| own.timeline);
        let is_claimed = view.is_primary() && timeline == Some(view.record.epoch);
        let marked =
            self.host.with_data_dir(move |dir| Marker::UnclaimedTimeline.set(dir, !is_claimed)).await;
        self.stop_server(RESTART_TIMEOUT).await?;
        marked.map(|()| self.create_report(ReplicationState::Recovering))
    }

    fn source_connection(&self, view: &ReplicationView) -> Option<String> {
        if let Some(source) = self.outside_source(view) {
            return Some(source.connection_string(&self.host, &self.context.place.node));
        }
        let name = config::standby_name(view.me, view.record.epoch);
        let connection = config::connection_string(&self.host, view.source()?, self.spec.port, &name);
        // A WAL sender that is terminated while it cannot send would keep its slot, and block checkpoints, for as long
        // as TCP retransmits.
        let mut options = "-c tcp_user_timeout=10s".to_owned();
        // The primary's own setting also applies to its logical consumers.
        if !self.spec.config.has_setting("wal_sender_timeout") {
            options.push_str(" -c wal_sender_timeout=10s");
        }
        Some(format!("{connection} options='{options}'"))
    }

    pub(super) fn follows_former_primary(&self, view: &ReplicationView) -> bool {
        self.standby.following.is_some() && self.standby.following != self.source_connection(view)
    }

    /// Makes the server follow the current primary, or none.
    pub(super) async fn follow_primary(&mut self, view: &ReplicationView, follows: bool) -> Attempt<()> {
        if follows {
            self.host.with_data_dir(archive::give_up_archiving).await?;
        }
        let following = self.source_connection(view).filter(|_| follows);
        self.standby_settings(view, following.as_deref()).write(&self.host)?;
        self.reload_server();
        // It would wait for a lost primary until TCP gives up, and a promotion waits for it.
        Child::SlotSync.terminate_all(&self.program);
        self.expect_transition();
        let StandbyState { position, is_verified, copies_slots, .. } = self.standby;
        let recovering = std::mem::take(&mut self.standby.recovering);
        self.standby = StandbyState {
            following,
            is_known: true,
            position,
            is_verified,
            recovering,
            copies_slots,
            ..StandbyState::default()
        };
        Ok(())
    }

    /// The settings with which a server follows no primary and acknowledges nothing.
    pub(super) fn blocked_settings(&self) -> RoleSettings {
        RoleSettings {
            standby_names: BLOCKED_NAME.to_owned(),
            others: self.subscriber_wait(None),
            ..RoleSettings::default()
        }
    }

    fn standby_settings(&self, view: &ReplicationView, following: Option<&str>) -> RoleSettings {
        let mut settings = self.blocked_settings();
        let Some(connection) = following else { return settings };
        let enabled: &[&str] = match view.source() {
            Some(primary) => {
                settings.connection = format!("{connection}{}", self.tls_options(primary));
                settings.slot = config::slot_name(view.me);
                if self.standby.copies_slots { &logical_slots::SYNC_SETTINGS } else { &[] }
            }
            // The manager of an outside primary may drop a permanent slot.
            None => {
                connection.clone_into(&mut settings.connection);
                &["wal_receiver_create_temp_slot"]
            }
        };
        settings.others.extend(enabled.iter().map(|name| (*name, "on".to_owned())));
        settings
    }

    /// The step of a standby that accepts connections.
    pub(super) async fn step_standby(&mut self, view: &ReplicationView) -> Attempt<ReplicationReport> {
        self.standby.recovering = RecoveringState::default();
        if !self.standby.is_known {
            self.read_configured_primary().await?;
        }
        if self.follows_former_primary(view) {
            self.follow_primary(view, false).await?;
        }
        let status = self.poll_row(STATUS_QUERY).await?;
        let (replayed, received) = (status.number_at(1).unwrap_or(0), status.number_at(2).unwrap_or(0));
        self.observed.flush.record_position(received);
        let since = self.standby.record_replayed(replayed);
        let is_streaming = status.text_at(4) == "streaming" && self.standby.following.is_some();
        if !is_streaming {
            self.standby.activity = self.standby.startup.sample(&self.program);
        }
        let is_replayed = (status.is_true(0) || self.standby.activity == StartupActivity::Retrying)
            && status.is_true(3)
            && is_receiver_idle(status.text_at(4))
            && (replayed >= received || since.elapsed() >= REPLAY_IDLE_TIMEOUT);
        if is_streaming {
            let standby = &mut self.standby;
            standby.position = status.number_at(5).map(|timeline| LogPosition { timeline, offset: replayed });
            standby.catch_up_offset = standby.catch_up_offset.or(status.number_at(6));
            standby.is_verified |= view.source().is_some()
                && standby.catch_up_offset.is_some_and(|offset| received.max(replayed) >= offset);
            (standby.disconnected_since, standby.problem, standby.source_stopped_at) = (None, None, None);
        } else if self.standby.following.is_some() {
            self.standby.disconnected_since.get_or_insert_with(Instant::now);
        } else if is_replayed {
            let is_known = |position: &LogPosition| position.offset == replayed && view.source().is_none();
            let end = match self.standby.position.filter(is_known) {
                Some(known) => known,
                None => LogPosition { offset: replayed, ..self.find_position().await? },
            };
            if let Some(report) = self.join_primary(view, end).await? {
                return Ok(report);
            }
        }
        Ok(self.create_standby_report(is_streaming, received.saturating_sub(replayed)))
    }

    fn create_standby_report(&self, is_streaming: bool, unreplayed_bytes: u64) -> ReplicationReport {
        let StandbyState { position, is_verified, .. } = self.standby;
        let state = match position {
            _ if is_streaming => ReplicationState::Streaming,
            Some(_) => ReplicationState::Disconnected,
            None => ReplicationState::Recovering,
        };
        ReplicationReport {
            position,
            is_verified,
            unreplayed_bytes: Some(unreplayed_bytes).filter(|bytes| *bytes > 0),
            problem: self.standby.problem.clone(),
            ..self.create_report(state)
        }
    }

    /// A previous monitor may have connected the standby to a primary already.
    async fn read_configured_primary(&mut self) -> Attempt<()> {
        let configured = self.query_row("SHOW primary_conninfo").await?;
        self.standby.following =
            Some(tls::without_options(configured.text_at(0)).to_owned()).filter(|text| !text.is_empty());
        (self.standby.is_known, self.standby.disconnected_since) = (true, None);
        Ok(())
    }

    /// The end of a standby's WAL. If the server refuses a new connection, the open session and the timeline that was
    /// last streamed suffice.
    pub(super) async fn find_position(&mut self) -> Attempt<LogPosition> {
        match (self.identify_system().await, self.standby.position) {
            (Err(_), Some(known)) => {
                let row = self
                    .query_row("SELECT greatest(pg_last_wal_replay_lsn(), pg_last_wal_receive_lsn()) - '0/0'")
                    .await?;
                Ok(LogPosition { offset: row.number_at(0).unwrap_or(known.offset), ..known })
            }
            (position, _) => position,
        }
    }

    /// Follows the primary, if there is one, once the standby has replayed its WAL up to `end`. Returns a report after a
    /// repair.
    pub(super) async fn join_primary(
        &mut self,
        view: &ReplicationView,
        end: LogPosition,
    ) -> Attempt<Option<ReplicationReport>> {
        self.standby.position = Some(end);
        if self.outside_source(view).is_some() {
            return self.follow_primary(view, true).await.map(|()| None);
        } else if view.source().is_none() {
            return Ok(None);
        }
        // Timelines are compared by number, which shows nothing if the primary's history has the same number.
        let is_incomparable = (view.record.lineage.as_ref().is_some_and(|it| it.timeline >= end.timeline)
            && self.has_marker(Marker::UnclaimedTimeline).await?)
            || self.has_marker(Marker::Restored).await?;
        match choose_repair(&view.record, view.me, end) {
            _ if view.record.identity != self.identity => self.stop_server(RESTART_TIMEOUT).await?,
            _ if is_incomparable && self.may_replace_data(view) => {
                return self
                    .set_data_aside("it was promoted or restored outside the cluster")
                    .await
                    .map(Some);
            }
            _ if is_incomparable => {}
            Repair::NotNeeded if self.started_with.stays_on_timeline => {
                self.stop_server(RESTART_TIMEOUT).await?;
            }
            Repair::NotNeeded => self.follow_primary(view, true).await?,
            Repair::Rewind(fork) if self.may_replace_data(view) => {
                return self.rewind_data(view, fork, end).await;
            }
            Repair::SetAside if self.may_replace_data(view) => {
                return self.set_data_aside("it may hold writes that the primary lacks").await.map(Some);
            }
            _ => {}
        }
        Ok(None)
    }

    /// Maintains the slots, undoes overrides, and finds out why the standby does not replay or stream.
    pub(super) async fn maintain_standby(&mut self, view: &ReplicationView) -> Attempt<()> {
        self.drop_replica_slots().await?;
        self.reset_overrides().await?;
        self.follow_logical_slots(view).await?;
        if self.standby_settings(view, self.standby.following.as_deref()).write(&self.host)? {
            self.reload_server();
        }
        if !self.started_with.raised_limits.is_empty() && self.standby.is_verified && !view.is_frozen {
            let control = ControlData::read(&self.host).await?;
            let is_still_needed = |limit: &(&str, u64)| control.limits.contains(limit);
            if !self.started_with.raised_limits.iter().all(is_still_needed) {
                return self.stop_server(RESTART_TIMEOUT).await;
            }
        }
        let Some((replayed, since)) = self.standby.replayed else { return Ok(()) };
        let replay = self.check_replay(view, since.elapsed()).await;
        if let Some(source) = self.outside_source(view).cloned() {
            self.retain_wal_from(replayed).await?;
            return replay.and(self.examine_source(&source, replayed).await);
        }
        // Until a former primary streams, it may need its WAL for a rewind.
        if self.standby.is_streaming() {
            let archived = self.follow_archive(view).await?;
            self.retain_wal_from(archived.min(replayed)).await?;
        }
        replay?;
        let is_overdue = |since: Instant| since.elapsed() >= STREAMING_TIMEOUT;
        if self.standby.disconnected_since.is_some_and(is_overdue) && is_overdue(since) {
            self.examine_disconnection(view, replayed).await?;
        }
        Ok(())
    }

    /// Finds out why a standby that has replayed up to `offset` does not stream.
    async fn examine_disconnection(&mut self, view: &ReplicationView, offset: u64) -> Attempt<()> {
        let may_get_wal = self.standby.activity == StartupActivity::Restoring;
        match self.ask_primary(view, offset).await {
            Ok(primary) if !primary.has_wal && !may_get_wal && self.may_replace_data(view) => {
                self.set_data_aside("the primary no longer has the WAL that it needs").await.map(drop)
            }
            answer => {
                self.standby.problem = answer.err().map(|error| error.text);
                Ok(())
            }
        }
    }
}

//! The steps of a standby that accepts no connections.
//!
//! That is usually brief. It lasts if a clone or rewound data needs WAL from the primary, or if the last checkpoint saw a
//! transaction with more than 64 subtransactions: a standby then waits for a snapshot that only a primary can write.
//! Such a standby must still follow a primary or be promoted, so the end of its WAL is found without a query.

use super::children::{Child, StartupActivity, StartupWatch};
use super::control_data::ControlData;
use super::data_dir::Marker;
use super::instance::{Phase, Supervised};
use super::server::RESTART_TIMEOUT;
use super::standby::STREAMING_TIMEOUT;
use super::{Attempt, start_guard};
use model::stored::{LogPosition, ReplicationReport, ReplicationState};
use replication::repair::{Repair, choose_repair};
use resource_api::replication::ReplicationView;
use std::time::Duration;
use tokio::time::Instant;

/// How long the startup process must sleep in every sample before it counts as waiting for WAL.
const IDLE_TIMEOUT: Duration = Duration::from_millis(400);

/// The observations since the server was started.
#[derive(Debug, Default)]
pub(super) struct RecoveringState {
    /// When the standby was first seen in this state, and when it was last examined.
    refusing_since: Option<Instant>,
    examined_at: Option<Instant>,
    sleeping_since: Option<Instant>,
    startup: StartupWatch,
    /// Whether the data is not consistent without the primary's WAL.
    needs_wal: Option<bool>,
}

/// The position that the control file showed after the last shutdown.
#[derive(Debug, Clone, Copy)]
pub(super) struct MeasuredEnd {
    position: LogPosition,
    /// The shutdown before that one left the same position.
    is_confirmed: bool,
}

impl Supervised {
    fn is_waiting_for_wal(&mut self) -> bool {
        let state = &mut self.standby.recovering;
        let since = state.sleeping_since.unwrap_or_else(Instant::now);
        let activity = state.startup.sample(&self.program);
        state.sleeping_since = (activity == StartupActivity::Sleeping).then_some(since);
        activity == StartupActivity::Retrying
            || state.sleeping_since.is_some_and(|since| since.elapsed() >= IDLE_TIMEOUT)
    }

    /// Returns the end of the WAL of a standby that follows no primary. Until it is known, this may stop the server.
    ///
    /// A standby that shuts down records its replay position, unless it can make a restartpoint instead. The position is
    /// therefore the end once a second replay of all WAL has not changed it.
    pub(super) async fn measure_end(&mut self) -> Attempt<Option<LogPosition>> {
        if let Some(MeasuredEnd { position, is_confirmed: true }) = self.measured_end {
            return Ok(Some(position));
        }
        if self.is_waiting_for_wal() {
            self.stop_server(RESTART_TIMEOUT).await?;
            let control = self.read_control_data().await?;
            let is_same = self.measured_end.is_some_and(|earlier| earlier.position == control.reached);
            self.measured_end = Some(MeasuredEnd {
                position: control.reached,
                is_confirmed: is_same && control.is_standby_shut_down,
            });
        }
        Ok(None)
    }

    pub(super) async fn step_recovering(&mut self, view: &ReplicationView) -> Attempt<ReplicationReport> {
        let recovering = self.create_report(ReplicationState::Recovering);
        let since = *self.standby.recovering.refusing_since.get_or_insert_with(Instant::now);
        let is_overdue = since.elapsed() >= STREAMING_TIMEOUT || self.measured_end.is_some();
        if !is_overdue {
            return Ok(recovering);
        }
        if self.has_marker(Marker::RecoverySignal).await? {
            // If the server were killed, another program could otherwise finish the recovery, which ends with a promotion.
            return self.host.with_data_dir(start_guard::prevent_start).await.map(|()| recovering);
        }
        if !self.standby.is_known || self.follows_former_primary(view) {
            self.follow_primary(view, false).await?;
        }
        if self.standby.following.is_some() {
            return self.examine_follower(view).await;
        }
        // A member of the in-sync set has received all WAL.
        if !view.record.in_sync.contains(&view.me) && self.needs_wal().await? {
            return self.complete_copy(view).await;
        }
        let Some(end) = self.measure_end().await? else { return Ok(recovering) };
        let repaired = self.join_primary(view, end).await;
        if self.phase == Phase::Stopped || self.standby.following.is_some() {
            self.measured_end = None;
            return Ok(repaired?.unwrap_or(recovering));
        }
        repaired.map(|_| ReplicationReport {
            position: Some(end),
            ..self.create_report(ReplicationState::Disconnected)
        })
    }

    async fn needs_wal(&mut self) -> Attempt<bool> {
        if let Some(known) = self.standby.recovering.needs_wal {
            return Ok(known);
        }
        let needs_wal =
            ControlData::read(&self.host).await?.is_backup || self.has_marker(Marker::Rewound).await?;
        Ok(*self.standby.recovering.needs_wal.insert(needs_wal))
    }

    /// Connects a clone or rewound data to the primary that it was copied from.
    async fn complete_copy(&mut self, view: &ReplicationView) -> Attempt<ReplicationReport> {
        if self.may_replace_data(view) {
            let reached = ControlData::read(&self.host).await?.reached;
            if choose_repair(&view.record, view.me, reached) != Repair::NotNeeded {
                return self.set_data_aside("it is an incomplete copy of another timeline").await;
            }
            self.follow_primary(view, true).await?;
        } else if self.outside_source(view).is_some() {
            self.follow_primary(view, true).await?;
        }
        Ok(self.create_report(ReplicationState::Recovering))
    }

    /// Finds out whether the primary still has the WAL that the standby waits for.
    async fn examine_follower(&mut self, view: &ReplicationView) -> Attempt<ReplicationReport> {
        let is_stuck = self.is_waiting_for_wal() && Child::WalReceiver.find_all(&self.program).is_empty();
        let examined_at = self.standby.recovering.examined_at.get_or_insert_with(Instant::now);
        if is_stuck && examined_at.elapsed() >= STREAMING_TIMEOUT && view.source().is_some() {
            *examined_at = Instant::now();
            let offset = ControlData::read(&self.host).await?.reached.offset;
            self.standby.problem = match self.ask_primary(view, offset).await {
                Ok(primary) if !primary.has_wal && self.may_replace_data(view) => {
                    return self.set_data_aside("the primary no longer has the WAL that it needs").await;
                }
                answer => answer.err().map(|error| error.text),
            };
        }
        let problem = self.standby.problem.clone().filter(|_| is_stuck);
        Ok(ReplicationReport { problem, ..self.create_report(ReplicationState::Recovering) })
    }
}

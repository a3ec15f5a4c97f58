//! Whatever keeps a standby from replaying the WAL that it has: queries, a pause, or limits below the primary's.

use super::control_data::{ControlData, STANDBY_LIMITS};
use super::instance::Supervised;
use super::server::RESTART_TIMEOUT;
use super::{Attempt, failed};
use resource_api::replication::ReplicationView;
use std::time::Duration;

/// How long replay may be paused before that is reported.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a conflict with a query. By default, the server cancels the query after 30 s.
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(35);

/// Selects whether the startup process is paused, and whether it waits for a query.
const BLOCKERS_QUERY: &str = "SELECT wait_event = 'RecoveryPause', \
    wait_event_type IN ('Lock', 'BufferPin') OR wait_event LIKE 'RecoveryConflict%' \
    FROM pg_stat_activity WHERE backend_type = 'startup'";

impl Supervised {
    /// Whether replay is paused because the primary has raised a limit. Only a restart ends that pause.
    pub(super) async fn is_paused_for_limits(&mut self) -> Attempt<bool> {
        if !self.poll_row(BLOCKERS_QUERY).await?.is_true(0) {
            return Ok(false);
        }
        let settings = STANDBY_LIMITS.map(|(name, _)| format!("current_setting('{name}')"));
        let own = self.query_row(&format!("SELECT {}", settings.join(", "))).await?;
        let needed = ControlData::read(&self.host).await?.limits;
        Ok(needed.iter().enumerate().any(|(column, (_, needed))| own.number_at(column) < Some(*needed)))
    }

    /// Terminates the sessions with an open transaction or a lock, even idle ones.
    pub(super) async fn end_conflicting_sessions(&mut self) -> Attempt<()> {
        let sql = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' \
                   AND pid <> pg_backend_pid() AND pid IN (SELECT pid FROM pg_locks)";
        self.query_rows(sql).await.map(drop)
    }

    /// Ends or reports the cause for which the replay position has not changed for `stalled`.
    pub(super) async fn check_replay(&mut self, view: &ReplicationView, stalled: Duration) -> Attempt<()> {
        if stalled < PAUSE_TIMEOUT {
            return Ok(());
        }
        let blockers = self.poll_row(BLOCKERS_QUERY).await?;
        let cause = if blockers.is_true(0) {
            match self.is_paused_for_limits().await? {
                true if !view.is_frozen => return self.stop_server(RESTART_TIMEOUT).await,
                true => "paused until maintenance mode ends, because the primary has raised a limit",
                false => "paused; run `SELECT pg_wal_replay_resume()` there",
            }
        } else if blockers.is_true(1) && stalled >= CONFLICT_TIMEOUT {
            "blocked by a query; end it, or lower `max_standby_streaming_delay`"
        } else {
            return Ok(());
        };
        Err(failed(format!("a takeover would be slow, because replay is {cause}")))
    }
}

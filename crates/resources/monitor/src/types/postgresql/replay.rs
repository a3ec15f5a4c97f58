//! Finds what keeps a standby from replaying the WAL that it has: queries, a pause, or limits below the primary's.

use super::children::Child;
use super::control_data::{ControlData, STANDBY_LIMITS};
use super::operation::OperationResult;
use super::server::Server;
use replica_supervision::ReplayBlocker;

/// Selects whether the startup process is paused, and whether it waits for a query.
const BLOCKERS_QUERY: &str = "SELECT wait_event = 'RecoveryPause', \
    wait_event_type IN ('Lock', 'BufferPin') OR wait_event LIKE 'RecoveryConflict%' \
    FROM pg_stat_activity WHERE backend_type = 'startup'";

pub(super) async fn find_replay_blocker(server: &mut Server) -> OperationResult<Option<ReplayBlocker>> {
    let blockers = server.poll_row(BLOCKERS_QUERY).await?;
    if !blockers.is_true(0) {
        return Ok(blockers.is_true(1).then_some(ReplayBlocker::Query));
    }
    let settings = STANDBY_LIMITS.map(|(name, _)| format!("current_setting('{name}')"));
    let own = server.query_row(&format!("SELECT {}", settings.join(", "))).await?;
    let needed = ControlData::read(&server.host).await?.limits;
    let is_low = needed.iter().enumerate().any(|(column, (_, needed))| own.number_at(column) < Some(*needed));
    Ok(Some(if is_low { ReplayBlocker::Limits } else { ReplayBlocker::Paused }))
}

pub(super) async fn resume_replay(server: &mut Server) -> OperationResult<()> {
    server.query_rows("SELECT pg_wal_replay_resume()").await.map(drop)
}

/// Terminates the synchronization of slots, and the sessions with an open transaction or a lock, even idle ones.
pub(super) async fn end_conflicts(server: &mut Server) -> OperationResult<()> {
    Child::SlotSync.terminate_all(&server.program);
    let sql = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' \
               AND pid <> pg_backend_pid() AND pid IN (SELECT pid FROM pg_locks)";
    server.query_rows(sql).await.map(drop)
}

//! Reads the status of a primary, and maintains what its replicas and its archive need.

use super::archive::{ArchiveState, maintain_archive};
use super::checkpoints::{Checkpoints, WalOffsets};
use super::flush_watch::{FlushWatch, WAITERS_QUERY};
use super::logical_slots::LogicalSlots;
use super::operation::{OperationResult, failed};
use super::server::Server;
use super::switchover::Switchover;
use super::{commits, roles, slots, start_guard, timelines};
use crate::types::record_channel::RecordChannel;
use model::stored::Lineage;
use replica_supervision::PrimaryStatus;
use resource_api::replication::ReplicationView;

/// The size of a WAL page and of its longest header, in bytes.
const WAL_PAGE_BYTES: u64 = 8192;
const WAL_HEADER_MAX_BYTES: u64 = 40;

/// The state of a primary since its server was started or promoted.
#[derive(Debug, Default)]
pub(super) struct Primary {
    /// Set once the role and the slots exist.
    lineage: Option<Lineage>,
    /// An override of the replication settings has been found, and has not been reported to the supervisor yet.
    was_overridden: bool,
    /// In the latest status, all WAL senders had applied the standby names. Each releases commits by its own copy.
    is_applied: bool,
    /// The value of `synchronous_standby_names` under which the waiting commits were last examined.
    released_under: String,
    checkpoints: Checkpoints,
    switchover: Switchover,
    archive: ArchiveState,
}

impl Primary {
    /// Prepares the server for its replicas, unless that has been done.
    async fn prepare_for_replicas(
        &mut self,
        server: &mut Server,
        view: &ReplicationView,
    ) -> OperationResult<Lineage> {
        if let Some(lineage) = &self.lineage {
            return Ok(lineage.clone());
        }
        let row = server.query_row("SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)").await?;
        let timeline =
            u64::from_str_radix(row.text_at(0), 16).map_err(|_| failed("the server reported no timeline"))?;
        let lineage = server
            .host
            .with_data_dir(move |dir| timelines::read_lineage(&dir.join("pg_wal"), timeline))
            .await?;
        // Writes must not depend on these. The upkeep repeats the first two, and reports a failure.
        drop(slots::ensure_replica_slots(server, view).await);
        drop(roles::ensure_replication_role(server, view).await);
        // A bypassed archive may have the previous timeline's segment beyond the fork, which a standby would replay until it
        // finds this timeline's.
        let sql = "SELECT pg_switch_wal() FROM pg_settings WHERE name = 'restore_command' AND source = 'command line'";
        drop(server.query_rows(sql).await);
        Ok(self.lineage.insert(lineage).clone())
    }

    pub(super) async fn read_status(
        &mut self,
        server: &mut Server,
        view: &ReplicationView,
        flush: &FlushWatch,
        logical_slots: &LogicalSlots,
    ) -> OperationResult<PrimaryStatus> {
        let lineage = self.prepare_for_replicas(server, view).await?;
        let status = commits::read_status(server, view).await?;
        let is_pending = !flush.record_position(status.flushed) && status.inserted > status.flushed;
        flush.record_waiters(is_pending && server.poll_row(WAITERS_QUERY).await?.is_true(0));
        if status.applied != status.configured {
            commits::reset_overrides(server, &mut self.was_overridden).await?;
            server.reload_server();
        }
        self.is_applied = status.is_applied(view.record.epoch);
        if self.released_under != status.configured && self.is_applied {
            // Waiting commits are released only when a replica responds, and one that has all WAL is silent.
            server.query_rows("SELECT pg_logical_emit_message(true, 'steadfast', '')").await?;
            self.released_under.clone_from(&status.configured);
        }
        Ok(PrimaryStatus {
            lineage,
            flushed: status.flushed,
            // The insert position is the end of a record, unless it follows a page header.
            record_end: Some(status.inserted).filter(|offset| offset % WAL_PAGE_BYTES > WAL_HEADER_MAX_BYTES),
            awaited: status.awaited_replicas(),
            is_outdated: status.is_outdated(view.record.epoch, server.spec.is_strict),
            replicas: status.replicas,
            was_overridden: std::mem::take(&mut self.was_overridden),
            delays_move: self.switchover.prepare_move(server, view, &mut self.checkpoints, logical_slots),
        })
    }

    /// Whether commits wait for the replicas of the latest status.
    pub(super) async fn is_in_effect(&self, server: &mut Server) -> OperationResult<bool> {
        Ok(self.is_applied && commits::do_commits_wait(server).await?)
    }

    /// Runs every part of the upkeep, and returns the first problem. All members have flushed up to `durable`.
    pub(super) async fn maintain_server(
        &mut self,
        server: &mut Server,
        view: &ReplicationView,
        channel: &RecordChannel,
        logical_slots: &mut LogicalSlots,
        durable: Option<u64>,
    ) -> OperationResult<()> {
        let Some(lineage) = &self.lineage else { return Ok(()) };
        let own_role = roles::ensure_own_role(server).await;
        let reset = commits::reset_overrides(server, &mut self.was_overridden).await;
        reset.map_err(|error| own_role.clone().err().unwrap_or(error))?;
        let status = commits::read_status(server, view).await?;
        let is_rejoining =
            view.peers.iter().any(|peer| peer.is_up && !status.replicas.contains_key(&peer.id));
        let offsets = WalOffsets { flushed: status.flushed, durable, archived: self.archive.needed_from };
        let results = [
            own_role,
            server.host.with_data_dir(start_guard::prevent_start).await,
            slots::ensure_replica_slots(server, view).await,
            roles::ensure_replication_role(server, view).await,
            roles::lend_reserved_connections(server, is_rejoining).await,
            self.checkpoints.maintain_checkpoint(server, lineage.timeline, offsets, is_rejoining).await,
            logical_slots.announce_logical_slots(server, channel, view).await,
            slots::release_absent_replicas(server, view).await,
            maintain_archive(server, &mut self.archive, view, lineage, status.flushed).await,
        ];
        results.into_iter().collect()
    }
}

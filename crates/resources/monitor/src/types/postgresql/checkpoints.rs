//! The checkpoints that the cluster requests of a primary, the WAL that it keeps from the last one, and the delay of a
//! move for a checkpoint or for the copies of logical slots.

use super::Attempt;
use super::connection::Connection;
use super::instance::Supervised;
use model::NodeId;
use resource_api::replication::{Peer, ReplicationView};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// With less WAL since the last checkpoint, the one of a shutdown takes only milliseconds.
const SWITCHOVER_WAL_MAX_BYTES: u64 = 4 << 20;
/// The longest time for which a primary delays a move.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// The state of a primary since its server was started or promoted.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    /// The latest request.
    request: Option<JoinHandle<()>>,
    /// The server has many changes that no checkpoint has written.
    is_dirty: bool,
    /// The target of a move, and since when it has been ready for it.
    move_target: Option<(NodeId, Instant)>,
}

impl Checkpoints {
    fn is_running(&self) -> bool {
        self.request.as_ref().is_some_and(|request| !request.is_finished())
    }
}

impl Supervised {
    fn request_checkpoint(&mut self) {
        if self.primary.checkpoints.is_running() {
            return;
        }
        let (socket, user) = (self.socket_path(), self.spec.user.clone());
        self.primary.checkpoints.request = Some(scheduling::spawn(async move {
            if let Ok(mut session) = Connection::open(&socket, &user, false).await {
                drop(session.run_query("CHECKPOINT").await);
            }
        }));
    }

    /// Makes a checkpoint for a move while clients still write. Returns whether a move must wait for that or for the
    /// copies of logical slots, now or if it began.
    pub(super) fn prepare_switchover(&mut self, view: &ReplicationView) -> bool {
        let is_target =
            |peer: &&Peer| peer.is_move_target && peer.is_up && view.record.in_sync.contains(&peer.id);
        let state = &mut self.primary.checkpoints;
        let Some(target) = view.peers.iter().find(is_target) else {
            state.move_target = None;
            return state.is_dirty || !self.primary.failover_slots.is_empty();
        };
        let known = state.move_target.filter(|(known, _)| *known == target.id);
        let (_, since) = *state.move_target.insert(known.unwrap_or((target.id, Instant::now())));
        if known.is_none() && state.is_dirty {
            self.request_checkpoint();
        }
        since.elapsed() < SWITCHOVER_TIMEOUT
            && (self.primary.checkpoints.is_running() || self.lacks_copies(target))
    }

    /// Provides what a rewind needs, of this node or of a former primary. The WAL ends at `flushed`.
    pub(super) async fn maintain_checkpoint(&mut self, flushed: u64, is_rejoining: bool) -> Attempt<()> {
        let sql = "SELECT timeline_id, checkpoint_lsn - '0/0', redo_lsn - '0/0' FROM pg_control_checkpoint()";
        let checkpoint = self.query_row(sql).await?;
        let redo = checkpoint.number_at(2).unwrap_or(0);
        self.primary.checkpoints.is_dirty = flushed.saturating_sub(redo) > SWITCHOVER_WAL_MAX_BYTES;
        // A rewind reads the WAL from the last checkpoint that the successor has too.
        let is_replicated = checkpoint.number_at(1) < self.primary.durable_offset;
        let needed_from = if is_replicated { redo.min(self.primary.archive.needed_from) } else { 0 };
        let retained = self.retain_wal_from(needed_from).await;
        // The checkpoint after a promotion is spread over minutes, and a node that must be rewound waits for it.
        if checkpoint.number_at(0) != self.primary.lineage.as_ref().map(|lineage| lineage.timeline)
            && is_rejoining
        {
            self.request_checkpoint();
        }
        retained
    }
}

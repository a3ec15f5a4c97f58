//! The checkpoints that the cluster requests of a primary, and the WAL that it keeps from the last one.

use super::Attempt;
use super::connection::Connection;
use super::instance::Supervised;
use tokio::task::JoinHandle;

/// With less WAL since the last checkpoint, the one of a shutdown takes only milliseconds.
const SWITCHOVER_WAL_MAX_BYTES: u64 = 4 << 20;

/// The state of a primary since its server was started or promoted.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    /// The latest request.
    request: Option<JoinHandle<()>>,
    /// The server has many changes that no checkpoint has written.
    pub(super) is_dirty: bool,
}

impl Checkpoints {
    pub(super) fn is_running(&self) -> bool {
        self.request.as_ref().is_some_and(|request| !request.is_finished())
    }
}

impl Supervised {
    pub(super) fn request_checkpoint(&mut self) {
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

    /// Provides what a rewind needs, of this node or of a former primary. The WAL ends at `flushed`.
    pub(super) async fn maintain_checkpoint(&mut self, flushed: u64, is_rejoining: bool) -> Attempt<()> {
        let sql = "SELECT timeline_id, checkpoint_lsn - '0/0', redo_lsn - '0/0' FROM pg_control_checkpoint()";
        let checkpoint = self.poll_row(sql).await?;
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

//! The checkpoints that the cluster requests of a primary, and the WAL that it keeps from the last one.

use super::connection::Connection;
use super::operation::OperationResult;
use super::server::Server;
use super::slots::retain_wal_from;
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

/// The offsets in the WAL of a primary.
#[derive(Debug, Clone, Copy)]
pub(super) struct WalOffsets {
    pub(super) flushed: u64,
    /// All members of the in-sync set have flushed this much.
    pub(super) durable: Option<u64>,
    /// The archive needs nothing before this.
    pub(super) archived: u64,
}

impl Checkpoints {
    pub(super) fn is_running(&self) -> bool {
        self.request.as_ref().is_some_and(|request| !request.is_finished())
    }

    pub(super) fn request_checkpoint(&mut self, server: &Server) {
        if self.is_running() {
            return;
        }
        let (socket, user) = (server.socket_path(), server.spec.user.clone());
        self.request = Some(scheduling::spawn(async move {
            if let Ok(mut session) = Connection::open(&socket, &user, false).await {
                drop(session.run_query("CHECKPOINT").await);
            }
        }));
    }

    /// Provides what a rewind needs, of this node or of a former primary.
    pub(super) async fn maintain_checkpoint(
        &mut self,
        server: &mut Server,
        timeline: u64,
        offsets: WalOffsets,
        is_rejoining: bool,
    ) -> OperationResult<()> {
        let sql = "SELECT timeline_id, checkpoint_lsn - '0/0', redo_lsn - '0/0' FROM pg_control_checkpoint()";
        let checkpoint = server.poll_row(sql).await?;
        let redo = checkpoint.number_at(2).unwrap_or(0);
        self.is_dirty = offsets.flushed.saturating_sub(redo) > SWITCHOVER_WAL_MAX_BYTES;
        // A rewind reads the WAL from the last checkpoint that the successor has too.
        let is_replicated = checkpoint.number_at(1) < offsets.durable;
        let retained =
            retain_wal_from(server, if is_replicated { redo.min(offsets.archived) } else { 0 }).await;
        // The checkpoint after a promotion is spread over minutes, and a node that must be rewound waits for it.
        if checkpoint.number_at(0) != Some(timeline) && is_rejoining {
            self.request_checkpoint(server);
        }
        retained
    }
}

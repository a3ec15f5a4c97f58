//! The delay of a move, for a checkpoint or for the copies of logical slots.

use super::checkpoints::Checkpoints;
use super::logical_slots::LogicalSlots;
use super::server::Server;
use model::NodeId;
use resource_api::replication::{Peer, ReplicationView};
use std::time::Duration;
use tokio::time::Instant;

/// The longest time for which a primary delays a move.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// The target of a move, and since when it has been ready for the promotion.
#[derive(Debug, Default)]
pub(super) struct Switchover(Option<(NodeId, Instant)>);

impl Switchover {
    /// Makes a checkpoint for a move while clients still write. Returns whether a move must wait for that or for the
    /// copies of logical slots, now or if it began.
    pub(super) fn prepare_move(
        &mut self,
        server: &Server,
        view: &ReplicationView,
        checkpoints: &mut Checkpoints,
        slots: &LogicalSlots,
    ) -> bool {
        let is_target =
            |peer: &&Peer| peer.is_move_target && peer.is_up && view.record.in_sync.contains(&peer.id);
        let Some(target) = view.peers.iter().find(is_target) else {
            self.0 = None;
            return checkpoints.is_dirty || slots.has_failover_slots();
        };
        self.0.take_if(|(known, _)| *known != target.id);
        if self.0.is_none() && checkpoints.is_dirty {
            checkpoints.request_checkpoint(server);
        }
        let (_, since) = self.0.get_or_insert((target.id, Instant::now()));
        since.elapsed() < SWITCHOVER_TIMEOUT
            && (checkpoints.is_running() || slots.lacks_copies(server, target))
    }
}

//! The delay of a move, for a checkpoint or for the copies of logical slots.

use super::instance::Supervised;
use model::NodeId;
use resource_api::replication::{Peer, ReplicationView};
use std::time::Duration;
use tokio::time::Instant;

/// The longest time for which a primary delays a move.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// A move whose target is ready for the promotion.
#[derive(Debug, Clone, Copy)]
pub(super) struct PendingMove {
    target: NodeId,
    since: Instant,
}

impl Supervised {
    /// Makes a checkpoint for a move while clients still write. Returns whether a move must wait for that or for the
    /// copies of logical slots, now or if it began.
    pub(super) fn prepare_switchover(&mut self, view: &ReplicationView) -> bool {
        let is_target =
            |peer: &&Peer| peer.is_move_target && peer.is_up && view.record.in_sync.contains(&peer.id);
        let state = &mut self.primary;
        let Some(target) = view.peers.iter().find(is_target) else {
            state.pending_move = None;
            return state.checkpoints.is_dirty || !state.failover_slots.is_empty();
        };
        let known = state.pending_move.filter(|known| known.target == target.id);
        let pending = known.unwrap_or(PendingMove { target: target.id, since: Instant::now() });
        state.pending_move = Some(pending);
        if known.is_none() && state.checkpoints.is_dirty {
            self.request_checkpoint();
        }
        pending.since.elapsed() < SWITCHOVER_TIMEOUT
            && (self.primary.checkpoints.is_running() || self.lacks_copies(target))
    }
}

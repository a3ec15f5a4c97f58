//! Selects the replicas that a primary wants in the in-sync set. Any selection is safe ([`crate::sync_set`]); this one
//! keeps write stalls short.

use model::{Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a member on a running node may be disconnected. A former primary reconnects within this time after a
/// switchover, so the group stays protected.
pub const RECONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// How long a replica that is behind may make no progress. It bounds the time for which a hung replica blocks writes.
pub const STALL_TIMEOUT: Duration = Duration::from_millis(2_000);
/// The maximum lag of a replica that is added. Writes wait from then on, until it has caught up.
pub const ADDITION_LAG_MAX_BYTES: u64 = 4 << 20;

/// A replica, as the primary and its node observe it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replica {
    pub node: NodeId,
    /// The node is up and owns an instance.
    pub is_up: bool,
    /// The node is a good successor: it is ready, and neither paused nor drained.
    pub is_fit: bool,
    /// An administrator wants to move the primary to this node.
    pub is_move_target: bool,
    /// The offset up to which it has flushed the log; `None` if it is not connected.
    pub flushed: Option<u64>,
}

/// Tracks the progress of the replicas.
#[derive(Debug, Clone, Default)]
pub struct Selector {
    /// For each replica: its offset, and the last time at which that changed or was not behind.
    progress: BTreeMap<NodeId, (Option<u64>, Moment)>,
}

impl Selector {
    /// Selects `count` replicas, and the target of a move. `replicas` are in order of preference, `members` is the
    /// in-sync set, and `flushed` is the primary's offset. A member is replaced only after its successor has joined.
    pub fn select_replicas(
        &mut self,
        now: Moment,
        flushed: u64,
        replicas: &[Replica],
        members: &BTreeSet<NodeId>,
        count: usize,
    ) -> BTreeSet<NodeId> {
        self.progress.retain(|node, _| replicas.iter().any(|replica| replica.node == *node));
        let is_member = |replica: &Replica| members.contains(&replica.node);
        let mut healthy: Vec<&Replica> = replicas
            .iter()
            .filter(|replica| self.is_healthy(now, flushed, replica, is_member(replica)))
            .collect();
        healthy.sort_by_key(|replica| (!replica.is_fit, !is_member(replica), replica.flushed.is_none()));
        let targets = healthy.iter().filter(|replica| replica.is_move_target);
        let mut selected: BTreeSet<NodeId> =
            healthy.iter().take(count).chain(targets).map(|replica| replica.node).collect();
        if !selected.is_subset(members) {
            selected.extend(healthy.iter().filter(|replica| is_member(replica)).map(|replica| replica.node));
        }
        selected
    }

    fn is_healthy(&mut self, now: Moment, flushed: u64, replica: &Replica, is_member: bool) -> bool {
        let (offset, since) = self.progress.entry(replica.node).or_insert((replica.flushed, now));
        if *offset != replica.flushed || replica.flushed.is_some_and(|own| own >= flushed) {
            (*offset, *since) = (replica.flushed, now);
        }
        let waited = now.since(*since);
        match replica.flushed {
            _ if !replica.is_up => false,
            None => is_member && waited < RECONNECT_TIMEOUT,
            Some(_) if waited >= STALL_TIMEOUT => false,
            Some(own) => is_member || flushed.saturating_sub(own) <= ADDITION_LAG_MAX_BYTES,
        }
    }
}

//! Two-node clusters with a single voter: writes wait for the partner's disk, and the partner can be made a voter for
//! a leadership transfer.
//!
//! The model in `membership/tests/vote_hand_over.rs` specifies the rules.

use super::handle::Engine;
use super::raft_status::RaftStatus;
use model::NodeId;
use openraft::async_runtime::{AsyncRuntime, WatchReceiver};
use std::collections::BTreeSet;
use std::time::Duration;

impl<R: AsyncRuntime> Engine<R> {
    /// Returns the other node of a two-node cluster, if this node is the leader and only voter, and the other responds.
    pub fn responsive_partner(&self) -> Option<NodeId> {
        let state = self.state();
        let mut others = state.nodes.iter().filter(|(id, node)| **id != self.0.node && node.confirmed);
        let (Some((partner, _)), None) = (others.next(), others.next()) else { return None };
        let RaftStatus { voters, peers, .. } = self.raft_status();
        let is_responding = peers.get(partner)?.response_age? <= self.0.settings.election_max * 2;
        (is_responding && voters == BTreeSet::from([self.0.node])).then_some(*partner)
    }

    /// Waits until the entry at `index` is also durable on the partner, so that `quorum force` on the partner does not
    /// lose it. Stops waiting if the partner stops responding or `timeout` expires.
    pub(super) async fn wait_for_partner_disk(&self, index: u64, timeout: Duration) {
        let lacks_entry = || {
            let matched = |partner| self.raft_status().peers.get(&partner)?.matched;
            self.responsive_partner().is_some_and(|partner| matched(partner) < Some(index))
        };
        let mut metrics = self.metrics_receiver();
        if !lacks_entry() {
            return;
        }
        let stored = async {
            while lacks_entry() {
                if let Ok(Err(_ended)) = R::timeout(self.0.settings.election_max, metrics.changed()).await {
                    return;
                }
            }
        };
        let _ = R::timeout(timeout, stored).await;
    }

    /// Makes the partner a voter, so that leadership can be transferred to it. Returns whether this succeeded.
    pub async fn promote_partner(&self, timeout: Duration) -> bool {
        let ready = self.responsive_partner().filter(|partner| self.raft_status().is_caught_up(*partner));
        let Some(partner) = ready else { return false };
        self.change_voters(BTreeSet::from([self.0.node, partner]), timeout).await.is_ok()
    }
}

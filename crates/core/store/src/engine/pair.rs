//! Two nodes of which one votes: its writes wait for the other node's disk, and its vote can be shared for a hand-over.
//!
//! The rules are those of the model `membership/tests/vote_hand_over.rs`.

use super::handle::Engine;
use super::standing::Standing;
use model::NodeId;
use openraft::async_runtime::{AsyncRuntime, WatchReceiver};
use std::collections::BTreeSet;
use std::time::Duration;

impl<R: AsyncRuntime> Engine<R> {
    /// The other one of two nodes, if this one leads with the only vote and the other one answers.
    #[must_use]
    pub fn answering_partner(&self) -> Option<NodeId> {
        let state = self.state();
        let mut others = state.nodes.iter().filter(|(id, node)| **id != self.0.node && node.confirmed);
        let (Some((partner, _)), None) = (others.next(), others.next()) else { return None };
        let Standing { voters, peers, .. } = self.standing();
        // A node without a vote gets every second heartbeat only.
        let answers = peers.get(partner)?.answered_age? <= self.0.settings.election_max * 2;
        (answers && voters == BTreeSet::from([self.0.node])).then_some(*partner)
    }

    /// Waits until the entry at `index` is on the partner's disk too, so that `quorum force` loses nothing there. A
    /// partner that falls silent, or takes longer than `within`, is not waited for.
    pub(super) async fn wait_for_partner_disk(&self, index: u64, within: Duration) {
        let lacks_entry = || {
            let matched = |partner| self.standing().peers.get(&partner)?.matched;
            self.answering_partner().is_some_and(|partner| matched(partner) < Some(index))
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
        let _ = R::timeout(within, stored).await;
    }

    /// Lets the partner vote too, so that it can be handed the leadership. Returns whether it votes now.
    pub async fn share_vote(&self, within: Duration) -> bool {
        let ready = self.answering_partner().filter(|partner| self.standing().caught_up(*partner));
        let Some(partner) = ready else { return false };
        self.change_voters(BTreeSet::from([self.0.node, partner]), within).await.is_ok()
    }
}

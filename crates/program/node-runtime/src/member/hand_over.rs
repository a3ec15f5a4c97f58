//! Leadership transfer. In a two-node cluster with a single voter, the vote is transferred too.

use super::{LocalMember, NodeEngine};
use model::NodeId;
use std::time::Duration;
use tokio::time::Instant;

/// The interval at which the progress of a transfer is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The time that the other node of a two-node cluster may take to catch up and become a voter.
const SHARE_VOTE_TIMEOUT: Duration = Duration::from_secs(5);

impl LocalMember {
    /// Transfers leadership to another node that is up and not shutting down. Returns whether the transfer succeeded.
    pub async fn hand_over(&self, reason: &str) -> bool {
        let _membership_guard = self.membership_lock.lock().await;
        self.hand_over_while_locked(reason).await
    }

    /// As [`Self::hand_over`], to the first of `candidates` that can take over.
    pub(crate) async fn hand_over_to(&self, candidates: Vec<NodeId>, reason: &str) -> bool {
        let _membership_guard = self.membership_lock.lock().await;
        self.transfer_to_first(candidates, reason).await
    }

    /// Makes the other node of a two-node cluster a voter, unless it is down or shutting down too. The next leader then
    /// makes itself the only voter again.
    async fn share_only_vote(&self, engine: &NodeEngine) {
        let others = self.other_nodes();
        let [partner] = others.as_slice() else { return };
        let deadline = Instant::now() + SHARE_VOTE_TIMEOUT;
        while Instant::now() < deadline && self.is_up(partner.id) && !self.is_leaving(partner.id) {
            let raft_status = engine.raft_status();
            if raft_status.voters.len() == 1 {
                engine.promote_partner(SHARE_VOTE_TIMEOUT).await;
            } else if !raft_status.changing {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// As [`Self::hand_over`], for a caller that holds `membership_lock`.
    pub(crate) async fn hand_over_while_locked(&self, reason: &str) -> bool {
        // Witnesses are not candidates, because a witness would immediately transfer leadership again.
        let others = self.other_nodes().into_iter().map(|other| other.id);
        self.transfer_to_first(others.filter(|id| !self.is_leaving(*id)).collect(), reason).await
    }

    async fn transfer_to_first(&self, candidates: Vec<NodeId>, reason: &str) -> bool {
        let Some(engine) = self.engine() else { return false };
        self.share_only_vote(&engine).await;
        for id in candidates.into_iter().filter(|id| self.is_up(*id)) {
            if engine.transfer_leadership(id).await.is_ok() {
                if let Some(to) = self.members.member(id) {
                    let (from, to) = (self.name().clone(), to.name);
                    self.log.raise(events::LeadershipTransferred { from, to, reason: reason.to_owned() });
                }
                let deadline = Instant::now() + self.timers().leader_wait;
                while Instant::now() < deadline {
                    if engine.leader().is_some_and(|leader| Some(leader) != self.id()) {
                        return true;
                    }
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
        }
        false
    }
}

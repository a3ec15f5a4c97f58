//! Keeps a clone of a node from using the vote of a tiebreaker's storage.
//!
//! Members reject a clone, but a vote record cannot tell it from the original, and the two votes together are a majority.
//! A daemon therefore gives its peers the chance to reject it before it stands for election. A clone that reaches no peer
//! still obtains the vote, which the real leader then finds in the record.

use crate::hello::Hellos;
use crate::member::{LocalMember, NodeEngine};
use crate::vote_state::{ACCESS_TIMEOUT, is_fence};
use model::stored::VotePlace;
use std::time::Duration;
use store::engine::Role;

/// The delay before the record is read again, or hellos are sent again.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// How long peers that respond without accepting a daemon can delay its election. A duplicate is recognized sooner, and a
/// peer without a database never accepts.
const OBJECTION_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) const FOREIGN_LEADER_PROBLEM: &str = "a daemon outside the cluster has used the vote, probably on a clone of a \
    node, and may run the groups too; stop that daemon, then run `steadfast quorum set` again";

/// Whether the cluster has a tiebreaker that would vote for a clone.
pub(crate) fn votes_for_clones(engine: &NodeEngine) -> bool {
    engine.state().vote_place().is_some_and(|(_, place)| !is_fence(place))
}

/// Waits until a peer has accepted this daemon, or none objects to it although the tiebreaker is reachable. The order
/// matters if the machine has started without a network: silence from before it was connected proves nothing.
pub(crate) async fn wait_until_unopposed(hellos: &Hellos, engine: &NodeEngine) {
    let is_unopposed = async {
        while !engine.has_stopped() && !is_record_readable(engine).await {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        let objections = async {
            while !engine.has_stopped() && hellos.meets_objection().await {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        let _ = tokio::time::timeout(OBJECTION_TIMEOUT, objections).await;
    };
    tokio::select! { biased; () = hellos.wait_until_accepted() => {}, () = is_unopposed => {} }
}

async fn is_record_readable(engine: &NodeEngine) -> bool {
    match engine.state().vote_place() {
        Some((_, place)) => engine.check_vote_place(place, ACCESS_TIMEOUT).await.is_ok(),
        None => true,
    }
}

/// Whether the record that this leader has just read was written by a leader that the cluster never had. No real node
/// can then obtain the vote. A sole voter cannot prove that, and is stopped by [`super::is_superseded`] instead.
pub(super) async fn has_foreign_leader(node: &LocalMember, engine: &NodeEngine, place: &VotePlace) -> bool {
    let (history, term) = (node.vote.locations.history.lock().clone(), engine.raft_status().term);
    let leads_with_older_log = || {
        let status = engine.raft_status();
        let is_leader = status.role == Role::Leader && status.term == term && status.voters.len() > 1;
        is_leader && engine.is_behind_vote_record(place, &history)
    };
    // A real successor may have written the record. In that case, this node cannot commit in its term any more.
    leads_with_older_log() && node.read_barrier().await.is_ok() && leads_with_older_log()
}

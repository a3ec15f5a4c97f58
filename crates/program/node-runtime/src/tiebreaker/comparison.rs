//! Proves repeatedly that the nodes update the same vote record. A node that is given a copy of the storage, as in a
//! migration, would otherwise have a vote of its own.
//!
//! A node raises the record's sequence number, and asks another node to raise it again. Only writes are used, because a
//! read may come from a cache. The cluster database is not changed, so the comparison causes no flush on a node.

use super::settings::conflict_problem;
use crate::member::{LocalMember, NodeEngine};
use crate::vote_state::ACCESS_TIMEOUT;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use api::{Problem, ProblemKind};
use model::NodeName;
use model::stored::VotePlace;
use peer_network::CallError;
use std::time::Duration;

/// The minimum interval between two comparisons by one node.
pub(super) const INTERVAL: Duration = Duration::from_secs(60);

/// Raises the sequence number in the tiebreaker's record, and returns it. Since protocol 5.
pub const RAISE_VOTE_NUMBER: PeerEndpoint<Peer, VotePlace, u64> =
    PeerEndpoint::new("/peer/v1/raise-vote-number");

/// Serves [`RAISE_VOTE_NUMBER`]. Fails unless this node has the same tiebreaker as the caller. Only a failed access
/// is a [`ProblemKind::Conflict`].
pub async fn raise_number(node: &LocalMember, expected: &VotePlace) -> Result<u64, Problem> {
    let state = node.state()?;
    let place = state.vote_place().filter(|(_, place)| place.record == expected.record);
    let has_changed = || Problem::new(ProblemKind::Unavailable, "the tiebreaker has changed");
    let ((_, place), engine) = place.zip(node.engine()).ok_or_else(has_changed)?;
    engine.raise_vote_number(place, ACCESS_TIMEOUT).await.map_err(conflict_problem)
}

/// Fails if another node that is up cannot update the record, or updates a copy. Returns a clause for each node that
/// could not be checked.
pub(super) async fn check_other_nodes(
    node: &LocalMember,
    engine: &NodeEngine,
    place: &VotePlace,
) -> Result<Vec<String>, Problem> {
    let raise_own = async || engine.raise_vote_number(place, ACCESS_TIMEOUT).await.map_err(conflict_problem);
    let mut unchecked = Vec::new();
    // One node at a time, because concurrent updates of the record conflict.
    for other in node.other_nodes().into_iter().filter(|other| node.is_up(other.id)) {
        let (at, name) = (&place.at, &other.name);
        let before = raise_own().await?;
        let reason = match node.call(other.id, RAISE_VOTE_NUMBER, place, 2 * ACCESS_TIMEOUT).await {
            // The number in a copy may be behind or ahead.
            Ok(theirs) if before < theirs && theirs < raise_own().await? => continue,
            Ok(_) => "it has a separate copy of the vote record".to_owned(),
            Err(CallError::Refused(Problem { kind: ProblemKind::Conflict, message, .. })) => message,
            Err(error) => {
                unchecked.push(format!("{name} could not be checked: {error}"));
                continue;
            }
        };
        let text = format!("{at} is already the tiebreaker, but {name} cannot use it: {reason}");
        let next =
            format!("give {name} the same storage as {}, then: steadfast quorum set {at}", node.name());
        return Err(conflict_problem(text).next(next));
    }
    Ok(unchecked)
}

/// The result of a comparison with another node.
pub(super) enum Storage {
    Shared,
    /// The named node has a different record.
    CopiedTo(NodeName),
}

/// Compares the storage with that of the next node that is up, so that the nodes form a ring. Returns `None` if an access
/// fails, which proves nothing; the periodic check of its node reports it.
pub(super) async fn compare_storage(
    node: &LocalMember,
    engine: &NodeEngine,
    place: &VotePlace,
) -> Option<Storage> {
    let (own_id, others) = (node.id()?, node.other_nodes());
    let next = others.into_iter().filter(|it| node.is_up(it.id)).min_by_key(|it| (it.id < own_id, it.id))?;
    let own = engine.raise_vote_number(place, ACCESS_TIMEOUT).await.ok()?;
    let theirs = node.call(next.id, RAISE_VOTE_NUMBER, place, 2 * ACCESS_TIMEOUT).await.ok()?;
    Some(if theirs > own { Storage::Shared } else { Storage::CopiedTo(next.name) })
}

/// The problem of a record that this node has given up, because `other` has a different one.
pub(super) fn describe_copy(other: &NodeName) -> String {
    format!(
        "this node and {other} do not use the same storage, so this node's vote record was disabled; give all nodes the \
         same storage, and run `steadfast quorum set` again if this alarm remains"
    )
}

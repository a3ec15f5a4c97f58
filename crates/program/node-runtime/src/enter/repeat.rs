//! Recognizes a repeated `init` or `join`, for `--if-not-member`.
//!
//! Each function returns `None` if the operation still has to be performed. Neither needs quorum.

use super::{ACCEPT_MEMBERSHIP, Bootstrap, COMPLETION_TIMEOUT, require_no_membership, wait_until};
use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use api::{InitResponse, JoinResponse, Problem, ProblemKind};
use model::ClusterName;
use model::stored::{Identity, JoinToken};
use peer_network::tls;

/// Returns the response to a repeated `init`, if this node is a member of a cluster named `name`.
///
/// Fails if this node belongs to another cluster, or has a membership that it cannot use. A plain `init` replaces such a
/// membership. In a script, that would create a second cluster next to the one that the other nodes still run.
pub async fn confirm_formed(
    bootstrap: &Bootstrap,
    name: &ClusterName,
) -> Result<Option<InitResponse>, Problem> {
    let node = &bootstrap.node;
    let _guard = bootstrap.lock.lock().await;
    let Some(identity) = node.identity.borrow().clone() else {
        let is_new = *node.obstacle.borrow() == MembershipObstacle::None;
        return if is_new { Ok(None) } else { Err(unusable_membership(node)) };
    };
    if identity.cluster_name != *name {
        let text = format!("this node is a member of cluster {}, not of {name}", identity.cluster_name);
        return Err(Problem::new(ProblemKind::Conflict, text).next("steadfast status"));
    }
    wait_for_full_membership(node, &identity).await?;
    Ok(Some(InitResponse {
        cluster: name.to_string(),
        node: node.name().to_string(),
        address: node.config.endpoints.first().map(ToString::to_string).unwrap_or_default(),
        token: None,
        token_expires: None,
        changed: false,
    }))
}

/// Returns the response to a repeated `join`, if this node is a member of the cluster that issued `token`.
///
/// Fails if this node is a member, and the token is damaged or belongs to another cluster.
pub async fn confirm_joined(bootstrap: &Bootstrap, token: &str) -> Result<Option<JoinResponse>, Problem> {
    let node = &bootstrap.node;
    let _guard = bootstrap.lock.lock().await;
    let identity = node.identity.borrow().clone();
    let Some(identity) = identity.filter(|_| require_no_membership(node, ACCEPT_MEMBERSHIP).is_err()) else {
        return Ok(None);
    };
    let token: JoinToken = token.parse().map_err(|error: model::stored::TokenError| {
        Problem::new(ProblemKind::BadRequest, error.to_string()).next("on a member: steadfast token create")
    })?;
    if !is_issued_by_cluster_of(&token, &identity) {
        let cluster = &identity.cluster_name;
        let text =
            format!("this node is a member of cluster {cluster}, but another cluster issued the token");
        return Err(Problem::new(ProblemKind::Conflict, text).next("steadfast status"));
    }
    wait_for_full_membership(node, &identity).await?;
    Ok(Some(JoinResponse {
        cluster: identity.cluster_name.to_string(),
        node: node.name().to_string(),
        voter: node.raft_status().is_some_and(|raft_status| raft_status.voters.contains(&identity.node)),
        warnings: Vec::new(),
        changed: false,
    }))
}

/// Whether the token pins the CA of the identity's cluster.
pub fn is_issued_by_cluster_of(token: &JoinToken, identity: &Identity) -> bool {
    tls::parse_certificate(&identity.ca_certificate).is_ok_and(|ca| tls::sha256(ca.as_ref()) == token.ca_pin)
}

/// Waits until the cluster database lists this node. The daemon may have just started, or the first attempt may still be
/// in progress.
async fn wait_for_full_membership(node: &LocalMember, identity: &Identity) -> Result<(), Problem> {
    let is_member = || {
        node.state().is_ok_and(|state| state.nodes.get(&identity.node).is_some_and(|record| record.confirmed))
    };
    let is_blocked = || node.obstacle.borrow().blocks_engine();
    wait_until(|| is_member() || is_blocked(), COMPLETION_TIMEOUT).await;
    if is_member() && !is_blocked() { Ok(()) } else { Err(unusable_membership(node)) }
}

fn unusable_membership(node: &LocalMember) -> Problem {
    let (reason, _) = node.unavailable_reason();
    let text = format!("this node has joined a cluster before, but is not a full member now: {reason}");
    Problem::new(ProblemKind::Conflict, text).next("steadfast status")
}

//! Takes a backup of the cluster database, and forms a new cluster from one.

use super::Bootstrap;
use crate::enter;
use crate::member::LocalMember;
use api::{BackupInfo, Problem, ProblemKind, RestoreResponse};
use execution::former_members::unconfirmed_old_nodes;
use model::stored::{Actor, Backup};
use node_data::clock;
use std::sync::Arc;

/// The advice for a node that cannot verify that its database is current.
const STALE_BACKUP_ADVICE: &str = "use a node that has quorum; or, to back up this node's copy, as root on it: steadfast backup FILE --allow-stale";

/// Returns a backup that contains every change acknowledged before this call, unless `allow_stale` is set.
///
/// Fails if this node has no usable database or, without `allow_stale`, has no quorum.
pub async fn take_backup(node: &LocalMember, actor: &Actor, allow_stale: bool) -> Result<Backup, Problem> {
    node.member_id()?;
    if !allow_stale {
        node.read_barrier().await.map_err(|problem| problem.next(STALE_BACKUP_ADVICE))?;
    }
    Backup::of_state(&*node.state()?, clock::wall(), actor.to_string())
        .ok_or_else(|| Problem::new(ProblemKind::Unavailable, node.unavailable_reason().0))
}

/// Fails if [`restore_backup`] would be refused because this node is a member.
pub fn require_restorable(node: &LocalMember) -> Result<(), Problem> {
    super::require_no_membership(node, super::form::RESTORE_ELSEWHERE)
}

/// Forms a cluster from a backup, with a new identity and this node as its only member.
pub async fn restore_backup(
    bootstrap: &Arc<Bootstrap>,
    actor: Actor,
    backup: Backup,
) -> Result<RestoreResponse, Problem> {
    let info = BackupInfo::from(&backup);
    let formed = enter::form_from(bootstrap, actor, backup.name.clone(), Some(Box::new(backup))).await?;
    let unconfirmed = unconfirmed_old_nodes(&*bootstrap.node.state()?).into_iter().map(Into::into).collect();
    Ok(RestoreResponse { backup: info, formed, unconfirmed })
}

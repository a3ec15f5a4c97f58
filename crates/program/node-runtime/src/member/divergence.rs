//! Remembers that this node's database has diverged from that of another leader.
//!
//! The database itself is intact, and may name this node as the only voter. Without the marker file, a restart of the
//! daemon would let the node run its groups next to the other leader. The file lists the members, because the database
//! stays closed and the identity lists only those that existed when this node joined.

use super::LocalMember;
use super::obstacle::MembershipObstacle;
use super::phase::rejoin_advice;
use model::stored::{MemberHint, Versioned};
use std::io;
use std::path::PathBuf;
use store::engine::EngineStopReason;

/// A node that joins again has a new ID, and therefore no marker.
fn marker_path(node: &LocalMember) -> Option<PathBuf> {
    node.membership().map(|(cluster, id)| node.dir.path().join(format!("diverged-{cluster}-{id}")))
}

/// Whether the marker exists.
pub(crate) fn is_marked(node: &LocalMember) -> io::Result<bool> {
    marker_path(node).map_or(Ok(false), |path| path.try_exists())
}

/// Creates the marker.
pub(crate) async fn mark(node: &LocalMember) -> io::Result<()> {
    let Some(path) = marker_path(node) else { return Ok(()) };
    let members = Versioned::encode(node.members.members());
    scheduling::spawn_blocking(move || file_store::write_atomic(&path, &members)).await?
}

/// Adds the members in the marker to the member directory. Returns whether there is a marker.
pub(crate) fn load(node: &LocalMember) -> io::Result<bool> {
    let stored = match marker_path(node).map(std::fs::read) {
        None => return Ok(false),
        Some(Err(error)) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Some(read) => read?,
    };
    node.members.introduce(Versioned::<Vec<MemberHint>>::decode(&stored).map_err(io::Error::other)?);
    node.sync_peer_table();
    Ok(true)
}

/// Removes the marker and the obstacle.
pub(crate) fn clear(node: &LocalMember) -> io::Result<()> {
    match marker_path(node).map(std::fs::remove_file) {
        Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => file_store::sync_dir(node.dir.path())?,
    }
    node.obstacle.send_replace(MembershipObstacle::None);
    Ok(())
}

/// Keeps the engine stopped, and logs the event.
pub(crate) fn report(node: &LocalMember) {
    let others: Vec<String> = node.other_nodes().iter().map(|other| other.name.to_string()).collect();
    let next = format!(
        "to keep this node's data, if no other node has a usable database: `steadfast quorum force --lost {}`; to \
         discard it, {}",
        others.join(","),
        rejoin_advice(node)
    );
    node.obstacle.send_replace(MembershipObstacle::Diverged { next });
    let (path, problem) = (node.dir.database().display().to_string(), EngineStopReason::Diverged.to_string());
    node.log.raise(events::DatabaseUnreadable { path, problem });
}

/// Whether this node has stopped because of a divergence.
pub(crate) fn has_diverged(node: &LocalMember) -> bool {
    matches!(*node.obstacle.borrow(), MembershipObstacle::Diverged { .. })
}

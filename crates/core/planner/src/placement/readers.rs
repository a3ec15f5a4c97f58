//! Rates the nodes for a group with `reads_from`, by the instance of the database that each has.

use super::pass::PlacementPass;
use crate::ids::{GroupIx, NodeIx};
use crate::view::ReadObstacle;

/// An instance that may serve reads, the best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ReadSource {
    Replica,
    Primary,
    /// It has every acknowledged write, but reports a problem.
    Impaired,
}

/// The instance of `database` on a node, if the group `reader` may run with it.
///
/// The instance must run already, so a plan never starts the reader before its database. While its state is unknown, as
/// after a restart of the daemon or a change of the leader, it keeps a reader but receives none.
pub(super) fn find_read_source(
    pass: &PlacementPass<'_>,
    reader: GroupIx,
    database: GroupIx,
    node: NodeIx,
) -> Option<ReadSource> {
    let group = &pass.problem.groups[database];
    let place = pass.known_nodes(database).find(|at| at.node == node)?;
    let instance = group.instance_on(node)?;
    let role = if place.primary || instance.view.primary { ReadSource::Primary } else { ReadSource::Replica };
    let if_here = pass.is_currently_on(reader, node).then_some(role);
    match group.view.replication.read_obstacles.get(&instance.view.node) {
        Some(ReadObstacle::Unusable) => None,
        _ if instance.is_unknown() => if_here,
        _ if !instance.view.is_running(group.spec) => None,
        Some(ReadObstacle::Unknown) => if_here,
        Some(ReadObstacle::Impaired) => Some(ReadSource::Impaired),
        None => Some(role),
    }
}

//! Grace periods during which instances keep running while the daemon of their node restarts.
//!
//! A grace period can begin only for an ownership that is not revoked, and a takeover requires the revocation. A leader
//! that decides on a takeover has therefore applied every grace period on which the owner relies.

use super::Accepted;
use super::ownership::is_held_in;
use model::stored::{ClusterState, GroupRecord, RestartGrace};
use model::{Generation, GroupName, Incarnation, NodeId, Timestamp};

pub(super) fn begin(
    state: &mut ClusterState,
    since: Timestamp,
    node: NodeId,
    incarnation: Incarnation,
    ownerships: &[(GroupName, Generation)],
) -> Accepted {
    // A delayed request from a previous incarnation must not replace the grace period of the current one.
    if state.nodes.get(&node).is_none_or(|member| member.incarnation != Some(incarnation)) {
        return Accepted::unchanged();
    }
    let mut accepted = Accepted::unchanged();
    for (group, generation) in ownerships {
        let Some(record) = state.groups.get_mut(group) else { continue };
        let copy = record.ownerships.get(&node);
        if copy.is_some_and(|copy| is_held_in(copy, *generation)) {
            record.restart_grace.insert(node, RestartGrace { generation: *generation, incarnation, since });
            accepted = Accepted::without_event();
        }
    }
    accepted
}

pub(super) fn end(state: &mut ClusterState, node: NodeId, groups: &[(GroupName, Incarnation)]) -> Accepted {
    let mut accepted = Accepted::unchanged();
    for (group, incarnation) in groups {
        let Some(record) = state.groups.get_mut(group) else { continue };
        if record.restart_grace.get(&node).is_some_and(|grace| grace.incarnation == *incarnation) {
            record.restart_grace.remove(&node);
            // Later leases require this revision, so no daemon can renew a gate under a grace period that has ended.
            accepted = Accepted::without_event().affects_ownership();
        }
    }
    accepted
}

/// Returns whether the node is still expected to return at `now`, in which case its ownership must not be revoked yet.
///
/// This compares the wall clocks of two nodes. Clock skew can only delay a takeover or interrupt the group, because the
/// takeover delay always includes the grace period.
pub(super) fn defers_revocation(
    record: &GroupRecord,
    node: NodeId,
    generation: Generation,
    now: Timestamp,
) -> bool {
    record.restart_grace_of(node, generation).is_some_and(|grace| {
        u128::from(now.unix_ms().abs_diff(grace.since.unix_ms())) < RestartGrace::PERIOD.as_millis()
    })
}

/// Removes the grace periods of ownerships that no longer exist.
pub(super) fn remove_stale(record: &mut GroupRecord) {
    let GroupRecord { ownerships, restart_grace, .. } = record;
    restart_grace
        .retain(|node, grace| ownerships.get(node).is_some_and(|copy| copy.generation == grace.generation));
}

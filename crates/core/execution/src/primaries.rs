//! Recognizes a running primary that cannot keep its role, usually because the role went to another node.
//!
//! That happens if its daemon and its monitor are killed together: the gate closes, but nothing stops the service. The
//! next daemon finds a running primary. The node must not open its gate again, and the leader must not keep it.

use model::desired::GroupSpec;
use model::stored::{ClusterState, OwnershipStage};
use model::{GroupName, NodeId};

/// Whether the instance of a group on `node` may not be a primary, because other nodes have that role or had it last.
pub(crate) fn is_superseded(state: &ClusterState, spec: &GroupSpec, node: NodeId) -> bool {
    let Some(clones) = spec.policy.clones.filter(|clones| clones.primaries > 0) else { return false };
    let ownerships = state.groups.get(&spec.name).into_iter().flat_map(|record| &record.ownerships);
    let (own, others): (Vec<_>, Vec<_>) =
        ownerships.filter(|(_, copy)| copy.primary).partition(|(owner, _)| **owner == node);
    let last_primary = state.replicas.get(&spec.name).and_then(|record| record.primary);
    own.iter().all(|(_, copy)| copy.stage != OwnershipStage::Held)
        && (others.len() >= clones.primaries as usize || last_primary.is_some_and(|last| last != node))
}

/// Whether a new ownership would end the designation of the revoked primary on `node`, as it does before protocol 4.
/// Another node could then be promoted at once, so the instance must be demoted first.
pub(crate) fn would_lose_designation(state: &ClusterState, group: &GroupName, node: NodeId) -> bool {
    let instance = state.groups.get(group).and_then(|record| record.ownerships.get(&node));
    !state.supports_protocol(4)
        && instance.is_some_and(|it| it.primary && it.stage == OwnershipStage::Revoked)
}

/// Whether the database would accept another primary. A rejected request would delay its own repetition.
pub(crate) fn has_vacant_designation(state: &ClusterState, group: &GroupName) -> bool {
    let limit =
        state.spec.group(group).and_then(|spec| spec.policy.clones).map_or(0, |it| it.primaries as usize);
    let instances = state.groups.get(group).into_iter().flat_map(|record| record.ownerships.values());
    instances.filter(|instance| instance.primary).count() < limit
}

//! The records of which replicas are current. Crate `replication` has the rules; this module ties them to ownerships.

use super::ownership::is_held_in;
use super::{Accepted, CommandContext, CommandResult};
use events::{
    Draft, PromotedWithLoss, PromotionAllowed, ReplicaInSync, ReplicaOutOfSync, ReplicaRecordDistrusted,
};
use model::desired::GroupSpec;
use model::stored::{ClusterState, OwnershipStage, Rejection, ReplicaRecord, ReplicaRequest};
use model::{Generation, GroupName, NodeId, NodeName};
use replication::record;

fn replicated_group<'s>(state: &'s ClusterState, group: &GroupName) -> Option<&'s GroupSpec> {
    state.spec.group(group).filter(|spec| spec.replicated_resource().is_some())
}

/// Rejects the designation of a node that may lack acknowledged writes.
pub(super) fn check_designation(
    state: &ClusterState,
    group: &GroupName,
    node: NodeId,
) -> Result<(), Rejection> {
    let Some((spec, known)) = replicated_group(state, group).zip(state.replicas.get(group)) else {
        return Ok(());
    };
    record::check_node(known, node, spec.promotes_stale())
        .map_err(|error| Rejection::NotPrimary { group: group.clone(), why: error.to_string() })
}

/// Applies a request of the instance that is designated as primary in `generation`.
pub(super) fn apply_request(
    state: &mut ClusterState,
    group: &GroupName,
    (node, generation): (NodeId, Generation),
    request: &ReplicaRequest,
) -> CommandResult {
    let refused = |why: String| Rejection::NotPrimary { group: group.clone(), why };
    let spec =
        replicated_group(state, group).ok_or_else(|| Rejection::UnknownGroup { name: group.clone() })?;
    let instance = state.groups.get(group).and_then(|known| known.ownerships.get(&node));
    let is_owner = instance.is_some_and(|own| is_held_in(own, generation));
    let is_designated = instance.is_some_and(|own| own.primary);
    if !(is_owner && is_designated) {
        return Err(refused(format!("node number {node} is not its primary in generation {generation}")));
    }
    let before = state.replicas.get(group).cloned().unwrap_or_default();
    let mut after = before.clone();
    record::apply_request(&mut after, node, request, spec.promotes_stale())
        .map_err(|error| refused(error.to_string()))?;
    let notices = describe_change(state, group, &before, &after);
    state.replicas.insert(group.clone(), after);
    Ok(Accepted { notices, ..Accepted::without_event() })
}

fn describe_change(
    state: &ClusterState,
    group: &GroupName,
    before: &ReplicaRecord,
    after: &ReplicaRecord,
) -> Vec<Draft> {
    let is_lossy = before.identity.is_some() && before.lossy_epoch != after.lossy_epoch;
    let describe = |id: &NodeId| {
        let (group, node) = (group.clone(), state.nodes.get(id)?.name.clone());
        match (before.in_sync.contains(id), after.in_sync.contains(id)) {
            _ if after.primary == Some(*id) && before.epoch == after.epoch => None,
            _ if after.primary == Some(*id) && is_lossy => Some(PromotedWithLoss { group, node }.into()),
            _ if after.primary == Some(*id) => Some(events::PrimaryChosen { group, node }.into()),
            (false, true) => Some(ReplicaInSync { group, node }.into()),
            (true, false) => Some(ReplicaOutOfSync { group, node }.into()),
            _ => None,
        }
    };
    before.in_sync.union(&after.in_sync).filter_map(describe).collect()
}

/// Records an administrator's consent to the promotion of a node.
pub(super) fn allow_promotion(
    state: &mut ClusterState,
    ctx: &CommandContext,
    group: &GroupName,
    name: &NodeName,
) -> CommandResult {
    let refused = |why: String| Rejection::NotPrimary { group: group.clone(), why };
    state.spec.group(group).ok_or_else(|| Rejection::UnknownGroup { name: group.clone() })?;
    let (node, _) =
        state.node_named(name).ok_or_else(|| Rejection::UnknownNode { name: name.to_string() })?;
    let move_command = format!("`steadfast group move {group} --to {name}`");
    if replicated_group(state, group).is_none() {
        return Err(refused(format!("the cluster does not track its replicas; use {move_command}")));
    }
    let mut instances = state.groups.get(group).into_iter().flat_map(|known| known.ownerships.values());
    if instances.any(|instance| instance.primary && instance.stage == OwnershipStage::Held) {
        return Err(refused(format!("it has a primary; {move_command} changes it without data loss")));
    }
    record::allow_promotion(state.replicas.entry(group.clone()).or_default(), node);
    Ok(Accepted::changed(PromotionAllowed { group: group.clone(), node: name.clone(), by: ctx.actor_name() }))
}

/// Records a request for a rolling restart, which the instances carry out themselves.
pub(super) fn request_restart(
    state: &mut ClusterState,
    ctx: &CommandContext,
    group: &GroupName,
) -> CommandResult {
    replicated_group(state, group).ok_or_else(|| Rejection::UnknownGroup { name: group.clone() })?;
    state.replicas.entry(group.clone()).or_default().restart_requested = Some(state.revision.next());
    Ok(Accepted::changed(events::RollingRestartRequested { group: group.clone(), by: ctx.actor_name() }))
}

/// Marks every record as possibly out of date.
pub(super) fn distrust_records(state: &mut ClusterState) -> Accepted {
    let changed = state.replica_records_mut().map(record::distrust).count() > 0;
    let notices = state.replicas.keys().map(|group| ReplicaRecordDistrusted { group: group.clone() }.into());
    Accepted { notices: notices.collect(), changed, ..Accepted::unchanged() }
}

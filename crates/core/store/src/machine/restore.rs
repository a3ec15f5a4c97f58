//! Forms a cluster from a backup, and records that the nodes of the old cluster are down.
//!
//! The state of the backup is kept as a whole. Only the parts that describe the old machines, their keys or their
//! running resources are reset; `docs/design/backup.md` gives the reasons.

use super::{Accepted, CommandContext, CommandResult, form, members, ownership};
use events::{ClusterRestored, NodeConfirmedDown, OldNodeUnconfirmed, RestoreCompleted};
use model::stored::{Backup, ClusterRecord, ClusterState, GroupRecord, NewNode, Rejection};
use model::{Generation, GroupName, NodeId, Revision};
use std::collections::BTreeSet;

/// The number of revisions that a restore skips, because the old cluster has continued after the backup. Preconditions
/// of clients and the event logs of reused machines may refer to its later revisions.
const REVISION_GAP: u64 = 1_000_000;

/// The number of generations that a restore skips. Routers may still have the routes of the old cluster's routed
/// addresses, and prefer the route of the latest generation.
const GENERATION_GAP: u64 = 1_000_000;

/// Forms a cluster with a new identity, `node` as its only member, and the state of `backup`.
pub(super) fn form_from_backup(
    state: &mut ClusterState,
    ctx: &CommandContext,
    cluster: &ClusterRecord,
    node: &NewNode,
    backup: &Backup,
) -> CommandResult {
    if state.cluster.is_some() {
        return Err(Rejection::AlreadyFormed);
    }
    *state = backup.state.clone();
    if node.protocol.min >= 4 && !state.supports_protocol(4) {
        // The owners show where the data is, and are about to be removed.
        continuity::adopt_earlier_records(state);
    }
    let mut old_nodes = nodes_that_may_run_groups(state);
    // The new cluster's protocol is that of its first node.
    if node.protocol.min >= 4 {
        // The records of former disk owners are reset below, but such a node may still write to the disk.
        old_nodes.extend(state.reservations.former_owners.iter().map(|former| former.node));
    }
    reset_old_cluster(state, ctx);
    let record = state.restore.get_or_insert_default();
    record.predecessors.insert(backup.cluster);
    record.unconfirmed = old_nodes;
    let mut accepted = form::form(state, ctx, cluster, node)?;
    // Like a node that joins, the first node runs no groups until its components match the baseline.
    let has_baseline = !state.baselines.is_empty();
    state.nodes.values_mut().for_each(|first| first.readiness.maintenance = has_baseline);
    let restored = ClusterRestored {
        cluster: cluster.name.clone(),
        cluster_id: cluster.id,
        node: node.name.clone(),
        created: backup.created,
        by: ctx.actor_name(),
    };
    let waits = state.unconfirmed_old_nodes().filter_map(|id| state.evicted.get(&id));
    let waits = waits.map(|old| OldNodeUnconfirmed { node: old.name.clone() }.into());
    accepted.notices = [restored.into()].into_iter().chain(waits).collect();
    Ok(accepted)
}

/// All nodes, and the former members that have not been confirmed down. Any of them may have taken over any group
/// since the backup.
fn nodes_that_may_run_groups(state: &ClusterState) -> BTreeSet<NodeId> {
    let owners = state.groups.values().flat_map(|group| group.ownerships.keys()).copied();
    let owners =
        owners.chain(state.withdrawals.values().flat_map(|withdrawal| withdrawal.nodes.iter().copied()));
    let former = owners.chain(state.unconfirmed_old_nodes()).filter(|id| state.evicted.contains_key(id));
    state.nodes.keys().copied().chain(former).collect()
}

fn reset_old_cluster(state: &mut ClusterState, ctx: &CommandContext) {
    (state.cluster, state.rollout, state.longest_profile, state.sealed) = (None, None, None, None);
    state.revision = Revision(state.revision.0 + REVISION_GAP);
    state.last_generation = Generation(state.last_generation.0 + GENERATION_GAP);
    state.tokens.clear();
    state.recent.clear();
    state.credentials.clear();
    state.witnesses.clear();
    state.fencing.clear();
    state.withdrawals.clear();
    super::files::drop_history(state);
    state.reservations = model::stored::Reservations::default();
    for id in state.nodes.keys().copied().collect::<Vec<_>>() {
        members::retire(state, ctx, id);
    }
    state.replica_records_mut().for_each(replication::record::reset_after_restore);
    state.groups.values_mut().for_each(reset_group);
    ownership::prune_groups(state);
}

/// Removes the owners and failures of a group. Its desired state and the location of its data remain.
fn reset_group(group: &mut GroupRecord) {
    (group.last, group.move_target) = (None, None);
    (group.migration, group.failed_migration) = (None, None);
    group.ownerships.clear();
    group.failures.clear();
    group.failovers.clear();
    group.former.clear();
    group.replacements.clear();
    group.restart_grace.clear();
}

/// Records that a node of the old cluster is down. Has no effect for any other node.
pub(super) fn confirm_old_node(state: &mut ClusterState, ctx: &CommandContext, node: NodeId) -> Accepted {
    let Some((record, old)) = state.restore.as_mut().zip(state.evicted.get(&node)) else {
        return Accepted::unchanged();
    };
    if !record.unconfirmed.remove(&node) {
        return Accepted::unchanged();
    }
    let (node, groups) = (old.name.clone(), "none".to_owned());
    let mut accepted = Accepted::changed(NodeConfirmedDown { node, groups, by: ctx.actor_name() });
    if record.unconfirmed.is_empty() {
        accepted.notices.push(RestoreCompleted { by: ctx.actor_name() }.into());
    }
    accepted
}

/// Rejects the assignment of a group while the old cluster may still run it.
pub(super) fn check_old_nodes_down(state: &ClusterState, group: &GroupName) -> Result<(), Rejection> {
    if !state.awaits_old_nodes() {
        return Ok(());
    }
    let why = "the cluster was restored, and not all old nodes are confirmed down".to_owned();
    Err(Rejection::NotOwnable { group: group.clone(), why })
}

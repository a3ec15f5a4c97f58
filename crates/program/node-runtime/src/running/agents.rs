//! The view of the cluster that monitors provide to agents.
//!
//! A promotable agent queries which nodes exist, and which instance runs where in which role. Disk reservation keys are
//! derived from the cluster ID and the node ID. The view is built from the database and the heartbeat state.

use super::LocalResources;
use crate::member::LocalMember;
use model::desired::{GroupSpec, ResourceSpec};
use model::stored::ClusterState;
use model::{GroupName, NodeId};
use resource_api::cluster::{AttributeStorage, CloneLimits, ClusterInstance, ClusterNode};
use resource_api::{Cluster, ResourceId, Role};
use std::collections::{BTreeMap, BTreeSet};

/// Sends the current view to the monitors. Called when the database changes, or a node comes up or goes down.
pub fn update_monitors(running: &LocalResources) {
    let node = &running.node;
    // The monitors keep their view. An empty one would report that no node uses a disk or holds a replica.
    let (names, Ok(state)) = (node.runtime_names(), node.last_known_runtime_state()) else { return };
    let mut nodes: Vec<ClusterNode> = state
        .nodes
        .iter()
        .map(|(id, member)| ClusterNode {
            name: member.name.to_string(),
            online: node.is_up(*id),
            number: id.0,
        })
        .collect();
    nodes.sort_by(|left, right| left.name.cmp(&right.name));
    let (instances, clones) = (collect_instances(node, &state), collect_clone_limits(&state));
    let attributes =
        if state.supports_protocol(2) { AttributeStorage::Database } else { AttributeStorage::Nobody };
    let reserves_disks =
        state.cluster.as_ref().map(|cluster| cluster.id).filter(|_| state.supports_protocol(2));
    let (quorate, unclean) = (node.quorum().has, collect_unclean_nodes(node, &state));
    running.monitors.set_cluster(Cluster {
        nodes,
        unclean,
        quorate,
        instances,
        clones,
        attributes,
        reserves_disks,
        disk_users: super::disks::collect_disk_users(&state),
        reservations: node.id().and_then(|me| execution::reservations::build_view(&state, me)),
        reserved_addresses: super::own_addresses::reserved_addresses(running, &state),
        replication: super::replication::collect_views(node, &state),
        names,
    });
}

/// Whether a group has OCF agents. Only agents query the view, and there may be a thousand groups without any.
fn has_agents(spec: &&GroupSpec) -> bool {
    spec.resources.iter().any(|resource| resource.kind.is_agent())
}

/// The instances of the clones that have agents, by group and node, including those of lost nodes.
pub(super) fn clone_instances(state: &ClusterState) -> BTreeSet<(GroupName, NodeId)> {
    let clones = state.spec.groups.iter().filter(|spec| spec.policy.clones.is_some()).filter(has_agents);
    let records = clones.filter_map(|spec| state.groups.get_key_value(&spec.name));
    records.flat_map(|(group, record)| record.ownerships.keys().map(|id| (group.clone(), *id))).collect()
}

/// The lost nodes whose instances of clones have not been released yet, and so may still be running.
fn collect_unclean_nodes(node: &LocalMember, state: &ClusterState) -> Vec<String> {
    let owners: BTreeSet<NodeId> = clone_instances(state).into_iter().map(|(_, id)| id).collect();
    let lost = state.nodes.iter().filter(|(id, _)| owners.contains(id) && !node.is_up(**id));
    lost.map(|(_, member)| member.name.to_string()).collect()
}

/// The instance limits of the clones that have agents, or containers, whose host names differ between instances.
fn collect_clone_limits(state: &ClusterState) -> BTreeMap<GroupName, CloneLimits> {
    let is_needed =
        |spec: &&GroupSpec| has_agents(spec) || spec.resources.iter().any(ResourceSpec::is_container);
    let all = state.spec.groups.iter().filter(is_needed).filter_map(|spec| {
        let clones = spec.policy.clones?;
        let possible = |name| spec.possible_owners.is_empty() || spec.possible_owners.contains(name);
        let node_count = state.nodes.values().filter(|member| possible(&member.name)).count();
        let node_count = u32::try_from(node_count).unwrap_or(u32::MAX);
        let at_most = clones.max.map_or(node_count, |max| max.min(node_count));
        Some((spec.name.clone(), CloneLimits { at_most, primaries: clones.primaries }))
    });
    all.collect()
}

/// The instances of the groups that have agents.
fn collect_instances(node: &LocalMember, state: &ClusterState) -> Vec<ClusterInstance> {
    let mut all = Vec::new();
    for spec in state.spec.groups.iter().filter(has_agents) {
        let ownerships = state.groups.get(&spec.name).into_iter().flat_map(|record| &record.ownerships);
        for (id, copy) in ownerships.filter(|(id, _)| node.is_up(**id)) {
            let Some(name) = execution::overview::node_name(state, *id) else { continue };
            let role = match (spec.has_primaries(), copy.primary) {
                (false, _) => Role::Started,
                (true, false) => Role::Replica,
                (true, true) => Role::Primary,
            };
            all.extend(spec.resources.iter().map(|resource| ClusterInstance {
                instance_name: resource.policy.instance_name.clone(),
                id: ResourceId { group: spec.name.clone(), resource: resource.name.clone() },
                kind: resource.kind.clone(),
                node: name.to_string(),
                role,
            }));
        }
    }
    all
}

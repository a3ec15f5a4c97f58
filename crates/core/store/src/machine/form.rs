//! Forms the cluster. This is the first command in every cluster's log.

use super::{Accepted, CommandContext, CommandResult};
use events::ClusterFormed;
use model::stored::{
    ClusterRecord, ClusterState, NewNode, NodeCapabilities, NodeIntent, NodeRecord, ReadinessRecord,
    Rejection,
};

pub(super) fn form(
    state: &mut ClusterState,
    ctx: &CommandContext,
    cluster: &ClusterRecord,
    node: &NewNode,
) -> CommandResult {
    if state.cluster.is_some() {
        return Err(Rejection::AlreadyFormed);
    }
    let id = state.last_node.next();
    state.last_node = id;
    state.nodes.insert(id, founding_node_record(node, ctx));
    state.cluster = Some(cluster.clone());
    let formed = ClusterFormed {
        cluster: cluster.name.clone(),
        cluster_id: cluster.id,
        node: node.name.clone(),
        by: ctx.actor_name(),
    };
    Ok(Accepted::changed(formed).with_node(id))
}

fn founding_node_record(node: &NewNode, ctx: &CommandContext) -> NodeRecord {
    NodeRecord {
        name: node.name.clone(),
        endpoints: node.endpoints.clone(),
        certificate: node.certificate.clone(),
        protocol: node.protocol,
        software: node.software.clone(),
        joined: ctx.at,
        confirmed: true,
        token: None,
        incarnation: None,
        types: std::collections::BTreeMap::new(),
        intent: NodeIntent::default(),
        capabilities: NodeCapabilities::default(),
        readiness: ReadinessRecord::default(),
        attributes: std::collections::BTreeMap::new(),
        place: None,
    }
}

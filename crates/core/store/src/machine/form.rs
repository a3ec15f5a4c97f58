//! Forms the cluster. This is the first command in every cluster's log.

use super::{Accepted, Asked, Verdict};
use events::ClusterFormed;
use model::stored::{
    ClusterRecord, ClusterState, NewNode, NodeIntent, NodeMeans, NodeRecord, ReadinessRecord, Rejection,
};

pub(super) fn form(
    state: &mut ClusterState,
    ctx: &Asked,
    cluster: &ClusterRecord,
    node: &NewNode,
) -> Verdict {
    if state.cluster.is_some() {
        return Err(Rejection::AlreadyFormed);
    }
    let id = state.last_node.next();
    state.last_node = id;
    state.nodes.insert(id, member(node, ctx));
    state.cluster = Some(cluster.clone());
    let formed = ClusterFormed {
        cluster: cluster.name.clone(),
        cluster_id: cluster.id,
        node: node.name.clone(),
        by: ctx.by(),
    };
    Ok(Accepted::changed(formed).with_node(id))
}

fn member(node: &NewNode, ctx: &Asked) -> NodeRecord {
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
        means: NodeMeans::default(),
        readiness: ReadinessRecord::default(),
        attributes: std::collections::BTreeMap::new(),
        place: None,
    }
}

//! Collects the component inventories of all nodes. Each node reports its own.

use super::report::readiness_record;
use crate::{CallError, Node, peer_endpoints};
use api::UnresponsiveNode;
use model::stored::NodeInventory;
use model::{HumanDuration, NodeName, Revision};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time that a node has to rescan its components, which can be several hundred megabytes on a cold disk.
const RESCAN_TIMEOUT: Duration = Duration::from_secs(60);

/// The time that a node has to resolve the file dependencies of a newly applied cluster configuration.
const REVISION_WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// A request for the components of a node.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct InventoryRequest {
    /// Whether the node rescans all files before it responds.
    pub fresh: bool,
    /// The response must cover the resources configured at this revision of the cluster database.
    pub revision: Revision,
}

/// The components of this node.
pub async fn own_inventory(node: &Node, request: InventoryRequest) -> NodeInventory {
    node.components.wait_for_revision(request.revision, REVISION_WAIT_TIMEOUT).await;
    let observation =
        if request.fresh { node.components.rescan().await } else { node.components.observation() };
    let mut inventory =
        observation.as_ref().map(|observation| observation.node_inventory()).unwrap_or_default();
    if let Ok(state) = node.state()
        && let Some(record) = node.id().and_then(|id| state.nodes.get(&id))
    {
        // The record follows a scan only after a write, which needs quorum.
        inventory.readiness = match observation {
            Some(observation) if request.fresh => readiness_record(node, record, &observation),
            _ => record.readiness.clone(),
        };
    }
    inventory
}

/// Returns the inventories of all nodes that respond, and a list of those that do not.
pub async fn cluster_inventories(
    node: &Node,
    fresh: bool,
) -> (BTreeMap<NodeName, NodeInventory>, Vec<UnresponsiveNode>) {
    cluster_inventories_within(node, fresh, RESCAN_TIMEOUT).await
}

/// As [`cluster_inventories`]. The time limit also applies to this node, whose disk may not respond.
pub(crate) async fn cluster_inventories_within(
    node: &Node,
    fresh: bool,
    limit: Duration,
) -> (BTreeMap<NodeName, NodeInventory>, Vec<UnresponsiveNode>) {
    let others = node.others();
    let request = InventoryRequest { fresh, revision: node.last_revision() };
    let requests = others.iter().map(|other| async move {
        let response = match node.is_up(other.id) {
            true => node.call(other.id, peer_endpoints::COMPONENTS, &request, limit).await,
            false => Err(CallError("the node is down".to_owned())),
        };
        (other.name.clone(), response)
    });
    let own = tokio::time::timeout(limit, own_inventory(node, request));
    let (own, responses) = tokio::join!(own, futures::future::join_all(requests));
    let own = own.map_err(|_| CallError(format!("the scan did not finish within {}", HumanDuration(limit))));
    let (mut nodes, mut unresponsive) = (BTreeMap::new(), Vec::new());
    for (name, response) in [(node.name().clone(), own)].into_iter().chain(responses) {
        match response {
            Ok(inventory) => drop(nodes.insert(name, inventory)),
            Err(error) => {
                unresponsive.push(UnresponsiveNode { node: name.to_string(), reason: error.to_string() });
            }
        }
    }
    (nodes, unresponsive)
}

#[cfg(test)]
crate::golden::formats!("components-inventories": InventoryRequest);

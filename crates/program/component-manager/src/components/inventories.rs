//! The components of all nodes, as each of them observed its own.

use crate::{CallError, Node, peer_requests};
use api::Silent;
use model::stored::NodeInventory;
use model::{NodeName, Revision};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// So long a node may take to read all of its components anew: some hundred megabytes from a cold disk.
const READ_MAX: Duration = Duration::from_secs(60);

/// So long a node may take to find the files that a declarative file needs which was just applied.
const SETTLE_MAX: Duration = Duration::from_secs(10);

/// A request for the components of a node.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct InventoryRequest {
    /// Whether everything is to be read anew.
    pub fresh: bool,
    /// The answer is to include what is needed as of that revision of the database.
    pub revision: Revision,
}

/// The components of this node.
pub async fn own_inventory(node: &Node, request: InventoryRequest) -> NodeInventory {
    node.components.wait_for_revision(request.revision, SETTLE_MAX).await;
    let seen = if request.fresh { node.components.rescan().await } else { node.components.observation() };
    let mut inventory = seen.map(|seen| seen.node_inventory()).unwrap_or_default();
    let state = node.state();
    if let Some(record) = node.id().and_then(|id| state.nodes.get(&id)) {
        inventory.readiness = record.readiness.clone();
    }
    inventory
}

/// The components of all nodes, and the nodes that do not answer.
pub async fn cluster_inventories(
    node: &Node,
    fresh: bool,
) -> (BTreeMap<NodeName, NodeInventory>, Vec<Silent>) {
    let others = node.others();
    let request = InventoryRequest { fresh, revision: node.state().revision };
    let asked = others.iter().map(|other| async move {
        let answer = match node.is_up(other.id) {
            true => node.call_json(other.id, peer_requests::COMPONENTS, &request, READ_MAX).await,
            false => Err(CallError("it is down".to_owned())),
        };
        (other.name.clone(), answer)
    });
    let (own, answers) = tokio::join!(own_inventory(node, request), futures::future::join_all(asked));
    let (mut nodes, mut silent) = (BTreeMap::from([(node.name().clone(), own)]), Vec::new());
    for (name, answer) in answers {
        match answer {
            Ok(inventory) => drop(nodes.insert(name, inventory)),
            Err(error) => silent.push(Silent { node: name.to_string(), reason: error.to_string() }),
        }
    }
    (nodes, silent)
}

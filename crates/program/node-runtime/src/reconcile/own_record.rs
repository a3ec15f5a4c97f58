//! On every node: keeps its endpoints, software version and incarnation current in the database.

use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use model::NodeId;
use model::stored::{Actor, Command, ProtocolRange, SoftwareVersion};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the record is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The delay after a failed write, whose cause is unlikely to change soon.
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(10);

/// Reconciles this node's record. Never returns.
pub(crate) async fn reconcile_own_record(node: Arc<LocalMember>) {
    loop {
        node.idle.next_poll(POLL_INTERVAL).await;
        let Some(id) = node.id() else { continue };
        let Ok(state) = node.state() else { continue };
        let Some(record) = state.nodes.get(&id) else { continue };
        let same = record.endpoints == node.config.endpoints
            && record.protocol == state.advertised_protocol()
            && record.software == SoftwareVersion::current()
            && record.incarnation == Some(node.incarnation());
        if same || *node.obstacle.borrow() != MembershipObstacle::None || !node.quorum().has {
            continue;
        }
        let command = update_node_command(&node, id, state.advertised_protocol());
        if let Err(problem) = node.write(Actor::Node(node.name().clone()), command).await {
            tracing::warn!(%problem, "could not update this node's record");
            tokio::time::sleep(WRITE_RETRY_DELAY).await;
        }
    }
}

/// The command that updates this node's record, with `protocol` as its supported versions.
pub(crate) fn update_node_command(node: &LocalMember, id: NodeId, protocol: ProtocolRange) -> Command {
    Command::UpdateNode {
        node: id,
        endpoints: node.config.endpoints.clone(),
        protocol,
        software: SoftwareVersion::current(),
        incarnation: node.incarnation(),
    }
}

//! The daemon's part in replication: the view that it sends to an instance, and the handling of its messages.

use crate::tests::cluster::specification::id;
use crate::tests::cluster::world::World;
use model::stored::{Command, NodeIntent, OwnershipStage};
use model::{GroupName, NodeId, Secret};
use resource_api::ResourceId;
use resource_api::replication::{Peer, ReplicationMessage, ReplicationView};

impl World {
    /// Returns the view that the daemon sends to its monitor, as `node_runtime::running::replication` builds it.
    pub(super) fn replication_view(&mut self, node: usize, group: &GroupName) -> Option<ReplicationView> {
        let daemon = &self.daemons[node];
        let state = self.swarm.nodes[node].translator.runtime_state(&daemon.state);
        let spec = state.spec.group(group).filter(|spec| spec.replicated_resource().is_some())?;
        let known = state.groups.get(group);
        let held =
            |id: &NodeId| known?.ownerships.get(id).filter(|instance| instance.stage == OwnershipStage::Held);
        let peer = |peer: NodeId| Peer {
            id: peer,
            name: String::new(),
            addresses: Vec::new(),
            is_up: daemon.peers.is_up(peer) && held(&peer).is_some(),
            is_fit: state.nodes[&peer].intent == NodeIntent::Active,
            is_move_target: known.is_some_and(|known| known.move_target == Some(peer)),
        };
        let owners = execution::replicas::possible_owners(&state, spec).into_iter();
        Some(ReplicationView {
            addresses: Vec::new(),
            me: id(node),
            record: state.replicas.get(group).cloned().unwrap_or_default(),
            designated: state.nodes.keys().copied().find(|id| held(id).is_some_and(|own| own.primary)),
            peers: owners.filter(|owner| *owner != id(node)).map(peer).collect(),
            is_frozen: state.maintenance || known.is_some_and(|known| known.maintenance),
            password: Secret::new(""),
        })
    }

    /// Handles a message of an instance in its daemon.
    pub(super) fn on_replication_message(
        &mut self,
        node: usize,
        resource: &ResourceId,
        message: ReplicationMessage,
    ) {
        match message {
            ReplicationMessage::Request(_) if !self.daemons[node].runner.has_configured_data(resource) => {}
            ReplicationMessage::Request(request) => {
                let state = &self.daemons[node].state;
                let group = state.runtime_names.configured_group(&resource.group).clone();
                let Some(own) = state.groups.get(&group).and_then(|known| known.ownerships.get(&id(node)))
                else {
                    return;
                };
                let command =
                    Command::ChangeReplicas { group, node: id(node), generation: own.generation, request };
                self.queue_write(node, command, None);
            }
            ReplicationMessage::Report(report) => {
                self.with_runner(node, |runner| runner.set_replication_report(resource, report));
            }
            other => panic!("the simulated monitor does not send {other:?}"),
        }
    }
}

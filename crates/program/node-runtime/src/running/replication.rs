//! Connects the instances of replicated groups to the replica record: builds their view, and handles their messages.

use super::{LocalResources, with_runner};
use crate::member::LocalMember;
use execution::maintenance::Maintenance;
use model::desired::GroupSpec;
use model::stored::{
    Actor, ClusterState, Command, GroupChange, NodeIntent, OwnershipRecord, OwnershipStage, ReplicaRequest,
};
use model::{GroupName, NodeId, Secret};
use resource_api::outcome::Role;
use resource_api::replication::{Peer, ReplicationMessage, ReplicationView};
use resource_api::{CallVerdict, Outcome, ResourceId, Verb};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Separates replication passwords from other keys that are derived from the same secret. It must never change.
const PASSWORD_CONTEXT: &str = "steadfast 2026-12 replication password";

/// The view of each group whose replicas the cluster tracks.
pub(super) fn collect_views(
    node: &LocalMember,
    state: &ClusterState,
) -> BTreeMap<GroupName, ReplicationView> {
    let tracked = state.spec.groups.iter().filter(|spec| spec.replicated_resource().is_some());
    let views = tracked.filter_map(|spec| Some((spec.name.clone(), build_view(node, state, spec)?)));
    views.collect()
}

fn build_view(node: &LocalMember, state: &ClusterState, spec: &GroupSpec) -> Option<ReplicationView> {
    let (me, cluster) = node.id().zip(state.cluster.as_ref()).filter(|_| state.supports_protocol(3))?;
    let known = state.groups.get(&spec.name);
    let held =
        |id: NodeId| known?.ownerships.get(&id).filter(|instance| instance.stage == OwnershipStage::Held);
    let owners = execution::replicas::possible_owners(state, spec);
    let prefix = format!("{}/", spec.name);
    let addresses = |member: &model::stored::NodeRecord| {
        member.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect()
    };
    let peer = |id: &NodeId| {
        let member = state.nodes.get(id).filter(|_| *id != me)?;
        let is_ready = !member.readiness.resources.keys().any(|path| path.starts_with(&prefix));
        Some(Peer {
            id: *id,
            name: member.name.to_string(),
            addresses: addresses(member),
            is_up: node.is_up(*id) && held(*id).is_some(),
            is_fit: is_ready && member.intent == NodeIntent::Active,
            is_move_target: known.is_some_and(|known| known.move_target == Some(*id)),
        })
    };
    // Only data nodes have the CA's key; a witness does not.
    let material = format!("{}\0{}", cluster.ca_key.expose_secret(), spec.name);
    let password = blake3::Hash::from_bytes(blake3::derive_key(PASSWORD_CONTEXT, material.as_bytes()));
    Some(ReplicationView {
        me,
        addresses: state.nodes.get(&me).map(addresses).unwrap_or_default(),
        record: state.replicas.get(&spec.name).cloned().unwrap_or_default(),
        designated: state
            .nodes
            .keys()
            .copied()
            .find(|id| held(*id).is_some_and(|own: &OwnershipRecord| own.primary)),
        peers: owners.iter().filter_map(peer).collect(),
        is_frozen: Maintenance::of_group(state, spec).is_some(),
        password: Secret::new(password.to_hex().as_str()),
    })
}

/// Handles a message from the instance on this node.
pub(super) fn handle_message(running: &Arc<LocalResources>, id: &ResourceId, message: ReplicationMessage) {
    let node = &running.node;
    match message {
        ReplicationMessage::Report(report) => {
            let obstacle = report.demotion_obstacle.clone();
            let is_new = with_runner(running, |runner| {
                let was_held = runner.has_demotion_obstacle(id);
                runner.set_replication_report(id, report);
                !was_held && runner.has_demotion_obstacle(id)
            });
            if let Some(reason) = obstacle.filter(|_| is_new == Some(true)) {
                let group = node.runtime_names().configured_group(&id.group).clone();
                node.log.raise(events::DemotionRefused { group, reason });
            }
        }
        ReplicationMessage::Request(request) => {
            if with_runner(running, |runner| runner.has_configured_data(id)) == Some(true) {
                propose_request(node, &id.group, request);
            }
        }
        ReplicationMessage::Reservation(change) => super::reservations::propose_change(running, id, change),
        ReplicationMessage::SlotsLost(slots) => {
            let group = node.runtime_names().configured_group(&id.group).clone();
            node.log.raise(events::LogicalSlotsLost { group, slots: slots.join(", ") });
        }
        ReplicationMessage::DataKept { path, reason } => {
            let group = node.runtime_names().configured_group(&id.group).clone();
            node.log.raise(events::ReplicaDataKept { group, path, reason });
        }
    }
}

/// Whether a call was a demotion after which the instance is still the primary.
pub(super) fn is_refused_demotion(verb: Verb, outcome: &Outcome) -> bool {
    verb == Verb::Demote && outcome.verdict == (CallVerdict::Running { role: Role::Primary })
}

/// Cancels a requested move, which would otherwise interrupt the service whenever the obstacle disappears.
pub(super) fn handle_refused_demotion(node: &Arc<LocalMember>, id: &ResourceId) {
    let Ok(state) = node.state() else { return };
    let group = state.runtime_names.configured_group(&id.group).clone();
    let is_leaving = |name: &GroupName| {
        state
            .groups
            .get(name)
            .and_then(|known| known.move_target)
            .is_some_and(|target| Some(target) != node.id())
    };
    // The move of a service with a volume is requested for both of its groups.
    let names = state.spec.groups.iter().map(|spec| &spec.name).filter(|name| is_leaving(name));
    for name in names.filter(|name| {
        **name == group || state.spec.volume_replicas_of(name).is_some_and(|it| it.name == group)
    }) {
        let (node, command) =
            (node.clone(), Command::SetGroup { group: name.clone(), change: GroupChange::Move(None) });
        scheduling::spawn(async move {
            if let Err(error) = node.write(Actor::Node(node.name().clone()), command).await {
                tracing::warn!(%error, "could not cancel the move");
            }
        });
    }
}

/// The instance repeats a request that has no effect, so a failure needs no handling.
fn propose_request(node: &Arc<LocalMember>, group: &GroupName, request: ReplicaRequest) {
    let Some(id) = node.id() else { return };
    let Ok(state) = node.state() else { return };
    let group = state.runtime_names.configured_group(group).clone();
    let Some(instance) = state.groups.get(&group).and_then(|known| known.ownerships.get(&id)) else { return };
    let command = Command::ChangeReplicas { group, node: id, generation: instance.generation, request };
    let node = node.clone();
    scheduling::spawn(async move {
        match node.write(Actor::Node(node.name().clone()), command).await {
            Ok(written) => node.catch_up(written.revision).await,
            Err(error) => tracing::debug!(%error, "could not change the replica record"),
        }
    });
}

//! Builds the view of the reservation records that a node's monitor acts on.

use crate::overview::node_name;
use model::NodeId;
use model::stored::{ClusterState, CopyStage};
use resource_api::ResourceId;
use resource_api::reservation::{FormerOwnerView, RecordView, ReservationView};

/// The view of node `me`; `None` before protocol 3.
#[must_use]
pub fn build_view(state: &ClusterState, me: NodeId) -> Option<ReservationView> {
    if !state.supports_protocol(3) {
        return None;
    }
    let records = state.reservations.iter().filter_map(|(group, resource, record)| {
        let own = state.groups.get(group)?.copies.get(&me).filter(|own| own.stage == CopyStage::Held)?;
        let is_fence = record.finished_in == Some(own.generation);
        Some(RecordView {
            id: ResourceId { group: group.clone(), resource: resource.clone() },
            version: record.version,
            token: record.token,
            fenced_disks: if is_fence { record.disks.clone() } else { Default::default() },
        })
    });
    let others = state.reservations.former_owners.iter().filter(|former| former.node != me);
    let former_owners = others.map(|former| FormerOwnerView {
        name: node_name(state, former.node)
            .map_or_else(|| format!("node number {}", former.node), Into::into),
        id: ResourceId { group: former.group.clone(), resource: former.resource.clone() },
        disks: former.disks.clone(),
    });
    let clones = state.spec.groups.iter().filter(|group| group.policy.clones.is_some());
    Some(ReservationView {
        version: state.reservations.version,
        records: records.collect(),
        untracked: clones.map(|group| group.name.clone()).collect(),
        former_owners: former_owners.collect(),
    })
}

//! Applies the reservation records: the view that a node's monitor acts on, and the resources that must not start.

use crate::overview::node_name;
use model::NodeId;
use model::desired::ResourceSpec;
use model::stored::{ClusterState, OwnershipStage};
use planner::{Degree, NotReady};
use resource_api::ResourceId;
use resource_api::reservation::{FormerOwnerView, RecordView, ReservationView};

/// The view of node `me`; `None` before protocol 3.
pub fn build_view(state: &ClusterState, me: NodeId) -> Option<ReservationView> {
    if !state.supports_protocol(3) {
        return None;
    }
    let records = state.reservations.iter().filter_map(|(group, resource, record)| {
        let own =
            state.groups.get(group)?.ownerships.get(&me).filter(|own| own.stage == OwnershipStage::Held)?;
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

/// The disk resources that have replaced one with a reservation while its former owner may still write. They would
/// mount the disk without preempting that node.
pub fn unfenced_replacements(state: &ClusterState) -> Vec<NotReady> {
    let preempts = |spec: &ResourceSpec| spec.kind.facts().reservation.is_some();
    let mut blocked = Vec::new();
    for former in &state.reservations.former_owners {
        let resources = state.spec.group(&former.group).map_or(&[][..], |group| &group.resources);
        if resources.iter().any(|spec| spec.name == former.resource && preempts(spec)) {
            continue;
        }
        let node = node_name(state, former.node).map_or_else(String::new, Into::into);
        blocked.extend(resources.iter().filter(|spec| spec.is_disk() && !preempts(spec)).map(|spec| NotReady {
            kind: spec.kind.clone(),
            resource: Some(format!("{}/{}", former.group, spec.name)),
            reason: format!(
                "{node} may still write to the disk of `{}`, and only a `physical-disk` preempts it; power {node} off \
                 and run `steadfast node confirm-down {node}`",
                former.resource
            ),
            degree: Degree::Unable,
        }));
    }
    blocked
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn disk_type_that_does_not_preempt_waits_for_the_former_owner() {
        let blocked = |resources: &[(&str, &str)]| {
            let resource =
                |(name, kind): &(&str, &str)| json!({"name": name, "type": kind, "exclusive": "process"});
            let state = json!({
                "spec": {"groups": [{"name": "shop", "resources": resources.iter().map(resource).collect::<Vec<_>>()}]},
                "reservations": {"former_owners": [
                    {"node": 1, "group": "shop", "generation": 1, "resource": "disk", "disks": ["lun"]}]},
            });
            let found = unfenced_replacements(&serde_json::from_value(state).unwrap());
            found.into_iter().filter_map(|blocked| blocked.resource).collect::<Vec<_>>()
        };
        assert_eq!(blocked(&[("disk", "ocf:heartbeat:Filesystem"), ("app", "process")]), ["shop/disk"]);
        assert_eq!(blocked(&[("data", "systemd:srv.mount")]), ["shop/data"]);
        assert!(blocked(&[("data", "physical-disk")]).is_empty());
        assert!(blocked(&[("disk", "physical-disk"), ("other", "ocf:heartbeat:Filesystem")]).is_empty());
    }
}

//! Compares the container images of the nodes, to determine which nodes are ready for a container.
//!
//! The reference is the image that runs on the group's owner, or else the one that its last owner has under the
//! configured name. The database keeps the report of a lost node, so the reference is still known when a successor is
//! chosen.

use model::desired::{GroupSpec, ResourceSpec, container_name};
use model::stored::{ClusterState, ImageRecord, NodeRecord, ReadinessDegree, ReadinessVerdict};
use std::collections::{BTreeMap, BTreeSet};

/// The number of characters of an image ID that `podman images` shows.
const SHORT_ID_LEN: usize = 12;

/// The containers for which a node is not ready because of their images, by `GROUP/RESOURCE`.
pub fn image_verdicts(state: &ClusterState, node: &NodeRecord) -> BTreeMap<String, ReadinessVerdict> {
    let containers = containers_of_node(state, node);
    let verdicts = containers.filter_map(|(group, resource)| {
        let image = resource.container_image()?;
        let started = started_image(state, group, resource).map(|(_, id)| id);
        if started.is_some() && started == image_id(node, image) {
            return None;
        }
        let verdict = compare(image, node, reference_node(state, group))?;
        Some((format!("{}/{}", group.name, resource.name), verdict))
    });
    verdicts.collect()
}

/// A container whose image name has been moved since it started, so that its next start would use an untried image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplacedImage<'s> {
    pub group: &'s GroupSpec,
    /// The container.
    pub resource: &'s ResourceSpec,
    /// The two IDs, and the remedy.
    pub reason: String,
}

/// The running containers that a node would start from another image, although it agrees with the owner about the name.
pub fn replaced_images<'s>(
    state: &'s ClusterState,
    node: &'s NodeRecord,
) -> impl Iterator<Item = ReplacedImage<'s>> {
    containers_of_node(state, node).filter_map(move |(group, resource)| {
        let is_running = state.groups.get(&group.name).is_some_and(|record| !record.ownerships.is_empty());
        let (image, (owner, started)) = (resource.container_image()?, started_image(state, group, resource)?);
        let own = image_id(node, image).filter(|own| is_running && *own != started)?;
        compare(image, node, Some(owner)).is_none().then_some(())?;
        let (own, started, owner) = (short_id(own), short_id(started), &owner.name);
        let reason = format!(
            "image {image} has ID {own}, but the container on {owner} runs {started}; to try the new image, run \
             `steadfast resource restart {}/{}`; to keep the old one, run `podman tag {started} {image}` on every node",
            group.name, resource.name
        );
        Some(ReplacedImage { group, resource, reason })
    })
}

/// The reference node, and the ID of the image from which it last started the container.
fn started_image<'s>(
    state: &'s ClusterState,
    group: &GroupSpec,
    resource: &ResourceSpec,
) -> Option<(&'s NodeRecord, &'s str)> {
    let owner = reference_node(state, group)?;
    let started = owner.capabilities.started_images.get(&podman_name(state, group, resource))?;
    (resource.container_image() == Some(&started.name)).then_some((owner, &started.id))
}

/// Podman's names of the containers for which a node is the reference.
pub fn reference_containers(state: &ClusterState, node: &NodeRecord) -> BTreeSet<String> {
    let own = containers_of_node(state, node).filter(|(group, _)| {
        reference_node(state, group).is_some_and(|reference| reference.name == node.name)
    });
    own.map(|(group, resource)| podman_name(state, group, resource)).collect()
}

fn podman_name(state: &ClusterState, group: &GroupSpec, resource: &ResourceSpec) -> String {
    let names = &state.runtime_names;
    container_name(
        names.runtime_group(&group.name).as_str(),
        names.runtime_resource(&group.name, &resource.name).as_str(),
    )
}

fn image_id<'n>(node: &'n NodeRecord, image: &str) -> Option<&'n str> {
    match node.capabilities.images.get(image)? {
        ImageRecord::Id(id) => Some(id),
        ImageRecord::Missing | ImageRecord::Unreadable(_) => None,
    }
}

fn short_id(id: &str) -> String {
    id.chars().take(SHORT_ID_LEN).collect()
}

/// The containers of the groups that a node may own.
pub fn containers_of_node<'s>(
    state: &'s ClusterState,
    node: &'s NodeRecord,
) -> impl Iterator<Item = (&'s GroupSpec, &'s ResourceSpec)> {
    let may_own = move |group: &&GroupSpec| {
        group.possible_owners.is_empty() || group.possible_owners.contains(&node.name)
    };
    state.spec.groups.iter().filter(may_own).flat_map(|group| {
        group
            .resources
            .iter()
            .filter(|resource| resource.is_container())
            .map(move |resource| (group, resource))
    })
}

/// The node with the oldest ownership of the group, or else its last owner.
fn reference_node<'s>(state: &'s ClusterState, group: &GroupSpec) -> Option<&'s NodeRecord> {
    let record = state.groups.get(&group.name)?;
    let owner = record.ownerships.iter().min_by_key(|(_, copy)| copy.generation).map(|(id, _)| *id);
    state.nodes.get(&owner.or(record.data_node)?)
}

/// Returns `None` if the node has the right image, or has not reported yet.
fn compare(image: &str, node: &NodeRecord, reference: Option<&NodeRecord>) -> Option<ReadinessVerdict> {
    let expected = reference.and_then(|reference| Some((&reference.name, image_id(reference, image)?)));
    let name = &node.name;
    let remedy = || match expected {
        Some((source, _)) => format!("on {source}, run `podman save {image} | ssh {name} podman load`"),
        None => format!("on {name}, run `podman pull {image}`, or build or load the image"),
    };
    let (degree, reason) = match node.capabilities.images.get(image)? {
        ImageRecord::Missing => (ReadinessDegree::Unable, format!("image {image} is missing; {}", remedy())),
        ImageRecord::Unreadable(error) => {
            let check = format!("on {name}, run `podman image inspect {image}`");
            (ReadinessDegree::NotReady, format!("image {image} cannot be inspected: {error}; {check}"))
        }
        ImageRecord::Id(id) => {
            let (source, other) = expected.filter(|(_, expected)| *expected != id)?;
            let ids = format!("has ID {}, but {} on {source}", short_id(id), short_id(other));
            (
                ReadinessDegree::NotReady,
                format!("image {image} {ids}; if {source} has the right one, {}", remedy()),
            )
        }
    };
    Some(ReadinessVerdict { degree, reason })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{overview, takeover_wait};
    use lease::Wait;
    use model::NodeId;
    use model::stored::GateKind;
    use serde_json::{Value, json};

    const IMAGE: &str = "localhost/shop:1";

    /// Two nodes with these images and an eBPF gate. n1 owns a container with these volumes.
    fn cluster(images: [Value; 2], volumes: &[&str]) -> ClusterState {
        let time = "2026-01-01T00:00:00.000Z";
        let node = |name: &str, image: Value| {
            let capabilities =
                json!({"gate": "bpf", "cgroup_gate": true, "storage": {}, "images": {IMAGE: image}});
            json!({"name": name, "endpoints": [], "certificate": "", "protocol": {"min": 3, "max": 3},
                "software": "1.0.0", "joined": time, "confirmed": true, "means": capabilities})
        };
        let resource = json!({"name": "app", "type": "container", "exclusive": "process",
            "policy": {"default_exclusive": true}, "parameters": {"image": IMAGE, "volumes": volumes}});
        let copy = json!({"generation": 1, "stage": "held", "since": time,
            "needs": [{"resource": "app", "exclusive": "process"}]});
        let [first, second] = images;
        let state = json!({
            "nodes": {"1": node("n1", first), "2": node("n2", second)},
            "spec": {"groups": [{"name": "web", "resources": [resource]}]},
            "groups": {"web": {"copies": {"1": copy}, "home": 1}},
        });
        serde_json::from_value(state).unwrap()
    }

    fn verdict(state: &ClusterState, node: &str) -> Option<(ReadinessDegree, String)> {
        let member = state.nodes.values().find(|member| member.name.as_str() == node).unwrap();
        image_verdicts(state, member).remove("web/app").map(|verdict| (verdict.degree, verdict.reason))
    }

    #[test]
    fn standby_needs_the_image_of_the_owner() {
        let standby = |image: Value| verdict(&cluster([json!({"id": "aa"}), image], &[]), "n2");
        let remedy = "on n1, run `podman save localhost/shop:1 | ssh n2 podman load`";
        assert_eq!(standby(json!({"id": "aa"})), None);
        let missing = format!("image {IMAGE} is missing; {remedy}");
        assert_eq!(standby(json!("missing")), Some((ReadinessDegree::Unable, missing)));
        let differs = format!("image {IMAGE} has ID bb, but aa on n1; if n1 has the right one, {remedy}");
        assert_eq!(standby(json!({"id": "bb"})), Some((ReadinessDegree::NotReady, differs)));
        assert_eq!(standby(json!({"unreadable": "error"})).unwrap().0, ReadinessDegree::NotReady);
    }

    #[test]
    fn image_that_runs_is_the_reference() {
        let with_running = |tags: [&str; 2]| {
            let mut state = cluster(tags.map(|id| json!({"id": id})), &[]);
            let started = model::stored::StartedImage { name: IMAGE.to_owned(), id: "aa".to_owned() };
            let owner = state.nodes.values_mut().next().unwrap();
            owner.capabilities.started_images.insert("steadfast-web-app".to_owned(), started);
            let replaced = state.nodes.values().map(|node| replaced_images(&state, node).count());
            (replaced.collect::<Vec<_>>(), verdict(&state, "n2").is_some())
        };
        assert_eq!(with_running(["aa", "aa"]), (vec![0, 0], false));
        assert_eq!(with_running(["bb", "bb"]), (vec![1, 1], false), "pulled on all nodes");
        assert_eq!(with_running(["bb", "aa"]), (vec![1, 0], false), "pulled on the owner");
        assert_eq!(with_running(["aa", "bb"]), (vec![0, 0], true), "pulled on the standby");
    }

    #[test]
    fn last_owner_remains_the_reference() {
        let mut state = cluster([json!({"id": "aa"}), json!({"id": "bb"})], &[]);
        state.groups.values_mut().for_each(|record| record.ownerships.clear());
        assert!(verdict(&state, "n1").is_none() && verdict(&state, "n2").is_some());
        state.groups.clear();
        assert_eq!(verdict(&state, "n2"), None, "a group that never ran has no reference");
    }

    #[test]
    fn owner_without_the_image_is_no_reference() {
        let state = cluster([json!("missing"), json!({"id": "bb"})], &[]);
        assert!(verdict(&state, "n1").unwrap().1.contains("podman pull"));
        assert_eq!(verdict(&state, "n2"), None);
    }

    fn is_taken_over(state: &ClusterState) -> bool {
        let (group, record) = state.groups.first_key_value().unwrap();
        let wait =
            takeover_wait::compute_takeover_wait(state, group, NodeId(1), &record.ownerships[&NodeId(1)]);
        matches!(wait, Wait::For(_)) && overview::data_node(state, &state.spec.groups[0], record).is_none()
    }

    #[test]
    fn takeover_requires_the_ebpf_gate_and_no_local_or_shared_data() {
        let with_volumes = |volumes: &[&str]| cluster([json!({"id": "aa"}), json!({"id": "aa"})], volumes);
        assert!(is_taken_over(&with_volumes(&["/etc/shop:/etc/shop:ro"])));
        assert!(!is_taken_over(&with_volumes(&["/var/lib/shop:/data"])));
        assert!(!is_taken_over(&with_volumes(&["/run/podman:/run/podman:ro"])));

        let mut nftables = with_volumes(&[]);
        let capabilities = &mut nftables.nodes.get_mut(&NodeId(1)).unwrap().capabilities;
        (capabilities.gate, capabilities.cgroup_gate) = (Some(GateKind::Nftables), false);
        assert!(!is_taken_over(&nftables));

        let mut shared = with_volumes(&[]);
        for member in shared.nodes.values_mut() {
            member.capabilities.storage.as_mut().unwrap().unused.insert("naa.1".to_owned());
        }
        assert!(!is_taken_over(&shared));
    }
}

//! Converts the saved output of `status --json` to the planner's view.
//!
//! Only `nodes` is required. Missing fields take the planner's defaults and unknown fields are ignored, because the
//! file may come from an older or newer version, or may have had secrets removed. Values that cannot be interpreted
//! are reported in notes rather than guessed.

use crate::failure::CliError;
use api::{GroupStatus, NodeState, ReplicaState, TiebreakerLocation, TiebreakerSummary};
use model::desired::{ClusterSpec, GroupSpec};
use model::{GroupName, NodeName, ResourceName};
use planner::{Degree, GroupView, InstanceView, NodeAvailability, NodeView, NotReady, State, Takeover, View};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// The fields of a status that planning needs.
#[derive(Debug, Deserialize)]
pub(super) struct Snapshot {
    /// The cluster's name.
    #[serde(default)]
    pub(super) cluster: Option<String>,
    /// The time at which the status was taken.
    #[serde(default)]
    pub(super) as_of: Option<String>,
    #[serde(default)]
    stopped: bool,
    nodes: Vec<Node>,
    #[serde(default)]
    groups: Vec<Group>,
    #[serde(default)]
    quorum: Quorum,
}

#[derive(Debug, Default, Deserialize)]
struct Quorum {
    /// `w1 at 10.0.0.9:7400: up, votes`.
    #[serde(default)]
    witness: Option<String>,
    #[serde(default)]
    votes: u32,
}

#[derive(Debug, Deserialize)]
struct Node {
    name: NodeName,
    #[serde(default)]
    state: Option<NodeState>,
    #[serde(default)]
    lease_remaining_ms: Option<u64>,
    #[serde(default)]
    voter: bool,
    #[serde(default)]
    not_ready: Vec<NotReadyEntry>,
    #[serde(default)]
    lowered: Vec<NotReadyEntry>,
    #[serde(default)]
    attributes: BTreeMap<String, String>,
    #[serde(default)]
    networks: Vec<NodeAddress>,
}

/// A node's address on a network. Networks have no names, and are matched between nodes by position.
#[derive(Debug, Deserialize)]
struct NodeAddress {
    address: String,
}

#[derive(Debug, Deserialize)]
struct NotReadyEntry {
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    resource: Option<String>,
    #[serde(default)]
    group: Option<String>,
    #[serde(default)]
    degree: api::ReadinessLevel,
    #[serde(default)]
    reason: String,
}

#[derive(Debug, Deserialize)]
struct Group {
    name: String,
    #[serde(default)]
    state: Option<String>,
    /// The nodes in `owner`; `None` if the field is absent.
    #[serde(default, deserialize_with = "split_owner")]
    owner: Option<Vec<NodeName>>,
    #[serde(default)]
    owners: Vec<NodeName>,
    #[serde(default)]
    primaries: Option<Vec<NodeName>>,
    #[serde(default)]
    resources: Option<Vec<Resource>>,
    #[serde(default)]
    replication: Option<Vec<Replica>>,
}

#[derive(Debug, Deserialize)]
struct Replica {
    node: NodeName,
    #[serde(default)]
    state: Option<ReplicaState>,
    #[serde(default)]
    in_sync: Option<bool>,
}

impl Group {
    /// The owners, with the primary first. `owner` takes precedence: every version writes it, and a user may edit it.
    fn owners(&self) -> &[NodeName] {
        self.owner.as_ref().unwrap_or(&self.owners)
    }
}

#[derive(Debug, Deserialize)]
struct Resource {
    name: String,
    #[serde(default)]
    state: Option<String>,
}

/// Deserializes `n1` or `n1, n2` as a list of nodes.
fn split_owner<'de, D: Deserializer<'de>>(given: D) -> Result<Option<Vec<NodeName>>, D::Error> {
    let text = Option::<String>::deserialize(given)?.unwrap_or_default();
    GroupStatus::split_owner(&text).map(|name| name.parse().map(Some).map_err(D::Error::custom)).collect()
}

/// Parses a status. `name` is the file name for use in messages.
pub(super) fn parse(text: &str, name: &str) -> Result<Snapshot, CliError> {
    let invalid = || {
        CliError::new(format!("{name} is not valid output of `steadfast status --json`"))
            .next("steadfast status --json > state.json, on a node")
    };
    let snapshot: Snapshot = serde_json::from_slice(text.as_bytes()).map_err(|error| {
        let place = format!(" at line {} column {}", error.line(), error.column());
        let why = error.to_string();
        invalid().because(format!(
            "{name}:{}:{}: {}",
            error.line(),
            error.column(),
            why.strip_suffix(&place).unwrap_or(&why)
        ))
    })?;
    let mut nodes = BTreeSet::new();
    if let Some(duplicate) = snapshot.nodes.iter().find(|node| !nodes.insert(&node.name)) {
        return Err(invalid().because(format!("the status has two nodes named `{}`", duplicate.name)));
    }
    let mut groups = BTreeSet::new();
    if let Some(duplicate) = snapshot.groups.iter().find(|group| !groups.insert(&group.name)) {
        return Err(invalid().because(format!("the status has two groups named `{}`", duplicate.name)));
    }
    Ok(snapshot)
}

/// The states of a group's resources, which a status gives once for all of its nodes.
fn resource_states(
    group: &Group,
    name: &GroupName,
    spec: &ClusterSpec,
    notes: &mut Vec<String>,
) -> BTreeMap<ResourceName, State> {
    let configured = spec.group(name).map(|group| &*group.resources).unwrap_or_default();
    let Some(reported) = &group.resources else {
        let of_group = parse_resource_state(group.state.as_deref(), &group.name, notes);
        return configured.iter().map(|resource| (resource.name.clone(), of_group)).collect();
    };
    let mut states = BTreeMap::new();
    for resource in reported {
        let path = format!("{name}/{}", resource.name);
        match configured.iter().find(|known| known.name.as_str() == resource.name) {
            Some(known) => {
                states.insert(
                    known.name.clone(),
                    parse_resource_state(resource.state.as_deref(), &path, notes),
                );
            }
            None => notes.push(format!("resource `{path}` is not in the file and is ignored")),
        }
    }
    states
}

impl Snapshot {
    /// Builds the view at time `as_of_ms`, with a note for each value that could not be interpreted.
    pub(super) fn to_view(&self, spec: &ClusterSpec, as_of_ms: u64) -> (View, Vec<String>) {
        let mut notes = Vec::new();
        let nodes = self.nodes.iter().map(|node| NodeView {
            availability: parse_node_state(node, &mut notes),
            not_ready: node
                .not_ready
                .iter()
                .chain(&node.lowered)
                .flat_map(|entry| to_planner_not_ready(entry, spec))
                .collect(),
            attributes: node.attributes.clone(),
            networks: node_addresses(node),
            ..NodeView::new(node.name.clone(), NodeAvailability::Up)
        });
        let nodes = nodes.collect();
        let mut groups = BTreeMap::new();
        for group in &self.groups {
            let name = group.name.parse::<GroupName>().ok().filter(|name| spec.group(name).is_some());
            let Some(name) = name else {
                let what = format!("group `{}` is not in the file and is ignored", group.name);
                notes.push(what);
                continue;
            };
            groups.insert(name.clone(), self.group_view(group, &name, spec, as_of_ms, &mut notes));
        }
        let only_voter =
            self.nodes.iter().find(|node| node.voter && self.quorum.votes == 1).map(|node| node.name.clone());
        let (witness, stopped) = (self.witness_addresses(), self.stopped);
        (View { nodes, groups, only_voter, witness, stopped, ..View::default() }, notes)
    }

    /// Returns the witness's address by network, or an empty map unless the witness is up.
    fn witness_addresses(&self) -> BTreeMap<String, IpAddr> {
        match self.quorum.witness.as_deref().and_then(TiebreakerSummary::parse) {
            Some(TiebreakerSummary {
                location: TiebreakerLocation::Witness(Some(endpoint)),
                is_up: true,
                ..
            }) => BTreeMap::from([("1".to_owned(), endpoint.ip())]),
            _ => BTreeMap::new(),
        }
    }

    fn group_view(
        &self,
        group: &Group,
        name: &GroupName,
        spec: &ClusterSpec,
        as_of_ms: u64,
        notes: &mut Vec<String>,
    ) -> GroupView {
        if group.owners().is_empty() {
            return GroupView::default();
        }
        let resources = resource_states(group, name, spec, notes);
        // A status of version 0.1.0 names no roles: there the first owner is the primary.
        let has_primary = spec.group(name).is_some_and(GroupSpec::has_primaries)
            && resources.values().all(|state| state.is_serving());
        let instances = group.owners().iter().enumerate().map(|(index, owner)| {
            let primary =
                has_primary && group.primaries.as_ref().map_or(index == 0, |all| all.contains(owner));
            InstanceView {
                node: owner.clone(),
                owned: true,
                takeover: self.takeover(owner, as_of_ms),
                primary,
                chosen: false,
                // A status has no promotion scores. Beside a primary, every replica is assumed to have one.
                promotion: (has_primary && group.primaries.as_ref().is_none_or(|all| !all.is_empty()))
                    .then_some(0),
                resources: resources.clone(),
            }
        });
        let mut view = GroupView { instances: instances.collect(), ..GroupView::default() };
        let promotes_stale = spec.group(name).is_some_and(GroupSpec::promotes_stale);
        restrict_promotions(&mut view, group.replication.as_deref().unwrap_or_default(), promotes_stale);
        view
    }

    /// Returns when another node may take over the groups of `owner`, based on its remaining lease.
    fn takeover(&self, owner: &NodeName, as_of_ms: u64) -> Takeover {
        let node = self.nodes.iter().find(|node| node.name == *owner);
        let lease_ms = node.and_then(|node| node.lease_remaining_ms).filter(|lease_ms| *lease_ms > 0);
        lease_ms.map_or(Takeover::Now, |lease_ms| Takeover::At(as_of_ms.saturating_add(lease_ms)))
    }
}

/// Where the cluster tracks the replicas, only a running one that is in sync has a promotion score.
fn restrict_promotions(view: &mut GroupView, replicas: &[Replica], promotes_stale: bool) {
    for instance in view.instances.iter_mut().filter(|instance| !instance.primary) {
        let Some(replica) = replicas.iter().find(|replica| replica.node == instance.node) else { continue };
        let Some(in_sync) = replica.in_sync else { continue };
        let is_running =
            matches!(replica.state, None | Some(ReplicaState::Streaming | ReplicaState::Disconnected));
        instance.promotion = (in_sync && is_running).then_some(0);
        if instance.promotion.is_none() {
            let (node, reason) = (&replica.node, if is_running { "is not in sync" } else { "is not ready" });
            view.replication.vetoes.insert(node.clone(), format!("the replica on {node} {reason}"));
            view.replication.last_resort.extend((promotes_stale && is_running).then(|| node.clone()));
        }
    }
}

fn parse_node_state(node: &Node, notes: &mut Vec<String>) -> NodeAvailability {
    match node.state {
        None | Some(NodeState::Up) => NodeAvailability::Up,
        Some(NodeState::Down | NodeState::Refusing) => NodeAvailability::Down,
        Some(NodeState::Joining) => NodeAvailability::Joining,
        Some(NodeState::Paused) => NodeAvailability::Paused,
        Some(NodeState::Draining) => NodeAvailability::Draining,
        Some(NodeState::Maintenance) => NodeAvailability::Maintenance,
        Some(NodeState::Isolated) => NodeAvailability::Isolated,
        Some(NodeState::Other(other)) => {
            notes.push(format!("node {} has unknown state `{other}`; treating it as down", node.name));
            NodeAvailability::Down
        }
    }
}

/// Returns the node's addresses by network number. An address that cannot be parsed is skipped.
fn node_addresses(node: &Node) -> BTreeMap<String, IpAddr> {
    let address = |text: &str| {
        let endpoint = text.parse::<SocketAddr>().map(|endpoint| endpoint.ip());
        endpoint.ok().or_else(|| text.parse().ok())
    };
    let numbered = node.networks.iter().zip(1..);
    numbered
        .filter_map(|(entry, number): (_, u32)| Some((number.to_string(), address(&entry.address)?)))
        .collect()
}

/// Parses a resource state, including states that `status` may report in a future version.
fn parse_resource_state(word: Option<&str>, what: &str, notes: &mut Vec<String>) -> State {
    match word {
        None | Some("offline") => State::Offline,
        Some("online") => State::Online,
        Some("pending" | "starting") => State::Starting,
        Some("stopping") => State::Stopping,
        Some("changed") => State::Changed,
        Some("failed" | "partial") => State::Failed,
        Some("stop_failed" | "stop-failed") => State::StopFailed,
        Some("unknown") => State::Unknown,
        Some(other) => {
            notes.push(format!("{what} has unrecognized state `{other}`; treating it as unknown"));
            State::Unknown
        }
    }
}

fn to_planner_degree(level: api::ReadinessLevel) -> Degree {
    match level {
        api::ReadinessLevel::Lowered => Degree::Lowered,
        api::ReadinessLevel::NotReady => Degree::NotReady,
        api::ReadinessLevel::Unable | api::ReadinessLevel::Other(_) => Degree::Unable,
    }
}

/// Converts a not-ready entry. The planner always needs `GROUP/RESOURCE`, but a status may omit the group.
fn to_planner_not_ready(entry: &NotReadyEntry, spec: &ClusterSpec) -> Vec<NotReady> {
    let Ok(kind) = entry.kind.parse::<model::TypeName>() else { return Vec::new() };
    let degree = to_planner_degree(entry.degree);
    let not_ready_for =
        |resource| NotReady { kind: kind.clone(), resource, reason: entry.reason.clone(), degree };
    let Some(name) = &entry.resource else { return vec![not_ready_for(None)] };
    if let Some(group) = &entry.group {
        return vec![not_ready_for(Some(format!("{group}/{name}")))];
    }
    let named = spec.groups.iter().flat_map(|group| {
        let path = |resource: &model::desired::ResourceSpec| format!("{}/{}", group.name, resource.name);
        group.resources.iter().map(move |resource| (resource, path(resource)))
    });
    let matching = named
        .filter(|(resource, path)| resource.kind == kind && (resource.name.as_str() == name || path == name));
    matching.map(|(_, path)| not_ready_for(Some(path))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn owner_takes_precedence_over_owners() {
        let owners = |group| from_value::<Group>(group).map(|group| json!(group.owners()));
        assert_eq!(owners(json!({ "name": "g", "owners": ["n2", "n1"] })).unwrap(), json!(["n2", "n1"]));
        assert_eq!(owners(json!({ "name": "g", "owner": "n3", "owners": ["n2"] })).unwrap(), json!(["n3"]));
        assert_eq!(owners(json!({ "name": "g", "owner": null, "owners": ["n2"] })).unwrap(), json!([]));
        assert!(owners(json!({ "name": "g", "owners": ["Bad Name"] })).is_err());
    }
}

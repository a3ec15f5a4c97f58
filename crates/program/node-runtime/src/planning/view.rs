//! The planner's input, made of the database, the heartbeats and the reports of nodes.

use super::now;
use crate::node::Node;
use execution::Reports;
use model::stored::{ClusterState, CopyRecord, NodeIntent, NodeRecord, ReadinessDegree};
use model::{GroupName, NodeId, ResourceName};
use planner::{Degree, NodeView, NotReady, Standing, Takeover, View};
use resource_api::Note;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Everything that is known here.
pub fn view(node: &Node, state: &ClusterState, reports: &Reports) -> View {
    let occupied = occupied(node, state, reports);
    let mut attributes = attributes(node);
    let nodes = standings(node, state).map(|(id, record, standing)| NodeView {
        not_ready: not_ready(state, record)
            .chain(execution::overview::not_ready(state, reports, id))
            .chain(occupied.iter().cloned())
            .collect(),
        networks: networks(node, id, record),
        attributes: stored_attributes(state, record)
            .chain(attributes.remove(record.name.as_str()).unwrap_or_default())
            .collect(),
        ..NodeView::new(record.name.clone(), standing)
    });
    let standing = standings(node, state).map(|(id, _, standing)| (id, standing)).collect();
    let takeover = |group: &GroupName, owner: NodeId, _: &CopyRecord| {
        if node.is_up(owner) {
            return Takeover::Now;
        }
        match node.leading.leases.takeover(node, state, group, owner) {
            Takeover::Never(why) if node.leading.fences.will_fence(state, owner) => {
                Takeover::Never(format!("{why}; its fence device is asked to switch it off"))
            }
            takeover => takeover,
        }
    };
    let groups = execution::overview::groups(state, reports, &standing, takeover);
    let witness = state.witnesses.iter().filter(|(id, _)| node.is_up(**id));
    // A place is met on the networks of the node itself.
    let met_at = |id: NodeId, record: &NodeRecord| match &record.place {
        None => networks(node, id, record),
        Some(_) => {
            node.id().and_then(|own| Some(networks(node, own, state.nodes.get(&own)?))).unwrap_or_default()
        }
    };
    let witness = witness.flat_map(|(id, record)| met_at(*id, record)).collect();
    let only_voter = only_voter(node, state);
    View {
        now: now(),
        nodes: nodes.collect(),
        groups,
        old_defaults: !state.speaks(2),
        witness,
        only_voter,
        ..View::default()
    }
}

/// The one of two nodes that has the only vote.
fn only_voter(node: &Node, state: &ClusterState) -> Option<model::NodeName> {
    let voters = (state.nodes.len() == 2).then(|| node.standing())??.voters;
    let voter = voters.first().filter(|_| voters.len() == 1)?;
    state.nodes.get(voter).map(|record| record.name.clone())
}

/// The attributes of the cluster that the file does not set for this node, then the node's own in the database.
fn stored_attributes<'s>(
    state: &'s ClusterState,
    record: &'s NodeRecord,
) -> impl Iterator<Item = (String, String)> {
    let is_in_file = |name: &String| {
        state.spec.nodes.iter().any(|it| it.name == record.name && it.attributes.contains_key(name))
    };
    let of_cluster = state.attributes.iter().filter(move |(name, _)| !is_in_file(name));
    of_cluster.chain(&record.attributes).map(|(name, value)| (name.clone(), value.clone()))
}

/// The attributes that agents set, by node.
pub fn attributes(node: &Node) -> BTreeMap<String, BTreeMap<String, String>> {
    let mut all: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
    for note in node.monitors.notes() {
        if let Note::Attribute { node, name, value: Some(value), .. } = note {
            all.entry(node).or_default().insert(name, value);
        }
    }
    all
}

/// The resources that wait on every node for a disk or an address that another group still has.
pub fn occupied(node: &Node, state: &ClusterState, reports: &Reports) -> Vec<NotReady> {
    let takeover = |group: &GroupName, owner, one: &ResourceName| {
        node.leading.leases.takeover_of_resource(node, state, group, owner, one)
    };
    execution::occupied::occupied(state, reports, |id| node.is_up(id), takeover)
}

/// The members in the order of joining, and how each stands.
pub fn standings<'s>(
    node: &Node,
    state: &'s ClusterState,
) -> impl Iterator<Item = (NodeId, &'s NodeRecord, Standing)> {
    let has_quorum = node.quorum().has;
    state.nodes.iter().map(move |(id, record)| (*id, record, standing(node, state, has_quorum, *id, record)))
}

/// How a member stands.
pub fn standing(
    node: &Node,
    state: &ClusterState,
    has_quorum: bool,
    id: NodeId,
    record: &NodeRecord,
) -> Standing {
    let drains = state.rollout.as_ref().is_some_and(|rollout| rollout.drains(id));
    match node.id() == Some(id) {
        _ if !record.confirmed => Standing::Joining,
        true if !has_quorum => Standing::Isolated,
        _ if !node.is_up(id) => Standing::Down,
        _ if node.leading.is_leaving(id) => Standing::Draining,
        _ => match record.intent {
            // It joined with other components than the ones that were validated.
            _ if record.readiness.maintenance => Standing::Maintenance,
            _ if drains => Standing::Draining,
            NodeIntent::Active => Standing::Up,
            NodeIntent::Paused => Standing::Paused,
            NodeIntent::Draining => Standing::Draining,
        },
    }
}

/// The networks that a member is on, by their numbers in the order of its file, which is the same on every
/// node; without those on which it is not heard just now.
fn networks(node: &Node, id: NodeId, record: &NodeRecord) -> BTreeMap<String, IpAddr> {
    let is_heard = |place: usize| node.id() == Some(id) || !node.is_up(id) || node.is_network_up(id, place);
    let all = record.endpoints.iter().enumerate().filter(|(place, _)| is_heard(*place));
    all.map(|(place, endpoint)| ((place + 1).to_string(), endpoint.0.ip())).collect()
}

fn not_ready<'s>(state: &'s ClusterState, record: &'s NodeRecord) -> impl Iterator<Item = NotReady> {
    let lost = record.types.iter().filter_map(|(kind, problem)| Some((kind, problem.as_ref()?)));
    let types = lost.map(|(kind, problem)| NotReady {
        kind: kind.clone(),
        resource: None,
        reason: problem.reason.clone(),
        degree: Degree::Unable,
    });
    types.chain(record.readiness.resources.iter().filter_map(|(path, verdict)| {
        let (group, name) = path.split_once('/')?;
        let of_file = state.spec.groups.iter().find(|one| one.name.as_str() == group)?;
        let resource = of_file.resources.iter().find(|one| one.name.as_str() == name)?;
        Some(NotReady {
            kind: resource.kind.clone(),
            resource: Some(path.clone()),
            reason: verdict.reason.clone(),
            degree: match verdict.degree {
                ReadinessDegree::Lowered => Degree::Lowered,
                ReadinessDegree::NotReady => Degree::NotReady,
                ReadinessDegree::Unable => Degree::Unable,
            },
        })
    }))
}

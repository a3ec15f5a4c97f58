//! Builds the response of `status` from this node's current knowledge. The only remote request is to the leader, for
//! the state of the groups, and it has a short timeout.

pub(crate) mod alarms;
mod arbitrated;
pub mod files;
pub mod groups;
mod migration;
mod readiness;
mod replication;

use crate::fence_devices::FenceDevices;
use crate::forecast::Forecaster;
use crate::heartbeat_sender::HeartbeatSender;
use crate::leader_state::LeaderState;
use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use crate::planning::{Planning, view};
use crate::reachability::ReachabilityWatch;
use crate::requirements::RequirementWatch;
use crate::running::LocalResources;
use crate::running::notes::collect_agent_attributes;
use crate::vote_state::is_fence;
use api::{
    Baseline, Database, DatabaseState, NetworkStatus, NodeState, NodeStatus, Quorum, Status,
    TiebreakerLocation, TiebreakerSummary, UpDown,
};
use model::NodeId;
use model::stored::{ClusterState, NodeRecord, RolloutState, SoftwareVersion};
use node_data::{clock, disk_space};
use peer_network::links::source_address_for;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use store::engine::EngineStopReason;

/// The subsystems whose state `status` shows.
pub struct StatusSources {
    node: Arc<LocalMember>,
    leading: Arc<LeaderState>,
    heartbeat_sender: Arc<HeartbeatSender>,
    fences: Arc<FenceDevices>,
    reachability: Arc<ReachabilityWatch>,
    running: Arc<LocalResources>,
    requirements: Arc<RequirementWatch>,
    planning: Arc<Planning>,
    forecaster: Arc<Forecaster>,
}

impl StatusSources {
    #[expect(clippy::too_many_arguments, reason = "one argument for each dependency")]
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        leading: &Arc<LeaderState>,
        heartbeat_sender: &Arc<HeartbeatSender>,
        fences: &Arc<FenceDevices>,
        reachability: &Arc<ReachabilityWatch>,
        running: &Arc<LocalResources>,
        requirements: &Arc<RequirementWatch>,
        planning: &Arc<Planning>,
        forecaster: &Arc<Forecaster>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            leading: leading.clone(),
            heartbeat_sender: heartbeat_sender.clone(),
            fences: fences.clone(),
            reachability: reachability.clone(),
            running: running.clone(),
            requirements: requirements.clone(),
            planning: planning.clone(),
            forecaster: forecaster.clone(),
        })
    }
}

/// The cluster status as seen from this node. The daemon adds the baseline generation and the alarms about it.
pub async fn status(overview: &Arc<StatusSources>) -> Status {
    status_with_groups(overview, groups::cluster_groups(overview).await)
}

/// The nodes of [`status`].
pub async fn node_statuses(
    overview: &Arc<StatusSources>,
) -> Result<Vec<NodeStatus>, crate::member::DatabaseClosed> {
    let known = groups::cluster_groups(overview).await?;
    Ok(status_with_groups(overview, Ok(known)).nodes)
}

/// As [`status`], with the given groups and without a remote request.
pub fn status_with_groups(
    overview: &Arc<StatusSources>,
    known: Result<groups::ClusterGroups, crate::member::DatabaseClosed>,
) -> Status {
    let node = &overview.node;
    // The status is served without the database too. It then lists no node, not even this one, by which
    // `Status::knows_cluster` distinguishes it from that of a cluster without groups.
    let (state, known) = known.and_then(|known| Ok((node.state()?, known))).unwrap_or_default();
    let quorum = node.quorum();
    let voters = node.raft_status().map(|raft_status| raft_status.voters).unwrap_or_default();
    let mut attributes = collect_agent_attributes(&overview.running);
    let name = |id: NodeId| node.members.name(id);
    let identity = node.identity.borrow().clone();
    Status {
        cluster: identity.map(|identity| identity.cluster_name.to_string()),
        revision: state.revision.0,
        node: node.name().to_string(),
        leader: quorum.leader.map(name),
        as_of: clock::wall().to_string(),
        profile: state.spec.profile.to_string().as_str().into(),
        version: SoftwareVersion::current().to_string(),
        membership: crate::member::phase::membership_status(node, &quorum),
        stopped: state.stopped,
        database: database_status(node),
        baseline: Baseline { generation: None, rollout: rollout_summary(&state) },
        nodes: view::node_availabilities(&overview.planning, &state)
            .map(|found| {
                node_status(overview, &state, found, &voters, attributes.remove(found.1.name.as_str()))
            })
            .collect(),
        alarms: alarms::collect_alarms(overview, &state, &quorum, &known),
        groups: known.groups,
        quorum: Quorum {
            has: quorum.has,
            votes: quorum.votes as u32,
            needed: quorum.needed as u32,
            present: quorum.present as u32,
            missing: quorum.missing.iter().copied().map(name).collect(),
            witness: tiebreaker_summary(node, &state),
        },
    }
}

/// A one-line summary of the tiebreaker. The CLI parses ` at ` and `: up` in it (`offline/snapshot.rs`), and
/// the console `: up`.
fn tiebreaker_summary(node: &LocalMember, state: &ClusterState) -> Option<String> {
    let (id, record) = state.witnesses.first_key_value()?;
    let raft_status = node.raft_status();
    let votes = raft_status.as_ref().is_some_and(|raft_status| raft_status.voters.contains(id));
    let (name, is_up) = (record.name.as_str(), node.is_up(*id));
    if let Some(place) = &record.place {
        let role = if votes { "votes when needed" } else { "standby (its vote is not needed now)" };
        let at = if is_fence(place) { "the fence devices" } else { place.at.as_str() };
        return Some(
            TiebreakerSummary { name, location: TiebreakerLocation::Passive(at), is_up, role }.to_string(),
        );
    }
    let role = if votes { "votes" } else { "standby (its vote is not needed now)" };
    let location = TiebreakerLocation::Witness(record.endpoints.first().map(|endpoint| endpoint.0));
    // The only voter acknowledges changes without the witness, from which `quorum force` would recover them.
    let only_voter = raft_status.filter(|raft_status| raft_status.voters.len() == 1);
    let copy = match only_voter.and_then(|leader| Some(leader.peers.get(id)?.matched >= leader.last_log)) {
        Some(true) => ", has all changes",
        Some(false) => ", lacks the latest changes",
        None => "",
    };
    Some(TiebreakerSummary { name, location, is_up, role: &format!("{role}{copy}") }.to_string())
}

/// A one-line summary of the rollout in progress.
fn rollout_summary(state: &ClusterState) -> Option<String> {
    let rollout = state.rollout.as_ref().filter(|rollout| !rollout.has_ended())?;
    let at = match (&rollout.state, &rollout.turn) {
        (RolloutState::Failed { failure, .. }, _) => format!("stopped: {}", failure.reason),
        (RolloutState::Paused { by }, None) => format!("paused by {by}"),
        (_, Some(turn)) => {
            let name = state.nodes.get(&turn.node).map_or("a node", |record| record.name.as_str());
            format!("{name} is {}", turn.stage)
        }
        _ => "waiting".to_owned(),
    };
    Some(format!(
        "{} ({}, {} of {} nodes done, {at})",
        rollout.id.0,
        rollout.purpose,
        rollout.done.len(),
        rollout.order.len()
    ))
}

fn database_status(node: &LocalMember) -> Database {
    let free_bytes = disk_space::free_bytes(node.dir.path());
    let (state, reason) = match &*node.obstacle.borrow() {
        MembershipObstacle::Unusable { problem, .. } => (DatabaseState::Unusable, Some(problem.clone())),
        MembershipObstacle::Diverged { .. } => {
            (DatabaseState::Unusable, Some(EngineStopReason::Diverged.to_string()))
        }
        MembershipObstacle::Stopped { problem } => (DatabaseState::Stopped, Some(problem.clone())),
        _ if node.id().is_none() => {
            (DatabaseState::None, Some("this node is not a member of a cluster".to_owned()))
        }
        MembershipObstacle::Evicted { .. } if node.engine().is_none() => {
            (DatabaseState::Stopped, Some("this node was evicted".to_owned()))
        }
        _ if node.engine().is_none() => {
            (DatabaseState::Stopped, Some("the database is being opened".to_owned()))
        }
        _ => (DatabaseState::Ok, None),
    };
    Database { state, reason, free_bytes }
}

fn node_status(
    overview: &StatusSources,
    state: &ClusterState,
    (id, record, availability): (NodeId, &NodeRecord, planner::NodeAvailability),
    voters: &BTreeSet<NodeId>,
    attributes: Option<BTreeMap<String, String>>,
) -> NodeStatus {
    let node = &overview.node;
    let is_local = node.id() == Some(id);
    // The status is the same for every role.
    let mut attributes = attributes.unwrap_or_default();
    attributes.iter_mut().for_each(|(name, value)| state.spec.hide_attribute(name, value));
    NodeStatus {
        name: record.name.to_string(),
        id: id.0,
        state: match node_state(availability) {
            NodeState::Down if node.current_refusals().contains_key(&id) && !node.quorum().has => {
                NodeState::Refusing
            }
            other => other,
        },
        voter: voters.contains(&id),
        lease_remaining_ms: is_local
            .then(|| overview.running.lease_remaining())
            .flatten()
            .map(|left| left.as_millis() as u64),
        last_seen_ms: node.last_seen(id).filter(|_| !is_local).map(|ago| ago.as_millis() as u64),
        networks: record
            .endpoints
            .iter()
            .enumerate()
            .map(|(network, endpoint)| NetworkStatus {
                address: endpoint.0.ip().to_string(),
                state: if network_up(overview, is_local, id, network) { UpDown::Up } else { UpDown::Down },
            })
            .collect(),
        not_ready: readiness::not_ready(state, record),
        lowered: readiness::deprioritized_resources(state, record),
        attributes,
        version: record.software.to_string(),
        failure_domain: state.spec.failure_domain(&record.name).map(ToString::to_string),
        joined: record.joined.to_string(),
    }
}

fn node_state(availability: planner::NodeAvailability) -> NodeState {
    match availability {
        planner::NodeAvailability::Up => NodeState::Up,
        planner::NodeAvailability::Paused => NodeState::Paused,
        planner::NodeAvailability::Draining => NodeState::Draining,
        planner::NodeAvailability::Maintenance => NodeState::Maintenance,
        planner::NodeAvailability::Joining => NodeState::Joining,
        planner::NodeAvailability::Isolated => NodeState::Isolated,
        planner::NodeAvailability::Down => NodeState::Down,
    }
}

/// Whether a network of a node is up. For another node, its heartbeats must arrive on that network. For this node, the
/// socket must be bound and, unless all other nodes are down, a heartbeat must arrive on it.
fn network_up(overview: &StatusSources, is_local: bool, id: NodeId, network: usize) -> bool {
    let node = &overview.node;
    if !is_local {
        return node.is_network_up(id, network);
    }
    let served = overview.heartbeat_sender.sockets.get(network).is_some_and(|socket| socket.lock().is_some());
    let own_ips: Vec<IpAddr> = node.config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
    let others = node.other_nodes();
    let any_peer_up = others.iter().any(|other| node.is_up(other.id));
    let is_reachable_here = others.iter().any(|other| {
        other.endpoints.iter().enumerate().any(|(theirs, endpoint)| {
            source_address_for(&own_ips, endpoint.0.ip()) == own_ips.get(network).copied()
                && node.is_network_up(other.id, theirs)
        })
    });
    served && (is_reachable_here || !any_peer_up)
}

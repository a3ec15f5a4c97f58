//! Builds the planner's [`View`] from the database, the nodes' reports and what this node observes of the members.

use super::reachability::Reach;
use crate::{Clock, Reports, occupied, overview, takeover_wait};
use lease::Wait;
use model::stored::{ClusterState, NodeIntent, NodeRecord, OwnershipRecord, OwnershipStage, ReadinessDegree};
use model::{GroupName, NodeId, NodeName, ResourceName};
use planner::{Degree, NodeAvailability, NodeView, NotReady, Now, Takeover, View};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Attributes by node name.
pub type NodeAttributes = BTreeMap<String, BTreeMap<String, String>>;

/// A snapshot of the members as one node observes them.
#[derive(Debug, Clone, Default)]
pub struct Observations {
    /// The observing node.
    pub me: Option<NodeId>,
    /// Whether the observing node has a quorum.
    pub has_quorum: bool,
    /// The current voters.
    pub voters: BTreeSet<NodeId>,
    /// The other members that are up, each with the indexes of the networks on which its heartbeats arrive.
    pub heartbeat_networks: BTreeMap<NodeId, BTreeSet<usize>>,
    /// The leader's verdicts. A node without an entry is reachable.
    pub reach: BTreeMap<NodeId, Reach>,
    /// The nodes that an unconfirmed `off` of a fence agent may still power off.
    pub endangered: BTreeSet<NodeId>,
    /// The lost nodes that are not fenced yet, because they may be booting after a cold start.
    pub awaited_boots: BTreeSet<NodeId>,
}

impl Observations {
    /// Whether a member is up and can be given orders.
    pub fn is_available(&self, id: NodeId) -> bool {
        let counts_as_down = self.reach.get(&id).is_some_and(|reach| reach.counts_as_down());
        self.me == Some(id) || self.heartbeat_networks.contains_key(&id) && !counts_as_down
    }

    /// The availability of a member, as the planner sees it.
    pub fn node_availability(
        &self,
        state: &ClusterState,
        reports: &Reports,
        id: NodeId,
        record: &NodeRecord,
    ) -> NodeAvailability {
        match record.intent {
            _ if !record.confirmed => NodeAvailability::Joining,
            _ if self.me == Some(id) && !self.has_quorum => NodeAvailability::Isolated,
            _ if !self.is_available(id) => NodeAvailability::Down,
            _ if reports.latest(id).is_some_and(|report| report.leaving) => NodeAvailability::Draining,
            // The node joined with components that differ from the baseline.
            _ if record.readiness.maintenance => NodeAvailability::Maintenance,
            _ if state.rollout.as_ref().is_some_and(|rollout| rollout.drains(id)) => {
                NodeAvailability::Draining
            }
            NodeIntent::Active if self.is_avoided(state, reports, id) => NodeAvailability::Paused,
            NodeIntent::Active => NodeAvailability::Up,
            NodeIntent::Paused => NodeAvailability::Paused,
            NodeIntent::Draining => NodeAvailability::Draining,
        }
    }

    /// Whether a node gets no new groups because it may lose power. The last nodes that could run groups still do.
    fn is_avoided(&self, state: &ClusterState, reports: &Reports, id: NodeId) -> bool {
        let is_alternative = |(other, record): (&NodeId, &NodeRecord)| {
            !self.endangered.contains(other)
                && self.node_availability(state, reports, *other, record) == NodeAvailability::Up
        };
        self.endangered.contains(&id) && state.nodes.iter().any(is_alternative)
    }

    pub(crate) fn impaired_nodes(&self) -> Vec<NodeId> {
        self.reach
            .iter()
            .filter(|(_, reach)| matches!(reach, Reach::Impaired(_)))
            .map(|(id, _)| *id)
            .collect()
    }

    /// The addresses of a member by network number. If it is up, networks without its heartbeats are omitted.
    fn network_addresses(&self, id: NodeId, record: &NodeRecord) -> BTreeMap<String, IpAddr> {
        let is_up =
            |index: usize| self.heartbeat_networks.get(&id).is_none_or(|networks| networks.contains(&index));
        let endpoints = record.endpoints.iter().enumerate().filter(|(index, _)| is_up(*index));
        endpoints.map(|(index, endpoint)| ((index + 1).to_string(), endpoint.0.ip())).collect()
    }
}

/// Queries whose results change while a plan is made, or are too expensive to collect for every poll. None of them has
/// a side effect.
pub trait Environment {
    /// The current time.
    fn clock(&self) -> Clock;

    /// The current time in the cluster's time zone.
    fn local_time(&self) -> Now;

    /// [`super::grants::Grantor::earliest_takeover`] at the current time. `group` is the runtime name.
    fn takeover_after(&self, group: &GroupName, owner: NodeId, wait: Wait) -> Takeover;

    /// Whether a fence device will be asked to power off this lost node.
    fn will_fence(&self, state: &ClusterState, node: NodeId) -> bool;

    /// The attributes that resource agents have set.
    fn agent_attributes(&self) -> NodeAttributes;
}

/// The inputs of a plan.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    /// The database. Read it after the reports, so that it is at least as new as they are.
    pub state: &'a ClusterState,
    /// The nodes' reports, [with the names](Reports::with_configured_names) of `state`.
    pub reports: &'a Reports,
    /// The members.
    pub observed: &'a Observations,
    /// Time, leases and fence devices.
    pub environment: &'a dyn Environment,
}

impl Inputs<'_> {
    /// The time at which `group` may be taken from `owner`.
    fn takeover(&self, group: &GroupName, owner: NodeId) -> Takeover {
        let Self { state, observed, environment, .. } = *self;
        if observed.is_available(owner) {
            return Takeover::Now;
        }
        match self.earliest_takeover(group, owner) {
            Takeover::Never(why) if observed.awaited_boots.contains(&owner) => Takeover::Never(format!(
                "{why}; the node is fenced unless it boots within {} of the cold start",
                model::HumanDuration(crate::fencing::COLD_START_GRACE_PERIOD)
            )),
            Takeover::Never(why) if environment.will_fence(state, owner) => {
                Takeover::Never(format!("{why}; the node is being fenced"))
            }
            takeover => takeover,
        }
    }

    /// The planner's input.
    pub fn build_view(&self) -> View {
        let Self { state, reports, observed, environment } = *self;
        let (standings, occupied) = (self.node_availabilities(), self.blocked_resources());
        let mut attributes = environment.agent_attributes();
        let nodes = state.nodes.iter().map(|(id, record)| NodeView {
            not_ready: self
                .unreachable_types(*id)
                .into_iter()
                .chain(recorded_not_ready(state, record))
                .chain(overview::not_ready(state, reports, *id))
                .chain(crate::replicas::list_foreign_volumes(state, *id))
                .chain(occupied.iter().cloned())
                .collect(),
            networks: observed.network_addresses(*id, record),
            interfaces: network_interfaces(record),
            attributes: stored_attributes(state, record)
                .chain(attributes.remove(record.name.as_str()).unwrap_or_default())
                .collect(),
            ..NodeView::new(record.name.clone(), observed.node_availability(state, reports, *id, record))
        });
        let nodes = nodes.map(|node| with_pending_checks(&state.spec, node)).collect();
        let takeover = |group: &GroupName, owner: NodeId, _: &OwnershipRecord| self.takeover(group, owner);
        let mut groups = overview::group_views(state, reports, &standings, takeover);
        for (group, resource) in occupied.iter().filter_map(NotReady::resource_names) {
            groups.entry(group).or_default().occupied.insert(resource);
        }
        let (witness, only_voter) = (self.witness_networks(), self.only_voter());
        View {
            now: environment.local_time(),
            nodes,
            groups,
            stopped: state.stopped,
            old_defaults: !state.supports_protocol(2),
            witness,
            only_voter,
            unconfirmed_old_nodes: crate::former_members::unconfirmed_old_nodes(state),
            imposed_drains: self.imposed_drains(),
            ..View::default()
        }
    }

    /// The nodes that would be draining even if an administrator resumed them.
    fn imposed_drains(&self) -> BTreeSet<NodeName> {
        let is_imposed = |id: NodeId| {
            self.reports.latest(id).is_some_and(|report| report.leaving)
                || self.state.rollout.as_ref().is_some_and(|rollout| rollout.drains(id))
        };
        let nodes =
            self.state.nodes.iter().filter(|(id, _)| is_imposed(**id) && self.state.supports_protocol(4));
        nodes.map(|(_, record)| record.name.clone()).collect()
    }

    /// The availability of every node.
    pub fn node_availabilities(&self) -> BTreeMap<NodeId, NodeAvailability> {
        let availability = |id, record| self.observed.node_availability(self.state, self.reports, id, record);
        self.state.nodes.iter().map(|(id, record)| (*id, availability(*id, record))).collect()
    }

    /// When another node may take over `owner`'s instance of a group.
    pub fn earliest_takeover(&self, group: &GroupName, owner: NodeId) -> Takeover {
        self.instance_record(group, owner)
            .map_or(Takeover::Now, |copy| self.takeover_of_instance(group, owner, copy))
    }

    /// The resources that cannot start on any node because another group or a lost node still holds their disk or address.
    pub fn blocked_resources(&self) -> Vec<NotReady> {
        let takeover = |group: &GroupName, owner: NodeId, resource: &ResourceName| {
            let Some(mut copy) = self.instance_record(group, owner).cloned() else { return Takeover::Now };
            copy.needs.retain(|need| need.resource == *resource);
            self.takeover_of_instance(group, owner, &copy)
        };
        let is_up = |id| self.observed.is_available(id);
        let mut blocked = occupied::blocked_resources(self.state, self.reports, is_up, takeover);
        blocked.extend(crate::reservations::unfenced_replacements(self.state));
        blocked.extend(crate::arbitrated::withheld::list_withheld(self.state));
        blocked
    }

    fn instance_record(&self, group: &GroupName, owner: NodeId) -> Option<&OwnershipRecord> {
        self.state.groups.get(group)?.ownerships.get(&owner)
    }

    fn takeover_of_instance(&self, group: &GroupName, owner: NodeId, copy: &OwnershipRecord) -> Takeover {
        let wait = takeover_wait::compute_takeover_wait(self.state, group, owner, copy);
        let may_withdraw =
            copy.stage == OwnershipStage::Held && self.state.reservations.records.contains_key(group);
        match self.environment.takeover_after(self.state.runtime_names.runtime_group(group), owner, wait) {
            // The revocation is newer than `state`, and the owner may have withdrawn its reservation in between.
            Takeover::Now if may_withdraw => Takeover::At(self.environment.clock().wall.unix_ms() + 1),
            takeover => takeover,
        }
    }

    /// Marks every resource type as unusable on an impaired node, which keeps its running resources but starts none.
    fn unreachable_types(&self, id: NodeId) -> Vec<NotReady> {
        let Some(Reach::Impaired(fault)) = self.observed.reach.get(&id) else { return Vec::new() };
        let reason = fault.describe("the leader", "this node");
        let resources = self.state.spec.groups.iter().flat_map(|group| &group.resources);
        let kinds: BTreeSet<_> = resources.map(|resource| &resource.kind).collect();
        let not_ready =
            |kind| NotReady { kind, resource: None, reason: reason.clone(), degree: Degree::Unable };
        kinds.into_iter().cloned().map(not_ready).collect()
    }

    fn witness_networks(&self) -> BTreeMap<String, IpAddr> {
        let Self { state, observed, .. } = self;
        let networks = |(id, record): (&NodeId, &NodeRecord)| match record.place {
            None => Some(observed.network_addresses(*id, record)),
            // A file share, cloud or disk witness is reached over the networks of this node.
            Some(_) => observed.me.and_then(|me| Some(observed.network_addresses(me, state.nodes.get(&me)?))),
        };
        state
            .witnesses
            .iter()
            .filter(|(id, _)| observed.is_available(**id))
            .filter_map(networks)
            .flatten()
            .collect()
    }

    /// In a two-node cluster with a single voter, the name of that voter.
    fn only_voter(&self) -> Option<NodeName> {
        let voters = &self.observed.voters;
        let voter = voters.first().filter(|_| voters.len() == 1 && self.state.nodes.len() == 2)?;
        self.state.nodes.get(voter).map(|record| record.name.clone())
    }
}

/// The interfaces of a member by network number.
fn network_interfaces(record: &NodeRecord) -> BTreeMap<String, String> {
    let interfaces =
        record.endpoints.iter().map(|endpoint| record.capabilities.interfaces.get(&endpoint.0.ip()));
    interfaces
        .zip(1..)
        .filter_map(|(name, number): (_, u32)| Some((number.to_string(), name?.clone())))
        .collect()
}

/// Adds the checks that run on the node and have not set their attribute yet.
fn with_pending_checks(spec: &model::desired::ClusterSpec, node: NodeView) -> NodeView {
    let names =
        spec.checks.iter().filter(|check| check.runs_on(&node.name)).map(|check| check.name.to_string());
    let pending_checks = names.filter(|name| !node.attributes.contains_key(name)).collect();
    NodeView { pending_checks, ..node }
}

/// The cluster-wide attributes that the configuration does not override for this node, then the node's stored ones.
fn stored_attributes<'s>(
    state: &'s ClusterState,
    record: &'s NodeRecord,
) -> impl Iterator<Item = (String, String)> {
    let is_configured = |name: &String| {
        state.spec.nodes.iter().any(|node| node.name == record.name && node.attributes.contains_key(name))
    };
    let of_cluster = state.attributes.iter().filter(move |(name, _)| !is_configured(name));
    of_cluster.chain(&record.attributes).map(|(name, value)| (name.clone(), value.clone()))
}

/// Makes a node the last choice for the containers of other nodes that it would start from an untried image.
fn doubted_images<'s>(state: &'s ClusterState, record: &'s NodeRecord) -> impl Iterator<Item = NotReady> {
    crate::images::replaced_images(state, record).filter_map(|replaced| {
        let (id, _) = state.node_named(&record.name)?;
        (!state.groups.get(&replaced.group.name)?.ownerships.contains_key(&id)).then(|| NotReady {
            kind: replaced.resource.kind.clone(),
            resource: Some(format!("{}/{}", replaced.group.name, replaced.resource.name)),
            reason: replaced.reason,
            degree: Degree::Doubtful,
        })
    })
}

/// The types that the node cannot load, and the resources whose components or images differ.
fn recorded_not_ready<'s>(state: &'s ClusterState, record: &'s NodeRecord) -> impl Iterator<Item = NotReady> {
    let unloadable = record.types.iter().filter_map(|(kind, problem)| Some((kind, problem.as_ref()?)));
    let types = unloadable.map(|(kind, problem)| NotReady {
        kind: kind.clone(),
        resource: None,
        reason: problem.reason.clone(),
        degree: Degree::Unable,
    });
    // During an OS update, updated nodes are newer than the baseline. If that made them less preferred, groups would
    // move to the nodes that are drained next.
    let update =
        state.rollout.as_ref().filter(|rollout| rollout.os_update().is_some() && !rollout.has_ended());
    let is_updated = update.is_some_and(|rollout| {
        state.node_named(&record.name).is_some_and(|(id, _)| rollout.done.contains(&id))
    });
    let verdicts = record.readiness.resources.clone().into_iter();
    let verdicts =
        verdicts.filter(move |(_, verdict)| !is_updated || verdict.degree > ReadinessDegree::Lowered);
    let verdicts = verdicts.chain(crate::images::image_verdicts(state, record));
    types.chain(doubted_images(state, record)).chain(verdicts.filter_map(|(path, verdict)| {
        let (group, name) = path.split_once('/')?;
        let group = state.spec.groups.iter().find(|spec| spec.name.as_str() == group)?;
        let resource = group.resources.iter().find(|spec| spec.name.as_str() == name)?;
        Some(NotReady {
            kind: resource.kind.clone(),
            resource: Some(path.clone()),
            reason: verdict.reason,
            degree: match verdict.degree {
                ReadinessDegree::Lowered => Degree::Lowered,
                ReadinessDegree::NotReady => Degree::NotReady,
                ReadinessDegree::Unable => Degree::Unable,
            },
        })
    }))
}

//! The effect of an administrator's request on a view, and the outages that the request causes.
//!
//! `--dry-run`, `preview`, the console and the confirmation prompts all plan on the result of [`Request::apply`]. It
//! predicts the view that the leader builds after the cluster database has accepted the request. The tests of the
//! daemon's `preview` route compare the two for every verb.

use crate::foresight::{AffectedGroup, assume_promotable, fully_settled};
use crate::hypothesis::Hypothesis;
use crate::view::{Failure, GroupView, InstanceView, NodeAvailability, State, View};
use model::desired::{ClusterSpec, GroupSpec};
use model::{GroupName, NodeName, ResourceName};
use std::collections::BTreeSet;

/// A request that can change where groups run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// `group move`, with its target.
    Move(GroupName, NodeName),
    /// `group promote`, with the node of the instance.
    Promote(GroupName, NodeName),
    /// `group online`, which also clears the group's failures.
    Online(GroupName),
    /// `group offline`.
    Offline(GroupName),
    /// `maintenance on`, for a group or for the cluster.
    BeginMaintenance(Option<GroupName>),
    /// `maintenance off`. The cluster and each group have their own setting, which a view does not distinguish.
    EndMaintenance {
        /// The groups that the other setting keeps in maintenance mode.
        remaining: BTreeSet<GroupName>,
    },
    /// `cluster stop`.
    StopCluster,
    /// `cluster start`.
    StartCluster,
    /// `resource clear`.
    Clear(GroupName, ResourceName),
    /// `resource restart`.
    Restart(GroupName, ResourceName),
    /// `resource fail`.
    Fail(GroupName, ResourceName),
    /// `node drain`.
    Drain(NodeName),
    /// `node pause`.
    Pause(NodeName),
    /// `node resume`.
    Resume(NodeName),
    /// `node confirm-down`, with the name under which the view lists the node.
    ConfirmDown(NodeName),
    /// `node evict`.
    Evict(NodeName),
}

impl Request {
    /// Changes `view` as the request would. The caller checks that the subject exists and that the request is allowed.
    pub fn apply(&self, spec: &ClusterSpec, view: &mut View) {
        match self {
            Self::Move(group, to) => {
                with_replicas(spec, group).for_each(|it| request_move(group_mut(view, it), to));
            }
            Self::Promote(group, on) => {
                with_replicas(spec, group).take(1).for_each(|it| assume_promotable(group_mut(view, it), on));
            }
            Self::Online(group) => request_online(view, group),
            Self::Offline(group) => {
                let known = group_mut(view, group);
                (known.wanted_offline, known.move_target) = (true, None);
            }
            Self::BeginMaintenance(Some(group)) => {
                with_replicas(spec, group).for_each(|it| group_mut(view, it).maintenance = true);
            }
            Self::BeginMaintenance(None) => {
                spec.groups.iter().for_each(|group| group_mut(view, &group.name).maintenance = true);
            }
            Self::EndMaintenance { remaining } => {
                view.groups.iter_mut().for_each(|(name, known)| known.maintenance = remaining.contains(name));
            }
            Self::StopCluster => view.stopped = true,
            Self::StartCluster => view.stopped = false,
            Self::Clear(group, resource) => {
                // If the group has no owner, the failures of all its resources are cleared.
                let is_owned = group_mut(view, group).instances.iter().any(|instance| instance.owned);
                clear_failures(view, group, is_owned.then_some(resource));
            }
            Self::Restart(group, resource) => {
                set_running_state(group_mut(view, group), resource, State::Changed);
            }
            Self::Fail(group, resource) => inject_failure(view, group, resource),
            Self::Drain(node) => {
                view.retry_migrations_from(node);
                set_intent(view, node, NodeAvailability::Draining);
            }
            Self::Pause(node) => set_intent(view, node, NodeAvailability::Paused),
            Self::Resume(node) => set_intent(view, node, NodeAvailability::Up),
            Self::ConfirmDown(node) => {
                view.unconfirmed_old_nodes.retain(|old| old != node);
                for group in view.groups.values_mut() {
                    group.instances.retain(|instance| instance.node != *node);
                }
            }
            Self::Evict(node) => evict(spec, view, node),
        }
    }

    /// The groups that the request takes down as a side effect, each with the planner's reason. A clone with roles is
    /// down if it has no primary. The groups that the request itself stops are not listed, and neither are those that
    /// are interrupted only while they move or restart.
    pub fn find_outages(&self, spec: &ClusterSpec, view: &View) -> Vec<AffectedGroup> {
        let mut requested = view.clone();
        self.apply(spec, &mut requested);
        let (without, with) = (fully_settled(spec, view.clone()), fully_settled(spec, requested));
        let is_lost = |group: &&GroupSpec| {
            is_serving(group, &without) && !is_serving(group, &with) && !with.is_wanted_offline(&group.name)
        };
        let lost: BTreeSet<&GroupName> =
            spec.groups.iter().filter(is_lost).map(|group| &group.name).collect();
        if lost.is_empty() {
            return Vec::new();
        }
        let reports = crate::plan(spec, &with).report.groups.into_iter();
        reports
            .filter(|report| lost.contains(&report.group))
            .map(|report| AffectedGroup { group: report.group, reason: report.reason })
            .collect()
    }

    /// A warning if the request moves a group away from its local data.
    pub fn describe_data_left_behind(&self, view: &View) -> Option<String> {
        let Self::Move(group, to) = self else { return None };
        let data_node = view.groups.get(group)?.data_on.as_ref().filter(|data_node| *data_node != to)?;
        Some(format!(
            "the data of group {group} stays on the local disk of {data_node}; {to} has outdated data or none"
        ))
    }
}

/// Whether the group runs on an available node, and has a primary there if it has roles.
fn is_serving(group: &GroupSpec, view: &View) -> bool {
    let serves = |instance: &InstanceView| {
        instance.is_running(group)
            && (instance.primary || !group.has_primaries())
            && view.nodes.iter().any(|node| node.name == instance.node && node.availability.is_available())
    };
    view.groups.get(&group.name).is_some_and(|known| known.instances.iter().any(serves))
}

/// The group of the replicas if the group has a volume, then the group itself.
fn with_replicas<'s>(spec: &'s ClusterSpec, group: &'s GroupName) -> impl Iterator<Item = &'s GroupName> {
    spec.volume_replicas_of(group).map(|replicas| &replicas.name).into_iter().chain([group])
}

fn group_mut<'v>(view: &'v mut View, group: &GroupName) -> &'v mut GroupView {
    view.groups.entry(group.clone()).or_default()
}

fn request_online(view: &mut View, group: &GroupName) {
    let known = group_mut(view, group);
    known.wanted_offline = false;
    if !known.failures.is_empty() || !known.failovers.is_empty() {
        clear_failures(view, group, None);
    }
}

/// If the replica on `to` is streaming, the primary will add it to the in-sync set.
fn request_move(group: &mut GroupView, to: &NodeName) {
    if group.replication.catching_up.contains(to) {
        assume_promotable(group, to);
    }
    // A move to the current owner confirms that its local data is the right one.
    if group.data_on.is_some()
        && group.instances.iter().any(|instance| instance.owned && instance.node == *to)
    {
        group.data_on = Some(to.clone());
    }
    group.retry_migration();
    group.move_target = Some(to.clone());
}

/// Clears the failures of one resource, or of all. The failover history is cleared together with the last failure.
fn clear_failures(view: &mut View, group: &GroupName, only: Option<&ResourceName>) {
    let known = group_mut(view, group);
    let (cleared, kept): (Vec<_>, Vec<_>) = std::mem::take(&mut known.failures)
        .into_iter()
        .partition(|failure| only.is_none_or(|resource| failure.resource == *resource));
    if only.is_none() || (!cleared.is_empty() && kept.is_empty()) {
        known.failovers.clear();
    }
    known.failures = kept;
    known.retry_migration();
    for failure in cleared {
        // A failure that reported corrupt data also makes its node unable to run the resource, and names this remedy.
        let remedy = format!("`steadfast resource clear {group}/{}`", failure.resource);
        for node in view.nodes.iter_mut().filter(|node| node.name == failure.node) {
            node.not_ready.retain(|problem| !problem.reason.ends_with(&remedy));
        }
    }
}

/// Sets the state of a resource wherever it is running. Returns those nodes.
fn set_running_state(group: &mut GroupView, resource: &ResourceName, new: State) -> Vec<NodeName> {
    let set = |instance: &mut InstanceView| {
        *instance.resources.get_mut(resource).filter(|state| state.is_serving())? = new;
        Some(instance.node.clone())
    };
    group.instances.iter_mut().filter_map(set).collect()
}

/// Records one failure on each node that runs the resource, so its restart policy decides what follows.
fn inject_failure(view: &mut View, group: &GroupName, resource: &ResourceName) {
    let at_ms = view.now.unix_ms;
    let known = group_mut(view, group);
    for node in set_running_state(known, resource, State::Failed) {
        known.failures.push(Failure { resource: resource.clone(), node, at_ms, at_start: false });
    }
}

/// The administrator's intent determines a node's availability only if nothing else restricts the node.
fn set_intent(view: &mut View, name: &NodeName, intent: NodeAvailability) {
    use NodeAvailability::{Draining, Paused, Up};
    let node = view
        .nodes
        .iter_mut()
        .find(|node| node.name == *name && matches!(node.availability, Up | Paused | Draining));
    if let Some(node) = node.filter(|_| !view.imposed_drains.contains(name)) {
        node.availability = intent;
    }
}

fn evict(spec: &ClusterSpec, view: &mut View, name: &NodeName) {
    // Eviction also removes the vote, so the others keep quorum. Without networks, no node is seen as isolated.
    let networks: Vec<_> = view.nodes.iter_mut().map(|node| std::mem::take(&mut node.networks)).collect();
    view.conditions.quorum_gaps_ms.remove(name);
    // This fails only for a witness, which runs no groups.
    let _ = Hypothesis::Node(name.clone(), NodeAvailability::Down).apply(spec, view);
    view.nodes.iter_mut().zip(networks).for_each(|(node, networks)| node.networks = networks);
    for group in view.groups.values_mut() {
        group.move_target.take_if(|target| target == name);
    }
}

//! Implements the host traits of `component-manager` for this node: access to the cluster, to the local resources, and
//! to placement decisions.

use bytes::Bytes;
use component_manager::{CallError, Cluster, DatabaseClosed, Placement, Workload, WriteError};
use futures::future::BoxFuture;
use model::desired::GroupSpec;
use model::stored::{Actor, ClusterState, Command, MemberHint};
use model::{GroupName, NodeId, NodeName, Revision, TypeName};
use monitor_supervisor::{Monitors, Program};
use node_runtime::drills::Drills;
use node_runtime::leader_state::LeaderState;
use node_runtime::member::LocalMember;
use node_runtime::member::obstacle::MembershipObstacle;
use node_runtime::planning::{Planning, moves, settled, view};
use node_runtime::running::LocalResources;
use node_runtime::subsystems::Subsystems;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Adapts the subsystems to the host traits of `component-manager`.
struct ComponentHost {
    node: Arc<LocalMember>,
    leading: Arc<LeaderState>,
    monitors: Arc<Monitors>,
    running: Arc<LocalResources>,
    planning: Arc<Planning>,
    drills: Arc<Drills>,
}

/// Creates the component manager's handle for this node.
pub(crate) fn component_node(all: &Subsystems) -> io::Result<component_manager::Node> {
    let host = ComponentHost {
        node: all.node.clone(),
        leading: all.leading.clone(),
        monitors: all.monitors.clone(),
        running: all.running.clone(),
        planning: all.planning.clone(),
        drills: all.drills.clone(),
    };
    let node = &all.node;
    component_manager::Node::new(Arc::new(host), node.dir.clone(), node.log.clone(), node.idle.clone())
}

impl Cluster for ComponentHost {
    fn name(&self) -> &NodeName {
        self.node.name()
    }

    fn id(&self) -> Option<NodeId> {
        self.node.id()
    }

    fn is_evicted(&self) -> bool {
        matches!(*self.node.obstacle.borrow(), MembershipObstacle::Evicted { .. })
    }

    fn state(&self) -> Result<Arc<ClusterState>, DatabaseClosed> {
        self.node.state().map_err(|error| DatabaseClosed(error.into()))
    }

    fn last_revision(&self) -> Revision {
        self.node.last_revision()
    }

    fn others(&self) -> Vec<MemberHint> {
        self.node.other_nodes()
    }

    fn is_up(&self, id: NodeId) -> bool {
        self.node.is_up(id)
    }

    fn leader(&self) -> Option<NodeId> {
        self.node.quorum().leader
    }

    fn can_write(&self) -> bool {
        *self.node.obstacle.borrow() == MembershipObstacle::None && self.node.quorum().has
    }

    fn why_no_cluster(&self) -> String {
        self.node.unavailable_reason().0
    }

    fn write(&self, actor: Actor, command: Command) -> BoxFuture<'_, Result<Revision, WriteError>> {
        Box::pin(async move {
            self.node
                .write(actor, command)
                .await
                .map(|written| written.revision)
                .map_err(|error| WriteError(error.into()))
        })
    }

    fn catch_up(&self, revision: Revision) -> BoxFuture<'_, ()> {
        Box::pin(self.node.catch_up(revision))
    }

    fn post<'c>(
        &'c self,
        to: NodeId,
        path: &'c str,
        body: Bytes,
        limit: Duration,
    ) -> BoxFuture<'c, Result<Bytes, CallError>> {
        Box::pin(async move {
            self.node.post(to, path, body, limit).await.map_err(|error| CallError(error.to_string()))
        })
    }
}

impl Workload for ComponentHost {
    fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    fn resources_cgroup(&self) -> Option<PathBuf> {
        self.monitors.resources_cgroup()
    }

    fn plugin_host(&self) -> PathBuf {
        Program::plugin_host().path
    }

    fn replace_monitors(&self, processes: BTreeSet<u32>) -> BoxFuture<'_, BTreeSet<u32>> {
        Box::pin(async move { self.monitors.restart_matching(|process| processes.contains(&process)).await })
    }

    fn set_component_checks(&self, checks: BTreeMap<String, Arc<baselines::last_ready::ComponentChecks>>) {
        node_runtime::drills::checks::set_component_checks(&self.drills, checks);
    }

    fn accepted_faults(&self) -> BoxFuture<'_, BTreeSet<String>> {
        Box::pin(node_runtime::drills::checks::accepted_faults(&self.drills))
    }

    fn drill_before_change(&self) -> BoxFuture<'_, ()> {
        Box::pin(node_runtime::drills::changes::drill_before_change(&self.drills))
    }

    fn find_drill_regression(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(node_runtime::drills::changes::find_regression(&self.drills))
    }

    fn unusable_type(&self, kinds: BTreeSet<TypeName>) -> BoxFuture<'_, Option<String>> {
        Box::pin(async move {
            let state = match self.node.state() {
                Ok(state) => state,
                Err(error) => return Some(error.to_string()),
            };
            let (registered, others): (BTreeSet<_>, BTreeSet<_>) =
                kinds.into_iter().partition(|kind| state.spec.library(kind).is_some());
            let mut problems = self.monitors.unusable_types(&others).await;
            let standings = self.monitors.type_availability();
            let loading = registered.iter().find(|kind| !standings.contains_key(*kind));
            problems.extend(standings.into_iter().filter(|(kind, _)| registered.contains(kind)));
            let broken = problems
                .into_iter()
                .find_map(|(kind, availability)| Some((kind, availability.err()?.reason)));
            match (broken, loading) {
                (Some((kind, reason)), _) => Some(format!("{kind} still cannot be used: {reason}")),
                (None, Some(kind)) => Some(format!("{kind} is being loaded")),
                (None, None) => None,
            }
        })
    }
}

impl Placement for ComponentHost {
    fn is_leaving(&self, node: NodeId) -> bool {
        self.leading.is_leaving(node)
    }

    fn serving_groups(&self, state: &ClusterState, node: NodeId) -> BTreeSet<GroupName> {
        let reports = self.leading.reports(state);
        let Some(report) = reports.latest(node) else { return BTreeSet::new() };
        let serves = |group: &&GroupSpec| {
            report.groups.get(&group.name).is_some_and(|found| {
                let serves =
                    |name| found.resources.get(name).is_some_and(|resource| resource.state.is_serving());
                group.resources.iter().all(|resource| serves(&resource.name))
            })
        };
        state.spec.groups.iter().filter(serves).map(|group| group.name.clone()).collect()
    }

    fn has_obstacle(&self, node: NodeId, group: &GroupName) -> bool {
        let Ok(state) = self.node.state() else { return true };
        let reports = self.leading.reports(&state);
        let copy = reports.latest(node).and_then(|report| report.groups.get(group));
        copy.is_some_and(|copy| copy.resources.values().any(|resource| resource.cause().is_some()))
    }

    fn first_movable(&self, state: &ClusterState, groups: &[&GroupName], to: &NodeName) -> Option<GroupName> {
        if groups.is_empty() {
            return None;
        }
        let reports = self.leading.reports(state);
        let (spec, view) = (&state.spec, view::build_view(&self.planning, state, &reports));
        let is_movable = |group: &&&GroupName| moves::move_obstacle(spec, &view, group, to).is_none();
        groups.iter().find(is_movable).map(|group| (*group).clone())
    }

    fn irreplaceable(&self, state: &ClusterState, nodes: &[NodeId]) -> BTreeMap<NodeId, Vec<String>> {
        if nodes.is_empty() {
            return BTreeMap::new();
        }
        let reports = self.leading.reports(state);
        let (spec, view) =
            (moves::only_ready_nodes(&state.spec), view::build_view(&self.planning, state, &reports));
        let groups = |id: &NodeId| {
            Some((*id, moves::groups_stranded_by_drain(&spec, &view, &state.nodes.get(id)?.name)))
        };
        nodes.iter().filter_map(groups).collect()
    }

    fn unsettled_and_failed(&self, state: &ClusterState) -> (Option<String>, Option<String>) {
        let reports = self.leading.reports(state);
        let view = view::build_view(&self.planning, state, &reports);
        (settled::describe_unsettled(&state.spec, &view), settled::find_failed_group(&state.spec, &view))
    }
}

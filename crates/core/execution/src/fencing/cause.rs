//! Whether a node needs fencing, and whether fencing it would let any group start.

use crate::order::Report;
use model::stored::ClusterState;
use model::{GroupName, NodeId, ResourceName};
use planner::{Action, NodeAvailability, Outcome, Plan, State, Takeover, View};
use std::collections::BTreeSet;
use std::fmt;

/// A lost node is fenced if one of its groups would otherwise wait longer than this.
const UNFENCED_WAIT_MAX_MS: u64 = 5_000;

/// The reason why a node needs fencing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// The node is lost.
    Lost {
        /// The node's groups whose takeover would be slow or would need an administrator.
        groups: BTreeSet<GroupName>,
    },
    /// The node is up, and cannot stop a resource even by force.
    StopFailed {
        /// One such resource of each affected group.
        resources: Vec<(GroupName, ResourceName)>,
    },
}

impl Cause {
    fn affects(&self, group: &GroupName) -> bool {
        match self {
            Self::Lost { groups } => groups.contains(group),
            Self::StopFailed { resources } => resources.iter().any(|(affected, _)| affected == group),
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost { .. } => f.write_str("the node was lost"),
            Self::StopFailed { resources } => {
                let names: Vec<_> =
                    resources.iter().map(|(group, resource)| format!("{group}/{resource}")).collect();
                write!(f, "{} could not be stopped on the node", names.join(", "))
            }
        }
    }
}

/// The cause for fencing a lost node. `takeover` returns when another node may take over one of its groups.
pub fn lost_cause(
    state: &ClusterState,
    node: NodeId,
    wall_ms: u64,
    takeover: impl Fn(&GroupName) -> Takeover,
) -> Option<Cause> {
    let owned = state.groups.iter().filter(|(_, record)| record.ownerships.contains_key(&node));
    let waiting = owned.map(|(group, _)| group).filter(|group| match takeover(group) {
        Takeover::Now => false,
        Takeover::At(at_ms) => at_ms > wall_ms + UNFENCED_WAIT_MAX_MS,
        Takeover::Never(_) => true,
    });
    let groups: BTreeSet<GroupName> = waiting.cloned().collect();
    (!groups.is_empty()).then_some(Cause::Lost { groups })
}

/// The cause for fencing a node that is up, from its latest report.
pub fn stop_failed_cause(report: &Report) -> Option<Cause> {
    let failed = report.groups.iter().filter_map(|(group, copy)| {
        let (resource, _) =
            copy.resources.iter().find(|(_, resource)| resource.state == State::StopFailed)?;
        Some((group.clone(), resource.clone()))
    });
    let resources: Vec<_> = failed.collect();
    (!resources.is_empty()).then_some(Cause::StopFailed { resources })
}

/// Whether another node would start or promote anything because `node` was fenced. `view` builds the planner's input.
///
/// The planner decides, so maintenance mode, placement rules, readiness and capacity all count.
pub fn has_purpose(
    state: &ClusterState,
    node: NodeId,
    cause: &Cause,
    view: impl Fn(&ClusterState) -> View,
) -> bool {
    let Some(name) = state.nodes.get(&node).map(|record| &record.name) else { return false };
    let mut released = state.clone();
    for (_, record) in released.groups.iter_mut().filter(|(group, _)| cause.affects(group)) {
        record.ownerships.remove(&node);
        // After an aborted migration both nodes must be down, so fencing one has a purpose whatever the other's state.
        if record.migration.take().is_some() {
            record.ownerships.clear();
        }
    }
    let mut fenced = view(&released);
    for member in fenced.nodes.iter_mut().filter(|member| member.name == *name) {
        member.availability = NodeAvailability::Down;
    }
    for (group, known) in fenced.groups.iter_mut().filter(|(group, _)| cause.affects(group)) {
        let is_migrating = state.groups.get(group).is_some_and(|record| record.migration.is_some());
        known.instances.retain(|copy| copy.node != *name && !is_migrating);
    }
    let plan = planner::plan(&state.spec, &fenced);
    let starts = planned_starts(&plan);
    if starts.iter().any(|(action, group)| *action != Action::Start && cause.affects(group)) {
        return true;
    }
    // Some agents give a replica its promotion score only after the primary is gone.
    let was_primary = |group| {
        state
            .groups
            .get(group)
            .and_then(|record| record.ownerships.get(&node))
            .is_some_and(|record| record.primary)
    };
    let mut affected = plan.report.groups.iter().filter(|report| cause.affects(&report.group));
    if affected.any(|entry| {
        was_primary(&entry.group) && entry.outcome != Outcome::Frozen && !entry.places.is_empty()
    }) {
        return true;
    }
    // Another group may be waiting for a disk or an address that the lost node still holds.
    matches!(cause, Cause::Lost { .. })
        && !starts.is_subset(&self::planned_starts(&planner::plan(&state.spec, &view(state))))
}

fn planned_starts(plan: &Plan) -> BTreeSet<(Action, GroupName)> {
    let steps = plan
        .steps
        .iter()
        .filter(|step| matches!(step.action, Action::Acquire | Action::Start | Action::Promote));
    steps.map(|step| (step.action, step.group.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::order::{InstanceReport, Reports, ResourceReport};
    use model::desired::{Clones, ClusterSpec};
    use model::stored::{GroupRecord, OwnershipStage};
    use model::{Generation, Incarnation, Revision};
    use planner::NodeView;
    use serde_json::json;
    use std::collections::BTreeMap;
    use std::sync::Arc;

    const OWNER: NodeId = NodeId(1);

    fn web() -> GroupName {
        "web".parse().unwrap()
    }

    fn record(state: &mut ClusterState) -> &mut GroupRecord {
        state.groups.get_mut(&web()).unwrap()
    }

    fn spec(state: &mut ClusterState) -> &mut ClusterSpec {
        Arc::make_mut(&mut state.spec)
    }

    /// Two nodes, of which n1 owns `web`.
    fn cluster() -> ClusterState {
        let at = "2026-01-01T00:00:00.000Z";
        let member = |name| {
            json!({"name": name, "endpoints": [], "certificate": "", "protocol": {"min": 3, "max": 3},
                   "software": "0", "joined": at, "confirmed": true})
        };
        let copy = json!({"generation": 1, "stage": OwnershipStage::Revoked, "needs": [], "since": at});
        let group =
            json!({"name": "web", "resources": [{"name": "d", "type": "dummy", "exclusive": "process"}]});
        let mut state: ClusterState =
            serde_json::from_value(json!({"nodes": {"1": member("n1"), "2": member("n2")}})).unwrap();
        spec(&mut state).groups.push(serde_json::from_value(group).unwrap());
        let ownerships = [(OWNER, serde_json::from_value(copy).unwrap())].into();
        state
            .groups
            .insert(web(), GroupRecord { generation: Generation(1), ownerships, ..GroupRecord::default() });
        state
    }

    fn report(node: NodeId, state: State) -> Report {
        let resources = [("d".parse().unwrap(), ResourceReport { state, text: String::new() })].into();
        let groups = [(web(), InstanceReport { resources, ..InstanceReport::default() })].into();
        let (incarnation, revision) = (Incarnation([1; 8]), Revision(1));
        Report { node, incarnation, number: 1, since: 0, revision, leaving: false, groups }
    }

    /// Whether fencing n1 has a purpose if n1 is lost, and if a stop has failed on n1.
    fn fencing_purposes(other: NodeAvailability, change: impl Fn(&mut ClusterState)) -> [bool; 2] {
        let mut state = cluster();
        change(&mut state);
        let mut reports = Reports::default();
        reports.merge(report(OWNER, State::StopFailed));
        reports.merge(report(NodeId(2), State::Offline));
        let never = || Takeover::Never(String::new());
        let lost = (NodeAvailability::Down, lost_cause(&state, OWNER, 0, |_| never()));
        [lost, (NodeAvailability::Up, stop_failed_cause(reports.latest(OWNER).unwrap()))].map(
            |(owner, cause)| {
                let standings = BTreeMap::from([(OWNER, owner), (NodeId(2), other)]);
                has_purpose(&state, OWNER, &cause.unwrap(), |state| View {
                    nodes: state
                        .nodes
                        .iter()
                        .map(|(id, node)| NodeView::new(node.name.clone(), standings[id]))
                        .collect(),
                    groups: crate::overview::group_views(state, &reports, &standings, |_, _, _| never()),
                    ..View::default()
                })
            },
        )
    }

    #[test]
    fn fence_has_purpose_only_if_another_node_would_start_group() {
        assert_eq!(fencing_purposes(NodeAvailability::Up, |_| {}), [true; 2]);
        assert_eq!(fencing_purposes(NodeAvailability::Draining, |_| {}), [false; 2]);
        let changes: [fn(&mut ClusterState); 6] = [
            |state| state.maintenance = true,
            |state| spec(state).maintenance = true,
            |state| record(state).maintenance = true,
            |state| record(state).wanted_offline = true,
            |state| spec(state).groups[0].policy.unmanaged = true,
            |state| spec(state).groups[0].possible_owners = vec!["n1".parse().unwrap()],
        ];
        for (index, change) in changes.into_iter().enumerate() {
            assert_eq!(fencing_purposes(NodeAvailability::Up, change), [false; 2], "change {index}");
        }
    }

    #[test]
    fn lost_primary_is_fenced_for_replica_without_score_but_lost_replica_is_not() {
        let check = |primary, maintenance| {
            fencing_purposes(NodeAvailability::Up, |state| {
                spec(state).groups[0].policy.clones = Some(Clones { primaries: 1, ..Clones::default() });
                let mut replica = record(state).ownerships[&OWNER].clone();
                replica.stage = OwnershipStage::Held;
                record(state).ownerships.insert(NodeId(2), replica);
                record(state).ownerships.get_mut(&OWNER).unwrap().primary = primary;
                state.maintenance = maintenance;
            })[0]
        };
        assert!(check(true, false) && !check(true, true) && !check(false, false));
    }

    #[test]
    fn short_wait_needs_no_fence() {
        let cause = |takeover: Takeover| lost_cause(&cluster(), OWNER, 1_000, |_| takeover.clone());
        assert_eq!((cause(Takeover::Now), cause(Takeover::At(6_000))), (None, None));
        assert_eq!(cause(Takeover::At(6_001)), Some(Cause::Lost { groups: [web()].into() }));
        assert_eq!(stop_failed_cause(&report(OWNER, State::Failed)), None);
    }
}

//! The replication state of a group's instances, from the replica record and the nodes' reports.

use api::{ReplicaRole, ReplicaState, ReplicaStatus, SourceStatus};
use execution::overview::node_name;
use execution::{InstanceReport, Report};
use model::NodeId;
use model::desired::{GroupSpec, ReplicaTracking};
use model::stored::{ClusterState, ReplicaRecord, ReplicationReport, ReplicationState, SourceState};
use planner::State;
use std::collections::{BTreeMap, BTreeSet};

/// One entry for each instance and each member of the in-sync set, ordered by node ID; `None` for a group without
/// primaries. `reports` are those of the nodes that are not down.
pub(super) fn replica_statuses(
    state: &ClusterState,
    spec: &GroupSpec,
    reports: &[&Report],
) -> Option<Vec<ReplicaStatus>> {
    if !spec.has_primaries() {
        return None;
    }
    let is_running = |instance: &&InstanceReport| {
        let is_stopped = |state| matches!(state, State::Offline | State::Failed | State::StopFailed);
        instance.primary || instance.resources.values().any(|resource| !is_stopped(resource.state))
    };
    let running = reports
        .iter()
        .filter_map(|report| Some((report.node, report.groups.get(&spec.name).filter(is_running)?)));
    let tracking =
        spec.replicated_resource().filter(|_| state.supports_protocol(3)).map(|(_, tracking)| tracking);
    let record = state.replicas.get(&spec.name).filter(|_| tracking.is_some());
    let group = Instances { tracking, record, running: running.collect() };

    let mut nodes: BTreeSet<NodeId> = group.running.keys().copied().collect();
    nodes.extend(state.groups.get(&spec.name).iter().flat_map(|known| known.ownerships.keys()));
    nodes.extend(record.iter().flat_map(|record| &record.in_sync));
    let statuses =
        nodes.into_iter().filter_map(|id| Some(group.status(id, node_name(state, id)?.to_string())));
    Some(statuses.collect())
}

struct Instances<'a> {
    /// `None` if the cluster does not track the group's replicas.
    tracking: Option<ReplicaTracking>,
    record: Option<&'a ReplicaRecord>,
    running: BTreeMap<NodeId, &'a InstanceReport>,
}

impl Instances<'_> {
    fn status(&self, id: NodeId, node: String) -> ReplicaStatus {
        let instance = self.running.get(&id);
        let role = match instance {
            None => ReplicaRole::Down,
            Some(instance) if instance.primary => ReplicaRole::Primary,
            Some(_) => ReplicaRole::Replica,
        };
        let own = instance.and_then(|instance| instance.replication.as_ref());
        let lag =
            self.primary_report().and_then(|primary| primary.replicas.iter().find(|(peer, _)| *peer == id));
        let lag = lag.map(|(_, bytes)| *bytes);
        let source = own.and_then(|own| own.source);
        let state = self.derive_state(role, own, lag.is_some() || source.is_some());
        let is_member =
            self.record.is_some_and(|record| !record.is_distrusted && record.in_sync.contains(&id));
        // The record still lists a member whose directory was emptied or replaced, but it cannot be promoted.
        let has_data = !matches!(state, ReplicaState::Empty | ReplicaState::Idle);
        ReplicaStatus {
            node,
            role,
            state,
            in_sync: self.tracking.map(|_| is_member && has_data),
            lag_bytes: lag.filter(|_| state == ReplicaState::Streaming),
            replay_lag_bytes: own.and_then(|own| own.unreplayed_bytes),
            position: own.and_then(|own| own.position).map(|position| position.to_string()),
            missing_slots: own
                .filter(|_| role == ReplicaRole::Replica)
                .map_or_else(Vec::new, |own| self.missing_slots(own)),
            source: source.map(|source| match source {
                SourceState::Running => SourceStatus::Running,
                SourceState::Stopped => SourceStatus::Stopped,
                SourceState::Unknown => SourceStatus::Unknown,
            }),
            percent_done: own.and_then(|own| own.percent_done),
            problem: own.and_then(|own| own.problem.clone()),
        }
    }

    fn missing_slots(&self, replica: &ReplicationReport) -> Vec<String> {
        let of_primary = self.primary_report().into_iter().flat_map(|primary| &primary.logical_slots);
        of_primary.filter(|slot| !replica.logical_slots.contains(slot)).cloned().collect()
    }

    fn primary_report(&self) -> Option<&ReplicationReport> {
        self.running
            .values()
            .filter(|instance| instance.primary)
            .find_map(|instance| instance.replication.as_ref())
    }

    /// A replica is streaming only if the primary lists it: its own server notices a lost primary much later.
    fn derive_state(
        &self,
        role: ReplicaRole,
        own: Option<&ReplicationReport>,
        is_listed: bool,
    ) -> ReplicaState {
        let Some(tracking) = self.tracking.filter(|_| role != ReplicaRole::Down) else {
            return ReplicaState::Unknown;
        };
        let Some(own) = own else {
            let has_primary = self.running.values().any(|instance| instance.primary);
            // The replicas of an agent may send no report.
            return match tracking {
                ReplicaTracking::BuiltIn => ReplicaState::Recovering,
                ReplicaTracking::Agent if is_listed => ReplicaState::Streaming,
                ReplicaTracking::Agent if has_primary && self.primary_report().is_none() => {
                    ReplicaState::Unknown
                }
                ReplicaTracking::Agent => ReplicaState::Disconnected,
            };
        };
        match own.state {
            ReplicationState::Streaming if is_listed => ReplicaState::Streaming,
            ReplicationState::Streaming | ReplicationState::Disconnected => ReplicaState::Disconnected,
            ReplicationState::Primary => ReplicaState::Primary,
            ReplicationState::Recovering => ReplicaState::Recovering,
            ReplicationState::Cloning => ReplicaState::Cloning,
            ReplicationState::Rewinding => ReplicaState::Rewinding,
            ReplicationState::Empty => ReplicaState::Empty,
            ReplicationState::Idle => ReplicaState::Idle,
            ReplicationState::Blocked => ReplicaState::Blocked,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, from_value, json, to_value};

    /// Three nodes that own a clone of `kind`. n1 and n2 are in sync.
    fn state_with(kind: &str, primaries: u32) -> ClusterState {
        let member = |name| {
            json!({"name": name, "endpoints": [], "certificate": "", "protocol": {"min": 3, "max": 3},
                "software": "", "joined": "2026-01-01T00:00:00.000Z", "confirmed": true})
        };
        let resources = json!([{"name": "r", "type": kind, "exclusive": "gate"}]);
        let group =
            json!({"name": "db", "policy": {"clones": {"primaries": primaries}}, "resources": resources});
        from_value(json!({
            "nodes": {"1": member("n1"), "2": member("n2"), "3": member("n3")},
            "spec": {"groups": [group]},
            "replicas": {"db": {"in_sync": [1, 2]}},
        }))
        .unwrap()
    }

    /// `instances` are the node IDs of the running instances with their replication reports. n1 is the primary.
    fn statuses(state: &ClusterState, instances: &[(u64, Value)]) -> Value {
        let report = |(node, replication): &(u64, Value)| -> Report {
            let resources = json!({"r": {"state": State::Online}});
            let instance = json!({"primary": *node == 1, "resources": resources, "replication": replication});
            let incarnation = model::Incarnation([1; 8]);
            let report = json!({"node": node, "incarnation": incarnation, "number": 1, "since": 0, "revision": 1,
                "groups": {"db": instance}});
            from_value(report).unwrap()
        };
        let reports: Vec<Report> = instances.iter().map(report).collect();
        to_value(replica_statuses(state, &state.spec.groups[0], &reports.iter().collect::<Vec<_>>())).unwrap()
    }

    fn primary() -> (u64, Value) {
        (1, json!({"state": "primary", "replicas": [[2, 512]]}))
    }

    #[test]
    fn replica_is_streaming_only_if_the_primary_lists_it() {
        let (state, streaming) = (state_with("postgresql", 1), json!({"state": "streaming"}));
        assert_eq!(
            statuses(&state, &[primary(), (2, streaming.clone()), (3, streaming)]),
            json!([
                {"node": "n1", "role": "primary", "state": "primary", "in_sync": true},
                {"node": "n2", "role": "replica", "state": "streaming", "in_sync": true, "lag_bytes": 512},
                {"node": "n3", "role": "replica", "state": "disconnected", "in_sync": false},
            ])
        );
    }

    #[test]
    fn member_without_instance_is_down_and_distrusted_record_has_no_members() {
        let mut state = state_with("postgresql", 1);
        let down = json!({"node": "n2", "role": "down", "state": "unknown", "in_sync": true});
        assert_eq!(statuses(&state, &[primary()])[1], down);
        state.replicas.values_mut().for_each(|record| record.is_distrusted = true);
        assert_eq!(statuses(&state, &[primary()])[1]["in_sync"], false);
    }

    #[test]
    fn replica_misses_the_logical_slots_that_only_the_primary_has() {
        let primary = (1, json!({"state": "primary", "logical_slots": ["audit", "orders"]}));
        let replica = (2, json!({"state": "streaming", "logical_slots": ["orders", "own"]}));
        let found = statuses(&state_with("postgresql", 1), &[primary, replica]);
        assert_eq!(
            [&found[0]["missing_slots"], &found[1]["missing_slots"]],
            [&Value::Null, &json!(["audit"])]
        );
    }

    #[test]
    fn emptied_member_is_not_in_sync() {
        let found = statuses(&state_with("postgresql", 1), &[primary(), (2, json!({"state": "empty"}))]);
        assert_eq!(found[1], json!({"node": "n2", "role": "replica", "state": "empty", "in_sync": false}));
    }

    #[test]
    fn replicas_of_an_agent_take_their_state_from_the_primary() {
        let state = state_with("ocf:heartbeat:redis", 1);
        let found = statuses(&state, &[primary(), (2, Value::Null), (3, Value::Null)]);
        assert_eq!([&found[1]["state"], &found[2]["state"]], ["streaming", "disconnected"]);
        assert_eq!(statuses(&state, &[(1, Value::Null), (2, Value::Null)])[1]["state"], "unknown");
    }

    #[test]
    fn untracked_group_has_only_roles() {
        let found = statuses(&state_with("dummy", 1), &[(1, Value::Null)]);
        assert_eq!(found, json!([{"node": "n1", "role": "primary", "state": "unknown"}]));
        assert_eq!(statuses(&state_with("dummy", 0), &[(2, Value::Null)]), Value::Null);
    }
}

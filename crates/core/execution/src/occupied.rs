//! Finds disks, addresses and renamed resources that one group may still hold although the cluster configuration has
//! moved them to another group.
//!
//! Resources are matched by what they control, not by name. The new group waits until the old resource has certainly
//! stopped: its node reports that, or the takeover wait has elapsed.

use crate::order::Reports;
use crate::overview::node_name;
use model::stored::{ClusterState, FormerResource};
use model::{GroupName, NodeId, ResourceName};
use planner::{Degree, NotReady, State, Takeover};

/// The resources that cannot start on any node yet, because another group still holds what they need.
///
/// `is_up` returns whether a node is available. `takeover` returns when a single resource of a lost node may be taken
/// over, regardless of the other resources in its group.
pub fn blocked_resources(
    state: &ClusterState,
    reports: &Reports,
    is_up: impl Fn(NodeId) -> bool,
    takeover: impl Fn(&GroupName, NodeId, &ResourceName) -> Takeover,
) -> Vec<NotReady> {
    let held = held_former_resources(state, reports, is_up, takeover);
    if held.is_empty() {
        return Vec::new();
    }
    let resources = state
        .spec
        .groups
        .iter()
        .flat_map(|group| group.resources.iter().map(move |resource| (&group.name, resource)));
    let waits = resources.filter_map(|(group, resource)| {
        // Within one group, the old resource is stopped before the new one starts.
        let needs = |former: &FormerResource| {
            continuity::control_the_same(&former.spec, resource)
                || state
                    .groups
                    .get(group)
                    .is_some_and(|record| continuity::may_replace(record, resource, former))
        };
        let (.., reason) = held.iter().find(|(holder, former, _)| *holder != group && needs(former))?;
        Some(NotReady {
            kind: resource.kind.clone(),
            resource: Some(format!("{group}/{}", resource.name)),
            reason: reason.clone(),
            degree: Degree::Unable,
        })
    });
    waits.collect()
}

/// The removed resources that their groups may still hold, each with the reason why no other group can use it.
fn held_former_resources<'a>(
    state: &'a ClusterState,
    reports: &Reports,
    is_up: impl Fn(NodeId) -> bool,
    takeover: impl Fn(&GroupName, NodeId, &ResourceName) -> Takeover,
) -> Vec<(&'a GroupName, &'a FormerResource, String)> {
    let mut held = Vec::new();
    for (group, record) in state.groups.iter().filter(|(_, record)| !record.former.is_empty()) {
        for (node, former) in
            record.ownerships.keys().flat_map(|node| record.former.iter().map(move |former| (*node, former)))
        {
            // A node that reported the stop never starts the resource again, so that holds even if it is lost.
            if former.stopped_on.contains(&node) || is_confirmed_stopped(state, reports, group, node, former)
            {
                continue;
            }
            let status = match is_up(node) {
                true if reported_state(reports, group, node, former) == State::StopFailed => {
                    "which has failed to stop it".to_owned()
                }
                true => "which must stop it first".to_owned(),
                false => match takeover(group, node, &former.spec.name) {
                    Takeover::Now => continue,
                    Takeover::At(_) => "which is lost; its lease must expire first".to_owned(),
                    Takeover::Never(why) => {
                        format!("which is lost ({why}); see `steadfast node confirm-down`")
                    }
                },
            };
            let thing = former.spec.exclusive_claim();
            let thing =
                thing.map_or_else(|| format!("`{}`", former.spec.name), |(_, thing)| thing.to_string());
            let node = node_name(state, node).map_or_else(String::new, |name| name.to_string());
            held.push((group, former, format!("{thing} is still held by group {group} on {node}, {status}")));
        }
    }
    held
}

fn reported_state(reports: &Reports, group: &GroupName, node: NodeId, former: &FormerResource) -> State {
    let resource = reports.latest(node).and_then(|it| it.groups.get(group)?.resources.get(&former.spec.name));
    resource.map_or(State::Offline, |resource| resource.state)
}

/// Whether a node has applied the configuration change and reports that the former resource is no longer running.
fn is_confirmed_stopped(
    state: &ClusterState,
    reports: &Reports,
    group: &GroupName,
    node: NodeId,
    former: &FormerResource,
) -> bool {
    let Some(report) = reports.latest(node).filter(|report| report.revision >= former.as_of) else {
        return false;
    };
    // A later edit may have reused the name. In a report from before that edit, it still denotes the former resource.
    let is_current = state.config_versions.last().is_none_or(|version| report.revision >= version.revision);
    let current = reported_state(reports, group, node, former);
    let spec = state.spec.group(group);
    // A resource with earlier parameters is reported as changed, but only once its start has finished.
    let runs_new_config = spec
        .is_some_and(|spec| spec.resources.iter().any(|resource| resource.name == former.spec.name))
        && current == State::Online;
    current == State::Offline || runs_new_config && is_current
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::order::{InstanceReport, Report, ResourceReport};
    use model::stored::{EvictedRecord, GroupRecord, OwnershipRecord, OwnershipStage};
    use model::{Generation, Incarnation, Revision, Timestamp};

    /// Group `old` had the address on node 1; the configuration at revision 7 moves it to group `new`.
    fn database() -> ClusterState {
        let ip = r#"{"name": "ip", "type": "ip-address", "exclusive": "gate", "parameters": {"address": "10.0.0.9/24"}}"#;
        let copy = OwnershipRecord {
            generation: Generation(1),
            stage: OwnershipStage::Held,
            primary: false,
            needs: Vec::new(),
            since: Timestamp::default(),
            follows: false,
        };
        let record = GroupRecord {
            ownerships: [(NodeId(1), copy)].into(),
            former: vec![FormerResource {
                spec: serde_json::from_str(ip).unwrap(),
                as_of: Revision(7),
                stopped_on: [].into(),
            }],
            ..GroupRecord::default()
        };
        let new = format!(r#"{{"groups": [{{"name": "new", "resources": [{ip}]}}]}}"#);
        let evicted = EvictedRecord {
            name: "n1".parse().unwrap(),
            certificate: String::new(),
            at: Timestamp::default(),
            by: String::new(),
            capabilities: Default::default(),
        };
        ClusterState {
            spec: serde_json::from_str(&new).unwrap(),
            groups: [("old".parse().unwrap(), record)].into(),
            evicted: [(NodeId(1), evicted)].into(),
            ..ClusterState::default()
        }
    }

    /// Why `new` cannot start while node 1 reports state `state` for `old/ip` at `revision`.
    fn blocking_reason(revision: u64, state: State) -> Option<String> {
        let found =
            blocked_resources(&database(), &reports_with(revision, state), |_| true, |_, _, _| Takeover::Now);
        found.into_iter().next().map(|blocked| blocked.reason)
    }

    fn reports_with(revision: u64, state: State) -> Reports {
        let resource = ResourceReport { state, text: String::new() };
        let copy = InstanceReport {
            resources: [("ip".parse().unwrap(), resource)].into(),
            ..InstanceReport::default()
        };
        let mut reports = Reports::default();
        reports.merge(Report {
            node: NodeId(1),
            incarnation: Incarnation([1; 8]),
            number: 1,
            since: 0,
            revision: Revision(revision),
            leaving: false,
            groups: [("old".parse().unwrap(), copy)].into(),
        });
        reports
    }

    #[test]
    fn moved_address_waits_until_old_resource_has_stopped() {
        let reason = "address 10.0.0.9 is still held by group old on n1, which must stop it first";
        assert_eq!(
            blocking_reason(6, State::Offline).as_deref(),
            Some(reason),
            "the change is not applied yet"
        );
        assert_eq!(blocking_reason(7, State::Stopping).as_deref(), Some(reason));
        assert!(blocking_reason(7, State::StopFailed).unwrap().ends_with("which has failed to stop it"));
        assert_eq!(blocking_reason(7, State::Offline), None);
    }

    #[test]
    fn start_in_progress_may_still_use_the_former_parameters() {
        let mut state = database();
        let old = r#"{"name": "old", "resources": [{"name": "ip", "type": "dummy", "exclusive": "none"}]}"#;
        std::sync::Arc::make_mut(&mut state.spec).groups.push(serde_json::from_str(old).unwrap());
        let is_blocked = |reported| {
            !blocked_resources(&state, &reports_with(7, reported), |_| true, |_, _, _| Takeover::Now)
                .is_empty()
        };
        assert_eq!([State::Starting, State::Changed, State::Online].map(is_blocked), [true, true, false]);
    }

    #[test]
    fn report_from_before_the_reuse_of_a_name_confirms_no_stop() {
        let mut state = database();
        let old = r#"{"name": "old", "resources": [{"name": "ip", "type": "dummy", "exclusive": "none"}]}"#;
        std::sync::Arc::make_mut(&mut state.spec).groups.push(serde_json::from_str(old).unwrap());
        let version = model::stored::ConfigVersion { revision: Revision(9), ..Default::default() };
        state.config_versions = vec![version.into()].into();
        let is_blocked = |revision| {
            let reports = reports_with(revision, State::Online);
            !blocked_resources(&state, &reports, |_| true, |_, _, _| Takeover::Now).is_empty()
        };
        assert_eq!([8, 9].map(is_blocked), [true, false]);
    }

    #[test]
    fn lost_node_holds_address_until_takeover_wait_elapses() {
        let lost = |takeover: Takeover| {
            blocked_resources(&database(), &Reports::default(), |_| false, move |_, _, _| takeover.clone())
                .len()
        };
        assert_eq!(
            (lost(Takeover::At(5)), lost(Takeover::Never(String::new())), lost(Takeover::Now)),
            (1, 1, 0)
        );
    }

    #[test]
    fn stop_reported_before_node_loss_blocks_nothing() {
        let never = |_: &GroupName, _, _: &ResourceName| Takeover::Never(String::new());
        assert_eq!(
            blocked_resources(&database(), &reports_with(7, State::Offline), |_| false, never).len(),
            0
        );
        assert_eq!(
            blocked_resources(&database(), &reports_with(7, State::Stopping), |_| false, never).len(),
            1
        );
    }
}

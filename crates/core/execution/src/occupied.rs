//! What a group still runs although the file has given it to another one: a disk, an address, or the same under another
//! name.
//!
//! They are known by what they are, not by the names of resources. The new owner waits until the old one has surely ended:
//! its node says so, or its protection has run out.

use crate::order::{CopyReport, Reports};
use crate::overview::name;
use model::desired::ResourceSpec;
use model::stored::{ClusterState, FormerResource};
use model::{GroupName, NodeId, ResourceName};
use planner::{Degree, NotReady, State, Takeover};

/// Why resources cannot be started on any node yet, because what they need is still with somebody else.
///
/// `is_there` says whether a node is; `takeover`, when another may have that resource of a lost node, whatever else its
/// group has.
pub fn occupied(
    state: &ClusterState,
    reports: &Reports,
    is_there: impl Fn(NodeId) -> bool,
    takeover: impl Fn(&GroupName, NodeId, &ResourceName) -> Takeover,
) -> Vec<NotReady> {
    let held = held_things(state, reports, is_there, takeover);
    if held.is_empty() {
        return Vec::new();
    }
    let resources =
        state.spec.groups.iter().flat_map(|group| group.resources.iter().map(move |one| (&group.name, one)));
    let waits = resources.filter_map(|(group, one)| {
        // A group stops what it had before it starts what it has.
        let (.., reason) =
            held.iter().find(|(holder, former, _)| *holder != group && former.is_same_thing(one))?;
        Some(NotReady {
            kind: one.kind.clone(),
            resource: Some(format!("{group}/{}", one.name)),
            reason: reason.clone(),
            degree: Degree::Unable,
        })
    });
    waits.collect()
}

/// What groups still have that the file has taken from them, each with the reason why nobody else can have it.
fn held_things<'a>(
    state: &'a ClusterState,
    reports: &Reports,
    is_there: impl Fn(NodeId) -> bool,
    takeover: impl Fn(&GroupName, NodeId, &ResourceName) -> Takeover,
) -> Vec<(&'a GroupName, &'a ResourceSpec, String)> {
    let mut held = Vec::new();
    for (group, record) in state.groups.iter().filter(|(_, record)| !record.former.is_empty()) {
        for (node, former) in
            record.copies.keys().flat_map(|node| record.former.iter().map(move |one| (*node, one)))
        {
            // A node that has said so never starts it again: its last word counts when it is lost, too.
            if former.stopped_on.contains(&node) || has_ended(state, reports, group, node, former) {
                continue;
            }
            let ends = match is_there(node) {
                true => "which is stopping it".to_owned(),
                false => match takeover(group, node, &former.spec.name) {
                    Takeover::Now => continue,
                    Takeover::At(_) => "which is lost: its lease has to end first".to_owned(),
                    Takeover::Never(why) => {
                        format!("which is lost, and {why}: see `steadfast node confirm-down`")
                    }
                },
            };
            let thing = former.spec.exclusive_thing();
            let thing =
                thing.map_or_else(|| format!("`{}`", former.spec.name), |(_, thing)| thing.to_string());
            let node = name(state, node).map_or_else(String::new, |name| name.to_string());
            held.push((
                group,
                &former.spec,
                format!("{thing} is still with group {group} on {node}, {ends}"),
            ));
        }
    }
    held
}

/// Whether a node has heard of the change, and says that the resource does not run as it was.
fn has_ended(
    state: &ClusterState,
    reports: &Reports,
    group: &GroupName,
    node: NodeId,
    former: &FormerResource,
) -> bool {
    let Some(report) = reports.latest(node).filter(|report| report.revision >= former.as_of) else {
        return false;
    };
    let is = |copy: &CopyReport| copy.resources.get(&former.spec.name).map(|one| one.state);
    let is = report.groups.get(group).and_then(is).unwrap_or(State::Offline);
    let spec = state.spec.group(group);
    let runs_otherwise = spec
        .is_some_and(|spec| spec.resources.iter().any(|one| one.name == former.spec.name))
        && matches!(is, State::Online | State::Starting);
    is == State::Offline || runs_otherwise
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::order::{Report, ResourceReport};
    use model::stored::{CopyRecord, CopyStage, EvictedRecord, GroupRecord};
    use model::{Generation, Incarnation, Revision, Timestamp};

    /// Group `old` had the address, on node 1; the file of revision 7 gives it to `new`.
    fn database() -> ClusterState {
        let ip = r#"{"name": "ip", "type": "ip-address", "exclusive": "gate", "parameters": {"address": "10.0.0.9/24"}}"#;
        let copy = CopyRecord {
            generation: Generation(1),
            stage: CopyStage::Held,
            primary: false,
            needs: Vec::new(),
            since: Timestamp::default(),
            follows: false,
        };
        let record = GroupRecord {
            copies: [(NodeId(1), copy)].into(),
            former: vec![FormerResource {
                spec: serde_json::from_str(ip).unwrap(),
                as_of: Revision(7),
                stopped_on: [].into(),
            }],
            ..GroupRecord::default()
        };
        let new = format!(r#"{{"groups": [{{"name": "new", "resources": [{ip}]}}]}}"#);
        let gone = EvictedRecord {
            name: "n1".parse().unwrap(),
            certificate: String::new(),
            at: Timestamp::default(),
            by: String::new(),
            means: Default::default(),
        };
        ClusterState {
            spec: serde_json::from_str(&new).unwrap(),
            groups: [("old".parse().unwrap(), record)].into(),
            evicted: [(NodeId(1), gone)].into(),
            ..ClusterState::default()
        }
    }

    /// What keeps `new` from starting, while node 1 says this of `old/ip`, as of that revision.
    fn waits(revision: u64, is: State) -> Option<String> {
        let found = occupied(&database(), &said(revision, is), |_| true, |_, _, _| Takeover::Now);
        found.into_iter().next().map(|one| one.reason)
    }

    fn said(revision: u64, is: State) -> Reports {
        let one = ResourceReport { state: is, text: String::new() };
        let copy = CopyReport { resources: [("ip".parse().unwrap(), one)].into(), ..CopyReport::default() };
        let mut reports = Reports::default();
        reports.take(Report {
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
    fn the_new_owner_of_an_address_waits_until_the_old_one_has_stopped() {
        let reason = "address 10.0.0.9 is still with group old on n1, which is stopping it";
        assert_eq!(waits(6, State::Offline).as_deref(), Some(reason), "it has not heard of the change");
        assert_eq!(waits(7, State::Stopping).as_deref(), Some(reason));
        assert_eq!(waits(7, State::StopFailed).as_deref(), Some(reason));
        assert_eq!(waits(7, State::Offline), None);
    }

    #[test]
    fn a_lost_node_has_it_until_its_protection_has_run_out() {
        let lost = |takeover: Takeover| {
            occupied(&database(), &Reports::default(), |_| false, move |_, _, _| takeover.clone()).len()
        };
        assert_eq!(
            (lost(Takeover::At(5)), lost(Takeover::Never(String::new())), lost(Takeover::Now)),
            (1, 1, 0)
        );
    }

    #[test]
    fn a_node_that_had_stopped_it_before_it_was_lost_keeps_nobody_waiting() {
        let never = |_: &GroupName, _, _: &ResourceName| Takeover::Never(String::new());
        assert_eq!(occupied(&database(), &said(7, State::Offline), |_| false, never).len(), 0);
        assert_eq!(occupied(&database(), &said(7, State::Stopping), |_| false, never).len(), 1);
    }
}

//! Tracks the groups whose new resources some node has yet to probe. They may already be running there.
//!
//! A report omits offline resources, so a node that has not applied an edit yet appears to run none of the new ones.

use crate::{Report, Reports};
use model::stored::ClusterState;
use model::{Generation, GroupName, NodeId, Revision};
use planner::State;
use std::collections::BTreeMap;

/// The groups that have received new resources.
#[derive(Debug, Default)]
pub(super) struct FirstProbes {
    /// By runtime name.
    additions: BTreeMap<GroupName, Addition>,
}

#[derive(Debug, Clone, Copy)]
struct Addition {
    /// A node that has applied this revision knows the resources.
    revision: Revision,
    /// The group's latest generation at that time. A later one shows that a leader has ended the wait.
    generation: Generation,
    has_owner: bool,
}

impl FirstProbes {
    /// Records that these groups have new resources in `state`, and forgets the groups that were assigned since.
    pub(super) fn record_additions(&mut self, groups: Vec<GroupName>, state: &ClusterState) {
        let record_of = |group: &GroupName| state.groups.get(state.runtime_names.configured_group(group));
        let generation_of = |group: &GroupName| record_of(group).map_or(Generation(0), |it| it.generation);
        self.additions.retain(|group, addition| addition.generation == generation_of(group));
        for group in groups {
            let has_owner = record_of(&group).is_some_and(|record| !record.ownerships.is_empty());
            let addition =
                Addition { revision: state.requested, generation: generation_of(&group), has_owner };
            self.additions.insert(group, addition);
        }
    }

    /// Forgets the additions to groups that have an owner. A follower cannot observe the end of their wait, and would
    /// delay their failover after an election.
    pub(super) fn step_down(&mut self) {
        self.additions.retain(|_, addition| !addition.has_owner);
    }

    /// Forgets the additions that all of `nodes` have probed.
    pub(super) fn record_reports(&mut self, state: &ClusterState, reports: &Reports, nodes: &[NodeId]) {
        self.additions.retain(|group, addition| {
            let group = state.runtime_names.configured_group(group);
            let has_probed = |node: &NodeId| {
                reports.as_of(*node, addition.revision).is_some_and(|report| !is_probing(report, group))
            };
            !nodes.iter().all(has_probed)
        });
    }

    /// Whether a node has yet to probe a new resource of the group with this runtime name.
    pub(super) fn is_pending(&self, group: &GroupName) -> bool {
        self.additions.contains_key(group)
    }

    pub(super) fn count_pending(&self) -> usize {
        self.additions.len()
    }
}

fn is_probing(report: &Report, group: &GroupName) -> bool {
    let mut resources = report.groups.get(group).into_iter().flat_map(|instance| instance.resources.values());
    resources.any(|resource| resource.state == State::Unknown)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::order::{InstanceReport, ResourceReport};
    use model::Incarnation;
    use model::stored::OwnershipStage;

    const EDIT: Revision = Revision(7);

    fn web() -> GroupName {
        "web".parse().unwrap()
    }

    fn record_addition(state: &ClusterState) -> FirstProbes {
        let mut probes = FirstProbes::default();
        probes.record_additions(vec![web()], state);
        probes
    }

    fn reports_of(node: NodeId, revision: Revision, state: State) -> Reports {
        let resources = [("d".parse().unwrap(), ResourceReport { state, text: String::new() })].into();
        let groups = [(web(), InstanceReport { resources, ..InstanceReport::default() })].into();
        let (incarnation, mut reports) = (Incarnation([1; 8]), Reports::default());
        reports.merge(Report { node, incarnation, number: 1, since: 0, revision, leaving: false, groups });
        reports
    }

    #[test]
    fn addition_is_pending_until_each_node_has_applied_the_edit_and_finished_its_probe() {
        let (state, node) = (ClusterState { requested: EDIT, ..ClusterState::default() }, NodeId(1));
        let mut probes = record_addition(&state);
        assert!(!probes.is_pending(&"db".parse().unwrap()));
        let mut is_pending_after = |reports: Reports| {
            probes.record_reports(&state, &reports, &[node]);
            probes.is_pending(&web())
        };
        assert!(is_pending_after(Reports::default()));
        assert!(is_pending_after(reports_of(node, Revision(6), State::Offline)));
        assert!(is_pending_after(reports_of(node, EDIT, State::Unknown)));
        assert!(!is_pending_after(reports_of(node, EDIT, State::Online)));
        assert!(!is_pending_after(reports_of(node, EDIT, State::Unknown)), "the daemon has restarted");
    }

    #[test]
    fn follower_remembers_an_addition_only_until_the_group_has_an_owner() {
        let (unowned, owned) = (ClusterState::default(), crate::executor::tests::state(OwnershipStage::Held));
        let is_remembered = |at_edit: &ClusterState, later: &ClusterState| {
            let mut probes = record_addition(at_edit);
            probes.record_additions(Vec::new(), later);
            probes.step_down();
            probes.is_pending(&web())
        };
        assert!(is_remembered(&unowned, &unowned));
        assert!(!is_remembered(&unowned, &owned));
        assert!(!is_remembered(&owned, &owned));
        assert!(record_addition(&owned).is_pending(&web()), "the leader waits");
    }
}

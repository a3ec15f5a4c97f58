//! Keeps the node that a plan has chosen for a group until the group is assigned to it.
//!
//! The groups of a lost node start at different times, and each start changes the load that decides between equally
//! ranked nodes. Later plans would then choose other nodes than the forecast, which places all of those groups at once.
//!
//! A group that waits for a fence device or for the arbitration has no takeover time, so a plan gives it no node. The first
//! destinations then come from a plan in which those waits have ended. That plan is never executed.

use model::desired::{ClusterSpec, GroupSpec};
use model::{GroupName, NodeName};
use planner::{Action, InstanceView, Plan, Takeover, View};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) enum Destinations {
    /// No plan has been made with the current availability of the nodes.
    #[default]
    Unknown,
    Chosen(BTreeMap<GroupName, NodeName>),
}

impl Destinations {
    /// Sets [`planner::GroupView::planned_on`]. Clones have no single destination.
    pub(super) fn add_to_view(&self, spec: &ClusterSpec, view: &mut View) {
        let Self::Chosen(chosen) = self else { return };
        for group in spec.groups.iter().filter(|group| group.policy.clones.is_none()) {
            if let Some(node) = chosen.get(&group.name) {
                view.groups.entry(group.name.clone()).or_default().planned_on = Some(node.clone());
            }
        }
    }

    /// Plans for a view that has the known destinations, and records the new ones. `will_fence` is asked about lost nodes.
    pub(super) fn make_plan(
        &mut self,
        spec: &ClusterSpec,
        view: &mut View,
        will_fence: impl Fn(&NodeName) -> bool,
    ) -> Plan {
        let waiting = list_waiting_groups(spec, view, will_fence);
        if matches!(self, Self::Unknown) && !waiting.is_empty() {
            *self =
                Self::Chosen(list_acquisitions(&planner::plan(spec, &end_waits(view, &waiting))).collect());
            self.add_to_view(spec, view);
        }
        let plan = planner::plan(spec, view);
        match self {
            // The plan has no steps for the waiting groups and their dependents.
            Self::Chosen(chosen) if !waiting.is_empty() => chosen.extend(list_acquisitions(&plan)),
            _ => *self = Self::Chosen(list_acquisitions(&plan).collect()),
        }
        plan
    }
}

/// The groups with a takeover that has no time yet, and needs no administrator.
fn list_waiting_groups<'s>(
    spec: &'s ClusterSpec,
    view: &View,
    will_fence: impl Fn(&NodeName) -> bool,
) -> Vec<&'s GroupName> {
    let is_waiting = |group: &&GroupSpec| {
        let will_end = |instance: &InstanceView| {
            matches!(instance.takeover, Takeover::Never(_))
                && (group.runs_without_quorum() || will_fence(&instance.node))
        };
        view.groups.get(&group.name).is_some_and(|known| known.instances.iter().any(will_end))
    };
    spec.groups.iter().filter(is_waiting).map(|group| &group.name).collect()
}

fn end_waits(view: &View, groups: &[&GroupName]) -> View {
    let mut view = view.clone();
    for group in groups {
        for instance in view.groups.get_mut(*group).into_iter().flat_map(|known| &mut known.instances) {
            instance.takeover = Takeover::Now;
        }
    }
    view
}

fn list_acquisitions(plan: &Plan) -> impl Iterator<Item = (GroupName, NodeName)> {
    let steps = plan.steps.iter().filter(|step| step.action == Action::Acquire);
    steps.map(|step| (step.group.clone(), step.node.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::desired::WithoutQuorum;
    use model::stored::OwnershipStage;
    use planner::{GroupView, NodeAvailability, NodeView};

    const GROUPS: [&str; 3] = ["a", "b", "c"];

    fn create_spec(without_quorum: WithoutQuorum) -> ClusterSpec {
        let mut template = crate::executor::tests::state(OwnershipStage::Held).spec.groups[0].clone();
        template.preferred_owners.clear();
        template.possible_owners.clear();
        template.policy.without_quorum = without_quorum;
        let groups = GROUPS.map(|name| GroupSpec { name: name.parse().unwrap(), ..template.clone() });
        ClusterSpec { groups: groups.into(), ..ClusterSpec::default() }
    }

    /// n1 is lost. Only the first group may have to wait.
    fn create_view(owners: [&str; 3], first_takeover: Takeover) -> View {
        let nodes =
            [("n1", NodeAvailability::Down), ("n2", NodeAvailability::Up), ("n3", NodeAvailability::Up)];
        let nodes = nodes.map(|(name, availability)| NodeView::new(name.parse().unwrap(), availability));
        let mut view = View { nodes: nodes.into(), ..View::default() };
        let takeovers = [first_takeover, Takeover::Now, Takeover::Now];
        for ((name, owner), takeover) in GROUPS.into_iter().zip(owners).zip(takeovers) {
            let instance = InstanceView {
                node: owner.parse().unwrap(),
                owned: true,
                takeover,
                primary: false,
                chosen: false,
                promotion: None,
                resources: BTreeMap::new(),
            };
            view.groups.insert(
                name.parse().unwrap(),
                GroupView { instances: vec![instance], ..GroupView::default() },
            );
        }
        view
    }

    fn describe(plan: &Plan) -> Vec<String> {
        list_acquisitions(plan).map(|(group, node)| format!("{group} {node}")).collect()
    }

    #[test]
    fn groups_reach_the_forecast_nodes_while_one_waits_for_a_fence_or_the_arbitration() {
        for (without_quorum, will_fence) in [(WithoutQuorum::Stop, true), (WithoutQuorum::Run, false)] {
            let (spec, mut destinations) = (create_spec(without_quorum), Destinations::default());
            let forecast = planner::plan(&spec, &create_view(["n1"; 3], Takeover::Now));
            assert_eq!(describe(&forecast), ["a n2", "b n3", "c n2"]);
            let mut plan = |owners, takeover| {
                let mut view = create_view(owners, takeover);
                destinations.add_to_view(&spec, &mut view);
                describe(&destinations.make_plan(&spec, &mut view, |_| will_fence))
            };
            assert_eq!(plan(["n1"; 3], Takeover::Never(String::new())), ["b n3", "c n2"]);
            assert_eq!(plan(["n1", "n1", "n2"], Takeover::Never(String::new())), ["b n3"]);
            assert_eq!(plan(["n1", "n1", "n2"], Takeover::Now), ["a n2", "b n3"]);
        }
    }

    #[test]
    fn group_that_waits_for_an_administrator_counts_on_no_node() {
        let mut view = create_view(["n1"; 3], Takeover::Never(String::new()));
        let plan = Destinations::default().make_plan(&create_spec(WithoutQuorum::Stop), &mut view, |_| false);
        assert_eq!(describe(&plan), ["b n2", "c n3"]);
    }
}

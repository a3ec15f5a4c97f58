//! The state of the cluster at one point in time, with the planner's verdicts.

use api::{Components, GroupState, GroupStatus, PlanInputs, Status};
use articles::Diagnosis;
use model::stored::EventRecord;
use planner::verdicts::{GroupVerdicts, verdicts};
use planner::{GroupView, InstanceView, NodeAvailability};

/// The maximum number of groups on a page. The others are reachable through the filter.
pub(crate) const GROUPS_MAX: usize = 50;

/// The data that pages show for one point in time. All open pages share one snapshot.
#[derive(Debug)]
pub struct Snapshot {
    /// The status, with unhealthy groups first.
    pub status: Status,
    /// The planner's input, from the leader if it responded.
    pub inputs: PlanInputs,
    /// The differences from the baseline that nodes have reported.
    pub components: Components,
    /// The verdicts for the first `GROUPS_MAX` groups.
    pub verdicts: Vec<GroupVerdicts>,
    /// The latest events of all nodes, oldest first.
    pub events: Vec<EventRecord>,
    /// The known failures that match.
    pub diagnoses: Vec<Diagnosis>,
    /// Whether the whole cluster is in maintenance mode.
    pub in_maintenance: bool,
}

impl Snapshot {
    /// Sorts the groups and computes their verdicts. This costs one plan per displayed group and one per node.
    pub fn new(mut status: Status, inputs: PlanInputs, components: Components) -> Self {
        let rank = |group: &GroupStatus| {
            [
                GroupState::Failed,
                GroupState::Partial,
                GroupState::Pending,
                GroupState::Offline,
                GroupState::Online,
            ]
            .iter()
            .position(|state| *state == group.state)
        };
        status.groups.sort_by(|a, b| (rank(a), &a.name).cmp(&(rank(b), &b.name)));
        let (verdicts, events, diagnoses) = Default::default();
        let snapshot =
            Self { status, inputs, components, verdicts, events, diagnoses, in_maintenance: false };
        Self { verdicts: snapshot.verdicts_matching(""), ..snapshot }
    }

    /// Computes the verdicts for the first `GROUPS_MAX` groups whose names contain `filter`.
    pub(crate) fn verdicts_matching(&self, filter: &str) -> Vec<GroupVerdicts> {
        let matching = self.status.groups.iter().filter(|group| group.name.contains(filter)).take(GROUPS_MAX);
        let names: Vec<_> = matching.filter_map(|group| group.name.parse().ok()).collect();
        verdicts(&self.inputs.spec, &self.inputs.view, &names)
    }

    pub(crate) fn group_view(&self, group: &GroupStatus) -> Option<&GroupView> {
        self.inputs.view.groups.get(&group.name.parse::<model::GroupName>().ok()?)
    }

    pub(crate) fn is_wanted_offline(&self, group: &GroupStatus) -> bool {
        self.status.stopped || self.group_view(group).is_some_and(|view| view.wanted_offline)
    }

    /// Returns the instance of a group that a lost node still owns.
    pub(crate) fn lost_instance(&self, group: &GroupStatus) -> Option<&InstanceView> {
        let is_down = |name| {
            self.inputs
                .view
                .nodes
                .iter()
                .any(|node| node.name == name && node.availability == NodeAvailability::Down)
        };
        self.group_view(group)?
            .instances
            .iter()
            .find(|instance| instance.owned && is_down(instance.node.clone()))
    }
}

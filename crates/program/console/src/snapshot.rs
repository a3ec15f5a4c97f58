//! One moment of the cluster, with the planner's judgement of it.

use api::{Components, GroupShown, PlanInputs, Status};
use articles::Diagnosis;
use model::stored::EventRecord;
use planner::verdicts::{GroupVerdicts, verdicts};
use planner::{CopyView, GroupView, Standing};

/// Groups on one page; a filter finds the others.
pub(crate) const GROUPS_MAX: usize = 50;

/// Everything that pages show of one moment. All open pages share it.
#[derive(Debug)]
pub struct Snapshot {
    /// The status, with the troubled groups first.
    pub status: Status,
    /// The planner's input: the leader's if one answered.
    pub inputs: PlanInputs,
    /// The differences from the baseline that nodes have reported.
    pub components: Components,
    /// The verdicts for the first groups.
    pub verdicts: Vec<GroupVerdicts>,
    /// The latest events of all nodes, oldest first.
    pub events: Vec<EventRecord>,
    /// The known failures that match.
    pub diagnoses: Vec<Diagnosis>,
    /// Whether `steadfast maintenance on` holds for the whole cluster.
    pub in_maintenance: bool,
}

impl Snapshot {
    /// Judges a moment. It costs a plan for each group that is shown, and one for each node.
    #[must_use]
    pub fn new(mut status: Status, inputs: PlanInputs, components: Components) -> Self {
        let rank = |group: &GroupShown| {
            ["failed", "partial", "pending", "offline", "online"].iter().position(|it| *it == group.state)
        };
        status.groups.sort_by(|a, b| (rank(a), &a.name).cmp(&(rank(b), &b.name)));
        let (verdicts, events, diagnoses) = Default::default();
        let snapshot =
            Self { status, inputs, components, verdicts, events, diagnoses, in_maintenance: false };
        Self { verdicts: snapshot.verdicts_matching(""), ..snapshot }
    }

    /// The verdicts for the first groups with this text in their names.
    pub(crate) fn verdicts_matching(&self, filter: &str) -> Vec<GroupVerdicts> {
        let matching = self.status.groups.iter().filter(|group| group.name.contains(filter)).take(GROUPS_MAX);
        let names: Vec<_> = matching.filter_map(|group| group.name.parse().ok()).collect();
        verdicts(&self.inputs.spec, &self.inputs.view, &names)
    }

    pub(crate) fn group_view(&self, group: &GroupShown) -> Option<&GroupView> {
        self.inputs.view.groups.get(&group.name.parse::<model::GroupName>().ok()?)
    }

    pub(crate) fn is_wanted_offline(&self, group: &GroupShown) -> bool {
        self.group_view(group).is_some_and(|known| known.wanted_offline)
    }

    /// The copy of a group that a lost node still owns.
    pub(crate) fn lost_copy(&self, group: &GroupShown) -> Option<&CopyView> {
        let is_down = |name| {
            self.inputs.view.nodes.iter().any(|node| node.name == name && node.standing == Standing::Down)
        };
        self.group_view(group)?.copies.iter().find(|copy| copy.owned && is_down(copy.node.clone()))
    }
}

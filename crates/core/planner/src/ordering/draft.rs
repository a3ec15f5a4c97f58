//! Steps under construction, before they are sorted and numbered.

use super::migration_steps::MigrationSteps;
use crate::ids::{GroupIx, IndexVec, NodeIx, ResourceIx};
use crate::placement::Placement;
use crate::plan::{Action, Step};
use crate::problem::Problem;
use crate::report;
use model::ResourceName;

/// The cause of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StepCause {
    /// The step follows from the placement; the group's report gives the reason.
    Placement,
    /// The resource failed.
    Failed,
    /// The resource's parameters have changed.
    Changed,
    /// The resource should be running but is not.
    NotRunning,
    /// The resource depends on this resource of its group, which is stopped.
    ResourceDependency(ResourceIx),
    /// The group depends on this group, which is interrupted.
    GroupDependency(GroupIx),
    /// The group was found running on several nodes.
    FoundTwice,
    /// The resource is no longer in the cluster configuration.
    Orphaned,
    /// The resource's state is unknown.
    Unknown,
    /// The step is part of a live migration in progress.
    Migrating,
}

/// A step that has no final id yet.
pub(super) struct DraftStep<'a> {
    pub(super) action: Action,
    pub(super) group: GroupIx,
    pub(super) resource: Option<&'a ResourceName>,
    pub(super) node: NodeIx,
    pub(super) to: Option<NodeIx>,
    pub(super) not_before_ms: Option<u64>,
    /// The steps that this step waits for. May repeat a step: searching it for each new edge would take quadratic time.
    pub(super) after: Vec<usize>,
    pub(super) cause: StepCause,
}

/// The first and last steps of a group on each node. Edges between groups attach to these steps.
#[derive(Debug, Clone, Default)]
pub(super) struct StepBounds {
    /// The first stopping steps: stops and demotions that wait for no other step of the group.
    pub(super) down_first: Vec<(NodeIx, usize)>,
    /// The last stopping steps.
    pub(super) down_last: Vec<(NodeIx, usize)>,
    /// The first starting steps.
    pub(super) up_first: Vec<(NodeIx, usize)>,
    /// The last starting steps.
    pub(super) up_last: Vec<(NodeIx, usize)>,
    /// The steps of the group's live migration.
    pub(super) migration: Option<MigrationSteps>,
}

/// The steps under construction, with the first and last steps of each group.
pub(super) struct Draft<'a> {
    /// Sorted by group.
    pub(super) steps: Vec<DraftStep<'a>>,
    pub(super) bounds: IndexVec<GroupIx, StepBounds>,
    /// Groups that are stopped and started although they support live migration.
    pub(super) cold: IndexVec<GroupIx, bool>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(groups: usize, cold: IndexVec<GroupIx, bool>) -> Self {
        Self { steps: Vec::new(), bounds: IndexVec::filled(groups, StepBounds::default()), cold }
    }

    /// Adds a step for a whole group and returns its index.
    pub(super) fn add_group_step(
        &mut self,
        action: Action,
        group: GroupIx,
        node: NodeIx,
        cause: StepCause,
    ) -> usize {
        self.add_step(action, group, None, node, cause)
    }

    /// Adds a step for a resource of a group and returns its index.
    pub(super) fn add_step(
        &mut self,
        action: Action,
        group: GroupIx,
        resource: impl Into<Option<&'a ResourceName>>,
        node: NodeIx,
        cause: StepCause,
    ) -> usize {
        debug_assert!(self.steps.last().is_none_or(|last| last.group <= group), "steps are sorted by group");
        let resource = resource.into();
        let (to, not_before_ms, after) = (None, None, Vec::new());
        self.steps.push(DraftStep { action, group, resource, node, to, not_before_ms, after, cause });
        self.steps.len() - 1
    }

    /// The indices of a group's steps.
    pub(super) fn steps_of(&self, group: GroupIx) -> std::ops::Range<usize> {
        let start = self.steps.partition_point(|step| step.group < group);
        start..self.steps.partition_point(|step| step.group <= group)
    }

    /// Makes `step` wait for `first`.
    pub(super) fn add_edge(&mut self, step: usize, first: usize) {
        if step != first {
            self.steps[step].after.push(first);
        }
    }

    /// Makes `step` wait for `first`, unless `first` already waits for `step`, directly or transitively.
    pub(super) fn add_edge_unless_cyclic(&mut self, step: usize, first: usize) {
        let (mut visited, mut pending) = (std::collections::BTreeSet::new(), vec![first]);
        while let Some(current) = pending.pop() {
            if current == step {
                return;
            }
            pending.extend(self.steps[current].after.iter().filter(|earlier| visited.insert(**earlier)));
        }
        self.add_edge(step, first);
    }

    /// A group that cannot be live-migrated because its migration step is blocked by a dependency cycle.
    pub(super) fn find_migration_cycle(&self) -> Option<GroupIx> {
        if !self.steps.iter().any(|step| step.action == Action::Migrate) {
            return None;
        }
        let pending = self.sort_steps().err()?;
        let stuck = self
            .steps
            .iter()
            .zip(pending)
            .find(|(step, pending)| step.action == Action::Migrate && *pending > 0);
        stuck.map(|(step, _)| step.group)
    }

    /// Sorts the steps topologically, keeping their order of creation where possible. If there is a cycle, the error
    /// holds the number of unfinished prerequisites of each step.
    fn sort_steps(&self) -> Result<Vec<usize>, Vec<usize>> {
        let count = self.steps.len();
        let mut pending: Vec<usize> = self.steps.iter().map(|step| step.after.len()).collect();
        let mut waiting: Vec<Vec<usize>> = vec![Vec::new(); count];
        for (step, drafted) in self.steps.iter().enumerate() {
            for first in &drafted.after {
                waiting[*first].push(step);
            }
        }
        let mut ready: std::collections::BTreeSet<usize> =
            (0..count).filter(|step| pending[*step] == 0).collect();
        let mut order = Vec::with_capacity(count);
        while let Some(step) = ready.pop_first() {
            order.push(step);
            for other in &waiting[step] {
                pending[*other] -= 1;
                if pending[*other] == 0 {
                    ready.insert(*other);
                }
            }
        }
        if order.len() == count { Ok(order) } else { Err(pending) }
    }

    /// Sorts the steps and assigns their ids.
    pub(super) fn finish(self, problem: &Problem<'_>, placement: &Placement) -> Vec<Step> {
        let order = self.sort_steps().unwrap_or_else(|pending| {
            panic!("steps form a dependency cycle:\n{}", self.describe_blocked_steps(problem, &pending))
        });
        let mut ids = vec![usize::MAX; order.len()];
        for (id, step) in order.iter().enumerate() {
            ids[*step] = id;
        }
        order.into_iter().map(|step| self.finalize_step(problem, placement, step, &ids)).collect()
    }

    /// Lists the blocked steps, for the message of a panic that should be unreachable.
    fn describe_blocked_steps(&self, problem: &Problem<'_>, pending: &[usize]) -> String {
        let stuck =
            self.steps.iter().enumerate().filter(|(step, _)| pending[*step] > 0).map(|(step, drafted)| {
                let (group, node) = (problem.groups[drafted.group].name(), problem.nodes[drafted.node].name);
                format!(
                    "{step} {} {group}/{:?} on {node} after {:?}",
                    drafted.action, drafted.resource, drafted.after
                )
            });
        stuck.collect::<Vec<_>>().join("\n")
    }

    fn finalize_step(
        &self,
        problem: &Problem<'_>,
        placement: &Placement,
        step: usize,
        ids: &[usize],
    ) -> Step {
        let drafted = &self.steps[step];
        let group = &problem.groups[drafted.group];
        let mut after: Vec<usize> = drafted.after.iter().map(|first| ids[*first]).collect();
        after.sort_unstable();
        after.dedup();
        Step {
            id: ids[step],
            action: drafted.action,
            group: group.name().clone(),
            resource: drafted.resource.cloned(),
            node: problem.nodes[drafted.node].name.clone(),
            to: drafted.to.map(|node| problem.nodes[node].name.clone()),
            not_before_ms: drafted.not_before_ms,
            after,
            reason: report::describe_step_cause(
                problem,
                placement,
                drafted.group,
                drafted.node,
                drafted.action,
                drafted.cause,
            ),
        }
    }
}

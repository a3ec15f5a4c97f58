//! Determines on the leader whether the groups that a change affects are running, and when that result is final.

use super::with_dependents;
use crate::order::{ObstacleCause, Report, Reports, without_newcomer_prefix};
use crate::overview::node_name;
use model::desired::{GroupSpec, OnFail, ResourceSpec};
use model::stored::ClusterState;
use model::{GroupName, Moment, NodeName, ResourceName, Revision, Timestamp};
use planner::{Plan, State, View};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long all groups must run. A program with a wrong configuration typically exits a moment after its start.
const DONE_CONFIRM_PERIOD: Duration = Duration::from_secs(3);

/// How long a group must stay down with nothing planned. The leader may be about to clear its earlier failures.
const BLOCKED_CONFIRM_PERIOD: Duration = Duration::from_secs(3);

/// How long a failure must stay recorded. The leader clears a failure of the previous configuration within this time.
const FAILED_CONFIRM_PERIOD: Duration = Duration::from_secs(1);

/// The maximum number of messages from nodes in the reason of a blocked group.
const MESSAGES_MAX: usize = 3;

/// A request for the progress of a change. It is sent to the leader. Since protocol 3.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressQuery {
    /// The revision of the change.
    pub revision: Revision,
    /// Failures before this time are ignored.
    pub since: Timestamp,
    /// The result of [`super::affected_groups`].
    pub groups: BTreeMap<GroupName, BTreeSet<ResourceName>>,
}

/// The stage of a change in one group. The stage of the whole change is the maximum: a blocked group may be waiting for
/// one that is pending.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// The group runs, or is not meant to run.
    Done,
    /// The group does not run, or not with its new parameters, and nothing is planned for it.
    Blocked,
    /// Work is in progress.
    Pending,
    /// A resource has failed since the change.
    Failed,
}

/// The progress of a change in one group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub group: GroupName,
    pub stage: Stage,
    /// A clause that explains the stage.
    pub reason: String,
}

impl ProgressQuery {
    /// Reports every group as pending for the same reason.
    pub fn all_pending(&self, reason: &str) -> Vec<Progress> {
        let pending = |group: &GroupName| Progress {
            group: group.clone(),
            stage: Stage::Pending,
            reason: reason.to_owned(),
        };
        self.groups.keys().map(pending).collect()
    }

    /// Evaluates each group. `view` must be built from `state` and `reports`, and `plan` from `view`.
    pub fn evaluate(
        &self,
        state: &ClusterState,
        reports: &Reports,
        view: &View,
        plan: &Plan,
    ) -> Vec<Progress> {
        let mut nodes = Vec::new();
        for node in view.nodes.iter().filter(|node| node.availability.is_available()) {
            // An earlier report shows the resources as running although they have the previous parameters.
            let report = state.node_named(&node.name).and_then(|(id, _)| reports.latest(id));
            match report.filter(|report| report.revision.min(state.revision) >= self.revision) {
                Some(report) => nodes.push((&node.name, report)),
                None => return self.all_pending(&format!("{} has not applied the change yet", node.name)),
            }
        }
        let offline = state.spec.groups.iter().filter(|group| state.is_wanted_offline(&group.name));
        let offline = with_dependents(&state.spec, offline.map(|group| group.name.clone()).collect());
        let awaiting_promotion = state.groups_awaiting_promotion();
        let observed = Observed { state, view, plan, nodes, offline, awaiting_promotion, since: self.since };
        let evaluate = |(group, changed): (&GroupName, &BTreeSet<ResourceName>)| {
            let (stage, reason) = match state.spec.group(group) {
                Some(spec) => observed.configured_group(spec, changed),
                None => observed.removed_group(group),
            };
            Progress { group: group.clone(), stage, reason }
        };
        self.groups.iter().map(evaluate).collect()
    }
}

struct Observed<'o> {
    state: &'o ClusterState,
    view: &'o View,
    plan: &'o Plan,
    /// The available nodes with their reports.
    nodes: Vec<(&'o NodeName, &'o Report)>,
    /// The groups that an administrator has set offline, and their dependents.
    offline: BTreeSet<GroupName>,
    awaiting_promotion: BTreeSet<&'o GroupName>,
    since: Timestamp,
}

impl Observed<'_> {
    fn removed_group(&self, group: &GroupName) -> (Stage, String) {
        let remaining = self.nodes.iter().flat_map(|(node, report)| {
            let resources = report.groups.get(group).into_iter().flat_map(|copy| &copy.resources);
            resources.filter(|(_, resource)| resource.state.may_run()).map(move |(name, resource)| {
                match resource.state {
                    State::StopFailed => {
                        (Stage::Failed, format!("{name} could not be stopped on {node}: {}", resource.text))
                    }
                    _ => (Stage::Pending, format!("waiting to stop {group}/{name} on {node}")),
                }
            })
        });
        remaining.max().unwrap_or_else(|| (Stage::Done, "stopped and removed".to_owned()))
    }

    fn configured_group(&self, spec: &GroupSpec, changed: &BTreeSet<ResourceName>) -> (Stage, String) {
        let record = self.state.groups.get(&spec.name);
        let in_maintenance = self.state.maintenance || self.state.spec.maintenance;
        if in_maintenance || spec.policy.unmanaged || record.is_some_and(|record| record.maintenance) {
            return (
                Stage::Done,
                "unmanaged or in maintenance mode; nothing was started or stopped".to_owned(),
            );
        }
        let must_run = |resource: &&ResourceSpec| {
            let policy = &resource.policy;
            let is_needed = !policy.optional && policy.on_fail != OnFail::Ignore;
            !policy.unmanaged && (is_needed || changed.contains(&resource.name))
        };
        let (needed, ignored): (Vec<_>, Vec<_>) = spec.resources.iter().partition(must_run);
        let is_ignored = |name: &ResourceName| ignored.iter().any(|resource| resource.name == *name);
        let mut failures = record.into_iter().flat_map(|record| &record.failures);
        if let Some(failure) =
            failures.find(|failure| failure.at >= self.since && !is_ignored(&failure.resource))
        {
            let node =
                node_name(self.state, failure.node).map_or_else(String::new, |node| format!(" on {node}"));
            let reason = without_newcomer_prefix(&failure.reason);
            return (Stage::Failed, format!("{} failed{node}: {reason}", failure.resource));
        }
        let mut steps = self.plan.steps.iter().filter(|step| step.group == spec.name);
        match steps.find(|step| !step.resource.as_ref().is_some_and(is_ignored)) {
            Some(step) => {
                (Stage::Pending, format!("waiting to {}{}", step.summary(), self.messages(spec, "")))
            }
            None => self.settled_group(spec, &needed),
        }
    }

    /// Evaluates a group for which nothing is planned.
    fn settled_group(&self, spec: &GroupSpec, needed: &[&ResourceSpec]) -> (Stage, String) {
        let instances = self.view.groups.get(&spec.name).into_iter().flat_map(|group| &group.instances);
        let is_available = |name: &NodeName| self.nodes.iter().any(|(node, _)| *node == name);
        let owned: Vec<_> = instances.filter(|copy| copy.owned && is_available(&copy.node)).collect();
        let states =
            owned.iter().flat_map(|copy| needed.iter().map(|resource| copy.resources.get(&resource.name)));
        let states: BTreeSet<State> = states.map(|state| state.copied().unwrap_or(State::Offline)).collect();
        if states.contains(&State::Starting) || states.contains(&State::Stopping) {
            return (
                Stage::Pending,
                format!("a resource is starting or stopping{}", self.messages(spec, "")),
            );
        }
        if owned.is_empty() || states.iter().any(|state| *state != State::Online) {
            if self.state.stopped {
                return (Stage::Done, "not validated or started: the cluster is stopped".to_owned());
            }
            if self.offline.contains(&spec.name) {
                return (
                    Stage::Done,
                    "not started: this group or one that it needs is set offline".to_owned(),
                );
            }
            if self.awaiting_promotion.contains(&spec.name) {
                let reason = "not started: it needs the primary of a group that follows an outside primary";
                return (Stage::Done, reason.to_owned());
            }
            let planned = self.plan.report.groups.iter().find(|report| report.group == spec.name);
            let reason = planned.map_or("the group is not running", |report| &report.reason);
            // The wait for another group's stop needs no step of this group, but it ends.
            let is_waiting = self.view.groups.get(&spec.name).is_some_and(|it| !it.occupied.is_empty());
            let stage = if is_waiting { Stage::Pending } else { Stage::Blocked };
            return (stage, format!("{reason}{}", self.messages(spec, reason)));
        }
        if let Some(found) = self.find_replication_problem(spec) {
            return found;
        }
        if self.state.follows_source(spec) {
            if let Some(problem) =
                self.view.groups.get(&spec.name).and_then(|it| it.replication.problems.first())
            {
                return (Stage::Pending, problem.clone());
            }
        } else if spec.has_primaries() && !owned.iter().any(|copy| copy.primary) {
            // An agent sets its promotion score in a health check, some time after the start.
            return (Stage::Pending, "no instance has been promoted yet".to_owned());
        }
        let nodes: Vec<&str> = owned.iter().map(|copy| copy.node.as_str()).collect();
        (Stage::Done, format!("online on {}", nodes.join(", ")))
    }

    /// A rejection of the parameters takes precedence, because the other instances may be waiting for that one.
    fn find_replication_problem(&self, spec: &GroupSpec) -> Option<(Stage, String)> {
        let problems = self.nodes.iter().filter_map(|(node, report)| {
            let replication = report.groups.get(&spec.name)?.replication.as_ref()?;
            let stage = if replication.rejects_parameters { Stage::Blocked } else { Stage::Pending };
            Some((stage, format!("on {node}: {}", replication.problem.as_ref()?)))
        });
        problems.min_by_key(|(stage, _)| *stage)
    }

    /// The messages of the group's resources that are not running, each preceded by a semicolon. Those that
    /// `reason` already contains are omitted.
    fn messages(&self, spec: &GroupSpec, reason: &str) -> String {
        let messages = self.nodes.iter().flat_map(|(node, report)| {
            let resources = report.groups.get(&spec.name).into_iter().flat_map(|copy| &copy.resources);
            let down = resources.filter(|(_, resource)| {
                let cause = ObstacleCause::from_report(resource);
                let is_repeated = cause.is_some_and(|cause| reason.contains(cause.reason()));
                !resource.state.is_serving() && !resource.text.is_empty() && !is_repeated
            });
            down.map(move |(name, resource)| format!("; {name} on {node}: {}", resource.text))
        });
        messages.take(MESSAGES_MAX).collect()
    }
}

/// Decides when the stage of a change is final.
#[derive(Debug, Default)]
pub struct ProgressTracker {
    /// The stage of the whole change, and when it was first observed.
    observed: Option<(Stage, Moment)>,
}

impl ProgressTracker {
    /// Records an observation. Returns the stage of the whole change once it has lasted for its confirmation period.
    pub fn final_stage(&mut self, now: Moment, groups: &[Progress]) -> Option<Stage> {
        let Some(stage) = groups.iter().map(|group| group.stage).max() else { return Some(Stage::Done) };
        self.observed = self.observed.filter(|(previous, _)| *previous == stage);
        let (_, since) = *self.observed.get_or_insert((stage, now));
        let period = match stage {
            Stage::Done => DONE_CONFIRM_PERIOD,
            Stage::Blocked => BLOCKED_CONFIRM_PERIOD,
            Stage::Failed => FAILED_CONFIRM_PERIOD,
            Stage::Pending => return None,
        };
        (now.since(since) >= period).then_some(stage)
    }
}

#[cfg(test)]
crate::golden::formats!("config-change-progress": ProgressQuery, Stage, Progress);

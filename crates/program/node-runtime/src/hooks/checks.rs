//! Runs each `[[check]]`, and publishes its result as an attribute of this node.
//!
//! A node receives no group while a check of the group's rules has no result there. A result is valid only as long as
//! the daemon that published it: it is not saved, and other nodes discard it when the node goes down.

use super::transitions::GroupHooks;
use super::{build_job_as, builtin_checks, run_to_success};
use crate::leader_state::LeaderState;
use crate::member::LocalMember;
use crate::running::{LocalResources, notes};
use model::desired::CheckSpec;
use model::{NodeId, NodeName};
use monitor_supervisor::Monitors;
use resource_api::notes::{Dampening, Note};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The interval at which the cluster configuration is checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The planner gets the first results of all nodes together after this time. The nodes start a new check up to
/// [`POLL_INTERVAL`] apart, and a new group would otherwise go to the node that happens to report first.
const FIRST_RESULT_DELAY_MS: u64 = 1_500;

/// Missing results are requested after this many polls, so that a lost message does not exclude a node indefinitely. An
/// earlier request would bypass [`FIRST_RESULT_DELAY_MS`].
const POLLS_BEFORE_REQUEST: u32 = 3;

/// Runs the checks of this node.
pub(crate) struct NodeChecks {
    node: Arc<LocalMember>,
    leading: Arc<LeaderState>,
    monitors: Arc<Monitors>,
    running: Arc<LocalResources>,
    group_hooks: Arc<GroupHooks>,
}

impl NodeChecks {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        leading: &Arc<LeaderState>,
        monitors: &Arc<Monitors>,
        running: &Arc<LocalResources>,
        group_hooks: &Arc<GroupHooks>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            leading: leading.clone(),
            monitors: monitors.clone(),
            running: running.clone(),
            group_hooks: group_hooks.clone(),
        })
    }
}

/// Runs the configured checks. Never returns.
pub(crate) async fn run(node_checks: Arc<NodeChecks>) {
    let (mut active, mut tasks) = (Vec::<CheckSpec>::new(), JoinSet::new());
    let mut incomplete_polls = 0_u32;
    loop {
        node_data::clock::next_tick(POLL_INTERVAL).await;
        let Ok(state) = node_checks.node.state() else { continue };
        let incomplete = nodes_with_missing_results(&node_checks);
        incomplete_polls = if incomplete.is_empty() { 0 } else { incomplete_polls.saturating_add(1) };
        if incomplete_polls > POLLS_BEFORE_REQUEST {
            incomplete.into_iter().for_each(|peer| notes::exchange_notes(&node_checks.running, peer));
        }
        let wanted = || state.spec.checks.iter().filter(|check| check.runs_on(node_checks.node.name()));
        if wanted().eq(&active) {
            continue;
        }
        tasks.shutdown().await;
        for removed in active.iter().filter(|old| wanted().all(|new| new.name != old.name)) {
            publish_result(&node_checks, removed, None);
        }
        active = wanted().cloned().collect();
        for check in &active {
            tasks.spawn(run_check_loop(node_checks.clone(), check.clone()));
        }
    }
}

fn has_result(known: &[Note], of: &NodeName, check: &CheckSpec) -> bool {
    known.iter().any(|note| {
        matches!(note, Note::Attribute { node, name, value: Some(_), .. }
            if node == of.as_str() && name == check.name.as_str())
    })
}

/// The other nodes that are up and have a check whose result is not known here.
fn nodes_with_missing_results(node_checks: &NodeChecks) -> Vec<NodeId> {
    let node = &node_checks.node;
    let Ok(state) = node.state() else { return Vec::new() };
    if state.spec.checks.is_empty() {
        return Vec::new();
    }
    let known = node_checks.monitors.notes();
    let lacks_result = |name: &NodeName| {
        state.spec.checks.iter().any(|check| check.runs_on(name) && !has_result(&known, name, check))
    };
    let others = state.nodes.iter().filter(|(id, _)| Some(**id) != node.id() && node.is_up(**id));
    others.filter(|(_, record)| lacks_result(&record.name)).map(|(id, _)| *id).collect()
}

/// The verdict of a check, which changes only after `fall` or `rise` consecutive contrary results.
#[derive(Default)]
struct CheckState {
    is_good: Option<bool>,
    contrary: u32,
}

impl CheckState {
    /// Records a result. Returns whether the verdict has changed; the first result sets it.
    fn record(&mut self, is_good: bool, needed: u32) -> bool {
        self.contrary = if self.is_good == Some(is_good) { 0 } else { self.contrary + 1 };
        let changes = self.is_good.is_none() || self.contrary >= needed;
        if changes {
            *self = Self { is_good: Some(is_good), contrary: 0 };
        }
        changes
    }
}

async fn run_check_loop(node_checks: Arc<NodeChecks>, check: CheckSpec) {
    let mut verdict = CheckState::default();
    loop {
        let problem = find_problem(&node_checks.node, &check).await;
        let (is_first, is_good) = (verdict.is_good.is_none(), problem.is_none());
        if verdict.record(is_good, if is_good { check.rise } else { check.fall }) {
            publish_result(
                &node_checks,
                &check,
                Some(if is_good { CheckSpec::OK } else { CheckSpec::FAILED }),
            );
            match problem {
                Some(problem) => {
                    node_checks
                        .node
                        .log
                        .raise(events::NodeCheckFailed { check: check.name.to_string(), problem });
                }
                None if is_first => {}
                None => {
                    node_checks.node.log.raise(events::NodeCheckRecovered { check: check.name.to_string() });
                }
            }
        }
        tokio::time::sleep(Duration::from_millis(check.interval_ms)).await;
    }
}

/// Runs a check once. Returns the description of its failure, or `None` if it passes.
async fn find_problem(node: &LocalMember, check: &CheckSpec) -> Option<String> {
    let timeout = Duration::from_millis(check.timeout_ms);
    let Some(builtin) = check.builtin.clone() else {
        let run = async {
            run_to_success(node, &build_job_as(&check.command, check.user.as_deref()).await?, timeout).await
        };
        return run.await.err().map(|error| error.to_string());
    };
    let performed = scheduling::run_at_normal_priority(move || builtin_checks::perform(&builtin));
    match tokio::time::timeout(timeout, performed).await {
        Ok(Ok(result)) => result.err().map(|failure| failure.to_string()),
        Ok(Err(_)) | Err(_) => Some(format!("no result within {}", model::HumanDuration(timeout))),
    }
}

/// Whether a rule of a group without an owner tests the check.
fn decides_unplaced_group(node: &LocalMember, check: &CheckSpec) -> bool {
    let Ok(state) = node.state() else { return false };
    state.spec.groups.iter().any(|group| {
        group.policy.rules.iter().any(|rule| rule.node.contains_key(check.name.as_str()))
            && state.groups.get(&group.name).is_none_or(|record| record.ownerships.is_empty())
    })
}

fn publish_result(node_checks: &Arc<NodeChecks>, check: &CheckSpec, value: Option<&str>) {
    let node = &node_checks.node;
    let note = |dampening| Note::Attribute {
        node: node.name().to_string(),
        name: check.name.to_string(),
        value: value.map(str::to_owned),
        lasting: false,
        dampening,
    };
    let is_first = !has_result(&node_checks.monitors.notes(), node.name(), check);
    let dampening = (is_first && decides_unplaced_group(node, check))
        .then_some(Dampening { delay_ms: FIRST_RESULT_DELAY_MS, previous: None });
    notes::broadcast_note(&node_checks.running, &note(dampening));
    // The stored note is repeated in later exchanges, which must not delay it again.
    node_checks.monitors.apply_note(&note(None));
    node_checks.leading.request_replan();
    node_checks.group_hooks.wake();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_results_change_verdict() {
        let mut verdict = CheckState::default();
        let changes =
            [true, false, true, false, false, false, true, true].map(|result| verdict.record(result, 2));
        assert_eq!(changes, [true, false, false, false, true, false, false, true]);
    }
}

//! The state of this node with respect to a group, which decides the hooks that run.

use super::Runner;
use super::local::{LocalResource, Phase};
use model::desired::{ClusterSpec, Effect, GroupSpec, HookState, Rule, TimeWindow};
use model::{GroupName, NodeName};
use planner::State;
use std::collections::BTreeMap;

impl Runner {
    /// Whether a group is online here, and primary if it has primaries. Returns `None` while the group is being probed,
    /// started or stopped.
    pub fn is_active(&self, group: &GroupName) -> Option<bool> {
        let local = self.groups.get(group)?;
        let any = |test: fn(&LocalResource) -> bool| local.resources.values().any(test);
        if any(|resource| resource.state == State::Unknown) {
            return None;
        }
        let is_replica = local.spec.as_ref()?.has_primaries() && !local.primary;
        let is_open = local.opened.is_some_and(|opened| opened.phase == Phase::Open);
        let is_stuck = !is_open && any(|resource| resource.state == State::StopFailed);
        if is_replica || is_stuck || !any(|resource| resource.state.may_run()) {
            return Some(false);
        }
        let is_incomplete = any(|resource| !resource.state.is_serving() && !resource.spec.policy.optional);
        (is_open && !is_incomplete).then_some(true)
    }

    /// Whether no resource of a group may be running here. The group need not be configured any more.
    pub fn is_stopped(&self, group: &GroupName) -> bool {
        self.groups.get(group).is_none_or(|local| local.resources.values().all(|it| !it.state.may_run()))
    }
}

/// The state of a running node on which a group is not active, given the attributes that were set at run time. Returns
/// `None` while a check that decides it has no result.
pub fn inactive_state(
    spec: &ClusterSpec,
    group: &GroupSpec,
    node: &NodeName,
    attributes: &BTreeMap<String, String>,
) -> Option<HookState> {
    let configured = spec.nodes.iter().find(|other| other.name == *node).map(|own| &own.attributes);
    let value = |name: &String| attributes.get(name).or_else(|| configured?.get(name)).map(String::as_str);
    let is_check =
        |name: &&String| spec.checks.iter().any(|check| check.name.as_str() == *name && check.runs_on(node));
    let is_mandatory =
        |rule: &&Rule| !matches!(rule.then, Effect::Score(_)) && rule.when == TimeWindow::default();
    let mut state = HookState::Standby;
    for rule in group.policy.rules.iter().filter(is_mandatory) {
        let results: Vec<&str> = rule.node.keys().filter(is_check).map(value).collect::<Option<_>>()?;
        let matches = rule.node.iter().all(|(name, condition)| condition.matches(value(name)));
        if !results.is_empty() && matches == (rule.then == Effect::Never) {
            state = HookState::Fault;
        }
    }
    Some(state)
}

//! The state of this node with respect to a group, which decides the hooks that run.

use super::local_group::LocalGroup;
use model::NodeName;
use model::desired::{ClusterSpec, Effect, GroupSpec, HookState, Rule, TimeWindow};
use planner::State;
use std::collections::BTreeMap;

/// See [`super::Runner::is_active`].
pub(super) fn is_active(local: &LocalGroup) -> Option<bool> {
    if local.has_state(State::Unknown) {
        return None;
    }
    let is_replica = local.spec.as_ref()?.has_primaries() && !local.primary;
    let is_open = local.phase().is_open();
    let is_stuck = !is_open && local.has_state(State::StopFailed);
    if is_replica || is_stuck || !local.may_run() {
        return Some(false);
    }
    (is_open && runs_required_resources(local)).then_some(true)
}

pub(super) fn runs_required_resources(local: &LocalGroup) -> bool {
    local.resources.values().all(|resource| resource.state().is_serving() || resource.spec.policy.optional)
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

//! Failure counts, and the consequences of reaching their limits.

use super::{Group, Problem};
use crate::ids::{GroupIx, NodeIx, ResourceIx};
use crate::view::State;
use model::desired::{OnFail, ResourceSpec};

/// A resource has failed on a node more often than its policy tolerates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RestartLimitReached {
    pub(crate) resource: ResourceIx,
    /// The number of failures within the restart window.
    pub(crate) failures: u32,
    /// When the oldest failure expires or the next retry is due, in Unix milliseconds.
    pub(crate) until_ms: u64,
    /// `until_ms` is the time of a retry, which happens although the failures have not expired.
    pub(crate) is_retry: bool,
}

/// The minimum and maximum retry delay if the configuration sets no limit. Between these bounds, the delay equals the
/// duration of the current series of failures.
const RETRY_DELAY_RANGE_MS: (u64, u64) = (2_000, 300_000);
/// The maximum retry delay of a replicated database. No other node can replace the instance: it may hold the only
/// current data, or be the only replica.
const REPLICATED_RETRY_DELAY_MAX_MS: u64 = 10_000;
/// A failure further in the future was recorded by a clock that was ahead. It delays no retry, which would otherwise wait
/// for as long as the clocks differ.
const CLOCK_SKEW_MAX_MS: u64 = 15_000;

/// The number of unexpired failures of a resource on a node, and the expiry time of the oldest.
fn count_unexpired(
    problem: &Problem<'_>,
    group: &Group<'_>,
    resource: ResourceIx,
    node: NodeIx,
) -> Option<(u32, u64)> {
    let (name, node) = (&group.resource(resource).name, problem.nodes[node].name);
    let within_ms = failure_window_ms(group, resource);
    let now_ms = problem.now.unix_ms;
    let matching =
        group.view.failures.iter().filter(|failure| failure.resource == *name && failure.node == *node);
    let unexpired = matching
        .map(|failure| failure.at_ms.saturating_add(within_ms))
        .filter(|expiry_ms| *expiry_ms > now_ms);
    unexpired.fold(None, |found, expiry_ms| match found {
        None => Some((1, expiry_ms)),
        Some((count, first)) => Some((count + 1, first.min(expiry_ms))),
    })
}

/// The time after which a failure expires. A limit that tolerates no failure has no window, so the default applies.
fn failure_window_ms(group: &Group<'_>, resource: ResourceIx) -> u64 {
    match group.restart_limit(resource).within_ms {
        0 => super::DEFAULT_RESTART_LIMIT.within_ms,
        within_ms => within_ms,
    }
}

/// The restart limit that currently excludes a node for a group, if there is one.
pub(crate) fn group_restart_limit_reached(
    problem: &Problem<'_>,
    group: GroupIx,
    node: NodeIx,
) -> Option<RestartLimitReached> {
    let group = &problem.groups[group];
    if group.view.failures.is_empty() {
        return None;
    }
    // Past failures are no reason to stop a resource that is now running on this node.
    let runs =
        |ix: ResourceIx| group.instance_on(node).is_some_and(|instance| instance.states[ix].is_serving());
    let of = |(ix, _): (ResourceIx, _)| {
        let exceeded = restart_limit_reached(problem, group, ix, node).filter(|_| !runs(ix))?;
        apply_retry_delay(problem, group, node, exceeded)
    };
    group.resources().filter(|(_, spec)| !spec.policy.optional && !spec.policy.unmanaged).find_map(of)
}

/// The restart limit that one resource has currently exceeded on a node, if any.
pub(crate) fn restart_limit_reached(
    problem: &Problem<'_>,
    group: &Group<'_>,
    resource: ResourceIx,
    node: NodeIx,
) -> Option<RestartLimitReached> {
    let tolerated = match group.resource(resource).policy.on_fail {
        OnFail::Restart | OnFail::Demote => group.restart_limit(resource).max,
        OnFail::Failover | OnFail::Drain => 0,
        OnFail::Ignore | OnFail::Stop | OnFail::Block => return None,
    };
    let (failures, until_ms) = count_unexpired(problem, group, resource, node)?;
    let exceeded = RestartLimitReached { resource, failures, until_ms, is_retry: false };
    (failures > tolerated).then_some(exceeded)
}

/// Whether a required resource has exceeded its restart limit on a node, and is not running there. If the node is
/// eligible nevertheless, it is being retried, and every other eligible node ranks above it.
pub(crate) fn is_retried(problem: &Problem<'_>, group: &Group<'_>, node: NodeIx) -> bool {
    !group.view.failures.is_empty()
        && group.resources().any(|(ix, spec)| {
            !spec.policy.optional
                && !spec.policy.unmanaged
                && !group.instance_on(node).is_some_and(|instance| instance.states[ix].is_serving())
                && restart_limit_reached(problem, group, ix, node).is_some()
        })
}

/// Whether the group has failed on this node later than on any other.
pub(crate) fn has_failed_last(problem: &Problem<'_>, group: &Group<'_>, node: NodeIx) -> bool {
    let latest_ms = |is_here: bool| {
        let failures = group.view.failures.iter();
        let matching = failures.filter(|failure| (failure.node == *problem.nodes[node].name) == is_here);
        matching.map(|failure| failure.at_ms).max()
    };
    latest_ms(true) > latest_ms(false)
}

/// Without a configured limit, failures exclude a node only until the next retry. A group that is running on another
/// node is not moved back for a retry, unless it has exceeded its limit there too.
fn apply_retry_delay(
    problem: &Problem<'_>,
    group: &Group<'_>,
    node: NodeIx,
    exceeded: RestartLimitReached,
) -> Option<RestartLimitReached> {
    let runs = |instance: &super::Instance<'_>| {
        let is_available = crate::placement::is_available(problem.nodes[instance.node].availability);
        is_available
            && instance.states.values().any(|state| state.is_serving())
            && !is_retried(problem, group, instance.node)
    };
    let runs_elsewhere =
        !group.is_clone() && group.instances.iter().any(|instance| instance.node != node && runs(instance));
    let is_limited = group.has_configured_restart_limit(exceeded.resource) || group.failover_limit.is_some();
    if is_limited || runs_elsewhere {
        return Some(exceeded);
    }
    let at_ms = next_retry_ms(problem, group, exceeded.resource, node).min(exceeded.until_ms);
    (at_ms > problem.now.unix_ms).then_some(RestartLimitReached {
        until_ms: at_ms,
        is_retry: true,
        ..exceeded
    })
}

/// The time of the next retry of a resource on a node where it failed, in Unix milliseconds.
fn next_retry_ms(problem: &Problem<'_>, group: &Group<'_>, resource: ResourceIx, node: NodeIx) -> u64 {
    let (name, node) = (&group.resource(resource).name, problem.nodes[node].name);
    let matching =
        group.view.failures.iter().filter(|failure| failure.resource == *name && failure.node == *node);
    let is_past = |at_ms: &u64| *at_ms <= problem.now.unix_ms.saturating_add(CLOCK_SKEW_MAX_MS);
    let mut times: Vec<u64> = matching.map(|failure| failure.at_ms).filter(is_past).collect();
    times.sort_unstable();
    let last = times.last().copied().unwrap_or_default();
    // A gap of more than twice the maximum delay starts a new series of failures.
    let is_same = |pair: &&[u64]| pair[1] - pair[0] <= 2 * RETRY_DELAY_RANGE_MS.1;
    let since = times.windows(2).rev().take_while(is_same).last().map_or(last, |pair| pair[0]);
    let is_replicated = group.spec.replicated_resource().is_some();
    let delay_max_ms = if is_replicated { REPLICATED_RETRY_DELAY_MAX_MS } else { RETRY_DELAY_RANGE_MS.1 };
    last.saturating_add((last - since).clamp(RETRY_DELAY_RANGE_MS.0, delay_max_ms))
}

/// Whether a resource needs no further action on a node: it is running, or its policy accepts its current state.
pub(crate) fn is_acceptable(
    problem: &Problem<'_>,
    group: &Group<'_>,
    resource: ResourceIx,
    node: NodeIx,
    state: State,
) -> bool {
    let policy = &group.resource(resource).policy;
    state.is_serving()
        || policy.unmanaged
        || (state == State::Failed && policy.on_fail == OnFail::Ignore)
        || (policy.optional && restart_limit_reached(problem, group, resource, node).is_some())
}

/// Whether the group has an unexpired start failure on a node. Optional resources and those with `on_fail = "ignore"`
/// do not count, because the group runs without them.
pub(crate) fn has_failed_start(problem: &Problem<'_>, group: &Group<'_>, node: NodeIx) -> bool {
    let name = problem.nodes[node].name;
    group.view.failures.iter().any(|failure| {
        failure.at_start
            && failure.node == *name
            && group.resources().any(|(ix, spec)| {
                let expiry_ms = failure.at_ms.saturating_add(failure_window_ms(group, ix));
                let is_required = !spec.policy.optional && spec.policy.on_fail != OnFail::Ignore;
                let counts = spec.name == failure.resource && is_required;
                counts && expiry_ms > problem.now.unix_ms
            })
    })
}

/// The resource whose failure keeps the group stopped until an administrator clears it (`on_fail = "stop"`).
pub(crate) fn stopping_resource(group: &Group<'_>) -> Option<ResourceIx> {
    let failed =
        |spec: &ResourceSpec| group.view.failures.iter().any(|failure| failure.resource == spec.name);
    let stops = |spec: &ResourceSpec| spec.policy.on_fail == OnFail::Stop && failed(spec);
    let mut resources = group.resources().filter(|_| !group.view.failures.is_empty());
    resources.find(|(_, spec)| stops(spec)).map(|(ix, _)| ix)
}

/// If the group has reached its failover limit: the number of failovers, and the expiry time of the oldest in Unix
/// milliseconds. If the limit allows no failover, the exceeded restart limit counts instead. A failover does not count
/// if its failure was cleared or belongs to a resource that is no longer configured.
pub(crate) fn failover_limit_reached(problem: &Problem<'_>, ix: GroupIx) -> Option<(u32, u64)> {
    let group = &problem.groups[ix];
    let limit = group.failover_limit?;
    if limit.max == 0 {
        let exceeded =
            problem.nodes.indices().filter_map(|node| group_restart_limit_reached(problem, ix, node));
        return exceeded.map(|exceeded| (0, exceeded.until_ms)).max();
    }
    let has_cause = |at: &&u64| {
        let is_configured =
            |name: &model::ResourceName| group.resources().any(|(_, spec)| spec.name == *name);
        group.view.failures.iter().any(|failure| failure.at_ms <= **at && is_configured(&failure.resource))
    };
    let counted = group.view.failovers.iter().filter(has_cause);
    let expiries = counted.map(|at| at.saturating_add(limit.within_ms));
    let unexpired: Vec<u64> = expiries.filter(|expiry_ms| *expiry_ms > problem.now.unix_ms).collect();
    let count = u32::try_from(unexpired.len()).unwrap_or(u32::MAX);
    let first = unexpired.into_iter().min()?;
    (count >= limit.max).then_some((count, first))
}

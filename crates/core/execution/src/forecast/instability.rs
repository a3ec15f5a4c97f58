//! Recognizes a resource that fails repeatedly, although it may be running at the moment.
//!
//! The result follows from the failures in the database, so a new leader reaches the same one. Failed starts do not
//! count: the group is down while they last.

use model::desired::{GroupSpec, OnFail, ResourceSpec};
use model::stored::{ClusterState, FailureRecord, GroupRecord};
use model::{HumanDuration, NodeId, Timestamp};
use std::time::Duration;

/// A resource is unstable after three failures within this time, which is the window of the default restart limit.
const FAILURE_WINDOW: Duration = Duration::from_secs(15 * 60);

/// It is stable again when it has run for twice the longer interval between these failures, within these bounds. A fixed
/// period would clear the alarm between the crashes of a service that fails less often.
const STABLE_PERIOD_RANGE: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(10 * 60));

/// A failure further in the future was recorded by a clock that was ahead, and would keep the alarm for as long.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(15);

/// Describes the first unstable resource of a group, if there is one.
pub(super) fn describe_instability(
    state: &ClusterState,
    group: &GroupSpec,
    now: Timestamp,
) -> Option<String> {
    let record = state.groups.get(&group.name).filter(|record| !record.failures.is_empty())?;
    // The instances of a clone may fail together, so each has its own history. That of a group follows it.
    let scopes: Vec<Option<NodeId>> = if group.policy.clones.is_some() {
        state.nodes.keys().copied().map(Some).collect()
    } else {
        vec![None]
    };
    let describe = |resource: &ResourceSpec, scope: Option<NodeId>| {
        let counts = |failure: &&FailureRecord| {
            !failure.at_start
                && failure.resource == resource.name
                && scope.is_none_or(|node| failure.node == node)
                && failure.at <= now.plus(CLOCK_SKEW_MAX)
        };
        let mut latest = record.failures.iter().rev().filter(counts);
        let (third, second, first) = (latest.next()?, latest.next()?, latest.next()?);
        let interval = third.at.since(second.at).max(second.at.since(first.at));
        let needed =
            Duration::from_secs(2 * interval.as_secs()).clamp(STABLE_PERIOD_RANGE.0, STABLE_PERIOD_RANGE.1);
        let is_unstable = third.at.since(first.at) <= FAILURE_WINDOW
            && now.since(third.at) < FAILURE_WINDOW
            && time_running(record, scope, third.at, now) < needed;
        let node = crate::overview::node_name(state, third.node).map(|name| format!(" on {name}"));
        is_unstable.then(|| {
            format!(
                "`{}` is unstable: it has failed repeatedly, most recently{}, and has not yet run for {}",
                resource.name,
                node.unwrap_or_default(),
                HumanDuration(needed)
            )
        })
    };
    let mut resources = group.resources.iter().filter(|resource| resource.policy.on_fail != OnFail::Ignore);
    resources.find_map(|resource| scopes.iter().find_map(|scope| describe(resource, *scope)))
}

/// How long the group has run since a failure. If the failure ended an ownership, the wait for the next does not count.
fn time_running(record: &GroupRecord, scope: Option<NodeId>, failure: Timestamp, now: Timestamp) -> Duration {
    let owned = record.ownerships.iter().filter(|(node, _)| scope.is_none_or(|scope| scope == **node));
    let current = owned.map(|(_, ownership)| now.since(ownership.since.max(failure))).max();
    // Another instance may have replaced this one.
    let is_replaced = scope.is_some() && current.is_none();
    match record.last.filter(|(began, ended)| (*began..=*ended).contains(&failure) && !is_replaced) {
        Some((_, ended)) => ended.since(failure) + current.unwrap_or_default(),
        None => now.since(failure),
    }
}

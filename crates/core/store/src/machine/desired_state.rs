//! The desired state of groups and nodes, and the failure history of groups.

use super::{Accepted, CommandContext, CommandResult, migration};
use events::{
    FailedStartsCleared, FailuresCleared, GroupMoveRequested, GroupWanted, MaintenanceChanged,
    NodeIntentChanged,
};
use model::stored::{
    ClusterState, FailureRecord, GroupChange, GroupRecord, NodeIntent, OwnershipStage, Rejection,
};
use model::{GroupName, NodeId, NodeName, ResourceName, Timestamp};

/// The number of failures that are retained per group. It exceeds any practical failure limit.
const FAILURES_MAX: usize = 64;

/// The maximum length of a failure reason, in characters.
const REASON_CHARS_MAX: usize = 300;

pub(super) fn record_failure(
    state: &mut ClusterState,
    group: &GroupName,
    mut failure: FailureRecord,
) -> Accepted {
    // Ignore failures of a group that is no longer configured.
    if state.spec.group(group).is_none() {
        return Accepted::unchanged();
    }
    failure.reason = failure.reason.chars().take(REASON_CHARS_MAX).collect();
    let record = state.groups.entry(group.clone()).or_default();
    if record.failures.contains(&failure) {
        return Accepted::unchanged();
    }
    record.failures.push(failure);
    let surplus = record.failures.len().saturating_sub(FAILURES_MAX);
    record.failures.drain(..surplus);
    Accepted::without_event()
}

pub(super) fn clear_failures(
    state: &mut ClusterState,
    ctx: &CommandContext,
    group: &GroupName,
    resource: Option<&ResourceName>,
    node: Option<NodeId>,
) -> CommandResult {
    check_group_exists(state, group)?;
    let Some(record) = state.groups.get_mut(group) else { return Ok(Accepted::unchanged()) };
    let before = (record.failures.len(), record.failovers.len());
    record.failures.retain(|failure| {
        resource.is_some_and(|resource| failure.resource != *resource)
            || node.is_some_and(|node| failure.node != node)
    });
    // Clear the failover history together with the last failure: an administrator who clears the only failed resource
    // expects the group to be retried.
    if (resource.is_none() && node.is_none()) || (before.0 > 0 && record.failures.is_empty()) {
        record.failovers.clear();
    }
    let had_failed_migration = migration::clear_failure(record);
    if before == (record.failures.len(), record.failovers.len()) && !had_failed_migration {
        return Ok(Accepted::unchanged());
    }
    let what = resource.map_or_else(|| group.to_string(), |resource| format!("{group}/{resource}"));
    Ok(Accepted::changed(FailuresCleared { what, by: ctx.actor_name() }))
}

/// Failures of the running resource remain, so that it still reaches its restart limit.
pub(super) fn clear_failed_starts(
    state: &mut ClusterState,
    group: &GroupName,
    resource: &ResourceName,
    node: NodeId,
    until: Timestamp,
) -> Accepted {
    let Some((member, record)) = state.nodes.get(&node).zip(state.groups.get_mut(group)) else {
        return Accepted::unchanged();
    };
    let count = record.failures.len();
    record
        .failures
        .retain(|it| !(it.at_start && it.resource == *resource && it.node == node && it.at <= until));
    if record.failures.len() == count {
        return Accepted::unchanged();
    }
    if record.failures.is_empty() {
        record.failovers.clear();
    }
    let (group, resource, node) = (group.clone(), resource.to_string(), member.name.clone());
    Accepted::changed(FailedStartsCleared { group, resource, node })
}

pub(super) fn set_group(
    state: &mut ClusterState,
    ctx: &CommandContext,
    group: &GroupName,
    change: &GroupChange,
) -> CommandResult {
    let accepted = change_group(state, ctx, group, change)?;
    // The replicas of a volume move and freeze with its service, but keep replicating while that is offline.
    let is_shared = matches!(change, GroupChange::Move(_) | GroupChange::Maintenance(_));
    match state.spec.volume_replicas_of(group).filter(|_| is_shared).map(|spec| spec.name.clone()) {
        Some(replicas) if accepted.changed => change_group(state, ctx, &replicas, change).and(Ok(accepted)),
        Some(replicas) => change_group(state, ctx, &replicas, change),
        None => Ok(accepted),
    }
}

fn change_group(
    state: &mut ClusterState,
    ctx: &CommandContext,
    group: &GroupName,
    change: &GroupChange,
) -> CommandResult {
    check_group_exists(state, group)?;
    let to = match change {
        GroupChange::Move(Some(name)) => {
            let unknown = || Rejection::UnknownNode { name: name.to_string() };
            Some(state.node_named(name).ok_or_else(unknown)?.0)
        }
        _ => None,
    };
    let has_local_data = state.supports_protocol(4)
        && state.spec.group(group).is_some_and(|spec| spec.local_database().is_some());
    let record = state.groups.entry(group.clone()).or_default();
    let before = record.clone();
    let (group, by) = (group.clone(), ctx.actor_name());
    let event: events::Draft = match change {
        GroupChange::Online => {
            record.wanted_offline = false;
            GroupWanted { group, wanted: "online".to_owned(), by }.into()
        }
        GroupChange::Offline => {
            record.wanted_offline = true;
            record.move_target = None;
            GroupWanted { group, wanted: "offline".to_owned(), by }.into()
        }
        GroupChange::Maintenance(on) => {
            record.maintenance = *on;
            MaintenanceChanged { what: format!("group {group}"), on: *on, by }.into()
        }
        GroupChange::Move(name) => {
            record.move_target = to;
            // No assignment follows if the target already owns the group, whose data an edit has brought from elsewhere.
            let is_held = |own: &model::stored::OwnershipRecord| own.stage == OwnershipStage::Held;
            let owner = to.filter(|to| record.ownerships.get(to).is_some_and(is_held));
            record.data_node = owner.filter(|_| has_local_data).or(record.data_node);
            if to.is_some() {
                migration::clear_failure(record);
            }
            let to = name
                .as_ref()
                .map_or_else(|| "a node that the cluster selects".to_owned(), ToString::to_string);
            GroupMoveRequested { group, to, by }.into()
        }
    };
    Ok(if *record == before { discard_empty_record(state, &before) } else { Accepted::changed(event) })
}

/// Returns an unchanged result, after removing the empty record that the command may have inserted.
fn discard_empty_record(state: &mut ClusterState, before: &GroupRecord) -> Accepted {
    if *before == GroupRecord::default() {
        state.groups.retain(|_, record| record != before);
    }
    Accepted::unchanged()
}

pub(super) fn set_intent(
    state: &mut ClusterState,
    ctx: &CommandContext,
    name: &NodeName,
    intent: NodeIntent,
) -> CommandResult {
    let unknown = || Rejection::UnknownNode { name: name.to_string() };
    let (id, _) = state.node_named(name).ok_or_else(unknown)?;
    // A repeated drain retries the migrations that failed.
    let is_retry = intent == NodeIntent::Draining && migration::clear_failures_on(state, id);
    let member = state.nodes.get_mut(&id).ok_or_else(unknown)?;
    if member.intent == intent && !is_retry {
        return Ok(Accepted::unchanged());
    }
    member.intent = intent;
    let desired = match intent {
        NodeIntent::Active => "used",
        NodeIntent::Paused => "paused",
        NodeIntent::Draining => "drained",
    };
    let event = NodeIntentChanged { node: name.clone(), wanted: desired.to_owned(), by: ctx.actor_name() };
    Ok(Accepted::changed(event))
}

pub(super) fn set_maintenance(state: &mut ClusterState, ctx: &CommandContext, on: bool) -> Accepted {
    if state.maintenance == on {
        return Accepted::unchanged();
    }
    state.maintenance = on;
    Accepted::changed(MaintenanceChanged { what: "the cluster".to_owned(), on, by: ctx.actor_name() })
}

pub(super) fn set_stopped(state: &mut ClusterState, ctx: &CommandContext, stopped: bool) -> Accepted {
    let by = ctx.actor_name();
    match (std::mem::replace(&mut state.stopped, stopped), stopped) {
        (false, true) => Accepted::changed(events::ClusterStopRequested { by }),
        (true, false) => Accepted::changed(events::ClusterStartRequested { by }),
        _ => Accepted::unchanged(),
    }
}

fn check_group_exists(state: &ClusterState, group: &GroupName) -> Result<(), Rejection> {
    let is_known = state.spec.group(group).is_some() || state.groups.contains_key(group);
    if is_known { Ok(()) } else { Err(Rejection::UnknownGroup { name: group.clone() }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_failed_starts_of_that_resource_on_that_node_are_cleared() {
        let failure = |(resource, node, at_ms, at_start): (&str, u64, u64, bool)| FailureRecord {
            resource: resource.parse().unwrap(),
            node: NodeId(node),
            at: Timestamp::from_unix_ms(at_ms),
            at_start,
            reason: String::new(),
        };
        let kept =
            [("r", 1, 4, false), ("other", 1, 5, true), ("r", 2, 5, true), ("r", 1, 6, true)].map(failure);
        let failures = [&[("r", 1, 3, true), ("r", 1, 5, true)].map(failure)[..], &kept].concat();
        let member = serde_json::json!({"name": "n1", "endpoints": [], "certificate": "", "software": "",
            "protocol": {"min": 5, "max": 5}, "joined": Timestamp::default(), "confirmed": true});
        let (mut state, web) = (ClusterState::default(), "web".parse::<GroupName>().unwrap());
        state.nodes.insert(NodeId(1), serde_json::from_value(member).unwrap());
        state.groups.insert(web.clone(), GroupRecord { failures, ..GroupRecord::default() });
        let (resource, until) = ("r".parse().unwrap(), Timestamp::from_unix_ms(5));
        let changes = [1, 1, 9]
            .map(|node| clear_failed_starts(&mut state, &web, &resource, NodeId(node), until).changed);
        assert_eq!(changes, [true, false, false]);
        assert_eq!(state.groups[&web].failures, kept);
    }
}

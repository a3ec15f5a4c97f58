//! Live migration: the stages of the hand-over between two owners of a group.
//!
//! The leader begins a migration. The two nodes then advance it by reporting the result of each stage, so it does not
//! depend on the leader that began it. Every change counts as a change of ownership: a lease is valid only on a node
//! that has applied it.

use super::ownership::is_full_member;
use super::{Accepted, CommandContext, CommandResult, needs};
use events::{Draft, MigrationAborted, MigrationCompleted, MigrationFailed, MigrationStarted};
use model::stored::{
    ClusterState, FailedMigration, GroupRecord, MigrationRecord, MigrationResult, MigrationStage,
    OwnershipRecord, OwnershipStage, Rejection,
};
use model::{Generation, GroupName, NodeId, NodeName};

/// The maximum length of a reason, in characters.
const REASON_CHARS_MAX: usize = 300;

/// Makes `target` a second owner of a group that `source` holds.
pub(super) fn begin(
    state: &mut ClusterState,
    ctx: &CommandContext,
    group: &GroupName,
    (source, target): (NodeId, NodeId),
    if_generation: Generation,
) -> CommandResult {
    let spec = state.spec.group(group).ok_or_else(|| Rejection::UnknownGroup { name: group.clone() })?;
    let refused = |why: &str| Rejection::NotOwnable { group: group.clone(), why: why.to_owned() };
    let resource = spec.migratable_resource().filter(|_| state.spec.permits_migration(spec));
    let resource = resource.ok_or_else(|| refused("its configuration does not permit live migration"))?;
    let (resource, needs) = (resource.name.clone(), needs::configured_needs(spec));
    if source == target || !is_full_member(state, target) {
        return Err(refused("the target of the migration is not another full member"));
    }
    let generation = state.last_generation.max(if_generation).next();
    let all_in_maintenance = state.maintenance || state.spec.maintenance;
    let record = state.groups.get_mut(group).filter(|record| is_as_planned(record, source, if_generation));
    let record =
        record.ok_or_else(|| refused("its ownership has changed since the migration was planned"))?;
    if all_in_maintenance || record.maintenance {
        return Err(refused("it is in maintenance mode"));
    }
    let copy = OwnershipRecord {
        generation,
        stage: OwnershipStage::Held,
        primary: false,
        needs,
        since: ctx.at,
        follows: false,
    };
    record.generation = generation;
    record.ownerships.insert(target, copy);
    record.move_target.take_if(|asked| *asked != target);
    record.failed_migration = None;
    record.migration =
        Some(MigrationRecord { resource, source, target, generation, stage: MigrationStage::Preparing });
    state.last_generation = generation;
    let notices = notice(state, group, (source, target), Milestone::Started).into_iter().collect();
    Ok(Accepted { notices, ..Accepted::without_event().affects_ownership() })
}

/// Whether the ownerships are still those for which the leader planned a migration from `source`.
fn is_as_planned(record: &GroupRecord, source: NodeId, if_generation: Generation) -> bool {
    let is_latest_generation = record.generation == if_generation;
    let is_migrating = record.migration.is_some();
    let is_held_by_source = stage_of(record, source) == Some(OwnershipStage::Held);
    let has_one_owner = record.ownerships.len() == 1;
    is_latest_generation && !is_migrating && is_held_by_source && has_one_owner
}

/// Applies the result that `node` reports. A result for another migration or stage is a late duplicate, and is ignored.
pub(super) fn advance(
    state: &mut ClusterState,
    group: &GroupName,
    (node, generation): (NodeId, Generation),
    result: &MigrationResult,
) -> Accepted {
    use MigrationStage::{Aborted, Cancelled, Completing, Preparing, Receiving, Reverting, Sending};
    let Some(record) = state.groups.get_mut(group) else { return Accepted::unchanged() };
    let Some(migration) = record.migration.clone().filter(|migration| migration.generation == generation)
    else {
        return Accepted::unchanged();
    };
    let (is_source, is_target) = (node == migration.source, node == migration.target);
    let milestone = match (migration.stage, result) {
        (Preparing, MigrationResult::Prepared) if is_target => set_stage(record, Sending),
        (Sending, MigrationResult::Sent) if is_source => set_stage(record, Receiving),
        (Sending, MigrationResult::SendFailed(reason)) if is_source => {
            record.failed_migration =
                Some(FailedMigration { target: migration.target, reason: shorten(reason) });
            set_stage(record, Reverting)
        }
        (Receiving, MigrationResult::Received) if is_target => set_stage(record, Completing),
        (Reverting, MigrationResult::Reverted) if is_target => {
            let reason = record.failed_migration.take().map(|failed| failed.reason).unwrap_or_default();
            Some(cancel(record, migration.target, reason))
        }
        (Cancelled | Aborted, _) => return Accepted::unchanged(),
        (_, MigrationResult::Abort(reason)) if is_source || is_target => {
            Some(abort(record, &migration, shorten(reason)))
        }
        _ => return Accepted::unchanged(),
    };
    let nodes = (migration.source, migration.target);
    let notices = milestone.and_then(|milestone| notice(state, group, nodes, milestone));
    Accepted { notices: notices.into_iter().collect(), ..Accepted::without_event().affects_ownership() }
}

/// Updates all migrations after a change of ownership: a release, a revocation, a fence or an eviction.
pub(super) fn follow_ownerships(state: &mut ClusterState) -> Vec<Draft> {
    let migrating =
        state.groups.iter().filter_map(|(group, record)| Some((group.clone(), record.migration.clone()?)));
    let mut notices = Vec::new();
    for (group, migration) in migrating.collect::<Vec<_>>() {
        let Some(record) = state.groups.get_mut(&group) else { continue };
        let milestone = follow_ownership(record, &migration);
        remove_if_ended(record);
        let nodes = (migration.source, migration.target);
        notices.extend(milestone.and_then(|milestone| notice(state, &group, nodes, milestone)));
    }
    notices
}

fn follow_ownership(record: &mut GroupRecord, migration: &MigrationRecord) -> Option<Milestone> {
    let (source, target) = (stage_of(record, migration.source), stage_of(record, migration.target));
    let reason = match (migration.stage, source, target) {
        (MigrationStage::Cancelled | MigrationStage::Aborted, ..)
        | (_, Some(OwnershipStage::Held), Some(OwnershipStage::Held)) => return None,
        (MigrationStage::Completing, None, Some(OwnershipStage::Held)) => {
            record.migration = None;
            return Some(Milestone::Completed);
        }
        (_, Some(OwnershipStage::Revoked), _) => "the source node was lost",
        (_, _, Some(OwnershipStage::Revoked)) => "the target node was lost",
        (_, None, _) => "the source node no longer owns the group",
        (_, _, None) => "the target node no longer owns the group",
    };
    Some(abort(record, migration, reason.to_owned()))
}

/// Removes the record of a cancelled or aborted migration once the ownerships that it waits for have ended.
fn remove_if_ended(record: &mut GroupRecord) {
    let Some(migration) = &record.migration else { return };
    let target = migration.target;
    let has_ended = match migration.stage {
        // The resource never ran on the target, so no takeover wait applies to it.
        MigrationStage::Cancelled => stage_of(record, target) != Some(OwnershipStage::Held),
        MigrationStage::Aborted => record.ownerships.is_empty(),
        _ => false,
    };
    if has_ended {
        record.ownerships.remove(&target);
        record.migration = None;
    }
}

/// Allows another attempt after a failed migration. Returns whether there was one.
pub(super) fn clear_failure(record: &mut GroupRecord) -> bool {
    // While the migration is being reverted, the record holds the reason for the event.
    let is_reverting =
        record.migration.as_ref().is_some_and(|migration| migration.stage == MigrationStage::Reverting);
    !is_reverting && record.failed_migration.take().is_some()
}

/// Allows another attempt for all groups on a node. Returns whether there was a failed migration.
pub(super) fn clear_failures_on(state: &mut ClusterState, node: NodeId) -> bool {
    let here = state.groups.values_mut().filter(|record| record.ownerships.contains_key(&node));
    here.map(clear_failure).filter(|was_cleared| *was_cleared).count() > 0
}

/// A change of a migration that is logged.
enum Milestone {
    Started,
    Completed,
    Failed(String),
    Aborted(String),
}

fn set_stage(record: &mut GroupRecord, next: MigrationStage) -> Option<Milestone> {
    let stage = &mut record.migration.as_mut()?.stage;
    debug_assert!(allows_transition(*stage, next), "{stage:?} cannot become {next:?}");
    *stage = next;
    None
}

/// A migration is cancelled only while the resource is known to be on the source. `Cancelled` and `Aborted` are final.
fn allows_transition(stage: MigrationStage, next: MigrationStage) -> bool {
    use MigrationStage::{Aborted, Cancelled, Completing, Preparing, Receiving, Reverting, Sending};
    match stage {
        Preparing => matches!(next, Sending | Cancelled),
        Sending => matches!(next, Receiving | Reverting | Aborted),
        Receiving => matches!(next, Completing | Aborted),
        Completing => next == Aborted,
        Reverting => matches!(next, Cancelled | Aborted),
        Cancelled | Aborted => false,
    }
}

/// Ends a migration that cannot continue. The source sends nothing before the stage `Sending` is committed.
fn abort(record: &mut GroupRecord, migration: &MigrationRecord, reason: String) -> Milestone {
    if migration.stage == MigrationStage::Preparing {
        return cancel(record, migration.target, reason);
    }
    set_stage(record, MigrationStage::Aborted);
    record.failed_migration = None;
    Milestone::Aborted(reason)
}

/// Leaves the group on the source. A move to another node that was requested in the meantime is still attempted.
fn cancel(record: &mut GroupRecord, target: NodeId, reason: String) -> Milestone {
    set_stage(record, MigrationStage::Cancelled);
    record.move_target.take_if(|asked| *asked == target);
    record.failed_migration = Some(FailedMigration { target, reason: reason.clone() });
    Milestone::Failed(reason)
}

fn stage_of(record: &GroupRecord, node: NodeId) -> Option<OwnershipStage> {
    record.ownerships.get(&node).map(|copy| copy.stage)
}

fn shorten(reason: &str) -> String {
    reason.chars().take(REASON_CHARS_MAX).collect()
}

fn notice(
    state: &ClusterState,
    group: &GroupName,
    nodes: (NodeId, NodeId),
    milestone: Milestone,
) -> Option<Draft> {
    let name = |id: NodeId| -> Option<NodeName> {
        let member = state.nodes.get(&id).map(|member| &member.name);
        member.or_else(|| state.evicted.get(&id).map(|evicted| &evicted.name)).cloned()
    };
    let (group, source, target) = (group.clone(), name(nodes.0)?, name(nodes.1)?);
    Some(match milestone {
        Milestone::Started => MigrationStarted { group, source, target }.into(),
        Milestone::Completed => MigrationCompleted { group, source, target }.into(),
        Milestone::Failed(reason) => MigrationFailed { group, source, target, reason }.into(),
        Milestone::Aborted(reason) => MigrationAborted { group, source, target, reason }.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "Sending cannot become Cancelled")]
    fn cancellation_during_the_transfer_is_detected() {
        let migration = MigrationRecord {
            resource: "guest".parse().unwrap(),
            source: NodeId(1),
            target: NodeId(2),
            generation: Generation(2),
            stage: MigrationStage::Sending,
        };
        let mut record = GroupRecord { migration: Some(migration), ..GroupRecord::default() };
        cancel(&mut record, NodeId(2), String::new());
    }
}

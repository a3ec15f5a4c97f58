//! The live migrations in which this node is the source or the target, and the next step in each.
//!
//! The node follows the migration's record in the database. In each stage it makes its call once, and proposes the
//! result until the record shows the next stage.

use super::lifecycle::{Phase, describe_state};
use super::local_group::LocalGroup;
use super::local_resource::LocalResource;
use super::outcomes::outcome_text;
use model::stored::{ClusterState, Command, MigrationRecord, MigrationResult, MigrationStage};
use model::{Generation, GroupName, Moment, NodeId, NodeName, ResourceName};
use planner::State;
use resource_api::{CallVerdict, Failure, Outcome, Verb};
use std::collections::BTreeMap;
use std::time::Duration;

/// A result that is not in the database after this time is proposed again.
const PROPOSAL_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The time that the target has to open the group and validate the resource.
pub(super) const PREPARE_TIMEOUT: Duration = Duration::from_secs(60);

/// The argument of a monitor call that names the source. Agents receive it as `OCF_RESKEY_CRM_meta_migrate_source`.
const SOURCE_ARGUMENT: &str = "migrate_source";

/// The argument of a monitor call that names the target. Agents receive it as `OCF_RESKEY_CRM_meta_migrate_target`.
pub const MIGRATION_TARGET_ARGUMENT: &str = "migrate_target";

/// A migration in which this node takes part.
#[derive(Debug)]
pub(super) struct LocalMigration {
    me: NodeId,
    record: MigrationRecord,
    /// The names of the source and the target.
    names: (NodeName, NodeName),
    /// The generation of this node's ownership, held or revoked; `None` once it has been released.
    own_generation: Option<Generation>,
    /// A previous incarnation may have made calls for this migration, and their results are unknown.
    is_inherited: bool,
    /// The source's `migrate_to` has returned or will never run, or the source's ownership has ended.
    has_transfer_ended: bool,
    /// When this node first acted on the migration.
    began: Option<Moment>,
    progress: Progress,
}

/// This node's progress in the current stage.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Progress {
    /// No call has been made.
    Idle,
    /// This call is in progress.
    Calling(u64),
    /// `migrate_to` failed for this reason, and this probe is in progress.
    Verifying(u64, String),
    /// The result, and when it is proposed next.
    Finished(MigrationResult, Moment),
}

/// Whether the agent has exited by itself with an error, as opposed to being killed while the transfer may continue.
fn is_reported_error(outcome: &Outcome) -> bool {
    use Failure::{Arguments, Generic, NotConfigured, NotInstalled, Permission, Unimplemented};
    matches!(
        outcome.verdict,
        CallVerdict::Failed {
            failure: Generic | Arguments | Unimplemented | Permission | NotInstalled | NotConfigured
        }
    )
}

/// The runner's next action in a migration.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    /// Open the group on the target.
    Open,
    /// Call the monitor of the resource, and pass the id to [`LocalMigration::record_call`].
    Call(Verb),
    /// Stop the group on this node, and release it.
    Leave,
    Abort(String),
}

/// The effect of the result of a migration's call on the resource.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CallEffect {
    Nothing,
    /// The target has agreed to receive the resource.
    AwaitArrival,
    ConfirmRunning,
    /// Probe the resource, and pass the id and this reason to [`LocalMigration::record_verification`].
    Verify(String),
}

#[derive(Debug, Default)]
pub(super) struct Migrations(BTreeMap<GroupName, LocalMigration>);

impl Migrations {
    /// Reads the migrations of node `me` from the database. New ones are inherited unless this incarnation `has_had_lease`:
    /// every migration that a previous incarnation knew of is applied before the first lease is valid.
    pub(super) fn load(&mut self, state: &ClusterState, me: NodeId, has_had_lease: bool) {
        let mut previous = std::mem::take(&mut self.0);
        for (group, known) in &state.groups {
            let is_mine = |record: &&MigrationRecord| record.source == me || record.target == me;
            let Some(record) = known.migration.as_ref().filter(is_mine) else { continue };
            let name = |node| crate::overview::node_name(state, node);
            let Some(names) = name(record.source).zip(name(record.target)) else { continue };
            let same = previous.remove(group).filter(|local| local.record.generation == record.generation);
            let mut local = same.unwrap_or_else(|| LocalMigration {
                me,
                record: record.clone(),
                names,
                is_inherited: !has_had_lease,
                own_generation: None,
                has_transfer_ended: false,
                began: None,
                progress: Progress::Idle,
            });
            if local.record.stage != record.stage && !local.is_aborting() {
                local.progress = Progress::Idle;
            }
            local.record = record.clone();
            local.own_generation = known.ownerships.get(&me).map(|copy| copy.generation);
            local.has_transfer_ended |= !known.ownerships.contains_key(&record.source)
                || !matches!(
                    record.stage,
                    MigrationStage::Preparing | MigrationStage::Sending | MigrationStage::Aborted
                );
            self.0.insert(group.clone(), local);
        }
    }

    pub(super) fn get(&self, group: &GroupName) -> Option<&LocalMigration> {
        self.0.get(group)
    }

    pub(super) fn get_mut(&mut self, group: &GroupName) -> Option<&mut LocalMigration> {
        self.0.get_mut(group)
    }

    pub(super) fn list_groups(&self) -> Vec<GroupName> {
        self.0.keys().cloned().collect()
    }

    /// Whether a migration can still succeed, or leave the resource on the source.
    pub(super) fn is_any_in_progress(&self) -> bool {
        self.0.values().any(|local| local.stage() != MigrationStage::Aborted)
    }
}

impl LocalMigration {
    pub(super) fn stage(&self) -> MigrationStage {
        self.record.stage
    }

    pub(super) fn resource_name(&self) -> &ResourceName {
        &self.record.resource
    }

    pub(super) fn own_generation(&self) -> Option<Generation> {
        self.own_generation
    }

    pub(super) fn is_target(&self) -> bool {
        self.record.target == self.me
    }

    /// Whether a previous incarnation may have agreed to receive the resource, and the source may still send it.
    pub(super) fn has_inherited_transfer(&self) -> bool {
        self.is_inherited && self.is_target() && !self.has_transfer_ended
    }

    /// Whether this node is the target, and the source may still be sending the resource. The start note shows that this
    /// node has agreed to receive it since it booted; a transfer does not outlast a reboot.
    pub(super) fn may_still_receive(&self, local: &LocalGroup) -> bool {
        self.is_target()
            && !self.has_transfer_ended
            && local.resources.get(self.resource_name()).is_some_and(|resource| resource.has_start_note())
    }

    /// The arguments that name the two nodes, for the calls that begin and carry out the transfer.
    pub(super) fn arguments(&self, verb: Verb) -> BTreeMap<String, String> {
        let is_preparation = verb == Verb::Validate && self.is_target();
        if !is_preparation && !matches!(verb, Verb::MigrateTo | Verb::MigrateFrom) {
            return BTreeMap::new();
        }
        let (source, target) = &self.names;
        [
            (SOURCE_ARGUMENT.to_owned(), source.to_string()),
            (MIGRATION_TARGET_ARGUMENT.to_owned(), target.to_string()),
        ]
        .into()
    }

    /// `is_open` if the group is open in the generation that this node holds, and `is_leaving` if the daemon is shutting
    /// down.
    pub(super) fn next_step(
        &mut self,
        now: Moment,
        local: Option<&LocalGroup>,
        is_open: bool,
        is_leaving: bool,
    ) -> Step {
        use MigrationStage::{Aborted, Cancelled, Completing, Preparing, Receiving, Reverting, Sending};
        let is_late = now.since(*self.began.get_or_insert(now)) > PREPARE_TIMEOUT;
        let resource = local.and_then(|local| local.resources.get(self.resource_name()));
        match (self.stage(), !self.is_target()) {
            (Aborted, _) | (Cancelled, false) => Step::Leave,
            // The stop cleans up on the source. If it fails, the resource may be active on both nodes.
            (Completing, true) if resource.is_some_and(|it| it.state() == State::StopFailed) => {
                abort("the resource could not be stopped")
            }
            (Completing, true) => Step::Leave,
            (Completing, false) | (Receiving | Reverting | Cancelled, true) => Step::Wait,
            _ if self.is_inherited => abort("the daemon was restarted"),
            (Preparing, true) if is_late => abort("the target did not get ready"),
            (Sending, true) if self.progress == Progress::Idle => match resource {
                Some(resource) if is_open && resource.state().is_serving() => match resource.call {
                    Some(_) => Step::Wait,
                    None => Step::Call(Verb::MigrateTo),
                },
                _ => abort("the resource is not running"),
            },
            (_, true) => Step::Wait,
            (_, false) => match local.zip(resource) {
                Some((local, resource)) => self.next_target_step(local.phase(), resource, is_leaving),
                None => abort("the resource is no longer configured"),
            },
        }
    }

    fn next_target_step(&self, phase: Phase, resource: &LocalResource, is_leaving: bool) -> Step {
        use MigrationStage::{Preparing, Receiving, Reverting};
        match (self.stage(), phase) {
            (_, Phase::Closing(_)) => abort("the group is being stopped"),
            _ if self.progress != Progress::Idle || resource.call.is_some() => Step::Wait,
            (Preparing, _) if is_leaving => abort("the daemon is shutting down"),
            (Preparing, _) if resource.state() != State::Offline => {
                Step::Abort(format!("the resource is already {}", describe_state(resource.state())))
            }
            (Preparing, Phase::Closed) => Step::Open,
            (Preparing, Phase::Open(_)) => Step::Call(Verb::Validate),
            (Receiving, Phase::Open(_)) => Step::Call(Verb::MigrateFrom),
            (Reverting, Phase::Open(_)) => Step::Call(Verb::Probe),
            _ => Step::Wait,
        }
    }

    pub(super) fn record_call(&mut self, call: u64) {
        self.progress = Progress::Calling(call);
    }

    pub(super) fn record_verification(&mut self, call: u64, reason: String) {
        self.progress = Progress::Verifying(call, reason);
    }

    /// Processes the result of a call; `None` if the migration did not make it. `is_open` is as in [`Self::next_step`].
    pub(super) fn record_result(
        &mut self,
        call: u64,
        verb: Verb,
        outcome: &Outcome,
        is_open: bool,
    ) -> Option<CallEffect> {
        let (result, effect) = match &self.progress {
            Progress::Calling(id) if *id == call && verb == Verb::MigrateTo && is_reported_error(outcome) => {
                return Some(CallEffect::Verify(outcome_text(outcome)));
            }
            Progress::Calling(id) if *id == call => evaluate_call(verb, outcome, is_open),
            Progress::Verifying(id, reason) if *id == call && outcome.is_success() => {
                (MigrationResult::SendFailed(reason.clone()), CallEffect::ConfirmRunning)
            }
            Progress::Verifying(id, reason) if *id == call => {
                let reason = format!("{reason}; the resource no longer runs on the source");
                (MigrationResult::Abort(reason), CallEffect::Nothing)
            }
            _ => return None,
        };
        self.progress = Progress::Finished(result, Moment::default());
        Some(effect)
    }

    fn is_aborting(&self) -> bool {
        matches!(self.progress, Progress::Finished(MigrationResult::Abort(_), _))
    }

    /// Gives up on the migration. Only the first reason is kept.
    pub(super) fn abort(&mut self, why: &str) {
        if !self.is_aborting() {
            let node = if self.is_target() { &self.names.1 } else { &self.names.0 };
            self.progress =
                Progress::Finished(MigrationResult::Abort(format!("on {node}, {why}")), Moment::default());
        }
    }

    /// The command that records the result of the stage, if it is due.
    pub(super) fn take_due_command(&mut self, now: Moment, group: &GroupName) -> Option<Command> {
        let has_ended = matches!(self.stage(), MigrationStage::Cancelled | MigrationStage::Aborted);
        let Progress::Finished(result, due) = &mut self.progress else { return None };
        if has_ended || now < *due {
            return None;
        }
        *due = now.plus(PROPOSAL_RETRY_DELAY);
        let generation = self.record.generation;
        Some(Command::AdvanceMigration {
            group: group.clone(),
            node: self.me,
            generation,
            result: result.clone(),
        })
    }
}

fn abort(why: &str) -> Step {
    Step::Abort(why.to_owned())
}

/// The result of a stage whose call has finished.
fn evaluate_call(verb: Verb, outcome: &Outcome, is_open: bool) -> (MigrationResult, CallEffect) {
    let is_unimplemented = outcome.verdict == CallVerdict::Failed { failure: Failure::Unimplemented };
    let abort = |reason: String| (MigrationResult::Abort(reason), CallEffect::Nothing);
    match verb {
        Verb::Validate if !is_open => abort("the target's lease expired".to_owned()),
        Verb::Validate if outcome.is_success() || is_unimplemented => {
            (MigrationResult::Prepared, CallEffect::AwaitArrival)
        }
        Verb::Validate => abort(format!("validation failed on the target: {}", outcome_text(outcome))),
        Verb::MigrateTo if outcome.is_success() => (MigrationResult::Sent, CallEffect::Nothing),
        Verb::MigrateFrom if outcome.is_success() => (MigrationResult::Received, CallEffect::ConfirmRunning),
        Verb::Probe if outcome.verdict == CallVerdict::NotRunning => {
            (MigrationResult::Reverted, CallEffect::Nothing)
        }
        Verb::Probe => abort("`migrate_to` failed, but the resource may run on the target".to_owned()),
        _ => abort(outcome_text(outcome)),
    }
}

//! This node's part in live migrations, as the source or the target.
//!
//! The node follows the migration's record in the database. In each stage it makes its call once, and proposes the
//! result until the record shows the next stage. It accepts no orders for the group meanwhile.
//!
//! A resource can arrive on the target at any time while the source is sending, even after a stop on the target. The
//! target therefore defers its stop, and with it the release of its ownership, until the source can no longer send
//! ([`Runner::may_still_receive`]). If its lease expires meanwhile, it stops feeding the watchdog.

use super::calls::{outcome_text, resource_id};
use super::local::{LocalResource, OpenOwnership, Phase, describe_state};
use super::{Clock, Effect, Runner};
use lease::GroupGeneration;
use model::stored::{ClusterState, Command, MigrationRecord, MigrationResult, MigrationStage};
use model::{Generation, GroupName, Moment, NodeName};
use planner::State;
use resource_api::{CallVerdict, Failure, Outcome, Verb};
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

impl LocalMigration {
    /// Whether the migration can still succeed, or leave the resource on the source.
    pub(super) fn is_in_progress(&self) -> bool {
        self.record.stage != MigrationStage::Aborted
    }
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

impl Runner {
    /// Reads this node's migrations from the database.
    pub(super) fn load_migrations(&mut self, state: &ClusterState) {
        let mut previous = std::mem::take(&mut self.migrations);
        for (group, known) in &state.groups {
            let is_mine = |record: &&MigrationRecord| record.source == self.me || record.target == self.me;
            let Some(record) = known.migration.as_ref().filter(is_mine) else { continue };
            let name = |node| crate::overview::node_name(state, node);
            let Some(names) = name(record.source).zip(name(record.target)) else { continue };
            let same = previous.remove(group).filter(|local| local.record.generation == record.generation);
            let mut local = same.unwrap_or_else(|| LocalMigration {
                record: record.clone(),
                names,
                // Every migration that a previous incarnation knew of is applied before the first lease is valid.
                is_inherited: self.inherited.is_none(),
                own_generation: None,
                has_transfer_ended: false,
                began: None,
                progress: Progress::Idle,
            });
            let is_aborting = matches!(local.progress, Progress::Finished(MigrationResult::Abort(_), _));
            if local.record.stage != record.stage && !is_aborting {
                local.progress = Progress::Idle;
            }
            local.record = record.clone();
            local.own_generation = known.ownerships.get(&self.me).map(|copy| copy.generation);
            local.has_transfer_ended |= !known.ownerships.contains_key(&record.source)
                || !matches!(
                    record.stage,
                    MigrationStage::Preparing | MigrationStage::Sending | MigrationStage::Aborted
                );
            self.migrations.insert(group.clone(), local);
            self.restore_start_note(group);
        }
    }

    /// Restores the start note of a target whose previous incarnation may have agreed to receive the resource. A probe
    /// deletes the note if it finishes before the local database contains the migration.
    fn restore_start_note(&mut self, group: &GroupName) {
        let is_exposed = |local: &&LocalMigration| {
            local.is_inherited && local.record.target == self.me && !local.has_transfer_ended
        };
        let local =
            self.migrations.get(group).filter(is_exposed).filter(|_| self.noted_groups.contains(group));
        let Some(name) = local.map(|local| local.record.resource.clone()) else { return };
        if let Some(resource) =
            self.resource_mut(group, &name).ok().filter(|resource| resource.state == State::Offline)
        {
            resource.state = State::Starting;
            self.save_start_note(group, &name);
            self.mark_changed(group);
        }
    }

    /// Whether this node is the target of a migration, and the source may still be sending the resource. The start note
    /// shows that this node has agreed to receive it since it booted; a transfer does not outlast a reboot.
    pub(super) fn may_still_receive(&self, group: &GroupName) -> bool {
        self.migrations
            .get(group)
            .is_some_and(|local| local.record.target == self.me && !local.has_transfer_ended)
            && self.migrated_resource(group).is_some_and(|resource| resource.has_start_note)
    }

    /// The stage of the group's migration, if this node takes part in one.
    pub(super) fn migration_stage(&self, group: &GroupName) -> Option<MigrationStage> {
        self.migrations.get(group).map(|local| local.record.stage)
    }

    /// Whether this node is the target of a migration of the group.
    pub(super) fn is_migration_target(&self, group: &GroupName) -> bool {
        self.migrations.get(group).is_some_and(|local| local.record.target == self.me)
    }

    /// The arguments that name the two nodes, for the calls that begin and carry out the transfer.
    pub(super) fn migration_arguments(&self, group: &GroupName, verb: Verb) -> Vec<(String, String)> {
        let is_preparation = verb == Verb::Validate && self.is_migration_target(group);
        let applies = is_preparation || matches!(verb, Verb::MigrateTo | Verb::MigrateFrom);
        let Some((source, target)) = self.migrations.get(group).filter(|_| applies).map(|local| &local.names)
        else {
            return Vec::new();
        };
        vec![
            (SOURCE_ARGUMENT.to_owned(), source.to_string()),
            (MIGRATION_TARGET_ARGUMENT.to_owned(), target.to_string()),
        ]
    }

    /// Takes the next action in every migration. Waits for the first lease, because the database may be stale until then.
    pub(super) fn advance_migrations(&mut self, clock: Clock) {
        if self.migrations.is_empty() || self.inherited.is_none() {
            return;
        }
        self.stop_expired_groups(clock);
        for group in self.migrations.keys().cloned().collect::<Vec<_>>() {
            let Some(local) = self.migrations.get_mut(&group) else { continue };
            let is_late = clock.boot.since(*local.began.get_or_insert(clock.boot)) > PREPARE_TIMEOUT;
            let (is_source, stage) = (local.record.source == self.me, local.record.stage);
            let is_idle = local.progress == Progress::Idle;
            match (stage, is_source) {
                (MigrationStage::Aborted, _) | (MigrationStage::Cancelled, false) => {
                    self.leave_migration(clock, &group);
                }
                (MigrationStage::Completing, true) => self.complete_migration(clock, &group),
                (MigrationStage::Completing, false)
                | (MigrationStage::Receiving | MigrationStage::Reverting | MigrationStage::Cancelled, true) =>
                    {}
                _ if local.is_inherited => self.abort_migration(&group, "the daemon was restarted"),
                (MigrationStage::Preparing, true) if is_late => {
                    self.abort_migration(&group, "the target did not get ready");
                }
                (MigrationStage::Sending, true) if is_idle => self.send_resource(&group),
                (_, true) => {}
                (_, false) => self.advance_target(clock, &group, stage, is_idle),
            }
            self.propose_result(clock, &group);
        }
    }

    fn advance_target(&mut self, clock: Clock, group: &GroupName, stage: MigrationStage, is_idle: bool) {
        let phase = self.groups.get(group).and_then(|local| local.opened).map(|opened| opened.phase);
        let Some((state, is_busy)) =
            self.migrated_resource(group).map(|found| (found.state, found.call.is_some()))
        else {
            return self.abort_migration(group, "the resource is no longer configured");
        };
        match (stage, phase) {
            (_, Some(Phase::Closing)) => self.abort_migration(group, "the group is being stopped"),
            _ if !is_idle || is_busy => {}
            (MigrationStage::Preparing, _) if self.leaving => {
                self.abort_migration(group, "the daemon is shutting down");
            }
            (MigrationStage::Preparing, _) if state != State::Offline => {
                self.abort_migration(group, &format!("the resource is already {}", describe_state(state)));
            }
            (MigrationStage::Preparing, None) => {
                if let Some(generation) = self.held.get(group).copied() {
                    // Without a lease, this is repeated at each heartbeat until the source gives up.
                    let _ =
                        self.open_group(clock, &GroupGeneration { group: group.clone(), generation }, false);
                }
            }
            (MigrationStage::Preparing, Some(Phase::Open)) => self.call_for_migration(group, Verb::Validate),
            (MigrationStage::Receiving, Some(Phase::Open)) => {
                self.call_for_migration(group, Verb::MigrateFrom);
            }
            (MigrationStage::Reverting, Some(Phase::Open)) => self.call_for_migration(group, Verb::Probe),
            _ => {}
        }
    }

    fn send_resource(&mut self, group: &GroupName) {
        let is_open = self.held.get(group).is_some_and(|generation| self.is_open(group, *generation));
        match self.migrated_resource(group).filter(|resource| is_open && resource.state.is_serving()) {
            None => self.abort_migration(group, "the resource is not running"),
            Some(resource) if resource.call.is_some() => {}
            Some(resource) => {
                let id = resource_id(group, &resource.spec.name);
                // A health check would report the resource as failed as soon as it has left.
                self.effects.push(Effect::SetHealthChecks(id, false));
                self.call_for_migration(group, Verb::MigrateTo);
            }
        }
    }

    /// Runs the stop that cleans up on the source. If it fails, the resource may be active on both nodes.
    fn complete_migration(&mut self, clock: Clock, group: &GroupName) {
        match self.migrated_resource(group).map(|resource| resource.state) {
            Some(State::StopFailed) => self.abort_migration(group, "the resource could not be stopped"),
            _ => self.leave_migration(clock, group),
        }
    }

    /// Stops the group on this node and releases it.
    fn leave_migration(&mut self, clock: Clock, group: &GroupName) {
        let Some(generation) = self.migrations.get(group).and_then(|local| local.own_generation) else {
            return;
        };
        let ownership = GroupGeneration { group: group.clone(), generation };
        let is_released =
            self.released_generations.get(group).is_some_and(|released| *released >= generation);
        let is_held = self.held.get(group) == Some(&generation);
        let lease_expiry = clock.boot.plus(self.lease_remaining(clock));
        let Some(local) = self.groups.get_mut(group) else { return };
        match (local.opened, local.may_run()) {
            (Some(OpenOwnership { phase: Phase::Closing, .. }), _) => {}
            (Some(opened), _) => {
                local.opened = Some(OpenOwnership { phase: Phase::Closing, ..opened });
                self.mark_changed(group);
            }
            (None, true) => {
                // The watchdog must cover what a previous incarnation has left here.
                local.opened = Some(OpenOwnership { generation, phase: Phase::Closing });
                self.holder.adopt_gate(
                    clock.boot,
                    ownership,
                    if is_held { lease_expiry } else { clock.boot },
                );
                self.mark_changed(group);
            }
            (None, false) if is_released => {}
            (None, false) => self.close_and_release(&ownership),
        }
        self.stop_and_close(group);
    }

    /// Processes the result of a call that a migration made. Returns whether it was such a call.
    pub(super) fn on_migration_call_finished(
        &mut self,
        group: &GroupName,
        call: u64,
        verb: Verb,
        outcome: &Outcome,
    ) -> bool {
        let result = match self.migrations.get(group).map(|local| local.progress.clone()) {
            Some(Progress::Calling(id)) if id == call => self.evaluate_call(group, verb, outcome),
            Some(Progress::Verifying(id, reason)) if id == call => Some(match outcome.is_success() {
                true => {
                    self.mark_migrated_online(group, outcome);
                    MigrationResult::SendFailed(reason)
                }
                false => {
                    MigrationResult::Abort(format!("{reason}; the resource no longer runs on the source"))
                }
            }),
            _ => return false,
        };
        if let Some((local, result)) = self.migrations.get_mut(group).zip(result) {
            local.progress = Progress::Finished(result, Moment::default());
        }
        true
    }

    /// The result of the stage; `None` if it needs another call.
    fn evaluate_call(&mut self, group: &GroupName, verb: Verb, outcome: &Outcome) -> Option<MigrationResult> {
        let name = self.migrations.get(group)?.record.resource.clone();
        let is_open = self.held.get(group).is_some_and(|generation| self.is_open(group, *generation));
        let is_unimplemented = outcome.verdict == CallVerdict::Failed { failure: Failure::Unimplemented };
        Some(match verb {
            Verb::Validate if is_open && (outcome.is_success() || is_unimplemented) => {
                self.resource_mut(group, &name).ok()?.state = State::Starting;
                self.save_start_note(group, &name);
                MigrationResult::Prepared
            }
            Verb::Validate if is_open => {
                MigrationResult::Abort(format!("validation failed on the target: {}", outcome_text(outcome)))
            }
            Verb::MigrateTo if outcome.is_success() => MigrationResult::Sent,
            Verb::MigrateTo if is_reported_error(outcome) => {
                self.call_monitor(group, &name, Verb::Probe);
                self.migrations.get_mut(group)?.progress =
                    Progress::Verifying(self.last_call_id, outcome_text(outcome));
                return None;
            }
            Verb::MigrateFrom if outcome.is_success() => {
                self.mark_migrated_online(group, outcome);
                MigrationResult::Received
            }
            Verb::Probe if outcome.verdict == CallVerdict::NotRunning => MigrationResult::Reverted,
            Verb::Probe => MigrationResult::Abort(
                "`migrate_to` failed, but the resource may run on the target".to_owned(),
            ),
            Verb::Validate => MigrationResult::Abort("the target's lease expired".to_owned()),
            _ => MigrationResult::Abort(outcome_text(outcome)),
        })
    }

    fn mark_migrated_online(&mut self, group: &GroupName, outcome: &Outcome) {
        if let Some(name) = self.migrations.get(group).map(|local| local.record.resource.clone()) {
            self.mark_online(group, &name, None, outcome);
        }
    }

    fn call_for_migration(&mut self, group: &GroupName, verb: Verb) {
        let Some(name) = self.migrations.get(group).map(|local| local.record.resource.clone()) else {
            return;
        };
        self.call_monitor(group, &name, verb);
        if let Some(local) = self.migrations.get_mut(group) {
            local.progress = Progress::Calling(self.last_call_id);
        }
    }

    /// Gives up on a migration. Only the first reason is kept.
    fn abort_migration(&mut self, group: &GroupName, why: &str) {
        let Some(local) = self.migrations.get_mut(group) else { return };
        if !matches!(local.progress, Progress::Finished(MigrationResult::Abort(_), _)) {
            let node = if local.record.source == self.me { &local.names.0 } else { &local.names.1 };
            local.progress =
                Progress::Finished(MigrationResult::Abort(format!("on {node}, {why}")), Moment::default());
        }
    }

    fn propose_result(&mut self, clock: Clock, group: &GroupName) {
        let Some(local) = self.migrations.get_mut(group) else { return };
        let has_ended = matches!(local.record.stage, MigrationStage::Cancelled | MigrationStage::Aborted);
        let Progress::Finished(result, due) = &mut local.progress else { return };
        if !has_ended && *due <= clock.boot {
            *due = clock.boot.plus(PROPOSAL_RETRY_DELAY);
            self.effects.push(Effect::Propose(Box::new(Command::AdvanceMigration {
                group: group.clone(),
                node: self.me,
                generation: local.record.generation,
                result: result.clone(),
            })));
        }
    }

    fn migrated_resource(&self, group: &GroupName) -> Option<&LocalResource> {
        self.groups.get(group)?.resources.get(&self.migrations.get(group)?.record.resource)
    }
}

//! Recovers a failed instance of a promotable OCF agent with the sequence of actions that Pacemaker uses.
//!
//! Some agents, such as `pgsqlms`, cannot stop a crashed server. They repair it when a notification shows that the
//! instance is being recovered, and rely on these sequences:
//!
//! * A failed primary is demoted, stopped, started and promoted. This node runs the first three actions on one order,
//!   and reports the instance as primary until it has started, so that the leader promotes no other one meanwhile.
//!   The sequence becomes a plain stop if an action fails, the plan changes, or the agent withdraws its promotion
//!   score. The group must consist of this resource alone.
//! * A failed replica is notified before its stop.
//!
//! The calls that need a notification carry [`RECOVERY_ARGUMENT`].

use super::calls::is_stopped;
use super::local::{LocalGroup, LocalResource, Phase};
use super::{Clock, Effect, Runner};
use crate::order::RECOVERY_ARGUMENT;
use lease::GroupGeneration;
use model::desired::GroupSpec;
use model::{GroupName, ResourceName};
use resource_api::{Failure, Outcome, Verb};

/// The progress of the recovery of a failed primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Recovery {
    /// The agent has reported the failure. The leader decides whether the instance stays primary.
    Possible,
    /// The instance is being demoted, stopped or started.
    InProgress,
    /// The instance runs as a replica, and no other one has been chosen as primary since it failed.
    Restarted,
}

impl LocalResource {
    pub(super) fn is_recovering(&self) -> bool {
        self.recovery == Some(Recovery::InProgress)
    }

    /// Whether a call with this verb is the demotion or the promotion of a recovery. The promotion ends the recovery.
    pub(super) fn take_recovery_step(&mut self, verb: Verb) -> bool {
        match verb {
            Verb::Demote => self.is_recovering(),
            Verb::Promote => self.recovery.take() == Some(Recovery::Restarted),
            _ => false,
        }
    }
}

impl LocalGroup {
    pub(super) fn is_promotable_agent(&self, name: &ResourceName) -> bool {
        self.spec.as_deref().is_some_and(GroupSpec::has_primaries)
            && self.resources.get(name).is_some_and(|resource| resource.spec.kind.is_agent())
    }
}

impl Runner {
    /// Records whether a failed health check permits a recovery. An agent that hangs or is misconfigured would fail
    /// the demotion too, which would only delay the failover.
    pub(super) fn note_failure_in_role(&mut self, group: &GroupName, name: &ResourceName, failure: Failure) {
        let is_possible = matches!(failure, Failure::FailedPrimary | Failure::Generic)
            && self.groups.get(group).is_some_and(|local| {
                local.primary && local.resources.len() == 1 && local.is_promotable_agent(name)
            });
        if let Ok(resource) = self.resource_mut(group, name) {
            resource.recovery = is_possible.then_some(Recovery::Possible);
        }
    }

    /// Begins a recovery when the leader orders a demotion, or cancels it if the instance does not stay primary.
    pub(super) fn update_recovery(&mut self, group: &GroupName, stays_primary: bool) {
        let Some(local) = self.groups.get_mut(group) else { return };
        let Some((name, resource)) = local.resources.iter_mut().next() else { return };
        if !stays_primary {
            resource.recovery = None;
        } else if resource.recovery == Some(Recovery::Possible) && resource.call.is_none() {
            resource.recovery = Some(Recovery::InProgress);
            let name = name.clone();
            self.call_monitor(group, &name, Verb::Demote);
        }
    }

    /// Runs the action that follows the demotion or the stop of a recovery.
    pub(super) fn continue_recovery(
        &mut self,
        clock: Clock,
        group: &GroupName,
        name: &ResourceName,
        verb: Verb,
        outcome: &Outcome,
    ) {
        let goes_on = match verb {
            Verb::Demote => self.stop(group, name).is_ok() && outcome.is_success(),
            _ if is_stopped(outcome) => {
                // Only the leader knows whether another group still holds what new parameters name.
                let is_changed = self.resource_mut(group, name).is_ok_and(|it| it.pending_spec.is_some());
                self.mark_offline(group, name);
                !is_changed && self.restart_as_primary(clock, group, name)
            }
            _ => {
                self.call_monitor(group, name, Verb::Terminate);
                false
            }
        };
        if let Ok(resource) = self.resource_mut(group, name) {
            resource.recovery = goes_on.then_some(Recovery::InProgress);
        }
    }

    /// Starts the stopped resource if its agent still allows a promotion. Returns whether the start has begun.
    fn restart_as_primary(&mut self, clock: Clock, group: &GroupName, name: &ResourceName) -> bool {
        let may_promote = self.resource_mut(group, name).is_ok_and(|resource| resource.score >= Some(0));
        let Some(generation) = self.held.get(group).copied().filter(|_| may_promote) else { return false };
        let is_starting =
            self.start(clock, &GroupGeneration { group: group.clone(), generation }, name).is_ok();
        if let Some(local) = self.groups.get_mut(group) {
            local.primary = is_starting;
        }
        is_starting
    }

    /// Gives up the primary role that was kept during a recovery, because an instance always starts as a replica.
    pub(super) fn finish_recovery(&mut self, group: &GroupName, name: &ResourceName) {
        let Some(local) = self.groups.get_mut(group) else { return };
        // The recovery may have been cancelled during the start.
        local.primary &= local.runs_other_than(name);
        if let Some(resource) = local.resources.get_mut(name) {
            resource.recovery = resource.is_recovering().then_some(Recovery::Restarted);
        }
    }

    /// Cancels the recoveries of the groups for which the database no longer names this node as primary. Another
    /// instance may be promoted from then on, so a later promotion here is an ordinary one.
    pub fn cancel_recoveries_unless(&mut self, is_primary: impl Fn(&GroupName) -> bool) {
        for (group, local) in &mut self.groups {
            for resource in local.resources.values_mut() {
                resource.recovery.take_if(|_| !is_primary(group));
            }
        }
    }

    /// Marks the stop of a failed replica, which was just requested, as part of a recovery. A stop that ends a primary
    /// role or an ownership is never delayed by a notification.
    pub(super) fn mark_replica_recovery(&mut self, group: &GroupName, name: &ResourceName) {
        let is_replica = self.groups.get(group).is_some_and(|local| {
            let is_closing = local.opened.is_some_and(|opened| opened.phase == Phase::Closing);
            local.is_promotable_agent(name) && !local.primary && !is_closing
        });
        if let Some(Effect::Call { arguments, .. }) = self.effects.last_mut().filter(|_| is_replica) {
            arguments.insert(RECOVERY_ARGUMENT.to_owned(), "true".to_owned());
        }
    }
}

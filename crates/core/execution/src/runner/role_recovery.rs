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
//! The calls that need a notification carry [`crate::order::RECOVERY_ARGUMENT`].

use super::control::ResourceControl;
use resource_api::{Failure, Verb};

/// The progress of the recovery of a failed primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Recovery {
    None,
    /// The agent has reported the failure. The leader decides whether the instance stays primary.
    Possible,
    /// The instance is being demoted, stopped or started.
    InProgress,
    /// The instance runs as a replica, and no other one has been chosen as primary since it failed.
    Restarted,
}

impl Recovery {
    pub(super) fn enter(&mut self, next: Self) {
        let is_allowed = match next {
            // A recovery may be cancelled, and a failure may be reported, at any time.
            Self::None | Self::Possible => true,
            Self::InProgress => matches!(self, Self::Possible | Self::InProgress),
            Self::Restarted => *self == Self::InProgress,
        };
        debug_assert!(is_allowed, "a recovery cannot go from {self:?} to {next:?}");
        *self = next;
    }

    /// Whether a call with this verb is the demotion or the promotion of a recovery. The promotion ends the recovery.
    pub(super) fn take_step(&mut self, verb: Verb) -> bool {
        match verb {
            Verb::Demote => *self == Self::InProgress,
            Verb::Promote => {
                let is_last_step = *self == Self::Restarted;
                self.enter(Self::None);
                is_last_step
            }
            _ => false,
        }
    }
}

impl ResourceControl<'_> {
    pub(super) fn is_promotable_agent(&self) -> bool {
        self.local.has_primaries() && self.resource().spec.kind.is_agent()
    }

    /// Records whether a failed health check permits a recovery. An agent that hangs or is misconfigured would fail
    /// the demotion too, which would only delay the failover.
    pub(super) fn note_failure_in_role(&mut self, failure: Failure) {
        let is_possible = matches!(failure, Failure::FailedPrimary | Failure::Generic)
            && self.local.primary
            && self.local.resources.len() == 1
            && self.is_promotable_agent();
        self.resource_mut().recovery.enter(if is_possible { Recovery::Possible } else { Recovery::None });
    }

    /// Begins a recovery when the leader orders a demotion, or cancels it if the instance does not stay primary.
    pub(super) fn update_recovery(&mut self, stays_primary: bool) {
        let resource = self.resource_mut();
        if !stays_primary {
            resource.recovery.enter(Recovery::None);
        } else if resource.recovery == Recovery::Possible && resource.call.is_none() {
            resource.recovery.enter(Recovery::InProgress);
            self.call(Verb::Demote);
        }
    }

    /// Gives up the primary role that was kept during a recovery, because an instance always starts as a replica.
    pub(super) fn finish_recovery(&mut self) {
        // The recovery may have been cancelled during the start.
        self.local.primary &= self.local.runs_other_than(self.name);
        let recovery = &mut self.resource_mut().recovery;
        recovery.enter(if *recovery == Recovery::InProgress { Recovery::Restarted } else { Recovery::None });
    }

    /// Whether the stop of this failed resource is part of the recovery of a replica. A stop that ends a primary role or
    /// an ownership is never delayed by a notification.
    pub(super) fn is_recovered_as_replica(&self) -> bool {
        self.is_promotable_agent() && !self.local.primary && !self.local.phase().is_closing()
    }
}

#[cfg(test)]
mod tests {
    use super::Recovery::{InProgress, None, Possible, Restarted};

    #[test]
    fn recovery_skips_no_step() {
        let mut recovery = None;
        [Possible, InProgress, InProgress, Restarted, None].into_iter().for_each(|next| recovery.enter(next));
        for (mut from, to) in
            [(None, InProgress), (Restarted, InProgress), (None, Restarted), (Possible, Restarted)]
        {
            test_support::assert_panics("a recovery cannot go", move || from.enter(to));
        }
    }
}

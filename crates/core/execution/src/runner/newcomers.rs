//! Resources that are new in a group that runs, or were changed in it: a member that the file adds, for example.
//!
//! What runs goes on, whatever becomes of them. Where one does not start, the group is not moved for it: it is tried
//! again here after pauses, at once when the file changes it or its failures are cleared.
//!
//! The planner stops the dependents of a failed resource, and a service depends on every disk of its group. So this node
//! itself stops an added resource that failed, and reports it as starting meanwhile.

use super::local::{Local, Phase, Unit};
use super::{Clock, Runner};
use model::desired::OnFail;
use model::{GroupName, Moment, ResourceName};
use planner::State;
use std::time::Duration;

/// The shortest and the longest pause before another try. Between them it is as long as the trouble has lasted.
const PAUSES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(300));

/// A new resource that fails within this time after its start has failed to start. A program with a wrong configuration
/// typically exits a moment after it was started.
const PROBATION: Duration = Duration::from_secs(3);

/// The tries to start a resource that is new in a group that runs.
#[derive(Debug, Default)]
pub(super) struct Newcomer {
    failed_since: Option<Moment>,
    /// It is not started before this.
    next_try: Option<Moment>,
}

impl Newcomer {
    /// A start failed.
    pub(super) fn failed(&mut self, now: Moment) {
        let lasted = now.since(*self.failed_since.get_or_insert(now));
        self.next_try = Some(now.plus(lasted.clamp(PAUSES.0, PAUSES.1)));
    }

    pub(super) fn waits(&self, now: Moment) -> bool {
        self.next_try.is_some_and(|at| at > now)
    }
}

impl Unit {
    /// Its start has succeeded.
    pub(super) fn begin_probation(&mut self, now: Moment) {
        self.probation = self.newcomer.take().map(|newcomer| (newcomer, now.plus(PROBATION)));
    }

    /// It has failed while running. During its probation it becomes a newcomer again.
    pub(super) fn fail_probation(&mut self, now: Moment) {
        self.newcomer = self.probation.take().filter(|(_, until)| now < *until).map(|(newcomer, _)| newcomer);
    }

    /// It is stopped, and to be started after a pause.
    pub(super) fn is_paused(&self) -> bool {
        self.newcomer.is_some()
            && self.state == State::Starting
            && self.call.is_none()
            && !self.text.is_empty()
    }
}

impl Local {
    /// Whether the group is open and anything else of it runs: a resource that is started now is new in it.
    pub(super) fn runs_without(&self, one: &ResourceName) -> bool {
        let is_open = self.opened.is_some_and(|opened| opened.phase == Phase::Open);
        is_open && self.units.iter().any(|(name, unit)| name != one && unit.state.serves())
    }

    /// The group is opened: as a whole, or because it was found running. What does not run of it then is new.
    pub(super) fn renew_newcomers(&mut self, found: bool) {
        for unit in self.units.values_mut() {
            unit.newcomer = (found && !unit.state.serves()).then(Newcomer::default);
            unit.is_added = unit.newcomer.is_some() && !unit.has_note;
        }
    }

    /// Whether an added resource has failed, and this node stops it without an order.
    pub(super) fn recovers_locally(&self, unit: &Unit) -> bool {
        let policy = &unit.spec.policy;
        unit.is_added
            && matches!(unit.state, State::Failed | State::Stopping)
            && unit.next.is_none()
            && !policy.unmanaged
            && !matches!(policy.on_fail, OnFail::Ignore | OnFail::Block)
            && self.opened.is_some_and(|opened| opened.phase == Phase::Open)
    }
}

impl Runner {
    /// Stops added resources that failed, and starts those whose pause is over.
    pub(super) fn try_newcomers(&mut self, clock: Clock) {
        let (mut failed, mut due) = (Vec::new(), Vec::new());
        for (group, local) in &self.groups {
            if local.opened.is_none_or(|opened| opened.phase != Phase::Open) || self.is_in_maintenance(group)
            {
                continue;
            }
            for (one, unit) in &local.units {
                let is_due = unit.newcomer.as_ref().is_none_or(|newcomer| !newcomer.waits(clock.boot));
                if unit.is_paused() && is_due && unit.next.is_none() {
                    due.push((group.clone(), one.clone()));
                } else if unit.state == State::Failed && local.recovers_locally(unit) {
                    failed.push((group.clone(), one.clone()));
                }
            }
        }
        for (group, one) in failed {
            // It cannot be unknown.
            let _ = self.stop(&group, &one);
        }
        for (group, one) in due {
            if let Ok(unit) = self.unit(&group, &one) {
                unit.text.clear();
            }
            self.begin(&group, &one);
            self.touch(&group);
        }
    }

    /// Failures were cleared: a resource of which the database has none any more is tried at once.
    pub fn failures_known(&mut self, has_failures: impl Fn(&GroupName, &ResourceName) -> bool) {
        for (group, local) in &mut self.groups {
            for (one, unit) in &mut local.units {
                let is_unwritten = local.failures.iter().any(|failure| failure.resource == *one);
                if let Some(newcomer) = &mut unit.newcomer
                    && newcomer.next_try.is_some()
                    && !is_unwritten
                    && !has_failures(group, one)
                {
                    *newcomer = Newcomer::default();
                }
            }
        }
    }
}

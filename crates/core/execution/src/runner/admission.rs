//! The admission of newcomers: resources that were added to a running group, or changed while the group was running.
//!
//! The failure of a newcomer does not affect the running resources, and does not move the group. The start is retried
//! on this node with a backoff, or immediately when the resource is reconfigured or its failures are cleared.
//!
//! The planner stops the dependents of a failed resource, and a service depends on every disk of its group. So this
//! node stops an added resource that failed without an order, and reports it as starting in the meantime.

use model::Moment;
use std::time::Duration;

/// The minimum and maximum retry delay. Within these bounds, the delay equals the time since the first failure.
const RETRY_DELAY_BOUNDS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(300));

/// A new resource that fails within this time after its start has failed to start. A program with a wrong configuration
/// typically exits a moment after it was started.
const PROBATION_PERIOD: Duration = Duration::from_secs(3);

/// Where an added resource comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Provenance {
    New,
    /// Another group had it, so clients miss it until it has started here.
    OtherGroup,
    /// A new daemon has found the group running without it. It may have run before, so clients may miss it.
    Unknown,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// Its failures are failures of the group.
    #[default]
    Established,
    /// A newcomer that has not run yet, so no running resource uses it.
    Added(Provenance, Backoff),
    /// A newcomer that has run before, perhaps with other parameters.
    Returning(Backoff),
    /// It has started as a newcomer, and becomes one again if it fails before this time.
    Probation(Backoff, Moment),
}

/// The failed starts of a newcomer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Backoff {
    #[default]
    NoFailure,
    Failing {
        since: Moment,
        /// The resource is not started before this time.
        retry_at: Moment,
    },
}

/// An event that can change the stage of a resource.
#[derive(Debug, Clone, Copy)]
pub(super) enum AdmissionEvent {
    /// The resource is missing from a running group, and has not run since boot.
    Added(Provenance),
    /// The resource must be started again while the rest of its group runs.
    StoppedInRunningGroup,
    /// The resource has stopped for new parameters while the rest of its group runs.
    ChangedInRunningGroup,
    /// The resource has stopped for new parameters while the rest of its group does not run.
    ChangedInStoppedGroup,
    /// The resource starts with the rest of its group, or already runs.
    JoinedGroup,
    Started(Moment),
    FailedWhileRunning(Moment),
}

/// Whether a resource is a newcomer, and when its start is retried. A resource that serves is no newcomer.
#[derive(Debug, Default)]
pub(super) struct Admission(Stage);

impl Admission {
    /// The table of transitions.
    pub(super) fn apply(&mut self, event: AdmissionEvent) {
        use AdmissionEvent as Event;
        use Stage::{Added, Established, Probation, Returning};
        let fresh = Backoff::NoFailure;
        self.0 = match (self.0, event) {
            (
                Added(provenance, _),
                Event::Added(_) | Event::ChangedInRunningGroup | Event::ChangedInStoppedGroup,
            ) => Added(provenance, fresh),
            (_, Event::Added(provenance)) => Added(provenance, fresh),
            (_, Event::StoppedInRunningGroup | Event::ChangedInRunningGroup) => Returning(fresh),
            (Added(..) | Returning(_), Event::JoinedGroup | Event::ChangedInStoppedGroup) => Established,
            (Established | Probation(..), Event::JoinedGroup | Event::ChangedInStoppedGroup) => self.0,
            (Added(_, backoff) | Returning(backoff), Event::Started(now)) => {
                Probation(backoff, now.plus(PROBATION_PERIOD))
            }
            (Established | Probation(..), Event::Started(_)) => Established,
            (Probation(backoff, until), Event::FailedWhileRunning(now)) if now < until => Returning(backoff),
            (_, Event::FailedWhileRunning(_)) => {
                debug_assert!(!self.is_newcomer(), "a newcomer cannot have been running");
                Established
            }
        };
    }

    pub(super) fn is_newcomer(&self) -> bool {
        self.backoff().is_some()
    }

    pub(super) fn is_added(&self) -> bool {
        matches!(self.0, Stage::Added(..))
    }

    /// Whether clients have never had the resource, and so do not miss it.
    pub(super) fn is_new_to_clients(&self) -> bool {
        matches!(self.0, Stage::Added(Provenance::New, _))
    }

    pub(super) fn is_from_other_group(&self) -> bool {
        matches!(self.0, Stage::Added(Provenance::OtherGroup, _))
    }

    pub(super) fn has_failed(&self) -> bool {
        matches!(self.backoff(), Some(Backoff::Failing { .. }))
    }

    pub(super) fn is_backing_off(&self, now: Moment) -> bool {
        matches!(self.backoff(), Some(Backoff::Failing { retry_at, .. }) if retry_at > now)
    }

    /// Schedules the next start of a newcomer.
    pub(super) fn record_failure(&mut self, now: Moment) {
        let since = match self.backoff() {
            Some(Backoff::Failing { since, .. }) => since,
            _ => now,
        };
        let delay = now.since(since).clamp(RETRY_DELAY_BOUNDS.0, RETRY_DELAY_BOUNDS.1);
        self.set_backoff(Backoff::Failing { since, retry_at: now.plus(delay) });
    }

    /// Lets a newcomer start immediately.
    pub(super) fn reset_backoff(&mut self) {
        self.set_backoff(Backoff::NoFailure);
    }

    /// `None` unless the resource is a newcomer.
    fn backoff(&self) -> Option<Backoff> {
        match self.0 {
            Stage::Added(_, backoff) | Stage::Returning(backoff) => Some(backoff),
            Stage::Established | Stage::Probation(..) => None,
        }
    }

    fn set_backoff(&mut self, next: Backoff) {
        if let Stage::Added(_, backoff) | Stage::Returning(backoff) = &mut self.0 {
            *backoff = next;
        }
    }
}

//! The lifecycles of a group and of a resource on this node. Each has one table of transitions, which is asserted.

use model::{Generation, Moment, ResourceName};
use planner::State;

/// How often an interrupted stop is repeated. After a restart of the daemon, the previous monitor alone kills up to two stops
/// when its lease expires, and further faults may follow. An agent that crashes in every stop must still be terminated.
const STOP_REPETITIONS_MAX: u8 = 8;

/// The phase of a group on this node. Unless it is closed, the ownership of this generation may have effects.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// No resource may be started.
    #[default]
    Closed,
    /// The gates are being opened.
    Opening(Generation),
    /// The gates are open.
    Open(Generation),
    /// The group is being stopped and closed, regardless of orders.
    Closing(Generation),
}

impl Phase {
    /// A generation ends only in [`Self::Closed`], and a group that is closing is never opened again before that.
    fn may_become(self, next: Self) -> bool {
        match (self, next) {
            (_, Self::Closed) => true,
            (Self::Closed, Self::Opening(_)) => true,
            // The group was found running, and may not stay here.
            (Self::Closed, Self::Closing(_)) => true,
            (Self::Opening(from), Self::Open(to)) => from == to,
            // Nothing runs, and the monitors need a new deadline.
            (Self::Open(from), Self::Opening(to)) => from == to,
            (Self::Opening(from) | Self::Open(from) | Self::Closing(from), Self::Closing(to)) => from == to,
            _ => false,
        }
    }

    /// `None` if the group is closed.
    pub(super) fn generation(self) -> Option<Generation> {
        match self {
            Self::Closed => None,
            Self::Opening(generation) | Self::Open(generation) | Self::Closing(generation) => {
                Some(generation)
            }
        }
    }

    pub(super) fn is_closed(self) -> bool {
        self == Self::Closed
    }

    pub(super) fn is_open(self) -> bool {
        matches!(self, Self::Open(_))
    }

    pub(super) fn is_closing(self) -> bool {
        matches!(self, Self::Closing(_))
    }
}

/// The phase of a group, and the starts that wait for its gates.
#[derive(Debug, Default)]
pub(super) struct GroupLifecycle {
    phase: Phase,
    /// Empty unless the group is opening.
    pending_starts: Vec<ResourceName>,
}

impl GroupLifecycle {
    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    /// Abandons the pending starts.
    pub(super) fn enter(&mut self, next: Phase) {
        debug_assert!(self.phase.may_become(next), "a group that is {:?} cannot become {next:?}", self.phase);
        self.phase = next;
        self.pending_starts.clear();
    }

    /// Changes the generation of an open group, which only an arbitrated lease allows.
    pub(super) fn renumber(&mut self, generation: Generation) {
        debug_assert!(self.phase.is_open(), "a group that is {:?} keeps its generation", self.phase);
        self.phase = Phase::Open(generation);
    }

    /// Does nothing if the group is closed.
    pub(super) fn begin_closing(&mut self) {
        if let Some(generation) = self.phase.generation() {
            self.enter(Phase::Closing(generation));
        }
    }

    pub(super) fn defer_start(&mut self, name: ResourceName) {
        debug_assert!(matches!(self.phase, Phase::Opening(_)), "a start waits while {:?}", self.phase);
        self.pending_starts.push(name);
    }

    pub(super) fn cancel_start(&mut self, name: &ResourceName) {
        self.pending_starts.retain(|waiting| waiting != name);
    }

    pub(super) fn take_pending_starts(&mut self) -> Vec<ResourceName> {
        std::mem::take(&mut self.pending_starts)
    }
}

/// A change of the state of a resource. None leads back to [`State::Unknown`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transition {
    /// A start was ordered.
    Start,
    /// The monitor has not begun the start, so no stop is needed.
    AbandonStart,
    /// The source of a live migration may send the resource at any time.
    AwaitArrival,
    /// A start or a probe has succeeded.
    ConfirmRunning,
    /// The running resource needs a restart.
    Outdate,
    /// The configuration matches the running resource again.
    Update,
    Fail,
    /// An administrator has injected the failure, so no check ends it.
    KeepFailed,
    Stop,
    /// The termination has failed. It is retried at this time, without an order.
    FailStop(Moment),
    /// A stop or a probe has shown that nothing runs.
    ConfirmStopped,
}

impl Transition {
    /// The states in which the transition is possible, and the state to which it leads.
    fn states(self) -> (&'static [State], State) {
        use State::{Changed, Failed, Offline, Online, Starting, StopFailed, Stopping, Unknown};
        const ANY: &[State] = &[Unknown, Offline, Starting, Online, Changed, Failed, Stopping, StopFailed];
        // Once a stop has begun, only its success makes the resource usable again.
        const NOT_STOPPING: &[State] = &[Unknown, Offline, Starting, Online, Changed, Failed];
        match self {
            Self::Start => (&[Offline], Starting),
            Self::AbandonStart => (&[Starting, Failed], Offline),
            Self::AwaitArrival => (ANY, Starting),
            Self::ConfirmRunning => (NOT_STOPPING, Online),
            Self::Outdate => (&[Online, Changed], Changed),
            Self::Update => (&[Changed], Online),
            Self::Fail => (NOT_STOPPING, Failed),
            Self::KeepFailed => (&[Failed], Failed),
            Self::Stop => (&[Unknown, Starting, Online, Changed, Failed, StopFailed], Stopping),
            Self::FailStop(_) => (&[Stopping, StopFailed], StopFailed),
            Self::ConfirmStopped => (ANY, Offline),
        }
    }
}

/// The state of a resource.
#[derive(Debug)]
pub(super) struct ResourceLifecycle {
    state: State,
    /// In [`State::StopFailed`], the time of the next termination. In [`State::Failed`], the earliest time of the next
    /// [check](super::rechecks), unless the failure was injected. `None` in all other states.
    retry_at: Option<Moment>,
    /// Since the last transition; at most [`STOP_REPETITIONS_MAX`].
    stop_repetitions: u8,
}

impl Default for ResourceLifecycle {
    fn default() -> Self {
        Self { state: State::Unknown, retry_at: None, stop_repetitions: 0 }
    }
}

impl ResourceLifecycle {
    pub(super) fn state(&self) -> State {
        self.state
    }

    pub(super) fn apply(&mut self, transition: Transition) {
        let (sources, target) = transition.states();
        debug_assert!(sources.contains(&self.state), "{transition:?} is impossible while {:?}", self.state);
        self.state = target;
        self.stop_repetitions = 0;
        self.retry_at = match transition {
            Transition::FailStop(retry_at) => Some(retry_at),
            Transition::Fail => Some(Moment::default()),
            _ => None,
        };
    }

    /// Counts a repetition of the stop. Returns `false` if none is left.
    pub(super) fn take_stop_repetition(&mut self) -> bool {
        let is_left = self.stop_repetitions < STOP_REPETITIONS_MAX;
        self.stop_repetitions += u8::from(is_left);
        is_left
    }

    pub(super) fn is_termination_due(&self, now: Moment) -> bool {
        self.state == State::StopFailed && self.retry_at.is_some_and(|retry_at| retry_at <= now)
    }

    pub(super) fn is_recheck_due(&self, now: Moment) -> bool {
        self.state == State::Failed && self.retry_at.is_some_and(|retry_at| retry_at <= now)
    }

    pub(super) fn postpone_retry(&mut self, until: Moment) {
        self.retry_at = self.retry_at.and(Some(until));
    }
}

/// Whether a resource has run in the current ownership of its group.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum RunHistory {
    #[default]
    NotRun,
    Ran,
    /// It has run, and was stopped for this reason. It has not been started again.
    Interrupted(String),
}

impl RunHistory {
    pub(super) fn record_run(&mut self) {
        if *self == Self::NotRun {
            *self = Self::Ran;
        }
    }

    /// Only the first reason is kept, and only for a resource that has run.
    pub(super) fn record_interruption(&mut self, reason: &str) {
        if *self == Self::Ran {
            *self = Self::Interrupted(reason.to_owned());
        }
    }

    /// Records a new start. Returns the reason of the interruption that it ends.
    pub(super) fn record_start(&mut self) -> Option<String> {
        let reason = self.interruption()?.to_owned();
        *self = Self::Ran;
        Some(reason)
    }

    pub(super) fn interruption(&self) -> Option<&str> {
        match self {
            Self::Interrupted(reason) => Some(reason),
            Self::NotRun | Self::Ran => None,
        }
    }
}

/// Describes a state for messages of the form "the resource is ...".
pub(super) fn describe_state(state: State) -> &'static str {
    match state {
        State::Offline => "offline",
        State::Starting => "starting",
        State::Online | State::Changed => "online",
        State::Stopping => "stopping",
        State::Failed => "failed",
        State::StopFailed => "stuck after a failed stop",
        State::Unknown => "in an unknown state",
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    fn enter_all(phases: &[Phase]) {
        let mut lifecycle = GroupLifecycle::default();
        phases.iter().for_each(|phase| lifecycle.enter(*phase));
    }

    #[test]
    #[should_panic(expected = "cannot become Opening")]
    fn closing_group_is_not_opened_again() {
        enter_all(&[Phase::Closing(Generation(1)), Phase::Opening(Generation(1))]);
    }

    #[test]
    #[should_panic(expected = "cannot become Open")]
    fn generation_changes_only_in_a_closed_group() {
        enter_all(&[Phase::Opening(Generation(1)), Phase::Open(Generation(2))]);
    }

    #[test]
    #[should_panic(expected = "ConfirmRunning is impossible while StopFailed")]
    fn resource_that_could_not_be_stopped_does_not_return_to_service() {
        let mut lifecycle = ResourceLifecycle::default();
        lifecycle.apply(Transition::Stop);
        lifecycle.apply(Transition::FailStop(Moment::default()));
        lifecycle.apply(Transition::ConfirmRunning);
    }
}

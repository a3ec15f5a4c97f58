//! Obstacles: external causes that keep a resource from running on this node, such as a link without carrier, a missing
//! program, or a parameter that the resource type rejects. An obstacle is not recorded as a resource failure.
//!
//! * After a failure, the resource is validated (`validate`). If validation also fails, its error is the obstacle;
//!   otherwise the resource has failed.
//! * A resource whose parameters are new on this node is probed before its first start. A type that rejects the probe
//!   would also reject the stop, so the resource is not started.
//! * Resources of groups on other nodes are validated too (`standby_checks`).
//! * The check is repeated until the obstacle is gone. The leader learns of both from the text of the report.
//! * A check is conclusive only while all resources of the group that the resource may need are running. Since they may
//!   be stopped in the meantime, the obstacle of such a resource becomes *unconfirmed* after a delay. The resource is
//!   then tried here if no other node can run it.

use super::outcomes::{may_be_external, outcome_text, shows_no_obstacle};
use crate::order::ObstacleCause;
use model::Moment;
use resource_api::{Outcome, Verb};
use std::time::Duration;

/// An obstacle is checked again after a quarter of its age, within these bounds.
const RECHECK_INTERVAL_BOUNDS: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(10));

/// The initial and maximum delay until an obstacle that cannot be verified becomes unconfirmed. It doubles each time.
const UNCONFIRMED_DELAY_BOUNDS: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(300));

/// An external cause that keeps a resource from running on this node.
#[derive(Debug)]
struct Obstacle {
    cause: ObstacleCause,
    /// The operation that detected the obstacle, and that is repeated to check it.
    detected_by: Verb,
    since: Moment,
    next_check: Moment,
    /// When the obstacle becomes unconfirmed; `None` if the check is always conclusive.
    unconfirmed_from: Option<Moment>,
}

/// A failure that is not recorded until validation has ruled out an external cause.
#[derive(Debug)]
pub(super) struct PendingFailure {
    pub(super) at_start: bool,
    /// If the resource is a health check, it has failed because its target did.
    pub(super) blames_target: bool,
    pub(super) reason: String,
}

/// The obstacle of a resource, if it has one.
#[derive(Debug, Default)]
pub(super) struct ObstacleWatch {
    current: Option<Obstacle>,
    /// The last delay after which an obstacle that cannot be verified became unconfirmed.
    backoff: Option<Duration>,
}

impl ObstacleWatch {
    pub(super) fn is_present(&self) -> bool {
        self.current.is_some()
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.current.as_ref().is_some_and(|obstacle| !obstacle.cause.is_unconfirmed())
    }

    /// The text for the report; empty without an obstacle.
    pub(super) fn text(&self) -> &str {
        self.current.as_ref().map_or("", |obstacle| obstacle.cause.text())
    }

    /// The operation that checks the obstacle.
    pub(super) fn detected_by(&self) -> Option<Verb> {
        self.current.as_ref().map(|obstacle| obstacle.detected_by)
    }

    pub(super) fn is_check_due(&self, now: Moment) -> bool {
        self.current.as_ref().is_some_and(|obstacle| obstacle.next_check <= now)
    }

    /// Records a confirmed obstacle. Unless its check `is_always_conclusive`, it becomes unconfirmed after a delay.
    pub(super) fn record(
        &mut self,
        now: Moment,
        detected_by: Verb,
        outcome: &Outcome,
        is_always_conclusive: bool,
    ) {
        let (delay_min, delay_max) = UNCONFIRMED_DELAY_BOUNDS;
        let delay = self.backoff.map_or(delay_min, |delay| (delay * 2).min(delay_max));
        self.backoff = Some(delay);
        let cause = ObstacleCause::confirmed(&outcome_text(outcome));
        self.set(now, cause, detected_by, (!is_always_conclusive).then(|| now.plus(delay)));
    }

    /// Records a failed validation that may not hold once the group starts.
    pub(super) fn record_unconfirmed(&mut self, now: Moment, outcome: &Outcome) {
        self.set(now, ObstacleCause::unconfirmed(&outcome_text(outcome)), Verb::Validate, Some(now));
    }

    fn set(
        &mut self,
        now: Moment,
        cause: ObstacleCause,
        detected_by: Verb,
        unconfirmed_from: Option<Moment>,
    ) {
        let next_check = now.plus(RECHECK_INTERVAL_BOUNDS.0);
        self.current = Some(Obstacle { cause, detected_by, since: now, next_check, unconfirmed_from });
    }

    /// Clears or updates the obstacle from the result of a repeated check, and schedules the next check.
    pub(super) fn record_recheck(&mut self, now: Moment, outcome: &Outcome) {
        self.current.take_if(|_| shows_no_obstacle(outcome));
        let Some(obstacle) = &mut self.current else { return };
        let age = now.since(obstacle.since);
        obstacle.next_check = now.plus((age / 4).clamp(RECHECK_INTERVAL_BOUNDS.0, RECHECK_INTERVAL_BOUNDS.1));
        // An inconclusive check, such as one that timed out, keeps the previous reason.
        let text = match may_be_external(outcome) {
            true => outcome_text(outcome),
            false => obstacle.cause.reason().to_owned(),
        };
        obstacle.cause = match obstacle.unconfirmed_from.is_some_and(|from| from <= now) {
            true => ObstacleCause::unconfirmed(&text),
            false => ObstacleCause::confirmed(&text),
        };
    }
}

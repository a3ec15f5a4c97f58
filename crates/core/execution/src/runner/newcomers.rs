//! Newcomers: resources that were added to a running group, or changed while the group was running.
//!
//! The failure of a newcomer does not affect the running resources, and does not move the group. The start is retried
//! on this node with a backoff, or immediately when the resource is reconfigured or its failures are cleared.
//!
//! The planner stops the dependents of a failed resource, and a service depends on every disk of its group. So this
//! node stops an added resource that failed without an order, and reports it as starting in the meantime.

use super::local::{LocalGroup, LocalResource, Phase};
use super::{Clock, Runner};
use model::desired::OnFail;
use model::{GroupName, Moment, ResourceName};
use planner::State;
use std::time::Duration;

/// The minimum and maximum retry delay. Within these bounds, the delay equals the time since the first failure.
const RETRY_DELAY_BOUNDS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(300));

/// A new resource that fails within this time after its start has failed to start. A program with a wrong configuration
/// typically exits a moment after it was started.
const PROBATION_PERIOD: Duration = Duration::from_secs(3);

/// The retry state of a resource that is new in a running group.
#[derive(Debug, Default)]
pub(super) struct Newcomer {
    failed_since: Option<Moment>,
    /// The resource is not started before this time.
    retry_at: Option<Moment>,
}

impl Newcomer {
    /// Records a failed start, and schedules the retry.
    pub(super) fn record_failure(&mut self, now: Moment) {
        let elapsed = now.since(*self.failed_since.get_or_insert(now));
        self.retry_at = Some(now.plus(elapsed.clamp(RETRY_DELAY_BOUNDS.0, RETRY_DELAY_BOUNDS.1)));
    }

    pub(super) fn is_backing_off(&self, now: Moment) -> bool {
        self.retry_at.is_some_and(|at| at > now)
    }
}

impl LocalResource {
    /// Begins the probation of a newcomer after a successful start.
    pub(super) fn begin_probation(&mut self, now: Moment) {
        self.probation = self.newcomer.take().map(|newcomer| (newcomer, now.plus(PROBATION_PERIOD)));
    }

    /// Handles a failure of the running resource. During its probation, it becomes a newcomer again.
    pub(super) fn fail_probation(&mut self, now: Moment) {
        self.newcomer = self.probation.take().filter(|(_, until)| now < *until).map(|(newcomer, _)| newcomer);
    }

    /// Whether the resource is stopped and waiting for its start to be retried.
    pub(super) fn awaits_start_retry(&self) -> bool {
        self.newcomer.is_some()
            && self.state == State::Starting
            && self.call.is_none()
            && !self.text.is_empty()
    }
}

impl LocalGroup {
    /// Whether the group is open and another of its resources is running. If so, this resource starts as a newcomer.
    pub(super) fn runs_other_than(&self, except: &ResourceName) -> bool {
        let is_open = self.opened.is_some_and(|opened| opened.phase == Phase::Open);
        is_open && self.resources.iter().any(|(name, resource)| name != except && resource.state.is_serving())
    }

    /// Resets the newcomers when the group is opened. If it was found running, its other resources are newcomers.
    pub(super) fn reset_newcomers(&mut self, found_running: bool) {
        for resource in self.resources.values_mut() {
            resource.newcomer = (found_running && !resource.state.is_serving()).then(Newcomer::default);
            resource.is_added = resource.newcomer.is_some() && !resource.has_start_note;
        }
    }

    /// Whether an added resource has failed, and this node stops it without an order.
    pub(super) fn recovers_locally(&self, resource: &LocalResource) -> bool {
        let policy = &resource.spec.policy;
        resource.is_added
            && matches!(resource.state, State::Failed | State::Stopping)
            && resource.pending_spec.is_none()
            && !policy.unmanaged
            && !matches!(policy.on_fail, OnFail::Ignore | OnFail::Block)
            && self.opened.is_some_and(|opened| opened.phase == Phase::Open)
    }
}

impl Runner {
    /// Stops added resources that failed, and starts those whose retry is due.
    pub(super) fn retry_newcomers(&mut self, clock: Clock) {
        let (mut failed, mut due) = (Vec::new(), Vec::new());
        for (group, local) in self.polled_groups() {
            if local.opened.is_none_or(|opened| opened.phase != Phase::Open) || self.is_in_maintenance(group)
            {
                continue;
            }
            for (name, resource) in local.resources.iter() {
                let is_due =
                    resource.newcomer.as_ref().is_none_or(|newcomer| !newcomer.is_backing_off(clock.boot));
                if resource.awaits_start_retry() && is_due && resource.pending_spec.is_none() {
                    due.push((group.clone(), name.clone()));
                } else if resource.state == State::Failed && local.recovers_locally(resource) {
                    failed.push((group.clone(), name.clone()));
                }
            }
        }
        for (group, name) in failed {
            // Cannot fail: the resource exists.
            let _ = self.stop(&group, &name);
        }
        for (group, name) in due {
            if let Ok(resource) = self.resource_mut(&group, &name) {
                resource.text.clear();
            }
            self.start_or_probe(&group, &name);
            self.mark_changed(&group);
        }
    }

    /// Resets the backoff of newcomers whose failures were cleared, so that they are retried immediately.
    pub fn reset_cleared_backoffs(&mut self, has_failures: impl Fn(&GroupName, &ResourceName) -> bool) {
        for group in &self.indexes.polled {
            let Some(local) = self.groups.get_mut(group) else { continue };
            for (name, resource) in local.resources.iter_mut() {
                let is_unrecorded = local.failures.iter().any(|failure| failure.resource == *name);
                if let Some(newcomer) = &mut resource.newcomer
                    && newcomer.retry_at.is_some()
                    && !is_unrecorded
                    && !has_failures(group, name)
                {
                    *newcomer = Newcomer::default();
                }
            }
        }
    }
}

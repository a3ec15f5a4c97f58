//! Keeps checking the resources that have failed in maintenance mode.
//!
//! Nothing restarts such a resource, but it may recover, or an administrator may start it. The periodic checks of the
//! monitor stay off: `looks-alive` can pass while `is-alive` fails, so their results would alternate.

use super::control::ResourceControl;
use super::groups::select_resources;
use super::local_group::LocalGroup;
use super::local_resource::LocalResource;
use model::Moment;
use planner::State;
use resource_api::{Outcome, ResourceId};
use std::time::Duration;

/// The time from the result of one check to the next check.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The resources of `groups` whose next check is due.
pub(super) fn select_due<'g>(groups: impl Iterator<Item = &'g LocalGroup>, now: Moment) -> Vec<ResourceId> {
    select_resources(groups, |local, _, resource| {
        resource.lifecycle.is_recheck_due(now) && resource.call.is_none() && may_recover(local, resource)
    })
}

impl ResourceControl<'_> {
    pub(super) fn on_is_alive_result(&mut self, now: Moment, outcome: &Outcome) {
        if self.resource().state() != State::Failed {
            return;
        }
        if outcome.is_success() && may_recover(self.local, self.resource()) {
            // The interruption has ended without a restart.
            self.resource_mut().history.record_start();
            self.mark_online(None, outcome);
        } else {
            self.resource_mut().lifecycle.postpone_retry(now.plus(RECHECK_INTERVAL));
        }
    }
}

/// Whether a passed check is sufficient to return the resource to service.
fn may_recover(local: &LocalGroup, resource: &LocalResource) -> bool {
    let is_under_lease = local.phase().is_open();
    let may_have_another_role = local.has_primaries();
    // A server that was started by hand is not in the cgroup of its agent.
    let may_run_outside_its_gate = resource.spec.kind.is_agent() && resource.has_gate();
    is_under_lease && !may_have_another_role && !may_run_outside_its_gate
}

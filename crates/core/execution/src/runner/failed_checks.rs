//! Services that fail because a `health-check` that depends on them has failed.
//!
//! The node reports such a service as failed, so a leader of any version restarts it like one that has exited. The
//! failure is recorded for the check. It is also recorded for a service that has a failure policy of its own.

use super::Clock;
use super::control::ResourceControl;
use super::lifecycle::Transition;
use super::local_group::LocalGroup;
use super::local_resource::LocalResource;
use crate::protection::is_confined_agent;
use model::ResourceName;
use model::desired::OnFail;
use planner::State;
use resource_api::Verb;
use std::time::Duration;

/// The time that such a service has to stop before it is killed. With the default settings, a check takes up to 45 s to
/// detect a hang, and the service must be back within a minute.
pub(super) const UNRESPONSIVE_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether [`UNRESPONSIVE_STOP_TIMEOUT`] applies. A kill can lose the data of a database or a virtual machine, and
/// does not reach processes outside the resource's cgroup. A configured timeout always takes precedence.
pub(super) fn is_killed_early(resource: &LocalResource) -> bool {
    let spec = &resource.spec;
    resource.is_unresponsive
        && is_confined_agent(spec)
        && spec.storage_access().is_none()
        && !spec.is_database()
        && spec.policy.offline_within_ms.is_none()
        && !spec.parameters.contains_key("stop_timeout")
}

/// The running services that fail with `check`.
fn services_failing_with(local: &LocalGroup, check: &LocalResource) -> Vec<ResourceName> {
    // A check that is new, or about to be replaced, is more likely wrong than the service.
    let is_trusted = !check.admission.is_newcomer() && !check.has_pending_change();
    // The leader restarts nothing while an unmanaged resource runs, and a failed address explains the failure.
    let exempts_services = |other: &LocalResource| match other.spec.policy.unmanaged {
        true => other.state().may_run(),
        false => other.spec.is_address() && other.state() == State::Failed && !other.admission.is_newcomer(),
    };
    if !is_trusted || !local.phase().is_open() || local.resources.values().any(exempts_services) {
        return Vec::new();
    }
    local.select(|service| {
        service.state().is_serving()
            && service.pending_failure.is_none()
            && service.verb().is_none_or(Verb::is_read_only)
            && check.spec.fails_service(&service.spec)
    })
}

impl ResourceControl<'_> {
    /// Marks the services of this resource as failed. Does nothing if it is not a health check.
    pub(super) fn fail_checked_services(&mut self, clock: Clock, why: &str) {
        if self.facts.is_in_maintenance || self.facts.migration.is_some() {
            return;
        }
        let reason = format!("its health check failed: {why}");
        for name in services_failing_with(self.local, self.resource()) {
            let Some(mut control) = self.sibling(&name) else { continue };
            let service = control.resource_mut();
            // A probe in progress would find the process, and report the service as online again.
            service.call = None;
            service.is_unresponsive = true;
            let policy = &service.spec.policy;
            if policy.on_fail != OnFail::Restart || policy.restarts.is_some() {
                control.mark_failed(clock, false, reason.clone());
                continue;
            }
            service.lifecycle.apply(Transition::Fail);
            service.text.clone_from(&reason);
            service.history.record_interruption(&reason);
            control.set_health_checks(false);
        }
    }
}

//! Services that fail because a `health-check` that depends on them has failed.
//!
//! The node reports such a service as failed, so a leader of any version restarts it like one that has exited. The
//! failure is recorded for the check. It is also recorded for a service that has a failure policy of its own.

use super::calls::resource_id;
use super::local::{LocalGroup, LocalResource, Phase};
use super::{Clock, Effect, Runner};
use crate::protection::is_confined_agent;
use model::desired::OnFail;
use model::{GroupName, ResourceName};
use planner::State;
use std::time::Duration;

/// The time that such a service has to stop before it is killed. With the default settings, a check takes up to 45 s to
/// detect a hang, and the service must be back within a minute.
pub(super) const UNRESPONSIVE_STOP_TIMEOUT: Duration = Duration::from_secs(5);

impl LocalResource {
    /// Whether [`UNRESPONSIVE_STOP_TIMEOUT`] applies. A kill can lose the data of a database or a virtual machine, and
    /// does not reach processes outside the resource's cgroup. A configured timeout always takes precedence.
    pub(super) fn is_killed_early(&self) -> bool {
        let spec = &self.spec;
        self.is_unresponsive
            && is_confined_agent(spec)
            && spec.storage_access().is_none()
            && !spec.is_database()
            && spec.policy.offline_within_ms.is_none()
            && !spec.parameters.contains_key("stop_timeout")
    }
}

impl LocalGroup {
    /// The running services that fail with `check`.
    fn services_failing_with(&self, check: &ResourceName) -> Vec<ResourceName> {
        // A check that is new, or about to be replaced, is more likely wrong than the service.
        let is_trusted = |check: &&LocalResource| check.newcomer.is_none() && check.pending_spec.is_none();
        // The leader restarts nothing while an unmanaged resource runs, and a failed address explains the failure.
        let exempts_services = |other: &LocalResource| match other.spec.policy.unmanaged {
            true => other.state.may_run(),
            false => other.spec.is_address() && other.state == State::Failed && other.newcomer.is_none(),
        };
        let is_exempt = || self.resources.values().any(exempts_services);
        let is_open = self.opened.is_some_and(|opened| opened.phase == Phase::Open);
        let Some(check) = self.resources.get(check).filter(is_trusted).filter(|_| is_open && !is_exempt())
        else {
            return Vec::new();
        };
        let failing = self.resources.iter().filter(|(_, service)| {
            service.state.is_serving()
                && service.pending_failure.is_none()
                && service.call.is_none_or(|(_, verb)| verb.is_read_only())
                && check.spec.fails_service(&service.spec)
        });
        failing.map(|(name, _)| name.clone()).collect()
    }
}

impl Runner {
    /// Marks the services of `check` as failed. Does nothing if that resource is not a health check.
    pub(super) fn fail_checked_services(
        &mut self,
        clock: Clock,
        group: &GroupName,
        check: &ResourceName,
        why: &str,
    ) {
        if self.is_in_maintenance(group) || self.migrations.contains_key(group) {
            return;
        }
        let services = self.groups.get(group).map(|local| local.services_failing_with(check));
        let reason = format!("its health check failed: {why}");
        for name in services.unwrap_or_default() {
            let Ok(service) = self.resource_mut(group, &name) else { continue };
            // A probe in progress would find the process, and report the service as online again.
            service.call = None;
            service.is_unresponsive = true;
            let policy = &service.spec.policy;
            if policy.on_fail != OnFail::Restart || policy.restarts.is_some() {
                self.mark_failed(clock, group, &name, false, reason.clone());
                continue;
            }
            service.state = State::Failed;
            service.text.clone_from(&reason);
            service.record_stop_reason(&reason);
            self.effects.push(Effect::SetHealthChecks(resource_id(group, &name), false));
        }
    }
}

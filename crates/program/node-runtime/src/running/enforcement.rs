//! Tells the runner what the monitors and the kernel have ended on their own: when it is reported, and again in a
//! periodic comparison, which catches what an event has missed.

use super::{LocalResources, now, with_runner};
use execution::Runner;
use execution::runner::{Enforcement, Enforcer, MonitorState};
use model::{GroupName, Moment};
use monitor_supervisor::Monitors;
use resource_api::{CallVerdict, Outcome, ResourceId};
use std::sync::Arc;

/// Passes on that the monitor stopped a group at `at`.
pub(super) fn on_group_expired(runner: &mut Runner, group: &GroupName, at: Moment) {
    runner.on_deadline_enforced(now(), group, Enforcement { at, by: Enforcer::Monitor });
}

/// Calls `deliver`, which passes the outcome of a call or a health check to the runner. If an enforced deadline explains
/// the outcome, the runner learns of that first, so that it does not count a failure.
pub(super) fn deliver_outcome(
    running: &Arc<LocalResources>,
    id: &ResourceId,
    outcome: &Outcome,
    deliver: impl FnOnce(&mut Runner),
) {
    let lifetimes = running.lifetimes();
    with_runner(running, |runner| {
        let clock = now();
        if let Some(at) = running.monitors.expired_at(&id.group) {
            on_group_expired(runner, &id.group, at);
        }
        if outcome.verdict == CallVerdict::NotRunning
            && let Some(address) = runner.address_of(id)
            && lifetimes.is_overdue(address, clock.boot)
        {
            runner.on_address_expired(clock, address, clock.boot);
        }
        runner.attribute_to_previous_monitor(clock, id, outcome);
        deliver(runner);
    });
}

/// Compares the runner's view with the addresses in the kernel and with the state of the monitors. This makes no system
/// call: it uses the results of the lifetime updates and of the health checks.
pub(super) fn compare_with_actual_state(
    monitors: &Monitors,
    runner: &mut Runner,
    lifetimes: &super::Lifetimes,
) {
    for (address, at) in lifetimes.take_expired() {
        runner.on_address_expired(now(), address, at);
    }
    let state = MonitorState { expired: monitors.expired_groups(), failed: monitors.failed_resources() };
    runner.compare_with_monitors(now(), &state);
}

//! State changes that a resource monitor reports outside a call.

use super::calls::{exit_reason, status_text};
use super::local::LocalGroup;
use super::{Clock, Effect, Runner};
use planner::State;
use resource_api::outcome::{CallVerdict, Role};
use resource_api::{Outcome, ResourceId};

fn is_degraded(text: &str) -> bool {
    Outcome::parse_degradation(text).is_some()
}

impl Runner {
    /// Processes a state change that a monitor detected outside a call, such as a failed health check.
    pub fn on_monitor_event(&mut self, clock: Clock, id: &ResourceId, outcome: &Outcome) {
        // Check the lease first: a resource that stopped because its lease expired has not failed.
        self.stop_if_expired(clock, &id.group);
        let (group, name, is_leaving) = (&id.group, &id.resource, self.leaving);
        let is_closing = self.groups.get(group).is_some_and(LocalGroup::is_closing);
        let Ok(resource) = self.resource_mut(group, name) else { return };
        if is_closing && !is_leaving && resource.state.is_serving() {
            // The resource is stopped in its turn, and its monitor may be ahead of the runner.
            return;
        }
        let affects_degradation = is_degraded(&outcome.text) || is_degraded(&resource.text);
        // The result of a call in progress takes precedence. It may not cover this event, so probe again afterwards.
        if resource.call.is_some() {
            resource.needs_reprobe |= !outcome.is_success() || affects_degradation;
            return;
        }
        if resource.state.is_serving() && !outcome.is_success() {
            resource.fail_probation(clock.boot);
        }
        match (resource.state, outcome.verdict) {
            (State::Online | State::Changed, CallVerdict::Running { role }) => {
                if affects_degradation {
                    resource.text = status_text(outcome);
                }
                if let Some(local) = self.groups.get_mut(group).filter(|_| role != Role::Started) {
                    local.primary = role == Role::Primary;
                }
            }
            // During a system shutdown, services and this daemon are stopped at the same time.
            (State::Online | State::Changed, CallVerdict::NotRunning) if is_leaving => {
                resource.record_stop_reason("the resource exited while the daemon was shutting down");
                self.effects.push(Effect::SetHealthChecks(id.clone(), false));
                self.mark_offline(group, name);
            }
            (State::Online | State::Changed, CallVerdict::NotRunning) => {
                self.mark_failed(clock, group, name, false, exit_reason(outcome));
            }
            (State::Online | State::Changed, CallVerdict::Failed { failure }) => {
                self.note_failure_in_role(group, name, failure);
                self.diagnose_failure(clock, group, name, false, outcome);
            }
            (State::Offline | State::Unknown | State::StopFailed, _) => {
                self.on_probe_result(clock, group, name, outcome);
            }
            _ => return,
        }
        self.mark_changed(group);
        self.continue_closing(group);
    }
}

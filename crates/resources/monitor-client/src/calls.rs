//! Tracking of the requests that await a response from a monitor.

use crate::lifecycle::PluginLoadFailure;
use model::TypeName;
use resource_api::message::TypeAvailability;
use resource_api::{Checks, Failure, Outcome, ResourceId, TypeDescription, Verb};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The time that a monitor has after a call's deadline to report the timeout. It normally does so immediately, so this
/// only allows for a busy machine. Afterwards the monitor is considered hung.
const RESPONSE_GRACE_PERIOD: Duration = Duration::from_secs(3);

/// The pending requests and, once the monitor has exited, the reason.
#[derive(Default)]
pub(crate) struct PendingCalls {
    last_id: u64,
    calls: BTreeMap<u64, Call>,
    /// The deadline for the response to each of `calls`.
    deadlines: BTreeMap<(ResourceId, u64), Instant>,
    lists: VecDeque<oneshot::Sender<Vec<TypeAvailability>>>,
    descriptions: BTreeMap<TypeName, VecDeque<oneshot::Sender<Result<TypeDescription, String>>>>,
    /// The health check state of each open resource. While a resource is watched, a call may have to wait for a running
    /// check.
    health_checks: BTreeMap<ResourceId, HealthCheckState>,
    exit_reason: Option<String>,
    load_failure: Option<PluginLoadFailure>,
}

struct HealthCheckState {
    longest_timeout: Duration,
    watched: bool,
}

struct Call {
    id: ResourceId,
    verb: Verb,
    response: oneshot::Sender<Outcome>,
}

/// A registered call: its id, the deadline for its response, and the channel that delivers the response.
pub(crate) struct RegisteredCall {
    pub(crate) call: u64,
    pub(crate) until: Instant,
    pub(crate) response: oneshot::Receiver<Outcome>,
}

impl PendingCalls {
    /// Registers a call. Fails with the exit reason if the monitor has exited.
    pub(crate) fn register_call(
        &mut self,
        id: &ResourceId,
        verb: Verb,
        deadline: Duration,
    ) -> Result<RegisteredCall, String> {
        if let Some(reason) = &self.exit_reason {
            return Err(reason.clone());
        }
        self.last_id += 1;
        let check = self
            .health_checks
            .get(id)
            .filter(|check| check.watched)
            .map_or(Duration::ZERO, |check| check.longest_timeout);
        // The calls for one resource run sequentially, so earlier calls delay this one.
        let before =
            self.deadlines.range((id.clone(), 0)..(id.clone(), self.last_id)).map(|(_, until)| *until).max();
        let begins = before.unwrap_or_else(|| Instant::now() + check);
        // The cap of about 136 years is effectively no timeout.
        let until = begins + deadline.min(Duration::from_secs(u64::from(u32::MAX))) + RESPONSE_GRACE_PERIOD;
        let (sender, response) = oneshot::channel();
        self.calls.insert(self.last_id, Call { id: id.clone(), verb, response: sender });
        self.deadlines.insert((id.clone(), self.last_id), until);
        Ok(RegisteredCall { call: self.last_id, until, response })
    }

    /// Stops waiting for a call. Returns whether it was still pending.
    pub(crate) fn remove_call(&mut self, call: u64) -> bool {
        self.take_call(call).is_some()
    }

    fn take_call(&mut self, call: u64) -> Option<Call> {
        let pending = self.calls.remove(&call)?;
        self.deadlines.remove(&(pending.id.clone(), call));
        Some(pending)
    }

    pub(crate) fn complete_call(&mut self, call: u64, outcome: Outcome) {
        if let Some(waiting) = self.take_call(call) {
            let _ = waiting.response.send(outcome);
        }
    }

    pub(crate) fn register_list(&mut self) -> Option<oneshot::Receiver<Vec<TypeAvailability>>> {
        let (sender, response) = oneshot::channel();
        self.exit_reason.is_none().then(|| self.lists.push_back(sender))?;
        Some(response)
    }

    pub(crate) fn complete_list(&mut self, types: Vec<TypeAvailability>) {
        if let Some(waiting) = self.lists.pop_front() {
            let _ = waiting.send(types);
        }
    }

    pub(crate) fn register_describe(
        &mut self,
        kind: &TypeName,
    ) -> Option<oneshot::Receiver<Result<TypeDescription, String>>> {
        let (sender, response) = oneshot::channel();
        self.exit_reason
            .is_none()
            .then(|| self.descriptions.entry(kind.clone()).or_default().push_back(sender))?;
        Some(response)
    }

    pub(crate) fn complete_describe(&mut self, kind: &TypeName, described: Result<TypeDescription, String>) {
        let Some(waiting) = self.descriptions.get_mut(kind) else { return };
        if let Some(first) = waiting.pop_front() {
            let _ = first.send(described);
        }
        if waiting.is_empty() {
            self.descriptions.remove(kind);
        }
    }

    pub(crate) fn mark_open(&mut self, id: ResourceId, checks: Checks) {
        let timeouts = [
            (checks.looks_alive_ms, checks.looks_alive_deadline_ms),
            (checks.is_alive_ms, checks.is_alive_deadline_ms),
        ];
        let timeouts =
            timeouts.into_iter().filter(|(interval, _)| *interval > 0).map(|(_, deadline)| deadline);
        let longest = Duration::from_millis(timeouts.max().unwrap_or_default());
        let watched = self.health_checks.get(&id).is_some_and(|check| check.watched);
        self.health_checks.insert(id, HealthCheckState { longest_timeout: longest, watched });
    }

    pub(crate) fn is_open(&self, id: &ResourceId) -> bool {
        self.health_checks.contains_key(id)
    }

    pub(crate) fn set_watched(&mut self, id: &ResourceId, on: bool) {
        if let Some(check) = self.health_checks.get_mut(id) {
            check.watched = on;
        }
    }

    pub(crate) fn mark_closed(&mut self, id: &ResourceId) {
        self.health_checks.remove(id);
    }

    /// Records the load failure that the monitor reports before it exits.
    pub(crate) fn set_load_failure(&mut self, failure: PluginLoadFailure) {
        self.load_failure = Some(failure);
    }

    /// Fails all pending requests because the monitor has exited. Returns the plug-in load failure, if any.
    pub(crate) fn fail_all(&mut self, reason: &str) -> Option<PluginLoadFailure> {
        self.exit_reason = Some(reason.to_owned());
        for (_, Call { id, verb, response }) in std::mem::take(&mut self.calls) {
            let _ = response.send(crash_outcome(&id, verb, reason));
        }
        self.deadlines.clear();
        self.lists.clear();
        self.descriptions.clear();
        self.load_failure.take()
    }
}

/// The outcome of a call to a monitor that has exited.
pub(crate) fn crash_outcome(id: &ResourceId, verb: Verb, reason: &str) -> Outcome {
    Outcome::failed(
        Failure::Crashed,
        format!("`{verb}` of {id} failed because the resource monitor {reason}"),
    )
}

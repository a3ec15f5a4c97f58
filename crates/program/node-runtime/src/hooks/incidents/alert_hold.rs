//! Keeps an alert in Alertmanager firing for long enough to be forwarded to a receiver.
//!
//! Alertmanager discards an alert that is resolved before its group is next flushed: after `group_wait` for a new group
//! (30 s by default), and after `group_interval` for an existing one (5 minutes). The all-clear is delayed instead of
//! being sent with a later `endsAt`, because an `endsAt` in the future does not shorten an alert.

use super::incident::Incident;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The minimum time for which an alert fires.
pub(super) const FIRING_MIN: Duration = Duration::from_secs(6 * 60);

/// The time since which each alert is known to fire, by incident ID and number of delivered messages. An update can
/// replace the alert, so it starts the time again. So does a change of the sender.
#[derive(Default)]
pub(super) struct AlertHold(BTreeMap<(String, usize), Instant>);

impl AlertHold {
    /// Notes the new alerts among the open incidents, and forgets the closed ones.
    pub(super) fn observe(&mut self, open: &[Incident], now: Instant) {
        let since = |incident| self.0.get(&alert_key(incident)).copied().unwrap_or(now);
        self.0 = open.iter().map(|incident| (alert_key(incident), since(incident))).collect();
    }

    pub(super) fn may_resolve(&self, incident: &Incident, now: Instant) -> bool {
        self.0.get(&alert_key(incident)).is_some_and(|since| now >= *since + FIRING_MIN)
    }
}

fn alert_key(incident: &Incident) -> (String, usize) {
    (incident.id.clone(), incident.sent.len())
}

//! The incidents of one recipient. Every node has a copy, and copies can be merged in any order.

use super::conditions::Conditions;
use super::incident::{CORRELATION_WINDOW, Entry, Incident, Phase, REPEAT_WINDOW};
use super::occurrence::{Occurrence, Subject};
use model::Timestamp;
use model::desired::NotifySpec;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The maximum number of open incidents. Further events are added to the latest one.
const OPEN_MAX: usize = 32;

/// The number of closed incidents that are remembered.
const CLOSED_MAX: usize = 64;

/// The number of resolved failures that are remembered.
const RESOLVED_MAX: usize = 128;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ledger {
    pub(super) open: Vec<Incident>,
    /// The time and ID of the latest closed incidents, so that an outdated copy does not reopen them.
    closed: BTreeSet<(Timestamp, String)>,
    /// The time of the all-clear, the event number and the subject of the latest resolved failures.
    resolved: BTreeSet<(Timestamp, u32, Subject)>,
}

impl Ledger {
    /// Adds an event to the incident that it belongs to, or to a new one. `origin` is the name of this node.
    pub(super) fn record_event(&mut self, occurrence: Occurrence, origin: &str, now: Timestamp) {
        if self.open.iter_mut().any(|incident| incident.record_repetition(&occurrence, now)) {
            return;
        }
        let related = self.open.iter().rposition(|incident| incident.is_related(&occurrence, now));
        let index = related.unwrap_or_else(|| self.unreported_incident(origin, now));
        self.open[index].add_event(occurrence, now);
    }

    /// The index of an incident whose first message has yet to be sent. Opens one if necessary and possible.
    fn unreported_incident(&mut self, origin: &str, now: Timestamp) -> usize {
        if let Some(index) = self.open.iter().rposition(|incident| incident.sent.is_empty()) {
            return index;
        }
        if self.open.len() < OPEN_MAX {
            self.open.push(Incident::new(format!("{origin}-{}", now.unix_ms()), origin, now));
        }
        self.open.len() - 1
    }

    /// Applies the current conditions, and closes the incidents that need no all-clear.
    pub(super) fn advance_to(
        &mut self,
        now: Timestamp,
        conditions: &Conditions,
        to: &NotifySpec,
        origin: &str,
    ) {
        // A pager must receive an all-clear for each ID that it knows.
        let is_pager = super::is_pager(to);
        if !is_pager {
            self.join_partitioned(now);
        }
        let mut has_recovered = false;
        for incident in &mut self.open {
            let before = incident.count_active_root_causes();
            incident.apply_conditions(conditions, to, now);
            has_recovered |= incident.count_active_root_causes() < before;
        }
        if has_recovered {
            self.reassign_recent_events(origin, now);
        }
        let mut excess = Vec::new();
        if self.open.len() < OPEN_MAX {
            excess.extend(self.open.iter_mut().flat_map(|incident| incident.take_excess_entries(now)));
        }
        if !excess.is_empty() {
            let index = self.unreported_incident(origin, now);
            self.open[index].entries.extend(excess);
            self.open[index].version += 1;
        }
        self.detect_flapping(now);
        let is_finished = |incident: &&Incident| {
            !incident.sent.is_empty() && incident.is_over(now) && incident.due_phase(is_pager, now).is_none()
        };
        let finished: Vec<_> =
            self.open.iter().filter(is_finished).map(|incident| incident.id.clone()).collect();
        self.closed.extend(finished.into_iter().map(|id| (now, id)));
        self.remove_closed();
    }

    /// Records the events of the newest incident again, after a node or the quorum has returned. The consequences of
    /// the recovery can arrive before the conditions show it, and belong to the incident of the loss.
    fn reassign_recent_events(&mut self, origin: &str, now: Timestamp) {
        let is_premature = |incident: &mut Incident| incident.is_gathering(now) && !incident.has_root_cause();
        let Some(premature) = self.open.pop_if(is_premature) else { return };
        for entry in premature.entries {
            self.record_event(entry.occurrence, origin, now);
        }
        if self.open.iter().all(|incident| incident.id != premature.id) {
            self.closed.insert((now, premature.id));
        }
    }

    /// Marks the unreported incidents that repeat a recently resolved failure. The loss of a node or of the quorum
    /// explains a failure, so such an incident is not flapping.
    fn detect_flapping(&mut self, now: Timestamp) {
        let is_recurrence = |Entry { occurrence, .. }: &Entry| {
            self.resolved.iter().any(|(at, event, subject)| {
                (*event, subject) == (occurrence.event, &occurrence.subject) && now.since(*at) < REPEAT_WINDOW
            })
        };
        for incident in self.open.iter_mut().filter(|incident| incident.sent.is_empty()) {
            incident.is_flapping = !incident.has_root_cause() && incident.entries.iter().any(is_recurrence);
        }
    }

    /// Joins the incidents that both sides of a network partition have opened, so that they share one all-clear.
    fn join_partitioned(&mut self, now: Timestamp) {
        for incident in std::mem::take(&mut self.open) {
            let is_counterpart = |other: &&mut Incident| {
                let distance = other.opened.since(incident.opened).max(incident.opened.since(other.opened));
                other.origin != incident.origin
                    && distance < CORRELATION_WINDOW
                    && other.has_root_cause()
                    && incident.has_root_cause()
            };
            match self.open.iter_mut().find(is_counterpart) {
                Some(other) => {
                    self.closed.insert((now, incident.id.clone()));
                    other.absorb_incident(incident);
                }
                None => self.open.push(incident),
            }
        }
    }

    /// Records the delivery of a message about `delivered`.
    pub(super) fn record_delivery(&mut self, phase: Phase, delivered: &Incident, now: Timestamp) {
        let Some(incident) = self.open.iter_mut().find(|incident| incident.id == delivered.id) else {
            return;
        };
        match phase {
            Phase::Opened | Phase::Updated => incident.mark_reported(delivered),
            Phase::Repeated => {}
            Phase::Resolved => {
                // Events that arrived during the delivery begin a new incident.
                let is_late = |entry: &&Entry| !delivered.entries.contains(entry);
                let late: Vec<_> =
                    incident.entries.iter().filter(is_late).map(|at| at.occurrence.clone()).collect();
                if !delivered.has_root_cause() {
                    let failures = delivered.entries.iter().filter(|entry| entry.is_problem());
                    self.resolved
                        .extend(failures.map(|at| (now, at.occurrence.event, at.occurrence.subject.clone())));
                }
                self.closed.insert((now, delivered.id.clone()));
                self.remove_closed();
                late.into_iter().for_each(|occurrence| self.record_event(occurrence, &delivered.origin, now));
            }
        }
    }

    /// Merges the copy of another node into this one.
    pub(super) fn merge_copy(&mut self, other: Self) {
        let progress = |incident: &Incident| (incident.sent.len(), incident.version);
        for incident in other.open {
            match self.open.iter_mut().find(|own| own.id == incident.id) {
                Some(own) if progress(own) < progress(&incident) => *own = incident,
                Some(_) => {}
                None => self.open.push(incident),
            }
        }
        self.open.sort_by_key(|incident| incident.opened);
        self.closed.extend(other.closed);
        self.resolved.extend(other.resolved);
        self.remove_closed();
    }

    fn remove_closed(&mut self) {
        self.open.retain(|incident| self.closed.iter().all(|(_, id)| *id != incident.id));
        while self.closed.len() > CLOSED_MAX {
            self.closed.pop_first();
        }
        while self.resolved.len() > RESOLVED_MAX {
            self.resolved.pop_first();
        }
    }
}

#[cfg(test)]
crate::golden::formats!("incidents-ledger": Ledger);

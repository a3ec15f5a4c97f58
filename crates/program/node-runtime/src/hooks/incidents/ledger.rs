//! The incidents of one recipient. Every node has a copy, and copies can be merged in any order.

use super::conditions::Conditions;
use super::incident::{CORRELATION_WINDOW, Entry, Incident, Phase};
use super::occurrence::Occurrence;
use model::Timestamp;
use model::desired::NotifySpec;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The maximum number of open incidents. Further events are added to the latest one.
const OPEN_MAX: usize = 32;

/// The number of closed incidents that are remembered.
const CLOSED_MAX: usize = 64;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ledger {
    pub(super) open: Vec<Incident>,
    /// The time and ID of the latest closed incidents, so that an outdated copy does not reopen them.
    closed: BTreeSet<(Timestamp, String)>,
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
        let (mut excess, has_room) = (Vec::new(), self.open.len() < OPEN_MAX);
        for incident in &mut self.open {
            incident.apply_conditions(conditions, to, now);
            if has_room {
                excess.extend(incident.take_excess_entries(now));
            }
        }
        if !excess.is_empty() {
            let index = self.unreported_incident(origin, now);
            self.open[index].entries.extend(excess);
            self.open[index].version += 1;
        }
        let is_finished = |incident: &&Incident| {
            !incident.sent.is_empty() && incident.is_over(now) && incident.due_phase(is_pager, now).is_none()
        };
        let finished: Vec<_> =
            self.open.iter().filter(is_finished).map(|incident| incident.id.clone()).collect();
        self.closed.extend(finished.into_iter().map(|id| (now, id)));
        self.remove_closed();
    }

    /// Joins the incidents that both sides of a network partition have opened, so that they share one all-clear.
    fn join_partitioned(&mut self, now: Timestamp) {
        let has_root_cause =
            |incident: &Incident| incident.entries.iter().any(|at| at.occurrence.is_root_cause());
        for incident in std::mem::take(&mut self.open) {
            let is_counterpart = |other: &&mut Incident| {
                let distance = other.opened.since(incident.opened).max(incident.opened.since(other.opened));
                other.origin != incident.origin
                    && distance < CORRELATION_WINDOW
                    && has_root_cause(other)
                    && has_root_cause(&incident)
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
        self.remove_closed();
    }

    fn remove_closed(&mut self) {
        self.open.retain(|incident| self.closed.iter().all(|(_, id)| *id != incident.id));
        while self.closed.len() > CLOSED_MAX {
            self.closed.pop_first();
        }
    }
}

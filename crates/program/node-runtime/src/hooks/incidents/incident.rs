//! One incident: related events, and the decision when to send a message about them. The time is passed in.

use super::conditions::Conditions;
use super::occurrence::{Occurrence, Severity, Subject};
use model::Timestamp;
use model::desired::NotifySpec;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The first message is sent when no event has been added for this long, or after [`GATHER_MAX`].
const GATHER_PAUSE: Duration = Duration::from_secs(5);
const GATHER_MAX: Duration = Duration::from_secs(15);

/// An event that the first message lacked waits this long for further ones, or [`GATHER_MAX`] if it is an outage.
const UPDATE_DELAY: Duration = Duration::from_secs(45);

/// An incident is over after this time without a failure. It exceeds the delay of the alarm for a group that is down.
const QUIET_PERIOD: Duration = Duration::from_secs(30);

/// Events are attributed to a lost node or a lost quorum for this long after the loss, and after the recovery.
pub(super) const CORRELATION_WINDOW: Duration = Duration::from_secs(60);

/// While an incident is open, an event that recurs within this time is not reported again. A failure that recurs
/// within this time after its all-clear is flapping, and this time then replaces [`QUIET_PERIOD`].
pub(super) const REPEAT_WINDOW: Duration = Duration::from_secs(600);

/// The maximum number of messages before the all-clear.
const MESSAGES_MAX: usize = 2;

/// The maximum number of entries with the same event number. One more entry stands for all others.
const SUBJECTS_MAX: usize = 20;

/// The kind of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Phase {
    Opened,
    Updated,
    /// Renews an alert in Alertmanager, which does not store alerts on disk.
    Repeated,
    Resolved,
}

/// Whether the recipient knows of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Stage {
    /// It needs a message.
    Pending,
    /// It follows from another entry, and is only listed in the next message.
    Implied,
    Reported,
}

/// An event and its repetitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) occurrence: Occurrence,
    added: Timestamp,
    /// The time of the latest repetition, or of the end of the condition. `None` while the condition holds.
    pub(super) ended: Option<Timestamp>,
    /// Whether the event has been seen to report a condition, as opposed to a single occurrence.
    is_condition: bool,
    stage: Stage,
}

impl Entry {
    /// Whether the entry reports something that can recover.
    pub(super) fn is_problem(&self) -> bool {
        self.is_condition || self.occurrence.is_root_cause() || self.occurrence.is_group_failure()
    }

    fn is_active_within(&self, period: Duration, now: Timestamp) -> bool {
        self.ended.is_none_or(|ended| now.since(ended) < period)
    }

    fn is_repeated_by(&self, later: &Occurrence, now: Timestamp) -> bool {
        let own = &self.occurrence;
        if own.subject == Subject::Others {
            let is_open = self.ended.is_none() || self.stage != Stage::Reported;
            return own.event == later.event && is_open && self.is_active_within(QUIET_PERIOD, now);
        }
        // Each informational event is news, but only the latest owner of a group matters.
        let is_news = own.severity == Severity::Information
            && (own.text != later.text || own.time != later.time)
            && (own.group().is_none() || self.stage == Stage::Reported);
        own.has_same_key(later) && !is_news && self.is_active_within(REPEAT_WINDOW, now)
    }
}

/// An incident, as one recipient sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Incident {
    pub(super) id: String,
    /// The node that opened the incident.
    pub(super) origin: String,
    /// The number of changes. Of two copies, the one with more messages, then with more changes, is kept.
    pub(super) version: u64,
    pub(super) opened: Timestamp,
    pub(super) entries: Vec<Entry>,
    /// The main event of each delivered message.
    pub(super) sent: Vec<Occurrence>,
    /// Whether the incident repeats a failure soon after its all-clear.
    pub(super) is_flapping: bool,
}

impl Incident {
    pub(super) fn new(id: String, origin: &str, opened: Timestamp) -> Self {
        let (origin, entries, sent) = (origin.to_owned(), Vec::new(), Vec::new());
        Self { id, origin, version: 0, opened, entries, sent, is_flapping: false }
    }

    /// The time without a failure after which the incident is over.
    fn quiet_period(&self) -> Duration {
        if self.is_flapping { REPEAT_WINDOW } else { QUIET_PERIOD }
    }

    pub(super) fn has_root_cause(&self) -> bool {
        self.entries.iter().any(|entry| entry.occurrence.is_root_cause())
    }

    pub(super) fn count_active_root_causes(&self) -> usize {
        self.entries.iter().filter(|entry| entry.occurrence.is_root_cause() && entry.ended.is_none()).count()
    }

    /// Whether the incident is so new that no delivery of its first message can have begun.
    pub(super) fn is_gathering(&self, now: Timestamp) -> bool {
        self.sent.is_empty() && now.since(self.opened) < GATHER_PAUSE && self.due_phase(false, now).is_none()
    }

    /// The event that names the incident: the earliest of the most severe ones.
    pub(super) fn main_event(&self) -> Option<&Occurrence> {
        let all = self.entries.iter().rev().map(|entry| &entry.occurrence);
        all.max_by_key(|occurrence| (occurrence.severity, occurrence.is_outage()))
    }

    /// Whether something can recover. Other incidents, such as a planned move, have no all-clear.
    pub(super) fn has_problem(&self) -> bool {
        self.entries.iter().any(Entry::is_problem)
    }

    /// Records an event if it repeats an entry, and returns whether it does.
    pub(super) fn record_repetition(&mut self, occurrence: &Occurrence, now: Timestamp) -> bool {
        let Some(entry) = self.entries.iter_mut().find(|entry| entry.is_repeated_by(occurrence, now)) else {
            return false;
        };
        entry.ended = entry.ended.map(|_| now);
        if occurrence.severity == Severity::Information && entry.occurrence.subject != Subject::Others {
            entry.occurrence = occurrence.clone();
        } else if occurrence.is_outage()
            && entry.occurrence.group().is_some()
            && entry.stage != Stage::Reported
        {
            // The first report of a group's outage can precede the plan that explains it.
            entry.occurrence.text.clone_from(&occurrence.text);
        }
        self.version += 1;
        true
    }

    /// Whether an event is probably a cause or a consequence of this incident.
    pub(super) fn is_related(&self, occurrence: &Occurrence, now: Timestamp) -> bool {
        let is_new_failure = occurrence.is_independent_error() && self.recovered_at().is_some();
        self.entries.iter().any(|entry| {
            let own = &entry.occurrence;
            // An event can arrive late, and a node reports the cause of its loss only after its return.
            let is_explained = !is_new_failure
                || entry.ended.is_none_or(|ended| occurrence.time <= ended)
                || (own.subject == occurrence.subject && occurrence.affected_node().is_some());
            let has_changed = now.since(entry.ended.unwrap_or(entry.added)) < CORRELATION_WINDOW;
            let has_same_group = own.is_group_failure() && own.subject == occurrence.subject;
            (own.is_root_cause() && has_changed && is_explained)
                || (has_same_group && entry.is_active_within(self.quiet_period(), now))
        })
    }

    pub(super) fn add_event(&mut self, mut occurrence: Occurrence, now: Timestamp) {
        let is_implied = self.entries.iter().any(|entry| {
            entry.occurrence.implies(&occurrence) && entry.is_active_within(self.quiet_period(), now)
        });
        if self.entries.iter().filter(|entry| entry.occurrence.event == occurrence.event).count()
            >= SUBJECTS_MAX
        {
            occurrence.subject = Subject::Others;
            "The same event was logged for further groups or nodes.".clone_into(&mut occurrence.text);
            self.entries.retain(|entry| !entry.occurrence.has_same_key(&occurrence));
        }
        let stage = if is_implied { Stage::Implied } else { Stage::Pending };
        self.entries.push(Entry { occurrence, added: now, ended: Some(now), is_condition: false, stage });
        self.version += 1;
    }

    /// Takes over the entries and messages of an incident that another node opened during a network partition.
    pub(super) fn absorb_incident(&mut self, mut other: Self) {
        let is_known =
            |entry: &Entry| self.entries.iter().any(|own| own.occurrence.has_same_key(&entry.occurrence));
        other.entries.retain(|entry| !is_known(entry));
        self.entries.append(&mut other.entries);
        self.sent.append(&mut other.sent);
        self.version += 1;
    }

    /// Notes which conditions have ended.
    pub(super) fn apply_conditions(
        &mut self,
        conditions: &Conditions,
        recipient: &NotifySpec,
        now: Timestamp,
    ) {
        // A time in the future, from a clock that was wrong, must not hold back a message.
        self.opened = self.opened.min(now);
        for entry in self.entries.iter_mut().filter(|entry| entry.is_active_within(QUIET_PERIOD, now)) {
            let (before, occurrence) = (entry.ended, &entry.occurrence);
            let is_sustained = conditions.sustains(occurrence, recipient);
            let may_last = before.is_none() || occurrence.is_group_failure();
            let is_active = is_sustained || (may_last && conditions.is_unknown(&occurrence.subject));
            entry.is_condition |= is_sustained;
            entry.added = entry.added.min(now);
            entry.ended = (!is_active).then(|| before.unwrap_or(now).min(now));
            self.version += u64::from(entry.ended != before);
        }
    }

    /// The entries that keep the incident open. A warning does not delay the all-clear of an error.
    fn decisive_entries(&self) -> impl Iterator<Item = &Entry> {
        let minimum = self.main_event().map(|main| main.severity.min(Severity::Error));
        self.entries.iter().filter(move |entry| Some(entry.occurrence.severity) >= minimum)
    }

    /// The time at which the last failure ended.
    pub(super) fn recovered_at(&self) -> Option<Timestamp> {
        self.decisive_entries().try_fold(self.opened, |latest, entry| Some(latest.max(entry.ended?)))
    }

    pub(super) fn is_over(&self, now: Timestamp) -> bool {
        self.recovered_at().is_some_and(|recovered| now.since(recovered) >= self.quiet_period())
    }

    pub(super) fn has_pending_entry(&self) -> bool {
        self.entries.iter().any(|entry| entry.stage == Stage::Pending)
    }

    fn has_overdue_entry(&self, now: Timestamp) -> bool {
        // The all-clear will list the entry.
        let is_recovering = self.recovered_at().is_some();
        self.entries.iter().filter(|entry| entry.stage == Stage::Pending).any(|entry| {
            let delay = match is_recovering {
                true => UPDATE_DELAY + QUIET_PERIOD,
                false if entry.occurrence.is_outage() && entry.ended.is_none() => GATHER_MAX,
                false => UPDATE_DELAY,
            };
            now.since(entry.added) >= delay
        })
    }

    /// Removes the entries that need a message which this incident may no longer send.
    pub(super) fn take_excess_entries(&mut self, now: Timestamp) -> Vec<Entry> {
        // Informational events alone can wait for the all-clear.
        let is_urgent =
            |entry: &Entry| entry.stage == Stage::Pending && entry.occurrence.severity >= Severity::Warning;
        let is_exhausted = self.sent.len() >= MESSAGES_MAX && !self.is_over(now);
        if !is_exhausted || !self.entries.iter().any(is_urgent) || !self.has_overdue_entry(now) {
            return Vec::new();
        }
        self.version += 1;
        self.entries.extract_if(.., |entry| entry.stage == Stage::Pending).collect()
    }

    /// The message that is due. If `always_resolves`, an incident without a problem also gets an all-clear.
    pub(super) fn due_phase(&self, always_resolves: bool, now: Timestamp) -> Option<Phase> {
        if self.sent.is_empty() {
            let has_paused = self.entries.iter().all(|entry| now.since(entry.added) >= GATHER_PAUSE);
            return (has_paused || now.since(self.opened) >= GATHER_MAX).then_some(Phase::Opened);
        }
        match self.is_over(now) {
            true if always_resolves || self.has_problem() => Some(Phase::Resolved),
            true => self.has_pending_entry().then_some(Phase::Updated),
            false => {
                (self.sent.len() < MESSAGES_MAX && self.has_overdue_entry(now)).then_some(Phase::Updated)
            }
        }
    }

    /// Records the delivery of a message that was made from an earlier copy of this incident.
    pub(super) fn mark_reported(&mut self, delivered: &Self) {
        for entry in &mut self.entries {
            // The text of an outage may have been replaced during the delivery.
            let own = &entry.occurrence;
            let is_same = |known: &Occurrence| {
                known == own || (own.is_outage() && known.has_same_key(own) && known.time == own.time)
            };
            if delivered.entries.iter().any(|known| is_same(&known.occurrence)) {
                entry.stage = Stage::Reported;
            }
        }
        self.sent.extend(delivered.main_event().cloned());
        self.version += 1;
    }
}

#[cfg(test)]
crate::golden::formats!("incidents-incident": Phase, Stage, Entry, Incident);

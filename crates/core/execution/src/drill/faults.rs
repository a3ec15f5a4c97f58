//! The faults that the static checks of a standby have found for one group, and when they are reported or accepted.

use model::{Moment, ResourceName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// A fault is reported once a second check has found it, so that a file which is being replaced raises no alarm.
const REPORT_DELAY: Duration = Duration::from_secs(3);

/// The same delay if a drill can settle the matter.
const DRILL_WAIT: Duration = Duration::from_secs(30);

/// The time in which an administrator can bring an edit to all nodes.
const DIFFERENCE_DELAY: Duration = Duration::from_secs(3_600);

/// A reason must fit a few lines of `status`.
const REASON_CHARS_MAX: usize = 500;

/// A check that failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// The resource, under its configured name.
    pub resource: ResourceName,
    pub kind: FaultKind,
    /// The problem. It identifies the fault, so it contains nothing that varies.
    pub text: String,
    /// The step of the drill that disproves the fault if it passes.
    pub step: Option<usize>,
}

/// The consequence of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    /// A start would fail, so a real start disproves the fault.
    Requirement,
    /// The node lacks something that the service uses on its owner. The service may start, and serve errors.
    Mismatch,
    /// The node still counts as a successor.
    Note(NoteKind),
}

/// A finding that does not prevent a takeover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NoteKind {
    /// A configuration file differs from the owner's.
    Difference,
    /// It has differed for so long that this is an alarm.
    LastingDifference,
    /// A certificate has expired or soon will, which is an alarm.
    Expiry,
    /// The owner lacks network access that this node has, which is an alarm.
    OwnerBlocked,
    /// Something could not be compared.
    Unknown,
}

impl Fault {
    /// Whether the node does not count as a successor.
    pub fn prevents_takeover(&self) -> bool {
        !matches!(self.kind, FaultKind::Note(_))
    }

    fn report_delay(&self) -> Duration {
        match self.kind {
            FaultKind::Note(NoteKind::Difference) => DIFFERENCE_DELAY,
            FaultKind::Note(_) => Duration::ZERO,
            _ if self.step.is_some() => DRILL_WAIT,
            _ => REPORT_DELAY,
        }
    }
}

/// The faults that have not been accepted.
#[derive(Debug, Default)]
pub(super) struct Faults {
    /// Each with the time from which it is reported.
    pending: Vec<(Fault, Moment)>,
    checked: Moment,
}

impl Faults {
    /// Takes the result of a check. Returns whether it has a new fault that a drill can disprove.
    pub(super) fn update(&mut self, now: Moment, found: impl Iterator<Item = Fault>) -> bool {
        let known: BTreeMap<String, Moment> =
            self.pending.drain(..).map(|(it, from)| (it.text, from)).collect();
        let mut needs_drill = false;
        for fault in found {
            let from = known.get(&fault.text).copied().unwrap_or_else(|| {
                needs_drill |= fault.step.is_some();
                now.plus(fault.report_delay())
            });
            self.pending.push((fault, from));
        }
        self.checked = now;
        needs_drill
    }

    /// Removes and returns the faults that `is_disproved` selects.
    pub(super) fn accept(&mut self, is_disproved: impl Fn(&Fault) -> bool) -> Vec<Fault> {
        self.pending.extract_if(.., |(fault, _)| is_disproved(fault)).map(|(fault, _)| fault).collect()
    }

    /// Ends the delay of the faults that prevent a takeover.
    pub(super) fn report_now(&mut self) {
        let delayed = self.pending.iter_mut().filter(|(fault, _)| fault.prevents_takeover());
        delayed.for_each(|(_, from)| *from = Moment::default());
    }

    pub(super) fn texts(&self) -> impl Iterator<Item = &String> {
        self.pending.iter().map(|(fault, _)| &fault.text)
    }

    /// One line about the faults that prevent a takeover, and whose delay had ended at the latest check.
    pub(super) fn reason(&self) -> Option<String> {
        let due =
            self.pending.iter().filter(|(fault, from)| fault.prevents_takeover() && *from <= self.checked);
        summarize_faults(due.map(|(fault, _)| fault))
    }

    /// One line for each kind of the other faults.
    pub(super) fn notes(&self) -> BTreeMap<NoteKind, String> {
        let mut by_kind: BTreeMap<NoteKind, Vec<&Fault>> = BTreeMap::new();
        for (fault, from) in &self.pending {
            let kind = match fault.kind {
                FaultKind::Note(NoteKind::Difference) if *from <= self.checked => NoteKind::LastingDifference,
                FaultKind::Note(kind) => kind,
                _ => continue,
            };
            by_kind.entry(kind).or_default().push(fault);
        }
        by_kind
            .into_iter()
            .filter_map(|(kind, all)| Some((kind, summarize_faults(all.into_iter())?)))
            .collect()
    }
}

/// Names the first fault, and counts the others.
pub(super) fn summarize_faults<'f>(mut faults: impl Iterator<Item = &'f Fault>) -> Option<String> {
    let Fault { resource, text, .. } = faults.next()?;
    let text: String = text.chars().filter(|c| !c.is_control()).take(REASON_CHARS_MAX).collect();
    Some(match faults.count() {
        0 => format!("{resource}: {text}"),
        more => format!("{resource}: {text} (and {more} more)"),
    })
}

#[cfg(test)]
crate::golden::formats!("drill-faults": NoteKind);
